//! The control socket, `control.sock` in `runtime_dir`, both server and client. `runtime::reporter` runs the server;
//! commands such as `status` and `stop` are the clients. A client sends one line of JSON and receives one line.
//!
//! A request is `{"version":1,"verb":"status"}` (`version` is optional), `{"verb":"stop","now":false}`,
//! `{"verb":"reboot"}`, `{"verb":"restart-zookeeper"}`, `{"verb":"restart-member"}`, `{"verb":"read"}`
//! `{"verb":"note","text":".."}` or `{"verb":"watchdog","switch":"node-on"}`. The answer contains
//! `version` and either `status`, `"stopping":true`, `reboot`, `watchdog` or `error`.
//!
//! The file's mode decides who may read the status, because only the kernel knows all groups of a client: Linux 3.10
//! does not tell them, and `/proc` may hide them. Every other request needs root or the supervisor's own user.
//!
//! Effects: the socket and its connections; the functions of the client block, up to a time limit.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above
#![allow(missing_docs)] // the comment of each variant explains its fields

use std::fmt;
use std::fs;
use std::io::{self, BufRead, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixSocket, UnixStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use crate::machine::node_lock::{StartError, remove_file};
use crate::model::{SafetyOutcome, SwitchChange};

use super::hour::LastHour;
use super::status::StatusReport;
use super::watchdog::WatchdogReport;

/// File name of the socket in `runtime_dir`.
pub(crate) const SOCKET_NAME: &str = "control.sock";
/// Version of requests and answers.
const VERSION: u32 = 1;
/// Longest request, in bytes: a switch for each action, with its reason.
const REQUEST_LIMIT: u64 = 32 * 1024;
/// Longest answer, in bytes. 50 events and both services need far less.
const ANSWER_LIMIT: u64 = 1 << 20;
/// The supervisor's time limit for receiving a request, and for answering it.
pub const TALK_LIMIT: Duration = Duration::from_secs(2);
/// The client's time limit for each step. It is longer than the supervisor's limit, so that the client receives the
/// supervisor's error message.
const STEP_LIMIT: Duration = Duration::from_secs(5);
/// How long a reboot request may wait for the safety check, the maintenance lock and the second safety check.
const REBOOT_LIMIT: Duration =
    crate::supervisor::SAFETY_LIMIT.saturating_mul(2).saturating_add(Duration::from_secs(30));
/// Connections at a time. One more receives an error message and is closed.
const CONNECTION_LIMIT: usize = 16;
/// Connections that wait while the loop does not accept; one more blocks its client. The kernel's default limit.
const BACKLOG: u32 = 4096;

/// A request to the supervisor's main loop, with the channel for the answer.
#[derive(Debug)]
pub enum ControlRequest {
    /// What `kafka-node status` shows.
    Status(oneshot::Sender<StatusReport>),
    /// The same report for the metrics. They also need to know whether this node is safe to stop.
    Metrics(oneshot::Sender<StatusReport>),
    /// The values for the graphs of the page.
    LastHour(oneshot::Sender<LastHour>),
    /// Stop the node and keep it stopped.
    Stop { now: bool, uid: u32, answer: oneshot::Sender<()> },
    /// Whether the machine may reboot now. If so, the node holds the cluster's maintenance lock for the reboot.
    Reboot(oneshot::Sender<SafetyOutcome>),
    /// Restart only the ZooKeeper server, without a safety check.
    RestartZooKeeper(oneshot::Sender<()>),
    /// Stop the quorum member without a safety check, and restart the program.
    RestartMember(oneshot::Sender<()>),
    /// The reserve of a broker's disk was released.
    Rescue(oneshot::Sender<()>),
    /// Read the shared documents now.
    ReadDocuments(oneshot::Sender<()>),
    /// Add an operator's order to the history.
    Note(String, oneshot::Sender<()>),
    /// Change a switch of the watchdog. The answer follows when the change is stored, or after [`TALK_LIMIT`].
    Watchdog(SwitchChange, oneshot::Sender<WatchdogReport>),
}

/// One line from a client. Unknown keys are ignored, so that a newer client may send more.
#[derive(Debug, Serialize, Deserialize)]
struct Request {
    /// The protocol version of the client.
    #[serde(default = "version")]
    version: u32,
    /// `status`, `stop`, `reboot`, `restart-zookeeper`, `restart-member`, `read` or `watchdog`.
    verb: String,
    /// With `stop`: skip the safety check and all waits.
    #[serde(default)]
    now: bool,
    /// With `watchdog`: what to change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    switch: Option<SwitchChange>,
    /// With `note`: the entry.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    text: String,
}

impl Request {
    fn new(verb: &str) -> Request {
        Request { version: VERSION, verb: verb.to_owned(), now: false, switch: None, text: String::new() }
    }
}

/// One line to a client.
#[derive(Debug, Serialize, Deserialize)]
struct Answer {
    version: u32,
    #[serde(flatten)]
    reply: Reply,
    /// With an error that a command tells from others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<String>,
}

const NOT_ALLOWED: &str = "not-allowed";
/// For a command of the next release, which may have a new verb.
const UNKNOWN_VERB: &str = "unknown-verb";

/// Why a request is not carried out.
#[derive(Debug, PartialEq, Eq)]
struct Rejection {
    code: Option<&'static str>,
    text: String,
}

impl<T: Into<String>> From<T> for Rejection {
    fn from(text: T) -> Rejection {
        Rejection { code: None, text: text.into() }
    }
}

/// What a command does about a refusal of the supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The client's user may not request that.
    NotAllowed,
    Other,
}

impl RefusalKind {
    fn of(code: Option<&str>) -> RefusalKind {
        match code {
            Some(NOT_ALLOWED) => RefusalKind::NotAllowed,
            Some(_) | None => RefusalKind::Other,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Reply {
    Status(Box<StatusReport>),
    /// The requested stop has begun.
    Stopping(bool),
    /// Whether the machine may reboot now.
    Reboot(SafetyOutcome),
    /// The state of the watchdog after the change.
    Watchdog(Box<WatchdogReport>),
    /// Why the request failed, as text.
    Error(String),
}

/// The listening socket. Dropping it removes the file.
#[derive(Debug)]
pub struct Control {
    listener: UnixListener,
    path: PathBuf,
}

impl Control {
    /// Binds the socket in `runtime_dir`, and replaces the socket of a crashed supervisor. Needs the tokio runtime.
    pub async fn bind(runtime_dir: &Path) -> Result<Control, StartError> {
        let path = runtime_dir.join(SOCKET_NAME);
        if let Ok(Ok(connection)) = timeout(TALK_LIMIT, UnixStream::connect(&path)).await {
            let pid = connection.peer_cred().ok().and_then(|peer| peer.pid());
            return Err(StartError::AlreadyRunning { pid, how: format!("it responds on {}", path.display()) });
        }
        let bind = || {
            remove_file(&path)?;
            let socket = UnixSocket::new_stream()?;
            socket.bind(&path)?;
            // No client can connect before `listen`, whatever the umask and the directory have given the file.
            // A directory with the set-group-id bit gives it another group, and the unit forbids chown.
            let has_own_group = fs::metadata(&path)?.gid() == nix::unistd::getegid().as_raw();
            fs::set_permissions(&path, fs::Permissions::from_mode(if has_own_group { 0o660 } else { 0o600 }))?;
            socket.listen(BACKLOG)
        };
        let what = format!("create the control socket {}", path.display());
        bind().map(|listener| Control { listener, path }).map_err(|error| StartError::System { what, error })
    }

    /// Accepts connections until it is dropped. Every request goes to `requests`.
    pub async fn serve(self, requests: mpsc::Sender<ControlRequest>) {
        let slots = Arc::new(Semaphore::new(CONNECTION_LIMIT));
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                // Most likely out of file descriptors. Without this pause, the loop would use a whole CPU.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            match Arc::clone(&slots).try_acquire_owned() {
                Ok(slot) => {
                    let requests = requests.clone();
                    tokio::spawn(async move {
                        handle_connection(stream, &requests).await;
                        drop(slot);
                    });
                }
                Err(_) => {
                    let line = answer_line(Err("too many connections at once, try again".into()));
                    let _ = stream.try_write(line.as_bytes());
                }
            }
        }
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// Handles one connection: one request, one answer. If a write fails, the client has disconnected, so the error is
/// ignored.
async fn handle_connection(mut stream: UnixStream, requests: &mpsc::Sender<ControlRequest>) {
    let reply = match stream.peer_cred().map(|peer| peer.uid()) {
        Err(error) => Err(format!("cannot determine the user of the client: {error}; try again").into()),
        Ok(uid) => match timeout(TALK_LIMIT, read_request(&mut stream)).await {
            Ok(Ok(line)) => answer(&line, uid, requests).await,
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Err(format!("no complete request within {} s", TALK_LIMIT.as_secs()).into()),
        },
    };
    let line = answer_line(reply);
    let _ = timeout(TALK_LIMIT, async {
        stream.write_all(line.as_bytes()).await?;
        stream.shutdown().await
    })
    .await;
}

async fn read_request(stream: &mut UnixStream) -> Result<Vec<u8>, String> {
    let mut line = Vec::new();
    let mut reader = tokio::io::BufReader::new(stream.take(REQUEST_LIMIT));
    reader.read_until(b'\n', &mut line).await.map_err(|error| format!("cannot read the request: {error}"))?;
    if line.len() as u64 == REQUEST_LIMIT && !line.ends_with(b"\n") {
        return Err(format!("the request is longer than {REQUEST_LIMIT} bytes"));
    }
    Ok(line)
}

/// Only users who may send signals to the supervisor may stop it. Membership of its group is enough to read the report.
fn may_stop(client_uid: u32) -> Result<(), Rejection> {
    may(client_uid, "stop this node")
}

fn may(client_uid: u32, what: &str) -> Result<(), Rejection> {
    let uid = nix::unistd::geteuid().as_raw();
    if client_uid == 0 || client_uid == uid {
        Ok(())
    } else {
        let text = format!("uid {client_uid} is not allowed to {what}: only root and uid {uid} are; use sudo");
        Err(Rejection { code: Some(NOT_ALLOWED), text })
    }
}

/// The answer to one request, or why there is none.
async fn answer(line: &[u8], uid: u32, requests: &mpsc::Sender<ControlRequest>) -> Result<Reply, Rejection> {
    let request: Request = serde_json::from_slice(line)
        .map_err(|error| format!("invalid request, expected one line like {{\"verb\":\"status\"}}: {error}"))?;
    if request.version > VERSION {
        return Err(format!(
            "the request has protocol version {}, but the running kafka-node supports only version {VERSION}; after a package update, run systemctl reload kafka-node",
            request.version
        ).into());
    }
    match request.verb.as_str() {
        "status" => Ok(Reply::Status(Box::new(send_to_loop(requests, TALK_LIMIT, ControlRequest::Status).await?))),
        "stop" => {
            may_stop(uid)?;
            send_to_loop(requests, TALK_LIMIT, |answer| ControlRequest::Stop { now: request.now, uid, answer }).await?;
            Ok(Reply::Stopping(true))
        }
        "reboot" => {
            may_stop(uid)?;
            Ok(Reply::Reboot(send_to_loop(requests, REBOOT_LIMIT, ControlRequest::Reboot).await?))
        }
        "restart-zookeeper" => {
            may(uid, "restart ZooKeeper")?;
            send_to_loop(requests, TALK_LIMIT, ControlRequest::RestartZooKeeper).await?;
            Ok(Reply::Stopping(true))
        }
        "restart-member" => {
            may(uid, "restart the quorum member")?;
            send_to_loop(requests, TALK_LIMIT, ControlRequest::RestartMember).await?;
            Ok(Reply::Stopping(true))
        }
        "rescue" => {
            may(uid, "rescue this node")?;
            send_to_loop(requests, TALK_LIMIT, ControlRequest::Rescue).await?;
            Ok(Reply::Stopping(false))
        }
        "read" => {
            may(uid, "make this node read the shared documents")?;
            send_to_loop(requests, TALK_LIMIT, ControlRequest::ReadDocuments).await?;
            Ok(Reply::Stopping(false))
        }
        "note" => {
            may(uid, "add to the history")?;
            send_to_loop(requests, TALK_LIMIT, |answer| ControlRequest::Note(request.text, answer)).await?;
            Ok(Reply::Stopping(false))
        }
        "watchdog" => {
            may(uid, "switch the watchdog")?;
            let change = request.switch.ok_or("the request has no \"switch\"")?;
            let report = send_to_loop(requests, 2 * TALK_LIMIT, |answer| ControlRequest::Watchdog(change, answer));
            Ok(Reply::Watchdog(Box::new(report.await?)))
        }
        verb => {
            let text = format!("unknown verb \"{}\" (known: status, stop, reboot, watchdog)", verb.escape_debug());
            Err(Rejection { code: Some(UNKNOWN_VERB), text })
        }
    }
}

/// Sends a request to the main loop and waits for the answer; the error says why there is none.
pub(super) async fn send_to_loop<T>(
    requests: &mpsc::Sender<ControlRequest>,
    limit: Duration,
    request: impl FnOnce(oneshot::Sender<T>) -> ControlRequest,
) -> Result<T, String> {
    let (sender, receiver) = oneshot::channel();
    let asked = timeout(limit, async {
        requests.send(request(sender)).await.ok()?;
        receiver.await.ok()
    });
    match asked.await {
        Ok(Some(answer)) => Ok(answer),
        Ok(None) => Err("kafka-node is exiting".to_owned()),
        Err(_) => Err(format!("kafka-node did not respond within {} s", limit.as_secs())),
    }
}

fn answer_line(reply: Result<Reply, Rejection>) -> String {
    let (reply, code) = match reply {
        Ok(reply) => (reply, None),
        Err(Rejection { code, text }) => (Reply::Error(text), code.map(str::to_owned)),
    };
    // Reports contain nothing that JSON cannot represent. If one did, the client would receive the error as text.
    let text = serde_json::to_string(&Answer { version: VERSION, reply, code })
        .unwrap_or_else(|error| format!("{{\"version\":{VERSION},\"error\":\"cannot write the answer: {error}\"}}"));
    text + "\n"
}

fn version() -> u32 {
    VERSION
}

/// Why the client has no answer.
#[derive(Debug)]
pub enum ControlError {
    /// No process listens on the socket: no supervisor runs with this `runtime_dir`.
    NotRunning { path: PathBuf, error: io::Error },
    /// This user may not open the socket.
    NotAllowed { path: PathBuf },
    /// The supervisor received the request, but sent no complete answer.
    NoAnswer { path: PathBuf, reason: String },
    /// The supervisor refused the request.
    Refused { kind: RefusalKind, reason: String },
}

/// Finds the supervisor that was started for `node_tag`, even if its configuration has changed since: its `runtime_dir`
/// and its report. The search uses the sockets that the kernel lists.
pub fn find_supervisor(node_tag: &str) -> Option<(PathBuf, StatusReport)> {
    let sockets = fs::read_to_string("/proc/net/unix").unwrap_or_default();
    let paths = sockets.lines().filter_map(|line| Path::new(line.split_whitespace().nth(7)?).parent());
    let mut directories: Vec<&Path> = paths.filter(|directory| directory.is_absolute()).collect();
    directories.sort_unstable();
    directories.dedup();
    directories.retain(|directory| directory.join(SOCKET_NAME).exists());
    let report = |directory: &Path| status(directory).ok().filter(|report| report.node.tag == node_tag);
    directories.into_iter().find_map(|directory| Some((directory.to_path_buf(), report(directory)?)))
}

/// Whether a supervisor has this `runtime_dir`, as far as this user can tell.
pub fn is_listening(runtime_dir: &Path) -> bool {
    let connected = std::os::unix::net::UnixStream::connect(runtime_dir.join(SOCKET_NAME));
    connected.err().is_none_or(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// Requests the report of the supervisor that has this `runtime_dir`.
pub fn status(runtime_dir: &Path) -> Result<StatusReport, ControlError> {
    ask(
        runtime_dir,
        Request::new("status"),
        STEP_LIMIT,
        |reply| if let Reply::Status(it) = reply { Some(*it) } else { None },
    )
}

/// Requests that the supervisor stops its node and keeps it stopped; with `now`, without the safety check and all
/// waits. When this function returns, the stop has begun but is not complete.
pub fn stop(runtime_dir: &Path, now: bool) -> Result<(), ControlError> {
    let request = Request { now, ..Request::new("stop") };
    ask(runtime_dir, request, STEP_LIMIT, |reply| matches!(reply, Reply::Stopping(true)).then_some(()))
}

/// Requests that the supervisor restarts its ZooKeeper server. When this function returns, the stop has begun.
pub fn restart_zookeeper(runtime_dir: &Path) -> Result<(), ControlError> {
    let request = Request::new("restart-zookeeper");
    ask(runtime_dir, request, STEP_LIMIT, |reply| matches!(reply, Reply::Stopping(true)).then_some(()))
}

/// Requests that the supervisor stops its quorum member and restarts. When this function returns, the stop has begun.
pub fn restart_member(runtime_dir: &Path) -> Result<(), ControlError> {
    let request = Request::new("restart-member");
    ask(runtime_dir, request, STEP_LIMIT, |reply| matches!(reply, Reply::Stopping(true)).then_some(()))
}

/// Tells the supervisor that the reserve of a broker's disk was released.
pub(crate) fn rescue(runtime_dir: &Path) -> Result<(), ControlError> {
    ask(runtime_dir, Request::new("rescue"), STEP_LIMIT, |_| Some(()))
}

/// Adds an operator's order to the history.
pub(crate) fn note(runtime_dir: &Path, text: &str) -> Result<(), ControlError> {
    ask(runtime_dir, Request { text: text.to_owned(), ..Request::new("note") }, STEP_LIMIT, |_| Some(()))
}

/// Lets the supervisor read the shared documents now.
pub fn read_documents(runtime_dir: &Path) -> Result<(), ControlError> {
    ask(runtime_dir, Request::new("read"), STEP_LIMIT, |_| Some(()))
}

/// Queries whether the machine may reboot now. If so, the supervisor holds the cluster's maintenance lock and expects
/// the machine to shut down.
pub fn reboot(runtime_dir: &Path) -> Result<SafetyOutcome, ControlError> {
    let limit = REBOOT_LIMIT + STEP_LIMIT;
    ask(runtime_dir, Request::new("reboot"), limit, |reply| if let Reply::Reboot(it) = reply { Some(it) } else { None })
}

/// Changes a switch of the watchdog. When this function returns, the change is in effect.
pub fn watchdog(runtime_dir: &Path, change: &SwitchChange) -> Result<WatchdogReport, ControlError> {
    let request = Request { switch: Some(change.clone()), ..Request::new("watchdog") };
    ask(runtime_dir, request, STEP_LIMIT, |reply| if let Reply::Watchdog(it) = reply { Some(*it) } else { None })
}

/// Sends one request and returns what `wanted` selects from the answer, unless the supervisor refused.
fn ask<T>(
    runtime_dir: &Path,
    request: Request,
    limit: Duration,
    wanted: impl FnOnce(Reply) -> Option<T>,
) -> Result<T, ControlError> {
    let path = runtime_dir.join(SOCKET_NAME);
    let stream = std::os::unix::net::UnixStream::connect(&path).map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => ControlError::NotAllowed { path: path.clone() },
        _ => ControlError::NotRunning { path: path.clone(), error },
    })?;
    let no_answer = |reason| ControlError::NoAnswer { path: path.clone(), reason };
    let line = exchange(stream, &request, limit).map_err(|error| no_answer(error.to_string()))?;
    match serde_json::from_slice(&line) {
        Ok(Answer { reply: Reply::Error(reason), code, .. }) => {
            Err(ControlError::Refused { kind: RefusalKind::of(code.as_deref()), reason })
        }
        Ok(Answer { reply, .. }) => {
            wanted(reply).ok_or_else(|| no_answer(format!("the response does not contain {}", request.verb)))
        }
        Err(error) => Err(no_answer(format!("invalid response: {error}"))),
    }
}

fn exchange(mut stream: std::os::unix::net::UnixStream, request: &Request, limit: Duration) -> io::Result<Vec<u8>> {
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(STEP_LIMIT))?;
    let request = serde_json::to_string(request)?;
    // A supervisor may refuse and close before the request arrives. Its answer can still be read.
    if let Err(error) = stream.write_all(format!("{request}\n").as_bytes())
        && !matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
    {
        return Err(error);
    }
    let mut line = Vec::new();
    io::BufReader::new(stream.take(ANSWER_LIMIT)).read_until(b'\n', &mut line).map_err(|error| match error.kind() {
        // "Resource temporarily unavailable" does not help an operator.
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            io::Error::other(format!("no response within {} s: the process is hung or suspended", limit.as_secs()))
        }
        _ => error,
    })?;
    if line.is_empty() {
        return Err(io::Error::other("the process closed the connection without a response"));
    }
    Ok(line)
}

impl fmt::Display for ControlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ControlError::NotRunning { path, error } => {
                write!(f, "kafka-node does not respond on {}: {error}", path.display())
            }
            ControlError::NotAllowed { path } => {
                let help = "use sudo; to read the status, it is enough to be in the service's group";
                write!(f, "this user is not allowed to open {}: {help}", path.display())
            }
            ControlError::NoAnswer { path, reason } => {
                write!(f, "kafka-node sent no valid response on {}: {reason}", path.display())
            }
            ControlError::Refused { reason, .. } => write!(f, "kafka-node refused the request: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answer to `request` from a control socket whose loop answers only a reboot, and a stop with `now`.
    fn check(request: &[u8]) -> String {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let dir = tempfile::tempdir().expect("a directory");
            let control = Control::bind(dir.path()).await.expect("bound");
            let (requests, mut asked) = mpsc::channel(1);
            tokio::spawn(control.serve(requests));
            tokio::spawn(async move {
                while let Some(asked) = asked.recv().await {
                    match asked {
                        ControlRequest::RestartZooKeeper(answer)
                        | ControlRequest::RestartMember(answer)
                        | ControlRequest::Rescue(answer)
                        | ControlRequest::Note(_, answer)
                        | ControlRequest::ReadDocuments(answer) => drop(answer),
                        ControlRequest::Status(sender) | ControlRequest::Metrics(sender) => drop(sender),
                        ControlRequest::LastHour(answer) => drop(answer),
                        ControlRequest::Watchdog(_, answer) => drop(answer),
                        ControlRequest::Reboot(answer) => drop(answer.send(SafetyOutcome::Allowed(Vec::new()))),
                        // The two kinds of stop differ in whether the client receives an answer.
                        ControlRequest::Stop { now: true, answer, .. } => drop(answer.send(())),
                        ControlRequest::Stop { now: false, answer, .. } => drop(answer),
                    }
                }
            });
            let mut client = UnixStream::connect(dir.path().join(SOCKET_NAME)).await.expect("connected");
            client.write_all(request).await.expect("written");
            client.shutdown().await.expect("shut");
            let mut answer = String::new();
            client.read_to_string(&mut answer).await.expect("answered");
            answer
        })
    }

    #[test]
    fn bad_requests_are_answered_in_words() {
        for (request, expected) in [
            (
                &b"{\"verb\":\"status\",\"version\":2}\n"[..],
                "the request has protocol version 2, but the running kafka-node supports only version 1; after a package update, run systemctl reload kafka-node",
            ),
            (b"{\"verb\":\"status\"}\n", "kafka-node is exiting"),
            (b"{\"verb\":\"stop\"}\n", "kafka-node is exiting"),
        ] {
            assert_eq!(check(request), format!("{{\"version\":1,\"error\":\"{expected}\"}}\n"));
        }
        assert_eq!(check(b"{\"verb\":\"stop\",\"now\":true}\n"), "{\"version\":1,\"stopping\":true}\n");
        assert_eq!(check(b"{\"verb\":\"reboot\"}\n"), "{\"version\":1,\"reboot\":{\"allowed\":[]}}\n");
        let unknown = r#"{"version":1,"error":"unknown verb \"dance\" (known: status, stop, reboot, watchdog)","code":"unknown-verb"}"#;
        assert_eq!(check(b"{\"verb\":\"dance\"}\n").trim_end(), unknown);
        assert!(check(b"\xff\xfe\n").contains("invalid request"));
        assert!(check(b"").contains("invalid request"));
        assert!(check(&[b'x'; 32768]).contains("the request is longer than 32768 bytes"));
    }

    #[test]
    fn a_stop_is_for_root_and_the_own_user_alone() {
        let own = nix::unistd::geteuid().as_raw();
        assert_eq!((may_stop(0), may_stop(own)), (Ok(()), Ok(())));
        let Rejection { code, text: error } = may_stop(own + 1).expect_err("another user");
        assert_eq!(RefusalKind::of(code), RefusalKind::NotAllowed);
        assert!(error.contains(&format!("uid {} is not allowed to stop this node", own + 1)), "{error}");
    }

    #[tokio::test]
    async fn another_user_may_only_ask_for_the_status() {
        let (requests, _) = mpsc::channel(1);
        let other = nix::unistd::geteuid().as_raw() + 1;
        for verb in ["status", "stop", "reboot", "restart-zookeeper", "restart-member", "rescue", "read", "watchdog"] {
            let line = serde_json::to_vec(&Request::new(verb)).expect("a request");
            let rejection = answer(&line, other, &requests).await.expect_err("there is no loop");
            assert_eq!(rejection.code, (verb != "status").then_some(NOT_ALLOWED), "{verb}");
        }
    }

    #[test]
    fn a_refusal_is_read_even_if_the_supervisor_has_closed_before_the_request() {
        let (client, mut server) = std::os::unix::net::UnixStream::pair().expect("a connection");
        let refusal = answer_line(Err("too many connections".into()));
        server.write_all(refusal.as_bytes()).and_then(|()| server.shutdown(std::net::Shutdown::Both)).expect("written");
        assert_eq!(exchange(client, &Request::new("status"), STEP_LIMIT).expect("an answer"), refusal.as_bytes());
    }

    #[test]
    fn a_stale_socket_is_replaced_and_a_living_one_is_refused_with_its_pid() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let dir = tempfile::tempdir().expect("a directory");
            drop(std::os::unix::net::UnixListener::bind(dir.path().join(SOCKET_NAME)).expect("bound"));
            let control = Control::bind(dir.path()).await.expect("the stale one is replaced");
            let mode = fs::metadata(dir.path().join(SOCKET_NAME)).expect("there").permissions().mode();
            assert_eq!(mode & 0o777, 0o660);
            let error = Control::bind(dir.path()).await.expect_err("a living one").to_string();
            assert!(error.contains(&format!("(pid {}) already runs this node", std::process::id())), "{error}");
            drop(control);
            assert!(!dir.path().join(SOCKET_NAME).exists());
        });
    }

    #[test]
    fn the_seventeenth_connection_is_turned_away_in_words() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let dir = tempfile::tempdir().expect("a directory");
            let control = Control::bind(dir.path()).await.expect("bound");
            let (requests, _asked) = mpsc::channel(1);
            tokio::spawn(control.serve(requests));
            let mut silent = Vec::new();
            for _ in 0..CONNECTION_LIMIT {
                silent.push(UnixStream::connect(dir.path().join(SOCKET_NAME)).await.expect("connected"));
            }
            let mut late = UnixStream::connect(dir.path().join(SOCKET_NAME)).await.expect("connected");
            let mut answer = String::new();
            late.read_to_string(&mut answer).await.expect("answered");
            assert!(answer.contains("too many connections"), "{answer}");
        });
    }
}
