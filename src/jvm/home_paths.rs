//! The files that the JVMs would lose if the link `[kafka] home` pointed to another release.
//!
//! Effects: follows links; reads the JAAS file and the files of config providers.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::checks::used_paths::{UsedPath, used_paths};
use crate::cluster::preconditions::logins::keytabs;
use crate::config::Config;
use crate::machine::host::HostRoot;
use crate::security::providers::provided;

/// The paths of the configuration that lead through `[kafka] home`, each with its part below it.
pub(crate) fn paths_in_home(root: &HostRoot, config: &Config) -> Vec<(UsedPath, PathBuf)> {
    in_home(root, config, used_paths(config).into_iter().chain(other_files(config)).collect())
}

/// As [`paths_in_home`], without those that only another file names. It opens no file.
pub(crate) fn written_paths_in_home(root: &HostRoot, config: &Config) -> Vec<(UsedPath, PathBuf)> {
    in_home(root, config, used_paths(config))
}

fn in_home(root: &HostRoot, config: &Config, paths: Vec<UsedPath>) -> Vec<(UsedPath, PathBuf)> {
    let each = paths.into_iter().filter_map(|used| {
        let rest = below_home(root, &config.kafka.home, &used.path)?;
        // With its own key, ZooKeeper would change its release at its next start, without any check.
        (used.written || used.key == "[zookeeper] home" || !rest.as_os_str().is_empty()).then_some((used, rest))
    });
    each.collect()
}

/// The files that [`used_paths`] leaves out: those that a secret value or another file names, and kafka-node's own.
fn other_files(config: &Config) -> Vec<UsedPath> {
    let files: [(&str, Vec<PathBuf>); 5] = [
        ("a Kerberos login", keytabs(config).into_iter().map(|keytab| keytab.path).collect()),
        ("a config provider", provided(config).files.into_iter().map(|(path, _)| path).collect()),
        ("a secret property", config.secrets.files.iter().map(|file| file.path.clone()).collect()),
        ("[kafka] client.properties_file", config.kafka.client.properties_file.iter().cloned().collect()),
        ("kafka-node", config.origin.paths().map(PathBuf::from).filter(|path| path.is_absolute()).collect()),
    ];
    let each = files.into_iter().flat_map(|(key, paths)| paths.into_iter().map(move |path| (key, path)));
    each.map(|(key, path)| UsedPath { key: key.to_owned(), path, written: false, required: true }).collect()
}

/// Follows the links in `path` as the kernel does, until it reaches `[kafka] home`, and returns the rest.
fn below_home(root: &HostRoot, home: &Path, path: &Path) -> Option<PathBuf> {
    const MOST_LINKS: usize = 40;
    let inode = |path: &Path| fs::symlink_metadata(root.at(path)).ok().map(|meta| (meta.dev(), meta.ino()));
    let (home, mut path) = (inode(home)?, path.to_owned());
    for _ in 0..MOST_LINKS {
        let first = path.ancestors().filter(|it| inode(it) == Some(home) || root.at(it).is_symlink()).last()?;
        let rest = path.strip_prefix(first).ok()?;
        if inode(first) == Some(home) {
            return Some(rest.to_owned());
        }
        path = first.parent()?.join(fs::read_link(root.at(first)).ok()?).join(rest);
    }
    None
}
