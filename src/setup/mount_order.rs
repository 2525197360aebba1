//! The step that orders the units after the mounts of the data directories. In a shutdown, systemd would otherwise
//! unmount a disk with `nofail` while the broker still uses it.
//!
//! Effects: reads the mounts and the drop-ins.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;

use libsystemd::unit::escape_path;

use crate::machine::mounts;

use super::step::Action;
use super::{Machine, SetupStep, State};

/// Either unit may stop the JVMs. systemd 219 has no drop-in for several units, and `local-fs.target` does not
/// cover a mount with `nofail`.
const DROP_INS: [&str; 2] = [
    "/etc/systemd/system/kafka-node.service.d/mounts.conf",
    "/etc/systemd/system/kafka-node-sweep.service.d/mounts.conf",
];
const HEAD: &str = "# Written by kafka-node setup: these disks are unmounted only after Kafka has stopped.\n";
/// The units name the second, and the first outlives all units.
const ORDERED: [&str; 2] = ["-.mount", "data.mount"];

impl Machine<'_> {
    /// `None` on a machine without systemd or without such disks.
    pub(super) fn mount_order(&self) -> Option<SetupStep> {
        let points = self.data_directories().filter_map(|(_, path)| mounts::point(self.root, &path));
        let units = points.filter_map(|point| Some(format!("{}.mount", escape_path(point.to_str()?))));
        let units: BTreeSet<String> = units.filter(|unit| !ORDERED.contains(&unit.as_str())).collect();
        if units.is_empty() || !self.root.at("/run/systemd/system").is_dir() {
            return None;
        }
        let why = "in a shutdown, the data disks must stay mounted until Kafka has stopped";
        let step = |state, detail: String| SetupStep::new("order the unit after the data disks", why, state, detail);
        let mut actions = installs(&units, |path| fs::read_to_string(self.root.at(path)).ok());
        if actions.is_empty() {
            return Some(step(State::Already, format!("{} names them", DROP_INS[0])));
        }
        actions.push(Action::run(&["systemctl", "daemon-reload"]));
        let detail = format!("a drop-in must name {}", Vec::from_iter(units).join(", "));
        Some(step(State::Change, detail).actions(actions))
    }
}

/// Writes each drop-in that lacks one of the mount `units`.
fn installs(units: &BTreeSet<String>, read: impl Fn(&str) -> Option<String>) -> Vec<Action> {
    let install = |path: &str| {
        // A line is never removed: the running broker may still use a directory that the configuration has dropped.
        let present = read(path).unwrap_or_else(|| HEAD.to_owned());
        let mut lines = Vec::from_iter(units.iter().map(|unit| format!("After={unit}")));
        lines.retain(|line| !present.lines().any(|it| it.trim() == line));
        let text = format!("{}\n[Unit]\n{}\n", present.trim_end(), lines.join("\n"));
        (!lines.is_empty()).then(|| Action::Install(path.into(), text))
    };
    DROP_INS.into_iter().filter_map(install).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sweep_is_ordered_after_the_disks_also_where_the_service_is_already() {
        let of_service = |path: &str| path.contains("kafka-node.service").then(|| "After=disk.mount".to_owned());
        let actions = installs(&["disk.mount".to_owned()].into(), of_service);
        let [Action::Install(path, text)] = actions.as_slice() else { panic!("{} actions", actions.len()) };
        assert!(path.starts_with("/etc/systemd/system/kafka-node-sweep.service.d"));
        assert!(text.ends_with("[Unit]\nAfter=disk.mount\n"));
    }
}
