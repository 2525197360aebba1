//! What a JVM reads once at its start, besides its command line and its rendered files: Java, jars, trust stores,
//! logins, and the operator's environment variables. `run_task` records digests of them, and `pending` compares.
//!
//! A password can be guessed from its digest. So the record lies beside the rendered properties, and like them only its
//! owner can read it.
//!
//! The key stores of Kafka's listeners are renewed without a restart (`cluster::watch::certificates`), so they count
//! only for [`Inputs::identity`]. Absent on purpose: keytabs, which Java reads at each login.
//!
//! Effects: reads these files and the record.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::config::{HIDDEN, pairs, why_unread};
use crate::model::{Role, RunId};
use crate::plan::diff::Difference;
use crate::plan::dynamic::UpdateMode;
use crate::plan::{Plan, RenderedFile, ServiceSpec};
use crate::security::file::{hash, read_file};
use crate::security::principal::Loaded;
use crate::security::providers::{names_only_variables, resolved};

/// The ends of the names of properties and system properties that name such a file, in lower case.
const FILE_KEYS: [&str; 8] = [
    "store.location",
    "store.passwordpath",
    "javax.net.ssl.keystore",
    "javax.net.ssl.truststore",
    "java.security.auth.login.config",
    "java.security.krb5.conf",
    "java.security.properties",
    "com.sun.management.jmxremote.ssl.config.file",
];
const RENEWED: &str = "ssl.keystore.location";
/// Options that load classes from outside the class path.
const CLASS_OPTIONS: [&str; 3] = ["--module-path", "--patch-module", "-Xbootclasspath"];
/// The files below Java's home that an update changes. Java 8 has its classes in `rt.jar`.
const JAVA_FILES: [&str; 6] =
    ["bin/java", "release", "lib/modules", "lib/server/libjvm.so", "lib/rt.jar", "jre/lib/rt.jar"];

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Inputs {
    /// The run that read them. An earlier release of kafka-node starts a JVM without replacing the record.
    run: u64,
    /// Digests by the name for messages. What cannot be read is missing.
    contents: BTreeMap<String, Vec<u8>>,
    /// Digests by the name of the variable.
    environment: BTreeMap<String, Vec<u8>>,
    /// Only in the record.
    pub(crate) loaded: Loaded,
    /// Only in the record: the [`Inputs::identity`] at the start. Not before kafka-node 0.6.0.
    pub(crate) started_with: Option<Vec<u8>>,
    /// The jars and the files of Java.
    #[serde(skip)]
    programs: Vec<PathBuf>,
    #[serde(skip)]
    renewed_stores: Vec<PathBuf>,
    /// A change could go unnoticed: classes come from other places than jars of the class path, or only Kafka can read
    /// a secret.
    #[serde(skip)]
    is_incomplete: bool,
    /// The files and directories on which `contents` depend.
    #[serde(skip)]
    pub(crate) paths: Vec<PathBuf>,
}

impl Inputs {
    /// What the JVM of `spec` would read now. Blocks.
    pub(crate) fn read(plan: &Plan, spec: &ServiceSpec) -> Inputs {
        let (role, mut inputs) = (spec.role(), Inputs::default());
        let config = plan.config_of(role);
        let (properties, variables) = match role {
            Role::ZooKeeper => (&config.this_node().member_properties, &config.zookeeper.environment),
            Role::Controller => (&config.this_node().member_properties, &config.controller.environment),
            Role::Kafka => (&config.this_node().properties, &config.kafka.environment),
        };
        inputs.environment = variables.iter().map(|it| (it.key.clone(), hash(it.value.as_bytes()))).collect();
        inputs.add_java(&spec.program);
        let written = pairs(properties);
        let properties = resolved(&written, &mut |file| {
            inputs.paths.push(file.to_owned());
            read_file(file)
        });
        for ((key, value), (_, written)) in properties.iter().zip(&written) {
            inputs.is_incomplete |= why_unread(value).is_some() && !names_only_variables(written, &properties);
            if value != written && why_unread(value).is_none() {
                inputs.contents.insert(format!("the provided value of {key}"), hash(value.as_bytes()));
            }
        }
        let arguments = || spec.args.iter().map(|arg| arg.text.as_str());
        inputs.is_incomplete |= arguments().any(|arg| CLASS_OPTIONS.iter().any(|option| arg.starts_with(option)));
        let options = arguments().filter_map(|arg| arg.strip_prefix("-D")?.split_once('='));
        let settings = properties.iter().map(|(key, value)| (key.as_str(), value.as_str())).chain(options);
        for (key, value) in settings {
            // Java also accepts `-Dkey==path` and a URL.
            let path = value.trim().trim_start_matches('=').trim_start_matches("file:");
            if names_input(role, key) {
                inputs.add_file(format!("the file of {key}"), spec.directory.join(path));
            } else if key.ends_with(RENEWED) {
                inputs.renewed_stores.push(spec.directory.join(path));
            }
        }
        if let Some(path) = config.log4j(role) {
            inputs.add_file(format!("the file of [{role}] log4j"), path.clone());
        }
        let agents = arguments().filter_map(|arg| arg.strip_prefix("-javaagent:")?.split('=').next());
        let class_path = arguments().skip_while(|arg| *arg != "-cp").nth(1).unwrap_or_default();
        agents.chain(class_path.split(':')).for_each(|entry| inputs.add_jars(entry));
        inputs
    }

    /// A digest that changes with any of these inputs; `None` if some cannot be seen. It is stricter than
    /// [`Inputs::differences`], because a false alarm costs only a question to Java, and no restart. Blocks.
    pub(crate) fn identity(&self) -> Option<Vec<u8>> {
        (!self.is_incomplete).then(|| self.visible_identity())
    }

    /// The same for the inputs that can be seen. Blocks.
    pub(crate) fn visible_identity(&self) -> Vec<u8> {
        let stores = Vec::from_iter(self.renewed_stores.iter().map(|path| read_file(path).ok().map(|it| hash(&it))));
        let all = (&self.contents, &self.environment, stores, self.identity_of_programs());
        hash(&serde_json::to_vec(&all).unwrap_or_default())
    }

    /// The same for only the jars and Java. A copy can keep the size and the mtime of a file, but not its ctime. Blocks.
    pub(crate) fn identity_of_programs(&self) -> Vec<u8> {
        let line = |file: &PathBuf| {
            let stamp = fs::metadata(file).ok().map(|it| (it.len(), it.ino(), it.ctime(), it.ctime_nsec()));
            format!("{} {stamp:?}\n", file.display())
        };
        hash(String::from_iter(self.programs.iter().map(line)).as_bytes())
    }

    /// The record for the start of `run`. Blocks.
    pub(crate) fn record(self, plan: &Plan, role: Role, run: RunId) -> RenderedFile {
        let record = Inputs { run: run.0, loaded: Loaded::read(plan, role), started_with: self.identity(), ..self };
        let text = serde_json::to_string(&record).unwrap_or_default();
        RenderedFile { path: record_file(plan, role), text }
    }

    /// What `run` has read; `None` if it has no record. Blocks.
    pub(crate) fn recorded(plan: &Plan, role: Role, run: RunId) -> Option<Inputs> {
        Inputs::last(plan, role).filter(|inputs| inputs.run == run.0)
    }

    /// What the last run with a record has read. Blocks.
    pub(crate) fn last(plan: &Plan, role: Role) -> Option<Inputs> {
        let mut inputs: Inputs = serde_json::from_slice(&fs::read(record_file(plan, role)).ok()?).ok()?;
        // kafka-node 0.4.0 has recorded it only there.
        inputs.loaded.jaas_digest = inputs.contents.get("the file of java.security.auth.login.config").cloned();
        Some(inputs)
    }

    /// What has changed until `now`. If only one side has a file, a setting differs too, or the file cannot be read.
    pub(crate) fn differences(&self, now: &Inputs, role: Role) -> Vec<Difference> {
        let difference = |what, from, to| Difference { role, what, from, to, mode: UpdateMode::Restart };
        let changed = self.contents.iter().filter(|(name, old)| now.contents.get(*name).is_some_and(|new| new != *old));
        let contents = changed.map(|(name, _)| difference(format!("{name} has changed"), None, None));
        let names: BTreeSet<&String> = self.environment.keys().chain(now.environment.keys()).collect();
        let variables = names.into_iter().filter(|name| self.environment.get(*name) != now.environment.get(*name));
        let variables = variables.map(|name| {
            let shown = |inputs: &Inputs| inputs.environment.get(name).map(|_| HIDDEN.to_owned());
            difference(format!("environment variable {name}"), shown(self), shown(now))
        });
        contents.chain(variables).collect()
    }

    fn add_file(&mut self, name: String, path: PathBuf) {
        self.contents.extend(read_file(&path).ok().map(|bytes| (name, hash(&bytes))));
        self.paths.push(path);
    }

    fn add_java(&mut self, program: &Path) {
        let Some(home) = program.ancestors().nth(2) else { return };
        let files = JAVA_FILES.map(|name| home.join(name));
        if let Ok(real) = fs::canonicalize(program) {
            let release = read_file(&home.join("release")).unwrap_or_default();
            let state = [real.as_os_str().as_encoded_bytes(), &release, sizes(&files).as_bytes()].concat();
            self.contents.insert(format!("Java in {}", home.display()), hash(&state));
        }
        self.programs.extend(files.clone());
        self.paths.extend(files);
    }

    /// `entry` is a jar, or `directory/*`.
    fn add_jars(&mut self, entry: &str) {
        let path = Path::new(entry.strip_suffix("/*").unwrap_or(entry));
        let mut jars = match fs::read_dir(path) {
            Ok(files) if entry.ends_with("/*") => files.flatten().map(|file| file.path()).collect(),
            Ok(_) | Err(_) => vec![path.to_owned()],
        };
        jars.retain(|jar| jar.extension().is_some_and(|kind| kind.eq_ignore_ascii_case("jar")) && jar.is_file());
        jars.sort();
        if !jars.is_empty() {
            self.contents.insert(format!("a jar of {entry}"), hash(sizes(&jars).as_bytes()));
        }
        self.is_incomplete |= !entry.ends_with("/*") && path.is_dir();
        self.programs.extend(jars);
        self.paths.push(path.to_owned());
    }
}

/// Whether the property or system property `key` names a file that the JVM of `role` reads only at its start.
fn names_input(role: Role, key: &str) -> bool {
    let is_renewed = key == RENEWED || (key.starts_with("listener.name.") && key.ends_with(RENEWED));
    let key = key.to_ascii_lowercase();
    FILE_KEYS.iter().any(|end| key.ends_with(end)) && (role == Role::ZooKeeper || !is_renewed)
}

fn record_file(plan: &Plan, role: Role) -> PathBuf {
    plan.config.paths.runtime_dir.join(format!("{role}.inputs"))
}

/// Names and sizes stand for the contents of programs: reading 300 MB would delay each start.
fn sizes(files: &[PathBuf]) -> String {
    let line = |file: &PathBuf| Some(format!("{} {}\n", file.display(), fs::metadata(file).ok()?.len()));
    files.iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_stores_of_kafkas_listeners_are_renewed_without_a_restart() {
        for (role, key, is_input) in [
            (Role::Kafka, "ssl.keystore.location", false),
            (Role::Controller, "listener.name.controller.ssl.keystore.location", false),
            (Role::Kafka, "listener.name.inner.ssl.truststore.location", true),
            (Role::Kafka, "zookeeper.ssl.keystore.location", true),
            (Role::ZooKeeper, "ssl.quorum.keyStore.location", true),
            (Role::Kafka, "javax.net.ssl.trustStore", true),
            (Role::Kafka, "javax.net.ssl.trustStorePassword", false),
        ] {
            assert_eq!(names_input(role, key), is_input, "{key}");
        }
    }
}
