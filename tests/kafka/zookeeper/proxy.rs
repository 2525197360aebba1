//! A proxy for ZooKeeper that parses the requests. It can delay a request or close all connections.

use std::io::{Error, Result};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::ensemble::LIMIT;

/// The op codes in ZooKeeper's `ZooDefs.OpCode`.
pub const SET_DATA: i32 = 5;
pub const MULTI: i32 = 14;

/// Listens on its own address. Its tasks end with the runtime of the test.
pub struct Proxy {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    hold: Mutex<Option<Hold>>,
    /// The op codes of the requests that were passed to the server, without connect requests.
    passed: Mutex<Vec<i32>>,
    /// Whether connections are allowed. If not, a new one is closed immediately.
    open: watch::Sender<bool>,
    /// The number of rejected connections.
    refused: watch::Sender<usize>,
    /// The number of replies from the server.
    answered: watch::Sender<usize>,
}

struct Hold {
    op: i32,
    arrived: oneshot::Sender<()>,
    pass: oneshot::Receiver<()>,
}

/// A delayed request, or one that will be delayed.
pub struct Held {
    arrived: Option<oneshot::Receiver<()>>,
    pass: oneshot::Sender<()>,
}

impl Held {
    /// Waits until the request has arrived.
    pub async fn arrived(&mut self) {
        let arrived = self.arrived.take().expect("asked once");
        timeout(LIMIT, arrived).await.expect("the request arrives in time").expect("the request arrives");
    }

    /// Passes the request to the server.
    pub fn pass(self) {
        self.pass.send(()).expect("the request is held");
    }
}

impl Proxy {
    /// A proxy for `server`, on the runtime of the caller.
    pub async fn new(server: SocketAddr) -> Proxy {
        let listener = TcpListener::bind("127.0.50.2:0").await.expect("a listener");
        let address = listener.local_addr().expect("its address");
        let shared = Arc::new(Shared {
            hold: Mutex::default(),
            passed: Mutex::default(),
            open: watch::Sender::new(true),
            refused: watch::Sender::new(0),
            answered: watch::Sender::new(0),
        });
        let proxy = Proxy { address, shared: Arc::clone(&shared) };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                if *shared.open.borrow() {
                    tokio::spawn(Arc::clone(&shared).serve(client, server));
                } else {
                    shared.refused.send_modify(|count| *count += 1);
                }
            }
        });
        proxy
    }

    /// Delays the next request with this op code.
    pub fn hold(&self, op: i32) -> Held {
        let ((arrive, arrived), (pass, passed)) = (oneshot::channel(), oneshot::channel());
        *self.shared.hold.lock().expect("the hold") = Some(Hold { op, arrived: arrive, pass: passed });
        Held { arrived: Some(arrived), pass }
    }

    /// Closes all connections and rejects new ones, or allows them again.
    pub fn set_open(&self, open: bool) {
        self.shared.open.send_replace(open);
    }

    /// The number of rejected connections.
    pub fn refused(&self) -> usize {
        *self.shared.refused.borrow()
    }

    /// The number of replies from the server.
    pub fn answered(&self) -> usize {
        *self.shared.answered.borrow()
    }

    /// The number of requests with this op code that were passed to the server.
    pub fn passed(&self, op: i32) -> usize {
        self.shared.passed.lock().expect("the list").iter().filter(|passed| **passed == op).count()
    }
}

impl Shared {
    async fn serve(self: Arc<Self>, client: TcpStream, server: SocketAddr) {
        let Ok(server) = TcpStream::connect(server).await else { return };
        let (from_client, to_client) = client.into_split();
        let (from_server, mut to_server) = server.into_split();
        let mut open = self.open.subscribe();
        tokio::select! {
            // When the client disconnects, keep the connection to the server: a delayed request may still be passed on
            // and answered.
            _ = async {
                let _ = self.requests(from_client, &mut to_server).await;
                std::future::pending::<()>().await
            } => {}
            _ = self.answers(from_server, to_client) => {}
            _ = open.wait_for(|open| !open) => {}
        }
    }

    /// Ends when the server closes the connection.
    async fn answers(&self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> Result<()> {
        loop {
            let frame = read_frame(&mut from).await?;
            self.answered.send_modify(|count| *count += 1);
            // It does not matter if the client has disconnected.
            let _ = pass_frame(&frame, &mut to).await;
        }
    }

    async fn requests(&self, mut from: OwnedReadHalf, to: &mut OwnedWriteHalf) -> Result<()> {
        pass_frame(&read_frame(&mut from).await?, to).await?;
        loop {
            let frame = read_frame(&mut from).await?;
            // A frame consists of the xid, the op code and the body.
            let op = frame.get(4..8).and_then(|op| op.try_into().ok()).map_or(0, i32::from_be_bytes);
            let hold = self.hold.lock().expect("the hold").take_if(|hold| hold.op == op);
            if let Some(hold) = hold {
                let _ = hold.arrived.send(());
                hold.pass.await.map_err(Error::other)?;
            }
            pass_frame(&frame, to).await?;
            self.passed.lock().expect("the list").push(op);
        }
    }
}

async fn read_frame(from: &mut OwnedReadHalf) -> Result<Vec<u8>> {
    let length = from.read_u32().await?;
    let mut frame = vec![0; length as usize];
    from.read_exact(&mut frame).await?;
    Ok(frame)
}

async fn pass_frame(frame: &[u8], to: &mut OwnedWriteHalf) -> Result<()> {
    to.write_u32(u32::try_from(frame.len()).map_err(Error::other)?).await?;
    to.write_all(frame).await
}
