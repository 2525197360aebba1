//! Clusters that run without kafka-node move to it under load, node by node, and back again. Each scenario has another
//! typical layout of such a cluster.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::rolling;
use crate::bench::stock::{self, Stock};
use crate::fetch;
use crate::files;
use crate::load::{Load, PLAIN};
use crate::task::{KAFKA_3, name, seconds};
use crate::testbed::bed::{Bed, Node};
use crate::testbed::{self, install, network};

const CONFIGURATION: &str = "/etc/kafka-node/kafka-node.toml";
/// The home directory of Kafka in a node, for the release from Kafka's tarball.
const HOME: &str = "/opt/kafka";
/// Marks a node without systemd units: a script starts its services in the background.
const BY_HAND: &str = "broker";

/// The layout of a cluster that runs without kafka-node.
struct ClusterLayout {
    /// A Kafka release that is installed where a vendor's package puts its jars. `None` for the release of the bed.
    vendor: Option<&'static str>,
    /// The text before `kafka` and `zookeeper` in the names of the units.
    prefix: &'static str,
    /// The directories of start scripts, settings and data. Each service has its own data directory below the last one.
    bin: &'static str,
    config: &'static str,
    data: &'static str,
    /// The user of the services on each node.
    users: [&'static str; 3],
    quorum: Quorum,
    /// The chroot in ZooKeeper.
    chroot: &'static str,
    /// The id of the first broker; the others follow.
    first: u8,
    /// The port for clients.
    port: u16,
    /// More properties of the broker. `NODE` is replaced by the name of the node.
    properties: &'static str,
}

/// Where the quorum runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Quorum {
    /// Each node has a ZooKeeper server.
    Beside,
    /// ZooKeeper runs on other machines.
    Apart,
    /// Each broker's JVM is also a controller. The bed's settings say whether the quorum is dynamic.
    Combined,
}

/// Kafka's tarball, with broker ids from 0, a chroot and named listeners. The services run as root, as the user `kafka`
/// that kafka-node also uses, and from a script.
const TARBALL: ClusterLayout = ClusterLayout {
    vendor: None,
    prefix: "",
    bin: "/opt/kafka/bin",
    config: "/opt/kafka/config",
    data: "/data",
    users: ["root", "kafka", BY_HAND],
    quorum: Quorum::Beside,
    chroot: "/kafka",
    first: 0,
    port: 9094,
    properties: "listeners=INTERNAL://NODE:9092,EXTERNAL://:9094\nadvertised.listeners=INTERNAL://NODE:9092,EXTERNAL://NODE:9094\n\
                 listener.security.protocol.map=INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT\ninter.broker.listener.name=INTERNAL\n",
};
/// The layout of Confluent's packages.
const VENDOR: ClusterLayout = ClusterLayout {
    vendor: Some(KAFKA_3),
    prefix: "confluent-",
    bin: "/usr/bin",
    config: "/etc/kafka",
    data: "/var/lib",
    users: ["cp-kafka"; 3],
    quorum: Quorum::Beside,
    chroot: "",
    first: 1,
    port: 9092,
    properties: "confluent.support.metrics.enable=true\nconfluent.support.customer.id=anonymous\n",
};
/// Only brokers; ZooKeeper runs elsewhere.
const APART: ClusterLayout = ClusterLayout {
    quorum: Quorum::Apart,
    users: ["kafka"; 3],
    chroot: "/clusters/main",
    first: 10,
    port: 9092,
    properties: "listeners=PLAINTEXT://NODE:9092\nbroker.rack=NODE\n",
    ..TARBALL
};
/// Kafka's tarball with its stock file for KRaft.
const COMBINED: ClusterLayout = ClusterLayout {
    quorum: Quorum::Combined,
    users: ["kafka"; 3],
    chroot: "",
    first: 1,
    port: 9092,
    properties: "",
    ..TARBALL
};

/// Creates the services on a node that already has the kafka-node package. USER is the user of the services.
const MAKE: &str = "\
set -e
id USER >/dev/null 2>&1 || useradd --system --user-group --no-create-home --shell /usr/sbin/nologin USER
cd /mnt/share/$(hostname)
mkdir -p BIN CONFIG /opt/kafka/logs DATA/zookeeper DATA/kafka DATA/volume
[ ! -f disk.service ] || { install -m 0644 *.service /etc/systemd/system/ && systemctl daemon-reload && systemctl start disk; }
install -m 0644 *.properties CONFIG/
install -m 0755 *.sh BIN/
[ ! -f myid ] || install -m 0644 myid DATA/zookeeper/
[ ! -f format ] || sh format
[ ! -d ../jars ] || { mkdir -p /usr/share/java/kafka && cp ../jars/* /usr/share/java/kafka/; }
chown -R USER: /opt/kafka/logs DATA/zookeeper DATA/kafka
";
/// Starts the services as systemd units, or from a script that exits.
const START: &str = "systemctl enable --now app.service $(ls | grep 'kafka.service\\|zookeeper.service') 2>&1";
const START_BY_HAND: &str = "\
cd CONFIG
for service in zookeeper kafka; do
  setsid setpriv --reuid USER --regid USER --init-groups BIN/$service-start.sh $service.properties >>/opt/kafka/logs/$service.out 2>&1 </dev/null &
done";
/// What a takeover must not change: the old units, scripts and properties, and the ownership of the data.
const KEPT: &str = "\
cat /etc/systemd/system/*zookeeper.service /etc/systemd/system/*kafka.service BIN/*-start.sh CONFIG/*.properties \
    DATA/zookeeper/myid 2>/dev/null | sha256sum
grep -v '^#' DATA/kafka/meta.properties
stat -c '%U:%G %n' DATA/kafka/* DATA/zookeeper/* | cut -d/ -f1 | sort -u
systemctl is-enabled PREFIXzookeeper PREFIXkafka 2>/dev/null || true";
/// Shows which side is enabled at boot, and which side runs the JVMs.
const SIDES: &str = "\
systemctl is-enabled kafka-node; systemctl is-active kafka-node; pgrep -x java | xargs -I{} readlink /proc/{}/cwd | grep -vc /var/lib/kafka-node
systemctl is-enabled --quiet PREFIXkafka && echo old-enabled || echo old-disabled";
/// A unit that only the broker's unit starts, and that mounts its log directory.
const DISK: &str = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/mount --bind DATA/volume DATA/kafka\n";
/// An application that stops with the broker's unit, and starts it.
const APP: &str = "[Unit]\nRequires=PREFIXkafka.service\nAfter=PREFIXkafka.service\n\n[Service]\nExecStart=/bin/sleep 100000\n\n\
                   [Install]\nWantedBy=multi-user.target\n";
/// Lists what remains of kafka-node.
const REMAINS: &str = "systemctl list-units --no-legend --state=active 'kafka-node*'; \
                       find /etc/systemd/system -name kafka-node.conf -o -name takeover.conf";

pub fn tarball(bed: &Bed<'_>) -> Result<String> {
    TARBALL.moves(bed, |_| Ok(()))
}

pub fn vendor(bed: &Bed<'_>) -> Result<String> {
    VENDOR.moves(bed, |_| Ok(()))
}

pub fn combined(bed: &Bed<'_>) -> Result<String> {
    COMBINED.moves(bed, |_| Ok(()))
}

/// Brokers with a ZooKeeper on other machines. Also causes some faults while kafka-node runs the cluster.
pub fn apart(bed: &Bed<'_>) -> Result<String> {
    let fetched = fetch::release(bed.task, KAFKA_3)?;
    testbed::recreate(bed)?;
    network::guests(bed)?;
    let java = ["ip", "netns", "exec", &bed.switch(), &fetched.java("java")].map(str::to_owned).to_vec();
    // Dropped at the end of this scenario, which stops the JVMs.
    let _ensemble = Stock::ensemble(&bed.dir.join("ensemble"), &fetched, java, &network::GUESTS, "96M")?;
    APART.moves(bed, faults)
}

impl ClusterLayout {
    /// Moves all nodes to kafka-node and back while clients are running, and kills one takeover in the middle.
    /// `between` runs when all nodes have moved.
    fn moves(&self, bed: &Bed<'_>, between: fn(&Bed<'_>) -> Result<()>) -> Result<String> {
        if self.quorum != Quorum::Apart {
            testbed::recreate(bed)?;
        }
        install::share(bed)?;
        if let Some(release) = self.vendor {
            let jars = bed.share().join("jars");
            files::make_dir(&jars)?;
            for jar in files::entries(fetch::release(bed.task, release)?.kafka_home.join("libs"))? {
                files::copy(&jar, jars.join(jar.file_name().unwrap_or_default()))?;
            }
        }
        bed.nodes().try_for_each(|node| self.describe(node))?;
        bed.on_all_nodes(|node| {
            install::steps(node)?;
            let start = if self.user(node) == BY_HAND { START_BY_HAND } else { START };
            node.command(&["sh", "-c", &self.line(node, &(MAKE.to_owned() + start))]).map(|_| ())
        })?;
        import(bed)?;
        let kept = |node: Node<'_>| node.shell(&self.line(node, KEPT));
        let mut load = bed.clients_at(self.port, self.first, PLAIN, || brokers_in_sync(bed))?;
        refuses_unreadable_configuration(bed.node(1))?;
        let before: Vec<String> = bed.nodes().map(kept).collect::<Result<_>>()?;
        let voters = || match self.quorum {
            Quorum::Combined => bed.wait("the description of the quorum", || bed.node(1).quorum()).map(|it| it.voters),
            Quorum::Beside | Quorum::Apart => Ok(Vec::new()),
        };
        let (old_voters, mut times) = (voters()?, Vec::new());
        let done = self.there_and_back(bed, &mut load, between, &mut times);
        let cost = bed.finish_load(load, done)?;
        let voters = voters()?;
        ensure!(voters == old_voters, "the takeover changed the voters: {old_voters:x?} before, {voters:x?} after");
        for (node, before) in bed.nodes().zip(before) {
            let after = kept(node)?;
            ensure!(after == before, "the takeover changed files on {node}: {before} before, {after} after");
        }
        // Other scenarios need nodes without these services.
        testbed::recreate(bed)?;
        Ok(format!("{}; {cost}", times.join(", ")))
    }

    fn user(&self, node: Node<'_>) -> &'static str {
        self.users[usize::from(node.number - 1) % self.users.len()]
    }

    /// The number of JVMs on each node.
    fn jvms(&self) -> usize {
        if self.quorum == Quorum::Beside { 2 } else { 1 }
    }

    /// A script with the paths and names of this layout.
    fn line(&self, node: Node<'_>, script: &str) -> String {
        let words = [("USER", self.user(node)), ("CONFIG", self.config), ("BIN", self.bin), ("DATA", self.data)];
        let script = script.replace("PREFIX", self.prefix);
        words.iter().fold(script, |script, (word, value)| script.replace(word, value))
    }

    /// Writes the settings, scripts and units of the services on this node to the shared directory.
    fn describe(&self, node: Node<'_>) -> Result<()> {
        let bed = node.bed;
        let (dir, home) = (bed.share().join(node.to_string()), Path::new(HOME));
        let jars = match self.vendor {
            None => stock::jars(&fetch::release(bed.task, &name(&bed.settings.kafka))?, home)?,
            Some(_) => "/usr/share/java/kafka/*".to_owned(),
        };
        files::remove(&dir)?;
        files::make_dir(&dir)?;
        let write = |name: &str, text: String| files::write(dir.join(name), text);
        let hosts: Vec<String> = bed.nodes().map(|other| other.to_string()).collect();
        let data = Path::new(self.data).join("kafka");
        let with_zookeeper = |hosts: &[String]| {
            format!(
                "{}broker.id={}\nlog.dirs={}\nzookeeper.connect={}:2181{}\n",
                include_str!("../../../stock/server.properties"),
                self.first + node.number - 1,
                data.display(),
                hosts.join(":2181,"),
                self.chroot,
            )
        };
        let kafka = match self.quorum {
            Quorum::Beside => {
                let servers = bed.nodes().map(|other| format!("server.{}={other}:2888:3888\n", other.number));
                let own = format!("dataDir={}/zookeeper\nclientPortAddress={node}\n", self.data);
                let stock = include_str!("../../../stock/zookeeper.properties");
                write("myid", format!("{}\n", node.number))?;
                write("zookeeper.properties", format!("{stock}{own}{}", servers.collect::<String>()))?;
                with_zookeeper(&hosts)
            }
            Quorum::Apart => with_zookeeper(&network::GUESTS.map(|guest| guest.to_string())),
            Quorum::Combined => {
                let voters = if bed.settings.dynamic { &hosts[..] } else { &[] };
                let tool = stock::format_arguments(&Path::new(self.config).join("kafka.properties"), voters);
                write("format", format!("java -cp '{jars}' {}\n", tool.join(" ")))?;
                stock::combined_properties(&data, &hosts, usize::from(node.number - 1), bed.settings.dynamic)
            }
        };
        // The stock file sets one replica for the offsets topic, but then the cluster could not lose any broker.
        let more = self.properties.replace("NODE", &node.to_string());
        write("kafka.properties", format!("{kafka}offsets.topic.replication.factor=3\n{more}"))?;
        let (log4j, settings) = stock::log4j(&jars);
        write(log4j, settings.to_owned())?;
        let after = format!("Requires={0}zookeeper.service\nAfter={0}zookeeper.service\n", self.prefix);
        let after = if self.quorum == Quorum::Beside { &after } else { "" };
        let after = format!("{after}Requires=disk.service\nAfter=disk.service\n");
        if self.user(node) != BY_HAND {
            write("disk.service", self.line(node, DISK))?;
            write("app.service", self.line(node, APP))?;
        }
        let services = [
            ("kafka", "kafkaServer", "384M", "kafka.Kafka", after.as_str()),
            ("zookeeper", "zookeeper", "128M", "org.apache.zookeeper.server.quorum.QuorumPeerMain", ""),
        ];
        for (service, name, heap, main, after) in &services[..self.jvms()] {
            let log4j = Path::new(self.config).join(log4j);
            let options = stock::options(name, heap, &home.join("logs"), &log4j).join(" ");
            write(
                &format!("{service}-start.sh"),
                format!("#!/bin/sh\nexec java {options} -cp '{jars}' {main} \"$@\"\n"),
            )?;
            let unit = format!(
                "[Unit]\nAfter=network.target\n{after}\n[Service]\nUser={}\nExecStart={}/{service}-start.sh \
                 {}/{service}.properties\nRestart=on-abnormal\nSuccessExitStatus=143\n\n[Install]\nWantedBy=multi-user.target\n",
                self.user(node),
                self.bin,
                self.config
            );
            write(&format!("{}{service}.service", self.prefix), unit)?;
        }
        Ok(())
    }

    fn there_and_back(
        &self,
        bed: &Bed<'_>,
        load: &mut Load,
        between: fn(&Bed<'_>) -> Result<()>,
        times: &mut Vec<String>,
    ) -> Result<()> {
        let note = |words: String| bed.task.print(words);
        // Measure a restart with the old units, to compare the takeover with it.
        let first = bed.node(1);
        note(format!("restarting {first} with its own units"));
        let begun = Instant::now();
        let zookeeper = format!("{}zookeeper", self.prefix);
        let units = [format!("{}kafka", self.prefix), zookeeper];
        let units: Vec<&str> = units[..self.jvms()].iter().map(String::as_str).collect();
        units.iter().try_for_each(|unit| first.command(&["systemctl", "stop", unit]).map(|_| ()))?;
        first.command(&[&["systemctl", "start", "app"], units.as_slice()].concat())?;
        brokers_in_sync(bed)?;
        times.push(format!("restart with its own units {}", seconds(begun.elapsed())));
        for back in [false, true] {
            // The consumers read the only topic, so they look like subscribers to every topic.
            let command = ["kafka-node", "takeover", "--yes", if back { "--back" } else { "--allow-readers" }];
            for node in bed.nodes() {
                note(format!("{node}: {}", command.join(" ")));
                if node.number == 2 {
                    note(cut_off(node, &command)?);
                }
                if node.number == 3 && !back {
                    note(refused(node, &command)?);
                }
                let said = node.command(&command)?;
                bed.task.print(&said);
                let last = said.lines().last().unwrap_or_default().trim().to_owned();
                note(format!("{node} {last}"));
                times.push(format!("{node} {last}"));
                self.runs_on_one_side(node, back)?;
                load.await_more(100, bed.left())?;
            }
            if !back {
                note(format!("rebooting {first}, whose application asks for the old unit"));
                first.safe_to_stop()?;
                first.rebooted(first.begin_reboot()?)?;
                bed.in_sync()?;
                self.runs_on_one_side(first, back)?;
                between(bed)?;
            }
        }
        brokers_in_sync(bed)
    }

    /// Checks that only kafka-node is enabled and runs, or after the way `back` only the old services; and that the
    /// application runs.
    fn runs_on_one_side(&self, node: Node<'_>, back: bool) -> Result<()> {
        let has_units = self.user(node) != BY_HAND;
        if has_units {
            node.bed.wait("the application", || node.command(&["systemctl", "is-active", "app"]))?;
        }
        let seen = node.shell(&self.line(node, SIDES))?.split_whitespace().collect::<Vec<_>>().join(" ");
        // Without units, the old services do not start at boot.
        let sides = match (back, has_units) {
            (false, _) => "enabled active 0 old-disabled".to_owned(),
            (true, false) => format!("disabled inactive {} old-disabled", self.jvms()),
            (true, true) => format!("disabled inactive {} old-enabled", self.jvms()),
        };
        ensure!(seen == sides, "{node}: expected {sides}, found {seen}");
        let remains = if back { node.shell(REMAINS)? } else { String::new() };
        ensure!(remains.trim().is_empty(), "{node}: the way back has left {remains}");
        Ok(())
    }
}

/// Kills one broker, freezes another, checks that a reboot is denied while a broker is down, and runs a rolling
/// restart.
fn faults(bed: &Bed<'_>) -> Result<()> {
    let [one, two, three] = [1, 2, 3].map(|number| bed.node(number));
    for (node, signal) in [(one, "KILL"), (two, "STOP")] {
        bed.in_sync()?;
        let (begun, old) = (Instant::now(), node.jvms()?);
        let pid = old.split_whitespace().next().with_context(|| format!("{node} runs no broker"))?;
        node.shell(&format!("kill -{signal} {pid}"))?;
        let ended = bed.wait("its session to be closed", || {
            let said = node.shell("kafka-node history --lines 20")?;
            let closed = |line: &&str| line.split_whitespace().skip(1).take(2).eq(["fence", "ended"]);
            let words = said.lines().rfind(closed).map(str::to_owned);
            words.ok_or_else(|| anyhow::anyhow!("{said}"))
        })?;
        bed.wait("a new broker process", || {
            let new = node.jvms()?;
            ensure!(!new.is_empty() && new != old, "still the old one, or none: {new:?}");
            Ok(())
        })?;
        node.in_sync()?;
        bed.task.print(format!("{node}: in sync {} after kill -{signal}; {}", seconds(begun.elapsed()), ended.trim()));
    }
    bed.in_sync()?;
    three.systemctl("stop")?;
    let denied = one.run_refused(&["kafka-node", "can-reboot"])?;
    ensure!(denied.contains(&three.to_string()), "{three} is down, but the output does not name it: {denied}");
    three.systemctl("start")?;
    bed.in_sync()?;
    rolling::roll(bed, "restart")?;
    bed.in_sync()
}

/// Creates the configuration of the cluster from the services that run on each node, and copies it to all nodes.
fn import(bed: &Bed<'_>) -> Result<()> {
    let mut files = Vec::new();
    for node in bed.nodes() {
        // A unit that has just started runs a shell first, then a JVM.
        bed.wait("the running services to be found", || {
            node.shell(&format!("kafka-node import --out {CONFIGURATION} --force"))
        })?;
        files::write(bed.share().join(format!("{node}.toml")), node.shell(&format!("cat {CONFIGURATION}"))?)?;
        files.push(format!("/mnt/share/{node}.toml"));
    }
    let said =
        bed.node(1).shell(&format!("kafka-node import --join {} --out {CONFIGURATION} --force", files.join(" ")))?;
    let joined = bed.node(1).shell(&format!("cat {CONFIGURATION}"))?;
    bed.task.print(format!("{said}\n{joined}"));
    files::write(bed.share().join("joined.toml"), joined + "\n")?;
    let line = format!(
        "cat /mnt/share/joined.toml >{CONFIGURATION}; mkdir -p /etc/kafka-node/conf.d; \
         printf '[reboot]\\nsettle = \"5s\"\\n' >/etc/kafka-node/conf.d/bed.toml"
    );
    bed.nodes().try_for_each(|node| node.shell(&line).map(|_| ()))
}

/// The takeover must not stop a service if kafka-node could not read its configuration afterwards.
fn refuses_unreadable_configuration(node: Node<'_>) -> Result<()> {
    node.shell(&format!("chmod g-r {CONFIGURATION}"))?;
    let said = node.run_refused(&["kafka-node", "takeover", "--yes"])?;
    ensure!(said.contains("user kafka cannot read") && said.contains("nothing was changed"), "{said}");
    node.shell(&format!("chmod g+r {CONFIGURATION}")).map(|_| ())
}

/// Waits until every broker reports that all brokers are registered and all replicas are in sync, whether kafka-node
/// runs the brokers or not.
fn brokers_in_sync(bed: &Bed<'_>) -> Result<()> {
    bed.wait("all brokers to be in sync", || {
        bed.nodes().try_for_each(|node| {
            let seen = node.metadata()?;
            ensure!(seen.brokers.len() == bed.nodes().count(), "{node} knows only the brokers {:?}", seen.brokers);
            ensure!(seen.partitions.is_empty() || seen.all_in_sync(), "{node} reports replicas that are out of sync");
            Ok(())
        })
    })
}

/// Starts a takeover and kills it while it stops the first service.
fn cut_off(node: Node<'_>, command: &[&str]) -> Result<String> {
    let log = "/run/takeover.log";
    let pid = node.shell(&format!("{} >{log} 2>&1 </dev/null & echo $!", command.join(" ")))?;
    node.bed.wait("the takeover to stop a service", || {
        node.shell(&format!("grep 's  [$] systemctl stop' {log} || {{ cat {log} >&2; false; }}"))
    })?;
    node.shell(&format!("kill -KILL {pid}"))?;
    Ok(format!("{node}: killed after {}", node.shell(&format!("tail -n 1 {log}"))?))
}

/// A takeover to a kafka-node that does not start. The old services must run again automatically.
fn refused(node: Node<'_>, command: &[&str]) -> Result<String> {
    let directory = "/etc/systemd/system/kafka-node.service.d";
    let text = "[Service]\\nExecStart=\\nExecStart=/bin/sh -c \"exit 78\"\\n";
    node.shell(&format!(
        "mkdir -p {directory} && printf '{text}' >{directory}/refuse.conf && systemctl daemon-reload"
    ))?;
    let answer = node.run(node.bed.left(), command)?;
    node.shell(&format!("rm {directory}/refuse.conf && systemctl daemon-reload"))?;
    let last = answer.out.lines().last().unwrap_or_default();
    ensure!(
        answer.status.code() == Some(1) && last.contains("with the old services"),
        "the takeover on {node} exited ({}): {}",
        answer.status,
        answer.summary()
    );
    Ok(format!("{node}: kafka-node does not start; result: {last}"))
}
