//! The directory of `kafka-node cert`: the authority, a bundle for each node, and the files for clients.
//!
//! `authority/` appears by one rename. Every other file follows from it and is written whole, so the same command
//! completes an interrupted one. Absent on purpose: copying files to nodes, and revocation.
//!
//! Effects: locks the directory; reads and writes its files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod client;
mod elsewhere;
mod issue;
mod read;
mod replace;
mod secrets;
mod sharing;

use std::fmt::Display;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{Flock, FlockArg};
use thiserror::Error;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use crate::config::Node;
use crate::config::security::{KAFKA_LOGIN, KEY_STORE, STORE_PASSWORD, TRUST_STORE, ZOOKEEPER_JAAS};
use crate::machine::atomic_write::{create_whole, edit_whole};
use crate::model::NodeName;
use crate::security::access::AccessError;
use crate::security::bundle::{CLIENTS, FILES};
use crate::security::file::{hash, is_missing, read_file};
use crate::security::holders::{AUTHORITY, HISTORY, is_of_kafka_node};
use crate::security::keystore::Identity;
use crate::security::pkcs12::{self, Pkcs12Error};
use crate::security::{chain, pem, tls};

pub(crate) use client::Timeouts;
use elsewhere::KEY_ELSEWHERE;
use issue::{AUTHORITY_DAYS, Signer};
pub(crate) use read::{Summary, summaries};
pub(crate) use secrets::Passwords;
use secrets::{PUBLIC_PASSWORD, Secrets};
pub(crate) use sharing::Sharing;

const CA: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
const SECRETS: &str = "secrets.json";
const MARKS: &str = "stores";
const ADMIN: &str = "admin.properties";
/// What each holder of the CA has beside its bundle. The history is last, so that it claims no unfinished copy.
pub(crate) const OF_HOLDERS: [&str; 5] = [AUTHORITY, CA, TRUST_STORE, ADMIN, HISTORY];
/// In seconds.
const DAY: u32 = 24 * 3600;
/// By default a certificate lasts as long as its CA, which must have this many days left.
const FEWEST_DAYS: u32 = 730;

type Der = CertificateDer<'static>;
type Result<T> = std::result::Result<T, CertError>;

#[derive(Debug, Error)]
pub(crate) enum CertError {
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    File(#[from] AccessError),
    #[error("cannot make a certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    #[error(transparent)]
    Store(#[from] Pkcs12Error),
}

fn about(file: &Path, problem: impl Display) -> CertError {
    CertError::Refused(format!("{}: {problem}", file.display()))
}

/// What a command has done, also if it has failed later.
#[derive(Default)]
pub(crate) struct Changes {
    /// Files, with `true` for those that were replaced.
    pub written: Vec<(PathBuf, bool)>,
    /// What the operator has to know or do, besides copying files.
    pub notes: Vec<String>,
}

pub(crate) struct Directory<'a> {
    /// Absolute.
    pub path: &'a Path,
    pub nodes: &'a [Node],
    /// Where the configuration expects bundles. They too prove that the cluster has an authority.
    pub installed: &'a [PathBuf],
    /// The certificates that nodes have shown at their ports, as far as this machine has asked and reached them.
    pub served: Vec<(NodeName, Vec<Der>)>,
    /// `None` if only this directory has the CA.
    pub sharing: Option<Sharing<'a>>,
    pub now: UnixTime,
    pub changes: Changes,
}

struct Authority {
    secrets: Secrets,
    trusted: Vec<Der>,
    _lock: Flock<File>,
}

impl Directory<'_> {
    /// Makes what is missing, and corrects what differs from `authority/`. It replaces no key.
    pub fn create(&mut self, days: Option<u32>, hosts: &[String]) -> Result<()> {
        if self.is_new()? {
            let signer = Signer::generate()?;
            self.begin(&Secrets::new()?, &[signer.own_certificate(self.now)?], Some(&signer))?;
        }
        let authority = self.open()?;
        self.complete_clients(&authority)?;
        let of_new_nodes = [hosts, &self.aliases(&authority)].concat();
        let (elsewhere, here): (Vec<&Node>, Vec<&Node>) = self.nodes.iter().partition(|it| self.has_key_elsewhere(it));
        if !elsewhere.is_empty() {
            self.changes.notes.push(format!(
                "Another machine has made the key of {}. For a new machine with such a name, run kafka-node cert renew NAME.",
                Vec::from_iter(elsewhere.iter().map(|node| node.name.as_str())).join(", ")
            ));
        }
        for node in here {
            let own = match self.present(&authority, node)? {
                Some(own) => own,
                None => {
                    let (signer, _, left) = self.signer(&authority, node)?;
                    let is_of_former =
                        |chain: &Vec<Der>| is_of_kafka_node(&chain[0]) && !is_issued_by(&chain[0], &signer);
                    if self.served_by(node).any(is_of_former) {
                        self.changes.notes.push(format!(
                            "{} runs with a certificate of the former CA. When all nodes trust the new one, run kafka-node cert renew.",
                            node.name
                        ));
                        continue;
                    }
                    if left < days.unwrap_or(FEWEST_DAYS) {
                        let text = format!("the CA expires in {left} days; run kafka-node cert renew first");
                        return Err(CertError::Refused(text));
                    }
                    let names = read::names_of(node, &of_new_nodes);
                    signer.issue(node.name.as_str(), &names, self.now, days.unwrap_or(left))?
                }
            };
            self.complete_bundle(&authority, node, &own)?;
            let lacking = hosts.iter().find(|host| !read::names_in(&own.chain[0]).contains(host));
            let problem = read::problem(&own, &authority.trusted, node, self.now).map(|it| it.to_string());
            if let Some(problem) = problem.or(lacking.map(|host| format!("the certificate lacks the name {host}"))) {
                self.changes.notes.push(format!("warning: {}: {problem} (see kafka-node cert renew)", node.name));
            }
        }
        Ok(())
    }

    /// As [`Directory::create`], for nodes that have never run. It replaces each certificate that does not fit its node,
    /// as after an earlier attempt with a wrong address.
    pub fn create_for_new_cluster(&mut self) -> Result<()> {
        // Otherwise a new certificate would take that address for an alias of the cluster.
        if !self.is_new()? {
            self.replace_misfits()?;
        }
        self.create(None, &[])
    }

    fn replace_misfits(&mut self) -> Result<()> {
        let authority = self.open()?;
        for node in self.nodes {
            let own = self.present(&authority, node)?;
            if own.is_some_and(|own| read::problem(&own, &authority.trusted, node, self.now).is_some()) {
                let (signer, _, left) = self.signer(&authority, node)?;
                let new = signer.issue(node.name.as_str(), &read::names_of(node, &[]), self.now, left)?;
                self.replace_key(&authority, node, &new)?;
            }
        }
        Ok(())
    }

    /// Gives these nodes new keys and certificates.
    pub fn renew(&mut self, nodes: &[&Node], days: Option<u32>, hosts: &[String]) -> Result<()> {
        let mut authority = self.open()?;
        let aliases = self.aliases(&authority);
        for node in nodes {
            let (signer, index, mut left) = self.signer(&authority, node)?;
            let old = self.latest_chain(&authority, node)?;
            if old.as_ref().is_some_and(|old| !is_of_kafka_node(&old[0])) {
                let name = &node.name;
                self.changes.notes.push(format!("{name} has another CA: use kafka-node cert import {name}"));
                continue;
            }
            if left < days.unwrap_or(FEWEST_DAYS) {
                authority.trusted[index] = signer.own_certificate(self.now)?;
                self.changes.notes.push(format!(
                    "The CA was renewed too, with the same key. Give clients the new {CA} within {left} days."
                ));
                self.spread_trust(&authority)?;
                left = AUTHORITY_DAYS;
            }
            // Clients may still use the old names, and Kafka reloads no certificate that lacks one.
            let kept = old.map(|chain| read::names_in(&chain[0]));
            if kept.is_none() {
                let (name, names) = (&node.name, read::names_of(node, &[&aliases, hosts].concat()).join(", "));
                self.changes.notes.push(format!("{name} had no certificate here; its new one has the names {names}."));
            }
            let kept = kept.unwrap_or(aliases.clone());
            let names = read::names_of(node, &[&kept, hosts].concat());
            let new = signer.issue(node.name.as_str(), &names, self.now, days.unwrap_or(left))?;
            self.replace_key(&authority, node, &new)?;
        }
        Ok(())
    }

    /// Puts a certificate of another authority into the bundle of `node`.
    pub fn import(&mut self, node: &Node, certificate: &Path, key: &Path, ca: &Path) -> Result<()> {
        let given = read::pem_certificates(ca)?;
        let own = read::pem_identity(certificate, key, &given)?;
        match read::problem(&own, &read::roots(&given), node, self.now) {
            Some(AccessError::UnknownAuthority) => {
                let text = "--ca lacks the root certificate of its CA, or an intermediate certificate is missing";
                return Err(about(certificate, text));
            }
            Some(problem) => return Err(about(certificate, problem)),
            None if self.is_new()? => self.begin(&Secrets::new()?, &given, None)?,
            None => {}
        }
        let mut authority = self.open()?;
        if read::problem(&own, &read::roots(&authority.trusted), node, self.now).is_some() {
            return Err(about(
                ca,
                "the nodes do not trust this CA yet; first add it with kafka-node cert trust, copy the bundles, and run kafka-node roll restart",
            ));
        }
        let renewed = read::renewed(&authority.trusted, &given);
        if renewed != authority.trusted {
            authority.trusted = renewed;
            self.spread_trust(&authority)?;
            self.changes.notes.push(format!("The CA was renewed too. Give clients the new {CA}."));
        }
        self.complete_clients(&authority)?;
        self.replace_key(&authority, node, &own)
    }

    /// Adds authorities to all trust stores.
    pub fn trust(&mut self, ca: &Path) -> Result<()> {
        let mut authority = self.open()?;
        authority.trusted = read::renewed(&[authority.trusted, read::pem_certificates(ca)?].concat(), &[]);
        self.spread_trust(&authority)?;
        self.changes.notes.push(format!(
            "Before a node uses this CA, run kafka-node roll restart, and give clients the new {CA} or {TRUST_STORE}."
        ));
        Ok(())
    }

    /// The names beside their own that all known certificates have, such as that of a load balancer.
    fn aliases(&self, authority: &Authority) -> Vec<String> {
        let more = |node: &Node| {
            // An operator removes names by deleting the key store.
            let chain = match self.is_key_elsewhere(node) {
                true => self.latest_chain(authority, node).ok()??,
                false => self.present(authority, node).ok()??.chain,
            };
            let mut names = read::names_in(&chain[0]);
            names.retain(|name| !read::names_of(node, &[]).contains(name));
            Some(names)
        };
        let common = |all: Vec<String>, next: Vec<String>| all.into_iter().filter(|it| next.contains(it)).collect();
        self.nodes.iter().filter_map(more).reduce(common).unwrap_or_default()
    }

    /// Whether the cluster has no authority yet. Nodes with bundles of two authorities could not reach each other.
    fn is_new(&self) -> Result<bool> {
        let is_reserved =
            |name: &&str| [AUTHORITY, CA, ADMIN, TRUST_STORE].iter().any(|it| it.eq_ignore_ascii_case(name));
        if let Some(name) = self.nodes.iter().map(|node| node.name.as_str()).find(is_reserved) {
            return Err(about(&self.path.join(name), "this name is reserved; give the [[node]] another name"));
        }
        let home = self.path.join(AUTHORITY);
        let inner = fs::read_dir(self.path).into_iter().flatten().flatten().map(|entry| entry.path());
        let files = inner.chain(self.installed.iter().cloned()).flat_map(|it| FILES.map(|name| it.join(name)));
        match files.chain([CA, ADMIN, TRUST_STORE].map(|name| self.path.join(name))).find(|file| file.exists()) {
            Some(file) if is_missing(&home) => Err(CertError::Refused(format!(
                "{} exists, but {} does not; run this command where the CA is, such as on a quorum member, or name its place with --dir. \
                 A second CA would not work with the first one; only if that is lost: kafka-node cert new-authority",
                file.display(),
                home.display()
            ))),
            _ => Ok(is_missing(&home)),
        }
    }

    fn begin(&mut self, secrets: &Secrets, trusted: &[Der], signer: Option<&Signer>) -> Result<()> {
        make_directory(self.path).map_err(|error| about(self.path, error))?;
        let _lock = self.lock()?;
        let (draft, home) = (self.path.join(".authority.new"), self.path.join(AUTHORITY));
        let write = || {
            if draft.exists() {
                fs::remove_dir_all(&draft)?;
            }
            make_directory(&draft)?;
            signer.map_or(Ok(()), |it| create_whole(&draft.join(CA_KEY), it.key_pem().as_bytes(), 0o600))?;
            create_whole(&draft.join(CA), &pem::of_certificates(trusted), 0o600)?;
            create_whole(&draft.join(SECRETS), &serde_json::to_vec_pretty(secrets)?, 0o600)?;
            // It fails if another command has made an authority meanwhile.
            fs::rename(&draft, &home)?;
            File::open(self.path)?.sync_all()
        };
        write().map_err(|error| about(&home, error))?;
        self.changes.notes.push(format!(
            "Keep {} secret, and back it up: adding a node and renewing need it.\n\
             Clients need {CA}, or {TRUST_STORE} (password {PUBLIC_PASSWORD}). {ADMIN} logs Kafka's tools in as admin.",
            home.display()
        ));
        self.changes.written.push((home, false));
        Ok(())
    }

    fn lock(&self) -> Result<Flock<File>> {
        let directory = File::open(self.path).map_err(|error| about(self.path, error))?;
        Flock::lock(directory, FlockArg::LockExclusive).map_err(|(_, error)| about(self.path, error))
    }

    fn open(&self) -> Result<Authority> {
        if self.is_new()? {
            return Err(about(self.path, "there is no CA; name its place with --dir, or run cert create"));
        }
        let (lock, home) = (self.lock()?, self.path.join(AUTHORITY));
        let file = home.join(SECRETS);
        // The parser's message could quote a secret.
        let secrets: Secrets =
            serde_json::from_slice(&read_file(&file)?).map_err(|_| about(&file, "the file is damaged"))?;
        if let Some(name) = secrets.unusable() {
            return Err(about(
                &file,
                format!(
                    "{name} must be letters and digits; undo the edit, and let kafka-node cert passwords make new ones"
                ),
            ));
        }
        let authority = Authority { secrets, trusted: read::pem_certificates(&home.join(CA))?, _lock: lock };
        self.require_current(&authority)?;
        Ok(authority)
    }

    /// The authority's key, the index of its certificate among the trusted ones, and the days that this has left.
    fn signer(&self, authority: &Authority, Node { name, .. }: &Node) -> Result<(Signer, usize, u32)> {
        let file = self.path.join(AUTHORITY).join(CA_KEY);
        if is_missing(&file) {
            let text = format!(
                "there is no such file; restore it, or use kafka-node cert new-authority, or cert import {name}"
            );
            return Err(about(&file, text));
        }
        let foreign = || about(&file, "this is not the key that cert create has made");
        let signer = Signer::from_key(read::pem_key(&file)?.secret_der()).ok_or_else(foreign)?;
        let index = authority.trusted.iter().position(|it| is_issued_by(it, &signer)).ok_or_else(foreign)?;
        let own = chain::parse(&authority.trusted[index])?;
        if chain::verify_dates(&own, self.now) == Err(AccessError::NotYetValid) {
            return Err(about(self.path, "the CA is not valid yet; correct the clock of this machine"));
        }
        let left = (own.validity().not_after.timestamp() - self.now.as_secs().cast_signed()) / i64::from(DAY);
        Ok((signer, index, left.try_into().unwrap_or(0)))
    }

    fn bundle(&self, node: &Node) -> PathBuf {
        self.path.join(node.name.as_str())
    }

    fn served_by(&self, node: &Node) -> impl Iterator<Item = &Vec<Der>> {
        self.served.iter().filter(|(name, _)| *name == node.name).map(|(_, chain)| chain)
    }

    /// Whether the key store of a node is not in this directory.
    pub fn lacks_key_store(&self) -> bool {
        self.nodes.iter().any(|node| is_missing(&self.bundle(node).join(KEY_STORE)))
    }

    fn present(&self, authority: &Authority, node: &Node) -> Result<Option<Identity>> {
        let bundle = self.bundle(node);
        let own = (!is_missing(&bundle.join(KEY_STORE))).then(|| read::identity(&bundle, &authority.secrets.store));
        own.transpose()
            .map_err(|error| CertError::Refused(format!("{error}; restore the file, or remove it to get a new one")))
    }

    fn complete_clients(&mut self, Authority { secrets, trusted, .. }: &Authority) -> Result<()> {
        let store = self.path.join(TRUST_STORE);
        self.add(&self.path.join(CA), &pem::of_certificates(trusted), 0o644)?;
        self.add(&store, &pkcs12::trust_store(trusted, PUBLIC_PASSWORD)?, 0o644)?;
        let on_holders = self.sharing.map_or(store, |it| it.there.join(TRUST_STORE));
        self.set(&self.path.join(ADMIN), &secrets.admin_properties(&on_holders.to_string_lossy()))
    }

    fn complete_bundle(&mut self, authority: &Authority, node: &Node, own: &Identity) -> Result<()> {
        let (bundle, Authority { secrets, trusted, .. }) = (self.bundle(node), authority);
        make_directory(&bundle).map_err(|error| about(&bundle, error))?;
        self.add(&bundle.join(KEY_STORE), &pkcs12::key_store(own, &secrets.store)?, 0o600)?;
        let _ = fs::remove_file(bundle.join(KEY_ELSEWHERE));
        self.note_issued(node, &own.chain)?;
        let (file, store) = (bundle.join(TRUST_STORE), pkcs12::trust_store(trusted, &secrets.store)?);
        if !read::store(&file, &secrets.store).is_ok_and(|old| trusted.iter().all(|it| old.trusted.contains(it))) {
            self.replace(&file, &store)?;
        }
        self.add(&file, &store, 0o600)?;
        for (name, text) in secrets.files() {
            let file = bundle.join(name);
            if read_file(&file).is_ok_and(|old| !old.is_empty() && old != text.as_bytes()) {
                let help = "if a password has changed, stop all nodes before one starts with it";
                self.changes.notes.push(format!("warning: {}: {name} differed from {SECRETS}; {help}", node.name));
            }
            self.set(&file, &text)?;
        }
        Ok(())
    }

    fn replace_key(&mut self, authority: &Authority, node: &Node, new: &Identity) -> Result<()> {
        if let Some(old) = self.latest_chain(authority, node)? {
            let changes_authority =
                read::issuers(&old, &authority.trusted) != read::issuers(&new.chain, &authority.trusted);
            if changes_authority && !self.is_key_elsewhere(node) && self.present(authority, node)?.is_some() {
                self.keep_former(node)?;
            }
            self.replace(&self.bundle(node).join(KEY_STORE), &pkcs12::key_store(new, &authority.secrets.store)?)?;
            let names = |chain: &[Der]| (tls::subject(&chain[0]), read::names_in(&chain[0]));
            self.changes.notes.push(match names(&old) == names(&new.chain) {
                true => format!(
                    "{} serves the new certificate a minute after it has the file, without a restart, if it already serves these names; also if the old one has expired.",
                    node.name
                ),
                false => format!("{} needs kafka-node roll restart, because its names have changed.", node.name),
            });
        }
        self.complete_bundle(authority, node, new)
    }

    /// The authority's own list is last, so that `import` relies on it only when all stores have it.
    fn spread_trust(&mut self, Authority { secrets, trusted, .. }: &Authority) -> Result<()> {
        let of_nodes = pkcs12::trust_store(trusted, &secrets.store)?;
        self.nodes.iter().try_for_each(|node| self.replace(&self.bundle(node).join(TRUST_STORE), &of_nodes))?;
        self.replace(&self.path.join(TRUST_STORE), &pkcs12::trust_store(trusted, PUBLIC_PASSWORD)?)?;
        self.replace(&self.path.join(CA), &pem::of_certificates(trusted))?;
        if !is_missing(&self.path.join(CLIENTS)) {
            self.changes.notes.push(format!(
                "The files in {CLIENTS} contain the former CA. For each application, run kafka-node cert client USER, and \
                 give it the new file; its password stays."
            ));
        }
        self.replace(&self.path.join(AUTHORITY).join(CA), &pem::of_certificates(trusted))
    }

    fn set(&mut self, file: &Path, secret: &str) -> Result<()> {
        match read_file(file) {
            // kafka-node 0.4.0 kept no digests of logins.
            Ok(old) if old != secret.as_bytes() => {
                self.remember(file, &old)?;
                self.replace(file, secret.as_bytes())
            }
            Ok(_) | Err(_) => self.add(file, secret.as_bytes(), 0o600),
        }
    }

    fn add(&mut self, file: &Path, content: &[u8], mode: u32) -> Result<()> {
        if !file.exists() {
            self.remember(file, content)?;
            create_whole(file, content, mode).map_err(|error| about(file, error))?;
            self.changes.written.push((file.to_owned(), false));
        }
        Ok(())
    }

    /// Keeps the digest of each store and login. Neither a holder nor the Ansible role replaces another, which may be newer.
    fn remember(&self, file: &Path, content: &[u8]) -> Result<()> {
        if ![KEY_STORE, TRUST_STORE, KAFKA_LOGIN].iter().any(|name| file.ends_with(name)) {
            return Ok(());
        }
        let mark = self.mark_of(content);
        let made = make_directory(&self.path.join(AUTHORITY).join(MARKS));
        made.and_then(|()| fs::write(&mark, "")).map_err(|error| about(&mark, error))
    }

    fn mark_of(&self, content: &[u8]) -> PathBuf {
        self.path.join(AUTHORITY).join(MARKS).join(issue::hex(&hash(content)))
    }

    /// Keeps the owner, because a node may run with this very file.
    fn replace(&mut self, file: &Path, content: &[u8]) -> Result<()> {
        if !is_missing(file) {
            self.remember(file, content)?;
            edit_whole(file, content).map_err(|error| about(file, error))?;
            self.changes.written.push((file.to_owned(), true));
        }
        Ok(())
    }
}

fn is_issued_by(der: &Der, signer: &Signer) -> bool {
    chain::parse(der).is_ok_and(|it| it.issuer().to_string() == format!("CN={}", signer.name()))
}

fn make_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}
