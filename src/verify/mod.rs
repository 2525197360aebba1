//! `kafka-node verify`: tests the cluster from one node: the local JVMs, the registrations, each broker, and a test
//! topic (`topic`), which is always deleted at the end. No other topic is written to, except by the `coordinators` of
//! groups. A secured cluster must also be `closed`. With `--partition` it only reads the `copies` of that.
//!
//! Effects: reads `/proc`, queries ZooKeeper and the brokers; the clock.

mod closed;
mod coordinators;
mod copies;
mod topic;

use std::fmt::Display;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;

use serde::Serialize;
use tokio::time::{sleep_until, timeout};

use crate::client::connection::connector::Connector;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::quorum::{self, Controller, ControllerOutcome};
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::cluster::safety::snapshot::without_left;
use crate::cluster::store::Store;
use crate::config::{ClusterKind, Config, Node};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::processes::{HIDDEN_PROCESSES, hides_jvm, running};
use crate::model::{BrokerId, Code, PartitionId, Role, Shortage};
use crate::report::{ask, status};

/// Timeout of one request.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);
/// How long to wait for a registration, or for the deletion of the topic.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time limit for finding out whether the brake is on.
const BRAKE_LIMIT: Duration = Duration::from_secs(3);
/// Interval between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// Time limit for deleting the topic.
const CLEANUP_LIMIT: Duration = Duration::from_secs(15);
/// For each service: the code of its check, its main class, and its properties file in `runtime_dir`.
const JVMS: [(Role, &str, &str, &str); 3] = [
    (Role::ZooKeeper, "zookeeper-runs", "org.apache.zookeeper.server.quorum.QuorumPeerMain", "zookeeper.properties"),
    (Role::Controller, "controller-runs", "kafka.Kafka", "controller.properties"),
    (Role::Kafka, "kafka-runs", "kafka.Kafka", "server.properties"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    Ok,
    /// What the checks cannot show in this cluster; the text has the reason.
    Note,
    Failed,
}

/// The result of one check, as `--json` prints it. Fields may be added, but never renamed.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Check {
    /// Stable code for scripts.
    #[serde(rename = "check")]
    pub code: &'static str,
    pub outcome: Outcome,
    /// What was checked, and the reason if it failed.
    pub text: String,
}

pub(crate) struct Report {
    pub checks: Vec<Check>,
    /// At least one server has responded.
    pub answered: bool,
}

/// The person who runs the command.
pub(crate) trait Operator {
    /// Shows a check as soon as it has its result.
    fn show(&self, check: &Check);
    /// Waits for a signal, and returns its name. After the first call, a signal must no longer kill this process, so that
    /// the topic is deleted.
    fn signalled(&self) -> Pin<Box<dyn Future<Output = &'static str>>>;
}

struct Verifier<'a> {
    config: &'a Config,
    operator: &'a dyn Operator,
    checks: Vec<Check>,
    brokers: Vec<Broker>,
    deadline: Deadline,
    /// At least one server has responded.
    answered: bool,
    /// The test topic, while it exists or may exist.
    topic: Option<String>,
    /// The current activity, for the message after an interruption.
    stage: &'static str,
}

struct Broker {
    id: BrokerId,
    name: String,
    client: BrokerClient,
    answers: bool,
}

/// Runs all checks, or only those of a `partition`. Deleting the topic may take longer than `limit`.
pub(crate) async fn verify(
    config: &Config,
    limit: Duration,
    partition: Option<&PartitionId>,
    operator: &dyn Operator,
) -> Report {
    let connector = Connector::of(config);
    let broker = |node: &Node| {
        Some(Broker {
            id: node.broker,
            name: node.name.to_string(),
            client: connector.client(node.client_listener()?.advertised.to_string()),
            answers: false,
        })
    };
    let config = &without_left(config).await;
    let mut verifier = Verifier {
        config,
        operator,
        checks: Vec::new(),
        brokers: config.nodes.iter().filter_map(broker).collect(),
        deadline: Deadline::after(limit),
        answered: false,
        topic: None,
        stage: "finding the JVMs",
    };
    verifier.run(limit, partition).await;
    Report { checks: verifier.checks, answered: verifier.answered }
}

impl Report {
    pub fn count(&self, outcome: Outcome) -> usize {
        self.checks.iter().filter(|check| check.outcome == outcome).count()
    }

    pub fn has_passed(&self) -> bool {
        !self.checks.is_empty() && self.count(Outcome::Failed) == 0
    }
}

impl Verifier<'_> {
    /// Runs the checks until the time limit or a signal, and deletes the topic in any case.
    async fn run(&mut self, limit: Duration, partition: Option<&PartitionId>) {
        let deadline = self.deadline;
        let operator = self.operator;
        let interruption = tokio::select! {
            () = self.run_checks(partition) => None,
            () = sleep_until(deadline.into()) => Some(format!("the time limit of {} s has passed", limit.as_secs_f64())),
            name = operator.signalled() => Some(format!("interrupted by {name}")),
        };
        let is_complete = interruption.is_none();
        if let Some(why) = interruption {
            self.check("time", self.stage, Err::<(), _>(why));
        }
        // A second Ctrl-C interrupts this too, and prints the name of the topic.
        self.deadline = Deadline::after(CLEANUP_LIMIT);
        tokio::select! {
            () = self.remove_topic() => {}
            name = operator.signalled() => {
                if let Some(topic) = self.topic.take() {
                    let why = format!("interrupted by {name}; delete the topic with kafka-topics.sh");
                    self.check("removed", &format!("topic {topic} deleted"), Err::<(), _>(why));
                }
            }
        }
        if is_complete && partition.is_none() && self.brokers.iter().any(|broker| broker.answers) {
            let _ = timeout(deadline.left().min(BRAKE_LIMIT), self.brake()).await;
        }
    }

    /// The checks pass while the brake is on, because kafka-node is exempt from it.
    async fn brake(&mut self) {
        let store = Store::of(self.config);
        let online = store.presences(BRAKE_LIMIT).await.unwrap_or_default();
        let mut shortages = online.iter().flatten().flat_map(|it| &it.facts.shortages);
        if let Some(Shortage { code, text, .. }) = shortages.find(|it| it.code == Code::BrakeOn) {
            self.note(Code::BrakeOn.as_str(), format!("{code}: {text}; these checks are exempt; see kafka-node why"));
        }
        store.close().await;
    }

    async fn run_checks(&mut self, partition: Option<&PartitionId>) {
        if let Some(partition) = partition {
            return self.copies(partition).await;
        }
        self.jvms();
        match self.config.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => self.registrations().await,
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => self.controllers().await,
        }
        if self.config.this_node().loopback_listener().is_some() {
            self.brokers.retain(|broker| broker.id == self.config.this_node().broker);
            self.broker_answers(0).await;
            let text = "the checks with a test topic were skipped: they need all brokers, but kafka-node has credentials only for the broker of this node; to run them, give kafka-node a SCRAM login (see docs/reference/security-reference.md)";
            return self.note("own-broker-only", text.to_owned());
        }
        for at in 0..self.brokers.len() {
            self.broker_answers(at).await;
        }
        if !self.brokers.iter().any(|broker| broker.answers) {
            return;
        }
        let Some(topic) = self.create_topic().await else { return };
        let partitions = self.describe_topic(&topic).await;
        if !partitions.is_empty() {
            self.records(&topic, &partitions).await;
            self.coordinators(&topic).await;
        }
        self.closed().await;
    }

    fn jvms(&mut self) {
        let directory = &self.config.paths.runtime_dir;
        let node = self.config.this_node();
        for (role, code, class, file) in JVMS.into_iter().filter(|(role, ..)| node.roles.has(*role)) {
            let file = if node.is_combined() { JVMS[2].3 } else { file };
            let jvm = if node.is_combined() { Role::Kafka } else { role };
            let pids = jvm_pids(directory, jvm, class, file);
            let found = match pids.as_deref() {
                Err(reason) => Err(reason.clone()),
                Ok([pid]) => Ok(*pid),
                Ok([]) => Err(format!(
                    "found no JVM with the main class {class} and a properties file in {}; to see the reason: kafka-node why",
                    directory.display()
                )),
                Ok(pids) => Err(format!(
                    "several JVMs use the same properties file, pids {pids:?}; to see what started each: systemctl status PID"
                )),
            };
            let pid = found.as_ref().map(|pid| format!(": {class}, pid {pid}")).unwrap_or_default();
            self.check(code, &format!("{role} runs here{pid}"), found);
        }
    }

    /// Checks that `/brokers/ids` has exactly the configured brokers. Waits for brokers that are just registering.
    async fn registrations(&mut self) {
        self.stage = "reading the broker ids from ZooKeeper";
        let session = ZooKeeperSession::of(self.config);
        let mut expected: Vec<_> = self.brokers.iter().map(|broker| broker.id).collect();
        expected.sort_unstable();
        let result = self.retry(PATIENCE, async |this| {
            let registered = session.brokers(this.call_limit()).await;
            this.answered |= registered.is_ok();
            match registered {
                Ok(registered) if registered == expected => Ok(()),
                Ok(registered) if registered.is_empty() => {
                    Err(Failure::Temporary("no broker is registered".to_owned()))
                }
                Ok(registered) => Err(Failure::Temporary(format!("found {}", ids(&registered)))),
                Err(error) => Err(Failure::Temporary(error.to_string())),
            }
        });
        let result = result.await;
        self.check("registered", &format!("broker ids in ZooKeeper are {}", ids(&expected)), result);
        session.close().await;
    }

    /// Checks that one controller is the leader, and that all others follow it.
    async fn controllers(&mut self) {
        self.stage = "querying the controllers";
        let controllers = Controller::all(self.config);
        let result = self.retry(PATIENCE, async |this| {
            let mut errors = Vec::new();
            for controller @ Controller { address, .. } in &controllers {
                let answer = quorum::probe(controller, this.call_limit()).await;
                this.answered |= matches!(answer, ControllerOutcome::Leads(_) | ControllerOutcome::Follows);
                match answer {
                    ControllerOutcome::Leads(answer) if answer.high_watermark >= 0 => {
                        if let Some(observer) = controllers.iter().find(|it| answer.only_observes(it.id)) {
                            return Err(Failure::Temporary(format!(
                                "controller {} is only an observer, and has no vote; run on its node: kafka-node why",
                                observer.id
                            )));
                        }
                        let follows = |ago: Option<Duration>| ago.is_some_and(|ago| ago <= PATIENCE);
                        let lagging =
                            answer.voters.iter().filter(|it| it.id != answer.leader && !follows(it.caught_up_ago));
                        let lagging: Vec<_> = lagging.map(|it| BrokerId(it.id)).collect();
                        return match lagging.is_empty() {
                            true => Ok(answer.leader),
                            false => Err(Failure::Temporary(format!(
                                "these controllers have not caught up with the leader (controller {0}): {1}; run on their nodes: kafka-node why",
                                answer.leader,
                                ids(&lagging)
                            ))),
                        };
                    }
                    ControllerOutcome::Leads(_) | ControllerOutcome::Follows => {
                        errors.push(format!("{address} is not the leader"))
                    }
                    ControllerOutcome::NoAccess(reason) | ControllerOutcome::Invalid(reason) => {
                        errors.push(format!("{address}: {reason}"))
                    }
                    ControllerOutcome::Refused => errors.push(format!("{address}: connection refused")),
                    ControllerOutcome::TimedOut => errors.push(format!("{address} does not respond")),
                }
            }
            Err(Failure::Temporary(errors.join("; ")))
        });
        let result = result.await;
        let leads = result
            .as_ref()
            .map_or_else(|_| "one controller is the leader".to_owned(), |id| format!("controller {id} is the leader"));
        self.check("quorum", &format!("{leads}, all {} controllers are in the quorum", controllers.len()), result);
    }

    async fn broker_answers(&mut self, at: usize) {
        self.stage = "querying the brokers";
        let limit = self.call_limit();
        let broker = &mut self.brokers[at];
        let text = format!("{} responds at {}", broker.name, broker.client.address());
        let metadata = broker.client.metadata(Some(&[]), limit).await;
        self.answered |= metadata.as_ref().map_or_else(|error| error.answered(), |_| true);
        let result = match metadata {
            Ok(metadata) if metadata.brokers.contains_key(&broker.id) => Ok(()),
            Ok(metadata) => {
                let listed: Vec<_> = metadata.brokers.into_keys().collect();
                Err(format!(
                    "the broker does not list itself among the live brokers ({}); run on that node: kafka-node why",
                    ids(&listed)
                ))
            }
            Err(error) => Err(error.to_string()),
        };
        broker.answers = result.is_ok();
        self.check("answers", &text, result);
    }

    /// Records the result of a check. Returns its value if it passed.
    fn check<T>(&mut self, code: &'static str, text: &str, result: Result<T, impl Display>) -> Option<T> {
        let (outcome, text) = match &result {
            Ok(_) => (Outcome::Ok, text.to_owned()),
            Err(reason) => (Outcome::Failed, format!("the check \"{text}\" failed: {reason}")),
        };
        self.add(Check { code, outcome, text });
        result.ok()
    }

    fn note(&mut self, code: &'static str, text: String) {
        self.add(Check { code, outcome: Outcome::Note, text });
    }

    fn add(&mut self, check: Check) {
        self.operator.show(&check);
        self.checks.push(check);
    }

    fn call_limit(&self) -> Duration {
        REQUEST_LIMIT.min(self.deadline.left())
    }

    /// Retries an attempt until it succeeds, fails permanently, or `patience` or the time limit of all checks has
    /// passed. Returns the last error.
    async fn retry<T>(
        &mut self,
        patience: Duration,
        mut attempt: impl AsyncFnMut(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let until = self.deadline.min(Deadline::after(patience));
        let last = poll(until, PAUSE, async || match attempt(self).await {
            Ok(done) => Ok(Ok(done)),
            Err(Failure::Permanent(error)) => Ok(Err(error)),
            Err(Failure::Temporary(error)) => Err(error),
        });
        last.await?
    }
}

/// The reason why an attempt failed.
enum Failure {
    Temporary(String),
    Permanent(String),
}

/// Like Kafka's clients, retries while leaders move or metadata is outdated.
impl From<KafkaError> for Failure {
    fn from(error: KafkaError) -> Failure {
        if error.is_retriable() { Failure::Temporary(error.to_string()) } else { Failure::Permanent(error.to_string()) }
    }
}

fn ids(ids: &[BrokerId]) -> String {
    ids.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", ")
}

/// The JVMs that run `class` with this `file` of `runtime_dir`. A user who cannot see them asks the supervisor.
fn jvm_pids(runtime_dir: &Path, role: Role, class: &str, file: &str) -> Result<Vec<i32>, String> {
    let (proc, properties) = (Path::new("/proc"), runtime_dir.join(file));
    if !hides_jvm(proc, &properties) {
        return Ok(running(proc, class, &properties));
    }
    let report = ask::status(runtime_dir).map_err(|error| format!("{error}; {HIDDEN_PROCESSES}"))?;
    Ok(status::jvms(&report).into_iter().filter(|(its, _)| *its == role).map(|(_, pid)| pid).collect())
}
