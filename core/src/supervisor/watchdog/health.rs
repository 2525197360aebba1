//! Decides whether a running JVM is hung, from its responses, the state of its threads, its CPU and storage traffic,
//! and its counters of pauses. `running` gives these facts; `suspicion` and `restart_hung` act on them. `late` is the
//! total time by which the supervisor's own loop woke up too late.
//!
//! # States and events
//! ```text
//! Healthy --(silent for hang_after)--> Slow, Starved, Traced, Unaccepted or Hung --(a response, or unknown)--> Healthy
//! Healthy --(pauses above the limit, heap full)--> Hung
//! Slow --(no counters, and only the collector's threads run for minutes)--> Hung
//! ```
//! # Invariants
//! - A run that was never ready is never judged: a service that is starting or recovering is left alone.
//! - Silence begins when a probe is sent. Time in which the supervisor itself was not scheduled does not count.
//! - A probe whose result was lost, or that failed on kafka-node's side, proves no silence.
//! - A JVM that makes progress or waits for a disk is never hung, however long it is silent.
//! - A JVM counts as idle only after at least two polls during its silence, the last of them recent.
//! - A JVM that a debugger has stopped is left alone.

use std::time::Duration;

use crate::model::{HangKind, JvmCounters, Moment, ProcessState, Progress, WaitReason};
use crate::supervisor::policy::{
    BLIND_COLLECTING_LIMIT, COLLECTING_LIMIT, COLLECTING_WEIGHT, HEAP_FULL_PERCENT, IDLE_PROOF, LABOUR_CPU_PERCENT,
    LATE_TOLERANCE, LOOK_FRESH, PAUSE_PROOF, PAUSED_PERCENT, PROGRESS_BYTES, PROGRESS_CPU_PERCENT, Policy,
};

/// What one probe says about the JVM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::supervisor) enum Probed {
    Responds,
    /// The JVM got the request and did not reply, or does not listen.
    Silent,
    /// There is no reply, but the JVM may not have accepted the connection.
    Unaccepted,
    /// The probe failed for this reason, which says nothing about the JVM.
    Unknown(String),
    /// The result of the probe did not arrive.
    Lost,
}

/// What is known of the health of one run.
#[derive(Debug)]
pub(in crate::supervisor) struct Health {
    /// When the JVM last responded; initially its start.
    pub(in crate::supervisor) answered: Moment,
    /// The supervisor's total delay at that time.
    late_at_answer: Duration,
    /// When the first probe without a reply was sent, and the supervisor's total delay at that time.
    asked: Option<(Moment, Duration)>,
    /// The result of the last probe; `Lost` replaces no other result.
    probed: Probed,
    /// Polls of the counters during the silence: how many, and when the last one was.
    polls: u32,
    last_poll: Option<Moment>,
    watch: ProgressWatch,
    state: ProcessState,
    counters: Option<(Moment, JvmCounters, u64)>,
    /// Garbage collection pauses, less the credit for running time, and whether the sum grew at the last poll.
    deficit: Duration,
    grows: bool,
    /// See [`HangKind::IsrFrozen`].
    pub(in crate::supervisor) isr_frozen: bool,
}

/// What was done about a hung run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::supervisor) enum Hang {
    /// The hang was announced.
    Announced,
    /// A thread dump was requested at this moment.
    Dumped(Moment),
}

/// The result of all sources together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::supervisor) enum Verdict {
    /// The JVM responds, or its silence is too short to count.
    Healthy,
    /// Silent, but it makes progress, or was not polled often enough to tell.
    Slow { since: Duration },
    /// Silent, but the machine is so overloaded that the supervisor itself was late.
    Starved { since: Duration, late: Duration },
    /// Silent, because a debugger has stopped it.
    Traced { since: Duration },
    /// Silent and idle, but the JVM may never have received the request.
    Unaccepted,
    /// Hung: it must be restarted.
    Hung(HangKind),
}

impl Health {
    /// A run that was just started or adopted.
    pub(in crate::supervisor) fn begin(now: Moment, late: Duration) -> Health {
        Health {
            answered: now,
            late_at_answer: late,
            asked: None,
            probed: Probed::Lost,
            polls: 0,
            last_poll: None,
            watch: ProgressWatch::begin(now),
            state: ProcessState::Normal,
            counters: None,
            deficit: Duration::ZERO,
            grows: false,
            isr_frozen: false,
        }
    }

    /// A probe was sent. Returns whether it may begin a silence: no earlier one is without a reply.
    pub(in crate::supervisor) fn ask(&mut self, now: Moment, late: Duration) -> bool {
        let is_first = self.asked.is_none();
        if is_first {
            (self.asked, self.polls) = (Some((now, late)), 0);
        }
        is_first
    }

    /// Handles the result of a probe.
    pub(in crate::supervisor) fn note(&mut self, now: Moment, late: Duration, probed: Probed) {
        match probed {
            Probed::Responds => (self.answered, self.late_at_answer, self.asked) = (now, late, None),
            Probed::Unknown(_) => self.asked = None,
            Probed::Silent | Probed::Unaccepted if self.asked.is_some() => {}
            Probed::Silent | Probed::Unaccepted => return, // of an earlier probe, which has its result
            Probed::Lost => {
                self.asked = self.asked.filter(|_| self.has_failed());
                return;
            }
        }
        self.probed = probed;
    }

    /// A probe has ended without a reply since the last response.
    fn has_failed(&self) -> bool {
        matches!(self.probed, Probed::Silent | Probed::Unaccepted)
    }

    /// Why the last probe says nothing about the JVM.
    pub(in crate::supervisor) fn unknown(&self) -> Option<&str> {
        if let Probed::Unknown(error) = &self.probed { Some(error) } else { None }
    }

    /// Handles a poll of its process state and counters.
    pub(in crate::supervisor) fn look(&mut self, now: Moment, progress: Progress) {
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
        if let Some((at, before, bytes)) = self.counters {
            let paused = jvm.stopped.saturating_sub(before.stopped);
            let ran = now.since(at).saturating_sub(paused);
            // Pauses do not count if the heap has free space before or after them, as with forced collections, or if
            // the JVM writes meanwhile: it stores records, or a heap dump.
            let moved = progress.storage_bytes.saturating_sub(bytes) / now.since(at).as_secs().max(1) >= PROGRESS_BYTES;
            let works = moved || progress.state == ProcessState::Uninterruptible;
            let futile_pauses = if is_full(before) && is_full(jvm) && !works { paused } else { Duration::ZERO };
            let deficit = (self.deficit + futile_pauses).saturating_sub(ran / COLLECTING_WEIGHT);
            (self.grows, self.deficit) = (deficit > self.deficit, deficit);
        }
        self.counters = Some((now, jvm, progress.storage_bytes));
    }

    /// The time since the last response, less the supervisor's own delay.
    pub(in crate::supervisor) fn unheard(&self, now: Moment, late: Duration) -> Duration {
        now.since(self.answered).saturating_sub(late.saturating_sub(self.late_at_answer))
    }

    /// How long a probe has been without a reply, less the supervisor's own delay.
    pub(in crate::supervisor) fn silent(&self, now: Moment, late: Duration) -> Duration {
        self.asked.map_or(Duration::ZERO, |(at, _)| now.since(at).saturating_sub(self.slept(late)))
    }

    /// The supervisor's own delay during the silence.
    fn slept(&self, late: Duration) -> Duration {
        self.asked.map_or(Duration::ZERO, |(_, before)| late.saturating_sub(before))
    }

    /// When the counters were last polled, if those polls say something about the present silence.
    fn watched(&self, now: Moment) -> Option<Moment> {
        self.last_poll.filter(|at| self.asked.is_some() && self.polls >= 2 && now.since(*at) <= LOOK_FRESH)
    }

    /// How long the silent JVM has certainly made no progress.
    pub(in crate::supervisor) fn inert(&self, now: Moment, late: Duration) -> Duration {
        let idle = self.watched(now).filter(|_| self.has_failed()).map(|at| at.since(self.watch.last));
        idle.unwrap_or_default().min(self.silent(now, late))
    }

    /// Whether the silent JVM certainly serves no client: it is suspended, paused for garbage collection, or idle.
    pub(in crate::supervisor) fn serves_nothing(&self, now: Moment, late: Duration) -> bool {
        let is_workless = self.watched(now).is_some_and(|at| at.since(self.watch.worked) >= PAUSE_PROOF);
        // An idle broker that has not accepted the connection may serve its few clients well.
        let is_proven = self.probed == Probed::Silent
            || self.watch.is_paused
            || matches!(self.state, ProcessState::Stopped | ProcessState::Traced);
        is_workless && is_proven && self.slept(late) < LATE_TOLERANCE
    }

    /// The health of a run that was ready at some time.
    pub(in crate::supervisor) fn judge(&self, now: Moment, late: Duration, policy: &Policy) -> Verdict {
        let since = self.silent(now, late);
        if self.deficit >= COLLECTING_LIMIT && self.grows {
            return Verdict::Hung(HangKind::Collecting { deficit: self.deficit });
        }
        if since < policy.hang_after {
            return Verdict::Healthy;
        }
        let collected = self.watch.collected.min(since);
        if collected >= BLIND_COLLECTING_LIMIT && self.has_failed() && self.watched(now).is_some() {
            return Verdict::Hung(HangKind::Collecting { deficit: collected });
        }
        // A JVM in a long pause for garbage collection is not idle: the pause ends, or counts towards the deficit.
        let is_idle = self.inert(now, late) >= IDLE_PROOF;
        let sleeps = is_idle && !self.watch.is_paused;
        match self.state {
            ProcessState::Traced => Verdict::Traced { since },
            ProcessState::Stopped if is_idle => Verdict::Hung(HangKind::Frozen { silent: since }),
            ProcessState::Normal | ProcessState::Running if sleeps && self.probed == Probed::Silent => {
                Verdict::Hung(HangKind::Deadlocked { silent: since })
            }
            ProcessState::Normal | ProcessState::Running if sleeps => Verdict::Unaccepted,
            ProcessState::Normal | ProcessState::Running if self.slept(late) >= LATE_TOLERANCE => {
                Verdict::Starved { since, late: self.slept(late) }
            }
            ProcessState::Normal
            | ProcessState::Running
            | ProcessState::Stopped
            | ProcessState::Uninterruptible
            | ProcessState::Unknown
            | ProcessState::Exited => Verdict::Slow { since },
        }
    }
}

fn is_full(jvm: JvmCounters) -> bool {
    jvm.heap_max > 0 && u128::from(jvm.heap_used) * 100 >= u128::from(jvm.heap_max) * u128::from(HEAP_FULL_PERCENT)
}

impl Verdict {
    /// The reason to show while nothing is done yet; `None` if the run is healthy.
    pub(in crate::supervisor) fn reason(self) -> Option<WaitReason> {
        match self {
            Verdict::Healthy => None,
            Verdict::Slow { since } => Some(WaitReason::Slow { since }),
            Verdict::Starved { since, late } => Some(WaitReason::Starved { since, late }),
            Verdict::Traced { since } => Some(WaitReason::Traced { since }),
            Verdict::Unaccepted => Some(WaitReason::ProbeFailed {
                error:
                    "it does not reply on a new connection; check the firewall, its limit of connections and the login"
                        .to_owned(),
            }),
            Verdict::Hung(kind) => Some(WaitReason::Hung { kind }),
        }
    }
}

/// Times the collection that is under way, for a JVM that does not publish its own clock.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::supervisor) struct CollectionClock {
    /// The last poll during the pause, the JVM's sum of earlier pauses, and the age of this one.
    seen: Option<(Moment, Duration, Duration)>,
}

impl CollectionClock {
    /// Adds the age of the current pause to the counters. It counts from the first poll that saw it.
    pub(in crate::supervisor) fn complete(&mut self, now: Moment, progress: Progress) -> Progress {
        let Some(jvm) = progress.jvm else { return progress };
        // The sum grows when a pause ends, which may have several collections.
        let same_pause = self.seen.filter(|(_, earlier, _)| *earlier == jvm.stopped);
        let is_suspended = matches!(progress.state, ProcessState::Stopped | ProcessState::Traced);
        let age = match same_pause {
            Some((at, _, age)) if jvm.is_collecting_untimed && !is_suspended => age + now.since(at),
            Some((_, _, age)) => age,
            None if jvm.is_collecting_untimed => Duration::ZERO,
            None => return progress,
        };
        self.seen = Some((now, jvm.stopped, age));
        Progress { jvm: Some(JvmCounters { stopped: jvm.stopped + age, ..jvm }), ..progress }
    }
}

/// Detects the progress of one run from its counters.
#[derive(Clone, Copy, Debug)]
pub(in crate::supervisor) struct ProgressWatch {
    /// The last poll that was evaluated, with or without progress.
    last_poll: Option<(Moment, Progress)>,
    /// When progress was last seen; initially the start of the watch.
    pub(in crate::supervisor) last: Moment,
    /// As `last`, without progress during which the application's threads were paused.
    worked: Moment,
    /// As `last`, without the routine of a JVM that responds, such as its checkpoints; `None` before the first time.
    pub(in crate::supervisor) laboured: Option<Moment>,
    /// The application's threads were paused for most of the time between the last two polls.
    is_paused: bool,
    /// For a JVM without counters: the time in which only its collector ran, less all other time, since it last moved
    /// data.
    collected: Duration,
}

impl ProgressWatch {
    /// Starts the watch; the start itself counts as progress.
    pub(in crate::supervisor) fn begin(now: Moment) -> ProgressWatch {
        ProgressWatch {
            last_poll: None,
            last: now,
            worked: now,
            laboured: None,
            is_paused: false,
            collected: Duration::ZERO,
        }
    }

    /// Compares the counters with those of the last poll.
    pub(in crate::supervisor) fn look(&mut self, now: Moment, progress: Progress) {
        let Some((at, before)) = self.last_poll else {
            self.last_poll = Some((now, progress));
            return;
        };
        let span = now.since(at);
        if span < Duration::from_millis(100) {
            return; // too short to tell CPU use from noise
        }
        let cpu = progress.cpu.saturating_sub(before.cpu);
        let is_share = |part: Duration, percent: u32| part.as_nanos() * 100 >= span.as_nanos() * u128::from(percent);
        // A thread that wants a CPU at two polls in a row works, even if it gets hardly any.
        let wants_cpu = progress.state == ProcessState::Running && before.state == ProcessState::Running;
        let busy = is_share(cpu, PROGRESS_CPU_PERCENT) || wants_cpu;
        let bytes = progress.storage_bytes.saturating_sub(before.storage_bytes);
        let moved = bytes >= PROGRESS_BYTES;
        let waits = [before.state, progress.state] == [ProcessState::Uninterruptible; 2];
        if is_share(cpu, LABOUR_CPU_PERCENT) || wants_cpu || waits || bytes / span.as_secs().max(1) >= PROGRESS_BYTES {
            self.laboured = Some(now);
        }
        let stepped = progress.recovery_steps > before.recovery_steps;
        let uses_disk =
            moved || stepped || matches!(progress.state, ProcessState::Uninterruptible | ProcessState::Unknown);
        let counters = before.jvm.zip(progress.jvm);
        self.is_paused =
            counters.is_some_and(|(old, new)| is_share(new.stopped.saturating_sub(old.stopped), PAUSED_PERCENT));
        let collects_in_vain = self.is_paused && counters.is_some_and(|(old, new)| is_full(old) && is_full(new));
        self.collected = match progress.jvm {
            None if !moved && progress.only_collects => self.collected + span.min(LOOK_FRESH),
            None if !moved => self.collected.saturating_sub(span),
            None | Some(_) => Duration::ZERO,
        };
        if uses_disk || (busy && !collects_in_vain) {
            self.last = now;
            self.worked = if self.is_paused { self.worked } else { now };
        }
        self.last_poll = Some((now, progress));
    }

    /// The recovery steps at the last poll.
    pub(in crate::supervisor) fn steps(&self) -> u64 {
        self.last_poll.map_or(0, |(_, progress)| progress.recovery_steps)
    }

    /// Whether the run's log said at the last poll that the broker cannot start, because it has another cluster id.
    pub(in crate::supervisor) fn rejected(&self) -> bool {
        self.last_poll.is_some_and(|(_, progress)| progress.rejected && !progress.recovering)
    }

    /// Whether the run's log said at the last poll that the broker is recovering.
    pub(in crate::supervisor) fn recovering(&self) -> bool {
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

    /// A run whose probe of 100 s ends as `probed`, and that is polled every second until `until`.
    fn silent(probed: Probed, until: u64, progress: impl Fn(u32) -> Progress) -> Health {
        let mut health = Health::begin(at(0), Duration::ZERO);
        health.ask(at(100), Duration::ZERO);
        health.note(at(105), Duration::ZERO, probed);
        for second in 101..=until {
            health.look(at(second), progress(u32::try_from(second).unwrap_or_default()));
        }
        health
    }

    fn using(cpu_millis: u32, state: ProcessState) -> impl Fn(u32) -> Progress {
        move |second| Progress { cpu: Duration::from_millis(1) * cpu_millis * second, state, ..Progress::default() }
    }

    fn verdict(probed: Probed, now: u64, progress: impl Fn(u32) -> Progress) -> Verdict {
        silent(probed, now, progress).judge(at(now), Duration::ZERO, &policy())
    }

    #[test]
    fn a_stopped_jvm_is_frozen_and_an_idle_one_deadlocked() {
        let judge = |state, now| verdict(Probed::Silent, now, using(0, state));
        assert_eq!(judge(ProcessState::Stopped, 109), Verdict::Healthy, "not before hang_after");
        assert_eq!(judge(ProcessState::Stopped, 110), Verdict::Hung(HangKind::Frozen { silent: secs(10) }));
        assert_eq!(judge(ProcessState::Normal, 110), Verdict::Hung(HangKind::Deadlocked { silent: secs(10) }));
        assert_eq!(judge(ProcessState::Traced, 500), Verdict::Traced { since: secs(400) });
    }

    #[test]
    fn a_jvm_that_works_waits_for_cpu_or_disk_or_cannot_be_read_is_neither_hung_nor_fenced() {
        for (cpu, state) in [
            (500, ProcessState::Normal),
            (0, ProcessState::Running),
            (0, ProcessState::Uninterruptible),
            (0, ProcessState::Unknown),
        ] {
            let health = silent(Probed::Silent, 3700, using(cpu, state));
            assert_eq!(health.judge(at(3700), Duration::ZERO, &policy()), Verdict::Slow { since: secs(3600) });
            assert!(!health.serves_nothing(at(3700), Duration::ZERO), "{state:?}");
        }
    }

    #[test]
    fn a_long_collection_may_cost_the_leaders_but_not_the_process() {
        let collecting = |second: u32| {
            let jvm = JvmCounters { stopped: secs(1) * second, heap_used: 3, heap_max: 10, ..JvmCounters::default() };
            Progress { jvm: Some(jvm), ..using(900, ProcessState::Running)(second) }
        };
        let health = silent(Probed::Silent, 400, collecting);
        assert!(health.serves_nothing(at(400), Duration::ZERO));
        assert_eq!(health.judge(at(400), Duration::ZERO, &policy()), Verdict::Slow { since: secs(300) });
    }

    #[test]
    fn a_collection_without_a_clock_counts_like_any_other_unless_a_debugger_holds_it() {
        let endless = |state| {
            let clock = std::cell::Cell::new(CollectionClock::default());
            silent(Probed::Silent, 140, |second| {
                let jvm =
                    JvmCounters { heap_used: 9, heap_max: 10, is_collecting_untimed: true, ..JvmCounters::default() };
                let mut timed = clock.get();
                let progress =
                    timed.complete(at(second.into()), Progress { jvm: Some(jvm), ..using(900, state)(second) });
                clock.set(timed);
                progress
            })
        };
        let health = endless(ProcessState::Running);
        assert!(health.serves_nothing(at(140), Duration::ZERO));
        assert_eq!(
            health.judge(at(140), Duration::ZERO, &policy()),
            Verdict::Hung(HangKind::Collecting { deficit: secs(39) })
        );
        assert_eq!(
            endless(ProcessState::Traced).judge(at(140), Duration::ZERO, &policy()),
            Verdict::Traced { since: secs(40) }
        );
    }

    #[test]
    fn without_counters_a_collection_is_work_for_five_minutes() {
        let judge = |now, collects: fn(u32) -> bool, bytes: u64| {
            verdict(Probed::Unaccepted, now, |second| Progress {
                only_collects: collects(second),
                storage_bytes: bytes * u64::from(second),
                ..using(900, ProcessState::Running)(second)
            })
        };
        assert_eq!(judge(400, |_| true, 0), Verdict::Slow { since: secs(300) });
        assert_eq!(judge(401, |_| true, 0), Verdict::Hung(HangKind::Collecting { deficit: secs(300) }));
        assert!(matches!(judge(500, |second| second % 10 != 0, 0), Verdict::Hung(_)), "short breaks");
        assert_eq!(judge(3700, |second| second % 2 == 0, 0), Verdict::Slow { since: secs(3600) }, "it works too");
        assert_eq!(judge(3700, |_| true, 1 << 20), Verdict::Slow { since: secs(3600) }, "a heap dump");
    }

    #[test]
    fn what_the_supervisor_slept_through_is_no_silence_and_one_look_proves_nothing() {
        let health = silent(Probed::Silent, 130, using(0, ProcessState::Stopped));
        assert_eq!(health.judge(at(130), secs(25), &policy()), Verdict::Healthy, "5 s of silence and 25 s of lateness");
        assert!(!health.serves_nothing(at(130), secs(1)));
        let mut health = silent(Probed::Silent, 0, using(0, ProcessState::Stopped));
        health.look(at(130), Progress { state: ProcessState::Stopped, ..Progress::default() });
        assert_eq!(health.judge(at(130), Duration::ZERO, &policy()), Verdict::Slow { since: secs(30) });
    }

    #[test]
    fn a_probe_that_was_lost_failed_here_or_was_not_accepted_proves_no_deadlock() {
        let idle = || using(0, ProcessState::Normal);
        assert_eq!(verdict(Probed::Lost, 500, idle()), Verdict::Healthy);
        assert_eq!(verdict(Probed::Unknown("no route".into()), 500, idle()), Verdict::Healthy);
        assert_eq!(verdict(Probed::Unaccepted, 500, idle()), Verdict::Unaccepted);
        assert!(!silent(Probed::Unaccepted, 500, idle()).serves_nothing(at(500), Duration::ZERO));
        let frozen = verdict(Probed::Unaccepted, 110, using(0, ProcessState::Stopped));
        assert_eq!(frozen, Verdict::Hung(HangKind::Frozen { silent: secs(10) }));
    }

    #[test]
    fn pauses_count_only_if_the_heap_stays_full_and_nothing_is_written() {
        let policy = policy();
        let spiral = |used, bytes: u64| {
            let mut health = Health::begin(at(0), Duration::ZERO);
            for second in 0..=60 {
                let stopped = Duration::from_millis(900 * second);
                let jvm = JvmCounters { stopped, heap_used: used, heap_max: 1000, ..JvmCounters::default() };
                health.look(
                    at(second),
                    Progress { jvm: Some(jvm), storage_bytes: bytes * second, ..Progress::default() },
                );
            }
            health.judge(at(60), Duration::ZERO, &policy)
        };
        assert!(matches!(spiral(900, 0), Verdict::Hung(HangKind::Collecting { .. })), "{:?}", spiral(900, 0));
        assert_eq!(spiral(900, 50_000_000), Verdict::Healthy, "a heap dump");
        assert_eq!(spiral(300, 0), Verdict::Healthy, "forced collections of a heap that empties");
    }
}
