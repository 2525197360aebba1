//! The shared documents in ZooKeeper (maintenance lock, rolling restart, cluster stop, presences), and the requests of
//! a node that goes down.
//!
//! The lock, the rolling restart and the safety check are the real ones of `kafka_node_core::cluster`. A document is written
//! only if its version is unchanged, and a write can arrive after its sender has died.

use kafka_node_core::cluster::documents::lock::{Holder, LockDoc};
use kafka_node_core::cluster::documents::presence::PresenceSeen;
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::safety::verdict::{
    self, BrokerSeen, ClusterSnapshot, MemberSeen, MemberState, NodeSeen, SafetyPolicy, TopicSeen,
};
use kafka_node_core::model::{
    Binds, ClusterStop, LockSeen, MarkOutcome, PartitionSeen, Presence, QuorumAnswer, RollTask, SafetyOutcome,
    SharedOutcome, SharedState, SystemOutcome, TokenOutcome, Witness,
};
use kafka_node_core::supervisor::{Event, Probe};

use crate::clock::{MS, SEC, Time, to_duration};
use crate::ensemble::{MAX_NODES, Mask, nodes_of};
use crate::invariants::Broken;
use crate::probes::NO_SESSION;
use crate::schedule::between;
use crate::world::{Task, World};
use crate::{broker_id, name};

/// The time of every step. The run ids of the simulation are far apart by themselves, and do not come from a clock.
const EPOCH: &str = "1970-01-01T00:00:00Z";

/// The fingerprint of every node's configuration.
const CONFIG: &str = "c";

#[derive(Default)]
pub struct Store {
    /// The version of each [`Document`].
    versions: [u64; 2],
    pub lock: Option<LockDoc>,
    pub roll: Option<RollDoc>,
    /// The nodes that `lock` names.
    pub holders: Mask,
    /// The number of the order to stop all nodes.
    pub cluster_stop: Option<i64>,
    pub presences: [Option<PresenceZnode>; MAX_NODES],
    pub zxid: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Document {
    Lock,
    Roll,
}

/// The ephemeral znode of a supervisor.
pub struct PresenceZnode {
    pub instance: u32,
    pub presence: Presence,
    /// The time of its last change, on ZooKeeper's clock.
    changed: Time,
}

/// A request on its way.
pub struct Request {
    node: usize,
    instance: u32,
    probe: Probe,
    sent: Time,
    /// The second half of a request that has read a document.
    write: Option<Write>,
}

struct Write {
    document: Document,
    version: u64,
    text: String,
    reply: Event,
}

impl World {
    pub fn send_request(&mut self, node: usize, probe: Probe) {
        let most = if self.rng.chance(self.request_faults.late) { 3 * SEC } else { 200 * MS };
        if !matches!(probe, Probe::SharedState { .. }) {
            self.maybe_interrupt(node);
        }
        let request = Request { node, instance: self.nodes[node].instance, probe, sent: self.now, write: None };
        self.within(MS..most, Task::Request(Box::new(request)));
    }

    /// A request arrives at its receiver.
    pub fn receive_request(&mut self, mut request: Box<Request>) -> Result<(), Broken> {
        match request.write.take() {
            Some(_) if !self.ensemble.is_led() => self.reply_to(&request, None),
            Some(write) if write.version == self.store.versions[write.document as usize] => {
                self.write(write.document, &write.text);
                self.check_write(request.node, &request.probe)?;
                self.reply_to(&request, Some(write.reply));
            }
            // After a conflict, the sender reads the document again.
            _ if self.nodes[request.node].instance == request.instance => self.execute(request),
            _ => {}
        }
        Ok(())
    }

    fn execute(&mut self, request: Box<Request>) {
        let (node, fails) = (request.node, self.rng.chance(self.request_faults.failed));
        let machine = &self.nodes[node].machine;
        let reply = match request.probe {
            Probe::Successor { ask, .. } if self.rng.chance(3) => {
                Event::Successor { ask, outcome: Err("invalid".into()) }
            }
            Probe::Successor { ask, .. } => Event::Successor { ask, outcome: Ok(()) },
            Probe::Elect { ask } => Event::Elect { ask, moved: self.rng.chance(50) },
            Probe::Safety { ask, .. } => {
                self.note_safety_check(node, ask, request.sent);
                Event::Safety { ask, outcome: self.safety_check(node, fails) }
            }
            _ if fails => return self.reply_to(&request, None),
            Probe::System { ask } if machine.shutting_down => {
                Event::System { ask, outcome: SystemOutcome::GoingDown { powers_off: false } }
            }
            Probe::System { ask } => Event::System { ask, outcome: SystemOutcome::Staying },
            _ if !self.session_is_up(node) || self.now < machine.reconnects => return self.reply_to(&request, None),
            Probe::SharedState { ask, ref presence } => {
                Event::SharedState { ask, outcome: self.exchange(node, presence.clone()) }
            }
            _ => return self.edit(request),
        };
        self.reply_to(&request, Some(reply));
    }

    /// Reads a document, and sends the write that the request needs.
    fn edit(&mut self, mut request: Box<Request>) {
        let (node, [machine, boot, instance]) = (name(request.node), self.identity(request.node));
        let (lock, since) = (self.store.lock.clone().unwrap_or_else(LockDoc::free), format!("{} s", self.now / SEC));
        let (document, text, reply) = match request.probe.clone() {
            Probe::Lock { ask, reason, roll, batch } => {
                let (node, reason, by) = (node.to_string(), reason.into(), "kafka-node".into());
                let (text, outcome) = match lock.take(&Holder { machine, node, boot, reason, roll, batch, since, by }) {
                    Ok(doc) => (doc.map(|doc| doc.render()), TokenOutcome::Held),
                    Err(holders) => (None, TokenOutcome::Taken(holders)),
                };
                (Document::Lock, text, Event::Lock { ask, outcome })
            }
            Probe::Unlock { ask } => {
                let text = lock.release(Some(&machine), &node).map(|(doc, _)| doc.render());
                (Document::Lock, text, Event::Unlock { ask, outcome: Ok(()) })
            }
            Probe::RecordStep { ask, id, result, note } => {
                let roll = self.store.roll.as_ref().ok_or(String::from("there is no rolling restart"));
                let (text, outcome) = match roll.and_then(|it| it.record(&node, &id, &result, &boot, &instance, EPOCH))
                {
                    Ok(doc) => (Some(doc.with_note(&node, &note).render()), MarkOutcome::Marked),
                    Err(error) => (None, MarkOutcome::Refused(error)),
                };
                (Document::Roll, text, Event::StepRecorded { ask, outcome })
            }
            other => unreachable!("{other:?} changes no document"),
        };
        let Some(text) = text else { return self.reply_to(&request, Some(reply)) };
        request.write = Some(Write { document, version: self.store.versions[document as usize], text, reply });
        let most = if self.rng.chance(self.request_faults.late) { SEC } else { 20 * MS };
        self.within(MS..most, Task::Request(request));
    }

    /// Sends a reply, which may be lost or late. `None` reports a failure.
    fn reply_to(&mut self, request: &Request, reply: Option<Event>) {
        if self.rng.chance(self.request_faults.lost) || self.nodes[request.node].instance != request.instance {
            return;
        }
        let late = self.rng.chance(self.request_faults.late);
        // The runtime reports a failure after its time limit, even if the request succeeded.
        let reply = reply.filter(|_| !(late && self.rng.chance(50))).or_else(|| request.probe.unanswered(NO_SESSION));
        let delay = between(&mut self.rng, MS, if late { 2 * SEC } else { 50 * MS });
        self.send(request.node, delay, reply.expect("every request has a time limit"));
    }

    /// Replaces a document. An empty text deletes it.
    pub fn write(&mut self, document: Document, text: &str) {
        self.log(0, || format!("== {document:?} = {text}"));
        self.store.zxid += 1;
        self.store.versions[document as usize] = self.store.zxid;
        if document == Document::Roll {
            self.store.roll = RollDoc::parse_optional(text.as_bytes()).expect("a valid rolling restart");
            return;
        }
        let lock = LockDoc::parse(text.as_bytes()).expect("a valid lock");
        let holders = self.mask(|node| lock.holders.iter().any(|holder| holder.node == name(node).as_str()));
        for node in nodes_of(holders & !self.store.holders) {
            self.history.nodes[node].down_under_lock = false;
        }
        (self.store.lock, self.store.holders) = (Some(lock), holders);
    }

    /// How the documents name the machine, its boot and its supervisor.
    fn identity(&self, node: usize) -> [String; 3] {
        let this = &self.nodes[node];
        let [machine, boot] = [this.machine.replacements, this.machine.boots].map(|number| format!("{node}-{number}"));
        [machine, boot, kafka_node_core::model::RunId(u64::from(this.instance) << 32).to_string()]
    }

    /// Writes the presence of a supervisor, and reads the shared documents.
    pub fn exchange(&mut self, node: usize, presence: Presence) -> SharedOutcome {
        let needs_others =
            !presence.silent.is_empty() || presence.status == Presence::STOPPING || self.store.cluster_stop.is_some();
        let witnesses = self.others(node).filter(|_| needs_others).filter_map(|other| {
            let witness = Witness::of(name(other), &self.store.presences[other].as_ref()?.presence);
            let first_read = self.history.nodes[other].permission.first_read;
            Some(Witness { started_after_stop: first_read.and_then(|(_, order)| order), ..witness })
        });
        let (witnesses, instance) = (witnesses.collect(), self.nodes[node].instance);
        if self.store.presences[node].as_ref().is_none_or(|it| it.instance != instance || it.presence != presence) {
            self.store.presences[node] = Some(PresenceZnode { instance, presence, changed: self.zookeeper_time() });
        }
        let lock = self.store.lock.as_ref().map_or(LockSeen::Free, |it| it.seen(&self.identity(node)[0], &name(node)));
        let roll = self.store.roll.as_ref().map_or(RollTask::Rest, |roll| {
            let [_, boot, instance] = self.identity(node);
            roll.task_of(&name(node), &boot, &instance)
        });
        let cluster_stop =
            self.store.cluster_stop.map(|number| ClusterStop { number, text: number.to_string(), binds: Binds::All });
        SharedOutcome::Seen(SharedState {
            lock,
            roll,
            cluster_stop,
            witnesses,
            upgrade: None,
            change: None,
            damaged: Vec::new(),
            awaited: Vec::new(),
            stopped: None,
            unsigned: Vec::new(),
            is_applied: false,
            is_braked: false,
            roll_seen: Box::default(),
            actions_off: Vec::new(),
            are_switches_unsigned: false,
            watchdog_off: None,
        })
    }

    /// The session of a supervisor ends, as soon as the quorum has a leader.
    pub fn remove_presence(&mut self, node: usize, instance: u32) {
        if self.ensemble.is_led() {
            self.store.presences[node].take_if(|znode| znode.instance == instance);
        } else {
            self.after(SEC, Task::RemovePresence { node, instance });
        }
    }

    /// The clock of the quorum leader. The clocks of the servers differ by up to 3 s.
    fn zookeeper_time(&self) -> Time {
        self.now + self.ensemble.leader.map_or(0, |leader| self.schedule.nodes[leader].offset % (3 * SEC))
    }

    fn safety_check(&self, node: usize, fails: bool) -> SafetyOutcome {
        let mut view = self.cluster_view(node);
        view.unread.extend(fails.then(|| "the topics could not be read".into()));
        let (node, broker, settle) = (name(node), Some(broker_id(node)), to_duration(self.schedule.settle));
        let policy = SafetyPolicy {
            node,
            broker,
            headroom: 0,
            settle,
            is_step: false,
            strict: false,
            config: CONFIG.into(),
            powers_off: false,
        };
        verdict::judge(&view, &policy).outcome()
    }

    /// The cluster as this node can read it.
    pub fn cluster_view(&self, node: usize) -> ClusterSnapshot {
        let readable = self.session_is_up(node);
        let controller = nodes_of(self.brokers).next().map(broker_id);
        let cluster_stop = self.store.cluster_stop.filter(|_| readable).map(|number| number.to_string());
        let mut view = ClusterSnapshot { controller, cluster_stop, ..ClusterSnapshot::default() };
        view.unread.extend((!readable).then(|| "ZooKeeper could not be read".into()));
        view.unread.extend(controller.is_none().then(|| "no broker responds".into()));
        for (index, topic) in self.topics.0.iter().enumerate() {
            let [replicas, in_sync] = [topic.replicas, topic.in_sync].map(|it| nodes_of(it).map(broker_id).collect());
            let (leader, reassigning) = (topic.leader.map(broker_id), self.now < topic.reassigning_until);
            let partitions = vec![PartitionSeen { index: 0, leader, replicas, in_sync, reassigning }];
            view.topics.push(TopicSeen { name: format!("topic{index}"), min_insync: topic.min_insync, partitions });
        }
        let zxid = Some((u64::from(self.ensemble.epoch) << 32) | self.store.zxid);
        for other in 0..self.nodes.len() {
            let registered = self.ensemble.registrations[other].is_some();
            view.brokers.push(BrokerSeen { node: name(other), broker: broker_id(other), registered });
            let state = match self.srvr_from(node, other) {
                QuorumAnswer::Serving(role) => MemberState::Serving { role, zxid },
                QuorumAnswer::NotServing | QuorumAnswer::NoAccess(_) => MemberState::NotServing,
                _ => MemberState::Silent,
            };
            view.members.push(MemberSeen { node: name(other), votes: true, state });
        }
        for other in self.others(node) {
            let presence = self.store.presences[other].as_ref().map(|znode| {
                let Presence { healthy, status, powers_off, is_steady, is_relapsing, .. } = znode.presence.clone();
                let lasting = to_duration(self.zookeeper_time().saturating_sub(znode.changed));
                PresenceSeen {
                    healthy,
                    status,
                    lasting,
                    powers_off,
                    is_steady,
                    is_relapsing,
                    version: String::new(),
                    config: CONFIG.into(),
                }
            });
            view.nodes.push(NodeSeen { node: name(other), presence, powered_off: false });
        }
        view
    }
}
