//! A cgroup of the test, with version 1 or 2.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::cluster::STOP;
use crate::pause::pause;

const TOP: &str = "/sys/fs/cgroup";

pub fn is_version_2() -> bool {
    Path::new(TOP).join("cgroup.subtree_control").exists()
}

/// Drop it after its processes were stopped.
pub struct Cgroup(PathBuf);

impl Cgroup {
    pub fn create(controller: &str) -> Cgroup {
        let dir = tempfile::Builder::new().prefix("kafka-node-test-").tempdir_in(parent(controller));
        Cgroup(dir.expect("this test needs root").keep())
    }

    /// The future children of the process are members too.
    pub fn add(&self, pid: u32) {
        self.set("cgroup.procs", &pid.to_string());
    }

    #[track_caller]
    pub fn set(&self, name: &str, value: &str) {
        let written = fs::write(self.file(name), value);
        assert!(written.is_ok(), "{name} = {value}: {written:?}");
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for Cgroup {
    /// A killed JVM is a member until its last thread has exited.
    fn drop(&mut self) {
        let begun = Instant::now();
        while fs::remove_dir(&self.0).is_err() && begun.elapsed() < STOP {
            pause();
        }
    }
}

/// With version 1 it is the test's own cgroup, whose limits then still apply. With version 2, a cgroup that has
/// processes cannot pass on controllers.
fn parent(controller: &str) -> PathBuf {
    if is_version_2() {
        let file = format!("{TOP}/cgroup.subtree_control");
        let enabled = fs::read_to_string(&file).expect("the controllers");
        assert!(enabled.split_whitespace().any(|it| it == controller), "this test needs: echo +{controller} >{file}");
        return TOP.into();
    }
    let top = Path::new(TOP).join(controller);
    let memberships = fs::read_to_string("/proc/self/cgroup").expect("the test's cgroups");
    let mut lines = memberships.lines().filter_map(|line| line.split_once(":/"));
    let (_, own) = lines.find(|(head, _)| head.split([':', ',']).any(|it| it == controller)).expect("the controller");
    // A container sees its own cgroup at the top.
    if top.join(own).exists() { top.join(own) } else { top }
}
