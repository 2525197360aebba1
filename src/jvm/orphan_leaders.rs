//! Moves the partition leaders away from a KRaft broker without a supervisor, before `sweep` stops it. That broker's own
//! controlled shutdown is off (`plan::shutdown`).
//!
//! Effects: through `run_file` and `started`, which read and write `state_dir`, and `controllers`, which sends requests.

use std::time::Duration;

use crate::cluster::watch::controllers::{Controllers, returns_to_zookeeper};
use crate::config::Config;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::model::{Role, RunId, SessionId};

use super::run_file::{RunFile, alive, record_shutdown};
use super::started;

/// A disk may hang, and the stop must begin all the same.
const FILES_LIMIT: Duration = Duration::from_secs(5);

/// Does nothing if there is no such broker. The error is a sentence for the log. Blocks its thread at times.
pub async fn move_leaders(config: &Config) -> Result<(), String> {
    let files = config.clone();
    let Some((config, run, epoch)) = spawn(move || orphan(&files)).wait(Deadline::after(FILES_LIMIT)).flatten() else {
        return Ok(());
    };
    let Some(controllers) = Controllers::of(&config) else { return Ok(()) };
    // There the leaders must not move before SIGTERM; see `Controllers::stop_broker`.
    if returns_to_zookeeper(&config).await {
        return Ok(());
    }
    let state_dir = config.paths.state_dir.clone();
    let record = move || record_shutdown(&state_dir, run).is_ok();
    let recorded = async { spawn(record).wait(Deadline::after(FILES_LIMIT)) == Some(true) };
    controllers.move_leaders(&config, epoch, recorded).await
}

/// The configuration with which the JVMs run, the run of the broker, and the epoch of its registration. Blocks.
fn orphan(config: &Config) -> Option<(Config, RunId, SessionId)> {
    let state_dir = &config.paths.state_dir;
    let file = RunFile::read(state_dir).ok().filter(|file| file.running_supervisor().is_none())?;
    let broker = file.runs.iter().find(|record| record.role == Role::Kafka && alive(state_dir, record))?;
    let epoch = *broker.sessions.last()?;
    Some((config.as_running(&started::running(config)), broker.run, epoch))
}
