//! Keeps the child of `write_back::writer` running while the broker needs it, and follows its progress.
//!
//! Effects: a child process, and a thread that reads from it; reads `/proc/sys`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::{self, BufRead, BufReader};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::config::Config;
use crate::logs::lock;
use crate::machine::background::{Pending, spawn};
use crate::machine::clock::Clock;
use crate::machine::deadline::Deadline;
use crate::machine::disk_child::{self, Polled, send};
use crate::model::{Priority, Shortage};
use crate::write_back::kernel;
use crate::write_back::mode::Mode;
use crate::write_back::risk::{Progress, Risk, WriteBackFigures};
use crate::write_back::writer::Order;

/// A child that waits for a disk cannot exit.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

pub(super) struct WriteBackWatch {
    clock: Clock,
    risk: Arc<Mutex<Risk>>,
    /// `None` while no broker runs.
    mode: Option<Mode>,
    child: Option<Child>,
    /// Why the write-back gives way, as the journal has it.
    obstacle: Option<String>,
}

struct Child {
    order: Order,
    connection: UnixStream,
    end: Pending<()>,
}

impl WriteBackWatch {
    pub(super) fn new(clock: Clock) -> WriteBackWatch {
        WriteBackWatch { clock, risk: Arc::default(), mode: None, child: None, obstacle: None }
    }

    /// Starts or ends the child. `broker` is the configuration of the broker that runs.
    pub(super) fn follow(&mut self, broker: Option<&Config>, offline: &[PathBuf], has_slow_disk: bool) {
        self.mode = broker.map(Mode::of_broker);
        let online = broker.iter().flat_map(|config| &config.kafka.log_dirs).filter(|path| !offline.contains(path));
        let log_dirs = lock(&self.risk).without_failed(online.map(|path| path.display().to_string()).collect());
        let may_sync = lock(&self.risk).admits_syncs(self.clock.now(), has_slow_disk);
        let order = match broker.zip(self.mode) {
            Some((config, Mode::Every(period))) if may_sync => {
                Some(Order { period, log_dirs, state_dir: config.paths.state_dir.clone() })
            }
            _ => None,
        };
        if self.child.as_ref().is_some_and(|it| Some(&it.order) == order.as_ref() && it.end.is_running()) {
            return;
        }
        self.end_child(Duration::ZERO);
        lock(&self.risk).begin(self.clock.now(), order.as_ref().map_or(&[], |order| &order.log_dirs));
        self.child = order.and_then(|order| self.start(order).ok());
    }

    pub(super) fn figures(&self) -> Option<WriteBackFigures> {
        Some(lock(&self.risk).figures(self.clock.now(), self.mode?, kernel::own_delay()))
    }

    pub(super) fn shortages(&self) -> Vec<Shortage> {
        Vec::from_iter(lock(&self.risk).shortage())
    }

    /// A line for the journal, if the write-back begins or ceases to give way.
    pub(super) fn take_news(&mut self) -> Option<(Priority, String)> {
        let Some(Mode::Every(period)) = self.mode else { return None };
        let obstacle = lock(&self.risk).obstacle(self.clock.now(), period);
        if obstacle == self.obstacle {
            return None;
        }
        self.obstacle = obstacle;
        Some(match &self.obstacle {
            Some(obstacle) => (Priority::Warning, format!("a power cut would now lose more records: {obstacle}")),
            None => (Priority::Info, "new records are synced in time again".to_owned()),
        })
    }

    /// Blocks until the child has exited, so that a reload leaves no zombie.
    pub(super) fn close(mut self) {
        self.end_child(CLOSE_LIMIT);
    }

    fn end_child(&mut self, limit: Duration) {
        if let Some(child) = self.child.take() {
            let _ = child.connection.shutdown(Shutdown::Both);
            child.end.wait(Deadline::after(limit));
        }
    }

    fn start(&self, order: Order) -> io::Result<Child> {
        let (mut connection, theirs) = UnixStream::pair()?;
        send(&mut connection, &order)?;
        let replies = BufReader::new(Polled(connection.try_clone()?));
        let risk = Arc::clone(&self.risk);
        let clock = self.clock;
        let end = spawn(move || {
            let Ok(mut child) = disk_child::start("kafka-node-sync", "write-back", theirs) else { return };
            for line in replies.lines().map_while(Result::ok) {
                if let Ok((path, progress)) = serde_json::from_str::<(String, Progress)>(&line) {
                    lock(&risk).note(clock.now(), &path, progress);
                }
            }
            let _ = child.kill();
            let _ = child.wait();
        });
        Ok(Child { order, connection, end })
    }
}
