//! Compares the requirements of the RPM with what CentOS 7 provides.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::package::arch::readelf;
use crate::{files, process};

/// The features with which rpm 4.11.3 has installed the package.
const RPM_4_11: [&str; 4] = [
    "rpmlib(CompressedFileNames) <= 3.0.4-1",
    "rpmlib(FileDigests) <= 4.6.0-1",
    "rpmlib(PayloadFilesHavePrefix) <= 4.0-1",
    "rpmlib(PayloadIsXz) <= 5.2-1",
];
/// What the base packages of CentOS 7 provide, besides the libraries of glibc.
const BASE: [&str; 7] = ["/bin/sh", "curl", "glibc-common", "rtld(GNU_HASH)", "shadow-utils", "systemd", "tar"];

/// Returns the number of requirements. Fails and names those that CentOS 7, with this directory as `/lib64`, lacks.
pub fn check(rpm: &Path, lib64: &Path) -> Result<usize> {
    let query = |what| process::output(Command::new("rpm").args(["-qp", what]).arg(rpm));
    let mut provided = Vec::from_iter(query("--provides")?.lines().map(str::to_owned));
    for library in files::entries(lib64)?.iter().filter(|path| path.is_file()) {
        provided.extend(provided_by(&readelf(library, "--version-info")?));
    }
    compare(&query("--requires")?, &provided)
}

/// What a library provides, in the words of rpm. Its first definition is its own name; the others are its versions.
fn provided_by(version_info: &str) -> Vec<String> {
    // The versions that it needs from other libraries have no index.
    let definitions = version_info.lines().filter(|line| line.contains(" Index: "));
    let mut names = definitions.filter_map(|line| Some(line.split_once(" Name: ")?.1.trim()));
    let Some(library) = names.next() else { return Vec::new() };
    [""].into_iter().chain(names).map(|version| format!("{library}({version})(64bit)")).collect()
}

fn compare(requires: &str, provided: &[String]) -> Result<usize> {
    let required = BTreeSet::from_iter(requires.lines().map(str::trim));
    let provided = BTreeSet::from_iter(provided.iter().map(|it| it.trim()).chain(RPM_4_11).chain(BASE));
    let unmet = Vec::from_iter(required.difference(&provided).copied());
    ensure!(unmet.is_empty(), "the RPM requires what CentOS 7 is not known to have: {}", unmet.join(", "));
    let names_glibc = required.iter().any(|it| it.starts_with("libc.so.6(GLIBC_"));
    ensure!(names_glibc, "the RPM requires no version of glibc, so rpmbuild has not read the program");
    Ok(required.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIBC: &str = "\
        Version definition section '.gnu.version_d' contains 3 entries:\n  \
          000000: Rev: 1  Flags: BASE  Index: 1  Cnt: 1  Name: libc.so.6\n  \
          0x001c: Rev: 1  Flags: none  Index: 2  Cnt: 1  Name: GLIBC_2.2.5\n  \
          0x0038: Rev: 1  Flags: none  Index: 3  Cnt: 2  Name: GLIBC_2.17\n  \
          0x0054: Parent 1: GLIBC_2.2.5\n\
        Version needs section '.gnu.version_r' contains 1 entry:\n  \
          000000: Version: 1  File: ld-linux-x86-64.so.2  Cnt: 1\n  \
          0x0010:   Name: GLIBC_2.3  Flags: none  Version: 4\n";
    const MET: &str =
        "/bin/sh\n/bin/sh\nlibc.so.6()(64bit)\nlibc.so.6(GLIBC_2.17)(64bit)\nrpmlib(PayloadIsXz) <= 5.2-1\n";

    #[test]
    fn each_requirement_that_centos_7_lacks_is_named() {
        assert_eq!(compare(MET, &provided_by(LIBC)).ok(), Some(4));
        for unmet in [
            "libc.so.6(GLIBC_2.18)(64bit)",
            "libc.so.6(GLIBC_2.3)(64bit)",
            "libm.so.6(GLIBC_2.17)(64bit)",
            "libssl.so.3()(64bit)",
            "rpmlib(PayloadIsZstd) <= 5.4.18-1",
            "rpmlib(RichDependencies) <= 4.12.0-1",
            "systemd >= 231",
        ] {
            let failure = compare(&format!("{MET}{unmet}\n"), &provided_by(LIBC)).unwrap_err().to_string();
            assert!(failure.ends_with(&format!("to have: {unmet}")), "{failure}");
        }
    }

    #[test]
    fn an_rpm_that_requires_no_glibc_proves_nothing() {
        assert!(compare("/bin/sh\n", &provided_by(LIBC)).unwrap_err().to_string().contains("no version of glibc"));
    }
}
