//! The next `step` in a change of the voters of a dynamic quorum, and what is wrong with the `logged` ones.

pub mod logged;
pub mod step;
