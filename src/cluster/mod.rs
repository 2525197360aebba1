//! What concerns the other nodes: what they agree on (`documents`), where that is kept (`store`), what a supervisor
//! asks regularly (`watch`), what it finds out before a start (`preconditions`), and whether a node may
//! stop (`safety`).
//!
//! Absent on purpose: the requests themselves (`client`), and what this node does with a result (`supervisor`).

pub mod documents;
pub mod preconditions;
pub mod safety;
pub mod store;
pub mod watch;
