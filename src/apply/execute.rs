//! The effects of a node's tasks in a change, and its answer to the question of `kafka-node apply`. The supervisor runs
//! them in a child process. `tasks` decides their order.
//!
//! Effects: the shared documents, brokers and controllers; the configuration files and those in `state_dir`; the
//! control socket; the root unit.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Duration;

use crate::apply::answer;
use crate::apply::report::NodeReport;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::preconditions::questions::ask_directly;
use crate::cluster::safety::batches::{self, Batches, Together};
use crate::cluster::safety::roll_order::order;
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store, StoreError};
use crate::config::Config;
use crate::jvm::{deleting_edit, running_roles, started};
use crate::machine::node_config::load_in_phase;
use crate::membership::moves::{Decision, Effect, Mode, Mover, Moving, Scope, forget_broker, observe};
use crate::membership::placement::{Goal, Layout};
use crate::membership::voters::change;
use crate::membership::{ensemble, left};
use crate::model::{BrokerId, MarkOutcome, NodeName, Presence, QuorumRole, Role, WorkTask};
use crate::preflight::{Examiner, Occasion, Summary, examine, plan_here};
use crate::report::ask;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::workflow::Round;
use crate::workflow::setup::{NodeSetup, RootUnit};
use crate::workflow::worker::{self, Outcome};

use super::contradiction;
use super::document::{ApplyDoc, Change, EDITED, Survey};
use super::irreversible;
use super::securing::node as securing;
use super::servers;
use super::tasks::{self, Action};
use super::temporary;
use super::worker::{ApplyWorker, Site};

/// Less than the command waits for the answer.
const SETUP_LIMIT: Duration = Duration::from_secs(240);

/// Does what is due for this node. `due` is the task for which the supervisor has waited.
pub async fn work(config: &Config, store: &Store, due: &WorkTask) -> Result<Outcome, String> {
    let node = &config.this_node().name;
    let site = RealSite { config, store, mover: Mover::default() };
    let leaving = config.nodes_with(Role::Kafka).filter(|node| node.leaves).map(|node| node.broker).collect();
    let mut worker = ApplyWorker::new(store, site, tasks::of_duty, node.clone(), leaving);
    worker::work::<_, UpgradeDoc>(store, node, Some(due), &mut worker).await
}

/// Why this node must not begin its step in the rolling restart `roll`. The restart would load the files, so a step that
/// may begin also confirms what they delete.
pub async fn refusal_of_step(
    config: &Config,
    store: &Store,
    roll: &RollDoc,
) -> Result<Option<MarkOutcome>, StoreError> {
    let change = if ApplyDoc::is_own(roll) { Some(store.read::<ApplyDoc>(REQUEST_TIMEOUT).await?) } else { None };
    let config = config.clone();
    let roll = roll.clone();
    let judge = move || {
        let files = match files(&config) {
            Ok(files) => files,
            // The check before the step refuses invalid files.
            Err(_) if change.is_none() => return None,
            Err(error) => return Some(MarkOutcome::Refused(error)),
        };
        let refusal = match &change {
            Some(doc) => doc.refusal_of_step(&roll, &files.fingerprint).map(MarkOutcome::Outdated),
            None => deleting_edit::last_values(&config, started::running(&config).jvm(Role::Kafka))
                .and_then(|running| irreversible::refusal_of_step(&running, &files, roll.examined.as_deref()))
                .map(MarkOutcome::Refused),
        };
        refusal.or_else(|| deleting_edit::confirm(&files).err().map(MarkOutcome::Refused))
    };
    Ok(tokio::task::spawn_blocking(judge).await.unwrap_or_else(|error| Some(MarkOutcome::Refused(error.to_string()))))
}

pub(super) struct RealSite<'a> {
    pub config: &'a Config,
    pub store: &'a Store,
    mover: Mover,
}

impl Site for RealSite<'_> {
    async fn examine(&mut self, question: &Survey) -> Result<NodeReport, String> {
        if let Some(fingerprint) = &question.sets_up {
            let setup = self.set_up(fingerprint).await.unwrap_or_else(NodeSetup::failed);
            return Ok(NodeReport { node: self.config.this_node().name.to_string(), setup, ..NodeReport::default() });
        }
        let loaded = self.config.origin.config().map_err(|error| error.one_line().to_owned())?;
        let unnoted = if question.refuses_deletions { files(&loaded).ok() } else { None };
        let unnoted = unnoted.and_then(|files| deleting_edit::refuse(&files).err());
        let mut report = answer::examine(&loaded).await;
        report.notes.extend(unnoted);
        Ok(report)
    }

    async fn look(
        &mut self,
        goal: &Goal,
        throttle: u64,
        mode: Mode,
        moving: &Moving,
        scope: Scope,
    ) -> Result<Decision, String> {
        self.mover.look((self.config, self.store), goal, throttle, mode, moving, scope).await
    }

    async fn move_replicas(&mut self, effect: Effect) -> Result<(), String> {
        self.mover.perform(self.config, self.store, effect).await
    }

    async fn order(&mut self, nodes: &[NodeName], first: Option<&str>, together: &Together) -> Batches {
        let view = read_snapshot(self.config, CLUSTER_TIMEOUT).await;
        let mut order: Vec<NodeName> = order(&view, nodes).into_iter().map(|(node, _)| node).collect();
        if let Some(first) = first {
            // A restarted server cannot follow a leader that is not among its members, so the leader must not change.
            let leader = view.members.iter().find(|member| member.state.role() == Some(QuorumRole::Leader));
            order.sort_by_key(|node| (node.as_str() != first, leader.is_some_and(|leader| leader.node == *node)));
        }
        batches::plan(self.config, &view, &order, together)
    }

    async fn act(
        &mut self,
        action: &Action,
        change: &Change,
        moving: &mut Moving,
        outcome: &mut Outcome,
    ) -> Result<Round, String> {
        let config = self.config;
        let store = self.store;
        // The supervisor may not have loaded the files yet.
        if contradiction::of(action, config).is_some() {
            contradiction::of(action, &files(config)?).map_or(Ok(()), Err)?;
        }
        let waits = match action {
            Action::SameFiles if files(config)?.fingerprint == change.fingerprint => None,
            Action::SameFiles => return Ok(Round::Outdated(EDITED.to_owned())),
            Action::SameLoaded if config.fingerprint == change.fingerprint => None,
            Action::SameLoaded => {
                outcome.reloads = files(config)?.fingerprint == change.fingerprint;
                return Ok(if outcome.reloads { Round::Continues } else { Round::Outdated(EDITED.to_owned()) });
            }
            Action::AwaitNoLock => self.lock_holder(change).await?,
            Action::MakeDynamic => change::make_dynamic(config).await.map(|()| None)?,
            Action::ChangeVoter { id, adds } => change::change_voter(config, *id, *adds).await?,
            Action::AwaitDropped(directories) => return tasks::kept_directory(&self.layout().await?, directories),
            Action::AwaitStopped { node, broker } => self.still_runs(node, *broker).await?,
            Action::ForgetBroker(broker) => forget_broker(config, store, *broker, moving).await.map(|()| None)?,
            Action::Unregister(id) => {
                outcome.lines.extend(change::unregister(config, *id).await?.map(|note| format!("apply: {note}")));
                None
            }
            Action::ReleaseLock(node) => {
                let node = NodeName::new(node);
                let because = "the node has left the cluster";
                match store.force_release(&node, &change.flow.by, because, REQUEST_TIMEOUT).await {
                    Ok(_) | Err(StoreError::Refused(_)) => None,
                    Err(error) => return Err(error.to_string()),
                }
            }
            Action::ChooseMembers(servers) => {
                let servers: Vec<NodeName> = servers.iter().map(NodeName::new).collect();
                ensemble::choose_members(&files(config)?, &servers).map(|()| None)?
            }
            Action::ChoosePhase(phase) => securing::choose(&files(config)?, *phase)?,
            Action::ChooseLogins(step, user) => securing::choose_logins(&files(config)?, *step, user)?,
            Action::ProveLogins => securing::prove_logins(config).await?,
            Action::SetZnodeAcls { protects } => securing::set_znode_acls(config, *protects).await.map(|()| None)?,
            Action::Reload => {
                let files = files(config)?;
                if files.origin.has_same_content(&config.origin) {
                    return Ok(Round::Done);
                }
                // The supervisor would refuse too, but only its journal would say why.
                let examiner = Examiner::in_service(ask_directly, vec![config.paths.state_dir.clone()]);
                let plan = plan_here(files).map_err(|finding| finding.objection().to_string())?;
                Summary::of(&examine(&plan, Occasion::Reload, &examiner)).into_result()?;
                // A broker that is down has no later step, in which it would get the files.
                let is_down = !running_roles(&config.paths.state_dir).contains(&Role::Kafka);
                if is_down && plan.config.fingerprint == change.fingerprint {
                    deleting_edit::confirm(&plan.config)?;
                }
                outcome.reloads = true;
                return Ok(Round::Continues);
            }
            // If one stays, kafka-node deletes it when another broker starts with this id.
            Action::RemoveTemporary => {
                let _ = temporary::remove_all(config).await;
                None
            }
            Action::RestartServers(nodes) => return servers::restart_together(self, change, nodes).await,
            Action::StopMember(role) => {
                outcome.reloads = servers::stop_member(config, *role).await?;
                return Ok(if outcome.reloads { Round::Continues } else { Round::Done });
            }
            // The worker moves such replicas, and reports what that waits for.
            Action::AwaitEmpty(broker) => {
                let has_replica = self.layout().await?.partitions.iter().any(|it| it.replicas.contains(broker));
                return Ok(if has_replica { Round::Continues } else { Round::Done });
            }
            Action::AwaitNoVote(id) => change::has_vote(config, *id).await?.then(|| {
                "its controller has a vote again; run kafka-node apply abort, and then kafka-node apply".to_owned()
            }),
            Action::MarkLeft => left::mark(config).map(|()| None)?,
            Action::Stop => {
                ask::stop(&config.paths.runtime_dir, false).map_err(|error| error.to_string())?;
                return Ok(Round::Continues);
            }
        };
        Ok(waits.map_or(Round::Done, Round::Waits))
    }
}

impl RealSite<'_> {
    async fn set_up(&self, fingerprint: &str) -> Result<NodeSetup, String> {
        match files(self.config)? {
            files if files.fingerprint != fingerprint => Err(EDITED.to_owned()),
            files => RootUnit { running: self.config, files: &files }.run(None, SETUP_LIMIT).await,
        }
    }

    pub async fn lock_holder(&self, change: &Change) -> Result<Option<String>, String> {
        let lock = self.store.read_lock(REQUEST_TIMEOUT).await.map_err(|error| error.to_string())?;
        let holder = lock.holders.into_iter().find(|holder| change.workers.contains(&holder.node));
        Ok(holder.map(|holder| format!("{} has the maintenance lock", holder.node)))
    }

    async fn layout(&self) -> Result<Layout, String> {
        Ok(observe(self.config, self.store, CLUSTER_TIMEOUT).await?.layout)
    }

    async fn still_runs(&self, node: &str, broker: Option<BrokerId>) -> Result<Option<String>, String> {
        let registered = self.store.registered(REQUEST_TIMEOUT).await.map_err(|error| error.to_string())?;
        let mut online = registered.online.iter().filter(|it| it.0.as_str() == node).flat_map(|(_, online)| online);
        let has_broker = broker.is_some_and(|broker| registered.brokers.contains(&broker));
        let runs = has_broker || online.any(|online| online.seen.status != Presence::STOPPING);
        Ok(runs.then(|| format!("{node} has not stopped yet")))
    }
}

/// The configuration of the files.
fn files(config: &Config) -> Result<Config, String> {
    load_in_phase(&config.origin.source()).map_err(|error| error.one_line().to_owned())
}
