//! Answers [`Probe::Preflight`](crate::supervisor::Probe): first the machine, then whether the start could lose data of
//! the cluster. `probes` runs it on a thread.
//!
//! Effects: through `checks::start_facts`, `security::providers`, `jvm::renewal`, `start_guard::guard` and
//! `cluster::watch`, reads the machine and asks the cluster. Through `space`, measures the disks and sets the brake. Through
//! `write_back::last_run`, notes a power cut.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::checks::{self, Finding, start_facts};
use crate::cluster::preconditions::empty_member::{Admission, EmptyMember, Format};
use crate::cluster::preconditions::removed_directories;
use crate::jvm::{renewal, started};
use crate::logs::entries::Journal;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::membership::had_replicas;
use crate::membership::voters::directory;
use crate::model::{PreflightOutcome, Priority, Role, WaitReason};
use crate::plan::{Plan, ServiceSpec};
use crate::security::providers::{self, Broken, Lack};
use crate::space::recovery::{Logs, RecoveryGuard, Start};
use crate::space::rescue::RescueGuard;
use crate::start_guard::guard::{Permit, StartGuard, Verdict};
use crate::start_guard::survey::Site;
use crate::supervisor::Event;
use crate::write_back::{last_run, standing};

use super::child::{ask_in_child, brake_in_child, inquire_in_child};

/// Time limit for the files of config providers.
const REFERENCES_LIMIT: Duration = Duration::from_secs(2);

/// One check.
pub(super) struct Preflight {
    pub role: Role,
    pub plan: Arc<Plan>,
    /// The plan to which the JVM could go back.
    pub former: Option<Arc<Plan>>,
    pub awaits_quorum: bool,
    /// The combined JVM runs, but only its controller.
    pub only_votes: bool,
}

/// What is kept between the checks of one JVM.
#[derive(Default)]
pub(super) struct Guards {
    member: EmptyMember,
    pub broker: StartGuard,
    pub rescue: RescueGuard,
    pub recovery: RecoveryGuard,
}

/// What the machine shows.
struct Machine {
    findings: Vec<Finding>,
    /// The log directories that the broker will do without.
    failed: Vec<PathBuf>,
    /// A secret is in a file that has not arrived yet.
    awaits_file: bool,
}

impl Preflight {
    /// Blocks.
    pub(super) fn answer(&self, guards: &mut Guards, journal: &Journal) -> Event {
        let role = self.role;
        let last = if role == Role::Kafka { started::last_log_dirs(&self.plan.config) } else { Vec::new() };
        let own_ports = [guards.member.port(), guards.broker.port()];
        let kept = removed_directories::with_kept(&self.plan, &last);
        let plan = kept.as_ref().unwrap_or(&self.plan);
        let Machine { mut findings, failed, awaits_file } = of_machine(plan, role, own_ports);
        findings.extend(self.programs_gone(&self.plan));
        let site = Site::of(plan, &failed, had_replicas::directories(&plan.config.paths.state_dir, &last));
        // The JVM has the controller's port itself. The machine counts again before its next start.
        if self.only_votes {
            return Event::Preflight { role, outcome: self.of_held_broker(plan, &site, &failed, guards) };
        }
        if checks::outcome(&findings) == PreflightOutcome::Passed {
            findings.extend(guards.recovery.judge(Start { plan, role, failed: &failed }, Logs::OfController));
        }
        let PreflightOutcome::Blocked(mut reasons) = checks::outcome(&findings) else {
            let outcome = self.of_cluster(plan, &site, &last, &failed, guards, journal);
            if outcome == PreflightOutcome::Passed {
                log_warnings(journal, &findings);
            }
            // A quorum member starts at once, and a broker perhaps later.
            if outcome == PreflightOutcome::Passed && role != Role::Kafka {
                guards.recovery.note_start(&plan.config);
            }
            return Event::Preflight { role, outcome };
        };
        // The other nodes must not count on one that cannot start.
        guards.member = EmptyMember::default();
        guards.broker.withdraw();
        let passes = |plan: &Arc<Plan>| {
            let kept = removed_directories::with_kept(plan, &last);
            let machine = of_machine(kept.as_ref().unwrap_or(plan), role, own_ports);
            checks::outcome(&machine.findings) == PreflightOutcome::Passed && self.programs_gone(plan).is_none()
        };
        // A late secret says nothing about the settings.
        let is_late = awaits_file || checks::unread_secret(&self.plan, role).is_some();
        // A slow disk or name server may have answered by the second look.
        if !is_late && self.former.as_ref().is_some_and(passes) && !passes(&self.plan) {
            return Event::BlockedBySettings { role, reasons };
        }
        let remarks = kept.iter().flat_map(|kept| removed_directories::remarks(&self.plan, kept));
        reasons.extend(remarks.map(|text| WaitReason::Finding { text }));
        Event::Preflight { role, outcome: PreflightOutcome::Blocked(reasons) }
    }

    fn programs_gone(&self, plan: &Arc<Plan>) -> Option<Finding> {
        renewal::renewed(plan, self.role).err().map(|gone| checks::programs_gone(self.role, &gone))
    }

    /// Checks whether the start could lose data of the cluster. `last` are the broker's last directories.
    fn of_cluster(
        &self,
        plan: &Plan,
        site: &Site,
        last: &[PathBuf],
        failed: &[PathBuf],
        guards: &mut Guards,
        journal: &Journal,
    ) -> PreflightOutcome {
        let config = &plan.config;
        let format = Format { directory: directory::format, first_voters: directory::write_first_voters };
        if self.role != Role::Kafka {
            return match guards.member.admit(plan, self.role, &format, inquire_in_child) {
                Admission::Wait(finding) => checks::outcome(&[finding]),
                Admission::Start | Admission::NewCluster => PreflightOutcome::Passed,
            };
        }
        // The broker first: once the member may start, the others count on it.
        if let Some(finding) = removed_directories::finding(config, last.to_vec(), ask_in_child) {
            return checks::outcome(&[finding]);
        }
        let site = &site.with_standing(standing::read(config, &site.directories.usable));
        let mut verdict = guards.broker.judge(config, site, !self.awaits_quorum, inquire_in_child);
        if config.this_node().is_combined() && !matches!(verdict, Verdict::Wait(_)) {
            match guards.member.admit(plan, Role::Controller, &format, inquire_in_child) {
                Admission::Wait(finding) => verdict = Verdict::Wait(finding),
                Admission::NewCluster => verdict = Verdict::Go(Permit::default()),
                Admission::Start => {}
            }
        }
        // Last, so that no brake is set for a broker that waits anyway, and a rescue during the other checks counts.
        let of_disks = match verdict {
            Verdict::Go(_) => self.of_disks(plan, failed, guards),
            // The full disk may be why there is no quorum.
            Verdict::AfterQuorum => guards.recovery.judge(Start { plan, role: self.role, failed }, Logs::All),
            Verdict::Wait(_) | Verdict::OnlyVote(_) => None,
        };
        if let Some(finding) = of_disks {
            verdict =
                if config.this_node().is_combined() { Verdict::OnlyVote(finding) } else { Verdict::Wait(finding) };
        }
        match verdict {
            Verdict::Go(permit) => {
                guards.broker.prepare(config, site, permit, journal);
                last_run::note_start(&config.paths.state_dir, &site.directories.usable);
                PreflightOutcome::Passed
            }
            Verdict::AfterQuorum => PreflightOutcome::AfterQuorum,
            Verdict::Wait(finding) => checks::outcome(&[finding]),
            Verdict::OnlyVote(finding) => {
                // The probes of the controller's disk overwrite the broker's last sign of life too.
                last_run::note_start(&config.paths.state_dir, &site.directories.usable);
                PreflightOutcome::OnlyVote(finding.wait().into_iter().cloned().collect())
            }
        }
    }

    /// Checks whether the disks can take the broker's log recovery, and then the records of waiting producers.
    fn of_disks(&self, plan: &Plan, failed: &[PathBuf], guards: &mut Guards) -> Option<Finding> {
        let no_room = guards.recovery.judge(Start { plan, role: self.role, failed }, Logs::All);
        no_room.or_else(|| guards.rescue.judge(&plan.config, failed, self.only_votes, brake_in_child))
    }

    /// Checks whether the broker may join the controller that runs.
    fn of_held_broker(&self, plan: &Plan, site: &Site, failed: &[PathBuf], guards: &mut Guards) -> PreflightOutcome {
        let site = &site.with_standing(standing::read(&plan.config, &site.directories.usable));
        match guards.broker.judge(&plan.config, site, true, inquire_in_child) {
            Verdict::Go(permit) => {
                if let Some(finding) = self.of_disks(plan, failed, guards) {
                    return checks::outcome(&[finding]);
                }
                guards.broker.remember(permit);
                PreflightOutcome::Passed
            }
            Verdict::AfterQuorum => PreflightOutcome::AfterQuorum,
            Verdict::Wait(finding) | Verdict::OnlyVote(finding) => checks::outcome(&[finding]),
        }
    }
}

/// Checks the machine for a start of `role`. This supervisor itself listens on `own_ports`. Blocks.
fn of_machine(plan: &Plan, role: Role, own_ports: [Option<u16>; 2]) -> Machine {
    let mut facts = start_facts::examine(plan, role);
    facts.listeners.retain(|listener| !own_ports.contains(&Some(listener.port)));
    let mut findings = checks::judge(plan, role, &facts);
    findings.extend(checks::unread_secret(plan, role));
    let broken = broken_references(plan, role);
    let awaits_file = broken.iter().any(|it| it.lack == Lack::File && it.finding.guard().is_some());
    let mut references = Vec::from_iter(broken.into_iter().map(|it| it.finding));
    checks::ignore(&facts.ignored, &mut references);
    findings.extend(references);
    checks::name_overrides(&plan.config.paths.runtime_dir, &mut findings);
    let failed = if role == Role::Kafka { checks::failed_directories(plan, &facts.directories) } else { Vec::new() };
    Machine { findings, failed: failed.into_iter().map(|(path, _)| path).collect(), awaits_file }
}

/// A file that does not respond proves nothing. Blocks.
fn broken_references(plan: &Plan, role: Role) -> Vec<Broken> {
    let has_references = |service: &&ServiceSpec| service.files.first().is_some_and(|file| file.text.contains("${"));
    let Some(service) = plan.service(role).filter(has_references).cloned() else { return Vec::new() };
    spawn(move || providers::broken(&service, &|_| true)).wait(Deadline::after(REFERENCES_LIMIT)).unwrap_or_default()
}

/// Logs the findings in spite of which a service starts. A disk that is only filling up is a matter for the metrics.
fn log_warnings(journal: &Journal, findings: &[Finding]) {
    for Finding { code, text, remedy, .. } in findings.iter().filter(|finding| finding.code != "disk-low") {
        journal.say(Priority::Warning, format!("{code}: {text}; help: {remedy}"));
    }
}
