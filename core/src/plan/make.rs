//! Makes the plan, service by service, from the parts in this folder. Commands such as `run`, `plan` and `check` call
//! [`make`].
//!
//! Every valid configuration results in a plan, so that `kafka-node plan` can print it. `checks` refuses a plan that
//! cannot work.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::config::{Config, ConfigWarning, METADATA_DIR, OFFLINE, Property, Running};
use crate::model::{Role, Version};

use super::java_flags::{self, JavaSupport, JvmInputs, reasoned};
use super::{
    HostFacts, MemoryBudget, Plan, Reasoned, RenderedFile, ServiceSpec, controller, kafka, log4j, memory, oauth,
    zookeeper,
};

/// Kernels before 4.2 return at most 4096 bytes of a command line, and tools such as `jps` look for the main class in
/// it.
pub const ARGV_LIMIT: usize = 4096;

/// The system property that names the configuration of log4j2.
const LOG4J2_OPTION: &str = "log4j2.configurationFile";

/// The property with which a controller takes part in a migration from ZooKeeper.
pub const MIGRATION_KEY: &str = "zookeeper.metadata.migration.enable";

/// If the broker cannot load libraries from `/tmp`, its start gets this option with a directory of this name
/// (`checks::native`).
pub const TMPDIR_OPTION: &str = "-Djava.io.tmpdir=";
pub const OWN_TMPDIR: &str = "kafka-tmp";

/// First lines of every rendered file.
const HEAD: &str = "written by kafka-node from its configuration before each start: changes to this file are lost";

/// The variables that a JVM inherits from the supervisor. Others (JAVA_TOOL_OPTIONS, CLASSPATH, KAFKA_*, NOTIFY_SOCKET)
/// would change its behaviour without appearing in the plan.
const ENVIRONMENT: [&str; 4] = ["PATH", "LANG", "LC_ALL", "TZ"];

/// Decides everything about the services of this node. Pure: the same configuration and facts always result in the same
/// plan.
pub fn make(mut config: Config, facts: HostFacts) -> Plan {
    config.kafka.home = facts.kafka.home.clone().unwrap_or(config.kafka.home);
    let home = config.kafka.home.clone();
    if let Some(other) = config.other_mut() {
        other.kafka.home = home;
    }
    let (budget, memory_warnings) = memory::budget(&config, &facts);
    let mut warnings = config.warnings.clone();
    warnings.extend(memory_warnings);
    warnings.extend(java_warnings(&config, &facts));

    let zookeeper = config.with_live_zookeeper().filter(|_| config.phase().is_some());
    let services = jvm_names(&config).filter_map(|role| {
        if config.this_node().roles.has(role) {
            return Some(service(role, &config, zookeeper, &facts, &budget));
        }
        // A migration adds a second quorum member. Its heap has a separate budget; otherwise the broker's heap would
        // change twice within a few days.
        let other = config.other_member().filter(|other| other.this_node().roles.has(role))?;
        Some(service(role, other, zookeeper, &facts, &memory::budget(other, &facts).0))
    });
    let services: Vec<ServiceSpec> = services.collect();
    for service in &services {
        let length = service.argv_length();
        if length >= ARGV_LIMIT {
            let text = format!(
                "the command line of the {} JVM has {length} bytes, but kernels before 4.2 show only {ARGV_LIMIT}: jps may not find {}; shorten jvm_options or class_path",
                service.role(),
                service.main_class
            );
            warnings.push(ConfigWarning::of_all(text));
        }
    }
    Plan { config, facts, memory: budget, services, warnings }
}

/// The roles after which a JVM on this node can be named, in start order.
fn jvm_names(config: &Config) -> impl Iterator<Item = Role> {
    Role::ALL.into_iter().filter(|role| config.this_node().jvm_with(*role).name() == *role)
}

fn java_warnings(config: &Config, facts: &HostFacts) -> Vec<ConfigWarning> {
    let mut warnings = Vec::new();
    match java_flags::judge_java_for(facts.kafka.kafka.as_deref(), facts.java.major, java_flags::sasl_fails(config)) {
        JavaSupport::Good => {}
        JavaSupport::Untested(text) | JavaSupport::Refused(text) => warnings.push(ConfigWarning::of_all(text)),
    }
    if facts.java.major == 8 && !java_flags::exits_on_out_of_memory(&facts.java) {
        warnings.push(ConfigWarning::of_all(format!(
            "Java {} does not exit on OutOfMemoryError, so a service hangs if its heap is full: update to 8u92 or later",
            facts.java.version
        )));
    }
    warnings
}

/// `zookeeper` is the configuration of the ensemble with which controllers exchange the metadata during a migration.
fn service(
    role: Role,
    config: &Config,
    zookeeper: Option<&Config>,
    facts: &HostFacts,
    budget: &MemoryBudget,
) -> ServiceSpec {
    // During a migration, ZooKeeper and the controller may run another release than the broker: the bridge release.
    let bridge = facts.kafka.bridge_of(role);
    let facts = &HostFacts { kafka: bridge.unwrap_or(&facts.kafka).clone(), ..facts.clone() };
    let directory = config.paths.state_dir.join(role.as_str());
    let runtime_dir = &config.paths.runtime_dir;
    let log_dir = config.log.files.then_some(config.paths.log_dir.as_path());
    let logs_connections = role == Role::Kafka && !config.security.closing_ports.is_empty();
    let levels = crate::config::loggers::of_role(&config.log.levels, role);
    let (option, rendered) = if role == Role::ZooKeeper && logs_by_logback(config, facts) {
        let text = log4j::logback(log_dir, &levels);
        ("logback.configurationFile", RenderedFile { path: runtime_dir.join("zookeeper-logback.xml"), text })
    } else if role != Role::ZooKeeper
        && facts.kafka.kafka.as_deref().and_then(|it| Version::of(it).line()) >= Some((4, 0))
    {
        // log4j2 recognizes the format of the file by the end of its name.
        let path = runtime_dir.join(format!("{role}-log4j2.properties"));
        (
            LOG4J2_OPTION,
            RenderedFile { path, text: log4j::log4j2(role, log_dir, logs_connections, &levels).render(HEAD) },
        )
    } else {
        let text = log4j::properties(role, log_dir, logs_connections, &levels).render(HEAD);
        ("log4j.configuration", RenderedFile { path: runtime_dir.join(format!("{role}-log4j.properties")), text })
    };
    let logging = match config.log4j(role) {
        Some(path) => (path, format!("[{role}] log4j, in place of kafka-node's logging configuration")),
        None => (&rendered.path, "the logging configuration below".to_owned()),
    };
    let logging = reasoned(&format!("-D{option}={}", file_url(logging.0)), &logging.1);
    let (mut properties, properties_path, main_class, variables) = match role {
        Role::ZooKeeper => (
            zookeeper::properties(config),
            runtime_dir.join("zookeeper.properties"),
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            &config.zookeeper.environment,
        ),
        Role::Controller => (
            controller::properties(config, zookeeper, facts.kafka.kafka.as_deref()),
            runtime_dir.join("controller.properties"),
            "kafka.Kafka",
            &config.controller.environment,
        ),
        Role::Kafka => (
            kafka::properties(config, facts),
            runtime_dir.join(SERVER_PROPERTIES),
            "kafka.Kafka",
            &config.kafka.environment,
        ),
    };
    if role == Role::Controller && bridge.is_some() && zookeeper.is_none() {
        // A controller restarts when this property changes or disappears (`runtime::adoption`).
        let why = "the migration to KRaft has ended; the next step of the upgrade restarts this controller with the Kafka version that the brokers already run";
        properties.own(MIGRATION_KEY, "false", why);
    }
    let (_, operator) = config.jvm(role);
    let operator_heap = &memory::operator_heap(operator, budget.total.bytes);
    let heap = budget.heap(role);
    let inputs = JvmInputs { role, java: &facts.java, heap, operator_heap, directory: &directory, operator };
    let class_path = class_path(role, config, facts);
    let mut args = java_flags::options(&inputs);
    if option == LOG4J2_OPTION && config.log4j(role).is_some() {
        let why = "otherwise log4j2 stops logging at SIGTERM, and a clean stop cannot be recognized";
        args.push(reasoned("-Dlog4j.shutdownHookEnabled=false", why));
    }
    args.extend(oauth::allowed_urls(role, config, facts));
    args.extend([
        logging,
        reasoned("-cp", &class_path.why),
        reasoned(&class_path.text, "the JVM expands the *, which keeps the command line short"),
        reasoned(main_class, "main class, as jps shows it"),
        reasoned(&properties_path.display().to_string(), "the properties below"),
    ]);
    let proof_args = java_flags::proof(&inputs, &config.paths.cache_dir.join("proof"));
    let mut files = vec![RenderedFile { path: properties_path, text: properties.render(HEAD) }];
    files.extend(config.log4j(role).is_none().then_some(rendered));
    ServiceSpec {
        roles: config.this_node().jvm_with(role),
        program: facts.java.home.join("bin/java"),
        args,
        environment: environment(facts, &directory, variables),
        files,
        identity: identity(role, config, facts),
        probe_address: probe_address(role, config),
        main_class,
        proof_args,
        directory,
    }
}

/// `plan` for whatever connects to the JVMs that run: with their addresses, and with the services that only they have.
/// Nothing may be started with it.
pub fn as_running(plan: &Plan, running: &Running) -> Plan {
    let mut result = Plan { config: plan.config.as_running(running), services: Vec::new(), ..plan.clone() };
    for role in jvm_names(&plan.config) {
        let config = result.config_of(role);
        let removed = || service(role, config, None, &plan.facts, &plan.memory);
        let spec = plan.service(role).cloned().or_else(|| running.jvm(role).map(|_| removed()));
        let spec = spec.map(|spec| ServiceSpec { probe_address: probe_address(role, config), ..spec });
        result.services.extend(spec);
    }
    result
}

fn probe_address(role: Role, config: &Config) -> String {
    let node = config.this_node();
    match (role, node.client_listener()) {
        (Role::ZooKeeper, _) => config.zookeeper_plain(node).to_string(),
        (Role::Controller, _) => config.controller_bind(config.controller.port).on_this_machine().to_string(),
        (Role::Kafka, Some(listener)) => listener.bind.on_this_machine().to_string(),
        (Role::Kafka, None) => String::new(), // the configuration requires such a listener
    }
}

/// Returns `spec`, the broker of `plan`, changed to start without the log directories in `failed`.
pub fn without_directories(plan: &Plan, mut spec: ServiceSpec, failed: &[PathBuf]) -> ServiceSpec {
    if failed.is_empty() {
        return spec;
    }
    let is_failed = |path: &Path| failed.iter().any(|failed| failed == path);
    let mut config = plan.config.clone();
    let first_failed = config.kafka.log_dirs.first().is_some_and(|path| is_failed(path));
    for path in config.kafka.log_dirs.iter_mut().filter(|path| is_failed(path)) {
        *path = format!("{OFFLINE}{}", path.display()).into();
    }
    spec.identity.retain(|file| !file.path.parent().is_some_and(is_failed));
    let mut properties = kafka::properties(&config, &plan.facts);
    let node = config.this_node();
    if let Some(id) = config.cluster_id().filter(|_| first_failed && !node.passes(METADATA_DIR) && !node.is_combined())
    {
        // Kafka keeps the cluster's metadata in its first log directory. In an empty directory it fetches the metadata
        // from the controllers again.
        let why = "Kafka keeps the cluster's metadata in its first log directory, which is offline";
        properties.own(METADATA_DIR, spec.directory.display().to_string(), why);
        spec.identity.push(controller::meta(&spec.directory, id, node.broker.0));
    }
    let path = config.paths.runtime_dir.join(SERVER_PROPERTIES);
    for file in spec.files.iter_mut().filter(|file| file.path == path) {
        file.text = properties.render(HEAD);
    }
    spec
}

const SERVER_PROPERTIES: &str = "server.properties";

/// The directory in which this node's broker keeps its copy of the cluster's metadata, if the operator has chosen one.
/// On a combined node it is the controller's too, and always known. It may be one of the log directories. A broker with
/// ZooKeeper does not need it.
pub fn metadata_dir(config: &Config) -> Option<&Path> {
    if config.this_node().is_combined() {
        return Some(&config.controller.data_dir);
    }
    let property = config.this_node().properties.iter().rfind(|property| property.key == METADATA_DIR)?;
    let path = Path::new(property.value.trim());
    // Only Kafka can resolve the variable of a configuration provider.
    (config.uses_controllers() && path.is_absolute() && !property.value.contains("${")).then_some(path)
}

/// As [`metadata_dir`], unless that is one of the log directories.
pub fn separate_metadata_dir(config: &Config) -> Option<&Path> {
    metadata_dir(config).filter(|path| !config.kafka.log_dirs.iter().any(|log_dir| log_dir == path))
}

/// The files that identify the owner of a data directory. A controller also has a copy in `state_dir`: if only the copy
/// exists, the controller has lost its disk and must not vote with an empty log (`checks::start_facts`).
fn identity(role: Role, config: &Config, facts: &HostFacts) -> Vec<RenderedFile> {
    let (node, kafka) = (config.this_node(), config.kafka.log_dirs.iter());
    match (role, config.cluster_id()) {
        (Role::ZooKeeper, _) => {
            vec![RenderedFile { path: config.zookeeper.data_dir.join("myid"), text: format!("{}\n", node.my_id) }]
        }
        (Role::Controller, Some(id)) => {
            let data = &config.controller.data_dir;
            // Written before meta.properties, because a directory with meta.properties counts as formatted.
            let features = facts.kafka.kafka.as_deref().and_then(|release| controller::bootstrap(data, release));
            let copy = config.paths.state_dir.join(role.as_str());
            let meta = [data, &copy].map(|place| controller::meta(place, id, node.controller));
            features.into_iter().chain(meta).collect()
        }
        (Role::Kafka, Some(id)) => {
            let places = kafka.map(PathBuf::as_path).chain(separate_metadata_dir(config));
            let mut files = if node.is_combined() { identity(Role::Controller, config, facts) } else { Vec::new() };
            let places = places.filter(|place| !node.is_combined() || *place != config.controller.data_dir);
            files.extend(places.map(|place| controller::meta(place, id, node.broker.0)));
            files
        }
        // The broker writes its own file. An empty one would block it, so kafka-node removes the empty file.
        (Role::Kafka, None) => {
            kafka.map(|place| RenderedFile { path: place.join("meta.properties"), text: String::new() }).collect()
        }
        (Role::Controller, None) => Vec::new(),
    }
}

/// All jars in the home directory of the service, and the jars that the operator adds.
fn class_path(role: Role, config: &Config, facts: &HostFacts) -> Reasoned {
    let (kafka, zookeeper, install) = (&config.kafka, &config.zookeeper, &facts.kafka);
    let more = if role == Role::ZooKeeper { &zookeeper.class_path } else { &kafka.class_path };
    let (usual, jars, why) = match zookeeper.home.as_ref().filter(|_| role == Role::ZooKeeper) {
        Some(home) => (home.join("lib"), &install.zookeeper_jars, "[zookeeper] home"),
        None => {
            (kafka.home.join("libs"), &install.jars, "the jars in [kafka] home; before Kafka 4 they include ZooKeeper")
        }
    };
    let jars = if jars.is_empty() { std::slice::from_ref(&usual) } else { jars };
    let entries = jars.iter().map(|directory| directory.join("*")).chain(more.iter().cloned());
    let text = entries.map(|entry| entry.display().to_string()).collect::<Vec<_>>().join(":");
    reasoned(&text, why)
}

/// ZooKeeper's own releases contain logback from 3.8 on. Kafka's releases contain log4j 1.2 or reload4j, which read the
/// same file.
fn logs_by_logback(config: &Config, facts: &HostFacts) -> bool {
    let version = facts.kafka.zookeeper.as_deref().and_then(|it| Version::of(it).line());
    config.zookeeper.home.is_some() && version >= Some((3, 8))
}

/// log4j and logback expect a URL, so characters with a special meaning in URLs are escaped.
fn file_url(path: &Path) -> String {
    let mut url = String::from("file:");
    for byte in path.display().to_string().bytes() {
        match byte {
            b'/' | b'-' | b'_' | b'.' | b'~' | b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' => url.push(char::from(byte)),
            byte => url.push_str(&format!("%{byte:02X}")),
        }
    }
    url
}

/// The variables that every JVM has, overridden by the operator's.
fn environment(facts: &HostFacts, directory: &Path, variables: &[Property]) -> Vec<(String, String)> {
    let defaults = [("PATH", "/usr/sbin:/usr/bin:/sbin:/bin".to_owned()), ("HOME", directory.display().to_string())];
    let inherited = facts.environment.iter().filter(|(key, _)| ENVIRONMENT.contains(&key.as_str())).cloned();
    let configured = variables.iter().map(|variable| (variable.key.clone(), variable.value.clone()));
    // If a name occurs twice, the later value wins.
    let all = defaults.map(|(key, value)| (key.to_owned(), value)).into_iter().chain(inherited).chain(configured);
    in_english(all.collect()).into_iter().collect()
}

/// Java takes the texts of system errors from the C library, and kafka-node knows only the English ones. The character
/// set stays. `LC_ALL` would override the language, so `LANG` takes its place.
fn in_english(mut variables: BTreeMap<String, String>) -> BTreeMap<String, String> {
    let is_set = |name: &str| variables.get(name).filter(|value| !value.is_empty());
    let locale = is_set("LC_ALL").or(is_set("LC_MESSAGES")).or(is_set("LANG")).cloned().unwrap_or_default();
    if ["", "C", "POSIX", "en"].contains(&locale.split(['_', '.']).next().unwrap_or_default()) {
        return variables;
    }
    if let Some(all) = variables.remove("LC_ALL").filter(|all| !all.is_empty()) {
        variables.insert("LANG".to_owned(), all);
    }
    variables.insert("LC_MESSAGES".to_owned(), "C".to_owned());
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jvm_gets_english_messages_and_keeps_its_character_set() {
        let translated = |given: &[(&str, &str)]| {
            let all = in_english(given.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect());
            Vec::from_iter(all.iter().map(|(key, value)| format!("{key}={value}"))).join(" ")
        };
        assert_eq!(translated(&[("LANG", "de_DE.UTF-8")]), "LANG=de_DE.UTF-8 LC_MESSAGES=C");
        assert_eq!(translated(&[("LANG", "C"), ("LC_ALL", "ja_JP.eucJP")]), "LANG=ja_JP.eucJP LC_MESSAGES=C");
        assert_eq!(translated(&[("LANG", "de_DE"), ("LC_ALL", "en_US.UTF-8")]), "LANG=de_DE LC_ALL=en_US.UTF-8");
        assert_eq!(translated(&[]), "");
    }

    #[test]
    fn a_path_of_any_letters_becomes_a_url() {
        assert_eq!(file_url(Path::new("/run/kafka-node/a b#ü")), "file:/run/kafka-node/a%20b%23%C3%BC");
    }
}
