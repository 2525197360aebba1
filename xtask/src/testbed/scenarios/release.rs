//! `kafka-node upgrade` to the next release of Kafka and back, under load: the whole way; and with what can go wrong on
//! it: a property that the new release does not have, an operator who returns in the middle, and a machine that loses
//! power.

use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::rolling;
use crate::load::{Cost, PLAIN};
use crate::task::{name, seconds};
use crate::testbed::bed::{Bed, Kafka};
use crate::testbed::install;

/// Counts the starts of brokers on a node.
const STARTS: &str = "kafka-node history --service kafka --json | grep -c '\"kind\": \"start\"' || true";
/// A drop-in of the configuration.
const DROP_IN: &str = "/etc/kafka-node/conf.d/removed.toml";

/// The release after that of the bed, a property that it does not have any more, and how long it runs before the step
/// that Kafka cannot revert. The features of a cluster without ZooKeeper cannot be lowered, so the bed never raises
/// them.
fn next(bed: &Bed<'_>) -> Result<(Kafka, &'static str, &'static str)> {
    match bed.settings.kafka {
        Kafka::Two => Ok((Kafka::Three, "quota.producer.default", "0")),
        Kafka::Three => Ok((Kafka::Four, "log.message.timestamp.difference.max.ms", "1d")),
        Kafka::Four => bail!("there is no release after that of this bed"),
    }
}

/// Unpacks the next release on all nodes, and returns its version.
pub(super) fn unpack(bed: &Bed<'_>, release: Kafka) -> Result<String> {
    let archive = install::share_file(bed, &install::tarball(bed.task, release)?)?;
    bed.on_all_nodes(|node| node.command(&["kafka-node", "setup", "--kafka", &archive, "--yes"]).map(|_| ()))?;
    Ok(name(&release))
}

/// Upgrades all nodes, which download the release themselves, and returns to the old release.
pub fn upgrade(bed: &Bed<'_>) -> Result<String> {
    let (release, _, soak) = next(bed)?;
    let (from, to) = (name(&bed.settings.kafka), name(&release));
    install::share_mirror(bed, &[release])?;
    bed.on_all_nodes(install::use_mirror)?;
    let typo = format!("{}9", to.trim_end_matches(char::is_numeric));
    let missing = bed.node(1).run(bed.left(), &["kafka-node", "upgrade", "--to", &typo, "--yes"])?;
    let names_cause = missing.err.contains("check the version");
    ensure!(missing.status.code() == Some(1) && names_cause, "{}{}", missing.out, missing.err);
    let up = measured(bed, &["--to", &to, "--soak", soak])?;
    runs(bed, &to)?;
    linked(bed, if soak == "0" { &to } else { &from })?;
    let back = measured(bed, &["--back", "--soak", "0"])?;
    runs(bed, &from)?;
    linked(bed, &from)?;
    // The other scenarios expect no drop-in.
    bed.on_all_nodes(|node| {
        node.shell("rm /etc/kafka-node/conf.d/mirror.toml && systemctl reload kafka-node").map(drop)
    })?;
    Ok(format!("to {to}: {up}; back: {back}"))
}

/// Carries out an upgrade under load. Returns how long it took, the restarts of brokers, and its effect on the clients.
pub(super) fn measured(bed: &Bed<'_>, options: &[&str]) -> Result<String> {
    let starts = || bed.nodes().map(|node| Ok(node.shell(STARTS)?.parse::<usize>()?)).sum::<Result<usize>>();
    let before = starts()?;
    let load = bed.clients(PLAIN)?;
    let begun = Instant::now();
    let done = begin(bed, options).and_then(|()| ended(bed));
    let time = begun.elapsed();
    let cost: Cost = bed.finish_load(load, done)?;
    Ok(format!("{}, {} broker restarts, {cost}", seconds(time), starts()? - before))
}

/// A removed property is refused before the first restart, an upgrade is reverted in the middle, and the next one
/// survives a power cut.
pub fn upgrade_faults(bed: &Bed<'_>) -> Result<String> {
    let (release, removed, _) = next(bed)?;
    let (from, to) = (name(&bed.settings.kafka), unpack(bed, release)?);
    let two = bed.node(2);
    two.shell(&format!(
        "mkdir -p /etc/kafka-node/conf.d && printf '[kafka.properties]\\n\"{removed}\" = 1000000\\n' >{DROP_IN}"
    ))?;
    // Every node starts JVMs of the new release for this.
    let refused = bed.node(1).run(bed.left(), &["kafka-node", "upgrade", "--to", &to, "--yes"]);
    two.shell(&format!("rm {DROP_IN}"))?;
    let refused = refused?;
    let said = refused.out + &refused.err;
    ensure!(refused.status.code() == Some(1) && said.contains(&format!("{two}: ")) && said.contains(removed), said);

    let load = bed.clients(PLAIN)?;
    let done = (|| {
        begin(bed, &["--to", &to, "--soak", "1d"])?;
        restarting(bed, 1)?;
        begin(bed, &["--back"])?;
        ended(bed)?;
        runs(bed, &from)?;

        begin(bed, &["--to", &to, "--soak", "1d"])?;
        let dead = restarting(bed, 1)?;
        let dead = bed.named(&dead)?;
        dead.cut()?;
        dead.on()?;
        ended(bed)?;
        runs(bed, &to)
    })();
    let cost = bed.finish_load(load, done)?;
    begin(bed, &["--back"])?;
    ended(bed)?;
    runs(bed, &from)?;
    Ok(format!("returned from the middle, and went on after a power cut; {cost}"))
}

pub(super) fn begin(bed: &Bed<'_>, options: &[&str]) -> Result<()> {
    let retry: &[&str] = if options.contains(&"--to") { &["--retry", "--allow-readers"] } else { &[] };
    let command = [&["kafka-node", "upgrade", "--yes", "--detach"], options, retry].concat();
    bed.node(1).command(&command).map(|_| ())
}

/// Waits until a node restarts in the present stage after `done` others, and returns its name.
fn restarting(bed: &Bed<'_>, done: usize) -> Result<String> {
    bed.wait("a node to be restarted by the upgrade", || {
        let roll = ask(bed, &["kafka-node", "roll", "status", "--json"])?;
        let steps = roll["steps"].as_array().context("a roll without steps")?;
        let in_state = |state: &'static str| steps.iter().filter(move |step| step["is"] == state);
        let own = roll["id"].as_str().is_some_and(|id| id.contains('.')) && roll["state"]["is"] == "running";
        let node = in_state("began").next().filter(|_| own && in_state("done").count() == done);
        Ok(node.and_then(|step| step["node"].as_str()).with_context(|| roll.to_string())?.to_owned())
    })
}

/// Waits until the upgrade is done, or has restarted all nodes and waits for the end of the soak time.
pub(super) fn ended(bed: &Bed<'_>) -> Result<()> {
    let over = bed.wait("the upgrade to finish", || {
        let doc = ask(bed, &["kafka-node", "upgrade", "status", "--json"])?;
        let upgrade = &doc["upgrade"];
        let soaks = upgrade["done"] == 1 && upgrade["soak_seconds"] != 0 && upgrade["state"]["is"] == "running";
        let state = upgrade["state"]["is"].as_str().with_context(|| doc.to_string())?;
        ensure!(soaks || state != "running", doc.to_string());
        Ok(if soaks { "done".to_owned() } else { state.to_owned() })
    })?;
    ensure!(over == "done", "the upgrade is {over}: {}", bed.node(1).shell("kafka-node upgrade status")?);
    bed.in_sync()
}

/// The JSON that a command prints on any running node.
pub(super) fn ask(bed: &Bed<'_>, words: &[&str]) -> Result<Value> {
    let limit = bed.left().min(rolling::QUESTION);
    let answer = bed.nodes().find_map(|node| {
        let answer = node.run(limit, words).ok()?;
        serde_json::from_str(&answer.out).ok()
    });
    answer.context("no node answers")
}

/// Waits until `/opt/kafka` leads to this release on every node.
pub(super) fn linked(bed: &Bed<'_>, version: &str) -> Result<()> {
    let test = format!("test /opt/kafka -ef /opt/kafka-{version}");
    bed.on_all_nodes(|node| bed.wait(&format!("{node} to link Kafka {version}"), || node.shell(&test)).map(drop))
}

/// Fails unless the broker on every node runs this release.
pub(super) fn runs(bed: &Bed<'_>, version: &str) -> Result<()> {
    for node in bed.nodes() {
        node.ready()?;
        node.shell(&format!(
            "tr '\\0' '\\n' </proc/$(pgrep -u kafka -f kafka.Kafka | head -n 1)/cmdline | grep -q kafka-{version}/"
        ))
        .with_context(|| format!("{node} does not run Kafka {version}"))?;
    }
    bed.node(1).verified().map(|_| ())
}
