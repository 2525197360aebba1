//! Parses and renders the JSON documents that the nodes of a cluster share (`lock`, `roll`, `document`, `identity`).
//! Any client may have written the JSON, so this file limits sizes and cleans texts.
//!
//! Unknown fields are ignored, because a later release may have written them.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use thiserror::Error;

use super::signature::Doubt;

/// The largest document that is written or parsed, in bytes. ZooKeeper itself refuses more than 1 MiB.
pub const MAX_SIZE: usize = 512 * 1024;
const VERSION: u64 = 1;
/// The maximum length of a text in bytes; longer texts are truncated. A host name has at most 253.
const MAX_TEXT: usize = 500;

/// The reason why a document cannot be used. Only an operator may replace such a document (`repair`).
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ParseError {
    #[error("{0}")]
    Damaged(String),
    /// The document has a later format version, so it is not damaged.
    #[error("{0}; install the same kafka-node release on all nodes")]
    LaterRelease(String),
    #[error("this order is ignored, because {0}")]
    Unsigned(Doubt),
}

impl ParseError {
    pub fn is_of_later_release(&self) -> bool {
        matches!(self, ParseError::LaterRelease(_))
    }
}

#[derive(Serialize)]
struct Versioned<'a, T> {
    v: u64,
    #[serde(flatten)]
    document: &'a T,
}

/// Renders a document as one line of JSON, with the format version. Texts are truncated and cleaned in the same way as
/// by [`parse`].
pub fn render(document: &impl Serialize) -> String {
    render_as(VERSION, document)
}

/// As [`render`]. A release that does not know this `version` neither reads, changes nor resets the document.
pub(crate) fn render_as(version: u64, document: &impl Serialize) -> String {
    // Serializing strings, numbers and lists cannot fail.
    let mut value = serde_json::to_value(Versioned { v: version, document }).unwrap_or_default();
    clean(&mut value, MAX_TEXT);
    value.to_string()
}

/// Parses the output of [`render`]. `what` names the document in the error, for example "the lock".
pub fn parse<T: DeserializeOwned>(bytes: &[u8], what: &str) -> Result<T, ParseError> {
    parse_up_to(VERSION, bytes, what)
}

/// As [`parse`], for a document that has several format versions.
pub(crate) fn parse_up_to<T: DeserializeOwned>(latest: u64, bytes: &[u8], what: &str) -> Result<T, ParseError> {
    let value = object(bytes, what, MAX_TEXT)?;
    match value.get("v").and_then(Value::as_u64) {
        Some(known) if (VERSION..=latest).contains(&known) => deserialize(value, what),
        Some(other) if other > latest => Err(ParseError::LaterRelease(format!(
            "{what} has format version {other}, but this kafka-node supports only version {latest}"
        ))),
        Some(_) | None => Err(ParseError::Damaged(format!("{what} has no format version"))),
    }
}

/// Parses a document without a version. `longest` is the maximum length of its texts in bytes.
pub(crate) fn parse_plain<T: DeserializeOwned>(bytes: &[u8], what: &str, longest: usize) -> Result<T, ParseError> {
    deserialize(object(bytes, what, longest)?, what)
}

fn object(bytes: &[u8], what: &str, longest: usize) -> Result<Value, ParseError> {
    if bytes.len() > MAX_SIZE {
        return Err(ParseError::Damaged(format!("{what} is larger than {} KiB", MAX_SIZE / 1024)));
    }
    let mut value: Value =
        serde_json::from_slice(bytes).map_err(|error| ParseError::Damaged(format!("{what} is not JSON: {error}")))?;
    clean(&mut value, longest);
    if value.is_object() { Ok(value) } else { Err(ParseError::Damaged(format!("{what} is not a JSON object"))) }
}

fn deserialize<T: DeserializeOwned>(value: Value, what: &str) -> Result<T, ParseError> {
    serde_json::from_value(value).map_err(|error| ParseError::Damaged(format!("{what} has an invalid field: {error}")))
}

pub(crate) fn check_name(name: &str, key: &str, what: &str) -> Result<(), ParseError> {
    if name.is_empty() { Err(ParseError::Damaged(format!("{what} has no `{key}`"))) } else { Ok(()) }
}

pub(crate) fn check_length<T>(list: &[T], key: &str, most: usize, what: &str) -> Result<(), ParseError> {
    if list.len() <= most {
        Ok(())
    } else {
        Err(ParseError::Damaged(format!("{what} has {} `{key}`, but at most {most} are allowed", list.len())))
    }
}

/// Makes every text safe for a terminal and a log: replaces control characters, and truncates it to `most` bytes.
fn clean(value: &mut Value, most: usize) {
    match value {
        Value::String(text) => {
            let end = (0..=most.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
            text.truncate(end.unwrap_or_default());
            *text = text.replace(char::is_control, "?");
        }
        Value::Array(list) => list.iter_mut().for_each(|value| clean(value, most)),
        Value::Object(fields) => fields.values_mut().for_each(|value| clean(value, most)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_cut_between_characters_and_lose_their_control_characters() {
        for (text, most, expected) in [("a\u{1b}[31mb\nc", 100, "a?[31mb?c"), ("ää", 3, "ä"), ("ää", 4, "ää")] {
            let mut value = serde_json::json!({"list": [text]});
            clean(&mut value, most);
            assert_eq!(value, serde_json::json!({"list": [expected]}));
        }
    }

    #[test]
    fn a_document_of_another_version_is_not_read() {
        let read = |bytes: &[u8]| parse::<Value>(bytes, "the lock");
        assert!(read(b"{\"v\":1}").is_ok());
        for (bytes, why) in [
            (
                &b"{\"v\":2}"[..],
                "the lock has format version 2, but this kafka-node supports only version 1; install the same kafka-node release on all nodes",
            ),
            (b"{\"v\":\"1\"}", "the lock has no format version"),
            (b"{}", "the lock has no format version"),
            (b"[1]", "the lock is not a JSON object"),
        ] {
            assert_eq!(read(bytes).map_err(|error| error.to_string()), Err(why.to_owned()));
        }
        assert!(read(b"{\"v\":1").is_err_and(|why| why.to_string().starts_with("the lock is not JSON: ")));
        assert!(read(&vec![b' '; MAX_SIZE + 1]).is_err_and(|why| why.to_string().contains("larger than")));
        let deep = "[".repeat(100_000);
        assert!(read(deep.as_bytes()).is_err());
    }
}
