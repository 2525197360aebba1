//! Finds the log4j file of a JVM, and imports it unless it is Kafka's own.

use std::path::PathBuf;

use crate::config::LOG4J_OPTIONS;
use crate::model::{Role, Version};
use crate::takeover::command::absolute;
use crate::takeover::service::Jvm;

use super::options::all_options;
use super::{Import, NoteKind, Service};

/// What `UMask=` of `kafka-node.service` means for the operator's log files, and what to do.
pub const READERS: (&str, &str) =
    ("only the group kafka can read new log files", "if a log shipper runs as another user, add it to that group");
/// The options with the directory into which the stock log4j files write.
const DIRECTORIES: [&str; 2] = ["-Dkafka.logs.dir=", "-Dzookeeper.log.dir="];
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

/// The file in an option that configures the logging of a service. ZooKeeper's own releases use logback.
pub(super) fn named_file(role: Role, option: &str) -> Option<&str> {
    let logback = (role == Role::ZooKeeper).then_some("-Dlogback.configurationFile=");
    LOG4J_OPTIONS.into_iter().chain(logback).find_map(|name| option.strip_prefix(name))
}

/// The option that names the log4j file of a JVM, and the path of that file. The scripts put theirs first.
pub fn log4j(jvm: &Jvm) -> Option<(String, PathBuf)> {
    all_options(jvm).into_iter().rev().find_map(|option| {
        let file = named_file(jvm.role, &option)?;
        let file = absolute(&jvm.directory, file.trim_start_matches("file:"));
        Some((option, file))
    })
}

/// The directory that an option names for the log files of a JVM.
pub fn log_directory(jvm: &Jvm) -> Option<PathBuf> {
    let named =
        |option: &String| Some(absolute(&jvm.directory, DIRECTORIES.iter().find_map(|it| option.strip_prefix(it))?));
    all_options(jvm).iter().rev().find_map(named)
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
    /// Returns the option of the log4j file, if that is imported.
    pub(super) fn logging(&mut self, Service { jvm, log4j_text, .. }: &Service) -> Option<String> {
        let role = jvm.role;
        let is_own = |file: &PathBuf| match log4j_text {
            Some(text) if !is_stock(text) => true,
            // log4j also looks for a name on the class path.
            None if jvm.pid != 0 && file.parent() == Some(&jvm.directory) => false,
            _ => !STOCK_LOG4J.iter().any(|stock| file.ends_with(stock)),
        };
        let is_kafka_4 = self.found.release.as_deref().and_then(|it| Version::of(it).major()) >= Some(4);
        match log4j(jvm).filter(|(_, file)| is_own(file)) {
            Some((option, _)) if is_kafka_4 && role != Role::ZooKeeper && option.starts_with(LOG4J_OPTIONS[0]) => {
                let why = format!(
                    "this file is for log4j 1, but kafka-node gives Kafka 4 only files for log4j 2, so the logs go to the journal: convert the file, and name it in [{role}] log4j"
                );
                self.warn(format!("{option} ({role})"), why);
                None
            }
            Some((option, file)) => {
                let why = format!(
                    "[{role}] log4j in the new configuration names this file, and takeover tests whether the user kafka can write its logs; without that setting, logs go to the journal"
                );
                self.note(NoteKind::Taken, "", format!("{option} ({role})"), why);
                let (what, why) = READERS;
                self.warn(format!("{what} ({role})"), why);
                self.draft.set(&format!("{role}.log4j"), file.display().to_string());
                Some(option)
            }
            None => {
                let what = format!("the log files of {role} in {} end", log_directory(jvm)?.display());
                self.warn(what, "logs go to the journal; if a program reads those files, set [log] files = true, and point it to [paths] log_dir");
                None
            }
        }
    }
}
