//! The steps of `docs/guides/nodes-and-disks.md` and `docs/guides/recovery.md`, with their commands: replace a machine,
//! move a data directory, restore the metadata. In place of a new disk, a directory on the node's disk is mounted.

use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::rolling;
use crate::cluster::wire::configs::Resource;
use crate::files;
use crate::load::{IDEMPOTENT, PLAIN, TOPIC};
use crate::task::seconds;
use crate::testbed::bed::{Bed, Node};
use crate::testbed::install;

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
const BACK_UP: &str = "systemctl start kafka-node-backup.service";
const START: &str = "systemctl --no-block start kafka-node";
/// A setting of the clients' topic. The brokers' disks do not have it, so only a backup brings it back.
const SETTING: (&str, &str) = ("max.message.bytes", "1234567");

/// Powers a machine off, which leaves it with the maintenance lock, and puts an empty one in its place: package,
/// configuration, `setup` and a start.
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
    install::share(bed)?;
    dead.make_disk()?;
    dead.on()?;
    // As on a new ext4 file system.
    dead.shell("mkdir -p /data/kafka/lost+found")?;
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

/// Deletes the metadata on all nodes, and restores a backup that is older than Kafka's data.
pub fn restore(bed: &Bed<'_>) -> Result<String> {
    let (one, two) = (bed.node(1), bed.node(2));
    let mut load = bed.clients(PLAIN)?;
    one.set(Resource::Topic(TOPIC), SETTING.0, Some(SETTING.1))?;
    await_setting(two)?;
    script(two, BACK_UP)?;
    // A restart changes the leaders of partitions, so that the backup has older leader epochs.
    rolling::roll(bed, "restart")?;
    load.await_more(5 * bed.throughput as usize, bed.left())?;
    load.stop()?;
    bed.on_all_nodes(|node| node.systemctl("stop").map(|_| ()))?;
    let is_kraft = bed.settings.is_kraft();
    let metadata = if is_kraft { "/data/kafka/__cluster_metadata-0" } else { "/data/zookeeper/version-2" };
    bed.on_all_nodes(|node| script(node, &format!("rm -r {metadata}")))?;
    let mut recover =
        "kafka-node recover --yes --allow-irreversible --from /var/backups/kafka-node/backup.tar".to_owned();
    let others = [one, bed.node(3)];
    for node in others {
        // ZooKeeper needs a majority of its servers, so they wait for the recovery.
        if !is_kraft {
            script(node, START)?;
        }
        script(node, &format!("kafka-node backup /root/{node}.now.tar"))?;
        install::share_file(bed, Path::new(&format!("/proc/{}/root/root/{node}.now.tar", node.leader()?)))?;
        recover += &format!(" --from /mnt/share/{node}.now.tar");
    }
    let begun = Instant::now();
    if is_kraft { recover_and_start(two, &recover, &others) } else { script(two, &recover) }?;
    let time = begun.elapsed();
    script(two, "kafka-node apply --yes")?;
    bed.in_sync()?;
    if is_kraft {
        let quorum = bed.wait("the description of the quorum", || one.quorum())?;
        ensure!(quorum.voters.len() == bed.nodes().count(), "apply has not added all controllers: {quorum:?}");
    }
    await_setting(one)?;
    let check = load.count(bed.task)?;
    ensure!(check.failed == 0 && check.lost.is_empty(), "{check}");
    one.verified()?;
    Ok(format!("recover took {}; {check}", seconds(time)))
}

/// Runs `recover`, and starts the other nodes when it prints that it waits for their brokers.
fn recover_and_start(node: Node<'_>, recover: &str, others: &[Node<'_>]) -> Result<()> {
    const OUTPUT: &str = "/root/recover.log";
    node.shell(&format!("rm -f {OUTPUT}"))?;
    let line = format!("{recover} >{OUTPUT} 2>&1 || {{ cat {OUTPUT}; exit 1; }}");
    thread::scope(|scope| {
        let command = scope.spawn(|| script(node, &line));
        let started = node.bed.wait("recover to wait for the brokers", || {
            if !command.is_finished() {
                node.shell(&format!("grep 'waiting for the brokers' {OUTPUT}"))?;
            }
            others.iter().try_for_each(|other| script(*other, START))
        });
        command.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(started)
    })
}

fn await_setting(node: Node<'_>) -> Result<()> {
    let expected = format!("{}={}", SETTING.0, SETTING.1);
    node.bed.wait(&format!("the topic to have {expected} on {node}"), || {
        let found = node.settings(Resource::Topic(TOPIC))?;
        ensure!(found.contains(&expected), "{found:?}");
        Ok(())
    })
}

/// Runs the lines of a shell script until one fails.
fn script(node: Node<'_>, lines: &str) -> Result<()> {
    node.command(&["sh", "-ec", lines]).map(|_| ())
}
