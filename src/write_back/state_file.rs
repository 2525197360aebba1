//! A small file of JSON in `state_dir`. A missing or damaged one has the default content.
//!
//! Effects: through `machine`, reads and writes that file. All functions block.

use std::path::Path;
use std::sync::Mutex;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::logs::lock;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::capped;

pub(super) fn read<T: DeserializeOwned + Default>(file: &Path) -> T {
    serde_json::from_slice(&capped::read(file, capped::LONG).unwrap_or_default()).unwrap_or_default()
}

/// Returns the new content, even if it could not be stored: no such file may keep the broker from running.
pub(super) fn change<T>(file: &Path, edit: impl FnOnce(&mut T)) -> T
where
    T: Clone + Default + PartialEq + Serialize + DeserializeOwned,
{
    static WRITER: Mutex<()> = Mutex::new(());
    let _writer = lock(&WRITER);
    let before: T = read(file);
    let mut content = before.clone();
    edit(&mut content);
    if content != before {
        let _ = write_whole(file, &serde_json::to_vec(&content).unwrap_or_default(), 0o640, Durability::PowerCut);
    }
    content
}
