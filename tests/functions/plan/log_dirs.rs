//! Which removed log directories stay in `log.dirs`, judged by real directories.

use std::fs;
use std::path::PathBuf;

use kafka_node::cluster::preconditions::removed_directories::{record_offline, with_kept};
use kafka_node::plan::log_dirs::{Removed, for_start};
use kafka_node::plan::{HostFacts, Java, KafkaInstall, make};

use crate::builder::read;

/// The directories of a start with only `new` configured, after a start with `last`. A name with `!` was offline. If
/// `contents` has the `state_dir`, which is `s`, the broker has reported that; with `s/last`, as the last one in an ISR.
fn start(contents: &[&str], last: &[&str]) -> Vec<String> {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().display();
    contents.iter().chain(&["new"]).for_each(|path| fs::create_dir_all(dir.path().join(path)).expect("made"));
    std::os::unix::fs::symlink("/nowhere", dir.path().join("dead")).expect("linked");
    let text =
        format!("node = [{{ name = 'a', id = 1 }}]\nkafka.log_dirs = ['{root}/new']\npaths.state_dir = '{root}/s'");
    let java = Java { home: "/".into(), version: "11".into(), major: 11, found: String::new() };
    let (kafka, user, environment) = (KafkaInstall::default(), "kafka".into(), Vec::new());
    let facts = HostFacts { memory: 8 << 30, cgroup_memory: None, cores: 2, java, kafka, user, environment };
    let path = |name: &&str| match name.strip_prefix('!') {
        Some(name) => format!("/dev/null{root}/{name}").into(),
        None => dir.path().join(name),
    };
    record_offline(&dir.path().join("s"), &[dir.path().join("dead")], || !contents.contains(&"s/last"));
    let plan = make(read("a", &text), facts);
    let plan = with_kept(&plan, &last.iter().map(path).collect::<Vec<_>>()).unwrap_or(plan);
    let name = |path: &PathBuf| path.strip_prefix(dir.path()).expect("below the root").display().to_string();
    plan.config.kafka.log_dirs.iter().map(name).collect()
}

#[test]
fn a_removed_directory_stays_while_it_has_a_replica() {
    assert_eq!(start(&["old/t-0"], &["new", "old"]), ["new", "old"]);
    assert_eq!(start(&["old/t-0"], &["new", "!old"]), ["new", "old"]);
    assert_eq!(start(&["old/t-0", "new/t-0.0123abcd-future"], &["new", "old"]), ["new", "old"]);
    assert_eq!(start(&["old/t-0"], &["old", "new"]), ["old", "new"], "the first one has KRaft's metadata log");
    assert_eq!(start(&["old/t-0"], &["new"]), ["new"], "it was dropped before");
    let leftovers = ["old/t-0.0123abcd-delete", "old/t-1.0123abcd-future", "old/__cluster_metadata-0"];
    assert_eq!(start(&leftovers, &["old", "new"]), ["new"]);
}

#[test]
fn a_directory_that_was_moved_or_copied_does_not_stay() {
    assert_eq!(start(&["new/t-0"], &["old"]), ["new"]);
    assert_eq!(start(&["old/t-0", "new/t-0"], &["old"]), ["new"]);
    assert_eq!(start(&["old/t-0", "old/t-1", "new/t-0"], &["old"]), ["new"]);
}

#[test]
fn a_failed_disk_stays_until_a_running_broker_has_reported_it() {
    assert_eq!(start(&[], &["new", "dead"]), ["new", "dead"]);
    assert_eq!(start(&[], &["new", "!dead"]), ["new", "dead"], "that start may have failed");
    assert_eq!(
        start(&["new/.kafka_cleanshutdown"], &["new", "dead"]),
        ["new", "dead"],
        "the last broker stays in sync"
    );
    assert_eq!(start(&["s"], &["new", "dead"]), ["new"]);
    assert_eq!(start(&["s"], &["new", "!dead"]), ["new"]);
    let last = ["/new", "/slow"].map(PathBuf::from);
    assert_eq!(for_start(&last[..1], &last, |_| Removed::Awaited), last);
}

#[test]
fn a_failed_directory_stays_while_its_broker_is_the_last_one_in_sync() {
    assert_eq!(start(&["s/last"], &["new", "!dead"]), ["new", "dead"]);
    assert_eq!(start(&["s"], &["new", "!dead"]), ["new"]);
}
