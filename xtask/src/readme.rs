//! `cargo xtask readme`: renews the output of `status --cluster` in README.md and the picture of the web page, from
//! three combined KRaft nodes on this machine.

use std::net::Ipv4Addr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use nix::unistd::Uid;

use crate::cargo;
use crate::cluster::{self, Cluster, ClusterSpec, HEALTHY_LIMIT, Variant};
use crate::fetch::{self, CHROMIUM, Fetched};
use crate::files;
use crate::load::Tools;
use crate::process;
use crate::task::{KAFKA_4, Task, wait};

/// The line of the README after which the output stands, up to the end of its block.
const COMMAND: &str = "# kafka-node status --cluster\n";
const PICTURE: &str = "docs/figures/page.png";
const PAGE: &str = "http://127.0.0.1:9645/";
/// Chromium connects to nothing but the page.
const OFFLINE: [&str; 7] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
];

pub fn run(task: &Task) -> Result<()> {
    fetch::programs(task, &[CHROMIUM], "it takes the picture")?;
    let (fetched, binary) = (fetch::release(task, KAFKA_4)?, cargo::kafka_node(task, "debug")?);
    // `Tools` runs the classes of Kafka 2.6.
    let clients = fetch::fetch(task)?;
    cluster::within(task, "readme", false, |dir| {
        let addresses = [1, 2, 3].map(|n| Ipv4Addr::new(127, 0, 0, n));
        let spec = ClusterSpec { addresses: &addresses, heaps: ("256m", "512m"), properties: &[], more: "" };
        Variant::COMBINED.write(dir)?;
        let mut cluster = Cluster::start(dir, &binary, &fetched, &spec)?;
        let done = record(task, &clients, &mut cluster);
        cluster.stop_after(task, done)
    })?;
    task.print(format!("readme: renewed README.md and {PICTURE}"));
    Ok(())
}

fn record(task: &Task, clients: &Fetched, cluster: &mut Cluster) -> Result<()> {
    cluster.await_ready()?;
    let dir = cluster.config.with_file_name("browser");
    files::make_dir(&dir)?;
    let addresses: Vec<Ipv4Addr> = cluster.nodes.iter().map(|node| node.address).collect();
    let tools = Tools::new(task, clients, &dir, &addresses)?;
    ["orders", "payments"].into_iter().try_for_each(|topic| tools.create_topic(topic, &[]))?;
    cluster.await_in_sync(HEALTHY_LIMIT)?;

    let browser = |more: &[&str]| {
        let mut chromium = Command::new("chromium");
        chromium.args(OFFLINE).args(Uid::effective().is_root().then_some("--no-sandbox"));
        process::output(chromium.arg(format!("--user-data-dir={}", dir.display())).args(more).arg(PAGE))
    };
    // The first request makes the node read the cluster.
    wait(HEALTHY_LIMIT, "the page to show all nodes", || {
        let page = browser(&["--dump-dom"])?;
        Ok((page.contains("kafkanode3") && !page.contains("unknown")).then_some(()))
    })?;
    let picture = format!("--screenshot={}", task.root.join(PICTURE).display());
    browser(&[&picture, "--window-size=1100,700", "--hide-scrollbars"])?;

    let status = cluster.run_command(0, 60, &["status", "--cluster"])?;
    ensure!(status.status.success(), "the cluster is not healthy: {}", status.summary());
    let path = task.root.join("README.md");
    let text = files::read(&path)?;
    let (before, rest) = text.split_once(COMMAND).with_context(|| format!("the README has no line {COMMAND}"))?;
    let after = &rest[rest.find("```").context("the block of the output has no end")?..];
    files::write(&path, format!("{before}{COMMAND}{}\n{after}", status.out.trim_end()))
}
