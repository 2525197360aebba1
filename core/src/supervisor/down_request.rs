//! A request to go down. Before a node stops, reboots, or begins its step in a rolling restart, it asks the gate (the
//! safety check, `kafka-node can-reboot`), acquires the maintenance lock, and asks the gate again. Both services keep
//! running meanwhile. `stop` and `roll_step` create the request, and `cluster_sync` advances it.
//!
//! # States and events
//! ```text
//! System --GoingDown, Unknown--> Safety --Allowed--> Lock --Held--> SafetyAgain --Allowed--> the node goes down
//!   |                             ^ ^                |                |
//!   '--Staying--> no gate         | '--Taken, Unread-'                |
//!                                 '---- Denied: the lock is released -'
//! ```
//! A reboot that a user requested does not wait: the first denial cancels it.
//! `System` is the first phase of a stop by a signal. If the gate applies to every stop, `Staying` leads to `Gate` too.
//! # Invariants
//! - The gate's permission counts only if the node held the lock when it asked, unless the whole cluster powers down.
//! - The node never requests the lock while the gate's last answer was a denial.
//! - A stop waits until its time limit at most, which is short in a power-off. A step in a rolling restart has no
//!   limit, since nothing forces it.
//! - An answer that could not be obtained counts as a denial.
//! - If the node held the lock before the request, it releases the lock only once it is healthy, whatever becomes of
//!   the request. Only the members of a batch that has to go one at a time release it at once: each would wait for the
//!   other.

use std::time::Duration;

use crate::config::Gate;
use crate::model::{
    Code, Denial, Departure, DownKind, LOCK_FOR_POWER_OFF, LockSeen, Moment, Notice, Role, RollVerb, SafetyMessage,
    SafetyOutcome, SafetyRemark, SharedState, StepResult, StopCause, TokenOutcome, WaitReason,
};

use super::event::{Action, Probe, SAFETY_LIMIT};
use super::leaving::Leaving;
use super::node::Supervisor;
use super::policy::{LOCK_AGAIN, SAFETY_INTERVAL};
use super::poll_timer::{PollTimer, earliest};
use super::roll_step::{RollStep, Stage, restarted_roles};
use super::stop::After;

/// The check of a stop ends this long before the time limit of the stop, but has at least [`SHORTEST_GATE`].
const SAFETY_MARGIN: Duration = Duration::from_secs(2);
const SHORTEST_GATE: Duration = Duration::from_millis(3500);

/// A step asks this often at first: the node before it releases the lock just after it has recorded its result.
const STEP_AGAIN: Duration = Duration::from_millis(500);
const HANDOVER: Duration = Duration::from_secs(3);
/// Any fault of another node holds a step up for `[reboot] settle`, and a handover for far less than this.
const HELD_UP: Duration = Duration::from_secs(30);

/// A request to go down; see the head of this file.
#[derive(Debug)]
pub(super) struct DownRequest {
    pub(super) purpose: Purpose,
    since: Moment,
    /// When the node goes down whatever the gate says; `None` for a step in a rolling restart.
    pub(super) until: Option<Moment>,
    pub(super) phase: Phase,
    timer: PollTimer,
    /// The machine powers off, and will not start again automatically.
    pub(super) powers_off: bool,
    /// The rolling restart whose step has ordered the reboot that this stop is for.
    pub(super) reboots_for: Option<String>,
    /// This request acquired the lock, which was free before or held by another node.
    took_lock: bool,
    /// Why the node may not go down, according to the last answer; empty before the first one.
    denials: Vec<SafetyMessage>,
}

/// Why the node goes down.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    Stop(StopCause),
    /// A user requested the reboot.
    Reboot,
    /// This node's step in the rolling restart `roll`.
    Step {
        roll: String,
        verb: RollVerb,
        services: Vec<Role>,
    },
}

/// What the request is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    System,
    Safety,
    Lock,
    SafetyAgain,
}

impl Purpose {
    fn kind(&self) -> DownKind {
        match self {
            Purpose::Stop(_) => DownKind::Stop,
            Purpose::Reboot => DownKind::Reboot,
            Purpose::Step { verb, .. } => DownKind::Roll(*verb),
        }
    }
}

impl DownRequest {
    /// A request that asks the gate from `now` on.
    pub(super) fn new(now: Moment, purpose: Purpose) -> DownRequest {
        DownRequest {
            purpose,
            since: now,
            until: None,
            phase: Phase::Safety,
            timer: PollTimer::due(now),
            powers_off: false,
            reboots_for: None,
            took_lock: false,
            denials: Vec::new(),
        }
    }

    fn is_step(&self) -> bool {
        matches!(self.purpose, Purpose::Step { .. })
    }

    fn departure(&self, shared: Option<&SharedState>) -> Departure {
        let roll = match &self.purpose {
            Purpose::Step { roll, .. } => Some(roll),
            Purpose::Stop(_) if self.powers_off => return Departure::PowerOff,
            Purpose::Stop(_) | Purpose::Reboot => self.reboots_for.as_ref(),
        };
        let Some(roll) = roll else { return Departure::Stop };
        let seen = shared.map(|shared| &shared.roll_seen).filter(|seen| seen.id == *roll);
        Departure::Step(seen.and_then(|seen| seen.batch.clone()))
    }

    fn enter(&mut self, at: Moment, phase: Phase) {
        self.phase = phase;
        self.timer.schedule(at);
    }

    /// When there is next something to do by time alone. `unlocking`: the lock is being released.
    pub(super) fn wakeup(&self, unlocking: bool) -> Option<Moment> {
        let held_back = self.phase == Phase::System || (self.phase == Phase::Lock && unlocking);
        earliest([self.timer.wakeup().filter(|_| !held_back), self.until])
    }

    /// What the node waits for before it goes down.
    pub(super) fn reason(&self, now: Moment) -> WaitReason {
        let left = self.until.map(|until| until.since(now));
        WaitReason::Gate { kind: self.purpose.kind(), denials: self.denials.clone(), left }
    }
}

impl Supervisor {
    /// Sends the query that is due, or goes down if none is needed any more.
    pub(super) fn advance_request(&mut self, now: Moment) {
        let is_unused = self.serves_nothing(now);
        let Some(request) = self.leaving.request_mut() else { return };
        if is_unused && matches!(request.purpose, Purpose::Stop(_)) {
            return self.allow_request(now, vec![SafetyRemark::ServesNothing.message()]);
        }
        if request.until.is_some_and(|until| until <= now) {
            let (waited, denials) = (now.since(request.since), request.denials.clone());
            self.out.say(Notice::GateExpired { waited, denials });
            return self.go_down(now);
        }
        if request.phase == Phase::Lock {
            if !self.cluster.unlock.is_idle() {
                return; // the release in progress would undo a new acquisition
            }
            let lock = self.cluster.shared.as_ref().map(|shared| shared.lock);
            request.took_lock |= matches!(lock, Some(LockSeen::Free | LockSeen::Theirs));
        }
        if request.phase == Phase::System {
            return; // `shutdown` asks
        }
        let Some(ask) = request.timer.ask(now, &mut self.out) else { return };
        let powers_off = request.powers_off;
        let mut departure = request.departure(self.cluster.shared.as_ref());
        if let (Departure::Step(Some(batch)), Purpose::Step { services, .. }) = (&mut departure, &request.purpose) {
            batch.note.roles = restarted_roles(&self.jvms, services);
        }
        self.out.probe(match request.phase {
            Phase::System | Phase::Safety | Phase::SafetyAgain => {
                // A stop should learn what does not respond before its own time is over.
                let left = request.until.map_or(SAFETY_LIMIT, |until| until.since(now).saturating_sub(SAFETY_MARGIN));
                let limit = left.clamp(SHORTEST_GATE, SAFETY_LIMIT);
                request.timer.allow(limit);
                Probe::Safety { ask, departure, limit }
            }
            Phase::Lock => {
                // Users see this reason.
                let (reason, roll) = match &request.purpose {
                    Purpose::Stop(_) if powers_off => (LOCK_FOR_POWER_OFF, ""),
                    Purpose::Stop(_) => ("stop", ""),
                    Purpose::Reboot => ("reboot", ""),
                    Purpose::Step { roll, .. } => ("roll", roll.as_str()),
                };
                let batch = departure.batch().map(|batch| batch.id.clone()).unwrap_or_default();
                Probe::Lock { ask, reason, roll: roll.to_owned(), batch }
            }
        });
    }

    /// The request, if it is waiting for this answer.
    fn request_in(&mut self, phase: Phase, ask: u64) -> Option<&mut DownRequest> {
        self.leaving.request_mut().filter(|request| request.phase == phase && request.timer.is_answer(ask))
    }

    /// Applies an answer of systemd to a stop that is waiting. `stays`: the machine is known not to go down.
    pub(super) fn adapt_request_to_system(&mut self, now: Moment, stays: bool) {
        let Some(request) = self.leaving.request_mut() else { return };
        let policy = &self.out.policy;
        request.powers_off = self.shutdown.powers_off;
        // The limit counts from the request, however late the node learns of the power-off.
        let limit = if request.powers_off { policy.power_off_limit.min(policy.gate_limit) } else { policy.gate_limit };
        request.until = Some(request.since + limit);
        // If the node cannot tell, it asks the gate: at worst it waits in vain, until systemd answers.
        if stays && policy.gate != Gate::Always {
            self.go_down(now);
        } else if request.phase == Phase::System {
            request.enter(now, Phase::Safety);
        }
    }

    /// Handles an answer of the gate.
    pub(super) fn handle_safety(&mut self, now: Moment, ask: u64, outcome: SafetyOutcome) {
        let locked = self.request_in(Phase::SafetyAgain, ask).is_some();
        let Some(request) = self.request_in(if locked { Phase::SafetyAgain } else { Phase::Safety }, ask) else {
            return;
        };
        match outcome {
            // If the whole cluster powers down, the node waits for no other node and needs no lock.
            SafetyOutcome::Allowed(remarks)
                if locked || remarks.iter().any(|message| message.code == Code::ClusterStop) =>
            {
                self.allow_request(now, remarks);
            }
            SafetyOutcome::Allowed(_) => request.enter(now, Phase::Lock),
            SafetyOutcome::Denied(denials) => {
                // A stop must have time left to ask again.
                let is_handover = request.is_step() && now.since(request.since) < HANDOVER;
                let pause = request.timer.paced(now, if is_handover { STEP_AGAIN } else { SAFETY_INTERVAL });
                let most = request.until.map_or(pause, |until| until.since(now) / 2).max(SAFETY_INTERVAL);
                self.deny_request(now, denials, pause.min(most));
            }
        }
    }

    /// Handles the answer to a request for the lock.
    pub(super) fn handle_lock(&mut self, now: Moment, ask: u64, outcome: TokenOutcome) {
        let Some(request) = self.request_in(Phase::Lock, ask) else { return };
        let denial = match outcome {
            TokenOutcome::Held => {
                request.enter(now, Phase::SafetyAgain);
                if !std::mem::replace(&mut self.cluster.lock_announced, true) {
                    self.out.say(Notice::LockAcquired);
                }
                return;
            }
            TokenOutcome::Taken(holder) => Denial::LockTaken { holder },
            TokenOutcome::Unreadable(what) => {
                Denial::ViewUnread { what: format!("the state of the maintenance lock is unknown: {what}") }
            }
        };
        self.deny_request(now, vec![denial.message()], LOCK_AGAIN);
    }

    /// The node cannot go down now, and asks again after `pause`. A reboot that a user requested is cancelled instead.
    fn deny_request(&mut self, now: Moment, denials: Vec<SafetyMessage>, pause: Duration) {
        let Some(request) = self.leaving.request_mut() else { return };
        let kind = request.purpose.kind();
        // Compare only the codes: the numbers in the texts change with every answer.
        if !denials.iter().map(|message| &message.code).eq(request.denials.iter().map(|message| &message.code)) {
            self.out.say(Notice::GateWaits { kind, denials: denials.clone() });
        }
        let locked = request.phase == Phase::SafetyAgain;
        let has = |code: Code| denials.iter().any(|message| message.code == code);
        // Members of an earlier batch that are healthy again would wait for each other's share of the lock.
        let is_back = request.is_step() && self.settling.has_settled(now, self.out.policy.settle);
        let gives_way = has(Code::BatchSplit) || (is_back && has(Code::LockTaken));
        if (locked || kind == DownKind::Reboot) && std::mem::take(&mut request.took_lock) {
            self.cluster.unlock.schedule(now);
        } else if gives_way && self.cluster.holds_lock() {
            self.cluster.unlock.start(now);
        }
        request.enter(now + pause, Phase::Safety);
        request.denials.clone_from(&denials);
        if kind == DownKind::Reboot {
            self.out.act(Action::AnswerReboot(SafetyOutcome::Denied(denials)));
            self.leaving = Leaving::Staying;
        }
    }

    /// The gate allows the node to go down, with these remarks.
    fn allow_request(&mut self, now: Moment, remarks: Vec<SafetyMessage>) {
        let Some(request) = self.leaving.request() else { return };
        let kind = request.purpose.kind();
        if kind == DownKind::Reboot {
            self.out.act(Action::AnswerReboot(SafetyOutcome::Allowed(remarks.clone())));
        }
        // Nodes that ask the gate after this node has gone could no longer see that the whole cluster powers down.
        if request.powers_off && remarks.iter().any(|message| message.code == Code::ClusterStop) {
            self.out.act(Action::OrderClusterStop);
        }
        self.out.say(Notice::GateOpens { kind, waited: now.since(request.since), remarks });
        self.go_down(now);
    }

    /// Does what the request is for.
    fn go_down(&mut self, now: Moment) {
        let Some(request) = self.leaving.request() else { return };
        let (id, verb, services, stage) = match request.purpose.clone() {
            Purpose::Stop(cause) => {
                self.begin_stop(now, After::Exit(cause));
                return self.advance_stop(now); // `advance` may already have called this in the current round
            }
            Purpose::Reboot => (String::new(), RollVerb::Reboot, Vec::new(), Stage::Ordered { since: now }),
            Purpose::Step { roll, verb, services } => {
                (roll, verb, services, Stage::Record(StepResult::Began, PollTimer::due(now)))
            }
        };
        let had_trouble = now.since(request.since) >= HELD_UP;
        self.leaving = Leaving::Step(RollStep { id, verb, services, stage, had_trouble });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Rng, RunId};
    use crate::supervisor::{Event, FoundRun, FoundRuns, Liveness, Policy};

    fn at(seconds: u64) -> Moment {
        Moment::ZERO + Duration::from_secs(seconds)
    }

    /// A node that has been asked to reboot in a rolling restart, or to stop by `until`.
    fn asking(until: Option<Moment>) -> Supervisor {
        let files = [("a".to_owned(), "[[node]]\nname = \"a\"\nid = 1\n")];
        let config = crate::config::read(&files, Some("a"), &[]).expect("a configuration");
        let liveness = Liveness::Alive { pid: 9, age: Duration::ZERO };
        let (role, run, sessions) = (Role::Kafka, RunId(1), Vec::new());
        let past = FoundRuns {
            runs: vec![FoundRun {
                role,
                run,
                liveness,
                sessions,
                served: true,
                shutdown_announced: false,
                passed_watch: false,
            }],
        };
        let mut node = Supervisor::new(Policy::from_config(&config, RunId(2)), &past, at(0), Rng::new(1));
        let purpose = Purpose::Step { roll: "r".to_owned(), verb: RollVerb::Reboot, services: Vec::new() };
        node.leaving = Leaving::Asking(DownRequest { until, ..DownRequest::new(at(0), purpose) });
        node
    }

    /// The requests for a safety check or for the lock that are due at this second.
    fn asked(node: &mut Supervisor, second: u64) -> Vec<Probe> {
        node.advance_request(at(second));
        let probes = std::iter::from_fn(|| node.poll_action()).filter_map(|action| {
            if let Action::Probe(probe @ (Probe::Safety { .. } | Probe::Lock { .. })) = action {
                Some(probe)
            } else {
                None
            }
        });
        probes.collect()
    }

    #[test]
    fn a_slow_check_counts_and_is_repeated_less_often() {
        let mut node = asking(None);
        let [Probe::Safety { ask, limit: SAFETY_LIMIT, .. }] = asked(&mut node, 0)[..] else { panic!("no check") };
        assert_eq!(asked(&mut node, 12), []);
        let outcome = SafetyOutcome::Denied(vec![Denial::Leaving.message()]);
        node.handle_event(at(12), Event::Safety { ask, outcome });
        assert_eq!(asked(&mut node, 59), []);
        let [Probe::Safety { ask, .. }] = asked(&mut node, 60)[..] else { panic!("no second check") };
        assert_eq!(asked(&mut node, 120), []);
        node.handle_event(at(120), Event::Safety { ask, outcome: SafetyOutcome::Allowed(Vec::new()) });
        assert!(matches!(asked(&mut node, 120)[..], [Probe::Lock { .. }]));
    }

    #[test]
    fn a_time_limit_shortens_the_check_and_does_not_wait_for_it() {
        let mut node = asking(Some(at(20)));
        let [Probe::Safety { limit, .. }] = asked(&mut node, 0)[..] else { panic!("no check") };
        assert_eq!(limit, Duration::from_secs(18));
        assert_eq!(node.leaving.request().and_then(|request| request.wakeup(false)), Some(at(20)));
        asked(&mut node, 20);
        assert!(node.leaving.request().is_none());
    }
}
