//! After an aborted upgrade, makes the release to which a JVM has gone back the one of this node again.
//!
//! Effects: through `choose`, the files in `state_dir`; asks this node's supervisor, and reads `/proc`.

use std::io;

use crate::config::Config;
use crate::jvm::former::Record;
use crate::machine::host::release_in;
use crate::machine::node_release::{chosen_release, release_of};
use crate::model::{Release, Role};
use crate::report::ask;
use crate::report::status::jvms;
use crate::upgrade::stages::aborted::former_choice;
use crate::upgrade::stages::document::Upgrade;

use super::choose::{choose, may_enter};

/// Returns whether the node has returned to the `former` release.
pub async fn keep(config: &Config, upgrade: &Upgrade, former: &Release) -> io::Result<bool> {
    let gone_back = gone_back(config);
    let mut releases = running_releases(config);
    // A JVM that has gone back may be down at this moment.
    releases.extend(gone_back.is_some().then(|| former.kafka.clone()));
    if !upgrade.returns_to(former, chosen_release(config).as_ref(), &releases) {
        return Ok(false);
    }
    may_enter(config, former).await.map_err(io::Error::other)?;
    let recorded = gone_back.and_then(|record| record.chosen());
    let before = former_choice(former, recorded, release_in(&config.kafka.home).as_deref());
    choose(config, before).await.map(|()| true)
}

/// The record of a JVM that has gone back to its former settings. A role that the node no longer has keeps its last
/// record, so only the present JVMs count.
pub(super) fn gone_back(config: &Config) -> Option<Record> {
    let mut records = config.this_node().jvms().filter_map(|role| Record::read(&config.paths.state_dir, role));
    records.find(|record| record.failed.is_some())
}

/// The releases of the JVMs that an upgrade changes.
pub(super) fn running_releases(config: &Config) -> Vec<String> {
    let mut pids = ask::status(&config.paths.runtime_dir).map(|report| jvms(&report)).unwrap_or_default();
    pids.retain(|(role, _)| *role != Role::ZooKeeper || config.zookeeper.home.is_none());
    pids.into_iter().filter_map(|(_, pid)| release_of(pid)).collect()
}
