//! The shared document that switches the watchdog off on all nodes (`kafka-node watchdog off --cluster`), or single
//! actions (`kafka-node actions report --cluster`).
//!
//! A document that cannot be parsed counts as off: an operator may have meant that, and without the watchdog a cluster
//! is no worse than plain Kafka. For the same reason only switching on needs a signature (`node::switches`).
//!
//! Effects: reads and writes ZooKeeper or the topic.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::client::zookeeper::znode::WATCHDOG;
use crate::cluster::documents::identity::wall_clock;
use crate::cluster::documents::json::{self, ParseError};
use crate::machine::background::{Boxed, unboxed};
use crate::model::{ActionOff, OffScope, SwitchChange, Switches, WatchdogOff};

use super::stale_read::StaleRead;
use super::{Document, Store, StoreError};

/// "On" is a document too, not an empty text: while a migration moves the documents, ZooKeeper still accepts deletions.
#[derive(Default, Serialize, Deserialize)]
struct SwitchDoc {
    off: Option<WatchdogOff>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    actions: Vec<ActionOff>,
}

impl SwitchDoc {
    /// The document that a command changes and signs. If the `stored` one has no signature, a client may have removed
    /// switches from it that the nodes still keep, as this node's `known` ones show.
    fn completed(self, stored: &Document, known: &Switches) -> SwitchDoc {
        if !stored.is_doubtful() {
            return self;
        }
        let (off, actions) = known.only_added(self.off.as_ref(), &self.actions);
        SwitchDoc { off, actions }
    }
}

impl Store {
    /// The switch of the cluster if it is off now, within `limit`.
    pub async fn read_watchdog(&self, limit: Duration) -> Result<Option<WatchdogOff>, StoreError> {
        // The restart token depends on this, so it must not wait for the keys on a disk that hangs.
        let read = |current: &Document| Ok((None, Box::new(switch(&current.text)) as Boxed));
        let off: Option<WatchdogOff> = unboxed(self.change_as_stored(limit, WATCHDOG, read).await?);
        Ok(off.filter(|off| !off.has_expired(&wall_clock())))
    }

    /// Switches the watchdog off on all nodes, or on with `None`, within `limit`. This replaces a damaged document, but
    /// not one of a later kafka-node.
    pub async fn set_watchdog(
        &self,
        off: Option<WatchdogOff>,
        known: &Switches,
        limit: Duration,
    ) -> Result<(), StoreError> {
        let set = self.change(limit, WATCHDOG, |current| {
            let actions = match parse(&current.text) {
                Err(why) if why.is_of_later_release() => return Err(StoreError::Invalid(WATCHDOG, why)),
                parsed => parsed.unwrap_or_default().completed(current, known).actions,
            };
            let text = json::render(&SwitchDoc { off: off.clone(), actions });
            Ok(((current.text != text.as_bytes() || current.is_doubtful()).then_some(text), ()))
        });
        set.await
    }

    /// Changes the switches of single actions on all nodes, within `limit`. Returns the former ones.
    pub(crate) async fn switch_actions(
        &self,
        change: &SwitchChange,
        known: &Switches,
        limit: Duration,
    ) -> Result<Vec<ActionOff>, StoreError> {
        let set = self.change(limit, WATCHDOG, |current| {
            let mut doc =
                parse(&current.text).map_err(|why| StoreError::Invalid(WATCHDOG, why))?.completed(current, known);
            doc.actions.retain(|it| !it.off.has_expired(&wall_clock()));
            let former = doc.actions.clone();
            change.apply_to(&mut doc.actions);
            Ok((Some(json::render(&doc)), former))
        });
        set.await
    }
}

impl StaleRead {
    /// The actions that only report on all nodes now. The document must be one of those that were read.
    pub(crate) fn actions_off(&self) -> Vec<ActionOff> {
        let mut all = self.document(WATCHDOG).map(|it| actions_off(&it.text)).unwrap_or_default();
        all.retain(|it| !it.off.has_expired(&wall_clock()));
        all
    }

    /// As [`Store::read_watchdog`]. The document must be one of those that were read.
    pub(crate) fn watchdog_off(&self) -> Result<Option<WatchdogOff>, StoreError> {
        Ok(switch(&self.document(WATCHDOG)?.text).filter(|off| !off.has_expired(&wall_clock())))
    }
}

/// The switch in this document if it is off, even if its time is over.
pub(crate) fn switch(text: &[u8]) -> Option<WatchdogOff> {
    match parse(text) {
        Ok(doc) => doc.off.map(|off| WatchdogOff { scope: OffScope::Cluster, ..off }),
        Err(why) => Some(WatchdogOff {
            by: "kafka-node".to_owned(),
            because: StoreError::Invalid(WATCHDOG, why).to_string(),
            since: String::new(),
            until: None,
            scope: OffScope::Cluster,
        }),
    }
}

/// The switches of single actions in this document, even if their time is over.
pub(crate) fn actions_off(text: &[u8]) -> Vec<ActionOff> {
    parse(text).unwrap_or_default().actions
}

fn parse(text: &[u8]) -> Result<SwitchDoc, ParseError> {
    if text.is_empty() {
        return Ok(SwitchDoc::default());
    }
    json::parse(text, "the switch of the watchdog")
}
