//! Real processes: process groups, reaping, signals, pipes, files and the sweep, with fake JVMs that misbehave. A
//! simulation cannot prove how the kernel behaves.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kafka_node::jvm::{
    DRAIN_LIMIT, Drained, RunFile, RunFileError, RunProcess, RunRecord, RunStore, SweepResult, alive, drain, spawn,
    sweep,
};
use kafka_node::logs::Lines;
use kafka_node::machine::proc::{ProcessId, ProcessTag, boot_id};
use kafka_node::model::{ExitStatus, Role, Roles, RunId, SpawnFailure};
use kafka_node::plan::{Reasoned, RenderedFile, ServiceSpec};
use tokio::net::unix::pipe;

use crate::guard::{Guard, PATIENCE, end_of, example, is_running, run, state_of, until, wait_channel};

#[test]
fn a_jvm_that_ignores_sigterm_is_killed_with_everything_it_forked() {
    let home = Home::new(Role::Kafka, "ignore-term\nfork\nrefuse");
    run(async {
        let mut running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        let grandchild: i32 = home.mark("forked").await.parse().expect("a pid");
        running.0.terminate();
        home.mark("term").await;
        assert!(is_running(running.0.id.pid), "SIGTERM ended what ignores it");
        assert_eq!(state_of(grandchild).map(|(_, group)| group), Some(running.0.id.pid));
        running.0.kill_group();
        assert_eq!(end_of(&mut running).await, ExitStatus::Signal(9));
        until("the grandchild is gone", || !is_running(grandchild)).await;
    });
}

#[test]
fn a_jvm_exits_with_143_on_sigterm_and_gets_no_signal_after_that() {
    let home = Home::new(Role::ZooKeeper, "term-after 50\nrefuse");
    run(async {
        let mut running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        home.mark("started").await;
        running.0.terminate();
        assert_eq!(end_of(&mut running).await, ExitStatus::Code(143));
        assert!(!Path::new(&format!("/proc/{}", running.0.id.pid)).exists(), "it was not reaped");
        // By now the pid may belong to another process. The signals must not reach it, and the result must stay the
        // same.
        running.0.terminate();
        running.0.kill_group();
        assert_eq!(end_of(&mut running).await, ExitStatus::Code(143));
    });
}

#[test]
fn a_jvm_that_exits_at_once_is_reaped_with_its_code_and_last_lines() {
    let home = Home::new(Role::ZooKeeper, "say-stderr no space left\nexit 3 0\nrefuse");
    run(async {
        let mut running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        let lines = Gathered::of(running.0.stderr.take());
        assert_eq!(end_of(&mut running).await, ExitStatus::Code(3));
        assert_eq!(lines.done().await, ["no space left"]);
    });
}

#[test]
fn the_start_time_is_the_childs_own() {
    let home = Home::new(Role::ZooKeeper, "refuse");
    run(async {
        let running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        assert!(running.0.id.start_time > 0);
        assert_eq!(ProcessId::of(running.0.id.pid).ok(), Some(running.0.id));
    });
}

#[test]
fn a_grandchild_that_leaves_the_group_and_keeps_the_pipes_does_not_stall_draining() {
    let home = Home::new(Role::Kafka, "fork-away\nsay last words\nexit 1 0\nrefuse");
    run(async {
        let mut running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        let grandchild: i32 = home.mark("forked").await.parse().expect("a pid");
        let mut stdout = running.0.stdout.take().expect("stdout");
        assert_eq!(end_of(&mut running).await, ExitStatus::Code(1));
        let mut taken = Vec::new();
        let limit = Duration::from_millis(100);
        let drained = drain(&mut stdout, async {}, limit, &mut |bytes: &[u8]| taken.extend_from_slice(bytes)).await;
        assert!(matches!(drained, Drained::HeldOpen), "{drained:?}");
        assert_eq!(String::from_utf8_lossy(&taken), "last words\n");
        assert!(is_running(grandchild), "it was to survive for this test");
        kill(grandchild);
    });
}

#[test]
fn a_process_that_the_jvm_forked_is_killed_after_its_exit() {
    let home = Home::new(Role::Kafka, "fork\nexit 1 50\nrefuse");
    run(async {
        let mut running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        let lines = Gathered::of(running.0.stdout.take());
        let grandchild: i32 = home.mark("forked").await.parse().expect("a pid");
        assert_eq!(end_of(&mut running).await, ExitStatus::Code(1));
        lines.done().await;
        until("the grandchild is gone", || !is_running(grandchild)).await;
    });
}

#[test]
fn a_flood_blocks_in_a_full_pipe_and_is_complete_when_it_is_drained() {
    const LINES: u64 = 200_000;
    let home = Home::new(Role::Kafka, &format!("flood {LINES}\nexit 0 0\nrefuse"));
    run(async {
        let mut running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        home.mark("started").await;
        // Nobody reads the pipe, so the process fills it and blocks. It uses no CPU meanwhile.
        until("it waits in the full pipe", || wait_channel(running.0.id.pid).contains("pipe")).await;
        assert!(!home.has_mark("flooded"));
        let begun = Instant::now();
        let count = Arc::new(Mutex::new((0_u64, 0_u64)));
        let counting = Arc::clone(&count);
        let mut stdout = running.0.stdout.take().expect("stdout");
        let draining = tokio::spawn(async move {
            let mut lines = Lines::default();
            drain(&mut stdout, std::future::pending(), DRAIN_LIMIT, &mut |bytes: &[u8]| {
                lines.push(bytes, |line| {
                    let mut count = counting.lock().expect("a lock");
                    // Every line has the next number: none may be lost, duplicated or cut.
                    count.1 +=
                        u64::from(String::from_utf8_lossy(line).contains(&format!("partition topic-{} ", count.0)));
                    count.0 += 1;
                });
            })
            .await
        });
        assert_eq!(end_of(&mut running).await, ExitStatus::Code(0));
        let drained = draining.await.expect("the drain");
        assert!(matches!(drained, Drained::End), "{drained:?}");
        assert_eq!(*count.lock().expect("a lock"), (LINES, LINES));
        println!("{LINES} lines drained in {:?}", begun.elapsed());
    });
}

#[test]
fn a_pipe_holds_500_kb_without_a_reader() {
    // 90 bytes a line and its number: what a broker in trouble writes in half a minute, or 2,000 partitions in a
    // recovery.
    const LINES: u64 = 5_400;
    const LEAST: usize = 500_000;
    let home = Home::new(Role::Kafka, &format!("flood {LINES}\nexit 0 0\nrefuse"));
    run(async {
        let mut running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        assert!(running.0.pipe_size > LEAST, "the kernel granted {} bytes", running.0.pipe_size);
        // Nobody reads the pipe, but the process writes everything and exits.
        home.mark("flooded").await;
        assert_eq!(end_of(&mut running).await, ExitStatus::Code(0));
        let lines = Gathered::of(running.0.stdout.take()).done().await;
        let bytes: usize = lines.iter().map(|line| line.len() + 1).sum();
        assert!(bytes > LEAST, "only {bytes} bytes");
        for (n, line) in lines.iter().enumerate() {
            assert!(line.contains(&format!("partition topic-{n} ")), "{n}: {line}");
        }
        assert_eq!(lines.len() as u64, LINES);
    });
}

#[test]
fn the_environment_is_exactly_what_the_spec_says() {
    let home = Home::new(Role::Kafka, "");
    let mut spec = home.program("/usr/bin/env", &[]);
    spec.environment = vec![("LANG".into(), "C".into()), ("KAFKA_X".into(), "a b=c".into())];
    let mark = ["KAFKA_NODE_RUN=kafka/".to_owned(), format!("KAFKA_NODE_STATE={}", home.path().display())];
    let seen = |spec: &ServiceSpec| {
        let mut lines = home.output_of(spec);
        let own: Vec<String> = lines.extract_if(.., |line| mark.iter().any(|mark| line.starts_with(mark))).collect();
        assert_eq!(own.len(), 2, "{own:?}, {lines:?}");
        lines
    };
    assert_eq!(seen(&spec), ["KAFKA_X=a b=c", "LANG=C"]);
    spec.environment.clear();
    assert_eq!(seen(&spec), [""; 0]);
}

#[test]
fn arguments_reach_the_program_unchanged_by_any_shell() {
    let home = Home::new(Role::Kafka, "");
    assert_eq!(
        home.output_of(&home.program("/usr/bin/printf", &["%s|", "/opt/kafka/libs/*", "$HOME", "a b"])),
        ["/opt/kafka/libs/*|$HOME|a b|"]
    );
}

#[test]
fn the_working_directory_is_made_and_entered() {
    let home = Home::new(Role::Kafka, "");
    let mut spec = home.program("/bin/pwd", &["-P"]);
    spec.directory = home.path().join("state/kafka");
    let real = home.path().canonicalize().expect("a path").join("state/kafka");
    assert_eq!(home.output_of(&spec), [real.display().to_string()]);
    assert_eq!(fs::metadata(&spec.directory).expect("the directory").mode() & 0o7777, 0o750);
}

#[test]
fn the_child_has_three_descriptors_a_clean_mask_and_leads_its_group() {
    let home = Home::new(Role::Kafka, "");
    // What a careless parent process would pass on: open files and blocked signals.
    let _file = fs::File::open("/dev/null").expect("a file");
    let _listener = std::net::TcpListener::bind("127.0.33.1:0").expect("a listener");
    let mut blocked = nix::sys::signal::SigSet::empty();
    blocked.add(nix::sys::signal::Signal::SIGTERM);
    blocked.add(nix::sys::signal::Signal::SIGUSR1);
    blocked.thread_block().expect("a mask");
    // `ls` opens the directory itself as 3.
    let descriptors = home.output_of(&home.program("/bin/ls", &["/proc/self/fd"]));
    let status = home.output_of(&home.program("/bin/cat", &["/proc/self/status"]));
    let stat = home.output_of(&home.program("/bin/cat", &["/proc/self/stat"])).concat();
    blocked.thread_unblock().expect("a mask");
    let ours: Vec<&String> = descriptors.iter().filter(|fd| !handed_down().contains(fd)).collect();
    assert_eq!(ours, ["0", "1", "2", "3"], "with {:?} from whoever started the test", handed_down());
    let mask = |lines: &[String], what: &str| {
        let line = lines.iter().find(|line| line.starts_with(what)).expect(what);
        let mask = u64::from_str_radix(line.rsplit('\t').next().expect(what), 16).expect(what);
        // Signals 32 and 33 belong to glibc, which changes them between fork and exec.
        mask & !(0b11 << 31)
    };
    assert_eq!(mask(&status, "SigBlk"), 0, "blocked signals");
    // This test ignores SIGPIPE, as every Rust program does. Signals that the parent of the test ignored are passed on
    // too.
    const SIGPIPE: u64 = 1 << 12;
    let own: Vec<String> =
        fs::read_to_string("/proc/self/status").expect("own status").lines().map(str::to_owned).collect();
    assert_eq!(mask(&own, "SigIgn") & SIGPIPE, SIGPIPE);
    assert_eq!(mask(&status, "SigIgn"), mask(&own, "SigIgn") & !SIGPIPE, "ignored signals");
    let fields: Vec<&str> = stat.split(' ').collect();
    assert_eq!(fields[0], fields[4], "pid and process group");
    let stdin = home.output_of(&home.program("/bin/readlink", &["/proc/self/fd/0"]));
    assert_eq!(stdin, ["/dev/null"]);
}

#[test]
fn a_missing_program_and_one_without_permission_are_different_failures() {
    let home = Home::new(Role::Kafka, "");
    let missing = home.path().join("jre/bin/java");
    let words = missing.display().to_string();
    assert_eq!(home.refusal(&home.program(&words, &[])), SpawnFailure::Missing(words));
    let plain = home.path().join("plain");
    fs::write(&plain, "no program").expect("a file");
    fs::set_permissions(&plain, fs::Permissions::from_mode(0o644)).expect("a mode");
    let words = plain.display().to_string();
    assert_eq!(home.refusal(&home.program(&words, &[])), SpawnFailure::NotAllowed(words));
    fs::write(&plain, "#!/no/such/interpreter\n").expect("a file");
    fs::set_permissions(&plain, fs::Permissions::from_mode(0o755)).expect("a mode");
    let words = home.refusal(&home.program(&plain.display().to_string(), &[])).to_string();
    assert!(words.contains("interpreter is missing"), "{words}");
}

#[test]
fn a_runtime_directory_that_cannot_be_written_is_named_and_nothing_runs() {
    let home = Home::new(Role::Kafka, "");
    let file = home.path().join("a-file");
    fs::write(&file, "").expect("a file");
    // A file instead of a directory; a file system that accepts no files; one that is full.
    for path in [file.join("server.properties"), "/sys/kafka-node/server.properties".into(), "/dev/full/x".into()] {
        let mut spec = home.spec();
        spec.files = vec![RenderedFile { path: path.clone(), text: "x".into() }];
        let failure = home.refusal(&spec);
        let SpawnFailure::Files(words) = &failure else { panic!("{failure:?}") };
        let parent = path.parent().expect("a parent").display().to_string();
        assert!(words.contains(&parent) && words.contains("os error"), "{words}");
        assert!(!home.has_mark("started"));
    }
}

#[test]
fn rendered_files_are_whole_their_owners_alone_and_written_before_the_process_runs() {
    let home = Home::new(Role::Kafka, "");
    let path = home.path().join("rendered/kafka/server.properties");
    let mut spec = home.program("/bin/cat", &[&path.display().to_string()]);
    spec.files = vec![RenderedFile { path: path.clone(), text: "broker.id=1\n".into() }];
    assert_eq!(home.output_of(&spec), ["broker.id=1"]);
    let mode = || fs::metadata(&path).expect("the file").mode() & 0o7777;
    assert_eq!(mode(), 0o600, "it may hold passwords");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).expect("a mode");
    assert_eq!(home.output_of(&spec), ["broker.id=1"]);
    assert_eq!(mode(), 0o600, "what says the same already is closed too");
    spec.files[0].text = "broker.id=1\nport=9092\n".into();
    assert_eq!(home.output_of(&spec), ["broker.id=1", "port=9092"]);
    assert_eq!(mode(), 0o600, "and what is written anew");
    assert_eq!(fs::read_dir(path.parent().expect("a parent")).expect("entries").count(), 1, "a temporary file stayed");
}

#[test]
fn a_different_my_id_prevents_the_start_and_is_not_overwritten() {
    let home = Home::new(Role::ZooKeeper, "");
    let path = home.path().join("myid");
    fs::write(&path, "3\n").expect("myid");
    let mut spec = home.spec();
    spec.identity = vec![RenderedFile { path: path.clone(), text: "1\n".into() }];
    let words = home.refusal(&spec).to_string();
    assert!(words.contains("myid contains \"3\", but the configuration says 1"), "{words}");
    assert_eq!(fs::read_to_string(&path).expect("myid"), "3\n");
    assert!(!home.has_mark("started"));
}

#[test]
fn the_fake_answers_srvr_as_its_script_says() {
    let home = Home::new(Role::ZooKeeper, "serve leader 300");
    home.properties("clientPort=23301\nclientPortAddress=127.0.33.2\n");
    run(async {
        let _running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        let address = home.mark("listening").await;
        assert_eq!(address, "127.0.33.2:23301");
        let mut seen = Vec::new();
        until("it serves", || {
            let answer = srvr(&address);
            let done = answer.contains("Mode: leader");
            if seen.last() != Some(&answer) {
                seen.push(answer);
            }
            done
        })
        .await;
        assert!(seen[0].contains("not currently serving"), "{seen:?}");
    });
}

#[test]
fn the_run_file_survives_the_supervisor_and_an_invalid_one_is_renamed() {
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(RunFile::read(dir.path()).expect("no file"), RunFile::default());
    let (runs, invalid) = RunStore::open(dir.path()).expect("a record");
    assert!(invalid.is_none());
    let me = i32::try_from(std::process::id()).expect("a pid");
    let own = ProcessId::of(me).expect("a start time");
    runs.started(Role::ZooKeeper, RunId(7), own).expect("written");
    runs.started(Role::Kafka, RunId(8), ProcessId { start_time: own.start_time + 1, ..own }).expect("written");
    let records = RunFile::read(dir.path()).expect("records");
    assert_eq!(
        records.runs.iter().map(|record| alive(dir.path(), record)).collect::<Vec<_>>(),
        [true, false],
        "the second has my pid by chance"
    );
    assert_eq!(records.running_supervisor(), None, "it is this very process");
    runs.remove(Role::Kafka, RunId(8)).expect("written");
    assert_eq!(RunFile::read(dir.path()).expect("records").runs.len(), 1);

    let file = dir.path().join("runs");
    for garbage in
        [&b""[..], b"\xff\xfe\0", b"kafka-node runs 2\n", b"{\"runs\": []}", b"kafka-node runs 1\nrun pid=x\n"]
    {
        fs::write(&file, garbage).expect("garbage");
        let error = RunFile::read(dir.path()).expect_err("garbage");
        assert!(matches!(error, RunFileError::Invalid(..)), "{error:?}");
        assert!(error.to_string().contains(&file.display().to_string()), "{error}");
    }
    let (runs, invalid) = RunStore::open(dir.path()).expect("a record");
    assert!(invalid.is_some());
    runs.started(Role::ZooKeeper, RunId(9), own).expect("written");
    assert_eq!(RunFile::read(dir.path()).expect("records").runs.len(), 1);
    let kept = fs::read_to_string(dir.path().join("runs.unreadable")).expect("kept aside");
    assert_eq!(kept, "kafka-node runs 1\nrun pid=x\n");
}

#[test]
fn a_sweep_stops_kafka_before_zookeeper_and_no_other_process() {
    let zookeeper = Home::new(Role::ZooKeeper, "refuse");
    let kafka = Home::new(Role::Kafka, "term-after 300\nrefuse");
    let stranger = Home::new(Role::Kafka, "refuse");
    let state = tempfile::tempdir().expect("a directory");
    run(async {
        let mut running: Vec<Guard> = [&zookeeper, &kafka, &stranger]
            .into_iter()
            .map(|home| Guard(spawn(&home.spec(), home.run_mark()).expect("a process")))
            .collect();
        for home in [&zookeeper, &kafka, &stranger] {
            home.mark("started").await;
        }
        let runs = RunStore::open(state.path()).expect("a record").0;
        let (of_zookeeper, of_kafka, other) = (running[0].0.id, running[1].0.id, running[2].0.id);
        runs.started(Role::ZooKeeper, RunId(1), of_zookeeper).expect("written");
        runs.started(Role::Kafka, RunId(2), of_kafka).expect("written");
        // The pid of an earlier broker, which now belongs to another process.
        runs.started(Role::Kafka, RunId(3), ProcessId { start_time: other.start_time - 1, ..other }).expect("written");

        let report = sweep(state.path(), PATIENCE).await;
        assert!(report.is_clean(), "{report}");
        let ends: Vec<(i32, bool)> = report
            .swept
            .iter()
            .map(|swept| {
                (swept.record.process.expect("a process").pid, matches!(swept.result, SweepResult::Terminated(_)))
            })
            .collect();
        assert_eq!(ends, [(of_kafka.pid, true), (other.pid, false), (of_zookeeper.pid, true)], "{report}");
        assert!(kafka.marked_at("term") < zookeeper.marked_at("term"), "zookeeper was told first");
        let apart = zookeeper.marked_at("term").duration_since(kafka.marked_at("term")).expect("in order");
        assert!(apart >= Duration::from_millis(290), "kafka's end was not awaited: {apart:?}");
        assert!(is_running(other.pid) && !stranger.has_mark("term"), "a stranger was signalled");
        assert_eq!(RunFile::read(state.path()).expect("records").runs, []);
        assert_eq!(end_of(&mut running[1]).await, ExitStatus::Code(143));
    });
}

#[test]
fn a_sweep_kills_a_jvm_and_its_group_after_the_grace_period() {
    let home = Home::new(Role::Kafka, "ignore-term\nfork\nrefuse");
    let state = tempfile::tempdir().expect("a directory");
    run(async {
        let running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        let grandchild: i32 = home.mark("forked").await.parse().expect("a pid");
        let runs = RunStore::open(state.path()).expect("a record").0;
        runs.started(Role::Kafka, RunId(1), running.0.id).expect("written");
        let report = sweep(state.path(), Duration::from_millis(200)).await;
        assert!(matches!(report.swept[0].result, SweepResult::Killed(_)), "{report}");
        assert!(home.has_mark("term"), "killed without having been asked");
        until("the grandchild is gone", || !is_running(grandchild)).await;
    });
}

#[test]
fn a_sweep_does_not_kill_a_jvm_that_makes_progress() {
    let home = Home::new(Role::Kafka, "work-on-term 3000\nrefuse");
    let state = tempfile::tempdir().expect("a directory");
    run(async {
        let running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        home.mark("started").await;
        let runs = RunStore::open(state.path()).expect("a record").0;
        runs.started(Role::Kafka, RunId(1), running.0.id).expect("written");
        let report = sweep(state.path(), Duration::from_secs(2)).await;
        assert!(matches!(report.swept[0].result, SweepResult::Terminated(_)), "{report}");
    });
}

#[test]
fn a_sweep_stops_nothing_while_the_supervisor_runs_or_if_the_run_file_is_invalid() {
    let home = Home::new(Role::Kafka, "refuse");
    let supervisor = Home::new(Role::ZooKeeper, "refuse");
    let state = tempfile::tempdir().expect("a directory");
    run(async {
        let running = Guard(spawn(&home.spec(), home.run_mark()).expect("a process"));
        let other = Guard(spawn(&supervisor.spec(), supervisor.run_mark()).expect("a process"));
        home.mark("started").await;
        let boot = boot_id().expect("a boot");
        let of = |running: &RunProcess| format!("pid={} start={} boot={boot}", running.id.pid, running.id.start_time);
        let text = format!("kafka-node runs 1\nsupervisor {}\nrun role=kafka run=1 {}\n", of(&other.0), of(&running.0));
        fs::write(state.path().join("runs"), &text).expect("a record");
        let report = sweep(state.path(), Duration::ZERO).await;
        assert_eq!((report.supervisor, report.swept.len()), (Some(other.0.id.pid), 0), "{report}");
        fs::write(state.path().join("runs"), text.replace("role=kafka", "role=kafkaesque")).expect("a record");
        let report = sweep(state.path(), Duration::ZERO).await;
        assert!(report.unreadable.is_some() && !report.is_clean(), "{report}");
        assert!(is_running(running.0.id.pid) && !home.has_mark("term"));
    });
}

#[test]
fn a_run_of_an_earlier_boot_has_exited() {
    let me = i32::try_from(std::process::id()).expect("a pid");
    let record = RunRecord::intended(Role::Kafka, RunId(1), boot_id().expect("boot"));
    let mut record = RunRecord { process: ProcessId::of(me).ok(), ..record };
    let nowhere = Path::new("/nowhere");
    assert!(alive(nowhere, &record));
    record.boot = "0e1f6a52-7b0c-4b7c-9d5d-1f2e3d4c5b6a".into();
    assert!(!alive(nowhere, &record));
}

// Test helpers.

/// A fake Java home, a runtime directory and a script in one temporary directory.
struct Home {
    dir: tempfile::TempDir,
    role: Role,
}

impl Home {
    fn new(role: Role, script: &str) -> Home {
        let home = Home { dir: tempfile::tempdir().expect("a directory"), role };
        fs::create_dir(home.path().join("bin")).expect("bin");
        symlink(example("fake-jvm"), home.path().join("bin/java")).expect("a link");
        fs::write(home.path().join("release"), "JAVA_VERSION=\"11.0.99\"\n").expect("a release file");
        fs::write(home.path().join(format!("script-{role}")), script).expect("a script");
        home.properties("");
        home
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn properties(&self, text: &str) {
        fs::write(self.path().join("x.properties"), text).expect("properties");
    }

    fn spec(&self) -> ServiceSpec {
        let class = match self.role {
            Role::ZooKeeper => "org.apache.zookeeper.server.quorum.QuorumPeerMain",
            Role::Controller | Role::Kafka => "kafka.Kafka",
        };
        let properties = self.path().join("x.properties").display().to_string();
        let mut spec =
            self.program(&self.path().join("bin/java").display().to_string(), &["-Xmx64m", class, &properties]);
        spec.main_class = class;
        spec
    }

    fn program(&self, program: &str, args: &[&str]) -> ServiceSpec {
        ServiceSpec {
            roles: Roles::only(self.role),
            program: PathBuf::from(program),
            args: args.iter().map(|arg| Reasoned { text: (*arg).to_owned(), why: String::new() }).collect(),
            environment: Vec::new(),
            directory: self.path().to_owned(),
            files: Vec::new(),
            identity: Vec::new(),
            probe_address: String::new(),
            main_class: "kafka.Kafka",
            proof_args: Vec::new(),
        }
    }

    /// Every process of these tests is a separate run.
    fn run_mark(&self) -> ProcessTag {
        static RUNS: AtomicU64 = AtomicU64::new(1);
        let run = RunId(RUNS.fetch_add(1, Ordering::Relaxed));
        ProcessTag { state_dir: self.path().to_owned(), role: self.role, run }
    }

    fn output_of(&self, spec: &ServiceSpec) -> Vec<String> {
        run(async {
            let mut running = Guard(spawn(spec, self.run_mark()).expect("a process"));
            let lines = Gathered::of(running.0.stdout.take());
            end_of(&mut running).await;
            lines.done().await
        })
    }

    fn refusal(&self, spec: &ServiceSpec) -> SpawnFailure {
        run(async {
            spawn(spec, self.run_mark()).map(Guard).map(|guard| guard.0.id.pid).expect_err("it was to be refused")
        })
    }

    fn mark_path(&self, what: &str) -> PathBuf {
        self.path().join(format!("mark-{}-{what}", self.role))
    }

    fn has_mark(&self, what: &str) -> bool {
        self.mark_path(what).exists()
    }

    fn marked_at(&self, what: &str) -> std::time::SystemTime {
        fs::metadata(self.mark_path(what)).and_then(|meta| meta.modified()).expect(what)
    }

    async fn mark(&self, what: &str) -> String {
        until(&format!("the mark {what:?}"), || self.has_mark(what)).await;
        fs::read_to_string(self.mark_path(what)).expect(what)
    }
}

/// The lines of a pipe, read by another task.
struct Gathered(tokio::task::JoinHandle<Vec<String>>);

impl Gathered {
    fn of(pipe: Option<pipe::Receiver>) -> Gathered {
        let mut pipe = pipe.expect("a pipe");
        Gathered(tokio::spawn(async move {
            let (mut lines, mut all) = (Lines::default(), Vec::new());
            let mut each = |line: &[u8]| all.push(String::from_utf8_lossy(line).into_owned());
            drain(&mut pipe, std::future::pending(), DRAIN_LIMIT, &mut |bytes: &[u8]| lines.push(bytes, &mut each))
                .await;
            lines.flush(&mut each);
            all
        }))
    }

    async fn done(self) -> Vec<String> {
        tokio::time::timeout(PATIENCE, self.0).await.expect("the pipe never ended").expect("the drain")
    }
}

/// Descriptors above 2 that this test inherited and that remain open after each exec. systemd passes on none.
fn handed_down() -> Vec<String> {
    const CLOSED_AT_EXEC: u32 = 0o2_000_000;
    let passes = |fd: &String| {
        let info = fs::read_to_string(format!("/proc/self/fdinfo/{fd}")).ok()?;
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"))?.trim().to_owned();
        u32::from_str_radix(&flags, 8).ok().map(|flags| flags & CLOSED_AT_EXEC == 0)
    };
    let open = fs::read_dir("/proc/self/fd").expect("descriptors").flatten();
    open.map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|fd| !["0", "1", "2"].contains(&fd.as_str()) && passes(fd) == Some(true))
        .collect()
}

fn kill(pid: i32) {
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGKILL).expect("a signal");
}

fn srvr(address: &str) -> String {
    let mut answer = String::new();
    if let Ok(mut stream) = TcpStream::connect(address) {
        let _ = stream.write_all(b"srvr").and_then(|()| stream.read_to_string(&mut answer));
    }
    answer
}
