//! The safety check of a node that awaits its takeover. It writes nothing: no topic, no znode and no file.
//!
//! Brokers, topics and quorum are read as thoroughly as for any stop. If other nodes run kafka-node already, their
//! presences and the maintenance lock come from a stale read. So the result is an answer, and no permission to stop.
//!
//! Effects: sends requests to brokers, ZooKeeper servers and controllers; the clock for time limits.

use std::time::Duration;

use crate::client::zookeeper::znode::LOCK;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::safety::permission::add_lock;
use crate::cluster::safety::plain::{Supervision, judge, remark};
use crate::cluster::safety::verdict::{ClusterSnapshot, SafetyPolicy, Verdict};
use crate::cluster::store::{CLUSTER_STOP, Store};
use crate::config::Config;
use crate::machine::deadline::Deadline;

use super::quick::add_shared;
use super::{REGISTERED_LIMIT, add_members, brokers, confirm_topics, members, read_topics};

/// As `permission::check_safety`.
pub(crate) async fn check_safety(config: &Config, store: &Store, powers_off: bool, limit: Duration) -> Verdict {
    let config = &config.without_loopback_login();
    let deadline = Deadline::after(limit);
    let mut view = ClusterSnapshot::default();
    let (members, shared, live) = tokio::join!(
        Box::pin(members(config, limit)),
        Box::pin(store.stale_read(&[LOCK, CLUSTER_STOP], limit.min(REGISTERED_LIMIT))),
        Box::pin(read_topics(config, config.this_node().broker, deadline, true, &mut view))
    );
    let shared = shared.before_takeover();
    confirm_topics(config, config, store, shared.presences.is_ok(), deadline, &mut view).await;
    add_members(&mut view, config, members, deadline.left()).await;
    add_shared(&mut view, config, Supervision::Plain, &shared);
    // If the registrations are unknown, `unread` says so, and no broker is called missing.
    let registered = match config.uses_controllers() {
        true => (!live.is_empty()).then_some(&live),
        false => shared.presences.is_ok().then_some(&shared.brokers),
    };
    view.brokers = brokers(config, |broker| registered.is_none_or(|all| all.contains(&broker)));
    let mut verdict = judge(&view, &SafetyPolicy::of(config, powers_off));
    // `add_shared` has reported a store that does not respond.
    if shared.document(LOCK).is_ok() {
        add_lock(&mut verdict, config, None, "", shared.parsed(LOCK, LockDoc::parse));
    }
    verdict.remarks.push(remark(config, |name| view.nodes.iter().any(|it| it.node == *name && it.presence.is_some())));
    verdict
}
