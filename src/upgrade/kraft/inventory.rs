//! The metadata of a cluster as ZooKeeper has it: compared with that of the controllers during a migration to KRaft,
//! and as a copy for people who have to repair something.
//!
//! Effects: reads ZooKeeper, and sends requests to brokers and to the active controller.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use serde::Deserialize;
use zookeeper_client::{Client, Error};

use crate::client::kafka::bootstrap::connect_to_any;
use crate::client::kafka::broker::KafkaErrorKind;
use crate::client::kafka::entities::{self, Entities};
use crate::client::kafka::grants::{self, ACL_ROOTS, TOKENS};
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::settings::Settings;
use crate::client::zookeeper::config_znode::ConfigZnode;
use crate::client::zookeeper::credentials;
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::znode::{AT_ONCE, DELETIONS, TOPICS, read_all};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::model::{Counted, MigrationPhase, Role};
use crate::upgrade::kraft::secured::{has_authorizer, has_tokens};

use super::proofs::with_session;

const CONFIG: &str = "/config";
/// Topics in one request.
const BATCH: usize = 50;

/// What ZooKeeper has about a topic.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct TopicZnode {
    /// Kafka before 2.8 does not write it.
    pub(crate) topic_id: Option<String>,
    /// The brokers of each partition.
    pub(crate) partitions: BTreeMap<i32, Vec<i32>>,
    /// It is marked for deletion, which never ends while the broker of a replica is down. The controllers do not copy
    /// such a topic (`ZkTopicMigrationClient.iterateTopics`).
    #[serde(skip)]
    pub(crate) is_deleted: bool,
}

/// Checks, within `limit`, whether the controllers have the same topics, settings and ACLs as ZooKeeper has now.
/// Only brokers report quotas, logins and tokens, so these are compared when the brokers use the controllers.
///
/// # Errors
/// The differences, with their names.
pub async fn compare(config: &Config, limit: Duration) -> Result<(), String> {
    let deadline = Deadline::after(limit);
    let (topics, znodes) = with_session(config, async |session| {
        let topics = topics(session, deadline.left()).await?;
        let read = session.ask(deadline.left(), |client| async move {
            tree(&client, &[CONFIG, ACL_ROOTS[0], ACL_ROOTS[1], TOKENS]).await
        });
        Ok((topics, read.await.map_err(|error| error.to_string())?))
    })
    .await?;
    let settings = |name: &String| {
        let text = znodes.get(&format!("{CONFIG}/topics/{name}"));
        let znode: ConfigZnode = text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        znode.config
    };
    let ours: BTreeMap<String, _> = topics.keys().map(|name| (name.clone(), settings(name))).collect();
    let controllers = config.with_controllers().map(Controller::all).unwrap_or_default();
    let leader = quorum::leading(&controllers, deadline.left()).await?;
    let mut controller = leader.client();
    let (mut absent, mut surplus, mut different) = (Counted::default(), Counted::default(), Counted::default());
    let names: Vec<String> = ours.keys().cloned().collect();
    for batch in names.chunks(BATCH) {
        let keys: BTreeSet<&str> = batch.iter().flat_map(|name| ours[name].keys().map(String::as_str)).collect();
        let keys: Vec<&str> = keys.into_iter().collect();
        let theirs = match controller.topic_configs(batch, &keys, deadline.left()).await {
            // Nothing is known about the settings then, but the topics are compared below.
            Err(error) if matches!(error.kind, KafkaErrorKind::Version(_)) => break,
            theirs => theirs.map_err(|error| error.to_string())?,
        };
        for name in batch {
            // A topic that the controller does not have is found below.
            let Some(Ok(theirs)) = theirs.get(name) else { continue };
            let differs = |(key, value): &(&String, &String)| theirs.get(*key).is_some_and(|it| !is_same(it, value));
            ours[name].iter().filter(differs).for_each(|(key, _)| different.add(format!("{key} of topic {name}")));
        }
    }
    let mut broker = connect_to_any(config, deadline, |_| true).await?;
    let seen = broker.metadata(None, deadline.left()).await.map_err(|error| error.to_string())?;
    for (name, topic) in topics.iter().filter(|(_, topic)| !topic.is_deleted) {
        let Some(theirs) = seen.topics.get(name) else {
            absent.add(format!("topic {name}"));
            continue;
        };
        let replicas =
            theirs.partitions.iter().map(|it| (it.index, it.replicas.iter().map(|broker| broker.0).collect()));
        if topic.partitions != replicas.collect::<BTreeMap<i32, Vec<i32>>>() {
            different.add(format!("replicas of topic {name}"));
        }
    }
    seen.topics.keys().filter(|name| !topics.contains_key(*name)).for_each(|name| surplus.add(format!("topic {name}")));
    let (mut ours, mut theirs) = (Entities::new(), Entities::new());
    if has_authorizer(config) {
        ours.extend(grants::acls(&znodes)?);
        // A controller without an authorizer refuses this request.
        theirs.extend(controller.acls(deadline.left()).await.map_err(|error| error.to_string())?.into_iter().flatten());
    }
    if config.phase() >= Some(MigrationPhase::Brokers) {
        ours.extend(entities::of_zookeeper(&znodes));
        theirs.extend(broker.entities(deadline.left()).await.map_err(|error| error.to_string())?);
        let tokens = grants::tokens(&znodes);
        if !tokens.is_empty() {
            unseen_token(&tokens, broker.tokens(deadline.left()).await)?.iter().for_each(|name| absent.add(name));
        }
    }
    for (name, value) in &ours {
        match theirs.get(name) {
            None => absent.add(name),
            Some(theirs) if !is_same(theirs, value) => different.add(name),
            Some(_) => {}
        }
    }
    theirs.keys().filter(|name| !ours.contains_key(*name)).for_each(|name| surplus.add(name));
    let difference = match (absent.is_empty(), surplus.is_empty(), different.is_empty()) {
        (false, _, _) => format!("ZooKeeper has metadata that the controllers do not have: {absent}"),
        (_, false, _) => format!("the controllers have not written this metadata to ZooKeeper yet: {surplus}"),
        (_, _, false) => format!("ZooKeeper and the controllers have different values for {different}"),
        (true, true, true) => return Ok(()),
    };
    let mut nodes = config.with_controllers().into_iter().flat_map(|it| it.nodes_with(Role::Controller));
    let node = nodes.find(|node| node.controller == leader.id).map_or("its node", |node| node.name.as_str());
    Err(format!(
        "{difference}; if this continues, see the log of the active controller on {node}. A restart of that node overwrites ZooKeeper with the controllers' metadata, so first repeat through a broker each change that only ZooKeeper has and that must stay"
    ))
}

/// Fails if the active controller reports, within `limit`, an ACL that ZooKeeper cannot store. A controller that does
/// not reply must not block the way back.
pub(crate) async fn check_storable(config: &Config, limit: Duration) -> Result<(), String> {
    let Some(controllers) = config.with_controllers().filter(|_| has_authorizer(config)) else { return Ok(()) };
    let (deadline, all) = (Deadline::after(limit), Controller::all(controllers));
    let Ok(leader) = quorum::leading(&all, limit / 2).await else { return Ok(()) };
    leader.client().acls(deadline.left()).await.into_iter().flatten().try_for_each(|acl| acl.map(drop))
}

/// Checks before a migration, within `limit`, that the controllers can copy the ACLs, and that kafka-node may read what
/// [`compare`] needs.
pub(crate) async fn check_comparable(config: &Config, limit: Duration) -> Result<(), String> {
    let deadline = Deadline::after(limit);
    let roots = &[credentials::PARENTS[0], ACL_ROOTS[0], ACL_ROOTS[1], TOKENS];
    let znodes = with_session(config, async |session| {
        let read = session.ask(limit, |client| async move { tree(&client, roots).await });
        read.await.map_err(|error| format!("cannot read the users and ACLs in ZooKeeper: {error}"))
    })
    .await?;
    grants::acls(&znodes)?;
    if !has_tokens(config) {
        return Ok(());
    }
    // The first token may be created later, so the broker must allow the request even if there is none.
    let seen = connect_to_any(config, deadline, |_| true).await?.tokens(deadline.left()).await;
    unseen_token(&grants::tokens(&znodes), seen)?
        .map_or(Ok(()), |name| Err(format!("the broker does not report the {name}")))
}

/// The first of the `stored` delegation tokens that is missing in the reply of a broker.
fn unseen_token(
    stored: &BTreeMap<String, String>,
    reply: Result<Option<BTreeSet<String>>, impl Display>,
) -> Result<Option<String>, String> {
    let advice = "kafka-node sees all tokens only if it logs in as a super user: see [kafka] client.listener";
    let seen = reply.map_err(|error| {
        format!("cannot list the delegation tokens ({error}); {advice}; if you use none, remove their secret key")
    })?;
    let unseen = seen.and_then(|seen| stored.iter().find(|(id, _)| !seen.contains(*id)));
    Ok(unseen.map(|(_, name)| format!("{name} ({advice})")))
}

/// Whether two values of a setting are equal. ZooKeeper has what the client sent, but Kafka reports numbers, lists and
/// booleans in its own form.
fn is_same(one: &str, other: &str) -> bool {
    let items = |list: &str| list.split(',').map(|item| item.trim().to_ascii_lowercase()).collect::<Vec<_>>();
    // Java accepts a letter for the type at the end of a fraction.
    let number = |text: &str| text.trim().trim_end_matches(['d', 'D', 'f', 'F']).parse::<f64>().ok();
    items(one) == items(other) || number(one).is_some() && number(one) == number(other)
}

/// All topics, by name.
pub(crate) async fn topics(
    session: &ZooKeeperSession,
    limit: Duration,
) -> Result<BTreeMap<String, TopicZnode>, String> {
    let deleted = children(session, DELETIONS, limit).await?;
    let topic = |(name, data): (String, Vec<u8>)| {
        let topic =
            TopicZnode { is_deleted: deleted.contains_key(&name), ..serde_json::from_slice(&data).unwrap_or_default() };
        (name, topic)
    };
    Ok(children(session, TOPICS, limit).await?.into_iter().map(topic).collect())
}

/// The settings of all `topics` or `brokers`, by name.
pub(crate) async fn settings(
    session: &ZooKeeperSession,
    kind: &str,
    limit: Duration,
) -> Result<BTreeMap<String, Settings>, String> {
    let znodes = children(session, &format!("{CONFIG}/{kind}"), limit).await?;
    let settings = |data: &[u8]| serde_json::from_slice::<ConfigZnode>(data).unwrap_or_default().config;
    Ok(znodes.into_iter().map(|(name, data)| (name, settings(&data))).collect())
}

/// The content of the znodes directly below `parent`, by name.
async fn children(
    session: &ZooKeeperSession,
    parent: &str,
    limit: Duration,
) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let children = session.ask(limit, |client| async move {
        let names = match client.list_children(parent).await {
            Err(Error::NoNode) => Vec::new(), // no broker has ever registered in this cluster
            names => names?,
        };
        let paths: Vec<String> = names.iter().map(|name| format!("{parent}/{name}")).collect();
        let existing =
            names.into_iter().zip(read_all(&client, &paths).await?).filter(|(_, znode)| znode.stat.is_some());
        Ok(existing.map(|(name, znode)| (name, znode.data)).collect())
    });
    children.await.map_err(|error| error.to_string())
}

/// All znodes and their content as JSON, within `limit`.
pub async fn copy(config: &Config, limit: Duration) -> Result<String, String> {
    let znodes = with_session(config, async |session| {
        let read = session.ask(limit, |client| async move { tree(&client, &[""]).await });
        read.await.map_err(|error| format!("cannot copy ZooKeeper's data: {error}"))
    });
    serde_json::to_string_pretty(&znodes.await?).map_err(|error| error.to_string())
}

/// All znodes below `roots`. The root is an empty text.
async fn tree(client: &Client, roots: &[&str]) -> Result<BTreeMap<String, String>, ZooKeeperError> {
    let (mut all, mut parents) = (BTreeMap::new(), roots.iter().map(|root| (*root).to_owned()).collect::<Vec<_>>());
    while !parents.is_empty() {
        let some = parents.split_off(parents.len().saturating_sub(AT_ONCE));
        let lists: Vec<_> =
            some.iter().map(|path| (client.list_children(if path.is_empty() { "/" } else { path }), path)).collect();
        let mut children = Vec::new();
        for (list, path) in lists {
            match list.await {
                Ok(names) => children.extend(names.into_iter().map(|name| format!("{path}/{name}"))),
                Err(Error::NoNode) => {} // deleted meanwhile
                Err(error) => return Err(error.into()),
            }
        }
        children.retain(|path| path != "/zookeeper");
        for some in children.chunks(AT_ONCE) {
            let pending: Vec<_> = some.iter().map(|path| (client.get_data(path), path)).collect();
            for (znode, path) in pending {
                let (data, stat) = match znode.await {
                    Err(Error::NoAuth)
                        if credentials::PARENTS.iter().chain([&TOKENS]).any(|it| path.starts_with(it)) =>
                    {
                        return Err(ZooKeeperError::Failed(format!("kafka-node's login may not read {path}")));
                    }
                    // Deleted meanwhile, or it belongs to another application.
                    Err(Error::NoNode | Error::NoAuth) => continue,
                    znode => znode?,
                };
                parents.extend((stat.num_children > 0).then(|| path.clone()));
                all.insert(path.clone(), String::from_utf8_lossy(&data).into_owned());
            }
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_that_are_refused_or_hidden_come_with_the_remedy() {
        assert!(unseen_token(&BTreeMap::new(), Err("not allowed")).is_err_and(|it| it.contains("client.listener")));
        let stored = [("id".to_owned(), "token of a".to_owned())].into();
        let unseen = |id: &str| unseen_token(&stored, Ok::<_, &str>(Some([id.to_owned()].into()))).expect("a reply");
        assert!(unseen("other").is_some_and(|it| it.starts_with("token of a") && it.contains("super user")));
        assert_eq!(unseen("id"), None);
    }

    #[test]
    fn what_a_client_sent_equals_what_kafka_reports() {
        for (sent, reported) in
            [("compact, delete", "compact,delete"), ("False", "false"), (" +5", "5"), (".50", "0.5"), ("0.5d", "0.5")]
        {
            assert!(is_same(sent, reported), "{sent}");
        }
        for (sent, reported) in [("compact", "compact,delete"), ("true", "false"), ("5", "50"), ("gzip", "zstd")] {
            assert!(!is_same(sent, reported), "{sent}");
        }
    }
}
