//! Carries out the effects that `installation` lists. `kafka-node run` calls it before it makes its plan, because a
//! ZooKeeper server gets other members.
//!
//! Effects: writes, renames and removes files of the quorum member and in `state_dir`; asks the other members; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::checks::VOTERS;
use crate::checks::start_facts::controller_log;
use crate::cluster::preconditions::empty_member::other_voters;
use crate::config::Config;
use crate::jvm::files::PLAIN_MODE;
use crate::jvm::running_roles;
use crate::machine::atomic_write::{Durability, copy_whole, write_whole};
use crate::machine::background::block_on;
use crate::machine::chosen_members::{self, ChosenMembers};
use crate::machine::clock::unix_seconds;
use crate::machine::deadline::Deadline;
use crate::membership::voters::directory;
use crate::model::{DirectoryId, NodeName, Role, Voter};
use crate::preflight::plan_here;
use crate::start_guard::copies::LogEnd;
use crate::start_guard::guard;

use super::copy::{self, names_in, zookeeper_directories};
use super::installation::{Effect, Found, RecoveryOrder, effects};
use super::order::{self, make_empty_directory, remove_directory};

const ASK_LIMIT: Duration = Duration::from_secs(10);

/// What has become of an order.
#[derive(Debug)]
pub(crate) enum Outcome {
    Installed,
    /// The member is as it was. Contains the reason.
    Dropped(String),
}

/// `None` without an order, and while the member runs. After an error the member must not start. Blocks.
pub(crate) fn carry_out(config: &Config) -> Result<Option<Outcome>, String> {
    let Some(order) = order::read(config) else { return Ok(None) };
    let jvm = config.this_node().jvm_with(order.member);
    if running_roles(&config.paths.state_dir).into_iter().any(|role| jvm.has(role)) {
        return Ok(None);
    }
    let reason = match effects(&order, &look(config, &order)?) {
        Ok(effects) => match effects.iter().try_for_each(|effect| perform(config, &order, *effect)) {
            Ok(()) => return Ok(Some(Outcome::Installed)),
            Err(error) if end(config) == Ok(order.before) => error,
            Err(error) => return Err(error),
        },
        Err(void) => void.to_string(),
    };
    order::drop_because(config, &reason).map_err(|error| format!("cannot remove the order: {error}"))?;
    Ok(Some(Outcome::Dropped(reason)))
}

fn look(config: &Config, order: &RecoveryOrder) -> Result<Found, String> {
    copy::require_mounted(config)?;
    let (asked, member) = (config.clone(), order.member);
    let others = block_on(Deadline::after(ASK_LIMIT), async move || other_voters(&asked, member).await);
    let is_rival = |(name, state): &(NodeName, Voter)| {
        *state == Voter::InQuorum || (*state == Voter::Running && order.lost.contains(name))
    };
    Ok(Found {
        now: unix_seconds(),
        end: end(config)?,
        is_kept: kept(config, order).exists(),
        has_rival: others.is_none_or(|others| others.iter().any(is_rival)),
    })
}

fn end(config: &Config) -> Result<Option<LogEnd>, String> {
    Ok(copy::of_member(config)?.map(|copy| copy.end))
}

/// Where the controller's former log stays.
fn kept(config: &Config, order: &RecoveryOrder) -> PathBuf {
    config.paths.state_dir.join("kept").join(format!("metadata.{}", order.made_at))
}

fn perform(config: &Config, order: &RecoveryOrder, effect: Effect) -> Result<(), String> {
    let log = controller_log(config);
    // Kafka refuses an unknown directory among its partitions, but deletes one whose name ends like this.
    let [draft, former] = [1, 2].map(|number| log.with_file_name(format!("__kafka_node-0.{number:032}-delete")));
    let (snapshots, transactions) = zookeeper_directories(config);
    let done = match effect {
        Effect::Keep => keep(&log, &kept(config, order)),
        Effect::Format => return format(config, order),
        Effect::Draft => copy_directory(&order::files(config), &draft),
        Effect::MoveAside => remove_directory(&former).and_then(|()| match rename(&log, &former) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            renamed => renamed,
        }),
        Effect::Install => rename(&draft, &log),
        Effect::AddLog => add_files(&order::files(config), &snapshots, &transactions),
        Effect::StoreEpoch => ["acceptedEpoch", "currentEpoch"].iter().try_for_each(|name| {
            let epoch = order.after.epoch.to_string();
            write_whole(&snapshots.join(name), epoch.as_bytes(), PLAIN_MODE, Durability::PowerCut)
        }),
        Effect::ChooseAlone => choose_alone(config),
        Effect::Finish if order.member == Role::ZooKeeper => order::remove(config),
        Effect::Finish => {
            guard::forget_older_quorum(config);
            remove_directory(&former).and_then(|()| order::remove(config))
        }
    };
    done.map_err(|error| format!("cannot {}: {error}", purpose(effect)))
}

fn purpose(effect: Effect) -> &'static str {
    match effect {
        Effect::Keep => "copy the former metadata log to [paths] state_dir",
        Effect::Format | Effect::Draft | Effect::MoveAside | Effect::Install => "write to the controller's directory",
        Effect::AddLog | Effect::StoreEpoch => "write to ZooKeeper's directory",
        Effect::ChooseAlone | Effect::Finish => "write to [paths] state_dir",
    }
}

fn keep(log: &Path, place: &Path) -> io::Result<()> {
    if place.exists() || names_in(log)?.is_empty() {
        return Ok(());
    }
    let unfinished = place.with_file_name("metadata.unfinished");
    let kept = copy_directory(log, &unfinished).and_then(|()| rename(&unfinished, place));
    // Half a copy must not fill the disk.
    let _ = remove_directory(&unfinished);
    kept?;
    place.parent().and_then(Path::parent).map_or(Ok(()), |state_dir| File::open(state_dir)?.sync_all())
}

/// Kafka makes the indexes again, and they are large.
fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    make_empty_directory(to)?;
    for name in names_in(from)?.iter().filter(|name| !name.ends_with("index")) {
        fs::copy(from.join(name), to.join(name))?;
        File::open(to.join(name))?.sync_all()?;
    }
    File::open(to)?.sync_all()
}

fn add_files(from: &Path, snapshots: &Path, transactions: &Path) -> io::Result<()> {
    for directory in [transactions, snapshots] {
        fs::create_dir_all(directory)?;
        directory.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())?;
    }
    for name in names_in(from)? {
        let to = if name.starts_with("snapshot.") { snapshots } else { transactions };
        copy_whole(&from.join(&name), &to.join(&name), PLAIN_MODE)?;
    }
    Ok(())
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    to.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

fn format(config: &Config, order: &RecoveryOrder) -> Result<(), String> {
    let plan = plan_here(config.clone()).map_err(|finding| finding.text)?;
    let Some(wanted) = order.directory.as_deref().and_then(DirectoryId::parse) else {
        return directory::identify(&plan);
    };
    match directory::format_as(&plan, wanted)? == wanted {
        true => Ok(()),
        false => Err("the controller's directory got another id meanwhile; run kafka-node recover again".to_owned()),
    }
}

fn choose_alone(config: &Config) -> io::Result<()> {
    // The record of the last voters would hold the server back, because the former ones could elect a leader too.
    let voters = config.paths.state_dir.join(Role::ZooKeeper.as_str()).join(VOTERS);
    if voters.exists() {
        write_whole(&voters, b"", PLAIN_MODE, Durability::PowerCut)?;
    }
    let members = serde_json::to_vec(&ChosenMembers::after_recovery(&config.with_members(None)))?;
    write_whole(&chosen_members::file(config), &members, PLAIN_MODE, Durability::PowerCut)
}
