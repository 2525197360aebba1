//! Finds pending restarts: compares the running JVMs with a plan. `plan --diff`, `status`, the facts of the presence
//! and `apply` use it.
//!
//! Effects: through `machine`, reads `/proc` and the files that were rendered for the JVMs, which only their owner can
//! read.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::config::pairs;
use crate::machine::capped;
use crate::machine::node_release::release_of;
use crate::machine::processes::{HIDDEN_PROCESSES, command_line, hides_jvm, may_be_truncated, running};
use crate::model::settings::Settings;
use crate::model::{KafkaFault, Role};
use crate::plan::diff::{Difference, Started, differences};
use crate::plan::dynamic::UpdateMode;
use crate::plan::log_times::{forgettable, is_log_default};
use crate::plan::{Plan, ServiceSpec, inter_broker, tuning};
use crate::security::principal::Loaded;

use super::inputs::Inputs;
use super::{RunFile, alive, find_process, temporary};

#[derive(Debug, Default)]
pub struct Comparison {
    /// Of each running JVM that has a record.
    pub loaded: Vec<(Role, Loaded)>,
    /// The [`Inputs::identity`] at the start of each running JVM, if it is known.
    pub started_with: Vec<(Role, Vec<u8>)>,
    /// Those of one JVM follow each other.
    pub differences: Vec<Difference>,
    /// New defaults that count from the next restart, and are no reason for one.
    pub tuning: Vec<Difference>,
    /// The temporary settings of the broker. They count as if it had started with them.
    pub temporary: Settings,
    /// The services of the plan that run.
    pub running: Vec<Role>,
    /// The files besides the configuration on which the result depends.
    pub paths: Vec<PathBuf>,
}

impl Comparison {
    /// The JVMs that a restart would change or stop.
    pub fn restarts(&self) -> Vec<Role> {
        Role::ALL.into_iter().filter(|role| self.differences.iter().any(|it| it.role == *role)).collect()
    }
}

/// What a restart with `plan` would change. Its configuration must have all secrets. Blocks.
pub fn compare(plan: &Plan) -> Result<Comparison, String> {
    let (state_dir, mut found) = (&plan.config.paths.state_dir, Comparison::default());
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    found.temporary = temporary::read(state_dir).unwrap_or_default();
    found.paths.push(temporary::file(state_dir));
    for spec in &plan.services {
        let Some(mut started) = started(spec)? else { continue };
        if spec.role() == Role::Kafka {
            started.add_properties(spec, &found.temporary);
        }
        let (role, now) = (spec.role(), Inputs::read(plan, spec));
        found.differences.extend(differences(spec, &started));
        let run = runs.iter().rfind(|record| record.role == role && alive(state_dir, record));
        let before = run.and_then(|record| Inputs::recorded(plan, role, record.run));
        found.loaded.extend(before.as_ref().map(|before| (role, before.loaded.clone())));
        found.started_with.extend(before.as_ref().and_then(|before| Some((role, before.started_with.clone()?))));
        found.differences.extend(before.map(|before| before.differences(&now, role)).unwrap_or_default());
        found.paths.extend(now.paths);
        found.running.push(role);
    }
    for removed in super::started::running(&plan.config).jvms.iter().filter(|jvm| plan.service(jvm.role).is_none()) {
        let (what, from) = ("role".to_owned(), Some(removed.role.to_string()));
        found.differences.push(Difference { role: removed.role, what, from, to: None, mode: UpdateMode::Restart });
    }
    // An upgrade writes the protocol even if it is the default of the release. Without that line the broker uses the
    // same one.
    let planned = inter_broker::planned(plan).map(|run| run.protocol.to_string());
    found.differences.retain(|it| !(it.what == inter_broker::KEY && it.to.is_none() && it.from == planned));
    found.differences.retain(|difference| !difference.can_wait());
    found.tuning = found.differences.extract_if(.., |it| tuning::is_lacking(&plan.config, it)).collect();
    Ok(found)
}

/// Makes each change of a default for logs need a restart, if storing it could make a broker forget a time of its file.
/// Only this node's broker is known, so the others may run without the lines in milliseconds. Blocks.
pub fn without_risky_updates(plan: &Plan, differences: &mut [Difference]) {
    let (config, state_dir) = (&plan.config, &plan.config.paths.state_dir);
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    let running = runs.iter().filter_map(|record| release_of(find_process(state_dir, record).ok()??.pid));
    let has_fault = running.chain(plan.facts.kafka.kafka.clone()).any(|it| KafkaFault::ForgetsTimes.is_in(&it));
    let own = super::started::running(config).jvm(Role::Kafka).map(|jvm| jvm.properties.clone());
    let others = config.nodes_with(Role::Kafka).filter(|node| node.name != config.this_node().name);
    let mut files = own.into_iter().chain(others.map(|node| pairs(&node.properties)));
    if has_fault && files.any(|file| !forgettable(&file.into_iter().collect()).is_empty()) {
        differences.iter_mut().filter(|it| is_log_default(&it.what)).for_each(|it| it.mode = UpdateMode::Restart);
    }
}

/// The arguments and files with which the service was started; `None` if it does not run. kafka-node writes the files
/// only before a start, so they are what the JVM has read.
fn started(spec: &ServiceSpec) -> Result<Option<Started>, String> {
    let properties = Path::new(spec.properties_path().unwrap_or_default());
    if hides_jvm(Path::new("/proc"), properties) {
        return Err(HIDDEN_PROCESSES.to_owned());
    }
    let found = running(Path::new("/proc"), spec.main_class, properties);
    let Some(pid) = found.last() else { return Ok(None) };
    let cmdline =
        command_line(Path::new(&format!("/proc/{pid}"))).map_err(|error| format!("/proc/{pid}/cmdline: {error}"))?;
    let cut = may_be_truncated(&cmdline) && cmdline.last() != Some(&0);
    let argv = cmdline.strip_suffix(&[0]).unwrap_or(&cmdline).split(|byte| *byte == 0);
    let argv = argv.map(|word| String::from_utf8_lossy(word).into_owned()).collect();
    let mut files = Vec::new();
    for file in &spec.files {
        files.push(match capped::read(&file.path, capped::LONG) {
            Ok(text) => Some(text),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(format!("this user cannot read {}; use sudo", file.path.display()));
            }
            Err(error) => return Err(format!("{}: {error}", file.path.display())),
        });
    }
    Ok(Some(Started { argv, cut, files }))
}
