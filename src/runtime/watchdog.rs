//! Keeps the switches of the watchdog and its used budget in `state_dir`. The node has the switches that are in effect.
//!
//! Effects: reads two files at the start, and writes them through `saver`; the wall clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::Path;
use std::time::{Duration, SystemTime};

use tokio::sync::oneshot;

use crate::cluster::documents::identity::wall_clock;
use crate::machine::background::spawn_blocking;
use crate::machine::clock::rfc3339_millis;
use crate::model::{Intervention, Priority, Switches};
use crate::report::ask::TALK_LIMIT;
use crate::report::watchdog::WatchdogReport;
use crate::report::watchdog_files::{self as files, Interventions};
use crate::supervisor::Event;

use super::reporter::Reporter;
use super::saver::Saver;

/// Maximum wait for the last writes when the supervisor exits.
const CLOSE_LIMIT: Duration = Duration::from_secs(2);

pub(super) struct WatchdogFiles {
    switch_file: Saver<Switches>,
    interventions: Interventions,
    intervention_file: Saver<Interventions>,
}

impl WatchdogFiles {
    /// Reads what earlier supervisors have stored. The control socket must exist by now: a command that does not find
    /// it writes the file.
    pub(super) async fn load(state_dir: &Path, reporter: &mut Reporter) -> (WatchdogFiles, Switches) {
        let directory = state_dir.to_owned();
        let read = move || (files::read_switches(&directory, &wall_clock()), files::read_interventions(&directory));
        let (switches, interventions) =
            spawn_blocking(read).await.unwrap_or_else(|it| (Switches::default(), Err(it.to_string())));
        let interventions = interventions.unwrap_or_else(|error| {
            reporter.log(Priority::Warning, None, format!("{error}; the budget of the watchdog starts again"));
            Interventions::default()
        });
        let journal = || reporter.journal.clone();
        let switch_file = Saver::new(state_dir.to_owned(), files::write_switches, switches.clone(), journal());
        let intervention_file =
            Saver::new(state_dir.to_owned(), files::write_interventions, interventions.clone(), journal());
        (WatchdogFiles { switch_file, interventions, intervention_file }, switches)
    }

    /// The event with the budget that earlier supervisors have used.
    pub(super) fn recall(&self) -> Event {
        Event::Recalled { spent: self.spent() }
    }

    /// The actions that count against the budget, each with its age.
    pub(super) fn spent(&self) -> Vec<(Intervention, Duration)> {
        self.interventions.ages(&rfc3339_millis(SystemTime::now()))
    }

    pub(super) fn record(&mut self, action: Intervention) {
        self.interventions.add(action, &rfc3339_millis(SystemTime::now()));
        self.intervention_file.save(self.interventions.clone());
    }

    pub(super) fn save(&self, switches: Switches) {
        self.switch_file.save(switches);
    }

    pub(super) fn report(&self, switches: &Switches, exhausted: &[Intervention]) -> WatchdogReport {
        WatchdogReport::new(switches, exhausted, self.switch_file.unsaved())
    }

    /// Answers a command when the switches are stored, or the disk has had its time. The task for that begins only when
    /// the loop waits again, and so after the loop has executed `Output::SaveSwitches`.
    pub(super) fn answer_when_saved(&self, report: WatchdogReport, answer: oneshot::Sender<WatchdogReport>) {
        let file = self.switch_file.clone();
        tokio::spawn(async move {
            let unsaved = file.settle(TALK_LIMIT).await;
            let _ = answer.send(WatchdogReport { unsaved, ..report });
        });
    }

    /// Waits for the last writes, so that the next supervisor finds them.
    pub(super) async fn close(&self) {
        tokio::join!(self.switch_file.settle(CLOSE_LIMIT), self.intervention_file.settle(CLOSE_LIMIT));
    }
}
