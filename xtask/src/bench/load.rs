//! `cargo xtask bench load`: what the JVM's options are worth. One combined node takes the records of Kafka's own
//! performance producer, in turns under kafka-node and with the stock command line, each time from a new start.

mod drive;
mod means;
mod prices;
mod write_back;

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::stock::Stock;
use super::{Figures, line, sum_up};
use crate::cargo;
use crate::cluster::wire::{self, requests};
use crate::cluster::{Cluster, ClusterSpec, HEALTHY_LIMIT, Variant, within};
use crate::fetch::{self, Fetched};
use crate::files;
use crate::load::{TOPIC, Tools};
use crate::process;
use crate::task::{KAFKA_4, Task, wait_until};

const ADDRESS: [Ipv4Addr; 1] = [Ipv4Addr::new(127, 0, 64, 1)];
const PARTITIONS: usize = 6;
/// The records of the run at full speed, which follows one of the same length that lets the JIT compile.
const FLAT_OUT: u32 = 2_500_000;
const RECORD_BYTES: &str = "100";
/// The records a second and the seconds of the run for the latency.
const STEADY: (u32, u32) = (10_000, 12);

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Rounds, in each of which every side runs once
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// The Java version of the broker: 17 or 25
    #[arg(long, default_value_t = 17)]
    java: u32,
    /// The heap of all sides
    #[arg(long, default_value = "1g")]
    heap: String,
    /// A further side: kafka-node with these jvm_options, such as --try=-XX:+UseZGC
    #[arg(long = "try", value_name = "OPTIONS", allow_hyphen_values = true)]
    trials: Vec<String>,
    /// Measure this kafka-node instead of a new release build
    #[arg(long, value_name = "PATH")]
    binary: Option<std::path::PathBuf>,
    /// Measure the price of each means to write records back instead (needs root)
    #[arg(long, conflicts_with = "trials")]
    write_back: bool,
    #[command(flatten)]
    prices: write_back::Options,
}

/// What one side has reached in one round.
#[derive(Debug, Clone, Copy)]
struct Reached {
    records_a_second: f64,
    /// The broker's CPU seconds at full speed, and at the steady rate.
    cpu: [f64; 2],
    /// The 99th percentile at the steady rate, in milliseconds.
    latency: f64,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let binary = cargo::given_or_built(task, options.binary.as_deref(), "release")?;
    let server = Fetched { java_home: fetch::java(task, options.java)?, ..fetch::release(task, KAFKA_4)? };
    if options.write_back {
        return write_back::run(task, options, &binary, &server);
    }
    let clients = fetch::fetch_for(task, 11)?;
    // `None` is plain Kafka.
    let ours = std::iter::once("").chain(options.trials.iter().map(String::as_str));
    let sides: Vec<Option<&str>> = std::iter::once(None).chain(ours.map(Some)).collect();
    let mut rounds: Vec<Vec<Figures>> = vec![Vec::new(); sides.len()];
    for round in 0..options.runs as usize {
        let mut reached = Vec::new();
        // Each round begins with another side.
        for n in (0..sides.len()).map(|n| (n + round) % sides.len()) {
            let measured = within(task, "load", false, |dir| {
                let tools = Tools::new(task, &clients, dir, &ADDRESS)?;
                match sides[n] {
                    Some(more) => with_kafka_node(task, dir, (&binary, &server), (&options.heap, more), &tools),
                    None => measure(&tools, Stock::combined(dir, &server, &ADDRESS, &options.heap)?.pids()[0]),
                }
            });
            reached.push((n, measured?));
        }
        reached.sort_by_key(|(n, _)| *n);
        for (n, side) in &reached {
            let figures = figures(*side, reached[0].1);
            task.print(format!("load: round {}, {}: {}", round + 1, name(sides[*n]), line(&figures)));
            rounds[*n].push(figures);
        }
    }
    sides.iter().zip(&rounds).for_each(|(side, rounds)| sum_up(task, &name(*side), rounds));
    Ok(())
}

fn name(side: Option<&str>) -> String {
    side.map_or_else(|| "plain".to_owned(), |more| format!("kafka-node {more}"))
}

fn with_kafka_node(
    task: &Task,
    dir: &Path,
    (binary, server): (&Path, &Fetched),
    (heap, more): (&str, &str),
    tools: &Tools,
) -> Result<Reached> {
    Variant::COMBINED.write(dir)?;
    // With the first option kafka-node makes no class data archive in the middle of the measurement.
    let options: Vec<&str> = std::iter::once("-Xshare:auto").chain(more.split_whitespace()).collect();
    files::write(dir.join("conf.d/load.toml"), format!("kafka.jvm_options = {options:?}\n"))?;
    let spec = ClusterSpec { addresses: &ADDRESS, heaps: (heap, heap), properties: &[], more: "" };
    let mut cluster = Cluster::start(dir, binary, server, &spec)?;
    let jvm = cluster.await_ready().and_then(|()| cluster.statuses()?[0].jvms().next().context("find the JVM"));
    let measured = jvm.and_then(|pid| {
        let reached = measure(tools, pid);
        let status = &cluster.statuses()?[0];
        ensure!(status.pid("kafka") == Some(pid), "the broker was taken out or has exited: {}", status.line());
        reached
    });
    cluster.stop_after(task, measured)
}

fn measure(tools: &Tools, broker: u32) -> Result<Reached> {
    wait_until(std::time::Instant::now() + HEALTHY_LIMIT, "the topic", || {
        requests::create_assigned(ADDRESS[0], TOPIC, &vec![vec![1]; PARTITIONS], ("min.insync.replicas", "1"))?;
        let seen = wire::metadata(ADDRESS[0], Some(TOPIC));
        seen.filter(|seen| seen.partitions.len() == PARTITIONS && seen.all_in_sync()).context("it has no leaders")
    })?;
    let produce = |records: u32, rate: &str| -> Result<(f64, String)> {
        let mut producer = tools.jvm("org.apache.kafka.tools.ProducerPerformance");
        producer.args(["--topic", TOPIC, "--record-size", RECORD_BYTES, "--num-records", &records.to_string()]);
        producer.args(["--throughput", rate, "--producer-props", "acks=all"]);
        let before = process::cpu_time(broker);
        let said = process::output(producer.arg(format!("bootstrap.servers={}:9092", ADDRESS[0])))?;
        Ok((process::cpu_time(broker).saturating_sub(before).as_secs_f64(), said))
    };
    produce(FLAT_OUT, "-1")?;
    let (flat_out, steady) = (produce(FLAT_OUT, "-1")?, produce(STEADY.0 * STEADY.1, &STEADY.0.to_string())?);
    Ok(Reached {
        records_a_second: before(&flat_out.1, " records/sec")?,
        cpu: [flat_out.0, steady.0],
        latency: before(&steady.1, " ms 99th")?,
    })
}

/// The number before `unit` in the producer's summary, which is its last line.
fn before(output: &str, unit: &str) -> Result<f64> {
    let summary = output.lines().last().unwrap_or_default();
    let number = summary.split_once(unit).and_then(|(head, _)| head.rsplit(' ').next()?.parse().ok());
    number.with_context(|| format!("find{unit} in: {summary}"))
}

fn figures(side: Reached, plain: Reached) -> Figures {
    vec![
        ("records a second", side.records_a_second),
        ("records a second, ratio", side.records_a_second / plain.records_a_second),
        ("broker's CPU at full speed, s", side.cpu[0]),
        ("broker's CPU at full speed, ratio", side.cpu[0] / plain.cpu[0]),
        ("99th percentile at a steady rate, ms", side.latency),
        ("broker's CPU at a steady rate, s", side.cpu[1]),
        ("broker's CPU at a steady rate, ratio", side.cpu[1] / plain.cpu[1]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_figures_are_those_of_the_last_line() {
        let output = "9 records sent, 1.5 records/sec (0.1 MB/sec)\n\
                      20 records sent, 9990.5 records/sec (0.95 MB/sec), 1 ms 50th, 7 ms 99th, 31 ms 99.9th.\n";
        assert_eq!([" records/sec", " ms 99th"].map(|unit| before(output, unit).ok()), [Some(9990.5), Some(7.0)]);
        assert!(before("an exception\n", " ms 99th").is_err());
    }
}
