//! What the nodes share: their presences, the restart token, the stop of all nodes, the maintenance lock and the
//! rolling restart. The last two are the real documents. Each request takes effect at once; `tests/sim/store.rs` has
//! conflicts and lost writes.

use kafka_node_core::cluster::documents::lock::{Holder, LockDoc};
use kafka_node_core::cluster::documents::presence::{OnlineNode, PresenceSeen};
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::safety::batches::{self, Together};
use kafka_node_core::cluster::safety::roll_order::order;
use kafka_node_core::cluster::store::presences::LASTS;
use kafka_node_core::model::{
    Binds, ChallengeOutcome, ClusterStop, MarkOutcome, NodeFacts, Presence, Remedy, RollTask, RollVerb, RunId,
    SharedOutcome, SharedState, TokenOutcome, Witness,
};
use kafka_node_core::supervisor::{Event, Probe};

use crate::clock::{SEC, Time, to_duration, to_time};
use crate::name;
use crate::nodes::world::World;

/// The time of every step. The run ids of the simulation are far apart by themselves, and do not come from a clock.
const EPOCH: &str = "1970-01-01T00:00:00Z";
/// Of a supervisor with ZooKeeper.
const SESSION_TIMEOUT: Time = 10 * SEC;

pub struct Documents {
    pub token: Option<usize>,
    /// The number of the command to stop all nodes.
    pub cluster_stop: Option<i64>,
    pub lock: LockDoc,
    pub roll: Option<RollDoc>,
}

pub struct StoredPresence {
    state: Presence,
    pub facts: NodeFacts,
    /// It is a znode.
    pub is_ephemeral: bool,
    changed: Time,
    written: Time,
    /// `None` while the session of its znode is open.
    expires: Option<Time>,
}

impl Default for Documents {
    fn default() -> Documents {
        Documents { token: None, cluster_stop: None, lock: LockDoc::free(), roll: None }
    }
}

impl Documents {
    pub fn release_token(&mut self, node: usize) {
        self.token.take_if(|holder| *holder == node);
    }
}

impl World {
    /// With KRaft the documents are in a topic with up to three replicas, of which two must be in sync. One
    /// is enough to read a command to stop all nodes.
    pub fn reaches_store(&self, node: usize) -> bool {
        let needed = if self.hosts.len() < 3 || self.documents.cluster_stop.is_some() { 1 } else { 2 };
        let has_replicas = self.all().filter(|it| self.works(*it)).count() >= needed;
        let works = self.readable_by(node).is_some() && (has_replicas || !self.cluster.kind.is_kraft());
        works && !self.hosts[node].quirks.cannot_reach_store
    }

    pub fn use_documents(&mut self, node: usize, probe: Probe) -> Event {
        let own = name(node);
        let [machine, boot, life] = self.identity(node);
        let documents = &mut self.documents;
        match probe {
            Probe::SharedState { ask, presence } => {
                self.publish(node, presence);
                Event::SharedState { ask, outcome: SharedOutcome::Seen(self.shared_state(node)) }
            }
            Probe::Lock { ask, reason, roll, batch } => {
                let (reason, by) = (reason.to_owned(), "kafka-node".to_owned());
                let holder =
                    Holder { machine, node: own.to_string(), boot, reason, roll, batch, since: EPOCH.into(), by };
                let outcome = match documents.lock.take(&holder) {
                    Ok(changed) => {
                        documents.lock = changed.unwrap_or_else(|| documents.lock.clone());
                        TokenOutcome::Held
                    }
                    Err(holders) => TokenOutcome::Taken(holders),
                };
                Event::Lock { ask, outcome }
            }
            Probe::Unlock { ask } => {
                if let Some((changed, _)) = documents.lock.release(Some(&machine), &own) {
                    documents.lock = changed;
                }
                Event::Unlock { ask, outcome: Ok(()) }
            }
            Probe::RecordStep { ask, id, result, mut note } => {
                note.is_unchanged = !self.changes_settings;
                let roll = documents.roll.as_ref().expect("a rolling restart");
                let outcome = match roll.record(&own, &id, &result, &boot, &life, EPOCH) {
                    Ok(changed) => {
                        documents.roll = Some(changed.with_note(&own, &note));
                        MarkOutcome::Marked
                    }
                    Err(error) => MarkOutcome::Refused(error),
                };
                Event::StepRecorded { ask, outcome }
            }
            other => unreachable!("{other:?} uses no document"),
        }
    }

    pub fn begin_roll(&mut self, verb: RollVerb) {
        if self.documents.roll.as_ref().is_none_or(RollDoc::is_over) {
            let id = self.unique().to_string();
            self.documents.roll = Some(RollDoc::plan(&id, verb, "root", "", "", self.all().map(name).collect()));
        }
    }

    pub fn begin_roll_together(&mut self, verb: RollVerb, most: usize) {
        let view = self.snapshot(0);
        let brokers = Vec::from_iter(self.all().map(name));
        let order = Vec::from_iter(order(&view, &brokers).into_iter().map(|(node, _)| node));
        let turns = batches::plan(&self.hosts[0].config, &view, &order, &Together { most, brokers });
        let roll = RollDoc::plan(&self.unique().to_string(), verb, "root", "", "", turns.order());
        self.documents.roll = Some(roll.in_batches(&turns.batches));
    }

    /// With KRaft, a removal only reads the token.
    pub fn take_token(&mut self, node: usize, remedy: &Remedy) -> TokenOutcome {
        if let Some(holder) = self.documents.token.filter(|holder| *holder != node) {
            return TokenOutcome::Taken(name(holder).to_string());
        }
        if !self.cluster.kind.is_kraft() || !matches!(remedy, Remedy::TakeOut { .. }) {
            self.documents.token = Some(node);
        }
        TokenOutcome::Held
    }

    /// A supervisor answers a challenge after a round trip to ZooKeeper's leader. The next one has another number.
    pub fn challenge(&mut self, other: usize) -> ChallengeOutcome {
        match &self.hosts[other].process {
            _ if self.stored(other).is_none() => ChallengeOutcome::Absent,
            Some(_) if !self.is_cut_off(other) => ChallengeOutcome::Open(self.open_challenge(other)),
            Some(_) | None => ChallengeOutcome::Open(self.hosts[other].instance.into()),
        }
    }

    fn open_challenge(&mut self, other: usize) -> i64 {
        let answered = self.now + self.quorum.leader.map_or(0, |leader| self.round_trip(other, leader));
        let next = self.unique() as i64;
        let process = self.hosts[other].process.as_mut().expect("a supervisor");
        process.challenge.take_if(|(_, answered)| *answered <= self.now);
        process.challenge.get_or_insert((next, answered)).0
    }

    pub fn end_session_of_supervisor(&mut self, node: usize) {
        self.documents.release_token(node);
        if let Some(stored) = &mut self.hosts[node].presence {
            stored.expires.get_or_insert(self.now + SESSION_TIMEOUT);
        }
    }

    /// The presence of `node`, unless it has expired.
    pub fn stored(&self, node: usize) -> Option<&StoredPresence> {
        self.hosts[node].presence.as_ref().filter(|it| it.expires.is_none_or(|at| self.now < at))
    }

    pub fn online(&self, node: usize) -> Option<OnlineNode> {
        let stored = self.stored(node)?;
        let [machine, boot, life] = self.identity(node);
        let seen = PresenceSeen {
            healthy: stored.state.healthy,
            status: stored.state.status.clone(),
            lasting: to_duration(self.now - stored.changed),
            powers_off: stored.state.powers_off,
            is_steady: stored.state.is_steady,
            is_relapsing: stored.state.is_relapsing,
            version: String::new(),
            config: self.hosts[node].config.fingerprint.clone(),
        };
        Some(OnlineNode {
            node: name(node),
            machine,
            boot,
            life,
            watchdog_off: stored.state.watchdog_off.clone(),
            facts: stored.facts.clone(),
            stored_at: None,
            age: to_duration(if stored.is_ephemeral { 0 } else { self.now - stored.written }),
            seen,
        })
    }

    fn publish(&mut self, node: usize, mut state: Presence) {
        let is_ephemeral = !self.cluster.kind.is_kraft();
        let mut facts = *state.facts.take().expect("the facts of the node");
        facts.reasons = self.view(node).map(|view| view.published_reasons()).unwrap_or_default();
        let host = &mut self.hosts[node];
        if host.quirks.measures_nothing {
            facts = NodeFacts::default();
        }
        if host.quirks.has_old_presence {
            return;
        }
        let same = host.presence.take().filter(|it| it.state == state && it.expires.is_none_or(|at| self.now < at));
        let changed = same.as_ref().map_or(self.now, |it| it.changed);
        // In ZooKeeper, new figures alone replace a presence only once a minute.
        if let Some(old) = same.filter(|it| is_ephemeral && facts.is_like(&it.facts)) {
            facts = old.facts;
        }
        let expires = (!is_ephemeral).then(|| self.now + to_time(LASTS));
        host.presence = Some(StoredPresence { state, facts, is_ephemeral, changed, written: self.now, expires });
    }

    fn shared_state(&self, node: usize) -> SharedState {
        let own = name(node);
        let [machine, boot, life] = self.identity(node);
        let witness = |other: usize| {
            let StoredPresence { state, facts, .. } = self.stored(other)?;
            Some(Witness { started_after_stop: facts.started_after_stop, ..Witness::of(name(other), state) })
        };
        let order = |number: i64| ClusterStop { number, text: number.to_string(), binds: Binds::All };
        let mut brakes = self.all().filter_map(|it| self.stored(it)?.facts.brake);
        SharedState {
            lock: self.documents.lock.seen(&machine, &own),
            roll: self.documents.roll.as_ref().map_or(RollTask::Rest, |roll| roll.task_of(&own, &boot, &life)),
            roll_seen: Box::new(self.documents.roll.as_ref().map(|roll| roll.seen_by(&own)).unwrap_or_default()),
            cluster_stop: self.documents.cluster_stop.map(order),
            witnesses: self.all().filter(|other| *other != node).filter_map(witness).collect(),
            upgrade: None,
            change: None,
            awaited: Vec::new(),
            stopped: self.documents.roll.as_ref().and_then(RollDoc::stopped),
            unsigned: Vec::new(),
            is_applied: false,
            is_braked: brakes.any(|it| it.quota.or(it.demand).is_some()),
            actions_off: Vec::new(),
            are_switches_unsigned: false,
            damaged: Vec::new(),
            watchdog_off: None,
        }
    }

    /// How the documents name the machine, its boot and its supervisor.
    pub fn identity(&self, node: usize) -> [String; 3] {
        let host = &self.hosts[node];
        [node.to_string(), host.boots.to_string(), RunId(u64::from(host.instance) << 32).to_string()]
    }
}
