//! The architectures for which there are packages, and what the ELF headers of a binary say about them.

use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::process;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Arch {
    /// Also amd64
    #[value(name = "x86_64", alias = "amd64")]
    X86_64,
    /// Also arm64
    #[value(alias = "arm64")]
    Aarch64,
}

impl Arch {
    /// The architecture of a binary. Fails if `expected` is another one.
    pub fn of(binary: &Path, expected: Option<Arch>) -> Result<Arch> {
        let found = readelf(binary, "--file-header").and_then(|header| Arch::in_header(&header));
        let found = found.with_context(|| format!("find the architecture of {}", binary.display()))?;
        let expected = expected.unwrap_or(found);
        ensure!(found == expected, "{} is a program for {found}, not for {expected}", binary.display());
        Ok(found)
    }

    fn in_header(header: &str) -> Result<Arch> {
        match header.lines().find_map(|line| line.trim().strip_prefix("Machine:")).unwrap_or_default().trim() {
            "Advanced Micro Devices X86-64" => Ok(Arch::X86_64),
            "AArch64" => Ok(Arch::Aarch64),
            other => bail!("there are packages for x86_64 and aarch64, but none for \"{other}\""),
        }
    }

    /// The name in the kernel, in Rust and in rpm.
    pub fn name(self) -> &'static str {
        match self {
            Arch::X86_64 => "x86_64",
            Arch::Aarch64 => "aarch64",
        }
    }

    /// The target for rustc.
    pub fn target(self) -> String {
        format!("{self}-unknown-linux-gnu")
    }

    /// Checks that every kernel of this architecture can map the binary. An emulator would not notice.
    pub fn check_alignment(self, binary: &Path) -> Result<()> {
        self.check_segments(&readelf(binary, "--segments")?)
    }

    fn check_segments(self, segments: &str) -> Result<()> {
        let largest_page = match self {
            Arch::X86_64 => 4 * 1024,
            // The kernels of CentOS 7 and EL8.
            Arch::Aarch64 => 64 * 1024,
        };
        let loaded = segments.lines().filter(|line| line.trim_start().starts_with("LOAD "));
        let alignments = loaded.map(|line| u64::from_str_radix(line.rsplit_once("0x")?.1.trim(), 16).ok());
        let smallest = alignments.min().flatten().context("readelf shows no alignment of its segments")?;
        ensure!(
            smallest >= largest_page,
            "a segment is aligned to {smallest} bytes, but a page on {self} has up to {largest_page}"
        );
        Ok(())
    }
}

impl fmt::Display for Arch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

pub(super) fn readelf(binary: &Path, part: &str) -> Result<String> {
    process::output(Command::new("readelf").args(["--wide", part]).arg(binary).env("LC_ALL", "C"))
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum;

    use super::*;
    use crate::files;

    /// The architecture of a file with only an ELF header, whose field `e_machine` has this value.
    fn of_machine(machine: u8, expected: Option<Arch>) -> Result<Arch> {
        let mut header = [0; 64];
        header[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
        header[18] = machine;
        let file = tempfile::NamedTempFile::new()?;
        files::write(file.path(), header)?;
        Arch::of(file.path(), expected)
    }

    #[test]
    fn the_binary_decides_the_architecture() -> Result<()> {
        assert_eq!([of_machine(62, None)?, of_machine(183, None)?], [Arch::X86_64, Arch::Aarch64]);
        assert_eq!(of_machine(183, Some(Arch::Aarch64))?, Arch::Aarch64);
        let mismatch = of_machine(62, Some(Arch::Aarch64)).unwrap_err().to_string();
        assert!(mismatch.ends_with("is a program for x86_64, not for aarch64"), "{mismatch}");
        let other = format!("{:#}", of_machine(243, None).unwrap_err());
        assert!(other.ends_with("none for \"RISC-V\""), "{other}");
        assert!(Arch::of(concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml").as_ref(), None).is_err());
        Ok(())
    }

    #[test]
    fn the_names_of_rpm_and_of_debian_are_accepted() {
        let parsed = ["x86_64", "amd64", "aarch64", "arm64", "arm"].map(|name| Arch::from_str(name, false).ok());
        assert_eq!(parsed, [Some(Arch::X86_64), Some(Arch::X86_64), Some(Arch::Aarch64), Some(Arch::Aarch64), None]);
    }

    #[test]
    fn every_segment_for_aarch64_must_fit_pages_of_64_kib() {
        let load = |align| format!("  LOAD  0x000000 0x0000000000000000 0x0000000000000000 0x1f0 0x1f0 R E {align}\n");
        let large = load("0x10000") + "  TLS   0x000200 0x0000000000000200 0x0000000000000200 0x020 0x020 R   0x8\n";
        let mixed = large.clone() + &load("0x1000");
        assert!(Arch::Aarch64.check_segments(&large).is_ok() && Arch::X86_64.check_segments(&mixed).is_ok());
        assert!(Arch::Aarch64.check_segments(&mixed).unwrap_err().to_string().contains("aligned to 4096 bytes"));
        assert!(Arch::Aarch64.check_segments("").is_err());
    }
}
