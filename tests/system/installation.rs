//! What a node says if its user cannot open a jar, if its Java lacks a part, and to a member of its group.

use std::process::Command;

/// A node whose service has the user and group 4242. `says TEXT COMMAND..` fails unless the command prints the text.
const NODE: &str = r#"
mount -t tmpfs -o mode=755 tmpfs /mnt && cd /mnt && ip link set lo up
mkdir -p bin java/bin kafka/libs n/data n/run n/state n/cache && chown -R 4242:4242 n
cp "$PROGRAM" bin/ && cp "$(dirname "$PROGRAM")/examples/fake-jvm" java/bin/java
export PATH=/mnt/bin:$PATH KAFKA_NODE_CONFIG=/mnt/kn.toml KAFKA_NODE_NAME=a
for jar in kafka_2.13-3.9.1 zookeeper-3.8.4; do { printf 'PK\5\6'; head -c 18 /dev/zero; } > kafka/libs/$jar.jar; done
cat > kn.toml <<END
node = [{ name = "a", id = 1, address = "127.0.0.2", roles = ["zookeeper"] }]
java.home = "/mnt/java"
kafka.home = "/mnt/kafka"
zookeeper = { data_dir = "/mnt/n/data", heap = "64m" }
paths = { runtime_dir = "/mnt/n/run", state_dir = "/mnt/n/state", cache_dir = "/mnt/n/cache", allow_temporary = true }
END
service='setpriv --reuid 4242 --regid 4242 --clear-groups kafka-node'
says() { text=$1; shift; "$@" > out 2>&1 || true; grep -q -- "$text" out || { cat out; echo "not said: $text"; exit 1; }; }
soon_says() { for _ in $(seq 1200); do (says "$@") > /dev/null && return; sleep 0.05; done; says "$@"; }
real_programs() {
    rm -r java/bin kafka/libs/*
    for it in bin conf lib release; do cp -rL "$KAFKA_NODE_TEST_JAVA_17/$it" java/ || true; done
    cp "$KAFKA_NODE_TEST_KAFKA_3_HOME"/libs/*.jar kafka/libs/ && chmod -R a+rX java kafka
}
"#;

/// Runs `script` after [`NODE`]. Its processes end with their namespace.
fn run(script: &str) {
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--fork", "--mount-proc", "sh", "-euc", &format!("{NODE}{script}")]);
    crate::output(command.env("PROGRAM", env!("CARGO_BIN_EXE_kafka-node")));
}

#[test]
fn a_member_of_the_group_reads_the_status_and_gives_no_order_also_with_hidepid() {
    run(r#"
member='setpriv --reuid 4300 --regid 4300 --groups 4242 kafka-node'
$service run > log 2>&1 &
soon_says 'is ready' kafka-node status
for level in 1 2; do
    mount -o remount,hidepid=$level /proc
    says 'is ready' $member status
    says 'nothing to wait for' $member why
    says 'uid 4300 is not allowed to stop this node' $member stop --now
    says 'this user is not allowed to open' setpriv --reuid 4300 --regid 4300 --clear-groups kafka-node status
    says 'cannot see the processes' $member plan --diff
    says 'cannot see the processes' $member import
    says 'no differences' $service plan --diff
    says 'ok .*zookeeper runs here' $member verify --timeout 5s
done
says 'running-already' $member check
if grep port-held out; then exit 1; fi
"#);
}

#[test]
fn root_s_check_names_a_jar_that_only_root_can_open() {
    run(r#"
real_programs
touch kafka/libs/unused.jar && chmod 600 kafka/libs/unused.jar
says 'warning: jar-denied: .*/unused.jar: Permission denied' kafka-node check
chmod 600 kafka/libs/slf4j-api*
says 'refused: jar-denied: .*/slf4j-api.*: Permission denied' kafka-node check
rm kafka/libs/unused.jar && chgrp 4500 kafka/libs/slf4j-api* && chmod 640 kafka/libs/slf4j-api*
mount -t tmpfs tmpfs /run && mkdir -p /run/systemd/system
printf '[Service]\nSupplementaryGroups=4500\n' > /run/systemd/system/kafka-node.service
kafka-node check > out || true; grep -q '^a: ' out; if grep jar-denied out; then exit 1; fi
$service run > log 2>&1 &
soon_says 'no permission to read a jar: .*/slf4j-api.*: Permission denied' kafka-node why
"#);
}

#[test]
fn an_incomplete_java_is_called_that_although_it_has_worked_before() {
    run(r#"
real_programs
says 'a: can start' kafka-node check
for file in lib/tzdb.dat lib/server/libjvm.so lib/modules conf/security/java.security; do
    mv java/$file aside
    says "java-incomplete: the Java in /mnt/java is incomplete: .*${file##*/}" kafka-node check
    if grep 'its properties\|JVM options' out; then exit 1; fi
    mv aside java/$file
done
rm java/conf/security/java.security
$service run > log 2>&1 &
soon_says 'Java is incomplete: .*/java.security' kafka-node why
"#);
}
