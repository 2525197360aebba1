//! What the supervisors of a cluster share, from the point of view of one of them: which nodes are online, which node
//! has the maintenance lock, the rolling restart ("roll"), and the order to stop all nodes. `cluster::store` reads and
//! writes this data; `supervisor` acts on it.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{
    Awaited, BrakeFacts, ChangeSeen, Code, DiskUse, NodeName, PortClients, ResourceUse, Role, SafetyMessage, SessionId,
    Shortage, StoppedWork, UpgradeSeen, WatchdogOff, free_percent,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RollVerb {
    /// Stop both JVMs in order and start them again, with the current configuration and program.
    Restart,
    Reboot,
    /// The supervisor loads the current configuration and program; both JVMs keep running.
    Reload,
}

/// What a node does when it goes down. The text completes "safe to ..".
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DownKind {
    #[error("stop")]
    Stop,
    #[error("reboot")]
    Reboot,
    #[error("{0} for the rolling restart")]
    Roll(RollVerb),
}

/// The state that a supervisor publishes about its node. It is written only when it changes, so its age tells how long
/// the state has lasted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    /// The node is in a quorum and in sync, and is not about to stop.
    #[serde(rename = "well")]
    pub healthy: bool,
    /// The short form of the status line. If the node is not healthy, it tells what the node is waiting for.
    #[serde(rename = "words")]
    pub status: String,
    /// The machine is about to power off, not to reboot.
    #[serde(default)]
    pub powers_off: bool,
    /// The ZooKeeper session of its broker. Other nodes close the session if this machine dies. `None` while the
    /// watchdog is off.
    pub session: Option<SessionId>,
    /// Nodes that this node has found dead: neither their machine nor their supervisor responds.
    #[serde(default)]
    pub silent: Vec<NodeName>,
    /// A step of a rolling restart need not wait for this node, however young this state is: its JVMs have passed their
    /// own step, or have worked for `[reboot] settle` before a reload or an election.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_steady: bool,
    /// It is down for its step of a rolling restart, and something has failed since it started again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_relapsing: bool,
    /// The switch that turns the watchdog off on this node alone. The runtime adds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog_off: Option<WatchdogOff>,
    /// Not part of the state: a change of these does not reset its age. The runtime adds them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub facts: Option<Box<NodeFacts>>,
}

/// What a node publishes for people, and for the commands that they run. Supervisors decide only by `brake`,
/// `waits_to_stop`, `started_after_stop`, `withholds_finish`, `resources` and the codes of `shortages`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFacts {
    /// The version of Kafka that the broker runs, or the quorum member on a node without a broker.
    pub kafka_release: Option<String>,
    /// Of the data directory whose disk is fullest.
    pub disk_free_percent: Option<u8>,
    /// The JVMs that a restart would change or stop.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub needs_restart: Vec<Role>,
    /// The JVMs that use their former settings, because they did not start with the configured ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub former_settings: Vec<Role>,
    /// The configuration files or their secrets have changed since the supervisor loaded them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_reload: bool,
    /// The clients of the ports that `apply resume` would close.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub old_port: Option<PortClients>,
    /// The code and the sentence if a certificate has a problem, or ends within 30 days.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<(Code, String)>,
    /// The same for the first known problem in the log of a running JVM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trouble: Option<(Code, String)>,
    /// The same if the broker has lost records in the last 24 hours.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<(Code, String)>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<DiskUse>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shortages: Vec<Shortage>,
    /// `None` at rest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub brake: Option<BrakeFacts>,
    /// A stop or reboot waits for the safety check. A broker that is taken out must catch up meanwhile.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub waits_to_stop: bool,
    /// The number of the order to stop all nodes after which this supervisor has started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_after_stop: Option<i64>,
    /// The serial number of the last signed order to stop all nodes that it has seen. It ignores a lower one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_serial: Option<u64>,
    /// The log directory for whose slow disk the broker is taken out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub taken_out: Option<String>,
    /// The code and the sentence if a check holds back the start of a JVM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held: Option<(Code, String)>,
    /// What the node waits for, as its own `why` says it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<PublishedReason>,
    /// Since when the node is healthy, by the clock of `sent_at`. The age of a presence also begins again at a switch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthy_since: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceUse>,
    /// The node's own clock when it sent these facts, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap: Option<Gap>,
    /// The action `finish-upgrade` only reports on this node.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub withholds_finish: bool,
    /// The same for `ordered-reboot`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub withholds_reboot: bool,
    /// A fingerprint of each key with which it signs orders. `None` until the node has told them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<Vec<String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublishedReason {
    pub service: String,
    pub code: Code,
    pub text: String,
    pub remedy: String,
}

/// The last time in which a broker did not serve, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Its last sign of life.
    pub from: u64,
    /// `None` until it is ready again.
    pub until: Option<u64>,
    /// Only after a power cut: its disks may lack the records from this time on.
    pub unwritten_since: Option<u64>,
}

/// After this many milliseconds by the node's clock, facts that are otherwise the same are written to ZooKeeper again.
const FACTS_LAST: u64 = 5 * 60_000;
/// The same for facts with `resources`.
const RESOURCES_LAST: u64 = 60_000;
/// The same for the `reasons` of a node that is not healthy, whose sentences have times and counts.
const REASONS_LAST: u64 = 10_000;
/// `healthy_since` is calculated from two clocks, so it varies by some milliseconds.
const SAME_TIME: u64 = 1000;
/// Where the classes of a disk's write time begin, in microseconds. A node with a slow disk compares itself by them.
pub(crate) const WRITE_CLASSES: [u64; 3] = [0, 20_000, 100_000];

impl NodeFacts {
    /// Whether these facts need not replace the `stored` ones. A jump of the clock replaces them at once.
    pub fn is_like(&self, stored: &NodeFacts) -> bool {
        let lifetime = match self.resources {
            _ if !self.reasons.is_empty() && self.healthy_since.is_none() => REASONS_LAST,
            Some(_) => RESOURCES_LAST,
            None => FACTS_LAST,
        };
        let is_within = |limit: u64, new: Option<i64>, old: Option<i64>| match (new, old) {
            (Some(new), Some(old)) => new.abs_diff(old) < limit,
            _ => new == old,
        };
        is_within(lifetime, self.sent_at, stored.sent_at)
            && is_within(SAME_TIME, self.healthy_since, stored.healthy_since)
            && self.steady_part() == stored.steady_part()
    }

    /// Without the figures that change all the time: with ZooKeeper each change costs a synced write.
    fn steady_part(&self) -> NodeFacts {
        let class = |micros| WRITE_CLASSES.into_iter().rfind(|start| *start <= micros);
        let coarse = |usage: &ResourceUse| ResourceUse {
            disk_write_micros: usage.disk_write_micros.and_then(class),
            ..ResourceUse::default()
        };
        let resources = self.resources.as_ref().map(coarse);
        let mut facts = NodeFacts { sent_at: None, healthy_since: None, resources, ..self.clone() };
        facts.reasons.iter_mut().for_each(|reason| reason.text.clear());
        for slowdown in facts.shortages.iter_mut().filter(|it| it.is_slowdown()) {
            *slowdown = Shortage::new(slowdown.code.clone(), "", "");
        }
        facts
    }

    /// Sets `disk_free_percent` from those of the `disks` that have one of the `data_dirs`.
    pub fn add_free_percent(&mut self, data_dirs: &[PathBuf]) {
        let of_directory = |path: &PathBuf| {
            let disk = self.disks.iter().find(|it| it.has(path))?;
            free_percent(disk.free, disk.size)
        };
        self.disk_free_percent = data_dirs.iter().filter_map(of_directory).min();
    }

    /// Why the broker does not run, if it is taken out.
    pub fn absence(&self) -> Option<Shortage> {
        let path = self.taken_out.as_ref()?;
        let text = format!("the broker was stopped, because the slow disk of {path} made the others wait");
        Some(Shortage::new(Code::TakenOut, text, "run kafka-node why on that node"))
    }

    /// A sentence for each JVM that has gone back.
    pub fn gone_back(&self) -> impl Iterator<Item = String> {
        let text = "uses its former settings, because it did not start with the new ones; see kafka-node why there";
        self.former_settings.iter().map(move |role| format!("{role} {text}"))
    }

    /// What `kafka-node apply` would do on this node, in words.
    pub fn pending(&self) -> Option<String> {
        let roles: Vec<&str> = self.needs_restart.iter().map(|role| role.as_str()).collect();
        match roles.is_empty() {
            false => Some(format!("needs a restart of {}", roles.join(" and "))),
            true => self.needs_reload.then(|| "needs a reload".to_owned()),
        }
    }
}

impl Presence {
    /// The `status` of a node that is about to stop. In a Kafka topic, a presence remains for half a minute after the
    /// node has stopped.
    pub const STOPPING: &str = "stopping";
}

/// What another node reports about its broker, about machines that do not respond, and about a stop of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    pub node: NodeName,
    /// The ZooKeeper session of its broker.
    pub session: Option<SessionId>,
    /// Nodes that this witness has found dead.
    pub silent: Vec<NodeName>,
    pub is_stopping: bool,
    /// See [`NodeFacts::started_after_stop`].
    pub started_after_stop: Option<i64>,
}

impl Witness {
    pub fn of(node: NodeName, presence: &Presence) -> Witness {
        Witness {
            node,
            session: presence.session,
            silent: presence.silent.clone(),
            is_stopping: presence.status == Presence::STOPPING,
            started_after_stop: presence.facts.as_ref().and_then(|facts| facts.started_after_stop),
        }
    }
}

/// The result of reading the documents that the supervisors share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "one exists at a time, and almost always the large one")]
pub enum SharedOutcome {
    /// Everything was read, and this node's [`Presence`] is published.
    Seen(SharedState),
    /// At least one document could not be read. Contains the reason.
    Unread(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedState {
    pub lock: LockSeen,
    pub roll: RollTask,
    #[serde(default)]
    pub roll_seen: Box<super::RollSeen>,
    #[serde(rename = "power_down")]
    pub cluster_stop: Option<ClusterStop>,
    /// Reports from all other nodes that are present. They are only read while this node publishes a dead machine or
    /// stops, or while there is an order to stop all nodes; then the list is complete.
    pub witnesses: Vec<Witness>,
    /// The upgrade of Kafka that is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeSeen>,
    /// The question or the change of `kafka-node apply` that is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<Box<ChangeSeen>>,
    /// The long work that waits for a person.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited: Vec<Awaited>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<StoppedWork>,
    /// The last change of `kafka-node apply` has completed all its stages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_applied: bool,
    /// The brake for producers may be on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_braked: bool,
    /// The documents that cannot be parsed, each as a sentence with the command that repairs it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<String>,
    /// The same for the orders that this node ignores, because they have no signature.
    #[serde(default, rename = "unproven", skip_serializing_if = "Vec::is_empty")]
    pub unsigned: Vec<String>,
    /// The switch that turns the watchdog off on all nodes. Its time may be over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog_off: Option<Box<WatchdogOff>>,
    /// The actions that only report on all nodes. Their time may be over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions_off: Vec<super::ActionOff>,
    /// A client may have removed or shortened one of these switches.
    #[serde(default, rename = "are_switches_unproven", skip_serializing_if = "std::ops::Not::not")]
    pub are_switches_unsigned: bool,
}

/// The reason in an order to stop all nodes that no person has given.
pub const ALL_POWER_OFF: &str = "all machines are powering off";

/// The reason in a lock that a node takes because its machine powers off.
pub const LOCK_FOR_POWER_OFF: &str = "power-off";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockSeen {
    Free,
    Ours,
    /// Another node holds the lock, or its document is damaged.
    Theirs,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RollTask {
    /// Nothing to do: there is no rolling restart, it is paused, another node is next, or this node is done.
    Rest,
    /// This node may begin its step: its own restart, reboot or reload.
    Begin {
        id: String,
        verb: RollVerb,
        /// The roles whose JVMs a restart stops; empty for all JVMs.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        services: Vec<Role>,
    },
    /// This node has begun its step, and must report when it is healthy again. `this_boot` and `this_life` tell whether
    /// the current boot and the current supervisor began the step.
    Finish {
        id: String,
        verb: RollVerb,
        this_boot: bool,
        this_life: bool,
        tries: u32,
        /// Runs with this id or a higher one were started by a later supervisor than the one that began the step;
        /// `None` if that is unknown.
        #[serde(default)]
        new_runs_from: Option<u64>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        services: Vec<Role>,
        caution: Caution,
    },
}

/// How closely a node is watched under load before its step of a rolling restart is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caution {
    /// No JVM has stopped.
    None,
    /// Its JVMs run as before, or as those of an earlier step.
    Brief,
    /// It is the first to try something new, or this rolling restart has had trouble.
    Full,
}

/// What a node adds to the result of its step, for the [`Caution`] of this step and the later ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepNote {
    /// The safety check has held the step up, or the node has failed again after it.
    pub has_had_trouble: bool,
    /// At the beginning: the roles whose JVMs restart.
    pub roles: Vec<Role>,
    /// They restart with the same settings, Java and jars. The runtime adds it.
    pub is_unchanged: bool,
    /// At the beginning: the node is not healthy.
    #[serde(default)]
    pub is_unhealthy: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    Began,
    Done,
    /// The step failed, or the node did not become healthy again. Contains the reason. The rolling restart stops.
    Failed(String),
    /// As `Failed`, after [`MarkOutcome::Outdated`].
    Outdated(String),
}

/// The result of recording a [`StepResult`] in the shared plan of the rolling restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MarkOutcome {
    Marked,
    /// Nothing was written, because another rolling restart has replaced this one, or it is paused or finished.
    /// Contains the reason.
    Refused(String),
    /// Nothing was written, because the step belongs to a change of `apply` that was planned for other files. Contains
    /// the reason.
    Outdated(String),
    /// It is unknown whether the result was written. Contains the reason.
    Unread(String),
}

/// An order to stop all nodes (`kafka-node stop --cluster`). Every node stops without the safety check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStop {
    /// Identifies the order: the creation of the znode, or the version of the document. A new order has a new number.
    pub number: i64,
    /// Who gave the order, why and when.
    #[serde(rename = "words")]
    pub text: String,
    #[serde(default)]
    pub binds: Binds,
}

/// The nodes for which an order to stop all nodes counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Binds {
    #[default]
    All,
    /// A node has concluded from the presences that all machines power off. Those have no signature, so each node must
    /// know that of its own machine.
    PoweringOff,
    /// The order has no signature.
    Nobody,
}

/// The result of the safety check: whether this node may stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SafetyOutcome {
    /// It is safe for the cluster. Contains remarks that the operator should see nevertheless.
    Allowed(Vec<SafetyMessage>),
    /// It is not safe, or the state of the cluster could not be determined. Contains the reasons; never empty.
    Denied(Vec<SafetyMessage>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SystemOutcome {
    /// The machine is shutting down: `powers_off` distinguishes a power-off from a reboot.
    GoingDown { powers_off: bool },
    /// The machine is not shutting down.
    Staying,
    /// Unknown. Contains the reason.
    Unknown(String),
}

words! {
    RollVerb { Restart => "restart", Reboot => "reboot", Reload => "reload", }
}
