//! The identity of this node, and the text of its presence. `znodes` and `topic` store the presences.
//!
//! Effects: reads the ids of machine and boot, writes the marker file of a boot.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::machine::clock::rfc3339;
use crate::machine::owner::as_owner_of;
use crate::machine::proc::boot_id;
use crate::model::{NodeFacts, NodeName, Presence};

use super::json;

/// Created by systemd, once for each installation. The second file is older, and often a link to the first.
const MACHINE_IDS: &[&str] = &["/etc/machine-id", "/var/lib/dbus/machine-id"];
/// The kernel returns another random id at each read.
const RANDOM: &str = "/proc/sys/kernel/random/uuid";
/// The file in `runtime_dir` that marks the current boot.
const BOOT_MARKER: &str = "boot-id";

/// Who publishes a presence. If a field changes, the time for which the node has been healthy starts again at zero.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeIdentity {
    #[serde(skip)]
    pub node: NodeName,
    /// The id of the machine. Several nodes can share a machine, so machine and node together identify a holder of the
    /// lock.
    pub machine: String,
    pub boot: String,
    /// Identifies one start of the supervisor. The caller chooses the value.
    pub life: String,
    pub version: String,
    /// The fingerprint of its configuration.
    pub config: String,
}

impl NodeIdentity {
    /// The identity of this node on this machine. The error says why the machine or the boot is unknown.
    pub fn here(config: &Config, life: String) -> Result<NodeIdentity, String> {
        Ok(NodeIdentity {
            node: config.this_node().name.clone(),
            machine: machine(MACHINE_IDS)?,
            boot: boot(&config.paths.runtime_dir)?,
            life,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            config: config.fingerprint.clone(),
        })
    }
}

/// Identifies the current boot: the kernel's boot id and a random id in `runtime_dir`, which is empty after a boot.
///
/// In a container, the kernel's id is that of the host if `/proc` was mounted again, as `ProtectProc=` in the
/// kafka-node unit does. Then a reboot would not be noticed and would be repeated (seen on systemd-nspawn). If the file
/// cannot be created, for example because a user without permission runs a command, only the kernel's id is used.
fn boot(runtime_dir: &Path) -> Result<String, String> {
    let kernel = boot_id().map_err(|error| error.to_string())?;
    let marker_file = runtime_dir.join(BOOT_MARKER);
    let read =
        || fs::read_to_string(&marker_file).ok().map(|marker| marker.trim().to_owned()).filter(|marker| is_id(marker));
    let marker = read().or_else(|| {
        let fresh = id(RANDOM).ok()?;
        // A link appears with its whole content, and never replaces an existing file.
        let draft = marker_file.with_extension(&fresh);
        let _ = as_owner_of(runtime_dir, || {
            let linked = fs::write(&draft, &fresh).and_then(|()| fs::hard_link(&draft, &marker_file));
            fs::remove_file(&draft).and(linked)
        });
        read() // the content of the file, also if another process created it first
    });
    Ok(marker.map_or_else(|| kernel.clone(), |marker| format!("{kernel}/{marker}")))
}

fn is_id(text: &str) -> bool {
    !text.is_empty() && text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

fn machine(files: &[&str]) -> Result<String, String> {
    let mut errors = Vec::new();
    let found = files.iter().find_map(|file| id(file).map_err(|error| errors.push(error)).ok());
    found.ok_or_else(|| {
        format!("this machine has no machine-id (create it with systemd-machine-id-setup): {}", errors.join("; "))
    })
}

/// A random value that no other process ever writes.
pub(crate) fn nonce() -> Result<String, String> {
    id(RANDOM)
}

fn id(path: &str) -> Result<String, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    let id = text.trim();
    // An image that has not booted yet contains "uninitialized", which would be the same on every machine.
    match is_id(id) {
        true => Ok(id.to_owned()),
        false => Err(format!("{path} does not contain an id")),
    }
}

/// The time by this machine's clock, as RFC 3339 in UTC. Only shown to people, never used in a calculation.
pub fn wall_clock() -> String {
    rfc3339(SystemTime::now())
}

/// What a node publishes about itself. `since` is when its state began, in milliseconds since 1970. Only the topic
/// needs it, because a node repeats its record there; a znode is written only when the state changes.
pub(crate) fn presence_json(identity: &NodeIdentity, presence: &Presence, since: Option<i64>) -> String {
    #[derive(Serialize)]
    struct Line<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        since: Option<i64>,
        #[serde(flatten)]
        identity: &'a NodeIdentity,
        #[serde(flatten)]
        presence: &'a Presence,
    }
    json::render(&Line { since, identity, presence })
}

/// The next record of this node in the topic. `previous` is its last record, with the time at which that was written.
/// If the state is the same, the new record keeps the time at which it began.
pub(crate) fn presence_record(identity: &NodeIdentity, presence: &Presence, previous: Option<(&str, i64)>) -> String {
    let since = previous.and_then(|(record, at)| {
        let TopicFields { since, facts } = json::parse(record.as_bytes(), "the presence").ok()?;
        (presence_json(identity, &Presence { facts, ..presence.clone() }, since) == record)
            .then_some(since.unwrap_or(at))
    });
    presence_json(identity, presence, since)
}

/// The fields that only presences in the topic have.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct TopicFields {
    /// When the state began, if that was before this record was written.
    pub since: Option<i64>,
    facts: Option<Box<NodeFacts>>,
}

/// The id of a new rolling restart or upgrade: the present time.
pub fn new_id() -> String {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    format!("{:x}", since.as_millis())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cluster::documents::presence::*;
    use crate::model::SessionId;

    #[test]
    fn all_that_ask_at_the_same_time_get_the_same_boot_id() {
        for _ in 0..100 {
            let (dir, together) = (tempfile::tempdir().expect("a directory"), std::sync::Barrier::new(2));
            let ask = || {
                together.wait();
                boot(dir.path()).expect("a boot id")
            };
            std::thread::scope(|scope| {
                let other = scope.spawn(ask);
                assert_eq!(ask(), other.join().expect("no panic"));
            });
        }
    }

    #[test]
    fn the_first_place_with_an_id_counts_and_none_is_said_in_words() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = |name: &str, text: &str| {
            let path = dir.path().join(name);
            fs::write(&path, text).expect("a file");
            path.display().to_string()
        };
        let none = dir.path().join("none").display().to_string();
        let (empty, unmade) = (file("empty", "\n"), file("unmade", "uninitialized\n"));
        let good = file("good", "0123456789abcdef0123456789abcdef\n");
        let found = machine(&[&none, &empty, &unmade, &good]);
        assert_eq!(found.as_deref(), Ok("0123456789abcdef0123456789abcdef"));
        let error = machine(&[&none, &unmade]).expect_err("no id");
        assert!(
            error.contains("no machine-id") && error.contains(&none) && error.contains("unmade does not contain an id"),
            "{error}"
        );
    }

    #[test]
    fn the_boot_of_this_machine_is_known() {
        assert_eq!(id(RANDOM).map(|id| id.len()), Ok(36));
        assert!(wall_clock().ends_with('Z') && wall_clock().len() == 20);
    }

    #[test]
    fn a_boot_is_the_same_until_its_mark_is_gone() {
        let run = tempfile::tempdir().expect("a directory");
        let first = boot(run.path()).expect("a boot");
        assert_eq!(boot(run.path()), Ok(first.clone()));
        fs::remove_file(run.path().join(BOOT_MARKER)).expect("the marker");
        let next = boot(run.path()).expect("a boot");
        assert!(next != first && next.starts_with(&boot_id().expect("the kernel's")), "{first} {next}");
        fs::write(run.path().join(BOOT_MARKER), "not an id\n").expect("written");
        assert_eq!(boot(run.path()), Ok(boot_id().expect("the kernel's")));
        assert_eq!(boot(Path::new("/nowhere")), Ok(boot_id().expect("the kernel's")));
    }

    fn identity() -> NodeIdentity {
        let text = |text: &str| text.to_owned();
        NodeIdentity {
            node: NodeName::new("kafkanode1"),
            machine: text("m1"),
            boot: text("b1"),
            life: text("7"),
            version: text("0.8.0"),
            config: text("00ff"),
        }
    }

    #[test]
    fn a_line_is_read_as_it_was_written() {
        let line = presence_json(
            &identity(),
            &Presence {
                healthy: false,
                status: "waits for \"kafkanode2\"\nand more".into(),
                powers_off: true,
                session: Some(SessionId(-7)),
                silent: vec![NodeName::new("kafkanode3")],
                is_steady: true,
                is_relapsing: true,
                watchdog_off: None,
                facts: None,
            },
            None,
        );
        let witness = witness(NodeName::new("kafkanode1"), line.as_bytes());
        assert_eq!((witness.session, witness.silent), (Some(SessionId(-7)), vec![NodeName::new("kafkanode3")]));
        assert!(!line.contains('\n'), "{line}");
        let present = parse(NodeName::new("kafkanode1"), line.as_bytes(), Duration::from_secs(3)).expect("a presence");
        assert_eq!((present.machine.as_str(), present.boot.as_str()), ("m1", "b1"));
        let seen = present.seen;
        assert_eq!((seen.healthy, seen.status.as_str()), (false, "waits for \"kafkanode2\"?and more"));
        assert!(seen.powers_off && seen.is_steady && seen.is_relapsing);
        assert_eq!((seen.version.as_str(), seen.config.as_str()), ("0.8.0", "00ff"));
    }

    #[test]
    fn what_is_not_understood_is_never_well() {
        for line in ["", "{", "[]", "null", r#"{"well":true}"#, r#"{"v":2,"well":true}"#, r#"{"v":1,"well":"true"}"#] {
            let error = parse(NodeName::new("kafkanode1"), line.as_bytes(), Duration::ZERO).expect_err(line);
            assert_eq!(
                error,
                "the state published by kafka-node on kafkanode1 cannot be parsed; check that all nodes run the same kafka-node release"
            );
        }
    }

    #[test]
    fn new_facts_do_not_reset_the_age_of_a_state_in_the_topic() {
        let presence = |healthy, free| {
            let facts = NodeFacts {
                kafka_release: Some("4.4.0".to_owned()),
                disk_free_percent: Some(free),
                ..NodeFacts::default()
            };
            Presence { healthy, facts: Some(Box::new(facts)), ..Presence::default() }
        };
        let since = |record: &str| json::parse::<TopicFields>(record.as_bytes(), "it").expect("a record").since;
        let facts = |record: &str| parse(identity().node, record.as_bytes(), Duration::ZERO).expect("a record").facts;
        let first = presence_record(&identity(), &Presence { facts: None, ..presence(true, 0) }, None);
        let second = presence_record(&identity(), &presence(true, 42), Some((&first, 100)));
        let third = presence_record(&identity(), &presence(true, 41), Some((&second, 200)));
        let unhealthy = presence_record(&identity(), &presence(false, 41), Some((&third, 300)));
        assert_eq!([&first, &second, &third, &unhealthy].map(|it| since(it)), [None, Some(100), Some(100), None]);
        assert_eq!((facts(&first), Some(Box::new(facts(&third)))), (NodeFacts::default(), presence(true, 41).facts));
    }
}
