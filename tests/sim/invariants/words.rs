//! The invariants of what the views say. `view` names the view and its node.

use kafka_node_core::assessment::{Assessment, Level, NodeState, NodeVerdict, Warning};
use kafka_node_core::model::Code;

use super::{Verdict, require, s};
use crate::clock::{SEC, Time};

/// `lasts`: for how long a broker has not served, or an ISR has lacked a replica, at most since the last election.
/// Without the watchdog ZooKeeper needs
/// 18 s to notice a dead machine, and a supervisor counts the partitions after at most 15 s.
pub fn no_view_says_healthy_once_a_fault_has_lasted(view: &str, said: &Assessment, lasts: Time) -> Verdict {
    require(said.level != Level::Good || lasts <= 35 * SEC, || format!("{view} after {}: {}", s(lasts), said.headline))
}

/// `lasts`: for how long Kafka has known that a broker is gone; a restored quorum may forget that. The next probe of each supervisor shows that.
pub fn every_view_shows_a_broker_that_has_gone(view: &str, said: &Assessment, lasts: Time) -> Verdict {
    require(said.level != Level::Good || lasts <= 4 * SEC, || format!("{view} after {}: {}", s(lasts), said.headline))
}

/// `runs`: for how long its broker has served. The supervisor that looks may not have probed its machine since its boot.
pub fn no_view_says_down_of_a_node_that_runs(view: &str, said: &NodeVerdict, runs: Time) -> Verdict {
    let is_down = matches!(said.state, NodeState::NoResponse | NodeState::Stopped);
    require(!is_down || runs <= 8 * SEC, || format!("{view} after {}: {said:?}", s(runs)))
}

/// `over`: for how long its cause has been gone. A presence may be half a minute old.
pub fn no_warning_outlives_its_cause(view: &str, warning: &Warning, over: Time) -> Verdict {
    require(over <= 45 * SEC, || format!("{view} after {}: {warning:?}", s(over)))
}

/// `lasts`: for how long a partition that the view must know of has been below `min.insync.replicas`. A view may say
/// instead that it cannot tell.
pub fn every_view_says_that_writes_fail(view: &str, said: &Assessment, lasts: Time) -> Verdict {
    let is_said = said.warnings.iter().any(|it| it.code == Code::WritesRefused && it.level == Level::Critical);
    require(is_said || is_blind(said) || lasts <= 35 * SEC, || format!("{view} after {}: {said:?}", s(lasts)))
}

/// `over`: for how long no partition has been below `min.insync.replicas`.
pub fn no_view_says_that_writes_fail_once_they_work(view: &str, said: &Assessment, over: Time) -> Verdict {
    let is_said = said.warnings.iter().any(|it| it.code == Code::WritesRefused && it.age_seconds <= 35);
    require(!is_said || over <= 45 * SEC, || format!("{view} after {}: {said:?}", s(over)))
}

/// `lasts`: for how long a rolling restart has been stopped, while the node that looks could read that.
pub fn every_view_says_that_work_has_stopped(view: &str, said: &Assessment, lasts: Time) -> Verdict {
    let is_said = said.warnings.iter().any(|it| it.code == Code::WorkStopped && !it.remedy.is_empty());
    require(is_said || lasts <= 15 * SEC, || format!("{view} after {}: {said:?}", s(lasts)))
}

fn is_blind(said: &Assessment) -> bool {
    said.warnings.iter().any(|it| it.code == Code::Unread)
}
