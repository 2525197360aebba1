//! What each effect of a worker or a command does to the model, and the shared documents as they see them.

use std::any::Any;
use std::time::Duration;

use kafka_node_core::apply::begin::Planner;
use kafka_node_core::apply::cluster_facts::ClusterFacts;
use kafka_node_core::apply::document::{ApplyDoc, Change, EDITED, Survey};
use kafka_node_core::apply::planning::{Known, Planned, Request};
use kafka_node_core::apply::report::{NodeReport, Restart};
use kafka_node_core::apply::securing::phases::{Choice, LastReady};
use kafka_node_core::apply::tasks::Action;
use kafka_node_core::apply::worker::Site;
use kafka_node_core::cluster::documents::error::DocumentError;
use kafka_node_core::cluster::documents::presence::{self, OnlineNode};
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::safety::batches::{Batches, Together};
use kafka_node_core::config::security::SecurityPhase;
use kafka_node_core::membership::moves::{Decision, Effect, Mode, Moving, Scope};
use kafka_node_core::membership::placement::{Broker, Goal, Layout};
use kafka_node_core::model::controllers::{QuorumSeen, ReplicaSeen};
use kafka_node_core::model::{DirectoryId, Moment, NodeName, Role};
use kafka_node_core::model::{Objection, ObjectionCode};
use kafka_node_core::workflow::setup::SetupPlan;
use kafka_node_core::workflow::worker::Outcome;
use kafka_node_core::workflow::{Documents, Round};

use crate::apply::process::Link;
use crate::{broker_id, name};

use super::jvm::Znodes;
use super::machine::Service;
use super::settings::{Files, MEMBERS, Quorum, Settings};
use super::world::World;

impl Site for Link<World> {
    async fn examine(&mut self, _: &Survey) -> Result<NodeReport, String> {
        self.step().await;
        Ok(self.world.borrow().report(self.node))
    }

    async fn look(&mut self, goal: &Goal, _: u64, _: Mode, _: &Moving, _: Scope) -> Result<Decision, String> {
        panic!("the cluster has no partitions: {goal:?}")
    }

    async fn move_replicas(&mut self, effect: Effect) -> Result<(), String> {
        panic!("the cluster has no partitions: {effect:?}")
    }

    async fn order(&mut self, nodes: &[NodeName], _: Option<&str>, _: &Together) -> Batches {
        self.step().await;
        let mut order = nodes.to_vec();
        order.rotate_left(self.world.borrow_mut().rng.below(nodes.len() as u64) as usize);
        Batches::one_at_a_time(&order)
    }

    async fn act(
        &mut self,
        action: &Action,
        change: &Change,
        _: &mut Moving,
        outcome: &mut Outcome,
    ) -> Result<Round, String> {
        let node = self.node;
        match action {
            Action::SameFiles if self.world.borrow().files.config().fingerprint == change.fingerprint => {
                Ok(Round::Done)
            }
            Action::SameFiles => Ok(Round::Outdated(EDITED.to_owned())),
            Action::SameLoaded => {
                let mut world = self.world.borrow_mut();
                if world.loaded(node).files.config().fingerprint == change.fingerprint {
                    Ok(Round::Done)
                } else if world.files.config().fingerprint == change.fingerprint {
                    Ok(world.reload(node, outcome))
                } else {
                    Ok(Round::Outdated(EDITED.to_owned()))
                }
            }
            Action::Reload => {
                self.step().await;
                Ok(self.world.borrow_mut().reload(node, outcome))
            }
            // The members of the ensemble never change here.
            Action::ChooseMembers(_) => Ok(Round::Done),
            Action::ChoosePhase(phase) => {
                self.step_before_effect().await;
                Ok(self.world.borrow_mut().choose(node, *phase))
            }
            Action::ProveLogins => self.request(|world| world.prove_logins(node)).await,
            Action::SetZnodeAcls { protects } => self.effect(|world| world.set_znode_acls(node, *protects)).await,
            other => panic!("no node leaves, and the quorum stays the same: {other:?}"),
        }
    }
}

/// The planner of a command, which has read the `files` at its start.
pub struct Planning {
    pub link: Link<World>,
    pub files: Files,
}

impl Planner for Planning {
    async fn plan(
        &self,
        request: &Request,
        reports: Vec<NodeReport>,
        doc: ApplyDoc,
    ) -> Result<Planned, Vec<Objection>> {
        let plan = |world: &mut World| {
            let known = world.known(reports, doc);
            Ok((world.decisions.plan)(self.files.config(), request, &known))
        };
        self.link.request(plan).await.map_err(|error| vec![ObjectionCode::ClusterUnavailable.because(error)])?
    }

    fn agrees_to(&self, _: &SetupPlan) -> bool {
        true
    }

    fn wake_supervisor(&self) {}

    fn tell(&self, _: &str) {}
}

impl World {
    fn loaded(&self, node: usize) -> Settings {
        self.machines[node].loaded.expect("no child outlives its supervisor")
    }

    fn report(&self, node: usize) -> NodeReport {
        let machine = &self.machines[node];
        let (loaded, on_disk) = (self.loaded(node), machine.on_disk(self.files));
        let is_outdated = |service: &Service| service.running.is_some_and(|it| it.differ_from(on_disk, service.role));
        let outdated = machine.services.iter().filter(|service| is_outdated(service));
        let restarts: Vec<Restart> =
            outdated.map(|it| Restart { role: it.role, reasons: Vec::new(), keys: Some(Vec::new()) }).collect();
        let last_ready = machine.services.iter().filter_map(|service| {
            let (phase, has_gone_back) = (service.last_ready?.phase, service.failed_with.is_some());
            Some(LastReady { phase, is_outdated: is_outdated(service), has_gone_back })
        });
        let problem = if restarts.is_empty() { None } else { on_disk.check_rolling(machine.running()).err() };
        let runs: Vec<Role> = machine.running().into_iter().map(|(role, _)| role).collect();
        NodeReport {
            node: name(node).to_string(),
            fingerprint: self.files.config().fingerprint.clone(),
            needs_reload: loaded != on_disk,
            new_nodes: (loaded.files.nodes..self.files.nodes).map(|node| name(node).to_string()).collect(),
            servers: if runs.contains(&Role::ZooKeeper) { (1..=MEMBERS as u8).collect() } else { Vec::new() },
            runs,
            had_replicas: Some(true),
            kafka: "3.9.1".to_owned(),
            security: (self.decisions.reported)(on_disk.phase, &last_ready.collect::<Vec<_>>()),
            problems: problem.into_iter().collect(),
            restarts,
            ..NodeReport::default()
        }
    }

    fn known(&self, reports: Vec<NodeReport>, doc: ApplyDoc) -> Known {
        let voter = |node: usize| ReplicaSeen {
            fetched_ago: None,
            id: self.files.config().nodes[node].controller,
            directory: (self.files.quorum == Quorum::Combined).then_some(DirectoryId([node as u8 + 1; 16])),
            end_offset: 0,
            caught_up_ago: self.machines[node].member().is_ready.then_some(Duration::ZERO),
        };
        let quorum = (self.files.quorum != Quorum::ZooKeeper).then(|| QuorumSeen {
            leader: voter(0).id,
            epoch: 1,
            high_watermark: 0,
            voters: (0..MEMBERS).map(voter).collect(),
            observers: Vec::new(),
        });
        let broker = |node: usize| Broker { is_up: self.machines[node].broker().is_ready, ..Broker::default() };
        let brokers = (0..self.machines.len()).map(|node| (broker_id(node), broker(node))).collect();
        let layout = Ok(Layout { brokers, ..Layout::default() });
        Known { reports, quorum, layout, running: Vec::new(), doc, seen: ClusterFacts::default() }
    }

    fn reload(&mut self, node: usize, outcome: &mut Outcome) -> Round {
        if self.loaded(node) == self.machines[node].on_disk(self.files) {
            return Round::Done;
        }
        self.machines[node].load(self.files);
        self.note("reload", |_| name(node).to_string());
        outcome.reloads = true;
        Round::Continues
    }

    fn choose(&mut self, node: usize, phase: SecurityPhase) -> Round {
        match (self.decisions.choice)(self.machines[node].on_disk(self.files).phase, phase) {
            Choice::Store => self.machines[node].stored.chosen = Some(phase),
            Choice::Keep => {}
            Choice::Refuse(reason) => return Round::Waits(reason.to_owned()),
        }
        self.note("choice", |_| format!("{}: {phase}", name(node)));
        Round::Done
    }

    /// `node` connects to each JVM of the nodes that it knows, as its broker will.
    fn prove_logins(&mut self, node: usize) -> Result<Round, String> {
        let loaded = self.loaded(node);
        let client = loaded.in_phase(SecurityPhase::Used).jvm(Role::Kafka);
        let services = self.machines[..loaded.files.nodes].iter().flat_map(|machine| &machine.services);
        let peers: Vec<_> = services.map(|service| service.running.map(|it| it.jvm(service.role))).collect();
        for peer in peers {
            let peer = peer.filter(|peer| peer.responds_to(&client)).ok_or("a JVM does not respond")?;
            if let Some(reason) = client.rejection_by(&peer, self.znodes) {
                self.note("login is rejected", |_| format!("{}: {reason}", name(node)));
                return Ok(Round::Waits(reason.to_owned()));
            }
        }
        Ok(Round::Done)
    }

    fn set_znode_acls(&mut self, node: usize, protects: bool) -> Result<Round, String> {
        let client = self.loaded(node).in_phase(SecurityPhase::Used).jvm(Role::Kafka);
        let mut servers = self.machines[..MEMBERS].iter().filter_map(|machine| machine.member().running);
        if servers.all(|server| client.rejection_by(&server.jvm(Role::ZooKeeper), self.znodes).is_some()) {
            return Err("no ZooKeeper server accepts the login".to_owned());
        }
        self.znodes = if protects { Znodes { is_protected: true, ..self.znodes } } else { Znodes::default() };
        self.note(if protects { "znodes are protected" } else { "znodes are released" }, |_| name(node).to_string());
        Ok(Round::Done)
    }

    /// No upgrade runs, so each other document is empty.
    fn document<P: Procedure>(&self) -> P {
        (&self.doc as &dyn Any).downcast_ref::<P>().cloned().unwrap_or_default()
    }
}

impl Documents for Link<World> {
    async fn read<P: Procedure>(&self) -> Result<P, DocumentError> {
        self.request(|world| Ok(world.document())).await.map_err(DocumentError::Failed)
    }

    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), DocumentError> {
        self.request(|world| Ok((world.document(), world.roll.clone()))).await.map_err(DocumentError::Failed)
    }

    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, DocumentError> {
        let edit = |world: &mut World| {
            let after = change(&world.document());
            if let Ok(after) = &after {
                world.store((after as &dyn Any).downcast_ref::<ApplyDoc>().expect("the document of apply").clone());
            }
            Ok(after)
        };
        self.request(edit).await.map_err(DocumentError::Failed)?.map_err(DocumentError::Refused)
    }

    async fn edit_roll(
        &self,
        change: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>,
    ) -> Result<(), DocumentError> {
        let edit = |world: &mut World| change(world.roll.as_ref()).map(|roll| world.roll = Some(roll));
        self.request(edit).await.map_err(DocumentError::Failed)
    }

    async fn online(&self) -> Result<Vec<OnlineNode>, DocumentError> {
        let line =
            br#"{"v": 1, "machine": "m", "boot": "b", "version": "0.8.0", "well": true, "words": "", "config": ""}"#;
        let presence = presence::parse(Default::default(), line, Duration::ZERO).expect("a presence");
        let online = |world: &mut World| {
            let up = (0..world.machines.len()).filter(|node| world.machines[*node].loaded.is_some());
            Ok(up.map(|node| OnlineNode { node: name(node), ..presence.clone() }).collect())
        };
        self.request(online).await.map_err(DocumentError::Failed)
    }

    async fn pause(&self, span: Duration) {
        self.let_pass(span).await;
    }

    fn now(&self) -> Moment {
        Moment::from_origin(Duration::from_secs(self.world.borrow().now))
    }

    fn wall_clock(&self) -> String {
        String::new()
    }

    fn new_id(&self) -> String {
        let mut world = self.world.borrow_mut();
        world.ids += 1;
        format!("id{}", world.ids)
    }
}
