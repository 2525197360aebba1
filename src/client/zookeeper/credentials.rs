//! Hides the znodes with credentials that a KRaft controller creates during a migration. Kafka 3.9 chooses their ACL by
//! the wrong path (`ZkConfigMigrationClient`), so that every client can read the keys of a new SCRAM user.
//!
//! Effects: reads and watches ZooKeeper, and changes ACLs of znodes; a task for the watch.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Duration;

use tokio::time::sleep;
use zookeeper_client::{Client, Error};

use super::acls::hide_below;
use super::session::ZooKeeperSession;

/// With `zookeeper.set.acl`, only Kafka may read these znodes and those below them.
pub(crate) const PARENTS: [&str; 2] = ["/config/users", "/config/brokers"];
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl ZooKeeperSession {
    /// Hides the znodes that exist now, within `limit`.
    pub(crate) async fn hide_credentials(&self, limit: Duration) -> Result<(), String> {
        for parent in PARENTS.into_iter().filter(|_| self.has_acls()) {
            let hidden = self.ask(limit, |client| async move { Ok(hide_below(&client, parent).await?) });
            hidden.await.map_err(|error| format!("cannot protect the znodes below {parent}: {error}"))?;
        }
        Ok(())
    }

    /// Hides each new znode at once, for as long as the present session lasts.
    pub(crate) async fn keep_credentials_hidden(&self) {
        for parent in PARENTS.into_iter().filter(|_| self.protects()) {
            let watch = |client: Client| async move {
                while !client.state().is_terminated() {
                    if hide_and_wait(&client, parent).await.is_err() {
                        sleep(RETRY_PAUSE).await;
                    }
                }
            };
            self.accompany(parent, watch).await;
        }
    }
}

async fn hide_and_wait(client: &Client, parent: &str) -> Result<(), Error> {
    let (_, watcher) = client.list_and_watch_children(parent).await?;
    hide_below(client, parent).await?;
    watcher.changed().await;
    Ok(())
}
