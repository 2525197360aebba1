//! Reads the presences and the documents without a write, and without waiting for one slow broker.
//!
//! Nothing proves that the result is current or permanent. So neither a lock nor the safety check may depend on it, and
//! long work is shown whether or not it has a signature.
//!
//! Effects: reads ZooKeeper or the topics.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;

use crate::cluster::documents::json::ParseError;
use crate::cluster::documents::presence::OnlineNode;
use crate::model::BrokerId;

use super::last_known::LastPresences;
use super::{Backend, CLUSTER_STOP, Document, Store, StoreError};

/// Closing a session is a write for ZooKeeper. An unclosed one expires.
const CLOSE_LIMIT: Duration = Duration::from_millis(200);

pub(crate) struct StaleRead {
    /// The brokers that are registered in ZooKeeper.
    pub brokers: Vec<BrokerId>,
    pub presences: Result<LastPresences, StoreError>,
    pub(super) documents: Result<BTreeMap<&'static str, Document>, StoreError>,
    /// The brokers have replied that the topic of the documents does not exist.
    pub(crate) lacks_topic: bool,
}

impl StaleRead {
    /// Before a takeover it is no error that the topic is missing or silent: no node runs kafka-node.
    pub(crate) fn before_takeover(self) -> StaleRead {
        let is_silent = self.presences.as_ref().is_ok_and(|presences| presences.silence.is_some());
        if self.lacks_topic || is_silent { StaleRead { presences: Ok(LastPresences::default()), ..self } } else { self }
    }

    /// `path` must be one of those that were read.
    pub(crate) fn document(&self, path: &str) -> Result<Document, StoreError> {
        Ok(self.documents.as_ref().map_err(Clone::clone)?.get(path).cloned().unwrap_or_default())
    }

    pub(crate) fn parsed<D>(
        &self,
        path: &'static str,
        parse: fn(&[u8]) -> Result<D, ParseError>,
    ) -> Result<D, StoreError> {
        parse(&self.document(path)?.text).map_err(|why| StoreError::Invalid(path, why))
    }

    /// The presences, unless they are outdated.
    pub(crate) fn current(&self) -> Result<&LastPresences, StoreError> {
        let presences = self.presences.as_ref().map_err(Clone::clone)?;
        presences.why_outdated().map_or(Ok(presences), |reason| Err(StoreError::Failed(reason)))
    }
}

impl Store {
    /// The supervisors that are online, each with the `age` of its presence, within `limit`.
    pub(crate) async fn last_presences(&self, limit: Duration) -> Result<Vec<OnlineNode>, StoreError> {
        Ok(self.stale_read(&[], limit).await.current()?.parsed())
    }

    /// Reads the presences, and the documents at `paths`, within `limit`.
    pub(crate) async fn stale_read(&self, paths: &[&'static str], limit: Duration) -> StaleRead {
        let read = match &self.backend {
            Backend::ZooKeeper(session) => session.stale_read(paths, limit).await,
            Backend::Topic(topic) => topic.stale_read(paths, limit).await,
            Backend::Moving(session, topic) => match session.unless_moved(session.stale_read(paths, limit)).await {
                Err(StoreError::Moved) => topic.stale_read(paths, limit).await,
                read => read,
            },
        };
        let mut stale_read = read.unwrap_or_else(|error| StaleRead {
            brokers: Vec::new(),
            presences: Err(error.clone()),
            documents: Err(error),
            lacks_topic: false,
        });
        if let Some(order) = stale_read.documents.as_mut().ok().and_then(|all| all.get_mut(CLUSTER_STOP)) {
            *order = self.examined_stop(order.clone()).await;
        }
        stale_read
    }

    /// As [`Store::close`], for a store that has only read.
    pub(crate) async fn close_quickly(&self) {
        let _ = timeout(CLOSE_LIMIT, self.close()).await;
    }
}
