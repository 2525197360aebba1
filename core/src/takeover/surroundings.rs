//! What surrounds an old JVM and not kafka-node's: the settings of its unit, the limits of its process, and a script that
//! starts it. `import` and `takeover` show the same list.
//!
//! Each setting is reported, unless [`SILENT`] has a reason against that.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::config::{HIDDEN, masked, masked_line};

use super::import::scripts::is_plain;
use super::import::{Warning, split_words};
use super::service::{Jvm, ServiceManager};
use super::ties::{Ties, is_usual};

/// The beginnings of the settings that need no word, by their reason.
const SILENT: [&str; 4] = [
    // They describe the unit.
    "Description Documentation SourcePath",
    // kafka-node starts, watches and stops the JVM itself.
    "Type PIDFile GuessMainPID RemainAfterExit NotifyAccess Restart StartLimit Timeout KillMode KillSignal SendSIG \
     SuccessExitStatus ExecReload PermissionsStartOnly",
    // The process shows their result, which is compared.
    "User DynamicUser Environment UnsetEnvironment PassEnvironment WorkingDirectory LimitNOFILE",
    // The output goes to the journal, and a file is reported.
    "Standard Syslog",
];
/// Settings that systemd has resolved to [`Ties`], if it could be asked.
const TIES: [&str; 7] = ["Requires", "Requisite", "Wants", "BindsTo", "After", "Before", "RequiresMountsFor"];

/// Settings of a unit in their order, as pairs of key and value.
pub type Settings = Vec<(String, String)>;

/// What is known about the surroundings of one JVM.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// The settings of its unit; none without a unit.
    pub unit: Settings,
    /// The text of the unit's environment files.
    pub environment_files: String,
    /// The limits of the running process, as the settings that would cause them.
    pub process: Settings,
    /// The settings of `kafka-node.service`.
    pub ours: Settings,
    /// The units of the node's services.
    pub replaced: Vec<String>,
    /// `None` if systemd was not asked.
    pub ties: Option<Ties>,
    /// Each file outside systemd that may start a service, with its line.
    pub boot_scripts: Vec<String>,
}

impl Surroundings {
    /// Whether the operator has written this text in the unit or in one of its environment files.
    pub fn has_written(&self, text: &str) -> bool {
        let lines = self.environment_files.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
        self.unit.iter().map(|(_, value)| value.as_str()).chain(lines).any(|line| line.contains(text))
    }

    /// The directories that systemd removes when the old unit stops.
    pub fn vanishing(&self, unit: &str) -> Vec<PathBuf> {
        let runtime = self.values("RuntimeDirectory").flat_map(split_words).map(|name| Path::new("/run").join(name));
        runtime.chain([Path::new("/run/credentials").join(unit)]).collect()
    }

    fn values(&self, key: &'static str) -> impl Iterator<Item = &str> {
        self.unit.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// What would be different under kafka-node, each with its consequence. Secrets are hidden.
    pub fn differences(&self, jvm: &Jvm) -> Vec<Warning> {
        let role = jvm.role;
        let unit = jvm.unit().unwrap_or_default();
        let mut found = self.ties.as_ref().map(|ties| ties.notes(unit)).unwrap_or_default();
        if jvm.manager == ServiceManager::None {
            let why = "remove whatever starts it at boot, or a second JVM would use the same data; takeover blocks only units";
            let starters = self.boot_scripts.iter().map(|script| format!("; {script}"));
            found.push((format!("{role} has no unit of its own{}", String::from_iter(starters)), why.to_owned()));
        }
        let is_in_unit = |key: &String| self.unit.iter().any(|(name, _)| name == key);
        let of_process = self.process.iter().filter(|(key, _)| !is_in_unit(key));
        for (owner, settings) in [
            (format!("{unit} has"), self.lacking(self.unit.iter())),
            (format!("the process of {role} runs with"), self.lacking(of_process)),
        ] {
            if !settings.is_empty() {
                let why = "kafka-node.service does not have these settings: if you need them, add a drop-in (systemctl edit kafka-node)";
                found.push((format!("{owner} {}", settings.join(", ")), why.to_owned()));
            }
        }
        for command in self.values("ExecStart").filter(|command| !is_plain(command)) {
            let why = "kafka-node starts Java itself, so whatever else this command does no longer happens, and each value that it computes is now fixed";
            found.push((format!("{unit} starts {}", shown("ExecStart", command)), why.to_owned()));
        }
        // A variable may be set anew for each start, for example by cloud-init.
        let is_literal = |pair: &String| self.values("ExecStart").any(|command| command.contains(pair.as_str()));
        for pair in jvm.overrides.iter().map(|(key, value)| format!("{key}={value}")).filter(|pair| !is_literal(pair)) {
            let why = "a script or a variable gave this value on the command line, perhaps another one at each start; in the configuration it is fixed";
            found.push((format!("--override {} ({role})", masked(&pair)), why.to_owned()));
        }
        // For example `append:/var/log/kafka.log`.
        let targets = self.values("StandardOutput").chain(self.values("StandardError"));
        let files = targets.filter_map(|target| Some(Path::new(target.split_once(':')?.1)));
        let outputs = BTreeSet::from_iter(files.chain([jvm.output.as_path()]));
        for file in outputs.into_iter().filter(|file| file.is_absolute() && !file.starts_with("/dev")) {
            let what = format!("the output of {role} goes to {}", file.display());
            found.push((what, "under kafka-node it goes to the journal, so that file ends".to_owned()));
        }
        if jvm.directory != Path::new("/") && jvm.directory.is_absolute() {
            let what = format!("the working directory of {role} is {}", jvm.directory.display());
            let why = "kafka-node uses another one. import makes the paths in options and properties absolute; do that yourself inside other files, such as those of JAAS, log4j and agents";
            found.push((what, why.to_owned()));
        }
        found
    }

    /// Those of `settings` that matter, and that `kafka-node.service` lacks.
    fn lacking<'a>(&self, settings: impl Iterator<Item = &'a (String, String)>) -> Vec<String> {
        let lacking = settings.filter(|setting| !self.ours.contains(setting) && !self.is_silent(setting));
        lacking.map(|(key, value)| format!("{key}={}", shown(key, value))).collect()
    }

    fn is_silent(&self, (key, value): &(String, String)) -> bool {
        let is_ours = |unit: &str| is_usual(unit) || self.replaced.iter().any(|name| name == unit);
        match key.as_str() {
            "ExecStart" => true,
            // The change of the user is reported, and its own group goes with it.
            "Group" => value == "kafka" || self.values("User").any(|user| user == value),
            "ExecStop" => is_plain(value),
            key if TIES.contains(&key) => self.ties.is_some() || value.split_whitespace().all(is_ours),
            key => SILENT.iter().flat_map(|list| list.split_whitespace()).any(|silent| key.starts_with(silent)),
        }
    }
}

/// The value of a setting for a report. Any argument of a command may be a secret.
fn shown(key: &str, value: &str) -> String {
    match value.split_once(char::is_whitespace) {
        _ if key.starts_with("SetCredential") || key.starts_with("X-") => HIDDEN.to_owned(),
        Some((program, _)) if key.starts_with("Exec") => format!("{program} {HIDDEN}"),
        Some(_) | None => masked_line(value),
    }
}
