//! Tracks for `runtime::reporter` the troubles (known problems from `signatures.toml`) that running JVMs report: which
//! of them a JVM has now, how many records named each, and which are due for an entry in the journal. Pure.
//!
//! Absent on purpose: how a trouble is recognised (`evidence`), and troubles that ended a JVM (`model::exit`).

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::model::{Moment, Role, RunId, Signature};

use super::evidence::ReportedTrouble;

/// A trouble is over when the JVM has not reported it for this long: twice the interval of the broker's slowest regular
/// task (`log.retention.check.interval.ms`, 5 minutes in Kafka 2.6 to 4.4). A broker that still had the trouble would
/// have reported it again.
const OVER_AFTER: Duration = Duration::from_secs(600);
/// Time between two entries in the journal about the same trouble.
const LOG_INTERVAL: Duration = Duration::from_secs(3600);
/// A trouble is logged only after the JVM has survived it for this long. Otherwise the entry about the JVM's exit names
/// the trouble.
const SURVIVED: Duration = Duration::from_secs(5);

/// The troubles that the JVMs of this node have reported since the supervisor started.
#[derive(Debug, Default)]
pub struct Troubles(BTreeMap<(Role, &'static str), Trouble>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub role: Role,
    pub signature: &'static Signature,
    /// When this run began to report it, and when it last did.
    pub since: Moment,
    pub last: Moment,
    /// Records of this run that name it.
    pub records: u64,
    /// Records of all runs.
    pub total: u64,
    pub run: RunId,
    running: bool,
    until_restart: bool,
    logged: Option<Moment>,
}

impl Troubles {
    /// Adds what the current run of each service has reported so far.
    pub fn update(&mut self, now: Moment, runs: impl IntoIterator<Item = (Role, RunId, Vec<ReportedTrouble>)>) {
        self.0.values_mut().for_each(|trouble| trouble.running = false);
        for (role, run, named) in runs {
            for ReportedTrouble { signature, until_restart, records } in named {
                let trouble = self.0.entry((role, signature.code)).or_insert(Trouble {
                    role,
                    signature,
                    since: now,
                    last: now,
                    records: 0,
                    total: 0,
                    run,
                    running: true,
                    until_restart,
                    logged: None,
                });
                if trouble.run != run {
                    (trouble.run, trouble.records, trouble.since) = (run, 0, now);
                }
                trouble.running = true;
                if records > trouble.records {
                    if !trouble.is_present(now) {
                        trouble.since = now;
                    }
                    trouble.total += records - trouble.records;
                    (trouble.records, trouble.last) = (records, now);
                }
            }
        }
    }

    /// The troubles that a running JVM has now.
    pub fn present(&self, now: Moment) -> impl Iterator<Item = &Trouble> {
        self.0.values().filter(move |trouble| trouble.is_present(now))
    }

    /// The troubles that are due for an entry in the journal; each is returned once an hour at most.
    pub fn take_due(&mut self, now: Moment) -> Vec<Trouble> {
        let due = |trouble: &&mut Trouble| {
            let survived = trouble.is_present(now) && now.since(trouble.since) >= SURVIVED;
            survived && trouble.logged.is_none_or(|logged| now.since(logged) >= LOG_INTERVAL)
        };
        let due = self.0.values_mut().filter(due);
        due.map(|trouble| {
            trouble.logged = Some(now);
            trouble.clone()
        })
        .collect()
    }

    /// All troubles that were reported, over or not.
    pub fn all(&self) -> impl Iterator<Item = &Trouble> {
        self.0.values()
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Signature { code, cause, remedy, .. } = self.signature;
        write!(f, "{} reports {code}: {cause}; help: {remedy}", self.role)
    }
}

impl Trouble {
    fn is_present(&self, now: Moment) -> bool {
        self.running && (self.until_restart || now.since(self.last) < OVER_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Cure;

    static FILES: Signature =
        Signature { code: "too-many-open-files", role: None, cause: "c", remedy: "r", cure: Cure::Restart };
    const RUN: RunId = RunId(7);

    fn second(second: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(second))
    }

    /// A broker's run has reported the trouble in this many records.
    fn report(troubles: &mut Troubles, now: u64, run: RunId, records: u64, until_restart: bool) {
        let named = vec![ReportedTrouble { signature: &FILES, until_restart, records }];
        troubles.update(second(now), [(Role::Kafka, run, named)]);
    }

    fn present(troubles: &Troubles, now: u64) -> Vec<u64> {
        troubles.present(second(now)).map(|trouble| trouble.records).collect()
    }

    #[test]
    fn a_trouble_is_over_when_it_was_not_reported_for_ten_minutes() {
        let mut troubles = Troubles::default();
        report(&mut troubles, 100, RUN, 3, false);
        report(&mut troubles, 699, RUN, 3, false);
        assert_eq!(present(&troubles, 699), [3]);
        report(&mut troubles, 700, RUN, 3, false);
        assert!(present(&troubles, 700).is_empty());
        report(&mut troubles, 800, RUN, 4, false);
        assert_eq!(present(&troubles, 800), [4]);
        assert_eq!(troubles.present(second(800)).next().map(|trouble| trouble.since), Some(second(800)));
    }

    #[test]
    fn a_trouble_that_only_a_restart_ends_lasts_as_long_as_its_run() {
        let mut troubles = Troubles::default();
        report(&mut troubles, 100, RUN, 1, true);
        report(&mut troubles, 100_000, RUN, 1, true);
        assert_eq!(present(&troubles, 100_000), [1]);
        troubles.update(second(100_001), [(Role::Kafka, RUN.next(), Vec::new())]);
        assert!(present(&troubles, 100_001).is_empty());
        assert_eq!(troubles.all().map(|trouble| trouble.total).collect::<Vec<_>>(), [1]);
    }

    #[test]
    fn the_journal_has_one_entry_an_hour_and_none_about_the_last_words_of_a_jvm() {
        let mut troubles = Troubles::default();
        report(&mut troubles, 100, RUN, 1, false);
        assert!(troubles.take_due(second(100)).is_empty());
        troubles.update(second(105), []);
        assert!(troubles.take_due(second(105)).is_empty(), "the JVM has exited");
        let mut entries = 0;
        for now in (106..106 + 3 * 3600).step_by(4) {
            report(&mut troubles, now, RUN.next(), now, false);
            entries += troubles.take_due(second(now)).len();
        }
        assert_eq!(entries, 3);
    }

    #[test]
    fn records_of_all_runs_are_counted_together() {
        let mut troubles = Troubles::default();
        report(&mut troubles, 1, RUN, 3, false);
        report(&mut troubles, 2, RUN, 5, false);
        report(&mut troubles, 3, RUN.next(), 4, false);
        assert_eq!(troubles.all().map(|trouble| (trouble.records, trouble.total)).collect::<Vec<_>>(), [(4, 9)]);
    }
}
