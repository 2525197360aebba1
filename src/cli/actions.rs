//! `kafka-node actions`: lists the automatic actions, and what they have done or would have done. `action_switches` sets
//! them to report.
//!
//! Effects: through `cluster_history`, asks the nodes; the clock; stdout.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use serde::Serialize;

use crate::config::Config;
use crate::machine::clock::rfc3339_millis;
use crate::model::{Automatic, Span, since_1970};
use crate::report::actions::{ActionReport, budget_text, switch_text};
use crate::report::inquiry::NodeAnswer;

use super::action_switches::{Verb, switch};
use super::cluster_history::{
    NodeEntry, Unanswered, conclude, of_cluster, own_answer, printable, timeline, unanswered,
};
use super::common::{Row, fail, now, print, table, with_store};
use super::watchdog::duration;
use super::{Exit, SourceArgs, with_running};

/// Arguments of `kafka-node actions`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct ActionsArgs {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Ask all nodes
    #[arg(long)]
    cluster: bool,
    /// Print what the actions have done, or would have done, in this time, such as 30d
    #[arg(long, value_name = "TIME", value_parser = duration)]
    since: Option<Duration>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The output of `actions --json`.
#[derive(Debug, Serialize)]
struct Output<'a> {
    actions: Vec<ActionRow<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<&'a [NodeEntry<'a>]>,
    unanswered: Vec<Unanswered<'a>>,
}

#[derive(Debug, Serialize)]
struct ActionRow<'a> {
    node: &'a str,
    #[serde(flatten)]
    report: &'a ActionReport,
    #[serde(flatten)]
    texts: Option<Texts>,
}

#[derive(Debug, Serialize)]
struct Texts {
    trigger: &'static str,
    effect: &'static str,
    worst_case: &'static str,
    budget: &'static str,
    switch: String,
}

pub(super) fn actions(source: &SourceArgs, args: &ActionsArgs) -> Exit {
    match &args.verb {
        Some(verb) => switch(source, verb),
        None => with_running(source, |config| ask_and_show(&config, args)),
    }
}

fn ask_and_show(config: &Config, args: &ActionsArgs) -> Exit {
    if args.cluster {
        return with_store(config, async |store| show(&of_cluster(config, store, args.since.is_some()).await, args));
    }
    match own_answer(config) {
        Ok(answer) => show(&[NodeAnswer { node: config.this_node().name.to_string(), answer: Ok(answer) }], args),
        Err(error) => fail(Exit::Unavailable, &error),
    }
}

fn show(answers: &[NodeAnswer], args: &ActionsArgs) -> Exit {
    let since = args.since.map(|span| rfc3339_millis(SystemTime::now().checked_sub(span).unwrap_or(UNIX_EPOCH)));
    let audit_records =
        since.as_ref().map(|since| timeline(answers, |entry| entry.action.is_some() && entry.at >= *since));
    let rows = rows_of(answers);
    if args.json {
        let output = Output { actions: rows, history: audit_records.as_deref(), unanswered: unanswered(answers) };
        print(&serde_json::to_string_pretty(&output).unwrap_or_default());
    } else if let Some(audit_records) = &audit_records {
        print(&past(audit_records, answers, since.as_deref().unwrap_or_default()));
    } else {
        print(&list(&rows, args.cluster));
    }
    conclude(answers, since.as_deref())
}

fn rows_of(answers: &[NodeAnswer]) -> Vec<ActionRow<'_>> {
    let texts = |action: Automatic| {
        let it = action.describe();
        let budget = budget_text(it.budget);
        Texts {
            trigger: it.trigger,
            effect: it.effect,
            worst_case: it.worst_case,
            budget,
            switch: switch_text(it.switch),
        }
    };
    let mut rows = Vec::new();
    for NodeAnswer { node, answer } in answers {
        let reports = answer.iter().flat_map(|it| &it.actions);
        rows.extend(reports.map(|report| ActionRow { node, report, texts: report.action().map(texts) }));
    }
    rows
}

/// One line for each action. If the nodes differ, each has a line of its own.
fn list(rows: &[ActionRow<'_>], is_cluster: bool) -> String {
    let present = since_1970(&now()).unwrap_or_default();
    let ago = |at: &str| format!("{} ago", Span(present.saturating_sub(since_1970(at).unwrap_or(present))));
    let cells = |it: &ActionReport| {
        [it.mode_word().to_owned(), it.budget_left.map(|left| left.to_string()).unwrap_or_default(), it.last(ago)]
    };
    let head = ["ACTION", if is_cluster { "NODE" } else { "" }, "MODE", "BUDGET", "LAST", "WHEN"];
    let mut lines: Vec<Row> = vec![head.map(str::to_owned).into()];
    let mut reasons = Vec::new();
    for (index, first) in rows.iter().enumerate() {
        let name = &first.report.name;
        if rows[..index].iter().any(|it| it.report.name == *name) {
            continue;
        }
        let of_nodes = Vec::from_iter(rows.iter().filter(|it| it.report.name == *name));
        let are_alike = of_nodes.iter().all(|it| cells(it.report) == cells(first.report));
        let mut trigger = first.texts.as_ref().map_or("", |it| it.trigger);
        for row in &of_nodes[..if are_alike { 1 } else { of_nodes.len() }] {
            let node = if !are_alike {
                row.node
            } else if is_cluster {
                "all"
            } else {
                ""
            };
            let line =
                [&[name.clone(), node.to_owned()][..], &cells(row.report), &[std::mem::take(&mut trigger).into()]];
            lines.push(line.concat().iter().map(|cell| printable(cell)).collect());
        }
        for row in of_nodes {
            let place = if is_cluster { format!(" on {}", row.node) } else { String::new() };
            reasons.extend(row.report.because.iter().map(|it| printable(&format!("only reporting{place}: {it}"))));
        }
    }
    reasons.sort();
    reasons.dedup();
    let legend = "BUDGET: how often it may still act. always: it has no switch; --json says why.";
    format!("{}\n{}{legend}", table(&lines, ""), String::from_iter(reasons.iter().map(|it| format!("{it}\n"))))
}

fn past(audit_records: &[NodeEntry<'_>], answers: &[NodeAnswer], since: &str) -> String {
    let mut lines: Vec<Row> = vec![["AT (UTC)", "NODE", "ACTION", "", ""].map(str::to_owned).into()];
    for NodeEntry { node, entry } in audit_records {
        let outcome = if entry.only_reported { "would have" } else { "acted" };
        let action = entry.action.as_deref().unwrap_or_default();
        lines.push([&entry.at, *node, action, outcome, &entry.text].map(printable).into());
    }
    let mut text = table(&lines, "");
    if audit_records.is_empty() {
        text = format!("no action has acted since {since}, and none would have\n");
    }
    for NodeAnswer { node, answer } in answers {
        let whole = answer.as_ref().ok().filter(|it| !it.is_cut);
        if let Some(first) = whole.and_then(|it| it.history.first()).filter(|first| first.at.as_str() > since) {
            text += &format!("note: the history of {node} begins at {}\n", printable(&first.at));
        }
    }
    text
}
