//! `kafka-node try`: prints how to use a cluster on this machine, and what its nodes do, until Ctrl-C.
//!
//! Effects: through `trial`, files and processes; the clock, signals and the terminal.

use std::fmt::Write;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::value_parser;

use crate::config::{Source, TrialCluster};
use crate::machine::proc::ignores_hangup;
use crate::machine::programs::quoted;
use crate::setup::checksum;
use crate::trial::{NodeUpdate, Nodes, Request, Trial, become_node};

use super::common::{block_on, fail, interrupted, signalled};
use super::{Exit, print};

const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// During the start, the nodes that are not ready print their state this often.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// Arguments of `kafka-node try`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct TryArgs {
    /// Number of nodes, from 1 to 6, on 127.0.0.1, 127.0.0.2 and so on [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=6))]
    nodes: Option<u8>,
    /// Keep configuration and data in this directory, and use them again at the next run
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Port for clients; the nodes also use the next two, with ZooKeeper four [default: 9092]
    #[arg(long, value_parser = value_parser!(u16).range(1024..=i64::from(TrialCluster::LAST_PORT)))]
    port: Option<u16>,
    /// A version to download, a URL, an archive, or an unpacked Kafka; before 3.9 it runs with ZooKeeper [default: the
    /// latest tested version that this machine's Java can run]
    #[arg(long, value_name = "RELEASE")]
    kafka: Option<PathBuf>,
    /// Expected SHA-512 of the archive [default for a download: a known one, or the .sha512 beside it]
    #[arg(long, value_name = "HEX", requires = "kafka", value_parser = checksum)]
    sha512: Option<String>,
}

pub(super) fn run(TryArgs { nodes, dir, port, kafka, sha512 }: TryArgs) -> Exit {
    block_on(async {
        match run_cluster(&Request { kafka, sha512, nodes, port, dir }).await {
            Ok(()) => Exit::Yes,
            Err(error) => fail(Exit::No, &format!("error: {error}")),
        }
    })
}

/// The hidden command with which `try` starts a supervisor.
pub(super) fn node(source: &Source, parent: u32) -> Exit {
    let error = become_node(&source.path, source.node.as_deref().unwrap_or_default(), parent);
    fail(Exit::No, &format!("error: cannot start the node: {error}"))
}

/// The reply of a command that would change the machine for a cluster of `try`.
pub(super) fn refuse(command: &str) -> Exit {
    let help = "for this machine's own node, unset KAFKA_NODE_CONFIG and KAFKA_NODE_NAME";
    fail(Exit::No, &format!("error: {command} is not for a cluster of kafka-node try\n  help: {help}"))
}

async fn run_cluster(request: &Request) -> Result<(), String> {
    let trial = Trial::prepare(request, &mut |text| _ = print(text)).await?;
    let mut nodes = Nodes::of(&trial);
    let followed = tokio::select! {
        // The handlers must exist before the first node does.
        biased;
        () = stop_requested() => {
            print("\nstopping");
            Ok(())
        }
        followed = follow(&trial, &mut nodes) => followed,
    };
    nodes.supervisors().stop(interrupted()).await?;
    // After a failure the logs stay until the next run.
    followed?;
    trial.clean_up()?;
    match trial.keeps_data() {
        true => print(&format!("stopped; the data stays in {}", trial.dir.display())),
        false => print("stopped; the data is deleted"),
    };
    Ok(())
}

/// A closed terminal stops the cluster too, except under nohup.
async fn stop_requested() {
    match ignores_hangup() {
        true => interrupted().await,
        false => signalled().await,
    };
}

/// Starts the nodes, and prints what they do until all have exited.
async fn follow(trial: &Trial, nodes: &mut Nodes<'_>) -> Result<(), String> {
    nodes.start()?;
    print(&format!("starting Kafka {}; the logs are in {}", trial.release.version, trial.dir.display()));
    let begun = Instant::now();
    await_start(nodes).await?;
    print(&format!("ready after {:.1} s\n{}\n", begun.elapsed().as_secs_f64(), instructions(trial, nodes)));

    let mut has_failed = false;
    while nodes.all.iter().any(|node| node.runs()) {
        tokio::time::sleep(LOOK_INTERVAL).await;
        for node in &mut nodes.all {
            let name = &node.config.this_node().name;
            for update in node.look() {
                match update {
                    NodeUpdate::Event(event) if event.severity == "debug" => {}
                    NodeUpdate::Event(event) => _ = print(&format!("{name}: {}", event.text)),
                    NodeUpdate::Exited(exit, _) => {
                        has_failed = !exit.success() && exit.code() != Some(Exit::StayDown.code().into());
                        let how = if has_failed { format!("exited ({exit})") } else { "stopped".to_owned() };
                        let again = format!("; to start it again: kafka-node --node {name} run");
                        let again = if trial.configs.len() > 1 { again.as_str() } else { "" };
                        print(&format!("{name}: kafka-node has {how}{again}"));
                    }
                }
            }
        }
    }
    if has_failed { Err("no node runs any more".to_owned()) } else { Ok(()) }
}

/// Waits until all nodes are healthy, and prints only what is unusual. A log recovery may take any time.
async fn await_start(nodes: &mut Nodes<'_>) -> Result<(), String> {
    let mut last_progress = Instant::now();
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let mut waiting = Vec::new();
        // A node that has left the cluster exits at once.
        for node in nodes.all.iter_mut().filter(|node| !node.config.this_node().leaves) {
            let name = &node.config.this_node().name;
            for update in node.look() {
                match update {
                    NodeUpdate::Event(event) if event.severity == "error" => {
                        _ = print(&format!("{name}: {}", event.text))
                    }
                    NodeUpdate::Event(_) => {}
                    NodeUpdate::Exited(exit, log) => return Err(format!("{name} did not start ({exit}):\n{log}")),
                }
            }
            match &node.status {
                Some(status) if status.is_healthy() => {}
                Some(status) => waiting.push(format!("{name}: {}", status.node.status)),
                None => waiting.push(format!("{name}: kafka-node does not respond yet")),
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }
        if last_progress.elapsed() >= PROGRESS_INTERVAL {
            last_progress = Instant::now();
            print(&waiting.join("\n"));
        }
    }
}

fn instructions(trial: &Trial, nodes: &Nodes<'_>) -> String {
    let first = &trial.configs[0];
    let listeners = first.nodes.iter().filter_map(|node| node.listeners.first());
    let addresses = Vec::from_iter(listeners.map(|listener| listener.advertised.to_string()));
    let mut text = format!("\n  clients   {}\n  web page  http://{}/\n", addresses.join(","), first.http.listen);
    let tools = trial.release.home.join("bin");
    if tools.is_dir() {
        let _ = writeln!(text, "  tools     {}", tools.display());
    }
    let _ = write!(
        text,
        "\nIn another terminal:\n  export KAFKA_NODE_CONFIG={} KAFKA_NODE_NAME={}\n",
        quoted(&trial.main_file().to_string_lossy()),
        first.this_node().name
    );
    let mut command = |words: &str, purpose: &str| _ = writeln!(text, "  {words:<27}  # {purpose}");
    command("kafka-node verify", "writes and reads records");
    command("kafka-node status --cluster", "shows all nodes");
    command("kafka-node why", "says what is wrong, if anything");
    command("kafka-node apply", "after an edit of that file");
    if let Some(status) = nodes.all.last().and_then(|node| node.status.as_ref())
        && let Some(pid) = status.services.kafka.as_ref().and_then(|kafka| kafka.pid)
    {
        command(&format!("kill -9 {pid}"), &format!("crashes the broker of {}; watch it here", status.node.name));
    }
    match trial.keeps_data() {
        true => text + "\nCtrl-C stops Kafka, and keeps its data.\n",
        false => text + "\nCtrl-C stops Kafka, and deletes its data. To keep data, start with --dir DIR.\n",
    }
}
