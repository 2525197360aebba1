//! Executes the outputs of the node, and has the effect of each of its jobs.
//!
//! Effects: through `jobs`, reads the machine and starts children; writes to the journal.

use std::sync::Arc;

use kafka_node_core::node::{Job, Output, Reading, SpaceRound};

use crate::cluster::store::REQUEST_TIMEOUT;
use crate::cluster::store::topic_settings::PRESENCE_TOPIC;
use crate::config::{Config, load_texts};
use crate::logs::audit_records;
use crate::model::Automatic;
use crate::model::Priority;
use crate::recover::min_insync::is_lowered;
use crate::resources::sampler::Sampler;
use crate::runtime::child::Request;
use crate::runtime::jobs::Kind;
use crate::runtime::space::Machine;
use crate::runtime::write_back::WriterChild;
use crate::runtime::{certificates, signal, start_files};
use crate::write_back::last_run;

use super::EventLoop;

impl EventLoop {
    pub(super) fn execute(&mut self, output: Output) {
        match output {
            Output::Action(action) => self.perform(action),
            Output::Run(job) => self.start_job(job),
            Output::Writer(order) => {
                // The old child ends before the new one starts.
                self.writer.iter().for_each(WriterChild::disconnect);
                if let Some(order) = order {
                    self.writer = WriterChild::start(order, &self.plan.config.paths.state_dir, &self.jobs).ok();
                }
            }
            Output::Announce(priority, text) => self.reporter.log(priority, None, text),
            // The node repeats such a line every few seconds, so it stays out of the journal.
            Output::Log(Priority::Debug, text) => tracing::debug!("{text}"),
            Output::Log(priority, text) => self.reporter.journal.say(priority, text),
            Output::Unwritten(missing) => self.reporter.announce_unwritten(&missing),
            Output::SaveSwitches(switches) => self.watchdog.save(*switches),
            Output::ShowStatus => self.is_status_outdated = true,
            Output::Reload => signal::reload(),
        }
    }

    fn start_job(&mut self, job: Job) {
        let kind = Kind::Node(job.kind());
        let plan = Arc::clone(&self.plan);
        let child = self.reporter.child.clone();
        let clock = self.reporter.clock;
        match job {
            Job::WatchSpace(round) => {
                let configured = Arc::clone(&plan);
                let first = move || SpaceRound::new_watch(&configured.config);
                self.jobs.run_with(kind, first, move |watch, results| {
                    let mut machine = Machine { config: &plan.config, child, clock, round: &round, results };
                    if let Some(pause) = watch.round(round.circumstances, &mut machine) {
                        results.add(Reading::SpacePause(pause));
                    }
                });
            }
            Job::Sample { jvms, details } => {
                let disks = self.probes.disks.clone();
                let first = move || Sampler::new(plan, clock, disks);
                self.jobs.run_with(kind, first, move |sampler, results| {
                    if details.looks {
                        sampler.look_at_threads();
                    }
                    let sample = sampler.take(&jvms, details);
                    tracing::trace!(?sample, "sampled the resources");
                    results.add(Reading::Sample(Box::new(sample)));
                });
            }
            Job::NoteReady { at_risk, is_left_to_linux } => self.jobs.run(kind, move |results| {
                let run = last_run::note_ready(&plan.config.paths.state_dir, &at_risk, is_left_to_linux);
                results.add(Reading::LastRun(run));
            }),
            Job::ReadAftermath => {
                self.jobs.run(kind, move |results| results.add(Reading::Aftermath(child.ask(Request::Aftermath))))
            }
            Job::NoteJudged => self.jobs.run(kind, move |_| last_run::note_judged(&plan.config.paths.state_dir)),
            Job::RestoreMinInsync(mode) => self.jobs.run(kind, move |results| {
                if is_lowered(&plan.config.paths.state_dir) {
                    results.add(Reading::MinInsync(child.restore_min_insync(mode)));
                }
            }),
            Job::RemoveTemporarySettings => self.jobs.run(kind, move |results| {
                results.add(Reading::TemporarySettings(child.remove_temporary_settings()));
            }),
            Job::MovePresenceLeader => self.jobs.run(kind, move |_| match child.ask(Request::Resign) {
                Ok(Some(broker)) => {
                    let text = format!("broker {broker} now leads {PRESENCE_TOPIC}, because this node is slow");
                    audit_records::acted(Automatic::MovePresenceLeader, text);
                }
                Ok(None) => {}
                Err(error) => tracing::warn!("cannot move the leader of {PRESENCE_TOPIC} from this slow node: {error}"),
            }),
            Job::MaintainTopics(mode) => {
                let topic = self.probes.topic();
                self.jobs.run_task(kind, async move {
                    topic?.maintain(mode, REQUEST_TIMEOUT).await;
                    None
                });
            }
            Job::ReadStartFiles(jvms) => {
                let jvms = Vec::from_iter(jvms.into_iter().map(|jvm| (jvm, self.settings.plan(jvm.role))));
                self.jobs.run(kind, move |results| {
                    let seen = jvms.iter().filter_map(|(jvm, plan)| Some((*jvm, start_files::read(*jvm, plan)?)));
                    results.add(Reading::StartFiles(seen.collect()));
                });
            }
            Job::JudgeStartFiles(roles) => {
                let jvms = Vec::from_iter(roles.into_iter().map(|role| (role, self.settings.plan(role))));
                self.jobs.run(kind, move |results| {
                    for judgement in jvms.iter().filter_map(|(role, plan)| start_files::judge(*role, plan)) {
                        results.add(judgement);
                    }
                });
            }
            Job::ExamineCertificates => {
                let running = self.probes.plan();
                self.jobs.run_task(kind, async move { Some(certificates::examine(&running).await.into()) });
            }
            Job::LoadCertificate { listener } => {
                let running = self.probes.plan();
                self.jobs.run_task(kind, async move { Some(certificates::load(running, listener).await?.into()) });
            }
            Job::LookForSecrets => self.jobs.run(kind, move |results| {
                if has_secret_arrived(&plan.config) {
                    results.add(Reading::SecretArrived);
                }
            }),
        }
    }
}

/// Whether a file can be read now that could not for `loaded`. Blocks.
fn has_secret_arrived(loaded: &Config) -> bool {
    load_texts(&loaded.origin.texts(), &loaded.origin)
        .is_ok_and(|now| loaded.unread_secrets().any(|file| now.unread_secrets().all(|it| it.path != file.path)))
}
