//! Decides whether a running JVM is hung, from its responses, its process state, its CPU and storage traffic, and its counters of pauses. `living`
//! supplies these facts, and `restart_hung` acts on the verdict. `late` is the total time by which the supervisor's own loop woke up too late.
//!
//! # States and events
//! ```text
//! Healthy --(silent for hang_after)--> Slow, Starved, Traced or Hung --(a response)--> Healthy
//! Healthy --(pauses above the limit, heap full)--> Hung
//! Hung --(quorum, token, thread dump)--> the supervisor stops the JVM
//! ```
//! # Invariants
//! - A run that was never ready is never judged: a service that is starting or recovering is left alone.
//! - Time in which the supervisor itself was not scheduled does not count as silence of the JVM.
//! - A probe whose result was lost proves no silence: at least one probe must have failed.
//! - A JVM counts as idle only after at least two polls during its silence, the last of them recent.
//! - A JVM that a debugger has stopped is left alone.

use std::time::Duration;

use crate::model::{HangKind, JvmCounters, Moment, ProcessState, Progress, WaitReason};

use super::policy::{
    COLLECTING_LIMIT, COLLECTING_WEIGHT, HEAP_FULL_PERCENT, IDLE_PROOF, LATE_TOLERANCE, LOOK_FRESH, PROGRESS_BYTES,
    PROGRESS_CPU_PERCENT, Policy,
};

/// What is known of the health of one run.
#[derive(Debug)]
pub(super) struct Health {
    /// When the JVM last responded; initially its start.
    pub(super) answered: Moment,
    /// The supervisor's total delay at that time.
    late_at_answer: Duration,
    /// A probe has failed since then. A probe whose result was lost does not count.
    pub(super) unanswered: bool,
    /// Polls of the counters since the last response: how many, and when the last one was.
    polls: u32,
    last_poll: Option<Moment>,
    watch: ProgressWatch,
    state: ProcessState,
    jvm: Option<(Moment, JvmCounters)>,
    /// Garbage collection pauses, less the credit for running time, and whether the sum grew at the last poll.
    deficit: Duration,
    grows: bool,
    /// See [`HangKind::IsrFrozen`].
    pub(super) isr_frozen: bool,
}

/// What was done about a hung run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hang {
    /// The hang was announced.
    Announced,
    /// A thread dump was requested at this moment.
    Dumped(Moment),
}

/// The result of all sources together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The JVM responds, or its silence is too short to count.
    Healthy,
    /// Silent, but it makes progress, or was not polled often enough to tell.
    Slow { since: Duration },
    /// Silent, but the machine is so overloaded that the supervisor itself was late.
    Starved { since: Duration, late: Duration },
    /// Silent, because a debugger has stopped it.
    Traced { since: Duration },
    /// Hung: it must be restarted.
    Hung(HangKind),
}

impl Health {
    /// A run that was just started or adopted.
    pub(super) fn begin(now: Moment, late: Duration) -> Health {
        Health {
            answered: now,
            late_at_answer: late,
            unanswered: false,
            polls: 0,
            last_poll: None,
            watch: ProgressWatch::begin(now),
            state: ProcessState::Normal,
            jvm: None,
            deficit: Duration::ZERO,
            grows: false,
            isr_frozen: false,
        }
    }

    /// The run responded.
    pub(super) fn answer(&mut self, now: Moment, late: Duration) {
        (self.answered, self.late_at_answer, self.polls, self.unanswered) = (now, late, 0, false);
    }

    /// Handles a poll of its process state and counters.
    pub(super) fn look(&mut self, now: Moment, progress: Progress) {
        let was_stopped = matches!(self.state, ProcessState::Stopped | ProcessState::Traced);
        if self.polls == 0 || (was_stopped && progress.state != self.state) {
            // A stopped process cannot make progress, so the watch starts again.
            self.watch = ProgressWatch::begin(now);
        }
        self.isr_frozen |= progress.isr_frozen;
        self.polls = self.polls.saturating_add(1);
        self.last_poll = Some(now);
        self.watch.look(now, progress);
        self.state = progress.state;
        let Some(jvm) = progress.jvm else { return };
        if let Some((at, before)) = self.jvm {
            let paused = jvm.stopped.saturating_sub(before.stopped);
            let ran = now.since(at).saturating_sub(paused);
            // If the heap has free space before or after the pauses, they come from forced collections and do not count.
            let futile_pauses = if is_full(before) && is_full(jvm) { paused } else { Duration::ZERO };
            let deficit = (self.deficit + futile_pauses).saturating_sub(ran / COLLECTING_WEIGHT);
            (self.grows, self.deficit) = (deficit > self.deficit, deficit);
        }
        self.jvm = Some((now, jvm));
    }

    /// How long the JVM has not responded, less the supervisor's own delay.
    pub(super) fn silent(&self, now: Moment, late: Duration) -> Duration {
        now.since(self.answered).saturating_sub(self.slept(late))
    }

    /// The supervisor's own delay since the last response.
    pub(super) fn slept(&self, late: Duration) -> Duration {
        late.saturating_sub(self.late_at_answer)
    }

    /// The health of a run that was ready at some time.
    pub(super) fn judge(&self, now: Moment, late: Duration, policy: &Policy) -> Verdict {
        let since = self.silent(now, late);
        let fresh = self.last_poll.is_some_and(|at| now.since(at) <= LOOK_FRESH);
        if self.deficit >= COLLECTING_LIMIT && self.grows {
            return Verdict::Hung(HangKind::Collecting { deficit: self.deficit });
        }
        if since < policy.hang_after {
            return Verdict::Healthy;
        }
        if !fresh || self.polls < 2 || !self.unanswered {
            return Verdict::Slow { since };
        }
        let idle = now.since(self.watch.last) >= IDLE_PROOF;
        match self.state {
            ProcessState::Traced => Verdict::Traced { since },
            ProcessState::Stopped => Verdict::Hung(HangKind::Frozen { silent: since }),
            ProcessState::Normal if idle => Verdict::Hung(HangKind::Deadlocked { silent: since }),
            ProcessState::Normal | ProcessState::Uninterruptible if since >= policy.slow_after => {
                Verdict::Hung(HangKind::Unresponsive { silent: since })
            }
            ProcessState::Normal | ProcessState::Uninterruptible => match self.slept(late) {
                late if late >= LATE_TOLERANCE => Verdict::Starved { since, late },
                // any: the delay is too short to be the cause
                _ => Verdict::Slow { since },
            },
            ProcessState::Exited => Verdict::Slow { since }, // the report of its exit will follow
        }
    }
}

fn is_full(jvm: JvmCounters) -> bool {
    jvm.heap_max > 0 && u128::from(jvm.heap_used) * 100 >= u128::from(jvm.heap_max) * u128::from(HEAP_FULL_PERCENT)
}

impl Verdict {
    /// The reason to show while nothing is done yet; `None` if the run is healthy.
    pub(super) fn reason(self) -> Option<WaitReason> {
        match self {
            Verdict::Healthy => None,
            Verdict::Slow { since } => Some(WaitReason::Slow { since }),
            Verdict::Starved { since, late } => Some(WaitReason::Starved { since, late }),
            Verdict::Traced { since } => Some(WaitReason::Traced { since }),
            Verdict::Hung(kind) => Some(WaitReason::Hung { kind }),
        }
    }
}

/// Detects the progress of one run from its counters.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProgressWatch {
    /// The last poll that was evaluated, with or without progress.
    last_poll: Option<(Moment, Progress)>,
    /// When progress was last seen; initially the start of the watch.
    pub(super) last: Moment,
}

impl ProgressWatch {
    /// Starts the watch; the start itself counts as progress.
    pub(super) fn begin(now: Moment) -> ProgressWatch {
        ProgressWatch { last_poll: None, last: now }
    }

    /// Compares the counters with those of the last poll.
    pub(super) fn look(&mut self, now: Moment, progress: Progress) {
        let Some((at, before)) = self.last_poll else {
            self.last_poll = Some((now, progress));
            return;
        };
        let span = now.since(at);
        if span < Duration::from_millis(100) {
            return; // too short to tell CPU use from noise
        }
        let cpu = progress.cpu.saturating_sub(before.cpu);
        let busy = cpu.as_nanos() * 100 >= span.as_nanos() * u128::from(PROGRESS_CPU_PERCENT);
        let moved = progress.storage_bytes.saturating_sub(before.storage_bytes) >= PROGRESS_BYTES;
        let stepped = progress.recovery_steps > before.recovery_steps;
        if busy || moved || stepped {
            self.last = now;
        }
        self.last_poll = Some((now, progress));
    }

    /// The recovery steps at the last poll.
    pub(super) fn steps(&self) -> u64 {
        self.last_poll.map_or(0, |(_, progress)| progress.recovery_steps)
    }

    /// Whether the run's log said at the last poll that the broker is recovering.
    pub(super) fn recovering(&self) -> bool {
        self.last_poll.is_some_and(|(_, progress)| progress.recovering)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Role, Roles, RunId};

    fn policy() -> Policy {
        let text = "[[node]]\nname = \"n1\"\naddress = \"10.0.0.1\"\nid = 1\n".to_owned();
        let config = crate::config::read(&[("test".to_owned(), text)], Some("n1"), &[]).expect("a configuration");
        assert!(config.this_node().roles == Roles::BOTH && config.nodes_with(Role::Kafka).count() == 1);
        Policy::from_config(&config, RunId(1))
    }

    fn at(seconds: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(seconds))
    }

    fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// A run that last responded at 100 s, and is polled every second from 107 s on; it uses `cpu` each second.
    fn silent(cpu: Duration, state: ProcessState, until: u64) -> Health {
        let mut health = Health::begin(at(0), Duration::ZERO);
        health.answer(at(100), Duration::ZERO);
        health.unanswered = true;
        for second in 107..=until {
            let spent = cpu * u32::try_from(second).unwrap_or_default();
            health.look(at(second), Progress { cpu: spent, state, ..Progress::default() });
        }
        health
    }

    #[test]
    fn a_stopped_one_is_frozen_an_idle_one_deadlocked_and_a_busy_one_slow_for_a_minute() {
        let (policy, none) = (policy(), Duration::ZERO);
        let judge = |cpu, state, now| silent(cpu, state, now).judge(at(now), none, &policy);
        let busy = Duration::from_millis(500);
        assert_eq!(judge(none, ProcessState::Stopped, 109), Verdict::Healthy, "not before hang_after");
        assert_eq!(judge(none, ProcessState::Stopped, 110), Verdict::Hung(HangKind::Frozen { silent: secs(10) }));
        assert_eq!(judge(none, ProcessState::Normal, 110), Verdict::Hung(HangKind::Deadlocked { silent: secs(10) }));
        assert_eq!(judge(none, ProcessState::Traced, 500), Verdict::Traced { since: secs(400) });
        assert_eq!(judge(busy, ProcessState::Normal, 159), Verdict::Slow { since: secs(59) });
        assert_eq!(judge(busy, ProcessState::Normal, 160), Verdict::Hung(HangKind::Unresponsive { silent: secs(60) }));
    }

    #[test]
    fn what_the_supervisor_slept_through_is_no_silence_and_one_look_proves_nothing() {
        let policy = policy();
        let health = silent(Duration::ZERO, ProcessState::Stopped, 130);
        assert_eq!(
            health.judge(at(130), secs(25), &policy),
            Verdict::Healthy,
            "5 s of silence besides 25 s of lateness"
        );
        let mut health = Health::begin(at(0), Duration::ZERO);
        health.unanswered = true;
        health.look(at(130), Progress { state: ProcessState::Stopped, ..Progress::default() });
        assert_eq!(health.judge(at(130), Duration::ZERO, &policy), Verdict::Slow { since: secs(130) });
    }

    #[test]
    fn answers_that_were_lost_are_no_silence() {
        let mut health = silent(Duration::ZERO, ProcessState::Normal, 0);
        health.answer(at(100), Duration::ZERO);
        for second in 107..=130 {
            health.look(at(second), Progress::default());
        }
        assert_eq!(health.judge(at(130), Duration::ZERO, &policy()), Verdict::Slow { since: secs(30) });
        health.unanswered = true;
        let hung = Verdict::Hung(HangKind::Deadlocked { silent: secs(30) });
        assert_eq!(health.judge(at(130), Duration::ZERO, &policy()), hung);
    }

    #[test]
    fn pauses_count_only_where_the_heap_stays_full() {
        let policy = policy();
        let spiral = |used| {
            let mut health = Health::begin(at(0), Duration::ZERO);
            for second in 0..=60 {
                let stopped = Duration::from_millis(900 * second);
                let jvm = JvmCounters { stopped, heap_used: used, heap_max: 1000, ..JvmCounters::default() };
                health.look(at(second), Progress { jvm: Some(jvm), ..Progress::default() });
            }
            health.answer(at(60), Duration::ZERO);
            health.judge(at(60), Duration::ZERO, &policy)
        };
        assert!(matches!(spiral(900), Verdict::Hung(HangKind::Collecting { .. })), "{:?}", spiral(900));
        assert_eq!(spiral(300), Verdict::Healthy, "forced collections of a heap that empties");
    }
}
