//! The one list of files of both packages.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::{Family, Pack, crates, deb, notices, sbom};

const UNITS: &str = "/usr/lib/systemd/system";
const SHARE: &str = "/usr/share/kafka-node";
const DOC: &str = "/usr/share/doc/kafka-node";

/// Files of `config/` that are the same in both packages.
const SETTINGS: [(&str, &str); 10] = [
    ("kafka-node.sysusers", "/usr/lib/sysusers.d/kafka-node.conf"),
    ("kafka-node.sysctl", "/usr/lib/sysctl.d/60-kafka-node.conf"),
    ("kafka-node-maps.sysctl", "/usr/lib/sysctl.d/00-kafka-node.conf"),
    ("kafka-node.journald", "/usr/lib/systemd/journald.conf.d/60-kafka-node.conf"),
    ("kafka-node.catalog", "/usr/lib/systemd/catalog/kafka-node.catalog"),
    ("kafka-node.preset", "/usr/lib/systemd/system-preset/60-kafka-node.preset"),
    ("firewalld/kafka.xml", "/usr/lib/firewalld/services/kafka.xml"),
    ("firewalld/zookeeper.xml", "/usr/lib/firewalld/services/zookeeper.xml"),
    ("kafka-node.needrestart", "/etc/needrestart/conf.d/kafka-node.conf"),
    ("../units/kafka-node.tmpfiles", "/usr/lib/tmpfiles.d/kafka-node.conf"),
];

/// A file or directory on a node. One whose name ends with `.gz` is compressed when it is written.
#[derive(Debug)]
pub(super) struct Entry {
    pub path: String,
    pub content: Content,
    pub mode: u32,
}

#[derive(Debug)]
pub(super) enum Content {
    /// A directory that belongs to the package.
    Directory,
    File(PathBuf),
    Text(String),
    Link(String),
}

impl Entry {
    /// Whether the package manager keeps an operator's changes.
    pub fn is_configuration(&self) -> bool {
        self.path.starts_with("/etc/") && !matches!(self.content, Content::Directory)
    }
}

pub(super) fn of(pack: &Pack) -> io::Result<Vec<Entry>> {
    let entry = |path: &str, content| {
        let mode = if matches!(content, Content::Directory) { 0o755 } else { 0o644 };
        Entry { path: path.to_owned(), content, mode }
    };
    let file = |source: &str, path: &str| entry(path, Content::File(pack.root.join(source)));
    let completions = |name: &str, path| entry(path, Content::File(pack.pages.join("completions").join(name)));
    let drop_ins = format!("{UNITS}/kafka-node.service.d");
    // systemd applies drop-ins in the order of their names, and the last one wins. "+" sorts before digits and letters,
    // so an operator's drop-in always wins.
    let newer = format!("{drop_ins}/+systemd-231.conf");
    let mut all = vec![
        Entry { mode: 0o755, ..entry("/usr/bin/kafka-node", Content::File(pack.binary.clone())) },
        file("README.md", &format!("{DOC}/README.md")),
        file("CHANGELOG.md", &format!("{DOC}/CHANGELOG.md")),
        completions("kafka-node.bash", "/usr/share/bash-completion/completions/kafka-node"),
        completions("kafka-node.fish", "/usr/share/fish/vendor_completions.d/kafka-node.fish"),
    ];
    let directories = ["/etc/kafka-node", "/usr/lib/systemd/journald.conf.d", &drop_ins, SHARE, DOC];
    all.extend(directories.map(|path| entry(path, Content::Directory)));
    all.extend(SETTINGS.map(|(source, path)| file(&format!("config/{source}"), path)));
    for name in names(&pack.root.join("units"))? {
        let is_unit = [".service", ".path", ".socket", ".timer"].iter().any(|end| name.ends_with(end));
        all.extend(is_unit.then(|| file(&format!("units/{name}"), &format!("{UNITS}/{name}"))));
    }
    let manual = ["docs", "docs/guides", "docs/zookeeper", "docs/reference", "docs/figures"].map(|it| (it, it));
    for (source, below) in manual.into_iter().chain([("config/monitoring", "monitoring")]) {
        all.push(entry(&format!("{DOC}/{below}"), Content::Directory));
        // The test of the alert rules is for contributors.
        let wanted = names(&pack.root.join(source))?.into_iter().filter(|name| !name.contains(".test."));
        all.extend(wanted.map(|name| file(&format!("{source}/{name}"), &format!("{DOC}/{below}/{name}"))));
    }
    for name in names(&pack.pages.join("man"))? {
        let section = name.rsplit('.').next().unwrap_or_default();
        let source = Content::File(pack.pages.join("man").join(&name));
        all.push(entry(&format!("/usr/share/man/man{section}/{name}.gz"), source));
    }
    let licences = match pack.family {
        Family::Rpm => "/usr/share/licenses/kafka-node",
        Family::Deb => DOC,
    };
    let linked = crates::linked(pack)?;
    // Not among the documents, which a minimal installation leaves out.
    all.push(entry(&format!("{SHARE}/sbom.cdx.json"), Content::Text(sbom::render(pack, &linked)?)));
    all.push(entry(&format!("{licences}/NOTICES"), Content::Text(notices::of_libraries(pack, &linked)?)));
    all.push(entry(&format!("{licences}/NOTICES-rust.html"), Content::File(notices::of_rust(&pack.sysroot)?)));
    match pack.family {
        Family::Rpm => all.extend([
            // The configuration may contain passwords.
            Entry { mode: 0o640, ..file("config/kafka-node.toml", "/etc/kafka-node/kafka-node.toml") },
            Entry { mode: 0o750, ..entry("/etc/kafka-node/conf.d", Content::Directory) },
            file("config/kafka-node.sysconfig", "/etc/sysconfig/kafka-node"),
            // A scriptlet makes the link if systemd knows these settings.
            file("units/systemd-231.conf", &format!("{SHARE}/systemd-231.conf")),
            entry(&newer, Content::Link(format!("{SHARE}/systemd-231.conf"))),
            completions("_kafka-node", "/usr/share/zsh/site-functions/_kafka-node"),
            entry(licences, Content::Directory),
            file("LICENSE", &format!("{licences}/LICENSE")),
        ]),
        Family::Deb => all.extend([
            // postinst copies it to /etc. As a conffile that every operator edits, it would make dpkg ask at each
            // upgrade, and fail without a terminal.
            file("config/kafka-node.toml", &format!("{SHARE}/kafka-node.toml")),
            file("config/kafka-node.sysconfig", "/etc/default/kafka-node"),
            file("units/systemd-231.conf", &newer),
            completions("_kafka-node", "/usr/share/zsh/vendor-completions/_kafka-node"),
            file("deb/copyright", &format!("{DOC}/copyright")),
            entry(&format!("{DOC}/changelog.Debian.gz"), Content::Text(deb::changelog(pack)?)),
        ]),
    }
    all.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(all)
}

/// The names of the files in a directory, without its directories.
fn names(directory: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(directory)?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries.iter().filter(|it| it.path().is_file()).map(|it| it.file_name().display().to_string()).collect())
}
