//! `kafka-node status --cluster`: the state of all configured nodes, the maintenance lock and the rolling restart. The
//! web page reads the JSON (`report::cluster`).
//!
//! Effects: queries ZooKeeper, its servers and a broker.

use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::documents::fingerprint::is_same_configuration;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::safety::verdict::{ClusterSnapshot, MemberState, SafetyPolicy, judge};
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store, StoreError};
use crate::config::{Config, Node};
use crate::membership::apply::document::{ApplyDoc, Change};
use crate::model::{Denial, NodeName, PartitionSeen, Role, SafetyMessage, SafetyRemark, Span, WatchdogOff};
use crate::report::peers;
use crate::report::progress::WorkProgress;
use crate::report::status::StatusReport;
use crate::upgrade::stages::document::UpgradeDoc;

use super::common::{Row, now, table, with_store};
use super::display::colour::Colours;
use super::display::repeat::{Obstacle, Reading, wait, watch};
use super::status::StatusArgs;
use super::watchdog::ignores_switch;
use super::{Exit, SourceArgs, reload_running};

const UNREAD: &str = "cannot read a part of the cluster's state";
const HAS_LEFT: &str = "has left: its [[node]] can be deleted";

/// The results of all queries.
struct ClusterStatus<'a> {
    config: &'a Config,
    view: ClusterSnapshot,
    online_nodes: Result<Vec<Result<OnlineNode, String>>, StoreError>,
    lock: Result<LockDoc, StoreError>,
    roll: Result<Option<RollDoc>, StoreError>,
    upgrade: Result<UpgradeDoc, StoreError>,
    apply: Result<ApplyDoc, StoreError>,
    watchdog: Result<Option<WatchdogOff>, StoreError>,
    under_replicated: usize,
    /// Partitions without a leader.
    offline_partitions: usize,
    /// What each node reports over HTTP; empty without `--json`.
    reports: Vec<Option<StatusReport>>,
}

pub(super) fn show(mut config: Config, source: &SourceArgs, args: StatusArgs) -> Exit {
    let mut next = || {
        let reading = reading(&config, args);
        // A restart or a migration changes the addresses and the store.
        if let Some(changed) = (args.watch || args.wait.is_some()).then(|| reload_running(source)).flatten() {
            config = changed;
        }
        reading
    };
    match args.wait {
        Some(limit) => wait(limit, next).print(),
        None if args.watch => watch(args.json, next),
        None => next().print(),
    }
}

fn reading(config: &Config, args: StatusArgs) -> Reading {
    let (mut output, mut errors, mut obstacles) = (String::new(), Vec::new(), None);
    let exit = with_store(config, async |store| {
        let status = read(config, store, args.json, CLUSTER_TIMEOUT).await;
        output = match (args.json, args.watch) {
            (true, true) => status.json().to_string(),
            (true, false) => format!("{:#}", status.json()),
            (false, _) => status.text(Colours::of_stdout()),
        };
        errors.extend(status.view.unread.iter().map(|it| format!("{UNREAD}: {it}")));
        obstacles = Some(status.obstacles());
        status.exit()
    });
    Reading { exit, output, errors, obstacles: obstacles.unwrap_or_else(|| vec![Obstacle::new("", UNREAD)]) }
}

/// What `--json` prints, read within `limit`.
pub(super) async fn json(config: &Config, store: &Store, limit: Duration) -> String {
    format!("{:#}", read(config, store, true, limit).await.json())
}

async fn read<'a>(config: &'a Config, store: &Store, with_reports: bool, limit: Duration) -> ClusterStatus<'a> {
    let reports = async { if with_reports { peers::reports(config).await } else { Vec::new() } };
    let (view, online_nodes, lock, roll, upgrade, apply, watchdog, reports) = tokio::join!(
        read_snapshot(config, limit),
        store.presences(REQUEST_TIMEOUT),
        store.read_lock(REQUEST_TIMEOUT),
        store.read_roll(REQUEST_TIMEOUT),
        store.read::<UpgradeDoc>(REQUEST_TIMEOUT),
        store.read::<ApplyDoc>(REQUEST_TIMEOUT),
        store.read_watchdog(REQUEST_TIMEOUT),
        reports
    );
    let partitions = || view.topics.iter().flat_map(|topic| &topic.partitions);
    let under_replicated =
        partitions().filter(|it| it.replicas.iter().any(|broker| !it.in_sync.contains(broker))).count();
    let offline_partitions = partitions().filter(|it| it.leader.is_none()).count();
    ClusterStatus {
        config,
        watchdog,
        online_nodes,
        lock,
        roll,
        upgrade,
        apply,
        under_replicated,
        offline_partitions,
        view,
        reports,
    }
}

impl ClusterStatus<'_> {
    fn exit(&self) -> Exit {
        let silent = self.view.members.iter().all(|member| member.state == MemberState::Silent);
        if silent && self.online_nodes.is_err() {
            return Exit::Unavailable;
        }
        if self.obstacles().is_empty() { Exit::Yes } else { Exit::No }
    }

    /// Why the cluster is not healthy; empty if it is.
    fn obstacles(&self) -> Vec<Obstacle> {
        let of_nodes = self.config.nodes.iter().filter_map(|node| {
            let text = format!("{}: {}", node.name, self.obstacle_of(node)?);
            Some(Obstacle::new(&text, &text))
        });
        let mut obstacles: Vec<Obstacle> = of_nodes.collect();
        obstacles.extend(self.view.unread.first().map(|error| Obstacle::new("unread", &format!("{UNREAD}: {error}"))));
        if self.under_replicated + self.offline_partitions > 0 {
            let text =
                format!("partitions: {} under-replicated, {} offline", self.under_replicated, self.offline_partitions);
            obstacles.push(Obstacle::new("partitions", &text));
        }
        obstacles
    }

    fn obstacle_of(&self, node: &Node) -> Option<String> {
        let member = self.member(node).filter(|member| !matches!(member, MemberState::Serving { .. }));
        Some(match self.presence(node) {
            None if self.view.left.contains(&node.name) => return None,
            None if self.online_nodes.is_err() => "its state cannot be read".to_owned(),
            None => "kafka-node is down or unreachable".to_owned(),
            Some(online) if !online.seen.healthy => format!("not healthy: {}", online.seen.status),
            Some(_) if node.roles.has(Role::Kafka) && self.registered(node) != Some(true) => {
                "its broker is not registered".to_owned()
            }
            Some(_) => format!("{}: {}", self.config.quorum(), state(member?)),
        })
    }

    /// The node's presence: the status that its running kafka-node publishes for the other nodes.
    fn presence(&self, node: &Node) -> Option<&OnlineNode> {
        self.online_nodes.iter().flatten().flatten().find(|online| online.node == node.name)
    }

    fn member(&self, node: &Node) -> Option<MemberState> {
        self.view.members.iter().find(|member| member.node == node.name).map(|member| member.state)
    }

    fn registered(&self, node: &Node) -> Option<bool> {
        // If the registrations could not be read, the view counts all brokers as registered.
        let registration = self.view.brokers.iter().find(|broker| broker.node == node.name)?;
        self.online_nodes.is_ok().then_some(registration.registered)
    }

    /// The number of partitions that the broker leads, and of its replicas that are out of sync.
    fn partitions_of(&self, node: &Node) -> (usize, usize) {
        let partitions = || self.view.topics.iter().flat_map(|topic| &topic.partitions);
        let behind = |it: &&PartitionSeen| it.replicas.contains(&node.broker) && !it.in_sync.contains(&node.broker);
        (partitions().filter(|it| it.leader == Some(node.broker)).count(), partitions().filter(behind).count())
    }

    fn is_controller(&self, node: &Node) -> bool {
        node.roles.has(Role::Kafka) && self.view.controller == Some(node.broker)
    }

    fn text(&self, colours: Colours) -> String {
        let mut rows: Vec<Row> = vec![
            [
                "NODE",
                &self.config.quorum().as_str().to_uppercase(),
                "BROKER",
                "LEADERS",
                "OUT OF SYNC",
                "VERSION",
                "CONFIG",
                "FOR",
                "STATE",
                "KAFKA",
            ]
            .map(str::to_owned)
            .to_vec(),
        ];
        rows.extend(self.config.nodes.iter().map(|node| colours.row(self.row(node))));
        let mut text = table(&rows, "");
        let partitions: usize = self.view.topics.iter().map(|topic| topic.partitions.len()).sum();
        text.push_str(&match partitions == 0 && !self.view.unread.is_empty() {
            true => "\npartitions: unknown\n".to_owned(),
            false => format!(
                "\npartitions: {partitions}, {} under-replicated, {} offline\n",
                self.under_replicated, self.offline_partitions
            ),
        });
        if self.config.ensemble.is_external {
            let servers = self.view.members.iter().map(|member| format!("{} {}", member.node, state(member.state)));
            let servers = servers.collect::<Vec<_>>().join(", ");
            text.push_str(&format!(
                "external ZooKeeper servers: {servers} (\"no response\" can also mean that a server does not allow the command srvr)\n"
            ));
        }
        text.push_str(&match &self.lock {
            Ok(lock) if lock.holders.is_empty() => "maintenance lock: free\n".to_owned(),
            Ok(lock) => lock.holders.iter().map(|holder| format!("maintenance lock: {holder}\n")).collect(),
            Err(error) => format!("maintenance lock: cannot be read: {error}\n"),
        });
        match &self.roll {
            Ok(Some(roll)) if !roll.is_over() => {
                text.push_str(&format!("rolling restart: {}\n", roll.labelled_lines(&now())));
            }
            Ok(_) => text.push_str("rolling restart: none\n"),
            Err(error) => text.push_str(&format!("rolling restart: cannot be read: {error}\n")),
        }
        text.extend(self.watchdog().iter().map(|line| format!("watchdog: {line}\n")));
        match self.upgrade() {
            Ok(Some(lines)) => text.push_str(&format!("{}\n", lines.join("\n  "))),
            Ok(None) => {}
            Err(error) => text.push_str(&format!("upgrade: cannot be read: {error}\n")),
        }
        let roll = self.roll.as_ref().ok().and_then(Option::as_ref);
        text.extend(self.change(roll).map(|change| format!("{}\n", change.lines(roll, &now()).join("\n  "))));
        text.extend(self.apply.as_ref().err().map(|error| format!("apply: cannot be read: {error}\n")));
        let pending = self.config.nodes.iter().filter_map(|node| Some((node, self.presence(node)?.facts.pending()?)));
        text.extend(pending.map(|(node, what)| format!("pending: {} {what} (kafka-node apply)\n", node.name)));
        for (name, online) in self.config.nodes.iter().filter_map(|node| Some((&node.name, self.presence(node)?))) {
            text.extend(online.facts.gone_back().map(|what| format!("former-settings: {name}: {what}\n")));
        }
        if let Some(order) = &self.view.cluster_stop {
            text.push_str(&format!("all nodes are stopping: {order}\n"));
        }
        text.extend(self.view.damaged.iter().map(|damage| format!("damaged: {damage}\n")));
        text
    }

    /// The switch of the cluster, the nodes that ignore it, and the switches of single nodes.
    fn watchdog(&self) -> Vec<String> {
        let online = || self.online_nodes.iter().flatten().flatten();
        let mut lines = match &self.watchdog {
            Ok(Some(off)) => [off.describe("")].into_iter().chain(online().filter_map(ignores_switch)).collect(),
            Ok(None) => Vec::new(),
            Err(error) => vec![format!("cannot be read: {error}")],
        };
        lines.extend(online().filter_map(|it| Some(it.watchdog_off.as_ref()?.describe(it.node.as_str()))));
        if lines.is_empty() { vec!["on".to_owned()] } else { lines }
    }

    /// The upgrade that is in progress, as text.
    fn upgrade(&self) -> Result<Option<Vec<String>>, &StoreError> {
        let roll = self.roll.as_ref().ok().and_then(Option::as_ref);
        let upgrade = self.upgrade.as_ref()?.upgrade.as_ref().filter(|upgrade| !upgrade.is_over(roll));
        Ok(upgrade.map(|upgrade| upgrade.lines(roll, &now())))
    }

    /// The change of `apply` that is in progress.
    fn change(&self, roll: Option<&RollDoc>) -> Option<&Change> {
        self.apply.as_ref().ok()?.change.as_ref().filter(|change| change.is_active(roll))
    }

    fn row(&self, node: &Node) -> Row {
        if self.view.left.contains(&node.name) {
            return [node.name.as_str(), "-", "-", "-", "-", "-", "-", "-", HAS_LEFT, "-"].map(str::to_owned).to_vec();
        }
        let member = self.member(node).map_or("-", state).to_owned();
        let broker = match (node.roles.has(Role::Kafka), self.registered(node)) {
            (false, _) => "-".to_owned(),
            (true, None) => "?".to_owned(),
            (true, Some(false)) => "not registered".to_owned(),
            (true, Some(true)) if self.is_controller(node) => "controller".to_owned(),
            (true, Some(true)) => "registered".to_owned(),
        };
        let (leads, behind) = self.partitions_of(node);
        let mut row = vec![node.name.to_string(), member, broker, leads.to_string(), behind.to_string()];
        row.extend(match (self.presence(node), &self.online_nodes) {
            (Some(online), _) => {
                let same = match is_same_configuration(&online.seen.config, &self.config.fingerprint) {
                    Some(true) => "same",
                    Some(false) => "differs",
                    None => "?",
                };
                let health = if online.seen.healthy { "healthy" } else { "not healthy" };
                let status = &online.seen.status;
                let summary = if status.is_empty() { health.to_owned() } else { format!("{health}: {status}") };
                vec![online.seen.version.clone(), same.to_owned(), Span(online.seen.lasting).to_string(), summary]
            }
            (None, Ok(_)) => ["-", "-", "-", "kafka-node is down or unreachable"].map(str::to_owned).to_vec(),
            (None, Err(_)) => ["?", "?", "?", "cannot be read"].map(str::to_owned).to_vec(),
        });
        row.push(
            self.presence(node).and_then(|online| online.facts.kafka_release.clone()).unwrap_or_else(|| "?".to_owned()),
        );
        row
    }

    fn json(&self) -> Value {
        let mut nodes: Vec<Value> = self.config.nodes.iter().map(|node| self.node_json(node)).collect();
        for (node, report) in nodes.iter_mut().zip(&self.reports) {
            node["report"] = json!(report);
        }
        let parsed = |text: String| serde_json::from_str::<Value>(&text).unwrap_or_default();
        json!({
            "cluster": self.config.cluster,
            "problems": self.problems(),
            "nodes": nodes,
            "partitions": {
                "all": self.view.topics.iter().map(|topic| topic.partitions.len()).sum::<usize>(),
                "under_replicated": self.under_replicated,
                "offline": self.offline_partitions,
            },
            "lock": self.lock.as_ref().ok().map(|lock| parsed(lock.render())),
            "roll": self.roll.as_ref().ok().and_then(|roll| roll.as_ref().map(|roll| parsed(roll.render()))),
            // The lines of text; null if no upgrade is in progress, or if it cannot be read.
            "upgrade": self.upgrade().ok().flatten(),
            "progress": self.progress(),
            "power_down": self.view.cluster_stop,
            "watchdog_off": self.watchdog.as_ref().ok(),
            "unread": self.view.unread,
        })
    }

    /// The long work that is not over. A rolling restart that is a step of other work is not listed again.
    fn progress(&self) -> Vec<WorkProgress> {
        let online: Option<Vec<_>> = self.online_nodes.as_ref().ok().map(|all| all.iter().flatten().cloned().collect());
        let (roll, now) = (self.roll.as_ref().ok().and_then(Option::as_ref), now());
        let upgrade = self.upgrade.as_ref().ok().and_then(|doc| doc.upgrade.as_ref()).filter(|it| !it.is_over(roll));
        let change = self.change(roll);
        let owners = [upgrade.map(|it| it.roll_id()), change.map(|it| it.flow.roll_id())];
        let other = roll.filter(|roll| !roll.is_over() && !owners.contains(&Some(roll.id.clone())));
        let change = change.map(|change| change.progress(roll, online.as_deref(), &now));
        let upgrade = upgrade.map(|upgrade| upgrade.progress(roll, online.as_deref(), &now));
        upgrade
            .into_iter()
            .chain(change)
            .chain(other.map(|roll| WorkProgress::of_roll(roll, online.as_deref(), &now)))
            .collect()
    }

    /// Why the cluster is not healthy. The safety check needs a node to stop, so it gets a placeholder without a broker
    /// and a vote.
    fn problems(&self) -> Vec<SafetyMessage> {
        let policy = SafetyPolicy {
            node: NodeName::new(""),
            broker: None,
            settle: Duration::ZERO,
            ..SafetyPolicy::of(self.config, false)
        };
        let verdict = judge(&self.view, &policy);
        let denials = verdict.denials.iter().map(Denial::message);
        denials.chain(verdict.remarks.iter().map(SafetyRemark::message)).collect()
    }

    fn node_json(&self, node: &Node) -> Value {
        // With ZooKeeper, whether this broker is the controller. With KRaft, the state of this node's controller.
        let member = self.member(node).map(code);
        let (zookeeper, controller) = match self.config.quorum() {
            Role::Controller => (Value::Null, json!(member)),
            _ => (json!(member), json!(node.roles.has(Role::Kafka).then(|| self.is_controller(node)))),
        };
        json!({
            "name": node.name.as_str(),
            "id": node.id,
            "left": self.view.left.contains(&node.name),
            "http": peers::address(self.config, node),
            "zookeeper": zookeeper,
            "registered": self.registered(node),
            "controller": controller,
            "leads": self.partitions_of(node).0,
            "out_of_sync": self.partitions_of(node).1,
            "kafka_release": self.presence(node).map(|online| &online.facts.kafka_release),
            "disk_free_percent": self.presence(node).map(|online| online.facts.disk_free_percent),
            "needs_restart": self.presence(node).map_or(&[][..], |online| &online.facts.needs_restart),
            "former_settings": self.presence(node).map_or(&[][..], |online| &online.facts.former_settings),
            "needs_reload": self.presence(node).is_some_and(|online| online.facts.needs_reload),
            "presence": self.presence(node).map(|online| json!({
                "well": online.seen.healthy,
                "words": online.seen.status,
                "for_seconds": online.seen.lasting.as_secs(),
                "version": online.seen.version,
                // An unknown configuration counts as the same, because this field has only two values.
                "same_configuration": is_same_configuration(&online.seen.config, &self.config.fingerprint) != Some(false),
                "machine": online.machine,
                "boot": online.boot,
                "watchdog_off": online.watchdog_off,
            })),
        })
    }
}

/// The state of a quorum member for people.
fn state(member: MemberState) -> &'static str {
    match member {
        MemberState::Serving { role, .. } => role.as_str(),
        MemberState::NotServing => "not ready",
        MemberState::Silent => "no response",
    }
}

/// The state of a quorum member in JSON.
fn code(member: MemberState) -> &'static str {
    match member {
        MemberState::Serving { role, .. } => role.as_str(),
        MemberState::NotServing => "not-serving",
        MemberState::Silent => "silent",
    }
}
