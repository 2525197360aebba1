//! Help texts, and the output and exit codes of commands that fail, as snapshots.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use kafka_node::machine::NodeLock;
use tempfile::TempDir;

/// The output and exit code of `kafka-node ARGS`, as one text. `DIR` replaces the path of `dir`.
fn shown(dir: &Path, args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_kafka-node"))
        .args(args)
        .env_clear()
        .env("KAFKA_NODE_CONFIG", dir.join("kafka-node.toml"))
        .env("KAFKA_NODE_NAME", "node1")
        .stdin(Stdio::null())
        .output()
        .expect("the binary runs");
    let (out, err) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let code = output.status.code().expect("it exits");
    format!("$ kafka-node {}\n{out}--- stderr\n{err}--- exit {code}\n", args.join(" "))
        .replace(&dir.display().to_string(), "DIR")
}

/// A directory with the configuration of a node that cannot start, because its Java does not exist.
fn configured() -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir_all(dir.path().join("kafka/libs")).expect("made");
    for jar in ["kafka_2.13-2.6.0.jar", "zookeeper-3.5.8.jar"] {
        fs::write(dir.path().join("kafka/libs").join(jar), "").expect("written");
    }
    let root = dir.path().display();
    let text = format!(
        "[[node]]\nname = \"node1\"\naddress = \"127.0.34.1\"\nid = 1\nroles = [\"zookeeper\"]\n\
         [java]\nhome = \"{root}/no-java\"\n[zookeeper]\ndata_dir = \"{root}/data\"\n[kafka]\nhome = \"{root}/kafka\"\n\
         [paths]\nruntime_dir = \"{root}/run\"\nstate_dir = \"{root}/state\"\ncache_dir = \"{root}/cache\"\n"
    );
    fs::write(dir.path().join("kafka-node.toml"), text).expect("written");
    dir
}

/// The output of several commands, as one snapshot.
fn check(dir: &Path, lines: &[&[&str]]) -> String {
    lines.iter().map(|args| shown(dir, args)).collect::<Vec<_>>().join("\n")
}

#[test]
fn help_and_unknown_commands() {
    let dir = configured();
    insta::assert_snapshot!(check(
        dir.path(),
        &[
            &[],
            &["strat"],
            &["status", "--jsno"],
            &["help", "run"],
            &["help", "history"],
            &["help", "logs"],
            &["help", "import"],
            &["help", "sweep"]
        ]
    ));
}

#[test]
fn commands_of_systemd_get_a_hint_and_hidden_ones_are_not_suggested() {
    let dir = tempfile::tempdir().expect("a directory");
    let lines: [&[&str]; 5] = [&["start"], &["restart", "--now", "kafka"], &["reload"], &["shard"], &["relaod"]];
    insta::assert_snapshot!(check(dir.path(), &lines));
}

#[test]
fn a_removal_prints_the_commands_if_the_cluster_of_a_former_node_does_not_respond() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().display();
    let text = format!(
        "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n[[node]]\nname = 'node1'\naddress = '127.0.253.1'\nid = 1\n\
         [controller]\ncombined = true\n[kafka]\nlog_dirs = ['{root}/data']\nadvertised = 'address'\n\
         [paths]\nruntime_dir = '{root}/run'\nstate_dir = '{root}/state'\nallow_temporary = true\n"
    );
    let unconfigured = shown(dir.path(), &["lift-limits"]);
    fs::write(dir.path().join("kafka-node.toml"), text).expect("written");
    let never_started = shown(dir.path(), &["lift-limits"]);
    let state_dir = dir.path().join("state");
    fs::create_dir(&state_dir).expect("a directory");
    drop(NodeLock::acquire(&state_dir).expect("the trace of a start"));
    insta::assert_snapshot!([unconfigured, never_started, shown(dir.path(), &["lift-limits"])].join("\n"));
}

#[test]
fn without_a_configuration_every_command_exits_with_78() {
    let dir = tempfile::tempdir().expect("a directory");
    insta::assert_snapshot!(check(
        dir.path(),
        &[
            &["run"],
            &["check"],
            &["check", "--json"],
            &["plan"],
            &["status", "--json"],
            &["why"],
            &["history"],
            &["verify"],
            &["setup", "--yes"],
            &["sweep"],
            &["plan", "--diff"],
            &["can-reboot"],
            &["reboot", "--dry-run"],
            &["lock"],
            &["roll", "status"],
            &["stop"],
            &["status", "--cluster"]
        ]
    ));
}

#[test]
fn help_of_commands_that_stop_a_node() {
    let dir = configured();
    let lines: [&[&str]; 8] = [
        &["help", "can-reboot"],
        &["help", "reboot"],
        &["help", "lock"],
        &["help", "lock", "release"],
        &["help", "roll"],
        &["help", "roll", "restart"],
        &["help", "roll", "status"],
        &["help", "stop"],
    ];
    insta::assert_snapshot!(check(dir.path(), &lines));
}

#[test]
fn invalid_arguments_are_refused() {
    let dir = configured();
    let lines: [&[&str]; 9] = [
        &["reboot", "--dry-run", "--at", "noon"],
        &["lock", "release", "--holder", "node2"],
        &["lock", "release", "--holder", "node2", "--because", " "],
        &["status", "--wait", "soon"],
        &["roll", "restrat"],
        &["stop", "--cluster"],
        &["stop", "--because", "maintenance"],
        &["stop", "--cluster", "--now"],
        &["stop", "--cluster", "--because", "maintenance", "--withdraw"],
    ];
    insta::assert_snapshot!(check(dir.path(), &lines));
}

#[test]
fn without_a_cluster_nothing_is_changed() {
    let dir = configured();
    let refused = |args: &[&str], code: i32, words: &str| {
        let text = shown(dir.path(), args);
        assert!(text.contains(words) && text.ends_with(&format!("--- exit {code}\n")), "{words}: {text}");
    };
    let unread = "view-unread: cannot read the complete state of the cluster: ";
    refused(&["can-reboot"], 1, "\nno: node1 is not safe to stop now\n");
    refused(&["can-reboot"], 1, unread);
    refused(&["can-reboot", "--json"], 1, "\"allowed\":false,\"denials\":[{\"code\":\"view-unread\"");
    // The exit code depends on whether this machine has systemd.
    let explained = shown(dir.path(), &["reboot", "--dry-run", "--at", "any"]);
    for words in ["\nsafe    no:\n", "\nthe machine would not reboot now: not safe for the cluster"] {
        assert!(explained.contains(words) && !explained.ends_with("exit 0\n"), "{words}: {explained}");
    }
    refused(&["lock", "show"], 69, "cannot read the maintenance lock: ");
    refused(&["lock", "release", "--holder", "node2", "--because", "burnt"], 1, "nothing was changed: ");
    refused(&["roll", "restart"], 1, "cannot start the rolling restart:\n");
    refused(&["roll", "status"], 69, "cannot read the rolling restart: ");
    refused(&["roll", "--json", "restart"], 2, "--json is only for roll status");
    refused(&["lock", "--json", "reset", "--reason", "typo"], 2, "--json is only for lock show");
    refused(&["lock", "--node", "node1", "show"], 69, "cannot read the maintenance lock: ");
    refused(&["roll"], 69, "cannot read the rolling restart: ");
    refused(&["stop", "--cluster", "--reason", "maintenance"], 69, "no node was stopped: ");
    refused(&["roll", "abort"], 1, "nothing was changed: ");
    refused(&["stop"], 69, "kafka-node does not respond on ");
    refused(&["stop", "--cluster", "--because", "maintenance"], 69, "no node was stopped: ");
    refused(&["plan", "--diff"], 69, "cannot compare the configuration with the running JVMs: ");
}

#[test]
fn before_the_first_start_the_cause_is_printed_once_with_a_remedy() {
    let dir = configured();
    insta::assert_snapshot!(check(dir.path(), &[&["status", "--cluster"], &["apply", "--dry-run"]]));
}

#[test]
fn without_a_supervisor_status_exits_with_69() {
    let dir = configured();
    insta::assert_snapshot!(check(dir.path(), &[&["status"], &["status", "--json"], &["why"], &["sweep"]]));
}

#[test]
fn the_history_needs_no_supervisor() {
    let dir = configured();
    let mut text = check(dir.path(), &[&["history"], &["history", "--json"], &["history", "--service", "broker"]]);
    fs::create_dir(dir.path().join("state")).expect("made");
    let older = [
        r#"{"at":"2026-01-01T00:00:00.000Z","kind":"supervisor-start","pid":10,"cause":"first","text":"kafka-node 0.1.0 starts (pid 10), the first that this record knows","boot":"0e1f6a52"}"#,
        r#"{"at":"2026-01-01T00:00:01.250Z","kind":"start","service":"zookeeper","run":"a1","pid":77,"text":"zookeeper runs as pid 77 (run a1)","boot":"0e1f6a52"}"#,
        r#"{"at":"2026-01-01T00:00:07.500Z","kind":"start","service":"kafka","run":"a2","pid":78,"text":"kafka runs as pid 78 (run a2)","boot":"0e1f6a52"}"#,
    ];
    let newer = [
        r#"{"at":"2026-01-02T00:00:00.000Z","kind":"end","servi"#,
        r#"{"at":"2026-01-03T00:00:00.000Z","kind":"supervisor-start","pid":11,"cause":"after-power-loss","text":"kafka-node 0.1.0 starts (pid 11); the machine went down under the one before it (pid 10)","boot":"7b0c4b7c"}"#,
        r#"{"at":"2026-01-03T00:00:09.000Z","kind":"end","service":"kafka","run":"a4","cause":"exit-code","text":"kafka ended after 8.0 s (run a4): exit code 1; starts again in 1.0 s","lived_ms":8000,"boot":"7b0c4b7c"}"#,
    ];
    for (name, lines) in [("history.1", older), ("history", newer)] {
        fs::write(dir.path().join("state").join(name), format!("kafka-node history 1\n{}\n", lines.join("\n")))
            .expect("written");
    }
    let lines: [&[&str]; 5] = [
        &["history"],
        &["history", "-n", "2"],
        &["history", "--service", "kafka"],
        &["history", "--service", "kafka", "--lines", "1", "--json"],
        &["history", "--lines", "0"],
    ];
    text += &check(dir.path(), &lines);
    insta::assert_snapshot!(text);
}

#[test]
fn the_history_says_that_it_is_cut_and_prints_all_entries_since_a_time() {
    let dir = configured();
    let entry =
        |year: u32| format!("{{\"at\":\"{year}-01-01T00:00:00.000Z\",\"kind\":\"start\",\"text\":\"of {year}\"}}\n");
    fs::create_dir(dir.path().join("state")).expect("made");
    let text = format!("kafka-node history 1\n{}{}", entry(2001), entry(2999).repeat(50));
    fs::write(dir.path().join("state/history"), text).expect("written");
    let last = shown(dir.path(), &["history"]);
    assert!(last.contains("note: these are the last 40 of 51 entries"), "{last}");
    let since = shown(dir.path(), &["history", "--since", "30d"]);
    assert!(
        since.matches("of 2999").count() == 50 && !since.contains("of 2001") && !since.contains("note:"),
        "{since}"
    );
}

#[test]
fn without_java_run_exits_with_78_and_check_with_1() {
    let dir = configured();
    insta::assert_snapshot!(check(dir.path(), &[&["run"], &["plan"]]));
    // tests/functions/check contains the whole outputs of a check, because the findings depend on the machine.
    let refusal = "[java] home DIR/no-java: this path is not a directory: set [java] home to a directory that contains bin/java, or to";
    let words = shown(dir.path(), &["check"]);
    assert!(words.starts_with(&format!("$ kafka-node check\nrefused: java: {refusal} \"auto\"\n")), "{words}");
    assert!(
        words.ends_with("\nnode1: cannot start, see the findings marked as refused\n--- stderr\n--- exit 1\n"),
        "{words}"
    );
    let json = shown(dir.path(), &["check", "--json"]);
    assert!(
        json.contains("\"code\": \"java\"") && json.contains(&format!("\"text\": \"{refusal} \\\"auto\\\"\"")),
        "{json}"
    );
    assert!(json.ends_with("\"ok\": false\n}\n--- stderr\n--- exit 1\n"), "{json}");
}

#[test]
fn an_unknown_node_is_refused() {
    let dir = configured();
    insta::assert_snapshot!(check(dir.path(), &[&["--node", "node7", "status"]]));
}

#[test]
fn run_exits_with_78_if_it_cannot_create_its_directories() {
    let dir = configured();
    fs::write(dir.path().join("run"), "not a directory").expect("written");
    insta::assert_snapshot!(check(dir.path(), &[&["run"]]));
}

#[test]
fn invalid_arguments_of_setup_are_refused() {
    let dir = configured();
    let lines: [&[&str]; 6] = [
        &["help", "setup"],
        &["setup", "--json"],
        &["setup", "--yes", "--kafka", "k.tgz", "--sha512", "0D1A 0d1a"],
        &["setup", "--yes", "--sha512", "0d1a"],
        &["setup", "--yes", "--zone", "--x"],
        &["setup", "--yes", "--zone", "a b"],
    ];
    insta::assert_snapshot!(check(dir.path(), &lines));
}

#[test]
fn the_version_is_one_line() {
    let dir = configured();
    assert_eq!(
        shown(dir.path(), &["--version"]),
        format!("$ kafka-node --version\nkafka-node {}\n--- stderr\n--- exit 0\n", env!("CARGO_PKG_VERSION"))
    );
}

#[test]
fn findings_have_a_priority_in_the_journal() {
    use std::os::unix::fs::MetadataExt;
    let dir = configured();
    let path = dir.path().join("stderr");
    let stderr = fs::File::create(&path).expect("a file");
    let meta = stderr.metadata().expect("its number");
    // Systemd sets JOURNAL_STREAM since version 231.
    let output = Command::new(env!("CARGO_BIN_EXE_kafka-node"))
        .arg("check")
        .env_clear()
        .env("KAFKA_NODE_CONFIG", dir.path().join("kafka-node.toml"))
        .env("KAFKA_NODE_NAME", "node1")
        .env("JOURNAL_STREAM", format!("{}:{}", meta.dev(), meta.ino()))
        .stdin(Stdio::null())
        .stderr(stderr)
        .output()
        .expect("the binary runs");
    assert_eq!((String::from_utf8_lossy(&output.stdout).as_ref(), output.status.code()), ("", Some(1)));
    // Without a journal on this machine, the messages are in the file, with their priorities.
    if !Path::new("/run/systemd/journal/socket").exists() {
        let text = fs::read_to_string(&path).expect("text");
        assert!(text.starts_with("<3>refused: ") && text.contains("\n<4>warning: "), "{text}");
        assert!(text.ends_with("<3>node1: cannot start, see the findings marked as refused\n"), "{text}");
    }
}

#[test]
fn a_closed_stdout_causes_no_panic() {
    let dir = configured();
    // `verify` prints several lines, because nothing responds.
    for (args, code) in [(&["help"][..], None), (&["plan"], None), (&["verify", "--timeout", "1s"], Some(69))] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let output = Command::new(env!("CARGO_BIN_EXE_kafka-node"))
            .args(args)
            .env("KAFKA_NODE_CONFIG", dir.path().join("kafka-node.toml"))
            .env("KAFKA_NODE_NAME", "node1")
            .stdin(Stdio::null())
            .stdout(writer)
            .stderr(Stdio::piped())
            .output()
            .expect("the binary runs");
        let words = String::from_utf8_lossy(&output.stderr);
        assert!(!words.contains("panicked"), "{args:?}: {words}");
        assert!(
            output.status.code().is_some() && (code.is_none() || output.status.code() == code),
            "{args:?}: {output:?}"
        );
    }
}
