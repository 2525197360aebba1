//! `kafka-node init` on machines with other Javas, host names and addresses.

use crate::setup::{apart, words};

fn on_machine(script: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    let output = apart(dir.path(), &format!("cd \"$3\"; ln -s \"$2\" .; PATH=$PWD:$PATH; set -x\n{script}"));
    assert!(output.status.success(), "{}", words(&output));
}

#[test]
fn the_advised_release_runs_on_the_newest_java() {
    on_machine(
        r#"mount -t tmpfs tmpfs /usr/lib/jvm
        java() { install -D /dev/null /usr/lib/jvm/$1/bin/java; echo "JAVA_VERSION=$1.0.1" >/usr/lib/jvm/$1/release; }
        says() { rm -rf a.toml certs; kafka-node --config a.toml init k1 >said; cat said; grep -q "$1" said; }
        says 'has no Java'
        java 11; says 'setup --kafka 3.9'; says 'has Java 11'
        java 21; says 'setup --kafka 4'"#,
    );
}

#[test]
fn a_machine_finds_its_node_in_the_file() {
    on_machine(
        r#"unshare --uts --net sh -eux <<'END'
        hostname k2; ip link set lo up; ip address add 192.0.2.2/32 dev lo; export KAFKA_NODE_CONFIG=a.toml
        is() {
            name=$1; shift; rm -rf a.toml certs; kafka-node init "$@" >said; test -z "$(grep 'not among' said)"
            kafka-node setup --dry-run | grep "setup of $name:"
        }
        is k2.example.com k1.example.com k2.example.com
        is ip-127-0-0-1 127.0.0.1
        is ip-192-0-2-2 192.0.2.1 192.0.2.2
        is b a=192.0.2.1 b=192.0.2.2
        ip address del 192.0.2.2/32 dev lo
        kafka-node run || code=$?; test $code = 78
        # An address can come long after the boot.
        NOTIFY_SOCKET=$PWD/none unshare --time --fork --boottime=3600 kafka-node run || code=$?; test $code = 75
END"#,
    );
}
