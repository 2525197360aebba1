//! What a cluster that began with one or two brokers needs once it has three. `plan::kafka` has lowered the replication
//! factors for it, and Kafka never changes those of a topic that exists.
//!
//! Absent on purpose: the operator's topics, and any change of `min.insync.replicas`. Both can block clients or fill
//! disks, so the plan only says what to do.

use std::collections::BTreeSet;

use crate::apply::stage::Stage;
use crate::cluster::store::topic_settings::{PRESENCE_TOPIC, REPLICAS, TOPIC};
use crate::membership::moves::named;
use crate::membership::placement::{self, Goal, Job, Layout};
use crate::model::{BrokerId, Role};

use super::{Planner, job};

const MINIMUM: &str = "min.insync.replicas";
/// Kafka's internal topics, each with the property for its replication factor.
const INTERNAL: [(&str, &str); 3] = [
    ("__consumer_offsets", "offsets.topic.replication.factor"),
    ("__transaction_state", "transaction.state.log.replication.factor"),
    ("__share_group_state", "share.coordinator.state.topic.replication.factor"),
];
/// Kafka stores a minimum in these topics when it creates them, from this property.
const WITH_OWN_MINIMUM: [(&str, &str); 2] = [
    ("__transaction_state", "transaction.state.log.min.isr"),
    ("__share_group_state", "share.coordinator.state.topic.min.isr"),
];

impl Planner<'_> {
    /// The stage that gives the internal topics of Kafka and kafka-node three replicas after the `new` brokers are
    /// filled, and its reason. With one dead machine the cluster would otherwise lose committed offsets, and have no lock
    /// and no `apply` that repairs it. A topic that cannot be raised does not hold up the change.
    pub(super) fn raise_for_growth(&mut self, layout: &Layout, new: &[BrokerId]) -> Option<(Stage, String)> {
        if new.is_empty() || self.config.staying_brokers().count() < REPLICAS {
            return None;
        }
        let (lowered, mut left): (BTreeSet<&str>, BTreeSet<&str>) =
            short_topics(layout).into_iter().partition(|topic| self.was_lowered(topic));
        let mut raised = BTreeSet::new();
        for topic in lowered {
            let unplaced = placement::plan(layout, &self.goal_of_raise(layout, &[topic].into())?).unplaced;
            if let Some(reason) = unplaced.first() {
                self.planned.notes.push(format!("{topic} cannot get {REPLICAS} replicas now: {reason}"));
                left.insert(topic);
            } else {
                raised.insert(topic);
            }
        }
        let was_small =
            self.config.nodes_with(Role::Kafka).filter(|node| !new.contains(&node.broker)).count() < REPLICAS;
        if was_small || !raised.is_empty() {
            self.note_what_is_left(layout, left);
        }
        if raised.is_empty() {
            return None;
        }
        let goal = self.goal_of_raise(layout, &raised)?;
        let topics = Vec::from_iter(raised).join(", ");
        let reason = format!("these topics were created for fewer brokers, and must outlast a dead machine: {topics}");
        Some((Stage::Move { goal }, reason))
    }

    /// For a change that fills no broker, because the third one stays empty or has replicas already.
    pub(super) fn note_lowered_topics(&mut self, layout: &Layout) {
        let short = short_topics(layout);
        if self.config.staying_brokers().count() >= REPLICAS && short.iter().any(|topic| self.was_lowered(topic)) {
            self.note_what_is_left(layout, short);
        }
    }

    fn goal_of_raise(&self, layout: &Layout, topics: &BTreeSet<&str>) -> Option<Goal> {
        let job = Job::Raise { factor: REPLICAS, topics: topics.iter().map(|it| (*it).to_owned()).collect() };
        job::goal(&job, self.config, layout, &self.spared_by(&job, layout), &mut Vec::new()).ok()?
    }

    /// Whether the topic has few replicas only because the cluster had few brokers.
    fn was_lowered(&self, topic: &str) -> bool {
        let is_internal = INTERNAL.iter().any(|(name, key)| *name == topic && !self.is_set_below(key, REPLICAS));
        is_internal || (self.config.quorum() == Role::Controller && [TOPIC, PRESENCE_TOPIC].contains(&topic))
    }

    /// `short` are the topics that keep fewer than three replicas.
    fn note_what_is_left(&mut self, layout: &Layout, short: BTreeSet<&str>) {
        let mut notes = Vec::new();
        if !short.is_empty() {
            notes.push(format!(
                "these topics keep fewer than {REPLICAS} replicas: {}; after this change, run kafka-node apply \
                 replication-factor {REPLICAS} --all",
                named(short)
            ));
        }
        if !self.config.staying_brokers().all(|node| node.passes(MINIMUM)) {
            notes.push(format!(
                "{MINIMUM} is not set, and with Kafka's default of 1 a dead broker can lose acknowledged records; once \
                 the topics have {REPLICAS} replicas, set {MINIMUM} = 2 in [kafka.properties], and run kafka-node apply"
            ));
        }
        for (topic, key) in WITH_OWN_MINIMUM {
            let Some(partition) = layout.partitions.iter().find(|it| it.topic == topic) else { continue };
            // If the minimum was not read, a single replica shows that the topic was created with 1.
            let minimum = layout.min_insync.topics.get(topic).copied().unwrap_or(partition.replicas.len());
            if minimum < 2 && !self.is_set_below(key, 2) {
                notes.push(format!(
                    "{topic} keeps its own {MINIMUM} of 1; once it has {REPLICAS} replicas, run kafka-configs.sh with \
                     --alter --entity-type topics --entity-name {topic} --add-config {MINIMUM}=2"
                ));
            }
        }
        self.planned.notes.extend(notes);
    }

    /// Whether the operator has chosen a number below `usual` for this property.
    fn is_set_below(&self, key: &str, usual: usize) -> bool {
        let mut values =
            self.config.staying_brokers().filter_map(|node| node.properties.iter().rfind(|it| it.key == key));
        values.any(|it| it.value.trim().parse::<usize>().is_ok_and(|number| number < usual))
    }
}

/// The topics that have a partition with fewer than three replicas.
fn short_topics(layout: &Layout) -> BTreeSet<&str> {
    layout.partitions.iter().filter(|it| it.replicas.len() < REPLICAS).map(|it| it.topic.as_str()).collect()
}
