//! Power cuts that take the page cache: under load, during `apply` and during `recover`.

mod load;
mod site;

use std::fs;
use std::time::SystemTime;

use kafka_node::machine::clock::from_rfc3339;
use serde_json::Value;

use super::combined;
use super::last_copy::records::Topic;
use crate::budget;
use crate::cluster::bed::Bed;
use crate::cluster::claims::say;
use crate::cluster::{START, ready};

use load::{Acknowledged, Load, PARTITIONS, TOPIC};
use site::Site;

const ALL: [usize; 3] = [1, 2, 3];
const UNWRITTEN: &str = "records-unwritten";

fn default_cluster(net: &str) -> Bed {
    combined::bed(net, "KAFKA_NODE_TEST_KAFKA_4_HOME", "combined = true")
}

fn start(bed: Bed, net: &'static str) -> (Site, Topic) {
    let mut site = Site::of(bed);
    site.bed.start_all();
    (site, Topic::create(net, TOPIC, PARTITIONS, 3, &[("min.insync.replicas", "2")]))
}

/// Cuts the power of `nodes` while records arrive, and starts them again. Returns the records that are lost, and a time
/// at which each node had synced some.
fn cut_under_load(site: &mut Site, net: &'static str, nodes: &[usize]) -> (Vec<Acknowledged>, SystemTime) {
    let (load, begun) = (Load::start(net), SystemTime::now());
    let bed = &site.bed;
    bed.until(1, "under load", START, |_| load.count() >= 300);
    for n in ALL {
        let unwritten = |status: &Value| status["figures"]["write_back"]["unwritten_millis"].as_u64();
        let is_shorter = |millis| u128::from(millis) < begun.elapsed().expect("a steady clock").as_millis() / 2;
        bed.until(n, "syncing", START, |status| unwritten(status).is_none_or(is_shorter));
    }
    site.cut_power(nodes);
    let records = load.stop();
    nodes.iter().for_each(|n| site.bed.start(*n));
    nodes.iter().for_each(|n| drop(site.bed.until(*n, "ready", START, ready)));
    let lost = load::lost(net, &records);
    println!("a cut of {nodes:?} has lost {} of {} records", lost.len(), records.len());
    assert!(lost.len() < records.len(), "no record was synced");
    (lost, begun)
}

fn alarm(status: &Value) -> Option<&Value> {
    status["losses"].as_array()?.iter().find(|loss| loss["code"] == UNWRITTEN)
}

fn only_a_cut_of_all_replicas_is_reported(bed: Bed, net: &'static str) {
    let (mut site, orders) = start(bed, net);
    assert_eq!(cut_under_load(&mut site, net, &[3]).0.len(), 0);
    let bed = &site.bed;
    let last_run = || fs::read_to_string(bed.node_dir(3).join("state/last-run")).unwrap_or_default();
    let has_judged = |run: String| run.contains("\"is_unjudged\":false") && !run.contains("\"unwritten_since\":null");
    bed.until(3, "done with its cut", START, |_| has_judged(last_run()) && last_run().contains("\"until\""));
    orders.counts(None);

    let (lost, begun) = cut_under_load(&mut site, net, &ALL);
    let bed = &site.bed;
    for n in ALL {
        let status = bed.until(n, "naming the cut", START, |status| alarm(status).is_some());
        let alarm = alarm(&status).expect("a loss");
        let time = alarm["missing_since"].as_str().expect("a time");
        let since = from_rfc3339(time).expect("a time");
        assert!(since >= begun && lost.iter().all(|record| record.at >= since), "{alarm}: {lost:?}");
        assert_eq!(alarm["partition_count"], PARTITIONS);
        let sentence = format!("records acknowledged after {time} may be missing");
        bed.until_printed(n, "why", &sentence);
        let history = bed.until_printed(n, "history", &sentence);
        assert_eq!(history.matches("may be missing").count(), 1, "the first cut was no loss: {history}");
    }
}

#[test]
fn a_power_cut_loses_only_the_last_records_and_says_from_when() {
    budget::take(4, 140);
    only_a_cut_of_all_replicas_is_reported(default_cluster("127.0.101"), "127.0.101");
}

mod variants {
    use std::process::Stdio;
    use std::time::{Duration, Instant};

    use nix::sys::signal::Signal;

    use super::*;
    use crate::cluster::JAVA_11;
    use crate::cluster::bed::signal;

    /// The first node syncs nothing in the last 25 s before a cut of all nodes. Then `boot` starts them.
    fn the_replica_that_is_behind_does_not_lead(bed: Bed, net: &'static str, boot: fn(&mut Bed)) {
        let (mut site, _) = start(bed, net);
        let load = Load::start(net);
        let bed = &site.bed;
        bed.until(1, "under load", START, |_| load.count() >= 300);
        let is_writer = |pid: &u32| fs::read(format!("/proc/{pid}/comm")).is_ok_and(|it| it == b"kafka-node-sync\n");
        signal(bed.children(1).into_iter().find(is_writer).expect("a writer"), Signal::SIGSTOP);
        let stopped = Instant::now();
        bed.until(1, "behind", START, |_| stopped.elapsed() >= Duration::from_secs(25));
        site.cut_power(&ALL);
        let records = load.stop();
        boot(&mut site.bed);
        ALL.into_iter().for_each(|n| drop(site.bed.until(n, "ready", START, ready)));
        let lost = load::lost(net, &records);
        let last = records.last().expect("a record").at;
        let span = lost.iter().filter_map(|it| last.duration_since(it.at).ok()).max().unwrap_or_default();
        println!("the cut has lost {} of {} records, or {:.1} s", lost.len(), records.len(), span.as_secs_f64());
        assert!(span < Duration::from_secs(10), "{span:?}: {}", site.bed.story(1));
    }

    /// With KRaft the node that boots last is in danger of leading.
    fn boot_the_first_node_last(bed: &mut Bed) {
        [2, 3].into_iter().for_each(|n| bed.start(n));
        [2, 3].into_iter().for_each(|n| drop(bed.until(n, "ready", START, ready)));
        bed.start(1);
    }

    #[test]
    fn a_replica_that_is_behind_does_not_lead_after_a_power_cut() {
        budget::take(4, 140);
        let net = "127.0.172";
        the_replica_that_is_behind_does_not_lead(default_cluster(net), net, boot_the_first_node_last);
    }

    #[test]
    fn a_replica_that_is_behind_does_not_lead_with_kafka_3() {
        budget::take(4, 140);
        let net = "127.0.174";
        let bed = combined::bed(net, "KAFKA_NODE_TEST_KAFKA_3_HOME", "combined = true");
        the_replica_that_is_behind_does_not_lead(bed, net, boot_the_first_node_last);
    }

    #[test]
    fn a_replica_that_is_behind_does_not_lead_with_zookeeper() {
        budget::take(6, 160);
        let net = "127.0.180";
        the_replica_that_is_behind_does_not_lead(Bed::new(net, 3, JAVA_11, ""), net, |bed| {
            ALL.into_iter().for_each(|n| bed.start(n));
            bed.until(1, "waiting", START, |_| bed.log_text(1).contains("from before the power cut"));
        });
    }

    #[test]
    fn a_power_cut_is_reported_with_zookeeper() {
        budget::take(6, 160);
        only_a_cut_of_all_replicas_is_reported(Bed::new("127.0.102", 3, JAVA_11, ""), "127.0.102");
    }

    #[test]
    fn apply_goes_on_after_a_power_cut_and_then_three_cuts_lose_nothing() {
        budget::take(4, 280);
        let net = "127.0.103";
        let (mut site, orders) = start(default_cluster(net), net);
        let is_lossless = |status: &Value| status["figures"]["write_back"]["state"] == "always";
        fs::write(site.bed.config().with_file_name("conf.d/no-loss.toml"), "disks.write_back = 'always'")
            .expect("a file");
        site.bed.until_printed(1, "apply --yes --detach", "has started");
        site.bed.until(1, "with one new broker", START, |_| ALL.iter().any(|n| is_lossless(&site.bed.status(*n))));
        site.cut_power(&ALL);
        site.bed.start_all();
        site.bed.until(1, "done with the change", START * 2, |_| say(&site.bed, 1, &["apply", "--yes"]).0);
        ALL.into_iter().for_each(|n| drop(site.bed.until(n, "syncing each record", START, is_lossless)));
        for _ in 0..3 {
            orders.counts(None);
            let (lost, _) = cut_under_load(&mut site, net, &ALL);
            assert!(lost.is_empty(), "{lost:?}");
        }
    }

    #[test]
    fn recover_goes_on_after_a_power_cut() {
        const RECOVER: &str = "recover --lost kafkanode2 --lost kafkanode3 --lower-min-insync";
        budget::take(4, 160);
        let net = "127.0.104";
        let (mut site, orders) = start(default_cluster(net), net);
        orders.write(200);
        site.bed.until(1, "synced", START, |status| status["figures"]["write_back"]["unwritten_millis"] == 0);
        site.cut_power(&[2, 3]);
        site.bed.until_printed(1, &format!("{RECOVER} --dry-run"), "the newest copy");
        let mut recover = site.bed.command(1);
        let mut recover = recover
            .args(RECOVER.split(' '))
            .args(["--yes", "--allow-irreversible"])
            .stdout(Stdio::null())
            .spawn()
            .expect("recover");
        let kept = site.bed.node_dir(1).join("state/kept");
        site.bed.until(1, "replacing its metadata", START, |_| kept.exists());
        recover.kill().and_then(|()| recover.wait()).expect("its end");
        site.cut_power(&[1]);
        site.bed.start(1);
        let words = Vec::from_iter(RECOVER.split(' ').chain(["--yes", "--allow-irreversible"]));
        site.bed.until(1, "recovered", START * 2, |_| say(&site.bed, 1, &words).0);
        assert_eq!(orders.counts(Some(1)), [200; PARTITIONS as usize]);
    }
}
