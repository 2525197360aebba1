//! Adds, updates and removes voters of a dynamic quorum (Kafka 3.9 and later). `membership::voters` calls it.
//!
//! Absent on purpose: whether a change is safe, which Kafka does not check either. A request that fails may have taken
//! effect, so the caller reads the quorum again after each.
//!
//! Effects: requests to the active controller.

use std::time::Duration;

use crate::client::connection::wire::{error_code, request};
use crate::model::{DirectoryId, Fields};
use crate::plan::records::{Voter, compact_text};

use super::controller::Controller;

const ADD_RAFT_VOTER: (i16, i16) = (80, 0);
const REMOVE_RAFT_VOTER: (i16, i16) = (81, 0);
const UPDATE_RAFT_VOTER: (i16, i16) = (82, 0);
const UNREGISTER_CONTROLLER: (i16, i16) = (94, 0);
const CONTROLLER_ID_NOT_REGISTERED: i16 = 136;
const CORRELATION: i32 = 1;

/// Asks `leader` to add `voter`, and to give up after `limit`.
pub async fn add(leader: &Controller, cluster: &str, voter: &Voter, limit: Duration) -> Result<(), String> {
    let limit = i32::try_from(limit.as_millis()).unwrap_or(i32::MAX).to_be_bytes();
    change(leader, ADD_RAFT_VOTER, &[&compact_text(cluster), &limit[..], &voter.encoded()].concat()).await
}

pub async fn remove(leader: &Controller, cluster: &str, id: i32, directory: DirectoryId) -> Result<(), String> {
    change(leader, REMOVE_RAFT_VOTER, &[&compact_text(cluster), &id.to_be_bytes()[..], &directory.0].concat()).await
}

/// Lets the `leader` of `epoch` store the listeners of `voter`.
pub async fn update(leader: &Controller, cluster: &str, epoch: i32, voter: &Voter) -> Result<(), String> {
    let fields = [&compact_text(cluster), &epoch.to_be_bytes()[..], &voter.encoded_with_versions()].concat();
    change(leader, UPDATE_RAFT_VOTER, &fields).await
}

/// Lets `leader` forget a controller that has no vote (Kafka 4.4).
pub async fn unregister(leader: &Controller, id: i32) -> Result<(), String> {
    match send(leader, UNREGISTER_CONTROLLER, &id.to_be_bytes()).await? {
        Reply { code: CONTROLLER_ID_NOT_REGISTERED, .. } => Ok(()),
        reply => reply.into_result(),
    }
}

async fn change(leader: &Controller, api: (i16, i16), fields: &[u8]) -> Result<(), String> {
    send(leader, api, fields).await?.into_result()
}

struct Reply {
    code: i16,
    message: String,
}

impl Reply {
    fn into_result(self) -> Result<(), String> {
        match self.code {
            0 => Ok(()),
            code if self.message.is_empty() => Err(format!("the active controller replied with {}", error_code(code))),
            code => Err(format!("the active controller replied with {}: {}", error_code(code), self.message)),
        }
    }
}

async fn send(leader: &Controller, api: (i16, i16), fields: &[u8]) -> Result<Reply, String> {
    // Neither the header nor the request has tagged fields.
    let reply = leader.send(&request(api, CORRELATION, &[&[0], fields, &[0]].concat())).await;
    let reply = reply.map_err(|failure| failure.to_string())?;
    let mut fields = Fields::of(&reply, CORRELATION)?;
    fields.tags()?;
    fields.int("the throttle time")?;
    let code = fields.short("the error code")?;
    let message = if api == UPDATE_RAFT_VOTER { &[] } else { fields.compact_text("the error message")? };
    let message: String = String::from_utf8_lossy(message).chars().filter(|c| !c.is_control()).take(200).collect();
    Ok(Reply { code, message })
}
