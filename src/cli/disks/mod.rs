//! `kafka-node disks`: prints the disks of all nodes and the topics that fill them, as `diagnosis::usage` has read them.
//!
//! Effects: through `diagnosis::usage`, reads the cluster and the disks; stdout.

mod rescue;

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::config::Config;
use crate::diagnosis::usage::advice::{Advice, Limit};
use crate::diagnosis::usage::nodes::Disk;
use crate::diagnosis::usage::topics::{POLICY, RETENTION_BYTES, RETENTION_MS, TopicUse, growing};
use crate::diagnosis::usage::{self, Usage};
use crate::machine::programs::quoted;
use crate::model::{Code, MIB, Priority, Reserve, Shortage, Span, size};

use super::Exit;
use super::common::{Row, fail, print, print_remark, table};

/// The rows of each ranking in the text.
const SHOWN: usize = 10;
const UNKNOWN: &str = "?";

#[derive(Clone, Debug, Args)]
pub(super) struct DisksArgs {
    /// Print JSON, with all topics
    #[arg(long)]
    json: bool,
    #[command(subcommand)]
    command: Option<DisksCommand>,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum DisksCommand {
    /// Release the reserve of this node's full disks, so that its broker can start
    ///
    /// Run it as root on each full node. It asks for confirmation, and deletes no record. All producers of the cluster
    /// are slowed until there is room, even if [disks] brake is false. Then shorten a retention, or add a disk.
    #[command(after_help = "\
Exit codes:
  0   released
  1   no disk is full, not permitted, or failed
  2   no terminal to ask for confirmation, and no --yes
  69  the producers could not be slowed")]
    Rescue {
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

pub(super) fn disks(config: &Config, args: &DisksArgs) -> Exit {
    match args.command {
        None => show(config, args.json),
        Some(DisksCommand::Rescue { .. }) if args.json => fail(Exit::Usage, "error: disks rescue prints no JSON"),
        Some(DisksCommand::Rescue { yes }) => rescue::rescue(config, yes),
    }
}

fn show(config: &Config, json: bool) -> Exit {
    let usage = usage::read(config);
    if json {
        print(&format!("{:#}", as_json(config, &usage)));
    } else {
        usage.unread.iter().for_each(|it| print_remark(Priority::Warning, &printable(&format!("cannot read {it}"))));
        print(&as_text(config, &usage));
    }
    let knows_nothing = usage.topics.is_empty() && usage.nodes.iter().all(|node| node.disks.is_empty());
    if knows_nothing { Exit::Unavailable } else { Exit::Yes }
}

fn as_json(config: &Config, usage: &Usage) -> Value {
    let topics = usage.topics.iter().map(|topic| {
        json!({
            "name": topic.name,
            "bytes": topic.bytes,
            "bytes_per_second": topic.growth,
            "retention_ms": topic.number(RETENTION_MS),
            "retention_bytes": topic.number(RETENTION_BYTES),
            "cleanup_policy": topic.settings.get(POLICY),
        })
    });
    json!({
        "plain": usage.not_taken_over.is_some(),
        "nodes": usage.nodes,
        "brake": usage.brake,
        "topics": Vec::from_iter(topics),
        "foreign": Vec::from_iter(usage.foreign.iter().map(|(path, bytes)| json!({ "path": path, "bytes": bytes }))),
        "unread": usage.unread,
        "advice": usage.advice.as_ref().map(|it| json!({ "text": sentences(it).join(" "), "command": command(config, usage) })),
    })
}

fn as_text(config: &Config, usage: &Usage) -> String {
    let disks = usage.nodes.iter().flat_map(|node| match node.disks.is_empty() {
        true => vec![vec![node.name.clone(), UNKNOWN.to_owned()]],
        false => node.disks.iter().map(|disk| disk_row(&node.name, disk)).collect(),
    });
    let ranking = |title, topics: Vec<&TopicUse>| {
        let heads = [title, "SIZE", "GROWTH", "RETENTION.MS", "RETENTION.BYTES", "CLEANUP.POLICY"];
        first_rows(&heads, topics.into_iter().map(topic_row).collect())
    };
    let foreign = usage.foreign.iter().map(|(path, bytes)| vec![path.clone(), amount(*bytes)]);
    let command = command(config, usage).map(|command| format!("  {command}"));
    let sections = [
        section(&["NODE", "DISK", "SIZE", "FREE", "FREE INODES", "FULL IN", "RESERVE", "TOPICS", "OTHER"], disks),
        ranking("LARGEST TOPICS", usage.topics.iter().collect()),
        ranking("FASTEST GROWING", growing(&usage.topics)),
        first_rows(&["FOREIGN FILES ON THIS NODE", "SIZE"], foreign.collect()),
        lines(shortages(usage)),
        lines(usage.advice.iter().flat_map(sentences).chain(command)),
        lines(usage.not_taken_over.iter().map(|remark| remark.message().to_string())),
    ];
    Vec::from_iter(sections.into_iter().filter(|it| !it.is_empty())).join("\n")
}

fn disk_row(node: &str, disk: &Disk) -> Row {
    let reserve = disk.reserve.map(|reserve| match reserve {
        Reserve::Missing => "none".to_owned(),
        Reserve::Kept(bytes) => amount(bytes),
        Reserve::Released(_) => "released".to_owned(),
    });
    vec![
        node.to_owned(),
        or_unknown(disk.paths.first().cloned()),
        amount(disk.size),
        format!("{} ({} %)", amount(disk.free), disk.free_percent()),
        disk.free_inodes_percent.map_or("-".to_owned(), |percent| format!("{percent} %")),
        disk.seconds_left.map_or("-".to_owned(), |seconds| Span(Duration::from_secs(seconds)).to_string()),
        or_unknown(reserve),
        or_unknown(disk.topic_bytes.map(amount)),
        or_unknown(disk.other_bytes.map(amount)),
    ]
}

fn topic_row(topic: &TopicUse) -> Row {
    let limit = |key, show: fn(u64) -> String| {
        or_unknown(topic.number(key).map(|value| u64::try_from(value).map_or("unlimited".to_owned(), show)))
    };
    vec![
        topic.name.clone(),
        amount(topic.bytes),
        or_unknown(topic.growth.map(|bytes| format!("{}/s", amount(bytes)))),
        limit(RETENTION_MS, age),
        limit(RETENTION_BYTES, amount),
        or_unknown(topic.settings.get(POLICY).cloned()),
    ]
}

/// The brake is named once. The advice takes the place of the remedies, which lead to this command.
fn shortages(usage: &Usage) -> Vec<String> {
    let mut lines = Vec::new();
    let mut brake = usage.brake.map(|quota| format!("each producer may send {}/s to each broker", amount(quota)));
    for node in &usage.nodes {
        for Shortage { code, text, .. } in &node.shortages {
            match code {
                Code::BrakeOn => brake = Some(text.clone()),
                _ => lines.push(format!("{code}: {}: {text}", node.name)),
            }
        }
    }
    lines.extend(brake.map(|text| format!("{}: {text}", Code::BrakeOn)));
    lines
}

fn sentences(advice: &Advice) -> [String; 2] {
    const DELETES: &str = "To make room, add a disk, or run this command. It PERMANENTLY DELETES";
    let fills = |topic, but| format!("The topic {topic} fills the disks most, but {but}.");
    let (first, second) = match advice {
        Advice::Shorten { topic, limit: Limit::Bytes(bytes) } => (
            format!("{DELETES} the oldest records of {topic}, down to {} a partition.", amount(*bytes)),
            "Choose a higher limit if that frees enough. Run it once: by default, Kafka takes up to 6 minutes to apply it.",
        ),
        Advice::Shorten { topic, limit: Limit::Age { retention_ms, .. } } => (
            format!("{DELETES} NEARLY ALL records of {topic}: those older than {}.", age(*retention_ms)),
            "Kafka deletes only whole segments, and takes up to 12 minutes. Afterwards restore both settings: a short \
             segment.ms with a long retention makes too many files.",
        ),
        Advice::Inodes => (
            "The disks have space, but run out of inodes.".to_owned(),
            "du --inodes -x shows where the files are. Do not delete files of Kafka or ZooKeeper.",
        ),
        Advice::Compacted(topic) => (
            fills(topic, "its cleanup.policy ignores the retention"),
            "Add a disk, or shorten the retention of another topic. kafka-node why reports a failed log cleaner.",
        ),
        Advice::Internal(topic) => {
            (fills(topic, "it is internal"), "Add a disk, or shorten the retention of another topic.")
        }
        Advice::Tiered(topic) => (
            fills(topic, "it uses tiered storage"),
            "Check that its uploads work, and lower local.retention.ms or local.retention.bytes.",
        ),
        Advice::OtherFiles => (
            "Other files fill the short disks more than the topics do.".to_owned(),
            "Find them with du -x on those nodes. Do not delete files of Kafka or ZooKeeper.",
        ),
        Advice::Unknown => (
            "No broker reports the retention of the topics on the short disks.".to_owned(),
            "If a broker does not start because its disk is full, run on its node: kafka-node disks rescue",
        ),
    };
    [first, second.to_owned()]
}

fn command(config: &Config, usage: &Usage) -> Option<String> {
    let Some(Advice::Shorten { topic, limit }) = &usage.advice else { return None };
    let tool = quoted(&config.kafka.home.join("bin/kafka-configs.sh").to_string_lossy());
    let listener = config.own_or_first_broker().and_then(|node| node.client_listener());
    let login = match listener.is_some_and(|it| it.protocol != "PLAINTEXT") {
        true => " --command-config admin.properties  # the file with an administrator's login",
        false => "",
    };
    Some(format!(
        "{tool} --bootstrap-server {} --alter --topic {} --add-config {}{login}",
        quoted(usage.bootstrap.as_ref()?),
        quoted(topic),
        limit.settings()
    ))
}

fn first_rows(heads: &[&str], rows: Vec<Row>) -> String {
    let more = rows.len().saturating_sub(SHOWN);
    let text = section(heads, rows.into_iter().take(SHOWN));
    if more > 0 { format!("{text}and {more} more; --json has all\n") } else { text }
}

/// A table; empty without rows.
fn section(heads: &[&str], rows: impl Iterator<Item = Row>) -> String {
    let mut all: Vec<Row> = vec![heads.iter().map(|head| (*head).to_owned()).collect()];
    all.extend(rows.map(|row| row.iter().map(|cell| printable(cell)).collect::<Row>()));
    if all.len() > 1 { table(&all, "") } else { String::new() }
}

fn lines(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().map(|line| printable(&line) + "\n").collect()
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

fn or_unknown(text: Option<String>) -> String {
    text.unwrap_or_else(|| UNKNOWN.to_owned())
}

fn amount(bytes: u64) -> String {
    if bytes < 4 * MIB { format!("{} kB", bytes.div_ceil(1024)) } else { size(bytes) }
}

fn age(milliseconds: u64) -> String {
    Span(Duration::from_millis(milliseconds)).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ranking_that_is_cut_says_so() {
        let text = |count| first_rows(&["TOPIC"], vec![vec!["orders".to_owned()]; count]);
        assert!(text(SHOWN).ends_with("orders\n"));
        assert!(text(SHOWN + 2).ends_with("orders\nand 2 more; --json has all\n"));
    }
}
