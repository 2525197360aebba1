//! The step that orders the unit after the mounts of the data directories. In a shutdown, systemd would otherwise unmount a
//! disk with `nofail` while the broker still uses it.
//!
//! Effects: reads the mounts and the drop-in.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;

use libsystemd::unit::escape_path;

use crate::machine::mounts;

use super::step::Action;
use super::{Machine, SetupStep, State};

const DROP_IN: &str = "/etc/systemd/system/kafka-node.service.d/mounts.conf";
const HEAD: &str = "# Written by kafka-node setup: these disks are unmounted only after Kafka has stopped.\n";
/// The unit names the second, and the first outlives all units.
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
        // A line is never removed: the running broker may still use a directory that the configuration has dropped.
        let present = fs::read_to_string(self.root.at(DROP_IN)).unwrap_or_else(|_| HEAD.to_owned());
        let mut lines = Vec::from_iter(units.iter().map(|unit| format!("After={unit}")));
        lines.retain(|line| !present.lines().any(|it| it.trim() == line));
        if lines.is_empty() {
            return Some(step(State::Already, format!("{DROP_IN} names them")));
        }
        let text = format!("{}\n[Unit]\n{}\n", present.trim_end(), lines.join("\n"));
        let actions = vec![Action::Install(DROP_IN.into(), text), Action::run(&["systemctl", "daemon-reload"])];
        Some(step(State::Change, format!("the unit lacks {}", lines.join(", "))).actions(actions))
    }
}
