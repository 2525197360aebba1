//! The replies to the supervisor's probes. The safety check, the failover check and the look at the other nodes are the
//! real ones.

use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::safety::absence::{judge_absence, need_of_quorum, need_of_roll};
use kafka_node_core::cluster::safety::batches;
use kafka_node_core::cluster::safety::failover::judge_failover;
use kafka_node_core::cluster::safety::verdict::{
    self, BrokerSeen, ClusterSnapshot, MemberSeen, MemberState, NodeSeen, SafetyPolicy, TopicSeen,
};
use kafka_node_core::model::{
    Automatic, BrokerOutcome, Denial, Departure, DeviceActivity, DiskTrial, EnsembleView, FenceOutcome, InSyncOutcome,
    MachineAnswer, Need, NodeName, OthersSeen, PartitionSeen, Partitions, PeerView, ProcessState, Progress,
    QuorumAnswer, RegistrationOutcome, Role, SafetyOutcome, SessionId, StalledDirectory, SystemOutcome, VoteOutcome,
};
use kafka_node_core::node::{Input, Reading};
use kafka_node_core::supervisor::policy::MACHINE_LIMIT;
use kafka_node_core::supervisor::{Event, FetchReport, PROBE_LIMIT, Probe, TRIAL_TIME};

use crate::clock::{MIN, MS, SEC, Time, to_duration, to_time};
use crate::invariants::{Broken, hold};
use crate::nodes::kafka::brokers::Phase;
use crate::nodes::kafka::metadata::Partition;
use crate::nodes::schedule::path;
use crate::nodes::world::World;
use crate::schedule::between;
use crate::{broker_id, name};

use super::delays::Timing;

impl World {
    pub fn probe(&mut self, node: usize, probe: Probe) -> Result<(), Broken> {
        let needs_child = matches!(
            probe,
            Probe::Others { .. } | Probe::DiskTrial { .. } | Probe::Failover { .. } | Probe::Safety { .. }
        );
        let needs_store = matches!(probe, Probe::Token { .. } | Probe::SharedState { .. });
        let mut delay = between(&mut self.rng, MS, if needs_child { 800 * MS } else { 50 * MS });
        let Timing { needs, limit } = self.timing(node, &probe);
        delay += needs;
        if let Some(limit) = limit
            && delay >= limit
        {
            self.send(limit, node, probe.unanswered("no response in time").expect("a probe that can fail"));
            return Ok(());
        }
        // While a slow check is under way, no second one begins.
        if let (Probe::Preflight { role }, Some(process)) = (&probe, &mut self.hosts[node].process)
            && needs > 0
        {
            if process.checks.get(role).is_some_and(|end| self.now < *end) {
                return Ok(());
            }
            process.checks.insert(*role, self.now + delay);
        }
        let mut is_lost = false;
        if (needs_child || needs_store) && self.rng.chance(self.hosts[node].quirks.bad_replies) {
            self.hosts[node].removal.unreliable_until = self.now + MIN;
            delay = between(&mut self.rng, SEC, 20 * SEC);
            is_lost = self.rng.chance(40);
        }
        let Some(event) = self.reply(node, probe, delay)? else { return Ok(()) };
        let is_slow_probe = matches!(event, Event::Disks { .. })
            && self.hosts[node].disks.iter().any(|disk| disk.probe_times(self.now).are_suspect());
        let delay = time_limit_of(&event).unwrap_or(delay);
        if !is_lost {
            self.send(delay, node, event);
        }
        if is_slow_probe {
            self.deliver(delay, node, Input::Reading(Reading::SlowProbe));
        }
        Ok(())
    }

    fn reply(&mut self, node: usize, probe: Probe, delay: Time) -> Result<Option<Event>, Broken> {
        let has_quorum = self.readable_by(node).is_some();
        Ok(Some(match probe {
            Probe::Preflight { role } => Event::Preflight { role, outcome: self.preflight(node, role)? },
            Probe::QuorumMember { run, .. } => {
                let outcome = match self.polled_answer(node, node) {
                    answer @ QuorumAnswer::Refused => answer,
                    _ if self.misses_own_probe(node) => QuorumAnswer::TimedOut,
                    answer => answer,
                };
                Event::QuorumMember { run, outcome }
            }
            Probe::Ensemble => {
                let others = (0..self.cluster.voters).filter(|other| *other != node);
                let peers = others.map(|other| PeerView { name: name(other), answer: self.polled_answer(node, other) });
                Event::Ensemble { view: EnsembleView { peers: peers.collect(), session: false } }
            }
            Probe::Registration { ask } => Event::Registration { ask, outcome: self.registration(node) },
            Probe::Fence { ask, session, of, .. } if has_quorum => {
                Event::Fence { ask, outcome: self.fence(node, session, of.is_some())? }
            }
            Probe::Renew { ask, session } if has_quorum => Event::Fence { ask, outcome: self.renew(node, session) },
            Probe::Broker { run } => Event::Broker { run, outcome: self.broker_answer(node) },
            Probe::InSync { run } if self.serves(node) && !self.is_frozen(node) && !self.is_cut_off(node) => {
                Event::InSync { run, outcome: InSyncOutcome::Seen(self.count_partitions(node)) }
            }
            Probe::Progress { role, run } => Event::Progress { role, run, progress: self.progress(node, role) },
            Probe::Vote { ask, replace } if self.voters.is_some() => {
                self.begin_vote(node, ask, replace, delay)?;
                return Ok(None);
            }
            Probe::Vote { ask, replace } if has_quorum => {
                let id = Some(self.hosts[node].machine.member.id);
                if replace {
                    self.change(|image| image.voters[node] = id);
                }
                Event::Vote { ask, outcome: if replace { VoteOutcome::Votes } else { VoteOutcome::Possible } }
            }
            Probe::Disks => Event::Disks { pending: self.probe_disks(node) },
            Probe::DiskTrial { ask, trial } => {
                hold!(no_trial_begins_while_the_jvm_runs(self.hosts[node].broker.is_some()));
                Event::DiskTrial { ask, is_slow: self.fails_trial(node, &trial) }
            }
            Probe::Machines { ask, nodes } => {
                let is_heard = |other: usize| self.reaches(node, other) && self.hears_kernel(node, other);
                let answer = |other: usize| match self.hosts[other].has_power && is_heard(other) {
                    true => MachineAnswer::Responds,
                    false => MachineAnswer::Silent,
                };
                Event::Machines { ask, answers: nodes.iter().map(|it| answer(self.index_of(it))).collect() }
            }
            Probe::Challenge { ask, node: other } if has_quorum => {
                Event::Challenge { ask, outcome: self.challenge(self.index_of(&other)) }
            }
            Probe::Fetches { ask } => Event::Fetches { ask, report: self.fetches(node) },
            Probe::Failover { ask } => {
                Event::Failover { ask, outcome: judge_failover(&self.snapshot(node), broker_id(node), &[]) }
            }
            Probe::Takeover { ask, node: other } => {
                let broker = broker_id(self.index_of(&other));
                Event::Takeover { ask, outcome: judge_failover(&self.snapshot(node), broker, &[]) }
            }
            Probe::Others { ask } => Event::Others { ask, seen: self.look_at_others(node, delay) },
            Probe::Safety { ask, departure, .. } => {
                Event::Safety { ask, outcome: self.check_safety(node, &departure)? }
            }
            Probe::System { ask } if self.hosts[node].is_shutting_down => {
                Event::System { ask, outcome: SystemOutcome::GoingDown { powers_off: false } }
            }
            Probe::System { ask } => Event::System { ask, outcome: SystemOutcome::Staying },
            Probe::Successor { ask, .. } => Event::Successor { ask, outcome: Ok(()) },
            Probe::Elect { ask } => {
                self.prefer(node);
                Event::Elect { ask, moved: false }
            }
            Probe::Token { ask, remedy } if has_quorum => Event::Token { ask, outcome: self.take_token(node, &remedy) },
            Probe::SharedState { .. } | Probe::Lock { .. } | Probe::Unlock { .. } | Probe::RecordStep { .. }
                if self.reaches_store(node) =>
            {
                self.use_documents(node, probe)
            }
            _ => return Ok(probe.unanswered("no response")),
        }))
    }

    fn check_safety(&mut self, node: usize, departure: &Departure) -> Result<SafetyOutcome, Broken> {
        let policy = SafetyPolicy::of_departure(&self.hosts[node].config, departure);
        let view = self.snapshot(node);
        let Some(mut batch) = batches::deciding(&view, &policy, departure.batch(), &self.documents.lock) else {
            return Ok(verdict::judge(&view, &policy).outcome());
        };
        batch.note.is_unchanged = !self.changes_settings;
        let roll = self.documents.roll.as_ref();
        let verdict = batches::judge(&view, &policy, &batch, &self.documents.lock, roll);
        if verdict.denials.iter().any(|denial| matches!(denial, Denial::BatchSplit { .. })) {
            self.counts.reached.insert("split a batch");
        }
        let holders = &self.documents.lock.holders;
        let down = Vec::from_iter(holders.iter().map(|holder| self.index_of(&NodeName::new(&holder.node))));
        if verdict.allows() && down.contains(&node) {
            hold!(no_batch_takes_the_quorum(self.cluster.voters, &down));
            let brokers = Vec::from_iter(down.into_iter().map(broker_id));
            for partition in self.image().into_iter().flat_map(|image| &image.partitions) {
                hold!(no_batch_takes_a_partition_below_its_minimum(&partition.state, partition.min_in_sync, &brokers));
            }
        }
        Ok(verdict.outcome())
    }

    fn index_of(&self, other: &NodeName) -> usize {
        self.hosts[0].config.nodes.iter().position(|it| it.name == *other).expect("a node")
    }

    /// A KRaft broker waits until its former session has ended.
    fn registration(&self, node: usize) -> RegistrationOutcome {
        match self.readable_by(node).map(|image| image.sessions[node]) {
            _ if self.cluster.kind.is_kraft() => RegistrationOutcome::Absent,
            None => RegistrationOutcome::Unreadable("no quorum".into()),
            Some(None) => RegistrationOutcome::Absent,
            Some(Some(session)) => RegistrationOutcome::Held { session, endpoint: String::new() },
        }
    }

    fn fence(&mut self, node: usize, session: SessionId, is_of_other: bool) -> Result<FenceOutcome, Broken> {
        let runs = self.hosts[node].broker.as_ref().is_some_and(|broker| broker.session == session);
        if !self.close_session(session) {
            return Ok(FenceOutcome::AlreadyClosed);
        }
        if is_of_other {
            self.note_action(Automatic::FenceDeadMachine)?;
        } else if runs {
            self.note_action(Automatic::FenceSilent)?;
        }
        Ok(FenceOutcome::Closed)
    }

    fn renew(&mut self, node: usize, session: SessionId) -> FenceOutcome {
        if self.readable().is_none_or(|image| image.sessions[node] != Some(session)) {
            return FenceOutcome::AlreadyClosed;
        }
        self.log(node, || "renews its old session".into());
        self.hosts[node].heartbeat = self.now;
        FenceOutcome::Renewed
    }

    fn broker_answer(&mut self, node: usize) -> BrokerOutcome {
        if !self.serves(node) {
            BrokerOutcome::Refused
        } else if self.is_frozen(node) || self.misses_own_probe(node) {
            BrokerOutcome::TimedOut { accepts: true }
        } else {
            let is_listed = |it: &usize| self.image().is_some_and(|image| image.sessions[*it].is_some());
            let brokers = self.all().filter(is_listed).map(broker_id).collect();
            BrokerOutcome::Responds { lists_itself: true, controller: None, brokers }
        }
    }

    fn count_partitions(&self, node: usize) -> Partitions {
        let all = self.image().map_or(&[][..], |image| &image.partitions);
        let count = |counts: &dyn Fn(&Partition) -> bool| all.iter().filter(|it| counts(it)).count() as u32;
        let own = broker_id(node);
        let is_own = |it: &Partition| it.state.replicas.contains(&own);
        Partitions {
            all: all.len() as u32,
            under_replicated: count(&|it| it.state.in_sync.len() < it.state.replicas.len()),
            offline: count(&|it| it.state.leader.is_none()),
            replicas: count(&is_own),
            behind: self.behind(node) as u32,
            leads: count(&|it| it.state.leader == Some(own)),
            under_min_isr: Some(count(&|it| {
                it.state.leader == Some(own) && it.state.in_sync.len() < it.min_in_sync.min(it.state.replicas.len())
            })),
            preferred: count(&|it| it.state.replicas[0] == own),
        }
    }

    fn progress(&self, node: usize, role: Role) -> Progress {
        let host = &self.hosts[node];
        // The threads of a starved JVM wait for a processor.
        let state = if self.is_starved(node) { ProcessState::Running } else { ProcessState::Normal };
        let (Some(broker), Role::Kafka) = (&host.broker, role) else {
            return Progress { state, ..Progress::default() };
        };
        let recovering = matches!(broker.phase, Phase::Recovers { .. });
        Progress {
            storage_bytes: host.traffic.input + host.traffic.output,
            disk_waits: host.disks.iter().map(|disk| disk.requests.writes).sum(),
            recovering,
            recovery_steps: if recovering { self.now / SEC } else { 0 },
            state: if broker.is_frozen { ProcessState::Stopped } else { state },
            ..Progress::default()
        }
    }

    fn probe_disks(&mut self, node: usize) -> Vec<StalledDirectory> {
        let host = &mut self.hosts[node];
        let mut pending = Vec::new();
        if host.broker.is_none() {
            return pending;
        }
        for (directory, disk) in host.disks.iter_mut().enumerate() {
            disk.probe(self.now);
            // The first write of a probe comes up to one interval later.
            let waited = disk.stalled_for(self.now).map(to_duration);
            if let Some(since) = waited.and_then(|it| it.checked_sub(host.config.watchdog.probe_interval)) {
                let device = DeviceActivity::Quiet;
                pending.push(StalledDirectory { role: Role::Kafka, path: path(directory), since, device });
            }
        }
        pending
    }

    fn fails_trial(&self, node: usize, trial: &DiskTrial) -> bool {
        let disks = &self.hosts[node].disks;
        let disk = &disks[(0..disks.len()).find(|it| path(*it) == trial.path).expect("a log directory")];
        disk.write_time() > to_time(trial.write_time) || disk.speed * TRIAL_TIME.as_secs() < trial.bytes
    }

    fn fetches(&self, node: usize) -> Option<FetchReport> {
        let leader = self.quorum.leader.filter(|leader| self.reaches(node, *leader))?;
        let last_fetch = |other: usize| {
            // A broker fetches metadata before it has a session.
            let is_starting = |phase| matches!(phase, Phase::Registers | Phase::Recovers { .. } | Phase::Joins);
            let starts = self.hosts[other].broker.as_ref().is_some_and(|it| is_starting(it.phase) && !it.is_frozen)
                && !self.is_cut_off(other);
            let fetched = if starts { self.now } else { self.hosts[other].fetched };
            (name(other), (fetched >= self.quorum.elected).then(|| to_duration(self.now - fetched)))
        };
        let is_absent = |voter: &usize| !self.listens(*voter) && self.member_end(*voter).epoch < self.quorum.epoch;
        Some(FetchReport {
            epoch: self.quorum.epoch,
            is_own: leader == node,
            brokers: self.all().map(last_fetch).collect(),
            absent_voters: self.members().filter(is_absent).map(name).collect(),
        })
    }

    fn members_seen(&self, asker: usize) -> Vec<MemberSeen> {
        let member = |voter: usize| {
            let state = match self.checked_answer(asker, voter) {
                QuorumAnswer::Serving(role) => MemberState::Serving { role, zxid: Some(1 << 32) },
                QuorumAnswer::NotServing | QuorumAnswer::NotVoter => MemberState::NotServing,
                _ => MemberState::Silent,
            };
            MemberSeen { node: name(voter), votes: true, state }
        };
        (0..self.cluster.voters).map(member).collect()
    }

    /// The cluster as `node` reads it. Without a quorum, KRaft brokers respond with their last metadata.
    pub fn snapshot(&self, node: usize) -> ClusterSnapshot {
        let is_kraft = self.cluster.kind.is_kraft();
        let responds = !self.is_cut_off(node)
            && self.all().any(|it| self.serves(it) && !self.is_frozen(it) && self.reaches(node, it));
        let image = if is_kraft { self.image() } else { self.readable() };
        let (Some(image), true) = (image, responds) else {
            return ClusterSnapshot { unread: vec!["no response".to_owned()], ..ClusterSnapshot::default() };
        };
        let topic = |Partition { state, min_in_sync, is_moving, .. }: &Partition| {
            let partition = PartitionSeen {
                index: state.id.1,
                leader: state.leader,
                replicas: state.replicas.clone(),
                in_sync: state.in_sync.clone(),
                reassigning: *is_moving,
            };
            TopicSeen { name: state.id.0.clone(), min_insync: *min_in_sync as u32, partitions: vec![partition] }
        };
        let broker =
            |it: usize| BrokerSeen { node: name(it), broker: broker_id(it), registered: image.sessions[it].is_some() };
        let other =
            |it: usize| NodeSeen { node: name(it), presence: self.online(it).map(|it| it.seen), powered_off: false };
        let of_zookeeper = self.all().find(|it| image.controller.is_some() && image.sessions[*it] == image.controller);
        ClusterSnapshot {
            brokers: self.all().map(broker).collect(),
            controller: if is_kraft { self.quorum.leader } else { of_zookeeper }.map(broker_id),
            topics: image.partitions.iter().map(topic).collect(),
            members: self.members_seen(node),
            nodes: self.all().filter(|it| *it != node).map(other).collect(),
            ..ClusterSnapshot::default()
        }
    }

    /// Reads the cluster now, and the clock at the end of `delay`.
    fn look_at_others(&self, node: usize, delay: Time) -> OthersSeen {
        let config = &self.hosts[node].config;
        let own = name(node);
        let of_quorum = if self.is_combined(node) { need_of_quorum(config, &self.members_seen(node)) } else { None };
        let holder = self.documents.lock.holders.iter().find(|it| it.node != own.as_str());
        let of_lock = holder.map(|holder| Need::Stops(NodeName::new(holder.node.clone())));
        let of_roll = self.documents.roll.as_ref().and_then(|roll: &RollDoc| need_of_roll(roll, &own));
        if let Some(need) = of_quorum.or(of_roll).or(of_lock) {
            return need.into();
        }
        let presences = Vec::from_iter(self.all().filter_map(|other| self.online(other)));
        let clock = self.wall_clock(node, self.now + delay) as i64;
        let seen = judge_absence(config, &self.snapshot(node), &presences, clock);
        OthersSeen { longest_absence: self.longest_absence.map(to_duration), ..seen }
    }
}

/// How long a probe has waited that ends with this event, if it has timed out.
fn time_limit_of(event: &Event) -> Option<Time> {
    match event {
        Event::Machines { answers, .. } if answers.contains(&MachineAnswer::Silent) => Some(to_time(MACHINE_LIMIT)),
        Event::Broker { outcome: BrokerOutcome::TimedOut { .. }, .. }
        | Event::QuorumMember { outcome: QuorumAnswer::TimedOut, .. } => Some(to_time(PROBE_LIMIT)),
        _ => None,
    }
}
