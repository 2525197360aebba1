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

/// The features of the cluster, within `limit`.
pub async fn of_cluster(config: &Config, limit: Duration) -> Result<BTreeMap<String, i16>, String> {
    let deadline = Deadline::after(limit);
    let mut client = connect(config, deadline).await?;
    client.features(deadline.left()).await.map_err(|error| error.to_string())
}

/// Raises the features of the cluster to those of this release, within `limit`.
pub async fn raise(config: &Config, kafka: &str, limit: Duration) -> Result<(), String> {
    let deadline = Deadline::after(limit);
    let mut client = connect(config, deadline).await?;
    let present = client.features(deadline.left()).await.map_err(|error| error.to_string())?;
    let lower = lower_than(&present, kafka);
    if !lower.is_empty() {
        client.raise_features(&lower, deadline.left()).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}
