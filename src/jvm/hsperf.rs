//! Reads the performance counters of a JVM (garbage collections, heap, safepoints) from `hsperfdata_USER/PID` in
//! `/tmp`. The hang detection (`runtime::probes`), `resources` and `report::figures` use them.
//!
//! Every user can write to `/tmp`, so a file name there proves nothing. The directory and the file must belong to the
//! supervisor's user or to the user of that process. The reader does not follow links and reads regular files only. A
//! JVM writes the file to `/tmp` regardless of `java.io.tmpdir`. With `-XX:-UsePerfData`, `-XX:+PerfDisableSharedMem`
//! or a `PrivateTmp` of its own there is no file, and no counters.
//!
//! `jps` and `jstat` read the same file. It has a prologue of 32 bytes, then entries of a name and a value, in the byte
//! order of the machine (version 2.0, unchanged from Java 5 to 25). The JVM updates the values while they are read. The
//! following was found in files of Kafka 2.6.0 on Java 11 and 17 with G1, and by watching forced collections:
//! - `sun.os.hrt.ticks` is the JVM's own clock. Its sampler updates it every 50 ms, during a collection too; the clock
//!   stops only while the process is stopped. All times are in ticks of this clock, `sun.os.hrt.frequency` per second
//!   (10^9 on Linux). Java 25 has no sampler, and lacks this counter: the supervisor then times a collection itself.
//! - `sun.rt.safepointTime` is a sum that grows when a safepoint ends. Up to Java 11 it includes the time to reach the
//!   safepoint; in Java 17 that time is only in `sun.rt.safepointSyncTime`.
//! - `sun.gc.collector.N`: 0 is young, 1 is full, 2 is the pauses (remark, cleanup) of the concurrent cycle. All of
//!   them stop the application. The same is true of the other garbage collectors, except Shenandoah (see below).
//!   `invocations` grows when a collection begins and `time` when it ends, so an endless full collection would not show
//!   in `time`. But `lastEntryTime` is later than `lastExitTime` during a collection. The reader adds the age of that
//!   collection, so the counters here grow during it.
//! - `sun.gc.generation.N.maxCapacity` is the whole heap for both the young and the old generation with G1 and
//!   generational ZGC (`zServiceability.cpp`). With other collectors each generation has its own size.
//! - The collectors of Shenandoah include concurrent cycles, during which the application runs
//!   (`shenandoahMonitoringSupport.cpp`), except those that older versions name pauses. Its pauses are in
//!   `sun.rt.safepointTime`.
//!
//! One read takes 0.05 ms with 70 names in `/tmp`, and 0.4 ms with 1,000.
//!
//! Effects: reads the counter files of JVMs.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, OpenOptions};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use kafka_node_core::report::heap::HeapSample;
use nix::fcntl::OFlag;
use nix::unistd::geteuid;

use crate::model::JvmCounters;

/// Maximum number of names in `/tmp` to check. More names than this mean that some program is flooding the directory.
const MOST_NAMES: usize = 20_000;
/// Maximum file size in bytes. A JVM writes 32 KB (`PerfDataMemorySize`).
const FILE_CAP: u64 = 1 << 20;

/// Returns the counters of the JVM `pid`, from `hsperfdata_USER/PID` in `tmp` (`/tmp`), or `None` if they are not
/// available for any reason.
///
/// Blocks only as long as the file system of `tmp` does. The kernel reuses pids: just after a JVM starts, the file may
/// still be that of an earlier JVM. If counters decrease, they belong to a different JVM: the clock of one JVM never
/// goes back.
pub fn read(tmp: &Path, pid: i32) -> Option<JvmCounters> {
    find(tmp, pid, parse)
}

/// As [`read`], for the heap and the time in collections.
pub(crate) fn read_heap(tmp: &Path, pid: i32) -> Option<(HeapSample, Duration)> {
    find(tmp, pid, |bytes| {
        let readings = readings(bytes)?;
        let JvmCounters { heap_used, heap_max, collections, collecting, .. } = readings.counters()?;
        let [young, ..] = readings.collectors;
        let heap = HeapSample { used: heap_used, max: heap_max, old_collections: collections - young.invocations };
        Some((heap, collecting))
    })
}

fn find<T>(tmp: &Path, pid: i32, parse: fn(&[u8]) -> Option<T>) -> Option<T> {
    let owners = owners(pid);
    let has_trusted_owner = |metadata: &fs::Metadata| owners.contains(&Some(metadata.uid()));
    let name = pid.to_string();
    for entry in fs::read_dir(tmp).ok()?.take(MOST_NAMES).flatten() {
        if !entry.file_name().as_bytes().starts_with(b"hsperfdata_") {
            continue;
        }
        // `DirEntry::metadata` does not follow links.
        let directory = entry.metadata().ok().filter(|metadata| metadata.is_dir() && has_trusted_owner(metadata));
        if directory.is_none() {
            continue;
        }
        let counters = bytes(&entry.path().join(&name), has_trusted_owner).and_then(|bytes| parse(&bytes));
        if counters.is_some() {
            return counters;
        }
    }
    None
}

/// User ids that may own the file: the supervisor's, and that of the process.
fn owners(pid: i32) -> [Option<u32>; 2] {
    let process = fs::metadata(format!("/proc/{pid}")).ok().map(|metadata| metadata.uid());
    [Some(geteuid().as_raw()), process]
}

fn bytes(path: &Path, has_trusted_owner: impl Fn(&fs::Metadata) -> bool) -> Option<Vec<u8>> {
    // O_NONBLOCK: opening a named pipe would otherwise wait for a writer.
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let file = OpenOptions::new().read(true).custom_flags(flags.bits()).open(path).ok()?;
    let metadata = file.metadata().ok()?;
    if !metadata.is_file() || !has_trusted_owner(&metadata) || metadata.len() > FILE_CAP {
        return None;
    }
    let mut bytes = Vec::with_capacity(usize::try_from(metadata.len()).ok()?);
    file.take(FILE_CAP).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

const MAGIC: [u8; 4] = [0xca, 0xfe, 0xc0, 0xc0];
/// Byte order of this machine as the prologue encodes it: 0 is big-endian.
const ORDER: u8 = if cfg!(target_endian = "little") { 1 } else { 0 };
const MAJOR: u8 = 2;
/// Minimum number of bytes before the first entry.
const PROLOGUE: usize = 32;
/// Bytes of an entry before its name: lengths and offsets, type, flags, unit, variability.
const ENTRY_HEAD: usize = 20;
/// Maximum number of collectors and generations. JVMs have at most 3 and 2; entries with a higher index are ignored.
const MOST: usize = 4;

/// Parses the counters. Missing counters are zero: each garbage collector has its own set, and a JVM whose 32 KB are
/// full (`overflow` in the prologue) never writes the rest.
///
/// Returns `None` if this is not a counter file of this machine, if the JVM has not finished creating it (`accessible`
/// is not set), or if the clock frequency is missing. If one entry exceeds its bounds, the whole file is rejected: a
/// sum without one of its parts would jump when that part returns.
pub fn parse(bytes: &[u8]) -> Option<JvmCounters> {
    readings(bytes)?.counters()
}

fn readings(bytes: &[u8]) -> Option<Readings> {
    let &[m0, m1, m2, m3, ORDER, MAJOR, _minor, 1..=u8::MAX, ..] = bytes else { return None };
    if [m0, m1, m2, m3] != MAGIC || bytes.len() < PROLOGUE {
        return None;
    }
    let number = |at: usize| offset_at(bytes, at).unwrap_or_default();
    let (used, first, entries) = (number(8), number(24), number(28));
    let mut readings = Readings::default();
    // A reader that caches offsets would have to compare `mod_time_stamp`; this one parses the whole file every time.
    let mut rest = bytes.get(..used).unwrap_or(bytes).get(first..).unwrap_or_default();
    // Every entry consumes bytes, so the loop ends with the data even if the entry count is absurdly high.
    for _ in 0..entries {
        let length = readings.take(rest)?;
        rest = rest.get(length..).unwrap_or_default();
    }
    Some(readings)
}

/// Reads an offset or length of the file format.
fn offset_at(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}

#[derive(Default)]
struct Readings {
    frequency: u64,
    clock: Option<u64>,
    safepoints: u64,
    collectors: [Collector; MOST],
    generations: [u64; MOST],
    used: u64,
    /// The maximum size of each generation is the whole heap.
    shares_heap: bool,
}

#[derive(Clone, Copy, Default)]
struct Collector {
    time: u64,
    invocations: u64,
    entered: u64,
    left: u64,
    /// The application runs during this collection.
    concurrent: bool,
}

impl Readings {
    /// Reads the entry at the start of `bytes` and returns its length, or `None` if the entry points outside its own
    /// bounds.
    fn take(&mut self, bytes: &[u8]) -> Option<usize> {
        let length = offset_at(bytes, 0)?;
        let entry = bytes.get(..length).filter(|entry| entry.len() >= ENTRY_HEAD)?;
        let name = entry.get(offset_at(entry, 4).filter(|at| *at >= ENTRY_HEAD)?..)?;
        let name = name.get(..name.iter().position(|byte| *byte == 0)?)?;
        let (elements, kind, value) = (offset_at(entry, 8)?, *entry.get(12)?, entry.get(offset_at(entry, 16)?..)?);
        match kind {
            // A Java long. None of these counters can be negative.
            b'J' if elements == 0 => {
                let number = i64::from_ne_bytes(*value.first_chunk()?);
                self.number(name, u64::try_from(number).unwrap_or(0));
            }
            b'B' => self.text(name, value.get(..elements).unwrap_or(value)),
            _ => {}
        }
        Some(length)
    }

    fn text(&mut self, name: &[u8], value: &[u8]) {
        let value = value.split(|byte| *byte == 0).next().unwrap_or_default();
        if name == b"sun.gc.policy.name" {
            self.shares_heap |= value.starts_with(b"GarbageFirst");
        } else if let Some((index, b"name")) = numbered(name, b"sun.gc.collector.")
            && let Some(collector) = self.collectors.get_mut(index)
        {
            self.shares_heap |= value.starts_with(b"ZGC");
            collector.concurrent = value.starts_with(b"Shenandoah") && !value.ends_with(b"pauses");
        }
    }

    fn number(&mut self, name: &[u8], value: u64) {
        if let Some((index, counter)) = numbered(name, b"sun.gc.collector.") {
            let Some(collector) = self.collectors.get_mut(index) else { return };
            match counter {
                b"time" => collector.time = value,
                b"invocations" => collector.invocations = value,
                b"lastEntryTime" => collector.entered = value,
                b"lastExitTime" => collector.left = value,
                _ => {}
            }
        } else if let Some((index, counter)) = numbered(name, b"sun.gc.generation.") {
            let Some(generation) = self.generations.get_mut(index) else { return };
            if counter == b"maxCapacity" {
                *generation = value;
            } else if numbered(counter, b"space.").is_some_and(|(_, of_space)| of_space == b"used") {
                self.used = self.used.saturating_add(value);
            }
        } else {
            match name {
                b"sun.os.hrt.frequency" => self.frequency = value,
                b"sun.os.hrt.ticks" => self.clock = Some(value),
                b"sun.rt.safepointTime" => self.safepoints = value,
                _ => {}
            }
        }
    }

    fn counters(&self) -> Option<JvmCounters> {
        if self.frequency == 0 {
            return None;
        }
        let stops = || self.collectors.iter().filter(|collector| !collector.concurrent);
        let under_way = stops().map(|collector| collector.under_way(self.clock.unwrap_or(0))).max().unwrap_or(0);
        let collecting = stops().map(|collector| collector.time).fold(under_way, u64::saturating_add);
        let heap_max = if self.shares_heap {
            self.generations.iter().copied().filter(|size| *size > 0).min().unwrap_or(0)
        } else {
            self.generations.iter().copied().fold(0, u64::saturating_add)
        };
        Some(JvmCounters {
            stopped: self.duration(self.safepoints.saturating_add(under_way)),
            collecting: self.duration(collecting),
            collections: self.collectors.iter().map(|collector| collector.invocations).fold(0, u64::saturating_add),
            heap_used: self.used,
            heap_max,
            is_collecting_untimed: self.clock.is_none() && stops().any(|collector| collector.entered > collector.left),
        })
    }

    fn duration(&self, ticks: u64) -> Duration {
        let nanoseconds = u128::from(ticks) * 1_000_000_000 / u128::from(self.frequency.max(1));
        Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX))
    }
}

impl Collector {
    /// Age in ticks of the collection in progress, by the JVM's own clock; 0 if there is none.
    fn under_way(&self, clock: u64) -> u64 {
        if self.entered > self.left { clock.saturating_sub(self.entered) } else { 0 }
    }
}

/// Splits `<prefix><number>.<rest>` into the number and the rest.
fn numbered<'a>(name: &'a [u8], prefix: &[u8]) -> Option<(usize, &'a [u8])> {
    let rest = name.strip_prefix(prefix)?;
    let dot = rest.iter().position(|byte| *byte == b'.')?;
    let number = std::str::from_utf8(rest.get(..dot)?).ok()?.parse().ok()?;
    Some((number, rest.get(dot + 1..)?))
}
