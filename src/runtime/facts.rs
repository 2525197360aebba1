//! Measures what this node publishes for people on other nodes: the release of Kafka that runs, and the free disk
//! space. `node` adds it to the presence.
//!
//! Effects: reads `/proc` and the sizes of file systems, on a thread that may block; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::logs::lock;
use crate::machine::deadline::Deadline;
use crate::machine::last_broker::release_of;
use crate::model::NodeFacts;
use crate::report::figures::disk;

/// Time between two measurements of the disks. With ZooKeeper a change of the result costs a write.
const DISK_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Facts {
    /// The last result, and the JVM whose release it names.
    measured: Arc<Mutex<(NodeFacts, Option<i32>)>>,
    disks_due: Option<Deadline>,
    thread: Option<JoinHandle<()>>,
}

impl Facts {
    /// What is known now. `jvm` is the process whose release counts.
    pub(super) fn current(&self, jvm: Option<i32>) -> NodeFacts {
        let (facts, measured_jvm) = lock(&self.measured).clone();
        NodeFacts { kafka_release: facts.kafka_release.filter(|_| measured_jvm == jvm), ..facts }
    }

    /// Starts to measure what is unknown or old, unless the last measurement hangs.
    pub(super) fn refresh(&mut self, jvm: Option<i32>, directories: impl FnOnce() -> Vec<PathBuf>) {
        let new_jvm = jvm.filter(|_| self.current(jvm).kafka_release.is_none());
        let are_disks_due = self.disks_due.is_none_or(Deadline::is_over);
        if (new_jvm.is_none() && !are_disks_due) || self.thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }
        if are_disks_due {
            self.disks_due = Some(Deadline::after(DISK_INTERVAL));
        }
        let (measured, directories) = (Arc::clone(&self.measured), directories());
        let measure = move || {
            if let Some(release) = new_jvm.and_then(release_of) {
                let mut measured = lock(&measured);
                (measured.0.kafka_release, measured.1) = (Some(release), new_jvm);
            }
            if are_disks_due {
                let free = directories.iter().filter_map(|path| disk(path)).map(|disk| disk.free_percent()).min();
                lock(&measured).0.disk_free_percent = free;
            }
        };
        // Not a thread of the runtime: the supervisor would wait for it when it exits.
        self.thread = thread::Builder::new().name("facts".to_owned()).spawn(measure).ok();
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn the_release_is_that_of_the_running_jvm_and_the_disks_are_measured_rarely() {
        let directory = tempfile::tempdir().expect("a directory");
        let jar = File::create(directory.path().join("kafka_2.13-3.9.1.jar")).expect("a jar");
        let mut child = Command::new("cat").stdin(Stdio::piped()).stdout(jar).spawn().expect("cat");
        let (jvm, mut facts) = (i32::try_from(child.id()).ok(), Facts::default());
        let mut refresh = |jvm, directory: PathBuf| {
            facts.refresh(jvm, || vec![directory]);
            facts.thread.take().map(|thread| thread.join().map(|()| facts.current(jvm)).expect("no panic"))
        };
        let down = refresh(None, directory.path().to_owned()).expect("a measurement");
        let running = refresh(jvm, "/no/such".into());
        let again = refresh(jvm, "/no/such".into());
        child.wait().expect("it exits when its input is closed");
        assert!(down.kafka_release.is_none() && down.disk_free_percent.is_some(), "{down:?}");
        assert_eq!(running, Some(NodeFacts { kafka_release: Some("3.9.1".to_owned()), ..down.clone() }));
        assert_eq!((again, facts.current(Some(1)), facts.current(None)), (None, down.clone(), down));
    }
}
