//! `kafka-node takeover`: stops the services that were started without kafka-node, and starts kafka-node instead, on
//! the same data. `--back` does the reverse.
//!
//! `procedure` decides what happens, and in which order. Here, `preview` finds its facts and what would change, and
//! `site` carries it out, with `act` for the old services and their record.

mod act;
pub(crate) mod preview;
pub(crate) mod site;

use crate::cluster::safety::verdict::{ClusterSnapshot, SafetyPolicy};
use crate::plan::ServiceSpec;
use crate::plan::diff::{Difference, OPTION, Started, differences};

use super::import::{as_property, is_same, known};
use super::service::Jvm;

pub use act::old_services;
pub use preview::readers;

/// Lists what changes for a service under kafka-node, one line for each change: its user, its limit of open files, its
/// options and its properties. `properties` is the content of the old properties file. Jars and the options of the
/// stock scripts are left out, because `import` has already reported them.
pub fn changes(spec: &ServiceSpec, old: &Jvm, mut properties: Vec<u8>, user: &str, open_files: &str) -> Vec<String> {
    let text = |number: u64| if number == u64::MAX { "unlimited".to_owned() } else { number.to_string() };
    let both = [("user", old.user.clone(), user), ("open files", text(old.open_files), open_files)];
    let changed = both.into_iter().filter(|(_, from, to)| from != to);
    let mut lines: Vec<String> = changed.map(|(what, from, to)| format!("{what}: {from} -> {to}")).collect();
    // Put the options before the file: Java uses the last of two equal keys, and ZooKeeper's file takes precedence over
    // its options.
    let from_options = old.args.iter().filter_map(|option| as_property(old.role, option));
    properties.splice(..0, from_options.flat_map(|(key, value)| format!("{key}={value}\n").into_bytes()));
    properties.extend(old.overrides.iter().flat_map(|(key, value)| format!("\n{key}={value}").into_bytes()));
    let same = spec.args.iter().skip_while(|arg| arg.text != "-cp").map(|arg| arg.text.clone());
    let is_custom =
        |option: &&String| known(&format!("java {option}")).is_none() && as_property(old.role, option).is_none();
    let given = old.args.iter().filter(is_custom).cloned();
    let argv = [old.program.display().to_string()].into_iter().chain(given).chain(same).collect();
    let others = spec.files.iter().skip(1).map(|file| Some(file.text.clone().into_bytes()));
    let files = [Some(properties)].into_iter().chain(others).collect();
    let found = differences(spec, &Started { argv, cut: false, files });
    let is_real_change = |difference: &&Difference| match &difference.from {
        // Heap sizes are case-insensitive: `1G` is `1g`.
        Some(from) if difference.what == OPTION => {
            difference.to.as_ref().is_none_or(|to| !to.eq_ignore_ascii_case(from))
        }
        Some(from) => !is_same(spec.role(), &difference.what, from, difference.to.as_deref()),
        None => difference.what != OPTION,
    };
    lines.extend(found.iter().filter(is_real_change).map(ToString::to_string));
    lines
}

/// What this node still needs to be healthy again, according to the cluster; `None` if it is healthy.
pub fn missing(view: &ClusterSnapshot, policy: &SafetyPolicy) -> Option<String> {
    if let Some(unread) = view.unread.first() {
        return Some(unread.clone());
    }
    let member = view.members.iter().find(|member| member.node == policy.node);
    if member.is_some_and(|member| member.state.role().is_none()) {
        return Some("the ZooKeeper server or controller of this node has not joined the quorum yet".to_owned());
    }
    let broker = policy.broker?;
    if view.brokers.iter().any(|state| state.broker == broker && !state.registered) {
        return Some("the broker is not registered yet".to_owned());
    }
    let partitions = view.topics.iter().flat_map(|topic| &topic.partitions);
    let behind = partitions
        .filter(|partition| partition.replicas.contains(&broker) && !partition.in_sync.contains(&broker))
        .count();
    (behind > 0).then(|| format!("the broker has {behind} replicas that are not in sync yet"))
}

#[cfg(test)]
mod tests;
