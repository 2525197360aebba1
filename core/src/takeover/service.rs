//! A ZooKeeper or Kafka service that kafka-node did not start. A list of [`OldService`] is the record of a takeover.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::model::Role;

use super::ties::Ties;

/// A service that kafka-node did not start, with the data that is needed to restore it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldService {
    /// The JVM as it ran.
    pub jvm: Jvm,
    /// The argument of `systemctl enable`, if the service starts at boot. This is the name of the unit; or, if the unit
    /// is a link to a file elsewhere, the path of that file, because `systemctl disable` deletes the link too.
    pub enable: Option<String>,
    /// The directories with its data and its log files, if the old service and kafka-node run as different users;
    /// otherwise empty.
    pub data: Vec<PathBuf>,
    /// `None` until systemd has been asked.
    #[serde(default)]
    pub ties: Option<Ties>,
}

impl OldService {
    /// The unit of the service, if it has one.
    pub fn unit(&self) -> Option<&str> {
        self.jvm.unit()
    }
}

/// One JVM that runs, or that a unit would start. The names of the fields are those of `takeover.json`.
///
/// `Debug` prints no options or environment variables, because they may contain secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jvm {
    /// The service that the JVM runs.
    pub role: Role,
    /// 0 if the JVM does not run.
    pub pid: i32,
    /// Start time in clock ticks since boot. Together with the pid, it identifies the process.
    pub start_time: u64,
    /// The absolute path of `java`. The path on the command line is preferred, because it may be a link that stays
    /// valid after an update. If that path is relative, this is the kernel's path of the program.
    pub program: PathBuf,
    /// Java's options in their original order, without the class path.
    pub args: Vec<String>,
    /// The entries of the class path, as absolute paths.
    pub class_path: Vec<PathBuf>,
    /// The main class, which identifies the service; or the path of a jar that names it.
    pub main_class: String,
    /// The absolute path of the properties file.
    pub properties: PathBuf,
    /// The `--override key=value` arguments, which take precedence over the properties file.
    pub overrides: Vec<(String, String)>,
    /// All environment variables of the JVM.
    pub environment: BTreeMap<String, String>,
    /// The working directory.
    pub directory: PathBuf,
    /// The name of `uid`, or the number if `/etc/passwd` has no name for it.
    pub user: String,
    /// The user id.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
    /// The maximum number of open files; `u64::MAX` if unlimited, 0 if unknown.
    pub open_files: u64,
    /// The target of the standard output: a file, `/dev/null`, `socket:[1]`.
    pub output: PathBuf,
    /// The program that would restart the JVM.
    #[serde(rename = "keeper")]
    pub manager: ServiceManager,
}

/// The program that restarts a JVM when it exits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceManager {
    /// Systemd, with the name of the unit.
    Unit(String),
    /// Another program, as text: `supervisord (pid 12)`.
    #[serde(rename = "Parent")]
    Other(String),
    /// No program: a shell or script started the JVM, and exited.
    #[serde(rename = "Nobody")]
    None,
}

impl fmt::Display for ServiceManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServiceManager::Unit(name) | ServiceManager::Other(name) => f.write_str(name),
            ServiceManager::None => f.write_str("no unit"),
        }
    }
}

impl Jvm {
    /// The unit of the JVM, if it has one.
    pub fn unit(&self) -> Option<&str> {
        match &self.manager {
            ServiceManager::Unit(unit) => Some(unit),
            ServiceManager::Other(_) | ServiceManager::None => None,
        }
    }

    /// The arguments after the program, with which the JVM can be started again.
    pub fn arguments(&self) -> Vec<String> {
        let class_path: Vec<_> = self.class_path.iter().map(|part| part.to_string_lossy()).collect();
        let properties = self.properties.to_string_lossy().into_owned();
        let class_options = if self.main_class.ends_with(".jar") {
            vec!["-jar".to_owned()]
        } else {
            vec!["-cp".to_owned(), class_path.join(":")]
        };
        let started = class_options.into_iter().chain([self.main_class.clone(), properties]);
        let overrides = self.overrides.iter().map(|(key, value)| format!("{key}={value}"));
        let overrides = overrides.flat_map(|pair| ["--override".to_owned(), pair]);
        self.args.iter().cloned().chain(started).chain(overrides).collect()
    }
}

/// For example `kafka (pid 812, kafka.service, /etc/kafka/server.properties)`.
impl fmt::Display for Jvm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Jvm { role, pid, properties, manager, .. } = self;
        write!(f, "{role} (pid {pid}, {manager}, {})", properties.display())
    }
}

impl fmt::Debug for Jvm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
