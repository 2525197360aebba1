//! Kafka 2.6.0 with ZooKeeper becomes Kafka 4.4.0 without it, by one command: once with the way back from the middle,
//! and then all the way. On one node, which has every stage; the test bed and `cargo xtask demo --upgrade` do it on
//! three.

use std::fs;
use std::os::unix::fs::symlink;

use serde_json::Value;

use super::past::{self, Past};
use crate::budget;
use crate::cluster::bed::{Bed, QUICK, pid_of};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_17, START, assert_nothing_left, ready, stop_all_cleanly};

/// Nodes with ZooKeeper, and all releases beside `[kafka] home`.
pub fn bed(net: &str, nodes: usize) -> Bed {
    let bed = Bed::new(net, nodes, JAVA_17, "[reboot]\nsettle = \"1s\"\n");
    let root = bed.config().parent().expect("a directory").to_owned();
    let releases = [("2.6.0", "KAFKA_HOME"), ("3.9.1", "KAFKA_3_HOME"), ("4.4.0", "KAFKA_4_HOME")];
    for (version, variable) in releases {
        let home = std::env::var(format!("KAFKA_NODE_TEST_{variable}")).expect("run `cargo xtask test`, which sets it");
        symlink(home, root.join(format!("kafka-{version}"))).expect("a release");
    }
    symlink("kafka-2.6.0", root.join("kafka")).expect("a link");
    let text = format!(
        "[kafka]\nhome = \"{0}/kafka\"\nheap = \"384m\"\n\
         [controller]\ndata_dir = \"{0}/{{node}}/controller\"\nheap = \"128m\"\n{QUICK}\n",
        root.display()
    );
    fs::create_dir(root.join("conf.d")).expect("a directory for drop-ins");
    fs::write(root.join("conf.d/migration.toml"), text).expect("a drop-in");
    bed.nodes().for_each(|n| fs::create_dir(bed.node_dir(n).join("controller")).expect("a data directory"));
    bed
}

/// Which services of the node are ready.
fn services(bed: &Bed) -> Vec<String> {
    let status = bed.until(1, "ready", START, ready);
    let services = status["services"].as_object().cloned().unwrap_or_default();
    services.into_iter().filter(|(_, service)| service["state"] == "ready").map(|(name, _)| name).collect()
}

#[test]
fn a_cluster_with_zookeeper_becomes_one_without_it_and_returns_before_that() {
    budget::take(2, 330);
    let mut bed = bed("127.0.55", 1);
    past::configure(&bed);
    bed.start(1);
    assert_eq!(services(&bed), ["kafka", "zookeeper"]);
    let past = Past::create(&bed);

    let (planned, said) = say(&bed, 1, &["upgrade", "--to", "4.4.0", "--dry-run", "--soak", "0"]);
    assert!(planned && said.contains("way back from step 5 on"), "{said}");
    let (waits, said) = say(&bed, 1, &["upgrade", "--to", "4.4.0", "--yes", "--soak", "0"]);
    assert!(waits && said.contains("kafka-node upgrade resume"), "{said}\n{}", bed.story(1));
    assert_eq!(services(&bed), ["controller", "kafka", "zookeeper"]);
    assert!(say(&bed, 1, &["verify"]).0, "{}", bed.story(1));

    // The way back, as long as the controller still writes to ZooKeeper.
    let controller = pid_of(&bed.status(1), "controller").expect("a controller");
    let (back, said) = say(&bed, 1, &["upgrade", "--back", "--yes", "--soak", "0"]);
    assert!(back, "{said}\n{}", bed.story(1));
    assert_eq!(services(&bed), ["kafka", "zookeeper"]);
    assert!(say(&bed, 1, &["verify"]).0, "{}", bed.story(1));
    past.census(&bed, "the way back to ZooKeeper");
    let left = fs::read_to_string(format!("/proc/{controller}/stat")).unwrap_or_default();
    assert!(!left.contains("(java) Z"), "the controller was not reaped: {left}");

    // The second attempt starts with a new controller, takes the fast way and does not stop. Kafka raises the features
    // only if the controller runs 4.4 too.
    let (done, said) =
        say(&bed, 1, &["upgrade", "--to", "4.4.0", "--yes", "--soak", "0", "--through", "--fast", "--retry"]);
    assert!(done && said.contains("done: all nodes run Kafka 4.4.0"), "{said}\n{}", bed.story(1));
    assert_eq!(services(&bed), ["controller", "kafka"]);
    assert!(say(&bed, 1, &["verify"]).0, "{}", bed.story(1));
    let (_, said) = say(&bed, 1, &["status", "--cluster", "--json"]);
    let seen: Value = serde_json::from_str(&said).unwrap_or_default();
    assert_eq!(seen["unread"], serde_json::json!([]), "{said}");
    assert!(pid_of(&bed.status(1), "zookeeper").is_none());
    assert!(!bed.log_text(1).contains("SIGTERM that kafka-node did not send"), "{}", bed.story(1));
    stop_all_cleanly(&mut bed, &[1]);

    // The node has lost the file that records all that, and `[kafka] home` is still Kafka 2.6.0.
    fs::remove_file(bed.node_dir(1).join("state/release")).expect("the choice of the upgrade");
    bed.start(1);
    assert_eq!(services(&bed), ["controller", "kafka"]);
    for (options, words) in
        [(&["--back"][..], "no way back to ZooKeeper"), (&["--to", "3.9.1"], "cannot lower feature levels")]
    {
        let (started, said) = say(&bed, 1, &[&["upgrade", "--yes"], options].concat());
        assert!(!started && said.contains(words) && !said.contains("identity-kraft"), "{said}");
    }
    // A migrated cluster can be upgraded again. The next release is this one under another name.
    let (new, libs) =
        (bed.config().with_file_name("kafka-4.4.1/libs"), bed.config().with_file_name("kafka-4.4.0/libs"));
    fs::create_dir_all(&new).expect("a directory");
    for jar in fs::read_dir(libs).expect("the jars").flatten() {
        let name = jar.file_name().to_string_lossy().replace("kafka_2.13-4.4.0", "kafka_2.13-4.4.1");
        if name.contains("4.4.1") {
            fs::copy(jar.path(), new.join(name)).map(drop)
        } else {
            symlink(jar.path(), new.join(name))
        }
        .expect("a jar");
    }
    let (done, said) = say(&bed, 1, &["upgrade", "--to", "4.4.1", "--yes", "--soak", "0"]);
    assert!(done && said.contains("done: all nodes run Kafka 4.4.1"), "{said}\n{}", bed.story(1));
    past.census(&bed, "the migration and an upgrade");
    past.finish(&bed, &[]);
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}
