//! Checks whether the machine of another node responds at all. `runtime::probes` calls it; if no node reaches a machine, the nodes close the session of
//! its broker (`supervisor::fencing`).
//!
//! Effects: opens TCP connections; a thread that resolves the host name of a machine that does not respond.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::time::timeout;

use crate::config::{Config, Node};
use crate::model::QuorumAnswer;

use super::dial::{self, NoConnection};
use super::srvr;

/// Time limit for each port of a machine: three checks of both ports must fit into four seconds.
const PORT_LIMIT: Duration = Duration::from_millis(400);

/// The ports at which another machine may respond.
#[derive(Debug, Default)]
pub struct PeerMachine {
    /// `host:port` of its broker, or of its controller if it has no broker.
    broker: Option<String>,
    resolved: Arc<Mutex<Resolved>>,
    /// `host:port` of its ZooKeeper.
    zookeeper: Option<String>,
    has_tls: bool,
}

/// The address at which the broker last responded. Checks use it, so that they do not depend on the name server.
#[derive(Debug, Default)]
struct Resolved {
    address: Option<SocketAddr>,
    /// The last lookup of the host name. It may hang, so there is only one at a time.
    lookup: Option<JoinHandle<()>>,
}

impl PeerMachine {
    pub fn new(config: &Config, node: &Node) -> PeerMachine {
        let at = |port| format!("{}:{port}", node.address);
        PeerMachine {
            broker: node
                .network_listener()
                .map(|listener| at(listener.bind.port))
                .or(node.roles.controller.then(|| at(config.controller.port))),
            resolved: Arc::default(),
            zookeeper: node.roles.zookeeper.then(|| at(config.zookeeper_network_port())),
            has_tls: config.zookeeper_tls_port().is_some(),
        }
    }

    /// Whether the machine responds. A refused connection counts as a response too: the machine is up.
    pub async fn responds(&self) -> bool {
        if let Some(broker) = &self.broker {
            let address = locked(&self.resolved).address.map_or_else(|| broker.clone(), |address| address.to_string());
            let connection = timeout(PORT_LIMIT, dial::connect(&address)).await;
            if let Ok(Ok(stream)) = &connection {
                locked(&self.resolved).address = stream.peer_addr().ok();
                return true;
            }
            self.forget_outdated_address(broker);
            // Otherwise the connection was refused, or this side could not even try.
            if !matches!(connection, Ok(Err(NoConnection::Unreachable)) | Err(_)) {
                return true;
            }
        }
        match &self.zookeeper {
            // A handshake with a busy server can take longer than the limit.
            Some(address) if self.has_tls => !matches!(
                timeout(PORT_LIMIT, dial::connect(address)).await,
                Ok(Err(NoConnection::Unreachable)) | Err(_)
            ),
            Some(address) => srvr::probe(address, PORT_LIMIT).await != QuorumAnswer::TimedOut,
            None => false,
        }
    }

    /// Forgets the address soon if the host name now has another one, because a new machine has replaced the old one. Keeps it if the lookup fails.
    fn forget_outdated_address(&self, broker: &str) {
        let mut resolved = locked(&self.resolved);
        let Some(address) = resolved.address else { return };
        if resolved.lookup.as_ref().is_some_and(|lookup| !lookup.is_finished()) {
            return;
        }
        let (broker, shared) = (broker.to_owned(), Arc::clone(&self.resolved));
        let lookup = move || {
            if broker.to_socket_addrs().is_ok_and(|mut found| !found.any(|current| current == address)) {
                locked(&shared).address = None;
            }
        };
        resolved.lookup = thread::Builder::new().name("lookup".to_owned()).spawn(lookup).ok();
    }
}

fn locked(resolved: &Mutex<Resolved>) -> MutexGuard<'_, Resolved> {
    resolved.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// The address that is left after a check of `broker`, which last responded at `old` and does not any more.
    async fn address_after_check(broker: String, old: SocketAddr) -> (PeerMachine, Option<SocketAddr>) {
        let machine = PeerMachine { broker: Some(broker), ..PeerMachine::default() };
        locked(&machine.resolved).address = Some(old);
        machine.responds().await;
        let lookup = locked(&machine.resolved).lookup.take();
        lookup.expect("a lookup").join().expect("its end");
        let address = locked(&machine.resolved).address;
        (machine, address)
    }

    #[tokio::test]
    async fn a_replaced_machine_is_found_at_its_new_address() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let new = listener.local_addr().expect("its address");
        let old = SocketAddr::from(([127, 0, 99, 1], 1));
        let (machine, address) = address_after_check(new.to_string(), old).await;
        assert_eq!(address, None);
        assert!(machine.responds().await);
        assert_eq!(locked(&machine.resolved).address, Some(new));

        assert_eq!(address_after_check(old.to_string(), old).await.1, Some(old), "the name still has this address");
        assert_eq!(address_after_check("no port".to_owned(), old).await.1, Some(old), "the lookup fails");
    }
}
