//! Findings about memory, the kernel, limits, the clock, heap dumps and logs, the versions in `libs/`, and topics.
//! `checks::judge` and `judge_survey` call it.

use crate::machine::jvm_options::JvmOptionsError;
use crate::model::{MIB, Role, Version, size};
use crate::plan::memory::jvm_memory;
use crate::plan::{Plan, ServiceSpec};

use super::Weight::{Advise, Refuse, Warn};
use super::unit::UnitSettings;
use super::{Finding, Findings, Guard, ListedTopic, Survey};

/// With a higher vm.swappiness, the kernel swaps out heap pages, and a JVM stalls in each garbage collection.
const SWAPPINESS: u64 = 10;
/// Less swap in use than this is normal on a machine that has been up for a while.
const SWAP_USED: u64 = 64 * MIB;
/// Free space that `state_dir` should have in addition to the space for a heap dump.
const STATE_SPARE: u64 = 512 * MIB;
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
/// Maximum number of topic names in a message.
const MOST_NAMES: usize = 5;

/// Settings that do not suit this machine, whatever its current state.
pub(super) fn heaps_and_paths(plan: &Plan, role: Role, found: &mut Findings) {
    let (memory, config) = (&plan.memory, &plan.config);
    let quorum = config.quorum();
    let (sum, total) = (memory.heaps(), memory.total.bytes);
    // The JVMs may start, and never fill their heaps. Otherwise the kernel's OOM killer kills one at the worst time.
    if sum > total {
        let [sum, zookeeper, kafka, total] = [sum, memory.quorum_heap.bytes, memory.kafka_heap.bytes, total].map(size);
        let text = format!(
            "the heaps need {sum} ({zookeeper} {quorum}, {kafka} kafka), but this machine has {total} of memory"
        );
        let remedy = format!(
            "lower heap in [{quorum}] or [kafka], or set it to \"auto\"; leave half of the memory for the page cache"
        );
        found.0.push(Finding { is_risky: true, ..Finding::new(Warn, "heaps", text, remedy) });
    }
    // A colon separates the entries of a class path, and the fields of a log option. Java has no way to quote it.
    let own_home = config.zookeeper.home.as_ref().filter(|_| role == Role::ZooKeeper);
    let home = own_home.map_or(("[kafka] home", &config.kafka.home), |home| ("[zookeeper] home", home));
    for (key, path) in [home, ("[paths] state_dir", &config.paths.state_dir)] {
        let path = path.display().to_string();
        if path.contains(':') {
            let text = format!("{key} {path} contains a colon, which Java reads as the end of a path");
            found.0.push(Guard::PathColon.holds(role, text, "choose a path without a colon"));
        }
    }
}

/// Converts the JVMs' warnings and errors about their options to findings.
pub fn option_findings(result: Result<Vec<(Role, String)>, JvmOptionsError>) -> Vec<Finding> {
    match result {
        Ok(warnings) => {
            let warning = |(role, text)| Finding::new(Warn, "jvm-options", format!("{role}: {text}"), "");
            warnings.into_iter().map(warning).collect()
        }
        Err(error) => {
            let remedy =
                format!("fix [{}] heap or jvm_options; kafka-node plan shows the source of each option", error.role);
            vec![Finding::new(Refuse, "jvm-refuses", error.to_string(), remedy)]
        }
    }
}

/// Warnings about a service that can still run: a broker that serves clients but writes no log is better than no
/// broker.
pub(super) fn service_warnings(plan: &Plan, survey: &Survey, found: &mut Findings) {
    let mut warn = |role, code, text, remedy: String| {
        found.0.push(Finding { role: Some(role), ..Finding::new(Warn, code, text, remedy) });
    };
    let (first, paths) = (plan.services.first().map(|service| service.role()), &plan.config.paths);
    if let (Some(role), Some(value)) = (first, survey.swappiness.filter(|value| *value > SWAPPINESS)) {
        let text = format!(
            "vm.swappiness is {value}, and this machine has swap: a JVM stalls if the kernel swaps out its heap"
        );
        warn(role, "swappiness", text, "set vm.swappiness = 1 in /etc/sysctl.d".into());
    }
    for role in plan.services.iter().map(|service| service.role()) {
        let heap = plan.memory.heap(role).bytes;
        if let Some(free) = survey.state_space.filter(|free| *free < heap.saturating_add(STATE_SPARE)) {
            let (place, free, heap) = (paths.state_dir.display(), size(free), size(heap));
            let text = format!(
                "[paths] state_dir {place} has {free} of free space, but a heap dump of {role} needs up to {heap}"
            );
            let remedy = format!(
                "free up space in that directory, or add -XX:-HeapDumpOnOutOfMemoryError to [{role}] jvm_options"
            );
            warn(role, "heap-dump-space", text, remedy);
        }
        let Some((_, reason)) = survey.logging.iter().find(|(of, _)| *of == role) else { continue };
        if let Some(path) = plan.config.log4j(role) {
            let text = format!(
                "cannot read [{role}] log4j {} ({reason}): {role} would log only errors of log4j itself",
                path.display()
            );
            warn(role, "log4j-unreadable", text, "correct the path, or set log4j to \"auto\"".into());
        } else {
            let path = paths.log_dir.display();
            let text =
                format!("cannot write to [paths] log_dir {path} ({reason}): log messages go only to the journal");
            let remedy = format!("create the directory for the user of kafka-node: install -d -o kafka {path}");
            warn(role, "log-dir-unwritable", text, remedy);
        }
    }
}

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

/// Checks whether the versions of Kafka and ZooKeeper in `libs/` belong together.
pub(super) fn versions(plan: &Plan, found: &mut Findings) {
    let install = &plan.facts.kafka;
    let Some(kafka) = &install.kafka else { return };
    let has_several_directories = plan.config.this_node().roles.kafka && plan.config.kafka.log_dirs.len() > 1;
    // The ZooKeeper version that each Kafka release contains.
    let (major, minor) = match Version::of(kafka).line() {
        // Brokers tell the controllers about their directories only since 3.7 (KIP-858).
        Some((3, 6)) if plan.config.uses_controllers() && has_several_directories => {
            let text =
                format!("with KRaft, Kafka {kafka} does not move the leaders away if one of several log_dirs fails");
            return found.add(Warn, "kafka-several-directories", text, "upgrade Kafka: kafka-node upgrade --to 3.9.1");
        }
        Some((3, 6..=9) | (4, _)) if plan.config.uses_controllers() => return,
        Some(_) if plan.config.uses_controllers() => {
            let text = format!("kafka-node was not tested with Kafka {kafka} in KRaft mode, only with 3.6 to 4.x");
            return found.add(
                Warn,
                "kafka-untried",
                text,
                "install a tested release: kafka-node setup --kafka VERSION",
            );
        }
        Some((2, 6..=8)) => (3, 5),
        Some((3, 0..=5)) => (3, 6),
        Some((3, 6..=9)) => (3, 8),
        Some(_) | None => {
            let text = format!("kafka-node was not tested with Kafka {kafka}, only with 2.6 to 3.9");
            return found.add(
                Warn,
                "kafka-untried",
                text,
                "install a tested release: kafka-node setup --kafka VERSION",
            );
        }
    };
    // Confluent's patches change to later lines of ZooKeeper.
    if let Some(zookeeper) = install.zookeeper.as_ref().filter(|_| plan.config.zookeeper.home.is_none())
        && !Version::is_confluent(kafka)
        && Version::of(zookeeper).line().is_some_and(|line| line != (major, minor))
    {
        let text = format!(
            "Kafka's libs directory contains ZooKeeper {zookeeper}, but Kafka {kafka} was released and tested with ZooKeeper {major}.{minor}"
        );
        found.add(
            Warn,
            "zookeeper-line",
            text,
            "unpack Kafka again into an empty directory; do not mix jars of two Kafka versions",
        );
    }
}

/// Topics that lose data if one broker is lost. There are no findings if no broker responds, or if the cluster has only
/// one broker.
pub(super) fn topics(survey: &Survey, found: &mut Findings) {
    let Some((topics, brokers)) = survey.topics.as_ref().filter(|(_, brokers)| *brokers > 1) else { return };
    let (internal, others): (Vec<_>, Vec<_>) =
        topics.iter().filter(|topic| topic.replicas == 1).partition(|topic| topic.internal);
    let raise = format!("kafka-node apply replication-factor {}", (*brokers).min(3));
    if !internal.is_empty() {
        let text = format!(
            "the cluster has {brokers} brokers, but only one replica of {}: while the broker with this replica is down, consumer groups or \
             transactions stop",
            names(&internal)
        );
        let topics = Vec::from_iter(internal.iter().map(|topic| topic.name.as_str())).join(",");
        let remedy = format!(
            "run {raise} --topic {topics}; settings such as offsets.topic.replication.factor do not change existing topics"
        );
        found.add(Warn, "internal-topic-one-replica", text, remedy);
    }
    if !others.is_empty() {
        let (count, names) = (others.len(), names(&others));
        let text = format!(
            "{count} topics have replication factor 1 ({names}): while their broker is down, they are offline; if its disk fails, they are lost"
        );
        let remedy = format!(
            "unless one replica is intended, run {raise} --topic NAME, or --all; for new topics, check default.replication.factor"
        );
        found.add(Advise, "topic-one-replica", text, remedy);
    }
}

/// With `min.insync.replicas` 1, a leader that is alone in sync acknowledges writes, and its failure loses them. With
/// fewer than three replicas a higher value would block writes at each restart, so those topics are not reported.
pub(super) fn min_insync(plan: &Plan, survey: &Survey, found: &mut Findings) {
    const KEY: &str = "min.insync.replicas";
    let subject = match survey.topics.as_ref().filter(|(topics, _)| topics.iter().any(|it| it.min_insync.is_some())) {
        Some((topics, _)) => {
            let exposed: Vec<_> = topics.iter().filter(|it| it.replicas > 2 && it.min_insync == Some(1)).collect();
            (!exposed.is_empty()).then(|| format!("for {} of the topics ({})", exposed.len(), names(&exposed)))
        }
        None => {
            let (config, node) = (&plan.config, plan.config.this_node());
            let value = node.properties.iter().rfind(|it| it.key == KEY).map_or("1", |it| it.value.trim());
            let is_exposed = node.roles.kafka && config.nodes_with(Role::Kafka).count() > 2 && value == "1";
            is_exposed.then(|| "in the configuration".to_owned())
        }
    };
    let Some(subject) = subject else { return };
    let text = format!(
        "{KEY} is 1 {subject}: the failure of one broker can lose records that were acknowledged with acks=all"
    );
    let remedy = format!(
        "set \"{KEY}\" = 2 in [kafka.properties], or for single topics with kafka-configs.sh; topics with fewer than three replicas need a 1 of their own"
    );
    found.add(Warn, "min-insync-one", text, remedy);
}

fn names(topics: &[&ListedTopic]) -> String {
    let names = topics.iter().take(MOST_NAMES).map(|topic| topic.name.as_str());
    names.chain((topics.len() > MOST_NAMES).then_some("..")).collect::<Vec<_>>().join(", ")
}
