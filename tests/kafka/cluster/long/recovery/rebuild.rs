//! `kafka-node recover` after all metadata is lost: first with a backup that is out of date, then without one.

use std::fs;
use std::time::Instant;

use super::super::last_copy::{KAFKA_4, kraft_bed};
use super::super::{aged, securing};
use super::{backup, client, fill, has_nothing_to_do, run};
use crate::budget;
use crate::cluster::bed::Bed;
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, START, ready};

const UNKNOWN: &str = "7000000000000000000";
const LATER_TOPICS: &str = "raised 30, younger 30, again 30";

fn remove_metadata(bed: &Bed, n: usize) {
    let logs = ["kafka-a", "kafka-b", "zookeeper"].map(|name| format!("{name}/__cluster_metadata-0"));
    let all = logs.iter().map(String::as_str).chain(["zookeeper/version-2", "transactions/version-2"]);
    for place in all.map(|name| bed.node_dir(n).join(name)).filter(|place| place.exists()) {
        fs::remove_dir_all(place).expect("removed");
    }
}

/// All nodes are killed, and then none has metadata.
fn lose_metadata(bed: &mut Bed) {
    bed.kill_all(None);
    bed.nodes().for_each(|n| remove_metadata(bed, n));
    bed.nodes().for_each(|n| bed.start(n));
    for n in bed.nodes() {
        let roles = bed.load(n).expect("valid").this_node().roles;
        let is_member = roles.zookeeper || roles.controller;
        bed.until_printed(n, "why", if is_member { "finding: " } else { "quorum: no response from kafkanode1" });
    }
    bed.until_printed(1, "why", "from a backup or the brokers' disks");
}

/// Follows the advice of the command, and returns what it has printed in the end.
fn recover(bed: &Bed, options: &str) -> String {
    let mut command = format!("recover --yes --allow-irreversible{options}");
    if bed.nodes().count() > 1 {
        run(bed, 1, &command, false, "ssh kafkanode2 sudo kafka-node backup - > kafkanode2.now.tar");
    }
    for n in bed.nodes().skip(1) {
        let file = bed.config().with_file_name(format!("kafkanode{n}.now.tar")).display().to_string();
        run(bed, n, &format!("backup {file}"), true, "no metadata");
        command += &format!(" --from {file}");
    }
    let begin = Instant::now();
    let said = run(bed, 1, &command, true, "No node has the metadata");
    assert!(said.contains("every partition has a leader"), "{said}");
    assert!(said.contains("serve the offsets that the disks had"), "{said}");
    println!("recover took {:?}", begin.elapsed());
    has_only_corrected_metadata(bed);
    has_nothing_to_do(bed, &command);
    said
}

/// A broker can take any snapshot or prefix of a KRaft log for current, so each snapshot has the youngest topic, and no
/// segment precedes the first one.
fn has_only_corrected_metadata(bed: &Bed) {
    let config = bed.load(1).expect("valid");
    if config.uses_zookeeper() {
        return;
    }
    let log = config.controller.data_dir.join("__cluster_metadata-0");
    let files = fs::read_dir(&log).expect("the log").flatten().map(|entry| entry.path());
    let snapshots = Vec::from_iter(files.filter(|path| path.extension().is_some_and(|kind| kind == "checkpoint")));
    assert!(!snapshots.is_empty() && !log.join("00000000000000000000.log").exists());
    for path in snapshots {
        assert!(String::from_utf8_lossy(&fs::read(&path).expect("a snapshot")).contains("younger"), "{path:?}");
    }
}

fn loses_all_metadata_twice(bed: &mut Bed) {
    fill(bed, "before-backup");
    let acls = usize::from(bed.load(1).expect("valid").security.enabled);
    let earlier = backup(bed, 1);
    client(bed, 1, "after-backup");
    (0..3).for_each(|index| aged::await_removal(bed, &format!("dropped-{index}")));

    lose_metadata(bed);
    recover(bed, &format!(" --from {earlier}"));
    let found =
        bed.until_printed(1, "check", "the retention of 3 topics (compacted, raised, short) may have been raised");
    // Without the ids of topics, nothing shows that one was created again.
    let has_ids =
        ["kafka-a", "kafka-b"].iter().any(|it| bed.node_dir(1).join(it).join("orders-0/partition.metadata").exists());
    let unknown = if has_ids { "2 topics (again, younger) were lost" } else { "1 topic (younger) were lost" };
    assert!(found.contains(unknown), "{found}");
    let restored = format!("360 records, 0 aborted, offset 42, retention 987654321, {acls} ACLs; {LATER_TOPICS}");
    assert_eq!(client(bed, 1, "restored"), restored);
    // The other nodes are not ready until `apply` has added them to the quorum.
    bed.nodes().for_each(|n| _ = bed.until(n, "a ready broker", START, |s| s["services"]["kafka"]["state"] == "ready"));
    run(bed, 1, "recover --restore-retention --yes", false, "add --allow-irreversible");
    let said = run(
        bed,
        1,
        "recover --restore-retention --yes --allow-irreversible",
        true,
        "short      retention.ms           43200000",
    );
    assert!(!said.contains("raised "), "the client has set that limit: {said}");
    bed.until_printed(1, "recover --restore-retention --dry-run", "nothing to do");

    let kept = format!("{earlier}.before-recovery.");
    run(bed, 1, &format!("backup {earlier}"), true, &kept);

    lose_metadata(bed);
    if bed.nodes().count() > 1 {
        let stale = bed.config().with_file_name("kafkanode2.now.tar").display().to_string();
        run(bed, 1, &format!("recover --lost kafkanode2 --from {stale} --yes"), false, "leave out one of the two");
        let third = stale.replace("node2", "node3");
        run(bed, 1, &format!("recover --from {stale} --from {third} --yes"), false, "a broker has run since");
    }
    assert!(recover(bed, "").contains("topic-settings-unknown"));
    let rebuilt = format!("420 records, 0 aborted, offset 42, retention {UNKNOWN}, 0 ACLs; {LATER_TOPICS}");
    assert_eq!(client(bed, 1, "rebuilt"), rebuilt);
    let moving = if bed.nodes().count() > 1 { "moving, " } else { "" };
    let all = format!("(again, compacted, cut, dropped, expired, {moving}orders, raised, reborn, short, younger)");
    bed.until_printed(1, "check", &format!("{all} were lost"));
    run(bed, 1, "recover --restore-retention --yes", true, "nothing to do");
}

#[test]
fn a_combined_node_gets_its_metadata_back() {
    budget::take(2, 130);
    loses_all_metadata_twice(&mut kraft_bed("127.0.150", 1, KAFKA_4, "combined = true\nquorum = 'dynamic'"));
}

mod variants {
    use super::super::super::last_copy::{KAFKA_3, separate_controller};
    use super::*;
    use crate::server_jvm::provided;

    #[test]
    fn a_node_with_zookeeper_gets_its_metadata_back_below_a_chroot() {
        budget::take(2, 130);
        let mut bed = Bed::new("127.0.149", 1, JAVA_11, "");
        let transactions = bed.node_dir(1).join("transactions");
        let more = format!("[zookeeper]\nconnect = '/a/b'\nproperties.dataLogDir = '{}'", transactions.display());
        fs::create_dir(transactions)
            .and_then(|()| fs::create_dir(bed.config().with_file_name("conf.d")))
            .expect("made");
        fs::write(bed.config().with_file_name("conf.d/zookeeper.toml"), more).expect("a drop-in");
        loses_all_metadata_twice(&mut bed);
    }

    #[test]
    fn a_static_quorum_gets_its_metadata_back() {
        budget::take(6, 300);
        let controller = format!("quorum = 'static'\n{}", separate_controller());
        let mut bed = kraft_bed("127.0.147", 3, "KAFKA_NODE_TEST_KAFKA_3_6_HOME", &controller);
        loses_all_metadata_twice(&mut bed);
        bed.nodes().for_each(|n| _ = bed.until(n, "ready", START, ready));
    }

    #[test]
    fn a_secured_zookeeper_with_topic_ids_gets_its_metadata_back_and_stays_closed() {
        budget::take(4, 300);
        let mut bed = Bed::new("127.0.148", 3, JAVA_11, "").with_one_member();
        let home = format!("kafka.home = '{}'", provided(KAFKA_3));
        fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
        fs::write(bed.config().with_file_name("conf.d/release.toml"), home).expect("a drop-in");
        securing::set_key(&bed);
        securing::create_bundles(&bed);
        loses_all_metadata_twice(&mut bed);
        assert_eq!(open_znodes("127.0.148.1:2181"), Vec::<String>::new());
        assert!(say(&bed, 1, &["verify"]).0);
    }

    #[test]
    fn a_controller_that_returns_with_a_snapshot_of_the_lost_metadata_waits() {
        budget::take(4, 150);
        let snapshots = "properties.metadata.log.max.record.bytes.between.snapshots = 2000";
        let mut bed =
            kraft_bed("127.0.152", 3, KAFKA_4, &format!("quorum = 'dynamic'\n{}\n{snapshots}", separate_controller()));
        fill(&mut bed, "before");
        bed.kill_all(None);
        remove_metadata(&bed, 1);
        remove_metadata(&bed, 2);
        [1, 2].into_iter().for_each(|n| bed.start(n));
        bed.until_printed(1, "why", "has no data");
        let command = format!("recover --yes --allow-irreversible --lost kafkanode3 --from {}", backup(&bed, 2));
        run(&bed, 1, &command, true, "Lost too: the records and topics that only kafkanode3 had");
        assert!(client(&bed, 1, "after").starts_with("360 records, 0 aborted, offset 42"));
        bed.start(3);
        bed.until_printed(3, "why", "has begun a new quorum without this controller");
        bed.until_printed(3, "why", "metadata-older");
    }

    /// The znodes of Kafka that everybody may change.
    #[tokio::main(flavor = "current_thread")]
    async fn open_znodes(server: &str) -> Vec<String> {
        let client = zookeeper_client::Client::connect(server).await.expect("a session");
        let mut open = Vec::new();
        for path in ["/", "/cluster/id", "/config/topics/orders", "/brokers/topics/orders/partitions/0/state"] {
            let (acls, _) = client.get_acl(path).await.expect("readable");
            let may_write = |it: &zookeeper_client::Acl| it.permission() != zookeeper_client::Permission::READ;
            open.extend(acls.iter().any(|acl| acl.scheme() == "world" && may_write(acl)).then(|| path.to_owned()));
        }
        open
    }
}
