//! `kafka-node import --join`: merges the files of all nodes into one file for the cluster.
//!
//! Each file describes the node from which it was imported. Settings that are the same on all nodes are written once. A
//! setting that differs is written to its `[[node]]`. If the configuration does not allow that, the join is refused,
//! with the name of the setting.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::config;
use crate::model::{Role, with_brackets};

use super::broker::{LOOPBACK, replaced};
use super::controller::{AS_BEFORE, AUTHORIZER, NOW_EFFECTIVE};
use super::draft::{Draft, DraftNode, UNKNOWN_ID, shown_value, whose};
use super::lines::labelled;
use super::{FileContent, Imported, Note, NoteKind, shown};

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
    /// This node runs broker and controller in one JVM.
    combined: bool,
}

impl NodeFile<'_> {
    fn read(FileContent { path, bytes }: &FileContent) -> Result<NodeFile<'_>, String> {
        let Draft { node: mut listed, mut tables } = config::written(path, bytes).map_err(|error| error.to_string())?;
        // The default of `controller_id` depends on `combined`, which other files may lack.
        let combined = tables.get_mut("controller").and_then(|table| table.remove("combined")) == Some(json!(true));
        for node in listed.iter_mut().filter(|node| combined && has_both(node) && node.id != UNKNOWN_ID) {
            node.controller_id.get_or_insert(node.broker_id.unwrap_or(node.id));
        }
        let text = String::from_utf8_lossy(bytes);
        let Some(mut node) = listed.iter().find(|node| whose(&text) == Some(&node.name)).cloned() else {
            return Err(format!(
                "{path}: the first line must name a [[node]] of this file, in this form: # Taken over from NAME by kafka-node import"
            ));
        };
        let mut settings = BTreeMap::new();
        // The keys of the `[[node]]` come last, because they take precedence.
        let own = node.own.iter().filter_map(|(table, keys)| Some((table.clone(), keys.as_object()?.clone())));
        for (table, keys) in tables.into_iter().chain(own) {
            for (key, value) in keys {
                match value {
                    Value::Object(lines) => settings
                        .extend(lines.into_iter().map(|(line, value)| ([table.clone(), key.clone(), line], value))),
                    value => drop(settings.insert([table.clone(), key, String::new()], value)),
                }
            }
        }
        node.own.retain(|_, value| !value.is_object());
        // The properties of the `[[node]]` take precedence over `[kafka.properties]`.
        let node_properties =
            node.properties.iter().map(|(line, text)| (["kafka", "properties", line].map(str::to_owned), json!(text)));
        settings.extend(node_properties);
        // A broker's files do not always show the kind of quorum, so the controllers decide.
        settings.retain(|[table, key, _], _| node.has(Role::Controller) || [table, key] != ["controller", "quorum"]);
        let combined = combined && has_both(&node) && node.controller_id == Some(node.broker_id.unwrap_or(node.id));
        Ok(NodeFile { file: path, node, settings, listed, combined })
    }

    fn get(&self, table: &str, key: &str, line: &str) -> Option<&Value> {
        self.settings.get(&[table, key, line].map(str::to_owned))
    }

    /// The keys of the properties that this file has for all brokers.
    fn common_properties(&self) -> impl Iterator<Item = &str> {
        let of_brokers = self.settings.keys().filter(|[table, key, _]| [table, key] == ["kafka", "properties"]);
        of_brokers.map(|[.., line]| line.as_str()).filter(|line| !self.node.properties.contains_key(*line))
    }

    /// Whether this node must have the setting. A node that does not run a service may leave out the settings of that
    /// service.
    fn needs(&self, path @ [table, key, _]: &Path) -> bool {
        let of = |role: Role| role.as_str() == table && key != "connect" || role == Role::Kafka && key == "connect";
        // Every service runs from Kafka's jars, unless ZooKeeper has its own.
        let runs_from_it = [table, key] == ["kafka", "home"] && self.get("zookeeper", "home", "").is_none();
        self.settings.contains_key(path)
            || runs_from_it
            || Role::ALL.into_iter().find(|role| of(*role)).is_none_or(|role| self.node.has(role))
    }
}

fn has_both(node: &DraftNode) -> bool {
    node.has(Role::Kafka) && node.has(Role::Controller)
}

pub fn join(files: &[FileContent]) -> Result<Imported, Vec<String>> {
    let (sources, invalid): (Vec<_>, Vec<_>) = files.iter().map(NodeFile::read).partition(Result::is_ok);
    if !invalid.is_empty() {
        return Err(invalid.into_iter().filter_map(Result::err).collect());
    }
    let mut sources: Vec<NodeFile> = sources.into_iter().flatten().collect();
    sources.sort_by_key(|source| (source.node.member().is_none(), source.node.id));
    let mut notes = own_addresses(&mut sources);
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
            let is_same = |other: &DraftNode| match node.member() {
                Some(number) => other.member() == Some(number),
                None => other.address() == node.address(),
            };
            joined.node.iter().any(|other| other.name == node.name || is_same(other))
        };
        if let Some(node) = listed.iter().find(|node| !is_given(node)) {
            let mut why = "run kafka-node import on every node, and join all files".to_owned();
            if node.id == UNKNOWN_ID {
                why += "; if this is only another name of a controller, remove its [[node]] from the file";
            }
            add_note(NoteKind::Refused, format!("the file of {} is missing; {file} lists this node", node.name), why);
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
    if let Some((one, other)) = strangers(&sources) {
        let what = format!("{} and {} are not in the same quorum", one.node.name, other.node.name);
        let why = format!(
            "the voters in {} do not include {}, so these nodes are separate clusters, as after kafka-storage.sh format --standalone on each: join only the files of one cluster; if the voters have changed since the import, import again",
            one.file, other.node.name
        );
        add_note(NoteKind::Refused, what, why);
    }
    let paths: BTreeSet<&Path> = sources.iter().flat_map(|source| source.settings.keys()).collect();
    for path @ [table, key, line] in paths {
        let needing: Vec<&NodeFile> = sources.iter().filter(|source| source.needs(path)).collect();
        let values: Vec<Option<&Value>> = needing.iter().map(|source| source.settings.get(path)).collect();
        let same = values.first().copied().flatten().filter(|first| values.iter().all(|value| *value == Some(first)));
        match same.cloned().or_else(|| with_templates(&needing, path)) {
            Some(value) if line.is_empty() => joined.set(&format!("{table}.{key}"), value),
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
            // Brokers and kafka-node connect to `secureClientPort` of every server.
            None if config::node_keys(table).contains(&key.as_str()) && line != "secureClientPort" => {
                let steps: Vec<&str> = path.iter().map(String::as_str).filter(|step| !step.is_empty()).collect();
                // A node without a broker needs the common options too: it logs in with the brokers' JAAS file.
                let shared = shared_items(&values).filter(|_| key == "jvm_options");
                shared.iter().for_each(|options| joined.set(&format!("{table}.{key}"), options.clone()));
                for (node, source) in joined.node.iter_mut().zip(&sources) {
                    let own = source.settings.get(path).filter(|value| Some(*value) != shared.as_ref());
                    own.into_iter().for_each(|value| node.set(&steps, value.clone()));
                }
                add_note(
                    NoteKind::ByNode,
                    format!("[{table}] {key} {line}").trim_end().to_owned(),
                    "differs between the nodes, so import wrote it to each [[node]] that has it".to_owned(),
                );
            }
            None => {
                let each = needing.iter().map(|source| {
                    format!(
                        "{} in {}",
                        source
                            .settings
                            .get(path)
                            .map_or("not set".to_owned(), |it| shown_value(key, line, it).to_string()),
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
    if joined.tables.get("cluster").is_some_and(|cluster| cluster.contains_key("id")) {
        notes.extend(controllers(&sources, &mut joined));
    }
    if sources.iter().any(|source| source.combined) {
        joined.set("controller.combined", true);
        // A node keeps two JVMs only if it has a `controller_id`.
        for (node, source) in joined.node.iter_mut().zip(&sources).filter(|(node, _)| has_both(node)) {
            node.controller_id = node.member().filter(|_| !source.combined);
        }
    }
    let names: Vec<&str> = sources.iter().map(|source| source.node.name.as_str()).collect();
    let source_nodes = names.join(", ");
    let files = [("the joined file".to_owned(), joined.toml(&source_nodes))];
    if notes.iter().all(|note| note.kind != NoteKind::Refused)
        && let Some(error) = names.iter().find_map(|name| config::read(&files, Some(name), &[]).err())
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

/// An address that several brokers advertise is that of a load balancer, which one file alone does not show. It stays in
/// their listeners. A quorum member gets the name and address that the other files have for it, and any other node is
/// reached by its name.
fn own_addresses(sources: &mut [NodeFile]) -> Vec<Note> {
    let own_node = |NodeFile { node, .. }: &NodeFile| {
        let is_shared = sources.iter().filter(|other| other.node.address() == node.address()).count() > 1;
        let others = sources.iter().filter(|other| other.node.member() != node.member());
        let own = match node.member() {
            Some(_) => others.flat_map(|other| &other.listed).find(|it| it.member() == node.member())?.clone(),
            None => DraftNode { address: None, ..node.clone() },
        };
        Some(own).filter(|own| is_shared && !LOOPBACK.contains(&node.address()) && own.address() != node.address())
    };
    let own_nodes: Vec<Option<DraftNode>> = sources.iter().map(own_node).collect();
    let mut notes = Vec::new();
    for (NodeFile { node, settings, .. }, own) in sources.iter_mut().zip(own_nodes) {
        let Some(own) = own else { continue };
        let shared = node.address().to_owned();
        let host = with_brackets(&shared);
        let name = if own.name == node.name { "{name}" } else { &node.name };
        for (_, value) in settings.iter_mut().filter(|([.., line], _)| line.ends_with("listeners")) {
            *value = json!(value.as_str().unwrap_or_default().replace("{address}", &host).replace("{name}", name));
        }
        let what = format!("{} advertises {shared} like another broker, as behind a load balancer", own.name);
        let why = format!(
            "the listeners stay as they are, but the nodes reach this machine at {}: if they cannot, set address in its [[node]]",
            own.address()
        );
        notes.push(Note { kind: NoteKind::Dangerous, key: String::new(), what, why });
        (node.name, node.address) = (own.name, own.address);
    }
    notes
}

/// Two quorum members of which the first does not list the second. A list with unknown ids has only bootstrap servers,
/// and may be incomplete.
fn strangers<'a>(sources: &'a [NodeFile<'a>]) -> Option<(&'a NodeFile<'a>, &'a NodeFile<'a>)> {
    let is_member = |source: &&NodeFile| source.node.member().is_some();
    let members = || sources.iter().filter(is_member);
    let mut complete = members().filter(|source| source.listed.iter().all(|node| node.id != UNKNOWN_ID));
    complete.find_map(|one| {
        let other = members().find(|other| one.listed.iter().all(|node| node.member() != other.node.member()))?;
        Some((one, other))
    })
}

/// The JVM options of all `sources` as one list, if they differ only in the name or address of the node.
fn with_templates(sources: &[&NodeFile], path @ [_, key, _]: &Path) -> Option<Value> {
    let lists = sources.iter().map(|source| source.settings.get(path)?.as_array().filter(|_| key == "jvm_options"));
    let lists: Vec<&Vec<Value>> = lists.collect::<Option<_>>()?;
    let length = common(lists.iter().map(|list| Some(list.len())))?;
    let option = |index: usize| {
        let options = || lists.iter().map(move |list| list.get(index));
        let template = |placeholder: &str| {
            common(options().zip(sources).map(|(option, NodeFile { node, .. })| {
                let host = if placeholder == "{name}" { node.name.as_str() } else { node.address() };
                // These characters can keep a placeholder from being replaced, and an IPv6 address would get brackets.
                let option = option?.as_str().filter(|text| !text.contains(['{', '$', '%']) && !host.contains(':'))?;
                Some(replaced(option, host, placeholder))
            }))
        };
        let template =
            || ["{name}", "{address}"].into_iter().find_map(template).map(|text| json!({ "template": text }));
        common(options()).cloned().or_else(template)
    };
    (0..length).map(option).collect::<Option<_>>().map(Value::Array)
}

/// The items that are in every list.
fn shared_items(lists: &[Option<&Value>]) -> Option<Value> {
    let lists: Vec<&Vec<Value>> = lists.iter().map(|list| (*list)?.as_array()).collect::<Option<_>>()?;
    Some(lists.first()?.iter().filter(|item| lists.iter().all(|list| list.contains(item))).cloned().collect())
}

/// The value that all items have.
fn common<T: PartialEq>(mut items: impl Iterator<Item = Option<T>>) -> Option<T> {
    let first = items.next()??;
    items.all(|item| item.as_ref() == Some(&first)).then_some(first)
}

/// Controllers get a part of `[kafka.properties]`, which the join changes. A controller keeps what it had from the
/// broker of its node; in the place of what it would get from other nodes, it keeps Kafka's default.
fn controllers(sources: &[NodeFile], joined: &mut Draft) -> Vec<Note> {
    let for_all = joined.for_all_brokers();
    let lacks = |source: &NodeFile, line: &str| {
        source.node.has(Role::Controller) && !source.combined && source.get("controller", "properties", line).is_none()
    };
    for (node, source) in joined.node.iter_mut().zip(sources) {
        let moved = source
            .common_properties()
            .filter(|line| for_all.get(*line) != source.get("kafka", "properties", line) && lacks(source, line));
        let has_plugin = config::names_plugin(source.common_properties());
        for line in moved.filter(|line| config::is_shared(line, has_plugin)) {
            let value = source.get("kafka", "properties", line).cloned().unwrap_or_default();
            node.set(&["controller", "properties", line], value);
        }
    }
    let mut notes = Vec::new();
    let has_plugin = config::names_plugin(for_all.keys().map(String::as_str));
    for (line, value) in for_all.iter().filter_map(|(line, value)| Some((line, value.as_str()?))) {
        let without = sources.iter().filter(|source| !source.node.has(Role::Kafka) && lacks(source, line));
        let without: Vec<&NodeFile> = without.collect();
        // A default of kafka-node is reported by each import, with the other new properties.
        let is_new = !without.is_empty() && sources.iter().any(|it| it.get("kafka", "properties", line).is_some());
        if !is_new || !config::changes_controllers(line, value, has_plugin) {
            continue;
        }
        let had_authorizer = without.iter().all(|source| !lacks(source, AUTHORIZER));
        let names: Vec<&str> = without.iter().map(|source| source.node.name.as_str()).collect();
        let Some(former) = config::former_value(line, had_authorizer) else {
            let why = format!("the controllers on {} did not have this line, {NOW_EFFECTIVE}", names.join(", "));
            notes.push(Note { kind: NoteKind::Dangerous, key: line.clone(), what: shown(line, value), why });
            continue;
        };
        // The common table would also count for the other controllers, and for the broker of a combined JVM.
        if without.len() == sources.iter().filter(|source| source.node.has(Role::Controller)).count() {
            joined.set_nested("controller", "properties", line, former);
        } else {
            for node in joined.node.iter_mut().filter(|node| names.contains(&node.name.as_str())) {
                node.set(&["controller", "properties", line], json!(former));
            }
        }
        let what = labelled(Role::Controller, &shown(line, former));
        notes.push(Note { kind: NoteKind::Taken, key: line.clone(), what, why: AS_BEFORE.to_owned() });
    }
    notes
}
