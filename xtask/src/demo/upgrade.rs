//! `cargo xtask demo --upgrade`: three nodes with Kafka 2.6.0 and ZooKeeper become Kafka 4.4.0 without it, while a
//! producer writes and a consumer group reads. Prints one line for each step, and at the end what the clients lost.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, ClusterSpec, HEALTHY_LIMIT};
use crate::fetch::{self, Fetched};
use crate::load::{Load, MEMBERS, PLAIN, TOPIC, Tools};
use crate::task::{KAFKA_3, KAFKA_4, Task, sleep, wait};

/// The maximum time of the whole way.
const LIMIT: Duration = Duration::from_secs(1800);
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// Records per second.
const THROUGHPUT: u32 = 100;
/// The nodes need a second to settle in place of the default minutes.
const SETTINGS: &str =
    "\n[controller]\ndata_dir = \"DIR/{node}/controller\"\nheap = \"160m\"\n[reboot]\nsettle = \"1s\"\n";

/// All releases, beside each other as `kafka-node setup` unpacks them. Kafka 4 needs Java 17, and the others also run
/// on it.
pub fn releases(task: &Task) -> Result<Fetched> {
    fetch::release(task, KAFKA_3)?;
    fetch::release(task, KAFKA_4)?;
    fetch::release(task, crate::task::KAFKA)
}

pub fn perform(task: &Task, binary: &Path, fetched: &Fetched, dir: &Path) -> Result<()> {
    let addresses = [1, 2, 3].map(|n| Ipv4Addr::new(127, 0, 0, n));
    let more = SETTINGS.replace("DIR", &dir.display().to_string());
    let spec = ClusterSpec { addresses: &addresses, heaps: ("160m", "400m"), properties: &[], more: &more };
    let tools = Tools::new(task, fetched, dir, &addresses)?;
    let mut cluster = Cluster::start(dir, binary, fetched, &spec)?;
    let done = cluster.await_ready().and_then(|()| tools.create_topic(TOPIC, &[])).and_then(|()| {
        let load = Load::begin(tools, THROUGHPUT, PLAIN, MEMBERS, || cluster.await_in_sync(HEALTHY_LIMIT))?;
        task.print("demo: a producer writes with acks=all, and a consumer group reads");
        let migrated = migrate(task, &cluster);
        let cost = load.end(task, migrated)?;
        task.print(format!("demo: all nodes run Kafka {KAFKA_4} without ZooKeeper. Records: {cost}"));
        ensure!(cost.failed + cost.lost == 0, "{cost}");
        Ok(())
    });
    cluster.stop_after(task, done)
}

/// Starts the upgrade, and prints each step that is done.
fn migrate(task: &Task, cluster: &Cluster) -> Result<()> {
    let options = ["upgrade", "--to", KAFKA_4, "--yes", "--soak", "0", "--through", "--allow-readers", "--detach"];
    let begun = cluster.run_command(0, 600, &options)?;
    ensure!(begun.status.success(), "`kafka-node upgrade` exited ({}): {}", begun.status, begun.summary());
    let mut shown = 0;
    wait(LIMIT, "the upgrade to finish", || {
        sleep(STATUS_INTERVAL)?;
        let answer = cluster.run_command(0, 30, &["upgrade", "status"])?;
        // The first line is the summary.
        let done: Vec<&str> = answer.out.lines().skip(1).filter(|line| line.ends_with(": done")).collect();
        done.iter().skip(shown).for_each(|line| task.print(format!("demo: {line}")));
        shown = shown.max(done.len());
        let summary = answer.out.lines().next().unwrap_or_default();
        ensure!(!summary.contains(": stopped at"), "the upgrade has stopped\n{}", answer.out);
        Ok(summary.ends_with(": done").then_some(()))
    })
}
