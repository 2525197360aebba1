//! A broker loses acknowledged records in unclean elections, and its node reports them. Node 1 has only the quorum.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::edits::use_kraft;
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_17, START, STOP, ready};
use crate::quorum::until;

const NET: &str = "127.0.170";
/// The brokers that have all records, and only the first ones.
const FULL: usize = 2;
const STALE: usize = 3;
const LIMIT: Duration = Duration::from_secs(5);
const SETTINGS: &str = "[kafka.properties]\n'replica.high.watermark.checkpoint.interval.ms' = 200\n";

fn client(id: usize) -> BrokerClient {
    BrokerClient::new(format!("{NET}.{id}:9092"))
}

#[tokio::main(flavor = "current_thread")]
async fn create(name: &str) {
    let configs = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    let topic = NewTopic { name, partitions: 1, replicas: 2, configs: &configs };
    let ask = async |id| client(id).create_topic(&topic, LIMIT).await.ok();
    until("a topic", async || ask(FULL).await.or(ask(STALE).await)).await;
}

#[tokio::main(flavor = "current_thread")]
async fn delete(name: &str) {
    until("a deletion", async || client(FULL).delete_topic(name, LIMIT).await.ok()).await;
}

/// Writes a record as soon as exactly these brokers are in sync.
#[tokio::main(flavor = "current_thread")]
async fn write(topic: &str, in_sync: &[usize]) {
    until("a write", async || {
        let partition = client(in_sync[0]).partitions(topic, LIMIT).await.ok()??.pop()?;
        let mut ids = Vec::from_iter(partition.in_sync.iter().map(|id| id.0 as usize));
        ids.sort();
        (ids == in_sync).then_some(())?;
        client(partition.leader?.0 as usize).produce(topic, 0, &[(vec![1], vec![7])], LIMIT).await.ok()
    })
    .await;
}

fn stop(bed: &mut Bed, n: usize) {
    bed.terminate(n);
    bed.ended(n, STOP);
}

/// The supervisor gets the signal first; otherwise it would restart or fence the broker.
fn signal_node(bed: &Bed, broker: u32, which: Signal) {
    [bed.supervisor(FULL), broker].into_iter().for_each(|pid| signal(pid, which));
}

fn until_lost(bed: &Bed, partitions: Value) -> Value {
    bed.until(FULL, "reporting the loss", START, |status| status["losses"][0]["partitions"] == partitions)
}

fn loses_records(is_kraft: bool) {
    let timeout = if is_kraft { "" } else { "'zookeeper.session.timeout.ms' = 6000\n" };
    let mut bed = Bed::in_memory(NET, 3, JAVA_17, &format!("{SETTINGS}{timeout}"));
    let mut text = fs::read_to_string(bed.config()).expect("the configuration");
    for (n, role) in [(1, if is_kraft { "controller" } else { "zookeeper" }), (FULL, "kafka"), (STALE, "kafka")] {
        text = text.replace(&format!("id = {n}\n"), &format!("id = {n}\nroles = ['{role}']\n"));
    }
    fs::write(bed.config(), text).expect("written");
    if is_kraft {
        fs::create_dir(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
        use_kraft(&bed);
    }
    bed.start_all();
    for topic in ["running", "killed", "whole", "deleted"] {
        create(topic);
        write(topic, &[FULL, STALE]);
    }
    let broker = pid_of(&bed.status(FULL), "kafka").expect("a broker") as u32;

    stop(&mut bed, STALE);
    delete("deleted");
    write("running", &[FULL]);
    signal_node(&bed, broker, Signal::SIGSTOP);
    bed.start(STALE);
    write("running", &[STALE]);
    signal_node(&bed, broker, Signal::SIGCONT);
    let status = until_lost(&bed, json!(["running-0"]));
    assert_eq!(pid_of(&status, "kafka"), Some(broker.into()), "the broker has not restarted");
    for command in ["why", "check"].into_iter().filter(|_| is_kraft) {
        bed.until_printed(STALE, command, "stray-partitions: Kafka has set aside 1 partition");
    }

    write("killed", &[FULL, STALE]);
    stop(&mut bed, STALE);
    write("killed", &[FULL]);
    bed.until(FULL, "with a checkpoint", START, |_| {
        let file = |log_dir| bed.node_dir(FULL).join(log_dir).join("replication-offset-checkpoint");
        let mut texts = ["kafka-a", "kafka-b"].into_iter().flat_map(|log_dir| fs::read_to_string(file(log_dir)));
        texts.any(|text| text.contains("killed 0 3"))
    });
    signal_node(&bed, broker, Signal::SIGKILL);
    bed.ended(FULL, STOP);
    bed.start(STALE);
    write("killed", &[STALE]);
    bed.start(FULL);
    until_lost(&bed, json!(["killed-0", "running-0"]));

    bed.until(FULL, "ready", START, ready);
    bed.until_printed(FULL, "why", "; partitions killed-0, running-0 (last ");
    let (_, history) = say(&bed, FULL, &["history"]);
    assert_eq!(history.matches("records-truncated").count(), 2, "{history}");
    let (mut http, mut metrics) = (TcpStream::connect(format!("{NET}.{FULL}:9645")).expect("a port"), String::new());
    http.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").and_then(|()| http.read_to_string(&mut metrics)).expect("metrics");
    let series = "kafka_node_loss{loss=\"records-truncated\",topic=\"killed\",partition=\"0\"} 1";
    assert!(metrics.contains(series), "{metrics}");
    assert_eq!(bed.status(STALE)["losses"], Value::Null);
    bed.kill_all(None);
}

mod variants {
    use super::*;

    #[test]
    fn a_truncation_of_acknowledged_records_is_reported_with_zookeeper_and_with_kraft() {
        budget::take(3, 120);
        loses_records(false);
        loses_records(true);
    }
}
