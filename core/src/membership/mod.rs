//! Who belongs to the cluster: the `placement` and `moves` of replicas, the `voters` of a dynamic quorum, and
//! ZooKeeper's `servers`. `apply` decides when they change.

pub mod moves;
pub mod placement;
pub mod servers;
pub mod voters;
