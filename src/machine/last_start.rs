//! Reads the record of a JVM's last start, which `jvm::started` writes.
//!
//! Effects: through `capped`, reads a file in `state_dir`.

use std::path::{Path, PathBuf};

use crate::model::Role;

use super::capped;

pub(crate) fn file(state_dir: &Path, role: Role) -> PathBuf {
    state_dir.join(format!("{role}.started"))
}

/// The id of the run, and its recorded properties. Blocks.
pub(crate) fn read(state_dir: &Path, role: Role) -> Option<(u64, Vec<(String, String)>)> {
    serde_json::from_slice(&capped::read(file(state_dir, role), capped::LONG).ok()?).ok()
}

/// The data directories that the `properties` of a JVM name.
pub(crate) fn directories(properties: &[(String, String)]) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for (key, value) in properties {
        match key.as_str() {
            "log.dirs" => paths.extend(value.split(',').map(|path| PathBuf::from(path.trim()))),
            "metadata.log.dir" | "dataDir" | "dataLogDir" => paths.push(PathBuf::from(value.trim())),
            _ => {} // no other property names a data directory
        }
    }
    paths.sort();
    paths.dedup();
    paths.retain(|path| path.is_absolute());
    paths
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::properties::parse;

    #[test]
    fn each_data_directory_is_named_once() {
        let named = directories(&parse(b"log.dirs=/b, /a\nmetadata.log.dir=/a\nlog.dir=/unused\ndataLogDir=/c,d\n"));
        assert_eq!(named, ["/a", "/b", "/c,d"].map(PathBuf::from));
    }
}
