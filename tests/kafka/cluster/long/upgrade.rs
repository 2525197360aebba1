//! Kafka 2.6.0 is upgraded to 3.9.1, one node after the other. Old and new brokers replicate from each other, because
//! the new ones keep using the protocol of the cluster until all nodes run the new release. A node with
//! KRaft goes from the oldest supported release to the newest.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::NewTopic;
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal, waits_for};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_17, START, assert_nothing_left, ready, stop_all_cleanly};
use crate::pause::pause;
use crate::server_jvm::provided;

/// The time limit of an upgrade of three nodes. It takes a minute on an idle machine.
const UPGRADE: Duration = Duration::from_secs(300);

/// Makes `[kafka] home` a link to the old release, beside which the new one lies as `kafka-node setup` unpacks it.
fn releases(bed: &Bed) -> [String; 2] {
    let [old, new] = ["KAFKA_NODE_TEST_KAFKA_HOME", "KAFKA_NODE_TEST_KAFKA_3_HOME"]
        .map(|home| std::env::var(home).expect("run `cargo xtask test`, which sets it"));
    let home = bed.config().with_file_name("kafka");
    symlink(&old, &home).expect("a link");
    fs::create_dir(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
    let text = format!("[kafka]\nhome = \"{}\"\n", home.display());
    fs::write(bed.config().with_file_name("conf.d/home.toml"), text).expect("a drop-in");
    [old, new]
}

/// The command line of the broker of node `n`.
fn broker(bed: &Bed, n: usize) -> String {
    let status = bed.until(n, "ready", START, ready);
    let line = fs::read(format!("/proc/{}/cmdline", pid_of(&status, "kafka").expect("a broker")));
    String::from_utf8_lossy(&line.expect("its command line")).into_owned()
}

/// The properties with which the broker of node `n` was started.
fn properties(bed: &Bed, n: usize) -> String {
    fs::read_to_string(bed.node_dir(n).join("run/server.properties")).expect("its properties")
}

/// Runs `kafka-node upgrade` on one node until all nodes have restarted.
fn change_release(bed: &Bed, options: &[&str]) {
    let mut command = bed.command(1).args(["upgrade", "--yes"]).args(options).spawn().expect("kafka-node upgrade");
    let begin = Instant::now();
    let status = loop {
        if let Some(status) = command.try_wait().expect("its status") {
            break status;
        }
        if begin.elapsed() > UPGRADE {
            command.kill().and_then(|()| command.wait()).expect("it is our child");
            panic!("not done in {UPGRADE:?}\n{}\n{}\n{}", bed.story(1), bed.story(2), bed.story(3));
        }
        pause();
    };
    assert!(status.success(), "{status}\n{}", bed.story(1));
}

/// Waits until all views say that the upgrade waits at this `point`, and checks that they name the command.
fn assert_waits(bed: &Bed, point: &str) {
    const COMMAND: &str = "kafka-node upgrade resume";
    let waits =
        |status: &Value| waits_for(status, "resume-awaited") && status["waiting_for"].to_string().contains(point);
    bed.until(1, point, START, |status| ready(status) && waits(status));
    for view in ["status", "why", "status --cluster", "upgrade status"] {
        bed.until_printed(1, view, COMMAND);
    }
    for view in ["status --cluster --json", "upgrade status --json"] {
        let json: Value = serde_json::from_str(&bed.until_printed(1, view, "\"awaits\"")).expect("JSON");
        assert_eq!(json.pointer("/progress/0").unwrap_or(&json)["awaits"], COMMAND, "{json:#}");
    }
}

/// The node is combined, and has two log directories, which Kafka 3.6 does not register with its controller.
#[test]
fn a_node_with_kraft_goes_from_3_6_to_4_with_its_records() {
    const LIMIT: Duration = Duration::from_secs(20);
    budget::take(2, 150);
    let mut bed = Bed::new("127.0.93", 1, JAVA_17, "[reboot]\nsettle = \"0s\"\n[controller]\ncombined = true\n");
    let beside = |name: &str| bed.config().with_file_name(name);
    let [old, between, new] = [("3.6.2", "3_6"), ("3.9.1", "3"), ("4.4.0", "4")].map(|(version, variable)| {
        let home = provided(&format!("KAFKA_NODE_TEST_KAFKA_{variable}_HOME"));
        symlink(&home, beside(&format!("kafka-{version}"))).expect("a release");
        home
    });
    symlink(&old, beside("kafka")).expect("a link");
    fs::create_dir(beside("conf.d")).expect("a directory for drop-ins");
    // With this property, the check of the new release must not find the data of the running one.
    let text = format!(
        "cluster.id = \"MkU3OEVBNTcwNTJENDM2Qg\"\n[kafka]\nhome = {:?}\nheap = \"384m\"\nproperties.\"metadata.log.dir\" = {:?}\n",
        beside("kafka"),
        bed.node_dir(1).join("kafka-b")
    );
    fs::write(beside("conf.d/kraft.toml"), text).expect("a drop-in");
    bed.start(1);
    assert!(broker(&bed, 1).contains(&old));

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let client = || BrokerClient::new("127.0.93.1:9092".into());
    let topic = NewTopic { name: "kept", partitions: 1, replicas: 1, configs: &[] };
    runtime.block_on(client().create_topic(&topic, LIMIT)).expect("a topic");
    let mut written = Vec::new();
    // Adds a record, reads all of them, and returns the cluster's metadata.version.
    let mut write_and_read = |value: &str| {
        let record = (Vec::new(), value.as_bytes().to_vec());
        let begin = Instant::now();
        while let Err(error) = runtime.block_on(client().end_offset("kept", 0, LIMIT)) {
            assert!(begin.elapsed() < START, "{error}");
            pause();
        }
        runtime.block_on(client().produce("kept", 0, std::slice::from_ref(&record), LIMIT)).expect("written");
        written.push(record);
        let read = runtime.block_on(client().fetch("kept", 0, 0, Duration::ZERO, LIMIT)).expect("read");
        assert_eq!(read.records.into_iter().map(|(_, record)| record).collect::<Vec<_>>(), written);
        runtime.block_on(client().features(LIMIT)).expect("the features")["metadata.version"]
    };
    assert_eq!(write_and_read("3.6"), 14);

    let upgrade = |options: &[&str], home: &str| {
        let starts = || bed.log_text(1).matches("Kafka Server started").count();
        let before = starts();
        let (ended, said) = say(&bed, 1, &[&["upgrade", "--yes"], options].concat());
        assert!(ended && broker(&bed, 1).contains(home), "{said}\n{}", bed.story(1));
        assert!(!said.contains("could not check"), "{said}");
        assert_eq!((starts() - before, bed.processes().len()), (1, 1), "one JVM, one restart\n{}", bed.story(1));
    };
    upgrade(&["--to", "3.9.1", "--soak", "0"], &between);
    assert_eq!(write_and_read("3.9"), 21);
    let (started, said) = say(&bed, 1, &["upgrade", "--yes", "--back"]);
    assert!(!started && said.contains("the feature levels were raised"), "{said}");

    upgrade(&["--to", "4.4.0", "--pause-after-first", "--skip-feature", "share.version"], &new);
    assert_waits(&bed, "after its first node");
    bed.kill_all(None);
    bed.start(1);
    assert_waits(&bed, "after its first node");
    assert!(say(&bed, 1, &["upgrade", "resume"]).0, "{}", bed.story(1));
    assert_waits(&bed, "cannot be undone");
    bed.kill_all(None);
    bed.start(1);
    assert_waits(&bed, "cannot be undone");
    assert!(!say(&bed, 1, &["upgrade", "resume"]).0, "a script needs --yes");
    let edit = |text: &str| {
        fs::write(bed.config().with_file_name("conf.d/edit.toml"), text).expect("a drop-in");
        say(&bed, 1, &["apply", "--yes", "--allow-irreversible"])
    };
    let (is_applied, said) = edit("controller.quorum = 'dynamic'");
    assert!(!is_applied && said.contains("would end the way back"), "{said}");
    let (is_applied, said) = edit("kafka.properties.'queued.max.requests' = 300");
    assert!(
        is_applied && properties(&bed, 1).contains("queued.max.requests=300") && broker(&bed, 1).contains(&new),
        "{said}"
    );
    assert_waits(&bed, "cannot be undone");
    assert_eq!(write_and_read("soak"), 21);
    bed.until_printed(1, "upgrade status", "way back: kafka-node upgrade --back");
    runtime.block_on(client().raise_features(&[("metadata.version", 25)], LIMIT)).expect("as kafka-features.sh");
    for view in ["upgrade status", "status --cluster"] {
        bed.until_printed(1, view, "does not support: metadata.version 25");
    }
    assert!(say(&bed, 1, &["upgrade", "resume", "--yes"]).0, "{}", bed.story(1));
    bed.until_printed(1, "upgrade status --watch", "the upgrade is done");
    assert_eq!(write_and_read("4.4"), 33);
    let levels = runtime.block_on(client().features(LIMIT)).expect("the features");
    assert_eq!(["group.version", "share.version"].map(|name| levels.get(name).copied().unwrap_or(0)), [1, 0]);
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}

mod variants {
    use super::*;

    #[test]
    fn a_node_keeps_the_release_of_its_cluster_despite_another_link_or_lost_state() {
        budget::take(6, 230);
        let mut bed = Bed::new("127.0.54", 3, JAVA_17, "[reboot]\nsettle = \"1s\"\n");
        let [old, new] = releases(&bed);
        for (version, home) in [("2.6.0", &old), ("3.9.1", &new)] {
            symlink(home, bed.config().with_file_name(format!("kafka-{version}"))).expect("a release");
        }
        [1, 2, 3].iter().for_each(|n| bed.start(*n));
        [1, 2, 3].iter().for_each(|n| assert!(broker(&bed, *n).contains(&old), "kafkanode{n}"));

        // A new link without `upgrade` changes nothing if the broker crashes: it continues with the release that it ran.
        let home = bed.config().with_file_name("kafka");
        let link = |to: &str| {
            fs::remove_file(&home).expect("the link before");
            symlink(to, &home).expect("a link");
        };
        link(&new);
        let before = pid_of(&bed.status(3), "kafka").expect("a broker");
        signal(u32::try_from(before).expect("a pid"), Signal::SIGKILL);
        bed.until(3, "ready with another broker", START, |s| ready(s) && pid_of(s, "kafka") != Some(before));
        assert!(broker(&bed, 3).contains(&old));
        link(&old);

        change_release(&bed, &["--to", "3.9.1", "--soak", "0"]);
        for n in [1, 2, 3] {
            assert!(broker(&bed, n).contains(&new), "kafkanode{n}");
            assert!(!properties(&bed, n).contains("\ninter.broker.protocol.version=2.5\n"), "kafkanode{n}");
        }
        // A node that has lost the choice of the upgrade learns it from the others, although its link is the old one.
        stop_all_cleanly(&mut bed, &[2]);
        for file in ["release", "inter-broker-protocol"] {
            fs::remove_file(bed.node_dir(2).join("state").join(file)).expect("a file of the upgrade");
        }
        fs::remove_file(bed.node_dir(2).join("run/server.properties")).expect("the properties of its last run");
        bed.start(2);
        assert!(broker(&bed, 2).contains(&new), "{}", bed.story(2));
        // As after `setup --use`, which restarts nothing.
        link(&new);
        fs::remove_file(bed.node_dir(1).join("state/release")).expect("the choice of the upgrade");
        let (is_unchanged, said) = say(&bed, 1, &["plan", "--diff"]);
        assert!(is_unchanged, "{said}");
        // `verify` writes to three replicas and reads from each of them, through each broker.
        assert!(say(&bed, 3, &["verify"]).0, "{}", bed.story(3));
        stop_all_cleanly(&mut bed, &[1, 2, 3]);
        assert_nothing_left(&bed);
    }

    /// Kafka 3.7 has the same requests as 3.8, so only the protocol tells them apart. This upgrade creates its own
    /// class data archives.
    #[test]
    fn an_upgrade_leads_from_a_release_in_between_and_back_to_it() {
        budget::take(2, 80);
        let mut bed = Bed::new("127.0.56", 1, JAVA_17, "[reboot]\nsettle = \"0s\"\n").with_own_archives();
        let [_, new] = releases(&bed);
        let (old, home) = (provided("KAFKA_NODE_TEST_KAFKA_3_7_HOME"), bed.config().with_file_name("kafka"));
        fs::remove_file(&home).and_then(|()| symlink(&old, &home)).expect("a link");
        for (version, home) in [("3.7.2", &old), ("3.9.1", &new)] {
            symlink(home, bed.config().with_file_name(format!("kafka-{version}"))).expect("a release");
        }
        bed.start(1);
        assert!(broker(&bed, 1).contains(&old));
        for (options, runs) in [(&["--to", "3.9.1"][..], &new), (&["--back"], &old)] {
            let (ended, said) = say(&bed, 1, &[&["upgrade", "--yes"], options].concat());
            assert!(ended && broker(&bed, 1).contains(runs), "{said}\n{}", bed.story(1));
        }
        assert!(say(&bed, 1, &["verify"]).0, "{}", bed.story(1));
        stop_all_cleanly(&mut bed, &[1]);
        assert_nothing_left(&bed);
    }
}
