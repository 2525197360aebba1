//! The limits of memory and CPU that cgroups (version 1 and 2) set for a process. `host` reads them for the plan;
//! `jvm::exit_evidence` needs the directory of the memory cgroup, and `resources` those that limit the CPU.
//!
//! Effects: reads `/proc` and `/sys/fs/cgroup`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Component, Path, PathBuf};

use super::host::HostRoot;
use super::mounts::{Mount, mounts};
use super::process_counters::bounded;

/// The lowest limits of this process's cgroups (version 1 and 2) and of all their visible parents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    pub memory: Option<u64>,
    /// The CPU quota, rounded up to whole CPUs.
    pub cpus: Option<u32>,
}

/// cgroup version 1 writes "no limit" as a number near 2^63; no real limit is as high as this.
const UNLIMITED: u64 = 1 << 60;
/// Bounds the walk up a cgroup tree if the path is wrong; no real tree is this deep.
const DEPTH: usize = 64;

/// Reads every hierarchy that `/proc/self/cgroup` names and that is mounted, and applies the lowest limit: a machine
/// may have the controllers in version 1 beside an empty version 2 tree (systemd's hybrid layout). A file that cannot
/// be read sets no limit.
pub(super) fn limits(root: &HostRoot) -> Limits {
    limits_of(root, "self")
}

/// As [`limits`], for the process with this name in `/proc`.
pub(crate) fn limits_of(root: &HostRoot, process: &str) -> Limits {
    let memberships =
        fs::read(root.at(format!("/proc/{process}/cgroup"))).map(|bytes| memberships(&bytes)).unwrap_or_default();
    let mounts = mounts(root).unwrap_or_default();
    let mut limits = Limits::default();
    for membership in &memberships {
        let Some(mount) = mounts.iter().find(|mount| is_mount_of(mount, membership)) else { continue };
        for directory in directories(mount, &membership.path) {
            let directory = root.at(directory);
            let read = |name: &str| fs::read_to_string(directory.join(name)).ok();
            for name in ["memory.limit_in_bytes", "memory.max", "memory.high"] {
                limits.memory = tighter(limits.memory, read(name).and_then(|text| bytes(&text)));
            }
            limits.cpus = tighter(limits.cpus, CpuQuota::read(&directory).and_then(CpuQuota::whole_cpus));
        }
    }
    limits
}

/// The cgroup directory that accounts for the memory of `pid`: in version 1 if that has the memory controller,
/// otherwise in version 2. If the cgroup itself is not visible, as in a container, this is the mount point.
pub(crate) fn memory_directory(root: &HostRoot, pid: i32) -> Option<PathBuf> {
    let listed = fs::read(root.at(format!("/proc/{pid}/cgroup"))).ok()?;
    hierarchy(root, &listed, "memory")?.into_iter().next()
}

/// The cgroups that can limit the CPU of a process. The mounts are read again only if the process has moved.
#[derive(Debug, Default)]
pub(crate) struct CpuCgroups {
    listed: Vec<u8>,
    directories: Vec<PathBuf>,
}

impl CpuCgroups {
    pub(crate) fn of(&mut self, root: &HostRoot, pid: i32) -> &[PathBuf] {
        let listed = bounded(&root.at(format!("/proc/{pid}/cgroup"))).unwrap_or_default();
        if listed != self.listed
            && let Some(directories) = hierarchy(root, &listed, "cpu")
        {
            *self = CpuCgroups { listed, directories };
        }
        &self.directories
    }
}

/// The CPU time that a cgroup gets in each period, both in microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CpuQuota {
    pub time: u64,
    pub period: u64,
}

impl CpuQuota {
    /// `None` for -1 and "max", which mean no quota.
    pub(crate) fn read(directory: &Path) -> Option<CpuQuota> {
        let read = |name: &str| fs::read_to_string(directory.join(name)).ok();
        let number = |text: &str| text.trim().parse::<u64>().ok().filter(|number| *number > 0);
        if let Some(version_2) = read("cpu.max") {
            let (time, period) = version_2.trim().split_once(' ')?;
            return Some(CpuQuota { time: number(time)?, period: number(period)? });
        }
        Some(CpuQuota { time: number(&read("cpu.cfs_quota_us")?)?, period: number(&read("cpu.cfs_period_us")?)? })
    }

    /// Rounded up.
    fn whole_cpus(self) -> Option<u32> {
        u32::try_from(self.time.div_ceil(self.period)).ok()
    }
}

/// The directories of a process's cgroup with this controller, and of its parents. `listed` is `/proc/PID/cgroup`.
fn hierarchy(root: &HostRoot, listed: &[u8], controller: &str) -> Option<Vec<PathBuf>> {
    let memberships = memberships(listed);
    let mounts = mounts(root).ok()?;
    let version_1 = |membership: &&Membership| membership.controllers.iter().any(|name| name == controller);
    let version_2 = |membership: &&Membership| membership.controllers.is_empty();
    let candidates = [memberships.iter().find(version_1), memberships.iter().find(version_2)];
    let found = candidates.into_iter().flatten().find_map(|membership| {
        let mount = mounts.iter().find(|mount| is_mount_of(mount, membership))?;
        Some(directories(mount, &membership.path))
    });
    Some(found.into_iter().flatten().map(|directory| root.at(directory)).collect())
}

fn tighter<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}

fn bytes(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|limit| *limit > 0 && *limit < UNLIMITED)
}

#[derive(Debug, PartialEq, Eq)]
struct Membership {
    /// The controllers of the hierarchy; empty for version 2.
    controllers: Vec<String>,
    path: PathBuf,
}

fn memberships(bytes: &[u8]) -> Vec<Membership> {
    let text = String::from_utf8_lossy(bytes);
    let parts = text.lines().filter_map(|line| {
        let mut parts = line.splitn(3, ':').skip(1);
        let controllers = parts.next()?.split(',').filter(|name| !name.is_empty()).map(str::to_string).collect();
        Some(Membership { controllers, path: parts.next()?.into() })
    });
    parts.collect()
}

fn is_mount_of(mount: &Mount, membership: &Membership) -> bool {
    match membership.controllers.first() {
        None => mount.kind == "cgroup2",
        Some(controller) => mount.kind == "cgroup" && mount.options.contains(controller),
    }
}

/// The directories from the cgroup at `path` up to the mount point; only the mount point if the cgroup is not visible.
fn directories(mount: &Mount, path: &Path) -> Vec<PathBuf> {
    let below = path.strip_prefix(&mount.root).unwrap_or(Path::new(""));
    let mut directories = Vec::new();
    if below.components().all(|part| matches!(part, Component::Normal(_))) {
        let ancestors = below.ancestors().take(DEPTH).filter(|part| !part.as_os_str().is_empty());
        directories.extend(ancestors.map(|part| mount.point.join(part)));
    }
    directories.push(mount.point.clone());
    directories
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A machine that consists of these files.
    fn machine(files: &[(&str, &str)]) -> (tempfile::TempDir, HostRoot) {
        let directory = tempfile::tempdir().expect("a directory");
        for (path, text) in files {
            let path = directory.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("its directory");
            fs::write(path, text).expect("the file");
        }
        let root = HostRoot { root: directory.path().to_path_buf(), environment: vec![] };
        (directory, root)
    }

    #[test]
    fn version_1_counts_the_tightest_limit_up_the_tree() {
        let (_keep, root) = machine(&[
            (
                "proc/self/cgroup",
                "9:memory:/system.slice/kafka-node.service\n4:cpu,cpuacct:/system.slice\n1:name=systemd:/x\n0::/\n",
            ),
            (
                "proc/self/mountinfo",
                "30 25 0:26 / /sys/fs/cgroup/memory rw,nosuid shared:9 - cgroup cgroup rw,memory\n\
                 31 25 0:27 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpuacct,cpu\n\
                 32 25 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n",
            ),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("sys/fs/cgroup/memory/system.slice/memory.limit_in_bytes", "4294967296\n"),
            ("sys/fs/cgroup/memory/system.slice/kafka-node.service/memory.limit_in_bytes", "8589934592\n"),
            ("sys/fs/cgroup/cpu/system.slice/cpu.cfs_quota_us", "150000\n"),
            ("sys/fs/cgroup/cpu/system.slice/cpu.cfs_period_us", "100000\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n"),
            ("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"),
        ]);
        assert_eq!(limits(&root), Limits { memory: Some(4 << 30), cpus: Some(2) });
        assert_eq!(bytes("9223372036854771712\n"), None, "version 1 writes no limit as a number");
    }

    #[test]
    fn version_2_counts_max_and_high() {
        let (_keep, root) = machine(&[
            ("proc/self/cgroup", "0::/system.slice/kafka-node.service\n"),
            ("proc/self/mountinfo", "30 25 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n"),
            ("sys/fs/cgroup/system.slice/memory.max", "max\n"),
            ("sys/fs/cgroup/system.slice/kafka-node.service/memory.max", "6442450944\n"),
            ("sys/fs/cgroup/system.slice/kafka-node.service/memory.high", "5368709120\n"),
            ("sys/fs/cgroup/system.slice/cpu.max", "400000 100000\n"),
            ("sys/fs/cgroup/system.slice/kafka-node.service/cpu.max", "max 100000\n"),
        ]);
        assert_eq!(limits(&root), Limits { memory: Some(5 << 30), cpus: Some(4) });
    }

    #[test]
    fn in_a_container_whose_path_is_not_visible_the_mount_point_counts() {
        let (_keep, root) = machine(&[
            ("proc/self/cgroup", "5:memory:/docker/abc\n"),
            ("proc/self/mountinfo", "30 25 0:26 /docker/abc /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n"),
        ]);
        assert_eq!(limits(&root).memory, Some(1 << 30));
    }

    #[test]
    fn the_memory_of_a_process_is_accounted_in_version_1_where_that_has_the_controller() {
        let hybrid = "30 25 0:26 / /sys/fs/cgroup/memory rw shared:9 - cgroup cgroup rw,memory\n\
                      32 25 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let pure = "30 25 0:26 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw\n";
        for (memberships, mountinfo, expected) in [
            ("9:memory:/a/b\n0::/c\n", hybrid, Some("sys/fs/cgroup/memory/a/b")),
            ("0::/a.slice/b.service\n", pure, Some("sys/fs/cgroup/a.slice/b.service")),
            ("4:cpu:/x\n", pure, None),
            ("", hybrid, None),
        ] {
            let (_keep, root) = machine(&[("proc/42/cgroup", memberships), ("proc/self/mountinfo", mountinfo)]);
            assert_eq!(memory_directory(&root, 42), expected.map(|path| root.at(format!("/{path}"))), "{memberships}");
            assert_eq!(memory_directory(&root, 43), None, "no such process");
        }
    }

    #[test]
    fn without_cgroups_there_is_no_limit() {
        let (_keep, root) = machine(&[]);
        assert_eq!(limits(&root), Limits::default());
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), text in "[a-z0-9:/,\\\\. -]{0,80}") {
            let mount = Mount { point: "/".into(), root: text.clone().into(), ..Mount::default() };
            for membership in memberships(&bytes).iter().chain(&memberships(text.as_bytes())) {
                directories(&mount, &membership.path);
            }
        }
    }
}
