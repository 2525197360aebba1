//! Plans the moves for the cluster in a JSON file, and prints the time and the result as JSON. For
//! `cargo xtask bench placement`.

use std::error::Error;
use std::time::Instant;

use kafka_node::membership::placement::{Broker, Goal, Layout, Move, Partition, plan};
use kafka_node::model::BrokerId;
use serde_json::json;

#[derive(serde::Deserialize)]
struct Input {
    /// The ids start at 1.
    brokers: i32,
    goal: Goal,
    /// Topic, index, bytes and replicas.
    partitions: Vec<(String, i32, u64, Vec<BrokerId>)>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("usage: placement-timer FILE")?;
    let input: Input = serde_json::from_slice(&std::fs::read(path)?)?;
    let brokers = (1..=input.brokers).map(|id| (BrokerId(id), Broker { is_up: true, ..Broker::default() })).collect();
    let partitions = input.partitions.into_iter().map(|(topic, index, bytes, replicas)| Partition {
        topic,
        index,
        bytes,
        leader: replicas.first().copied(),
        in_sync: replicas.clone(),
        replicas,
    });
    let layout = Layout { brokers, partitions: partitions.collect(), ..Layout::default() };
    let begun = Instant::now();
    let placement = plan(&layout, &input.goal);
    let seconds = begun.elapsed().as_secs_f64();
    let moves = placement.moves.iter().filter_map(|it| match it {
        Move::Replicas { partition, to } => {
            let partition = &layout.partitions[*partition];
            Some(json!({ "topic": partition.topic, "partition": partition.index, "replicas": to }))
        }
        Move::Directory { .. } => None,
    });
    println!("{}", json!({ "seconds": seconds, "partitions": moves.collect::<Vec<_>>() }));
    Ok(())
}
