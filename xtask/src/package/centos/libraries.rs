//! The glibc of CentOS 7 and a Java 11 for it, from conda-forge: makes programs load that glibc, and checks that a
//! process has done so.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::package::glibc::CEILING;
use crate::task::Task;
use crate::{conda, files, process};

/// Java needs the three libraries, and patchelf the first two. A change needs a new [`DIRECTORY`].
const PACKAGES: [&str; 6] =
    ["sysroot_linux-64=2.17", "openjdk=11.0.30", "libgcc=16", "libstdcxx=16", "libzlib=1.3", "patchelf=0.19"];
/// In the cache.
const DIRECTORY: &str = "centos-7-libraries";

/// The directory with the packages.
pub struct Libraries(PathBuf);

impl Libraries {
    pub fn fetch(task: &Task) -> Result<Self> {
        let place = task.cache.join(DIRECTORY);
        let by_hand = format!("unpack {} of conda-forge into {}", PACKAGES.join(", "), place.display());
        conda::install(task, "the glibc of CentOS 7", &PACKAGES.map(str::to_owned), &place, &by_hand)?;
        Ok(Self(place))
    }

    /// What is `/lib64` on CentOS 7.
    pub fn glibc(&self) -> PathBuf {
        self.0.join("x86_64-conda-linux-gnu/sysroot/lib64")
    }

    /// Creates a home directory of Java whose `bin/java` loads this glibc.
    pub fn copy_java(&self, home: &Path) -> Result<()> {
        process::output(Command::new("cp").args(["--archive", "--link"]).arg(self.0.join("lib/jvm")).arg(home))?;
        self.relink(&home.join("bin/java"), &[home.join("lib"), self.0.join("lib")])
    }

    /// Replaces a program by a copy that loads this glibc, and its other libraries from `more`. A call of the loader
    /// would not do, because the loader would be `/proc/self/exe`. Nor would `LD_LIBRARY_PATH`, which the JVMs do not
    /// inherit and the programs of this machine must not.
    pub fn relink(&self, program: &Path, more: &[PathBuf]) -> Result<()> {
        // The file may be a hard link into the caches.
        let copy = program.with_extension("relinked");
        let mut patchelf = Command::new(self.0.join("bin/patchelf"));
        patchelf.env("LD_LIBRARY_PATH", self.0.join("lib"));
        patchelf.arg("--set-interpreter").arg(self.glibc().join("ld-linux-x86-64.so.2"));
        // Unlike RUNPATH, RPATH also applies to what the libraries load, such as the modules of NSS.
        patchelf
            .args(["--force-rpath", "--set-rpath"])
            .arg(std::env::join_paths([&self.glibc()].into_iter().chain(more))?);
        process::output(patchelf.arg("--output").arg(&copy).arg(program))?;
        std::fs::rename(&copy, program).with_context(|| format!("replace {}", program.display()))
    }

    /// Fails unless a process runs on this glibc, and has all its other code from these packages or from `own`.
    pub fn check_process(&self, pid: u32, own: &Path) -> Result<()> {
        self.check_maps(&files::read(format!("/proc/{pid}/maps"))?, own)
    }

    /// The old loader still reads `/etc/ld.so.cache`, so it takes from this machine whatever the packages lack.
    fn check_maps(&self, maps: &str, own: &Path) -> Result<()> {
        let executable = maps.lines().filter(|line| line.split(' ').nth(1).is_some_and(|mode| mode.contains('x')));
        let code = Vec::from_iter(executable.filter_map(|line| Some(Path::new(&line[line.find('/')?..]))));
        let foreign = Vec::from_iter(code.iter().filter(|file| !file.starts_with(&self.0) && !file.starts_with(own)));
        ensure!(foreign.is_empty(), "it has loaded code of this machine: {foreign:?}");
        for name in ["ld", "libc"] {
            let file = self.glibc().join(format!("{name}-{CEILING}.so"));
            ensure!(code.contains(&file.as_path()), "it has not loaded {}", file.display());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAPS: &str = "\
        5600-5700 r-xp 00000000 fe:00 11    /own dir/kafka-node\n\
        7f00-7f10 r-xp 00000000 fe:00 12    /c/x86_64-conda-linux-gnu/sysroot/lib64/libc-2.17.so\n\
        7f10-7f20 r-xp 00000000 fe:00 13    /c/x86_64-conda-linux-gnu/sysroot/lib64/ld-2.17.so\n\
        7f20-7f30 r--s 00000000 fe:00 14    /usr/lib/locale/locale-archive\n\
        7f30-7f40 rwxp 00000000 00:00 0 \n\
        7ff0-7ff1 r-xp 00000000 00:00 0     [vdso]\n";

    fn check(maps: &str) -> Result<(), String> {
        Libraries("/c".into()).check_maps(maps, Path::new("/own dir")).map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_process_needs_the_old_glibc_and_no_code_of_this_machine() {
        assert_eq!(check(MAPS), Ok(()));
        let mixed = check(&format!("{MAPS}7f50-7f60 r-xp 00000000 fe:00 15    /usr/lib/libz.so.1\n")).unwrap_err();
        assert!(mixed.ends_with(r#"code of this machine: ["/usr/lib/libz.so.1"]"#), "{mixed}");
        assert!(check(&MAPS.replace("libc-2.17", "libc-2.28")).unwrap_err().ends_with("libc-2.17.so"));
        assert!(check("").is_err(), "a zombie has no mappings");
    }

    #[test]
    fn a_process_on_the_glibc_of_this_machine_is_refused() -> Result<()> {
        let program = std::env::current_exe()?;
        let failure = Libraries("/c".into()).check_process(std::process::id(), &program).unwrap_err().to_string();
        assert!(failure.contains("code of this machine") && failure.contains("/libc"), "{failure}");
        Ok(())
    }
}
