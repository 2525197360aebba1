//! The shared documents that were damaged, or had no signature, when this node last read them.

use crate::model::{Priority, SharedState, WaitReason};
use crate::supervisor::NodeView;

use super::messages::Output;

#[derive(Debug, Default)]
pub(super) struct DamagedDocuments(Vec<WaitReason>);

impl DamagedDocuments {
    /// Takes note of a read, and returns the lines to log.
    pub(super) fn update(&mut self, shared: &SharedState) -> Vec<Output> {
        let damaged = shared.damaged.iter().map(|text| WaitReason::DocumentDamaged { text: text.clone() });
        let unsigned = shared.unsigned.iter().map(|text| WaitReason::CommandUnsigned { text: text.clone() });
        let before = std::mem::replace(&mut self.0, damaged.chain(unsigned).collect());
        if self.0.is_empty() && !before.is_empty() {
            return vec![Output::Announce(
                Priority::Info,
                "all documents that the nodes share can be read again".to_owned(),
            )];
        }
        let new = self.0.iter().filter(|reason| !before.contains(reason));
        new.map(|reason| Output::Announce(Priority::Error, format!("{}: {reason}", reason.code()))).collect()
    }

    /// Adds the documents to what the node is waiting for.
    pub(super) fn add_to(&self, view: &mut NodeView) {
        for reason in self.0.iter().cloned() {
            view.status += &format!("; {}: {reason}", reason.code());
            view.add_reason(reason);
        }
    }
}
