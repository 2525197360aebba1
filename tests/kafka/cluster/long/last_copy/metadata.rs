//! The only controller returns to a snapshot, or to an empty disk, while a broker has younger topics.

use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;

use super::records::Topic;
use super::{KAFKA_4, MACHINE, empty, kraft_bed, separate_controller, why};
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal, waits_for};
use crate::cluster::{START, STOP, ready};

const OLDER: &str = "metadata-older";

fn stop(bed: &mut Bed, n: usize) {
    bed.terminate(n);
    bed.ended(n, STOP);
}

/// Copies the data directory of the controller.
fn copy(bed: &Bed, from: &str, to: &str) {
    let [from, to] = [from, to].map(|name| bed.node_dir(1).join(name));
    let _ = fs::remove_dir_all(&to);
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp").success());
}

fn has_young_topic(bed: &Bed) -> bool {
    ["kafka-a", "kafka-b"].iter().any(|disk| bed.node_dir(2).join(disk).join("young-0").is_dir())
}

#[test]
fn a_broker_keeps_its_newer_metadata_and_no_older_quorum_forms_beside_it() {
    budget::take(2, 110);
    let net = "127.0.165";
    let mut bed = kraft_bed(net, 2, KAFKA_4, &separate_controller()).with_one_member();
    let text = fs::read_to_string(bed.config()).expect("the configuration");
    fs::write(bed.config(), text.replace("id = 1\n", "id = 1\nroles = ['controller']\n")).expect("written");
    bed.start_all();
    copy(&bed, "zookeeper", "snapshot");
    let young = Topic::create(net, "young", 1, 1, &[]);
    young.write(20);

    // A broker that runs does not show its copy, so Kafka's own alarm is the first sign.
    let controller = pid_of(&bed.status(1), "controller").expect("a controller");
    signal(bed.supervisor(1), Signal::SIGKILL);
    signal(controller as u32, Signal::SIGKILL);
    bed.ended(1, STOP);
    copy(&bed, "zookeeper", "latest");
    copy(&bed, "snapshot", "zookeeper");
    bed.start(1);
    let held = bed.until(2, "held back or restarted", START, |s| waits_for(s, OLDER) || !has_young_topic(&bed));
    assert!(has_young_topic(&bed) && why(&held).contains("__cluster_metadata-0"), "{held:#}");
    assert!(bed.log_text(2).contains("metadata-truncation"), "{}", bed.story(2));

    // Without the alarm, as after a power cut of both nodes.
    stop(&mut bed, 2);
    fs::remove_file(bed.node_dir(2).join("state/held-back")).expect("the record of the alarm");
    bed.start(2);
    bed.until(2, "held back by the comparison", START, |s| waits_for(s, OLDER));

    stop(&mut bed, 1);
    copy(&bed, "snapshot", "zookeeper");
    bed.start(1);
    let older = bed.until(1, "held back or started", START, |s| waits_for(s, OLDER) || ready(s));
    assert!(why(&older).contains("broker on kafkanode2"), "{older:#}");

    stop(&mut bed, 1);
    empty(&bed, 1, &MACHINE);
    bed.start(1);
    let new = bed.until(1, "held back or started", START, |s| why(s).contains("no data") || ready(s));
    assert!(why(&new).contains("broker on kafkanode2 has some"), "{new:#}");

    stop(&mut bed, 1);
    copy(&bed, "latest", "zookeeper");
    bed.start(1);
    bed.until(2, "ready with the latest disk", START, ready);
    young.assert_replicated(20);
}
