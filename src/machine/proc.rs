//! Identifies processes with `/proc`: which process has a pid, and which run (one start of a service) of this node it
//! is. `run_file` and `run_process` use this to find the JVMs of an earlier supervisor.
//!
//! The kernel reuses pids, so a process is identified by pid, start time and boot id. Every JVM also has a process tag:
//! environment variables that name its node, role and run. If a supervisor dies between starting a JVM and recording
//! its pid, only this tag identifies the JVM. A process counts as dead only on proof: if it cannot be checked, the
//! result is an error.
//!
//! Effects: reads `/proc`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::{Pid, geteuid};

use crate::model::{Role, RunId};

use super::process_counters::Stat;

/// Environment variable: `<role>/<run id in hex>`.
const RUN: &str = "KAFKA_NODE_RUN";
/// Environment variable: the `state_dir`, which distinguishes two nodes on one machine.
const STATE: &str = "KAFKA_NODE_STATE";
/// Environment variable of a JVM: the configuration file and the node for which its supervisor was started. It is not
/// part of the process tag; the code that makes the plan adds it.
pub const NODE_TAG: &str = "KAFKA_NODE_PLACE";
/// Maximum number of bytes to read of an environment. Linux allows 2 MB for arguments and environment together by
/// default, but JVMs of this node have only a few variables from the plan and the process tag.
const ENVIRONMENT_CAP: u64 = 256 * 1024;

/// Identifies a process during one boot: the kernel reuses pids, but not with the same start time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessId {
    pub pid: i32,
    /// Field 22 of `/proc/PID/stat`: clock ticks from boot to the start of the process.
    pub start_time: u64,
}

impl ProcessId {
    /// The process that has this pid now. Fails if there is none, or if `/proc` cannot be read.
    pub fn of(pid: i32) -> io::Result<ProcessId> {
        stat(pid).map(|stat| ProcessId { pid, start_time: stat.start_time })
    }

    /// Returns the `/proc/PID/stat` of this process, running or exited. `None` if the process does not exist any more:
    /// its pid is unused, or belongs to another process. After an error, the process may still exist.
    pub(crate) fn stat(&self) -> io::Result<Option<Stat>> {
        if self.pid <= 1 {
            return Ok(None);
        }
        match stat(self.pid) {
            Ok(stat) => Ok(Some(stat).filter(|stat| stat.start_time == self.start_time)),
            // If `/proc` is not mounted, running processes have no entry either, so also ask the kernel with kill(2).
            Err(error) if has_exited(&error) => match kill(Pid::from_raw(self.pid), None) {
                Err(Errno::ESRCH) => Ok(None),
                _ => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    pub(crate) fn lives(&self) -> io::Result<bool> {
        Ok(self.stat()?.is_some_and(|stat| stat.lives()))
    }
}

/// Whether a process with this pid is running. An exited process that has not been reaped is not.
pub fn is_running(pid: i32) -> bool {
    stat(pid).is_ok_and(|stat| stat.lives())
}

/// Whether this process ignores SIGHUP, as under nohup. That signal has the lowest bit of the mask.
pub(crate) fn ignores_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1)
}

/// The kernel's random id of this boot.
pub fn boot_id() -> io::Result<String> {
    const FILE: &str = "/proc/sys/kernel/random/boot_id";
    let text = fs::read_to_string(FILE).map_err(|error| io::Error::new(error.kind(), format!("{FILE}: {error}")))?;
    Ok(text.trim().to_owned())
}

/// Whether an error for a file in `/proc/PID` means that the process does not exist: the file is missing, or the
/// process exited during the read.
fn has_exited(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(Errno::ESRCH as i32)
}

fn stat(pid: i32) -> io::Result<Stat> {
    Stat::read(Path::new(&format!("/proc/{pid}")))
}

/// The process tag: identifies one run of one node on this machine. The process has it in its environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessTag {
    /// `[paths] state_dir`, exactly as written in the configuration.
    pub state_dir: PathBuf,
    pub role: Role,
    pub run: RunId,
}

impl ProcessTag {
    /// The variables that the process gets in addition to those of its plan.
    pub(crate) fn environment(&self) -> [(&'static str, OsString); 2] {
        [(RUN, format!("{}/{}", self.role, self.run).into()), (STATE, self.state_dir.clone().into_os_string())]
    }

    fn is_in(&self, environment: &[u8]) -> bool {
        self.environment().iter().all(|(name, value)| variable(environment, name) == Some(value.as_bytes()))
    }

    /// Finds the process of this run. Forked processes inherit the tag, so this is the oldest process that has the tag
    /// and leads its process group. `None` if there is none, or if the process is just between fork and exec, when it
    /// still has the environment of its parent. Fails if a process that could be the one cannot be checked.
    pub(crate) fn find(&self) -> io::Result<Option<ProcessId>> {
        let mut oldest: Option<ProcessId> = None;
        for (pid, stat) in own_processes()? {
            let leads = stat.group == pid && stat.lives();
            if leads && oldest.is_none_or(|found| stat.start_time < found.start_time) && self.is_tag_of(pid)? {
                oldest = Some(ProcessId { pid, start_time: stat.start_time });
            }
        }
        Ok(oldest)
    }

    /// The processes that the run forked into its process group `group` and that survived the group leader. The group
    /// number may have been reused, so the tag is checked too.
    pub(crate) fn leftovers(&self, group: i32) -> Vec<i32> {
        let processes = own_processes().unwrap_or_default();
        let members = processes.into_iter().filter(|(_, stat)| stat.group == group && stat.lives());
        members.map(|(pid, _)| pid).filter(|pid| self.is_tag_of(*pid).unwrap_or(false)).collect()
    }

    pub(crate) fn is_tag_of(&self, pid: i32) -> io::Result<bool> {
        match environment_of(pid) {
            Ok(environment) => Ok(self.is_in(&environment)),
            // The process exited in the meantime, or it is a process of this user that denies access (such as
            // ssh-agent). It is not a JVM of this node.
            Err(error) if has_exited(&error) || error.kind() == io::ErrorKind::PermissionDenied => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// The `state_dir`s of the node that was started for `node_tag`, read from its tagged processes. Used when the
/// configuration cannot be read. Processes that cannot be checked are skipped.
pub fn tagged_state_dirs(node_tag: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = Vec::new();
    for (pid, _) in own_processes().unwrap_or_default() {
        let environment = environment_of(pid).unwrap_or_default();
        if variable(&environment, NODE_TAG) == Some(node_tag.as_bytes())
            && let Some(state) = variable(&environment, STATE)
        {
            found.push(PathBuf::from(OsStr::from_bytes(state)));
        }
    }
    found.sort();
    found.dedup();
    found
}

fn environment_of(pid: i32) -> io::Result<Vec<u8>> {
    let mut environment = Vec::new();
    File::open(format!("/proc/{pid}/environ"))?.take(ENVIRONMENT_CAP).read_to_end(&mut environment)?;
    Ok(environment)
}

fn variable<'a>(environment: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut entries = environment.split(|byte| *byte == 0);
    entries.find_map(|entry| entry.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// The processes of this user, except this process.
fn own_processes() -> io::Result<Vec<(i32, Stat)>> {
    let (user, own_pid) = (geteuid().as_raw(), std::process::id());
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let pid = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()).filter(|pid| *pid != own_pid);
        let Some(pid) = pid.and_then(|pid| i32::try_from(pid).ok()) else { continue };
        match entry.metadata().and_then(|meta| if meta.uid() == user { stat(pid).map(Some) } else { Ok(None) }) {
            Ok(stat) => found.extend(stat.map(|stat| (pid, stat))),
            Err(error) if has_exited(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_a_start_time_and_a_boot() {
        let pid = i32::try_from(std::process::id()).expect("a pid is an i32");
        let own = ProcessId::of(pid).expect("this process");
        assert!(own.lives().expect("its state"));
        assert!(!ProcessId { start_time: own.start_time + 1, ..own }.lives().expect("the state of another process"));
        assert_eq!(boot_id().expect("boot id").len(), 36);
    }

    #[test]
    fn a_process_tag_matches_only_the_same_role_run_and_node() {
        let tag = ProcessTag { state_dir: "/var/lib/kafka-node".into(), role: Role::Kafka, run: RunId(0x1a) };
        let carried = |text: &str| tag.is_in(text.replace(' ', "\0").as_bytes());
        assert!(carried("A=b KAFKA_NODE_STATE=/var/lib/kafka-node KAFKA_NODE_RUN=kafka/1a "));
        assert!(carried("KAFKA_NODE_RUN=kafka/1a KAFKA_NODE_STATE=/var/lib/kafka-node"));
        for other in [
            "KAFKA_NODE_RUN=kafka/1ab KAFKA_NODE_STATE=/var/lib/kafka-node",
            "KAFKA_NODE_RUN=zookeeper/1a KAFKA_NODE_STATE=/var/lib/kafka-node",
            "KAFKA_NODE_RUN=kafka/1a KAFKA_NODE_STATE=/var/lib/kafka-node2",
            "XKAFKA_NODE_RUN=kafka/1a KAFKA_NODE_STATE=/var/lib/kafka-node",
            "KAFKA_NODE_RUN=kafka/1a",
            "",
        ] {
            assert!(!carried(other), "{other}");
        }
    }
}
