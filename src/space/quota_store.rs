//! Reads and writes the cluster's `producer_byte_rate` quotas, with or without a running broker.
//!
//! With KRaft and during a migration, a read may lack a write of the last moments.
//!
//! Effects: sends requests to ZooKeeper, brokers and controllers. Only for short-lived processes.

use std::future::Future;
use std::time::Duration;

use serde_json::Value;
use tokio::time::timeout;
use zookeeper_client::{Client, Error};

use crate::client::kafka::bootstrap::connect_to_any;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::quorum::{self, Controller};
use crate::client::kafka::requests::Reason;
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::client::zookeeper::{quotas as znodes, znode};
use crate::cluster::safety::dual_write::await_written;
use crate::config::{ClusterKind, Config};
use crate::machine::deadline::Deadline;
use crate::model::MigrationPhase;
use crate::model::settings::{QUOTA_CLIENT, QUOTA_USER, QuotaChange, QuotaEntity};
use crate::start_guard::metadata;

use super::quota_requests::{Changes, Entity, KEY, MARKER, Name, Quotas};

/// The time for a step whose failure does not count.
const OPTIONAL_LIMIT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// This node's, which is ready.
    Broker,
    /// No broker runs.
    Quorum,
}

pub async fn read(config: &Config, via: Via, deadline: Deadline) -> Result<Quotas, String> {
    let found = match (&config.kind, via) {
        (ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_), _) => read_znodes(config, deadline).await?,
        (ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. }, Via::Broker) => {
            describe(config, deadline).await?
        }
        (ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. }, Via::Quorum) => {
            metadata::committed(config, deadline).await?.quotas(KEY)
        }
    };
    Ok(found.into_iter().map(|(entity, value)| (from_kafka(entity), value)).collect())
}

/// Carries out the steps in their order. It stops at the first error, or after a step for which `may_stop` says so.
pub async fn write(
    config: &Config,
    via: Via,
    steps: &[Changes],
    deadline: Deadline,
    mut may_stop: impl FnMut(&Changes) -> bool,
) -> Result<(), String> {
    if steps.is_empty() {
        return Ok(());
    }
    let mut server = server(config, via, deadline).await?;
    for step in steps {
        let changes = Vec::from_iter(step.iter().map(|(entity, value)| (to_kafka(entity), *value)));
        if let Some(server) = &mut server {
            let altered = server.alter_quotas(KEY, &changes, deadline).await;
            altered.map_err(|error| explain(&error, server, "AlterConfigs"))?;
            if step.values().any(Option::is_none) {
                complete_dual_write(config, &changes, deadline).await?;
            }
        } else {
            write_znodes(config, &changes, deadline).await?;
        }
        if may_stop(step) {
            return Ok(());
        }
    }
    // Each braking saves values under new names, so their empty znodes would add up.
    if let Some(zookeeper) = config.with_zookeeper()
        && steps.iter().any(|step| step.get(&Entity::client(MARKER)) == Some(&None))
    {
        let deadline = deadline.min(Deadline::after(OPTIONAL_LIMIT));
        let _ =
            ask(zookeeper, deadline, |client, _| async move { Ok(znodes::delete_empty(&client, MARKER).await?) }).await;
    }
    Ok(())
}

/// A broker would read the same znodes, and its handler would block while ZooKeeper has no quorum.
async fn read_znodes(config: &Config, deadline: Deadline) -> Result<Vec<(QuotaEntity, f64)>, String> {
    let visible = ask(config, deadline, |client, _| async move {
        match znodes::read(&client, KEY).await {
            Err(Error::NoAuth) => Ok(None),
            found => Ok(Some(found?)),
        }
    });
    match visible.await? {
        Some(found) => Ok(found),
        None => describe(config, deadline).await.map_err(|error| format!("ZooKeeper's ACLs hide the quotas; {error}")),
    }
}

async fn describe(config: &Config, deadline: Deadline) -> Result<Vec<(QuotaEntity, f64)>, String> {
    let mut broker = own_broker(config, deadline).await?;
    let found = broker.quotas(KEY, deadline.left()).await;
    found.map_err(|error| explain(&error, &broker, "DescribeConfigs"))
}

/// A runaway producer makes each handshake slow, so no controller is asked for a current broker. Its metadata may be
/// old, which the watch notices by the quotas that the other nodes have seen.
pub(super) async fn own_broker(config: &Config, deadline: Deadline) -> Result<BrokerClient, String> {
    connect_to_any(config, deadline, |node| node.name == config.this_node().name).await
}

/// The broker or controller that takes the changes; `None` if ZooKeeper does.
async fn server(config: &Config, via: Via, deadline: Deadline) -> Result<Option<BrokerClient>, String> {
    let server = match (&config.kind, via) {
        (_, Via::Broker) => own_broker(config, deadline).await?,
        (ClusterKind::ZooKeeper, Via::Quorum) => return Ok(None),
        (ClusterKind::ZooKeeperInMigration(_), Via::Quorum) if !controllers_decide(config, deadline).await? => {
            return Ok(None);
        }
        (
            ClusterKind::ZooKeeperInMigration(_) | ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. },
            Via::Quorum,
        ) => {
            let controllers = config.with_controllers().map(Controller::all).unwrap_or_default();
            quorum::leading(&controllers, deadline.left() / 2).await?.client()
        }
    };
    Ok(Some(server))
}

/// Whether the controllers of a migration have taken over. They would overwrite a change that only ZooKeeper has.
async fn controllers_decide(config: &Config, deadline: Deadline) -> Result<bool, String> {
    let znode = ask(config, deadline, |client, _| async move {
        client.sync("/controller").await?;
        Ok(znode::read(&client, "/controller").await?)
    });
    let controller: Value = serde_json::from_slice(&znode.await?.data).unwrap_or_default();
    Ok(controller["kraftControllerEpoch"].as_i64().is_some_and(|epoch| epoch >= 0))
}

/// In a migration, the active controller fails to copy a request to ZooKeeper that removes the last quota of a client id
/// (`KRaftMigrationZkWriter.handleClientQuotasDelta`, Kafka 3.9). Brokers that use ZooKeeper would keep the brake.
async fn complete_dual_write(config: &Config, changes: &[QuotaChange], deadline: Deadline) -> Result<(), String> {
    let may_copy = config.phase().is_some_and(|phase| phase < MigrationPhase::Finalized);
    if may_copy && let Some(zookeeper) = config.with_zookeeper() {
        // The copy of an earlier change must not arrive later.
        let limit = OPTIONAL_LIMIT.min(deadline.left() / 2);
        let _ = timeout(limit, await_written(config, limit)).await;
        write_znodes(zookeeper, changes, deadline).await?;
    }
    Ok(())
}

async fn write_znodes(config: &Config, changes: &[QuotaChange], deadline: Deadline) -> Result<(), String> {
    let written =
        ask(config, deadline, |client, protects| async move { znodes::write(&client, KEY, changes, protects).await });
    written.await.map_err(|error| format!("cannot write the quotas to ZooKeeper: {error}"))
}

/// Runs `steps` in a session of their own. They receive whether new znodes get ACLs.
pub(super) async fn ask<T, F>(
    config: &Config,
    deadline: Deadline,
    steps: impl Fn(Client, bool) -> F,
) -> Result<T, String>
where
    F: Future<Output = Result<T, ZooKeeperError>>,
{
    let session = ZooKeeperSession::of(config);
    let result = session.ask(deadline.left(), |client| steps(client, session.protects())).await;
    let _ = timeout(OPTIONAL_LIMIT.min(deadline.left()), session.close()).await;
    result.map_err(|error| error.to_string())
}

/// The usual remedy for a denial does not name the rights for quotas.
fn explain(error: &KafkaError, server: &BrokerClient, right: &str) -> String {
    if !error.is(Reason::ClusterAuthorizationFailed) {
        return error.to_string();
    }
    format!(
        "{} denies {} the permission {right} on the cluster; add this user to super.users, or grant it AlterConfigs on the cluster",
        error.address,
        server.connector().user()
    )
}

fn from_kafka(mut entity: QuotaEntity) -> Entity {
    let mut name = |kind: &str| Some(entity.remove(kind)?.map_or(Name::Default, Name::Named));
    Entity { user: name(QUOTA_USER), client: name(QUOTA_CLIENT) }
}

fn to_kafka(entity: &Entity) -> QuotaEntity {
    let part = |(kind, name): (&str, &Option<Name>)| match name.as_ref()? {
        Name::Default => Some((kind.to_owned(), None)),
        Name::Named(name) => Some((kind.to_owned(), Some(name.clone()))),
    };
    [(QUOTA_USER, &entity.user), (QUOTA_CLIENT, &entity.client)].into_iter().filter_map(part).collect()
}

#[cfg(test)]
mod tests {
    use crate::start_guard::image::Image;

    use super::*;

    #[test]
    fn the_metadata_log_sets_and_removes_one_key() {
        let record = |key: &str, value: f64, removes: u8| {
            let head = b"\x01\x0e\x00\x03\x05user\x04ada\x00\x0aclient-id\x00\x00";
            [&head[..], &[key.len() as u8 + 1], key.as_bytes(), &value.to_be_bytes(), &[removes, 0]].concat()
        };
        let entity = Entity { user: Some(Name::Named("ada".to_owned())), client: Some(Name::Default) };
        assert_eq!(from_kafka(to_kafka(&entity)), entity);
        let mut image = Image::default();
        image.apply(&record(KEY, 1031.0, 0)).expect("a record");
        image.apply(&record("consumer_byte_rate", 5.0, 0)).expect("a record");
        assert_eq!(image.quotas(KEY), [(to_kafka(&entity), 1031.0)]);
        image.apply(&record(KEY, 0.0, 1)).expect("a record");
        assert!(image.quotas(KEY).is_empty());
    }
}
