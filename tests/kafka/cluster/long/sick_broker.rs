//! One broker slows all writes. The other nodes name it with the cause. If that is its disk, the watchdog takes it out
//! until the disk is fast again.

mod causes;
pub mod cgroup;
mod disk;
mod story;

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use self::disk::Disk;
use self::story::{Story, Topic};
use super::combined;
use super::securing::clients::java;
use crate::budget;
use crate::cluster::bed::{Bed, waits_for};

const NODES: [usize; 3] = [1, 2, 3];

mod variants {
    use super::*;
    use crate::cluster::JAVA_11;

    #[test]
    fn a_broker_with_a_slow_disk_is_named_taken_out_and_returns() {
        budget::take(4, 120);
        let cluster = Cluster::start(default_bed("127.0.241"));
        let story = &cluster.story;
        let healthy = story.active_controller();
        let sick = next(healthy);
        story.run(sick, "watchdog off --because test");
        cluster.slow_down(sick);
        story.until_named(healthy, "why", sick, "disk-slow");
        story.until_named(healthy, "status --cluster", sick, "disk-slow");

        story.allow_exit(sick);
        story.run(sick, "watchdog on");
        cluster.until_taken_out(sick);
        cluster.heal(sick);
        story.assert_no_send_failed();
    }

    #[test]
    fn nodes_with_zookeeper_take_out_the_active_controller_and_a_broker_that_does_not_sync() {
        budget::take(6, 300);
        let mut cluster = Cluster::start(Bed::new("127.0.243", 3, JAVA_11, ""));
        let first = cluster.story.active_controller();
        cluster.take_out(first);
        cluster.heal(first);
        cluster.story.assert_no_send_failed();

        cluster.story.change_topic(java(), Topic::Cached);
        let controller = cluster.story.active_controller();
        let second = NODES.into_iter().find(|n| ![first, controller].contains(n)).expect("a third node");
        cluster.take_out(second);
        cluster.heal(second);
        cluster.story.assert_no_send_failed();
    }

    #[test]
    fn the_other_causes_are_named_and_stop_no_broker() {
        // It runs alone: the load of other tests would starve all three nodes.
        budget::take(usize::MAX, 240);
        causes::provoke_each();
    }
}

/// Three nodes on loop devices, under load.
struct Cluster {
    story: Story,
    disks: [Disk; 3],
    _mounts: tempfile::TempDir,
}

impl Cluster {
    fn start(mut bed: Bed) -> Cluster {
        let mounts = tempfile::Builder::new().prefix("kafka-node-disks-").tempdir().expect("a directory");
        let disks = NODES.map(|n| Disk::mount(mounts.path().join(format!("kafkanode{n}"))));
        let text =
            format!("kafka.log_dirs = ['{}/{{node}}/kafka']\nactions.take-out = 'act'\n", mounts.path().display());
        fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
        fs::write(bed.config().with_file_name("conf.d/loop.toml"), text).expect("a drop-in");
        for n in NODES {
            bed.start(n);
            disks[n - 1].add_writer(bed.supervisor(n));
        }
        Cluster { story: Story::begin(bed, java(), Topic::Synced), disks, _mounts: mounts }
    }

    fn slow_down(&self, n: usize) {
        self.disks[n - 1].flush();
        match self.story.topic {
            Topic::Synced => self.disks[n - 1].limit_writes(5),
            Topic::Cached => self.disks[n - 1].limit_bytes(600_000),
        }
        self.story.print(&format!("the disk of kafkanode{n} is slow"));
    }

    fn take_out(&self, sick: usize) {
        self.story.allow_exit(sick);
        self.slow_down(sick);
        let fault = Instant::now();
        self.until_taken_out(sick);
        let punctual = Duration::from_millis(self.story.figure("punctual_ms"));
        println!("the latency was back {:.0?} after the fault", fault.elapsed().saturating_sub(punctual));
    }

    fn until_taken_out(&self, sick: usize) {
        let story = &self.story;
        story.until("the broker is taken out", || waits_for(&story.bed.status(sick), "taken-out"));
        story.until("it is in no ISR", || story.all_isrs(next(sick), |isr| !isr.contains(&sick)));
        story.until_printed(sick, "why", &["taken-out"]);
        story.until_punctual();
        if story.has_zookeeper() && matches!(story.topic, Topic::Synced) {
            story.until("another broker is the controller", || {
                story.controller_by(next(sick)).is_some_and(|n| n != sick)
            });
            assert!(story.pid(sick).is_some(), "the cluster had no controller until the slow broker exited");
            story.until("a new topic has no leader that is closing", || story.has_new_topic_without(next(sick), sick));
        }
        story.until_named(next(sick), "why", sick, "taken-out");
        // With 5 writes a second, the JVM would take minutes to close its logs.
        self.disks[sick - 1].heal().expect("no limits");
        story.until("its JVM has exited", || story.pid(sick).is_none());
    }

    fn heal(&self, n: usize) {
        self.disks[n - 1].heal().expect("no limits");
        self.story.print("the disk is fast");
        self.story.until_healthy();
        self.story.until("all replicas are in sync", || self.story.all_isrs(next(n), |isr| isr.len() == 3));
        self.story.forbid_exit(n);
    }
}

impl Drop for Cluster {
    /// The nodes would take minutes to stop on slow disks.
    fn drop(&mut self) {
        self.disks.iter().for_each(|disk| drop(disk.heal()));
    }
}

fn default_bed(net: &str) -> Bed {
    combined::bed(net, "KAFKA_NODE_TEST_KAFKA_4_HOME", "combined = true")
}

fn next(n: usize) -> usize {
    n % NODES.len() + 1
}

#[track_caller]
pub fn run(command: &mut Command) {
    let output = command.output();
    assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{command:?} needs root: {output:?}");
}
