//! Reads and raises the feature levels of a KRaft cluster, as `kafka-features.sh` does. `cli::upgrade` and `cli::upgrade_work` call it.
//!
//! Effects: sends requests to a broker.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::config::Config;
use crate::plan::features::lower_than;

use super::view::{connect, time_left};

/// The features of the cluster, within `limit`.
pub async fn of_cluster(config: &Config, limit: Duration) -> Result<BTreeMap<String, i16>, String> {
    let deadline = Instant::now() + limit;
    let mut client = connect(config, deadline).await?;
    client.features(time_left(deadline)).await.map_err(|error| error.to_string())
}

/// Raises the features of the cluster to those of this release, within `limit`.
pub async fn raise(config: &Config, kafka: &str, limit: Duration) -> Result<(), String> {
    let deadline = Instant::now() + limit;
    let mut client = connect(config, deadline).await?;
    let present = client.features(time_left(deadline)).await.map_err(|error| error.to_string())?;
    let lower = lower_than(&present, kafka);
    if !lower.is_empty() {
        client.raise_features(&lower, time_left(deadline)).await.map_err(|error| error.to_string())?;
    }
    Ok(())
}
