//! Finds a broker to ask, for `snapshot` and `topic`. Its metadata then has the addresses of all others.
//!
//! While a rolling restart changes the listeners of the brokers, some have the addresses that this node knows and some
//! do not, and a broker lists only those brokers that have the listener on which it is asked.
//!
//! Effects: connects to brokers and to ZooKeeper; the clock for time limits; a random order.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use thiserror::Error;
use tokio::task::JoinSet;
use tokio::time::{timeout, timeout_at};

use crate::client::connection::connector::Connector;
use crate::client::connection::parallel::first_success;
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::config::{ClusterKind, Config, Listener, Node};
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, Role};

use super::broker::{BrokerClient, KafkaError};
use super::quorum::{self, Controller, QuorumSeen};
use super::requests::ClusterMetadata;

/// Further brokers are tried if none has responded for this time. A handshake and a login usually take much less.
pub(crate) const HEAD_START: Duration = Duration::from_millis(200);
/// A short time limit has room for this many head starts, which is enough to try 63 brokers.
const ROUNDS: u32 = 6;
const NO_RESPONSE: &str = "no broker responds: ";

#[derive(Debug, Error)]
pub(crate) enum Unanswered {
    #[error("{0}")]
    NoBroker(String),
    #[error(transparent)]
    Request(KafkaError),
}

/// The metadata of `topics` (`None`: of all), and the broker that has sent it, by [`ask_either`]. It may be old.
pub(crate) async fn quickest_metadata(
    config: &Config,
    topics: Option<&[&str]>,
    deadline: Deadline,
) -> Result<(BrokerClient, ClusterMetadata), Unanswered> {
    let ask = |mut client: BrokerClient| async move {
        let metadata = client.metadata(topics, deadline.left()).await?;
        Ok((client, metadata))
    };
    let head_start = if topics.is_some() { Duration::ZERO } else { HEAD_START };
    ask_either(config, deadline, head_start, |_| true, ask).await
}

/// Asks a broker in one half of the `wanted` nodes, and after `head_start` one in the other half. So one slow broker
/// cannot delay the answer, even if it connects quickly, and an answer that takes long everywhere still arrives.
pub(crate) async fn ask_either<T, F: Future<Output = Result<T, KafkaError>>>(
    config: &Config,
    deadline: Deadline,
    head_start: Duration,
    wanted: impl Fn(&Node) -> bool,
    ask: impl Fn(BrokerClient) -> F,
) -> Result<T, Unanswered> {
    let brokers = Vec::from_iter(config.nodes_with(Role::Kafka).filter(|node| wanted(node)).map(|node| node.broker));
    let (first, second) = brokers.split_at(brokers.len().div_ceil(2));
    let ask = &ask;
    let ask_one_of = |half: Vec<BrokerId>| {
        Box::pin(async move {
            let client = connect_to_any(config, deadline, |node| half.contains(&node.broker)).await;
            ask(client.map_err(Unanswered::NoBroker)?).await.map_err(Unanswered::Request)
        })
    };
    if second.is_empty() {
        return ask_one_of(first.to_vec()).await;
    }
    let answer = first_success(ask_one_of(first.to_vec()), head_start, ask_one_of(second.to_vec())).await;
    answer.map_err(|errors| match errors {
        [Unanswered::NoBroker(one), Unanswered::NoBroker(other)] => {
            Unanswered::NoBroker(format!("{one}; {}", other.trim_start_matches(NO_RESPONSE)))
        }
        [error @ Unanswered::Request(_), _] | [_, error] => error,
    })
}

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
        false => format!("{NO_RESPONSE}{}", errors.join("; ")),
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
        let mut addresses: Vec<String> = nodes.filter_map(|node| address(node)).collect();
        // In a fixed order, one broker would get all requests, also if it is slow or has old metadata.
        let random = RandomState::new();
        addresses.sort_by_key(|address| random.hash_one(address));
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

/// The first connection to one of `addresses`, within `limit`. They are tried in their order: one at first, another for
/// each that fails, and twice as many as before after each [`HEAD_START`]. A slow broker can still be the first.
async fn first(
    connector: &Connector,
    addresses: Vec<String>,
    limit: Duration,
    errors: &mut Vec<String>,
) -> Option<BrokerClient> {
    let (deadline, head_start) = (Deadline::after(limit), HEAD_START.min(limit / ROUNDS));
    let (mut untried, mut connections) = (addresses.into_iter(), JoinSet::new());
    let (mut round, mut round_ends, mut due) = (1_usize, Deadline::after(head_start), 1);
    loop {
        for address in untried.by_ref().take(due) {
            let (mut client, limit) = (connector.client(address), deadline.left());
            connections.spawn(async move { client.connect(limit).await.map(|()| client) });
        }
        let answer = match untried.len() {
            0 => Ok(connections.join_next().await),
            _ => timeout_at(round_ends.into(), connections.join_next()).await,
        };
        due = 1;
        match answer {
            Ok(None) => return None,
            Ok(Some(Ok(Ok(client)))) => return Some(client),
            Ok(Some(Ok(Err(error)))) => errors.push(error.to_string()),
            Ok(Some(Err(error))) => errors.push(error.to_string()),
            Err(_) => {
                (round, round_ends) = (round.saturating_mul(2), Deadline::after(head_start));
                due = round;
            }
        }
    }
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
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => {
            connect_to_fresh(config, deadline, |_| true).await
        }
    }
}

/// As [`connect`] with KRaft, to one of the nodes that are `wanted`.
pub(crate) async fn connect_to_fresh(
    config: &Config,
    deadline: Deadline,
    wanted: impl Fn(&Node) -> bool,
) -> Result<BrokerClient, String> {
    let state = with_fresh_broker(config, quorum_state(config, deadline).await)?;
    connect_to_any(config, deadline, |node| wanted(node) && state.is_fresh(node.broker.0)).await
}

/// The `state` that the active controller has reported, or the reason why no broker's metadata can be trusted.
pub(crate) fn with_fresh_broker(config: &Config, state: Option<QuorumSeen>) -> Result<QuorumSeen, String> {
    let state = state.ok_or("no controller is active, so it is unknown which brokers have up-to-date metadata; run kafka-node why on the nodes with a controller")?;
    if !config.nodes_with(Role::Kafka).any(|node| state.is_fresh(node.broker.0)) {
        return Err("no broker has current metadata, according to the active controller; check that the brokers are running and can reach the controllers".to_owned());
    }
    Ok(state)
}

/// As [`connect`] with KRaft. If that finds no broker, it tries the remaining ones, whose metadata may be old.
pub(crate) async fn connect_to_freshest(config: &Config, deadline: Deadline) -> Result<BrokerClient, String> {
    let state = quorum_state(config, deadline).await;
    let is_fresh = |node: &Node| state.as_ref().is_some_and(|state| state.is_fresh(node.broker.0));
    if !config.nodes_with(Role::Kafka).any(is_fresh) {
        return connect_to_any(config, deadline, |_| true).await;
    }
    match connect_to_any(config, deadline, is_fresh).await {
        Err(error) if !config.nodes_with(Role::Kafka).all(is_fresh) => {
            connect_to_any(config, deadline, |node| !is_fresh(node)).await.map_err(|_| error)
        }
        found => found,
    }
}

async fn quorum_state(config: &Config, deadline: Deadline) -> Option<QuorumSeen> {
    // With TLS, this first connection also decrypts the stores.
    let divisor = if config.controller.listener.has_tls() { FIRST_REPLY_DIVISOR / 2 } else { FIRST_REPLY_DIVISOR };
    quorum::leader(&Controller::all(config), deadline.left() / divisor).await.map(|(_, state)| state)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, clippy::disallowed_types)] // stand-ins for brokers

    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    /// Brokers that hang: only their kernel accepts connections.
    fn silent(count: usize) -> (Vec<TcpListener>, Vec<String>) {
        let listeners: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let addresses = listeners.iter().map(|it| it.local_addr().expect("an address").to_string()).collect();
        (listeners, addresses)
    }

    /// Lets a broker send `reply` to its first request.
    fn replies(listener: &TcpListener, reply: &'static [u8]) {
        let listener = listener.try_clone().expect("the listener");
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            let _ = stream.read(&mut [0; 100]).and_then(|_| stream.write_all(reply));
        });
    }

    fn contacted(listeners: &[TcpListener]) -> usize {
        listeners.iter().filter(|it| it.set_nonblocking(true).and_then(|()| it.accept()).is_ok()).count()
    }

    /// The length, correlation id 1, no error and no APIs.
    const VERSIONS: &[u8] = &[0, 0, 0, 10, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];

    #[tokio::test]
    async fn further_brokers_are_contacted_only_after_a_failure_or_a_wait() {
        for (broken, hung) in [(0, 0), (4, 0), (0, 1), (1, 2)] {
            let ((listeners, addresses), mut errors) = (silent(30), Vec::new());
            let good = broken + hung;
            listeners[..broken].iter().for_each(|listener| replies(listener, &[]));
            replies(&listeners[good], VERSIONS);
            let begun = std::time::Instant::now();
            let client = first(&Connector::plain(), addresses.clone(), LONG, &mut errors).await.expect("a broker");
            let rounds = (begun.elapsed().as_millis() / HEAD_START.as_millis()) as u32;
            assert_eq!((client.address(), errors.len()), (addresses[good].as_str(), broken));
            let allowed = broken + 2_usize.saturating_pow(rounds + 1) - 1;
            assert!(good + 1 + contacted(&listeners[good + 1..]) <= allowed, "{broken} broken, {hung} hung");
            assert!(begun.elapsed() < LONG / 2, "it does not wait for a hung broker");
        }
    }

    #[tokio::test]
    async fn if_all_brokers_hang_each_is_tried_and_named() {
        let ((_listeners, addresses), mut errors) = (silent(30), Vec::new());
        assert!(first(&Connector::plain(), addresses, Duration::from_millis(300), &mut errors).await.is_none());
        assert_eq!(errors.len(), 30, "{errors:?}");
    }
}
