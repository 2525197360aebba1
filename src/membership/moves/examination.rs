//! Gathers the facts that `feasibility` judges.
//!
//! Effects: sends requests that change nothing to brokers and controllers, and reads ZooKeeper; the clock.

use std::collections::BTreeSet;

use crate::client::kafka::broker::{KafkaError, KafkaErrorKind};
use crate::client::kafka::pool::KeptClients;
use crate::client::kafka::settings::{Alteration, Resource};
use crate::cluster::store::{CLUSTER_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::membership::placement::Goal;

use super::observe::{assignments, read, read_for_plan};
use super::{Facts, Feasibility, Key, Moving, judge, trial_throttles};

/// The number of topics in one request.
const AT_ONCE: usize = 500;

/// `goal` is the default if no replica moves. `last` is what the last change has left.
pub async fn examine(config: &Config, store: &Store, goal: &Goal, throttle: u64, last: &Moving) -> Feasibility {
    match gather(config, store, goal, throttle).await {
        Ok(facts) => judge(&facts, goal, throttle, last),
        Err(error) => Feasibility { refusals: Vec::new(), notes: vec![format!("the moves were not checked: {error}")] },
    }
}

async fn gather(config: &Config, store: &Store, goal: &Goal, throttle: u64) -> Result<Facts, String> {
    let (deadline, mut facts) = (Deadline::after(CLUSTER_TIMEOUT * 3), Facts::default());
    facts.staying = config.staying_brokers().map(|node| node.broker).collect();
    for (topic, partitions) in assignments(store, None, deadline).await? {
        facts.deleted.insert(topic, partitions.into_values().flatten().collect());
    }
    if *goal == Goal::default() {
        if !facts.deleted.is_empty() {
            facts.observed = read(config, store, &KeptClients::default(), Some(&Moving::default()), deadline).await?.1;
        }
        return Ok(facts);
    }
    let (mut cluster, observed) = read_for_plan(config, store, &KeptClients::default(), false, deadline).await?;
    facts.values = cluster.values(config, store, &observed, &BTreeSet::new(), deadline).await?;
    let topics: BTreeSet<_> = observed.layout.partitions.iter().map(|it| Resource::Topic(it.topic.clone())).collect();
    let resources = Vec::from_iter(topics.into_iter().chain((!observed.uses_zookeeper).then_some(Resource::Cluster)));
    for some in resources.chunks(AT_ONCE) {
        let levels = cluster.client.settings(some, &Key::ALL.map(Key::name), deadline.left()).await;
        let each = some.iter().zip(levels.map_err(|error| error.to_string())?);
        facts
            .values
            .extend(each.map(|(on, it)| (on.clone(), if *on == Resource::Cluster { it.cluster } else { it.topic })));
    }
    let alterations = trial_throttles(&observed, goal, throttle, &facts.values);
    let is_topic = |it: &Alteration| matches!(it.resource, Resource::Topic(_));
    for some in alterations.chunk_by(|a, b| is_topic(a) && is_topic(b)).flat_map(|it| it.chunks(AT_ONCE)) {
        let mut own = if let Resource::Broker(id) = some[0].resource { cluster.broker(id) } else { None };
        let answer = own.as_deref_mut().unwrap_or(&mut cluster.client).validate(some, deadline.left()).await;
        let refusal = answer.err().filter(KafkaError::is_refusal).map(|error| error.kind);
        if let Some(KafkaErrorKind::Refused { code, message }) = refusal {
            facts.refused.push(format!("{code:?} ({message})"));
        }
    }
    Ok(Facts { observed, ..facts })
}
