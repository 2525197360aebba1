//! A minimal supervisor that dies or executes its own program again on command. Tests of adoption need a supervisor
//! that is not the test process.
//!
//! `orphan made|unrecorded STATE_DIR RUN SCRIPT` starts a shell with this script as a run of Kafka and answers with its
//! pid. With `unrecorded`, the pid is not written to the run record. `orphan again STATE_DIR` starts nothing and
//! answers `again`. Then it executes the commands on its stdin and answers each with a line: `take N` (reads N bytes of
//! the run's stdout), `rest TEXT` (saves it as an unfinished line), `adopt` (adopts the first recorded run), `ends`
//! (the number of reading ends of its pipe that are open here), `drain` (reads stdout to its end), `terminate`, `wait`,
//! `exec` (executes itself as `again`). There is no answer to `die` (SIGKILL). It exits at the end of stdin, and for no
//! other reason.

use std::io::{BufRead, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

use kafka_node::jvm::{
    DRAIN_LIMIT, RunFile, RunProcess, RunStore, Stream, adopt, drain, keep_over_exec, save_unfinished_output, spawn,
};
use kafka_node::machine::proc::ProcessTag;
use kafka_node::model::{Role, Roles, RunId};
use kafka_node::plan::{Reasoned, ServiceSpec};
use tokio::io::AsyncReadExt;
use tokio::signal::unix::{SignalKind, signal};

fn main() {
    let args: Vec<String> = std::env::args().collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let _inside = runtime.enter();
    // A shell ignores SIGQUIT in processes that it starts with `&`, and all their children inherit that. With a handler
    // here, the children can trap the signal.
    let _quit = signal(SignalKind::quit()).expect("a handler");
    let state_dir = Path::new(args[2]);
    let mut running = match args[1] {
        // Answer, because the old program image has lost the commands in its stdin buffer.
        "again" => {
            answer("again");
            None
        }
        how => Some(make(state_dir, args[3], args[4], how == "made")),
    };
    if let Some(running) = &running {
        answer(&running.id.pid.to_string());
    }
    for line in std::io::stdin().lock().lines() {
        let line = line.expect("a line");
        let (verb, rest) = line.split_once(' ').unwrap_or((&line, ""));
        match verb {
            "adopt" => {
                let record = RunFile::read(state_dir).expect("records").runs.remove(0);
                let adopted = adopt(state_dir, &record);
                let whose = |running: &RunProcess| if running.is_child() { "child" } else { "stranger" }.to_owned();
                answer(&adopted.as_ref().map_or_else(ToString::to_string, whose));
                running = adopted.ok();
            }
            "die" => signal_self(),
            _ => {
                let running = running.as_mut().expect("a run");
                runtime.block_on(act(running, state_dir, verb, rest));
            }
        }
    }
}

fn make(state_dir: &Path, run: &str, script: &str, recorded: bool) -> RunProcess {
    let run = RunId(u64::from_str_radix(run, 16).expect("a run"));
    let runs = RunStore::open(state_dir).expect("a record").0;
    let arg = |text: &str| Reasoned { text: text.to_owned(), why: String::new() };
    let spec = ServiceSpec {
        roles: Roles::only(Role::Kafka),
        program: PathBuf::from("/bin/sh"),
        args: vec![arg("-c"), arg(script)],
        environment: vec![("PATH".into(), "/usr/bin:/bin".into())],
        directory: state_dir.to_owned(),
        files: Vec::new(),
        identity: Vec::new(),
        probe_address: String::new(),
        main_class: "kafka.Kafka",
        proof_args: Vec::new(),
    };
    runs.intend(Role::Kafka, run).expect("written");
    let tag = ProcessTag { state_dir: state_dir.to_owned(), role: Role::Kafka, run };
    let running = spawn(&spec, tag).expect("a process");
    if recorded {
        runs.started(Role::Kafka, run, running.id).expect("written");
    }
    running
}

async fn act(running: &mut RunProcess, state_dir: &Path, verb: &str, rest: &str) {
    match verb {
        "take" => {
            let mut bytes = vec![0; rest.parse().expect("a number")];
            running.stdout.as_mut().expect("stdout").read_exact(&mut bytes).await.expect("bytes");
            answer(&format!("{:?}", String::from_utf8_lossy(&bytes)));
        }
        "rest" => {
            save_unfinished_output(running.tag(), Stream::Out, rest.as_bytes()).expect("saved");
            answer("saved");
        }
        "ends" => {
            let path = running.tag().pipe(Stream::Out).canonicalize().expect("a pipe");
            let open = std::fs::read_dir("/proc/self/fd").expect("descriptors").flatten();
            let ends = open.filter(|entry| std::fs::read_link(entry.path()).is_ok_and(|link| link == path)).count();
            answer(&ends.to_string());
        }
        "drain" => {
            let mut text = Vec::new();
            let mut stdout = running.stdout.take().expect("stdout");
            let drained = drain(&mut stdout, std::future::pending(), DRAIN_LIMIT, &mut |bytes: &[u8]| {
                text.extend_from_slice(bytes)
            })
            .await;
            answer(&format!("{drained:?} {:?}", String::from_utf8_lossy(&text)));
        }
        "terminate" => {
            running.terminate();
            answer("told");
        }
        "wait" => answer(&format!("{:?}", running.wait().await)),
        "exec" => {
            for pipe in [&running.stdout, &running.stderr].into_iter().flatten() {
                keep_over_exec(pipe, true).expect("kept");
            }
            let own = std::env::current_exe().expect("itself");
            panic!("{}", std::process::Command::new(own).arg("again").arg(state_dir).exec());
        }
        _ => answer("what?"),
    }
}

fn answer(line: &str) {
    let mut stdout = std::io::stdout().lock();
    writeln!(stdout, "{line}").and_then(|()| stdout.flush()).expect("an answer");
}

fn signal_self() {
    let own = nix::unistd::Pid::this();
    nix::sys::signal::kill(own, nix::sys::signal::Signal::SIGKILL).expect("a signal");
    // Do not return before the signal arrives.
    loop {
        std::thread::park();
    }
}
