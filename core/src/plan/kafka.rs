//! Renders `server.properties`, each value with its reason. `make` calls it.
//!
//! Contains what follows from the configuration, and the few defaults that differ from Kafka's own. Absent on purpose:
//! `min.insync.replicas`, because it would change in a running cluster, and a value above 1 can block acks=all writes to
//! topics with few replicas; and every value of Kafka's stock file that only repeats the default or, like
//! `group.initial.rebalance.delay.ms=0`, is meant for development.

use crate::config::{ClusterKind, Config, Endpoint, Listener, WriteBack, pairs};
use crate::model::settings::Settings;
use crate::model::{Role, Version};

use super::inter_broker::{self, InterBroker};
use super::properties::Properties;
use super::{HostFacts, KafkaInstall, controller, heartbeat, log_times, oauth, shutdown, tuning};

/// Replicas of a topic whose creator did not ask for a number. Three replicas survive the loss of one node and of a
/// disk on another node.
const REPLICAS: usize = 3;
/// In-sync replicas that must have a transaction's state before Kafka acknowledges it.
const MIN_IN_SYNC: usize = 2;

const SHUTDOWN_RETRIES: &str = "controlled.shutdown.max.retries";

/// Kafka's default of `reserved.broker.max.id`.
const HIGHEST_PLAIN_ID: i32 = 1000;

/// Milliseconds that a follower waits before it fetches a partition again after an error from the leader. Five attempts
/// per second do not flood the log of a follower whose leader is gone, and 200 ms is long enough for a new leader to
/// learn that it was elected (measured: within 0.2 s).
const FETCH_BACKOFF_MS: u32 = 200;

/// Milliseconds that a leader without new data holds a follower's fetch request. After a failover the partitions of the
/// dead leader wait that long for their first fetch: with 500 the write gap was 0.8 s, without such a wait it is 0.4 s
/// (measured, visible in the logs of both brokers).
const FETCH_WAIT_MS: u32 = 100;

/// The properties of this node's broker. If its JVM is combined, they include those of the controller.
pub(super) fn properties(config: &Config, facts: &HostFacts) -> Properties {
    let (node, cores, install) = (config.this_node(), facts.cores, &facts.kafka);
    let kraft = config.uses_controllers();
    let mut file = Properties::default();
    match config.kind {
        // An operator who sets the number of attempts counts on Kafka's pause between them.
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) if node.passes(SHUTDOWN_RETRIES) => {}
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
            let why = "instead of the default 5000: when all nodes stop, the last brokers cannot move their partition leaders to another broker, and retry \
                       three times with this pause";
            file.set_default("controlled.shutdown.retry.backoff.ms", "1000", why);
        }
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => without_zookeeper(&mut file, config),
    }
    let id_key = if node.id == node.broker.0 { "[[node]] id" } else { "[[node]] broker_id" };
    file.own(if kraft { "node.id" } else { "broker.id" }, node.broker.to_string(), id_key);
    if node.broker.0 > HIGHEST_PLAIN_ID && !kraft {
        let why = "Kafka accepts a broker.id above reserved.broker.max.id (1000) only if it does not generate ids";
        file.own("broker.id.generation.enable", "false", why);
    }
    let listeners = |place: fn(&Listener) -> &Endpoint| {
        let each = node.listeners.iter().map(|listener| format!("{}://{}", listener.name, place(listener)));
        each.collect::<Vec<_>>().join(",")
    };
    if !node.passes("listeners") {
        file.set_default("listeners", listeners(|it| &it.bind), "bind of the [[node]] or [kafka], and [kafka] port");
    }
    if !node.passes("advertised.listeners") {
        let why = "the address that clients and other brokers connect to: the node's name, unless the key \"advertised\" in [kafka] or the [[node]] sets another host";
        file.set_default("advertised.listeners", listeners(|listener| &listener.advertised), why);
    }
    if !kraft {
        let why = if config.ensemble.is_external {
            "[zookeeper] connect"
        } else {
            "every [[node]] with the role zookeeper. This node's own server is listed several times, so that the broker usually connects to it, and \
             not to another machine"
        };
        file.own("zookeeper.connect", config.zookeeper_connect(), why);
    }
    if let Some(controllers) = config.with_controllers().filter(|_| !kraft) {
        controller::migration(&mut file);
        controller::quorum(&mut file, controllers, controller::protocols(node));
    }
    let log_dirs = config.kafka.log_dirs.iter().map(|dir| dir.display().to_string()).collect::<Vec<_>>();
    file.own("log.dirs", log_dirs.join(","), "[kafka] log_dirs");
    let is_kafka_4 = install.kafka.as_deref().and_then(|it| Version::of(it).line()) >= Some((4, 0));
    replication(&mut file, config, kraft && is_kafka_4);
    let why = "the cores divided by the log directories: log recovery after a crash takes a third less time than with the default 1";
    let of_kafka = if is_kafka_4 { 2 } else { 1 };
    let threads = (cores as usize).div_ceil(log_dirs.len().max(1)).max(of_kafka);
    file.set_default(tuning::RECOVERY_THREADS, threads.to_string(), why);
    let why = "instead of the default 1000: a follower that sends a fetch request before the new leader is ready waits this long, which delays acks=all writes";
    file.set_default("replica.fetch.backoff.ms", FETCH_BACKOFF_MS.to_string(), why);
    let why = "instead of the default 500: after a failover, followers fetch from the new leader only when their current fetch request has ended, so a shorter wait lets writes continue sooner";
    file.set_default("replica.fetch.wait.max.ms", FETCH_WAIT_MS.to_string(), why);
    tuning::set_properties(&mut file);
    if config.disks.write_back == WriteBack::Always {
        let why = "[disks] write_back: each replica syncs a record before that is acknowledged";
        file.set_default("log.flush.interval.messages", "1", why);
    }
    if let Some((protocol, why)) = install.kafka.as_deref().filter(|_| !kraft).and_then(|it| protocol(it, install)) {
        file.set_default(inter_broker::KEY, protocol, why);
    }
    oauth::check_signatures(&mut file, config, facts);
    for property in &node.properties {
        file.pass_through(&property.key, &property.value, &property.place);
    }
    times_in_millis(&mut file, &pairs(&node.properties).into_iter().collect());
    if node.is_combined() {
        controller::combine(&mut file, config, install.kafka.as_deref());
    }
    file
}

/// Adds the line in milliseconds for each time that the operator has `written` under another name (see `log_times`).
fn times_in_millis(file: &mut Properties, written: &Settings) {
    for time in log_times::ALL {
        let (Some(name), Some(millis)) = (time.name_in(written), time.millis(written)) else { continue };
        if written.get(time.key()).is_some_and(|text| text.trim().parse() == Ok(millis)) {
            continue;
        }
        let why = format!(
            "the same time as {name}: without this line, Kafka up to 3.7.1, and 3.8.0, forget it when a default for logs is stored in the cluster (KAFKA-17584)"
        );
        file.own(time.key(), millis.to_string(), why);
    }
}

/// What a broker needs in a KRaft cluster: the controllers, and how it registers with them and leaves them.
fn without_zookeeper(file: &mut Properties, config: &Config) {
    let (roles, why) = match config.this_node().is_combined() {
        true => ("broker,controller", "[controller] combined: both roles of this [[node]] run in one JVM"),
        false => ("broker", "this is a KRaft cluster ([cluster] id); controllers run in separate JVMs"),
    };
    file.own("process.roles", roles, why);
    controller::quorum(file, config, controller::protocols(config.this_node()));
    let why = "with the default 60000 a broker exits during its start if the controllers have no quorum";
    file.set_default("initial.broker.registration.timeout.ms", i32::MAX.to_string(), why);
    shutdown::set_default(file);
    heartbeat::set_default(file, config);
}

/// Replicas of new topics and of Kafka's own topics; never more than there are brokers, because Kafka could not create
/// the topics.
fn replication(file: &mut Properties, config: &Config, has_share_groups: bool) {
    let brokers = config.nodes_with(Role::Kafka).count();
    let mut set = |key, most: usize, why: &str| {
        file.set_default(
            key,
            most.min(brokers).to_string(),
            format!("the smaller of {most} and the number of brokers ({brokers}){why}"),
        );
    };
    let why = "; Kafka's example file has 1, with which some consumer groups stop if one broker fails";
    set("offsets.topic.replication.factor", REPLICAS, why);
    let why = "; Kafka's example file has 1, with which some transactions stop if one broker fails";
    set("transaction.state.log.replication.factor", REPLICAS, why);
    let why = "; Kafka's example file has 1, with which transaction state can be lost if one broker fails";
    set("transaction.state.log.min.isr", MIN_IN_SYNC, why);
    if has_share_groups {
        let why = "; Kafka's default is always 3, with which a cluster of one or two brokers cannot create __share_group_state";
        set("share.coordinator.state.topic.replication.factor", REPLICAS, why);
        set("share.coordinator.state.topic.min.isr", MIN_IN_SYNC, "; Kafka's default is 2");
    }
    set(
        "default.replication.factor",
        REPLICAS,
        ", for topics created without a replication factor; Kafka's default is 1",
    );
}

/// The inter-broker protocol and its reason; `None` if it is the release's default.
fn protocol(release: &str, install: &KafkaInstall) -> Option<(String, String)> {
    let of_release = InterBroker::read(release)?;
    if let Some(chosen) = install.chosen.as_ref().and_then(|chosen| chosen.protocol.clone()) {
        return Some((
            chosen,
            "the command kafka-node upgrade has set this protocol version for this node (docs/guides/upgrades.md)"
                .to_owned(),
        ));
    }
    let used = install.protocol.for_release(release).filter(|used| *used != of_release)?;
    let why = if of_release.to_string() == "2.6" {
        "instead of the default 2.6, with which a broker keeps replicating while it shuts down, and can block writes to its partitions for \
         replica.lag.time.max.ms"
            .to_owned()
    } else {
        format!(
            "the protocol version that this cluster uses; brokers with an older Kafka version do not understand {of_release}, the default of this node's Kafka (docs/guides/upgrades.md)"
        )
    };
    Some((used.to_string(), why))
}
