//! The methods of [`Journal`] with which `runtime` and `jvm` log what kafka-node itself reports: notices of the
//! supervisor, messages of the runtime, events of `tracing`, panics. Sending never blocks.

use std::panic;

use crate::model::{EventId, ExitCause, Notice, Priority};

pub use super::log::Journal;
use super::{Entry, events, readable};

impl Journal {
    /// Logs a message of the runtime.
    pub fn say(&self, severity: Priority, text: impl Into<String>) {
        self.send(Entry::own(severity, text));
    }

    /// Logs a notice of the supervisor.
    pub fn notice(&self, notice: &Notice) {
        self.send(entry(notice));
    }

    /// Logs a bug in kafka-node: a part of it failed that must never fail.
    pub fn fault(&self, bug: &str) {
        let text = format!("bug in kafka-node, please report it: {bug}");
        self.send(Entry { event: Some(EventId::FAULT), ..Entry::own(Priority::Error, text) });
    }

    /// Logs every later event of `tracing`, from this program and its libraries.
    pub fn log_events(&self) {
        let journal = self.clone();
        events::forward(move |event| journal.say(event.priority, event.text));
    }

    /// Logs every later panic here instead of on stderr: stderr may be a pipe without an active reader, and a write to
    /// it would block.
    pub fn log_panics(&self) {
        let journal = self.clone();
        panic::set_hook(Box::new(move |panic| {
            let bug = panic.to_string().replace('\n', " ");
            journal.fault(&bug);
        }));
    }
}

/// The entry of a notice. If a run has exited, the entry includes the remedy and the run's last lines.
fn entry(notice: &Notice) -> Entry {
    let mut text = notice.with_code();
    if let Notice::Exited { cause, last_lines, .. } = notice {
        if !cause.remedy().is_empty() {
            text = format!("{text}; help: {}", cause.remedy());
        }
        if *cause != ExitCause::Stopped && !last_lines.is_empty() {
            text = format!("{text}\n  last log lines:\n  | {}", last_lines.join("\n  | "));
        }
        // The cause may quote the JVM too.
        text = readable(text.as_bytes());
    }
    Entry { run: notice.run(), event: Some(notice.event()), ..Entry::own(notice.severity(), text) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::logs::Origin;
    use crate::model::{Role, RunId};

    #[test]
    fn an_exit_is_one_entry_with_remedy_and_last_lines() {
        let entry = entry(&Notice::Exited {
            role: Role::Kafka,
            run: RunId(7),
            cause: ExitCause::Signal(9),
            lived: Duration::from_secs(3),
            again_in: Some(Duration::ZERO),
            last_lines: vec!["a".to_owned(), "b".to_owned()],
        });
        assert_eq!((entry.run, entry.event), (Some(RunId(7)), Some(EventId::ENDED_AGAIN)));
        assert_eq!((entry.origin, entry.priority), (Origin::KafkaNode, Priority::Warning));
        assert!(entry.text.contains("; help: look for the kernel's OOM killer"), "{}", entry.text);
        assert!(entry.text.ends_with("\n  last log lines:\n  | a\n  | b"), "{}", entry.text);
    }

    #[test]
    fn the_last_lines_of_an_exit_have_no_control_characters() {
        let cause = ExitCause::Signal(9);
        let last_lines = vec!["a\x1b[2J\r\0b".to_owned()];
        let lived = Duration::ZERO;
        let text =
            entry(&Notice::Exited { role: Role::Kafka, run: RunId(7), cause, lived, again_in: None, last_lines }).text;
        assert!(text.contains("[2J") && !text.contains(['\x1b', '\r', '\0']), "{text:?}");
    }

    #[test]
    fn the_catalog_names_the_run_exactly_for_entries_with_a_run() {
        let catalog = include_str!("../../config/kafka-node.catalog");
        let explained = |notice: &Notice| {
            let mut entries = catalog.split("\n-- ");
            let id = notice.event().to_string();
            entries.find(|entry| entry.starts_with(&id)).expect("an explanation").contains("@KAFKA_NODE_RUN@")
        };
        let of_a_run = Notice::Dumps { role: Role::Kafka, run: RunId(7) };
        assert!(explained(&of_a_run) && entry(&of_a_run).run.is_some());
        let of_none = Notice::TokenAcquired;
        assert!(!explained(&of_none) && entry(&of_none).run.is_none());
    }
}
