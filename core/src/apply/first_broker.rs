//! Judges the broker that gets settings without a restart before all others.
//!
//! # Invariant
//! The other brokers follow only after one run of this broker has been healthy with the settings for the whole time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The watch has to end within the shift of one worker.
pub const LONGEST_WATCH: Duration = Duration::from_secs(300);
const NOT_REACHED: &str = "so no other broker has got them: see kafka-node why and kafka-node history there";

/// What the supervisor knows of its broker.
#[derive(Clone, Debug, Default)]
pub struct BrokerSeen {
    /// The id of its run, if that is ready.
    pub ready_run: Option<String>,
    pub is_in_sync: bool,
    /// This supervisor has started it more than once. After a power cut it has not.
    pub has_restarted: bool,
    pub has_former_settings: bool,
    /// `[reboot] settle`.
    pub settle: Duration,
}

/// The run that gets the settings. It is stored before that, because a crash of the broker can end the worker too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    pub run: String,
    /// A broker that lags may need just these settings, so only one that was in sync has to stay so.
    pub was_in_sync: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Store this, and begin the watch.
    Begins(Watched),
    Healthy,
    /// The watch begins again when this has passed.
    Waits(&'static str),
    Failed(String),
}

pub fn judge(watched: Option<&Watched>, seen: &BrokerSeen) -> Verdict {
    if seen.has_former_settings {
        return Verdict::Failed(format!("its broker has failed with the new settings, {NOT_REACHED}"));
    }
    let Some(run) = &seen.ready_run else { return Verdict::Waits("its broker is not ready") };
    let begins = Verdict::Begins(Watched { run: run.clone(), was_in_sync: seen.is_in_sync });
    match watched {
        Some(watched) if watched.run != *run && seen.has_restarted => {
            Verdict::Failed(format!("its broker has restarted after it got the new settings, {NOT_REACHED}"))
        }
        Some(watched) if watched.run != *run => begins,
        Some(watched) if watched.was_in_sync && !seen.is_in_sync => Verdict::Waits("its broker is no longer in sync"),
        Some(watched) if watched.was_in_sync == seen.is_in_sync => Verdict::Healthy,
        Some(_) | None => begins,
    }
}
