//! The next `step` in a change of the voters of a dynamic quorum, and what is wrong with those `in_metadata_log`.

pub mod in_metadata_log;
pub mod step;
