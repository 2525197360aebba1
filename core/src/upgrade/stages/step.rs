//! What each stage needs before it begins, what it does, and what proves that it is complete. `work::tasks` turns that
//! into the work of a node, and knows no kind of stage.

use crate::model::{MigrationPhase, Release};

use super::document::Upgrade;
use super::stage::Stage;

/// One stage as work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// Done in this order before the stage begins.
    pub before: Vec<Task>,
    /// The stage itself, if it restarts no node. Otherwise a rolling restart carries it out.
    pub at_once: Vec<Task>,
    /// Done in this order after the last node has changed, and before the stage counts as complete.
    pub proof: Vec<Task>,
}

/// One effect. It can be repeated, and two nodes may do it at the same time. If it fails, the tasks after it are not
/// done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Fails unless the cluster confirms this.
    Prove(Proof),
    /// Changes the document of the upgrade.
    Record(Change),
    /// Fails if an operator has paused, ended or replaced the upgrade, or has to begin the stage.
    ConfirmRunning,
    /// Writes the rolling restart of the stage.
    BeginRoll,
    /// Pauses or aborts that rolling restart, if an operator has done so with the upgrade before the restart existed.
    FollowOperator,
    /// Makes the class data archives for this version of Kafka.
    MakeArchives(String),
    /// Points `[kafka] home` to the new release, and records the result.
    Link,
    /// Saves what this node runs next.
    Choose(Release),
    /// Saves this former release as what this node runs next, if [`Upgrade::returns_to`] it.
    Keep(Release),
    /// Gives topics and brokers the settings with which Kafka 4 behaves as the release before it, and deletes those
    /// that Kafka 4 has dropped.
    CarrySettings { keeps_dropped: bool },
    /// Raises the features of the cluster to those of this version of Kafka.
    RaiseFeatures(String),
    /// Deletes what controllers have left in ZooKeeper, so that a broker becomes the controller again. Fails while they
    /// may have a quorum.
    ClearZnodes,
    /// Saves a copy of ZooKeeper's data, if there is a ZooKeeper.
    KeepCopy,
    /// Makes another controller the active one, which then writes all metadata to ZooKeeper again. That deletes
    /// what only ZooKeeper has, so it is no remedy for a failed [`Proof::SameMetadata`].
    ChangeController,
    /// Creates the topic for the shared documents.
    MakeTopic,
    /// Moves the shared documents from ZooKeeper to the topic.
    MoveDocuments,
}

/// A fact that brokers, controllers or ZooKeeper confirm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The whole cluster has completed this phase of the migration.
    Phase(MigrationPhase),
    /// No controller runs. One of an earlier attempt would bring its old metadata into the new quorum.
    NoController,
    /// ZooKeeper and the controllers have the same topics, settings, ACLs, users and tokens.
    SameMetadata,
    /// The controllers have no ACL that ZooKeeper cannot store. With one, a newly elected controller never finishes
    /// writing to ZooKeeper, and brokers that use ZooKeeper receive no change (`ZkAclMigrationClient`).
    Storable,
    /// ZooKeeper has every change that the controllers have decided.
    Written,
    /// This node's controller may stop permanently.
    MayWithdraw,
    /// The release at the end of the upgrade accepts the settings that the cluster stores.
    Settings,
    /// All brokers and quorum members serve, and all replicas are in sync.
    Healthy,
    /// The state of the cluster can be read completely.
    Readable,
    /// Each broker runs what the stage gave it. If one does not, the upgrade stops.
    Releases,
}

/// A change of the upgrade's document by a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The node has made its class data archives.
    Prepared,
    /// The node has entered the stage without a rolling restart.
    Entered,
    /// There is no way back to ZooKeeper from now on. Fails unless the upgrade is running.
    LeavesZooKeeper,
    /// The active controller has changed, so that ZooKeeper gets all metadata again.
    Rewritten,
    /// After an abort, the node keeps the release that it runs.
    Settled,
    /// The stage is due, but a person has to begin it.
    Withheld,
    /// The stage is complete.
    Complete,
}

impl Upgrade {
    /// The next stage as work.
    pub fn step(&self) -> Step {
        use Task::{ClearZnodes, Prove};
        let Some(stage) = self.stages.get(self.done) else { return Step::default() };
        let proof = match stage.phase() {
            Some(phase @ MigrationPhase::Withdrawn) => {
                vec![Prove(Proof::Written), ClearZnodes, Prove(Proof::Phase(phase))]
            }
            Some(phase) => vec![Prove(Proof::Phase(phase))],
            None => Vec::new(),
        };
        let (before, at_once) = match stage {
            Stage::Release(_) | Stage::Protocol(_) => (Vec::new(), Vec::new()),
            Stage::Features(kafka) => (Vec::new(), vec![Task::ConfirmRunning, Task::RaiseFeatures(kafka.clone())]),
            Stage::Documents => (
                vec![Prove(Proof::Phase(MigrationPhase::Brokers)), Prove(Proof::SameMetadata), Task::KeepCopy],
                // A policy for topics may refuse this one, and then the way back must still be open.
                vec![Task::ConfirmRunning, Task::MakeTopic, Task::Record(Change::LeavesZooKeeper), Task::MoveDocuments],
            ),
            Stage::Migration(_) => ([self.before_phase(stage.phase()), vec![Task::KeepCopy]].concat(), Vec::new()),
        };
        // No person looks at the cluster when a timer ends the way back.
        let health = Vec::from_iter(self.ends_soak_time().then_some(Prove(Proof::Healthy)));
        Step { before: [health, before, self.before_kafka_4(stage)].concat(), at_once, proof }
    }

    /// What must be true before the nodes enter a phase. Later it would be too late: a broker that starts without
    /// ZooKeeper before the metadata was copied renames all its replicas, and a broker that still uses ZooKeeper after
    /// the end of the migration receives no change any more.
    fn before_phase(&self, phase: Option<MigrationPhase>) -> Vec<Task> {
        let prove = |phase| Task::Prove(Proof::Phase(phase));
        let mut phases = self.nodes.iter().map(|node| node.runs.phase());
        match phase {
            // No controller of this attempt runs yet, and the new ones must find nothing of an earlier attempt.
            Some(MigrationPhase::Copying) if phases.clone().all(|phase| phase == Some(MigrationPhase::Enabled)) => {
                vec![prove(MigrationPhase::Enabled), Task::Prove(Proof::NoController), Task::ClearZnodes]
            }
            // An operator may have ended the way back before a broker became the controller again. A broker that
            // restarts needs one.
            Some(MigrationPhase::Enabled) | None if phases.any(|phase| phase == Some(MigrationPhase::Withdrawn)) => {
                vec![Task::ClearZnodes]
            }
            Some(MigrationPhase::Copying) => vec![Task::Prove(Proof::Storable)],
            Some(MigrationPhase::Brokers) => vec![Task::Prove(Proof::Storable), prove(MigrationPhase::Copying)],
            Some(MigrationPhase::Finalized) => vec![prove(MigrationPhase::Brokers)],
            Some(MigrationPhase::Done) => vec![prove(MigrationPhase::Finalized)],
            Some(MigrationPhase::Withdrawn | MigrationPhase::Enabled) | None => Vec::new(),
        }
    }
}
