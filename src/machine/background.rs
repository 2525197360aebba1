//! Runs an operation that may hang (a name lookup, a disk access, a program) on its own thread, and waits for the
//! result with a time limit. `start_facts`, `surroundings` and `programs` use it.
//!
//! Operations and results are boxed. Otherwise each caller would get its own copy of the code for threads, channels and
//! tasks, about a tenth of the program.
//!
//! Effects: starts a thread for each operation, or one for all operations of a [`Worker`].

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::any::Any;
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::task::{Context, Poll};
use std::thread;

use tokio::task::{JoinError, JoinHandle};

use super::deadline::Deadline;

/// Maximum number of threads at a time; only operations that hang can add up to it. Above it, a new operation does not
/// start, and has no result.
const MOST_THREADS: usize = 64;

/// The result of an operation, which may not exist yet.
#[derive(Debug)]
pub struct Pending<T>(Option<mpsc::Receiver<Boxed>>, PhantomData<fn() -> T>);

/// The result of [`spawn_blocking`]. The operation continues if this is dropped.
#[derive(Debug)]
pub struct Blocking<T>(JoinHandle<Boxed>, PhantomData<fn() -> T>);

pub(crate) type Boxed = Box<dyn Any + Send>;
type Operation = Box<dyn FnOnce() -> Boxed + Send>;

static THREADS: AtomicUsize = AtomicUsize::new(0);

/// Runs `operation` on its own thread. If it never returns, the thread is abandoned.
pub fn spawn<T: Send + 'static>(operation: impl FnOnce() -> T + Send + 'static) -> Pending<T> {
    Pending(on_new_thread(boxed(operation)), PhantomData)
}

/// Runs `operation` on one of the threads that the caller's event loop has for blocking work.
pub fn spawn_blocking<T: Send + 'static>(operation: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking(tokio::task::spawn_blocking(boxed(operation)), PhantomData)
}

fn boxed<T: Send + 'static>(operation: impl FnOnce() -> T + Send + 'static) -> Operation {
    Box::new(move || Box::new(operation()))
}

/// `T` must be the type that was boxed.
#[expect(clippy::expect_used, reason = "each caller boxes and unboxes with the same type parameter")]
pub(crate) fn unboxed<T: 'static>(result: Boxed) -> T {
    *result.downcast().expect("the type of the operation")
}

fn on_new_thread(operation: Operation) -> Option<mpsc::Receiver<Boxed>> {
    /// Decrements the counter when the thread ends, even by a panic.
    struct Counted;
    impl Drop for Counted {
        fn drop(&mut self) {
            THREADS.fetch_sub(1, Ordering::Relaxed);
        }
    }
    let counted = Counted;
    if THREADS.fetch_add(1, Ordering::Relaxed) >= MOST_THREADS {
        return None;
    }
    let (sender, result) = mpsc::channel();
    let spawned = thread::Builder::new().name("preflight".into()).spawn(move || {
        let _counted = counted;
        let _ = sender.send(operation());
    });
    spawned.ok().map(|_| result)
}

/// Runs requests on a thread with an event loop of its own, for a caller that may block. `None` if they have not
/// finished by `deadline`.
pub fn block_on<T: Send + 'static>(
    deadline: Deadline,
    requests: impl AsyncFnOnce() -> T + Send + 'static,
) -> Option<T> {
    let run = move || {
        let mut result = None;
        on_new_loop(deadline, pin!(async { result = Some(requests().await) }));
        result
    };
    spawn(run).wait(deadline).flatten()
}

fn on_new_loop(deadline: Deadline, requests: Pin<&mut dyn Future<Output = ()>>) {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
    let _ = runtime.block_on(async { tokio::time::timeout(deadline.left(), requests).await });
    // Do not wait for a thread that hangs in a DNS lookup.
    runtime.shutdown_background();
}

/// One thread for an operation that is repeated and may hang. It ends when this value is dropped.
#[derive(Debug, Default)]
pub struct Worker(Option<mpsc::Sender<Box<dyn FnOnce() + Send>>>);

impl Worker {
    /// Runs `operation` after the earlier ones.
    pub fn spawn<T: Send + 'static>(&mut self, operation: impl FnOnce() -> T + Send + 'static) -> Pending<T> {
        Pending(Some(self.enqueue(boxed(operation))), PhantomData)
    }

    fn enqueue(&mut self, operation: Operation) -> mpsc::Receiver<Boxed> {
        let (sender, result) = mpsc::channel();
        let mut job: Box<dyn FnOnce() + Send> = Box::new(move || drop(sender.send(operation())));
        if let Some(jobs) = &self.0 {
            match jobs.send(job) {
                Ok(()) => return result,
                Err(mpsc::SendError(unsent)) => job = unsent, // the thread has panicked
            }
        }
        let (jobs, queue) = mpsc::channel();
        let work = move || std::iter::once(job).chain(queue).for_each(|job| job());
        self.0 = thread::Builder::new().name("worker".into()).spawn(work).ok().map(|_| jobs);
        result
    }

    /// `false` if the last operation got no thread.
    pub fn has_thread(&self) -> bool {
        self.0.is_some()
    }
}

impl<T: 'static> Pending<T> {
    /// Whether the operation has neither finished nor failed. Drops its result.
    pub fn is_running(&self) -> bool {
        self.0.as_ref().is_some_and(|result| matches!(result.try_recv(), Err(mpsc::TryRecvError::Empty)))
    }

    /// The result; `None` if the operation has not finished by `deadline`.
    pub fn wait(&self, deadline: Deadline) -> Option<T> {
        self.0.as_ref()?.recv_timeout(deadline.left()).ok().map(unboxed)
    }
}

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_ok(unboxed)
    }
}

#[cfg(test)]
mod worker_tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_worker_keeps_its_thread_and_replaces_it_after_a_panic() {
        let mut worker = Worker::default();
        let thread_of = |worker: &mut Worker| {
            worker.spawn(|| thread::current().id()).wait(Deadline::after(Duration::from_secs(60)))
        };
        let first = thread_of(&mut worker).expect("a thread");
        assert_eq!(thread_of(&mut worker), Some(first));
        worker.spawn(|| std::panic::resume_unwind(Box::new(())));
        // An operation that was queued behind the panic has no result.
        assert!((0..100).find_map(|_| thread_of(&mut worker)).is_some_and(|next| next != first));
    }
}
