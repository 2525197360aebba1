//! The connection to one KRaft controller, for `quorum`. It stays open between requests, because a new one for each
//! probe would cost both sides more than the probe; with TLS or SASL many times as much.
//!
//! Absent on purpose: the requests themselves (`quorum`), and the caller's time limit.
//!
//! Effects: TCP connections to a controller, and a task for each probe.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_node_core::supervisor::limits;
use tokio::time::timeout;

use crate::client::connection::connector::{Connector, Target};
use crate::client::connection::dial::{Link, NoConnection};
use crate::client::connection::wire::{Failure, exchange};
use crate::config::{Config, Node};
use crate::model::Role;

use super::broker::BrokerClient;

/// A reply has about 30 bytes per controller or broker.
const REPLY_CAP: i32 = 64 * 1024;

thread_local! {
    /// The controllers of the last configuration, if they use TLS or SASL. Four parts of a safety check ask each
    /// controller, and share one handshake this way. A connection works only in the event loop that has opened it, so
    /// threads do not share them.
    static LAST: RefCell<Option<(Config, Vec<Controller>)>> = const { RefCell::new(None) };
}

/// A controller: its node id, and its address as `host:port`. Clones share the open connection.
#[derive(Clone, Debug)]
pub struct Controller {
    pub id: i32,
    pub address: String,
    connector: Connector,
    target: Target,
    idle: Arc<Mutex<Option<Link>>>,
    /// Locked during [`Controller::send_in_turn`].
    turn: Arc<tokio::sync::Mutex<()>>,
    turn_limit: Duration,
}

impl Controller {
    /// A controller whose listener has neither TLS nor SASL.
    pub fn plain(id: i32, address: String) -> Controller {
        Controller {
            id,
            address,
            connector: Connector::plain(),
            target: Target::Any,
            idle: Arc::default(),
            turn: Arc::default(),
            turn_limit: limits::CONTROLLER_TURN,
        }
    }

    /// The controllers of this cluster, in the order of the configuration.
    pub fn all(config: &Config) -> Vec<Controller> {
        let last = LAST.with_borrow(|last| last.as_ref().filter(|(of, _)| of == config).map(|(_, all)| all.clone()));
        if let Some(all) = last {
            return all;
        }
        let connector = Connector::to_controllers(config);
        let port = config.controller.port;
        let controller = |node: &Node| {
            // Behind NAT a machine may not reach its own public address.
            let (target, address) = match node.name == config.this_node().name {
                true => (Target::Own, config.controller_bind(port).on_this_machine().to_string()),
                false => (Target::Any, format!("{}:{port}", node.address)),
            };
            Controller { connector: connector.clone(), target, ..Controller::plain(node.controller, address) }
        };
        let all: Vec<Controller> = config.nodes_with(Role::Controller).map(controller).collect();
        if connector.is_secured() {
            LAST.set(Some((config.clone(), all.clone())));
        }
        all
    }

    /// The same controller, even if its certificate has expired.
    pub(crate) fn even_expired(&self) -> Controller {
        let target = if self.target == Target::Any { Target::Expired } else { self.target };
        Controller { target, ..self.with_own_connection() }
    }

    /// The same controller for a caller that waits longer than [`limits::CONTROLLER_TURN`].
    pub(super) fn with_turn_limit(&self, limit: Duration) -> Controller {
        Controller { turn_limit: limit.max(limits::CONTROLLER_TURN), ..self.clone() }
    }

    /// Unlike a clone, the result does not share the open connection.
    pub(super) fn with_own_connection(&self) -> Controller {
        Controller { idle: Arc::default(), turn: Arc::default(), ..self.clone() }
    }

    /// A client for the requests that controllers share with brokers. Only for short-lived processes.
    pub(crate) fn client(&self) -> BrokerClient {
        let mut client = self.connector.client(self.address.clone());
        client.target = self.target;
        client
    }

    /// The name of kafka-node's user in `super.users`, once a connection was opened.
    pub(crate) fn user(&self) -> String {
        self.connector.user()
    }

    /// Sends a request that does no harm if it arrives twice, and returns the complete reply. The request owns the
    /// connection meanwhile, so a caller that gives up closes it, and no later request reads the late reply.
    pub(crate) async fn send(&self, request: &[u8]) -> Result<Vec<u8>, Failure> {
        let idle = self.idle().take();
        // A failure here says nothing about the controller: it may have restarted since the last request.
        if let Some(link) = idle.filter(|link| !link.is_outdated())
            && let Ok(reply) = self.send_on(link, request).await
        {
            return Ok(reply);
        }
        self.send_on(self.connector.connect(&self.address, self.target).await?, request).await
    }

    /// As [`Controller::send`], for requests that the controller answers at once. They wait for each other, which is
    /// faster than another handshake.
    ///
    /// If the caller gives up, the request continues, and the next one finds the connection open. Otherwise each
    /// timeout would add a handshake to a controller that is already too busy or too far away for the first one.
    pub(crate) async fn send_in_turn(&self, request: &[u8]) -> Result<Vec<u8>, Failure> {
        let (turn, controller, request) = (Arc::clone(&self.turn).lock_owned().await, self.clone(), request.to_vec());
        let sent = tokio::spawn(async move {
            let _turn = turn;
            timeout(controller.turn_limit, controller.send(&request)).await.ok()
        });
        sent.await.ok().flatten().unwrap_or(Err(Failure::NoConnection(NoConnection::Unreachable)))
    }

    async fn send_on(&self, mut link: Link, request: &[u8]) -> Result<Vec<u8>, Failure> {
        let reply = exchange(&mut link, request, REPLY_CAP).await?;
        *self.idle() = Some(link);
        Ok(reply)
    }

    fn idle(&self) -> MutexGuard<'_, Option<Link>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
