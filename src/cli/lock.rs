//! `kafka-node lock`: shows the maintenance lock, which lets only one node at a time go down, and releases it for a
//! machine that will not return.
//!
//! Effects: writes to ZooKeeper and to the journal.

use clap::{Args, Subcommand};

use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::store::repair::Resettable;
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::model::NodeName;

use super::Exit;
use super::common::{fail, log_change, print, user_and_node, with_store};
use super::reset::{ResetArgs, reset};

/// Arguments of `kafka-node lock`.
#[derive(Clone, Debug, Args)]
pub(super) struct LockArgs {
    #[command(subcommand)]
    command: Option<LockCommand>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum LockCommand {
    /// Show which node has the lock; the default
    Show {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Release the lock of a node whose machine is dead
    ///
    /// A node that returns releases its lock automatically when it is healthy.
    Release {
        /// Node that has the lock
        #[arg(long, value_name = "NAME")]
        holder: String,
        /// Reason, for the journal
        #[arg(long, visible_alias = "reason", value_name = "TEXT")]
        because: String,
        /// Release it even if kafka-node runs on that node; two nodes may then be down at the same time
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Replace a damaged lock by a free one
    ///
    /// Fails if the lock is intact, or if a later kafka-node wrote it.
    Reset(ResetArgs),
}

pub(super) fn lock(config: &Config, args: LockArgs) -> Exit {
    if args.json && !matches!(args.command, None | Some(LockCommand::Show { .. })) {
        return fail(Exit::Usage, "nothing was changed: --json is only for lock show");
    }
    with_store(config, async |store| match args.command.unwrap_or(LockCommand::Show { json: false }) {
        LockCommand::Show { json } => show(config, store, json || args.json).await,
        LockCommand::Release { holder, because, yes } => release(config, store, &holder, &because, yes).await,
        LockCommand::Reset(args) => reset(config, store, Resettable::Lock, &args).await,
    })
}

async fn show(config: &Config, store: &Store, json: bool) -> Exit {
    match store.read_lock(REQUEST_TIMEOUT).await {
        Ok(lock) if json => print(&lock.render()),
        Ok(lock) => print(&describe(&lock, NodeIdentity::here(config, String::new()).ok().as_ref())),
        Err(error) => return fail(Exit::Unavailable, &format!("cannot read the maintenance lock: {error}")),
    };
    Exit::Yes
}

/// Describes the holders, with the boot and machine ids by which an operator recognizes a machine that will not return.
fn describe(lock: &LockDoc, here: Option<&NodeIdentity>) -> String {
    if lock.holders.is_empty() {
        return "the maintenance lock is free: no node has acquired it for a restart or reboot".to_owned();
    }
    let mut text = String::new();
    for holder in &lock.holders {
        let suffix = match here {
            Some(identity) if !holder.is(Some(&identity.machine), identity.node.as_str()) => "",
            Some(identity) if holder.boot == identity.boot => ", which is this node",
            Some(_) => {
                ", which is this node; the node has rebooted since then, and will release the lock when it is healthy"
            }
            None => "",
        };
        text.push_str(&format!("the maintenance lock is held by {holder}{suffix}\n"));
        let roll = if holder.roll.is_empty() { String::new() } else { format!(", rolling restart {}", holder.roll) };
        text.push_str(&format!(
            "  requested by {}, machine id {}, boot id {}{roll}\n",
            holder.by, holder.machine, holder.boot
        ));
    }
    text
}

async fn release(config: &Config, store: &Store, holder: &str, because: &str, yes: bool) -> Exit {
    if because.trim().is_empty() {
        return fail(Exit::Usage, "nothing was changed: kafka-node lock release needs a reason: --because TEXT");
    }
    // A running node releases its lock itself. Ignore an error here: the next request goes to the same servers, and
    // reports it.
    let running = store.presences(REQUEST_TIMEOUT).await.unwrap_or_default().into_iter().flatten();
    if let Some(alive) = running.into_iter().find(|online| online.node.as_str() == holder)
        && !yes
    {
        let message = format!(
            "nothing was changed: kafka-node still runs on {holder}, and releases the lock automatically when {holder} is healthy; state of {holder}: {}\n  \
             help: wait until {holder} is healthy; --yes releases the lock now, but then a second node may go down at the same time",
            if alive.seen.healthy { "healthy" } else { &alive.seen.status }
        );
        return fail(Exit::No, &message);
    }
    let (by, node) = (user_and_node(config), NodeName::new(holder));
    match store.force_release(&node, &by, because, REQUEST_TIMEOUT).await {
        Ok(holder) => {
            let text = format!("the maintenance lock of {holder} was released by {by}, because: {because}");
            log_change(&text);
            print(&text);
            Exit::Yes
        }
        Err(error) => {
            fail(Exit::No, &format!("{}\n  help: kafka-node lock show", error.describe("the lock was released")))
        }
    }
}
