//! All commands examine the next start in the same way, and name a refusal by its code.

use std::fs;

use serde_json::Value;

use crate::node::Node;

fn configure(node: &Node, text: &str) {
    fs::create_dir_all(node.path("conf.d")).expect("made");
    fs::write(node.path("conf.d/a.toml"), text.replace("ROOT/", &node.path("").display().to_string()))
        .expect("written");
}

fn refused_by_check(node: &Node) -> Vec<String> {
    let (out, errors, code) = node.cli(&["check", "--json"]);
    let said: Value = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}{errors}"));
    let refused = said["findings"].as_array().into_iter().flatten().filter(|it| it["weight"] == "refuse");
    let codes: Vec<String> = refused.filter_map(|it| it["code"].as_str().map(str::to_owned)).collect();
    assert_eq!(code, i32::from(!codes.is_empty()), "{out}");
    codes
}

#[test]
fn check_refuses_whatever_makes_run_exit_with_78() {
    let mut node = Node::new(211, "");
    fs::write(node.path("file"), "").expect("written");
    std::os::unix::fs::symlink("nowhere", node.path("link")).expect("linked");
    assert_eq!(refused_by_check(&node), [""; 0]);
    for (edit, code) in [
        ("paths.state_dir = 'ROOT/file'".to_owned(), "path-unusable"),
        ("paths.runtime_dir = 'ROOT/link'".to_owned(), "path-unusable"),
        ("zookeeper.properties.'x.password' = { credential = 'absent' }".to_owned(), "secret-unreadable"),
        ("zookeeper.jvm_options = ['-XX:+FakeRefuses']".to_owned(), "jvm-refuses"),
        ("kafka.home = 'ROOT/none'".to_owned(), "kafka-home"),
    ] {
        configure(&node, &edit);
        let refused = refused_by_check(&node);
        assert!(refused.iter().any(|it| it == code), "{edit}: {refused:?}");
        node.run();
        assert_eq!(node.end(), 78, "{edit}: {}", node.log());
    }
}

#[test]
fn a_reload_is_refused_if_the_next_supervisor_could_not_use_its_directories() {
    let mut node = Node::new(212, "");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    fs::write(node.path("file"), "").expect("written");
    configure(&node, "paths.runtime_dir = 'ROOT/file'");
    let (_, errors, code) = node.cli(&["check", "--reload"]);
    assert!(code == 78 && errors.contains("path-unusable: the supervisor cannot use [paths] runtime_dir"), "{errors}");
    configure(&node, "");
    assert_eq!(node.cli(&["check", "--reload"]).2, 0);
    node.terminate();
    assert_eq!(node.end(), 0, "{}", node.log());
}

#[test]
fn apply_and_upgrade_print_a_refusal_as_json() {
    let node = Node::new(213, "");
    for (command, code, exit) in [
        ("apply --fill nobody --dry-run --json", "broker-unknown", 2),
        ("upgrade --to 3.9.1 --dry-run --json", "cluster-unavailable", 69),
    ] {
        let (out, errors, ended) = node.cli(&Vec::from_iter(command.split(' ')));
        let said: Value = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}{errors}"));
        assert_eq!((said["refusals"][0]["code"].as_str(), ended), (Some(code), exit), "{out}{errors}");
        assert!(said["changed"] == false && errors.contains(said["refusals"][0]["text"].as_str().expect("a text")));
    }
}
