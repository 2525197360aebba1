//! A supervisor's part in one kind of long work: the product's follower, and the child process that it starts.

use std::time::Duration;

use kafka_node_core::model::{Moment, WorkTask};
use kafka_node_core::workflow::follower::Follower;
use kafka_node_core::workflow::worker::Outcome;

use crate::invariants::Broken;

use super::process::{Process, Surroundings};

pub struct Followed<W: Surroundings> {
    follower: Follower,
    child: Option<Process<Outcome, W>>,
}

impl<W: Surroundings> Default for Followed<W> {
    fn default() -> Self {
        Followed { follower: Follower::default(), child: None }
    }
}

impl<W: Surroundings> Followed<W> {
    /// The supervisor has read its `task` at this second.
    pub fn follow(&mut self, now: u64, task: Option<WorkTask>, start: impl FnOnce(WorkTask) -> Process<Outcome, W>) {
        if let Some(due) = self.follower.follow(Moment::from_origin(Duration::from_secs(now)), task) {
            assert!(self.child.replace(start(due)).is_none(), "two children do the same kind of work");
        }
    }

    /// Lets the child work for a second. The world reads the documents each second, and reloads a node on its own.
    pub fn run(&mut self) -> Result<(), Broken> {
        if let Some(result) = self.child.as_mut().map(Process::run).transpose()?.flatten() {
            self.child = None;
            self.follower.finish("work", result);
        }
        Ok(())
    }

    pub fn is_idle(&self) -> bool {
        self.child.is_none()
    }
}
