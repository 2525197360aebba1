//! Finds for `files` the systemd units that would start the services on a machine where they do not run. Other ways to
//! start them, such as init scripts, are reported but not imported.
//!
//! Effects: reads files below the root directory. Symbolic links are followed as the machine itself would follow them.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::config::masked_line;
use crate::model::Role;
use crate::plan::unit_file::unit_lines;
use crate::takeover::running::with_role;
use crate::takeover::service::Jvm;
use crate::takeover::tree::{below, read_text};

use super::starters::other_starters;
use super::unit::{Starts, starts};

/// Directories of units, in their order of precedence.
const UNIT_DIRS: [&str; 5] = [
    "etc/systemd/system",
    "run/systemd/system",
    "usr/local/lib/systemd/system",
    "usr/lib/systemd/system",
    "lib/systemd/system",
];
/// Settings in `system.conf` that apply to every unit.
const MANAGER: [&str; 2] = ["DefaultEnvironment", "DefaultLimitNOFILE"];

/// The installed services.
#[derive(Default)]
pub(super) struct Installed {
    /// The JVM that each unit starts, with the files that the unit requires but that do not exist.
    pub services: Vec<(Jvm, Vec<PathBuf>)>,
    pub unclear: Vec<Unclear>,
}

/// Something that seems to start a service, but that import cannot interpret.
pub(super) struct Unclear {
    pub role: Role,
    /// For example `kafka.service starts /opt/kafka/start.sh`.
    pub what: String,
}

/// Reads the units in `given`. If `given` is empty, reads all units except those that started a JVM in `running`.
pub(super) fn installed(root: &Path, given: &[PathBuf], running: &[Jvm]) -> Installed {
    let mut installed = Installed::default();
    let name = |path: &PathBuf| Some((path.file_name()?.to_string_lossy().into_owned(), path.clone()));
    let all = if given.is_empty() { units(root) } else { given.iter().filter_map(name).collect() };
    for (name, path) in &all {
        let is_running = running.iter().any(|jvm| jvm.unit() == Some(name));
        if is_running && given.is_empty() {
            continue;
        }
        let mut needs = Vec::new();
        let command = match read(root, name, path, &mut needs) {
            Starts::Service(jvm) if !name.ends_with("@.service") => {
                installed.services.push((with_role(*jvm, root), needs));
                continue;
            }
            Starts::Service(_) => "only as an instance, but no instance is enabled".to_owned(),
            Starts::Unclear(command) => masked_line(&command),
            Starts::Other if !given.is_empty() => "neither ZooKeeper nor Kafka".to_owned(),
            Starts::Other => continue,
        };
        let what = format!("{name} starts {command}");
        installed.unclear.push(Unclear { role: role(name, &command), what });
    }
    if given.is_empty() {
        installed.unclear.extend(other_starters(root, &all).into_iter().map(|starter| starter.unclear));
    }
    installed
}

/// The JVM that the unit `name` starts.
pub(in crate::takeover) fn started_by(root: &Path, name: &str) -> Option<Jvm> {
    let path = units(root).remove(name)?;
    match read(root, name, &path, &mut Vec::new()) {
        Starts::Service(jvm) => Some(*jvm),
        Starts::Unclear(_) | Starts::Other => None,
    }
}

/// Whether the commands of the unit `name`, or their scripts, seem to start a service.
pub(in crate::takeover) fn may_start_a_service(root: &Path, name: &str) -> bool {
    units(root).get(name).is_some_and(|path| !matches!(read(root, name, path, &mut Vec::new()), Starts::Other))
}

pub(super) fn role(name: &str, command: &str) -> Role {
    let is_member =
        |text: &str| ["zookeeper", "zkServer", "QuorumPeer", "exhibitor"].iter().any(|word| text.contains(word));
    if is_member(name) || !name.contains("kafka") && is_member(command) { Role::ZooKeeper } else { Role::Kafka }
}

/// The files of the unit `name`, as one text.
pub(in crate::takeover) fn text_of_unit(root: &Path, name: &str) -> String {
    units(root).get(name).map(|path| unit_text(root, name, path)).unwrap_or_default()
}

/// The JVMs that other units than those of the `running` ones would start.
pub(in crate::takeover) fn stopped_units(root: &Path, running: &[Jvm]) -> Vec<Jvm> {
    installed(root, &[], running).services.into_iter().map(|(jvm, _)| jvm).collect()
}

/// What may start a service without a unit, such as `/etc/rc.local starts ..`. The init scripts of the `replaced`
/// units are left out.
pub(in crate::takeover) fn boot_scripts(root: &Path, replaced: &[&str]) -> Vec<String> {
    let mut units = units(root);
    units.extend(replaced.iter().map(|unit| ((*unit).to_owned(), PathBuf::new())));
    other_starters(root, &units).into_iter().filter(|it| it.is_enabled).map(|it| it.unclear.what).collect()
}

/// Reads a unit with its drop-ins.
fn unit_text(root: &Path, name: &str, path: &Path) -> String {
    let mut drop_ins = BTreeMap::new();
    for directory in drop_in_dirs(name) {
        drop_ins.extend(path.parent().into_iter().flat_map(|beside| entries(&beside.join(&directory))));
        drop_ins.extend(in_unit_dirs(root, &directory));
    }
    drop_ins.retain(|name, _| name.ends_with(".conf"));
    let texts = std::iter::once(path).chain(drop_ins.values().map(PathBuf::as_path));
    texts.filter_map(|path| read_text(root, path)).collect::<Vec<_>>().join("\n")
}

/// Returns what a unit starts.
fn read(root: &Path, name: &str, path: &Path, needs: &mut Vec<PathBuf>) -> Starts {
    let text = unit_text(root, name, path);
    let unit_and_text = format!("{name}\n{text}").to_lowercase();
    let names_a_service =
        ["kafka", "zookeeper", "zkserver", "exhibitor"].iter().any(|word| unit_and_text.contains(word));
    // If the unit does not mention the service, a script that it runs may.
    let words = text.split(|c: char| c.is_whitespace() || "=\"'".contains(c));
    let programs =
        words.map(|word| word.trim_start_matches(['-', '@', '+', '!', ':', '|'])).filter(|word| word.starts_with('/'));
    let mut scripts = programs.filter_map(|path| read_text(root, &below(root, Path::new(path))));
    if !names_a_service && !scripts.any(|text| text.contains("-server-start")) {
        return Starts::Other;
    }
    starts(name, &format!("[Service]\n{}\n{text}", manager(root)), &mut |path| matching(root, path), needs)
}

/// The drop-in directories of a unit, in ascending order of precedence.
fn drop_in_dirs(name: &str) -> Vec<String> {
    let stem = name.strip_suffix(".service").unwrap_or(name);
    let (prefix, instance) = stem.split_once('@').map_or((stem, None), |(prefix, instance)| (prefix, Some(instance)));
    let dashes = prefix.match_indices('-').filter_map(|(at, _)| Some(format!("{}.service.d", prefix.get(..=at)?)));
    let template = instance.map(|_| format!("{prefix}@.service.d"));
    ["service.d".to_owned()].into_iter().chain(dashes).chain(template).chain([format!("{name}.d")]).collect()
}

/// What `system.conf` says for every service, as lines of a unit.
fn manager(root: &Path) -> String {
    let directories = ["usr/lib/systemd/system.conf.d", "etc/systemd/system.conf.d"];
    let drop_ins: BTreeMap<_, _> = directories.iter().flat_map(|directory| entries(&root.join(directory))).collect();
    let files = std::iter::once(root.join("etc/systemd/system.conf")).chain(drop_ins.into_values());
    let texts: Vec<String> = files.filter_map(|path| read_text(root, &path)).collect();
    let lines = texts.iter().flat_map(|text| unit_lines(text)).map(|(_, line)| line);
    let lines = lines.filter(|line| MANAGER.iter().any(|setting| line.starts_with(setting)));
    lines.collect::<Vec<_>>().join("\n")
}

/// The text of a file, or of all files that a pattern such as `/etc/kafka/*.env` fits.
pub(in crate::takeover) fn matching(root: &Path, path: &Path) -> Option<String> {
    let Some((first, rest)) = path.file_name().and_then(|name| name.to_str()?.split_once('*')) else {
        return read_text(root, &below(root, path));
    };
    let fits = |name: &str| {
        let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
        let left = name.strip_prefix(first).filter(|_| !name.starts_with('.') || first.starts_with('.'));
        let left = left.and_then(|left| middle.split('*').try_fold(left, |left, part| Some(left.split_once(part)?.1)));
        left.is_some_and(|left| left.ends_with(last))
    };
    let files = entries(&below(root, path.parent()?)).into_iter().filter(|(name, _)| fits(name));
    let texts: Vec<String> = files.filter_map(|(_, path)| read_text(root, &path)).collect();
    (!texts.is_empty()).then(|| texts.join("\n"))
}

/// Returns the file of every service unit by the unit's name. A link to another unit is an alias and is left out. An
/// enabled instance has the file of its template, which is then left out itself.
fn units(root: &Path) -> BTreeMap<String, PathBuf> {
    let mut units = in_unit_dirs(root, "");
    let wanted = units.iter().filter(|(name, _)| [".wants", ".requires"].iter().any(|end| name.ends_with(end)));
    let wanted: Vec<_> = wanted.flat_map(|(_, directory)| entries(directory)).collect();
    units.retain(|name, _| name.ends_with(".service"));
    let is_alias = |name: &str, path: &Path| {
        let target = fs::read_link(path).ok().and_then(|path| Some(path.file_name()?.to_string_lossy().into_owned()));
        target.is_some_and(|target| target != name && units.contains_key(&target) && !target.contains('@'))
    };
    let mut found: BTreeMap<_, _> = units.clone().into_iter().filter(|(name, path)| !is_alias(name, path)).collect();
    for (name, _) in wanted {
        let template = name.split_once('@').and_then(|(prefix, _)| units.get(&format!("{prefix}@.service")));
        if let Some(template) = template.filter(|_| !units.contains_key(&name)) {
            found.insert(name, template.clone());
        }
    }
    let instances: Vec<String> =
        found.keys().filter_map(|name| name.split_once('@')).map(|(prefix, _)| prefix.to_owned()).collect();
    found.retain(|name, _| {
        let template = name.strip_suffix("@.service");
        template.is_none_or(|prefix| instances.iter().filter(|instance| *instance == prefix).count() == 1)
    });
    found
}

/// The files in the unit directories, or in their subdirectory `directory`.
fn in_unit_dirs(root: &Path, directory: &str) -> BTreeMap<String, PathBuf> {
    UNIT_DIRS.iter().rev().flat_map(|dir| entries(&root.join(dir).join(directory))).collect()
}

pub(super) fn entries(directory: &Path) -> BTreeMap<String, PathBuf> {
    let named = |entry: fs::DirEntry| (entry.file_name().to_string_lossy().into_owned(), entry.path());
    fs::read_dir(directory).into_iter().flatten().flatten().map(named).collect()
}
