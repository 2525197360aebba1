//! Who belongs to the cluster.

pub mod apply;
pub mod ensemble;
pub mod examination;
pub mod left;
pub mod moves;
pub mod placement;
pub mod report;
pub mod servers;
pub mod used;
pub mod voters;
