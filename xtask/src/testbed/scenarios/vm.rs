//! Shutdowns of a machine that really boots: the emulated node of a bed with `--vm`. They depend on the order in which
//! systemd stops sshd, logind, the network and the mounts, which a container does not have.

use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::rolling::{boots, each_rebooted_once, roll};
use crate::task::seconds;
use crate::testbed::bed::{Bed, NODES, Node, Unit};

/// An operator without root's rights, whose primary group may use the control socket.
const OPERATOR: &str = "ada";

/// A reboot waits while another node is down, and continues when that node is back.
pub fn reboot_held(bed: &Bed<'_>) -> Result<String> {
    let (vm, missing) = (bed.node(NODES), bed.node(1));
    let (boot, shown) = hold_reboot(vm, missing)?;
    let begun = Instant::now();
    missing.systemctl("start")?;
    let went = vm.rebooted(boot)? - begun;
    came_back(vm)?;
    Ok(format!("console: {shown}; rebooted {} after the start of {missing}", seconds(went)))
}

/// The operator logs in while a reboot waits, and ends the wait.
pub fn stop_now(bed: &Bed<'_>) -> Result<String> {
    let (vm, missing) = (bed.node(NODES), bed.node(1));
    let (boot, _) = hold_reboot(vm, missing)?;
    let begun = Instant::now();
    // The login may end with the machine, before the command does.
    let said = vm.run(bed.left(), &["kafka-node", "stop", "--now"])?.summary();
    let went = vm.rebooted(boot).with_context(|| format!("stop --now said: {said}"))? - begun;
    missing.systemctl("start")?;
    came_back(vm)?;
    Ok(format!("rebooted {} after stop --now", seconds(went)))
}

/// `kafka-node roll reboot`: the emulated node and both containers boot once.
pub fn roll_reboot(bed: &Bed<'_>) -> Result<String> {
    let before = boots(bed)?;
    let begun = Instant::now();
    roll(bed, "reboot")?;
    let took = begun.elapsed();
    each_rebooted_once(bed, &before)?;
    came_back(bed.node(NODES)).map(|()| seconds(took))
}

/// The power button stops Kafka cleanly, and switches the machine off.
pub fn power_button(bed: &Bed<'_>) -> Result<String> {
    let vm = bed.node(NODES);
    let begun = Instant::now();
    vm.press_power_button()?;
    bed.wait(&format!("{vm} to be off"), || {
        ensure!(!vm.is_on(), vm.diagnostics());
        Ok(())
    })?;
    let took = begun.elapsed();
    ensure!(vm.console()?.contains("reboot: Power down"), "{vm} has not powered off:\n{}", vm.diagnostics());
    vm.on()?;
    came_back(vm)?;
    Ok(format!("off after {}", seconds(took)))
}

/// Stops `missing`, and begins a reboot of `vm`. Checks that it waits, and that the console and new logins tell why.
/// Returns the boot that will end, and the line on the console.
fn hold_reboot(vm: Node<'_>, missing: Node<'_>) -> Result<(u32, String)> {
    let (bed, name) = (vm.bed, missing.to_string());
    vm.shell(&format!("id {OPERATOR} || useradd --create-home --gid kafka {OPERATOR}"))?;
    let jvms = vm.all_jvms()?;
    missing.safe_to_stop()?;
    missing.systemctl("stop")?;
    let boot = vm.begin_reboot()?;
    let shown = bed.wait(&format!("the console to name {missing}"), || {
        let console = vm.console()?;
        console.lines().find(|line| line.contains(&name)).map(str::to_owned).with_context(|| vm.diagnostics())
    })?;
    // Until then, a login could succeed only because systemd has not come to sshd yet.
    bed.wait("the shutdown to wait only for kafka-node", || {
        let running = vm.shell(r#"systemctl list-jobs --no-legend | awk '$4 == "running" { print $2 }'"#)?;
        ensure!(running == "kafka-node.service", "the running jobs are {running:?}");
        Ok(())
    })?;
    let waits = |unit: &Unit| unit.active == "deactivating" && unit.status.contains(&name);
    vm.await_unit("a STATUS that names the node its reboot waits for", waits)?;
    for user in ["root", OPERATOR] {
        let begun = Instant::now();
        let why = vm.run_as(user, bed.left(), &["kafka-node", "why"])?;
        ensure!(why.out.contains(&name), "a new login of {user} does not learn of {missing}: {}", why.summary());
        bed.task.print(format!("{user}@{vm}$ kafka-node why ({})\n{}", seconds(begun.elapsed()), why.out));
    }
    vm.same_jvms(&jvms)?;
    Ok((boot, shown))
}

/// Waits until the cluster is in sync, and checks the shutdown of the boot before.
fn came_back(vm: Node<'_>) -> Result<()> {
    // The containers come first, because each question to the emulated node slows its start.
    vm.bed.in_sync()?;
    vm.clean_end()?;
    let journal = vm.shell("journalctl --boot -1 --output cat _PID=1")?;
    ["data.mount", "data2.mount"].iter().try_for_each(|mount| unmounted_after_stop(&journal, mount))
}

/// Fails unless systemd's messages show that it left this mount alone until kafka-node had stopped.
fn unmounted_after_stop(journal: &str, mount: &str) -> Result<()> {
    let (before, after) = journal.rsplit_once("Stopped kafka-node.service").context("kafka-node has not stopped")?;
    let is_early = before.contains(&format!("Unmounting {mount}"));
    ensure!(!is_early, "systemd began to unmount {mount} while kafka-node ran:\n{journal}");
    ensure!(after.contains(&format!("Unmounted {mount}")), "systemd has not unmounted {mount}:\n{after}");
    Ok(())
}
