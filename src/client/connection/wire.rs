//! Kafka's network protocol for the probes in this folder: writes a request, receives the complete reply, and reads it
//! field by field.
//!
//! A reply is received completely, up to a size limit, before it is parsed. Memory is never allocated by a length that
//! came over the network. That is why `kafka-protocol` is not used here.
//!
//! Effects: reads from TCP connections and writes to them.

use std::io;

use kafka_protocol::ResponseError;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::security::access::AccessError;

use super::dial::{Link, NoConnection};

/// The initial buffer for a reply. Only a reply with all topics of a large cluster needs more.
const INITIAL_BUFFER: usize = 8 * 1024;

const CLIENT: &[u8] = b"kafka-node";

#[derive(Debug, Error)]
pub enum Failure {
    #[error("{0}")]
    NoConnection(NoConnection),
    /// The broker closed the connection, or it broke, before the reply was complete.
    #[error("{0}")]
    Broken(&'static str),
    /// The reply violates the protocol.
    #[error("{0}")]
    Invalid(String),
}

impl From<AccessError> for Failure {
    fn from(error: AccessError) -> Failure {
        Failure::NoConnection(NoConnection::Access(error))
    }
}

/// Sends a request and returns the complete reply, which has at most `cap` bytes after its length. The buffer grows
/// with the data that arrives, not with the announced length.
pub async fn exchange(link: &mut Link, request: &[u8], cap: i32) -> Result<Vec<u8>, Failure> {
    let sent = match link.stream.write_all(request).await {
        Ok(()) => link.stream.flush().await,
        Err(error) => Err(error),
    };
    let broken = |link: &Link, error: Option<io::Error>, text| {
        let reason = error.and_then(|error| link.reason(&error));
        reason.map_or(Failure::Broken(text), Failure::NoConnection)
    };
    sent.map_err(|error| broken(link, Some(error), "the connection was closed"))?;
    let mut reply = Vec::with_capacity(INITIAL_BUFFER);
    while !is_whole(&reply, cap).map_err(Failure::Invalid)? {
        let read = link.stream.read_buf(&mut reply).await;
        if matches!(read, Ok(0) | Err(_)) {
            let text = match reply.is_empty() {
                true => "the connection was closed without a reply",
                false => "the connection was closed before the reply was complete; see the server's log",
            };
            return Err(broken(link, read.err(), text));
        }
    }
    Ok(reply)
}

/// A complete request with version 1 of the header. For a flexible version of `key`, `body` begins with the tagged
/// fields of the header (0 for none).
pub fn request((key, version): (i16, i16), correlation: i32, body: &[u8]) -> Vec<u8> {
    let numbers = [key.to_be_bytes(), version.to_be_bytes()].concat();
    let content = [&numbers, &correlation.to_be_bytes()[..], &text(CLIENT), body].concat();
    [&(content.len() as i32).to_be_bytes(), content.as_slice()].concat()
}

/// A string as encoded in non-flexible versions.
pub fn text(text: impl AsRef<[u8]>) -> Vec<u8> {
    let text = text.as_ref();
    [&(text.len() as i16).to_be_bytes(), text].concat()
}

/// Whether `received` is a complete reply, including its length. The error says why it can never become a reply of at
/// most `cap` bytes.
pub fn is_whole(received: &[u8], cap: i32) -> Result<bool, String> {
    let Some((length, content)) = received.split_first_chunk() else { return Ok(false) };
    match i32::from_be_bytes(*length) {
        length if length < 4 => Err(format!("invalid length {length} of the reply")),
        length if length > cap => Err(format!(
            "the reply has {length} bytes, but kafka-node accepts at most {cap}; a wrong port or security protocol can cause this"
        )),
        length => match content.len().checked_sub(length as usize) {
            None => Ok(false),
            Some(0) => Ok(true),
            Some(extra) => Err(format!("{extra} unexpected bytes after the reply")),
        },
    }
}

/// An error code of Kafka's protocol with its name, for messages.
pub(crate) fn error_code(code: i16) -> String {
    match ResponseError::try_from_code(code) {
        None | Some(ResponseError::Unknown(_)) => format!("error code {code}"),
        Some(error) => format!("{error:?} (error code {code})"),
    }
}
