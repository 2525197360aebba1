//! Tries the RPM for x86-64 on the glibc of CentOS 7: its requirements, and one node with ZooKeeper, Kafka 2.6 and
//! Java 11. The kernel and all other programs are those of this machine, and there is no systemd.

mod libraries;
mod requirements;

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use super::glibc::CEILING;
use super::{Family, unpack};
use crate::cluster::{self, CLEAN_STOP, Cluster, ClusterSpec, HEALTHY_LIMIT};
use crate::fetch::{self, Fetched};
use crate::process::{self, ProcessId};
use crate::task::{KAFKA, Task, wait, wait_until};
use libraries::Libraries;

/// No other task or test uses it.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 7, 0, 1);
/// The name of the child that watches the disks. The supervisor starts it, like its other children, from
/// `/proc/self/exe`.
const DISK_CHILD: &str = "kafka-node-disk";
const TOPIC: &str = "centos";
const RECORD: &str = "written before the crash";

/// Returns the note for the summary.
pub fn test(task: &Task, rpm: &Path) -> Result<String> {
    let libraries = Libraries::fetch(task)?;
    let met = requirements::check(rpm, &libraries.glibc())?;
    task.print(format!("centos-7: all {met} requirements of the RPM are met"));
    let kafka_home = fetch::kafka(task, KAFKA)?;
    cluster::within(task, "centos-7", false, |dir| {
        let (program, java_home) = (dir.join("rpm/usr/bin/kafka-node"), dir.join("java"));
        unpack(Family::Rpm, rpm, &dir.join("rpm"))?;
        libraries.relink(&program, &[])?;
        libraries.copy_java(&java_home)?;
        // The loader's complaint is clearer here than in the log of a node.
        process::output(Command::new(&program).arg("--version"))?;
        let fetched = Fetched { kafka_home, java_home };
        let properties = &[("auto.create.topics.enable", "true")];
        let spec = ClusterSpec { addresses: &[ADDRESS], heaps: ("256m", "512m"), properties, more: "" };
        let mut cluster = Cluster::start(dir, &program, &fetched, &spec)?;
        let served = serve(task, &mut cluster, &fetched, |pid| libraries.check_process(pid, dir));
        cluster.stop_after(task, served)?;
        let marker = dir.join(&cluster.nodes[0].name).join("kafka").join(CLEAN_STOP);
        ensure!(marker.is_file(), "the stop was not clean: {} is missing", marker.display());
        process::wait_for_descendants(&[]);
        Ok(())
    })?;
    Ok(format!("{met} requirements; on glibc {CEILING} a record has survived a killed broker, and the stop was clean"))
}

/// Writes a record, kills the broker, and reads the record from the next one.
fn serve(task: &Task, cluster: &mut Cluster, fetched: &Fetched, check: impl Fn(u32) -> Result<()>) -> Result<()> {
    cluster.await_ready()?;
    let broker = check_processes(task, cluster, &check)?;
    let verified = cluster.run_command(0, 600, &["verify", "--timeout", "5m"])?;
    ensure!(verified.status.success(), "kafka-node verify has failed: {}", verified.summary());
    // On a busy machine the new topic is not ready for the first attempts.
    console(
        fetched,
        "Producer",
        &["--sync", "--request-required-acks", "-1", "--message-send-max-retries", "1000"],
        RECORD,
    )?;

    task.print(format!("centos-7: `verify` has passed, and a record is written; SIGKILL to the broker {}", broker.pid));
    ensure!(broker.signal(Signal::SIGKILL), "the broker has exited before it was killed");
    wait(HEALTHY_LIMIT, "another broker to be ready", || {
        let is_new = |status: &cluster::Status| status.pid("kafka").is_some_and(|pid| pid != broker.pid);
        Ok(cluster.status(0)?.filter(|status| status.ready() && is_new(status)))
    })?;
    check_processes(task, cluster, &check)?;
    let read = console(fetched, "Consumer", &["--partition", "0", "--offset", "earliest", "--max-messages", "1"], "")?;
    ensure!(read.trim_end() == RECORD, "the new broker has served {read:?}, not {RECORD:?}");
    Ok(())
}

/// Checks the supervisor, its own children and both JVMs. Returns the broker.
fn check_processes(task: &Task, cluster: &mut Cluster, check: impl Fn(u32) -> Result<()>) -> Result<ProcessId> {
    // A child may exit, or may not have loaded its libraries yet.
    wait_until(Instant::now() + HEALTHY_LIMIT, "all processes to run on the glibc of CentOS 7", || {
        let status = cluster.status(0)?.context("the node does not respond")?;
        let supervisor = cluster.nodes[0].pid();
        let program = |pid| process::command_line(pid).split(' ').next().unwrap_or_default().to_owned();
        let descendants = process::tree(supervisor).into_iter().skip(1).map(|pid| (program(pid), pid));
        let mut all = Vec::from_iter(descendants.filter(|(name, _)| name.starts_with("kafka-node")));
        ensure!(all.iter().any(|(name, _)| name == DISK_CHILD), "the supervisor has no child {DISK_CHILD}");
        all.push(("supervisor".to_owned(), supervisor));
        for service in ["zookeeper", "kafka"] {
            all.push((service.to_owned(), status.pid(service).with_context(|| format!("{service} does not run"))?));
        }
        for (name, pid) in &all {
            check(*pid).with_context(|| format!("{name} ({pid})"))?;
        }
        let broker = status.pid("kafka").and_then(ProcessId::of).context("the broker has exited")?;
        let names = Vec::from_iter(all.iter().map(|(name, pid)| format!("{name} ({pid})")));
        task.print(format!("centos-7: on glibc {CEILING}, without a library of this machine: {}", names.join(", ")));
        Ok(broker)
    })
}

/// Runs Kafka's console producer or consumer with one line of input, and returns its output.
fn console(fetched: &Fetched, tool: &str, options: &[&str], line: &str) -> Result<String> {
    let mut command = Command::new("sh");
    command.args(["-c", r#"echo "$0" | timeout 180 "$@""#, line, &fetched.java("java"), "-cp"]);
    command.arg(fetched.kafka_home.join("libs/*")).arg(format!("kafka.tools.Console{tool}"));
    process::output(command.args(["--bootstrap-server", &format!("{ADDRESS}:9092"), "--topic", TOPIC]).args(options))
}
