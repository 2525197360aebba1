//! Tells the supervisor whether its watchdog is off, from the configuration, the commands and the switch of the cluster
//! (`model::Switches`). Also keeps these switches and the used budget in `state_dir`. `node` owns it.
//!
//! A change takes effect in memory at once, whatever the disk does.
//!
//! Effects: reads two files at the start, and writes them through `saver`; the wall clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::{Duration, Instant, SystemTime};

use tokio::sync::oneshot;

use crate::cluster::documents::identity::wall_clock;
use crate::cluster::store::REQUEST_TIMEOUT;
use crate::config::Config;
use crate::machine::background::spawn_blocking;
use crate::machine::clock::rfc3339_millis;
use crate::model::{Intervention, OffScope, Priority, SharedState, SwitchChange, Switches, WatchdogOff, since_1970};
use crate::report::ask::TALK_LIMIT;
use crate::report::watchdog::WatchdogReport;
use crate::report::watchdog_files::{self as files, Interventions};
use crate::supervisor::{Event, Probe};

use super::reporter::Reporter;
use super::saver::Saver;

/// Maximum wait for the last writes when the supervisor exits.
const CLOSE_LIMIT: Duration = Duration::from_secs(2);

pub(super) struct WatchdogState {
    switches: Switches,
    /// The switches as last given to their saver.
    saved: Switches,
    switch_file: Saver<Switches>,
    interventions: Interventions,
    intervention_file: Saver<Interventions>,
    /// The switch that the supervisor knows; `None` before the first event.
    announced: Option<Option<WatchdogOff>>,
    /// The read of the shared documents that began last, unless a command has changed the switch of the cluster since:
    /// then its result is outdated.
    current_read: Option<u64>,
    /// The switch that a command is removing from the cluster, and since when. The command tells this node before and
    /// after its write, and a read in between still finds the switch.
    in_removal: Option<(WatchdogOff, Instant)>,
}

impl WatchdogState {
    /// Reads what earlier supervisors have stored. The control socket must exist by now: a command that does not find
    /// it writes the file.
    pub(super) async fn load(config: &Config, reporter: &mut Reporter) -> WatchdogState {
        let state_dir = config.paths.state_dir.clone();
        let directory = state_dir.clone();
        let read = move || (files::read_switches(&directory, &wall_clock()), files::read_interventions(&directory));
        let (saved, interventions) =
            spawn_blocking(read).await.unwrap_or_else(|it| (Switches::default(), Err(it.to_string())));
        let interventions = interventions.unwrap_or_else(|error| {
            reporter.log(Priority::Warning, None, format!("{error}; the budget of the watchdog starts again"));
            Interventions::default()
        });
        let mut switches = saved.clone();
        switches.configure(config.watchdog.enabled, &wall_clock());
        let journal = || reporter.journal.clone();
        WatchdogState {
            switch_file: Saver::new(state_dir.clone(), files::write_switches, saved.clone(), journal()),
            intervention_file: Saver::new(state_dir, files::write_interventions, interventions.clone(), journal()),
            switches,
            saved,
            interventions,
            announced: None,
            current_read: None,
            in_removal: None,
        }
    }

    /// The event with the budget that earlier supervisors have used.
    pub(super) fn recall(&self) -> Event {
        Event::Recalled { spent: self.interventions.ages(&rfc3339_millis(SystemTime::now())) }
    }

    pub(super) fn record(&mut self, action: Intervention) {
        self.interventions.add(action, &rfc3339_millis(SystemTime::now()));
        self.intervention_file.save(self.interventions.clone());
    }

    pub(super) fn is_off(&self) -> bool {
        !self.switches.all_off().is_empty()
    }

    /// When a command has last switched it off, since 1970, if it still is.
    pub(super) fn switched_off_at(&self) -> Option<Duration> {
        let by_commands = self.switches.all_off().into_iter().filter(|off| off.scope != OffScope::Configuration);
        by_commands.filter_map(|off| since_1970(&off.since)).max()
    }

    /// Stores what has changed or expired. Returns the event for the supervisor, if it does not know the result yet.
    pub(super) fn poll(&mut self) -> Option<Event> {
        if self.is_off() {
            self.switches.expire(&wall_clock());
        }
        if self.switches != self.saved {
            self.save();
        }
        let off = self.switches.all_off().into_iter().next();
        (self.announced.replace(off.clone()).as_ref() != Some(&off)).then_some(Event::Watchdog { off })
    }

    /// Applies the change of a command, and answers when it is stored or the disk has had its time.
    pub(super) fn change(
        &mut self,
        change: SwitchChange,
        exhausted: &[Intervention],
        answer: oneshot::Sender<WatchdogReport>,
    ) {
        if matches!(change, SwitchChange::ClusterOff(_) | SwitchChange::ClusterOn) {
            self.current_read = None;
            let known = self.switches.all_off().into_iter().find(|off| off.scope == OffScope::Cluster);
            self.in_removal = known.filter(|_| change == SwitchChange::ClusterOn).map(|off| (off, Instant::now()));
        }
        self.switches.apply(change);
        self.save();
        let (report, file) = (self.report(exhausted), self.switch_file.clone());
        tokio::spawn(async move {
            file.settle(TALK_LIMIT).await;
            let _ = answer.send(WatchdogReport { unsaved: file.unsaved(), ..report });
        });
    }

    /// Adds this node's own switch to the presence that a probe publishes.
    pub(super) fn before_probe(&mut self, probe: &mut Probe) {
        if let Probe::SharedState { ask, presence } = probe {
            self.current_read = Some(*ask);
            presence.watchdog_off = self.switches.all_off().into_iter().find(|off| off.scope != OffScope::Cluster);
        }
    }

    /// Follows the switch of the cluster, as the read `ask` has found it.
    pub(super) fn follow(&mut self, ask: u64, shared: &SharedState) {
        let read = shared.watchdog_off.as_deref();
        let is_in_removal =
            self.in_removal.as_ref().is_some_and(|(off, since)| read == Some(off) && since.elapsed() < REQUEST_TIMEOUT);
        if self.current_read == Some(ask) && !is_in_removal {
            self.switches.follow_cluster(read.cloned(), &wall_clock());
        }
    }

    pub(super) fn report(&self, exhausted: &[Intervention]) -> WatchdogReport {
        WatchdogReport::new(&self.switches, exhausted, self.switch_file.unsaved())
    }

    /// Waits for the last writes, so that the next supervisor finds them.
    pub(super) async fn close(&self) {
        tokio::join!(self.switch_file.settle(CLOSE_LIMIT), self.intervention_file.settle(CLOSE_LIMIT));
    }

    fn save(&mut self) {
        self.saved.clone_from(&self.switches);
        self.switch_file.save(self.switches.clone());
    }
}
