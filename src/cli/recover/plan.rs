//! What `kafka-node recover` shows before it begins a new quorum, as text and as JSON.
//!
//! Effects: through `backup`, looks for the timer's file; the clock.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::checks::start_facts::is_member_empty;
use crate::cli::common::{Row, table};
use crate::config::Config;
use crate::machine::clock::unix_seconds;
use crate::model::{NodeName, PartitionId, Role, Span};
use crate::recover::backup;
use crate::recover::draft::Draft;
use crate::recover::freshness::Freshness;
use crate::recover::held_topics::some_of;
use crate::recover::leaders::node_name;
use crate::recover::leftovers::Leftover;
use crate::recover::quorum::{Beginning, NodeFacts, extent, names};
use crate::recover::rebuild::{Origin, Partition, Rebuilt, STRAYS, Topic};
use crate::recover::retention;
use crate::recover::situation::Situation;
use crate::start_guard::copies::{LogEnd, named, partition_name};

use super::partitions::{self, limited};

pub(super) const OUTDATED: &str = "This ZooKeeper server has missed changes that a backup or a broker knows";
/// Where `kafka-node-backup.service` writes.
const OF_THE_TIMER: &str = "/var/backups/kafka-node/backup.tar";

/// The plan if `seed` has the newest copy.
pub(super) fn of_copy(config: &Config, situation: &Situation, seed: &NodeName, is_dynamic: bool) -> String {
    let nodes = &situation.nodes;
    let role = config.quorum();
    let row = |node: &NodeFacts| -> Row {
        let has = match node.metadata.as_ref().map(|it| it.end) {
            Some(Some(end)) => extent(role, end),
            Some(None) => "empty".to_owned(),
            None if node.has_empty_member() => "empty".to_owned(),
            None => unknown(node),
        };
        let fate = if node.name == *seed { "the newest copy" } else { fate(node) };
        vec![node.name.to_string(), has, fate.to_owned()]
    };
    let with_metadata = nodes.iter().filter(|node| node.voter.is_some() || node.has_broker_copy);
    let rows: Vec<Row> = with_metadata.map(row).collect();
    let mut text = format!("The quorum is lost. Its metadata:\n\n{}\n", table(&rows, "  "));
    let _ = writeln!(text, "{}", beginning(config, "restarts with that copy", is_dynamic));
    if role == Role::Controller && !is_member_empty(config, role) {
        let _ = writeln!(text, "Its former log is kept in {}.", config.paths.state_dir.join("kept").display());
    }
    text += "Lost: any later change of topics, settings, users or ACLs.";
    if let Some(time) = situation.sources.changed_at {
        let _ = write!(
            text,
            "\nThe copy has last changed {} ago. If a retention was raised after that, the former one deletes records:\n\
             add a later backup of any server with --from.",
            age(time)
        );
    }
    text + &warning(nodes)
}

/// The plan if no node has a current copy.
pub(super) fn of_disks(
    config: &Config,
    situation: &Situation,
    draft: &Draft,
    is_dynamic: bool,
    shows_details: bool,
) -> String {
    let rebuilt = &draft.rebuilt;
    let row = |node: &NodeFacts| -> Row {
        let has = match situation.sources.disks.get(&node.name) {
            Some(Ok(disks)) if disks.strays > 0 => {
                format!("{} replicas; {} directories *-stray are left out", disks.replicas.len(), disks.strays)
            }
            Some(Ok(disks)) => format!("{} replicas", disks.replicas.len()),
            Some(Err(_)) | None => unknown(node),
        };
        vec![node.name.to_string(), has, fate(node).to_owned()]
    };
    let is_broker = |node: &&NodeFacts| config.nodes_with(Role::Kafka).any(|it| it.name == node.name);
    let rows: Vec<Row> = situation.nodes.iter().filter(|node| is_broker(node) || node.is_lost).map(row).collect();
    let is_outdated = situation.sources.freshness == Freshness::Outdated;
    let cause = if is_outdated { OUTDATED } else { "No node has the metadata" };
    let mut text = format!("{cause}. The brokers' disks:\n\n{}\n", table(&rows, "  "));
    text += &choices(config, rebuilt, shows_details);
    let topics = |is_meant: fn(&Topic) -> bool| some_of(names_of(rebuilt, is_meant));
    if let Some(given) = &situation.sources.earlier {
        let restored = topics(|it| it.origin == Origin::Backup).unwrap_or("no topic".to_owned());
        let (path, age) = (given.path.display(), age(given.manifest.made_at));
        let _ = writeln!(text, "{path}, made {age} ago, gives the users and ACLs, and the settings of {restored}.");
    }
    if let Some(topics) = topics(|it| retention::is_unknown(&it.settings)) {
        let _ = writeln!(text, "Settings unknown, so all records are kept until you set them: {topics}.");
    }
    if let Some(topics) = topics(|it| !retention::restorable(&it.settings).is_empty()) {
        let _ = writeln!(
            text,
            "The backup's retention or compaction could soon delete records, so it waits for your word: {topics}."
        );
    }
    if let Some(topics) = topics(|it| it.is_tiered) {
        let _ = writeln!(text, "These stay in tiered storage: {topics}.");
    }
    if let Some(topics) = some_of(rebuilt.absent_tiered.iter().map(String::as_str).collect()) {
        let _ =
            writeln!(text, "Tiered and on no disk, so they are left out, and their remote segments stay: {topics}.");
    }
    if let Some(risk) = &rebuilt.risk {
        let _ = writeln!(text, "KAFKA MAY DELETE RECORDS IN TIERED STORAGE (--risk-tiered): {risk}.");
    }
    let doubtful = partitions_of(rebuilt, |it| it.is_doubtful);
    if !doubtful.is_empty() {
        text += "No broker served these any more, and they will be served again. If one is of a deleted topic, first \
                 move it out of its log directory:\n";
        text += &limited(doubtful.iter().map(|id| format!("  {}\n", partition_name(id))).collect(), shows_details);
    }
    let moving = partitions_of(rebuilt, |it| it.has_surplus);
    if !moving.is_empty() {
        let _ = writeln!(
            text,
            "On more disks than the backup says, as in a move, and all stay replicas: {}.",
            named(&moving)
        );
    }
    if let Some(topics) = topics(|it| it.stops_unclean) {
        let _ = writeln!(text, "Unclean elections are switched off, so that the fullest replica leads: {topics}.");
    }
    if situation.sources.disks.values().flatten().any(|disks| disks.strays > 0) {
        let _ = writeln!(text, "{STRAYS}.");
    }
    if let Some(release) = &draft.features_of {
        let _ =
            writeln!(text, "The cluster gets the feature levels of Kafka {release}, so no earlier release can follow.");
    }
    let empty = partitions_of(rebuilt, |it| !it.is_on_disk);
    if !empty.is_empty() {
        let _ = writeln!(text, "On no disk, so they begin empty: {}.", named(&empty));
    }
    let _ = writeln!(text, "{}", beginning(config, "starts with the new metadata", is_dynamic));
    text += match situation.sources.earlier.is_some() || is_outdated {
        true => {
            "Lost: any later change of settings, feature levels, users or ACLs; those that were deleted since return."
        }
        false => {
            "Lost: all users, ACLs, quotas and dynamic settings. With a backup from before the loss, add --from FILE."
        }
    };
    let lost = situation.nodes.iter().filter(|node| node.is_lost).filter(is_broker);
    let lost: Vec<NodeName> = lost.map(|node| node.name.clone()).collect();
    if !lost.is_empty() {
        let _ = write!(
            text,
            "\nLost too: the records and topics that only {} had. Kafka may delete them if those disks return.",
            names(&lost)
        );
    }
    if situation.sources.earlier.is_none()
        && !is_outdated
        && let Ok(manifest) = backup::manifest_of(Path::new(OF_THE_TIMER))
        && manifest.is_of(config)
        && manifest.metadata.end.is_some()
    {
        let _ = write!(text, "\nTHERE IS ONE, made {} ago: {OF_THE_TIMER}", age(manifest.made_at));
    }
    text + &warning(&situation.nodes)
}

fn names_of(rebuilt: &Rebuilt, is_meant: fn(&Topic) -> bool) -> Vec<&str> {
    let mut names: Vec<&str> = rebuilt.topics.iter().filter(|it| is_meant(it)).map(|it| it.name.as_str()).collect();
    names.sort_by_key(|name| name.starts_with("__"));
    names
}

fn partitions_of(rebuilt: &Rebuilt, is_meant: fn(&Partition) -> bool) -> Vec<PartitionId> {
    rebuilt.partitions().filter(|(_, partition)| is_meant(partition)).map(|(id, _)| id).collect()
}

/// The partitions whose copies differ: first those with a copy that is longer than the leader's, then by the distance.
fn differing(rebuilt: &Rebuilt) -> Vec<(PartitionId, &Partition)> {
    let mut all = Vec::from_iter(rebuilt.partitions().filter(|(_, partition)| partition.do_copies_differ()));
    all.sort_by_key(|(_, partition)| {
        let of_leader = partition.copies.get(&partition.fullest).map_or(0, |end| end.offset);
        let beyond = || partition.copies.values().map(|end| end.offset.saturating_sub(of_leader));
        (std::cmp::Reverse(beyond().max()), beyond().min())
    });
    all
}

/// A line for each directory that is left out, and for each partition whose copies differ.
fn choices(config: &Config, rebuilt: &Rebuilt, shows_details: bool) -> String {
    let copy = |broker, end: &LogEnd| format!("{} ({})", node_name(config, broker), partitions::extent(end));
    let leftover = |it: &Leftover| format!("  {} on {}\n", partition_name(&it.partition), copy(it.broker, &it.end));
    let choice = |(id, partition): (PartitionId, &Partition)| {
        let mut copies = Vec::from_iter(&partition.copies);
        copies.sort_by_key(|(broker, _)| **broker != partition.fullest);
        let copies = Vec::from_iter(copies.into_iter().map(|(broker, end)| copy(*broker, end)));
        format!("  {}: {}\n", partition_name(&id), copies.join(", "))
    };
    let lists: [(&str, Vec<String>); 2] = [
        (
            "Their brokers no longer served these directories, so they are left out, and stay on the disks",
            rebuilt.leftovers.iter().map(leftover).collect(),
        ),
        ("These copies differ; the first of each line leads", differing(rebuilt).into_iter().map(choice).collect()),
    ];
    let lists = lists.into_iter().filter(|(_, lines)| !lines.is_empty());
    lists.map(|(title, lines)| format!("{title}:\n{}\n", limited(lines, shows_details))).collect()
}

fn age(time: u64) -> Span {
    Span(Duration::from_secs(unix_seconds().saturating_sub(time)))
}

fn unknown(node: &NodeFacts) -> String {
    let why = if node.is_up { "ITS MACHINE IS UP, so look at its disks first" } else { "it does not respond" };
    format!("unknown: {why}")
}

fn fate(node: &NodeFacts) -> &'static str {
    if node.is_lost { "given up (--lost)" } else { "" }
}

fn beginning(config: &Config, does: &str, is_dynamic: bool) -> String {
    let this = &config.this_node().name;
    match config.quorum() {
        Role::ZooKeeper => format!("The ZooKeeper server of {this} {does}, as the only member."),
        _ if is_dynamic => format!("The controller of {this} {does}, as the only voter."),
        _ => format!("The controller of {this} {does}, and any empty ones join it."),
    }
}

/// A line about the lost nodes, if there are any.
fn warning(nodes: &[NodeFacts]) -> String {
    let lost: Vec<NodeName> = nodes.iter().filter(|node| node.is_lost).map(|node| node.name.clone()).collect();
    if lost.is_empty() {
        return String::new();
    }
    format!(
        "\nMake sure that {} cannot still be running behind a broken network: there would be two clusters.",
        names(&lost)
    )
}

pub(super) fn json_of(situation: &Situation, beginning: &Beginning, rebuilt: Option<&Rebuilt>) -> Value {
    let copy = |node: &NodeFacts| {
        let end = node.metadata.as_ref().and_then(|it| it.end);
        json!({
            "node": node.name,
            "lost": node.is_lost,
            "end_offset": end.map(|end| end.offset),
            "epoch": end.map(|end| end.epoch),
        })
    };
    let replica = |broker, end: &LogEnd| json!({ "broker": broker, "end_offset": end.offset, "epoch": end.epoch });
    let choice = |((topic, index), partition): &(PartitionId, &Partition)| {
        let replicas = Vec::from_iter(partition.copies.iter().map(|(broker, end)| replica(*broker, end)));
        json!({ "topic": topic, "partition": index, "fullest": partition.fullest, "replicas": replicas })
    };
    let leftover = |Leftover { partition: (topic, index), broker, end }: &Leftover| json!({ "topic": topic, "partition": index, "replicas": [replica(*broker, end)] });
    let topics = |rebuilt: &Rebuilt| {
        json!({
            "backup": situation.sources.earlier.as_ref().map(|given| given.path.to_string_lossy()),
            "topics": names_of(rebuilt, |_| true),
            "tiered": names_of(rebuilt, |it| it.is_tiered),
            "choices": Vec::from_iter(differing(rebuilt).iter().map(choice)),
            "leftovers": Vec::from_iter(rebuilt.leftovers.iter().map(leftover)),
            "doubtful": Vec::from_iter(partitions_of(rebuilt, |it| it.is_doubtful).iter().map(partition_name)),
            "settings_unknown": names_of(rebuilt, |it| retention::is_unknown(&it.settings)),
            "retention_held": names_of(rebuilt, |it| !retention::restorable(&it.settings).is_empty()),
        })
    };
    json!({
        "newest": beginning.seed.as_ref().map(|(node, _)| node),
        "copies": situation.nodes.iter().map(copy).collect::<Vec<_>>(),
        "rebuilt": rebuilt.map(topics),
    })
}
