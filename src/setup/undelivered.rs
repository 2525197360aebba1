//! A failure of the root unit for which the supervisor's child has not waited. A download can outlast that child, and
//! without its failure the next child would only begin it again.
//!
//! Effects: one file in `/run`; the clock.

use std::fs;
use std::time::Duration;

use crate::machine::atomic_write::{Durability, write_as_caller};
use crate::machine::host::HostRoot;
use crate::workflow::setup::{UnitReply, UnitRequest};

const FILE: &str = "/run/kafka-node-setup.failure";
/// The next child asks within seconds. A later request is that of an operator who tries again.
const LIFETIME: Duration = Duration::from_secs(60);

pub(crate) fn keep(root: &HostRoot, request: &UnitRequest, reply: &UnitReply) {
    if reply.setup.failure.is_some() {
        let text = request.to_string() + &serde_json::to_string(reply).unwrap_or_default();
        let _ = write_as_caller(&root.at(FILE), text.as_bytes(), 0o600, Durability::Process); // the journal has it too
    }
}

/// The reply to the same request, once.
pub(crate) fn take(root: &HostRoot, request: &UnitRequest) -> Option<UnitReply> {
    let path = root.at(FILE);
    let reply = serde_json::from_str(fs::read_to_string(&path).ok()?.strip_prefix(&request.to_string())?).ok();
    let age = fs::metadata(&path).and_then(|meta| meta.modified()).ok()?.elapsed().ok();
    fs::remove_file(&path).ok().and(reply).filter(|_| age.is_some_and(|age| age < LIFETIME))
}
