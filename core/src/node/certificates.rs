//! When the node examines the certificates of its broker and controller, and lets them load a renewed one. It warns of
//! each problem and each end once a day.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::model::{Automatic, Moment, Notice, Priority, Role, Shortage};
use crate::supervisor::{Action, Event};

use super::messages::{Job, JobKind, Output};
use super::wiring::Node;

/// Interval between two examinations, and the same while a certificate has expired.
const INTERVAL: Duration = Duration::from_secs(60);
const URGENT_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a failed reload doubles up to this. Each attempt writes to the cluster's metadata.
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);
/// The same while an expired certificate is served. The other nodes may get their files at any moment.
const LONGEST_URGENT_PAUSE: Duration = Duration::from_secs(30);
/// The journal gets the same sentence again after this time.
const REMINDER: Duration = Duration::from_secs(24 * 3600);

/// What an examination has found about one listener.
#[derive(Clone, Debug)]
pub struct CertificateSeen {
    pub role: Role,
    pub listener: String,
    /// The key store.
    pub file: String,
    /// Changes with the store, and with what is served.
    pub digest: u64,
    /// The store has a usable certificate, and another one is served.
    pub awaits_load: bool,
    pub serves_expired: bool,
    /// The certificate in the store has expired.
    pub is_expired: bool,
    /// A dynamic setting names the store.
    pub is_overridden: bool,
    /// The listener has completed a handshake. Only then can an examination notice a dynamic setting.
    pub responds: bool,
    /// In seconds since 1970.
    pub expires: Option<i64>,
    /// The code of the finding in `kafka-node check`.
    pub problem: Option<&'static str>,
    pub warning: Option<Shortage>,
}

#[derive(Debug, Default)]
pub(super) struct Certificates {
    has_broker: bool,
    examined_at: Option<Moment>,
    pub(super) shown: Vec<CertificateSeen>,
    round: Round,
    /// By listener.
    failures: BTreeMap<String, Failure>,
    said: BTreeMap<String, Moment>,
}

/// An examination and its reloads. Nothing is shown before their end, so a renewal that works causes no warning.
#[derive(Debug, Default)]
enum Round {
    #[default]
    Idle,
    Examines,
    Loads {
        seen: Vec<CertificateSeen>,
        left: VecDeque<String>,
        has_loaded: bool,
    },
    /// Examines again after a reload.
    Confirms,
}

#[derive(Debug)]
struct Failure {
    digest: u64,
    pause: Duration,
    next_attempt: Moment,
}

impl Certificates {
    pub(super) fn new(has_broker: bool) -> Certificates {
        Certificates { has_broker, ..Certificates::default() }
    }

    /// The JVMs have other settings, so what was seen no longer counts.
    pub(super) fn forget(&mut self) {
        *self = Certificates::new(self.has_broker);
    }

    /// The first examination waits until the JVM serves.
    fn is_occasion(&self, event: &Event) -> bool {
        matches!(event, Event::InSync { .. }) || (!self.has_broker && matches!(event, Event::QuorumMember { .. }))
    }

    /// The examination, if it is due.
    fn begin(&mut self, now: Moment) -> Option<Job> {
        let is_urgent = self.shown.iter().any(|it| it.serves_expired || it.is_expired);
        let interval = if is_urgent { URGENT_INTERVAL } else { INTERVAL };
        if self.examined_at.is_some_and(|at| now.since(at) < interval) {
            return None;
        }
        self.examined_at = Some(now);
        self.round = Round::Examines;
        Some(Job::ExamineCertificates)
    }

    pub(super) fn note_examination(&mut self, now: Moment, mut seen: Vec<CertificateSeen>) {
        // The configured store of an overridden listener is unused, and may have expired long ago.
        for silent in seen.iter_mut().filter(|it| !it.responds) {
            if let Some(previous) = self.shown.iter().find(|it| it.listener == silent.listener && it.is_overridden) {
                *silent = CertificateSeen { awaits_load: false, ..previous.clone() };
            }
        }
        // A broker passes its request on to the controllers, so it needs their certificates first.
        seen.sort_by_key(|it| it.role != Role::Controller);
        let left = match self.round {
            Round::Examines => {
                let due = seen.iter().filter(|it| it.awaits_load && !self.pauses(now, it));
                due.map(|it| it.listener.clone()).collect()
            }
            Round::Confirms => VecDeque::new(),
            Round::Idle | Round::Loads { .. } => return,
        };
        self.round = Round::Loads { seen, left, has_loaded: false };
    }

    pub(super) fn note_load(&mut self, now: Moment, listener: &str, result: Result<(), String>) -> Option<Output> {
        let Round::Loads { seen, has_loaded, .. } = &mut self.round else { return None };
        let certificate = seen.iter().find(|it| it.listener == listener)?.clone();
        let last = self.failures.remove(listener).filter(|it| it.digest == certificate.digest);
        let Err(error) = result else {
            *has_loaded = true;
            let service = if certificate.role == Role::Controller { "controller" } else { "broker" };
            let text = format!("{}: the {service} has loaded the new certificate", certificate.place());
            return Some(Output::Action(Action::Announce(Notice::Acted {
                action: Automatic::ReloadCertificate,
                text,
            })));
        };
        let longest = if certificate.serves_expired { LONGEST_URGENT_PAUSE } else { LONGEST_PAUSE };
        let pause = last.map_or(URGENT_INTERVAL, |last| (last.pause * 2).min(longest));
        let failure = Failure { digest: certificate.digest, pause, next_attempt: now + pause };
        self.failures.insert(listener.to_owned(), failure);
        self.say(now, Priority::Warning, format!("{}: {error}; kafka-node tries again", certificate.place()))
    }

    /// After each job: the next one, or the lines for the journal.
    fn advance(&mut self, now: Moment) -> (Option<Job>, Vec<Output>) {
        let Round::Loads { seen, mut left, has_loaded } = std::mem::take(&mut self.round) else {
            return (None, Vec::new());
        };
        if let Some(listener) = left.pop_front() {
            self.round = Round::Loads { seen, left, has_loaded };
            return (Some(Job::LoadCertificate { listener }), Vec::new());
        }
        if has_loaded {
            self.round = Round::Confirms;
            return (Some(Job::ExamineCertificates), Vec::new());
        }
        let lines = seen.iter().flat_map(CertificateSeen::lines);
        let lines = lines.filter_map(|(priority, text)| self.say(now, priority, text)).collect();
        self.shown = seen;
        (None, lines)
    }

    fn pauses(&self, now: Moment, certificate: &CertificateSeen) -> bool {
        let failure = self.failures.get(&certificate.listener);
        failure.is_some_and(|it| it.digest == certificate.digest && now < it.next_attempt)
    }

    fn say(&mut self, now: Moment, priority: Priority, text: String) -> Option<Output> {
        self.said.retain(|_, at| now.since(*at) < REMINDER);
        if self.said.contains_key(&text) {
            return None;
        }
        self.said.insert(text.clone(), now);
        Some(Output::Log(priority, text))
    }
}

impl CertificateSeen {
    fn place(&self) -> String {
        format!("{}: certificate of the listener {} in {}", self.role, self.listener, self.file)
    }

    fn lines(&self) -> Vec<(Priority, String)> {
        let mut lines = Vec::new();
        if let Some(Shortage { code, text, remedy }) = &self.warning {
            lines.push((Priority::Warning, format!("{code}: {}: {text}; help: {remedy}", self.role)));
        }
        if self.is_overridden {
            let text = format!("{}: a dynamic setting overrides the configured key store", self.place());
            lines.push((Priority::Info, text));
        }
        lines
    }
}

impl Node {
    pub(super) fn examine_certificates_after(&mut self, now: Moment, event: &Event) {
        if self.certificates.is_occasion(event) {
            self.examine_certificates(now);
        }
    }

    /// A certificate also ends while its broker is down, or answers no probe because of that end.
    pub(super) fn watch_certificates(&mut self, now: Moment) {
        if !self.certificates.shown.is_empty() && !self.supervisor.is_stopping() {
            self.examine_certificates(now);
        }
    }

    fn examine_certificates(&mut self, now: Moment) {
        if !self.is_running(JobKind::Certificates)
            && let Some(job) = self.certificates.begin(now)
        {
            self.run(job);
        }
    }

    pub(super) fn continue_with_certificates(&mut self, now: Moment) {
        let (job, lines) = self.certificates.advance(now);
        self.outputs.extend(lines);
        if let Some(job) = job {
            self.run(job);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::model::{BrokerOutcome, RunId};

    use super::*;

    fn renewed(role: Role, digest: u64) -> CertificateSeen {
        CertificateSeen {
            role,
            listener: role.to_string(),
            file: "/store".to_owned(),
            digest,
            awaits_load: true,
            serves_expired: false,
            is_expired: false,
            is_overridden: false,
            responds: true,
            expires: None,
            problem: None,
            warning: Some(Shortage::new("certificate-not-loaded".into(), "", "")),
        }
    }

    /// Runs one round. Returns the listeners that were told to load, and the number of lines in the journal.
    fn round(
        watch: &mut Certificates,
        second: u64,
        mut seen: Vec<CertificateSeen>,
        works: bool,
    ) -> (Vec<String>, usize) {
        let now = Moment::from_origin(Duration::from_secs(second));
        let (mut job, mut loads, mut outputs) = (watch.begin(now), Vec::new(), Vec::new());
        while let Some(next) = job {
            if let Job::LoadCertificate { listener } = next {
                outputs.extend(watch.note_load(now, &listener, if works { Ok(()) } else { Err("no".to_owned()) }));
                for loaded in seen.iter_mut().filter(|it| works && it.listener == listener) {
                    (loaded.awaits_load, loaded.warning) = (false, None);
                }
                loads.push(listener);
            } else {
                watch.note_examination(now, seen.clone());
            }
            let (following, lines) = watch.advance(now);
            job = following;
            outputs.extend(lines);
        }
        (loads, outputs.iter().filter(|it| matches!(it, Output::Log(..))).count())
    }

    #[test]
    fn the_controller_loads_first_and_a_renewal_that_works_causes_no_warning() {
        let mut watch = Certificates::new(true);
        let starting = Event::Broker { run: RunId(1), outcome: BrokerOutcome::Refused };
        assert!(!watch.is_occasion(&starting));
        let (loads, lines) = round(&mut watch, 0, vec![renewed(Role::Kafka, 1), renewed(Role::Controller, 1)], true);
        assert_eq!((loads, lines), (vec!["controller".to_owned(), "kafka".to_owned()], 0));
        assert!(watch.shown[0].role == Role::Controller && watch.shown.iter().all(|it| !it.awaits_load));
    }

    #[test]
    fn a_failed_load_is_repeated_ever_more_rarely_until_the_store_changes() {
        let mut watch = Certificates::new(true);
        let (mut minutes, mut all_lines) = (Vec::new(), 0);
        for minute in 0..240 {
            let (loads, lines) = round(&mut watch, minute * 60, vec![renewed(Role::Kafka, minute / 239)], false);
            minutes.extend(loads.iter().map(|_| minute));
            all_lines += lines;
        }
        assert_eq!(minutes, [0, 1, 2, 3, 5, 8, 14, 25, 47, 90, 150, 210, 239]);
        assert_eq!(all_lines, 2, "the failure and the warning, each once a day");
    }

    #[test]
    fn the_unused_store_of_an_overridden_listener_is_not_judged_while_the_broker_is_down() {
        let served = CertificateSeen { awaits_load: false, warning: None, ..renewed(Role::Kafka, 1) };
        let warning = Some(Shortage::new("certificate-expired".into(), "", ""));
        let configured = |responds| CertificateSeen { responds, warning: warning.clone(), ..served.clone() };
        for is_overridden in [true, false] {
            let mut watch = Certificates::new(true);
            round(&mut watch, 0, vec![CertificateSeen { is_overridden, ..served.clone() }], true);
            for second in [60, 120] {
                round(&mut watch, second, vec![configured(false)], true);
                assert_eq!(watch.shown[0].warning.is_none(), is_overridden);
            }
            round(&mut watch, 180, vec![configured(true)], true);
            assert_eq!(watch.shown[0].warning, warning, "the operator has removed the setting");
        }
    }

    #[test]
    fn an_expired_certificate_is_replaced_within_half_a_minute() {
        let mut watch = Certificates::new(true);
        let expired = || vec![CertificateSeen { serves_expired: true, ..renewed(Role::Kafka, 1) }];
        let attempts = (0..130).filter(|second| !round(&mut watch, *second, expired(), false).0.is_empty());
        assert_eq!(Vec::from_iter(attempts), [0, 10, 30, 60, 90, 120]);
    }
}
