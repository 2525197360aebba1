//! The process of kafka-node on one machine: the start of its real `Node`, and the execution of its outputs.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kafka_node_core::model::{
    Automatic, Evidence, ExitStatus, Intervention, Moment, Rng, Role, RunFact, RunId, Shortage,
};
use kafka_node_core::node::{self, Input, Node, Now, Output, Past, SpaceRound};
use kafka_node_core::space::quota_requests::Entity;
use kafka_node_core::space::watch::Watch;
use kafka_node_core::supervisor::{Action, Event, FoundRun, FoundRuns, Liveness, NodeView, Policy};

use crate::clock::{MS, SEC, Time, to_duration, to_time};
use crate::invariants::{Broken, hold};
use crate::nodes::schedule::Halt;
use crate::nodes::world::{Task, World};
use crate::operator::SIGTERM;
use crate::schedule::between;

use super::guard::Guard;
use super::writer::Writer;

/// The clock of each process begins with this age, as in `machine::clock`.
const ORIGIN_AGE: Time = 365 * 86_400 * SEC;
const BOOT_TIME: Time = 40 * SEC;

pub struct Process {
    pub node: Node,
    started: Time,
    pub wake: Option<Time>,
    /// The state of the job that watches the space; `None` during a round.
    pub watch: Option<Watch>,
    /// The rest of that job's change of the quotas, and when its look has ended. Its writes mix with those of other nodes.
    pub quota_writes: VecDeque<(Entity, Option<f64>)>,
    pub round_end: Option<(Time, Option<Duration>)>,
    /// The last broker that a sample has found ready.
    pub ready_pid: Option<i32>,
    pub writer: Option<Writer>,
    /// The slow checks before a start that are under way, and when each ends.
    pub checks: BTreeMap<Role, Time>,
    /// The number of the last challenge, and when ZooKeeper has the answer.
    pub challenge: Option<(i64, Time)>,
}

impl Process {
    pub fn moment(&self, now: Time) -> Moment {
        Moment::from_origin(to_duration(ORIGIN_AGE + now - self.started))
    }
}

/// No two runs on one machine have the same.
pub fn pid_of(run: RunId) -> i32 {
    ((run.0 >> 32) * 10_000 + (run.0 & 0xffff_ffff) + 10) as i32
}

impl World {
    /// Boots the machine if it is off, and starts kafka-node unless it runs.
    pub fn start(&mut self, node: usize) -> Result<(), Broken> {
        if self.hosts[node].process.is_some() {
            return Ok(());
        }
        let host = &self.hosts[node];
        let mut policy = Policy::from_config(&host.config, RunId(u64::from(host.instance) << 32));
        self.reporting.iter().for_each(|action| policy.modes.set_to_report(*action));
        policy.renews_for = self.renews_for(node);
        (self.decisions.change_policy)(&mut policy);
        let past = self.past(node);
        self.counts.adopted_voters += u64::from(past.runs_only_voter);
        self.log(node, || "== a supervisor starts".into());
        let now = Now { moment: Moment::from_origin(to_duration(ORIGIN_AGE)), since_1970: self.since_1970(node) };
        let host = &mut self.hosts[node];
        host.has_power = true;
        host.process = Some(Process {
            node: Node::new(&host.config, policy, past, now, Rng::new(self.rng.next_u64())),
            started: self.now,
            wake: None,
            watch: Some(SpaceRound::new_watch(&host.config)),
            quota_writes: VecDeque::new(),
            round_end: None,
            ready_pid: None,
            writer: None,
            checks: BTreeMap::new(),
            challenge: None,
        });
        // Before the node has learnt that it adopts only a voter, it has decided on a probe of the broker. It ignores the reply.
        self.execute(node, None)?;
        self.tick_node(node)
    }

    fn past(&self, node: usize) -> Past {
        let host = &self.hosts[node];
        let state = &host.machine.state;
        let find = |(found, started): &(FoundRun, Time)| {
            let alive = Liveness::Alive { pid: pid_of(found.run), age: to_duration(self.now - started) };
            FoundRun { liveness: if self.runs(node, found.run) { alive } else { Liveness::Dead }, ..found.clone() }
        };
        let spent = state.spent.iter().map(|(action, at)| (*action, to_duration(self.now - at))).collect();
        Past {
            kept: Vec::new(),
            runs: FoundRuns { runs: state.runs.iter().map(find).collect() },
            switches: state.switches.clone(),
            events: vec![Event::Recalled { spent }],
            runs_only_voter: self.is_combined(node) && host.member.is_some() && host.broker.is_none(),
            ..Past::default()
        }
    }

    pub fn reload(&mut self, node: usize) -> Result<(), Broken> {
        if self.hosts[node].process.is_none() {
            return Ok(());
        }
        self.drop_supervisor(node);
        self.start(node)
    }

    pub fn kill_supervisor(&mut self, node: usize) {
        if self.hosts[node].process.is_some() {
            self.log(node, || "== the supervisor dies".into());
            self.drop_supervisor(node);
            let pause = between(&mut self.rng, 100 * MS, 3 * SEC);
            self.after(pause, node, Task::Start);
        }
    }

    pub fn drop_supervisor(&mut self, node: usize) {
        self.end_session_of_supervisor(node);
        let host = &mut self.hosts[node];
        host.process = None;
        host.guard = Guard::default();
        host.instance += 1;
        host.removal.forget();
    }

    pub fn begin_reboot(&mut self, node: usize) {
        self.hosts[node].is_shutting_down = self.hosts[node].process.is_some();
        self.send(MS, node, SIGTERM);
    }

    /// kafka-node has stopped its JVMs, and exits.
    fn finish(&mut self, node: usize) {
        self.drop_supervisor(node);
        self.hosts[node].presence.take_if(|it| it.is_ephemeral);
        if self.hosts[node].is_shutting_down {
            self.hosts[node].machine.sync();
            self.halt(node, Halt::PowerCut);
            self.after(BOOT_TIME, node, Task::Start);
        } else if self.hosts[node].is_wanted {
            self.after(SEC, node, Task::Start);
        }
    }

    pub fn tick_node(&mut self, node: usize) -> Result<(), Broken> {
        self.after(to_time(node::TICK), node, Task::Tick);
        self.step(node, Input::Tick)
    }

    pub fn step(&mut self, node: usize, input: Input) -> Result<(), Broken> {
        let since_1970 = self.since_1970(node);
        let Some(process) = &mut self.hosts[node].process else { return Ok(()) };
        if (self.decisions.drop_input)(&input) {
            return Ok(());
        }
        let is_timeout = matches!(input, Input::Timeout);
        process.node.handle(Now { moment: process.moment(self.now), since_1970 }, input);
        let voter = process.node.supervisor().voter_only();
        self.execute(node, voter)?;
        if let Some(process) = &self.hosts[node].process
            && is_timeout
        {
            hold!(timers_belong_to_states(process.wake, self.now, false));
        }
        Ok(())
    }

    /// Executes the outputs of the node. `voter` is the run that has only a controller.
    fn execute(&mut self, node: usize, voter: Option<RunId>) -> Result<(), Broken> {
        let instance = self.hosts[node].instance;
        let mut has_announced = false;
        while let Some(output) = self.next_output(node, instance) {
            match output {
                Output::Action(action) if (self.decisions.drop_action)(&action) => {}
                Output::Action(action) => {
                    hold!(the_broker_of_a_voter_only_run_is_never_probed_or_ready(voter, &action));
                    has_announced |= matches!(action, Action::Announce(_));
                    self.perform(node, action)?;
                }
                Output::Run(job) => self.run_job(node, job)?,
                Output::Writer(order) => self.replace_writer(node, order)?,
                Output::Announce(_, text) | Output::Log(_, text) => self.log(node, || text),
                Output::Unwritten(missing) => self.counts.unwritten.push(missing),
                Output::SaveSwitches(switches) => self.hosts[node].machine.state.switches = *switches,
                Output::Reload => unreachable!("no secret is missing"),
                Output::ShowStatus => self.counts.codes.extend(self.shortages(node).into_iter().map(|it| it.code)),
            }
        }
        let lateness = self.loop_lateness(node);
        let host = &mut self.hosts[node];
        if let Some(process) = &mut host.process {
            let supervisor = process.node.supervisor();
            if supervisor.is_stopping() && supervisor.taken_out_for().is_none() {
                host.removal.forget();
            }
            let due = process.node.poll_timeout().map(|at| to_time(at.since_origin()));
            process.wake = due.map(|at| (at + process.started).saturating_sub(ORIGIN_AGE) + lateness);
        }
        if has_announced && let Some(view) = self.view(node) {
            hold!(a_removal_and_every_other_wait_have_a_reason(&view, self.hosts[node].removal.out_since.is_some()));
        }
        Ok(())
    }

    fn next_output(&mut self, node: usize, instance: u32) -> Option<Output> {
        let host = &mut self.hosts[node];
        if host.instance != instance {
            return None;
        }
        host.process.as_mut()?.node.poll_output()
    }

    fn perform(&mut self, node: usize, action: Action) -> Result<(), Broken> {
        match action {
            Action::Spawn { role, run } => {
                let host = &self.hosts[node];
                let is_member = role != Role::Kafka || self.is_combined(node);
                let runs = (is_member && host.member.is_some()) || (role == Role::Kafka && host.broker.is_some());
                hold!(no_jvm_starts_while_its_last_run_lives(role, runs));
                if is_member {
                    self.start_member(node, run);
                }
                if role == Role::Kafka {
                    self.hosts[node].removal.note_start()?;
                    self.start_broker(node, run);
                    self.forget_checks(node);
                }
                self.note_spawn(node, role, run);
            }
            Action::SpawnVoter { run } => {
                self.start_member(node, run);
                self.note_spawn(node, Role::Kafka, run);
                self.counts.voter_only_runs += 1;
                if self.rng.chance(25) {
                    let delay = between(&mut self.rng, MS, 15 * SEC);
                    self.after(delay, node, Task::KillSupervisor);
                }
            }
            Action::Terminate { run, .. } if self.is_broker(node, run) => self.terminate_broker(node),
            Action::Terminate { run, .. } => {
                let delay = between(&mut self.rng, 200 * MS, 2 * SEC);
                self.after(self.jvm_time(node, delay), node, Task::Exit(run));
            }
            Action::Kill { run, .. } => self.end_run(node, run, ExitStatus::Signal(9)),
            Action::RecordFact { run, fact, .. } => {
                for (found, _) in self.hosts[node].machine.state.runs.iter_mut().filter(|(found, _)| found.run == run) {
                    match fact {
                        RunFact::Session(session) => session.put_last(&mut found.sessions),
                        RunFact::Served => found.served = true,
                        RunFact::ShutdownAnnounced => found.shutdown_announced = true,
                        RunFact::PassedWatch => found.passed_watch = true,
                    }
                }
            }
            Action::ForgetRun { run, .. } => self.hosts[node].machine.state.runs.retain(|(found, _)| found.run != run),
            Action::RecordIntervention(intervention) => {
                self.hosts[node].machine.state.spent.push((intervention, self.now));
                match intervention {
                    Intervention::Restart(_) => self.note_action(Automatic::RestartHung)?,
                    Intervention::ReplaceVoter => self.note_action(Automatic::ReplaceVoter)?,
                    Intervention::Fence | Intervention::TakeOut | Intervention::GoBack(_) => {}
                }
            }
            Action::ForgetReplacement => self.hosts[node].machine.state.has_begun_replacement = false,
            Action::ReleaseToken => self.documents.release_token(node),
            Action::WithdrawClusterStop if self.reaches_store(node) => self.documents.cluster_stop = None,
            Action::ResignController => self.resign_controller(node),
            Action::Reboot => self.begin_reboot(node),
            Action::RestartInPlace => self.reload(node)?,
            Action::Finish { .. } => self.finish(node),
            Action::Probe(probe) => self.probe(node, probe)?,
            Action::Announce(notice) => {
                self.log(node, || notice.to_string());
                self.observe(node, &notice)?;
            }
            // The models have no use for these: a signal is never lost, a stalled broker never unfences itself, an
            // election begins at once, a stop needs no quorum, and the settings never change.
            Action::TerminateAgain { .. }
            | Action::Dump { .. }
            | Action::KeepFenced { .. }
            | Action::EndEpoch
            | Action::AnswerAsZooKeeper { .. }
            | Action::UseSettings { .. }
            | Action::SyncSnapshots
            | Action::AnswerReboot(_)
            | Action::OrderClusterStop
            | Action::WithdrawClusterStop
            | Action::Ready
            | Action::Stopping => {}
        }
        Ok(())
    }

    fn note_spawn(&mut self, node: usize, role: Role, run: RunId) {
        let liveness = Liveness::Dead;
        let found = FoundRun {
            role,
            run,
            liveness,
            sessions: Vec::new(),
            served: false,
            shutdown_announced: false,
            passed_watch: false,
        };
        self.hosts[node].machine.state.runs.push((found, self.now));
        self.send(MS, node, Event::Spawned { role, run, pid: pid_of(run) });
    }

    fn resign_controller(&mut self, node: usize) {
        let host = &self.hosts[node];
        let session = host.broker.as_ref().map(|broker| broker.session);
        if !host.quirks.cannot_resign && self.readable_by(node).is_some_and(|image| image.controller == session) {
            self.change(|image| image.controller = None);
        }
    }

    pub fn end_broker(&mut self, node: usize, status: ExitStatus) {
        if let Some(run) = self.hosts[node].broker.as_ref().map(|broker| broker.run) {
            self.end_run(node, run, status);
        }
    }

    /// The end of a clean stop.
    pub fn exit(&mut self, node: usize, run: RunId) {
        self.end_run(node, run, ExitStatus::Code(143));
    }

    pub fn end_run(&mut self, node: usize, run: RunId, status: ExitStatus) {
        if !self.runs(node, run) {
            return;
        }
        let is_broker_jvm = self.is_broker(node, run) || self.is_combined(node);
        let host = &mut self.hosts[node];
        let role = if is_broker_jvm { Role::Kafka } else { host.config.quorum() };
        host.broker.take_if(|broker| broker.run == run);
        host.member.take_if(|member| member.run == run);
        self.check_majority();
        let evidence = Evidence { said_stopped: status == ExitStatus::Code(143), ..Evidence::default() };
        self.send(MS, node, Event::Exited { role, run, status, evidence });
    }

    fn is_broker(&self, node: usize, run: RunId) -> bool {
        self.hosts[node].broker.as_ref().is_some_and(|broker| broker.run == run)
    }

    fn runs(&self, node: usize, run: RunId) -> bool {
        self.is_broker(node, run) || self.hosts[node].member.as_ref().is_some_and(|member| member.run == run)
    }

    /// An automatic action has an effect.
    pub fn note_action(&mut self, action: Automatic) -> Result<(), Broken> {
        hold!(an_action_that_only_reports_has_no_effect(action, &self.reporting));
        self.counts.acted.insert(action);
        Ok(())
    }

    pub fn view(&self, node: usize) -> Option<NodeView> {
        let process = self.hosts[node].process.as_ref()?;
        Some(process.node.supervisor().view(process.moment(self.now)))
    }

    pub fn shortages(&self, node: usize) -> Vec<Shortage> {
        self.hosts[node].process.iter().flat_map(|it| it.node.shortages(it.moment(self.now))).collect()
    }

    pub fn is_watchdog_off(&self, node: usize) -> bool {
        !self.hosts[node].machine.state.switches.all_off().is_empty()
    }

    fn since_1970(&self, node: usize) -> Duration {
        Duration::from_millis(self.wall_clock(node, self.now))
    }
}
