//! What one round reads of the kernel and of the JVMs. Counters only grow; `None` is unknown, or was not read.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{DeviceRequests, Moment, NodeName, ProbeTimes, Role};
use crate::report::heap::HeapSample;

#[derive(Clone, Debug, Default)]
pub struct Sample {
    pub at: Moment,
    /// Milliseconds since 1970.
    pub wall_clock: i64,
    pub processor: Option<Processor>,
    pub network: Option<Traffic>,
    /// Of all connections of the machine.
    pub segments: Option<Segments>,
    /// Of the connections to each node's address. Empty unless [`Details::links`].
    pub links: BTreeMap<NodeName, Segments>,
    /// Of the machine, by the reports of the receivers. Read with `links`.
    pub needless_retransmissions: Option<u64>,
    /// The broker, or the quorum member on a node without one.
    pub jvm: Option<Jvm>,
    /// Of each JVM, with its role and pid.
    pub heaps: Vec<(Role, i32, HeapSample)>,
    /// Of all JVMs.
    pub directories: Vec<Directory>,
    /// Since the sample before.
    pub looks: Looks,
}

/// What costs too much to read at rest. The cheap counters say when it is needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// The next round follows in a second, and the JVM's threads are looked at meanwhile.
    pub looks: bool,
    pub run_queue: bool,
    pub swap: bool,
    pub links: bool,
}

/// Clock ticks of all cores together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Processor {
    pub cores: usize,
    pub busy: u64,
    /// The hypervisor ran another machine, although this one had work.
    pub stolen: u64,
    pub total: u64,
}

/// In bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub input: u64,
    pub output: u64,
}

/// Of TCP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Segments {
    /// `None` for a connection before Linux 4.2.
    pub sent: Option<u64>,
    pub retransmitted: u64,
    /// Of connections, since Linux 5.4; otherwise 0.
    pub received: u64,
    pub out_of_order: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Jvm {
    pub pid: i32,
    /// At any time of this run. A start takes all that the machine has, but slows no client.
    pub was_ready: bool,
    pub cpu: Duration,
    pub storage: Option<Traffic>,
    pub major_faults: u64,
    /// By garbage collections.
    pub paused: Option<Duration>,
    /// Of its cgroup and of the parents.
    pub quotas: Vec<Quota>,
    pub run_queue: Option<RunQueue>,
    pub swap: Option<Swap>,
}

/// A cgroup's limit of processor time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quota {
    pub cgroup: String,
    pub cores: f64,
    /// The whole length of the periods in which it was used up.
    pub exhausted: Duration,
}

/// Sums over the threads that serve requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunQueue {
    pub waited: Duration,
    /// How often a thread got a core.
    pub turns: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Swap {
    /// Of the JVM, at present.
    pub bytes: u64,
    /// By the whole machine.
    pub pages_read: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Directory {
    pub path: String,
    /// The JVM that uses it.
    pub pid: i32,
    /// It is one of `log.dirs`. Any other has only metadata.
    pub has_records: bool,
    pub probes: ProbeTimes,
    /// The devices that measure the time of its writes: its volume, or else the members of that.
    pub timed: Vec<DeviceRequests>,
    /// The real disks below it, with the requests of all their volumes.
    pub disks: Vec<DeviceRequests>,
}

/// Counts of looks at the threads that serve requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Looks {
    pub all: u32,
    /// A thread waited for a disk.
    pub waiting: u32,
    /// A thread was still in the same wait as at the look before.
    pub still_waiting: u32,
}
