//! Signals to the supervisor, with their sender. SIGTERM and SIGINT request a stop, SIGHUP a reload. The loops in
//! `event_loop` and `orphans` receive them.
//!
//! No signal is lost when the program replaces itself. All threads block these signals, except one that lives as long
//! as [`Signals`]. Before and after that, a signal stays pending in the kernel, which keeps it across an `exec`.
//!
//! Absent on purpose: SIGPIPE, which Rust's runtime ignores at the start of the program, and SIGCHLD, which tokio
//! handles.
//!
//! Effects: handles the signals of the process, on a thread of its own.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::thread::{self, JoinHandle};

use nix::sys::signal::{SigSet, Signal, kill};
use nix::unistd::Pid;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::iterator::{Handle, SignalsInfo};
use signal_hook::low_level::siginfo::Origin;
use tokio::sync::mpsc;

use crate::model::StopCause;

/// Blocks the signals that the loop handles. A signal that arrives before the loop is ready then stays pending, instead
/// of killing the process without a log entry. Call this at the very start of the process: later threads inherit it.
pub fn hold() {
    let _ = handled_signals().thread_block();
}

/// Unblocks the signals in this thread. A child process inherits them blocked.
pub fn release() {
    let _ = handled_signals().thread_unblock();
}

fn handled_signals() -> SigSet {
    let mut set = SigSet::empty();
    for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
        set.add(signal);
    }
    set
}

/// Receives the signals. When it is dropped, those that were not read become pending again.
pub struct Signals {
    received: mpsc::UnboundedReceiver<Origin>,
    handle: Handle,
    thread: Option<JoinHandle<()>>,
}

/// The request that a signal stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignalRequest {
    /// SIGTERM or SIGINT: stop the node.
    Stop(StopCause),
    /// SIGHUP: reload the configuration and the program.
    Reload,
}

impl Signals {
    /// Replaces the default actions of the signals.
    pub fn listen() -> io::Result<Signals> {
        let mut signals = SignalsInfo::<WithOrigin>::new([SIGTERM, SIGINT, SIGHUP])?;
        let (handle, (sender, received)) = (signals.handle(), mpsc::unbounded_channel());
        let thread = thread::Builder::new().name("signals".to_owned()).spawn(move || {
            let forward = |origin| drop(sender.send(origin));
            release();
            signals.forever().for_each(forward);
            hold();
            signals.pending().for_each(forward);
        })?;
        Ok(Signals { received, handle, thread: Some(thread) })
    }

    /// Waits for the next signal. No signal is lost if the future is dropped and the method is called again.
    pub async fn next(&mut self) -> SignalRequest {
        match self.received.recv().await {
            Some(origin) => request(&origin),
            // The thread ends only when this value is dropped.
            None => std::future::pending().await,
        }
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        self.handle.close();
        let _ = self.thread.take().map(JoinHandle::join);
        while let Ok(origin) = self.received.try_recv() {
            let _ = Signal::try_from(origin.signal).map(send_to_self);
        }
    }
}

/// Requests a reload of this process.
pub fn reload() {
    send_to_self(Signal::SIGHUP);
}

/// `raise` would send the signal to the calling thread, which blocks it.
fn send_to_self(signal: Signal) {
    let _ = kill(Pid::this(), signal);
}

fn request(origin: &Origin) -> SignalRequest {
    if origin.signal == SIGHUP {
        return SignalRequest::Reload;
    }
    // The sender of a signal that was made pending again is not known any more.
    let sender = origin.process.filter(|process| process.pid != Pid::this().as_raw());
    SignalRequest::Stop(StopCause::Signal {
        signal: origin.signal,
        pid: sender.map(|process| process.pid),
        uid: sender.map(|process| process.uid),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_names_the_sender_of_its_signal_and_a_hangup_is_no_stop() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let seen = runtime.block_on(async {
            let mut signals = Signals::listen().expect("signals");
            reload();
            let first = signals.next().await;
            let pid = std::process::id().to_string();
            let kill = std::process::Command::new("/bin/sh").args(["-c", "kill -TERM $0; echo $$", &pid]).output();
            let sender = String::from_utf8(kill.expect("a shell").stdout).expect("text").trim().to_owned();
            (first, signals.next().await, sender)
        });
        assert_eq!(seen.0, SignalRequest::Reload);
        let SignalRequest::Stop(cause) = seen.1 else { panic!("{:?}", seen.1) };
        assert!(cause.to_string().starts_with(&format!("SIGTERM from pid {} (uid ", seen.2)), "{cause}");
    }
}
