//! `cargo xtask rpm` and `cargo xtask deb`: build a package with a binary that runs on glibc 2.17, and print its path,
//! size and requirements. With a key in the environment they sign; `cargo xtask sign` does that afterwards, and builds
//! nothing. The step `package` of the tests does the same with a debug binary and a throwaway key.

mod arch;
pub mod centos;
pub mod emulation;
mod glibc;
mod pack;
mod progress;
pub mod signing;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use nix::fcntl::{Flock, FlockArg};

use crate::cargo;
use crate::fetch::{self, DPKG_DEB, GPG, GPG_AGENT, GZIP, READELF, RPMBUILD, RPMSIGN};
use crate::files;
use crate::process;
use crate::task::{Task, seconds};
pub use arch::Arch;
use glibc::{CEILING, newest_glibc};
pub use pack::Family;
use pack::Pack;
use signing::{PUBLIC_KEY, SIGNATURE, SUMS, Secret, Signer, rehearsal};

/// The profile in Cargo.toml for the binary of a package. cargo reserves the name "package".
const PROFILE: &str = "dist";
/// The example that writes the manual pages and completions.
const PAGES: &str = "pages";

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The architecture of the nodes (default: that of --binary, else x86_64)
    #[arg(long, value_enum)]
    pub arch: Option<Arch>,
    /// Package this binary instead of building one; its glibc version is not checked
    #[arg(long, value_name = "PATH")]
    pub binary: Option<PathBuf>,
    /// The directory for the package and SHA256SUMS (default: rpm/ or deb/ in cargo's target directory)
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// The release number of the package: a higher one of the same version is an upgrade
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub release: u32,
    /// Compress ten times as fast, for a package that is only tested
    #[arg(skip)]
    pub quick: bool,
}

/// The commands `rpm` and `deb`. Only commands use the key in the environment, so it never signs the package of a test.
pub fn command(task: &Task, family: Family, options: &Options) -> Result<()> {
    make(task, family, options, Secret::from_environment()?.as_ref()).map(drop)
}

/// The command `sign`.
pub fn sign_command(task: &Task, out: &Path) -> Result<()> {
    let secret = Secret::from_environment()?.with_context(|| format!("{} is not set", signing::KEY))?;
    sign(task, out, &secret)
}

/// Signs the RPMs and the checksums that a build has left in `out`.
fn sign(task: &Task, out: &Path, secret: &Secret) -> Result<()> {
    let sums = checksums(out)?;
    ensure!(!sums.is_empty(), "{} has no package", out.display());
    ensure!(
        files::read(out.join(SUMS))? == sums,
        "the packages in {} differ from its {SUMS}: build them again, into an empty directory",
        out.display()
    );
    let mut rpms = files::entries(out)?;
    rpms.retain(|path| path.extension().is_some_and(|it| it == "rpm"));
    let mut needed = vec![GPG, GPG_AGENT];
    needed.extend((!rpms.is_empty()).then_some(RPMSIGN));
    fetch::programs(task, &needed, "to sign the packages")?;
    let signer = Signer::new(secret)?;
    for rpm in &rpms {
        signer.sign_rpm(rpm).with_context(|| format!("sign {}", rpm.display()))?;
        // If the next one fails, the same command can continue.
        files::write(out.join(SUMS), checksums(out)?)?;
    }
    signer.sign_sums(out).with_context(|| format!("sign {SUMS}"))?;
    task.print(format!("sign: {SUMS} and each RPM are signed with the key {}", signer.fingerprint));
    Ok(())
}

/// Makes an unsigned package for another task, and returns its path.
pub fn run(task: &Task, family: Family, options: &Options) -> Result<PathBuf> {
    make(task, family, options, None)
}

/// Builds, checks, packages and signs kafka-node. Returns the path of the package.
fn make(task: &Task, family: Family, options: &Options, secret: Option<&Secret>) -> Result<PathBuf> {
    let (name, program, requirements) = match family {
        Family::Rpm => ("rpm", RPMBUILD, ["rpm", "-qp", "--requires"]),
        Family::Deb => ("deb", DPKG_DEB, ["dpkg-deb", "--showformat=${Depends}", "--show"]),
    };
    // Whatever is missing is named before the long build.
    let mut needed = vec![program, READELF, GZIP];
    if options.binary.is_none() {
        needed.extend(fetch::needed_for_zig(task)?);
    }
    if secret.is_some() {
        needed.extend([GPG, GPG_AGENT]);
        needed.extend((family == Family::Rpm).then_some(RPMSIGN));
    }
    fetch::programs(task, &needed, "to build the package")?;
    // So is a key that cannot sign. The signer is dropped, so that the key is not on the disk during the build.
    let fingerprint = secret.map(Signer::new).transpose()?.map(|signer| signer.fingerprint);
    let given =
        options.binary.as_ref().map(|path| path.canonicalize().with_context(|| format!("find {}", path.display())));
    let given = given.transpose()?;
    let (arch, rustc) = match &given {
        Some(binary) => (Arch::of(binary, options.arch)?, fetch::own_rustc()),
        None => {
            let arch = options.arch.unwrap_or(Arch::X86_64);
            (arch, fetch::rustc_for(task, arch)?)
        }
    };
    let sysroot = cargo::sysroot(&rustc)?;
    pack::notices::of_rust(&sysroot)?;
    let (binary, zig) = match given {
        Some(binary) => (binary, None),
        None => (build(task, arch)?, Some(fetch::zig(task)?.zig)),
    };
    let pages = match options.binary {
        None if builds_pages(arch) => binary.with_file_name("examples").join(PAGES),
        _ => cargo::example(task, PAGES, "debug")?,
    };
    let topdir = task.target.join(format!("{name}/.build.{}", std::process::id()));
    let pack = Pack {
        family,
        root: task.root.clone(),
        binary,
        arch: arch.name(),
        sysroot,
        zig,
        pages: topdir.join("pages"),
        topdir,
        version: version(task)?,
        release: options.release,
        moment: commit_time(task),
        xz_level: if options.quick { 0 } else { pack::XZ_LEVEL },
    };
    let out = options.out.clone().unwrap_or_else(|| task.target.join(name));
    let packed = packed(task, &pack, &pages, &out, secret);
    let _ = files::remove(&pack.topdir);
    let package = packed?;
    let (size, of_binary) = (cargo::size(&package)?, cargo::size(&pack.binary)?);
    task.print(format!("{name}: {} ({size}; the binary has {of_binary})", package.display()));
    task.print(match (fingerprint, family) {
        (Some(key), Family::Rpm) => format!("{name}: the package and {SUMS} are signed with the key {key}"),
        (Some(key), Family::Deb) => format!("{name}: {SUMS} is signed with the key {key}"),
        (None, _) => format!("{name}: unsigned; `cargo xtask sign` signs with the key in {}", signing::KEY),
    });
    let requires = process::output(Command::new(requirements[0]).args(&requirements[1..]).arg(&package))?;
    println!("requires:");
    let requires: BTreeSet<&str> = requires.split([',', '\n']).map(str::trim).filter(|it| !it.is_empty()).collect();
    requires.iter().for_each(|what| println!("    {what}"));
    Ok(package)
}

/// Makes both packages with this binary and a throwaway key, runs the program that each one contains, and verifies
/// the signatures.
pub fn rehearse(task: &Task, binary: &Path) -> Result<String> {
    let (binary, out) = (cargo::stripped(task, binary)?, task.target.join("suite/packages"));
    let options = Options { arch: None, binary: Some(binary), out: Some(out.clone()), release: 1, quick: true };
    files::remove(&out)?;
    fetch::programs(task, &[GPG, GPG_AGENT], "to make a throwaway key")?;
    let secret = rehearsal::throwaway_key()?;
    for signs_later in [false, true] {
        let built = |family| make(task, family, &options, (!signs_later).then_some(&secret));
        let (rpm, deb) = (built(Family::Rpm)?, built(Family::Deb)?);
        if signs_later {
            sign(task, &out, &secret)?;
        }
        for (family, package) in [(Family::Rpm, &rpm), (Family::Deb, &deb)] {
            check_contents(task, family, package, |program| Command::new(program))?;
        }
        rehearsal::verify_then_change(&rpm, &deb, &secret)?;
        files::write(&deb, "changed")?;
        ensure!(sign(task, &out, &secret).is_err(), "a package was signed although it differs from {SUMS}");
        files::remove(&out)?;
    }
    Ok("the program runs from both packages; their signatures hold, and refuse a change".to_owned())
}

/// Unpacks a package, and runs its program with the command that `command_for` returns.
fn check_contents(
    task: &Task,
    family: Family,
    package: &Path,
    command_for: impl FnOnce(&Path) -> Command,
) -> Result<()> {
    let tree = task.target.join(format!("suite/unpacked.{}", std::process::id()));
    unpack(family, package, &tree)?;
    let said = process::output(command_for(&tree.join("usr/bin/kafka-node")).arg("--version"))?;
    ensure!(said == format!("kafka-node {}\n", version(task)?), "{} contains {said}", package.display());
    for file in ["man/man1/kafka-node.1.gz", "bash-completion/completions/kafka-node"] {
        ensure!(tree.join("usr/share").join(file).is_file(), "{} lacks {file}", package.display());
    }
    files::remove(&tree)
}

/// Replaces `tree` by the files of a package.
fn unpack(family: Family, package: &Path, tree: &Path) -> Result<()> {
    let script = match family {
        Family::Rpm => r#"rpm2archive - <"$0" | tar -xz"#,
        Family::Deb => r#"dpkg-deb -x "$0" ."#,
    };
    files::remove(tree)?;
    files::make_dir(tree)?;
    process::output(Command::new("sh").args(["-c", script]).arg(package).current_dir(tree)).map(drop)
}

/// Builds the binary, linked for CentOS 7.
pub fn build(task: &Task, arch: Arch) -> Result<PathBuf> {
    let (zig, rustc) = (fetch::zig(task)?, fetch::rustc_for(task, arch)?);
    task.print(format!("package: building for {arch} and glibc {CEILING}; a first build takes about 15 minutes"));
    let begun = Instant::now();
    // zig compiles the old glibc here once and reuses it in later builds.
    let cache = task.cache.join("zig-cache");
    // cargo locks its directory, so two builds at the same time need one each.
    let directory = match arch {
        Arch::X86_64 => task.target.clone(),
        Arch::Aarch64 => task.target.join(arch.name()),
    };
    let mut command = cargo::builder(task, &zig.zigbuild);
    command
        .args([
            "zigbuild",
            "--locked",
            "--profile",
            PROFILE,
            "--package",
            "kafka-node",
            "--bin",
            "kafka-node",
            "--target",
        ])
        .arg(format!("{}.{CEILING}", arch.target()))
        .args(if builds_pages(arch) { &["--example", PAGES][..] } else { &[] })
        .arg("--target-dir")
        .arg(&directory)
        .env("RUSTC", &rustc)
        // This also replaces the user's flags, such as `target-cpu=native`, which must not reach a package.
        .env("CARGO_ENCODED_RUSTFLAGS", remapped_paths(task, &rustc)?)
        .env("CARGO_ZIGBUILD_ZIG_PATH", &zig.zig)
        .env("CARGO_ZIGBUILD_CACHE_DIR", cache.join("zigbuild"))
        .env("ZIG_GLOBAL_CACHE_DIR", cache.join("zig"));
    let log = task.log(&format!("zigbuild-{arch}"));
    let print = |words: &str| task.print(format!("package: {arch}: {words}"));
    progress::run(&mut command, &log, progress::INTERVAL, print).context("build kafka-node with zig")?;
    let binary = directory.join(arch.target()).join(PROFILE).join("kafka-node");
    let newest = arch.check_alignment(&binary).and_then(|()| newest_glibc(&binary));
    let newest = newest.with_context(|| format!("check {}", binary.display()))?;
    let size = cargo::size(&binary)?;
    task.print(format!("package: {}, {size}, needs glibc {newest} ({})", binary.display(), seconds(begun.elapsed())));
    Ok(binary)
}

/// Whether [`build`] also makes the example [`PAGES`], from the same compiled libraries. This machine must run it.
fn builds_pages(arch: Arch) -> bool {
    arch.name() == std::env::consts::ARCH
}

/// The flags that keep the directories of this machine out of the binary, whose panic messages name source files.
fn remapped_paths(task: &Task, rustc: &Path) -> Result<String> {
    let about = process::output(Command::new(rustc).arg("-vV"))?;
    let commit = about.lines().find_map(|line| line.strip_prefix("commit-hash: ")).unwrap_or_default();
    // The last match wins.
    let places = [
        (task.root.clone(), "/kafka-node"),
        (task.target.clone(), "/target"),
        (cargo::home()?, "/cargo"),
        // The standard library has this name unless its sources are installed.
        (cargo::sysroot(rustc)?.join("lib/rustlib/src/rust"), &format!("/rustc/{commit}")),
    ];
    Ok(places.map(|(from, to)| format!("--remap-path-prefix={}={to}", from.display())).join("\x1f"))
}

/// Builds the binaries for both architectures at the same time: most of each build runs on one core.
pub fn build_both(task: &Task) -> Result<()> {
    // Both need zig, and only one may download it.
    fetch::zig(task)?;
    std::thread::scope(|scope| {
        let arm = scope.spawn(|| build(task, Arch::Aarch64));
        let x86 = build(task, Arch::X86_64);
        x86.and(arm.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).map(drop)
    })
}

fn packed(task: &Task, pack: &Pack, pages: &Path, out: &Path, secret: Option<&Secret>) -> Result<PathBuf> {
    let written = process::run_logged(Command::new(pages).arg(&pack.pages), &task.log("build"));
    written.context("write manual pages and completions")?;
    let made = pack.build().context("make the package")?;
    let signer = secret.map(Signer::new).transpose()?;
    if let (Some(signer), Family::Rpm) = (&signer, pack.family) {
        signer.sign_rpm(&made).context("sign the RPM")?;
    }
    deliver(&made, out, signer.as_ref())
}

/// Copies a package into `out`, and writes and signs `SHA256SUMS` for all packages there. Returns the path of the copy.
fn deliver(made: &Path, out: &Path, signer: Option<&Signer>) -> Result<PathBuf> {
    files::make_dir(out)?;
    // Another task may deliver the package of the other architecture at the same time.
    let lock = Flock::lock(File::open(out)?, FlockArg::LockExclusive);
    let _lock = lock.map_err(|(_, error)| error).with_context(|| format!("lock {}", out.display()))?;
    let name = made.file_name().unwrap_or_default();
    if let Some(signer) = signer {
        // The new signature also vouches for the other packages in the directory.
        let signed = signer.signed_sums(out)?;
        for line in checksums(out)?.lines() {
            let (_, other) = line.split_once("  ").unwrap_or_default();
            ensure!(
                other == name || signed.lines().any(|it| it == line),
                "this key has not signed {}: remove that file, or choose another directory with --out",
                out.join(other).display()
            );
        }
    }
    // An earlier signature does not fit the new checksums.
    files::remove(out.join(SIGNATURE))?;
    files::remove(out.join(PUBLIC_KEY))?;
    let package = out.canonicalize()?.join(name);
    files::copy(made, &package)?;
    files::write(out.join(SUMS), checksums(out)?)?;
    if let Some(signer) = signer {
        signer.sign_sums(out).with_context(|| format!("sign {SUMS}"))?;
    }
    Ok(package)
}

/// The output of `sha256sum` for the packages in a directory.
fn checksums(directory: &Path) -> Result<String> {
    let entries = files::entries(directory)?;
    let names = entries.iter().filter_map(|path| path.file_name()?.to_str());
    let packages = Vec::from_iter(names.filter(|name| name.ends_with(".rpm") || name.ends_with(".deb")));
    if packages.is_empty() {
        return Ok(String::new());
    }
    process::output(Command::new("sha256sum").arg("--").args(packages).current_dir(directory))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksums_cover_the_present_packages_of_the_directory() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let out = dir.path().join("out");
        for (name, content) in [("a.rpm", "replaced"), ("b.deb", ""), ("a.rpm", "")] {
            files::write(dir.path().join(name), content)?;
            deliver(&dir.path().join(name), &out, None)?;
        }
        let empty = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(files::read(out.join("SHA256SUMS"))?, format!("{empty}  a.rpm\n{empty}  b.deb\n"));
        Ok(())
    }

    #[test]
    fn a_signature_covers_only_packages_that_were_delivered_with_the_key() -> Result<()> {
        let (dir, signer) = (tempfile::tempdir()?, Signer::new(&rehearsal::throwaway_key()?)?);
        let out = dir.path().join("out");
        let put = |name: &str, signer| {
            files::write(dir.path().join(name), name)?;
            deliver(&dir.path().join(name), &out, signer)
        };
        put("a.rpm", None)?;
        assert!(put("b.deb", Some(&signer)).unwrap_err().to_string().contains("has not signed"));
        put("a.rpm", Some(&signer))?;
        put("b.deb", Some(&signer))?;
        assert_eq!(signer.signed_sums(&out)?.lines().count(), 2);
        files::write(out.join("a.rpm"), "changed")?;
        assert!(put("b.deb", Some(&signer)).unwrap_err().to_string().contains("a.rpm"));
        put("b.deb", None)?;
        assert!(!out.join(SIGNATURE).exists() && !out.join(PUBLIC_KEY).exists());
        Ok(())
    }
}
