//! The maintenance lock of a KRaft cluster, acquired by two nodes at the same time while a broker dies.

use std::time::{Duration, Instant};

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::cluster::store::Store;
use kafka_node::config::{self, Source};
use kafka_node::model::{NodeName, TokenOutcome};
use nix::sys::signal::Signal;

use super::bed::{Bed, pid_of, signal};

const LIMIT: Duration = Duration::from_secs(10);

pub fn say(bed: &Bed, n: usize, words: &[&str]) -> (bool, String) {
    let begun = Instant::now();
    let output = bed.command(n).args(words).output().expect("kafka-node");
    let said = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    println!("{} ({:.1} s): {said}", words.join(" "), begun.elapsed().as_secs_f32());
    (output.status.success(), said)
}

/// Two nodes repeatedly try to acquire the lock at the same moment. In one round, the broker that leads the log is
/// killed. Returns the node of that broker.
pub fn race(bed: &Bed) -> usize {
    let of = |n: usize| {
        let source = Source { path: bed.config(), node: Some(format!("kafkanode{n}")), host_names: Vec::new() };
        let text = |word: &str| format!("{word}{n}");
        let identity = NodeIdentity {
            // A healthy supervisor would inherit the lock that another machine holds in its name.
            node: NodeName::new(text("rival")),
            machine: text("machine"),
            boot: text("boot"),
            life: text("life"),
            version: text("version"),
            config: text("config"),
        };
        (Store::of(&config::load(&source).unwrap_or_else(|errors| panic!("{errors}"))), identity)
    };
    let ((one, first), (two, second)) = (of(1), of(2));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let mut killed = 0;
        for round in 0..10 {
            if round == 3 {
                let mut client = BrokerClient::new("127.0.52.1:9092".to_owned());
                let log = client.partitions("__kafka_node", LIMIT).await.expect("an answer").expect("a topic");
                let leader = log[0].leader.expect("a leader");
                killed = usize::try_from(leader.0).expect("a node's id");
                let pid = pid_of(&bed.status(killed), "kafka").expect("a broker runs");
                signal(u32::try_from(pid).expect("a pid"), Signal::SIGKILL);
            }
            let begun = Instant::now();
            let outcomes =
                tokio::join!(one.take_lock(&first, "test", "", LIMIT), two.take_lock(&second, "test", "", LIMIT));
            println!("round {round}: {:.2} s", begun.elapsed().as_secs_f32());
            let (holder, other) = match &outcomes {
                (TokenOutcome::Held, TokenOutcome::Taken(who)) => (&first, who),
                (TokenOutcome::Taken(who), TokenOutcome::Held) => (&second, who),
                outcomes => panic!("round {round}: {outcomes:?}"),
            };
            assert!(other.starts_with(holder.node.as_str()), "round {round}: {outcomes:?}");
            let read = two.read_lock(LIMIT).await.expect("the lock");
            assert_eq!(read.holders.len(), 1, "{read:?}");
            for (store, identity) in [(&one, &first), (&two, &second)] {
                store.release_lock(identity, LIMIT).await.expect("given back, or nothing to do");
            }
            assert!(one.read_lock(LIMIT).await.expect("the lock").holders.is_empty());
        }
        killed
    })
}
