//! One combined node with the plugins of a company.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use super::last_copy::records::Topic;
use super::sick_broker::run;
use crate::budget;
use crate::cluster::bed::{Bed, waits_for};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_17, START, ready};
use crate::server_jvm::provided;

/// Kafka 3.9.1, with 4.4.0 beside it, and this property.
fn start(net: &str, property: &str) -> Bed {
    let mut bed = Bed::new(net, 1, JAVA_17, "[reboot]\nsettle = '0s'\n[controller]\ncombined = true\n");
    let beside = |name: &str| bed.config().with_file_name(name);
    let [old, new] = ["KAFKA_NODE_TEST_KAFKA_3_HOME", "KAFKA_NODE_TEST_KAFKA_4_HOME"].map(provided);
    for (home, name) in [(&old, "kafka"), (&old, "kafka-3.9.1"), (&new, "kafka-4.4.0")] {
        symlink(home, beside(name)).expect("a release");
    }
    let tool = |name: &str| Command::new(format!("{}/bin/{name}", provided(JAVA_17)));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/plugins/Site.java");
    run(tool("javac").args(["-proc:none", "-cp", &format!("{old}/libs/*"), source, "-d"]).arg(beside("classes")));
    run(tool("jar").arg("cf").arg(beside("site.jar")).arg("-C").arg(beside("classes")).arg("."));
    let text = format!(
        "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n[kafka]\nhome = {:?}\nheap = '384m'\nclass_path = [{:?}]\n[kafka.properties]\n{property}",
        beside("kafka"),
        beside("site.jar")
    );
    fs::create_dir(beside("conf.d")).expect("a directory for drop-ins");
    fs::write(beside("conf.d/site.toml"), text).expect("a drop-in");
    bed.start_all();
    bed
}

#[test]
fn a_node_whose_plugin_fails_with_the_next_release_returns_to_the_former_one() {
    budget::take(2, 110);
    let net = "127.0.105";
    let bed = start(net, "'metric.reporters' = 'Site$Reporter'");
    let orders = Topic::create(net, "orders", 1, 1, &[]);
    orders.write(20);
    let (is_done, said) = say(&bed, 1, &["upgrade", "--to", "4.4.0", "--yes"]);
    assert!(!is_done && said.contains("the licence of the reporter"), "{said}\n{}", bed.story(1));
    bed.until(1, "back", START, |it| {
        ready(it) && waits_for(it, "former-settings") && it["node"]["kafka_release"] == "3.9.1"
    });
    orders.assert_replicated(20);
    let (is_done, said) = say(&bed, 1, &["upgrade", "--back", "--yes"]);
    assert!(is_done, "{said}\n{}", bed.story(1));
    bed.until(1, "on its own release", START, |it| ready(it) && !waits_for(it, "former-settings"));
    orders.assert_replicated(20);
}

mod variants {
    use super::*;

    #[test]
    fn why_names_a_policy_that_refuses_the_own_topic_and_a_stranger_that_has_created_it() {
        budget::take(2, 30);
        let net = "127.0.106";
        let bed = start(net, "'create.topic.policy.class.name' = 'Site$Policy'");
        assert!(bed.until_printed(1, "why", "own-topic-refused").contains("no underscore first"));
        Topic::create(net, "__kafka_node", 1, 1, &[]);
        assert!(bed.until_printed(1, "why", "own-topic-shape").contains("--delete --topic __kafka_node;"));
        bed.until_printed(1, "check", "own-topic-shape");
    }
}
