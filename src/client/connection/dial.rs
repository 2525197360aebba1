//! Opens a TCP connection for `connector`, or returns the reason why it cannot. A [`Link`] is such a connection, with
//! or without TLS.
//!
//! Absent on purpose: a time limit, which applies to a whole exchange, so the caller sets it; and TLS and logins
//! (`connector`).
//!
//! Effects: opens TCP connections.

use std::fmt::Debug;
use std::io::{self, ErrorKind};

use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::Instant;

use crate::security::access::AccessError;
use crate::security::tls::{self, ClientCertificate};

use super::resolver;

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

/// Connects to `address` (`host:port`). If the name has several addresses, they are tried in turn.
pub async fn connect(address: &str) -> Result<TcpStream, NoConnection> {
    let resolved = resolver::resolve(address).await.map_err(NoConnection::Unresolvable)?;
    let mut last = NoConnection::Unresolvable(format!("{address} has no address"));
    for address in resolved {
        match TcpStream::connect(address).await {
            Ok(stream) => {
                // A request is one small write, and the caller waits for the reply. Nagle's algorithm would only delay
                // it.
                let _ = stream.set_nodelay(true);
                return Ok(stream);
            }
            Err(error) => last = classify(&error),
        }
    }
    Err(last)
}

fn classify(error: &io::Error) -> NoConnection {
    match error.kind() {
        ErrorKind::ConnectionRefused => NoConnection::Refused,
        ErrorKind::TimedOut => NoConnection::Unreachable,
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => NoConnection::NoRoute(error.to_string()),
        _ => NoConnection::Local(error.to_string()),
    }
}
