//! Obstacles that never end, and that plain Kafka would not notice. The other schedules end all faults before they
//! require a ready node, so they cannot find a broker that waits for ever.

use kafka_node_core::model::{PreflightOutcome, QuorumAnswer, RegistrationOutcome, Rng, Role, WaitReason};
use kafka_node_core::supervisor::Event;

use crate::clock::{MIN, Time};
use crate::driver::{CORRECT, Flaw, Memory};
use crate::invariants::{Broken, hold};
use crate::schedule::{FIRST_COMBINED_SEED, Kind, Schedule};
use crate::stages::Stage;
use crate::world::{Trace, World};
use crate::{from_environment, scaled};

/// The maximum time from the last boot until all brokers serve. Most of it is for the recovery of their logs.
const SERVES_WITHIN: Time = 20 * MIN;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A guard holds back the quorum member of the first node. The others are a majority.
    MemberHeld,
    /// No supervisor can resolve a name, but Java can.
    NoLookups,
    /// The members reject the handshake of every supervisor, but not that of Java.
    NoAccess,
    /// No supervisor can open a ZooKeeper session.
    NoSession,
}

impl World {
    /// Changes a reply to the supervisor of `node` as the obstacle does.
    pub fn obstruct(&self, node: usize, event: &mut Event) {
        let Some(obstacle) = self.obstacle else { return };
        let error = || format!("{obstacle:?}");
        let hide = |answer: &mut QuorumAnswer| match (obstacle, &*answer) {
            (Obstacle::NoLookups, _) => *answer = QuorumAnswer::Invalid(error()),
            (Obstacle::NoAccess, QuorumAnswer::Serving(_) | QuorumAnswer::NotServing) => {
                *answer = QuorumAnswer::NoAccess(error())
            }
            _ => {}
        };
        match event {
            Event::Preflight { role: Role::ZooKeeper | Role::Controller, outcome }
                if obstacle == Obstacle::MemberHeld && node == 0 =>
            {
                *outcome = PreflightOutcome::Blocked(vec![WaitReason::Finding { text: error() }])
            }
            Event::QuorumMember { outcome, .. } => hide(outcome),
            Event::Ensemble { view } => view.peers.iter_mut().for_each(|peer| hide(&mut peer.answer)),
            Event::Registration { outcome, .. } if obstacle != Obstacle::MemberHeld && !self.is_kraft() => {
                *outcome = RegistrationOutcome::Unreadable(error())
            }
            _ => {}
        }
    }

    /// Ends the schedule when all brokers really serve, whatever their supervisors believe. All nodes have booted at
    /// `since`.
    pub fn await_brokers(&mut self, since: Time) -> Result<(), Broken> {
        let missing = self.mask(|node| self.nodes[node].plan.roles.kafka) & !self.brokers;
        if missing == 0 {
            self.stage = Stage::Done;
        } else if self.now - since > SERVES_WITHIN {
            hold!(if_plain_kafka_would_serve_the_broker_serves_in_the_end(missing, &self.views()));
        }
        Ok(())
    }
}

/// What breaks in `number` schedules without other faults, with separate and with combined JVMs.
fn failures(obstacle: Obstacle, flaw: Option<Flaw>, number: u64) -> Vec<(u64, Broken)> {
    let fits = |seed: &u64| {
        let schedule = Schedule::new(*seed, &mut Rng::new(*seed));
        let has_majority = schedule.members().count_ones() >= 3 && !schedule.nodes[0].combined;
        matches!(schedule.kind, Kind::Calm | Kind::Alone) && (obstacle != Obstacle::MemberHeld || has_majority)
    };
    let run = |seed, trace| {
        let mut world = World::new(seed, flaw, trace);
        world.obstacle = Some(obstacle);
        world.run().err().map(|broken| (seed, broken))
    };
    if let Some(seed) = from_environment("KAFKA_NODE_SIM_OBSTACLE_SEED").filter(|_| flaw.is_none()) {
        return Some(seed).filter(fits).and_then(|seed| run(seed, Trace::Printed)).into_iter().collect();
    }
    let of_each = |first: u64| (first..FIRST_COMBINED_SEED + 100_000).filter(fits).take(number as usize);
    [0, FIRST_COMBINED_SEED].into_iter().flat_map(of_each).filter_map(|seed| run(seed, Trace::Off)).collect()
}

#[test]
fn brokers_serve_in_spite_of_each_obstacle() {
    let mut broken = Vec::new();
    for obstacle in [Obstacle::MemberHeld, Obstacle::NoLookups, Obstacle::NoAccess, Obstacle::NoSession] {
        let found = failures(obstacle, None, scaled(300).max(40));
        let line = |(seed, failure): &(u64, Broken)| {
            format!("{obstacle:?}, {} seeds: KAFKA_NODE_SIM_OBSTACLE_SEED={seed} {failure:?}", found.len())
        };
        broken.extend(found.iter().take(5).map(line));
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn caught_taking_a_rejected_handshake_for_silence() {
    let change_event = |_: &mut Memory, event: &mut Event| match event {
        Event::QuorumMember { outcome, .. } => *outcome = QuorumAnswer::Refused,
        Event::Ensemble { view } => view.peers.iter_mut().for_each(|peer| peer.answer = QuorumAnswer::Refused),
        _ => {}
    };
    let found = failures(Obstacle::NoAccess, Some(Flaw { change_event, ..CORRECT }), 3);
    let invariant = "if_plain_kafka_would_serve_the_broker_serves_in_the_end";
    assert!(found.iter().any(|(_, broken)| broken.invariant == invariant), "{found:?}");
}
