//! Reads `/proc/PID/stat` and `/proc/PID/io` of a process: its state, CPU time, storage traffic and start time.
//! `runtime::probes` uses the counters to tell a slow JVM from a hung one.
//!
//! The root of `/proc` is a parameter, so that tests can use their own files.
//!
//! Effects: reads `/proc`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::time::Duration;

use crate::model::{ProcessState, Progress};

/// State of one process, and counters that grow only while the process works.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessCounters {
    pub cpu: Duration,
    /// Bytes read from and written to storage; 0 if `/proc/PID/io` cannot be read.
    pub storage_bytes: u64,
    pub state: ProcessState,
    /// See [`Progress::disk_waits`].
    pub disk_waits: u64,
    /// See [`Progress::only_collects`].
    pub only_collects: bool,
}

impl ProcessCounters {
    /// `reported` with these counters.
    pub fn added_to(self, reported: Progress) -> Progress {
        let ProcessCounters { cpu, storage_bytes, state, disk_waits, only_collects } = self;
        Progress { cpu, storage_bytes, state, disk_waits, only_collects, ..reported }
    }
}

/// Clock ticks per second in `/proc/PID/stat`: USER_HZ, which is 100 in the ABI of every architecture on which Kafka
/// runs.
const TICKS: u64 = 100;
/// Maximum file size in bytes, larger than all kernel files that are read here; `/proc/vmstat` has 5 KB.
const FILE_CAP: u64 = 64 * 1024;
/// How the names of the threads begin that collect garbage in a pause. Java 8 may name no thread.
const COLLECTORS: [&str; 5] = ["VM Thread", "GC ", "G1 ", "ParGC ", "Gang worker"];

/// Reads the counters of `pid` in `proc_root` (`/proc`). Fails with `NotFound` after the process is gone.
pub fn read(proc_root: &Path, pid: i32) -> io::Result<ProcessCounters> {
    read_with(proc_root, pid, state_of_threads)
}

/// The same for a JVM that responds, as if its threads slept. They are a hundred files or more.
pub fn read_without_threads(proc_root: &Path, pid: i32) -> io::Result<ProcessCounters> {
    read_with(proc_root, pid, |_| (ProcessState::Normal, 0, false))
}

fn read_with(
    proc_root: &Path,
    pid: i32,
    threads: fn(&Path) -> (ProcessState, u64, bool),
) -> io::Result<ProcessCounters> {
    let directory = proc_root.join(pid.to_string());
    let stat = Stat::read(&directory)?;
    let (busiest, disk_waits, only_collects) = threads(&directory);
    let state = match stat.state {
        'T' => ProcessState::Stopped,
        't' => ProcessState::Traced,
        'D' => ProcessState::Uninterruptible,
        'Z' | 'X' | 'x' => ProcessState::Exited,
        _ => busiest,
    };
    let storage_bytes = bounded(&directory.join("io")).ok().as_deref().and_then(storage_bytes).unwrap_or(0);
    Ok(ProcessCounters { cpu: stat.cpu, storage_bytes, state, disk_waits, only_collects })
}

/// The state of the busiest thread, [`Progress::disk_waits`] and [`Progress::only_collects`]. The main thread of a JVM
/// always sleeps, and so says nothing.
fn state_of_threads(process: &Path) -> (ProcessState, u64, bool) {
    let Ok(threads) = fs::read_dir(process.join("task")) else { return (ProcessState::Unknown, 0, false) };
    let (mut state, mut disk_waits, mut application_runs) = (ProcessState::Normal, 0_u64, false);
    for thread in threads.flatten().map(|thread| thread.path()) {
        // A thread may exit meanwhile.
        match Stat::read(&thread).map(|stat| stat.state) {
            Ok('D') => {
                state = ProcessState::Uninterruptible;
                disk_waits = disk_waits.wrapping_add(status(&thread, "voluntary_ctxt_switches:", 10).unwrap_or(0));
            }
            Ok('R') if state != ProcessState::Uninterruptible => {
                state = ProcessState::Running;
                application_runs = application_runs || !is_collector(&thread);
            }
            _ => {}
        }
    }
    (state, disk_waits, state == ProcessState::Running && !application_runs)
}

fn is_collector(thread: &Path) -> bool {
    bounded(&thread.join("comm")).is_ok_and(|name| COLLECTORS.iter().any(|it| name.starts_with(it.as_bytes())))
}

/// Whether `pid` has got SIGKILL, and only waits for the kernel to end it.
pub fn is_killed(proc_root: &Path, pid: i32) -> bool {
    const SIGKILL_BIT: u64 = 1 << 8;
    status(&proc_root.join(pid.to_string()), "ShdPnd:", 16).is_some_and(|pending| pending & SIGKILL_BIT != 0)
}

/// A number in the file `status` of the process or thread with this directory.
fn status(directory: &Path, key: &str, radix: u32) -> Option<u64> {
    let bytes = bounded(&directory.join("status")).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    u64::from_str_radix(text.lines().find_map(|line| line.strip_prefix(key))?.trim(), radix).ok()
}

/// The fields of `/proc/PID/stat` that kafka-node uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// Field 3, a letter: `Z` and `X` are processes that have exited and are not reaped yet.
    pub state: char,
    /// Field 5: the process group.
    pub group: i32,
    /// Field 12: page faults that needed a disk.
    pub major_faults: u64,
    /// Fields 14 and 15: user and system CPU time of all threads.
    pub cpu: Duration,
    /// Field 19: the nice value.
    pub nice: i32,
    /// Field 20: number of threads.
    pub threads: u32,
    /// Field 22: clock ticks from boot to the start of the process.
    pub start_time: u64,
    /// Fields 48 and 49: the addresses at which the arguments begin and end.
    pub arguments: Option<(u64, u64)>,
}

impl Stat {
    /// Reads the file of the process or thread with this directory in `/proc`.
    pub fn read(directory: &Path) -> io::Result<Stat> {
        let file = directory.join("stat");
        Stat::parse(&bounded(&file)?)
            .ok_or_else(|| io::Error::new(ErrorKind::InvalidData, format!("{} has an unknown format", file.display())))
    }

    /// Parses the fields after the last `)`: the program name before it may contain spaces and parentheses, and may be
    /// invalid UTF-8.
    pub fn parse(line: &[u8]) -> Option<Stat> {
        let close = line.iter().rposition(|byte| *byte == b')')?;
        let after = std::str::from_utf8(line.get(close + 1..)?).ok()?;
        // The first of these is field 3.
        let fields: Vec<&str> = after.split_ascii_whitespace().take(47).collect();
        let (user, system): (u64, u64) = (fields.get(11)?.parse().ok()?, fields.get(12)?.parse().ok()?);
        let address = |at: usize| fields.get(at)?.parse().ok();
        Some(Stat {
            state: fields.first()?.chars().next().filter(char::is_ascii_alphabetic)?,
            group: fields.get(2)?.parse().ok()?,
            major_faults: fields.get(9)?.parse().ok()?,
            cpu: Duration::from_millis(user.saturating_add(system).saturating_mul(1000 / TICKS)),
            nice: fields.get(16)?.parse().ok()?,
            threads: fields.get(17)?.parse().ok()?,
            start_time: fields.get(19)?.parse().ok()?,
            arguments: address(45).zip(address(46)),
        })
    }

    /// Whether the process is running or can run. If only the main thread has exited, the state is `Z` although other
    /// threads still work; that process is alive.
    pub fn lives(&self) -> bool {
        !matches!(self.state, 'Z' | 'X' | 'x') || self.threads > 1
    }
}

/// `read_bytes` plus `write_bytes`: traffic of the storage layer, without reads served from the page cache.
fn storage_bytes(io: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(io).ok()?;
    let of = |key: &str| -> Option<u64> {
        text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':')?.trim().parse().ok())
    };
    Some(of("read_bytes")?.saturating_add(of("write_bytes")?))
}

/// Reads at most [`FILE_CAP`] bytes of a file.
pub(crate) fn bounded(path: &Path) -> io::Result<Vec<u8>> {
    // These files tell no size, and an empty buffer would be filled in many small reads.
    let mut bytes = Vec::with_capacity(4096);
    fs::File::open(path)?.take(FILE_CAP).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const IO: &str =
        "rchar: 9\nwchar: 8\nsyscr: 7\nsyscw: 6\nread_bytes: 4096\nwrite_bytes: 8192\ncancelled_write_bytes: 1\n";

    fn process(stat: &str, io: Option<&str>) -> (tempfile::TempDir, io::Result<ProcessCounters>) {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("42/task")).unwrap();
        fs::write(root.path().join("42/stat"), stat).unwrap();
        if let Some(io) = io {
            fs::write(root.path().join("42/io"), io).unwrap();
        }
        let counters = read(root.path(), 42);
        (root, counters)
    }

    #[test]
    fn a_name_with_blanks_and_parentheses_moves_no_field() {
        for name in ["java", "a b", "(sd-pam)", ") R 1 2 (", "kafka) 9 9"] {
            let stat = format!("42 ({name}) S 1 42 42 0 -1 4194560 1 2 3 4 150 50 0 0 20 0 30 0 12345 1 2\n");
            let expected =
                ProcessCounters { cpu: Duration::from_secs(2), storage_bytes: 12288, ..ProcessCounters::default() };
            assert_eq!(process(&stat, Some(IO)).1.unwrap(), expected, "{name}");
        }
    }

    #[test]
    fn each_letter_is_its_state() {
        for (letter, expected) in [
            ("R", ProcessState::Normal),
            ("S", ProcessState::Normal),
            ("I", ProcessState::Normal),
            ("P", ProcessState::Normal),
            ("T", ProcessState::Stopped),
            ("t", ProcessState::Traced),
            ("D", ProcessState::Uninterruptible),
            ("Z", ProcessState::Exited),
            ("X", ProcessState::Exited),
            ("x", ProcessState::Exited),
        ] {
            let stat = format!("42 (a) T (java)) {letter} 1 42 42 0 -1 4194560 1 2 3 4 1 0 0 0 20 0 30 0 12345 1 2\n");
            assert_eq!(process(&stat, None).1.unwrap().state, expected, "{letter}");
        }
        assert_eq!(process("42 (java) ", None).1.unwrap_err().kind(), ErrorKind::InvalidData);
        assert_eq!(
            process("42 (java) 5 1 42 42 0 -1 4194560 1 2 3 4 1 0 0", None).1.unwrap_err().kind(),
            ErrorKind::InvalidData
        );
    }

    #[test]
    fn an_io_file_that_may_not_be_read_counts_nothing() {
        let stat = "42 (java) S 1 42 42 0 -1 4194560 1 2 3 4 1 0 0 0 20 0 30 0 12345 1 2\n";
        assert_eq!(process(stat, None).1.unwrap().storage_bytes, 0);
    }

    #[test]
    fn a_process_that_is_gone_is_not_found_and_nonsense_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(read(root.path(), 42).unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(process("42 java S", None).1.unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[test]
    fn a_line_tells_one_process_from_another_and_the_living_from_the_dead() {
        let line = b"77 (\xff) S 1 (b) S 1 76 77 0 -1 4194304 1 2 3 4 5 6 7 8 20 0 31 0 987654 1000 20\n";
        let stat = Stat::parse(line).unwrap();
        assert_eq!((stat.group, stat.threads, stat.start_time), (76, 31, 987_654));
        assert_eq!((Stat::parse(b"77 (cut) S 1 77"), Stat::parse(b"")), (None, None));
        // A process whose main thread has exited is alive while other threads run.
        let lives = |state, threads| Stat { state, threads, ..stat }.lives();
        assert!(lives('Z', 2) && lives('D', 1) && !lives('Z', 1) && !lives('X', 0));
    }

    #[test]
    fn this_very_process_has_counters() {
        let pid = i32::try_from(std::process::id()).unwrap();
        assert_ne!(read(Path::new("/proc"), pid).unwrap().state, ProcessState::Normal, "this thread runs");
    }

    #[test]
    fn one_thread_that_waits_for_a_disk_decides_although_the_main_thread_sleeps() {
        let line = |letter| format!("42 (java) {letter} 1 42 42 0 -1 4194560 1 2 3 4 1 0 0 0 20 0 30 0 12345 1 2\n");
        let (root, _) = process(&line("S"), None);
        let states = [("S", ProcessState::Normal), ("R", ProcessState::Running), ("D", ProcessState::Uninterruptible)];
        for (number, (letter, expected)) in states.into_iter().enumerate() {
            let thread = root.path().join(format!("42/task/{number}"));
            fs::create_dir_all(&thread).unwrap();
            fs::write(thread.join("stat"), line(letter)).unwrap();
            fs::write(thread.join("status"), "voluntary_ctxt_switches:\t7\nnonvoluntary_ctxt_switches:\t1\n").unwrap();
            let counters = read(root.path(), 42).unwrap();
            assert_eq!(
                (counters.state, counters.disk_waits),
                (expected, if letter == "D" { 7 } else { 0 }),
                "{letter}"
            );
        }
    }

    #[test]
    fn a_pending_sigkill_is_told_from_other_signals() {
        let (root, _) = process("", None);
        for (mask, expected) in [("0000000000004100", true), ("0000000000004000", false), ("", false)] {
            fs::write(root.path().join("42/status"), format!("SigPnd:\t0\nShdPnd:\t{mask}\n")).unwrap();
            assert_eq!(is_killed(root.path(), 42), expected, "{mask}");
        }
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            Stat::parse(&bytes);
            storage_bytes(&bytes);
        }
    }

    #[test]
    fn a_jvm_only_collects_if_no_other_thread_runs() {
        let only_collects = |threads: &[(&str, char)]| {
            let process = tempfile::tempdir().unwrap();
            for (number, (name, state)) in threads.iter().enumerate() {
                let thread = process.path().join(format!("task/{number}"));
                fs::create_dir_all(&thread).unwrap();
                fs::write(thread.join("stat"), format!("{number} ({name}) {state}{}", " 1".repeat(20))).unwrap();
                fs::write(thread.join("comm"), format!("{name}\n")).unwrap();
            }
            state_of_threads(process.path()).2
        };
        assert!(only_collects(&[("java", 'S'), ("GC Thread#0", 'R'), ("VM Thread", 'R')]));
        assert!(!only_collects(&[("data-plane-kafk", 'R'), ("G1 Conc#0", 'R')]));
        assert!(!only_collects(&[("java", 'S'), ("GC Thread#0", 'S')]));
        assert!(!only_collects(&[("GC Thread#0", 'R'), ("VM Thread", 'D')]), "it may write a heap dump");
    }
}
