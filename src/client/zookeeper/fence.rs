//! Closes the ZooKeeper session of a crashed broker, and stops a broker that waits for a lost quorum by reporting to it
//! that its session has expired. Both use ZooKeeper's own protocol. `runtime::probes` calls them.
//!
//! To fence a broker, kafka-node closes its session. ZooKeeper would do the same later, when the session expires: it
//! deletes all ephemeral znodes of that broker at once. A session id can recur only after a reboot of the server that
//! assigned it, so a late or repeated request cannot affect the next broker process (ADR 12).
//!
//! If Kafka protects its znodes with ACLs, kafka-node uses only rights that it has: it deletes the registration of a
//! crashed broker as Kafka's own ZooKeeper user. The session of a broker that still runs then expires after its
//! timeout.
//!
//! A broker that stops without a quorum hangs until a ZooKeeper server reports that its session has expired. Then it
//! gives up its controlled shutdown, closes its logs and exits (ADR 11). kafka-node sends that report from the address
//! of this node's own ZooKeeper server, which has already stopped.
//!
//! Effects: TCP connections to ZooKeeper servers; listens on the port of a server that has stopped.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, sink};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use zookeeper_client::Error;

use crate::client::connection::dial;
use crate::machine::deadline::Deadline;
use crate::machine::sockets::is_connection_of;
use crate::model::{BrokerId, FenceOutcome, SessionId};

use super::session::{IDS, ZooKeeperError, ZooKeeperSession};

/// The time limit for one server, after which the next one is tried: the server may be on the machine that has failed.
const SERVER_LIMIT: Duration = Duration::from_millis(500);
/// How often all servers are tried. A client that takes over a session closes the connection of the previous client.
/// That client may be another node that also wants to close the session, or the broker itself, if it is still running.
const ROUNDS: u32 = 4;

/// The server that stopped may release its port a moment later.
const BIND_LIMIT: Duration = Duration::from_secs(10);
const BIND_PAUSE: Duration = Duration::from_millis(50);
/// ZooKeeper's own limit for a packet (`jute.maxbuffer`).
const MAX_PACKET: u32 = 1024 * 1024;

// Codes from ZooKeeper's `ZooDefs.OpCode` and `KeeperException.Code`.
const READS: [i32; 6] = [3, 4, 6, 8, 9, 12]; // exists, getData, getACL, getChildren, sync, getChildren2
const HARMLESS: [i32; 3] = [11, 100, 101]; // ping, auth, setWatches
const CLOSE_SESSION: i32 = -11;
const NO_NODE: i32 = -101;
const NO_AUTH: i32 = -102;
/// `SESSIONCLOSEDREQUIRESASLAUTH`: a client without a login may open a session, but every request in it is refused,
/// even the one that closes it.
const LOGIN_REQUIRED: i32 = -124;

/// A reply has at least its header, and at most a few dozen bytes.
const REPLY_LENGTHS: RangeInclusive<u32> = 16..=1024;

impl ZooKeeperSession {
    /// Closes `session`, within `limit`. After [`FenceOutcome::Failed`] the session may be closed or not, and the
    /// caller may try again.
    pub async fn fence(&self, session: SessionId, limit: Duration) -> FenceOutcome {
        let closed = timeout(limit, async {
            let (mut errors, mut sent) = (Vec::new(), false);
            let routes = match self.routes().await {
                Ok(routes) => routes.join(","),
                Err(error) => return FenceOutcome::Failed(error.to_string()),
            };
            for round in 0..ROUNDS {
                sleep(Duration::from_millis(10) * round).await;
                errors.clear();
                for (server, route) in self.servers().into_iter().zip(routes.split(',')) {
                    match timeout(SERVER_LIMIT, close_session(route, session)).await {
                        Ok(Ok(FenceOutcome::AlreadyClosed)) if sent => return FenceOutcome::Closed,
                        Ok(Ok(outcome)) => return outcome,
                        Ok(Err(error)) => {
                            sent |= error.kind() == io::ErrorKind::UnexpectedEof;
                            errors.push(format!("{server}: {error}"));
                        }
                        Err(_) => errors.push(format!("{server}: no response in time")),
                    }
                }
            }
            FenceOutcome::Failed(errors.join("; "))
        });
        closed.await.unwrap_or_else(|_| FenceOutcome::Failed("no response in time".into()))
    }
}

/// The znode of Kafka's controller.
const CONTROLLER: &str = "/controller";

impl ZooKeeperSession {
    /// For a cluster with ACLs: deletes what a crashed broker has registered, with the rights of Kafka's own ZooKeeper
    /// user. The broker's process must have exited, because a running broker would not register again.
    pub async fn unregister(&self, broker: BrokerId, session: SessionId, limit: Duration) -> FenceOutcome {
        let registration = format!("{IDS}/{broker}");
        let paths = [registration.as_str(), CONTROLLER];
        let deleted = self.ask(limit, |client| async move {
            let mut deleted = FenceOutcome::AlreadyClosed;
            for path in paths {
                let Some(stat) = client.check_stat(path).await?.filter(|stat| stat.ephemeral_owner == session.0) else {
                    continue;
                };
                match client.delete(path, Some(stat.version)).await {
                    Ok(()) => deleted = FenceOutcome::Closed,
                    Err(Error::NoNode) => {}
                    Err(Error::NoAuth) => {
                        let why = format!(
                            "kafka-node has no permission to delete {path}, so the session expires only after its timeout; add Kafka's ZooKeeper \
                             login to the section Client of the broker's JAAS file"
                        );
                        return Ok(FenceOutcome::Forbidden(why));
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(deleted)
        });
        deleted.await.unwrap_or_else(|error| FenceOutcome::Failed(error.to_string()))
    }

    /// Deletes the controller's znode if the session of `broker` owns it. All brokers then try to create it. Returns
    /// whether it did.
    pub async fn depose_controller(&self, broker: BrokerId, limit: Duration) -> Result<bool, ZooKeeperError> {
        let registration = &format!("{IDS}/{broker}");
        let deleted = self.ask(limit, |client| async move {
            let own = client.check_stat(registration).await?.map(|stat| stat.ephemeral_owner);
            if let Some(stat) = client.check_stat(CONTROLLER).await?.filter(|stat| Some(stat.ephemeral_owner) == own) {
                client.delete(CONTROLLER, Some(stat.version)).await?;
                return Ok(true);
            }
            Ok(false)
        });
        deleted.await
    }
}

/// Takes over the session on one server and closes it. A server without a quorum closes the connection without a reply.
///
/// The `zookeeper-client` crate cannot take over the session of another client, so the two requests are written here,
/// as defined in ZooKeeper's `zookeeper.jute`: numbers are big-endian, and each request, reply and buffer begins with
/// its length. Both requests are sent at once, so that they are processed before another client takes over the session.
async fn close_session(server: &str, session: SessionId) -> io::Result<FenceOutcome> {
    let (version, last_seen, lifetime, read_only) = (0_i32, 0_i64, 1_i32, [0]);
    let mut connect = [version.to_be_bytes().as_slice(), &last_seen.to_be_bytes(), &lifetime.to_be_bytes()].concat();
    connect.extend(session.0.to_be_bytes());
    connect.extend(16_i32.to_be_bytes());
    connect.extend(password(session));
    connect.extend(read_only);
    let number = 1_i32;
    let mut server = dial::connect(server).await.map_err(io::Error::other)?;
    let requests =
        [&[0, 0, 0, 45], connect.as_slice(), &[0, 0, 0, 8], &number.to_be_bytes(), &CLOSE_SESSION.to_be_bytes()];
    server.write_all(&requests.concat()).await?;
    // After the protocol version comes the granted session timeout. It is 0 if the session has already expired.
    if packet(&mut server, REPLY_LENGTHS).await?[4..8] == [0; 4] {
        return Ok(FenceOutcome::AlreadyClosed);
    }
    // After the number of the request and the last transaction id comes the error code.
    match packet(&mut server, REPLY_LENGTHS).await?[12..16] {
        [0, 0, 0, 0] => Ok(FenceOutcome::Closed),
        [a, b, c, d] if i32::from_be_bytes([a, b, c, d]) == LOGIN_REQUIRED => Ok(FenceOutcome::Forbidden(
            "ZooKeeper requires a login to close a session (sessionRequireClientSASLAuth or enforce.auth.enabled), so the session expires only after \
             its timeout".into(),
        )),
        _ => Err(io::Error::other("the server refused to close the session, probably because another client connected to that session at the same time")),
    }
}

/// The password of the session. ZooKeeper derives it from the session id alone, as the first bytes of
/// `java.util.Random` (`SessionTrackerImpl` and `ZooKeeperServer.generatePasswd`, the same from 3.4 to 3.9).
fn password(session: SessionId) -> [u8; 16] {
    const SECRET: i64 = 0xB341_5C00;
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;
    const MASK: u64 = (1 << 48) - 1;
    let mut seed = ((session.0 ^ SECRET).cast_unsigned() ^ MULTIPLIER) & MASK;
    let mut password = [0; 16];
    for word in password.as_chunks_mut::<4>().0 {
        seed = seed.wrapping_mul(MULTIPLIER).wrapping_add(0xB) & MASK;
        let bits = u32::try_from(seed >> 16).unwrap_or_default(); // 32 of 48 bits are left
        *word = bits.to_le_bytes();
    }
    password
}

/// Reports to the process `broker`, in the place of the ZooKeeper server at `address` (`host:port`), that its session
/// has expired; with `tls` on its secure client port. Returns only if it cannot listen there.
///
/// The broker then opens a new session, reads znodes, and tries to become the controller. So every read gets the reply
/// "no node" and every write "not authorized", never a success. Other processes get no reply, because they would
/// believe it too.
pub async fn report_expired_session(address: &str, tls: Option<TlsAcceptor>, broker: i32) -> io::Error {
    let until = Deadline::after(BIND_LIMIT);
    let listener = loop {
        match TcpListener::bind(address).await {
            Ok(listener) => break listener,
            Err(error) if until.is_over() => return error,
            Err(_) => sleep(BIND_PAUSE).await,
        }
    };
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                // Connections of other processes are closed without a reply.
                if is_connection_of(broker, from) {
                    match tls.clone() {
                        Some(tls) => tokio::spawn(async move { handle_client(tls.accept(stream).await?).await }),
                        None => tokio::spawn(handle_client(stream)),
                    };
                }
            }
            Err(_) => sleep(BIND_PAUSE).await, // this connection failed, or there are no free file descriptors
        }
    }
}

async fn handle_client(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let mut reply = connect_reply(&packet(&mut stream, 0..=MAX_PACKET).await?);
    while let Some((bytes, last)) = reply {
        stream.write_all(&[&(bytes.len() as u32).to_be_bytes(), bytes.as_slice()].concat()).await?;
        stream.flush().await?;
        if last {
            // Read what the broker has sent in the meantime. Otherwise the kernel sends a reset, which could arrive
            // before the reply is read.
            stream.shutdown().await?;
            return copy(&mut stream.take(MAX_PACKET.into()), &mut sink()).await.map(|_| ());
        }
        reply = request_reply(&packet(&mut stream, 0..=MAX_PACKET).await?);
    }
    Ok(())
}

/// Reads a request or a reply. It begins with its length, which must be in `lengths`.
async fn packet(stream: &mut (impl AsyncRead + Unpin), lengths: RangeInclusive<u32>) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    if !lengths.contains(&length) {
        return Err(io::Error::other("the reply is not from ZooKeeper"));
    }
    let mut bytes = vec![0; length as usize];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Creates the `ConnectResponse` (protocol, timeout, session, password, read-only) for a `ConnectRequest` (protocol,
/// last zxid, timeout, session, password), and returns whether to close the connection afterwards. A timeout of 0 means
/// that the session has expired.
fn connect_reply(request: &[u8]) -> Option<(Vec<u8>, bool)> {
    let (timeout, session) = (request.get(12..16)?, request.get(16..24)?);
    let has_session = session != [0; 8];
    let (timeout, session) = if has_session { (&[0; 4][..], 0i64) } else { (timeout, 1) };
    let response = [&[0; 4], timeout, &session.to_be_bytes(), &16i32.to_be_bytes(), &[0; 16], &[0]].concat();
    Some((response, has_session))
}

/// Creates the `ReplyHeader` (number, zxid, error) for a `RequestHeader` (number, kind), and returns whether to close
/// the connection afterwards.
fn request_reply(request: &[u8]) -> Option<(Vec<u8>, bool)> {
    let (number, kind) = (request.get(..4)?, i32::from_be_bytes(request.get(4..8)?.try_into().ok()?));
    let error = match kind {
        _ if READS.contains(&kind) => NO_NODE,
        _ if HARMLESS.contains(&kind) || kind == CLOSE_SESSION => 0,
        _ => NO_AUTH, // a write, or a request that a broker does not need
    };
    Some(([number, &[0; 8], &error.to_be_bytes()].concat(), kind == CLOSE_SESSION))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Computed with Java: `new Random(id ^ 0xB3415C00L).nextBytes(new byte[16])`.
    #[test]
    fn the_password_is_that_of_java() {
        for (id, expected) in [
            (0, "f22acd4a97e69d6d20a49bb638eadb38"),
            (1, "054cc74a37327db215e702e20c73f005"),
            (0x1000_00ab_cdef_0001, "76b39f6d54c3bc4f6ebe2fdff1198ecf"),
            (i64::MAX, "20f62cb5648dc2d771471c8a2486a9ee"),
            (-2, "0dd532b5c441e3927c04b55e50fd9421"),
        ] {
            let hex = password(SessionId(id)).map(|byte| format!("{byte:02x}")).concat();
            assert_eq!(hex, expected, "{id:x}");
        }
    }
}
