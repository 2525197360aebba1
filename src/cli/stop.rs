//! `kafka-node stop`: stops this node, or with `--cluster` all nodes, until an operator starts them again.
//!
//! `stop` sends a request to the supervisor instead of a signal, so that the journal names who requested it.
//!
//! Effects: queries the supervisor, or writes to ZooKeeper; the terminal and the clock.

use std::time::Duration;

use clap::Args;

use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::safety::permission::check_safety;
use crate::cluster::safety::snapshot::without_left;
use crate::cluster::store::repair::Resettable;
use crate::cluster::store::{REQUEST_TIMEOUT, Store, StoreError};
use crate::config::Gate;
use crate::config::{Config, Node};
use crate::machine::deadline::{Deadline, poll, poll_forever};
use crate::machine::proc::is_running;
use crate::model::{NodeState, Presence};
use crate::report::ask::{self, ControlError};
use crate::report::stop_record::StopRecord;
use crate::supervisor::SAFETY_LIMIT;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::workflow::consent::Consent;

use super::can_reboot::{causes, denial_lines};
use super::common::{block_on, confirm, fail, interrupted, log_change, print, terminal, user_and_node, with_store};
use super::key::require_key;
use super::status::describe_control_error;
use super::{Exit, reset, unsupervised};

/// Interval between two queries of the status.
const PAUSE: Duration = Duration::from_millis(500);

/// How long the supervisor may take to exit after it has closed its socket.
const EXIT_LIMIT: Duration = Duration::from_secs(20);

/// How long to wait for a node that has just started, and has not yet read whether a stop of all nodes is requested.
const FIRST_READ: Duration = Duration::from_secs(15);

/// Arguments of `kafka-node stop`.
#[derive(Clone, Debug, Args)]
pub(super) struct StopArgs {
    /// Skip the safety check; a starting broker stops at once, and not cleanly
    #[arg(long, conflicts_with = "cluster")]
    now: bool,
    /// Stop all nodes, without the safety check; needs --because or --withdraw
    #[arg(long)]
    pub cluster: bool,
    /// Reason, for the journal
    #[arg(long, visible_alias = "reason", value_name = "TEXT", requires = "cluster")]
    because: Option<String>,
    /// Withdraw the request to stop all nodes, also a damaged one; stopped nodes stay down
    #[arg(long, requires = "cluster", conflicts_with_all = ["because", "yes"])]
    withdraw: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
}

pub(super) fn stop(config: &Config, args: &StopArgs) -> Exit {
    if args.cluster {
        return cluster(config, args);
    }
    if let Some(record) = StopRecord::read(&config.paths.runtime_dir) {
        return unsupervised::stop(config, &record, args.now || args.yes);
    }
    if let Err(exit) = confirm_unsafe_stop(config, args) {
        return exit;
    }
    if let Err(error) = ask::stop(&config.paths.runtime_dir, args.now) {
        let exit = if matches!(error, ControlError::NotRunning { .. }) { Exit::Unavailable } else { Exit::No };
        return fail(exit, &describe_control_error(&error));
    }
    block_on(async {
        tokio::select! {
            exit = watch(config) => exit,
            _ = interrupted() => fail(Exit::TryLater, "\nstopped watching; the node continues to stop. To see its progress: kafka-node why"),
        }
    })
}

/// Before a stop that is not safe for the cluster, asks an operator at a terminal. A script gets a refusal.
fn confirm_unsafe_stop(config: &Config, args: &StopArgs) -> Result<(), Exit> {
    let is_asked = !args.now && !args.yes && config.stop.gate == Gate::Shutdown && config.nodes.len() > 1;
    if !is_asked || !may_be_needed(config) {
        return Ok(());
    }
    print("checking whether the cluster can do without this node; --yes skips this");
    let mut lines = Vec::new();
    with_store(config, async |store| {
        let identity = NodeIdentity::here(config, String::new()).ok();
        let denials = check_safety(config, store, identity.as_ref(), false, SAFETY_LIMIT).await.denials;
        lines = denial_lines(&denials, &causes(config, &denials).await);
        Exit::Yes
    });
    if lines.is_empty() {
        return Ok(());
    }
    print(&format!("{} is not safe to stop now\n  {}", config.this_node().name, lines.join("\n  ")));
    let consent = Consent { terminal: terminal(), yes: args.yes, ..Consent::default() };
    if !consent.is_attended() {
        return Err(fail(Exit::TryLater, "the node was not stopped\n  help: try again later; --yes stops it anyway"));
    }
    confirm("Stop it anyway?", "the node was not stopped")
}

/// Whether the cluster may need this node. One that is not ready can still have the deciding vote.
fn may_be_needed(config: &Config) -> bool {
    match ask::status(&config.paths.runtime_dir) {
        Ok(report) => !report.node.serves_nothing && report.node.state != NodeState::Stopping.to_string(),
        Err(ControlError::NoAnswer { .. } | ControlError::Refused { .. }) => true,
        // The request to stop fails with the same error.
        Err(ControlError::NotRunning { .. } | ControlError::NotAllowed { .. }) => false,
    }
}

/// Prints what the stop is waiting for, until the supervisor has exited.
async fn watch(config: &Config) -> Exit {
    let (mut printed, mut supervisor) = (String::new(), None);
    let closed = poll_forever(PAUSE, async || match ask::status(&config.paths.runtime_dir) {
        Ok(report) => {
            supervisor = Some(report.node.supervisor_pid);
            if report.node.status != printed {
                print(&report.node.status);
                printed = report.node.status;
            }
            None
        }
        // The supervisor may be busy or exiting.
        Err(ControlError::NoAnswer { .. } | ControlError::Refused { .. }) => None,
        Err(ControlError::NotRunning { .. }) => Some(Ok(())),
        Err(error @ ControlError::NotAllowed { .. }) => Some(Err(error)),
    });
    if let Err(error) = closed.await {
        return fail(Exit::No, &describe_control_error(&error));
    }
    // The supervisor closes its socket shortly before it exits.
    let runs = || supervisor.is_some_and(|pid| i32::try_from(pid).is_ok_and(is_running));
    if poll(Deadline::after(EXIT_LIMIT), PAUSE, async || if runs() { Err(()) } else { Ok(()) }).await.is_ok() {
        // `try` prints its own advice.
        print(if config.is_trial() { "stopped" } else { "stopped; start it again with: systemctl start kafka-node" });
        return Exit::Yes;
    }
    fail(
        Exit::No,
        "the services of this node have stopped, but kafka-node has not exited yet; to check it: systemctl status kafka-node",
    )
}

fn cluster(config: &Config, args: &StopArgs) -> Exit {
    let because = args.because.as_deref().unwrap_or_default().trim();
    if because.is_empty() && !args.withdraw {
        let message = "error: --cluster needs --because TEXT: the reason, for the journal";
        return fail(Exit::Usage, message);
    }
    with_store(config, async |store| match args.withdraw {
        true => withdraw(config, store).await,
        false => request_cluster_stop(&without_left(config).await, store, because, args.yes).await,
    })
}

async fn request_cluster_stop(config: &Config, store: &Store, because: &str, yes: bool) -> Exit {
    if let Err(error) = require_key(config, store).await {
        return fail(Exit::No, &format!("{error}\n  help: or run on each node: systemctl stop kafka-node"));
    }
    let online = match await_supervisors(config, store).await {
        Ok(online) => online,
        Err(error) => {
            let help = "run on each node: systemctl stop kafka-node";
            return fail(Exit::Unavailable, &format!("no node was stopped: {error}\n  help: {help}"));
        }
    };
    let mut text = "all nodes will stop, usually within 30 s, without a safety check;\n\
                    start each of them again with: systemctl start kafka-node"
        .to_owned();
    for node in &config.nodes {
        let state = match online.iter().find(|online| online.node == node.name) {
            Some(online) if online.seen.healthy => "healthy".to_owned(),
            Some(online) => format!("not healthy: {}", online.seen.status),
            None => {
                "unreachable; if kafka-node still runs on that node, log in to it and run: systemctl stop kafka-node"
                    .to_owned()
            }
        };
        text.push_str(&format!("\n  {}: {state}", node.name));
    }
    print(&text);
    if !yes && let Err(exit) = confirm("stop all nodes?", "no node was stopped") {
        return exit;
    }
    let by = user_and_node(config);
    store.outrank_earlier_stops(&online).await;
    match store.order_cluster_stop(&by, because, REQUEST_TIMEOUT).await {
        Ok(message) => {
            log_change(&format!("a stop of all nodes was requested by {by}, because: {because}"));
            print(&format!("all nodes are stopping: {message}\nto see the progress of this node: kafka-node why"));
            Exit::Yes
        }
        Err(error) => {
            let message = error.describe("the request to stop all nodes was stored");
            let help = "if kafka-node status --cluster does not show the request, run this command again";
            fail(Exit::No, &format!("{message}\n  help: {help}"))
        }
    }
}

/// Returns the running supervisors. Waits for a supervisor that has just started, because it would ignore a request to
/// stop all nodes that is older than itself. It announces itself when it has read the stored requests.
async fn await_supervisors(config: &Config, store: &Store) -> Result<Vec<OnlineNode>, String> {
    let mut is_printed = false;
    let attempt = async || {
        let online: Vec<OnlineNode> = match store.presences(REQUEST_TIMEOUT).await {
            Ok(online) => online.into_iter().flatten().collect(),
            Err(error) => return Ok(Err(error.to_string())),
        };
        let is_ready =
            |node: &&Node| online.iter().any(|it| it.node == node.name && it.seen.status != Presence::STOPPING);
        let missing: Vec<_> =
            config.nodes.iter().filter(|node| !is_ready(node)).map(|node| node.name.as_str()).collect();
        if missing.is_empty() {
            return Ok(Ok(online));
        }
        if !std::mem::replace(&mut is_printed, true) {
            let (names, limit) = (missing.join(", "), FIRST_READ.as_secs());
            print(&format!("waiting up to {limit} s for kafka-node on {names}, which may just be starting"));
        }
        Err(online)
    };
    poll(Deadline::after(FIRST_READ), PAUSE, attempt).await.unwrap_or_else(Ok)
}

async fn withdraw(config: &Config, store: &Store) -> Exit {
    let by = user_and_node(config);
    let withdrawn = match store.reset::<UpgradeDoc>(Resettable::ClusterStop, &by, "", REQUEST_TIMEOUT).await {
        Ok(replaced) => return reset::report(Resettable::ClusterStop, &by, &replaced),
        Err(StoreError::Refused(_)) => store.withdraw_cluster_stop(REQUEST_TIMEOUT).await, // it is not damaged
        Err(error) => Err(error),
    };
    match withdrawn {
        Ok(true) => {
            log_change(&format!("the request to stop all nodes was withdrawn by {by}"));
            print(
                "the request to stop all nodes is withdrawn: nodes that are not stopping yet keep running, and the safety check applies again",
            );
        }
        Ok(false) => drop(print("there is no request to stop all nodes")),
        Err(error) => {
            let message = error.describe("the request to stop all nodes was withdrawn");
            let help = "run this command again; to see whether the request still exists: kafka-node status --cluster";
            return fail(Exit::No, &format!("{message}\n  help: {help}"));
        }
    }
    Exit::Yes
}
