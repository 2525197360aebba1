//! Reads the processes of the machine and their command lines. `sockets`, `takeover` and several commands use it to
//! find running JVMs and other processes.
//!
//! Effects: reads `/proc`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use nix::unistd::geteuid;

use super::process_counters::Stat;

/// Maximum number of bytes to read of a command line in memory: the default limit of Linux.
const ARGUMENTS_CAP: u64 = 2 * 1024 * 1024;

/// What a command says in place of "not running" if [`hides_others`].
pub const HIDDEN_PROCESSES: &str =
    "this user cannot see the processes of other users, because /proc is mounted with hidepid; use sudo";

/// Whether `proc` hides the processes of other users from this one. Process 1 always exists, and is root's.
pub fn hides_others(proc: &Path) -> bool {
    !geteuid().is_root() && proc.join("self").exists() && File::open(proc.join("1/stat")).is_err()
}

/// Whether [`running`] would miss a JVM with these `properties`. Its own user writes that file before its start.
pub fn hides_jvm(proc: &Path, properties: &Path) -> bool {
    let may_be_foreign = match fs::metadata(properties) {
        Ok(file) => file.uid() != geteuid().as_raw(),
        Err(error) => error.kind() == io::ErrorKind::PermissionDenied,
    };
    may_be_foreign && hides_others(proc)
}

/// The pids of all processes, in ascending order. `proc` is `/proc`, except in tests.
pub fn pids(proc: &Path) -> Vec<i32> {
    let entries = fs::read_dir(proc).into_iter().flatten().flatten();
    let mut pids: Vec<i32> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    pids.sort_unstable();
    pids
}

/// When the machine booted, according to the system clock.
pub fn boot_time(proc: &Path) -> Option<SystemTime> {
    let stat = fs::read_to_string(proc.join("stat")).ok()?;
    let seconds = stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))
}

/// The pids of all JVMs that run `main_class` with the file `properties`, or a file below it, as an argument. A JVM in a
/// container has another file of that name.
pub fn running(proc: &Path, main_class: &str, properties: &Path) -> Vec<i32> {
    let is_running = |pid: &i32| {
        let directory = proc.join(pid.to_string());
        let mut arguments = strings(&command_line(&directory).unwrap_or_default()).into_iter();
        arguments.next().is_some_and(|program| Path::new(&program).ends_with("java"))
            && arguments.any(|argument| argument == main_class)
            && arguments.any(|argument| Path::new(&argument).starts_with(properties))
            && !is_in_container(&directory, Path::new("/"), properties)
    };
    pids(proc).into_iter().filter(is_running).collect()
}

/// Whether the process with this directory in `/proc` has another root directory than `root`, or another file at `path`.
/// A user who may not look at its files can still see whether it has a pid namespace of its own.
pub fn is_in_container(process: &Path, root: &Path, path: &Path) -> bool {
    let inode = |root: &Path, path: &Path| {
        fs::metadata(root.join(path.strip_prefix("/").unwrap_or(path))).ok().map(|file| (file.dev(), file.ino()))
    };
    let (its_root, top) = (process.join("root"), Path::new("/"));
    if inode(&its_root, top).is_some() {
        let differs = |path| inode(&its_root, path).is_some_and(|its| inode(root, path) != Some(its));
        return differs(top) || differs(path);
    }
    let status = fs::read_to_string(process.join("status")).unwrap_or_default();
    status.lines().filter_map(|line| line.strip_prefix("NSpid:")).any(|pids| pids.split_whitespace().count() > 1)
}

/// The services that `/proc/PID/cgroup` names, the innermost first: `1:name=systemd:/system.slice/kafka.service`, or
/// `0::/…`.
pub fn services_in(cgroup: &str) -> impl Iterator<Item = &str> {
    cgroup.lines().flat_map(|line| line.rsplit('/')).filter(|part| part.ends_with(".service"))
}

/// The command line of the process with this directory in `/proc`: arguments that end with NUL.
///
/// Linux before 4.2 shows only its first page (`proc_pid_cmdline`), but the class path of Kafka is longer. The rest is
/// read from the memory of the process, which root may do.
pub fn command_line(directory: &Path) -> io::Result<Vec<u8>> {
    let shown = fs::read(directory.join("cmdline"))?;
    Ok(if may_be_truncated(&shown) {
        arguments(directory).filter(|whole| whole.starts_with(&shown)).unwrap_or(shown)
    } else {
        shown
    })
}

/// Sets the name under which `ps` and `top` show this process.
pub fn set_own_name(name: &std::ffi::CStr) {
    let _ = nix::sys::prctl::set_name(name);
}

/// Whether a command line may be truncated: its length is a multiple of the page size, which is at least 4 KiB.
pub fn may_be_truncated(command: &[u8]) -> bool {
    !command.is_empty() && command.len().is_multiple_of(4096)
}

fn arguments(directory: &Path) -> Option<Vec<u8>> {
    let (start, end) = Stat::read(directory).ok()?.arguments?;
    let mut memory = File::open(directory.join("mem")).ok()?;
    memory.seek(SeekFrom::Start(start)).ok()?;
    let mut bytes = Vec::new();
    memory.take(end.checked_sub(start)?.min(ARGUMENTS_CAP)).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Splits strings that end with NUL, the kernel's format for arguments and environment variables.
pub fn strings(bytes: &[u8]) -> Vec<String> {
    let bytes = bytes.strip_suffix(b"\0").unwrap_or(bytes);
    bytes.split(|byte| *byte == 0).map(|text| String::from_utf8_lossy(text).into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_line_is_read_from_memory_as_it_is_shown() {
        let own = Path::new("/proc/self");
        let shown = fs::read(own.join("cmdline")).expect("our own");
        assert_eq!(arguments(own), Some(shown.clone()));
        assert_eq!(command_line(own).expect("our own"), shown);
    }

    #[test]
    fn a_jvm_is_known_by_its_class_and_its_file_and_by_nothing_less() {
        let root = tempfile::tempdir().expect("made");
        for (pid, cmdline) in [
            ("10", "java -Xmx1g -cp libs/* kafka.Kafka /run/kafka-node/server.properties "),
            ("9", "/usr/lib/jvm/bin/java kafka.Kafka /run/kafka-node/a/server.properties"),
            ("11", "java kafka.Kafka /run/kafka-node-2/server.properties "),
            ("12", "java -Dx=/run/kafka-node/log4j.properties kafka.Kafka /etc/server.properties "),
            ("13", "grep kafka.Kafka /run/kafka-node/server.properties.bak "),
            ("14", "kafka.Kafka /run/kafka-node/server.properties "),
            ("15", ""),
        ] {
            fs::create_dir(root.path().join(pid)).expect("made");
            fs::write(root.path().join(pid).join("cmdline"), cmdline.replace(' ', "\0")).expect("made");
        }
        fs::create_dir(root.path().join("self")).expect("made");
        // In containers: one whose files this user can see, and one whose files it cannot.
        for pid in ["16", "17"] {
            fs::create_dir(root.path().join(pid)).expect("made");
            fs::copy(root.path().join("10/cmdline"), root.path().join(pid).join("cmdline")).expect("copied");
        }
        fs::create_dir(root.path().join("16/root")).expect("made");
        fs::write(root.path().join("17/status"), "NSpid:\t17\t1\n").expect("made");
        std::os::unix::fs::symlink("/", root.path().join("10/root")).expect("made");
        assert_eq!(running(root.path(), "kafka.Kafka", Path::new("/run/kafka-node")), [9, 10]);
        assert!(running(Path::new("/nonexistent"), "kafka.Kafka", Path::new("/run")).is_empty());
    }
}
