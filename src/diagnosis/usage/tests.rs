//! Tests of the ranking, of the join of the sources, and of the advice.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::kafka::replicas::{Log, LogDir};
use crate::model::{DiskUse, NodeFacts, Reserve};

use super::advice::{Advice, Limit, choose};
use super::nodes::{Disk, join};
use super::topics::{POLICY, RETENTION_BYTES, RETENTION_MS, Replicas, SEGMENT_BYTES, TIERED, TopicUse, growing, rank};

fn directory(path: &str, logs: &[(&str, i32, u64)]) -> LogDir {
    let logs =
        logs.iter().map(|&(topic, index, bytes)| Log { partition: (topic.to_owned(), index), bytes, is_future: false });
    LogDir { path: path.to_owned(), is_offline: false, space: None, logs: logs.collect() }
}

fn topic(name: &str, bytes: u64, settings: &[(&str, &str)]) -> TopicUse {
    let defaults = [(POLICY, "delete"), (SEGMENT_BYTES, "100"), (RETENTION_BYTES, "-1"), (RETENTION_MS, "-1")];
    let settings = defaults.iter().chain(settings).map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    TopicUse { name: name.to_owned(), bytes, largest_replica: bytes, growth: None, settings }
}

#[test]
fn a_deleted_segment_hides_no_growth() {
    let earlier = vec![directory("/a", &[("quiet", 0, 900), ("busy", 0, 500), ("busy", 1, 100), ("gone", 0, 5)])];
    let log_dirs = vec![directory("/a", &[("quiet", 0, 900), ("busy", 0, 10), ("busy", 1, 140), ("new", 0, 60)])];
    let twice = Replicas { log_dirs, earlier: Some((earlier, Duration::from_secs(2))) };
    let once = Replicas { log_dirs: vec![directory("/a", &[("busy", 1, 140), ("alone", 0, 1)])], earlier: None };
    let ranked = rank(twice.all().into_iter().chain(once.all()), &BTreeMap::new());
    assert_eq!(
        Vec::from_iter(ranked.iter().map(|it| (it.name.as_str(), it.bytes, it.growth))),
        [("quiet", 900, Some(0)), ("busy", 290, Some(20)), ("new", 60, Some(30)), ("alone", 1, None)]
    );
    assert_eq!(Vec::from_iter(growing(&ranked).iter().map(|it| it.name.as_str())), ["new", "busy"]);
}

#[test]
fn other_files_are_counted_only_if_all_topics_on_the_disk_are_known() {
    let log_dirs = vec![directory("/a", &[("t", 0, 300)]), directory("/b", &[("t", 1, 200)])];
    let mut replicas = Replicas { log_dirs, earlier: None };
    let figures = |facts: &NodeFacts, replicas: &Replicas| {
        Vec::from_iter(
            join("n", Some(facts), Some(replicas)).disks.iter().map(|it| (it.free, it.topic_bytes, it.other_bytes)),
        )
    };
    replicas.log_dirs.iter_mut().for_each(|it| it.space = Some((1000, 100)));
    let mut facts = NodeFacts::default();
    assert_eq!(figures(&facts, &replicas), [(100, Some(300), None), (100, Some(200), None)]);
    let paths = vec!["/a/".to_owned(), "/b".to_owned()];
    facts.disks.push(DiskUse { paths, size: 1000, free: 100, reserve: Reserve::Kept(50), ..DiskUse::default() });
    replicas.log_dirs[0].space = Some((1050, 105));
    assert_eq!(figures(&facts, &replicas), [(105, Some(500), Some(345))]);
    replicas.log_dirs[1].is_offline = true;
    assert_eq!(figures(&facts, &replicas), [(100, None, None)]);
}

#[test]
fn the_advice_frees_whole_segments_and_raises_no_limit() {
    let shorten = |limit| Advice::Shorten { topic: "t".to_owned(), limit };
    let age = |retention_ms| shorten(Limit::Age { retention_ms, segment_ms: 60_000 });
    assert_eq!(choose([], &[topic("t", 1000, &[])]), shorten(Limit::Bytes(500)));
    assert_eq!(choose([], &[topic("t", 1000, &[(RETENTION_BYTES, "400")])]), shorten(Limit::Bytes(200)));
    assert_eq!(choose([], &[topic("t", 150, &[])]), shorten(Limit::Bytes(36)));
    assert_eq!(choose([], &[topic("t", 99, &[(RETENTION_MS, "8000")])]), age(4000));
    let runaway = TopicUse { growth: Some(10), ..topic("t", 50, &[]) };
    assert_eq!(choose([], &[topic("large", 1000, &[]), runaway]), age(300_000));
}

#[test]
fn no_deletion_is_suggested_that_would_not_help() {
    let of = |top| choose([], &[top, topic("small", 1, &[])]);
    assert_eq!(of(topic("t", 9, &[(POLICY, "compact")])), Advice::Compacted("t".to_owned()));
    assert_eq!(of(topic("t", 9, &[(TIERED, "true")])), Advice::Tiered("t".to_owned()));
    assert_eq!(of(topic("__t", 9, &[])), Advice::Internal("__t".to_owned()));
    assert_eq!(of(TopicUse { bytes: 9, ..TopicUse::default() }), Advice::Unknown);
    assert_eq!(
        choose([&Disk { other_files_grow: true, ..Disk::default() }], &[topic("t", 9, &[])]),
        Advice::OtherFiles
    );
    assert_eq!(choose([&Disk { other_bytes: Some(10), ..Disk::default() }], &[topic("t", 9, &[])]), Advice::OtherFiles);
}
