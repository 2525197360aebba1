//! The real supervisors of `disks`: their starts, their actions, and the replies to their probes.

use std::sync::LazyLock;

use kafka_node_core::config::read;
use kafka_node_core::model::{
    BrokerOutcome, EnsembleView, Evidence, ExitStatus, FenceOutcome, InSyncOutcome, Partitions, PeerView, Progress,
    RegistrationOutcome, Rng, Role, Roles, RunFact, RunId, VoteOutcome,
};
use kafka_node_core::supervisor::{Action, Event, FoundRun, FoundRuns, Liveness, Policy, Probe, Supervisor};

use crate::clock::{MS, SEC, to_duration, to_time};
use crate::invariants::{Broken, hold};
use crate::schedule::between;
use crate::{broker_id, name};

use super::brokers::Phase;
use super::guard::Guard;
use super::schedule::Cluster;
use super::world::{Task, World};

static DEFAULTS: LazyLock<Policy> = LazyLock::new(|| {
    let text = "zookeeper.connect = \"zk1:2181\"\n[[node]]\nname = \"node0\"\nid = 1\nroles = [\"kafka\"]\n";
    Policy::from_config(&read(&[("a".into(), text)], Some("node0"), &[]).expect("a configuration"), RunId(0))
});

pub fn policy(cluster: &Cluster, node: usize) -> Policy {
    let (kind, votes) = (cluster.kind, node < cluster.voters);
    Policy {
        roles: Roles { zookeeper: votes && !kind.is_kraft(), controller: votes && kind.is_kraft(), kafka: true },
        combined: votes && kind.is_combined,
        broker: broker_id(node),
        quorum: if kind.is_kraft() { Role::Controller } else { Role::ZooKeeper },
        peers: (0..cluster.voters).filter(|other| *other != node).map(name).collect(),
        dynamic: kind.is_dynamic,
        ..DEFAULTS.clone()
    }
}

impl World {
    pub fn start_supervisor(&mut self, node: usize) -> Result<(), Broken> {
        let (it, now) = (&self.nodes[node], self.moment());
        let find = |found: &FoundRun| {
            let alive = Liveness::Alive { pid: 10, age: to_duration(0) };
            FoundRun { liveness: if self.runs(node, found.run) { alive } else { Liveness::Dead }, ..found.clone() }
        };
        let found = FoundRuns { runs: it.machine.state.runs.iter().map(find).collect() };
        let policy = Policy { first_run: RunId(u64::from(it.instance) << 32), ..policy(&self.cluster, node) };
        let only_votes = self.is_combined(node) && it.member.is_some() && it.broker.is_none();
        let mut supervisor = Supervisor::new(policy, &found, now, Rng::new(self.rng.next_u64()));
        if only_votes {
            supervisor.recall_voter_only(now);
            self.counts.adopted_voters += 1;
        }
        self.log(node, || "== a supervisor starts".into());
        // These were decided before `recall_voter_only`, so they include a probe of the broker. Its reply is ignored.
        let before_recall: Vec<Action> = std::iter::from_fn(|| supervisor.poll_action()).collect();
        self.nodes[node].supervisor = Some(supervisor);
        before_recall.into_iter().try_for_each(|action| self.perform(node, action))?;
        self.step(node, None)
    }

    pub fn kill_supervisor(&mut self, node: usize) {
        if self.nodes[node].supervisor.is_some() {
            self.log(node, || "== the supervisor dies".into());
            self.drop_supervisor(node);
            let pause = between(&mut self.rng, 100 * MS, 3 * SEC);
            self.after(pause, node, Task::StartSupervisor);
        }
    }

    pub fn drop_supervisor(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        (it.supervisor, it.wake, it.guard, it.instance) = (None, None, Guard::default(), it.instance + 1);
    }

    pub fn kill_broker(&mut self, node: usize) {
        if let Some(run) = self.nodes[node].broker.as_ref().map(|broker| broker.run) {
            self.end_run(node, run, ExitStatus::Signal(9));
        }
    }

    /// The end of a clean stop.
    pub fn exit(&mut self, node: usize, run: RunId) {
        if self.runs(node, run) {
            self.end_run(node, run, ExitStatus::Code(143));
        }
    }

    fn end_run(&mut self, node: usize, run: RunId, status: ExitStatus) {
        let it = &mut self.nodes[node];
        it.broker.take_if(|broker| broker.run == run);
        it.member.take_if(|member| member.run == run);
        self.check_majority();
        let exited = Event::Exited { role: Role::Kafka, run, status, evidence: Evidence::default() };
        self.after(MS, node, Task::Deliver(exited));
    }

    fn runs(&self, node: usize, run: RunId) -> bool {
        let it = &self.nodes[node];
        it.broker.as_ref().is_some_and(|it| it.run == run) || it.member.as_ref().is_some_and(|it| it.run == run)
    }

    pub fn step(&mut self, node: usize, event: Option<Event>) -> Result<(), Broken> {
        let now = self.moment();
        let Some(supervisor) = &mut self.nodes[node].supervisor else { return Ok(()) };
        match event {
            Some(event) => supervisor.handle_event(now, event),
            None => supervisor.handle_timeout(now),
        }
        let actions: Vec<Action> = std::iter::from_fn(|| supervisor.poll_action()).collect();
        let (wake, voter) = (supervisor.poll_timeout().map(|at| to_time(at.since_origin())), supervisor.voter_only());
        hold!(timers_belong_to_states(wake, self.now, false));
        self.nodes[node].wake = wake;
        for action in actions {
            hold!(the_broker_of_a_voter_only_run_is_never_probed_or_ready(voter, &action));
            self.perform(node, action)?;
        }
        Ok(())
    }

    fn perform(&mut self, node: usize, action: Action) -> Result<(), Broken> {
        match action {
            Action::Spawn { role, run } => {
                if role != Role::Kafka || self.is_combined(node) {
                    self.start_member(node, run);
                }
                if role == Role::Kafka {
                    self.start_broker(node, run);
                    self.forget_checks(node);
                }
                self.note_spawn(node, role, run);
            }
            Action::SpawnVoter { run } => {
                self.start_member(node, run);
                self.note_spawn(node, Role::Kafka, run);
                self.counts.voter_only_runs += 1;
                if self.rng.chance(25) {
                    let delay = between(&mut self.rng, MS, 15 * SEC);
                    self.after(delay, node, Task::KillSupervisor);
                }
            }
            Action::Terminate { run, .. } if self.is_combined(node) && self.nodes[node].broker.is_none() => {
                let delay = between(&mut self.rng, 200 * MS, 2 * SEC);
                self.after(delay, node, Task::Exit(run));
            }
            Action::Terminate { .. } | Action::Kill { .. } => unreachable!("no JVM hangs"),
            Action::RecordFact { run, fact, .. } => {
                for found in self.nodes[node].machine.state.runs.iter_mut().filter(|found| found.run == run) {
                    match fact {
                        RunFact::Session(session) => session.put_last(&mut found.sessions),
                        RunFact::Served => found.served = true,
                        RunFact::ShutdownAnnounced => found.shutdown_announced = true,
                    }
                }
            }
            Action::ForgetRun { run, .. } => self.nodes[node].machine.state.runs.retain(|found| found.run != run),
            Action::Probe(probe) => self.probe(node, probe)?,
            Action::Announce(notice) => self.log(node, || notice.to_string()),
            _ => {}
        }
        Ok(())
    }

    fn note_spawn(&mut self, node: usize, role: Role, run: RunId) {
        let (liveness, sessions) = (Liveness::Dead, Vec::new());
        let found = FoundRun { role, run, liveness, sessions, served: false, shutdown_announced: false };
        self.nodes[node].machine.state.runs.push(found);
        self.after(MS, node, Task::Deliver(Event::Spawned { role, run, pid: 10 }));
    }

    fn probe(&mut self, node: usize, probe: Probe) -> Result<(), Broken> {
        let event = match probe {
            Probe::Preflight { role } => Event::Preflight { role, outcome: self.preflight(node, role)? },
            Probe::QuorumMember { run, .. } => Event::QuorumMember { run, outcome: self.member_answer(node) },
            Probe::Ensemble => {
                let others = (0..self.cluster.voters).filter(|other| *other != node);
                let peers = others.map(|other| PeerView { name: name(other), answer: self.member_answer(other) });
                Event::Ensemble { view: EnsembleView { peers: peers.collect(), session: false } }
            }
            Probe::Registration { ask } => Event::Registration { ask, outcome: self.registration(node) },
            Probe::Fence { ask, session, .. } if self.readable().is_some() => {
                let outcome =
                    if self.close_session(session) { FenceOutcome::Closed } else { FenceOutcome::AlreadyClosed };
                Event::Fence { ask, outcome }
            }
            Probe::Broker { run } if self.serves(node) => {
                Event::Broker { run, outcome: BrokerOutcome::Responds { lists_itself: true, controller: None } }
            }
            Probe::Broker { run } => Event::Broker { run, outcome: BrokerOutcome::Refused },
            Probe::InSync { run } => Event::InSync { run, outcome: InSyncOutcome::Seen(Partitions::default()) },
            Probe::Progress { role, run } => {
                let phase = self.nodes[node].broker.as_ref().map(|broker| broker.phase);
                let recovering = role == Role::Kafka && matches!(phase, Some(Phase::Recovers { .. }));
                let recovery_steps = if recovering { self.now / SEC } else { 0 };
                Event::Progress { role, run, progress: Progress { recovering, recovery_steps, ..Progress::default() } }
            }
            Probe::Vote { ask, replace } if self.readable().is_some() => {
                let id = self.nodes[node].machine.member.id;
                if replace {
                    self.change(|image| image.voters[node] = id);
                }
                Event::Vote { ask, outcome: if replace { VoteOutcome::Votes } else { VoteOutcome::Possible } }
            }
            Probe::Disks => Event::Disks { pending: Vec::new() },
            _ => match probe.unanswered("no quorum, or not simulated") {
                Some(event) => event,
                None => return Ok(()),
            },
        };
        let delay = between(&mut self.rng, MS, 50 * MS);
        self.after(delay, node, Task::Deliver(event));
        Ok(())
    }

    /// A KRaft broker waits for the end of its former session by itself.
    fn registration(&self, node: usize) -> RegistrationOutcome {
        match self.readable().map(|image| image.sessions[node]) {
            _ if self.cluster.kind.is_kraft() => RegistrationOutcome::Absent,
            None => RegistrationOutcome::Unreadable("no quorum".into()),
            Some(None) => RegistrationOutcome::Absent,
            Some(Some(session)) => RegistrationOutcome::Held { session, endpoint: String::new() },
        }
    }
}
