//! Producers fill the disks of all nodes: the brake keeps the brokers running, and without the brake
//! `kafka-node disks rescue` brings them back.

mod flood;
mod recovery;

use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use nix::fcntl::posix_fallocate;
use nix::sys::statvfs::statvfs;
use serde_json::Value;

use self::flood::{PRODUCERS, TOPIC};
use super::java_clients::JavaClients;
use super::last_copy::{KAFKA_4, kraft_bed};
use super::past::{self, Meeting, Past};
use super::plugins::drop_in;
use super::securing;
use crate::budget;
use crate::cluster::bed::{Bed, pid_of};
use crate::cluster::claims::say;
use crate::cluster::ready;
use crate::pause::pause_between_commands;

/// What the ballast leaves free. It lasts 90 s, so the warning comes before the brake, and a shorter retention frees
/// more than half of the disk.
const ROOM: u64 = 360_000_000;
/// For one step, beside other tests.
const LIMIT: Duration = Duration::from_secs(600);
/// Without a brake, the waiting producers would fill a released reserve several times in this time.
const HOLD: Duration = Duration::from_secs(20);
/// Without the second compiler, Java decrypts only 7 MB of AES-GCM a second, and six times as much of this. Beside other
/// tests the flood would leave the broker no time to answer its supervisor.
const QUICK_CIPHER: &str = "kafka.properties.'ssl.cipher.suites' = 'TLS_CHACHA20_POLY1305_SHA256'";
const SWITCH_OFF: &str = "watchdog off --cluster --because test";
const OWN_QUOTAS: [&str; 3] = [
    "client-id shipper producer_byte_rate 30000000",
    "user default producer_byte_rate 50000000",
    "client-id shipper consumer_byte_rate 40000000",
];

#[test]
fn a_secured_node_brakes_its_producers_and_is_rescued_without_the_brake() {
    budget::take(2, 300);
    let bed = kraft_bed("127.0.231", 1, KAFKA_4, "combined = true\nquorum = 'dynamic'");
    securing::set_key(&bed);
    securing::create_bundles(&bed);
    drop_in(&bed, "cipher", QUICK_CIPHER);
    past::configure(&bed);
    let mut story = start(bed, None);
    let past = Past::create(&story.bed);
    let quotas = begin(&story);
    the_brake_holds(&mut story, 512);
    story.assert_no_send_failed();
    story.run(1, SWITCH_OFF, "");
    a_full_cluster_is_rescued(&mut story);
    past.note(&story.bed, "disks rescue");
    room_ends_the_brake(&story, &quotas);
    story.bed.terminate(1);
    story.bed.ended(1, LIMIT);
    story.bed.start_all();
    past.census(&story.bed, "the brake and the rescue");
    past.finish(&story.bed, &[Meeting::FullDisk]);
}

mod variants {
    use super::*;
    use crate::cluster::JAVA_11;

    #[test]
    fn nodes_with_zookeeper_brake_their_producers_and_are_rescued_without_the_brake() {
        budget::take(6, 600);
        let mut story = start(Bed::new("127.0.232", 3, JAVA_11, ""), Some("zookeeper"));
        let quotas = begin(&story);
        the_brake_holds(&mut story, 64);
        room_ends_the_brake(&story, &quotas);
        story.assert_no_send_failed();
        story.run(1, SWITCH_OFF, "");
        story.flood.ask("set retention.bytes -1");
        // This node exits first, and misses more than its reserve holds.
        let file = fs::File::create(story.disks.path(3).join("more")).expect("a file");
        posix_fallocate(file, 0, 70_000_000).expect("ballast");
        a_full_cluster_is_rescued(&mut story);
        room_ends_the_brake(&story, &quotas);
    }
}

/// `member` is the section of a quorum member that has its own JVM. It shares the broker's disk.
fn start(bed: Bed, member: Option<&str>) -> Story {
    let disks = Disks::mount(&bed, member);
    let mut story = Story { flood: flood::spawn(&bed), bed, disks, brokers: None, begun: Instant::now() };
    story.bed.start_all();
    story.brokers = Some(story.pids());
    story
}

/// Starts the producers, and returns the operator's quotas.
fn begin(story: &Story) -> String {
    for quota in OWN_QUOTAS {
        story.flood.ask(&format!("quota {quota}"));
    }
    let mut quotas = String::new();
    story.until("the operator has quotas", || {
        quotas = story.flood.ask("quotas");
        quotas.split(';').filter(|quota| !quota.contains("slow")).count() == OWN_QUOTAS.len()
    });
    story.until_all("the reserves exist", has_reserve);
    story.disks.add_ballast();
    story.flood.ask("start");
    quotas
}

/// Follows the quota down to `kilobytes` a second. The last halvings take minutes.
fn the_brake_holds(story: &mut Story, kilobytes: u64) {
    story.until_why(1, &["disk-fills", TOPIC]);
    story.until_why(story.last(), &["brake-on"]);
    story.run(story.last(), "disks", TOPIC);
    story.bed.restart_supervisor(1);
    story.bed.until(1, "ready again", LIMIT, ready);
    let is_low = |status: &Value| brake(status).is_some_and(|rate| rate <= kilobytes << 10);
    story.until_all(&format!("the quota is at most {kilobytes} kB/s"), is_low);
    for producer in PRODUCERS {
        story.until(&format!("{producer} is slowed"), || story.flood.figures()[producer]["at_speed"] == false);
    }
    story.run(1, "verify", "");
    story.until_consumed();
}

fn room_ends_the_brake(story: &Story, quotas: &str) {
    story.flood.ask("set retention.bytes 2000000");
    story.print("the retention is shorter");
    story.until_all("the reserves exist", has_reserve);
    story.until_all("all replicas are in sync", |status| status["figures"]["partitions"]["under_replicated"] == 0);
    // Only the third node had to catch up.
    if story.last() == 3 {
        story.until("no throttle is left", || story.flood.ask("throttles").is_empty());
    }
    story.until_all("the brake is off", |status| ready(status) && brake(status).is_none());
    for producer in PRODUCERS {
        story.until(&format!("{producer} writes"), || story.flood.figures()[producer]["writes"] == true);
    }
    story.until(&format!("the quotas are {quotas}"), || story.flood.ask("quotas") == quotas);
    story.until_consumed();
}

/// The watchdog is off.
fn a_full_cluster_is_rescued(story: &mut Story) {
    story.brokers = None;
    story.until_why(story.last().min(2), &["brake-unused"]);
    // The last of three brokers may keep running, because it accepts no records alone.
    let mut down = Vec::new();
    story.until("most brokers are down", || {
        down = Vec::from_iter(story.bed.nodes().filter(|n| story.pid(*n).is_none()));
        2 * down.len() > story.last()
    });
    story.until_why(down[0], &["kafka-node disks rescue"]);
    let (_, said) = say(&story.bed, down[0], &["disks"]);
    assert!(said.contains(TOPIC), "{said}");

    let bed = &story.bed;
    let rescues = thread::scope(|scope| {
        let commands = story.each(|n| scope.spawn(move || say(bed, n, &["disks", "rescue", "--yes"])));
        Vec::from_iter(commands.into_iter().map(|command| command.join().expect("a command")))
    });
    for (n, (is_ok, said)) in bed.nodes().zip(rescues) {
        assert!(is_ok || !down.contains(&n), "the rescue of kafkanode{n}: {said}\n{}", story.diagnostics());
    }
    story.until_all("all nodes are ready under the brake", |status| ready(status) && brake(status).is_some());
    story.brokers = Some(story.pids());
    let rescued = Instant::now();
    story.until_consumed();
    story.until("the brake has held the waiting producers", || rescued.elapsed() >= HOLD);
}

fn brake(status: &Value) -> Option<u64> {
    status["figures"]["brake"].as_u64()
}

fn has_reserve(status: &Value) -> bool {
    status["figures"]["space"][0]["reserve"]["state"] == "kept"
}

/// The fields are dropped in this order: clients, nodes, disks.
struct Story {
    flood: JavaClients,
    bed: Bed,
    disks: Disks,
    /// The pids of the brokers while none may exit.
    brokers: Option<Vec<Option<u64>>>,
    begun: Instant,
}

impl Story {
    /// Waits for a fact, and prints its time.
    #[track_caller]
    fn until(&self, what: &str, mut fact: impl FnMut() -> bool) {
        let begun = Instant::now();
        loop {
            let is_so = fact();
            let has_brokers = self.brokers.as_ref().is_none_or(|pids| *pids == self.pids());
            assert!(has_brokers, "a broker has exited before: {what}\n{}", self.diagnostics());
            if is_so {
                return self.print(what);
            }
            if begun.elapsed() > LIMIT {
                println!("not in {LIMIT:?}: {what}\n{}", self.diagnostics());
                panic!("not in {LIMIT:?}: {what}; quotas: {}", self.flood.ask("quotas"));
            }
            pause_between_commands();
        }
    }

    #[track_caller]
    fn until_all(&self, what: &str, fact: impl Fn(&Value) -> bool) {
        self.until(what, || self.bed.nodes().all(|n| fact(&self.bed.status(n))));
    }

    #[track_caller]
    fn until_why(&self, n: usize, wanted: &[&str]) {
        let mut said = String::new();
        self.until(&format!("why names {}", wanted.join(" and ")), || {
            let output = self.bed.command(n).arg("why").output().expect("kafka-node why");
            said = String::from_utf8_lossy(&output.stdout).into_owned();
            let unwrapped = Vec::from_iter(said.split_whitespace()).join(" ");
            wanted.iter().all(|words| unwrapped.contains(words))
        });
        println!("{said}");
    }

    /// The first round may have begun earlier.
    #[track_caller]
    fn until_consumed(&self) {
        let rounds = || self.flood.figures()["rounds"].as_u64().expect("a number");
        let before = rounds();
        self.until("the consumer reads all partitions and commits", || rounds() >= before + 2);
    }

    #[track_caller]
    fn run(&self, n: usize, command: &str, wanted: &str) {
        let (is_ok, said) = say(&self.bed, n, &Vec::from_iter(command.split(' ')));
        assert!(is_ok && said.contains(wanted), "{command}: {said}\n{}", self.diagnostics());
    }

    #[track_caller]
    fn assert_no_send_failed(&self) {
        let figures = self.flood.figures();
        assert!(PRODUCERS.iter().all(|producer| figures[producer]["failed"] == 0), "{figures}");
    }

    fn last(&self) -> usize {
        *self.bed.nodes().end()
    }

    fn each<T>(&self, of_node: impl FnMut(usize) -> T) -> Vec<T> {
        self.bed.nodes().map(of_node).collect()
    }

    fn pid(&self, n: usize) -> Option<u64> {
        pid_of(&self.bed.until(n, "responding", LIMIT, |status| !status.is_null()), "kafka")
    }

    fn pids(&self) -> Vec<Option<u64>> {
        self.each(|n| self.pid(n))
    }

    fn print(&self, what: &str) {
        println!("{:4} s: {what} ({})", self.begun.elapsed().as_secs(), self.state());
    }

    fn state(&self) -> String {
        let free = self.each(|n| self.disks.free(n) >> 20);
        let quotas = self.each(|n| brake(&self.bed.status(n)));
        format!("free MB {free:?}, brake {quotas:?}, clients {}", self.flood.figures())
    }

    fn diagnostics(&self) -> String {
        format!("{}\n{}", self.each(|n| self.bed.story(n)).join("\n"), self.state())
    }
}

/// A file system of 600 MB for each node.
struct Disks {
    root: tempfile::TempDir,
    nodes: RangeInclusive<usize>,
}

impl Disks {
    fn mount(bed: &Bed, member: Option<&str>) -> Disks {
        let root = tempfile::Builder::new().prefix("kafka-node-disks-").tempdir().expect("a directory");
        let disks = Disks { root, nodes: bed.nodes() };
        for disk in bed.nodes().map(|n| disks.path(n)) {
            fs::create_dir(&disk).expect("a mount point");
            let mut mount = Command::new("mount");
            mount.args(["-t", "tmpfs", "-o", "size=600m,mode=755", "tmpfs"]).arg(&disk);
            assert!(mount.status().expect("mount").success(), "this test needs root");
            ["kafka", "member"].iter().for_each(|name| fs::create_dir(disk.join(name)).expect("a data directory"));
        }
        let root = disks.root.path().display();
        let member = member.map(|section| format!("{section}.data_dir = '{root}/{{node}}/member'")).unwrap_or_default();
        let text = format!(
            "{member}\n[kafka]\nlog_dirs = ['{root}/{{node}}/kafka']\n[kafka.properties]\n\
             offsets.topic.num.partitions = 3\nlog.segment.bytes = 4194304\n\
             log.retention.check.interval.ms = 1000\nlog.segment.delete.delay.ms = 1000\n"
        );
        fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
        fs::write(bed.config().with_file_name("conf.d/small.toml"), text).expect("a drop-in");
        disks
    }

    fn add_ballast(&self) {
        for n in self.nodes.clone() {
            let file = fs::File::create(self.path(n).join("ballast")).expect("a file");
            posix_fallocate(file, 0, i64::try_from(self.free(n) - ROOM).expect("a size")).expect("ballast");
        }
    }

    fn free(&self, n: usize) -> u64 {
        let space = statvfs(&self.path(n)).expect("a file system");
        space.blocks_available() * space.fragment_size()
    }

    fn path(&self, n: usize) -> PathBuf {
        self.root.path().join(format!("kafkanode{n}"))
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").args(self.nodes.clone().map(|n| self.path(n))).status();
    }
}
