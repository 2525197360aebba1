//! Runs cargo as a newcomer does: without root, and without Java. It uses what root has compiled.

use std::env;
use std::process::Command;

use anyhow::Result;
use nix::unistd::Uid;

use super::job;
use crate::task::Task;
use crate::{cargo, fetch};

pub fn without_rights(task: &Task, cargo: Command) -> Result<Command> {
    if !Uid::effective().is_root() {
        return Ok(cargo);
    }
    let toolchain = cargo::sysroot(&fetch::own_rustc())?;
    let home = cargo::home()?;
    let mut unshare = Command::new("unshare");
    unshare.args(["--mount", "--propagation", "private", "bash", "-c", include_str!("newcomer.sh"), "newcomer.sh"]);
    unshare.arg(task.target.join("debug")).args([&task.root, &task.target, &home, &toolchain]).arg("--");
    // The user cannot reach rustup. With another value of RUSTC, cargo would build cpufeatures again, and the program.
    let path = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths([toolchain.join("bin")].into_iter().chain(env::split_paths(&path)))?;
    unshare.env("CARGO_HOME", home).env("PATH", path).env_remove("RUSTC");
    Ok(job::through(unshare, &cargo))
}
