//! The files from which systemd takes the environment of our units. A command in a shell reads them too, so that it finds
//! the same node and the same Java as the service.
//!
//! Effects: reads these files, and the environment.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::OnceLock;

use crate::plan::environment_file::assignments;

use super::host::HostRoot;
use super::root_only;

/// In the order of the units. The later file wins.
const FILES: [&str; 2] = ["/etc/sysconfig/kafka-node", "/etc/default/kafka-node"];

static ADOPTED: OnceLock<BTreeMap<String, String>> = OnceLock::new();

/// Reads the files for [`adopted`]. The supervisor does not call this: after a reload it must be the same node.
pub(crate) fn adopt(root: &HostRoot) {
    ADOPTED.get_or_init(|| read(root));
}

/// The value of a variable in the files, if this process has adopted them.
pub(crate) fn adopted(name: &str) -> Option<String> {
    ADOPTED.get()?.get(name).filter(|value| !value.is_empty()).cloned()
}

/// For each file that another user than root can change or create: why.
pub(crate) fn untrusted(root: &HostRoot) -> Vec<(&'static str, String)> {
    let reason = |file: &'static str| {
        let existing = Path::new(file).ancestors().take(2).find(|path| root.at(path).exists())?;
        Some((file, root_only::require(root, existing).err()?))
    };
    FILES.into_iter().filter_map(reason).collect()
}

/// Leaves out a file that another user can change, because root would run the Java that it names.
fn read(root: &HostRoot) -> BTreeMap<String, String> {
    let trusted = FILES.into_iter().filter(|file| root_only::require(root, Path::new(file)).is_ok());
    let texts: Vec<String> = trusted.filter_map(|file| fs::read_to_string(root.at(file)).ok()).collect();
    texts.iter().flat_map(|text| assignments(text)).collect()
}
