//! Fences the broker of a dead machine in a KRaft cluster, sooner than the controllers' own timeout would. That timeout
//! is long because a JVM may pause. But the kernel of a paused JVM responds, and a dead machine's does not.
//!
//! No vote is possible, because the shared topic waits for the dead broker too. Two machines are witnesses instead:
//! this one finds the kernel silent (`machines`), and the active controller on another one gets no more fetches of the
//! metadata. So only the supervisor of a controller that follows ever acts.
//!
//! # Invariants
//! - One broken link is no proof: the broker still reaches the active controller, or this node reaches its kernel.
//! - A node that is cut off does not fence any broker: it gets no report from a controller with a majority.
//! - Nothing is fenced while a second machine or broker has gone missing, unless that is down with its batch of a
//!   rolling restart.
//! - Other brokers can take over every partition (`cluster::safety::failover`), because the machine may only be frozen.
//! - An outage has one verdict. Its request is given up after [`FENCE_EAGER`], because the proof is old by then.

use std::time::Duration;

use crate::config::{ClusterKind, Config};
use crate::model::controllers::{QuorumSeen, ReplicaSeen};
use crate::model::{Automatic, FailoverOutcome, FencedBroker, Moment, NodeName, NotFencedReason, Notice, Remedy, Role};

use super::event::Probe;
use super::node::Supervisor;
use super::policy::{
    CHALLENGE_INTERVAL, FENCE_EAGER, FETCH_SILENCE, FETCHES_WITHIN, OUTAGE_FRESH, OUTAGE_LIMIT, REPORT_FRESH,
    VOTER_SILENCE,
};
use super::poll_timer::{PollTimer, earliest};
use super::service::Context;

/// What the active controller knows about the brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchReport {
    /// It changes with each election.
    pub epoch: i32,
    /// The active controller runs on this node.
    pub is_own: bool,
    /// Each node with a broker, and how long ago that fetched metadata; `None` if it never has from this controller.
    pub brokers: Vec<(NodeName, Option<Duration>)>,
    /// The nodes whose controller votes, and has never fetched from this one.
    pub absent_voters: Vec<NodeName>,
}

impl FetchReport {
    /// Not during a migration, when a broker may use ZooKeeper, nor if the operator wants brokers to outlast longer silences.
    pub fn is_possible(config: &Config) -> bool {
        matches!(config.kind, ClusterKind::Kraft { .. }) && !is_patient(config)
    }

    /// `None` if the controller has no majority now.
    pub fn of(quorum: &QuorumSeen, config: &Config) -> Option<FetchReport> {
        let fetches = |voter: &&ReplicaSeen| voter.fetched_ago.is_some_and(|ago| ago <= FETCHES_WITHIN);
        let has_majority = quorum.voters.iter().filter(fetches).count() * 2 > quorum.voters.len();
        if !has_majority || quorum.high_watermark < 0 || !FetchReport::is_possible(config) {
            return None;
        }
        // A node with a new disk is listed twice.
        let last_fetch = |id: i32| {
            let replicas = quorum.voters.iter().chain(&quorum.observers).filter(|replica| replica.id == id);
            replicas.filter_map(|replica| replica.fetched_ago).min()
        };
        let is_absent_voter = |id: i32| quorum.voters.iter().any(|voter| voter.id == id) && last_fetch(id).is_none();
        let absent_voters = config.nodes_with(Role::Controller).filter(|node| is_absent_voter(node.controller));
        Some(FetchReport {
            absent_voters: absent_voters.map(|node| node.name.clone()).collect(),
            epoch: quorum.epoch,
            is_own: quorum.leader == config.this_node().controller,
            brokers: config
                .nodes_with(Role::Kafka)
                .map(|node| (node.name.clone(), last_fetch(node.broker.0)))
                .collect(),
        })
    }
}

/// Whether the operator has raised the controllers' timeout above Kafka's default.
fn is_patient(config: &Config) -> bool {
    const DEFAULT_MS: u64 = 9000;
    let properties = config.nodes_with(Role::Controller).flat_map(|node| &node.member_properties);
    let mut timeouts = properties.filter(|property| property.key == "broker.session.timeout.ms");
    timeouts.any(|timeout| !timeout.value.trim().parse().is_ok_and(|ms: u64| ms <= DEFAULT_MS))
}

/// The requests to the active controller while a machine is missing.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    timer: PollTimer,
    /// The epoch of the last report, and when the first report of it arrived.
    epoch: Option<(i32, Moment)>,
    /// The failover check, for one machine at a time.
    check: PollTimer,
    takeover: Option<Takeover>,
    /// The node whose broker is being fenced, and until when.
    fencing: Option<(NodeName, Moment)>,
}

/// The last failover check for the broker of `node`.
#[derive(Debug)]
struct Takeover {
    node: NodeName,
    /// It began before the verdict was due. Other brokers may not have found a new active controller by then.
    is_early: bool,
    /// Its result, and when that arrived.
    answer: Option<(FailoverOutcome, Moment)>,
}

impl Fetches {
    /// The result of a recent failover check for `node`. Requests one if there is none that counts.
    fn takeover(&mut self, now: Moment, node: &NodeName, is_early: bool, out: &mut Context) -> Option<FailoverOutcome> {
        if let Some(last) = self.takeover.as_ref().filter(|last| last.node == *node)
            && let Some((outcome, at)) = &last.answer
        {
            let was_hasty = last.is_early && !is_early && matches!(outcome, FailoverOutcome::Unsafe(_));
            if now.since(*at) <= OUTAGE_FRESH && !was_hasty {
                return Some(outcome.clone());
            }
        }
        self.check.start(now);
        let ask = self.check.ask(now, out)?;
        self.takeover = Some(Takeover { node: node.clone(), is_early, answer: None });
        out.probe(Probe::Takeover { ask, node: node.clone() });
        None
    }

    /// Handles the answer to [`Probe::Takeover`]. The verdict needs a new report too.
    pub(super) fn handle_takeover(&mut self, now: Moment, ask: u64, outcome: FailoverOutcome) {
        if let Some(takeover) = self.takeover.as_mut().filter(|_| self.check.is_answer(ask)) {
            takeover.answer = Some((outcome, now));
            self.check.stop();
            self.timer.bring_forward(now);
        }
    }

    pub(super) fn wakeup(&self) -> Option<Moment> {
        earliest([self.timer.wakeup(), self.fencing.as_ref().map(|(_, until)| *until)])
    }
}

/// What the probes say about a machine that is silent.
pub(super) struct SilentMachine {
    pub node: NodeName,
    /// When the last probe was sent that got a reply, and the first that got none.
    pub heard_at: Moment,
    pub since: Moment,
    /// When the last probe without a reply ended.
    pub missed_at: Moment,
    /// Another machine that has just gone missing, and whether that is silent too.
    pub second: Option<(NodeName, bool)>,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Undecided,
    /// It is dead if its silence lasts a moment longer.
    Suspect,
    /// It has no running broker, or another node decides.
    NothingToDo,
    LeftToKafka(NotFencedReason),
    Dead,
}

/// Judges a machine by a `report` that was `asked` then. The controller has led at least since `led_since`.
fn judge(machine: &SilentMachine, report: &FetchReport, asked: Moment, led_since: Moment, now: Moment) -> Verdict {
    let Some((_, last_fetch)) = report.brokers.iter().find(|(node, _)| *node == machine.node) else {
        return Verdict::NothingToDo;
    };
    // The controller holds a fetch for half a second, and may count it again when it replies.
    if last_fetch.is_some_and(|ago| ago + FETCHES_WITHIN < asked.since(machine.since)) {
        return Verdict::LeftToKafka(NotFencedReason::BrokerFetches);
    }
    // The broker had stopped or paused before, as in a reboot.
    if last_fetch.is_some_and(|ago| ago > now.since(machine.heard_at) + FETCHES_WITHIN) {
        return Verdict::NothingToDo;
    }
    let silence = last_fetch.unwrap_or(asked.since(led_since));
    // A broker may need seconds to find a new active controller, but that controller calls each voter immediately. So
    // an absent voter shortens the wait, once the other brokers have arrived.
    let have_others_arrived = report.brokers.iter().all(|(node, ago)| *node == machine.node || ago.is_some());
    let has_missed_election =
        last_fetch.is_none() && report.absent_voters.contains(&machine.node) && have_others_arrived;
    let suspect = if has_missed_election { Duration::ZERO } else { FETCHES_WITHIN };
    let dead = if has_missed_election { VOTER_SILENCE } else { FETCH_SILENCE };
    if silence < suspect || now.since(machine.missed_at) > OUTAGE_FRESH {
        return Verdict::Undecided;
    }
    // A quick election does not shorten the time for which a machine may be frozen.
    let is_over = silence >= dead && (silence >= FETCH_SILENCE || asked.since(machine.since) >= FETCH_SILENCE);
    match (is_over, report.is_own) {
        (false, true) => return Verdict::Undecided,
        (false, false) => return Verdict::Suspect,
        (true, true) => return Verdict::NothingToDo,
        (true, false) => {}
    }
    // In a large cluster the other machines may not have been probed since.
    let has_just_stopped = |ago: &Option<Duration>| ago.is_some_and(|ago| ago > FETCHES_WITHIN && ago < OUTAGE_LIMIT);
    let second_broker = report.brokers.iter().find(|(node, ago)| *node != machine.node && has_just_stopped(ago));
    match (&machine.second, second_broker) {
        (Some((second, true)), _) | (_, Some((second, _))) => {
            Verdict::LeftToKafka(NotFencedReason::Several(second.clone()))
        }
        (Some((_, false)), None) => Verdict::Undecided,
        (None, None) => Verdict::Dead,
    }
}

impl Supervisor {
    /// Asks the active controller while a missing machine has no verdict.
    pub(super) fn watch_fetches(&mut self, now: Moment) {
        if let Some((node, until)) = &self.fetches.fencing
            && (now >= *until || !self.machines.is_missing(node))
        {
            self.fencing.cancel(&FencedBroker::Unreachable(node.clone()), &mut self.out);
            self.fetches.fencing = None;
        }
        if !self.machines.awaits_report(now) {
            self.fetches.timer.stop_after_reply(now);
            (self.fetches.epoch, self.fetches.takeover) = (None, None);
            self.fetches.check.stop();
            return;
        }
        self.fetches.timer.start(now);
        if let Some(ask) = self.fetches.timer.ask(now, &mut self.out) {
            self.out.probe(Probe::Fetches { ask });
        }
    }

    /// Handles the answer to [`Probe::Fetches`].
    pub(super) fn handle_fetches(&mut self, now: Moment, ask: u64, report: Option<FetchReport>) {
        let timer = &mut self.fetches.timer;
        let Some(asked) = timer.sent_at().filter(|_| timer.is_answer(ask)) else { return };
        timer.schedule(now.max(asked + CHALLENGE_INTERVAL));
        let Some(report) = report.filter(|_| now.since(asked) <= REPORT_FRESH) else { return };
        let known = self.fetches.epoch.filter(|(epoch, _)| *epoch == report.epoch);
        let (_, led_since) = *self.fetches.epoch.insert(known.unwrap_or((report.epoch, now)));
        let planned = self.cluster.shared.as_ref().map(|it| it.roll_seen.down_together.clone()).unwrap_or_default();
        for mut machine in self.machines.awaiting_report(now, &planned) {
            let mut report = report.clone();
            report.brokers.retain(|(node, _)| *node == machine.node || !planned.contains(node));
            // Members of a batch can die together before they have stopped.
            if let Some((fenced, _)) = self.fetches.fencing.as_ref().filter(|(it, _)| planned.contains(it)) {
                machine.second = Some((fenced.clone(), true));
            }
            match judge(&machine, &report, asked, led_since, now) {
                Verdict::Undecided => continue,
                Verdict::Suspect => {
                    self.fetches.takeover(now, &machine.node, true, &mut self.out);
                    continue;
                }
                Verdict::NothingToDo => {}
                Verdict::LeftToKafka(reason) => self.out.say(Notice::NotFenced { node: machine.node.clone(), reason }),
                Verdict::Dead => {
                    let Some(takeover) = self.fetches.takeover(now, &machine.node, false, &mut self.out) else {
                        continue;
                    };
                    if let Err(reason) = self.fence_dead_broker(now, &machine.node, takeover) {
                        self.out.say(Notice::NotFenced { node: machine.node.clone(), reason });
                    }
                }
            }
            self.machines.note_verdict(&machine.node);
        }
    }

    fn fence_dead_broker(
        &mut self,
        now: Moment,
        node: &NodeName,
        takeover: FailoverOutcome,
    ) -> Result<(), NotFencedReason> {
        match takeover {
            FailoverOutcome::Safe => {}
            FailoverOutcome::Unneeded | FailoverOutcome::Awaited => return Ok(()),
            FailoverOutcome::Unsafe(denials) => return Err(NotFencedReason::NoFailover(denials)),
        }
        let whose = FencedBroker::Unreachable(node.clone());
        if !self.acts(Automatic::FenceDeadMachine) {
            let why = self.watchdog.why_off(Automatic::FenceDeadMachine);
            self.out.say(Notice::Withheld { remedy: Remedy::Fence(whose), why });
            return Ok(());
        }
        let mut witnesses = self.cluster.shared.iter().flat_map(|shared| &shared.witnesses);
        let epoch = witnesses.find(|witness| witness.node == *node).and_then(|witness| witness.session);
        let epoch = epoch.ok_or(NotFencedReason::EpochUnknown)?;
        self.machines.count_death(now, node, &self.out.policy)?;
        self.fencing.add(now, whose, epoch);
        self.fetches.fencing = Some((node.clone(), now + FENCE_EAGER));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_election_does_not_shorten_the_silence_of_a_frozen_machine() {
        let at = |millis| Moment::ZERO + Duration::from_millis(millis);
        let node = NodeName::new("frozen");
        let brokers = vec![(node.clone(), None), (NodeName::new("other"), Some(Duration::ZERO))];
        let report = FetchReport { epoch: 2, is_own: false, brokers, absent_voters: vec![node.clone()] };
        let machine = SilentMachine { node, heard_at: at(0), since: at(1000), missed_at: at(3400), second: None };
        let verdicts = [3500, 3999, 4000].map(|now| judge(&machine, &report, at(now), at(3000), at(now)));
        assert_eq!(verdicts, [Verdict::Suspect, Verdict::Suspect, Verdict::Dead]);
    }
}
