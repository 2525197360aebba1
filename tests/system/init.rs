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
        says() { rm -f a.toml; kafka-node --config a.toml init k1 >said; cat said; grep -q "$1" said; }
        says 'has no Java'
        java 11; says 'setup --kafka 3.9'; says 'has Java 11'
        java 21; says 'setup --kafka 4'"#,
    );
}
