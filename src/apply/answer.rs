//! Examines this node for its report to `kafka-node apply`.
//!
//! Effects: reads the configuration files and the data directories; runs Java; connects to the other nodes and to
//! the root unit.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::timeout;

use crate::checks::{DATA_LOG_DIR, DirectoryState, PeerPort, Weight, data_directories, start_facts, surroundings};
use crate::client::connection::dial::{self, NoConnection};
use crate::cluster::preconditions::questions::ask_directly;
use crate::cluster::preconditions::security_phase::with_all_ports;
use crate::config::{Config, METADATA_DIR, Running, StartedWith, has_both_roles};
use crate::jvm::pending::compare;
use crate::jvm::{RunFile, deleting_edit, find_process, started};
use crate::machine::background::spawn_blocking;
use crate::machine::host::{HostRoot, facts};
use crate::machine::node_config::load_in_phase;
use crate::machine::node_release::release_of;
use crate::machine::programs::SystemPrograms;
use crate::membership::ensemble::server_data;
use crate::membership::had_replicas;
use crate::model::ObjectionCode::{FilesInvalid, MetadataDirectoryRemoved, NodeNotExamined, NodeUnresolved};
use crate::model::Role;
use crate::plan::Plan;
use crate::plan::diff::{Difference, OPTION};
use crate::plan::properties::parse;
use crate::preflight::{self, Examiner, Occasion, Summary, plan_here};
use crate::workflow::setup::RootUnit;

use super::planning::disks::note_on_new_directory;
use super::report::{NodeReport, Restart};
use super::unchecked;

/// The time limit for a port of another node, and for a program of the system. It allows for one lost packet.
const LIMIT: Duration = Duration::from_secs(3);
/// The answers of all nodes share one document, so each restart has few reasons of at most this many bytes.
const REASONS: usize = 3;
const REASON_LENGTH: usize = 120;

/// What a node finds without the network.
struct Local {
    report: NodeReport,
    /// The configuration of the files, if they are valid.
    files: Option<Config>,
    /// A new directory is on a disk that is not mounted.
    lacks_a_disk: bool,
}

/// Compares the files with what runs. `loaded` is the configuration of the supervisor.
pub async fn examine(loaded: &Config) -> NodeReport {
    let running = loaded.as_running(&loaded.origin.running);
    let own = loaded.clone();
    let local = spawn_blocking(move || examine_machine(&own)).await.unwrap_or_else(|error| {
        let mut report = NodeReport { node: loaded.this_node().name.to_string(), ..NodeReport::default() };
        let text = format!("cannot examine this node (a bug in kafka-node; report it): {error}");
        report.add_problem(NodeNotExamined.because(text));
        Local { report, files: None, lacks_a_disk: false }
    });
    let Local { mut report, files, lacks_a_disk } = local;
    if let Some(config) = files {
        let unit = RootUnit { running: &running, files: &config };
        (report.setup, ()) = tokio::join!(unit.list(None), try_ports(&mut report, &config));
        // The unit does not know the mount points of earlier starts.
        report.setup.provides_files &= !lacks_a_disk;
        report.notes.extend(report.limits_for_moving_clients().filter(|_| config.security.enabled));
    }
    report
}

/// Blocks.
fn examine_machine(loaded: &Config) -> Local {
    let running = started::running(loaded);
    let mut report = of_running(loaded, &running);
    let config = load_in_phase(&loaded.origin.source());
    report.needs_reload = !config.as_ref().is_ok_and(|config| config.origin.has_same_content(&loaded.origin));
    let mut lacks_a_disk = false;
    match &config {
        Ok(config) => {
            report.fingerprint.clone_from(&config.fingerprint);
            let new = config.nodes.iter().filter(|node| loaded.nodes.iter().all(|known| known.name != node.name));
            report.new_nodes = new.map(|node| node.name.to_string()).collect();
            examine_data(&mut report, config);
            let old = loaded.as_running(&running);
            lacks_a_disk = examine_new_directories(&mut report, &old, config);
            examine_removed_directories(&mut report, &old, config, &running);
            examine_disks(&mut report, &old, config);
            examine_jvms(&mut report, loaded, config);
            super::securing::node::examine(&mut report, config, &running);
        }
        Err(error) => report.add_problem(FilesInvalid.because(error.one_line())),
    }
    Local { report, files: config.ok().map(|config| with_all_ports(&config)), lacks_a_disk }
}

/// What runs, without a look at the files. Blocks.
pub fn of_running(loaded: &Config, running: &Running) -> NodeReport {
    let (node, state_dir) = (loaded.this_node(), &loaded.paths.state_dir);
    let installed = facts(loaded, &HostRoot::machine()).map(|facts| facts.kafka).unwrap_or_default();
    let mut records = RunFile::read(state_dir).unwrap_or_default().runs;
    records.sort_by_key(|record| record.role);
    let release = records.iter().rev().find_map(|record| release_of(find_process(state_dir, record).ok()??.pid));
    let is_combined = running.jvm(Role::Kafka).is_some_and(is_combined);
    let runs = |role: &Role| running.jvm(*role).is_some() || (*role == Role::Controller && is_combined);
    let id = |role| match running.jvm(role).or(running.jvm(Role::Kafka))? {
        // The supervisor may have reloaded since the start, but the file is never changed.
        server if role == Role::ZooKeeper => stored_id(&loaded.as_running(running), server.role),
        jvm => kafka_id(&jvm.properties),
    };
    let ids: BTreeMap<Role, i32> = Role::ALL.into_iter().filter(runs).filter_map(|it| Some((it, id(it)?))).collect();
    let lines = running.jvm(Role::ZooKeeper).into_iter().flat_map(|server| &server.properties);
    NodeReport {
        node: node.name.to_string(),
        runs: Role::ALL.into_iter().filter(runs).collect(),
        ids,
        had_replicas: Some(had_replicas::is_marked(state_dir)),
        retention: deleting_edit::last_values(loaded, running.jvm(Role::Kafka)),
        server_lines: lines.filter_map(|(key, it)| Some((key.strip_prefix("server.")?.into(), it.clone()))).collect(),
        kafka: release.or(installed.kafka).unwrap_or_default(),
        zookeeper: installed.zookeeper.filter(|_| loaded.uses_zookeeper()).unwrap_or_default(),
        servers: running.jvm(Role::ZooKeeper).map(|server| servers(server, node.my_id.0)).unwrap_or_default(),
        ..NodeReport::default()
    }
}

/// Reads the data with which the JVMs that are down would start.
fn examine_data(report: &mut NodeReport, files: &Config) {
    let node = files.this_node();
    let down = node.jvms().filter(|role| !report.runs.contains(role));
    report.ids.extend(down.filter_map(|role| Some((role, stored_id(files, role)?))));
    report.server_data = node.roles.zookeeper.then(|| server_data(files)).flatten();
    if let Some(problem) = NodeReport::wrong_id(&report.ids, node) {
        report.add_problem(problem);
    }
}

/// `old` is the configuration as the JVMs run with it. Only new directories count: a broker may run without one
/// whose disk has failed. Returns whether one of them is on a disk that is not mounted.
fn examine_new_directories(report: &mut NodeReport, old: &Config, new: &Config) -> bool {
    let mut lacks_a_disk = false;
    let used: Vec<PathBuf> = report.runs.iter().flat_map(|role| data_directories(old, *role)).map(|it| it.1).collect();
    for role in new.this_node().jvms() {
        let found = start_facts::directories(new, role, |path| !used.iter().any(|used| used == path));
        // ZooKeeper creates its `dataLogDir`.
        for found in found.into_iter().filter(|it| it.key != DATA_LOG_DIR) {
            let what = match (&found.unmounted, &found.state) {
                (Some(mount), _) => format!("is on {mount}, which is not mounted"),
                (None, DirectoryState::Usable) => continue,
                (None, DirectoryState::Missing | DirectoryState::Dangling(_)) => "does not exist".to_owned(),
                (None, _) => "cannot be read and written by the service".to_owned(),
            };
            lacks_a_disk |= found.unmounted.is_some();
            report.needs_setup.push(format!("{} {} {what}", found.key, found.path.display()));
        }
    }
    let forbidden = surroundings::forbidden(&HostRoot::machine(), new, &mut SystemPrograms(LIMIT));
    report.needs_setup.extend(forbidden.into_iter().filter(|it| it.weight == Weight::Refuse).map(|it| it.text));
    lacks_a_disk
}

fn examine_removed_directories(report: &mut NodeReport, old: &Config, new: &Config, running: &Running) {
    let Some(broker) = running.jvm(Role::Kafka) else { return };
    let removed = || old.kafka.log_dirs.iter().filter(|path| !new.kafka.log_dirs.contains(path));
    report.removed_directories = removed().map(|path| path.display().to_string()).collect();
    let metadata = property(broker, METADATA_DIR).map(Path::new).or(old.kafka.log_dirs.first().map(Path::new));
    if let Some(path) = removed().find(|path| is_combined(broker) && Some(path.as_path()) == metadata) {
        report.add_problem(MetadataDirectoryRemoved.because(format!(
            "{} has the metadata log of this node's controller, which cannot be moved: keep it in [kafka] log_dirs",
            path.display()
        )));
    }
}

fn examine_disks(report: &mut NodeReport, old: &Config, new: &Config) {
    if !report.runs.contains(&Role::Kafka) {
        return;
    }
    let used = &old.kafka.log_dirs;
    // Only a job needs the figures, and it needs applied files. A disk that hangs must not hold up its own removal.
    if used.len() > 1 && *used == new.kafka.log_dirs && !report.needs_reload {
        report.disks = super::disks::measure(used);
    }
    if new.kafka.log_dirs.len() > 1 && new.kafka.log_dirs.iter().any(|path| !used.contains(path)) {
        report.notes.push(note_on_new_directory(&report.kafka));
    }
}

/// Finds the restarts, and the reasons against them or against a reload.
fn examine_jvms(report: &mut NodeReport, loaded: &Config, files: &Config) {
    let plan = match plan_here(files.at_end_of_change()) {
        Ok(plan) => plan,
        Err(finding) => {
            report.add_problem(finding.objection());
            return;
        }
    };
    let node = files.this_node();
    let examiner = Examiner {
        has_new_role: node.roles.iter().any(|role| !loaded.this_node().roles.has(role)),
        ..Examiner::in_service(ask_directly, vec![loaded.paths.state_dir.clone()])
    };
    let occasion = if node.leaves { Occasion::Leave } else { Occasion::Apply };
    let mut findings = preflight::examine(&plan, occasion, &examiner);
    // The summary is cut off, and the command decides by these.
    findings.sort_by_key(|finding| finding.code != unchecked::CODE);
    let Summary { refusals, warnings } = Summary::of(&findings);
    if refusals.is_empty() {
        report.notes.extend(warnings);
    }
    refusals.into_iter().for_each(|refusal| report.add_problem(refusal));

    // Without its secrets every JVM would seem changed.
    if files.require_secrets().is_err() {
        return;
    }
    let found = compare(&plan).map_err(|error| report.add_problem(NodeNotExamined.because(error))).unwrap_or_default();
    report.restarts = found.restarts().into_iter().map(|it| restart(it, &found.differences)).collect();
    for restart in &mut report.restarts {
        restart.reasons.splice(..0, change_of_release(&plan, restart.role));
    }
}

/// The sentence for a JVM that would restart with another release of Kafka. Its command line hides that among paths.
fn change_of_release(plan: &Plan, role: Role) -> Option<String> {
    if role == Role::ZooKeeper && plan.config.zookeeper.home.is_some() {
        return None;
    }
    let state_dir = &plan.config.paths.state_dir;
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    let mut own = runs.iter().rev().filter(|record| record.role == role);
    let from = own.find_map(|record| release_of(find_process(state_dir, record).ok()??.pid))?;
    let to = plan.service(role).and(plan.facts.kafka.kafka.as_ref())?;
    (from != *to).then(|| format!("the release changes from Kafka {from} to {to}"))
}

/// Connects to the ports that this node needs. A refused connection is fine: the JVM may not run yet.
async fn try_ports(report: &mut NodeReport, config: &Config) {
    let this = config.this_node();
    let of_servers = [config.zookeeper.peer_port, config.zookeeper.election_port];
    let attempts = config.nodes.iter().filter(|node| node.name != this.name).flat_map(|node| {
        let is_needed =
            |peer: &PeerPort| this.roles.zookeeper || !node.roles.zookeeper || !of_servers.contains(&peer.port);
        let ports: Vec<PeerPort> = surroundings::peer_ports(config, node).into_iter().filter(is_needed).collect();
        ports.into_iter().map(move |peer| {
            let address = format!("{}:{}", peer.host, peer.port);
            (node, tokio::spawn(async move { timeout(LIMIT, dial::connect(&address)).await }))
        })
    });
    for (node, attempt) in attempts.collect::<Vec<_>>() {
        match attempt.await {
            Ok(Ok(Ok(_) | Err(NoConnection::Refused))) => {}
            Ok(Ok(Err(NoConnection::Unresolvable(_)))) if !node.leaves => {
                let problem = format!("the address of {} does not resolve: add it to /etc/hosts or DNS", node.name);
                report.add_problem(NodeUnresolved.because(problem));
            }
            Ok(_) | Err(_) => report.blocked_by.push(node.name.to_string()),
        }
    }
    report.blocked_by.dedup();
}

fn property<'a>(jvm: &'a StartedWith, key: &str) -> Option<&'a str> {
    jvm.properties.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim())
}

fn kafka_id(properties: &[(String, String)]) -> Option<i32> {
    properties.iter().rfind(|(key, _)| key == "node.id" || key == "broker.id")?.1.trim().parse().ok()
}

/// The id in the first data directory of `role` that has one.
fn stored_id(config: &Config, role: Role) -> Option<i32> {
    let mut files = start_facts::directories(config, role, |_| true).into_iter().filter_map(|it| it.identity.ok()?);
    files.find_map(|bytes| match role {
        Role::ZooKeeper => String::from_utf8_lossy(&bytes).trim().parse().ok(),
        Role::Controller | Role::Kafka => kafka_id(&parse(&bytes)),
    })
}

fn is_combined(broker: &StartedWith) -> bool {
    property(broker, "process.roles").is_some_and(has_both_roles)
}

fn servers(server: &StartedWith, own: u8) -> Vec<u8> {
    let ids = server.properties.iter().filter_map(|(key, _)| key.strip_prefix("server.")?.parse().ok());
    let mut ids: Vec<u8> = ids.collect();
    ids.sort_unstable();
    if ids.is_empty() { vec![own] } else { ids }
}

fn restart(role: Role, differences: &[Difference]) -> Restart {
    let mut own: Vec<&Difference> = differences.iter().filter(|difference| difference.role == role).collect();
    // The list is cut off.
    own.sort_by_key(|difference| !Restart::DECISIVE_KEYS.contains(&difference.what.as_str()));
    let of_properties = own.iter().filter(|it| it.what != OPTION && it.what.len() <= REASON_LENGTH);
    let keys = of_properties.take(Restart::MOST_KEYS).map(|difference| difference.what.clone()).collect();
    Restart { role, reasons: reasons(own.into_iter()), keys: Some(keys) }
}

fn reasons<'a>(differences: impl Iterator<Item = &'a Difference>) -> Vec<String> {
    let short = |difference: &Difference| {
        let text = difference.to_string();
        let text = text.strip_prefix(OPTION).map_or(text.as_str(), |rest| rest.trim_start_matches([':', ' ']));
        if text.len() > REASON_LENGTH { format!("{} has changed", difference.what) } else { text.to_owned() }
    };
    let mut reasons: Vec<String> = differences.map(short).collect();
    if reasons.len() > REASONS + 1 {
        let more = reasons.drain(REASONS..).count();
        reasons.push(format!("and {more} more"));
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::diff::BOOTSTRAP;
    use crate::plan::dynamic::UpdateMode;

    #[test]
    fn reasons_are_few_and_short() {
        let difference = |what: &str, to: &str| {
            let (what, from, to) = (what.to_owned(), Some("-Xmx1g".to_owned()), Some(to.to_owned()));
            Difference { role: Role::Kafka, what, from, to, mode: UpdateMode::Restart }
        };
        let mut all = vec![difference("key", &"ä".repeat(200)); 6];
        all[0] = difference(OPTION, "-Xmx2g");
        let found = reasons(all.iter());
        assert_eq!((found.len(), found[0].as_str(), found[3].as_str()), (4, "-Xmx1g -> -Xmx2g", "and 3 more"));
        assert_eq!(found[1], "key has changed");
    }

    #[test]
    fn a_decisive_key_survives_the_limits() {
        let difference = |what: String| {
            let (from, to) = (Some("a:1".to_owned()), Some("b:1".to_owned()));
            Difference { role: Role::Kafka, what, from, to, mode: UpdateMode::Restart }
        };
        let others = (0..50).map(|number| format!("a.{number}"));
        let all: Vec<Difference> = others.chain([BOOTSTRAP.to_owned()]).map(difference).collect();
        let found = restart(Role::Kafka, &all);
        assert_eq!(found.keys.as_ref().map(Vec::len), Some(Restart::MOST_KEYS));
        assert!(found.changes(BOOTSTRAP));
        assert!(!restart(Role::Kafka, &all[..50]).changes(BOOTSTRAP));
    }
}
