//! Broker and controller in one JVM, and dynamic quorums: what is rendered, and which configurations and changes are
//! refused.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use kafka_node::checks::{judge, spec_for_start, start_facts};
use kafka_node::config::{self, Config, ConfigError, Running, StartedWith};
use kafka_node::machine::host::HostRoot;
use kafka_node::model::{Role, Roles};
use kafka_node::plan::properties::parse;
use kafka_node::plan::{Plan, ServiceSpec, as_running, make};

use crate::builder::facts;

const CLUSTER: &str = r#"
cluster.id = "MkU3OEVBNTcwNTJENDM2Qg"
controller.combined = true
node = [
    { name = "a", id = 0 },
    { name = "b", id = 2 },
    { name = "c", id = 3, roles = ["controller"] },
    { name = "d", id = 4, roles = ["kafka"] },
]
"#;
const DYNAMIC: &str = "controller.quorum = 'dynamic'\n";

fn read(node: &str, more: &str) -> Result<Config, ConfigError> {
    config::read(&[("kafka-node.toml".to_owned(), CLUSTER), ("more.toml".to_owned(), more)], Some(node), &[])
}

fn plan(node: &str, more: &str) -> Plan {
    let mut facts = facts("17.0.15");
    facts.kafka.kafka = Some("4.4.0".to_owned());
    make(read(node, more).unwrap_or_else(|error| panic!("{error}")), facts)
}

fn properties(spec: &ServiceSpec) -> BTreeMap<String, String> {
    parse(spec.files[0].text.as_bytes()).into_iter().collect()
}

fn rendered(node: &str, more: &str) -> BTreeMap<String, String> {
    properties(&plan(node, more).services[0])
}

fn started(plan: &Plan) -> Running {
    let jvm = |spec: &ServiceSpec| StartedWith {
        role: spec.role(),
        properties: properties(spec).into_iter().collect(),
        options: Vec::new(),
    };
    Running { jvms: plan.services.iter().map(jvm).collect(), ..Running::default() }
}

#[test]
fn a_combined_node_has_one_jvm_with_the_id_of_its_broker() {
    let plan = plan("a", "kafka.log_dirs = ['/one', '/two']\ncontroller.properties.'num.partitions' = 3");
    let [jvm] = &plan.services[..] else { panic!("{:?}", plan.services) };
    assert_eq!((jvm.roles, plan.memory.quorum_heap.bytes), (Roles::COMBINED, 0));
    let file = properties(jvm);
    for (key, value) in [
        ("process.roles", "broker,controller"),
        ("node.id", "0"),
        ("controller.quorum.voters", "0@a:9093,2@b:9093,1003@c:9093"),
        ("listeners", "PLAINTEXT://0.0.0.0:9092,CONTROLLER://a:9093"),
        ("advertised.listeners", "PLAINTEXT://a:9092"),
        ("num.partitions", "3"),
    ] {
        assert_eq!(file[key], value, "{key}");
    }
    let formatted: Vec<_> = jvm.identity.iter().map(|file| file.path.to_str().expect("text")).collect();
    let copy = "/var/lib/kafka-node/controller/meta.properties";
    assert_eq!(formatted, ["/one/bootstrap.checkpoint", "/one/meta.properties", copy, "/two/meta.properties"]);
    assert_eq!(rendered("c", "")["process.roles"], "controller");
    assert_eq!(rendered("d", "")["process.roles"], "broker");
}

#[test]
fn a_dynamic_quorum_has_bootstrap_servers_in_place_of_voters() {
    for node in ["a", "c", "d"] {
        let file = rendered(node, DYNAMIC);
        assert_eq!(file["controller.quorum.bootstrap.servers"], "a:9093,b:9093,c:9093");
        assert_eq!(file.get("controller.quorum.voters"), None);
    }
}

#[test]
fn a_secured_combined_node_keeps_the_mechanisms_of_its_clients_and_gives_anonymous_no_rights() {
    let secured = r#"
        [kafka.properties]
        listeners = "SASL_PLAINTEXT://:9092"
        "security.inter.broker.protocol" = "SASL_PLAINTEXT"
        "sasl.enabled.mechanisms" = "SCRAM-SHA-512"
        "sasl.mechanism.inter.broker.protocol" = "SCRAM-SHA-512"
        "listener.name.quorum.plain.sasl.jaas.config" = "login"
        "authorizer.class.name" = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    "#;
    let file =
        rendered("a", &format!("controller = {{ listener = 'QUORUM:SASL_PLAINTEXT', bind = '0.0.0.0' }}{secured}"));
    assert_eq!(file["listeners"], "SASL_PLAINTEXT://:9092,QUORUM://0.0.0.0:9093");
    assert_eq!(file["advertised.listeners"], "SASL_PLAINTEXT://a:9092,QUORUM://a:9093");
    assert_eq!(file["listener.name.quorum.sasl.enabled.mechanisms"], "PLAIN");
    assert_eq!(file["sasl.enabled.mechanisms"], "SCRAM-SHA-512");
    let open = plan("a", secured);
    assert_eq!(properties(&open.services[0]).get("super.users"), None);
    assert!(open.warnings.iter().any(|warning| warning.text.contains("as User:ANONYMOUS")), "{:?}", open.warnings);
}

#[test]
fn what_one_jvm_cannot_do_is_refused() {
    for (more, expected) in [
        ("cluster.id = ''", "[controller] combined needs a [cluster] id"),
        ("kafka.properties.listeners = 'PLAINTEXT://:9092,controller://:9093'", "remove the listener controller"),
        ("controller.properties.listeners = 'CONTROLLER://:9093'", "set [controller] port and bind"),
        ("kafka.properties.'num.partitions' = 1\ncontroller.properties.'num.partitions' = 2", "different values"),
        ("kafka.properties.'metadata.log.dir' = 'meta'", "write an absolute path"),
        ("controller.port = 9092", "both use port 9092"),
        (
            "node = [{ name = 'a', id = 1 }, { name = 'b', id = 2, roles = ['controller'], controller_id = 1 }]",
            "the id 1",
        ),
        (&format!("{DYNAMIC}kafka.properties.'controller.quorum.auto.join.enable' = true"), "replaces a voter"),
    ] {
        let error = read("a", more).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn kafka_node_connects_to_the_combined_jvm_that_runs() {
    let before = plan("a", &format!("{DYNAMIC}kafka.properties.'metadata.log.dir' = '/meta'"));
    let changed = plan("a", &format!("{DYNAMIC}controller.port = 9095\nkafka.port = 9094"));
    let running = as_running(&changed, &started(&before));
    let (config, node) = (&running.config, running.config.this_node());
    assert!(node.is_combined() && running.services.len() == 1, "{:?}", running.services);
    assert_eq!((config.controller.port, config.controller.data_dir.as_path()), (9093, Path::new("/meta")));
    assert_eq!(node.listeners, before.config.this_node().listeners);
    let refusal = changed.config.check_rolling(&started(&before)).expect_err("another port");
    assert!(refusal.contains("the listener of the controllers"), "{refusal}");

    let apart = plan("a", "controller.combined = false");
    for (files, jvms) in [(&apart, &before), (&before, &apart)] {
        assert!(files.config.check_rolling(&started(jvms)).is_err_and(|refusal| refusal.contains("share a JVM")));
        assert_eq!(files.config.check_jvms(&started(files)), Ok(()));
    }
}

/// The codes of the findings before a start of node a's broker, and the properties with which it would start. `files`
/// are written below the directory that has its `data` and its `state`.
fn start(more: &str, files: &[(&str, impl AsRef<[u8]>)]) -> (Vec<&'static str>, BTreeMap<String, String>) {
    start_of(Role::Kafka, more, files)
}

/// As [`start`], for any service. A separate controller has the directory `votes`.
fn start_of(
    role: Role,
    more: &str,
    files: &[(&str, impl AsRef<[u8]>)],
) -> (Vec<&'static str>, BTreeMap<String, String>) {
    let root = tempfile::tempdir().expect("a directory");
    fs::create_dir(root.path().join("data")).and_then(|()| fs::create_dir(root.path().join("votes"))).expect("made");
    let own = format!("\ncontroller.data_dir = {:?}", root.path().join("votes"));
    let more = format!("{more}{}", if role == Role::Controller { own.as_str() } else { "" });
    for (path, text) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().expect("a directory")).and_then(|()| fs::write(&path, text)).expect("written");
    }
    let (data, state) = (root.path().join("data"), root.path().join("state"));
    let plan = plan("a", &format!("{more}\nkafka.log_dirs = [{data:?}]\npaths.state_dir = {state:?}"));
    let mut facts =
        start_facts::examine_below(&HostRoot::machine(), &plan.config, role, std::time::Duration::from_secs(60));
    facts.own_addresses.clear();
    let codes = judge(&plan, role, &facts).into_iter().map(|finding| finding.code);
    let codes = codes.filter(|code| code.starts_with("controller-") || code.starts_with("quorum-")).collect();
    let spec = plan.service(role).expect("a service").clone();
    (codes, properties(&spec_for_start(&plan, spec, &facts.directories)))
}

#[test]
fn a_metadata_log_in_another_directory_is_named_and_not_called_lost() {
    let root = tempfile::tempdir().expect("a directory");
    let placed = |text: &str| text.replace('@', &root.path().display().to_string());
    for directory in ["@/old/__cluster_metadata-0", "@/new", "@/state/controller"] {
        fs::create_dir_all(placed(directory)).expect("made");
    }
    let meta = "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=0\n";
    for (path, text) in [
        ("@/old/__cluster_metadata-0/00000000000000000000.log", ""),
        ("@/old/meta.properties", meta),
        ("@/state/controller/meta.properties", meta),
        ("@/state/kafka.started", r#"[1,[["process.roles","broker,controller"],["metadata.log.dir","@/old"]]]"#),
    ] {
        fs::write(placed(path), placed(text)).expect("written");
    }
    let guards = |lines: &str| {
        let plan = plan("a", &placed(&format!("{lines}\npaths.state_dir = '@/state'\npaths.allow_temporary = true")));
        let limit = std::time::Duration::from_secs(60);
        let mut facts = start_facts::examine_below(&HostRoot::machine(), &plan.config, Role::Kafka, limit);
        facts.own_addresses.clear();
        facts.listeners.clear();
        let found = judge(&plan, Role::Kafka, &facts).into_iter().filter(|finding| finding.guard().is_some());
        found.map(|finding| format!("{}: {}", finding.code, finding.text)).collect::<Vec<_>>()
    };
    let held =
        [placed("metadata-log-moved: the metadata log is in @/old, but the controller would look for it in @/new")];
    for quorum in ["", DYNAMIC] {
        for edit in ["['@/new', '@/old']", "['@/old']\nkafka.properties.'metadata.log.dir' = '@/new'"] {
            assert_eq!(guards(&format!("{quorum}kafka.log_dirs = {edit}")), held, "{quorum}{edit}");
        }
        assert_eq!(guards(&format!("{quorum}kafka.log_dirs = ['@/old', '@/new']")), [""; 0]);
    }
    assert_eq!(guards("kafka.log_dirs = ['@/new']"), held, "the directory of the last start");
}

#[test]
fn a_broker_does_not_follow_controllers_that_may_have_formed_a_second_quorum() {
    let meta = ("data/meta.properties", "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=0\n");
    let codes = |files: &[(&str, &str)]| start("controller.combined = false", files).0;
    assert_eq!(codes(&[meta, ("state/controller/voters", "0\n")]), ["quorum-changed"]);
    assert_eq!(codes(&[meta, ("state/controller/voters", "0\n2\n3\n")]), [""; 0]);
    assert_eq!(codes(&[("state/controller/voters", "0\n")]), [""; 0], "it has nothing to lose");
}

#[test]
fn no_empty_controller_starts_beside_a_broker_that_has_voted() {
    let codes = |voter: u32| {
        let state = format!(r#"{{"currentVoters":[{{"voterId":{voter}}}]}}"#);
        start_of(Role::Controller, "controller.combined = false", &[("data/__cluster_metadata-0/quorum-state", state)])
            .0
    };
    assert_eq!(codes(0), ["controller-moved"]);
    assert_eq!(codes(1000), [""; 0]);
}

#[test]
fn the_data_decides_whether_a_configuration_may_start() {
    const STATE: &str = "data/__cluster_metadata-0/quorum-state";
    const COPY: &str = "state/controller/meta.properties";
    const APART: &str = "controller.combined = false";
    let meta = ("data/meta.properties", "version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nnode.id=0\n");
    let (voted, observed) = (r#"{"currentVoters":[{"voterId":0}]}"#, r#"{"currentVoters":[{"voterId":1000}]}"#);
    for (more, files, expected) in [
        ("", &[meta, (STATE, voted), (COPY, "node.id=0")][..], &[][..]),
        ("", &[meta, (STATE, observed)], &["controller-moved"]),
        (APART, &[meta, (STATE, voted)], &["controller-moved"]),
        (DYNAMIC, &[meta, (COPY, "node.id=1000")], &["controller-moved"]),
        (APART, &[meta, (COPY, "node.id=0")], &["controller-moved"]),
        ("", &[(COPY, "node.id=0")], &["controller-data-gone"]),
        (DYNAMIC, &[(COPY, "node.id=0")], &[]),
        ("", &[meta, ("state/controller/voters", "0\n")], &["quorum-changed"]),
        (DYNAMIC, &[meta, ("state/controller/voters", "0\n")], &[]),
    ] {
        assert_eq!(start(more, files).0, expected, "{more} {files:?}");
    }
    let (codes, file) = start(DYNAMIC, &[meta, (STATE, voted)]);
    assert_eq!((&codes[..], file.get("controller.quorum.bootstrap.servers")), (&["quorum-static"][..], None));
    assert_eq!(file["controller.quorum.voters"], "0@a:9093,2@b:9093,1003@c:9093");
    // The quorum has become dynamic since its last election.
    let log = ("data/__cluster_metadata-0/0-0.checkpoint", &include_bytes!("../import/voters-of-3.9.1.checkpoint")[..]);
    let before = [meta, (STATE, voted), ("state/controller/voters", "0\n")].map(|(path, text)| (path, text.as_bytes()));
    let (codes, file) = start(DYNAMIC, &[&before[..], &[log]].concat());
    assert!(codes.is_empty() && file.contains_key("controller.quorum.bootstrap.servers"), "{codes:?}");
}
