//! Imports the options of a JVM, with its heap.
//!
//! `known.txt` lists the options that kafka-node replaces. JMX without authentication is never imported.

use crate::config::masked_command;
use crate::model::{HeapOption, Role, jvm_size, parse_size};
use crate::plan::properties::parse;
use crate::takeover::service::Jvm;

use super::lines::known;
use super::logging::named_file;
use super::properties::as_property;
use super::unit::words;
use super::{Import, NoteKind, Service};

pub const JMX: &str = "-Dcom.sun.management.jmxremote";
/// Environment variables from which Java reads options.
const FIRST_OPTIONS: [&str; 2] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"];
/// The variable whose options take precedence over the command line.
const LAST_OPTIONS: &str = "_JAVA_OPTIONS";
/// Variables with options that no stock script exports.
const OF_OPERATORS: [&str; 5] = ["KAFKA_OPTS", "JVMFLAGS", FIRST_OPTIONS[0], FIRST_OPTIONS[1], LAST_OPTIONS];

/// The options of a JVM in the order in which Java reads them, also those in variables.
pub fn all_options(jvm: &Jvm) -> Vec<String> {
    let of = |name: &str| jvm.environment.get(name).into_iter().flat_map(|text| words(text));
    FIRST_OPTIONS.into_iter().flat_map(of).chain(jvm.args.iter().cloned()).chain(of(LAST_OPTIONS)).collect()
}

impl Service {
    /// Whether the operator has chosen the option that begins with `text`. The options of a stopped service are all
    /// from its unit.
    fn has_chosen(&self, text: &str) -> bool {
        let mut variables = OF_OPERATORS.iter().filter_map(|name| self.jvm.environment.get(*name));
        self.jvm.pid == 0 || self.surroundings.has_written(text) || variables.any(|value| value.contains(text))
    }
}

impl Import<'_> {
    pub(super) fn options(&mut self, service: &Service) {
        let Service { jvm, text, .. } = service;
        let role = jvm.role;
        let mut options = all_options(jvm);
        self.heap(service, &mut options);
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
        let log4j = self.logging(service);
        // The operator's log4j file may use the log directory that the scripts set.
        let treatment =
            |option: &String| known(&format!("java {option}")).filter(|it| it.0 != "logs" || log4j.is_none());
        options.retain(|option| Some(option) != log4j.as_ref());
        let is_left = |option: &String| treatment(option).is_some() || named_file(role, option).is_some();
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
        let mut needless = Vec::new();
        for option in left {
            match treatment(&option) {
                Some(("replaced", why)) if service.has_chosen(&option) => {
                    self.warn(format!("{} ({role})", masked_command([option.as_str()])), format!("left out: {why}"));
                }
                _ => needless.push(option),
            }
        }
        for (kind, options, why) in [
            (
                NoteKind::LeftOut,
                &needless,
                "kafka-node sets its own options for this; takeover lists each difference".to_owned(),
            ),
            (NoteKind::Taken, &kept, format!("[{role}] jvm_options")),
        ] {
            if !options.is_empty() {
                self.note(kind, "", format!("{} ({role})", masked_command(options.iter().map(String::as_str))), why);
            }
        }
        self.draft.set(&format!("{role}.jvm_options"), kept);
    }

    /// Takes the size of the heap out of `options`, if the key `heap` can express it.
    fn heap(&mut self, service: &Service, options: &mut Vec<String>) {
        let role = service.jvm.role;
        let sizes: Vec<(HeapOption, &str)> = options.iter().filter_map(|option| HeapOption::of(option)).collect();
        let last = |kind| sizes.iter().rfind(|(found, _)| *found == kind).map(|(_, value)| value.to_lowercase());
        // The key `heap` cannot be combined with an option that sets the heap as a share of memory.
        let has_shares = sizes.iter().any(|(kind, _)| !matches!(kind, HeapOption::MaxSize | HeapOption::InitialSize));
        let Some(size) = last(HeapOption::MaxSize).filter(|_| !has_shares) else { return };
        if last(HeapOption::InitialSize).is_some_and(|initial| parse_size(&initial) != parse_size(&size)) {
            return;
        }
        let is_bytes = size.ends_with(|c: char| c.is_ascii_digit());
        let size = parse_size(&size).filter(|_| is_bytes).map_or(size, jvm_size);
        options.retain(|option| HeapOption::of(option).is_none());
        let what = format!("-Xmx{size} ({role})");
        let of_scripts: &[&str] = if role == Role::ZooKeeper { &["512m", "1000m"] } else { &["1g"] };
        if of_scripts.contains(&size.as_str()) && !service.has_chosen("-Xmx") {
            let why = format!(
                "the start scripts have this default, so kafka-node sizes the heap from the memory of the machine; to keep it, set [{role}] heap = \"{size}\""
            );
            return self.warn(what, why);
        }
        let why = format!(
            "[{role}] heap keeps this size; set it to \"auto\" to size the heap from the memory of the machine"
        );
        self.note(NoteKind::Taken, "", what, why);
        self.draft.set(&format!("{role}.heap"), size);
    }
}
