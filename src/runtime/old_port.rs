//! Watches who connects to the closing ports of this node's broker. The loop adds the result to the presence.
//!
//! Effects: reads the socket table and a file in `state_dir`, in a job that may block; writes that file.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::config::{Config, Endpoint};
use crate::jvm::acceptor::AcceptorLog;
use crate::logs::entries::Journal;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::spawn;
use crate::machine::capped;
use crate::machine::clock::unix_seconds;
use crate::machine::deadline::Deadline;
use crate::machine::sockets;
use crate::model::PortClients;

use super::jobs::{JobResult, Jobs, Kind};
use super::saver::Saver;

const FILE: &str = "old-port-clients";
const INTERVAL: Duration = Duration::from_secs(10);
/// The least seconds between two changes of the presence and of the file, unless there are more clients.
const PUBLISH_PAUSE: u64 = 20;
const SAVE_PAUSE: u64 = 300;
/// How long the supervisor's exit waits for the file.
const WRITE_LIMIT: Duration = Duration::from_secs(2);

pub(super) struct OldPortWatch {
    record: Record,
    saver: Saver<PortClients>,
    due: Option<Deadline>,
}

/// What a job has read.
pub(super) struct Look {
    /// The file of an earlier supervisor. Only the first look reads it.
    stored: Option<PortClients>,
    open: BTreeSet<IpAddr>,
    /// In seconds since 1970.
    at: u64,
}

struct Record {
    ports: Vec<u16>,
    state_dir: PathBuf,
    log: Arc<AcceptorLog>,
    /// `None` before the first look.
    state: Option<State>,
}

#[derive(Default)]
struct State {
    seen: PortClients,
    /// Earlier values of `seen`, each with its time.
    published: (PortClients, u64),
    saved: (PortClients, u64),
}

impl OldPortWatch {
    /// `None` without closing ports.
    pub(super) fn new(config: &Config, log: Arc<AcceptorLog>, journal: Journal) -> Option<OldPortWatch> {
        let (ports, state_dir) = (config.security.closing_ports.clone(), config.paths.state_dir.clone());
        if ports.is_empty() {
            // A later attempt must not count the time in between as watched.
            spawn(move || fs::remove_file(state_dir.join(FILE)));
            return None;
        }
        let saver = Saver::new(state_dir.clone(), write, PortClients::default(), journal);
        Some(OldPortWatch { record: Record { ports, state_dir, log, state: None }, saver, due: None })
    }

    pub(super) fn published(&self) -> Option<PortClients> {
        self.record.state.as_ref().map(|state| state.published.0.clone())
    }

    /// Starts a look if one is due. `running` is the configuration with which the broker runs.
    pub(super) fn refresh(&mut self, jobs: &mut Jobs, running: &Config) {
        let mut listeners = running.this_node().listeners.iter();
        let is_client = listeners.any(|it| it.between_brokers && self.record.ports.contains(&it.bind.port));
        if is_client || !self.due.is_none_or(Deadline::is_over) || jobs.is_running(Kind::OldPort) {
            return;
        }
        self.due = Some(Deadline::after(INTERVAL));
        let bound = Vec::from_iter(running.this_node().listeners.iter().map(|listener| &listener.bind));
        let addresses = Vec::from_iter(self.record.ports.iter().map(|port| address_of(*port, &bound)));
        let file = self.record.unread_file();
        jobs.run(Kind::OldPort, move |results| {
            results.add(JobResult::OldPort(Look::take(file, &addresses, unix_seconds())))
        });
    }

    pub(super) fn note(&mut self, look: Look) {
        self.record.add(look, |seen| self.saver.save(seen));
    }

    /// Saves everything for the next supervisor.
    pub(super) async fn close(self) {
        let Some(State { mut seen, .. }) = self.record.state else { return };
        seen.add(self.record.log.take(), &[].into(), unix_seconds());
        self.saver.save(seen);
        self.saver.settle(WRITE_LIMIT).await;
    }
}

impl Look {
    /// Blocks.
    fn take(file: Option<PathBuf>, addresses: &[SocketAddr], at: u64) -> Look {
        let stored = file.and_then(|file| serde_json::from_slice(&capped::read(file, capped::LONG).ok()?).ok());
        Look { stored, open: sockets::clients(addresses), at }
    }
}

impl Record {
    fn unread_file(&self) -> Option<PathBuf> {
        self.state.is_none().then(|| self.state_dir.join(FILE))
    }

    fn add(&mut self, Look { stored, open, at: now }: Look, save: impl FnOnce(PortClients)) {
        let State { seen, published, saved } = self.state.get_or_insert_with(|| {
            // Without a usable file the watch begins again.
            let new = PortClients { ports: self.ports.clone(), since: now, ..PortClients::default() };
            State { seen: stored.filter(|it| it.ports == self.ports).unwrap_or(new), ..State::default() }
        });
        seen.add(self.log.take(), &open, now);
        let is_due = |(earlier, at): &(PortClients, u64), pause| seen.adds_to(earlier) || now.abs_diff(*at) >= pause;
        if !seen.is_like(&published.0) && is_due(published, PUBLISH_PAUSE) {
            *published = (seen.clone(), now);
        }
        if *seen != saved.0 && is_due(saved, SAVE_PAUSE) {
            *saved = (seen.clone(), now);
            save(seen.clone());
        }
    }
}

/// Where the broker has this port. Another broker of this machine may have the same port at another address. A name
/// stands for all addresses, because Java may have resolved it to any of them.
fn address_of(port: u16, bound: &[&Endpoint]) -> SocketAddr {
    let all = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    match Vec::from_iter(bound.iter().filter(|it| it.port == port))[..] {
        [only] => only.to_string().parse().unwrap_or(all),
        _ => all,
    }
}

fn write(state_dir: &Path, seen: &PortClients) -> Result<(), String> {
    let (path, text) = (state_dir.join(FILE), serde_json::to_vec(seen).unwrap_or_default());
    write_whole(&path, &text, 0o600, Durability::PowerCut)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::model::PortClient;

    #[test]
    fn a_connection_is_seen_costs_few_writes_and_is_known_to_the_next_supervisor() {
        let (dir, server) =
            (tempfile::tempdir().expect("a directory"), TcpListener::bind("127.0.0.1:0").expect("a port"));
        let at = server.local_addr().expect("an address");
        let record = |port| Record {
            ports: vec![port],
            state_dir: dir.path().into(),
            log: Arc::new(AcceptorLog::new(vec![port])),
            state: None,
        };
        let mut writes = Vec::new();
        let mut look = |record: &mut Record, now| {
            let addresses = [SocketAddr::new(at.ip(), record.ports[0])];
            let look = Look::take(record.unread_file(), &addresses, now);
            record.add(look, |seen| writes.push(write(dir.path(), &seen).map(|()| now).expect("written")));
            let seen = record.state.as_ref().expect("a state").published.0.clone();
            (seen.since, seen.clients)
        };
        let client = |connected, last_seen| vec![PortClient { address: at.ip(), connected, last_seen }];
        let mut first = record(at.port());
        assert_eq!(look(&mut first, 1000), (1000, vec![]));
        let connection = (TcpStream::connect(at).expect("connected"), server.accept().expect("accepted"));
        for now in [1010, 1100, 1310] {
            assert_eq!(look(&mut first, now), (1000, client(true, 1010)));
        }
        drop(connection);
        assert_eq!(look(&mut first, 1320), (1000, client(false, 1310)));
        assert_eq!(look(&mut record(at.port()), 2000), (1000, client(false, 1310)));
        assert_eq!(look(&mut record(1), 3000), (3000, vec![]), "another port");
        assert_eq!(writes, [1000, 1010, 1310, 2000, 3000]);
    }

    #[test]
    fn a_client_of_the_same_port_at_another_address_is_not_counted() {
        let other = TcpListener::bind("127.0.0.2:0").expect("a port");
        let at = other.local_addr().expect("an address");
        let _connection = (TcpStream::connect(at).expect("connected"), other.accept().expect("accepted"));
        let clients = |host: &str| {
            let bound = Endpoint { host: host.to_owned(), port: at.port() };
            sockets::clients(&[address_of(at.port(), &[&bound])]).len()
        };
        assert_eq!(["127.0.0.3", "127.0.0.2", "0.0.0.0", "[::]", "kafkanode1"].map(clients), [0, 1, 1, 1, 1]);
    }
}
