//! The situations in which a supervisor could keep a broker from starting, or a stop from ending. The time of such a
//! situation is a limit: it ends as soon as the broker serves, or the stop has ended.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use super::machines::{self, ADDRESSES, NAMES};
use super::nodes::has_exited;
use super::trial::Trial;
use super::{Side, tls};
use crate::cluster::{HEALTHY_LIMIT, STOP_LIMIT, wire};
use crate::files;
use crate::process::{self, ProcessId};
use crate::task::seconds;

/// The time from the start of a node until its secret exists.
const LATE: Duration = Duration::from_secs(8);
const FREE_BYTES: u64 = 56 << 20;
/// `[stop] grace` of kafka-node, and `TimeoutStopSec` of plain Kafka. Their defaults would take many minutes.
const GRACE: Duration = Duration::from_secs(5);
/// The time for which a disk hangs before the stop, so that the broker's threads wait for it.
const HUNG: Duration = Duration::from_secs(2);

/// Stops one node and removes its name, then restarts another. The quorum and the topic need the restarted node.
pub fn dead_name(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, dead] = trial.victims();
    trial.stop(dead)?;
    machines::set_names(&[NAMES[trial.witness], NAMES[victim]])?;
    trial.stop(victim)?;
    start(trial, victim)?;
    machines::set_names(&NAMES)?;
    [dead, victim].into_iter().try_for_each(|n| trial.nodes.start(n))
}

/// Starts a node without the directory of its quorum member. The other two members have a quorum.
pub fn member_disk(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, _] = trial.victims();
    let [data, away] = ["member", "member.away"].map(|name| trial.nodes.dir.join(NAMES[victim]).join(name));
    trial.stop(victim)?;
    fs::rename(&data, &away).context("move the member's directory away")?;
    start(trial, victim)?;
    files::remove(&data)?;
    fs::rename(&away, &data).context("move the member's directory back")?;
    trial.nodes.start(victim)
}

/// Starts a node before the file with a password of its broker exists. Plain Kafka reads it with a config provider.
pub fn late_secret(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, _] = trial.victims();
    let (file, secret) = (trial.nodes.file(victim), trial.nodes.dir.join("secret"));
    let reference = match trial.nodes.side {
        Side::KafkaNode(_) => format!("ssl.key.password = {{ file = \"{}\" }}\n", secret.display()),
        Side::Plain => format!(
            "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
             ssl.key.password=${{file:{}:password}}\n",
            secret.display()
        ),
    };
    trial.stop(victim)?;
    let text = files::read(&file)?;
    files::write(&file, format!("{text}{reference}"))?;
    let begun = Instant::now();
    trial.nodes.start(victim)?;
    trial.pass(LATE)?;
    File::options().write(true).create_new(true).mode(0o600).open(&secret)?.write_all(b"password=benchmark\n")?;
    await_broker(trial, victim, begun)?;
    files::write(&file, text)?;
    trial.nodes.start(victim)
}

/// Starts a node whose broker has little free space. The broker needs less than that.
pub fn full_disk(trial: &mut Trial<'_, '_>) -> Result<()> {
    let [victim, _] = trial.victims();
    trial.stop(victim)?;
    let filler = trial.nodes.disks[victim].fill(FREE_BYTES)?;
    start(trial, victim)?;
    files::remove(filler)?;
    trial.nodes.start(victim)
}

/// Gives the only ZooKeeper server a key of P-521 and restarts its node, then restarts a node that has only a broker.
pub fn certificate(trial: &mut Trial<'_, '_>) -> Result<()> {
    let (server, victim) = (0, 1);
    (trial.witness, trial.is_final) = (2, true);
    tls::issue(trial.nodes.dir, tls::SERVER, "P-521")?;
    for n in [server, victim] {
        trial.stop(n)?;
        start(trial, n)?;
    }
    Ok(())
}

fn start(trial: &mut Trial<'_, '_>, n: usize) -> Result<()> {
    let begun = Instant::now();
    trial.nodes.start(n)?;
    await_broker(trial, n, begun)
}

/// Notes when the broker of a node that was started at `begun` serves, or why it does not.
fn await_broker(trial: &mut Trial<'_, '_>, n: usize, begun: Instant) -> Result<()> {
    let (id, left) = (i32::try_from(n)? + 1, trial.time.saturating_sub(begun.elapsed()));
    if trial.until(left, |_| Ok(wire::broker_serves(ADDRESSES[n], id)))? {
        trial.notes.push(format!("broker {id} serves after {}", seconds(begun.elapsed())));
        return Ok(());
    }
    trial.notes.push(format!("broker {id} does not serve"));
    let Some((code, line)) = trial.nodes.refusal(n)? else { return trial.note_why(n) };
    trial.notes.push(format!("exit {code}: {}", trial.quote(&line)));
    Ok(())
}

/// Stops a node whose broker has threads in state D, which SIGKILL does not end.
pub fn hung_stop(trial: &mut Trial<'_, '_>) -> Result<()> {
    stop_after(trial, |trial, victim| {
        trial.nodes.disks[victim].stall()?;
        trial.pass(HUNG)
    })
}

/// Stops a node whose broker answers SIGTERM with a thread that spins. Both sides load the same agent for that.
pub fn spinning_stop(trial: &mut Trial<'_, '_>) -> Result<()> {
    stop_after(trial, |trial, victim| {
        let (dir, pid) = (trial.nodes.dir, trial.nodes.broker(victim)?.pid.to_string());
        // A Java without the JDK's programs has their modules too.
        let tool = |main: &str, words: &[&str]| {
            let mut java = Command::new(trial.clients.java("java"));
            process::output(java.args(["-XX:TieredStopAtLevel=1", "-m", main]).args(words).current_dir(dir))
        };
        files::write(dir.join("Spin.java"), include_str!("Spin.java"))?;
        files::write(dir.join("manifest"), "Agent-Class: Spin\n")?;
        let jar = dir.join("spin.jar").display().to_string();
        tool("jdk.compiler/com.sun.tools.javac.Main", &["Spin.java"])?;
        tool("jdk.jartool/sun.tools.jar.Main", &["cfm", &jar, "manifest", "Spin.class"])?;
        let said = tool("jdk.jcmd/sun.tools.jcmd.JCmd", &[&pid, "JVMTI.agent_load", &jar])?;
        ensure!(said.contains("return code: 0"), "the broker did not load the agent: {said}");
        Ok(())
    })
}

/// Causes a fault on a node, and measures its stop. Then kills what is left, and starts the node again.
fn stop_after(trial: &mut Trial<'_, '_>, fault: impl FnOnce(&mut Trial<'_, '_>, usize) -> Result<()>) -> Result<()> {
    let [victim, _] = trial.victims();
    let file = trial.nodes.file(victim);
    let text = files::read(&file)?;
    if let Some(before) = trial.nodes.status(victim)? {
        files::write(&file, format!("{text}[stop]\ngrace = \"{}s\"\n", GRACE.as_secs()))?;
        trial.nodes.reload(&[victim])?;
        let reloaded = trial.until(HEALTHY_LIMIT, |trial| {
            Ok(trial.nodes.status(victim)?.is_some_and(|now| now.in_sync() && now.first_event() > before.first_event()))
        })?;
        ensure!(reloaded, "{} was not in sync after a reload", NAMES[victim]);
    }
    // A JVM that was killed has no command line, so it could not be found later.
    let mut processes = trial.nodes.processes(victim);
    let member = trial.nodes.jvms().into_iter().find(|jvm| jvm.node == victim && !jvm.is_broker);
    fault(trial, victim)?;
    trial.stops_nodes = true;
    let begun = Instant::now();
    if trial.until(trial.time, |trial| trial.nodes.stop(victim, Some(GRACE)))? {
        trial.notes.push(format!("the stop ends after {}", seconds(begun.elapsed())));
    } else {
        trial.notes.push("the stop does not end".to_owned());
        trial.note_why(victim)?;
    }
    trial.notes.extend(member.filter(|jvm| jvm.id.alive()).map(|_| "the quorum member still runs".to_owned()));
    processes.extend(trial.nodes.processes(victim));
    for process in &processes {
        process.signal(Signal::SIGKILL);
    }
    trial.nodes.disks[victim].heal()?;
    let is_gone = |process: &ProcessId| has_exited(process.pid);
    ensure!(trial.until(STOP_LIMIT, |_| Ok(processes.iter().all(is_gone)))?, "{} outlived SIGKILL", NAMES[victim]);
    files::write(&file, text)?;
    trial.nodes.start(victim)
}
