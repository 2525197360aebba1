//! Watches the certificates of this node's broker and controller: lets them load a renewed one, and logs each problem
//! once. `probes` calls it.
//!
//! Effects: reads key stores, connects to the broker and changes its configuration, and writes to the log.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::cluster::watch::certificates::{ListenerCertificate, StoreSource, examine, reload};
use crate::logs::entries::Journal;
use crate::model::Priority;
use crate::plan::Plan;
use crate::report::figures::CertificateFigures;

/// Interval between two examinations.
const INTERVAL: Duration = Duration::from_secs(60);

/// The certificates of the running broker. Cheap to clone.
#[derive(Clone, Debug)]
pub struct WatchedCertificates {
    plan: Arc<Plan>,
    journal: Journal,
    last: Arc<Mutex<LastExamination>>,
}

#[derive(Debug, Default)]
struct LastExamination {
    at: Option<Instant>,
    examined: Vec<ListenerCertificate>,
}

impl WatchedCertificates {
    pub fn new(plan: Arc<Plan>, journal: Journal) -> WatchedCertificates {
        WatchedCertificates { plan, journal, last: Arc::default() }
    }

    /// Examines the certificates if the last examination is old enough.
    pub async fn look(self) {
        {
            let mut last = self.last();
            if last.at.is_some_and(|at| at.elapsed() < INTERVAL) {
                return;
            }
            last.at = Some(Instant::now());
        }
        let mut examined = examine(&self.plan.config).await;
        for certificate in &mut examined {
            // Each state of a key store is handled once. A key store that is still being written is examined again
            // after its next change.
            if !self.last().examined.contains(certificate) {
                self.handle(certificate).await;
            }
        }
        self.last().examined = examined;
    }

    async fn handle(&self, certificate: &mut ListenerCertificate) {
        let (role, service) = (certificate.role, certificate.service());
        let place = format!("{role}: certificate of the listener {} in {}", certificate.listener, certificate.file);
        if let Some(problem) = &certificate.problem {
            self.journal
                .say(Priority::Warning, format!("{place}: {}; for the remedy: kafka-node check", problem.about(role)));
        }
        if matches!(certificate.source, StoreSource::Dynamic | StoreSource::DynamicSecret) {
            self.journal.say(Priority::Info, format!("{place}: a dynamic setting overrides the configured key store"));
        }
        if certificate.is_usable() && certificate.is_served == Some(false) {
            match reload(&self.plan.config, certificate).await {
                Ok(()) => {
                    certificate.is_served = Some(true);
                    self.journal.say(Priority::Info, format!("{place}: the {service} has loaded the new certificate"));
                }
                Err(error) => {
                    self.journal.say(Priority::Warning, format!("{place}: {error}"));
                }
            }
        }
    }

    /// The result of the last examination.
    pub fn figures(&self) -> Vec<CertificateFigures> {
        let figures = |it: &ListenerCertificate| CertificateFigures {
            listener: it.listener.clone(),
            expires: it.expires,
            problem: it.code().map(str::to_owned),
        };
        self.last().examined.iter().map(figures).collect()
    }

    fn last(&self) -> MutexGuard<'_, LastExamination> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
