//! The emergencies of day two on real brokers: the commands must name the cause, and the manual's cure must work.

mod clients;

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use kafka_node::client::kafka::settings::Resource;
use kafka_node::model::BrokerId;

use self::clients::{Batch, Clients, RECORD};
use crate::budget;
use crate::cluster::bed::{Bed, pid_of};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, JAVA_17, START, ready, stop_all_cleanly};
use crate::server_jvm::provided;

const NEW_CODES: [&str; 9] = [
    "reassignment-blocked",
    "replica-throttled",
    "replica-blocked",
    "leader-copy-damaged",
    "records-damaged",
    "coordinator-failed",
    "transaction-hanging",
    "retention-blocked",
    "repeated-error",
];
const QUICKLY: &str = "[reboot]\nsettle = '1s'\n[kafka.properties]\noffsets.topic.num.partitions = 3\n\
                       transaction.state.log.num.partitions = 2\nlog.retention.check.interval.ms = 1000\n\
                       log.initial.task.delay.ms = 1000\ntransaction.partition.verification.enable = false\n";

#[track_caller]
fn run(bed: &Bed, n: usize, command: &str, succeeds: bool, wanted: &str) -> String {
    let (is_ok, said) = say(bed, n, &Vec::from_iter(command.split(' ')));
    assert!(is_ok == succeeds && said.contains(wanted), "{command}: {said}\n{}", bed.story(n));
    said
}

fn configure(bed: &Bed, name: &str, text: &str) {
    fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
    fs::write(bed.config().with_file_name(format!("conf.d/{name}.toml")), text).expect("a drop-in");
}

/// Combined nodes with the release that the variable `home` names.
pub fn combined(net: &str, nodes: usize, home: &str) -> Bed {
    let bed = Bed::new(net, nodes, JAVA_17, QUICKLY);
    let kafka = format!("kafka = {{ home = '{}', heap = '384m' }}", provided(home));
    configure(&bed, "kraft", &format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.combined = true\n{kafka}"));
    bed
}

fn directory(bed: &Bed, n: usize, partition: &str) -> PathBuf {
    let mut places = ["kafka-a", "kafka-b"].into_iter().map(|it| bed.node_dir(n).join(it).join(partition));
    places.find(|path| path.exists()).expect(partition)
}

fn segments(bed: &Bed, n: usize, partition: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory(bed, n, partition)).expect("a partition").flatten().map(|entry| entry.path());
    let mut segments = Vec::from_iter(paths.filter(|path| path.extension().is_some_and(|it| it == "log")));
    segments.sort();
    segments
}

fn overwrite(segment: &PathBuf, at: u64, bytes: &[u8]) {
    fs::File::options().write(true).open(segment).and_then(|file| file.write_all_at(bytes, at)).expect("written");
}

/// The manual's procedure for a damaged copy.
fn replace_copy(bed: &mut Bed, n: usize, partition: &str) {
    stop_all_cleanly(bed, &[n]);
    fs::rename(directory(bed, n, partition), bed.node_dir(n).join(partition)).expect("moved");
    bed.start(n);
}

fn is_healthy(bed: &Bed) {
    run(bed, 1, "status --cluster --wait 3m", true, "");
}

fn shows_nothing_new(bed: &Bed, said: &str) {
    let mut texts = vec![said.to_owned(), say(bed, 1, &["status", "--cluster"]).1, say(bed, 1, &["check"]).1];
    texts.extend(bed.nodes().map(|n| say(bed, n, &["why"]).1));
    let shown =
        texts.iter().flat_map(|text| text.lines()).find(|line| NEW_CODES.iter().any(|code| line.contains(code)));
    assert_eq!(shown, None);
}

fn forgotten_throttle(bed: &mut Bed, clients: &Clients, follower: usize) {
    let (list, rate) = ("follower.replication.throttled.replicas", "follower.replication.throttled.rate");
    clients.set(follower, Resource::Broker(BrokerId(follower as i32)), rate, Some("1000"));
    clients.set(follower, Resource::Topic("orders".into()), list, Some(&format!("0:{follower}")));
    stop_all_cleanly(bed, &[follower]);
    clients.fill("orders", 300, 100_000);
    bed.start(follower);
    let said = bed.until_printed(follower, "why", "replica-throttled");
    assert!(said.contains("orders-0") && said.contains("--delete-config"), "{said}");
    let said = run(bed, follower % 3 + 1, "can-reboot", false, "replica-throttled");
    assert!(!said.contains("wait until"), "{said}");
    clients.set(follower, Resource::Topic("orders".into()), list, None);
    is_healthy(bed);
}

/// One byte changes on the leader, and then a follower has to copy the partition.
fn damaged_leader(bed: &mut Bed, clients: &Clients) {
    let leader = clients.leader("orders", 0);
    let follower = leader % 3 + 1;
    overwrite(&segments(bed, leader, "orders-0")[0], 50_000, b"?");
    replace_copy(bed, follower, "orders-0");
    let cause = format!("the copy on its leader kafkanode{leader} is damaged");
    bed.until_printed(follower, "why", &cause);
    bed.until_printed(follower, "status", "the leader's copy of the partition is damaged: orders-0");
    for command in ["why", "can-reboot", "status --cluster"] {
        assert!(say(bed, leader, &Vec::from_iter(command.split(' '))).1.contains(&cause), "{command}");
    }
    run(bed, follower, "verify --partition orders-0", false, &format!("nothing is lost. On kafkanode{leader}: stop"));
    let end = clients.end("orders");
    replace_copy(bed, leader, "orders-0");
    is_healthy(bed);
    for n in bed.nodes() {
        // With ZooKeeper, a broker learns of a larger ISR some seconds later.
        bed.until_printed(
            1,
            "verify --partition orders-0",
            &format!("kafkanode{n} is whole up to offset {end}, in sync"),
        );
    }
}

fn replicas_that_do_not_catch_up(mut bed: Bed, net: &str) {
    let clients = Clients::of(net, 3);
    bed.start_all();
    clients.create("orders", 3, &[]);
    clients.fill("orders", 100, 1000);
    // The nodes of a new cluster are ready before they have published their first presence.
    is_healthy(&bed);
    let (follower, rolled) =
        (clients.leader("orders", 0) % 3 + 1, run(&bed, 1, "roll restart --because test", true, ""));
    shows_nothing_new(&bed, &rolled);
    forgotten_throttle(&mut bed, &clients, follower);
    damaged_leader(&mut bed, &clients);
    // With ZooKeeper, Kafka refuses such a reassignment.
    if bed.load(1).expect("valid").uses_controllers() {
        reassignment_to_a_dead_broker(&mut bed, &clients);
    }
}

fn reassignment_to_a_dead_broker(bed: &mut Bed, clients: &Clients) {
    clients.create("moved", 1, &[]);
    let holder = clients.leader("moved", 0);
    let dead = holder % 3 + 1;
    stop_all_cleanly(bed, &[dead]);
    clients.reassign("moved", dead);
    let said =
        bed.until_printed(holder, "can-reboot", &format!("the reassignment of moved-0 waits for kafkanode{dead}"));
    assert!(said.contains("--cancel") && !said.contains("wait until the reassignment"), "{said}");
}

fn hanging_transaction(bed: &Bed, clients: &Clients) {
    clients.create("late", 1, &[]);
    clients.write("late", Batch { producer: Some(4711), age: 86_400, ..Batch::default() });
    clients.fill("late", 3, 10);
    let is_proven = bed.load(1).expect("valid").uses_controllers();
    let wanted = if is_proven { "hangs in late-0" } else { "may hang in late-0" };
    for command in ["why", "check", "status --cluster"] {
        let said = say(bed, 1, &Vec::from_iter(command.split(' '))).1;
        assert!(said.contains(wanted) && said.contains("--start-offset 0") == is_proven, "{command}: {said}");
    }
    run(bed, 1, "verify", !is_proven, wanted);
    clients.delete("late");
}

fn future_timestamp(bed: &Bed, clients: &Clients) {
    let (size, after) = (("segment.bytes", "1048576"), "message.timestamp.after.max.ms");
    let has_limit = bed.load(1).expect("valid").uses_controllers();
    clients.create(
        "ahead",
        1,
        &Vec::from_iter([size].into_iter().chain(has_limit.then_some((after, "9999999999999")))),
    );
    clients.write("ahead", Batch { age: -400 * 86_400, ..Batch::default() });
    clients.fill("ahead", 30, 100_000);
    bed.until_printed(1, "why", "the retention deletes nothing of ahead-0");
    run(bed, 1, "check", true, "retention.bytes");
    clients.set(1, Resource::Topic("ahead".into()), "retention.bytes", Some("1000000"));
    bed.until(1, "shortening the partition", START, |_| {
        !segments(bed, 1, "ahead-0")[0].ends_with(format!("{:020}.log", 0))
    });
}

fn repeated_error(bed: &Bed, clients: &Clients) {
    clients.create("refused", 1, &[]);
    let is_shown = |status: &serde_json::Value| {
        clients.write("refused", Batch { is_invalid: true, ..Batch::default() });
        status["troubles"].to_string().contains("repeated-error")
    };
    bed.until(1, "showing the error", Duration::from_secs(120), is_shown);
    let said = run(bed, 1, "why", true, "Error processing append operation on partition");
    assert!(!said.contains("nothing to wait for"), "{said}");
}

/// A broker that has stopped cleanly checks no segment at its start.
fn damaged_offsets(bed: &mut Bed, clients: &Clients) {
    clients.commit_often("billing", "refused");
    run(bed, 1, "verify", true, "at all 3 partitions of __consumer_offsets");
    assert_eq!(clients.groups(), ["billing"], "verify has left a group");
    stop_all_cleanly(bed, &[1]);
    let all = (0..3).map(|index| (index, segments(bed, 1, &format!("__consumer_offsets-{index}")).remove(0)));
    let (index, segment) = all.max_by_key(|(_, path)| path.metadata().map_or(0, |it| it.len())).expect("a segment");
    overwrite(&segment, 8192, &[0; 4096]);
    bed.start(1);
    let partition = format!("__consumer_offsets-{index}");
    bed.until_printed(1, "why", &format!("could not load its copy of a partition: {partition}"));
    bed.until_printed(1, "status --cluster", "coordinator-failed");
    run(bed, 1, "status --cluster", false, "");
    run(bed, 1, &format!("verify --partition {partition}"), false, "each repair loses records");

    // The manual's procedure without a whole copy.
    stop_all_cleanly(bed, &[1]);
    for kind in ["index", "timeindex"] {
        fs::remove_file(segment.with_extension(kind)).expect("removed");
    }
    bed.start(1);
    is_healthy(bed);
    run(bed, 1, &format!("verify --partition {partition}"), true, "is whole");
    run(bed, 1, "verify", true, "at all 3 partitions of __consumer_offsets");
}

fn deleted_segments(bed: &Bed, clients: &Clients) {
    clients.create("full", 1, &[("segment.bytes", "1048576")]);
    clients.fill("full", 40, 100_000);
    fs::remove_file(&segments(bed, 1, "full-0")[0]).expect("removed");
    clients.set(1, Resource::Topic("full".into()), "retention.bytes", Some("1000000"));
    bed.until_printed(1, "status", "the disk is not at fault");
}

fn erased_topic_id(bed: &mut Bed) {
    let file = directory(bed, 1, "refused-0").join("partition.metadata");
    let text = fs::read(&file).expect("read");
    bed.kill_all(None);
    fs::write(&file, "").expect("written");
    let said = say(bed, 1, &["check"]).1;
    assert!(said.contains("erased the id of a topic") && said.contains("refused-0/partition.metadata"), "{said}");
    fs::write(&file, text).expect("written");
    bed.start(1);
    bed.until(1, "ready", START, ready);
}

/// Returns the text of all parts.
fn support(bed: &Bed, name: &str) -> String {
    let file = bed.config().with_file_name(name);
    run(bed, 1, &format!("support {}", file.display()), true, "parts");
    run(bed, 1, &format!("support {}", file.display()), false, "exists");
    let text = Command::new("tar").arg("-xOf").arg(&file).output().expect("tar").stdout;
    let text = String::from_utf8_lossy(&text).into_owned();
    assert!(!text.contains("q7Zx") && !text.contains(RECORD), "a secret or a record");
    assert!(["MemTotal", "log.dirs", "Pause"].iter().all(|it| text.contains(it)), "{text}");
    text
}

fn stuck_partitions(mut bed: Bed, net: &str) {
    let clients = Clients::of(net, 1);
    let jaas = bed.config().with_file_name("jaas");
    fs::write(&jaas, "Unused {\n a.B required\n user_app=\"q7Zx-jaas\";\n};").expect("written");
    let options = format!("['-XX:TieredStopAtLevel=1', '-Djava.security.auth.login.config={}']", jaas.display());
    let levels = "log.levels = { 'kafka.network' = 'debug' }";
    configure(
        &bed,
        "own",
        &format!("{levels}\n[kafka]\njvm_options = {options}\nproperties.own.password = 'q7Zx-own'"),
    );
    bed.start_all();
    shows_nothing_new(&bed, &run(&bed, 1, "verify", true, "groups were not tested"));
    assert!(bed.log_text(1).contains("Accepted connection from"), "the logger has kept its level");
    hanging_transaction(&bed, &clients);
    future_timestamp(&bed, &clients);
    repeated_error(&bed, &clients);

    // Secrets have reached files that go into the archive.
    let mut gc_log =
        fs::File::options().append(true).open(bed.node_dir(1).join("state/kafka/gc.log")).expect("a GC log");
    std::io::Write::write_all(&mut gc_log, b"q7Zx-own q7Zx-jaas password=q7Zx-other\n").expect("written");
    let before = pid_of(&bed.status(1), "kafka");
    assert!(support(&bed, "running.tar").contains("data-plane-kafka-request-handler-0\""), "no thread dump");
    assert_eq!(pid_of(&bed.status(1), "kafka"), before);

    clients.begin_transactions();
    run(&bed, 1, "verify", true, "at all 2 partitions of __transaction_state");
    damaged_offsets(&mut bed, &clients);
    if bed.load(1).expect("valid").uses_controllers() {
        erased_topic_id(&mut bed);
    }
    deleted_segments(&bed, &clients);
    bed.kill_all(None);
    support(&bed, "stopped.tar");
}

mod variants {
    use super::*;

    #[test]
    fn kraft_names_stuck_partitions() {
        budget::take(2, 150);
        stuck_partitions(combined("127.0.183", 1, "KAFKA_NODE_TEST_KAFKA_4_HOME"), "127.0.183");
    }

    #[test]
    fn kraft_says_why_replicas_do_not_catch_up() {
        budget::take(4, 300);
        replicas_that_do_not_catch_up(combined("127.0.155", 3, "KAFKA_NODE_TEST_KAFKA_4_HOME"), "127.0.155");
    }

    #[test]
    fn kafka_2_6_says_why_replicas_do_not_catch_up() {
        budget::take(6, 300);
        replicas_that_do_not_catch_up(Bed::new("127.0.156", 3, JAVA_11, QUICKLY), "127.0.156");
    }

    #[test]
    fn kafka_2_6_names_stuck_partitions() {
        stuck_partitions(Bed::new("127.0.184", 1, JAVA_11, QUICKLY), "127.0.184");
    }
}
