//! The rules for a combined node, whose broker and controller share one JVM: its properties, and where its metadata
//! is. `rules` and `properties` call it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::model::Role;

use super::WarningKind;
use super::file::{ConfigError, Files};
use super::running::Running;
use super::valid::{Config, Node, Property, value};

/// The property with the directory of the metadata log. Kafka's default is the first log directory.
pub const METADATA_DIR: &str = "metadata.log.dir";

/// The keys of `[controller]` that only a controller in a JVM of its own has.
const OF_OWN_JVM: [&str; 4] = ["data_dir", "heap", "jvm_options", "log4j"];

/// Completes the properties of a combined node, which are those of both roles.
pub(super) fn share_properties(config: &Config, node: &mut Node) {
    for (listener, _) in config.controller.listeners().filter(|(listener, _)| listener.has_sasl()) {
        let key = listener.key("sasl.enabled.mechanisms");
        if !node.passes(&key) {
            let place = "controllers log in to each other with PLAIN, whatever the broker offers to clients".to_owned();
            node.properties.push(Property { key, value: "PLAIN".to_owned(), place });
        }
    }
    node.member_properties = node.properties.clone();
}

/// The directory with the metadata log of a combined JVM that has these properties and log directories.
pub(super) fn metadata_dir(properties: &[Property], log_dirs: &[PathBuf]) -> PathBuf {
    let chosen = value(properties, METADATA_DIR).map(|path| Path::new(path).components().collect());
    chosen.or_else(|| log_dirs.first().cloned()).unwrap_or_default()
}

/// Refuses what one JVM cannot do for both roles, and sets the directory of the controller.
pub(super) fn validate(files: &Files<'_>, config: &mut Config) -> Result<(), ConfigError> {
    let node = config.this_node().clone();
    if !node.is_combined() {
        return Ok(());
    }
    let index = config.this.to_string();
    let refuse = |key: &str, what: &str| {
        let common = ["kafka", "controller"].map(|table| [table, "properties", key]);
        Err(files.refuse(&[&["node", &index, "properties", key], &common[0], &common[1]], what))
    };
    let of_brokers: BTreeMap<&str, &str> =
        config.kafka.properties.iter().map(|it| (it.key.as_str(), it.value.trim())).collect();
    for Property { key, value: of_controller, .. } in &config.controller.properties {
        if of_brokers.get(key.as_str()).is_some_and(|of_broker| *of_broker != of_controller.trim()) {
            let what = format!(
                "[kafka.properties] and [controller.properties] have different values for \"{key}\", but both roles run in one JVM: keep one of the lines"
            );
            return refuse(key, &what);
        }
    }
    for key in ["listeners", "advertised.listeners"] {
        let names = value(&node.properties, key).unwrap_or_default().split(',').filter_map(|it| it.split_once("://"));
        let is_controllers =
            |name: &str| config.controller.listeners().any(|(it, _)| it.name.eq_ignore_ascii_case(name.trim()));
        if let Some((name, _)) = names.into_iter().find(|(name, _)| is_controllers(name)) {
            let what = format!(
                "remove the listener {} from \"{key}\": kafka-node adds it from [controller] listener, port and bind",
                name.trim()
            );
            return refuse(key, &what);
        }
    }
    if value(&node.properties, METADATA_DIR).is_some_and(|path| !path.starts_with('/') || path.contains("${")) {
        return refuse(METADATA_DIR, "kafka-node must know where the controller's data is: write an absolute path");
    }
    config.controller.data_dir = metadata_dir(&node.properties, &config.kafka.log_dirs);
    add_warnings(files, config);
    Ok(())
}

fn add_warnings(files: &Files<'_>, config: &mut Config) {
    if config.nodes_with(Role::Controller).all(Node::is_combined) {
        for key in OF_OWN_JVM.into_iter().filter(|key| !files.line(&["controller", key]).is_empty()) {
            let instead = match key {
                "data_dir" => format!("\"{METADATA_DIR}\" in [kafka.properties]"),
                key => format!("[kafka] {key}"),
            };
            let text = format!(
                "[controller] {key} has no effect, because the controller runs in the broker's JVM: set {instead}"
            );
            config.warnings.push(files.warning(&[&["controller", key]], text).of_kind(WarningKind::Ineffective));
        }
    }
}

/// Whether a JVM with this `process.roles` is combined.
pub fn has_both_roles(roles: &str) -> bool {
    roles.contains("broker") && roles.contains("controller")
}

impl Config {
    /// Fails if the running JVMs divide the roles in another way than this configuration. One supervisor cannot watch
    /// the old JVMs and start the new ones.
    pub fn check_jvms(&self, running: &Running) -> Result<(), String> {
        let is_other = running.jvms.iter().any(|jvm| {
            let runs_both = jvm.properties.iter().any(|(key, roles)| key == "process.roles" && has_both_roles(roles));
            runs_both != self.this_node().is_combined()
        });
        let what = "the configuration changes whether broker and controller share a JVM on this node, which runs: undo the change of [controller] combined, roles or controller_id";
        if is_other { Err(what.to_owned()) } else { Ok(()) }
    }
}
