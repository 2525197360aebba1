//! The Ansible role on empty nodes, with the playbook and the inventory of `ansible/`.

use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::package::{in_place, next_release};
use crate::cluster::CLUSTER_ID;
use crate::fetch::{self, ANSIBLE};
use crate::files;
use crate::load::{IDEMPOTENT, Load};
use crate::package::Family;
use crate::process;
use crate::task::seconds;
use crate::testbed::bed::{Bed, Kafka};
use crate::testbed::{self, install};

/// The first run; then under load a run without changes, a changed heap, a change that needs only a reload, and a new
/// package. A property that Kafka refuses is tried on the empty hosts, and under load.
pub fn role(bed: &Bed<'_>) -> Result<String> {
    fetch::programs(bed.task, &[ANSIBLE], "the scenario runs the role")?;
    testbed::recreate(bed)?;
    let (quorum, cluster) = match bed.settings.kafka {
        Kafka::Two => ("zookeeper", ""),
        Kafka::Three | Kafka::Four => ("controller", CLUSTER_ID),
    };
    let quick = json!(["-XX:TieredStopAtLevel=1"]);
    let mut member = match bed.settings.combined {
        true => json!({ "combined": true }),
        false => json!({ "heap": "128m", "jvm_options": quick }),
    };
    if bed.settings.dynamic {
        member["quorum"] = json!("dynamic");
    }
    let mut variables = json!({
        "kafka_node_package": bed.program,
        "kafka_node_kafka": install::tarball(bed.task, bed.settings.kafka)?,
        // The nodes have Java, and no repository.
        "kafka_node_java_package": "",
        // The clients of the bed have no login.
        "kafka_node_certs": "",
        "kafka_node_plaintext": true,
        "kafka_node_config": {
            "cluster": { "id": cluster },
            quorum: member,
            "kafka": { "heap": "384m", "jvm_options": quick, "properties": { "min.insync.replicas": 2 } },
            "reboot": { "settle": "5s" },
        },
    });
    refused_property(bed, &variables)?;
    // That run has installed the package and Kafka.
    testbed::recreate(bed)?;
    let begun = Instant::now();
    play(bed, &variables, &[])?;
    let first = seconds(begun.elapsed());
    let mut load = bed.clients(IDEMPOTENT)?;
    let done = change(bed, &mut variables, &mut load);
    let cost = bed.finish_load(load, done)?;
    testbed::recreate(bed)?;
    Ok(format!("first run {first}; later runs: {cost}"))
}

fn change(bed: &Bed<'_>, variables: &mut Value, load: &mut Load) -> Result<()> {
    let jvms = || bed.nodes().map(|node| node.all_jvms()).collect::<Result<Vec<_>>>();
    let before = jvms()?;
    let second = play(bed, variables, &[])?;
    ensure!(!second.contains("changed: ["), "the second run changed something:\n{second}");
    let checked = play(bed, variables, &["--check"])?;
    ensure!(!checked.contains("changed: ["), "--check expects a change:\n{checked}");

    let heap = "/kafka_node_config/kafka/heap";
    let file = || bed.node(1).shell("sha256sum /etc/kafka-node/kafka-node.toml");
    let valid = file()?;
    for (size, options, expected) in
        [("much", &[][..], "No host got the new configuration"), ("400m", &["--limit=kafkanode1"], "all hosts")]
    {
        *variables.pointer_mut(heap).context(heap)? = json!(size);
        let refusal = play(bed, variables, options).err().map(|error| format!("{error:#}")).unwrap_or_default();
        ensure!(
            refusal.contains(expected) && file()? == valid,
            "heap {size} with {options:?} is not refused: {refusal}"
        );
    }
    refused_property(bed, variables)?;
    // Only a running supervisor refuses this edit, so the hosts get the file first.
    let mut moved = variables.clone();
    moved["kafka_node_config"]["paths"] = json!({ "state_dir": "/var/lib/kafka-node-moved" });
    let refusal = play(bed, &moved, &[]).err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(refusal.contains("state-dir-changed"), "another state_dir is not refused: {refusal}");
    for node in bed.nodes() {
        ensure!(node.shell("sha256sum /etc/kafka-node/kafka-node.toml")? == valid, "{node} keeps the refused file");
    }
    ensure!(jvms()? == before, "a JVM restarted without a valid change");

    play(bed, variables, &[])?;
    bed.nodes().try_for_each(|node| node.shell("pgrep -u kafka -f -- '-Xmx400m .*kafka[.]Kafka'").map(|_| ()))?;
    load.await_more(100, bed.left())?;

    let before = jvms()?;
    variables["kafka_node_config"]["reboot"]["settle"] = json!("4s");
    play(bed, variables, &[])?;
    let left = bed.node(1).command(&["kafka-node", "apply", "--dry-run"])?;
    ensure!(left.contains("nothing to do") && jvms()? == before, "a change that needs only a reload: {left}");

    variables["kafka_node_package"] = json!(next_release(bed, Family::Deb)?);
    in_place(bed, || play(bed, variables, &[]).map(|_| ()))
}

/// The role must fail at once with Kafka's reason, and leave the property in no file.
fn refused_property(bed: &Bed<'_>, variables: &Value) -> Result<()> {
    let mut variables = variables.clone();
    variables["kafka_node_config"]["kafka"]["properties"]["num.io.threads"] = json!("eight");
    let refusal = play(bed, &variables, &[]).err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(
        refusal.contains("refuses num.io.threads") && !refusal.contains("RETRYING"),
        "num.io.threads = eight is not refused at once: {refusal}"
    );
    bed.nodes().try_for_each(|node| {
        let files = node.shell("grep -rl 'num.io.threads.*eight' /etc/kafka-node || test $? = 1")?;
        ensure!(files.is_empty(), "{node} has the refused property in {files}");
        Ok(())
    })
}

/// Runs the playbook, and returns its output.
fn play(bed: &Bed<'_>, variables: &Value, options: &[&str]) -> Result<String> {
    bed.nodes().try_for_each(|node| files::write(node.dir().join("ansible.pid"), node.leader()?.to_string()))?;
    let mut command = Command::new("timeout");
    command.args([
        &bed.left().as_secs().max(1).to_string(),
        "ansible-playbook",
        "--inventory=inventory.yml",
        "site.yml",
    ]);
    command.args(["--extra-vars", &variables.to_string()]).args(options).current_dir(bed.task.root.join("ansible"));
    // Commands of the bed run as root, and the nodes have no sudo.
    command.args(["--extra-vars", "ansible_become=false ansible_python_interpreter=/usr/bin/python3"]);
    command.env("BED_DIR", &bed.dir).env("ANSIBLE_SSH_EXECUTABLE", bed.script("ssh.sh"));
    command.env("ANSIBLE_HOME", bed.dir.join("ansible")).env("LC_ALL", "C.UTF-8");
    command.envs([
        ("ANSIBLE_PIPELINING", "true"),
        ("ANSIBLE_SSH_TRANSFER_METHOD", "piped"),
        ("ANSIBLE_SSH_USETTY", "false"),
    ]);
    let begun = Instant::now();
    let said = process::capture(command.env("ANSIBLE_SSH_ARGS", "-C"))?;
    let recap = said.out.lines().rfind(|line| line.starts_with("kafkanode1")).unwrap_or_default();
    let recap = recap.split_whitespace().collect::<Vec<_>>().join(" ");
    bed.task.print(format!("ansible: {recap} ({})", seconds(begun.elapsed())));
    ensure!(said.status.success(), "ansible-playbook exited ({}):\n{}{}", said.status, said.out, said.err);
    Ok(said.out)
}
