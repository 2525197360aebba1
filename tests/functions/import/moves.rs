//! The steps of `kafka-node takeover` on each node in `layouts`, with the configuration that `import` creates.

use std::fmt::Write as _;
use std::fs;

use kafka_node::config;
use kafka_node::machine::host::HostRoot;
use kafka_node::machine::programs::{ProgramOutput, Programs};
use kafka_node::takeover::steps::steps_to_kafka_node;
use kafka_node::takeover::switch::old_services;

use super::layouts::layouts;
use super::tree::Tree;

/// A systemd on which every unit is enabled.
pub struct Systemd;

impl Programs for Systemd {
    fn has(&self, _: &str) -> bool {
        true
    }

    fn run(&mut self, words: &[&str]) -> Result<ProgramOutput, String> {
        assert_eq!(words[..2], ["systemctl", "is-enabled"]);
        Ok(ProgramOutput { code: Some(0), out: "enabled\n".to_owned(), err: String::new() })
    }
}

#[test]
fn each_layout_can_be_taken_over_or_is_refused() {
    let mut text = String::new();
    for path in layouts() {
        let tree = Tree::unpacked(&fs::read_to_string(&path).expect("text"));
        let ended = tree.import(&[]);
        let host = fs::read_to_string(tree.at("etc/hostname")).expect("a name");
        let file = ("kafka-node.toml".to_owned(), ended.out);
        let config = config::read(&[file], None, &config::full_then_short(&host)).expect("it loads");
        let root = HostRoot { root: tree.at(""), environment: vec![] };
        let name = path.file_stem().expect("a name").display().to_string();
        match old_services(&config, &root, &mut Systemd, "kafka") {
            Ok(old) if old.is_empty() => writeln!(text, "{name}: nothing runs").expect("text"),
            Ok(old) => {
                let steps: String =
                    steps_to_kafka_node(&old, "kafka").iter().map(|step| format!("  {step}\n")).collect();
                write!(text, "{name}:\n{steps}").expect("text");
            }
            Err(error) => writeln!(text, "{name}: {error}").expect("text"),
        }
    }
    insta::assert_snapshot!(text);
}
