//! The RPM: `rpm/kafka-node.spec` with the list of files, packed by rpmbuild.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;

use super::Pack;
use super::contents::{Content, Entry};

/// rpmbuild ignores the user's settings and the rpm database of the machine.
pub(super) fn build(pack: &Pack, entries: &[Entry]) -> io::Result<PathBuf> {
    let (spec, arch) = (pack.topdir.join("kafka-node.spec"), pack.arch);
    fs::write(&spec, pack.script("rpm/kafka-node.spec")? + &entries.iter().map(line).collect::<String>())?;
    fs::create_dir_all(pack.topdir.join("tmp"))?;
    let mut command = Command::new("rpmbuild");
    command.args(["-bb", "--quiet", "--target", &format!("{arch}-linux")]);
    let top = pack.topdir.display();
    for definition in [
        format!("_topdir {top}"),
        format!("_dbpath {top}/db"),
        format!("_tmppath {top}/tmp"),
        format!("tree_ {}", pack.tree().display()),
        format!("version_ {}", pack.version),
        format!("release_ {}", pack.release),
        format!("level_ {}", pack.xz_level),
    ] {
        command.arg("--define").arg(definition);
    }
    pack.run(command.arg(spec))?;
    Ok(pack.topdir.join(format!("RPMS/{arch}/kafka-node-{}-{}.el7.{arch}.rpm", pack.version, pack.release)))
}

/// The line of `%files`.
fn line(entry: &Entry) -> String {
    let Entry { path, mode, content } = entry;
    let is_document = ["doc", "licenses", "man"].iter().any(|below| path.starts_with(&format!("/usr/share/{below}/")));
    let kind = match content {
        Content::Link(_) => return format!("%ghost {path}\n"),
        Content::Directory => "%dir ",
        _ if entry.is_configuration() => "%config(noreplace) ",
        _ if is_document => "%doc ",
        _ => "",
    };
    // The service reads through its group what other users must not read.
    let group = if mode & 0o004 == 0 { "kafka" } else { "root" };
    format!("%attr({mode:04o},root,{group}) {kind}{path}\n")
}
