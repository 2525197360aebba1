//! Carries out this node's duty in a change, and answers the question of `kafka-node apply`. The supervisor runs it in
//! a child process, and repeats it after a failure.
//!
//! Effects: the shared documents, brokers and controllers; the files in `state_dir`; the control socket; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::cell::{Cell, RefCell};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::cluster::documents::identity::wall_clock;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::safety::verdict::order;
use crate::cluster::store::{CLUSTER_TIMEOUT, Procedure, REQUEST_TIMEOUT, Store, StoreError};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::machine::last_broker::load_in_phase;
use crate::membership::moves::{Mode, Mover, Moving, Round, forget_broker, observe};
use crate::membership::placement::Goal;
use crate::membership::voters::change;
use crate::membership::{ensemble, left, report};
use crate::model::{BrokerId, NodeName, Presence, QuorumRole, Role, RollVerb, WorkTask};
use crate::report::ask;

use super::document::{ApplyDoc, BEAT, Change, Duty};
use super::servers;
use super::stage::Stage;

/// A child works this long at most, and then leaves the rest to the next one. The supervisor allows it 15 minutes.
const SHIFT: Duration = Duration::from_secs(600);
/// The pause between two looks at the cluster.
const PAUSE: Duration = Duration::from_secs(2);

/// What a child tells its supervisor.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    /// What was done, for the journal.
    pub lines: Vec<String>,
    /// The supervisor has to reload.
    pub reloads: bool,
}

/// Does what is due for this node. `due` is the task for which the supervisor has waited.
pub async fn work(config: &Config, store: &Store, due: &WorkTask) -> Result<Outcome, String> {
    let mut worker = Worker {
        config,
        store,
        node: &config.this_node().name,
        beat: Cell::new(None),
        beat_due: Cell::new(Deadline::after(Duration::ZERO)),
        outcome: RefCell::default(),
    };
    let result = worker.run(due).await;
    let outcome = worker.outcome.into_inner();
    match result {
        Ok(()) => Ok(outcome),
        Err(error) => Err([outcome.lines, vec![error]].concat().join("; ")),
    }
}

pub(super) struct Worker<'a> {
    pub config: &'a Config,
    pub store: &'a Store,
    pub node: &'a NodeName,
    /// What this process wrote last as the worker.
    beat: Cell<Option<u64>>,
    beat_due: Cell<Deadline>,
    pub outcome: RefCell<Outcome>,
}

impl Worker<'_> {
    async fn run(&mut self, due: &WorkTask) -> Result<(), String> {
        let (shift, mut mover) = (Deadline::after(SHIFT), Mover::default());
        // What the mover has changed since the last write.
        let mut unsaved: Option<(String, Moving)> = None;
        while !shift.is_over() && !self.outcome.borrow().reloads {
            let (doc, roll) =
                self.store.read_with_roll::<ApplyDoc>(REQUEST_TIMEOUT).await.map_err(|error| error.to_string())?;
            if let Some(survey) = doc.question_to(self.node) {
                let report = report::examine(&self.loaded()?).await;
                let answer = |doc: &ApplyDoc| Ok(doc.with_report(&survey.id, &report));
                self.store.edit(REQUEST_TIMEOUT, answer).await.map_err(|error| error.to_string())?;
                continue;
            }
            let task = doc.seen_by(self.node, roll.as_ref()).and_then(|seen| seen.task);
            let Some(change) = doc.change.filter(|_| task.is_some_and(|task| task.may_begin(due))) else { break };
            let Some((duty, _)) = change.duty(self.node, roll.as_ref()) else { break };
            let id = change.flow.roll_id();
            let mut moving = unsaved.take().filter(|(of, _)| *of == id).map_or(change.moving.clone(), |(_, it)| it);
            let round = match duty {
                Duty::Own(stage) => self.own_part(&change, stage).await,
                // An earlier child of this node can outlive a reload.
                _ if self.beat.get().is_some_and(|beat| beat != change.beat) => break,
                _ => self.for_cluster(&change, &duty, roll.as_ref(), &mut mover, &mut moving).await,
            };
            let obstacle = match &round {
                Ok(Round::Done | Round::Continues) => None,
                Ok(Round::Waits(reason)) | Err(reason) => Some(reason.as_str()),
            };
            let report = |change: &mut Change| {
                change.flow.report(self.node, obstacle, !matches!(duty, Duty::Own(_)), &wall_clock());
                true
            };
            if change.flow.obstacle.as_ref().map(|it| it.reason.as_str()) != obstacle {
                let _ = self.edit(&change, report).await; // the journal has errors too
            }
            match (round?, duty) {
                (Round::Done, _) => {}
                (_, Duty::Own(_)) => break,
                (_, _) => {
                    unsaved = Some((id, moving));
                    sleep(PAUSE).await;
                }
            }
        }
        Ok(())
    }

    /// The configuration that the supervisor has loaded.
    fn loaded(&self) -> Result<Config, String> {
        self.config.origin.config().map_err(|error| error.one_line().to_owned())
    }

    pub async fn edit(&self, known: &Change, edit: impl Fn(&mut Change) -> bool) -> Result<(), String> {
        let edited = self.store.edit(REQUEST_TIMEOUT, |doc: &ApplyDoc| doc.with_change(known, &edit)).await;
        edited.map(drop).map_err(|error| error.to_string())
    }

    /// Writes as the worker, and then does `also`. Fails if another process has become the worker.
    async fn save(&self, known: &Change, moving: &Moving, also: impl Fn(&mut Change)) -> Result<(), String> {
        let beat = self.beat.get().unwrap_or(known.beat);
        self.edit(known, |change| change.work(self.node, beat, moving).then(|| also(change)).is_some()).await?;
        self.beat.set(Some(beat + 1));
        self.beat_due.set(Deadline::after(BEAT));
        Ok(())
    }

    /// Makes sure that this process is the worker for the next effect. A node that cannot even read the cluster never
    /// gets here, so another one takes over.
    async fn renew(&self, known: &Change, moving: &Moving) -> Result<(), String> {
        if self.beat_due.get().is_over() { self.save(known, moving, |_| {}).await } else { Ok(()) }
    }

    async fn for_cluster(
        &self,
        change: &Change,
        duty: &Duty<'_>,
        roll: Option<&RollDoc>,
        mover: &mut Mover,
        moving: &mut Moving,
    ) -> Result<Round, String> {
        let config = self.config;
        let drain = config.nodes_with(Role::Kafka).filter(|node| node.leaves).map(|node| node.broker).collect();
        let goal = match change.flow.stage() {
            Some(Stage::Move { goal }) => goal.clone(),
            _ => Goal { drain, ..Goal::default() },
        };
        let mut advance = async |mode, moving: &mut Moving| {
            let save = async |moving: &Moving, is_new| match is_new {
                true => self.save(change, moving, |_| {}).await,
                false => self.renew(change, moving).await,
            };
            mover.advance(config, self.store, &goal, change.throttle, mode, moving, save).await
        };
        if let Duty::Work(Stage::DynamicQuorum | Stage::AddVoter { .. } | Stage::RemoveVoter { .. }) = duty {
            self.renew(change, moving).await?;
        }
        let round = match duty {
            Duty::Halt(mode) => advance(*mode, moving).await?,
            Duty::Work(Stage::Move { .. }) => advance(Mode::Run, moving).await?,
            Duty::Work(Stage::DynamicQuorum) => change::make_dynamic(config).await.map(|()| Round::Done)?,
            Duty::Work(Stage::AddVoter { id, .. }) => self.change_voter(change, *id, true).await?,
            Duty::Work(Stage::RemoveVoter { id, .. }) => self.change_voter(change, *id, false).await?,
            Duty::Work(Stage::Restart { jvms, first }) if change.flow.own_roll(roll).is_none() => {
                return self.begin_roll(change, jvms, first.as_deref()).await.map(|()| Round::Done);
            }
            Duty::Work(Stage::Remove { node, broker, controller }) => {
                // Without a cordon, new topics can have landed on the broker since the moves.
                match if broker.is_some() { advance(Mode::Run, moving).await? } else { Round::Done } {
                    Round::Done => self.forget(change, node, *broker, *controller, moving).await?,
                    round => round,
                }
            }
            Duty::FollowOperator => return self.follow_operator(change, roll).await.map(|()| Round::Done),
            // The rolling restart is done.
            Duty::Work(_) | Duty::Own(_) => Round::Done,
        };
        match (&round, duty) {
            (Round::Done, Duty::Work(stage)) => {
                self.save(change, moving, |change| change.complete(&wall_clock())).await?;
                self.say(format!("completed the step \"{stage}\""));
            }
            (Round::Done, _) => {
                self.save(change, moving, |stored| stored.rests = stored.flow.state == change.flow.state).await?
            }
            // People should not wait for the first figures.
            _ if change.moving.progress.is_none() && moving.progress.is_some() => {
                self.save(change, moving, |_| {}).await?
            }
            _ => self.renew(change, moving).await?,
        }
        Ok(round)
    }

    async fn change_voter(&self, change: &Change, id: i32, adds: bool) -> Result<Round, String> {
        if let Some(holder) = self.lock_holder(change).await? {
            return Ok(Round::Waits(holder));
        }
        Ok(change::change_voter(self.config, id, adds).await?.map_or(Round::Done, Round::Waits))
    }

    /// Which node that stays has the maintenance lock. Its permission to go down was for the present quorum.
    pub async fn lock_holder(&self, change: &Change) -> Result<Option<String>, String> {
        let lock = self.store.read_lock(REQUEST_TIMEOUT).await.map_err(|error| error.to_string())?;
        let holder = lock.holders.into_iter().find(|holder| change.workers.contains(&holder.node));
        Ok(holder.map(|holder| format!("{} has the maintenance lock", holder.node)))
    }

    async fn begin_roll(
        &self,
        change: &Change,
        jvms: &[(String, Vec<Role>)],
        first: Option<&str>,
    ) -> Result<(), String> {
        let jvms: Vec<_> = jvms.iter().map(|(node, roles)| (NodeName::new(node), roles.clone())).collect();
        let nodes: Vec<NodeName> = jvms.iter().map(|(node, _)| node.clone()).collect();
        let view = read_snapshot(self.config, CLUSTER_TIMEOUT).await;
        let mut order: Vec<NodeName> = order(&view, &nodes).into_iter().map(|(node, _)| node).collect();
        if let Some(first) = first {
            // A restarted server cannot follow a leader that is not among its members, so the leader must not change.
            let leader = view.members.iter().find(|member| member.state.role() == Some(QuorumRole::Leader));
            order.sort_by_key(|node| (node.as_str() != first, leader.is_some_and(|leader| leader.node == *node)));
        }
        let flow = &change.flow;
        let because = format!("apply, step {} of {}", flow.done + 1, flow.stages.len());
        let roll = RollDoc::plan(&flow.roll_id(), RollVerb::Restart, &flow.by, &because, &wall_clock(), order);
        // If an operator has paused the change meanwhile, the next duty is to follow that.
        self.save(change, &change.moving, |_| {}).await?;
        self.store.begin_roll(roll.with_services(&jvms), REQUEST_TIMEOUT).await.map_err(|error| error.to_string())
    }

    async fn follow_operator(&self, change: &Change, roll: Option<&RollDoc>) -> Result<(), String> {
        if change.flow.is_disobeyed(roll) {
            let follow = |roll: &RollDoc| change.flow.follow_operator(Some(&change.flow.state), roll);
            return self.store.change_roll(REQUEST_TIMEOUT, follow).await.map(drop).map_err(|error| error.to_string());
        }
        let Some(roll) = roll else { return Ok(()) };
        self.save(change, &change.moving, |change| change.flow.state = roll.state.clone()).await
    }

    /// Removes what the cluster knows of a node, once it has stopped.
    async fn forget(
        &self,
        change: &Change,
        node: &str,
        broker: Option<BrokerId>,
        controller: Option<i32>,
        moving: &mut Moving,
    ) -> Result<Round, String> {
        let (store, node) = (self.store, NodeName::new(node));
        let registered = store.registered(REQUEST_TIMEOUT).await.map_err(|error| error.to_string())?;
        let mut online = registered.online.iter().filter(|(name, _)| *name == node).flat_map(|(_, online)| online);
        let has_broker = broker.is_some_and(|broker| registered.brokers.contains(&broker));
        if has_broker || online.any(|online| online.seen.status != Presence::STOPPING) {
            return Ok(Round::Waits(format!("{node} has not stopped yet")));
        }
        self.renew(change, moving).await?;
        if let Some(broker) = broker {
            forget_broker(self.config, store, broker, moving).await?;
        }
        if let Some(id) = controller {
            change::unregister(self.config, id).await?.into_iter().for_each(|note| self.say(note));
        }
        match store.force_release(&node, &change.flow.by, "the node has left the cluster", REQUEST_TIMEOUT).await {
            Ok(_) | Err(StoreError::Refused(_)) => Ok(Round::Done),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn own_part(&self, change: &Change, stage: &Stage) -> Result<Round, String> {
        let round = match stage {
            Stage::Reload { servers, .. } => self.reload(change, servers.as_deref()).await?,
            Stage::RestartServers { nodes } => servers::restart_together(self, change, nodes).await?,
            Stage::StopMember { role, .. } => servers::stop_member(self, *role).await?,
            Stage::Remove { broker, controller, .. } => return self.leave(*broker, *controller).await,
            _ => Round::Continues, // the worker's stages
        };
        if let Round::Done = round {
            // After a repetition has begun, the part must be done again.
            let finish = |stored: &mut Change| {
                (stored.parts.repeated == change.parts.repeated).then(|| stored.finish_part(self.node, &wall_clock()));
                true
            };
            self.edit(change, finish).await?;
        }
        Ok(round)
    }

    /// Lets the supervisor reload. Its next child finds that nothing differs.
    async fn reload(&self, change: &Change, servers: Option<&[String]>) -> Result<Round, String> {
        let load = || load_in_phase(&self.config.origin.source()).map_err(|error| error.one_line().to_owned());
        let files = load()?;
        if files.fingerprint != change.fingerprint {
            let help = "undo that, or run kafka-node apply abort, and then kafka-node apply again";
            return Err(format!("its configuration has changed since the plan was made: {help}"));
        }
        if let Some(servers) = servers {
            ensemble::choose_members(&files, &servers.iter().map(NodeName::new).collect::<Vec<_>>())?;
        }
        let files = load()?;
        if files.origin.has_same_content(&self.config.origin) {
            return Ok(Round::Done);
        }
        self.outcome.borrow_mut().reloads = true;
        Ok(Round::Continues)
    }

    /// Stops this node permanently, if it has no replica and no vote.
    async fn leave(&self, broker: Option<BrokerId>, controller: Option<i32>) -> Result<Round, String> {
        let config = self.config;
        if let Some(broker) = broker {
            let layout = observe(config, self.store, CLUSTER_TIMEOUT).await?.layout;
            if layout.partitions.iter().any(|partition| partition.replicas.contains(&broker)) {
                return Ok(Round::Continues);
            }
        }
        if let Some(id) = controller
            && change::has_vote(config, id).await?
        {
            return Err(
                "its controller has a vote again; run kafka-node apply abort, and then kafka-node apply".to_owned()
            );
        }
        left::mark(config)?;
        ask::stop(&config.paths.runtime_dir, false).map_err(|error| error.to_string())?;
        Ok(Round::Continues)
    }

    fn say(&self, text: String) {
        self.outcome.borrow_mut().lines.push(format!("apply: {text}"));
    }
}
