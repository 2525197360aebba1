//! The two jobs of `apply` on two brokers, under load and with a kill of all nodes in each.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use kafka_node::model::{BrokerId, PartitionSeen};

use super::edits::{bed, use_kraft};
use crate::budget;
use crate::cluster::JAVA_17;
use crate::cluster::bed::Bed;
use crate::cluster::claims::say;
use crate::quorum::until;

const NET: &str = "127.0.181";
const PARTITIONS: i32 = 4;
const LIMIT: Duration = Duration::from_secs(5);

/// The partition, the offset and the key of a record.
type Written = (i32, i64, Vec<u8>);

fn client(BrokerId(id): BrokerId) -> BrokerClient {
    BrokerClient::new(format!("{NET}.{id}:9092"))
}

fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(future)
}

async fn partitions() -> Option<Vec<PartitionSeen>> {
    client(BrokerId(1)).partitions("t", LIMIT).await.ok()?
}

async fn leader(index: i32) -> Option<BrokerClient> {
    Some(client(partitions().await?.iter().find(|it| it.index == index)?.leader?))
}

async fn write(index: i32, number: u32, bytes: usize) -> Option<Written> {
    let key = number.to_be_bytes().to_vec();
    let offset = leader(index).await?.produce("t", index, &[(key.clone(), vec![7; bytes])], LIMIT).await.ok()?;
    Some((index, offset, key))
}

/// Each partition has 1.5 MB, and its only replica on broker 1.
async fn create_topic() -> Vec<Written> {
    let topic = NewTopic { name: "t", partitions: PARTITIONS, replicas: 1, configs: &[] };
    until("a topic", async || client(BrokerId(1)).create_topic(&topic, LIMIT).await.ok()).await;
    let targets = Vec::from_iter((0..PARTITIONS).map(|index| (("t".to_owned(), index), Some(vec![BrokerId(1)]))));
    client(BrokerId(1)).reassign(&targets, LIMIT).await.expect("a reassignment");
    until("one broker", async || partitions().await?.iter().all(|it| it.replicas == [BrokerId(1)]).then_some(())).await;
    let mut written = Vec::new();
    for number in 0..30 * PARTITIONS {
        written.push(until("a write", async || write(number % PARTITIONS, number as u32, 50_000).await).await);
    }
    written
}

async fn load(stops: Arc<AtomicBool>) -> Vec<Written> {
    let (mut written, mut number) = (Vec::new(), 1000);
    while !stops.load(Ordering::Relaxed) {
        written.extend(write(number % PARTITIONS, number as u32, 100).await);
        number += 1;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    written
}

async fn read(index: i32) -> Option<Vec<Written>> {
    let (mut leader, mut records) = (leader(index).await?, Vec::<Written>::new());
    loop {
        let next = records.last().map_or(0, |last| last.1 + 1);
        let fetched = leader.fetch("t", index, next, Duration::ZERO, LIMIT).await.ok()?;
        if next >= fetched.high_watermark {
            return Some(records);
        }
        records.extend(fetched.records.into_iter().map(|(offset, (key, _))| (index, offset, key)));
    }
}

async fn is_moving() -> Option<()> {
    client(BrokerId(1)).reassigning(LIMIT).await.ok()?.keys().any(|(topic, _)| topic == "t").then_some(())
}

/// Returns the replicas and the leader of each partition at the end.
fn kill_all_during(bed: &mut Bed, job: &[&str]) -> Vec<PartitionSeen> {
    let succeeds = |bed: &Bed, n: usize, words: &[&[&str]], text: &str| {
        let (is_ok, said) = say(bed, n, &[&["apply"][..], &words.concat()].concat());
        assert!(is_ok && said.contains(text), "{said}\n{}", bed.story(n));
    };
    succeeds(bed, 1, &[job, &["--yes", "--detach", "--throttle", "4k"]], "the job has started");
    run(until("a move", is_moving));
    bed.kill_all(None);
    bed.start_all();
    run(until("the move after the kill", is_moving));
    succeeds(bed, 2, &[&["--yes", "--json"]], "\"changed\": false");
    succeeds(bed, 1, &[&["resume", "--throttle", "50m"]], "job, started by");
    succeeds(bed, 1, &[&["status", "--watch"]], "the job is done");
    succeeds(bed, 1, &[job, &["--dry-run"]], "nothing to do");
    run(until("the partitions", partitions))
}

mod variants {
    use super::*;

    #[test]
    fn both_jobs_survive_a_kill_of_all_nodes_under_load() {
        budget::take(4, 150);
        let mut bed = bed(NET, JAVA_17);
        use_kraft(&bed);
        bed.start_all();
        let (mut written, stops) = (run(create_topic()), Arc::new(AtomicBool::new(false)));
        let producer = std::thread::spawn({
            let stops = stops.clone();
            move || run(load(stops))
        });

        let even = kill_all_during(&mut bed, &["balance"]);
        assert_eq!(even.iter().filter(|it| it.replicas == [BrokerId(2)]).count(), 2, "{even:?}");
        for it in kill_all_during(&mut bed, &["replication-factor", "2", "--all"]) {
            let first = even.iter().find(|before| before.index == it.index).map(|before| before.replicas[0]);
            assert_eq!((it.in_sync.len(), Some(it.replicas[0])), (2, first), "{it:?}");
        }

        stops.store(true, Ordering::Relaxed);
        let under_load = producer.join().expect("the producer");
        assert!(under_load.len() > 100, "{} records", under_load.len());
        written.extend(under_load);
        let kept: Vec<Written> =
            (0..PARTITIONS).flat_map(|index| run(until("records", async || read(index).await))).collect();
        written.retain(|record| !kept.contains(record));
        assert_eq!(written, [], "acknowledged records are lost");
    }
}
