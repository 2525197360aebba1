//! The files of a node's bundle, as a node looks for them. `cert::bundles` writes them.
//!
//! Effects: through `security::file`, looks for files.

use std::path::Path;

use crate::config::security::{KAFKA_LOGIN, KEY_STORE, STORE_PASSWORD, TRUST_STORE, ZOOKEEPER_JAAS};

use super::file::is_missing;

/// What to do about a missing bundle.
pub(crate) const REMEDY: &str =
    "run kafka-node cert create on one machine, the same for all nodes, and copy this node's bundle as it says";
pub(crate) const FILES: [&str; 5] = [KEY_STORE, TRUST_STORE, STORE_PASSWORD, KAFKA_LOGIN, ZOOKEEPER_JAAS];
/// The directory beside the bundles that has the files of applications. No host name has such a character.
pub(crate) const CLIENTS: &str = "_clients";

/// What is missing in a bundle, as the end of a sentence about it.
pub(crate) fn lacks(bundle: &Path) -> Option<String> {
    let missing: Vec<&str> = FILES.into_iter().filter(|name| is_missing(&bundle.join(name))).collect();
    let text = if is_missing(bundle) { "does not exist".to_owned() } else { format!("lacks {}", missing.join(", ")) };
    (!missing.is_empty()).then_some(text)
}
