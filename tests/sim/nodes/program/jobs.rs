//! The node's background jobs, except the watch over the space.

use std::path::Path;

use kafka_node_core::cluster::documents::presence::OVERDUE;
use kafka_node_core::model::Role;
use kafka_node_core::node::{Input, Job, JobKind, Obstacle, Reading, Removal, RunningJvm, StartFiles, WatchedJvm};
use kafka_node_core::resources::sample::{Directory, Jvm, Looks, Sample};
use kafka_node_core::write_back::cut::{Aftermath, Traces};
use kafka_node_core::write_back::last_run::LastRun;

use crate::broker_id;
use crate::clock::{MS, SEC, Time, to_duration};
use crate::invariants::Broken;
use crate::nodes::hardware::page_cache::{DIRTY_EXPIRES, WRITEBACK_INTERVAL};
use crate::nodes::schedule::path;
use crate::nodes::world::{Programs, Task, World};

/// The looks at the broker's threads in a second, and the time between two.
const LOOKS: u32 = 8;
const LOOK_PAUSE: Time = 125 * MS;
const JAVA_JUDGES: Time = 2 * SEC;

impl World {
    pub fn run_job(&mut self, node: usize, job: Job) -> Result<(), Broken> {
        let kind = job.kind();
        match job {
            Job::WatchSpace(round) => return self.watch_space(node, &round),
            Job::Sample { jvms, details } if details.looks => self.after(SEC, node, Task::Sample(jvms)),
            Job::Sample { jvms, .. } => self.sample(node, &jvms, false),
            Job::NoteReady { at_risk, is_left_to_linux } => {
                let now = self.wall_clock(node, self.now);
                let host = &mut self.hosts[node];
                let run = &mut host.machine.state.last_run;
                run.note_ready(now, at_risk.into_iter().map(|it| (it, host.boots.to_string())).collect());
                run.is_left_to_linux = is_left_to_linux;
                let run = run.clone();
                self.end_job(node, kind, Some(Reading::LastRun(run)));
            }
            Job::ReadAftermath => self.end_job(node, kind, Some(Reading::Aftermath(self.aftermath(node)))),
            Job::NoteJudged => {
                self.hosts[node].machine.state.last_run.is_unjudged = false;
                self.end_job(node, kind, None);
            }
            Job::ReadStartFiles(jvms) => {
                let version = self.hosts[node].programs.version;
                let files = |jvm: WatchedJvm| StartFiles::Present { identity: vec![version], are_of_start: jvm.is_new };
                let seen = jvms.into_iter().map(|jvm| (jvm, files(jvm)));
                self.end_job(node, kind, Some(Reading::StartFiles(seen.collect())));
            }
            Job::JudgeStartFiles(roles) => {
                let Programs { version, are_broken } = self.hosts[node].programs;
                for role in roles {
                    let obstacle =
                        are_broken.then(|| Obstacle { cause: "a jar is damaged".into(), remedy: String::new() });
                    self.deliver(
                        JAVA_JUDGES,
                        node,
                        Input::Reading(Reading::Judgement { role, identity: vec![version], obstacle }),
                    );
                }
                self.deliver(JAVA_JUDGES, node, Input::Ended(kind));
            }
            Job::RemoveTemporarySettings => {
                self.end_job(node, kind, Some(Reading::TemporarySettings(Removal::Done(Vec::new()))));
            }
            // No command lowers a minimum here, kafka-node's own topics have no records, and there is no TLS and no secret.
            Job::RestoreMinInsync(_)
            | Job::MovePresenceLeader
            | Job::MaintainTopics(_)
            | Job::ExamineCertificates
            | Job::LoadCertificate { .. }
            | Job::LookForSecrets => self.end_job(node, kind, None),
        }
        Ok(())
    }

    pub fn end_job(&mut self, node: usize, kind: JobKind, reading: Option<Reading>) {
        if let Some(reading) = reading {
            self.deliver(0, node, Input::Reading(reading));
        }
        self.deliver(0, node, Input::Ended(kind));
    }

    /// With `has_looked`, the job has looked at the broker's threads for the last second.
    pub fn sample(&mut self, node: usize, jvms: &[RunningJvm], has_looked: bool) {
        let now = self.now;
        let wall_clock = self.wall_clock(node, now) as i64;
        let host = &mut self.hosts[node];
        let Some(process) = &mut host.process else { return };
        let mut sample = Sample { at: process.moment(now), wall_clock, ..Sample::default() };
        if let Some(&RunningJvm { pid, is_ready, .. }) = jvms.iter().find(|jvm| jvm.role == Role::Kafka) {
            if is_ready {
                process.ready_pid = Some(pid);
            }
            let was_ready = process.ready_pid == Some(pid);
            sample.jvm = Some(Jvm { pid, was_ready, storage: Some(host.traffic), ..Jvm::default() });
            for (directory, disk) in host.disks.iter().enumerate() {
                sample.directories.push(Directory {
                    path: path(directory),
                    pid,
                    has_records: true,
                    probes: disk.probe_times(now),
                    timed: vec![disk.requests],
                    disks: vec![disk.requests],
                });
            }
            if has_looked && let Some(disk) = host.disks.iter().max_by_key(|disk| disk.waiting_quarters()) {
                let waiting = disk.waiting_quarters() * LOOKS / 4;
                let still_waiting = if disk.write_time() >= LOOK_PAUSE { waiting } else { 0 };
                sample.looks = Looks { all: LOOKS, waiting, still_waiting };
            }
        }
        self.end_job(node, JobKind::Resources, Some(Reading::Sample(Box::new(sample))));
    }

    /// The broker may start. Its log directories show how its last run has ended.
    pub fn note_start_after_gap(&mut self, node: usize) {
        let host = &self.hosts[node];
        let traces = |run: &LastRun| {
            let each = host.machine.directories.iter().enumerate().map(|(index, directory)| Traces {
                is_cut: run.cache_of(Path::new(&path(index))).is_some_and(|cache| cache != host.boots.to_string())
                    && directory.clean_stop.is_none(),
                probed: Some(self.wall_clock(node, directory.marked)),
                synced: directory.synced_before,
                is_left_to_linux: run.is_left_to_linux,
            });
            each.collect()
        };
        let mut run = host.machine.state.last_run.clone();
        run.note_start(traces, to_duration(DIRTY_EXPIRES + WRITEBACK_INTERVAL));
        self.hosts[node].machine.state.last_run = run;
    }

    fn aftermath(&self, node: usize) -> Result<Aftermath, String> {
        let (Some(image), true) = (self.readable(), self.reaches_store(node)) else { return Err("no response".into()) };
        let others = || self.all().filter(|other| *other != node);
        let partitions = self.hosted(node).map(|it| {
            (it.state.id.clone(), it.state.replicas.iter().copied().filter(|it| *it != broker_id(node)).collect())
        });
        let running = others().filter(|other| image.sessions[*other].is_some());
        Ok(Aftermath {
            partitions: partitions.collect(),
            running: running.map(|it| (broker_id(it), self.stored(it).and_then(|it| it.facts.gap))).collect(),
            is_settled: others().all(|it| self.online(it).is_some_and(|it| it.seen.healthy && it.age <= OVERDUE)),
        })
    }
}
