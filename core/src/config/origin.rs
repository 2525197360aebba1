//! Everything that a [`Config`] was made from. A supervisor sends it to its child processes, which make the same
//! configuration from it, whatever has become of the files since.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::model::MigrationPhase;

use super::kept::Kept;
use super::node_logins::InEffect;
use super::secret_files::{self, Content};
use super::security::SecurityPhase;
use super::valid::Tables;
use super::{Config, ConfigError, Running, members, migration, read_as};

/// Where the configuration is, and which node this machine may be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The main file. Drop-ins are `conf.d/*.toml` in the same directory.
    pub path: PathBuf,
    /// `--node` or `KAFKA_NODE_NAME`: the name of the `[[node]]` that this machine is.
    pub node: Option<String>,
    /// This machine's host name: full, then short.
    pub host_names: Vec<String>,
}

/// The texts of a configuration. It contains secrets, so `Debug` shows nothing of it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Origin {
    /// Names and texts of the main file and its drop-ins.
    pub(super) files: Vec<(String, String)>,
    pub(super) node: String,
    /// The files and credentials that properties refer to, by the name that the property gives them.
    pub(super) secrets: BTreeMap<String, Content>,
    /// The node's phase in the migration to KRaft, and the id of the cluster.
    pub(super) migration: Option<(MigrationPhase, String)>,
    /// The nodes whose ZooKeeper servers are members at present, if the files do not say that.
    #[serde(default)]
    pub(super) members: Option<Vec<String>>,
    /// How far the node is secured. `None`: as `[security] enabled` says.
    #[serde(default)]
    pub security: Option<SecurityPhase>,
    #[serde(default)]
    pub logins: InEffect,
    #[serde(default)]
    pub kept: Kept,
    pub running: Running,
}

/// What is stored of an [`Origin`]: nothing from a secret file or a credential.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Texts {
    pub files: Vec<(String, String)>,
    pub(super) members: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security: Option<SecurityPhase>,
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Origin")
    }
}

/// Two configurations with the same values are equal, however they were written.
impl PartialEq for Origin {
    fn eq(&self, _: &Origin) -> bool {
        true
    }
}

impl Origin {
    /// The configuration as the JVMs run with it.
    pub fn as_running(&self) -> Result<Config, ConfigError> {
        Ok(self.config()?.as_running(&self.running))
    }

    /// The configuration that these texts describe.
    pub fn config(&self) -> Result<Config, ConfigError> {
        let mut config = self.read(&|_| {})?;
        if let Some(members) = self.members.as_ref().filter(|_| config.uses_zookeeper() && !config.ensemble.is_external)
        {
            config = Config { warnings: config.warnings, ..self.read(&|tables| members::add_roles(tables, members))? };
            config.keep_members(members);
        }
        let config = match &self.migration {
            Some((phase, cluster)) => Config::in_migration(
                *phase,
                config,
                self.read(&|tables| migration::without_zookeeper(tables, cluster))?,
            ),
            None => config,
        };
        Ok(Config { origin: Origin { kept: Kept::default(), ..self.clone() }, ..config }.keeping(&self.kept))
    }

    /// The same texts for a node in this phase of the migration to the KRaft cluster with this id.
    pub fn in_phase(&self, migration: Option<(MigrationPhase, String)>) -> Origin {
        Origin { migration, ..self.clone() }
    }

    /// The configuration of other `texts`, for the same node, phase, logins and super users.
    pub fn with_texts(&self, texts: &Texts, secret: impl Fn(&str) -> Content) -> Result<Config, ConfigError> {
        let mut config = read_as(&texts.files, Some(&self.node), &[], texts.security, &|it| self.set_logins(it))?;
        secret_files::fill(&mut config, secret);
        let (members, migration) = (texts.members.clone(), self.migration.clone());
        let kept = Kept { anonymous: self.kept.anonymous, ..Kept::default() };
        Origin { members, migration, logins: self.logins.clone(), kept, ..config.origin }.config()
    }

    pub fn texts(&self) -> Texts {
        Texts { files: self.files.clone(), members: self.members.clone(), security: self.security }
    }

    /// The path of each file.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|(path, _)| path.as_str())
    }

    /// Whether `other` has the same settings and secrets. Comments and layout do not count.
    pub fn has_same_content(&self, other: &Origin) -> bool {
        let tables = |origin: &Origin| -> Vec<Option<toml::Table>> {
            origin.files.iter().map(|(name, text)| super::written(name, text.as_bytes()).ok()).collect()
        };
        (&self.secrets, &self.members, self.security) == (&other.secrets, &other.members, other.security)
            && (self.files == other.files || tables(self) == tables(other))
    }

    /// Where these texts came from: the files that a reload or restart reads, whatever they contain by then.
    pub fn source(&self) -> Source {
        let path = self.files.first().map(|(name, _)| name.into()).unwrap_or_default();
        Source { path, node: Some(self.node.clone()), host_names: Vec::new() }
    }

    fn set_logins(&self, tables: &mut Tables) {
        tables.security.logins = self.logins.clone();
    }

    fn read(&self, edit: &dyn Fn(&mut Tables)) -> Result<Config, ConfigError> {
        let edit = &|tables: &mut Tables| {
            self.set_logins(tables);
            edit(tables);
        };
        let mut config = read_as(&self.files, Some(&self.node), &[], self.security, edit)?;
        let unread = |name: &str| (name.into(), Err("it was not read with the configuration".to_owned()));
        secret_files::fill(&mut config, |name| self.secrets.get(name).cloned().unwrap_or_else(|| unread(name)));
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_gets_the_same_configuration_with_its_secrets_and_its_phase() {
        let text = "[[node]]\nname = \"a\"\nid = 1\n[kafka.properties]\n\"x.password\" = { file = \"/s/{node}\" }\n";
        let mut config = crate::config::read(&[("a.toml".to_owned(), text)], None, &["a".to_owned()]).expect("valid");
        secret_files::fill(&mut config, |name| (name.into(), Ok(b"QZ\n".to_vec())));
        let sent = |origin: &Origin| {
            let line = serde_json::to_string(origin).expect("JSON");
            serde_json::from_str::<Origin>(&line).expect("an origin").config().expect("valid")
        };
        assert_eq!(sent(&config.origin), config);
        assert!(!format!("{config:?}").contains("QZ"));
        let origin = config.origin.in_phase(Some((MigrationPhase::Brokers, "MkU3OEVBNTcwNTJENDM2Qg".to_owned())));
        let migrating = sent(&sent(&origin).origin);
        assert_eq!(migrating.phase(), Some(MigrationPhase::Brokers));
        assert!(migrating.this_node().properties.iter().any(|property| property.value == "QZ"));
    }
}
