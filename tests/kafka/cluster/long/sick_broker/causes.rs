//! The causes that are only named: a starved processor, long collections, lost packets and swapping.

use std::fs;
use std::process::Command;
use std::thread;

use nix::fcntl::posix_fallocate;
use tempfile::NamedTempFile;

use super::cgroup::{Cgroup, is_version_2};
use super::story::{Story, Topic, has_shortage};
use super::{NODES, default_bed, run};
use crate::cluster::JAVA_17;
use crate::cluster::long::network::{NET, Network};
use crate::cluster::long::securing::clients::java;
use crate::server_jvm::provided;

const HEALTHY: usize = 1;
const SICK: usize = 2;
/// Microseconds in each 100 ms.
const CPU_QUOTA: &str = "3000";
/// A quarter of the heap.
const MEMORY: &str = "96M";

pub fn provoke_each() {
    let cpu = Cgroup::create("cpu");
    // With version 2, a process has one cgroup for all controllers.
    let separate = (!is_version_2()).then(|| Cgroup::create("memory"));
    let memory = separate.as_ref().unwrap_or(&cpu);
    let _swap = Swap::add();
    let mut bed = default_bed(NET);
    let network = Network::create(&bed);
    for n in NODES {
        bed.start(n);
        // A page stays in the cgroup that has allocated it. No JVM starts before the last node is there.
        if n == SICK {
            cpu.add(bed.supervisor(n));
            memory.add(bed.supervisor(n));
        }
    }
    let story = Story::begin(bed, network.client(&java()), Topic::Cached);
    let until_named = |code| story.until_named(HEALTHY, "why", SICK, code);
    let until_over = |code| {
        story.until(&format!("{code} is over"), || !has_shortage(&story.bed.status(SICK), code));
        story.until_healthy();
    };
    let [cpu_limit, memory_limit, unlimited] = if is_version_2() {
        ["cpu.max", "memory.max", "max"]
    } else {
        ["cpu.cfs_quota_us", "memory.limit_in_bytes", "-1"]
    };

    cpu.set(cpu_limit, CPU_QUOTA);
    until_named("cpu-starved");
    cpu.set(cpu_limit, unlimited);
    until_over("cpu-starved");

    with_full_collections(&story, || until_named("long-collections"));
    until_over("long-collections");

    network.lose_packets(SICK);
    until_named("packet-loss");
    network.heal(SICK);
    until_over("packet-loss");

    // Version 1 refuses a limit until it has swapped out enough.
    story.until("the memory is limited", || fs::write(memory.file(memory_limit), MEMORY).is_ok());
    until_named("swapping");
    memory.set(memory_limit, unlimited);
    until_over("swapping");
}

/// Each histogram begins with a full collection. `GC.run` would only start a concurrent one.
fn with_full_collections(story: &Story, wait: impl FnOnce()) {
    let commands = NamedTempFile::new().expect("a file");
    fs::write(&commands, "GC.class_histogram\n".repeat(30)).expect("written");
    let mut jcmd = Command::new(format!("{}/bin/jcmd", provided(JAVA_17)));
    jcmd.arg(story.pid(SICK).expect("a broker").to_string()).arg("-f").arg(commands.path());
    let path = commands.path().to_owned();
    thread::scope(|scope| {
        scope.spawn(|| {
            while path.exists() {
                jcmd.output().expect("jcmd");
            }
        });
        wait();
        // A panic removes the file too.
        drop(commands);
    });
}

/// A swap file in `target`, because `/tmp` may be in memory.
struct Swap(NamedTempFile);

impl Swap {
    fn add() -> Swap {
        fs::create_dir_all(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let file = NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a file");
        posix_fallocate(file.as_file(), 0, 1 << 30).expect("room for a swap file");
        run(Command::new("mkswap").arg(file.path()));
        run(Command::new("swapon").arg(file.path()));
        Swap(file)
    }
}

impl Drop for Swap {
    fn drop(&mut self) {
        let _ = Command::new("swapoff").arg(self.0.path()).status();
    }
}
