//! What a takeover finds out before it changes anything. All checks run while the old services are still up.
//!
//! Effects: reads files and the status of kafka-node, runs system programs, asks the brokers; those of `kafka-node check`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::Path;

use crate::checks::account::{Account, group_name};
use crate::checks::{Finding, Weight, service_user, sorted, surroundings};
use crate::client::kafka::bootstrap::quickest_metadata;
use crate::cluster::preconditions::logins::keytabs;
use crate::cluster::preconditions::questions::ask_directly;
use crate::cluster::store::readers::Readers;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT};
use crate::config::Config;
use crate::diagnosis::node::{access, examine};
use crate::diagnosis::readers::running_readers;
use crate::jvm::former::properties;
use crate::machine::background::block_on;
use crate::machine::deadline::Deadline;
use crate::machine::host::HostRoot;
use crate::machine::programs::{Programs, SystemPrograms};
use crate::model::Role;
use crate::model::settings::{Levels, Resource};
use crate::preflight::{self, Examiner, Occasion, plan_here};
use crate::report::ask;
use crate::takeover::compare::{NewProcess, changes, group_changes};
use crate::takeover::import::effective;
use crate::takeover::import::logging::READERS;
use crate::takeover::irreversible::{forgotten, of_takeover, of_way_back};
use crate::takeover::procedure::Facts;
use crate::takeover::service::{Jvm, OldService};
use crate::takeover::steps::UNIT;

use super::act::read_record;
use super::obstacles;
use super::old::{add_ties, is_enabled, old_services};

/// What would be different under kafka-node.
pub(crate) struct Preview {
    /// Each running service with its changes, one line for each.
    pub changes: Vec<(Jvm, Vec<String>)>,
    /// The warnings and obstacles of `check` that remain when the old services have stopped.
    pub findings: Vec<Finding>,
}

impl Preview {
    /// kafka-node would wait instead of failing for some findings, but the node would be down meanwhile.
    pub(crate) fn can_start(&self) -> bool {
        self.findings.iter().all(|finding| finding.weight < Weight::Wait && !finding.is_risky)
    }
}

/// Finds the old services, and the state of kafka-node.
pub(crate) fn facts(config: &Config) -> Result<Facts, String> {
    let root = HostRoot::machine();
    let user = service_user(&surroundings::unit(&root))
        .ok_or_else(|| format!("{UNIT} does not exist or has no User=: install the kafka-node package first"))?;
    let unchanged = |error| format!("nothing was changed: {error}");
    let mut systemd = SystemPrograms(CLUSTER_TIMEOUT);
    let mut recorded = read_record(&config.paths.state_dir).map_err(unchanged)?;
    let mut running = old_services(config, &root, &mut systemd, &user).map_err(unchanged)?;
    add_ties(&root, &mut systemd, &mut Vec::from_iter(recorded.iter_mut().chain(&mut running))).map_err(unchanged)?;
    let supervised = ask::status(&config.paths.runtime_dir).is_ok_and(|report| report.node.state != "stopping");
    let units = recorded.iter().filter_map(OldService::unit);
    let disabled = units.filter(|unit| is_enabled(&mut systemd, unit) == Ok(false)).map(str::to_owned).collect();
    let idle = obstacles::enabled_and_stopped(config, &root, &mut systemd);
    Ok(Facts { recorded, running, disabled, idle, supervised, user })
}

/// What remains of a [`preview`] when the old services have stopped. It is too late to refuse.
pub(crate) fn late_warnings(facts: &Facts) -> Vec<Finding> {
    Vec::from_iter(obstacles::bound_units(&facts.recorded).into_iter().map(|it| Finding { weight: Weight::Warn, ..it }))
}

/// What the takeover could not undo, or with `back` its way back, in sentences.
pub(crate) fn irreversible(config: &Config, facts: &Facts, back: bool) -> Vec<String> {
    let plan = if back { plan_here(config.clone()).ok() } else { None };
    let release = plan.as_ref().and_then(|plan| plan.facts.kafka.kafka.as_deref()).unwrap_or_default();
    let running = reported_settings(config.clone());
    let of_service = |OldService { jvm, .. }: &OldService| {
        // An old service without its file does not start.
        let old = match std::fs::read(&jvm.properties) {
            Ok(text) => effective(jvm, &text),
            Err(_) if back => return None,
            Err(_) => running.as_ref()?.file.clone(),
        };
        let spec = plan.as_ref().and_then(|plan| plan.service(jvm.role));
        let rendered = spec.map(|spec| properties(spec).into_iter().collect());
        let mut harms = if back { of_way_back(jvm.role, &old, config, rendered.as_ref()) } else { Vec::new() };
        harms.extend(match jvm.role {
            Role::Kafka if back => forgotten(&old, running.as_ref(), release, config),
            Role::Kafka => of_takeover(&old, running.as_ref(), config),
            Role::Controller | Role::ZooKeeper => Vec::new(),
        });
        let file = if back { jvm.properties.display().to_string() } else { "kafka-node's configuration".to_owned() };
        Some(Vec::from_iter(harms.iter().map(|harm| format!("with {file}, {harm}"))))
    };
    let services = if back { &facts.recorded } else { &facts.running };
    services.iter().filter_map(of_service).flatten().collect()
}

/// The consumer groups that run, if kafka-node will create topics beside them. What cannot be read is left out. Blocks.
pub fn readers(config: &Config) -> Readers {
    if !config.uses_controllers() {
        return Readers::default();
    }
    let config = config.clone();
    block_on(Deadline::after(CLUSTER_TIMEOUT * 2), async move || running_readers(&config).await).unwrap_or_default()
}

/// The settings of this node's broker, if it responds. Blocks.
fn reported_settings(config: Config) -> Option<Levels> {
    let node = config.this_node();
    let id = node.roles.kafka.then_some(node.broker)?;
    let ask = async move || {
        let (any, metadata) = quickest_metadata(&config, Some(&[]), Deadline::after(REQUEST_TIMEOUT)).await.ok()?;
        let mut own = any.connector().client(metadata.brokers.get(&id)?.clone());
        own.settings(&[Resource::Broker(id)], &[], REQUEST_TIMEOUT).await.ok()?.pop()
    };
    block_on(Deadline::after(REQUEST_TIMEOUT * 2), ask)?
}

/// The groups of a JVM that runs, the primary one first.
fn groups_of(jvm: &Jvm) -> Vec<String> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", jvm.pid)).unwrap_or_default();
    let others = status.lines().find_map(|line| line.strip_prefix("Groups:")).unwrap_or_default();
    let others = others.split_whitespace().filter_map(|id| id.parse().ok());
    [jvm.gid].into_iter().chain(others).map(group_name).collect()
}

/// Compares the running services with kafka-node's plan, and checks whether kafka-node could start in their place.
pub(crate) fn preview(config: &Config, Facts { running, user, .. }: &Facts) -> Preview {
    let (mut findings, plan) = examine(config.clone(), &access(), None);
    let account = Account::of(user, &surroundings::unit(&HostRoot::machine()));
    let mut changed = Vec::new();
    if let Some(plan) = plan {
        let mut systemd = SystemPrograms(CLUSTER_TIMEOUT);
        let limit = systemd.run(&["systemctl", "show", "--property=LimitNOFILE", UNIT]);
        let limit = limit.map(|answer| answer.out.trim().replace("LimitNOFILE=", "")).unwrap_or_default();
        let replaced = Vec::from_iter(running.iter().filter_map(OldService::unit));
        let resolve = |path: &Path| std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        for service @ OldService { jvm, .. } in running {
            let Some(spec) = plan.service(jvm.role) else { continue };
            let properties = std::fs::read(&jvm.properties).unwrap_or_default();
            let mut lines = changes(spec, &NewProcess { user, open_files: &limit }, (jvm, properties), &resolve);
            lines.extend(group_changes(&groups_of(jvm), &account.groups));
            let around = crate::takeover::surroundings::of(Path::new("/"), jvm, &replaced);
            let readers = config.log4j(jvm.role).map(|_| (READERS.0.to_owned(), READERS.1.to_owned()));
            lines.extend(
                around.differences(jvm).into_iter().chain(readers).map(|(what, why)| format!("{what}\n      {why}")),
            );
            findings.extend(obstacles::vanishing_files(config, service, &around));
            findings.extend(obstacles::boot_scripts(&around));
            changed.push((jvm.clone(), lines));
        }
        findings.extend(obstacles::bound_units(running));
        findings.extend(obstacles::idle_units(config, running, &mut systemd));
        findings.extend(obstacles::closed_logs(&plan, running, user));
        findings.extend(preflight::examine(&plan, Occasion::Takeover, &Examiner::outside(ask_directly)));
    }
    // Root has read them.
    let is_closed = |path: &&str| account.cannot_read(Path::new(path));
    findings.extend(config.origin.paths().filter(|path| path.starts_with('/')).filter(is_closed).map(|path| {
        let remedy = format!("chgrp kafka {path} && chmod g+r {path}; the same for its directory, with g+rx");
        Finding::new(Weight::Refuse, "configuration", format!("user {user} cannot read {path}"), remedy)
    }));
    // The group of the old user may be the only one that can read a keytab.
    if findings.iter().all(|finding| finding.code != "keytab-unreadable") {
        findings.extend(keytabs(config).iter().filter_map(|keytab| {
            let path = keytab.path.to_str().filter(is_closed)?;
            let remedy = format!("setfacl -m u:{user}:r {path}; the same for its directory, with rx");
            let weight = if keytab.is_needed { Weight::Refuse } else { Weight::Warn };
            Some(Finding::new(
                weight,
                "keytab-unreadable",
                format!("user {user} cannot read the keytab {path}"),
                remedy,
            ))
        }));
    }
    let is_own_port = |finding: &Finding| running.iter().any(|service| finding.port_holder == Some(service.jvm.pid));
    // The old services use the ports, the memory and the data until they stop.
    findings.retain(|it| !is_own_port(it) && !["directory-owner", "memory-busy"].contains(&it.code));
    findings.retain(|it| it.weight >= Weight::Warn);
    Preview { changes: changed, findings: sorted(findings) }
}
