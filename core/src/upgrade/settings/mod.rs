//! What a cluster stores outside of the configuration files, and what Kafka 4 makes of it.
//!
//! `stored` is what `apply` reads. `judge` names what blocks an upgrade, and `carry` decides the changes that keep the
//! behaviour of the cluster. Both are pure.

pub mod carry;
pub mod judge;
pub mod stored;
