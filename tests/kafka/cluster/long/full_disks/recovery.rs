//! Another program fills a disk. Kafka 4.4.0 empties a segment if its log recovery cannot write (KAFKA-21629).

use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::Signal;
use nix::sys::statvfs::statvfs;
use serde_json::Value;

use super::Disks;
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal, waits_for};
use crate::cluster::claims::say;
use crate::cluster::long::last_copy::records::Topic;
use crate::cluster::long::last_copy::{KAFKA_4, kraft_bed};
use crate::cluster::long::plugins::drop_in;
use crate::cluster::{START, STOP, ready};

const HELD: &str = "recovery-no-room";
const RECORDS: usize = 200;

impl Disks {
    fn filler(&self, n: usize) -> PathBuf {
        self.path(n).join("filler")
    }

    /// Takes the last byte of the disk of node `n`.
    fn fill(&self, n: usize) {
        let mut file = fs::File::options().create(true).append(true).open(self.filler(n)).expect("a file");
        let error = io::copy(&mut io::repeat(0), &mut file).expect_err("a full disk");
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    fn use_up_inodes(&self, n: usize) {
        let space = statvfs(&self.path(n)).expect("a file system");
        let option = format!("remount,nr_inodes={}", space.files() - space.files_free());
        assert!(Command::new("mount").args(["-o", &option]).arg(self.path(n)).status().expect("mount").success());
    }
}

/// The JVM of node `n` is frozen while its disk `fills`, and is then killed.
fn crash(bed: &Bed, n: usize, fills: impl FnOnce()) {
    let jvm = pid_of(&bed.status(n), "kafka").and_then(|pid| pid.try_into().ok()).expect("a broker");
    signal(jvm, Signal::SIGSTOP);
    fills();
    signal(jvm, Signal::SIGKILL);
}

/// Keeps the disk full until the start of node `n` is held back, or has gone wrong.
fn until_held(bed: &Bed, disks: &Disks, n: usize) -> Value {
    let status = bed.until(n, "held back", START, |status| {
        disks.fill(n);
        waits_for(status, HELD) || status["services"]["kafka"]["restarts"].as_u64() > Some(1)
    });
    assert!(waits_for(&status, HELD), "Kafka has started on the full disk\n{}", bed.story(n));
    status
}

#[test]
fn a_broker_waits_for_room_while_its_controller_votes_and_an_emptied_segment_is_a_loss() {
    budget::take(1, 70);
    let net = "127.0.233";
    let mut bed = kraft_bed(net, 1, KAFKA_4, "combined = true\nquorum = 'dynamic'");
    let disks = Disks::mount(&bed, None);
    let metadata = bed.node_dir(1).join("kafka-a");
    drop_in(&bed, "z", &format!("disks.reserve = 'off'\nkafka.properties.'metadata.log.dir' = {metadata:?}"));
    bed.start_all();
    let orders = Topic::create(net, "orders", 1, 1, &[]);
    orders.write(RECORDS);

    crash(&bed, 1, || disks.fill(1));
    until_held(&bed, &disks, 1);
    bed.until(1, "voting", START, |status| status["services"]["controller"]["role"] == "leader");
    let why = Vec::from_iter(say(&bed, 1, &["why"]).1.split_whitespace().map(str::to_owned)).join(" ");
    for words in ["kafka-node disks rescue", "can erase the newest records", "ignore-recovery-no-room"] {
        assert!(why.contains(words), "{why}");
    }
    assert!(say(&bed, 1, &["check"]).1.contains(&format!("would wait: kafka: {HELD}")));

    // A disk that is only nearly full is no obstacle.
    let filler = fs::File::options().write(true).open(disks.filler(1)).expect("the filler");
    filler.set_len(filler.metadata().expect("its size").len() - (4 << 20)).expect("room");
    bed.until(1, "ready", START, ready);
    orders.assert_replicated(RECORDS);

    // The recovery needs a new file for each partition that has no producer snapshot yet.
    fs::remove_file(disks.filler(1)).expect("room");
    Topic::create(net, "later", 10, 1, &[]).write(10);
    crash(&bed, 1, || disks.use_up_inodes(1));
    let status = bed.until(1, "held back", START, |status| waits_for(status, HELD));
    assert!(status["waiting_for"].to_string().contains("free inodes"), "{status:#}");
    let consent = bed.node_dir(1).join("run/ignore-recovery-no-room");
    fs::write(&consent, "").expect("the override");
    let status = bed.until(1, "with a loss", START, |status| status["losses"][0]["code"] == "records-lost");
    assert!(status["losses"][0]["text"].to_string().contains("emptied a segment") && !consent.exists(), "{status:#}");
}

mod variants {
    use super::*;

    #[test]
    fn three_nodes_whose_disks_all_fill_keep_their_records_and_their_metadata() {
        budget::take(3, 200);
        let net = "127.0.234";
        let mut bed = kraft_bed(net, 3, KAFKA_4, "combined = true\nquorum = 'dynamic'");
        let disks = Disks::mount(&bed, None);
        bed.start_all();
        let orders = Topic::create(net, "orders", 3, 3, &[("min.insync.replicas", "2")]);
        orders.write(RECORDS);
        bed.nodes().for_each(|n| drop(bed.until(n, "with a reserve", START, super::super::has_reserve)));

        bed.kill_all(None);
        bed.nodes().for_each(|n| disks.fill(n));
        bed.nodes().for_each(|n| bed.start(n));
        for n in bed.nodes() {
            let status = until_held(&bed, &disks, n);
            assert!(pid_of(&status, "kafka").is_none(), "{status:#}");
        }
        for n in bed.nodes() {
            let (is_ok, said) = say(&bed, n, &["disks", "rescue", "--yes"]);
            assert!(is_ok && !said.contains("still"), "{said}");
        }
        bed.nodes().for_each(|n| drop(bed.until(n, "ready", START * 2, ready)));
        orders.assert_replicated(RECORDS);

        // Kafka recovers the metadata log after a clean stop too.
        bed.nodes().for_each(|n| bed.terminate(n));
        bed.nodes().for_each(|n| assert!(bed.ended(n, STOP).success(), "{}", bed.story(n)));
        bed.nodes().for_each(|n| disks.fill(n));
        bed.nodes().for_each(|n| bed.start(n));
        bed.nodes().for_each(|n| drop(until_held(&bed, &disks, n)));
        bed.nodes().for_each(|n| fs::remove_file(disks.filler(n)).expect("room"));
        bed.nodes().for_each(|n| drop(bed.until(n, "ready", START * 2, ready)));
        orders.assert_replicated(RECORDS);
    }
}
