//! Runs the binary for aarch64 on this machine, under qemu-user: out of a package, and in the tests that start the
//! program. The tests, and the scripted JVM that they use, are built for this machine.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Arch, Family, check_contents};
use crate::fetch::{self, ARM64_LIBC, QEMU};
use crate::task::Task;
use crate::{cargo, files, process};

/// The parts of `tests/processes` that start the program. The others call the library in their own process, so they
/// would prove nothing about aarch64.
const TESTS: [&str; 11] = [
    "cert::",
    "cli::",
    "history::a_node_tells_of_a_crash",
    "http::",
    "logs::",
    "quorums::",
    "run::",
    "setup::cluster_id::the_command_",
    "setup::init::",
    "terminal::",
    "trial::",
];
/// This test needs the supervisor's figures about itself. qemu 7.2 gives a process an invented `/proc/PID/stat` of its
/// own, whose state is "0", and kafka-node refuses that.
const NEEDS_OWN_STAT: &str = "http::abuse_costs_a_place_for_a_while_and_nothing_else";

/// Checks that a package is marked as one for aarch64, and runs the program that it contains.
pub fn run_packaged(task: &Task, family: Family, package: &Path) -> Result<()> {
    let (query, expected) = match family {
        Family::Rpm => (["rpm", "-qp", "--queryformat=%{ARCH}"], "aarch64"),
        Family::Deb => (["dpkg-deb", "--showformat=${Architecture}", "--show"], "arm64"),
    };
    let marked = process::output(Command::new(query[0]).args(&query[1..]).arg(package))?;
    ensure!(marked == expected, "{} is marked as a package for {marked}", package.display());
    let emulator = emulator(task)?;
    check_contents(task, family, package, |program| {
        let mut command = Command::new(emulator);
        command.arg(program).arg("kafka-node");
        command
    })
}

/// Runs the tests with this binary in place of the debug binary. Returns their result.
pub fn test(task: &Task, binary: &Path) -> Result<String> {
    Arch::of(binary, Some(Arch::Aarch64))?;
    let runner = serde_json::to_string(&[&task.root.join("xtask/qemu/runner.sh"), &emulator(task)?, binary])?;
    cargo::example(task, "fake-jvm", "debug")?;
    let mut command = cargo::cargo(task, &["test", "--package", "kafka-node", "--test", "processes", "--target-dir"]);
    command.arg(&task.target).arg("--config").arg(format!(r#"target."cfg(unix)".runner = {runner}"#));
    let log = task.log("emulated");
    files::remove(&log)?;
    task.print(format!("emulated: running the tests of the program; their output is in {}", log.display()));
    // Fewer threads than usual, because emulated programs compute rather than wait, and tests have time limits.
    process::run_logged(command.args(["--", "--test-threads", "4", "--skip", NEEDS_OWN_STAT]).args(TESTS), &log)?;
    let output = files::read(&log)?;
    for filter in TESTS {
        ensure!(output.contains(&format!("\ntest {filter}")), "no test begins with {filter}: correct {}", file!());
    }
    let result = output.lines().find_map(|line| line.strip_prefix("test result: ok. ")?.split(';').next());
    result.map(str::to_owned).with_context(|| format!("find the result in {}", log.display()))
}

/// Installs qemu and the C library for aarch64. Returns the script that runs a program with both.
fn emulator(task: &Task) -> Result<PathBuf> {
    fetch::programs(task, &[QEMU, ARM64_LIBC], "they run the program for aarch64")?;
    Ok(task.root.join("xtask/qemu/emulator.sh"))
}
