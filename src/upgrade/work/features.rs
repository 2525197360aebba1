//! Reads and raises the feature levels of a KRaft cluster, as `kafka-features.sh` does. `cli::upgrade` and
//! `upgrade::work` call it.
//!
//! Effects: sends requests to a broker.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::kafka::bootstrap::connect;
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::plan::features::lower_than;
use crate::upgrade::settings::carry::ELIGIBLE_LEADERS;
use crate::upgrade::settings::{apply, judge};

/// The features of the cluster, within `limit`.
pub async fn of_cluster(config: &Config, limit: Duration) -> Result<BTreeMap<String, i16>, String> {
    let deadline = Deadline::after(limit);
    let mut client = connect(config, deadline).await?;
    client.features(deadline.left()).await.map_err(|error| error.to_string())
}

/// Raises the features of the cluster to those of this release, within `limit` for each request. Returns a line for
/// each setting that it has changed for that.
pub async fn raise(config: &Config, kafka: &str, limit: Duration) -> Result<Vec<String>, String> {
    let mut client = connect(config, Deadline::after(limit)).await?;
    let lower = lower_than(&client.features(limit).await.map_err(|error| error.to_string())?, kafka);
    let fixes_min_insync = lower.iter().any(|(name, _)| *name == ELIGIBLE_LEADERS);
    let lines = if fixes_min_insync { apply::fix_min_insync(config, limit).await? } else { Vec::new() };
    if !lower.is_empty()
        && let Err(error) = client.raise_features(&lower, limit).await
    {
        let strangers = judge::strangers(&apply::strangers(config, &mut client, limit).await);
        return Err(strangers.map_or_else(|| error.to_string(), |strangers| format!("{error}; {strangers}")));
    }
    Ok(lines)
}
