//! Finds out what `planning` needs, from the nodes and from the cluster. The operator can interrupt each wait.
//!
//! Effects: through `Documents`, the `Site` and the `Operator`.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use crate::cluster::documents::presence::OnlineNode;
use crate::config::{Config, ZOOKEEPER_RELEASE};
use crate::model::ObjectionCode::{ClusterUnavailable, Interrupted, NodeNotStopped, NodeSilent};
use crate::upgrade::stages::document::UpgradeDoc;
use crate::upgrade::stages::order::{Position, stopping_node};
use crate::upgrade::stages::refusal::Refusal;
use crate::upgrade::stages::release_check::{CheckAnswer, ReleaseCheck};
use crate::upgrade::work::planning::{Known, Need, Question, Request, Way};
use crate::workflow::setup::{SetupPlan, failures};
use crate::workflow::{CommandError, Documents, LongWork, question};

use super::{Command, Operator, Site};

/// How long the nodes may take to check themselves. A node that is just being restarted answers when it is back.
const CHECK_LIMIT: Duration = Duration::from_secs(300);
/// As long as the root unit lets a download take.
const SETUP_LIMIT: Duration = Duration::from_secs(7200);
/// A supervisor that has just started or reloaded can answer before its first presence, which follows within 10 s.
const PRESENCE_LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

impl<D: Documents, S: Site, O: Operator> Command<'_, D, S, O> {
    pub(super) async fn find_out(&self, need: Need, request: &Request, known: &mut Known) -> Result<(), CommandError> {
        let unavailable = |text: String| ClusterUnavailable.because(text);
        match need {
            Need::Answers(question) => {
                let answers = self.ask_nodes(&question).await?;
                // A plan that depends on a missing presence asks for it.
                known.online = self.documents.online().await.unwrap_or_default();
                known.answers.insert(question, answers);
            }
            Need::Setup(plan, questions) => {
                for question in &questions {
                    self.set_up(&plan, &question.kafka).await?;
                }
                known.answers.clear();
                known.is_set_up = true;
            }
            Need::Presences(nodes) => known.online.extend(self.await_presences(&nodes).await?),
            Need::Way => known.way = Some(self.way(request.version(known)?).await?),
            Need::Settings => known.settings = Some(self.site.settings().await.map_err(unavailable)?),
            Need::Features => known.features = Some(self.site.features().await.map_err(unavailable)?),
        }
        Ok(())
    }

    /// The release between the present one and `to`, and the id of the cluster.
    async fn way(&self, to: &str) -> Result<Way, CommandError> {
        if self.config.ensemble.is_external {
            let reason = "kafka-node cannot migrate a cluster whose ZooKeeper runs elsewhere ([zookeeper] connect); stay on Kafka 3.9 or older";
            return Err(Refusal::Unsuitable { to: to.to_owned(), reason: reason.to_owned() }.into());
        }
        let bridge = self.site.bridge_version().unwrap_or_else(|| ZOOKEEPER_RELEASE.to_owned());
        let cluster = match self.config.with_controllers().and_then(Config::cluster_id) {
            Some(cluster) => cluster.to_owned(),
            None => self.site.cluster_id().await.map_err(CommandError::Unavailable)?,
        };
        Ok(Way { bridge, cluster })
    }

    /// The presence of each of these `nodes`.
    async fn await_presences(&self, nodes: &[String]) -> Result<Vec<OnlineNode>, CommandError> {
        let unavailable = |cause: String| {
            CommandError::Unavailable(format!(
                "cannot tell whether finish-upgrade only reports on a node: {cause}\n  help: see kafka-node status --cluster; then run this command again"
            ))
        };
        let attempt = async || {
            let mut online = self.documents.online().await.map_err(|error| unavailable(error.to_string()))?;
            online.retain(|it| nodes.iter().any(|node| node == it.node.as_str()));
            match nodes.iter().find(|node| online.iter().all(|it| it.node.as_str() != *node)) {
                Some(node) => Err(unavailable(format!("{node} does not publish its state"))),
                None => Ok(online),
            }
        };
        self.unless_interrupted(self.poll(PRESENCE_LIMIT, attempt)).await
    }

    /// Returns the position at which the upgrade then stands.
    pub(super) async fn await_no_node_stopping(&self) -> Result<Option<Position>, CommandError> {
        let not_stopped = |text: String| CommandError::from(NodeNotStopped.because(text));
        let attempt = async || {
            let (doc, roll) = self.read().await.map_err(|error| not_stopped(error.to_string()))?;
            // A node may have begun the restarts just after the pause. It then passes the pause on to them.
            if doc.upgrade.as_ref().is_some_and(|upgrade| upgrade.is_disobeyed(roll.as_ref())) {
                let text = "the restarts of the upgrade have not paused yet; see: kafka-node upgrade status";
                return Err(not_stopped(text.to_owned()));
            }
            let online = self.documents.online().await.map_err(|error| not_stopped(error.to_string()))?;
            match roll.as_ref().and_then(|roll| stopping_node(roll, &online)) {
                Some(node) => Err(not_stopped(format!(
                    "{node} must restart for the upgrade, but has not stopped yet; run on that node: kafka-node why"
                ))),
                None => Ok(doc.upgrade.and_then(|upgrade| upgrade.position(roll.as_ref()))),
            }
        };
        self.unless_interrupted(self.poll(CHECK_LIMIT, attempt)).await
    }

    /// Stores the question, and waits until each node has added its answer.
    pub(super) async fn ask_nodes(&self, question: &Question) -> Result<Vec<CheckAnswer>, CommandError> {
        let Question { kafka, cluster } = question;
        let check = ReleaseCheck { kafka: kafka.clone(), cluster: cluster.clone(), ..ReleaseCheck::default() };
        let pose = |doc: &UpgradeDoc, id: &str| with_check(doc, id, &check);
        self.operator.tell(&format!("every node checks whether it can run Kafka {kafka}"));
        let mut told = Vec::new();
        let judge = async |_: &UpgradeDoc, answers: &[CheckAnswer]| {
            for answer in answers {
                if !told.contains(&answer.node) {
                    self.operator.tell(&answer.text(kafka));
                    told.push(answer.node.clone());
                }
            }
            let silent = self.silent_nodes(answers);
            if silent.is_empty() {
                return Ok(answers.to_vec());
            }
            let help = "run on each of these nodes: kafka-node why, and journalctl -u kafka-node";
            let text = format!("kafka-node did not answer on {}\n  help: {help}", silent.join(", "));
            Err(NodeSilent.because(text).into())
        };
        self.unless_interrupted(question::ask(self.documents, CHECK_LIMIT, pose, judge)).await
    }

    /// Waits until the nodes of `plan` have set themselves up for this version of Kafka.
    async fn set_up(&self, plan: &SetupPlan, kafka: &str) -> Result<(), CommandError> {
        let check = ReleaseCheck { kafka: kafka.to_owned(), sets_up: true, ..ReleaseCheck::default() };
        let pose = |doc: &UpgradeDoc, id: &str| with_check(doc, id, &check);
        let mut told = String::new();
        let mut patience = self.documents.now() + CHECK_LIMIT;
        let judge = async |_: &UpgradeDoc, answers: &[CheckAnswer]| {
            let failures = failures(answers.iter().map(|answer| (answer.node.as_str(), &answer.setup)));
            let mut busy = self.silent_nodes(answers);
            busy.retain(|node| plan.has(node));
            if busy.is_empty() || !failures.is_empty() {
                return Ok(failures);
            }
            let online = self.documents.online().await.unwrap_or_default();
            match busy.iter().find(|node| online.iter().all(|it| it.node.as_str() != **node)) {
                Some(node) if self.documents.now() >= patience => {
                    return Ok(vec![NodeSilent.because(format!("kafka-node no longer runs on {node}"))]);
                }
                Some(_) => {}
                None => patience = self.documents.now() + CHECK_LIMIT,
            }
            let text = format!("waiting for {} to be set up for Kafka {kafka}", busy.join(", "));
            if told != text {
                self.operator.tell(&text);
                told = text;
            }
            let help = "run there: journalctl -u 'kafka-node-setup@*'";
            Err(NodeSilent.because(format!("gave up {told}\n  help: {help}")).into())
        };
        match self.unless_interrupted(question::ask(self.documents, SETUP_LIMIT, pose, judge)).await? {
            obstacles if obstacles.is_empty() => Ok(()),
            obstacles => Err(Refusal::Obstacles { to: kafka.to_owned(), obstacles }.into()),
        }
    }

    fn silent_nodes(&self, answers: &[CheckAnswer]) -> Vec<&str> {
        let nodes = self.config.nodes.iter().map(|node| node.name.as_str());
        nodes.filter(|node| answers.iter().all(|answer| answer.node != *node)).collect()
    }

    /// Repeats `attempt` until it succeeds. Returns the last error if the next attempt would begin after `limit`.
    pub(super) async fn poll<T, E>(
        &self,
        limit: Duration,
        mut attempt: impl AsyncFnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let deadline = self.documents.now() + limit;
        loop {
            let result = attempt().await;
            if result.is_ok() || self.documents.now() + PAUSE >= deadline {
                return result;
            }
            self.documents.pause(PAUSE).await;
        }
    }

    async fn unless_interrupted<T>(
        &self,
        wait: impl Future<Output = Result<T, CommandError>>,
    ) -> Result<T, CommandError> {
        if let Some(result) = unless(self.operator.interrupts(), wait).await {
            return result;
        }
        let _ = self.documents.edit(|doc: &UpgradeDoc| Ok(doc.without_question())).await;
        // The terminal has printed ^C in the present line.
        Err(CommandError::Failed {
            head: "\n".to_owned(),
            objections: vec![Interrupted.because("nothing was changed")],
        })
    }
}

fn with_check(doc: &UpgradeDoc, id: &str, check: &ReleaseCheck) -> UpgradeDoc {
    UpgradeDoc { check: Some(ReleaseCheck { id: id.to_owned(), ..check.clone() }), ..doc.clone() }
}

/// The result of `work`, or `None` if the `interruption` comes first.
async fn unless<T>(interruption: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    let mut interruption = pin!(interruption);
    let mut work = pin!(work);
    let first = poll_fn(|context| match interruption.as_mut().poll(context) {
        Poll::Ready(()) => Poll::Ready(None),
        Poll::Pending => work.as_mut().poll(context).map(Some),
    });
    first.await
}
