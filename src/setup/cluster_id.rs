//! The step that writes `[cluster] id` into a configuration that needs one. Without the id such a configuration is
//! invalid, or describes a cluster with ZooKeeper, so [`offer_id`] also returns the configuration for the other steps.
//!
//! Effects: reads the configuration files, the files that identify data directories, and random bits.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::{Path, PathBuf};

use crate::config::{Config, ConfigError, Source, lacks_cluster_id, load, load_as, load_with_id, with_cluster_id};
use crate::jvm::files::random;
use crate::machine::capped;
use crate::machine::host::{HostRoot, release_in};
use crate::machine::node_release::chosen_file;
use crate::model::{DirectoryId, Role};
use crate::plan::{properties, separate_metadata_dir};

use super::step::{Action, SetupStep, State};

/// The id that setup offers, or the reason why it offers none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdOffer {
    /// The configuration files, below the root.
    source: Source,
    step: SetupStep,
}

impl IdOffer {
    /// What the operator must do before the start, if setup goes ahead without an id.
    pub(crate) fn left_to_do(&self) -> Option<String> {
        (self.step.state == State::Left).then(|| {
            format!(
                "warning: Kafka 4 cannot start without {}, unless this node joins a cluster that has migrated\n  help: {}",
                self.step.what, self.step.words
            )
        })
    }

    pub(super) fn step(&self) -> SetupStep {
        match load(&self.source).is_ok_and(|config| config.uses_controllers()) {
            true => SetupStep::new(&self.step.what, &self.step.why, State::Already, "it is set"),
            false => self.step.clone(),
        }
    }
}

/// The offer and the configuration to set the machine up for; `None` if the configuration needs no id. `first_release`
/// is the version of Kafka that a node without one is about to get. `is_unattended`: no operator confirms the steps.
///
/// # Errors
/// The configuration asks for KRaft, but would be invalid with an id too.
pub fn offer_id(
    source: &Source,
    root: &HostRoot,
    first_release: Option<&str>,
    is_unattended: bool,
) -> Result<Option<(Config, IdOffer)>, ConfigError> {
    let (file, source) = (&source.path, Source { path: root.at(&source.path), ..source.clone() });
    let has_kafka_4 = |config: &Config| {
        let release = release_in(&root.at(&config.kafka.home)).or(first_release.map(str::to_owned));
        // On a node that has seen an upgrade, the upgrade decides about release and id.
        super::is_without_zookeeper(&release.unwrap_or_default()) && !root.at(chosen_file(config)).exists()
    };
    let as_written = load(&source).ok().filter(|config| config.uses_zookeeper() && has_kafka_4(config));
    if as_written.is_none() && !lacks_cluster_id(&source) {
        return Ok(None);
    }
    let random = random_id().map_err(|error| ConfigError::new(&error))?;
    let config = match load_with_id(&source, &random) {
        // It names ZooKeeper servers.
        Err(_) if as_written.is_some() => return Ok(None),
        config => config?,
    };
    let shown = file.display().to_string();
    let step = |state, detail: String| {
        let why = "a KRaft cluster needs an id, which is stored in its data and can never be changed";
        SetupStep::new(format!("[cluster] id in {shown}"), why, state, detail)
    };
    let write = |id: &str, detail: String| {
        let old = fs::read_to_string(&source.path).unwrap_or_default();
        // A drop-in may set an empty id.
        let has_id = |new: &String| load_as(&source, new).is_ok_and(|config| config.cluster_id() == Some(id));
        match with_cluster_id(&shown, &old, id).filter(has_id) {
            Some(new) => Ok(step(State::Change, detail).actions(vec![Action::Write(file.clone(), [old, new])])),
            None => Err(format!("setup cannot edit these files: set [cluster] id = {id:?} by hand, on every node")),
        }
    };
    let is_alone = config.nodes.len() == 1;
    let planned = id_in_data(&config, root).and_then(|found| match found {
        Some((id, meta)) => write(&id, format!("it is not set; the data has this id in {}", meta.display())),
        None if is_alone => write(&random, "it is not set; the new cluster gets a random id".to_owned()),
        None if is_unattended => Err(format!(
            "it is not set, and with --yes each node would get another id: set the same on all nodes. A new cluster can use [cluster] id = {random:?}"
        )),
        None => write(&random, "it is not set; a new cluster gets a random id".to_owned()).map(|mut step| {
            step.warnings.push(format!(
                "all nodes need the same id: copy {shown} to the other nodes before you run setup there. If another node has an id already, answer no and copy its file"
            ));
            step
        }),
    });
    let (config, step) = match (planned, as_written) {
        (Ok(step), _) => (config, step),
        // This may be a new machine in a cluster that has migrated. It learns the id from the other nodes.
        (Err(detail), Some(as_written)) => (as_written, step(State::Left, detail)),
        (Err(detail), None) => (config, step(State::Cannot, detail)),
    };
    Ok(Some((config, IdOffer { source, step })))
}

/// Kafka makes the ids of clusters and of directories in the same way.
pub(crate) fn random_id() -> Result<String, String> {
    let bits = random().map_err(|error| format!("cannot create a cluster id: {error}"))?;
    Ok(DirectoryId::from_random(bits).to_string())
}

/// The id of the KRaft cluster whose data this node has, with a file that contains it. The error says why no id may be
/// offered.
fn id_in_data(config: &Config, root: &HostRoot) -> Result<Option<(String, PathBuf)>, String> {
    let read = |path: &Path| match capped::read(root.at(path), capped::SHORT) {
        Err(error) if [NotFound, NotADirectory].contains(&error.kind()) => Ok(None),
        bytes => bytes.map(Some).map_err(|error| format!("cannot read {}: {error}", path.display())),
    };
    let of_zookeeper = |path: &Path| {
        Err(format!(
            "{} belongs to a cluster with ZooKeeper: kafka-node upgrade migrates such a cluster and keeps its id; for a new cluster, use empty directories",
            path.display()
        ))
    };
    let mut of_server = ["myid", "version-2"].into_iter().map(|name| config.zookeeper.data_dir.join(name));
    if let Some(path) = of_server.find(|path| root.at(path).exists()) {
        return of_zookeeper(&path);
    }
    // The controller's copy outlives the loss of its disk.
    let copy = config.paths.state_dir.join(Role::Controller.as_str());
    let directories = config.kafka.log_dirs.iter().chain([&config.controller.data_dir, &copy]).map(PathBuf::as_path);
    let mut found = None::<(String, PathBuf)>;
    for file in directories.chain(separate_metadata_dir(config)).map(|directory| directory.join("meta.properties")) {
        let meta = properties::parse(&read(&file)?.unwrap_or_default());
        let value = |key: &str| meta.iter().rfind(|(name, _)| name == key).map(|(_, value)| value);
        match (value("cluster.id"), &found) {
            _ if value("broker.id").is_some() && value("node.id").is_none() => return of_zookeeper(&file),
            (Some(id), Some((other, first))) if id != other => {
                let (first, file) = (first.display(), file.display());
                return Err(format!("{first} and {file} belong to different clusters: correct the directories"));
            }
            (Some(id), None) => found = Some((id.clone(), file)),
            (Some(_), Some(_)) | (None, _) => {}
        }
    }
    Ok(found)
}
