//! The cluster of `bench commands`, with its disks in memory and a producer. The benchmark takes the place of systemd.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::unistd::Uid;

use super::Options;
use crate::bench::RESTART;
use crate::cluster::wire::{self, requests};
use crate::cluster::{self, Cluster, ClusterSpec, HEALTHY_LIMIT, STOP_LIMIT, Variant, within};
use crate::load::records::longest;
use crate::load::{Load, PARTITIONS, PLAIN, TOPIC, Tools};
use crate::task::{KAFKA_4, Task, wait, wait_until};
use crate::{fetch, files, process};

/// The exit code of a command whose work waits for the operator.
pub const PAUSED: i32 = 75;
/// The exit codes after which systemd does not restart a supervisor (`RestartPreventExitStatus`).
const FINAL: [i32; 2] = [3, 78];
/// The maximum time of a command.
const LIMIT: Duration = Duration::from_secs(1800);
const RACKS: usize = 3;
/// The most partitions of one topic.
const TOPIC_SIZE: usize = 100;
/// Records per second.
const THROUGHPUT: u32 = 100;
/// The size of each disk, and the records of 10 kB that [`Site::fill`] writes.
const DISK: &str = "size=2g";
const RECORDS: &str = "40000";

#[derive(Debug)]
pub struct Site<'a> {
    task: &'a Task,
    pub dir: &'a Path,
    cluster: Cluster,
    load: Option<Load>,
    partitions: usize,
    /// The disks of each node.
    disks: usize,
    mounts: &'a mut Vec<PathBuf>,
}

/// Runs `work` with a cluster of this `release` of Kafka, while the producer writes.
pub fn with(
    task: &Task,
    options: &Options,
    binary: &Path,
    release: &str,
    work: impl FnOnce(&mut Site) -> Result<()>,
) -> Result<()> {
    ensure!(Uid::effective().is_root(), "this benchmark needs root, to mount its disks");
    // The upgrade finds this release beside the other.
    fetch::release(task, KAFKA_4)?;
    let fetched = fetch::release(task, release)?;
    let partitions = usize::from(options.partitions);
    let addresses = Vec::from_iter((1..=if options.racks { 2 * RACKS } else { RACKS }).map(address));
    let heap = format!("{}m", 512 + partitions / 4);
    let spec = ClusterSpec { addresses: &addresses, heaps: ("256m", &heap), properties: &[], more: "" };
    within(task, "commands", options.keep_logs, |dir| {
        let mut text = cluster::configuration(dir, &fetched, &spec);
        for id in (1..=addresses.len()).filter(|_| options.racks) {
            let roles = if id > RACKS { "roles = [\"kafka\"]\n" } else { "" };
            let entry = format!("\nid = {id}\n");
            let rack = format!("properties = {{ \"broker.rack\" = \"rack{}\" }}\n", id % RACKS);
            text = text.replace(&entry, &format!("{entry}{roles}{rack}"));
        }
        Variant::COMBINED.write(dir)?;
        let mut mounts = Vec::new();
        let mounted = (1..=addresses.len()).try_for_each(|id| mount(dir, 1, id, &mut mounts));
        let started = mounted.and_then(|()| write_disks(dir, 1));
        let done = started.and_then(|()| Cluster::start_with(dir, binary, &text, &addresses)).and_then(|cluster| {
            let mut site = Site { task, dir, cluster, load: None, partitions, disks: 1, mounts: &mut mounts };
            let done = site.begin().and_then(|()| work(&mut site));
            site.end_producer();
            site.cluster.stop_after(task, done)
        });
        let unmount = |path: &PathBuf| process::output(Command::new("umount").arg("--lazy").arg(path)).map(drop);
        done.and(mounts.iter().try_for_each(unmount))
    })
}

impl Site<'_> {
    fn begin(&mut self) -> Result<()> {
        self.cluster.await_ready()?;
        self.create(TOPIC, PARTITIONS, RACKS)?;
        self.create_topics("data", RACKS)?;
        self.load = Some(Load::produce(self.tools()?, THROUGHPUT, PLAIN)?);
        self.cluster.await_in_sync(HEALTHY_LIMIT)?;
        let nodes = self.cluster.nodes.len();
        self.task
            .print(format!("commands: {nodes} nodes, {} partitions, {THROUGHPUT} records a second", self.partitions));
        self.await_safe()
    }

    /// Nodes that were started by hand are not safe to stop for a minute. That wait belongs to no command.
    pub fn await_safe(&mut self) -> Result<()> {
        wait_until(Instant::now() + LIMIT, "the safety check to pass", || self.run(&["can-reboot"]))
    }

    fn tools(&self) -> Result<Tools> {
        Tools::new(self.task, &fetch::fetch_for(self.task, 11)?, self.dir, &[1, 2, 3].map(address))
    }

    pub fn end_producer(&mut self) {
        if let Some(mut load) = self.load.take() {
            load.kill();
        }
    }

    /// Prints how long `work` takes, and what the producer has noticed.
    pub fn time(&mut self, what: &str, work: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let mut failed_before = 0;
        if let Some(load) = &mut self.load {
            load.quiet()?;
            failed_before = load.written().failed.len();
        }
        let begun = Instant::now();
        work(self).with_context(|| what.to_owned())?;
        let mut line = format!("commands: {what:<56} {:>6.1} s", begun.elapsed().as_secs_f64());
        if let Some(load) = &mut self.load {
            load.read()?;
            let gap = longest(&load.gaps().0, |partition| partition.is_some()).seconds();
            let failed = load.written().failed.len() - failed_before;
            line += &format!("; longest write gap {gap:.1} s, {failed} failed sends");
        }
        self.task.print(line);
        Ok(())
    }

    /// Runs a command on the first node, which must succeed.
    pub fn run(&mut self, words: &[&str]) -> Result<()> {
        self.run_until(words, &[0])
    }

    /// Runs a command until it exits with one of these codes. Meanwhile it restarts each supervisor that has exited.
    pub fn run_until(&mut self, words: &[&str], codes: &[i32]) -> Result<()> {
        let log = self.dir.join("commands.log");
        let mut command = self.cluster.command(&self.cluster.nodes[0].name, words);
        let mut child = process::spawn_into(&mut command, files::append(&log)?)?;
        let mut exits: Vec<Option<Instant>> = vec![None; self.cluster.nodes.len()];
        let status = wait(LIMIT, "the command to end", || {
            for (n, exit) in exits.iter_mut().enumerate() {
                let Some(status) = self.cluster.nodes[n].ended()? else { continue };
                let is_final = status.code().is_some_and(|code| FINAL.contains(&code));
                if !is_final && exit.get_or_insert_with(Instant::now).elapsed() >= RESTART {
                    self.cluster.start_again(n)?;
                    *exit = None;
                }
            }
            Ok(child.try_wait()?)
        })?;
        let is_expected = status.code().is_some_and(|code| codes.contains(&code));
        ensure!(is_expected, "`{}` exited ({status})\n{}", words.join(" "), process::last_lines(&log, 0, 15));
        Ok(())
    }

    /// Adds a file to the configuration of all nodes.
    pub fn edit(&self, name: &str, text: &str) -> Result<()> {
        files::write(self.dir.join(format!("conf.d/{name}.toml")), text)
    }

    pub fn restart_by_script(&mut self) -> Result<()> {
        for n in 0..self.cluster.nodes.len() {
            self.cluster.stop_one(n)?;
            let begun = self.cluster.start_again(n)?;
            let recovery = self.cluster.watch(n, begun, None, HEALTHY_LIMIT)?;
            ensure!(recovery.in_sync.is_some(), "node {} did not recover", n + 1);
        }
        Ok(())
    }

    pub fn stop_cluster(&mut self) -> Result<()> {
        let answer = self.cluster.run_command(0, 60, &["stop", "--cluster", "--because", "a benchmark", "--yes"])?;
        ensure!(answer.status.success(), "`stop --cluster` exited ({}): {}", answer.status, answer.summary());
        self.cluster.nodes.iter_mut().try_for_each(|node| wait(STOP_LIMIT, "a node to stop", || node.ended()).map(drop))
    }

    pub fn start_cluster(&mut self) -> Result<()> {
        (0..self.cluster.nodes.len()).try_for_each(|n| self.cluster.start_again(n).map(drop))?;
        self.cluster.await_in_sync(LIMIT)
    }

    /// Creates topics with as many partitions in all as the cluster was asked to have. Returns their names.
    pub fn create_topics(&self, prefix: &str, replicas: usize) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for first in (0..self.partitions).step_by(TOPIC_SIZE) {
            let name = format!("{prefix}{first}");
            self.create(&name, TOPIC_SIZE.min(self.partitions - first), replicas)?;
            names.push(name);
        }
        Ok(names)
    }

    fn create(&self, topic: &str, partitions: usize, replicas: usize) -> Result<()> {
        let assignment = assignment(partitions, self.cluster.nodes.len() / RACKS, replicas);
        let min_insync = (replicas - 1).to_string();
        wait_until(Instant::now() + HEALTHY_LIMIT, "a new topic", || {
            let seen = wire::all_metadata(&address(1))?;
            if seen.partitions.iter().all(|partition| partition.topic != topic) {
                requests::create_assigned(address(1), topic, &assignment, ("min.insync.replicas", &min_insync))?;
            }
            let is_there = seen.partitions.iter().any(|partition| partition.topic == topic);
            ensure!(is_there && seen.all_in_sync(), "{topic} is not in sync");
            Ok(())
        })
    }

    pub fn delete_topics(&self, prefix: &str) -> Result<()> {
        wait_until(Instant::now() + HEALTHY_LIMIT, "the deletion of topics", || {
            let seen = wire::all_metadata(&address(1))?;
            let left = Vec::from_iter(seen.partitions.iter().filter(|it| it.id == 0 && it.topic.starts_with(prefix)));
            left.iter().try_for_each(|partition| requests::delete_topic(address(1), &partition.topic))?;
            ensure!(left.is_empty(), "{} topics are left", left.len());
            Ok(())
        })
    }

    /// Writes records to the first topic, so that the disks have something to balance.
    pub fn fill(&self) -> Result<()> {
        let tools = self.tools()?;
        let mut command = tools.jvm("org.apache.kafka.tools.ProducerPerformance");
        command.args(["--topic", "data0", "--num-records", RECORDS, "--record-size", "10000", "--throughput", "-1"]);
        command.args(["--producer-props", "acks=all", &format!("bootstrap.servers={}", tools.bootstrap)]);
        process::run_logged(&mut command, &self.dir.join("tools.log"))
    }

    pub fn add_disk(&mut self) -> Result<()> {
        self.disks += 1;
        (1..=self.cluster.nodes.len()).try_for_each(|id| mount(self.dir, self.disks, id, self.mounts))?;
        write_disks(self.dir, self.disks)
    }

    /// Prints what the first node's disks have.
    pub fn print_disks(&self) -> Result<()> {
        let paths = (1..=self.disks).map(|disk| mount_point(self.dir, disk, 1));
        let used = process::output(Command::new("df").args(["--block-size=M", "--output=used"]).args(paths))?;
        let used = Vec::from_iter(used.split_whitespace().skip(1));
        self.task.print(format!("commands: the disks of the first node have {}", used.join(" and ")));
        Ok(())
    }

    pub fn add_broker(&mut self) -> Result<()> {
        let id = self.cluster.nodes.len() + 1;
        (1..=self.disks).try_for_each(|disk| mount(self.dir, disk, id, self.mounts))?;
        self.cluster.add_broker(self.dir, address(id))?;
        self.cluster.await_ready()
    }

    /// The entry of the added broker is the last one in the file.
    pub fn let_last_broker_leave(&self) -> Result<()> {
        files::write(&self.cluster.config, files::read(&self.cluster.config)? + "leaves = true\n")
    }

    pub fn forget_last_broker(&mut self) -> Result<()> {
        let mut node = self.cluster.nodes.pop().context("find the broker that has left")?;
        wait(STOP_LIMIT, "the broker that has left to stop", || node.ended())?;
        let text = files::read(&self.cluster.config)?;
        let (others, _) = text.rsplit_once("\n[[node]]").context("find its entry")?;
        files::write(&self.cluster.config, others)
    }
}

fn address(id: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 64, id as u8)
}

fn mount_point(dir: &Path, disk: usize, id: usize) -> PathBuf {
    dir.join(format!("disk{disk}/kafkanode{id}"))
}

/// Gives a node a disk, and adds it to `mounts`.
fn mount(dir: &Path, disk: usize, id: usize, mounts: &mut Vec<PathBuf>) -> Result<()> {
    let path = mount_point(dir, disk, id);
    files::make_dir(&path)?;
    process::output(Command::new("mount").args(["-t", "tmpfs", "-o", DISK, "tmpfs"]).arg(&path))?;
    mounts.push(path.clone());
    files::make_dir(path.join("kafka"))
}

fn write_disks(dir: &Path, disks: usize) -> Result<()> {
    let paths = Vec::from_iter((1..=disks).map(|disk| format!("\"{}/disk{disk}/{{node}}/kafka\"", dir.display())));
    files::write(dir.join("conf.d/disks.toml"), format!("[kafka]\nlog_dirs = [{}]\n", paths.join(", ")))
}

/// The replicas of each partition, in different racks. Broker 4 is in the rack of broker 1, and so on. Any two brokers
/// of different racks share a partition.
fn assignment(partitions: usize, brokers_of_rack: usize, replicas: usize) -> Vec<Vec<i32>> {
    let broker = |index: usize, replica: usize| {
        let place = ((index / RACKS) >> replica) % brokers_of_rack;
        (1 + (index + replica) % RACKS + place * RACKS) as i32
    };
    (0..partitions).map(|index| (0..replicas).map(|replica| broker(index, replica)).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_brokers_of_a_rack_share_no_partition() {
        let all = assignment(20, 2, 3);
        for (a, b) in (1..=6).flat_map(|a| (a + 1..=6).map(move |b| (a, b))) {
            let share = all.iter().any(|replicas| replicas.contains(&a) && replicas.contains(&b));
            assert_eq!(share, b - a != 3, "{a} and {b}");
        }
    }
}
