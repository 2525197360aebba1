//! What three KRaft supervisors at rest do in the shared topics.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::settings::Resource;
use kafka_node::cluster::store::Store;

use super::bed::Bed;
use super::claims::say;
use crate::quorum::until;

const LIMIT: Duration = Duration::from_secs(10);
const PRESENCES: (&str, i32) = ("__kafka_node_presence", 0);
const FALLBACK: (&str, i32) = ("__kafka_node", 1);

async fn leader((topic, partition): (&str, i32)) -> Option<BrokerClient> {
    let partitions = BrokerClient::new("127.0.52.1:9092".to_owned()).partitions(topic, LIMIT).await.ok()??;
    Some(BrokerClient::new(format!("127.0.52.{}:9092", partitions[partition as usize].leader?.0)))
}

async fn end(log: (&str, i32)) -> i64 {
    let read = async || leader(log).await?.end_offset(log.0, log.1, LIMIT).await.ok();
    match read().await {
        Some(end) => end,
        None => until(log.0, read).await,
    }
}

/// The open sockets of a process that are connected to a broker.
fn connections(pid: u32) -> BTreeSet<String> {
    let links = fs::read_dir(format!("/proc/{pid}/fd")).expect("it runs").flatten();
    let open: Vec<_> = links.filter_map(|link| Some(fs::read_link(link.path()).ok()?.display().to_string())).collect();
    let table = fs::read_to_string("/proc/net/tcp").expect("the sockets");
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let to_brokers = rows.filter(|row| row[2].ends_with(&format!(":{:04X}", 9092)) && row[3] == "01");
    to_brokers.map(|row| format!("socket:[{}]", row[9])).filter(|socket| open.contains(socket)).collect()
}

/// The page faults of the children that have exited, which every child has.
fn children(pid: u32) -> String {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
    stat.rsplit(')').next().and_then(|fields| fields.split_whitespace().nth(8)).expect("a number").to_owned()
}

/// Switches the watchdogs on, which have been off from the start. Only then is the topic of the presences created.
pub fn switch_on(bed: &Bed) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let withholds = |n| bed.log_text(n).contains("would create the topic __kafka_node_presence");
        until("each node withholds the topic", async || (1..=3).all(withholds).then_some(())).await;
        assert!(leader(PRESENCES).await.is_none());
    });
    assert!((1..=3).all(|n| say(bed, n, &["watchdog", "on"]).0));
}

pub fn rest(bed: &Bed) {
    let pids = [1, 2, 3].map(|n| bed.supervisor(n));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        // Four presences in a row include two of one node, so a whole interval.
        let look = async || (end(FALLBACK).await, pids.map(children), pids.map(connections));
        let mut quiet = (look().await, end(PRESENCES).await);
        until("presences without a copy, a child or a new connection", async || {
            let (seen, written) = (look().await, end(PRESENCES).await);
            if seen != quiet.0 {
                println!("{seen:?}");
                quiet = (seen, written);
            }
            (written >= quiet.1 + 4).then_some(())
        })
        .await;

        let (topic, keys) = ([Resource::Topic(PRESENCES.0.to_owned())], ["cleanup.policy", "retention.ms"]);
        let settings = leader(PRESENCES).await.expect("a leader").settings(&topic, &keys, LIMIT).await.expect("read");
        assert_eq!(Vec::from_iter(settings[0].topic.values()), ["compact,delete", "3600000"]);

        let store = Store::of(&bed.load(2).expect("a configuration"));
        let online = async || store.presences(LIMIT).await.expect("read").into_iter().flatten().collect::<Vec<_>>();
        assert_eq!(online().await.iter().filter(|node| node.seen.healthy).count(), 3);

        until("a diagnosis without a synced write", async || {
            let ends = async || [end((FALLBACK.0, 0)).await, end(FALLBACK).await];
            let before = ends().await;
            let is_answered = say(bed, 1, &["status", "--cluster"]).0 && say(bed, 1, &["why"]).0;
            (is_answered && ends().await == before).then_some(())
        })
        .await;

        // Each regular read of the documents writes a presence.
        until("an answer to apply between two regular reads", async || {
            let from = end(PRESENCES).await;
            let (is_answered, _) = say(bed, 1, &["apply", "--dry-run"]);
            let log =
                leader(PRESENCES).await?.fetch(PRESENCES.0, PRESENCES.1, from, Duration::ZERO, LIMIT).await.ok()?;
            let readers = BTreeSet::from_iter(log.records.iter().map(|(_, (key, _))| key.as_slice()));
            let has_read = ["kafkanode2", "kafkanode3"].map(|node| readers.contains(node.as_bytes()));
            (is_answered && has_read.contains(&false)).then_some(())
        })
        .await;

        // What a supervisor without rights on the topic of the presences writes, and where it reads.
        let old = br#"{"boot":"b","config":"c","machine":"m","v":1,"version":"0.8.1","well":false,"words":"stopping"}"#;
        let mut client = leader(FALLBACK).await.expect("a leader");
        let record = [(b"kafkanode3".to_vec(), old.to_vec())];
        let mut from = None;
        until("that node", async || {
            from.get_or_insert(client.produce(FALLBACK.0, FALLBACK.1, &record, LIMIT).await.expect("written"));
            online().await.iter().find(|node| node.seen.version == "0.8.1").map(drop)
        })
        .await;
        until("copies for it", async || {
            let log = client.fetch(FALLBACK.0, FALLBACK.1, from?, Duration::ZERO, LIMIT).await.ok()?.records;
            let has = |node: &str| log.iter().any(|(_, (key, _))| key == node.as_bytes());
            (has("kafkanode1") && has("kafkanode2")).then_some(())
        })
        .await;
    });
}
