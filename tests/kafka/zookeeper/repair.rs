//! Damaged shared documents: each disables only what depends on it, and a command repairs it.

use std::process::Command;

use kafka_node::apply::document::ApplyDoc;
use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::cluster::documents::roll::RollDoc;
use kafka_node::cluster::store::repair::Resettable;
use kafka_node::cluster::store::{Store, StoreError};
use kafka_node::model::{
    LockSeen, NodeName, Presence, Release, RollTask, RollVerb, SharedOutcome, SharedState, TokenOutcome,
};
use kafka_node::upgrade::stages::document::{Upgrade, UpgradeDoc};
use zookeeper_client::{Acls, CreateMode};

use super::ensemble::{LIMIT, Room};
use super::lock::{LOCK, identity};

const ROLL: &str = "/kafka-node/roll";
const UPGRADE: &str = "/kafka-node/upgrade";
pub const ORDER: &str = "/kafka-node/power-down";

/// Writes a znode as another program would.
pub async fn overwrite(room: &Room, path: &str, content: &[u8]) {
    room.hand.mkdir(path, &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.expect("the znode");
    room.hand.set_data(path, content, None).await.expect("its content");
}

pub async fn seen(store: &Store, identity: &NodeIdentity) -> SharedState {
    match store.exchange::<UpgradeDoc, ApplyDoc>(identity, &Presence::default(), LIMIT).await {
        SharedOutcome::Seen(shared) => shared,
        SharedOutcome::Unread(reason) => panic!("unread: {reason}"),
    }
}

/// The machine of kafkanode1, on which no supervisor runs.
pub struct Machine(tempfile::TempDir);

impl Machine {
    pub fn new(room: &Room) -> Machine {
        let dir = tempfile::tempdir().expect("a directory");
        let node = |n| format!("[[node]]\nname = \"kafkanode{n}\"\nid = {n}\naddress = \"127.0.98.1{n}\"\n");
        let (at, connect) = (dir.path().display(), room.connect_string());
        let text = format!(
            "{}{}[zookeeper]\nconnect = \"{connect}\"\n\
             [paths]\nruntime_dir = \"{at}/run\"\nstate_dir = \"{at}/state\"\nallow_temporary = true\n",
            node(1),
            node(2)
        );
        std::fs::write(dir.path().join("kafka-node.toml"), text).expect("the configuration");
        crate::keyed::copy_key_beside(&dir.path().join("kafka-node.toml"));
        Machine(dir)
    }

    pub fn key(&self) -> std::path::PathBuf {
        self.0.path().join("cluster.key")
    }

    /// Runs a command, and checks its exit code and its output.
    #[track_caller]
    pub fn check(&self, line: &str, code: i32, expected: &[&str]) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
        command.env_clear().env("USER", "ada").env("KAFKA_NODE_CONFIG", self.0.path().join("kafka-node.toml"));
        let output = command.args(["--node", "kafkanode1"]).args(line.split(' ')).output().expect("the binary runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        expected.iter().for_each(|words| assert!(text.contains(words), "{line}: {words:?} is not in\n{text}"));
    }
}

fn roll(id: &str) -> RollDoc {
    RollDoc::plan(id, RollVerb::Restart, "ops", "", "2026-01-01T00:00:00Z", vec![NodeName::new("kafkanode1")])
}

fn release(kafka: &str) -> Release {
    Release { kafka: kafka.to_owned(), protocol: Some("2.6".to_owned()), migration: None }
}

#[tokio::test]
async fn a_damaged_document_disables_only_what_depends_on_it() {
    for (name, path, command) in [
        ("lock", LOCK, "lock reset --because TEXT"),
        ("roll", ROLL, "roll reset --because TEXT"),
        ("upgrade", UPGRADE, "upgrade reset --because TEXT"),
        ("order", ORDER, "stop --cluster --withdraw"),
    ] {
        let room = Room::new(&format!("damaged-{name}")).await;
        let (store, machine) = (room.store(), Machine::new(&room));
        store.begin_roll(roll("r1"), LIMIT).await.expect("a roll");
        store.order_cluster_stop("ops", "rack moves", LIMIT).await.expect("an order");
        overwrite(&room, path, b"x\xff\x1b").await;
        let shared = seen(&store, &identity(1)).await;
        assert_eq!(shared.lock, if path == LOCK { LockSeen::Theirs } else { LockSeen::Free }, "{name}");
        assert_eq!(shared.roll == RollTask::Rest, path == ROLL, "{name}");
        assert_eq!(shared.cluster_stop.is_none(), path == ORDER, "{name}");
        assert!(
            matches!(&shared.damaged[..], [text] if text.starts_with(path) && text.ends_with(command)),
            "{shared:?}"
        );
        machine.check(command, 0, &["was reset by ada on kafkanode1", "is not JSON", r#"content: "x\xff\x1b""#]);
        assert_eq!(seen(&store, &identity(1)).await.damaged, [""; 0], "{name}");
    }
}

#[tokio::test]
async fn the_safety_check_names_the_repair_and_the_cluster_works_after_it() {
    let room = Room::new("damaged-check").await;
    let (store, machine) = (room.store(), Machine::new(&room));
    for path in [LOCK, ROLL, ORDER] {
        overwrite(&room, path, b"x").await;
    }
    machine.check(
        "can-reboot",
        1,
        &["kafka-node lock reset --because", "note: document-damaged: /kafka-node/power-down"],
    );
    machine.check("lock reset --because=", 2, &["needs a reason"]);
    machine.check("lock reset --because typo", 0, &["because: typo"]);
    machine.check("roll reset --because typo", 0, &["no rolling restart is in progress"]);
    machine.check("roll status", 1, &["aborted by ada"]);
    assert_eq!(store.take_lock(&identity(2), "reboot", "", LIMIT).await, TokenOutcome::Held);
    assert_eq!(store.begin_roll(roll("r2"), LIMIT).await, Ok(()));
}

#[tokio::test]
async fn a_reset_refuses_what_is_intact_or_of_a_later_release() {
    let room = Room::new("reset-refused").await;
    let store = room.store();
    let refused = async |which, words: &str| {
        let result = store.reset::<UpgradeDoc>(which, "ops", "a test", LIMIT).await;
        assert!(matches!(&result, Err(StoreError::Refused(text)) if text.contains(words)), "{which}: {result:?}");
    };
    assert_eq!(store.take_lock(&identity(1), "reboot", "", LIMIT).await, TokenOutcome::Held);
    let all = [
        (Resettable::Lock, LOCK),
        (Resettable::Roll, ROLL),
        (Resettable::Upgrade, UPGRADE),
        (Resettable::ClusterStop, ORDER),
    ];
    for (which, _) in all {
        refused(which, "is not damaged").await;
    }
    for (which, path) in all {
        overwrite(&room, path, br#"{"v":9}"#).await;
        refused(which, "a later kafka-node").await;
        assert_eq!(room.hand.get_data(path).await.expect("the znode").0, br#"{"v":9}"#);
    }
    // A later release can also add a value without a new format version.
    overwrite(&room, ROLL, roll("r1").render().replace("\"restart\"", "\"repaint\"").as_bytes()).await;
    let later = room.store();
    seen(&later, &NodeIdentity { version: "99.0.0".to_owned(), ..identity(2) }).await;
    refused(Resettable::Roll, "kafkanode2 runs the later kafka-node 99.0.0").await;
}

#[tokio::test]
async fn an_upgrade_does_not_continue_without_the_progress_of_its_stage() {
    let room = Room::new("reset-upgrade").await;
    let store = room.store();
    let planned = Upgrade::plan(release("3.9.1"), vec![("kafkanode1".to_owned(), release("2.6.0"))], false, 0);
    let upgrade = planned.started("u1", "", "");
    let start = |_: &UpgradeDoc| Ok(UpgradeDoc { check: None, upgrade: Some(upgrade.clone()) });
    store.edit::<UpgradeDoc>(LIMIT, start).await.expect("an upgrade");
    assert!(seen(&store, &identity(1)).await.upgrade.is_some());
    overwrite(&room, ROLL, b"x").await;
    assert_eq!(seen(&store, &identity(1)).await.upgrade, None);
    assert!(store.reset::<UpgradeDoc>(Resettable::Roll, "ops", "a test", LIMIT).await.expect("a reset").aborts_upgrade);
    assert_eq!(seen(&store, &identity(1)).await.upgrade, None);

    let stage = roll("u2.1").with_releases(&[(NodeName::new("kafkanode1"), release("3.9.1"))]);
    store.begin_roll(stage, LIMIT).await.expect("a roll");
    overwrite(&room, UPGRADE, b"x").await;
    let machine = Machine::new(&room);
    machine.check("upgrade reset --because typo", 1, &["nothing was changed", "kafka-node roll abort"]);
    machine.check("roll abort", 0, &[]);
    machine.check("upgrade reset --because typo", 0, &["every node keeps its release"]);
}
