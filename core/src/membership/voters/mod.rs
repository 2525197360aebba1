//! The next `step` in a change of the voters of a dynamic quorum.

pub mod step;
