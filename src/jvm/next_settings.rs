//! Judges the settings with which the JVMs of this node would start next, before `check`, a reload, a rolling restart
//! or `apply`. A start itself never asks: it must not wait for Java.
//!
//! Only what an edit changes is judged, except in `check`. So a reload for a package update starts no Java, and is not
//! refused for a setting with which a JVM already runs.
//!
//! Effects: runs Java; reads the data directories; resolves names; asks a broker or ZooKeeper; as the service's user, writes to
//! `cache_dir`, and a digest of accepted settings to `runtime_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use nix::unistd::geteuid;
use ring::digest::{SHA256, digest};

use crate::checks::preflight::{self, METADATA_LOG};
use crate::checks::settings::{self, Caused, operator_properties};
use crate::checks::{Finding, Weight, judge, missing_classes, option_findings, sorted};
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::client::zookeeper::znode;
use crate::cluster::preconditions::questions::{Answer, Ask, Question};
use crate::cluster::preconditions::removed_directories::with_kept;
use crate::config::{Config, METADATA_DIR, Running, Server};
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::background::{block_on, spawn};
use crate::machine::deadline::Deadline;
use crate::machine::host::as_root;
use crate::machine::jvm_options::{check_jvm_options, check_jvm_options_in};
use crate::machine::scratch::Scratch;
use crate::model::Role;
use crate::plan::diff::{Difference, OPTION};
use crate::plan::{self, Plan, ServiceSpec};

use super::inputs::Inputs;
use super::next_security::judge_security;
use super::pending::{Comparison, compare};
use super::rehearsal::{Verdict, property_names, rehearse};
use super::restart_check::check_credentials;
use super::{former, started};

/// Time limit for a disk, a name server or the cluster.
const QUERY_LIMIT: Duration = Duration::from_secs(3);
/// Time limit for one Java process. It needs 2 s, but more on a busy node. A node has 60 s for its answer to `apply`.
const JAVA_LIMIT: Duration = Duration::from_secs(40);
/// Parts of the names of the settings with which a JVM loads other stores or logins.
const CREDENTIALS: [&str; 5] = ["ssl.", "sasl.", "listener", "config.providers", "login"];

/// What follows the judgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// Nothing. `kafka-node check` examines the machine, the stores and the classes itself.
    Check,
    /// The JVMs keep running, but would return from a crash with the new settings.
    Reload,
    /// The JVMs whose settings have changed restart.
    Apply,
    /// All JVMs restart.
    Restart,
}

struct Change<'a> {
    plan: &'a Plan,
    occasion: Occasion,
    compared: Comparison,
    running: Running,
    /// This process has the service's user. Any other must leave no files.
    is_service: bool,
}

/// The findings about `plan`, the most severe first. A refusal forbids `occasion`. Blocks for some seconds.
pub fn judge_settings(plan: &Plan, occasion: Occasion, ask: Ask) -> Vec<Finding> {
    let is_service = fs::metadata(&plan.config.paths.runtime_dir).is_ok_and(|it| it.uid() == geteuid().as_raw());
    let (compared, running) = (compare(plan).unwrap_or_default(), started::running(&plan.config));
    let change = Change { plan, occasion, compared, running, is_service };
    let (deadline, is_check) = (Deadline::after(JAVA_LIMIT + QUERY_LIMIT), occasion == Occasion::Check);
    let roles = || plan.services.iter().map(ServiceSpec::role);
    let is_edited =
        |role| operator_properties(plan, role).iter().any(|it| is_check || change.touches(role, &[&it.key]));
    let edited: Vec<Role> = roles().filter(|role| occasion != Occasion::Reload && is_edited(*role)).collect();
    let for_names = plan.clone();
    let unknown = spawn(move || {
        // `rehearse` reports a Java that does not run.
        let Some(known) = edited.first().and_then(|_| property_names(&for_names, JAVA_LIMIT).ok()) else {
            return Vec::new();
        };
        edited.iter().flat_map(|role| settings::unknown_properties(&for_names, *role, &known)).collect()
    });
    let asked = plan.services.iter().filter(|it| is_check || change.needs_verdict(it.role())).map(|service| {
        let (plan, own, stores) = (plan.clone(), service.clone(), is_service && !is_check);
        (service.role(), spawn(move || verdict(&plan, &own, stores)))
    });
    let asked: Vec<_> = asked.collect();
    let security = (occasion != Occasion::Reload).then(|| {
        let (plan, running, loaded) = (plan.clone(), change.running.clone(), change.compared.loaded.clone());
        spawn(move || judge_security(&plan, &running, &loaded, ask))
    });
    let mut found = change.of_broker(ask);
    found.extend(change.of_quorum_data());
    found.extend(change.of_zookeeper());
    found.extend(change.of_machine());
    for (role, verdict) in asked {
        let changed: Vec<&str> = change.differences(role).map(|it| it.what.as_str()).collect();
        found.extend(match verdict.wait(deadline) {
            Some(Verdict::Accepted) => None,
            Some(Verdict::Refused(sentence)) => Some(settings::refused_setting(plan, role, &sentence, &changed)),
            Some(Verdict::Unknown(reason)) => Some(settings::unjudged(plan, role, &reason)),
            None => Some(settings::unjudged(plan, role, "Java did not exit in time")),
        });
    }
    found.extend(security.and_then(|found| found.wait(Deadline::after(QUERY_LIMIT * 2))).unwrap_or_default());
    found.extend(unknown.wait(deadline).unwrap_or_default());
    sorted(found)
}

/// The release's verdict on `service`. One reload asks twice, and `apply` up to three times, so the digest of accepted
/// settings is kept. Passwords could be guessed from it, so only the service can read it.
fn verdict(plan: &Plan, service: &ServiceSpec, stores: bool) -> Verdict {
    let arguments: Vec<&str> = service.args.iter().map(|arg| arg.text.as_str()).collect();
    let settings = (arguments, service.files.first().map(|file| &file.text), Inputs::read(plan, service));
    let digest = digest(&SHA256, &serde_json::to_vec(&settings).unwrap_or_default());
    let record = plan.config.paths.runtime_dir.join(format!("{}.accepted", service.role()));
    if fs::read(&record).is_ok_and(|accepted| accepted == digest.as_ref()) {
        return Verdict::Accepted;
    }
    let verdict = rehearse(plan, service, "", None, JAVA_LIMIT);
    if stores && verdict == Verdict::Accepted {
        let _ = write_whole(&record, digest.as_ref(), 0o600, Durability::Process); // otherwise Java is asked again
    }
    verdict
}

/// Where a JVM with these `properties` keeps the data of a quorum member; `None` for a broker without a vote.
fn quorum_data(properties: &[(String, String)]) -> Option<[PathBuf; 2]> {
    let value = |key: &str| properties.iter().rfind(|it| it.0 == key).map(|it| it.1.trim());
    let paths = match value("process.roles") {
        Some(roles) if roles.contains("controller") => {
            [value(METADATA_DIR).or(value("log.dirs")?.split(',').next())?; 2]
        }
        Some(_) => return None,
        None => [value("dataDir")?, value("dataLogDir").or(value("dataDir"))?],
    };
    Some(paths.map(PathBuf::from))
}

/// The running quorum members for which `plan` has another directory, when `resolve` is applied to both.
fn moved_members(plan: &Plan, running: &Running, resolve: fn(PathBuf) -> PathBuf) -> Vec<Role> {
    let moved = plan.services.iter().filter(|next| {
        let old = running.jvm(next.role()).and_then(|jvm| quorum_data(&jvm.properties));
        old.zip(quorum_data(&former::properties(next)))
            .is_some_and(|(old, new)| old != new && old.map(resolve) != new.map(resolve))
    });
    moved.map(ServiceSpec::role).collect()
}

async fn cluster_id(config: &Config) -> Option<Vec<u8>> {
    let session = ZooKeeperSession::of(config);
    let id =
        session.ask(QUERY_LIMIT, |client| async move { Ok(znode::read(&client, "/cluster/id").await?.data) }).await;
    session.close().await;
    id.ok()
}

/// Lets the JVMs check their options, without a change to `cache_dir`.
pub fn judge_options(plan: &Plan) -> Vec<Finding> {
    match Scratch::create() {
        Ok(scratch) => option_findings(check_jvm_options_in(plan.clone(), &scratch.0)),
        Err(error) => {
            vec![Finding::new(Weight::Note, "jvm-not-asked", format!("the JVM options were not checked: {error}"), "")]
        }
    }
}

impl Change<'_> {
    fn runs(&self, role: Role) -> bool {
        self.compared.running.contains(&role)
    }

    fn differences(&self, role: Role) -> impl Iterator<Item = &Difference> {
        self.compared.differences.iter().filter(move |difference| difference.role == role)
    }

    /// Whether no running JVM shows that the settings with one of `parts` in them work.
    fn touches(&self, role: Role, parts: &[&str]) -> bool {
        let mut texts = self.differences(role).flat_map(|it| it.to.iter().chain([&it.what]));
        !self.runs(role) || texts.any(|text| parts.iter().any(|part| text.contains(part)))
    }

    fn is_changed(&self, role: Role) -> bool {
        self.touches(role, &[""])
    }

    /// The heap and the collector make no difference to a rehearsal.
    fn needs_verdict(&self, role: Role) -> bool {
        let is_tuning =
            |it: &Difference| it.what == OPTION && it.from.iter().chain(&it.to).all(|it| it.starts_with("-X"));
        !self.runs(role) || !self.differences(role).all(is_tuning)
    }

    fn of_broker(&self, ask: Ask) -> Vec<Finding> {
        let (plan, config) = (self.plan, &self.plan.config);
        if plan.service(Role::Kafka).is_none() {
            return Vec::new();
        }
        let own = plan.clone();
        let facts = spawn(move || {
            let with_log = own.config.kafka.log_dirs.iter().filter(|path| path.join(METADATA_LOG).exists());
            let moved = with_log.filter_map(|path| settings::misplaced_metadata(&own, path, preflight::log_beside));
            let moved = moved.map(|it| (it, &["log.dir"][..]));
            moved.chain(preflight::on_loopback(&own.config).map(|it| (it, &["listeners"][..]))).collect()
        });
        let edits_min_insync = self.runs(Role::Kafka) && self.touches(Role::Kafka, &[settings::MIN_INSYNC]);
        let mut caused: Vec<Caused> = settings::unworkable(plan, edits_min_insync);
        caused.extend::<Vec<Caused>>(facts.wait(Deadline::after(QUERY_LIMIT)).unwrap_or_default());
        // Whatever runs, `min.insync.replicas` is too high for the brokers that stay.
        let shrinks = self.occasion == Occasion::Apply && config.nodes_with(Role::Kafka).any(|node| node.leaves);
        let judged = caused.into_iter().filter_map(|(finding, causes)| {
            let counts_brokers = causes == [settings::MIN_INSYNC] && (shrinks || self.occasion == Occasion::Check);
            match counts_brokers || self.touches(Role::Kafka, causes) {
                true => Some(finding),
                false => (self.occasion != Occasion::Reload).then_some(Finding { weight: Weight::Warn, ..finding }),
            }
        });
        let mut found: Vec<Finding> = judged.collect();
        let last = started::last_log_dirs(config);
        // A removed directory stays beside its successor while it has replicas.
        let has_several = || config.kafka.log_dirs.len() > 1 || with_kept(plan, &last).is_some();
        if config.uses_controllers() && last.len() < 2 && has_several() {
            let answer = ask(&config.as_running(&self.running), Question::Features);
            if let Ok(Answer::Features(features)) = answer {
                found.extend(settings::several_directories(plan, &features));
            }
        }
        found
    }

    /// Refuses another directory for a running ZooKeeper server or controller.
    fn of_quorum_data(&self) -> Vec<Finding> {
        let (plan, running) = (self.plan.clone(), self.running.clone());
        let by_name = moved_members(&plan, &running, |path| path);
        if by_name.is_empty() {
            return Vec::new();
        }
        let look = spawn(move || {
            let is_combined = plan.config.this_node().is_combined();
            let kept = is_combined.then(|| with_kept(&plan, &started::last_log_dirs(&plan.config))).flatten();
            moved_members(&kept.unwrap_or(plan), &running, |path| fs::canonicalize(&path).unwrap_or(path))
        });
        settings::moved_quorum_data(&by_name, look.wait(Deadline::after(QUERY_LIMIT)).as_deref())
    }

    /// Refuses a `[zookeeper] connect` that leads to another cluster. A broker cannot go back from that.
    fn of_zookeeper(&self) -> Option<Finding> {
        let (old, new) = (self.plan.config.as_running(&self.running), self.plan.config.clone());
        if new.uses_zookeeper() && old.ensemble.chroot != new.ensemble.chroot {
            let text =
                "the chroot in [zookeeper] connect differs from the one in which the running broker has its cluster";
            return Some(Finding::new(Weight::Refuse, "identity-cluster", text, "undo the edit"));
        }
        let is_known = |server: &Server| old.ensemble.servers.iter().any(|it| it.at == server.at);
        if !new.ensemble.is_external || new.ensemble.servers.iter().any(is_known) {
            return None;
        }
        let ids = async move || tokio::join!(cluster_id(&old), cluster_id(&new));
        let (old, new) = block_on(Deadline::after(QUERY_LIMIT * 2), ids)?;
        let text = "no server in the new [zookeeper] connect answers with the /cluster/id that the old servers have";
        (old.is_some() && old != new)
            .then(|| Finding::new(Weight::Refuse, "identity-cluster", text, "correct the list"))
    }

    /// The checks of a start, of the JVM options, the classes and the stores.
    fn of_machine(&self) -> Vec<Finding> {
        let plan = self.plan;
        if self.occasion == Occasion::Check {
            return judge_options(plan);
        }
        // What another user may not read says nothing about the service.
        if !self.is_service && !as_root() {
            return Vec::new();
        }
        let roles = || plan.services.iter().map(ServiceSpec::role);
        let running = plan::as_running(plan, &self.running);
        let mut found: Vec<Finding> = roles().flat_map(|role| self.of_start(&running, role)).collect();
        if roles().any(|role| self.touches(role, &[OPTION, "Java"])) {
            found.extend(if self.is_service { option_findings(check_jvm_options(plan)) } else { judge_options(plan) });
        }
        if roles().any(|role| self.is_changed(role)) {
            found.extend(missing_classes(plan));
        }
        let loads_others = |role| self.runs(role) && self.touches(role, &CREDENTIALS);
        let needs_credentials = match self.occasion {
            Occasion::Check | Occasion::Reload => roles().any(loads_others),
            Occasion::Apply => roles().any(|role| self.is_changed(role)),
            Occasion::Restart => true,
        };
        let problem = needs_credentials.then(|| check_credentials(&plan.config).err()).flatten();
        found.extend(problem.map(|text| Finding::new(Weight::Refuse, "credentials-unusable", text, "")));
        found
    }

    /// The findings before a start of `role` that forbid the change. `running` is the plan as the JVMs run with it.
    fn of_start(&self, running: &Plan, role: Role) -> Vec<Finding> {
        let findings = |plan: &Plan| judge(plan, role, &preflight::examine(plan, role));
        let is_changed = self.runs(role) && self.is_changed(role);
        let restarts = match self.occasion {
            Occasion::Check | Occasion::Reload => false,
            Occasion::Apply => is_changed,
            Occasion::Restart => self.runs(role),
        };
        let mut found = findings(self.plan);
        found.retain(|finding| settings::forbids(finding, true, true));
        let mut before = if is_changed && !found.is_empty() { findings(running) } else { found.clone() };
        // `running` has the new heaps, and the new address of a quorum member.
        before.retain(|it| match it.code {
            "heaps" => !is_changed || !self.touches(role, &["-Xm"]),
            "address-not-up" => !is_changed || !self.touches(role, &["Address", "listeners", "server."]),
            _ => true,
        });
        // The free space changes between two looks.
        let is_same =
            |old: &Finding, it: &Finding| old.code == it.code && (old.text == it.text || it.code == "disk-full");
        let is_new = |it: &Finding| !before.iter().any(|old| is_same(old, it));
        found.retain(|finding| settings::forbids(finding, is_new(finding), restarts));
        found.into_iter().map(|finding| Finding { weight: Weight::Refuse, ..finding }).collect()
    }
}
