//! A supervisor that listens on the port of a JVM that it has not started yet, and tells other nodes what its disks
//! have. Nodes have no other way to talk while there is no quorum.
//!
//! The question is a connection that is closed without a byte, which a JVM on that port ignores. A request of a JVM or of
//! a client gets no reply. A node that needs a proof asks again (`client::connection::exchange`).
//!
//! Connections are served at the same time. Otherwise a few idle ones would make this node look absent, and an empty
//! quorum does not wait for an absent broker.
//!
//! Effects: listens on a port, on a thread.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::VecDeque;
use std::io;
use std::net::{self, IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::client::connection::exchange::PROVE;
use crate::security::node_proof::{Direction, Nonce, Seal, Talk, nonce};

/// How long the listener waits for the first byte or the end of a connection.
const READ_LIMIT: Duration = Duration::from_millis(200);
/// For a connection in all, which has one round trip. So a proven message is never older than this.
const TALK_LIMIT: Duration = Duration::from_secs(10);
/// After an error, such as a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);
/// One more closes the oldest.
const MOST_CONNECTIONS: usize = 128;
const LONGEST_REQUEST: usize = 1024;

/// What a connection has sent. A question has no bytes.
#[derive(Clone, Copy)]
pub(crate) struct Message<'a> {
    pub bytes: &'a [u8],
    /// It comes from a node of this cluster.
    pub is_proven: bool,
    pub sender: IpAddr,
}

type Reply = dyn Fn(Message<'_>) -> Arc<[u8]> + Send + Sync;

/// Answers until it is dropped.
#[derive(Debug)]
pub(crate) struct StandIn {
    pub port: u16,
    close: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl StandIn {
    /// Without a `seal` it neither gives nor accepts a proof.
    pub(crate) fn open(
        address: IpAddr,
        port: u16,
        seal: Option<Seal>,
        reply: impl Fn(Message<'_>) -> Arc<[u8]> + Send + Sync + 'static,
    ) -> io::Result<StandIn> {
        let socket = net::TcpListener::bind((address, port)).or_else(|error| match error.kind() {
            // Behind NAT, this machine does not have the address that the others use.
            io::ErrorKind::AddrNotAvailable => net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)),
            _ => Err(error),
        })?;
        socket.set_nonblocking(true)?;
        let port = socket.local_addr()?.port();
        let reply: Arc<Reply> = Arc::new(reply);
        let (close, closed) = oneshot::channel();
        let thread = thread::Builder::new().name("stand-in".into()).spawn(move || {
            let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
            runtime.block_on(async {
                tokio::select! {
                    _ = closed => {}
                    () = serve(socket, seal, reply) => {}
                }
            });
        })?;
        Ok(StandIn { port, close: Some(close), thread: Some(thread) })
    }
}

async fn serve(socket: net::TcpListener, seal: Option<Seal>, reply: Arc<Reply>) {
    let Ok(socket) = TcpListener::from_std(socket) else { return };
    let mut open: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let Ok((stream, _)) = socket.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        open.retain(|task| !task.is_finished());
        if open.len() >= MOST_CONNECTIONS
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        let (seal, reply) = (seal.clone(), Arc::clone(&reply));
        let task = tokio::spawn(async move { timeout(TALK_LIMIT, answer(stream, seal, reply)).await });
        open.push_back(task.abort_handle());
    }
}

async fn answer(mut stream: TcpStream, seal: Option<Seal>, reply: Arc<Reply>) -> Option<()> {
    let sender = stream.peer_addr().ok()?.ip().to_canonical();
    let mut first = [0; LONGEST_REQUEST];
    let length = timeout(READ_LIMIT, stream.read(&mut first)).await.ok()?.ok()?;
    let bytes = first.get(..length)?;
    let Some(of_asker) = bytes.strip_prefix(PROVE) else {
        return stream.write_all(&reply(Message { bytes, is_proven: false, sender })).await.ok();
    };
    let talk = Talk { seal: seal.as_ref()?, of_asker: Nonce::try_from(of_asker).ok()?, of_stand_in: nonce()? };
    stream.write_all(&talk.of_stand_in).await.ok()?;
    let mut signed = Vec::new();
    (&mut stream).take(LONGEST_REQUEST as u64).read_to_end(&mut signed).await.ok()?;
    // A stranger who asks gets no tag. One who is asked does, and can try passwords against it.
    let bytes = talk.verify(Direction::Request, &signed)?;
    stream.write_all(&talk.sign(Direction::Reply, &reply(Message { bytes, is_proven: true, sender }))).await.ok()
}

impl Drop for StandIn {
    fn drop(&mut self) {
        self.close = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
