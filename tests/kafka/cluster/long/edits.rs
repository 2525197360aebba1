//! Edits of the configuration that must lose nothing, on two brokers and one quorum member.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;

use crate::budget;
use crate::cluster::bed::{Bed, QUICK};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, JAVA_17, START, ready};
use crate::quorum::until;
use crate::server_jvm::provided;

const NODES: [usize; 2] = [1, 2];
const PARTITIONS: i32 = 4;
const LIMIT: Duration = Duration::from_secs(20);

pub fn bed(net: &str, java: &str) -> Bed {
    let bed = Bed::in_memory(
        net,
        2,
        java,
        "[reboot]\nsettle = '1s'\n[kafka.properties]\n'replica.fetch.max.bytes' = 65536\n'message.max.bytes' = 65536\n",
    );
    let text = fs::read_to_string(bed.config()).expect("the configuration");
    fs::write(bed.config(), text.replace("id = 2\n", "id = 2\nroles = ['kafka']\n")).expect("written");
    fs::create_dir(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
    bed
}

fn edit(bed: &Bed, name: &str, text: &str) {
    let text = text.replace("ROOT", &bed.config().with_file_name("{node}").display().to_string());
    fs::write(bed.config().with_file_name(format!("conf.d/{name}.toml")), text).expect("a drop-in");
}

pub fn use_kraft(bed: &Bed) {
    let home = provided("KAFKA_NODE_TEST_KAFKA_4_HOME");
    let controller = format!("[controller]\ndata_dir = 'ROOT/zookeeper'\nheap = '128m'\n{QUICK}");
    edit(
        bed,
        "kraft",
        &format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n[kafka]\nhome = '{home}'\nheap = '384m'\n{controller}"),
    );
}

#[tokio::main(flavor = "current_thread")]
async fn fill_topic(net: &str) {
    let client = |id: i32| BrokerClient::new(format!("{net}.{id}:9092"));
    let topic = NewTopic { name: "t", partitions: PARTITIONS, replicas: 2, configs: &[] };
    until("a topic", async || {
        let controller = client(1).metadata(Some(&[]), LIMIT).await.ok()?.controller?;
        client(controller.0).create_topic(&topic, LIMIT).await.ok()
    })
    .await;
    for index in 0..PARTITIONS {
        let record = [(vec![1], vec![7; 50_000])];
        let mut leader = until("a write", async || {
            let partitions = client(1).partitions("t", LIMIT).await.ok()??;
            let mut leader = client(partitions.iter().find(|it| it.index == index)?.leader?.0);
            leader.produce("t", index, &record, LIMIT).await.ok().map(|_| leader)
        })
        .await;
        for _ in 0..20 {
            leader.produce("t", index, &record, LIMIT).await.expect("a record");
        }
    }
}

/// The bytes of each replica in these directories.
fn sizes(bed: &Bed, directories: &[&str]) -> Vec<u64> {
    let size = |n: usize, index: i32| {
        let segment = |name: &&str| bed.node_dir(n).join(format!("{name}/t-{index}/00000000000000000000.log"));
        directories.iter().filter_map(|name| fs::metadata(segment(name)).ok()).map(|meta| meta.len()).sum()
    };
    NODES.iter().flat_map(|n| (0..PARTITIONS).map(|index| size(*n, index))).collect()
}

fn is_copying(directory: PathBuf) -> bool {
    fs::read_dir(directory).expect("a directory").flatten().any(|it| it.path().to_string_lossy().ends_with("-future"))
}

/// Removes the first directory, which has KRaft's metadata log, and kills all nodes while `apply` drains it.
fn kill_all_during_a_drain(bed: &mut Bed, net: &str) -> Vec<u64> {
    bed.start_all();
    fill_topic(net);
    let before = sizes(bed, &["kafka-a", "kafka-b"]);
    assert!(before.iter().all(|bytes| *bytes > 1_000_000), "{before:?}");
    edit(bed, "disk", "kafka.log_dirs = ['ROOT/kafka-b']");
    let (begun, said) = say(bed, 1, &["apply", "--yes", "--detach", "--throttle", "1k"]);
    assert!(begun, "{said}");
    bed.until(1, "draining", START, |_| NODES.iter().any(|n| is_copying(bed.node_dir(*n).join("kafka-b"))));
    bed.kill_all(None);
    bed.start_all();
    assert_eq!(sizes(bed, &["kafka-a", "kafka-b"]), before);
    for n in NODES {
        let (_, said) = say(bed, n, &["plan", "--diff"]);
        assert!(said.contains("log.dirs"), "{said}\n{}", bed.story(n));
    }
    before
}

fn finish_drain(bed: &Bed, before: &[u64]) {
    let (resumed, said) = say(bed, 1, &["apply", "resume", "--throttle", "50m"]);
    assert!(resumed, "{said}");
    for n in NODES {
        let uses_one =
            || !fs::read_to_string(bed.node_dir(n).join("run/server.properties")).expect("read").contains("kafka-a");
        bed.until(n, "ready without the directory", START, |status| ready(status) && uses_one());
    }
    // The change ends a moment after the last restart. With the same files, this waits for that.
    let (ended, said) = say(bed, 1, &["apply", "--yes"]);
    assert!(ended, "{said}");
    assert_eq!(sizes(bed, &["kafka-b"]), before);
}

mod variants {
    use super::*;

    #[test]
    fn a_drain_survives_a_kill_of_all_nodes_with_zookeeper() {
        budget::take(4, 100);
        let net = "127.0.176";
        let mut bed = bed(net, JAVA_11);
        let before = kill_all_during_a_drain(&mut bed, net);
        finish_drain(&bed, &before);
    }

    #[test]
    fn a_drain_survives_a_kill_of_all_nodes_with_kraft() {
        budget::take(4, 120);
        let net = "127.0.179";
        let mut bed = bed(net, JAVA_17);
        use_kraft(&bed);
        let before = kill_all_during_a_drain(&mut bed, net);
        finish_drain(&bed, &before);
    }
}
