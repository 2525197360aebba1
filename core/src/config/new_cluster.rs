//! The configuration that `kafka-node init` writes for a new cluster.

use std::fmt::Write;
use std::net::IpAddr;

use crate::model::ip_address;

use super::REPORT_ONLY;
use super::notation::{host, is_host_name};

/// The releases that messages suggest: the latest tested ones with KRaft and with ZooKeeper.
pub const KRAFT_RELEASE: &str = "4.4.0";
pub const ZOOKEEPER_RELEASE: &str = "3.9.1";
/// In a larger cluster three more JVMs cost little, and the crash of a broker then costs no vote.
const MOST_COMBINED: usize = 6;

/// The choices of the operator.
#[derive(Clone, Copy, Debug)]
pub struct NewCluster<'a> {
    /// Each is a host name, an IP address, or `NAME=ADDRESS`.
    pub hosts: &'a [String],
    /// `None` for a cluster with ZooKeeper.
    pub id: Option<&'a str>,
    pub secured: bool,
    /// Each controller gets a JVM of its own, also in a small cluster.
    pub separate: bool,
    /// All automatic actions only report.
    pub report_only: bool,
}

/// One machine of a new cluster.
#[derive(Clone, Debug)]
pub struct NewNode {
    pub name: String,
    /// A host name or an IP address; that of IPv6 is in brackets.
    pub address: String,
}

impl NewCluster<'_> {
    /// The nodes, in the order of their ids. The error names an invalid host.
    pub fn nodes(&self) -> Result<Vec<NewNode>, String> {
        let mut nodes: Vec<NewNode> = Vec::new();
        for word in self.hosts {
            let node = NewNode::parse(word)?;
            if nodes.iter().any(|earlier| earlier.name.eq_ignore_ascii_case(&node.name)) {
                return Err(format!("{} is named twice", word.split('=').next().unwrap_or(word)));
            }
            if nodes.iter().any(|earlier| earlier.address.eq_ignore_ascii_case(&node.address)) {
                return Err(format!("{} is named twice: each node needs an address of its own", node.address));
            }
            nodes.push(node);
        }
        Ok(nodes)
    }

    /// Whether broker and controller share one JVM.
    pub fn is_combined(&self) -> bool {
        self.id.is_some() && !self.separate && self.hosts.len() <= MOST_COMBINED
    }

    /// The text of the file. The error names an invalid host.
    pub fn text(&self) -> Result<String, String> {
        self.text_with("# One directory for each disk.\nlog_dirs = [\"/data/kafka\"]\n")
    }

    /// The same with other keys in `[kafka]`.
    pub(super) fn text_with(&self, kafka_keys: &str) -> Result<String, String> {
        let nodes = self.nodes()?;
        let mut text =
            "# The same file on every node. After an edit, copy it to all nodes, and run: kafka-node apply\n\
             # All keys: man kafka-node.toml, or configuration.md of the manual\n"
                .to_owned();
        if let Some(id) = self.id {
            let combined = self.is_combined();
            let _ = write!(
                text,
                "\n[cluster]\n# Stored with the data; it can never be changed.\nid = \"{id}\"\n\n[controller]\n\
                 # Whether broker and controller share one JVM. It cannot be changed after the first start.\n\
                 combined = {combined}\n\
                 # Controllers can be added and removed. Needs Kafka 3.9 or later.\nquorum = \"dynamic\"\n"
            );
            if !combined {
                text += "# The metadata of the cluster; best on a disk without records.\n\
                         data_dir = \"/data/controller\"\n";
            }
        }
        let _ = write!(text, "\n[kafka]\n{kafka_keys}");
        if nodes.iter().any(|node| node.address != node.name) {
            text +=
                "# Clients connect to the address of a node, so its name need not resolve.\nadvertised = \"address\"\n";
        }
        text += "\n# Kafka's own properties, e.g. log.retention.hours = 72\n[kafka.properties]\n";
        if self.hosts.len() >= 3 {
            text += "# An acknowledged record is on two brokers. Set 1 on a topic with fewer than three replicas.\n\
                     min.insync.replicas = 2\n";
        }
        if self.secured {
            text += "\n[security]\n# TLS, logins and ACLs. Each node needs its bundle in the directory certs.\nenabled = true\n";
        }
        if self.report_only {
            let _ = write!(text, "\n{REPORT_ONLY}");
        }
        // A quorum of two fails twice as often as one member alone.
        let voters = if self.hosts.len() < 3 { 1 } else { 3 };
        for (index, NewNode { name, address }) in nodes.iter().enumerate() {
            let address = if address == name { String::new() } else { format!("address = \"{address}\"\n") };
            let roles = if index < voters { "" } else { "roles = [\"kafka\"]    # only a broker\n" };
            let _ = write!(text, "\n[[node]]\nname = \"{name}\"\n{address}id = {}\n{roles}", index + 1);
        }
        Ok(text)
    }
}

impl NewNode {
    fn parse(word: &str) -> Result<NewNode, String> {
        let refuse = |part: &str, advice: &str| format!("{part:?} is not a host name: {advice}");
        if word.contains(',') {
            return Err(refuse(word, "separate the machines with spaces, not with commas"));
        }
        if word.parse::<u64>().is_ok() {
            return Err(refuse(
                word,
                "name the machines, not their number, as in kafka-node init kafkanode1 kafkanode2 kafkanode3",
            ));
        }
        let (name, written) = word.split_once('=').map_or((None, word), |(name, address)| (Some(name), address));
        let Some(address) = host(written) else {
            let has_port = written
                .rsplit_once(':')
                .is_some_and(|(before, port)| host(before).is_some() && port.parse::<u16>().is_ok());
            return Err(match has_port {
                true => refuse(written, "leave out the port; [kafka] port sets it for all nodes"),
                false => refuse(written, "give each machine as its host name, its IP address, or NAME=ADDRESS"),
            });
        };
        let name = match (name, ip_address(&address)) {
            (_, Some(ip)) if ip.is_unspecified() || ip.is_multicast() => {
                return Err(format!(
                    "{written} is not the address of one machine: give the address that clients connect to"
                ));
            }
            (Some(name), _) if !is_host_name(name) || ip_address(name).is_some() => {
                return Err(refuse(name, "NAME=ADDRESS begins with a name of letters, digits, hyphens and dots"));
            }
            (Some(name), _) => name.to_owned(),
            // A numbered name such as node2 could be the host name of another one of the machines.
            (None, Some(IpAddr::V4(ip))) => format!("ip-{ip}").replace('.', "-"),
            (None, Some(IpAddr::V6(ip))) => format!("ip-{}", ip.segments().map(|part| format!("{part:x}")).join("-")),
            (None, None) => address.clone(),
        };
        Ok(NewNode { name, address })
    }
}
