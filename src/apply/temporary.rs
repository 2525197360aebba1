//! Deletes the temporary settings of this node's broker. `plan::temporary` decides which.
//!
//! Effects: reads and changes the settings of the broker; the clock; through `jvm`, the records in `state_dir`. It
//! blocks, so only a child process or a command calls it.

use std::time::Duration;

use kafka_node_core::node::Removal;

use crate::client::kafka::bootstrap::quickest_metadata;
use crate::client::kafka::broker::BrokerClient;
use crate::config::Config;
use crate::jvm::temporary as record;
use crate::machine::deadline::{Deadline, poll};
use crate::model::settings::{Alteration, Levels, Resource, temporary_text};
use crate::plan::temporary::{self, Note};

/// For one request, and for the broker to show its result.
const LIMIT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// For [`remove_leftovers`].
pub const REMOVAL_LIMIT: Duration = Duration::from_secs(60);

/// This node's broker, and what it has reported last.
struct OwnBroker {
    client: BrokerClient,
    resource: Resource,
    note: Note,
    levels: Levels,
}

/// Deletes the temporary settings of the broker's earlier runs, and those of its present run that hide a default.
pub async fn remove_leftovers(config: &Config) -> Removal {
    let mut own = match OwnBroker::connect(config).await {
        Ok(own) => own,
        Err(error) => return Removal::Unread(error),
    };
    let state_dir = &config.paths.state_dir;
    let are_of_this_run = record::read(state_dir).is_some();
    let keys = if are_of_this_run { temporary::hiding_a_default(&own.levels) } else { temporary::all(&own.levels) };
    if let Err(error) = own.remove(&keys).await {
        let keys = keys.join(", ");
        return Removal::Failed(format!(
            "cannot delete the temporary {keys} of kafka-node apply, which overrides the broker's other settings: {error}"
        ));
    }
    let deleted = Vec::from_iter(keys.into_iter().map(str::to_owned));
    if own.levels.temporary.is_empty() {
        record::remove(state_dir).map_or_else(Removal::Failed, |()| Removal::Done(deleted))
    } else {
        // An operator may have deleted or replaced a value, too.
        record::update(state_dir, &own.levels).map_or_else(Removal::Failed, |()| Removal::Partial(deleted))
    }
}

/// Deletes all temporary settings, because kafka-node will not see the next start of the broker.
pub async fn remove_all(config: &Config) -> Result<(), String> {
    let mut own = OwnBroker::connect(config).await?;
    own.remove(&temporary::all(&own.levels)).await?;
    record::remove(&config.paths.state_dir)
}

impl OwnBroker {
    async fn connect(config: &Config) -> Result<OwnBroker, String> {
        let id = config.this_node().broker;
        let found = quickest_metadata(config, Some(&[]), Deadline::after(LIMIT)).await;
        let (any, metadata) = found.map_err(|error| error.to_string())?;
        let address = metadata.brokers.get(&id).ok_or("the broker is not registered")?;
        let client = any.connector().client(address.clone());
        let note = record::note(&config.paths.state_dir);
        let mut own = OwnBroker { client, resource: Resource::Broker(id), note, levels: Levels::default() };
        own.read().await.map(|()| own)
    }

    async fn read(&mut self) -> Result<(), String> {
        let read = self.client.settings(std::slice::from_ref(&self.resource), &[], LIMIT).await;
        self.levels = read.map_err(|error| error.to_string())?.pop().unwrap_or_default();
        temporary::claim_noted(&mut self.levels, &self.note);
        Ok(())
    }

    async fn remove(&mut self, keys: &[&'static str]) -> Result<(), String> {
        // A starting broker may have rejected a thread count that it still reports. It then refuses the steps from there.
        if keys.is_empty() || self.send(keys.iter().map(|key| (*key, None)).collect()).await.is_ok() {
            return Ok(());
        }
        self.read().await?;
        loop {
            let values = temporary::next_request(keys, &self.levels);
            if values.is_empty() {
                return Ok(());
            }
            self.send(values).await?;
        }
    }

    /// Returns when the broker reports these values, because it judges the next request by them.
    async fn send(&mut self, values: temporary::Request) -> Result<(), String> {
        let alteration = [Alteration { resource: self.resource.clone(), values: values.clone() }];
        self.client.alter(&alteration, LIMIT).await.map_err(|error| error.to_string())?;
        poll(Deadline::after(LIMIT), PAUSE, async || {
            self.read().await?;
            let stored = |key: &str| self.levels.temporary.get(key).copied().map(temporary_text);
            match values.iter().find(|(key, value)| stored(key) != **value) {
                Some((key, _)) => Err(format!("the broker does not report the change of {key}")),
                None => Ok(()),
            }
        })
        .await
    }
}
