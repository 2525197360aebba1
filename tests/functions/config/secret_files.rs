//! Properties whose values are in files.

use std::fs;
use std::path::Path;

use kafka_node::config::{Config, HIDDEN, Source, load};

use super::cases::read_text;

const NODES: &str =
    "node = [{ name = \"kafkanode1\", id = 1 }, { name = \"kafkanode2\", id = 2 }]\n[kafka.properties]\n";

fn loaded(dir: &Path, properties: &str) -> Config {
    let path = dir.join("kafka-node.toml");
    fs::write(&path, NODES.to_owned() + &properties.replace("DIR", &dir.display().to_string())).expect("written");
    load(&Source { path, node: Some("kafkanode1".to_owned()), host_names: Vec::new() }).expect("accepted")
}

#[test]
fn a_value_from_a_file_is_a_secret_whatever_its_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let with = |content: &str| {
        fs::write(dir.path().join("kafkanode1"), content).expect("written");
        loaded(dir.path(), "plugin.pin = { file = \"DIR/{node}\" }\nssl.key.password = { file = \"DIR/{name}\" }\n")
    };
    let config = with("geheim{id}\r\n");
    assert_eq!(config.require_secrets(), Ok(()), "the files of other nodes are not needed");
    let values: Vec<_> = config.this_node().properties.iter().map(|it| (it.value.as_str(), it.shown())).collect();
    assert_eq!(values, [("geheim{id}", HIDDEN); 2]);
    assert_eq!(config.secret_values(), ["geheim{id}"]);
    assert!(!format!("{config:?}").contains("geheim"));
    assert_eq!(config.fingerprint, with("another").fingerprint);
}

#[test]
fn an_unusable_file_is_named_but_the_configuration_loads() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("empty"), "\n").expect("written");
    fs::write(dir.path().join("binary"), [0xfe, 0xed]).expect("written");
    for (file, why) in [("missing", "no such file"), ("empty", "is empty"), ("binary", "UTF-8"), ("", "regular file")] {
        let error = loaded(dir.path(), &format!("a = {{ file = \"DIR/{file}\" }}")).require_secrets().expect_err(file);
        assert!(error.contains("kafka-node.toml:3: cannot read the value of a from") && error.contains(why), "{error}");
    }
}

#[test]
fn a_key_that_ends_with_file_stays_a_property() {
    for text in [
        "a.file = \"/x\"",
        "\"a.file\" = \"/x\"",
        "[kafka.properties.a]\nfile = \"/x\"",
        "a = { file = \"/x\", z = 1 }",
    ] {
        let config = read_text(&format!("{NODES}{text}")).expect(text);
        let property = &config.this_node().properties[0];
        assert_eq!((property.key.as_str(), property.value.as_str()), ("a.file", "/x"), "{text}");
    }
}

#[test]
fn a_value_that_cannot_be_a_reference_has_the_meaning_of_the_first_release() {
    for (text, key, value, warnings) in [
        ("a = { file = \"x\" }", "a.file", "x", 0),
        ("a = { file = 1 }", "a.file", "1", 0),
        ("a = { file = { size = true } }", "a.file.size", "true", 0),
        ("a = { credential = \"../x\" }", "a.credential", "../x", 0),
        ("ssl.key.password = { file = \"store\" }", "ssl.key.password.file", "store", 1),
    ] {
        let config = read_text(&format!("{NODES}{text}")).expect(text);
        let property = &config.this_node().properties[0];
        assert_eq!((property.key.as_str(), property.value.as_str()), (key, value), "{text}");
        assert_eq!(
            config.warnings.iter().filter(|it| it.text.contains("an absolute path")).count(),
            warnings,
            "{text}"
        );
    }
}

#[test]
fn a_property_that_other_nodes_need_cannot_be_in_a_file() {
    let error = read_text(&format!("{NODES}listeners = {{ file = \"/x\" }}")).expect_err("refused").to_string();
    assert!(error.contains("the value itself"), "{error}");
}
