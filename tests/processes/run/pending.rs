//! What needs a restart or a reload: `plan --diff`, and a node's answer to `apply`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use kafka_node::apply::answer::examine;
use kafka_node::apply::report::NodeReport;
use kafka_node::config::{Config, Source, load};
use kafka_node::membership::servers::ServerData;
use kafka_node::model::Role;
use kafka_node::workflow::setup::NodeSetup;

use crate::node::Node;

/// Replaces the file, as a tool for configuration management does.
fn put(node: &Node, name: &str, text: &str) {
    let (path, new) = (node.path(name), node.path("new"));
    fs::create_dir_all(path.parent().expect("a directory")).expect("made");
    fs::write(&new, text.replace("ROOT/", &node.path("").display().to_string())).expect("written");
    fs::rename(new, path).expect("renamed");
}

fn start(node: &mut Node) {
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
}

const SETTINGS: &str = r#"
[zookeeper]
log4j = "ROOT/log4j.properties"
jvm_options = ["-Djava.security.auth.login.config=ROOT/jaas.conf"]
environment = { TOKEN = "first" }
[zookeeper.properties]
"ssl.trustStore.location" = "ROOT/trust.p12"
"ssl.trustStore.password" = { file = "ROOT/password" }
"#;

#[test]
fn what_a_jvm_read_at_its_start_needs_a_restart_only_if_its_content_changes() {
    let mut node = Node::new(141, "");
    let release = "JAVA_VERSION=\"11.0.1\"\n";
    let files = [
        ("conf.d/a.toml", SETTINGS, SETTINGS.replace("first", "second"), "environment variable TOKEN: … -> …"),
        ("java/release", release, release.replace("0.1", "0.2"), "/java has changed"),
        ("log4j.properties", "a=1", "a=2".into(), "the file of [zookeeper] log4j has changed"),
        ("jaas.conf", "first", "second".into(), "the file of java.security.auth.login.config has changed"),
        ("trust.p12", "first", "second".into(), "the file of ssl.trustStore.location has changed"),
        ("password", "first", "second".into(), "ssl.trustStore.password: … -> …"),
        ("kafka/libs/plugin.jar", "first", "second".into(), "/kafka/libs/* has changed"),
    ];
    files.iter().for_each(|(name, text, ..)| put(&node, name, text));
    start(&mut node);
    let diff = |node: &Node| node.cli(&["plan", "--diff"]);
    for (name, text, changed, reason) in &files {
        put(&node, name, changed);
        let (out, errors, code) = diff(&node);
        assert!(code == 1 && out.lines().count() == 2 && out.contains(reason), "{name}: {out}{errors}");
        assert!(!out.contains("first") && !out.contains("second"), "{out}");
        put(&node, name, text);
        assert_eq!(diff(&node).2, 0, "{name}: {:?}", diff(&node));
    }
    // The link leads to another Java.
    let (link, other) = (node.path("java/bin/java"), node.path("java/other"));
    fs::copy(&link, &other).and_then(|_| fs::remove_file(&link)).and_then(|()| symlink(other, &link)).expect("linked");
    assert!(node.cli(&["status"]).0.contains("1 change for zookeeper"), "{:?}", node.cli(&["status"]));
    let record = node.path("run/zookeeper.inputs");
    assert_eq!(fs::metadata(&record).expect("a record").permissions().mode() & 0o777, 0o600);
    // An earlier release starts a JVM, and leaves the record of another run.
    let earlier = fs::read(&record).expect("a record");
    node.terminate();
    assert_eq!(node.end(), 0);
    start(&mut node);
    assert_eq!(diff(&node).2, 0, "{:?}", diff(&node));
    fs::write(&record, earlier).expect("written");
    assert_eq!(diff(&node).2, 0, "{:?}", diff(&node));
}

#[tokio::main(flavor = "current_thread")]
async fn report(loaded: &Config) -> NodeReport {
    let mut report = examine(loaded).await;
    // The installed program is this test.
    if let Some(index) = report.codes.iter().position(|code| code == "program-broken") {
        report.problems.remove(index);
        report.codes.remove(index);
    }
    report
}

#[test]
fn a_node_reports_what_its_files_change_and_what_prevents_that() {
    let mut node = Node::new(142, "");
    start(&mut node);
    let source = Source { path: node.path("kafka-node.toml"), node: Some("n142".into()), host_names: Vec::new() };
    let loaded = load(&source).expect("valid");
    let unchanged = NodeReport {
        node: "n142".into(),
        fingerprint: loaded.fingerprint.clone(),
        runs: vec![Role::ZooKeeper],
        kafka: "2.6.0".into(),
        zookeeper: "3.5.8".into(),
        servers: vec![142],
        ids: [(Role::ZooKeeper, 142)].into(),
        server_data: Some(ServerData::Empty),
        had_replicas: Some(false),
        setup: NodeSetup::impossible(format!(
            "kafka-node-setup.socket does not listen at {}-setup.socket",
            loaded.paths.runtime_dir.display()
        )),
        ..NodeReport::default()
    };
    assert_eq!(report(&loaded), unchanged);
    let after = |change: &str| {
        put(&node, "conf.d/a.toml", change);
        let report = report(&loaded);
        assert!(report.needs_reload && report.runs == unchanged.runs, "{report:?}");
        report
    };
    let found = after("stop.grace = '5s'");
    assert!(found.restarts.is_empty() && found.problems.is_empty() && found.fingerprint != loaded.fingerprint);
    let found = after("zookeeper.heap = '128m'");
    assert!(found.restarts[0].reasons.contains(&"-Xmx64m -> -Xmx128m".to_owned()), "{found:?}");
    let found = after("zookeeper.data_dir = 'ROOT/other'");
    assert!(matches!(&found.needs_setup[..], [why] if why.ends_with("/other does not exist")), "{found:?}");
    for (change, problem) in [
        ("zookeeper.jvm_options = ['-XX:+FakeRefuses']", "does not accept the JVM options"),
        ("paths.state_dir = 'ROOT/other'", "state_dir has changed"),
        ("no.such = 1", "a.toml"),
    ] {
        let found = after(change);
        assert!(matches!(&found.problems[..], [text] if text.contains(problem)), "{found:?}");
        assert_eq!(found.fingerprint.is_empty(), problem == "a.toml");
    }
    let found = after("node = [{ name = 'n142', address = '127.0.34.142', id = 7, roles = ['zookeeper'] }]");
    assert!(found.ids == unchanged.ids && found.problems[0].contains("has the id 142, but"), "{found:?}");
    // Two more servers are too many for one step, and their ports refuse connections. Neither prevents `apply`.
    let entry = |id| format!("{{ name = 'n{id}', address = '127.0.34.{id}', id = {id}, roles = ['zookeeper'] }}");
    let found = after(&format!("node = [{}]", [142, 143, 144].map(entry).join(", ")));
    assert!(found.problems.is_empty() && found.blocked_by.is_empty() && found.restarts.len() == 1, "{found:?}");
    assert_eq!((found.new_nodes, found.servers), (vec!["n143".into(), "n144".into()], unchanged.servers));
}

/// `/proc` has no free space.
#[test]
fn a_heap_dump_without_room_is_left_out_and_that_needs_no_restart() {
    const DUMPS: &str = "-XX:+HeapDumpOnOutOfMemoryError";
    const FULL: &str = "'-XX:HeapDumpPath=/proc/heap.hprof'";
    let mut node = Node::new(206, "");
    for (options, dumps) in [(String::new(), true), (FULL.to_owned(), false), (format!("{FULL}, '{DUMPS}'"), true)] {
        put(&node, "conf.d/dump.toml", &format!("zookeeper.jvm_options = [{options}]"));
        node.run();
        let jvm = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
        let arguments = fs::read_to_string(format!("/proc/{jvm}/cmdline")).expect("its arguments");
        assert_eq!(arguments.contains(DUMPS), dumps, "{options}: {}", node.log());
        let (differences, _, code) = node.cli(&["plan", "--diff"]);
        assert!(code == 0 && !differences.contains("command line"), "{options}: {differences}");
        node.terminate();
        assert_eq!(node.end(), 0);
    }
    assert_eq!(node.log().matches("writes no heap dump in this run").count(), 1, "{}", node.log());
}
