//! Three brokers of Kafka 2.6.0 or 4.4.0: moves are aborted, a broker and a log directory are drained, and the broker
//! is removed.

mod obstacles;

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Child;
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use kafka_node::client::kafka::settings::{Alteration, Resource, Settings};
use kafka_node::cluster::store::Store;
use kafka_node::config::Config;
use kafka_node::membership::moves::{
    Effect, Key, Mode, Mover, Moving, Observed, Round, RoundTiming, Scope, forget_broker, observe,
};
use kafka_node::membership::placement::Goal;
use kafka_node::model::{BrokerId, Moment};

use crate::budget;
use crate::builder::read;
use crate::quorum::{Jvm, until};
use crate::server_jvm;

const LIMIT: Duration = Duration::from_secs(20);
const CLUSTER: &str = "kafka-node-test-moving";
const LEAVING: BrokerId = BrokerId(3);
/// In bytes a second. A partition has 2 MB, so no move ends at the slow rate.
const SLOW: u64 = 1000;
const FAST: u64 = 50_000_000;

struct Cluster<'a> {
    net: &'a str,
    dir: &'a Path,
    config: Config,
    store: Store,
    moving: Moving,
}

impl<'a> Cluster<'a> {
    fn new(net: &'a str, dir: &'a Path, head: &str, first_roles: &str) -> Cluster<'a> {
        let node = |id, roles| {
            format!("[[node]]\nname = \"n{id}\"\nid = {id}\naddress = \"{net}.{id}\"\nroles = [{roles}\"kafka\"]\n")
        };
        let nodes = [node(1, first_roles), node(2, ""), node(3, "")].concat();
        let config = read("n1", &format!("{head}\n[kafka]\nadvertised = \"address\"\n{nodes}"));
        Cluster { net, dir, store: Store::of(&config), config, moving: Moving::default() }
    }

    fn log_dirs(&self, id: i32) -> [String; 2] {
        ["a", "b"].map(|name| format!("{}/{id}{name}", self.dir.display()))
    }

    fn start(&self, release: &str, id: i32, properties: &str) -> Jvm {
        let (file, net) = (self.dir.join(format!("{id}.properties")), self.net);
        let text = format!(
            "{properties}advertised.listeners=PLAINTEXT://{net}.{id}:9092\nlog.dirs={}\nlog.cleaner.enable=false\n\
             log.cleaner.dedupe.buffer.size=10485760\nreplica.fetch.max.bytes=65536\nmessage.max.bytes=65536\n",
            self.log_dirs(id).join(",")
        );
        fs::write(&file, text).expect("its configuration");
        Jvm::run(release, &file, self.dir.join(format!("{id}.log")))
    }

    fn client(&self, id: BrokerId) -> BrokerClient {
        BrokerClient::new(format!("{}.{}:9092", self.net, id.0))
    }

    async fn observed(&self, what: &str, fact: impl Fn(&Observed) -> bool) -> Observed {
        until(what, async || observe(&self.config, &self.store, LIMIT).await.ok().filter(&fact)).await
    }

    /// Does rounds as a new process would, until `is_reached`. An error counts as a wait.
    async fn drive(&mut self, goal: &Goal, rate: u64, mode: Mode, is_reached: impl Fn(&Round, &Observed) -> bool) {
        let (mut last, mut mover) = (String::new(), Mover::default());
        let round = async || {
            // A new pace plans whenever that can help.
            let scope = RoundTiming::default().scope(Moment::from_origin(Duration::ZERO), None, mode, &self.moving);
            let (config, store) = (&self.config, &self.store);
            let round = async {
                let decision = mover.look((config, store), goal, rate, mode, &self.moving, scope).await?;
                for effect in decision.effects {
                    match effect {
                        Effect::Save(moving) => self.moving = *moving,
                        effect => mover.perform(config, store, effect).await?,
                    }
                }
                self.moving = decision.moving;
                Ok::<_, String>(decision.round)
            }
            .await;
            let text = format!("{round:?}: {:?} {:?}", self.moving.batch, self.moving.saved);
            if std::mem::replace(&mut last, text) != last {
                println!("{last}");
            }
            is_reached(&round.unwrap_or_else(Round::Waits), &observe(config, store, LIMIT).await.ok()?).then_some(())
        };
        until(&format!("{mode:?} of {goal:?}"), round).await;
    }

    async fn settings(&self, id: i32, resource: Resource) -> Settings {
        let (keys, is_topic) = (Key::ALL.map(Key::name), matches!(resource, Resource::Topic(_)));
        if self.config.uses_zookeeper() && !is_topic {
            let client = zookeeper_client::Client::connect(&format!("{}.1:2181", self.net)).await.expect("a session");
            let Ok((data, _)) = client.get_data(&format!("/config/brokers/{id}")).await else { return Settings::new() };
            let znode: serde_json::Value = serde_json::from_slice(&data).expect("JSON");
            return serde_json::from_value(znode["config"].clone()).expect("settings");
        }
        let levels = self.client(BrokerId(id)).settings(&[resource], &keys, LIMIT).await.expect("settings").remove(0);
        let mut settings = if is_topic { levels.topic } else { levels.broker };
        // A cordon that was removed stays as an empty list.
        settings.retain(|key, value| key != Key::Cordon.name() || !value.is_empty());
        settings
    }

    /// The settings of the topic and of the brokers that stay.
    async fn all_settings(&self) -> [Settings; 3] {
        let of_broker = async |id| self.settings(id, Resource::Broker(BrokerId(id))).await;
        [self.settings(1, Resource::Topic("t".into())).await, of_broker(1).await, of_broker(2).await]
    }

    /// Fills a topic, and sets throttles as an operator. Returns them.
    async fn prepare(&self) -> [Settings; 3] {
        self.observed("three brokers", |it| it.layout.brokers.values().all(|broker| broker.is_up)).await;
        let topic = NewTopic {
            name: "t",
            partitions: 6,
            replicas: 2,
            configs: &[("leader.replication.throttled.replicas", "9:9")],
        };
        let mut first = self.client(BrokerId(1));
        let controller = until("a controller", async || first.metadata(Some(&[]), LIMIT).await.ok()?.controller).await;
        self.client(controller).create_topic(&topic, LIMIT).await.expect("a topic");
        let values = [(Key::LeaderRate.name(), Some("777000000".to_owned()))].into();
        first.alter(&[Alteration { resource: Resource::Broker(BrokerId(1)), values }], LIMIT).await.expect("a rate");
        let is_led = |it: &Observed| {
            it.layout.partitions.iter().filter(|it| it.topic == "t" && it.leader.is_some()).count() == 6
        };
        for partition in self.observed("leaders", is_led).await.layout.partitions.iter().filter(|it| it.topic == "t") {
            let (mut leader, record) = (self.client(partition.replicas[0]), [(vec![1], vec![7; 50_000])]);
            until("a write", async || leader.produce("t", partition.index, &record, LIMIT).await.ok()).await;
            for _ in 0..40 {
                leader.produce("t", partition.index, &record, LIMIT).await.expect("a record");
            }
        }
        let are_set = |settings: &[Settings; 3]| settings.each_ref().map(Settings::len) == [1, 1, 0];
        until("the operator's throttles", async || Some(self.all_settings().await).filter(are_set)).await
    }

    async fn abort_and_drain(&mut self) {
        let theirs = self.prepare().await;
        let before = self.observed("the layout", |_| true).await;
        let places = |it: &Observed| {
            let directories = it.layout.brokers.values().flat_map(|broker| &broker.directories);
            let logs: Vec<_> = directories.map(|it| (it.path.clone(), it.partitions.clone())).collect();
            (logs, it.layout.partitions.iter().map(|it| it.replicas.clone()).collect::<Vec<_>>())
        };
        let removed = vec![(BrokerId(1), self.log_dirs(1)[1].clone())];
        let is_done = |round: &Round, _: &Observed| *round == Round::Done;
        let drain = Goal { drain: vec![LEAVING], ..Goal::default() };
        for goal in [drain.clone(), Goal { directories: removed.clone(), ..Goal::default() }] {
            self.drive(&goal, SLOW, Mode::Run, |_, observed| observed.is_reassigning()).await;
            assert_ne!(self.all_settings().await, theirs);
            self.drive(&goal, SLOW, Mode::Abort, is_done).await;
            assert!(self.moving.is_clean(), "{:?}", self.moving);
            assert_eq!(self.all_settings().await, theirs);
            self.observed("the old layout", |it| !it.is_reassigning() && places(it) == places(&before)).await;
        }
        let goal = Goal { directories: removed, ..drain };
        self.drive(&goal, SLOW, Mode::Run, |_, observed| observed.is_reassigning()).await;
        self.drive(&goal, FAST, Mode::Run, is_done).await;
        assert_eq!(self.all_settings().await, theirs);
        let after = self.observed("the new layout", |_| true).await.layout;
        for partition in after.partitions.iter().filter(|it| it.topic == "t") {
            assert!(partition.replicas.len() == 2 && !partition.replicas.contains(&LEAVING), "{partition:?}");
            assert!(partition.bytes > 2_000_000 && partition.leader == Some(partition.replicas[0]), "{partition:?}");
        }
        let directories = &after.brokers[&BrokerId(1)].directories;
        assert!(directories.iter().all(|it| it.partitions.is_empty() == it.path.ends_with("1b")), "{directories:?}");
        assert_eq!(self.forget().await, Err("broker 3 is still running".to_owned()));
    }

    /// Kafka 2.6 gives up a copy between directories that is still empty when its partition gets a new leader epoch.
    async fn drain_a_directory_across_an_epoch(&mut self) {
        let goal = Goal { directories: vec![(BrokerId(1), self.log_dirs(1)[0].clone())], ..Goal::default() };
        // At this rate all six partitions are in one batch. The broker copies two at a time, so the others stay empty.
        self.drive(&goal, 50 * SLOW, Mode::Run, |_, it| it.future_logs.len() > 2).await;
        let partitions = self.observed("the layout", |_| true).await.layout.partitions;
        let same = Vec::from_iter(partitions.into_iter().map(|it| ((it.topic, it.index), Some(it.replicas))));
        let metadata = self.client(BrokerId(1)).metadata(Some(&[]), LIMIT).await.expect("metadata");
        self.client(metadata.controller.expect("a controller")).reassign(&same, LIMIT).await.expect("new epochs");
        self.drive(&goal, FAST, Mode::Run, |round, _| *round == Round::Done).await;
        let after = self.observed("the new layout", |_| true).await.layout;
        let directories = &after.brokers[&BrokerId(1)].directories;
        assert!(directories.iter().all(|it| it.partitions.is_empty() == it.path.ends_with("1a")), "{directories:?}");
    }

    /// The worker has booted with a file that lacks the broker which receives the copies.
    async fn pause_with_a_wrong_file(&self, fill: &Goal) {
        let (mut config, mut mover) = (self.config.clone(), Mover::default());
        config.nodes.retain(|node| node.broker != LEAVING);
        let look =
            async || mover.look((&config, &self.store), fill, SLOW, Mode::Pause, &self.moving, Scope::Batch).await.ok();
        let effects = until("a round", look).await.effects;
        assert!(!effects.iter().any(|it| matches!(it, Effect::Reassign(_))), "{effects:?}");
    }

    /// A copy of a partition with one replica and `min.insync.replicas=2` blocks its writes, so a drain waits.
    async fn drain_below_min_insync(&mut self) {
        let mut client = self.client(BrokerId(1));
        let topic = NewTopic { name: "u", partitions: 1, replicas: 1, configs: &[("min.insync.replicas", "2")] };
        client.create_topic(&topic, LIMIT).await.expect("a topic");
        let holder = until("a leader", async || client.partitions("u", LIMIT).await.ok()??.first()?.leader).await;
        let (mut leader, record) = (self.client(holder), [(vec![1], vec![7])]);
        until("a write", async || leader.produce("u", 0, &record, LIMIT).await.ok()).await;
        let drain = Goal { drain: vec![holder], ..Goal::default() };
        let text = "u-0 cannot move: the topic has fewer replicas";
        self.drive(&drain, FAST, Mode::Run, |round, _| matches!(round, Round::Waits(why) if why.contains(text))).await;
    }

    async fn forget(&mut self) -> Result<(), String> {
        forget_broker(&self.config, &self.store, LEAVING, &mut self.moving).await
    }
}

/// In memory, because no replica moves to a disk that is nearly full.
pub fn directory() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("kafka-node-test-").tempdir_in("/dev/shm").expect("a temporary directory")
}

struct ZooKeeper(Child);

impl Drop for ZooKeeper {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

/// The brokers get `more` properties.
fn with_zookeeper<'a>(net: &'a str, dir: &'a Path, more: &str) -> (ZooKeeper, Cluster<'a>, Vec<Jvm>) {
    budget::take(6, 80);
    let file = dir.join("zoo.cfg");
    let text =
        format!("dataDir={}/zk\nclientPort=2181\nclientPortAddress={net}.1\nadmin.enableServer=false\n", dir.display());
    fs::write(&file, text).expect("zoo.cfg");
    let main = ["org.apache.zookeeper.server.ZooKeeperServerMain", &file.display().to_string()];
    let listens = || TcpStream::connect(format!("{net}.1:2181")).is_ok();
    let zookeeper = ZooKeeper(server_jvm::start((dir, false), "zookeeper", &["-Xmx64m"], &main, listens));
    let cluster = Cluster::new(net, dir, "", "\"zookeeper\", ");
    let start = |id| {
        let text = format!(
            "broker.id={id}\nlisteners=PLAINTEXT://{net}.{id}:9092\nzookeeper.connect={net}.1:2181\n\
             zookeeper.session.timeout.ms=6000\nzookeeper.connection.timeout.ms=60000\n{more}"
        );
        cluster.start("KAFKA_NODE_TEST_KAFKA_HOME", id, &text)
    };
    let jvms = Vec::from([1, 2, 3].map(start));
    (zookeeper, cluster, jvms)
}

#[tokio::test]
async fn replicas_move_with_zookeeper() {
    let (dir, net) = (directory(), "127.0.67");
    let (_zookeeper, mut cluster, mut jvms) = with_zookeeper(net, dir.path(), "");
    cluster.abort_and_drain().await;
    cluster.drain_a_directory_across_an_epoch().await;

    // The broker dies with a throttle of kafka-node.
    let fill = Goal { fill: vec![LEAVING], ..Goal::default() };
    cluster.drive(&fill, SLOW, Mode::Run, |_, observed| observed.is_reassigning()).await;
    assert_eq!(cluster.settings(3, Resource::Broker(LEAVING)).await.len(), 2);
    cluster.pause_with_a_wrong_file(&fill).await;
    drop(jvms.pop());
    cluster.observed("two brokers", |it| !it.layout.brokers[&LEAVING].is_up).await;
    let waits = Round::Waits("broker 3 is down, so its settings cannot be restored yet".to_owned());
    cluster.drive(&fill, SLOW, Mode::Abort, |round, _| *round == waits).await;
    cluster.forget().await.expect("no replica");
    cluster.drive(&fill, SLOW, Mode::Abort, |round, _| *round == Round::Done).await;
    assert_eq!(cluster.settings(3, Resource::Broker(LEAVING)).await, Settings::new());
}

mod variants {
    use super::*;

    #[tokio::test]
    async fn replicas_move_with_kraft() {
        budget::take(6, 80);
        let (dir, net) = (directory(), "127.0.68");
        let mut cluster = Cluster::new(net, dir.path(), &format!("[cluster]\nid = \"{CLUSTER}\""), "\"controller\", ");
        for (id, path) in (1..=3).flat_map(|id| cluster.log_dirs(id).map(|path| (id, path))) {
            fs::create_dir(&path).expect("a log directory");
            let identity = format!("version=1\ncluster.id={CLUSTER}\nnode.id={id}\n");
            fs::write(format!("{path}/meta.properties"), identity).expect("its identity");
        }
        let start = |cluster: &Cluster, id| {
            let (roles, more) =
                if id == 1 { (",controller", format!(",CONTROLLER://{net}.1:9093")) } else { Default::default() };
            let text = format!(
                "process.roles=broker{roles}\nnode.id={id}\nlisteners=PLAINTEXT://{net}.{id}:9092{more}\n\
                 controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{net}.1:9093\n\
                 broker.session.timeout.ms=5000\nbroker.heartbeat.interval.ms=500\n"
            );
            cluster.start("KAFKA_NODE_TEST_KAFKA_4_HOME", id, &text)
        };
        let mut jvms = Vec::from([1, 2, 3].map(|id| start(&cluster, id)));
        cluster.abort_and_drain().await;
        // To a later change, the cordon of the drain looks like the operator's if it has no record.
        let (fill, moving) = (Goal { fill: vec![LEAVING], ..Goal::default() }, std::mem::take(&mut cluster.moving));
        cluster.expect_plan(&fill, (1, 0), "on broker 3: cordoned.log.dirs").await;
        cluster.moving = moving;
        cluster.expect_plan(&fill, (0, 0), "").await;
        let cordon = Settings::from([(Key::Cordon.name().to_owned(), "*".to_owned())]);
        assert_eq!(cluster.settings(3, Resource::Broker(LEAVING)).await, cordon);
        drop(jvms.pop());
        cluster.observed("two brokers", |it| !it.layout.brokers[&LEAVING].is_up).await;
        for _ in 0..2 {
            assert_eq!(cluster.forget().await, Ok(()));
        }
        assert!(cluster.moving.is_clean(), "{:?}", cluster.moving);
        let mut first = cluster.client(BrokerId(1));
        until("its removal", async || first.registered_brokers(LIMIT).await.ok().filter(|it| it.len() == 2)).await;

        jvms.push(start(&cluster, 3));
        cluster.observed("a broker with the same id", |it| it.layout.brokers[&LEAVING].is_up).await;
        assert_eq!(cluster.settings(3, Resource::Broker(LEAVING)).await, Settings::new());
        cluster.drain_below_min_insync().await;
    }
}
