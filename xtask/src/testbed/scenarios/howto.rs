//! The steps of `docs/nodes-and-disks.md` and `docs/backup.md`, with their commands: replace a machine, move a data
//! directory, add and remove a disk, restore ZooKeeper, add and remove a node. In place of a new disk, a directory on
//! the node's disk is mounted.

use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::rolling;
use crate::files;
use crate::load::{IDEMPOTENT, Load, PLAIN, TOPIC};
use crate::process;
use crate::task::seconds;
use crate::testbed::bed::{Bed, Kafka, MOST_NODES, Node};
use crate::testbed::{install, network};

/// Moves Kafka's data to another disk.
const MOVE: &str = "\
mkdir -p /data/disk2 /mnt/new
mount --bind /data/disk2 /mnt/new
kafka-node can-reboot
systemctl stop kafka-node
cp -a /data/kafka/. /mnt/new/
umount /mnt/new
mv /data/kafka /data/kafka.old
mkdir /data/kafka
echo '/data/disk2 /data/kafka none bind 0 0' >>/etc/fstab
mount /data/kafka
systemctl start kafka-node";
/// Returns to the old disk, so that other scenarios find the node unchanged. The broker copies what the old disk
/// misses.
const MOVE_BACK: &str = "\
systemctl stop kafka-node
umount /data/kafka
rmdir /data/kafka
mv /data/kafka.old /data/kafka
sed -i /disk2/d /etc/fstab
rm -r /data/disk2
systemctl start kafka-node";
/// Mounts a second disk and adds a directory on it to `[kafka] log_dirs`.
const ADD_DISK: &str = "\
mkdir -p /data/disk3 /data2 /etc/kafka-node/conf.d
grep -q disk3 /etc/fstab || echo '/data/disk3 /data2 none bind 0 0' >>/etc/fstab
mountpoint -q /data2 || mount /data2
echo 'kafka.log_dirs = [\"/data/kafka\", \"/data2/kafka\"]' >/etc/kafka-node/conf.d/disk.toml
kafka-node setup --yes";
/// tar exits with 1 if ZooKeeper writes to a file meanwhile.
const BACK_UP: &str = "tar -czf /root/zookeeper.tgz -C /data/zookeeper --exclude='*Epoch' version-2 || [ $? = 1 ]";
const RESTORE: &str = "\
cd /data/zookeeper
mv version-2 version-2.old
tar -xzf /mnt/share/zookeeper.tgz
find /data/kafka -name leader-epoch-checkpoint -delete
rm -r version-2.old";
/// Copies the shared configuration into a node.
const CONFIGURE: &str = "cat /mnt/share/kafka-node.toml >/etc/kafka-node/kafka-node.toml";

/// Powers a machine off, which leaves it with the maintenance lock, and puts an empty one in its place.
pub fn replace_machine(bed: &Bed<'_>) -> Result<String> {
    let load = bed.clients(IDEMPOTENT)?;
    let begun = Instant::now();
    let done = replace(bed.node(3));
    let time = begun.elapsed();
    let cost = bed.finish_load(load, done)?;
    Ok(format!("in sync {} after the old machine was powered off; {cost}", seconds(time)))
}

fn replace(dead: Node<'_>) -> Result<()> {
    let (bed, name) = (dead.bed, dead.to_string());
    let one = bed.node(1);
    // A power-off waits only briefly for the safety check, and takes the lock only if that passes.
    dead.safe_to_stop()?;
    dead.off_cleanly()?;
    dead.unmount_disk()?;
    files::remove(dead.dir())?;
    bed.wait("a cluster without offline partitions", || {
        // It exits with 1, because a node is missing.
        let said = one.run_refused(&["kafka-node", "status", "--cluster"])?;
        ensure!(said.contains(", 0 offline"), said);
        Ok(())
    })?;
    let held = one.shell("kafka-node lock")?;
    ensure!(held.contains(&format!("held by {name}")), held);
    let release = ["kafka-node", "lock", "release", "--holder", &name, "--because", "board burnt"];
    bed.wait(&format!("the lock of {name} to be released"), || one.command(&release))?;
    install::share(bed)?;
    dead.make_disk()?;
    dead.on()?;
    install::steps(dead)?;
    install::enable(dead)?;
    bed.in_sync()?;
    one.verified().map(|_| ())
}

/// Moves the data of one broker to another disk while clients are running.
pub fn move_directory(bed: &Bed<'_>) -> Result<String> {
    let node = bed.node(2);
    let load = bed.clients(IDEMPOTENT)?;
    let begun = Instant::now();
    let moved = node.safe_to_stop().and_then(|()| script(node, MOVE)).and_then(|()| node.in_sync());
    let time = begun.elapsed();
    let done = moved.and_then(|()| script(node, MOVE_BACK)).and_then(|()| node.in_sync());
    let cost = bed.finish_load(load, done)?;
    Ok(format!("in sync on the new disk after {}; {cost}", seconds(time)))
}

/// Adds a second disk to every broker, moves a partition to it, and removes it again.
pub fn add_disk(bed: &Bed<'_>) -> Result<String> {
    let load = bed.clients(PLAIN)?;
    let done = add_and_remove_disk(bed, &load);
    let cost = bed.finish_load(load, done)?;
    Ok(format!("added and removed in {}; {cost}", seconds(cost.took)))
}

fn add_and_remove_disk(bed: &Bed<'_>, load: &Load) -> Result<()> {
    bed.on_all_nodes(|node| script(node, ADD_DISK))?;
    rolling::roll(bed, "restart")?;
    let disk = "\"/data2/kafka\"";
    let plan = format!(
        "{{\"version\": 1, \"partitions\": [{{\"topic\": \"{TOPIC}\", \"partition\": 0, \"replicas\": [1, 2, 3], \
         \"log_dirs\": [{disk}, {disk}, {disk}]}}]}}"
    );
    execute(load, &plan)?;
    let moved = format!("test -d /data2/kafka/{TOPIC}-0");
    bed.nodes().try_for_each(|node| bed.wait("a partition on the new disk", || node.shell(&moved)).map(|_| ()))?;
    bed.on_all_nodes(|node| script(node, "rm /etc/kafka-node/conf.d/disk.toml"))?;
    rolling::roll(bed, "restart")?;
    bed.on_all_nodes(|node| script(node, "rm -r /data2/kafka"))
}

/// Replaces the data of all ZooKeeper servers by a backup of one, which is older than Kafka's data.
pub fn restore(bed: &Bed<'_>) -> Result<String> {
    let (one, two) = (bed.node(1), bed.node(2));
    let mut load = bed.clients(PLAIN)?;
    script(two, BACK_UP)?;
    install::share_file(bed, Path::new(&format!("/proc/{}/root/root/zookeeper.tgz", two.leader()?)))?;
    // A restart changes the leaders of partitions, so that the backup has older leader epochs.
    rolling::roll(bed, "restart")?;
    load.await_more(5 * bed.throughput as usize, bed.left())?;
    load.stop()?;
    bed.on_all_nodes(|node| node.systemctl("stop").map(|_| ()))?;
    bed.on_all_nodes(|node| script(node, RESTORE))?;
    let begun = Instant::now();
    bed.on_all_nodes(install::enable)?;
    bed.in_sync()?;
    let time = begun.elapsed();
    let groups = ["--reset-offsets", "--to-current", "--all-groups", "--all-topics", "--execute"];
    load.tools.output("kafka.admin.ConsumerGroupCommand", &groups)?;
    let ids = "{\"version\": 1, \"broker\": 1, \"block_start\": \"1000000000\", \"block_end\": \"1000000999\"}";
    let mut shell = load.tools.jvm("org.apache.zookeeper.ZooKeeperMainWithTlsSupportForKafka");
    process::output(shell.args(["-server", &format!("{one}:2181"), "set", "/latest_producer_id_block", ids]))?;
    rolling::roll(bed, "restart")?;
    let check = load.count(bed.task)?;
    ensure!(check.failed == 0 && check.lost.is_empty(), "{check}");
    one.verified()?;
    Ok(format!("in sync {} after the start; {check}", seconds(time)))
}

/// Adds a fourth node, moves partitions to it, and removes it again. With ZooKeeper it also runs a ZooKeeper server.
pub fn fourth_broker(bed: &Bed<'_>) -> Result<String> {
    let wide = bed.with_nodes(MOST_NODES);
    let load = wide.clients_at(9092, 1, PLAIN, || bed.in_sync())?;
    let done = add_and_remove_node(bed, wide.node(MOST_NODES), &load);
    let cost = bed.finish_load(load, done)?;
    Ok(format!("added and removed in {}; {cost}", seconds(cost.took)))
}

fn add_and_remove_node(bed: &Bed<'_>, fourth: Node<'_>, load: &Load) -> Result<()> {
    let (one, wide) = (bed.node(1), fourth.bed);
    let has_zookeeper = bed.settings.kafka == Kafka::Two;
    // ZooKeeper reads the list of servers only when it starts.
    let (roles, verb) = if has_zookeeper { ("", "restart") } else { ("roles = [\"kafka\"]\n", "reload") };
    install::share(bed)?;
    let shared = bed.share().join("kafka-node.toml");
    let three = files::read(&shared)?;
    files::write(&shared, format!("{three}\n[[node]]\nname = \"{fourth}\"\nid = {}\n{roles}", fourth.number))?;
    let line = format!("echo '{} {fourth}' >>/etc/hosts\n{CONFIGURE}", fourth.address());
    bed.on_all_nodes(|node| script(node, &line))?;
    network::create(wide)?;
    fourth.make_disk()?;
    fourth.on()?;
    install::steps(fourth)?;
    if has_zookeeper {
        // In a rolling restart, ZooKeeper 3.5.8 can refuse all writes as soon as the new server leads (ZOOKEEPER-3829).
        bed.on_all_nodes(|node| node.systemctl("stop").map(|_| ()))?;
        wide.on_all_nodes(install::enable)?;
    } else {
        install::enable(fourth)?;
        rolling::roll(wide, verb)?;
    }
    reassign(load, "1,2,3,4")?;
    one.safe_to_stop()?;
    fourth.shell(&format!("ls -d /data/kafka/{TOPIC}-*"))?;
    // It exits with 0 only if all four nodes are healthy.
    one.command(&["kafka-node", "status", "--cluster"])?;

    reassign(load, "1,2,3")?;
    one.safe_to_stop()?;
    fourth.command(&["systemctl", "disable", "--now", "kafka-node"])?;
    fourth.off_cleanly()?;
    files::write(&shared, three)?;
    bed.on_all_nodes(|node| script(node, CONFIGURE))?;
    rolling::roll(bed, verb)?;
    files::remove(fourth.dir())
}

/// Distributes the partitions of the clients' topic over these brokers.
fn reassign(load: &Load, brokers: &str) -> Result<()> {
    let topics = load.tools.dir.join("topics.json");
    files::write(&topics, format!("{{\"version\": 1, \"topics\": [{{\"topic\": \"{TOPIC}\"}}]}}"))?;
    let topics = topics.display().to_string();
    let args = ["--topics-to-move-json-file", &topics, "--broker-list", brokers, "--generate"];
    let said = load.tools.output(REASSIGN, &args)?;
    execute(load, said.lines().next_back().unwrap_or_default())
}

const REASSIGN: &str = "kafka.admin.ReassignPartitionsCommand";

/// Starts to move partitions according to this plan.
fn execute(load: &Load, plan: &str) -> Result<()> {
    let file = load.tools.dir.join("plan.json");
    files::write(&file, plan)?;
    let file = file.display().to_string();
    load.tools.output(REASSIGN, &["--reassignment-json-file", &file, "--execute"]).map(|_| ())
}

/// Runs the lines of a shell script until one fails.
fn script(node: Node<'_>, lines: &str) -> Result<()> {
    node.command(&["sh", "-ec", lines]).map(|_| ())
}
