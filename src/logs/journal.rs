//! The two outputs of the log thread (`log`): journald, with its rate limit for this unit, and stderr, which may be a
//! terminal, a pipe or a file.
//!
//! Entries go to journald by its native protocol, each with its own priority and fields. kafka-node's own entries are
//! sent by `tracing-journald`; records of the JVMs, which have their own names and fields, by libsystemd.
//!
//! The native protocol is used because journald of systemd 219 has one rate limit pool per priority, so an ERROR
//! survives a flood of INFO (`docs/development/facts.md`). Both libraries send on blocking sockets and address each
//! entry to the socket's path: after a restart of journald the next entry reaches the new socket. An entry that does
//! not fit into a datagram is sent by memfd. If the kernel has no memfd (3.10) or does not allow sealing it, the entry
//! is sent in parts, so nothing is lost.
//!
//! Records are written to stderr as lines: for users at a terminal, for a container's log, and if the journal refuses
//! them.
//!
//! stderr is written through a duplicated file descriptor. std's stderr has a lock, and a thread that blocks on a full
//! pipe while it holds this lock would block the panic messages of all other threads. Absent on purpose: colours.
//!
//! Effects: writes to journald or stderr, on the log thread; reads journald's configuration.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use libsystemd::logging::{Priority as Level, journal_send};
use tracing_journald::PriorityMappings;
use tracing_subscriber::layer::SubscriberExt;

use crate::machine::clock::rfc3339_millis;
use crate::machine::processes::boot_time;
use crate::model::{BrokerId, EventId, Priority, systemd_span};

use super::log::cut;
use super::oneshot::is_for_the_journal;
use super::{Entry, Limit, Origin};

/// Bytes of text that fit into any datagram together with all fields; also the size of each part of an entry that had
/// to be divided. By default a datagram may have 212,960 bytes, and no system is configured with less than this value.
const PART: usize = 48 * 1024;

/// Sends one entry; blocks while journald's queue is full. `broker` is the KAFKA_BROKER_ID of every entry.
pub(super) fn send(entry: &Entry, broker: Option<BrokerId>) -> Result<(), String> {
    // `tracing` has no FATAL, and no DEBUG in a release build.
    let has_level = matches!(entry.priority, Priority::Error | Priority::Warning | Priority::Info);
    if entry.origin == Origin::KafkaNode && has_level && entry.text.len() <= PART {
        return send_own(entry, broker).map_err(|error| error.to_string());
    }
    let mut fields = fields(entry, broker);
    let sent = send_native(entry.priority, &entry.text, &fields);
    if sent.is_ok() || entry.text.len() <= PART {
        return sent;
    }
    let parts = divided(&entry.text);
    for (index, part) in parts.iter().enumerate() {
        fields.push(("KAFKA_NODE_PART", format!("{}/{}", index + 1, parts.len()).into()));
        send_native(entry.priority, part, &fields)?;
        fields.pop();
    }
    Ok(())
}

/// Sends an entry as a `tracing` event that only journald's layer receives. The layer does not report whether journald
/// accepted an event, but creating a layer checks the socket. So each of kafka-node's few messages creates a new layer.
fn send_own(entry: &Entry, broker: Option<BrokerId>) -> std::io::Result<()> {
    let priority_mappings =
        PriorityMappings { info: tracing_journald::Priority::Informational, ..PriorityMappings::new() };
    let journal = tracing_journald::layer()?
        .with_priority_mappings(priority_mappings)
        .with_field_prefix(None)
        .with_syslog_identifier(entry.origin.as_str().to_owned())
        .with_custom_fields(fields(entry, broker).into_iter().skip(1).map(|(name, value)| (name, value.into_owned())));
    let text = &entry.text;
    tracing::subscriber::with_default(tracing_subscriber::registry().with(journal), || match entry.priority {
        Priority::Critical | Priority::Error => tracing::error!("{text}"),
        Priority::Warning => tracing::warn!("{text}"),
        Priority::Info | Priority::Debug => tracing::info!("{text}"),
    });
    Ok(())
}

fn send_native(priority: Priority, text: &str, fields: &[(&str, Cow<'_, str>)]) -> Result<(), String> {
    let level = match priority {
        Priority::Critical => Level::Critical,
        Priority::Error => Level::Error,
        Priority::Warning => Level::Warning,
        Priority::Info => Level::Info,
        Priority::Debug => Level::Debug,
    };
    journal_send(level, text, fields.iter().map(|(name, value)| (name, value))).map_err(|error| error.to_string())
}

/// All fields except MESSAGE and PRIORITY; fields without a value are omitted. SYSLOG_IDENTIFIER is always set, because
/// an entry that is sent just before the process exits can lose its `_SYSTEMD_UNIT`.
fn fields(entry: &Entry, broker: Option<BrokerId>) -> Vec<(&'static str, Cow<'_, str>)> {
    fn text(text: &str) -> Option<Cow<'_, str>> {
        (!text.is_empty()).then_some(text.into())
    }
    let event = entry.event.or(entry.folded.map(|_| EventId::RECORDS_FOLDED));
    let fields = [
        ("SYSLOG_IDENTIFIER", Some(entry.origin.as_str().into())),
        ("LOGGER", text(&entry.logger)),
        ("THREAD", text(&entry.thread)),
        ("EXCEPTION", text(&entry.exception)),
        ("SYSLOG_TIMESTAMP", text(&entry.time)),
        ("KAFKA_BROKER_ID", broker.map(|broker| broker.to_string().into())),
        ("KAFKA_NODE_RUN", entry.run.map(|run| run.to_string().into())),
        ("KAFKA_NODE_FOLDED", entry.folded.map(|count| count.to_string().into())),
        ("MESSAGE_ID", event.map(|event| event.to_string().into())),
    ];
    fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Splits `text` into parts of at most [`PART`] bytes, after a line feed if there is one. Concatenated, the parts are
/// exactly `text`.
fn divided(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut rest = text;
    while rest.len() > PART {
        let (head, _) = cut(rest, PART);
        let at = head.rfind('\n').map_or(head.len(), |at| at + 1);
        let (part, left) = rest.split_at_checked(at).unwrap_or((rest, ""));
        parts.push(part);
        rest = left;
    }
    parts.push(rest);
    parts
}

/// Directories below the root where systemd looks for its configuration, highest precedence first. Since systemd 254
/// the main file may exist only in `usr/lib`.
const PLACES: [&str; 5] = ["etc", "run", "usr/local/lib", "usr/lib", "lib"];
/// The limit if none is configured: that of systemd 219, the lowest of all versions.
const LOWEST: Limit = Limit { burst: 1000, interval: Duration::from_secs(30) };

/// Path and content of the package's file. Its first installation restarts journald; an upgrade only renews the ctime.
/// A version that changes the settings in it must restart journald again.
const PACKAGED: (&str, &[u8]) =
    ("usr/lib/systemd/journald.conf.d/60-kafka-node.conf", include_bytes!("../../config/kafka-node.journald"));

/// journald's rate limit for this unit, from its configuration below `root`, which is `/` except in tests. `None` means
/// no limit. Also returns one sentence for each file that has no effect yet or cannot be read.
///
/// journald reads one main file, and the drop-ins of all its directories in the order of their names. If several
/// directories contain a drop-in with the same name, only the one in the first directory counts. A later setting
/// overrides an earlier one. journald reads these files only when it starts, so this function ignores files that were
/// changed since. Absent on purpose: LogRateLimitBurst= of a unit, which systemd 219 does not know; the higher defaults
/// of later versions; the factor by which journald raises the burst if the disk is empty.
///
/// `since` returns when the running journald was started. It is called only if a file was changed after the boot. If it
/// returns `None`, that file counts as newer than journald.
pub(super) fn limit(root: &Path, since: impl FnOnce() -> Option<SystemTime>) -> (Option<Limit>, Vec<String>) {
    let paths = files(root);
    let booted = boot_time(Path::new("/proc"));
    let newest = paths.iter().filter_map(|path| changed(path)).max();
    let since = if newest > booted { since().or(booted) } else { None };
    let (Limit { mut burst, mut interval }, mut warnings) = (LOWEST, Vec::new());
    for path in paths {
        let is_packaged = || path == root.join(PACKAGED.0) && fs::read(&path).is_ok_and(|text| text == PACKAGED.1);
        if since.is_some_and(|since| changed(&path).is_some_and(|changed| changed > since)) && !is_packaged() {
            warnings.push(format!(
                "{} has changed since journald started and has no effect yet: run systemctl restart systemd-journald",
                path.display()
            ));
            continue;
        }
        let text = fs::read(&path).unwrap_or_else(|error| {
            warnings.push(format!("{} cannot be read: {error}", path.display()));
            Vec::new()
        });
        for (key, value) in String::from_utf8_lossy(&text).lines().filter_map(|line| line.split_once('=')) {
            // Ignore values that cannot be parsed, as journald does.
            match key.trim() {
                "RateLimitInterval" | "RateLimitIntervalSec" => {
                    interval = systemd_span(value.trim()).unwrap_or(interval)
                }
                "RateLimitBurst" => burst = value.trim().parse().unwrap_or(burst),
                _ => {}
            }
        }
    }
    // If either value is zero, there is no limit.
    ((burst > 0 && !interval.is_zero()).then_some(Limit { burst, interval }), warnings)
}

/// The main file and its drop-ins, in the order in which journald applies them.
pub(super) fn files(root: &Path) -> Vec<PathBuf> {
    let mut by_name = BTreeMap::new();
    for place in PLACES {
        let Ok(entries) = fs::read_dir(root.join(place).join("systemd/journald.conf.d")) else { continue };
        for path in entries.flatten().map(|entry| entry.path()).filter(|path| path.extension() == Some("conf".as_ref()))
        {
            by_name.entry(path.file_name().map(ToOwned::to_owned)).or_insert(path);
        }
    }
    let main = PLACES.iter().map(|place| root.join(place).join("systemd/journald.conf")).find(|path| path.exists());
    main.into_iter().chain(by_name.into_values()).collect()
}

/// When the file was last changed or installed (ctime). The mtime of a packaged file is the time when the package was
/// built.
fn changed(path: &Path) -> Option<SystemTime> {
    let found = fs::symlink_metadata(path).ok()?;
    let (seconds, nanos) = (u64::try_from(found.ctime()).ok()?, u32::try_from(found.ctime_nsec()).ok()?);
    Some(SystemTime::UNIX_EPOCH + Duration::new(seconds, nanos))
}

/// Bytes that are buffered before a write, so that a batch of records needs only a few system calls.
const GATHER: usize = 64 * 1024;
/// Pause before the next attempt if another process made the shared file descriptor non-blocking and the pipe is full.
const FULL_PAUSE: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Stderr {
    file: File,
    /// The journal reads stderr: `<N>` before a line is its priority, and no timestamp is needed.
    prefixed: bool,
    gathered: Vec<u8>,
}

impl Stderr {
    pub fn open() -> io::Result<Stderr> {
        Ok(Stderr::to(File::from(io::stderr().as_fd().try_clone_to_owned()?), is_for_the_journal()))
    }

    pub fn to(file: File, prefixed: bool) -> Stderr {
        Stderr { file, prefixed, gathered: Vec::new() }
    }

    /// Buffers one entry. Entries with a timestamp look like log4j's stock layout, `[time] LEVEL message (logger)`.
    pub fn put(&mut self, entry: &Entry) {
        let (name, level, out) = (entry.origin.as_str(), entry.priority.word(), &mut self.gathered);
        // An entry of several lines is written as several lines, each with its name and priority.
        for (index, line) in entry.text.split('\n').enumerate() {
            if self.prefixed {
                let _ = write!(out, "<{}>", entry.priority.number());
            }
            let is_kafka_node = entry.origin == Origin::KafkaNode;
            let _ = match index {
                0 if is_kafka_node && self.prefixed => writeln!(out, "{name}: {level} {line}"),
                0 if is_kafka_node => writeln!(out, "{name}: [{}] {level} {line}", rfc3339_millis(SystemTime::now())),
                0 if !entry.time.is_empty() && !entry.logger.is_empty() => {
                    writeln!(out, "{name}: [{}] {level} {line} ({})", entry.time, entry.logger)
                }
                _ => writeln!(out, "{name}: {line}"),
            };
        }
        if self.gathered.len() >= GATHER {
            self.flush();
        }
    }

    /// Writes the buffered lines, and blocks until they are written.
    pub fn flush(&mut self) {
        let mut rest = self.gathered.as_slice();
        while !rest.is_empty() {
            match self.file.write(rest) {
                Ok(n) if n > 0 => rest = rest.get(n..).unwrap_or_default(),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(FULL_PAUSE),
                // The reader has closed the pipe. The lines are lost, but the node continues to run.
                Ok(_) | Err(_) => break,
            }
        }
        self.gathered.clear();
        self.gathered.shrink_to(GATHER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Priority;
    use std::io::Read;
    use std::os::fd::OwnedFd;

    #[test]
    fn parts_end_after_a_line_and_lose_nothing() {
        let line = format!("{}\n", "x".repeat(999));
        for text in [line.repeat(200), "ä".repeat(PART), format!("x{}", "ä".repeat(PART)), "x".repeat(PART + 1)] {
            let parts = divided(&text);
            assert!(parts.iter().all(|part| part.len() <= PART && !part.is_empty()), "{}", parts.len());
            assert_eq!(parts.concat(), text);
            assert!(!text.contains('\n') || parts.iter().all(|part| part.ends_with('\n')));
        }
        assert_eq!(divided("short"), ["short"]);
    }

    fn lines(entry: &Entry, prefixed: bool) -> String {
        let (mut read, write) = io::pipe().expect("a pipe");
        let mut stderr = Stderr::to(File::from(OwnedFd::from(write)), prefixed);
        stderr.put(entry);
        stderr.flush();
        drop(stderr);
        let mut text = String::new();
        read.read_to_string(&mut text).expect("text");
        text
    }

    #[test]
    fn lines_have_name_priority_and_time() {
        let kafka = |text: &str| Entry { origin: Origin::Kafka, ..Entry::own(Priority::Error, text) };
        assert_eq!(lines(&kafka("a\nb"), true), "<3>kafka: a\n<3>kafka: b\n");
        assert_eq!(lines(&kafka(""), false), "kafka: \n");
        let framed = Entry { time: "10:11".into(), logger: "a.Log".into(), ..kafka("Disk error\njava.io.IOException") };
        assert_eq!(lines(&framed, false), "kafka: [10:11] ERROR Disk error (a.Log)\nkafka: java.io.IOException\n");
        let own = Entry::own(Priority::Warning, "zookeeper lost its quorum");
        assert_eq!(lines(&own, true), "<4>kafka-node: WARN zookeeper lost its quorum\n");
        let dated = lines(&own, false);
        let (time, rest) = dated.strip_prefix("kafka-node: [2").and_then(|rest| rest.split_once("] ")).expect("a time");
        assert_eq!((time.len(), rest), ("026-01-01T00:00:00.123Z".len(), "WARN zookeeper lost its quorum\n"));
    }

    #[test]
    fn a_closed_stderr_is_ignored() {
        let (read, write) = io::pipe().expect("a pipe");
        drop(read);
        let mut stderr = Stderr::to(File::from(OwnedFd::from(write)), false);
        stderr.put(&Entry::own(Priority::Info, "lost"));
        stderr.flush();
    }

    /// Creates these files below a new root and checks the limit that they define for a journald that has just started.
    fn check(files: &[(&str, &str)], burst: u64, seconds: u64) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("a directory");
        for (path, text) in files {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("directories");
            fs::write(path, text).expect("a file");
        }
        let expected = Some(Limit { burst, interval: Duration::from_secs(seconds) }).filter(|limit| limit.burst > 0);
        assert_eq!(limit(root.path(), || Some(SystemTime::now())), (expected, Vec::new()), "{files:?}");
        root
    }

    const MAIN: &str = "etc/systemd/journald.conf";
    const OURS: &str = "usr/lib/systemd/journald.conf.d/60-kafka-node.conf";

    #[test]
    fn the_last_setting_counts() {
        check(&[], 1000, 30);
        check(&[(MAIN, "[Journal]\n#RateLimitBurst=7\n;RateLimitBurst=8\nRateLimitBurst=lots\n")], 1000, 30);
        check(&[(MAIN, "[Journal]\nRateLimitBurst=500\nRateLimitInterval=1min\n")], 500, 60);
        check(
            &[(MAIN, "RateLimitBurst=500\n"), (OURS, "RateLimitBurst = 20000\nRateLimitIntervalSec=5s\n")],
            20_000,
            5,
        );
        check(&[("usr/lib/systemd/journald.conf", "RateLimitBurst=9"), (MAIN, "RateLimitBurst=7")], 7, 30);
        check(&[(OURS, "RateLimitBurst=0")], 0, 30);
        check(&[(OURS, "RateLimitInterval=0")], 0, 30);
    }

    #[test]
    fn a_drop_in_hides_one_of_its_name_in_a_later_directory() {
        let files = [(OURS, "RateLimitBurst=50\n"), ("etc/systemd/journald.conf.d/10-a.conf", "RateLimitBurst=10\n")];
        let root = check(&files, 50, 30);
        let link = root.path().join("etc/systemd/journald.conf.d/60-kafka-node.conf");
        std::os::unix::fs::symlink("/dev/null", link).expect("a link");
        assert_eq!(limit(root.path(), || Some(SystemTime::now())).0.map(|limit| limit.burst), Some(10));
    }

    #[test]
    fn files_that_changed_since_journald_started_or_are_unreadable_are_reported() {
        let root = check(&[(OURS, "RateLimitBurst=20000\n")], 20_000, 30);
        for since in [SystemTime::now().checked_sub(Duration::from_secs(60)), None] {
            let (found, warnings) = limit(root.path(), || since);
            assert!(found == Some(LOWEST) && warnings[0].contains("60-kafka-node.conf has changed"), "{warnings:?}");
        }
        fs::create_dir_all(root.path().join("etc/systemd/journald.conf.d/10-a.conf")).expect("in the way");
        let (_, warnings) = limit(root.path(), || Some(SystemTime::now()));
        assert!(warnings.len() == 1 && warnings[0].contains("10-a.conf cannot be read"), "{warnings:?}");
    }

    #[test]
    fn an_upgrade_of_the_package_does_not_change_its_file() {
        let root = check(&[(OURS, &String::from_utf8_lossy(PACKAGED.1))], 20_000, 30);
        let (found, warnings) = limit(root.path(), || SystemTime::now().checked_sub(Duration::from_secs(60)));
        assert_eq!((found.map(|limit| limit.burst), warnings), (Some(20_000), Vec::new()));
    }
}
