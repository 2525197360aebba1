//! One node with ZooKeeper 3.5.8: what its commands say about changes that only a running cluster can judge.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::prober::BrokerProber;
use kafka_node::client::kafka::requests::NewTopic;
use kafka_node::client::kafka::settings::{Alteration, Resource};
use kafka_node::model::{BrokerId, InSyncOutcome, Role};
use nix::sys::signal::Signal;

use super::bed::{Bed, pid_of, signal};
use super::claims::say;
use super::long::securing::clients::tool;
use super::{JAVA_17, START, assert_nothing_left, ready, stop_all_cleanly};
use crate::budget;
use crate::pause::pause;

const LIMIT: Duration = Duration::from_secs(20);
const IN_EFFECT: &str = "all nodes run as the configuration says";
const SECOND_SERVER: &str = "[[node]]\nname = 'kafkanode1'\naddress = '127.0.57.1'\nid = 1\n\
                             [[node]]\nname = 'kafkanode2'\naddress = '127.0.57.2'\nid = 2\n";

/// Creates a topic and a cluster default. `verify` afterwards gives the broker time to apply both.
#[tokio::main(flavor = "current_thread")]
async fn fill() {
    let mut broker = BrokerClient::new("127.0.57.1:9092".into());
    let topic = NewTopic { name: "orders", partitions: 1, replicas: 1, configs: &[] };
    broker.create_topic(&topic, LIMIT).await.expect("a topic");
    let values = [("min.insync.replicas", Some("1".to_owned()))].into();
    broker.alter(&[Alteration { resource: Resource::Cluster, values }], LIMIT).await.expect("a cluster default");
}

/// What a UI stores: a retention of one day for all brokers, and a number of threads for this one.
#[tokio::main(flavor = "current_thread")]
async fn store_settings(address: &str) {
    let mut broker = BrokerClient::new(address.into());
    let stored =
        [(Resource::Cluster, "log.retention.ms", "86400000"), (Resource::Broker(BrokerId(1)), "num.io.threads", "6")];
    for (resource, key, value) in stored {
        let values = [(key, Some(value.to_owned()))].into();
        broker.alter(&[Alteration { resource, values }], LIMIT).await.expect("a dynamic setting");
    }
}

#[test]
fn changes_that_would_do_harm_or_nothing_are_named_before_a_restart() {
    budget::take(4, 50);
    let mut bed = Bed::new("127.0.57", 1, JAVA_17, "");
    bed.start(1);
    let broker = pid_of(&bed.until(1, "ready", START, ready), "kafka");
    fill();
    let drop_in = bed.config().with_file_name("conf.d/change.toml");
    fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory");
    let other_disk = format!("kafka.log_dirs = [{:?}]", bed.node_dir(1).join("other"));
    // A removed directory stays in use, unless the new one has some of its partitions too.
    for directory in ["kafka-a", "kafka-b", "other"] {
        fs::create_dir_all(bed.node_dir(1).join(directory).join("twice-0")).expect("a directory");
    }
    let mut unsaid = Vec::new();
    for (change, command, words) in [
        ("", &["verify"][..], "ok   compressed records written and read through kafkanode1 (gzip, snappy, lz4, zstd)"),
        ("", &["verify"], "groups were not tested, because no client has used them yet"),
        ("kafka.properties.'min.insync.replicas' = 2", &["check"], "the cluster default of 1 takes precedence"),
        (&other_disk, &["check"], "has the only copy of orders-0"),
        (&other_disk, &["roll", "restart", "--dry-run"], "has the only copy of orders-0"),
        (SECOND_SERVER, &["roll", "restart", "--dry-run"], "cannot add the ZooKeeper server of kafkanode2"),
    ] {
        fs::write(&drop_in, change).expect("a drop-in");
        unsaid.extend((!say(&bed, 1, command).1.contains(words)).then_some((command, words)));
    }

    fs::write(&drop_in, "kafka.properties.'log.retention.hours' = 1").expect("a drop-in");
    for command in [&["apply", "preview"][..], &["apply", "--yes"], &["roll", "restart"]] {
        let (is_done, said) = say(&bed, 1, command);
        assert!(!is_done && said.contains("falls from 7d 0h to 1h 0m"), "{command:?}: {said}");
    }
    assert_eq!(pid_of(&bed.status(1), "kafka"), broker);

    // The node itself checks its logins before its step. The command reads a copy without the drop-in.
    fs::write(&drop_in, "kafka.jvm_options = ['-Djava.security.auth.login.config=/nowhere/jaas.conf']")
        .expect("a drop-in");
    let copy = bed.node_dir(1).join("kafka-node.toml");
    fs::copy(bed.config(), &copy).expect("a copy");
    fs::copy(bed.config().with_file_name("cluster.key"), copy.with_file_name("cluster.key")).expect("a copy");
    let mut roll = Command::new(bed.command(1).get_program());
    roll.arg("--config").arg(copy).args(["--node", "kafkanode1", "roll", "restart"]);
    let mut roll = roll.stdout(Stdio::null()).spawn().expect("a rolling restart");
    let is_refused = || bed.log_text(1).contains("Java refuses the JAAS file");
    bed.until(1, "a refusal or a restart", START, |status| is_refused() || pid_of(status, "kafka") != broker);
    roll.kill().and_then(|()| roll.wait()).expect("the end of the command");
    unsaid.extend((!is_refused()).then_some((&["roll", "restart"][..], "Java refuses the JAAS file")));
    assert!(unsaid.is_empty(), "{unsaid:#?}");
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}

fn names_overrides(text: &str) -> bool {
    ["--entity-default --delete-config log.retention.ms", "--entity-name 1 --delete-config num.io.threads"]
        .iter()
        .all(|command| text.contains(command))
}

#[test]
fn apply_restarts_only_the_jvm_that_differs() {
    budget::take(2, 70);
    let mut bed = Bed::new("127.0.157", 1, JAVA_17, "[reboot]\nsettle = \"0s\"\n");
    bed.start(1);
    let pids = |bed: &Bed| ["zookeeper", "kafka"].map(|service| pid_of(&bed.until(1, "ready", START, ready), service));
    let mut before = pids(&bed);
    fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory");
    store_settings("127.0.157.1:9092");
    // The check of the settings gets only the last of these options, so its Java exits without a verdict.
    let of_broker = "kafka.properties = { 'num.io.threads' = 3, 'log.retention.hours' = 720 }\n\
                     kafka.jvm_options = ['-XX:TieredStopAtLevel=1', '-XX:+IgnoreUnrecognizedVMOptions', '--add-nothing']";
    for (role, change) in [(Role::Kafka, of_broker), (Role::ZooKeeper, "zookeeper.heap = '100m'")] {
        fs::write(bed.config().with_file_name(format!("conf.d/{role}.toml")), change).expect("a drop-in");
        assert!(!say(&bed, 1, &["plan", "--diff"]).0);
        if role == Role::Kafka {
            // After a reload the supervisor compares at once.
            signal(bed.status(1)["node"]["supervisor_pid"].as_u64().expect("a pid") as u32, Signal::SIGHUP);
            bed.until_printed(1, "status --cluster", "pending: kafkanode1 needs a restart of kafka (");
        }
        let (is_planned, json) = say(&bed, 1, &["apply", "--dry-run", "--json"]);
        assert!(is_planned && json.contains(&format!("\"step\": \"restart {role} on kafkanode1\"")), "{json}");
        let mut apply = vec!["apply", "--yes"];
        if role == Role::Kafka {
            let (is_done, said) = say(&bed, 1, &apply);
            assert!(!is_done && said.contains("settings-unchecked") && said.contains("--allow-unchecked"), "{said}");
            apply.push("--allow-unchecked");
        }
        assert!(names_overrides(&json), "{json}");
        assert_eq!(pids(&bed), before);
        let (is_done, said) = say(&bed, 1, &apply);
        let (plan, end) = said.split_once("the change is done").unwrap_or_default();
        assert!(!is_done && names_overrides(plan) && names_overrides(end), "{said}");
        let after = pids(&bed);
        assert_eq!([before[0] != after[0], before[1] != after[1]], [role == Role::ZooKeeper, role == Role::Kafka]);
        let (is_unchanged, said) = say(&bed, 1, &["plan", "--diff"]);
        assert!(is_unchanged && !say(&bed, 1, &["status", "--cluster"]).1.contains("pending"), "{said}");
        before = after;
    }
    let (is_done, said) = say(&bed, 1, &["apply"]);
    assert!(
        !is_done && said.contains("nothing to do") && !said.contains(IN_EFFECT) && names_overrides(&said),
        "{said}"
    );
    let said = say(&bed, 1, &["check"]).1;
    assert!(names_overrides(&said), "{said}");
    for (_, options) in said.lines().filter_map(|line| line.split_once(": kafka-configs.sh ")) {
        tool(&format!("kafka.admin.ConfigCommand {options}"));
    }
    bed.until_printed(1, "apply", IN_EFFECT);
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}

#[test]
fn a_stop_at_any_moment_of_a_restart_in_place_stops_the_node() {
    budget::take(2, 40);
    let mut bed = Bed::new("127.0.158", 1, JAVA_17, "[reboot]\nsettle = \"0s\"\n");
    for attempt in 0..3 {
        bed.start(1);
        let jvm = pid_of(&bed.until(1, "ready", START, ready), "zookeeper").expect("a server");
        let mut roll = bed.command(1).args(["roll", "restart"]).stdout(Stdio::null()).spawn().expect("a command");
        let socket = bed.node_dir(1).join("run/control.sock");
        let moments: [&dyn Fn() -> bool; 3] =
            [&|| !Path::new(&format!("/proc/{jvm}")).exists(), &|| !socket.exists(), &|| socket.exists()];
        let began = Instant::now();
        for has_come in &moments[..=attempt] {
            while !has_come() && began.elapsed() < START {
                std::thread::yield_now();
            }
        }
        bed.terminate(1);
        roll.kill().and_then(|()| roll.wait()).expect("the end of the command");
        assert!(began.elapsed() < START, "attempt {attempt}: no restart\n{}", bed.story(1));
        bed.ended(1, START);
        assert_nothing_left(&bed);
        // A new cluster, because this one would go on with the rolling restart.
        for directory in ["zookeeper", "kafka-a", "kafka-b", "state"].map(|name| bed.node_dir(1).join(name)) {
            fs::remove_dir_all(&directory).and_then(|()| fs::create_dir(&directory)).expect("emptied");
        }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn count_by_samples(address: &str) {
    let (mut broker, mut prober) = (BrokerClient::new(address.into()), BrokerProber::new(address.into(), BrokerId(1)));
    let mut whole = BrokerProber::new(address.into(), BrokerId(1));
    let counted = |outcome| match outcome {
        InSyncOutcome::Seen(partitions) => partitions,
        InSyncOutcome::Unreadable(error) => panic!("{error}"),
    };
    let mut until_it_leads = async |leads: u32| {
        let began = Instant::now();
        while counted(whole.in_sync(LIMIT).await).leads != leads {
            assert!(began.elapsed() < START, "the broker does not lead {leads} partitions");
            pause();
        }
    };
    let mut create = async |name, partitions| {
        broker.create_topic(&NewTopic { name, partitions, replicas: 1, configs: &[] }, START).await.expect("a topic");
    };
    create("a", 501).await;
    create("b", 502).await;
    until_it_leads(1003).await;
    assert_eq!(counted(prober.in_sync_by_sample(LIMIT).await).all, 1003);
    create("new", 1).await;
    until_it_leads(1004).await;
    assert_eq!(counted(prober.in_sync_by_sample(LIMIT).await).all, 1003, "the sample has only an old topic");
    assert_eq!(counted(prober.in_sync_by_sample(LIMIT).await).all, 1004, "every second look reads all topics");
    for topic in ["a", "b", "new"] {
        broker.delete_topic(topic, START).await.expect("deleted");
    }
    until_it_leads(0).await;
    assert_eq!(counted(prober.in_sync_by_sample(LIMIT).await).all, 0, "a change in the sample counts at once");
    assert!(broker.metadata(None, LIMIT).await.expect("metadata").topics.is_empty(), "a topic was created again");
}

#[test]
fn a_sample_stands_for_a_large_cluster_and_creates_no_deleted_topic() {
    budget::take(2, 30);
    let mut bed = Bed::in_memory("127.0.159", 1, JAVA_17, "");
    bed.start(1);
    bed.until(1, "ready", START, ready);
    count_by_samples("127.0.159.1:9092");
    stop_all_cleanly(&mut bed, &[1]);
}
