//! Whether the journal survives a reboot. Plain Kafka writes files, so `setup` and `takeover` make sure that it does.
//!
//! With its default `Storage=auto`, journald writes to disk only if `/var/log/journal` exists, and EL7 to EL9 come
//! without it. Absent on purpose: a drop-in with `Storage=`, which would override a site's own `journald.conf`.
//!
//! Effects: reads journald's configuration, and looks for its socket and its directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::Path;

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};

use super::journal;

pub(crate) const DIRECTORY: &str = "/var/log/journal";

/// The commands that change [`Persistence::LacksDirectory`]. systemd-tmpfiles sets the group and the ACLs of the
/// distribution. The signal makes journald move the entries of this boot to disk, and continue there.
/// `journalctl --flush` would do nothing on systemd 219, because the boot has already marked the journal as flushed.
pub(crate) const COMMANDS: [&[&str]; 3] = [
    &["install", "--directory", "--mode=2755", DIRECTORY],
    &["systemd-tmpfiles", "--create", "--prefix", DIRECTORY],
    &["systemctl", "kill", "--signal=USR1", "systemd-journald.service"],
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Persistence {
    OnDisk,
    LacksDirectory,
    /// The site has decided against it, as the text says.
    Prevented(String),
}

/// `None` on a machine on which systemd and journald do not run. `root` is `/` except in tests.
pub(crate) fn find(root: &Path) -> Option<Persistence> {
    if !root.join("run/systemd/system").is_dir() || !root.join("run/systemd/journal/socket").exists() {
        return None;
    }
    let directory = root.join(DIRECTORY.trim_start_matches('/'));
    let is_read_only = || access(&root.join("var/log"), AccessFlags::W_OK) == Err(Errno::EROFS);
    Some(match storage(root) {
        Some((value, file)) if value == "volatile" || value == "none" => {
            Persistence::Prevented(format!("{file} has Storage={value}"))
        }
        // journald creates the directory.
        Some((value, _)) if value == "persistent" => Persistence::OnDisk,
        _ if directory.is_dir() => Persistence::OnDisk,
        _ if fs::symlink_metadata(&directory).is_ok() => Persistence::Prevented(format!("{DIRECTORY} is no directory")),
        _ if is_read_only() => Persistence::Prevented("/var/log is read-only".to_owned()),
        _ => Persistence::LacksDirectory,
    })
}

/// What an operator reads about [`Persistence::Prevented`].
pub(crate) fn consequence(cause: &str) -> String {
    format!("{cause}, so the journal loses Kafka's logs at a reboot; [log] files = true also writes them to files")
}

/// The value of `Storage=` that counts, and its file. journald ignores an unknown value.
fn storage(root: &Path) -> Option<(String, String)> {
    journal::files(root).iter().rev().find_map(|path| {
        let text = String::from_utf8_lossy(&fs::read(path).ok()?).into_owned();
        let settings = text.lines().filter_map(|line| line.split_once('='));
        let mut values = settings.filter(|(key, _)| key.trim() == "Storage").map(|(_, value)| value.trim());
        let value = values.rfind(|value| ["auto", "persistent", "volatile", "none"].contains(value))?;
        Some((value.to_owned(), Path::new("/").join(path.strip_prefix(root).ok()?).display().to_string()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAIN: &str = "etc/systemd/journald.conf";
    const DROP_IN: &str = "usr/lib/systemd/journald.conf.d/site.conf";

    fn with(files: &[(&str, &str)]) -> Option<Persistence> {
        let root = tempfile::tempdir().expect("a directory");
        for (path, text) in [("run/systemd/system/x", ""), ("run/systemd/journal/socket", "")].iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a directory")).expect("made");
            fs::write(path, text).expect("written");
        }
        find(root.path())
    }

    #[test]
    fn the_directory_is_needed_only_if_the_last_valid_storage_is_auto() {
        let prevented = |cause: &str| Some(Persistence::Prevented(cause.to_owned()));
        assert_eq!(with(&[(MAIN, "[Journal]\n#Storage=none\n")]), Some(Persistence::LacksDirectory));
        assert_eq!(with(&[(MAIN, "Storage=none"), (DROP_IN, "Storage=auto")]), Some(Persistence::LacksDirectory));
        assert_eq!(with(&[("var/log/journal/x", "")]), Some(Persistence::OnDisk));
        assert_eq!(with(&[(MAIN, "Storage=none\nStorage=persistent")]), Some(Persistence::OnDisk));
        let volatile = [(MAIN, "Storage = volatile\r\n"), (DROP_IN, "Storage=disk"), ("var/log/journal/x", "")];
        assert_eq!(with(&volatile), prevented("/etc/systemd/journald.conf has Storage=volatile"));
        assert_eq!(with(&[("var/log/journal", "")]), prevented("/var/log/journal is no directory"));
    }
}
