//! The first half of `kafka-node recover`: shows what is left of a lost quorum, asks, and lets `restore` bring it back.
//!
//! Effects: stdout and the terminal, the journal; through `restore`, this node's member and the other nodes.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use crate::checks::preflight::is_member_empty;
use crate::cli::Exit;
use crate::cli::common::{Row, confirm, log_change, print, print_remark, table, user_and_node};
use crate::config::Config;
use crate::examination::plan_here;
use crate::machine::background::block_on;
use crate::machine::clock::unix_seconds;
use crate::machine::deadline::Deadline;
use crate::model::{NodeName, Priority, Role};
use crate::recovery::copies::LogEnd;
use crate::restore::bring_up::{self, Setback};
use crate::restore::copy::{self, Files};
use crate::restore::installation::{ORDER_VERSION, Order};
use crate::restore::quorum::{NodeFacts, Refusal, Seed, Verdict, decide, names};
use crate::restore::survey::{self, Lack};
use crate::restore::{backup, order, seed};

use super::{RecoverArgs, give_up};

const UNCHANGED: &str = "nothing was changed";
const AGAIN: &str = "then run the same command again";
const HINT_LIMIT: Duration = Duration::from_secs(5);

/// What the nodes show at one moment.
struct Situation {
    nodes: Vec<NodeFacts>,
    /// The newest copy of this node.
    files: Files,
    backups: Vec<(PathBuf, backup::Manifest)>,
    verdict: Result<Verdict, Refusal>,
}

/// Returns whether the quorum was gone and is back. The error ends the command.
pub(super) async fn bring_back(
    config: &Config,
    args: &RecoverArgs,
    lost: &[NodeName],
    fields: &mut Value,
) -> Result<bool, Exit> {
    // Only an operator who names what he has lost or found gets another quorum.
    let is_asked_for = !lost.is_empty() || !args.from.is_empty();
    if !is_asked_for || !survey::has_own_quorum(config) {
        return Ok(false);
    }
    if survey::has_quorum(config).await {
        if !args.from.is_empty() {
            let text = "there is a quorum, so --from is not used. If its metadata is older, stop kafka-node on the \
                        controllers' nodes, and name all but this one with --lost";
            print_remark(Priority::Warning, text);
        }
        // An interrupted command continues here, perhaps while the broker still starts.
        let has_shrunk = matches!(survey::lack(&config.with_members(None)).await, Some(Lack::Missing(_)));
        return if has_shrunk && !args.dry_run { await_brokers(config, args, fields).await } else { Ok(false) };
    }
    // The supervisor may be in the middle of an earlier order, so the disks would mislead.
    let awaits = match order::read(config) {
        Some(_) => Vec::new(),
        None => match plan_and_order(config, args, lost, fields).await? {
            Next::Partitions => return Ok(false),
            Next::Start { awaits } => awaits,
        },
    };
    if args.dry_run {
        show(args, "the quorum member of this node only has to start");
        return Err(Exit::Yes);
    }
    bring_up::start(config).map_err(|why| give_up(Exit::TryLater, &format!("{why}, {AGAIN}"), fields))?;
    show(args, "waiting for the quorum");
    let late = |why: String, fields: &mut Value| give_up(Exit::TryLater, &format!("{why}; {AGAIN}"), fields);
    match bring_up::installation(config).await {
        Ok(()) => {}
        Err(Setback::Dropped(why)) => return Err(refuse(&format!("kafka-node has dropped the order: {why}"), fields)),
        Err(Setback::Late(why)) => return Err(late(why, fields)),
    }
    if !awaits.is_empty() {
        let text = format!("the newest copy is in place, but {}", Refusal::NeedsMachines(awaits));
        return Err(give_up(Exit::TryLater, &text, fields));
    }
    bring_up::quorum(config).await.map_err(|why| late(why, fields))?;
    await_brokers(config, args, fields).await
}

enum Next {
    /// There is a quorum, or may be.
    Partitions,
    /// This node's member starts or restarts. A static quorum also `awaits` these nodes.
    Start { awaits: Vec<NodeName> },
}

async fn plan_and_order(
    config: &Config,
    args: &RecoverArgs,
    lost: &[NodeName],
    fields: &mut Value,
) -> Result<Next, Exit> {
    let situation = look(config, args, lost).await.map_err(|why| refuse(&why, fields))?;
    let seed = match &situation.verdict {
        Ok(Verdict::Works) => return Ok(Next::Partitions),
        Ok(Verdict::Start) => return Ok(Next::Start { awaits: Vec::new() }),
        // An election needs only the brokers.
        Err(Refusal::MajorityLeft(_)) if survey::is_hidden(config).await => return Ok(Next::Partitions),
        Ok(Verdict::Rebuild(seed)) => seed,
        Err(Refusal::Unread(nodes)) => return Err(refuse(&how_to_fetch(args, nodes), fields)),
        Err(refusal @ Refusal::MajorityLeft(_)) => {
            return Err(give_up(Exit::Unavailable, &format!("{UNCHANGED}: {refusal}"), fields));
        }
        Err(refusal) => return Err(refuse(&refusal.to_string(), fields)),
    };
    fields["quorum"] = json_of(&situation.nodes, seed);
    show(args, &describe(config, &situation.nodes, seed));
    if args.dry_run {
        return Err(Exit::Yes);
    }
    if !args.yes {
        confirm("Bring back the quorum from this copy?", UNCHANGED)?;
    }
    give_order(config, args, lost, &situation, seed).await.map_err(|why| refuse(&why, fields))?;
    Ok(Next::Start { awaits: seed.awaits.clone() })
}

fn refuse(why: &str, fields: &mut Value) -> Exit {
    give_up(Exit::No, &format!("{UNCHANGED}: {why}"), fields)
}

async fn await_brokers(config: &Config, args: &RecoverArgs, fields: &mut Value) -> Result<bool, Exit> {
    show(args, "the quorum is back; waiting for the brokers");
    let waited = bring_up::brokers(config, |status| show(args, status)).await;
    waited.map(|()| true).map_err(|why| give_up(Exit::TryLater, &format!("{why}; {AGAIN}"), fields))
}

async fn look(config: &Config, args: &RecoverArgs, lost: &[NodeName]) -> Result<Situation, String> {
    let backups = survey::current_backups(config, &args.from)?;
    let mut nodes = survey::nodes(config, lost).await;
    let (own, files) = copy::of_node(config)?;
    let name = &config.this_node().name;
    for node in &mut nodes {
        let of_backup = backups.iter().find(|(_, it)| it.node == node.name).map(|(_, it)| it.metadata.clone());
        if node.is_lost && of_backup.is_some() {
            return Err(format!(
                "--lost gives up {0}, but --from has a backup of {0}: leave out one of them",
                node.name
            ));
        }
        node.metadata = if node.name == *name { Some(own.clone()) } else { of_backup };
    }
    let this = nodes.iter().find(|node| node.name == *name).ok_or("this node has no [[node]]")?;
    let verdict = decide(config.quorum(), this, &nodes);
    Ok(Situation { nodes, files, backups, verdict })
}

async fn give_order(
    config: &Config,
    args: &RecoverArgs,
    lost: &[NodeName],
    shown: &Situation,
    seed: &Seed,
) -> Result<(), String> {
    let this = &config.this_node().name;
    let plan = plan_here(config.clone()).map_err(|finding| finding.text)?;
    seed::require_known_release(&plan)?;
    let files = match shown.backups.iter().find(|(_, it)| it.node == seed.node && seed.node != *this) {
        Some((path, _)) => backup::metadata_of(path)?,
        None => shown.files.clone(),
    };
    show(args, "checking that the installed release can read the new metadata");
    let prepared = seed::prepare(&plan, seed, files)?;
    // A node may have returned while the question was open.
    let now = look(config, args, lost).await?;
    if now.verdict != shown.verdict || survey::has_quorum(config).await {
        return Err("the cluster has changed meanwhile; run the same command again".to_owned());
    }
    let own = now.nodes.into_iter().find(|node| node.name == *this).and_then(|node| node.metadata);
    let order = Order {
        version: ORDER_VERSION,
        made_at: unix_seconds(),
        member: config.quorum(),
        lost: lost.to_vec(),
        before: own.and_then(|metadata| metadata.member_end),
        after: prepared.copy.end,
        directory: prepared.directory.map(|id| id.to_string()),
    };
    order::give(config, &order, &prepared.copy.files)?;
    let by = user_and_node(config);
    let copy = extent(order.member, seed.end);
    log_change(&format!("kafka-node recover by {by} begins a new quorum with the metadata of {} {copy}", seed.node));
    Ok(())
}

fn show(args: &RecoverArgs, text: &str) {
    if !args.json {
        print(text);
    }
}

/// How far a copy of the metadata goes.
pub(in crate::cli) fn extent(quorum: Role, end: LogEnd) -> String {
    match quorum {
        Role::ZooKeeper => format!("up to zxid {:#x}", (i64::from(end.epoch) << 32) + end.offset),
        Role::Controller | Role::Kafka => format!("up to offset {}, epoch {}", end.offset, end.epoch),
    }
}

fn describe(config: &Config, nodes: &[NodeFacts], seed: &Seed) -> String {
    let role = config.quorum();
    let this = &config.this_node().name;
    let row = |node: &NodeFacts| -> Row {
        let has = match node.metadata.as_ref().map(|it| it.end) {
            Some(Some(end)) => extent(role, end),
            Some(None) => "empty".to_owned(),
            None if node.has_empty_member() => "empty".to_owned(),
            None if node.is_up => "unknown: ITS MACHINE IS UP, so look at its disks first".to_owned(),
            None => "unknown: it does not respond".to_owned(),
        };
        let fate = match node {
            _ if node.name == seed.node => "the newest copy",
            NodeFacts { is_lost: true, .. } => "given up (--lost)",
            _ => "",
        };
        vec![node.name.to_string(), has, fate.to_owned()]
    };
    let with_metadata = nodes.iter().filter(|node| node.voter.is_some() || node.has_broker_copy);
    let rows: Vec<Row> = with_metadata.map(row).collect();
    let mut text = format!("The quorum is lost. Its metadata:\n\n{}\n", table(&rows, "  "));
    let _ = match role {
        Role::ZooKeeper => writeln!(text, "The ZooKeeper server of {this} restarts as the only member."),
        _ if seed.is_dynamic => writeln!(text, "The controller of {this} restarts with that copy, as the only voter."),
        _ => writeln!(text, "The controller of {this} restarts with that copy, and any empty ones join it."),
    };
    if role == Role::Controller && !is_member_empty(config, role) {
        let _ = writeln!(text, "Its former log is kept in {}.", config.paths.state_dir.join("kept").display());
    }
    text += "Lost: any later change of topics, settings, users or ACLs.";
    let lost: Vec<NodeName> = nodes.iter().filter(|node| node.is_lost).map(|node| node.name.clone()).collect();
    if !lost.is_empty() {
        let _ = write!(
            text,
            "\nMake sure that {} cannot still be running behind a broken network: there would be two clusters.",
            names(&lost)
        );
    }
    text
}

fn json_of(nodes: &[NodeFacts], seed: &Seed) -> Value {
    let copy = |node: &NodeFacts| {
        let end = node.metadata.as_ref().and_then(|it| it.end);
        json!({
            "node": node.name,
            "lost": node.is_lost,
            "end_offset": end.map(|end| end.offset),
            "epoch": end.map(|end| end.epoch),
        })
    };
    json!({ "newest": seed.node, "copies": nodes.iter().map(copy).collect::<Vec<_>>() })
}

fn how_to_fetch(args: &RecoverArgs, nodes: &[NodeName]) -> String {
    let mut text = format!("{}. Fetch their copies, and pass them on:\n  umask 077\n", Refusal::Unread(nodes.to_vec()));
    let mut command = "kafka-node recover".to_owned();
    command.extend(args.lost.iter().map(|name| format!(" --lost {}", quoted(name))));
    command.extend(args.from.iter().map(|path| format!(" --from {}", quoted(&path.to_string_lossy()))));
    for node in nodes {
        let _ = writeln!(text, "  ssh {node} sudo kafka-node backup - > {node}.tar");
        let _ = write!(command, " --from {node}.tar");
    }
    format!("{text}  {command}\nFor a node whose data is gone, add --lost NODE instead.")
}

fn quoted(word: &str) -> String {
    match word.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

pub(super) fn next_steps(config: &Config, lost: &[NodeName]) -> String {
    let files = config.with_members(None);
    let role = config.quorum();
    let mut text = String::new();
    if !lost.is_empty() {
        let how = "the same names and files on empty disks, kafka-node setup, systemctl start kafka-node";
        let _ = writeln!(text, "\nReplace {}: {how}.", names(lost));
    }
    let has_shrunk = role == Role::ZooKeeper || config.is_dynamic(role);
    if has_shrunk && files.nodes_with(role).count() > 1 {
        text +=
            "kafka-node apply then gives the other members their votes. Until then the quorum depends on this node.\n";
    }
    let broker = config.nodes_with(Role::Kafka).find(|node| !lost.contains(&node.name));
    let is_short_of_brokers = config.nodes_with(Role::Kafka).any(|node| lost.contains(&node.name));
    if is_short_of_brokers && let Some(listener) = broker.and_then(|node| node.client_listener()) {
        let login = if listener.protocol == "PLAINTEXT" { "" } else { " --command-config ADMIN.properties" };
        let _ = write!(
            text,
            "\nBelow min.insync.replicas, a partition accepts no writes with acks=all, and may hide its last records; \
             consumer groups and\ntransactions stand still. To continue with a single copy until the new brokers are in \
             sync:\n  {}/bin/kafka-configs.sh --bootstrap-server {}{login} --alter --entity-type brokers --entity-default \
             --add-config min.insync.replicas=1\nand the same with --topic NAME for each topic with a value of its own, such \
             as __transaction_state. Undo that afterwards.",
            config.kafka.home.display(),
            listener.advertised
        );
    }
    text
}

/// The line of `kafka-node why` on a node without a quorum, if the members that show data are no majority. Blocks.
pub(in crate::cli) fn hint(config: Config) -> Option<String> {
    let role = config.quorum();
    // The members of a new cluster are missing too.
    if !survey::has_own_quorum(&config) || !config.this_node().roles.has(role) || is_member_empty(&config, role) {
        return None;
    }
    Some(match block_on(Deadline::after(HINT_LIMIT), async move || survey::lack(&config).await)?? {
        Lack::Missing(nodes) => {
            let options: String = nodes.iter().map(|name| format!(" --lost {name}")).collect();
            format!("  help: only if the data of {} is gone: kafka-node recover{options}\n", names(&nodes))
        }
        Lack::Emptied => {
            "  help: a controller has lost its data. If most have, waiting does not help: stop kafka-node on \
                          their nodes, and name them in kafka-node recover --lost NODE\n"
                .to_owned()
        }
    })
}
