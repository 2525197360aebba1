//! Findings about the node and the cluster to which a data directory belongs, according to `myid` and
//! `meta.properties`. `data` calls it for each directory.

use crate::config::Node;
use crate::model::{MigrationPhase, Role};
use crate::plan::{Plan, properties};

use super::Weight::Warn;
use super::{DirectoryFacts, Findings, Guard};

/// The file that says to which node the data in a directory belongs.
pub fn identity_file(role: Role) -> &'static str {
    match role {
        Role::ZooKeeper => "myid",
        Role::Controller | Role::Kafka => "meta.properties",
    }
}

/// Checks whether the data belongs to this node.
pub(super) fn identity(plan: &Plan, role: Role, facts: &DirectoryFacts, found: &mut Findings) {
    let file = facts.path.join(identity_file(role)).display().to_string();
    let bytes = match &facts.identity {
        Ok(None) => return,
        Ok(Some(bytes)) => bytes,
        Err(reason) => {
            let remedy = format!("change its owner: chown {} {file}", plan.facts.user);
            return found.0.push(Guard::IdentityUnreadable.holds(
                role,
                format!("cannot read {file}: {reason}"),
                remedy,
            ));
        }
    };
    if is_blank(bytes) {
        let text = format!("{file} is empty, probably because the disk was full; the next start writes it again");
        found.add(Warn, "identity-empty", text, "check whether the disk is full (df)");
    } else if let Some((guard, text, remedy)) = wrong_identity(plan, role, facts.key, &file, bytes) {
        found.0.push(guard.holds(role, text, remedy));
    }
}

/// Guard, text and remedy if the identity file does not belong to this node, or is incomplete.
fn wrong_identity(plan: &Plan, role: Role, key: &str, file: &str, bytes: &[u8]) -> Option<(Guard, String, String)> {
    let config = plan.config_of(role);
    let (node, cluster) = (config.this_node(), config.cluster_id());
    let id = match role {
        Role::ZooKeeper => return wrong_myid(node, file, bytes),
        Role::Controller => node.controller,
        Role::Kafka => node.broker.0,
    };
    let meta = properties::parse(bytes);
    let cluster_id = value(&meta, "cluster.id");
    let value = |key| value(&meta, key).map(printable);
    let damaged = || {
        let text = format!(
            "{file} is damaged: the line with its version, broker.id or node.id is missing, so Kafka does not start"
        );
        let next = match role {
            Role::Controller => "then kafka-node check says how to start the controller without its data",
            Role::ZooKeeper | Role::Kafka => "the next start writes it again",
        };
        (Guard::IdentityDamaged, text, format!("mv {file} {file}.damaged; {next}"))
    };
    let is_kraft = value("node.id").is_some();
    let Some(found) = value("node.id").or(value("broker.id")) else { return Some(damaged()) };
    // A broker that migrated keeps its file.
    let chosen = plan.facts.kafka.chosen.as_ref().and_then(|chosen| chosen.migration.as_ref());
    let migrated = chosen.is_some_and(|migration| {
        migration.phase >= MigrationPhase::Brokers && value("cluster.id") == Some(migration.cluster.clone())
    });
    Some(match (is_kraft || migrated, cluster) {
        (true, None) => (
            Guard::IdentityKraft,
            format!("{file} has node.id={found}: the directory was formatted for KRaft, but the configuration is for ZooKeeper (no [cluster] id)"),
            format!("if this cluster uses KRaft, set [cluster] id to the cluster.id in that file; otherwise set {key} to directories of a broker that runs with ZooKeeper, or to empty ones"),
        ),
        (false, Some(_)) => (
            Guard::IdentityKraft,
            format!("{file} has no node.id: the directory belongs to a broker in ZooKeeper mode, but the configuration is for KRaft ([cluster] id is set)"),
            "if this cluster has migrated from ZooKeeper, start this node while the others run: it then learns that from them; \
             otherwise remove [cluster] id (kafka-node upgrade can migrate the cluster later)"
                .to_owned(),
        ),
        (true, Some(_)) | (false, None) if found.trim().parse() != Ok(id) => {
            let name = if is_kraft { "node.id" } else { "broker.id" };
            let remedy = format!(
                "the data belongs to another node, or the id in [[node]] was changed: set {key} to the directory of this node, or correct the id in \
                 [[node]]"
            );
            (Guard::IdentityBroker, format!("{file} has {name}={found}, but [[node]] {} has {name}={id}", node.name), remedy)
        }
        (true, Some(configured)) => {
            let found = value("cluster.id").unwrap_or_default();
            let remedy = format!(
                "the data belongs to another cluster: set {key} to a directory of this cluster, or correct [cluster] id"
            );
            let text = format!("{file} has cluster.id={found}, but [cluster] id is {configured}");
            return (cluster_id != Some(configured)).then_some((Guard::IdentityCluster, text, remedy));
        }
        // `BrokerMetadataCheckpoint.read` of Kafka 2.6 requires the version.
        (false, None) => return value("version").is_none().then(damaged),
    })
}

fn wrong_myid(node: &Node, file: &str, bytes: &[u8]) -> Option<(Guard, String, String)> {
    // The file contains one number as text, which ZooKeeper trims.
    let found = String::from_utf8_lossy(bytes);
    let found = found.trim();
    let text =
        format!("{file} contains \"{}\", but [[node]] {} has id = {}", printable(found), node.name, node.my_id.0);
    let remedy = "the data belongs to another ZooKeeper server, or the id in [[node]] was changed: set [zookeeper] data_dir to the directory of \
                  this node, or correct the id in [[node]]; kafka-node never changes an existing myid";
    (found.parse() != Ok(node.my_id.0)).then(|| (Guard::IdentityMyid, text, remedy.to_owned()))
}

/// The beginning of a value from a file, without control characters.
fn printable(text: &str) -> String {
    text.chars().take(30).map(|c| if c.is_control() { '?' } else { c }).collect()
}

/// Whether the file is empty or has only the zeros that a power failure leaves. Then there is nothing to lose.
pub fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0 || byte.is_ascii_whitespace())
}

fn value<'a>(properties: &'a [(String, String)], key: &str) -> Option<&'a str> {
    // If a key occurs twice, Java uses the last value.
    properties.iter().rev().find(|(k, _)| k == key).map(|(_, value)| value.as_str())
}

/// Finds log directories that belong to different clusters. The broker would refuse them with a stack trace, even if
/// only one of them has no `cluster.id` (`KafkaServer.getBrokerMetadataAndOfflineDirs`, 2.6).
pub(super) fn clusters<'a>(directories: impl Iterator<Item = &'a DirectoryFacts>, found: &mut Findings) {
    let cluster = |facts: &'a DirectoryFacts| {
        let meta = properties::parse(facts.identity.as_ref().ok()?.as_ref().filter(|bytes| !is_blank(bytes))?);
        Some((facts.path.clone(), value(&meta, "cluster.id").unwrap_or("none").to_owned()))
    };
    let cluster_ids: Vec<_> = directories.filter_map(cluster).collect();
    let Some((path, first)) = cluster_ids.first() else { return };
    if let Some((other, id)) = cluster_ids.iter().find(|(_, id)| id != first) {
        let (path, other) = (path.display(), other.display());
        let text = format!(
            "the log directories belong to different clusters: meta.properties has cluster.id={first} in {path}, but {id} in {other}"
        );
        let remedy = "one of the disks comes from another cluster: remove its directory from [kafka] log_dirs";
        found.0.push(Guard::IdentityCluster.holds(Role::Kafka, text, remedy));
    }
}
