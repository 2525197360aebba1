//! Sends `srvr` to a ZooKeeper server and evaluates the reply. `runtime::probes` calls it for the supervisor,
//! `snapshot` for the safety check.
//!
//! Absent on purpose: all other four-letter words, because since 3.5.8 a server allows only `srvr` by default; retries
//! and time limits, which belong to `supervisor`.
//!
//! Effects: TCP connections to ZooKeeper servers.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::client::connection::connector::Connector;
use crate::client::connection::dial::NoConnection;
use crate::model::{QuorumAnswer, QuorumRole};

use super::tunnels::explained;

/// Real replies have 230 to 300 bytes. A longer one than this is not from ZooKeeper.
const REPLY_CAP: u64 = 64 * 1024;
/// The reply of a server without a quorum (AbstractFourLetterCommand of ZooKeeper 3.5; the same in later releases).
const NOT_SERVING: &[u8] = b"This ZooKeeper instance is not currently serving requests";
/// The end of the reply of a server that does not allow `srvr` (NIOServerCnxn and NettyServerCnxn of 3.5).
const NOT_ALLOWED: &[u8] = b"is not executed because it is not in the whitelist.";
const MODE: &[u8] = b"Mode: ";
/// The text before the last transaction id that the server knows, in hexadecimal (`SrvrCommand` of 3.5; in the line
/// before the mode).
const ZXID: &[u8] = b"Zxid: 0x";

/// Reads the state of the server at `address` (`host:port`), within `limit` in total.
pub async fn probe(address: &str, limit: Duration) -> QuorumAnswer {
    survey(&Connector::plain(), address, limit).await.0
}

/// As [`probe`], with the last transaction id that the server knows, if the reply contains it: 32 bits of epoch, 32
/// bits of counter.
pub async fn survey(connector: &Connector, address: &str, limit: Duration) -> (QuorumAnswer, Option<u64>) {
    match tokio::time::timeout(limit, exchange(connector, address)).await {
        Ok(Ok(reply)) => (parse(&reply), zxid(&reply)),
        Ok(Err(outcome)) => (outcome, None),
        Err(_) => (QuorumAnswer::TimedOut, None),
    }
}

/// Returns the whole reply, or the reason why there is none.
///
/// No newline is sent after `srvr`: the server closes the connection without reading it, and the reset that follows can
/// overtake the reply (`docs/development/facts.md`).
async fn exchange(connector: &Connector, address: &str) -> Result<Vec<u8>, QuorumAnswer> {
    let mut link = connector.connect_to_zookeeper(address).await.map_err(|failure| match failure {
        NoConnection::Refused => QuorumAnswer::Refused,
        NoConnection::Unreachable | NoConnection::NoRoute(_) => QuorumAnswer::TimedOut,
        NoConnection::Access(error) => QuorumAnswer::NoAccess(error.to_string()),
        NoConnection::Unresolvable(_) | NoConnection::Local(_) => QuorumAnswer::Invalid(failure.to_string()),
    })?;
    link.stream.write_all(b"srvr").await.and(link.stream.flush().await).map_err(|_| closed_early())?;
    let mut reply = Vec::new();
    let read = (&mut link.stream).take(REPLY_CAP + 1).read_to_end(&mut reply).await;
    // In TLS 1.3 a server rejects the client's certificate only after the handshake.
    if let Some(NoConnection::Access(error)) = read.as_ref().err().and_then(|error| link.reason(error)) {
        return Err(QuorumAnswer::NoAccess(explained(&error)));
    }
    match read {
        Ok(_) if reply.len() as u64 > REPLY_CAP => {
            Err(QuorumAnswer::Invalid(format!("the reply to srvr has more than {REPLY_CAP} bytes")))
        }
        Ok(_) => Ok(reply),
        // The connection was reset after the reply. Evaluate what arrived before; its lines show whether it is
        // complete.
        Err(error) if matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof) => Ok(reply),
        Err(error) => Err(QuorumAnswer::Invalid(format!("cannot read the reply to srvr: {error}"))),
    }
}

/// Evaluates a reply to `srvr` that was read to the end of the stream.
///
/// An empty reply, or one that ends before its `Mode:` line is complete, says nothing about the quorum, and is no
/// silence either: a server that has reached its `maxClientCnxns`, or that shuts down, closes the connection without a
/// reply.
fn parse(reply: &[u8]) -> QuorumAnswer {
    if reply.is_empty() {
        return closed_early();
    }
    for line in reply.split_inclusive(|byte| *byte == b'\n') {
        let (line, whole) = match line.strip_suffix(b"\n") {
            Some(line) => (line.strip_suffix(b"\r").unwrap_or(line), true),
            None => (line, false),
        };
        if line.starts_with(NOT_SERVING) {
            return QuorumAnswer::NotServing;
        }
        if line.ends_with(NOT_ALLOWED) {
            return QuorumAnswer::Invalid(printable(line));
        }
        if let (Some(mode), true) = (line.strip_prefix(MODE), whole) {
            return role(mode);
        }
    }
    if reply.starts_with(b"Zookeeper version:") {
        return closed_early();
    }
    QuorumAnswer::Invalid(format!("the reply to srvr is not from ZooKeeper: \"{}\"", printable(reply)))
}

fn closed_early() -> QuorumAnswer {
    QuorumAnswer::Invalid("the server closed the connection without a complete reply; check maxClientCnxns".to_owned())
}

fn zxid(reply: &[u8]) -> Option<u64> {
    reply.split_inclusive(|byte| *byte == b'\n').find_map(|line| {
        let digits = line.strip_suffix(b"\n")?.strip_prefix(ZXID)?;
        u64::from_str_radix(std::str::from_utf8(digits).ok()?.trim_end(), 16).ok()
    })
}

/// The names are those that `getState` returns in ZooKeeper's server classes. A server in read-only mode has no quorum.
fn role(mode: &[u8]) -> QuorumAnswer {
    match mode {
        b"leader" => QuorumAnswer::Serving(QuorumRole::Leader),
        b"follower" => QuorumAnswer::Serving(QuorumRole::Follower),
        b"observer" => QuorumAnswer::Serving(QuorumRole::Observer),
        b"standalone" => QuorumAnswer::Serving(QuorumRole::Standalone),
        b"read-only" => QuorumAnswer::NotServing,
        other => QuorumAnswer::Invalid(format!("the reply to srvr has the unknown mode \"{}\"", printable(other))),
    }
}

/// The beginning of the reply, escaped for one line of a log.
fn printable(bytes: &[u8]) -> String {
    /// The maximum number of characters of an unknown reply in a log line.
    const MOST: usize = 120;
    let first = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let head = first.get(..MOST).unwrap_or(first);
    head.escape_ascii().to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FOLLOWER: &[u8] = include_bytes!("../../../tests/processes/probes/srvr-follower-3.5.8.txt");
    const LEADER: &[u8] = include_bytes!("../../../tests/processes/probes/srvr-leader-3.5.8.txt");
    const NO_QUORUM: &[u8] = include_bytes!("../../../tests/processes/probes/srvr-no-quorum-3.5.8.txt");

    #[test]
    fn replies_recorded_from_zookeeper_3_5_8_are_understood() {
        assert_eq!(parse(FOLLOWER), QuorumAnswer::Serving(QuorumRole::Follower));
        assert_eq!(parse(LEADER), QuorumAnswer::Serving(QuorumRole::Leader));
        assert_eq!(parse(NO_QUORUM), QuorumAnswer::NotServing);
    }

    #[test]
    fn the_last_transaction_is_read_where_it_stands_whole() {
        assert_eq!((zxid(LEADER), zxid(NO_QUORUM)), (Some(0x1_0000_0062), None));
        let of = |line: &str| zxid(format!("{line}Mode: follower\n").as_bytes());
        assert_eq!(of("Zxid: 0xffffffffffffffff\r\n"), Some(u64::MAX));
        for none in ["Zxid: 0x\n", "Zxid: 12\n", "Zxid: 0x10000000000000000\n", "Zxid: 0x-1\n", "", "Zxid: 0x1"] {
            assert_eq!(of(none), None, "{none:?}");
        }
    }

    #[test]
    fn every_mode_has_its_meaning() {
        let of = |mode: &str| parse(format!("Zookeeper version: 3.9\nMode: {mode}\nNode count: 5\n").as_bytes());
        assert_eq!(of("observer"), QuorumAnswer::Serving(QuorumRole::Observer));
        assert_eq!(of("standalone"), QuorumAnswer::Serving(QuorumRole::Standalone));
        assert_eq!(of("read-only"), QuorumAnswer::NotServing);
        assert_eq!(
            of("leaderless"),
            QuorumAnswer::Invalid("the reply to srvr has the unknown mode \"leaderless\"".into())
        );
    }

    #[test]
    fn a_refusal_keeps_the_servers_own_words() {
        let refusal = "srvr is not executed because it is not in the whitelist.";
        assert_eq!(parse(format!("{refusal}\n").as_bytes()), QuorumAnswer::Invalid(refusal.into()));
    }

    #[test]
    fn no_answer_and_half_an_answer_are_no_whole_answer() {
        assert_eq!(parse(b""), closed_early());
        let mode = LEADER.windows(MODE.len()).position(|w| w == MODE).unwrap();
        for cut in b"Zookeeper version:".len()..mode + MODE.len() + b"leader".len() {
            assert_eq!(parse(&LEADER[..cut]), closed_early(), "cut after {cut} bytes");
        }
    }

    #[test]
    fn a_stranger_is_named_by_the_beginning_of_its_words() {
        let QuorumAnswer::Invalid(reason) = parse(b"HTTP/1.1 400 Bad Request\r\n\r\n") else { panic!("accepted") };
        assert_eq!(reason, "the reply to srvr is not from ZooKeeper: \"HTTP/1.1 400 Bad Request\\r\"");
        let QuorumAnswer::Invalid(reason) = parse(&[0xff; 4096]) else { panic!("accepted") };
        assert!(reason.len() < 600, "{} bytes of words", reason.len());
    }

    proptest! {
        #[test]
        fn any_bytes_have_an_outcome(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
            let _ = (parse(&bytes), zxid(&bytes));
        }

        #[test]
        fn a_changed_real_reply_has_an_outcome(at in 0..LEADER.len(), byte: u8, cut in 0..LEADER.len()) {
            let mut reply = LEADER.to_vec();
            reply[at] = byte;
            parse(&reply);
            parse(&reply[..cut]);
            parse(&reply[cut..]);
        }
    }
}
