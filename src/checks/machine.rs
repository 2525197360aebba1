//! Findings about memory, the kernel, limits and the clock. `checks::judge_survey` calls it.

use crate::model::{MIB, size};
use crate::plan::memory::jvm_memory;
use crate::plan::{Plan, ServiceSpec};

use super::Weight::{Advise, Refuse, Warn};
use super::unit::UnitSettings;
use super::{Findings, Survey};

/// Less swap in use than this is normal on a machine that has been up for a while.
const SWAP_USED: u64 = 64 * MIB;
/// Lowest sufficient limit of threads. Each JVM has some 200, and more with more partitions, clients and collectors;
/// CentOS 7 allows 4096 per user.
const THREADS: u64 = 4096;
/// Lowest sufficient kernel.pid_max, which applies to the whole machine. The default is 32768.
const PIDS: u64 = 16_384;
/// JVM options with which a JVM writes no performance counters, or keeps them in its own memory.
const NO_COUNTERS: [&str; 2] = ["-XX:-UsePerfData", "-XX:+PerfDisableSharedMem"];
/// A vm.max_map_count that is enough for most brokers. The kernel's default is 65530, and the package's sysctl file
/// sets more than this.
const MAPS: u64 = 262_144;
/// Memory maps of a JVM in addition to those of log segments: jars, libraries, stacks, heap.
const OTHER_MAPS: u64 = 10_000;
/// Descriptors of a broker in addition to those of log segments, and the lowest sufficient limit: Kafka's guide
/// recommends 100,000.
const OTHER_FILES: u64 = 10_000;
const OPEN_FILES: u64 = 65_536;

/// Findings about available memory, kernel settings, limits and the clock.
pub(super) fn judge(plan: &Plan, survey: &Survey, unit: Option<&UnitSettings>, found: &mut Findings) {
    let needs = jvm_memory(&plan.memory);
    // If the node is running, its own JVMs already use their memory.
    if let Some(available) = found.known("the available memory", &survey.available_memory)
        && !survey.running
        && *available < needs
    {
        let (available, needs) = (size(*available), size(needs));
        let text =
            format!("{available} of memory are available, but the JVMs need {needs}: other programs use too much");
        let remedy =
            format!("find these programs (ps aux --sort=-rss), or lower heap in [{}] or [kafka]", plan.config.quorum());
        found.add(Warn, "memory-busy", text, remedy);
    }
    if let Some(used) = found.known("the swap in use", &survey.swap_used)
        && *used > SWAP_USED
    {
        let text =
            format!("{} of swap are in use: a JVM stalls when it needs a swapped-out part of its heap", size(*used));
        let remedy = "find the programs that need memory, lower the heaps, or add memory; then swapoff -a && swapon -a";
        found.add(Advise, "swap-used", text, remedy);
    }
    temporary_files(plan, survey, found);
    kernel(plan, survey, found);
    limits(plan, survey, unit, found);
    if found.known("whether the clock is synchronized", &survey.clock_synchronized) == Some(&false) {
        let text = "the clock is not synchronized (NTP): log retention and the times in all logs depend on it";
        let remedy = "systemctl enable --now chronyd (or systemd-timesyncd); timedatectl shows the result";
        found.add(Warn, "clock-adrift", text, remedy);
    }
}

/// A JVM writes its performance counters to a mapped file in `/tmp`, at safepoints too. While the kernel writes that
/// file to a busy disk, all threads of the JVM wait.
fn temporary_files(plan: &Plan, survey: &Survey, found: &mut Findings) {
    let writes = |service: &ServiceSpec| !service.args.iter().any(|arg| NO_COUNTERS.contains(&arg.text.as_str()));
    let Some(kind) = survey.tmp_kind.as_ref().filter(|kind| *kind != "tmpfs" && plan.services.iter().any(writes))
    else {
        return;
    };
    let text = format!(
        "/tmp is on a disk ({kind}), and both JVMs write their performance counters there: while the disk is busy, a JVM can stall for \
         hundreds of ms"
    );
    found.add(Advise, "tmp-on-disk", text, "keep /tmp in memory from the next boot on: systemctl enable tmp.mount");
}

fn kernel(plan: &Plan, survey: &Survey, found: &mut Findings) {
    let low = [("kernel.pid_max", &survey.pid_max, PIDS), ("kernel.threads-max", &survey.threads_max, PIDS / 2)];
    for (name, value, wanted) in low {
        if let Some(value) = found.known(name, value).filter(|value| **value < wanted) {
            let text = format!(
                "{name} is {value}, which limits the threads of the whole machine: at the limit, a JVM cannot create a thread that it needs, and \
                 keeps running without that thread"
            );
            found.add(Warn, "kernel-threads", text, format!("set {name} = 32768 or more in /etc/sysctl.d"));
        }
    }
    if plan.config.this_node().roles.kafka {
        let segments = found.known("the number of log segments", &survey.segments).copied().unwrap_or(0);
        let remedy = "set vm.max_map_count = 262144 or more in /etc/sysctl.d, then run sysctl --system";
        // A broker maps two indexes for each segment.
        match found.known("vm.max_map_count", &survey.max_map_count).copied() {
            Some(maps) if maps < segments.saturating_mul(2).saturating_add(OTHER_MAPS) => {
                let text = format!(
                    "vm.max_map_count is {maps}, but the broker needs two memory maps for each log segment (it has {segments}): it would crash with \"Map failed\""
                );
                found.add(Warn, "map-count", text, remedy);
            }
            Some(maps) if maps < MAPS => {
                let segments = maps.saturating_sub(OTHER_MAPS) / 2;
                let text = format!("vm.max_map_count is {maps}, which is enough for only {segments} log segments");
                found.add(Advise, "map-count", text, remedy);
            }
            Some(_) | None => {}
        }
    }
    let huge = found.known("the state of transparent huge pages", &survey.huge_pages);
    if huge.is_some_and(|huge| huge.contains("[always]")) {
        let text = "transparent huge pages are \"always\": JVMs start slower, and use more memory than their heap size";
        let remedy = "echo madvise > /sys/kernel/mm/transparent_hugepage/enabled; to keep it after a reboot, add transparent_hugepage=madvise to the kernel command line";
        found.add(Advise, "huge-pages", text, remedy);
    }
}

/// Checks the limits of the unit, or those of this process if there is no unit.
fn limits(plan: &Plan, survey: &Survey, unit: Option<&UnitSettings>, found: &mut Findings) {
    let (whose, files, processes) = match unit {
        Some(unit) => ("kafka-node.service", unit.limit("LimitNOFILE"), unit.limit("LimitNPROC")),
        None => ("this process", survey.own_limits.0, survey.own_limits.1),
    };
    if plan.config.this_node().roles.kafka {
        let segments = survey.segments.clone().unwrap_or(0);
        let wanted = segments.saturating_mul(3).saturating_add(OTHER_FILES).max(OPEN_FILES);
        let remedy = format!("set LimitNOFILE={} in the unit or a drop-in", wanted.max(MAPS));
        match files {
            Some(files) if files < wanted => {
                let text = format!(
                    "{whose} is allowed to open {files} files, but the broker needs {wanted}: three for each log segment (it has {segments}), and one \
                     for each connection"
                );
                // A broker opens every segment when it starts.
                found.add(if files <= segments { Refuse } else { Warn }, "open-files", text, remedy);
            }
            None if unit.is_some() => {
                let text = format!(
                    "{whose} does not set LimitNOFILE: with systemd's default, a broker runs out of file descriptors and crashes"
                );
                found.add(Warn, "open-files", text, remedy);
            }
            Some(_) | None => {}
        }
    }
    if let Some(processes) = processes.filter(|processes| *processes < THREADS) {
        let text = format!(
            "{whose} is allowed {processes} processes, which is too few: each thread of both JVMs counts as one"
        );
        found.add(Warn, "processes", text, "set LimitNPROC=32768 in the unit or a drop-in");
    }
}
