//! An edit with which a broker would delete what it keeps now takes effect only through a person: by a confirmed command,
//! or by a start of the service, as with plain Kafka. Until then the broker keeps the values of its last run for those
//! keys, and gets the rest of the file. `deletion` says what deletes more; `jvm::deleting_edit` has the records.
//!
//! # Invariant
//! No start waits for this, and a key that keeps more records always loads.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::model::settings::Settings;
use crate::model::{Code, Shortage};

use super::deletion::{Loss, losses_of_restart};
use super::log_times;

/// The keys of one limit. Kafka reads or validates them together, so they are kept together.
const LIMITS: [&[&str]; 8] = [
    &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    &["log.retention.bytes"],
    &["log.local.retention.ms"],
    &["log.local.retention.bytes"],
    &["log.cleanup.policy"],
    &["log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"],
    &["log.cleaner.delete.retention.ms"],
    &["offsets.retention.minutes"],
];

/// The keys of one limit with their values; `None` for a key that is not set.
pub type Values = BTreeMap<String, Option<String>>;

/// The new values of limits that a person has decided on. Another value is another edit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decided(BTreeSet<Values>);

/// The limits with which a file deletes more than the last run.
#[derive(Debug, Default)]
pub struct DeletingEdit(Vec<Lowered>);

#[derive(Debug)]
struct Lowered {
    from: Values,
    to: Values,
    loss: Loss,
}

/// How a supervisor begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Beginning {
    /// An operator or a boot has started the service.
    ServiceStart,
    /// It replaces another one, after a reload, a crash, or a step of a rolling restart. That one has left what it was
    /// allowed to load, and what a command has confirmed since.
    Succession(Decided),
}

/// Whether this key of a broker belongs to a limit.
pub fn is_of_limit(key: &str) -> bool {
    LIMITS.iter().any(|keys| keys.contains(&key))
}

impl DeletingEdit {
    pub fn between(last_run: &Settings, file: &Settings) -> DeletingEdit {
        let mut last_run = last_run.clone();
        log_times::remove_repeated(&mut last_run);
        let lowered = |keys: &[&str]| {
            let values =
                |all: &Settings| Values::from_iter(keys.iter().map(|key| ((*key).to_owned(), all.get(*key).cloned())));
            let mut edited = last_run.clone();
            edited.retain(|key, _| !keys.contains(&key.as_str()));
            edited.extend(values(file).into_iter().filter_map(|(key, value)| Some((key, value?))));
            let loss = losses_of_restart(&last_run, Some(&last_run), &edited).into_iter().next()?;
            Some(Lowered { from: values(&last_run), to: values(file), loss })
        };
        DeletingEdit(LIMITS.into_iter().filter_map(lowered).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What a person decides on who confirms this edit, or refuses it.
    pub fn as_decided(&self) -> Decided {
        Decided(self.0.iter().map(|lowered| lowered.to.clone()).collect())
    }

    /// The limits that a supervisor loads. It passes them on to its successor.
    pub fn allowed(&self, beginning: &Beginning, refused: &Decided) -> Decided {
        let is_allowed = |values: &Values| match beginning {
            Beginning::ServiceStart => !refused.0.contains(values),
            Beginning::Succession(allowed) => allowed.0.contains(values) && !refused.0.contains(values),
        };
        Decided(self.as_decided().0.into_iter().filter(is_allowed).collect())
    }

    /// The part of this edit that is not `allowed`.
    pub fn without(mut self, allowed: &Decided) -> DeletingEdit {
        self.0.retain(|lowered| !allowed.0.contains(&lowered.to));
        self
    }

    /// The values with which the broker starts in place of this edit.
    pub fn kept(&self) -> Values {
        self.0.iter().flat_map(|lowered| lowered.from.clone()).collect()
    }

    /// For an edit that is not in effect. The file `consent` lets the next supervisor load it.
    pub fn warning(&self, consent: &Path) -> Option<Shortage> {
        let losses = Vec::from_iter(self.0.iter().map(|lowered| lowered.loss.to_string())).join("; ");
        let text = format!(
            "an edit of the configuration would delete records, and is not in effect: {losses}. A start of the service or \
             a reboot loads it, unless kafka-node apply has refused it"
        );
        let remedy = format!(
            "correct the configuration, and run kafka-node apply; if the edit is intended, confirm it there, or on a \
             stopped cluster: touch {} && systemctl restart kafka-node",
            consent.display()
        );
        (!self.is_empty()).then(|| Shortage::new(Code::RetentionKept, text, remedy))
    }
}
