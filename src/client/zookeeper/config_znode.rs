//! The znodes below `/config`, in which Kafka keeps its dynamic settings.

use serde::{Deserialize, Serialize};

use crate::model::settings::{Resource, Settings};

use super::session::ZooKeeperError;

/// The name of an entity that stands for all without settings of their own.
pub(crate) const DEFAULT: &str = "<default>";

/// The znode with the dynamic settings of a topic, a broker, a user or a client.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ConfigZnode {
    #[serde(default = "first_version")]
    version: i32,
    pub config: Settings,
}

impl ConfigZnode {
    pub fn path(of: &Resource) -> String {
        match of {
            Resource::Topic(name) => format!("/config/topics/{name}"),
            Resource::Broker(id) => format!("/config/brokers/{}", id.0),
            Resource::Cluster => "/config/brokers/<default>".to_owned(),
        }
    }

    pub fn parse(path: &str, data: &[u8]) -> Result<ConfigZnode, ZooKeeperError> {
        let parsed = if data.is_empty() { Ok(ConfigZnode::default()) } else { serde_json::from_slice(data) };
        parsed.map_err(|_| ZooKeeperError::Failed(format!("{path} is invalid")))
    }
}

/// ZooKeeper's names of entities are encoded as in a URL.
pub(crate) fn decoded(name: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), name.as_bytes());
    while let [first, tail @ ..] = rest {
        let digits = tail.get(..2).filter(|_| *first == b'%').and_then(|digits| str::from_utf8(digits).ok());
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.unwrap_or(*first));
        rest = if byte.is_some() { &tail[2..] } else { tail };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// As Kafka's `Sanitizer.sanitize`.
pub(super) fn encoded(name: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    name.bytes().map(encode).collect()
}

/// The only version that Kafka writes.
fn first_version() -> i32 {
    1
}
