//! `kafka-node setup`: prepares a machine once, in steps. Each step is shown, confirmed by the operator, executed and
//! checked again. `cli::setup` calls [`Machine::steps`], then [`Machine::perform`]. [`unit`] does some of
//! the steps without an operator.
//!
//! Setup never starts the service, and never removes anything.
//!
//! Effects: reads files and queries system programs; [`Machine::perform`] changes the system with such programs and
//! with one rename at a time.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod archive;
mod bundle;
mod cluster_id;
mod configuration_files;
mod curl;
mod download;
mod firewall;
mod home_link;
mod hosts;
mod init;
mod journal;
mod known_sums;
mod mount_order;
mod package;
mod release;
mod step;
pub(crate) mod undelivered;
pub mod unit;

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::checks::start_facts::unmounted;
use crate::checks::surroundings;
use crate::config::{Config, Source, load_as, rewritten};
use crate::machine::host::{HostRoot, releases};
use crate::machine::node_lock::TAKEOVER_RECORD;
use crate::machine::own_directories::{PRIVATE_MODE, RUNTIME_MODE};
use crate::machine::owner::foreign_link;
use crate::machine::programs::Programs;
use crate::model::Version;
use crate::plan::separate_metadata_dir;

pub(crate) use archive::{checksum, version_in_archive};
pub(crate) use cluster_id::random_id;
pub use cluster_id::{IdOffer, offer_id};
pub use download::Download;
pub(crate) use download::named_version;
pub(crate) use init::{Written, reason, report_only_drop_in, write_new_cluster, write_report_only};
pub(crate) use package::own_program;
pub use step::{Outcome, SetupStep, State};

use step::Action;

/// Timeout of one program. Unpacking a release takes 5 s, but minutes on a slow disk.
pub(crate) const PROGRAM_LIMIT: Duration = Duration::from_secs(600);

/// The options of the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// `--kafka`: the archive of the release to unpack, as an absolute path.
    pub archive: Option<PathBuf>,
    /// `--kafka`: the release to download, in place of `archive`.
    pub download: Option<Download>,
    /// `--sha512`: 128 hexadecimal digits in lower case, see [`checksum`].
    pub sha512: Option<String>,
    /// `--use`: the release that the node should run, such as `3.9.1`.
    pub release: Option<String>,
    /// `--chown`: also give existing files in the data directories to the user of the service.
    pub chown: bool,
    /// `--zone`: a firewalld zone other than the default zone.
    pub zone: Option<String>,
    /// The main configuration file and the id of the cluster, if the cluster has migrated from ZooKeeper and the file
    /// does not say so yet.
    pub migrated: Option<(Source, String)>,
    /// The result of [`offer_id`], if the configuration needs `[cluster] id`.
    pub id_offer: Option<IdOffer>,
    /// The path of the running kafka-node.
    pub program: PathBuf,
}

/// The machine to set up.
pub struct Machine<'a> {
    /// The configuration of this node.
    pub config: &'a Config,
    /// The options of the operator.
    pub request: &'a Request,
    /// `/`, except in tests.
    pub root: &'a HostRoot,
    /// The programs of the system, except in tests.
    pub programs: &'a mut dyn Programs,
}

impl<'a> Machine<'a> {
    /// Returns all steps in the order of their execution. No step depends on a later one.
    pub fn steps(&mut self) -> Vec<SetupStep> {
        let (mut steps, owner) = self.package();
        for (path, max_mode, why) in self.directories() {
            steps.extend(self.directory(path, max_mode, why, owner));
        }
        steps.extend(self.config.kafka.log_dirs.iter().filter_map(|path| self.lost_and_found(path)));
        steps.extend(self.mount_order());
        steps.extend(self.configuration_files(owner));
        steps.extend(self.config.security.enabled.then(|| self.bundle(owner)));
        let forbidden = surroundings::forbidden(self.root, self.config, self.programs);
        steps.extend(forbidden.into_iter().map(|finding| {
            let what = format!("paths that the unit blocks ({})", finding.code);
            let why = "the service needs access to every path in its configuration";
            SetupStep::new(what, why, State::Left, format!("{}; {}", finding.text, finding.remedy))
        }));
        steps.extend(release::steps(self));
        steps.extend(self.request.migrated.as_ref().map(|(source, cluster)| self.configuration(source, cluster)));
        steps.extend(self.request.id_offer.as_ref().map(IdOffer::step));
        steps.extend(self.own_name());
        steps.push(self.firewall());
        steps.extend(self.journal());
        steps
    }

    /// Executes only the steps for the release of Kafka, which need no root where the user can write.
    pub(crate) fn install_release(&mut self) -> Result<(), String> {
        let mut steps = release::steps(self);
        if let Some(step) = steps.iter().find(|step| step.state == State::Cannot) {
            return Err(format!("{}: {}", step.what, step.words));
        }
        // The start that follows checks the result.
        self.perform_and_check(&mut steps, &mut |_| {}, |_| Vec::new());
        steps.into_iter().find_map(|step| step.error).map_or(Ok(()), Err)
    }

    /// Returns every directory of this node: the path, the maximum permission bits, and the key that names the
    /// directory with its purpose.
    fn directories(&self) -> Vec<(&'a Path, u32, &'static str)> {
        let (config, roles, paths) = (self.config, self.config.this_node().roles, &self.config.paths);
        let zookeeper = [(
            &config.zookeeper.data_dir,
            PRIVATE_MODE,
            "[zookeeper] data_dir: ZooKeeper's transactions and snapshots",
        )];
        let controller =
            [(&config.controller.data_dir, PRIVATE_MODE, "[controller] data_dir: the metadata of the cluster")];
        let kafka =
            config.kafka.log_dirs.iter().map(|path| (path, PRIVATE_MODE, "[kafka] log_dirs: the broker's partitions"));
        let own_directories = [
            (&paths.state_dir, PRIVATE_MODE, "[paths] state_dir: records that a restarted kafka-node needs"),
            (&paths.cache_dir, PRIVATE_MODE, "[paths] cache_dir: files that kafka-node can create again"),
            (
                &paths.runtime_dir,
                RUNTIME_MODE,
                "[paths] runtime_dir: generated configuration files and the control socket",
            ),
        ];
        let log = [(&paths.log_dir, PRIVATE_MODE, "[paths] log_dir: log files, because [log] files is set")];
        let data = zookeeper.into_iter().filter(|_| roles.zookeeper);
        // A combined node keeps the metadata where its broker does.
        let has_own_jvm = roles.controller && !config.this_node().is_combined();
        let data = data.chain(controller.into_iter().filter(|_| has_own_jvm)).chain(kafka.filter(|_| roles.kafka));
        let all = data.chain(own_directories).chain(log.into_iter().filter(|_| config.log.files));
        let why = "[kafka.properties] metadata.log.dir: the broker's copy of the cluster's metadata";
        let metadata = separate_metadata_dir(config).filter(|_| roles.kafka).map(|path| (path, PRIVATE_MODE, why));
        all.map(|(path, mode, why)| (path.as_path(), mode, why)).chain(metadata).collect()
    }

    /// Checks a directory, and the files in it that belong to other users.
    fn directory(&self, path: &Path, max_mode: u32, why: &str, owner: Option<(u32, u32)>) -> Vec<SetupStep> {
        let (shown, place) = (path.display().to_string(), self.root.at(path));
        let step = |state, detail: String| SetupStep::new(format!("directory {shown}"), why, state, detail);
        let cannot = |detail| vec![step(State::Cannot, detail)];
        if self.root.is_system_directory(path) {
            return cannot(format!("{shown} is a system directory: choose a directory below it"));
        }
        if let Some(point) = unmounted(self.root, path) {
            // If kafka-node started here, it would create an empty second copy of this node below the mount point.
            return cannot(format!("{point} is in /etc/fstab but not mounted: mount it first"));
        }
        let meta = match fs::metadata(&place) {
            Err(_) if fs::symlink_metadata(&place).is_err() => None,
            Err(error) => return cannot(format!("cannot read {shown}: {error}")),
            Ok(meta) if !meta.is_dir() => return cannot(format!("{shown} is not a directory")),
            Ok(meta) => Some(meta),
        };
        // Keep a stricter mode: only add permissions that the owner needs, and remove those that exceed the maximum.
        let mode = meta.as_ref().map_or(max_mode, |meta| (meta.mode() & max_mode) | 0o700);
        let difference = match meta.as_ref().map(|meta| (meta.uid(), meta.gid(), meta.mode() & 0o7777)) {
            None => Some("it does not exist".to_owned()),
            Some((uid, gid, actual)) if owner != Some((uid, gid)) => {
                Some(format!("it belongs to uid {uid} and gid {gid}, with mode {actual:04o}"))
            }
            Some((.., actual)) => (actual != mode).then(|| format!("its mode is {actual:04o}")),
        };
        let step = match difference {
            None => step(State::Already, format!("kafka:kafka, {mode:04o}")),
            Some(detail) => {
                let mode = format!("--mode={mode:04o}");
                let install = ["install", "--directory", "--owner=kafka", "--group=kafka", &mode, &shown];
                let install = Action::MakeDirectory(install.map(str::to_owned).to_vec(), path.to_owned());
                step(State::Change, detail).actions(vec![install])
            }
        };
        let foreign_files = meta.and_then(|meta| self.foreign_files(path, meta.dev(), owner.map(|(uid, _)| uid)));
        let steps = Vec::from_iter([step].into_iter().chain(foreign_files));
        // The service's user could have chosen any directory of the machine as its target.
        if steps.iter().any(|step| step.state == State::Change)
            && let Some(link) = foreign_link(&place)
        {
            let link = link.display();
            return cannot(format!(
                "the link {link} does not belong to root: if you trust it, run chown -h root {link}"
            ));
        }
        steps
    }

    /// Removes the empty `lost+found` of a new file system from a log directory. fsck creates it again if it needs it.
    fn lost_and_found(&self, log_dir: &Path) -> Option<SetupStep> {
        let path = log_dir.join("lost+found");
        let (shown, place) = (path.display().to_string(), self.root.at(&path));
        let is_empty = !place.is_symlink() && fs::read_dir(&place).ok()?.next().is_none();
        (is_empty && self.config.this_node().roles.kafka).then(|| {
            let why = "Kafka does not start if a log directory contains a directory that is no partition";
            SetupStep::new(format!("no {shown}"), why, State::Change, "it exists, and is empty".to_owned())
                .actions(vec![Action::run(&["rmdir", &shown])])
        })
    }

    /// Finds the files in a directory, at any depth, that belong to other users. Their owner changes only with
    /// `--chown`. The search stays on the file system `device` and follows no symbolic links.
    fn foreign_files(&self, path: &Path, device: u64, owner: Option<u32>) -> Option<SetupStep> {
        let place = self.root.at(path);
        let (mut foreign, mut hard_link, mut folders) = (Vec::new(), None, vec![place.clone()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
                // If the directory is a mount point, lost+found belongs to the file system.
                let is_of_root = ["lost+found", TAKEOVER_RECORD].iter().any(|name| entry.path() == place.join(name));
                let Some(meta) = entry.metadata().ok().filter(|_| !is_of_root) else {
                    continue;
                };
                if meta.is_dir() && meta.dev() == device {
                    folders.push(entry.path());
                }
                if Some(meta.uid()) != owner {
                    let shown = entry.path().strip_prefix(&place).map(|inner| path.join(inner)).unwrap_or_default();
                    if meta.is_file() && meta.nlink() > 1 {
                        hard_link = Some(shown.clone());
                    }
                    foreign.push(shown);
                }
            }
        }
        let (shown, example) = (path.display().to_string(), foreign.iter().min()?.display());
        let noun = if foreign.len() == 1 { "file belongs to another user" } else { "files belong to other users" };
        let detail = format!("{} {noun}, e.g. {example}", foreign.len());
        let step = |state, detail: String| {
            let why = "the service does not start if it cannot write its files";
            SetupStep::new(format!("files in {shown}"), why, state, detail)
        };
        Some(match hard_link {
            _ if !self.request.chown => step(
                State::Left,
                format!(
                    "{detail}; to change their owner to kafka, stop the programs that use them, then run setup --chown"
                ),
            ),
            Some(path) => {
                let why = "has hard links, whose owner would change too: change the owner by hand";
                step(State::Cannot, format!("{} {why}", path.display()))
            }
            None => {
                let directory = self.root.behind_link(path).display().to_string();
                let chown = Action::run(&["chown", "--recursive", "--no-dereference", "kafka:kafka", &directory]);
                step(State::Change, detail).actions(vec![chown])
            }
        })
    }

    /// Changes the configuration file after a migration from ZooKeeper. The old file stays beside it.
    fn configuration(&self, source: &Source, cluster: &str) -> SetupStep {
        let file = source.path.as_path();
        let shown = file.display().to_string();
        let why = "the cluster has migrated from ZooKeeper to KRaft; the configuration file must now say so too";
        let step = |state, detail: String| SetupStep::new(format!("configuration file {shown}"), why, state, detail);
        let text = match fs::read_to_string(self.root.at(file)) {
            Ok(text) => text,
            Err(error) => return step(State::Cannot, format!("it cannot be read: {error}")),
        };
        // A drop-in may still describe the cluster with ZooKeeper.
        let loads = |new: &String| {
            load_as(&Source { path: self.root.at(file), ..source.clone() }, new)
                .is_ok_and(|config| !config.has_zookeeper_properties())
        };
        let Some(new) = rewritten(&shown, &text, cluster).filter(loads) else {
            let by_hand = format!(
                "set [cluster] id = \"{cluster}\", replace the role zookeeper by controller, remove the properties zookeeper.* and password.encoder.*, and replace an AclAuthorizer by org.apache.kafka.metadata.authorizer.StandardAuthorizer, also in the files of conf.d"
            );
            return step(State::Left, format!("setup cannot rewrite it, so edit it by hand: {by_hand}"));
        };
        if new == text {
            return step(State::Already, "it is configured for KRaft and has [cluster] id".to_owned());
        }
        let keep = Action::run(&["cp", "--preserve", &shown, &format!("{shown}.zookeeper")]);
        let actions = vec![keep, Action::Write(file.to_owned(), [text, new])];
        step(State::Change, "it still describes the cluster with ZooKeeper".to_owned()).actions(actions)
    }
}

/// Whether this node uses ZooKeeper, but has a release that does not support it, or is about to get that as `next`.
pub(crate) fn will_migrate(config: &Config, next: Option<&str>) -> bool {
    config.uses_zookeeper() && releases(config).iter().map(String::as_str).chain(next).any(is_without_zookeeper)
}

fn is_without_zookeeper(version: &str) -> bool {
    Version::of(version).is_kafka_4_or_later()
}

/// Prevents two setups at the same time: a file that only root can open is locked as long as the returned value exists.
/// If the process dies, the kernel releases the lock.
///
/// # Errors
/// `None` if another setup has acquired the lock; otherwise the reason why the lock cannot be acquired.
pub fn lock() -> Result<Flock<File>, Option<String>> {
    const FILE: &str = "/run/kafka-node-setup.lock";
    let file = File::options().append(true).create(true).mode(0o600).open(FILE);
    let file = file.map_err(|error| Some(format!("cannot open {FILE}: {error}")))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| match errno {
        Errno::EWOULDBLOCK => None,
        _ => Some(format!("cannot lock {FILE}: {}", errno.desc())),
    })
}
