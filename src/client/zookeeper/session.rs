//! kafka-node's own ZooKeeper session: opened for the first request, and opened again after it was lost. `store`,
//! `runtime::probes` and commands use it. Only this file and the files next to it that write znodes use the
//! `zookeeper-client` crate.
//!
//! How the crate (0.11.2) behaves, and what follows from it:
//! - After its session has expired, a client cannot be used again. The next request opens a new session.
//! - A request that timed out here may still be sent, up to 7/5 of the session timeout later. So every write names the
//!   version that was read, or creates an ephemeral znode of this session: then a late or repeated write does no harm.
//! - Its sockets and timers run on a thread of `async-io`, and names are resolved on short-lived threads of `blocking`.
//!   The event loop never blocks, at the cost of one thread that sleeps.
//!
//! Effects: a session with ZooKeeper, and the clock for its time limits.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kafka_node_core::supervisor::limits;
use serde::Deserialize;
use thiserror::Error;
use tokio::sync::{Mutex, OnceCell};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zookeeper_client::{Client, Error as ClientError, SaslOptions, SessionState};

use crate::client::connection::connector::Connector;
use crate::client::connection::dial::as_java_takes;
use crate::client::connection::parallel::{first_success, in_parallel};
use crate::config::security::SecurityPhase;
use crate::config::{Config, Ensemble, Server};
use crate::machine::background::spawn_blocking;
use crate::model::{BrokerId, RegistrationOutcome, Role, SessionId};
use crate::security::file::read_file;
use crate::security::jaas::JaasFile;

use super::tunnels::Tunnels;
use super::znode::{PERSISTENT, protect};

/// The requested session timeout. Servers grant it if it is between 2 and 20 of their ticks (4 to 40 s by default).
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// If a server sends nothing for this long, the client tries another one: a machine that has failed does not refuse
/// connections. The crate sends a ping after 3/8 of this time.
const SERVER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the client tries only this node's own server before it tries the others. After an election the own server
/// is ready again at once, but one of the others may be on the machine whose failure caused the election.
const OWN_SERVER_LIMIT: Duration = Duration::from_secs(3);
pub(crate) const IDS: &str = "/brokers/ids";

/// One session with one ensemble. Must be used on a tokio runtime.
#[derive(Debug)]
pub struct ZooKeeperSession {
    /// `host:port,host:port`, tried in this order: first this node's own server, then the others.
    servers: Vec<String>,
    /// If the last entry of `servers` requires TLS: how to connect, and the tunnels once they are open.
    tls: Option<(Connector, OnceCell<Tunnels>)>,
    /// The znode that contains all others (chroot); empty if there is none.
    chroot: String,
    /// Only a supervisor creates a missing chroot. For a command, that is more likely a typing error.
    creates_chroot: bool,
    /// The last attempt to open a session found no chroot.
    lacks_chroot: AtomicBool,
    /// Locked while a session is opened, but not during requests.
    client: Mutex<Option<OpenSession>>,
    /// The JAAS file of the broker, which has the login for ZooKeeper.
    jaas_file: Option<JaasFile>,
    /// Kafka protects its znodes with ACLs (`zookeeper.set.acl`).
    has_acls: bool,
    /// `[security] enabled` has secured the ensemble. Kafka itself leaves the root open.
    protects_root: bool,
    /// The session belongs to Kafka's own ZooKeeper user.
    logged_in: AtomicBool,
    /// The last attempt to open a session failed at the TLS handshake or the login.
    is_locked_out: AtomicBool,
    /// The shared documents are not in ZooKeeper any more (`handover`).
    pub(crate) moved: AtomicBool,
    /// A node is moving the shared documents to the topic.
    pub(crate) moving: AtomicBool,
}

#[derive(Debug)]
struct OpenSession {
    client: Client,
    disconnected_since: Option<Instant>,
    /// The tasks of [`ZooKeeperSession::accompany`]. They have copies of the client, so they must end with this struct.
    companions: BTreeMap<&'static str, JoinSet<()>>,
}

/// Why a request failed. It may have been executed, unless the error is `NotSent`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ZooKeeperError {
    /// The znode or its parent does not exist.
    #[error("no such znode")]
    NoNode,
    /// Another client changed the znode in the meantime.
    #[error("another node or command changed the same data at the same time; try again")]
    Conflict,
    /// The session has expired or was closed; the text says why. The request may succeed on a new session.
    #[error("the ZooKeeper session was closed: {0}")]
    SessionClosed(String),
    /// No server received the request.
    #[error("{0}")]
    NotSent(String),
    /// No server responds, or the request failed for another reason.
    #[error("{0}")]
    Failed(String),
}

/// The error of steps that [`ZooKeeperSession::ask_with`] runs.
pub(crate) trait StepError: From<ZooKeeperError> {
    fn is_session_closed(&self) -> bool;
    /// The same error of a second try. It must not claim that nothing was written, because the first try may have
    /// written something.
    fn of_second_try(self) -> Self;
}

impl StepError for ZooKeeperError {
    fn is_session_closed(&self) -> bool {
        matches!(self, ZooKeeperError::SessionClosed(_))
    }

    fn of_second_try(self) -> ZooKeeperError {
        if let ZooKeeperError::NotSent(reason) = self { ZooKeeperError::Failed(reason) } else { self }
    }
}

impl From<ClientError> for ZooKeeperError {
    fn from(error: ClientError) -> ZooKeeperError {
        match error {
            ClientError::NoNode => ZooKeeperError::NoNode,
            ClientError::NodeExists | ClientError::BadVersion => ZooKeeperError::Conflict,
            // These errors concern only this request, not the session.
            ClientError::NotEmpty
            | ClientError::NoAuth
            | ClientError::InvalidAcl
            | ClientError::NoChildrenForEphemerals
            | ClientError::QuotaExceeded
            | ClientError::BadArguments(_)
            | ClientError::Throttled
            | ClientError::MarshallingError => ZooKeeperError::Failed(error.to_string()),
            error => ZooKeeperError::SessionClosed(error.to_string()),
        }
    }
}

impl ZooKeeperSession {
    /// A session with the ensemble of `servers` (`host:port,host:port/chroot`). It connects at the first request.
    pub fn new(mut servers: String) -> ZooKeeperSession {
        let chroot = servers.split_off(servers.find('/').unwrap_or(servers.len()));
        ZooKeeperSession::with(vec![servers], chroot)
    }

    pub fn of(config: &Config) -> ZooKeeperSession {
        let Ensemble { servers, chroot, .. } = &config.ensemble;
        let here = &config.this_node().name;
        let (own_server, others): (Vec<_>, Vec<_>) = servers.iter().partition(|server| server.name == *here);
        let connect =
            |servers: Vec<&Server>| servers.iter().map(|server| server.at.to_string()).collect::<Vec<_>>().join(",");
        let tls = config.zookeeper_tls_port().map(|_| (Connector::for_zookeeper(config), OnceCell::new()));
        let servers = match tls.is_some() && !own_server.is_empty() {
            // The plain port of the own server works even with an expired certificate.
            true => vec![
                config.zookeeper_plain(config.this_node()).to_string(),
                connect(if others.is_empty() { own_server } else { others }),
            ],
            false => [own_server, others].into_iter().filter(|servers| !servers.is_empty()).map(connect).collect(),
        };
        let broker = config.nodes_with(Role::Kafka).min_by_key(|node| node.name != *here);
        let acls = broker.and_then(|node| node.properties.iter().find(|property| property.key == "zookeeper.set.acl"));
        ZooKeeperSession {
            tls,
            jaas_file: JaasFile::of(config, Role::Kafka),
            has_acls: acls.is_some_and(|property| property.value.trim().eq_ignore_ascii_case("true")),
            protects_root: config.security.covers_zookeeper && config.security.phase == SecurityPhase::Closed,
            ..ZooKeeperSession::with(servers, chroot.clone())
        }
    }

    /// As [`ZooKeeperSession::of`], but it creates the chroot. Kafka does that only when its first broker starts, and a
    /// supervisor needs its znodes earlier.
    pub fn of_supervisor(config: &Config) -> ZooKeeperSession {
        ZooKeeperSession { creates_chroot: true, ..ZooKeeperSession::of(config) }
    }

    fn with(servers: Vec<String>, chroot: String) -> ZooKeeperSession {
        let [lacks_chroot, logged_in, is_locked_out, moved, moving] = [const { AtomicBool::new(false) }; 5];
        let client = Mutex::default();
        ZooKeeperSession {
            servers,
            tls: None,
            chroot,
            creates_chroot: false,
            lacks_chroot,
            client,
            jaas_file: None,
            has_acls: false,
            protects_root: false,
            logged_in,
            is_locked_out,
            moved,
            moving,
        }
    }

    /// Whether Kafka protects its znodes. Then kafka-node acts only with the rights of Kafka's own ZooKeeper user.
    pub fn has_acls(&self) -> bool {
        self.has_acls
    }

    /// Whether new znodes get ACLs, as those of Kafka.
    pub(crate) fn protects(&self) -> bool {
        self.has_acls && self.is_logged_in()
    }

    pub(crate) fn is_logged_in(&self) -> bool {
        self.logged_in.load(Ordering::Relaxed)
    }

    /// Whether the last request failed because the chroot does not exist. Before a start, that means a new cluster.
    pub(crate) fn lacks_chroot(&self) -> bool {
        self.lacks_chroot.load(Ordering::Relaxed)
    }

    /// The login in the section `Client` of the broker's JAAS file. A server without SASL ignores it.
    async fn login(&self) -> Option<SaslOptions> {
        let file = self.jaas_file.as_ref()?;
        let path = file.path.clone();
        let text = spawn_blocking(move || read_file(&path)).await.ok()?.ok()?;
        let (user, password) = file.login(&String::from_utf8_lossy(&text), &["Client"], "DIGEST-MD5")?;
        Some(SaslOptions::digest_md5(user, password).into())
    }

    /// `host:port` of each server.
    pub(crate) fn servers(&self) -> Vec<&str> {
        self.servers.iter().flat_map(|servers| servers.split(',')).collect()
    }

    /// `servers`, with the entrance of a tunnel in the place of each server that requires TLS.
    pub(crate) async fn routes(&self) -> Result<Vec<String>, ZooKeeperError> {
        let mut routes = self.servers.clone();
        if let Some(((connector, tunnels), secure)) = self.tls.as_ref().zip(routes.last_mut()) {
            let tunnels = tunnels.get_or_try_init(|| Tunnels::open(connector, secure)).await;
            let tunnels = tunnels.map_err(|error| {
                ZooKeeperError::NotSent(format!("cannot open a loopback port for TLS to ZooKeeper: {error}"))
            })?;
            *secure = tunnels.entrances.join(",");
        }
        Ok(routes)
    }

    pub async fn registration(&self, broker: BrokerId, limit: Duration) -> RegistrationOutcome {
        let path = format!("{IDS}/{broker}");
        let path = path.as_str();
        let read = |client: Client| async move {
            match client.get_data(path).await {
                Ok((data, stat)) => Ok(RegistrationOutcome::Held {
                    session: SessionId(stat.ephemeral_owner),
                    endpoint: endpoint(&data),
                }),
                Err(error @ (ClientError::AuthFailed | ClientError::NoAuth)) => {
                    Ok(RegistrationOutcome::NoAccess(format!("cannot read {path}: {error}")))
                }
                Err(error) => Err(error.into()),
            }
        };
        match self.ask(limit, read).await {
            Ok(outcome) => outcome,
            Err(ZooKeeperError::NoNode) => RegistrationOutcome::Absent,
            Err(_) if self.lacks_chroot() => RegistrationOutcome::Absent,
            Err(ZooKeeperError::NotSent(error)) if self.is_locked_out.load(Ordering::Relaxed) => {
                RegistrationOutcome::NoAccess(error)
            }
            Err(error) => RegistrationOutcome::Unreadable(error.to_string()),
        }
    }

    pub async fn brokers(&self, limit: Duration) -> Result<Vec<BrokerId>, ZooKeeperError> {
        match self.ask(limit, |client| async move { Ok(client.list_children(IDS).await?) }).await {
            Ok(names) => {
                let mut ids: Vec<_> = names.iter().filter_map(|name| name.parse().ok()).map(BrokerId).collect();
                ids.sort_unstable();
                Ok(ids)
            }
            // No broker has ever registered in this cluster.
            Err(ZooKeeperError::NoNode) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// The `host:port` that each registered broker advertises for the listener with this name.
    pub(crate) async fn addresses(
        &self,
        listener: &str,
        limit: Duration,
    ) -> Result<Vec<(BrokerId, String)>, ZooKeeperError> {
        let prefix = &format!("{listener}://");
        let read = |client: Client| async move {
            let ids = client.list_children(IDS).await?.into_iter().filter_map(|name| name.parse().ok());
            // The client sends each request when it is made, so they all travel together.
            let replies: Vec<_> = ids.map(|id| (BrokerId(id), client.get_data(&format!("{IDS}/{id}")))).collect();
            let mut found = Vec::new();
            for (broker, reply) in replies {
                let Ok((data, _)) = reply.await else { continue };
                let Registration { endpoints, .. } = serde_json::from_slice(&data).unwrap_or_default();
                found.extend(endpoints.iter().find_map(|it| Some((broker, it.strip_prefix(prefix)?.to_owned()))));
            }
            Ok(found)
        };
        self.ask(limit, read).await
    }

    /// Whether both sessions connect to the same servers in the same way.
    pub fn is_like(&self, other: &ZooKeeperSession) -> bool {
        (&self.servers, &self.chroot, self.jaas_file.as_ref().map(|it| &it.path), self.has_acls, self.tls.is_some())
            == (
                &other.servers,
                &other.chroot,
                other.jaas_file.as_ref().map(|it| &it.path),
                other.has_acls,
                other.tls.is_some(),
            )
    }

    /// Whether the cluster has at least one topic.
    pub async fn has_topics(&self, limit: Duration) -> Result<bool, ZooKeeperError> {
        match self.ask(limit, |client| async move { Ok(client.list_children("/brokers/topics").await?) }).await {
            Ok(topics) => Ok(!topics.is_empty()),
            Err(ZooKeeperError::NoNode) => Ok(false),
            Err(_) if self.lacks_chroot() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Closes the session, which deletes its ephemeral znodes. Waits until a server confirms this, but not longer than
    /// the session would last without a server: after a migration there is none any more.
    pub async fn close(&self) {
        let Some(OpenSession { client, companions, .. }) = self.client.lock().await.take() else { return };
        drop(companions);
        let mut state = client.state_watcher();
        drop(client);
        // `changed` returns only new states. The session may have expired before, and then there is none.
        let closed = async { while !state.peek_state().is_terminated() && !state.changed().await.is_terminated() {} };
        let _ = timeout(SESSION_TIMEOUT, closed).await;
    }

    /// Runs `task` until the present session ends. Does nothing without a session, or if it has a task of this `name`.
    pub(crate) async fn accompany<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &'static str,
        task: impl FnOnce(Client) -> F,
    ) {
        if let Some(open) = self.client.lock().await.as_mut().filter(|open| !open.companions.contains_key(name)) {
            open.companions.entry(name).or_default().spawn(task(open.client.clone()));
        }
    }

    /// Runs `steps` with the session, and opens one if there is none, all within `limit`. `steps` may run twice, the
    /// second time on a new session. After a timeout, the last request may still be executed.
    pub(crate) async fn ask<T, F>(&self, limit: Duration, steps: impl Fn(Client) -> F) -> Result<T, ZooKeeperError>
    where
        F: Future<Output = Result<T, ZooKeeperError>>,
    {
        self.ask_with(limit, steps).await
    }

    /// As [`ZooKeeperSession::ask`], for steps that have errors of their own.
    pub(crate) async fn ask_with<T, E: StepError, F>(
        &self,
        limit: Duration,
        steps: impl Fn(Client) -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let answer = timeout(limit, async {
            let (client, is_reused) = self.connected(limit).await?;
            match steps(client).await {
                // The session ended after the previous request, so try once more on a new one.
                Err(error) if is_reused && error.is_session_closed() => {
                    let again = async { steps(self.connected(limit).await?.0).await };
                    again.await.map_err(E::of_second_try)
                }
                answer => answer,
            }
        });
        let late = || {
            ZooKeeperError::Failed(format!(
                "none of the ZooKeeper servers {} responded in time; check their quorum and the network",
                self.servers().join(",")
            ))
        };
        answer.await.unwrap_or_else(|_| Err(late().into()))
    }

    /// The client, and whether it existed before this call. `limit` is the time that the caller has.
    async fn connected(&self, limit: Duration) -> Result<(Client, bool), ZooKeeperError> {
        let mut session = self.client.lock().await;
        if let Some(OpenSession { client, disconnected_since, .. }) = session.as_mut() {
            let state = client.state();
            if state == SessionState::SyncConnected {
                *disconnected_since = None;
                return Ok((client.clone(), true));
            }
            // Send no requests while the crate reconnects, so that they do not accumulate.
            let keeps_waiting = self.servers.len() == 1
                || disconnected_since.get_or_insert_with(Instant::now).elapsed() < OWN_SERVER_LIMIT;
            if keeps_waiting && !state.is_terminated() {
                return Err(ZooKeeperError::NotSent("no connection to a ZooKeeper server at present".into()));
            }
        }
        *session = None;
        self.lacks_chroot.store(false, Ordering::Relaxed);
        let login = self.login().await;
        self.logged_in.store(login.is_some(), Ordering::Relaxed);
        self.is_locked_out.store(false, Ordering::Relaxed);
        // The caller's time suffices for three servers.
        let timeout = (limit / 3).clamp(SERVER_TIMEOUT, limits::ZOOKEEPER_SERVER);
        let opened = match &self.routes().await?[..] {
            [own, others] => {
                let with_own = open(own, limits::ZOOKEEPER_SERVER, login.clone());
                first_success(with_own, OWN_SERVER_LIMIT, open(others, timeout, login)).await.map_err(Vec::from)
            }
            all => open(&all.join(","), timeout, login).await.map_err(|error| vec![error]),
        };
        let client = self.below_chroot(opened.map_err(|errors| self.refusal(&errors))?).await?;
        if self.protects() {
            protect(&client, self.protects_root).await;
        }
        let open = OpenSession { client, disconnected_since: None, companions: BTreeMap::new() };
        Ok((session.insert(open).client.clone(), false))
    }

    /// Why no session was opened. There is an error for each entry of `servers`.
    fn refusal(&self, errors: &[ClientError]) -> ZooKeeperError {
        let handshake = self.tls.as_ref().and_then(|(_, tunnels)| tunnels.get()?.take_failure());
        self.is_locked_out.store(errors.contains(&ClientError::AuthFailed) || handshake.is_some(), Ordering::Relaxed);
        ZooKeeperError::NotSent(handshake.unwrap_or_else(|| match self.servers.last().zip(errors.last()) {
            Some((_, ClientError::NoHosts)) | None => {
                format!("none of the ZooKeeper servers {} accepts a session", self.servers().join(","))
            }
            Some((servers, error)) => format!("cannot open a ZooKeeper session with {servers}: {error}"),
        }))
    }

    /// A client that uses the chroot as its root.
    async fn below_chroot(&self, client: Client) -> Result<Client, ZooKeeperError> {
        if self.chroot.is_empty() {
            return Ok(client);
        }
        if client.check_stat(&self.chroot).await?.is_none() {
            if !self.creates_chroot {
                self.lacks_chroot.store(true, Ordering::Relaxed);
                return Err(ZooKeeperError::NotSent(format!(
                    "the chroot {} does not exist; correct [zookeeper] connect, or start a node if the cluster is new",
                    self.chroot
                )));
            }
            client.mkdir(&self.chroot, &PERSISTENT).await?;
        }
        client
            .chroot(self.chroot.as_str())
            .map_err(|_| ZooKeeperError::Failed(format!("{} is not a valid znode path", self.chroot)))
    }
}

/// Opens a session with one of the servers in `route`. Each has `timeout` to respond, now and for as long as it lasts.
async fn open(route: &str, timeout: Duration, login: Option<SaslOptions>) -> Result<Client, ClientError> {
    let mut connector = Client::connector().with_session_timeout(SESSION_TIMEOUT).with_connection_timeout(timeout);
    if let Some(login) = login {
        connector = connector.with_sasl(login);
    }
    // All later releases understand the protocol of 3.4.
    let connector = connector.with_server_version(3, 4, 14);
    let route = in_parallel(route.split(',').map(|server| as_java_takes(server.to_owned()))).await;
    let route = Vec::from_iter(route.into_iter().flatten()).join(",");
    // This future is large, and would be part of every request's.
    Box::pin(connector.with_fail_eagerly().connect(&route)).await
}

/// The fields that are read from the JSON in `/brokers/ids/N`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Registration {
    /// Written as `PLAINTEXT://kafkanode1:9092`: listener name, then address.
    endpoints: Vec<String>,
    /// The old fields. A broker without a PLAINTEXT listener sets them to null and -1 (KIP-103).
    host: Option<String>,
    port: Option<i64>,
}

/// The `host:port` in the registration; empty if there is none.
fn endpoint(data: &[u8]) -> String {
    let Registration { endpoints, host, port } = serde_json::from_slice(data).unwrap_or_default();
    let first = endpoints.first().and_then(|endpoint| endpoint.split_once("://"));
    match (first, host, port) {
        (Some((_, address)), ..) => address.to_owned(),
        (None, Some(host), Some(port)) if !host.is_empty() && port > 0 => format!("{host}:{port}"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// As written by a broker of Kafka 2.6.0.
    const WRITTEN: &str = r#"{"listener_security_protocol_map":{"PLAINTEXT":"PLAINTEXT"},"endpoints":["PLAINTEXT://127.0.32.1:9092"],"jmx_port":-1,"port":9092,"host":"127.0.32.1","version":4,"timestamp":"1795353112041"}"#;

    #[test]
    fn the_endpoint_is_read_from_either_place() {
        let of = |json: &str| endpoint(json.as_bytes());
        assert_eq!(of(WRITTEN), "127.0.32.1:9092");
        assert_eq!(of(r#"{"endpoints":["SASL_SSL://a.example:9093"],"host":null,"port":-1}"#), "a.example:9093");
        assert_eq!(of(r#"{"version":1,"host":"old.example","port":9092}"#), "old.example:9092");
        for without in ["", "null", "[]", "{", r#"{"endpoints":[]}"#, r#"{"endpoints":[7],"host":"","port":1}"#] {
            assert_eq!(of(without), "", "{without}");
        }
    }

    proptest! {
        #[test]
        fn a_changed_registration_is_read_or_left_out(at in 0..WRITTEN.len(), byte: u8) {
            let mut written = WRITTEN.as_bytes().to_vec();
            written[at] = byte;
            endpoint(&written);
        }
    }
}
