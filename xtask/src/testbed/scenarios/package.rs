//! The package of either family: the README's installation, an upgrade and the removal.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::unit::CONFIGURATION;
use crate::files;
use crate::load::IDEMPOTENT;
use crate::package::Family;
use crate::task::{name, seconds};
use crate::testbed::bed::{Bed, Kafka, Node};
use crate::testbed::{self, install};

/// The longest allowed gap between two acknowledged writes in seconds while no broker restarts. It is generous, because
/// the machine may compile at the same time.
const LONGEST_GAP: f64 = 5.0;
/// The data that must not change, compared byte by byte: ids, and the records of clients. The other files change
/// normally: a stop writes offsets, snapshots and Kafka's internal topics, and the broker finishes earlier deletions.
const KEPT: &str = "cd /data && find . \\( -name meta.properties -o -name myid -o -path './kafka/*/*.log' \\) \
                    ! -path '*-delete/*' ! -path '*/kafka-node-verify-*' ! -path '*/__*' -exec sha256sum {} + | sort -k 2";
/// Serves the archive `$1` of the release `$0` inside a node, as its only mirror.
const MIRROR: &str = r#"mkdir -p /etc/kafka-node/conf.d "/srv/$0"
echo 'kafka.mirrors = ["http://127.0.0.1:8000"]' >/etc/kafka-node/conf.d/mirror.toml
ln -s "$1" "/srv/$0/"
sha512sum "$1" >"/srv/$0/${1##*/}.sha512"
systemd-run python3 -m http.server --bind 127.0.0.1 --directory /srv 8000
curl --silent --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1:8000/"#;

/// Follows the README on empty nodes that are set up like an Ubuntu server: the own name has the address 127.0.1.1,
/// and ufw is active.
pub fn readme(bed: &Bed<'_>) -> Result<String> {
    let page = files::read(bed.task.root.join("README.md"))?;
    let line = |start: &str| {
        let found = page.lines().find(|line| line.starts_with(start));
        found.with_context(|| format!("the README has no command {start}"))
    };
    let init = line("kafka-node init ")?;
    let (package, setup) = (line("apt install ")?, line("kafka-node setup ")?);
    let (start, verify) = (line("systemctl enable ")?, line("kafka-node verify")?);
    testbed::recreate(bed)?;
    install::share(bed)?;
    let archive = install::share_file(bed, &install::tarball(bed.task, Kafka::Four)?)?;
    // On a terminal, on which the operator confirms each question.
    let typed = |node: Node<'_>, line: &str| {
        let terminal = "cd /mnt/share && echo y | script --quiet --return --command \"$0\" /dev/null";
        node.command(&["sh", "-c", terminal, line]).map(|_| ())
    };
    bed.on_all_nodes(|node| {
        node.shell(&format!(
            "sed -i 's/^{} /127.0.1.1 /' /etc/hosts && ufw logging off && ufw --force enable",
            node.address()
        ))?;
        // Without a package: what `cargo install --root /usr/local` leaves.
        typed(node, if bed.family().is_some() { package } else { "install kafka-node /usr/local/bin/" })
    })?;
    typed(bed.node(1), init)?;
    // The nodes have no ssh for the copy.
    files::write(bed.share().join("kafka-node.toml"), bed.node(1).command(&["cat", CONFIGURATION])?)?;
    bed.on_all_nodes(|node| {
        node.command(&["sh", "-ec", MIRROR, &name(&Kafka::Four), &archive])?;
        node.shell(&format!("cat /mnt/share/kafka-node.toml >{CONFIGURATION}"))?;
        let found = node.shell("kafka-node check 2>&1 || true")?;
        let knows = found.contains("own-name-loopback") && found.contains("firewall-closed");
        ensure!(knows, "check does not report the address and the firewall:\n{found}");
        Ok(())
    })?;
    let mut times = Vec::new();
    for command in [setup, start] {
        let begun = Instant::now();
        bed.on_all_nodes(|node| typed(node, command))?;
        times.push(seconds(begun.elapsed()));
    }
    typed(bed.node(1), verify)?;
    // From outside the nodes, only the broker is reachable.
    for (port, expected) in [("9092", true), ("9093", false)] {
        let connect = format!("exec 3<>/dev/tcp/{}/{port}", bed.node(1).address());
        let mut client = std::process::Command::new("ip");
        client.args(["netns", "exec", &bed.switch(), "timeout", "2", "bash", "-c", &connect]);
        let is_open = crate::process::capture(&mut client)?.status.success();
        ensure!(is_open == expected, "port {port} is open to clients: {is_open}");
    }
    // The other scenarios need small heaps.
    testbed::recreate(bed)?;
    Ok(format!("setup {}", times.join(", enable --now ")))
}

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
