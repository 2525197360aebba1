//! What nodes agree on (`documents`), the order of writes to a topic (`store`), and whether a node may stop (`safety`).

pub mod documents;
pub mod safety;
pub mod store;
