//! Hides the znodes with credentials that a KRaft controller creates during a migration. Kafka 3.9 chooses their ACL by
//! the wrong path (`ZkConfigMigrationClient`), so that every client can read the keys of a new SCRAM user.
//!
//! Effects: reads and watches ZooKeeper, and changes ACLs of znodes; a task for the watch.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Duration;

use tokio::time::sleep;
use zookeeper_client::{Acl, Client, Error};

use super::session::ZooKeeperSession;
use super::znode::AT_ONCE;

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

/// Gives the ACL of `root` to each znode below it that every client can read.
async fn hide_below(client: &Client, root: &str) -> Result<(), Error> {
    let is_open = |acls: &[Acl]| acls.iter().any(|acl| acl.scheme() == "world");
    let Some((hidden, _)) = existing(client.get_acl(root).await)?.filter(|(acls, _)| !is_open(acls)) else {
        return Ok(());
    };
    let mut parents = vec![root.to_owned()];
    while let Some(parent) = parents.pop() {
        for names in existing(client.list_children(&parent).await)?.unwrap_or_default().chunks(AT_ONCE) {
            let paths: Vec<String> = names.iter().map(|name| format!("{parent}/{name}")).collect();
            let pending: Vec<_> = paths.iter().map(|path| (client.get_acl(path), path)).collect();
            for (reply, path) in pending {
                let Some((acls, stat)) = existing(reply.await)? else { continue };
                if is_open(&acls) {
                    existing(client.set_acl(path, &hidden, None).await)?;
                }
                parents.extend((stat.num_children > 0).then(|| path.clone()));
            }
        }
    }
    Ok(())
}

fn existing<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    match reply {
        Err(Error::NoNode) => Ok(None),
        reply => reply.map(Some),
    }
}
