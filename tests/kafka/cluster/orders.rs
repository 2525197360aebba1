//! A real KRaft node, and a client that writes orders into `__kafka_node`.

use std::fs;
use std::time::Duration;

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::cluster::documents::roll::RollDoc;
use kafka_node::cluster::store::Store;
use kafka_node::model::documents::{ROLL, UPGRADE};
use kafka_node::model::{Migration, MigrationPhase, NodeName, Release, RollVerb};
use serde_json::json;

use super::bed::{Bed, pid_of};
use super::claims::say;
use super::{JAVA_17, START, stop_all_cleanly};
use crate::server_jvm::provided;

const LIMIT: Duration = Duration::from_secs(10);

#[track_caller]
fn says(bed: &Bed, command: &str, is_ok: bool, wanted: &str) -> String {
    let (outcome, said) = say(bed, 1, &Vec::from_iter(command.split(' ')));
    assert!(outcome == is_ok && said.contains(wanted), "{command}: {said}\n{}", bed.story(1));
    said
}

/// A step that makes a node with ZooKeeper put its controller's data aside.
fn new_migration(bed: &Bed) -> RollDoc {
    let (config, node) = (bed.load(1).expect("valid"), NodeName::new("kafkanode1"));
    let cluster = config.cluster_id().expect("an id").to_owned();
    let migration = Some(Migration { phase: MigrationPhase::Copying, cluster, bridge: None });
    let release = Release { kafka: "4.4.0".to_owned(), protocol: None, migration };
    RollDoc::plan("r", RollVerb::Reload, "root", "", "", vec![node.clone()]).with_releases(&[(node, release)])
}

#[tokio::main(flavor = "current_thread")]
async fn produce(bed: &Bed, documents: &[(&str, String)]) {
    let address = format!("{}:9092", bed.load(1).expect("valid").this_node().address);
    let records = documents.iter().map(|(path, text)| (format!("{path}/1000/x").into(), text.clone().into()));
    BrokerClient::new(address).produce("__kafka_node", 0, &Vec::from_iter(records), LIMIT).await.expect("written");
}

#[tokio::main(flavor = "current_thread")]
async fn order(bed: &Bed, roll: RollDoc) {
    Store::of(&bed.load(1).expect("valid")).begin_roll(roll, LIMIT).await.expect("ordered");
}

fn combined_node() -> Bed {
    let bed = Bed::new("127.0.187", 1, JAVA_17, "");
    let text = format!(
        "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.combined = true\nreboot.settle = '1s'\n\
         kafka = {{ home = '{}', heap = '384m' }}\n",
        provided("KAFKA_NODE_TEST_KAFKA_4_HOME")
    );
    fs::create_dir(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
    fs::write(bed.config().with_file_name("conf.d/kraft.toml"), text).expect("the drop-in");
    bed
}

#[test]
fn an_order_needs_a_signature_and_is_checked_all_the_same() {
    let mut bed = combined_node();
    bed.start_all();
    says(&bed, "status --cluster --wait 2m", true, "");
    are_ignored_or_refused(&bed);
    stop_all_cleanly(&mut bed, &[1]);
}

fn are_ignored_or_refused(bed: &Bed) {
    let (key, before) = (bed.config().with_file_name("cluster.key"), pid_of(&bed.status(1), "kafka"));
    says(bed, "key create", false, "--replace");
    says(bed, "key create --replace", true, "cluster.key");
    let download = json!({"v": 1, "check": {"id": "a", "kafka": "4.9.9", "sets_up": true, "answers": []}});
    let stop = json!({"v": 1, "by": "root on kafkanode1"});
    let roll = new_migration(bed).render();
    produce(bed, &[(ROLL, roll), (UPGRADE, download.to_string()), ("/kafka-node/power-down", stop.to_string())]);
    bed.until(1, "ignoring three orders", START, |_| say(bed, 1, &["why"]).1.matches("is ignored").count() == 3);
    for repair in ["roll reset --because test", "upgrade reset --because test", "stop --cluster --withdraw"] {
        says(bed, repair, true, "");
    }

    order(bed, new_migration(bed));
    bed.until(1, "refusing the step", START, |_| say(bed, 1, &["roll", "status"]).1.contains("runs without ZooKeeper"));
    says(bed, "roll abort", true, "");
    assert!(!bed.node_dir(1).join("state/release").exists());
    assert_eq!(pid_of(&bed.status(1), "kafka"), before, "{}", bed.story(1));

    let secret = fs::read_to_string(key).expect("the key");
    let archive = bed.config().with_file_name("support.tar");
    says(bed, &format!("support {}", archive.display()), true, "");
    let archive = String::from_utf8_lossy(&fs::read(archive).expect("the archive")).into_owned();
    assert!(archive.contains("kafkanode1") && !(archive + &bed.log_text(1)).contains(secret.trim()));
}
