//! The report that `kafka-node status` shows, created from the supervisor's view. These types define its JSON, field by
//! field. `runtime::reporter` creates it.
//!
//! Fields are added, never renamed or reordered. A run is one JVM from its start to its exit; a trouble is a known
//! problem in its log.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::assessment::Assessment;
use crate::logs::Trouble;
use crate::model::{BrokerReadiness, Code, Moment, Notice, Priority, Role, Shortage};
use crate::supervisor::{NodeView, ServiceView};

use super::actions::ActionReport;
use super::figures::Figures;
use super::history::Entry;
use super::losses::LossReport;
use super::watchdog::WatchdogReport;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatusReport {
    pub node: NodeReport,
    pub services: ServicesReport,
    /// What the services wait for; empty if no service waits.
    pub waiting_for: Vec<WaitingReport>,
    /// The latest notices, oldest first.
    pub events: Vec<EventReport>,
    /// The latest entries of the history, oldest first, including those of earlier supervisors.
    #[serde(default)]
    pub history: Vec<Entry>,
    #[serde(default)]
    pub figures: Figures,
    /// Known troubles that the running JVMs report; empty if there are none.
    #[serde(default)]
    pub troubles: Vec<TroubleReport>,
    #[serde(default)]
    pub watchdog: WatchdogReport,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<ActionReport>,
    /// The records that the broker has lost in the last 24 hours, by kind; omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<LossReport>,
    /// What runs out on this node; omitted if nothing does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shortages: Vec<Shortage>,
    /// What this node knows about the cluster without a question to the others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assessment: Option<Assessment>,
}

/// Since when each service waits for each reason, by the reason's code.
pub(crate) type Waits = BTreeMap<(Role, &'static str), Moment>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The node's name in the configuration.
    pub name: String,
    /// The node's `id` in the configuration.
    pub id: i32,
    /// `waiting`, `starting`, `ready`, `degraded` or `stopping`.
    pub state: String,
    /// Whether the node has reached the configured readiness level.
    pub ready: bool,
    /// The cluster does not need this node now, so a stop needs no safety check. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub serves_nothing: bool,
    /// One line of text for the operator.
    pub status: String,
    /// When the node entered this state.
    pub since: String,
    pub supervisor_pid: u32,
    /// Version of kafka-node.
    #[serde(default)]
    pub version: String,
    /// Fingerprint of the node's configuration. Nodes with the same configuration have the same fingerprint.
    #[serde(default)]
    pub config: String,
    /// Which configuration and node the supervisor was started for.
    #[serde(default, rename = "place")]
    pub tag: String,
    /// The directory of the history.
    #[serde(default)]
    pub state_dir: PathBuf,
    /// The version of Kafka that the broker runs, or the quorum member on a node without a broker. Omitted if that JVM
    /// is not running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka_release: Option<String>,
}

/// The services of this node. A service that the node does not have is omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicesReport {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zookeeper: Option<MemberReport>,
    /// The KRaft controller, which replaces ZooKeeper.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller: Option<MemberReport>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kafka: Option<KafkaReport>,
}

impl ServicesReport {
    /// This node's quorum member, ZooKeeper or a controller, with its role. During a migration from ZooKeeper it can
    /// have both.
    pub fn members(&self) -> impl Iterator<Item = (Role, &MemberReport)> {
        let zookeeper = self.zookeeper.iter().map(|it| (Role::ZooKeeper, it));
        zookeeper.chain(self.controller.iter().map(|it| (Role::Controller, it)))
    }
}

/// ZooKeeper or the KRaft controller on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// A `ServiceState`, as text.
    pub state: String,
    /// Null if no process is running.
    pub pid: Option<i32>,
    /// The id of the current run; null if there is none.
    pub run: Option<String>,
    /// When the service entered this state.
    pub since: String,
    /// Starts after the first one.
    pub restarts: u32,
    /// `leader`, `follower`, `observer` or `standalone`; null while the member does not serve requests.
    pub role: Option<String>,
    /// How the last run ended; null before the first exit.
    pub last_exit: Option<ExitReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaReport {
    /// A `ServiceState`, as text.
    pub state: String,
    /// Null if no process is running.
    pub pid: Option<i32>,
    /// The id of the current run; null if there is none.
    pub run: Option<String>,
    /// When the service entered this state.
    pub since: String,
    /// Starts after the first one.
    pub restarts: u32,
    /// A `BrokerReadiness`, as text.
    pub readiness: String,
    /// How the last run ended; null before the first exit.
    pub last_exit: Option<ExitReport>,
}

impl KafkaReport {
    /// The readiness, unless it adds nothing to the state.
    pub fn further_readiness(&self) -> Option<&str> {
        Some(self.readiness.as_str()).filter(|readiness| !["down", "started"].contains(readiness))
    }
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitReport {
    pub at: String,
    /// A stable code.
    pub cause: String,
    /// The cause as text.
    pub detail: String,
    /// What to do about it; empty if nothing needs to be done.
    pub remedy: String,
}

/// A reason for which a service waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingReport {
    /// The service that waits.
    pub service: String,
    /// A stable code.
    pub code: Code,
    /// One sentence.
    pub text: String,
    /// When the service began to wait.
    #[serde(default)]
    pub since: String,
    /// What to do; empty if the sentence says it, or if nothing is necessary.
    #[serde(default)]
    pub remedy: String,
    /// Only of `quorum`: the nodes whose members do not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<String>,
}

/// A known trouble that a running JVM reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TroubleReport {
    pub service: String,
    /// A stable code. If a JVM exits because of the trouble, `last_exit.cause` is the same code.
    pub code: Code,
    /// One sentence.
    pub text: String,
    /// What to do about it.
    pub remedy: String,
    /// When the JVM began to report it, and when it last did.
    pub since: String,
    pub last: String,
    /// Log records of this run that name the trouble.
    pub records: u64,
}

/// A notice that the supervisor has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventReport {
    /// When it was reported, to the millisecond.
    pub at: String,
    /// `debug`, `info`, `warning` or `error`.
    pub severity: String,
    /// The service that the notice is about; null if it is about the node.
    pub service: Option<String>,
    /// The stable code of the reason, if the text gives one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// One sentence.
    pub text: String,
}

impl StatusReport {
    pub(crate) fn waits_for(&self, code: Code) -> bool {
        self.waiting_for.iter().any(|it| it.code == code)
    }

    pub(crate) fn slowdown(&self) -> Option<&Shortage> {
        self.shortages.iter().find(|it| it.is_slowdown())
    }

    /// A slow node also replies late and lags behind the controllers. The usual advice for that would mislead.
    pub(crate) fn with_slowdown_as_cause(mut self) -> StatusReport {
        let Some(code) = self.slowdown().map(|it| it.code.clone()) else { return self };
        for waiting in &mut self.waiting_for {
            let symptom = match waiting.code {
                Code::ControllerSilent | Code::ZooKeeperSilent => &waiting.text,
                Code::Quorum if code == Code::DiskSlow => &waiting.text,
                Code::InSyncUnread => "it is unknown whether the broker is in sync",
                _ => continue,
            };
            let text = format!("{symptom}, probably because this node is slow ({code})");
            self.node.status = self.node.status.replacen(&waiting.text, &text, 1);
            waiting.text = text;
        }
        self
    }

    /// Unlike `ready`, this does not depend on `[readiness] level`.
    pub(crate) fn is_healthy(&self) -> bool {
        let is_in_sync = |kafka: &KafkaReport| kafka.readiness == BrokerReadiness::InSync.as_str();
        let has_fault = self.waiting_for.iter().any(|it| it.code.is_fault());
        self.node.ready && self.services.kafka.as_ref().is_none_or(is_in_sync) && !has_fault
    }

    /// Creates the report from `view`. `identity` names the node, `time_of` converts moments to dates and times, and
    /// `waits` says since when each service waits for each reason.
    pub(crate) fn new(
        identity: &NodeReport,
        view: &NodeView,
        time_of: impl Fn(Moment) -> String,
        waits: &Waits,
        events: Vec<EventReport>,
        history: Vec<Entry>,
    ) -> StatusReport {
        let node = NodeReport {
            state: view.state.to_string(),
            ready: view.ready,
            serves_nothing: view.serves_nothing,
            status: view.status.clone(),
            since: time_of(view.since),
            ..identity.clone()
        };
        let waiting_for = view.waiting_for.iter().map(|waiting| WaitingReport {
            service: waiting.role.to_string(),
            code: waiting.reason.code().into(),
            text: waiting.reason.to_string(),
            since: waits.get(&(waiting.role, waiting.reason.code())).map(|since| time_of(*since)).unwrap_or_default(),
            remedy: view.next_step(waiting),
            silent: waiting.reason.silent_members(),
        });
        let waiting_for = waiting_for.collect();
        let figures = Figures::default();
        let (troubles, watchdog) = (Vec::new(), WatchdogReport::default());
        StatusReport {
            node,
            services: services(view, time_of),
            waiting_for,
            events,
            history,
            figures,
            troubles,
            watchdog,
            actions: Vec::new(),
            losses: Vec::new(),
            shortages: Vec::new(),
            assessment: None,
        }
    }
}

impl TroubleReport {
    pub(crate) fn new(trouble: &Trouble, time_of: impl Fn(Moment) -> String) -> TroubleReport {
        TroubleReport {
            service: trouble.role.to_string(),
            code: trouble.signature.code.into(),
            text: trouble.text(),
            remedy: trouble.signature.remedy.to_owned(),
            since: time_of(trouble.since),
            last: time_of(trouble.last),
            records: trouble.records,
        }
    }
}

impl EventReport {
    pub(crate) fn new(at: String, severity: Priority, role: Option<Role>, text: String) -> EventReport {
        let service = role.map(|role| role.to_string());
        EventReport { at, severity: severity_name(severity).to_owned(), service, code: None, text }
    }

    pub(crate) fn of_notice(at: String, notice: &Notice) -> EventReport {
        let code = notice.code().map(str::to_owned);
        EventReport { code, ..EventReport::new(at, notice.severity(), notice.role(), notice.to_string()) }
    }
}

fn severity_name(severity: Priority) -> &'static str {
    match severity {
        Priority::Debug => "debug",
        Priority::Info => "info",
        Priority::Warning => "warning",
        Priority::Error | Priority::Critical => "error",
    }
}

fn services(view: &NodeView, time_of: impl Fn(Moment) -> String) -> ServicesReport {
    let last_exit = |service: &ServiceView| {
        service.last_exit.as_ref().map(|(at, cause)| ExitReport {
            at: time_of(*at),
            cause: cause.code().to_owned(),
            detail: cause.to_string(),
            remedy: cause.remedy().to_owned(),
        })
    };
    let find = |role| view.services.iter().find(|service| service.role == role);
    let member = |service: &ServiceView| MemberReport {
        state: service.state.to_string(),
        pid: service.pid,
        run: service.run.map(|run| run.to_string()),
        since: time_of(service.since),
        restarts: service.restarts,
        role: service.quorum_role.map(|role| role.to_string()),
        last_exit: last_exit(service),
    };
    ServicesReport {
        zookeeper: find(Role::ZooKeeper).map(member),
        controller: find(Role::Controller).map(member),
        kafka: find(Role::Kafka).map(|service| KafkaReport {
            state: service.state.to_string(),
            pid: service.pid,
            run: service.run.map(|run| run.to_string()),
            since: time_of(service.since),
            restarts: service.restarts,
            readiness: service.readiness.map_or("down", |readiness| readiness.as_str()).to_owned(),
            last_exit: last_exit(service),
        }),
    }
}

/// The running JVMs of the supervisor.
pub(crate) fn jvms(report: &StatusReport) -> Vec<(Role, i32)> {
    let members = report.services.members().filter_map(|(role, it)| Some((role, it.pid?)));
    let kafka = report.services.kafka.as_ref().and_then(|it| Some((Role::Kafka, it.pid?)));
    members.chain(kafka).collect()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::machine::clock::counted_back;
    use crate::model::{ExitCause, NodeState, QuorumRole, RunId, ServiceState, WaitReason};
    use crate::supervisor::Waiting;

    #[test]
    fn the_report_is_the_json_of_the_design_with_its_fields_in_order() {
        let second = |s| Moment::from_origin(Duration::from_secs(s));
        let service = ServiceView {
            role: Role::ZooKeeper,
            state: ServiceState::Ready,
            since: second(10),
            pid: Some(2),
            run: Some(RunId(0xa1)),
            restarts: 0,
            quorum_role: Some(QuorumRole::Follower),
            readiness: None,
            last_exit: None,
        };
        let view = NodeView {
            watchdog: Default::default(),
            state: NodeState::Starting,
            ready: false,
            serves_nothing: false,
            status: "zookeeper follower; kafka: broker-starting: the broker is starting".into(),
            since: second(5),
            services: vec![
                service.clone(),
                ServiceView {
                    role: Role::Kafka,
                    state: ServiceState::Starting,
                    quorum_role: None,
                    readiness: Some(BrokerReadiness::Started),
                    restarts: 1,
                    pid: Some(3),
                    last_exit: Some((second(8), ExitCause::Signal(9))),
                    ..service
                },
            ],
            waiting_for: vec![Waiting { role: Role::Kafka, reason: WaitReason::BrokerStarting }],
            partitions: None,
            partitions_age: Duration::ZERO,
            brokers: Vec::new(),
            is_shared_unread: false,
            machines: Vec::new(),
        };
        let (lost, at) = (Notice::QuorumLost { member: Role::ZooKeeper }, "2026-01-01T00:00:10.500Z".into());
        let events = vec![EventReport::of_notice(at, &lost)];
        let history = vec![Entry::new("2026-01-01T00:00:08.000Z", "kill", "SIGKILL")];
        let time_of = counted_back(second(20), UNIX_EPOCH + Duration::from_secs(1_767_225_620));
        let identity = NodeReport {
            name: "kafkanode1".to_owned(),
            id: 1,
            supervisor_pid: 1,
            version: "0.8.0".to_owned(),
            config: "f00d".to_owned(),
            tag: "/etc/x#".to_owned(),
            state_dir: "/var/lib/x".into(),
            ..NodeReport::default()
        };
        let waits = BTreeMap::from([((Role::Kafka, "broker-starting"), second(11))]);
        let report = StatusReport::new(&identity, &view, time_of, &waits, events, history);
        let expected = concat!(
            r#"{"node":{"name":"kafkanode1","id":1,"state":"starting","ready":false,"#,
            r#""status":"zookeeper follower; kafka: broker-starting: the broker is starting","since":"2026-01-01T00:00:05Z","supervisor_pid":1,"#,
            r#""version":"0.8.0","config":"f00d","place":"/etc/x#","state_dir":"/var/lib/x"},"#,
            r#""services":{"zookeeper":{"state":"ready","pid":2,"run":"a1","since":"2026-01-01T00:00:10Z","restarts":0,"#,
            r#""role":"follower","last_exit":null},"#,
            r#""kafka":{"state":"starting","pid":3,"run":"a1","since":"2026-01-01T00:00:10Z","restarts":1,"#,
            r#""readiness":"started","last_exit":{"at":"2026-01-01T00:00:08Z","cause":"signal","#,
            r#""detail":"SIGKILL that kafka-node did not send","remedy":"look for the kernel's OOM killer (journalctl -k), or find out who sent the signal"}}},"#,
            r#""waiting_for":[{"service":"kafka","code":"broker-starting","text":"the broker is starting","since":"2026-01-01T00:00:11Z","#,
            r#""remedy":"kafka-node has restarted it after an exit (SIGKILL that kafka-node did not send); "#,
            r#"look for the kernel's OOM killer (journalctl -k), or find out who sent the signal"}],"#,
            r#""events":[{"at":"2026-01-01T00:00:10.500Z","severity":"warning","service":"zookeeper","#,
            r#""text":"zookeeper lost its quorum and waits for the election of a leader; kafka-node does not restart it"}],"#,
            r#""history":[{"at":"2026-01-01T00:00:08.000Z","kind":"kill","text":"SIGKILL"}],"#,
            r#""figures":{"at":"","processes":[],"disks":[],"partitions":null,"peers":[],"log":{"said":0,"folded":0,"dropped":0},"#,
            r#""happened":[],"answers":[],"gate":null,"troubles":[],"space":[],"brake":null,"#,
            r#""partitions_age_millis":0,"brokers":[],"shared_unread":false},"troubles":[],"#,
            r#""watchdog":{"off":null,"switches":[],"exhausted":[],"unsaved":null}}"#,
        );
        assert_eq!(serde_json::to_string(&report).expect("json"), expected);
        assert_eq!(serde_json::from_str::<StatusReport>(expected).expect("read back"), report);
    }
}
