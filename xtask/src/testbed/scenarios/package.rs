//! The package of either family: an upgrade and the removal.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::unit::CONFIGURATION;
use crate::files;
use crate::load::IDEMPOTENT;
use crate::package::Family;
use crate::task::seconds;
use crate::testbed::bed::{Bed, Node};
use crate::testbed::install;

/// The longest allowed gap between two acknowledged writes in seconds while no broker restarts. It is generous, because
/// the machine may compile at the same time.
const LONGEST_GAP: f64 = 5.0;
/// The data that must not change, compared byte by byte: ids, and the records of clients. The other files change
/// normally: a stop writes offsets, snapshots and Kafka's internal topics, and the broker finishes earlier deletions.
const KEPT: &str = "cd /data && find . \\( -name meta.properties -o -name myid -o -path './kafka/*/*.log' \\) \
                    ! -path '*-delete/*' ! -path '*/kafka-node-verify-*' ! -path '*/__*' -exec sha256sum {} + | sort -k 2";

/// The second release of the package, with the binary that the first node runs.
pub(super) fn next_release(bed: &Bed<'_>, family: Family) -> Result<PathBuf> {
    let binary = bed.dir.join("kafka-node");
    files::copy(format!("/proc/{}/root/usr/bin/kafka-node", bed.node(1).leader()?), &binary)?;
    install::package(bed.task, family, Some(binary), 2)
}

/// Runs `upgrade`, after which the supervisors must run the new program with their old pids, and the same JVMs.
pub(super) fn in_place(bed: &Bed<'_>, upgrade: impl FnOnce() -> Result<()>) -> Result<()> {
    let program = |node: Node<'_>, pid| node.shell(&format!("stat -L -c %i /proc/{pid}/exe"));
    let state = |node: Node<'_>| {
        let pid = node.unit()?.main_pid;
        Ok((pid, program(node, pid)?, node.all_jvms()?))
    };
    let before = bed.nodes().map(state).collect::<Result<Vec<_>>>()?;
    upgrade()?;
    bed.nodes().zip(before).try_for_each(|(node, (pid, old, jvms))| {
        node.ready()?;
        let (after, path) = (node.unit()?, node.shell(&format!("readlink /proc/{pid}/exe"))?);
        let in_place = after.main_pid == pid && path == "/usr/bin/kafka-node" && program(node, pid)? != old;
        ensure!(in_place, "{node}: the supervisor {pid} runs {path}, and the unit is {after:?}");
        node.same_jvms(&jvms)
    })
}

/// Upgrades the package to its second release under load, node after node.
pub fn upgrade(bed: &Bed<'_>) -> Result<String> {
    let family = bed.family().context("the bed has no package")?;
    let path = install::share_file(bed, &next_release(bed, family)?)?;
    let command = match family {
        Family::Rpm => ["rpm", "-U", "--nodeps", "--force-debian", &path],
        Family::Deb => ["apt-get", "install", "--yes", "--quiet", &path],
    };
    let mut load = bed.clients(IDEMPOTENT)?;
    let begun = Instant::now();
    let done = in_place(bed, || {
        bed.nodes().try_for_each(|node| node.command(&command).and_then(|_| load.await_more(100, bed.left())))
    });
    let time = seconds(begun.elapsed());
    let gap = bed.finish_load(load, done)?.writes.0;
    ensure!(gap <= LONGEST_GAP, "no broker restarted, but writes waited for {gap:.1} s");
    bed.node(3).verified()?;
    Ok(format!("three nodes in {time}, no record failed, longest pause {gap:.2} s"))
}

/// Removes the package from all nodes at the same time; a .deb is purged. The data must not change. (Removing it node
/// by node works too, but then the second node's ZooKeeper keeps running for the third node's broker for the whole stop
/// timeout, as it should.)
pub fn remove(bed: &Bed<'_>) -> Result<String> {
    let (command, saved) = match bed.family().context("the bed has no package")? {
        Family::Rpm => (["rpm", "-e", "--nodeps", "kafka-node"], format!("{CONFIGURATION}.rpmsave")),
        Family::Deb => (["apt-get", "purge", "--yes", "kafka-node"], "/var/backups/kafka-node.toml".to_owned()),
    };
    let begun = Instant::now();
    bed.on_all_nodes(|node| {
        let before = node.shell(KEPT)?;
        let config = node.shell(&format!("sha256sum <{CONFIGURATION}"))?;
        node.command(&command)?;
        node.nothing_left()?;
        node.shell("test -e /data/kafka/.kafka_cleanshutdown && test ! -e /usr/bin/kafka-node && id kafka")?;
        node.shell(
            "test -d /var/lib/kafka-node && test ! -L /etc/systemd/system/multi-user.target.wants/kafka-node.service",
        )?;
        let after = node.shell(KEPT)?;
        ensure!(before == after, "the data changed from {before} to {after}");
        ensure!(node.shell(&format!("sha256sum <{saved}"))? == config, "the configuration was not kept");
        Ok(())
    })?;
    let time = seconds(begun.elapsed());
    // Installs the same package again; the nodes must start with the old data.
    bed.cluster()?;
    bed.node(1).verified()?;
    Ok(format!("three nodes in {time}, installed again and ready with the same data"))
}
