//! The performance counters of a JVM that runs.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kafka_node::jvm::hsperf::read;

use crate::budget;
use crate::server_jvm::{libs, provided};

#[test]
fn a_living_jvm_is_read_from_outside() {
    budget::take(1, 1);
    let home = provided("KAFKA_NODE_TEST_JAVA_17");
    let data = tempfile::tempdir().unwrap();
    let mut child = Jvm(zookeeper(&home, data.path()));
    let pid = i32::try_from(child.0.id()).unwrap();
    let end = Instant::now() + Duration::from_secs(60);
    loop {
        if let Some(counters) = read(Path::new("/tmp"), pid).filter(|counters| counters.heap_max > 0) {
            assert!(counters.heap_max >= 64 << 20, "{counters:?}");
            break;
        }
        assert!(child.0.try_wait().unwrap().is_none(), "the JVM has ended");
        assert!(Instant::now() < end, "no counters of {pid} in a minute");
        std::thread::sleep(Duration::from_millis(20));
    }
}

struct Jvm(Child);

impl Drop for Jvm {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A long-running JVM: only ZooKeeper, on a port that the kernel chooses.
fn zookeeper(java: &str, data: &Path) -> Child {
    let mut command = Command::new(format!("{java}/bin/java"));
    command.args(["-Xmx64m", "-XX:+UseG1GC", "-Dzookeeper.admin.enableServer=false", "-cp", &libs()]);
    command.args(["org.apache.zookeeper.server.ZooKeeperServerMain", "0"]).arg(data);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}
