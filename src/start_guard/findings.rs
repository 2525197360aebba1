//! The sentences for a broker that `start::decide` holds back: what is in danger, what ends the wait, and the override.

use std::collections::BTreeSet;
use std::path::Path;

use crate::checks::{Finding, Guard, Weight};
use crate::config::Config;
use crate::model::{BrokerId, Role, WaitReason};

use super::copies::named;
use super::memory::Hold;
use super::start::{Danger, Endangered, PATIENCE, Relief};

const BEHIND: &str = "the broker lacks records from before the power cut, and as their leader it would erase them on the other replicas too";

/// The file with which an operator lets the broker start all the same.
pub(super) fn override_file(config: &Config) -> std::path::PathBuf {
    config.paths.runtime_dir.join(Guard::ReplicasLost.ignore_file().unwrap_or_default())
}

/// `metadata` is the broker's copy of the metadata log.
pub(super) fn of(config: &Config, hold: &Hold, metadata: Option<&Path>) -> Finding {
    let anyway = format!("touch {}", override_file(config).display());
    match &hold.danger {
        Danger::OlderMetadata => older_metadata(config, metadata),
        Danger::NoQuorum => replicas_lost(
            Weight::Wait,
            "a log directory is new or lacks records, and only a quorum can tell whether the broker may start without them",
            &format!(
                "start the other controllers, or add those that the configuration lacks; to start anyway, which can erase the other replicas: {anyway}"
            ),
        ),
        Danger::Unreadable(error) => replicas_lost(
            Weight::Wait,
            &format!(
                "a log directory is new or lacks records, and kafka-node cannot read whether Kafka would make the broker \
                 their leader: {error}"
            ),
            &format!(
                "correct that; or, only if kafka-topics.sh --describe shows another leader for each of its partitions: {anyway}"
            ),
        ),
        Danger::Unanswered(error) => {
            let text = format!("kafka-node cannot compare the broker's disks with the cluster's metadata yet: {error}");
            let remedy = format!(
                "wait: after {} s the broker starts without this check; to start at once: {anyway}",
                PATIENCE.as_secs()
            );
            let reason = WaitReason::MetadataUnread { text: format!("{text}; help: {remedy}") };
            replicas_lost(Weight::Wait, &text, &remedy).waits_for(reason)
        }
        Danger::WouldLead(endangered) => would_lead(config, endangered, &hold.running, &anyway),
        Danger::Unkept { partitions, error } => replicas_lost(
            Weight::Refuse,
            &format!(
                "the broker would truncate acknowledged records of {}, which their leader lacked, and kafka-node cannot \
                 copy them to {}: {error}",
                named(partitions),
                config.paths.state_dir.join("kept").display()
            ),
            &format!("correct that; or copy those partitions' directories yourself, and start anyway: {anyway}"),
        ),
        Danger::Behind(fresher) => replicas_lost(
            Weight::Wait,
            BEHIND,
            &format!(
                "it starts when {} has taken over, or after {} s; to start at once: {anyway}",
                node_names(config, fresher).replace(", ", " or "),
                PATIENCE.as_secs()
            ),
        ),
        Danger::BehindByOwnCopy(fresher) => replicas_lost(
            Weight::Wait,
            BEHIND,
            &format!(
                "it starts when the quorum answers and {} has taken over, so start the other nodes; to start at once: {anyway}",
                node_names(config, fresher).replace(", ", " or ")
            ),
        ),
    }
}

fn would_lead(config: &Config, endangered: &[Endangered], running: &BTreeSet<BrokerId>, anyway: &str) -> Finding {
    let fuller: BTreeSet<BrokerId> = endangered.iter().flat_map(|it| it.fuller.iter().copied()).collect();
    let text = format!(
        "the broker has lost records of {}, but Kafka could still make it their leader, which would erase them on {} too",
        named(endangered.iter().map(|it| &it.partition)),
        node_names(config, &fuller)
    );
    let mut awaited = BTreeSet::new();
    let mut without_leader = Vec::new();
    for Endangered { partition, relief, .. } in endangered {
        match relief {
            Relief::Brokers(brokers) => awaited.extend(brokers),
            Relief::Election => without_leader.push(partition),
        }
    }
    let mut steps = Vec::new();
    if !awaited.is_empty() {
        steps.push(format!("it starts when {} has taken over", node_names(config, &awaited).replace(", ", " or ")));
    }
    if without_leader.len() == endangered.len() {
        steps.push("Kafka elects no other broker: bring the disk back, or run kafka-node recover on this node".into());
    } else if !without_leader.is_empty() {
        steps.push(format!(
            "Kafka elects no other broker for {}: run kafka-node recover",
            named(without_leader.clone())
        ));
    }
    let is_stuck = |it: &Endangered| match it.relief {
        Relief::Brokers(_) => it.fuller.iter().all(|broker| !running.contains(broker)),
        Relief::Election => it.fuller.iter().any(|broker| !running.contains(broker)),
    };
    if endangered.iter().any(is_stuck) {
        steps.push(
            "if the other brokers wait too, stop this node and copy those partitions' directories from the fullest"
                .into(),
        );
    }
    steps.push(format!("to start anyway and lose those records everywhere: {anyway}"));
    let weight = if without_leader.is_empty() { Weight::Wait } else { Weight::Refuse };
    replicas_lost(weight, &text, &steps.join("; "))
}

fn replicas_lost(weight: Weight, text: &str, remedy: &str) -> Finding {
    let reason = WaitReason::ReplicasLost { text: format!("{text}; help: {remedy}") };
    Finding { weight, ..Guard::ReplicasLost.holds(Role::Kafka, text, remedy).waits_for(reason) }
}

fn older_metadata(config: &Config, copy: Option<&Path>) -> Finding {
    let copy = copy.map(Path::display).map(|path| path.to_string()).unwrap_or_default();
    let text = format!(
        "the controllers have lost metadata that this broker has, as after a return to a snapshot or a new, empty quorum; \
         {copy} may be its last copy, and a start would give up the younger topics"
    );
    let remedy = format!(
        "bring back the controllers' latest disks; to follow the older metadata instead, stop this node, copy the \
         directories of the younger topics, run mv {copy} {}/, and put a copy of the active controller's log in its place: \
         with none, Kafka can give up other topics too (docs/reference/lost-data.md)",
        config.paths.state_dir.display()
    );
    let reason = WaitReason::MetadataOlder { text: format!("{text}; help: {remedy}") };
    Guard::MetadataOlder.holds(Role::Kafka, text, remedy).waits_for(reason)
}

/// The name of a broker's node, for a sentence.
pub(crate) fn node_name(config: &Config, broker: BrokerId) -> String {
    let node = config.nodes_with(Role::Kafka).find(|node| node.broker == broker);
    node.map_or_else(|| format!("broker {broker}"), |node| node.name.to_string())
}

fn node_names(config: &Config, brokers: &BTreeSet<BrokerId>) -> String {
    brokers.iter().map(|broker| node_name(config, *broker)).collect::<Vec<_>>().join(", ")
}
