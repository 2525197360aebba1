//! Counts the partitions in a broker's Metadata reply, for `prober`, and keeps that cheap in a large cluster.
//!
//! A read of all topics costs the broker time for each partition of the cluster. So between two such reads a [`Census`]
//! asks only for a few of the broker's own topics, each time for others. Its counts stand while those are unchanged and
//! the same brokers are up. A look then costs about the same up to 30,000 partitions.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::model::{Fields, Partitions};

use super::under_min_isr::ShrunkIsrs;

/// All topics are read at every look up to this many partitions, at every second look up to twice as many, and so on.
const PARTITIONS_A_LOOK: u32 = 1000;
/// But at least at every so many looks: a change outside the samples is to show in the metrics within five minutes.
const MOST_LOOKS: u32 = 30;
/// The most partitions in a sample of several topics.
const SAMPLE: u32 = 500;
/// An error code from Kafka's `Errors`.
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// What a Metadata reply says about one broker.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Metadata {
    /// The ids of the brokers that are up, sorted.
    pub brokers: Vec<i32>,
    /// The active controller; -1 if there is none.
    pub controller: i32,
    pub partitions: Partitions,
    pub behind: Vec<(String, i32)>,
    pub shrunk: ShrunkIsrs,
    /// The topics of which the broker has a replica, each with its own counts.
    pub topics: Vec<(String, Partitions)>,
    /// The topics that the broker refuses to describe.
    pub refused: BTreeSet<String>,
}

/// The result of the last read of all topics.
#[derive(Debug)]
pub(super) struct Census {
    pub partitions: Partitions,
    brokers: Vec<i32>,
    /// The broker's topics; first those in which it is behind.
    topics: Vec<(String, Partitions)>,
    /// The indexes in `topics` of the last sample.
    sample: Range<usize>,
    samples_left: u32,
}

impl Census {
    pub(super) fn of(Metadata { partitions, brokers, mut topics, .. }: Metadata) -> Census {
        let samples_left = (partitions.all.saturating_sub(1) / PARTITIONS_A_LOOK).min(MOST_LOOKS - 1);
        topics.sort_by_key(|(_, counts)| counts.behind == 0);
        topics.shrink_to_fit();
        Census { partitions, brokers, topics, sample: 0..0, samples_left }
    }

    /// The topics to ask for at this look; `None` if all are to be read. While the broker is behind, the sample stays
    /// the same: it cannot be in sync before those topics are.
    pub(super) fn next_sample(&mut self) -> Option<Vec<&[u8]>> {
        self.samples_left = self.samples_left.checked_sub(1)?;
        let is_behind = self.partitions.behind > 0;
        let start = if is_behind || self.sample.end == self.topics.len() { 0 } else { self.sample.end };
        let mut sum = 0;
        let fitting = self.topics[start..].iter().take_while(|(_, counts)| {
            let is_first = sum == 0;
            sum += counts.all;
            is_first || sum <= SAMPLE
        });
        let names = Vec::from_iter(fitting.map(|(name, _)| name.as_bytes()));
        self.sample = start..start + names.len();
        Some(names)
    }

    /// Whether the `reply` to the last sample shows no change.
    pub(super) fn is_confirmed_by(&self, reply: &Metadata) -> bool {
        let asked = &self.topics[self.sample.clone()];
        reply.brokers == self.brokers
            && reply.topics.len() == asked.len()
            && reply.topics.iter().all(|topic| asked.contains(topic))
    }
}

/// The part of a complete Metadata reply that concerns the broker `me`. `version` is 1 or 4.
pub(super) fn metadata(reply: &[u8], version: i16, correlation: i32, me: i32) -> Result<Metadata, String> {
    let mut fields = Fields::of(reply, correlation)?;
    let mut parsed = Metadata::default();
    if version >= 3 {
        fields.int("the throttle time")?;
    }
    for _ in 0..fields.count("the list of brokers")? {
        parsed.brokers.push(fields.int("a broker's id")?);
        fields.text("a broker's host")?;
        fields.int("a broker's port")?;
        fields.text("a broker's rack")?;
    }
    parsed.brokers.sort_unstable();
    if version >= 2 {
        fields.text("the cluster's id")?;
    }
    parsed.controller = fields.int("the controller's id")?;
    for _ in 0..fields.count("the list of topics")? {
        let code = fields.short("a topic's error code")?;
        let topic = String::from_utf8_lossy(fields.text("a topic's name")?);
        if code == TOPIC_AUTHORIZATION_FAILED {
            parsed.refused.insert(topic.to_string());
        }
        fields.take::<1>("a topic's is_internal flag")?;
        let mut of_topic = Partitions::default();
        for _ in 0..fields.count("the list of partitions")? {
            // A partition without a leader has an error code, but still lists its replicas and its ISR.
            fields.short("a partition's error code")?;
            let index = fields.int("a partition's index")?;
            let leader = fields.int("a partition's leader")?;
            let replicas = read_brokers(&mut fields, "the list of replicas", me)?;
            let in_sync = read_brokers(&mut fields, "an ISR", me)?;
            if replicas.has && !in_sync.has {
                parsed.behind.push((topic.clone().into_owned(), index));
            }
            if leader == me && in_sync.count < replicas.count {
                parsed.shrunk.entry(topic.to_string()).or_default().push(in_sync.count);
            }
            for counts in [&mut parsed.partitions, &mut of_topic] {
                counts.all += 1;
                counts.under_replicated += u32::from(in_sync.count < replicas.count);
                counts.offline += u32::from(leader < 0);
                counts.replicas += u32::from(replicas.has);
                counts.behind += u32::from(replicas.has && !in_sync.has);
                counts.leads += u32::from(leader == me);
                counts.preferred += u32::from(replicas.is_first);
            }
        }
        if of_topic.replicas > 0 {
            parsed.topics.push((topic.into_owned(), of_topic));
        }
    }
    fields.end()?;
    Ok(parsed)
}

/// A list of brokers: whether it contains the wanted broker, and whether that broker is first.
#[derive(Default)]
struct Brokers {
    count: i32,
    has: bool,
    is_first: bool,
}

fn read_brokers(fields: &mut Fields<'_>, what: &str, wanted: i32) -> Result<Brokers, String> {
    let mut list = Brokers { count: fields.count(what)?, ..Brokers::default() };
    for place in 0..list.count {
        let is_wanted = fields.int(what)? == wanted;
        list.has |= is_wanted;
        list.is_first |= is_wanted && place == 0;
    }
    Ok(list)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// `count` topics of `size` partitions each, on brokers 1 and 2. This broker is behind in the last `behind` topics.
    fn cluster(count: u32, size: u32, behind: u32) -> Metadata {
        let counts = |all, behind| Partitions { all, replicas: all, behind, ..Partitions::default() };
        let topics = (0..count).map(|n| (format!("t{n}"), counts(size, u32::from(n >= count - behind)))).collect();
        Metadata { brokers: vec![1, 2], partitions: counts(count * size, behind), topics, ..Metadata::default() }
    }

    fn samples(metadata: Metadata) -> Vec<Vec<String>> {
        let mut census = Census::of(metadata);
        let names = |sample: Vec<&[u8]>| sample.iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
        std::iter::from_fn(|| census.next_sample().map(names)).collect()
    }

    #[test]
    fn a_look_costs_the_same_in_a_large_cluster_and_none_is_skipped_for_long() {
        assert!(samples(cluster(10, 100, 0)).is_empty(), "a small cluster is always read whole");
        for topics in [11, 60, 200, 300] {
            let samples = samples(cluster(topics, 100, 0));
            let asked: Vec<&String> = samples.iter().flatten().collect();
            assert!((topics as usize + asked.len()) * 100 <= (samples.len() + 1) * 1500, "{topics} topics");
            assert_eq!(BTreeSet::from_iter(&asked).len(), samples.len() * 5, "each sample has other topics");
        }
        assert_eq!(samples(cluster(8000, 100, 0)).len(), 29);
        assert_eq!(samples(cluster(2, 2000, 0)), [["t0"], ["t1"], ["t0"]], "a large topic is a sample");
    }

    #[test]
    fn a_broker_that_is_behind_is_asked_for_those_topics() {
        let asked = samples(cluster(200, 100, 1));
        assert!(asked.len() == 19 && asked.iter().all(|sample| sample[0] == "t199"), "{asked:?}");
    }

    #[test]
    fn any_change_in_the_sample_or_of_the_brokers_ends_a_census() {
        let mut census = Census::of(cluster(200, 100, 0));
        census.next_sample().expect("a sample");
        let confirms = |change: fn(&mut Metadata)| {
            let mut reply = cluster(5, 100, 0);
            change(&mut reply);
            census.is_confirmed_by(&reply)
        };
        assert!(confirms(|reply| reply.topics.reverse()));
        assert!(!confirms(|reply| reply.brokers[1] = 3));
        assert!(!confirms(|reply| drop(reply.topics.pop())));
        assert!(!confirms(|reply| reply.topics[2].1.behind = 1));
        assert!(!confirms(|reply| reply.topics[4].1.leads = 1));
    }
}
