//! The root unit, `kafka-node-setup@.service`: the steps of `setup` that `apply` and `upgrade` can cause on a node
//! (ADR 32).
//!
//! # Invariants
//! - Its input is one [`UnitRequest`] and a configuration that only root can change. It reads nothing in `state_dir`.
//!   If the service owns the present release, it can misstate its version, and then gets no link.
//! - It changes only paths that only root can change ([`root_only`]), and never the configuration.
//! - It gives the service no existing file, except those of the bundle.
//! - What it does not understand, it leaves to `kafka-node setup` and a person.
//!
//! Effects: as `setup`.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::checks::start_facts::{space, unmounted};
use crate::checks::{data_directories, firewall};
use crate::config::{Config, Source, load_without_secrets};
use crate::jvm::home_paths::written_paths_in_home;
use crate::machine::host::{HostRoot, release_directory, release_in, releases};
use crate::machine::programs::Programs;
use crate::machine::{mounts, root_only};
use crate::model::{Role, Version, size};
use crate::plan::firewall::Unattended;
use crate::workflow::setup::{NodeSetup, SWITCHED_OFF, UnitReply, UnitRequest};

use super::download::Download;
use super::home_link;
use super::step::Action;
use super::{Machine, Request, SetupStep, State, is_without_zookeeper, release, will_migrate};

/// Each request can name another release, so their number is limited.
const MOST_RELEASES: usize = 8;
const LEAST_FREE: u64 = 1 << 30;
/// What a download needs of that while it runs.
const DOWNLOAD_BYTES: u64 = 300 << 20;
const LOST_AND_FOUND: &str = "lost+found";

/// A step, or why it is left to the operator; `None` if there is nothing to do.
type Found = Result<Option<SetupStep>, String>;

/// Answers `request`. Each action is passed to `report` before it is executed.
pub fn answer(
    request: &UnitRequest,
    source: &Source,
    root: &HostRoot,
    programs: &mut dyn Programs,
    report: &mut dyn FnMut(&str),
) -> UnitReply {
    let config = match configuration(source, root, request.version()) {
        Ok(config) => config,
        Err(reason) => return UnitReply { setup: refusal(request, reason), ..UnitReply::default() },
    };
    let mut machine = Machine { config: &config, request: &Request::default(), root, programs };
    let (mut steps, mut reply) = machine.unattended(request);
    if !matches!(request, UnitRequest::List(_)) {
        machine.perform_and_check(&mut steps, report, |machine| machine.unattended(request).0);
        let failure = steps.iter().find_map(|step| Some(format!("cannot {}: {}", step.what, step.error.as_ref()?)));
        let refused = reply.setup.obstacles.first().filter(|_| matches!(request, UnitRequest::Link(_))).cloned();
        reply.setup = NodeSetup { failure: failure.or(refused), ..NodeSetup::default() };
    }
    reply
}

fn refusal(request: &UnitRequest, reason: String) -> NodeSetup {
    if let UnitRequest::List(_) = request { NodeSetup::impossible(reason) } else { NodeSetup::failed(reason) }
}

/// The configuration with the roles that the machine needs for Kafka `version`. The file of a cluster that migrates, or
/// has migrated, still describes ZooKeeper.
fn configuration(source: &Source, root: &HostRoot, version: Option<&str>) -> Result<Config, String> {
    let below_root = Source { path: root.at(&source.path), ..source.clone() };
    let is_of_root = |path: &Path| {
        let path = Path::new("/").join(path.strip_prefix(&root.root).unwrap_or(path));
        root_only::require(root, &path).map_err(|reason| format!("root does not trust the configuration: {reason}"))
    };
    let config = load_without_secrets(&below_root, &is_of_root).map_err(|error| error.one_line().to_owned())?;
    if !config.setup.automatic {
        return Err(SWITCHED_OFF.to_owned());
    }
    let in_home = release_in(&root.at(&config.kafka.home)).unwrap_or_default();
    let has_migrated = config.uses_zookeeper() && is_without_zookeeper(&in_home);
    let mut config = match has_migrated || will_migrate(&config, version) {
        true => config.with_room_for_controllers(),
        false => config,
    };
    config.nodes.iter_mut().for_each(|node| node.roles.zookeeper &= !has_migrated);
    Ok(config)
}

impl Machine<'_> {
    /// The steps that change something, and the reply that lists them.
    fn unattended(&mut self, request: &UnitRequest) -> (Vec<SetupStep>, UnitReply) {
        let (config, mut found, mut directories) = (self.config, Vec::new(), Vec::new());
        let node = config.this_node();
        // An upgrade changes only what its release needs.
        let migrates = request.version().is_some_and(is_without_zookeeper) && node.roles.zookeeper;
        let (roles, opens) = match request {
            UnitRequest::Link(_) => (Vec::new(), false),
            // Beside a ZooKeeper server, only a migration needs a controller.
            _ if request.version().is_none() => {
                (node.roles.iter().filter(|role| *role != Role::Controller || !node.roles.zookeeper).collect(), true)
            }
            _ => (Vec::from_iter(migrates.then_some(Role::Controller)), migrates),
        };
        let owner = self.owner();
        found.push(match request {
            UnitRequest::Link(version) => self.link(version),
            UnitRequest::List(Some(version)) | UnitRequest::Run(Some(version)) => self.next_release(version),
            UnitRequest::List(None) | UnitRequest::Run(None) => {
                owner.clone().and_then(|owner| self.copied_bundle(owner))
            }
        });
        for (key, path) in roles.into_iter().flat_map(|role| data_directories(config, role)) {
            let step = owner.clone().and_then(|(uid, _)| self.new_directory(key, &path, uid));
            directories.extend(matches!(step, Ok(Some(_))).then_some(path));
            found.push(step);
        }
        let provides_files = found.iter().any(|step| matches!(step, Ok(Some(_))));
        if !directories.is_empty() {
            found.push(Ok(self.mount_order().filter(|step| step.state == State::Change)));
        }
        let mut limited = None;
        match opens.then(|| firewall::active(self.programs, config).transpose()).flatten() {
            Some(Ok(firewall)) => {
                let Unattended { words, commands, left } = firewall.unattended(config);
                let actions: Vec<Action> = commands.into_iter().map(Action::Run).collect();
                found.push(Ok((!actions.is_empty()).then(|| step(words, actions))));
                found.extend(left.into_iter().map(Err));
                limited = firewall.limited(config);
            }
            Some(Err(error)) => found.push(Err(error)),
            None => {}
        }
        let obstacles = found.iter().filter_map(|step| step.as_ref().err()).cloned().collect();
        let steps: Vec<SetupStep> = found.into_iter().flatten().flatten().collect();
        let may_link = request.version().map(|version| self.may_link(version));
        let setup = NodeSetup {
            steps: steps.iter().map(|step| step.what.clone()).collect(),
            provides_files,
            links: may_link == Some(Ok(())),
            link_obstacle: may_link.and_then(Result::err),
            limited,
            obstacles,
            failure: None,
        };
        let (node, fingerprint) = (node.name.to_string(), config.fingerprint.clone());
        (steps, UnitReply { node, fingerprint, directories, setup, is_busy: false })
    }

    /// Creates a data directory, or gives the service an empty one, such as the top of a new file system.
    fn new_directory(&self, key: &str, path: &Path, owner: u32) -> Found {
        let (shown, place) = (path.display().to_string(), self.root.at(path));
        let exists = match fs::metadata(&place) {
            Ok(meta) if meta.uid() == owner => return Ok(None),
            Err(error) if error.kind() == ErrorKind::NotFound && !place.is_symlink() => false,
            Err(error) => return Err(format!("cannot read {shown}: {error}")),
            Ok(_) => true,
        };
        if self.root.is_system_directory(path) {
            return Err(format!("{shown} is a system directory"));
        }
        let above = path.ancestors().find(|it| fs::symlink_metadata(self.root.at(it)).is_ok()).unwrap_or(path);
        self.require_disk(key, path, above)?;
        let install = Action::run(&["install", "--directory", "--owner=kafka", "--group=kafka", "--mode=0750", &shown]);
        if exists {
            root_only::require(self.root, path)?;
            let names = fs::read_dir(&place).map_err(|error| format!("cannot read {shown}: {error}"))?;
            if names.into_iter().any(|entry| !entry.is_ok_and(|entry| entry.file_name() == LOST_AND_FOUND)) {
                return Err(format!("{shown} is not empty"));
            }
            // Kafka does not start with it. rmdir fails if fsck has put files there.
            let lost = place.join(LOST_AND_FOUND).exists().then(|| format!("{shown}/{LOST_AND_FOUND}"));
            let actions = lost.map(|lost| Action::run(&["rmdir", &lost])).into_iter().chain([install]).collect();
            return Ok(Some(step(format!("give the empty {shown} to the service"), actions)));
        }
        // An earlier step may give a directory above this one to the service.
        let real = |path: &Path| fs::canonicalize(self.root.at(path)).ok();
        let contains =
            |other: &Path| real(above).zip(real(other)).is_some_and(|(inner, outer)| inner.starts_with(outer));
        let is_nested = self.data_directories().any(|(_, it)| it != path && (path.starts_with(&it) || contains(&it)));
        let create = match root_only::require(self.root, above) {
            Ok(()) if !is_nested => install,
            _ => Action::run(&["runuser", "-u", "kafka", "--", "mkdir", "--parents", "--mode=0750", &shown]),
        };
        Ok(Some(step(format!("create {shown}"), vec![create])))
    }

    /// Fails if `path` seems to lack its disk. `above` is the part of it that exists.
    fn require_disk(&self, key: &str, path: &Path, above: &Path) -> Result<(), String> {
        if let Some(point) = unmounted(self.root, path) {
            return Err(format!("{point} is in /etc/fstab but not mounted"));
        }
        let doubt = |fact: String| Err(format!("{fact}, so the disk of {} may be missing", path.display()));
        let point = mounts::point(self.root, path);
        let beside =
            || self.data_directories().filter(|(_, other)| other != path && mounts::point(self.root, other) == point);
        if let Some((_, other)) = beside().find(|(other_key, _)| *other_key == key) {
            return doubt(format!("{} is on the same file system", other.display()));
        }
        let has_sibling = beside().any(|(_, other)| other.parent() == path.parent() && self.root.at(&other).is_dir());
        if !has_sibling && point.as_ref().is_none_or(|point| point == Path::new("/")) {
            return doubt("it would be on the root file system".to_owned());
        }
        let is_empty = fs::read_dir(self.root.at(above)).is_ok_and(|mut entries| entries.next().is_none());
        if is_empty && mounts::point(self.root, &above.join("..")) == point {
            return doubt(format!("{} is empty and no mount point", above.display()));
        }
        Ok(())
    }

    pub(super) fn data_directories(&self) -> impl Iterator<Item = (&'static str, PathBuf)> {
        self.config.this_node().roles.iter().flat_map(|role| data_directories(self.config, role))
    }

    /// Gives the service a bundle that root has copied here. Its directory changes the owner last.
    fn copied_bundle(&self, owner: (u32, u32)) -> Found {
        let bundle = &self.config.security.bundle;
        let is_of_service = fs::metadata(self.root.at(bundle)).is_ok_and(|meta| meta.uid() == owner.0);
        if !self.config.security.enabled || is_of_service {
            return Ok(None);
        }
        // The service must enter the directories above it, and elsewhere those may hide other secrets.
        if !self.config.origin.source().path.parent().is_some_and(|own| self.root.at(bundle).starts_with(own)) {
            return Err(format!("{} is not beside the configuration", bundle.display()));
        }
        root_only::require(self.root, bundle)?;
        match self.bundle(Some(owner)) {
            SetupStep { state: State::Change, actions, .. } => {
                Ok(Some(step("give the bundle of certificates to the service".to_owned(), actions)))
            }
            SetupStep { what, words, .. } => Err(format!("{what}: {words}")),
        }
    }

    /// Downloads a release, and unpacks it beside the present one.
    fn next_release(&self, version: &str) -> Found {
        let home = &self.config.kafka.home;
        let (target, present) = (release_directory(home, version), release_in(&self.root.at(home)).unwrap_or_default());
        if present == version || release_in(&self.root.at(&target)).as_deref() == Some(version) {
            return Ok(None);
        }
        // That is more likely a typing error than an operator's wish.
        if Version::of(version) < Version::of(&present) {
            return Err(format!("Kafka {version} is older than the {present} in {}", home.display()));
        }
        if releases(self.config).len() >= MOST_RELEASES {
            return Err(format!("{MOST_RELEASES} releases are beside {} already: remove an old one", home.display()));
        }
        let parent = target.parent().unwrap_or(&target);
        root_only::require(self.root, parent)?;
        let taken = if self.root.at(release::staging(&target)).exists() { DOWNLOAD_BYTES } else { 0 };
        if let Some(space) = space(&self.root.at(parent)).filter(|space| space.free < LEAST_FREE - taken) {
            return Err(format!("{} has only {} free", parent.display(), size(space.free)));
        }
        let download = Download::of(Path::new(version), &self.config.kafka, None)?.ok_or("the version is invalid")?;
        match release::download_step(self, &download, &target, &target) {
            SetupStep { state: State::Change, actions, .. } => {
                Ok(Some(step(format!("download Kafka {version} to {}", target.display()), actions)))
            }
            SetupStep { words, .. } => Err(words),
        }
    }

    fn link(&self, version: &str) -> Found {
        let home = &self.config.kafka.home;
        if release_in(&self.root.at(home)).as_deref() == Some(version) {
            return Ok(None);
        }
        self.may_link(version)?;
        let target = release_directory(home, version);
        if release_in(&self.root.at(&target)).as_deref() != Some(version) {
            return Err(format!("{} does not contain Kafka {version}", target.display()));
        }
        match home_link::relink(self, version, &[]) {
            Some(SetupStep { state: State::Change, actions, .. }) => {
                Ok(Some(step(format!("link {} to Kafka {version}", home.display()), actions)))
            }
            Some(SetupStep { words, .. }) => Err(words),
            None => Ok(None),
        }
    }

    /// Other programs may run from a directory, so only a person renames that. The supervisor looks for the paths that
    /// only other files name.
    fn may_link(&self, version: &str) -> Result<(), String> {
        let home = &self.config.kafka.home;
        root_only::require(self.root, home.parent().unwrap_or(home))?;
        if !self.root.at(home).is_symlink() || !home_link::is_apaches(self) {
            return Err(format!("{} is no link to a release of Apache Kafka", home.display()));
        }
        if let Some((used, _)) = written_paths_in_home(self.root, self.config).first() {
            return Err(format!("the configuration uses {}", used.path.display()));
        }
        // The name of a jar in the present release becomes that of a link, and root runs the tools of the next one.
        root_only::require_all(self.root, home)?;
        let target = release_directory(home, version);
        fs::symlink_metadata(self.root.at(&target)).map_or(Ok(()), |_| root_only::require_all(self.root, &target))
    }
}

/// `what` says what the step does.
fn step(what: String, actions: Vec<Action>) -> SetupStep {
    SetupStep::new(what, "", State::Change, "it is still due").actions(actions)
}
