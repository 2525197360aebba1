//! Imports the listener of the controllers, and the controller's settings for TLS and SASL, into the draft (the new
//! configuration), and keeps the broker's settings from changing a controller. `nodes`, `lines` and `import` call it.

use crate::config::{CONTROLLER_MECHANISM, ControllerListener, changes_controllers, former_value, names_plugin};
use crate::model::Role;

use super::broker::{host_and_port, is_wildcard, replaced};
use super::draft::DraftNode;
use super::lines::labelled;
use super::nodes::ImportError;
use super::{Effective, Import, NoteKind, Service, shown};

pub(super) const LISTENERS: [&str; 2] = ["listeners", "advertised.listeners"];
pub(super) const NAMES: &str = "controller.listener.names";
const DEFAULT_PORT: u64 = 9093;
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const MAP: &str = "listener.security.protocol.map";
pub(super) const AUTHORIZER: &str = "authorizer.class.name";
/// The end of the note about a property of the brokers that is new for a controller, and has no [`former_value`].
pub(super) const NOW_EFFECTIVE: &str = "but kafka-node gives it to them, and import knows no value that switches it off. Check that it \
    should take effect; otherwise move it to the properties of each broker's [[node]]";
/// Why the configuration has a [`former_value`].
pub(super) const AS_BEFORE: &str =
    "[controller.properties]: the controllers keep Kafka's default, although the brokers have another value";

/// Whether a JVM with these properties runs both broker and controller.
pub fn is_combined(properties: &Effective) -> bool {
    properties.get("process.roles").is_some_and(|roles| roles == "broker,controller")
}

/// Returns the controllers' entries of both lists, and removes them from a broker's, where kafka-node adds them itself.
pub fn split_listeners(properties: &mut Effective) -> Effective {
    let prefix = format!("{}://", properties.get(NAMES).map_or("", String::as_str)).to_ascii_uppercase();
    let has_broker = properties.get("process.roles").is_some_and(|roles| roles.contains("broker"));
    let mut entries = Effective::new();
    for key in LISTENERS {
        let list = properties.get(key).cloned().unwrap_or_default();
        let each = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let (of_controller, of_broker): (Vec<&str>, Vec<&str>) =
            each.partition(|entry| entry.to_ascii_uppercase().starts_with(&prefix));
        let Some(entry) = of_controller.first() else { continue };
        entries.insert(key.to_owned(), (*entry).to_owned());
        if has_broker {
            properties.remove(key);
            properties.extend((!of_broker.is_empty()).then(|| (key.to_owned(), of_broker.join(","))));
        }
    }
    entries
}

impl Service {
    /// The controller's host and port in one of [`LISTENERS`].
    pub(super) fn controller_endpoint(&self, key: &str) -> Option<(&str, u16)> {
        host_and_port(self.controller_listeners.get(key)?.split_once("://")?.1)
    }
}

impl Import<'_> {
    /// Imports the address on which the controller listens, which need not be the one that other nodes connect to.
    pub fn controller_bind(&mut self, me: &DraftNode) {
        let Some(service @ Service { text, controller_listeners, .. }) = self.found.controller() else { return };
        let Some((host, port)) = service.controller_endpoint("listeners") else { return };
        let written = self.draft.tables.get("controller").and_then(|table| table.get("port")?.as_u64());
        let used = written.unwrap_or(DEFAULT_PORT);
        if used != u64::from(port) {
            let why = format!(
                "other nodes connect to port {used}, but kafka-node does not support a controller that listens on another port: use the same port, and import again"
            );
            return self.refuse(text.line("listeners"), why);
        }
        for (key, entry) in controller_listeners.iter().filter(|_| self.found.combined().is_some()) {
            self.note(NoteKind::Taken, "", format!("{entry} in {key}"), "[controller] port and bind, [[node]] address");
        }
        if let Some((advertised, _)) = service.controller_endpoint("advertised.listeners")
            && !is_wildcard(advertised)
            && advertised != me.address()
        {
            let why = format!(
                "kafka-node advertises {}, the address of the [[node]]: check that all nodes and administration tools can reach it",
                me.address()
            );
            self.warn(format!("the controller advertised {advertised}"), why);
        }
        match host {
            "" | "0.0.0.0" => self.draft.set("controller.bind", "0.0.0.0"),
            "::" => self.draft.set("controller.bind", host),
            _ if host == me.address() => {}
            _ => {
                let nodes = self.draft.node.iter_mut().filter(|node| node.name == me.name);
                nodes.for_each(|node| node.set(&["controller", "bind"], host.into()));
                self.note(
                    NoteKind::ByNode,
                    "",
                    format!("the controller listens on {host}"),
                    "controller.bind of the [[node]]",
                );
            }
        }
    }

    /// kafka-node gives the controllers some properties of the broker. Where this node's controller did not have one, it
    /// keeps its former value. For the controllers of other nodes, `join` does that.
    pub fn dormant_properties(&mut self) {
        let found = self.found;
        let Some(Service { properties: file, .. }) = found.controller() else { return };
        let written = self.draft.for_all_brokers();
        let has_plugin = names_plugin(written.keys().map(String::as_str));
        for (key, value) in written.iter().filter_map(|(key, value)| Some((key, value.as_str()?))) {
            // A default of kafka-node is reported with the other new properties.
            let is_new = !file.contains_key(key) && !found.property(Role::Kafka, key).is_empty();
            if !is_new || !changes_controllers(key, value, has_plugin) {
                continue;
            }
            let label = labelled(Role::Controller, key);
            if let Some(former) = former_value(key, file.contains_key(AUTHORIZER)) {
                self.draft.set_nested("controller", "properties", key, former);
                self.note(NoteKind::Taken, &label, labelled(Role::Controller, &shown(key, former)), AS_BEFORE);
            } else {
                let why = format!("the controllers did not have this line, {NOW_EFFECTIVE}");
                self.note(NoteKind::Dangerous, &label, shown(key, value), why);
            }
        }
    }

    /// Imports the name and the security protocol of the listener.
    pub fn controller_listener(&mut self) -> Result<(), ImportError> {
        let mut first = None;
        for Service { text, properties, .. } in &self.found.services {
            let Some(name) = properties.get(NAMES) else { continue };
            if name.contains(',') {
                let why = "import supports only one controller listener: remove the listeners that no node uses, and import again";
                return Err((text.line(NAMES), why.to_owned()));
            }
            let mapped = properties.get(MAP).and_then(|map| ControllerListener::in_map(map, name));
            if mapped.as_ref().is_some_and(|mapped| mapped.has_sasl()) && !properties.contains_key(CONTROLLER_MECHANISM)
            {
                let why = format!(
                    "without {CONTROLLER_MECHANISM} the controllers use GSSAPI, but kafka-node supports only PLAIN: switch them to PLAIN first"
                );
                return Err((text.line(MAP), why));
            }
            let listener = mapped.map_or_else(|| format!("{name}:PLAINTEXT"), |mapped| mapped.to_string());
            let first = first.get_or_insert_with(|| listener.clone());
            if *first != listener {
                let what = format!("broker and controller have different controller listeners, {first} and {listener}");
                return Err((what, "set the same name and security protocol for broker and controller".to_owned()));
            }
            self.draft.set("controller.listener", listener);
        }
        Ok(())
    }

    /// Imports the keystores, truststores and SASL logins of the listener, without which the draft is invalid. A
    /// controller takes all its settings for TLS from the broker, or none, and likewise for SASL. So if one differs,
    /// all are written for the controller.
    pub fn controller_security(&mut self, me: &DraftNode) {
        let Some(Service { properties: file, .. }) = self.found.services.first() else { return };
        let Some(name) = file.get(NAMES) else { return };
        let Some(listener) = file.get(MAP).and_then(|map| ControllerListener::in_map(map, name)) else { return };
        let prefix = format!("listener.name.{}.", name.to_ascii_lowercase());
        let is_tls = |key: &str| listener.has_tls() && key.trim_start_matches(&prefix).starts_with("ssl.");
        let is_sasl = |key: &str| {
            listener.has_sasl() && (key == CONTROLLER_MECHANISM || key.starts_with(&prefix) && key.contains("sasl."))
        };
        // kafka-node would offer only PLAIN on this listener of a combined JVM.
        let own_mechanisms = format!("{prefix}{MECHANISMS}");
        if let Some(all) = file.get(MECHANISMS).filter(|all| *all != "PLAIN" && !file.contains_key(&own_mechanisms))
            && listener.has_sasl()
            && is_combined(file)
        {
            self.set_nested(Role::Kafka, (&own_mechanisms, all), all, me, false);
        }
        for belongs in [&is_tls as &dyn Fn(&str) -> bool, &is_sasl] {
            let part =
                |file: &Effective| file.clone().into_iter().filter(|(key, _)| belongs(key)).collect::<Effective>();
            let [of_controller, of_broker] =
                [Role::Controller, Role::Kafka].map(|role| self.found.file(role).map(part).unwrap_or_default());
            for (key, value) in &of_broker {
                self.set_nested(Role::Kafka, (key, value), value, me, false);
            }
            for (key, value) in of_controller.iter().filter(|_| of_controller != of_broker) {
                // `[controller.properties]` are the same on all nodes.
                let text = if key.ends_with(".location") { replaced(value, &me.name, "{name}") } else { value.clone() };
                self.set_nested(Role::Controller, (key, value), &text, me, false);
            }
        }
    }
}
