//! Each cause, and what resembles it but must not be named.

use std::time::Duration;

use crate::model::{Code, DeviceRequests, NodeFacts, NodeName, ResourceUse, Role, Shortage};

use super::sample::{Details, Directory, Jvm, Looks, Quota, Sample, Segments};
use super::watch::{Findings, Place, Watch};

/// The broker n1 of three nodes, with two cores.
struct Node {
    watch: Watch,
    counters: Sample,
    findings: Findings,
}

impl Node {
    fn new() -> Node {
        let counters = Sample {
            jvm: Some(Jvm { was_ready: true, ..Jvm::default() }),
            directories: vec![Directory { path: "/data".into(), has_records: true, ..Directory::default() }],
            ..Sample::default()
        };
        let watch = Watch::new(Place { node: NodeName::new("n1"), role: Role::Kafka, nodes: 3 });
        Node { watch, counters, findings: Findings::default() }
    }

    /// Applies `second` that often, and passes on only the details that the watch has requested. Returns its sentences.
    fn run(&mut self, seconds: u32, second: impl Fn(&mut Sample)) -> String {
        for _ in 0..seconds {
            self.counters.at = self.counters.at + millis(1000);
            second(&mut self.counters);
            let Details { looks, run_queue, swap, links } = self.findings.next;
            let mut sample = self.counters.clone();
            if !looks {
                sample.looks = Looks::default();
            }
            if !run_queue {
                jvm(&mut sample).run_queue = None;
            }
            if !swap {
                jvm(&mut sample).swap = None;
            }
            if !links {
                sample.links.clear();
            }
            self.findings = self.watch.add(sample);
        }
        self.findings.shortages.iter().map(|it| format!("{}: {}", it.code, it.text)).collect()
    }
}

fn named(second: impl Fn(&mut Sample)) -> String {
    Node::new().run(30, second)
}

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn jvm(sample: &mut Sample) -> &mut Jvm {
    sample.jvm.as_mut().unwrap()
}

/// A thread is `waiting` at so many of 8 looks.
fn disk(sample: &mut Sample, probes: &[u64], waiting: u32) {
    sample.directories[0].probes.ended = probes.iter().copied().map(millis).collect();
    sample.looks = Looks { all: 8, waiting, still_waiting: 0 };
}

fn device(sample: &mut Sample, writes: u64, millis_each: u64) {
    let device = numbered(&mut sample.directories[0].timed, 0);
    device.writes += writes;
    device.write_millis += writes * millis_each;
}

fn numbered(devices: &mut Vec<DeviceRequests>, number: u64) -> &mut DeviceRequests {
    if devices.iter().all(|it| it.number != number) {
        devices.push(DeviceRequests { number, ..DeviceRequests::default() });
    }
    devices.iter_mut().find(|it| it.number == number).unwrap()
}

/// In percent of both cores.
fn processor(sample: &mut Sample, own: u64, others: u64, stolen: u64) {
    let ticks = sample.processor.get_or_insert_default();
    ticks.cores = 2;
    ticks.busy += own + others;
    ticks.stolen += stolen;
    ticks.total += 100;
    jvm(sample).cpu += millis(own * 20);
}

fn pause(sample: &mut Sample, length: u64) {
    *jvm(sample).paused.get_or_insert_default() += millis(length);
}

#[test]
fn a_sick_disk_is_found_in_3_seconds_and_named_until_it_has_been_well_for_10() {
    let mut node = Node::new();
    node.run(20, |it| disk(it, &[2], 0));
    assert_eq!(node.findings.next, Details::default());
    assert_eq!(node.run(4, |it| disk(it, &[2, 400], 7)), "");
    assert_eq!(node.findings.slow_directory.as_deref(), Some("/data"));
    // One write slips through.
    let text = node.run(3, |it| disk(it, &[400, 2], 7));
    assert_eq!(text, "disk-slow: a write to /data takes 201 ms, and the broker waits for that disk 88 % of the time");
    assert_eq!(node.run(9, |it| disk(it, &[2], 0)), text);
    assert_eq!(node.findings.slow_directory, None);
    assert_eq!(node.run(1, |it| disk(it, &[2], 0)), "");
}

#[test]
fn a_disk_needs_both_slow_writes_and_a_waiting_broker() {
    assert_eq!(named(|it| disk(it, &[900], 2)), "", "the page cache hides it");
    assert_eq!(named(|it| disk(it, &[60], 8)), "", "a busy broker");
    let by_device = named(|it| {
        disk(it, &[2], 8);
        device(it, 3, 1500);
    });
    assert!(by_device.contains("takes 1500 ms"));
}

#[test]
fn an_array_is_as_slow_as_its_slowest_member() {
    let text = named(|it| {
        disk(it, &[2], 8);
        device(it, 300, 1);
        let sick = numbered(&mut it.directories[0].timed, 1);
        sick.writes += 3;
        sick.write_millis += 4500;
    });
    assert!(text.contains("takes 1500 ms"), "{text}");
}

#[test]
fn a_slow_disk_is_compared_with_the_other_disks_of_its_broker() {
    // The disk of a second log directory, and the megabytes a second that it gets beside 30.
    let is_busiest = |number, megabytes: u64| {
        let mut node = Node::new();
        node.counters.directories.push(Directory { path: "/other".into(), has_records: true, ..Directory::default() });
        node.run(30, |it| {
            disk(it, &[400], 8);
            numbered(&mut it.directories[0].disks, 9).bytes_written += 1_000_000;
            numbered(&mut it.directories[0].disks, 0).bytes_written += 30_000_000;
            numbered(&mut it.directories[1].disks, number).bytes_written += megabytes * 1_000_000;
        });
        assert_eq!(node.findings.slow_directory.as_deref(), Some("/data"));
        node.findings.is_busiest
    };
    assert_eq!([is_busiest(1, 10), is_busiest(1, 28), is_busiest(0, 10)], [true, false, false]);
}

#[test]
fn an_old_slow_probe_does_not_count_against_a_disk_that_works() {
    let is_named = |writes, still_waiting| {
        let second = |it: &mut Sample| {
            disk(it, &[3000], 8);
            device(it, writes, 1);
            it.directories[0].probes.age = it.at.since_origin();
            it.looks.still_waiting = still_waiting;
        };
        !named(second).is_empty()
    };
    assert_eq!([is_named(500, 0), is_named(5, 0), is_named(500, 3)], [false, true, true]);
}

#[test]
fn a_disk_with_only_metadata_is_named_after_several_slow_writes_but_takes_no_broker_out() {
    let mut node = Node::new();
    node.counters.directories[0].has_records = false;
    assert_eq!(node.run(60, |it| disk(it, &[2, 3000], 8)), "");
    assert!(node.run(20, |it| disk(it, &[400, 400], 8)).contains("metadata"));
    assert_eq!(node.findings.slow_directory, None);
}

#[test]
fn a_starved_processor_is_named_with_its_cause_but_a_busy_one_is_not() {
    let with = |own, others, stolen, wait: u64| {
        named(|it| {
            processor(it, own, others, stolen);
            let queue = jvm(it).run_queue.get_or_insert_default();
            queue.turns += 100;
            queue.waited += millis(100 * wait);
        })
    };
    assert!(with(30, 0, 30, 0).contains("steals 50 %"));
    assert!(with(2, 98, 0, 200).contains("other programs use 98 %"));
    assert!(with(95, 5, 0, 10).contains("own load takes 95 %"));
    assert_eq!([with(1, 0, 2, 0), with(10, 90, 0, 25), with(95, 0, 0, 1)], [""; 3]);
}

#[test]
fn a_limit_counts_if_it_is_tight_and_hides_the_collections_that_it_prolongs() {
    let with = |cores, one_in: u32, paused| {
        named(|it| {
            processor(it, 10, 0, 0);
            pause(it, paused);
            let exhausted = it.at.since_origin() / one_in;
            jvm(it).quotas = vec![Quota { cgroup: "/a".into(), cores, exhausted }];
        })
    };
    assert_eq!(with(0.2, 1, 500), "cpu-starved: the cgroup /a reaches its limit of 0.20 cores 100 % of the time");
    assert_eq!([with(0.2, 10, 0), with(2.0, 1, 0)], [""; 2]);
}

#[test]
fn swap_counts_only_if_the_jvm_reads_from_it() {
    let with = |faults: u64, bytes, pages: u64| {
        named(|it| {
            jvm(it).major_faults += faults;
            let swap = jvm(it).swap.get_or_insert_default();
            swap.bytes = bytes;
            swap.pages_read += pages;
        })
    };
    assert!(with(300, 1 << 30, 900).starts_with("swapping"));
    assert_eq!([with(0, 1 << 30, 900), with(300, 0, 900), with(300, 1 << 30, 0)], [""; 3]);
}

#[test]
fn collections_count_if_they_last_and_the_start_is_over() {
    assert_eq!(named(|it| pause(it, 400)), "long-collections: garbage collections stop kafka 40 % of the time");
    let mut node = Node::new();
    node.run(20, |it| pause(it, 0));
    node.run(6, |it| pause(it, 1000));
    assert!((0..30).all(|_| node.run(1, |it| pause(it, 0)).is_empty()));
    jvm(&mut node.counters).was_ready = false;
    assert_eq!(node.run(60, |it| pause(it, 900)), "");
}

#[test]
fn only_the_node_that_loses_packets_to_most_others_names_its_link() {
    let with = |links: [(Option<u64>, u64); 2]| {
        named(|it| {
            let seconds = it.at.since_origin().as_secs();
            let total = |(sent, again): (Option<u64>, u64)| Segments {
                sent: sent.map(|sent| sent * seconds),
                retransmitted: again * seconds,
                ..Segments::default()
            };
            it.segments = Some(total((Some(300), 30)));
            it.links = ["n2", "n3"].map(NodeName::new).into_iter().zip(links.map(total)).collect();
        })
    };
    let [lossy, clean, dead] = [(Some(100), 10), (Some(1000), 1), (Some(0), 0)];
    assert!(with([lossy, lossy]).contains("10 % of those to or from 2 other nodes"));
    assert!(with([(None, 10); 2]).starts_with("packet-loss"), "Linux 3.10");
    assert_eq!([[lossy, clean], [lossy, dead], [clean, clean]].map(with), [""; 3]);
}

#[test]
fn late_acknowledgements_of_a_busy_node_are_no_loss() {
    // In percent of the segments.
    let is_named = |again: u64, needless: u64| {
        let second = |it: &mut Sample| {
            let seconds = it.at.since_origin().as_secs();
            let link = Segments { sent: Some(100 * seconds), retransmitted: again * seconds, ..Segments::default() };
            it.segments = Some(link);
            it.needless_retransmissions = Some(needless * seconds);
            it.links = ["n2", "n3"].map(|name| (NodeName::new(name), link)).into();
        };
        !named(second).is_empty()
    };
    assert_eq!([is_named(5, 5), is_named(5, 0), is_named(18, 18)], [false, true, true]);
}

#[test]
fn the_traffic_of_a_jvm_does_not_include_that_of_the_run_before() {
    let mut node = Node::new();
    node.run(20, |it| jvm(it).storage.get_or_insert_default().output += 1000);
    assert_eq!((node.findings.usage.disk_read, node.findings.usage.disk_written), (Some(0), Some(1000)));
    node.run(1, |it| jvm(it).pid += 1);
    assert_eq!(node.findings.usage.disk_written, None);
}

#[test]
fn changing_figures_replace_stored_facts_only_once_a_minute() {
    let facts = |at: i64, micros, code| NodeFacts {
        sent_at: Some(at),
        resources: Some(ResourceUse { at, disk_write_micros: Some(micros), ..ResourceUse::default() }),
        shortages: vec![Shortage::new(code, at.to_string(), "")],
        ..NodeFacts::default()
    };
    let stored = facts(0, 1000, Code::Swapping);
    assert!(facts(59_000, 19_000, Code::Swapping).is_like(&stored));
    assert!(!facts(60_000, 1000, Code::Swapping).is_like(&stored));
    assert!(!facts(1, 20_000, Code::Swapping).is_like(&stored));
    assert!(!facts(1, 1000, Code::DiskSlow).is_like(&stored));
}

#[test]
fn a_broker_that_only_follows_names_its_link_by_the_gaps() {
    let with = |gaps: [u64; 2]| {
        named(|it| {
            let seconds = it.at.since_origin().as_secs();
            let usual = Segments { sent: Some(100 * seconds), received: 1000 * seconds, ..Segments::default() };
            let links = gaps.map(|gaps| Segments { out_of_order: gaps * seconds, ..usual });
            it.segments = Some(Segments { retransmitted: seconds, ..usual });
            it.links = ["n2", "n3"].map(NodeName::new).into_iter().zip(links).collect();
        })
    };
    assert!(with([200, 200]).starts_with("packet-loss"));
    assert_eq!([[200, 0], [20, 20]].map(with), [""; 2]);
}
