//! Causes the faults. Each function signals processes of the benchmark's own nodes, by pid and start time, and waits
//! until the node has recovered.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use nix::sys::signal::Signal;

use super::{LIMIT, Trial};
use crate::bench::RESTART;
use crate::cluster::{HEALTHY_LIMIT, Status, wire};
use crate::files;
use crate::process::{self, ProcessId};
use crate::task::{POLL, now, sleep, time_until, wait};

/// The largest request that a broker accepts: `socket.request.max.bytes`. The broker's network thread allocates a
/// buffer of that size as soon as it has read the four bytes of the length.
const LARGEST: i32 = 104_857_600;
/// The number of connections that announce such a request: more than a heap of 512 MB can hold.
const CLAIMS: usize = 12;
/// The time after which systemd's watchdog kills a frozen supervisor.
const WATCHDOG: Duration = Duration::from_secs(30);
/// How long a reload is observed.
const RELOAD: Duration = Duration::from_secs(8);
/// The duration of the quorum loss, from the moment when the third ZooKeeper server reports it; and the interval at
/// which restarted ZooKeeper servers are frozen again.
const LOST: Duration = Duration::from_secs(60);
const FREEZE_AGAIN: Duration = Duration::from_millis(100);
/// The time between two forced collections. Each of the six JVMs collects once a minute.
const COLLECTION_INTERVAL: Duration = Duration::from_secs(10);

/// Kills the broker with SIGKILL.
pub fn kill_broker(trial: &mut Trial<'_>) -> Result<()> {
    let broker = trial.jvm("kafka")?;
    broker.signal(Signal::SIGKILL);
    trial.watch(broker)
}

/// Kills both JVMs of a node with SIGKILL.
pub fn kill_both(trial: &mut Trial<'_>) -> Result<()> {
    let (member, broker) = (trial.jvm(trial.member())?, trial.jvm("kafka")?);
    member.signal(Signal::SIGKILL);
    broker.signal(Signal::SIGKILL);
    trial.watch(broker)
}

/// Freezes the broker with SIGSTOP. Its supervisor must kill and restart it.
pub fn freeze_broker(trial: &mut Trial<'_>) -> Result<()> {
    let broker = trial.jvm("kafka")?;
    broker.signal(Signal::SIGSTOP);
    let watched = trial.watch(broker);
    if broker.signal(Signal::SIGCONT) {
        trial
            .notes
            .push(format!("the frozen broker was not killed within {} s; the benchmark sent SIGCONT", LIMIT.as_secs()));
    }
    watched
}

/// Makes the broker allocate more memory than it has. The connections stay open until the broker has recovered.
pub fn exhaust_memory(trial: &mut Trial<'_>) -> Result<()> {
    let broker = trial.jvm("kafka")?;
    let address = trial.cluster.nodes[trial.node].address;
    let claim = |_| {
        let mut stream = wire::connect(address, 9092).ok()?;
        stream.write_all(&LARGEST.to_be_bytes()).ok().map(|()| stream)
    };
    // The later connections may fail because the broker is already gone, which is the purpose.
    let claims: Vec<_> = (0..CLAIMS).filter_map(claim).collect();
    ensure!(!claims.is_empty(), "connect to {address}");
    trial.watch(broker)?;
    if broker.alive() {
        trial.notes.push("the broker kept running after its OutOfMemoryError".to_owned());
    }
    Ok(())
}

/// Kills the supervisor, and starts it again as systemd would.
pub fn kill_supervisor(trial: &mut Trial<'_>) -> Result<()> {
    let n = trial.node;
    process::signal(trial.cluster.nodes[n].pid(), Signal::SIGKILL);
    wait(LIMIT, "the killed supervisor to exit", || trial.cluster.nodes[n].ended())?;
    sleep(RESTART)?;
    let begun = trial.cluster.start_again(n)?;
    let mut same = false;
    let ready = time_until(begun, LIMIT, || {
        let look = trial.cluster.status(n)?.filter(Status::ready);
        same = look.as_ref().is_some_and(|look| look.jvms().eq(trial.before[n].jvms()));
        Ok(look.is_some())
    })?;
    match ready {
        Some(time) if same => trial.figures.push(("exec of the supervisor to JVMs adopted, s", time.as_secs_f64())),
        ready => trial.notes.push(format!("the JVMs were not adopted; ready after {ready:?}")),
    }
    Ok(())
}

/// Freezes the supervisor until the watchdog would kill it, then kills it.
pub fn hang_supervisor(trial: &mut Trial<'_>) -> Result<()> {
    process::signal(trial.cluster.nodes[trial.node].pid(), Signal::SIGSTOP);
    let hung = sleep(WATCHDOG);
    kill_supervisor(trial)?;
    hung
}

/// Sends SIGHUP, as `systemctl reload` does. Measures the time until the last query that found the node not ready; 0 if
/// the node was always ready.
pub fn reload(trial: &mut Trial<'_>) -> Result<()> {
    let n = trial.node;
    let pid = trial.cluster.nodes[n].pid();
    // The kernel gives each executed program new addresses, so a change shows that the process has executed a new
    // program.
    let program = || fs::read(format!("/proc/{pid}/auxv")).unwrap_or_default();
    let old = program();
    process::signal(pid, Signal::SIGHUP);
    let mut ready = Duration::ZERO;
    while trial.begun.elapsed() < RELOAD {
        if !trial.cluster.status(n)?.is_some_and(|look| look.ready() && look.jvms().eq(trial.before[n].jvms())) {
            ready = trial.begun.elapsed();
        }
        sleep(POLL)?;
    }
    if ready < RELOAD - RESTART {
        trial.figures.push(("reload to ready, s", ready.as_secs_f64()));
    } else {
        trial.notes.push(format!("not ready with its JVMs {} s after the reload", RELOAD.as_secs()));
    }
    if program() == old {
        trial.notes.push("the supervisor did not execute its program again".to_owned());
    }
    Ok(())
}

/// Kills one ZooKeeper server, or the leading controller, and waits until it is ready again. Also measures the time
/// until the cluster acknowledges a change of metadata.
pub fn kill_member(trial: &mut Trial<'_>) -> Result<()> {
    let (name, n) = (trial.member(), trial.node);
    let member = trial.jvm(name)?;
    let other = trial.cluster.nodes[(n + 1) % 3].address;
    member.signal(Signal::SIGKILL);
    let topic = || format!("made-{}", now());
    let made = time_until(trial.begun, LIMIT, || Ok(wire::requests::create_topic(other, &topic()).unwrap_or(false)))?;
    trial.figures.extend(made.map(|made| ("fault to a new topic created, s", made.as_secs_f64())));
    let address = trial.cluster.nodes[n].address;
    wait(LIMIT, "the quorum member to be ready again", || {
        let serves = match name {
            "zookeeper" => wire::zookeeper_serves(address),
            _ => trial.cluster.status(n)?.is_some_and(|look| look.ready()),
        };
        Ok((!member.alive() && serves).then_some(()))
    })?;
    trial.figures.push((super::READY, trial.begun.elapsed().as_secs_f64()));
    Ok(())
}

/// Freezes two of three ZooKeeper servers for a minute, and every server that their supervisors start instead. All
/// three supervisors see a lost quorum that no restart can fix.
pub fn lose_quorum(trial: &mut Trial<'_>) -> Result<()> {
    let mut frozen = BTreeSet::new();
    let lost = freeze_two(trial, &mut frozen);
    for zookeeper in frozen {
        zookeeper.signal(Signal::SIGCONT);
    }
    lost?;
    let begun = Instant::now();
    if trial.cluster.await_in_sync(LIMIT).is_ok() {
        trial.figures.push(("SIGCONT to all in sync, s", begun.elapsed().as_secs_f64()));
    }
    Ok(())
}

fn freeze_two(trial: &mut Trial<'_>, frozen: &mut BTreeSet<ProcessId>) -> Result<()> {
    let third = trial.cluster.nodes[(trial.node + 2) % 3].address;
    let mut lost: Option<Instant> = None;
    let (mut asked, mut served) = (0_u32, 0_u32);
    while lost.is_none_or(|lost| lost.elapsed() < LOST) && trial.begun.elapsed() < LOST * 2 {
        for n in [trial.node, (trial.node + 1) % 3] {
            let pid = trial.cluster.status(n)?.and_then(|look| look.pid("zookeeper"));
            if let Some(zookeeper) = pid.and_then(ProcessId::of).filter(|zookeeper| !frozen.contains(zookeeper)) {
                zookeeper.signal(Signal::SIGSTOP);
                frozen.insert(zookeeper);
            }
        }
        let serves = wire::zookeeper_serves(third);
        // The third server regards the other two as alive until syncLimit has passed.
        if !serves || lost.is_some() {
            lost.get_or_insert_with(Instant::now);
            asked += 1;
            served += u32::from(serves);
        }
        sleep(FREEZE_AGAIN)?;
    }
    let share = 100.0 * f64::from(asked - served) / f64::from(asked.max(1));
    let lasted = lost.map_or(0.0, |lost| lost.elapsed().as_secs_f64());
    trial.notes.push(format!("no quorum for {lasted:.1} s, in {share:.0} % of {asked} checks"));
    Ok(())
}

/// No fault: both cores are busy with writes of 1 kB records, as many as the brokers accept, and every JVM is forced
/// into full garbage collections.
pub fn soak(trial: &mut Trial<'_>) -> Result<()> {
    let tools = &trial.load.tools;
    // A topic with little retention.
    tools.create_topic("load", &["segment.bytes=33554432", "retention.bytes=67108864", "file.delete.delay.ms=1000"])?;
    trial.cluster.await_in_sync(HEALTHY_LIMIT)?;
    let mut load = tools.jvm("org.apache.kafka.tools.ProducerPerformance");
    load.args(["--topic", "load", "--num-records", "2000000000", "--record-size", "1000", "--throughput", "-1"]);
    load.args(tools.login("--producer.config")?);
    load.args(["--producer-props", "acks=all", "linger.ms=5", &format!("bootstrap.servers={}", tools.bootstrap)]);
    let mut load = process::spawn_into(&mut load, files::create(tools.dir.join("load.log"))?)?;
    let done = collect(trial, &mut load);
    process::stop(&mut load);
    done
}

/// Forces full garbage collections in turn until the time has passed. `GC.run` does not work here: both services run
/// with ExplicitGCInvokesConcurrent, so it would not pause the JVM.
fn collect(trial: &mut Trial<'_>, load: &mut Child) -> Result<()> {
    let time = Duration::from_secs(60 * trial.options.minutes);
    let pids: Vec<u32> = trial.before.iter().flat_map(Status::jvms).collect();
    let mut collections = 0;
    for (n, pid) in pids.iter().cycle().enumerate() {
        if trial.begun.elapsed() >= time {
            break;
        }
        sleep(COLLECTION_INTERVAL.min(time.saturating_sub(trial.begun.elapsed())))?;
        trial.load.read()?;
        if let Some(status) = load.try_wait()? {
            bail!("the load generator exited ({status})");
        }
        let mut jcmd = Command::new(&trial.load.tools.jcmd);
        match process::output(jcmd.args([&pid.to_string(), "GC.class_histogram"])) {
            Ok(_) => collections += 1,
            // The figures show it if a JVM was replaced.
            Err(failure) => trial.task.print(format!("soak: {failure:#}")),
        }
        if n % pids.len() == 0 {
            let seconds = trial.begun.elapsed().as_secs();
            trial.task.print(format!("soak: {seconds} s, {collections} full collections"));
        }
    }
    trial.figures.push(("full collections", f64::from(collections)));
    Ok(())
}

/// The next line number. It is larger than any request length that a JVM accepts, and counted over the whole task, so
/// that each number is unique.
static NEXT: AtomicU32 = AtomicU32::new(0x6000_0000);

/// Makes both JVMs of a node log a numbered line, to check whether the supervisor's log is complete. A request whose
/// first four bytes announce an impossible length makes the broker log that number at WARN with a stack trace (0.9 kB),
/// and ZooKeeper in one line (0.1 kB). Each closes the connection after it has logged.
pub fn log_numbered_lines(address: Ipv4Addr, said: &mut BTreeSet<u32>) {
    for port in [9092, 2181] {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let closed = wire::connect(address, port).and_then(|mut stream| {
            stream.write_all(&number.to_be_bytes())?;
            stream.read(&mut [0; 16])
        });
        // Count only connections that were closed normally. A JVM that is killed resets the connection and may not have
        // logged.
        if closed.is_ok_and(|read| read == 0) {
            said.insert(number);
        }
    }
}

/// The number of these lines that are missing in a log. No other number in the log is as large.
pub fn lines_lost(said: &BTreeSet<u32>, log: &Path) -> Result<usize> {
    let text = files::read(log)?;
    Ok(said.iter().filter(|number| !text.contains(&number.to_string())).count())
}
