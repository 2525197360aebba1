//! `config/monitoring`: Prometheus' own tool checks the alert rules and simulates each alert; and every metric in the
//! rules and in the dashboard exists.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use kafka_node::report::metrics::{METRICS, RESPONSE_TIMES};

fn file(name: &str) -> String {
    fs::read_to_string(directory().join(name)).expect("a file of the tree")
}

fn directory() -> PathBuf {
    PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/config/monitoring"))
}

#[test]
fn promtool_accepts_the_rules_and_each_alert_fires_in_its_own_test() {
    let (rules, tests) = (file("kafka-node.rules.yml"), file("kafka-node.rules.test.yml"));
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let untested: Vec<&str> = alerts.filter(|alert| !tests.contains(&format!("- alertname: {alert}\n"))).collect();
    assert!(untested.is_empty(), "no test of {untested:?}");
    let tool = std::env::var("KAFKA_NODE_TEST_PROMTOOL").unwrap_or_else(|_| "promtool".to_owned());
    for words in [["check", "rules", "kafka-node.rules.yml"], ["test", "rules", "kafka-node.rules.test.yml"]] {
        let ran = Command::new(&tool).args(words).current_dir(directory()).output();
        let output = ran.unwrap_or_else(|error| panic!("{tool}: {error}; cargo xtask test --only fetch brings it"));
        assert!(
            output.status.success(),
            "{words:?}: {}",
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
        );
    }
}

#[test]
fn rules_and_board_name_metrics_that_there_are() {
    let ends = |metric: &str| ["", "_total", "_bucket"].map(|end| format!("{metric}{end}"));
    let known: BTreeSet<String> = METRICS.iter().map(|it| it.name).chain([RESPONSE_TIMES.0]).flat_map(ends).collect();
    let board = file("kafka-node.dashboard.json");
    serde_json::from_str::<serde_json::Value>(&board).expect("JSON");
    for text in [file("kafka-node.rules.yml"), file("kafka-node.rules.test.yml"), board] {
        let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        let unknown: Vec<&str> =
            words.filter(|word| word.starts_with("kafka_node_") && !known.contains(*word)).collect();
        assert!(unknown.is_empty(), "{unknown:?}");
    }
}

#[test]
fn the_manual_has_a_runbook_for_each_alert_and_says_whether_it_pages() {
    let manual = include_str!("../../docs/guides/monitoring.md");
    let runbooks = include_str!("../../docs/guides/runbooks.md");
    let rules = file("kafka-node.rules.yml");
    let alerts = Vec::from_iter(rules.split("- alert: ").skip(1));
    let rows = Vec::from_iter(manual.lines().filter(|line| line.starts_with("| [`Kafka")));
    assert_eq!(rows.len(), alerts.len());
    for rule in alerts {
        let name = rule.lines().next().expect("a name");
        let pages = if rule.contains("severity: critical") { "| **yes** |" } else { "| no |" };
        assert!(rows.iter().any(|row| row.contains(&format!("`{name}`")) && row.ends_with(pages)), "{name}");
        assert!(runbooks.contains(&format!("### {name}\n")), "{name}");
    }
}
