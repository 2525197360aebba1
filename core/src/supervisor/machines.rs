//! Finds dead machines. A machine that loses its power, kernel or cable does not close its connections, so its broker
//! would lead partitions until its ZooKeeper session expires, 18 s later. Each node probes the kernels of the others,
//! and challenges the supervisor of a silent one through ZooKeeper (`outage`). It publishes a dead machine in its
//! presence. If a majority of the configured nodes does so, each of them closes the broker's session (`fencing`).
//! With KRaft, `fetches` judges a silent machine instead.
//!
//! # Invariants
//! - Only a machine that has responded to this supervisor can be silent: a firewall that drops packets is no death.
//! - A machine is dead only if its kernel is silent and its supervisor leaves a challenge unanswered.
//! - No machine is published while another one with a presence is missing: the network is the likelier cause.
//! - A machine is fenced once until it responds again, and published at most [`Policy::budget`] times a period.
//! - A round has at most [`MACHINES_A_ROUND`] probes, and lasts at least [`MACHINE_LIMIT`]. Challenges are
//!   [`CHALLENGE_INTERVAL`] apart. Neither depends on the size of the cluster or on errors.

use std::time::Duration;

use crate::model::{
    Automatic, ChallengeOutcome, FencedBroker, MachineAnswer, Moment, NodeName, NotFencedReason, Notice, Remedy, Role,
    Witness,
};

use super::event::Probe;
use super::fetches::SilentMachine;
use super::node::Supervisor;
use super::outage::Outage;
use super::policy::{
    ANSWER_LIMIT, ANSWER_LIMIT_REMOTE, CHALLENGE_INTERVAL, KRAFT_MACHINE_INTERVAL, LATE_TOLERANCE, MACHINE_INTERVAL,
    MACHINE_LIMIT, MACHINES_A_ROUND, Policy, WITNESS_INTERVAL, WITNESS_SPACING,
};
use super::poll_timer::{PollTimer, earliest, next_aligned};

/// What this node knows about the machines of the others.
#[derive(Debug)]
pub(super) struct Machines {
    others: Vec<OtherMachine>,
    round: PollTimer,
    /// The indexes in `others` of the machines in the last round.
    probed: Vec<usize>,
    challenge: PollTimer,
    /// The index in `others` of the machine that the last challenge was for, and when that was sent.
    challenged: Option<(usize, Moment)>,
    /// The index in `others` of the machine that this node publishes as dead.
    dead: Option<usize>,
}

#[derive(Debug)]
struct OtherMachine {
    node: NodeName,
    /// When the last probe was sent to which the machine has responded.
    heard_at: Option<Moment>,
    /// Whether it responds; `None` if that is unknown.
    reachable: Option<bool>,
    /// When the last round began that had a result for it.
    probed_at: Option<Moment>,
    /// Set from the first probe without a reply until the next reply.
    outage: Option<Outage>,
    /// When this node found it dead, within the period of the budget.
    deaths: Vec<Moment>,
}

impl Machines {
    pub(super) fn new(now: Moment, others: &[NodeName]) -> Machines {
        let other = |node: &NodeName| OtherMachine {
            node: node.clone(),
            heard_at: None,
            reachable: None,
            probed_at: None,
            outage: None,
            deaths: Vec::new(),
        };
        Machines {
            others: others.iter().map(other).collect(),
            round: if others.is_empty() { PollTimer::default() } else { PollTimer::due(now) },
            probed: Vec::new(),
            challenge: PollTimer::default(),
            challenged: None,
            dead: None,
        }
    }

    /// Whether each machine responds. Machines of which that is unknown are left out.
    pub(super) fn reachable(&self) -> Vec<(NodeName, bool)> {
        self.others.iter().filter_map(|other| Some((other.node.clone(), other.reachable?))).collect()
    }

    pub(super) fn count(&self) -> usize {
        self.others.len()
    }

    /// The machine that this node publishes as dead.
    pub(super) fn dead(&self) -> Option<&NodeName> {
        self.dead.map(|index| &self.others[index].node)
    }

    /// The time between reads of the other nodes' presences, while this node waits for them to confirm a death.
    pub(super) fn witness_interval(&self) -> Option<Duration> {
        let outage = self.others[self.dead?].outage.as_ref()?;
        let spaced = WITNESS_SPACING * u32::try_from(self.others.len()).unwrap_or(u32::MAX);
        (!outage.confirmed).then_some(WITNESS_INTERVAL.max(spaced))
    }

    /// When [`Supervisor::watch_machines`] next has something to do.
    pub(super) fn wakeup(&self) -> Option<Moment> {
        earliest([self.round.wakeup(), self.challenge.wakeup()])
    }

    pub(super) fn is_missing(&self, node: &NodeName) -> bool {
        self.others.iter().any(|other| other.node == *node && other.outage.is_some())
    }

    /// Whether a machine has missed a probe, and `fetches` has not judged it yet.
    pub(super) fn awaits_report(&self, now: Moment) -> bool {
        self.others.iter().filter_map(|other| other.outage.as_ref()).any(|outage| outage.awaits_report(now))
    }

    /// Those of them that are silent. One that is down as `planned` does not count as a second missing machine.
    pub(super) fn awaiting_report(&self, now: Moment, planned: &[NodeName]) -> Vec<SilentMachine> {
        let recent = || {
            let outages = self.others.iter().filter_map(|other| Some((other, other.outage.as_ref()?)));
            outages.filter(|(_, outage)| outage.is_recent(now))
        };
        let silent = recent().filter(|(_, outage)| outage.lacks_verdict && outage.is_silent());
        let machines = silent.filter_map(|(machine, outage)| {
            let second = recent().find(|(other, _)| other.node != machine.node && !planned.contains(&other.node));
            Some(SilentMachine {
                node: machine.node.clone(),
                heard_at: machine.heard_at?,
                since: outage.since,
                missed_at: outage.missed_at,
                second: second.map(|(other, outage)| (other.node.clone(), outage.is_silent())),
            })
        });
        machines.collect()
    }

    pub(super) fn note_verdict(&mut self, node: &NodeName) {
        let outages = self.others.iter_mut().filter(|other| other.node == *node).filter_map(|it| it.outage.as_mut());
        outages.for_each(|outage| outage.lacks_verdict = false);
    }

    /// Counts the death of a machine, once for each outage. Fails if it has died too often.
    pub(super) fn count_death(&mut self, now: Moment, node: &NodeName, policy: &Policy) -> Result<(), NotFencedReason> {
        let (times, period) = (policy.budget, policy.budget_period);
        let machine = self.others.iter_mut().find(|other| other.node == *node);
        let Some(OtherMachine { outage: Some(outage), deaths, .. }) = machine else { return Ok(()) };
        if deaths.last().is_some_and(|at| *at >= outage.since) {
            return Ok(());
        }
        deaths.retain(|at| now.since(*at) < period);
        if deaths.len() >= times as usize {
            return Err(NotFencedReason::Budget { times, period });
        }
        deaths.push(now);
        Ok(())
    }

    /// The machines for a round: those that have just gone missing get up to half of the places. The rest go to those
    /// that have waited longest; a round that repeats missing machines takes only those that are due.
    fn choose(&self, now: Moment, interval: Duration) -> Vec<usize> {
        let mut waiting: Vec<usize> = (0..self.others.len()).collect();
        waiting.sort_by_key(|index| self.others[*index].probed_at);
        let (mut chosen, rest): (Vec<_>, Vec<_>) =
            waiting.into_iter().partition(|index| self.others[*index].is_urgent(now));
        chosen.truncate(MACHINES_A_ROUND / 2);
        let (repeats, places) = (!chosen.is_empty(), MACHINES_A_ROUND - chosen.len());
        let is_due = |index: &usize| !repeats || self.others[*index].probed_at.is_none_or(|at| at + interval <= now);
        chosen.extend(rest.into_iter().filter(is_due).take(places));
        chosen
    }

    /// The machine whose supervisor is to be challenged next, and when.
    fn next_challenge(&self) -> Option<(Moment, usize)> {
        let due = |(index, other): (usize, &OtherMachine)| Some((other.outage.as_ref()?.challenge_due()?, index));
        let (at, index) = self.others.iter().enumerate().filter_map(due).min()?;
        Some((self.challenged.map_or(at, |(_, last)| at.max(last + CHALLENGE_INTERVAL)), index))
    }

    /// The outages of the machines besides `index` whose supervisors may still have a session.
    fn missing_besides(&self, index: usize) -> impl Iterator<Item = (&NodeName, &Outage)> {
        let others = self.others.iter().enumerate().filter(move |(other, _)| *other != index);
        others.filter_map(|(_, other)| Some((&other.node, other.outage.as_ref().filter(|it| !it.is_absent())?)))
    }

    /// Whether the machine is dead, and every other one has been probed since it went missing and is not missing too.
    fn is_dead_alone(&self, now: Moment, index: usize) -> bool {
        self.others[index].outage.as_ref().is_some_and(|outage| {
            outage.proves_death(now)
                && self.others.iter().all(|other| other.probed_at >= Some(outage.since))
                && self.missing_besides(index).next().is_none()
        })
    }
}

impl OtherMachine {
    fn is_urgent(&self, now: Moment) -> bool {
        self.outage.as_ref().is_some_and(|outage| outage.is_urgent(now))
    }
}

/// Whether `node` leaves the cluster, and its supervisor is down.
fn is_gone(policy: &Policy, witnesses: &[Witness], node: &NodeName) -> bool {
    policy.leaving.contains(node) && witnesses.iter().all(|witness| witness.node != *node)
}

impl Supervisor {
    /// Sends the probes and challenges that are due, and decides which machine this node publishes as dead.
    pub(super) fn watch_machines(&mut self, now: Moment) {
        if let Some(ask) = self.machines.round.ask(now, &mut self.out) {
            self.machines.probed = self.machines.choose(now, self.machine_interval());
            let nodes = self.machines.probed.iter().map(|index| self.machines.others[*index].node.clone()).collect();
            self.out.probe(Probe::Machines { ask, nodes });
        }
        self.send_challenge(now);
        self.exempt_machines();
        self.find_dead_machine(now);
    }

    /// Handles the results of a round, in the order of its probes.
    pub(super) fn handle_machines(&mut self, now: Moment, ask: u64, answers: &[MachineAnswer]) {
        let round = &self.machines.round;
        let Some(sent) = round.sent_at().filter(|_| round.is_answer(ask)) else { return };
        // If this process was frozen or starved, a time limit may have passed before the probe was even sent.
        let is_late = now.since(sent) >= MACHINE_LIMIT + LATE_TOLERANCE;
        for (index, answer) in self.machines.probed.iter().zip(answers) {
            let other = &mut self.machines.others[*index];
            other.probed_at = Some(sent);
            match answer {
                MachineAnswer::Responds => {
                    (other.heard_at, other.reachable, other.outage) = (Some(sent), Some(true), None)
                }
                MachineAnswer::Silent if other.heard_at.is_some() && !is_late => {
                    let outage = other.outage.get_or_insert_with(|| Outage::new(sent, &self.out.policy));
                    outage.note_miss(now);
                    other.reachable = if outage.is_silent() { Some(false) } else { other.reachable };
                }
                // A dead machine in the same network soon has no route, because it does not answer ARP requests.
                MachineAnswer::Silent | MachineAnswer::Unknown => other.reachable = other.reachable.filter(|up| !up),
            }
        }
        let soonest = sent + MACHINE_LIMIT;
        let repeats = self.machines.others.iter().any(|other| other.is_urgent(now));
        let next = if repeats { soonest } else { next_aligned(sent, self.machine_interval()).max(soonest) };
        self.machines.round.schedule(next.max(now));
    }

    /// Handles the result of a challenge.
    pub(super) fn handle_challenge(&mut self, now: Moment, ask: u64, outcome: ChallengeOutcome) {
        let Some((index, sent)) = self.machines.challenged.filter(|_| self.machines.challenge.is_answer(ask)) else {
            return;
        };
        self.machines.challenge.stop();
        let other = &mut self.machines.others[index];
        let limit = if self.out.policy.peers.contains(&other.node) { ANSWER_LIMIT } else { ANSWER_LIMIT_REMOTE };
        if let Some(outage) = other.outage.as_mut().filter(|outage| outage.since <= sent) {
            outage.note_challenge(sent, now, outcome, limit);
        }
    }

    /// Closes the session of the machine that this node publishes as dead, if a majority of the nodes agrees.
    pub(super) fn count_witnesses(&mut self, now: Moment, witnesses: &[Witness]) {
        self.find_dead_machine(now);
        let Some(OtherMachine { node, outage: Some(outage), .. }) =
            self.machines.dead.map(|index| &mut self.machines.others[index])
        else {
            return;
        };
        let others = &self.out.policy.others;
        let agree = witnesses.iter().filter(|it| others.contains(&it.node) && it.silent.contains(node)).count();
        let is_gone = |other: &&NodeName| **other != *node && is_gone(&self.out.policy, witnesses, other);
        let configured = others.len() + 1 - others.iter().filter(is_gone).count();
        if (agree + 1) * 2 <= configured || std::mem::replace(&mut outage.confirmed, true) {
            return;
        }
        let published = witnesses.iter().find(|witness| witness.node == *node).and_then(|witness| witness.session);
        if !self.watchdog.acts(Automatic::FenceDeadMachine, &self.out.policy) {
            let remedy = Remedy::Fence(FencedBroker::Unreachable(node.clone()));
            self.out.say(Notice::Withheld { remedy, why: self.watchdog.why_off(Automatic::FenceDeadMachine) });
        } else if let Some(session) = published.filter(|session| *outage.session.get_or_insert(*session) == *session) {
            self.fencing.add(now, FencedBroker::Unreachable(node.clone()), session);
        }
    }

    /// Whether each machine responds, as far as that is known. A node that leaves may be switched off once it is down.
    pub(super) fn reachable_machines(&self) -> Vec<(NodeName, bool)> {
        let mut machines = self.machines.reachable();
        if let Some(shared) = &self.cluster.shared {
            machines.retain(|(node, responds)| *responds || !is_gone(&self.out.policy, &shared.witnesses, node));
        }
        machines
    }

    fn machine_interval(&self) -> Duration {
        let policy = &self.out.policy;
        if policy.quorum == Role::ZooKeeper || policy.judges_fetches() {
            MACHINE_INTERVAL
        } else {
            KRAFT_MACHINE_INTERVAL
        }
    }

    fn send_challenge(&mut self, now: Moment) {
        self.machines.challenge.stop_after_reply(now);
        let Some((at, index)) = self.machines.next_challenge().filter(|_| self.machines.challenge.is_idle()) else {
            return;
        };
        self.machines.challenge.schedule(at);
        let Some(ask) = self.machines.challenge.ask(now, &mut self.out) else { return };
        self.machines.challenged = Some((index, now));
        if self.quorum(now) || self.others_serve(now) {
            self.out.probe(Probe::Challenge { ask, node: self.machines.others[index].node.clone() });
        } else {
            self.handle_challenge(now, ask, ChallengeOutcome::Undelivered);
            self.send_challenge(now); // only schedules the next one
        }
    }

    /// Leaves machines that are silent together to Kafka's timeout, and logs why a silent machine is not fenced.
    fn exempt_machines(&mut self) {
        for index in 0..self.machines.others.len() {
            if self.machines.others[index].outage.as_ref().is_none_or(|outage| !outage.is_silent_and_present()) {
                continue;
            }
            let second = self.machines.missing_besides(index).find(|(_, outage)| outage.is_silent_and_present());
            let second = second.map(|(node, _)| node.clone());
            let OtherMachine { node, outage: Some(outage), .. } = &mut self.machines.others[index] else { continue };
            if let Some(second) = second {
                outage.exempt(NotFencedReason::Several(second));
            }
            if let Some(reason) = outage.take_announcement() {
                self.out.say(Notice::NotFenced { node: node.clone(), reason });
            }
        }
    }

    /// Decides which machine this node publishes as dead. A request to close a session ends with its proof.
    fn find_dead_machine(&mut self, now: Moment) {
        let found = (0..self.machines.others.len()).find(|index| self.machines.is_dead_alone(now, *index));
        let dead = found.filter(|index| self.is_within_budget(now, *index));
        if let Some(index) = std::mem::replace(&mut self.machines.dead, dead) {
            let (other, is_over) = (&mut self.machines.others[index], dead != Some(index));
            if is_over || !self.watchdog.acts(Automatic::FenceDeadMachine, &self.out.policy) {
                self.fencing.cancel(&FencedBroker::Unreachable(other.node.clone()), &mut self.out);
            }
            if let Some(outage) = other.outage.as_mut().filter(|_| is_over) {
                outage.confirmed = false;
            }
        }
    }

    /// Counts the death of this machine, and exempts it if it has died too often.
    fn is_within_budget(&mut self, now: Moment, index: usize) -> bool {
        let node = self.machines.others[index].node.clone();
        let Err(reason) = self.machines.count_death(now, &node, &self.out.policy) else { return true };
        if let Some(outage) = &mut self.machines.others[index].outage {
            outage.exempt(reason);
        }
        false
    }
}
