//! Who belongs to the cluster.

pub mod moves;
pub mod placement;
pub mod voters;
