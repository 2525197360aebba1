//! Finds a broker to ask, for `snapshot` and `topic`. Its metadata then has the addresses of all others.
//!
//! While a rolling restart changes the listeners of the brokers, some have the addresses that this node knows and some
//! do not, and a broker lists only those brokers that have the listener on which it is asked.
//!
//! Effects: connects to brokers and to ZooKeeper; the clock for time limits.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client::connection::connector::Connector;
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::config::{ClusterKind, Config, Listener, Node};
use crate::machine::deadline::Deadline;
use crate::model::Role;

use super::broker::BrokerClient;
use super::quorum::{self, Controller};

/// Connects to the first broker that responds, of the nodes that are `wanted`: first on other nodes, then on this one,
/// then at the other addresses that they may have. A KRaft broker may have old metadata. The error names the brokers
/// that failed.
pub(crate) async fn connect_to_any(
    config: &Config,
    deadline: Deadline,
    wanted: impl Fn(&Node) -> bool,
) -> Result<BrokerClient, String> {
    let nodes: Vec<&Node> = config.nodes_with(Role::Kafka).filter(|node| wanted(node)).collect();
    let listeners: Vec<&Listener> = config.own_or_first_broker().into_iter().flat_map(Node::client_listeners).collect();
    let (mut errors, mut best) = (Vec::new(), None::<(usize, BrokerClient)>);
    for listener in &listeners {
        let Some(mut client) = connect_at(config, &nodes, listener, deadline, &mut errors).await else { continue };
        if listeners.len() == 1 {
            return Ok(client);
        }
        let listed = client.metadata(Some(&[]), patience(deadline)).await.map_or(0, |cluster| cluster.brokers.len());
        if listed >= config.nodes_with(Role::Kafka).count() {
            return Ok(client);
        }
        if best.as_ref().is_none_or(|(most, _)| listed > *most) {
            best = Some((listed, client));
        }
    }
    best.map(|(_, client)| client).ok_or_else(|| match errors.is_empty() {
        true => "no node in the configuration has a broker".to_owned(),
        false => format!("no broker responds: {}", errors.join("; ")),
    })
}

fn patience(deadline: Deadline) -> Duration {
    deadline.left() / FIRST_REPLY_DIVISOR
}

/// Connects to the listener with the name of `listener` on one of `nodes`.
async fn connect_at(
    config: &Config,
    nodes: &[&Node],
    listener: &Listener,
    deadline: Deadline,
    errors: &mut Vec<String>,
) -> Option<BrokerClient> {
    let (connector, limit) = (Connector::to_listener(config, listener), patience(deadline));
    // Operators may give the listeners of each node other names.
    let address = |node: &Node| {
        let named = node.listeners.iter().find(|other| other.name == listener.name);
        Some(named.or(node.client_listener().filter(|_| listener.for_kafka_node))?.advertised.to_string())
    };
    for is_own in [false, true] {
        let nodes = nodes.iter().filter(|node| (node.name == config.this_node().name) == is_own);
        let addresses = nodes.filter_map(|node| address(node)).collect();
        if let Some(client) = first(&connector, addresses, limit, errors).await {
            return Some(client);
        }
    }
    let mut further = match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) if nodes.is_empty() => config.bootstrap.clone(),
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
            let session = ZooKeeperSession::of(config);
            let registered = session.addresses(&listener.name, patience(deadline)).await;
            let _ = timeout(patience(deadline), session.close()).await;
            registered.unwrap_or_default()
        }
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => config.bootstrap.clone(),
    };
    // The known addresses of all listeners have been tried or will be, each with its own protocol.
    let known = |address: &String| {
        nodes.iter().flat_map(|node| &node.listeners).any(|it| it.advertised.to_string() == *address)
    };
    further.retain(|(broker, address)| nodes.iter().any(|node| node.broker == *broker) && !known(address));
    let mut addresses: Vec<String> = further.into_iter().map(|(_, address)| address).collect();
    addresses.sort();
    addresses.dedup();
    first(&connector, addresses, patience(deadline), errors).await
}

/// Connects to all `addresses` at once, and returns the first connection.
async fn first(
    connector: &Connector,
    addresses: Vec<String>,
    limit: Duration,
    errors: &mut Vec<String>,
) -> Option<BrokerClient> {
    let mut connections = JoinSet::new();
    for address in addresses {
        let mut client = connector.client(address);
        connections.spawn(async move { client.connect(limit).await.map(|()| client) });
    }
    while let Some(answer) = connections.join_next().await {
        match answer {
            Ok(Ok(client)) => return Some(client),
            Ok(Err(error)) => errors.push(error.to_string()),
            Err(error) => errors.push(error.to_string()),
        }
    }
    None
}

/// The remaining time divided by this number is the time limit for the first reply: first for the brokers on other
/// nodes, then for the one on this node.
pub(crate) const FIRST_REPLY_DIVISOR: u32 = 4;

/// Connects to the first broker on another node that responds, or else to the broker of this node. In a KRaft cluster
/// each broker answers from its own copy of the metadata, even if it no longer receives updates. So in that case only
/// brokers are used whose copy is up to date according to the controllers.
pub(crate) async fn connect(config: &Config, deadline: Deadline) -> Result<BrokerClient, String> {
    match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
            connect_to_any(config, deadline, |_| true).await
        }
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => connect_to_fresh(config, deadline).await,
    }
}

async fn connect_to_fresh(config: &Config, deadline: Deadline) -> Result<BrokerClient, String> {
    // With TLS, this first connection also decrypts the stores.
    let divisor = if config.controller.listener.has_tls() { FIRST_REPLY_DIVISOR / 2 } else { FIRST_REPLY_DIVISOR };
    let leader = quorum::leader(&Controller::all(config), deadline.left() / divisor).await;
    let (_, state) =
        leader.ok_or("no controller is active, so it is unknown which brokers have up-to-date metadata; check the quorum with kafka-node status --cluster")?;
    if !config.nodes_with(Role::Kafka).any(|node| state.is_fresh(node.broker.0)) {
        return Err("no broker has current metadata, according to the active controller; check that the brokers are running and can reach the controllers".to_owned());
    }
    connect_to_any(config, deadline, |node| state.is_fresh(node.broker.0)).await
}
