//! Controllers and brokers of Kafka 4.4.0 without ZooKeeper, used by `client::kafka::quorum`: find the leader, report a
//! dead broker, find the leader after the old one died. The same cluster stores the documents that nodes share.
//!
//! Each JVM is the child of a shell that reads from a pipe, and only the test process has the other end. When the test
//! process ends for any reason, the pipe closes and the shell kills the JVM.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kafka_node::apply::document::ApplyDoc;
use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::keep_fenced::FenceKeeper;
use kafka_node::client::kafka::quorum::{Controller, ControllerOutcome, QuorumSeen, end_epoch, fence, probe};
use kafka_node::client::kafka::settings::{Alteration, Resource};
use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::cluster::store::Store;
use kafka_node::cluster::store::repair::Resettable;
use kafka_node::config;
use kafka_node::model::{
    ActionMode, BrokerId, FenceOutcome, LockSeen, NodeName, OffScope, Presence, SharedOutcome, SharedState, Switches,
    TOKEN_WITHHELD, TokenOutcome, WatchdogOff,
};
use kafka_node::upgrade::settings::apply;
use kafka_node::upgrade::stages::document::UpgradeDoc;

use crate::budget;
use crate::cluster::{JAVA_17, archives};
use crate::server_jvm::{START, provided};

const CLUSTER: &str = "kafka-node-test-quorum";
/// The same cluster for kafka-node, once broker 4 is dead.
const CONFIG: &str = r#"
[cluster]
id = "kafka-node-test-quorum"

[kafka]
advertised = "address"

[[node]]
name = "kafkanode1"
id = 1
address = "127.0.61.1"

[[node]]
name = "kafkanode2"
id = 2
address = "127.0.61.2"
roles = ["controller"]

[[node]]
name = "kafkanode3"
id = 3
address = "127.0.61.3"
roles = ["controller"]
"#;
const TOPIC: &str = "__kafka_node";
/// Three controllers, one of which is also a broker, and one more broker.
const ROLES: [&str; 4] = ["controller,broker", "controller", "controller", "broker"];
const VICTIM: i32 = 4;
const LIMIT: Duration = Duration::from_secs(5);
const SHELL: &str = r#""$@" </dev/null & pid=$!; read -r _; kill -9 $pid; wait $pid"#;

/// The shell, and the file with the JVM's output.
pub struct Jvm(Child, PathBuf);

impl Jvm {
    fn start(dir: &Path, id: usize) -> Jvm {
        let (data, file, roles) = (dir.join(id.to_string()), dir.join(format!("{id}.properties")), ROLES[id - 1]);
        fs::create_dir(&data).expect("its directory");
        let identity = format!("version=1\ncluster.id={CLUSTER}\nnode.id={id}\n");
        fs::write(data.join("meta.properties"), identity).expect("its identity");
        let listeners: Vec<String> =
            roles.split(',').map(|role| format!("{}://127.0.61.{id}:{}", role.to_uppercase(), port(role))).collect();
        // The controllers fence a dead broker when its session times out. The timeout is long here, so that only
        // kafka-node can be faster.
        let text = format!(
            "process.roles={roles}\nnode.id={id}\nlisteners={}\ncontroller.listener.names=CONTROLLER\n\
             listener.security.protocol.map=CONTROLLER:PLAINTEXT,BROKER:PLAINTEXT\ninter.broker.listener.name=BROKER\n\
             controller.quorum.voters=1@127.0.61.1:9093,2@127.0.61.2:9093,3@127.0.61.3:9093\nlog.dirs={}\n\
             log.cleaner.dedupe.buffer.size=10485760\nbroker.session.timeout.ms=60000\n",
            listeners.join(","),
            data.display()
        );
        fs::write(&file, text).expect("its configuration");
        Jvm::run("KAFKA_NODE_TEST_KAFKA_4_HOME", &file, log_of(dir, id))
    }

    /// Starts the release that this variable names, with the properties in `file` and its output in `path`.
    pub fn run(release: &str, file: &Path, path: PathBuf) -> Jvm {
        let log = fs::File::create(&path).expect("its log");
        let mut shell = Command::new("sh");
        shell.args(["-c", SHELL, "sh", &format!("{}/bin/java", provided(JAVA_17))]);
        shell.args(archives::option(JAVA_17, release));
        shell.args(["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlog4j2.level=INFO", "-cp"]);
        shell.arg(format!("{}/libs/*", provided(release))).arg("kafka.Kafka").arg(file);
        let errors = log.try_clone().expect("its log again");
        Jvm(shell.stdin(Stdio::piped()).stdout(log).stderr(errors).spawn().expect("a shell"), path)
    }
}

/// Kills with SIGKILL.
impl Drop for Jvm {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
        if std::thread::panicking() {
            let log = fs::read_to_string(&self.1).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            println!("{}:\n{}", self.1.display(), lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }
}

fn port(role: &str) -> u16 {
    if role == "broker" { 9092 } else { 9093 }
}

fn log_of(dir: &Path, id: usize) -> PathBuf {
    dir.join(format!("{id}.log"))
}

/// Polls until there is a result, and prints how long that took.
pub async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(seen) = look().await {
            println!("{what}: after {:.2} s", begun.elapsed().as_secs_f32());
            return seen;
        }
        assert!(begun.elapsed() < START, "not in {START:?}: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The leader's view, once it is ready and all other controllers follow it.
async fn led(controllers: &[Controller]) -> Option<QuorumSeen> {
    let (mut seen, mut followers) = (None, 0);
    for controller in controllers {
        match probe(controller, LIMIT).await {
            ControllerOutcome::Leads(quorum) => seen = Some(quorum),
            ControllerOutcome::Follows => followers += 1,
            _ => {}
        }
    }
    seen.filter(|quorum| followers + 1 == controllers.len() && quorum.high_watermark >= 0)
}

async fn brokers() -> Vec<i32> {
    let seen = BrokerClient::new("127.0.61.1:9092".into()).metadata(Some(&[]), LIMIT).await;
    seen.map(|seen| seen.brokers.keys().map(|broker| broker.0).collect()).unwrap_or_default()
}

/// The broker sends a heartbeat every 2 s, and each one unfences it.
async fn a_running_broker_is_kept_fenced(dir: &Path, controllers: &[Controller], epoch: i64) {
    let keeper = FenceKeeper::default();
    let keep = |time| keeper.keep(controllers, BrokerId(VICTIM), epoch, time);
    let fencings = |id| {
        let log = fs::read_to_string(log_of(dir, id)).expect("a controller's log");
        log.matches("Unfenced broker 4 has requested and been granted fencing").count()
    };
    let watch = async {
        until("three fencings", async || ((1..=3).map(fencings).sum::<usize>() >= 3).then_some(())).await;
        until("it is fenced", async || (brokers().await == [1]).then_some(())).await;
        keep(Duration::ZERO).await;
    };
    tokio::join!(keep(START), watch);
    until("it is back", async || (brokers().await == [1, VICTIM]).then_some(())).await;
}

async fn exchange(store: &Store, node: &NodeName) -> SharedState {
    let text = |text: &str| text.to_owned();
    let me = NodeIdentity {
        node: node.clone(),
        machine: text("m1"),
        boot: text("b"),
        life: text("7"),
        version: text("0.8.0"),
        config: text("c"),
    };
    match store.exchange::<UpgradeDoc, ApplyDoc>(&me, &Presence::default(), LIMIT).await {
        SharedOutcome::Seen(state) => state,
        SharedOutcome::Unread(reason) => panic!("{reason}"),
    }
}

/// The same with znodes is in `tests/kafka/zookeeper`.
async fn documents_are_shared_in_a_topic() {
    let nodes = ["kafkanode1", "kafkanode2"].map(NodeName::new);
    let store = |node: &NodeName| Store::of(&crate::keyed::config(CONFIG, node.as_str()));
    let [one, two] = nodes.each_ref().map(store);
    let [first, second] = &nodes;
    // The first request creates the topic.
    assert_eq!(one.take_token(first, "it hangs", 4 * LIMIT).await, TokenOutcome::Held);
    assert_eq!(one.take_token(first, "it hangs", LIMIT).await, TokenOutcome::Held, "again");
    let taken = TokenOutcome::Taken("kafkanode1".to_owned());
    assert_eq!(two.take_token(second, "it hangs too", LIMIT).await, taken);
    assert_eq!(two.release_token(second, LIMIT).await, Ok(()));
    assert_eq!(two.take_token(second, "it hangs too", LIMIT).await, taken, "only its holder releases it");
    assert_eq!(one.release_token(first, LIMIT).await, Ok(()));
    assert_eq!(two.take_token(second, "it hangs too", LIMIT).await, TokenOutcome::Held);

    let (by, because, since) = ("ops".to_owned(), "peak".to_owned(), "2026-01-01T00:00:00Z".to_owned());
    let off = Some(WatchdogOff { by, because, since, until: None, scope: OffScope::Cluster });
    assert_eq!(one.set_watchdog(off.clone(), &Switches::default(), LIMIT).await, Ok(()));
    assert_eq!(exchange(&two, second).await.watchdog_off, off.map(Box::new));
    assert_eq!(one.take_token(first, "it hangs", LIMIT).await, TokenOutcome::Taken(TOKEN_WITHHELD.to_owned()));
    assert_eq!(one.set_watchdog(None, &Switches::default(), LIMIT).await, Ok(()));
    assert_eq!(exchange(&two, second).await.watchdog_off, None);

    assert_eq!(one.withdraw_cluster_stop(LIMIT).await, Ok(false));
    let mut numbers = Vec::new();
    for because in ["rack moves", "again"] {
        let words = one.order_cluster_stop("ops", because, LIMIT).await.expect("an order");
        let order = exchange(&two, second).await.cluster_stop.expect("an order");
        assert_eq!(order.text, words);
        numbers.push(order.number);
    }
    assert!(numbers[0] < numbers[1], "{numbers:?}");
    assert_eq!(one.withdraw_cluster_stop(LIMIT).await, Ok(true));
    assert_eq!(exchange(&two, second).await.cluster_stop, None);

    // The records are those of release 0.1.0, and one that it writes is understood.
    let mut client = BrokerClient::new("127.0.61.1:9092".into());
    let log = client.fetch(TOPIC, 0, 0, Duration::ZERO, LIMIT).await.expect("the log").records;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (_, (_, token)) =
        log.iter().rfind(|(_, (key, _))| key.starts_with(b"/kafka-node/restart/4/")).expect("a token");
    assert!(text(token).starts_with(r#"{"node":"kafkanode2","reason":"it hangs too","since":"#), "{}", text(token));
    let lock = br#"{"holders":[{"boot":"b","by":"kafka-node","machine":"m1","node":"kafkanode1","reason":"reboot","roll":"","since":""}],"slots":1,"v":1}"#;
    let record = (b"/kafka-node/lock/1/0f".to_vec(), lock.to_vec());
    client.produce(TOPIC, 0, &[record], LIMIT).await.expect("a lock");
    assert_eq!(exchange(&one, first).await.lock, LockSeen::Ours);
    assert_eq!(exchange(&two, second).await.lock, LockSeen::Theirs);
    let present = one.presences(LIMIT).await.expect("an answer");
    assert_eq!(present.into_iter().flatten().map(|present| present.node).collect::<Vec<_>>(), nodes);

    let damaged = (b"/kafka-node/lock/2/0f".to_vec(), b"x".to_vec());
    client.produce(TOPIC, 0, &[damaged], LIMIT).await.expect("a damaged lock");
    let shared = exchange(&one, first).await;
    assert_eq!((shared.lock, shared.damaged.len()), (LockSeen::Theirs, 1));
    assert_eq!(
        one.reset::<UpgradeDoc>(Resettable::Lock, "ops", "a test", LIMIT).await.expect("a reset").content,
        "\"x\""
    );
    assert_eq!(exchange(&two, second).await.lock, LockSeen::Free);
    assert_eq!(exchange(&two, second).await.witnesses.iter().map(|it| &it.node).collect::<Vec<_>>(), [first]);

    // The topic of 0.3.0, with a setting of an operator.
    let resource = Resource::Topic(TOPIC.to_owned());
    let values = [("segment.bytes", None), ("delete.retention.ms", Some("5".to_owned()))].into();
    client.alter(&[Alteration { resource: resource.clone(), values }], LIMIT).await.expect("changed");
    let mut stored = async |segment: Option<&str>| {
        let levels = client.settings(std::slice::from_ref(&resource), &[], LIMIT).await.ok()?.pop()?;
        Some(levels.topic).filter(|stored| stored.get("segment.bytes").map(String::as_str) == segment)
    };
    until("no segment.bytes", async || stored(None).await).await;
    // The broker learns of changes in their order, so this later one shows that there was none before.
    one.maintain(ActionMode::Reports, LIMIT).await;
    let later = Alteration { resource: resource.clone(), values: [("flush.ms", Some("7".to_owned()))].into() };
    BrokerClient::new("127.0.61.1:9092".into()).alter(&[later], LIMIT).await.expect("changed");
    until("no segment.bytes while the watchdog is off", async || stored(None).await?.remove("flush.ms")).await;
    one.maintain(ActionMode::Acts, LIMIT).await;
    let corrected = until("small segments", async || stored(Some("1048576")).await).await;
    assert_eq!([&corrected["delete.retention.ms"], &corrected["flush.messages"]], ["5", "1"]);

    // A reader forgets what it has read of a deleted topic, whether the new one is shorter or longer.
    for records in [0, 500] {
        one.order_cluster_stop("ops", "a test", LIMIT).await.expect("an order");
        assert!(exchange(&two, second).await.cluster_stop.is_some());
        client.delete_topic(TOPIC, LIMIT).await.expect("deleted");
        until("no topic", async || client.partitions(TOPIC, LIMIT).await.ok()?.is_none().then_some(())).await;
        assert_eq!(store(first).withdraw_cluster_stop(4 * LIMIT).await, Ok(false));
        client.produce(TOPIC, 0, &vec![(b".now".to_vec(), Vec::new()); records + 1], LIMIT).await.expect("written");
        until("presences", async || store(first).presences(LIMIT).await.ok()).await;
        assert_eq!(exchange(&two, second).await.cluster_stop, None, "{records} records");
    }
}

#[test]
fn a_killed_broker_is_fenced_and_a_killed_leader_succeeded_at_once() {
    budget::take(6, 40);
    let dir = tempfile::Builder::new().prefix("kafka-node-test-").tempdir().expect("a temporary directory");
    let mut jvms: Vec<Option<Jvm>> = (1..=ROLES.len()).map(|id| Some(Jvm::start(dir.path(), id))).collect();
    let mut controllers: Vec<Controller> =
        (1..=3).map(|id| Controller::plain(id, format!("127.0.61.{id}:9093"))).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let quorum = until("a leader whom all follow", async || {
            led(&controllers).await.filter(|quorum| quorum.voters.iter().all(|voter| voter.caught_up_ago.is_some()))
        });
        assert_eq!(quorum.await.voters.len(), 3);
        until("two brokers", async || (brokers().await == [1, VICTIM]).then_some(())).await;
        let log = fs::read_to_string(log_of(dir.path(), 4)).expect("its log");
        let (_, epoch) = log.split_once("Successfully registered broker 4 with broker epoch ").expect("its epoch");
        let epoch: i64 = epoch.split_whitespace().next().and_then(|word| word.parse().ok()).expect("a number");

        assert_eq!(fence(&controllers, BrokerId(VICTIM), epoch + 1, LIMIT).await, FenceOutcome::AlreadyClosed);
        assert_eq!(brokers().await, [1, VICTIM], "another life's epoch fences nobody");
        a_running_broker_is_kept_fenced(dir.path(), &controllers, epoch).await;
        jvms[3] = None;
        let killed = Instant::now();
        assert_eq!(fence(&controllers, BrokerId(VICTIM), epoch, LIMIT).await, FenceOutcome::Closed);
        until("one broker", async || (brokers().await == [1]).then_some(())).await;
        println!("fenced and known {:.2} s after its death", killed.elapsed().as_secs_f32());

        documents_are_shared_in_a_topic().await;

        let config = config::read(&[("test".to_owned(), CONFIG)], Some("kafkanode1"), &[]).expect("a configuration");
        let stored = apply::read(&config, LIMIT).await.expect("the settings");
        assert_eq!((stored.strangers, stored.is_before_4), ([BrokerId(VICTIM)].into(), false));

        let quorum = led(&controllers).await.expect("a leader still");
        jvms[quorum.leader as usize - 1] = None;
        assert_eq!(end_epoch(&controllers, CLUSTER, quorum.leader, quorum.epoch, LIMIT).await, Ok(()));
        controllers.retain(|controller| controller.id != quorum.leader);
        let next = until("another leader", async || led(&controllers).await).await;
        assert!(next.leader != quorum.leader && next.epoch > quorum.epoch, "{next:?} after {quorum:?}");
    });
}
