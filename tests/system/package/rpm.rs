//! The RPM. `rpm/*.txt` contain its file list with modes and owners, its scriptlets, its requirements and its
//! compression (`UPDATE=1` rewrites them). The scriptlets are run with stubs.

mod scriptlets;

use std::path::Path;
use std::process::Command;

use super::{Family, built, read};

/// The requirements on rpm itself that rpm 4.11 of CentOS 7 knows.
const KNOWN_TO_RPM_4_11: [&str; 6] = [
    "rpmlib(CompressedFileNames) <= 3.0.4-1",
    "rpmlib(FileDigests) <= 4.6.0-1",
    "rpmlib(PayloadFilesHavePrefix) <= 4.0-1",
    "rpmlib(PayloadIsXz) <= 5.2-1",
    "rpmlib(ScriptletExpansion) <= 4.9.0-1",
    "rpmlib(TildeInVersions) <= 4.10.0-1",
];

#[test]
fn the_file_list_is_the_golden_one() {
    let format = "[%{FILEMODES:perms} %{FILEUSERNAME}:%{FILEGROUPNAME} %{FILENAMES} %{FILEFLAGS:fflags}\n]";
    let mut lines: Vec<String> =
        query(&["--queryformat", format]).lines().map(|line| line.trim_end().to_owned()).collect();
    lines.sort_by_key(|line| line.split(' ').nth(2).map(str::to_owned));
    golden("files", &lines.join("\n"));
}

#[test]
fn the_scriptlets_are_the_golden_ones() {
    golden("scriptlets", &query(&["--scripts"]));
}

#[test]
fn what_it_requires_and_how_it_is_packed_is_golden() {
    let requires = query(&["--requires"]);
    let (of_rpm, mut of_the_machine): (Vec<&str>, Vec<&str>) =
        requires.lines().map(str::trim).partition(|line| line.starts_with("rpmlib("));
    for line in of_rpm {
        assert!(KNOWN_TO_RPM_4_11.contains(&line), "rpm 4.11 refuses a package that requires {line}");
    }
    of_the_machine.sort_unstable();
    of_the_machine.dedup();
    let packed = query(&[
        "--queryformat",
        "payload %{PAYLOADFORMAT}, %{PAYLOADCOMPRESSOR} at %{PAYLOADFLAGS}\nfile digests by algorithm %{FILEDIGESTALGO}\n",
    ]);
    let name = query(&["--queryformat", "%{NAME} %{RELEASE} %{BUILDHOST}\n"]);
    golden("requires", &format!("{name}{packed}\n{}\n", of_the_machine.join("\n")));
    // The digests of the whole package that rpm 4.11 checks.
    for digest in ["%{SIGMD5}", "%{SHA1HEADER}"] {
        assert_ne!(query(&["--queryformat", digest]), "(none)", "{digest}");
    }
}

#[test]
fn no_name_of_this_machine_is_in_the_package() {
    let all = query(&["--queryformat", "[%{*:xml}]"]) + &query(&["--xml"]);
    for secret in [env!("CARGO_MANIFEST_DIR"), "/tmp/"] {
        assert!(!all.contains(secret), "{secret} is in the package's head");
    }
}

#[test]
fn the_packages_user_is_the_one_of_sysusers() {
    let line =
        read("config/kafka-node.sysusers").lines().find(|line| line.starts_with("u ")).expect("a user").to_owned();
    assert!(read("rpm/kafka-node.spec").contains(&format!("\n{line}\nEND\n")), "%pre makes another user than {line}");
}

#[test]
fn an_operators_drop_in_is_applied_after_the_packages() {
    let files = query(&["--list"]);
    let ours = files.lines().filter_map(|path| path.strip_prefix("/usr/lib/systemd/system/kafka-node.service.d/"));
    let ours: Vec<&str> = ours.collect();
    assert_eq!(ours, ["+systemd-231.conf"]);
    // systemd applies the files in the byte order of their names (`conf-files.c`).
    for name in
        ["-a.conf", "0-a.conf", "00-a.conf", "00-local.conf", "10-local.conf", "A.conf", "_a.conf", "override.conf"]
    {
        assert!(ours[0] < name, "{name}");
    }
}

#[test]
fn the_limit_of_maps_comes_before_those_of_every_distribution() {
    let files = query(&["--list"]);
    let ours: Vec<&str> = files.lines().filter_map(|path| path.strip_prefix("/usr/lib/sysctl.d/")).collect();
    assert_eq!(ours, ["00-kafka-node.conf", "60-kafka-node.conf"]);
    let maps = built(Family::Rpm).tree.join("usr/lib/sysctl.d/00-kafka-node.conf");
    assert_eq!(std::fs::read_to_string(maps).expect("it is packed"), read("config/kafka-node-maps.sysctl"));
    // CentOS 7, Fedora, Arch.
    for name in ["00-system.conf", "10-map-count.conf", "10-arch.conf", "50-default.conf", "99-sysctl.conf"] {
        assert!(ours[0] < name, "{name}");
    }
}

/// A query of the package, independent of the rpm database and settings of this machine.
fn query(arguments: &[&str]) -> String {
    let home = package().parent().expect("a directory");
    let mut rpm = Command::new("rpm");
    rpm.env("HOME", home).env("LC_ALL", "C").arg("--dbpath").arg(home.join("db"));
    let output = rpm.arg("-qp").args(arguments).arg(package()).output();
    let output = output.unwrap_or_else(|error| panic!("rpm cannot be run: {error}; it comes with rpmbuild"));
    assert!(output.status.success(), "rpm {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

fn package() -> &'static Path {
    &built(Family::Rpm).package
}

#[track_caller]
fn golden(name: &str, found: &str) {
    super::golden(&format!("rpm/{name}"), found);
}
