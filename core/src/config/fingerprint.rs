//! A short hash of the configuration files, by which nodes notice that their configurations differ. `config::read`
//! computes it.
//!
//! The same files have the same fingerprint on every node and in every version of kafka-node. So the hash covers the
//! keys as they are written in the files, not the values that a version derives from them: a key that a new version
//! adds does not change the fingerprint of files without it. The hash ignores the order, comments, keys that are set to
//! their default, and the node's own name in paths. It also ignores passwords, since anyone who can read ZooKeeper
//! could test guesses against the hash.
//!
//! Neither the rules here nor the default of a key may change without a new [`SCHEME`]: nodes only compare fingerprints
//! of the same scheme.

use std::collections::BTreeMap;

use toml::{Table, Value};

use super::file::{ConfigError, File};
use super::passwords::{contains_password, names_password, without_password};
use super::secret::HIDDEN;

/// Prefix of the hash. The first release had no prefix, and hashed its own data structures.
const SCHEME: &str = "2-";
/// Offset basis and prime of 64-bit FNV-1a (Fowler, Noll, Vo). The hash only has to differ for different files; it does
/// not protect anything.
const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;
/// Replaces the name of a node. No path and no name can contain this character.
const NODE: &str = "\0";

/// Values by table and key.
type Written = BTreeMap<String, String>;

/// [`SCHEME`] and sixteen hexadecimal digits. Each of `files` overrides the ones before it, and all of them override
/// the `defaults`.
pub(super) fn fingerprint(defaults: &File<'_>, files: &[File<'_>]) -> Result<String, ConfigError> {
    let mut written = Written::new();
    for file in files {
        let file = keys(&file.written()?);
        if file.keys().any(|key| is_of_node(key)) {
            written.retain(|key, _| !is_of_node(key)); // the list of nodes is one value
        }
        written.extend(file);
    }
    let values = |name: &str| -> Vec<String> {
        let of_nodes = written.iter().filter(|(key, _)| is_of_node(key) && key.ends_with(name));
        of_nodes.map(|(_, value)| value.clone()).collect()
    };
    let (mut names, addresses) = (values(".name"), values(".address"));
    // Longest first, so that `kafkanode10` is replaced before `kafkanode1`.
    names.sort_by(|a, b| b.len().cmp(&a.len()).then_with(|| a.cmp(b)));
    let defaults = keys(&defaults.written()?);
    let text = written.iter().filter_map(|(key, value)| {
        let normalized = |value: &str| match value.starts_with('/') || key == "http.listen" {
            true => without_node_names(&without_node_names(&value.replace("{node}", NODE), &names), &addresses),
            false => value.to_owned(),
        };
        let value = normalized(value);
        let is_default = defaults.get(key).is_some_and(|default| normalized(default) == value);
        (!is_default).then(|| format!("{key}={value}\n"))
    });
    let text: String = text.collect();
    let hash = text.bytes().fold(FNV_OFFSET, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME));
    Ok(format!("{SCHEME}{hash:016x}"))
}

fn is_of_node(key: &str) -> bool {
    key.starts_with("node.")
}

fn keys(table: &Table) -> Written {
    let mut keys = Written::new();
    table.iter().for_each(|(name, value)| add(&mut keys, name.clone(), value));
    keys
}

/// In a list of tables each value gets a key of its own; any other list is a single value.
fn add(keys: &mut Written, key: String, value: &Value) {
    match value {
        Value::Table(table) => table.iter().for_each(|(name, value)| add(keys, format!("{key}.{name}"), value)),
        Value::Array(items) if items.iter().any(Value::is_table) => {
            items.iter().enumerate().for_each(|(index, item)| add(keys, format!("{key}.{index}"), item));
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(|item| without_password(&scalar(item))).collect();
            keys.insert(key, items.join("\n"));
        }
        single => {
            let text = scalar(single);
            let hides = names_password(&key) || contains_password(&text);
            keys.insert(key, if hides { HIDDEN.to_owned() } else { text });
        }
    }
}

/// Kafka and ZooKeeper do not distinguish `3` from `"3"`.
fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Boolean(flag) => flag.to_string(),
        Value::Datetime(_) | Value::Array(_) | Value::Table(_) => String::new(), // no key has such a value
    }
}

/// Replaces the name of every node with the same mark. All nodes replace all names, so two cases make no difference: a
/// name that was `{node}` in the file, and a name that is part of another word, such as `kafka` in `/opt/kafka` if a
/// node is called `kafka`.
fn without_node_names(text: &str, names: &[String]) -> String {
    names.iter().fold(text.to_owned(), |text, name| text.replace(name, NODE))
}

#[cfg(test)]
mod tests {
    use crate::config::{keys, read};

    const NODES: &str =
        "[[node]]\nname = \"a1\"\nid = 1\n[[node]]\nname = \"a10\"\nid = 2\n[[node]]\nname = \"kafka\"\nid = 3\n";

    fn of_files(texts: &[&str], node: &str) -> String {
        let files: Vec<_> = texts.iter().map(|text| ("test.toml".to_owned(), text)).collect();
        read(&files, Some(node), &[]).expect("a configuration").fingerprint
    }

    fn of(text: &str, node: &str) -> String {
        of_files(&[&format!("{NODES}{text}")], node)
    }

    /// These values must never change, because nodes of different versions compare them. If a value changed, the nodes
    /// of a cluster would report different configurations during an upgrade.
    #[test]
    fn a_file_has_the_same_fingerprint_in_every_version() {
        let some = include_str!("../../../tests/functions/config/fingerprint.toml");
        assert_eq!(of("", "a1"), "2-7e5df5dbb54f4451");
        assert_eq!(of_files(&[some], "kafkanode1"), "2-e97b2c2aafd2a8f7");
    }

    #[test]
    fn a_key_with_its_default_is_as_none() {
        let written = keys().into_iter().filter(|key| key.table != "node" && !key.default.is_empty());
        let all: String = written.map(|key| format!("{} = {}\n", key.path(), key.default)).collect();
        assert_eq!(of_files(&[&format!("{all}{NODES}")], "a1"), of("", "a1"));
    }

    #[test]
    fn every_node_has_the_same_of_the_same_file() {
        for text in [
            "",
            "[zookeeper]\ndata_dir = \"/data/{node}/zookeeper\"\n[kafka]\nlog_dirs = [\"/data/x-{node}\"]\n[paths]\nstate_dir = \"/s/{node}\"\n",
            "[kafka]\nbind = \"address\"\nadvertised = \"address\"\n",
            "[kafka.properties]\nlisteners = \"PLAINTEXT://0.0.0.0:9092\"\n\"advertised.listeners\" = \"PLAINTEXT://x:9092\"\n",
        ] {
            let first = of(text, "a1");
            assert_eq!(first.len(), 18);
            assert_eq!(of(text, "a10"), first, "{text}");
        }
        let own = |node| of(&format!("[zookeeper]\ndata_dir = \"/data/{node}/zookeeper\"\n"), "a1");
        assert!(own("a1") == own("{node}") && own("a1") == own("a10"));
    }

    #[test]
    fn what_differs_shows_and_how_it_is_written_does_not() {
        let one = of("[kafka.properties]\n\"num.partitions\" = 3\n", "a1");
        assert_ne!(one, of("", "a1"));
        assert_ne!(one, of("[kafka.properties]\n\"num.partitions\" = 4\n", "a1"));
        assert_eq!(one, of("\n# a comment\n[kafka]\nproperties.num.partitions = \"3\"\n", "a1"));
        assert_eq!(one, of_files(&[NODES, "[kafka.properties]\n\"num.partitions\" = 3\n"], "a1"));
        let lists = ["[\"/a\", \"/b\"]", "[\"/b\", \"/a\"]", "[\"/a\"]"]
            .map(|list| of(&format!("[kafka]\nlog_dirs = {list}\n"), "a1"));
        assert!(lists[0] != lists[1] && lists[0] != lists[2]);
    }

    #[test]
    fn a_secret_does_not_count() {
        for text in [
            "[kafka.properties]\n\"ssl.key.password\" = \"QZ\"\n",
            "[kafka]\njvm_options = [\"-Xss1m\", \"-Dx.password=QZ\"]\n",
            "[kafka.environment]\nX_PASSWORD = \"QZ\"\n",
        ] {
            assert_eq!(of(text, "a1"), of(&text.replace("QZ", "another"), "a1"), "{text}");
        }
    }
}
