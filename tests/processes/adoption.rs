//! Runs whose supervisor has died, with real processes: pipes that remain open, runs that the next supervisor did not
//! start, and a supervisor that executes its own program again.

use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc;
use std::time::Instant;

use kafka_node::jvm::{
    DRAIN_LIMIT, Drained, RunFile, RunProcess, RunRecord, RunStore, Stream, adopt, drain, find_process,
    remove_stale_pipes, sweep, take_unfinished_output,
};
use kafka_node::machine::proc::{ProcessId, ProcessTag};
use kafka_node::model::{ExitStatus, Role, RunId};
use tokio::io::AsyncReadExt;

use crate::guard::{Guard, PATIENCE, end_of, example, is_running, run, state_of, until, wait_channel};

/// Writes 1,000 lines, waits for the file `go`, writes 2,000 more, creates the file `said`, and exits when the file
/// `end` exists.
const TALKER: &str = "i=0; say() { while [ $i -lt $1 ]; do echo line $i; i=$((i+1)); done; }; \
    till() { while [ ! -e $1 ]; do sleep 0.01; done; }; say 1000; till go; say 3000; touch said; till end; exit 7";

#[test]
fn output_without_a_supervisor_is_read_by_the_next_one_in_order_and_once() {
    let node = Node::new();
    run(async {
        let mut orphan = node.orphan("made", TALKER);
        let taken = orphan.ask("take 1003").trim_matches('"').replace("\\n", "\n");
        // A part of a line that the old supervisor read but could not pass on.
        orphan.ask("rest unfinished li");
        orphan.die();
        node.touch("go");
        until("it says everything", || node.has("said")).await;
        assert!(is_running(orphan.pid), "it met EPIPE");

        let mut adopted = Guard(adopt(node.path(), &node.record()).expect("adopted"));
        assert_eq!((adopted.0.id.pid, adopted.0.is_child()), (orphan.pid, false));
        assert!(adopted.0.pipe_size >= 64 * 1024, "{}", adopted.0.pipe_size);
        assert_eq!(take_unfinished_output(adopted.0.tag(), Stream::Out).expect("a rest"), b"unfinished li");
        node.touch("end");
        let text = taken + &rest_of(&mut adopted).await;
        let expected: String = (0..3000).map(|n| format!("line {n}\n")).collect();
        assert!(text == expected, "{} of {} bytes: {}", text.len(), expected.len(), beginning(&text));
        assert_eq!(end_of(&mut adopted).await, ExitStatus::Unseen);
    });
}

#[test]
fn a_full_pipe_holds_its_writer_and_loses_nothing() {
    let node = Node::new();
    run(async {
        let lines = 40_000;
        let script = format!(
            "i=0; while [ $i -lt {lines} ]; do echo a line of a log as long as usual, number $i; i=$((i+1)); done"
        );
        let mut orphan = node.orphan("made", &script);
        orphan.die();
        until("it waits in the full pipe", || wait_channel(orphan.pid).contains("pipe")).await;
        let mut adopted = Guard(adopt(node.path(), &node.record()).expect("adopted"));
        let text = rest_of(&mut adopted).await;
        let expected: String = (0..lines).map(|n| format!("a line of a log as long as usual, number {n}\n")).collect();
        assert!(expected.len() > adopted.0.pipe_size, "it was to be more than the pipe holds");
        assert!(text == expected, "{} of {} bytes: {}", text.len(), expected.len(), beginning(&text));
    });
}

#[test]
fn an_adopted_jvm_gets_signals_and_its_exit_is_noticed_at_once() {
    let node = Node::new();
    run(async {
        let script = "trap 'echo dump' QUIT; trap 'echo term; exit 7' TERM; echo up; while :; do sleep 0.02; done";
        let mut orphan = node.orphan("made", script);
        orphan.ask("take 3");
        orphan.die();
        let mut adopted = Guard(adopt(node.path(), &node.record()).expect("adopted"));
        adopted.0.dump();
        assert_eq!(said(&mut adopted.0, 5).await, "dump\n");
        assert!(is_running(orphan.pid), "the dump ended it");
        adopted.0.terminate();
        let check_now = std::sync::Arc::clone(&adopted.0.check_now);
        let mut stdout = adopted.0.stdout.take().expect("stdout");
        let reading = tokio::spawn(async move {
            let mut text = Vec::new();
            drain(&mut stdout, std::future::pending(), DRAIN_LIMIT, &mut |bytes: &[u8]| text.extend_from_slice(bytes))
                .await;
            check_now.notify_one();
            (text, Instant::now())
        });
        assert_eq!(end_of(&mut adopted).await, ExitStatus::Unseen);
        let seen = Instant::now();
        let (text, closed) = reading.await.expect("the drain");
        assert_eq!(String::from_utf8_lossy(&text), "term\n");
        println!("its end was seen {:?} after that of its pipe", seen.saturating_duration_since(closed));
        // By now the pid may belong to another process. That process must get no signal, and the result must stay the
        // same.
        adopted.0.terminate();
        adopted.0.dump();
        adopted.0.kill_group();
        assert_eq!(end_of(&mut adopted).await, ExitStatus::Unseen);
    });
}

#[test]
fn an_adopted_jvm_is_killed_with_its_group() {
    let node = Node::new();
    run(async {
        let mut orphan = node.orphan("made", "trap '' TERM; sleep 600 & echo $! >child; wait; wait");
        let child = node.pid_in("child").await;
        orphan.die();
        let mut adopted = Guard(adopt(node.path(), &node.record()).expect("adopted"));
        adopted.0.kill_group();
        assert_eq!(end_of(&mut adopted).await, ExitStatus::Unseen);
        until("its child is gone", || !is_running(child)).await;
    });
    let node = Node::new();
    run(async {
        let mut orphan = node.orphan("made", "sleep 600 & echo $! >child; while [ ! -e go ]; do sleep 0.01; done");
        let child = node.pid_in("child").await;
        orphan.die();
        let mut adopted = Guard(adopt(node.path(), &node.record()).expect("adopted"));
        node.touch("go");
        assert_eq!(end_of(&mut adopted).await, ExitStatus::Unseen);
        until("what it left is gone", || !is_running(child)).await;
        rest_of(&mut adopted).await;
    });
}

#[test]
fn a_process_with_a_reused_pid_is_not_adopted() {
    let node = Node::new();
    run(async {
        let orphan = node.orphan("made", "trap 'touch term' TERM; while :; do sleep 0.02; done");
        let recorded = node.record();
        let process = recorded.process.expect("a process");
        let foreign = ProcessId { start_time: process.start_time + 1, ..process };
        let foreign = RunRecord { process: Some(foreign), ..recorded.clone() };
        assert_eq!(find_process(node.path(), &foreign).expect("an answer"), None);
        assert_eq!(adopt(node.path(), &foreign).expect_err("it is over").kind(), ErrorKind::NotFound);
        assert_eq!(find_process(node.path(), &recorded).expect("an answer"), Some(process));
        assert_eq!(process.pid, orphan.pid);
        let mut earlier = recorded.clone();
        earlier.boot = "0e1f6a52-7b0c-4b7c-9d5d-1f2e3d4c5b6a".into();
        // In a container, two processes may see different boot ids. Then only the tag tells the run.
        assert_eq!(find_process(node.path(), &earlier).expect("an answer"), Some(process));
        earlier.role = if recorded.role == Role::Kafka { Role::ZooKeeper } else { Role::Kafka };
        assert_eq!(find_process(node.path(), &earlier).expect("an answer"), None);
        let ended = RunRecord { exited: true, ..recorded };
        assert_eq!(find_process(node.path(), &ended).expect("an answer"), None);
        assert!(is_running(orphan.pid) && !node.has("term"));
    });
}

#[test]
fn a_jvm_without_a_recorded_pid_is_found_by_its_process_tag() {
    let node = Node::new();
    run(async {
        // Child processes of the run inherit its tag, but must not be mistaken for it: one in its process group, and
        // one (setsid) outside.
        let script = "sleep 600 & setsid sleep 600 & echo $! >child; while [ ! -e go ]; do sleep 0.01; done; kill %2";
        let mut orphan = node.orphan("unrecorded", script);
        let away = PidGuard(node.pid_in("child").await);
        orphan.die();
        let record = node.record();
        assert_eq!(record.process, None);
        let process = ProcessId::of(orphan.pid).expect("it lives");
        assert_eq!(find_process(node.path(), &record).expect("an answer"), Some(process));
        assert_eq!(find_process(Path::new("/elsewhere"), &record).expect("an answer"), None, "another node's");
        let other = RunRecord { run: RunId(0x1a2d), ..record.clone() };
        assert_eq!(find_process(node.path(), &other).expect("an answer"), None, "another run");

        let mut adopted = Guard(adopt(node.path(), &record).expect("adopted"));
        let runs = RunStore::open(node.path()).expect("a record").0;
        runs.started(record.role, record.run, adopted.0.id).expect("written");
        assert_eq!((node.record().process, node.record().born), (Some(process), record.born));
        drop(away);
        node.touch("go");
        assert_eq!(end_of(&mut adopted).await, ExitStatus::Unseen);
        assert_eq!(find_process(node.path(), &record).expect("an answer"), None, "it is over");
    });
}

#[test]
fn a_sweep_stops_an_unrecorded_jvm_and_keeps_runs_with_a_session() {
    let node = Node::new();
    run(async {
        let mut orphan = node.orphan("unrecorded", "exec sleep 600");
        orphan.die();
        let file = node.path().join("runs");
        let text = fs::read_to_string(&file).expect("the record");
        // A run with a recorded session, an ended run whose session must still be closed, and a run whose process does
        // not exist.
        let ended = "run role=kafka run=1 pid=77 start=1 boot=x session=0x7 ended=1";
        let bare = text.lines().last().expect("a line").replace("run=1a2c", "run=1a2d");
        fs::write(&file, format!("{} session=0x8\n{ended}\n{bare}\n", text.trim_end())).expect("written");
        let report = sweep(node.path(), PATIENCE).await;
        assert!(report.is_clean(), "{report}");
        assert_eq!(report.swept.len(), 2, "{report}");
        assert!(!is_running(orphan.pid));
        let kept: Vec<(u64, bool)> =
            RunFile::read(node.path()).expect("records").runs.iter().map(|r| (r.run.0, r.exited)).collect();
        assert_eq!(kept, [(0x1a2c, true), (1, true)]);
    });
}

#[test]
fn a_jvm_whose_named_pipes_were_deleted_is_read_through_proc() {
    let node = Node::new();
    run(async {
        let mut orphan = node.orphan("made", TALKER);
        assert_eq!(remove_stale_pipes(node.path(), &[]).expect("removed"), 2);
        orphan.die();
        node.touch("go");
        until("it says everything", || node.has("said")).await;
        let mut adopted = Guard(adopt(node.path(), &node.record()).expect("adopted"));
        node.touch("end");
        let text = rest_of(&mut adopted).await;
        assert!(text.starts_with("line 0\n") && text.ends_with("line 2999\n"), "{}", beginning(&text));
    });
}

#[test]
fn an_exec_keeps_the_child_its_output_and_its_status() {
    let node = Node::new();
    run(async {
        let mut orphan = node.orphan("made", TALKER);
        orphan.ask("take 7");
        let own = ProcessId::of(orphan.own_pid()).expect("it lives");
        assert_eq!(orphan.ask("exec"), "again");
        assert_eq!(orphan.ask("adopt"), "child");
        assert_eq!(ProcessId::of(orphan.own_pid()).ok(), Some(own), "exec makes no new process");
        assert_eq!(orphan.ask("ends"), "1", "what came over the exec was to be closed");
        node.touch("go");
        node.touch("end");
        let drained = orphan.ask("drain");
        assert!(drained.starts_with("End \"line 1\\nline 2\\n"), "{}", beginning(&drained));
        assert!(drained.ends_with("line 2999\\n\""), "{} bytes", drained.len());
        assert_eq!(orphan.ask("wait"), "Code(7)");
    });
}

#[test]
fn a_child_that_exits_during_the_exec_is_reaped_with_its_status_and_last_lines() {
    let node = Node::new();
    run(async {
        let mut orphan = node.orphan("made", TALKER);
        assert_eq!(orphan.ask("exec"), "again");
        node.touch("go");
        node.touch("end");
        until("it has ended and is not reaped", || state_of(orphan.pid).is_some_and(|(state, _)| state == 'Z')).await;
        assert_eq!(orphan.ask("adopt"), "child");
        let drained = orphan.ask("drain");
        assert!(
            drained.starts_with("End \"line 0\\n") && drained.ends_with("line 2999\\n\""),
            "{}",
            beginning(&drained)
        );
        assert_eq!(orphan.ask("wait"), "Code(7)");
        assert_eq!(state_of(orphan.pid), None, "it was not reaped");
    });
}

#[test]
fn the_pipes_of_a_running_jvm_are_not_stale() {
    let node = Node::new();
    let orphan = node.orphan("made", TALKER);
    let mark = ProcessTag { state_dir: node.path().to_owned(), role: Role::Kafka, run: RunId(0x1a2c) };
    assert_eq!(remove_stale_pipes(node.path(), &[(Role::Kafka, RunId(0x1a2c))]).expect("nothing"), 0);
    assert!(Stream::ALL.iter().all(|stream| mark.pipe(*stream).exists()));
    drop(orphan);
}

// Test helpers.

/// The state directory of a node whose Kafka is a shell.
struct Node(tempfile::TempDir);

impl Node {
    fn new() -> Node {
        Node(tempfile::tempdir().expect("a directory"))
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn orphan(&self, how: &str, script: &str) -> Orphan {
        let mut command = Command::new(example("orphan"));
        command.arg(how).arg(self.path()).args(["1a2c", script]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("an orphan to be");
        let (stdin, stdout) = (child.stdin.take(), BufReader::new(child.stdout.take().expect("stdout")));
        let (sender, answers) = mpsc::channel();
        std::thread::spawn(move || stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut orphan = Orphan { child, stdin, answers, pid: 0 };
        orphan.pid = orphan.answer().parse().expect("a pid");
        orphan
    }

    /// The only recorded run.
    fn record(&self) -> RunRecord {
        let runs = RunFile::read(self.path()).expect("records").runs;
        let [record] = runs.as_slice() else { panic!("{runs:?}") };
        record.clone()
    }

    fn touch(&self, name: &str) {
        fs::write(self.path().join(name), "").expect("a file");
    }

    fn has(&self, name: &str) -> bool {
        self.path().join(name).exists()
    }

    async fn pid_in(&self, name: &str) -> i32 {
        let read = || fs::read_to_string(self.path().join(name)).is_ok_and(|text| text.ends_with('\n'));
        until("a pid is written", read).await;
        fs::read_to_string(self.path().join(name)).expect("a file").trim().parse().expect("a pid")
    }
}

/// A minimal supervisor, and the pid of the shell that it started.
struct Orphan {
    child: Child,
    stdin: Option<ChildStdin>,
    answers: mpsc::Receiver<String>,
    pid: i32,
}

impl Orphan {
    fn tell(&mut self, line: &str) {
        writeln!(self.stdin.as_mut().expect("stdin"), "{line}").expect("told");
    }

    fn ask(&mut self, line: &str) -> String {
        self.tell(line);
        self.answer()
    }

    fn answer(&self) -> String {
        self.answers.recv_timeout(PATIENCE).expect("an answer of the orphan")
    }

    fn own_pid(&self) -> i32 {
        i32::try_from(self.child.id()).expect("a pid")
    }

    /// Kills the supervisor with SIGKILL, so that it hands nothing over.
    fn die(&mut self) {
        self.tell("die");
        let status = self.child.wait().expect("its end");
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9), "{status}");
    }
}

/// Kills the shell that a failing test left. The test is short enough that its pid cannot belong to another process.
impl Drop for Orphan {
    fn drop(&mut self) {
        drop(self.stdin.take());
        let _ = self.child.kill();
        let _ = self.child.wait();
        drop(PidGuard(self.pid));
    }
}

struct PidGuard(i32);

impl Drop for PidGuard {
    fn drop(&mut self) {
        if is_running(self.0) {
            let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(self.0), nix::sys::signal::Signal::SIGKILL);
        }
    }
}

/// Reads its stdout to the end.
async fn rest_of(adopted: &mut Guard) -> String {
    let mut stdout = adopted.0.stdout.take().expect("stdout");
    let mut text = Vec::new();
    let mut take = |bytes: &[u8]| text.extend_from_slice(bytes);
    let reading = drain(&mut stdout, std::future::pending(), DRAIN_LIMIT, &mut take);
    let drained = tokio::time::timeout(PATIENCE, reading).await.expect("its pipe never ended");
    assert!(matches!(drained, Drained::End), "{drained:?}");
    String::from_utf8(text).expect("text")
}

async fn said(running: &mut RunProcess, bytes: usize) -> String {
    let mut text = vec![0; bytes];
    let stdout = running.stdout.as_mut().expect("stdout");
    tokio::time::timeout(PATIENCE, stdout.read_exact(&mut text)).await.expect("it said nothing").expect("bytes");
    String::from_utf8(text).expect("text")
}

fn beginning(text: &str) -> String {
    text.chars().take(200).collect()
}
