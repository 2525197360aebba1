//! Chooses the leader of a partition that has none, for `kafka-node recover`, and lists the effects that elect it.
//!
//! Kafka's unclean election takes the first replica that runs, whatever it has, and no request names another one. So the
//! winner is moved to the front for the election.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::model::{BrokerId, PartitionId};

use crate::start_guard::copies::LogEnd;

/// A partition without a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaderless {
    pub id: PartitionId,
    /// In the order of the assignment.
    pub replicas: Vec<(BrokerId, Survivor)>,
    /// The replicas that the partition will have, if it is being reassigned.
    pub target: Option<Vec<BrokerId>>,
}

/// What is known of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Survivor {
    /// Its broker runs, so Kafka can elect it.
    Running(LogEnd),
    /// Its broker does not run, but its node has told what its disks have.
    Stopped(LogEnd),
    /// It may have the latest records. Contains the reason why that is unknown.
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    Elect(BrokerId),
    /// These brokers have more than any that runs, or may have and the operator has not given them up.
    Await(Vec<BrokerId>),
    /// No replica runs, and the others are given up or empty.
    NoSurvivor,
}

/// A partition without a leader, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    pub partition: Leaderless,
    pub choice: Choice,
    pub forks: Vec<Fork>,
}

/// The records that a running replica will truncate, because the winner lacks them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    pub broker: BrokerId,
    pub offsets: Range<i64>,
}

impl Case {
    /// The replica that is elected, if any, and its end.
    pub fn winner(&self) -> Option<(BrokerId, LogEnd)> {
        self.partition.running().find(|(broker, _)| self.choice == Choice::Elect(*broker))
    }

    /// Whether an election passes over a replica that could not be read. New records then take the offsets of its last ones.
    pub fn gives_up_replica(&self) -> bool {
        self.partition.replicas.iter().any(|(_, survivor)| matches!(survivor, Survivor::Unknown(_)))
    }
}

/// One request to the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Gives each partition these replicas. They are the ones that it has, or is getting, so no record moves.
    Order(Vec<(PartitionId, Vec<BrokerId>)>),
    /// An unclean election, for each partition whose first running replica is the given one by then.
    Elect(Vec<(PartitionId, BrokerId)>),
    /// As `Order`, with the former lists. It follows a failure too.
    Restore(Vec<(PartitionId, Vec<BrokerId>)>),
}

impl Leaderless {
    /// A log whose records have all expired has an end, but shows no epoch. It gets the latest one of the others, so that
    /// its offset decides.
    pub fn with_known_epochs(mut self) -> Leaderless {
        let mut ends: Vec<&mut LogEnd> = Vec::new();
        for (_, survivor) in &mut self.replicas {
            if let Survivor::Running(end) | Survivor::Stopped(end) = survivor {
                ends.push(end);
            }
        }
        let latest = ends.iter().map(|end| end.epoch).max().unwrap_or(LogEnd::EMPTY.epoch);
        for end in ends.into_iter().filter(|end| end.epoch == LogEnd::EMPTY.epoch && end.offset > 0) {
            end.epoch = latest;
        }
        self
    }

    /// `lost` are the brokers that the operator has given up. A replica of theirs that can be read still counts.
    pub fn choose(&self, lost: &BTreeSet<BrokerId>) -> Choice {
        // Of equal replicas the first one wins, so that the preferred leader does, and no list has to change.
        let fullest = self.running().reduce(|best, next| if next.1 > best.1 { next } else { best });
        let best = fullest.map_or(LogEnd::EMPTY, |(_, end)| end);
        let may_have_more = |(broker, survivor): &&(BrokerId, Survivor)| match survivor {
            Survivor::Running(_) => false,
            Survivor::Stopped(end) => *end > best,
            Survivor::Unknown(_) => !lost.contains(broker),
        };
        let awaited = self.replicas.iter().filter(may_have_more);
        let awaited: Vec<BrokerId> = awaited.map(|(broker, _)| *broker).collect();
        if !awaited.is_empty() {
            return Choice::Await(awaited);
        }
        fullest.map_or(Choice::NoSurvivor, |(broker, _)| Choice::Elect(broker))
    }

    pub fn running(&self) -> impl Iterator<Item = (BrokerId, LogEnd)> {
        self.replicas.iter().filter_map(|(broker, survivor)| match survivor {
            Survivor::Running(end) => Some((*broker, *end)),
            Survivor::Stopped(_) | Survivor::Unknown(_) => None,
        })
    }

    fn order(&self) -> Vec<BrokerId> {
        self.replicas.iter().map(|(broker, _)| *broker).collect()
    }
}

/// The effects that give each partition its winner as the leader.
pub fn effects(elections: &[(&Leaderless, BrokerId)]) -> Vec<Effect> {
    let mut orders = Vec::new();
    let mut former = Vec::new();
    for (partition, winner) in elections {
        let order = partition.order();
        // A replica that is down and comes before the winner could return just before the election.
        if order.first() == Some(winner) {
            continue;
        }
        let others = order.iter().copied().filter(|broker| broker != winner);
        orders.push((partition.id.clone(), [*winner].into_iter().chain(others).collect()));
        former.push((partition.id.clone(), partition.target.clone().unwrap_or(order)));
    }
    let elect = Effect::Elect(elections.iter().map(|(partition, winner)| (partition.id.clone(), *winner)).collect());
    if orders.is_empty() { vec![elect] } else { vec![Effect::Order(orders), elect, Effect::Restore(former)] }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(epoch: i32, offset: i64) -> Survivor {
        Survivor::Running(LogEnd { epoch, offset })
    }

    fn partition(survivors: &[Survivor]) -> Leaderless {
        let replicas = (1..).map(BrokerId).zip(survivors.iter().cloned()).collect();
        Leaderless { id: ("orders".to_owned(), 0), replicas, target: None }
    }

    #[test]
    fn the_fullest_replica_wins_but_not_over_one_that_is_only_down() {
        let down = Survivor::Unknown("down".to_owned());
        let choose = |survivors: &[Survivor], lost: &[i32]| {
            partition(survivors).choose(&lost.iter().copied().map(BrokerId).collect())
        };
        let [one, two, three] = [1, 2, 3].map(BrokerId);
        assert_eq!(choose(&[down.clone(), running(0, 100), running(0, 200)], &[]), Choice::Await(vec![one]));
        assert_eq!(choose(&[down.clone(), running(0, 100), running(0, 200)], &[1]), Choice::Elect(three));
        assert_eq!(choose(&[down.clone(), running(2, 100), running(0, 200)], &[1, 2]), Choice::Elect(two));
        assert_eq!(choose(&[Survivor::Stopped(LogEnd::EMPTY), running(0, 9), running(0, 9)], &[]), Choice::Elect(two));
        let stopped = Survivor::Stopped(LogEnd { epoch: 0, offset: 10 });
        assert_eq!(choose(&[stopped, running(0, 9)], &[1]), Choice::Await(vec![one]), "it was read");
        assert_eq!(choose(&[down, Survivor::Stopped(LogEnd::EMPTY)], &[1]), Choice::NoSurvivor);
    }

    #[test]
    fn a_log_whose_records_have_expired_is_ranked_by_its_offset() {
        let choose = |offset| partition(&[running(3, 100), running(-1, offset)]).with_known_epochs().choose(&[].into());
        assert_eq!([0, 50, 500].map(choose), [1, 1, 2].map(|id| Choice::Elect(BrokerId(id))));
    }

    #[test]
    fn the_winner_comes_first_for_the_election_and_the_order_is_restored() {
        let mut partition = partition(&[running(0, 1), running(0, 1), running(0, 2)]);
        let id = partition.id.clone();
        let list = |ids: &[i32]| vec![(id.clone(), ids.iter().copied().map(BrokerId).collect())];
        let elect = |winner| Effect::Elect(vec![(id.clone(), BrokerId(winner))]);
        assert_eq!(effects(&[(&partition, BrokerId(1))]), [elect(1)]);
        let expected = |former: &[i32]| [Effect::Order(list(&[3, 1, 2])), elect(3), Effect::Restore(list(former))];
        assert_eq!(effects(&[(&partition, BrokerId(3))]), expected(&[1, 2, 3]));
        partition.target = Some(vec![BrokerId(1), BrokerId(2)]);
        assert_eq!(effects(&[(&partition, BrokerId(3))]), expected(&[1, 2]));
    }
}
