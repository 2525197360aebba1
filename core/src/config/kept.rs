//! What a JVM keeps from its last run, although the files say otherwise.
//!
//! The broker keeps the properties of an edit that deletes records (`plan::deleting_edit`). A separate controller keeps
//! `User:ANONYMOUS` among its super users if it last ran with that user: without a login on its listener, the nodes are that
//! user, and would be locked out. The user is never added to a controller that ran without it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{Code, Role, Shortage};

use super::WarningKind;
use super::controller_properties::{ANONYMOUS, SUPER_USERS, has_authorizer, is_super_user};
use super::valid::{Config, Node, Property, value};

const OF_PROPERTY: &str = "the value of the last run, because the edit deletes records and is not confirmed";
const OF_ANONYMOUS: &str = "ANONYMOUS stays a super user as in the last run, because the nodes connect without a login";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Kept {
    /// Of the broker. `None` for a key that was not set.
    pub properties: BTreeMap<String, Option<String>>,
    /// The controller keeps `User:ANONYMOUS` as a super user. Only set while that has an effect.
    pub anonymous: bool,
}

impl Config {
    /// The same configuration with these values of this node's broker.
    pub fn keeping_properties(mut self, kept: &BTreeMap<String, Option<String>>) -> Config {
        let properties = &mut self.nodes[self.this].properties;
        properties.retain(|property| !kept.contains_key(&property.key));
        for (key, value) in kept {
            properties.extend(value.clone().map(|value| Property {
                key: key.clone(),
                value,
                place: OF_PROPERTY.into(),
            }));
        }
        self.origin.kept.properties.clone_from(kept);
        self
    }

    /// The same configuration with `User:ANONYMOUS` as a super user of the separate controllers, if this node has one
    /// that would refuse the nodes otherwise.
    pub fn keeping_anonymous(mut self) -> Config {
        let is_of_other = self.other_mut().is_some_and(add_anonymous);
        if add_anonymous(&mut self) || is_of_other {
            self.origin.kept.anonymous = true;
            self.warnings.retain(|warning| warning.kind != WarningKind::NodesRefused);
        }
        self
    }

    pub fn keeping(self, kept: &Kept) -> Config {
        let config = self.keeping_properties(&kept.properties);
        if kept.anonymous { config.keeping_anonymous() } else { config }
    }

    /// The warning while the controller keeps that user.
    pub fn open_controller(&self) -> Option<Shortage> {
        let text = format!(
            "{ANONYMOUS} is still a super user of the controller, so every host that reaches its port can delete topics \
             and change ACLs without a login"
        );
        let remedy = format!(
            "use SASL or client certificates in [controller] listener; to accept the risk, add {ANONYMOUS} to \
             {SUPER_USERS} in [controller.properties]; then run kafka-node apply. Do that before you add or \
             replace a controller, which would refuse the others"
        );
        self.origin.kept.anonymous.then(|| Shortage::new(Code::ControllerOpen, text, remedy))
    }
}

/// Whether this node's controller has got the user.
fn add_anonymous(config: &mut Config) -> bool {
    if !would_refuse_nodes(config, config.this_node()) {
        return false;
    }
    let refusing = Vec::from_iter((0..config.nodes.len()).filter(|at| would_refuse_nodes(config, &config.nodes[*at])));
    for at in refusing {
        let properties = &mut config.nodes[at].member_properties;
        let written = properties.extract_if(.., |property| property.key == SUPER_USERS).next();
        let others = written.iter().flat_map(|it| it.value.split(';')).map(str::trim).filter(|user| !user.is_empty());
        let value = Vec::from_iter(others.chain([ANONYMOUS])).join(";");
        let place = written.map_or(OF_ANONYMOUS.to_owned(), |it| format!("{}; {OF_ANONYMOUS}", it.place));
        properties.push(Property { key: SUPER_USERS.to_owned(), value, place });
    }
    true
}

/// A list in `[controller.properties]` is the operator's decision, with that user or without.
fn would_refuse_nodes(config: &Config, node: &Node) -> bool {
    let properties = &node.member_properties;
    config.quorum() == Role::Controller
        && node.roles.controller
        && !node.is_combined()
        && has_authorizer(properties)
        && !config.controller.authenticates(properties)
        && value(&config.controller.properties, SUPER_USERS).is_none()
        && !is_super_user(properties, ANONYMOUS)
}
