//! What is special about a migration from ZooKeeper to KRaft: whether it can begin at all, what is checked before each stage, and a copy of ZooKeeper's
//! data from that moment.
//!
//! Effects: ZooKeeper, brokers, controllers, files in `state_dir`.

use std::fs;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::client::connection::dial::{self, NoConnection};
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::host::bridge_version;
use crate::model::MigrationPhase;
use crate::upgrade::kraft::{inventory, proofs};
use crate::upgrade::stages::document::Upgrade;
use crate::upgrade::stages::release_check::CheckAnswer;
use crate::upgrade::stages::stage::{MigrationPath, Stage, UNREADABLE_OFFSETS, oldest_return};

use super::Exit;
use super::common::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, fail, print};
use super::release_check::{ask_nodes, obstacles, refuse};

/// The JVM options with which a broker can log in to ZooKeeper.
const LOGINS: [&str; 2] = ["-Djava.security.auth.login.config=", "-Dzookeeper."];
/// Time limit for a port on another node.
const PORT: Duration = Duration::from_secs(3);
/// The directory in `state_dir` with copies of ZooKeeper's data. Only the user of the service can read them, because they contain credentials.
const COPIES: &str = "zookeeper-copies";
/// Time limit for a copy, which takes three requests for each partition.
const COPY_LIMIT: Duration = Duration::from_secs(300);
const PRIVATE: u32 = 0o600;
const KEPT: Duration = Duration::from_secs(30 * 86_400);

/// Why an operator cannot return from a migration.
pub(super) const NO_WAY_BACK: &str = "there is no way back to ZooKeeper any more, because the migration has begun a step that cannot be undone\n  help: continue the migration: kafka-node upgrade --to VERSION (Kafka 4.0 or later)";

/// The upgrade from ZooKeeper to a release without it, if every node can run that release and the one in between. `last` is the last upgrade.
pub(super) async fn plan_migration(
    config: &Config,
    store: &Store,
    to: &str,
    soak: Duration,
    fast: bool,
    last: Option<&Upgrade>,
) -> Result<Upgrade, Exit> {
    let (bridge, cluster) = way(config, to).await?;
    let answers = ask_nodes(config, store, &bridge, None).await?;
    same_way(&answers)?;
    // A node that has stopped ZooKeeper does not need the release in between any more.
    let needs_bridge = |answer: &CheckAnswer| answer.runs.phase() < Some(MigrationPhase::Done);
    refuse(&bridge, &obstacles(&answers.iter().filter(|answer| needs_bridge(answer)).cloned().collect::<Vec<_>>()))?;
    refuse(to, &obstacles(&ask_nodes(config, store, to, Some(&cluster)).await?))?;
    let nodes = answers.into_iter().map(|answer| (answer.node, answer.runs)).collect();
    let upgrade =
        Upgrade::migrate(MigrationPath { kafka: to, bridge: &bridge, cluster: &cluster, fast }, nodes, soak.as_secs());
    Ok(Upgrade { leaves_zookeeper: last.is_some_and(|last| last.leaves_zookeeper), ..upgrade })
}

/// The way back to ZooKeeper from the middle of a migration, if there is one. `undone` is the upgrade that an operator wants to undo.
pub(super) fn plan_withdrawal(
    store: &Store,
    to: &str,
    answers: Vec<CheckAnswer>,
    undone: Option<&Upgrade>,
) -> Result<Upgrade, Exit> {
    let Some(undone) = undone else {
        let help = "continue the migration: kafka-node upgrade --to VERSION (Kafka 4.0 or later); or return to ZooKeeper: kafka-node upgrade --back";
        return Err(fail(
            Exit::No,
            &format!("the cluster is in the middle of its migration from ZooKeeper to KRaft\n  help: {help}"),
        ));
    };
    // Nodes that use ZooKeeper again could not read documents that are in the topic.
    if undone.leaves_zookeeper || store.has_moved() {
        return Err(fail(Exit::No, NO_WAY_BACK));
    }
    same_way(&answers)?;
    let obstacles = obstacles(&answers);
    let oldest = oldest_return(&undone.from, answers.iter().map(|answer| &answer.runs));
    if let Some(oldest) = &oldest {
        print(&format!("note: the way back ends at Kafka {}, not {to}: {UNREADABLE_OFFSETS}", oldest.kafka));
    }
    let nodes = answers.into_iter().map(|answer| (answer.node, answer.runs)).collect();
    let upgrade = Upgrade::withdraw(oldest.unwrap_or_else(|| undone.from.clone()), nodes, 0);
    let upgrade = upgrade.ok_or_else(|| fail(Exit::No, NO_WAY_BACK))?;
    refuse(to, &obstacles).map(|()| upgrade)
}

/// Fails if a node has lost its place in the migration: two nodes are never more than one phase apart.
fn same_way(answers: &[CheckAnswer]) -> Result<(), Exit> {
    let most = answers.iter().map(|answer| answer.runs.phase()).max().flatten();
    let Some(lost) = answers.iter().find(|answer| answer.runs.phase().is_none()) else { return Ok(()) };
    if most < Some(MigrationPhase::Copying) {
        return Ok(());
    }
    let node = &lost.node;
    let help = format!(
        "copy the file \"release\", which records the phase of the migration, from [paths] state_dir of another node to {node}; \
         then run on {node}: systemctl restart kafka-node"
    );
    let reason = "does not know that the cluster is migrating from ZooKeeper; was its machine replaced?";
    Err(fail(Exit::No, &format!("{node} {reason}\n  help: {help}")))
}

/// The release between the present one and `to`, and the id of the cluster.
async fn way(config: &Config, to: &str) -> Result<(String, String), Exit> {
    if config.ensemble.is_external {
        let reason = "kafka-node cannot migrate a cluster whose ZooKeeper runs elsewhere ([zookeeper] connect)";
        return Err(fail(Exit::No, &format!("cannot upgrade to Kafka {to}: {reason}; stay on Kafka 3.9 or older")));
    }
    let Some(bridge) = bridge_version(config) else {
        let help = "unpack Kafka 3.9 on every node, as root: kafka-node setup --kafka kafka_2.13-3.9.1.tgz";
        let reason = "only Kafka 3.9 can migrate from ZooKeeper, but Kafka 3.9 is not unpacked on this node";
        return Err(fail(Exit::No, &format!("cannot upgrade to Kafka {to}: {reason}\n  help: {help}")));
    };
    let cluster = match config.with_controllers().and_then(|config| config.cluster_id().map(str::to_owned)) {
        Some(cluster) => Ok(cluster),
        None => proofs::cluster_id(config, REQUEST_TIMEOUT).await,
    };
    let cluster = cluster.map_err(|error| fail(Exit::Unavailable, &error))?;
    // Later the controllers have all data, and ZooKeeper may have no quorum any more.
    if config.uses_zookeeper() {
        let checked = proofs::can_be_copied(config, CLUSTER_TIMEOUT).await;
        checked.map_err(|error| fail(Exit::No, &format!("cannot upgrade to Kafka {to}: {error}")))?;
    }
    Ok((bridge, cluster))
}

/// Settings with which the migration has not been tested. `after` is the configuration after the migration, which has no ZooKeeper any more.
pub(super) fn untested(after: &Config) -> Vec<String> {
    let node = after.this_node();
    // The controllers have neither the broker's login for ZooKeeper nor its certificates. `[kafka.properties]` for ZooKeeper are refused before.
    let login = after.kafka.jvm_options.iter().find(|option| LOGINS.iter().any(|of| option.text.starts_with(of)));
    let login = login.map(|it| {
        format!("{}: the JVM option on this line can make the broker authenticate to ZooKeeper, and kafka-node cannot migrate such a cluster to KRaft yet; remove the option if the broker does not need it, or stay on Kafka 3.9 or older", it.place)
    });
    let authorizer = node.properties.iter().find(|property| property.key == "authorizer.class.name");
    let authorizer = authorizer.map(|property| {
        format!("{}: the brokers have an authorizer, and kafka-node cannot migrate such a cluster to KRaft yet; stay on Kafka 3.9 or older", property.place)
    });
    let secure = node.listeners.iter().find(|listener| listener.between_brokers && listener.protocol != "PLAINTEXT");
    let secure = secure.map(|listener| {
        let (name, protocol) = (&listener.name, &listener.protocol);
        format!(
            "listener {name}: the brokers use {protocol} between each other, and kafka-node cannot migrate such a cluster to KRaft yet; stay on Kafka 3.9 or older"
        )
    });
    authorizer.into_iter().chain(secure).chain(login).collect()
}

/// The other nodes whose port for controllers cannot be reached from here. No process listens there yet, so a refused connection is a good answer.
pub(super) async fn unreachable_controllers(config: &Config) -> Vec<String> {
    let (this, port) = (config.this_node(), config.controller.port);
    let mut problems = Vec::new();
    for node in config.nodes.iter().filter(|node| node.roles.member() && node.name != this.name) {
        let address = format!("{}:{port}", node.address);
        let answer = timeout(PORT, dial::connect(&address)).await;
        if !matches!(answer, Ok(Ok(_) | Err(NoConnection::Refused))) {
            let name = &node.name;
            problems.push(format!(
                "cannot reach {address}, where the KRaft controller of {name} will listen; \
                 open this port in the firewall. For firewalld, run on {name} as root: kafka-node setup"
            ));
        }
    }
    problems
}

/// Checks what must be true before the next stage of a migration, and keeps a copy of ZooKeeper's data. Later it would be too late: a broker that starts
/// without ZooKeeper before the metadata was copied renames all its replicas, and a broker that still uses ZooKeeper after the end of the migration
/// receives no change any more.
pub(super) async fn may_begin(config: &Config, upgrade: &Upgrade) -> Result<(), String> {
    let Some(stage) = upgrade.stages.get(upgrade.done) else { return Ok(()) };
    if !matches!(stage, Stage::Migration(_) | Stage::Documents) {
        return Ok(());
    }
    let check = async |phase| proofs::check(config, phase, CLUSTER_TIMEOUT).await;
    let phases = || upgrade.nodes.iter().map(|node| node.runs.phase());
    let checked = match stage.phase() {
        // No controller of this attempt runs yet.
        Some(MigrationPhase::Copying) if phases().all(|phase| phase == Some(MigrationPhase::Enabled)) => {
            begin_attempt(config).await
        }
        // An operator may have ended the way back before a broker became the controller again. A broker that restarts needs one.
        Some(MigrationPhase::Enabled) | None
            if *stage != Stage::Documents && phases().any(|phase| phase == Some(MigrationPhase::Withdrawn)) =>
        {
            proofs::clear(config, REQUEST_TIMEOUT).await
        }
        Some(MigrationPhase::Brokers) => check(MigrationPhase::Copying).await,
        Some(MigrationPhase::Finalized) => check(MigrationPhase::Brokers).await,
        Some(MigrationPhase::Done) => check(MigrationPhase::Finalized).await,
        None if *stage == Stage::Documents => match check(MigrationPhase::Brokers).await {
            Ok(()) => inventory::compare(config, CLUSTER_TIMEOUT).await,
            missing => missing,
        },
        Some(MigrationPhase::Withdrawn | MigrationPhase::Enabled | MigrationPhase::Copying) | None => Ok(()),
    };
    checked.map_err(|missing| format!("cannot start the step \"{stage}\": {missing}"))?;
    match config.with_zookeeper() {
        Some(_) => keep_copy(config, &upgrade.roll_id()).await,
        None => Ok(()),
    }
}

/// Makes sure that the new controllers find nothing of an earlier attempt.
async fn begin_attempt(config: &Config) -> Result<(), String> {
    proofs::check(config, MigrationPhase::Enabled, CLUSTER_TIMEOUT).await?;
    proofs::none_runs(config).await?;
    proofs::clear(config, REQUEST_TIMEOUT).await
}

/// Removes copies of ZooKeeper's data that are older than [`KEPT`]. If one cannot be removed, the next start tries again.
pub(super) fn delete_old_zookeeper_copies(config: &Config) {
    let copies = fs::read_dir(config.paths.state_dir.join(COPIES)).into_iter().flatten().flatten();
    let is_old = |copy: &fs::DirEntry| {
        let written = copy.metadata().and_then(|meta| meta.modified()).ok();
        written.and_then(|at| at.elapsed().ok()).is_some_and(|age| age > KEPT)
    };
    copies.filter(is_old).for_each(|copy| drop(fs::remove_file(copy.path())));
}

/// Writes a copy of ZooKeeper's data to `state_dir`.
async fn keep_copy(config: &Config, stage: &str) -> Result<(), String> {
    let copy = inventory::copy(config, COPY_LIMIT).await?;
    let directory = config.paths.state_dir.join(COPIES);
    // One file for each stage: a stage that cannot begin is tried again every few seconds.
    let path = directory.join(format!("{stage}.json"));
    let write = move || {
        fs::create_dir_all(&directory)?;
        write_whole(&path, copy.as_bytes(), PRIVATE, Durability::PowerCut)
    };
    let written = spawn_blocking(write).await.map_err(|error| error.to_string())?;
    written.map_err(|error| {
        format!("cannot save a copy of ZooKeeper's data in the directory {COPIES} of [paths] state_dir: {error}")
    })
}
