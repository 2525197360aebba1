//! `kafka-node status --cluster`: prints the state of all configured nodes, the maintenance lock and the rolling
//! restart, as `diagnosis::cluster` has read and judged them.
//!
//! Effects: queries the cluster; stdout and stderr.

use std::time::Duration;

use tokio::time::timeout;

use crate::assessment::{Assessment, Level, NodeState, PartitionCount, Subject, Warning, assess, shortages};
use crate::cluster::documents::fingerprint::is_same_configuration;
use crate::cluster::safety::plain::Supervision;
use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::config::{Config, Node};
use crate::diagnosis::Obstacle;
use crate::diagnosis::cluster::{ClusterStatus, UNREAD, read_as, state};
use crate::diagnosis::stall::{self, Scope};
use crate::diagnosis::supervision;
use crate::diagnosis::warning_of;
use crate::machine::background::spawn_blocking;
use crate::model::{Code, NodeFacts, Role, Span};
use crate::report::ask;

use super::common::{Row, table, with_store};
use super::display::colour::Colours;
use super::display::repeat::{Reading, wait, watch};
use super::status::StatusArgs;
use super::{Exit, SourceArgs, cluster_resources, reload_running};

const NO_CLUSTER_HELP: &str = "\n  help: to start a node: systemctl start kafka-node; during a takeover: kafka-node takeover; if it runs already: kafka-node why";
const NO_PLAIN_CLUSTER_HELP: &str = "\n  help: check the services of Kafka, and the addresses in the configuration";
/// The first columns of the table need no supervisor.
const PLAIN_COLUMNS: usize = 5;
/// A longer reason for a node's state stands below the table.
const LONGEST_IN_TABLE: usize = 70;
/// What has a line or a column of its own.
const SHOWN_ELSEWHERE: [Code; 8] = [
    Code::ClusterStop,
    Code::ConfigurationsDiffer,
    Code::DocumentDamaged,
    Code::LockHeld,
    Code::NotTakenOver,
    Code::ResumeAwaited,
    Code::Unread,
    Code::WatchdogOff,
];
/// A supervisor that hangs must not delay the view of the others.
const OWN_REPORT_LIMIT: Duration = Duration::from_secs(1);
const HAS_LEFT: &str = "has left: its [[node]] can be deleted";

pub(super) fn show(mut config: Config, source: &SourceArgs, args: StatusArgs) -> Exit {
    let mut next = || {
        let reading = reading(&config, args);
        // A restart or a migration changes the addresses and the store.
        if let Some(changed) = (args.watch || args.wait.is_some()).then(|| reload_running(source)).flatten() {
            config = changed;
        }
        reading
    };
    match args.wait {
        Some(limit) => wait(limit, next).print(),
        None if args.watch => watch(args.json, next),
        None => next().print(),
    }
}

fn reading(config: &Config, args: StatusArgs) -> Reading {
    let (mut output, mut errors, mut obstacles) = (String::new(), Vec::new(), None);
    let supervision = supervision::find(config);
    let config = &match supervision {
        Supervision::KafkaNode => config.clone(),
        Supervision::Plain => config.without_loopback_login(),
    };
    let scope = if supervision == Supervision::Plain { Scope::Kafka } else { Scope::All };
    let exit = with_store(config, async |store| {
        // A command that repeats would load the brokers.
        let is_thorough = !args.json && !args.watch && args.wait.is_none();
        let stalls = async { if is_thorough { stall::find(config, scope).await } else { Vec::new() } };
        let (mut status, found) =
            tokio::join!(read_as(config, store, supervision, args.json || args.resources, CLUSTER_TIMEOUT), stalls);
        let runtime_dir = config.paths.runtime_dir.clone();
        let own_report = timeout(OWN_REPORT_LIMIT, spawn_blocking(move || ask::status(&runtime_dir).ok())).await;
        status.own_report = own_report.ok().and_then(Result::ok).flatten();
        let mut seen = status.observation();
        if !lacks_partitions(&status) {
            seen.warnings.extend(found.iter().map(warning_of));
        }
        let assessment = assess(&seen);
        output = match (args.json, args.watch) {
            (true, true) => status.json().to_string(),
            (true, false) => format!("{:#}", status.json()),
            (false, _) => text(&status, &assessment, Colours::of_stdout()),
        };
        if args.resources && !args.json {
            output = format!("{}\n\n{}", output.trim_end(), cluster_resources::text(&status, Colours::of_stdout()));
        }
        errors.extend(status.view.unread.iter().map(|it| format!("{UNREAD}: {it}")));
        if let Some(last) = errors.last_mut().filter(|_| status.is_unreachable()) {
            last.push_str(if status.is_plain() { NO_PLAIN_CLUSTER_HELP } else { NO_CLUSTER_HELP });
        }
        let found = obstacles.insert(status.obstacles(&assessment));
        match found.is_empty() {
            _ if status.is_unreachable() => Exit::Unavailable,
            true => Exit::Yes,
            false => Exit::No,
        }
    });
    Reading { exit, output, errors, obstacles: obstacles.unwrap_or_else(|| vec![Obstacle::new("", UNREAD)]) }
}

fn text(status: &ClusterStatus<'_>, assessment: &Assessment, colours: Colours) -> String {
    let mut rows: Vec<Row> = vec![
        [
            "NODE",
            &status.config.quorum().as_str().to_uppercase(),
            "BROKER",
            "LEADERS",
            "OUT OF SYNC",
            "VERSION",
            "CONFIG",
            "FOR",
            "STATE",
            "KAFKA",
            "DISK USED",
        ]
        .map(str::to_owned)
        .to_vec(),
    ];
    rows.extend(status.config.nodes.iter().map(|node| colours.row(row(status, assessment, node))));
    if status.is_wholly_plain() {
        rows.iter_mut().for_each(|row| row.truncate(PLAIN_COLUMNS));
    }
    let mut text = table(&rows, "");
    let PartitionCount { all, under_replicated, offline, .. } = status.partitions;
    text.push_str(&match lacks_partitions(status) {
        true => "\npartitions: unknown\n".to_owned(),
        false => format!("\npartitions: {all}, {under_replicated} under-replicated, {offline} offline\n"),
    });
    if status.config.ensemble.is_external {
        let servers = status.view.members.iter().map(|member| format!("{} {}", member.node, state(member.state)));
        let servers = servers.collect::<Vec<_>>().join(", ");
        text.push_str(&format!(
                "external ZooKeeper servers: {servers} (\"no response\" can also mean that a server does not allow the command srvr)\n"
            ));
    }
    text.extend(status.not_taken_over().map(|remark| format!("{}\n", remark.message())));
    if status.is_wholly_plain() {
        return text + &warning_lines(status, assessment);
    }
    text.push_str(&match &status.lock {
        Ok(lock) if lock.holders.is_empty() => "maintenance lock: free\n".to_owned(),
        Ok(lock) => lock.holders.iter().map(|holder| format!("maintenance lock: {holder}\n")).collect(),
        Err(error) => format!("maintenance lock: {}\n", first_unread(status, error)),
    });
    match &status.roll {
        Ok(Some(roll)) if !roll.is_over() => {
            text.push_str(&format!("rolling restart: {}\n", roll.labelled_lines(&status.now)));
        }
        Ok(_) => text.push_str("rolling restart: none\n"),
        Err(error) => text.push_str(&format!("rolling restart: {}\n", unread(status, error))),
    }
    text.extend(watchdog(status).iter().map(|line| format!("watchdog: {line}\n")));
    match status.upgrade() {
        Ok(Some(lines)) => text.push_str(&format!("{}\n", lines.join("\n  "))),
        Ok(None) => {}
        Err(error) => text.push_str(&format!("upgrade: {}\n", unread(status, error))),
    }
    let roll = status.roll.as_ref().ok().and_then(Option::as_ref);
    text.extend(status.change(roll).map(|change| format!("{}\n", change.lines(roll, &status.now).join("\n  "))));
    text.extend(status.apply.as_ref().err().map(|error| format!("apply: {}\n", unread(status, error))));
    let pending = status.config.nodes.iter().filter_map(|node| Some((node, status.presence(node)?.facts.pending()?)));
    text.extend(pending.map(|(node, what)| format!("pending: {} {what} (kafka-node apply)\n", node.name)));
    text.push_str(&warning_lines(status, assessment));
    if let Some(order) = &status.view.cluster_stop {
        text.push_str(&format!("all nodes are stopping: {order}\n"));
    }
    if status.view.all_power_off {
        text.push_str("a power-off skips the safety check, because all machines were powering off\n");
    }
    text.extend(status.view.damaged.iter().map(|damage| format!("damaged: {damage}\n")));
    text
}

/// The warnings that the table and the other lines do not show. What could not be read goes to stderr.
fn warning_lines(status: &ClusterStatus<'_>, assessment: &Assessment) -> String {
    // The help of the others is only to run why. If nothing responds, stderr has the help.
    let has_own_help = |it: &Warning| {
        !it.remedy.is_empty() && (it.service.is_some() || (it.code == Code::NodesAbsent && !status.is_unreachable()))
    };
    let is_missing = |it: &&Warning| match it.subject {
        Subject::State => !fits_into_table(it) || has_own_help(it),
        Subject::Partitions => it.level == Level::Critical,
        Subject::Other => !SHOWN_ELSEWHERE.contains(&it.code),
    };
    let mut text = String::new();
    for (it, help) in Assessment::with_help(&Vec::from_iter(assessment.warnings.iter().filter(is_missing))) {
        text.push_str(&format!("{}: {}: {}\n", it.code, it.place(), it.text));
        text.extend(help.map(|help| format!("  help: {help}\n")));
    }
    text
}

fn fits_into_table(warning: &Warning) -> bool {
    warning.subject == Subject::State && warning.text.len() <= LONGEST_IN_TABLE
}

/// The state of `node`, with its short reasons.
fn state_of(assessment: &Assessment, node: &Node) -> String {
    let verdict = assessment.node(node.name.as_str()).cloned().unwrap_or_default();
    let reasons = assessment.of_node(&verdict.name).filter(|it| fits_into_table(it)).map(|it| it.text.as_str());
    let reasons = Vec::from_iter(reasons).join("; ");
    match verdict.state {
        NodeState::Serving => "not run by kafka-node".to_owned(),
        NodeState::Unknown if verdict.age_seconds > 0 => {
            format!("unknown: healthy {} ago", Span(Duration::from_secs(verdict.age_seconds)))
        }
        NodeState::Unknown => "cannot be read".to_owned(),
        state if reasons.is_empty() || state == NodeState::Stopped => state.as_str().to_owned(),
        state => format!("{}: {reasons}", state.as_str()),
    }
}

/// Whether there are no partitions only because they could not be read.
fn lacks_partitions(status: &ClusterStatus<'_>) -> bool {
    !status.view.unread.is_empty() && status.view.topics.iter().all(|topic| topic.partitions.is_empty())
}

/// As [`first_unread`], for the documents after the maintenance lock. They do not repeat its cause.
fn unread(status: &ClusterStatus<'_>, cause: impl ToString) -> String {
    let is_repeated = status.lock.as_ref().is_err_and(|error| error.to_string() == cause.to_string());
    if is_repeated { "cannot be read".to_owned() } else { first_unread(status, cause) }
}

/// Says that a document cannot be read. It leaves out a cause that the errors below the table explain.
fn first_unread(status: &ClusterStatus<'_>, cause: impl ToString) -> String {
    let cause = cause.to_string();
    let is_explained = status.view.unread.iter().any(|error| status.is_unreachable() || error.contains(&cause));
    if is_explained { "cannot be read".to_owned() } else { format!("cannot be read: {cause}") }
}

/// The switch of the cluster, the nodes that ignore it, and the switches of single nodes.
fn watchdog(status: &ClusterStatus<'_>) -> Vec<String> {
    let online = || status.online_nodes.iter().flatten().flatten();
    let mut lines = match &status.watchdog {
        Ok(Some(off)) => vec![off.describe("")],
        Ok(None) => Vec::new(),
        Err(error) => vec![unread(status, error)],
    };
    lines.extend(online().filter_map(|it| Some(it.watchdog_off.as_ref()?.describe(it.node.as_str()))));
    if lines.is_empty() {
        lines.push("on".to_owned());
    }
    if !status.actions_off.is_empty() {
        let names = Vec::from_iter(status.actions_off.iter().map(|it| it.action.escape_debug().to_string())).join(", ");
        lines.push(format!("only reporting on all nodes: {names}; see kafka-node actions"));
    }
    lines
}

fn row(status: &ClusterStatus<'_>, assessment: &Assessment, node: &Node) -> Row {
    if status.view.left.contains(&node.name) {
        return [node.name.as_str(), "-", "-", "-", "-", "-", "-", "-", HAS_LEFT, "-", "-"].map(str::to_owned).to_vec();
    }
    let member = status.member(node).map_or("-", state).to_owned();
    let broker = match (node.roles.has(Role::Kafka), status.registered(node)) {
        (false, _) => "-".to_owned(),
        (true, None) => "?".to_owned(),
        (true, Some(false)) => "not registered".to_owned(),
        (true, Some(true)) if status.is_controller(node) => "controller".to_owned(),
        (true, Some(true)) => "registered".to_owned(),
    };
    let (leads, behind) = status.partitions_of(node);
    let count = |count: usize| if lacks_partitions(status) { "?".to_owned() } else { count.to_string() };
    let mut row = vec![node.name.to_string(), member, broker, count(leads), count(behind)];
    row.extend(match (status.last_presence(node), &status.online_nodes) {
        (Some(online), _) => {
            let same = match is_same_configuration(&online.seen.config, &status.config.fingerprint) {
                Some(true) => "same",
                Some(false) => "differs",
                None => "?",
            };
            let lasting =
                status.presence(node).map_or_else(|| "?".to_owned(), |it| Span(it.lasting_at(&status.now)).to_string());
            [online.seen.version.clone(), same.to_owned(), lasting]
        }
        (None, Ok(_)) => ["-"; 3].map(str::to_owned),
        (None, Err(_)) => ["?"; 3].map(str::to_owned),
    });
    row.push(state_of(assessment, node));
    row.push(
        status.presence(node).and_then(|online| online.facts.kafka_release.clone()).unwrap_or_else(|| "?".to_owned()),
    );
    row.push(status.presence(node).and_then(|online| disk_used(&online.facts)).unwrap_or_else(|| "?".to_owned()));
    row
}

/// The use of the fullest disk, and the time until the first one is full.
fn disk_used(facts: &NodeFacts) -> Option<String> {
    let used = 100_u8.saturating_sub(shortages::free_percent(facts)?);
    Some(format!("{used} %{}", shortages::time_left(&facts.disks)))
}
