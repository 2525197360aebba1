//! The file in `state_dir` with the ZooKeeper servers that `kafka-node apply` has chosen as the present members.
//! `membership::ensemble` writes it, and `config::members` has its meaning.
//!
//! Effects: through `capped`, reads the file.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::config::{Config, Node};
use crate::model::{NodeName, Role};

use super::capped;

#[derive(Serialize, Deserialize)]
pub struct ChosenMembers {
    /// The fingerprint of the files for which `members` was written.
    files: String,
    members: Vec<String>,
    /// The nodes with `leaves` that are no members any more. They stay out after other edits of the files too.
    removed: Vec<String>,
    /// `kafka-node recover` has given up the other servers, so `members` count for any files until `apply` adds one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_recovered: bool,
}

pub fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("zookeeper-members")
}

/// `files` with the members that are stored for this node.
pub fn apply(files: Config) -> Config {
    let stored = capped::read(file(&files), capped::SHORT)
        .ok()
        .and_then(|text| serde_json::from_slice::<ChosenMembers>(&text).ok());
    match stored.and_then(|stored| stored.members(&files)) {
        Some(members) => files.with_members(Some(&members)),
        None => files,
    }
}

impl ChosenMembers {
    /// The record of `members` for `files`, to which no list is applied.
    pub fn new(files: &Config, members: &[NodeName]) -> ChosenMembers {
        let removed = files.nodes_with(Role::ZooKeeper).filter(|node| node.leaves && !members.contains(&node.name));
        ChosenMembers {
            files: files.fingerprint.clone(),
            members: members.iter().map(NodeName::to_string).collect(),
            removed: removed.map(|node| node.name.to_string()).collect(),
            is_recovered: false,
        }
    }

    /// The record of this node as the only member.
    pub fn after_recovery(files: &Config) -> ChosenMembers {
        let alone = ChosenMembers::new(files, std::slice::from_ref(&files.this_node().name));
        ChosenMembers { is_recovered: true, ..alone }
    }

    /// `None` if the record says nothing about these files.
    fn members(&self, files: &Config) -> Option<Vec<NodeName>> {
        if self.is_recovered || self.files == files.fingerprint {
            return Some(self.members.iter().map(NodeName::new).collect());
        }
        let is_removed = |node: &&Node| node.leaves && self.removed.iter().any(|name| name == node.name.as_str());
        let (removed, members): (Vec<_>, Vec<_>) = files.nodes_with(Role::ZooKeeper).partition(is_removed);
        (!removed.is_empty()).then(|| members.iter().map(|node| node.name.clone()).collect())
    }
}
