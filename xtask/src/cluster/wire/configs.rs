//! The settings of brokers and topics that Kafka stores in the cluster. A request about a broker must go to that
//! broker.

use std::io::{self, Read};

use super::{bytes, number, skip_string, string};

/// The headers of the requests, in the oldest versions that Kafka 4 accepts.
const DESCRIBE_CONFIGS: &[u8] = b"\0\x20\0\x01\0\0\0\x07\0\x05bench";
const INCREMENTAL_ALTER_CONFIGS: &[u8] = b"\0\x2c\0\0\0\0\0\x07\0\x05bench";
/// The length of an array with one element.
const ONE: [u8; 4] = 1_i32.to_be_bytes();

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Broker(u8),
}

impl Resource<'_> {
    /// A request for all settings, without their synonyms.
    pub fn describe(self) -> Vec<u8> {
        [DESCRIBE_CONFIGS, &ONE, &self.encoded(), &[0xff; 4], &[0]].concat()
    }

    /// A request that sets one key, or deletes it if there is no value.
    pub fn alter(self, key: &str, value: Option<&str>) -> Vec<u8> {
        let operation = value.map_or(vec![1, 0xff, 0xff], |value| [vec![0], string(value)].concat());
        [INCREMENTAL_ALTER_CONFIGS, &ONE, &self.encoded(), &ONE, &string(key), &operation, &[0]].concat()
    }

    fn encoded(self) -> Vec<u8> {
        match self {
            Self::Topic(name) => [vec![2], string(name)].concat(),
            Self::Broker(id) => [vec![4], string(&id.to_string())].concat(),
        }
    }
}

/// Parses the response to [`Resource::describe`], after its length field. Returns `key=value` of each setting that is
/// stored in the cluster.
pub fn stored(answer: &mut impl Read) -> io::Result<Vec<String>> {
    succeeded(answer)?;
    bytes::<1>(answer)?; // type of the resource
    skip_string(answer)?; // its name
    let mut found = Vec::new();
    for _ in 0..number(answer)? {
        let (key, value) = (text(answer)?, text(answer)?);
        // Read-only?, source, sensitive?, no synonyms. The sources are 1: topic, 2: broker, 3: all brokers.
        if let [_, 1..=3, ..] = bytes::<7>(answer)? {
            found.push(format!("{key}={value}"));
        }
    }
    Ok(found)
}

/// Reads the start of either response, and fails if it has an error.
pub fn succeeded(answer: &mut impl Read) -> io::Result<()> {
    bytes::<12>(answer)?; // correlation id, throttle time, number of resources
    match (i16::from_be_bytes(bytes(answer)?), text(answer)?) {
        (0, _) => Ok(()),
        (code, message) => Err(io::Error::other(format!("error {code}: {message}"))),
    }
}

/// Reads a string with a length of two bytes; null becomes empty.
fn text(answer: &mut impl Read) -> io::Result<String> {
    let mut text = vec![0; usize::try_from(i16::from_be_bytes(bytes(answer)?)).unwrap_or(0)];
    answer.read_exact(&mut text)?;
    String::from_utf8(text).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_left_out_and_an_error_is_reported() -> io::Result<()> {
        let setting = |key: &str, source: u8| [string(key), string("7"), vec![0, source, 0, 0, 0, 0, 0]].concat();
        let head = |error: u8| [&[0; 8][..], &ONE, &[0, error, 0xff, 0xff, 4, 0, 1, b'1', 0, 0, 0, 2]].concat();
        let answer = |error: u8| [head(error), setting("default", 5), setting("rate", 2)].concat();
        assert_eq!(stored(&mut &answer(0)[..])?, ["rate=7"]);
        assert!(stored(&mut &answer(3)[..]).is_err_and(|error| error.to_string().starts_with("error 3")));
        Ok(())
    }
}
