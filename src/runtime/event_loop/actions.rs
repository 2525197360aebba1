//! Performs the actions of the supervisor.
//!
//! Effects: starts and signals the JVMs; starts probes; writes files in `state_dir`, and to the terminals.

use std::path::Path;

use kafka_node_core::node::{Input, Reading, Storage};

use crate::config::Gate;
use crate::jvm::RunOrder;
use crate::logs::oneshot::is_for_the_journal;
use crate::machine::background::spawn_blocking;
use crate::machine::node_lock::mark_stop;
use crate::machine::reboot::{self, wall};
use crate::membership::voters::replace;
use crate::model::{DownKind, Notice, Priority, Progress, Role};
use crate::plan;
use crate::runtime::before_start::Preflight;
use crate::runtime::unsupervised::held_shutdown;
use crate::start_guard::guard::is_alarm;
use crate::supervisor::{Action, Probe};

use super::EventLoop;

impl EventLoop {
    pub(super) fn perform(&mut self, action: Action) {
        match action {
            Action::Spawn { role, run } => {
                if role == Role::Kafka {
                    self.probes.note_broker_start(self.reporter.losses.clone());
                }
                self.follow_start(role);
                if role == Role::Kafka && self.node.supervisor().survives_full_heap() {
                    tracing::warn!(
                        "the broker's heap was full twice in a row, so this run does not exit for that; raise [kafka] heap"
                    );
                    self.children.spawn_surviving(self.settings.plan(role), run);
                } else {
                    self.children.spawn(self.settings.plan(role), role, run);
                }
            }
            Action::SpawnVoter { run } => {
                self.follow_start(Role::Kafka);
                self.children.spawn_voter(self.settings.plan(Role::Kafka), run);
            }
            Action::UseSettings { role, failure } => self.settings.choose(role, failure, &self.children),
            Action::Terminate { role, run } => {
                let epoch = self.children.session(run).filter(|_| role == Role::Kafka);
                let stop = self.children.deferred_order(role, run, RunOrder::Terminate);
                match (self.probes.controllers(), epoch) {
                    (Some(controllers), Some(epoch)) => {
                        let (recorded, journal) = (self.children.recorded(), self.reporter.journal.clone());
                        tokio::spawn(controllers.stop_broker(self.probes.plan(), epoch, recorded, journal, stop));
                    }
                    _ => stop(),
                }
            }
            Action::TerminateAgain { role, run } => self.children.order(role, run, RunOrder::TerminateAgain),
            Action::Kill { role, run } => self.children.order(role, run, RunOrder::Kill),
            Action::Dump { role, run } => self.children.order(role, run, RunOrder::Dump),
            Action::RecordIntervention(action) => self.watchdog.record(action),
            Action::KeepFenced { session } => {
                drop(self.probes.controllers().map(|it| tokio::spawn(it.keep_fenced(session))))
            }
            Action::ResignController => self.probes.resign_controller(),
            Action::SyncSnapshots => self.children.sync_snapshots(),
            Action::RecordFact { role, run, fact } => self.children.record_fact(role, run, fact),
            Action::ForgetRun { role, run } => self.children.forget_run(role, run),
            Action::EndEpoch => self.probes.end_epoch(),
            Action::ForgetReplacement => {
                let plan = self.probes.plan();
                spawn_blocking(move || replace::forget(&plan.config));
            }
            Action::ReleaseToken | Action::OrderClusterStop | Action::WithdrawClusterStop => {
                self.probes.notify_nodes(action)
            }
            Action::Probe(Probe::Preflight { role }) => {
                let (plan, former) = self.settings.for_preflight(role);
                let awaits_quorum = self.node.supervisor().awaits_quorum();
                let only_votes = role == Role::Kafka && self.node.supervisor().voter_only().is_some();
                self.probes.preflight(Preflight { role, plan, former, awaits_quorum, only_votes });
            }
            Action::Probe(Probe::Disks) => {
                // A probe would erase the sign that a held broker's directory is older (`start_guard::stamps`).
                let is_probed = |role: &Role| *role != Role::Kafka || !self.node.runs_only_voter();
                let running = Role::ALL.into_iter().filter(is_probed);
                self.probes.probe_disks(running.filter_map(|role| Some((role, self.children.pid(role)?))).collect());
            }
            Action::Probe(mut probe) => {
                if let Probe::SharedState { presence, .. } = &mut probe {
                    self.add_facts_for_people(presence.facts.get_or_insert_default());
                }
                let (pid, reported) = match &probe {
                    Probe::Progress { role, run } => self.children.progress(*role, *run),
                    _ => (None, Progress::default()), // no other probe reads a process
                };
                let is_routine = self.node.supervisor().is_routine(self.reporter.clock.now(), &probe);
                self.probes.start(probe, pid, reported, is_routine);
            }
            Action::AnswerAsZooKeeper { run } => {
                if let (Some(pid), _) = self.children.progress(Role::Kafka, run) {
                    self.probes.answer_as_zookeeper(pid);
                }
            }
            Action::Announce(notice) => {
                match notice {
                    // A combined JVM is ready with its broker.
                    Notice::MemberReady { member, .. } => self.settings.note_ready(member, &self.children),
                    Notice::BrokerReady { .. } => self.settings.note_ready(Role::Kafka, &self.children),
                    Notice::Exited { role: Role::Kafka, ref cause, .. } if is_alarm(cause) => self.probes.note_alarm(),
                    _ => {}
                }
                let steps = match notice {
                    Notice::MemberReady { .. } | Notice::BrokerReady { .. } | Notice::Exited { .. } => {
                        notice.role().map_or_else(Vec::new, |role| self.children.take_steps(role))
                    }
                    _ => Vec::new(), // other notices do not end a start
                };
                self.reporter.announce(&notice, steps);
                // A broker that has just become ready must not wait for the next tick to publish its release.
                self.refresh_facts();
                if matches!(notice, Notice::BrokerReady { .. } | Notice::Exited { .. }) {
                    self.add_to_last_hour();
                }
                self.wall(&notice);
            }
            Action::Reboot => {
                self.write(|state_dir| {
                    let ordered = reboot::order(state_dir, "rolling restart of the cluster");
                    ordered.map_err(|error| {
                        format!("cannot reboot: failed to write the reboot request to {}: {error}", state_dir.display())
                    })
                });
            }
            Action::AnswerReboot(outcome) => {
                // If the client has disconnected, the machine does not reboot, and the lock is released when the node
                // is healthy.
                let _ = self.reboot.take().map(|answer| answer.send(outcome));
            }
            Action::Ready => self.reporter.notifier.ready(),
            Action::Stopping => {
                self.reboot = None; // the client learns that the supervisor stops
                self.reporter.notifier.stopping();
                self.write(|state_dir| {
                    let marked = mark_stop(state_dir);
                    marked.map_err(|error| format!("cannot record the stop in {}: {error}", state_dir.display()))
                });
            }
            // `end_by` handles these. They arrive here only if the reload was refused.
            Action::Finish { .. } | Action::RestartInPlace => {}
        }
    }

    /// Lets the probes and the child processes connect to the JVM of `role` that starts now.
    fn follow_start(&mut self, role: Role) {
        // A JVM without an entry has the settings of the configuration.
        let running = self.reporter.child.change_running(|it| {
            it.jvms.retain(|jvm| jvm.role != role);
            it.jvms.extend(self.settings.start(role));
        });
        let plan = plan::as_running(&self.plan, &running);
        if plan.config != self.probes.plan().config {
            self.pass(Input::Reading(Reading::OtherSettings));
        }
        self.probes.follow(plan);
        self.pass(Input::Reading(Reading::Storage(Storage::of(&self.probes.plan().config))));
    }

    /// Shows on the console and all terminals why a machine is not shutting down yet, because the operator who requested
    /// the shutdown looks there first.
    fn wall(&self, notice: &Notice) {
        let stop = &self.plan.config.stop;
        let text = match notice {
            Notice::GateWaits { kind: DownKind::Stop, .. } => {
                format!("kafka-node: {}", held_shutdown(notice, stop.gate_limit))
            }
            Notice::GateExpired { .. } => format!("kafka-node: {notice}"),
            _ => return, // no other notice delays a shutdown
        };
        if stop.gate == Gate::Shutdown {
            let journal = self.reporter.journal.clone();
            spawn_blocking(move || {
                // Outside of the unit, the machine's console is not ours.
                if is_for_the_journal() {
                    reboot::to_consoles(&text);
                }
                if let Err(error) = wall(&text) {
                    journal.say(Priority::Debug, format!("cannot write the message to the terminals: {error}"));
                }
            });
        }
    }

    /// Writes a file in `state_dir` outside the loop, because a disk can hang. The program does not exit before the
    /// file is written.
    pub(super) fn write(&self, work: impl FnOnce(&Path) -> Result<(), String> + Send + 'static) {
        let (state_dir, journal) = (self.plan.config.paths.state_dir.clone(), self.reporter.journal.clone());
        spawn_blocking(move || work(&state_dir).map_err(|error| journal.say(Priority::Error, error)));
    }
}
