//! The default configuration file documents every key. The defaults, the meaning of each key and the reference page are
//! all read from it.

/// The default configuration file as the package installs it: every key with its default, commented out.
pub const DEFAULT_FILE: &str = include_str!("../../config/kafka-node.toml");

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

/// The text of `docs/configuration.md`. A test compares the two.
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
# Configuration reference

The configuration is the same on every node: `/etc/kafka-node/kafka-node.toml`, then `conf.d/*.toml` beside it in the order of their names. A later file
overrides an earlier one key by key. A list is one value; properties are merged one by one. A file with a `[[node]]` replaces the whole list of nodes.

To change a key, edit the file and copy it to every node. `kafka-node roll reload` applies the settings of kafka-node itself; a changed `state_dir` makes it fail. Apply a change for ZooKeeper or Kafka, such
as `heap` or a listener, with `kafka-node roll restart`.
It refuses a change that [needs more steps](maintenance.md#changing-ports-listeners-and-roles).
`kafka-node plan --diff` shows what a restart would change in command lines and generated files. For example, a larger heap for Kafka:

```toml
[kafka]
heap = \"3g\"
```

A node finds its `[[node]]` by its host name (full, then short), or by `--node NAME` or `KAFKA_NODE_NAME`. Unknown keys, values of the wrong type and
contradictions are errors: kafka-node then does not start (exit code 78), and a running one keeps its configuration.

- A *duration* has a unit, as in systemd's files: `\"500ms\"`, `\"2s\"`, `\"5m\"`, `\"1h\"`.
- A *size* is a number with `k`, `m`, `g` or `t`, as in JVM options: `\"512m\"`, `\"2g\"`.
- In a path, `{node}` becomes the name of the node, but not in properties, `jvm_options` or `environment`.
- In a property, `{name}` and `{address}` become those of the node, and `{id}` becomes the id of its broker, ZooKeeper server or controller:
  `\"EXTERNAL://{name}.example.com:9094\"`. `${name}` is not changed, nor are passwords, except inside `sasl.jaas.config`.
- In `jvm_options`, the same placeholders are replaced only in a template: `[\"-Xss1m\", { template = \"-Djava.rmi.server.hostname={name}\" }]`.
- Heaps, JVM options and directories can differ by node: write `kafka.heap = \"6g\"` or `controller.data_dir = \"/ssd/controller\"` in its `[[node]]`.
";

const TAIL: &str = "
## Properties that kafka-node sets

kafka-node passes the properties in `[zookeeper.properties]`, `[controller.properties]` and `[kafka.properties]` on, and they override its own defaults.
Exceptions are the properties in this table. A different value for one of them is an error (for `peerType` and `reconfigEnabled` only a warning); the same
value causes a warning. A node checks these three tables only against its own values, because other machines may have different files.

| property | set by |
| --- | --- |
| ZooKeeper: `dataDir` | `[zookeeper] data_dir` |
| ZooKeeper: `clientPort`, `clientPortAddress` | `[zookeeper] client_port`, `[[node]] address`; [with TLS](security-reference.md#tls-for-zookeeper) you may set a loopback address |
| ZooKeeper: `server.N`, `peerType`, `reconfigEnabled` | the `[[node]]`s with the role `zookeeper`, `observer`, `peer_port`, `election_port` |
| ZooKeeper: `dynamicConfigFile` | not allowed, because the `[[node]]`s define the ZooKeeper servers |
| ZooKeeper: `4lw.commands.whitelist` | you may set it, but it must contain `srvr` or `*` |
| Kafka: `broker.id`, `broker.id.generation.enable`, `reserved.broker.max.id` | `[[node]] id` or `broker_id` |
| Kafka: `zookeeper.connect` | `[zookeeper] connect`, or the `[[node]]`s with the role `zookeeper` and `client_port` |
| Kafka: `log.dir`, `log.dirs` | `[kafka] log_dirs` |
| Kafka: `port`, `advertised.port`, `host.name`, `advertised.host.name` | `port`, `bind`, `advertised` |
| Kafka: `listeners`, `advertised.listeners` | you may set them instead of `port`, `bind` and `advertised` |
| Kafka, controller: `process.roles`, `node.id` | `[cluster] id`, the roles and `id` or `broker_id` of the `[[node]]`; for a controller `controller_id`, by default 1000 plus `id` |
| Kafka, controller: `controller.quorum.voters`, `controller.listener.names` | the `[[node]]`s with the role `controller`; `[controller] port`, `listener` and `second_listener` |
| Kafka, controller: `controller.quorum.bootstrap.servers`, `zookeeper.*` | not allowed in a cluster without ZooKeeper |
| Controller: `listeners`, `advertised.listeners`, `log.dir`, `log.dirs`, `metadata.log.dir` | not allowed; set `[controller] port`, `bind` and `data_dir` |

In a cluster without ZooKeeper the controllers decide about topics, permissions and quotas. So they also get the properties in `[kafka.properties]` that
concern these: policies, authorizer and `super.users`, `delete.topic.enable`, defaults of topics and others. `kafka-node plan` shows them.
`[controller.properties]` overrides them.

If `heap` is a size, `jvm_options` cannot contain `-Xmx`, `-Xms` or another option that sets the heap.
";
