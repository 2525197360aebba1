//! The znodes below `/config`, in which Kafka keeps its dynamic settings.

use serde::{Deserialize, Serialize};

use crate::model::settings::{Resource, Settings};

use super::session::ZooKeeperError;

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

/// The only version that Kafka writes.
fn first_version() -> i32 {
    1
}
