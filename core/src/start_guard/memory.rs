//! What a supervisor remembers between the checks of a broker that waits. A survey and the time go in, and a verdict
//! comes out. What must outlast the supervisor is in `evidence::Known`.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::model::{BrokerId, Moment, PartitionId};

use super::copies::Tail;
use super::evidence::Survey;
use super::start::{Aftermath, ClusterView, Danger, Start, StartFacts, Suspicion, decide};

/// A broker that waits is surveyed again after this multiple of the time that the last survey took. So a large cluster
/// spends only a fraction of its time on it.
const PAUSE_FACTOR: u32 = 2;
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// A copy of records that has failed is tried again after this multiple of its time, because it may write gigabytes.
const COPY_PAUSE_FACTOR: u32 = 10;
/// How long the permission to start outlasts the stop of a JVM that only votes. The quorum may be gone without it.
const CLEARANCE: Duration = Duration::from_secs(120);

/// The decision about one start. See [`Start`].
#[derive(Clone, Debug)]
pub enum Verdict<Reason = Hold> {
    Go(Permit),
    AfterQuorum,
    Wait(Reason),
    OnlyVote(Reason),
}

#[derive(Clone, Debug, Default)]
pub struct Permit {
    pub aftermath: Aftermath,
    pub tails: Vec<Tail>,
    /// See [`Survey::unsearched`].
    pub unsearched: usize,
    /// See [`Survey::skipped`].
    pub skipped: Vec<String>,
}

/// Why a broker waits.
#[derive(Clone, Debug)]
pub struct Hold {
    pub danger: Danger,
    /// The brokers that run, among those that share a lost replica with it.
    pub running: BTreeSet<BrokerId>,
}

/// What the configuration and the operator say about the broker. See [`StartFacts`].
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    pub broker: BrokerId,
    pub is_combined: bool,
    pub is_only_broker: bool,
    pub is_overridden: bool,
}

/// Lasts until the broker starts.
#[derive(Debug)]
pub struct Memory {
    decide: fn(&StartFacts) -> Start,
    first_check: Option<Moment>,
    unreadable_since: Option<Moment>,
    unanswered_since: Option<Moment>,
    /// Since when the broker could lead without records.
    held_since: Option<Moment>,
    /// A verdict to wait, and until when it is repeated without a survey.
    last: Option<(Moment, Verdict)>,
    /// The permit that has ended a JVM that only voted, and when it expires.
    clearance: Option<(Moment, Permit)>,
}

impl Default for Memory {
    fn default() -> Memory {
        Memory::deciding_by(decide)
    }
}

impl Memory {
    /// The simulation passes flawed decisions, to show that its invariants can fail.
    pub fn deciding_by(decide: fn(&StartFacts) -> Start) -> Memory {
        Memory {
            decide,
            first_check: None,
            unreadable_since: None,
            unanswered_since: None,
            held_since: None,
            last: None,
            clearance: None,
        }
    }

    /// The last verdict, unless a new survey is due.
    pub fn repeated(&self, now: Moment) -> Option<Verdict> {
        self.last.as_ref().filter(|(until, _)| now < *until).map(|(_, verdict)| verdict.clone())
    }

    /// Judges a survey that took from `begun` until `now`.
    pub fn judge(&mut self, candidate: Candidate, survey: Survey, begun: Moment, now: Moment) -> Verdict {
        // A leader without a majority is as good as none, and for a quorum a suspect broker waits without a limit.
        let is_unreadable = matches!(survey.cluster, ClusterView::Unreadable { .. }) && !survey.is_leader_deserted;
        self.unreadable_since = if is_unreadable { self.unreadable_since.or(Some(begun)) } else { None };
        let is_unanswered = matches!(survey.cluster, ClusterView::Unreadable { .. } | ClusterView::Leaderless);
        self.unanswered_since = if is_unanswered { self.unanswered_since.or(Some(begun)) } else { None };
        self.first_check.get_or_insert(begun);
        self.last = None;
        let verdict = self.verdict(candidate, survey, now);
        let Some(hold) = verdict.reason() else { return verdict };
        match hold.danger {
            Danger::WouldLead(_) | Danger::Behind(_) => {
                let pause = (now.since(begun) * PAUSE_FACTOR).min(LONGEST_PAUSE);
                self.last = Some((now + pause, verdict.clone()));
                self.held_since.get_or_insert(begun);
                self.clearance = None;
            }
            Danger::OlderMetadata | Danger::Unkept { .. } => self.clearance = None,
            Danger::NoQuorum | Danger::Unreadable(_) | Danger::Unanswered(_) | Danger::BehindByOwnCopy(_) => {
                if let Some((_, permit)) = self.clearance.as_ref().filter(|(until, _)| now < *until) {
                    return Verdict::Go(permit.clone());
                }
            }
        }
        verdict
    }

    /// The tails of a permit could not be copied for `partitions`, from `begun` until `now`. They may be the last copy of
    /// those records, so this returns the verdict that replaces the permit, unless the operator accepts the loss.
    pub fn judge_unkept(
        &mut self,
        candidate: Candidate,
        (partitions, error): (Vec<PartitionId>, String),
        begun: Moment,
        now: Moment,
    ) -> Option<Verdict> {
        if candidate.is_overridden {
            return None;
        }
        let hold = Hold { danger: Danger::Unkept { partitions, error }, running: BTreeSet::new() };
        let verdict = if candidate.is_combined { Verdict::OnlyVote(hold) } else { Verdict::Wait(hold) };
        self.last = Some((now + now.since(begun) * COPY_PAUSE_FACTOR, verdict.clone()));
        self.clearance = None;
        Some(verdict)
    }

    /// The JVM that only votes stops now, so that the broker can start with `permit`.
    pub fn remember(&mut self, permit: Permit, now: Moment) {
        self.clearance = Some((now + CLEARANCE, permit));
    }

    /// The machine blocks the start, so its disks may change.
    pub fn withdraw(&mut self) {
        self.last = None;
        self.clearance = None;
    }

    fn verdict(&self, candidate: Candidate, survey: Survey, now: Moment) -> Verdict {
        let elapsed = |since: Option<Moment>| since.map_or(Duration::ZERO, |since| now.since(since));
        let facts = StartFacts {
            broker: candidate.broker,
            is_combined: candidate.is_combined,
            is_only_broker: candidate.is_only_broker,
            disks: survey.suspicion(),
            cluster: survey.cluster,
            is_leader_deserted: survey.is_leader_deserted,
            unreadable_for: elapsed(self.unreadable_since),
            unanswered_for: elapsed(self.unanswered_since),
            held_for: elapsed(self.held_since),
            waited_for: elapsed(self.first_check),
            was_ahead: survey.known.was_ahead(),
            fresher: survey.fresher,
            lacking: survey.lacking,
            is_overridden: candidate.is_overridden,
        };
        let lost = if let ClusterView::Read(lost) = &facts.cluster { lost.as_slice() } else { &[] };
        let running = lost.iter().flat_map(|replica| replica.running.iter().copied()).collect();
        match (self.decide)(&facts) {
            Start::Go(aftermath) => Verdict::Go(Permit {
                aftermath,
                tails: survey.tails,
                unsearched: survey.unsearched,
                skipped: survey.skipped,
            }),
            Start::AfterQuorum => Verdict::AfterQuorum,
            Start::Wait(danger) => Verdict::Wait(Hold { danger, running }),
            Start::OnlyVote(danger) => Verdict::OnlyVote(Hold { danger, running }),
        }
    }
}

/// What `kafka-node check` reports if the broker would wait.
pub fn forecast(candidate: Candidate, survey: Survey) -> Option<Hold> {
    // A new node has no quorum either, and other findings say so.
    if survey.disks != Suspicion::Proven && !matches!(survey.cluster, ClusterView::Read(_) | ClusterView::Older) {
        return None;
    }
    let hold = Memory::default().verdict(candidate, survey, Moment::ZERO).reason().cloned();
    // That wait ends without an operator.
    hold.filter(|hold| !matches!(hold.danger, Danger::Unanswered(_)))
}

impl<Reason> Verdict<Reason> {
    pub fn reason(&self) -> Option<&Reason> {
        match self {
            Verdict::Wait(reason) | Verdict::OnlyVote(reason) => Some(reason),
            Verdict::Go(_) | Verdict::AfterQuorum => None,
        }
    }

    pub fn map<Other>(self, convert: impl FnOnce(Reason) -> Other) -> Verdict<Other> {
        match self {
            Verdict::Go(permit) => Verdict::Go(permit),
            Verdict::AfterQuorum => Verdict::AfterQuorum,
            Verdict::Wait(reason) => Verdict::Wait(convert(reason)),
            Verdict::OnlyVote(reason) => Verdict::OnlyVote(convert(reason)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::start_guard::copies::PartitionState;
    use crate::start_guard::evidence::Known;
    use crate::start_guard::start::LostReplica;

    const OWN: BrokerId = BrokerId(1);

    fn blank_disk(cluster: ClusterView) -> Survey {
        Survey { cluster, ..Survey::of_disks(Suspicion::Blank, Known::default()) }
    }

    fn starts(memory: &mut Memory, second: u64, survey: Survey) -> bool {
        let candidate = Candidate { broker: OWN, is_combined: true, is_only_broker: false, is_overridden: false };
        let now = Moment::from_origin(Duration::from_secs(second));
        matches!(memory.judge(candidate, survey, now, now), Verdict::Go(_))
    }

    #[test]
    fn a_permit_outlasts_the_quorum_but_no_proof_of_danger() {
        let state =
            PartitionState { replicas: vec![OWN, BrokerId(2)], in_sync: vec![OWN], ..PartitionState::default() };
        for proof in [ClusterView::Older, ClusterView::Read(vec![LostReplica::of(state)])] {
            let mut memory = Memory::default();
            memory.remember(Permit::default(), Moment::ZERO);
            assert!(starts(&mut memory, 1, blank_disk(ClusterView::NoQuorum)));
            assert!(!starts(&mut memory, 2, blank_disk(proof)));
            assert!(!starts(&mut memory, 3, blank_disk(ClusterView::NoQuorum)));
        }
    }

    #[test]
    fn records_without_a_copy_hold_the_broker_back_until_the_operator_accepts_their_loss() {
        let at = |second| Moment::from_origin(Duration::from_secs(second));
        let mut memory = Memory::default();
        let mut judge = |is_overridden| {
            let candidate = Candidate { broker: OWN, is_combined: true, is_only_broker: false, is_overridden };
            memory.judge_unkept(candidate, (vec![("t".to_owned(), 0)], "full".to_owned()), at(0), at(2))
        };
        assert!(judge(true).is_none() && matches!(judge(false), Some(Verdict::OnlyVote(_))));
        assert!(memory.repeated(at(21)).is_some() && memory.repeated(at(22)).is_none());
    }

    #[test]
    fn records_without_a_copy_are_not_forgotten_while_their_leader_is_silent() {
        let tail =
            |topic: &str, offsets| Tail { partition: (topic.to_owned(), 0), broker: OWN, offsets, directory: None };
        let known = Known::default().with_unkept(vec![tail("silent", 5..9), tail("told", 5..9), tail("moved", 5..9)]);
        let survey = Survey { tails: vec![tail("told", 3..9)], ..Survey::of_disks(Suspicion::None, known) };
        let tails = survey.with_unkept(|it| it.partition.0 != "moved").tails;
        assert_eq!(tails, [tail("told", 3..9), tail("silent", 5..9)]);
    }

    #[test]
    fn a_permit_expires() {
        let mut memory = Memory::default();
        memory.remember(Permit::default(), Moment::ZERO);
        assert!(!starts(&mut memory, CLEARANCE.as_secs(), blank_disk(ClusterView::NoQuorum)));
    }

    #[test]
    fn the_time_beside_a_lone_leader_does_not_count_towards_an_unchecked_start() {
        let cluster = ClusterView::Unreadable { error: "late".to_owned(), is_denied: false };
        let unreadable = |is_leader_deserted| Survey {
            is_leader_deserted,
            disks: Suspicion::Uncreated,
            ..blank_disk(cluster.clone())
        };
        let mut memory = Memory::default();
        assert!(!starts(&mut memory, 0, unreadable(false)));
        assert!(starts(&mut memory, 30, unreadable(false)));
        assert!(!starts(&mut memory, 31, unreadable(true)));
        assert!(!starts(&mut memory, 32, unreadable(false)));
    }
}
