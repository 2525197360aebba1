//! The properties of the files that dynamic settings override in a whole cluster, and what `apply` says about them.
//! `overrides` finds each one.

use serde::Serialize;

use crate::model::settings::Resource;

use super::forgotten::{self, Forgotten};
use super::overrides::Override;

/// The result of the comparison.
#[derive(Clone, Debug, Default)]
pub struct Overridden {
    pub properties: Vec<OverriddenProperty>,
    pub forgotten: Vec<Forgotten>,
    /// The nodes whose broker has not reported its settings.
    pub unread: Vec<String>,
    /// No broker responds.
    pub is_down: bool,
}

/// As `apply --json` prints it. Fields may be added, but never renamed.
#[derive(Clone, Debug, Serialize)]
pub struct OverriddenProperty {
    pub cautions: Vec<&'static str>,
    pub code: &'static str,
    pub command: String,
    pub differs: bool,
    /// A temporary setting of `apply`, which the node deletes after a start of its broker.
    #[serde(skip)]
    is_leftover: bool,
    nodes: Vec<String>,
    property: String,
    pub text: String,
}

impl OverriddenProperty {
    pub fn new(
        Override { property, on, nodes, differs, text, options, cautions }: Override,
        tool: &str,
        leftovers: &[(Resource, String)],
    ) -> Self {
        let is_leftover = leftovers.iter().any(|(resource, key)| *resource == on && *key == property);
        let code = if on == Resource::Cluster { "cluster-default" } else { "broker-override" };
        let command = options.map_or_else(|| forgotten::RESTART.to_owned(), |options| format!("{tool} {options}"));
        OverriddenProperty { cautions, code, command, differs, is_leftover, nodes, property, text }
    }
}

impl Overridden {
    pub fn has_leftovers(&self) -> bool {
        self.properties.iter().any(|it| it.is_leftover)
    }

    pub(super) fn without_leftovers(mut self) -> Overridden {
        self.properties.retain(|it| !it.is_leftover);
        self
    }

    /// The sentence about the brokers that have not reported.
    pub fn unknown(&self) -> Option<String> {
        let nodes = self.unread.join(", ");
        (!nodes.is_empty()).then(|| format!("cannot determine whether a dynamic setting overrides the file on {nodes}"))
    }

    /// Whether a stored value is known to differ from that of the file.
    pub(super) fn is_certain(&self) -> bool {
        self.properties.iter().any(|it| it.differs)
    }

    /// What follows the last line of a change that has not failed. `warnings` are the findings about these settings.
    pub fn after_change(&self, warnings: &[String]) -> Option<String> {
        self.reservation().map(|reservation| format!("but {reservation}\n{}", warnings.join("\n")))
    }

    /// Why it cannot be said that all nodes run as the configuration says; `None` if they do.
    pub(super) fn reservation(&self) -> Option<String> {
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
