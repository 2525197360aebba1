//! Asks all nodes whether they can run a release of Kafka; `upgrade` and `migration` do that before they begin. The question and the answers are stored in
//! the cluster (`UpgradeDoc`), and each node writes its own answer (`upgrade_work`).
//!
//! Effects: the shared documents, the clock, signals, the terminal.

use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::model::Version;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::upgrade::stages::release_check::{CheckAnswer, ReleaseCheck};

use super::Exit;
use super::common::{REQUEST_TIMEOUT, fail, interrupted, new_id, print};
use super::roll::PAUSE;

/// How long the nodes may take to check themselves. A node that is just being restarted answers when it is back.
pub(super) const CHECK_LIMIT: Duration = Duration::from_secs(300);

/// Asks all nodes whether they can run this release, and waits for their answers. `cluster` is the id of the cluster, if the question is about running
/// without ZooKeeper.
pub(super) async fn ask_nodes(
    config: &Config,
    store: &Store,
    kafka: &str,
    cluster: Option<&str>,
) -> Result<Vec<CheckAnswer>, Exit> {
    let cluster = cluster.map(str::to_owned);
    let check = ReleaseCheck { id: new_id(), kafka: kafka.to_owned(), cluster, answers: Vec::new() };
    let asked = store
        .edit::<UpgradeDoc>(REQUEST_TIMEOUT, |doc| Ok(UpgradeDoc { check: Some(check.clone()), ..doc.clone() }))
        .await;
    asked.map_err(|error| {
        let help = "check that the cluster responds: kafka-node status --cluster; then run this command again";
        fail(
            Exit::Unavailable,
            &format!("cannot ask the nodes whether they can run Kafka {kafka}: {error}\n  help: {help}"),
        )
    })?;
    print(&format!("every node checks whether it can run Kafka {kafka}"));
    let names: Vec<&str> = config.nodes.iter().map(|node| node.name.as_str()).collect();
    let (deadline, mut answered) = (Deadline::after(CHECK_LIMIT), Vec::new());
    loop {
        // While a node restarts, ZooKeeper may not respond for a moment.
        if let Ok(doc) = store.read::<UpgradeDoc>(REQUEST_TIMEOUT).await {
            let Some(stored) = doc.check.filter(|stored| stored.id == check.id) else {
                return Err(fail(
                    Exit::No,
                    "this command started no upgrade, because another kafka-node upgrade command ran at the same time; \
                     if kafka-node upgrade status shows no upgrade in progress, run this command again",
                ));
            };
            for answer in stored.answers.iter().filter(|answer| !answered.contains(&answer.node)) {
                let able = if answer.problems.is_empty() { "can run" } else { "cannot run" };
                print(&format!("  {}: {able} Kafka {kafka}; now runs {}", answer.node, answer.runs));
                for remark in &answer.remarks {
                    print(&format!("    note: {remark}"));
                }
            }
            answered = stored.answers.iter().map(|answer| answer.node.clone()).collect();
            if names.iter().all(|name| answered.iter().any(|node| node == name)) {
                return Ok(stored.answers);
            }
        }
        let silent: Vec<&str> =
            names.iter().copied().filter(|name| !answered.iter().any(|node| node == name)).collect();
        if let Some(reason) = cannot_answer(store, &silent).await {
            return Err(fail(Exit::No, &reason));
        }
        if deadline.is_over() {
            let help = "run on each of these nodes: kafka-node why, and journalctl -u kafka-node";
            return Err(fail(Exit::No, &format!("kafka-node did not answer on {}\n  help: {help}", silent.join(", "))));
        }
        tokio::select! {
            () = sleep(PAUSE) => {}
            _ = interrupted() => return Err(fail(Exit::No, "\ninterrupted; nothing was changed")),
        }
    }
}

/// Why waiting for these nodes is pointless: their kafka-node is too old to know the question.
async fn cannot_answer(store: &Store, silent: &[&str]) -> Option<String> {
    let online = store.presences(REQUEST_TIMEOUT).await.ok()?;
    let old = |version: &str| Version::of(version) < Version::new(&[0, 2]);
    let old = online.iter().flatten().find(|it| silent.contains(&it.node.as_str()) && old(&it.seen.version))?;
    Some(format!(
        "{} runs kafka-node {}, which cannot upgrade Kafka: first update the kafka-node package on that node",
        old.node, old.seen.version
    ))
}

/// Why the nodes cannot run the release.
pub(super) fn obstacles(answers: &[CheckAnswer]) -> Vec<String> {
    let problems = answers.iter().flat_map(|answer| answer.problems.iter().map(|it| format!("{}: {it}", answer.node)));
    let mut obstacles: Vec<String> = problems.collect();
    let unpacked: Vec<&CheckAnswer> = answers.iter().filter(|answer| !answer.files.is_empty()).collect();
    if unpacked.windows(2).any(|pair| pair[0].files != pair[1].files) {
        let files = unpacked.iter().map(|answer| format!("{} has {}", answer.node, answer.files));
        obstacles.push(format!(
            "the jars of this Kafka version differ between the nodes ({}); \
             on the node with the incomplete copy, move the directory of this version away, and run as root: kafka-node setup --kafka FILE",
            files.collect::<Vec<_>>().join(", ")
        ));
    }
    obstacles
}

/// Prints the obstacles to the release `to` and fails, if there are any.
pub(super) fn refuse(to: &str, obstacles: &[String]) -> Result<(), Exit> {
    match obstacles.is_empty() {
        true => Ok(()),
        false => Err(fail(Exit::No, &format!("cannot change to Kafka {to}:\n  {}", obstacles.join("\n  ")))),
    }
}
