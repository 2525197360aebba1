//! `kafka-node watchdog`: switches the automatic actions on running JVMs off and on, on this node or on all nodes.
//!
//! An operator runs this in an emergency, so a change first reaches this node (`watchdog_node`), which needs neither a
//! quorum nor a valid configuration. Only then is the cluster asked.
//!
//! Effects: writes to ZooKeeper or the topic, and to the journal; the clock.

use std::time::{Duration, SystemTime};

use clap::{Args, Subcommand};

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::clock::rfc3339;
use crate::model::{OffScope, SwitchChange, WatchdogOff, systemd_span};
use crate::report::watchdog::WatchdogReport;
use crate::report::watchdog_files::read_switches;
use crate::security::cluster_key::KeyFiles;

use super::common::{fail, log_change, now, print, user_on, with_store};
use super::watchdog_node::{LocalNode, NodeError};
use super::{Exit, SourceArgs, load_running};

/// The longest reason in bytes: a shared document has no longer texts.
const LONGEST_REASON: usize = 500;
const HERE: &str = "this node";

/// Arguments of `kafka-node watchdog`.
#[derive(Clone, Debug, Args)]
pub(super) struct WatchdogArgs {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Switch the watchdog off, at once; this survives a reload and a reboot
    Off {
        /// On all nodes; on this node even if the cluster does not respond
        #[arg(long)]
        cluster: bool,
        /// Switch it on again after this time [default: never]
        #[arg(long = "for", value_name = "TIME", value_parser = duration)]
        duration: Option<Duration>,
        /// Reason, shown by status and in the journal
        #[arg(long, visible_alias = "reason", value_name = "TEXT", value_parser = reason)]
        because: String,
    },
    /// Undo watchdog off; says if another switch keeps it off
    On {
        /// Undo watchdog off --cluster
        #[arg(long)]
        cluster: bool,
    },
    /// Show who switched it off and why, and exhausted budgets; the default
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_secs(1)..=Duration::from_secs(366 * 86_400);
    // A number without a unit would be seconds, which an operator who types "--for 2" does not mean.
    let span = systemd_span(text).filter(|span| allowed.contains(span) && text.trim().ends_with(char::is_alphabetic));
    span.ok_or_else(|| "expected a time with its unit, from 1s to a year, e.g. 30m or 2h".to_owned())
}

pub(super) fn reason(text: &str) -> Result<String, String> {
    let reason = text.replace(char::is_control, " ").trim().to_owned();
    match reason.len() {
        1..=LONGEST_REASON => Ok(reason),
        _ => Err(format!("expected a reason of 1 to {LONGEST_REASON} bytes")),
    }
}

pub(super) fn watchdog(source: &SourceArgs, args: WatchdogArgs) -> Exit {
    if args.json && !matches!(args.verb, None | Some(Verb::Status { .. })) {
        return fail(Exit::Usage, "nothing was changed: --json is only for watchdog status");
    }
    let node = match LocalNode::find(source) {
        Ok(node) => node,
        Err(exit) => return exit,
    };
    match args.verb.unwrap_or(Verb::Status { json: false }) {
        Verb::Status { json } => status(&node, json || args.json),
        Verb::On { cluster: false } => switch_node(&node, &SwitchChange::NodeOn),
        Verb::On { cluster: true } => switch_cluster(source, &node, None),
        Verb::Off { cluster, duration, because } => {
            let (now, scope) = (SystemTime::now(), if cluster { OffScope::Cluster } else { OffScope::Node });
            let until = duration.map(|duration| rfc3339(now + duration));
            let off = WatchdogOff { by: user_on(&node.name), because, since: rfc3339(now), until, scope };
            if cluster {
                switch_cluster(source, &node, Some(off))
            } else {
                switch_node(&node, &SwitchChange::NodeOff(off))
            }
        }
    }
}

fn status(node: &LocalNode, json: bool) -> Exit {
    match node.report() {
        Ok(report) if json => print(&serde_json::to_string_pretty(&report).unwrap_or_default()),
        Ok(report) => print(&describe(&report)),
        Err(error) => return error.fail(),
    };
    Exit::Yes
}

fn switch_node(node: &LocalNode, change: &SwitchChange) -> Exit {
    match node.change(change) {
        Ok(report) => conclude(node, &report, *change == SwitchChange::NodeOn),
        Err(error) => error.fail(),
    }
}

/// Switches the watchdog of all nodes off, or on with `None`.
fn switch_cluster(source: &SourceArgs, node: &LocalNode, off: Option<WatchdogOff>) -> Exit {
    let first = node.change(&off.clone().map_or(SwitchChange::ClusterOn, SwitchChange::ClusterRequested));
    let here = match (&first, &off) {
        (Err(error @ NodeError::NotAllowed(_)), _) => return error.fail(),
        (Err(error), _) => format!("on this node: {error}"),
        (Ok(_), Some(_)) => "the watchdog is off on this node, until: kafka-node watchdog on".to_owned(),
        (Ok(_), None) => "this node ignores the switch of the cluster until it can read it again".to_owned(),
    };
    let unsaved = first.ok().and_then(|report| report.unsaved);
    let here = here + &unsaved.map(|error| format!("; that is not stored yet: {error}")).unwrap_or_default();
    let failed =
        |exit, what: &str| fail(exit, &format!("{what}\n{here}\n  help: repeat this command, or run it on each node"));
    let config = match load_running(source) {
        Ok(config) => config,
        Err(exit) => return failed(exit, "the other nodes were not changed, because the configuration is invalid"),
    };
    with_store(&config, async |store| {
        let known = read_switches(&config.paths.state_dir, &now());
        if let Err(error) = store.set_watchdog(off.clone(), &known, REQUEST_TIMEOUT).await {
            let outcome = if error.is_refusal() { "were not" } else { "may not have been" };
            return failed(Exit::Unavailable, &format!("the other nodes {outcome} changed: {error}"));
        }
        let exit = match node.change(&off.clone().map_or(SwitchChange::ClusterOn, SwitchChange::ClusterOff)) {
            Ok(report) => conclude(node, &report, off.is_none()),
            Err(error) => fail(Exit::No, &format!("the switch of the cluster was changed, but on this node: {error}")),
        };
        for note in other_nodes(&config, store, off.is_some()).await {
            print(&format!("note: {note}"));
        }
        exit
    })
}

/// Prints and logs the state after a change. The command has failed if the change is not stored, or without effect.
fn conclude(node: &LocalNode, report: &WatchdogReport, wants_on: bool) -> Exit {
    let text = describe(report);
    log_change(&format!("{} has changed a switch of the watchdog\n{text}", user_on(&node.name)));
    print(&text);
    match (&report.unsaved, &report.off) {
        (Some(_), _) => fail(
            Exit::No,
            "the change is in effect, but could not be stored: a reload, crash or reboot undoes it. kafka-node keeps trying",
        ),
        (None, Some(_)) if wants_on => fail(Exit::No, "another switch still keeps the watchdog of this node off"),
        (None, _) => Exit::Yes,
    }
}

fn describe(report: &WatchdogReport) -> String {
    let mut lines: Vec<String> = report.off.is_none().then(|| "watchdog: on".to_owned()).into_iter().collect();
    lines.extend(report.lines(HERE).iter().map(|line| format!("watchdog: {line}")));
    lines.extend(report.switches.iter().map(|off| format!("  to switch it on: {}", off.scope.remedy())));
    lines.dedup();
    lines.join("\n")
}

/// The other nodes on which the switch of the cluster does not have the effect that the operator expects.
async fn other_nodes(config: &Config, store: &Store, is_off: bool) -> Vec<String> {
    let online: Vec<OnlineNode> = match store.presences(REQUEST_TIMEOUT).await {
        Ok(online) => online.into_iter().flatten().collect(),
        Err(error) => return vec![format!("cannot read which other nodes follow the switch: {error}")],
    };
    let has_key = |node: &OnlineNode| node.facts.keys.as_ref().is_some_and(|keys| !keys.is_empty());
    let lacks_key = KeyFiles::of(config).read().is_empty();
    let others = config.nodes.iter().map(|node| &node.name).filter(|name| **name != config.this_node().name);
    let notes = others.filter_map(|name| match online.iter().find(|online| online.node == *name) {
        None => Some(format!("kafka-node on {name} is down or unreachable; it follows when it can read the switch")),
        Some(_) if is_off => None,
        Some(online) if lacks_key && has_key(online) => {
            Some(format!("{name} has a key and this node has none, so it stays off: repeat this command there"))
        }
        Some(online) => online.watchdog_off.as_ref().map(|off| {
            format!("the watchdog is still {}; on that node: {}", off.describe(name.as_str()), off.scope.remedy())
        }),
    });
    notes.collect()
}
