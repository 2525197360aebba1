//! Checks that a binary runs on the glibc of CentOS 7.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::process;

/// The glibc that zig links against.
pub const CEILING: &str = "2.17";

/// The newest glibc version that the binary needs. Fails if that is newer than the limit, and names every such symbol.
pub fn newest_glibc(binary: &Path) -> Result<String> {
    let mut readelf = Command::new("readelf");
    readelf.args(["--wide", "--dyn-syms", "--version-info"]).arg(binary).env("LC_ALL", "C");
    check_versions(&process::output(&mut readelf)?)
}

/// Does the same from the output of readelf. The symbol table contains `symbol@GLIBC_2.30`; the version table contains
/// `GLIBC_2.30` alone. The loader checks the version table first, so a version there is enough to fail, whatever the
/// symbol.
fn check_versions(said: &str) -> Result<String> {
    let needed = said.split_whitespace().filter(|word| !word.starts_with('('));
    let needed = needed.filter_map(|word| Some((numbers(word.split_once("GLIBC_")?.1), word)));
    let newest = needed.clone().map(|(version, _)| version).max();
    let newest = newest.context("it needs no glibc symbol, so it is not the kafka-node binary")?;
    let newer: BTreeSet<&str> =
        needed.filter(|(version, _)| *version > numbers(CEILING)).map(|(_, word)| word).collect();
    let words = newer.into_iter().collect::<Vec<_>>().join(", ");
    ensure!(words.is_empty(), "it does not run on glibc {CEILING}, because it needs {words}");
    Ok(newest.iter().map(u32::to_string).collect::<Vec<_>>().join("."))
}

/// Splits a version into numbers for comparison: 2.9 is older than 2.17.
fn numbers(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "   7: 0000000000000000     0 FUNC    GLOBAL DEFAULT  UND memcpy@GLIBC_2.14 (3)\n\
                        8: 0000000000000000     0 FUNC    GLOBAL DEFAULT  UND free@GLIBC_2.2.5 (2)\n\
                        9: 0000000000000000     0 FUNC    WEAK   DEFAULT  UND gettid\n\
                       0x0020:   Name: GLIBC_2.17  Flags: none  Version: 5\n";

    #[test]
    fn the_newest_version_is_found_by_number() {
        assert_eq!(check_versions(OLD).ok().as_deref(), Some(CEILING));
        assert!(numbers("2.9") < numbers("2.17") && numbers("2.2.5") < numbers("2.17"), "by number, not by letter");
    }

    #[test]
    fn a_newer_symbol_is_named_and_a_newer_version_is_enough() {
        let words = |more: &str| check_versions(&format!("{OLD}{more}")).unwrap_err().to_string();
        let symbol = words("  10: 0000000000000000     0 FUNC    WEAK   DEFAULT  UND gettid@GLIBC_2.30 (9)\n");
        assert!(symbol.ends_with("glibc 2.17, because it needs gettid@GLIBC_2.30"), "{symbol}");
        let version = words("  0x0030:   Name: GLIBC_2.34  Flags: WEAK  Version: 9\n");
        assert!(version.ends_with("because it needs GLIBC_2.34"), "{version}");
    }

    #[test]
    fn a_program_linked_on_this_machine_fails() -> Result<()> {
        let host = process::output(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
        // On a machine with glibc 2.17 itself, the test binary needs nothing newer.
        let old = numbers(host.trim().trim_start_matches("glibc ")) <= numbers(CEILING);
        match newest_glibc(&std::env::current_exe()?) {
            Ok(newest) => assert!(old, "passed with {newest}"),
            Err(failure) => assert!(failure.to_string().contains("GLIBC_2."), "{failure}"),
        }
        Ok(())
    }
}
