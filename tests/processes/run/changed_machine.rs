//! A start needs nothing that an earlier moment has made or found: Java, the jars and the directories may have changed.

use std::fs::{self, File};
use std::os::unix::fs::symlink;

use serde_json::Value;

use crate::node::{EMPTY_JAR, Node, is_running, kill, until};

use super::access::kraft_node;

fn is_ready(status: &Value) -> bool {
    status["node"]["ready"] == true
}

fn configure(node: &Node, text: &str) {
    fs::create_dir_all(node.path("conf.d")).expect("made");
    fs::write(node.path("conf.d/a.toml"), text.replace("ROOT/", &node.path("").display().to_string()))
        .expect("written");
}

fn point(node: &Node, link: &str, target: &str) {
    symlink(node.path(target), node.path("new-link")).expect("linked");
    fs::rename(node.path("new-link"), node.path(link)).expect("renamed");
}

/// Unpacks a Kafka with this ZooKeeper, and changes the link `current` to it.
fn install_kafka(node: &Node, name: &str, zookeeper: &str) {
    fs::create_dir_all(node.path(name).join("libs")).expect("made");
    for jar in ["kafka_2.13-2.6.0.jar".to_owned(), format!("zookeeper-{zookeeper}.jar")] {
        fs::write(node.path(name).join("libs").join(jar), EMPTY_JAR).expect("made");
    }
    point(node, "current", name);
}

/// A ready node whose `[kafka] home` is the link `current`, and the pid of its JVM.
fn linked(number: u8) -> (Node, i32) {
    let mut node = Node::new(number, "");
    install_kafka(&node, "first", "3.5.8");
    configure(&node, "kafka.home = 'ROOT/current'");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", is_ready));
    (node, jvm)
}

/// The command line of the JVM that follows `old`.
fn next_jvm(node: &Node, old: i32) -> String {
    let status = node.status_with("ready again", |status| is_ready(status) && node.jvm(status) != old);
    fs::read_to_string(format!("/proc/{}/cmdline", node.jvm(&status))).expect("it runs")
}

fn warning(node: &Node, words: &str) {
    let warns = || Some(node.cli(&["why"]).0).filter(|why| why.contains("restart-fails") && why.contains(words));
    until("a warning", warns, || node.cli(&["why"]).0);
}

fn no_warning(node: &Node) {
    node.status_with("no warning", |status| is_ready(status) && !status.to_string().contains("\"restart-fails\""));
}

#[test]
fn a_crashed_jvm_starts_with_the_java_of_an_update() {
    let mut node = Node::new(110, "");
    let install = |node: &Node, name: &str, version: &str| {
        fs::create_dir_all(node.path(name).join("bin")).expect("made");
        fs::copy(node.path("java/bin/java"), node.path(name).join("bin/java")).expect("copied");
        fs::write(node.path(name).join("release"), format!("JAVA_VERSION=\"{version}\"\n")).expect("written");
        // As the alternatives system does.
        point(node, "bin/java", &format!("{name}/bin/java"));
    };
    fs::create_dir(node.path("bin")).expect("made");
    // No Java that this machine may have is a better choice than these.
    install(&node, "jdk-a", "11.0.998");
    configure(&node, "java.home = 'auto'");
    node.environment("PATH", &format!("{}:/usr/bin:/bin", node.path("bin").display()));
    node.run();
    let jvm = node.jvm(&node.status_with("ready", is_ready));
    install(&node, "jdk-b", "11.0.999");
    kill(jvm, "KILL");
    assert!(next_jvm(&node, jvm).contains("jdk-a/bin/java"), "the new one may be half unpacked");
    let jvm = node.jvm(&node.status());
    fs::remove_dir_all(node.path("jdk-a")).expect("removed");
    kill(jvm, "KILL");
    assert!(next_jvm(&node, jvm).contains("jdk-b/bin/java"));
    until("the reason", || node.log().contains("starts with Java 11.0.999").then_some(()), || node.log());
}

#[test]
fn another_feature_release_of_java_gets_its_own_options() {
    let mut node = Node::new(111, "");
    fs::write(node.path("java/release"), "JAVA_VERSION=\"1.8.0_412\"\n").expect("written");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", is_ready));
    assert!(fs::read_to_string(format!("/proc/{jvm}/cmdline")).expect("it runs").contains("-Xloggc"));
    fs::write(node.path("java/release"), "JAVA_VERSION=\"17.0.15\"\n").expect("written");
    kill(jvm, "KILL");
    assert!(!next_jvm(&node, jvm).contains("-Xloggc"));
}

#[test]
fn a_missing_java_is_named_before_the_crash_and_awaited_after_it() {
    let (node, jvm) = linked(112);
    fs::rename(node.path("java"), node.path("away")).expect("renamed");
    warning(&node, "the Java in ");
    kill(jvm, "KILL");
    node.status_with("held", |status| status["waiting_for"][0]["code"] == "programs-gone");
    fs::rename(node.path("away"), node.path("java")).expect("renamed");
    next_jvm(&node, jvm);
    no_warning(&node);
}

#[test]
fn a_crashed_jvm_follows_the_link_to_the_same_release() {
    let (node, jvm) = linked(113);
    install_kafka(&node, "second", "3.5.8");
    fs::remove_dir_all(node.path("first")).expect("removed");
    assert!(node.cli(&["why"]).0.starts_with("nothing to wait for"));
    kill(jvm, "KILL");
    assert!(next_jvm(&node, jvm).contains("second/libs/*"));
}

#[test]
fn a_crash_is_no_upgrade_and_the_reload_is_named() {
    let (node, jvm) = linked(114);
    install_kafka(&node, "second", "3.8.4");
    kill(jvm, "KILL");
    assert!(next_jvm(&node, jvm).contains("first/libs/*"));
    let jvm = node.jvm(&node.status());

    fs::remove_dir_all(node.path("first")).expect("removed");
    let refusal = |code: &str| {
        let (out, _, exit) = node.cli(&["check"]);
        assert!(exit == 1 && out.contains(code) && out.contains("systemctl reload kafka-node"), "{exit}: {out}");
    };
    warning(&node, "first/libs is gone");
    refusal("restart-fails");
    kill(jvm, "KILL");
    node.status_with("held", |status| status["waiting_for"][0]["code"] == "programs-gone");
    refusal("programs-gone");
    assert_eq!(node.cli(&["check", "--reload"]).2, 0);
    kill(node.pid(), "HUP");
    assert!(next_jvm(&node, jvm).contains("second/libs/*"));
}

#[test]
fn a_release_that_is_unpacked_over_the_running_one_holds_the_next_start_until_it_is_removed() {
    let (mut node, jvm) = linked(128);
    let libs = node.path("first/libs");
    let jar = |name: &str| libs.join(name);
    for name in ["zookeeper-3.8.4-tests.jar", "zookeeper-3.8.4-sources.jar", "zookeeper-jute-3.8.4.jar"] {
        fs::write(jar(name), EMPTY_JAR).expect("made");
    }
    // Another patch holds back no start.
    fs::write(jar("zookeeper-3.5.9.jar"), EMPTY_JAR).expect("made");
    kill(jvm, "KILL");
    next_jvm(&node, jvm);
    let jvm = node.jvm(&node.status());
    fs::remove_file(jar("zookeeper-3.5.9.jar")).expect("removed");

    fs::write(jar("zookeeper-3.8.4.jar"), EMPTY_JAR).expect("made");
    warning(&node, "first/libs are mixed with those of 3.8.4");
    let (_, said, exit) = node.cli(&["check", "--reload"]);
    assert!(exit == 78 && said.contains("programs-gone"), "{exit}: {said}");
    kill(jvm, "KILL");
    let held = node.status_with("held", |status| status["waiting_for"][0]["code"] == "programs-gone");
    assert!(held["waiting_for"].to_string().contains("help: leave only the jars that came with 3.5.8"), "{held}");
    // The next supervisor starts, and holds back only that JVM.
    node.crash();
    node.run();
    node.status_with("held again", |status| status["waiting_for"][0]["code"] == "programs-gone");
    fs::remove_file(jar("zookeeper-3.8.4.jar")).expect("removed");
    next_jvm(&node, jvm);
    no_warning(&node);
}

#[test]
fn a_broker_does_not_start_from_the_jars_of_two_releases() {
    let mut node = kraft_node(177, "['kafka', 'controller']", "combined = true");
    fs::write(node.path("run/start-empty"), "").expect("written");
    node.run();
    let pid = |status: &Value| status["services"]["kafka"]["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok());
    let jvm = pid(&node.status_with("started", |status| pid(status).is_some())).expect("a pid");
    let other = node.path("kafka/libs/kafka_2.13-3.9.1.jar");
    fs::write(&other, EMPTY_JAR).expect("made");
    warning(&node, "kafka/libs are mixed with those of 3.9.1");
    kill(jvm, "KILL");
    let is_held = |status: &Value| status["waiting_for"].to_string().contains("\"programs-gone\"");
    node.status_with("held", |status| is_held(status) && pid(status).is_none());
    fs::remove_file(other).expect("removed");
    node.status_with("no longer held", |status| !is_held(status));
}

#[test]
fn a_new_java_that_would_not_start_is_named_while_the_jvm_runs() {
    let (mut node, _) = linked(115);
    no_warning(&node);
    fs::write(node.path("java/release"), "JAVA_VERSION=\"11.0.99\"\n").expect("written");
    fs::rename(node.path("java/bin/java"), node.path("working")).expect("renamed");
    symlink("/bin/false", node.path("java/bin/java")).expect("linked");
    warning(&node, "java/bin/java");
    node.crash();
    node.run();
    warning(&node, "java/bin/java");
    fs::rename(node.path("working"), node.path("java/bin/java")).expect("renamed");
    no_warning(&node);
}

#[test]
fn a_node_starts_and_reloads_without_a_cache() {
    let mut node = Node::new(116, "");
    // Also root cannot create a directory below a file.
    File::create(node.path("file")).expect("made");
    configure(&node, "paths.cache_dir = 'ROOT/file/cache'");
    node.run();
    node.status_with("ready", is_ready);
    let (_, errors, exit) = node.cli(&["check", "--reload"]);
    assert!(exit == 0 && errors.contains("cache_dir"), "{exit}: {errors}");
}

#[test]
fn systemd_tries_again_while_the_machine_lacks_something() {
    let lacks = |number: u8, edit: &str| {
        let mut node = Node::new(number, "");
        File::create(node.path("file")).expect("made");
        configure(&node, edit);
        node.environment("NOTIFY_SOCKET", &node.path("none").display().to_string());
        node.run();
        node
    };
    let mut nodes = [
        (lacks(117, "java.home = 'ROOT/none'"), 75),
        (lacks(118, "kafka.home = 'ROOT/none'"), 75),
        (lacks(119, "paths.runtime_dir = 'ROOT/file/run'"), 75),
        (lacks(120, "zookeeper.properties.'x.password' = { credential = 'absent' }"), 75),
        (lacks(125, "nonsense = 1"), 78),
    ];
    for (node, exit) in &mut nodes {
        assert_eq!(node.end(), *exit, "{}", node.log());
    }
}

#[test]
fn a_node_that_was_ready_does_not_blame_its_configuration_for_a_missing_java() {
    let (mut node, _) = linked(126);
    node.terminate();
    assert_eq!(node.end(), 0);
    fs::remove_dir_all(node.path("java")).expect("removed");
    node.run();
    assert_eq!(node.end(), 75, "{}", node.log());
}

#[test]
fn a_supervisor_asks_systemd_for_a_runtime_directory_that_it_cannot_create() {
    let mut node = Node::new(127, "");
    configure(&node, "paths.runtime_dir = 'ROOT/above/run'");
    node.environment("NOTIFY_SOCKET", &node.path("none").display().to_string());
    node.run();
    let jvm = node.jvm(&node.status_with("ready", is_ready));
    fs::rename(node.path("above"), node.path("away")).expect("renamed");
    File::create(node.path("above")).expect("made");
    assert!(is_running(jvm));
    kill(jvm, "KILL");
    assert_eq!(node.end(), 75, "{}", node.log());
}
