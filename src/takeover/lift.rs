//! Lifts the brake and kafka-node's throttles if no other node runs kafka-node, for `takeover --back` and the removal
//! of the package. Each step can be repeated, also on several nodes at once.
//!
//! Effects: reads the presences and the document of `apply`; reads and changes quotas and settings; the control socket;
//! the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::{Duration, SystemTime};

use kafka_node_core::takeover::lift::{by_hand, has_throttles, is_any_alive, other_supervisors, restorations};
use tokio::time::{sleep, timeout};

use crate::apply::document::ApplyDoc;
use crate::cluster::documents::presence::OVERDUE;
use crate::cluster::store::{Store, presences};
use crate::config::Config;
use crate::diagnosis::tool_at;
use crate::machine::clock::rfc3339;
use crate::machine::deadline::{Deadline, poll};
use crate::membership::moves::{self, Values};
use crate::model::settings::Alteration;
use crate::model::{ActionOff, Automatic, NodeName, OffScope, Role, SwitchChange, WatchdogOff};
use crate::report::ask;
use crate::space::brake::CHANGE_LIMIT;
use crate::space::catch_up::{end_in_quorum, stored_settings};
use crate::space::quota_requests::{Brake, steps};
use crate::space::quota_store::{self, Via};

/// For everything. `xtask/package/remove.sh` waits a little longer.
const LIMIT: Duration = Duration::from_secs(110);
/// For one read. A longer one could find a lowered quota, and miss the saved value that another node deletes meanwhile.
const READ_LIMIT: Duration = CHANGE_LIMIT;
const PAUSE: Duration = Duration::from_secs(1);
/// Long enough for the stop that follows.
const SWITCH_LASTS: Duration = Duration::from_mins(15);
const LIMITS: &str = "kafka-node's emergency quota (brake) and replication throttles";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    NothingFound,
    Lifted(Found),
    /// These nodes still run kafka-node.
    Kept(Vec<NodeName>),
    Failed(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Brake,
    Throttles,
    Both,
}

impl Outcome {
    /// What the operator reads.
    pub(crate) fn text(&self, config: &Config) -> Option<String> {
        Some(match self {
            Outcome::NothingFound => return None,
            Outcome::Lifted(found) => {
                let what = match found {
                    Found::Brake => "kafka-node's emergency quota (brake)",
                    Found::Throttles => "kafka-node's replication throttles",
                    Found::Both => LIMITS,
                };
                format!("lifted {what}, and restored your own values: no other node runs kafka-node")
            }
            Outcome::Kept(nodes) => {
                let nodes = Vec::from_iter(nodes.iter().map(NodeName::as_str)).join(", ");
                format!("{LIMITS} are left to the nodes that still run kafka-node: {nodes}")
            }
            Outcome::Failed(error) => {
                let listener = config.own_or_first_broker().and_then(|node| node.network_listener());
                let address = listener.map_or("HOST:PORT".to_owned(), |it| it.advertised.to_string());
                let commands = by_hand(&tool_at(config, &address, "kafka-configs.sh"));
                format!("cannot lift {LIMITS}, if the cluster has any: {error}\n{commands}")
            }
        })
    }
}

/// Ends within [`LIMIT`].
pub(crate) async fn lift(config: &Config, store: &Store) -> Outcome {
    match timeout(LIMIT, try_lift(config, store)).await {
        Ok(outcome) => outcome.unwrap_or_else(Outcome::Failed),
        Err(_) => Outcome::Failed(format!("the cluster has not completed the requests in {} s", LIMIT.as_secs())),
    }
}

async fn try_lift(config: &Config, store: &Store) -> Result<Outcome, String> {
    // A read of the documents or presences would create kafka-node's topic, which the operator may have deleted.
    let in_store = async {
        let lacks_topic = store.stale_read(&[], READ_LIMIT).await.lacks_topic;
        if lacks_topic { None } else { Some(store) }
    };
    let (brake, store_if_any, values) = tokio::join!(find_brake(config), in_store, read_settings(config));
    let throttles = find_throttles(values, store_if_any).await;
    match (&brake, &throttles) {
        (Ok(None), Ok(due)) if due.is_empty() => return Ok(Outcome::NothingFound),
        (Err(error), Err(_)) => return Err(error.clone()),
        (Ok(_), _) | (_, Ok(_)) => {}
    }
    if let Some(store) = store_if_any {
        let others = await_others(config, store).await?;
        if !others.is_empty() {
            // No other node ends the throttle of this one's rescue.
            if throttles.is_ok_and(|due| !due.is_empty()) {
                end_in_quorum(config, Deadline::after(READ_LIMIT)).await?;
            }
            return Ok(Outcome::Kept(others));
        }
    }

    // A failure of one part must not keep the other in place.
    let lifting = async {
        let Some(via) = brake? else { return Ok::<_, String>(false) };
        switch_brake_off(config)?;
        match lift_brake(config, via).await {
            // The ACLs of ZooKeeper may deny what a broker allows.
            Err(error) if via == Via::Quorum => lift_brake(config, Via::Broker).await.map_err(|_| error)?,
            lifted => lifted?,
        }
        Ok(true)
    };
    let restoring = async {
        let due = throttles?;
        if due.is_empty() {
            return Ok::<_, String>(false);
        }
        restore_throttles(config, store, store_if_any, due).await.map(|()| true)
    };
    let (had_brake, had_throttles) = tokio::join!(lifting, restoring);
    Ok(match (had_brake?, had_throttles?) {
        (true, true) => Outcome::Lifted(Found::Both),
        (true, false) => Outcome::Lifted(Found::Brake),
        (false, true) => Outcome::Lifted(Found::Throttles),
        (false, false) => Outcome::NothingFound,
    })
}

/// The way on which anything of a brake was found. The quorum comes first, because this node's broker may be down.
async fn find_brake(config: &Config) -> Result<Option<Via>, String> {
    let find = async |via| {
        let quotas = quota_store::read(config, via, Deadline::after(READ_LIMIT)).await?;
        Ok::<_, String>((Brake::of(&quotas) != Brake::Off).then_some(via))
    };
    match find(Via::Quorum).await {
        // The brake needs no right to read the metadata log. With ZooKeeper both ways read the same znodes.
        Err(error) if !config.uses_zookeeper() => find(Via::Broker).await.map_err(|_| error),
        found => found,
    }
}

async fn read_settings(config: &Config) -> Result<Values, String> {
    let brokers = Vec::from_iter(config.nodes_with(Role::Kafka).map(|node| node.broker));
    stored_settings(config, &brokers, Deadline::after(READ_LIMIT)).await
}

async fn find_throttles(values: Result<Values, String>, store: Option<&Store>) -> Result<Vec<Alteration>, String> {
    let values = values?;
    let mut saved = Vec::new();
    if let Some(store) = store
        && has_throttles(&values)
    {
        let doc: ApplyDoc = patiently(async || store.read(READ_LIMIT).await.map_err(|error| error.to_string())).await?;
        saved.extend(doc.change.into_iter().flat_map(|change| change.moving.saved));
    }
    Ok(restorations(&values, &saved))
}

async fn restore_throttles(
    config: &Config,
    store: &Store,
    documents: Option<&Store>,
    mut due: Vec<Alteration>,
) -> Result<(), String> {
    patiently(async || {
        moves::restore(config, store, &due, Deadline::after(READ_LIMIT)).await?;
        due = find_throttles(read_settings(config).await, documents).await?;
        due.first().map_or(Ok(()), |it| Err(format!("Kafka keeps the throttles of {}", it.resource)))
    })
    .await
}

/// For a cluster that has responded. A broker may have just started, or stopped.
async fn patiently<T, E>(attempt: impl AsyncFnMut() -> Result<T, E>) -> Result<T, E> {
    poll(Deadline::after(READ_LIMIT), PAUSE, attempt).await
}

/// The other nodes that run kafka-node. With KRaft it waits until one of them writes, or all presences have expired.
async fn await_others(config: &Config, store: &Store) -> Result<Vec<NodeName>, String> {
    let look = async || {
        let registered = patiently(async || store.registered(READ_LIMIT).await).await;
        let registered = registered.map_err(|error| format!("it is unknown which nodes run kafka-node: {error}"))?;
        Ok::<_, String>(other_supervisors(&config.this_node().name, registered.online))
    };
    let expiry = Deadline::after(if store.has_moved() { presences::LASTS + OVERDUE } else { Duration::ZERO });
    let first = look().await?;
    let mut others = first.clone();
    while !others.is_empty() && !is_any_alive(&first, &others) && !expiry.is_over() {
        sleep(PAUSE).await;
        others = look().await?;
    }
    Ok(others.into_keys().collect())
}

/// A supervisor that still runs here would set the brake again before it stops.
fn switch_brake_off(config: &Config) -> Result<(), String> {
    let runtime_dir = &config.paths.runtime_dir;
    if !ask::is_listening(runtime_dir) {
        return Ok(());
    }
    let now = SystemTime::now();
    let off = WatchdogOff {
        by: "kafka-node".to_owned(),
        because: "the package is being removed".to_owned(),
        since: rfc3339(now),
        until: Some(rfc3339(now + SWITCH_LASTS)),
        scope: OffScope::Node,
    };
    let switch = ActionOff { action: Automatic::Brake.describe().name.to_owned(), off };
    ask::watchdog(runtime_dir, &SwitchChange::Report(vec![switch])).map(drop).map_err(|error| error.to_string())
}

/// The caller limits the time.
async fn lift_brake(config: &Config, via: Via) -> Result<(), String> {
    let mut has_waited = false;
    loop {
        let quotas = quota_store::read(config, via, Deadline::after(READ_LIMIT)).await?;
        let brake = Brake::of(&quotas);
        match brake {
            Brake::Off => return Ok(()),
            // The child of a supervisor that has just stopped may still be lowering quotas, so their saved values stay.
            Brake::Lifted if !has_waited => sleep(CHANGE_LIMIT).await,
            Brake::Lifted | Brake::On(_) => {
                // Only the steps that lower a quota use the clock.
                quota_store::write(config, via, &steps(&quotas, Brake::Off, 0), Deadline::after(LIMIT), |_| false)
                    .await?;
                sleep(PAUSE).await;
            }
        }
        has_waited = brake == Brake::Lifted;
    }
}
