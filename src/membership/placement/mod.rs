//! Plans which replicas move where.

mod layout;

pub use layout::{Broker, Directory, Goal, Layout, Move, Partition, Placement, Space};
