//! Copies the compiled libraries out of cargo's target directory, so that a build of another source tree can start with
//! them.
//!
//! Only packages that `Cargo.lock` pins by a checksum are copied. cargo judges our own packages by the times of their
//! files, which say nothing about another tree.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::task::Task;
use crate::{files, process};

/// The directories in which the tests are built, and in which clippy checks them.
const PROFILES: [&str; 2] = ["debug", "clippy/debug"];

/// Replaces `place` by a target directory with only the libraries, and with the class data archives of the tests.
pub fn keep(task: &Task, place: &Path) -> Result<()> {
    let unfinished = place.with_extension("new");
    files::remove(&unfinished)?;
    copy(task, &PROFILES, &unfinished)?;
    // The name of an archive changes with Java and the jars, and Java ignores an archive that does not fit.
    let is_archive = |path: &PathBuf| path.extension().is_some_and(|it| it == "jsa");
    let archives = Vec::from_iter(entries(&task.target, Path::new("tmp")).filter(is_archive));
    copy_paths(&task.target, &archives, &unfinished)?;
    files::remove(place)?;
    std::fs::rename(&unfinished, place).with_context(|| format!("move the libraries to {}", place.display()))
}

/// Copies the libraries of these profiles into the target directory `to`.
pub fn copy(task: &Task, profiles: &[&str], to: &Path) -> Result<()> {
    let lock = files::read(task.root.join("Cargo.lock"))?;
    let paths = profiles.iter().flat_map(|profile| results(&task.target, Path::new(profile), &pinned(&lock)));
    copy_paths(&task.target, &Vec::from_iter(paths), to)
}

/// The names of the packages with a checksum.
fn pinned(lock: &str) -> BTreeSet<&str> {
    let packages = lock.split("[[package]]\nname = \"").filter(|package| package.contains("\nchecksum = "));
    packages.filter_map(|package| package.split('"').next()).collect()
}

/// What cargo has made of these packages, relative to `target`.
fn results(target: &Path, profile: &Path, packages: &BTreeSet<&str>) -> Vec<PathBuf> {
    let all = packages.iter().map(|package| profile.join("build").join(package));
    all.filter(|path| target.join(path).is_dir()).collect()
}

/// The entries of a directory in `target`, relative to `target`. A missing directory has none.
fn entries(target: &Path, directory: &Path) -> std::vec::IntoIter<PathBuf> {
    let found = files::entries(target.join(directory)).unwrap_or_default();
    Vec::from_iter(found.iter().filter_map(|path| Some(directory.join(path.file_name()?)))).into_iter()
}

/// The copies keep their times, because cargo compares those of a library with those of its dependencies.
fn copy_paths(from: &Path, paths: &[PathBuf], to: &Path) -> Result<()> {
    files::make_dir(to)?;
    // All at once could be too long for a command line.
    for some in paths.chunks(1000) {
        let mut cp = Command::new("cp");
        cp.args(["--archive", "--parents"]).args(some).arg(to.canonicalize()?).current_dir(from);
        process::output(&mut cp).context("copy the compiled libraries")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_results_of_pinned_packages_are_copied_and_keep_their_times() -> Result<()> {
        let lock = "[[package]]\nname = \"kafka-node\"\nversion = \"1.0.0\"\n\n\
                    [[package]]\nname = \"kafka-protocol\"\nversion = \"1.0.0\"\nchecksum = \"0d1a\"\n";
        let libraries = [
            "debug/build/kafka-protocol/0a/fingerprint/lib",
            "debug/build/kafka-protocol/0a/out/libkafka_protocol-0a.rlib",
            "debug/build/kafka-protocol/0b/run/output",
        ];
        let own = [
            "debug/build/kafka-node/1a/fingerprint/test",
            "debug/build/kafka-node/1a/out/kafka-1a",
            "debug/kafka-node",
        ];
        let (from, to) = (tempfile::tempdir()?, tempfile::tempdir()?);
        for file in libraries.iter().chain(&own) {
            files::append(from.path().join(file))?.set_modified(std::time::UNIX_EPOCH)?;
        }
        copy_paths(from.path(), &results(from.path(), Path::new("debug"), &pinned(lock)), to.path())?;
        for file in libraries {
            assert_eq!(to.path().join(file).metadata()?.modified()?, std::time::UNIX_EPOCH, "{file}");
        }
        assert_eq!(own.map(|file| to.path().join(file).exists()), [false; 3]);
        Ok(())
    }
}
