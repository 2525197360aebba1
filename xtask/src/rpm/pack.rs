//! The rpmbuild command line with the macros that `rpm/kafka-node.spec` reads. It builds in a directory of its own.
//!
//! Shared by `cargo xtask rpm` and `tests/system/rpm.rs`, which includes this file, so that the test builds the package
//! in the same way. Therefore this file uses only the standard library.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The contents of a package, and where it is built.
#[derive(Debug)]
pub struct Pack {
    /// The root of the source tree with units, configuration, documents and the spec file.
    pub root: PathBuf,
    /// The kafka-node binary. The file may have any name.
    pub binary: PathBuf,
    /// The output directory of the example `pages`, with `man/` and `completions/`.
    pub pages: PathBuf,
    /// The build directory: empty or missing at first. The finished package is below it.
    pub topdir: PathBuf,
    /// The package version: the version of kafka-node.
    pub version: String,
    /// The release number, without the distribution suffix. A package of the same version with a higher release is an
    /// upgrade.
    pub release: u32,
    /// The timestamp of all files in the package, in seconds since 1970. The same source tree makes an identical
    /// package.
    pub moment: u64,
}

impl Pack {
    /// The rpmbuild command. It ignores the user's rpm settings and the rpm database of the machine.
    pub fn command(&self) -> Command {
        let mut command = Command::new("rpmbuild");
        command.arg("-bb").arg("--quiet").args(["--target", &format!("{}-linux", std::env::consts::ARCH)]);
        let path = |path: &Path| path.display().to_string();
        for (name, value) in [
            ("_topdir", path(&self.topdir)),
            ("_dbpath", path(&self.topdir.join("db"))),
            ("_tmppath", path(&self.topdir.join("tmp"))),
            ("source_", path(&self.root)),
            ("binary_", path(&self.binary)),
            ("pages_", path(&self.pages)),
            ("version_", self.version.clone()),
            ("release_", self.release.to_string()),
        ] {
            command.arg("--define").arg(format!("{name} {value}"));
        }
        command.arg(self.root.join("rpm/kafka-node.spec"));
        command.env("HOME", &self.topdir).env("LC_ALL", "C").env("SOURCE_DATE_EPOCH", self.moment.to_string());
        // Scripts of rpmbuild create files with the caller's umask; the spec file sets the mode of each.
        command.current_dir(&self.root);
        command
    }

    /// The path of the package after a successful build.
    pub fn package(&self) -> PathBuf {
        let arch = std::env::consts::ARCH;
        self.topdir.join(format!("RPMS/{arch}/kafka-node-{}-{}.el7.{arch}.rpm", self.version, self.release))
    }
}
