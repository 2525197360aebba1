//! Keeps a writer running while the broker's records need one, and follows its progress.

use std::path::PathBuf;
use std::time::Duration;

use crate::model::{Automatic, Moment, Priority, Role};
use crate::write_back::mode::Mode;
use crate::write_back::risk::{Progress, Risk, WriteBackFigures};

use super::messages::{Output, WriterOrder};
use super::wiring::Node;

#[derive(Debug, Default)]
pub(super) struct WriteBack {
    pub(super) risk: Risk,
    /// The log directories that the broker no longer uses.
    pub(super) offline: Vec<PathBuf>,
    /// `None` while no broker runs.
    mode: Option<Mode>,
    /// The order of the last writer, unless the node has ended it.
    order: Option<WriterOrder>,
    has_exited: bool,
    writers: u64,
    /// Why the write-back gives way, as the journal has it.
    obstacle: Option<String>,
}

impl WriteBack {
    pub(super) fn note(&mut self, now: Moment, writer: u64, path: &str, progress: Progress) {
        if self.is_current(writer) {
            self.risk.note(now, path, progress);
        }
    }

    /// The next writer starts with the next tick at the latest, but not at once: it may exit in the same way.
    pub(super) fn note_exit(&mut self, writer: u64) {
        self.has_exited |= self.is_current(writer);
    }

    fn is_current(&self, writer: u64) -> bool {
        self.order.as_ref().is_some_and(|order| order.number == writer)
    }

    /// The output that replaces the writer, unless it has this order already.
    fn order(&mut self, now: Moment, period: Option<Duration>, log_dirs: Vec<String>) -> Option<Output> {
        let wanted = period.map(|period| WriterOrder { number: self.writers, period, log_dirs });
        if wanted == self.order && !self.has_exited {
            return None;
        }
        self.writers += 1;
        self.has_exited = false;
        self.order = wanted.map(|order| WriterOrder { number: self.writers, ..order });
        self.risk.change_writer(now);
        Some(Output::Writer(self.order.clone()))
    }

    /// A line for the journal, if the write-back begins or ceases to give way.
    fn obstacle_line(&mut self, now: Moment) -> Option<Output> {
        let Some(Mode::Every(period)) = self.mode else { return None };
        let obstacle = self.risk.obstacle(now, period);
        if obstacle == self.obstacle {
            return None;
        }
        self.obstacle = obstacle;
        Some(match &self.obstacle {
            Some(it) => Output::Announce(Priority::Warning, format!("a power cut would now lose more records: {it}")),
            None => Output::Announce(Priority::Info, "new records are synced in time again".to_owned()),
        })
    }
}

impl Node {
    /// `None` while no broker runs. Linux writes a file back after `of_linux`.
    pub fn write_back_figures(&mut self, now: Moment, of_linux: Duration) -> Option<WriteBackFigures> {
        let mode = self.write_back.mode?;
        let mut figures = self.write_back.risk.figures(now, mode, of_linux);
        if mode == Mode::Off && self.storage.mode != Mode::Off {
            figures.reason = "the action write-back only reports; kafka-node actions shows why".to_owned();
        }
        Some(figures)
    }

    pub(super) fn write_back_mode(&self) -> Mode {
        match self.storage.mode {
            Mode::Every(_) if !self.supervisor.acts(Automatic::WriteBack) => Mode::Off,
            mode => mode,
        }
    }

    pub(super) fn follow_write_back(&mut self, now: Moment) {
        let has_broker = self.supervisor.has_process(Role::Kafka) && !self.runs_only_voter;
        let mode = has_broker.then(|| self.write_back_mode());
        let has_slow_disk = self.resources.has_slow_disk(now);
        let write_back = &mut self.write_back;
        write_back.mode = mode;

        let used = if has_broker { &self.storage.log_dirs[..] } else { &[] };
        let online = used.iter().filter(|path| !write_back.offline.contains(path));
        let online = Vec::from_iter(online.map(|path| path.display().to_string()));
        write_back.risk.follow(now, if matches!(mode, Some(Mode::Every(_))) { &online } else { &[] });
        let log_dirs = write_back.risk.without_failed(online);
        let may_sync = write_back.risk.admits_syncs(now, has_slow_disk);
        let period = match mode {
            Some(Mode::Every(period)) if may_sync => Some(period),
            Some(_) | None => None,
        };
        self.outputs.extend(write_back.order(now, period, log_dirs));
        self.outputs.extend(write_back.obstacle_line(now));
    }
}
