//! The topics that `kafka-node recover` makes of the brokers' disks and a backup, and how they are written.

use std::collections::{BTreeMap, BTreeSet};

use kafka_node_core::config::{self, Config};
use kafka_node_core::model::BrokerId;
use kafka_node_core::model::settings::Settings;
use kafka_node_core::recover::freshness::{self, Freshness, Leadership, Leaderships};
use kafka_node_core::recover::new_epoch::{self, EPOCH_JUMP};
use kafka_node_core::recover::rebuild::{
    BrokerDisks, Facts, Former, FormerTopic, Origin, Rebuilt, Refusal, Replica, Served, Topic, rebuild,
};
use kafka_node_core::recover::retention::{self, Extent};
use kafka_node_core::recover::tiered::Risk;
use kafka_node_core::recover::tree::{Acl, Tree};
use kafka_node_core::recover::{topic_records, topic_znodes};
use kafka_node_core::start_guard::copies::LogEnd;
use kafka_node_core::start_guard::image::Image;

const HOUR: i64 = 3_600_000;
const NOW: i64 = 1_800_000_000_000;
const IDS: [&str; 2] = ["MkU3OEVBNTcwNTJENDM2Qg", "AkU3OEVBNTcwNTJENDM2Qg"];

fn config(properties: &str) -> Config {
    let nodes: String =
        (1..=4).map(|id| format!("[[node]]\nname = 'n{id}'\nid = {id}\naddress = '10.0.0.{id}'\n")).collect();
    let text = format!("[kafka.properties]\n{properties}\n{nodes}");
    config::read(&[("test".to_owned(), text)], Some("n1"), &[]).unwrap_or_else(|error| panic!("{error}"))
}

/// A replica of `orders` whose first record is an hour old.
fn replica(index: i32, epoch: i32, offset: i64) -> Replica {
    let extent = Extent { oldest: Some(NOW - HOUR), bytes: 1000 };
    let topic_id = Some(IDS[0].to_owned());
    Replica {
        topic: "orders".to_owned(),
        index,
        topic_id,
        end: LogEnd { epoch, offset },
        extent,
        first: Some(0),
        first_remote: None,
        last_epoch: None,
        acknowledged: None,
        written_at: None,
        served: Served::Unknown,
    }
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn settings(pairs: &[(&str, &str)]) -> Settings {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn backup(replicas: &[&[i32]], own: &[(&str, &str)]) -> Former {
    let replicas = (0..).zip(replicas.iter().map(|it| ids(it))).collect();
    let orders = FormerTopic { id: Some(IDS[0].to_owned()), replicas, settings: settings(own) };
    Former { topics: [("orders".to_owned(), orders)].into(), ..Former::default() }
}

/// Broker 4 is lost.
fn rebuilt(properties: &str, former: &Former, replicas: &[(i32, Replica)]) -> Result<Rebuilt, Refusal> {
    let mut disks: BTreeMap<BrokerId, BrokerDisks> = BTreeMap::new();
    for (broker, replica) in replicas {
        let disks = disks.entry(BrokerId(*broker)).or_default();
        disks.cluster_ids.insert("ours".to_owned());
        disks.replicas.push(replica.clone());
    }
    rebuild(&Facts {
        config: &config(properties),
        former,
        disks: &disks,
        lost: &BTreeSet::from([BrokerId(4)]),
        now: NOW,
        risks_tiered: false,
    })
}

fn orders(properties: &str, former: &Former, replicas: &[(i32, Replica)]) -> Topic {
    rebuilt(properties, former, replicas).expect("topics").topics.remove(0)
}

fn layout(topic: &Topic) -> Vec<(Vec<BrokerId>, i32)> {
    topic.partitions.iter().map(|partition| (partition.replicas.clone(), partition.fullest.0)).collect()
}

#[test]
fn every_disk_keeps_its_replica_and_the_fullest_leads() {
    let disks = [(1, replica(0, 3, 200)), (2, replica(0, 4, 100)), (3, replica(1, 0, 5)), (2, replica(1, 0, 5))];
    let former = backup(&[&[1, 2, 4], &[1, 3], &[4, 3]], &[]);
    // Partition 1 was moved from broker 1 to 2, and no disk has partition 2.
    assert_eq!(layout(&orders("", &former, &disks)), [(ids(&[1, 2, 4]), 2), (ids(&[3, 2]), 3), (ids(&[4, 3]), 3)]);
    assert_eq!(rebuilt("", &former, &disks).expect("topics").epoch, 4 + EPOCH_JUMP);

    let with_gap = [(1, replica(0, 0, 1)), (2, replica(0, 0, 1)), (1, replica(2, 0, 1))];
    let unknown = orders("", &Former::default(), &with_gap);
    assert_eq!(layout(&unknown), [(ids(&[1, 2]), 1), (ids(&[2, 3]), 2), (ids(&[3, 1]), 1)]);
    assert_eq!(Vec::from_iter(unknown.partitions.iter().map(|it| it.is_on_disk)), [true, false, true]);
}

#[test]
fn a_topic_that_was_created_again_gets_the_id_of_its_disks_and_none_of_the_old_settings() {
    let again = Replica { topic_id: Some(IDS[1].to_owned()), ..replica(0, 0, 9) };
    let topic = orders("", &backup(&[&[1], &[1]], &[("retention.ms", "5")]), &[(2, again.clone())]);
    assert_eq!((&topic.origin, topic.id.as_deref()), (&Origin::CreatedAgain(IDS[0].to_owned()), Some(IDS[1])));
    assert!(layout(&topic) == [(ids(&[2]), 2)] && retention::is_unknown(&topic.settings));
    let both = rebuilt("", &Former::default(), &[(1, replica(0, 0, 9)), (2, again)]);
    assert!(matches!(both, Err(Refusal::TwoTopics { .. })));
}

#[test]
fn what_is_not_of_this_cluster_or_would_open_it_is_refused() {
    let (nothing, real) = (Former::default(), (1, replica(0, 0, 9)));
    let named = |topic: &str, index, topic_id| Replica { topic: topic.to_owned(), index, topic_id, ..replica(0, 0, 9) };
    for foreign in
        [named("orders.copy", 0, real.1.topic_id.clone()), named("save", 20_260_131, None), named("a b", 0, None)]
    {
        let refusal = rebuilt("", &nothing, &[(2, foreign.clone()), real.clone()]).expect_err("refused").to_string();
        assert!(refusal.contains(&format!("{}-{} on n2", foreign.topic, foreign.index)), "{refusal}");
    }
    let disks = [real];
    assert_eq!(rebuilt("", &nothing, &[]), Err(Refusal::NothingLeft));
    let other = Former { cluster_id: Some("theirs".to_owned()), ..Former::default() };
    assert!(matches!(rebuilt("", &other, &disks), Err(Refusal::TwoClusters(..))));
    let open =
        "authorizer.class.name = 'kafka.security.authorizer.AclAuthorizer'\nallow.everyone.if.no.acl.found = true";
    assert_eq!(rebuilt(open, &nothing, &disks), Err(Refusal::WouldOpen("orders".to_owned())));
    assert!(rebuilt(open, &backup(&[&[1]], &[]), &disks).is_ok());
}

#[test]
fn the_fullest_replica_leads_in_spite_of_unclean_elections_and_groups_keep_their_partitions() {
    let stops = |properties, offset| {
        let topic = orders(properties, &backup(&[&[1, 2]], &[]), &[(1, replica(0, 0, 9)), (2, replica(0, 0, offset))]);
        topic.settings.get("unclean.leader.election.enable").is_some_and(|value| value == "false")
    };
    let unclean = "unclean.leader.election.enable = true";
    assert_eq!([stops(unclean, 10), stops(unclean, 9), stops("", 10)], [true, false, false]);

    let count = |indexes: &[i32]| {
        let offsets = |index: &i32| (1, Replica { topic: "__consumer_offsets".to_owned(), ..replica(*index, 0, 9) });
        orders("", &Former::default(), &Vec::from_iter(indexes.iter().map(offsets))).partitions.len()
    };
    assert_eq!([count(&[0, 1, 3, 48]), count(&[0, 1, 2])], [50, 3]);
}

#[test]
fn a_limit_of_the_backup_is_on_hold_only_if_it_would_soon_delete() {
    let held = |properties, own: &[(&str, &str)]| {
        retention::restorable(&orders(properties, &backup(&[&[1]], own), &[(1, replica(0, 0, 9))]).settings)
    };
    assert_eq!(held("", &[]), []);
    assert_eq!(held("", &[("retention.ms", "86400000")]), [("retention.ms", Some(86_400_000))]);
    assert_eq!(held("log.retention.hours = 12", &[]), [("retention.ms", None)]);
    assert_eq!(held("log.retention.hours = 12", &[("retention.ms", "-1")]), []);
    assert_eq!(held("log.retention.hours = 12", &[("cleanup.policy", "compact")]), [("min.compaction.lag.ms", None)]);
    assert_eq!(
        held("log.cleanup.policy = 'compact'", &[("max.compaction.lag.ms", "9")]),
        [("min.compaction.lag.ms", None), ("max.compaction.lag.ms", Some(9))]
    );
    assert_eq!(
        held("log.cleaner.max.compaction.lag.ms = 9", &[("cleanup.policy", "compact")])[1],
        ("max.compaction.lag.ms", None)
    );
    assert_eq!(held("", &[("retention.bytes", "1500")]), [("retention.bytes", Some(1500))]);
    assert_eq!(held("log.retention.bytes = 5000", &[]), []);
    let dynamic = Former { defaults: vec![settings(&[("log.retention.ms", "1000")])], ..backup(&[&[1]], &[]) };
    assert_eq!(retention::restorable(&orders("", &dynamic, &[(1, replica(0, 0, 9))]).settings).len(), 1);
    for of_operator in ["-1", "604800000", "9223372036854775807"] {
        assert_eq!(retention::held(of_operator), None);
    }
}

#[test]
fn an_unknown_topic_loses_no_record_to_any_default_and_an_internal_one_is_as_kafka_makes_it() {
    let defaults = "log.retention.bytes = 5000\nlog.cleanup.policy = 'compact'";
    let topic = orders(defaults, &Former::default(), &[(1, replica(0, 0, 9))]);
    let never = "7000000000000000000";
    assert_eq!(
        topic.settings,
        settings(&[("retention.ms", never), ("retention.bytes", never), ("cleanup.policy", "delete")])
    );
    for name in ["__consumer_offsets", "__transaction_state", "__kafka_node", "__kafka_node_presence"] {
        let internal = orders("", &Former::default(), &[(1, Replica { topic: name.to_owned(), ..replica(0, 0, 9) })]);
        assert!(
            internal.settings["cleanup.policy"] == "compact" && !retention::is_unknown(&internal.settings),
            "{name}"
        );
    }
}

#[test]
fn the_retention_of_the_presences_is_not_held() {
    for (name, is_held) in [("orders", true), ("__kafka_node_presence", false)] {
        let mut former = backup(&[&[1]], &[("cleanup.policy", "compact,delete"), ("retention.ms", "3600000")]);
        let stored = former.topics.remove("orders").expect("the topic");
        former.topics.insert(name.to_owned(), stored);
        let topic = orders("", &former, &[(1, Replica { topic: name.to_owned(), ..replica(0, 0, 9) })]);
        assert_eq!(topic.settings.contains_key("retention.ms"), is_held, "{name}");
    }
}

#[test]
fn the_records_of_a_rebuilt_topic_are_read_back() {
    let rebuilt = rebuilt("", &Former::default(), &[(1, replica(0, 0, 9)), (2, replica(0, 0, 10))]).expect("topics");
    for (release, last_leader) in [("3.6.2", None), ("4.4.0", Some(BrokerId(2)))] {
        let mut image = Image::default();
        for record in topic_records::of_new_cluster(&config(""), release) {
            image.apply(&record).expect("a record");
        }
        for record in topic_records::corrections(&rebuilt, &image).expect("ids") {
            image.apply(&record).expect("a record");
        }
        let state = image.partitions_of(BrokerId(1), false).remove(0);
        assert_eq!((state.replicas, state.in_sync, state.leader), (ids(&[1, 2]), ids(&[2]), None));
        assert_eq!(state.last_leader, last_leader, "{release}");
        assert_eq!(topic_records::former(&image).topics["orders"].settings, rebuilt.topics[0].settings);
    }
}

#[test]
fn the_znodes_survive_a_snapshot_without_the_orders_of_the_backup() {
    let mut tree = Tree::of_new_server();
    for path in
        ["/k/admin/delete_topics/orders", "/k/admin/reassign_partitions", "/k/kafka-node/roll", "/k/kafka-acl/x"]
    {
        tree.set(path, b"{}".to_vec());
    }
    tree.set("/k/config/topics/orders", br#"{"version":1,"config":{"retention.ms":"5","flush.ms":"7"}}"#.to_vec());
    tree.set("/k/brokers/topics/orders", br#"{"partitions":{"0":[3,1]},"removing_replicas":{"0":[3]}}"#.to_vec());
    let rebuilt = rebuilt("", &topic_znodes::former(&tree, "/k"), &[(1, replica(0, 0, 9))]).expect("topics");
    topic_znodes::correct(&mut tree, "/k", &rebuilt, NOW);

    tree.close(|path| path.starts_with("/k/brokers").then(|| Acl::protected("kafka")));
    assert!(tree.is_open("/k/config") && !tree.is_open("/k/brokers/topics/orders"));
    let snapshot = tree.snapshot(7, NOW);
    assert_eq!(Tree::read(&[("snapshot.7".to_owned(), snapshot.clone())]), Ok((tree.clone(), 7)));
    let after = topic_znodes::former(&tree, "/k");
    assert_eq!((after.cluster_id.as_deref(), after.topics["orders"].id.as_deref()), (Some("ours"), Some(IDS[0])));
    assert_eq!(after.topics["orders"].replicas[&0], ids(&[1]));
    assert_eq!(
        after.topics["orders"].settings,
        settings(&[("retention.ms", "9000000000000000005"), ("flush.ms", "7")])
    );
    assert_eq!((tree.children("/k/admin"), tree.children("/k/admin/delete_topics")), (vec!["delete_topics"], vec![]));
    assert!(tree.children("/k/kafka-node").is_empty() && tree.data("/k/kafka-acl/x").is_some());

    // A snapshot that was still being written is passed over, but no transaction may be missing.
    let cut = ("snapshot.9".to_owned(), snapshot[..snapshot.len() - 20].to_vec());
    let (name, log, _) = new_epoch::transaction_log(3, NOW, &topic_znodes::raise_producer_ids("/k", NOW + 1));
    let read = |files: &[(String, Vec<u8>)]| Tree::read(files).map(|(_, zxid)| zxid);
    assert_eq!(
        read(&[("snapshot.7".to_owned(), snapshot), cut.clone(), (name.clone(), log.clone())]),
        Ok((3 << 32) + 1)
    );
    let (replayed, _) =
        Tree::read(&[("snapshot.7".to_owned(), tree.snapshot(7, NOW)), (name.clone(), log.clone())]).expect("whole");
    let ids = replayed.data("/k/latest_producer_id_block").map(String::from_utf8_lossy);
    assert!(ids.is_some_and(|ids| ids.contains("1800000000001000")));
    assert!(read(&[cut, (name, log)]).is_err_and(|error| error.contains("lacks a whole")));
}

#[test]
fn producer_ids_are_above_those_of_a_recovery_that_has_left_no_trace() {
    let first = new_epoch::safe_producer_id(5000, NOW);
    assert!(new_epoch::safe_producer_id(0, NOW + 1000) >= first + 1_000_000);
    assert!(new_epoch::safe_producer_id(first, NOW - HOUR) > first, "the clock was set back");
}

#[test]
fn no_broker_waits_for_a_partition_that_begins_empty_until_it_has_had_a_leader() {
    for epoch in [0, EPOCH_JUMP / 2] {
        let rebuilt = rebuilt("", &backup(&[&[1, 2], &[1, 2]], &[]), &[(1, replica(0, epoch, 9))]).expect("topics");
        let mut image = Image::default();
        for record in topic_records::corrections(&rebuilt, &image).expect("ids") {
            image.apply(&record).expect("a record");
        }
        let guarded = |image: &Image| Vec::from_iter(image.partitions_of(BrokerId(1), false).iter().map(|it| it.id.1));
        assert_eq!(guarded(&image), [0]);
        let id = kafka_node_core::model::DirectoryId::parse(IDS[0]).expect("an id").0;
        let election = [&[1, 5, 0, 0, 0, 0, 1][..], &id, &[1, 1, 4, 0, 0, 0, 1]].concat();
        image.apply(&election).expect("a record");
        assert_eq!(guarded(&image), [0, 1]);
    }
}

/// A replica of Kafka 2.6 that got its last record at the second 1000.
fn without_id(index: i32, epoch: i32, offset: i64, served: Served) -> Replica {
    Replica { topic_id: None, served, written_at: Some(1000), ..replica(index, epoch, offset) }
}

#[test]
fn a_forgotten_directory_is_named_and_becomes_no_replica() {
    let live = (1, without_id(0, 0, 100, Served::Until(1000)));
    let fresh = Former { as_of: Some(990), ..backup(&[&[1, 4]], &[]) };
    let of_deleted_topic = backup(&[&[2, 1]], &[]);
    let none = Former::default();
    for (former, served) in [(&fresh, Served::No), (&fresh, Served::Until(5))] {
        let old = |index| (2, Replica { written_at: Some(4), ..without_id(index, 1, 300, served) });
        let disks = [live.clone(), old(0), old(1)];
        let made = rebuilt("", former, &disks).expect("topics");
        let [(replicas, 1)] = &layout(&made.topics[0])[..] else { panic!("{made:?}") };
        assert!(!replicas.contains(&BrokerId(2)) && made.leftovers.len() == 2, "{made:?}");
    }
    // An outdated ensemble may have made the other copy.
    for former in [&of_deleted_topic, &fresh, &none] {
        let disks = [live.clone(), (2, without_id(0, 1, 300, Served::No))];
        assert!(matches!(rebuilt("", former, &disks), Err(Refusal::Rivals { .. })));
    }
    let added = orders("", &fresh, &[live.clone(), (2, without_id(1, 0, 300, Served::No))]);
    assert_eq!(Vec::from_iter(added.partitions.iter().map(|it| it.is_doubtful)), [false, true]);
    let was_down = (2, without_id(0, 1, 300, Served::Until(5)));
    assert!(matches!(rebuilt("", &none, &[live, was_down]), Err(Refusal::Rivals { .. })));
}

#[test]
fn a_directory_that_is_new_or_has_no_rival_is_no_leftover() {
    let fresh = Former { as_of: Some(990), ..backup(&[&[1]], &[]) };
    for served in [Served::Unknown, Served::Until(995)] {
        let disks = [(1, without_id(0, 0, 100, Served::Until(1000))), (2, without_id(0, 1, 101, served))];
        let moved = orders("", &fresh, &disks);
        assert_eq!(layout(&moved), [(ids(&[1, 2]), 2)]);
        assert!(moved.partitions[0].has_surplus && moved.partitions[0].do_copies_differ());
    }
    for former in [fresh, Former::default()] {
        assert!(orders("", &former, &[(1, without_id(0, 0, 100, Served::No))]).partitions[0].is_on_disk);
    }
}

const TIERING: &str = "remote.log.storage.system.enable = true";
const TIERED: (&str, &str) = ("remote.storage.enable", "true");

fn with_remote_records() -> (i32, Replica) {
    (1, Replica { first: Some(35), first_remote: Some(0), ..replica(0, 0, 40) })
}

#[test]
fn a_topic_with_remote_records_is_tiered_and_all_its_limits_are_on_hold() {
    let size = ("retention.bytes", "1000000000");
    for former in [backup(&[&[1]], &[TIERED, size]), backup(&[&[1]], &[size, ("cleanup.policy", "compact")])] {
        let made = rebuilt(TIERING, &former, &[with_remote_records()]).expect("topics");
        let mut all = former.topics["orders"].settings.clone();
        all.extend(made.topics[0].settings.clone());
        assert_eq!(retention::restorable(&all), [("retention.ms", None), (size.0, Some(1_000_000_000))]);
        assert!(all[TIERED.0] == "true" && all.get("cleanup.policy").is_none_or(|it| it == "delete"));
        assert_eq!(Vec::from_iter(made.expected().iter().map(|it| (it.first, it.end))), [(Some(0), 40)]);
    }
    let unknown = orders(TIERING, &Former::default(), &[with_remote_records()]).settings;
    assert!(unknown[TIERED.0] == "true" && retention::is_unknown(&unknown));
    assert!(!orders(TIERING, &Former::default(), &[(1, replica(0, 0, 9))]).is_tiered);
    assert!(!orders("", &Former::default(), &[with_remote_records()]).is_tiered);
}

#[test]
fn remote_records_that_cannot_be_protected_are_not_risked() {
    let risk = |properties, former: &Former, disks: &[(i32, Replica)]| match rebuilt(properties, former, disks) {
        Err(Refusal::Tiered(risk)) => risk,
        other => panic!("{other:?}"),
    };
    let none = Former::default();
    let two = backup(&[&[1], &[4]], &[TIERED]);
    let index = (1, Replica { topic: "__remote_log_metadata".to_owned(), topic_id: None, ..replica(0, 0, 9) });
    assert_eq!(risk(TIERING, &two, &[with_remote_records()]), Risk::NoDisk("orders-1".to_owned()));
    assert_eq!(risk("", &none, &[with_remote_records(), index.clone()]), Risk::SwitchedOff("orders".to_owned()));
    assert!(matches!(risk("confluent.tier.feature = true", &none, &[with_remote_records()]), Risk::Foreign(_)));
    let of_0_5_0 = r#"{"topic":"a","index":0,"topic_id":null,"end":{"epoch":0,"offset":9},"oldest":1,"bytes":9}"#;
    assert_eq!(risk(TIERING, &none, &[(1, serde_json::from_str(of_0_5_0).expect("readable"))]), Risk::Unread);

    let deleted = rebuilt(TIERING, &two, &[index]).expect("topics");
    assert!(deleted.absent_tiered == ["orders"] && deleted.topics.len() == 1);
    assert_eq!(deleted.topics[0].settings["retention.ms"], "-1");
    let mut tree = Tree::of_new_server();
    tree.set("/brokers/topics/orders/partitions/0/state", Vec::new());
    topic_znodes::correct(&mut tree, "", &deleted, NOW);
    assert_eq!(tree.children("/brokers/topics"), ["__remote_log_metadata"]);
    assert_eq!(risk("", &two, &[(1, replica(0, 0, 9))]), Risk::SwitchedOff("orders".to_owned()));
}

#[test]
fn a_later_epoch_or_another_partition_shows_that_a_server_has_missed_changes() {
    let known = |index, epoch, in_sync: &[i32]| {
        let leadership = Leadership { topic_id: Some(IDS[0].to_owned()), epoch, in_sync: ids(in_sync) };
        Leaderships::from([(("orders".to_owned(), index), leadership)])
    };
    let epochs = |index, epoch| known(index, epoch, &[1, 2, 4]);
    let judge = |running: &[Leaderships], disks: &[Replica]| {
        freshness::judge(&epochs(0, 3), 500, &ids(&[4]), running, &Vec::from_iter((1..).map(BrokerId).zip(disks)))
    };
    let copy = |offset| Replica { acknowledged: Some(offset - 1), ..without_id(0, 3, offset, Served::Until(900)) };
    assert_eq!(judge(&[], &[copy(9), copy(8), copy(2)]), Freshness::NeedsDisks);
    assert_eq!(judge(&[], &[copy(9), copy(7)]), Freshness::Outdated);
    assert_eq!(judge(&[], &[Replica { topic_id: Some(IDS[1].to_owned()), ..copy(9) }]), Freshness::Outdated);
    assert_eq!(judge(&[], &[Replica { acknowledged: Some(50), ..copy(9) }]), Freshness::NeedsDisks);
    assert_eq!(judge(&[known(0, 3, &[1, 2])], &[]), Freshness::Unrefuted);
    assert_eq!(judge(&[known(0, 3, &[1])], &[]), Freshness::Outdated);
    assert_eq!(judge(&[epochs(0, 3), epochs(0, 2)], &[]), Freshness::Unrefuted);
    for (index, epoch) in [(0, 4), (1, 0)] {
        assert_eq!(judge(&[epochs(index, epoch)], &[]), Freshness::Outdated);
        let on_disk = |served| judge(&[], &[Replica { last_epoch: Some(epoch), ..without_id(index, 0, 9, served) }]);
        assert_eq!(on_disk(Served::Until(900)), Freshness::Outdated);
        assert_eq!([Served::No, Served::Until(400)].map(on_disk), [Freshness::NeedsDisks; 2]);
    }
}
