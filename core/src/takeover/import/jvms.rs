//! Imports into the draft (the new configuration) how the JVMs were started: Java, jars, user, limit of open files.
//! `import` calls [`Import::jvms`], which also calls `options` and `environment`.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::model::Role;
use crate::takeover::command::absolute;
use crate::takeover::service::Jvm;

use super::{Import, NoteKind};

/// `LimitNOFILE=` of `kafka-node.service`.
const OPEN_FILES: u64 = 262_144;

/// Finds the installation of a service by the directory of its jars. Returns its home; the directory with the jars; and
/// whether it is a Kafka installation, which includes ZooKeeper. `None` if the jars are in a directory shared with
/// other programs.
pub fn jars(jvm: &Jvm) -> Option<(&Path, &Path, bool)> {
    let find = |is_candidate: &dyn Fn(&Path) -> bool| {
        // Confluent's packages; Kafka's tarball and similar layouts; ZooKeeper's tarball.
        [("share/java/kafka", 3), ("libs", 1), ("lib", 1)].into_iter().find_map(|(place, steps)| {
            let jars = jvm.class_path.iter().filter(|jar| is_candidate(jar));
            let directory = jars.filter_map(|jar| jar.parent()).find(|parent| parent.ends_with(place))?;
            Some((directory.ancestors().nth(steps)?, directory, place != "lib"))
        })
    };
    // A plugin may have a directory `libs` too, and Kafka's scripts put it first.
    let is_kafka = |jar: &Path| jar.file_name().is_some_and(|name| name.to_string_lossy().starts_with("kafka_2"));
    find(&is_kafka).or_else(|| find(&|jar| !is_added(jvm, jar))).or_else(|| find(&|_| true))
}

/// Whether the unit of a stopped service adds this entry to the class path. In the environment of a running JVM, the
/// script has added its own jars to the variable.
fn is_added(jvm: &Jvm, entry: &Path) -> bool {
    let variable = jvm.environment.get("CLASSPATH").filter(|_| jvm.pid == 0);
    variable.is_some_and(|list| list.split(':').any(|part| absolute(&jvm.directory, part) == entry))
}

/// The directory with the jars of a JVM's installation, as a wildcard, and the other entries of its class path.
pub fn extra_jars(jvm: &Jvm) -> (Option<PathBuf>, Vec<PathBuf>) {
    let Some((home, directory, kafka)) = jars(jvm) else { return (None, jvm.class_path.clone()) };
    let is_extra = |part: &&PathBuf| {
        let has = |names: &[&str]| part.iter().any(|name| names.iter().any(|wanted| name == *wanted));
        let is_jars = part.ends_with("*") || part.extension().is_some_and(|extension| extension == "jar");
        // The scripts add the directories of a build from source, and ZooKeeper has jars in several places.
        let is_of_scripts = part.starts_with(home) && !is_added(jvm, part) && (!kafka || has(&["build"]));
        // Configuration directories are on the class path for the log4j file, which kafka-node names itself.
        part.parent() != Some(directory) && !is_of_scripts && (is_jars || !has(&["conf", "config"]))
    };
    (Some(directory.join("*")), jvm.class_path.iter().filter(is_extra).cloned().collect())
}

impl Import<'_> {
    /// Imports the start settings of all services. The broker's jars are located first, since ZooKeeper may run from
    /// them.
    pub fn jvms(&mut self) {
        let found = self.found;
        let broker = found.service(Role::Kafka).and_then(|broker| jars(&broker.jvm));
        let mut java = None;
        for service in &found.services {
            let jvm = &service.jvm;
            let role = jvm.role;
            if jvm.pid == 0 {
                let why =
                    "a unit does not show what its scripts add or compute: if you can, import again while Kafka runs";
                self.warn(format!("{role} was imported from files, not from a running JVM"), why);
            }
            if let Some(home) = &service.java {
                let first = *java.get_or_insert(home);
                self.draft.set("java.home", first.as_str());
                match first == home {
                    true => self.note(NoteKind::Taken, "", format!("Java in {home} ({role})"), "[java] home"),
                    false => self.warn(
                        format!("the services have different Javas, {first} and {home}"),
                        "kafka-node runs all services with the same Java, so import wrote the first one to [java] home: check that all services work with that Java",
                    ),
                }
            }
            self.jars(jvm, broker.map(|(home, ..)| home));
            self.options(service);
            self.environment(service);
            self.service(jvm);
            for (what, why) in service.surroundings.differences(jvm) {
                self.warn(what, why);
            }
        }
    }

    fn jars(&mut self, jvm: &Jvm, broker: Option<&Path>) {
        let role = jvm.role;
        let Some((home, _, kafka)) = jars(jvm) else {
            let why = "kafka-node runs the service from [kafka] home: check that this directory has the Kafka version that you want to run";
            return self.warn(format!("import cannot determine where {role} is installed"), why);
        };
        let what = format!("{role} in {}", home.display());
        // ZooKeeper runs from Kafka's jars, unless it has its own installation.
        let is_in_kafka = broker.map_or(kafka || role == Role::Controller, |broker| broker == home);
        let table = if is_in_kafka { Role::Kafka } else { role };
        if table == Role::Controller {
            self.warn(what, "kafka-node runs the controller from [kafka] home, like the broker: check that the controller works with that version of Kafka");
        } else {
            self.draft.set(&format!("{table}.home"), home.display().to_string());
            self.note(NoteKind::Taken, "", what, format!("[{table}] home"));
        }
        let extra_jars = Vec::from_iter(extra_jars(jvm).1.iter().map(|part| part.display().to_string()));
        if extra_jars.is_empty() {
            return;
        }
        // Broker and controller share one key.
        let table = if role == Role::Controller { Role::Kafka } else { role };
        self.note(
            NoteKind::Taken,
            "",
            format!("jars of {role}: {}", extra_jars.join(":")),
            format!("[{table}] class_path"),
        );
        let earlier = self.draft.tables.get(table.as_str()).and_then(|keys| keys.get("class_path")?.as_array());
        let mut all = earlier.cloned().unwrap_or_default();
        for jar in extra_jars.into_iter().map(Value::from) {
            if !all.contains(&jar) {
                all.push(jar);
            }
        }
        self.draft.set(&format!("{table}.class_path"), all);
    }

    /// Reports the settings that are different in `kafka-node.service`.
    fn service(&mut self, Jvm { role, user, open_files, .. }: &Jvm) {
        if user != "kafka" {
            let why = "kafka-node.service runs as kafka: kafka-node takeover changes the owner of the data, and --back restores it";
            self.warn(format!("{role} runs as {user}"), why);
        }
        if *open_files > OPEN_FILES {
            let limit = if *open_files == u64::MAX { "unlimited".to_owned() } else { open_files.to_string() };
            let why = format!("kafka-node.service allows {OPEN_FILES}: to raise that, set LimitNOFILE= in a drop-in");
            self.warn(format!("open files limit of {role}: {limit}"), why);
        }
    }
}
