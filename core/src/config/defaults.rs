//! The default configuration file documents every key. The defaults, the meaning of each key and the reference page are
//! all read from it.

/// The default configuration file as the package installs it: every key with its default, commented out.
pub const DEFAULT_FILE: &str = include_str!("../../../config/kafka-node.toml");

#[derive(Clone, Debug)]
pub struct Key {
    /// The TOML table of the key: `kafka`, or `node`.
    pub table: &'static str,
    pub name: &'static str,
    /// Its default as TOML, or an example value for a key of `[[node]]`; empty for a table of properties.
    pub default: &'static str,
    /// The comment above the key.
    pub meaning: String,
}

impl Key {
    /// Table and name: `kafka.port`.
    pub fn path(&self) -> String {
        format!("{}.{}", self.table, self.name)
    }
}

/// Every key, in the order of the default file. A `#` followed by a blank begins a comment, a `#` without a blank
/// begins a key. A key without a comment above it is only another example of the key before it, and is skipped.
pub fn keys() -> Vec<Key> {
    let mut keys = Vec::new();
    let (mut table, mut meaning) = ("", String::new());
    for line in DEFAULT_FILE.lines().map(|line| line.strip_prefix('#').unwrap_or(line)) {
        if let Some(comment) = line.strip_prefix(' ') {
            meaning = format!("{meaning} {comment}").trim_start().to_owned();
            continue;
        }
        let meaning = std::mem::take(&mut meaning);
        if let Some((service, name)) = line.trim_matches(['[', ']']).split_once('.').filter(|_| line.starts_with('[')) {
            keys.push(Key { table: service, name, default: "", meaning });
        } else if line.starts_with('[') {
            table = line.trim_matches(['[', ']']);
        } else if let Some((name, default)) = line.split_once(" = ").filter(|_| !meaning.is_empty()) {
            keys.push(Key { table, name, default, meaning });
        }
    }
    keys
}

/// The defaults of all keys, as the text of a file that the other files override.
pub(super) fn defaults() -> String {
    let keys = keys().into_iter().filter(|key| key.table != "node" && !key.default.is_empty());
    keys.map(|key| format!("{} = {}\n", key.path(), key.default)).collect()
}

/// The text of `docs/reference/configuration.md`. A test compares the two.
pub fn reference() -> String {
    let mut page = String::from(HEAD);
    let mut table = "";
    for key in keys() {
        if key.table != table {
            table = key.table;
            let (header, default) = match table {
                "node" => ("[[node]]".to_owned(), "example"),
                _ => (format!("[{table}]"), "default"),
            };
            page.push_str(&format!("\n## `{header}`\n\n| key | {default} | meaning |\n| --- | --- | --- |\n"));
        }
        let (name, default) = match key.default {
            "" => (format!("[{}]", key.path()), "-".to_owned()),
            default => (key.name.to_owned(), format!("`{default}`")),
        };
        page.push_str(&format!("| `{name}` | {default} | {} |\n", key.meaning));
    }
    page + TAIL
}

const HEAD: &str = "\
# Configuration

The configuration is the same on every node: `/etc/kafka-node/kafka-node.toml`, then `conf.d/*.toml` in the order of
their names. A later file overrides only the keys and properties that it sets. Lists are not merged: a later
`log_dirs` replaces the earlier one, and a file with a `[[node]]` replaces all earlier nodes.

To change a key, edit the file and copy it to every node. `kafka-node apply` then reloads kafka-node's own settings,
except `state_dir`, and changes or restarts the JVMs whose settings differ. `kafka-node plan --diff` shows those first.
Some changes [need more steps](changes.md#changing-ports-listeners-and-roles).

```toml
[kafka]
heap = \"3g\"
```

A node finds its `[[node]]` by `--node NAME` or `KAFKA_NODE_NAME`, else by its host name, else by its IP address. With an invalid configuration
kafka-node does not start, and a running one keeps its old configuration. `kafka-node check`
[tests an edit](changes.md#checks-of-an-edit).

- Durations have a unit: `\"500ms\"`, `\"2s\"`, `\"5m\"`, `\"1h\"`. So do sizes: `\"512m\"`, `\"2g\"`.
- Data directories must exist and belong to the service's user; `kafka-node setup` creates them.
- In the path of a key, `{node}` becomes the node's name.
- In a property, `{name}`, `{address}` and `{id}` become those of the node: `\"EXTERNAL://{name}.example.com:19092\"`.
  `${name}` stays, and so do passwords outside `sasl.jaas.config`.
- In `jvm_options` they need a template: `[{ template = \"-Djava.rmi.server.hostname={name}\" }]`.
- If `heap` is a size, `jvm_options` cannot set the heap.
";

const TAIL: &str = "
## Properties that kafka-node sets

Your properties override kafka-node's defaults, except for these. A different value for one of them is an error, or for
`peerType` and `reconfigEnabled` a warning.

| property | set by |
| --- | --- |
| `dataDir` | `[zookeeper] data_dir` |
| `clientPort`, `clientPortAddress` | `client_port`, `address`; [with TLS](../zookeeper/zookeeper-security.md#tls-for-zookeeper) you may set a loopback address |
| `server.N`, `peerType`, `reconfigEnabled`, `dynamicConfigFile` | the `[[node]]`s, `peer_port`, `election_port` |
| `4lw.commands.whitelist` | you, if it contains `srvr` or `*` |
| `broker.id`, `broker.id.generation.enable`, `reserved.broker.max.id`, `node.id`, `process.roles` | the ids and roles of the `[[node]]` |
| `zookeeper.connect` | `[zookeeper] connect`, or the `[[node]]`s |
| `log.dir`, `log.dirs` | `[kafka] log_dirs` |
| `port`, `advertised.port`, `host.name`, `advertised.host.name` | `port`, `bind`, `advertised` |
| `controller.quorum.voters`, `controller.quorum.bootstrap.servers`, `controller.listener.names` | the `[[node]]`s and `[controller]` |
| `zookeeper.*`, `controller.quorum.auto.join.enable` | not allowed with KRaft, the second in a dynamic quorum |
| a controller's `listeners`, `advertised.listeners`, `log.dir`, `log.dirs`, `metadata.log.dir` | `[controller] port`, `bind`, `data_dir` |

Controllers also get the `[kafka.properties]` about topics, permissions and quotas, unless `[controller.properties]`
overrides them. A combined JVM gets both tables. `kafka-node plan` shows all properties.
";
