//! The scenario of the step `bed`: one node under systemd, with the package, its socket and its root unit.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::apply::MOUNT;
use super::unit::{CONFIGURATION, kill_and_stop};
use crate::task::seconds;
use crate::testbed::bed::{Bed, Node};
use crate::testbed::install;

const NEW_DIRECTORY: &str = "/data2/kafka";
const APPLY: [&str; 3] = ["kafka-node", "apply", "--yes"];

/// Installs and starts the node, gives it a second log directory, kills its supervisor, and stops it.
pub fn one_node(bed: &Bed<'_>) -> Result<String> {
    let node = bed.node(1);
    let installed = install::all_nodes(bed)?;
    node.shell("kafka-node status")?;
    let applied = add_log_directory(node)?;
    // The restart after the kill must start the unit of the directories again.
    node.shell("rm -r /var/cache/kafka-node")?;
    let stopped = kill_and_stop(node)?;
    let owner = node.shell("stat -c %U:%G /var/cache/kafka-node")?;
    ensure!(owner == "kafka:kafka", "the cache belongs to {owner}");
    node.shell(&format!("test -e {NEW_DIRECTORY}/.kafka_cleanshutdown"))?;
    Ok(format!("{installed}, {applied}, {stopped}"))
}

/// The new directory is on a disk that belongs to root, so the supervisor cannot create it.
fn add_log_directory(node: Node<'_>) -> Result<String> {
    // Nothing has enabled the socket: the service must have pulled it in.
    node.shell("systemctl is-active kafka-node-setup.socket")?;
    let before = node.status()?;
    node.command(&["sh", "-ec", MOUNT])?;
    node.shell(&format!(r#"sed -i '/^\[kafka\]$/a log_dirs = ["/data/kafka", "{NEW_DIRECTORY}"]' {CONFIGURATION}"#))?;
    needs_the_socket(node)?;

    let begun = Instant::now();
    node.bed.task.print(format!("$ {}\n{}", APPLY.join(" "), node.command(&APPLY)?));
    let took = begun.elapsed();

    node.bed.wait("the root unit to log the new directory", || {
        let logged = node.shell("journalctl --no-pager -o cat -u 'kafka-node-setup@*'")?;
        ensure!(logged.contains(NEW_DIRECTORY), logged);
        Ok(())
    })?;
    let owner = node.shell(&format!("stat -c %U {NEW_DIRECTORY}"))?;
    ensure!(owner == "kafka", "{NEW_DIRECTORY} belongs to {owner}");
    let id = if node.bed.settings.is_kraft() { "node.id" } else { "broker.id" };
    // The broker writes the first file and locks the second in each directory that it uses.
    node.shell(&format!("cd {NEW_DIRECTORY} && grep -x {id}=1 meta.properties && test -e .lock"))?;
    ensure!(node.metadata()?.brokers == [1], "the broker is not registered");
    let after = node.status()?;
    ensure!(after.pid("kafka") != before.pid("kafka"), "apply has not restarted the broker");
    ensure!(after.pid("zookeeper") == before.pid("zookeeper"), "apply has restarted ZooKeeper");
    Ok(format!("apply {}", seconds(took)))
}

/// The command itself runs as root. Its refusal without the socket shows that only the root unit creates the directory.
fn needs_the_socket(node: Node<'_>) -> Result<()> {
    node.shell("systemctl stop kafka-node-setup.socket")?;
    let refusal = node.run_refused(&APPLY)?;
    ensure!(refusal.contains("kafka-node setup"), "apply refuses for another reason than the socket: {refusal}");
    node.shell(&format!("test ! -e {NEW_DIRECTORY} && systemctl start kafka-node-setup.socket")).map(drop)
}
