//! `kafka-node history`: prints past starts, exits, kills and stops. It reads files, so the supervisor need not run.
//!
//! Effects: through `report::history`, reads files; through `cluster_history`, asks the other nodes; the clock;
//! stdout.

use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use serde::Serialize;

use crate::config::Config;
use crate::machine::clock::rfc3339_millis;
use crate::model::{Priority, Role};
use crate::report::history::{Entry, read};

use super::Exit;
use super::cluster_history::{NodeEntry, Unanswered, conclude, of_cluster, printable, timeline, unanswered};
use super::common::{Row, fail, print, print_error, print_remark, table, with_store};
use super::watchdog::duration;

/// Entries that are printed by default: they fit a tall terminal.
const DEFAULT_ENTRIES: usize = 40;

/// Arguments of `kafka-node history`.
#[derive(Clone, Debug, Args)]
pub(super) struct HistoryArgs {
    /// Print the entries of all nodes in one timeline
    #[arg(long)]
    pub cluster: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Print the last N entries [default: 40; with --json or --since all]
    #[arg(short = 'n', long, value_name = "N")]
    lines: Option<usize>,
    /// Print only this service: zookeeper, controller or kafka
    #[arg(long, value_name = "SERVICE", value_parser = service)]
    service: Option<Role>,
    /// Print only the entries of this time, such as 2h or 30d
    #[arg(long, value_name = "TIME", value_parser = duration)]
    since: Option<Duration>,
}

fn service(text: &str) -> Result<Role, String> {
    Role::ALL
        .into_iter()
        .find(|role| role.as_str() == text)
        .ok_or_else(|| "expected zookeeper, controller or kafka".to_owned())
}

/// The output of `history --json`.
#[derive(Debug, Serialize)]
struct History<'a> {
    /// Oldest first.
    history: &'a [Entry],
    /// Number of lines that could not be parsed.
    not_understood: u32,
}

/// The output of `history --cluster --json`.
#[derive(Debug, Serialize)]
struct ClusterHistory<'a> {
    history: &'a [NodeEntry<'a>],
    unanswered: Vec<Unanswered<'a>>,
}

impl HistoryArgs {
    /// The time of `--since`, in the form of an entry's.
    fn begin(&self) -> Option<String> {
        self.since.map(|span| rfc3339_millis(SystemTime::now().checked_sub(span).unwrap_or(UNIX_EPOCH)))
    }

    fn selects(&self, entry: &Entry, begin: Option<&str>) -> bool {
        self.service.is_none_or(|role| entry.service.as_deref() == Some(role.as_str()))
            && begin.is_none_or(|begin| entry.at.as_str() >= begin)
    }

    fn last_of<'a, T>(&self, entries: &'a [T]) -> &'a [T] {
        let wanted = self.lines.unwrap_or(if self.json || self.since.is_some() { usize::MAX } else { DEFAULT_ENTRIES });
        &entries[entries.len().saturating_sub(wanted)..]
    }

    /// Names a cut that the operator has not asked for.
    fn note_cut(&self, shown: usize, all: usize) {
        if self.lines.is_none() && shown < all {
            let text = format!("note: these are the last {shown} of {all} entries; for more, use -n N or --since TIME");
            print_remark(Priority::Info, &text);
        }
    }
}

pub(super) fn of_all(config: &Config, args: &HistoryArgs) -> Exit {
    with_store(config, async |store| {
        let answers = of_cluster(config, store, true).await;
        let begin = args.begin();
        let all = timeline(&answers, |entry| args.selects(entry, begin.as_deref()));
        let entries = args.last_of(&all);
        if args.json {
            let output = ClusterHistory { history: entries, unanswered: unanswered(&answers) };
            print(&serde_json::to_string_pretty(&output).unwrap_or_default());
        } else {
            let row = |NodeEntry { node, entry }: &NodeEntry<'_>| {
                [&entry.at, *node, &entry.kind, cause_of(entry), &entry.text].map(printable).into()
            };
            let head = ["AT (UTC)", "NODE", "KIND", "CAUSE", ""].map(str::to_owned).into();
            print(&table(&Vec::from_iter(std::iter::once(head).chain(entries.iter().map(row))), ""));
        }
        args.note_cut(entries.len(), all.len());
        let first = entries.first().map(|it| it.entry.at.as_str());
        conclude(&answers, if entries.len() < all.len() { first } else { begin.as_deref().or(first) })
    })
}

fn cause_of(entry: &Entry) -> &str {
    entry.cause.as_deref().or(entry.action.as_deref()).unwrap_or_default()
}

pub(super) fn history(state_dir: &Path, args: &HistoryArgs) -> Exit {
    let mut stored = match read(state_dir) {
        Ok(stored) => stored,
        Err(error) => {
            let help = match error.kind() {
                ErrorKind::PermissionDenied => {
                    "\n  help: run this command as root, or as the user that runs kafka-node"
                }
                _ => "",
            };
            return fail(Exit::No, &format!("failed to {error}{help}"));
        }
    };
    if let Some(problems) = stored.problems() {
        print_error(&problems);
    }
    let is_empty = stored.entries.is_empty();
    let begin = args.begin();
    stored.entries.retain(|entry| args.selects(entry, begin.as_deref()));
    stored.entries.retain(|entry| args.json || !entry.is_step());
    let entries = args.last_of(&stored.entries);
    let output = History { history: entries, not_understood: stored.not_understood };
    print(&match (args.json, is_empty) {
        (true, _) => serde_json::to_string_pretty(&output).unwrap_or_default(),
        (false, true) => "no history: kafka-node never ran here".to_owned(),
        (false, false) if entries.is_empty() => "the history has no matching entries".to_owned(),
        (false, false) => table(&rows(entries), ""),
    });
    args.note_cut(entries.len(), stored.entries.len());
    Exit::Yes
}

/// One row for each entry, the newest last, and one for each boot of the machine.
fn rows(entries: &[Entry]) -> Vec<Row> {
    let mut rows = vec![["AT (UTC)", "KIND", "CAUSE", ""].map(str::to_owned).to_vec()];
    let mut boot: Option<&str> = None;
    for entry in entries {
        if let (Some(before), Some(now)) = (boot, entry.boot.as_deref())
            && before != now
        {
            rows.push(["", "boot", "", "the machine booted"].map(str::to_owned).to_vec());
        }
        boot = entry.boot.as_deref().or(boot);
        let cause = cause_of(entry).to_owned();
        rows.push(vec![entry.at.clone(), entry.kind.clone(), cause, entry.text.clone()]);
    }
    rows
}
