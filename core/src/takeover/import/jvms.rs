//! Imports into the draft (the new configuration) how the JVMs were started: Java, jars, heap, options, environment
//! variables, log4j file, user, limit of open files.
//!
//! `known.txt` lists the options that the stock scripts add. JMX without authentication is never imported. `import`
//! calls [`Import::jvms`].

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::config::{masked_command, masked_variable};
use crate::model::{HeapOption, Role, jvm_size, parse_size};
use crate::plan::properties::parse;
use crate::takeover::command::absolute;
use crate::takeover::service::{Jvm, ServiceManager};

use super::lines::known;
use super::properties::as_property;
use super::unit::words;
use super::{Import, NoteKind, Service, printable};

/// `LimitNOFILE=` of `kafka-node.service`.
const OPEN_FILES: u64 = 262_144;
const JMX: &str = "-Dcom.sun.management.jmxremote";
/// Prefixes of the options that name a log4j file, for log4j 1 and log4j 2.
const LOG4J: [&str; 2] = ["-Dlog4j.configuration=file:", "-Dlog4j2.configurationFile="];
/// The log4j files of the tarballs and of Confluent's packages, which the operator did not write.
const STOCK_LOG4J: [&str; 5] = [
    "config/log4j.properties",
    "conf/log4j.properties",
    "etc/kafka/log4j.properties",
    "config/log4j2.yaml",
    "etc/kafka/log4j2.yaml",
];
const STOCK_LINES: &str = include_str!("stock-log4j.txt");
/// The loggers with the level WARN in Kafka's `log4j2.yaml`. All others have INFO.
const REQUEST_LOGGERS: [&str; 2] = ["kafka.request.logger", "kafka.network.RequestChannel$"];
/// Environment variables from which Java reads options.
const OPTIONS: [&str; 2] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"];
/// The variable whose options take precedence over the command line.
const LAST_OPTIONS: &str = "_JAVA_OPTIONS";
/// Prefixes of environment variables that a JVM may need, even if a shell set them.
const NEEDED: &str = "LD_ MALLOC_ KRB5 GLIBC_";
/// Prefixes of environment variables that are not imported: a shell, systemd or the stock scripts set them, or
/// kafka-node has its own keys for them.
const SHELL: &str = "PATH PWD OLDPWD HOME SHELL SHLVL USER LOGNAME LANG LC_ TERM TZ MAIL HOSTNAME INVOCATION_ID JOURNAL_STREAM NOTIFY_SOCKET \
                     MEMORY_PRESSURE SYSTEMD_ XDG_ SSH_ SUDO_ LS_COLORS LESS HIST MANAGERPID KAFKA_ ZOO ZK JVMFLAGS SERVER_JVMFLAGS CLIENT_JVMFLAGS \
                     JMX JAVA_HOME CLASSPATH LOG_DIR SUPERVISOR_ JDK_JAVA_OPTIONS JAVA_TOOL_OPTIONS _JAVA_OPTIONS INCLUDE_TEST_JARS";

/// Finds the installation of a service by the directory of its jars. Returns its home; the directory with the jars; and
/// whether it is a Kafka installation, which includes ZooKeeper. `None` if the jars are in a directory shared with
/// other programs.
fn jars(jvm: &Jvm) -> Option<(&Path, &Path, bool)> {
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

/// The option that names the log4j file of a JVM, and the path of that file.
pub fn log4j(jvm: &Jvm) -> Option<(&String, PathBuf)> {
    jvm.args.iter().find_map(|option| {
        let file = LOG4J.iter().find_map(|name| option.strip_prefix(name))?;
        Some((option, absolute(&jvm.directory, file.trim_start_matches("file:"))))
    })
}

/// Whether a log4j file has only lines from the files that Kafka and ZooKeeper ship.
pub fn is_stock(text: &str) -> bool {
    let plain = |line: &str| line.split('=').map(str::trim).collect::<Vec<_>>().join("=");
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', '!']));
    // In YAML, a level belongs to the logger that the lines above it name.
    let mut logger = "";
    lines.all(|line| {
        logger = if line == "Root:" { "" } else { line.strip_prefix("- name: ").unwrap_or(logger) };
        match line.strip_prefix("level: ") {
            Some(level) => level == if REQUEST_LOGGERS.contains(&logger) { "WARN" } else { "INFO" },
            None => STOCK_LINES.lines().any(|stock| stock == plain(line)),
        }
    })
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
            // Import JAVA_HOME only if the JVM runs the `java` in it. A `java` found through PATH needs no setting.
            if let Some(home) = jvm.environment.get("JAVA_HOME").filter(|home| jvm.program.starts_with(home)) {
                let first = *java.get_or_insert(home);
                self.draft.set("java.home", first.as_str());
                match first == home {
                    true => self.note(NoteKind::Taken, "", format!("JAVA_HOME={home} ({role})"), "[java] home"),
                    false => self.warn(
                        format!("the services have different values of JAVA_HOME, {first} and {home}"),
                        "kafka-node runs all services with the same Java, so import wrote the first value to [java] home: check that all services work with that Java",
                    ),
                }
            }
            self.jars(jvm, broker.map(|(home, ..)| home));
            self.options(service);
            self.environment(jvm);
            self.service(jvm);
        }
    }

    fn jars(&mut self, jvm: &Jvm, broker: Option<&Path>) {
        let role = jvm.role;
        let Some((home, directory, kafka)) = jars(jvm) else {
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
        let is_extra = |part: &&PathBuf| {
            let has = |names: &[&str]| part.iter().any(|name| names.iter().any(|wanted| name == *wanted));
            let is_jars = part.ends_with("*") || part.extension().is_some_and(|extension| extension == "jar");
            // The scripts add the directories of a build from source, and ZooKeeper has jars in several places.
            let is_of_scripts = part.starts_with(home) && !is_added(jvm, part) && (!kafka || has(&["build"]));
            // Configuration directories are on the class path for the log4j file, which kafka-node names itself.
            part.parent() != Some(directory) && !is_of_scripts && (is_jars || !has(&["conf", "config"]))
        };
        let extra_jars: Vec<String> =
            jvm.class_path.iter().filter(is_extra).map(|part| part.display().to_string()).collect();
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

    fn options(&mut self, Service { jvm, text, own_log4j, .. }: &Service) {
        let role = jvm.role;
        let variables = OPTIONS.iter().filter_map(|name| jvm.environment.get(*name)).flat_map(|text| words(text));
        let after = jvm.environment.get(LAST_OPTIONS).into_iter().flat_map(|text| words(text));
        let mut options: Vec<String> = variables.chain(jvm.args.iter().cloned()).chain(after).collect();
        let sizes: Vec<(HeapOption, &str)> = options.iter().filter_map(|option| HeapOption::of(option)).collect();
        let last =
            |kind| sizes.iter().rfind(|(found_kind, _)| *found_kind == kind).map(|(_, value)| value.to_lowercase());
        // The key `heap` cannot be combined with an option that sets the heap as a share of memory.
        let has_shares = sizes.iter().any(|(kind, _)| !matches!(kind, HeapOption::MaxSize | HeapOption::InitialSize));
        if let (Some(max_heap), initial_heap) = (last(HeapOption::MaxSize), last(HeapOption::InitialSize))
            && !has_shares
            && initial_heap.is_none_or(|initial_heap| parse_size(&initial_heap) == parse_size(&max_heap))
        {
            let is_bytes = max_heap.ends_with(|c: char| c.is_ascii_digit());
            let max_heap = parse_size(&max_heap).filter(|_| is_bytes).map_or(max_heap, jvm_size);
            options.retain(|option| HeapOption::of(option).is_none());
            let what = format!("-Xmx{max_heap} ({role})");
            match known(&format!("{role} -Xmx{max_heap}")) {
                Some((_, why)) => self.note(NoteKind::LeftOut, "", what, why),
                None => {
                    self.note(
                        NoteKind::Taken,
                        "",
                        what,
                        format!("[{role}] heap keeps this size; set it to \"auto\" to size the heap from the memory of the machine"),
                    );
                    self.draft.set(&format!("{role}.heap"), max_heap);
                }
            }
        }
        let port =
            options.iter().find_map(|option| option.strip_prefix(JMX)?.strip_prefix(".port=")).map(str::to_owned);
        let is_unauthenticated = options.contains(&format!("{JMX}.authenticate=false"));
        if let Some(port) = port.as_ref().filter(|_| is_unauthenticated) {
            let why = format!(
                "not imported: anyone who can connect to that port can run code on this machine. Use a password file (set {JMX}.port and \
                 {JMX}.password.file in [{role}] jvm_options) or a metrics agent"
            );
            self.warn(format!("JMX without authentication on port {port} ({role})"), why);
        }
        options.retain(|option| !option.starts_with(JMX) || port.is_some() && !is_unauthenticated);
        // ZooKeeper treats these options like lines of its properties file.
        let file: Vec<String> = parse(&text.bytes).into_iter().map(|(key, _)| key).collect();
        options.retain(|option| {
            let Some((key, _)) = as_property(role, option) else { return true };
            let (kind, why) = match file.iter().any(|name| name == key) {
                true => (NoteKind::LeftOut, format!("{} also sets {key}, and takes precedence", text.path)),
                false => (NoteKind::Taken, format!("imported as the property {key}")),
            };
            self.note(kind, "", format!("{} ({role})", masked_command([option.as_str()].into_iter())), why);
            false
        });
        let log4j = log4j(jvm).filter(|(_, file)| *own_log4j || !STOCK_LOG4J.iter().any(|stock| file.ends_with(stock)));
        if let Some((option, file)) = &log4j {
            let why = format!(
                "[{role}] log4j in the new configuration names this file, so logging stays the same; without that setting, logs go to the journal"
            );
            self.note(NoteKind::Taken, "", format!("{option} ({role})"), why);
            self.draft.set(&format!("{role}.log4j"), file.display().to_string());
            options.retain(|kept| kept != *option);
        }
        // A custom log4j file may use the log directory that the scripts set.
        let is_left = |option: &String| {
            known(&format!("java {option}")).is_some_and(|(treatment, _)| treatment != "logs" || log4j.is_none())
        };
        let (left, kept): (Vec<_>, Vec<_>) = options.into_iter().partition(is_left);
        if let Some(word) = kept.iter().find(|word| !word.starts_with(['-', '@'])) {
            let what = format!(
                "the JVM options of {role} contain the stray word {}",
                masked_command([word.as_str()].into_iter())
            );
            let why = "the service cannot start, because Java reads this word as the main class: remove the space before the word. The start scripts split options at \
                       spaces, even within quotes";
            self.refuse(what, why);
        }
        for (kind, options, why) in [
            (NoteKind::LeftOut, &left, "set by the start scripts; kafka-node sets its own options".to_owned()),
            (NoteKind::Taken, &kept, format!("[{role}] jvm_options")),
        ] {
            if !options.is_empty() {
                self.note(kind, "", format!("{} ({role})", masked_command(options.iter().map(String::as_str))), why);
            }
        }
        self.draft.set(&format!("{role}.jvm_options"), kept);
    }

    /// Imports the environment variables that the JVM may need. The variables in a unit are meant for the JVM, but a
    /// shell exports many others.
    fn environment(&mut self, jvm: &Jvm) {
        let role = jvm.role;
        let begins = |name: &str, list: &str| list.split_whitespace().any(|prefix| name.starts_with(prefix));
        let is_ignored = |name: &str| name == "_" || begins(name, SHELL);
        let (taken, left): (Vec<_>, Vec<_>) = jvm
            .environment
            .iter()
            .filter(|(name, _)| !is_ignored(name))
            .partition(|(name, _)| matches!(jvm.manager, ServiceManager::Unit(_)) || begins(name, NEEDED));
        for (name, value) in taken {
            self.note(
                NoteKind::Taken,
                "",
                format!("{} ({role})", printable(&masked_variable(name, value))),
                format!("[{role}.environment]"),
            );
            self.draft.set_nested(role.as_str(), "environment", name, value);
        }
        if !left.is_empty() {
            let names: Vec<&str> = left.iter().map(|(name, _)| name.as_str()).collect();
            let why = "set by a shell; a JVM does not need them";
            self.note(NoteKind::LeftOut, "", format!("variables {} ({role})", names.join(", ")), why);
        }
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
