//! The shared documents that were damaged when this node last read them.

use crate::model::{Priority, Role, WaitReason};
use crate::supervisor::{NodeView, Waiting};

use super::messages::Output;

#[derive(Debug, Default)]
pub(super) struct DamagedDocuments(Vec<String>);

impl DamagedDocuments {
    /// Takes note of a read, and returns the lines to log.
    pub(super) fn update(&mut self, damaged: &[String]) -> Vec<Output> {
        let before = std::mem::replace(&mut self.0, damaged.to_vec());
        if damaged.is_empty() && !before.is_empty() {
            return vec![Output::Announce(
                Priority::Info,
                "all documents that the nodes share can be read again".to_owned(),
            )];
        }
        let new = damaged.iter().filter(|text| !before.contains(text)).map(|text| reason(text));
        new.map(|reason| Output::Announce(Priority::Error, format!("{}: {reason}", reason.code()))).collect()
    }

    /// Adds the documents to what the node is waiting for, with the service that the cluster would miss first.
    pub(super) fn add_to(&self, view: &mut NodeView) {
        let role = view.services.last().map_or(Role::Kafka, |service| service.role);
        for reason in self.0.iter().map(|text| reason(text)) {
            view.status += &format!("; {}: {reason}", reason.code());
            view.waiting_for.push(Waiting { role, reason });
        }
    }
}

fn reason(text: &str) -> WaitReason {
    WaitReason::DocumentDamaged { text: text.to_owned() }
}
