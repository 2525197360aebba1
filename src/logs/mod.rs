//! From the bytes that a JVM writes to entries in journald.
//!
//! `lines` splits the bytes into lines, `head` reads their level and time,
//! `framing` joins lines into records, `flow` keeps as many records as journald
//! accepts, and `log` writes them on a thread of its own. `evidence` and `signatures.toml` determine what the output
//! says about an exit, and `truncation` finds the `losses` of acknowledged records in it. `jvm::reader` supplies the
//! bytes. The texts that kafka-node itself reports are in `model`.
//!
//! A *record* is one log message with its stack trace. An *entry* is what journald receives. A *run* is one JVM
//! process. A *trouble* is a known problem from `signatures.toml`.

pub(crate) mod audit_records;
mod emptied;
pub mod entries;
pub(crate) mod events;
mod evidence;
mod flow;
mod framing;
mod head;
mod java;
mod journal;
mod lines;
pub mod log;
mod losses;
pub(crate) mod oneshot;
mod partial_record;
pub(crate) mod persistence;
mod record;
mod repeats;
mod startup;
mod troubles;
mod truncation;

pub(crate) use emptied::EmptiedWatch;
pub use evidence::{EvidenceWatch, LAST_LINE_CAP, LAST_LINES, NEAR, ReportedTrouble, session_of, signatures};
pub use flow::{Counts, DROP_WAIT, ENTRIES, FOLD_PAUSE, FOLD_WINDOW, FOLDS, Flow, FlowConfig, Limit, TEXT_BYTES};
pub use framing::{Framer, QUIET, RECORD_CAP, RecordHandler};
pub use lines::{LINE_CAP, Lines};
pub use losses::Losses;
pub(crate) use partial_record::Mask;
pub use record::{Entry, LogRecord, Origin, readable};
pub use repeats::REPEATED;
pub use startup::{StartupWatch, Step};
pub use troubles::{COORDINATOR_FAILED, Trouble, Troubles};
pub(crate) use truncation::TruncationWatch;

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long a thread sleeps while it waits only for a change. Any duration would do, because every change wakes the
/// thread.
pub(crate) const LONG: Duration = Duration::from_secs(3600);

/// Ignores poisoning. A thread that panicked while it held the lock left a consistent state, because no code here can
/// panic in the middle of a change.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn wait<'a, T>(changed: &Condvar, state: MutexGuard<'a, T>, limit: Duration) -> MutexGuard<'a, T> {
    changed.wait_timeout(state, limit).unwrap_or_else(PoisonError::into_inner).0
}
