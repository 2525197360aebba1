//! Runs an operation that may hang (a name lookup, a disk access, a program) on its own thread, and waits for the
//! result with a time limit. `preflight`, `survey` and `programs` use it.
//!
//! Effects: starts a thread for each operation.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use super::deadline::Deadline;

/// Maximum number of threads at a time; only operations that hang can add up to it. Above it, a new operation does not
/// start, and has no result.
const MOST_THREADS: usize = 64;

/// The result of an operation, which may not exist yet.
#[derive(Debug)]
pub struct Pending<T>(Option<mpsc::Receiver<T>>);

static THREADS: AtomicUsize = AtomicUsize::new(0);

/// Runs `operation` on its own thread. If it never returns, the thread is abandoned.
pub fn spawn<T: Send + 'static>(operation: impl FnOnce() -> T + Send + 'static) -> Pending<T> {
    /// Decrements the counter when the thread ends, even by a panic.
    struct Counted;
    impl Drop for Counted {
        fn drop(&mut self) {
            THREADS.fetch_sub(1, Ordering::Relaxed);
        }
    }
    let counted = Counted;
    if THREADS.fetch_add(1, Ordering::Relaxed) >= MOST_THREADS {
        return Pending(None);
    }
    let (sender, result) = mpsc::channel();
    let spawned = thread::Builder::new().name("preflight".into()).spawn(move || {
        let _counted = counted;
        let _ = sender.send(operation());
    });
    Pending(spawned.ok().map(|_| result))
}

/// Runs requests on a thread with an event loop of its own, for a caller that may block. `None` if they have not
/// finished by `deadline`.
pub fn block_on<T: Send + 'static>(
    deadline: Deadline,
    requests: impl AsyncFnOnce() -> T + Send + 'static,
) -> Option<T> {
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let result = runtime.block_on(async { tokio::time::timeout(deadline.left(), requests()).await.ok() });
        // Do not wait for a thread that hangs in a DNS lookup.
        runtime.shutdown_background();
        result
    };
    spawn(run).wait(deadline).flatten()
}

impl<T> Pending<T> {
    /// The result; `None` if the operation has not finished by `deadline`.
    pub fn wait(&self, deadline: Deadline) -> Option<T> {
        self.0.as_ref()?.recv_timeout(deadline.left()).ok()
    }
}
