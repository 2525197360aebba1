//! Measures what this node publishes for people on other nodes: the release of Kafka that runs, and pending restarts.
//! The loop adds it to the presence.
//!
//! Effects: reads `/proc` and the configuration, in a job that may block; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::checks::data_directories;
use crate::config::Config;
use crate::jvm::inputs::Inputs;
use crate::jvm::pending::{Comparison, compare};
use crate::machine::deadline::Deadline;
use crate::machine::host::{self, HostRoot};
use crate::machine::node_config::load_in_phase;
use crate::machine::node_release::{chosen_file, release_of};
use crate::model::{NodeFacts, Role};
use crate::plan::{Plan, ServiceSpec, make};

use super::jobs::{JobResult, Jobs, Kind};

/// Time between two looks at the files.
const INTERVAL: Duration = Duration::from_secs(60);

/// The pid of each role, in the order of [`Role::ALL`].
pub(super) type Pids = [Option<i32>; 3];
/// Files, each with its inode and the time of its last change if it exists.
type Stamps = Vec<(PathBuf, Option<(u64, i64, i64)>)>;

#[derive(Debug, Default)]
pub(super) struct Facts {
    measured: NodeFacts,
    /// The JVM whose release `measured` names.
    measured_jvm: Option<i32>,
    /// The JVMs of the last comparison. It is repeated only if one of them or one of its files has changed.
    compared: Option<Pids>,
    due: Option<Deadline>,
}

/// The result of one step of a measurement.
pub(super) enum Measured {
    Release { jvm: i32, release: String },
    Pending { needs_reload: bool, needs_restart: Vec<Role> },
}

impl Facts {
    /// What is known now. `jvm` is the process whose release counts.
    pub(super) fn current(&self, jvm: Option<i32>) -> NodeFacts {
        NodeFacts { kafka_release: self.release(jvm), ..self.measured.clone() }
    }

    pub(super) fn release(&self, jvm: Option<i32>) -> Option<String> {
        if self.measured_jvm == jvm { self.measured.kafka_release.clone() } else { None }
    }

    /// Starts to measure what is unknown or old, unless the last measurement hangs.
    pub(super) fn refresh(&mut self, jobs: &mut Jobs, jvm: Option<i32>, pids: Pids, plan: &Arc<Plan>) {
        let new_jvm = if self.release(jvm).is_none() { jvm } else { None };
        let is_due = self.due.is_none_or(Deadline::is_over);
        let are_new = self.compared != Some(pids);
        if (new_jvm.is_none() && !is_due && !are_new) || jobs.is_running(Kind::Facts) {
            return;
        }
        if is_due {
            self.due = Some(Deadline::after(INTERVAL));
        }
        self.compared = Some(pids);
        let plan = Arc::clone(plan);
        jobs.run_with(Kind::Facts, Stamps::new, move |stamps, results| {
            // The next step may hang.
            let mut send = |measured| {
                results.add(JobResult::Facts(measured));
                results.flush();
            };
            if let Some((jvm, release)) = new_jvm.zip(new_jvm.and_then(release_of)) {
                send(Measured::Release { jvm, release });
            }
            if are_new || (is_due && stamps.iter().any(|(path, before)| stamp(path) != *before)) {
                let (needs_reload, found) = pending(&plan.config, stamps);
                send(Measured::Pending { needs_reload, needs_restart: found.restarts() });
            }
        });
    }

    /// Lets the next refresh compare again. `apply` can end a difference without a new JVM.
    pub(super) fn expire(&mut self) {
        self.compared = None;
    }

    pub(super) fn note(&mut self, measured: Measured) {
        let facts = &mut self.measured;
        match measured {
            Measured::Release { jvm, release } => {
                facts.kafka_release = Some(release);
                self.measured_jvm = Some(jvm);
            }
            Measured::Pending { needs_reload, needs_restart } => {
                facts.needs_reload = needs_reload;
                facts.needs_restart = needs_restart;
            }
        }
    }
}

/// The data directories of all roles of this node.
pub(super) fn own_directories(Plan { config, .. }: &Plan) -> Vec<PathBuf> {
    config.this_node().roles.iter().flat_map(|role| data_directories(config, role)).map(|(_, path)| path).collect()
}

/// Whether the files differ from the supervisor's configuration `loaded`, and how they differ from the JVMs. `stamps`
/// becomes the files on which that depends.
fn pending(loaded: &Config, stamps: &mut Stamps) -> (bool, Comparison) {
    let source = loaded.origin.source();
    let mut paths = vec![source.path.with_file_name("conf.d"), chosen_file(loaded), "/usr/lib/jvm".into()];
    // A file that changes during the comparison keeps its earlier stamp, so that the next look notices the change.
    let known = paths.iter().chain(stamps.iter().map(|(path, _)| path));
    let before: Stamps = known.map(|path| (path.clone(), stamp(path))).collect();
    let config = load_in_phase(&source).ok();
    let needs_reload = !config.as_ref().is_some_and(|config| config.origin.has_same_content(&loaded.origin));
    for config in config.iter().chain([loaded]) {
        paths.extend(config.origin.paths().map(PathBuf::from).chain([config.kafka.home.clone()]));
        paths.extend(config.secrets.files.iter().map(|file| file.path.clone()));
    }
    if config.is_none() {
        // The invalid file may be a drop-in that no configuration names.
        let drop_ins = fs::read_dir(source.path.with_file_name("conf.d")).into_iter().flatten().flatten();
        paths.extend(drop_ins.map(|file| file.path()));
    }
    let mut found = config.and_then(next_plan).and_then(|plan| compare(&plan).ok()).unwrap_or_default();
    paths.append(&mut found.paths);
    paths.sort();
    paths.dedup();
    // A file without an earlier stamp counts as changed at the next look.
    let earlier = |path: &PathBuf| before.iter().find(|(known, _)| known == path).and_then(|(_, stamp)| *stamp);
    *stamps = paths.iter().map(|path| (path.clone(), earlier(path))).collect();
    (needs_reload, found)
}

fn next_plan(config: Config) -> Option<Plan> {
    config.require_secrets().ok()?;
    let facts = host::facts(&config, &HostRoot::machine()).ok()?;
    Some(make(config, facts))
}

/// Whether all JVMs are known to restart with the settings, the files, the Java and the jars that they run with. Blocks.
pub(super) fn restarts_unchanged(loaded: &Config) -> bool {
    let Some(plan) = load_in_phase(&loaded.origin.source()).ok().and_then(next_plan) else { return false };
    let Ok(Comparison { differences, tuning, started_with, .. }) = compare(&plan) else { return false };
    let has_same_inputs = |spec: &ServiceSpec| {
        Inputs::read(&plan, spec).identity().is_some_and(|it| started_with.contains(&(spec.role(), it)))
    };
    differences.is_empty() && tuning.is_empty() && plan.services.iter().all(has_same_inputs)
}

fn stamp(path: &Path) -> Option<(u64, i64, i64)> {
    fs::metadata(path).ok().map(|meta| (meta.ino(), meta.ctime(), meta.ctime_nsec()))
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::process::{Command, Stdio};

    use super::*;
    use crate::config::{Source, load};
    use crate::plan::{Java, KafkaInstall};

    #[test]
    fn the_release_is_that_of_the_running_jvm_and_files_are_examined_rarely() {
        let directory = tempfile::tempdir().expect("a directory");
        let (path, at) = (directory.path().join("kafka-node.toml"), directory.path().display());
        let text =
            format!("node = [{{ name = 'a', id = 1 }}]\nkafka = {{ home = '{at}/none', log_dirs = ['{at}'] }}\n");
        fs::write(&path, &text).expect("written");
        let config =
            load(&Source { path: path.clone(), node: Some("a".into()), host_names: Vec::new() }).expect("valid");
        let java = Java { home: "/none".into(), version: "17".into(), major: 17, found: String::new() };
        let host = host::facts_with(&HostRoot::machine(), java, KafkaInstall::default()).expect("facts");
        let plan = Arc::new(make(config, host));
        let jar = File::create(directory.path().join("kafka_2.13-3.9.1.jar")).expect("a jar");
        let mut child = Command::new("cat").stdin(Stdio::piped()).stdout(jar).spawn().expect("cat");
        let (jvm, mut facts) = (i32::try_from(child.id()).ok(), Facts::default());
        let mut jobs = Jobs::new();
        let mut refresh = |facts: &mut Facts, jvm| {
            facts.refresh(&mut jobs, jvm, [None, None, jvm], &plan);
            let has_begun = jobs.is_running(Kind::Facts);
            while jobs.is_running(Kind::Facts) {
                for result in jobs.wait() {
                    if let JobResult::Facts(measured) = result {
                        facts.note(measured);
                    }
                }
            }
            has_begun.then(|| facts.current(jvm))
        };
        let down = refresh(&mut facts, None).expect("a measurement");
        let (running, again) = (refresh(&mut facts, jvm), refresh(&mut facts, jvm));
        child.wait().expect("it exits when its input is closed");
        assert!(down.kafka_release.is_none() && !down.needs_reload, "{down:?}");
        assert_eq!(running, Some(NodeFacts { kafka_release: Some("3.9.1".to_owned()), ..down.clone() }));
        assert_eq!((again, facts.current(Some(1)), facts.current(None)), (None, down.clone(), down));
        for (more, needs_reload) in [("# a comment", false), ("stop.grace = '1m'", true), ("?", true), ("", false)] {
            // A new inode, because two writes may have the same time.
            let new = path.with_extension("new");
            fs::write(&new, format!("{text}{more}")).and_then(|()| fs::rename(&new, &path)).expect("written");
            facts.due = None;
            assert_eq!(refresh(&mut facts, jvm).map(|it| it.needs_reload), Some(needs_reload), "{more}");
        }
    }
}
