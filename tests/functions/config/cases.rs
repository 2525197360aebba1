//! The format of a test case: one TOML file, with directives in comments that start with `#:`.
//!
//! `#: node NAME` is `--node`, `#: host FULL SHORT` sets the host names (default: kafkanode1), and `#: file NAME`
//! starts a drop-in.

use std::path::{Path, PathBuf};

use kafka_node::config::{self, Config, ConfigError, Node};

/// The directory with the cases of one kind.
pub fn directory(kind: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/functions/config").join(kind)
}

/// Returns `true` if the test should rewrite its files.
pub fn update() -> bool {
    std::env::var_os("UPDATE").is_some_and(|value| value == "1")
}

/// Loads the case in `bytes`.
pub fn read(bytes: &[u8]) -> Result<Config, ConfigError> {
    let main = "kafka-node.toml".to_owned();
    let mut node = None;
    let mut hosts = vec!["kafkanode1".to_owned()];
    let Ok(text) = std::str::from_utf8(bytes) else {
        return config::read(&[(main, bytes.to_vec())], None, &hosts);
    };
    let mut files = vec![(main, String::new())];
    for line in text.split_inclusive('\n') {
        let words: Vec<&str> = line.strip_prefix("#:").unwrap_or("").split_whitespace().collect();
        match words.as_slice() {
            ["node", name] => node = Some((*name).to_owned()),
            ["host", names @ ..] => hosts = names.iter().map(|name| (*name).to_owned()).collect(),
            ["file", name] => {
                files.push(((*name).to_owned(), String::new()));
                continue;
            }
            _ => {}
        }
        files.last_mut().expect("there is the main file").1.push_str(line);
    }
    let files: Vec<(String, Vec<u8>)> = files.into_iter().map(|(name, text)| (name, text.into_bytes())).collect();
    config::read(&files, node.as_deref(), &hosts)
}

/// Loads the accepted case with this name.
pub fn accepted(name: &str) -> Config {
    let path = directory("accepts").join(name);
    let bytes = std::fs::read(&path).expect("the case exists");
    read(&bytes).unwrap_or_else(|errors| panic!("{name} is refused:\n{errors}"))
}

/// Loads a text as the only file, on kafkanode1.
pub fn read_text(text: &str) -> Result<Config, ConfigError> {
    read(text.as_bytes())
}

/// Every listener of the node's broker, with its advertised address.
pub fn listening(node: &Node) -> String {
    let each = node.listeners.iter().map(|it| format!("{}://{} as {}", it.name, it.bind, it.advertised));
    each.collect::<Vec<_>>().join(", ")
}
