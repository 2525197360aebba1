//! Opens a TCP connection for `connector`, or returns the reason why it cannot. A [`Link`] is such a connection, with
//! or without TLS.
//!
//! Absent on purpose: a time limit, which applies to a whole exchange, so the caller sets it; and TLS and logins
//! (`connector`).
//!
//! Effects: opens TCP connections.

use std::fmt::Debug;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::time::Duration;

use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, timeout};

use crate::security::access::AccessError;
use crate::security::tls::{self, ClientCertificate};

use super::parallel::first_success;
use super::resolver;

const HEAD_START: Duration = Duration::from_millis(200);
/// Java uses IPv6 beside IPv4 only if the operator asks for that, and a server in the same site responds much sooner.
const OTHER_KIND_LIMIT: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NoConnection {
    /// The machine responds, but no process listens on this port.
    #[error("connection refused")]
    Refused,
    /// No machine responds at this address.
    #[error("no response")]
    Unreachable,
    #[error("the name cannot be resolved: {0}")]
    Unresolvable(String),
    /// The kernel or a router has given up. The machine may run, but no process of this one reaches it.
    #[error("no connection: {0}")]
    NoRoute(String),
    /// This machine could not even try, for example because it has no free file descriptors or no permission.
    #[error("no connection: {0}")]
    Local(String),
    /// The server accepts connections, but the TLS handshake or the login failed.
    #[error("{0}")]
    Access(#[from] AccessError),
}

/// What a connection consists of: TCP, or TLS over TCP.
pub trait Stream: AsyncRead + AsyncWrite + Debug + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Unpin> Stream for T {}

/// An open connection to a server.
#[derive(Debug)]
pub struct Link {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) certificate: ClientCertificate,
    /// The server closes the connection some time after this moment, because the login expires.
    pub(crate) renew_at: Option<Instant>,
}

impl From<TcpStream> for Link {
    fn from(stream: TcpStream) -> Link {
        Link { stream: Box::new(stream), certificate: ClientCertificate::Absent, renew_at: None }
    }
}

impl Link {
    /// Why the connection broke, if TLS is the cause.
    pub(crate) fn reason(&self, error: &io::Error) -> Option<NoConnection> {
        tls::reason(error, &self.certificate).map(NoConnection::Access)
    }

    pub(crate) fn is_outdated(&self) -> bool {
        self.renew_at.is_some_and(|at| at <= Instant::now())
    }
}

/// Connects to `address` (`host:port`).
pub async fn connect(address: &str) -> Result<TcpStream, NoConnection> {
    connect_from(None, address).await
}

/// As [`connect`], from the address `sender` if this machine has it.
pub(super) async fn connect_from(sender: Option<IpAddr>, address: &str) -> Result<TcpStream, NoConnection> {
    let resolved = resolver::resolve(address).await.map_err(NoConnection::Unresolvable)?;
    let stream = connect_to_any(sender, &resolved).await?;
    // A request is one small write, and the caller waits for the reply. Nagle's algorithm would only delay it.
    let _ = stream.set_nodelay(true);
    Ok(stream)
}

/// Each address has a head start before the next, and can still win after it. The error is that of the first, which Java
/// uses. A silent address of the other kind does not delay that for long.
async fn connect_to_any(sender: Option<IpAddr>, addresses: &[SocketAddr]) -> Result<TcpStream, NoConnection> {
    let attempt = async |address| connect_to_one(sender, address).await.map_err(|error| classify(&error));
    match *addresses {
        [] => Err(NoConnection::Unresolvable("it has no address".to_owned())),
        [only] => attempt(only).await,
        [first, next, ..] => {
            let others = boxed(sender, &addresses[1..]);
            let others = async {
                match first.is_ipv4() == next.is_ipv4() {
                    true => others.await,
                    false => timeout(OTHER_KIND_LIMIT, others).await.unwrap_or(Err(NoConnection::Unreachable)),
                }
            };
            first_success(attempt(first), HEAD_START, others).await.map_err(|[error, _]| error)
        }
    }
}

async fn connect_to_one(sender: Option<IpAddr>, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(sender) = sender {
        // Behind NAT, this machine does not have the address that the others see.
        let _ = socket.bind((sender, 0).into());
    }
    socket.connect(address).await
}

/// A future cannot contain itself.
fn boxed(
    sender: Option<IpAddr>,
    addresses: &[SocketAddr],
) -> Pin<Box<dyn Future<Output = Result<TcpStream, NoConnection>> + Send + '_>> {
    Box::pin(connect_to_any(sender, addresses))
}

/// `address`, or the one of its addresses that responds if it has both kinds. That is for a library which tries them one
/// after the other, in the order of the C library.
pub(crate) async fn as_java_takes(address: String) -> String {
    let all = timeout(HEAD_START, resolver::resolve(&address)).await.ok().and_then(Result::ok).unwrap_or_default();
    match all[..] {
        [first, .., last] if first.is_ipv4() != last.is_ipv4() => {
            let stream = timeout(HEAD_START * 3, connect_to_any(None, &all)).await.ok().and_then(Result::ok);
            stream.and_then(|it| it.peer_addr().ok()).unwrap_or(first).to_string()
        }
        _ => address,
    }
}

fn classify(error: &io::Error) -> NoConnection {
    match error.kind() {
        ErrorKind::ConnectionRefused => NoConnection::Refused,
        ErrorKind::TimedOut => NoConnection::Unreachable,
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => NoConnection::NoRoute(error.to_string()),
        _ => NoConnection::Local(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(20);

    /// A listener whose queue is full, so that Linux drops each further attempt, as a firewall would.
    async fn silent() -> (SocketAddr, impl Sized) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        (address, (TcpStream::connect(address).await.unwrap(), listener))
    }

    #[tokio::test]
    async fn a_silent_address_does_not_hide_the_next() {
        let (first, _full) = silent().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let second = listener.local_addr().unwrap();
        let stream = timeout(LIMIT, connect_to_any(None, &[first, second])).await.unwrap().unwrap();
        assert_eq!(stream.peer_addr().unwrap(), second);
    }

    #[tokio::test]
    async fn a_refusal_of_the_first_kind_counts_although_the_other_is_silent() {
        let (SocketAddr::V4(other), _full) = silent().await else { unreachable!() };
        let unused = TcpSocket::new_v4().unwrap();
        unused.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let both = [unused.local_addr().unwrap(), (other.ip().to_ipv6_mapped(), other.port()).into()];
        assert_eq!(timeout(LIMIT, connect_to_any(None, &both)).await.unwrap().err(), Some(NoConnection::Refused));
    }
}
