//! The invariants of a dynamic quorum. Those about a change apply when its request is sent.

use kafka_node_core::model::DirectoryId;

use super::{Verdict, require};

/// `former`: the directories of all voters that were removed.
pub fn a_directory_id_is_never_reused(added: DirectoryId, former: &[DirectoryId]) -> Verdict {
    require(!former.contains(&added), || format!("{added} was a voter before"))
}

pub fn only_a_dead_voter_is_removed(removed: DirectoryId, follows: bool) -> Verdict {
    require(!follows, || format!("{removed} has just followed the leader"))
}

pub fn the_voters_change_only_while_the_others_are_a_majority(others: usize, voters: usize) -> Verdict {
    require(others * 2 > voters, || format!("{others} of {voters} voters follow the leader"))
}

/// `missing`: the nodes that have no vote or are not ready, with their status lines.
pub fn every_controller_votes_again_after_the_last_fault(missing: &[String]) -> Verdict {
    require(missing.is_empty(), || missing.join("\n"))
}
