//! Reads how far the write-back had got when the power failed. `start_guard::marks` judges that.
//!
//! Effects: reads the log directories, `state_dir` and `/sys`. Blocks.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use crate::config::Config;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::start_guard::disks::{HIGH_WATERMARKS, Inventory, LogDirectories};
use crate::start_guard::marks::{Mark, Standing};
use crate::start_guard::start::Suspicion;
use crate::supervisor::FetchReport;

use super::cut::Traces;
use super::last_run;

/// The supervisor's own start waits this long for the disks.
const LIMIT: Duration = Duration::from_secs(2);

/// See [`crate::supervisor::Policy::is_current_after_cut`]. A disk that is slow, or shows another loss, is not current.
pub(crate) fn is_current_after_cut(config: &Config) -> bool {
    // Without that report, the renewed session would stay open for its whole timeout.
    if !FetchReport::is_possible(config) {
        return false;
    }
    let config = config.clone();
    let look = spawn(move || {
        let directories = LogDirectories { usable: config.kafka.log_dirs.clone(), ..LogDirectories::default() };
        let is_whole = |inventory: Inventory| inventory.suspicion == Suspicion::None;
        read(&config, &directories.usable) == Standing::Current
            && Inventory::read(&directories, &config.paths.state_dir).is_ok_and(is_whole)
    });
    look.wait(Deadline::after(LIMIT)).unwrap_or(false)
}

/// The result counts only until the broker runs again.
pub(crate) fn read(config: &Config, log_dirs: &[PathBuf]) -> Standing {
    let state_dir = &config.paths.state_dir;
    let run = last_run::read(state_dir);
    let of_directory = |directory: &PathBuf| {
        let Traces { is_cut, probed, synced, .. } = last_run::traces(state_dir, &run, directory);
        Mark { is_cut, alive: probed.max(last_checkpoint(directory)), synced }
    };
    Standing::of(&Vec::from_iter(log_dirs.iter().map(of_directory)), config.disks.write_back)
}

/// The probe of a slow disk rests for up to a minute, but Kafka syncs this file every 5 s.
fn last_checkpoint(directory: &Path) -> Option<u64> {
    let changed = fs::metadata(directory.join(HIGH_WATERMARKS)).ok()?.modified().ok()?;
    u64::try_from(changed.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
}
