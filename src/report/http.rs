//! The HTTP server of `[http] listen`: the report for monitoring and for a browser. It is read-only.
//! `runtime::reporter` starts it.
//!
//! Each request queries the supervisor's main loop, as `kafka-node status` does, so a response proves that the loop is
//! running. Everything is limited: connections at a time, one request per connection, the size of its header, and the
//! total time. A slow or broken client only occupies one connection.
//!
//! Effects: a socket, its connections, a task for each; a thread that reads the history for the page.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::convert::Infallible;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};

use crate::logs::entries::Journal;
use crate::machine::background::spawn_blocking;
use crate::machine::node_lock::remove_file;
use crate::model::Priority;

use super::ask::{ControlRequest, TALK_LIMIT, send_to_loop};
use super::cluster::{ClusterReader, ReadCluster};
use super::status::StatusReport;
use super::{history, metrics, page, timeline};

/// Connections at a time. One more is closed without a response.
const MAX_CONNECTIONS: usize = 64;
/// Largest header of a request, in bytes: the minimum that hyper accepts.
const HEAD: usize = 8192;
/// Time limit of a whole connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// If the address is in use, the server tries to bind it again after this long.
const BIND_RETRY: Duration = Duration::from_secs(10);

type RequestSender = mpsc::Sender<ControlRequest>;

/// Where the server gets its data: the supervisor's loop, and the reader of the cluster's state.
#[derive(Clone)]
struct Sources {
    requests: RequestSender,
    cluster: Arc<ClusterReader>,
}

/// Serves at `listen` (`host:port`, or `unix:/path`) until it is dropped. An empty `listen` disables the server.
pub async fn serve(listen: String, requests: RequestSender, journal: Journal, read: ReadCluster) {
    if listen.is_empty() {
        return;
    }
    let mut is_logged = false;
    let listener = loop {
        match Listener::open(&listen).await {
            Ok(listener) => break listener,
            Err(error) if !std::mem::replace(&mut is_logged, true) => {
                let text = format!(
                    "cannot serve the status page and the metrics at {listen} ([http] listen), retrying: {error}; check that the address is local and free, or change [http] listen"
                );
                journal.say(Priority::Warning, text);
            }
            Err(_) => {}
        }
        sleep(BIND_RETRY).await;
    };
    let sources = Sources { requests, cluster: ClusterReader::new(read) };
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(stream) = listener.next().await else {
            // Usually out of file descriptors. Without this pause, the loop would use a whole CPU.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        if let Ok(slot) = Arc::clone(&slots).try_acquire_owned() {
            let sources = sources.clone();
            tokio::spawn(async move {
                let _ = timeout(CONNECTION_TIMEOUT, handle_connection(stream, sources)).await;
                drop(slot);
            });
        }
    }
}

enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

impl Listener {
    /// Only the user and the group that run kafka-node may connect to a Unix socket.
    async fn open(listen: &str) -> io::Result<Listener> {
        let Some(path) = listen.strip_prefix("unix:") else {
            return TcpListener::bind(listen).await.map(Listener::Tcp);
        };
        remove_file(Path::new(path))?;
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o660)).map(|()| Listener::Unix(listener))
    }

    async fn next(&self) -> io::Result<Box<dyn Stream>> {
        Ok(match self {
            Listener::Tcp(listener) => Box::new(listener.accept().await?.0),
            Listener::Unix(listener) => Box::new(listener.accept().await?.0),
        })
    }
}

/// Handles one connection: one request, one response. An error means that the client broke the protocol or
/// disconnected, so it is ignored.
async fn handle_connection(stream: Box<dyn Stream>, sources: Sources) {
    let service = service_fn(move |request: Request<Incoming>| {
        let sources = sources.clone();
        async move { Ok::<_, Infallible>(answer(&request, &sources).await) }
    });
    let mut server = http1::Builder::new();
    let _ = server.keep_alive(false).max_buf_size(HEAD).serve_connection(TokioIo::new(stream), service).await;
}

async fn answer(request: &Request<Incoming>, sources: &Sources) -> Response<String> {
    const TEXT: &str = "text/plain; charset=utf-8";
    const PATHS: [&str; 6] = ["/", "/livez", "/readyz", "/metrics", "/status", "/page.js"];
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return reply(StatusCode::METHOD_NOT_ALLOWED, TEXT, "only GET and HEAD are supported\n".to_owned());
    }
    let path = request.uri().path();
    if !PATHS.contains(&path) {
        return reply(StatusCode::NOT_FOUND, TEXT, format!("not found; available: {}\n", PATHS.join(" ")));
    }
    if path == "/page.js" {
        return reply(StatusCode::OK, "text/javascript; charset=utf-8", page::SCRIPT.to_owned());
    }
    let wanted = if path == "/metrics" { ControlRequest::Metrics } else { ControlRequest::Status };
    let report = match send_to_loop(&sources.requests, TALK_LIMIT, wanted).await {
        Ok(report) => report,
        Err(error) => return reply(StatusCode::SERVICE_UNAVAILABLE, TEXT, error + "\n"),
    };
    match path {
        "/metrics" => reply(StatusCode::OK, metrics::KIND, metrics::render(report)),
        "/livez" => reply(StatusCode::OK, TEXT, "ok\n".to_owned()),
        "/readyz" => {
            let status = if report.node.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            reply(status, TEXT, readiness(&report, request.uri().query() == Some("verbose")))
        }
        "/status" => reply(StatusCode::OK, "application/json", serde_json::to_string(&report).unwrap_or_default()),
        _ => {
            let state_dir: PathBuf = report.node.state_dir.clone();
            let entries = spawn_blocking(move || history::read(&state_dir).unwrap_or_default().entries);
            let hour = send_to_loop(&sources.requests, TALK_LIMIT, ControlRequest::LastHour);
            let (entries, cluster, hour) = tokio::join!(entries, sources.cluster.latest(), hour);
            let episodes = timeline::episodes(&entries.unwrap_or_default());
            let started = episodes.iter().rfind(|episode| episode.kind == "start");
            let page = page::render(&report, cluster.as_ref(), started, &hour.unwrap_or_default());
            let mut response = reply(StatusCode::OK, "text/html; charset=utf-8", page);
            response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(page::POLICY));
            response
        }
    }
}

/// `ok`, or one line for each reason why the node is not ready. If `verbose`, the text always begins with the status
/// line.
fn readiness(report: &StatusReport, verbose: bool) -> String {
    let reasons = report.waiting_for.iter().map(|it| format!("{}: {}: {}\n", it.service, it.code, it.text));
    match (report.node.ready, verbose) {
        (true, false) => "ok\n".to_owned(),
        (false, false) => format!("{}\n{}", report.node.state, reasons.collect::<String>()),
        (_, true) => format!("{}\n{}", report.node.status, reasons.collect::<String>()),
    }
}

fn reply(status: StatusCode, kind: &'static str, text: String) -> Response<String> {
    let mut response = Response::new(text);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
