//! What the watches over space and resources do alike with their shortages.

use std::collections::BTreeSet;

use crate::model::Shortage;
use crate::supervisor::NodeView;

/// Only the codes, because the figures change all the time.
pub(super) fn add_to_status_line(shortages: &[Shortage], view: &mut NodeView) {
    let distinct = Vec::from_iter(BTreeSet::from_iter(codes(shortages)));
    if !distinct.is_empty() {
        view.status += &format!("; {}: see kafka-node why", distinct.join(", "));
    }
}

/// If these change, the other nodes should know at once.
pub(super) fn codes(shortages: &[Shortage]) -> Vec<&str> {
    shortages.iter().map(|it| it.code.as_str()).collect()
}
