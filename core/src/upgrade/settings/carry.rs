//! The changes of stored settings with which a cluster behaves as before, although Kafka 4 drops settings, changes a
//! default, and fixes `min.insync.replicas` for the whole cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::Release;
use crate::model::settings::{Alteration, Resource, Settings};
use crate::plan::features::of_release;

use super::stored::{AFTER, BEFORE, Broker, DIFFERENCE, DROPPED, Key, MIN_INSYNC, Stored, number};

/// No limit. Before Kafka 4 it is the default of all limits for timestamps, and a successor with this value has the
/// value of [`DIFFERENCE`] (`LogConfig` and `KafkaConfig` of 3.9).
pub(super) const UNLIMITED: i64 = i64::MAX;
/// The successors of [`DIFFERENCE`], each with its default in Kafka 4.
const SUCCESSORS: [(Key, i64); 2] = [(BEFORE, UNLIMITED), (AFTER, 3_600_000)];
/// When this feature is turned on, the controller deletes each broker's dynamic `min.insync.replicas`. It also stores
/// the value of its own file as the cluster default, unless there is one (`maybeGenerateElrSafetyRecords`).
pub const ELIGIBLE_LEADERS: &str = "eligible.leader.replicas.version";

/// The changes before the first broker starts with Kafka 4. With `keeps_dropped` the old settings stay, for a return to
/// a release that lacks their successors.
///
/// They must be applied in this order, because a successor of the cluster hides the old setting of a broker, and both
/// hide that of a topic. Then a repetition after a failure has the same result.
pub fn to_kafka_4(stored: &Stored, keeps_dropped: bool) -> Vec<Alteration> {
    let alteration = |(resource, settings): (Resource, &Settings)| {
        let mut values = BTreeMap::new();
        for (key, default) in SUCCESSORS {
            let value = match &resource {
                Resource::Topic(_) => of_topic(stored, settings, key),
                Resource::Broker(id) => stored.brokers.get(id).and_then(|it| of_broker(stored, it, key, default)),
                Resource::Cluster => of_cluster(stored, key, default),
            };
            values.extend(value.map(|value| (key.of(&resource), Some(value.to_string()))));
        }
        let dropped = DROPPED.iter().map(|key| key.of(&resource)).filter(|key| settings.contains_key(*key));
        values.extend(dropped.filter(|_| !keeps_dropped).map(|key| (key, None)));
        (!values.is_empty()).then_some(Alteration { resource, values })
    };
    stored.dynamic().filter_map(alteration).collect()
}

/// The nodes whose broker would forget a time of its file through [`to_kafka_4`]. `releases` has what each node runs.
pub fn would_forget(stored: &Stored, releases: &[(String, Release)]) -> BTreeSet<String> {
    let changes_a_default = to_kafka_4(stored, false).iter().any(|it| !matches!(it.resource, Resource::Topic(_)));
    if changes_a_default { stored.forgetful(releases) } else { BTreeSet::new() }
}

fn of_topic(stored: &Stored, topic: &Settings, key: Key) -> Option<i64> {
    let (old, own) = (number(topic, DIFFERENCE.0)?, number(topic, key.0));
    let is_limit = |value: Option<i64>| value.is_some_and(|value| value != UNLIMITED);
    let applies = match own {
        Some(_) => !is_limit(own),
        None => stored.brokers.values().any(|broker| !is_limit(stored.effective(broker, key.1))),
    };
    (applies && own != Some(old)).then_some(old)
}

/// The old setting in a file is not carried over: each node refuses it, and the operator writes the successors.
fn of_broker(stored: &Stored, broker: &Broker, key: Key, default: i64) -> Option<i64> {
    let present = stored.effective(broker, key.1);
    let old = [&broker.dynamic, &stored.cluster].into_iter().find_map(|settings| number(settings, DIFFERENCE.1));
    let before = present.filter(|value| *value != UNLIMITED).or(old).or(stored.is_before_4.then_some(UNLIMITED))?;
    let after = number(&broker.dynamic, key.1).or(of_cluster(stored, key, default)).or(present).unwrap_or(default);
    (before != after).then_some(before)
}

fn of_cluster(stored: &Stored, key: Key, default: i64) -> Option<i64> {
    let present = number(&stored.cluster, key.1);
    let old = number(&stored.cluster, DIFFERENCE.1).or(stored.is_before_4.then_some(UNLIMITED));
    let before = present.filter(|value| *value != UNLIMITED).or(old)?;
    // A cluster default would take precedence over what the operator has written.
    let hides_file = present.is_none() && stored.brokers.values().any(|broker| broker.file.contains_key(key.1));
    (before != present.unwrap_or(default) && !hides_file).then_some(before)
}

/// Whether Kafka `to` has [`ELIGIBLE_LEADERS`].
pub(super) fn has_eligible_leaders(to: &str) -> bool {
    of_release(to).any(|(name, _)| name == ELIGIBLE_LEADERS)
}

/// The change, if one is needed, after which [`ELIGIBLE_LEADERS`] leaves `min.insync.replicas` as it is.
///
/// # Errors
/// The brokers have different values. The lower one could lose records, and the higher one could block producers.
pub fn min_insync(stored: &Stored) -> Result<Option<Alteration>, String> {
    let of = |broker| stored.effective(broker, MIN_INSYNC).unwrap_or(1);
    let values: BTreeSet<i64> = stored.brokers.values().map(of).collect();
    if values.len() > 1 {
        let each: Vec<String> =
            stored.brokers.iter().map(|(id, it)| format!("{} on broker {}", of(it), id.0)).collect();
        return Err(format!(
            "{MIN_INSYNC} is {}, but from Kafka 4.1 on all brokers have one value: choose it with kafka-configs.sh --alter {} \
             --add-config {MIN_INSYNC}=N, and delete the dynamic value of each broker that has one",
            each.join(", "),
            Resource::Cluster.options()
        ));
    }
    let value = values.first().filter(|value| number(&stored.cluster, MIN_INSYNC) != Some(**value));
    let set = |value: &i64| [(MIN_INSYNC, Some(value.to_string()))].into();
    Ok(value.map(|value| Alteration { resource: Resource::Cluster, values: set(value) }))
}
