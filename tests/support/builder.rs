//! Configurations from texts, and hand-written facts: a typical three-node cluster, and small changes to it. The file
//! format has its own tests.

use kafka_node_core::config::{self, Config, JvmOption, Property};
use kafka_node_core::plan::{HostFacts, Java, KafkaInstall};

pub const GIB: u64 = 1 << 30;
pub const MIB: u64 = 1 << 20;

/// The nodes of the typical cluster.
pub const THREE_NODES: &str = "\
[[node]]
name = \"kafkanode1\"
id = 1
[[node]]
name = \"kafkanode2\"
id = 2
[[node]]
name = \"kafkanode3\"
id = 3
";

/// The configuration in a text, as `node` sees it.
pub fn read(node: &str, text: &str) -> Config {
    config::read(&[("kafka-node.toml".into(), text)], Some(node), &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// The typical cluster, as its first node sees it.
pub fn three_nodes() -> Config {
    read("kafkanode1", THREE_NODES)
}

/// The facts of a typical machine: CentOS 7 with 2 cores and 8 GB, of which 7.6 GB remain for programs.
pub fn facts(java: &str) -> HostFacts {
    let major = java.strip_prefix("1.").unwrap_or(java).split(['.', '_']).next().and_then(|n| n.parse().ok());
    let major = major.expect("a version");
    HostFacts {
        memory: 7990 * MIB,
        cgroup_memory: None,
        cores: 2,
        java: Java {
            home: format!("/usr/lib/jvm/jre-{major}").into(),
            version: java.into(),
            major,
            found: "/usr/lib/jvm".into(),
        },
        kafka: KafkaInstall { kafka: Some("2.6.0".into()), zookeeper: Some("3.5.8".into()), ..KafkaInstall::default() },
        user: "kafka".into(),
        environment: vec![
            ("LANG".into(), "en_US.UTF-8".into()),
            ("NOTIFY_SOCKET".into(), "/run/systemd/notify".into()),
            ("JAVA_TOOL_OPTIONS".into(), "-Xmx1m".into()),
            ("PATH".into(), "/usr/local/bin:/usr/bin".into()),
        ],
    }
}

/// A property as an operator wrote it.
pub fn property(key: &str, value: &str, line: u32) -> Property {
    Property { key: key.into(), value: value.into(), place: format!("kafka-node.toml:{line}") }
}

/// A JVM option as an operator wrote it.
pub fn option(text: &str, line: u32) -> JvmOption {
    JvmOption { text: text.into(), place: format!("kafka-node.toml:{line}") }
}
