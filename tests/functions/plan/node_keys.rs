//! Settings that differ by node, and the address on which a controller listens.

use kafka_node::client::kafka::quorum::Controller;
use kafka_node::config::{self, Config, ConfigError, Heap};
use kafka_node::model::Role;
use kafka_node::plan::{Plan, make};

use crate::builder::{GIB, facts};

/// Two nodes, with the lines `of_b` in the second one, and a drop-in.
fn read(node: &str, of_b: &str, drop_in: &str) -> Result<Config, ConfigError> {
    let main = format!(
        "cluster.id = 'c'\n[[node]]\nname = 'a'\nid = 1\n[[node]]\nname = 'b'\nid = 2\naddress = '203.0.113.2'\n{of_b}\n"
    );
    config::read(&[("main.toml".to_owned(), main.as_str()), ("more.toml".to_owned(), drop_in)], Some(node), &[])
}

fn controller_file(plan: &Plan) -> &str {
    &plan.service(Role::Controller).expect("a controller").files[0].text
}

#[test]
fn a_key_of_a_node_overrides_all_files_for_that_node_only() {
    let own = "kafka.heap = '6g'\nkafka.log_dirs = ['/{node}']\nkafka.environment.B = 'b'";
    let [a, b] = ["a", "b"].map(|node| read(node, own, "kafka.heap = '1g'\nkafka.environment.A = 'a'").expect("valid"));
    assert_eq!([a.kafka.heap, b.kafka.heap], [Heap::Bytes(GIB), Heap::Bytes(6 * GIB)]);
    assert_eq!([&a, &b].map(|it| it.kafka.log_dirs[0].to_str()), [Some("/data/kafka"), Some("/b")]);
    assert_eq!([&a, &b].map(|it| it.kafka.environment.len()), [1, 2]);
    assert_eq!(a.fingerprint, b.fingerprint);
}

#[test]
fn a_wrong_key_of_a_node_is_refused_with_its_line() {
    for (node, own, words) in [
        ("a", "kafka.port = 1", "cannot set kafka.port"),
        ("a", "kafka.heap = 'large'", "expected \"auto\""),
        ("a", "kafka = 1", "invalid type"),
        ("a", "kafka.jvm_options = [{ other = '-Da' }]", "expected a list of JVM options"),
        ("b", "kafka.jvm_options = ['-Xmx1g']", "both set the heap"),
    ] {
        let error = read(node, own, "kafka.heap = '1g'").expect_err(own).to_string();
        assert!(error.contains(words) && error.contains("main.toml:9:"), "{error}");
    }
}

#[test]
fn only_a_template_has_placeholders() {
    let options = "kafka.jvm_options = ['-Da={name}', { template = '-Db={name},{address},{id},${name}' }]";
    let config = read("b", "", options).expect("valid");
    let texts: Vec<&str> = config.kafka.jvm_options.iter().map(|option| option.text.as_str()).collect();
    assert_eq!(texts, ["-Da={name}", "-Db=b,203.0.113.2,2,${name}"]);
    assert_eq!(config.warnings.iter().filter(|warning| warning.text.contains("template")).count(), 1);
    assert_eq!(config.fingerprint, read("a", "", options).expect("valid").fingerprint);
}

#[test]
fn a_controller_behind_nat_is_not_bound_or_asked_at_its_public_address() {
    let config = read("b", "", "controller.bind = '0.0.0.0'").expect("valid");
    let asked: Vec<String> = Controller::all(&config).into_iter().map(|controller| controller.address).collect();
    assert_eq!(asked, ["a:9093", "127.0.0.1:9093"]);
    assert_eq!(kafka_node::checks::binds(&config, Role::Controller)[0].1.host, "0.0.0.0");
    for (release, is_advertised) in [("3.8.1", false), ("3.9.0", true)] {
        let mut facts = facts("17.0.15");
        facts.kafka.kafka = Some(release.to_owned());
        let plan = make(config.clone(), facts);
        let file = controller_file(&plan);
        assert!(
            file.contains("\nlisteners=CONTROLLER://0.0.0.0:9093\n") && file.contains("1002@203.0.113.2:9093"),
            "{file}"
        );
        assert_eq!(file.contains("\nadvertised.listeners=CONTROLLER://203.0.113.2:9093\n"), is_advertised, "{file}");
        assert_eq!(plan.service(Role::Controller).expect("a controller").probe_address, "127.0.0.1:9093");
    }
}
