//! The cost of a cluster at rest, from `/proc`: that of the supervisors, that of the JVMs, and the kernel's counters.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::bench::{Figures, spread};
use crate::files;
use crate::process::{self, ProcessId};
use crate::task::sleep;

pub const CPU: &str = "CPU, % of a core";
pub const MEMORY: &str = "resident MB";
pub const CONNECTIONS: &str = "new connections/s";
pub const TRAFFIC: &str = "kB/s";
/// The interval between two looks at the memory.
const INTERVAL: Duration = Duration::from_millis(500);

/// Counters that include the work of the JVMs, or their rates a second. All but the first count everything in this
/// task's namespaces.
#[derive(Debug, Clone, Copy)]
pub struct Counts {
    jvm_seconds: f64,
    /// The last pid. Each process and each thread takes one.
    pids: f64,
    connections: f64,
    /// TCP packets with data or a FIN. A small request and its response are two.
    packets: f64,
    /// Bytes on the loopback device, with the headers.
    bytes: f64,
    /// The connections that are open. This is no rate.
    open: f64,
}

impl Counts {
    fn read(jvms: &[ProcessId]) -> Result<Self> {
        let (snmp, netstat) = (files::read("/proc/net/snmp")?, files::read("/proc/net/netstat")?);
        let (devices, load) = (files::read("/proc/net/dev")?, files::read("/proc/loadavg")?);
        let loopback = devices.lines().find_map(|line| line.trim().strip_prefix("lo:")?.split_whitespace().next());
        Ok(Self {
            jvm_seconds: cpu_of(jvms).as_secs_f64(),
            pids: load.split_whitespace().last().context("find the last pid")?.parse()?,
            connections: counter(&snmp, "ActiveOpens")?,
            packets: counter(&netstat, "TCPOrigDataSent")?,
            bytes: loopback.context("find the loopback device")?.parse()?,
            // Both ends are on this machine.
            open: counter(&snmp, "CurrEstab")? / 2.0,
        })
    }

    fn rates_since(&self, before: &Self, seconds: f64) -> Result<Self> {
        let pid_max: f64 = files::read("/proc/sys/kernel/pid_max")?.trim().parse()?;
        Ok(Self {
            jvm_seconds: (self.jvm_seconds - before.jvm_seconds) / seconds,
            pids: (self.pids - before.pids).rem_euclid(pid_max) / seconds,
            connections: (self.connections - before.connections) / seconds,
            packets: (self.packets - before.packets) / seconds,
            bytes: (self.bytes - before.bytes) / seconds,
            open: self.open,
        })
    }

    /// Takes the mean of the JVMs' CPU in these rates and in the `later` ones.
    pub fn average_jvms(&mut self, later: &Self) {
        self.jvm_seconds = self.jvm_seconds.midpoint(later.jvm_seconds);
    }

    /// What one of the supervisors adds to the rates `without` any, and the CPU of a node's JVMs in both cases.
    pub fn beyond(&self, without: &Self, nodes: usize) -> Figures {
        let figures = [
            ("JVMs with supervisor, % of a core", 100.0 * self.jvm_seconds),
            ("JVMs without, % of a core", 100.0 * without.jvm_seconds),
            ("new processes and threads/min", 60.0 * (self.pids - without.pids)),
            (CONNECTIONS, self.connections - without.connections),
            ("open connections", self.open - without.open),
            ("data packets/s", self.packets - without.packets),
            (TRAFFIC, (self.bytes - without.bytes) / 1000.0),
        ];
        figures.map(|(what, all)| (what, all / nodes as f64)).to_vec()
    }
}

/// Watches for this time. Returns the mean cost of these supervisors with their children, and the rates.
pub fn measure(supervisors: &[u32], jvms: &[ProcessId], time: Duration) -> Result<(Figures, Counts)> {
    let each = |all: f64| all / supervisors.len() as f64;
    // Children that have exited are in the time of their parent.
    let cpu = || families(supervisors, jvms).into_iter().map(process::cpu_time).sum::<Duration>().as_secs_f64();
    let (begun, counts, spent) = (Instant::now(), Counts::read(jvms)?, cpu());
    let (mut resident, mut anonymous) = (Vec::new(), Vec::new());
    while begun.elapsed() < time {
        let pids = families(supervisors, jvms);
        let sum = |field| each(pids.iter().filter_map(|pid| process::memory(*pid, field)).sum());
        resident.push(sum("VmRSS"));
        anonymous.push(sum("RssAnon"));
        sleep(INTERVAL.min(time.saturating_sub(begun.elapsed())))?;
    }
    let (seconds, after, spent) = (begun.elapsed().as_secs_f64(), Counts::read(jvms)?, cpu() - spent);
    let (resident, anonymous) = (spread(&resident).unwrap_or_default(), spread(&anonymous).unwrap_or_default());
    let figures = vec![
        (CPU, each(100.0 * spent / seconds)),
        (MEMORY, resident.1),
        ("most resident MB", resident.2),
        ("anonymous MB", anonymous.1),
        // A child maps the same program, so the sums above count many pages twice.
        (
            "resident MB without children",
            each(supervisors.iter().filter_map(|pid| process::memory(*pid, "VmRSS")).sum()),
        ),
    ];
    Ok((figures, after.rates_since(&counts, seconds)?))
}

/// These supervisors, followed by their descendants except these JVMs.
pub fn families(supervisors: &[u32], jvms: &[ProcessId]) -> Vec<u32> {
    let (all, mut found, mut next) = (process::all(), supervisors.to_vec(), 0);
    while let Some(parent) = found.get(next).copied() {
        found.extend(all.iter().filter(|it| it.parent == parent && !jvms.contains(&it.id)).map(|it| it.id.pid));
        next += 1;
    }
    found
}

pub fn cpu_of(jvms: &[ProcessId]) -> Duration {
    jvms.iter().map(|jvm| process::cpu_time(jvm.pid)).sum()
}

/// A value of `/proc/net/snmp` or `/proc/net/netstat`, where a line of values follows each line of names.
fn counter(text: &str, name: &str) -> Result<f64> {
    let mut pairs =
        text.lines().zip(text.lines().skip(1)).flat_map(|(names, row)| names.split(' ').zip(row.split(' ')));
    Ok(pairs.find(|(it, _)| *it == name).with_context(|| format!("find the counter {name}"))?.1.parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_below_its_name() {
        let text = "Ip: Forwarding\nIp: 2\nTcp: MaxConn ActiveOpens\nTcp: -1 17\n";
        assert_eq!((counter(text, "ActiveOpens").ok(), counter(text, "Opens").ok()), (Some(17.0), None));
    }
}
