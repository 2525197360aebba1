//! `kafka-node import --join`: merges the files of all nodes into one file for the cluster.
//!
//! Each file describes the node from which it was imported. Settings that are the same on all nodes are written once. A
//! broker property that differs is written to its `[[node]]`. Any other difference is refused, with the name of the
//! setting.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::config;
use crate::model::Role;

use super::draft::{Draft, DraftNode, whose};
use super::{FileContent, Imported, Note, NoteKind};

/// Table and key; and the name of the entry if the key is a nested table, such as `[kafka.properties]`.
type Path = [String; 3];

/// The file of one node.
struct NodeFile<'a> {
    file: &'a str,
    node: DraftNode,
    /// All settings of this node.
    settings: BTreeMap<Path, Value>,
    /// All nodes that the file lists.
    listed: Vec<DraftNode>,
}

impl NodeFile<'_> {
    fn read(FileContent { path, bytes }: &FileContent) -> Result<NodeFile<'_>, String> {
        let Draft { node: listed, tables } = config::written(path, bytes).map_err(|error| error.to_string())?;
        let text = String::from_utf8_lossy(bytes);
        let Some(node) = listed.iter().find(|node| whose(&text) == Some(&node.name)).cloned() else {
            return Err(format!(
                "{path}: the first line must name a [[node]] of this file, in this form: # Taken over from NAME by kafka-node import"
            ));
        };
        let mut settings = BTreeMap::new();
        for (table, keys) in tables {
            for (key, value) in keys {
                match value {
                    Value::Object(lines) => settings
                        .extend(lines.into_iter().map(|(line, value)| ([table.clone(), key.clone(), line], value))),
                    value => drop(settings.insert([table.clone(), key, String::new()], value)),
                }
            }
        }
        // The properties of the `[[node]]` take precedence over `[kafka.properties]`.
        let node_properties =
            node.properties.iter().map(|(line, text)| (["kafka", "properties", line].map(str::to_owned), json!(text)));
        settings.extend(node_properties);
        Ok(NodeFile { file: path, node, settings, listed })
    }

    /// Whether this node must have the setting. A node that does not run a service may leave out the settings of that
    /// service.
    fn needs(&self, path @ [table, key, _]: &Path) -> bool {
        let of = |role: Role| role.as_str() == table && key != "connect" || role == Role::Kafka && key == "connect";
        self.settings.contains_key(path)
            || Role::ALL.into_iter().find(|role| of(*role)).is_none_or(|role| self.node.has(role))
    }
}

pub(super) fn join(files: &[FileContent]) -> Result<Imported, Vec<String>> {
    let (sources, invalid): (Vec<_>, Vec<_>) = files.iter().map(NodeFile::read).partition(Result::is_ok);
    if !invalid.is_empty() {
        return Err(invalid.into_iter().filter_map(Result::err).collect());
    }
    let mut sources: Vec<NodeFile> = sources.into_iter().flatten().collect();
    sources.sort_by_key(|source| (source.node.member().is_none(), source.node.id));
    let mut notes = Vec::new();
    let mut add_note = |kind, what: String, why: String| notes.push(Note { kind, key: String::new(), what, why });
    let mut joined = Draft {
        node: sources.iter().map(|source| DraftNode { properties: BTreeMap::new(), ..source.node.clone() }).collect(),
        ..Draft::default()
    };
    let is_cluster_member = |name: &str| {
        joined.node.iter().any(|node| node.member().is_some() && (node.name == name || node.address() == name))
    };
    for NodeFile { listed, file, settings, .. } in &mut sources {
        // Compare quorum members by number, since each file may use another name for the same node.
        let is_given = |node: &DraftNode| {
            let number = node.member();
            joined.node.iter().any(|other| other.name == node.name || number.is_some() && other.member() == number)
        };
        if let Some(node) = listed.iter().find(|node| !is_given(node)) {
            add_note(
                NoteKind::Refused,
                format!("the file of {} is missing; {file} lists this node", node.name),
                "run kafka-node import on every node, and join all files".to_owned(),
            );
        }
        // If all ZooKeeper hosts in `connect` are nodes of this cluster, keep only the chroot.
        let connect = ["zookeeper", "connect", ""].map(str::to_owned);
        if let Some((hosts, chroot)) = settings
            .get(&connect)
            .and_then(Value::as_str)
            .map(|text| text.split_at(text.find('/').unwrap_or(text.len())))
            && hosts.split(',').all(|host| is_cluster_member(host.split(':').next().unwrap_or(host)))
        {
            let chroot = json!(chroot);
            settings.remove(&connect);
            settings.extend(Some((connect, chroot)).filter(|(_, chroot)| *chroot != ""));
        }
    }
    let paths: BTreeSet<&Path> = sources.iter().flat_map(|source| source.settings.keys()).collect();
    for path @ [table, key, line] in paths {
        let needing: Vec<&NodeFile> = sources.iter().filter(|source| source.needs(path)).collect();
        let values: Vec<Option<&Value>> = needing.iter().map(|source| source.settings.get(path)).collect();
        match values.first().copied().flatten().filter(|first| values.iter().all(|value| *value == Some(first))) {
            Some(value) if line.is_empty() => joined.set(&format!("{table}.{key}"), value.clone()),
            Some(value) => joined.set_nested(table, key, line, value.as_str().unwrap_or_default()),
            None if [table, key] == ["kafka", "properties"] => {
                for node in &mut joined.node {
                    let source = needing.iter().find(|source| source.node.name == node.name);
                    let text = source.and_then(|source| source.settings.get(path)?.as_str()).map(str::to_owned);
                    node.properties.extend(text.map(|text| (line.clone(), text)));
                }
                add_note(
                    NoteKind::ByNode,
                    line.clone(),
                    "differs between the nodes, so import wrote it to the properties of each [[node]]".to_owned(),
                );
            }
            None => {
                let each = needing.iter().map(|source| {
                    format!(
                        "{} in {}",
                        source.settings.get(path).map_or("not set".to_owned(), Value::to_string),
                        source.file
                    )
                });
                let each = each.collect::<Vec<_>>().join(", ");
                let why = format!(
                    "{each}: this setting must be the same on every node. Change it in these files, and join again"
                );
                add_note(NoteKind::Refused, format!("[{table}] {key} {line}").trim_end().to_owned(), why);
            }
        }
    }
    let names: Vec<&str> = sources.iter().map(|source| source.node.name.as_str()).collect();
    let source_nodes = names.join(", ");
    let text = joined.toml(&source_nodes);
    if notes.iter().all(|note| note.kind != NoteKind::Refused)
        && let Err(error) = config::read(&[("the joined file".to_owned(), text)], names.first().copied(), &[])
    {
        notes.push(Note {
            kind: NoteKind::Refused,
            key: String::new(),
            what: "the joined configuration is invalid".to_owned(),
            why: error.to_string(),
        });
    }
    Ok(Imported::new(&joined, &source_nodes, notes))
}
