//! Keeps a file in `state_dir` equal to a value in memory, on a disk that may be stalled or full. The loop never waits
//! for it, and at most one write of the file is in progress.
//!
//! Effects: a task, and a thread for each write; logs the errors.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::logs::entries::Journal;
use crate::model::Priority;

/// The pause after a failed write, unless the value changes.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Writes a value into a directory. Blocks.
type Write<T> = fn(&Path, &T) -> Result<(), String>;

#[derive(Clone, Debug)]
pub(super) struct Saver<T> {
    /// The latest value, with its number.
    wanted: watch::Sender<(u64, T)>,
    /// The number of the value that was written last, and the result.
    written: watch::Receiver<(u64, Result<(), String>)>,
}

impl<T: Clone + Send + Sync + 'static> Saver<T> {
    /// `stored` is the present content of the file.
    pub(super) fn new(directory: PathBuf, write: Write<T>, stored: T, journal: Journal) -> Saver<T> {
        let (wanted, mut values) = watch::channel((0, stored));
        let (results, written) = watch::channel((0, Ok(())));
        tokio::spawn(async move {
            let mut has_failed = false;
            loop {
                let changed = match has_failed {
                    true => timeout(RETRY_PAUSE, values.changed()).await.unwrap_or(Ok(())),
                    false => values.changed().await,
                };
                if changed.is_err() {
                    return;
                }
                let (number, value) = values.borrow_and_update().clone();
                let result = write_on_thread(directory.clone(), write, value).await;
                if let (Err(error), false) = (&result, has_failed) {
                    journal.say(Priority::Error, format!("{error}; retrying"));
                }
                has_failed = result.is_err();
                let _ = results.send((number, result));
            }
        });
        Saver { wanted, written }
    }

    pub(super) fn save(&self, value: T) {
        self.wanted.send_modify(|wanted| *wanted = (wanted.0 + 1, value));
    }

    /// Why the latest value is not in the file; `None` if it is.
    pub(super) fn unsaved(&self) -> Option<String> {
        self.why_unsaved(self.wanted.borrow().0)
    }

    /// Waits at most `limit` until the write of the latest value has succeeded or failed. Returns why that value is not
    /// in the file; one that is saved meanwhile is not waited for.
    pub(super) async fn settle(&self, limit: Duration) -> Option<String> {
        let (latest, mut written) = (self.wanted.borrow().0, self.written.clone());
        let _ = timeout(limit, written.wait_for(|(number, _)| *number >= latest)).await;
        self.why_unsaved(latest)
    }

    fn why_unsaved(&self, wanted: u64) -> Option<String> {
        let (number, result) = self.written.borrow().clone();
        match number >= wanted {
            true => result.err(),
            false => Some("the disk of [paths] state_dir has not completed the write".to_owned()),
        }
    }
}

/// Not a thread of the runtime: a stalled write would keep it from the probes, and delay the exit of the supervisor.
async fn write_on_thread<T: Send + 'static>(directory: PathBuf, write: Write<T>, value: T) -> Result<(), String> {
    let (sender, result) = oneshot::channel();
    let spawned = thread::Builder::new().name("saver".to_owned()).spawn(move || sender.send(write(&directory, &value)));
    spawned.map_err(|error| format!("cannot start a thread to write to [paths] state_dir: {error}"))?;
    result.await.unwrap_or_else(|_| Err("internal error in a write to [paths] state_dir".to_owned()))
}
