//! What a node does for its duty in a change, as a list of tasks. `worker` carries the list out, in a cluster and in
//! the simulation.
//!
//! The order of the tasks is the safety argument:
//! - A stage begins only with the files for which it was planned.
//! - A worker proves that it still is the worker directly before each effect on the cluster.
//! - A node is marked and stopped only after it was seen without replicas and vote.

use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::config::node_logins::LoginStep;
use crate::config::security::SecurityPhase;
use crate::membership::moves::Mode;
use crate::membership::placement::{Goal, Layout};
use crate::model::{BrokerId, Role};
use crate::workflow::Round;

use super::document::{Change, Duty, OUTDATED};
use super::stage::Stage;

/// The next task begins only if this one is done; otherwise the round ends, and the next round has the whole list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    Do(Action),
    /// Stops the change if the action has to wait, or finds that the plan is outdated.
    Require(Action),
    /// One round of the moves: the effects that `moves::decide` returns, each after a [`Task::Renew`].
    Moves(Goal, Mode),
    /// One round that cancels inherited moves. The next task follows in any case: it may be the repair that they need.
    Tend(Goal),
    /// Writes as the worker if its last write is old. That fails if another process has become the worker.
    Renew,
    /// The same, whatever the age of the last write.
    Save,
    /// Finds the order of the rolling restart. If it adds or removes a ZooKeeper server, that one is `first`.
    OrderNodes {
        nodes: Vec<String>,
        first: Option<String>,
    },
    BeginRoll(Vec<(String, Vec<Role>)>),
    /// Gives the rolling restart the state of the change, or aborts that of a change which was replaced.
    OrderRoll,
    /// Gives the change the state of its rolling restart.
    FollowRoll,
    /// Stops the change for this reason, so that the next `apply` replaces it.
    Outdate(String),
    /// Records that no replica moves any more.
    Rest,
    /// Records that this node has done its own part.
    FinishPart,
    Complete,
}

/// What a node finds out or changes outside the shared documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The files of this node are those of the change.
    SameFiles,
    /// So is the configuration of its supervisor, which may have booted with other files. It reloads if that helps.
    SameLoaded,
    /// No node that stays has the maintenance lock. Its permission to go down was for the present quorum.
    AwaitNoLock,
    MakeDynamic,
    ChangeVoter {
        id: i32,
        adds: bool,
    },
    /// The brokers no longer use these directories.
    AwaitDropped(Vec<(BrokerId, String)>),
    AwaitStopped {
        node: String,
        broker: Option<BrokerId>,
    },
    ForgetBroker(BrokerId),
    Unregister(i32),
    ReleaseLock(String),
    SetZnodeAcls {
        protects: bool,
    },

    /// Stores the members of ZooKeeper's ensemble for this node.
    ChooseMembers(Vec<String>),
    /// Stores the phase for this node, unless its old ports are closed already.
    ChoosePhase(SecurityPhase),
    /// Stores the step for this node, if its bundle has this user.
    ChooseLogins(LoginStep, String),
    /// This node can log in at all secured ports.
    ProveLogins,
    /// Lets the supervisor reload. Its next child finds that nothing differs.
    Reload,
    /// Tries to delete the broker's temporary settings, because it will not start again.
    RemoveTemporary,
    RestartServers(Vec<String>),
    StopMember(Role),
    AwaitEmpty(BrokerId),
    AwaitNoVote(i32),
    /// Keeps this node down after a boot.
    MarkLeft,
    Stop,
}

/// The tasks of a duty. `leaving` are the brokers that leave, or have left.
pub fn of_duty(change: &Change, duty: &Duty<'_>, roll: Option<&RollDoc>, leaving: &[BrokerId]) -> Vec<Task> {
    let drain = Goal { drain: leaving.to_vec(), ..Goal::default() };
    let goal = match change.flow.stage() {
        Some(Stage::Move { goal }) => goal.clone(),
        Some(Stage::Restart { drains, .. }) => Goal { directories: drains.clone(), ..drain },
        _ => drain,
    };
    match duty {
        Duty::Own(stage) => [guards(change, stage, roll), own_part(stage)].concat(),
        Duty::Work(stage) => {
            let tend = Vec::from_iter(change.has_inherited_moves().then(|| Task::Tend(goal.clone())));
            [guards(change, stage, roll), tend, for_cluster(change, stage, roll, goal), vec![Task::Complete]].concat()
        }
        Duty::Halt(mode) if change.flow.state == RollState::Running => vec![Task::Moves(goal, *mode), Task::Save],
        Duty::Halt(mode) => vec![Task::Moves(goal, *mode), Task::Rest],
        Duty::FollowOperator if change.flow.is_disobeyed(roll) || change.replaces(roll) => vec![Task::OrderRoll],
        Duty::FollowOperator => vec![Task::FollowRoll],
    }
}

/// The result of [`Action::AwaitDropped`]. A broker keeps a directory that has any partition at its start.
pub fn kept_directory(layout: &Layout, directories: &[(BrokerId, String)]) -> Result<Round, String> {
    for (BrokerId(id), path) in directories {
        let broker = layout.brokers.get(&BrokerId(*id)).filter(|it| it.is_up).ok_or(format!("broker {id} is down"))?;
        let Some(kept) = broker.directories.iter().find(|directory| directory.path == *path) else { continue };
        // Another plan would only restart the broker again.
        return Ok(match kept.partitions.is_empty() {
            true => Round::Waits(format!(
                "broker {id} still uses {path}, which has partitions that are not assigned to it: stop that node, \
                 rename the directory, start the node, and run kafka-node apply resume"
            )),
            false => Round::Outdated(format!(
                "{OUTDATED}: broker {id} still uses {path}, which got a partition during the restart"
            )),
        });
    }
    Ok(Round::Done)
}

fn has_reloaded(change: &Change) -> bool {
    let first_reload = change.flow.stages.iter().position(|stage| matches!(stage, Stage::Reload { adjusts: None, .. }));
    first_reload.is_none_or(|index| index < change.flow.done)
}

/// The proof that the node works with the configuration of the plan.
fn guards(change: &Change, stage: &Stage, roll: Option<&RollDoc>) -> Vec<Task> {
    // Once a server is ready to restart together with the others, all of them have to.
    if change.flow.own_roll(roll).is_some() || !change.parts.ready.is_empty() {
        return Vec::new();
    }
    // Moves that have begun harm no JVM, whatever the files say.
    let is_moving = matches!(stage, Stage::Move { .. }) && change.moving.progress.is_some();
    let actions = [(!is_moving).then_some(Action::SameFiles), has_reloaded(change).then_some(Action::SameLoaded)];
    actions.into_iter().flatten().map(Task::Require).collect()
}

/// The tasks that complete a stage. The last one of a new rolling restart ends the round.
fn for_cluster(change: &Change, stage: &Stage, roll: Option<&RollDoc>, goal: Goal) -> Vec<Task> {
    let moves = Task::Moves(goal, Mode::Run);
    match stage {
        Stage::DynamicQuorum => vec![Task::Renew, Task::Do(Action::MakeDynamic)],
        Stage::AddVoter { id, .. } | Stage::RemoveVoter { id, .. } => {
            let action = Action::ChangeVoter { id: *id, adds: matches!(stage, Stage::AddVoter { .. }) };
            vec![Task::Do(Action::AwaitNoLock), Task::Renew, Task::Do(action)]
        }
        Stage::Move { .. } => vec![moves],
        Stage::Restart { drains, .. } if change.flow.own_roll(roll).is_some() => {
            (!drains.is_empty()).then(|| Task::Require(Action::AwaitDropped(drains.clone()))).into_iter().collect()
        }
        // Kafka prefers an empty directory for new partitions.
        Stage::Restart { jvms, first, drains } => {
            let order = Task::OrderNodes { nodes: jvms.iter().map(|it| it.0.clone()).collect(), first: first.clone() };
            let begin = [order, Task::Save, Task::BeginRoll(jvms.clone())];
            (!drains.is_empty()).then_some(moves).into_iter().chain(begin).collect()
        }
        // Without a cordon, new topics can have landed on the broker since the moves.
        Stage::Remove { node, broker, controller } => [
            broker.map(|_| moves),
            Some(Task::Do(Action::AwaitStopped { node: node.clone(), broker: *broker })),
            Some(Task::Renew),
            broker.map(|broker| Task::Do(Action::ForgetBroker(broker))),
            controller.map(|id| Task::Do(Action::Unregister(id))),
            Some(Task::Do(Action::ReleaseLock(node.clone()))),
        ]
        .into_iter()
        .flatten()
        .collect(),
        Stage::Znodes { protects } => vec![Task::Renew, Task::Do(Action::SetZnodeAcls { protects: *protects })],
        // The change runs at this stage only after the operator has agreed.
        Stage::AwaitClients { .. } => Vec::new(),
        Stage::Reload { .. }
        | Stage::RestartServers { .. }
        | Stage::StopMember { .. }
        | Stage::Secure { .. }
        | Stage::Logins { .. }
        | Stage::ProveLogins { .. } => Vec::new(),
    }
}

fn own_part(stage: &Stage) -> Vec<Task> {
    let actions = match stage {
        Stage::Reload { servers, adjusts: None, .. } => {
            vec![servers.clone().map(Action::ChooseMembers), Some(Action::Reload)]
        }
        Stage::RestartServers { nodes } => vec![Some(Action::RestartServers(nodes.clone()))],
        Stage::StopMember { role, .. } => vec![Some(Action::StopMember(*role))],
        Stage::Remove { broker, controller, .. } => vec![
            broker.map(Action::AwaitEmpty),
            controller.map(Action::AwaitNoVote),
            broker.map(|_| Action::RemoveTemporary),
            Some(Action::MarkLeft),
            Some(Action::Stop),
        ],
        // The operator has agreed to no restart, and without one the change would not be done.
        Stage::Reload { adjusts: Some(_), .. } => {
            return vec![Task::Outdate(format!(
                "{OUTDATED}: this release of kafka-node restarts a broker for each setting"
            ))];
        }
        Stage::Secure { phase, .. } => {
            return vec![Task::Require(Action::ChoosePhase(*phase)), Task::Do(Action::Reload), Task::FinishPart];
        }
        Stage::Logins { step, user, .. } => {
            let choose = Action::ChooseLogins(*step, user.clone());
            return vec![Task::Require(choose), Task::Do(Action::Reload), Task::FinishPart];
        }
        Stage::ProveLogins { .. } => return vec![Task::Require(Action::ProveLogins), Task::FinishPart],
        Stage::DynamicQuorum
        | Stage::AwaitClients { .. }
        | Stage::Znodes { .. }
        | Stage::AddVoter { .. }
        | Stage::RemoveVoter { .. }
        | Stage::Move { .. }
        | Stage::Restart { .. } => return Vec::new(),
    };
    let finish = (!stage.own_parts().is_empty()).then_some(Task::FinishPart);
    actions.into_iter().flatten().map(Task::Do).chain(finish).collect()
}
