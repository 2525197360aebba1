//! Finds out whether the disk of a directory completes writes: a small synced write, which may block for ever.
//! `runtime::probes` calls it for the data directories of the running JVMs, and `resources` reads the times.
//!
//! A child process writes ([`serve`]). It reads one directory a line from stdin, and exits at the end of that.
//!
//! A disk that is merely slow must not count as stalled, and on a busy one a sync can take many seconds. So the wait
//! counts only from the last sign of life of its `block_devices`. ZFS, btrfs and NFS have no such counters. There the
//! wait counts only while the JVM itself waits for a disk, and has no storage traffic.
//!
//! Absent on purpose: write errors. The JVM gets them too, and handles them itself.
//!
//! Effects: a child process that overwrites a file in each directory; threads; reads `/sys` and `/proc`; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::model::{DeviceActivity, Moment, ProbeTimes, ProcessState};
use crate::supervisor::policy::{DISK_AGAIN, PROGRESS_BYTES};

use super::background::{Worker, spawn};
use super::block_devices::{Stack, Watch};
use super::clock::{Clock, unix_millis};
use super::deadline::Deadline;
use super::disk_child::{self, Polled, send};
use super::process_counters::{self, ProcessCounters};
use super::processes::set_own_name;
use super::time_file::TimeFile;

pub const PROBE_FILE: &str = ".kafka-node-probe";
pub(crate) const PROBE: TimeFile = TimeFile {
    name: PROBE_FILE,
    head: "kafka-node overwrites this file to notice a stalled disk. It is safe to delete.\n",
};

/// A disk that struggles gets no further write for this multiple of the time that the last one took, as long as it
/// completes those of others. So the probes take no noticeable share from the JVM.
const REST_FACTOR: u32 = 20;
const LONGEST_REST: Duration = Duration::from_secs(60);

/// After this long without any traffic of the JVM, a few pages are no sign of life. It also writes its counters and its
/// log of collections, usually to another disk.
const LONG_QUIET: Duration = Duration::from_secs(5);

/// How many writes to a directory are remembered.
const TIMED_WRITES: usize = 4;

/// The hidden command of the child.
const COMMAND: &str = "probe-disks";

/// A directory whose write is pending, the time since the last sign of life of its disk, and what its device does.
pub type Pending = (PathBuf, Duration, DeviceActivity);

/// How long the writes to a directory of the JVM `pid` take.
#[derive(Debug)]
pub struct Timing {
    pub path: PathBuf,
    pub pid: i32,
    pub device: Option<u64>,
    pub probes: ProbeTimes,
}

/// The writes in progress. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Disks(Arc<(Mutex<State>, Condvar)>);

#[derive(Debug, Default)]
struct State {
    /// The connection to the child, until that is reaped.
    writer: Option<UnixStream>,
    /// No further child starts.
    is_closed: bool,
    directories: BTreeMap<PathBuf, Directory>,
}

#[derive(Debug, Default)]
struct Directory {
    device: Option<u64>,
    /// When the write that is pending was requested.
    requested: Option<Instant>,
    /// When the child began that write. A child that does not run says nothing about the disk.
    begun: Option<Instant>,
    /// Its block devices during that write.
    watch: Watch,
    /// If they have no counters: since when the JVM has waited without storage traffic, and its bytes of such traffic.
    quiet: Option<(Instant, u64)>,
    /// After a write: until when the disk may rest, and its block devices since then.
    rest: Option<(Deadline, Watch)>,
    history: History,
}

/// The writes during one run of a JVM.
#[derive(Debug, Default)]
struct History {
    /// `None` if no JVM uses the directory.
    pid: Option<i32>,
    times: Vec<Duration>,
    last_end: Option<Instant>,
}

/// What the child reports about the write to a directory.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Step {
    Begun,
    /// Only if it differs from that of the last write: each report wakes a thread of the supervisor.
    Device(u64),
    /// With the time that the disk took.
    Ended(Duration),
}

/// What a probe uses of the machine; tests replace it.
#[derive(Clone, Copy)]
struct Machine {
    /// Starts the writer, with this end of the connection.
    start: fn(UnixStream) -> io::Result<Option<Child>>,
    stack: fn(u64) -> Option<Stack>,
    process: fn(i32) -> Option<ProcessCounters>,
}

impl Disks {
    /// Begins a write in each directory that has none pending, and waits up to `limit` for them. `used` has the pid of
    /// each directory's JVM. Blocks.
    pub fn probe(&self, used: &BTreeMap<PathBuf, i32>, limit: Duration) -> Vec<Pending> {
        let process = |pid| process_counters::read(Path::new("/proc"), pid).ok();
        self.probe_on(Machine { start: start_child, stack: Stack::of, process }, used, limit)
    }

    /// Of the directories of the last probe, once a write has begun there.
    pub fn timings(&self) -> Vec<Timing> {
        let since = |at: Option<Instant>| at.map_or(Duration::ZERO, |at| at.elapsed());
        let timing = |(path, directory): (&PathBuf, &Directory)| {
            let Directory { device, begun, history, .. } = directory;
            begun.or(history.last_end)?;
            let probes =
                ProbeTimes { ended: history.times.clone(), age: since(history.last_end), pending: since(*begun) };
            Some(Timing { path: path.clone(), pid: history.pid?, device: *device, probes })
        };
        self.lock().directories.iter().filter_map(timing).collect()
    }

    /// Waits up to `limit` for all writes. The error is a directory whose write has begun and not ended. Blocks.
    pub fn finish(&self, limit: Duration) -> Result<(), PathBuf> {
        let state = self.wait(limit, |state| state.directories.values().any(|it| it.requested.is_some()));
        state.directories.iter().find(|(_, it)| it.begun.is_some()).map_or(Ok(()), |(path, _)| Err(path.clone()))
    }

    /// Ends the child, and waits up to `limit` for its exit. Blocks.
    pub fn close(&self, limit: Duration) {
        let mut state = self.lock();
        state.is_closed = true;
        let _ = state.writer.as_ref().map(|writer| writer.shutdown(Shutdown::Both));
        drop(state);
        drop(self.wait(limit, |state| state.writer.is_some()));
    }

    fn probe_on(&self, machine: Machine, used: &BTreeMap<PathBuf, i32>, limit: Duration) -> Vec<Pending> {
        self.request(machine, used);
        let is_pending = |state: &State, path| state.directories.get(path).is_some_and(|it| it.requested.is_some());
        let mut state = self.wait(limit, |state| used.keys().any(|path| is_pending(state, path)));
        let begun = state.directories.iter_mut().filter(|(_, it)| it.begun.is_some());
        let pending = begun.filter_map(|(path, directory)| {
            let (since, device) = directory.look(machine, *used.get(path)?);
            Some((path.clone(), since, device))
        });
        pending.collect()
    }

    fn request(&self, machine: Machine, used: &BTreeMap<PathBuf, i32>) {
        let mut state = self.lock();
        if state.writer.is_none() && !state.is_closed {
            state.writer = self.start(machine).ok();
        }
        let State { writer: Some(writer), directories, .. } = &mut *state else { return };
        for (path, directory) in directories.iter_mut() {
            if directory.history.pid != used.get(path).copied() {
                directory.history = History::default();
                directory.rest = None;
            }
        }
        for (path, pid) in used {
            let directory = directories.entry(path.clone()).or_default();
            directory.history.pid = Some(*pid);
            if directory.requested.is_some() {
                continue;
            }
            if let Some((until, mut watch)) = directory.rest.take()
                && !until.is_over()
                && let Some(stack) = directory.device.and_then(machine.stack)
                && watch.look(stack, now()).is_busy
            {
                directory.rest = Some((until, watch));
                continue;
            }
            directory.requested = send(writer, path).ok().map(|()| Instant::now());
        }
    }

    /// Starts the child, and a thread that follows it until it has exited.
    fn start(&self, machine: Machine) -> io::Result<UnixStream> {
        let (ours, theirs) = UnixStream::pair()?;
        let (disks, replies) = (self.clone(), BufReader::new(Polled(ours.try_clone()?)));
        thread::Builder::new().name("disks".to_owned()).spawn(move || {
            let child = (machine.start)(theirs);
            for line in replies.lines().map_while(Result::ok) {
                let _ = serde_json::from_str(&line).map(|(path, step)| disks.note(machine, path, step));
            }
            if let Ok(Some(mut child)) = child {
                let _ = child.kill();
                let _ = child.wait();
            }
            let mut state = disks.lock();
            (state.writer, state.directories) = (None, BTreeMap::new());
            disks.0.1.notify_all();
        })?;
        Ok(ours)
    }

    fn note(&self, machine: Machine, path: PathBuf, step: Step) {
        let mut state = self.lock();
        let directory = state.directories.entry(path).or_default();
        match step {
            Step::Begun => directory.begun = Some(Instant::now()),
            Step::Device(device) => directory.device = Some(device),
            Step::Ended(time) => {
                let took = directory.requested.map_or(Duration::ZERO, |at| at.elapsed());
                let pause = (took * REST_FACTOR).min(LONGEST_REST);
                let stack = directory.device.and_then(machine.stack);
                let watch = stack.clone().map(Watch::after_write).unwrap_or_default();
                // A shorter rest is over before the next probe.
                let rest = stack.filter(|_| pause >= DISK_AGAIN).map(|stack| {
                    let mut watch = Watch::after_write(stack.clone());
                    watch.look(stack, now());
                    (Deadline::after(pause), watch)
                });
                let mut history = std::mem::take(&mut directory.history);
                if history.times.len() == TIMED_WRITES {
                    history.times.remove(0);
                }
                history.times.push(time);
                history.last_end = Some(Instant::now());
                *directory = Directory { device: directory.device, watch, rest, history, ..Directory::default() };
                drop(state); // or the probe would wake up only to wait for the lock
                self.0.1.notify_all();
            }
        }
    }

    fn wait(&self, limit: Duration, goes_on: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let waited = self.0.1.wait_timeout_while(self.lock(), limit, |state| goes_on(state));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Directory {
    /// While a write is pending: the time since the last sign of life of the disk, and what its devices do.
    fn look(&mut self, machine: Machine, pid: i32) -> (Duration, DeviceActivity) {
        if let Some(stack) = self.device.and_then(machine.stack) {
            self.quiet = None;
            let verdict = self.watch.look(stack, now());
            return (verdict.quiet, if verdict.is_busy { DeviceActivity::Busy } else { DeviceActivity::Quiet });
        }
        self.watch = Watch::default();
        let jvm = (machine.process)(pid).filter(|it| it.state == ProcessState::Uninterruptible);
        self.quiet = jvm.map(|it| (quiet_since(self.quiet, it.storage_bytes, Instant::now()), it.storage_bytes));
        (self.quiet.map_or(Duration::ZERO, |(since, _)| since.elapsed()), DeviceActivity::Unknown)
    }
}

/// Watches the block devices of some directories, and writes nothing: a probe file of root would block the supervisor's.
pub struct Devices {
    /// By the device of each file system. Empty if a directory does not respond.
    devices: BTreeMap<u64, Watch>,
    stack: fn(u64) -> Option<Stack>,
}

impl Devices {
    /// Blocks for up to `limit`.
    pub fn of(directories: Vec<PathBuf>, limit: Duration) -> Devices {
        let deadline = Deadline::after(limit);
        let looks = Vec::from_iter(directories.into_iter().map(|path| spawn(move || fs::metadata(path).ok())));
        let found: Option<Vec<_>> = looks.iter().map(|look| look.wait(deadline)).collect();
        let devices = found.into_iter().flatten().flatten().map(|it| (it.dev(), Watch::default())).collect();
        Devices { devices, stack: Stack::of }
    }

    /// Whether one of them has completed a write since the last call, and none has requests that it does not complete.
    pub fn are_busy(&mut self) -> bool {
        let (mut works, mut hangs) = (false, false);
        for (device, watch) in &mut self.devices {
            let Some(stack) = (self.stack)(*device) else { continue };
            let verdict = watch.look(stack, now());
            works |= verdict.is_busy;
            hangs |= verdict.hangs;
        }
        works && !hangs
    }
}

/// Since when a JVM has no storage traffic, given the last look and its `bytes` of such traffic at `now`.
fn quiet_since(last: Option<(Instant, u64)>, bytes: u64, now: Instant) -> Instant {
    let Some((since, before)) = last else { return now };
    let ignored = if now.duration_since(since) >= LONG_QUIET { PROGRESS_BYTES } else { 0 };
    if bytes.abs_diff(before) <= ignored { since } else { now }
}

fn now() -> Moment {
    static CLOCK: LazyLock<Clock> = LazyLock::new(Clock::start);
    CLOCK.now()
}

fn start_child(connection: UnixStream) -> io::Result<Option<Child>> {
    disk_child::start("kafka-node-disk", COMMAND, connection).map(Some)
}

/// The main function of the child.
pub fn serve() {
    set_own_name(c"kafka-node-disk");
    answer(BufReader::new(Polled(io::stdin())), io::stdout(), |path| Ok(fs::metadata(path)?.dev()), write);
}

/// Writes to each directory that is requested. Each directory has a thread.
fn answer(
    requests: impl BufRead,
    replies: impl Write + Send + 'static,
    device: fn(&Path) -> io::Result<u64>,
    write: fn(&Path) -> io::Result<()>,
) {
    let replies = Arc::new(Mutex::new(replies));
    let mut workers = BTreeMap::<PathBuf, (Worker, Arc<Mutex<Option<u64>>>)>::new();
    for path in requests.lines().map_while(|line| serde_json::from_str::<PathBuf>(&line.ok()?).ok()) {
        let (worker, reported) = workers.entry(path.clone()).or_default();
        let (replies, reported) = (Arc::clone(&replies), Arc::clone(reported));
        worker.spawn(move || {
            let report =
                |step| drop(send(&mut *replies.lock().unwrap_or_else(PoisonError::into_inner), &(&path, step)));
            report(Step::Begun);
            // Before the write, so that the very first one can be told from a stall.
            if let Ok(device) = device(&path)
                && reported.lock().unwrap_or_else(PoisonError::into_inner).replace(device) != Some(device)
            {
                report(Step::Device(device));
            }
            report(Step::Ended(timed(|| drop(write(&path)))));
        });
        if !worker.has_thread() {
            return; // the next probe starts another child
        }
    }
}

/// How long `work` takes, without this thread's waits for a core: a starved processor must not look like a slow disk.
fn timed(work: impl FnOnce()) -> Duration {
    let file = PathBuf::from(format!("/proc/self/task/{}/schedstat", nix::unistd::gettid()));
    let queued = || {
        let text = String::from_utf8(process_counters::bounded(&file).ok()?).ok()?;
        text.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
    };
    let before = queued();
    let began = Instant::now();
    work();
    let took = began.elapsed();
    took.saturating_sub(queued().zip(before).map_or(Duration::ZERO, |(after, before)| after.saturating_sub(before)))
}

/// Writes and syncs the file in `directory`.
fn write(directory: &Path) -> io::Result<()> {
    PROBE.write(directory, unix_millis().unsigned_abs())
}

/// When the file in `directory` was last written, in milliseconds since 1970. Blocks.
pub(crate) fn stamp_of(directory: &Path) -> Option<u64> {
    PROBE.read(directory)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const AMPLE: Duration = Duration::from_secs(60);
    const SHORT: Duration = Duration::from_millis(20);

    /// The writer as a thread of the test. All directories are on device 7.
    fn writer(connection: UnixStream, write: fn(&Path) -> io::Result<()>) -> io::Result<Option<Child>> {
        let requests = BufReader::new(connection.try_clone()?);
        thread::spawn(move || answer(requests, connection, |_| Ok(7), write));
        Ok(None)
    }

    fn blocks(_: &Path) -> io::Result<()> {
        loop {
            thread::park();
        }
    }

    const WORKING: Machine = Machine { start: |it| writer(it, write), stack: |_| None, process: |_| None };

    fn data() -> BTreeMap<PathBuf, i32> {
        BTreeMap::from([(PathBuf::from("/data"), 42)])
    }

    /// For how long a write that never ends counts as stalled at each of five probes.
    fn stalls(machine: Machine) -> Vec<Duration> {
        let disks = Disks::default();
        let machine = Machine { start: |it| writer(it, blocks), ..machine };
        let deadline = Deadline::after(AMPLE);
        while disks.lock().directories.values().all(|it| it.device.is_none()) {
            assert!(!deadline.is_over(), "the device is not known before the write ends");
            disks.probe_on(machine, &data(), SHORT);
        }
        let stalls = (0..5).map(|_| {
            let before = Instant::now();
            let since = disks.probe_on(machine, &data(), SHORT)[0].1;
            if since < before.elapsed() { Duration::ZERO } else { since }
        });
        let stalls = stalls.collect();
        assert_eq!(disks.finish(SHORT), Err(PathBuf::from("/data")));
        disks.close(AMPLE);
        assert!(disks.lock().writer.is_none());
        stalls
    }

    fn growing() -> u64 {
        static COUNTER: AtomicU64 = AtomicU64::new(0);
        COUNTER.fetch_add(1, Ordering::SeqCst)
    }

    fn busy(_: u64) -> Option<Stack> {
        Some(Stack::of_disk(growing(), 1))
    }

    fn idle(_: u64) -> Option<Stack> {
        Some(Stack::of_disk(5, 0))
    }

    #[test]
    fn a_working_disk_and_a_missing_directory_are_not_stalled() {
        let (dir, disks) = (tempfile::tempdir().unwrap(), Disks::default());
        let used = BTreeMap::from([(dir.path().to_owned(), 42), (dir.path().join("missing"), 42)]);
        assert_eq!(disks.probe_on(WORKING, &used, AMPLE), []);
        let stamp = stamp_of(dir.path()).expect("a time");
        assert_eq!(fs::read_to_string(dir.path().join(PROBE_FILE)).unwrap(), PROBE.text(stamp));
        assert_eq!(disks.finish(SHORT), Ok(()));
    }

    #[test]
    fn a_device_is_reported_again_only_if_another_one_is_mounted() {
        static LOOKS: AtomicU64 = AtomicU64::new(0);
        let (ours, theirs) = UnixStream::pair().unwrap();
        let device = |_: &Path| Ok(LOOKS.fetch_add(1, Ordering::SeqCst) / 2);
        answer("\"/data\"\n".repeat(3).as_bytes(), theirs, device, |_| Ok(()));
        let step = |line: io::Result<String>| serde_json::from_str::<(PathBuf, Step)>(&line.unwrap()).unwrap().1;
        let name = |step| if matches!(step, Step::Ended(_)) { "Ended".to_owned() } else { format!("{step:?}") };
        let steps = Vec::from_iter(BufReader::new(ours).lines().map(step).map(name));
        assert_eq!(steps.join(", "), "Begun, Device(0), Ended, Begun, Ended, Begun, Device(1), Ended");
    }

    #[test]
    fn only_the_last_times_of_the_present_jvm_are_kept() {
        let disks = Disks::default();
        let machine = Machine { start: |it| writer(it, |_| Ok(())), ..WORKING };
        let kept = [1, 1, 1, 1, 1, 2].map(|pid| {
            disks.probe_on(machine, &BTreeMap::from([(PathBuf::from("/data"), pid)]), AMPLE);
            disks.timings()[0].probes.ended.len()
        });
        assert_eq!(kept, [1, 2, 3, 4, 4, 1]);
        disks.probe_on(machine, &BTreeMap::new(), AMPLE);
        assert!(disks.timings().is_empty());
    }

    #[test]
    fn devices_are_busy_only_while_they_complete_writes() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Devices::of(vec![dir.path().to_owned(), dir.path().join("missing")], AMPLE).devices.len(), 1);
        // Device 1 works, 2 is idle, 3 hangs, and 4 has no counters.
        let stack = |device| match device {
            1 => busy(device),
            2 => idle(device),
            3 => Some(Stack::of_disk(5, 5)),
            _ => None,
        };
        let busy = |devices: &[u64]| {
            let mut devices = Devices { devices: devices.iter().map(|it| (*it, Watch::default())).collect(), stack };
            !devices.are_busy() && devices.are_busy()
        };
        assert_eq!([&[1][..], &[1, 2, 4], &[1, 3], &[2], &[4]].map(busy), [true, true, false, false, false]);
        assert!(!dir.path().join(PROBE_FILE).exists());
    }

    #[test]
    fn a_child_that_does_not_start_proves_nothing() {
        let machine = Machine { start: |_| Err(io::Error::other("no memory")), stack: idle, ..WORKING };
        assert_eq!(Disks::default().probe_on(machine, &data(), AMPLE), []);
    }

    #[test]
    fn a_child_that_does_not_run_prevents_no_reload() {
        static SUSPENDED: Mutex<Option<UnixStream>> = Mutex::new(None);
        fn suspended(connection: UnixStream) -> io::Result<Option<Child>> {
            *SUSPENDED.lock().unwrap() = Some(connection);
            Ok(None)
        }
        let disks = Disks::default();
        assert_eq!(disks.probe_on(Machine { start: suspended, ..WORKING }, &data(), SHORT), []);
        assert_eq!(disks.finish(SHORT), Ok(()));
    }

    #[test]
    fn a_slow_disk_gets_no_write_while_it_completes_those_of_others() {
        static WRITES: AtomicU64 = AtomicU64::new(0);
        static COMPLETED: AtomicU64 = AtomicU64::new(0);
        fn slow(_: &Path) -> io::Result<()> {
            if WRITES.fetch_add(1, Ordering::SeqCst) == 0 {
                (0..25).for_each(|_| thread::sleep(SHORT));
            }
            Ok(())
        }
        let stack = |_| Some(Stack::of_disk(COMPLETED.load(Ordering::SeqCst), 0));
        let (disks, machine) = (Disks::default(), Machine { start: |it| writer(it, slow), stack, ..WORKING });
        let writes_after = |others| {
            COMPLETED.fetch_add(others, Ordering::SeqCst);
            assert_eq!(disks.probe_on(machine, &data(), AMPLE), []);
            WRITES.load(Ordering::SeqCst)
        };
        assert_eq!([0, 3, 1, 0].map(writes_after), [1, 1, 1, 2]);
    }

    #[test]
    fn even_the_first_write_counts_only_while_the_device_completes_nothing() {
        assert!(stalls(Machine { stack: idle, ..WORKING })[4] >= SHORT * 4);
        assert_eq!(stalls(Machine { stack: busy, ..WORKING }), [Duration::ZERO; 5]);
    }

    #[test]
    fn a_pending_write_comes_with_what_its_device_does() {
        let device = |stack: fn(u64) -> Option<Stack>| {
            let machine = Machine { start: |it| writer(it, blocks), stack, ..WORKING };
            let (disks, deadline) = (Disks::default(), Deadline::after(AMPLE));
            while disks.lock().directories.values().all(|it| it.device.is_none()) {
                assert!(!deadline.is_over());
                disks.probe_on(machine, &data(), SHORT);
            }
            disks.probe_on(machine, &data(), SHORT);
            disks.probe_on(machine, &data(), SHORT)[0].2
        };
        assert_eq!(device(busy), DeviceActivity::Busy);
        assert_eq!(device(idle), DeviceActivity::Quiet);
        assert_eq!(device(|_| None), DeviceActivity::Unknown);
    }

    #[test]
    fn a_few_pages_of_the_jvm_prevent_a_stall_but_do_not_end_one() {
        let began = Instant::now();
        let lasts = |after, bytes| quiet_since(Some((began, 0)), bytes, began + after) == began;
        assert!(lasts(LONG_QUIET * 6, 32 * 1024));
        assert!(!lasts(LONG_QUIET / 2, 4096), "a broker with little traffic");
        assert!(!lasts(LONG_QUIET * 6, 1 << 20));
    }

    #[test]
    fn without_a_device_a_write_counts_only_while_the_jvm_waits_too_and_writes_nothing() {
        fn jvm(state: ProcessState, storage_bytes: u64) -> Option<ProcessCounters> {
            Some(ProcessCounters { state, storage_bytes, ..ProcessCounters::default() })
        }
        let of = |process| stalls(Machine { process, ..WORKING });
        assert!(of(|_| jvm(ProcessState::Uninterruptible, 1))[4] >= SHORT * 4);
        assert_eq!(of(|_| jvm(ProcessState::Uninterruptible, growing())), [Duration::ZERO; 5]);
        assert_eq!(of(|_| jvm(ProcessState::Normal, 1)), [Duration::ZERO; 5], "an idle broker");
        assert_eq!(of(|_| None), [Duration::ZERO; 5]);
    }
}
