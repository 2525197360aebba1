//! The draft, which is the configuration that `import` and `join` fill in and write: only values that differ from the
//! defaults, in the order of the default file.
//!
//! Apart from the imported settings, the text contains no timestamp and nothing about the machine, except the node's
//! name in the first line. So the files of nodes with the same settings differ only in that line.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::config::{CONTROLLERS, HIDDEN, keys, masked, may_show, may_show_variable, node_keys};
use crate::model::Role;

/// The id of a controller that this machine's files do not show. Its `[[node]]` is written without an id.
pub(super) const UNKNOWN_ID: i64 = -1;

fn unknown_id() -> i64 {
    UNKNOWN_ID
}

/// One `[[node]]` table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DraftNode {
    pub name: String,
    #[serde(default = "unknown_id")]
    pub id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker_id: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller_id: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub observer: bool,
    /// Empty if the node runs a broker and a quorum member.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<Role>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
    /// Its other keys; above all the tables with the keys that differ by node, such as `kafka` -> `heap` -> `4g`.
    #[serde(flatten)]
    pub own: Map<String, Value>,
}

impl DraftNode {
    /// Sets a key of another table for this node. `path` has the table, the key, and the name of the entry if the key
    /// is a nested table.
    pub fn set(&mut self, path: &[&str], value: Value) {
        let Some((last, tables)) = path.split_last() else { return };
        let table = tables
            .iter()
            .try_fold(&mut self.own, |table, name| table.entry(*name).or_insert(json!({})).as_object_mut());
        table.map(|table| table.insert((*last).to_owned(), value));
    }

    pub fn address(&self) -> &str {
        self.address.as_ref().unwrap_or(&self.name)
    }

    pub fn has(&self, role: Role) -> bool {
        self.roles.is_empty() || self.roles.contains(&role)
    }

    /// A number that identifies this node's quorum member (ZooKeeper server or controller); `None` if the node runs
    /// only a broker, or if its id is unknown.
    pub fn member(&self) -> Option<i64> {
        let number = self.controller_id.unwrap_or(self.id.saturating_add(CONTROLLERS.into()));
        (self.roles != [Role::Kafka] && self.id != UNKNOWN_ID).then_some(number)
    }
}

/// The contents of a configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) struct Draft {
    pub node: Vec<DraftNode>,
    /// Table -> key -> value, such as `kafka` -> `heap` -> `4g`. The properties of a service are a nested table.
    #[serde(flatten)]
    pub tables: BTreeMap<String, Map<String, Value>>,
}

impl Draft {
    /// Sets a key by its path, such as `kafka.port`. A value that is the default is left out.
    pub fn set(&mut self, path: &str, value: impl Into<Value>) {
        let value = value.into();
        if let Some(key) = keys().iter().find(|key| key.path() == path && key.default != toml(&value)) {
            self.tables.entry(key.table.to_owned()).or_default().insert(key.name.to_owned(), value);
        }
    }

    /// Adds an entry to a nested table, such as `kafka.properties`.
    pub fn set_nested(&mut self, table: &str, within: &str, key: &str, value: &str) {
        let keys = self.tables.entry(table.to_owned()).or_default();
        let lines = keys.entry(within).or_insert_with(|| Value::Object(Map::new()));
        lines.as_object_mut().map(|lines| lines.insert(key.to_owned(), json!(value)));
    }

    /// `[kafka.properties]`, with the replication factor that kafka-node gives to brokers and controllers by default.
    pub fn for_all_brokers(&self) -> Map<String, Value> {
        let written = self.tables.get("kafka").and_then(|kafka| kafka.get("properties")?.as_object());
        let mut all = written.cloned().unwrap_or_default();
        let brokers = self.node.iter().filter(|node| node.has(Role::Kafka)).count();
        all.entry("default.replication.factor").or_insert(json!(brokers.clamp(1, 3).to_string()));
        all
    }

    /// The draft with a free id for each unknown one, so that it can be planned.
    pub fn completed(&self) -> Draft {
        let mut draft = self.clone();
        let unknown = draft.node.iter_mut().filter(|node| node.id == UNKNOWN_ID);
        let is_free = |id: &i64| self.node.iter().all(|node| node.id != *id && node.controller_id != Some(*id));
        unknown.zip((100_000..).filter(is_free)).for_each(|(node, id)| node.id = id);
        draft
    }

    /// The draft for printing, with secrets hidden.
    pub fn shown(&self) -> Draft {
        let node = |node: &DraftNode| serde_json::from_value(shown_value("", "", &json!(node))).unwrap_or_default();
        let table = |(name, keys): (&String, &Map<String, Value>)| {
            (name.clone(), keys.iter().map(|(key, value)| (key.clone(), shown_value(key, "", value))).collect())
        };
        Draft { node: self.node.iter().map(node).collect(), tables: self.tables.iter().map(table).collect() }
    }

    /// Renders the file. `source_nodes` names the nodes from which the settings were imported.
    pub fn toml(&self, source_nodes: &str) -> String {
        let mut text = format!(
            "{HEAD}{source_nodes}{BY}.\n# Everything else has its default value: /usr/share/doc/kafka-node/docs/reference/configuration.md.\n"
        );
        let keys = keys();
        let none = Map::new();
        for node in &self.node {
            let node = serde_json::to_value(node).unwrap_or_default();
            text += "\n[[node]]\n";
            for key in keys.iter().filter(|key| key.table == "node") {
                match node.get(key.name) {
                    Some(id) if key.name == "id" && *id == UNKNOWN_ID => {
                        text += "# The id is unknown: merge the files of all nodes with kafka-node import --join.\n";
                    }
                    Some(value) if !node_keys(key.name).is_empty() => text += &dotted(key.name, value),
                    Some(value) => text += &format!("{} = {}\n", key.name, toml(value)),
                    None => {}
                }
            }
        }
        let mut tables: Vec<&str> = keys.iter().map(|key| key.table).collect();
        tables.dedup();
        for table in tables {
            let values = self.tables.get(table).unwrap_or(&none);
            let values =
                keys.iter().filter(|key| key.table == table).filter_map(|key| Some((key.name, values.get(key.name)?)));
            let (tables, lines): (Vec<_>, Vec<_>) = values.partition(|(_, value)| value.is_object());
            if !lines.is_empty() {
                text += &format!("\n[{table}]\n");
            }
            lines.iter().for_each(|(name, value)| text += &format!("{name} = {}\n", toml(value)));
            for (name, lines) in tables {
                text += &format!("\n[{table}.{name}]\n");
                let lines = lines.as_object().into_iter().flatten();
                lines.for_each(|(key, value)| text += &format!("{} = {}\n", json!(key), toml(value)));
            }
        }
        text
    }
}

/// The value of the key `key` for printing, with secrets hidden. `entry` is the name of a property or a variable in it.
pub(super) fn shown_value(key: &str, entry: &str, value: &Value) -> Value {
    match value {
        Value::Object(entries) => {
            let shown = |name: &str, value| match key {
                // A table of the file, or such a table under one node.
                key if key.is_empty() || !node_keys(key).is_empty() => shown_value(name, "", value),
                key => shown_value(key, name, value),
            };
            Value::Object(entries.iter().map(|(name, value)| (name.clone(), shown(name, value))).collect())
        }
        Value::Array(items) => items.iter().map(|item| shown_value(key, entry, item)).collect(),
        Value::String(text) if key.ends_with("jvm_options") => json!(masked(text)),
        Value::String(text) if key.ends_with("environment") && !may_show_variable(entry, text) => json!(HIDDEN),
        Value::String(text) if key.ends_with("properties") && !may_show(entry, text) => json!(HIDDEN),
        value => value.clone(),
    }
}

const HEAD: &str = "# Taken over from ";
const BY: &str = " by kafka-node import";

/// The node from which a file was imported, according to its first line.
pub(super) fn whose(text: &str) -> Option<&str> {
    Some(text.lines().next()?.strip_prefix(HEAD)?.split_once(BY)?.0)
}

/// JSON strings, numbers and arrays are valid TOML, but a JSON object is not: it becomes an inline table.
fn toml(value: &Value) -> String {
    match value {
        Value::Object(pairs) => {
            let pairs: Vec<String> =
                pairs.iter().map(|(key, value)| format!("{} = {}", json!(key), toml(value))).collect();
            format!("{{ {} }}", pairs.join(", "))
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(toml).collect();
            let (open, between, close) =
                if items.len() > 2 { ("[\n    ", ",\n    ", ",\n]") } else { ("[", ", ", "]") };
            format!("{open}{}{close}", items.join(between))
        }
        value => value.to_string(),
    }
}

/// One line for each value below `path`, such as `kafka.heap = "4g"`.
fn dotted(path: &str, value: &Value) -> String {
    let Value::Object(table) = value else { return format!("{path} = {}\n", toml(value)) };
    let is_bare = |key: &str| key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let name = |key: &String| if is_bare(key) { key.clone() } else { json!(key).to_string() };
    table.iter().map(|(key, value)| dotted(&format!("{path}.{}", name(key)), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secrets_of_one_node_are_hidden() {
        let mut node = DraftNode::default();
        node.set(&["controller", "properties", "ssl.key.password"], json!("hunter2"));
        node.set(&["kafka", "environment", "VAULT"], json!("hunter2"));
        node.set(&["kafka", "heap"], json!("4g"));
        let shown = Draft { node: vec![node], ..Draft::default() }.shown().toml("");
        assert!(!shown.contains("hunter2") && shown.matches(HIDDEN).count() == 2 && shown.contains("4g"), "{shown}");
    }
}
