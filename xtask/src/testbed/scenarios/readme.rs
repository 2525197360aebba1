//! The README on empty nodes that are set up like an Ubuntu server: the own name has the address 127.0.1.1, and ufw is
//! active. Then the cluster gets a fourth node and a later Kafka, without a command on the second and third node.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::release::{linked, runs};
use super::unit::CONFIGURATION;
use crate::task::{name, seconds};
use crate::testbed::bed::{Bed, Kafka, NODES, Node};
use crate::testbed::{self, install, network};
use crate::{files, process};

const FOURTH: &str = "\n[[node]]\nname = \"kafkanode4\"\nid = 4\nroles = [\"kafka\"]\n";
/// Four nodes share the machine, and in a migration each has three JVMs.
const SMALL: &str = r#"for jvm in kafka:384 zookeeper:128 controller:128; do
  printf '[%s]\nheap = "%sm"\njvm_options = ["-XX:TieredStopAtLevel=1"]\n' ${jvm%:*} ${jvm#*:}
done >/etc/kafka-node/conf.d/small.toml
printf '[reboot]\nsettle = "5s"\n' >>/etc/kafka-node/conf.d/small.toml"#;

/// A new cluster with KRaft.
pub fn kraft(bed: &Bed<'_>) -> Result<String> {
    let readme = Readme::of(bed, false)?;
    let notes = [readme.install()?, readme.add_node()?];
    // The other scenarios need small heaps.
    testbed::recreate(bed).map(|()| notes.join("; "))
}

/// A new cluster with ZooKeeper, which then migrates to Kafka 4.
pub fn zookeeper(bed: &Bed<'_>) -> Result<String> {
    let readme = Readme::of(bed, true)?;
    let notes = [readme.install()?, readme.add_node()?, readme.upgrade()?];
    testbed::recreate(bed).map(|()| notes.join("; "))
}

struct Readme<'a> {
    bed: &'a Bed<'a>,
    text: String,
    has_zookeeper: bool,
}

impl<'a> Readme<'a> {
    fn of(bed: &'a Bed<'a>, has_zookeeper: bool) -> Result<Readme<'a>> {
        Ok(Readme { bed, text: files::read(bed.task.root.join("README.md"))?, has_zookeeper })
    }

    /// The first command that begins like this, with the README's changes for ZooKeeper.
    fn line(&self, start: &str) -> Result<String> {
        let found = self.text.lines().find(|line| line.starts_with(start));
        let mut line = found.with_context(|| format!("the README has no command {start}"))?.to_owned();
        for (old, new) in [("init", "init --zookeeper"), ("setup --kafka 4.4.0", "setup --kafka 3.9.1")] {
            ensure!(self.text.contains(&format!("`{new}`")), "the README lacks {new}");
            line = if self.has_zookeeper { line.replacen(old, new, 1) } else { line };
        }
        Ok(line)
    }

    fn install(&self) -> Result<String> {
        let bed = self.bed;
        testbed::recreate(bed)?;
        install::share(bed)?;
        install::share_mirror(bed, &[Kafka::Three, Kafka::Four])?;
        bed.on_all_nodes(|node| self.install_program(node))?;
        typed(bed.node(1), &self.line("kafka-node init ")?)?;
        // The nodes have no ssh for the copy.
        files::write(bed.share().join("kafka-node.toml"), bed.node(1).command(&["cat", CONFIGURATION])?)?;
        bed.on_all_nodes(|node| {
            self.configure(node)?;
            let found = node.shell("kafka-node check 2>&1 || true")?;
            let knows = found.contains("own-name-loopback") && found.contains("firewall-closed");
            ensure!(knows, "check does not report the address and the firewall:\n{found}");
            Ok(())
        })?;
        let mut times = Vec::new();
        for command in [self.line("kafka-node setup ")?, self.line("systemctl enable ")?] {
            let begun = Instant::now();
            bed.on_all_nodes(|node| typed(node, &command).map(drop))?;
            times.push(seconds(begun.elapsed()));
        }
        typed(bed.node(1), &self.line("kafka-node verify")?)?;
        self.only_the_broker_is_open()?;
        Ok(format!("setup {}", times.join(", enable --now ")))
    }

    fn install_program(&self, node: Node<'_>) -> Result<()> {
        let address = node.address();
        node.shell(&format!("sed -i 's/^{address} /127.0.1.1 /' /etc/hosts && ufw logging off && ufw --force enable"))?;
        // Without a package: what `cargo install --root /usr/local` leaves.
        let by_hand = || Ok("install kafka-node /usr/local/bin/".to_owned());
        typed(node, &self.bed.family().map_or_else(by_hand, |_| self.line("apt install "))?).map(drop)
    }

    fn configure(&self, node: Node<'_>) -> Result<()> {
        install::use_mirror(node)?;
        if self.has_zookeeper {
            node.command(&["sh", "-ec", SMALL])?;
        }
        copy_configuration(node)
    }

    fn add_node(&self) -> Result<String> {
        let (wide, first, shared) = (self.bed.with_nodes(NODES + 1), self.bed.node(1), self.bed.share());
        let (new, file) = (wide.node(NODES + 1), shared.join("kafka-node.toml"));
        files::write(&file, files::read(&file)? + FOURTH)?;
        self.bed.on_all_nodes(copy_configuration)?;
        network::create(&wide)?;
        new.make_disk()?;
        new.on()?;
        self.install_program(new)?;
        self.configure(new)?;
        typed(new, &self.line("kafka-node setup ")?)?;
        typed(new, &self.line("systemctl enable --now --no-block ")?)?;

        let rules = || self.bed.node(2).command(&["ufw", "status"]);
        let (before, listed) = (rules()?, typed(first, "kafka-node apply --dry-run; test $? = 75")?);
        typed(first, "kafka-node apply </dev/null; test $? = 2")?;
        ensure!(listed.contains("to the nodes in ufw on kafkanode1, kafkanode2, kafkanode3"), listed);
        ensure!(rules()? == before, "the firewall has changed without an agreement");
        let begun = Instant::now();
        typed(first, &self.line("kafka-node apply ")?)?;
        let time = seconds(begun.elapsed());
        ensure!(rules()?.contains(&new.address().to_string()), "the firewall does not admit {new}");
        wide.in_sync()?;
        new.verified()?;
        let again = typed(first, "kafka-node apply")?;
        ensure!(again.contains("nothing to do"), again);
        self.only_the_broker_is_open().map(|()| format!("a fourth node {time}"))
    }

    fn upgrade(&self) -> Result<String> {
        let (wide, begun, to) = (self.bed.with_nodes(NODES + 1), Instant::now(), name(&Kafka::Four));
        let line = self.line("kafka-node upgrade ")?.replacen(&to, &format!("{to} --soak 0 --through"), 1);
        let said = typed(wide.node(1), &line)?;
        let time = seconds(begun.elapsed());
        ensure!(said.contains("the upgrade is done") && !said.contains("as root: kafka-node setup"), said);
        runs(&wide, &to)?;
        linked(&wide, &to)?;
        let again = typed(wide.node(1), "kafka-node apply")?;
        ensure!(again.contains("nothing to do"), again);
        self.only_the_broker_is_open().map(|()| format!("to Kafka {to} {time}"))
    }

    /// Connects from outside the nodes.
    fn only_the_broker_is_open(&self) -> Result<()> {
        for (port, expected) in [("9092", true), ("9093", false), ("2181", false)] {
            let connect = format!("exec 3<>/dev/tcp/{}/{port}", self.bed.node(1).address());
            let mut client = Command::new("ip");
            client.args(["netns", "exec", &self.bed.switch(), "timeout", "2", "bash", "-c", &connect]);
            let is_open = process::capture(&mut client)?.status.success();
            ensure!(is_open == expected, "port {port} is open to clients: {is_open}");
        }
        Ok(())
    }
}

fn copy_configuration(node: Node<'_>) -> Result<()> {
    node.shell(&format!("cat /mnt/share/kafka-node.toml >{CONFIGURATION}")).map(drop)
}

/// Runs a command on a terminal, on which the operator confirms two questions. Returns what the terminal has shown.
fn typed(node: Node<'_>, line: &str) -> Result<String> {
    let terminal = r#"cd /mnt/share && printf 'y\ny\n' | TERM=dumb script --quiet --return --command "$0" /dev/null"#;
    let said = node.run(node.bed.left(), &["sh", "-c", terminal, line])?;
    if !said.status.success() || ["apply", "upgrade"].iter().any(|command| line.contains(command)) {
        node.bed.task.print(format!("{node}# {line}\n{}{}", said.out, said.err));
    }
    ensure!(said.status.success(), "{line} exited on {node} ({})", said.status);
    Ok(said.out)
}
