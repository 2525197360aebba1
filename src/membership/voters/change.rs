//! Changes the voters of a quorum for `kafka-node apply`, as `step` decides.
//!
//! Effects: requests to the controllers and to a broker; the clock for time limits.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Duration;

use tokio::time::timeout;

use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::voters;
use crate::config::Config;
use crate::machine::deadline::{Deadline, poll};
use crate::model::Role;
use crate::plan::features::can_unregister_controllers;
use crate::plan::records::Voter;

use super::step::{Request, next_request};

/// The time that the leader has for a request. It usually needs 0.1 s.
const LIMIT: Duration = Duration::from_secs(10);
const DEAD: &str = "if a machine is dead, abort, set its leaves = true, and apply again";
const PAUSE: Duration = Duration::from_millis(200);

/// Gives the controller `id` a vote, or removes it. Returns what that waits for; `None` if the quorum has changed.
pub async fn change_voter(config: &Config, id: i32, adds: bool) -> Result<Option<String>, String> {
    let controllers = Controller::all(config);
    let cluster = config.cluster_id().unwrap_or_default();
    let mut sent = None;
    loop {
        // The removal of the leader causes an election.
        let (leader, quorum) =
            poll(Deadline::after(LIMIT), PAUSE, async || quorum::describe(&controllers).await).await?;
        // A request that fails may have taken effect, so only the quorum tells.
        let request = match (next_request(&quorum, id, adds), sent) {
            (Request::Done, _) => return Ok(None),
            (Request::Wait(reason), _) => return Ok(Some(format!("{reason}; {DEAD}"))),
            (_, Some(Err(error))) => return Err(error),
            (_, Some(Ok(()))) => return Ok(Some("the voters have not changed yet".to_owned())),
            (Request::Remove(directory), None) => {
                timeout(LIMIT * 2, voters::remove(leader, cluster, id, directory)).await
            }
            (Request::Add(directory), None) => {
                let node = config.nodes_with(Role::Controller).find(|node| node.controller == id);
                let voter = Voter::of(config, node.ok_or("its configuration lacks the controller")?, directory);
                timeout(LIMIT * 2, voters::add(leader, cluster, &voter, LIMIT)).await
            }
        };
        sent = Some(request.unwrap_or_else(|_| Err("the active controller did not respond in time".to_owned())));
    }
}

/// Lets the quorum store the listeners that `config` gives the voter `id`. The caller must have reached it there.
///
/// A controller reports them unaided, but in Kafka 3.9 only if it has no fetch in flight when a timer ends. On an idle
/// quorum that can take many minutes.
pub async fn store_listeners(config: &Config, id: i32) -> Result<(), String> {
    let controllers = Controller::all(config);
    let cluster = config.cluster_id().unwrap_or_default();
    let (leader, quorum) = quorum::describe(&controllers).await?;
    let directory = quorum.voters.iter().find(|voter| voter.id == id).and_then(|voter| voter.directory);
    let node = config.nodes_with(Role::Controller).find(|node| node.controller == id);
    let voter = Voter::of(
        config,
        node.ok_or("this node's configuration lacks that controller")?,
        directory.ok_or("it is no longer a voter")?,
    );
    let sent = timeout(LIMIT, voters::update(leader, cluster, quorum.epoch, &voter)).await;
    sent.map_err(|_| "the active controller did not respond in time")?
}

pub async fn has_vote(config: &Config, id: i32) -> Result<bool, String> {
    let (_, quorum) = quorum::leader(&Controller::all(config), LIMIT).await.ok_or("no controller is active")?;
    Ok(quorum.voters.iter().any(|voter| voter.id == id))
}

/// Makes a static quorum dynamic. Kafka refuses that while a voter is down.
pub async fn make_dynamic(config: &Config) -> Result<(), String> {
    let controllers = Controller::all(config);
    let is_dynamic = async || match quorum::describe(&controllers).await?.1.is_dynamic() {
        true => Ok(()),
        false => Err("the quorum is still static"),
    };
    if is_dynamic().await.is_err() {
        let mut client = connect(config, Deadline::after(LIMIT)).await?;
        let raised = client.raise_features(&[("kraft.version", 1)], LIMIT).await;
        raised.map_err(|error| format!("{error}; all controllers must run"))?;
    }
    Ok(poll(Deadline::after(LIMIT), PAUSE, is_dynamic).await?)
}

/// Unregisters a controller that has stopped. Returns a remark if this cluster cannot do that.
pub async fn unregister(config: &Config, id: i32) -> Result<Option<String>, String> {
    let features = connect(config, Deadline::after(LIMIT)).await?.features(LIMIT).await;
    if !can_unregister_controllers(&features.map_err(|error| error.to_string())?) {
        return Ok(Some(format!("the controller {id} stays registered, because metadata.version is below 4.4-IV2")));
    }
    let controllers = Controller::all(config);
    let unregistered = timeout(LIMIT, voters::unregister(quorum::leading(&controllers, LIMIT).await?, id)).await;
    unregistered.map_err(|_| "the active controller did not respond in time")?.map(|()| None)
}
