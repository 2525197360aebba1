//! Secures freshly installed nodes under load with the commands of `docs/guides/security.md`, which are read from that
//! page. Then, on the secured cluster: an import, a killed and a frozen broker, the safety check, new certificates and
//! a rolling restart.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};

use super::{gaps_once_all_are_written, rolling};
use crate::cluster::Status;
use crate::files;
use crate::load::{GROUP, IDEMPOTENT, Load, Logins, PLAIN, TOPIC};
use crate::task::{now, seconds};
use crate::testbed::bed::{Bed, Kafka, Node};
use crate::testbed::{self, install};

/// The ports of the secured listeners of brokers and controllers.
const BROKER_PORT: u16 = 9094;
const CONTROLLER_PORT: u16 = 9095;
const CERTS: &str = "/etc/kafka-node/certs";
/// The section about renewals counts as the last step.
const RENEWAL: u8 = 6;
/// Records per second: few, because one machine encrypts and decrypts each of them for all nodes and clients.
const THROUGHPUT: u32 = 10;
/// Each JVM starts five times, and the second compiler would use most of its time.
const QUICK: &str = "-XX:TieredStopAtLevel=1";
/// The scripts of Kafka that the page uses, with their main classes.
const SCRIPTS: [(&str, &str); 2] =
    [("kafka-acls.sh", "kafka.admin.AclCommand"), ("kafka-configs.sh", "kafka.admin.ConfigCommand")];

pub fn secure(bed: &Bed<'_>) -> Result<String> {
    if bed.node(1).shell("command -v kafka-node").is_ok() {
        testbed::recreate(bed)?;
    }
    install::share(bed)?;
    let services = ["kafka", if bed.settings.is_kraft() { "controller" } else { "zookeeper" }];
    let light = services.map(|service| format!("{service}.jvm_options = [\"{QUICK}\"]\n")).concat();
    let light = format!("{light}kafka.properties.\"offsets.topic.num.partitions\" = 3");
    bed.on_all_nodes(|node| {
        install::steps(node)?;
        script(node, &format!("echo '{light}' >/etc/kafka-node/conf.d/light.toml")).map(|_| ())
    })?;
    bed.cluster()?;
    install_scripts(bed.node(1))?;
    let load = bed.clients_with(9092, 1, (PLAIN, THROUGHPUT), &[], None, || bed.in_sync())?;
    let plain = bed.finish_load(load, (1..=4).try_for_each(|step| follow(bed, step)))?;
    let logins = logins(bed)?;
    let mut load = bed.clients_with(BROKER_PORT, 1, (IDEMPOTENT, THROUGHPUT), &[], Some(logins), || bed.in_sync())?;
    let mut notes = String::new();
    let done = follow(bed, 5).and_then(|()| operate(bed, &mut load)).map(|text| notes = text);
    let secured = bed.finish_load(load, done)?;
    // The other scenarios need PLAINTEXT.
    testbed::recreate(bed)?;
    Ok(format!("PLAINTEXT clients: {plain}; SASL_SSL clients: {secured}; {notes}"))
}

/// Everything that happens to the cluster after it was secured. Returns the figures.
fn operate(bed: &Bed<'_>, load: &mut Load) -> Result<String> {
    bed.on_all_nodes(is_closed)?;
    let mut notes = Vec::new();
    let mut note = |text: String| {
        bed.task.print(format!("secure: {text}"));
        notes.push(text);
    };
    note(format!("safety check {}", await_safe(bed.node(1))?));
    note(renew(bed)?);
    note(signal_broker(bed.node(2), "KILL", load)?);
    note(signal_broker(bed.node(1), "STOP", load)?);
    note(import(bed.node(3))?);
    let begun = Instant::now();
    rolling::roll(bed, "restart")?;
    note(format!("rolling restart {}", seconds(begun.elapsed())));
    bed.node(3).verified()?;
    bed.lock_is_free()?;
    let secrets = "grep -ohE '[0-9A-Za-z]{24,}' /etc/kafka-node/certs/*/*.{password,login,jaas} >/root/secrets\n\
                   ! { journalctl -u kafka-node; kafka-node plan; ps -efww; } | grep -Ff /root/secrets";
    bed.on_all_nodes(|node| script(node, secrets).map(|_| ()))?;
    Ok(notes.join("; "))
}

/// A block of commands on the page.
#[derive(Debug)]
struct Block<'a> {
    on_every_node: bool,
    commands: &'a str,
}

/// The blocks of one step.
fn blocks(page: &str, step: u8) -> Result<Vec<Block<'_>>> {
    let heading = if step == RENEWAL { "\n## Renew ".to_owned() } else { format!("\n### {step}. ") };
    let (_, text) = page.split_once(&heading).with_context(|| format!("no step {step}"))?;
    let mut blocks = Vec::new();
    for block in text.split("\n##").next().unwrap_or(text).split("```").skip(1).step_by(2) {
        if block.starts_with("console") {
            continue;
        }
        let (head, commands) = block.trim_start_matches("sh\n").split_once('\n').unwrap_or_default();
        match head {
            "# on one node" => blocks.push(Block { on_every_node: false, commands }),
            "# on every node" => blocks.push(Block { on_every_node: true, commands }),
            _ => bail!("a block of step {step} does not say where to run it: {head}"),
        }
    }
    Ok(blocks)
}

/// Types the commands of one step, with the topic and the group of the clients.
fn follow(bed: &Bed<'_>, step: u8) -> Result<()> {
    let (page, begun) = (files::read(bed.task.root.join("docs/guides/security.md"))?, Instant::now());
    for Block { on_every_node, commands } in blocks(&page, step)? {
        // With ZooKeeper, the command leaves the user to Kafka's tool.
        let own =
            format!("--topic {TOPIC} --group {GROUP} | tee /dev/stderr | sed -n '/kafka-configs.sh /p' | bash -e");
        let commands = commands.replace("--topic orders --group app", &own);
        // The clients of the old port have stopped only a moment ago.
        let commands = commands.replace("apply resume", "apply resume --force");
        let run = |node: Node<'_>| script(node, &commands).map(|_| ());
        if on_every_node { bed.on_all_nodes(run) } else { run(bed.node(1)) }?;
        if commands.contains("kafka-node cert ") && !commands.contains("cert client") {
            bed.nodes().skip(1).try_for_each(copy_bundle)?;
        }
    }
    bed.task.print(format!("secure: step {step} took {}", seconds(begun.elapsed())));
    Ok(())
}

fn script(node: Node<'_>, lines: &str) -> Result<String> {
    node.command(&["bash", "-ec", lines])
}

/// A file of the node, as this machine sees it.
fn inside(node: Node<'_>, path: &str) -> Result<PathBuf> {
    Ok(format!("/proc/{}/root{path}", node.leader()?).into())
}

/// As the `scp` that `kafka-node cert` prints.
fn copy_bundle(node: Node<'_>) -> Result<()> {
    let (first, bundle) = (node.bed.node(1), format!("{CERTS}/{node}"));
    node.shell(&format!("mkdir -p {bundle}"))?;
    for file in first.shell(&format!("ls {bundle}/*"))?.lines() {
        files::copy(inside(first, file)?, inside(node, file)?)?;
    }
    Ok(())
}

/// The bed's tarballs have only the jars of the servers. Up to Kafka 3 those include the tools, so the scripts are
/// written here.
fn install_scripts(node: Node<'_>) -> Result<()> {
    let bed = node.bed;
    let tarball = install::tarball(bed.task, if bed.settings.is_kraft() { Kafka::Three } else { Kafka::Two })?;
    let tarball = install::share_file(bed, &tarball)?;
    script(
        node,
        &format!("mkdir -p /opt/tools /opt/kafka/bin; tar -xzf {tarball} --strip-components 1 -C /opt/tools"),
    )?;
    SCRIPTS.iter().try_for_each(|(name, class)| {
        let text = format!("#!/bin/sh\nexec java {QUICK} $KAFKA_OPTS -cp '/opt/tools/libs/*' {class} \"$@\"");
        script(node, &format!("install /dev/stdin /opt/kafka/bin/{name} <<'END'\n{text}\nEND")).map(|_| ())
    })
}

/// The properties for clients that step 4 has written, with a copy of the trust store.
fn logins(bed: &Bed<'_>) -> Result<Logins> {
    let (first, store, trust) = (bed.node(1), format!("{CERTS}/truststore.p12"), bed.dir.join("truststore.p12"));
    files::copy(inside(first, &store)?, &trust)?;
    let read = |path: &str| files::read(inside(first, path)?).map(|it| it.replace(&store, &trust.to_string_lossy()));
    let (admin, own) =
        (read(&format!("{CERTS}/admin.properties"))?, read(&format!("{CERTS}/_clients/app.properties"))?);
    // The clients are those of Kafka 2.6, which read no PEM.
    let is_trust = |line: &&str| line.starts_with("ssl.truststore.");
    let lines = own.lines().filter(|line| !is_trust(line)).chain(admin.lines().filter(is_trust));
    let application = lines.map(|line| format!("{line}\n")).collect();
    Ok(Logins { admin, application })
}

/// Fails if the node still has a PLAINTEXT listener, an anonymous super user, or znodes without an ACL.
fn is_closed(node: Node<'_>) -> Result<()> {
    let open =
        node.shell("ss -Hltn 'sport = :9092 or sport = :9093'; grep ANONYMOUS /run/kafka-node/*.properties; true")?;
    ensure!(open.is_empty(), "still open: {open}");
    if !node.bed.settings.is_kraft() {
        // Each node reads one of them.
        let znode = ["/brokers/ids", "/kafka-acl", "/kafka-node"][usize::from(node.number) % 3];
        let shell = format!("java -cp '/opt/kafka/libs/*' org.apache.zookeeper.ZooKeeperMain -server {node}:2181");
        let acl: String = script(node, &format!("{shell} getAcl {znode}"))?.split_whitespace().collect();
        ensure!(acl.contains("'sasl,'kafka:cdrwa") && acl.contains("'world,'anyone:r"), "{znode}: {acl}");
    }
    Ok(())
}

/// Waits until the safety check allows this node to stop, and returns the time of that check.
fn await_safe(node: Node<'_>) -> Result<String> {
    node.bed.wait(&format!("{node} to be safe to stop"), || {
        let begun = Instant::now();
        node.command(&["kafka-node", "can-reboot"]).map(|_| seconds(begun.elapsed()))
    })
}

/// Step 6: every listener serves the new certificate, in the same JVM.
fn renew(bed: &Bed<'_>) -> Result<String> {
    let jvms: Vec<String> = bed.nodes().map(|node| node.all_jvms()).collect::<Result<_>>()?;
    let since = now() / 1000;
    follow(bed, RENEWAL)?;
    let begun = Instant::now();
    let ports: &[u16] = if bed.settings.is_kraft() { &[BROKER_PORT, CONTROLLER_PORT] } else { &[BROKER_PORT] };
    for (node, jvms) in bed.nodes().zip(jvms) {
        let serial = |from: &str| script(node, &format!("{from} | openssl x509 -noout -serial"));
        let issued =
            serial(&format!("cd {CERTS}/{node}; openssl pkcs12 -in keystore.p12 -nokeys -passin file:store.password"))?;
        for port in ports {
            // Each check costs the JVM a handshake, so the journal is asked first.
            let service = if *port == BROKER_PORT { "kafka" } else { "controller" };
            let logged =
                format!("journalctl -t kafka-node --since @{since} | grep '{service}: certificate of the listener'");
            bed.task.print(bed.wait("kafka-node to notice the new key store", || node.shell(&logged))?);
            bed.wait("the new certificate", || {
                let served = serial(&format!("openssl s_client -connect {node}:{port} </dev/null"))?;
                ensure!(served == issued, "{node}:{port} serves {served}, not {issued}");
                Ok(())
            })?;
        }
        node.same_jvms(&jvms)?;
    }
    Ok(format!("new certificates served after {}", seconds(begun.elapsed())))
}

/// Kills or freezes a broker that leads partitions, and waits until its successor is in sync.
fn signal_broker(node: Node<'_>, signal: &str, load: &mut Load) -> Result<String> {
    let broker =
        || Status::read(&node.shell("kafka-node status --json")?).and_then(|it| it.pid("kafka")).context("no broker");
    await_safe(node)?;
    node.bed.wait("the preferred leaders", || load.tools.elect_preferred())?;
    let (old, from) = (broker()?, now());
    node.shell(&format!("kill -{signal} {old}"))?;
    let (gap, _) = gaps_once_all_are_written(load, from, node)?;
    node.bed.wait(&format!("another broker on {node}"), || {
        ensure!(broker()? != old, "still pid {old}");
        Ok(())
    })?;
    node.bed.in_sync()?;
    Ok(format!("write gap after SIG{signal} {gap:.1} s"))
}

/// Runs the services of a node without kafka-node, imports them, and starts kafka-node with the imported file as its
/// only configuration. It must render the same properties as before.
fn import(node: Node<'_>) -> Result<String> {
    let (member, class, option) = match node.bed.settings.is_kraft() {
        true => ("controller", "kafka.Kafka", String::new()),
        false => (
            "zookeeper",
            "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            format!("-Djava.security.auth.login.config={CERTS}/{node}/zookeeper.jaas"),
        ),
    };
    let rendered = || -> Result<BTreeSet<String>> {
        let text = script(node, &format!("grep '^[^#]' /run/kafka-node/{{server,{member}}}.properties"))?;
        Ok(text.lines().map(str::to_owned).collect())
    };
    let before = rendered()?;
    await_safe(node)?;
    script(node, &format!("install -D -o kafka -m 600 -t /etc/kafka /run/kafka-node/{{server,{member}}}.properties"))?;
    node.systemctl("stop")?;
    let denied = node.bed.node(1).run_refused(&["kafka-node", "can-reboot"])?;
    ensure!(denied.contains(&node.to_string()), "the safety check does not name {node}: {denied}");
    for (name, class, heap) in [(member, class, "128m"), ("server", "kafka.Kafka", "384m")] {
        let java = format!(
            "/usr/bin/java -Xmx{heap} {QUICK} {option} -cp '/opt/kafka/libs/*' {class} /etc/kafka/{name}.properties"
        );
        script(node, &format!("systemd-run --unit old-{name} --uid kafka -p Restart=on-failure {java}"))?;
    }
    let handshake = format!("openssl s_client -connect {node}:{BROKER_PORT} </dev/null");
    node.bed.wait("the broker to run without kafka-node", || node.shell(&handshake))?;
    script(
        node,
        &format!(
            "kafka-node import --out /root/imported.toml\n\
             systemctl stop old-server\n\
             systemctl stop old-{member}\n\
             rm /etc/kafka-node/conf.d/*.toml; echo open >/var/lib/kafka-node/security\n\
             {{ cat /root/imported.toml; printf '[reboot]\\nsettle = \"5s\"\\n'; }} >/etc/kafka-node/kafka-node.toml"
        ),
    )?;
    node.systemctl("start")?;
    node.bed.in_sync()?;
    let after = rendered()?;
    ensure!(before == after, "import has changed {:?}", before.symmetric_difference(&after).collect::<Vec<_>>());
    Ok(format!("imported with the same {} properties", after.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_has_commands_for_each_step() -> Result<()> {
        let page = include_str!("../../../../docs/guides/security.md");
        let steps = (1..=RENEWAL).map(|step| blocks(page, step)).collect::<Result<Vec<_>>>()?;
        assert!(steps.iter().all(|blocks| !blocks.is_empty()), "{steps:?}");
        assert!(!page.contains(&format!("\n### {RENEWAL}. ")), "the scenario leaves out a step");
        assert!(blocks("\n### 1. A\n```sh\nls\n```\n", 1).is_err());
        Ok(())
    }
}
