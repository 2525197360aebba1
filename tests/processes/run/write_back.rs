//! The child of the write-back follows the files of a broker. `tests/kafka` has the power cuts.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc::{F_WRLCK, flock};
use serde_json::json;

use crate::node::{Node, until};

/// It exits at the end of its input, also if the test fails.
struct Writer {
    child: Child,
    reports: Lines<BufReader<ChildStdout>>,
}

impl Writer {
    fn start(node: &Node) -> Writer {
        let mut child =
            node.command(&["write-back"]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a child");
        let period = json!({ "secs": 0, "nanos": 100_000_000 });
        let order = json!({ "period": period, "log_dirs": [node.path("data")], "state_dir": node.path("state") });
        writeln!(child.stdin.as_mut().expect("a pipe"), "{order}").expect("an order");
        let reports = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        Writer { child, reports }
    }

    /// Returns the reports before that.
    fn until_complete(&mut self) -> String {
        let mut before = String::new();
        loop {
            let line = self.reports.next().expect("a report").expect("a line");
            if line.contains("Complete") {
                return before;
            }
            assert!(line.contains("Behind") || line.contains("OverBudget"), "{line}");
            before += &line;
        }
    }

    fn until_open(&self, expected: &[&str]) {
        let open = || {
            let all = fs::read_dir(format!("/proc/{}/fd", self.child.id())).expect("a process").flatten();
            let paths = all.filter_map(|it| fs::read_link(it.path()).ok());
            Vec::from_iter(paths.filter_map(|it| Some(it.to_str()?.split_once("/orders-0/")?.1.to_owned())))
        };
        until("these open segments", || (open() == expected).then_some(()), || format!("{:?}", open()));
    }

    /// As the supervisor does.
    fn end(mut self) {
        writeln!(self.child.stdin.as_mut().expect("a pipe")).expect("a line");
        assert!(self.child.wait().expect("its end").success());
    }
}

fn write(node: &Node, partitions: usize, segment: &str, records: &str) {
    for directory in (0..partitions).map(|index| node.path(&format!("data/orders-{index}"))) {
        fs::create_dir_all(&directory).expect("a partition");
        fs::write(directory.join(segment), records).expect("a segment");
    }
}

#[test]
fn new_records_move_the_mark_at_once() {
    let node = Node::new(187, "");
    let mut writer = Writer::start(&node);
    let mark = || fs::read_to_string(node.path("data/.kafka-node-written")).ok().filter(|text| !text.is_empty());
    writer.until_complete();
    assert!(mark().is_none());
    for (partitions, records) in [(1, "one"), (1, "one two"), (10, "three")] {
        let before = mark();
        write(&node, partitions, "0.log", records);
        until("a later mark", || (mark() > before).then_some(()), String::new);
        writer.until_complete();
    }
    drop(writer.child.stdin.take());
    assert!(writer.child.wait().expect("its end").success());
}

#[test]
fn many_partitions_are_synced_no_faster_than_the_budget_allows() {
    let node = Node::new(185, "");
    write(&node, 80, "0.log", "one");
    let began = Instant::now();
    let mut writer = Writer::start(&node);
    assert!(writer.until_complete().contains("OverBudget"));
    assert!(began.elapsed() > Duration::from_secs(2));
    writer.end();
}

#[test]
fn the_last_segment_stays_open_until_it_is_rolled_or_deleted() {
    let node = Node::new(186, "");
    write(&node, 1, "0.log", "one");
    let mut writer = Writer::start(&node);
    writer.until_complete();
    writer.until_open(&["0.log"]);
    write(&node, 1, "1.log", "two");
    writer.until_complete();
    writer.until_open(&["1.log"]);

    // The retention rolls an idle partition without an append.
    File::create_new(node.path("data/orders-0/2.log")).expect("a segment");
    fs::remove_file(node.path("data/orders-0/1.log")).expect("a segment");
    writer.until_open(&["2.log"]);
    fs::remove_file(node.path("data/orders-0/2.log")).expect("a segment");
    write(&node, 1, "2.log", "three");
    writer.until_open(&["2.log"]);

    let deleted = node.path("data/deleted/orders-0");
    fs::create_dir(node.path("data/deleted"))
        .and_then(|()| fs::rename(node.path("data/orders-0"), deleted))
        .expect("a move");
    writer.until_open(&[]);
    writer.end();
}

#[test]
fn a_run_counts_as_synced_only_after_the_broker_has_exited() {
    let node = Node::new(188, "");
    fs::create_dir_all(node.path("state")).expect("a directory");
    write(&node, 1, "0.log", "one");
    let lock = File::create(node.path("data/.lock")).expect("a file");
    let whole = flock { l_type: F_WRLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(&lock, FcntlArg::F_SETLK(&whole)).expect("the lock of a broker");
    let is_synced = || node.path("state/synced-runs").exists();
    Writer::start(&node).end();
    assert!(!is_synced());
    let writer = Writer::start(&node);
    drop(lock);
    writer.end();
    assert!(is_synced());
}
