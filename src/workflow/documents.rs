//! What long work needs from outside: the shared documents, and time. A `Store` provides that in a cluster, and the
//! simulation in a model of one.
//!
//! Effects: the shared documents, the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::cluster::documents::identity::{OnlineNode, new_id, wall_clock};
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::store::{Procedure, REQUEST_TIMEOUT, Store, StoreError};
use crate::model::Moment;

#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Documents {
    async fn read<P: Procedure>(&self) -> Result<P, StoreError>;
    /// The same, with the last rolling restart.
    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), StoreError>;
    /// Replaces a document by the result of `change`, and returns it. If another node writes at the same time,
    /// `change` is called again.
    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, StoreError>;
    async fn edit_roll(&self, change: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>) -> Result<(), StoreError>;
    /// The nodes whose supervisor is online.
    async fn online(&self) -> Result<Vec<OnlineNode>, StoreError>;

    async fn pause(&self, span: Duration);
    fn now(&self) -> Moment;
    /// RFC 3339 in UTC. Only shown to people.
    fn wall_clock(&self) -> String;
    fn new_id(&self) -> String;
}

impl Documents for Store {
    async fn read<P: Procedure>(&self) -> Result<P, StoreError> {
        Store::read(self, REQUEST_TIMEOUT).await
    }

    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), StoreError> {
        Store::read_with_roll(self, REQUEST_TIMEOUT).await
    }

    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, StoreError> {
        Store::edit(self, REQUEST_TIMEOUT, change).await
    }

    async fn edit_roll(&self, change: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>) -> Result<(), StoreError> {
        self.with_roll(REQUEST_TIMEOUT, change).await.map(drop)
    }

    async fn online(&self) -> Result<Vec<OnlineNode>, StoreError> {
        Ok(self.presences(REQUEST_TIMEOUT).await?.into_iter().flatten().collect())
    }

    async fn pause(&self, span: Duration) {
        tokio::time::sleep(span).await;
    }

    fn now(&self) -> Moment {
        static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        Moment::from_origin(ORIGIN.elapsed())
    }

    fn wall_clock(&self) -> String {
        wall_clock()
    }

    fn new_id(&self) -> String {
        new_id()
    }
}
