//! Waits for files with secrets that were missing when the supervisor started, as before an agent has written them.
//! The plan, the child processes and the masking of the log all need the value, so the supervisor then reloads itself.

use std::time::Duration;

use crate::model::{Automatic, Moment, Notice};

use super::messages::{Job, Output};
use super::wiring::Node;

/// Interval between two looks at the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after a reload. If that succeeds, this program has ended by then.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Secrets {
    /// `None` if no secret is missing, and during a look.
    pub(super) next_look: Option<Moment>,
}

impl Secrets {
    pub(super) fn new(now: Moment, lacks_one: bool) -> Secrets {
        Secrets { next_look: lacks_one.then(|| now + LOOK_INTERVAL) }
    }

    pub(super) fn note_end_of_look(&mut self, now: Moment) {
        self.next_look.get_or_insert(now + LOOK_INTERVAL);
    }
}

impl Node {
    pub(super) fn look_for_secrets(&mut self, now: Moment) {
        if self.secrets.next_look.take_if(|due| *due <= now).is_some() {
            self.run(Job::LookForSecrets);
        }
    }

    pub(super) fn reload_for_secret(&mut self, now: Moment) {
        let text = "a file with a secret has arrived, so kafka-node reloads".to_owned();
        self.announce(Notice::Acted { action: Automatic::ReloadForSecret, text });
        self.outputs.push_back(Output::Reload);
        self.secrets.next_look = Some(now + RETRY_INTERVAL);
    }
}
