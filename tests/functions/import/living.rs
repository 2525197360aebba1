//! Running JVMs as `/proc` shows them, in test trees and on the test machine itself.

use std::fmt::Write as _;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use kafka_node::takeover::running::{jvms, readable_jvms};
use kafka_node::takeover::service::ServiceManager;

use super::tree::Tree;

const PROCESSES: &str = "=== proc/12
name supervisord
unit supervisor.service
/usr/bin/python3
=== proc/20
cwd /srv/zk
parent 12
unit supervisor.service
java
-Dx=../y
-cp
../zk/lib/*::conf
-Xmx1g
org.apache.zookeeper.server.quorum.QuorumPeerMain
./conf/zoo.cfg
=== proc/21
unit system-kafka.slice/kafka@1.service
/usr/lib/jvm/java-11/bin/java
io.confluent.support.metrics.SupportedKafka
/etc/kafka/s
--override
a=b=c
--override
d=e
=== proc/13
name crond
unit crond.service
/usr/sbin/crond
=== proc/22
unit crond.service
java
kafka.Kafka
/a
=== proc/23
unit user@1000.service/x.scope
java
kafka.Kafka
/b
=== proc/24
grep
java
kafka.Kafka
/a
=== proc/25
java
kafka.tools.ConsoleProducer
/a
=== proc/26
java
kafka.Kafka
";

#[test]
fn jvms_are_found_by_their_main_class() {
    let tree = Tree::unpacked(PROCESSES);
    let mut text = String::new();
    for jvm in jvms(&tree.at("")).expect("all is readable") {
        writeln!(text, "{jvm:?} {}", jvm.arguments().join(" ")).expect("text");
    }
    let expected = "zookeeper (pid 20, supervisord (pid 12), /srv/zk/conf/zoo.cfg) -Dx=../y -Xmx1g -cp /srv/zk/lib/*:/srv/zk/conf \
                    org.apache.zookeeper.server.quorum.QuorumPeerMain /srv/zk/conf/zoo.cfg\n\
                    kafka (pid 21, kafka@1.service, /etc/kafka/s) -cp  io.confluent.support.metrics.SupportedKafka /etc/kafka/s \
                    --override a=b=c --override d=e\n\
                    kafka (pid 22, no unit, /a) -cp  kafka.Kafka /a\nkafka (pid 23, no unit, /b) -cp  kafka.Kafka /b\n";
    assert_eq!(text, expected);
}

/// jsvc runs the JVM in a child process with the same command line; Exhibitor restarts ZooKeeper, but is not its
/// parent.
#[test]
fn programs_that_restart_a_jvm_are_found() {
    let jsvc = "jsvc.exec\n-java-home\n/usr/lib/jvm/j\n-user\nkafka\n-Xmx1g\n-cp\n/opt/kafka.jar\nkafka.Kafka\n/a\n";
    let zookeeper = "java\norg.apache.zookeeper.server.quorum.QuorumPeerMain\n/z\n";
    let tree = Tree::unpacked(&format!(
        "=== proc/30\nname jsvc.exec\n{jsvc}=== proc/31\nparent 30\n{jsvc}=== proc/40\njava\n-jar\n/opt/exhibitor-1.6.0.jar\n\
         === proc/41\n{zookeeper}"
    ));
    let found: Vec<String> = jvms(&tree.at("")).expect("all is readable").iter().map(ToString::to_string).collect();
    assert_eq!(found, ["kafka (pid 31, jsvc.exec (pid 30), /a)", "zookeeper (pid 41, exhibitor (pid 40), /z)"]);
}

#[test]
fn a_jvm_has_the_unit_of_its_cgroup_only_if_that_runs_it() {
    let manager = |start: &str, parent: i32| {
        let tree = Tree::unpacked(&format!(
            "=== etc/systemd/system/agent.service\n[Service]\nExecStart={start}\n\
             === bin/up\n#!/bin/sh\n/opt/kafka/bin/kafka-server-start.sh -daemon /a\n\
             === proc/5\nname agent\nunit agent.service\n/bin/agent\n\
             === proc/7\nparent {parent}\nunit agent.service\njava\nkafka.Kafka\n/a\n"
        ));
        jvms(&tree.at("")).expect("all is readable")[0].manager.to_string()
    };
    let found = [manager("/bin/agent", 1), manager("/bin/agent", 5), manager("/bin/up", 1)];
    assert_eq!(found, ["no unit", "agent.service", "agent.service"]);
}

#[test]
fn a_jvm_in_another_root_directory_is_refused() {
    let tree = Tree::unpacked("=== proc/812\njava\nkafka.Kafka\n/a\n=== proc/812/root -> /srv/k\n");
    let words = jvms(&tree.at("")).expect_err("refused").to_string();
    assert!(words.starts_with("kafka (pid 812) runs with the root directory /srv/k"), "{words}");
}

#[test]
fn a_jvm_in_a_container_is_not_ours() {
    let jvm = "java\nkafka.Kafka\n/a\n";
    let tree = Tree::unpacked(&format!("=== proc/812\n{jvm}=== proc/813\n{jvm}=== proc/813/root -> /\n"));
    let found = jvms(&tree.at("")).expect("all is readable");
    assert_eq!(Vec::from_iter(found.iter().map(|jvm| jvm.pid)), [812]);
}

#[test]
fn a_process_is_found_until_it_exits() {
    let mut command = Command::new("/bin/sh");
    // The shell waits for a line that never arrives, and exits at the latest when the test ends.
    command.arg0("java").args(["-c", "read line", "kafka.Kafka", "server.properties"]).current_dir("/usr");
    let mut child = command.env("MARK", "x=y").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("a shell");
    let find = || readable_jvms(Path::new("/")).into_iter().find(|jvm| u32::try_from(jvm.pid) == Ok(child.id()));
    // The kernel shows the command line of a process only a moment after its start.
    let until = Instant::now() + Duration::from_secs(60);
    let jvm = loop {
        match find() {
            Some(jvm) => break jvm,
            None => assert!(Instant::now() < until, "{child:?} is not found"),
        }
        sleep(Duration::from_millis(1));
    };
    assert_eq!(
        (jvm.properties.as_path(), jvm.output.as_path()),
        (Path::new("/usr/server.properties"), Path::new("/dev/null"))
    );
    assert_eq!(jvm.environment.get("MARK").map(String::as_str), Some("x=y"));
    assert!(jvm.start_time > 0 && jvm.open_files > 0 && jvm.program.is_absolute(), "{jvm:?}");
    assert!(!matches!(jvm.manager, ServiceManager::Unit(_)) || jvm.uid == 0, "{jvm:?}");
    // The process is dead but not reaped, so it must not count as a JVM.
    nix::sys::signal::kill(nix::unistd::Pid::from_raw(jvm.pid), nix::sys::signal::Signal::SIGKILL).expect("killed");
    let dead = (0..1000).any(|_| {
        sleep(Duration::from_millis(10));
        find().is_none()
    });
    child.wait().expect("reaped");
    assert!(dead, "a dead process is still found");
}
