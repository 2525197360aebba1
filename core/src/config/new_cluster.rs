//! The configuration that `kafka-node init` writes for a new cluster.

use std::fmt::Write;
use std::net::IpAddr;

use super::notation::is_host_name;

/// The releases that messages suggest: the latest tested ones with KRaft and with ZooKeeper.
pub const KRAFT_RELEASE: &str = "4.4.0";
pub const ZOOKEEPER_RELEASE: &str = "3.9.1";
/// In a larger cluster three more JVMs cost little, and the crash of a broker then costs no vote.
const MOST_COMBINED: usize = 6;

/// The choices of the operator.
#[derive(Clone, Copy, Debug)]
pub struct NewCluster<'a> {
    pub hosts: &'a [String],
    /// `None` for a cluster with ZooKeeper.
    pub id: Option<&'a str>,
    pub secured: bool,
}

impl NewCluster<'_> {
    /// The text of the file. The error names an invalid host.
    pub fn text(&self) -> Result<String, String> {
        let mut text =
            "# The same file on every node. After an edit, copy it to all nodes, and run: kafka-node apply\n\
             # All keys: man kafka-node.toml, or configuration.md of the manual\n"
                .to_owned();
        if let Some(id) = self.id {
            let combined = self.hosts.len() <= MOST_COMBINED;
            let _ = write!(
                text,
                "\n[cluster]\n# Stored with the data; it can never be changed.\nid = \"{id}\"\n\n[controller]\n\
                 # Whether broker and controller share one JVM. It cannot be changed after the first start.\n\
                 combined = {combined}\n\
                 # Controllers can be added and removed. Needs Kafka 3.9 or later.\nquorum = \"dynamic\"\n"
            );
        }
        text += "\n[kafka]\n# One directory for each disk.\nlog_dirs = [\"/data/kafka\"]\n\n\
                 # Kafka's own properties, e.g. log.retention.hours = 72\n[kafka.properties]\n";
        if self.hosts.len() >= 3 {
            text += "# An acknowledged record is on two brokers. Set 1 on a topic with fewer than three replicas.\n\
                     min.insync.replicas = 2\n";
        }
        if self.secured {
            text +=
                "\n[security]\n# TLS, logins and ACLs, with the bundles of kafka-node cert create.\nenabled = true\n";
        }
        // A quorum of two fails twice as often as one member alone.
        let voters = if self.hosts.len() < 3 { 1 } else { 3 };
        for (index, host) in self.hosts.iter().enumerate() {
            if !is_host_name(host) || host.parse::<IpAddr>().is_ok() {
                return Err(format!("{host:?} is not a host name: name each machine as the command hostname does"));
            }
            if self.hosts[..index].iter().any(|earlier| earlier.eq_ignore_ascii_case(host)) {
                return Err(format!("{host} is named twice"));
            }
            let roles = if index < voters { "" } else { "roles = [\"kafka\"]    # only a broker\n" };
            let _ = write!(text, "\n[[node]]\nname = \"{host}\"\nid = {}\n{roles}", index + 1);
        }
        Ok(text)
    }
}
