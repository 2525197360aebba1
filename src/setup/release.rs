//! The steps of `setup` that install a release of Kafka. Each release is unpacked next to `[kafka] home`, into a
//! directory with its version, and `home` is a link to the release in use. Existing files are never replaced or
//! removed. If `home` is `/usr`, the releases are in `/opt`, and there is no link.
//!
//! Effects: reads the installed files; through `archive`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::machine::host::{is_of_packages, release_directory, release_in};
use crate::machine::node_release::offsets_file;
use crate::plan::features::{may_change, suits_config};

use super::Machine;
use super::archive::{archive, differing_programs};
use super::curl::NO_CURL;
use super::download::Download;
use super::home_link::{chosen, follow_upgrade, forget_chosen, keep_link, link_step, safe_link_step, switch_to};
use super::step::{Action, SetupStep, State};

pub(super) fn step(what: String, state: State, detail: String) -> SetupStep {
    SetupStep::new(what, "both JVMs run the jars in its libs directory", state, detail)
}

/// Returns the state of the installed release; or, if the operator named a release, the two steps that install it.
pub(super) fn steps(machine: &mut Machine<'_>) -> Vec<SetupStep> {
    let (home, request) = (&machine.config.kafka.home, machine.request);
    if let Some(wanted) = &request.release
        && let Err(detail) = suits_config(machine.config, wanted)
    {
        return vec![step(format!("Kafka {wanted}"), State::Cannot, format!("it {detail}"))];
    }
    let (version, link) = in_home(machine);
    if let Some(wanted) = &request.release {
        let present = chosen(machine).map(|chosen| chosen.kafka).or(version.clone()).unwrap_or_default();
        let ran_kafka_4 = machine.root.at(offsets_file(machine.config)).exists();
        let unknown_features = machine.config.uses_controllers().then(BTreeMap::new);
        if let Err(detail) = may_change(unknown_features.as_ref(), ran_kafka_4, &present, wanted) {
            return vec![step(format!("Kafka {wanted}"), State::Cannot, detail)];
        }
    }
    if let Some(download) = &request.download {
        return install(machine, &download.version, |target, unpacked| {
            download_step(machine, download, target, unpacked)
        });
    }
    let Some(path) = &request.archive else {
        if let Some(wanted) = &request.release {
            return vec![switch_to(machine, wanted, link.as_deref())];
        }
        if let Some(step) = follow_upgrade(machine) {
            return vec![step];
        }
        let (state, detail) = match (version, link) {
            (Some(version), link) => {
                let link = link.map_or(String::new(), |link| format!(", a link to {}", link.display()));
                let chosen = chosen(machine).filter(|chosen| chosen.kafka != version);
                let note = chosen.map_or(String::new(), |chosen| {
                    format!(
                        "; this version is not in use: kafka-node upgrade has switched this node to Kafka {}",
                        chosen.kafka
                    )
                });
                (State::Already, format!("Kafka {version}{link}{note}"))
            }
            (None, _) => {
                let unpack = "setup --kafka VERSION downloads and unpacks a release";
                (State::Left, format!("libs/kafka_*.jar does not exist: {unpack}"))
            }
        };
        return vec![step(format!("Kafka in {}", home.display()), state, detail)];
    };
    let refused = |detail| vec![step(format!("Kafka from {}", path.display()), State::Cannot, detail)];
    let archive = match archive(path, machine.programs) {
        Ok(archive) => archive,
        Err(detail) => return refused(format!("{} is refused: {detail}", path.display())),
    };
    let sha512 = &archive.sha512;
    let compared = match &request.sha512 {
        Some(given) if given != sha512 => {
            let why = "the file is incomplete, or --sha512 belongs to another file; check the value, or download the file again";
            return refused(format!("its SHA-512 is {sha512}, but --sha512 is {given}: {why}"));
        }
        Some(_) => "the same as --sha512",
        None => "to verify it, set --sha512 to the value on the download page",
    };
    install(machine, &archive.version, |target, unpacked| {
        let shown = unpacked.display();
        let what = format!("Kafka {} in {}", archive.version, target.display());
        match differing_programs(&archive.files, &machine.root.at(unpacked)).as_deref() {
            None => step(what, State::Change, format!("not installed yet; SHA-512 {sha512} ({compared})")).actions(
                [vec![Action::Compare(path.clone(), sha512.clone())], unpack_actions(path, None, target)].concat(),
            ),
            Some([]) => {
                let detail = format!("{shown} contains all files of the archive; SHA-512 {sha512} ({compared})");
                step(what, State::Already, detail)
            }
            Some(_) if unpacked != target => {
                let beside = target.display();
                let help = format!(
                    "if {shown} has no Kafka or a damaged copy, move it away and run setup again; to keep {shown}, unpack the archive into {beside} with tar"
                );
                step(what, State::Cannot, format!("{shown} is not a link, so setup does not replace it: {help}"))
            }
            Some([example, rest @ ..]) => {
                let detail = format!("{} of its files differ from the archive, e.g. {example}", rest.len() + 1);
                step(what, State::Cannot, format!("{shown} exists, but {detail}: move the directory away"))
            }
        }
    })
}

/// A release that is unpacked already is not downloaded, so its files are not compared.
pub(super) fn download_step(machine: &Machine<'_>, download: &Download, target: &Path, unpacked: &Path) -> SetupStep {
    let (version, place, shown) = (&download.version, machine.root.at(unpacked), unpacked.display());
    let what = format!("Kafka {version} in {}", target.display());
    if release_in(&place).as_ref() == Some(version) {
        step(what, State::Already, format!("{shown} contains this release; nothing is downloaded or compared"))
    } else if fs::symlink_metadata(&place).is_ok() {
        step(what, State::Cannot, format!("{shown} exists, but does not contain this release: move the directory away"))
    } else if let Some(obstacle) = download.obstacle() {
        step(what, State::Cannot, obstacle)
    } else if machine.programs.has("curl") {
        // In that directory, the file is removed after a failure, and by the next setup after an interruption.
        let file = staging(target).join(".download.tgz");
        step(what, State::Change, "not installed yet".to_owned()).actions(unpack_actions(&file, Some(download), target))
    } else {
        step(what, State::Cannot, NO_CURL.to_owned())
    }
}

/// The steps that install the release `new`. `unpack` makes the first one, from the directory for that release and the
/// directory that may have it already.
fn install(machine: &Machine<'_>, new: &str, unpack: impl FnOnce(&Path, &Path) -> SetupStep) -> Vec<SetupStep> {
    let (home, request) = (&machine.config.kafka.home, machine.request);
    let (target, (version, link)) = (release_directory(home, new), in_home(machine));
    // Only an upgrade replaces the first release, and that needs a cluster that runs. A configuration with ZooKeeper may
    // be that of a cluster that has migrated.
    let is_first = version.is_none() && request.release.is_none() && machine.config.uses_controllers();
    if let Some(detail) = suits_config(machine.config, new).err().filter(|_| is_first) {
        return vec![step(format!("Kafka {new}"), State::Cannot, format!("it {detail}"))];
    }
    // The operator created a directory at `home`, not a link. Another release goes beside it, where an upgrade finds
    // it.
    let is_directory = link.is_none() && fs::symlink_metadata(machine.root.at(home)).is_ok() && target != *home;
    let is_in_home = is_directory && !is_of_packages(home) && version.as_ref().is_none_or(|version| version == new);
    let unpack = unpack(&target, if is_in_home { home } else { &target });
    let linked = (target != *home && !is_directory).then(|| match (&request.release, version) {
        (Some(wanted), _) if wanted != new => switch_to(machine, wanted, link.as_deref()),
        (Some(wanted), _) => forget_chosen(machine, wanted, safe_link_step(machine, link.as_deref(), &target)),
        (None, Some(_)) => follow_upgrade(machine)
            .filter(|_| chosen(machine).is_some_and(|chosen| chosen.kafka == new))
            .unwrap_or_else(|| keep_link(link_step(home, link.as_deref(), &target), new)),
        (None, None) => safe_link_step(machine, link.as_deref(), &target),
    });
    let ignored = request.release.as_deref().filter(|_| is_directory && !is_in_home);
    let ignored = ignored.map(|wanted| switch_to(machine, wanted, link.as_deref()));
    [unpack].into_iter().chain(linked).chain(ignored).collect()
}

/// The version in `[kafka] home`, and the target if that is a link.
pub(super) fn in_home(machine: &Machine<'_>) -> (Option<String>, Option<PathBuf>) {
    let home = &machine.config.kafka.home;
    let place = machine.root.at(home);
    (release_in(&place), fs::read_link(&place).ok().filter(|_| !is_of_packages(home)))
}

/// Unpacks into a temporary directory next to the target. The owners and modes in the archive are ignored. Without
/// --force-local, tar would interpret a colon in the file name as the end of a host name.
fn unpack_actions(archive: &Path, download: Option<&Download>, target: &Path) -> Vec<Action> {
    let staging = staging(target);
    let (file, into) = (archive.display().to_string(), staging.display().to_string());
    let tar = ["tar", "--force-local", "--extract", "--gzip", "--no-same-owner", "--strip-components=1"];
    let extract = Action::run(&[tar.as_slice(), &["--directory", &into, "--file", &file]].concat());
    // Remove the files of an interrupted setup.
    let mut actions = vec![Action::run(&["rm", "--recursive", "--force", &into])];
    match download {
        None => actions.extend([Action::run(&["mkdir", "--parents", &into]), extract]),
        Some(download) => actions.extend([
            // No other user may replace the file after its check.
            Action::run(&["mkdir", "--parents", "--mode=0700", &into]),
            Action::Download(download.clone(), archive.to_owned()),
            extract,
            Action::run(&["rm", &file]),
        ]),
    }
    actions.push(Action::run(&["chmod", "--recursive", "u=rwX,go=rX", &into]));
    actions.push(Action::Publish(staging, target.to_path_buf()));
    actions
}

/// Where the release for `target` is downloaded and unpacked.
pub(super) fn staging(target: &Path) -> PathBuf {
    temporary_name(target, "unpacking")
}

pub(super) fn temporary_name(path: &Path, doing: &str) -> PathBuf {
    path.with_file_name(format!(".{}.{doing}", path.file_name().unwrap_or_default().display()))
}
