//! The report in the format of Prometheus: one table of metrics, each with the function that reads its values from the
//! report. `http` serves the text at `/metrics`. Pure.
//!
//! `docs/reference/metrics.md` is generated from the table. No label can have an unlimited number of values, so there
//! are none for clients, and none for topics except for the few partitions that a loss names.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use crate::assessment::Level;
use crate::logs::REPEATED;
use crate::machine::clock::from_rfc3339;
use crate::model::{ActionMode, Code, DiskUse, MoveProgress, Reserve, ResourceUse, WatchdogOff};

use super::actions::ActionReport;
use super::figures::{BOUNDS, CertificateFigures, JvmFigures, ProcessFigures, Tally};
use super::status::StatusReport;

/// The `Content-Type` of this text.
pub const KIND: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A metric. If `counts` is true, it is a counter, and the format adds `_total` to its name.
pub struct Metric {
    pub name: &'static str,
    pub counts: bool,
    pub help: &'static str,
    read: fn(&StatusReport) -> Vec<Sample>,
}

type Labels = Vec<(&'static str, String)>;
type Sample = (Labels, f64);

const fn gauge(name: &'static str, help: &'static str, read: fn(&StatusReport) -> Vec<Sample>) -> Metric {
    Metric { name, counts: false, help, read }
}

const fn counter(name: &'static str, help: &'static str, read: fn(&StatusReport) -> Vec<Sample>) -> Metric {
    Metric { name, counts: true, help, read }
}

/// The histogram, which is not part of the table.
pub const RESPONSE_TIMES: (&str, &str) =
    ("kafka_node_answer_seconds", "Response time of each service to the health checks of kafka-node");

/// All other metrics, in the order of the text.
pub static METRICS: [Metric; 72] = [
    gauge(
        "kafka_node_info",
        "Always 1; labels: node, kafka-node's version, the configuration's fingerprint",
        |report| {
            let node = &report.node;
            vec![(labels(&[("version", &node.version), ("config", &node.config), ("node", &node.name)]), 1.0)]
        },
    ),
    gauge("kafka_node_ready", "1 if the node is ready", |report| unlabelled(f64::from(report.node.ready))),
    gauge("kafka_node_state", "1 for the current state of the node", |report| {
        let states = ["waiting", "starting", "ready", "degraded", "stopping"];
        states.map(|state| (labels(&[("state", state)]), f64::from(state == report.node.state))).to_vec()
    }),
    gauge(
        "kafka_node_health",
        "1 for the level of this node and, if it has a broker, of the other brokers and the partitions",
        |report| {
            let levels = [Level::Good, Level::Unknown, Level::Warning, Level::Critical];
            let sample =
                |now: Level| levels.map(|level| (labels(&[("level", level.as_str())]), f64::from(level == now)));
            report.assessment.iter().flat_map(|it| sample(it.level)).collect()
        },
    ),
    gauge("kafka_node_warning", "1 for each code that makes that level worse than good", |report| {
        let warnings = report.assessment.iter().flat_map(|it| &it.warnings).filter(|it| it.level > Level::Note);
        let series =
            BTreeSet::from_iter(warnings.map(|it| labels(&[("code", it.code.as_str()), ("level", it.level.as_str())])));
        series.into_iter().map(|labels| (labels, 1.0)).collect()
    }),
    gauge("kafka_node_service_up", "1 if the service is in a quorum or, for Kafka, registered", |report| {
        services(report).map(|(name, state, _)| (service_label(name), f64::from(state == "ready"))).collect()
    }),
    counter("kafka_node_service_restarts", "Restarts of the service", |report| {
        services(report).map(|(name, _, restarts)| (service_label(name), f64::from(restarts))).collect()
    }),
    counter("kafka_node_hangs", "Hangs of the service", |report| {
        let hung = |it: &Tally| it.kind == "health" && it.cause != "passed";
        let count = |name: &str| {
            let all = report.figures.happened.iter().filter(|it| hung(it) && it.service == name);
            // The sum of no floats is -0.0.
            all.fold(0.0, |sum, it| sum + it.count as f64)
        };
        services(report).map(|(name, ..)| (service_label(name), count(name))).collect()
    }),
    gauge(
        "kafka_node_former_settings",
        "1 if the service uses its former settings, because the new ones failed",
        |report| {
            let uses =
                |name: &str| report.waiting_for.iter().any(|it| it.service == name && it.code == Code::FormerSettings);
            services(report).map(|(name, ..)| (service_label(name), f64::from(uses(name)))).collect()
        },
    ),
    gauge("kafka_node_watchdog_off", "1 if the watchdog is off on this node", |report| {
        unlabelled(f64::from(report.watchdog.off.is_some()))
    }),
    gauge(
        "kafka_node_watchdog_off_since_seconds",
        "Unix time at which the watchdog was switched off; labels: where, by whom, why",
        |report| {
            let since = |off: &WatchdogOff| {
                let who = [("scope", off.scope.label()), ("by", &off.by), ("because", &off.because)];
                Some((labels(&who), seconds(&off.since)?))
            };
            report.watchdog.off.iter().filter_map(since).collect()
        },
    ),
    gauge("kafka_node_watchdog_off_until_seconds", "Unix time at which the watchdog is on again", |report| {
        report.watchdog.off.iter().filter_map(|off| seconds(off.until.as_ref()?)).flat_map(unlabelled).collect()
    }),
    gauge("kafka_node_watchdog_budget_exhausted", "1 for each action whose budget is used up", |report| {
        report.watchdog.exhausted.iter().map(|action| (labels(&[("action", action)]), 1.0)).collect()
    }),
    gauge("kafka_node_action_reports", "1 if the automatic action only reports on this node, 0 if it acts", |report| {
        let value = |it: &ActionReport| (labels(&[("action", &it.name)]), f64::from(it.mode == ActionMode::Reports));
        report.actions.iter().map(value).collect()
    }),
    gauge("kafka_node_waiting_seconds", "How long a service has been waiting, by reason", |report| {
        let since = |waiting: &super::status::WaitingReport| {
            let wait = labels(&[("service", &waiting.service), ("reason", waiting.code.as_str())]);
            Some((wait, (report_time(report)? - seconds(&waiting.since)?).max(0.0)))
        };
        // A service can wait for the same reason twice, but a series must appear only once.
        report.waiting_for.iter().filter_map(since).collect::<BTreeMap<_, _>>().into_iter().collect()
    }),
    counter("kafka_node_events", "Entries in kafka-node history, by kind, service and cause", |report| {
        let happened = report.figures.happened.iter();
        happened
            .map(|it| (labels(&[("kind", &it.kind), ("service", &it.service), ("cause", &it.cause)]), it.count as f64))
            .collect()
    }),
    gauge(
        "kafka_node_peer_up",
        "1 if that machine responds, even without a service; absent without a route, or if ZooKeeper's client port is blocked",
        |report| {
            report
                .figures
                .peers
                .iter()
                .map(|peer| (labels(&[("peer", &peer.node)]), f64::from(peer.reachable)))
                .collect()
        },
    ),
    gauge(
        "kafka_node_reboot_allowed",
        "1 if it is safe to stop this node; checked after a scrape, at most every 5 minutes",
        |report| report.figures.gate.iter().map(|gate| (Labels::new(), f64::from(gate.denials.is_empty()))).collect(),
    ),
    gauge("kafka_node_reboot_denied", "1 for each reason why this node is not safe to stop", |report| {
        let denials = report.figures.gate.iter().flat_map(|gate| &gate.denials);
        let codes: BTreeSet<&str> = denials.map(|denial| denial.code.as_str()).collect();
        codes.into_iter().map(|code| (labels(&[("reason", code)]), 1.0)).collect()
    }),
    gauge("kafka_node_restart_needed", "1 if a restart would change the options or files of the JVMs", |report| {
        let needed = report.figures.gate.iter().filter_map(|gate| gate.restart_needed);
        needed.map(|needed| (Labels::new(), f64::from(needed))).collect()
    }),
    gauge("kafka_node_upgrade_stages_done", "Completed stages of the current upgrade", |report| {
        let upgrade = report.figures.upgrade.iter();
        upgrade.map(|it| (labels(&[("to", &it.to), ("stages", &it.stages.to_string())]), it.done as f64)).collect()
    }),
    gauge("kafka_node_upgrade_reversible", "1 if Kafka supports a way back from the current upgrade", |report| {
        report.figures.upgrade.iter().map(|it| (Labels::new(), f64::from(it.reversible))).collect()
    }),
    gauge("kafka_node_upgrade_soak_remaining_seconds", "Remaining soak time of the upgrade on this node", |report| {
        let left = report.figures.upgrade.iter().map(|it| it.task.as_ref().map_or(0, |task| task.after_seconds));
        left.map(|seconds| (Labels::new(), seconds as f64)).collect()
    }),
    gauge("kafka_node_apply_stages", "Stages of the current change of kafka-node apply", |report| {
        let counts = report.figures.change.iter().flat_map(|it| [("done", it.done), ("all", it.stages)]);
        counts.map(|(state, count)| (labels(&[("state", state)]), count as f64)).collect()
    }),
    gauge("kafka_node_move_bytes_left", "Bytes that the moves of kafka-node apply still have to copy", |report| {
        moves(report, |it| Some(it.bytes_left))
    }),
    gauge("kafka_node_move_bytes_per_second", "How fast the bytes left to move fall", |report| {
        moves(report, |it| it.rate)
    }),
    gauge("kafka_node_move_seconds_left", "Time that the moves need at that rate", |report| {
        moves(report, |it| it.seconds_left)
    }),
    gauge("kafka_node_partitions", "Partitions of the cluster, according to this broker", |report| {
        partitions(report, |it| it.all)
    }),
    gauge(
        "kafka_node_under_replicated_partitions",
        "Partitions of the cluster with a replica that is not in the ISR",
        |report| partitions(report, |it| it.under_replicated),
    ),
    gauge(
        "kafka_node_under_min_isr_partitions",
        "Under-replicated partitions that this broker leads below min.insync.replicas",
        |report| {
            report
                .figures
                .partitions
                .iter()
                .filter_map(|it| it.under_min_isr)
                .map(f64::from)
                .flat_map(unlabelled)
                .collect()
        },
    ),
    gauge("kafka_node_offline_partitions", "Partitions of the cluster without a leader", |report| {
        partitions(report, |it| it.offline)
    }),
    gauge("kafka_node_replicas", "Partitions that this broker has a replica of", |report| {
        partitions(report, |it| it.replicas)
    }),
    gauge("kafka_node_replicas_out_of_sync", "Partitions whose replica on this broker is not in the ISR", |report| {
        partitions(report, |it| it.behind)
    }),
    gauge("kafka_node_leaders", "Partitions that this broker leads", |report| partitions(report, |it| it.leads)),
    gauge("kafka_node_preferred_leaders", "Partitions whose preferred leader is this broker", |report| {
        partitions(report, |it| it.preferred)
    }),
    gauge(
        "kafka_node_loss_partitions",
        "Partitions that lost records on this broker, by code; for 24 hours",
        |report| {
            report.losses.iter().map(|it| (labels(&[("loss", it.code.as_str())]), it.partition_count as f64)).collect()
        },
    ),
    gauge("kafka_node_loss", "1 for each partition that lost records; at most 20 for each code", |report| {
        let named = report.losses.iter().flat_map(|it| it.partitions.iter().map(|name| (it.code.as_str(), name)));
        let sample = |(code, name): (&str, &String)| {
            let (topic, index) = name.rsplit_once('-')?;
            Some((labels(&[("loss", code), ("topic", topic), ("partition", index)]), 1.0))
        };
        named.filter_map(sample).collect()
    }),
    gauge("kafka_node_process_resident_bytes", "Resident memory of a process", |report| {
        processes(report, |it| it.memory as f64)
    }),
    counter("kafka_node_process_cpu_seconds", "CPU time of a process", |report| processes(report, |it| it.cpu_seconds)),
    gauge("kafka_node_process_threads", "Threads of a process", |report| processes(report, |it| f64::from(it.threads))),
    gauge("kafka_node_process_open_files", "Open file descriptors of a process", |report| {
        let files = |it: &ProcessFigures| Some((service_label(&it.name), it.files? as f64));
        report.figures.processes.iter().filter_map(files).collect()
    }),
    gauge("kafka_node_jvm_heap_used_bytes", "Heap in use, usually as of the last garbage collection", |report| {
        jvms(report, |it| it.heap_used as f64)
    }),
    gauge("kafka_node_jvm_heap_max_bytes", "Maximum size of the heap", |report| jvms(report, |it| it.heap_max as f64)),
    counter("kafka_node_jvm_collections", "Garbage collections that stopped all threads", |report| {
        jvms(report, |it| it.collections as f64)
    }),
    counter("kafka_node_jvm_collecting_seconds", "Time spent in stop-the-world garbage collections", |report| {
        jvms(report, |it| it.collecting_seconds)
    }),
    counter("kafka_node_jvm_stopped_seconds", "Time spent in stop-the-world pauses of any cause", |report| {
        jvms(report, |it| it.stopped_seconds)
    }),
    gauge(
        "kafka_node_disk_size_bytes",
        "Used and available space of a data directory's file system, as df counts them",
        |report| report.figures.disks.iter().map(|disk| (labels(&[("path", &disk.path)]), disk.size as f64)).collect(),
    ),
    gauge(
        "kafka_node_disk_free_bytes",
        "Free space for the service on the file system of a data directory",
        |report| report.figures.disks.iter().map(|disk| (labels(&[("path", &disk.path)]), disk.free as f64)).collect(),
    ),
    gauge(
        "kafka_node_disk_seconds_left",
        "Time until a disk has no space or no inodes; absent unless it fills",
        |report| space(report, |it| it.seconds_left),
    ),
    gauge("kafka_node_disk_free_inodes_percent", "Free inodes of a disk", |report| {
        space(report, |it| it.free_inodes_percent.map(u64::from))
    }),
    gauge("kafka_node_disk_reserve_bytes", "Size of a disk's reserve; 0 if it is missing or released", |report| {
        space(report, |it| match it.reserve {
            Reserve::Kept(bytes) => Some(bytes),
            Reserve::Missing | Reserve::Released(_) => Some(0),
        })
    }),
    gauge(
        "kafka_node_machine_network_in_bytes_per_second",
        "What the whole machine receives, with replication and other programs",
        |report| resources(report, |it| Some(it.network_in? as f64)),
    ),
    gauge(
        "kafka_node_machine_network_out_bytes_per_second",
        "What the whole machine sends, with replication and other programs",
        |report| resources(report, |it| Some(it.network_out? as f64)),
    ),
    gauge("kafka_node_machine_cpu_percent", "Share of the machine's cores that any program uses", |report| {
        resources(report, |it| it.cpu_percent.map(f64::from))
    }),
    gauge(
        "kafka_node_jvm_disk_read_bytes_per_second",
        "What the broker, or else the quorum member, reads from disks; without the page cache",
        |report| resources(report, |it| Some(it.disk_read? as f64)),
    ),
    gauge(
        "kafka_node_jvm_disk_written_bytes_per_second",
        "What the broker, or else the quorum member, writes to disks",
        |report| resources(report, |it| Some(it.disk_written? as f64)),
    ),
    gauge(
        "kafka_node_disk_write_latency_seconds",
        "Time of a write on the slowest disk of the broker, or else of the quorum member",
        |report| resources(report, |it| Some(it.disk_write_micros? as f64 / 1e6)),
    ),
    gauge(
        "kafka_node_broker_disk_wait_percent",
        "Share of the time in which a request handler or replica fetcher waits for a disk; absent unless a disk is slow",
        |report| resources(report, |it| it.disk_wait_percent.map(f64::from)),
    ),
    gauge(
        "kafka_node_unwritten_seconds",
        "Age of the oldest record that may not be on this broker's disks yet, which a power cut of all nodes would lose",
        |report| report.figures.write_back.iter().flat_map(|it| unlabelled(it.unwritten_millis as f64 / 1e3)).collect(),
    ),
    gauge(
        "kafka_node_shortage",
        "1 for each warning that a resource runs out or is slow, or about the brake, by code",
        |report| {
            let codes = BTreeSet::from_iter(report.shortages.iter().map(|it| it.code.as_str()));
            codes.into_iter().map(|code| (labels(&[("shortage", code)]), 1.0)).collect()
        },
    ),
    gauge(
        "kafka_node_brake_bytes_per_second",
        "What each client may send to each broker while the brake is on",
        |report| report.figures.brake.iter().flat_map(|quota| unlabelled(*quota as f64)).collect(),
    ),
    gauge("kafka_node_certificate_expiry_seconds", "Unix time at which a listener's certificate expires", |report| {
        let certificates = report.figures.certificates.iter();
        let expiry = |expires: i64| expires as f64;
        certificates.filter_map(|it| Some((labels(&[("listener", &it.listener)]), expiry(it.expires?)))).collect()
    }),
    gauge("kafka_node_certificate_problem", "1 if a listener's certificate has a problem, by code", |report| {
        let certificates = report.figures.certificates.iter();
        let problem = |it: &CertificateFigures| {
            Some((labels(&[("listener", &it.listener), ("problem", it.problem.as_deref()?)]), 1.0))
        };
        certificates.filter_map(problem).collect()
    }),
    counter("kafka_node_log_records", "Log records of both JVMs and of kafka-node", |report| {
        unlabelled(report.figures.log.records as f64)
    }),
    counter("kafka_node_log_folded", "Log records that were merged with others into one journal entry", |report| {
        unlabelled(report.figures.log.folded as f64)
    }),
    counter("kafka_node_log_dropped", "Log records that were dropped", |report| {
        unlabelled(report.figures.log.dropped as f64)
    }),
    counter("kafka_node_trouble_records", "Log records with a known problem, by service and code", |report| {
        let troubles = report.figures.troubles.iter();
        troubles.map(|it| (labels(&[("service", &it.service), ("trouble", &it.code)]), it.records as f64)).collect()
    }),
    gauge("kafka_node_trouble", "1 while the log of a running JVM shows a problem, by service and code", |report| {
        let present = BTreeSet::from_iter(report.troubles.iter().map(|it| (&it.service, it.code.as_str())));
        present.into_iter().map(|(service, code)| (labels(&[("service", service), ("trouble", code)]), 1.0)).collect()
    }),
    gauge(
        "kafka_node_repeated_error_records",
        "Log records of an unknown error that keeps repeating, by its first line",
        |report| {
            let repeated = report.troubles.iter().filter(|it| it.code.as_str() == REPEATED.code);
            let line = |text: &str| text.trim_start_matches(REPEATED.cause).trim_start_matches(": ").to_owned();
            repeated
                .map(|it| (labels(&[("service", &it.service), ("line", &line(&it.text))]), it.records as f64))
                .collect()
        },
    ),
    gauge("kafka_node_service_since_seconds", "Unix time at which the service entered its state", |report| {
        let members = report.services.members().map(|(service, it)| (service.as_str(), &it.since));
        let kafka = report.services.kafka.as_ref().map(|it| ("kafka", &it.since));
        members.chain(kafka).filter_map(|(name, since)| Some((service_label(name), seconds(since)?))).collect()
    }),
    gauge(
        "kafka_node_zookeeper_leader",
        "1 if this node's ZooKeeper server, or else its controller, is the leader",
        |report| {
            let role = report.services.members().next().and_then(|(_, it)| it.role.as_deref());
            role.into_iter().map(|role| (Labels::new(), f64::from(matches!(role, "leader" | "standalone")))).collect()
        },
    ),
    gauge("kafka_node_time_seconds", "This node's Unix time", |report| {
        report_time(report).map_or_else(Vec::new, unlabelled)
    }),
];

fn labels(pairs: &[(&'static str, &str)]) -> Labels {
    pairs.iter().map(|(name, value)| (*name, (*value).to_owned())).collect()
}

fn service_label(service: &str) -> Labels {
    labels(&[("service", service)])
}

fn unlabelled(value: f64) -> Vec<Sample> {
    vec![(Labels::new(), value)]
}

fn seconds(at: &str) -> Option<f64> {
    let since = from_rfc3339(at)?.duration_since(std::time::UNIX_EPOCH).ok()?;
    Some(since.as_secs_f64())
}

/// When the report was created, in seconds since 1970.
fn report_time(report: &StatusReport) -> Option<f64> {
    seconds(&report.figures.at)
}

fn services(report: &StatusReport) -> impl Iterator<Item = (&'static str, &str, u32)> {
    let members = report.services.members().map(|(service, it)| (service.as_str(), it.state.as_str(), it.restarts));
    let kafka = report.services.kafka.as_ref().map(|it| ("kafka", it.state.as_str(), it.restarts));
    members.chain(kafka)
}

fn partitions(report: &StatusReport, read: fn(&crate::model::Partitions) -> u32) -> Vec<Sample> {
    report.figures.partitions.iter().map(|it| (Labels::new(), f64::from(read(it)))).collect()
}

/// One sample for each file system, named by its first data directory.
fn space(report: &StatusReport, read: fn(&DiskUse) -> Option<u64>) -> Vec<Sample> {
    let sample = |disk: &DiskUse| Some((labels(&[("path", disk.paths.first()?)]), read(disk)? as f64));
    report.figures.space.iter().filter_map(sample).collect()
}

fn resources(report: &StatusReport, read: fn(&ResourceUse) -> Option<f64>) -> Vec<Sample> {
    report.figures.resources.iter().filter_map(read).flat_map(unlabelled).collect()
}

fn processes(report: &StatusReport, read: fn(&ProcessFigures) -> f64) -> Vec<Sample> {
    report.figures.processes.iter().map(|it| (service_label(&it.name), read(it))).collect()
}

fn jvms(report: &StatusReport, read: fn(&JvmFigures) -> f64) -> Vec<Sample> {
    report.figures.processes.iter().filter_map(|it| Some((service_label(&it.name), read(it.jvm.as_ref()?)))).collect()
}

fn moves(report: &StatusReport, read: fn(&MoveProgress) -> Option<u64>) -> Vec<Sample> {
    let value = report.figures.change.iter().filter_map(|change| read(change.moves.as_ref()?));
    value.map(|value| (Labels::new(), value as f64)).collect()
}

#[derive(Debug)]
struct ReportCollector(Arc<StatusReport>);

impl Collector for ReportCollector {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for Metric { name, counts, help, read } in &METRICS {
            let samples = read(&self.0);
            if samples.is_empty() {
                continue;
            }
            let kind = if *counts { MetricType::Counter } else { MetricType::Gauge };
            let mut metric = encoder.encode_descriptor(name, help, None, kind)?;
            for (labels, value) in samples {
                let put = |metric: &mut MetricEncoder<'_>| match counts {
                    true => metric.encode_counter::<NoLabelSet, _, f64>(&value, None),
                    false => metric.encode_gauge(&value),
                };
                // `encode_family` would write an empty pair of braces for a metric without labels.
                if labels.is_empty() { put(&mut metric)? } else { put(&mut metric.encode_family(&labels)?)? }
            }
        }
        let (name, help) = RESPONSE_TIMES;
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for times in &self.0.figures.response_times {
            let bounds = BOUNDS.iter().copied().chain([f64::INFINITY]);
            let buckets: Vec<(f64, u64)> = bounds.zip(times.counts).collect();
            let count = times.counts.iter().sum();
            let labels = service_label(&times.service);
            metric.encode_family(&labels)?.encode_histogram::<NoLabelSet>(times.seconds, count, &buckets, None)?;
        }
        Ok(())
    }
}

/// The complete text of all metrics.
pub fn render(report: StatusReport) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(ReportCollector(Arc::new(report))));
    let mut text = String::with_capacity(16 * 1024);
    // Writing to a String cannot fail.
    let _ = text::encode(&mut text, &registry);
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::report::figures::{DiskFigures, Figures};
    use crate::report::status::{NodeReport, ServicesReport};
    use crate::report::watchdog::WatchdogReport;

    fn report(text: &str) -> StatusReport {
        let disks = vec![DiskFigures { path: text.to_owned(), size: 2, free: 1 }];
        let (kind, service, cause, count) = ("end".to_owned(), "kafka".to_owned(), text.to_owned(), 3);
        let happened = vec![Tally { kind, service, cause, count }];
        let (by, because, since) = (text.to_owned(), text.to_owned(), "2026-01-01T00:00:00Z".to_owned());
        let off = WatchdogOff { by, because, since, until: None, scope: crate::model::OffScope::Node };
        StatusReport {
            node: NodeReport { name: text.to_owned(), ..NodeReport::default() },
            services: ServicesReport::default(),
            waiting_for: Vec::new(),
            events: Vec::new(),
            history: Vec::new(),
            figures: Figures { disks, happened, ..Figures::default() },
            troubles: Vec::new(),
            losses: Vec::new(),
            shortages: Vec::new(),
            actions: Vec::new(),
            assessment: None,
            watchdog: WatchdogReport { off: Some(off), exhausted: vec![text.to_owned()], ..WatchdogReport::default() },
        }
    }

    /// The values in quotes. A quote after a backslash does not end a value.
    fn values(text: &str) -> Vec<String> {
        let (mut values, mut inside, mut escaped) = (Vec::new(), None, false);
        for character in text.chars() {
            inside = match (inside, character) {
                (None, '"') => Some(String::new()),
                (None, _) => None,
                (Some(value), '"') if !escaped => {
                    values.push(value);
                    None
                }
                (Some(value), _) => Some(value + &character.to_string()),
            };
            escaped = character == '\\' && !escaped;
        }
        values
    }

    #[test]
    fn two_disks_that_fill_are_one_series_of_shortages() {
        let mut report = report("x");
        report.shortages = vec![crate::model::Shortage::new("disk-fills".into(), "", ""); 2];
        let paths = vec!["/a".to_owned(), "/b".to_owned()];
        report.figures.space =
            vec![DiskUse { paths, seconds_left: Some(90), reserve: Reserve::Released(7), ..DiskUse::default() }];
        let text = render(report);
        for series in ["shortage{shortage=\"disk-fills\"} 1", "left{path=\"/a\"} 90", "reserve_bytes{path=\"/a\"} 0"] {
            assert_eq!(text.matches(series).count(), 1, "{series}\n{text}");
        }
        assert!(!text.contains("kafka_node_brake"), "{text}");
    }

    #[test]
    fn a_resource_that_is_not_measured_has_no_series() {
        let mut report = report("x");
        report.figures.resources = Some(ResourceUse { disk_write_micros: Some(2500), ..ResourceUse::default() });
        let text = render(report);
        assert!(text.contains("\nkafka_node_disk_write_latency_seconds 0.0025\n"), "{text}");
        assert!(!text.contains("kafka_node_machine"), "{text}");
    }

    proptest! {
        #[test]
        fn no_text_from_outside_leaves_its_quotes(text in any::<String>()) {
            let (plain, odd) = (render(report("x")), render(report(&text)));
            prop_assert_eq!(plain.lines().count(), odd.split('\n').count() - 1);
            prop_assert_eq!(values(&plain).len(), values(&odd).len());
            let names = |text: &str| text.split('\n').map(|line| line.split(['{', ' ']).next().map(str::to_owned)).collect::<Vec<_>>();
            prop_assert_eq!(names(&plain), names(&odd));
        }
    }
}
