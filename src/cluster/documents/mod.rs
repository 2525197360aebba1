//! The identity under which this node appears in the shared documents.

pub mod identity;

pub use kafka_node_core::cluster::documents::*;
