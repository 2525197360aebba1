//! The steps of `setup` that make `[kafka] home` a link to a release.
//!
//! Unpacking a release does not upgrade the node: the link changes only in a first installation, after an upgrade, or
//! if `--use` names the release. So a node that restarts for any other reason keeps its release.
//!
//! Effects: reads the installed files, and the release that an upgrade has chosen.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use crate::checks::used_paths::UsedPath;
use crate::jvm::home_paths::paths_in_home;
use crate::machine::capped;
use crate::machine::host::{is_of_packages, release_directory, release_in};
use crate::machine::mounts;
use crate::machine::node_release::{chosen_file, read_release};
use crate::model::{MigrationPhase, Release};

use super::Machine;
use super::release::{in_home, step, temporary_name};
use super::step::{Action, Outcome, SetupStep, State};

/// Keeps the link unchanged, because the node already has a release.
pub(super) fn keep_link(step: SetupStep, version: &str) -> SetupStep {
    if step.state != State::Change {
        return step;
    }
    let detail = format!(
        "{}; on a node that has never run: kafka-node setup --use {version}; to switch all nodes to the new Kafka version: kafka-node upgrade --to {version}",
        step.words
    );
    SetupStep::new(step.what, step.why, State::Left, detail)
}

/// The release that `kafka-node upgrade` has chosen for the node. It takes precedence over `[kafka] home`.
pub(super) fn chosen(machine: &Machine<'_>) -> Option<Release> {
    read_release(&capped::read(machine.root.at(chosen_file(machine.config)), capped::SHORT).ok()?)
}

/// Makes `[kafka] home` a link to the release that an upgrade has chosen. `None` if there is nothing to do.
pub(super) fn follow_upgrade(machine: &Machine<'_>) -> Option<SetupStep> {
    let chosen = chosen(machine).filter(|it| it.phase().is_none_or(|phase| phase == MigrationPhase::Done))?;
    relink(machine, &chosen.kafka, &paths_in_home(machine.root, machine.config))
}

/// A `home` with the version in its name is the place of that release. A vendor's `home` has other programs too.
pub(super) fn is_apaches(machine: &Machine<'_>) -> bool {
    let home = &machine.config.kafka.home;
    let is_versioned = in_home(machine).0.is_none_or(|old| release_directory(home, &old) == *home);
    !is_versioned && !is_of_packages(home) && machine.root.at(home).join("libs").is_dir()
}

/// Makes `[kafka] home` a link to the release `new`, so that the tools in `bin` are those of that release. The old one
/// stays beside it under its version, where `upgrade --back` finds it. `in_use` are the paths that would be lost.
/// `None` if there is nothing to do.
pub(super) fn relink(machine: &Machine<'_>, new: &str, in_use: &[(UsedPath, PathBuf)]) -> Option<SetupStep> {
    let (home, (old, link)) = (&machine.config.kafka.home, in_home(machine));
    let (old, link) = (old.filter(|old| old != new)?, link.as_deref());
    let [target, aside] = [new, &old].map(|version| release_directory(home, version));
    if !machine.root.at(&target).is_dir() || !is_apaches(machine) {
        return None;
    }
    let mut step = link_step(home, link, &target);
    step.warnings.clear();
    let left = |why: String| {
        Some(SetupStep::new(
            step.what.clone(),
            step.why.clone(),
            State::Left,
            format!("the services run Kafka {new}, but {why}"),
        ))
    };
    let has_aside = fs::symlink_metadata(machine.root.at(&aside)).is_ok();
    let is_mount_point = mounts::point(machine.root, home).is_some_and(|point| point == *home);
    if let Some((used, _)) = in_use.first() {
        return left(format!("the configuration uses {}, so {} stays as it is", used.path.display(), home.display()));
    }
    let keep = match (link, has_aside) {
        (Some(_), true) => None,
        (Some(link), false) => Some(Action::run(&[
            "ln",
            "--symbolic",
            "--no-dereference",
            &link.to_string_lossy(),
            &aside.to_string_lossy(),
        ])),
        (None, false) if is_mount_point => return left(format!("{} is a mount point", home.display())),
        (None, false) => Some(Action::Rename(home.clone(), aside.clone())),
        (None, true) => return left(format!("{} is not a link, and {} exists too", home.display(), aside.display())),
    };
    step.actions.splice(..0, keep);
    step.words =
        format!("kafka-node upgrade has switched this node to Kafka {new}; Kafka {old} stays in {}", aside.display());
    Some(step)
}

/// Switches the node to a release that was unpacked before.
pub(super) fn switch_to(machine: &Machine<'_>, wanted: &str, link: Option<&Path>) -> SetupStep {
    let home = &machine.config.kafka.home;
    let target = release_directory(home, wanted);
    let shown = target.display();
    let cannot = |detail| step(format!("Kafka {wanted} in {shown}"), State::Cannot, detail);
    if link.is_none() && fs::symlink_metadata(machine.root.at(home)).is_ok() {
        let home = home.display();
        return cannot(format!(
            "{home} is not a link, so setup does not replace it: use kafka-node upgrade --to {wanted}, which needs no link"
        ));
    }
    if release_in(&machine.root.at(&target)).as_deref() != Some(wanted) {
        return cannot(format!(
            "{shown} does not contain Kafka {wanted}: first unpack that version with setup --kafka {wanted}"
        ));
    }
    forget_chosen(machine, wanted, safe_link_step(machine, link, &target))
}

/// Adds an action that replaces the choice of `kafka-node upgrade`, because the node would otherwise ignore the release
/// `wanted`.
pub(super) fn forget_chosen(machine: &Machine<'_>, wanted: &str, mut step: SetupStep) -> SetupStep {
    let file = chosen_file(machine.config);
    if step.state != State::Cannot && machine.root.at(&file).exists() {
        let current = chosen(machine);
        let phase = current.as_ref().and_then(|release| release.phase());
        let file = file.display().to_string();
        let action = match phase {
            // The data of a broker that has migrated looks like that of a cluster with ZooKeeper. Only this file says
            // that it belongs to this cluster.
            Some(MigrationPhase::Done) => {
                let change = || Action::run(&["sed", "--in-place", &format!("s/^kafka=.*/kafka={wanted}/"), &file]);
                current.is_some_and(|release| release.kafka != wanted).then(change)
            }
            // Without the file, the node would ask the cluster for its release.
            None => current.map(|_| Action::run(&["sed", "--in-place", "/^[^#]/d", &file])),
            Some(_) => {
                let why = "setup cannot change the Kafka version while kafka-node upgrade migrates the cluster from ZooKeeper";
                return SetupStep::new(
                    step.what,
                    step.why,
                    State::Cannot,
                    format!("{why}: try again after the migration"),
                );
            }
        };
        if step.state == State::Already && action.is_some() {
            (step.state, step.result) = (State::Change, Outcome::NotDone);
            step.words = "the link is correct, but the Kafka version that kafka-node upgrade saved in state_dir takes precedence; setup makes the node use the linked version".to_owned();
        }
        step.actions.extend(action);
    }
    step
}

/// As [`link_step`] for `[kafka] home`, unless the node would lose a path below the link. A running JVM follows the
/// link too, and fails at once without its data.
pub(super) fn safe_link_step(machine: &Machine<'_>, current_target: Option<&Path>, target: &Path) -> SetupStep {
    let home = &machine.config.kafka.home;
    let step = link_step(home, current_target, target);
    let is_lost = |(used, rest): &(UsedPath, PathBuf)| {
        // An entry of the class path may end with a wildcard.
        let rest = rest.parent().filter(|_| rest.ends_with("*")).unwrap_or(rest);
        let [now, then] = [home.as_path(), target].map(|top| fs::canonicalize(machine.root.at(top).join(rest)).ok());
        // Logs and dumps may continue in another directory.
        let is_data = used.written && !used.key.ends_with("jvm_options") && used.key != "[paths] log_dir";
        now.is_some() && if is_data { now != then } else { then.is_none() }
    };
    let Some((used, _)) =
        paths_in_home(machine.root, machine.config).into_iter().find(is_lost).filter(|_| step.state == State::Change)
    else {
        return step;
    };
    let (key, path, home) = (used.key, used.path.display(), home.display());
    let detail = format!(
        "{key} uses {path}, which would stay behind in the old release: use kafka-node upgrade, which needs no link, or first move it out of {home}"
    );
    SetupStep::new(step.what, step.why, State::Cannot, detail)
}

/// Makes `home` a link to `target`.
pub(super) fn link_step(home: &Path, current_target: Option<&Path>, target: &Path) -> SetupStep {
    let name = Path::new(target.file_name().unwrap_or_default());
    let step = |state, detail: String| {
        let why = "with this link, [kafka] home stays the same for every Kafka version";
        SetupStep::new(format!("{} -> {}", home.display(), name.display()), why, state, detail)
    };
    let detail = match current_target {
        Some(current_target) if current_target == name || current_target == target => {
            return step(State::Already, "the link is correct".to_owned());
        }
        Some(current_target) => format!("it points to {}", current_target.display()),
        None => "the link does not exist".to_owned(),
    };
    // Create the link under another name and rename it, so that other processes always find the old or the new target.
    let new = temporary_name(home, "linking");
    let ln = ["ln", "--symbolic", "--force", "--no-dereference", &name.to_string_lossy(), &new.to_string_lossy()];
    let mut step =
        step(State::Change, detail).actions(vec![Action::run(&ln), Action::Publish(new, home.to_path_buf())]);
    step.warnings.extend(current_target.map(|_| {
        "running services keep their Kafka version until they restart; to switch all nodes: kafka-node upgrade"
            .to_owned()
    }));
    step
}
