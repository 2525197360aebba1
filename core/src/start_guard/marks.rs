//! What the write-back's marks say about a broker after a power cut, and which replicas should lead before it (ADR 42).
//!
//! With ZooKeeper the first broker that registers leads, so one that is behind waits (`start`). With KRaft the broker
//! that is fenced last leads, so one that is current keeps its old session open for longer (`supervisor::fencing`).
//! With unclean elections the first broker that is up leads in both, so there a broker also waits if it had left the ISR.
//!
//! # Invariant
//! A broker waits only for a replica that has told a later mark, or none, or that was in sync while its own was not. It
//! never waits for one that lags behind it in any partition with unclean elections. So no two brokers wait for each other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::WriteBack;
use crate::model::BrokerId;
use crate::supervisor::policy::RENEW_FOR;

use super::copies::PartitionState;

/// A mark may be this much older than the period explains, and two marks this far apart count as equal. It covers a slow
/// round of the write-back, and the difference between two clocks.
const TOLERANCE: Duration = Duration::from_secs(5);

/// The partitions that `write_back::pace` syncs in that time.
const SYNCED_WITHIN_TOLERANCE: usize = 160;

/// What one log directory shows of the broker's last run. Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    /// The broker did not stop cleanly, and the page cache of that run is gone.
    pub is_cut: bool,
    /// Kafka has closed and synced its logs.
    pub is_clean: bool,
    /// The last sign of life.
    pub alive: Option<u64>,
    /// All records from before this time are on the disk.
    pub synced: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// There was no power cut, or no write-back.
    #[default]
    Unknown,
    /// The broker stopped cleanly, perhaps after the others had lost their power.
    Whole,
    /// The write-back kept up until the cut.
    Current,
    /// The disks may lack the records from this time on.
    BehindSince(u64),
}

impl Standing {
    pub fn of(directories: &[Mark], write_back: WriteBack) -> Standing {
        let WriteBack::Every(period) = write_back else { return Standing::Unknown };
        if !directories.is_empty() && directories.iter().all(|it| it.is_clean && !it.is_cut) {
            return Standing::Whole;
        }
        let oldest = directories.iter().filter(|it| it.is_cut).filter_map(|it| it.synced).min();
        let alive = directories.iter().filter_map(|it| it.alive).max();
        let (Some(oldest), Some(alive)) = (oldest, alive) else { return Standing::Unknown };
        if Duration::from_millis(alive.saturating_sub(oldest)) > period + TOLERANCE {
            Standing::BehindSince(oldest)
        } else if directories.iter().all(|it| it.synced.is_some()) {
            Standing::Current
        } else {
            Standing::Unknown
        }
    }

    /// Whether the broker's last run has ended in a power cut, beside a write-back.
    pub fn is_cut(self) -> bool {
        matches!(self, Standing::Current | Standing::BehindSince(_))
    }

    pub fn behind_since(self) -> Option<u64> {
        match self {
            Standing::BehindSince(time) => Some(time),
            Standing::Unknown | Standing::Whole | Standing::Current => None,
        }
    }

    /// With KRaft, how long the broker's old session is renewed, if that is still open. The fullest replica's ends last.
    pub fn renews_for(self) -> Option<Duration> {
        match self {
            Standing::Whole => Some(2 * RENEW_FOR),
            Standing::Current => Some(RENEW_FOR),
            Standing::Unknown | Standing::BehindSince(_) => None,
        }
    }
}

/// How the other replicas compared with this broker's when the power failed, in the partitions with unclean elections.
/// A broker can be in several sets. Later metadata does not show this: a broker leaves the ISR when it is fenced.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ranks {
    /// They were in sync where this broker was not.
    ahead: BTreeSet<BrokerId>,
    /// They were in sync together with it.
    level: BTreeSet<BrokerId>,
    /// They were not in sync where it was. They lack more than a late write-back loses, so they must not lead first.
    lagging: BTreeSet<BrokerId>,
}

impl Ranks {
    pub(super) fn of(broker: BrokerId, partitions: &[PartitionState]) -> Ranks {
        let mut ranks = Ranks::default();
        for state in partitions.iter().filter(|state| state.elects_unclean) {
            for other in state.replicas.iter().copied().filter(|other| *other != broker) {
                let set = match (state.in_sync.contains(&broker), state.in_sync.contains(&other)) {
                    (true, true) => &mut ranks.level,
                    (true, false) => &mut ranks.lagging,
                    (false, true) if state.leader.is_some() => &mut ranks.ahead,
                    // A controller has seen the brokers go, and left any one of them in sync. Only the marks can tell.
                    (false, true) => &mut ranks.level,
                    (false, false) => continue,
                };
                set.insert(other);
            }
        }
        ranks
    }

    /// The brokers that should lead first if the metadata cannot be read. `is_behind`: by its mark.
    pub(super) fn preferred(&self, is_behind: bool) -> BTreeSet<BrokerId> {
        let fuller = if is_behind { &self.ahead | &self.level } else { self.ahead.clone() };
        &fuller - &self.lagging
    }

    pub(super) fn is_ahead(&self, other: BrokerId) -> bool {
        self.ahead.contains(&other)
    }

    pub(super) fn lags(&self, other: BrokerId) -> bool {
        self.lagging.contains(&other)
    }
}

/// Those of `preferred` that an unclean election could pass over. The metadata may name a leader whose session is from
/// before the cut. When that ends, Kafka elects by the order of the replicas, so only a leader that is `running` counts.
pub(super) fn passed_over(
    partitions: &[PartitionState],
    preferred: &BTreeSet<BrokerId>,
    running: &BTreeSet<BrokerId>,
) -> BTreeSet<BrokerId> {
    let mut found = BTreeSet::new();
    for state in partitions.iter().filter(|state| state.elects_unclean) {
        let candidates = state.replicas.iter().filter(|other| preferred.contains(other));
        let is_settled = match state.leader {
            Some(leader) => running.contains(&leader),
            // Kafka has just elected that broker, or the setting has no effect, as in the early releases of KRaft.
            None => candidates.clone().any(|other| running.contains(other)),
        };
        if !is_settled {
            found.extend(candidates);
        }
    }
    found
}

/// The brokers that Kafka could still elect in the place of `broker`. Where it is the last replica in sync there are
/// none, and waiting would not help.
pub(super) fn rivals(broker: BrokerId, partitions: &[PartitionState]) -> BTreeSet<BrokerId> {
    let contested = partitions.iter().filter(|state| state.in_sync.contains(&broker));
    contested.flat_map(|state| &state.in_sync).copied().filter(|other| *other != broker).collect()
}

/// Those of `rivals` that may have more than a broker that is behind since `own`. Some have `told` that they are too.
/// `replicas` is the number of the broker's own.
pub(super) fn fresher(
    own: u64,
    replicas: usize,
    rivals: BTreeSet<BrokerId>,
    told: &BTreeMap<BrokerId, u64>,
) -> BTreeSet<BrokerId> {
    let is_later = |mark: &u64| Duration::from_millis(mark.saturating_sub(own)) > TOLERANCE;
    // With so many replicas, equal marks mean that the budget of writes has stretched the period, and then it has on a
    // silent node too. With fewer, two machines have had a slow disk together.
    let is_equal = |mark: &u64| Duration::from_millis(mark.abs_diff(own)) <= TOLERANCE;
    let are_all_behind =
        replicas > SYNCED_WITHIN_TOLERANCE && rivals.iter().filter_map(|it| told.get(it)).any(is_equal);
    rivals.into_iter().filter(|other| told.get(other).map_or(!are_all_behind, is_later)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const EACH_SECOND: WriteBack = WriteBack::Every(Duration::from_secs(1));

    fn cut_at_100(synced: Option<u64>) -> Mark {
        Mark { is_cut: true, is_clean: false, alive: Some(100_000), synced: synced.map(|seconds| seconds * 1000) }
    }

    #[test]
    fn only_a_mark_that_the_period_does_not_explain_is_behind() {
        let [fresh, old, unmarked] = [Some(99), Some(75), None].map(cut_at_100);
        assert_eq!(Standing::of(&[fresh], EACH_SECOND), Standing::Current);
        assert_eq!(Standing::of(&[fresh, old], EACH_SECOND), Standing::BehindSince(75_000));
        assert_eq!(Standing::of(&[old], WriteBack::Every(Duration::from_secs(30))), Standing::Current);
        assert_eq!(Standing::of(&[fresh, unmarked], EACH_SECOND), Standing::Unknown);
        assert_eq!(Standing::of(&[Mark { is_cut: false, ..old }], EACH_SECOND), Standing::Unknown);
        assert_eq!(Standing::of(&[old], WriteBack::Off), Standing::Unknown);
    }

    fn unclean(replicas: &[i32], in_sync: &[i32]) -> PartitionState {
        let ids = |ids: &[i32]| Vec::from_iter(ids.iter().copied().map(BrokerId));
        let replicas = ids(replicas);
        let in_sync = ids(in_sync);
        let leader = in_sync.first().copied();
        PartitionState { replicas, leader, in_sync, elects_unclean: true, ..PartitionState::default() }
    }

    #[test]
    fn a_broker_prefers_none_that_lags_behind_it_in_another_partition() {
        let preferred = |partitions: &[PartitionState], is_behind| {
            Vec::from_iter(Ranks::of(BrokerId(1), partitions).preferred(is_behind).iter().map(|it| it.0))
        };
        let whole = unclean(&[1, 2, 3], &[1, 2, 3]);
        assert_eq!(preferred(&[whole.clone(), unclean(&[1, 3], &[1])], true), [2]);
        assert_eq!(preferred(&[whole.clone(), unclean(&[1, 3], &[3])], false), [3]);
        assert!(preferred(&[PartitionState { leader: None, ..unclean(&[1, 3], &[3]) }], false).is_empty());
        assert!(preferred(&[PartitionState { elects_unclean: false, ..whole }], true).is_empty());
    }

    #[test]
    fn only_a_leader_that_runs_settles_an_unclean_election() {
        let awaited = |in_sync: &[i32], running: &[i32]| {
            let running = running.iter().copied().map(BrokerId).collect();
            passed_over(&[unclean(&[1, 2, 3, 4], in_sync)], &[BrokerId(2)].into(), &running).len()
        };
        assert_eq!([awaited(&[3], &[]), awaited(&[3], &[2, 4]), awaited(&[3], &[3])], [1, 1, 0]);
        assert_eq!([awaited(&[], &[4]), awaited(&[], &[2])], [1, 0]);
    }

    #[test]
    fn a_broker_waits_for_a_later_mark_and_for_an_unknown_one_unless_the_budget_explains_equal_marks() {
        let told = [(1, 60_000), (2, 78_000), (3, 90_000)].map(|(id, mark)| (BrokerId(id), mark)).into();
        let among_all = |replicas| fresher(75_000, replicas, [1, 2, 3, 4].map(BrokerId).into(), &told);
        assert_eq!(among_all(20), [3, 4].map(BrokerId).into());
        assert_eq!(among_all(500), [BrokerId(3)].into());
    }
}
