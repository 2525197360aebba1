//! Plugins that fail with the next release, refuse a topic, or need their properties.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use serde_json::Value;

use super::last_copy::records::Topic;
use super::sick_broker::run;
use crate::budget;
use crate::cluster::bed::{Bed, waits_for};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_17, START, ready};
use crate::server_jvm::provided;

/// The variable of a release, and its version.
pub type Release = (&'static str, &'static str);

pub const KAFKA_3: Release = ("KAFKA_NODE_TEST_KAFKA_3_HOME", "3.9.1");
pub const KAFKA_4: Release = ("KAFKA_NODE_TEST_KAFKA_4_HOME", "4.4.0");
pub const COMBINED: &str = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.combined = true";
const SETTLE: &str = "[reboot]\nsettle = '0s'";

pub fn drop_in(bed: &Bed, name: &str, text: &str) {
    let directory = bed.config().with_file_name("conf.d");
    fs::create_dir_all(&directory).expect("a directory for drop-ins");
    fs::write(directory.join(format!("{name}.toml")), text).expect("a drop-in");
}

/// The nodes run the first release, and have the second beside it. `site.jar` is on their class path.
pub fn install(bed: &Bed, releases: [Release; 2]) {
    let beside = |name: &str| bed.config().with_file_name(name);
    symlink(provided(releases[0].0), beside("kafka")).expect("a link");
    for (home, version) in releases {
        symlink(provided(home), beside(&format!("kafka-{version}"))).expect("a release");
    }
    let tool = |name: &str| Command::new(format!("{}/bin/{name}", provided(JAVA_17)));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/plugins/Site.java");
    let libraries = format!("{}/libs/*", provided(KAFKA_3.0));
    run(tool("javac").args(["-proc:none", "-cp", &libraries, source, "-d"]).arg(beside("classes")));
    run(tool("jar").arg("cf").arg(beside("site.jar")).arg("-C").arg(beside("classes")).arg("."));
    let text = format!("[kafka]\nhome = {:?}\nheap = '384m'\nclass_path = [{:?}]", beside("kafka"), beside("site.jar"));
    drop_in(bed, "release", &text);
}

fn started(mut bed: Bed, releases: [Release; 2], kind: &str, properties: &str) -> Bed {
    install(&bed, releases);
    drop_in(&bed, "site", &format!("{kind}\n[kafka.properties]\n{properties}"));
    bed.start_all();
    bed
}

mod variants {
    use super::*;
    use crate::cluster::long::last_copy::separate_controller;

    #[test]
    fn a_node_whose_plugin_fails_with_the_next_release_returns_to_the_former_one() {
        budget::take(2, 110);
        let (net, releases) = ("127.0.105", [KAFKA_3, KAFKA_4]);
        let [(_, old), (_, new)] = releases;
        let properties = format!("'metric.reporters' = 'Site$Reporter'\n'site.licence' = '{old}'");
        let bed = started(Bed::new(net, 1, JAVA_17, SETTLE), releases, COMBINED, &properties);
        let orders = Topic::create(net, "orders", 1, 1, &[]);
        orders.write(20);
        let (is_done, said) = say(&bed, 1, &["upgrade", "--to", new, "--yes"]);
        assert!(!is_done && said.contains("the licence of the reporter"), "{said}\n{}", bed.story(1));
        let has_gone_back = |status: &Value| waits_for(status, "former-settings");
        assert!(has_gone_back(&bed.status(1)), "{}", bed.story(1));
        bed.until(1, "back", START, |status| ready(status) && status["node"]["kafka_release"] == old);
        orders.assert_replicated(20);
        let (is_done, said) = say(&bed, 1, &["upgrade", "--back", "--yes"]);
        assert!(is_done, "{said}\n{}", bed.story(1));
        bed.until(1, "on its own release", START, |status| ready(status) && !has_gone_back(status));
        orders.assert_replicated(20);
    }

    #[test]
    fn a_controller_in_its_own_jvm_starts_with_a_plugin_that_needs_a_property() {
        budget::take(2, 30);
        let bed = Bed::new("127.0.120", 1, JAVA_17, SETTLE);
        let controller = separate_controller().replace("ROOT", &bed.node_dir(1).display().to_string());
        let kind = format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n[controller]\n{controller}");
        let properties = "'create.topic.policy.class.name' = 'Site$Policy'\n'client.policy.forbidden' = '!'";
        assert!(say(&started(bed, [KAFKA_3, KAFKA_4], &kind, properties), 1, &["verify"]).0);
    }

    /// The controller has no reporter, so it stays on the new release until `apply` restarts it.
    #[test]
    fn after_an_abort_a_node_keeps_the_release_to_which_it_has_returned() {
        budget::take(2, 150);
        let bed = Bed::new("127.0.207", 1, JAVA_17, SETTLE);
        let controller = separate_controller().replace("ROOT", &bed.node_dir(1).display().to_string());
        let kind = format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n[controller]\n{controller}");
        let properties = "'metric.reporters' = 'Site$Reporter'\n'site.licence' = '3.9.1'";
        let bed = started(bed, [KAFKA_3, KAFKA_4], &kind, properties);
        let (is_done, said) = say(&bed, 1, &["upgrade", "--to", "4.4.0", "--yes"]);
        assert!(!is_done && said.contains("the licence of the reporter"), "{said}\n{}", bed.story(1));
        let (is_aborted, said) = say(&bed, 1, &["upgrade", "abort"]);
        assert!(is_aborted && !said.contains("warning"), "{said}\n{}", bed.story(1));

        drop_in(&bed, "urgent", "kafka.properties.'queued.max.requests' = 9");
        let (is_applied, said) = say(&bed, 1, &["apply", "--yes"]);
        assert!(is_applied, "{said}\n{}", bed.story(1));
        assert!(said.contains("kafkanode1 controller: the release changes from Kafka 4.4.0 to 3.9.1"), "{said}");
        assert_eq!(said.matches("the release changes").count(), 1, "{said}");
        let status =
            bed.until(1, "on its own release", START, |it| ready(it) && it["node"]["kafka_release"] == "3.9.1");
        assert!(!waits_for(&status, "former-settings"), "{}", bed.story(1));
        let rendered = fs::read_to_string(bed.node_dir(1).join("run/server.properties")).expect("its properties");
        assert!(rendered.contains("\nqueued.max.requests=9\n"), "{rendered}");
    }

    fn with_policy(net: &str) -> Bed {
        budget::take(2, 30);
        let properties = "'create.topic.policy.class.name' = 'Site$Policy'\n'client.policy.forbidden' = '_'";
        started(Bed::new(net, 1, JAVA_17, SETTLE), [KAFKA_3, KAFKA_4], COMBINED, properties)
    }

    #[test]
    fn why_names_a_policy_that_refuses_the_own_topic() {
        assert!(with_policy("127.0.106").until_printed(1, "why", "own-topic-refused").contains("no _ first"));
    }

    /// The policy lets the other client be quicker than kafka-node.
    #[test]
    fn why_names_an_own_topic_that_another_client_has_created() {
        let net = "127.0.122";
        let bed = with_policy(net);
        Topic::create(net, "__kafka_node", 1, 1, &[]);
        assert!(bed.until_printed(1, "why", "own-topic-shape").contains("--delete --topic __kafka_node;"));
        bed.until_printed(1, "check", "own-topic-shape");
        let (is_ok, said) = say(&bed, 1, &["apply", "--dry-run"]);
        assert!(!is_ok && said.contains("__kafka_node has no partition 1"), "{said}");
    }
}
