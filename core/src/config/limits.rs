//! The limits of counts and sizes in a configuration. Each is far above what a real cluster has, so that a mistake of a
//! generator gets a refusal instead of using up the memory. `docs/reference/limits.md` lists them.

use super::file::ConfigError;
use super::valid::{Property, Tables};

pub const MOST_DROP_INS: usize = 1_000;
/// The size of all drop-ins together, in MiB.
pub const DROP_INS_MIB: usize = 8;
const MOST_NODES: usize = 1_000;
/// The largest storage servers have about 100 disks.
const MOST_LOG_DIRS: usize = 256;
/// Kafka defines about 400.
const MOST_PROPERTIES: usize = 20_000;
/// Each node has a copy of the common properties, so the memory grows with nodes times properties.
const MOST_COPIES: usize = 500_000;
const COPIES_MIB: usize = 256;

/// Checks the merged files.
pub(super) fn check(tables: &Tables) -> Result<(), ConfigError> {
    let nodes = tables.node.len();
    let common =
        || tables.kafka.properties.iter().chain(&tables.controller.properties).chain(&tables.zookeeper.properties);
    let written = common().count() + tables.node.iter().map(|node| node.properties.len()).sum::<usize>();
    let bytes: usize = common().map(|Property { key, value, .. }| key.len() + value.len()).sum();
    for (count, most, what) in [
        (nodes, MOST_NODES, "nodes"),
        (tables.kafka.log_dirs.len(), MOST_LOG_DIRS, "directories in [kafka] log_dirs"),
        (written, MOST_PROPERTIES, "properties"),
        (common().count().saturating_mul(nodes), MOST_COPIES, "properties, counted once for each node"),
        (bytes.saturating_mul(nodes).div_ceil(1 << 20), COPIES_MIB, "MiB of properties, counted once for each node"),
    ] {
        if count > most {
            return Err(ConfigError::new(&format!("the configuration has {count} {what}, expected {most} at most")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, ConfigError, read};

    fn numbered(count: usize, line: impl Fn(usize) -> String) -> String {
        Vec::from_iter((1..=count).map(line)).concat()
    }

    fn cluster(nodes: usize, more: &str) -> Result<Config, ConfigError> {
        let nodes = numbered(nodes, |id| format!("[[node]]\nname = \"n{id}\"\nid = {id}\n"));
        let main = format!("{nodes}[zookeeper]\nconnect = \"zk1:2181\"\n");
        read(&[("main.toml".to_owned(), main.as_str()), ("more.toml".to_owned(), more)], Some("n1"), &[])
    }

    fn properties(count: usize) -> String {
        format!("[kafka.properties]\n{}", numbered(count, |number| format!("p{number} = 1\n")))
    }

    fn log_dirs(count: usize) -> String {
        format!("[kafka]\nlog_dirs = [{}]\n", numbered(count, |number| format!("\"/data/{number}\",")))
    }

    #[test]
    fn a_configuration_at_a_limit_is_read() {
        assert_eq!(cluster(1_000, "").expect("valid").nodes.len(), 1_000);
        assert_eq!(cluster(1, &log_dirs(256)).expect("valid").kafka.log_dirs.len(), 256);
        let config = cluster(1, &properties(20_000)).expect("valid");
        let last = config.this_node().properties.iter().find(|it| it.key == "p20000").expect("the last property");
        assert_eq!(last.place, "more.toml:20001");
    }

    #[test]
    fn a_configuration_beyond_a_limit_is_refused() {
        let long_value = format!("[kafka.properties]\np = \"{}\"\n", "x".repeat(300_000));
        for (nodes, more, expected) in [
            (1_001, String::new(), "1001 nodes, expected 1000 at most"),
            (1, log_dirs(257), "257 directories in [kafka] log_dirs, expected 256 at most"),
            (1, properties(20_001), "20001 properties, expected 20000 at most"),
            (1_000, properties(501), "501000 properties, counted once for each node, expected 500000 at most"),
            (1_000, long_value, "287 MiB of properties, counted once for each node, expected 256 at most"),
        ] {
            let error = cluster(nodes, &more).err().map(|error| error.one_line().to_owned());
            assert_eq!(error, Some(format!("the configuration has {expected}")));
        }
    }
}
