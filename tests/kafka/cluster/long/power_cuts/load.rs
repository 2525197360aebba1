//! A producer that knows when each of its records was acknowledged.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use kafka_node::client::kafka::broker::BrokerClient;

use crate::pause::let_pass;
use crate::quorum::until;

pub const TOPIC: &str = "orders";
pub const PARTITIONS: i32 = 3;
const LIMIT: Duration = Duration::from_secs(5);
const PACE: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
pub struct Acknowledged {
    partition: i32,
    offset: i64,
    pub at: SystemTime,
}

pub struct Load {
    records: Arc<Mutex<Vec<Acknowledged>>>,
    stops: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Load {
    pub fn start(net: &'static str) -> Load {
        let (records, stops) = (Arc::default(), Arc::default());
        let shared = (Arc::clone(&records), Arc::clone(&stops));
        Load { records, stops, thread: thread::spawn(move || produce(net, &shared.0, &shared.1)) }
    }

    pub fn count(&self) -> usize {
        self.records.lock().expect("the records").len()
    }

    /// Call it before the cluster is back, so that no offset is used twice.
    pub fn stop(self) -> Vec<Acknowledged> {
        self.stops.store(true, Ordering::Relaxed);
        self.thread.join().expect("the producer");
        self.records.lock().expect("the records").clone()
    }
}

/// Those of `records` that the leaders do not have.
#[tokio::main(flavor = "current_thread")]
pub async fn lost(net: &str, records: &[Acknowledged]) -> Vec<Acknowledged> {
    let mut lost = Vec::new();
    for partition in 0..PARTITIONS {
        let end = async || leader(net, partition).await?.end_offset(TOPIC, partition, LIMIT).await.ok();
        let end = until("the end of a partition", end).await;
        lost.extend(records.iter().filter(|it| it.partition == partition && it.offset >= end));
    }
    lost
}

#[tokio::main(flavor = "current_thread")]
async fn produce(net: &str, records: &Mutex<Vec<Acknowledged>>, stops: &AtomicBool) {
    let mut leaders = Vec::from_iter((0..PARTITIONS).map(|_| None));
    for partition in (0..PARTITIONS).cycle().take_while(|_| !stops.load(Ordering::Relaxed)) {
        let_pass(PACE);
        let known = &mut leaders[partition as usize];
        let Some(client) = known else {
            *known = leader(net, partition).await;
            continue;
        };
        match client.produce(TOPIC, partition, &[(vec![1], vec![7; 100])], LIMIT).await {
            Ok(offset) => {
                records.lock().expect("the records").push(Acknowledged { partition, offset, at: SystemTime::now() });
            }
            Err(_) => *known = None,
        }
    }
}

async fn leader(net: &str, partition: i32) -> Option<BrokerClient> {
    let broker = |id: i32| BrokerClient::new(format!("{net}.{id}:9092"));
    let partitions = broker(1).partitions(TOPIC, LIMIT).await.ok()??;
    Some(broker(partitions.iter().find(|it| it.index == partition)?.leader?.0))
}
