//! `cargo xtask demo`: starts three nodes on 127.0.0.1, .2 and .3, sends records through them with `kafka-node verify`,
//! stops them cleanly and removes everything. Without options, `kafka-node try` runs the nodes (`trial`). This file
//! runs the clusters that `try` does not offer.

mod progress;
mod trial;
mod upgrade;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use nix::sys::signal::Signal;

use crate::cargo;
use crate::cluster::secured::{self, Security};
use crate::cluster::{CLEAN_STOP, Cluster, ClusterSpec, STOP_LIMIT, Variant, clear_run_dir, make_run_dir, within};
use crate::fetch::{self, Fetched};
use crate::files;
use crate::process::{self, ProcessId};
use crate::task::{KAFKA_4, Task, check_interrupt, seconds, sleep, wait};
use progress::Progress;

const NODES: [&str; 3] = ["kafkanode1", "kafkanode2", "kafkanode3"];
/// In the tests, because a contributor's own Kafka may have the usual port.
const TEST_PORT: u16 = 29030;
const VERIFY_TRIES: usize = 3;
/// The interval between two status queries.
const STATUS_INTERVAL: Duration = Duration::from_millis(300);
/// The process names of a supervisor and of a JVM.
const SUPERVISOR: &str = "kafka-node";
const JVM: &str = "java";

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Leave the nodes running, and print how to use them
    #[arg(long)]
    keep: bool,
    /// Stop the demo that was started with --keep
    #[arg(long, conflicts_with_all = ["keep", "kraft", "combined", "zookeeper", "port", "release", "secured", "upgrade"])]
    stop: bool,
    #[command(flatten)]
    variant: Variant,
    /// Use Kafka 2.6 with ZooKeeper
    #[arg(long, conflicts_with_all = ["kraft", "combined"])]
    zookeeper: bool,
    /// The port for clients, if 9092 or one of the next two is in use
    #[arg(long, conflicts_with_all = ["keep", "kraft", "zookeeper", "secured", "upgrade"])]
    port: Option<u16>,
    /// Accept only SASL_SSL, with an authorizer, and ACLs in ZooKeeper or secured controllers
    #[arg(long)]
    secured: bool,
    /// Migrate from Kafka 2.6 with ZooKeeper to Kafka 4 without it, under load; this takes some minutes
    #[arg(long, conflicts_with_all = ["keep", "kraft", "combined", "secured"])]
    upgrade: bool,
    /// Use the release build of kafka-node, which takes some minutes to build
    #[arg(long)]
    release: bool,
}

impl Options {
    fn variant(&self) -> Variant {
        if self.zookeeper || self.upgrade || self.variant.is_kraft() { self.variant } else { Variant::COMBINED }
    }
}

/// The demo without options, for the tests. It leaves their other processes alone.
pub fn plain(task: &Task, binary: &Path) -> Result<()> {
    let dir = task.target.join("suite/demo");
    files::remove(&dir)?;
    trial::perform(task, binary, &trial::provide(task), Some(TEST_PORT), &dir)
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    // A demo removes its directory when it ends. If one exists, the demo was started with `--keep`, or its task was
    // killed.
    if let Some(dir) = files::entries(&task.cache)?.into_iter().find(|path| is_demo(path)) {
        if options.stop {
            return stop(task, &dir);
        }
        let over = processes(&dir, &[SUPERVISOR]).is_empty();
        ensure!(over, "a demo is already running in {}; stop it with: cargo xtask demo --stop", dir.display());
        task.print(format!("demo: the nodes of {} are no longer running; removing their files", dir.display()));
        clean_up(&dir)?;
    }
    if options.stop {
        task.print("demo: no demo is running");
        return Ok(());
    }
    let profile = if options.release { "release" } else { "debug" };
    if options.variant() == Variant::COMBINED && !options.keep && !options.secured {
        let (binary, provided) = build_beside(task, profile, || trial::provide(task))?;
        return within(task, "demo", false, |dir| trial::perform(task, &binary, &provided, options.port, dir));
    }
    let (binary, fetched) = build_beside(task, profile, || match (options.variant().is_kraft(), options.upgrade) {
        (true, _) => fetch::release(task, KAFKA_4),
        (false, true) => upgrade::releases(task),
        (false, false) => fetch::fetch(task),
    })?;
    let fetched = fetched?;
    let dir = make_run_dir(task, "demo")?;
    options.variant().write(&dir)?;
    let done = match options.upgrade {
        true => upgrade::perform(task, &binary, &fetched, &dir),
        false => perform(task, options, &binary, &fetched, &dir),
    };
    if done.is_ok() && options.keep {
        return Ok(());
    }
    let cleared = clear_run_dir(task, &dir, done.is_err().then_some("demo"));
    done.and(cleared)
}

/// The build uses the processors while the downloads use the network.
fn build_beside<T>(task: &Task, profile: &str, download: impl FnOnce() -> T) -> Result<(PathBuf, T)> {
    thread::scope(|scope| {
        let build = scope.spawn(|| cargo::kafka_node(task, profile));
        let downloaded = download();
        Ok((build.join().map_err(|_| anyhow!("the build panicked"))??, downloaded))
    })
}

/// Starts the nodes, checks them, and stops them unless `--keep` is set.
fn perform(task: &Task, options: &Options, binary: &Path, fetched: &Fetched, dir: &Path) -> Result<()> {
    let addresses = [1, 2, 3].map(|n| Ipv4Addr::new(127, 0, 0, n));
    let spec = ClusterSpec { addresses: &addresses, heaps: ("256m", "512m"), properties: &[], more: "" };
    if options.secured {
        Security { addresses: &addresses, kraft: options.variant().is_kraft(), observed: false }
            .write(task, fetched, dir)?;
        let (port, client) = (secured::PORT, dir.join(secured::CLIENT));
        task.print(format!(
            "demo: clients connect with SASL_SSL to port {port}, with the properties in {}",
            client.display()
        ));
    }
    let begun = Instant::now();
    let mut cluster = Cluster::start(dir, binary, fetched, &spec)?;
    task.print(format!("demo: started three nodes with the configuration file {}", cluster.config.display()));
    let served = serve(task, binary, &mut cluster, begun);
    if options.keep && served.is_ok() {
        print_instructions(task, binary, &cluster);
        return Ok(());
    }
    let begun = Instant::now();
    let times = cluster.stop_after(task, served)?;
    all_clean(dir)?;
    process::stop_leftovers(&[])?;
    task.print(format!("demo: {CLEAN_STOP} is in all three log directories, no process is left"));
    task.print(format!("demo: done. {times}, clean stop {}", seconds(begun.elapsed())));
    Ok(())
}

/// Prints each status change until all nodes are ready, then runs `kafka-node verify`. Returns the time of both.
fn serve(task: &Task, binary: &Path, cluster: &mut Cluster, begun: Instant) -> Result<String> {
    let mut progress = Progress::default();
    wait(Duration::MAX, "all three nodes to be ready", || {
        progress.check(cluster.config.parent().unwrap_or(Path::new(".")), Instant::now())?;
        sleep(STATUS_INTERVAL)?;
        let mut ready = true;
        for n in 0..cluster.nodes.len() {
            let earlier = cluster.nodes[n].seen.clone();
            let seen = cluster.status(n)?;
            if let Some(seen) = seen.as_ref().filter(|seen| seen.differs_from(earlier.as_ref())) {
                task.print(format!("{}: {}", cluster.nodes[n].name, seen.line()));
            }
            ready &= seen.is_some_and(|seen| seen.ready());
        }
        Ok(ready.then_some(()))
    })?;
    let started = begun.elapsed();
    task.print(format!("demo: all three nodes are ready, {} after their start", seconds(started)));
    let begun = Instant::now();
    verify(task, binary, &cluster.config)?;
    Ok(format!("Cold start to ready {}, verify {}", seconds(started), seconds(begun.elapsed())))
}

fn verify(task: &Task, binary: &Path, config: &Path) -> Result<()> {
    task.print("demo: sending records through every broker with `kafka-node verify`");
    let mut verify = Command::new(binary);
    verify.arg("--config").arg(config).args(["--node", NODES[0], "verify", "--timeout", "10m"]);
    for _ in 1..VERIFY_TRIES {
        if process::run(&mut verify).is_ok() {
            return Ok(());
        }
        check_interrupt()?;
        task.print("demo: on a slow machine the first requests of a JVM can time out; verifying again");
    }
    process::run(&mut verify)
}

/// Fails if a broker did not stop cleanly.
fn all_clean(dir: &Path) -> Result<()> {
    for node in NODES {
        let clean = dir.join(node).join("kafka").join(CLEAN_STOP).is_file();
        ensure!(clean, "the stop was not clean: no {CLEAN_STOP} in the log directory of {node}");
    }
    Ok(())
}

/// Prints how to inspect the running nodes, and how to stop them.
fn print_instructions(task: &Task, binary: &Path, cluster: &Cluster) {
    let command = format!("{} --config {}", binary.display(), cluster.config.display());
    task.print("demo: the nodes keep running; inspect them with");
    for question in ["kafkanode1 status", "kafkanode1 timeline", "kafkanode3 plan", "kafkanode1 verify"] {
        println!("    {command} --node {question}");
    }
    let pages: Vec<String> = cluster.nodes.iter().map(|node| format!("http://{}:9645/", node.address)).collect();
    println!("or open in a browser\n    {}", pages.join("  "));
    if let Some(kafka) = cluster.nodes.last().and_then(|node| node.seen.as_ref()?.pid("kafka")) {
        println!("kill a broker and watch it restart: kill -9 {kafka}");
    }
    let dir = cluster.config.parent().unwrap_or(Path::new("."));
    let rules = include_str!("../../config/monitoring/prometheus.yml");
    let rules = rules.replace(
        "kafka-node.rules.yml",
        concat!(env!("CARGO_MANIFEST_DIR"), "/../config/monitoring/kafka-node.rules.yml"),
    );
    let own = (1..)
        .zip(&cluster.nodes)
        .fold(rules, |text, (n, node)| text.replace(&format!("kafkanode{n}:"), &format!("{}:", node.address)));
    if files::write(dir.join("prometheus.yml"), own).is_ok() {
        let (prometheus, dir) = ("prometheus --web.listen-address=127.0.0.1:9090", dir.display());
        println!(
            "to see the alerts at http://127.0.0.1:9090/alerts, if Prometheus is installed, run\n    {prometheus} \
             --config.file={dir}/prometheus.yml --storage.tsdb.path={dir}/prometheus"
        );
    }
    for node in &cluster.nodes {
        let (log, pid) = (node.log.display(), node.pid());
        println!("    tail -f {log}    # pid {pid}; `kill {pid}` stops this node cleanly");
    }
    println!("stop all nodes with\n    cargo xtask demo --stop");
}

fn is_demo(path: &Path) -> bool {
    path.is_dir() && path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"demo-"))
}

/// The processes with these names whose command line contains the directory. That is true for all processes of a demo.
fn processes(dir: &Path, programs: &[&str]) -> Vec<ProcessId> {
    let below = format!("{}/", dir.display());
    let found = process::all().into_iter().filter(|stat| programs.contains(&&*stat.comm));
    found.map(|stat| stat.id).filter(|id| process::command_line(id.pid).contains(&below)).collect()
}

/// Stops the remaining processes of a demo and removes its directory.
fn clean_up(dir: &Path) -> Result<()> {
    process::stop_all(&processes(dir, &[SUPERVISOR, JVM]));
    files::remove(dir)
}

/// Stops the nodes of a demo that was started with `--keep`. They are not child processes of this task.
fn stop(task: &Task, dir: &Path) -> Result<()> {
    let begun = Instant::now();
    task.print(format!("demo: SIGTERM to the nodes of {}", dir.display()));
    for node in processes(dir, &[SUPERVISOR]) {
        node.signal(Signal::SIGTERM);
    }
    let stopped = wait(STOP_LIMIT, "all processes of the demo to exit", || {
        Ok(processes(dir, &[SUPERVISOR, JVM]).is_empty().then_some(()))
    });
    let clean = all_clean(dir);
    clean_up(dir)?;
    stopped.and(clean)?;
    let (time, dir) = (seconds(begun.elapsed()), dir.display());
    task.print(format!("demo: stopped cleanly in {time}, {CLEAN_STOP} in all log directories, {dir} removed"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_processes_of_a_demo_are_those_that_name_its_directory() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let log = dir.path().join("kafkanode1.log");
        files::write(&log, "")?;
        let mut child = Command::new("tail").arg("-f").arg(log).spawn()?;
        let (found, stranger) = (processes(dir.path(), &["tail"]), processes(&dir.path().join("x"), &["tail"]));
        child.kill()?;
        child.wait()?;
        assert_eq!(found.iter().map(|process| process.pid).collect::<Vec<_>>(), [child.id()]);
        assert!(stranger.is_empty(), "{stranger:?}");
        Ok(())
    }
}
