//! `kafka-node key`, and what the commands that give orders do about the key.
//!
//! Effects: through `cluster_key`, the file; the shared documents; the terminal.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::apply::document::ApplyDoc;
use crate::cluster::documents::error::DocumentError;
use crate::cluster::documents::keys;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::store::{Procedure, REQUEST_TIMEOUT, Store, StoreError, Trust};
use crate::config::{self, Config, Source};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::programs::quoted;
use crate::model::{Objection, ObjectionCode, Priority, without_brackets};
use crate::security::cluster_key::{self, KeyFiles};
use crate::upgrade::stages::document::UpgradeDoc;
use crate::workflow::{CommandError, Documents, LongWork};

use super::common::{confirm, fail, log_change, now, print, print_remark, user_and_node, with_store};
use super::{Exit, SourceArgs, with_running};

/// A supervisor tells of a new key within this time.
const NOTICE_LIMIT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `kafka-node key`.
#[derive(Clone, Debug, Args)]
pub(super) struct KeyArgs {
    #[command(subcommand)]
    verb: Option<KeyVerb>,
}

#[derive(Clone, Debug, Subcommand)]
enum KeyVerb {
    /// Write cluster.key beside the configuration file, and print how to copy it
    ///
    /// Run it on one node. The nodes may run or not, and need no reload.
    Create {
        /// Replace the key, for example after it has leaked
        #[arg(long)]
        replace: bool,
    },
    /// Show unfinished work that has no proof, and let the nodes continue it
    ///
    /// For a rolling restart, a change or an upgrade that began before all nodes had their present key. Agree only to
    /// work that you have ordered.
    Adopt {
        /// Do not ask for confirmation
        #[arg(long, short = 'y')]
        yes: bool,
    },
}

pub(super) fn key(source: &SourceArgs, args: &KeyArgs) -> Exit {
    match args.verb {
        None => with_running(source, |config| with_store(&config, async |store| compare(&config, store).await)),
        Some(KeyVerb::Create { replace }) => create(&source.resolve(), replace),
        Some(KeyVerb::Adopt { yes }) => with_running(source, |config| {
            with_store(&config, async |store| adopt(&config, store, yes).await.unwrap_or_else(|it| fail(Exit::No, &it)))
        }),
    }
}

async fn compare(config: &Config, store: &Store) -> Exit {
    match objections(config, store).await {
        Ok(objections) if objections.is_empty() => {
            print("each node that runs has this node's key");
            Exit::Yes
        }
        Ok(objections) => fail(Exit::No, &Vec::from_iter(objections.iter().map(Objection::to_string)).join("\n")),
        Err(error) => fail(Exit::Unavailable, &format!("cannot compare the keys: {error}")),
    }
}

fn create(source: &Source, replaces: bool) -> Exit {
    let config_file = std::path::absolute(&source.path).unwrap_or_else(|_| source.path.clone());
    let file = cluster_key::file(&config_file);
    let written = match (file.symlink_metadata().is_ok(), replaces) {
        (true, false) => Err(format!("{} exists; to replace it: kafka-node key create --replace", file.display())),
        (true, true) => cluster_key::replace(&config_file),
        (false, _) => cluster_key::create(&config_file).map(drop),
    };
    if let Err(error) = written {
        return fail(Exit::No, &format!("nothing was changed: {error}"));
    }
    let mut text = format!("wrote {}", file.display());
    let hosts = match config::load(source) {
        Ok(config) => other_hosts(&config),
        Err(_) => vec!["NODE".to_owned()],
    };
    if !hosts.is_empty() {
        text += "\nCopy it to the other nodes; do not run key create there:";
        text.extend(hosts.iter().map(|host| format!("\n  {}", copy_command(&file, host))));
    }
    print(&text);
    Exit::Yes
}

fn other_hosts(config: &Config) -> Vec<String> {
    let others = config.nodes.iter().filter(|node| node.name != config.this_node().name);
    // ssh refuses the brackets of an IPv6 address.
    others.map(|node| without_brackets(&node.address).to_owned()).collect()
}

/// Unlike scp, tar keeps the group.
fn copy_command(file: &Path, host: &str) -> String {
    let directory = quoted(&file.parent().unwrap_or(file).to_string_lossy());
    format!("tar -C {directory} -c cluster.key | ssh root@{host} tar -C {directory} -x")
}

async fn adopt(config: &Config, store: &Store, yes: bool) -> Result<Exit, String> {
    require_key(config, store).await.map_err(|error| error.to_string())?;
    let limit = REQUEST_TIMEOUT;
    let (roll, upgrade, apply) = tokio::try_join!(
        store.unsigned_roll(limit),
        store.unsigned_work::<UpgradeDoc>(limit),
        store.unsigned_work::<ApplyDoc>(limit)
    )
    .map_err(|error| format!("cannot read the unfinished work: {error}"))?;
    let (upgrade, apply) = (upgrade.filter(|it| it.is_unfinished), apply.filter(|it| it.is_unfinished));
    // A finished rolling restart may be the present stage of the other work.
    if upgrade.is_none() && apply.is_none() && !roll.as_ref().is_some_and(|it| it.is_unfinished) {
        print("there is no unfinished work without a proof");
        return Ok(Exit::Yes);
    }

    let (last, now) = (roll.as_ref().map(|it| &it.doc), now());
    let mut lines = Vec::from_iter(last.map(|roll| describe_roll(roll, &now)));
    lines.extend(upgrade.iter().filter_map(|it| Some(it.doc.upgrade.as_ref()?.lines(last, &now))));
    lines.extend(apply.iter().filter_map(|it| Some(it.doc.change.as_ref()?.lines(last, &now))));
    print(&Vec::from_iter(lines.iter().map(|lines| lines.join("\n  "))).join("\n"));
    if !yes && let Err(exit) = confirm("Any client may have written this. Have you ordered it?", "nothing was changed")
    {
        return Ok(exit);
    }

    // The rolling restart comes first: signed work takes an unsigned one for aborted.
    // What an operator has agreed to is not shown, so it is not signed.
    let failed = |error: StoreError| error.describe("the work has got its proof");
    if let Some(roll) = &roll {
        store.adopt(roll, RollDoc { examined: None, ..roll.doc.clone() }.render(), limit).await.map_err(failed)?;
    }
    if let Some(upgrade) = &upgrade {
        store.adopt(upgrade, upgrade.doc.without_consents().render(), limit).await.map_err(failed)?;
    }
    if let Some(apply) = &apply {
        store.adopt(apply, apply.doc.without_question().render(), limit).await.map_err(failed)?;
    }
    log_change(&format!("{} has run kafka-node key adopt", user_and_node(config)));
    print("the nodes follow this work from now on; what is paused stays so until its resume");
    Ok(Exit::Yes)
}

fn describe_roll(roll: &RollDoc, now: &str) -> Vec<String> {
    let releases = roll.steps.iter().filter_map(|it| Some(format!("{} changes to {}", it.node, it.release.as_ref()?)));
    roll.lines(now).into_iter().chain(releases).collect()
}

/// Fails unless each node that runs would follow an order of this command. A cluster that does not respond is left to
/// the command itself.
pub(super) async fn require_key(config: &Config, store: &Store) -> Result<(), CommandError> {
    match objections(config, store).await.unwrap_or_default() {
        objections if objections.is_empty() => Ok(()),
        objections => Err(CommandError::listing("nothing was changed", objections)),
    }
}

/// Waits for nodes that may not have noticed a new key yet.
async fn objections(config: &Config, store: &Store) -> Result<Vec<Objection>, DocumentError> {
    let own = KeyFiles::of(config).read();
    if let Some(problem) = own.problem().filter(|_| own.is_empty()) {
        return Ok(vec![ObjectionCode::KeyMissing.because(problem)]);
    }
    let has_file = cluster_key::file(&config.origin.source().path).exists();
    let has_said = Cell::new(false);
    let attempt = async || {
        let mut online = match store.online().await {
            Ok(online) => online,
            Err(error) => return Ok(Err(error)),
        };
        online.retain(|it| config.nodes.iter().any(|node| node.name == it.node));
        let objections = keys::objections(&own.fingerprints(), has_file, &online);
        let may_pass = |it: &Objection| it.is(ObjectionCode::KeyDiffers) || it.is(ObjectionCode::NodeSilent);
        if objections.is_empty() || !objections.iter().all(may_pass) {
            return Ok(Ok(objections));
        }
        if !has_said.replace(true) {
            let text = format!("waiting up to {} s until all nodes have the key", NOTICE_LIMIT.as_secs());
            print_remark(Priority::Info, &text);
        }
        Err(objections)
    };
    poll(Deadline::after(NOTICE_LIMIT), PAUSE, attempt).await.unwrap_or_else(Ok)
}

/// The result of `read`, for a command that only shows work. It warns if the nodes ignore that work.
pub(super) async fn also_unsigned<T>(
    store: &Store,
    read: impl AsyncFn(&Store) -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    match read(store).await {
        Err(error) if error.is_unsigned() => {
            print_remark(Priority::Warning, &format!("warning: {error}"));
            read(&store.trusting(Trust::Any)).await
        }
        read => read,
    }
}
