//! Lets the journal survive a reboot, as the log files of the old services did. The way back leaves that as it is,
//! because the journal then has the logs of the time with kafka-node.
//!
//! Effects: through `logs::persistence`; runs its commands.

use std::path::Path;
use std::time::Duration;

use crate::logs::persistence::{self, COMMANDS, Persistence};
use crate::machine::programs::{Programs, SystemPrograms};

/// None of the commands waits for journald.
const LIMIT: Duration = Duration::from_secs(60);

/// What a takeover does about the journal.
#[derive(Default)]
pub(crate) struct JournalSteps {
    commands: &'static [&'static [&'static str]],
    /// Why the journal stays in memory.
    pub note: Option<String>,
}

impl JournalSteps {
    pub(crate) fn find() -> JournalSteps {
        match persistence::find(Path::new("/")) {
            None | Some(Persistence::OnDisk) => JournalSteps::default(),
            Some(Persistence::LacksDirectory) => JournalSteps { commands: &COMMANDS, note: None },
            Some(Persistence::Prevented(cause)) => {
                JournalSteps { commands: &[], note: Some(persistence::consequence(&cause)) }
            }
        }
    }

    /// One line for each step.
    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        self.commands.iter().map(|command| format!("$ {}", command.join(" ")))
    }

    /// Runs all commands, and returns their errors. None is a reason to give up a takeover, whose node may be down.
    pub(crate) fn perform(&self) -> Vec<String> {
        self.commands.iter().filter_map(|command| SystemPrograms(LIMIT).stdout_of(command).err()).collect()
    }
}
