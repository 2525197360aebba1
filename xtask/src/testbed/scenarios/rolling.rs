//! Planned shutdowns: a rolling reboot under load, two reboots at the same time, a reboot that is not safe yet; a
//! maintenance lock whose holder does not release it; and the shutdown of the whole cluster, with one command or with
//! the power button of each machine.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use crate::bench::roll::Roll;
use crate::load::{IDEMPOTENT, Load, PLAIN};
use crate::task::{now, seconds};
use crate::testbed::bed::{Bed, NODES, Node, Unit};
use crate::testbed::power;

/// The time between the power buttons of two machines. With the stock scripts, this delay leaves two brokers without a
/// clean stop.
const APART: Duration = Duration::from_secs(6);
/// The time limit of a question that any running node can answer.
pub const QUESTION: Duration = Duration::from_secs(10);
/// The maximum time of a node's stop, whatever the other nodes do.
const STOP: Duration = Duration::from_secs(30);

/// `kafka-node roll reboot`, started on one node: every node reboots once, one after the other, and clients lose no
/// record.
pub fn roll_reboot(bed: &Bed<'_>) -> Result<String> {
    let before = boots(bed)?;
    let load = bed.clients(PLAIN)?;
    let since = now();
    let cost = bed.finish_load(load, roll(bed, "reboot"))?;
    each_rebooted_once(bed, &before)?;
    let fewest = fewest_live(bed, since)?;
    Ok(format!("{}, {cost}; at least {fewest} brokers at any time", seconds(cost.took)))
}

/// How often each node has booted.
pub fn boots(bed: &Bed<'_>) -> Result<Vec<u32>> {
    bed.nodes().map(|node| Ok(node.shell("journalctl --list-boots --quiet | wc -l")?.parse()?)).collect()
}

/// Fails unless each node has stopped cleanly and booted once, since [`boots`] returned `before`.
pub fn each_rebooted_once(bed: &Bed<'_>, before: &[u32]) -> Result<()> {
    bed.nodes().zip(before).zip(boots(bed)?).try_for_each(|((node, before), after)| {
        ensure!(after == before + 1, "{node} should have booted once: {before} boots before, {after} after");
        node.clean_end()
    })
}

/// Starts a rolling reboot or restart, and waits until it has ended.
pub fn roll(bed: &Bed<'_>, verb: &str) -> Result<()> {
    bed.node(1).command(&["kafka-node", "roll", verb, "--because", "testbed", "--detach"])?;
    let mut roll = Roll::default();
    bed.wait("the roll to finish", || {
        let limit = bed.left().min(QUESTION);
        // Every running node knows the state of the roll.
        let over = bed.nodes().find_map(|node| {
            let answer = node.run(limit, &["kafka-node", "roll", "status", "--json"]).ok()?;
            roll.look(bed.task, &answer.out)
        });
        ensure!(over == Some(true), roll.summary.clone());
        Ok(())
    })?;
    roll.done()
}

/// `systemctl reboot` on two nodes at the same time: they must reboot one after the other.
pub fn reboots_at_once(bed: &Bed<'_>) -> Result<String> {
    let (since, begun) = (now(), Instant::now());
    bed.on_all_nodes(|node| if node.number == 1 { Ok(()) } else { node.rebooted(node.begin_reboot()?).map(|_| ()) })?;
    bed.in_sync()?;
    let time = begun.elapsed();
    let fewest = fewest_live(bed, since)?;
    [bed.node(2), bed.node(3)].iter().try_for_each(Node::clean_end)?;
    Ok(format!("both rebooted and in sync after {}, at least {fewest} brokers at any time", seconds(time)))
}

/// While a broker is down, the reboot of another node must wait and name that broker. It continues when the broker is
/// in sync again.
pub fn reboot_denied(bed: &Bed<'_>) -> Result<String> {
    let (node, third) = (bed.node(2), bed.node(3));
    let name = third.to_string();
    third.systemctl("stop")?;
    let jvms = node.all_jvms()?;
    let denied = bed.node(1).run_refused(&["kafka-node", "can-reboot"])?;
    let dry = node.run(bed.left(), &["kafka-node", "reboot", "--dry-run"])?.summary();
    for said in [&denied, &dry] {
        ensure!(said.contains(&name), "the output does not name {third}: {said}");
    }
    let boot = node.begin_reboot()?;
    let waits = |unit: &Unit| unit.active == "deactivating" && unit.status.contains(&name);
    let status = node.await_unit("a STATUS that names the node its reboot waits for", waits)?.status;
    // Both JVMs must keep running while the reboot waits.
    node.same_jvms(&jvms)?;
    let begun = Instant::now();
    third.systemctl("start")?;
    node.rebooted(boot)?;
    let went = begun.elapsed();
    bed.in_sync()?;
    node.clean_end()?;
    Ok(format!("STATUS: {status}; rebooted {} after the third broker's start", seconds(went)))
}

/// The reboot begins between a crash of the supervisor and its restart, while another broker is down.
pub fn reboot_after_crash(bed: &Bed<'_>) -> Result<String> {
    let (node, third) = (bed.node(2), bed.node(3));
    third.systemctl("stop")?;
    let jvms = node.all_jvms()?;
    // The pause before the restart must outlast the next commands. The reboot removes the drop-in.
    let directory = "/run/systemd/system/kafka-node.service.d";
    node.shell(&format!(
        "mkdir -p {directory} && printf '[Service]\\nRestartSec=600\\n' >{directory}/late.conf && systemctl daemon-reload && \
         systemctl kill --kill-who=main --signal=KILL kafka-node"
    ))?;
    bed.wait("the pause before the restart", || {
        node.shell("systemctl show -p SubState kafka-node | grep auto-restart")
    })?;
    let boot = node.begin_reboot()?;
    let waits = format!("journalctl --no-pager -b -o cat | grep 'not safe to stop yet.*{third}'");
    let said = bed.wait("the sweep to name the node that it waits for", || node.shell(&waits))?;
    node.same_jvms(&jvms)?;
    third.systemctl("start")?;
    node.rebooted(boot)?;
    bed.in_sync()?;
    Ok(said.trim().to_owned())
}

/// The smallest number of live brokers at any time since then, from the logs of the controllers. Fails if it is below
/// two.
fn fewest_live(bed: &Bed<'_>, since: u64) -> Result<usize> {
    let line = format!(
        "journalctl --no-pager -o short-unix -u kafka-node --since @{} | grep -oE '^[0-9.]+|all live brokers: [0-9,]*|active brokers in the \
         cluster: [A-Za-z]*\\([0-9, ]*|Unfenced broker [0-9]+ has|Fencing broker [0-9]+|broker [0-9]+ to unfence' | \
         awk '/^[0-9.]+$/ {{ at = $0; next }} {{ print at \": \" $0 }}' || true",
        since / 1000
    );
    let said = bed.nodes().map(|node| node.shell(&line)).collect::<Result<Vec<String>>>()?.join("\n");
    let mut looks: Vec<&str> = said.lines().filter(|look| !look.is_empty()).collect();
    looks.sort_unstable();
    // With ZooKeeper, the controller logs the list of live brokers. In KRaft mode, the active controller logs each
    // broker that is fenced or unfenced.
    let mut down = BTreeSet::new();
    let live = looks.iter().filter_map(|look| look.split_once(": ")).map(|(_, look)| {
        let broker: String = look.chars().filter(char::is_ascii_digit).collect();
        match look {
            _ if look.contains("live brokers") || look.contains("active brokers") => return broker.len(),
            _ if look.contains("to unfence") => down.remove(&broker),
            _ => down.insert(broker),
        };
        usize::from(NODES) - down.len()
    });
    match live.min() {
        Some(fewest) if fewest >= 2 => Ok(fewest),
        Some(_) => bail!("two brokers were down at the same moment:\n{}", looks.join("\n")),
        None => bail!("no controller has logged the live brokers"),
    }
}

/// Waits until `lock show` reports this node as the holder of the maintenance lock, and returns its output.
fn lock_held_by(holder: Node<'_>) -> Result<String> {
    holder.bed.wait(&format!("{holder} to hold the lock"), || {
        let said = holder.bed.node(1).shell("kafka-node lock show")?;
        ensure!(said.contains(&format!("{holder} (")), said);
        Ok(said)
    })
}

/// The holder of the lock is powered off and does not start again. The node keeps the lock until an operator releases
/// it; then another node can acquire it.
pub fn holder_gone(bed: &Bed<'_>) -> Result<String> {
    let (two, gone) = (bed.node(2), bed.node(3));
    let name = gone.to_string();
    // A power-off waits only briefly for the safety check, and takes the lock only if that passes.
    gone.safe_to_stop()?;
    gone.off_cleanly()?;
    let held = lock_held_by(gone)?;
    let denied = two.run_refused(&["kafka-node", "can-reboot"])?;
    ensure!(
        denied.contains("lock-taken") && denied.contains(&name),
        "the output does not name the lock and {gone}: {denied}"
    );
    // `lock release` must fail if the operator names another node than the holder.
    two.run_refused(&["kafka-node", "lock", "release", "--holder", "kafkanode1", "--because", "testbed"])?;
    lock_held_by(gone)?;
    // The lock cannot be released while the ZooKeeper session of the holder's supervisor is open.
    let release = ["kafka-node", "lock", "release", "--holder", &name, "--because", "the machine is gone"];
    bed.wait(&format!("the lock of {gone} to be released"), || two.command(&release))?;
    bed.lock_is_free()?;
    gone.on()?;
    bed.in_sync()?;
    let begun = Instant::now();
    two.rebooted(two.begin_reboot()?)?;
    bed.in_sync()?;
    two.clean_end()?;
    Ok(format!("lock show: {held}; after its release another node rebooted in {}", seconds(begun.elapsed())))
}

/// Kills the supervisor of a node that has rebooted and still holds the lock. The next supervisor must release the
/// lock, but not before the node is healthy.
pub fn holder_killed(bed: &Bed<'_>) -> Result<String> {
    let node = bed.node(2);
    node.rebooted(node.begin_reboot()?)?;
    let begun = Instant::now();
    let unit = node.await_unit("the supervisor of its new boot", |unit| unit.main_pid != 0)?;
    lock_held_by(node)?;
    node.shell(&format!("kill -KILL {}", unit.main_pid))?;
    let held = lock_held_by(node)?;
    node.replaced(unit.main_pid)?;
    bed.in_sync()?;
    bed.lock_is_free()?;
    bed.node(3).command(&["kafka-node", "can-reboot"])?;
    Ok(format!("lock show: {held}; released {} after the boot", seconds(begun.elapsed())))
}

/// `systemctl poweroff` on all machines, first 6 s apart, then at the same time.
pub fn power_down(bed: &Bed<'_>) -> Result<String> {
    let apart = down_and_up(bed, APART)?;
    let at_once = down_and_up(bed, Duration::ZERO)?;
    Ok(format!("all off in {} (6 s apart) and {} (at once), every broker clean", seconds(apart), seconds(at_once)))
}

/// Shuts down all nodes and boots them again. Returns the time of the shutdown.
fn down_and_up(bed: &Bed<'_>, apart: Duration) -> Result<Duration> {
    bed.in_sync()?;
    let begun = Instant::now();
    bed.on_all_nodes(|node| {
        // The scenario tests this delay.
        std::thread::sleep(apart * u32::from(node.number - 1));
        node.off_cleanly()
    })?;
    let off = begun.elapsed();
    power::all_on(bed)?;
    bed.in_sync()?;
    bed.nodes().try_for_each(|node| {
        node.clean_end()?;
        // Kafka logs this when it finds `.kafka_cleanshutdown`, which it then removes.
        let line = "journalctl --no-pager -b -o cat -u kafka-node | grep -m 1 'clean shutdown file was found'";
        node.shell(line).map(|_| ())
    })?;
    Ok(off)
}

/// `kafka-node stop --cluster` on one node: all units stop cleanly, stay down, and start again on command.
pub fn stop_cluster(bed: &Bed<'_>) -> Result<String> {
    let begun = Instant::now();
    bed.node(1).command(&["kafka-node", "stop", "--cluster", "--yes", "--because", "testbed"])?;
    bed.nodes().try_for_each(|node| node.await_unit("a stopped unit", |unit| unit.active == "inactive").map(|_| ()))?;
    let stopped = begun.elapsed();
    bed.nodes().try_for_each(|node| node.stopped_cleanly())?;
    let begun = Instant::now();
    bed.cluster()?;
    let whole = seconds(begun.elapsed());
    Ok(format!("all stopped cleanly in {}, all in sync {whole} after their start", seconds(stopped)))
}

/// `systemctl stop` on all nodes under load: at the same time, 6 s apart, and one after the other. No stop may wait
/// for another node, and each broker must stop cleanly.
pub fn stops(bed: &Bed<'_>) -> Result<String> {
    let (mut load, mut said) = (bed.clients(IDEMPOTENT)?, Vec::new());
    let done = stop_in_each_way(bed, &mut load, &mut said);
    bed.finish_load(load, done)?;
    Ok(format!("longest stop of a node: {}; every broker clean, no record lost", said.join(", ")))
}

fn stop_in_each_way(bed: &Bed<'_>, load: &mut Load, said: &mut Vec<String>) -> Result<()> {
    for (way, apart) in [("at once", Some(Duration::ZERO)), ("6 s apart", Some(APART)), ("one after the other", None)] {
        let longest = Mutex::new(Duration::ZERO);
        let stop = |node: Node<'_>| {
            // The scenario tests this delay.
            std::thread::sleep(apart.unwrap_or_default() * u32::from(node.number - 1));
            let time = node.systemctl("stop")?;
            ensure!(time <= STOP, "the stop of {node} ({way}) took {}", seconds(time));
            let mut longest = longest.lock().unwrap_or_else(PoisonError::into_inner);
            *longest = time.max(*longest);
            node.stopped_cleanly()
        };
        match apart {
            Some(_) => bed.on_all_nodes(stop)?,
            None => bed.nodes().try_for_each(stop)?,
        }
        said.push(format!("{way} {}", seconds(longest.into_inner().unwrap_or_else(PoisonError::into_inner))));
        bed.cluster()?;
        load.await_all_partitions(bed.left())?;
    }
    Ok(())
}
