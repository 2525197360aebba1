//! The dynamic settings of topics and brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::BrokerId;

/// Values by key. A value that the broker hides is empty: a password, or the value of a key that it does not know.
pub type Settings = BTreeMap<String, String>;

/// Kafka's `ClientQuotaEntity`: a name for each kind, such as [`QUOTA_USER`]. `None` is the default of that kind.
pub type QuotaEntity = BTreeMap<String, Option<String>>;
/// The new value of one key; `None` removes it.
pub type QuotaChange = (QuotaEntity, Option<f64>);
pub const QUOTA_USER: &str = "user";
pub const QUOTA_CLIENT: &str = "client-id";

/// What has settings.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    Topic(String),
    /// Only this broker accepts a request about its settings.
    Broker(BrokerId),
    /// The defaults for all brokers.
    Cluster,
}

/// The settings of a resource, by where they come from. An earlier level takes precedence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    pub topic: Settings,
    /// The broker's own values that `kafka-node apply` has stored until its next start. `broker` lacks them.
    pub temporary: BTreeMap<String, i64>,
    pub broker: Settings,
    pub cluster: Settings,
    pub file: Settings,
    pub built_in: Settings,
    /// The keys whose value the broker hides.
    pub hidden: BTreeSet<String>,
}

/// Changes of one resource, which Kafka applies all or none. `None` deletes the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alteration {
    pub resource: Resource,
    pub values: BTreeMap<&'static str, Option<String>>,
}

/// Kafka reads `+016` as 16, and reports the text among the synonyms of the key. No tool writes a number like that.
const TEMPORARY_MARK: &str = "+0";

/// The text with which kafka-node stores a temporary setting (`plan::temporary`).
pub fn temporary_text(value: i64) -> String {
    format!("{TEMPORARY_MARK}{value}")
}

/// The value of a broker's stored setting, if that is a temporary one.
pub fn temporary_value(text: &str) -> Option<i64> {
    text.strip_prefix(TEMPORARY_MARK)?.parse().ok().filter(|value| temporary_text(*value) == text)
}

impl Resource {
    /// The options of `kafka-configs.sh` that select this resource.
    pub fn options(&self) -> String {
        match self {
            Resource::Topic(name) => format!("--entity-type topics --entity-name {name}"),
            Resource::Broker(id) => format!("--entity-type brokers --entity-name {}", id.0),
            Resource::Cluster => "--entity-type brokers --entity-default".to_owned(),
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Resource::Topic(name) => write!(f, "topic {name}"),
            Resource::Broker(id) => write!(f, "broker {}", id.0),
            Resource::Cluster => f.write_str("the cluster default"),
        }
    }
}
