//! Reads files for `import` and `running` below a directory `root`, which is `/` or holds a copy of another machine's
//! files.
//!
//! Effects: reads files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

/// Maps an absolute path of the machine to the path below `root`.
pub(super) fn below(root: &Path, path: &Path) -> PathBuf {
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// Resolves a symbolic link below `root`, as the machine itself would resolve it.
pub(super) fn followed(root: &Path, path: &Path) -> PathBuf {
    let mut path = path.to_path_buf();
    // Linux follows at most 40 links too.
    for _ in 0..40 {
        let Ok(target) = fs::read_link(&path) else { break };
        path = if target.is_absolute() { below(root, &target) } else { path.with_file_name(target) };
    }
    path
}

/// Reads a text file of less than 1 MiB below `root`, which is enough for scripts, units and properties.
pub(super) fn read_text(root: &Path, path: &Path) -> Option<String> {
    let path = followed(root, path);
    // Opening a named pipe would block until there is a writer.
    let is_small = fs::metadata(&path).is_ok_and(|meta| meta.is_file() && meta.len() < 1 << 20);
    let bytes = if is_small { fs::read(&path).ok()? } else { return None };
    Some(String::from_utf8_lossy(&bytes).into_owned()).filter(|text| !text.contains('\0'))
}
