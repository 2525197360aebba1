//! What a takeover, or its way back, could not undo: the two sides read different files, and one of them may have been
//! edited since `import`.

use crate::config::{Config, pairs};
use crate::model::Role;
use crate::model::settings::Settings;
use crate::plan::deletion::losses_of_restart;
use crate::plan::rollback::{Harm, harms_to_access, harms_to_records};

/// What the broker deletes under kafka-node, and keeps with its `old` properties.
pub fn of_takeover(old: &Settings, config: &Config) -> Vec<Harm> {
    losses_of_restart(old, &written(config, Role::Kafka)).into_iter().map(Harm::Deletes).collect()
}

/// What the JVM of `role` brings back with its `old` properties. `rendered` are its present ones, if this machine can
/// make a plan.
pub fn of_way_back(role: Role, old: &Settings, config: &Config, rendered: Option<&Settings>) -> Vec<Harm> {
    let written = written(config, role);
    let mut harms = match role {
        Role::Kafka => harms_to_records(old, &written),
        Role::Controller => Vec::new(),
        // Its logins come and go together with those of the brokers.
        Role::ZooKeeper => return Vec::new(),
    };
    // The operator has not asked for kafka-node's defaults, or for the addresses at which it lets a JVM listen.
    let Some(mut present) = rendered.cloned() else { return harms };
    present.retain(|key, _| key.starts_with("listener") || written.contains_key(key) || old.contains_key(key));
    harms.extend(harms_to_access(&without_hosts(old.clone()), &without_hosts(present)));
    harms
}

fn written(config: &Config, role: Role) -> Settings {
    let node = config.this_node();
    pairs(if role == Role::Kafka { &node.properties } else { &node.member_properties }).into_iter().collect()
}

fn without_hosts(mut settings: Settings) -> Settings {
    if let Some(list) = settings.get_mut("listeners") {
        let names = list.split(',').filter_map(|entry| entry.split_once("://"));
        *list = Vec::from_iter(names.map(|(name, _)| format!("{name}://:0"))).join(",");
    }
    settings
}
