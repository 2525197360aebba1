//! `kafka-node upgrade` from ZooKeeper to Kafka 4: the whole way under load, also with `--fast` and many
//! partitions; back from each phase that has a way back, under load; and with a power cut of all nodes in each phase.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::release::{ask, begin, ended, linked, measured, runs, unpack};
use crate::load::{PLAIN, Tools};
use crate::testbed::bed::{Bed, Kafka};
use crate::testbed::{self, power};
use crate::{fetch, files, process};

const CONFIGURATION: &str = "/etc/kafka-node/kafka-node.toml";
const JAVA_DROP_IN: &str = "/etc/kafka-node/conf.d/java.toml";
/// The controller gets the settings that the other JVMs of the bed have.
const SMALL_CONTROLLER: &str = r#"mkdir -p /etc/kafka-node/conf.d && printf '%s\n' '[controller]' 'heap = "128m"' \
    'jvm_options = ["-XX:TieredStopAtLevel=1"]' >/etc/kafka-node/conf.d/controller.toml"#;
/// A firewall that drops connections to the port of the controllers.
const CLOSE_PORT: &str = "nft 'add table inet closed; add chain inet closed input { type filter hook input priority 0; }; \
                          add rule inet closed input tcp dport 9093 drop'";
/// Counts how often a broker, as the controller, took the state of a partition for the work of a later controller.
const REFUSED_ELECTIONS: &str = "journalctl -t kafka --no-pager | grep -c 'written by another controller' || true";
const UNREAD_OFFSETS: &str = "journalctl -t kafka --no-pager | grep -c 'Error loading offsets' || true";
const TOPICS: &str = "kafka.admin.TopicCommand";
/// The stages of the plan that the scenarios look for, by their number.
const ENABLED: u64 = 2;
const COPYING: u64 = 3;
const BROKERS: u64 = 4;
const LAST: u64 = 8;

/// Unpacks both releases that the way needs, and returns the names of the first and the last release.
fn prepare(bed: &Bed<'_>) -> Result<(String, String)> {
    ensure!(bed.settings.kafka == Kafka::Two, "the cluster of this bed has no ZooKeeper");
    bed.cluster()?;
    bed.on_all_nodes(|node| node.shell(SMALL_CONTROLLER).map(|_| ()))?;
    unpack(bed, Kafka::Three)?;
    Ok((crate::task::name(&bed.settings.kafka), unpack(bed, Kafka::Four)?))
}

/// The whole way without a stop, then the configuration for the time after it.
pub fn through(bed: &Bed<'_>) -> Result<String> {
    let (_, to) = prepare(bed)?;
    let cost = measured(bed, &["--to", &to, "--soak", "0", "--through"])?;
    // The root unit holds the lock of setup while it changes the link.
    linked(bed, &to)?;
    runs(bed, &to)?;
    bed.on_all_nodes(|node| {
        node.all_jvms()?; // ZooKeeper has stopped
        node.command(&["kafka-node", "setup", "--yes"])?;
        node.shell(&format!("grep -q '^id = \"' {CONFIGURATION} && test -s {CONFIGURATION}.zookeeper"))?;
        node.systemctl("restart").map(|_| ())
    })?;
    runs(bed, &to)?;
    testbed::recreate(bed)?;
    Ok(cost)
}

/// The whole way with 2,000 partitions. Before it, an old Java and a closed port are refused. While the controllers
/// write to ZooKeeper, one topic is deleted and another one is created.
pub fn large(bed: &Bed<'_>) -> Result<String> {
    let (_, to) = prepare(bed)?;
    refuses_unprepared_nodes(bed, &to)?;
    let load = bed.clients(PLAIN)?;
    let done = change_topics_on_the_way(bed, &load.tools, &to);
    let cost = bed.finish_load(load, done)?;
    runs(bed, &to)?;
    testbed::recreate(bed)?;
    Ok(format!("{:.0} s, {cost}", cost.took.as_secs_f64()))
}

fn refuses_unprepared_nodes(bed: &Bed<'_>, to: &str) -> Result<()> {
    let (two, three, java) = (bed.node(2), bed.node(3), bed.share().join("java-11"));
    files::remove(&java)?;
    process::output(Command::new("cp").arg("-aH").arg(fetch::java(bed.task, 11)?).arg(&java))?;
    two.shell(&format!(
        "mkdir -p /etc/kafka-node/conf.d && echo 'java.home = \"/mnt/share/java-11\"' >{JAVA_DROP_IN}"
    ))?;
    three.shell(CLOSE_PORT)?;
    let refused = bed.node(1).run(bed.left(), &["kafka-node", "upgrade", "--to", to, "--yes", "--detach"]);
    two.shell(&format!("rm {JAVA_DROP_IN}"))?;
    three.shell("nft delete table inet closed")?;
    let refused = refused?;
    let names_both =
        refused.err.contains("Java 11 is too old") && refused.err.contains(&format!("cannot reach {three}:9093"));
    ensure!(refused.status.code() == Some(1) && names_both, "{}{}", refused.out, refused.err);
    Ok(())
}

fn change_topics_on_the_way(bed: &Bed<'_>, tools: &Tools, to: &str) -> Result<()> {
    // A broker handles no other change while it creates the replicas of a topic.
    for topic in (1..=4).map(|number| format!("many-{number}")) {
        let options = ["--create", "--topic", &topic, "--partitions", "500", "--replication-factor", "2"];
        // On a busy machine the request times out, but the controller still creates the topic.
        bed.wait("the topic to exist", || match tools.output(TOPICS, &options) {
            Err(failure) if !format!("{failure:#}").contains("TopicExistsException") => Err(failure),
            _ => Ok(()),
        })?;
        bed.in_sync()?;
    }
    tools.create_topic("deleted", &[])?;
    begin(bed, &["--to", to, "--soak", "0", "--fast"])?;
    reached(bed, BROKERS)?;
    tools.delete_topic("deleted")?;
    tools.create_topic("created", &["retention.ms=123456789"])?;
    bed.node(2).command(&["kafka-node", "upgrade", "resume", "--yes", "--allow-readers"])?;
    ended(bed)?;
    let described = tools.output(TOPICS, &["--describe"])?;
    let partitions = |topic: &str| {
        described.lines().filter(|line| line.contains(&format!("Topic: {topic}")) && line.contains("Leader: ")).count()
    };
    let found = ["many-", "created", "deleted"].map(partitions);
    ensure!(found == [2000, 6, 0], "the partitions of many-*, created and deleted: {found:?}");
    ensure!(described.contains("retention.ms=123456789"), "the new topic has lost its setting");
    Ok(())
}

/// Returns from each phase while clients are running. In each phase a machine loses power.
pub fn back(bed: &Bed<'_>) -> Result<String> {
    let (from, to) = prepare(bed)?;
    let load = bed.clients(PLAIN)?;
    let done = [ENABLED, COPYING, BROKERS].into_iter().try_for_each(|phase| {
        // From the last phase the fast way has more to undo: the brokers return to an older release too, but not to the
        // first one.
        let (fast, back): (&[&str], _) =
            if phase == BROKERS { (&["--fast"], crate::task::name(&Kafka::Three)) } else { (&[], from.clone()) };
        begin(bed, &[&["--to", &to, "--soak", "0"], fast].concat())?;
        reached(bed, phase - 1)?;
        let one = bed.node(phase as u8 - 1);
        one.cut()?;
        one.on()?;
        reached(bed, phase)?;
        begin(bed, &["--back"])?;
        ended(bed)?;
        bed.on_all_nodes(|node| {
            let refused = node.command(&["sh", "-c", REFUSED_ELECTIONS])?;
            ensure!(refused.trim() == "0", "the controller refused {} changes of partitions", refused.trim());
            let unread = node.command(&["sh", "-c", UNREAD_OFFSETS])?;
            ensure!(unread.trim() == "0", "the broker could not load consumer offsets {} times", unread.trim());
            Ok(())
        })?;
        runs(bed, &back).with_context(|| format!("after the way back from stage {phase}"))
    });
    let cost = bed.finish_load(load, done)?;
    testbed::recreate(bed)?;
    Ok(format!("returned from each phase; {cost}"))
}

/// The whole way, with a power cut of all nodes in each phase. There are no clients: Kafka does not write each record
/// to disk before it acknowledges it, so some of their records would be lost.
pub fn power_cuts(bed: &Bed<'_>) -> Result<String> {
    let (_, to) = prepare(bed)?;
    begin(bed, &["--to", &to, "--soak", "0", "--through"])?;
    let mut cuts = 0;
    for stages in 0..LAST {
        // The next stage has begun, or begins now.
        reached(bed, stages)?;
        bed.on_all_nodes(|node| node.cut())?;
        power::all_on(bed)?;
        cuts += 1;
    }
    ended(bed)?;
    runs(bed, &to)?;
    testbed::recreate(bed)?;
    Ok(format!("all nodes lost power {cuts} times, and the upgrade went on"))
}

/// Waits until this many stages are done.
fn reached(bed: &Bed<'_>, stages: u64) -> Result<()> {
    bed.wait(&format!("{stages} stages to be done"), || {
        let doc = ask(bed, &["kafka-node", "upgrade", "status", "--json"])?;
        let upgrade = &doc["upgrade"];
        ensure!(upgrade["done"].as_u64() >= Some(stages), "{upgrade}");
        Ok(())
    })
}
