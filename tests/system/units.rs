//! What the systemd of this machine says about the units. `--offline` needs version 250 or later.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

/// The maximum exposure that `systemd-analyze security` may report. Kafka's stock units have 9.2, and this unit without
/// its hardening has 6.3.
const MOST_EXPOSURE: f64 = 3.5;
const UNITS: [&str; 12] = [
    "kafka-node.service",
    "kafka-node-reboot.service",
    "kafka-node-reboot.path",
    "kafka-node-reboot.timer",
    "kafka-node-backup.service",
    "kafka-node-backup.timer",
    "kafka-node-directories.service",
    "kafka-node-sweep.service",
    "kafka-node-reload.path",
    "kafka-node-reload.service",
    "kafka-node-setup.socket",
    "kafka-node-setup@.service",
];

#[test]
fn the_exposure_is_bounded() {
    let dir = copy();
    let output = analyze(&["security", "--offline=true", "--no-pager"], dir.path().join(UNITS[0]));
    let words = String::from_utf8_lossy(&output.stdout);
    let figure = words
        .lines()
        .find_map(|line| line.split_once("Overall exposure level for kafka-node.service: "))
        .and_then(|(_, rest)| rest.split_whitespace().next()?.parse::<f64>().ok());
    println!("exposure of kafka-node.service: {figure:?}, at most {MOST_EXPOSURE}");
    assert!(figure.is_some_and(|figure| figure <= MOST_EXPOSURE), "{figure:?}: {output:?}");
}

#[test]
fn the_systemd_of_this_machine_has_nothing_against_them() {
    let dir = copy();
    for unit in UNITS {
        let verify = analyze(&["verify", "--man=no"], dir.path().join(unit));
        let words = String::from_utf8_lossy(&verify.stderr);
        let about_us: Vec<&str> = words.lines().filter(|line| line.contains("kafka-node")).collect();
        assert_eq!(about_us, [""; 0], "{unit}: {words}");
    }
}

fn analyze(args: &[&str], unit: PathBuf) -> Output {
    let mut command = Command::new("systemd-analyze");
    command.args(args).arg(unit).env("SYSTEMD_COLORS", "0").env("LC_ALL", "C");
    command.output().expect("systemd-analyze, which `cargo xtask test` installs")
}

/// A copy of the units for systemd-analyze, which requires that the programs exist.
fn copy() -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let read = |unit| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("units").join(unit)).expect(unit);
    for unit in UNITS {
        fs::write(dir.path().join(unit), read(unit).replace("/usr/bin/kafka-node", "/bin/true")).expect("a copy");
    }
    let drop_ins = dir.path().join("kafka-node.service.d");
    fs::create_dir(&drop_ins).expect("a directory");
    fs::write(drop_ins.join("systemd-231.conf"), read("systemd-231.conf")).expect("a copy");
    dir
}
