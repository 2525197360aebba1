//! The findings about the copies of the CA: too few nodes have one, or a node has one that it does not need.
//!
//! Effects: looks for files.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use crate::checks::{Finding, Weight};
use crate::config::Config;
use crate::security::file::is_missing;
use crate::security::holders::{AUTHORITY, HISTORY, beside, holders};

/// Blocks.
pub(super) fn finding(config: &Config) -> Option<Finding> {
    let directory = beside(&config.origin.source().path);
    let authority = directory.join(AUTHORITY);
    let holders = holders(&config.nodes);
    let is_holder = holders.iter().any(|node| node.name == config.this_node().name);
    let has_other_holders = holders.len() > usize::from(is_holder);
    let is_shared = directory.join(HISTORY).exists();
    let shown = authority.display();
    if !config.security.enabled || !has_other_holders {
        None
    } else if authority.exists() && !is_shared {
        let text = format!("{shown} may be the only copy of the CA; without it, no machine can be replaced or added");
        let remedy = "run kafka-node cert create on this node, and the copies that it prints";
        Some(Finding::new(Weight::Warn, "authority-single", text, remedy))
    } else if is_missing(&authority) && is_shared && is_holder {
        let text = format!("this quorum member has no copy of the CA in {shown}");
        let remedy = "run kafka-node cert create on a node that has the CA, and the copy that it prints for this one";
        Some(Finding::new(Weight::Warn, "authority-missing", text, remedy))
    } else if authority.exists() && !is_holder {
        let text = format!("{shown} has the CA's key, which only the quorum members need");
        let remedy = "once they have it, delete that directory";
        Some(Finding::new(Weight::Warn, "authority-unneeded", text, remedy))
    } else {
        None
    }
}

/// What an operator has to know about each quorum member that leaves with a copy of the CA. Blocks.
pub(crate) fn of_leaving_nodes(config: &Config) -> Vec<String> {
    let directory = beside(&config.origin.source().path);
    let has_quorum = config.nodes.iter().any(|node| node.votes);
    let possible = config.nodes.iter().filter(|node| node.votes || !has_quorum);
    let leaving = possible.filter(|node| node.leaves && directory.join(HISTORY).exists());
    let warning = |node: &_| {
        format!(
            "warning: {node} may have the CA's key: once it has left, delete {} there, or erase its disk",
            directory.display()
        )
    };
    leaving.map(|node| warning(&node.name)).collect()
}
