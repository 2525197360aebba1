//! Keeps a quorum member without data from starting while its vote could lose metadata. `runtime::probes` asks before
//! each start, and `checks::empty_start` decides.
//!
//! A JVM without a quorum does not tell whether it has data, so the members of a new cluster must recognize each other
//! before their JVMs start. Meanwhile the supervisor listens on the port that only other members use. The question is a
//! connection that is closed without a byte, which a JVM on that port ignores.
//!
//! Effects: reads the data directory; removes a file; listens on a port, on a thread; TCP connections to other voters.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::checks::preflight::{first, is_member_empty, resolve};
use crate::checks::{EmptyStart, Finding, START_EMPTY, VOTERS, Voter, empty_member, empty_start};
use crate::client::connection::connector::Connector;
use crate::client::connection::dial;
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::zookeeper::srvr;
use crate::config::{Config, Node};
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;
use crate::machine::last_broker::has_data;
use crate::model::{MigrationPhase, NodeName, QuorumAnswer, Role};
use crate::plan::Plan;

/// The two answers of a waiting member, and the message that a new cluster starts. Nodes of all versions share them.
const NEW: &[u8] = b"kafka-node: new\n";
const EMPTIED: &[u8] = b"kafka-node: emptied\n";
const FORM: &[u8] = b"kafka-node: form\n";

/// The time limit of one exchange with another voter.
const LIMIT: Duration = Duration::from_millis(1500);
/// How long the listener waits for the first byte or the end of a connection, and for the next connection.
const READ_LIMIT: Duration = Duration::from_millis(200);
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// What a supervisor keeps while its quorum member waits without data.
#[derive(Default)]
pub(crate) struct EmptyMember(Option<Listener>);

impl EmptyMember {
    /// The port on which this supervisor listens in the place of its member.
    pub(crate) fn port(&self) -> Option<u16> {
        self.0.as_ref().map(|listener| listener.port)
    }

    /// The reason why the member `role`, which nothing else blocks, must not start yet. Without a reason, its port is
    /// free. Blocks.
    pub(crate) fn obstacle(&mut self, plan: &Plan, role: Role) -> Option<Finding> {
        let obstacle = self.decide(plan, role);
        if obstacle.is_none() {
            self.0 = None;
        }
        obstacle
    }

    fn decide(&mut self, plan: &Plan, role: Role) -> Option<Finding> {
        let (config, own) = (plan.config_of(role), own_state(plan, role)?);
        if fs::remove_file(config.paths.runtime_dir.join(START_EMPTY)).is_ok() {
            return None;
        }
        if self.0.is_none() {
            // Without a listener the others take this member for silent, which only makes them wait.
            self.0 = Listener::open(config, role, own).ok();
        }
        let (start, finding) = survey(config, role, own, true);
        let is_formed = self.0.as_ref().is_some_and(|listener| listener.is_formed.load(Ordering::Relaxed));
        (start == EmptyStart::Wait && !is_formed).then_some(finding)
    }
}

/// The finding of `kafka-node check` if the member `role` would wait. Blocks.
pub(crate) fn finding(plan: &Plan, role: Role) -> Option<Finding> {
    let (start, finding) = survey(plan.config_of(role), role, own_state(plan, role)?, false);
    (start == EmptyStart::Wait).then_some(finding)
}

/// The state of this node's member; `None` if its start cannot lose anything.
fn own_state(plan: &Plan, role: Role) -> Option<Voter> {
    let (config, phase) = (plan.config_of(role), plan.config.phase());
    let keeps_metadata = match role {
        Role::ZooKeeper => phase < Some(MigrationPhase::Finalized),
        // A migration starts the new controllers one after the other, while ZooKeeper has the metadata.
        Role::Controller => phase.is_none_or(|phase| phase >= MigrationPhase::Brokers),
        Role::Kafka => false,
    };
    if !keeps_metadata
        || !config.this_node().votes
        || voters(config, role).count() < 2
        || !is_member_empty(config, role)
    {
        return None;
    }
    let has_run = config.paths.state_dir.join(role.as_str()).join(VOTERS).exists();
    // A disk of the broker may hang.
    let config = config.clone();
    let has_run = has_run || spawn(move || has_data(&config)).wait(Deadline::after(LIMIT)).unwrap_or(true);
    Some(if has_run { Voter::Emptied } else { Voter::New })
}

fn voters(config: &Config, role: Role) -> impl Iterator<Item = &Node> {
    config.nodes_with(role).filter(|node| node.votes)
}

/// The port of the listener. Of ZooKeeper's servers only the leader listens on it.
fn port(config: &Config, role: Role) -> u16 {
    if role == Role::Controller { config.controller.port } else { config.zookeeper.peer_port }
}

/// Queries all other voters, and decides. With `will_start`, it also lets the other members of a new cluster start:
/// they could not tell this member from an old one once its JVM runs.
fn survey(config: &Config, role: Role, own: Voter, will_start: bool) -> (EmptyStart, Finding) {
    let names: Vec<NodeName> = voters(config, role).map(|node| node.name.clone()).collect();
    let index = names.iter().position(|name| *name == config.this_node().name).unwrap_or_default();
    let moved = config.clone();
    let ask = async move || {
        let others = voters(&moved, role).filter(|node| node.name != moved.this_node().name);
        let addresses: Vec<String> = others.map(|node| format!("{}:{}", node.address, port(&moved, role))).collect();
        let mut states = others_states(&moved, role, &addresses).await;
        let waiting = addresses.iter().zip(&states).filter(|(_, state)| matches!(state, Voter::New | Voter::Emptied));
        let waiting: Vec<String> = waiting.map(|(address, _)| address.clone()).collect();
        states.insert(index.min(states.len()), own);
        let start = empty_start(&states, index);
        if start == EmptyStart::Form && will_start {
            in_parallel(waiting.into_iter().map(|address| exchange(address, FORM))).await;
        }
        (start, states)
    };
    let unknown = || (EmptyStart::Wait, vec![Voter::Silent; names.len()]);
    let (start, states) = block_on(Deadline::after(LIMIT * 4), ask).unwrap_or_else(unknown);
    (start, empty_member(config, role, &names, &states))
}

/// The state of each other voter. `addresses` are those of their listeners.
async fn others_states(config: &Config, role: Role, addresses: &[String]) -> Vec<Voter> {
    let answers = if role == Role::Controller {
        let mut others = Controller::all(config);
        others.retain(|controller| controller.id != config.this_node().controller);
        quorum::answers(&quorum::probe_all(&others, LIMIT).await)
    } else {
        let connector = Connector::for_zookeeper(config);
        let requests = config.other_voters().map(|server| {
            let (address, connector) = (server.at.to_string(), connector.clone());
            async move { srvr::survey(&connector, &address, LIMIT).await.0 }
        });
        in_parallel(requests).await.into_iter().map(|answer| answer.unwrap_or(QuorumAnswer::TimedOut)).collect()
    };
    let states = answers.iter().map(|answer| match answer {
        QuorumAnswer::Serving(_) | QuorumAnswer::NotVoter => Voter::InQuorum,
        QuorumAnswer::NotServing | QuorumAnswer::NoAccess(_) => Voter::Running,
        QuorumAnswer::Refused | QuorumAnswer::TimedOut | QuorumAnswer::Invalid(_) => Voter::Silent,
    });
    let states: Vec<Voter> = states.collect();
    if states.contains(&Voter::InQuorum) {
        return states;
    }
    let replies = in_parallel(addresses.iter().map(|address| exchange(address.clone(), b""))).await;
    let each = states.into_iter().zip(replies).map(|(state, reply)| match reply.flatten().as_deref() {
        Some(NEW) => Voter::New,
        Some(EMPTIED) => Voter::Emptied,
        Some(_) | None => state,
    });
    each.collect()
}

/// Sends `message`, and returns the whole reply.
async fn exchange(address: String, message: &'static [u8]) -> Option<Vec<u8>> {
    let talk = async {
        let (mut stream, mut reply) = (dial::connect(&address).await.ok()?, Vec::new());
        stream.write_all(message).await.ok()?;
        stream.shutdown().await.ok()?;
        stream.take(64).read_to_end(&mut reply).await.ok()?;
        Some(reply)
    };
    timeout(LIMIT, talk).await.ok()?
}

/// Answers the other members without data, until it is dropped.
struct Listener {
    port: u16,
    /// Another member has found that this is a new cluster.
    is_formed: Arc<AtomicBool>,
    is_closed: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Listener {
    fn open(config: &Config, role: Role, own: Voter) -> io::Result<Listener> {
        let (host, port) = (&config.this_node().address, port(config, role));
        let address = resolve(host).ok().and_then(|all| first(&all)).ok_or(io::ErrorKind::AddrNotAvailable)?;
        let socket = TcpListener::bind((address, port)).or_else(|error| match error.kind() {
            // Behind NAT, this machine does not have the address that the others use.
            io::ErrorKind::AddrNotAvailable => TcpListener::bind(("0.0.0.0", port)),
            _ => Err(error),
        })?;
        socket.set_nonblocking(true)?;
        let (is_formed, is_closed) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let (formed, closed) = (Arc::clone(&is_formed), Arc::clone(&is_closed));
        let thread = thread::Builder::new().name("empty-member".into()).spawn(move || {
            while !closed.load(Ordering::Relaxed) {
                match socket.accept() {
                    Ok((stream, _)) => drop(answer(stream, own, &formed)),
                    Err(_) => thread::sleep(ACCEPT_PAUSE),
                }
            }
        })?;
        Ok(Listener { port, is_formed, is_closed, thread: Some(thread) })
    }
}

/// A request of a JVM gets no reply.
fn answer(mut stream: TcpStream, own: Voter, is_formed: &AtomicBool) -> io::Result<()> {
    let mut message = [0; 64];
    stream.set_read_timeout(Some(READ_LIMIT))?;
    let length = stream.read(&mut message)?;
    match message.get(..length) {
        Some([]) => stream.write_all(if own == Voter::New { NEW } else { EMPTIED })?,
        Some(FORM) => is_formed.store(true, Ordering::Relaxed),
        Some(_) | None => {}
    }
    Ok(())
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
