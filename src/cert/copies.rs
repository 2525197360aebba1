//! The commands that bring the files of `kafka-node cert` to the nodes. scp keeps the owner and the mode of a file that
//! exists, and gives a new one to root.
//!
//! Effects: through `security::file`, looks for files.

use std::path::Path;

use crate::config::Node;
use crate::config::security::KEY_STORE;
use crate::machine::programs::quoted;
use crate::model::without_brackets;
use crate::security::bundle::FILES;
use crate::security::file::is_missing;
use crate::security::holders::{HISTORY, holders};

use super::bundles::{Directory, OF_HOLDERS, Sharing};
use super::command::Cluster;

const OF_BUNDLES: &str =
    "Copy each bundle to its node. After the first copy, kafka-node setup or apply gives it to the service:";
const WITH_AUTHORITY: &str = "\
Copy each bundle to its node, and the CA to each quorum member, where only root can read it. After the first copy,
kafka-node setup or apply gives the bundle to the service. A command that prints a change has copied nothing, because
this machine lacks that change:";

/// The lines for what has changed in `directory`. Unless it has made a key store, `create` repeats those for all nodes.
pub(crate) fn lines(directory: &Directory<'_>, cluster: &Cluster, is_create: bool) -> Vec<String> {
    let is_written = |file: &Path| directory.changes.written.iter().any(|(it, _)| it == file);
    let has_new_state = is_written(&directory.path.join(HISTORY));
    let repeats = is_create && !directory.changes.written.iter().any(|(it, _)| it.ends_with(KEY_STORE));
    let holders = holders(directory.nodes);
    let mut lines = Vec::new();
    for (node, target) in directory.nodes.iter().zip(directory.installed) {
        let bundle = directory.path.join(node.name.as_str());
        let has_changed = FILES.iter().any(|name| is_written(&bundle.join(name)));
        let is_holder = holders.iter().any(|it| it.name == node.name);
        let is_due = has_changed || repeats || (is_holder && has_new_state);
        let is_here = cluster.is_this_machine(node);
        let has_key = !directory.is_key_elsewhere(node) && !is_missing(&bundle.join(KEY_STORE));
        let copy = Copy { node, target, has_key, is_holder };
        lines.extend(match directory.sharing {
            Some(sharing) if !is_here => is_due.then(|| copy.guarded(directory.path, sharing)),
            Some(_) | None if !has_changed => None,
            Some(_) | None if is_here && bundle == *target => {
                Some(format!("  # {} is this machine, and has its bundle", node.name))
            }
            Some(_) | None => Some(copy.of_bundle(&bundle)),
        });
    }
    if !lines.is_empty() {
        lines.insert(0, format!("\n{}", if directory.sharing.is_some() { WITH_AUTHORITY } else { OF_BUNDLES }));
    }
    lines
}

/// What one node gets.
struct Copy<'a> {
    node: &'a Node,
    /// Its bundle.
    target: &'a Path,
    /// This machine has the node's latest key store.
    has_key: bool,
    is_holder: bool,
}

impl Copy<'_> {
    /// For a directory that has the only CA.
    fn of_bundle(&self, bundle: &Path) -> String {
        let address = &self.node.address;
        let [from, to] = [bundle, self.target].map(word);
        let files = match self.has_key {
            true => format!("{from}/*"),
            false => self.files_in(bundle, &from),
        };
        format!("  ssh root@{} mkdir -p {} && scp {files} root@{address}:{to}/", without_brackets(address), quoted(&to))
    }

    /// The files to copy from `bundle`, which the shell knows as `folder`.
    fn files_in(&self, bundle: &Path, folder: &str) -> String {
        let files =
            FILES.into_iter().filter(|file| !is_missing(&bundle.join(file)) && (self.has_key || *file != KEY_STORE));
        Vec::from_iter(files.map(|file| format!("{folder}/{file}"))).join(" ")
    }

    /// It copies nothing, and prints the lines, if the node's history has one that this `directory` lacks. The
    /// last line of the reply, a dot, proves that the history was read.
    fn guarded(&self, directory: &Path, Sharing { there, .. }: Sharing<'_>) -> String {
        let Node { name, address, .. } = self.node;
        let of_bundle = self.files_in(&directory.join(name.as_str()), name.as_str());
        let of_directory = if self.is_holder { format!("-r {}", OF_HOLDERS.join(" ")) } else { HISTORY.to_owned() };
        let places = if self.target.starts_with(there) { vec![self.target] } else { vec![self.target, there] };
        let places = Vec::from_iter(places.into_iter().map(word)).join(" ");
        let look = format!("mkdir -p {places}; cat {} 2>/dev/null; echo .", word(&there.join(HISTORY)));
        format!(
            "  ssh root@{} {} | (cd {} && new=$(grep -vxFf {HISTORY}) && {{ test \"$new\" = . || ! echo \"$new\"; }} && scp {of_directory} root@{address}:{}/ && scp {of_bundle} root@{address}:{}/)",
            without_brackets(address),
            quoted(&look),
            word(directory),
            word(there),
            word(self.target)
        )
    }
}

fn word(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}
