//! The cluster of `bench scale`: it gets more partitions and nodes, and other supervisors, while its JVMs run.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::Signal;

use super::{Build, Options, rest};
use crate::cluster::wire::{self, Metadata, requests};
use crate::cluster::{Cluster, ClusterSpec, HEALTHY_LIMIT, STOP_LIMIT, within};
use crate::fetch;
use crate::files;
use crate::load::{PARTITIONS, TOPIC};
use crate::process::{self, ProcessId};
use crate::task::{KAFKA_4, Task, sleep, wait, wait_until};

/// The partitions of a topic, and the topics that are created at the same time.
const TOPIC_SIZE: usize = 100;
const TOPICS_AT_ONCE: usize = 10;
/// The brokers that start at the same time.
const BROKERS_AT_ONCE: u8 = 4;
/// The maximum time for thousands of partitions to be created or moved.
pub const CHANGE_LIMIT: Duration = Duration::from_secs(900);
/// The open files and the memory maps of a broker without partitions, with room to spare.
const RESERVE: usize = 1000;

#[derive(Debug)]
pub struct Site<'a> {
    pub task: &'a Task,
    pub cluster: Cluster,
    pub dir: &'a Path,
    /// The partitions that were asked for. The few of the producer and of kafka-node are not counted.
    pub partitions: usize,
    /// The directory in memory that has the log directory of each node.
    memory: PathBuf,
    /// The JVMs of the services, as the supervisors last reported them.
    jvms: Vec<ProcessId>,
}

/// Fails if a broker could not open this many replicas. Each has one open file and two memory maps.
pub fn check_limits(replicas: usize) -> Result<()> {
    // A JVM raises its soft limit to the hard one.
    let open = usize::try_from(getrlimit(Resource::RLIMIT_NOFILE)?.1)?;
    let maps: usize = files::read("/proc/sys/vm/max_map_count")?.trim().parse()?;
    for (what, is, needed) in [("ulimit -Hn", open, replicas), ("vm.max_map_count", maps, 2 * replicas)] {
        let needed = needed + RESERVE;
        ensure!(is >= needed, "{what} is {is}, but a broker needs {needed}; choose fewer --partitions or --replicas");
    }
    Ok(())
}

/// Runs `work` with three nodes whose heaps suffice for `most` partitions. Afterwards kills all processes, because a
/// clean stop of that many partitions takes minutes.
pub fn with(
    task: &Task,
    options: &Options,
    build: &Build,
    most: usize,
    work: impl FnOnce(&mut Site) -> Result<()>,
) -> Result<()> {
    let variant = options.cluster.variant();
    let fetched = if variant.is_kraft() { fetch::release(task, KAFKA_4) } else { fetch::fetch_for(task, 11) }?;
    let heaps = (format!("{}m", 256 + most / 25), format!("{}m", 256 + most / 8));
    // The cleaner's buffer would take half of the smallest heap.
    let properties = &[("log.cleaner.dedupe.buffer.size", "8388608")];
    let addresses = &[1, 2, 3].map(address);
    let spec = ClusterSpec { addresses, heaps: (&heaps.0, &heaps.1), properties, more: "" };
    within(task, "scale", options.keep_logs, |dir| {
        let memory = PathBuf::from(format!("/dev/shm/kafka-node-scale-{}", std::process::id()));
        // With this option kafka-node makes no class data archives, whose JVMs would run during the measurements.
        let plain = "jvm_options = [\"-Xshare:auto\"]\n";
        let mut text = format!("[kafka]\nlog_dirs = [\"{}/{{node}}\"]\n{plain}", memory.display());
        if !variant.is_kraft() {
            text += &format!("\n[zookeeper]\n{plain}");
        } else if !variant.combined {
            text += &format!("\n[controller]\nheap = \"{}\"\n{plain}", heaps.0);
        }
        variant.write(dir)?;
        files::make_dir(dir.join("conf.d"))?;
        files::write(dir.join("conf.d/scale.toml"), text)?;
        let made = (1..=3).try_for_each(|id| files::make_dir(log_dir(&memory, id)));
        let done = made.and_then(|()| Cluster::start(dir, &build.path, &fetched, &spec)).and_then(|cluster| {
            let mut site = Site { task, cluster, dir, partitions: 0, memory: memory.clone(), jvms: Vec::new() };
            site.cluster.await_ready()?;
            site.create(&[(TOPIC.to_owned(), assignment(PARTITIONS, 3, 3))])?;
            work(&mut site)
        });
        // Parents come first, so no supervisor is left to start a killed JVM again.
        kill(&process::tree(std::process::id())[1..]);
        process::wait_for_descendants(&[]);
        done.and(files::remove(&memory))
    })
}

impl Site<'_> {
    /// Creates topics on the first three brokers until they have this many partitions.
    pub fn grow_partitions(&mut self, partitions: usize, replicas: u8) -> Result<()> {
        let topic =
            |first: usize| (format!("from{first}"), assignment(TOPIC_SIZE.min(partitions - first), 3, replicas));
        let topics: Vec<_> = (self.partitions..partitions).step_by(TOPIC_SIZE).map(topic).collect();
        topics.chunks(TOPICS_AT_ONCE).try_for_each(|topics| self.create(topics))?;
        self.partitions = partitions;
        self.task.print(format!("scale: {partitions} partitions with {replicas} replicas each are in sync"));
        Ok(())
    }

    /// Adds empty brokers until there are this many nodes.
    pub fn grow_nodes(&mut self, nodes: u8) -> Result<()> {
        let new: Vec<u8> = (u8::try_from(self.cluster.nodes.len())? + 1..=nodes).collect();
        for ids in new.chunks(BROKERS_AT_ONCE.into()) {
            for id in ids {
                files::make_dir(log_dir(&self.memory, (*id).into()))?;
                self.cluster.add_broker(self.dir, address(*id))?;
            }
            let serves = |id: &u8| wire::broker_serves(address(*id), (*id).into());
            wait(HEALTHY_LIMIT, "the new brokers", || Ok(ids.iter().all(serves).then_some(())))?;
            self.task.print(format!("scale: {} brokers serve", self.cluster.nodes.len()));
        }
        Ok(())
    }

    /// Creates a topic of which each broker leads one partition.
    pub fn use_every_broker(&self) -> Result<()> {
        let nodes = self.cluster.nodes.len();
        self.create(&[(format!("nodes{nodes}"), assignment(nodes, nodes, 3))])
    }

    /// Creates topics, and waits until their replicas are in sync and have their directories.
    fn create(&self, topics: &[(String, Vec<Vec<i32>>)]) -> Result<()> {
        wait_until(Instant::now() + CHANGE_LIMIT, "new topics", || {
            let seen = self.metadata()?;
            let known: BTreeSet<&String> = seen.partitions.iter().map(|partition| &partition.topic).collect();
            for (name, replicas) in topics.iter().filter(|(name, _)| !known.contains(name)) {
                requests::create_assigned(controller(&seen)?, name, replicas, ("min.insync.replicas", "1"))?;
            }
            ensure!(topics.iter().all(|(name, _)| known.contains(name)), "a topic is missing");
            ensure!(seen.all_in_sync(), "a replica is not in sync");
            // With KRaft, the metadata lists a replica as in sync before its broker has created it.
            let exists = |it: &wire::Partition| {
                it.replicas.iter().all(|id| log_dir(&self.memory, *id).join(format!("{}-{}", it.topic, it.id)).exists())
            };
            ensure!(seen.partitions.iter().all(exists), "a replica has no directory");
            Ok(())
        })
    }

    /// The metadata of all topics.
    pub fn metadata(&self) -> Result<Metadata> {
        wire::all_metadata(&address(1)).context("read the metadata")
    }

    /// Waits until the JVMs' use of the CPU no longer falls.
    pub fn await_calm(&mut self) -> Result<()> {
        let (jvms, mut last) = (self.jvms()?, Duration::MAX);
        loop {
            let before = rest::cpu_of(&jvms);
            sleep(Duration::from_secs(2))?;
            let spent = rest::cpu_of(&jvms).saturating_sub(before);
            if spent + spent / 5 >= last {
                return Ok(());
            }
            last = spent;
        }
    }

    /// The JVMs of the services. The short ones of a supervisor's checks are not among them.
    pub fn jvms(&mut self) -> Result<Vec<ProcessId>> {
        if !self.supervisors().is_empty() {
            self.cluster.await_ready()?;
            let statuses = self.cluster.nodes.iter().filter_map(|node| node.seen.as_ref());
            self.jvms = statuses.flat_map(|status| status.jvms()).filter_map(ProcessId::of).collect();
        }
        Ok(self.jvms.clone())
    }

    /// The pids of the supervisors that run.
    pub fn supervisors(&self) -> Vec<u32> {
        let pids = self.cluster.nodes.iter().map(|node| node.pid());
        pids.filter(|pid| process::stat(*pid).is_some_and(|stat| stat.parent == std::process::id())).collect()
    }

    /// Kills the supervisors with their children, except the JVMs.
    pub fn kill_supervisors(&mut self) -> Result<()> {
        let jvms = self.jvms()?;
        kill(&rest::families(&self.supervisors(), &jvms));
        self.cluster.nodes.iter_mut().try_for_each(|node| wait(STOP_LIMIT, "a supervisor", || node.ended()).map(|_| ()))
    }

    /// Replaces the supervisors by new ones of this build, which adopt the JVMs.
    pub fn supervise(&mut self, build: &Build) -> Result<()> {
        self.kill_supervisors()?;
        self.cluster.binary.clone_from(&build.path);
        (0..self.cluster.nodes.len()).try_for_each(|n| self.cluster.start_again(n).map(|_| ()))?;
        self.cluster.await_in_sync(HEALTHY_LIMIT)?;
        ensure!(self.jvms.iter().all(|jvm| jvm.alive()), "a JVM exited when {} took over", build.name);
        let is_java = |pid: &u32| process::stat(*pid).is_some_and(|stat| stat.comm == "java");
        wait(HEALTHY_LIMIT, "the checks of the new supervisors", || {
            Ok((!rest::families(&self.supervisors(), &self.jvms).iter().any(is_java)).then_some(()))
        })
    }
}

/// The broker that accepts changes of the metadata.
pub fn controller(seen: &Metadata) -> Result<Ipv4Addr> {
    u8::try_from(seen.controller).map(address).context("find the controller")
}

fn address(id: u8) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 63, id)
}

fn log_dir(memory: &Path, id: i32) -> PathBuf {
    memory.join(format!("kafkanode{id}"))
}

fn kill(pids: &[u32]) {
    for process in pids.iter().filter_map(|pid| ProcessId::of(*pid)) {
        process.signal(Signal::SIGKILL);
    }
}

/// The replicas of each partition: the brokers from 1, in turn.
fn assignment(partitions: usize, brokers: usize, replicas: u8) -> Vec<Vec<i32>> {
    let ids = (1..).take(brokers).cycle();
    (0..partitions).map(|index| ids.clone().skip(index).take(replicas.into()).collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_brokers_lead_in_turn() {
        assert_eq!(assignment(4, 3, 2), [[1, 2], [2, 3], [3, 1], [1, 2]]);
    }
}
