//! The steps of `setup` that install a release of Kafka. Each release is unpacked next to `[kafka] home`, into a
//! directory with its version, and `home` is a link to the release in use. Existing files are never replaced or
//! removed. If `home` is `/usr`, the releases are in `/opt`, and there is no link.
//!
//! Unpacking a release does not upgrade the node: the link changes only in a first installation, after an upgrade, or
//! if `--use` names the release. So a node that restarts for any other reason keeps its release.
//!
//! Only regular files and directories below one top directory are accepted. A release contains nothing else, and an
//! archive could use links or `..` to write outside its directory.
//!
//! Effects: reads the archive with system programs, and reads the installed files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use crate::checks::used_paths::UsedPath;
use crate::jvm::home_paths::paths_in_home;
use crate::machine::host::{is_of_packages, release_directory, release_in};
use crate::machine::kafka_jar;
use crate::machine::mounts;
use crate::machine::node_release::{chosen_file, offsets_file, read_release};
use crate::machine::programs::Programs;
use crate::model::{MigrationPhase, Release, Version};
use crate::plan::features::{may_change, suits_config};

use super::Machine;
use super::download::{Download, NO_CURL};
use super::step::{Action, Outcome, SetupStep, State};

/// The maximum size after unpacking, in bytes. Kafka 2.6.0 has 72 MB; 3.9 has 135 MB.
pub(super) const MAX_BYTES: u64 = 1 << 30;

/// An archive that contains a release.
pub(super) struct Archive {
    /// The SHA-512 of the whole file, in lower case.
    sha512: String,
    /// The version, such as `2.6.0`.
    pub version: String,
    /// Every regular file below the top directory, with its size in bytes.
    files: BTreeMap<String, u64>,
}

fn step(what: String, state: State, detail: String) -> SetupStep {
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
fn in_home(machine: &Machine<'_>) -> (Option<String>, Option<PathBuf>) {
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

fn temporary_name(path: &Path, doing: &str) -> PathBuf {
    path.with_file_name(format!(".{}.{doing}", path.file_name().unwrap_or_default().display()))
}

/// Keeps the link unchanged, because the node already has a release.
fn keep_link(step: SetupStep, version: &str) -> SetupStep {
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
fn chosen(machine: &Machine<'_>) -> Option<Release> {
    read_release(&fs::read(machine.root.at(chosen_file(machine.config))).ok()?)
}

/// Makes `[kafka] home` a link to the release that an upgrade has chosen. `None` if there is nothing to do.
fn follow_upgrade(machine: &Machine<'_>) -> Option<SetupStep> {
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
fn switch_to(machine: &Machine<'_>, wanted: &str, link: Option<&Path>) -> SetupStep {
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
fn forget_chosen(machine: &Machine<'_>, wanted: &str, mut step: SetupStep) -> SetupStep {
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
fn safe_link_step(machine: &Machine<'_>, current_target: Option<&Path>, target: &Path) -> SetupStep {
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
fn link_step(home: &Path, current_target: Option<&Path>, target: &Path) -> SetupStep {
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

/// Parses a SHA-512 as copied from a download page: in upper or lower case, in groups, with the file name before a
/// colon or after the digits.
///
/// # Errors
/// The expected format.
pub fn checksum(text: &str) -> Result<String, String> {
    let digits = text.rsplit_once(':').map_or(text, |(_, digits)| digits);
    let hex = |word: &&str| word.chars().all(|c| c.is_ascii_hexdigit());
    let joined: String = digits.split_whitespace().take_while(hex).collect::<String>().to_ascii_lowercase();
    if joined.len() == 128 {
        return Ok(joined);
    }
    Err(format!(
        "expected a SHA-512 with 128 hexadecimal digits, as on the download page (spaces and case do not matter), but found {} digits",
        joined.len()
    ))
}

pub(super) fn archive(path: &Path, programs: &mut dyn Programs) -> Result<Archive, String> {
    check_gzip(path)?;
    let sha512 = sha512(path, programs)?;
    let list = ["tar", "--force-local", "--list", "--verbose", "--gzip", "--numeric-owner", "--quoting-style=escape"];
    let listing = programs.stdout_of(&[list.as_slice(), &["--file", &path.to_string_lossy()]].concat());
    let listing =
        listing.map_err(|error| format!("it cannot be listed; if it is incomplete, download it again ({error})"))?;
    let (version, files) = contents(&listing)?;
    Ok(Archive { sha512, version, files })
}

/// Names the usual mistakes, for which sha512sum and tar have no helpful message.
pub(super) fn check_gzip(path: &Path) -> Result<(), String> {
    let help = "--kafka takes an archive, a URL, or a version such as 4.4.0";
    let unreadable = |error: io::Error| match error.kind() {
        ErrorKind::NotFound => format!("there is no such file; {help}"),
        _ => format!("it cannot be read: {error}"),
    };
    match fs::metadata(path).map_err(unreadable)? {
        meta if meta.is_dir() => {
            return Err(format!("it is a directory; {help}. For an unpacked Kafka, set [kafka] home"));
        }
        meta if !meta.is_file() => return Err(format!("it is not a regular file; {help}")),
        _ => {}
    }
    let mut head = Vec::new();
    File::open(path).and_then(|file| file.take(512).read_to_end(&mut head)).map_err(unreadable)?;
    match head.trim_ascii_start() {
        [0x1f, 0x8b, ..] => Ok(()),
        [b'<', ..] => Err(format!("it is a web page, such as an error page or a list of mirrors; {help}")),
        _ => Err(format!("it is not a .tgz file; {help}")),
    }
}

/// Returns the SHA-512 of a file, in lower case.
pub(super) fn sha512(path: &Path, programs: &mut dyn Programs) -> Result<String, String> {
    let output = programs.stdout_of(&["sha512sum", &path.to_string_lossy()])?;
    // sha512sum prints a backslash first if the file name contains special characters.
    let digits = output.trim_start_matches('\\').split(' ').next().unwrap_or_default();
    checksum(digits).map_err(|_| format!("unexpected output of sha512sum: {output}"))
}

/// Reads the version and the files of a release from the output of `tar --list --verbose` in the C locale. Its lines
/// look like `-rw-r--r-- 0/0 29975 2020-07-28 18:16 kafka_2.13-2.6.0/LICENSE`.
///
/// # Errors
/// The first entry that does not belong to a release, or what is missing.
fn contents(listing: &str) -> Result<(String, BTreeMap<String, u64>), String> {
    let (mut top, mut files, mut total) = (None, BTreeMap::new(), 0u64);
    for line in listing.lines() {
        let unexpected = || format!("unexpected output of tar: {line}");
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [mode, _owner, size, _day, _time, name, more @ ..] = fields.as_slice() else { return Err(unexpected()) };
        match mode.get(..1) {
            Some("-" | "d") => {}
            Some("l" | "h") => {
                return Err(format!(
                    "{name} is a link, but a Kafka release contains no links: use the archive from kafka.apache.org"
                ));
            }
            _ => return Err(format!("{name} is neither a file nor a directory")),
        }
        let (first, below) = name.split_once('/').unwrap_or((name, ""));
        let is_invalid = |part: &str| part.is_empty() || part == "." || part == ".." || part.contains('\\');
        if !more.is_empty() || name.strip_suffix('/').unwrap_or(name).split('/').any(is_invalid) {
            return Err(format!(
                "it contains the invalid path {name} (absolute, or with \"./\", \"..\" or an unusual character): use the archive from kafka.apache.org"
            ));
        }
        let top = *top.get_or_insert(first);
        if top != first {
            return Err(format!("it contains two top directories, {top} and {first}"));
        }
        let size: u64 = size.parse().map_err(|_| unexpected())?;
        total = total.saturating_add(size);
        if total > MAX_BYTES {
            return Err(format!("it unpacks to more than {} MiB", MAX_BYTES >> 20));
        }
        if mode.starts_with('-') && files.insert(below.to_owned(), size).is_some() {
            return Err(format!("it contains {name} twice"));
        }
    }
    let jars = || files.keys().filter_map(|path| path.strip_prefix("libs/")).filter(|name| !name.contains('/'));
    let help = "use the binary release, or a version such as 4.4.0";
    let version = jars().find_map(kafka_jar).map(str::to_owned);
    let with_zookeeper = version.as_deref().and_then(|it| Version::of(it).major()).is_none_or(|major| major < 4);
    if with_zookeeper && !jars().any(|name| name.starts_with("zookeeper-") && name.ends_with(".jar")) {
        return Err(format!("it contains no libs/zookeeper-*.jar: {help}"));
    }
    Ok((version.ok_or_else(|| format!("it contains no libs/kafka_*.jar: {help}"))?, files))
}

/// Returns the programs in `files` that are missing in the directory `path` or have another size; `None` if `path` does
/// not exist. Other files, such as those in `config`, are not compared, because the operator may have edited them.
fn differing_programs(files: &BTreeMap<String, u64>, path: &Path) -> Option<Vec<String>> {
    fs::symlink_metadata(path).ok()?;
    let programs = files.iter().filter(|(file, _)| file.starts_with("libs/") || file.starts_with("bin/"));
    let is_there = |file: &str, size: u64| {
        fs::symlink_metadata(path.join(file)).is_ok_and(|meta| meta.is_file() && meta.len() == size)
    };
    Some(programs.filter(|(file, size)| !is_there(file, **size)).map(|(file, _)| file.clone()).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const GOOD: &str = "drwxr-xr-x 0/0               0 2020-07-28 18:16 kafka_2.13-2.6.0/\n\
        -rw-r--r-- 0/0           29975 2020-07-28 18:16 kafka_2.13-2.6.0/LICENSE\n\
        drwxr-xr-x 0/0               0 2020-07-28 18:16 kafka_2.13-2.6.0/libs/\n\
        -rw-r--r-- 0/0             100 2020-07-28 18:16 kafka_2.13-2.6.0/libs/kafka_2.13-2.6.0.jar\n\
        -rw-r--r-- 1000/1000       200 2020-07-28 18:16 kafka_2.13-2.6.0/libs/zookeeper-3.5.8.jar\n";

    #[test]
    fn a_release_is_understood() {
        let (version, files) = contents(GOOD).expect("it is a release");
        assert_eq!((version.as_str(), files.len()), ("2.6.0", 3));
        assert_eq!(files.get("libs/zookeeper-3.5.8.jar"), Some(&200));
    }

    #[test]
    fn a_checksum_is_taken_as_the_download_page_writes_it() {
        let plain = "0d1a".repeat(32);
        let grouped = format!("kafka_2.13-2.6.0.tgz: {}", "0D1A 0D1A\n  ".repeat(16));
        for text in [plain.clone(), grouped, format!("{plain}  kafka_2.13-2.6.0.tgz\n")] {
            assert_eq!(checksum(&text), Ok(plain.clone()), "{text}");
        }
        for text in ["", "0d1a", "g".repeat(128).as_str(), "0".repeat(129).as_str()] {
            assert!(checksum(text).is_err(), "{text}");
        }
    }

    #[track_caller]
    fn refused(line: &str, words: &str) {
        let error = contents(&format!("{GOOD}{line}\n")).expect_err(line);
        assert!(error.contains(words), "{line}: {error}");
    }

    #[test]
    fn what_a_release_never_has_is_refused() {
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 /etc/passwd", "absolute");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/../../etc/passwd", "\"..\"");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/./x", "invalid");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/a\\nb", "invalid");
        refused("lrwxrwxrwx 0/0 0 2020-07-28 18:16 kafka_2.13-2.6.0/x -> /etc", "is a link");
        refused("hrw-r--r-- 0/0 0 2020-07-28 18:16 kafka_2.13-2.6.0/x link to kafka_2.13-2.6.0/LICENSE", "is a link");
        refused("crw-r--r-- 0/0 1,3 2020-07-28 18:16 kafka_2.13-2.6.0/null", "neither");
        refused("prw-r--r-- 0/0 0 2020-07-28 18:16 kafka_2.13-2.6.0/pipe", "neither");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 other/x", "two top directories");
        refused("-rw-r--r-- 0/0 5 2020-07-28 18:16 kafka_2.13-2.6.0/LICENSE", "twice");
        refused("-rw-r--r-- 0/0 1073741825 2020-07-28 18:16 kafka_2.13-2.6.0/big", "more than 1024 MiB");
        refused("-rw-r--r-- 0/0 18446744073709551615 2020-07-28 18:16 kafka_2.13-2.6.0/big", "more than 1024 MiB");
        refused("tar: something else", "unexpected output");
        refused("-rw-r--r-- 0/0 x 2020-07-28 18:16 kafka_2.13-2.6.0/y", "unexpected output");
    }

    #[test]
    fn another_archive_than_the_binary_release_is_refused() {
        let error = |listing: &str| contents(listing).expect_err(listing);
        assert!(error("").contains("binary release"));
        assert!(error("drwxr-xr-x 0/0 0 2020-07-28 18:16 kafka-2.6.0-src/\n").contains("binary release"));
        assert!(error(&GOOD.replace("zookeeper-", "other-")).contains("no libs/zookeeper-*.jar"));
        assert!(error(&GOOD.replace("libs/kafka_", "libs/other_")).contains("no libs/kafka_*.jar"));
    }

    proptest! {
        #[test]
        fn no_listing_panics(text in "[-dlh ]{0,3}[ -~\n]{0,120}") {
            let _ = contents(&text);
        }
    }
}
