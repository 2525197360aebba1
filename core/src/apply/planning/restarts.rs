//! The rolling restarts of the JVMs that differ from the files.

use crate::apply::report::Restart;
use crate::apply::stage::Stage;
use crate::model::Role;

use super::Planner;

impl Planner<'_> {
    /// Restarts the JVMs that differ, except the ZooKeeper servers of the nodes that have `restarted` them.
    pub(super) fn restart_those_that_differ(&mut self, restarted: &[String]) {
        let mut jvms = Vec::new();
        let mut reasons = Vec::new();
        for node in self.config.nodes.iter().filter(|node| !node.leaves) {
            let Some(report) = self.report(node) else { continue };
            let is_fresh = |role| role == Role::ZooKeeper && restarted.contains(&report.node);
            let due: Vec<&Restart> =
                report.restarts.iter().filter(|it| node.roles.has(it.role) && !is_fresh(it.role)).collect();
            if due.is_empty() {
                continue;
            }
            let jvm = (report.node.clone(), due.iter().map(|it| it.role).collect());
            let why: Vec<String> =
                due.iter().map(|it| format!("{} {}: {}", node.name, it.role, it.reasons.join("; "))).collect();
            let drains: Vec<_> = report.removed_directories.iter().map(|path| (node.broker, path.clone())).collect();
            if drains.is_empty() {
                jvms.push(jvm);
                reasons.extend(why);
            } else {
                // New partitions go to the emptied directory, so each restart follows a drain of its own.
                self.add(Stage::Restart { jvms: vec![jvm], first: None, drains }, why.join("\n"));
            }
        }
        if !jvms.is_empty() {
            self.add(Stage::Restart { jvms, first: None, drains: Vec::new() }, reasons.join("\n"));
        }
    }
}
