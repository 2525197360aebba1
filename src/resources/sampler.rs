//! Takes the samples, and remembers what is costly to find: the JVM's cgroups and threads, and the nodes' addresses.
//!
//! Effects: reads `/proc`, `/sys`, the JVMs' counters and the clock; sleeps between the looks at the threads.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kafka_node_core::node::RunningJvm;

use crate::jvm::hsperf;
use crate::machine::block_devices::Stack;
use crate::machine::cgroup::CpuCgroups;
use crate::machine::clock::{Clock, unix_millis};
use crate::machine::deadline::Deadline;
use crate::machine::disks::{Disks, Timing};
use crate::machine::host::HostRoot;
use crate::machine::process_counters::Stat;
use crate::model::NodeName;
use crate::plan::Plan;

use super::connections::Links;
use super::kernel::{self, Interfaces, Kind, read};
use super::sample::{Details, Directory, Jvm, Looks, Sample, Segments};
use super::threads::Threads;

/// Together a second. The pause is out of step with the 100 ms after which a cgroup admits more writes.
const LOOKS: u32 = 8;
const LOOK_PAUSE: Duration = Duration::from_millis(125);
/// A broker starts a fetcher when it begins to follow another one.
const THREADS_LAST: Duration = Duration::from_secs(10);
const ADDRESSES_LAST: Duration = Duration::from_secs(300);
/// A broker can have many thousand connections, so the quick rounds of a slow disk do not list them each time.
const LINKS_LAST: Duration = Duration::from_secs(3);

pub(crate) struct Sampler {
    plan: Arc<Plan>,
    clock: Clock,
    disks: Disks,
    interfaces: Interfaces,
    links: Links,
    links_expiry: Expiry,
    addresses_expiry: Expiry,
    process: Option<Process>,
}

/// One run of the broker, or of the quorum member on a node without one.
#[derive(Default)]
struct Process {
    pid: i32,
    was_ready: bool,
    cgroups: CpuCgroups,
    threads: Threads,
    threads_expiry: Expiry,
    looks: Looks,
}

#[derive(Default)]
struct Expiry(Option<Deadline>);

impl Sampler {
    pub(crate) fn new(plan: Arc<Plan>, clock: Clock, disks: Disks) -> Sampler {
        Sampler {
            plan,
            clock,
            disks,
            interfaces: Interfaces::default(),
            links: Links::default(),
            links_expiry: Expiry::default(),
            addresses_expiry: Expiry::default(),
            process: None,
        }
    }

    /// Looks at the threads for a second. The next sample has the result.
    pub(crate) fn look_at_threads(&mut self) {
        for _ in 0..LOOKS {
            std::thread::sleep(LOOK_PAUSE);
            if let Some(process) = &mut self.process {
                process.list_threads();
                process.threads.look(&mut process.looks);
            }
        }
    }

    pub(crate) fn take(&mut self, running: &[RunningJvm], details: Details) -> Sample {
        let listeners = &self.plan.config.this_node().listeners;
        let is_local = !listeners.is_empty() && listeners.iter().all(|it| it.bind.is_local());
        let only = is_local.then_some(Kind::Loopback);
        let mut sample = Sample {
            at: self.clock.now(),
            wall_clock: unix_millis(),
            processor: kernel::processor(&read("/proc/stat")),
            network: self.interfaces.add(&read("/proc/net/dev"), Kind::of, only),
            segments: kernel::segments(&read("/proc/net/snmp")),
            ..Sample::default()
        };
        let mut known = self.process.take();
        for &RunningJvm { role, pid, is_ready } in running {
            let (heap, paused) = hsperf::read_heap(Path::new("/tmp"), pid).unzip();
            sample.heaps.extend(heap.map(|heap| (role, pid, heap)));
            if role == self.plan.config.this_node().roles.name() {
                let mut process = known.take_if(|it| it.pid == pid).unwrap_or(Process { pid, ..Process::default() });
                process.was_ready |= is_ready;
                sample.jvm = process.sample(paused, details);
                sample.looks = std::mem::take(&mut process.looks);
                self.process = Some(process);
            }
        }
        let timings = self.disks.timings().into_iter().filter(|it| running.iter().any(|jvm| jvm.pid == it.pid));
        sample.directories = timings.map(|timing| self.directory(timing)).collect();
        if details.links && self.links_expiry.renew(LINKS_LAST) {
            sample.links = self.read_links();
            sample.needless_retransmissions = kernel::needless_retransmissions(&read("/proc/net/netstat"));
        }
        sample
    }

    fn directory(&self, Timing { path, pid, device, probes }: Timing) -> Directory {
        let config = &self.plan.config;
        let has_records = config.this_node().roles.kafka && config.kafka.log_dirs.contains(&path);
        let stack = device.and_then(Stack::of).unwrap_or_default();
        Directory {
            path: path.display().to_string(),
            pid,
            has_records,
            probes,
            timed: stack.timed(),
            disks: stack.disks(),
        }
    }

    fn read_links(&mut self) -> BTreeMap<NodeName, Segments> {
        if self.addresses_expiry.renew(ADDRESSES_LAST) {
            self.links.look_up(&self.plan.config.nodes);
        }
        self.links.read()
    }
}

impl Process {
    fn sample(&mut self, paused: Option<Duration>, details: Details) -> Option<Jvm> {
        let directory = self.directory();
        let stat = Stat::read(&directory).ok()?;
        let root = HostRoot { root: PathBuf::from("/"), environment: Vec::new() };
        if details.run_queue {
            self.list_threads();
        }
        Some(Jvm {
            pid: self.pid,
            was_ready: self.was_ready,
            cpu: stat.cpu,
            storage: kernel::storage(&read(directory.join("io"))),
            major_faults: stat.major_faults,
            paused,
            quotas: self.cgroups.of(&root, self.pid).iter().filter_map(|cgroup| kernel::quota(cgroup)).collect(),
            run_queue: details.run_queue.then(|| self.threads.run_queue()),
            swap: if details.swap { kernel::swap(&directory) } else { None },
        })
    }

    fn list_threads(&mut self) {
        if self.threads_expiry.renew(THREADS_LAST) {
            self.threads.list(&self.directory());
        }
    }

    fn directory(&self) -> PathBuf {
        PathBuf::from(format!("/proc/{}", self.pid))
    }
}

impl Expiry {
    /// Whether it had passed. If so, the next one is after `span`.
    fn renew(&mut self, span: Duration) -> bool {
        let has_passed = self.0.is_none_or(|deadline| deadline.is_over());
        if has_passed {
            self.0 = Some(Deadline::after(span));
        }
        has_passed
    }
}
