//! Reads the configuration files. Their meaning is in `kafka_node_core::config`.

mod loader;

pub use kafka_node_core::config::*;
pub use loader::load;
pub(crate) use loader::{
    UNIT_CREDENTIALS, lacks_cluster_id, load_as, load_each_node, load_stored, load_texts, load_with_bundle,
    load_with_id, load_without_secrets,
};
pub(crate) use loader::{bytes_of, drop_ins};
