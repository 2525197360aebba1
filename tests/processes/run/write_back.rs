//! The child of the write-back follows the files of a broker. `tests/kafka` has the power cuts.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use serde_json::json;

use crate::node::{Node, until};

#[test]
fn new_records_move_the_mark_and_an_idle_broker_causes_no_write() {
    let node = Node::new(187, "");
    // It exits at the end of its input, also if the test fails.
    let mut child =
        node.command(&["write-back"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a child");
    let period = json!({ "secs": 0, "nanos": 100_000_000 });
    let order = json!({ "period": period, "log_dirs": [node.path("data")], "state_dir": node.path("state") });
    writeln!(child.stdin.as_mut().expect("a pipe"), "{order}").expect("an order");
    let mut reports = BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let mut is_complete =
        || reports.find(|line| !line.contains("Behind")).is_some_and(|line| line.contains("Complete"));
    let mark = || fs::read_to_string(node.path("data/.kafka-node-written")).ok().filter(|text| !text.is_empty());
    assert!(is_complete() && mark().is_none());
    for (partitions, records) in [(1, "one"), (1, "one two"), (100, "three")] {
        let before = mark();
        for directory in (0..partitions).map(|index| node.path(&format!("data/orders-{index}"))) {
            fs::create_dir_all(&directory).expect("a partition");
            fs::write(directory.join("00000000000000000000.log"), records).expect("a segment");
        }
        until("a later mark", || (mark() > before).then_some(()), String::new);
        assert!(is_complete());
    }
    drop(child.stdin.take());
    assert!(child.wait().expect("its end").success());
}
