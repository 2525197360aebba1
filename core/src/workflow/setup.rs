//! The steps of `kafka-node setup` that long work needs on the nodes (ADR 32): what a supervisor can ask of the root
//! unit, what the unit replies, and what the supervisor then tells the command.
//!
//! The steps come before the stored stages, as part of a question to all nodes, because no node can be judged without
//! them: a new node does not reach the others, and a missing release cannot check the configuration. They only add, and
//! can be repeated, so nothing has to remember them.

use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::model::Objection;
use crate::model::ObjectionCode::SetupFailed;

/// The longest valid request has 20 bytes.
pub const REQUEST_BYTES: u64 = 32;
/// The answers of all nodes share one document.
const REASON_CHARS: usize = 600;
const MOST_REASONS: usize = 3;

/// Everything that the root unit accepts from the service. Who can write the shared documents can cause any of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnitRequest {
    /// List the steps for the configuration, or for an upgrade to this version.
    List(Option<String>),
    /// Carry these steps out.
    Run(Option<String>),
    /// Point the link `[kafka] home` to this version.
    Link(String),
}

impl UnitRequest {
    /// Parses what `Display` prints.
    pub fn parse(bytes: &[u8]) -> Option<UnitRequest> {
        let line = str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
        let (verb, version) = match line.split_once(' ') {
            Some((verb, version)) => (verb, Some(is_plain_version(version).then(|| version.to_owned())?)),
            None => (line, None),
        };
        match verb {
            "list" => Some(UnitRequest::List(version)),
            "run" => Some(UnitRequest::Run(version)),
            "link" => version.map(UnitRequest::Link),
            _ => None,
        }
    }

    pub fn version(&self) -> Option<&str> {
        match self {
            UnitRequest::List(version) | UnitRequest::Run(version) => version.as_deref(),
            UnitRequest::Link(version) => Some(version),
        }
    }
}

impl fmt::Display for UnitRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            UnitRequest::List(_) => "list",
            UnitRequest::Run(_) => "run",
            UnitRequest::Link(_) => "link",
        })?;
        self.version().iter().try_for_each(|version| write!(f, " {version}"))?;
        f.write_str("\n")
    }
}

/// Whether `text` is three numbers, as Apache names its releases. It is then safe in a path and in a URL.
pub fn is_plain_version(text: &str) -> bool {
    let is_number = |part: &str| part.parse::<u8>().is_ok_and(|number| number.to_string() == part);
    text.split('.').count() == 3 && text.split('.').all(is_number)
}

/// The root unit may be of a later release than the supervisor that asks it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnitReply {
    /// The node and the fingerprint of the configuration that the unit has read.
    pub node: String,
    pub fingerprint: String,
    /// The data directories that the steps give to the service.
    pub directories: Vec<PathBuf>,
    pub setup: NodeSetup,
    /// Another setup runs on the machine, so nothing was done.
    pub is_busy: bool,
}

/// What `setup` has to do on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeSetup {
    /// What the unit would do, such as `create /data2/kafka`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// A step gives the service files that it lacks, so the node's other problems may vanish.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub provides_files: bool,
    /// The unit can point `[kafka] home` to another release.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub links: bool,
    /// Why it cannot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link_obstacle: Option<String>,
    /// The rules of the operator that keep some clients or nodes from a port. They stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limited: Option<String>,
    /// Why the unit leaves something to the operator. That matters only if the node needs it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub obstacles: Vec<String>,
    /// Why a step has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl NodeSetup {
    pub fn impossible(reason: impl Into<String>) -> NodeSetup {
        NodeSetup { obstacles: vec![reason.into()], ..NodeSetup::default() }
    }

    pub fn failed(reason: impl Into<String>) -> NodeSetup {
        NodeSetup { failure: Some(reason.into()), ..NodeSetup::default() }
    }

    pub fn is_empty(&self) -> bool {
        *self == NodeSetup::default()
    }

    /// What to append to a refusal that names `kafka-node setup`.
    pub fn why_not_automatic(&self) -> String {
        match self.obstacles.as_slice() {
            [] => String::new(),
            obstacles => format!(" (not automatic: {})", obstacles.join("; ")),
        }
    }
}

impl UnitReply {
    /// What the node tells the command. `node` and `fingerprint` are those of the supervisor's files, and `used` the
    /// data directories that the node has had so far.
    pub fn judged(self, node: &str, fingerprint: &str, used: &[PathBuf]) -> NodeSetup {
        let mut setup = match self.directories.iter().find(|path| used.contains(path)) {
            _ if !self.node.is_empty() && (self.node != node || self.fingerprint != fingerprint) => {
                NodeSetup::impossible("kafka-node-setup@.service reads another configuration than kafka-node.service")
            }
            // An empty directory in place of a lost one needs a person: its disk may have the only copy of a partition.
            Some(lost) => NodeSetup::impossible(format!("{} is not new: it may have lost its data", lost.display())),
            None => self.setup,
        };
        setup.obstacles.truncate(MOST_REASONS);
        let NodeSetup { obstacles, failure, link_obstacle, limited, .. } = &mut setup;
        for reason in obstacles.iter_mut().chain(failure).chain(link_obstacle).chain(limited) {
            *reason = reason.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(REASON_CHARS).collect();
        }
        setup
    }
}

/// The steps that a command shows and then requests: each step with its nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetupPlan(Vec<(String, Vec<String>)>);

impl SetupPlan {
    /// `None` if no node has a step.
    pub fn of<'a>(nodes: impl IntoIterator<Item = (&'a str, &'a NodeSetup)>) -> Option<SetupPlan> {
        let mut plan: Vec<(String, Vec<String>)> = Vec::new();
        for (node, step) in nodes.into_iter().flat_map(|(node, it)| it.steps.iter().map(move |step| (node, step))) {
            match plan.iter_mut().find(|(same, _)| same == step) {
                Some((_, nodes)) if nodes.iter().any(|it| it == node) => {}
                Some((_, nodes)) => nodes.push(node.to_owned()),
                None => plan.push((step.clone(), vec![node.to_owned()])),
            }
        }
        plan.iter_mut().for_each(|(_, nodes)| nodes.sort());
        (!plan.is_empty()).then_some(SetupPlan(plan))
    }

    pub fn has(&self, node: &str) -> bool {
        self.0.iter().any(|(_, nodes)| nodes.iter().any(|it| it == node))
    }

    /// Each step as a line.
    pub fn steps(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(step, nodes)| format!("{step} on {}", nodes.join(", ")))
    }
}

impl fmt::Display for SetupPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("first, the nodes set themselves up; nothing restarts:\n")?;
        self.steps().try_for_each(|step| writeln!(f, "  - {step}"))?;
        f.write_str("then they are checked again, and the other steps are planned")
    }
}

/// One for each node whose setup has failed.
pub fn failures<'a>(nodes: impl IntoIterator<Item = (&'a str, &'a NodeSetup)>) -> Vec<Objection> {
    let failure = |(node, setup): (&str, &NodeSetup)| Some(SetupFailed.because(setup.failure.as_ref()?).on(node));
    nodes.into_iter().filter_map(failure).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_request_is_a_word_and_three_numbers() {
        let version = || "4.4.0".to_owned();
        for request in [UnitRequest::List(None), UnitRequest::Run(Some(version())), UnitRequest::Link(version())] {
            assert_eq!(UnitRequest::parse(request.to_string().as_bytes()), Some(request));
        }
        let versions = ["", "4.4", "4.4.0.1", "4.4.00", "+4.4.0", "4.4.256", "../4.4", "4.4.0 --chown", "4.4.0\nrun"];
        let lines = versions.map(|version| format!("run {version}\n"));
        for line in lines.iter().map(String::as_str).chain(["", "\n", "run", "run 4.4.1", "link\n", "RUN\n"]) {
            assert_eq!(UnitRequest::parse(line.as_bytes()), None, "{line:?}");
        }
    }

    #[test]
    fn a_node_offers_no_step_for_a_lost_directory_or_for_other_files() {
        let setup = NodeSetup { steps: vec!["create /b".to_owned()], ..NodeSetup::default() };
        let (node, fingerprint, directories) = ("a".to_owned(), "f".to_owned(), vec![PathBuf::from("/b")]);
        let reply = UnitReply { node, fingerprint, directories, setup: setup.clone(), is_busy: false };
        assert_eq!(reply.clone().judged("a", "f", &["/a".into()]), setup);
        for (node, fingerprint, used) in [("a", "f", "/b"), ("a", "g", "/a"), ("b", "f", "/a")] {
            let judged = reply.clone().judged(node, fingerprint, &[used.into()]);
            assert!(judged.steps.is_empty() && judged.obstacles.len() == 1, "{judged:?}");
        }
    }

    #[test]
    fn a_plan_names_each_step_once() {
        let of = |steps: &[&str]| NodeSetup {
            steps: steps.iter().map(|step| (*step).to_owned()).collect(),
            ..NodeSetup::default()
        };
        let (both, one, none) = (of(&["open", "create"]), of(&["open"]), of(&[]));
        let plan = SetupPlan::of([("b", &both), ("a", &one), ("c", &none), ("a", &one)]).expect("steps");
        assert_eq!(plan.steps().collect::<Vec<_>>(), ["open on a, b", "create on b"]);
        assert!(plan.has("a") && !plan.has("c"));
        assert_eq!(SetupPlan::of([("c", &none)]), None);
    }

    proptest! {
        #[test]
        fn an_accepted_version_has_only_digits_and_dots(line in "(list|run|link) [0-9+./ -]{0,9}\n") {
            let request = UnitRequest::parse(line.as_bytes());
            let version = request.as_ref().and_then(UnitRequest::version).unwrap_or("0");
            prop_assert!(version.split('.').all(|part| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit())));
        }
    }
}
