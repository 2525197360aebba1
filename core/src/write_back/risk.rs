//! Tells from the progress in each log directory what a power cut would lose now, and why.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{Code, Moment, Shortage, Span};

use super::mode::Mode;

/// Records that wait this much longer than the period are late.
const TOLERANCE: Duration = Duration::from_secs(3);
/// So that a disk at its limit is reported once, and not with each round.
const LATE_LASTS: Duration = Duration::from_secs(60);
/// The syncs may be what has made the broker wait, so they do not return at once.
const SLOW_DISK_LASTS: Duration = Duration::from_secs(5 * 60);

/// What the writer reports about a log directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// All records are on the disk, until the next report.
    Complete,
    /// All records that are older than this are on the disk.
    Behind(Duration),
    /// Changed partitions wait for a later round. With the age of [`Progress::Behind`], once each partition had a sync.
    OverBudget(Option<Duration>),
    Failed(String),
    /// The disk has not stored records. Before Linux 4.13 only one process learns that, so Kafka may never do.
    WriteError(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WriteBackFigures {
    /// `on`, `gives-way`, `always`, `kafka` or `off`.
    pub state: String,
    /// Why the time at risk is what it is.
    pub reason: String,
    pub unwritten_millis: u64,
}

#[derive(Debug, Default)]
pub struct Risk {
    directories: BTreeMap<String, Directory>,
    writer_began: Moment,
    slow_until: Moment,
    /// Why records were late, and until when that is reported.
    late: Option<(String, Moment)>,
    /// By log directory. A later sync succeeds without those records.
    write_errors: BTreeMap<String, String>,
}

#[derive(Debug)]
struct Directory {
    /// `None` if all is on the disk.
    unwritten_since: Option<Moment>,
    /// Before a writer's first complete round, records from before `unwritten_since` may be at risk too.
    is_known: bool,
    is_over_budget: bool,
    error: Option<String>,
}

impl Risk {
    /// The write-back is responsible for these directories, also while no writer syncs them.
    pub fn follow(&mut self, now: Moment, directories: &[String]) {
        self.directories.retain(|path, _| directories.contains(path));
        for path in directories {
            self.directories.entry(path.clone()).or_insert_with(|| Directory::unknown(now));
        }
    }

    /// The writer has ended, or another has begun. What was unwritten remains so.
    pub fn change_writer(&mut self, now: Moment) {
        self.writer_began = now;
        for directory in self.directories.values_mut() {
            *directory = Directory::unknown(directory.unwritten_since.unwrap_or(now));
        }
    }

    pub fn note(&mut self, now: Moment, path: &str, progress: Progress) {
        let Some(directory) = self.directories.get_mut(path) else { return };
        let known = |unwritten_since| Directory { unwritten_since, is_known: true, is_over_budget: false, error: None };
        match progress {
            Progress::Complete => *directory = known(None),
            Progress::Behind(age) => *directory = known(Some(now - age)),
            Progress::OverBudget(Some(age)) => {
                *directory = Directory { is_over_budget: true, ..known(Some(now - age)) }
            }
            Progress::OverBudget(None) => {
                directory.is_over_budget = true;
                directory.error = None;
            }
            Progress::Failed(error) => directory.error = Some(error),
            Progress::WriteError(error) => {
                let text = format!("the disk of {path} has failed to store records of {error}");
                directory.unwritten_since.get_or_insert(now);
                self.write_errors.insert(path.to_owned(), text);
            }
        }
    }

    /// Those of the broker's `online` directories that get syncs. After a write error, the next one should reach Kafka.
    pub fn without_failed(&mut self, mut online: Vec<String>) -> Vec<String> {
        self.write_errors.retain(|path, _| online.contains(path));
        online.retain(|path| !self.write_errors.contains_key(path));
        online
    }

    pub fn shortage(&self) -> Option<Shortage> {
        let remedy = "Kafka may not have noticed: read the kernel's log, and replace the disk; or reboot, which empties the \
                      page cache, and then run kafka-node verify --partition for the partitions on that disk";
        self.write_errors.values().next().map(|text| Shortage::new(Code::WriteError, text.clone(), remedy))
    }

    /// Whether kafka-node may sync. A sick disk gets no additional write.
    pub fn admits_syncs(&mut self, now: Moment, has_slow_disk: bool) -> bool {
        if has_slow_disk {
            self.slow_until = now + SLOW_DISK_LASTS;
        }
        now >= self.slow_until
    }

    /// `of_linux` is the time after which the kernel writes a file back.
    pub fn figures(&mut self, now: Moment, mode: Mode, of_linux: Duration) -> WriteBackFigures {
        let (state, reason, unwritten) = match mode {
            Mode::Off => ("off", "[disks] write_back is off".to_owned(), of_linux),
            Mode::Always => ("always", "Kafka syncs each record".to_owned(), Duration::ZERO),
            Mode::Kafka { key, limit } => {
                let reason = format!("the property {key} overrides [disks] write_back");
                ("kafka", reason, limit.map_or(of_linux, |limit| limit.min(of_linux)))
            }
            Mode::Every(period) => {
                let unwritten = self.unwritten(now, of_linux);
                match self.obstacle(now, period) {
                    Some(obstacle) => ("gives-way", obstacle, unwritten),
                    None if self.directories.values().any(|it| it.is_over_budget) => {
                        ("on", "new records are synced as often as the budget of writes allows".to_owned(), unwritten)
                    }
                    None => ("on", format!("new records are synced every {:.1}", Span(period)), unwritten),
                }
            }
        };
        WriteBackFigures { state: state.to_owned(), reason, unwritten_millis: unwritten.as_millis() as u64 }
    }

    /// It may exceed `of_linux`, because a disk that is too slow for the write-back is too slow for Linux as well.
    fn unwritten(&self, now: Moment, of_linux: Duration) -> Duration {
        let longest = self.directories.values().map(|it| it.unwritten(now)).max().unwrap_or(of_linux);
        let is_known =
            self.write_errors.is_empty() && self.directories.values().all(|it| it.is_known && it.error.is_none());
        if is_known { longest } else { longest.max(of_linux) }
    }

    /// Why the records are not synced in each `period`.
    pub fn obstacle(&mut self, now: Moment, period: Duration) -> Option<String> {
        if let Some(error) = self.write_errors.values().next() {
            return Some(error.clone());
        }
        if now < self.slow_until {
            return Some("a disk was slow in the last minutes, so it gets no additional syncs".to_owned());
        }
        for (path, directory) in &self.directories {
            if let Some(error) = &directory.error {
                return Some(format!("cannot sync the records in {path}: {error}"));
            }
            if directory.unwritten(now).min(now.since(self.writer_began)) > period + TOLERANCE {
                let cause = if directory.is_over_budget {
                    format!("{path} has too many active partitions for the budget of writes")
                } else {
                    format!("the disk of {path} is too busy")
                };
                let text = format!("{cause} to sync all new records every {:.1}", Span(period));
                self.late = Some((text, now + LATE_LASTS));
            }
        }
        self.late.as_ref().filter(|(_, until)| now < *until).map(|(text, _)| text.clone())
    }
}

impl Directory {
    fn unknown(since: Moment) -> Directory {
        Directory { unwritten_since: Some(since), is_known: false, is_over_budget: false, error: None }
    }

    fn unwritten(&self, now: Moment) -> Duration {
        self.unwritten_since.map_or(Duration::ZERO, |since| now.since(since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u32) -> Moment {
        Moment::from_origin(SECOND * seconds)
    }

    fn seen(risk: &mut Risk, seconds: u32) -> String {
        let figures = risk.figures(at(seconds), Mode::Every(SECOND), SECOND * 35);
        format!("{} {}", figures.state, figures.unwritten_millis)
    }

    #[test]
    fn the_worst_directory_counts_and_a_silent_writer_is_late() {
        let mut risk = Risk::default();
        risk.follow(at(0), &["/a".into(), "/b".into()]);
        risk.note(at(1), "/a", Progress::Complete);
        assert_eq!(seen(&mut risk, 1), "on 35000");
        risk.note(at(2), "/b", Progress::Behind(SECOND / 4));
        assert_eq!(seen(&mut risk, 3), "on 1250");
        assert_eq!(seen(&mut risk, 9), "gives-way 7250");
        assert_eq!(seen(&mut risk, 100), "gives-way 98250");
        risk.note(at(101), "/b", Progress::Complete);
        assert_eq!(seen(&mut risk, 102), "gives-way 0");
        assert_eq!(seen(&mut risk, 160), "on 0");
        risk.note(at(161), "/a", Progress::Failed("input/output error".into()));
        assert_eq!(seen(&mut risk, 161), "gives-way 35000");
    }

    #[test]
    fn a_write_error_is_a_warning_that_no_later_sync_ends() {
        let mut risk = Risk::default();
        risk.follow(at(0), &["/a".into()]);
        risk.note(at(1), "/a", Progress::WriteError("orders-0: input/output error".into()));
        risk.note(at(2), "/a", Progress::Complete);
        assert_eq!(seen(&mut risk, 999), "gives-way 35000");
        assert_eq!(risk.without_failed(vec!["/a".into(), "/b".into()]), ["/b"]);
        assert!(risk.shortage().is_some_and(|it| it.text.contains("orders-0")));
        risk.without_failed(vec!["/b".into()]);
        assert!(risk.shortage().is_none(), "Kafka has taken the directory offline");
    }

    #[test]
    fn a_period_that_the_budget_stretches_is_shown() {
        let mut risk = Risk::default();
        risk.follow(at(0), &["/a".into()]);
        let mut after = |seconds, age: Option<u32>| {
            risk.note(at(seconds), "/a", Progress::OverBudget(age.map(|age| SECOND * age)));
            let reason = risk.figures(at(seconds), Mode::Every(SECOND), SECOND * 35).reason;
            assert!(reason.contains("budget of writes"), "{reason}");
            seen(&mut risk, seconds)
        };
        assert_eq!(after(1, None), "on 35000");
        assert_eq!(after(3, Some(3)), "on 3000");
        assert_eq!(after(99, Some(60)), "gives-way 60000");
    }

    #[test]
    fn the_time_at_risk_grows_while_no_writer_runs() {
        let mut risk = Risk::default();
        risk.follow(at(0), &["/a".into()]);
        risk.note(at(10), "/a", Progress::Complete);
        risk.admits_syncs(at(20), true);
        risk.change_writer(at(20));
        assert_eq!(seen(&mut risk, 220), "gives-way 200000");
        risk.change_writer(at(320));
        assert_eq!(seen(&mut risk, 321), "on 301000");
    }

    #[test]
    fn a_slow_disk_gets_no_sync_for_minutes() {
        let mut risk = Risk::default();
        assert!(risk.admits_syncs(at(0), false));
        assert!(!risk.admits_syncs(at(1), true));
        assert_eq!(seen(&mut risk, 2), "gives-way 35000");
        assert!(!risk.admits_syncs(at(300), false));
        assert!(risk.admits_syncs(at(301), false));
    }
}
