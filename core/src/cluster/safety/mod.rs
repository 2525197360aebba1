//! Whether a node may stop (`verdict`), in which order the nodes restart (`roll_order`) and which of them together
//! (`batches`), and whether other brokers can take over from one (`failover`). `plain` is about nodes that kafka-node
//! does not run yet.

pub mod absence;
pub mod batches;
pub mod failover;
pub mod plain;
pub mod roll_order;
pub mod verdict;
