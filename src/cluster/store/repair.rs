//! Replaces a shared document that is damaged or has no signature, for `lock reset`, `roll reset`, `upgrade reset` and
//! `stop --cluster --withdraw`. No supervisor does this: only an operator can know that the lost content does not
//! matter.
//!
//! A document that is intact, or that a later kafka-node has written, is never replaced.
//!
//! Effects: reads and writes ZooKeeper or the topic.

use std::fmt;
use std::time::Duration;

use serde::de::IgnoredAny;

use crate::client::zookeeper::znode::{APPLY, LOCK, ROLL, UPGRADE, WATCHDOG};
use crate::cluster::documents::identity::wall_clock;
use crate::cluster::documents::json::{self, ParseError};
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::model::{RollVerb, Version};

use super::stop_order::cluster_stop;
use super::{CLUSTER_STOP, Document, Procedure, Store, StoreError, Trust};

/// How many bytes of a replaced document are shown.
const SHOWN: usize = 2000;

/// A shared document that an operator can reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resettable {
    Lock,
    Roll,
    Upgrade,
    Apply,
    ClusterStop,
}

/// What a reset has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replaced {
    /// Why the document could not be parsed.
    pub damage: ParseError,
    /// Its content in quotes, with every byte escaped that is not printable ASCII.
    pub content: String,
    /// The reset has ended an upgrade of Kafka, because it is unknown how far its rolling restart was.
    pub aborts_upgrade: bool,
}

impl Resettable {
    fn path(self) -> &'static str {
        match self {
            Resettable::Lock => LOCK,
            Resettable::Roll => ROLL,
            Resettable::Upgrade => UPGRADE,
            Resettable::Apply => APPLY,
            Resettable::ClusterStop => CLUSTER_STOP,
        }
    }

    fn damage<P: Procedure>(self, document: &Document) -> Option<ParseError> {
        match self {
            Resettable::Lock => LockDoc::parse(&document.text).err(),
            Resettable::Roll => Trust::Signed.roll(document).err(),
            Resettable::Upgrade | Resettable::Apply => Trust::Signed.work::<P>(document).err(),
            Resettable::ClusterStop => cluster_stop(document).err(),
        }
    }
}

impl fmt::Display for Resettable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Resettable::Lock => "the maintenance lock",
            Resettable::Roll => "the plan of the rolling restart",
            Resettable::Upgrade => "the plan of the upgrade",
            Resettable::Apply => "the plan of apply",
            Resettable::ClusterStop => "the request to stop all nodes",
        })
    }
}

/// The end of the error message for the document at `path`: the command that repairs it.
pub(crate) fn remedy(path: &str, damage: &ParseError) -> &'static str {
    let is_unsigned = matches!(damage, ParseError::Unsigned(_));
    match path {
        _ if damage.is_of_later_release() => "",
        ROLL if is_unsigned => "; if it is yours: kafka-node key adopt; if not: kafka-node roll reset --because TEXT",
        UPGRADE if is_unsigned => {
            "; if it is yours: kafka-node key adopt; if not: kafka-node upgrade reset --because TEXT"
        }
        APPLY if is_unsigned => "; if it is yours: kafka-node key adopt; if not: kafka-node apply reset --because TEXT",
        LOCK => "; to repair it: kafka-node lock reset --because TEXT",
        ROLL => "; to repair it: kafka-node roll reset --because TEXT",
        UPGRADE => "; to repair it: kafka-node upgrade reset --because TEXT",
        APPLY => "; to repair it: kafka-node apply reset --because TEXT",
        CLUSTER_STOP => "; to remove it: kafka-node stop --cluster --withdraw",
        WATCHDOG => "; to repair it: kafka-node watchdog on --cluster",
        _ => "",
    }
}

impl Store {
    /// Replaces a damaged document: by a free lock, an aborted rolling restart, no upgrade, or no request to stop. Each
    /// request has the time `limit`.
    pub async fn reset<P: Procedure>(
        &self,
        which: Resettable,
        by: &str,
        because: &str,
        limit: Duration,
    ) -> Result<Replaced, StoreError> {
        let found = self.stored(limit, which.path()).await?;
        let damage = which.damage::<P>(&found).ok_or_else(|| StoreError::Refused(format!("{which} is not damaged")))?;
        self.check_writer(which, &found, &damage, limit).await?;
        let (fresh, aborts_upgrade) = match which {
            Resettable::Lock => (LockDoc::free().render(), false),
            Resettable::Roll => self.aborted_roll::<P>(by, because, limit).await?,
            Resettable::Upgrade => (self.no_upgrade::<P>(limit).await?, false),
            Resettable::Apply => (P::default().render(), false),
            Resettable::ClusterStop => (String::new(), false),
        };
        let replace = |current: &Document| match (&current.text, current.number.is_some()) {
            (text, true) if *text == found.text => Ok((Some(fresh.clone()), ())),
            // The reply to an earlier try was lost.
            (text, _) if text == fresh.as_bytes() => Ok((None, ())),
            _ => Err(StoreError::Refused(format!("{which} has just been changed; check whether it is still damaged"))),
        };
        self.change(limit, which.path(), replace).await?;
        Ok(Replaced { damage, content: quoted(&found.text), aborts_upgrade })
    }

    /// Fails if a later kafka-node may have written the document. Such a release raises the format version, or adds
    /// values that this one does not know.
    async fn check_writer(
        &self,
        which: Resettable,
        found: &Document,
        damage: &ParseError,
        limit: Duration,
    ) -> Result<(), StoreError> {
        if damage.is_of_later_release() {
            return Err(StoreError::Refused(format!("a later kafka-node has written the document: {damage}")));
        }
        if json::parse::<IgnoredAny>(&found.text, "").is_err() {
            return Ok(());
        }
        let mut online = self.presences(limit).await?.into_iter().flatten();
        match online.find(|it| Version::of(&it.seen.version) > Version::of(env!("CARGO_PKG_VERSION"))) {
            Some(later) => Err(StoreError::Refused(format!(
                "{} runs the later kafka-node {}, which may have written {which}; run this command on that node",
                later.node, later.seen.version
            ))),
            None => Ok(()),
        }
    }

    /// The document that replaces a damaged rolling restart, and whether it ends an upgrade. With any other id than
    /// that of the upgrade's stage, the stage would count as not begun, and its raised protocol as not raised.
    async fn aborted_roll<P: Procedure>(
        &self,
        by: &str,
        because: &str,
        limit: Duration,
    ) -> Result<(String, bool), StoreError> {
        let upgrade = match self.trusting(Trust::Any).read::<P>(limit).await {
            Err(StoreError::Invalid(..)) => None, // no node follows that upgrade
            read => read?.abortable_roll(),
        };
        let id = upgrade.clone().unwrap_or_else(|| "reset".to_owned());
        let because = format!("replaces a damaged plan: {because}");
        let roll = RollDoc::plan(&id, RollVerb::Restart, by, &because, &wall_clock(), Vec::new());
        Ok((RollDoc { state: RollState::Aborted { by: by.to_owned() }, ..roll }.render(), upgrade.is_some()))
    }

    /// The document that replaces a damaged upgrade. Each node knows the release that it runs, so the next upgrade can
    /// be planned without the old document, but only while no node changes its release.
    async fn no_upgrade<P: Procedure>(&self, limit: Duration) -> Result<String, StoreError> {
        let changes_releases = |roll: RollDoc| !roll.is_over() && roll.steps.iter().any(|step| step.release.is_some());
        if self.read_roll(limit).await?.is_some_and(changes_releases) {
            return Err(StoreError::Refused(
                "a rolling restart of the upgrade is in progress; wait for its end, or end it: kafka-node roll abort"
                    .to_owned(),
            ));
        }
        Ok(P::default().render())
    }
}

fn quoted(content: &[u8]) -> String {
    let (shown, rest) = content.split_at(content.len().min(SHOWN));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more bytes", rest.len()) };
    format!("\"{}\"{more}", shown.escape_ascii())
}
