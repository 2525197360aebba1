//! `cargo xtask bench placement`: how long the planner takes, and how much its plan copies beside that of
//! `kafka-reassign-partitions --generate`. Kafka 2.6.0's tool reads only ZooKeeper, so the brokers and topics are
//! znodes and no broker runs. The planner runs in `tests/support/placement_timer.rs`.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::stock::Stock;
use super::{Figures, line, sum_up};
use crate::cluster::within;
use crate::fetch::{self, Fetched};
use crate::task::{Task, wait_until};
use crate::{cargo, files, process};

const ZOOKEEPER: [Ipv4Addr; 1] = [Ipv4Addr::new(127, 0, 62, 1)];
const PORT: u16 = 2181;
const REPLICAS: u64 = 3;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Clusters of each size, with other partition sizes each
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=100))]
    runs: u64,
    /// The build profile of the planner: release, fast or debug
    #[arg(long, default_value = "release", value_parser = ["release", "fast", "debug"])]
    profile: String,
}

/// The bytes and the replicas of each partition, by topic and index.
type Partitions = BTreeMap<(String, u64), (u64, Vec<u64>)>;

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let (planner, fetched) = (cargo::example(task, "placement-timer", &options.profile)?, fetch::fetch(task)?);
    within(task, "placement", false, |dir| {
        for (what, old, goal) in [("fill", 29, json!({ "fill": [30] })), ("drain", 30, json!({ "drain": [30] }))] {
            let plan = plan(&planner, dir, 30, &goal, &partitions(0, old, 1000, 100))?;
            let (seconds, profile) = (plan["seconds"].as_f64().context("read the time")?, &options.profile);
            task.print(format!("placement: {what} one of 30 brokers, 100,000 partitions: {seconds:.2} s ({profile})"));
        }
        // The znodes must not go to a server that this task did not start.
        TcpListener::bind((ZOOKEEPER[0], PORT)).context("find ZooKeeper's port free")?;
        let _zookeeper = Stock::ensemble(dir, &fetched, vec![fetched.java("java")], &ZOOKEEPER, "128m")?;
        let limit = Instant::now() + Duration::from_secs(60);
        wait_until(limit, "ZooKeeper's port", || Ok(TcpStream::connect((ZOOKEEPER[0], PORT))?))?;
        for old in [4, 12] {
            let (name, mut runs) = (format!("placement: {old} to {}", old + 1), Vec::new());
            for seed in 0..options.runs {
                let before = partitions(seed, old, 10, 12);
                let ours = plan(&planner, dir, old + 1, &json!({ "fill": [old + 1] }), &before)?;
                let theirs = generate(&fetched, dir, &format!("/run-{old}-{seed}"), old + 1, &before)?;
                let (ours, theirs) = (judge(&before, &ours, old + 1)?, judge(&before, &theirs, old + 1)?);
                let figures: Figures = vec![
                    ("kafka-node: copied / minimum", ours[0]),
                    ("--generate: copied / minimum", theirs[0]),
                    ("kafka-node: fullest broker / mean", ours[1]),
                    ("--generate: fullest broker / mean", theirs[1]),
                    ("kafka-node: changed leaders / minimum", ours[2]),
                    ("--generate: changed leaders / minimum", theirs[2]),
                ];
                task.print(format!("{name}: {}", line(&figures)));
                runs.push(figures);
            }
            sum_up(task, &name, &runs);
        }
        Ok(())
    })
}

/// Topics that are spread evenly over the brokers from 1. Their sizes differ by a factor of up to 128, and those of one
/// topic's partitions by up to 3.
fn partitions(seed: u64, brokers: u64, topics: u64, each: u64) -> Partitions {
    let mut state = seed;
    let mut below = |bound: u64| {
        // Knuth's linear congruential generator, whose high bits are the random ones.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % bound
    };
    let mut all = Partitions::new();
    for topic in 0..topics {
        let (size, start, step) = (1_000_000 << below(8), below(brokers), below(brokers - 1));
        for index in 0..each {
            let first = start + index;
            let followers = (0..REPLICAS - 1).map(|n| first + 1 + (step + index / brokers + n) % (brokers - 1));
            let replicas = [first].into_iter().chain(followers).map(|at| at % brokers + 1).collect();
            all.insert((format!("topic{topic}"), index), (size * (50 + below(100)), replicas));
        }
    }
    all
}

fn plan(planner: &Path, dir: &Path, brokers: u64, goal: &Value, partitions: &Partitions) -> Result<Value> {
    let rows: Vec<_> =
        partitions.iter().map(|((topic, index), (bytes, to))| json!([topic, index, bytes, to])).collect();
    let file = dir.join("layout.json");
    files::write(&file, json!({ "brokers": brokers, "goal": goal, "partitions": rows }).to_string())?;
    serde_json::from_str(&process::output(Command::new(planner).arg(file))?).context("read the plan")
}

/// Writes the cluster below the znode `root`, and returns the plan of Kafka's tool.
fn generate(fetched: &Fetched, dir: &Path, root: &str, brokers: u64, partitions: &Partitions) -> Result<Value> {
    let (host, server) = (ZOOKEEPER[0], format!("{}:{PORT}", ZOOKEEPER[0]));
    let java = |main: &str| {
        let mut command = Command::new(fetched.java("java"));
        command.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]);
        command.arg(fetched.kafka_home.join("libs/*")).arg(main);
        command
    };
    let mut topics: BTreeMap<&str, BTreeMap<u64, &[u64]>> = BTreeMap::new();
    for ((topic, index), (_, replicas)) in partitions {
        topics.entry(topic).or_default().insert(*index, replicas);
    }
    let mut script =
        ["", "/brokers", "/brokers/ids", "/brokers/topics"].map(|it| format!("create {root}{it}")).to_vec();
    let broker = json!({ "version": 1, "host": host.to_string(), "port": 9092, "jmx_port": -1, "timestamp": "0" });
    script.extend((1..=brokers).map(|id| format!("create {root}/brokers/ids/{id} {broker}")));
    script.extend(topics.iter().map(|(topic, partitions)| {
        format!("create {root}/brokers/topics/{topic} {}", json!({ "version": 1, "partitions": partitions }))
    }));
    let (commands, list) = (dir.join("znodes.txt"), dir.join("topics.json"));
    files::write(&commands, script.join("\n") + "\nquit\n")?;
    let mut shell = java("org.apache.zookeeper.ZooKeeperMain");
    let written = shell.args(["-server", &server]).stdin(File::open(commands)?).output().context("run zkCli")?;
    let errors = String::from_utf8_lossy(&written.stderr);
    ensure!(errors.matches("Created ").count() == script.len(), "ZooKeeper did not create all znodes: {errors}");

    let names: Vec<_> = topics.keys().map(|topic| json!({ "topic": topic })).collect();
    files::write(&list, json!({ "version": 1, "topics": names }).to_string())?;
    let ids: Vec<String> = (1..=brokers).map(|id| id.to_string()).collect();
    let mut tool = java("kafka.admin.ReassignPartitionsCommand");
    tool.args(["--generate", "--zookeeper", &format!("{server}{root}"), "--broker-list", &ids.join(",")]);
    // The tool prints its errors to stdout.
    let out = process::capture(tool.arg("--topics-to-move-json-file").arg(list))?.out;
    // The present assignment comes first.
    let proposed = out.lines().filter(|line| line.starts_with('{')).nth(1);
    serde_json::from_str(proposed.with_context(|| format!("find the proposal in\n{out}"))?).context("read the proposal")
}

/// The bytes copied and the fullest broker's bytes as factors of a broker's share, and the changed preferred leaders as
/// a factor of its share of those.
fn judge(before: &Partitions, plan: &Value, brokers: u64) -> Result<[f64; 3]> {
    let (mut after, mut copied, mut changed) = (before.clone(), 0, 0);
    for entry in plan["partitions"].as_array().context("find the partitions of a plan")? {
        let (topic, index, to): (String, u64, Vec<u64>) =
            serde_json::from_value(json!([entry["topic"], entry["partition"], entry["replicas"]]))?;
        let (bytes, replicas) = after.get_mut(&(topic, index)).with_context(|| format!("find {entry}"))?;
        copied += *bytes * to.iter().filter(|id| !replicas.contains(id)).count() as u64;
        changed += u32::from(to.first() != replicas.first());
        *replicas = to;
    }
    let load = |id| after.values().filter(|it| it.1.contains(&id)).map(|it| it.0).sum::<u64>();
    let (share, fullest) = ((1..=brokers).map(load).sum::<u64>() / brokers, (1..=brokers).map(load).max().unwrap_or(0));
    let leaders = (before.len() as u64 / brokers) as f64;
    Ok([copied as f64 / share as f64, fullest as f64 / share as f64, f64::from(changed) / leaders])
}
