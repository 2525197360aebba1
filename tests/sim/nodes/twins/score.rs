//! What a schedule has cost its clients, and whether that is worse than in its twin.

use std::ops::AddAssign;

use crate::clock::{MIN, SEC, Time};
use crate::nodes::world::World;

/// A broker may be missing for this many times as long as the twin's clients were delayed, and for [`RESTART`] more in
/// each schedule.
const ABSENCE_FOR_DELAY: u64 = 10;
const RESTART: Time = 5 * MIN;
/// Where the twin's clients suffer too, a pair differs by luck: who leads, and where in a write-back the power fails. So
/// a sum is worse only beyond a quarter more, and beyond this much for each pair.
const LUCKY_RECORDS: u64 = 1;
const LUCKY_TIME: Time = 2 * SEC;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Score {
    /// Records that a producer has given up, and acknowledged ones that the cluster no longer serves.
    pub failed: u64,
    pub lost: u64,
    /// Both are sums over the producers.
    pub without_writes: Time,
    pub delayed: Time,
    /// In bytes.
    pub wanted: u64,
    pub acknowledged: u64,
    pub without_replica: Time,
}

/// One run of a schedule.
pub struct Outcome {
    pub score: Score,
    /// For each producer, the share of what it wanted to write that was acknowledged.
    pub speeds: Vec<f64>,
}

/// The pairs of one family.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub pairs: u64,
    pub ours: Score,
    pub twin: Score,
    /// The seeds in which only our clients came to harm, or lost over a tenth of their speed.
    pub harmed_alone: Vec<u64>,
    /// The pairs in which the twin's clients came to harm.
    harmed_pairs: u64,
    ours_if_harmed: Score,
    twin_if_harmed: Score,
}

impl Outcome {
    pub fn of(world: &World) -> Outcome {
        let records = |bytes: u64| bytes.div_ceil(world.cluster.record_size);
        let tallies = || world.clients.producers.iter().map(|it| it.tally);
        let score = Score {
            failed: records(tallies().map(|it| it.failed).sum()),
            lost: records(world.lost_bytes()),
            without_writes: tallies().map(|it| it.without_writes).sum(),
            delayed: tallies().map(|it| it.delayed).sum(),
            wanted: tallies().map(|it| it.wanted).sum(),
            acknowledged: tallies().map(|it| it.acknowledged).sum(),
            without_replica: world.counts.without_replica,
        };
        Outcome { score, speeds: tallies().map(|it| share(it.acknowledged, it.wanted)).collect() }
    }
}

impl Score {
    pub fn speed(&self) -> f64 {
        share(self.acknowledged, self.wanted)
    }

    fn has_harm(&self) -> bool {
        self.failed > 0 || self.lost > 0 || self.without_writes > 0
    }
}

impl AddAssign for Score {
    fn add_assign(&mut self, other: Score) {
        self.failed += other.failed;
        self.lost += other.lost;
        self.without_writes += other.without_writes;
        self.delayed += other.delayed;
        self.wanted += other.wanted;
        self.acknowledged += other.acknowledged;
        self.without_replica += other.without_replica;
    }
}

impl Comparison {
    pub fn add(&mut self, seed: u64, ours: &Outcome, twin: &Outcome) {
        self.pairs += 1;
        self.ours += ours.score;
        self.twin += twin.score;
        if twin.score.has_harm() {
            self.harmed_pairs += 1;
            self.ours_if_harmed += ours.score;
            self.twin_if_harmed += twin.score;
        } else if ours.score.has_harm() || ours.speeds.iter().zip(&twin.speeds).any(|(ours, twin)| *ours < 0.9 * twin) {
            self.harmed_alone.push(seed);
        }
    }

    /// In what kafka-node is worse than its twin.
    pub fn defeats(&self) -> Vec<&'static str> {
        let (ours, twin) = (&self.ours_if_harmed, &self.twin_if_harmed);
        let exceeds = |ours: u64, twin: u64, luck: u64| ours > twin + twin / 4 + luck * self.harmed_pairs;
        let longest_absence = self.twin.without_replica + ABSENCE_FOR_DELAY * self.twin.delayed + RESTART * self.pairs;
        let all = [
            ("harm to served clients", !self.harmed_alone.is_empty()),
            ("failed records", exceeds(ours.failed, twin.failed, LUCKY_RECORDS)),
            ("lost records", exceeds(ours.lost, twin.lost, LUCKY_RECORDS)),
            ("time without writes", exceeds(ours.without_writes, twin.without_writes, LUCKY_TIME)),
            ("throughput", ours.speed() < 0.9 * twin.speed()),
            ("time without a replica", self.ours.without_replica > longest_absence),
        ];
        all.into_iter().filter(|(_, is_worse)| *is_worse).map(|(name, _)| name).collect()
    }
}

fn share(acknowledged: u64, wanted: u64) -> f64 {
    if wanted == 0 { 1.0 } else { acknowledged as f64 / wanted as f64 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVED: Score =
        Score { failed: 0, lost: 0, without_writes: 0, delayed: 0, wanted: 100, acknowledged: 100, without_replica: 0 };

    fn defeats(pairs: &[(Score, Score)]) -> Vec<&'static str> {
        let outcome = |score: Score| Outcome { score, speeds: vec![score.speed()] };
        let mut comparison = Comparison::default();
        pairs.iter().for_each(|(ours, twin)| comparison.add(0, &outcome(*ours), &outcome(*twin)));
        comparison.defeats()
    }

    #[test]
    fn no_victory_elsewhere_excuses_harm_to_clients_whom_the_twin_serves() {
        let victory = (SERVED, Score { failed: 9000, ..SERVED });
        assert_eq!(defeats(&[victory, (Score { acknowledged: 91, ..SERVED }, SERVED)]), [""; 0]);
        for ours in [Score { failed: 1, ..SERVED }, Score { lost: 1, ..SERVED }, Score { acknowledged: 89, ..SERVED }] {
            assert_eq!(defeats(&[victory, (ours, SERVED)]), ["harm to served clients"]);
        }
    }

    #[test]
    fn where_the_twin_suffers_too_only_the_sums_count() {
        let losing = |ours, twin| (Score { lost: ours, ..SERVED }, Score { lost: twin, ..SERVED });
        assert_eq!(defeats(&[losing(500, 100), losing(100, 500)]), [""; 0]);
        assert_eq!(defeats(&[losing(500, 100), losing(500, 500)]), ["lost records"]);
    }

    #[test]
    fn a_broker_may_be_missing_for_a_multiple_of_the_delay_that_it_has_caused() {
        let twin = Score { delayed: 2 * MIN, ..SERVED };
        let missing = |minutes: u64| defeats(&[(Score { without_replica: minutes * MIN, ..SERVED }, twin)]);
        assert_eq!((missing(25), missing(26)), (vec![], vec!["time without a replica"]));
    }
}
