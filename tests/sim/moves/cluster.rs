//! A model of how long Kafka takes to move replicas. Copies share the throttles of their leader and their receiver
//! evenly, and a broker creates one log after the other. The followers of a listed partition use its leader's throttle
//! first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_node_core::membership::moves::{Effect, Key, Observed, PartitionId, Values};
use kafka_node_core::membership::placement::{Broker, Directory, Partition, Space};
use kafka_node_core::model::BrokerId;
use kafka_node_core::model::settings::Resource;

/// One request to a real cluster moved 1,100 empty partitions to one broker in 11.9 s.
pub const CREATION: Duration = Duration::from_millis(11);
/// From the creation of a log to its first records (`replica.fetch.wait.max.ms`).
const FIRST_FETCH: Duration = Duration::from_millis(500);
const ELECTION: Duration = Duration::from_millis(15);
pub const REQUEST: Duration = Duration::from_millis(20);

type Rates = Vec<(usize, u64)>;

struct Copying {
    to: Vec<BrokerId>,
    receiver: BrokerId,
    begins: Duration,
    bytes: u64,
}

#[derive(Default)]
pub struct Cluster {
    pub now: Duration,
    pub partitions: Vec<Partition>,
    /// The free bytes of each broker that is up.
    pub free: BTreeMap<BrokerId, u64>,
    pub settings: Values,
    /// The bytes a second that producers write to each partition. It grows only while it is copied.
    pub written: u64,
    pub cancelled: usize,
    copies: BTreeMap<usize, Copying>,
    /// The copies that have begun, and their rates. They change only with that list, or with a request.
    shares: Option<(Vec<usize>, Rates)>,
    /// When each broker has created its last log.
    busy: BTreeMap<BrokerId, Duration>,
    /// The longest time for which a broker has had logs to create.
    pub longest_backlog: Duration,
    /// The bytes that each broker has received, and when the last ones came.
    pub received: BTreeMap<BrokerId, (u64, Duration)>,
    pub sent: BTreeMap<BrokerId, u64>,
}

impl Cluster {
    /// The settings of these `topics`, and their partitions or all.
    pub fn observe(&self, topics: &BTreeSet<&str>, reads_all: bool) -> (Observed, Values) {
        let mut observed = Observed::default();
        for (at, it) in self.partitions.iter().enumerate() {
            let id = || (it.topic.clone(), it.index);
            if let Some(copy) = self.copies.get(&at) {
                observed.reassignments.insert(id(), copy.to.clone());
                observed.sizes.insert((id(), copy.receiver), copy.bytes);
            }
            observed.layout.partitions.extend((reads_all || topics.contains(&*it.topic)).then(|| it.clone()));
        }
        for (id, free) in &self.free {
            let directories = vec![Directory { space: Some(Space { total: 0, free: *free }), ..Directory::default() }];
            observed.layout.brokers.insert(*id, Broker { is_up: true, directories, ..Broker::default() });
        }
        let topics = topics.iter().map(|it| Resource::Topic((*it).to_owned()));
        let all = self.free.keys().map(|id| Resource::Broker(*id)).chain(topics);
        (observed, all.map(|on| (on.clone(), self.settings.get(&on).cloned().unwrap_or_default())).collect())
    }

    fn position(&self, (topic, index): &PartitionId) -> usize {
        self.partitions.binary_search_by(|it| (&it.topic, it.index).cmp(&(topic, *index))).expect("a partition")
    }

    pub fn perform(&mut self, effect: Effect) {
        self.pass(REQUEST);
        self.shares = None;
        match effect {
            Effect::Alter(all) | Effect::Restore(all) => {
                for alteration in all {
                    let settings = self.settings.entry(alteration.resource).or_default();
                    for (key, value) in alteration.values {
                        settings.remove(key);
                        settings.extend(value.map(|value| (key.to_owned(), value)));
                    }
                }
                self.settings.retain(|_, settings| !settings.is_empty());
            }
            Effect::Reassign(targets) => {
                for (of, to) in targets {
                    match to {
                        Some(to) => self.reassign(&of, to),
                        None => self.cancel(&of),
                    }
                }
            }
            Effect::Elect(partitions) => {
                self.pass(ELECTION * partitions.len() as u32);
                for (of, leader) in partitions {
                    let at = self.position(&of);
                    self.partitions[at].leader = Some(leader);
                }
            }
            Effect::Save(_) | Effect::Cordon(_) | Effect::MoveLog { .. } => panic!("not in this model: {effect:?}"),
        }
    }

    fn cancel(&mut self, of: &PartitionId) {
        assert!(self.written > 0, "only producers can starve a move");
        let at = self.position(of);
        let copy = self.copies.remove(&at).expect("a copy");
        self.partitions[at].replicas.retain(|it| *it != copy.receiver);
        *self.free.get_mut(&copy.receiver).expect("the receiver is up") += copy.bytes;
        self.cancelled += 1;
    }

    fn reassign(&mut self, of: &PartitionId, to: Vec<BrokerId>) {
        let at = self.position(of);
        let it = &mut self.partitions[at];
        let Some(&receiver) = to.iter().find(|id| !it.replicas.contains(id)) else { return it.replicas = to };
        it.replicas.push(receiver);
        let busy = self.busy.entry(receiver).or_default();
        *busy = self.now.max(*busy) + CREATION;
        self.longest_backlog = self.longest_backlog.max(*busy - self.now);
        self.copies.insert(at, Copying { to, receiver, begins: *busy + FIRST_FETCH, bytes: 0 });
    }

    /// The bytes a second of these copies. The broker with the smallest share limits its copies, and what they leave
    /// of the other throttles goes to the rest.
    fn rates(&self, mut open: Vec<usize>) -> Rates {
        let ends = |at: &usize| {
            let leader = self.partitions[*at].leader.expect("a leader");
            [(leader, Key::LeaderRate), (self.copies[at].receiver, Key::FollowerRate)]
        };
        let rate =
            |(id, key): (BrokerId, Key)| self.settings[&Resource::Broker(id)][key.name()].parse().expect("a rate");
        let mut left: BTreeMap<_, u64> = open.iter().flat_map(ends).map(|end| (end, rate(end))).collect();
        for it in self.partitions.iter().filter(|_| self.written > 0) {
            let leader = it.leader.expect("a leader");
            let list = self.settings.get(&Resource::Topic(it.topic.clone())).and_then(|it| it.get(Key::Leaders.name()));
            let item = format!("{}:{}", it.index, leader.0);
            if let Some(left) = left.get_mut(&(leader, Key::LeaderRate))
                && list.is_some_and(|list| list.split(',').any(|it| it == item))
            {
                *left = left.saturating_sub(self.written * (it.in_sync.len() as u64 - 1));
            }
        }
        let mut rates = Vec::new();
        loop {
            let mut counts = BTreeMap::<_, u64>::new();
            open.iter().flat_map(ends).for_each(|end| *counts.entry(end).or_default() += 1);
            let Some((share, end)) = counts.iter().map(|(end, count)| (left[end] / count, *end)).min() else {
                return rates;
            };
            for at in open.extract_if(.., |at| ends(at).contains(&end)) {
                ends(&at).iter().for_each(|end| *left.get_mut(end).expect("a throttle") -= share);
                rates.push((at, share));
            }
        }
    }

    pub fn pass(&mut self, span: Duration) {
        self.now += span;
        let begun = Vec::from_iter(self.copies.iter().filter(|(_, it)| it.begins <= self.now).map(|(at, _)| *at));
        let known = self.shares.take().filter(|(before, _)| *before == begun);
        let rates = known.map_or_else(|| self.rates(begun.clone()), |(_, rates)| rates);
        self.shares = Some((begun, rates.clone()));
        for (at, rate) in rates {
            let (copy, it) = (self.copies.get_mut(&at).expect("a copy"), &mut self.partitions[at]);
            it.bytes += self.written * span.as_millis() as u64 / 1000;
            let bytes = (rate * span.as_millis() as u64 / 1000).min(it.bytes - copy.bytes);
            copy.bytes += bytes;
            let free = self.free.get_mut(&copy.receiver).expect("the receiver is up");
            *free = free.checked_sub(bytes).expect("room on the disk");
            let received = self.received.entry(copy.receiver).or_default();
            *received = (received.0 + bytes, self.now);
            *self.sent.entry(it.leader.expect("a leader")).or_default() += bytes;
            if copy.bytes == it.bytes {
                it.leader = it.leader.filter(|id| copy.to.contains(id)).or(Some(copy.to[0]));
                (it.replicas, it.in_sync) = (copy.to.clone(), copy.to.clone());
                self.copies.remove(&at);
            }
        }
    }
}
