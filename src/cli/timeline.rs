//! `kafka-node timeline`: prints the steps of the last start, stop or rolling restart, from the history of this node or
//! from ZooKeeper.
//!
//! Effects: reads the history files; queries ZooKeeper; writes the picture.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::cluster::store::REQUEST_TIMEOUT;
use crate::config::Config;
use crate::jvm::started;
use crate::report::history::read;
use crate::report::timeline::{Timeline, episodes, of_roll};

use super::Exit;
use super::common::{fail, print, with_store};

/// Arguments of `kafka-node timeline`.
#[derive(Clone, Debug, Args)]
pub(super) struct TimelineArgs {
    /// 1 is the last start or stop, 2 the one before
    #[arg(default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    back: u16,
    /// Show a stop instead of a start
    #[arg(long)]
    stop: bool,
    /// Show the last rolling restart, node by node
    #[arg(long, conflicts_with_all = ["stop", "back"])]
    roll: bool,
    /// Also write an SVG picture
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// `config` is `None` if the configuration is invalid.
pub(super) fn timeline(node: &str, state_dir: &Path, config: Option<&Config>, args: &TimelineArgs) -> Exit {
    match config {
        Some(config) if args.roll => {
            with_store(&config.as_running(&started::running(config)), async |store| {
                match store.read_roll(REQUEST_TIMEOUT).await {
                    Ok(roll) => show(
                        roll.as_ref().and_then(of_roll),
                        "the cluster",
                        "there was no rolling restart yet, or the last one has not restarted any node",
                        args,
                    ),
                    Err(error) => fail(Exit::Unavailable, &format!("cannot read the rolling restart: {error}")),
                }
            })
        }
        None if args.roll => fail(Exit::BadConfig, "--roll needs a valid configuration, to find ZooKeeper"),
        _ => match read(state_dir) {
            Ok(history) => {
                let wanted = if args.stop { "stop" } else { "start" };
                let mut found = episodes(&history.entries).into_iter().rev().filter(|it| it.kind == wanted);
                let found = found.nth(usize::from(args.back) - 1);
                let entries = match args.back {
                    1 => format!("no {wanted}"),
                    back => format!("fewer than {back} {wanted}s"),
                };
                show(
                    found,
                    node,
                    &format!("the history of this node records {entries}; to see all entries: kafka-node history"),
                    args,
                )
            }
            Err(error) => fail(Exit::No, &format!("failed to {error}")),
        },
    }
}

fn show(found: Option<Timeline>, subject: &str, not_found: &str, args: &TimelineArgs) -> Exit {
    let Some(found) = found else { return fail(Exit::No, not_found) };
    if let Some(path) = &args.svg
        && let Err(error) = fs::write(path, found.svg(subject))
    {
        return fail(Exit::No, &format!("cannot write {}: {error}", path.display()));
    }
    match args.json {
        true => print(&serde_json::to_string_pretty(&found).unwrap_or_default()),
        false => print(&found.text(subject)),
    };
    Exit::Yes
}
