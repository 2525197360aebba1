//! Every stop ends: no signal is lost while the program replaces itself, and neither a JVM nor a disk keeps the
//! supervisor.

use std::time::Instant;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::node::{Node, PATIENCE, is_running, until};

const RELOADS: &str = "reloading the configuration";

fn ready(status: &Value) -> bool {
    status["node"]["ready"] == true
}

/// `/bin/kill` needs longer to start than the supervisor to replace itself.
fn send(pid: i32, signal: Signal) {
    kill(Pid::from_raw(pid), signal).expect("the process exists");
}

/// Requests a reload, and sends `signal` as soon as `is_due`.
fn during_a_reload(node: &Node, signal: Signal, is_due: impl Fn() -> bool) {
    let began = Instant::now();
    send(node.pid(), Signal::SIGHUP);
    while !is_due() {
        assert!(began.elapsed() < PATIENCE, "no reload: {}", node.log());
        std::thread::yield_now();
    }
    send(node.pid(), signal);
}

#[test]
fn a_stop_at_any_moment_of_a_reload_stops_the_node() {
    let mut node = Node::new(181, "");
    for attempt in 0..24 {
        node.run();
        let jvm = node.jvm(&node.status_with("ready", ready));
        let count = |text: &str| node.log().matches(text).count();
        let (reloads, adoptions) = (count(RELOADS), count("took over"));
        let signal = if attempt % 2 == 0 { Signal::SIGTERM } else { Signal::SIGINT };
        during_a_reload(&node, signal, || match attempt % 3 {
            0 => true,
            1 => count(RELOADS) > reloads,
            _ => !node.path("run/control.sock").exists() || count("took over") > adoptions,
        });
        assert_eq!(node.end(), 0, "attempt {attempt}: {}", node.log());
        assert!(!is_running(jvm), "attempt {attempt}: the JVM outlived the stop");
    }
}

#[test]
fn a_reload_during_a_reload_follows_it() {
    let mut node = Node::new(182, "");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", ready));
    for attempt in 0..8 {
        during_a_reload(&node, Signal::SIGHUP, || node.log().matches(RELOADS).count() > 2 * attempt);
        let both = || (node.log().matches("took over").count() == 2 * attempt + 2).then_some(());
        until("both reloads", both, || node.log());
    }
    assert_eq!(node.jvm(&node.status_with("ready", ready)), jvm);
    node.terminate();
    assert_eq!(node.end(), 0);
}

#[test]
fn a_jvm_that_spins_after_sigterm_is_killed_by_the_supervisor_and_by_the_sweep() {
    let mut node = Node::new(183, "work-on-term 170000");
    node.run();
    let jvm = node.jvm(&node.status_with("ready", ready));
    node.terminate();
    assert_eq!(node.end(), 1);
    assert!(!is_running(jvm) && node.log().contains("only uses the CPU"), "{}", node.log());

    node.run();
    let jvm = node.jvm(&node.status_with("ready", ready));
    node.crash();
    let (said, _, code) = node.cli(&["sweep", "--now"]);
    assert!(!is_running(jvm) && said.contains("was killed") && code == 0, "{said}");
}
