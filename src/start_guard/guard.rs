//! Holds back a broker whose start would destroy a fuller copy: asks `survey` for the facts and `memory` for the
//! decision, and carries out what goes with it. `runtime::before_start` owns the guard; `kafka-node check` only asks.
//!
//! Effects: the clock; files in `state_dir` and `runtime_dir`; through `peers` a listener, through `tails` copies of
//! records, and through `disks` the mark of a clean stop.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::checks::Finding;
use crate::config::Config;
use crate::logs::audit_records;
use crate::logs::entries::Journal;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::spawn;
use crate::machine::capped;
use crate::machine::deadline::Deadline;
use crate::model::{ExitCause, Moment, Priority, Role, Signature};

use super::copies::{NodeInventory, Tail, partition_name};
use super::disks::{self, Inventory};
use super::evidence::{Known, Survey};
use super::findings::{self, override_file};
use super::memory::{self, Candidate, Memory};
use super::peers::Announcement;
use super::start::Aftermath;
use super::survey::{Inquire, Inquiry, Report, Site};
use super::tails::keep_from_disk;

pub(crate) use super::memory::Permit;

const DISK_LIMIT: Duration = Duration::from_secs(5);

pub(crate) type Verdict = memory::Verdict<Finding>;

/// What a supervisor keeps while its broker waits.
#[derive(Debug, Default)]
pub(crate) struct StartGuard {
    announcement: Option<Announcement>,
    memory: Memory,
    /// The origin of the moments in `memory`.
    origin: Option<Instant>,
    /// `None` before the first look at its file.
    known: Option<Known>,
    /// That of the start that is due.
    aftermath: Aftermath,
    /// What was not checked for that start.
    skipped: Vec<String>,
}

impl StartGuard {
    /// The port on which this supervisor listens in the place of its broker.
    pub(crate) fn port(&self) -> Option<u16> {
        self.announcement.as_ref().map(|announcement| announcement.stand_in.port)
    }

    /// The broker has exited with Kafka's alarm. Blocks.
    pub(crate) fn note_alarm(&mut self, config: &Config) {
        let known = self.known(config);
        self.learn(config, known.with_alarm());
    }

    fn known(&mut self, config: &Config) -> Known {
        self.known.get_or_insert_with(|| stored(config)).clone()
    }

    fn learn(&mut self, config: &Config, known: Known) {
        if self.known.replace(known.clone()).as_ref() != Some(&known) {
            let text = serde_json::to_vec(&known).unwrap_or_default();
            // Without the file, a later supervisor still has what the disks show.
            let _ = write_whole(&file(config), &text, 0o640, Durability::PowerCut);
        }
    }

    /// Blocks.
    pub(crate) fn judge(&mut self, config: &Config, site: &Site, asks_cluster: bool, inquire: Inquire) -> Verdict {
        let explain = |hold| findings::of(config, &hold, site.metadata.as_deref());
        let begun = self.now();
        let candidate = candidate(config);
        if let Some(verdict) = self.memory.repeated(begun).filter(|_| !candidate.is_overridden) {
            return verdict.map(explain);
        }
        let survey = survey(config, site, Purpose::Start { asks_cluster }, self.known(config), inquire)
            .with_unkept(|tail| tail.directory.as_ref().is_some_and(|directory| directory.exists()));
        self.learn(config, survey.known.clone());
        let inventory = survey.inventory.clone();
        let now = self.now();
        let mut verdict = self.memory.judge(candidate, survey, begun, now);
        if let memory::Verdict::Go(permit) = &verdict
            && let Some((unkept, error)) = keep_all(config, &permit.tails)
        {
            let partitions = unkept.iter().map(|tail| tail.partition.clone()).collect();
            let (known, end) = (self.known(config), self.now());
            self.learn(config, known.with_unkept(unkept));
            verdict = self.memory.judge_unkept(candidate, (partitions, error), now, end).unwrap_or(verdict);
        }
        let verdict = verdict.map(explain);
        if !matches!(verdict, Verdict::Go(_)) {
            self.announce(config, &inventory);
        }
        verdict
    }

    fn now(&mut self) -> Moment {
        Moment::from_origin(self.origin.get_or_insert_with(Instant::now).elapsed())
    }

    fn announce(&mut self, config: &Config, inventory: &NodeInventory) {
        match &self.announcement {
            Some(announcement) => announcement.update(config.this_node(), inventory),
            None if *inventory == NodeInventory::default() => {}
            // Without a listener the others take this node for silent.
            None => self.announcement = Announcement::open(config.this_node(), inventory).ok(),
        }
    }

    /// What this node has told the others may no longer be true.
    pub(crate) fn withdraw(&mut self) {
        self.announcement = None;
        self.memory.withdraw();
    }

    /// The JVM that only votes stops now, so that the broker can start with `permit`.
    pub(crate) fn remember(&mut self, permit: Permit) {
        let now = self.now();
        self.memory.remember(permit, now);
    }

    /// Does what must precede the start, and frees the broker's port. Blocks.
    pub(crate) fn prepare(&mut self, config: &Config, site: &Site, permit: Permit, journal: &Journal) {
        if permit.aftermath.must_resign
            && let Err(error) = disks::forget_clean_stop(&site.directories)
        {
            let text = format!("the broker stays an eligible leader of partitions that it has lost: {error}");
            journal.say(Priority::Warning, text);
        }
        let unchecked = permit.aftermath.unchecked.iter();
        self.skipped = unchecked.map(|why| format!("its disks were not compared with the cluster: {why}")).collect();
        self.skipped.extend(permit.skipped);
        if permit.unsearched > 0 {
            self.skipped.push(format!(
                "{} of the replicas were not compared with their leaders, because those could not be asked or the \
                 disks were slow, so kafka-node has no copy if the broker truncates them",
                permit.unsearched
            ));
        }
        for tail in &permit.tails {
            let place = tail.place(&config.paths.state_dir);
            let result = match place.exists() {
                true => format!("a copy is in {}", place.display()),
                false => "kafka-node could not keep a copy, and the operator has overridden the wait".to_owned(),
            };
            let (name, start) = (partition_name(&tail.partition), tail.offsets.start);
            let text =
                format!("the broker will truncate acknowledged records of {name} from offset {start} on; {result}");
            journal.say(Priority::Warning, text);
        }
        self.announcement = None;
        self.aftermath = permit.aftermath;
    }

    /// The broker starts. An override, and what is known of its disks, count only for one start. Blocks.
    pub(crate) fn note_start(&mut self, config: &Config) -> Aftermath {
        let _ = fs::remove_file(override_file(config));
        let _ = fs::remove_file(file(config));
        audit_records::skipped_checks(Role::Kafka, &self.skipped);
        std::mem::take(self).aftermath
    }
}

/// Copies the records that the broker will truncate. Returns those for which that fails, and the last error.
fn keep_all(config: &Config, tails: &[Tail]) -> Option<(Vec<Tail>, String)> {
    let mut unkept = Vec::new();
    let mut last_error = None;
    for tail in tails {
        if let Err(error) = keep_from_disk(tail, &config.paths.state_dir) {
            unkept.push(tail.clone());
            last_error = Some(error.to_string());
        }
    }
    Some((unkept, last_error?))
}

/// This node's controller has the newest copy now, so its broker need not wait for a quorum that has. Blocks.
pub(crate) fn forget_older_quorum(config: &Config) {
    let mut guard = StartGuard::default();
    let known = guard.known(config);
    guard.learn(config, known.without_older_quorum());
}

/// Whether Kafka has exited because the quorum is behind its copy of the metadata.
pub(crate) fn is_alarm(cause: &ExitCause) -> bool {
    matches!(cause, ExitCause::Known { signature, .. } if signature.code == Signature::METADATA_TRUNCATION)
}

/// The finding of `kafka-node check` if the broker would wait. Blocks.
pub(crate) fn finding(config: &Config, site: &Site, inquire: Inquire) -> Option<Finding> {
    let survey = survey(config, site, Purpose::Forecast, stored(config), inquire);
    memory::forecast(candidate(config), survey).map(|hold| findings::of(config, &hold, site.metadata.as_deref()))
}

/// The file with what is [`Known`] until the broker's next start.
fn file(config: &Config) -> PathBuf {
    config.paths.state_dir.join("held-back")
}

fn stored(config: &Config) -> Known {
    serde_json::from_slice(&capped::read(file(config), capped::LONG).unwrap_or_default()).unwrap_or_default()
}

#[derive(Clone, Copy)]
enum Purpose {
    Start { asks_cluster: bool },
    Forecast,
}

fn survey(config: &Config, site: &Site, purpose: Purpose, known: Known, inquire: Inquire) -> Survey {
    let (asks_cluster, is_forecast) = match purpose {
        Purpose::Start { asks_cluster } => (asks_cluster, false),
        Purpose::Forecast => (true, true),
    };
    let inquiry = Inquiry::Start { site: site.clone(), asks_cluster, known: known.clone(), is_forecast };
    let error = match inquire(config, inquiry) {
        Ok(Report::Start(survey)) => return *survey,
        Ok(Report::Witnesses { .. } | Report::Resigned) => "the reply does not fit the request".to_owned(),
        Err(error) => error,
    };
    let (directories, state_dir) = (site.directories.clone(), config.paths.state_dir.clone());
    let look = spawn(move || Inventory::read(&directories, &state_dir).ok().map(|inventory| inventory.suspicion));
    Survey::failed(error, look.wait(Deadline::after(DISK_LIMIT)).flatten().unwrap_or_default(), known, asks_cluster)
}

fn candidate(config: &Config) -> Candidate {
    Candidate {
        broker: config.this_node().broker,
        is_combined: config.this_node().is_combined(),
        is_only_broker: config.nodes_with(Role::Kafka).count() == 1,
        is_overridden: override_file(config).exists(),
    }
}
