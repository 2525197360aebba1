//! What the commands of `kafka-node cert` add to the work on the files: they find the directory and the nodes, and look at
//! what runs. They need only the configuration files, and this machine need not be a node.
//!
//! Effects: the clock, the working directory; reads the configuration, and which JVMs run; TLS handshakes with the nodes.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use std::path::{Path, PathBuf};

use tokio_rustls::rustls::pki_types::UnixTime;

use crate::cluster::watch::certificates::served_by_nodes;
use crate::config::{self, Config, ConfigError, Node, Source};
use crate::jvm::running_roles;
use crate::security::file::is_missing;
use crate::security::holders::{AUTHORITY, HISTORY, beside, holders};

use super::bundles::{CertError, Changes, Directory, Passwords, Sharing, Summary, summaries};

/// The directory on a node with the usual configuration file.
const USUAL_DIRECTORY: &str = "/etc/kafka-node/certs";

/// The nodes of a configuration, and the place of their bundles.
pub(crate) struct Cluster {
    /// That of each node, without secrets.
    pub(super) configs: Vec<Config>,
    /// That of this machine, if it is a node.
    own: Option<Config>,
    nodes: Vec<Node>,
    /// Where each node expects its bundle.
    installed: Vec<PathBuf>,
    path: PathBuf,
    /// The operator has named `path`, so only the bundles in it are listed.
    is_path_given: bool,
}

/// The certificates on this machine.
#[derive(Default)]
pub(crate) struct Listing {
    /// Each once, in the order in which they expire.
    pub certificates: Vec<Summary>,
    /// One for each bundle that cannot be read.
    pub errors: Vec<CertError>,
}

impl Cluster {
    /// Without a `directory`, the bundles are beside the configuration file.
    pub fn load(source: &Source, directory: Option<&Path>) -> Result<Cluster, ConfigError> {
        let configs = config::load_each_node(source)?;
        let path = directory.map_or_else(|| beside(&source.path), Path::to_owned);
        Ok(Cluster {
            own: config::load(source).ok(),
            nodes: configs.iter().map(|config| config.this_node().clone()).collect(),
            installed: configs.iter().map(|config| config.security.bundle.clone()).collect(),
            path: std::path::absolute(&path).unwrap_or(path),
            is_path_given: directory.is_some(),
            configs,
        })
    }

    pub fn directory(&self) -> Directory<'_> {
        Directory {
            path: &self.path,
            nodes: &self.nodes,
            installed: &self.installed,
            served: Vec::new(),
            sharing: if is_missing(&self.path.join(HISTORY)) { None } else { self.sharing() },
            now: UnixTime::now(),
            changes: Changes::default(),
        }
    }

    /// As [`Cluster::directory`], for `init` and `cert create`. They give the CA to the holders if it is in the usual
    /// place of a node. From then on, each command gives them its changes.
    pub fn shared_directory(&self) -> Directory<'_> {
        let has_other_holders = holders(&self.nodes).into_iter().any(|node| !self.is_this_machine(node));
        match has_other_holders && !self.is_path_given {
            true => Directory { sharing: self.sharing(), ..self.directory() },
            false => self.directory(),
        }
    }

    /// `None` on a workstation.
    fn sharing(&self) -> Option<Sharing<'_>> {
        let (node, bundle) = self.nodes.iter().zip(&self.installed).find(|(node, _)| self.is_this_machine(node))?;
        let there = if bundle.starts_with(&self.path) { &self.path } else { Path::new(USUAL_DIRECTORY) };
        Some(Sharing { there, node, bundle })
    }

    /// Does the `work` of a command that may change the CA or the bundles.
    pub fn change(
        directory: &mut Directory<'_>,
        work: impl FnOnce(&mut Directory<'_>) -> Result<(), CertError>,
    ) -> Result<(), CertError> {
        directory.refresh_bundles()?;
        let result = work(directory);
        // What a failed command has written is copied too.
        let is_unchanged = result.is_err() && directory.changes.written.is_empty();
        let recorded = if is_unchanged { Ok(()) } else { directory.record() };
        result.and(recorded)
    }

    pub fn create(&self, directory: &mut Directory<'_>, days: Option<u32>, hosts: &[String]) -> Result<(), CertError> {
        if !is_missing(&self.path.join(AUTHORITY)) && directory.lacks_key_store() {
            directory.served = served_by_nodes(&self.configs);
        }
        directory.create(days, hosts)
    }

    pub fn is_this_machine(&self, node: &Node) -> bool {
        self.own.as_ref().is_some_and(|own| own.this_node().name == node.name)
    }

    pub fn node(&self, name: &str) -> Result<&Node, CertError> {
        let node = self.nodes.iter().find(|node| node.name.as_str().eq_ignore_ascii_case(name));
        node.ok_or_else(|| CertError::Refused(format!("the configuration has no [[node]] with the name {name:?}")))
    }

    /// Renews the nodes with these `names`, or else all.
    pub fn renew(
        &self,
        directory: &mut Directory<'_>,
        names: &[String],
        days: Option<u32>,
        hosts: &[String],
    ) -> Result<(), CertError> {
        if directory.lacks_key_store() {
            directory.served = served_by_nodes(&self.configs);
        }
        let named: Vec<&Node> = names.iter().map(|name| self.node(name)).collect::<Result<_, _>>()?;
        let chosen = if named.is_empty() { self.nodes.iter().collect() } else { named };
        directory.renew(&chosen, days, hosts)
    }

    pub fn withdraw(&self, directory: &mut Directory<'_>) -> Result<(), CertError> {
        directory.served = served_by_nodes(&self.configs);
        directory.withdraw()
    }

    pub fn change_passwords(
        &self,
        directory: &mut Directory<'_>,
        only_admin: bool,
        with_zookeeper: bool,
    ) -> Result<(), CertError> {
        let has_zookeeper = self.configs.iter().any(|config| config.security.covers_zookeeper);
        // This machine's bundle may be in the directory, and ZooKeeper would read it at its next start.
        let is_running = |own: &Config| !running_roles(&own.paths.state_dir).is_empty();
        if with_zookeeper && has_zookeeper && self.own.as_ref().is_some_and(is_running) {
            let text = "ZooKeeper's passwords can change only while all nodes are down: kafka-node stop --cluster --because TEXT";
            return Err(CertError::Refused(text.to_owned()));
        }
        let (which, next) = match (only_admin, has_zookeeper, with_zookeeper) {
            (true, ..) => (Passwords::Administrator, "Then run kafka-node apply."),
            (false, false, _) => (Passwords::All, "Then run kafka-node apply."),
            (false, true, true) => (Passwords::All, "Then start all nodes, and run kafka-node apply."),
            (false, true, false) => (
                Passwords::Kafka,
                "Then run kafka-node apply.\nZooKeeper's passwords are unchanged, because they need a stop of the cluster. If a \
                 bundle has leaked, it still lets any host that reaches ZooKeeper add a super user: add --zookeeper.",
            ),
        };
        directory.change_passwords(which)?;
        directory
            .changes
            .notes
            .push(format!("{next}\nAfterwards list the users and ACLs, in case an intruder has added one.\nA machine that is new before that change is done needs the file kafka.login from the state_dir of another node."));
        Ok(())
    }

    /// The bundle with which a node runs comes before the one in the directory.
    pub fn list(&self, directory: &Directory<'_>) -> Listing {
        let mut listing = Listing::default();
        for (node, installed) in self.nodes.iter().zip(&self.installed) {
            let is_shared = self.installed.iter().filter(|it| *it == installed).count() > 1;
            let is_its_own = !is_shared || self.is_this_machine(node);
            let places = [
                (!self.is_path_given && is_its_own).then(|| installed.clone()),
                Some(self.path.join(node.name.as_str())),
            ];
            let Some(bundle) = places.into_iter().flatten().find(|it| !is_missing(it)) else { continue };
            let is_copy = directory.sharing.is_some() && !self.is_this_machine(node);
            if bundle == self.path.join(node.name.as_str())
                && !self.is_this_machine(node)
                && directory.is_key_elsewhere(node)
            {
                continue;
            }
            match summaries(&bundle, node, directory.now) {
                // Another holder may have changed the trusted CAs since this copy was made.
                Ok(found) => listing.certificates.extend(found.into_iter().filter(|it| !is_copy || it.node.is_some())),
                Err(error) => listing.errors.push(error),
            }
        }
        let key = |it: &Summary| (it.expires.clone(), it.node.clone(), it.subject.clone());
        listing.certificates.sort_by_key(|it| (key(it), it.problem.is_none()));
        listing.certificates.dedup_by_key(|it| key(it));
        listing
    }
}
