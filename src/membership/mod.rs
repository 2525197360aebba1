//! Who belongs to the cluster.

pub mod placement;
pub mod voters;
