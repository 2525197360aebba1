//! Before which stages the stored settings of the cluster are checked again, and carried over to Kafka 4. Hours or days
//! pass between the plan and these stages, and clients create topics meanwhile.

use crate::model::{MigrationPhase, Version};

use super::document::Upgrade;
use super::stage::Stage;
use super::step::{Proof, Task};

impl Upgrade {
    /// The tasks about settings before `stage`, which is the next one.
    pub(super) fn before_kafka_4(&self, stage: &Stage) -> Vec<Task> {
        let is_4 = |kafka: &str| Version::of(kafka).is_kafka_4_or_later();
        if !is_4(&self.to.kafka) || self.returns_to_zookeeper() {
            return Vec::new();
        }
        let mut runs = self.nodes.iter().map(|node| &node.runs);
        let (checks, carries) = match stage {
            // With ZooKeeper the first stage only changes to the release in between.
            Stage::Release(new) if is_4(&new.kafka) => (
                runs.clone().any(|runs| Version::of(&runs.kafka) < Version::of(&new.kafka)),
                runs.any(|runs| !is_4(&runs.kafka)),
            ),
            Stage::Migration(new) => match stage.phase() {
                Some(MigrationPhase::Enabled | MigrationPhase::Copying) => (true, false),
                Some(MigrationPhase::Brokers | MigrationPhase::Done) => (true, is_4(&new.kafka)),
                Some(MigrationPhase::Withdrawn | MigrationPhase::Finalized) | None => (false, false),
            },
            Stage::Documents => (true, false),
            Stage::Release(_) | Stage::Protocol(_) | Stage::Features(_) => (false, false),
        };
        let check = checks.then_some(Task::Prove(Proof::Settings));
        // Until the documents have moved there is a way back to ZooKeeper, and to a release that needs the old
        // settings.
        let keeps_dropped = stage.phase() == Some(MigrationPhase::Brokers);
        check.into_iter().chain(carries.then_some(Task::CarrySettings { keeps_dropped })).collect()
    }
}
