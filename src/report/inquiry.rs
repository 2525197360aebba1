//! Asks all nodes for their history and the state of their actions, through the shared documents. The HTTP ports are
//! usually closed to other machines.
//!
//! A command writes a question. Each supervisor hears of it (`runtime::inquiries`), lets a child write its answer, and
//! removes that some seconds later. So nothing is sent or stored at rest.
//!
//! Effects: reads and writes ZooKeeper or the topic; reads the history; queries the supervisor; the clock.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::client::zookeeper::znode::INQUIRY;
use crate::cluster::documents::json;
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::store::{REQUEST_TIMEOUT, Store, StoreError};
use crate::config::{Config, Node};
use crate::machine::clock::unix_millis;
use crate::machine::deadline::Deadline;

use super::actions::ActionReport;
use super::ask;
use super::history::{self, Entry};

/// How long a command waits for the answers. They are kept for longer.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
/// The first pause between two looks for the answers. It grows, because with KRaft each look reads the whole topic.
const POLL: Duration = Duration::from_millis(300);
/// The bytes for the entries of all nodes together: about 1,500. With KRaft each supervisor reads all answers.
const ALL_ENTRIES: usize = 384 * 1024;

/// An answer also serves every question with a lower number, so commands on several nodes do not hinder each other.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Question {
    number: u64,
    wants_history: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Answer {
    number: u64,
    pub actions: Vec<ActionReport>,
    /// Oldest first, without the steps of a start.
    pub history: Vec<Entry>,
    /// The node has older entries too.
    pub is_cut: bool,
}

/// The answer of a node, or the reason why there is none.
pub(crate) struct NodeAnswer {
    pub node: String,
    pub answer: Result<Answer, String>,
}

pub(crate) fn question_in(text: &[u8]) -> Option<Question> {
    json::parse(text, "the inquiry").ok()
}

/// One for each node, in the order of the configuration. This node gives `own`, which needs no cluster.
pub(crate) async fn ask_all(
    config: &Config,
    store: &Store,
    wants_history: bool,
    own: Result<Answer, String>,
) -> Vec<NodeAnswer> {
    let others = Vec::from_iter(config.nodes.iter().filter(|node| node.name != config.this_node().name));
    let mut answers = match ask_others(store, &others, wants_history).await {
        Ok(answers) => answers,
        Err(error) => others.iter().map(|_| Err(format!("the cluster does not respond: {error}"))).collect(),
    };
    answers.insert(config.this, own);
    config.nodes.iter().zip(answers).map(|(node, answer)| NodeAnswer { node: node.name.to_string(), answer }).collect()
}

async fn ask_others(
    store: &Store,
    nodes: &[&Node],
    wants_history: bool,
) -> Result<Vec<Result<Answer, String>>, StoreError> {
    if nodes.is_empty() {
        return Ok(Vec::new());
    }
    let online = store.last_presences(REQUEST_TIMEOUT).await?;
    let obstacles = Vec::from_iter(nodes.iter().map(|node| obstacle(node, &online)));
    if obstacles.iter().all(Option::is_some) {
        return Ok(obstacles.into_iter().flatten().map(Err).collect());
    }
    let mut answers = Vec::from_iter(nodes.iter().map(|_| None));
    let number = write_question(store, wants_history).await?;
    let mut pause = POLL;
    let paths = Vec::from_iter(nodes.iter().map(|node| path_of(node)));
    let deadline = Deadline::after(PATIENCE);
    while answers.iter().zip(&obstacles).any(|pair| matches!(pair, (None, None))) && !deadline.is_over() {
        sleep(pause.min(deadline.left())).await;
        pause += pause / 2;
        let stale_read = store.stale_read(&paths, REQUEST_TIMEOUT).await;
        for (answer, path) in answers.iter_mut().zip(&paths).filter(|(answer, _)| answer.is_none()) {
            let read = stale_read.parsed(path, |text| json::parse::<Answer>(text, "the answer"));
            *answer = read.ok().filter(|it| it.number >= number);
        }
    }
    // A question that stays only makes each supervisor answer once more, when it next connects to ZooKeeper.
    let withdraw = |text: &[u8]| question_in(text).is_some_and(|it| it.number == number).then(String::new);
    let _ = store.change(REQUEST_TIMEOUT, INQUIRY, |current| Ok((withdraw(&current.text), ()))).await;
    let silence = || format!("it has not answered within {} s", PATIENCE.as_secs());
    let or_reason =
        |(answer, obstacle): (Option<Answer>, Option<String>)| answer.ok_or(obstacle.unwrap_or_else(silence));
    Ok(answers.into_iter().zip(obstacles).map(or_reason).collect())
}

/// Why it is no use to wait for this node.
fn obstacle(node: &Node, online: &[OnlineNode]) -> Option<String> {
    match online.iter().find(|it| it.node == node.name) {
        None => Some("kafka-node is down or unreachable there".to_owned()),
        Some(it) => it.seen.too_old(),
    }
}

async fn write_question(store: &Store, wants_history: bool) -> Result<u64, StoreError> {
    let now = unix_millis().unsigned_abs();
    let write = store.change(REQUEST_TIMEOUT, INQUIRY, |current| {
        let open = question_in(&current.text).unwrap_or_default();
        let number = now.max(open.number.saturating_add(1));
        Ok((Some(json::render(&Question { number, wants_history: wants_history || open.wants_history })), number))
    });
    write.await
}

/// Writes this node's answer to the `question`, or removes it with `None`.
pub(crate) async fn tell(config: &Config, store: &Store, question: Option<Question>) -> Result<(), String> {
    let mut text = String::new();
    if let Some(Question { number, wants_history }) = question {
        let actions = ask::status(&config.paths.runtime_dir).map_err(|error| error.to_string())?.actions;
        let stored = history::read(&config.paths.state_dir).map_err(|error| format!("failed to {error}"))?;
        let bytes = if wants_history { ALL_ENTRIES / config.nodes.len() } else { 0 };
        text = json::render(&Answer { number, ..Answer::new(actions, stored.entries).shortened(bytes) });
    }
    let write = store.change(REQUEST_TIMEOUT, path_of(config.this_node()), |current| {
        Ok(((current.text != text.as_bytes()).then(|| text.clone()), ()))
    });
    write.await.map_err(|error| error.to_string())
}

/// Only commands and children call it, which end soon.
fn path_of(node: &Node) -> &'static str {
    format!("{INQUIRY}-{}", node.broker).leak()
}

impl Answer {
    pub(crate) fn new(actions: Vec<ActionReport>, mut history: Vec<Entry>) -> Answer {
        history.retain(|entry| !entry.is_step());
        Answer { number: 0, actions, history, is_cut: false }
    }

    /// Keeps the last entries that fit into so many bytes.
    fn shortened(mut self, bytes: usize) -> Answer {
        let mut sum = 0;
        let too_many = self.history.iter().rposition(|entry| {
            sum += entry.line().len();
            sum > bytes
        });
        if let Some(last_dropped) = too_many {
            self.history.drain(..=last_dropped);
            self.is_cut = true;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_history_loses_its_oldest_entries_and_says_so() {
        let entries = Vec::from_iter(["1", "2", "3"].map(|at| Entry::new(at, "start", "text")));
        let within = |count: usize| {
            let answer = Answer::new(Vec::new(), entries.clone()).shortened(count * entries[0].line().len());
            (String::from_iter(answer.history.into_iter().map(|it| it.at)), answer.is_cut)
        };
        assert_eq!([3, 2].map(within), [("123".to_owned(), false), ("23".to_owned(), true)]);
    }
}
