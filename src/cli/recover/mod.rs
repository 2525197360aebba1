//! `kafka-node recover`: passes the arguments to `recover::procedure`, and prints its outcome.
//!
//! Effects: stdout, the journal.

mod advice;
mod offsets;
mod partitions;
mod plan;
mod retention;
mod terminal;

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value, json};

use crate::config::Config;
use crate::model::BrokerId;
use crate::recover::procedure::{self, Command, Lost, Outcome, Report, Stop};
use crate::recover::quorum::Refusal;
use crate::recover::real_site::{Options, RealSite};
use crate::recover::responses;
use crate::recover::situation::Sources;
use crate::workflow::consent::{self, Consent};

use super::Exit;
use super::common::{self, block_on, fail, log_change, print, print_error, user_and_node};
use terminal::Terminal;

pub(super) use advice::hint;

const UNCHANGED: &str = "nothing was changed";
const NOT_BY_YES: &str = "--yes confirms only what can be undone; add --allow-irreversible, or answer at a terminal";

#[derive(Clone, Debug, Args)]
pub(super) struct RecoverArgs {
    /// Give up this node, by its name or broker id: its vote, and the replicas that cannot be read; can be repeated
    #[arg(long, value_name = "NODE")]
    lost: Vec<String>,
    /// A backup that shows what another node has now, or one from before the loss to restore; can be repeated
    #[arg(long, value_name = "FILE")]
    from: Vec<PathBuf>,
    /// Lower min.insync.replicas where too few replicas are left; the former values return with the replicas
    #[arg(long)]
    lower_min_insync: bool,
    /// Rebuild the metadata although Kafka may then delete records in tiered storage
    #[arg(long)]
    risk_tiered: bool,
    /// After a restore, give topics the retention of the backup, which was on hold
    #[arg(long, conflicts_with_all = ["lost", "from", "json", "lower_min_insync"])]
    restore_retention: bool,
    /// Show what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Show each partition, not only a summary by topic
    #[arg(long)]
    details: bool,
    /// Print JSON; needs --dry-run or --yes
    #[arg(long)]
    json: bool,
    /// Do not ask for confirmation of what can be undone
    #[arg(long, short = 'y')]
    yes: bool,
    /// With --yes, also confirm what cannot be undone: a new quorum, and the loss of records
    #[arg(long)]
    allow_irreversible: bool,
}

impl RecoverArgs {
    pub(super) fn consent(&self, terminal: consent::Terminal) -> Consent {
        let &RecoverArgs { yes, dry_run, allow_irreversible, .. } = self;
        Consent { terminal, yes, dry_run, allow_irreversible, reversible: false }
    }
}

pub(super) fn recover(config: &Config, args: &RecoverArgs) -> Exit {
    let consent = args.consent(common::terminal());
    if args.json && consent.needs_answer() {
        return fail(Exit::Usage, "--json cannot ask for confirmation: add --dry-run or --yes");
    }
    if args.restore_retention {
        return block_on(retention::restore(config, consent));
    }
    let lost = match lost(config, &args.lost) {
        Ok(lost) => lost,
        Err(error) => return fail(Exit::Usage, &error),
    };
    let command = Command {
        this: config.this_node().name.clone(),
        quorum: config.quorum(),
        has_own_quorum: responses::has_own_quorum(config),
        lost,
        has_backups: !args.from.is_empty(),
        lowers_minimum: args.lower_min_insync,
        consent,
    };
    block_on(async {
        let mut site = RealSite::new(
            config,
            Options { backups: args.from.clone(), risks_tiered: args.risk_tiered, log: Some(log) },
        );
        let mut terminal = Terminal { config, args, consent, quorum: Value::Null, declined: None };
        let Outcome { ending, report } = procedure::run(&command, &mut site, &mut terminal).await;
        let (exit, error) = ending.map_or_else(|stop| explained(&terminal, stop), |()| (Exit::Yes, None));
        if !args.json {
            print_report(config, &report).await;
        }
        // The errors come last, where the operator looks.
        let difference = report.comparison.as_ref().and_then(|it| offsets::error(it, args.details));
        let errors: Vec<String> = error.into_iter().chain(difference).collect();
        errors.iter().for_each(|error| print_error(error));
        if args.json {
            let of_elections = report.elections.iter().flat_map(|elections| &elections.errors);
            let fields = json!({
                "quorum": terminal.quorum,
                "partitions": partitions::json_of(config, &report.cases, &report.lost.brokers, report.elections.as_ref()),
                "offsets": report.comparison.as_ref().map(offsets::json_of),
                "min_insync_lowered": report.lowered,
                "errors": Vec::from_iter(of_elections.chain(&errors)),
            });
            print(&format!("{fields:#}"));
        }
        exit
    })
}

fn log(config: &Config, change: &str) {
    log_change(&format!("kafka-node recover by {} {change}", user_and_node(config)));
}

/// The exit code, and the error unless that is printed already.
fn explained(terminal: &Terminal<'_>, stop: Stop<Sources>) -> (Exit, Option<String>) {
    match stop {
        Stop::Shown => (Exit::Yes, None),
        Stop::Declined => (terminal.declined.unwrap_or(Exit::No), None),
        Stop::Irreversible(question) => (Exit::No, Some(format!("{}: {NOT_BY_YES}", terminal::left_undone(question)))),
        Stop::Refused(refusal, situation) => {
            let exit = if matches!(refusal, Refusal::MajorityLeft(_)) { Exit::Unavailable } else { Exit::No };
            let why = advice::explained(terminal.config, terminal.args, &situation, &refusal);
            (exit, Some(format!("{UNCHANGED}: {why}")))
        }
        Stop::Unchanged(why) => (Exit::No, Some(format!("{UNCHANGED}: {why}"))),
        Stop::Late(why) => (Exit::TryLater, Some(format!("{why}, then run the same command again"))),
        Stop::Unavailable(why) => (Exit::Unavailable, Some(why)),
        Stop::Failed(why) => (Exit::No, Some(why)),
        Stop::NeedsMachines(nodes) => {
            (Exit::TryLater, Some(format!("the metadata is in place, but {}", Refusal::NeedsMachines(nodes))))
        }
        Stop::Incomplete => (Exit::No, None),
    }
}

async fn print_report(config: &Config, report: &Report) {
    for line in report.comparison.iter().flat_map(offsets::describe) {
        print(&line);
    }
    if let Some(returned) = &report.returned {
        print(&advice::about_lost(&report.lost.nodes, returned));
    }
    for step in advice::next_steps(config, report) {
        print(&step);
    }
    if report.is_back {
        retention::report(config, report.is_rebuilt).await;
    }
}

fn lost(config: &Config, names: &[String]) -> Result<Lost, String> {
    let mut lost = Lost::default();
    for name in names {
        let id = name.parse().ok().map(BrokerId);
        let by_name = config.nodes.iter().find(|node| node.name.as_str() == name);
        let node = by_name.or_else(|| config.nodes.iter().find(|node| node.roles.kafka && Some(node.broker) == id));
        match (node, id) {
            (Some(node), _) => {
                lost.nodes.extend((!lost.nodes.contains(&node.name)).then(|| node.name.clone()));
                lost.brokers.extend(node.roles.kafka.then_some(node.broker));
            }
            // A broker whose entry was deleted has only its id.
            (None, Some(id)) => _ = lost.brokers.insert(id),
            (None, None) => {
                let names: Vec<&str> = config.nodes.iter().map(|node| node.name.as_str()).collect();
                return Err(format!("--lost {name}: no node has this name; there are {}", names.join(", ")));
            }
        }
    }
    Ok(lost)
}
