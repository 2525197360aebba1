//! `kafka-node disks` on a node where nothing runs.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::process::Command;

use serde_json::Value;

#[test]
fn without_a_broker_the_directories_are_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().display();
    let config = format!(
        "[[node]]\nname = 'node1'\naddress = '127.0.34.90'\nid = 1\n[zookeeper]\ndata_dir = '{root}/missing'\n\
         [kafka]\nhome = '{root}/kafka'\nlog_dirs = ['{root}/a', '{root}/b']\n\
         [paths]\nruntime_dir = '{root}/run'\nstate_dir = '{root}/state'\ncache_dir = '{root}/cache'\n"
    );
    fs::write(dir.path().join("kafka-node.toml"), config).expect("written");
    let files = [
        ("a/web-logs-0/0.log", 200),
        ("b/web-logs-1/0.log", 200),
        ("a/orders-0/0.log", 300),
        ("a/__cluster_metadata-0/0.log", 900),
        ("a/recovery-point-offset-checkpoint", 1),
        ("a/dump\x1b-1", 500),
        ("b/backup/old/data", 100),
    ];
    for (name, kilobytes) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("made");
        fs::write(path, vec![1; kilobytes * 1024]).expect("written");
    }
    File::create(dir.path().join("a/orders-0/0.index")).and_then(|it| it.set_len(10 << 20)).expect("a sparse file");
    symlink(dir.path(), dir.path().join("b/backup/loop")).expect("a link");
    let disks = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
        command.env_clear().args(["--config", &format!("{root}/kafka-node.toml"), "--node", "node1", "disks"]);
        let output = command.args(args).output().expect("the binary runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).expect("text").replace(&root.to_string(), "")
    };

    let json: Value = serde_json::from_str(&disks(&["--json"])).expect("JSON");
    let column =
        |list: &str, key: &str| Vec::from_iter(json[list].as_array().expect("a list").iter().map(|it| it[key].clone()));
    assert_eq!(column("topics", "name"), ["web-logs", "orders"]);
    assert_eq!(column("topics", "retention_ms"), [Value::Null, Value::Null]);
    assert_eq!(column("foreign", "path"), ["/a/dump\x1b-1", "/b/backup"]);
    let disk = &json["nodes"][0]["disks"][0];
    assert_eq!(disk["paths"], Value::from(["/a", "/b"]));
    assert!(disk["topic_bytes"].as_u64().is_some_and(|bytes| (700 << 10..1 << 20).contains(&bytes)), "{json}");
    assert!(json["unread"].to_string().contains("/missing"), "{json}");
    for key in [&json, disk, &json["topics"][0]].into_iter().flat_map(|it| it.as_object().expect("an object").keys()) {
        assert!(include_str!("../../docs/reference/status-json.md").contains(&format!("`{key}`")), "{key}");
    }

    let text = disks(&[]);
    assert!(text.contains("\nweb-logs ") && text.contains("\n/a/dump?-1 ") && !text.contains("FASTEST"), "{text}");
}
