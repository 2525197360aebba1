//! The file in `state_dir` that names the protections on which this node relies, one in a line. A release that does not
//! know one of them would run the node without it, so it refuses.
//!
//! Effects: through `capped` and `atomic_write`, reads and writes the file.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::ErrorKind;
use std::path::PathBuf;

use crate::config::Config;
use crate::config::security::SecurityPhase;

use super::atomic_write::{Durability, write_whole};
use super::capped;

const SECURED: &str = "secured";
const KNOWN: [&str; 1] = [SECURED];

pub(crate) fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("protections")
}

fn stored(config: &Config) -> Vec<String> {
    let text = match capped::read_to_string(file(config), capped::SHORT) {
        // Any protection may be in it, so it counts as one that this release does not know.
        Err(error) if error.kind() == ErrorKind::FileTooLarge => "(the-file-is-damaged-and-too-large)".to_owned(),
        text => text.unwrap_or_default(),
    };
    // A power cut can leave zeros.
    text.split(|it: char| it.is_whitespace() || it == '\0').filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// Those that a later release has stored. Blocks.
pub(crate) fn unknown(config: &Config) -> Vec<String> {
    stored(config).into_iter().filter(|name| !KNOWN.contains(&name.as_str())).collect()
}

/// Whether the node has been secured, whatever its other files say. Blocks.
pub(super) fn is_secured(config: &Config) -> bool {
    stored(config).iter().any(|name| name == SECURED)
}

/// Adds those of `config`. Blocks.
pub(crate) fn note(config: &Config) -> Result<(), String> {
    if config.security.phase != SecurityPhase::Closed || is_secured(config) {
        return Ok(());
    }
    let text: String = stored(config).iter().map(String::as_str).chain([SECURED]).map(|it| format!("{it}\n")).collect();
    write_whole(&file(config), text.as_bytes(), 0o644, Durability::PowerCut)
        .map_err(|error| format!("cannot write {}: {error}", file(config).display()))
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn an_oversized_file_does_not_count_as_one_without_protections() {
        let state_dir = tempfile::tempdir().expect("a directory");
        let text = format!("[[node]]\nname = 'a'\nid = 1\n[paths]\nstate_dir = '{}'\n", state_dir.path().display());
        let config = crate::config::read(&[("a.toml".to_owned(), text)], Some("a"), &[]).expect("valid");
        assert!(unknown(&config).is_empty());
        File::create(file(&config)).and_then(|it| it.set_len(capped::SHORT + 1)).expect("a file of zeros");
        assert_eq!(unknown(&config), ["(the-file-is-damaged-and-too-large)"]);
    }
}
