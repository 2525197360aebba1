//! The Ansible role: ansible-lint's verdict, and the configuration that it writes. The test bed runs the whole role.

use std::fs;
use std::process::Command;

use serde_json::json;

use crate::output;

const ANSIBLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/ansible");

#[test]
fn ansible_lint_finds_nothing() {
    // It writes a cache beside the files.
    let dir = tempfile::tempdir().expect("a directory");
    output(Command::new("cp").arg("-r").arg(ANSIBLE).arg(dir.path()));
    let mut lint = Command::new("ansible-lint");
    lint.args(["--offline", "--strict", "--profile=production", "site.yml"]);
    output(lint.current_dir(dir.path().join("ansible")).env("HOME", dir.path()));
}

#[test]
fn any_text_of_the_inventory_arrives_in_the_configuration() {
    let dir = tempfile::tempdir().expect("a directory");
    let odd = "a \"b\" \\n 'c' = ü 😀\n[x] # y\t";
    let config = json!({
        "cluster": { "name": "007" },
        "kafka": {
            "heap": "2g",
            "jvm_options": ["-Da=1,2", { "template": "-Db={name}" }],
            "client.listener": "auto",
            "properties": { "a": odd, "a.b": 2, "a.c": false, "a.d": 0.5 },
        },
        "zookeeper.environment": { "A": "1" },
    });
    let entry = json!({ "address": "192.0.2.2", "properties": { "broker.rack": "a" } });
    let hosts = json!({ "k2": { "kafka_node_id": "2", "kafka_node_entry": entry }, "k1": { "kafka_node_id": 1 } });
    let python = "{{ ansible_playbook_python }}";
    let variables =
        json!({ "kafka_node_group": "kafka", "kafka_node_config": config, "ansible_python_interpreter": python });
    let (inventory, file) = (dir.path().join("inventory.json"), dir.path().join("kafka-node.toml"));
    fs::write(&inventory, json!({ "kafka": { "hosts": hosts, "vars": variables } }).to_string()).expect("written");
    let arguments = format!("src={ANSIBLE}/roles/kafka_node/templates/kafka-node.toml.j2 dest={}", file.display());
    let mut ansible = Command::new("ansible");
    ansible.args(["k1", "--connection=local", "--module-name=template", "--args", &arguments, "--inventory"]);
    output(ansible.arg(inventory).env("HOME", dir.path()).env("ANSIBLE_REMOTE_TMP", dir.path()));

    let text = fs::read_to_string(file).expect("the configuration");
    let found: serde_json::Value = toml::from_str(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let mut kafka = config["kafka"].clone();
    kafka.as_object_mut().expect("a table").remove("client.listener");
    kafka["client"] = json!({ "listener": "auto" });
    let second = json!({ "name": "k2", "id": 2, "address": "192.0.2.2", "properties": { "broker.rack": "a" } });
    let expected = json!({
        "node": [{ "name": "k1", "id": 1 }, second],
        "cluster": { "name": "007" },
        "kafka": kafka,
        "zookeeper": { "environment": { "A": "1" } },
    });
    assert_eq!(found, expected, "{text}");
    kafka_node::config::read(&[("kafka-node.toml".into(), text)], Some("k1"), &[]).expect("kafka-node accepts it");
}
