//! The files from which systemd takes the environment of our units. A command in a shell reads them too, so that it finds
//! the same node and the same Java as the service.
//!
//! Effects: reads these files, and the environment.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::OnceLock;

use crate::plan::environment_file::assignments;
use crate::plan::unit_file::unit_lines;

use super::host::HostRoot;
use super::root_only;

/// In the order of the units. The later file wins.
const FILES: [&str; 2] = ["/etc/sysconfig/kafka-node", "/etc/default/kafka-node"];
/// The variables whose loss makes a command judge another node or Java.
const OURS: [&str; 3] = ["KAFKA_NODE_CONFIG", "KAFKA_NODE_NAME", "JAVA_HOME"];
/// Where systemd looks for units. A unit in one directory hides units of the same name in later directories.
pub(crate) const UNITS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];
/// Directories with the drop-ins of all services, and with those of kafka-node.
pub(crate) const DROP_INS: [&str; 2] = ["service.d", "kafka-node.service.d"];

static ADOPTED: OnceLock<UnitEnvironment> = OnceLock::new();

#[derive(Default)]
struct UnitEnvironment {
    variables: BTreeMap<String, String>,
    /// The service gets no JAVA_HOME besides that in `variables`.
    is_complete: bool,
    warnings: Vec<String>,
}

/// Reads the files for [`adopted`], unless the operator has `named` another configuration than that of the service,
/// which has other nodes. The supervisor does not call this: after a reload it must be the same node.
pub(crate) fn adopt(root: &HostRoot, named: Option<&Path>, default_config: &str) {
    let found = read(root);
    let of_service = Path::new(found.variables.get("KAFKA_NODE_CONFIG").map_or(default_config, String::as_str));
    if named.is_none_or(|named| is_version_of(named, of_service)) {
        ADOPTED.get_or_init(|| found);
    }
}

/// The value of a variable in the files, if this process has adopted them.
pub(crate) fn adopted(name: &str) -> Option<String> {
    ADOPTED.get()?.variables.get(name).cloned()
}

/// The value with which the JVMs are planned. The files come first, because the service does not see the shell.
pub(super) fn for_jvms(name: &str) -> Option<String> {
    if name == "JAVA_HOME" && ADOPTED.get().is_some_and(|found| found.is_complete) {
        return adopted(name);
    }
    adopted(name).or_else(|| own(name))
}

/// What the operator has set, but this command does not use.
pub(crate) fn warnings() -> &'static [String] {
    ADOPTED.get().map_or(&[], |found| &found.warnings)
}

/// For each file that another user than root can change or create: why.
pub(crate) fn untrusted(root: &HostRoot) -> Vec<(&'static str, String)> {
    let reason = |file: &'static str| {
        let existing = Path::new(file).ancestors().take(2).find(|path| root.at(path).exists())?;
        Some((file, root_only::require(root, existing).err()?))
    };
    FILES.into_iter().filter_map(reason).collect()
}

/// Leaves out a file that another user can change, because root would run the Java that it names.
fn read(root: &HostRoot) -> UnitEnvironment {
    let has_unit = units().any(|unit| root.at(unit).is_file());
    let is_complete = root.at("/run/systemd/system").exists() && has_unit && !has_other_sources(root);
    let mut found = UnitEnvironment { is_complete, ..UnitEnvironment::default() };
    for file in FILES.into_iter().filter(|file| root.at(file).is_file()) {
        let trusted = root_only::require(root, Path::new(file));
        match trusted.and_then(|()| fs::read(root.at(file)).map_err(|error| error.kind().to_string())) {
            Ok(bytes) => {
                for (name, value) in assignments(&String::from_utf8_lossy(&bytes)) {
                    found.warnings.extend(ignored_line(file, &name));
                    found.variables.insert(name, value);
                }
            }
            Err(reason) => {
                found.is_complete = false;
                found
                    .warnings
                    .push(format!("{file} was not read, so the service may have another node name or Java: {reason}"));
            }
        }
    }
    found.variables.retain(|_, value| !value.is_empty());
    if found.is_complete && own("JAVA_HOME").is_some() && !found.variables.contains_key("JAVA_HOME") {
        let file = FILES.into_iter().rfind(|file| root.at(file).exists()).unwrap_or(FILES[1]);
        found
            .warnings
            .push(format!("the service does not see this shell's JAVA_HOME; to run that Java, set it in {file}"));
    }
    found
}

fn own(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The warning if `written` is meant as one of our variables, but is no valid name.
fn ignored_line(file: &str, written: &str) -> Option<String> {
    let (name, remedy) = match written.trim_start_matches('\u{feff}').strip_prefix("export ") {
        Some(name) => (name.trim(), "remove the word export"),
        None => (written.strip_prefix('\u{feff}')?, "save the file without a byte order mark"),
    };
    OURS.contains(&name).then(|| format!("systemd ignores {name} in {file}: {remedy}"))
}

fn units() -> impl Iterator<Item = String> {
    UNITS.iter().map(|directory| format!("{directory}/kafka-node.service"))
}

/// Whether systemd's own files may give the service a JAVA_HOME.
fn has_other_sources(root: &HostRoot) -> bool {
    const MANAGER: &str = "/etc/systemd/system.conf";
    let of_unit = UNITS.iter().flat_map(|directory| DROP_INS.map(|folder| format!("{directory}/{folder}")));
    let folders = of_unit.chain([format!("{MANAGER}.d")]).filter_map(|folder| fs::read_dir(root.at(folder)).ok());
    let main_files = units().chain([MANAGER.to_owned()]).map(|file| root.at(file));
    let mut files = folders.flatten().flatten().map(|entry| entry.path()).chain(main_files);
    let is_source = |line: &str| {
        line.contains("JAVA_HOME")
            || line.starts_with("EnvironmentFile") && !FILES.iter().any(|file| line.ends_with(file))
    };
    files.any(|file| match fs::read_to_string(&file) {
        Ok(text) => unit_lines(&text).iter().any(|(_, line)| is_source(line)),
        Err(_) => file.exists(),
    })
}

/// Whether `named` is the file `config`, or a draft beside it with one more extension, such as `kafka-node.toml.new`.
fn is_version_of(named: &Path, config: &Path) -> bool {
    let real = |path: &Path| fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    [real(named), real(&named.with_extension(""))].contains(&real(config))
}
