//! What a node does next for an upgrade, as a list of tasks, and what each task writes into the shared documents.
//! `execute` carries the list out in a cluster, and `tests/sim/upgrade.rs` in a model of one.
//!
//! Two nodes may work on the same stage at the same time: the shared documents decide which result counts.

use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::model::ObjectionCode;
use crate::model::{ActionMode, MigrationPhase, NodeName, Release, Role, WorkCommand, WorkKind};
use crate::plan::inter_broker::BrokerProtocol;
use crate::upgrade::stages::document::{Upgrade, UpgradeDoc};
use crate::upgrade::stages::link::Link;
use crate::upgrade::stages::step::{Change, Proof, Task};

/// The work of one node on one stage, decided from the documents as the node has read them.
#[derive(Clone, Debug)]
pub struct Work {
    pub kind: WorkKind,
    pub node: NodeName,
    pub upgrade: Upgrade,
    /// The last rolling restart.
    pub roll: Option<RollDoc>,
}

/// Another node has done the work, or an operator has paused or ended the upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Obsolete;

impl Work {
    /// The tasks in their order. `nodes` are the nodes of the cluster.
    pub fn tasks(&self, nodes: &[NodeName]) -> Vec<Task> {
        let step = self.upgrade.step();
        let (readable, complete) = (Task::Prove(Proof::Readable), Task::Record(Change::Complete));
        match self.kind {
            WorkKind::Check => Vec::new(),
            WorkKind::Link => vec![Task::Link],
            WorkKind::Keep => {
                let unsettled = self.upgrade.unsettled_nodes(self.roll.as_ref());
                match unsettled.iter().find(|it| it.node == self.node.as_str()) {
                    Some(own) => vec![Task::Keep(own.runs.clone()), Task::Record(Change::Settled)],
                    None => Vec::new(),
                }
            }
            _ if self.upgrade.is_disobeyed(self.roll.as_ref()) => vec![Task::FollowOperator],
            WorkKind::Prepare => {
                vec![Task::MakeArchives(self.upgrade.next_release().to_owned()), Task::Record(Change::Prepared)]
            }
            WorkKind::Begin if self.upgrade.waits_for_operator(self.roll.as_ref()) => {
                vec![Task::Prove(Proof::Storable), Task::Prove(Proof::Written)]
            }
            WorkKind::Begin if self.upgrade.withholds_finish() => vec![Task::Record(Change::Withheld)],
            WorkKind::Begin if self.upgrade.must_rewrite() => {
                vec![Task::Prove(Proof::Storable), Task::ChangeController, Task::Record(Change::Rewritten)]
            }
            WorkKind::Begin if self.upgrade.steps(nodes).is_empty() => {
                [step.before, vec![readable], step.at_once, vec![complete]].concat()
            }
            // An operator changes the upgrade first and then the rolling restart; a node writes the rolling restart
            // first and then reads the upgrade. So one of them sees what the other has written.
            WorkKind::Begin => {
                [step.before, vec![readable, Task::ConfirmRunning, Task::BeginRoll, Task::FollowOperator]].concat()
            }
            WorkKind::Complete => [step.proof, vec![Task::Prove(Proof::Releases), complete]].concat(),
            WorkKind::Withdraw => {
                let entered = self.upgrade.enter(&self.node).nodes.into_iter().find(|it| it.node == self.node.as_str());
                // The phase is on disk before the others count this node as changed.
                let tasks = |own: Release| {
                    vec![Task::Prove(Proof::MayWithdraw), Task::Choose(own), Task::Record(Change::Entered)]
                };
                entered.map(|progress| tasks(progress.runs)).unwrap_or_default()
            }
        }
    }

    /// What the action `finish-upgrade` does, if these tasks follow the end of the soak time or withhold the stage.
    pub fn finish_mode(&self) -> Option<ActionMode> {
        let is_due = self.upgrade.ends_soak_time() || self.upgrade.withholds_finish();
        let mode = if self.upgrade.withholds_finish() { ActionMode::Reports } else { ActionMode::Acts };
        (self.kind == WorkKind::Begin && is_due && !self.upgrade.is_disobeyed(self.roll.as_ref())).then_some(mode)
    }

    /// The document after `change`. It stays as it is if another node has completed the stage. `at` is the present
    /// time.
    pub fn record(&self, change: Change, doc: &UpgradeDoc, at: &str) -> Result<UpgradeDoc, Obsolete> {
        if change == Change::LeavesZooKeeper {
            self.confirm_running(doc)?;
        }
        Ok(self.change(doc, |upgrade| match change {
            Change::Prepared => {
                let mut upgrade = upgrade.clone();
                upgrade.nodes.iter_mut().filter(|it| it.node == self.node.as_str()).for_each(|it| it.prepared = true);
                upgrade
            }
            Change::Settled => {
                let mut upgrade = upgrade.clone();
                upgrade.nodes.iter_mut().filter(|it| it.node == self.node.as_str()).for_each(|it| it.is_settled = true);
                upgrade
            }
            Change::Entered => upgrade.enter(&self.node),
            Change::LeavesZooKeeper => Upgrade { leaves_zookeeper: true, ..upgrade.clone() },
            Change::Rewritten => Upgrade { rewritten: true, ..upgrade.clone() },
            Change::Withheld => upgrade.withheld(),
            Change::Complete => upgrade.complete(self.roll.as_ref(), at),
        }))
    }

    /// The document after this node has tried to change its link.
    pub fn linked(&self, doc: &UpgradeDoc, link: &Link) -> UpgradeDoc {
        self.change(doc, |upgrade| upgrade.linked(self.node.as_str(), link))
    }

    /// The document after the upgrade has `stopped`.
    pub fn stop(&self, doc: &UpgradeDoc, stopped: &RollState) -> UpgradeDoc {
        self.change(doc, |upgrade| upgrade.in_state(stopped.clone()))
    }

    pub fn confirm_running(&self, doc: &UpgradeDoc) -> Result<(), Obsolete> {
        self.stored(doc)
            .filter(|upgrade| upgrade.state == RollState::Running && upgrade.may_finish())
            .map(drop)
            .ok_or(Obsolete)
    }

    /// The rolling restart of the stage, in which the nodes take their turns in this order.
    pub fn new_roll(&self, order: &[NodeName], at: &str) -> RollDoc {
        let (upgrade, steps) = (&self.upgrade, self.upgrade.steps(order));
        let because =
            format!("upgrade to Kafka {}, step {} of {}", upgrade.to.kafka, upgrade.done + 1, upgrade.stages.len());
        let nodes = steps.iter().map(|(node, _)| node.clone()).collect();
        // ZooKeeper keeps running while the controllers write to it. If a reply is lost in its restart, all their later
        // writes fail, and brokers that use ZooKeeper hear of no change (`KRaftMigrationDriver`).
        let writes =
            steps.iter().filter(|it| matches!(it.1.phase(), Some(MigrationPhase::Copying | MigrationPhase::Brokers)));
        let services = Vec::from_iter(writes.map(|(node, _)| (node.clone(), vec![Role::Controller, Role::Kafka])));
        let roll = RollDoc::plan(&upgrade.roll_id(), upgrade.verb(&steps), &upgrade.by, &because, at, nodes);
        let pause_after_first = upgrade.pause_of_roll(WorkCommand::Upgrade);
        let roll = RollDoc { examined: upgrade.examined.clone(), pause_after_first, ..roll };
        if upgrade.restarts.is_empty() {
            return roll.with_releases(&steps).with_services(&services);
        }
        roll.with_services(&Vec::from_iter(steps.into_iter().map(|(node, _)| (node, vec![Role::Kafka]))))
    }

    /// The rolling restart, in the state that an operator has given to the upgrade in `doc`.
    pub fn follow_operator(&self, doc: &UpgradeDoc, roll: &RollDoc) -> Result<RollDoc, String> {
        self.upgrade.follow_operator(self.stored(doc).map(|upgrade| &upgrade.state), roll)
    }

    /// Compares what the brokers report with what they should run after the stage. Returns the state in which the
    /// upgrade stops if one of them differs.
    ///
    /// # Errors
    /// Why that is not known yet.
    pub fn judge_releases(&self, brokers: &[(NodeName, Option<BrokerProtocol>)]) -> Result<Option<RollState>, String> {
        let after = self.upgrade.complete(self.roll.as_ref(), "");
        if after.done == self.upgrade.done {
            let stage = self.stage();
            return Err(format!(
                "the step \"{stage}\" is not complete yet, because not all nodes have stopped their controllers"
            ));
        }
        for (node, seen) in brokers {
            let Some(own) = after.nodes.iter().find(|progress| progress.node == node.as_str()) else { continue };
            if !seen.as_ref().ok_or_else(|| format!("the broker on {node} does not respond"))?.fits(&own.runs) {
                let reason = format!(
                    "its broker should run {} by now, but does not; find the cause with kafka-node why on {node}, then continue: kafka-node upgrade resume",
                    own.runs
                );
                return Ok(Some(RollState::stopped(node, ObjectionCode::StepFailed, &reason)));
            }
        }
        Ok(None)
    }

    /// The stage as text.
    pub fn stage(&self) -> String {
        self.upgrade.stages.get(self.upgrade.done).map(ToString::to_string).unwrap_or_default()
    }

    /// The upgrade in `doc`, unless it was replaced or its stage was completed.
    fn stored<'a>(&self, doc: &'a UpgradeDoc) -> Option<&'a Upgrade> {
        doc.upgrade.as_ref().filter(|upgrade| upgrade.roll_id() == self.upgrade.roll_id())
    }

    fn change(&self, doc: &UpgradeDoc, to: impl Fn(&Upgrade) -> Upgrade) -> UpgradeDoc {
        self.stored(doc).map_or_else(|| doc.clone(), |upgrade| UpgradeDoc { upgrade: Some(to(upgrade)), ..doc.clone() })
    }
}
