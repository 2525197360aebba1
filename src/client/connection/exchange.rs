//! One question to a supervisor that listens in the place of a JVM (`start_guard::stand_in`).
//!
//! Effects: TCP connections.

use std::net::IpAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::security::node_proof::{Direction, Nonce, Seal, Talk, nonce};

use super::dial;

/// A reply about 100,000 replicas has 4 MB.
const LONGEST_REPLY: u64 = 16 * 1024 * 1024;
const LONGEST_PROVEN_REPLY: u64 = 1024;
/// Each reply begins like this.
const GREETING: &[u8] = b"kafka-node: ";
/// Begins an exchange with proofs.
pub(crate) const PROVE: &[u8] = b"kafka-node: prove\n";

/// Sends `message`, and returns the whole reply.
pub(crate) async fn exchange(address: String, message: &[u8], limit: Duration) -> Option<Vec<u8>> {
    exchange_from(None, &address, message, limit).await
}

/// As [`exchange`], from the address `sender` if this machine has it.
pub(crate) async fn exchange_from(
    sender: Option<IpAddr>,
    address: &str,
    message: &[u8],
    limit: Duration,
) -> Option<Vec<u8>> {
    let talk = async {
        let mut stream = dial::connect_from(sender, address).await.ok()?;
        stream.write_all(message).await.ok()?;
        stream.shutdown().await.ok()?;
        let mut reply = Vec::new();
        stream.take(LONGEST_REPLY).read_to_end(&mut reply).await.ok()?;
        Some(reply)
    };
    timeout(limit, talk).await.ok()?
}

/// As [`exchange`], but both sides prove that they are nodes of this cluster; `None` if either cannot. A JVM would log
/// these bytes as an error, so a supervisor should have replied at `address` before.
///
/// The asker sends [`PROVE`] and a random number, and the stand-in its own. The signed request and reply follow.
pub(crate) async fn proven_exchange(address: &str, seal: &Seal, message: &[u8], limit: Duration) -> Option<Vec<u8>> {
    let talk = async {
        let mut talk = Talk { seal, of_asker: nonce()?, of_stand_in: Nonce::default() };
        let mut stream = dial::connect(address).await.ok()?;
        stream.write_all(&[PROVE, &talk.of_asker].concat()).await.ok()?;
        stream.read_exact(&mut talk.of_stand_in).await.ok()?;
        stream.write_all(&talk.sign(Direction::Request, message)).await.ok()?;
        stream.shutdown().await.ok()?;
        let mut signed = Vec::new();
        stream.take(LONGEST_PROVEN_REPLY).read_to_end(&mut signed).await.ok()?;
        talk.verify(Direction::Reply, &signed).map(<[u8]>::to_vec)
    };
    timeout(limit, talk).await.ok()?
}

/// Whether a supervisor listens at `address`, so that the JVM of that port does not run.
pub(crate) async fn is_stand_in(address: &str, limit: Duration) -> bool {
    exchange(address.to_owned(), b"", limit).await.is_some_and(|reply| reply.starts_with(GREETING))
}
