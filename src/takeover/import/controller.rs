//! Imports the listener of the controllers, and the controller's settings for TLS and SASL, into the draft (the new
//! configuration), and reports the broker's settings that controllers get now. `nodes`, `lines` and `import` call it.

use crate::config::{CONTROLLER_MECHANISM, ControllerListener, changes_controllers};
use crate::model::Role;

use super::broker::{host_and_port, replaced};
use super::draft::DraftNode;
use super::lines::labelled;
use super::nodes::ImportError;
use super::{Effective, Import, NoteKind, Service, shown};

const NAMES: &str = "controller.listener.names";
const MAP: &str = "listener.security.protocol.map";
/// The end of the note about a property of the brokers that is new for a controller.
pub(super) const NOW_EFFECTIVE: &str = "but kafka-node gives it to them, and they decide about topics, permissions and quotas. Check that it \
    should take effect; otherwise set Kafka's default in [controller.properties]";

impl Import<'_> {
    /// Imports the address on which the controller listens, which need not be the one that other nodes connect to.
    pub fn controller_bind(&mut self, me: &DraftNode) {
        let Some(Service { text, properties, .. }) = self.found.service(Role::Controller) else { return };
        let listener = properties.get("listeners").and_then(|list| host_and_port(list.split_once("://")?.1));
        let Some((host, port)) = listener else { return };
        let voter = self.found.property(Role::Controller, "controller.quorum.voters").split(',').next();
        if let Some((_, used)) = voter.and_then(host_and_port).filter(|(_, used)| *used != port) {
            let why = format!(
                "other nodes connect to port {used}, but kafka-node does not support a controller that listens on another port: use the same port, and import again"
            );
            return self.refuse(text.line("listeners"), why);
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

    /// Reports the properties of the broker that change what the controllers decide, unless the controller has them.
    pub fn dormant_properties(&mut self) {
        let found = self.found;
        if !found.kraft() {
            return;
        }
        let written = self.draft.for_all_brokers();
        for (key, value) in written.iter().filter_map(|(key, value)| Some((key, value.as_str()?))) {
            let why = match found.file(Role::Controller) {
                _ if !changes_controllers(key, value, written.keys().map(String::as_str)) => continue,
                Some(file) if file.contains_key(key) => continue,
                Some(_) => format!("the controllers did not have this line, {NOW_EFFECTIVE}"),
                None => format!(
                    "the controllers may not have this line (import --join compares their files), {NOW_EFFECTIVE}"
                ),
            };
            self.note(NoteKind::Dangerous, &labelled(Role::Controller, key), shown(key, value), why);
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
