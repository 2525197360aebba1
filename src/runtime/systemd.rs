//! The notify thread sends READY, STATUS, STOPPING and WATCHDOG to systemd. It sends WATCHDOG only while the loop is
//! making progress.
//!
//! Sending can block while systemd does not read, so the supervisor's loop only queues its notifications.
//! Systemd 219 supports these four and silently ignores others such as EXTEND_TIMEOUT_USEC
//! (`docs/development/facts.md`).
//!
//! Effects: systemd's notify socket, on a separate thread, and the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use sd_notify::NotifyState;

use crate::logs::log::cut;
use crate::logs::{LONG, lock, wait};

/// Maximum length of the status text in bytes. Systemd 219 accepts datagrams of 4096 bytes, which also contain READY
/// and the keys.
const STATUS_CAP: usize = 3900;
/// Delay before a failed notification is sent again: PID 1 may be re-executing itself.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Queues notifications for systemd; cheap to clone. Does nothing without NOTIFY_SOCKET.
#[derive(Clone, Debug)]
pub struct Notifier {
    shared: Option<Arc<NotifyQueue>>,
}

#[derive(Debug, Default)]
struct NotifyQueue {
    state: Mutex<QueueState>,
    /// Signalled when a notification was queued, and when the thread has finished sending.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    queued: Notifications,
    /// The thread is sending notifications at this moment.
    sending: bool,
    finished: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Notifications {
    ready: bool,
    stopping: bool,
    /// Only the newest status: systemd stores only one.
    status: Option<String>,
}

/// Whether this process is the service of a unit, which starts it again after most exit codes.
pub(crate) fn runs_this_process() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Starts the notify thread if systemd requested notifications. `heartbeat` counts the iterations of the loop. The loop
/// must iterate at least once every quarter of WatchdogSec, even if nothing happens.
pub fn start(heartbeat: Arc<AtomicU64>) -> io::Result<Notifier> {
    if !runs_this_process() {
        return Ok(Notifier { shared: None });
    }
    // This checks WATCHDOG_PID: the watchdog may be meant for another process.
    let limit = sd_notify::watchdog_enabled().filter(|limit| !limit.is_zero());
    let watchdog = limit.map(|limit| Watchdog::new(limit, heartbeat));
    let shared = Arc::new(NotifyQueue::default());
    let sender = Arc::clone(&shared);
    std::thread::Builder::new().name("notify".to_owned()).spawn(move || sender.run(watchdog))?;
    Ok(Notifier { shared: Some(shared) })
}

/// Sends the last status line of a process that is about to exit and has no notify thread. `systemctl status` shows it
/// until the next start. Waits until systemd has received it. Does nothing without NOTIFY_SOCKET.
pub fn last_status(text: &str) {
    if runs_this_process() {
        let _ = notify(&[NotifyState::Status(&one_line(text))]); // the journal has the same text
    }
}

impl Notifier {
    pub fn ready(&self) {
        self.enqueue(|queued| queued.ready = true);
    }

    /// STATUS=: one line for `systemctl status`. If several are queued before the next send, only the newest is sent.
    pub fn status(&self, text: &str) {
        self.enqueue(|queued| queued.status = Some(one_line(text)));
    }

    /// STOPPING=1. Send it only after a stop was requested, because it starts the timer of TimeoutStopSec.
    pub fn stopping(&self) {
        self.enqueue(|queued| queued.stopping = true);
    }

    /// Sends the queued notifications within `limit`, and ends the thread. Returns whether all were sent.
    pub fn finish(&self, limit: Duration) -> bool {
        let Some(shared) = &self.shared else { return true };
        let begun = Instant::now();
        let mut state = lock(&shared.state);
        let pending = |state: &QueueState| state.sending || state.queued != Notifications::default();
        while pending(&state) && begun.elapsed() < limit {
            state = wait(&shared.changed, state, limit.saturating_sub(begun.elapsed()));
        }
        state.finished = true;
        shared.changed.notify_all();
        !pending(&state)
    }

    fn enqueue(&self, change: impl FnOnce(&mut Notifications)) {
        if let Some(shared) = &self.shared {
            change(&mut lock(&shared.state).queued);
            shared.changed.notify_all();
        }
    }
}

impl NotifyQueue {
    /// The main function of the notify thread.
    fn run(&self, mut watchdog: Option<Watchdog>) {
        let mut retry_at = Instant::now();
        let mut state = lock(&self.state);
        while !state.finished {
            let now = Instant::now();
            let ping = watchdog.as_mut().is_some_and(|watchdog| watchdog.is_due(now));
            if watchdog.as_ref().is_some_and(Watchdog::is_overdue) {
                std::process::abort(); // what systemd's watchdog does; the JVMs are not affected
            }
            let waits_for_retry = now < retry_at;
            let queued = if waits_for_retry { Notifications::default() } else { std::mem::take(&mut state.queued) };
            state.sending = queued != Notifications::default();
            if !ping && !state.sending {
                let next = watchdog
                    .iter()
                    .map(|watchdog| watchdog.next_check)
                    .chain(waits_for_retry.then_some(retry_at))
                    .min();
                state = wait(&self.changed, state, next.map_or(LONG, |next| next.saturating_duration_since(now)));
                continue;
            }
            drop(state);
            let sent = notify(&queued.states(ping));
            state = lock(&self.state);
            if sent.is_err() && state.sending {
                state.queued.ready |= queued.ready;
                state.queued.stopping |= queued.stopping;
                // A newer status replaces the one that could not be sent.
                state.queued.status = state.queued.status.take().or(queued.status);
                retry_at = Instant::now() + RETRY_AFTER;
            }
            state.sending = false;
            self.changed.notify_all();
        }
    }
}

impl Notifications {
    fn states(&self, ping: bool) -> Vec<NotifyState<'_>> {
        let ready = self.ready.then_some(NotifyState::Ready);
        let stopping = self.stopping.then_some(NotifyState::Stopping);
        let status = self.status.as_deref().map(NotifyState::Status);
        [ready, stopping, status, ping.then_some(NotifyState::Watchdog)].into_iter().flatten().collect()
    }
}

/// Sends notifications. The sd-notify crate treats the name of the socket as a path, but container managers and old
/// systemd releases use abstract sockets (`@name`).
fn notify(states: &[NotifyState<'_>]) -> io::Result<()> {
    let socket = std::env::var_os("NOTIFY_SOCKET").unwrap_or_default();
    let Some(name) = socket.as_bytes().strip_prefix(b"@") else { return sd_notify::notify(states) };
    let text: String = states.iter().map(|state| format!("{state}\n")).collect();
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &SocketAddr::from_abstract_name(name)?).map(|_| ())
}

/// Decides when to ping systemd's watchdog, and whether the loop has made progress since the last ping.
struct Watchdog {
    interval: Duration,
    heartbeat: Arc<AtomicU64>,
    /// The value of `heartbeat` at the last ping.
    last_beat: Option<u64>,
    next_check: Instant,
    /// The checks in a row that found no new heartbeat.
    missed: u32,
}

impl Watchdog {
    fn new(limit: Duration, heartbeat: Arc<AtomicU64>) -> Watchdog {
        Watchdog { interval: limit / 2, heartbeat, last_beat: None, next_check: Instant::now(), missed: 0 }
    }

    /// Whether the loop has stood still for twice the limit, and systemd has not acted. It disarms its watchdog when a
    /// stop begins, until the next ping, and the unit's stop has no time limit. Checks are counted, not time, so that a
    /// pause of the whole machine does not count.
    fn is_overdue(&self) -> bool {
        self.missed >= 40
    }

    /// Can be called at any time. Returns `true` at most once per half of the limit, and only if the loop has iterated
    /// since the last time.
    fn is_due(&mut self, now: Instant) -> bool {
        if now < self.next_check {
            return false;
        }
        let beat = self.heartbeat.load(Ordering::Relaxed);
        if self.last_beat == Some(beat) {
            // Check again soon. If the loop was only late at this moment, a ping after another half of the limit would
            // be too late, and systemd would kill the process.
            self.next_check = now + self.interval / 10;
            self.missed += 1;
            return false;
        }
        (self.last_beat, self.missed) = (Some(beat), 0);
        self.next_check = now + self.interval;
        true
    }
}

/// Replaces control characters by spaces, because a line feed in the status would start a new field. Shortens the text
/// to `STATUS_CAP` bytes.
fn one_line(text: &str) -> String {
    let line: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    match cut(&line, STATUS_CAP) {
        (_, "") => line,
        (head, _) => format!("{head}..."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_is_earned_by_a_heartbeat_that_moved() {
        let heartbeat = Arc::new(AtomicU64::new(0));
        let mut watchdog = Watchdog::new(Duration::from_secs(30), Arc::clone(&heartbeat));
        let start = watchdog.next_check;
        let after = |seconds: u64| start + Duration::from_secs(seconds);
        assert!(watchdog.is_due(start), "the first says that the thread is there");
        heartbeat.store(1, Ordering::Relaxed);
        assert!(!watchdog.is_due(after(14)), "not before half of the limit");
        assert!(watchdog.is_due(after(15)));
        assert!(!watchdog.is_due(after(30)), "a loop that stands still gets no ping");
        heartbeat.store(2, Ordering::Relaxed);
        assert!(watchdog.is_due(after(32)), "and one that was late gets it soon after");
        for seconds in 47..200 {
            assert!(!watchdog.is_due(after(seconds)), "{seconds}");
        }
    }

    #[test]
    fn a_loop_that_stands_still_is_overdue_only_after_systemd_would_have_acted() {
        let mut watchdog = Watchdog::new(Duration::from_secs(30), Arc::default());
        let start = watchdog.next_check;
        let overdue = (0..1000).find(|second| {
            watchdog.is_due(start + Duration::from_secs(*second));
            watchdog.is_overdue()
        });
        assert!(overdue.is_some_and(|second| (60..120).contains(&second)), "{overdue:?}");
    }

    #[test]
    fn a_status_is_one_line_of_a_datagram() {
        assert_eq!(one_line("waits\nREADY=1"), "waits READY=1");
        let long = one_line(&"ä".repeat(5000));
        assert!(long.len() < 4096 && long.ends_with("..."), "{}", long.len());
    }
}
