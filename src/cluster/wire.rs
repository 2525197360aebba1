//! Kafka's network protocol for the probes in this folder: writes a request, receives the complete reply, and reads it field by field.
//!
//! A reply is received completely, up to a size limit, before it is parsed. Memory is never allocated by a length that came over the network. That is
//! why `kafka-protocol` is not used here.
//!
//! Effects: reads from TCP connections and writes to them.

use std::io;

use kafka_protocol::ResponseError;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::access::AccessError;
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

/// Sends a request and returns the complete reply, which has at most `cap` bytes after its length. The buffer grows with the data that arrives, not
/// with the announced length.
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

/// A complete request with version 1 of the header. For a flexible version of `key`, `body` begins with the tagged fields of the header (0 for none).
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

/// Whether `received` is a complete reply, including its length. The error says why it can never become a reply of at most `cap` bytes.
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

/// The part of a reply that has not been read yet. Counts need no check: a loop with a wrong count soon reaches the end of the reply.
pub struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// For bytes in the same notation that are not a reply.
    pub fn new(bytes: &'a [u8]) -> Fields<'a> {
        Fields(bytes)
    }

    pub fn of(reply: &'a [u8], correlation: i32) -> Result<Fields<'a>, String> {
        let mut fields = Fields(reply);
        fields.int("its length")?;
        match fields.int("its correlation id")? {
            got if got == correlation => Ok(fields),
            got => Err(format!(
                "the reply has the correlation id {got} instead of {correlation}; check which process listens on this port"
            )),
        }
    }

    pub fn take<const N: usize>(&mut self, what: &str) -> Result<[u8; N], String> {
        let (field, rest) =
            self.0.split_first_chunk().ok_or_else(|| format!("the reply ends before {what} is complete"))?;
        self.0 = rest;
        Ok(*field)
    }

    pub fn short(&mut self, what: &str) -> Result<i16, String> {
        self.take(what).map(i16::from_be_bytes)
    }

    pub fn int(&mut self, what: &str) -> Result<i32, String> {
        self.take(what).map(i32::from_be_bytes)
    }

    pub fn long(&mut self, what: &str) -> Result<i64, String> {
        self.take(what).map(i64::from_be_bytes)
    }

    pub fn count(&mut self, what: &str) -> Result<i32, String> {
        let count = self.int(what)?;
        if count < 0 { Err(format!("invalid length {count} of {what}")) } else { Ok(count) }
    }

    /// The bytes of a string; length -1 means null.
    pub fn text(&mut self, what: &str) -> Result<&'a [u8], String> {
        match self.short(what)? {
            length if length < -1 => Err(format!("invalid length {length} of {what}")),
            length => self.bytes(length.max(0).cast_unsigned().into(), what),
        }
    }

    /// A length or a count in flexible versions: seven bits in each byte, the lowest first.
    fn varint(&mut self, what: &str) -> Result<u32, String> {
        let mut number = 0;
        for shift in [0, 7, 14, 21, 28] {
            let [byte] = self.take(what)?;
            number |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(format!("an invalid number in {what}"))
    }

    /// The length of a list or a string in flexible versions. It is sent as length + 1; 0 means null.
    pub fn compact(&mut self, what: &str) -> Result<u32, String> {
        self.varint(what).map(|length| length.saturating_sub(1))
    }

    /// Skips the tagged fields, with which later releases extend a structure in flexible versions.
    pub fn tags(&mut self) -> Result<(), String> {
        const WHAT: &str = "the tagged fields";
        for _ in 0..self.varint(WHAT)? {
            self.varint(WHAT)?;
            let length = self.varint(WHAT)?;
            self.bytes(length, WHAT)?;
        }
        Ok(())
    }

    pub fn bytes(&mut self, count: u32, what: &str) -> Result<&'a [u8], String> {
        let (bytes, rest) = self
            .0
            .split_at_checked(count as usize)
            .ok_or_else(|| format!("the reply ends before {what} is complete"))?;
        self.0 = rest;
        Ok(bytes)
    }

    pub fn end(self) -> Result<(), String> {
        if self.0.is_empty() { Ok(()) } else { Err(format!("the reply ends with {} unexpected bytes", self.0.len())) }
    }
}

/// An error code of Kafka's protocol with its name, for messages.
pub(super) fn error_code(code: i16) -> String {
    match ResponseError::try_from_code(code) {
        None | Some(ResponseError::Unknown(_)) => format!("error code {code}"),
        Some(error) => format!("{error:?} (error code {code})"),
    }
}
