//! Reads the dynamic settings of all brokers, and names the properties of the files that they override, and the
//! brokers that forget a time. `check` and `apply` print the same findings.
//!
//! Effects: queries the brokers; reads the presences, and the names of Kafka's jars.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::apply::forgotten;
use crate::apply::overridden::{Overridden, OverriddenProperty};
use crate::apply::overrides::{self, StoredSettings};
use crate::checks::{Finding, Weight};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::quickest_metadata;
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::background::spawn_blocking;
use crate::machine::deadline::{Deadline, poll};
use crate::machine::host::{HostRoot, facts};
use crate::model::settings::Resource;
use crate::model::{BrokerId, NodeName, Role};
use crate::plan::log_times::forgettable;
use crate::upgrade::settings::carry::ELIGIBLE_LEADERS;

use super::tool;

/// A node deletes the temporary settings of its broker within this time after a start.
const LEFTOVERS_LAST: Duration = Duration::from_secs(10);
const LEFTOVERS_PAUSE: Duration = Duration::from_millis(500);

/// As [`read`], with the files from which `running` was made.
pub(crate) async fn read_for_files(running: &Config) -> Overridden {
    let files = running.origin.config();
    read(running, files.as_ref().unwrap_or(running), REQUEST_TIMEOUT).await
}

/// As [`read_for_files`], but gives a broker that has just started the time to lose its temporary settings.
pub(crate) async fn read_lasting(running: &Config) -> Overridden {
    let attempt = async || {
        let found = read_for_files(running).await;
        if found.has_leftovers() { Err(found) } else { Ok(found) }
    };
    let (Ok(found) | Err(found)) = poll(Deadline::after(LEFTOVERS_LAST), LEFTOVERS_PAUSE, attempt).await;
    found
}

/// Compares the `files` with the cluster. `running` has the addresses and logins of the JVMs that run.
pub(crate) async fn read(running: &Config, files: &Config, limit: Duration) -> Overridden {
    let deadline = Deadline::after(limit);
    let Ok((mut client, metadata)) = quickest_metadata(running, Some(&[]), deadline).await else {
        let unread = overrides::unread(files, &StoredSettings::default());
        return Overridden { unread, is_down: true, ..Overridden::default() };
    };
    let requests = Vec::from_iter(metadata.brokers.iter().map(|(&id, address)| {
        let mut client = client.connector().client(address.clone());
        async move { Some((id, client.settings(&[Resource::Broker(id)], &[], deadline.left()).await.ok()?.pop()?)) }
    }));
    let (brokers, features) = tokio::join!(in_parallel(requests.into_iter()), client.features(deadline.left()));
    let keeps_min_insync = match features {
        Ok(features) => features.get(ELIGIBLE_LEADERS).is_some_and(|level| *level > 0),
        Err(_) => running.uses_controllers(),
    };
    let brokers = BTreeMap::from_iter(brokers.into_iter().flatten().flatten());
    let mut stored = StoredSettings { brokers, keeps_min_insync, releases: BTreeMap::new() };
    let leftovers = overrides::expose_leftovers(files, &mut stored);
    let has_forgettable = stored.brokers.values().any(|levels| !forgettable(&levels.file).is_empty());
    if has_forgettable || !overrides::find(files, &stored).is_empty() {
        stored.releases = releases(running, deadline.left()).await;
    }
    let start = tool(running, &client, "kafka-configs.sh");
    let properties =
        overrides::find(files, &stored).into_iter().map(|it| OverriddenProperty::new(it, &start, &leftovers));
    Overridden {
        properties: properties.collect(),
        forgotten: forgotten::find(files, &stored),
        unread: overrides::unread(files, &stored),
        is_down: false,
    }
}

/// The release of each broker. Kafka does not tell it, so a node that publishes none counts as having that of this one.
pub(crate) async fn releases(config: &Config, limit: Duration) -> BTreeMap<BrokerId, String> {
    let store = Store::of(config);
    let online = store.stale_read(&[], limit).await.presences.map(|it| it.parsed()).unwrap_or_default();
    store.close_quickly().await;
    let own = config.clone();
    let installed = spawn_blocking(move || facts(&own, &HostRoot::machine()).ok()?.kafka.kafka).await.ok().flatten();
    let release = |name: &NodeName| {
        let published = online.iter().find(|it| it.node == *name).and_then(|it| it.facts.kafka_release.clone());
        published.or(installed.clone()).unwrap_or_default()
    };
    config.nodes_with(Role::Kafka).map(|node| (node.broker, release(&node.name))).collect()
}

pub(crate) fn findings(overridden: &Overridden) -> Vec<Finding> {
    let note = overridden.unknown().map(|text| Finding::new(Weight::Note, "not-known", text, ""));
    let forgotten =
        overridden.forgotten.iter().map(|it| Finding::new(Weight::Warn, "retention-forgotten", &it.text, &it.remedy));
    forgotten.chain(overridden.properties.iter().map(finding)).chain(note).collect()
}

fn finding(OverriddenProperty { cautions, code, command, differs, text, .. }: &OverriddenProperty) -> Finding {
    let weight = if *differs { Weight::Warn } else { Weight::Advise };
    // The command comes last, so that it can be copied.
    let cautions = if cautions.is_empty() { String::new() } else { format!(" ({})", cautions.join("; ")) };
    Finding::new(weight, code, text, format!("to use the file's value{cautions}: {command}"))
}
