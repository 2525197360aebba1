//! `cargo xtask rpm`: builds the package for CentOS 7, EL8 and EL9 with a binary that runs on glibc 2.17. Prints the
//! path, the size and the requirements of the package.

pub mod pack;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::cargo;
use crate::fetch::{self, RPMBUILD};
use crate::files;
use crate::process;
use crate::task::{Task, seconds};
use pack::Pack;

/// The maximum size of the package, in bytes.
const SIZE_LIMIT: u64 = 5 * 1024 * 1024;
/// The target that cargo builds for, and the glibc that zig links against: the version of CentOS 7.
const TARGET: &str = "x86_64-unknown-linux-gnu";
const CEILING: &str = "2.17";

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Package this binary instead of building one; its size and its glibc version are not checked
    #[arg(long, value_name = "PATH")]
    pub binary: Option<PathBuf>,
    /// The output directory (default: rpm/ in cargo's target directory)
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// The release number of the package: a higher one of the same version is an upgrade
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub release: u32,
}

/// Builds, checks and packages kafka-node. Returns the path of the package.
pub fn run(task: &Task, options: &Options) -> Result<PathBuf> {
    fetch::programs(task, &[RPMBUILD], "rpmbuild makes the package")?;
    let binary = match &options.binary {
        Some(binary) => binary.canonicalize().with_context(|| format!("find {}", binary.display()))?,
        None => build(task)?,
    };
    let pages = task.target.join("rpm/pages");
    files::remove(&pages)?;
    let mut write_pages = Command::new(cargo::example(task, "pages", "debug")?);
    process::run_logged(write_pages.arg(&pages), &task.log("build")).context("write manual pages and completions")?;
    let pack = Pack {
        root: task.root.clone(),
        binary,
        pages,
        topdir: task.target.join(format!("rpm/.build.{}", std::process::id())),
        version: version(task)?,
        release: options.release,
        moment: commit_time(task),
    };
    let out = options.out.clone().unwrap_or_else(|| task.target.join("rpm"));
    let packed = packed(task, &pack, &out);
    let _ = files::remove(&pack.topdir);
    let package = packed?;
    let bytes = std::fs::metadata(&package)?.len();
    task.print(format!("rpm: {} ({bytes} bytes of at most {SIZE_LIMIT})", package.display()));
    let requires = process::output(Command::new("rpm").args(["-qp", "--requires"]).arg(&package))?;
    let requires: BTreeSet<&str> = requires.lines().map(str::trim).collect();
    println!("requires:");
    requires.iter().for_each(|what| println!("    {what}"));
    let fits = bytes <= SIZE_LIMIT || options.binary.is_some();
    ensure!(fits, "the package is too large: {bytes} bytes of at most {SIZE_LIMIT}");
    Ok(package)
}

/// Builds the binary, linked for CentOS 7.
fn build(task: &Task) -> Result<PathBuf> {
    let zig = fetch::zig(task)?;
    task.print(format!("rpm: building for glibc {CEILING} (the first build takes some minutes)"));
    let begun = Instant::now();
    // zig compiles the old glibc here once and reuses it in later builds.
    let cache = task.cache.join("zig-cache");
    let mut command = Command::new(&zig.zigbuild);
    command
        .args(["zigbuild", "--release", "--package", "kafka-node", "--bin", "kafka-node", "--target"])
        .arg(format!("{TARGET}.{CEILING}"))
        .arg("--target-dir")
        .arg(&task.target)
        .current_dir(&task.root)
        .env("CARGO_ZIGBUILD_ZIG_PATH", &zig.zig)
        .env("CARGO_ZIGBUILD_CACHE_DIR", cache.join("zigbuild"))
        .env("ZIG_GLOBAL_CACHE_DIR", cache.join("zig"));
    process::run_logged(&mut command, &task.log("zigbuild")).context("build kafka-node with zig")?;
    let binary = task.target.join(TARGET).join("release/kafka-node");
    let newest = newest_glibc(&binary).with_context(|| format!("check {}", binary.display()))?;
    let size = cargo::size(&binary)?;
    task.print(format!("rpm: {}, {size}, needs glibc {newest} ({})", binary.display(), seconds(begun.elapsed())));
    Ok(binary)
}

fn packed(task: &Task, pack: &Pack, out: &Path) -> Result<PathBuf> {
    files::make_dir(pack.topdir.join("tmp"))?;
    process::run_logged(&mut pack.command(), &task.log("rpmbuild"))?;
    files::make_dir(out)?;
    let made = pack.package();
    let package = out.canonicalize()?.join(made.file_name().unwrap_or_default());
    files::copy(&made, &package)?;
    Ok(package)
}

/// The package version from the root's Cargo.toml: the first `version` line, which is before any dependency.
fn version(task: &Task) -> Result<String> {
    let text = files::read(task.root.join("Cargo.toml"))?;
    let version = text.lines().find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'));
    version.map(str::to_owned).context("Cargo.toml has no version")
}

/// The time of the last commit, or a fixed time if there is no git repository.
fn commit_time(task: &Task) -> u64 {
    let said = process::output(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(&task.root));
    said.ok().and_then(|said| said.trim().parse().ok()).unwrap_or(1_767_225_600)
}

/// The newest glibc version that the binary needs. Fails if that is newer than the limit, and names every such symbol.
fn newest_glibc(binary: &Path) -> Result<String> {
    let mut readelf = Command::new("readelf");
    readelf.args(["--wide", "--dyn-syms", "--version-info"]).arg(binary).env("LC_ALL", "C");
    check_versions(&process::output(&mut readelf)?)
}

/// Does the same from the output of readelf. The symbol table contains `symbol@GLIBC_2.30`; the version table contains
/// `GLIBC_2.30` alone. The loader checks the version table first, so a version there is enough to fail, whatever the
/// symbol.
fn check_versions(said: &str) -> Result<String> {
    let needed = said.split_whitespace().filter(|word| !word.starts_with('('));
    let needed = needed.filter_map(|word| Some((numbers(word.split_once("GLIBC_")?.1), word)));
    let newest = needed.clone().map(|(version, _)| version).max();
    let newest = newest.context("it needs no glibc symbol, so it is not the kafka-node binary")?;
    let newer: BTreeSet<&str> =
        needed.filter(|(version, _)| *version > numbers(CEILING)).map(|(_, word)| word).collect();
    let words = newer.into_iter().collect::<Vec<_>>().join(", ");
    ensure!(words.is_empty(), "it does not run on glibc {CEILING}, because it needs {words}");
    Ok(newest.iter().map(u32::to_string).collect::<Vec<_>>().join("."))
}

/// Splits a version into numbers for comparison: 2.9 is older than 2.17.
fn numbers(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "   7: 0000000000000000     0 FUNC    GLOBAL DEFAULT  UND memcpy@GLIBC_2.14 (3)\n\
                        8: 0000000000000000     0 FUNC    GLOBAL DEFAULT  UND free@GLIBC_2.2.5 (2)\n\
                        9: 0000000000000000     0 FUNC    WEAK   DEFAULT  UND gettid\n\
                       0x0020:   Name: GLIBC_2.17  Flags: none  Version: 5\n";

    #[test]
    fn the_newest_version_is_found_by_number() {
        assert_eq!(check_versions(OLD).ok().as_deref(), Some(CEILING));
        assert!(numbers("2.9") < numbers("2.17") && numbers("2.2.5") < numbers("2.17"), "by number, not by letter");
    }

    #[test]
    fn a_newer_symbol_is_named_and_a_newer_version_is_enough() {
        let words = |more: &str| check_versions(&format!("{OLD}{more}")).unwrap_err().to_string();
        let symbol = words("  10: 0000000000000000     0 FUNC    WEAK   DEFAULT  UND gettid@GLIBC_2.30 (9)\n");
        assert!(symbol.ends_with("glibc 2.17, because it needs gettid@GLIBC_2.30"), "{symbol}");
        let version = words("  0x0030:   Name: GLIBC_2.34  Flags: WEAK  Version: 9\n");
        assert!(version.ends_with("because it needs GLIBC_2.34"), "{version}");
    }

    #[test]
    fn a_program_linked_on_this_machine_fails() -> Result<()> {
        let host = process::output(Command::new("getconf").arg("GNU_LIBC_VERSION"))?;
        // On a machine with glibc 2.17 itself, the test binary needs nothing newer.
        let old = numbers(host.trim().trim_start_matches("glibc ")) <= numbers(CEILING);
        match newest_glibc(&std::env::current_exe()?) {
            Ok(newest) => assert!(old, "passed with {newest}"),
            Err(failure) => assert!(failure.to_string().contains("GLIBC_2."), "{failure}"),
        }
        Ok(())
    }
}
