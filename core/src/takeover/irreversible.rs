//! What a takeover, or its way back, could not undo: the two sides read different files, and one of them may have been
//! edited since `import`.

use crate::config::{Config, pairs};
use crate::model::settings::{Levels, Settings};
use crate::model::{KafkaFault, Role};
use crate::plan::deletion::{file_of, losses_of_restart};
use crate::plan::log_times::{forgettable, is_log_default};
use crate::plan::rollback::{Harm, harms_to_access, harms_to_records};

/// What the broker deletes under kafka-node, and keeps now. `old` is its file, which may have been edited since its start,
/// and `running` is what the broker reports, if it responds.
pub fn of_takeover(old: &Settings, running: Option<&Levels>, config: &Config) -> Vec<Harm> {
    let mut present = running.map_or(old, |levels| &levels.file).clone();
    let mut file = file_of(config, config.this_node());
    for stored in running.into_iter().flat_map(|levels| [&levels.cluster, &levels.broker]) {
        present.extend(stored.clone());
        file.extend(stored.clone());
    }
    losses_of_restart(&present, Some(old), &file).into_iter().map(Harm::Deletes).collect()
}

/// The times that a broker of `release` forgets at a start with its `old` properties. Unless it reports its settings as
/// `running`, a default for logs may be stored.
pub fn forgotten(old: &Settings, running: Option<&Levels>, release: &str, config: &Config) -> Vec<Harm> {
    let has_default = running.is_none_or(|it| it.cluster.keys().chain(it.broker.keys()).any(|key| is_log_default(key)));
    if !has_default || !config.uses_controllers() || !KafkaFault::ForgetsTimes.is_in(release) {
        return Vec::new();
    }
    forgettable(old).iter().map(|it| Harm::Forgets(it.time.key())).collect()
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
