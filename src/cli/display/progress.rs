//! Shows the progress of long work until it ends: on a terminal as one table that is drawn again in place, elsewhere as
//! one line for each event. `report::progress` makes both.
//!
//! Effects: stdout and the size of its terminal, the environment, the clock, signals; queries the brokers.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write, stdout};
use std::time::{Duration, Instant};

use terminal_size::terminal_size_of;

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::store::{REQUEST_TIMEOUT, Store, StoreError};
use crate::config::Config;
use crate::diagnosis::stall::{self, Scope};
use crate::machine::deadline::{Deadline, poll_forever};
use crate::report::progress::WorkProgress;
use crate::report::progress::events::Events;
use crate::report::progress::table::{self, Size};

use crate::cli::Exit;
use crate::cli::can_reboot::cause_lines;
use crate::cli::common::{fail, interrupted, now, print};

/// Time between two reads of the progress.
const PAUSE: Duration = Duration::from_secs(1);
/// Time between two searches for replicas that do not catch up.
const SEARCH_PAUSE: Duration = Duration::from_secs(20);
/// For a terminal that does not tell its size, such as a serial console.
const USUAL_SIZE: Size = Size { columns: 80, rows: 24 };

/// How a command ends: its exit code and its last words.
pub(in crate::cli) type End = (Exit, String);

pub(in crate::cli) struct Screen {
    /// `None` on a terminal.
    events: Option<Events>,
    /// Only errors are printed, because stdout is for JSON.
    is_silent: bool,
    begun: Instant,
    /// What the table shows: the last progress that was read, and the error of a later read.
    work: Option<WorkProgress>,
    error: Option<String>,
}

impl Screen {
    pub(in crate::cli) fn new() -> Screen {
        let moves_cursor = stdout().is_terminal() && std::env::var_os("TERM").is_none_or(|name| name != "dumb");
        Screen {
            events: (!moves_cursor).then(Events::default),
            is_silent: false,
            begun: Instant::now(),
            work: None,
            error: None,
        }
    }

    pub(in crate::cli) fn silent() -> Screen {
        Screen { events: Some(Events::default()), is_silent: true, ..Screen::new() }
    }

    /// Repeats `look` until it has a result, and names what keeps replicas from catching up. `None` after SIGINT or SIGTERM.
    pub(in crate::cli) async fn watch<T>(
        &mut self,
        config: &Config,
        mut look: impl AsyncFnMut(&mut Screen) -> Option<T>,
    ) -> Option<T> {
        let mut next_search = Deadline::after(SEARCH_PAUSE);
        let mut searches = BTreeMap::new();
        let each = async || {
            if next_search.is_over() && !self.is_silent {
                let mut causes = stall::find(config, Scope::Replicas).await;
                causes.sort_by_key(|cause| cause.code);
                causes.dedup_by_key(|cause| cause.code);
                searches.retain(|code, _| causes.iter().any(|cause| cause.code == *code));
                causes.iter().for_each(|cause| *searches.entry(cause.code).or_insert(0_u32) += 1);
                // What only one search finds has passed.
                for cause in causes.iter().filter(|cause| searches.get(cause.code) == Some(&2)) {
                    self.erase();
                    cause_lines(cause).iter().for_each(|line| log(line));
                }
                next_search = Deadline::after(SEARCH_PAUSE);
            }
            look(self).await
        };
        tokio::select! {
            result = poll_forever(PAUSE, each) => Some(result),
            _ = interrupted() => None,
        }
    }

    pub(in crate::cli) fn show(&mut self, work: WorkProgress) {
        match &mut self.events {
            _ if self.is_silent => {}
            Some(events) => events.new_lines(&work, self.begun.elapsed()).iter().for_each(|line| log(line)),
            None => write(&table::redraw(Some(&work), None, size())),
        }
        (self.work, self.error) = (Some(work), None);
    }

    /// Usually the server that stores the plan is just being restarted.
    pub(in crate::cli) fn show_error(&mut self, error: &StoreError) {
        let error = format!("cannot read the progress, retrying: {error}");
        match self.events.as_mut().map(|events| events.needs_line(&error, self.begun.elapsed())) {
            Some(true) if !self.is_silent => log(&error),
            Some(_) => {}
            None => write(&table::redraw(self.work.as_ref(), Some(&error), size())),
        }
        self.error = Some(error);
    }

    /// Removes the table until the next drawing.
    pub(in crate::cli) fn erase(&self) {
        if self.events.is_none() {
            write(&table::redraw(None, None, size()));
        }
    }

    /// Leaves the whole table on the terminal, with the cursor below it. Call it before anything else is printed.
    pub(in crate::cli) fn leave(&mut self) {
        let (work, error) = (self.work.take(), self.error.take());
        if self.events.is_none() && (work.is_some() || error.is_some()) {
            write(&table::last(work.as_ref(), error.as_deref(), size()));
        }
    }

    /// Prints the last words below the table, and returns the exit code.
    pub(in crate::cli) fn end(&mut self, (exit, text): End) -> Exit {
        self.leave();
        if exit != Exit::Yes {
            return fail(exit, &text);
        }
        if !self.is_silent {
            print(&text);
        }
        exit
    }
}

/// The nodes whose kafka-node is online; `None` if that cannot be read.
pub(in crate::cli) async fn online(store: &Store) -> Option<Vec<OnlineNode>> {
    Some(store.presences(REQUEST_TIMEOUT).await.ok()?.into_iter().flatten().collect())
}

/// The size now: the window may have been resized since the last drawing.
fn size() -> Size {
    terminal_size_of(stdout())
        .map_or(USUAL_SIZE, |(width, height)| Size { columns: width.0.into(), rows: height.0.into() })
}

fn log(line: &str) {
    print(&format!("{} {line}", now()));
}

fn write(text: &str) {
    let mut terminal = stdout().lock();
    // The work continues without a terminal.
    let _ = terminal.write_all(text.as_bytes()).and_then(|()| terminal.flush());
}
