//! Stacks of devices in a fake sysfs. As in Linux 3.10, a volume counts a write when it is submitted.
//!
//! Effects: files in a temporary directory.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::time::Duration;

use crate::model::Moment;

use super::watch::Verdict;
use super::*;

const IN_FLIGHT: usize = 8;

/// What a device does in each second.
#[derive(Clone, Copy)]
enum Does {
    /// Completes writes, and has none left.
    Writes,
    /// The same, each within a tick of the clock.
    FastWrites,
    /// Completes writes, and has more in flight.
    Queues,
    /// Completes reads, and has more in flight.
    Reads,
    Discards,
    /// Has a write in flight, and completes nothing.
    Hangs,
    /// The device mapper: counts new writes, which stay in flight.
    Submits,
    /// mdraid, or a suspended device mapper: counts new writes, and nothing else.
    Counts,
}
use Does::*;

struct Sysfs {
    root: tempfile::TempDir,
    /// The number, the directory and the fields of `stat` of each device.
    devices: BTreeMap<&'static str, (u64, PathBuf, [u64; 17])>,
}

impl Sysfs {
    /// Each device with those below it, lowest first. A name like `sda/sda1` is a partition.
    fn new(devices: &[(&'static str, &[&str])]) -> Sysfs {
        let mut sys = Sysfs { root: tempfile::tempdir().unwrap(), devices: BTreeMap::new() };
        fs::create_dir_all(sys.root.path().join("dev/block")).unwrap();
        for (name, slaves) in devices {
            sys.add(name, slaves);
        }
        sys
    }

    fn add(&mut self, path: &'static str, slaves: &[&str]) {
        let name = path.rsplit('/').next().unwrap();
        let minor = self.devices.len() as u64;
        let directory = self.root.path().join("devices").join(path);
        fs::create_dir_all(&directory).unwrap();
        symlink(&directory, self.root.path().join(format!("dev/block/8:{minor}"))).unwrap();
        let mut stat = [0; 17];
        stat[WRITES] = if name.starts_with("md0p") || name.starts_with("nvme") { 0 } else { 100 };
        stat[WRITE_MILLIS] = if name.starts_with("md") { 0 } else { stat[WRITES] };
        self.devices.insert(name, (makedev(8, minor), directory.clone(), stat));
        self.set(name, "dev", &format!("8:{minor}"));
        self.store(name, 0);
        if name == path {
            fs::create_dir(directory.join("slaves")).unwrap();
        } else {
            self.set(name, "partition", "1");
        }
        slaves.iter().for_each(|slave| self.link(name, slave));
    }

    fn link(&self, name: &str, slave: &str) {
        symlink(&self.devices[slave].1, self.devices[name].1.join("slaves").join(slave)).unwrap();
    }

    fn set(&self, name: &str, file: &str, text: &str) {
        let file = self.devices[name].1.join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, format!("{text}\n")).unwrap();
    }

    fn store(&self, name: &str, reads_in_flight: u64) {
        let stat = self.devices[name].2;
        self.set(name, "stat", &stat.map(|field| format!("{field:8}")).join(" "));
        self.set(name, "inflight", &format!("{reads_in_flight:8} {:8}", stat[IN_FLIGHT] - reads_in_flight));
    }

    fn second(&mut self, name: &str, does: Does) {
        let stat = &mut self.devices.get_mut(name).unwrap().2;
        let (growing, in_flight): (&[usize], u64) = match does {
            Writes => (&[WRITES, WRITE_MILLIS], 0),
            FastWrites | Counts => (&[WRITES], 0),
            Queues => (&[WRITES, WRITE_MILLIS], 4),
            Reads => (&[READS], 4),
            Discards => (&[DISCARDS], 1),
            Hangs => (&[], 1),
            Submits => (&[WRITES], stat[IN_FLIGHT] + 10),
        };
        growing.iter().for_each(|field| stat[*field] += 10);
        stat[IN_FLIGHT] = in_flight;
        self.store(name, if matches!(does, Reads) { in_flight } else { 0 });
    }

    fn stack(&self, top: &str) -> Option<Stack> {
        Stack::read(self.root.path(), self.devices[top].0)
    }

    /// The verdict on `top` after 6 s.
    fn watch(&mut self, top: &str, work: &[(&str, Does)]) -> Verdict {
        self.watch_with(Watch::default(), top, work)
    }

    fn watch_with(&mut self, mut watch: Watch, top: &str, work: &[(&str, Does)]) -> Verdict {
        let began = Moment::ZERO;
        let verdicts = Vec::from_iter((0..=6).map(|second| {
            work.iter().for_each(|(name, does)| self.second(name, *does));
            watch.look(self.stack(top).unwrap(), began + Duration::from_secs(second))
        }));
        verdicts[6]
    }

    fn quiet(&mut self, top: &str, work: &[(&str, Does)]) -> u64 {
        self.watch(top, work).quiet.as_secs()
    }

    fn names(&self, devices: Vec<DeviceRequests>) -> String {
        let named = self
            .devices
            .iter()
            .flat_map(|(name, (number, ..))| devices.iter().filter(move |it| it.number == *number).map(move |_| *name));
        Vec::from_iter(named).join(" ")
    }

    fn disks(&self, top: &str) -> String {
        self.names(self.stack(top).unwrap().disks())
    }
}

fn lvm() -> Sysfs {
    Sysfs::new(&[("sda", &[]), ("sda/sda2", &[]), ("lv", &["sda2"])])
}

fn mirror() -> Sysfs {
    Sysfs::new(&[("sda", &[]), ("sda/sda1", &[]), ("sdb", &[]), ("sdb/sdb1", &[]), ("md0", &["sda1", "sdb1"])])
}

#[test]
fn the_disks_are_found_below_every_layer() {
    let mut sys = mirror();
    sys.add("md0/md0p1", &[]);
    sys.add("luks", &["md0p1"]);
    sys.add("tdata", &["luks"]);
    sys.add("tmeta", &["luks"]);
    sys.add("pool", &["tdata", "tmeta"]);
    sys.add("thin", &["pool"]);
    assert_eq!(["thin", "md0p1", "md0"].map(|top| sys.disks(top)), ["sda sdb"; 3]);
    assert_eq!(["sda1", "sda"].map(|top| sys.disks(top)), ["sda"; 2]);
}

#[test]
fn the_time_of_a_write_is_that_of_the_uppermost_devices_that_have_one() {
    let mut sys = mirror();
    sys.add("lv", &["md0"]);
    assert_eq!(["lv", "md0", "sda"].map(|top| sys.names(sys.stack(top).unwrap().timed())), ["lv", "sda1 sdb1", "sda"]);
}

#[test]
fn submitted_writes_do_not_hide_a_stall_below_lvm() {
    assert_eq!(lvm().quiet("lv", &[("lv", Submits), ("sda", Hangs)]), 6);
    assert_eq!(lvm().quiet("lv", &[("lv", Submits)]), 6, "a flush that hangs is not in flight");
    assert_eq!(lvm().quiet("lv", &[("lv", Writes), ("sda", Writes)]), 0);
    assert_eq!(lvm().quiet("lv", &[("lv", FastWrites), ("sda", FastWrites)]), 0);
}

#[test]
fn a_working_disk_does_not_hide_the_stall_of_another() {
    let verdict = mirror().watch("md0", &[("md0", Counts), ("sda", Queues), ("sdb", Hangs)]);
    assert_eq!((verdict.quiet.as_secs(), verdict.is_busy, verdict.hangs), (6, false, true));
    let mut spread = Sysfs::new(&[("sda", &[]), ("sdb", &[]), ("lv", &["sda", "sdb"])]);
    assert_eq!(spread.quiet("lv", &[("lv", Queues), ("sda", Queues)]), 0, "an idle disk");
    assert_eq!(spread.quiet("lv", &[("lv", Queues), ("sda", Queues), ("sdb", Discards)]), 0, "fstrim");
    assert_eq!(spread.quiet("lv", &[("lv", Queues), ("sda", Queues), ("sdb", Hangs)]), 6);
}

#[test]
fn a_leaked_request_of_an_idle_disk_is_no_stall() {
    let quiet = |is_leaked: bool| {
        let mut sys = Sysfs::new(&[("sda", &[]), ("sdb", &[]), ("lv", &["sda", "sdb"])]);
        sys.second("sdb", if is_leaked { Hangs } else { Writes });
        let watch = Watch::after_write(sys.stack("lv").unwrap());
        sys.watch_with(watch, "lv", &[("lv", Queues), ("sda", Queues), ("sdb", Hangs)]).quiet.as_secs()
    };
    assert_eq!([quiet(true), quiet(false)], [0, 6]);
}

#[test]
fn an_array_that_passes_nothing_on_is_stalled() {
    assert_eq!(mirror().quiet("md0", &[("md0", Counts)]), 6);
}

#[test]
fn a_write_that_waits_for_its_turn_is_not_stalled() {
    assert_eq!(lvm().quiet("lv", &[("lv", Hangs), ("sda", Queues)]), 0, "a busy neighbour");
    assert_eq!(lvm().quiet("sda2", &[("sda2", Hangs), ("sda", Queues)]), 0, "a busy partition");
    assert_eq!(lvm().quiet("lv", &[("lv", Hangs), ("sda", Reads)]), 0, "a snapshot");
    assert_eq!(mirror().quiet("md0", &[("sda", Queues), ("sdb", Queues)]), 0, "all was submitted earlier");
    assert_eq!(mirror().quiet("md0", &[("sda", Reads), ("sdb", Reads)]), 0, "a check");
    assert_eq!(mirror().quiet("md0", &[("sda", Reads), ("sdb", Queues)]), 0, "a rebuild");
}

#[test]
fn a_neighbour_does_not_hide_a_write_that_never_reaches_the_disk() {
    assert_eq!(lvm().quiet("lv", &[("sda", Queues)]), 6, "a frozen file system");
    assert_eq!(lvm().quiet("lv", &[("lv", Reads), ("sda", Queues)]), 6, "the same with consumers");
    assert_eq!(mirror().quiet("md0", &[("sda", Writes), ("sdb", Writes)]), 6, "the same on an array");
    assert_eq!(lvm().quiet("lv", &[("lv", Submits), ("sda", Writes)]), 6, "a full thin pool");
    let mut suspended = lvm();
    suspended.set("lv", "dm/suspended", "1");
    assert_eq!(suspended.quiet("lv", &[("lv", Counts), ("sda", Queues)]), 6);
}

#[test]
fn only_the_members_that_an_array_uses_can_stall_it() {
    let quiet = |state, slot| {
        let mut sys = mirror();
        sys.set("md0", "md/dev-sdb1/state", state);
        sys.set("md0", "md/dev-sdb1/slot", slot);
        sys.quiet("md0", &[("md0", Counts), ("sda", Writes), ("sdb", Hangs)])
    };
    assert_eq!([quiet("faulty,write_error", "1"), quiet("spare", "none")], [0, 0]);
    assert_eq!([quiet("in_sync", "1"), quiet("spare", "1")], [6, 6]);
}

#[test]
fn a_multipath_device_is_one_disk() {
    let mut sys = Sysfs::new(&[("sda", &[]), ("sdb", &[]), ("mpatha", &["sda", "sdb"]), ("lv", &["mpatha"])]);
    sys.set("mpatha", "dm/uuid", "mpath-3600a0980");
    assert_eq!(sys.quiet("lv", &[("lv", Queues), ("mpatha", Queues), ("sda", Queues), ("sdb", Hangs)]), 0);
    assert_eq!(sys.quiet("lv", &[("lv", Submits), ("mpatha", Hangs), ("sda", Reads)]), 6);
}

#[test]
fn devices_without_counters_prove_nothing() {
    let mut sys = Sysfs::new(&[("nvme0n1", &[]), ("md0", &["nvme0n1"]), ("lv", &["nvme0n1"])]);
    assert!(sys.stack("nvme0n1").is_none() && sys.stack("md0").is_none());
    assert!(Stack::read(sys.root.path(), makedev(0, 42)).is_none(), "NFS");
    assert!(Stack::read(&sys.root.path().join("missing"), sys.devices["lv"].0).is_none(), "no sysfs");
    assert_eq!([sys.quiet("lv", &[("lv", Writes)]), sys.quiet("lv", &[("lv", Submits)])], [0, 6]);
    let tuned = mirror();
    tuned.set("sdb", "queue/iostats", "0");
    assert!(tuned.stack("md0").is_none(), "its counters were switched off");
}

#[test]
fn a_disk_that_has_left_the_volume_no_longer_counts() {
    let mut sys = Sysfs::new(&[("sda", &[]), ("sdb", &[]), ("sdc", &[]), ("lv", &["sda", "sdb"])]);
    let (mut watch, began) = (Watch::default(), Moment::ZERO);
    let quiet = [0, 1, 2, 3, 4].map(|second| {
        if second == 3 {
            fs::rename(&sys.devices["sdb"].1, sys.root.path().join("unplugged")).unwrap();
            sys.link("lv", "sdc");
        }
        sys.second("lv", Queues);
        sys.second("sda", Queues);
        sys.second(if second < 3 { "sdb" } else { "sdc" }, Hangs);
        watch.look(sys.stack("lv").unwrap(), began + Duration::from_secs(second)).quiet.as_secs()
    });
    assert_eq!(quiet, [0, 1, 2, 0, 1]);
}

#[test]
fn an_idle_volume_on_a_busy_disk_neither_works_nor_hangs() {
    let verdict = lvm().watch("lv", &[("sda", Queues)]);
    assert!(!verdict.is_busy && !verdict.hangs);
}
