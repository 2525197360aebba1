//! `kafka-node status`: prints the supervisor's report as text or JSON. Times are printed as ages, and in UTC like
//! `journalctl --utc`.
//!
//! Effects: queries the supervisor; reads the clock.

use std::fmt::Write;
use std::path::Path;
use std::time::{Duration, SystemTime};

use clap::Args;

use crate::assessment::{Level, Warning, shortages};
use crate::diagnosis::Obstacle;
use crate::machine::clock::from_rfc3339;
use crate::model::ChangeSeen;
use crate::model::{Code, Role, Span, systemd_span};
use crate::report::ask::{self, ControlError};
use crate::report::history::Entry;
use crate::report::page::{disk, memory};
use crate::report::status::{EventReport, StatusReport, WaitingReport};
use crate::report::stop_record::StopRecord;

use super::common::{Row, table};
use super::display::colour::Colours;
use super::display::repeat::{Reading, wait, watch};
use super::{Exit, NodePaths, plan, unsupervised, why};

/// Events in `status`; `--json` has more.
const SHOWN_EVENTS: usize = 10;
/// Entries of the history in `status`; `kafka-node history` has all.
const SHOWN_PAST: usize = 3;

/// Arguments of `kafka-node status`.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct StatusArgs {
    /// Show all nodes, the maintenance lock and the rolling restart
    #[arg(long)]
    pub cluster: bool,
    /// With --cluster, also show each node's traffic, disk latency, CPU, heap and free space
    #[arg(long, requires = "cluster")]
    pub resources: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Refresh until interrupted; with --json, one line each time
    #[arg(long)]
    pub watch: bool,
    /// Wait until the node or cluster is healthy (ready and in sync), also while kafka-node does not run yet; reasons
    /// go to stderr [default: no limit]
    #[arg(long, value_name = "LIMIT", num_args = 0..=1, conflicts_with = "watch", value_parser = limit)]
    pub wait: Option<Option<Duration>>,
}

fn limit(text: &str) -> Result<Duration, &'static str> {
    let limit = systemd_span(text).filter(|limit| *limit <= Duration::from_secs(366 * 86_400));
    limit.ok_or("expected a time of at most a year, e.g. 90s or 10m")
}

pub(super) fn status(node: &NodePaths, args: StatusArgs) -> Exit {
    let render = |report: &StatusReport| match (args.json, args.watch) {
        (true, true) => serde_json::to_string(report).unwrap_or_default(),
        (true, false) => serde_json::to_string_pretty(report).unwrap_or_default(),
        (false, _) => as_text(report, SystemTime::now(), Colours::of_stdout()),
    };
    let read = || read(&node.runtime_dir, &render);
    let mut reading = match args.wait {
        Some(limit) => wait(limit, read),
        None if args.watch => return watch(args.json, read),
        None => read(),
    };
    if !args.json && !reading.output.is_empty() {
        reading.output.extend(node.config.as_ref().and_then(plan::restart_needed).map(|line| format!("\n{line}")));
    }
    reading.print()
}

pub(super) fn read(runtime_dir: &Path, render: &dyn Fn(&StatusReport) -> String) -> Reading {
    match ask::status(runtime_dir) {
        Ok(report) => Reading {
            exit: readiness(&report),
            output: render(&report),
            errors: Vec::new(),
            obstacles: obstacles(&report),
        },
        Err(error) => Reading {
            exit: Exit::Unavailable,
            output: String::new(),
            errors: vec![match StopRecord::read(runtime_dir) {
                Some(record) => unsupervised::describe(&record, "this node"),
                None => describe_control_error(&error),
            }],
            obstacles: vec![Obstacle::new("supervisor", &error.to_string())],
        },
    }
}

/// Why the node is not healthy; empty if it is.
fn obstacles(report: &StatusReport) -> Vec<Obstacle> {
    if report.is_healthy() {
        return Vec::new();
    }
    let reasons = report.waiting_for.iter().map(|WaitingReport { service, code, text, .. }| {
        Obstacle::new(&format!("{service} {code}"), &coded(code.as_str(), text))
    });
    let mut obstacles: Vec<Obstacle> = reasons.collect();
    if report.node.ready || obstacles.is_empty() {
        let state = if report.node.ready { "ready, but not healthy yet" } else { &report.node.state };
        obstacles.push(Obstacle::new(state, &format!("{} is {state}", report.node.name)));
    }
    obstacles
}

fn readiness(report: &StatusReport) -> Exit {
    if report.node.ready { Exit::Yes } else { Exit::No }
}

/// Describes why the supervisor could not be queried, and what to do.
pub(super) fn describe_control_error(error: &ControlError) -> String {
    let help = match error {
        ControlError::NotRunning { .. } => {
            "\n  help: kafka-node does not run here, fails to start, or runs with another [paths] runtime_dir; the state and its cause: systemctl status kafka-node"
        }
        ControlError::NoAnswer { .. } => {
            "\n  help: check the process: systemctl status kafka-node; if it is running, check whether the machine is overloaded"
        }
        ControlError::NotAllowed { .. } | ControlError::Refused { .. } => "",
    };
    format!("{error}{help}\n")
}

/// The whole report as text.
fn as_text(report: &StatusReport, now: SystemTime, colours: Colours) -> String {
    let mut text = headline(report, colours);
    let node = &report.node;
    let _ =
        writeln!(text, "for {}, since {}; supervisor pid {}\n", age(&node.since, now), node.since, node.supervisor_pid);
    let services: Vec<Row> = services(report, now).into_iter().map(|row| colours.row(row)).collect();
    text.push_str(&table(&services, ""));
    if let Some(partitions) = &report.figures.partitions {
        let _ = writeln!(
            text,
            "\nthis broker leads {} of {} partitions (preferred leader of {}), {} of its {} replicas are in sync; \
             whole cluster: {} under-replicated, {} offline",
            partitions.leads,
            partitions.all,
            partitions.preferred,
            partitions.replicas - partitions.behind,
            partitions.replicas,
            partitions.under_replicated,
            partitions.offline
        );
    }
    for [path, free, size] in report.figures.disks.iter().map(disk) {
        let left = shortages::time_left(report.figures.space.iter().filter(|it| it.paths.contains(&path)));
        let _ = writeln!(text, "{path}: {free} free of {size}{left}");
    }
    if let Some(figures) = report.figures.write_back.as_ref().filter(|it| it.state != "on") {
        let unwritten = Span(Duration::from_millis(figures.unwritten_millis));
        let _ = writeln!(text, "at risk in a power cut: {unwritten:.1} of records; {}", figures.reason);
    }
    if let Some(ChangeSeen { stages, done, status, moves, .. }) = &report.figures.change {
        let moves: String = moves.iter().map(|moves| format!("; {moves}")).collect();
        let _ = writeln!(text, "apply, {done} of {stages} steps done; {status}{moves}");
    }
    if let Some(line) = crate::report::actions::summary(&report.actions) {
        let _ = writeln!(text, "{line}");
    }
    // The reasons below show a switch that is off, and an exhausted budget.
    if let Some(error) = &report.watchdog.unsaved {
        let _ = writeln!(text, "the last change of the watchdog's switch is not stored: {error}");
    }
    if !report.waiting_for.is_empty() {
        let _ = write!(text, "\nwaiting for\n{}", table(&reasons(report, colours), "  "));
    }
    let assessment = report.assessment.clone().unwrap_or_else(|| report.assess_alone());
    let is_a_wait = |it: &Warning| report.waits_for(it.code.clone());
    let is_missing = |it: &&Warning| !is_a_wait(it) && it.code != Code::NodeUnwell && it.level >= Level::Warning;
    let warnings = Vec::from_iter(assessment.warnings.iter().filter(is_missing));
    if !warnings.is_empty() {
        let _ = write!(text, "\nwarnings\n{}", table(&why::rows(&warnings, &node.name, colours), "  "));
    }
    let members = report.services.members().filter_map(|(role, it)| Some((role, it.last_exit.as_ref()?)));
    let kafka = report.services.kafka.as_ref().and_then(|it| Some((Role::Kafka, it.last_exit.as_ref()?)));
    for (name, exit) in members.chain(kafka) {
        let _ = writeln!(
            text,
            "\n{name} last exited {} ago, at {}: {}",
            age(&exit.at, now),
            exit.at,
            coded(&exit.cause, &exit.detail)
        );
        if !exit.remedy.is_empty() {
            let _ = writeln!(text, "  help: {}", exit.remedy);
        }
    }
    let events = report.events.get(report.events.len().saturating_sub(SHOWN_EVENTS)..).unwrap_or_default();
    if !events.is_empty() {
        let rows: Vec<Row> = events.iter().map(|event| row(event, now, colours)).collect();
        let _ = write!(text, "\nlast events\n{}", table(&rows, "  "));
    }
    // Older entries that are not among the events above.
    let is_failure = |entry: &&Entry| ["end", "kill", "fence"].contains(&entry.kind.as_str());
    let mut past: Vec<&Entry> = report.history.iter().rev().filter(is_failure).take(SHOWN_PAST).collect();
    past.retain(|entry| !events.iter().any(|event| event.at == entry.at && event.text == entry.text));
    if !past.is_empty() {
        let row = |it: &&Entry| {
            vec![
                format!("{} ago", age(&it.at, now)),
                it.at.clone(),
                coded(it.cause.as_deref().unwrap_or_default(), &it.text),
            ]
        };
        let rows: Vec<Row> = past.iter().rev().map(row).collect();
        let _ = write!(text, "\nearlier exits and kills (all: kafka-node history)\n{}", table(&rows, "  "));
    }
    text
}

/// The state of the node; with the status line, unless the list of reasons below has more detail.
fn headline(report: &StatusReport, colours: Colours) -> String {
    let node = &report.node;
    let status =
        node.status.strip_prefix(&node.state).map_or(node.status.as_str(), |rest| rest.trim_start_matches(": "));
    let suffix =
        if report.waiting_for.is_empty() && !status.is_empty() { format!(": {status}") } else { String::new() };
    format!("{} (id {}) is {}{suffix}\n", node.name, node.id, colours.state(&node.state))
}

fn services(report: &StatusReport, now: SystemTime) -> Vec<Row> {
    let mut rows = vec![["SERVICE", "STATE", "FOR", "PID", "RESTARTS"].map(str::to_owned).to_vec()];
    let measured = !report.figures.processes.is_empty();
    rows.iter_mut().filter(|_| measured).for_each(|row| row.extend(["MEMORY", "HEAP"].map(str::to_owned)));
    let mut add = |name: &str, state: String, since: &str, pid: Option<i32>, restarts: u32| {
        let pid = pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
        let process = report.figures.processes.iter().find(|process| process.name == name);
        let memory = process.map(memory).into_iter().flatten();
        rows.push(
            [name.to_owned(), state, age(since, now), pid, restarts.to_string()].into_iter().chain(memory).collect(),
        );
    };
    for (service, it) in report.services.members() {
        let state = it.role.as_ref().map_or_else(|| it.state.clone(), |role| format!("{} ({role})", it.state));
        add(service.as_str(), state, &it.since, it.pid, it.restarts);
    }
    if let Some(it) = &report.services.kafka {
        let state = it.further_readiness().map_or_else(|| it.state.clone(), |more| format!("{} ({more})", it.state));
        add("kafka", state, &it.since, it.pid, it.restarts);
    }
    rows
}

fn reasons(report: &StatusReport, colours: Colours) -> Vec<Row> {
    let mut rows = Vec::new();
    for WaitingReport { service, code, text, remedy, .. } in &report.waiting_for {
        rows.push(vec![format!("{service}:"), coded(&colours.code(code.as_str()), text)]);
        if !remedy.is_empty() {
            rows.push(vec![String::new(), format!("help: {remedy}")]);
        }
    }
    rows
}

/// Leaves out the severity of normal events, so that warnings and errors stand out.
fn row(EventReport { at, severity, code, text, .. }: &EventReport, now: SystemTime, colours: Colours) -> Row {
    let word = if matches!(severity.as_str(), "info" | "debug") { "" } else { severity };
    vec![
        format!("{} ago", age(at, now)),
        at.clone(),
        colours.state(word),
        coded(code.as_deref().unwrap_or_default(), text),
    ]
}

/// Puts the code in front of the sentence, so that an operator can look it up in the docs.
pub(super) fn coded(code: &str, text: &str) -> String {
    if code.is_empty() { text.to_owned() } else { format!("{code}: {text}") }
}

/// The age of a time; `?` if it cannot be parsed.
fn age(at: &str, now: SystemTime) -> String {
    match from_rfc3339(at) {
        Some(at) => Span(now.duration_since(at).unwrap_or(Duration::ZERO)).to_string(),
        None => "?".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::Partitions;
    use crate::report::status::NodeReport;

    /// Compares the output of `status` and `why` at 00:03:12.
    #[track_caller]
    fn check(json: &str, status_expected: &str, why_expected: &str) {
        let report: StatusReport = serde_json::from_str(json).expect("a report");
        let now = from_rfc3339("2026-01-01T00:03:12Z").expect("a time");
        assert_eq!(as_text(&report, now, Colours::Off), status_expected);
        assert_eq!(why::text_of(&report), why_expected);
        let coloured = as_text(&report, now, Colours::On);
        assert!(coloured.contains(&format!("m{}\x1b[0m", report.node.state)), "{coloured:?}");
        assert_eq!(anstream::adapter::strip_str(&coloured).to_string(), status_expected, "the columns are the same");
    }

    #[test]
    fn a_ready_node_is_healthy_only_in_sync_and_with_working_disks() {
        let report = |readiness: &str, code: &str| -> StatusReport {
            let node = NodeReport { name: "n1".into(), state: "ready".into(), ready: true, ..NodeReport::default() };
            let kafka = json!({"state": "ready", "since": "", "restarts": 0, "readiness": readiness});
            let reasons = json!([{"service": "kafka", "code": code, "text": "why"}]);
            let report = json!({"node": node, "services": {"kafka": kafka}, "waiting_for": reasons, "events": [],
                "figures": {"partitions": Partitions::default()}});
            serde_json::from_value(report).expect("a report")
        };
        let texts = |report| obstacles(&report).into_iter().map(|it| it.text).collect::<Vec<_>>();
        assert_eq!(texts(report("in-sync", "lock-held")), [""; 0]);
        assert_eq!(texts(report("serving", "lock-held")), ["lock-held: why", "n1 is ready, but not healthy yet"]);
        assert_eq!(texts(report("in-sync", "disk-stalled"))[0], "disk-stalled: why");
        assert_eq!(texts(report("in-sync", "quorum-separate"))[0], "quorum-separate: why");
        let why = why::text_of(&report("in-sync", "lock-held"));
        assert_eq!(why, "kafka:  lock-held: why\nn1 (id 0) is ready\n");
    }

    #[test]
    fn without_a_quorum_the_missing_members_stand_in_a_list_and_not_twice() {
        check(
            concat!(
                r#"{"node":{"name":"kafkanode1","id":1,"state":"degraded","ready":false,"#,
                r#""status":"degraded: no ZooKeeper quorum: no response from kafkanode2, kafkanode3; Kafka is waiting for ZooKeeper to be ready","#,
                r#""since":"2026-01-01T00:00:00Z","supervisor_pid":11},"services":{"#,
                r#""zookeeper":{"state":"up","pid":1234,"run":"a1","since":"2026-01-01T00:00:00Z","restarts":0,"role":null,"last_exit":null},"#,
                r#""kafka":{"state":"waiting","pid":null,"run":null,"since":"2026-01-01T00:03:02Z","restarts":13,"readiness":"down","#,
                r#""last_exit":{"at":"2026-01-01T00:03:02Z","cause":"signal","detail":"SIGKILL that kafka-node did not send","remedy":"look"}}},"#,
                r#""waiting_for":[{"service":"zookeeper","code":"quorum","text":"no ZooKeeper quorum: no response from kafkanode2, kafkanode3"},"#,
                r#"{"service":"kafka","code":"zookeeper-first","text":"Kafka is waiting for ZooKeeper to be ready"}],"#,
                r#""events":[{"at":"2026-01-01T00:00:00.250Z","severity":"warning","service":"zookeeper","text":"zookeeper lost its quorum"},"#,
                r#"{"at":"2026-01-01T00:03:02.001Z","severity":"info","service":"kafka","code":"zookeeper-first","text":"kafka is waiting"}]}"#
            ),
            "\
kafkanode1 (id 1) is degraded
for 3m 12s, since 2026-01-01T00:00:00Z; supervisor pid 11

SERVICE    STATE    FOR     PID   RESTARTS
zookeeper  up       3m 12s  1234  0
kafka      waiting  10 s    -     13

waiting for
  zookeeper:  quorum: no ZooKeeper quorum: no response from kafkanode2, kafkanode3
  kafka:      zookeeper-first: Kafka is waiting for ZooKeeper to be ready

kafka last exited 10 s ago, at 2026-01-01T00:03:02Z: signal: SIGKILL that kafka-node did not send
  help: look

last events
  3m 11s ago  2026-01-01T00:00:00.250Z  warning  zookeeper lost its quorum
  9 s ago     2026-01-01T00:03:02.001Z           zookeeper-first: kafka is waiting
",
            "\
zookeeper:  quorum: no ZooKeeper quorum: no response from kafkanode2, kafkanode3
kafka:      zookeeper-first: Kafka is waiting for ZooKeeper to be ready
",
        );
    }

    #[test]
    fn a_known_trouble_of_a_running_jvm_is_shown_with_its_remedy() {
        check(
            concat!(
                r#"{"node":{"name":"kafkanode1","id":1,"state":"ready","ready":true,"status":"serving; in sync","#,
                r#""since":"2026-01-01T00:00:00Z","supervisor_pid":11},"services":{},"waiting_for":[],"events":[],"#,
                r#""troubles":[{"service":"kafka","code":"too-many-open-files","text":"the limit of open files is reached","#,
                r#""remedy":"raise LimitNOFILE=","since":"2026-01-01T00:01:00Z","last":"2026-01-01T00:03:09Z","records":304}],"#,
                r#""figures":{"at":"2026-01-01T00:03:12Z"}}"#
            ),
            "\
kafkanode1 (id 1) is ready: serving; in sync
for 3m 12s, since 2026-01-01T00:00:00Z; supervisor pid 11

SERVICE  STATE  FOR  PID  RESTARTS

warnings
  kafka:  too-many-open-files: the limit of open files is reached (in 304 log records, last 3 s ago)
          help: raise LimitNOFILE=
",
            "\
kafka:  too-many-open-files: the limit of open files is reached (in 304 log records, last 3 s ago)
        help: raise LimitNOFILE=
kafkanode1 (id 1) is ready
",
        );
    }

    #[test]
    fn a_loss_is_shown_but_leaves_the_node_healthy() {
        let json = concat!(
            r#"{"node":{"name":"n1","id":1,"state":"ready","ready":true,"status":"serving","since":"","supervisor_pid":11},"#,
            r#""services":{},"waiting_for":[],"events":[],"losses":[{"code":"records-lost","text":"gone; partition t-0","#,
            r#""remedy":"produce","since":"","last":"2026-01-01T00:03:09Z","partitions":["t-0"],"partition_count":1}],"#,
            r#""figures":{"at":"2026-01-01T00:03:12Z"}}"#
        );
        let report: StatusReport = serde_json::from_str(json).expect("a report");
        let now = from_rfc3339("2026-01-01T00:03:12Z").expect("a time");
        let why =
            "kafka:  records-lost: gone; partition t-0 (last 3 s ago)\n        help: produce\nn1 (id 1) is ready\n";
        assert_eq!(why::text_of(&report), why);
        assert!(as_text(&report, now, Colours::Off).contains("\nwarnings\n  kafka:  records-lost: gone"));
        assert!(obstacles(&report).is_empty());
    }

    #[test]
    fn a_shortage_is_shown_but_changes_no_exit_code() {
        let node = NodeReport { name: "n1".into(), state: "ready".into(), ready: true, ..NodeReport::default() };
        let report = json!({
            "node": node, "services": {}, "waiting_for": [], "events": [],
            "shortages": [{"code": "disk-fills", "text": "/a\u{1b} fills", "remedy": "look"}],
            "figures": {"disks": [{"path": "/a", "size": 9, "free": 1}], "space": [{"paths": ["/a"], "seconds_left": 40}]},
        });
        let report: StatusReport = serde_json::from_value(report).expect("a report");
        let text = as_text(&report, SystemTime::UNIX_EPOCH, Colours::Off);
        assert!(
            text.contains(", full in 40 s\n\nwarnings\n  n1:  disk-fills: /a? fills\n       help: look\n"),
            "{text}"
        );
        assert!(obstacles(&report).is_empty() && readiness(&report) == Exit::Yes);
    }

    #[test]
    fn during_a_stop_it_shows_who_is_on_the_way_and_who_comes_next() {
        check(
            concat!(
                r#"{"node":{"name":"kafkanode1","id":1,"state":"stopping","ready":false,"#,
                r#""status":"stopping: ZooKeeper keeps running until Kafka has stopped; the broker is shutting down (2m 12s so far)","#,
                r#""since":"2026-01-01T00:01:00Z","supervisor_pid":11},"services":{"#,
                r#""zookeeper":{"state":"ready","pid":12,"run":"a1","since":"2025-12-30T00:00:00Z","restarts":0,"role":"leader","last_exit":null},"#,
                r#""kafka":{"state":"terminating","pid":13,"run":"a2","since":"2026-01-01T00:01:00Z","restarts":0,"readiness":"serving","last_exit":null}},"#,
                r#""waiting_for":[{"service":"zookeeper","code":"kafka-first","text":"ZooKeeper keeps running until Kafka has stopped"},"#,
                r#"{"service":"kafka","code":"controlled-shutdown","text":"the broker is shutting down (2m 12s so far)"}],"events":[]}"#
            ),
            "\
kafkanode1 (id 1) is stopping
for 2m 12s, since 2026-01-01T00:01:00Z; supervisor pid 11

SERVICE    STATE                  FOR     PID  RESTARTS
zookeeper  ready (leader)         2d 0h   12   0
kafka      terminating (serving)  2m 12s  13   0

waiting for
  zookeeper:  kafka-first: ZooKeeper keeps running until Kafka has stopped
  kafka:      controlled-shutdown: the broker is shutting down (2m 12s so far)
",
            "\
zookeeper:  kafka-first: ZooKeeper keeps running until Kafka has stopped
kafka:      controlled-shutdown: the broker is shutting down (2m 12s so far)
",
        );
    }

    #[test]
    fn what_an_earlier_supervisor_saw_is_shown_and_what_stands_among_the_events_is_not_said_twice() {
        check(
            concat!(
                r#"{"node":{"name":"kafkanode1","id":1,"state":"ready","ready":true,"status":"serving","#,
                r#""since":"2026-01-01T00:03:02Z","supervisor_pid":11},"services":{},"waiting_for":[],"#,
                r#""events":[{"at":"2026-01-01T00:03:02.001Z","severity":"warning","service":"kafka","code":"signal","text":"kafka exited"}],"#,
                r#""history":[{"at":"2025-12-31T00:00:00.000Z","kind":"kill","text":"the fourth from the end"},"#,
                r#"{"at":"2026-01-01T00:00:12.000Z","kind":"kill","service":"kafka","cause":"grace-over","text":"sending SIGKILL to kafka"},"#,
                r#"{"at":"2026-01-01T00:01:12.000Z","kind":"supervisor-start","text":"kafka-node starts"},"#,
                r#"{"at":"2026-01-01T00:02:12.000Z","kind":"fence","service":"kafka","text":"registration removed"},"#,
                r#"{"at":"2026-01-01T00:03:02.001Z","kind":"end","service":"kafka","cause":"signal","text":"kafka exited"}]}"#
            ),
            "\
kafkanode1 (id 1) is ready: serving
for 10 s, since 2026-01-01T00:03:02Z; supervisor pid 11

SERVICE  STATE  FOR  PID  RESTARTS

last events
  9 s ago  2026-01-01T00:03:02.001Z  warning  signal: kafka exited

earlier exits and kills (all: kafka-node history)
  3m 0s ago  2026-01-01T00:00:12.000Z  grace-over: sending SIGKILL to kafka
  1m 0s ago  2026-01-01T00:02:12.000Z  registration removed
",
            "nothing to wait for: kafkanode1 (id 1) is ready; node kafkanode1 is healthy\n",
        );
    }

    #[test]
    fn a_ready_node_says_so_in_one_line_and_a_clock_set_back_shows_no_age() {
        check(
            concat!(
                r#"{"node":{"name":"kafkanode1","id":1,"state":"ready","ready":true,"status":"serving; in sync; zookeeper follower","#,
                r#""since":"2026-01-01T01:00:00Z","supervisor_pid":11},"services":{},"waiting_for":[],"events":[]}"#
            ),
            "\
kafkanode1 (id 1) is ready: serving; in sync; zookeeper follower
for 0 s, since 2026-01-01T01:00:00Z; supervisor pid 11

SERVICE  STATE  FOR  PID  RESTARTS
",
            "nothing to wait for: kafkanode1 (id 1) is ready; node kafkanode1 is healthy\n",
        );
    }
}
