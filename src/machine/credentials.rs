//! The systemd credentials of the running unit that differ from their sources.
//!
//! systemd copies a credential when the unit starts. The service cannot read the source, so only a command that root
//! runs on the node can tell.
//!
//! Effects: runs `systemctl cat`; reads credentials.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;

use super::host::HostRoot;
use super::programs::Programs;

const COPIES: &str = "/run/credentials/kafka-node.service";
/// Where systemd looks for a source without an absolute path, in this order.
const STORES: [&str; 3] = ["/etc/credstore", "/run/credstore", "/usr/lib/credstore"];
/// systemd's limit for all credentials of a unit, in bytes.
const LARGEST: u64 = 1 << 20;

/// Their names. One whose copy or source cannot be read is left out.
pub fn outdated(root: &HostRoot, programs: &mut impl Programs) -> Vec<String> {
    if !root.at(COPIES).exists() {
        return Vec::new();
    }
    // A source may be a socket.
    let read = |path: String| {
        let path = root.at(&path);
        fs::metadata(&path).ok().filter(|it| it.is_file() && it.len() <= LARGEST).and_then(|_| fs::read(&path).ok())
    };
    let differs = |(name, source): &(&str, &str)| {
        let content = match source.starts_with('/') {
            true => read((*source).to_owned()),
            false => STORES.iter().find_map(|store| read(format!("{store}/{source}"))),
        };
        content.zip(read(format!("{COPIES}/{name}"))).is_some_and(|(content, copy)| content != copy)
    };
    // `systemctl show` cannot print this setting.
    let unit = programs.stdout_of(&["systemctl", "cat", "kafka-node.service"]).unwrap_or_default();
    sources(&unit).into_iter().filter(differs).map(|(name, _)| name.to_owned()).collect()
}

/// The source of each credential that the unit and its drop-ins load.
fn sources(unit: &str) -> BTreeMap<&str, &str> {
    let mut sources = BTreeMap::new();
    let settings = unit.lines().filter_map(|line| line.split_once('='));
    for value in settings.filter(|(key, _)| key.trim() == "LoadCredential").map(|(_, value)| value.trim()) {
        match value.split_once(':') {
            None if value.is_empty() => sources.clear(),
            None => drop(sources.insert(value, value)),
            Some((name, source)) => drop(sources.insert(name, source)),
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::programs::ProgramOutput;

    struct Unit(&'static str);

    impl Programs for Unit {
        fn has(&self, _: &str) -> bool {
            true
        }

        fn run(&mut self, _: &[&str]) -> Result<ProgramOutput, String> {
            Ok(ProgramOutput { code: Some(0), out: self.0.to_owned(), err: String::new() })
        }
    }

    #[test]
    fn a_credential_is_outdated_if_the_source_that_the_unit_names_last_has_another_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let root = HostRoot { root: dir.path().to_owned(), environment: Vec::new() };
        let write = |path: &str, text: &str| {
            let path = root.at(path);
            fs::create_dir_all(path.parent().expect("a directory")).expect("created");
            fs::write(path, text).expect("written");
        };
        for name in ["dropped", "gone", "key", "same", "store"] {
            write(&format!("{COPIES}/{name}"), "old");
        }
        [("/new", "new"), ("/old", "old"), ("/run/credstore/store", "new")]
            .into_iter()
            .for_each(|it| write(it.0, it.1));
        let unit = "[Service]\nLoadCredential=dropped:/new\nLoadCredential=\nLoadCredential=same:/new\n\
                    LoadCredential=same:/old\n#LoadCredential=same:/new\n LoadCredential = key:/new\r\n\
                    LoadCredential=store\nLoadCredential=gone:/missing\n";
        assert_eq!(outdated(&root, &mut Unit(unit)), ["key", "store"]);
    }
}
