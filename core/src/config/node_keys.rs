//! The keys that may differ by node, such as `kafka.heap = "6g"` in a `[[node]]`.
//!
//! For its node, such a key acts like a last drop-in (`File::of_nodes`). So the rest of the configuration has only this
//! node's value, and the keys here must be those that no other node needs to know.

/// Each table, with its keys that a `[[node]]` may set. The broker's properties have the key `properties` of the node.
const KEYS: [(&str, &[&str]); 4] = [
    ("java", &["home"]),
    ("zookeeper", &["home", "class_path", "data_dir", "heap", "jvm_options", "log4j", "environment", "properties"]),
    ("controller", &["bind", "data_dir", "heap", "jvm_options", "log4j", "environment", "properties"]),
    ("kafka", &["home", "class_path", "log_dirs", "heap", "jvm_options", "log4j", "environment"]),
];

/// The keys of `table` that a `[[node]]` may set; empty for a table that is the same on all nodes.
pub fn node_keys(table: &str) -> &'static [&'static str] {
    KEYS.iter().find(|(name, _)| *name == table).map_or(&[], |(_, keys)| keys)
}
