//! What the nodes agree on, and the rules for changing it: the maintenance lock, the rolling restart, and the state
//! that each node publishes.

pub mod error;
pub mod fingerprint;
pub mod json;
pub mod keys;
pub mod lock;
pub mod presence;
pub mod procedure;
pub mod roll;
pub mod signature;
pub mod workflow;
