//! The .deb: the control file and maintainer scripts of `deb/`, packed by dpkg-deb.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;

use super::contents::{Content, Entry};
use super::{Pack, set_mode};

pub(super) fn build(pack: &Pack, entries: &[Entry]) -> io::Result<PathBuf> {
    let (tree, version) = (pack.tree(), version(pack));
    let architecture = match pack.arch {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let is_file = |entry: &&Entry| !matches!(entry.content, Content::Directory);
    let files = || entries.iter().filter(is_file).map(|entry| entry.path.trim_start_matches('/'));
    let kibibytes: io::Result<u64> = files().map(|path| Ok(fs::metadata(tree.join(path))?.len().div_ceil(1024))).sum();
    let control = pack.script("deb/control")?.replace("@VERSION@", &version).replace("@ARCHITECTURE@", architecture);
    let conffiles = entries.iter().filter(|entry| entry.is_configuration()).map(|entry| format!("{}\n", entry.path));
    // dpkg keeps the checksums of conffiles itself.
    let sums =
        pack.run(Command::new("md5sum").args(files().filter(|it| !it.starts_with("etc/"))).current_dir(&tree))?;
    let mut members = vec![
        ("control", control.replace("@SIZE@", &kibibytes?.to_string()), 0o644),
        ("conffiles", conffiles.collect(), 0o644),
        ("md5sums", sums, 0o644),
    ];
    for name in ["postinst", "prerm", "postrm"] {
        members.push((name, pack.script(&format!("deb/{name}"))?, 0o755));
    }
    let directory = tree.join("DEBIAN");
    fs::create_dir_all(&directory)?;
    set_mode(&directory, 0o755)?;
    for (name, text, mode) in members {
        fs::write(directory.join(name), text)?;
        set_mode(&directory.join(name), mode)?;
    }
    let package = pack.topdir.join(format!("kafka-node_{version}_{architecture}.deb"));
    // xz, because dpkg of Debian 11 does not know zstd.
    let level = format!("-z{}", pack.xz_level);
    pack.run(
        Command::new("dpkg-deb").args(["--root-owner-group", "-Zxz", &level, "--build"]).arg(&tree).arg(&package),
    )?;
    Ok(package)
}

/// Debian's changelog, with one entry that refers to the real one.
pub(super) fn changelog(pack: &Pack) -> io::Result<String> {
    let control = pack.script("deb/control")?;
    let maintainer = control.lines().find_map(|line| line.strip_prefix("Maintainer: ")).unwrap_or_default();
    let date = pack.run(Command::new("date").args(["--utc", "--rfc-email", &format!("--date=@{}", pack.moment)]))?;
    let version = version(pack);
    Ok(format!("kafka-node ({version}) stable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- {maintainer}  {date}"))
}

fn version(pack: &Pack) -> String {
    format!("{}-{}", pack.version, pack.release)
}
