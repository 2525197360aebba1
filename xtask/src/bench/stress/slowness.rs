//! What makes a cluster slow: late packets between its machines, or too little processor time on each.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use super::machines::{ADDRESSES, NAMES, ip};
use crate::bench::relay::Relay;
use crate::files;

const DEVICES: [&str; 3] = ["late1", "late2", "late3"];
/// A starved machine may compute for this many microseconds of each period, which is what a JVM gets of two cores at a
/// load of 60.
const SHARE: u32 = 10_000;
/// The default of both versions of cgroups.
const PERIOD: u32 = 100_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Slowness {
    /// The round trip between any two machines. That of the clients stays short.
    Late(Duration),
    Starved,
}

/// Drop it after the processes of the machines have exited.
#[derive(Debug)]
pub enum Slowing {
    Late {
        relay: Relay,
        round_trip: Duration,
    },
    /// The cgroup of each machine.
    Starved(Vec<PathBuf>),
}

impl Slowing {
    /// Makes the machines slow.
    pub fn begin(slowness: Slowness, dir: &Path) -> Result<Slowing> {
        let slowing = match slowness {
            Slowness::Late(round_trip) => Slowing::Late { relay: route_through_relay(dir)?, round_trip },
            Slowness::Starved => Slowing::Starved(create_cgroups()?),
        };
        slowing.set(true).map(|()| slowing)
    }

    /// The words that run a program as a process of this machine, with the same pid.
    pub fn enter(&self, n: usize) -> Vec<String> {
        let Slowing::Starved(cgroups) = self else { return Vec::new() };
        let members = cgroups[n].join("cgroup.procs").display().to_string();
        ["sh", "-c", r#"echo $$ >"$0" && exec "$@""#, &members].map(str::to_owned).to_vec()
    }

    pub fn set(&self, is_slow: bool) -> Result<()> {
        match self {
            Slowing::Late { relay, round_trip } => {
                relay.set_round_trip(if is_slow { *round_trip } else { Duration::ZERO })
            }
            Slowing::Starved(cgroups) => cgroups.iter().try_for_each(|cgroup| limit(cgroup, is_slow.then_some(SHARE))),
        }
    }
}

impl Drop for Slowing {
    fn drop(&mut self) {
        let Slowing::Starved(cgroups) = self else { return };
        for cgroup in cgroups {
            if let Err(failure) = fs::remove_dir(&cgroup) {
                eprintln!("xtask: remove {}: {failure}", cgroup.display());
            }
        }
    }
}

/// The routes disappear with the relay's devices.
fn route_through_relay(dir: &Path) -> Result<Relay> {
    let relay = Relay::start(dir, &DEVICES)?;
    for ((name, device), address) in NAMES.iter().zip(DEVICES).zip(ADDRESSES) {
        ip(&format!("link set {device} netns {name}"))?;
        ip(&format!("-n {name} link set {device} txqueuelen 4000 up"))?;
        for other in ADDRESSES.iter().filter(|other| **other != address) {
            ip(&format!("-n {name} route add {other} dev {device} src {address}"))?;
        }
    }
    Ok(relay)
}

fn create_cgroups() -> Result<Vec<PathBuf>> {
    let top = ["/sys/fs/cgroup/cpu", "/sys/fs/cgroup"].map(Path::new);
    let top = top.iter().find(|top| top.join("cgroup.procs").exists()).context("find the cgroups for processors")?;
    let cgroups = NAMES.map(|name| top.join(format!("kafka-node-stress-{}-{name}", std::process::id())));
    cgroups.iter().try_for_each(files::make_dir)?;
    Ok(cgroups.to_vec())
}

fn limit(cgroup: &Path, share: Option<u32>) -> Result<()> {
    let version_1 = cgroup.join("cpu.cfs_quota_us");
    if version_1.exists() {
        return files::write(version_1, share.map_or(-1, i64::from).to_string());
    }
    let share = share.map_or_else(|| "max".to_owned(), |share| share.to_string());
    files::write(cgroup.join("cpu.max"), format!("{share} {PERIOD}")).context("enable the controller cpu of cgroups")
}
