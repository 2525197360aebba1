//! The stages of an upgrade of Kafka: what each of them changes on a node, and which of them lead from one release to
//! another.
//!
//! Most stages are a rolling restart in which each node changes its release or its inter-broker protocol. The stages
//! follow from what the nodes run now. So the way back, and the continuation of an aborted upgrade, are upgrades like
//! any other.
//!
//! # Invariants
//! - No broker uses a protocol that another broker does not support: the protocol is raised after, and lowered before,
//!   the change of the release.
//! - In the migration from ZooKeeper to KRaft, two nodes are never more than one phase apart.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::{Migration, MigrationPhase, Release, RollVerb, Version};
use crate::plan::features::{UNREADABLE_OFFSETS, reads_offsets_of_kafka_4};
use crate::plan::inter_broker::{ClusterProtocol, InterBroker, has_roll_stall};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// Each node restarts with this release. Its protocol is the one that the cluster already uses.
    Release(Release),
    /// Each broker restarts with this inter-broker protocol.
    Protocol(String),
    /// Each node enters this phase of the migration from ZooKeeper to KRaft, or returns to it. Without a phase, the
    /// node leaves the migration.
    Migration(Release),
    /// One node moves the documents that the nodes share from ZooKeeper to a topic. No node restarts. From here on
    /// there is no way back to ZooKeeper.
    Documents,
    /// One request raises the features of a cluster without ZooKeeper to those of this release. No node restarts.
    Features(String),
}

impl Stage {
    /// What a node that runs `runs` will run after this stage.
    pub fn after(&self, runs: &Release) -> Release {
        let protocol = |new: &Option<String>| runs.protocol.as_ref().and(new.clone());
        match self {
            Stage::Release(new) if new.kafka == runs.kafka => runs.clone(),
            Stage::Release(new) => {
                Release { kafka: new.kafka.clone(), protocol: protocol(&new.protocol), ..runs.clone() }
            }
            Stage::Protocol(new) => Release { protocol: protocol(&Some(new.clone())), ..runs.clone() },
            Stage::Migration(new) => new.clone(),
            Stage::Documents | Stage::Features(_) => runs.clone(),
        }
    }

    /// The phase of the migration that this stage leads to; `None` for other stages, and for the return to a broker
    /// that knows of no migration.
    pub fn phase(&self) -> Option<MigrationPhase> {
        match self {
            Stage::Migration(release) => release.phase(),
            Stage::Release(_) | Stage::Protocol(_) | Stage::Documents | Stage::Features(_) => None,
        }
    }

    /// How a node that runs `runs` enters this stage. If only a controller starts or restarts, the broker keeps
    /// running.
    pub fn verb(&self, runs: &Release) -> RollVerb {
        let keeps_broker = runs.phase() < self.phase() && self.after(runs).kafka == runs.kafka;
        match self.phase() {
            Some(MigrationPhase::Copying | MigrationPhase::Finalized | MigrationPhase::Done) if keeps_broker => {
                RollVerb::Reload
            }
            Some(MigrationPhase::Withdrawn) => RollVerb::Reload,
            Some(_) | None => RollVerb::Restart,
        }
    }

    /// What proves that the stage is complete.
    pub fn proof(&self) -> &'static str {
        match self {
            Stage::Release(_) => {
                "all replicas are in sync and all brokers report the API versions of this Kafka release"
            }
            Stage::Protocol(_) => "all replicas are in sync and all brokers report this inter-broker protocol",
            Stage::Documents => "each node reads the maintenance lock and this plan from the topic",
            Stage::Features(_) => "a broker reports the new feature levels",
            Stage::Migration(_) => match self.phase() {
                None => "all replicas are in sync and all brokers report this inter-broker protocol",
                Some(MigrationPhase::Withdrawn) => {
                    "no KRaft controller responds, and a broker is the active controller again"
                }
                Some(MigrationPhase::Enabled) => {
                    "all replicas are in sync and all brokers report that they are ready to migrate"
                }
                Some(MigrationPhase::Copying) => {
                    "the controllers have copied all metadata from ZooKeeper and know all brokers"
                }
                Some(MigrationPhase::Brokers) => {
                    "all replicas are in sync and all brokers report a metadata.version, so they use the controllers"
                }
                Some(MigrationPhase::Finalized) => "no controller reports that a migration is in progress",
                Some(MigrationPhase::Done) => {
                    "all replicas are in sync and all other controllers follow the active controller"
                }
            },
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stage::Release(release) => write!(f, "restart each node with {release}"),
            Stage::Protocol(protocol) => write!(f, "restart each broker with inter-broker protocol {protocol}"),
            Stage::Documents => f.write_str("move the maintenance lock and this plan from ZooKeeper to a Kafka topic"),
            Stage::Features(kafka) => {
                write!(f, "raise metadata.version and the other feature levels to those of Kafka {kafka}")
            }
            Stage::Migration(release) => match (self.phase(), release) {
                (None, release) => write!(f, "restart each broker with {release}"),
                (Some(MigrationPhase::Withdrawn), _) => f.write_str("stop all controllers at the same time"),
                (Some(MigrationPhase::Enabled), Release { protocol, .. }) => {
                    let protocol = protocol.as_deref().unwrap_or_default();
                    write!(
                        f,
                        "restart each broker with inter-broker protocol {protocol}, so that it is ready to migrate"
                    )
                }
                (Some(MigrationPhase::Copying), _) => f.write_str(
                    "run a KRaft controller next to ZooKeeper on each node, while the brokers run in ZooKeeper mode",
                ),
                (Some(MigrationPhase::Brokers), Release { kafka, .. }) if release.bridge().is_some() => {
                    write!(f, "restart each broker with Kafka {kafka}, which uses the controllers instead of ZooKeeper")
                }
                (Some(MigrationPhase::Brokers), _) => {
                    f.write_str("restart each broker, which then uses the controllers instead of ZooKeeper")
                }
                (Some(MigrationPhase::Finalized), _) => {
                    f.write_str("restart each controller without its connection to ZooKeeper")
                }
                (Some(MigrationPhase::Done), Release { kafka, .. }) => {
                    write!(
                        f,
                        "stop ZooKeeper on each node, and restart each controller and broker that does not run Kafka {kafka} yet"
                    )
                }
            },
        }
    }
}

/// The release that an operator asked for, with the protocol that its brokers will use.
pub fn target(kafka: &str, nodes: &[Release]) -> Release {
    let used = nodes.iter().filter_map(|runs| InterBroker::read(runs.protocol.as_deref()?)).min();
    let own = used.as_ref().and_then(|_| ClusterProtocol::default().for_release(kafka));
    let protocol = if nodes.iter().any(|runs| Version::of(&runs.kafka) > Version::of(kafka)) {
        used.min(own)
    } else if has_roll_stall(kafka) {
        used // with this release a newer protocol does more harm than good
    } else {
        own.max(used)
    };
    let migration = nodes.first().and_then(|runs| runs.migration.clone());
    Release { kafka: kafka.to_owned(), protocol: protocol.map(|protocol| protocol.to_string()), migration }
}

/// The stages from what the nodes run to `to`, in a cluster that does not migrate.
pub fn stages(nodes: &[Release], to: &Release, raises_features: bool) -> Vec<Stage> {
    let read = |release: &Release| InterBroker::read(release.protocol.as_deref()?);
    let (mut used, goal): (Vec<InterBroker>, _) = (nodes.iter().filter_map(read).collect(), read(to));
    let mut stages = Vec::new();
    let supported = InterBroker::read(&to.kafka);
    if let Some(goal) = &goal
        && used.iter().any(|used| Some(used) > supported.as_ref())
    {
        stages.push(Stage::Protocol(goal.to_string()));
        used = vec![goal.clone()];
    }
    if nodes.iter().any(|runs| runs.kafka != to.kafka) {
        let protocol = used.iter().min().map(InterBroker::to_string);
        stages.push(Stage::Release(Release { kafka: to.kafka.clone(), protocol, migration: None }));
    }
    if let Some(goal) = goal.filter(|goal| used.iter().any(|used| used != goal)) {
        stages.push(Stage::Protocol(goal.to_string()));
    }
    if raises_features {
        stages.push(Stage::Features(to.kafka.clone()));
    }
    stages
}

/// The way from ZooKeeper to KRaft.
#[derive(Clone, Copy, Debug)]
pub struct MigrationPath<'a> {
    /// The version of Kafka at the end.
    pub kafka: &'a str,
    /// The version of Kafka in between, which supports both ZooKeeper and KRaft.
    pub bridge: &'a str,
    /// The id of the cluster.
    pub cluster: &'a str,
    /// Each broker leaves ZooKeeper and changes to `broker` in the same restart.
    pub fast: bool,
}

/// The stages from what the nodes run to the end of `path`.
pub fn migration(nodes: &[Release], path: MigrationPath<'_>) -> Vec<Stage> {
    let MigrationPath { kafka, bridge, cluster, fast } = path;
    // After an aborted attempt, brokers that already run the new release keep it.
    let fast = fast || nodes.iter().any(|runs| runs.bridge().is_some());
    let protocol = InterBroker::read(bridge).map(|protocol| protocol.to_string());
    let reached = nodes.iter().map(Release::phase).min().flatten();
    let mut stages = Vec::new();
    if reached.is_none() && nodes.iter().any(|runs| runs.kafka != bridge) {
        let used = nodes.iter().filter_map(|runs| InterBroker::read(runs.protocol.as_deref()?)).min();
        let protocol = used.map(|used| used.to_string());
        stages.push(Stage::Release(Release { kafka: bridge.to_owned(), protocol, migration: None }));
    }
    let stage = |phase: MigrationPhase| {
        let broker_is_ahead = fast && matches!(phase, MigrationPhase::Brokers | MigrationPhase::Finalized);
        Stage::Migration(Release {
            kafka: if broker_is_ahead || phase == MigrationPhase::Done { kafka } else { bridge }.to_owned(),
            protocol: protocol.clone().filter(|_| phase <= MigrationPhase::Copying),
            migration: Some(Migration {
                phase,
                cluster: cluster.to_owned(),
                bridge: broker_is_ahead.then(|| bridge.to_owned()),
            }),
        })
    };
    // Some nodes have stopped their controller, and others have not. No broker may restart until the cluster has a
    // controller again.
    if reached == Some(MigrationPhase::Withdrawn) && nodes.iter().any(|it| it.phase() >= Some(MigrationPhase::Copying))
    {
        stages.push(stage(MigrationPhase::Withdrawn));
    }
    for next in MigrationPhase::ALL.into_iter().filter(|it| *it > MigrationPhase::Withdrawn && Some(*it) > reached) {
        if next == MigrationPhase::Finalized {
            stages.push(Stage::Documents);
        }
        stages.push(stage(next));
    }
    stages.push(Stage::Features(kafka.to_owned()));
    stages
}

/// The release that the way back from a migration leads to instead of `from`, if a broker among `nodes` is ahead of its
/// quorum members.
pub fn oldest_return<'a>(from: &Release, mut nodes: impl Iterator<Item = &'a Release>) -> Option<Release> {
    return_to_bridge(from, nodes.find_map(Release::bridge)?)
}

/// The `bridge` release with ZooKeeper, if `from` cannot read the consumer offsets of Kafka 4.
pub fn return_to_bridge(from: &Release, bridge: &str) -> Option<Release> {
    let protocol = InterBroker::read(bridge).map(|protocol| protocol.to_string());
    (!reads_offsets_of_kafka_4(&from.kafka)).then(|| Release { kafka: bridge.to_owned(), protocol, migration: None })
}

/// What a plan with these stages must add about its way back to `from`; empty if nothing.
pub(crate) fn return_limit(from: &Release, stages: &[Stage]) -> String {
    let releases = stages.iter().filter_map(|stage| if let Stage::Migration(to) = stage { Some(to) } else { None });
    let limit = |oldest: Release| {
        format!(". Once a broker has run Kafka 4, it returns only to Kafka {}: {UNREADABLE_OFFSETS}", oldest.kafka)
    };
    oldest_return(from, releases).map(limit).unwrap_or_default()
}

/// The stages back from a migration that is in progress to `to`, which uses ZooKeeper; `None` if there is no way back
/// any more.
pub fn withdrawal(nodes: &[Release], to: &Release) -> Option<Vec<Stage>> {
    let farthest = nodes.iter().max_by_key(|runs| runs.phase())?;
    let Migration { phase: reached, cluster, .. } = farthest.migration.clone()?;
    if reached >= MigrationPhase::Finalized {
        return None;
    }
    let bridge = farthest.of_quorum_members();
    let protocol = InterBroker::read(bridge).map(|protocol| protocol.to_string());
    let stage = |phase| {
        let migration = Some(Migration { phase, cluster: cluster.clone(), bridge: None });
        Stage::Migration(Release { kafka: bridge.to_owned(), protocol: protocol.clone(), migration })
    };
    let mut stages = Vec::new();
    if reached >= MigrationPhase::Brokers {
        stages.push(stage(MigrationPhase::Copying));
    }
    if reached >= MigrationPhase::Copying {
        stages.push(stage(MigrationPhase::Withdrawn));
    }
    stages.push(Stage::Migration(Release { kafka: bridge.to_owned(), ..to.clone() }));
    if to.kafka != bridge {
        stages.push(Stage::Release(to.clone()));
    }
    Some(stages)
}
