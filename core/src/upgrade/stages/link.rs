//! The link `[kafka] home` of each node after an upgrade. It gives people the tools of the new release; the JVMs do not
//! use it.

use serde::{Deserialize, Serialize};

use crate::cluster::documents::roll::RollState;

use super::document::Upgrade;
use super::release_check::CheckAnswer;

/// How far a node is with pointing `[kafka] home` to the new release. That is no stage, because the cluster does not
/// depend on it: the upgrade is done even if a node is down, or its link fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Link {
    Due,
    Done,
    Failed(String),
}

impl Upgrade {
    /// The planned upgrade, after which the nodes change their links if their `answers` say that they can.
    pub fn with_links(mut self, answers: &[CheckAnswer]) -> Upgrade {
        for progress in &mut self.nodes {
            progress.link =
                answers.iter().find(|it| it.node == progress.node).and_then(|CheckAnswer { setup, .. }| {
                    if setup.links { Some(Link::Due) } else { setup.link_obstacle.clone().map(Link::Failed) }
                });
        }
        self
    }

    /// The nodes that have to change their link now.
    pub fn links_due(&self) -> impl Iterator<Item = &str> {
        self.planned_links().filter(|_| self.state == RollState::Done)
    }

    /// The upgrade after `node` has tried.
    pub fn linked(&self, node: &str, link: &Link) -> Upgrade {
        let mut upgrade = self.clone();
        upgrade.nodes.iter_mut().filter(|it| it.node == node).for_each(|it| it.link = Some(link.clone()));
        upgrade
    }

    /// The nodes on which the operator has to run `setup`.
    pub fn unlinked(&self) -> Vec<&str> {
        let is_left = |link: &Option<Link>| matches!(link, None | Some(Link::Failed(_)));
        self.nodes.iter().filter(|it| is_left(&it.link)).map(|it| it.node.as_str()).collect()
    }

    pub(super) fn link_plan(&self) -> Option<String> {
        let nodes = self.planned_links().collect::<Vec<_>>().join(", ");
        (!nodes.is_empty()).then(|| format!("afterwards: link [kafka] home to Kafka {} on {nodes}\n", self.to.kafka))
    }

    /// What is not as planned yet.
    pub fn link_lines(&self) -> Vec<String> {
        let due = self.links_due().map(|node| format!("{node} links [kafka] home as soon as kafka-node runs there"));
        let failed = self.nodes.iter().filter(|_| self.state == RollState::Done).filter_map(|it| match &it.link {
            Some(Link::Failed(reason)) => Some(format!("{} has left [kafka] home as it was: {reason}", it.node)),
            Some(Link::Due | Link::Done) | None => None,
        });
        due.chain(failed).collect()
    }

    fn planned_links(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().filter(|it| it.link == Some(Link::Due)).map(|it| it.node.as_str())
    }
}
