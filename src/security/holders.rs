//! Which machines have the CA (ADR 44). If it was created on a node, each quorum member has a copy.

use std::path::{Path, PathBuf};

use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::config::Node;

use super::chain;

/// The directory with the CA's key and the passwords.
pub(crate) const AUTHORITY: &str = "authority";
/// The file with a line for each state that [`AUTHORITY`] has had. It exists only if the nodes have the CA. No host name
/// has such a character.
pub(crate) const HISTORY: &str = "_history";
/// The beginning of the common name of a CA that kafka-node has made.
pub(crate) const AUTHORITY_NAME: &str = "kafka-node authority";
/// The copies in a cluster whose quorum is not on its nodes.
const COPIES_WITHOUT_QUORUM: usize = 3;

/// The directory of `kafka-node cert` that belongs to a configuration file.
pub(crate) fn beside(config_file: &Path) -> PathBuf {
    config_file.with_file_name("certs")
}

/// The nodes that get the CA.
pub(crate) fn holders(nodes: &[Node]) -> Vec<&Node> {
    let staying = nodes.iter().filter(|node| !node.leaves);
    match nodes.iter().any(|node| node.votes) {
        true => staying.filter(|node| node.votes).collect(),
        false => staying.take(COPIES_WITHOUT_QUORUM).collect(),
    }
}

/// Whether a CA of `kafka-node cert` has issued it.
pub(crate) fn is_of_kafka_node(der: &CertificateDer<'_>) -> bool {
    chain::parse(der).is_ok_and(|it| it.issuer().to_string().starts_with(&format!("CN={AUTHORITY_NAME} ")))
}
