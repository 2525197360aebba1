//! Finds the Rust compiler, and adds its standard library for another architecture.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::package::Arch;
use crate::process;
use crate::task::{Installs, Task};

/// The compiler that cargo uses, once it has the standard library for this architecture.
pub fn rustc_for(task: &Task, arch: Arch) -> Result<PathBuf> {
    let target = arch.target();
    if !has_library(&target)? {
        let add = format!("rustup target add {target}");
        ensure!(
            task.installs == Installs::WhatIsMissing,
            "Rust lacks its library for {arch}: run `{add}`, or add --install-tools"
        );
        task.print(format!("rust: {add}"));
        process::run_logged(Command::new("rustup").args(["target", "add", &target]), &task.log("rust"))?;
    }
    Ok(own_rustc())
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
