//! The invariants about automatic actions that no other file has: their modes, starts, and the brake.

use kafka_node_core::model::{Automatic, Role};

use super::{Verdict, require};

pub fn an_action_that_only_reports_has_no_effect(action: Automatic, reporting: &[Automatic]) -> Verdict {
    require(!reporting.contains(&action), || format!("{} has acted", action.describe().name))
}

pub fn no_jvm_starts_while_its_last_run_lives(role: Role, lives: bool) -> Verdict {
    require(!lives, || format!("a second {role} starts"))
}

/// `quota` is that of kafka-node's own client id, after each single write of a change.
pub fn kafka_node_never_brakes_itself(quota: Option<f64>) -> Verdict {
    require(quota.is_none_or(|quota| quota > 1e6), || format!("its quota is {quota:?}"))
}
