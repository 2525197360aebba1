//! Builds the last release of kafka-node from its commit, for the test of a cluster with two versions. The program
//! stays in the cache.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{libraries, make};
use crate::cargo::cargo;
use crate::task::Task;
use crate::{files, process};

/// The commit of the last release. The first change of the program after a release also changes this line.
const COMMIT: &str = "8dafc6b4ab2be648941960352fbbab0408e623ba"; // 0.8.0

/// The path of the program. `prepare` is called before a build, to compile the libraries of this source tree.
pub fn last_release(task: &Task, prepare: impl FnOnce() -> Result<()>) -> Result<PathBuf> {
    let directory = task.cache.join("last-release");
    let program = directory.join(COMMIT);
    if program.is_file() {
        return Ok(program);
    }
    require_commit(&task.root)?;
    prepare()?;
    task.print(format!("last release: building the commit {COMMIT} (only once: about 2 min)"));
    // Only one release is kept.
    files::remove(&directory)?;
    files::make_dir(&directory)?;
    make(task, "last release", &program, |work| build(task, work))?;
    Ok(program)
}

fn require_commit(root: &Path) -> Result<()> {
    let found = process::output(Command::new("git").args(["cat-file", "-e", COMMIT]).current_dir(root));
    found.map(drop).with_context(|| {
        format!(
            "the variants and the soak build the last release from the commit {COMMIT}, but git does not find it in {}: \
             in a shallow clone run `git fetch --unshallow`; in place of a source archive use a clone",
            root.display()
        )
    })
}

/// The build has a target directory of its own. Both trees have packages with the same names and relative paths, so in
/// a shared one cargo would take the results of one tree for those of the other.
fn build(task: &Task, work: &Path) -> Result<PathBuf> {
    let archive = work.join("source.tar");
    process::output(
        Command::new("git").args(["archive", "--output"]).arg(&archive).arg(COMMIT).current_dir(&task.root),
    )?;
    process::output(Command::new("tar").arg("-xf").arg(&archive).current_dir(work))?;
    let target = work.join("target");
    libraries::copy(task, &["debug"], &target)?;
    let mut command = cargo(task, &["build", "--locked", "--package", "kafka-node", "--bin", "kafka-node"]);
    command.arg("--target-dir").arg(&target).current_dir(work);
    // The copied libraries fit only the profile of this tree.
    command.env("CARGO_PROFILE_DEV_LTO", "off");
    command.env("CARGO_INCREMENTAL", "0").env("CARGO_PROFILE_DEV_DEBUG", "false");
    process::run_logged(&mut command, &task.log("last-release"))?;
    Ok(target.join("debug/kafka-node"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_tree_without_the_commit_is_told_how_to_get_it() -> Result<()> {
        let tree = tempfile::tempdir()?;
        process::output(Command::new("git").arg("init").current_dir(&tree))?;
        let failure = require_commit(tree.path()).unwrap_err().to_string();
        assert!(failure.contains(COMMIT) && failure.contains("git fetch --unshallow"), "{failure}");
        Ok(())
    }
}
