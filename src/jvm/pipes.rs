//! The output of a JVM goes through two named pipes in `state_dir/pipes`, which `run_process` creates and `reader`
//! drains. The JVM itself holds both ends of each pipe, so the pipes survive the supervisor.
//!
//! The JVM therefore never gets EPIPE, and unread output stays in the pipe until the next supervisor opens it by name.
//! When a pipe is full, the JVM blocks (ADR 13). So a pipe must always be drained at once, and the
//! code that receives the bytes must not block.
//!
//! Effects: makes named pipes, and reads from them.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File, OpenOptions};
use std::future::Future;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl};
use nix::sys::stat::Mode;
use nix::unistd::{close, mkfifo};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::unix::pipe;
use tokio::task::yield_now;

use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::deadline::Deadline;
use crate::machine::proc::ProcessTag;
use crate::model::{Role, RunId, SpawnFailure};

use super::files;

const FOLDER: &str = "pipes";
/// Pipe sizes to request, the largest first. 1 MiB is the default maximum for an unprivileged user (fs.pipe-max-size).
/// If the kernel refuses all of them, a pipe keeps its initial 64 KiB.
const SIZES: [i32; 4] = [1 << 20, 1 << 19, 1 << 18, 1 << 17];
/// Maximum number of bytes of unfinished output that are passed on to the next supervisor.
pub const UNFINISHED_CAP: usize = 64 * 1024;
/// How long a pipe is read after its JVM has exited. Reading the JVM's last output takes microseconds; more time is
/// needed only if a process that the JVM forked still holds the pipe open.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(2);
/// Bytes per read: a quarter of the usual 64 KiB of a pipe.
const READ_SIZE: usize = 16 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Out,
    Err,
}

impl Stream {
    pub const ALL: [Stream; 2] = [Stream::Out, Stream::Err];

    fn suffix(self) -> &'static str {
        match self {
            Stream::Out => "out",
            Stream::Err => "err",
        }
    }
}

impl ProcessTag {
    /// Path of the named pipe for one output stream of this run.
    pub fn pipe(&self, stream: Stream) -> PathBuf {
        self.state_dir.join(FOLDER).join(format!("{}-{}.{}", self.role, self.run, stream.suffix()))
    }
}

/// Creates the pipe of `stream`. Returns the supervisor's end, and the JVM's end, which is open for reading and
/// writing.
pub(super) fn make(tag: &ProcessTag, stream: Stream) -> Result<(pipe::Receiver, OwnedFd), SpawnFailure> {
    let path = tag.pipe(stream);
    if let Some(folder) = path.parent() {
        files::make_directory(folder)?;
    }
    let make = || -> io::Result<(pipe::Receiver, OwnedFd)> {
        // Run ids are unique, so no process still writes to a pipe that already has this name.
        remove(&path)?;
        mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)?;
        let reader = pipe::OpenOptions::new().open_receiver(&path)?;
        let jvm_end = OpenOptions::new().read(true).write(true).open(&path)?;
        enlarge(&reader);
        Ok((reader, jvm_end.into()))
    };
    make().map_err(|error| match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::EMFILE | Errno::ENFILE | Errno::ENOMEM) => SpawnFailure::Resources(error.to_string()),
        _ => SpawnFailure::Files(format!("{}: {error}", path.display())),
    })
}

/// Opens the reading end of a pipe that an earlier supervisor created for this run. If the named pipe was deleted,
/// opens it through `/proc/PID/fd` of the JVM `pid`. `None` if that fails too.
pub(super) fn open(tag: &ProcessTag, stream: Stream, pid: i32) -> Option<pipe::Receiver> {
    let descriptor = match stream {
        Stream::Out => 1,
        Stream::Err => 2,
    };
    let path = tag.pipe(stream);
    // tokio refuses to open a path that is not a pipe.
    let path = if path.exists() { path } else { PathBuf::from(format!("/proc/{pid}/fd/{descriptor}")) };
    let reader = pipe::OpenOptions::new().open_receiver(&path).ok()?;
    // The kernel may have refused a larger pipe when it was created.
    enlarge(&reader);
    // If the last writer has already closed the pipe, a new reader sees no end of file until another writer opens and
    // closes it. This line does that.
    let _ = OpenOptions::new().write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(&path);
    Some(reader)
}

/// Bytes that a pipe can hold without a reader; 0 if the kernel does not report it.
pub(super) fn size(pipe: &impl AsFd) -> usize {
    fcntl(pipe, FcntlArg::F_GETPIPE_SZ).ok().and_then(|size| usize::try_from(size).ok()).unwrap_or_default()
}

/// Makes `pipe` as large as the kernel allows, and never smaller; its content stays. If the kernel refuses
/// (fs.pipe-max-size, fs.pipe-user-pages-soft), that is not an error:
/// [`RunProcess::pipe_size`](super::RunProcess::pipe_size) reports the actual size.
fn enlarge(pipe: &impl AsFd) {
    let present = size(pipe);
    // The kernel returns EPERM above the user's limit. Then try the next smaller size: a small pipe is better than no
    // JVM.
    let greater = SIZES.iter().filter(|size| usize::try_from(**size).is_ok_and(|size| size > present));
    let _ = greater.copied().find(|size| fcntl(pipe, FcntlArg::F_SETPIPE_SZ(*size)).is_ok());
}

/// Sets whether `pipe` stays open when this process executes the next program version. An open pipe keeps the last
/// output of a JVM that exits between the exec and its adoption; [`adopt`](super::adopt) then closes the inherited
/// descriptor. Set it right before the exec, and reset it if the exec fails.
pub fn keep_over_exec(pipe: &pipe::Receiver, keep: bool) -> io::Result<()> {
    let flags = if keep { FdFlag::empty() } else { FdFlag::FD_CLOEXEC };
    Ok(fcntl(pipe, FcntlArg::F_SETFD(flags)).map(drop)?)
}

/// Closes reading ends of this pipe that were inherited over an exec. Descriptors that this process opened itself are
/// close-on-exec, so no value in this process owns a descriptor that is closed here.
pub(super) fn close_inherited(tag: &ProcessTag, stream: Stream) {
    let Ok(path) = tag.pipe(stream).canonicalize() else { return };
    let Ok(entries) = fs::read_dir("/proc/self/fd") else { return };
    let inherited = entries.flatten().filter(|entry| fs::read_link(entry.path()).is_ok_and(|link| link == path));
    let numbers: Vec<i32> = inherited.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for number in numbers.into_iter().filter(|number| passes_exec(*number)) {
        let _ = close(number);
    }
}

/// Reads the flags from `/proc`: fcntl needs a borrowed descriptor, which cannot be made safely from a bare number.
fn passes_exec(number: i32) -> bool {
    const CLOSED_AT_EXEC: u32 = 0o2_000_000;
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{number}")).unwrap_or_default();
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    flags.and_then(|flags| u32::from_str_radix(flags.trim(), 8).ok()).is_some_and(|flags| flags & CLOSED_AT_EXEC == 0)
}

/// Removes the pipes of a run that has exited, and the saved unfinished lines beside them. A process that is reading a
/// pipe can continue to read. If one file cannot be removed, the others are removed anyway.
pub fn remove_pipes(tag: &ProcessTag) -> io::Result<()> {
    let paths = Stream::ALL.map(|stream| tag.pipe(stream));
    let removed = paths.iter().flat_map(|path| [remove(path), remove(&unfinished_path(path))]);
    removed.fold(Ok(()), Result::and)
}

/// Removes the pipes of all earlier runs except those in `keep`. Called at the start of the supervisor. Returns the
/// number of removed files.
pub fn remove_stale_pipes(state_dir: &Path, keep: &[(Role, RunId)]) -> io::Result<usize> {
    let entries = match fs::read_dir(state_dir.join(FOLDER)) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error),
    };
    let mut removed = 0;
    for entry in entries {
        let entry = entry?;
        let run = entry.file_name().to_str().and_then(run_of);
        if run.is_some_and(|run| !keep.contains(&run)) {
            remove(&entry.path())?;
            removed += 1;
        }
    }
    Ok(removed)
}

/// Saves `bytes`, the unfinished line or record read from the pipe of `stream`, for the next reader. Stores at most the
/// first [`UNFINISHED_CAP`] bytes, in a file beside the pipe.
pub fn save_unfinished_output(tag: &ProcessTag, stream: Stream, bytes: &[u8]) -> io::Result<()> {
    let path = unfinished_path(&tag.pipe(stream));
    match bytes.get(..bytes.len().min(UNFINISHED_CAP)) {
        None | Some([]) => remove(&path),
        Some(bytes) => write_whole(&path, bytes, 0o600, Durability::Process),
    }
}

/// Returns and removes what [`save_unfinished_output`] saved.
pub fn take_unfinished_output(tag: &ProcessTag, stream: Stream) -> io::Result<Vec<u8>> {
    let path = unfinished_path(&tag.pipe(stream));
    let mut bytes = Vec::new();
    match File::open(&path).and_then(|file| file.take(UNFINISHED_CAP as u64).read_to_end(&mut bytes)) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(bytes),
        Err(error) => return Err(error),
    }
    // If the removal fails, a line is logged twice. That is better than a lost line.
    let _ = remove(&path);
    Ok(bytes)
}

fn unfinished_path(pipe: &Path) -> PathBuf {
    let mut name = pipe.as_os_str().to_owned();
    name.push(".rest");
    name.into()
}

/// Parses the run from `<role>-<run>.out`, `.err`, `.out.rest` or `.err.rest`. Files with other names do not belong to
/// kafka-node.
fn run_of(name: &str) -> Option<(Role, RunId)> {
    let stem = name.strip_suffix(".rest").unwrap_or(name);
    let stem = Stream::ALL.iter().find_map(|stream| stem.strip_suffix(stream.suffix()))?.strip_suffix('.')?;
    let (role, run) = stem.rsplit_once('-')?;
    let role = Role::ALL.into_iter().find(|known| known.as_str() == role)?;
    Some((role, RunId(u64::from_str_radix(run, 16).ok()?)))
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[derive(Debug)]
pub enum Drained {
    /// All writers closed the pipe, so the output is complete.
    End,
    /// The JVM exited, but another process kept the pipe open until the time limit.
    HeldOpen,
    Failed(io::Error),
}

/// Receives the bytes that are read from a pipe. No method may block.
pub trait ByteHandler {
    fn bytes(&mut self, bytes: &[u8]);

    /// How long the pipe must be silent before [`ByteHandler::quiet`] is called; `None` if the receiver is not waiting
    /// for the rest of a record.
    fn quiet_after(&self) -> Option<Duration> {
        None
    }

    fn quiet(&mut self) {}
}

impl<F: FnMut(&[u8])> ByteHandler for F {
    fn bytes(&mut self, bytes: &[u8]) {
        self(bytes);
    }
}

/// Reads `pipe` until its end, but at most for `limit` after `exited` completes (the JVM was reaped).
pub async fn drain(
    pipe: &mut (impl AsyncRead + Unpin),
    exited: impl Future<Output = ()>,
    limit: Duration,
    handler: &mut impl ByteHandler,
) -> Drained {
    let mut buffer = vec![0; READ_SIZE];
    let mut deadline: Option<Deadline> = None;
    tokio::pin!(exited);
    loop {
        let quiet_after = handler.quiet_after();
        let left = deadline.map(|deadline| deadline.left());
        let read = tokio::select! {
            read = pipe.read(&mut buffer) => read,
            () = tokio::time::sleep(quiet_after.unwrap_or_default()), if quiet_after.is_some() => {
                handler.quiet();
                continue;
            }
            () = &mut exited, if deadline.is_none() => {
                deadline = Some(Deadline::after(limit));
                continue;
            }
            () = tokio::time::sleep(left.unwrap_or_default()), if left.is_some() => return Drained::HeldOpen,
        };
        match read {
            Ok(0) => return Drained::End,
            Ok(n) => handler.bytes(buffer.get(..n).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Drained::Failed(error),
        }
        // If a forked process writes without a pause, the timer branch above may never be chosen.
        if deadline.is_some_and(|deadline| deadline.is_over()) {
            return Drained::HeldOpen;
        }
        // tokio would interrupt this task only after 128 reads: 2 MB of a flood, during which the loop answers no
        // request.
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
    }

    fn tag(dir: &Path, run: u64) -> ProcessTag {
        ProcessTag { state_dir: dir.to_owned(), role: Role::Kafka, run: RunId(run) }
    }

    #[test]
    fn only_names_of_pipes_are_parsed() {
        for stream in Stream::ALL {
            let path = tag(Path::new("/s"), 0x1a2c).pipe(stream);
            for path in [unfinished_path(&path), path] {
                let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
                assert_eq!(run_of(name), Some((Role::Kafka, RunId(0x1a2c))), "{name}");
            }
        }
        for other in ["kafka-1a2c", "kafka-xyz.out", "mafka-1.out", ".out", "kafka-1.outer", "kafka-1out", "notes"] {
            assert_eq!(run_of(other), None, "{other}");
        }
    }

    /// The size that the kernel must grant: an unprivileged user gets at most fs.pipe-max-size.
    fn granted() -> usize {
        let most = fs::read_to_string("/proc/sys/fs/pipe-max-size").expect("a limit").trim().parse().expect("a number");
        (1 << 20).min(most)
    }

    fn resize(pipe: &impl AsFd, size: i32) -> bool {
        fcntl(pipe, FcntlArg::F_SETPIPE_SZ(size)).is_ok()
    }

    #[test]
    fn a_new_pipe_holds_a_mebibyte() {
        let dir = tempfile::tempdir().expect("a directory");
        let runtime = runtime();
        let _inside = runtime.enter();
        let (reader, jvm_end) = make(&tag(dir.path(), 1), Stream::Out).expect("a pipe");
        assert_eq!((size(&reader), size(&jvm_end)), (granted(), granted()));
    }

    #[test]
    fn opening_a_small_pipe_again_enlarges_it_and_keeps_its_content() {
        let dir = tempfile::tempdir().expect("a directory");
        let runtime = runtime();
        let _inside = runtime.enter();
        let tag = tag(dir.path(), 1);
        let (reader, jvm_end) = make(&tag, Stream::Out).expect("a pipe");
        // The kernel refused a larger pipe when this one was created.
        assert!(resize(&reader, 64 * 1024));
        assert_eq!(size(&jvm_end), 64 * 1024);
        let mut jvm = File::from(jvm_end);
        std::io::Write::write_all(&mut jvm, b"last words").expect("room");
        let reader = open(&tag, Stream::Out, 0).expect("the pipe");
        assert_eq!(size(&reader), granted());
        let mut words = [0; 64];
        runtime.block_on(reader.readable()).expect("words");
        assert_eq!(reader.try_read(&mut words).map(|n| words[..n].to_vec()).expect("words"), b"last words");
        // Only a privileged process can make a pipe this large. For others there is no larger pipe to test with.
        if resize(&reader, 4 << 20) {
            let again = open(&tag, Stream::Out, 0).expect("the pipe");
            assert_eq!(size(&again), 4 << 20);
        }
    }

    #[test]
    fn an_unfinished_line_is_returned_once_and_has_a_maximum_length() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::create_dir(dir.path().join(FOLDER)).expect("a folder");
        let tag = tag(dir.path(), 1);
        let take = || take_unfinished_output(&tag, Stream::Out).expect("unfinished output");
        assert_eq!(take(), b"");
        save_unfinished_output(&tag, Stream::Out, b"half a li").expect("saved");
        assert_eq!(take_unfinished_output(&tag, Stream::Err).expect("the other"), b"");
        assert_eq!((take(), take()), (b"half a li".to_vec(), Vec::new()));
        save_unfinished_output(&tag, Stream::Out, &vec![b'x'; 2 * UNFINISHED_CAP]).expect("saved");
        assert_eq!(take().len(), UNFINISHED_CAP);
        save_unfinished_output(&tag, Stream::Out, b"half").expect("saved");
        save_unfinished_output(&tag, Stream::Out, b"").expect("nothing to save");
        assert_eq!(take(), b"");
    }

    #[test]
    fn stale_pipes_are_removed_and_other_files_are_not() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(remove_stale_pipes(dir.path(), &[]).expect("no folder yet"), 0);
        let runtime = runtime();
        let _inside = runtime.enter();
        for run in [1, 2, 3] {
            for stream in Stream::ALL {
                make(&tag(dir.path(), run), stream).map(drop).expect("a pipe");
            }
        }
        save_unfinished_output(&tag(dir.path(), 1), Stream::Err, b"half").expect("saved");
        let notes = dir.path().join(FOLDER).join("notes");
        fs::write(&notes, "an operator's").expect("a file");
        remove_pipes(&tag(dir.path(), 3)).expect("removed");
        remove_pipes(&tag(dir.path(), 3)).expect("nothing to remove");
        assert_eq!(remove_stale_pipes(dir.path(), &[(Role::Kafka, RunId(2))]).expect("removed"), 3);
        let mut left: Vec<_> = fs::read_dir(dir.path().join(FOLDER)).expect("a folder").flatten().collect();
        left.sort_by_key(|entry| entry.file_name());
        let left: Vec<_> = left.iter().map(|entry| entry.file_name()).collect();
        assert_eq!(left, ["kafka-2.err", "kafka-2.out", "notes"]);
    }

    /// Counts bytes and calls of `quiet`. After the first bytes it waits for one quiet moment.
    #[derive(Default)]
    struct Counter {
        bytes: usize,
        quiet: usize,
    }

    impl ByteHandler for Counter {
        fn bytes(&mut self, bytes: &[u8]) {
            self.bytes += bytes.len();
        }

        fn quiet_after(&self) -> Option<Duration> {
            (self.bytes > 0 && self.quiet == 0).then_some(Duration::from_millis(1))
        }

        fn quiet(&mut self) {
            self.quiet += 1;
        }
    }

    fn run<T>(future: impl Future<Output = T>) -> T {
        runtime().block_on(future)
    }

    #[test]
    fn a_pipe_that_another_process_keeps_open_is_closed_after_the_limit() {
        run(async {
            let (mut reader, jvm_end) = tokio::io::duplex(64);
            let drained = drain(&mut reader, async {}, Duration::from_millis(5), &mut Counter::default()).await;
            assert!(matches!(drained, Drained::HeldOpen), "{drained:?}");
            drop(jvm_end);
        });
    }

    /// Always has bytes to read, like the pipe of a dead JVM to which a forked process writes continuously.
    struct Endless;

    impl AsyncRead for Endless {
        fn poll_read(
            self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
            buffer: &mut tokio::io::ReadBuf<'_>,
        ) -> std::task::Poll<io::Result<()>> {
            buffer.put_slice(b"line\n");
            std::task::Poll::Ready(Ok(()))
        }
    }

    #[test]
    fn a_writer_without_a_pause_is_read_only_until_the_limit() {
        run(async {
            let drained = drain(&mut Endless, async {}, Duration::from_millis(5), &mut Counter::default()).await;
            assert!(matches!(drained, Drained::HeldOpen), "{drained:?}");
        });
    }

    #[test]
    fn other_tasks_continue_after_each_read_of_a_full_pipe() {
        let dir = tempfile::tempdir().expect("a directory");
        run(async {
            let (mut reader, jvm_end) = make(&tag(dir.path(), 1), Stream::Out).expect("a pipe");
            std::io::Write::write_all(&mut File::from(jvm_end), &[b'x'; 4 * READ_SIZE]).expect("room in any pipe");
            let (read, most_at_once) = (Cell::new(0), Cell::new(0));
            let other_task = async {
                let mut before = 0;
                loop {
                    most_at_once.set(most_at_once.get().max(read.get() - before));
                    before = read.get();
                    yield_now().await;
                }
            };
            let mut count = |bytes: &[u8]| read.set(read.get() + bytes.len());
            tokio::select! {
                biased; // a random order could poll the reader twice before the other task
                drained = drain(&mut reader, std::future::pending(), DRAIN_LIMIT, &mut count) => {
                    assert!(matches!(drained, Drained::End), "{drained:?}");
                }
                () = other_task => {}
            }
            assert_eq!((read.get(), most_at_once.get()), (4 * READ_SIZE, READ_SIZE));
        });
    }

    #[test]
    fn everything_that_was_written_before_the_end_is_read() {
        run(async {
            let (mut reader, mut jvm_end) = tokio::io::duplex(1 << 20);
            tokio::io::AsyncWriteExt::write_all(&mut jvm_end, &vec![b'x'; 100_000]).await.expect("write");
            drop(jvm_end);
            let mut taken = Counter::default();
            let drained = drain(&mut reader, async {}, DRAIN_LIMIT, &mut taken).await;
            assert!(matches!(drained, Drained::End), "{drained:?}");
            assert_eq!(taken.bytes, 100_000);
        });
    }

    #[test]
    fn a_handler_that_waits_for_silence_is_called_once() {
        run(async {
            let (mut reader, mut jvm_end) = tokio::io::duplex(64);
            tokio::io::AsyncWriteExt::write_all(&mut jvm_end, b"half a line").await.expect("write");
            let mut taken = Counter::default();
            let drained = drain(&mut reader, async {}, Duration::from_millis(200), &mut taken).await;
            assert!(matches!(drained, Drained::HeldOpen), "{drained:?}");
            assert_eq!((taken.bytes, taken.quiet), (11, 1));
            drop(jvm_end);
        });
    }
}
