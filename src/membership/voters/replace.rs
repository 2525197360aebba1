//! Replaces the voter with this node's old disk by its running controller, step by step as `step` decides.
//!
//! Between the removal and the addition the quorum has no trace of this node. So a file in `state_dir` records the
//! replacement first, and a later supervisor finishes the work, even with yet another disk. The file exists until the
//! controller votes. Without that file, a controller that an operator has removed would be added again.
//!
//! Effects: requests to the controllers; reads, writes and removes files; the clock for time limits.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::voters;
use crate::config::Config;
use crate::jvm::files::PLAIN_MODE;
use crate::logs::entries::Journal;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::block_on;
use crate::machine::deadline::Deadline;
use crate::model::{DirectoryId, Priority, Role, VoteOutcome};
use crate::plan::records::Voter;
use crate::supervisor::policy::VOTE_LIMIT;

use super::directory;
use super::step::{Step, next_step};

/// The time that the leader has for an addition. It usually needs 0.1 s.
const ADD_LIMIT: Duration = Duration::from_secs(10);

fn record(config: &Config) -> PathBuf {
    config.paths.state_dir.join(Role::Controller.as_str()).join("replaces-voter")
}

/// Removes the record of a replacement, because the controller votes. Blocks.
pub(crate) fn forget(config: &Config) {
    let _ = fs::remove_file(record(config));
}

/// Checks whether this node's controller can become a voter, and with `replace` makes it one. Blocks.
pub(crate) fn vote(config: &Config, replace: bool, journal: &Journal) -> VoteOutcome {
    let Some(own) = directory::read(config) else {
        return VoteOutcome::Waits("kafka-node cannot read directory.id in its meta.properties".to_owned());
    };
    let (config, journal) = (config.clone(), journal.clone());
    let outcome = block_on(Deadline::after(VOTE_LIMIT), async move || steps(&config, own, replace, &journal).await);
    outcome.unwrap_or_else(|| Err("no response in time".to_owned())).unwrap_or_else(VoteOutcome::Failed)
}

async fn steps(config: &Config, own: DirectoryId, replace: bool, journal: &Journal) -> Result<VoteOutcome, String> {
    let (controllers, node, record) = (Controller::all(config), config.this_node(), record(config));
    let (cluster, id) = (config.cluster_id().unwrap_or_default(), node.controller);
    let mut sent: Option<(Step, Result<(), String>)> = None;
    loop {
        let (leader, quorum) = match quorum::describe(&controllers).await {
            Ok(described) => described,
            Err(reason) => return Ok(VoteOutcome::Waits(reason.to_owned())),
        };
        let step = next_step(&quorum, id, own, record.exists());
        // A request that fails may have taken effect, so only the quorum tells.
        if let Some((_, result)) = sent.take_if(|(last, _)| *last == step) {
            return Err(result.err().unwrap_or_else(|| "the voters have not changed".to_owned()));
        }
        let result = match step {
            Step::Done => return Ok(VoteOutcome::Votes),
            Step::Wait(reason) => return Ok(VoteOutcome::Waits(reason.to_owned())),
            Step::Remove(_) | Step::Add if !replace => return Ok(VoteOutcome::Possible),
            Step::Remove(old) => {
                let written = write_whole(&record, own.to_string().as_bytes(), PLAIN_MODE, Durability::PowerCut);
                written.map_err(|error| format!("cannot write {}: {error}", record.display()))?;
                let text = format!(
                    "removing voter {id} with the directory {old}, because this node's controller has a new disk"
                );
                journal.say(Priority::Warning, text);
                voters::remove(leader, cluster, id, old).await
            }
            Step::Add => {
                journal.say(Priority::Info, format!("adding voter {id} with the directory {own}, which has caught up"));
                voters::add(leader, cluster, &Voter::of(config, node, own), ADD_LIMIT).await
            }
        };
        sent = Some((step, result));
    }
}
