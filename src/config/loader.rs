//! Finds and reads the configuration files. Commands call [`load`], which passes the texts to `config::read` for
//! validation.
//!
//! Effects: reads the configuration's files, the secrets that they name, the environment and this machine's addresses;
//! no other file of `config` uses `std::fs`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "reading the configuration is this file's task"
)]

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use super::{
    Config, ConfigError, ConfigWarning, Content, DROP_INS_MIB, LARGEST_FILE, MOST_DROP_INS, Origin, Source, Texts,
    WarningKind, fill_secrets, lacks_id, local_addresses, read,
};

/// Reads and validates the main file and its drop-ins. The error is the complete text for the operator.
pub fn load(source: &Source) -> Result<Config, ConfigError> {
    let mut config = read_here(&files(source)?, source).map(with_secrets)?;
    // Copies such as `heap.toml.rpmsave` are meant to be ignored.
    let ignored = in_conf_d(&source.path)?
        .into_iter()
        .filter(|path| !path.file_name().unwrap_or_default().to_string_lossy().contains(".toml"));
    config.warnings.extend(ignored.map(|path| ConfigWarning {
        place: path.display().to_string(),
        text: "this file has no effect, because its name does not end with .toml".to_owned(),
        kind: WarningKind::Ineffective,
    }));
    Ok(config)
}

/// As [`load`], but reads no file that the configuration names. `check` must first accept each file, and each directory
/// in which a drop-in could appear.
pub fn load_without_secrets(
    source: &Source,
    check: &dyn Fn(&Path) -> Result<(), String>,
) -> Result<Config, ConfigError> {
    let check = |path: &Path| check(path).map_err(|reason| ConfigError::new(&reason));
    let directory = source.path.parent().unwrap_or(Path::new(""));
    let conf_d = Some(directory.join("conf.d")).filter(|path| fs::symlink_metadata(path).is_ok());
    [directory, &source.path].into_iter().chain(conf_d.as_deref()).try_for_each(check)?;
    drop_in_paths(&source.path)?.try_for_each(|path| check(&path))?;
    read_here(&files(source)?, source)
}

/// As [`load`], as if the main file had this text.
pub fn load_as(source: &Source, text: &str) -> Result<Config, ConfigError> {
    let mut files = files(source)?;
    files[0].1 = text.as_bytes().to_vec();
    read_here(&files, source).map(with_secrets)
}

/// As [`load`], as if a last drop-in set `[cluster] id`.
pub fn load_with_id(source: &Source, id: &str) -> Result<Config, ConfigError> {
    load_with(source, "kafka-node setup", format!("cluster.id = {id:?}"))
}

/// As [`load`], as if a last drop-in set `[security] bundle`.
pub fn load_with_bundle(source: &Source, bundle: &Path) -> Result<Config, ConfigError> {
    // A string of JSON is a string of TOML.
    let path = serde_json::Value::from(bundle.to_string_lossy().into_owned());
    load_with(source, "kafka-node cert", format!("security.bundle = {path}"))
}

fn load_with(source: &Source, name: &str, drop_in: String) -> Result<Config, ConfigError> {
    let mut files = files(source)?;
    files.push((name.to_owned(), drop_in.into_bytes()));
    read_here(&files, source).map(with_secrets)
}

/// The configuration of each node, without secrets, on any machine. It may lack the `[cluster] id` that `setup` adds.
pub fn load_each_node(source: &Source) -> Result<Vec<Config>, ConfigError> {
    let mut files = files(source)?;
    if lacks_id(&files) == Some(true) {
        files.push(("kafka-node cert".to_owned(), b"cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'".to_vec()));
    }
    // The last file with nodes has all of them.
    let first = files.iter().rev().find_map(|(name, bytes)| {
        let table: toml::Table = super::written(name, bytes).ok()?;
        Some(table.get("node")?.get(0)?.get("name")?.as_str()?.to_owned())
    });
    let any = read(&files, first.as_deref(), &source.host_names)?;
    any.nodes.iter().map(|node| read(&files, Some(node.name.as_str()), &[])).collect()
}

/// The configuration of stored `texts`, for the node and the phase of `present`, with the secrets as they are now.
pub fn load_texts(texts: &Texts, present: &Origin) -> Result<Config, ConfigError> {
    present.with_texts(texts, secret)
}

/// As [`load`], as if the files had the stored `texts`.
pub fn load_stored(source: &Source, texts: &Texts) -> Result<Config, ConfigError> {
    read_here(&texts.files, source).map(with_secrets)
}

/// Whether the files describe a KRaft cluster, but have no `[cluster] id`.
pub fn lacks_cluster_id(source: &Source) -> bool {
    files(source).is_ok_and(|files| lacks_id(&files) == Some(true))
}

/// Reads this machine's addresses only if its name fits no node, because a router's table is large.
fn read_here<T: AsRef<[u8]>>(files: &[(String, T)], source: &Source) -> Result<Config, ConfigError> {
    match read(files, source.node.as_deref(), &source.host_names) {
        Err(error) if error.lacks_address => {
            let [v4, v6] =
                ["/proc/net/fib_trie", "/proc/net/if_inet6"].map(|path| fs::read_to_string(path).unwrap_or_default());
            let mut names = source.host_names.clone();
            names.extend(local_addresses(&v4, &v6).iter().map(ToString::to_string));
            read(files, None, &names)
        }
        result => result,
    }
}

fn with_secrets(mut config: Config) -> Config {
    fill_secrets(&mut config, secret);
    config
}

/// The copies that systemd has made for the running unit.
pub const UNIT_CREDENTIALS: &str = "/run/credentials/kafka-node.service";
/// Where commands outside the unit find a credential: among those of the running unit, or where `LoadCredential=NAME`
/// takes it from.
const CREDENTIALS: [&str; 2] = [UNIT_CREDENTIALS, "/etc/credstore"];

/// Reads the file with this absolute path, or the credential with this name.
fn secret(name: &str) -> Content {
    let path = match std::env::var_os("CREDENTIALS_DIRECTORY") {
        _ if name.starts_with('/') => PathBuf::from(name),
        Some(directory) => Path::new(&directory).join(name),
        None => {
            let [running, stored] = CREDENTIALS.map(|directory| Path::new(directory).join(name));
            if !running.exists() && stored.exists() { stored } else { running }
        }
    };
    let content = fs::metadata(&path).and_then(|meta| match meta.is_file() && meta.len() <= LARGEST_FILE as u64 {
        true => fs::read(&path),
        false => Err(io::Error::other("the path must be a regular file of at most one megabyte")),
    });
    (path, content.map_err(|error| error.to_string().to_lowercase()))
}

/// The names and contents of the main file and its drop-ins.
fn files(source: &Source) -> Result<Vec<(String, Vec<u8>)>, ConfigError> {
    let drop_ins = drop_ins(&source.path)?;
    Ok([(source.path.display().to_string(), bytes_of(&source.path)?)].into_iter().chain(drop_ins).collect())
}

/// The names and contents of the drop-ins of this main file.
pub(crate) fn drop_ins(main: &Path) -> Result<Vec<(String, Vec<u8>)>, ConfigError> {
    let mut files = Vec::new();
    let mut total = 0;
    for path in drop_in_paths(main)? {
        let bytes = bytes_of(&path)?;
        total += bytes.len();
        if total > DROP_INS_MIB << 20 {
            let what = format!(
                "the drop-ins in {} have more than {DROP_INS_MIB} MiB together, expected a few kilobytes",
                conf_d(main).display()
            );
            return Err(ConfigError::new(&what));
        }
        files.push((path.display().to_string(), bytes));
    }
    Ok(files)
}

fn drop_in_paths(main: &Path) -> Result<impl Iterator<Item = PathBuf>, ConfigError> {
    let mut paths = in_conf_d(main)?;
    paths.retain(|path| path.extension().is_some_and(|it| it == "toml"));
    if paths.len() > MOST_DROP_INS {
        let what = format!("{} has {} drop-ins, expected {MOST_DROP_INS} at most", conf_d(main).display(), paths.len());
        return Err(ConfigError::new(&what));
    }
    Ok(paths.into_iter())
}

fn conf_d(main: &Path) -> PathBuf {
    main.parent().unwrap_or(Path::new("")).join("conf.d")
}

/// `conf.d/*` in the directory of the main file, sorted by name. Hidden files are ignored, because editors keep backup
/// copies in them.
fn in_conf_d(main: &Path) -> Result<Vec<PathBuf>, ConfigError> {
    let directory = conf_d(main);
    let names = fs::read_dir(&directory).and_then(|entries| {
        let names: io::Result<Vec<_>> = entries.map(|entry| Ok(entry?.file_name())).collect();
        names
    });
    let mut names = match names {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        names => names.map_err(|error| refused(&directory, "cannot be listed", &error))?,
    };
    names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
    names.sort();
    Ok(names.into_iter().map(|name| directory.join(name)).collect())
}

pub(crate) fn bytes_of(path: &Path) -> Result<Vec<u8>, ConfigError> {
    let cannot = |error: io::Error| refused(path, "cannot be read", &error);
    // Check the type before opening the file: opening a named pipe would block until another process writes to it.
    if !fs::metadata(path).map_err(cannot)?.is_file() {
        return Err(ConfigError::new(&format!("{} is not a regular file", path.display())));
    }
    let mut bytes = Vec::new();
    let limit = LARGEST_FILE as u64 + 1;
    File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)).map_err(cannot)?;
    Ok(bytes)
}

fn refused(path: &Path, what: &str, error: &io::Error) -> ConfigError {
    let why = match error.kind() {
        ErrorKind::NotFound => {
            "there is no such file\n  = help: kafka-node init HOST... writes one for a new cluster, and kafka-node import for a Kafka that runs here; --config PATH or KAFKA_NODE_CONFIG sets another path"
        }
        ErrorKind::PermissionDenied => {
            "permission denied\n  = help: use sudo; for the service, make the file readable by the group kafka (chgrp kafka, chmod g+rX)"
        }
        _ => &error.to_string().to_lowercase(),
    };
    let mut refusal = ConfigError::new(&format!("{} {what}: {why}", path.display()));
    refusal.is_of_machine = true;
    refusal
}
