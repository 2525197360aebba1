//! The README on empty nodes that are set up like an Ubuntu server: the own name has the address 127.0.1.1, and ufw is
//! active. An application writes and reads, and a stranger cannot. Then the cluster gets a fourth node and a later Kafka,
//! without a command on the second and third node.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::release::{linked, runs};
use super::unit::CONFIGURATION;
use crate::fetch::{self, KCAT};
use crate::task::{name, seconds};
use crate::testbed::bed::{Bed, Kafka, NODES, Node};
use crate::testbed::{self, install, network};
use crate::{conda, files, process};

/// The nodes have no ssh. This function keeps the host, the command and the input, for [`Readme::copy`].
const SSH: &str = r#"ssh() { echo "$1" >/root/ssh.host; echo "$2" >/root/ssh.command; cat >/root/ssh.input; }"#;
/// Debian 12 has librdkafka 2.0, whose SCRAM login Kafka 4 refuses. The other packages are libraries of that build.
const LIBRDKAFKA: [&str; 3] = ["librdkafka=2.8.0", "cyrus-sasl=2.1.27", "openssl=3.4.1"];
const FOURTH: &str = "\n[[node]]\nname = \"kafkanode4\"\nid = 4\nroles = [\"kafka\"]\n";
/// Four nodes share the machine, and in a migration each has three JVMs.
const SMALL: &str = r#"for jvm in kafka:384 zookeeper:128 controller:128; do
  printf '[%s]\nheap = "%sm"\njvm_options = ["-XX:TieredStopAtLevel=1"]\n' ${jvm%:*} ${jvm#*:}
done >/etc/kafka-node/conf.d/small.toml
printf '[reboot]\nsettle = "5s"\n' >>/etc/kafka-node/conf.d/small.toml"#;

/// A new cluster with KRaft.
pub fn kraft(bed: &Bed<'_>) -> Result<String> {
    let readme = Readme::of(bed, false)?;
    let notes = [readme.install()?, readme.application()?, readme.add_node()?];
    // The other scenarios need small heaps.
    testbed::recreate(bed).map(|()| notes.join("; "))
}

/// A new cluster with ZooKeeper, which then migrates to Kafka 4.
pub fn zookeeper(bed: &Bed<'_>) -> Result<String> {
    let readme = Readme::of(bed, true)?;
    let notes = [readme.install()?, readme.application()?, readme.add_node()?, readme.upgrade()?];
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
        let said = typed(bed.node(1), &self.line("kafka-node init ")?)?;
        let copies = Vec::from_iter(said.lines().filter(|line| line.contains("| ssh ")));
        ensure!(copies.len() == usize::from(NODES - 1), "not one copy command for each other node:\n{said}");
        copies.iter().try_for_each(|line| self.copy(line.trim()))?;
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
        // An operator may repeat a command for an edit; the service must still read its files afterwards.
        self.copy(copies[0].trim())?;
        bed.nodes().skip(1).try_for_each(has_only_its_own_secrets)?;
        self.only_the_broker_is_open()?;
        Ok(format!("setup {}", times.join(", enable --now ")))
    }

    /// Types a copy command on the first node, and gives its second half to the node that it names.
    fn copy(&self, line: &str) -> Result<()> {
        let first = self.bed.node(1);
        first.command(&["bash", "-eo", "pipefail", "-c", &format!("{SSH}\n{line}")])?;
        let (host, command) = (first.shell("cat /root/ssh.host")?, first.shell("cat /root/ssh.command")?);
        files::copy(format!("/proc/{}/root/root/ssh.input", first.leader()?), self.bed.share().join("ssh.input"))?;
        let wide = self.bed.with_nodes(NODES + 1);
        let node = wide.named(host.trim().trim_start_matches("root@"))?;
        node.shell(&format!("({command}) </mnt/share/ssh.input")).map(drop)
    }

    /// The README's application on the first node. Then the same from outside with only its file for librdkafka, and as
    /// a stranger.
    fn application(&self) -> Result<String> {
        self.share_librdkafka()?;
        let (first, begun) = (self.bed.node(1), Instant::now());
        typed(first, &self.line("kafka-node cert client ")?)?;
        let time = seconds(begun.elapsed());
        let lines = [self.line("app=")?, self.line("echo hello ")?, self.line("kcat ")?];
        let said = typed(first, &format!("export LD_LIBRARY_PATH=/mnt/share/librdkafka\n{}", lines.join("\n")))?;
        ensure!(said.lines().any(|line| line.trim() == "hello"), "kcat has not read the record:\n{said}");

        typed(first, "kafka-node cert client stranger")?;
        let [app, stranger] = ["app", "stranger"].map(|user| -> Result<BTreeMap<String, String>> {
            Ok(serde_json::from_str(&first.shell(&format!("cat /etc/kafka-node/certs/_clients/{user}.json"))?)?)
        });
        let (app, stranger) = (app?, stranger?);
        let (write, read) = ("-P -t orders -Xmessage.timeout.ms=5000", "-C -t orders -e -m 5");
        let written = self.kcat(&app, "-P -t orders")?;
        ensure!(written.status.success(), "app cannot write from outside: {}", written.summary());

        let with = |key: &str, value: &str| {
            let mut settings = app.clone();
            settings.insert(key.to_owned(), value.to_owned());
            settings
        };
        let strangers = [
            (stranger, "Topic authorization failed"),
            (with("sasl.password", "guessed"), "Authentication failed"),
            (with("security.protocol", "SSL"), "Disconnected"),
            (with("security.protocol", "PLAINTEXT"), "ERROR"),
        ];
        for (settings, refusal) in &strangers {
            for words in [write, read] {
                let said = self.kcat(settings, words)?;
                let is_refused = !said.status.success() && said.out.is_empty() && said.err.contains(refusal);
                ensure!(is_refused, "kcat {words} has not failed with \"{refusal}\": {}{}", said.out, said.err);
            }
        }
        let records = self.kcat(&app, "-C -t orders -e -q")?;
        ensure!(records.out.trim() == "hello\noutside", "the topic has other records: {}{}", records.out, records.err);
        Ok(format!("cert client {time}, kcat writes and reads, {} strangers cannot", strangers.len()))
    }

    fn share_librdkafka(&self) -> Result<()> {
        let (task, shared) = (self.bed.task, self.bed.share().join("librdkafka"));
        fetch::programs(task, &[KCAT], "it is the application")?;
        let place = task.cache.join(LIBRDKAFKA[0].replace('=', "-"));
        let by_hand = format!("put its libraries into {}/lib", place.display());
        conda::install(task, "librdkafka", &LIBRDKAFKA.map(str::to_owned), &place, &by_hand)?;
        files::remove(&shared)?;
        process::output(Command::new("cp").arg("--archive").arg(place.join("lib")).arg(shared)).map(drop)
    }

    /// Runs this machine's kcat outside the nodes, with their names, and with one line on stdin.
    fn kcat(&self, settings: &BTreeMap<String, String>, words: &str) -> Result<process::CommandOutput> {
        let hosts = self.bed.dir.join("kcat.hosts");
        files::write(&hosts, String::from_iter(self.bed.nodes().map(|node| format!("{} {node}\n", node.address()))))?;
        // ip(8) gives the command a mount namespace of its own.
        let script = r#"mount --bind "$0" /etc/hosts && echo outside | timeout 60 env "$@""#;
        let mut client = Command::new("ip");
        client.args(["netns", "exec", &self.bed.switch(), "sh", "-c", script]).arg(&hosts);
        client.arg(format!("LD_LIBRARY_PATH={}", self.bed.share().join("librdkafka").display())).arg("kcat");
        client.args(settings.iter().map(|(key, value)| format!("-X{key}={value}")));
        process::capture(client.args(words.split(' ')))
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
        Ok(())
    }

    fn add_node(&self) -> Result<String> {
        let (wide, first, shared) = (self.bed.with_nodes(NODES + 1), self.bed.node(1), self.bed.share());
        let (new, file) = (wide.node(NODES + 1), shared.join("kafka-node.toml"));
        files::write(&file, first.command(&["cat", CONFIGURATION])? + "\n" + FOURTH)?;
        self.bed.on_all_nodes(copy_configuration)?;
        network::create(&wide)?;
        new.make_disk()?;
        new.on()?;
        self.install_program(new)?;
        self.configure(new)?;
        typed(first, &self.line("kafka-node cert create ")?)?;
        let guide = files::read(self.bed.task.root.join("docs/guides/nodes-and-disks.md"))?.replace("|\n", "| ");
        let copy = guide.lines().map(str::trim).find(|line| line.starts_with("tar -C /etc/kafka-node "));
        self.copy(copy.context("the guide has no command that copies the files of a new node")?)?;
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
        for (port, expected) in [("9094", true), ("9092", false), ("9093", false), ("9095", false), ("2181", false)] {
            let connect = format!("exec 3<>/dev/tcp/{}/{port}", self.bed.node(1).address());
            let mut client = Command::new("ip");
            client.args(["netns", "exec", &self.bed.switch(), "timeout", "2", "bash", "-c", &connect]);
            let is_open = process::capture(&mut client)?.status.success();
            ensure!(is_open == expected, "port {port} is open to clients: {is_open}");
        }
        Ok(())
    }
}

/// The service can read its files, and no other user can. Only root can read the CA.
fn has_only_its_own_secrets(node: Node<'_>) -> Result<()> {
    let files = format!("kafka-node.toml cluster.key certs/{node}/* certs/authority certs/admin.properties");
    let found = node.shell(&format!("cd /etc/kafka-node; ls -d certs/kafkanode*; stat -c '%U:%G %a' {files}"))?;
    let of_service = ["root:kafka 640\n".repeat(2), "kafka:kafka 600\n".repeat(5)].concat();
    let expected = format!("certs/{node}\n{of_service}root:root 700\nroot:root 600");
    ensure!(found.trim() == expected.trim(), "{node} has other files or modes:\n{found}");
    Ok(())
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
