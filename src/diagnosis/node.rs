//! Collects the facts of this machine and of the cluster, and returns the findings about this node's next start, for
//! `kafka-node check` and `takeover`.
//!
//! All queries run at the same time and have a timeout, so that an unreachable node, name server or disk delays the
//! report only by a few seconds.
//!
//! Effects: the clock; queries to the cluster; Java, which checks its options and the properties.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::time::Duration;

use crate::checks::surroundings::{self, HostAccess};
use crate::checks::{
    Finding, Guard, LOOPBACK_CODE, ListedTopic, Survey, Weight, failed_directories, judge_features, judge_release,
    judge_survey, native_libraries, service_user, sorted, start_facts, stray_partitions,
};
use crate::client::connection::connector::Connector;
use crate::client::kafka::inter_broker::ask_others;
use crate::client::kafka::quorum;
use crate::client::kafka::rights::DeniedRights;
use crate::client::zookeeper::acls;
use crate::cluster::documents::presence::differing_clocks;
use crate::cluster::preconditions::questions::ask_directly;
use crate::cluster::preconditions::{empty_member, removed_directories};
use crate::cluster::safety::snapshot::min_insync;
use crate::cluster::store::last_known::LastPresences;
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::jvm::{deleting_edit, started};
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;
use crate::machine::host::{self, HostError, HostRoot, as_root};
use crate::machine::java;
use crate::machine::programs::SystemPrograms;
use crate::membership::had_replicas;
use crate::membership::voters::in_metadata_log;
use crate::model::{Code, NodeName, Role, Shortage, Version, WaitReason};
use crate::plan::inter_broker::BrokerProtocol;
use crate::plan::{self, Java, KafkaInstall, Plan};
use crate::preflight::{self, Examiner, Occasion};
use crate::recover::{self, held_topics};
use crate::report::ask;
use crate::report::status::{StatusReport, jvms};
use crate::start_guard::guard;
use crate::start_guard::patience::IN_FORECAST;
use crate::start_guard::survey::{Site, inquire_directly};

use super::stall::{self, Scope};
use super::{authority, certificates, overrides, racks, readers, secrets};

/// Timeout of all queries.
const LIMIT: Duration = Duration::from_millis(3500);
/// Timeout of a system program.
const PROGRAM_LIMIT: Duration = Duration::from_millis(3000);
/// Timeout for all brokers together, and for one of them including the connection.
const ALL_BROKERS_LIMIT: Duration = Duration::from_millis(2500);
const BROKER_LIMIT: Duration = Duration::from_millis(800);
/// The code of the findings about missing rights.
const RIGHTS_CODE: &str = "authorizer-rights";
/// The code for a clock that differs from those of the other nodes.
const CLOCK_CODE: &str = "clock-differs";

/// All findings, the most severe first. Blocks for some seconds.
pub(crate) fn findings(config: Config) -> Vec<Finding> {
    // If the node runs, its own JVMs use the ports, which is no finding.
    let running = ask::status(&config.paths.runtime_dir).ok();
    let for_thread = config.clone();
    let strays = spawn(move || Vec::from_iter(stray_partitions(&for_thread, Deadline::after(LIMIT))));
    let state_dir = config.paths.state_dir.clone();
    let lowered = spawn(move || Vec::from_iter(recover::min_insync::finding(&state_dir)));
    let address = running.as_ref().and_then(|_| super::addresses::gone(&config));
    let restarts = running.as_ref().map(|report| restart_findings(report, &config)).unwrap_or_default();
    let kept = Vec::from_iter(deleting_edit(&config).into_iter().chain(config.open_controller().map(as_finding)));
    let (mut findings, plan) = examine(config, &access(), running.as_ref());
    findings.extend(address);
    findings.extend(kept);
    // What the guards would say at a start. A slow node may use up their patience, and the last requests follow that.
    let forecast = Deadline::after(IN_FORECAST + LIMIT * 2);
    let losses = plan.clone().map(|plan| spawn(move || member_findings(&plan)));
    // A broker that runs has what the cluster expects of it, or is getting it.
    let runs_broker = running.as_ref().is_some_and(|report| jvms(report).iter().any(|(role, _)| *role == Role::Kafka));
    let has_broker = |plan: &Plan| plan.config.this_node().roles.kafka && !runs_broker;
    let broker = plan.clone().filter(has_broker).map(|plan| spawn(move || Vec::from_iter(broker_finding(&plan))));
    let voters = plan.clone().map(|plan| spawn(move || voter_findings(&plan)));
    // A read may create the topic of the presences, which a running supervisor does anyway.
    let clocks = plan.clone().filter(|_| running.is_some()).map(|plan| spawn(move || clock_findings(plan.config)));
    let on_hold = plan.clone().map(|plan| spawn(move || retention_findings(plan.config)));
    let znodes = plan.clone().map(|plan| spawn(move || Vec::from_iter(znode_finding(plan.config))));
    let readers = plan.clone().map(|plan| spawn(move || reader_findings(plan.config)));
    let stuck = plan.clone().map(|plan| spawn(move || stall::find_blocking(&plan.config, Scope::All)));
    let examined = |plan: Plan| preflight::examine(&plan, Occasion::Check, &Examiner::outside(ask_directly));
    let judged = plan.map(examined).unwrap_or_default();
    // A proof replaces the warning about the same address.
    findings.retain(|it| it.code != LOOPBACK_CODE || judged.iter().all(|proof| proof.code != LOOPBACK_CODE));
    findings.splice(..0, judged);
    let forecast = forecast.max(Deadline::after(LIMIT * 2));
    let guards = [losses, broker].into_iter().flatten();
    let mut losses = Vec::from_iter(guards.flat_map(|found| found.wait(forecast).unwrap_or_else(unfinished_forecast)));
    // A moved log that the checks before a start have found holds the controller back, whatever the other ones do.
    let is_moved = |it: &Finding| it.guard() == Some(Guard::MetadataElsewhere);
    losses.retain(|it| !is_moved(it) || !findings.iter().any(is_moved));
    findings.extend(losses);
    let deadline = Deadline::after(LIMIT);
    let others = [voters, clocks, on_hold, znodes, readers, Some(strays), Some(lowered)];
    findings.extend(others.into_iter().filter_map(|found| found?.wait(deadline)).flatten());
    // A cause that this command has found too is said once.
    if findings.iter().all(|finding| finding.weight != Weight::Refuse) {
        findings.extend(restarts);
    }
    findings.extend(stuck.and_then(|found| found.wait(Deadline::after(stall::LIMIT))).unwrap_or_default());
    sorted(findings)
}

fn unfinished_forecast() -> Vec<Finding> {
    let text = "cannot determine whether a start would wait to protect data: a disk or another node is too slow";
    vec![Finding::new(Weight::Note, "not-known", text, "")]
}

/// The warning if the files have an edit that deletes records and is not in effect yet. Blocks.
pub(crate) fn deleting_edit(config: &Config) -> Option<Finding> {
    deleting_edit::warning(config).map(as_finding)
}

fn as_finding(Shortage { code, text, remedy }: Shortage) -> Finding {
    let code = Code::NAMED.iter().find(|it| **it == code).map_or("", Code::as_str);
    Finding::new(Weight::Warn, code, text, remedy)
}

/// Why the supervisor that runs cannot start a JVM, although a new supervisor could: it has planned another release, or
/// read another secret. That does not forbid an edit, whose reload makes a new plan.
fn restart_findings(report: &StatusReport, config: &Config) -> Vec<Finding> {
    let weight = if report.node.config == config.fingerprint { Weight::Refuse } else { Weight::Warn };
    let held = report.waiting_for.iter().filter(|it| it.code == Code::ProgramsGone);
    let warned = report.shortages.iter().filter(|it| it.code == Code::RestartFails);
    let held = held.map(|it| Finding::new(weight, Guard::ProgramsGone.code(), &it.text, ""));
    held.chain(warned.map(|it| Finding::new(weight, Code::RestartFails.as_str(), &it.text, &it.remedy))).collect()
}

/// The warning about a secured cluster whose znodes are not all protected.
fn znode_finding(config: Config) -> Option<Finding> {
    let path =
        block_on(Deadline::after(LIMIT), async move || acls::open_znode(&config, ALL_BROKERS_LIMIT).await)?.ok()??;
    let text =
        format!("the znode {path} is open: anybody who reaches ZooKeeper can change the cluster, or read its secrets");
    Some(Finding::new(Weight::Warn, "znodes-open", text, "run kafka-node apply"))
}

/// The warnings about consumer groups that read kafka-node's own topics.
fn reader_findings(config: Config) -> Vec<Finding> {
    block_on(Deadline::after(LIMIT), async move || readers::findings(&config, ALL_BROKERS_LIMIT).await)
        .unwrap_or_default()
}

/// The findings about properties that a dynamic setting overrides; none if the cluster is down.
fn override_findings(config: Config) -> Vec<Finding> {
    let read = async move || overrides::read(&config, &config, ALL_BROKERS_LIMIT).await;
    let overridden = block_on(Deadline::after(LIMIT), read).filter(|it| !it.is_down);
    overridden.as_ref().map(overrides::findings).unwrap_or_default()
}

/// The warnings about topics that keep all records since a recovery.
fn retention_findings(config: Config) -> Vec<Finding> {
    let read =
        async move || held_topics::read(&config, Deadline::after(ALL_BROKERS_LIMIT)).await.map(|reading| reading.held);
    block_on(Deadline::after(LIMIT), read)
        .and_then(Result::ok)
        .map_or_else(Vec::new, |topics| held_topics::findings(&topics))
}

/// The warnings about nodes whose clocks differ.
fn clock_findings(config: Config) -> Vec<Finding> {
    let remedy =
        "correct it, and check the time service there: a broker whose clock is ahead deletes records too early";
    let clocks = differing_clocks(presences(config, LIMIT).unwrap_or_default().parsed().iter());
    clocks.into_iter().map(|text| Finding::new(Weight::Warn, CLOCK_CODE, text, remedy)).collect()
}

pub(crate) fn others_unknown(reason: &str) -> Finding {
    let text = format!("the state of the other nodes is unknown: {reason}");
    Finding::new(Weight::Note, "not-known", text, "run kafka-node why on each node")
}

/// What the nodes publish; nothing for a single node. Blocks for up to `limit`.
pub(crate) fn presences(config: Config, limit: Duration) -> Result<LastPresences, String> {
    if config.nodes.len() < 2 {
        return Ok(LastPresences::default());
    }
    let read = async move || {
        let store = Store::of(&config);
        let online = store.stale_read(&[], REQUEST_TIMEOUT).await.presences;
        store.close_quickly().await;
        online.map_err(|error| error.to_string())
    };
    block_on(Deadline::after(limit), read).unwrap_or_else(|| Err("the cluster did not respond in time".to_owned()))
}

/// The warnings about a KRaft quorum: there are several, or this node's voters may form none.
fn voter_findings(plan: &Plan) -> Vec<Finding> {
    let Some(config) = plan.config.with_controllers().cloned() else { return Vec::new() };
    let mut reasons =
        if config.this_node().roles.controller { in_metadata_log::obstacles(&config) } else { Vec::new() };
    reasons.extend(block_on(Deadline::after(LIMIT), async move || quorum::separate(&config, LIMIT).await).flatten());
    reasons.iter().map(|reason| Finding::new(Weight::Warn, reason.code(), reason.to_string(), "")).collect()
}

/// The findings about a quorum member whose start could lose metadata.
fn member_findings(plan: &Plan) -> Vec<Finding> {
    let last = started::last_log_dirs(&plan.config);
    let kept = removed_directories::with_kept(plan, &last);
    let next = kept.as_ref().unwrap_or(plan);
    let members = plan.services.iter().flat_map(|service| service.roles.iter());
    members.filter_map(|role| empty_member::finding(next, role, inquire_directly)).collect()
}

/// The finding if the broker lacks records or has newer metadata, and would wait for that.
fn broker_finding(plan: &Plan) -> Option<Finding> {
    let last = started::last_log_dirs(&plan.config);
    let kept = removed_directories::with_kept(plan, &last);
    let plan = kept.as_ref().unwrap_or(plan);
    let failed = failed_directories(plan, &start_facts::directories(&plan.config, Role::Kafka, |_| true));
    let failed: Vec<_> = failed.into_iter().map(|(path, _)| path).collect();
    let site = Site::of(plan, &failed, had_replicas::directories(&plan.config.paths.state_dir, &last));
    guard::finding(&plan.config, &site, inquire_directly)
}

pub(crate) fn access() -> HostAccess {
    HostAccess { root: HostRoot::machine(), as_root: as_root(), programs: || Box::new(SystemPrograms(PROGRAM_LIMIT)) }
}

/// All findings that need no JVM; and the plan, if Java and Kafka were found.
pub fn examine(config: Config, access: &HostAccess, running: Option<&StatusReport>) -> (Vec<Finding>, Option<Plan>) {
    let mut findings = Vec::new();
    if let Some(report) = running {
        let pid = report.node.supervisor_pid;
        let text =
            format!("kafka-node already runs this node (pid {pid}); this check applies to the next start of the node");
        findings.push(Finding::new(Weight::Note, "running-already", text, ""));
    }
    let facts = host::facts(&config, &access.root);
    let usable = facts.is_ok();
    let facts = facts.or_else(|error| {
        let java_error = match error {
            HostError::Home(..) => java::find(&config, &access.root, None).err().map(HostError::Java),
            HostError::Memory { .. } | HostError::Java(_) => None,
        };
        findings.extend([error].iter().chain(&java_error).map(preflight::without_plan));
        // Without Java or Kafka nothing can start, but continue with the other checks to report all problems at once.
        let java = Java { home: "/".into(), version: "11".into(), major: 11, found: String::new() };
        host::facts_with(&access.root, java, KafkaInstall::default())
    });
    // Without Java, the warnings of the plan would be about a placeholder.
    let mut warnings = config.warnings.clone();
    let plan = facts.ok().map(|mut facts| {
        // Root runs the check for the user that runs the service.
        if access.as_root
            && let Some(user) = service_user(&surroundings::unit_of(&access.root, &config))
        {
            facts.user = user;
        }
        plan::make(config, facts)
    });
    if let Some(plan) = &plan {
        let config = plan.config.clone();
        let others = spawn(move || other_brokers(&config));
        let config = plan.config.clone();
        let certificates = spawn(move || certificates::findings(&config, ALL_BROKERS_LIMIT));
        let (config, user) = (plan.config.clone(), plan.facts.user.clone());
        let secrets = spawn(move || secrets::findings(&config, &user));
        let config = plan.config.clone();
        let authority = spawn(move || authority::finding(&config));
        let for_thread = plan.clone();
        let libraries = spawn(move || native_libraries(&for_thread));
        let config = plan.config.clone();
        let overridden = spawn(move || override_findings(config));
        let (machine_facts, features, one_rack, denied) = collect_facts(&plan.config, access, running.is_some());
        findings.extend(
            judge_survey(plan, &machine_facts).into_iter().filter(|finding| !is_about_our_jvm(finding, running)),
        );
        if let Some(denied) = denied {
            // This is more precise than what follows from the configuration.
            findings.retain(|finding| finding.code != RIGHTS_CODE);
            findings.push(Finding::new(Weight::Advise, RIGHTS_CODE, denied.text(), denied.remedy()));
        }
        findings.extend(surroundings::closed_configuration(&plan.config, &plan.facts.user));
        findings.extend(surroundings::closed_programs(plan));
        findings.extend(judge_features(plan, &features));
        findings.extend(one_rack);
        findings.extend(overridden.wait(Deadline::after(LIMIT)).unwrap_or_default());
        findings.extend(certificates.wait(Deadline::after(ALL_BROKERS_LIMIT)).unwrap_or_default());
        findings.extend(secrets.wait(Deadline::after(ALL_BROKERS_LIMIT)).unwrap_or_default());
        findings.extend(authority.wait(Deadline::after(ALL_BROKERS_LIMIT)).flatten());
        findings.extend(libraries.wait(Deadline::after(ALL_BROKERS_LIMIT)).unwrap_or_default());
        findings.extend(judge_release(plan, &others.wait(Deadline::after(ALL_BROKERS_LIMIT)).unwrap_or_default()));
        if usable {
            findings.extend(java_for_next_release(plan, &access.root));
            warnings.clone_from(&plan.warnings);
        }
    }
    findings.extend(warnings.iter().map(Finding::from));
    (sorted(findings), plan.filter(|_| usable))
}

/// The finding if a newer release of Kafka is unpacked, but no Java of this machine can run it.
fn java_for_next_release(plan: &Plan, root: &HostRoot) -> Option<Finding> {
    let current = Version::of(plan.facts.kafka.kafka.as_deref()?);
    let next = host::releases(&plan.config)
        .into_iter()
        .max_by_key(|it| Version::of(it))
        .filter(|it| Version::of(it) > current)?;
    let remedy = java::find(&plan.config, root, Some(&next)).err()?;
    let text =
        format!("Kafka {next} is unpacked, but this node's Java cannot run it; change Java before you upgrade Kafka");
    Some(Finding::new(Weight::Advise, "java-for-upgrade", text, remedy))
}

/// The feature levels of a KRaft cluster; empty with ZooKeeper, or if no broker responds.
type Features = BTreeMap<String, i16>;

/// What a running cluster reports.
struct ClusterFacts {
    topics: (Vec<ListedTopic>, usize),
    features: Features,
    one_rack: Option<Finding>,
    denied: Option<DeniedRights>,
}

/// Collects the facts of machine and cluster at the same time.
fn collect_facts(
    config: &Config,
    access: &HostAccess,
    running: bool,
) -> (Survey, Features, Option<Finding>, Option<DeniedRights>) {
    let deadline = Deadline::after(LIMIT);
    let thread_config = config.clone();
    let cluster = spawn(move || cluster(&thread_config));
    let machine_facts = surroundings::examine(access, config, deadline);
    match cluster.wait(deadline).flatten() {
        Some(ClusterFacts { topics, features, one_rack, denied }) => {
            (Survey { topics: Some(topics), running, ..machine_facts }, features, one_rack, denied)
        }
        None => (Survey { topics: None, running, ..machine_facts }, Features::new(), None, None),
    }
}

/// Queries this node's own broker first; `None` if no broker responds.
fn cluster(config: &Config) -> Option<ClusterFacts> {
    let this_node = &config.this_node().name;
    let mut nodes: Vec<_> =
        config.nodes.iter().filter_map(|node| Some((&node.name, node.client_listener()?))).collect();
    nodes.sort_by_key(|(name, _)| *name != this_node);
    let connector = Connector::of(config);
    // In a large cluster only some settings arrive in time. The other facts must not be lost for that.
    let settings_until = Deadline::after(ALL_BROKERS_LIMIT - BROKER_LIMIT / 2);
    let first_answer = async {
        for (_, listener) in nodes {
            let mut broker = connector.client(listener.advertised.to_string());
            if let Ok(metadata) = broker.metadata(None, BROKER_LIMIT).await {
                let features = match config.cluster_id() {
                    Some(_) => broker.features(BROKER_LIMIT).await.unwrap_or_default(),
                    None => Features::new(),
                };
                let denied = broker.denied_rights(BROKER_LIMIT).await.ok().flatten();
                let one_rack = racks::finding(config, &metadata);
                let minimums = min_insync(&broker, &metadata, settings_until).await;
                let listed = metadata.topics.into_iter().filter_map(|(name, topic)| {
                    let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).min()?;
                    let min_insync = minimums.get(&name).and_then(|number| number.as_ref().ok()).copied();
                    Some(ListedTopic { name, internal: topic.internal, replicas, min_insync })
                });
                let topics = (listed.collect(), metadata.brokers.len());
                return Some(ClusterFacts { topics, features, one_rack, denied });
            }
        }
        None
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let answer = runtime.block_on(async { tokio::time::timeout(ALL_BROKERS_LIMIT, first_answer).await.ok().flatten() });
    // Do not wait for a thread that hangs in a DNS lookup.
    runtime.shutdown_background();
    answer
}

/// The releases of the brokers on the other nodes. Empty in a KRaft cluster, where no setting depends on them.
pub(crate) fn other_brokers(config: &Config) -> Vec<(NodeName, Option<BrokerProtocol>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let Some(runtime) = runtime.ok().filter(|_| config.uses_zookeeper()) else { return Vec::new() };
    let releases = runtime.block_on(ask_others(config, BROKER_LIMIT));
    runtime.shutdown_background();
    releases
}

/// Whether the finding is about a JVM that the running kafka-node has started, or about a port on which it listens in
/// the place of a quorum member without data.
fn is_about_our_jvm(finding: &Finding, running: Option<&StatusReport>) -> bool {
    match (finding.wait(), running) {
        (Some(WaitReason::EarlierRun { pid }), Some(report)) => jvms(report).iter().any(|(_, ours)| ours == pid),
        // Only root and the service's user can see which process has a socket.
        (Some(WaitReason::PortHeld { .. }), Some(report)) if finding.port_holder.is_none() => {
            jvms(report).iter().any(|(role, _)| finding.role == Some(*role))
        }
        (_, Some(report)) => {
            finding.port_holder.is_some_and(|pid| u32::try_from(pid) == Ok(report.node.supervisor_pid))
        }
        (_, None) => false,
    }
}
