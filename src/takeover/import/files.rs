//! The file access of `import`: finds and reads the files of a node that was set up by hand, and writes the new
//! configuration.
//!
//! Import looks for running JVMs. If a service does not run, import looks for the unit that would start it. It then
//! reads the properties files that the JVMs or units name, `myid` or `meta.properties`, and the metadata log.
//!
//! Paths on the command line are used as given. Paths in a file are relative to the root directory. Symbolic links are
//! followed as the system does.
//!
//! Effects: reads files, and writes the file that the caller names.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kafka_protocol::messages::VotersRecord;
use nix::unistd::Group;

use crate::checks::identity_file;
use crate::checks::start_facts::METADATA_LOG;
use crate::config::{full_then_short, local_addresses};
use crate::machine::atomic_write::{Durability, write_as_caller};
use crate::machine::host::release_in;
use crate::machine::proc::NODE_TAG;
use crate::machine::processes::{HIDDEN_PROCESSES, boot_time, hides_others};
use crate::machine::{java, metadata_log};
use crate::model::Role;
use crate::plan::properties::parse;
use crate::takeover::running::{ReadError, jvms, with_role};
use crate::takeover::service::{Jvm, ServiceManager};
use crate::takeover::surroundings::{self, Surroundings};
use crate::takeover::tree::{below, followed};

use super::controller::split_listeners;
use super::installed::{Installed, Unclear, installed};
use super::jvms::jars;
use super::logging::log4j;
use super::properties::{Entry, data, effective, with_absolute_paths};
use super::unit::{self, Starts};
use super::{Effective, FileContent, Found, Service, Voter, Warning};

/// The maximum size of a file that import reads, in bytes.
const MAX_SIZE: u64 = 1 << 20;

/// The unit name of a service that no unit starts, but that the stock scripts would start.
const NO_UNIT: &str = "";

/// Finds the services below `root`, and reads their files.
pub(super) fn find(
    root: &Path,
    server: Option<PathBuf>,
    zookeeper: Option<PathBuf>,
    units: &[PathBuf],
    pids: &[i32],
) -> Result<Found, Vec<String>> {
    let mut running = jvms(root).map_err(|error| match error {
        ReadError::Denied(_) => vec![format!("{error}; run import as root")],
        ReadError::Unsupported(text) => vec![text],
    })?;
    // Without the running JVMs, the import would take files that they may not use.
    let is_named = server.is_some() || zookeeper.is_some() || !units.is_empty();
    if running.is_empty() && !is_named && hides_others(&root.join("proc")) {
        return Err(vec![HIDDEN_PROCESSES.to_owned()]);
    }
    running.retain(|jvm| pids.is_empty() || pids.contains(&jvm.pid));
    if let Some(Jvm { role, pid, .. }) = running.iter().find(|jvm| jvm.environment.contains_key(NODE_TAG)) {
        return Err(vec![format!("nothing to import: kafka-node already runs {role} here (pid {pid})")]);
    }
    let mut reader = Reader { root, errors: Vec::new(), warnings: Vec::new() };
    let mut found = Found::default();
    for unit in units {
        reader.read_required(unit);
    }
    let installed = installed(root, units, &running);
    if !units.is_empty() {
        reader.errors.extend(installed.unclear.iter().map(|unclear| {
            format!(
                "{}: import cannot derive a configuration from this unit; name another unit with --unit FILE, or replace --unit with --server FILE and --zookeeper FILE",
                unclear.what
            )
        }));
    }
    // Brokers and controllers have one script and one option for their file.
    let is_only_controller = |(key, value): &(String, String)| key == "process.roles" && value.trim() == "controller";
    let read = server.as_ref().and_then(|path| text(path).ok());
    let is_controller = read.is_some_and(|text| parse(&text.bytes).iter().any(is_only_controller));
    let (server, controller) = if is_controller { (None, server) } else { (server, None) };
    for (role, given) in [(Role::Kafka, server), (Role::Controller, controller), (Role::ZooKeeper, zookeeper)] {
        // A KRaft cluster does not use a ZooKeeper that still runs.
        if role == Role::ZooKeeper && found.kraft() {
            continue;
        }
        let has_named_unit = !units.is_empty() && installed.services.iter().any(|(jvm, _)| jvm.role == role);
        let mut jvms: Vec<Jvm> = running.iter().filter(|jvm| jvm.role == role && !has_named_unit).cloned().collect();
        if jvms.is_empty() && pids.is_empty() {
            jvms = reader.stopped_services(role, given.is_some(), &running, &installed);
            // If the operator named a controller's file, ignore the default file of a broker.
            jvms.retain(|jvm| {
                !is_controller || role != Role::Kafka || jvm.manager != ServiceManager::Unit(NO_UNIT.to_owned())
            });
        }
        if let [first, _, ..] = jvms.as_slice() {
            let remedy = if first.pid == 0 { "choose one with --unit" } else { "choose one with --pid" };
            let all: Vec<String> = jvms.iter().map(describe).collect();
            reader.errors.push(format!("found {role} {} times, {}: {remedy}", all.len(), all.join(" and ")));
        }
        // Report units that would start another instance, which does not run.
        if let [first] = jvms.as_slice()
            && first.pid != 0
            && pids.is_empty()
        {
            let others =
                installed.services.iter().filter(|(jvm, _)| jvm.role == role && jvm.properties != first.properties);
            let others = others.filter(|(jvm, _)| reader.below(&jvm.properties).exists());
            let others: Vec<Warning> = others
                .map(|(jvm, _)| {
                    let why = "not imported, because it does not run; to import it instead of the running one, name its unit file with --unit FILE".to_owned();
                    (format!("another {role}, {}", describe(jvm)), why)
                })
                .collect();
            reader.warnings.extend(others);
        }
        let only = jvms.pop().filter(|_| jvms.is_empty());
        found.services.extend(only.and_then(|jvm| reader.service(jvm, given)));
    }
    if found.services.is_empty() && reader.errors.is_empty() {
        reader.errors.push(match pids {
            [] => "nothing to import: ZooKeeper and Kafka do not run, no unit starts them, and /opt/kafka/config has no properties files; \
                   start them, or name the files with --server FILE and --zookeeper FILE"
                .to_owned(),
            pids => format!("no running ZooKeeper or Kafka process matches --pid {pids:?}; find the pid with pgrep -a java"),
        });
    }
    reader.machine(&mut found);
    reader.installation(&mut found);
    found.warnings = reader.warnings;
    // The units are read once for each service that does not run, so the same error may be listed twice.
    reader.errors.dedup();
    if reader.errors.is_empty() { Ok(found) } else { Err(reader.errors) }
}

/// Reads the files that the operator named.
pub(super) fn read(paths: &[PathBuf]) -> Result<Vec<FileContent>, Vec<String>> {
    let mut reader = Reader { root: Path::new("/"), errors: Vec::new(), warnings: Vec::new() };
    let texts = paths.iter().filter_map(|path| reader.read_required(path)).collect();
    if reader.errors.is_empty() { Ok(texts) } else { Err(reader.errors) }
}

fn voters_of(record: VotersRecord) -> Vec<Voter> {
    let each = record.voters.iter().map(|voter| {
        let endpoints = voter.endpoints.iter().map(|it| (it.name.to_string(), it.host.to_string(), it.port));
        Voter { id: voter.voter_id.0, endpoints: endpoints.collect() }
    });
    each.collect()
}

fn describe(Jvm { pid, manager, properties, .. }: &Jvm) -> String {
    match manager {
        ServiceManager::Unit(name) if *pid == 0 => format!("in {name} with {}", properties.display()),
        _ => format!("as pid {pid} with {}", properties.display()),
    }
}

struct Reader<'a> {
    root: &'a Path,
    errors: Vec<String>,
    warnings: Vec<Warning>,
}

impl Reader<'_> {
    fn below(&self, path: impl AsRef<Path>) -> PathBuf {
        below(self.root, path.as_ref())
    }

    /// Reads a file that may be missing. Any other error is recorded.
    fn read_optional(&mut self, path: &Path) -> Option<FileContent> {
        let missing = |error: &io::Error| error.kind() == ErrorKind::NotFound;
        text(path)
            .map_err(|error| {
                if !missing(&error) {
                    self.add_error(path, &error)
                }
            })
            .ok()
    }

    fn read_required(&mut self, path: &Path) -> Option<FileContent> {
        text(path).map_err(|error| self.add_error(path, &error)).ok()
    }

    fn add_error(&mut self, path: &Path, error: &io::Error) {
        let problem = match error.kind() {
            ErrorKind::NotFound => "cannot be read: no such file".to_owned(),
            ErrorKind::PermissionDenied => "cannot be read: permission denied; run import as root".to_owned(),
            _ => error.to_string(),
        };
        self.errors.push(format!("{} {problem}", path.display()));
    }

    /// Reads the properties of a JVM, from the file `given` or else from the JVM's own file.
    fn service(&mut self, mut jvm: Jvm, given: Option<PathBuf>) -> Option<Service> {
        let text = self.read_required(&given.unwrap_or_else(|| self.below(&jvm.properties)))?;
        let mut properties = effective(&jvm, &text.bytes);
        let entry = |path: &Path| match fs::metadata(self.below(path)) {
            Ok(entry) if entry.is_dir() => Entry::Directory,
            Ok(_) => Entry::File,
            Err(_) => Entry::Missing,
        };
        let options = jvm.args.iter_mut().map(|option| ("", option));
        for (key, text) in properties.iter_mut().map(|(key, value)| (key.as_str(), value)).chain(options) {
            *text = with_absolute_paths(key, text, &jvm.directory, &entry);
        }
        let controller_listeners = split_listeners(&mut properties);
        let typical_keys = match jvm.role {
            Role::ZooKeeper => ["dataDir", "clientPort", "server.1", "tickTime"],
            Role::Controller => ["node.id", "controller.quorum.voters", "log.dirs", "process.roles"],
            Role::Kafka => ["broker.id", "zookeeper.connect", "log.dirs", "process.roles"],
        };
        if !typical_keys.iter().any(|key| properties.contains_key(*key)) {
            let option = if jvm.role == Role::ZooKeeper { "--zookeeper" } else { "--server" };
            let problem = format!(
                "is not the server configuration of {}: it has none of the keys {}; name the right file with {option} FILE",
                jvm.role,
                typical_keys.join(", ")
            );
            self.errors.push(format!("{} {problem}", text.path));
        }
        // Start scripts add the directories of every known layout to the class path, so some of them do not exist.
        jvm.class_path.retain(|part| jvm.pid == 0 || self.below(part.to_string_lossy().trim_end_matches('*')).exists());
        self.check_private_data(&jvm, &properties);
        let changed = self.is_newer(&text.path, &jvm).unwrap_or(false);
        let (mut dirs, is_kraft) = (data(jvm.role, &properties), properties.contains_key("process.roles"));
        let metadata =
            properties.get("metadata.log.dir").map(String::as_str).or(dirs.first().copied()).filter(|_| is_kraft);
        dirs.extend(metadata.filter(|dir| !dirs.contains(dir)));
        let log = metadata.map(|dir| self.below(dir).join(METADATA_LOG)).filter(|log| log.is_dir());
        let quorum_state = log.as_ref().and_then(|log| self.read_optional(&log.join("quorum-state")));
        let voters = log
            .and_then(|log| metadata_log::voters(&log).map_err(|error| self.add_error(&log, &error)).ok()?)
            .map(voters_of);
        let files = dirs.into_iter().map(|dir| self.below(dir).join(identity_file(jvm.role)));
        let files: Vec<PathBuf> = files.collect();
        let identity = files.iter().filter_map(|file| self.read_optional(file)).collect();
        let log4j = log4j(&jvm).and_then(|(_, file)| self.read_optional(&self.below(file)));
        Some(Service {
            jvm,
            text,
            properties,
            controller_listeners,
            identity,
            quorum_state,
            voters,
            changed,
            log4j_text: log4j.map(|text| String::from_utf8_lossy(&text.bytes).into_owned()),
            java: None,
            surroundings: Surroundings::default(),
        })
    }

    /// Adds what needs all services: the release of Kafka, the Java for it, and the surroundings of each JVM.
    fn installation(&mut self, found: &mut Found) {
        let of_kafka = found.services.iter().filter(|service| service.jvm.role != Role::ZooKeeper);
        found.release =
            of_kafka.filter_map(|service| jars(&service.jvm)).find_map(|(home, ..)| release_in(&self.below(home)));
        let units = Vec::from_iter(found.services.iter().filter_map(|service| service.jvm.unit()).map(str::to_owned));
        let units = Vec::from_iter(units.iter().map(String::as_str));
        for service in &mut found.services {
            service.java = self.java(&service.jvm, found.release.as_deref());
            service.surroundings = surroundings::of(self.root, &service.jvm, &units);
        }
        // `[java] home` also applies to a service whose Java kafka-node would otherwise choose.
        let Some(home) = found.services.iter().find_map(|service| service.java.as_ref()) else { return };
        let real = |program: &Path| fs::canonicalize(followed(self.root, program)).ok();
        let chosen = real(&self.below(home).join("bin/java"));
        for Service { jvm, .. } in found.services.iter().filter(|service| service.java.is_none()) {
            let Some(program) = self.program(jvm).filter(|program| real(program) != chosen) else { continue };
            let program = Path::new("/").join(program.strip_prefix(self.root).unwrap_or(&program));
            let why = format!(
                "kafka-node runs all services with the same Java, {home}: check that {} works with it",
                jvm.role
            );
            self.warnings.push((format!("{} runs with {}", jvm.role, program.display()), why));
        }
    }

    /// See [`Service::java`].
    fn java(&self, jvm: &Jvm, release: Option<&str>) -> Option<String> {
        if let Some(home) = jvm.environment.get("JAVA_HOME").filter(|home| jvm.program.starts_with(home)) {
            return Some(home.clone());
        }
        let home = java::home_unless_selected(self.root, &self.program(jvm)?, release)?;
        Some(Path::new("/").join(home.strip_prefix(fs::canonicalize(self.root).ok()?).ok()?).display().to_string())
    }

    /// The file of a JVM's `java`, below the root.
    fn program(&self, jvm: &Jvm) -> Option<PathBuf> {
        // An absolute program replaces the directory.
        let path = jvm.environment.get("PATH").map_or("/usr/local/bin:/usr/bin", String::as_str);
        let places = path.split(':').map(|directory| self.below(Path::new(directory).join(&jvm.program)));
        places.map(|place| followed(self.root, &place)).find(|place| place.is_file())
    }

    fn check_private_data(&mut self, jvm: &Jvm, properties: &Effective) {
        let private = self.below("/var/lib/private");
        let is_private = |dir: &&str| fs::canonicalize(self.below(dir)).is_ok_and(|dir| dir.starts_with(&private));
        let dirs: Vec<&str> = data(jvm.role, properties).into_iter().filter(is_private).collect();
        if !dirs.is_empty() {
            let why = "DynamicUser= has put the data into /var/lib/private, which only root can open: stop the service, move the data out of \
                       /var/lib/private, and set the new path in the configuration before kafka-node starts";
            self.warnings.push((format!("the data of {} in {}", jvm.role, dirs.join(", ")), why.to_owned()));
        }
    }

    /// Whether a file was modified after the JVM had started.
    fn is_newer(&self, path: &str, jvm: &Jvm) -> Option<bool> {
        let started = boot_time(&self.below("proc"))? + Duration::from_millis(jvm.start_time * 10);
        Some(jvm.start_time > 0 && fs::metadata(path).ok()?.modified().ok()? > started)
    }

    /// Returns the JVMs that the installed units would start for `role`, which does not run. Without such a unit,
    /// returns what the stock scripts would start, but only if the operator named a properties file (`given`), or if
    /// the default file exists and no service runs on this node. If another service runs, the default file proves
    /// nothing: a tarball contains the files of both services, whichever of them the machine is for.
    fn stopped_services(&mut self, role: Role, given: bool, running: &[Jvm], installed: &Installed) -> Vec<Jvm> {
        let mut found = Vec::new();
        for (jvm, needs) in installed.services.iter().filter(|(jvm, _)| jvm.role == role) {
            found.push(jvm.clone());
            for file in needs {
                self.read_required(&self.below(file));
            }
        }
        let mut is_unclear = false;
        for Unclear { what, .. } in installed.unclear.iter().filter(|unclear| unclear.role == role) {
            // If other services run, do not refuse the import because of ZooKeeper: the broker may use a ZooKeeper
            // ensemble on other machines.
            if found.is_empty() && !given && (role == Role::Kafka || running.is_empty()) {
                is_unclear = true;
                let option = if role == Role::Kafka { "--server" } else { "--zookeeper" };
                let remedy = format!(
                    "start {role} and import again while it runs, or name its properties file with {option} FILE"
                );
                self.errors.push(format!("{what}: import cannot interpret this way of starting {role}; {remedy}"));
            } else {
                let why = format!(
                    "import cannot interpret this command and ignores it: if the command starts this node's {role}, start {role} that way and import again"
                );
                self.warnings.push((what.clone(), why));
            }
        }
        if found.is_empty() && !is_unclear {
            let script = if role == Role::ZooKeeper { role } else { Role::Kafka };
            let stock = format!("[Service]\nUser=kafka\nExecStart=/opt/kafka/bin/{script}-server-start.sh");
            if let Starts::Service(jvm) = unit::starts(NO_UNIT, &stock, &mut |_| None, &mut Vec::new()) {
                let stock = with_role(*jvm, self.root);
                let is_here = running.is_empty() && stock.role == role && self.below(&stock.properties).exists();
                found.extend((given || is_here).then_some(Jvm { role, ..stock }));
            }
        }
        found
    }

    fn machine(&self, found: &mut Found) {
        let read = |path: &str| fs::read_to_string(self.below(path)).ok();
        let name = read("proc/sys/kernel/hostname").or_else(|| read("etc/hostname"));
        found.host_names = full_then_short(&name.unwrap_or_default());
        for line in read("etc/hosts").unwrap_or_default().lines() {
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace().map(str::to_owned);
            let address = words.next().unwrap_or_default();
            found.hosts.extend(words.map(|name| (address.clone(), name)));
        }
        let [v4, v6] = ["proc/net/fib_trie", "proc/net/if_inet6"].map(|path| read(path).unwrap_or_default());
        found.addresses.extend(local_addresses(&v4, &v6));
        let processors = read("proc/cpuinfo").unwrap_or_default();
        found.cores = processors.lines().filter(|line| line.starts_with("processor")).map(|_| 1).sum();
        found.memory = read("proc/meminfo").and_then(|text| {
            let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
            line.trim().trim_end_matches("kB").trim().parse::<u64>().ok()?.checked_mul(1024)
        });
    }
}

/// Reads a whole file.
fn text(path: &Path) -> io::Result<FileContent> {
    // Check the type before opening the file: opening a named pipe blocks until there is a writer.
    let kind = fs::metadata(path)?;
    if !kind.is_file() {
        return Err(io::Error::other("is not a regular file"));
    }
    if kind.len() > MAX_SIZE {
        return Err(io::Error::other("is larger than 1 MiB: not a configuration file"));
    }
    Ok(FileContent { path: path.display().to_string(), bytes: fs::read(path)? })
}

/// Writes the configuration atomically, with mode 0640. An existing file is replaced only with `force`, and keeps its
/// owner and group. A new file gets the group of its directory. The group `kafka` replaces that of root, because the
/// service must read the file.
///
/// # Errors
/// The reason why the file was not written.
pub fn write(path: &Path, text: &str, force: bool) -> Result<(), String> {
    // If the path is a symbolic link, keep the link and replace its target.
    let path = fs::canonicalize(path).unwrap_or(path.to_path_buf());
    let directory = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let (uid, gid) = match fs::metadata(&path) {
        Ok(_) if !force => return Err("exists already; use --force to replace it".to_owned()),
        // The rename would replace a device such as /dev/null with a regular file.
        Ok(meta) if !meta.is_file() => return Err("is not a regular file".to_owned()),
        Ok(meta) => (Some(meta.uid()), Some(meta.gid())),
        Err(_) => (None, fs::metadata(directory).ok().map(|meta| meta.gid())),
    };
    let of_service = || Some(Group::from_name("kafka").ok()??.gid.as_raw());
    let gid = if gid == Some(0) { of_service().or(gid) } else { gid };
    write_as_caller(&path, text.as_bytes(), 0o640, Durability::PowerCut).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => "permission denied".to_owned(),
        ErrorKind::NotFound => "no such directory".to_owned(),
        _ => error.to_string().to_lowercase(),
    })?;
    // Only root can change the owner. For any other user, the file may belong to that user.
    let _ = chown(&path, uid, gid);
    Ok(())
}
