//! A record of a JVM's log: the type that framing, the flow to the journal and the log thread share.
//!
//! A [`LogRecord`] borrows from the framer and costs nothing to create. An [`Entry`] is owned, and is what the journal
//! receives. Absent on purpose: how records are found in bytes (`framing`), which of them are kept whole (`flow`).

use crate::model::{EventId, Priority, Role, RunId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    Kafka,
    ZooKeeper,
    Controller,
    KafkaNode,
}

impl Origin {
    pub const ALL: [Origin; 4] = [Origin::Kafka, Origin::ZooKeeper, Origin::Controller, Origin::KafkaNode];

    /// SYSLOG_IDENTIFIER, and the name before each line on stderr.
    pub fn as_str(self) -> &'static str {
        match self {
            Origin::Kafka => "kafka",
            Origin::ZooKeeper => "zookeeper",
            Origin::Controller => "controller",
            Origin::KafkaNode => "kafka-node",
        }
    }
}

impl From<Role> for Origin {
    fn from(role: Role) -> Origin {
        match role {
            Role::Kafka => Origin::Kafka,
            Role::ZooKeeper => Origin::ZooKeeper,
            Role::Controller => Origin::Controller,
        }
    }
}

/// One record as the framer found it, in the bytes that the JVM wrote. [`Entry::new`] converts them to text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRecord<'a> {
    pub priority: Priority,
    /// The timestamp that the record contains, in the JVM's time zone; empty if it has none.
    pub time: &'a [u8],
    pub logger: &'a [u8],
    pub thread: &'a [u8],
    /// The message, followed by the full stack trace, separated by line feeds; no line feed at the end.
    pub message: &'a [u8],
    /// Class of the root exception: that of the last "Caused by:", otherwise that of the first line of the stack trace.
    /// Empty if there is no exception.
    pub exception: &'a [u8],
    /// This record continues the one before it, which was too long for one record.
    pub continued: bool,
}

impl<'a> LogRecord<'a> {
    /// A record that has only a priority and a message.
    pub fn plain(priority: Priority, message: &'a [u8]) -> LogRecord<'a> {
        LogRecord { priority, time: &[], logger: &[], thread: &[], message, exception: &[], continued: false }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub origin: Origin,
    pub priority: Priority,
    /// The message, without a line feed at its end. Several lines if there is a stack trace.
    pub text: String,
    pub logger: String,
    pub thread: String,
    pub exception: String,
    /// SYSLOG_TIMESTAMP: the timestamp that the record contains.
    pub time: String,
    pub run: Option<RunId>,
    /// MESSAGE_ID: the kind of event, if kafka-node itself reports one.
    pub event: Option<EventId>,
    /// How many records this entry stands for, if more than one. These records are in no other entry.
    pub folded: Option<u64>,
}

impl Entry {
    /// The entry of one record of a JVM. Invalid UTF-8 and control characters become `\xNN`, so that nothing is lost
    /// and `journalctl` prints the field (it hides a field with any of them as "blob data").
    pub fn new(origin: Origin, run: RunId, record: &LogRecord<'_>) -> Entry {
        Entry {
            origin,
            logger: readable(record.logger),
            thread: readable(record.thread),
            exception: readable(record.exception),
            time: readable(record.time),
            run: Some(run),
            ..Entry::own(record.priority, readable(record.message))
        }
    }

    /// An entry of kafka-node itself.
    pub fn own(priority: Priority, text: impl Into<String>) -> Entry {
        Entry {
            origin: Origin::KafkaNode,
            priority,
            text: text.into(),
            logger: String::new(),
            thread: String::new(),
            exception: String::new(),
            time: String::new(),
            run: None,
            event: None,
            folded: None,
        }
    }

    pub fn size(&self) -> usize {
        [&self.text, &self.logger, &self.thread, &self.exception, &self.time].iter().map(|text| text.len()).sum()
    }
}

/// First UTF-8 byte of U+0080 to U+00BF. Of these, U+0080 to U+009F are control characters.
const LEAD_OF_CONTROLS: u8 = 0xc2;

/// Converts `bytes` to text that is safe to print on any terminal.
pub fn readable(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if is_plain(text) => text.to_owned(),
        Ok(_) | Err(_) => escaped(bytes),
    }
}

/// Checks every byte, because a loop that may exit early is many times slower.
fn is_plain(text: &str) -> bool {
    let odd = |byte: u8| (byte < b' ' && byte != b'\n' && byte != b'\t') || byte == 0x7f || byte == LEAD_OF_CONTROLS;
    !text.bytes().fold(false, |any, byte| any | odd(byte))
}

fn escaped(bytes: &[u8]) -> String {
    use std::fmt::Write as _;
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let valid = chunk.valid();
        if is_plain(valid) {
            text.push_str(valid);
        } else {
            for c in valid.chars() {
                match c {
                    '\n' | '\t' => text.push(c),
                    c if c.is_control() => {
                        let mut utf8 = [0; 4];
                        for byte in c.encode_utf8(&mut utf8).bytes() {
                            let _ = write!(text, "\\x{byte:02x}");
                        }
                    }
                    c => text.push(c),
                }
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_no_text_are_escaped() {
        assert_eq!(readable("plain\n\tat ü".as_bytes()), "plain\n\tat ü");
        assert_eq!(readable(b"a\xffb\x1b[31m\r\x7f"), "a\\xffb\\x1b[31m\\x0d\\x7f");
        assert_eq!(readable("\u{85}\u{a7}".as_bytes()), "\\xc2\\x85§");
        assert_eq!(readable(b""), "");
    }
}
