//! The other members of a quorum, as a member without data sees them.

/// The state of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Voter {
    InQuorum,
    /// Its JVM runs without a quorum. It may have missed the last changes.
    Running,
    /// It may be the only one with the last changes.
    Silent,
    /// It waits without data, on a node that has never run.
    New,
    /// It waits without data, on a node that has run before.
    Emptied,
}

/// Whether so many `voters` run that they may have a quorum.
pub fn may_have_quorum(voters: &[Voter]) -> bool {
    voters.iter().filter(|voter| **voter == Voter::Running).count() * 2 > voters.len()
}
