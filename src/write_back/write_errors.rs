//! The file in `state_dir` with the write errors that the syncs have met. Linux reports such an error only once, so it
//! must outlast the process. It ends with the page cache, which still has the records that the disk lacks.
//!
//! Effects: through `state_file`, reads and writes that file; through `kernel`, reads `/sys`. All functions block.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{kernel, state_file};

const FILE: &str = "write-errors";

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct WriteError {
    page_cache: String,
    text: String,
}

/// The error of `log_dir`, unless the machine has rebooted or the disk was mounted again since then.
pub(super) fn earlier(state_dir: &Path, log_dir: &str) -> Option<String> {
    let error = read(state_dir).remove(log_dir)?;
    if error.page_cache == kernel::page_cache(Path::new(log_dir)) {
        return Some(error.text);
    }
    // Linux 3.10 gives a later mount the same number again.
    change(state_dir, |all| drop(all.remove(log_dir)));
    None
}

/// Whether `log_dir` had an error while it had this page cache.
pub(super) fn has_met(state_dir: &Path, log_dir: &str, page_cache: &str) -> bool {
    read(state_dir).get(log_dir).is_some_and(|error| error.page_cache == page_cache)
}

pub(super) fn note(state_dir: &Path, log_dir: &str, text: &str) {
    let error = WriteError { page_cache: kernel::page_cache(Path::new(log_dir)), text: text.to_owned() };
    change(state_dir, |all| drop(all.insert(log_dir.to_owned(), error)));
}

fn change(state_dir: &Path, edit: impl FnOnce(&mut BTreeMap<String, WriteError>)) {
    // Without the file, the warning lasts until the next reload.
    state_file::change(&state_dir.join(FILE), edit);
}

/// By log directory.
fn read(state_dir: &Path) -> BTreeMap<String, WriteError> {
    state_file::read(&state_dir.join(FILE))
}

#[cfg(test)]
#[allow(clippy::disallowed_methods)] // the tests edit the file
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn an_error_lasts_as_long_as_the_page_cache() {
        let dir = tempfile::tempdir().unwrap();
        let state_dir = dir.path();
        note(state_dir, "/a", "first");
        note(state_dir, "/b", "second");
        let found = || ["/a", "/b", "/c"].map(|log_dir| earlier(state_dir, log_dir).unwrap_or_default());
        assert_eq!(found(), ["first", "second", ""]);
        let text = fs::read_to_string(state_dir.join(FILE)).unwrap();
        fs::write(state_dir.join(FILE), text.replace(&kernel::page_cache(Path::new("/a")), "an earlier boot")).unwrap();
        assert_eq!(found(), ["", "", ""]);
    }

    #[test]
    fn an_error_does_not_return_with_the_number_of_its_mount() {
        let dir = tempfile::tempdir().unwrap();
        let state_dir = dir.path();
        let replace = |from: &str, to: &str| {
            let text = fs::read_to_string(state_dir.join(FILE)).unwrap();
            fs::write(state_dir.join(FILE), text.replace(from, to)).unwrap();
        };
        let mount = kernel::page_cache(Path::new("/a"));
        note(state_dir, "/a", "first");
        replace(&mount, "another mount");
        note(state_dir, "/b", "second");
        assert_eq!(earlier(state_dir, "/a"), None);
        replace("another mount", &mount);
        assert_eq!(["/a", "/b"].map(|log_dir| earlier(state_dir, log_dir)), [None, Some("second".to_owned())]);
    }
}
