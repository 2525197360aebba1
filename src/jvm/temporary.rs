//! The record of the temporary settings of the running broker (`plan::temporary`), for comparisons that ask no broker.
//! They count only for their own run; without them, the supervisor deletes what the broker has stored. The record's note
//! counts until that is done.
//!
//! Effects: through `run_file` and `machine`, reads the run file and `/proc`; reads and writes a file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::machine::atomic_write::{Durability, remove_whole, write_whole};
use crate::machine::capped;
use crate::model::settings::{Levels, Settings};
use crate::model::{Role, RunId};
use crate::plan::temporary::Note;

use super::files::PLAIN_MODE;
use super::{RunFile, alive};

#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    run: u64,
    settings: Settings,
    note: Note,
}

pub fn file(state_dir: &Path) -> PathBuf {
    state_dir.join("temporary-settings")
}

/// Blocks.
fn broker_run(state_dir: &Path) -> Option<RunId> {
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    runs.iter().rfind(|record| record.role == Role::Kafka && alive(state_dir, record)).map(|record| record.run)
}

pub(crate) fn of_any_run(state_dir: &Path) -> Option<Record> {
    serde_json::from_slice(&capped::read(file(state_dir), capped::LONG).ok()?).ok()
}

/// `None` unless `apply` has stored settings for the broker that runs now. Blocks.
pub fn read(state_dir: &Path) -> Option<Settings> {
    let record = of_any_run(state_dir)?;
    (broker_run(state_dir) == Some(RunId(record.run))).then_some(record.settings)
}

/// Also that of an earlier run. Blocks.
pub fn note(state_dir: &Path) -> Note {
    of_any_run(state_dir).map(|record| record.note).unwrap_or_default()
}

/// Lets the record follow what the broker has reported. Blocks.
pub fn update(state_dir: &Path, levels: &Levels) -> Result<(), String> {
    let Some(former) = of_any_run(state_dir) else { return Ok(()) };
    let settings = Settings::from_iter(levels.temporary.iter().map(|(key, value)| (key.clone(), value.to_string())));
    let record = Record { run: former.run, settings, note: levels.temporary.clone().into_iter().collect() };
    if record == former {
        return Ok(());
    }
    let text = serde_json::to_vec(&record).unwrap_or_default();
    let path = file(state_dir);
    write_whole(&path, &text, PLAIN_MODE, Durability::PowerCut)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// The broker has no temporary setting any more, and a later value with a noted number is the operator's. Blocks.
pub fn remove(state_dir: &Path) -> Result<(), String> {
    let path = file(state_dir);
    remove_whole(&path).map_err(|error| format!("cannot remove {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_note_outlasts_its_run() {
        let directory = tempfile::tempdir().unwrap();
        let state_dir = directory.path();
        std::fs::write(file(state_dir), r#"{"run":1,"settings":{},"note":[["max.connections",70]]}"#).unwrap();
        update(state_dir, &Levels { temporary: [("num.io.threads".to_owned(), 9)].into(), ..Levels::default() })
            .unwrap();
        assert_eq!(read(state_dir), None);
        assert_eq!(note(state_dir), Note::from([("num.io.threads".to_owned(), 9)]));
        remove(state_dir).unwrap();
        assert!(note(state_dir).is_empty());
    }
}
