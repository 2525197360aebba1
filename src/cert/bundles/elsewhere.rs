//! The nodes whose certificate another machine has made. This directory has no key store for them, or an older one.
//! If the nodes have the CA, `authority/` has each node's latest certificate, without its key.
//!
//! Effects: reads and writes the files of the directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::PathBuf;

use crate::config::Node;
use crate::machine::atomic_write::{Durability, write_as_caller};
use crate::security::file::is_missing;
use crate::security::holders::AUTHORITY;
use crate::security::{pem, tls};

use super::{Authority, Der, Directory, Result, about, make_directory, read};

/// Marks a bundle whose key store has never been in this directory, in contrast to one that an operator has deleted.
pub(super) const KEY_ELSEWHERE: &str = ".key-elsewhere";
/// The directory in `authority/` with the certificates.
pub(super) const ISSUED: &str = "nodes";

impl Directory<'_> {
    /// Makes the directory of a bundle whose key store may be only on its node.
    pub(super) fn make_bundle(&self, node: &Node) -> Result<PathBuf> {
        let bundle = self.bundle(node);
        if is_missing(&bundle) {
            let made = make_directory(&bundle).and_then(|()| fs::write(bundle.join(KEY_ELSEWHERE), ""));
            made.map_err(|error| about(&bundle, error))?;
        }
        Ok(bundle)
    }

    /// Whether this directory has never had a key store for the node, or has one that is no longer the latest.
    pub fn is_key_elsewhere(&self, node: &Node) -> bool {
        let bundle = self.bundle(node);
        let is_outdated = |issued: Vec<Der>| read::own_identity(&bundle).is_ok_and(|it| it.chain[0] != issued[0]);
        is_missing(&bundle) || bundle.join(KEY_ELSEWHERE).exists() || self.issued(node).is_some_and(is_outdated)
    }

    /// Whether the node has got its certificate from another machine.
    pub(super) fn has_key_elsewhere(&self, node: &Node) -> bool {
        self.is_key_elsewhere(node) && (self.issued(node).is_some() || self.served_by(node).next().is_some())
    }

    /// The certificate that the node has, or is to get.
    pub(super) fn latest_chain(&self, authority: &Authority, node: &Node) -> Result<Option<Vec<Der>>> {
        let served = self.served_by(node).find(|chain| tls::is_trusted(chain, &authority.trusted, self.now));
        let present = self.present(authority, node)?.map(|it| it.chain);
        Ok(self.issued(node).or(present).or(served.cloned()))
    }

    /// Tells the other holders that the node's certificate is this one.
    pub(super) fn note_issued(&self, node: &Node, chain: &[Der]) -> Result<()> {
        let file = self.issued_file(node);
        if self.sharing.is_none() && is_missing(&file) {
            return Ok(());
        }
        let write = || write_as_caller(&file, &pem::of_certificates(chain), 0o600, Durability::PowerCut);
        let made = make_directory(&self.path.join(AUTHORITY).join(ISSUED));
        made.and_then(|()| write()).map_err(|error| about(&file, error))
    }

    fn issued(&self, node: &Node) -> Option<Vec<Der>> {
        read::pem_certificates(&self.issued_file(node)).ok()
    }

    fn issued_file(&self, node: &Node) -> PathBuf {
        self.path.join(AUTHORITY).join(ISSUED).join(format!("{}.pem", node.name))
    }
}
