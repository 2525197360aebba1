//! Finds other Rust compilers: an older release, or one with the standard library of another architecture. A standard
//! library works only with the compiler of its own release, so conda-forge has to supply both.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::package::Arch;
use crate::task::{Installs, Task};
use crate::{conda, process};

/// The release from conda-forge. It must not be older than `rust-version` in Cargo.toml.
const CONDA_RUST: &str = "1.94.0";

/// The compiler for this architecture. Sources in this order: the toolchain, an earlier download, rustup, conda-forge.
pub fn rustc_for(task: &Task, arch: Arch) -> Result<PathBuf> {
    let target = arch.target();
    if has_library(&target)? {
        return Ok(own_rustc());
    }
    let place = task.cache.join(format!("rust-{CONDA_RUST}-{arch}"));
    if !place.is_dir() {
        let add = format!("rustup target add {target}");
        ensure!(
            task.installs == Installs::WhatIsMissing,
            "Rust lacks its library for {arch}: run `{add}`, or add --install-tools, which can also use micromamba"
        );
        task.print(format!("rust: {add}"));
        match process::run_logged(Command::new("rustup").args(["target", "add", &target]), &task.log("rust")) {
            Ok(()) if has_library(&target)? => return Ok(own_rustc()),
            _ => task.print(format!("rust: rustup could not add the target; see {}", task.log("rust").display())),
        }
        let mut packages = conda_packages(CONDA_RUST);
        packages.push(format!("rust-std-{target}={CONDA_RUST}"));
        conda::install(task, &format!("Rust for {arch}"), &packages, &place, &format!("run `{add}`"))?;
    }
    task.print(format!("rust: using {}, because the toolchain lacks {target}", place.display()));
    Ok(place.join("bin/rustc"))
}

/// The compiler of a release such as "1.88", with its cargo beside it: from rustup if it is installed there, else from
/// conda-forge.
pub fn rustc_of(task: &Task, release: &str) -> Result<PathBuf> {
    let installed = process::output(Command::new("rustup").args(["toolchain", "list"])).unwrap_or_default();
    let is_it = |name: &&str| name.strip_prefix(release).is_some_and(|rest| rest.starts_with(['.', '-']));
    if let Some(name) = installed.split_whitespace().find(is_it) {
        let path = process::output(Command::new("rustup").args(["which", "--toolchain", name, "rustc"]))?;
        return Ok(path.trim_end().into());
    }
    let place = task.cache.join(format!("rust-{release}"));
    let by_hand = format!("run `rustup toolchain install {release}`");
    conda::install(task, &format!("Rust {release}"), &conda_packages(release), &place, &by_hand)?;
    Ok(place.join("bin/rustc"))
}

/// The compiler and the standard library for this machine: 1 GB on disk.
fn conda_packages(release: &str) -> Vec<String> {
    vec![format!("rust={release}"), format!("rust-std-{}-unknown-linux-gnu={release}", std::env::consts::ARCH)]
}

/// The compiler that cargo uses.
pub fn own_rustc() -> PathBuf {
    std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()).into()
}

fn has_library(target: &str) -> Result<bool> {
    let mut rustc = Command::new(own_rustc());
    let directory = process::output(rustc.args(["--print", "target-libdir", "--target", target]));
    Ok(Path::new(directory.context("find Rust's standard library")?.trim_end()).is_dir())
}
