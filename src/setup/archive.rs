//! Reads an archive with a release of Kafka: its checksum, its version and its files.
//!
//! Only regular files and directories below one top directory are accepted. A release contains nothing else, and an
//! archive could use links or `..` to write outside its directory.
//!
//! Effects: reads the archive with system programs, and reads the installed files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::machine::kafka_jar;
use crate::machine::programs::Programs;
use crate::model::Version;

/// The maximum size after unpacking, in bytes. Kafka 2.6.0 has 72 MB; 3.9 has 135 MB.
pub(super) const MAX_BYTES: u64 = 1 << 30;

/// An archive that contains a release.
pub(super) struct Archive {
    /// The SHA-512 of the whole file, in lower case.
    pub sha512: String,
    /// The version, such as `2.6.0`.
    pub version: String,
    /// Every regular file below the top directory, with its size in bytes.
    pub files: BTreeMap<String, u64>,
}

/// Parses a SHA-512 as copied from a download page: in upper or lower case, in groups, with the file name before a
/// colon or after the digits.
///
/// # Errors
/// The expected format.
pub fn checksum(text: &str) -> Result<String, String> {
    let digits = text.rsplit_once(':').map_or(text, |(_, digits)| digits);
    let hex = |word: &&str| word.chars().all(|c| c.is_ascii_hexdigit());
    let joined: String = digits.split_whitespace().take_while(hex).collect::<String>().to_ascii_lowercase();
    if joined.len() == 128 {
        return Ok(joined);
    }
    Err(format!(
        "expected a SHA-512 with 128 hexadecimal digits, as on the download page (spaces and case do not matter), but found {} digits",
        joined.len()
    ))
}

pub(super) fn archive(path: &Path, programs: &mut dyn Programs) -> Result<Archive, String> {
    check_gzip(path)?;
    let sha512 = sha512(path, programs)?;
    let list = ["tar", "--force-local", "--list", "--verbose", "--gzip", "--numeric-owner", "--quoting-style=escape"];
    let listing = programs.stdout_of(&[list.as_slice(), &["--file", &path.to_string_lossy()]].concat());
    let listing =
        listing.map_err(|error| format!("it cannot be listed; if it is incomplete, download it again ({error})"))?;
    let (version, files) = contents(&listing)?;
    Ok(Archive { sha512, version, files })
}

/// The version of the release in an archive, whatever the name of the file says.
pub(crate) fn version_in_archive(path: &Path, programs: &mut dyn Programs) -> Result<String, String> {
    archive(path, programs).map(|archive| archive.version)
}

/// Names the usual mistakes, for which sha512sum and tar have no helpful message.
pub(super) fn check_gzip(path: &Path) -> Result<(), String> {
    let help = "--kafka takes an archive, a URL, or a version such as 4.4.0";
    let unreadable = |error: io::Error| match error.kind() {
        ErrorKind::NotFound => format!("there is no such file; {help}"),
        _ => format!("it cannot be read: {error}"),
    };
    match fs::metadata(path).map_err(unreadable)? {
        meta if meta.is_dir() => {
            return Err(format!("it is a directory; {help}. For an unpacked Kafka, set [kafka] home"));
        }
        meta if !meta.is_file() => return Err(format!("it is not a regular file; {help}")),
        _ => {}
    }
    let mut head = Vec::new();
    File::open(path).and_then(|file| file.take(512).read_to_end(&mut head)).map_err(unreadable)?;
    match head.trim_ascii_start() {
        [0x1f, 0x8b, ..] => Ok(()),
        [b'<', ..] => Err(format!("it is a web page, such as an error page or a list of mirrors; {help}")),
        _ => Err(format!("it is not a .tgz file; {help}")),
    }
}

/// Returns the SHA-512 of a file, in lower case.
pub(super) fn sha512(path: &Path, programs: &mut dyn Programs) -> Result<String, String> {
    let output = programs.stdout_of(&["sha512sum", &path.to_string_lossy()])?;
    // sha512sum prints a backslash first if the file name contains special characters.
    let digits = output.trim_start_matches('\\').split(' ').next().unwrap_or_default();
    checksum(digits).map_err(|_| format!("unexpected output of sha512sum: {output}"))
}

/// Reads the version and the files of a release from the output of `tar --list --verbose` in the C locale. Its lines
/// look like `-rw-r--r-- 0/0 29975 2020-07-28 18:16 kafka_2.13-2.6.0/LICENSE`.
///
/// # Errors
/// The first entry that does not belong to a release, or what is missing.
fn contents(listing: &str) -> Result<(String, BTreeMap<String, u64>), String> {
    let (mut top, mut files, mut total) = (None, BTreeMap::new(), 0u64);
    for line in listing.lines() {
        let unexpected = || format!("unexpected output of tar: {line}");
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [mode, _owner, size, _day, _time, name, more @ ..] = fields.as_slice() else { return Err(unexpected()) };
        match mode.get(..1) {
            Some("-" | "d") => {}
            Some("l" | "h") => {
                return Err(format!(
                    "{name} is a link, but a Kafka release contains no links: use the archive from kafka.apache.org"
                ));
            }
            _ => return Err(format!("{name} is neither a file nor a directory")),
        }
        let (first, below) = name.split_once('/').unwrap_or((name, ""));
        let is_invalid = |part: &str| part.is_empty() || part == "." || part == ".." || part.contains('\\');
        if !more.is_empty() || name.strip_suffix('/').unwrap_or(name).split('/').any(is_invalid) {
            return Err(format!(
                "it contains the invalid path {name} (absolute, or with \"./\", \"..\" or an unusual character): use the archive from kafka.apache.org"
            ));
        }
        let top = *top.get_or_insert(first);
        if top != first {
            return Err(format!("it contains two top directories, {top} and {first}"));
        }
        let size: u64 = size.parse().map_err(|_| unexpected())?;
        total = total.saturating_add(size);
        if total > MAX_BYTES {
            return Err(format!("it unpacks to more than {} MiB", MAX_BYTES >> 20));
        }
        if mode.starts_with('-') && files.insert(below.to_owned(), size).is_some() {
            return Err(format!("it contains {name} twice"));
        }
    }
    let jars = || files.keys().filter_map(|path| path.strip_prefix("libs/")).filter(|name| !name.contains('/'));
    let help = "use the binary release, or a version such as 4.4.0";
    let version = jars().find_map(kafka_jar).map(str::to_owned);
    let with_zookeeper = version.as_deref().and_then(|it| Version::of(it).major()).is_none_or(|major| major < 4);
    if with_zookeeper && !jars().any(|name| name.starts_with("zookeeper-") && name.ends_with(".jar")) {
        return Err(format!("it contains no libs/zookeeper-*.jar: {help}"));
    }
    Ok((version.ok_or_else(|| format!("it contains no libs/kafka_*.jar: {help}"))?, files))
}

/// Returns the programs in `files` that are missing in the directory `path` or have another size; `None` if `path` does
/// not exist. Other files, such as those in `config`, are not compared, because the operator may have edited them.
pub(super) fn differing_programs(files: &BTreeMap<String, u64>, path: &Path) -> Option<Vec<String>> {
    fs::symlink_metadata(path).ok()?;
    let programs = files.iter().filter(|(file, _)| file.starts_with("libs/") || file.starts_with("bin/"));
    let is_there = |file: &str, size: u64| {
        fs::symlink_metadata(path.join(file)).is_ok_and(|meta| meta.is_file() && meta.len() == size)
    };
    Some(programs.filter(|(file, size)| !is_there(file, **size)).map(|(file, _)| file.clone()).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const GOOD: &str = "drwxr-xr-x 0/0               0 2020-07-28 18:16 kafka_2.13-2.6.0/\n\
        -rw-r--r-- 0/0           29975 2020-07-28 18:16 kafka_2.13-2.6.0/LICENSE\n\
        drwxr-xr-x 0/0               0 2020-07-28 18:16 kafka_2.13-2.6.0/libs/\n\
        -rw-r--r-- 0/0             100 2020-07-28 18:16 kafka_2.13-2.6.0/libs/kafka_2.13-2.6.0.jar\n\
        -rw-r--r-- 1000/1000       200 2020-07-28 18:16 kafka_2.13-2.6.0/libs/zookeeper-3.5.8.jar\n";

    #[test]
    fn a_release_is_understood() {
        let (version, files) = contents(GOOD).expect("it is a release");
        assert_eq!((version.as_str(), files.len()), ("2.6.0", 3));
        assert_eq!(files.get("libs/zookeeper-3.5.8.jar"), Some(&200));
    }

    #[test]
    fn a_checksum_is_taken_as_the_download_page_writes_it() {
        let plain = "0d1a".repeat(32);
        let grouped = format!("kafka_2.13-2.6.0.tgz: {}", "0D1A 0D1A\n  ".repeat(16));
        for text in [plain.clone(), grouped, format!("{plain}  kafka_2.13-2.6.0.tgz\n")] {
            assert_eq!(checksum(&text), Ok(plain.clone()), "{text}");
        }
        for text in ["", "0d1a", "g".repeat(128).as_str(), "0".repeat(129).as_str()] {
            assert!(checksum(text).is_err(), "{text}");
        }
    }

    #[track_caller]
    fn refused(line: &str, words: &str) {
        let error = contents(&format!("{GOOD}{line}\n")).expect_err(line);
        assert!(error.contains(words), "{line}: {error}");
    }

    #[test]
    fn what_a_release_never_has_is_refused() {
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 /etc/passwd", "absolute");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/../../etc/passwd", "\"..\"");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/./x", "invalid");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/a\\nb", "invalid");
        refused("lrwxrwxrwx 0/0 0 2020-07-28 18:16 kafka_2.13-2.6.0/x -> /etc", "is a link");
        refused("hrw-r--r-- 0/0 0 2020-07-28 18:16 kafka_2.13-2.6.0/x link to kafka_2.13-2.6.0/LICENSE", "is a link");
        refused("crw-r--r-- 0/0 1,3 2020-07-28 18:16 kafka_2.13-2.6.0/null", "neither");
        refused("prw-r--r-- 0/0 0 2020-07-28 18:16 kafka_2.13-2.6.0/pipe", "neither");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 other/x", "two top directories");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/LICENSE", "twice");
        refused("-rw-r--r-- 0/0 1073741825 2020-07-28 18:16 kafka_2.13-2.6.0/big", "more than 1024 MiB");
        refused("-rw-r--r-- 0/0 18446744073709551615 2020-07-28 18:16 kafka_2.13-2.6.0/big", "more than 1024 MiB");
        refused("tar: something else", "unexpected output");
        refused("-rw-r--r-- 0/0 x 2020-07-28 18:16 kafka_2.13-2.6.0/y", "unexpected output");
    }

    #[test]
    fn another_archive_than_the_binary_release_is_refused() {
        let error = |listing: &str| contents(listing).expect_err(listing);
        assert!(error("").contains("binary release"));
        assert!(error("drwxr-xr-x 0/0 0 2020-07-28 18:16 kafka-2.6.0-src/\n").contains("binary release"));
        assert!(error(&GOOD.replace("zookeeper-", "other-")).contains("no libs/zookeeper-*.jar"));
        assert!(error(&GOOD.replace("libs/kafka_", "libs/other_")).contains("no libs/kafka_*.jar"));
    }

    proptest! {
        #[test]
        fn no_listing_panics(text in "[-dlh ]{0,3}[ -~\n]{0,120}") {
            let _ = contents(&text);
        }
    }
}
