//! Describes the node for people: the report of `status`, systemd's status line, and the facts in the presence that no
//! decision of this node needs. Also starts the watches that find these out.
//!
//! Effects: a task that completes a report; the wall clock.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kafka_node_core::node::{CertificateSeen, Input, JobKind};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::assessment::Surroundings;
use crate::machine::clock::rfc3339_millis;
use crate::membership::had_replicas;
use crate::model::{Code, Moment, NodeFacts, Priority, Role, Shortage, UpgradeSeen};
use crate::report::actions;
use crate::report::figures::{BrokerFigures, CertificateFigures, PeerFigures};
use crate::report::status::StatusReport;
use crate::runtime::facts::own_directories;
use crate::runtime::old_port::OldPortWatch;
use crate::runtime::regular_backup;
use crate::supervisor::NodeView;
use crate::write_back::kernel;

use super::EventLoop;

/// How long a request for the status waits for a look at the files of the JVMs.
const LOOK_LIMIT: Duration = Duration::from_millis(300);

impl EventLoop {
    /// Answers with the complete report: first collects the known facts, then measures the rest in a separate task.
    pub(super) fn report(&mut self, view: NodeView, answer: oneshot::Sender<StatusReport>) {
        let now = self.reporter.clock.now();
        self.reporter.update_troubles(self.children.troubles());
        let mut report = self.reporter.report(&view);
        report.node.kafka_release = self.facts.release(self.main_jvm());
        let peers =
            view.machines.iter().map(|(node, reachable)| PeerFigures { node: node.to_string(), reachable: *reachable });
        report.figures.at = rfc3339_millis(SystemTime::now());
        report.watchdog = self.watchdog.report(self.node.switches(), &view.watchdog.exhausted);
        let spent = self.watchdog.spent();
        report.actions =
            actions::reports(&self.plan.config, self.node.switches(), &spent, &self.reporter.last_audit_records());
        report.figures.peers = peers.collect();
        report.figures.partitions = view.partitions;
        report.figures.partitions_age_millis = u64::try_from(view.partitions_age.as_millis()).unwrap_or(u64::MAX);
        let brokers = Surroundings::of(&self.plan.config, &view).brokers.into_iter();
        report.figures.brokers = brokers.map(|(node, registered)| BrokerFigures { node, registered }).collect();
        report.figures.shared_unread = view.is_shared_unread;
        report.figures.certificates = self.node.certificates().iter().map(certificate_figures).collect();
        report.figures.response_times = self.probes.response_times();
        report.figures.upgrade = self.probes.upgrade().filter(|upgrade| upgrade.stages > 0);
        report.figures.change = self.probes.change.seen().filter(|change| change.stages > 0);
        report.figures.gate = self.safety.last();
        report.figures.space.clone_from(&self.node.space().disks);
        report.figures.brake = self.node.space().brake.quota;
        report.figures.resources = self.node.resource_use(now);
        report.figures.write_back = self.node.write_back_figures(now, kernel::own_delay());
        let (last_warnings, shortages) = self.node.shortages(now).into_iter().partition(is_about_restart);
        report.shortages = shortages;
        let warnings = self.restart_warnings_after_look();
        report = report.with_slowdown_as_cause();
        let own_process = i32::try_from(report.node.supervisor_pid).ok().map(|pid| ("kafka-node".to_owned(), pid));
        let jvms = Role::ALL.into_iter().filter_map(|role| Some((role.to_string(), self.children.pid(role)?)));
        let measured =
            self.measure.clone().take(own_process.into_iter().chain(jvms).collect(), own_directories(&self.plan));
        let plan = Arc::clone(&self.plan);
        tokio::spawn(async move {
            (report.figures.processes, report.figures.disks) = measured.await;
            report.shortages.extend(warnings.await.unwrap_or(last_warnings));
            report.assessment = Some(report.assess(&plan.config));
            let _ = answer.send(report);
        });
    }

    /// `None` if the look takes long, or an earlier one still runs.
    fn restart_warnings_after_look(&mut self) -> impl Future<Output = Option<Vec<Shortage>>> + use<> {
        let (request, shortages) = oneshot::channel();
        let was_looking = self.node.is_running(JobKind::StartFiles);
        self.pass(Input::StatusRequested);
        if !was_looking && self.node.is_running(JobKind::StartFiles) {
            self.awaits_look = Some(request);
        }
        async move {
            let all = timeout(LOOK_LIMIT, shortages).await.ok()?.ok()?;
            Some(all.into_iter().filter(is_about_restart).collect())
        }
    }

    pub(super) fn refresh_voters(&mut self) {
        if !self.plan.config.this_node().roles.controller && self.plan.config.other_member().is_none() {
            return;
        }
        let view = self.node.supervisor().view(self.reporter.clock.now());
        for text in self.voters.refresh(&mut self.jobs, &view, self.probes.plan()) {
            self.reporter.log(Priority::Error, Some(Role::Controller), text);
        }
    }

    pub(super) fn refresh_facts(&mut self) {
        let main_jvm = self.main_jvm();
        self.facts.refresh(&mut self.jobs, main_jvm, Role::ALL.map(|role| self.children.pid(role)), &self.plan);
        if let Some(watch) = &mut self.old_port {
            watch.refresh(&mut self.jobs, &self.probes.plan().config);
        }
    }

    /// Keeps the last sample for the graphs of the page, before the next one replaces it.
    pub(super) fn add_to_last_hour(&mut self) {
        if let Some(usage) = self.node.resource_use(self.reporter.clock.now()) {
            self.reporter.hour.add(&usage);
        }
    }

    /// Completes the `facts` that the node has put into its presence.
    pub(super) fn add_facts_for_people(&self, facts: &mut NodeFacts) {
        let measured = self.facts.current(self.main_jvm());
        facts.kafka_release = measured.kafka_release;
        facts.add_free_percent(&own_directories(&self.plan));
        facts.needs_restart = measured.needs_restart;
        facts.needs_reload = measured.needs_reload;
        facts.former_settings = self.settings.roles();
        facts.old_port = self.old_port.as_ref().and_then(OldPortWatch::published);
        let warning = self.node.certificates().iter().find_map(|it| it.warning.as_ref());
        facts.certificate = warning.map(|it| (it.code.clone(), format!("{}; help: {}", it.text, it.remedy)));
        facts.reasons = self.view(self.reporter.clock.now()).published_reasons();
        facts.trouble = self.reporter.trouble();
        facts.loss = self.reporter.loss();
    }

    pub(super) fn view(&self, now: Moment) -> NodeView {
        let mut view = self.node.supervisor().view(now);
        self.probes.directories.add_to(&mut view);
        self.node.add_damaged_documents(&mut view);
        self.voters.add_to(&mut view);
        regular_backup::add_to(&mut view);
        view
    }

    /// Sends the status line to systemd.
    pub(super) fn show(&mut self) {
        let now = self.reporter.clock.now();
        let mut view = self.view(now);
        self.node.complete_status_line(now, &self.plan.config, &mut view);
        self.reporter.show(&view);
        if view.partitions.is_some_and(|it| it.replicas > 0) && !std::mem::replace(&mut self.had_replicas, true) {
            self.write(had_replicas::mark);
        }
        // An upgrade creates the class data archives of the next release. Creating those of the current one would block
        // that work and replace its result.
        let soaks = |upgrade: UpgradeSeen| upgrade.task.is_some_and(|task| task.after_seconds > 0);
        self.children.archive(view.healthy_since().filter(|_| self.probes.upgrade().is_none_or(soaks)), now);
    }

    /// The process of the broker, or of the quorum member on a node without a broker.
    fn main_jvm(&self) -> Option<i32> {
        self.children.pid(self.plan.config.this_node().roles.name())
    }
}

fn is_about_restart(shortage: &Shortage) -> bool {
    shortage.code == Code::RestartFails
}

fn certificate_figures(seen: &CertificateSeen) -> CertificateFigures {
    CertificateFigures {
        listener: seen.listener.clone(),
        expires: seen.expires,
        problem: seen.problem.map(str::to_owned),
        warning: seen.warning.clone(),
    }
}
