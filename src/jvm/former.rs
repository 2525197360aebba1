//! The former settings of each JVM: the configuration with which it was last ready, in `state_dir/ROLE.ready`.
//! `supervisor::fallback` decides when a JVM starts with them; `runtime::former` keeps the record.
//!
//! The record has the texts of the configuration files, so only its owner can read it. It has no secret from a
//! credential or a secret file: those are read again.
//!
//! Effects: reads and writes the records; reads secrets, the facts of the machine and the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::config::security::SecurityPhase;
use crate::config::{Config, ConfigError, Kept, Source, Texts, load_stored, load_texts};
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::capped;
use crate::machine::chosen_security;
use crate::machine::host::{self, HostRoot};
use crate::machine::node_config::{in_phase, load_in_phase};
use crate::machine::node_release::{read_release, release_text};
use crate::machine::proc::{NODE_TAG, tagged_state_dirs};
use crate::model::settings::Settings;
use crate::model::{Release, Role, Version};
use crate::plan::inter_broker::planned;
use crate::plan::properties::parse;
use crate::plan::rollback::{Harm, harms, with_options, with_variables};
use crate::plan::{KafkaInstall, Plan, ServiceSpec, log_times, make};
use crate::security::file::hash;
use crate::security::providers::provided;
use crate::supervisor::policy::PROBATION;
use crate::supervisor::{Change, is_relied_on, may_go_back};

const MODE: u32 = 0o600;
/// An earlier release cannot read the KRaft metadata that a later one has written (`plan::features::may_change`).
const READS_LATER_METADATA: (u32, u32) = (3, 6);

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    texts: Texts,
    /// The texts name directories, whose releases can change.
    release: String,
    /// What the JVM had in place of the texts. Without this field, a controller had `User:ANONYMOUS` as a super user if
    /// its texts needed that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kept: Option<Kept>,
    /// The fingerprint of the configuration with which the JVM has failed since, and the cause.
    #[serde(default)]
    pub failed: Option<(String, String)>,
    /// The digest of that configuration's texts, because a fingerprint ignores passwords. Not before kafka-node 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failed_texts: Option<Vec<u8>>,
    /// The record before this one, while these settings are on probation. Not before 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier: Option<Box<Record>>,
    /// In such an earlier record: until when the JVM may go back to it, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    probation_ends: Option<u64>,
}

impl Record {
    pub fn of(plan: &Plan) -> Record {
        Record {
            texts: plan.config.origin.texts(),
            release: release(plan),
            kept: Some(plan.config.origin.kept.clone()),
            failed: None,
            failed_texts: None,
            earlier: None,
            probation_ends: None,
        }
    }

    /// Keeps the way back to `former` for the next supervisor too, if the probation has not ended. It begins now, unless
    /// it has an end already.
    pub(crate) fn on_probation(self, former: &mut Record) -> Record {
        let until = *former.probation_ends.get_or_insert_with(|| seconds() + PROBATION.as_secs());
        Record { earlier: (seconds() < until).then(|| Box::new(former.clone())), ..self }
    }

    /// The record to which the JVM of `role` would go back from the `configured` plan: the one before, while this one is
    /// on probation, also after a further edit. Blocks.
    pub(crate) fn or_earlier(mut self, configured: &Plan, role: Role) -> Record {
        let is_way_back = |earlier: &Record| {
            earlier.way_back(configured, role).is_some_and(|former| way_back_lasts(&former, configured, role))
        };
        self.take_earlier().filter(is_way_back).unwrap_or(Record { probation_ends: None, ..self })
    }

    fn take_earlier(&mut self) -> Option<Record> {
        self.earlier
            .take()
            .map(|earlier| *earlier)
            .filter(|it| it.probation_ends.is_some_and(|until| seconds() < until))
    }

    /// Notes that the JVM has failed with `config` for this cause, or with `None` forgets that.
    pub(crate) fn set_failure(&mut self, config: &Config, cause: Option<String>) {
        if cause.is_some() {
            self.probation_ends = None;
        }
        self.failed_texts = cause.is_some().then(|| digest(config));
        self.failed = cause.map(|cause| (config.fingerprint.clone(), cause));
    }

    /// Whether the JVM has failed with other files than those of `config`.
    pub(crate) fn failed_with_other_than(&self, config: &Config) -> bool {
        let has_other_texts = self.failed_texts.as_ref().is_some_and(|texts| *texts != digest(config));
        self.failed.as_ref().is_some_and(|(fingerprint, _)| *fingerprint != config.fingerprint || has_other_texts)
    }

    pub fn security(&self) -> SecurityPhase {
        self.texts.security.unwrap_or_default()
    }

    /// These settings, for the node of `present`. Blocks.
    pub(crate) fn config(&self, present: &Config) -> Option<Config> {
        let config = load_texts(&self.texts, &present.origin).ok()?;
        let kept = self.kept.clone().unwrap_or(Kept { anonymous: true, ..Kept::default() });
        Some(config.keeping(&kept))
    }

    /// Whether a controller with these settings had `User:ANONYMOUS` as a super user, although no file said so. Blocks.
    pub(crate) fn had_anonymous(&self, present: &Config) -> bool {
        match &self.kept {
            Some(kept) => kept.anonymous,
            None => self.config(present).is_some_and(|config| config.origin.kept.anonymous),
        }
    }

    /// `None` if there is no usable record. Blocks.
    pub fn read(state_dir: &Path, role: Role) -> Option<Record> {
        serde_json::from_slice(&capped::read(file(state_dir, role), capped::LONG).ok()?).ok()
    }

    /// Blocks.
    pub fn write(&self, state_dir: &Path, role: Role) -> io::Result<()> {
        write_whole(&file(state_dir, role), &serde_json::to_vec(self)?, MODE, Durability::PowerCut)
    }

    /// The plan of these settings, if the JVM of `role` may go back to it from the `configured` one. Blocks.
    pub fn way_back(&self, configured: &Plan, role: Role) -> Option<Plan> {
        // An upgrade waits for each node before it raises a protocol or a feature, so the data still suits the former release.
        let is_upgraded = configured.facts.kafka.chosen.is_some() && release(configured) != self.release;
        if self.texts == configured.config.origin.texts() && !is_upgraded {
            return None;
        }
        let mut config = self.config(&configured.config)?.in_cluster_of(&configured.config, role);
        config.require_secrets().ok()?;
        config.secrets.provided = provided(&config).values;
        let facts = match is_upgraded {
            true => host::facts_of_release(&config, &HostRoot::machine(), self.chosen()).ok()?,
            false => host::facts(&config, &HostRoot::machine()).ok()?,
        };
        let (mut former, new) = (make(config, facts), configured.service(role)?);
        let tag = new.environment.iter().filter(|(name, _)| name == NODE_TAG);
        former.services.iter_mut().for_each(|service| service.environment.extend(tag.clone().cloned()));
        let mut changes = changes(former.service(role)?, new);
        // The controllers have other ports in the next phase, but they are the same members.
        if self.texts.files == configured.config.origin.texts().files
            && self.security() != configured.config.security.phase
        {
            changes.retain(|change| *change != Change::Members);
        }
        // An upgrade names the protocol that the former release had by default.
        let [old_protocol, new_protocol] = [&former, configured].map(|plan| planned(plan).map(|run| run.protocol));
        if self.texts == configured.config.origin.texts() && old_protocol == new_protocol {
            changes.retain(|change| *change != Change::Release);
        }
        let is_other =
            release(configured) != self.release && !(is_upgraded && has_only_other_jars(&former, configured));
        changes.extend((is_other || release(&former) != self.release).then_some(Change::Release));
        may_go_back(&changes).then_some(former)
    }

    /// What an upgrade had chosen for the node; `None` if it ran the release in `[kafka] home`.
    pub(crate) fn chosen(&self) -> Option<Release> {
        read_release(self.release.replace(' ', "\n").as_bytes())
    }
}

/// Whether a JVM of this node has ever been ready. Blocks.
pub(crate) fn was_ready(state_dir: &Path) -> bool {
    Role::ALL.into_iter().any(|role| Record::read(state_dir, role).is_some())
}

/// The configuration with which to stop the JVMs that have `node_tag`: that of the files, or while those are invalid,
/// one with which a JVM was ready. Blocks.
pub fn for_stop(source: &Source, node_tag: &str) -> Result<Config, ConfigError> {
    load_in_phase(source).or_else(|error| {
        let recorded = |state_dir: &PathBuf| Role::ALL.into_iter().rev().find_map(|role| Record::read(state_dir, role));
        let record = tagged_state_dirs(node_tag).iter().find_map(recorded);
        record.and_then(|record| load_stored(source, &record.texts).and_then(in_phase).ok()).ok_or(error)
    })
}

fn seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn digest(config: &Config) -> Vec<u8> {
    hash(&serde_json::to_vec(&config.origin.texts().files).unwrap_or_default())
}

/// Whether the JVM of `role` may still go from the `configured` plan to the `former` one after it was ready.
pub(crate) fn way_back_lasts(former: &Plan, configured: &Plan, role: Role) -> bool {
    let [mut old, mut new] = [former, configured].map(|plan| settings(plan, role));
    log_times::remove_same(&mut old, &mut new);
    let mut changed = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
    // A heap that has been raised would run out even sooner.
    let is_raised = configured.memory.heap(role).bytes > former.memory.heap(role).bytes;
    !is_raised
        && release(former) == release(configured)
        && former.config.security.phase == configured.config.security.phase
        && !changed.any(|key| is_relied_on(key))
}

/// The shorter retention, login, super user or open port that the `former` plan would bring back, if there is one.
pub(crate) fn harm(former: &Plan, configured: &Plan, role: Role) -> Option<String> {
    // What kafka-node adds for another release is no edit of the operator.
    let before = settings(&make(former.config.clone(), configured.facts.clone()), role);
    let first = |present: &Plan| harms(&before, &settings(present, role)).first().map(Harm::to_string);
    let phase = former.config.security.phase;
    match configured.config.security.phase {
        present if present == phase => first(configured),
        SecurityPhase::Closed => Some("the old ports are open again".to_owned()),
        // Before the last phase of securing the old ports admit every client, so only the operator's edits count.
        SecurityPhase::Open | SecurityPhase::Offered | SecurityPhase::Used => {
            match chosen_security::in_phase(&configured.config, phase) {
                Ok(edited) => first(&make(edited, configured.facts.clone())),
                Err(_) => first(configured),
            }
        }
    }
}

/// The properties and options of the JVM of `role`.
fn settings(plan: &Plan, role: Role) -> Settings {
    let of_jvm = |spec: &ServiceSpec| {
        let options = spec.args.iter().map(|arg| arg.text.as_str());
        with_variables(with_options(properties(spec).into_iter().collect(), options), &spec.environment)
    };
    plan.service(role).map(of_jvm).unwrap_or_default()
}

/// Whether `configured` is a later release in the same phase of a migration. A way back of the operator is never undone.
fn has_only_other_jars(former: &Plan, configured: &Plan) -> bool {
    let [old, new] = [former, configured].map(|plan| &plan.facts.kafka);
    let [from, to] = [old, new].map(|install| install.kafka.as_deref().map(Version::of));
    let migration = |install: &KafkaInstall| install.chosen.as_ref().and_then(|chosen| chosen.migration.clone());
    let line = from.as_ref().and_then(Version::line);
    let reads_metadata = !configured.config.uses_controllers() || line >= Some(READS_LATER_METADATA);
    reads_metadata && from.is_some() && from < to && migration(old) == migration(new)
}

fn changes(former: &ServiceSpec, new: &ServiceSpec) -> Vec<Change> {
    let command = |spec: &ServiceSpec| {
        let arguments: Vec<String> = spec.args.iter().map(|arg| arg.text.clone()).collect();
        (spec.program.clone(), arguments, spec.environment.clone())
    };
    // The first features of a new cluster differ from release to release.
    let identity = |spec: &ServiceSpec| {
        Vec::from_iter(spec.identity.iter().filter(|file| !file.path.ends_with("bootstrap.checkpoint")).cloned())
    };
    let has_other_paths = (&former.directory, former.properties_path()) != (&new.directory, new.properties_path());
    let of_spec = [
        (command(former) != command(new), Change::Setting),
        (former.roles != new.roles, Change::Roles),
        (identity(former) != identity(new), Change::Id),
        (has_other_paths, Change::Directories),
    ];
    let [old, new] = [former, new].map(|spec| BTreeMap::from_iter(properties(spec)));
    let of_properties = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key)).map(|key| {
        let [from, to] = [&old, &new].map(|all| all.get(key).map_or("", String::as_str));
        Change::of_property(key, from, to)
    });
    of_spec.into_iter().filter_map(|(differs, change)| differs.then_some(change)).chain(of_properties).collect()
}

/// The rendered properties of a JVM.
pub fn properties(spec: &ServiceSpec) -> Vec<(String, String)> {
    spec.files.first().map(|file| parse(file.text.as_bytes())).unwrap_or_default()
}

/// The versions of Kafka and ZooKeeper, and what an upgrade has chosen.
fn release(plan: &Plan) -> String {
    let install = &plan.facts.kafka;
    let chosen = install.chosen.as_ref().map(release_text).unwrap_or_default();
    let versions = install.kafka.iter().chain(&install.zookeeper).map(String::as_str);
    versions.chain(chosen.lines().filter(|line| !line.starts_with('#'))).collect::<Vec<_>>().join(" ")
}

fn file(state_dir: &Path, role: Role) -> PathBuf {
    state_dir.join(format!("{role}.ready"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_had_anonymous_if_its_record_says_so_or_says_nothing_and_needed_it() {
        let had = |properties: &str, kept: Option<Kept>| {
            let text = format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n{properties}\n[[node]]\nname = 'a'\nid = 1");
            let config = crate::config::read(&[("a".to_owned(), &text)], Some("a"), &[]).expect("a configuration");
            let stored = serde_json::json!({"texts": config.origin.texts(), "release": "4.4.0", "kept": kept});
            serde_json::from_value::<Record>(stored).expect("a record").had_anonymous(&config)
        };
        let with_acls = "kafka.properties.'authorizer.class.name' = 'x.Authorizer'";
        assert_eq!([had(with_acls, None), had("", None)], [true, false]);
        assert!(!had(with_acls, Some(Kept::default())));
        assert!(had(with_acls, Some(Kept { anonymous: true, ..Kept::default() })));
    }

    #[test]
    fn a_probation_outlasts_a_supervisor_but_never_begins_again() {
        let of = |heap: &str| {
            let text = format!("kafka.heap = '{heap}'\n[[node]]\nname = 'a'\nid = 1");
            let config = crate::config::read(&[("a".to_owned(), &text)], Some("a"), &[]).expect("a configuration");
            let (texts, release) = (config.origin.texts(), heap.to_owned());
            Record { texts, release, kept: None, failed: None, failed_texts: None, earlier: None, probation_ends: None }
        };
        let (mut old, new) = (of("2g"), of("1g"));
        let way_back = |old: &mut Record| new.clone().on_probation(old).take_earlier().map(|it| it.release);
        assert_eq!(way_back(&mut old).as_deref(), Some("2g"));
        old.probation_ends = Some(seconds() - 1);
        assert_eq!([way_back(&mut old), way_back(&mut old)], [None, None]);
    }
}
