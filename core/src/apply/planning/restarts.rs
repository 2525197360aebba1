//! The rolling restarts of the JVMs that differ from the files, and the brokers that can do without one.

use crate::apply::report::Restart;
use crate::apply::stage::{Adjusts, Stage};
use crate::model::Role;

use super::Planner;

impl Planner<'_> {
    /// Restarts the JVMs that differ, except the ZooKeeper servers of the nodes that have `restarted` them.
    pub(super) fn restart_those_that_differ(&mut self, restarted: &[String]) {
        let adjusted = self.adjust_brokers();
        let mut jvms = Vec::new();
        let mut reasons = Vec::new();
        for node in self.config.nodes.iter().filter(|node| !node.leaves) {
            let Some(report) = self.report(node) else { continue };
            let is_fresh = |role| match role {
                Role::ZooKeeper => restarted.contains(&report.node),
                Role::Kafka => adjusted.contains(&report.node),
                Role::Controller => false,
            };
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

    /// Returns the nodes whose broker gets its settings without a restart.
    fn adjust_brokers(&mut self) -> Vec<String> {
        let mut tried = Vec::new();
        let mut firsts = Vec::new();
        let mut others = Vec::new();
        for node in self.config.staying_brokers() {
            let Some(report) = self.report(node).filter(|report| report.needs_no_restart) else { continue };
            let Some(restart) = report.restarts.iter().find(|it| it.role == Role::Kafka) else { continue };
            let part = (report.node.clone(), format!("{} kafka: {}", node.name, restart.reasons.join("; ")));
            let value = |key: &String| node.properties.iter().find(|it| it.key == *key).map(|it| it.value.clone());
            let edit = Vec::from_iter(restart.keys.iter().flatten().map(|key| (key.clone(), value(key))));
            // A broker that was watched with other values proves nothing about these.
            if tried.contains(&edit) {
                others.push(part);
            } else {
                tried.push(edit);
                firsts.push(part);
            }
        }
        if self.pauses && !firsts.is_empty() {
            self.planned.notes.push("a restart changes each setting, because of --pause-after-first".to_owned());
            return Vec::new();
        }
        let nodes = Vec::from_iter(firsts.iter().chain(&others).map(|(node, _)| node.clone()));
        for (node, reason) in firsts {
            self.add(Stage::Reload { nodes: vec![node], servers: None, adjusts: Some(Adjusts::First) }, reason);
        }
        if !others.is_empty() {
            let (nodes, reasons): (Vec<String>, Vec<String>) = others.into_iter().unzip();
            self.add(Stage::Reload { nodes, servers: None, adjusts: Some(Adjusts::Others) }, reasons.join("\n"));
        }
        nodes
    }
}
