//! `kafka-node try`: a cluster on this machine, for any user. This file does what `init` and `setup` do on a node, and
//! [`Nodes`] starts one `kafka-node run` for each node.
//!
//! The user's cache has the releases, and a directory for each port that a cluster uses. That directory has the
//! sockets, and without `--dir` the whole cluster. Nothing outside of it is ever removed.
//!
//! Effects: reads the environment; creates, locks and removes files; binds ports for a moment.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod nodes;
mod release;

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::checks::{binds, data_directories};
use crate::config::{self, Config, Source, TRIAL_DROP_IN, TrialCluster};
use crate::machine::atomic_write::{Durability, write_as_caller};
use crate::machine::host::HostRoot;
use crate::machine::sockets;
use crate::security::cluster_key;
use crate::setup::{random_id, reason};

pub(crate) use nodes::{NodeUpdate, Nodes, become_node, log_file};
pub(crate) use release::Release;

const DEFAULT_PORT: u16 = 9092;
const MAIN_FILE: &str = "kafka-node.toml";

/// The options of the user. A kept cluster has its own values for those that are `None`.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub kafka: Option<PathBuf>,
    pub sha512: Option<String>,
    pub nodes: Option<u8>,
    pub port: Option<u16>,
    pub dir: Option<PathBuf>,
}

/// A cluster that is ready to start.
pub(crate) struct Trial {
    /// Has the configuration, the logs and the data.
    pub dir: PathBuf,
    pub release: Release,
    /// The configuration of each node.
    pub configs: Vec<Config>,
    /// The directory of the port in the cache.
    scratch: PathBuf,
    _port: Flock<File>,
}

impl Trial {
    /// Checks Java and the ports, gets Kafka, and creates the files of a new cluster. `report` receives what takes time.
    pub(crate) async fn prepare(request: &Request, report: &mut dyn FnMut(&str)) -> Result<Trial, String> {
        let cache = cache()?;
        let own_dir = request.dir.as_deref().map(|dir| own_directory(dir, &cache)).transpose()?;
        let kept = match &own_dir {
            Some(dir) => kept_cluster(dir, request)?,
            None => Vec::new(),
        };
        let port = client_port(&kept).or(request.port).unwrap_or(DEFAULT_PORT);
        let scratch = cache.join(format!("port-{port}"));
        let lock = lock(&scratch.with_extension("lock"), FlockArg::LockExclusiveNonblock)?.ok_or_else(|| {
            format!("another kafka-node try uses port {port}\n  help: stop it with Ctrl-C{}", other_port(&kept))
        })?;
        let dir = own_dir.unwrap_or_else(|| scratch.clone());

        let (release, configs, new_files) = match kept.first() {
            Some(config) => (Release::of_kept(config, request, &cache)?, kept.clone(), Vec::new()),
            None => {
                let release = Release::for_new(request, &cache)?;
                let (nodes, id) = (request.nodes.unwrap_or(1), &random_id()?);
                let (version, home) = (&release.version, &release.home);
                let cluster = TrialCluster { nodes, id, port, release: version, home, data: &dir, runtime: &scratch };
                let names = [MAIN_FILE, TRIAL_DROP_IN].map(|name| dir.join(name).display().to_string());
                let files = Vec::from_iter(names.into_iter().zip(cluster.texts()?));
                (release, each_node(&files).map_err(reason)?, files)
            }
        };

        // The nodes of a `try` that was killed may still be stopping.
        nodes::stop_leftovers(&scratch).await?;
        nodes::stop_leftovers(&dir).await?;
        for config in &configs {
            check_ports(config).map_err(|error| format!("{error}\n  help: free that port{}", other_port(&kept)))?;
        }
        release.install(&configs[0], request, &cache, report)?;

        let trial = Trial { dir, release, configs, scratch, _port: lock };
        trial.clean_up()?;
        trial.create(&new_files)?;
        Ok(trial)
    }

    fn create(&self, files: &[(String, String)]) -> Result<(), String> {
        create_directory(&self.dir.join("conf.d"))?;
        // The main file comes last: without the drop-in it would describe a node on all addresses.
        for (path, text) in files.iter().rev() {
            let path = Path::new(path);
            write_as_caller(path, text.as_bytes(), 0o600, Durability::PowerCut).map_err(cannot("write", path))?;
        }
        let main = self.dir.join(MAIN_FILE);
        if !cluster_key::file(&main).exists() {
            cluster_key::create(&main)?;
        }
        for config in &self.configs {
            let data = config.this_node().roles.iter().flat_map(|role| data_directories(config, role));
            let all = data.map(|(_, path)| path).chain([config.paths.log_dir.clone()]);
            all.filter(|path| path.starts_with(&self.dir)).try_for_each(|path| create_directory(&path))?;
        }
        Ok(())
    }

    pub(crate) fn main_file(&self) -> PathBuf {
        self.dir.join(MAIN_FILE)
    }

    pub(crate) fn keeps_data(&self) -> bool {
        self.dir != self.scratch
    }

    /// Removes what is not kept. No node may run.
    pub(crate) fn clean_up(&self) -> Result<(), String> {
        match fs::remove_dir_all(&self.scratch) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(cannot("remove", &self.scratch)),
        }
    }
}

/// Creates the directory of `try` in the user's cache.
fn cache() -> Result<PathBuf, String> {
    const HELP: &str = "help: set XDG_CACHE_HOME to a directory in which this user can write";
    let named = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let usual = std::env::home_dir().map(|home| home.join(".cache"));
    let base = named.into_iter().chain(usual).find(|path| path.is_absolute());
    let cache = base.ok_or_else(|| format!("this user has no home directory\n  {HELP}"))?.join("kafka-node/try");
    create_directory(&cache).map_err(|error| format!("{error}\n  {HELP}"))?;
    cache.canonicalize().map_err(cannot("read", &cache))
}

/// Creates the directory of `--dir`, and returns its real path.
fn own_directory(given: &Path, cache: &Path) -> Result<PathBuf, String> {
    create_directory(given)?;
    let dir = given.canonicalize().map_err(cannot("read", given))?;
    if dir.starts_with(cache) {
        return Err(format!("kafka-node try deletes the data in {}: choose another --dir", cache.display()));
    }
    Ok(dir)
}

/// The nodes of the cluster that an earlier run has left in `dir`; none if the directory is empty.
fn kept_cluster(dir: &Path, request: &Request) -> Result<Vec<Config>, String> {
    let shown = dir.display();
    if !dir.join(TRIAL_DROP_IN).exists() {
        let mut entries = fs::read_dir(dir).map_err(cannot("read", dir))?.flatten();
        if entries.any(|entry| entry.file_name() != "lost+found") {
            return Err(format!("{shown} has files that are not of kafka-node try: choose a new or empty --dir"));
        }
        return Ok(Vec::new());
    }
    let source = Source { path: dir.join(MAIN_FILE), node: None, host_names: Vec::new() };
    let configs = config::load_each_node(&source).map_err(reason)?;
    // A copy would run on the data of the original.
    if let Some(config) = configs.iter().find(|config| !config.paths.state_dir.starts_with(dir)) {
        let elsewhere = config.paths.state_dir.display();
        return Err(format!("{shown} was moved or copied: its files name {elsewhere}; use it in its first place"));
    }
    if request.nodes.is_some_and(|nodes| usize::from(nodes) != configs.len()) {
        return Err(differs("--nodes", configs.len()));
    }
    match (request.port, client_port(&configs)) {
        (Some(wanted), Some(port)) if wanted != port => Err(differs("--port", port)),
        _ => Ok(configs),
    }
}

/// The refusal of an option that contradicts a kept cluster.
fn differs(option: &str, value: impl std::fmt::Display) -> String {
    format!("the cluster in this --dir has {option} {value}: leave {option} out, or choose another --dir")
}

fn each_node(files: &[(String, String)]) -> Result<Vec<Config>, config::ConfigError> {
    let first = config::read(files, Some("kafkanode1"), &[])?;
    first.nodes.iter().map(|node| config::read(files, Some(node.name.as_str()), &[])).collect()
}

fn client_port(configs: &[Config]) -> Option<u16> {
    configs.iter().find_map(|config| Some(config.this_node().listeners.first()?.bind.port))
}

/// The end of the advice for a port in use. The metadata of a kept cluster has its ports.
fn other_port(kept: &[Config]) -> &'static str {
    if kept.is_empty() { ", or choose other ports, as with --port 19092" } else { "" }
}

/// A supervisor would wait for a port, which is right for a service, but not for a person at a terminal.
fn check_ports(config: &Config) -> Result<(), String> {
    let of_jvms = config.this_node().roles.iter().flat_map(|role| binds(config, role));
    let all = of_jvms.map(|(_, at)| at.to_string()).chain([config.http.listen.clone()]);
    for address in all.filter_map(|text| text.parse::<SocketAddr>().ok()) {
        match TcpListener::bind(address) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                return Err(format!(
                    "{address} is in use by {}",
                    holder(address).as_deref().unwrap_or("another program")
                ));
            }
            Err(error) => return Err(format!("cannot listen on {address}: {error}")),
        }
    }
    Ok(())
}

/// The process that listens on `address`, if this user can see it.
fn holder(address: SocketAddr) -> Option<String> {
    let mut listeners = sockets::listeners(&HostRoot::machine(), &[address.port()]).into_iter();
    let (pid, command) = listeners.find(|it| it.address == address.ip() || it.address.is_unspecified())?.holder?;
    Some(format!("{} (pid {pid})", command.first()?.rsplit('/').next()?.escape_debug()))
}

/// Locks a file until the result is dropped. `None` if another process has the lock.
fn lock(path: &Path, how: FlockArg) -> Result<Option<Flock<File>>, String> {
    let file = File::options().append(true).create(true).open(path).map_err(cannot("create", path))?;
    match Flock::lock(file, how) {
        Ok(lock) => Ok(Some(lock)),
        Err((_, Errno::EWOULDBLOCK)) => Ok(None),
        Err((_, errno)) => Err(cannot("lock", path)(errno.into())),
    }
}

fn create_directory(path: &Path) -> Result<(), String> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(cannot("create", path))
}

fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("cannot {verb} {}: {error}", path.display())
}
