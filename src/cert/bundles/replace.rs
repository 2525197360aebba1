//! Replaces what can leak, besides the keys of the nodes: the passwords and the authority.
//!
//! Effects: reads and writes the files of the directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::Path;

use crate::config::Node;
use crate::machine::atomic_write::create_whole;
use crate::security::file::{is_missing, read_file};
use crate::security::holders::is_of_kafka_node;
use crate::security::{pkcs12, tls};

use super::issue::Signer;
use super::secrets::{Passwords, Secrets};
use super::{
    AUTHORITY, CA, CA_KEY, CertError, Der, Directory, KAFKA_LOGIN, KEY_STORE, Result, SECRETS, STORE_PASSWORD,
    TRUST_STORE, ZOOKEEPER_JAAS, about, make_directory, read,
};

pub(super) const FORMER: &str = "former";

impl Directory<'_> {
    /// Makes new passwords, and puts them into the bundles and the administrator's file.
    pub fn change_passwords(&mut self, which: Passwords) -> Result<()> {
        let mut authority = self.open()?;
        authority.secrets.change(which)?;
        let text = serde_json::to_vec_pretty(&authority.secrets).map_err(|error| about(self.path, error))?;
        // After an interruption, `create` spreads them.
        self.replace(&self.path.join(AUTHORITY).join(SECRETS), &text)?;
        self.complete_clients(&authority)?;
        for node in self.nodes {
            let bundle = self.make_bundle(node)?;
            authority.secrets.files().iter().try_for_each(|(name, text)| self.set(&bundle.join(name), text))?;
        }
        Ok(())
    }

    /// Makes an authority that signs all later certificates, and adds it to the trust stores. If `authority/` is lost,
    /// a bundle has the rest of it.
    pub fn new_authority(&mut self) -> Result<()> {
        if is_missing(&self.path.join(AUTHORITY)) {
            let (secrets, trusted) = self.of_any_bundle()?;
            self.begin(&secrets, &trusted, None)?;
        }
        let mut authority = self.open()?;
        let signer = Signer::generate()?;
        authority.trusted.push(signer.own_certificate(self.now)?);
        self.spread_trust(&authority)?;
        self.complete_clients(&authority)?;
        // The other nodes keep their keys until all trust the new authority.
        let store = pkcs12::trust_store(&authority.trusted, &authority.secrets.store)?;
        for node in self.nodes {
            let bundle = self.make_bundle(node)?;
            self.add(&bundle.join(TRUST_STORE), &store, 0o600)?;
        }
        // The key comes last, so that it signs nothing that the stores reject.
        let (file, key) = (self.path.join(AUTHORITY).join(CA_KEY), signer.key_pem());
        if is_missing(&file) {
            create_whole(&file, key.as_bytes(), 0o600).map_err(|error| about(&file, error))?;
        } else {
            self.keep_former_key(&file)?;
        }
        self.replace(&file, key.as_bytes())?;
        self.changes.notes.push(format!(
            "Then, in this order:\n  kafka-node apply           # the nodes trust both CAs; give clients the new {CA} \
             or {TRUST_STORE}\n  kafka-node cert renew      # copy the bundles; the nodes serve the new certificates\n  \
             kafka-node cert withdraw   # copy the bundles, and run kafka-node apply\nBack up {}.",
            self.path.join(AUTHORITY).display()
        ));
        Ok(())
    }

    /// Keeps a node's key store: it is the way back while the other nodes do not trust the authority of the next one.
    pub(super) fn keep_former(&self, node: &Node) -> Result<()> {
        let folder = self.path.join(AUTHORITY).join(FORMER).join(node.name.as_str());
        let copy = || fs::copy(self.bundle(node).join(KEY_STORE), folder.join(KEY_STORE)).map(drop);
        make_directory(&folder).and_then(|()| copy()).map_err(|error| about(&folder, error))
    }

    /// Keeps the key of the CA that is replaced. It is the way back for a holder that lacks the nodes' key stores.
    fn keep_former_key(&self, key: &Path) -> Result<()> {
        let folder = self.path.join(AUTHORITY).join(FORMER);
        let text = read_file(key)?;
        let keep = || create_whole(&folder.join(CA_KEY), &text, 0o600);
        make_directory(&folder).and_then(|()| keep()).map_err(|error| about(&folder, error))
    }

    fn of_any_bundle(&self) -> Result<(Secrets, Vec<Der>)> {
        let mut bundles = self.nodes.iter().map(|node| self.bundle(node)).chain(self.installed.iter().cloned());
        let missing =
            "there is neither a CA nor a bundle: run this command on a node, or cert create for a new cluster";
        let bundle = bundles.find(|it| !is_missing(&it.join(KAFKA_LOGIN))).ok_or_else(|| about(self.path, missing))?;
        let text = |name: &str| read_file(&bundle.join(name)).map(|it| String::from_utf8_lossy(&it).into_owned());
        let secrets = Secrets::of_bundle(&text(STORE_PASSWORD)?, &text(KAFKA_LOGIN)?, &text(ZOOKEEPER_JAAS)?);
        let secrets = secrets.ok_or_else(|| about(&bundle, "its logins are not those of kafka-node cert"))?;
        let trusted = read::store(&bundle.join(TRUST_STORE), &secrets.store)?.trusted;
        Ok((secrets, trusted))
    }

    /// Removes from all trust stores each authority that no node's certificate needs.
    pub fn withdraw(&mut self) -> Result<()> {
        let mut authority = self.open()?;
        let mut issuers = Vec::new();
        for node in self.nodes {
            let unknown =
                || about(&self.bundle(node), "this node's certificate is not here: run kafka-node cert renew first");
            let chain = self.latest_chain(&authority, node)?.ok_or_else(unknown)?;
            issuers.extend(read::issuers(&chain, &authority.trusted));
        }
        let key = self.path.join(AUTHORITY).join(CA_KEY);
        let (kept, unused): (Vec<Der>, Vec<Der>) =
            authority.trusted.iter().cloned().partition(|it| issuers.contains(it));
        if unused.iter().any(|it| signs_with(it, &key)) && kept.iter().any(is_of_kafka_node) {
            let text = "no node has a certificate of the new CA yet: run kafka-node cert renew first";
            return Err(CertError::Refused(text.to_owned()));
        }
        if kept.is_empty() {
            return Err(about(&self.path.join(AUTHORITY).join(CA), "it lacks the CA of the nodes' certificates"));
        }
        for (name, chain) in &self.served {
            if !read::issuers(chain, &unused).is_empty() && read::issuers(chain, &kept).is_empty() {
                return Err(CertError::Refused(format!(
                    "{name} still serves a certificate of the former CA: copy its bundle and wait a minute; \
                     controllers of Kafka 3.6 need kafka-node roll restart"
                )));
            }
        }
        let names = |all: &[Der]| Vec::from_iter(all.iter().filter_map(tls::subject)).join("; ");
        self.changes.notes.push(format!("The nodes' certificates need: {}.", names(&kept)));
        if !unused.is_empty() {
            authority.trusted = kept;
            self.spread_trust(&authority)?;
            let _ = fs::remove_dir_all(self.path.join(AUTHORITY).join(FORMER));
            self.changes.notes.push(format!(
                "Withdrawn: {}.\nThen run kafka-node apply, and give clients the new {CA} or {TRUST_STORE}: until then they \
                 accept any certificate of it.",
                names(&unused)
            ));
        }
        Ok(())
    }
}

/// Whether the file `key` has the key of this authority.
fn signs_with(authority: &Der, key: &Path) -> bool {
    let signer = read::pem_key(key).ok().and_then(|key| Signer::from_key(key.secret_der()));
    signer.is_some_and(|signer| super::is_issued_by(authority, &signer))
}
