//! The step that lets the journal survive a reboot.
//!
//! Effects: through `logs::persistence`.

use crate::logs::persistence::{self, COMMANDS, DIRECTORY, Persistence};

use super::step::Action;
use super::{Machine, SetupStep, State};

impl Machine<'_> {
    /// `None` on a machine without journald.
    pub(super) fn journal(&self) -> Option<SetupStep> {
        let why = "Kafka logs to the journal, which a reboot erases unless this directory exists";
        let step = |state, detail: String| SetupStep::new(format!("journal in {DIRECTORY}"), why, state, detail);
        Some(match persistence::find(&self.root.root)? {
            Persistence::OnDisk => step(State::Already, "the logs survive a reboot".to_owned()),
            Persistence::Prevented(cause) => step(State::Left, persistence::consequence(&cause)),
            Persistence::LacksDirectory => {
                step(State::Change, "it does not exist".to_owned()).actions(COMMANDS.map(Action::run).to_vec())
            }
        })
    }
}
