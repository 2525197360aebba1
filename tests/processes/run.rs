//! The whole supervisor as a process, with fake JVMs: what an operator sees when services start, crash, hang or have to
//! wait.
//!
//! Each test waits for conditions, shows the last status if one is not met, and stops its processes even if it fails.

mod access;
mod changed_machine;
mod data_loss;
mod examination;
mod findings;
mod former;
mod guards;
mod late_replies;
mod left;
mod pending;
mod settings;
mod shown;
mod stops;
mod strangers;
mod unsupervised;
mod watchdog;
mod write_back;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::process::Stdio;

use crate::node::{self, Node, PATIENCE, is_running, until};

#[test]
fn a_node_comes_up_is_ready_and_stops_cleanly_on_sigterm() {
    let mut node = Node::new(1, "");
    node.run();
    let ready = node.status_with("ready", |status| status["node"]["ready"] == true);
    let pid = node.jvm(&ready);
    assert_eq!(ready["services"]["zookeeper"]["role"], "standalone");
    assert_eq!(ready["node"]["supervisor_pid"], node.pid());
    assert_eq!((node.cli(&["status"]).2, node.cli(&["why"]).2), (0, 0));
    assert!(node.cli(&["why"]).0.starts_with("nothing to wait for: "), "{:?}", node.cli(&["why"]));
    node.terminate();
    assert_eq!(node.end(), 0);
    assert!(!is_running(pid), "the JVM outlived its supervisor");
    assert!(!node.path("run/control.sock").exists());
    assert_eq!(node.cli(&["status"]).2, 69);
}

#[test]
fn a_jvm_that_dies_is_started_again_and_the_status_says_why() {
    let mut node = Node::new(2, "");
    node.run();
    let first = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    node::kill(first, "KILL");
    let again = node.status_with("ready again", |status| {
        status["node"]["ready"] == true && status["services"]["zookeeper"]["restarts"] == 1
    });
    let second = node.jvm(&again);
    assert_ne!(first, second);
    assert_eq!(again["services"]["zookeeper"]["last_exit"]["cause"], "signal");
    assert_eq!(again["services"]["zookeeper"]["last_exit"]["detail"], "SIGKILL that kafka-node did not send");
    // Each short run makes the next pause longer, so even a slow observer sees one.
    let killed = RefCell::new(BTreeSet::from([first]));
    let pause = node.status_with("backoff", |status| {
        if status["node"]["ready"] == true && killed.borrow_mut().insert(node.jvm(status)) {
            node::kill(node.jvm(status), "KILL");
        }
        status["services"]["zookeeper"]["state"] == "backoff"
    });
    assert_eq!(pause["waiting_for"][0]["code"], "backoff");
    assert_eq!(pause["node"]["ready"], false);
    node.status_with("ready at last", |status| {
        status["node"]["ready"] == true && status["services"]["zookeeper"]["restarts"] == killed.borrow().len()
    });
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn a_jvm_that_ignores_sigterm_is_killed_after_its_grace_and_the_end_is_not_called_clean() {
    let mut node = Node::new(3, "ignore-term");
    node.run();
    let pid = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    node.terminate();
    assert_eq!(node.end(), 1);
    assert!(!is_running(pid));
    let log = node.log();
    assert!(log.contains("SIGKILL to zookeeper"), "{log}");

    // ZooKeeper's longest grace lets even a slow observer see the stop.
    std::fs::create_dir(node.path("conf.d")).expect("made");
    std::fs::write(node.path("conf.d/grace.toml"), "stop.grace = '30s'").expect("written");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    node.terminate();
    let stopping = node.status_with("stopping", |status| status["node"]["state"] == "stopping");
    assert_eq!(stopping["waiting_for"][0]["code"], "zookeeper-stopping", "{stopping}");
}

#[test]
fn a_port_held_by_a_stranger_is_waited_for_by_name_and_then_taken() {
    let mut node = Node::new(4, "");
    let stranger = TcpListener::bind((node.address().as_str(), 2181)).expect("the port of this test");
    node.run();
    let waits = node.status_with("waiting for the port", |status| status["waiting_for"][0]["code"] == "port-held");
    let text = waits["waiting_for"][0]["text"].as_str().unwrap_or_default().to_owned();
    assert!(text.contains("port 2181") && text.contains(&std::process::id().to_string()), "{text}");
    assert_eq!(waits["node"]["state"], "waiting");
    let (why, _, code) = node.cli(&["why"]);
    assert!(why.contains(&text) && code == 1, "{why}");
    drop(stranger);
    node.status_with("ready", |status| status["node"]["ready"] == true);
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn a_second_supervisor_is_refused_by_the_pid_of_the_first() {
    let mut node = Node::new(5, "");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    let (_, words, code) = node.cli(&["run"]);
    assert!(words.contains(&format!("(pid {}) already runs this node", node.pid())), "{words}");
    assert_eq!(code, 75);
    let (_, words, code) = node.cli(&["sweep", "--now"]);
    assert!(words.contains("already runs this node") && code == 75, "{words}");
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn what_a_killed_supervisor_left_is_adopted_by_the_next_and_swept_by_hand() {
    let mut node = Node::new(6, "");
    node.run();
    let stray = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    node.crash();
    assert!(is_running(stray), "the JVM died with its supervisor");
    // Nobody requested a stop, so the unit's sweep must not kill the JVM.
    let (words, _, code) = node.cli(&["sweep"]);
    assert!(words.contains("no stop was requested") && code == 0, "{words}");
    assert!(is_running(stray));
    node.run();
    let ready = node.status_with("ready", |status| status["node"]["ready"] == true);
    assert_eq!(node.jvm(&ready), stray, "another JVM in place of the one that lived: {ready}");
    let adopted = format!("took over the running zookeeper process (pid {stray}");
    assert!(ready["events"].to_string().contains(&adopted), "{ready}");
    node.crash();
    let (words, _, code) = node.cli(&["sweep", "--now"]);
    assert!(words.contains("after SIGTERM") && code == 0, "{words}");
    assert!(!is_running(stray));
}

#[test]
fn a_broken_configuration_costs_no_jvm_of_a_dead_supervisor() {
    let mut node = Node::new(11, "");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    let good = std::fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    node.crash();
    std::fs::write(node.path("kafka-node.toml"), format!("{good}nonsense = 1\n")).expect("written");
    node.run();
    until(
        "the output of its orphans to be read",
        || node.log().contains("until the configuration is valid").then_some(()),
        || node.log(),
    );
    assert!(is_running(jvm));
    std::fs::write(node.path("kafka-node.toml"), good.replace("/state\"", "/moved\"")).expect("written");
    until(
        "the refusal of another state_dir",
        || node.log().contains("state_dir has changed").then_some(()),
        || node.log(),
    );
    std::fs::write(node.path("kafka-node.toml"), &good).expect("written");
    let mended = node.status_with("ready again", |status| status["node"]["ready"] == true);
    assert_eq!(node.jvm(&mended), jvm, "another JVM: {mended}");
    // A stop during the restart of the supervisor must stop the node.
    node.crash();
    std::fs::write(node.path("kafka-node.toml"), format!("{good}nonsense = 1\n")).expect("written");
    node.run();
    let cared = || (node.log().matches("until the configuration is valid").count() == 2).then_some(());
    until("the same again", cared, || node.log());
    node.terminate();
    assert_eq!(node.end(), 0, "{}", node.log());
    assert!(!is_running(jvm), "the JVM outlived the stop");
}

#[test]
fn secrets_stay_hidden_in_the_output_of_a_jvm_while_the_configuration_is_broken() {
    let mut node = Node::new(72, "");
    let secrets =
        "[zookeeper]\njvm_options = [\"-Dmy.password=in-option\"]\nproperties.\"my.secret\" = \"in-property\"\n";
    let good = std::fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    std::fs::write(node.path("kafka-node.toml"), good.replace("[zookeeper]\n", secrets)).expect("written");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    node.crash();
    std::fs::write(node.path("kafka-node.toml"), "nonsense").expect("written");
    node.run();
    std::fs::write(format!("/proc/{jvm}/fd/1"), "I know in-option and in-property\n").expect("its output");
    until("the line to be logged", || node.log().contains("I know ").then_some(()), || node.log());
    assert!(node.log().contains("I know … and …"), "{}", node.log());
}

#[test]
fn a_supervisor_that_cannot_open_its_socket_keeps_reading_the_output_of_the_jvm() {
    let mut node = Node::new(74, "");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    node.crash();
    let socket = node.path("run/control.sock");
    std::fs::remove_file(&socket).and_then(|()| std::fs::create_dir(&socket)).expect("a directory in its place");
    node.run();
    until("the JVM to be kept", || node.log().contains("until kafka-node can start").then_some(()), || node.log());
    assert!(is_running(jvm));
    node.terminate();
    assert_eq!(node.end(), 0, "{}", node.log());
    assert!(!is_running(jvm), "the JVM outlived the stop");
}

#[test]
fn a_sweep_before_the_first_start_leaves_no_file() {
    let node = Node::new(73, "");
    std::fs::create_dir(node.path("state")).expect("made");
    assert_eq!(node.cli(&["sweep", "--now"]).2, 0);
    assert_eq!(std::fs::read_dir(node.path("state")).expect("a directory").count(), 0);
}

#[test]
fn systemd_is_told_the_status_ready_and_stopping() {
    let mut node = Node::new(7, "");
    let socket = node.path("notify.sock");
    let systemd = UnixDatagram::bind(&socket).expect("a socket");
    systemd.set_read_timeout(Some(PATIENCE)).expect("a limit");
    node.environment("NOTIFY_SOCKET", &socket.display().to_string());
    node.run();
    let mut heard = String::new();
    let mut hear = |wanted: &str| {
        while !heard.lines().any(|line| line.starts_with(wanted)) {
            let mut buffer = [0; 4096];
            let length =
                systemd.recv(&mut buffer).unwrap_or_else(|error| panic!("no {wanted}: {error}; heard:\n{heard}"));
            heard.push_str(&String::from_utf8_lossy(&buffer[..length]));
            heard.push('\n');
        }
        heard.clone()
    };
    let before = hear("READY=1");
    assert!(before.lines().any(|line| line.starts_with("STATUS=")), "{before}");
    node.terminate();
    hear("STOPPING=1");
    assert_eq!(node.end(), 0);
}

#[test]
fn a_reader_of_stderr_that_stalls_stalls_nothing_else() {
    let mut node = Node::new(8, "flood 100000");
    // Far more output than a pipe holds, and nobody reads it until the end.
    node.run_with_stderr(Stdio::piped());
    let ready = node.status_with("ready", |status| status["node"]["ready"] == true);
    until(
        "the whole flood is drained",
        || node.path("run/mark-zookeeper-flooded").exists().then_some(()),
        || ready.to_string(),
    );
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn the_supervisor_answers_while_a_jvm_floods_the_log_with_errors() {
    // More errors than are read while this test runs: each one is compared with all known troubles.
    let mut node = Node::new(71, "flood 100000000 ERROR");
    node.run();
    let status = node.status_with("an answer", |status| status["services"]["zookeeper"]["pid"].is_number());
    assert!(is_running(node.jvm(&status)));
    let (why, err, code) = node.cli(&["why"]);
    assert!(why.contains("zookeeper") && code == 1, "{code}: {why}{err}");
    node.terminate();
    until("the stop begins", || node.log().contains("sending SIGTERM to zookeeper").then_some(()), String::new);
    // The JVM ignores SIGTERM during the flood, and the work of printing may count as progress of its stop.
    node::kill(node.jvm(&status), "KILL");
    assert_eq!(node.end(), 1, "the stop was not clean");
}

#[test]
fn a_watched_status_is_a_report_a_second_until_nobody_reads() {
    let mut node = Node::new(10, "");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    let mut watch = node.spawn(&["status", "--json", "--watch"]);
    let mut lines = BufReader::new(watch.stdout.take().expect("a pipe")).lines();
    for _ in 0..2 {
        let line = lines.next().expect("a line").expect("text");
        let report: serde_json::Value = serde_json::from_str(&line).expect("a report");
        assert_eq!(report["node"]["name"], "n10");
    }
    drop(lines);
    let output = watch.wait_with_output().expect("it ends");
    assert_eq!((output.status.code(), String::from_utf8_lossy(&output.stderr).as_ref()), (Some(0), ""));
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn a_configuration_that_broke_meanwhile_hides_nothing_of_the_node() {
    let mut node = Node::new(70, "");
    node.run();
    node.status_with("ready", |status| status["node"]["ready"] == true);
    std::fs::write(node.path("kafka-node.toml"), "[http\n").expect("written");
    for (verb, expected) in [
        ("status", "n70 (id 70) is ready"),
        ("why", "nothing to wait for: n70"),
        ("history", "start"),
        ("timeline", "start of n70"),
    ] {
        let (out, err, code) = node.cli(&[verb]);
        assert!(
            err.contains("kafka-node.toml") && err.contains("still runs with the previous configuration"),
            "{verb}: {err}"
        );
        assert!(out.contains(expected) && code == 0, "{verb}: {code} {out}");
    }
    // The safety check for the metrics runs in a child process.
    let checked = || {
        let mut stream = TcpStream::connect((node.address().as_str(), 9645)).ok()?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").and_then(|()| stream.read_to_end(&mut Vec::new())).ok()?;
        node.status()["figures"]["gate"]["denials"].as_array().map(|denials| format!("{denials:?}"))
    };
    let denials = until("a safety check", checked, || node.status().to_string());
    assert!(denials.contains("no node in the configuration has a broker"), "{denials}");
    node.terminate();
    assert_eq!(node.end(), 0);
    let (_, err, code) = node.cli(&["status"]);
    assert!(code == 78 && !err.contains("the node runs on"), "{code}: {err}");
}

#[test]
fn a_changed_port_counts_only_from_the_next_start_of_the_jvm() {
    let mut node = Node::new(81, "");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
    let old = std::fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
    let new = old.replace("[zookeeper]\n", "[zookeeper]\nclient_port = 2281\n");
    std::fs::write(node.path("kafka-node.toml"), new).expect("written");
    // Release 0.2.0 wrote no record, and the record alone is enough too.
    for lost in ["state/zookeeper.started", "run/zookeeper.properties"] {
        until("a record", || node.path("state/zookeeper.started").exists().then_some(()), || node.log());
        node.crash();
        std::fs::remove_file(node.path(lost)).expect("removed");
        node.run();
        assert_eq!(node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true)), jvm);
    }
    let (status, ..) = node.cli(&["status"]);
    assert!(status.contains("the configuration has changed since the start"), "{status}");
    node::kill(jvm, "KILL");
    node.status_with("ready on the new port", |status| {
        status["node"]["ready"] == true && status["services"]["zookeeper"]["restarts"] == 1
    });
    assert!(TcpStream::connect((node.address().as_str(), 2281)).is_ok());
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn a_jvm_whose_role_was_removed_is_read_and_stopped_but_not_started_again() {
    for (number, crashes) in [(82, false), (83, true)] {
        let mut node = Node::new(number, "");
        node.run();
        let jvm = node.jvm(&node.status_with("ready", |status| status["node"]["ready"] == true));
        node.crash();
        // The broker waits for its missing directory, so it never starts.
        let old = std::fs::read_to_string(node.path("kafka-node.toml")).expect("the configuration");
        let new = old.replace("[\"zookeeper\"]", "[\"kafka\"]").replace(
            "[kafka]\n",
            &format!("[kafka]\nheap = \"256m\"\nlog_dirs = [\"{}\"]\n", node.path("missing").display()),
        );
        let other =
            format!("[[node]]\nname = \"z\"\naddress = \"127.0.34.1{number}\"\nid = 1\nroles = [\"zookeeper\"]\n");
        std::fs::write(node.path("kafka-node.toml"), new + &other).expect("written");
        node.run();
        let adopted = node.status_with("adopted", |status| status["services"]["zookeeper"]["state"] == "ready");
        assert_eq!(node.jvm(&adopted), jvm);
        std::fs::write(format!("/proc/{jvm}/fd/1"), "still heard\n").expect("its output");
        until("the line to be logged", || node.log().contains("still heard").then_some(()), || node.log());
        assert!(node.cli(&["plan", "--diff"]).0.contains("zookeeper role: zookeeper -> not set"));
        if crashes {
            node::kill(jvm, "KILL");
            node.status_with("without it", |it| it["node"].is_object() && it["services"]["zookeeper"].is_null());
        }
        node.terminate();
        assert_eq!(node.end(), 0, "{}", node.log());
        assert!(!is_running(jvm), "the JVM outlived the stop");
    }
}
