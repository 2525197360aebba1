//! Reads and raises the feature levels of a KRaft cluster, as `kafka-features.sh` does. `cli::upgrade` and
//! `upgrade::work` call it.
//!
//! Effects: sends requests to a broker.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::client::kafka::bootstrap::connect;
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::upgrade::settings::carry::ELIGIBLE_LEADERS;
use crate::upgrade::settings::{apply, judge};
use crate::upgrade::stages::document::Upgrade;

/// The features of the cluster, within `limit`.
pub async fn of_cluster(config: &Config, limit: Duration) -> Result<BTreeMap<String, i16>, String> {
    let deadline = Deadline::after(limit);
    let mut client = connect(config, deadline).await?;
    client.features(deadline.left()).await.map_err(|error| error.to_string())
}

/// How long a view waits for the feature levels.
pub(crate) const VIEW_LIMIT: Duration = Duration::from_secs(2);

/// The levels on which the way back of `upgrade` depends; empty if it depends on none. An operator may have raised them
/// with Kafka's own tool.
pub async fn for_way_back(config: &Config, upgrade: &Upgrade) -> Result<BTreeMap<String, i16>, String> {
    if config.uses_controllers() && upgrade.needs_levels() {
        of_cluster(config, VIEW_LIMIT).await
    } else {
        Ok(BTreeMap::new())
    }
}

/// Raises the features that `upgrade` lists to those of this release, within `limit` for each request. Returns a line for
/// each setting that it has changed for that.
pub async fn raise(config: &Config, upgrade: &Upgrade, kafka: &str, limit: Duration) -> Result<Vec<String>, String> {
    let mut client = connect(config, Deadline::after(limit)).await?;
    let lower = upgrade.features_to_raise(&client.features(limit).await.map_err(|error| error.to_string())?, kafka);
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
