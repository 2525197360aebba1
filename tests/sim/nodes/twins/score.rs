//! What a schedule has cost its clients, and whether that is worse than in its twin.

use std::ops::AddAssign;

use crate::clock::{MIN, SEC, Time};
use crate::nodes::kafka::producers::Tally;
use crate::nodes::reach::Ending;
use crate::nodes::world::World;

/// A broker may be missing for this many times as long as the twin's clients were delayed, and for [`RESTART`] more in
/// each schedule.
const ABSENCE_FOR_DELAY: u64 = 10;
const RESTART: Time = 5 * MIN;
/// Where the twin's clients suffer too, a pair differs by luck: who leads, and where in a write-back the power fails. So a
/// sum is worse only beyond the twin's divided by the root of the number of pairs, and beyond this much for each pair.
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
    /// The schedules that ended without a healthy cluster, although they waited for one.
    pub unhealed: u64,
}

/// One run of a schedule.
pub struct Outcome {
    pub score: Score,
    pub producers: Vec<Tally>,
    /// A cluster that did not heal has spared it the later faults.
    pub has_ended_early: bool,
}

/// The pairs of one family.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub pairs: u64,
    pub ours: Score,
    pub twin: Score,
    /// The seeds in which a producer came to harm or lost a tenth of its speed, although the twin served it.
    pub harmed_alone: Vec<u64>,
    /// The pairs in which the twin's clients came to harm.
    harmed_pairs: u64,
    ours_if_harmed: Score,
    twin_if_harmed: Score,
}

impl Outcome {
    pub fn of(world: &World, ending: Ending) -> Outcome {
        let records = |bytes: u64| bytes.div_ceil(world.cluster.record_size);
        let producers = Vec::from_iter(world.clients.producers.iter().map(|it| it.tally));
        let sum = |figure: fn(&Tally) -> u64| producers.iter().map(figure).sum::<u64>();
        let score = Score {
            failed: records(sum(|it| it.failed)),
            lost: records(world.lost_bytes()),
            without_writes: sum(|it| it.without_writes),
            delayed: sum(|it| it.delayed),
            wanted: sum(|it| it.wanted),
            acknowledged: sum(|it| it.acknowledged),
            without_replica: world.counts.without_replica,
            unhealed: u64::from(ending != Ending::Healthy),
        };
        Outcome { score, producers, has_ended_early: world.steps_left > 0 }
    }
}

impl Score {
    pub fn speed(&self) -> f64 {
        if self.wanted == 0 { 1.0 } else { self.acknowledged as f64 / self.wanted as f64 }
    }

    fn has_harm(&self) -> bool {
        self.failed > 0 || self.lost > 0 || self.without_writes > 0 || self.unhealed > 0
    }

    /// The side that heals first ends first. It would have served its producers for the rest of the other one's time.
    fn for_as_long_as(self, other: Score) -> Score {
        let rest = if self.unhealed == 0 { other.wanted.saturating_sub(self.wanted) } else { 0 };
        Score { wanted: self.wanted + rest, acknowledged: self.acknowledged + rest, ..self }
    }
}

/// Whether only our producer comes to harm, or keeps less than nine tenths of the speed that it has in the twin.
fn suffers_alone(ours: &Tally, twin: &Tally) -> bool {
    let has_harm = |it: &Tally| it.failed > 0 || it.without_writes > 0;
    let wanted = ours.wanted.max(twin.wanted);
    let served = |it: &Tally| wanted - (it.wanted - it.acknowledged);
    !has_harm(twin) && (has_harm(ours) || served(ours) < served(twin) / 10 * 9)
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
        self.unhealed += other.unhealed;
    }
}

impl Comparison {
    pub fn add(&mut self, seed: u64, ours: &Outcome, twin: &Outcome) {
        let mut scores = [ours.score.for_as_long_as(twin.score), twin.score.for_as_long_as(ours.score)];
        let have_same_faults = !ours.has_ended_early && !twin.has_ended_early;
        if !have_same_faults {
            scores = scores.map(|it| Score { unhealed: it.unhealed, ..Score::default() });
        }
        let [our_score, twin_score] = scores;
        self.pairs += 1;
        self.ours += our_score;
        self.twin += twin_score;
        if twin.score.has_harm() {
            self.harmed_pairs += 1;
            self.ours_if_harmed += our_score;
            self.twin_if_harmed += twin_score;
        }
        let mut producers = ours.producers.iter().zip(&twin.producers);
        let has_lone_victim = have_same_faults && producers.any(|(ours, twin)| suffers_alone(ours, twin));
        if has_lone_victim || (ours.score.has_harm() && !twin.score.has_harm()) {
            self.harmed_alone.push(seed);
        }
    }

    /// In what kafka-node is worse than its twin.
    pub fn defeats(&self) -> Vec<&'static str> {
        let ours = &self.ours_if_harmed;
        let twin = &self.twin_if_harmed;
        let root = self.harmed_pairs.isqrt().max(1);
        let exceeds = |ours: u64, twin: u64, luck: u64| ours > twin + twin / root + luck * self.harmed_pairs;
        let longest_absence = self.twin.without_replica + ABSENCE_FOR_DELAY * self.twin.delayed + RESTART * self.pairs;
        let all = [
            ("harm to served clients", !self.harmed_alone.is_empty()),
            ("failed records", exceeds(ours.failed, twin.failed, LUCKY_RECORDS)),
            ("lost records", exceeds(ours.lost, twin.lost, LUCKY_RECORDS)),
            ("time without writes", exceeds(ours.without_writes, twin.without_writes, LUCKY_TIME)),
            ("throughput", ours.speed() < 0.9 * twin.speed()),
            ("time without a replica", self.ours.without_replica > longest_absence),
            ("clusters that do not heal", ours.unhealed > twin.unhealed + 2 * twin.unhealed.isqrt() + 1),
        ];
        all.into_iter().filter(|(_, is_worse)| *is_worse).map(|(name, _)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served() -> Score {
        Score { wanted: 100, acknowledged: 100, ..Score::default() }
    }

    fn outcome(score: Score) -> Outcome {
        let Score { failed, without_writes, wanted, acknowledged, .. } = score;
        let producer = Tally { failed, without_writes, wanted, acknowledged, ..Tally::default() };
        Outcome { score, producers: vec![producer], has_ended_early: false }
    }

    fn defeats(pairs: &[(Score, Score)]) -> Vec<&'static str> {
        let mut comparison = Comparison::default();
        pairs.iter().for_each(|(ours, twin)| comparison.add(0, &outcome(*ours), &outcome(*twin)));
        comparison.defeats()
    }

    #[test]
    fn no_victory_elsewhere_excuses_harm_to_clients_whom_the_twin_serves() {
        let victory = (served(), Score { failed: 9000, ..served() });
        assert_eq!(defeats(&[victory, (Score { acknowledged: 91, ..served() }, served())]), [""; 0]);
        for ours in
            [Score { failed: 1, ..served() }, Score { lost: 1, ..served() }, Score { acknowledged: 89, ..served() }]
        {
            assert_eq!(defeats(&[victory, (ours, served())]), ["harm to served clients"]);
        }
    }

    #[test]
    fn nor_does_the_harm_of_another_producer_in_the_twin() {
        let [mut ours, mut twin] = [served(), Score { failed: 9000, ..served() }].map(outcome);
        ours.producers.push(Tally { wanted: 100, acknowledged: 50, ..Tally::default() });
        twin.producers.push(Tally { wanted: 100, acknowledged: 100, ..Tally::default() });
        let mut comparison = Comparison::default();
        comparison.add(7, &ours, &twin);
        assert_eq!(comparison.harmed_alone, [7]);
    }

    #[test]
    fn where_the_twin_suffers_too_only_the_sums_count_and_more_pairs_allow_less_luck() {
        let losing = |ours, twin| (Score { lost: ours, ..served() }, Score { lost: twin, ..served() });
        assert_eq!(defeats(&[losing(500, 100), losing(100, 500)]), [""; 0]);
        assert_eq!(defeats(&[losing(120, 100); 4]), [""; 0]);
        assert_eq!(defeats(&[losing(120, 100); 100]), ["lost records"]);
    }

    #[test]
    fn a_broker_may_be_missing_for_a_multiple_of_the_delay_that_it_has_caused() {
        let twin = Score { delayed: 2 * MIN, ..served() };
        let missing = |minutes: u64| defeats(&[(Score { without_replica: minutes * MIN, ..served() }, twin)]);
        assert_eq!((missing(25), missing(26)), (vec![], vec!["time without a replica"]));
    }
}
