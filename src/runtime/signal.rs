//! Signals to the supervisor, with their sender. SIGTERM and SIGINT request a stop, SIGHUP a reload. The loops in
//! `node` and `orphans` receive them.
//!
//! Absent on purpose: SIGPIPE, which Rust's runtime ignores at the start of the program, and SIGCHLD, which tokio
//! handles.
//!
//! Effects: handles the signals of the process.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::future::poll_fn;
use std::io;
use std::pin::Pin;

use futures_core::Stream;
use nix::sys::signal::{SigSet, Signal};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::low_level::siginfo::Origin;
use signal_hook_tokio::SignalsInfo;

use crate::model::StopCause;

/// Blocks the signals that the loop handles later. A signal that arrives before the loop is ready then stays pending,
/// instead of killing the process without a log entry. Call this at the very start of the process, before it has other
/// threads.
pub fn hold() {
    let _ = handled_signals().thread_block();
}

/// Unblocks the signals. Call this when the loop is ready to receive them.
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

pub struct Signals {
    stream: SignalsInfo<WithOrigin>,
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
    /// Replaces the default actions of the signals. Requires a tokio runtime.
    pub fn listen() -> io::Result<Signals> {
        Ok(Signals { stream: SignalsInfo::new([SIGTERM, SIGINT, SIGHUP])? })
    }

    /// Waits for the next signal. No signal is lost if the future is dropped and the method is called again.
    pub async fn next(&mut self) -> SignalRequest {
        match poll_fn(|context| Pin::new(&mut self.stream).poll_next(context)).await {
            Some(origin) => request(&origin),
            // The stream ends only if its handle is closed, which no code does.
            None => std::future::pending().await,
        }
    }
}

/// Requests a reload of this process.
pub fn reload() {
    let _ = signal_hook::low_level::raise(SIGHUP);
}

fn request(origin: &Origin) -> SignalRequest {
    if origin.signal == SIGHUP {
        return SignalRequest::Reload;
    }
    SignalRequest::Stop(StopCause::Signal {
        signal: origin.signal,
        pid: origin.process.map(|process| process.pid),
        uid: origin.process.map(|process| process.uid),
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
            signal_hook::low_level::raise(SIGHUP).expect("raise");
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
