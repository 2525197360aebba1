//! Passes each input to the part that it concerns, and decides which job runs when.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use crate::config::Config;
use crate::model::{
    Automatic, Code, Moment, Notice, Rng, Role, ServiceState, SharedOutcome, SharedState, Shortage, Switches,
};
use crate::space::reminders::Reminders;
use crate::supervisor::{Action, Event, FoundRuns, Policy, Probe, Supervisor};

use super::certificates::Certificates;
use super::damaged::DamagedDocuments;
use super::messages::{Input, Job, JobKind, Now, Output, Reading, Storage};
use super::min_insync::LoweredMinimums;
use super::power_cut::PowerCut;
use super::presence::PresenceLeader;
use super::resources::Resources;
use super::restart::RestartWatch;
use super::secrets::Secrets;
use super::space::Space;
use super::switches::SwitchState;
use super::temporary::Leftovers;
use super::write_back::WriteBack;

/// The time between two [`Input::Tick`]s. The pings for systemd's watchdog depend on it too.
pub const TICK: Duration = Duration::from_secs(4);

/// What a supervisor finds at its start.
#[derive(Debug, Default)]
pub struct Past {
    pub runs: FoundRuns,
    /// The roles of adopted JVMs that the configuration no longer has.
    pub removed: Vec<Role>,
    /// The last change of `kafka-node apply` is complete.
    pub is_applied: bool,
    pub switches: Switches,
    /// The events that are sent at the start: the budget, and the former settings.
    pub events: Vec<Event>,
    /// The adopted combined JVM runs only its controller.
    pub runs_only_voter: bool,
    /// The adopted controller was started for an earlier phase of a migration.
    pub has_outdated_controller: bool,
    /// A file with a secret could not be read.
    pub lacks_secret: bool,
    /// The warnings about what the JVMs keep from their last run (`config::Kept`).
    pub kept: Vec<Shortage>,
}

/// Decides the automatic actions of one node.
#[derive(Debug)]
pub struct Node {
    pub(super) supervisor: Supervisor,
    pub(super) switches: SwitchState,
    pub(super) space: Space,
    pub(super) resources: Resources,
    pub(super) write_back: WriteBack,
    pub(super) power_cut: PowerCut,
    pub(super) minimums: LoweredMinimums,
    pub(super) leftovers: Leftovers,
    pub(super) presence_leader: PresenceLeader,
    pub(super) damaged: DamagedDocuments,
    pub(super) restart: RestartWatch,
    pub(super) certificates: Certificates,
    pub(super) secrets: Secrets,
    pub(super) storage: Storage,
    /// The last run of the combined JVM has only its controller, also while it stops.
    pub(super) runs_only_voter: bool,
    pub(super) kept: Vec<Shortage>,
    reminders: Reminders,
    jobs: BTreeSet<JobKind>,
    /// Something has happened that the status line or the write-back may depend on.
    pub(super) has_changed: bool,
    /// How many brokers run, and whether any partition is under-replicated, refuses writes, and is offline.
    pub(super) shown_cluster: (usize, [bool; 3]),
    pub(super) outputs: VecDeque<Output>,
}

impl Node {
    /// `config` is the one with which the adopted JVMs run.
    pub fn new(config: &Config, policy: Policy, past: Past, now: Now, rng: Rng) -> Node {
        let mut supervisor = Supervisor::new(policy, &past.runs, now.moment, rng);
        for role in &past.removed {
            supervisor.remove_role(*role);
        }
        supervisor.recall_applied(past.is_applied);
        let mut node = Node {
            supervisor,
            switches: SwitchState::new(past.switches, config.watchdog.enabled, now),
            space: Space::new(config),
            resources: Resources::new(config, &past.removed),
            write_back: WriteBack::default(),
            power_cut: PowerCut::default(),
            minimums: LoweredMinimums::default(),
            leftovers: Leftovers::default(),
            presence_leader: PresenceLeader::default(),
            damaged: DamagedDocuments::default(),
            restart: RestartWatch::default(),
            certificates: Certificates::new(config.this_node().roles.kafka),
            secrets: Secrets::new(now.moment, past.lacks_secret),
            storage: Storage::of(config),
            runs_only_voter: past.runs_only_voter,
            kept: past.kept,
            reminders: Reminders::default(),
            jobs: BTreeSet::new(),
            has_changed: true,
            shown_cluster: (0, [false; 3]),
            outputs: VecDeque::new(),
        };
        // The switch comes first, because the other events may lead to an action.
        node.follow_switches(now);
        for event in past.events {
            node.supervisor.handle_event(now.moment, event);
        }
        if past.runs_only_voter {
            node.supervisor.recall_voter_only(now.moment);
        }
        if past.has_outdated_controller {
            node.supervisor.restart_controller(now.moment);
        }
        node.settle(now);
        node
    }

    pub fn handle(&mut self, now: Now, input: Input) {
        // A switch may have expired.
        self.follow_switches(now);
        match input {
            Input::Event(event) => self.handle_event(now, event),
            Input::Timeout => self.handle_timeout(now.moment),
            Input::Tick => self.tick(now.moment),
            Input::Reading(reading) => self.handle_reading(now.moment, reading),
            Input::Ended(kind) => self.handle_end(now.moment, kind),
            Input::Switch(change) => {
                self.change_switch(now.moment, change);
                self.follow_switches(now);
            }
            Input::DocumentsChanged => self.supervisor.read_documents(now.moment),
            Input::ReserveReleased => self.supervisor.reserve_was_released(now.moment),
            Input::StatusRequested => self.look_at_start_files(now.moment),
        }
        self.settle(now);
    }

    /// The next output; `None` if there is none left.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When to send [`Input::Timeout`].
    pub fn poll_timeout(&self) -> Option<Moment> {
        [self.supervisor.poll_timeout(), self.space.next_round, self.secrets.next_look].into_iter().flatten().min()
    }

    fn handle_event(&mut self, now: Now, event: Event) {
        if let Event::SharedState { ask, outcome: SharedOutcome::Seen(shared) } = &event {
            self.follow_documents(now, *ask, shared);
        }
        self.examine_certificates_after(now.moment, &event);
        self.supervisor.handle_event(now.moment, event);
    }

    fn follow_documents(&mut self, now: Now, ask: u64, shared: &SharedState) {
        // Every action must know the switch before it acts on the other documents.
        self.switches.follow_cluster(now, ask, shared);
        self.follow_switches(now);
        self.run(Job::MaintainTopics(self.supervisor.mode(Automatic::MaintainTopics)));
        self.space.hears_of_brake = shared.is_braked;
        self.outputs.extend(self.damaged.update(shared));
    }

    fn handle_timeout(&mut self, now: Moment) {
        if self.space.next_round.take_if(|due| *due <= now).is_some() {
            self.watch_space();
        }
        self.look_for_secrets(now);
        self.supervisor.handle_timeout(now);
    }

    fn tick(&mut self, now: Moment) {
        self.refresh_watches(now);
        self.watch_start_files(now);
        self.watch_certificates(now);
        self.remind_of_shortages(now);
        self.restore_minimums(now);
        self.has_changed = true;
    }

    fn handle_reading(&mut self, now: Moment, reading: Reading) {
        match reading {
            Reading::Space(findings) => self.note_space(now, findings),
            Reading::SpacePause(pause) => self.space.next_round = Some(now + pause),
            Reading::Sample(sample) => self.note_sample(now, *sample),
            Reading::LastRun(run) => self.power_cut.note_last_run(now, &run),
            Reading::Aftermath(aftermath) => self.outputs.extend(self.power_cut.judge(now, aftermath)),
            Reading::MinInsync(result) => self.outputs.extend(self.minimums.lines(now, result)),
            Reading::TemporarySettings(removal) => self.outputs.extend(self.leftovers.note(removal)),
            Reading::Synced { writer, path, progress } => self.write_back.note(now, writer, &path, progress),
            Reading::WriterExited { writer } => self.write_back.note_exit(writer),
            Reading::Storage(storage) => self.storage = storage,
            Reading::Offline(directories) => self.write_back.offline = directories,
            Reading::SlowProbe => self.note_slow_probe(now),
            Reading::LeadsPresences(leads) => self.presence_leader.is_this_node = leads,
            Reading::StartFiles(seen) => {
                self.restart.note_files(now, seen);
                self.judge_start_files(now);
            }
            Reading::Judgement { role, identity, obstacle } => {
                self.restart.note_judgement(now, role, &identity, obstacle)
            }
            Reading::Certificates(seen) => self.certificates.note_examination(now, seen),
            Reading::CertificateLoaded { listener, result } => {
                self.outputs.extend(self.certificates.note_load(now, &listener, result))
            }
            Reading::OtherSettings => self.certificates.forget(),
            Reading::SecretArrived => self.reload_for_secret(now),
        }
    }

    fn handle_end(&mut self, now: Moment, kind: JobKind) {
        self.jobs.remove(&kind);
        match kind {
            JobKind::Resources => self.continue_sampling(),
            JobKind::PowerCut => self.store_judgement(),
            JobKind::Certificates => self.continue_with_certificates(now),
            JobKind::Secrets => self.secrets.note_end_of_look(now),
            JobKind::Space
            | JobKind::MinInsync
            | JobKind::TemporarySettings
            | JobKind::PresenceLeader
            | JobKind::Topics
            | JobKind::StartFiles
            | JobKind::Judgement => {}
        }
    }

    /// Passes on what the supervisor has decided, and lets the duties follow it.
    fn settle(&mut self, now: Now) {
        while let Some(mut action) = self.supervisor.poll_action() {
            // Every change of the state comes with a notice or another action. An idle node only sends probes.
            self.has_changed |= !matches!(action, Action::Probe(_));
            let mut has_new_jvm_state = false;
            match &mut action {
                Action::Spawn { role: Role::Kafka, .. } => self.runs_only_voter = false,
                Action::SpawnVoter { .. } => self.runs_only_voter = true,
                Action::Probe(Probe::SharedState { ask, presence }) => self.complete_presence(now, *ask, presence),
                Action::Announce(Notice::BrokerReady { .. } | Notice::Exited { .. }) => has_new_jvm_state = true,
                _ => {} // no other action concerns a duty
            }
            self.outputs.push_back(Output::Action(action));
            if has_new_jvm_state {
                self.refresh_watches(now.moment);
            }
        }
        self.has_changed |= self.has_cluster_changed();
        if std::mem::take(&mut self.has_changed) {
            self.follow_write_back(now.moment);
            self.outputs.push_back(Output::ShowStatus);
        }
    }

    fn refresh_watches(&mut self, now: Moment) {
        if self.space.next_round.is_none() {
            self.watch_space();
        }
        self.sample();
        let services = self.supervisor.services();
        let broker = services.iter().find(|it| it.role == Role::Kafka && it.state == ServiceState::Ready);
        if let Some(run) = broker.and_then(|it| it.run) {
            self.follow_power_cut(now, run);
            self.remove_temporary_settings(now, run);
        }
    }

    /// The shortages or the brake have changed, so people and the other nodes should know at once.
    pub(super) fn publish_change(&mut self, now: Moment) {
        self.remind_of_shortages(now);
        self.supervisor.read_documents(now);
        self.has_changed = true;
    }

    fn remind_of_shortages(&mut self, now: Moment) {
        // That warning ends with its JVM, but only a start that succeeds shows that its cause has gone.
        if self.supervisor.services().iter().any(|it| !matches!(it.state, ServiceState::Ready | ServiceState::Down)) {
            self.reminders.prolong(now, &Code::RestartFails);
        }
        for (priority, text) in self.reminders.lines(now, &self.shortages(now)) {
            self.outputs.push_back(Output::Announce(priority, text));
        }
    }

    pub(super) fn announce(&mut self, notice: Notice) {
        self.outputs.push_back(Output::Action(Action::Announce(notice)));
    }

    pub fn is_running(&self, kind: JobKind) -> bool {
        self.jobs.contains(&kind)
    }

    /// Starts `job`, unless one of its kind still runs.
    pub(super) fn run(&mut self, job: Job) {
        if self.jobs.insert(job.kind()) {
            self.outputs.push_back(Output::Run(job));
        }
    }
}

/// The other nodes need to know at once only if these differ: the figures change all the time.
pub(super) fn have_same_codes(one: &[Shortage], other: &[Shortage]) -> bool {
    one.iter().map(|it| &it.code).eq(other.iter().map(|it| &it.code))
}
