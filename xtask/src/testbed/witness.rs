//! What Kafka itself reports about a cluster in the bed, without kafka-node. This process has no route to the nodes, so
//! a shell in the node sends each request.

use std::time::Duration;

use anyhow::{Context, Result};

use super::bed::Node;
use crate::cluster::wire::configs::Resource;
use crate::cluster::wire::quorum::Quorum;
use crate::cluster::wire::{self, Broker, Metadata};

const LIMIT: Duration = Duration::from_secs(10);
/// Sends the bytes in `$1` to the broker on the host `$0`. Prints the response after its length field, in decimal.
const EXCHANGE: &str = r#"exec 3<>/dev/tcp/$0/9092
printf "$1" >&3
head -c $(($(head -c 4 <&3 | od -An -tu4 --endian=big))) <&3 | od -An -v -tu1"#;

impl Node<'_> {
    /// The metadata of all topics, from the broker of this node.
    pub fn metadata(&self) -> Result<Metadata> {
        wire::all_metadata(self).with_context(|| format!("read the metadata of {self}"))
    }

    /// The quorum of the controllers, through the broker of this node.
    pub fn quorum(&self) -> Result<Quorum> {
        Quorum::through(self).with_context(|| format!("describe the quorum through {self}"))
    }

    /// The settings of a topic, or of this node's broker, that are stored in the cluster, as `key=value`.
    pub fn settings(&self, resource: Resource<'_>) -> Result<Vec<String>> {
        resource.stored(self).with_context(|| format!("describe {resource:?} through {self}"))
    }

    /// Stores such a setting, or deletes it if there is no value.
    pub fn set(&self, resource: Resource<'_>, key: &str, value: Option<&str>) -> Result<()> {
        resource.set(self, key, value).with_context(|| format!("set {key} of {resource:?} through {self}"))
    }
}

impl Broker for Node<'_> {
    fn exchange(&self, frame: &[u8]) -> Result<Vec<u8>> {
        let escaped: Vec<String> = frame.iter().map(|byte| format!("\\{byte:03o}")).collect();
        let said = self.run_checked(LIMIT, &["bash", "-ec", EXCHANGE, &self.to_string(), &escaped.concat()])?;
        Ok(said.split_whitespace().map(str::parse).collect::<Result<_, _>>()?)
    }
}
