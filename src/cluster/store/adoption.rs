//! Gives a signature to unfinished work that has none, for `kafka-node key adopt`.
//!
//! Effects: reads and writes ZooKeeper or the topic.

use std::time::Duration;

use crate::client::zookeeper::znode::ROLL;
use crate::cluster::documents::json::ParseError;
use crate::cluster::documents::roll::RollDoc;

use super::{Document, Procedure, Store, StoreError, Trust};

/// A document without a signature, as it was read.
pub(crate) struct Unsigned<D> {
    pub doc: D,
    /// The nodes do not carry out what it orders.
    pub is_unfinished: bool,
    path: &'static str,
    text: Vec<u8>,
}

impl Store {
    pub(crate) async fn unsigned_roll(&self, limit: Duration) -> Result<Option<Unsigned<RollDoc>>, StoreError> {
        self.unsigned(limit, ROLL, |trust, stored| trust.roll(stored)).await
    }

    pub(crate) async fn unsigned_work<P: Procedure>(&self, limit: Duration) -> Result<Option<Unsigned<P>>, StoreError> {
        self.unsigned(limit, P::PATH, |trust, stored| trust.work(stored).map(Some)).await
    }

    async fn unsigned<D>(
        &self,
        limit: Duration,
        path: &'static str,
        admit: impl Fn(Trust, &Document) -> Result<Option<D>, ParseError>,
    ) -> Result<Option<Unsigned<D>>, StoreError> {
        let stored = self.stored(limit, path).await?;
        let doc = admit(Trust::Any, &stored).map_err(|why| StoreError::Invalid(path, why))?;
        let is_unfinished = admit(Trust::SignedOrFinished, &stored).is_err();
        Ok(doc.filter(|_| stored.serial.is_err()).map(|doc| Unsigned { doc, is_unfinished, path, text: stored.text }))
    }

    /// Stores `text` with a signature in place of the document, unless that has changed since it was `shown`.
    pub(crate) async fn adopt<D>(&self, shown: &Unsigned<D>, text: String, limit: Duration) -> Result<(), StoreError> {
        let (path, before) = (shown.path, &shown.text);
        let sign = |current: &Document| match current.serial {
            // The reply to an earlier try was lost, or another command was faster.
            Ok(_) => Ok((None, ())),
            Err(_) if current.text == *before => Ok((Some(text.clone()), ())),
            Err(_) => Err(StoreError::Refused(format!("{path} has just been changed; run this command again"))),
        };
        self.trusting(Trust::Signed).change(limit, path, sign).await
    }
}
