//! What `history --cluster` and `actions` share: the answers of the nodes, and their entries in one timeline.
//!
//! Effects: through `report::inquiry`, asks the other nodes; reads this node's files; queries its supervisor.

use serde::Serialize;

use crate::cluster::store::Store;
use crate::config::Config;
use crate::model::Priority;
use crate::report::actions::{self, LastAuditRecords};
use crate::report::ask::{self, ControlError};
use crate::report::history::{self, Entry};
use crate::report::inquiry::{Answer, NodeAnswer, ask_all};
use crate::report::watchdog_files as files;

use super::Exit;
use super::common::{now, print_remark};

/// An entry of the history, with the node that has it.
#[derive(Debug, Serialize)]
pub(super) struct NodeEntry<'a> {
    pub node: &'a str,
    #[serde(flatten)]
    pub entry: &'a Entry,
}

#[derive(Debug, Serialize)]
pub(super) struct Unanswered<'a> {
    node: &'a str,
    reason: &'a str,
}

pub(super) async fn of_cluster(config: &Config, store: &Store, wants_history: bool) -> Vec<NodeAnswer> {
    ask_all(config, store, wants_history, own_answer(config)).await
}

/// Without a supervisor, the actions are as the next one will have them.
pub(super) fn own_answer(config: &Config) -> Result<Answer, String> {
    let state_dir = &config.paths.state_dir;
    let help = "run this command as root, or as the user that runs kafka-node";
    let entries = history::read(state_dir).map_err(|error| format!("failed to {error}; {help}"))?.entries;
    let reports = match ask::status(&config.paths.runtime_dir) {
        Ok(report) => report.actions,
        Err(ControlError::NotRunning { .. }) => {
            files::check_access(state_dir, false).map_err(|error| format!("{error}; {help}"))?;
            let mut switches = files::read_switches(state_dir, &now());
            switches.expire(&now());
            switches.configure(config.watchdog.enabled, &now());
            let spent = files::read_interventions(state_dir).unwrap_or_default().ages(&now());
            actions::reports(config, &switches, &spent, &LastAuditRecords::of(&entries))
        }
        Err(error) => return Err(error.to_string()),
    };
    Ok(Answer::new(reports, entries))
}

/// The entries that are `wanted`, oldest first by the clocks of their nodes.
pub(super) fn timeline<'a>(answers: &'a [NodeAnswer], wanted: impl Fn(&Entry) -> bool) -> Vec<NodeEntry<'a>> {
    let mut entries = Vec::new();
    for NodeAnswer { node, answer } in answers {
        let history = answer.iter().flat_map(|it| &it.history);
        entries.extend(history.filter(|entry| wanted(entry)).map(|entry| NodeEntry { node, entry }));
    }
    entries.sort_by_key(|it| &it.entry.at);
    entries
}

pub(super) fn unanswered(answers: &[NodeAnswer]) -> Vec<Unanswered<'_>> {
    answers.iter().filter_map(|it| Some(Unanswered { node: &it.node, reason: it.answer.as_ref().err()? })).collect()
}

/// Says what a timeline from the time `since` lacks. It is complete only if all nodes have answered.
pub(super) fn conclude(answers: &[NodeAnswer], since: Option<&str>) -> Exit {
    let mut exit = Exit::Yes;
    for NodeAnswer { node, answer } in answers {
        match answer {
            Err(reason) => {
                print_remark(Priority::Warning, &format!("no answer from {node}: {reason}"));
                exit = Exit::Unavailable;
            }
            Ok(Answer { history, is_cut: true, .. }) => {
                if let Some(first) = history.first().filter(|first| since.is_some_and(|it| it < first.at.as_str())) {
                    let text = format!("note: for the time before {}, run this command on {node}", first.at);
                    print_remark(Priority::Info, &text);
                }
            }
            Ok(_) => {}
        }
    }
    exit
}

/// The time of an entry and its text come from another machine.
pub(super) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
