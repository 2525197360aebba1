//! Decides whether a disk is slow, and whether the broker waits for it.
//!
//! Neither sign is enough alone: the page cache can hide a slow disk, and a broker that syncs each record waits for a
//! fast one all the time. A cgroup's limit delays a write before it reaches the device, so only the probes see that.

use std::time::Duration;

use crate::model::{Code, DeviceRequests, DiskLoad, ProbeTimes, Shortage};

use super::sample::{Directory, Sample};
use super::window::{Window, percent, ratio};

/// From this time of a write on, the JVM's threads are looked at.
const SUSPECT: Duration = Duration::from_millis(50);
const SLOW: Duration = Duration::from_millis(100);
/// Higher, because no waiting thread proves the harm.
const SLOW_FOR_METADATA: Duration = Duration::from_millis(250);
/// Measured: 86 to 97 % with a sick disk, and 22 % with a slow one that the page cache hid.
const HARMFUL_WAITS: f64 = 0.6;
/// Three rounds of a second, or one at rest.
const RECENT: Duration = Duration::from_millis(2900);
/// More than two rounds have.
const FEWEST_LOOKS: u32 = 20;
/// Requests a second that even a rotating disk exceeds while a thread keeps waiting for it.
const BRISK: f64 = 50.0;

impl ProbeTimes {
    /// Whether a round should not wait for the next tick.
    pub fn are_suspect(&self) -> bool {
        self.fresh() >= SUSPECT
    }

    fn fresh(&self) -> Duration {
        if self.age < RECENT { self.last().max(self.pending) } else { self.pending }
    }

    /// Single writes slip through a cgroup's limit.
    fn smoothed(&self) -> Duration {
        let mean = self.ended.iter().sum::<Duration>().checked_div(self.ended.len() as u32);
        mean.unwrap_or_default().max(self.last()).max(self.pending)
    }

    fn last(&self) -> Duration {
        self.ended.last().copied().unwrap_or_default()
    }
}

/// The time of a write on the JVM's slowest disk.
pub(super) fn write_time(window: Window) -> Option<Duration> {
    let pid = window.jvm()?.pid;
    slowest(window, |it| it.pid == pid).map(|(_, time)| time)
}

pub(super) fn needs_looks(window: Window) -> bool {
    slowest(window, |it| it.has_records).is_some_and(|(_, time)| time >= SUSPECT)
}

/// The share of the last looks at which a thread waited for a disk.
pub(super) fn waits(window: Window) -> Option<f64> {
    let mut all = 0;
    let mut waiting = 0;
    for sample in window.0.iter().rev().take_while(|it| it.looks.all > 0) {
        all += sample.looks.all;
        waiting += sample.looks.waiting;
        if all >= FEWEST_LOOKS {
            return ratio(waiting.into(), all.into());
        }
    }
    None
}

/// The log directory for which the broker waits.
pub(super) fn of_broker(window: Window<'_>) -> Option<(&str, Shortage)> {
    let waits = waits(window).filter(|share| *share >= HARMFUL_WAITS)?;
    let (path, time) = slowest(window, |it| it.has_records).filter(|(_, time)| *time >= SLOW)?;
    let harm = format!("the broker waits for that disk {} % of the time", percent(waits));
    Some((path, shortage(path, time, &harm)))
}

/// Whether the disk of the log directory `path` bears more than each other disk of the broker. Kafka spreads the
/// replicas over its disks by their number, so the busy ones may share one.
pub(super) fn is_busiest(window: Window, path: &str) -> bool {
    let directories = window.0.last().into_iter().flat_map(|it| &it.directories).filter(|it| it.has_records);
    let Some(own) = directories.clone().find(|it| it.path == path) else { return false };
    let load = |directory: &Directory, disk: &DeviceRequests| {
        let rate = |counter| device_rate(window, directory, disk, counter) as u64;
        DiskLoad { read: rate(|it| it.bytes_read), written: rate(|it| it.bytes_written) }
    };
    let all = directories.flat_map(|directory| directory.disks.iter().map(move |disk| (directory, disk)));
    let others = all.filter(|(_, disk)| own.disks.iter().all(|it| it.number != disk.number));
    let highest = others.map(|(directory, disk)| load(directory, disk)).reduce(DiskLoad::highest_of);
    highest.is_some_and(|highest| own.disks.iter().any(|disk| load(own, disk).exceeds(highest)))
}

/// A slow disk of a quorum member.
pub(super) fn of_metadata(window: Window) -> Option<Shortage> {
    let is_repeated = |probes: &ProbeTimes| probes.ended.iter().filter(|time| **time >= SLOW_FOR_METADATA).count() > 1;
    let (path, time) = slowest(window, |it| !it.has_records && is_repeated(&it.probes))?;
    (time >= SLOW_FOR_METADATA).then(|| shortage(path, time, "changes of the metadata wait for that disk"))
}

fn shortage(path: &str, time: Duration, harm: &str) -> Shortage {
    Shortage::new(
        Code::DiskSlow,
        format!("a write to {path} takes {} ms, and {harm}", time.as_millis()),
        "run iostat -x 1 and dmesg on that node; replace the disk, raise its limit, or stop what else uses it",
    )
}

fn slowest(window: Window<'_>, counts: impl Fn(&Directory) -> bool) -> Option<(&str, Duration)> {
    let directories = window.0.last()?.directories.iter().filter(|it| counts(it));
    directories.map(|it| (it.path.as_str(), time_of(window, it))).max_by_key(|(_, time)| *time)
}

fn time_of(window: Window, directory: &Directory) -> Duration {
    // An array is as slow as its slowest member.
    let mut millis: f64 = 0.0;
    let mut requests: f64 = 0.0;
    for device in &directory.timed {
        let rate = |counter| device_rate(window.last(RECENT), directory, device, counter);
        let writes = rate(|it| it.writes);
        millis = millis.max(ratio(rate(|it| it.write_millis), writes).unwrap_or_default());
        requests = requests.max(writes + rate(|it| it.reads));
    }
    let of_device = Duration::from_micros((millis * 1000.0) as u64);
    // After a short stall the last probe stays slow for up to a minute. It must not condemn a disk that works again.
    let has_long_waits = window.last(RECENT).0.iter().any(|it| it.looks.still_waiting > 0);
    let works = requests >= BRISK && !has_long_waits;
    of_device.max(if works { directory.probes.fresh() } else { directory.probes.smoothed() })
}

fn device_rate(
    window: Window,
    directory: &Directory,
    device: &DeviceRequests,
    counter: fn(DeviceRequests) -> u64,
) -> f64 {
    let value = |sample: &Sample| {
        let then = sample.directories.iter().find(|it| it.path == directory.path)?;
        then.timed.iter().chain(&then.disks).find(|it| it.number == device.number).copied().map(counter)
    };
    window.rate(value).unwrap_or_default()
}
