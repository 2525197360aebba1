//! Builds `kafka-node` for the tasks that run it.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::package::signing;
use crate::process;
use crate::task::{Task, seconds};

/// The cargo that started this task.
pub fn cargo(task: &Task, args: &[&str]) -> Command {
    let mut command = builder(task, std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo")));
    command.args(args);
    command
}

/// cargo, or a program that runs it, in the root of the source tree.
pub fn builder(task: &Task, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.current_dir(&task.root);
    // cargo prints the output of a failed build script, which may list its environment.
    command.env_remove(signing::KEY).env_remove(signing::PASSPHRASE);
    // `cargo run` has set these for xtask. If they differ from the last build, cargo builds ring again, and all crates
    // that depend on it.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    command
}

pub fn home() -> Result<PathBuf> {
    let named = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    named.or_else(|| Some(std::env::home_dir()?.join(".cargo"))).context("set CARGO_HOME")
}

/// The directory of a compiler, with its standard library.
pub fn sysroot(rustc: &Path) -> Result<PathBuf> {
    Ok(process::output(Command::new(rustc).args(["--print", "sysroot"]))?.trim_end().into())
}

/// Builds the binary in the profile "release", "fast" or "debug", and returns its path.
pub fn kafka_node(task: &Task, profile: &str) -> Result<PathBuf> {
    build(task, &["--bin", "kafka-node"], profile, "kafka-node")
}

/// The absolute path of the binary that the user has named, or else of a new one in this profile.
pub fn given_or_built(task: &Task, given: Option<&Path>, profile: &str) -> Result<PathBuf> {
    match given {
        Some(path) => path.canonicalize().with_context(|| format!("find {}", path.display())),
        None => kafka_node(task, profile),
    }
}

/// Builds one of the examples, which tests and benchmarks run as child processes, and returns its path.
pub fn example(task: &Task, name: &str, profile: &str) -> Result<PathBuf> {
    build(task, &["--example", name], profile, &format!("examples/{name}"))
}

fn build(task: &Task, what: &[&str], profile: &str, program: &str) -> Result<PathBuf> {
    let begun = Instant::now();
    task.print(format!("build: {program} in the profile {profile}"));
    let cargo_name = if profile == "debug" { "dev" } else { profile };
    // No package is named, so the libraries have the features of `cargo test`, which then uses this build.
    let mut command = cargo(task, &["build", "--locked", "--profile", cargo_name]);
    command.args(what).arg("--target-dir").arg(&task.target);
    process::run(&mut command).with_context(|| format!("build {program}"))?;
    let program = task.target.join(profile).join(program);
    ensure!(program.is_file(), "cargo succeeded, but {} does not exist", program.display());
    task.print(format!("build: {} ({})", program.display(), seconds(begun.elapsed())));
    Ok(program)
}

/// A copy of a binary without its debug information, which would take a minute to compress.
pub fn stripped(task: &Task, binary: &Path) -> Result<PathBuf> {
    let copy = task.target.join("kafka-node.stripped");
    process::output(Command::new("strip").arg("-o").arg(&copy).arg(binary)).map(|_| copy)
}

/// Describes the size of a file.
pub fn size(file: &Path) -> Result<String> {
    let bytes = std::fs::metadata(file).with_context(|| format!("read the size of {}", file.display()))?.len();
    Ok(format!("{bytes} bytes"))
}
