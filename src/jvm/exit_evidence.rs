//! Finds out for `run_task` why a JVM exited, from what the kernel and the JVM left behind: an out-of-memory kill, and
//! the crash report (`hs_err_pidN.log`).
//!
//! A baseline is taken right after the process has started, because only changes of the counters and files are
//! meaningful. There are three sources for an out-of-memory kill: the kernel log, which names the pid; the counter of
//! the process's memory cgroup; and the counter of the machine. Each source alone distinguished a Java 17 that the
//! kernel killed in a cgroup of 150 MB (version 1, kernel 6.18) from one that `kill -9` killed. Both counters exist
//! since kernel 4.13 (version 1: `oom_kill` of `memory.oom_control`, version 2: of `memory.events`; the machine: of
//! `/proc/vmstat`). Kernel 3.10 has neither, and reports kills only in its log. The kernel counts a kill in the cgroup
//! of the victim, whatever the reason for the memory shortage, and before it sends the signal: when the victim is
//! reaped, the kill has been counted.
//!
//! All users can read `/dev/kmsg` if `kernel.dmesg_restrict` is 0, as on CentOS 7. Otherwise that requires CAP_SYSLOG,
//! but later kernels have the counters. The log contains pids of the host; in a container they do not match the pids
//! there.
//!
//! Effects: reads `/proc`, cgroups, the kernel's log and crash reports.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::unistd::geteuid;

use crate::machine::cgroup::memory_directory;
use crate::machine::host::HostRoot;
use crate::machine::process_counters::bounded;
use crate::model::ExitStatus;
use crate::plan::ServiceSpec;

/// The kill counters, the position in the kernel log and the crash reports as they were before the JVM exited.
#[derive(Debug)]
pub struct Baseline {
    pid: i32,
    counters: Counters,
    /// Counters as of the second to last [`Baseline::refresh`].
    before: MemoryKills,
    latest: MemoryKills,
    /// The kernel log, positioned at the time it was opened; `None` if it cannot be read.
    log: Option<File>,
    reports: CrashReports,
}

const SIGKILL: i32 = 9;

impl Baseline {
    /// Records the current state for the run of `spec` that was just started or adopted as `pid`. Keeps one descriptor
    /// open, for the kernel log.
    ///
    /// Blocks as long as the disk of the service's directory does; otherwise it takes 0.5 ms.
    pub fn take(root: &HostRoot, spec: &ServiceSpec, pid: i32) -> Baseline {
        let counters = Counters::of(root, pid);
        let kills = counters.read();
        let args = spec.args.iter().map(|arg| arg.text.as_str());
        let reports = CrashReports::of(root, args, &spec.directory, pid);
        Baseline { pid, counters, before: kills, latest: kills, log: kernel_log(root), reports }
    }

    /// Reads the counters again, so that an old kill in the same cgroup is not attributed to this run. Call it about
    /// once a minute; it takes 0.1 ms.
    ///
    /// The previous reading remains the baseline: a process exits some time after the kernel has counted its kill, and
    /// a refresh in between must not hide that kill.
    pub fn refresh(&mut self) {
        self.before = std::mem::replace(&mut self.latest, self.counters.read());
    }

    /// Returns whether the kernel's OOM killer killed the run, which exited with `status`, and the JVM's own crash
    /// report, if this run wrote one. Takes 0.4 ms (30 ms if the kernel log is full of new records), plus the time of
    /// the disk of the service's directory.
    pub fn compare(mut self, status: ExitStatus) -> (bool, Option<PathBuf>) {
        (self.oom_killed(status), self.reports.written())
    }

    fn oom_killed(&mut self, status: ExitStatus) -> bool {
        let counted = match status {
            ExitStatus::Signal(SIGKILL) => true,
            // An adopted JVM was only seen to disappear from /proc, so its status is unknown. Then only the log counts,
            // since it names the pid.
            ExitStatus::Unseen => false,
            ExitStatus::Signal(_) | ExitStatus::Code(_) => return false,
        };
        // If the log names only other processes, the counters changed because of those.
        let named = self.log.as_mut().and_then(|log| log_names_victim(log, self.pid));
        named.unwrap_or_else(|| counted && self.counters.read().grown_since(self.before))
    }
}

/// Number of out-of-memory kills so far; `None` if the kernel does not count them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct MemoryKills {
    group: Option<u64>,
    machine: Option<u64>,
}

impl MemoryKills {
    /// Whether the process may have been killed since `before`. The counter of its cgroup takes precedence over that of
    /// the machine.
    fn grown_since(self, before: MemoryKills) -> bool {
        let grown = |now: Option<u64>, then: Option<u64>| Some(now? > then?);
        grown(self.group, before.group).or(grown(self.machine, before.machine)).unwrap_or(false)
    }
}

/// Files with the kill counters. They must be located while the process exists, because `/proc/PID` disappears with it.
#[derive(Debug)]
struct Counters {
    group: Option<PathBuf>,
    machine: PathBuf,
}

impl Counters {
    fn of(root: &HostRoot, pid: i32) -> Counters {
        let group = memory_directory(root, pid).and_then(|directory| {
            let files = ["memory.events", "memory.oom_control"].map(|name| directory.join(name));
            files.into_iter().find(|file| kills(file).is_some())
        });
        Counters { group, machine: root.at("/proc/vmstat") }
    }

    fn read(&self) -> MemoryKills {
        MemoryKills { group: self.group.as_deref().and_then(kills), machine: kills(&self.machine) }
    }
}

fn kills(path: &Path) -> Option<u64> {
    let text = bounded(path).ok()?;
    String::from_utf8_lossy(&text).lines().find_map(|line| line.strip_prefix("oom_kill ")?.trim().parse().ok())
}

/// Maximum length of a record of the kernel log. The kernel rejects a read into a buffer that is too small for the
/// record.
const RECORD: usize = 8192;
/// Maximum number of records to read: a ring buffer of the usual 256 KB holds about 3,000. A time limit could miss the
/// victim's record, because the supervisor itself hardly gets CPU time when memory is short.
const MOST_RECORDS: u32 = 20_000;

fn kernel_log(root: &HostRoot) -> Option<File> {
    let flags = OFlag::O_NONBLOCK.bits();
    let mut file = OpenOptions::new().read(true).custom_flags(flags).open(root.at("/dev/kmsg")).ok()?;
    file.seek(SeekFrom::End(0)).ok()?;
    Some(file)
}

/// Whether the kernel log since the last call names `pid` as killed for lack of memory; `None` if it names no process.
fn log_names_victim(log: &mut impl Read, pid: i32) -> Option<bool> {
    let mut named = None;
    let mut record = vec![0; RECORD];
    for _ in 0..MOST_RECORDS {
        match log.read(&mut record) {
            Ok(0) => break,
            Ok(length) => {
                let text = String::from_utf8_lossy(record.get(..length).unwrap_or_default());
                for victim in text.lines().filter_map(from_kernel).filter_map(victim) {
                    named = Some(named == Some(true) || victim == pid);
                }
            }
            // The record was overwritten before it was read. The next read continues with the oldest record that
            // exists.
            Err(error) if error.raw_os_error() == Some(Errno::EPIPE as i32) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            // Usually the end of the log.
            Err(_) => break,
        }
    }
    named
}

/// Returns the text of a record `PRIORITY,SEQUENCE,MICROSECONDS,FLAGS;TEXT` if the kernel itself wrote it. Records of
/// other programs have a facility, so their priority is 8 or more.
fn from_kernel(line: &str) -> Option<&str> {
    let (head, text) = line.split_once(';')?;
    let priority: u32 = head.split(',').next()?.parse().ok()?;
    (priority < 8).then_some(text)
}

/// Extracts the pid from a log line about an out-of-memory kill. Kernel 3.10: `Killed process 812 (java) total-vm:...`
/// (RHEL: `(java), UID 985, `). Since 5.0 the line starts with `Out of memory: ` or `Memory cgroup out of memory: `,
/// and there is a line `oom-kill:...,task=java,pid=812,uid=985`. `Kill process 812 (java) score 900 or sacrifice child`
/// only announces a kill: the victim may be a child.
fn victim(text: &str) -> Option<i32> {
    let after = match text.split_once("Killed process ") {
        Some((_, after)) => after,
        None => text.split_once("oom-kill:")?.1.rsplit_once(",pid=")?.1,
    };
    let end = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
    after.get(..end)?.parse().ok()
}

const ERROR_FILE: &str = "-XX:ErrorFile=";

/// The paths where a JVM may write its crash report, and the files that were there when the run began. A report is new
/// if the file did not exist or has changed. Its name and time are not enough: pids are reused, and a clock may be set
/// back.
#[derive(Debug)]
struct CrashReports(Vec<(PathBuf, Option<FileId>)>);

/// Inode, length and modification time: they change when a file is rewritten.
type FileId = (u64, u64, (i64, i64));

impl CrashReports {
    /// For the JVM `pid` with these arguments, running in `directory`.
    fn of<'a>(
        root: &HostRoot,
        args: impl DoubleEndedIterator<Item = &'a str>,
        directory: &Path,
        pid: i32,
    ) -> CrashReports {
        let places = places(args, directory, &root.at("/tmp"), pid).into_iter();
        CrashReports(places.map(|place| (place.clone(), file_id(&place))).collect())
    }

    fn written(&self) -> Option<PathBuf> {
        let new = |(place, before): &&(PathBuf, _)| file_id(place).is_some_and(|now| Some(now) != *before);
        self.0.iter().find(new).map(|(place, _)| place.clone())
    }
}

/// Possible paths of the crash report. The JVM uses the last `-XX:ErrorFile`; if it cannot write there, the working
/// directory, and then `/tmp`.
fn places<'a>(
    mut args: impl DoubleEndedIterator<Item = &'a str>,
    directory: &Path,
    temporary: &Path,
    pid: i32,
) -> Vec<PathBuf> {
    let name = format!("hs_err_pid{pid}.log");
    let mut places = vec![directory.join(&name), temporary.join(&name)];
    let named = args.rfind(|arg| arg.starts_with(ERROR_FILE)).and_then(|arg| arg.strip_prefix(ERROR_FILE));
    if let Some(pattern) = named.filter(|named| !named.is_empty()) {
        // `%p` is the pid, and `%%` a percent sign.
        let parts: Vec<String> = pattern.split("%%").map(|part| part.replace("%p", &pid.to_string())).collect();
        // A relative path is relative to the working directory.
        let named = directory.join(parts.join("%"));
        places.retain(|place| *place != named);
        places.insert(0, named);
    }
    places
}

/// `None` unless the path is a regular file that belongs to the supervisor's user: every user can write to `/tmp`.
fn file_id(place: &Path) -> Option<FileId> {
    let metadata = fs::symlink_metadata(place).ok()?;
    let is_own_file = metadata.is_file() && metadata.uid() == geteuid().as_raw();
    is_own_file.then(|| (metadata.ino(), metadata.len(), (metadata.mtime(), metadata.mtime_nsec())))
}

#[cfg(test)]
mod tests {
    use crate::model::Roles;
    use std::collections::VecDeque;
    use std::io;

    use proptest::prelude::*;

    use super::*;
    use crate::model::Role;
    use crate::plan::Reasoned;

    const PID: i32 = 812;
    const KILLED: ExitStatus = ExitStatus::Signal(SIGKILL);

    /// Files that imitate a machine, with a service in the memory cgroup `/kn`.
    struct MachineFiles {
        _keep: tempfile::TempDir,
        root: HostRoot,
    }

    impl MachineFiles {
        fn new() -> MachineFiles {
            let keep = tempfile::tempdir().unwrap();
            let machine =
                MachineFiles { root: HostRoot { root: keep.path().to_path_buf(), environment: vec![] }, _keep: keep };
            machine.write("/proc/812/cgroup", "9:memory:/kn\n");
            let mount = "30 25 0:26 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n";
            machine.write("/proc/self/mountinfo", mount);
            fs::create_dir_all(machine.root.at("/work")).unwrap();
            machine
        }

        fn write(&self, path: &str, text: &str) {
            let path = self.root.at(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        fn counts(&self, group: u64, machine: u64) {
            let text = format!("oom_kill_disable 0\nunder_oom 0\noom_kill {group}\n");
            self.write("/sys/fs/cgroup/memory/kn/memory.oom_control", &text);
            self.write("/proc/vmstat", &format!("pgfault 9\noom_kill {machine}\n"));
        }

        fn says(&self, victims: &[i32]) {
            let line = |pid: &i32| format!("3,9,9,-;Killed process {pid} (java) total-vm:1kB\n");
            self.write("/dev/kmsg", &victims.iter().map(line).collect::<String>());
        }

        fn baseline(&self) -> Baseline {
            Baseline::take(&self.root, &spec(&self.root.at("/work")), PID)
        }
    }

    fn spec(directory: &Path) -> ServiceSpec {
        let error_file = format!("-XX:ErrorFile={}/hs_err_pid%p.log", directory.display());
        ServiceSpec {
            roles: Roles::only(Role::Kafka),
            program: "/bin/java".into(),
            args: vec![Reasoned { text: error_file, why: String::new() }],
            environment: vec![],
            directory: directory.into(),
            files: vec![],
            identity: Vec::new(),
            probe_address: String::new(),
            main_class: "kafka.Kafka",
            proof_args: vec![],
        }
    }

    #[test]
    fn signal_counters_and_kernel_log_together_prove_an_oom_kill() {
        let counted = Some((4, 11));
        // Columns: description; kill counters of the cgroup and the machine after the exit (3 and 10 before it); pids
        // in the kernel log; exit status; expected result.
        for (what, kills, victims, status, expected) in [
            ("its cgroup counted a kill", counted, None, KILLED, true),
            ("another signal killed it", counted, None, ExitStatus::Signal(11), false),
            ("it exited without a signal", counted, None, ExitStatus::Code(137), false),
            ("it exited without a signal", counted, None, ExitStatus::Code(1), false),
            ("its exit status is unknown", counted, None, ExitStatus::Unseen, false),
            ("a kill elsewhere on the machine", Some((3, 11)), None, KILLED, false),
            ("no counters, and the log names it", None, Some(&[5, PID][..]), KILLED, true),
            ("the log names another", None, Some(&[5][..]), KILLED, false),
            ("the log names no process", None, Some(&[][..]), KILLED, false),
            ("the log names it, and its exit status is unknown", None, Some(&[PID][..]), ExitStatus::Unseen, true),
            ("the log names it, but it exited without a signal", None, Some(&[PID][..]), ExitStatus::Code(0), false),
            ("the log names another process, which explains the counters", counted, Some(&[77][..]), KILLED, false),
        ] {
            let machine = MachineFiles::new();
            let tell = |kills: Option<(u64, u64)>, victims: Option<&[i32]>| {
                if let Some((group, all)) = kills {
                    machine.counts(group, all);
                }
                if let Some(victims) = victims {
                    machine.says(victims);
                }
            };
            tell(kills.and(Some((3, 10))), victims.and(Some(&[])));
            let baseline = machine.baseline();
            tell(kills, victims);
            assert_eq!(baseline.compare(status).0, expected, "{what}: {status:?}");
        }
    }

    #[test]
    fn an_earlier_run_with_the_same_pid_leaves_nothing_behind() {
        let machine = MachineFiles::new();
        machine.says(&[PID]);
        machine.write("/work/hs_err_pid812.log", "# of an earlier run");
        assert_eq!(machine.baseline().compare(KILLED), (false, None));
    }

    #[test]
    fn a_refresh_forgets_old_kills_but_not_the_latest() {
        let machine = MachineFiles::new();
        machine.counts(3, 10);
        let mut baseline = machine.baseline();
        machine.counts(4, 11);
        baseline.refresh();
        // The other process was killed two refreshes ago, so this run ended for another reason.
        baseline.refresh();
        assert!(!baseline.compare(KILLED).0);

        let mut baseline = machine.baseline();
        machine.counts(5, 12);
        // The kill was counted, and the baseline was refreshed before the process was reaped.
        baseline.refresh();
        assert!(baseline.compare(KILLED).0);
    }

    #[test]
    fn a_crash_report_of_this_run_is_found_where_the_option_says() {
        let machine = MachineFiles::new();
        let baseline = machine.baseline();
        machine.write("/work/hs_err_pid812.log", "# A fatal error has been detected by the Java Runtime Environment");
        let expected = (false, Some(machine.root.at("/work/hs_err_pid812.log")));
        assert_eq!(baseline.compare(ExitStatus::Signal(6)), expected);
    }

    #[test]
    fn missing_counters_and_logs_are_no_error() {
        let keep = tempfile::tempdir().unwrap();
        let root = HostRoot { root: keep.path().to_path_buf(), environment: vec![] };
        let baseline = Baseline::take(&root, &spec(keep.path()), PID);
        assert_eq!(baseline.compare(KILLED), (false, None));
    }

    #[test]
    fn the_counter_of_the_cgroup_takes_precedence() {
        let kills = |group, machine| MemoryKills { group, machine };
        for (before, after, expected) in [
            (kills(Some(3), Some(7)), kills(Some(4), Some(8)), true),
            (kills(Some(3), Some(7)), kills(Some(3), Some(8)), false),
            (kills(None, Some(7)), kills(None, Some(8)), true),
            (kills(None, Some(7)), kills(None, Some(7)), false),
            (kills(None, None), kills(None, None), false),
            // A counter that exists only before or only after proves nothing; one that decreased belongs to another
            // cgroup.
            (kills(Some(3), None), kills(None, None), false),
            (kills(None, None), kills(Some(3), Some(3)), false),
            (kills(Some(3), Some(7)), kills(Some(0), Some(0)), false),
        ] {
            assert_eq!(after.grown_since(before), expected, "{before:?} {after:?}");
        }
    }

    #[test]
    fn each_file_is_read_for_its_oom_kill() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        for (text, expected) in [
            ("oom_kill_disable 0\nunder_oom 0\noom_kill 2\n", Some(2)),
            ("oom_kill_disable 0\nunder_oom 0\n", None),
            ("low 0\nhigh 0\nmax 9\noom 5\noom_kill 4\noom_group_kill 1\n", Some(4)),
            ("pgfault 1\noom_kill 18446744073709551615\n", Some(u64::MAX)),
            ("oom_kill lots\n", None),
            ("", None),
        ] {
            fs::write(&path, text).unwrap();
            assert_eq!(kills(&path), expected, "{text}");
        }
        assert_eq!(kills(directory.path()), None, "a directory is no counter");
    }

    #[test]
    fn the_last_option_names_the_place_and_the_others_come_after() {
        let at = |args: &[&str]| places(args.iter().copied(), Path::new("/work"), Path::new("/tmp"), 42);
        let plain = ["/work/hs_err_pid42.log", "/tmp/hs_err_pid42.log"].map(PathBuf::from);
        assert_eq!(at(&["-Xmx1g", "kafka.Kafka"]), plain);
        assert_eq!(at(&["-XX:ErrorFile=/work/hs_err_pid%p.log"]), plain, "each once");
        assert_eq!(at(&["-XX:ErrorFile=/a", "-XX:ErrorFile=/var/%p%%p%x.%"])[0], PathBuf::from("/var/42%p%x.%"));
        assert_eq!(at(&["-XX:ErrorFile=crash"])[0], PathBuf::from("/work/crash"));
        assert_eq!(at(&["-XX:ErrorFile="]), plain);
    }

    #[test]
    fn only_what_was_written_in_this_run_counts() {
        let directory = tempfile::tempdir().unwrap();
        let root = HostRoot { root: directory.path().to_path_buf(), environment: vec![] };
        let place = directory.path().join("hs_err_pid42.log");
        let reports = || CrashReports::of(&root, [].into_iter(), directory.path(), 42);
        assert_eq!(reports().written(), None);

        let before = reports();
        fs::write(&place, "# A fatal error").unwrap();
        assert_eq!(before.written(), Some(place.clone()));
        let since = reports();
        assert_eq!(since.written(), None, "an earlier run's");
        fs::write(&place, "# Another fatal error").unwrap();
        assert_eq!(since.written(), Some(place.clone()), "written over");

        fs::remove_file(&place).unwrap();
        let since = reports();
        std::os::unix::fs::symlink("/etc/passwd", &place).unwrap();
        assert_eq!(since.written(), None, "a link");
        fs::remove_file(&place).unwrap();
        fs::create_dir(&place).unwrap();
        assert_eq!(since.written(), None, "a directory");
    }

    #[test]
    fn the_texts_of_all_kernels_name_the_victim() {
        for (text, expected) in [
            (
                "Killed process 812 (java) total-vm:7981532kB, anon-rss:5874028kB, file-rss:0kB, shmem-rss:0kB",
                Some(812),
            ),
            ("Killed process 812 (java), UID 985, total-vm:7981532kB, anon-rss:5874028kB", Some(812)),
            (
                "Out of memory: Killed process 812 (java) total-vm:1kB, UID:985 pgtables:1kB oom_score_adj:-500",
                Some(812),
            ),
            ("Memory cgroup out of memory: Killed process 7 (kafka-scheduler) total-vm:1kB", Some(7)),
            (
                "oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=/,mems_allowed=0,oom_memcg=/x,pid=1,task_memcg=/x,task=java,pid=812,uid=985",
                Some(812),
            ),
            ("Out of memory: Kill process 812 (java) score 900 or sacrifice child", None),
            ("Tasks in /x are going to be killed due to memory.oom.group set", None),
            ("Killed process  (java)", None),
            ("Killed process 99999999999999 (java)", None),
            ("oom-kill:constraint", None),
            ("", None),
        ] {
            assert_eq!(victim(text), expected, "{text}");
        }
    }

    #[test]
    fn only_the_kernels_own_lines_count() {
        assert_eq!(from_kernel("3,1234,5678901,-;Killed process 5 (a)"), Some("Killed process 5 (a)"));
        assert_eq!(from_kernel("12,1234,5678901,-;Killed process 5 (a)"), None, "written by a user");
        assert_eq!(from_kernel(" SUBSYSTEM=memory"), None);
    }

    /// Behaves like `/dev/kmsg`: one record per read, with errors in between.
    struct Records(VecDeque<io::Result<&'static str>>);

    impl Read for Records {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let text = self.0.pop_front().unwrap_or(Err(io::Error::from(ErrorKind::WouldBlock)))?;
            buffer[..text.len()].copy_from_slice(text.as_bytes());
            Ok(text.len())
        }
    }

    #[test]
    fn overwritten_records_are_skipped() {
        let overwritten = || Err(io::Error::from_raw_os_error(Errno::EPIPE as i32));
        let mut ring = Records(VecDeque::from([
            Ok("6,1,1,-;Killed process 5 (a)\n SUBSYSTEM=x\n"),
            overwritten(),
            Ok("6,9,1,-;Killed process 6 (b)\n"),
            Err(io::Error::from(ErrorKind::WouldBlock)),
            Ok("6,9,1,-;Killed process 7 (c)\n"),
        ]));
        assert_eq!(log_names_victim(&mut ring, 6), Some(true));
        assert_eq!(log_names_victim(&mut ring, 7), Some(true), "told since");
        assert_eq!(log_names_victim(&mut ring, 7), None);
    }

    proptest! {
        #[test]
        fn no_text_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200), tail in "[0-9a-z,=:() ]{0,60}") {
            for text in [format!("3,1,1,-;Killed process {tail}"), format!("3,1,1,-;oom-kill:{tail},pid={tail}")] {
                log_names_victim(&mut text.as_bytes(), 1);
            }
            log_names_victim(&mut bytes.as_slice(), 1);
        }
    }
}
