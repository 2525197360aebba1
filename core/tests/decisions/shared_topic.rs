//! The size of the shared topics, with the real claims, documents and settings on a model of Kafka's log.

use std::collections::BTreeMap;

use kafka_node_core::apply::document::{ApplyDoc, Survey};
use kafka_node_core::apply::report::NodeReport;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::store::claims::Claims;
use kafka_node_core::cluster::store::presences::Presences;
use kafka_node_core::cluster::store::tail::{Entry, Fold, Tail};
use kafka_node_core::cluster::store::topic_settings::{
    SMALL, may_create_presence_topic, missing, note_for_takeover, trusts_presence_topic,
};
use kafka_node_core::config::{self, Config};
use kafka_node_core::model::Role;
use kafka_node_core::workflow::LongWork;

const NODES: usize = 30;
const MINUTE: i64 = 60_000;
const DAY: i64 = 24 * 60 * MINUTE;
const MIB: i64 = 1024 * 1024;
/// The header of a batch, and the lengths and numbers of a record.
const OVERHEAD: i64 = 61 + 9;

/// One partition with one record in each batch, which takes the most room.
#[derive(Default)]
struct Log {
    /// The topic's own settings.
    settings: BTreeMap<String, String>,
    records: Vec<Record>,
    /// The index of the first record that the cleaner has not seen, and of the first in the active segment.
    dirty: usize,
    active: usize,
    bytes: i64,
    active_bytes: i64,
    clean_bytes: i64,
    end: i64,
    now: i64,
    cleaned_at: i64,
    largest: i64,
}

struct Record {
    offset: i64,
    entry: Entry,
    /// From when on a tombstone may be removed. The first cleaning sets it (`MemoryRecords.filterTo`).
    horizon: Option<i64>,
}

fn size(entry: &Entry) -> i64 {
    OVERHEAD + (entry.key.len() + entry.value.len()) as i64
}

impl Log {
    /// The topic as kafka-node 0.3.0 creates it, with `more` settings.
    fn with(more: &[(&str, &str)]) -> Log {
        let settings = [("segment.ms", "86400000")].iter().chain(more);
        Log { settings: settings.map(|(key, value)| (key.to_string(), value.to_string())).collect(), ..Log::default() }
    }

    fn setting(&self, key: &str, default: i64) -> i64 {
        self.settings.get(key).map_or(default, |value| value.parse().expect("a number"))
    }

    /// `LogSegment.shouldRoll`: only an append begins a new segment.
    fn append(&mut self, key: String, value: String) {
        let (entry, segment) = (Entry { key, value, at: self.now }, self.setting("segment.bytes", 1024 * MIB));
        assert!(segment >= MIB, "Kafka 4 refuses it (LogConfig)");
        let is_old = |first: &Record| self.now - first.entry.at > self.setting("segment.ms", 7 * DAY);
        if self.active_bytes + size(&entry) > segment || self.records.get(self.active).is_some_and(is_old) {
            (self.active, self.active_bytes) = (self.records.len(), 0);
        }
        self.bytes += size(&entry);
        self.active_bytes += size(&entry);
        self.largest = self.largest.max(self.bytes);
        self.records.push(Record { offset: self.end, entry, horizon: None });
        self.end += 1;
    }

    /// Lets time pass. The cleaner looks every 15 s, never at the active segment, and only cleans a log of which more
    /// than half is dirty (`LogCleanerManager.grabFilthiestCompactedLog`, `Cleaner.shouldRetainRecord`).
    fn pass(&mut self, millis: i64) {
        self.now += millis;
        if self.now < self.cleaned_at + 15_000 {
            return;
        }
        self.cleaned_at = self.now;
        assert_eq!(self.setting("min.compaction.lag.ms", 0), 0, "the model has no lag");
        if (self.bytes - self.active_bytes - self.clean_bytes) * 2 <= self.bytes - self.active_bytes {
            return;
        }
        let (now, retention) = (self.now, self.setting("delete.retention.ms", DAY));
        let active = self.records.split_off(self.active);
        let latest = self.records[self.dirty..].iter().map(|record| (record.entry.key.clone(), record.offset));
        let latest: std::collections::HashMap<String, i64> = latest.collect();
        self.records.retain_mut(|record| {
            latest.get(&record.entry.key).is_none_or(|offset| record.offset >= *offset)
                && (!record.entry.value.is_empty() || now < *record.horizon.get_or_insert(now + retention))
        });
        self.clean_bytes = self.records.iter().map(|record| size(&record.entry)).sum();
        (self.dirty, self.active) = (self.records.len(), self.records.len());
        self.bytes = self.clean_bytes + self.active_bytes;
        self.records.extend(active);
    }

    fn from(&self, offset: i64) -> Vec<(i64, Entry)> {
        let first = self.records.partition_point(|record| record.offset < offset);
        self.records[first..].iter().map(|record| (record.offset, record.entry.clone())).collect()
    }

    fn read(&self, tail: &mut Tail<Claims>) {
        if let Some(last) = tail.offset() {
            tail.resume(self.from(last));
        }
        if tail.offset().is_none() {
            tail.extend(self.from(0));
        }
    }

    /// The records of one change of a document.
    fn change(&mut self, tail: &mut Tail<Claims>, text: &str) {
        self.append(".now".to_owned(), String::new());
        let (key, value) = tail.folded.next(ApplyDoc::PATH, &format!("{:036}", self.end), text).expect("a version");
        self.append(key, value);
        self.read(tail);
        tail.folded.superseded().for_each(|key| self.append(key.to_owned(), String::new()));
    }
}

fn report(node: usize) -> NodeReport {
    NodeReport {
        node: format!("kafkanode{node}"),
        fingerprint: "0123456789abcdef".to_owned(),
        runs: vec![Role::Kafka],
        ids: [(Role::Kafka, node as i32)].into(),
        had_replicas: Some(node > 1),
        kafka: "4.4.0".to_owned(),
        ..NodeReport::default()
    }
}

/// The documents that one `apply` with nothing to do writes: the question, each answer, and the end.
fn one_apply() -> Vec<String> {
    let mut doc =
        ApplyDoc { survey: Some(Survey { id: "19b6".to_owned(), ..Survey::default() }), ..ApplyDoc::default() };
    let mut texts = vec![doc.render()];
    for node in 1..=NODES {
        doc = doc.with_answer("19b6", &report(node));
        texts.push(doc.render());
    }
    texts.push(doc.without_question().render());
    texts
}

/// Runs `apply` again and again for `days`, with `pause` in between. Returns the largest size of the log meanwhile.
fn run(log: &mut Log, days: i64, pause: i64) -> i64 {
    let (texts, end) = (one_apply(), log.now + days * DAY);
    let (mut writer, mut supervisor) = (Tail::<Claims>::default(), Tail::<Claims>::default());
    log.read(&mut writer);
    log.largest = 0;
    while log.now < end {
        let next = log.now + pause;
        for text in &texts {
            log.change(&mut writer, text);
            log.pass(300);
        }
        log.pass(next - log.now);
        // A reader that has missed claims and tombstones knows the document, and keeps nothing else.
        if next % DAY < pause {
            log.read(&mut supervisor);
            let mut fresh = Tail::default();
            log.read(&mut fresh);
            assert_eq!(supervisor.folded.current(ApplyDoc::PATH), fresh.folded.current(ApplyDoc::PATH));
            assert_eq!(supervisor.folded.current(ApplyDoc::PATH), writer.folded.current(ApplyDoc::PATH));
            assert_eq!(supervisor.folded.superseded().count(), 0);
        }
    }
    println!("{days} days, every {} s: at most {} KiB", pause / 1000, log.largest / 1024);
    log.largest
}

fn cluster(properties: &str) -> Config {
    let text = format!("node = [{{ name = 'a', id = 1 }}]\n[kafka.properties]\n{properties}\n");
    config::read(&[("test".to_owned(), text.as_str())], Some("a"), &[]).unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn a_year_of_apply_every_half_hour_on_thirty_nodes_leaves_the_topic_small() {
    assert!(run(&mut Log::with(&SMALL), 365, 30 * MINUTE) < 2 * MIB);
}

/// Each of the 30 nodes runs `apply` at another minute, so no two share a question.
#[test]
fn the_topic_of_an_earlier_release_becomes_small() {
    let mut log = Log::with(&[]);
    assert!(run(&mut log, 1, MINUTE) > 50 * MIB, "the model shows the problem");
    let added = missing(&cluster(""), &log.settings);
    log.settings.extend(added.into_iter().map(|(key, value)| (key.to_owned(), value)));
    run(&mut log, 1, MINUTE);
    assert!(run(&mut log, 2, MINUTE) < 3 * MIB);
}

#[test]
fn the_presences_of_thirty_nodes_stay_small() {
    let mut log = Log::with(&SMALL);
    while log.now < DAY {
        (0..NODES).for_each(|node| log.append(format!("kafkanode{node}"), "x".repeat(500)));
        log.pass(10_000);
    }
    assert!(log.largest < 2 * MIB, "{}", log.largest);
}

#[test]
fn only_missing_settings_are_added_and_a_segment_holds_what_a_follower_fetches() {
    let stored = [("delete.retention.ms", "7"), ("min.compaction.lag.ms", "8")];
    let stored = Log::with(&stored).settings;
    for (fetch, segment) in [(1000, MIB), (4 * MIB, 4 * MIB), (100 * MIB, 10 * MIB)] {
        let config = cluster(&format!("'replica.fetch.max.bytes' = {fetch}"));
        assert_eq!(missing(&config, &stored), [("segment.bytes", segment.to_string())].into());
    }
    assert!(missing(&cluster(""), &Log::with(&SMALL).settings).is_empty());
}

#[test]
fn an_answer_is_stored_without_its_empty_fields() {
    let text = one_apply().swap_remove(1);
    assert!(!text.contains("problems") && text.contains(r#""had_replicas":false"#), "{text}");
    let survey = ApplyDoc::parse(text.as_bytes()).expect("a document").survey;
    assert_eq!(survey.map(|survey| survey.reports), Some(vec![report(1)]));
}

#[test]
fn presences_stay_where_they_are_if_a_new_topic_would_be_open_or_on_a_broker_that_leaves() {
    let judge = |config: Config| (trusts_presence_topic(&config), may_create_presence_topic(&config));
    assert_eq!(judge(cluster("'allow.everyone.if.no.acl.found' = false")), (true, true));
    assert_eq!(judge(cluster("'allow.everyone.if.no.acl.found' = 'True'")), (false, false));
    let mut leaving = cluster("");
    leaving.nodes[0].leaves = true;
    assert_eq!(judge(leaving), (true, false));
}

#[test]
fn the_fallback_partition_is_enough_if_it_lacks_only_nodes_that_are_gone() {
    let (mut nodes, mut log) = (cluster("").nodes, Presences::default());
    for node in &nodes[1..] {
        log.add(Entry { key: node.name.to_string(), value: "{}".to_owned(), at: 0 });
    }
    assert!(log.is_complete(&nodes[1..], |_| true));
    let mut is_enough = |has_broker, is_up, leaves| {
        (nodes[0].roles.kafka, nodes[0].leaves) = (has_broker, leaves);
        log.is_complete(&nodes, |broker| is_up || broker != nodes[0].broker)
    };
    assert!(is_enough(true, false, false) && is_enough(true, false, true), "a dead broker");
    assert!(!is_enough(true, true, false) && !is_enough(true, true, true), "its supervisor may use the other log");
    assert!(!is_enough(false, false, false) && is_enough(false, false, true), "a controller");
}

#[test]
fn a_takeover_names_the_topics_and_a_pattern_only_if_the_cluster_gets_them() {
    let note = |keys: &str| {
        let text = format!("{keys}[[node]]\nname = 'a'\nid = 1\n");
        note_for_takeover(&config::read(&[("test".to_owned(), text)], Some("a"), &[]).expect("valid"))
    };
    assert!(
        note("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n").is_some_and(|it| it.contains("(?!__kafka_node).* in Java"))
    );
    assert_eq!(note(""), None);
}
