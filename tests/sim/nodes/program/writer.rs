//! The child that syncs the broker's records, with the real pace. All partitions of a disk fit into one batch.

use kafka_node_core::model::Automatic;
use kafka_node_core::node::{Input, Reading, WriterOrder};
use kafka_node_core::write_back::pace::{Batch, Pace};
use kafka_node_core::write_back::risk::Progress;

use crate::clock::{Time, to_duration, to_time};
use crate::invariants::Broken;
use crate::nodes::schedule::path;
use crate::nodes::world::World;

pub struct Writer {
    order: WriterOrder,
    /// By log directory.
    threads: Vec<Thread>,
}

#[derive(Default)]
struct Thread {
    pace: Pace,
    next_round: Time,
    /// When the round began that is under way, and the end of each log by then.
    round: Option<(Time, Vec<(usize, u64)>)>,
    batch: Batch,
    /// The last report was [`Progress::Complete`].
    is_complete: bool,
}

impl World {
    pub fn replace_writer(&mut self, node: usize, order: Option<WriterOrder>) -> Result<(), Broken> {
        if order.is_some() {
            self.note_action(Automatic::WriteBack)?;
        }
        let threads = Vec::from_iter((0..self.cluster.directories).map(|_| Thread::default()));
        if let Some(process) = &mut self.hosts[node].process {
            process.writer = order.map(|order| Writer { order, threads });
        }
        Ok(())
    }

    pub fn begin_writer_rounds(&mut self) {
        for node in self.all() {
            for directory in 0..self.cluster.directories {
                if let Some(progress) = self.begin_round(node, directory) {
                    self.report(node, directory, progress);
                }
            }
        }
    }

    pub fn end_writer_rounds(&mut self) {
        for node in self.all() {
            for directory in 0..self.cluster.directories {
                if let Some(progress) = self.end_round(node, directory) {
                    self.report(node, directory, progress);
                }
            }
        }
    }

    fn begin_round(&mut self, node: usize, directory: usize) -> Option<Progress> {
        let host = &mut self.hosts[node];
        let thread = &mut host.process.as_mut()?.writer.as_mut()?.threads[directory];
        let logs = &mut host.machine.directories[directory].logs;
        let mut progress = None;
        if thread.round.is_none() && self.now >= thread.next_round {
            let dirty = logs.iter().filter(|(_, log)| log.dirty() > 0);
            let ends = Vec::from_iter(dirty.map(|(partition, log)| (*partition, log.len())));
            progress = match (thread.is_complete, ends.is_empty()) {
                (false, true) => Some(Progress::Complete),
                (true, false) => Some(Progress::Behind(to_duration(0))),
                (false, false) | (true, true) => None,
            };
            thread.is_complete = ends.is_empty();
            thread.batch = Batch { partitions: ends.len(), bytes: logs.values().map(|log| log.dirty()).sum() };
            thread.round = (!ends.is_empty()).then_some((self.now, ends));
        }
        for (partition, end) in thread.round.iter().flat_map(|(_, ends)| ends) {
            if let Some(log) = logs.get_mut(partition).filter(|log| log.synced < *end) {
                log.begin_flush(self.now);
            }
        }
        progress
    }

    fn end_round(&mut self, node: usize, directory: usize) -> Option<Progress> {
        let now = self.moment();
        let (began, _) = self.hosts[node].process.as_ref()?.writer.as_ref()?.threads[directory].round.as_ref()?;
        let took = to_duration(self.now - began);
        let synced_before = self.wall_clock(node, *began);
        let host = &mut self.hosts[node];
        let content = &mut host.machine.directories[directory];
        let Writer { order, threads } = host.process.as_mut()?.writer.as_mut()?;
        let thread = &mut threads[directory];
        let is_synced =
            |(partition, end): &(usize, u64)| content.logs[partition].synced >= content.logs[partition].len().min(*end);
        let (_, ends) = thread.round.as_ref()?;
        if !ends.iter().all(is_synced) {
            return None;
        }
        let syncs = ends.len() + 1; // with the mark
        content.synced_before = Some(synced_before);
        let pause = thread.pace.after_batch(thread.batch, now - took, now);
        let pause = pause.max(thread.pace.after_round(took, order.period, syncs));
        thread.round = None;
        thread.next_round = self.now + to_time(pause);
        Some(Progress::Behind(took))
    }

    fn report(&mut self, node: usize, directory: usize, progress: Progress) {
        let writer = self.hosts[node].process.as_ref().and_then(|it| it.writer.as_ref());
        let writer = writer.expect("the writer that has made this progress").order.number;
        self.deliver(0, node, Input::Reading(Reading::Synced { writer, path: path(directory), progress }));
    }
}
