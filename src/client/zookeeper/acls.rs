//! Gives existing znodes the ACLs that Kafka gives new ones (`ZkData.defaultAcls`), as its
//! `zookeeper-security-migration.sh` does. Unlike that tool it creates no znode.
//!
//! Effects: reads and writes ZooKeeper.

use std::time::Duration;

use serde_json::Value;
use zookeeper_client::{Acl, Client, Error, Permission};

use crate::config::Config;
use crate::config::security::SecurityPhase;
use crate::model::Role;

use super::session::{ZooKeeperError, ZooKeeperSession};
use super::znode::{AT_ONCE, HOME};

/// The znodes of Kafka. It leaves `/consumers` open, and other programs may share the ensemble.
const ROOTS: &str = "/admin /brokers /cluster /config /controller /controller_epoch /delegation_token /feature \
    /isr_change_notification /kafka-acl /kafka-acl-changes /kafka-acl-extended /kafka-acl-extended-changes \
    /latest_producer_id_block /log_dir_event_notification /migration";
pub(crate) const USERS: &str = "/config/users";
/// These have credentials, so only Kafka's user may read them.
const SENSITIVE: [&str; 3] = [USERS, "/config/brokers", "/delegation_token/tokens"];

/// Whether `path` is a znode of Kafka or kafka-node, or their root.
pub(crate) fn is_ours(path: &str) -> bool {
    let is_below = |root: &str| path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    path.is_empty() || ROOTS.split(' ').chain([HOME]).any(is_below)
}

pub(crate) fn is_sensitive(path: &str) -> bool {
    SENSITIVE.iter().any(|root| path.starts_with(root))
}

/// Protects or opens all znodes of Kafka and kafka-node. The root counts too, because it decides who may replace them.
pub(crate) async fn set_all(client: &Client, protects: bool) -> Result<(), Error> {
    if !protects {
        delete_hidden_keys(client).await?;
    }
    set_below(client, roots(), |path, acls| change(path, acls, protects)).await?;
    client.set_acl("/", &wanted("/", protects), None).await.map(drop)
}

fn roots() -> Vec<String> {
    ROOTS.split(' ').chain([HOME]).map(str::to_owned).collect()
}

/// `None` if the znode is as it should be.
fn change(path: &str, acls: &[Acl], protects: bool) -> Option<Vec<Acl>> {
    // A znode that the world cannot even read stays so.
    let stays = protects && of_world(acls).is_none();
    Some(wanted(path, protects)).filter(|wanted| !stays && of_world(acls) != of_world(wanted))
}

/// A user whose SCRAM keys only Kafka may read.
struct HiddenUser {
    name: String,
    /// The content of its znode without the keys.
    rest: Value,
    version: i32,
}

async fn find_hidden_users(client: &Client) -> Result<Vec<HiddenUser>, Error> {
    let mut found = Vec::new();
    for name in present(client.list_children(USERS).await)?.unwrap_or_default() {
        let path = format!("{USERS}/{name}");
        let Some(((acls, _), (data, stat))) =
            present(client.get_acl(&path).await)?.zip(present(client.get_data(&path).await)?)
        else {
            continue;
        };
        let mut rest: Value = serde_json::from_slice(&data).unwrap_or_default();
        if of_world(&acls).is_none()
            && let Some(settings) = rest.get_mut("config").and_then(Value::as_object_mut)
            && settings.keys().any(|key| key.starts_with("SCRAM-"))
        {
            settings.retain(|key, _| !key.starts_with("SCRAM-"));
            found.push(HiddenUser { name, rest, version: stat.version });
        }
    }
    Ok(found)
}

/// The users whose keys [`set_all`] deletes when it opens the znodes.
pub(crate) async fn hidden_users(client: &Client) -> Result<Vec<String>, Error> {
    Ok(find_hidden_users(client).await?.into_iter().map(|user| user.name).collect())
}

/// Deletes the SCRAM keys that only Kafka may read. With them, anybody could guess the passwords offline.
async fn delete_hidden_keys(client: &Client) -> Result<(), Error> {
    for HiddenUser { name, rest, version } in find_hidden_users(client).await? {
        client.set_data(&format!("{USERS}/{name}"), rest.to_string().as_bytes(), Some(version)).await?;
    }
    Ok(())
}

/// A znode that `[security] enabled` should have protected, and has not. `None` too unless it protects them.
pub(crate) async fn open_znode(config: &Config, limit: Duration) -> Result<Option<String>, ZooKeeperError> {
    let is_closed = config.security.phase == SecurityPhase::Closed;
    if !is_closed || !config.security.covers_zookeeper || config.quorum() != Role::ZooKeeper {
        return Ok(None);
    }
    let session = ZooKeeperSession::of(config);
    let found = session.ask(limit, |client| async move { Ok(first_open(&client).await?) }).await;
    session.close().await;
    found
}

async fn first_open(client: &Client) -> Result<Option<String>, Error> {
    if change("/", &client.get_acl("/").await?.0, true).is_some() {
        return Ok(Some("/".to_owned()));
    }
    let mut paths = roots();
    while !paths.is_empty() {
        let read = read_some(client, &mut paths).await?;
        if let Some((path, _)) = read.into_iter().find(|(path, acls)| change(path, acls, true).is_some()) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Gives the ACL of `root` to each znode below it that every client can read, unless `root` is open too.
pub(super) async fn hide_below(client: &Client, root: &str) -> Result<(), Error> {
    let Some((hidden, _)) = present(client.get_acl(root).await)?.filter(|(acls, _)| of_world(acls).is_none()) else {
        return Ok(());
    };
    set_below(client, vec![root.to_owned()], |_, acls| of_world(acls).map(|_| hidden.clone())).await
}

/// Walks `paths` and all znodes below them. Writes only what `change` returns, so a second attempt continues the first.
async fn set_below(
    client: &Client,
    mut paths: Vec<String>,
    change: impl Fn(&str, &[Acl]) -> Option<Vec<Acl>>,
) -> Result<(), Error> {
    while !paths.is_empty() {
        let read = read_some(client, &mut paths).await?;
        let writes = Vec::from_iter(read.iter().filter_map(|(path, acls)| Some((path, change(path, acls)?))));
        for write in Vec::from_iter(writes.iter().map(|(path, acls)| client.set_acl(path, acls, None))) {
            present(write.await)?;
        }
    }
    Ok(())
}

/// Reads the ACLs of the last `paths`, and puts their children in their place.
async fn read_some(client: &Client, paths: &mut Vec<String>) -> Result<Vec<(String, Vec<Acl>)>, Error> {
    let some = paths.split_off(paths.len().saturating_sub(AT_ONCE / 2));
    let reads = Vec::from_iter(some.iter().map(|path| (path, client.get_acl(path), client.list_children(path))));
    let mut found = Vec::new();
    for (path, acls, children) in reads {
        let Some(((acls, _), children)) = present(acls.await)?.zip(present(children.await)?) else { continue };
        paths.extend(children.iter().map(|child| format!("{path}/{child}")));
        found.push((path.clone(), acls));
    }
    Ok(found)
}

fn of_world(acls: &[Acl]) -> Option<Permission> {
    acls.iter().find(|acl| acl.scheme() == "world").map(Acl::permission)
}

pub(super) fn wanted(path: &str, protects: bool) -> Vec<Acl> {
    let world = |permission| Acl::new_const(permission, "world", "anyone");
    let own = Acl::new_const(Permission::ALL, "auth", "");
    match protects {
        false => vec![world(Permission::ALL)],
        true if is_sensitive(path) => vec![own],
        true => vec![own, world(Permission::READ)],
    }
}

/// `None` for a znode that does not exist.
fn present<T>(reply: Result<T, Error>) -> Result<Option<T>, Error> {
    reply.map(Some).or_else(|error| if error == Error::NoNode { Ok(None) } else { Err(error) })
}
