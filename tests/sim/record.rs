//! The run record on a node's disk. When a supervisor dies, the next one knows only what is written there.
//!
//! The supervisor records a start before it starts the process, the pid and start time immediately after that, and each
//! fact after the action that caused it. A pid alone proves nothing, because another process may have it by now.

use kafka_node_core::model::{Role, RunId, SessionId};
use kafka_node_core::supervisor::{FoundRun, FoundRuns, Liveness, RunFact};

use crate::clock::{Time, to_duration};
use crate::jvm::Jvm;

/// A run on disk.
#[derive(Clone, Debug)]
pub struct Entry {
    pub role: Role,
    pub run: RunId,
    /// The pid and the start time, once the process was started.
    pub process: Option<(i32, Time)>,
    pub sessions: Vec<i64>,
    pub served: bool,
    pub shutdown_announced: bool,
    pub passed_watch: bool,
}

/// The whole record.
#[derive(Clone, Debug, Default)]
pub struct Record {
    pub entries: Vec<Entry>,
}

impl Record {
    /// A process is about to be started.
    pub fn add(&mut self, role: Role, run: RunId) {
        self.entries.push(Entry {
            role,
            run,
            process: None,
            sessions: Vec::new(),
            served: false,
            shutdown_announced: false,
            passed_watch: false,
        });
    }

    /// The process was started.
    pub fn spawned(&mut self, run: RunId, pid: i32, born: Time) {
        if let Some(entry) = self.entry_mut(run) {
            entry.process = Some((pid, born));
        }
    }

    pub fn add_fact(&mut self, run: RunId, fact: RunFact) {
        let Some(entry) = self.entry_mut(run) else { return };
        match fact {
            RunFact::Served => entry.served = true,
            RunFact::ShutdownAnnounced => entry.shutdown_announced = true,
            RunFact::PassedWatch => entry.passed_watch = true,
            RunFact::Session(session) => {
                entry.sessions.retain(|known| *known != session.0);
                entry.sessions.push(session.0);
            }
        }
    }

    pub fn forget(&mut self, run: RunId) {
        self.entries.retain(|entry| entry.run != run);
    }

    pub fn entry(&self, run: RunId) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.run == run)
    }

    fn entry_mut(&mut self, run: RunId) -> Option<&mut Entry> {
        self.entries.iter_mut().find(|entry| entry.run == run)
    }

    /// What the next supervisor finds when it compares the record with the running processes.
    pub fn found(&self, jvms: &[Option<Jvm>; 2], now: Time) -> FoundRuns {
        let runs = self.entries.iter().map(|entry| FoundRun {
            role: entry.role,
            run: entry.run,
            liveness: match entry.process.and_then(|identity| lives(identity, jvms)) {
                Some(jvm) => Liveness::Alive { pid: jvm.pid, age: to_duration(now - jvm.born) },
                None => Liveness::Dead,
            },
            sessions: entry.sessions.iter().map(|session| SessionId(*session)).collect(),
            served: entry.served,
            shutdown_announced: entry.shutdown_announced,
            passed_watch: entry.passed_watch,
        });
        FoundRuns { runs: runs.collect() }
    }
}

/// The process with this pid and start time, not another process with the same pid.
fn lives((pid, born): (i32, Time), jvms: &[Option<Jvm>; 2]) -> Option<&Jvm> {
    jvms.iter().flatten().find(|jvm| jvm.pid == pid && jvm.born == born)
}
