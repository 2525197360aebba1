//! The shared document that orders all nodes to stop (`kafka-node stop --cluster`).
//!
//! Effects: reads and writes ZooKeeper or the topic.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::identity::wall_clock;
use crate::cluster::documents::json::{self, ParseError};
use crate::cluster::documents::presence::OnlineNode;
use crate::model::{ALL_POWER_OFF, Binds, ClusterStop};

use super::{CLUSTER_STOP, Document, Store, StoreError};

/// The beginning of `by` in an order that no person has given.
const BY_NODE: &str = "kafka-node of ";
/// Any client may have written a presence, and must not use up the serial numbers.
const HIGHEST_SERIAL: u64 = u64::MAX / 2;

impl Store {
    /// Lets the next order pass the replay guards of the nodes that are `online`. A withdrawn order leaves no serial
    /// number in the store, and this machine may be new, or its clock behind that of the last order.
    pub async fn outrank_earlier_stops(&self, online: &[OnlineNode]) {
        let serials = online.iter().filter_map(|node| node.facts.stop_serial);
        if let Some(serial) = serials.filter(|serial| *serial < HIGHEST_SERIAL).max() {
            self.signer.sign_above(CLUSTER_STOP, serial).await;
        }
    }

    /// Orders every node to stop, within `limit`. Replaces an earlier order. Returns the order as a text for people.
    pub async fn order_cluster_stop(&self, by: &str, because: &str, limit: Duration) -> Result<String, StoreError> {
        let order = SignedCommand { by: by.to_owned(), because: because.to_owned(), since: wall_clock() };
        let line = json::render(&order);
        let text = parse(line.as_bytes()).map_err(|why| StoreError::Invalid(CLUSTER_STOP, why))?.text();
        // What a node has only concluded must not replace what a person has ordered.
        let yields_to = |current: &Document| {
            order.is_of_power_off() && matches!(cluster_stop(current), Ok(Some(it)) if it.binds != Binds::Nobody)
        };
        self.change(limit, CLUSTER_STOP, |current| Ok(((!yields_to(current)).then(|| line.clone()), text.clone())))
            .await
    }

    /// The order with the verdict on its signature. The keys are read only if there is one.
    pub(super) async fn examined_stop(&self, stored: Document) -> Document {
        if stored.number.is_none() {
            return stored;
        }
        self.signer.warrant().await.examine(CLUSTER_STOP, stored)
    }

    /// Withdraws the current order, within `limit`. Returns whether there was one.
    pub async fn withdraw_cluster_stop(&self, limit: Duration) -> Result<bool, StoreError> {
        // If an earlier try withdrew the order but its reply was lost, the next try finds none.
        let found = AtomicBool::new(false);
        let withdraw = |current: &Document| {
            let exists = current.number.is_some();
            Ok((exists.then(String::new), found.fetch_or(exists, Ordering::Relaxed) || exists))
        };
        self.change(limit, CLUSTER_STOP, withdraw).await
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct SignedCommand {
    by: String,
    because: String,
    since: String,
}

impl SignedCommand {
    fn is_of_power_off(&self) -> bool {
        self.by.starts_with(BY_NODE) && self.because == ALL_POWER_OFF
    }

    /// `requested by ada on kafkanode1, since 2026-01-01T02:00:00Z: rack moves`.
    fn text(&self) -> String {
        let parts = [(" by ", &self.by), (", since ", &self.since), (": ", &self.because)];
        let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
        given.fold("requested".to_owned(), |text, (before, value)| text + before + value)
    }
}

/// Who gives the order, and why, if `node` finds that all machines power off.
pub(crate) fn of_power_off(node: &str) -> (String, String) {
    (format!("{BY_NODE}{node}"), ALL_POWER_OFF.to_owned())
}

/// The order to stop all nodes, if there is one.
pub(crate) fn cluster_stop(document: &Document) -> Result<Option<ClusterStop>, ParseError> {
    let Some(number) = document.number else { return Ok(None) };
    let order = parse(&document.text)?;
    let binds = match document.serial {
        // Machines must be able to power off together in a cluster without a key.
        _ if order.is_of_power_off() && !document.is_doubtful() => Binds::PoweringOff,
        Ok(_) => Binds::All,
        Err(_) => Binds::Nobody,
    };
    Ok(Some(ClusterStop { number, text: order.text(), binds }))
}

fn parse(data: &[u8]) -> Result<SignedCommand, ParseError> {
    json::parse(data, "the request to stop all nodes")
}
