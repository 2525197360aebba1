//! Keeps the copies of the CA on several nodes from contradicting each other (ADR 44). A holder works only from its own
//! `authority/`, which only root can write. A bundle, which the service can write, can only cause a refusal.
//!
//! Effects: reads and writes the files of the directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::config::Node;
use crate::machine::atomic_write::{Durability, write_as_caller};
use crate::model::date_and_time;
use crate::security::file::{hash, is_missing, read_file};
use crate::security::holders::{AUTHORITY, HISTORY};
use crate::security::pkcs12;

use super::elsewhere::ISSUED;
use super::issue::hex;
use super::replace::FORMER;
use super::{Authority, CA, CA_KEY, Directory, KAFKA_LOGIN, Result, SECRETS, TRUST_STORE, about, read};

/// The bytes of a digest in the history.
const DIGEST_BYTES: usize = 8;

/// The machine on which a command runs, if the nodes have the CA.
#[derive(Clone, Copy)]
pub(crate) struct Sharing<'a> {
    /// The directory on the other nodes.
    pub there: &'a Path,
    pub node: &'a Node,
    /// The one with which `node` runs.
    pub bundle: &'a Path,
}

impl Directory<'_> {
    /// Fails if another holder has given this node its bundle, but not the `authority` that has made it. `apply` brings in
    /// passwords and CAs only if each node has them, so a holder cannot be behind the running cluster in another way.
    pub(super) fn require_current(&self, Authority { secrets, trusted, .. }: &Authority) -> Result<()> {
        let Some(Sharing { bundle, .. }) = self.sharing else { return Ok(()) };
        if is_missing(&self.path.join(HISTORY)) {
            return Ok(());
        }
        let login = bundle.join(KAFKA_LOGIN);
        let store = bundle.join(TRUST_STORE);
        let has_other_logins = secrets.files().iter().any(|(name, text)| {
            *name == KAFKA_LOGIN && read_file(&login).is_ok_and(|it| !it.is_empty() && it != text.as_bytes())
        });
        let has_other_trust = read::store(&store, &secrets.store).is_ok_and(|it| !is_same_set(&it.trusted, trusted));
        for (differs, file) in [(has_other_logins, login), (has_other_trust, store)] {
            if differs && is_missing(&self.mark_of(&read_file(&file)?)) {
                let text = format!(
                    "{} has not made this file, so it is outdated; on the node that has, run kafka-node cert create and \
                     the copy that it prints. If you have edited the file, delete it",
                    self.path.join(AUTHORITY).display()
                );
                return Err(about(&file, text));
            }
        }
        Ok(())
    }

    /// Brings the files that all bundles have in common up to date in those of the other nodes. Another holder may have
    /// changed the CA since this one wrote them.
    pub fn refresh_bundles(&mut self) -> Result<()> {
        let home = self.path.join(AUTHORITY);
        // A workstation may have the directory of a former holder.
        let has_had_holders = self.sharing.is_some() || !is_missing(&home.join(ISSUED));
        if is_missing(&home) || !has_had_holders {
            return Ok(());
        }
        let Authority { secrets, trusted, _lock } = self.open()?;
        // Another holder may have withdrawn the former CA, and a copy deletes nothing.
        if trusted.len() == 1 {
            let _ = fs::remove_dir_all(home.join(FORMER));
        }
        let written = self.changes.written.len();
        let store = pkcs12::trust_store(&trusted, &secrets.store)?;
        let own = self.sharing.map(|it| &it.node.name);
        for node in self.nodes.iter().filter(|node| Some(&node.name) != own) {
            let bundle = self.make_bundle(node)?;
            let file = bundle.join(TRUST_STORE);
            if !read::store(&file, &secrets.store).is_ok_and(|old| is_same_set(&old.trusted, &trusted)) {
                self.replace(&file, &store)?;
                self.add(&file, &store, 0o600)?;
            }
            secrets.files().iter().try_for_each(|(name, text)| self.set(&bundle.join(name), text))?;
        }
        // The holder that has changed them has printed their copies.
        self.changes.written.truncate(written);
        Ok(())
    }

    /// Adds a line to the history if `authority/` has changed, also by a command that was interrupted.
    pub fn record(&mut self) -> Result<()> {
        let Some(Sharing { node, .. }) = self.sharing else { return Ok(()) };
        self.refresh_bundles()?;
        let _authority = self.open()?;
        let home = self.path.join(AUTHORITY);
        let file = self.path.join(HISTORY);
        let issued = fs::read_dir(home.join(ISSUED)).into_iter().flatten().flatten().map(|it| it.path());
        let state = BTreeSet::from_iter([SECRETS, CA, CA_KEY].map(|name| home.join(name)).into_iter().chain(issued));
        let present = state.into_iter().filter(|it| !is_missing(it));
        let contents: Vec<Vec<u8>> = present.map(|it| read_file(&it)).collect::<std::result::Result<_, _>>()?;
        let end = format!("({})\n", hex(&hash(&contents.concat())[..DIGEST_BYTES]));
        let old = if is_missing(&file) { Vec::new() } else { read_file(&file)? };
        if old.ends_with(end.as_bytes()) {
            return Ok(());
        }
        let line = format!(
            "{}Z: {} has changed certificates or passwords {end}",
            date_and_time(self.now.as_secs()),
            node.name
        );
        let text = [&old, line.as_bytes()].concat();
        write_as_caller(&file, &text, 0o644, Durability::PowerCut).map_err(|error| about(&file, error))?;
        self.changes.written.push((file, !old.is_empty()));
        Ok(())
    }
}

fn is_same_set<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    one.iter().all(|it| other.contains(it)) && other.iter().all(|it| one.contains(it))
}
