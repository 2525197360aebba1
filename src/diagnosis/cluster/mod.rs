//! Reads the state of all configured nodes and the shared documents, for `kafka-node status --cluster` and the web
//! page. `health` makes an observation of the result, and `json` renders it.
//!
//! Effects: queries the quorum members, a broker and the other nodes.

mod health;
mod json;
mod plain;

use std::time::Duration;

use crate::apply::document::{ApplyDoc, Change};
use crate::assessment::PartitionCount;
use crate::assessment::shortages::{self, NodeShortage};
use crate::checks::Finding;
use crate::client::zookeeper::znode::{LOCK, ROLL};
use crate::cluster::documents::identity::wall_clock;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::documents::presence::{OnlineNode, differing_clocks};
use crate::cluster::documents::procedure::stopped_work;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::safety::plain::Supervision;
use crate::cluster::safety::snapshot::quick::{self, QuickSnapshot};
use crate::cluster::safety::verdict::{ClusterSnapshot, MemberState};
use crate::cluster::store::last_known::LastPresences;
use crate::cluster::store::{Procedure, Store, StoreError};
use crate::config::{Config, Node};
use crate::model::{ActionOff, PartitionSeen, Role, StoppedWork, WatchdogOff};
use crate::report::peers;
use crate::report::status::StatusReport;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::upgrade::work::features::for_way_back;

pub(crate) use health::{UNREAD, state};

/// The results of all queries.
pub(crate) struct ClusterStatus<'a> {
    pub config: &'a Config,
    supervision: Supervision,
    pub view: ClusterSnapshot,
    pub online_nodes: Result<Vec<Result<OnlineNode, String>>, StoreError>,
    last_known: Vec<OnlineNode>,
    /// Whether it could be read which brokers are registered.
    knows_brokers: bool,
    pub lock: Result<LockDoc, StoreError>,
    pub roll: Result<Option<RollDoc>, StoreError>,
    pub upgrade: Result<UpgradeDoc, StoreError>,
    upgrade_findings: Vec<Finding>,
    pub apply: Result<ApplyDoc, StoreError>,
    pub watchdog: Result<Option<WatchdogOff>, StoreError>,
    /// What `actions report --cluster` has switched.
    pub actions_off: Vec<ActionOff>,
    pub partitions: PartitionCount,
    /// The wall clock after the queries.
    pub now: String,
    /// What each node reports over HTTP; empty without `--json` or `--resources`.
    pub reports: Vec<Option<StatusReport>>,
    /// What this node's supervisor says, if the caller has asked it.
    pub own_report: Option<StatusReport>,
}

/// Reads the cluster within `limit`, and writes nothing; `with_reports` also asks each node over HTTP.
pub(crate) async fn read<'a>(
    config: &'a Config,
    store: &Store,
    with_reports: bool,
    limit: Duration,
) -> ClusterStatus<'a> {
    read_as(config, store, Supervision::KafkaNode, with_reports, limit).await
}

/// As [`read`], on a node that may await its takeover.
pub(crate) async fn read_as<'a>(
    config: &'a Config,
    store: &Store,
    supervision: Supervision,
    with_reports: bool,
    limit: Duration,
) -> ClusterStatus<'a> {
    let reports = async { if with_reports { peers::reports(config).await } else { Vec::new() } };
    let (snapshot, reports) = tokio::join!(quick::read(config, store, supervision, limit), reports);
    store.close_quickly().await;
    let QuickSnapshot { view, knows_brokers, shared } = snapshot;
    let partitions = PartitionCount::of(&view).unwrap_or_default();
    let mut upgrade = shared.parsed(UpgradeDoc::PATH, UpgradeDoc::parse);
    if let Ok(UpgradeDoc { upgrade: Some(current), .. }) = &mut upgrade
        && !current.is_over(None)
        && view.unread.is_empty()
        && let Ok(levels) = for_way_back(config, current).await
    {
        *current = current.with_levels(&levels);
    }
    let roll = shared.parsed(ROLL, RollDoc::parse_optional);
    let last_known = shared.presences.as_ref().map(LastPresences::parsed).unwrap_or_default();
    let upgrade_findings = match (&upgrade, &roll) {
        (Ok(doc), Ok(roll)) if view.unread.is_empty() => {
            super::upgrade::findings(config, doc, roll.as_ref(), &last_known).await
        }
        _ => Vec::new(),
    };
    ClusterStatus {
        config,
        supervision,
        knows_brokers,
        watchdog: shared.watchdog_off(),
        actions_off: shared.actions_off(),
        online_nodes: shared.current().map(|it| it.nodes.iter().map(|(_, online)| online.clone()).collect()),
        last_known,
        lock: shared.parsed(LOCK, LockDoc::parse),
        roll,
        upgrade,
        upgrade_findings,
        apply: shared.parsed(ApplyDoc::PATH, ApplyDoc::parse),
        partitions,
        view,
        now: wall_clock(),
        reports,
        own_report: None,
    }
}

impl ClusterStatus<'_> {
    /// The node's presence: the status that its running kafka-node publishes for the other nodes.
    pub(crate) fn presence(&self, node: &Node) -> Option<&OnlineNode> {
        self.online_nodes.iter().flatten().flatten().find(|online| online.node == node.name)
    }

    /// A sentence for each node whose clock differs from those of the others.
    pub(crate) fn clocks(&self) -> Vec<String> {
        differing_clocks(self.online_nodes.iter().flatten().flatten())
    }

    /// What runs out on any node. It is no obstacle.
    pub(crate) fn shortages(&self) -> Vec<NodeShortage> {
        let known = self.config.nodes.iter().filter_map(|node| self.last_presence(node));
        let dated = Vec::from_iter(known.map(|it| (it.node.as_str(), it.dated_shortages())));
        let all = shortages::join(dated.iter().map(|(node, shortages)| (*node, shortages.as_slice())));
        shortages::with_overloads(all, &shortages::brokers(self.config))
    }

    /// As [`ClusterStatus::presence`], but also while no node can publish a new one.
    pub(crate) fn last_presence(&self, node: &Node) -> Option<&OnlineNode> {
        self.last_known.iter().find(|online| online.node == node.name)
    }

    pub(crate) fn member(&self, node: &Node) -> Option<MemberState> {
        self.view.members.iter().find(|member| member.node == node.name).map(|member| member.state)
    }

    pub(crate) fn registered(&self, node: &Node) -> Option<bool> {
        // If the registrations could not be read, the view counts all brokers as registered.
        let registration = self.view.brokers.iter().find(|broker| broker.node == node.name)?;
        self.knows_brokers.then_some(registration.registered)
    }

    /// The number of partitions that the broker leads, and of its replicas that are out of sync.
    pub(crate) fn partitions_of(&self, node: &Node) -> (usize, usize) {
        let partitions = || self.view.topics.iter().flat_map(|topic| &topic.partitions);
        let behind = |it: &&PartitionSeen| it.replicas.contains(&node.broker) && !it.in_sync.contains(&node.broker);
        (partitions().filter(|it| it.leader == Some(node.broker)).count(), partitions().filter(behind).count())
    }

    pub(crate) fn is_controller(&self, node: &Node) -> bool {
        node.roles.has(Role::Kafka) && self.view.controller == Some(node.broker)
    }

    /// The upgrade that is in progress, as text.
    pub(crate) fn upgrade(&self) -> Result<Option<Vec<String>>, &StoreError> {
        let roll = self.roll.as_ref().ok().and_then(Option::as_ref);
        let upgrade = self.upgrade.as_ref()?.upgrade.as_ref().filter(|upgrade| !upgrade.is_over(roll));
        Ok(upgrade.map(|upgrade| upgrade.lines(roll, &self.now)))
    }

    fn stopped_work(&self) -> Option<StoppedWork> {
        let roll = self.roll.as_ref().ok().and_then(Option::as_ref);
        stopped_work(self.upgrade.as_ref().ok(), self.apply.as_ref().ok(), roll)
    }

    /// The change of `apply` that is in progress.
    pub(crate) fn change(&self, roll: Option<&RollDoc>) -> Option<&Change> {
        self.apply.as_ref().ok()?.change.as_ref().filter(|change| change.is_active(roll))
    }
}
