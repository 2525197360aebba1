//! Finds the running brokers that forget a time of their file when a default for logs changes
//! ([`KafkaFault::ForgetsTimes`]). They were started without the line in milliseconds (`plan::log_times`).

use crate::config::{Config, Node, pairs};
use crate::model::settings::{Levels, Settings};
use crate::model::{KafkaFault, Role};
use crate::plan::deletion;
use crate::plan::log_times::{Forgettable, forgettable, is_log_default};

use super::overrides::StoredSettings;

/// The command after which no broker forgets a time.
pub const RESTART: &str = "kafka-node roll restart";

/// The sentence about one such broker, and what the operator should do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forgotten {
    pub text: String,
    pub remedy: String,
}

/// One for each broker that has reported its settings. `config` is that of the files.
pub fn find(config: &Config, stored: &StoredSettings) -> Vec<Forgotten> {
    let of_node = |node: &Node| {
        let levels = stored.brokers.get(&node.broker)?;
        let times = at_risk(node, stored);
        let remedy = remedy(node, times.first()?);
        Some(Forgotten { text: sentence(config, node, levels, &times), remedy })
    };
    config.nodes_with(Role::Kafka).filter_map(of_node).collect()
}

/// The times that the broker of `node` would forget. One that has not reported its settings may lack each line.
pub(super) fn at_risk(node: &Node, stored: &StoredSettings) -> Vec<Forgettable> {
    if !stored.has_fault(node.broker, KafkaFault::ForgetsTimes) {
        return Vec::new();
    }
    match stored.brokers.get(&node.broker) {
        Some(levels) => forgettable(&levels.file),
        None => forgettable(&Settings::from_iter(pairs(&node.properties))),
    }
}

fn sentence(config: &Config, node: &Node, levels: &Levels, times: &[Forgettable]) -> String {
    const FAULT: &str = "and still reports the file's value (KAFKA-17584)";
    let stored = || levels.broker.keys().chain(levels.cluster.keys());
    let listed = |times: &[&Forgettable]| Vec::from_iter(times.iter().map(ToString::to_string)).join(", ");
    let all = Vec::from_iter(times);
    let unprotected = Vec::from_iter(times.iter().filter(|it| stored().all(|key| key != it.time.key())));
    let name = &node.name;
    match stored().find(|key| is_log_default(key)) {
        _ if unprotected.is_empty() => format!(
            "the broker on {name} would forget {} if the stored value were deleted: it would use Kafka's default, {FAULT}",
            listed(&all)
        ),
        // With ZooKeeper a broker reads the stored settings before it loads its logs, so only a later change counts.
        Some(key) if config.uses_controllers() => format!(
            "the broker on {name} has forgotten {}, because {key} is stored: it uses Kafka's default, such as a retention of 7 days, {FAULT}",
            listed(&unprotected)
        ),
        Some(_) | None => format!(
            "the broker on {name} forgets {} when a default for logs is stored or deleted, which may have happened since its start: \
             it then uses Kafka's default, such as a retention of 7 days, {FAULT}",
            listed(&unprotected)
        ),
    }
}

fn remedy(node: &Node, first: &Forgettable) -> String {
    let file = Settings::from_iter(pairs(&node.properties));
    let key = first.time.key();
    if first.time.name_in(&file).is_some_and(|name| name != key) && first.time.millis(&file).is_none() {
        return format!("write the time as {key}, because kafka-node cannot read its value, and run kafka-node apply");
    }
    let deletes = !deletion::losses(&Settings::new(), &file).is_empty();
    let caution = if deletes { ", and deletes whatever the file's retention does not keep" } else { "" };
    format!("restart the broker, which then gets the time as {key} too{caution}: {RESTART}")
}
