//! Whether a node may stop (`verdict`), and whether other brokers can take over from one (`failover`).

pub mod failover;
pub mod verdict;
