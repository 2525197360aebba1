//! `cargo xtask bench roll`: a rolling restart of three real nodes, while a producer writes with acks=all and a
//! consumer group reads. Prints failed sends, lost records, and the longest gaps of both.
//! `cargo xtask testbed test --only roll-reboot` does the same with reboots.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::{LoadOptions, RESTART, THREE, sum_up};
use crate::cluster::wire::Partition;
use crate::cluster::{Cluster, ClusterSpec, HEALTHY_LIMIT};
use crate::load::{Load, MEMBERS, PLAIN, Tools};
use crate::task::{Task, seconds, sleep, wait};

/// The maximum time of a rolling restart.
const LIMIT: Duration = Duration::from_secs(900);
/// The interval between two status queries. Each starts a process with a ZooKeeper session.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);
/// How often the safety check is timed.
const CHECKS: usize = 20;

#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// Do not use `kafka-node roll`: stop with SIGTERM and start the nodes in the order of their numbers
    #[arg(long)]
    by_hand: bool,
    /// With --by-hand: restart the controller last, and move leaders back after each node
    #[arg(long, requires = "by_hand")]
    leaders: bool,
    /// Stop the next node immediately after the leaders have moved back
    #[arg(long, requires = "leaders")]
    hasty: bool,
    /// Seconds that the cluster must be healthy before the next node restarts (default: as kafka-node decides; with
    /// --by-hand none)
    #[arg(long)]
    settle: Option<u64>,
    /// Broker properties to try, as KEY=VALUE
    #[arg(long)]
    property: Vec<String>,
    #[command(flatten)]
    common: LoadOptions,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let pairs = options.property.iter().map(|text| text.split_once('=').context("a property is KEY=VALUE"));
    let properties = pairs.collect::<Result<Vec<_>>>()?;
    let more = options.settle.map(|seconds| format!("\n[reboot]\nsettle = \"{seconds}s\"\n")).unwrap_or_default();
    let spec = ClusterSpec { addresses: &THREE, heaps: ("256m", "512m"), properties: &properties, more: &more };
    let work = |cluster: &mut Cluster, load| measure(task, options, cluster, load);
    options.common.under_load(task, "roll", &spec, (PLAIN, MEMBERS), work)
}

fn measure(task: &Task, options: &Options, cluster: &mut Cluster, mut load: Load) -> Result<()> {
    time_safety_check(task, cluster)?;
    load.quiet()?;
    let began = Instant::now();
    let done = match options.by_hand {
        true => by_hand(task, options, cluster, &load.tools),
        false => by_verb(task, cluster),
    };
    task.print(format!("roll: all nodes took {}", seconds(began.elapsed())));
    load.end(task, done)?;
    if let Some(seen) = cluster.metadata(None) {
        let home = |partition: &&Partition| partition.replicas.first() == Some(&partition.leader);
        let (home, all) = (seen.partitions.iter().filter(home).count(), seen.partitions.len());
        task.print(format!("roll: the preferred replica leads {home} of {all} partitions"));
    }
    Ok(())
}

/// Prints how long `kafka-node can-reboot` takes to say yes.
fn time_safety_check(task: &Task, cluster: &Cluster) -> Result<()> {
    let mut runs = Vec::new();
    wait(LIMIT, "the safety check to pass", || {
        let begun = Instant::now();
        if cluster.run_command(0, 30, &["can-reboot"])?.status.success() {
            runs.push(vec![("safety check, s", begun.elapsed().as_secs_f64())]);
        }
        Ok((runs.len() == CHECKS).then_some(()))
    })?;
    sum_up(task, "roll:", &runs);
    Ok(())
}

/// Restarts the nodes without `kafka-node roll`: SIGTERM, start, wait until in sync, pause, next node. With `--leaders`
/// the benchmark does what a roll does: it restarts the controller last and moves leaders back after each node.
/// Otherwise it restarts the nodes by number and does not move leaders back.
fn by_hand(task: &Task, options: &Options, cluster: &mut Cluster, tools: &Tools) -> Result<()> {
    let settle = Duration::from_secs(options.settle.unwrap_or(0));
    let mut order: Vec<usize> = (0..cluster.nodes.len()).collect();
    if options.leaders {
        let controller = cluster.metadata(None).map_or(-1, |metadata| metadata.controller);
        order.sort_by_key(|n| cluster.nodes[*n].id == controller);
    }
    let print = |n: usize, words: &str| task.print(format!("roll: node {}: {words}", n + 1));
    for n in order {
        print(n, "SIGTERM");
        cluster.stop_one(n)?;
        print(n, "stopped; starting it again");
        let begun = cluster.start_again(n)?;
        let back = cluster.watch(n, begun, None, HEALTHY_LIMIT)?;
        let (Some(serving), Some(in_sync)) = (back.serving, back.in_sync) else {
            bail!("node {} did not recover", n + 1);
        };
        print(n, &format!("ready after {}, in sync after {}", seconds(serving), seconds(in_sync)));
        sleep(settle)?;
        if options.leaders {
            print(n, "moving leaders back");
            tools.elect_preferred()?;
            print(n, "leaders moved back");
            // The stop of the next node moves leaders too. Without this pause, a partition had to wait for both moves:
            // 3.2 s.
            sleep(if options.hasty { Duration::ZERO } else { settle })?;
        }
    }
    Ok(())
}

/// Starts `kafka-node roll restart` on one node. Like systemd, the benchmark restarts an exited supervisor after a
/// second.
pub(super) fn by_verb(task: &Task, cluster: &mut Cluster) -> Result<()> {
    let order = cluster.run_command(0, 30, &["roll", "restart", "--because", "cargo xtask bench roll", "--detach"])?;
    ensure!(order.status.success(), "`kafka-node roll restart` exited ({}): {}", order.status, order.summary());
    let (mut roll, mut asked) = (Roll::default(), Instant::now());
    let mut ended: Vec<Option<Instant>> = vec![None; cluster.nodes.len()];
    wait(LIMIT, "the roll to finish", || {
        for (n, ended) in ended.iter_mut().enumerate() {
            let over = cluster.nodes[n].ended()?.is_some();
            if over && ended.get_or_insert_with(Instant::now).elapsed() >= RESTART {
                task.print(format!("roll: node {}: its supervisor exited; starting it again", n + 1));
                cluster.start_again(n)?;
                *ended = None;
            }
        }
        if asked.elapsed() < STATUS_INTERVAL {
            return Ok(None);
        }
        asked = Instant::now();
        // This also works while the supervisor is down, because the state of the roll is in ZooKeeper.
        let answer = cluster.run_command(0, 30, &["roll", "status", "--json"])?;
        Ok((roll.look(task, &answer.out) == Some(true)).then_some(()))
    })?;
    roll.done()
}

/// A rolling restart or reboot, as `roll status --json` shows it.
#[derive(Debug, Default)]
pub struct Roll {
    /// The state of the roll, and that of each node.
    pub summary: String,
}

impl Roll {
    /// Parses a status and prints it if it changed. Returns `true` if the roll has ended, `false` while it is running,
    /// and `None` if the text is not a status of a roll.
    pub fn look(&mut self, task: &Task, answer: &str) -> Option<bool> {
        let words = read(answer)?;
        if words != self.summary {
            task.print(format!("roll: {words}"));
        }
        self.summary = words;
        Some(!self.summary.starts_with("running"))
    }

    /// Fails unless the roll has finished successfully.
    pub fn done(&self) -> Result<()> {
        ensure!(self.summary.starts_with("done"), "the roll did not succeed: {}", self.summary);
        Ok(())
    }
}

fn read(answer: &str) -> Option<String> {
    let roll: Value = serde_json::from_str(answer).ok()?;
    let step = |step: &Value| Some(format!("{} {}", step["node"].as_str()?, step["is"].as_str()?));
    let steps: Vec<String> = roll["steps"].as_array()?.iter().map(step).collect::<Option<_>>()?;
    Some(format!("{}: {}", roll["state"]["is"].as_str()?, steps.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rolls_status_is_read() {
        let text = r#"{"v": 1, "id": "7", "state": {"is": "running"}, "steps": [{"node": "a", "is": "done", "at": "x"}, {"node": "b", "is": "began"}]}"#;
        assert_eq!(read(text).as_deref(), Some("running: a done, b began"));
        assert_eq!((read("no roll"), read("{}")), (None, None));
    }
}
