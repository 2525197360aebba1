//! The shared document that orders all nodes to stop (`kafka-node stop --cluster`).
//!
//! Effects: reads and writes ZooKeeper or the topic.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::cluster::documents::identity::wall_clock;
use crate::cluster::documents::json::{self, ParseError};
use crate::model::ClusterStop;

use super::{CLUSTER_STOP, Document, Store, StoreError};

impl Store {
    /// Orders every node to stop, within `limit`. Replaces an earlier order. Returns the order as a text for people.
    pub async fn order_cluster_stop(&self, by: &str, because: &str, limit: Duration) -> Result<String, StoreError> {
        let line = json::render(&Order { by: by.to_owned(), because: because.to_owned(), since: wall_clock() });
        let text = order_text(line.as_bytes()).map_err(|why| StoreError::Invalid(CLUSTER_STOP, why))?;
        self.change(limit, CLUSTER_STOP, |_| Ok((Some(line.clone()), text.clone()))).await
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
struct Order {
    by: String,
    because: String,
    since: String,
}

/// The order to stop all nodes, if there is one.
pub(crate) fn cluster_stop(document: &Document) -> Result<Option<ClusterStop>, ParseError> {
    let order = |number| Ok(ClusterStop { number, text: order_text(&document.text)? });
    document.number.map(order).transpose()
}

/// `requested by ada on kafkanode1, since 2026-01-01T02:00:00Z: rack moves`.
fn order_text(data: &[u8]) -> Result<String, ParseError> {
    let Order { by, because, since } = json::parse(data, "the request to stop all nodes")?;
    let parts = [(" by ", by), (", since ", since), (": ", because)];
    let given = parts.into_iter().filter(|(_, value)| !value.is_empty());
    Ok(given.fold("requested".to_owned(), |text, (before, value)| text + before + &value))
}
