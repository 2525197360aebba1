//! Findings about the versions in `libs/`. `checks::judge_survey` calls it.

use crate::model::{KafkaFault, Version};
use crate::plan::Plan;
use crate::plan::release_faults::{ReleaseFault, of_release};

use super::Findings;
use super::Weight::{Advise, Warn};

/// Names the faults of the release that lose records or lock clients out.
pub(super) fn faults(plan: &Plan, found: &mut Findings) {
    let Some(kafka) = &plan.facts.kafka.kafka else { return };
    for ReleaseFault { fault, text, remedy } in of_release(&plan.config, kafka) {
        // The others have a guard, or concern only some clients.
        let weight = if fault == KafkaFault::DeletesTieredRecords { Warn } else { Advise };
        found.add(weight, "kafka-fault", text, remedy);
    }
}

/// Checks whether the versions of Kafka and ZooKeeper in `libs/` belong together.
pub(super) fn versions(plan: &Plan, found: &mut Findings) {
    let install = &plan.facts.kafka;
    let Some(kafka) = &install.kafka else { return };
    let has_several_directories = plan.config.this_node().roles.kafka && plan.config.kafka.log_dirs.len() > 1;
    // The ZooKeeper version that each Kafka release contains.
    let (major, minor) = match Version::of(kafka).line() {
        // Brokers tell the controllers about their directories only since 3.7 (KIP-858).
        Some((3, 6)) if plan.config.uses_controllers() && has_several_directories => {
            let text =
                format!("with KRaft, Kafka {kafka} does not move the leaders away if one of several log_dirs fails");
            return found.add(Warn, "kafka-several-directories", text, "upgrade Kafka: kafka-node upgrade --to 3.9.1");
        }
        Some((3, 6..=9) | (4, _)) if plan.config.uses_controllers() => return,
        Some(_) if plan.config.uses_controllers() => {
            let text = format!("kafka-node was not tested with Kafka {kafka} in KRaft mode, only with 3.6 to 4.x");
            return found.add(
                Warn,
                "kafka-untried",
                text,
                "install a tested release: kafka-node setup --kafka VERSION",
            );
        }
        Some((2, 6..=8)) => (3, 5),
        Some((3, 0..=5)) => (3, 6),
        Some((3, 6..=9)) => (3, 8),
        Some(_) | None => {
            let text = format!("kafka-node was not tested with Kafka {kafka}, only with 2.6 to 3.9");
            return found.add(
                Warn,
                "kafka-untried",
                text,
                "install a tested release: kafka-node setup --kafka VERSION",
            );
        }
    };
    // Confluent's patches change to later lines of ZooKeeper.
    if let Some(zookeeper) = install.zookeeper.as_ref().filter(|_| plan.config.zookeeper.home.is_none())
        && !Version::is_confluent(kafka)
        && Version::of(zookeeper).line().is_some_and(|line| line != (major, minor))
    {
        let text = format!(
            "Kafka's libs directory contains ZooKeeper {zookeeper}, but Kafka {kafka} was released and tested with ZooKeeper {major}.{minor}"
        );
        found.add(
            Warn,
            "zookeeper-line",
            text,
            "unpack Kafka again into an empty directory; do not mix jars of two Kafka versions",
        );
    }
}
