//! What proves that a phase of the migration from ZooKeeper to KRaft is complete: the replies of brokers and
//! controllers, and two znodes. Log lines prove nothing here.
//!
//! The znodes of Kafka 3.9: `/controller` names the controller, which is a broker before the migration. `/migration`
//! says how far the controllers have copied the metadata; they write it as long as they write to ZooKeeper. Neither is
//! ephemeral once a KRaft controller has written it.
//!
//! If `/migration` is left from an earlier attempt whose controllers still have their data, these controllers delete
//! all topics that they do not know. So [`clear`] deletes both znodes while no controller runs, and only then may a
//! controller start, on an empty disk (`upgrade::kraft::former_attempt`).
//!
//! Effects: sends requests to brokers, controllers and ZooKeeper; deletes these two znodes, raises
//! `/controller_epoch`, and corrects the ACLs of znodes with credentials.

use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::client::connection::connector::Connector;
use crate::client::connection::dial::{self, NoConnection};
use crate::client::kafka::broker::BrokerClient;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::cluster::safety::dual_write::{MIGRATION, MigrationZnode, await_written};
use crate::config::{Config, Node};
use crate::machine::deadline::{Deadline, poll};
use crate::model::{MigrationPhase, Role};

use super::inventory;

const CONTROLLER: &str = "/controller";
const CONTROLLER_EPOCH: &str = "/controller_epoch";
const CLUSTER_ID: &str = "/cluster/id";
/// The feature that every KRaft cluster has.
const METADATA_VERSION: &str = "metadata.version";
/// `kraftControllerEpoch` if a broker is the controller.
const NO_EPOCH: i64 = -1;
/// The pause between two looks at the result of an election.
const ELECTION_PAUSE: Duration = Duration::from_millis(200);
const CONTROLLER_LIMIT: Duration = Duration::from_secs(1);

#[derive(Debug, Deserialize)]
struct ControllerZnode {
    /// Kafka 2.6 does not write it.
    #[serde(default, rename = "kraftControllerEpoch")]
    epoch: Option<i64>,
}

impl ControllerZnode {
    /// Whether a KRaft controller has written it, and not a broker.
    fn is_kraft(&self) -> bool {
        self.epoch.is_some_and(|epoch| epoch != NO_EPOCH)
    }
}

#[derive(Debug, Deserialize)]
struct ClusterId {
    id: String,
}

/// The id of a cluster with ZooKeeper, within `limit`.
pub async fn cluster_id(config: &Config, limit: Duration) -> Result<String, String> {
    with_session(config, async |session| {
        let ClusterId { id } = read(session, CLUSTER_ID, limit).await?.ok_or("the cluster has no id yet")?;
        Ok(id)
    })
    .await
}

/// Checks, within `limit`, whether the whole cluster has completed this phase.
///
/// # Errors
/// What is missing, as text.
pub async fn check(config: &Config, phase: MigrationPhase, limit: Duration) -> Result<(), String> {
    let deadline = Deadline::after(limit);
    match phase {
        MigrationPhase::Withdrawn => {
            have_no_quorum(config).await?;
            let controller: Option<ControllerZnode> =
                with_session(config, async |session| read(session, CONTROLLER, deadline.left()).await).await?;
            missing(controller.is_some_and(|it| !it.is_kraft()), || {
                "no broker has become the active controller yet".to_owned()
            })
        }
        MigrationPhase::Enabled => {
            for (node, mut broker) in brokers(config) {
                let ready = broker.is_migrating(deadline.left()).await.map_err(|error| error.to_string())?;
                missing(ready, || format!("the broker on {} does not report that it is ready to migrate", node.name))?;
            }
            with_session(config, async |session| have_ids(session, deadline.left()).await).await
        }
        MigrationPhase::Copying => {
            with_session(config, async |session| is_copied(session, deadline.left()).await).await?;
            let controllers = config.with_controllers().ok_or("the configuration has no controllers")?;
            follow(controllers, Role::Kafka, |node| node.broker.0, deadline).await?;
            inventory::compare(config, deadline.left()).await?;
            are_reached(config, deadline).await
        }
        MigrationPhase::Brokers => use_controllers(config, deadline).await,
        MigrationPhase::Finalized => {
            for controller in config.with_controllers().map(Controller::all).unwrap_or_default() {
                let mut client = controller.client();
                let migrates = client.is_migrating(deadline.left()).await.map_err(|error| error.to_string())?;
                missing(!migrates, || format!("the controller at {} still writes to ZooKeeper", controller.address))?;
            }
            // ZooKeeper stops next, and may have stopped already.
            let _ = with_session(config, async |session| session.hide_credentials(deadline.left()).await).await;
            Ok(())
        }
        MigrationPhase::Done => {
            use_controllers(config, deadline).await?;
            follow(config, Role::Controller, |node| node.controller, deadline).await
        }
    }
}

/// Checks, within `limit`, whether the controller of this node can stop permanently on the way back to ZooKeeper.
/// The active one stops last: without the others it can decide nothing more, but it still writes the last changes to
/// ZooKeeper.
///
/// # Errors
/// What it waits for, as text.
pub async fn may_withdraw(config: &Config, limit: Duration) -> Result<(), String> {
    let deadline = Deadline::after(limit);
    let Some(controllers) = config.with_controllers() else { return Ok(()) };
    let (all, own) = (Controller::all(controllers), controllers.this_node().controller);
    let leader = quorum::leader(&all, deadline.left() / 2).await;
    let leads = leader.is_some_and(|(address, _)| all.iter().any(|it| it.id == own && it.address == address));
    // The only controller of a cluster cannot wait for others.
    if leads && all.len() > 1 {
        have_no_quorum(config).await?;
    }
    await_written(config, deadline.left()).await
}

/// Lets the controllers elect a leader again, within `limit`, as the active one does when it stops. Returns what
/// happened; `None` if there is no active controller, or no other one.
pub async fn change_controller(config: &Config, limit: Duration) -> Result<Option<String>, String> {
    let Some(config) = config.with_controllers() else { return Ok(None) };
    let (deadline, all) = (Deadline::after(limit), Controller::all(config));
    let before = quorum::leader(&all, deadline.left() / 4).await.filter(|_| all.len() > 1);
    let Some((_, before)) = before else { return Ok(None) };
    quorum::end_epoch(&all, config.cluster_id().unwrap_or_default(), before.leader, before.epoch, CONTROLLER_LIMIT)
        .await?;
    let elected = async || {
        let now = quorum::leader(&all, CONTROLLER_LIMIT).await.filter(|(_, now)| now.epoch > before.epoch);
        now.ok_or_else(|| "the controllers have not elected a new active controller yet".to_owned())
    };
    let (address, _) = poll(deadline, ELECTION_PAUSE, elected).await?;
    Ok(Some(format!("the controller at {address} was elected, so that it writes all metadata to ZooKeeper again")))
}

/// Deletes what the controllers of an attempt have left in ZooKeeper, within `limit`, so that a broker becomes the
/// controller again. Fails if the controllers may have a quorum.
pub async fn clear(config: &Config, limit: Duration) -> Result<(), String> {
    have_no_quorum(config).await?;
    with_session(config, async |session| {
        let controller: Option<ControllerZnode> = read(session, CONTROLLER, limit).await?;
        if let Some(epoch) = controller.filter(|it| it.is_kraft()).and_then(|it| it.epoch) {
            raise_controller_epoch(session, epoch, limit).await?;
            let is_kraft = |data: &[u8]| serde_json::from_slice(data).is_ok_and(|it: ControllerZnode| it.is_kraft());
            delete(session, CONTROLLER, is_kraft, limit).await?;
        }
        delete(session, MIGRATION, |_| true, limit).await?;
        session.hide_credentials(limit).await
    })
    .await
}

/// Raises `/controller_epoch` to the last epoch of the KRaft controllers. They write their own epoch into the state of
/// each partition that they change (`ZkTopicMigrationClient`), and it is usually the higher one. A broker that is the
/// controller elects no leader for a partition whose epoch is higher than its own (`ZkPartitionStateMachine`), so the
/// partition would be offline whenever its leader is down.
async fn raise_controller_epoch(session: &ZooKeeperSession, epoch: i64, limit: Duration) -> Result<(), String> {
    let raised = session.ask(limit, |client| async move {
        let (data, stat) = client.get_data(CONTROLLER_EPOCH).await?;
        // With the version, a late request cannot depose a broker that has become the controller meanwhile.
        if serde_json::from_slice(&data).is_ok_and(|current: i64| current < epoch) {
            client.set_data(CONTROLLER_EPOCH, epoch.to_string().as_bytes(), Some(stat.version)).await?;
        }
        Ok(())
    });
    raised.await.map_err(|error| format!("{CONTROLLER_EPOCH} in ZooKeeper: {error}"))
}

fn missing(is_true: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    if is_true { Ok(()) } else { Err(what()) }
}

fn brokers(config: &Config) -> impl Iterator<Item = (&Node, BrokerClient)> {
    let connector = Connector::of(config);
    let client = move |node: &Node| Some(connector.client(node.client_listener()?.advertised.to_string()));
    config.nodes_with(Role::Kafka).filter_map(move |node| Some((node, client(node)?)))
}

/// Whether a controller has logged in to each broker, and the broker to the controller. A broker in ZooKeeper mode
/// forwards this request to the controller that last sent it metadata (`MetadataCacheControllerNodeProvider`).
async fn are_reached(config: &Config, deadline: Deadline) -> Result<(), String> {
    for (node, mut broker) in brokers(config) {
        broker.reassigning(deadline.left()).await.map_err(|error| {
            format!(
                "the active controller has not reached the broker on {} yet ({error}); if this continues, see that controller's log, or run: kafka-node upgrade --back",
                node.name
            )
        })?;
    }
    Ok(())
}

/// Whether each broker works without ZooKeeper.
async fn use_controllers(config: &Config, deadline: Deadline) -> Result<(), String> {
    for (node, mut broker) in brokers(config) {
        let features = broker.features(deadline.left()).await.map_err(|error| error.to_string())?;
        missing(features.contains_key(METADATA_VERSION), || {
            format!("the broker on {} still uses ZooKeeper", node.name)
        })?;
    }
    Ok(())
}

/// Whether each controller or broker has the current metadata, according to the active controller.
async fn follow(config: &Config, role: Role, id: impl Fn(&Node) -> i32, deadline: Deadline) -> Result<(), String> {
    let leader = quorum::leader(&Controller::all(config), deadline.left()).await;
    let (_, seen) = leader.ok_or("no controller is active")?;
    let late = config.nodes_with(role).find(|node| !seen.is_fresh(id(node)));
    let what = if role == Role::Kafka { "broker" } else { "controller" };
    late.map_or(Ok(()), |node| Err(format!("the {what} on {} does not follow the active controller yet", node.name)))
}

/// Without a majority, controllers change nothing, in ZooKeeper or elsewhere. A controller whose machine is down may
/// start later.
async fn have_no_quorum(config: &Config) -> Result<(), String> {
    let known = config.with_controllers().map(Controller::all);
    let controllers = known
        .ok_or("this node does not take part in the migration, so it waits for another node to continue the upgrade")?;
    let mut running = Vec::new();
    for controller in &controllers {
        match timeout(CONTROLLER_LIMIT, dial::connect(&controller.address)).await {
            Ok(Err(NoConnection::Refused)) => {}
            Ok(_) | Err(_) => running.push(controller.address.as_str()),
        }
    }
    let has_none = running.len() * 2 < controllers.len();
    missing(has_none, || {
        format!(
            "waiting for a majority of the controllers to stop: those at {} may still be running; if this continues, run on their nodes: kafka-node why",
            running.join(", ")
        )
    })
}

/// Checks that no controller of an earlier attempt runs. It would bring its old metadata into the new quorum.
pub async fn none_runs(config: &Config) -> Result<(), String> {
    for controller in config.with_controllers().map(Controller::all).unwrap_or_default() {
        let answer = timeout(CONTROLLER_LIMIT, dial::connect(&controller.address)).await;
        missing(matches!(answer, Ok(Err(NoConnection::Refused))), || {
            format!(
                "a controller of an earlier migration attempt may still be running at {}; stop it, or make its machine reachable",
                controller.address
            )
        })?;
    }
    Ok(())
}

/// Whether the controllers have copied the metadata, and write each change to ZooKeeper.
async fn is_copied(session: &ZooKeeperSession, limit: Duration) -> Result<(), String> {
    let controller: Option<ControllerZnode> = read(session, CONTROLLER, limit).await?;
    let leads = controller.is_some_and(|it| it.is_kraft());
    missing(leads, || "no KRaft controller has taken over as the active controller yet".to_owned())?;
    let copied: Option<MigrationZnode> = read(session, MIGRATION, limit).await?;
    let is_copied =
        |it: MigrationZnode| it.kraft_metadata_offset >= 0 && it.kraft_metadata_epoch == it.kraft_controller_epoch;
    missing(copied.is_some_and(is_copied), || {
        "the controllers have not copied the metadata from ZooKeeper yet".to_owned()
    })
}

/// Whether each topic has an id. A broker cannot migrate a replica whose topic has none.
async fn have_ids(session: &ZooKeeperSession, limit: Duration) -> Result<(), String> {
    let topics = inventory::topics(session, limit).await?;
    let without = topics.iter().filter(|(_, topic)| topic.topic_id.is_none() && !topic.is_deleted);
    let without: Vec<&str> = without.map(|(name, _)| name.as_str()).collect();
    without.first().map_or(Ok(()), |name| Err(format!("{} topics have no id yet, e.g. {name}", without.len())))
}

pub(crate) async fn with_session<T>(
    config: &Config,
    talk: impl AsyncFnOnce(&ZooKeeperSession) -> Result<T, String>,
) -> Result<T, String> {
    let session = ZooKeeperSession::of(config.with_zookeeper().ok_or("the cluster has no ZooKeeper")?);
    let result = talk(&session).await;
    session.close().await;
    result
}

/// The JSON of a znode; `None` if it does not exist.
async fn read<T: DeserializeOwned>(
    session: &ZooKeeperSession,
    path: &str,
    limit: Duration,
) -> Result<Option<T>, String> {
    match session.ask(limit, |client| async move { Ok(client.get_data(path).await?) }).await {
        Ok((data, _)) => {
            serde_json::from_slice(&data).map(Some).map_err(|error| format!("{path} in ZooKeeper: {error}"))
        }
        Err(ZooKeeperError::NoNode) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

/// Deletes a znode if its content is `outdated`. The request names the version, because it may arrive late, after the
/// controllers of a new attempt have written the znode.
async fn delete(
    session: &ZooKeeperSession,
    path: &str,
    outdated: impl Fn(&[u8]) -> bool,
    limit: Duration,
) -> Result<(), String> {
    let outdated = &outdated;
    let deleted = session.ask(limit, |client| async move {
        let (data, stat) = client.get_data(path).await?;
        if outdated(&data) {
            client.delete(path, Some(stat.version)).await?;
        }
        Ok(())
    });
    match deleted.await {
        Ok(()) | Err(ZooKeeperError::NoNode) => Ok(()),
        Err(error) => Err(format!("{path} in ZooKeeper: {error}")),
    }
}
