//! Checks whether the kernel of another node's machine responds. `runtime::probes` calls it for `supervisor::machines`.
//!
//! A probe is one connection to ZooKeeper's client port, whether a server runs there or not: a refusal is a response.
//! It never uses a port of Kafka, where probes would fill the accept queue of a paused or overloaded broker.
//!
//! Effects: opens TCP connections; a thread that resolves the host name; reads the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::client::connection::connector::{Connector, Target};
use crate::config::{Config, Node};
use crate::machine::names;
use crate::model::{MachineAnswer, ip_address, without_brackets};

/// The least time between two lookups of the name of a machine that does not respond.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(10);
/// Limits of time and size for the reply of a server that has accepted the connection.
const REPLY_LIMIT: Duration = Duration::from_secs(1);
const REPLY_CAP: u64 = 4096;

/// Where the machine of another node is probed.
#[derive(Debug)]
pub struct PeerMachine {
    host: String,
    /// ZooKeeper's client port; `None` if the node uses that port for Kafka.
    port: Option<u16>,
    /// The port for ZooKeeper's followers, if the node runs a server. A frozen server's client port is silent once
    /// its accept queue is full, so this one takes every second probe after two timeouts.
    second_port: Option<u16>,
    connector: Connector,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The addresses from the last lookup that succeeded. Probes use the first, and never wait for a name server.
    addresses: Vec<IpAddr>,
    /// The first address has responded.
    is_proven: bool,
    /// Probes in a row without a response.
    failures: u32,
    /// The last lookup and its start. It may hang, so there is only one at a time.
    lookup: Option<(Instant, JoinHandle<()>)>,
}

impl PeerMachine {
    /// `connector` is the one for ZooKeeper.
    pub fn new(config: &Config, node: &Node, connector: Connector) -> PeerMachine {
        let port = config.zookeeper_network_port();
        let is_kafka = node.listeners.iter().any(|listener| listener.bind.port == port)
            || (node.roles.controller && config.controller.listeners().any(|(_, it)| it == port));
        let second_port = node.roles.zookeeper.then_some(config.zookeeper.peer_port);
        PeerMachine::at(&node.address, (!is_kafka).then_some(port), second_port, connector)
    }

    fn at(host: &str, port: Option<u16>, second_port: Option<u16>, connector: Connector) -> PeerMachine {
        let addresses = ip_address(host).into_iter().collect();
        let state = Arc::new(Mutex::new(State { addresses, ..State::default() }));
        PeerMachine { host: host.to_owned(), port, second_port, connector, state }
    }

    /// Opens at most one connection, and waits `limit` for the kernel's reply.
    pub async fn probe(&self, limit: Duration) -> MachineAnswer {
        let Some(client_port) = self.port else { return MachineAnswer::Unknown };
        let (address, failures) = {
            let state = locked(&self.state);
            (state.addresses.first().copied(), state.failures)
        };
        let port = self.second_port.filter(|_| failures >= 2 && failures % 2 == 0).unwrap_or(client_port);
        let answer = match address {
            None => MachineAnswer::Unknown,
            Some(address) => match timeout(limit, TcpStream::connect(SocketAddr::new(address, port))).await {
                Ok(Ok(stream)) => {
                    if port == client_port {
                        tokio::spawn(finish(self.connector.clone(), stream, format!("{}:{port}", self.host)));
                    }
                    MachineAnswer::Responds
                }
                Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => MachineAnswer::Responds,
                Ok(Err(_)) => MachineAnswer::Unknown,
                Err(_) => MachineAnswer::Silent,
            },
        };
        self.note(answer);
        answer
    }

    fn note(&self, answer: MachineAnswer) {
        let mut state = locked(&self.state);
        if answer == MachineAnswer::Responds {
            (state.is_proven, state.failures) = (true, 0);
            return;
        }
        state.failures = state.failures.wrapping_add(1);
        if !state.is_proven && !state.addresses.is_empty() {
            state.addresses.rotate_left(1);
        }
        // A new machine may have replaced the old one.
        if state.lookup.as_ref().is_none_or(|(at, lookup)| lookup.is_finished() && at.elapsed() >= LOOKUP_INTERVAL) {
            let (host, shared) = (without_brackets(&self.host).to_owned(), Arc::clone(&self.state));
            let lookup = move || {
                let found = names::look_up((host.as_str(), 0)).into_iter().flatten().map(|at| at.ip()).collect();
                locked(&shared).note_lookup(found);
            };
            let thread = thread::Builder::new().name("lookup".to_owned()).spawn(lookup);
            state.lookup = thread.ok().map(|thread| (Instant::now(), thread));
        }
    }
}

impl State {
    /// Keeps the addresses if the lookup has failed, or if the name still has the one that responded.
    fn note_lookup(&mut self, found: Vec<IpAddr>) {
        let still_holds = self.is_proven && self.addresses.first().is_some_and(|proven| found.contains(proven));
        if !found.is_empty() && !still_holds {
            (self.addresses, self.is_proven) = (found, false);
        }
    }
}

/// Sends `srvr` and discards the reply, because ZooKeeper logs a warning for each connection without a request.
async fn finish(connector: Connector, stream: TcpStream, address: String) {
    let exchange = async {
        let mut stream = connector.secure(stream, &address, Target::Any).await.ok()?.stream;
        stream.write_all(b"srvr").await.and(stream.flush().await).ok()?;
        copy(&mut stream.take(REPLY_CAP), &mut sink()).await.ok()
    };
    let _ = timeout(REPLY_LIMIT, exchange).await;
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use MachineAnswer::{Responds, Silent, Unknown};

    const LIMIT: Duration = Duration::from_millis(200);

    /// A port that is reserved, but refuses connections.
    fn closed_port() -> (TcpSocket, u16) {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let port = socket.local_addr().expect("its address").port();
        (socket, port)
    }

    fn machine(port: u16, second_port: Option<u16>) -> PeerMachine {
        PeerMachine::at("127.0.0.1", Some(port), second_port, Connector::plain())
    }

    #[tokio::test]
    async fn a_refusal_is_a_response_and_a_server_gets_a_request() {
        let (_reserved, port) = closed_port();
        assert_eq!(machine(port, None).probe(LIMIT).await, Responds);

        let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        assert_eq!(machine(server.local_addr().expect("its address").port(), None).probe(LIMIT).await, Responds);
        let mut request = [0; 4];
        server.accept().await.expect("the probe").0.read_exact(&mut request).await.expect("its request");
        assert_eq!(&request, b"srvr");
    }

    #[tokio::test]
    async fn the_full_accept_queue_of_a_frozen_server_is_never_silent_three_times() {
        let ((socket, port), (_reserved, second_port)) = (closed_port(), closed_port());
        let _frozen = socket.listen(1).expect("a listener");
        let machine = machine(port, Some(second_port));
        let mut answers = Vec::new();
        while answers.is_empty() {
            answers.extend(Some(machine.probe(LIMIT).await).filter(|answer| *answer != Responds));
        }
        answers.extend([machine.probe(LIMIT).await, machine.probe(LIMIT).await]);
        assert_eq!(answers, [Silent, Silent, Responds]);
    }

    #[tokio::test]
    async fn a_name_that_does_not_resolve_is_unknown() {
        // A name with a null byte fails without a query.
        let machine = PeerMachine::at("no\0name", Some(1), None, Connector::plain());
        assert_eq!(machine.probe(LIMIT).await, Unknown);
        let (_, lookup) = locked(&machine.state).lookup.take().expect("a lookup");
        lookup.join().expect("its end");
        assert_eq!(machine.probe(LIMIT).await, Unknown);
    }

    #[test]
    fn an_address_is_kept_until_the_name_has_only_others() {
        let [old, new] = [1, 2].map(|last| IpAddr::from([127, 0, 0, last]));
        let mut state = State { addresses: vec![old], is_proven: true, ..State::default() };
        for (found, first) in [(vec![], old), (vec![new, old], old), (vec![new], new)] {
            state.note_lookup(found);
            assert_eq!(state.addresses[0], first);
        }
    }

    #[test]
    fn no_port_of_kafka_is_probed() {
        let ports = |text: &str| {
            let config = crate::config::read(&[("a".to_owned(), text)], Some("kafkanode1"), &[]).expect("a file");
            let machine = PeerMachine::new(&config, &config.nodes[1], Connector::plain());
            (machine.port, machine.second_port)
        };
        let kraft = include_str!("../../../tests/support/three-nodes-kraft.toml");
        assert_eq!(ports(include_str!("../../../tests/support/three-nodes.toml")), (Some(2181), Some(2888)));
        assert_eq!(ports(kraft), (Some(2181), None));
        assert_eq!(ports(&format!("kafka.port = 2181\n{kraft}")), (None, None));
    }
}
