//! The one command that gives a new node its files, and none of another node.

use std::path::Path;

use crate::machine::programs::quoted;
use crate::model::without_brackets;
use crate::security::cluster_key;

use super::DEFAULT_CONFIG;

/// Copies the configuration file at the absolute `path`, and `more` files and directories below its directory.
///
/// A file that exists there keeps its owner, so the command can be repeated after `setup`. A new one belongs to root,
/// whoever owns it here.
pub(super) fn copy_command(path: &Path, address: &str, more: &[&Path]) -> String {
    let (folder, target) = (path.parent().unwrap_or(path), Path::new(DEFAULT_CONFIG));
    let word = |path: &Path| quoted(&path.to_string_lossy());
    let inside = |path: &Path| word(path.strip_prefix(folder).unwrap_or(path));
    let files = Vec::from_iter([path].iter().chain(more).map(|file| inside(file))).join(" ");
    let (there, name) = (word(target.parent().unwrap_or(target)), target.file_name().unwrap_or_default());
    let mut unpack = format!("mkdir -p {there}/conf.d && cd {there} && tar -xomf - --overwrite");
    if path.file_name() != Some(name) {
        unpack = format!("{unpack} && mv {} {}", inside(path), name.display());
    }
    // tar has given them the modes that they have here, where `setup` may not have run.
    let key = cluster_key::file(path);
    let of_group = [Some(name), key.file_name().filter(|_| more.contains(&key.as_path()))];
    unpack += " && chmod 640";
    unpack.extend(of_group.into_iter().flatten().map(|name| format!(" {}", name.display())));
    // ssh refuses the brackets of an IPv6 address.
    let host = without_brackets(address);
    format!("tar -C {} -chf - {files} | ssh root@{host} {}", word(folder), quoted(&unpack))
}
