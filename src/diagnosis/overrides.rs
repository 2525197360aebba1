//! Reads the dynamic settings of all brokers, and names the properties of the files that they override, and the
//! brokers that forget a time. `check` and `apply` print the same findings.
//!
//! Effects: queries the brokers; reads the presences, and the names of Kafka's jars.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::apply::forgotten::{self, Forgotten};
use crate::apply::overrides::{self, Override, StoredSettings};
use crate::checks::{Finding, Weight};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::bootstrap::quickest_metadata;
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::background::spawn_blocking;
use crate::machine::deadline::Deadline;
use crate::machine::host::{HostRoot, facts};
use crate::model::settings::Resource;
use crate::model::{BrokerId, NodeName, Role};
use crate::plan::log_times::forgettable;
use crate::upgrade::settings::carry::ELIGIBLE_LEADERS;

use super::tool;

/// The result of the comparison.
#[derive(Clone, Debug, Default)]
pub(crate) struct Overridden {
    pub properties: Vec<OverriddenProperty>,
    forgotten: Vec<Forgotten>,
    /// The nodes whose broker has not reported its settings.
    pub unread: Vec<String>,
    /// No broker responds.
    pub is_down: bool,
}

/// As `apply --json` prints it. Fields may be added, but never renamed.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct OverriddenProperty {
    cautions: Vec<&'static str>,
    code: &'static str,
    command: String,
    differs: bool,
    /// A temporary setting of `apply`, which the node deletes after a start of its broker.
    #[serde(skip)]
    is_leftover: bool,
    nodes: Vec<String>,
    property: String,
    text: String,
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
    let online = store.glance(&[], limit).await.presences.map(|it| it.parsed()).unwrap_or_default();
    store.close_quickly().await;
    let own = config.clone();
    let installed = spawn_blocking(move || facts(&own, &HostRoot::machine()).ok()?.kafka.kafka).await.ok().flatten();
    let release = |name: &NodeName| {
        let published = online.iter().find(|it| it.node == *name).and_then(|it| it.facts.kafka_release.clone());
        published.or(installed.clone()).unwrap_or_default()
    };
    config.nodes_with(Role::Kafka).map(|node| (node.broker, release(&node.name))).collect()
}

impl OverriddenProperty {
    fn new(
        Override { property, on, nodes, differs, text, options, cautions }: Override,
        tool: &str,
        leftovers: &[(Resource, String)],
    ) -> Self {
        let is_leftover = leftovers.iter().any(|(resource, key)| *resource == on && *key == property);
        let code = if on == Resource::Cluster { "cluster-default" } else { "broker-override" };
        let command = options.map_or_else(|| forgotten::RESTART.to_owned(), |options| format!("{tool} {options}"));
        OverriddenProperty { cautions, code, command, differs, is_leftover, nodes, property, text }
    }

    fn finding(&self) -> Finding {
        let weight = if self.differs { Weight::Warn } else { Weight::Advise };
        // The command comes last, so that it can be copied.
        let cautions =
            if self.cautions.is_empty() { String::new() } else { format!(" ({})", self.cautions.join("; ")) };
        Finding::new(weight, self.code, &self.text, format!("to use the file's value{cautions}: {}", self.command))
    }
}

impl Overridden {
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let note = self.unknown().map(|text| Finding::new(Weight::Note, "not-known", text, ""));
        let forgotten =
            self.forgotten.iter().map(|it| Finding::new(Weight::Warn, "retention-forgotten", &it.text, &it.remedy));
        forgotten.chain(self.properties.iter().map(OverriddenProperty::finding)).chain(note).collect()
    }

    pub(crate) fn has_leftovers(&self) -> bool {
        self.properties.iter().any(|it| it.is_leftover)
    }

    pub(crate) fn without_leftovers(mut self) -> Overridden {
        self.properties.retain(|it| !it.is_leftover);
        self
    }

    /// The sentence about the brokers that have not reported.
    pub(crate) fn unknown(&self) -> Option<String> {
        let nodes = self.unread.join(", ");
        (!nodes.is_empty()).then(|| format!("cannot determine whether a dynamic setting overrides the file on {nodes}"))
    }

    /// Whether a stored value is known to differ from that of the file.
    pub(crate) fn is_certain(&self) -> bool {
        self.properties.iter().any(|it| it.differs)
    }

    /// Why it cannot be said that all nodes run as the configuration says; `None` if they do.
    pub(crate) fn reservation(&self) -> Option<String> {
        let is_certain = self.is_certain();
        let named = self.properties.iter().filter(|it| it.differs == is_certain);
        let mut names = Vec::from_iter(named.map(|it| it.property.as_str()));
        names.sort_unstable();
        names.dedup();
        match (names.is_empty(), self.unread.is_empty()) {
            (false, _) if is_certain => {
                Some(format!("dynamic settings override the configuration: {}", names.join(", ")))
            }
            (false, _) => Some(format!("dynamic settings may override the configuration: {}", names.join(", "))),
            (true, false) => Some(format!("the dynamic settings of {} are unknown", self.unread.join(", "))),
            (true, true) => None,
        }
    }
}
