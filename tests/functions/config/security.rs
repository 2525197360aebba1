//! What `[security] enabled` renders in each phase, and in which phase a node is.

use std::collections::BTreeMap;
use std::fs;

use kafka_node::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};
use kafka_node::config::{Config, Running, Source, StartedWith};
use kafka_node::machine::chosen_security::{choose, in_phase, is_undecided};
use kafka_node::machine::node_config::load_in_phase;
use kafka_node::model::Role;
use kafka_node::plan::properties::parse;
use kafka_node::plan::{ServiceSpec, make};

use crate::builder::{facts, read};

const NODES: &str = "node = [{ name = 'a', id = 1 }, { name = 'b', id = 2 }, { name = 'c', id = 3 }]\n";
const KRAFT: &str = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n";
const NAMED: &str = "[kafka.properties]\nlisteners = 'IN://[::]:9092, ctl://:9091,OUT://:9192'\n\
    advertised.listeners = 'IN://{name}.lan:9092,ctl://{name}.lan:9091,OUT://{name}.example:19192'\n\
    listener.security.protocol.map = 'IN:PLAINTEXT,CTL:PLAINTEXT,OUT:SASL_SSL'\ninter.broker.listener.name = 'IN'\n\
    control.plane.listener.name = 'ctl'\nsuper.users = 'User:ops'\nsasl.enabled.mechanisms = 'PLAIN,SCRAM-SHA-256'\n";

fn config(more: &str, phase: SecurityPhase) -> Config {
    in_phase(&read("a", &format!("security.enabled = true\n{NODES}{more}")), phase).expect("valid")
}

fn running(config: Config) -> Running {
    let jvm = |it: &ServiceSpec| StartedWith {
        properties: parse(it.files[0].text.as_bytes()),
        role: it.role(),
        options: Vec::new(),
    };
    let plan = make(config, facts("17.0.15"));
    Running { jvms: plan.services.iter().map(jvm).collect(), ..Running::default() }
}

fn broker(config: Config) -> BTreeMap<String, String> {
    running(config).jvm(Role::Kafka).expect("a broker").properties.iter().cloned().collect()
}

#[test]
fn a_rolling_restart_leads_from_each_phase_to_its_neighbours_and_no_further() {
    for more in ["", NAMED, KRAFT, &format!("{KRAFT}controller = {{ combined = true, quorum = 'dynamic' }}")] {
        for (from, to) in SecurityPhase::ALL.into_iter().flat_map(|from| SecurityPhase::ALL.map(|to| (from, to))) {
            let verdict = config(more, to).check_rolling(&running(config(more, from)));
            assert_eq!(verdict.is_ok(), (from as u8).abs_diff(to as u8) < 2, "{from:?} {to:?} {verdict:?}: {more}");
        }
        for (key, value) in running(config(more, Closed)).jvms.into_iter().flat_map(|jvm| jvm.properties) {
            let is_open = ["ANONYMOUS", ":9091", ":9092", ":9093"].iter().any(|open| value.contains(open));
            assert!(!is_open, "{key}={value}");
        }
    }
    assert_eq!(broker(config(KRAFT, Open)), broker(read("a", &format!("{NODES}{KRAFT}"))));
}

#[test]
fn the_listeners_and_properties_of_the_operator_are_respected() {
    let [open, offered, closed] = [Open, Offered, Closed].map(|phase| broker(config(NAMED, phase)));
    assert_eq!(open["listeners"], "IN://[::]:9092,ctl://:9091", "OUT has no key store yet");
    assert_eq!(offered["listeners"], "IN://[::]:9092,ctl://:9091,OUT://:9192,SASL_SSL://[::]:9094");
    assert_eq!(closed["advertised.listeners"], "OUT://a.example:19192,SASL_SSL://a.lan:9094");
    assert_eq!(closed["super.users"], "User:kafka-node;User:ops");
    assert!(closed.contains_key("listener.name.out.scram-sha-256.sasl.jaas.config"));
    assert!(!closed.contains_key("control.plane.listener.name"));
    assert_eq!(config(NAMED, Used).security.closing_ports, [9092, 9091]);
    let own_store = broker(config("kafka.properties.ssl.keystore.location = '/own.jks'", Closed));
    assert!(!own_store.contains_key("ssl.keystore.type") && own_store.contains_key("ssl.truststore.type"));
}

#[test]
fn the_added_listener_advertises_a_host_that_the_certificate_has() {
    for old in ["PLAINTEXT://:9092", "PLAINTEXT://${env:HOST}:9092"] {
        let offered = broker(config(&format!("kafka.properties.advertised.listeners = '{old}'"), Offered));
        assert_eq!(offered["advertised.listeners"], format!("{old},SASL_SSL://a:9094"));
    }
}

#[test]
fn only_a_new_cluster_can_be_secured_on_the_old_port() {
    let error = in_phase(&config("security.port = 9092", Closed), Offered).expect_err("one port");
    assert!(error.one_line().contains("choose another [security] port"), "{error}");
}

#[test]
fn an_edit_of_the_key_alone_changes_no_node_that_has_run() {
    for (first, expected) in [(false, Open), (true, Closed)] {
        let state_dir = tempfile::tempdir().expect("a directory");
        let load = |enabled: bool| {
            let path = state_dir.path().join("kafka-node.toml");
            let text = format!("security.enabled = {enabled}\npaths.state_dir = {:?}\n{NODES}", state_dir.path());
            fs::write(&path, text).expect("written");
            load_in_phase(&Source { path, node: Some("a".to_owned()), host_names: Vec::new() }).expect("valid")
        };
        assert_eq!(is_undecided(&load(first)), first);
        // A secured node has lost its file, but has the record of a JVM.
        let record = if first { r#"{"texts":{"security":"closed"}}"# } else { r#"{"texts":{}}"# };
        fs::write(state_dir.path().join("kafka.ready"), record).expect("written");
        fs::write(state_dir.path().join("runs"), "").expect("written");
        assert_eq!([true, false].map(|enabled| load(enabled).security.phase), [expected; 2]);
        let before = load(true);
        choose(&before, Used).expect("written");
        assert!(!load(true).origin.has_same_content(&before.origin), "the supervisor has to reload");
        assert_eq!(load(false).origin.config().expect("valid").security.phase, Used, "a child has the same phase");
    }
}

#[test]
fn a_jaas_file_of_the_operator_does_not_silently_end_the_logins_of_zookeeper() {
    let own = "kafka.jvm_options = ['-Djava.security.auth.login.config=/j']\nkafka.properties.zookeeper.set.acl =";
    let refusal = config(&format!("{own} true"), Closed).check_rolling(&running(config("", Closed)));
    assert!(refusal.is_err_and(|it| it.contains("would reject each other")));
    assert!(in_phase(&read("a", &format!("{NODES}{own} false")), Closed).is_err());
}

#[test]
fn a_new_node_has_the_old_ports_only_if_no_other_broker_has_closed_them() {
    let [down, old, both, new] = [[false, false], [true, false], [true, true], [false, true]];
    let phases =
        [[down, down], [old, down], [old, both], [both, down], [both, new]].map(|it| SecurityPhase::beside(&it));
    assert_eq!(phases, [Closed, Open, Offered, Used, Closed]);
}
