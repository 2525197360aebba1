//! The invariants about nodes that go down together in a rolling restart. `down` are the holders of the lock at the
//! moment when one of them gets its permission.

use kafka_node_core::model::BrokerId;
use kafka_node_core::start_guard::copies::PartitionState;

use super::{Verdict, require};

pub fn no_batch_takes_a_partition_below_its_minimum(state: &PartitionState, min: usize, down: &[BrokerId]) -> Verdict {
    let is_hit = state.replicas.iter().any(|it| down.contains(it));
    let left = state.in_sync.iter().filter(|it| !down.contains(it)).count();
    require(!is_hit || left >= min, || format!("{:?} has {:?} in sync, and {down:?} go down", state.id, state.in_sync))
}

pub fn no_batch_takes_the_quorum(voters: usize, down: &[usize]) -> Verdict {
    let gone = down.iter().filter(|node| **node < voters).count();
    require(gone * 2 < voters, || format!("{gone} of {voters} voters go down"))
}
