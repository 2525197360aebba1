//! Three nodes of an open cluster change from the last release of kafka-node to this build, one by one and under load.
//! They complete what the last release has begun, and go back.
//!
//! `xtask/src/fetch/last_release.rs` names that release. Both programs may report the same version, so only
//! `/proc/PID/exe` tells them apart.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::combined;
use super::securing::clients::{Load, create_topic};
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, program, signal};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, START, assert_nothing_left, ready, stop_all_cleanly};
use crate::server_jvm::provided;

const NODES: [usize; 3] = [1, 2, 3];

/// Does what the scripts of a package do: replaces the file, and reloads. Each node must then read the state of the cluster.
fn replace_package(bed: &Bed, n: usize, program: &Path) {
    let before = jvms(bed);
    bed.install(n, program);
    succeeds(bed, n, "check --reload", "");
    signal(bed.supervisor(n), Signal::SIGHUP);
    let is_replaced = || fs::read_link(executable(bed, n)).is_ok_and(|file| file.exists());
    bed.until(n, "running the installed program", START, |_| is_replaced());
    assert_eq!(jvms(bed), before, "a JVM has restarted\n{}", bed.story(n));
    for n in NODES {
        // A supervisor that has just adopted its JVM is ready a moment before it is healthy, and before the others know.
        bed.until(n, "in a healthy cluster", START, |_| say(bed, n, &["status", "--cluster"]).0);
        let view: Value = serde_json::from_str(&say(bed, n, &["status", "--cluster", "--json"]).1).expect("JSON");
        assert_eq!(view["unread"], Value::Array(Vec::new()), "{view:#}");
    }
}

#[track_caller]
fn is_refused(bed: &Bed, n: usize, command: &str, wanted: &str) {
    let (is_ok, said) = say(bed, n, &Vec::from_iter(command.split(' ')));
    assert!(!is_ok && said.contains(wanted), "{command} on kafkanode{n}: {said}");
}

/// The safety check, the lock and the watchdog's switch work from both sides.
fn share_documents(bed: &Bed, one: usize, other: usize) {
    for (writer, reader) in [(one, other), (other, one)] {
        bed.until(writer, "safe to stop", START, |_| say(bed, writer, &["can-reboot"]).0);
        succeeds(bed, writer, "watchdog off --cluster --because test", "");
        succeeds(bed, reader, "status --cluster", "watchdog: off");
        succeeds(bed, reader, "watchdog on --cluster", "");
    }
    super::past::tour::take_lock(bed);
    [one, other].into_iter().for_each(|n| is_refused(bed, n, "can-reboot", "lock-taken"));
    succeeds(bed, other, "lock release --holder dead --because test", "was released");
}

#[track_caller]
fn succeeds(bed: &Bed, n: usize, command: &str, wanted: &str) -> String {
    let (is_ok, said) = say(bed, n, &Vec::from_iter(command.split(' ')));
    assert!(is_ok && said.contains(wanted), "{command} on kafkanode{n}: {said}\n{}", bed.story(n));
    said
}

/// The pids of the JVMs of each node, as soon as it is ready.
fn jvms(bed: &Bed) -> [[Option<u64>; 3]; 3] {
    let pids = |status: Value| ["zookeeper", "controller", "kafka"].map(|service| pid_of(&status, service));
    NODES.map(|n| pids(bed.until(n, "ready", START, ready)))
}

#[track_caller]
fn assert_supervisors(bed: &Bed, programs: [&Path; 3]) {
    for (n, program) in NODES.into_iter().zip(programs) {
        assert!(is_same(&executable(bed, n), program), "kafkanode{n} does not run {}", program.display());
    }
}

/// The file that the supervisor of node `n` runs. It stays readable after it was replaced.
fn executable(bed: &Bed, n: usize) -> PathBuf {
    format!("/proc/{}/exe", bed.supervisor(n)).into()
}

/// Compares the contents of two files.
fn is_same(one: &Path, other: &Path) -> bool {
    let compared = Command::new("cmp").args([one, other]).output().expect("cmp");
    assert!(matches!(compared.status.code(), Some(0 | 1)), "{compared:?}");
    compared.status.success()
}

fn update_and_go_back(bed: &mut Bed) {
    let old = &PathBuf::from(provided("KAFKA_NODE_TEST_LAST_RELEASE"));
    let new = &program();
    assert!(!is_same(old, new), "{} is this build, not an earlier release", old.display());
    NODES.into_iter().for_each(|n| bed.install(n, old));
    bed.start_all();
    assert_supervisors(bed, [old, old, old]);
    create_topic(bed);
    let load = Load::start(bed, 9092, Path::new("/dev/null"));

    succeeds(bed, 1, "roll reload --pause-after-first", "roll resume");

    replace_package(bed, 1, new);
    assert_supervisors(bed, [new, old, old]);
    share_documents(bed, 1, 2);
    succeeds(bed, 1, "roll status", "1 of 3 nodes done");

    replace_package(bed, 2, new);
    replace_package(bed, 3, new);
    succeeds(bed, 2, "roll resume", "");
    succeeds(bed, 2, "roll status --watch", "the rolling restart is done");

    let before = jvms(bed);
    succeeds(bed, 1, "apply --yes", "nothing to do");
    assert_eq!(jvms(bed), before, "apply has restarted a JVM");
    succeeds(bed, 3, "roll restart", "the rolling restart is done");
    assert!(jvms(bed).iter().zip(before).all(|(now, before)| *now != before), "a node has not restarted");
    assert_supervisors(bed, [new, new, new]);

    replace_package(bed, 2, old);
    assert_supervisors(bed, [new, old, new]);
    succeeds(bed, 2, "roll status", "3 of 3 nodes done");
    // The last release has other defaults, which the JVMs of its node lack.
    succeeds(bed, 1, "apply --dry-run", "kafkanode2");
    share_documents(bed, 1, 2);
    succeeds(bed, 2, "verify", "checks passed");

    replace_package(bed, 1, old);
    replace_package(bed, 3, old);
    succeeds(bed, 1, "roll restart", "the rolling restart is done");
    assert_supervisors(bed, [old, old, old]);

    load.has_lost_nothing();
    NODES.into_iter().for_each(|n| stop_all_cleanly(bed, &[n]));
    assert_nothing_left(bed);
}

mod variants {
    use super::*;

    #[test]
    fn combined_nodes_change_from_the_last_release_to_this_build_and_back() {
        budget::take(4, 200);
        update_and_go_back(&mut combined::bed("127.0.221", "KAFKA_NODE_TEST_KAFKA_4_HOME", "combined = true"));
    }

    #[test]
    fn nodes_with_zookeeper_change_from_the_last_release_to_this_build_and_back() {
        budget::take(6, 200);
        update_and_go_back(&mut Bed::new("127.0.222", 3, JAVA_11, "[reboot]\nsettle = '1s'\n"));
    }
}
