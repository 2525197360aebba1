//! `kafka-node apply` under load, with the steps of `docs/guides/apply.md` and `docs/guides/nodes-and-disks.md`:
//! settings, a fourth broker, a second disk, and five quorum members. Kafka and ZooKeeper are the witnesses. Each
//! scenario returns to the three nodes that it found.

mod operator;

use anyhow::{Result, ensure};

use crate::cluster::wire::configs::Resource;
use crate::files;
use crate::load::{IDEMPOTENT, PLAIN, TOPIC};
use crate::process;
use crate::task::now;
use crate::testbed::bed::{Bed, MOST_NODES, NODES, Node, Unit};
use crate::testbed::power;
use operator::{Operator, SOON, await_presence, copy_configuration, status, under_load};

const FOUR: u8 = NODES + 1;
/// A topic of 48 MB, because the clients write too little for a throttle to act.
const BALLAST: &str = "ballast";
/// With this throttle, a fourth broker needs about half a minute for its share of the ballast.
const SLOWLY: [&str; 4] = ["--yes", "--detach", "--throttle", "1m"];
/// The operator's own throttles. The rate is below that of `apply`, which refuses to slow a listed replica down.
const OWN: [(Resource<'static>, &str, &str); 2] = [
    (Resource::Broker(1), "leader.replication.throttled.rate", "37000000"),
    (Resource::Topic(BALLAST), "leader.replication.throttled.replicas", "0:1"),
];
/// In place of a new disk, a directory on the node's disk is mounted.
pub(super) const MOUNT: &str = "\
mkdir -p /data/disk3 /data2
grep -q disk3 /etc/fstab || echo '/data/disk3 /data2 none bind 0 0' >>/etc/fstab
mountpoint -q /data2 || mount /data2";

/// A file that differs, a key that needs a reload, and the heap of one broker.
pub fn settings(bed: &Bed<'_>) -> Result<String> {
    under_load(bed, bed.clients(PLAIN)?, |operator| {
        operator.nothing_to_do()?;
        let before = pids(bed)?;
        let reloaded = replaced(&operator.file, "settle = \"5s\"", "settle = \"4s\"")?;
        files::write(bed.share().join("kafka-node.toml"), &reloaded)?;
        copy_configuration(bed.node(2))?;
        operator.refused(&["kafkanode2"])?;

        operator.edit(NODES, &reloaded)?;
        operator.apply("a reload")?;
        restarted_only(bed, &before, &[])?;

        let entry = "name = \"kafkanode2\"\n";
        operator.edit(NODES, &replaced(&reloaded, entry, &format!("{entry}kafka.heap = \"400m\"\n"))?)?;
        // A node looks at its files once a minute, and with KRaft publishes the result up to 10 s later.
        let shown = await_pending_restart(operator.within(NODES, SOON).node(2));
        operator.apply("the heap of one broker")?;
        restarted_only(bed, &before, &["kafka on kafkanode2"])?;
        bed.node(2).shell("pgrep -u kafka -f -- '-Xmx400m .*kafka[.]Kafka'")?;

        operator.edit(NODES, &operator.file)?;
        operator.apply("the old heap")?;
        restarted_only(bed, &before, &["kafka on kafkanode2"]).and(shown)
    })
}

/// The name and the pid of every JVM.
fn pids(bed: &Bed<'_>) -> Result<Vec<(String, Option<u32>)>> {
    let services: &[&str] = if bed.settings.combined { &["kafka"] } else { &["kafka", "zookeeper", "controller"] };
    let mut found = Vec::new();
    for node in bed.nodes() {
        let status = node.status()?;
        found.extend(services.iter().map(|service| (format!("{service} on {node}"), status.pid(service))));
    }
    Ok(found)
}

fn restarted_only(bed: &Bed<'_>, before: &[(String, Option<u32>)], expected: &[&str]) -> Result<()> {
    let restarted: Vec<String> = pids(bed)?.into_iter().filter(|jvm| !before.contains(jvm)).map(|jvm| jvm.0).collect();
    ensure!(restarted == expected, "apply should restart {expected:?}, but has restarted {restarted:?}");
    Ok(())
}

fn await_pending_restart(node: Node<'_>) -> Result<()> {
    node.bed.wait(&format!("status --cluster to show the pending restart of {node}"), || {
        let said = node.bed.node(1).shell("kafka-node status --cluster || true")?;
        let pending = format!("pending: {node} needs a restart of ");
        let mut roles = said.lines().filter_map(|line| line.strip_prefix(&pending)?.split(" (").next());
        ensure!(roles.any(|roles| roles.ends_with("kafka")), said);
        Ok(())
    })
}

/// A fourth broker gets its share, and leaves again. The operator has throttles of his own.
pub fn broker(bed: &Bed<'_>) -> Result<String> {
    under_load(bed, bed.clients(PLAIN)?, |operator| {
        write_ballast(operator)?;
        let own = OWN.map(|(resource, key, value)| format!("{resource:?} {key}={value}"));
        OWN.iter().try_for_each(|(resource, key, value)| bed.node(1).set(*resource, key, Some(value)))?;
        operator.await_throttles(NODES, &[BALLAST], &own)?;

        operator.add_machines(FOUR, &with_broker(operator, false), &[])?;
        operator.apply("3 to 4 brokers")?;
        has_its_share(operator)?;
        operator.await_throttles(FOUR, &[BALLAST], &own)?;
        operator.nothing_to_do()?;

        leave(operator, FOUR, &with_broker(operator, true), "4 to 3 brokers")?;
        operator.await_throttles(NODES, &[BALLAST], &own)?;
        stays_down(operator.within(FOUR, SOON).node(FOUR))?;
        operator.nothing_to_do()?;
        operator.delete_entries()?;
        let (resource, key, _) = OWN[0];
        bed.node(1).set(resource, key, None)?;
        operator.load.tools.delete_topic(BALLAST)
    })
}

/// All machines lose their power while a fourth broker is filled slowly, after a pause. Later that machine dies, and is
/// removed.
pub fn power_cut(bed: &Bed<'_>) -> Result<String> {
    under_load(bed, bed.synced_clients(IDEMPOTENT)?, |operator| {
        let wide = bed.with_nodes(FOUR);
        write_ballast(operator)?;
        operator.add_machines(FOUR, &with_broker(operator, false), &[])?;
        // The kernel would write the ballast and the operator's files within half a minute.
        wide.on_all_nodes(|node| node.command(&["sync", "--file-system", "/data"]).map(|_| ()))?;
        let from = begin_moves(operator)?;
        let throttles = operator.throttles(FOUR, &[BALLAST])?;
        let is_throttled = throttles.iter().any(|it| it.starts_with("Broker(4) follower.replication.throttled.rate"));
        ensure!(is_throttled, "the new broker has no throttle: {throttles:?}");
        operator.command(&["pause"])?;
        operator.await_state("paused")?;
        operator.command(&["resume", "--throttle", "2m"])?;
        wide.on_all_nodes(|node| node.cut())?;
        bed.task.print("apply: the power of all machines is cut");
        power::all_on(&wide)?;
        operator.await_state("done")?;
        operator.measure("3 to 4 brokers, with a power cut", from)?;
        has_its_share(operator)?;
        operator.await_throttles(FOUR, &[BALLAST], &[])?;

        wide.node(FOUR).cut()?;
        await_presence(operator.within(FOUR, 2 * SOON).node(FOUR), false)?;
        operator.load.await_all_partitions(bed.left())?;
        leave(operator, NODES, &with_broker(operator, true), "a dead broker removed")?;
        operator.await_throttles(NODES, &[BALLAST], &[])?;
        operator.delete_entries()?;
        operator.load.tools.delete_topic(BALLAST)
    })
}

fn write_ballast(operator: &Operator<'_>) -> Result<()> {
    let tools = &operator.load.tools;
    tools.create_topic(BALLAST, &[])?;
    let mut producer = tools.jvm("org.apache.kafka.tools.ProducerPerformance");
    producer.args(["--topic", BALLAST, "--num-records", "960", "--record-size", "50000", "--throughput", "1000"]);
    producer.args(["--producer-props", "acks=all", &format!("bootstrap.servers={}", tools.bootstrap)]);
    process::output(&mut producer).map(|_| ())
}

fn with_broker(operator: &Operator<'_>, leaves: bool) -> String {
    operator.file.clone() + &entry(FOUR, "roles = [\"kafka\"]\n", leaves)
}

/// Starts to fill the new broker slowly, and waits until replicas are being copied. Returns the time of the command.
fn begin_moves(operator: &Operator<'_>) -> Result<u64> {
    let from = now();
    operator.command(&SLOWLY)?;
    let is_copying = || {
        let seen = operator.bed.node(1).metadata();
        seen.is_ok_and(|seen| seen.partitions.iter().any(|partition| partition.replicas.len() > 3))
    };
    operator.await_change("replicas to be copied", |change| {
        change["moving"]["progress"]["bytes_left"].as_u64().is_some_and(|left| left > 0) && is_copying()
    })?;
    Ok(from)
}

/// The fourth broker must have about a quarter of the bytes, and at least half of its share of the leaders.
fn has_its_share(operator: &Operator<'_>) -> Result<()> {
    operator.settled(FOUR)?;
    let bed = operator.within(FOUR, SOON / 3);
    let size = |node: Node<'_>| -> Result<u64> {
        let sizes = node.shell(&format!("stat -c %s /data/kafka/{BALLAST}-?/*.log"))?;
        Ok(sizes.lines().map(str::parse::<u64>).sum::<Result<u64, _>>()?)
    };
    let shares = bed.wait("the fourth broker to have its share", || {
        let bytes: Vec<u64> = bed.nodes().map(size).collect::<Result<_>>()?;
        let seen = bed.node(1).metadata()?;
        let count = |id: i32| seen.partitions.iter().filter(|partition| partition.replicas.contains(&id)).count();
        let (replicas, leaders) = ([1, 2, 3, 4].map(count), [1, 2, 3, 4].map(|id| seen.led_by(id).len()));
        let shares = format!("bytes of the ballast {bytes:?}, replicas {replicas:?}, leaders {leaders:?}");
        // One replica of the ballast is 6% of its bytes.
        let percent = 100 * bytes[3] / bytes.iter().sum::<u64>().max(1);
        ensure!((15..=35).contains(&percent) && 8 * leaders[3] >= seen.partitions.len(), shares);
        Ok(shares)
    })?;
    bed.task.print(format!("apply: {shares}"));
    Ok(())
}

/// Applies a configuration that marks all added nodes. The first `alive` machines have power.
fn leave(operator: &mut Operator<'_>, alive: u8, text: &str, what: &str) -> Result<()> {
    operator.edit(alive, text)?;
    let said = operator.apply(what)?;
    ensure!(said.contains("can be deleted"), "apply does not say that the entry can be deleted");
    operator.within(alive, SOON).nodes().skip(NODES.into()).try_for_each(is_down)?;
    operator.settled(NODES)
}

fn stays_down(node: Node<'_>) -> Result<()> {
    node.rebooted(node.begin_reboot()?)?;
    // It returns when every unit of the boot has started or failed.
    node.run(node.bed.left(), &["systemctl", "is-system-running", "--wait"])?;
    is_down(node)
}

fn is_down(node: Node<'_>) -> Result<()> {
    node.await_unit("a stopped unit", |unit: &Unit| ["inactive", "failed"].contains(&unit.active.as_str()))?;
    node.nothing_left()
}

/// Every broker gets a second disk, a partition moves there, and the disk is removed again.
pub fn disk(bed: &Bed<'_>) -> Result<String> {
    under_load(bed, bed.clients(PLAIN)?, |operator| {
        bed.on_all_nodes(|node| node.command(&["sh", "-ec", MOUNT]).map(|_| ()))?;
        let both = "\n[kafka]\nlog_dirs = [\"/data/kafka\", \"/data2/kafka\"]\n";
        operator.edit(NODES, &replaced(&operator.file, "\n[kafka]\n", both)?)?;
        bed.node(3).shell("umount /data2")?;
        operator.refused(&["kafkanode3", "/data2, which is not mounted"])?;
        bed.node(3).shell("mount /data2 && systemctl stop kafka-node-setup.socket")?;
        operator.refused(&["kafkanode3: setup-needed: run kafka-node setup there first", "does not listen"])?;
        bed.node(3).shell("systemctl start kafka-node-setup.socket")?;
        bed.on_all_nodes(|node| node.shell("test ! -e /data2/kafka").map(|_| ()))?;
        let said = operator.apply("a disk added")?;
        ensure!(said.contains("create /data2/kafka on kafkanode1, kafkanode2, kafkanode3"), "the plan lacks a step");

        let (tools, disk) = (&operator.load.tools, "\"/data2/kafka\"");
        let plan = format!(
            "{{\"version\": 1, \"partitions\": [{{\"topic\": \"{TOPIC}\", \"partition\": 0, \"replicas\": [1, 2, 3], \
             \"log_dirs\": [{disk}, {disk}, {disk}]}}]}}"
        );
        let file = tools.dir.join("plan.json").display().to_string();
        files::write(&file, plan)?;
        tools.output("kafka.admin.ReassignPartitionsCommand", &["--reassignment-json-file", &file, "--execute"])?;
        await_partition(operator, "/data2", "/data")?;

        operator.edit(NODES, &operator.file)?;
        operator.apply("a disk removed")?;
        // Only a move leaves nothing behind. After a mere restart, the brokers would copy the partition from each
        // other.
        await_partition(operator, "/data", "/data2")?;
        bed.on_all_nodes(|node| node.shell("rm -r /data2/kafka").map(|_| ()))
    })
}

/// Waits until all brokers have the clients' first partition on one disk, and not on the other.
fn await_partition(operator: &Operator<'_>, disk: &str, other: &str) -> Result<()> {
    let line = format!("test -d {disk}/kafka/{TOPIC}-0 && test ! -e {other}/kafka/{TOPIC}-0");
    let bed = operator.within(NODES, SOON);
    bed.on_all_nodes(|node| bed.wait(&format!("a partition on {disk}"), || node.shell(&line)).map(|_| ()))
}

/// From three quorum members to five in one edit, and back in one edit. A static quorum becomes dynamic first, and
/// stays so.
pub fn quorum(bed: &Bed<'_>) -> Result<String> {
    under_load(bed, bed.clients(PLAIN)?, |operator| {
        let is_kraft = bed.settings.is_kraft();
        if is_kraft && !operator.file.contains("quorum = \"dynamic\"") {
            operator.file = replaced(&operator.file, "\n[controller]\n", "\n[controller]\nquorum = \"dynamic\"\n")?;
            operator.edit(NODES, &operator.file)?;
            operator.apply("static to dynamic")?;
            await_voters(operator, NODES)?;
        }
        let keys = small_member(bed, "");
        let [five, marked] =
            [false, true].map(|leaves| operator.file.clone() + &entry(4, &keys, leaves) + &entry(5, &keys, leaves));
        operator.add_machines(MOST_NODES, &five, &["--no-block"])?;
        operator.apply("3 to 5 members")?;
        await_voters(operator, MOST_NODES)?;
        operator.settled(NODES)?;
        operator.nothing_to_do()?;

        let wide = bed.with_nodes(MOST_NODES);
        let leader_leaves = wide.nodes().skip(NODES.into()).any(|node| node.leads_quorum().unwrap_or(false));
        let what = if leader_leaves { "5 to 3 members, the leader leaves" } else { "5 to 3 members, followers leave" };
        leave(operator, MOST_NODES, &marked, what)?;
        await_voters(operator, NODES)?;
        operator.delete_entries()
    })
}

/// The node that moves the replicas dies while the cluster gains a broker and two quorum members. Then one new member
/// dies and is removed, and the new broker loses its member in the same edit.
pub fn faults(bed: &Bed<'_>) -> Result<String> {
    under_load(bed, bed.synced_clients(IDEMPOTENT)?, |operator| {
        let (member, both) = (small_member(bed, ""), small_member(bed, ", \"kafka\""));
        write_ballast(operator)?;
        let five = operator.file.clone() + &entry(4, &both, false) + &entry(5, &member, false);
        operator.add_machines(MOST_NODES, &five, &["--no-block"])?;
        let wide = operator.within(MOST_NODES, 2 * SOON);
        wide.wait("the fourth broker", || {
            ensure!(bed.node(1).metadata()?.brokers.contains(&FOUR.into()), "it is not registered");
            Ok(())
        })?;
        wide.on_all_nodes(|node| node.command(&["sync", "--file-system", "/data"]).map(|_| ()))?;
        let from = begin_moves(operator)?;
        bed.node(1).cut()?;
        operator.within(NODES, 2 * SOON).wait("another node to continue", || {
            let change = status(bed.node(2))?;
            ensure!(change["workers"][0] == "kafkanode2", "{change}");
            Ok(())
        })?;
        bed.node(1).on()?;
        operator.await_state("done")?;
        operator.measure("a broker and two members, with the death of the worker", from)?;
        await_voters(operator, MOST_NODES)?;
        has_its_share(operator)?;
        operator.await_throttles(FOUR, &[BALLAST], &[])?;

        let dead = operator.within(MOST_NODES, 2 * SOON);
        dead.node(5).cut()?;
        await_presence(dead.node(5), false)?;
        operator.edit(FOUR, &(with_broker(operator, false) + &entry(5, &member, true)))?;
        operator.apply("a dead member and a role removed")?;
        await_voters(operator, NODES)?;
        let jvms = bed.with_nodes(FOUR).node(FOUR).status()?.jvms().count();
        ensure!(jvms == 1, "kafkanode4 has {jvms} JVMs");
        operator.nothing_to_do()?;

        leave(operator, FOUR, &with_broker(operator, true), "4 to 3 brokers")?;
        operator.delete_entries()?;
        operator.load.tools.delete_topic(BALLAST)
    })
}

/// The keys of a node with a quorum member that needs little of the machine, and `more` roles.
fn small_member(bed: &Bed<'_>, more: &str) -> String {
    let role = if bed.settings.is_kraft() { "controller" } else { "zookeeper" };
    format!("roles = [\"{role}\"{more}]\n{role}.heap = \"128m\"\n{role}.jvm_options = [\"-XX:TieredStopAtLevel=1\"]\n")
}

/// Waits until ZooKeeper or a dynamic quorum has this number of voters.
fn await_voters(operator: &Operator<'_>, expected: u8) -> Result<()> {
    let bed = operator.within(NODES, SOON / 3);
    bed.wait(&format!("the quorum to have {expected} voters"), || {
        if bed.settings.is_kraft() {
            let quorum = bed.node(1).quorum()?;
            ensure!(quorum.is_dynamic() && quorum.voters.len() == usize::from(expected), "{quorum:x?}");
        } else {
            let mut shell = operator.load.tools.jvm("org.apache.zookeeper.ZooKeeperMainWithTlsSupportForKafka");
            let said = process::output(shell.args(["-server", "kafkanode1:2181", "get", "/zookeeper/config"]))?;
            ensure!(said.matches(":participant").count() == usize::from(expected), said);
        }
        Ok(())
    })
}

/// The `[[node]]` of an added machine.
fn entry(number: u8, keys: &str, leaves: bool) -> String {
    let mark = if leaves { "leaves = true\n" } else { "" };
    format!("\n[[node]]\nname = \"kafkanode{number}\"\nid = {number}\n{keys}{mark}")
}

fn replaced(text: &str, old: &str, new: &str) -> Result<String> {
    ensure!(text.contains(old), "the configuration lacks {old:?}:\n{text}");
    Ok(text.replacen(old, new, 1))
}
