//! Asks another node what its disks have: its broker if that runs, or else the supervisor that stands in for it.
//!
//! Any host can ask a supervisor, so in a secured cluster its reply names no partitions. The rest can only make the asking
//! node wait, or end a wait that has a limit anyway. So it needs no proof: a false reply allows no more than silence does.
//!
//! Effects: TCP connections to other nodes; through `stand_in`, a listener. The requests to brokers are only for
//! short-lived processes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::checks::start_facts::{first, resolve};
use crate::client::connection::connector::Connector;
use crate::client::connection::dial::NoConnection;
use crate::client::connection::exchange::exchange;
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::broker::{BrokerClient, KafkaError, KafkaErrorKind};
use crate::client::kafka::requests::Reason;
use crate::config::security::SecurityPhase;
use crate::config::{Config, Listener, Node};
use crate::model::{BrokerId, PartitionId, Role};

use super::copies::{BatchHeader, LogEnd, NodeInventory};
use super::patience::{NoReply, Patience};
use super::stand_in::{Message, StandIn};

pub(crate) enum Peer {
    Running(BrokerClient),
    /// A broker runs, but kafka-node cannot log in to it. Contains the reason.
    Closed(String),
    /// The supervisor has not started the broker.
    Waiting(NodeInventory),
    /// Contains the error.
    Silent(String),
}

impl Peer {
    pub(crate) fn runs(&self) -> bool {
        matches!(self, Peer::Running(_) | Peer::Closed(_))
    }

    /// Whether a start may rely on this broker. Any process on its port can reject a login.
    pub(crate) fn surely_runs(&self, config: &Config) -> bool {
        match self {
            Peer::Running(_) => true,
            Peer::Closed(_) => config.security.phase < SecurityPhase::Closed,
            Peer::Waiting(_) | Peer::Silent(_) => false,
        }
    }
}

/// Asks the nodes of `brokers` at the same time. One without an entry in the configuration is left out.
pub(crate) async fn ask(config: &Config, brokers: &BTreeSet<BrokerId>, limit: Duration) -> BTreeMap<BrokerId, Peer> {
    let questions = clients(config, brokers)
        .map(|(node, client)| async move { (node.broker, ask_one(&node, client, limit).await) });
    in_parallel(questions).await.into_iter().flatten().collect()
}

/// As [`ask`], but `limit` is only for a machine that is down.
pub(super) async fn ask_patiently(
    config: &Config,
    brokers: &BTreeSet<BrokerId>,
    limit: Duration,
    patience: &mut Patience,
) -> BTreeMap<BrokerId, Peer> {
    let limits = patience.limits(limit);
    let questions = clients(config, brokers).map(|(node, client)| async move {
        let address = between_brokers(&node).map(|listener| listener.advertised.to_string());
        let address = client.as_ref().map(|client| client.address().to_owned()).or(address).unwrap_or_default();
        (limits.await_reply(&address, ask_one(&node, client, limits.beyond())).await, node)
    });
    let mut peers = BTreeMap::new();
    for (reply, node) in in_parallel(questions).await.into_iter().flatten() {
        if matches!(reply, Err(NoReply::Late)) {
            patience.skip(late(&node));
        }
        peers.insert(node.broker, reply.unwrap_or_else(|_| Peer::Silent("no response".to_owned())));
    }
    peers
}

/// The sentence for [`Patience::skip`].
pub(super) fn late(node: &Node) -> String {
    format!("{} runs, but has not told in time what its broker has", node.name)
}

fn clients(config: &Config, brokers: &BTreeSet<BrokerId>) -> impl Iterator<Item = (Node, Option<BrokerClient>)> {
    let connector = Connector::of(config);
    config.nodes_with(Role::Kafka).filter(|node| brokers.contains(&node.broker)).map(move |node| {
        let is_own = node.name == config.this_node().name;
        let listener = node.client_listener().filter(|listener| is_own || !listener.is_loopback);
        (node.clone(), listener.map(|listener| connector.client(listener.advertised.to_string())))
    })
}

/// Those of `brokers` that run.
pub(crate) async fn running(config: &Config, brokers: &BTreeSet<BrokerId>, limit: Duration) -> BTreeSet<BrokerId> {
    ask(config, brokers, limit).await.into_iter().filter(|(_, peer)| peer.runs()).map(|(broker, _)| broker).collect()
}

/// Those of `brokers` that their supervisor holds back.
pub(crate) async fn waiting(config: &Config, brokers: &BTreeSet<BrokerId>, limit: Duration) -> BTreeSet<BrokerId> {
    let peers = ask(config, brokers, limit).await.into_iter();
    peers.filter(|(_, peer)| matches!(peer, Peer::Waiting(_))).map(|(broker, _)| broker).collect()
}

async fn ask_one(node: &Node, client: Option<BrokerClient>, limit: Duration) -> Peer {
    let mut denial = "kafka-node can log in only to the broker of its own node".to_owned();
    if let Some(mut client) = client {
        let Err(error) = client.connect(limit).await else { return Peer::Running(client) };
        match &error.kind {
            // A supervisor closes the connection too.
            KafkaErrorKind::NoConnection(NoConnection::Access(_)) | KafkaErrorKind::Broken(_) => {}
            // The stand-in may have another port.
            KafkaErrorKind::NoConnection(NoConnection::Refused) => {}
            _ => return Peer::Silent(error.kind.to_string()),
        }
        denial = error.to_string();
    }
    let Some(listener) = between_brokers(node) else { return Peer::Silent(denial) };
    let Some(reply) = exchange(listener.advertised.to_string(), b"", limit).await else {
        return Peer::Silent("its broker does not run".to_owned());
    };
    let text = reply.strip_prefix(greeting(node).as_bytes());
    match text.and_then(|text| serde_json::from_slice(text).ok()) {
        Some(inventory) => Peer::Waiting(public(node, inventory)),
        None if reply.is_empty() => Peer::Closed(denial),
        None => Peer::Silent(denial),
    }
}

fn between_brokers(node: &Node) -> Option<&Listener> {
    node.listeners.iter().find(|listener| listener.between_brokers)
}

/// The first line of a supervisor's reply. Nodes of all versions share it.
fn greeting(node: &Node) -> String {
    format!("kafka-node: broker {} waits\n", node.broker)
}

fn public(node: &Node, inventory: NodeInventory) -> NodeInventory {
    let has_authorizer = node.properties.iter().any(|it| it.key == "authorizer.class.name" && !it.value.is_empty());
    let is_open = !has_authorizer && between_brokers(node).is_some_and(|listener| listener.protocol == "PLAINTEXT");
    if is_open { inventory } else { NodeInventory { ends: BTreeMap::new(), ..inventory } }
}

/// The header of the batch with `offset` in a running broker's replica; `None` if its disk has no such batch.
pub(crate) async fn header_at(
    client: &mut BrokerClient,
    partition: &PartitionId,
    offset: i64,
    limit: Duration,
) -> Result<Option<BatchHeader>, KafkaError> {
    match client.read_replica(partition, offset, 1, limit).await {
        Ok(bytes) => Ok(BatchHeader::parse(&bytes)),
        Err(error) if error.is(Reason::OffsetOutOfRange) || error.is(Reason::OffsetMovedToTieredStorage) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The end of a running broker's replica, whose last offset is known. Without a last batch, the epoch is that of an
/// empty log.
pub(crate) async fn end_with_epoch(
    client: &mut BrokerClient,
    partition: &PartitionId,
    offset: i64,
    limit: Duration,
) -> Result<LogEnd, KafkaError> {
    let last = if offset > 0 { header_at(client, partition, offset - 1, limit).await? } else { None };
    Ok(LogEnd { epoch: last.map_or(LogEnd::EMPTY.epoch, |header| header.end.epoch), offset })
}

/// Tells other nodes the [`NodeInventory`] of this one, on the port of its broker.
#[derive(Debug)]
pub(super) struct Announcement {
    pub stand_in: StandIn,
    reply: Arc<Mutex<Arc<[u8]>>>,
}

impl Announcement {
    /// Blocks while it resolves names.
    pub(super) fn open(node: &Node, inventory: &NodeInventory) -> io::Result<Announcement> {
        let listener = between_brokers(node).ok_or(io::ErrorKind::AddrNotAvailable)?;
        let address_of = |host: &str| resolve(host).ok().and_then(|all| first(&all));
        let mut address = address_of(&listener.bind.host).ok_or(io::ErrorKind::AddrNotAvailable)?;
        if address.is_unspecified() && address_of(&listener.advertised.host).is_some_and(|it| it.is_ipv6()) {
            address = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
        }
        let reply = Arc::new(Mutex::new(Announcement::text(node, inventory)));
        let current = Arc::clone(&reply);
        let answer = move |message: Message<'_>| match message.bytes {
            [] => Arc::clone(&current.lock().unwrap_or_else(PoisonError::into_inner)),
            _ => Arc::default(),
        };
        Ok(Announcement { stand_in: StandIn::open(address, listener.bind.port, None, answer)?, reply })
    }

    pub(super) fn update(&self, node: &Node, inventory: &NodeInventory) {
        *self.reply.lock().unwrap_or_else(PoisonError::into_inner) = Announcement::text(node, inventory);
    }

    fn text(node: &Node, inventory: &NodeInventory) -> Arc<[u8]> {
        let json = serde_json::to_string(&public(node, inventory.clone())).unwrap_or_default();
        (greeting(node) + &json).into_bytes().into()
    }
}
