//! Who belongs to the cluster: the decisions of `apply`, and of what it changes.

pub mod apply;
pub mod moves;
pub mod old_port;
pub mod placement;
pub mod report;
pub mod servers;
pub mod voters;
