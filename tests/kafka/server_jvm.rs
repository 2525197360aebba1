//! JVMs of real servers for the tests of one binary.
//!
//! Each is the child of a shell that reads from a pipe, and only the test process has the other end. When the test
//! process ends for any reason, the pipe closes, and the shell kills the JVM by its pid.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::cluster::{JAVA_11, archives};

/// The arguments are the directory, `java` and its arguments. The code after `read` runs when the test process has
/// ended.
const SHELL: &str = r#"dir=$1; shift; "$@" </dev/null & pid=$!; read -r _; kill -9 $pid; wait $pid"#;

/// The limit of a start, and of other waits for a server. Other tests start their JVMs at the same time.
pub const START: Duration = Duration::from_secs(150);

pub fn provided(variable: &str) -> String {
    std::env::var(variable).unwrap_or_else(|_| {
        panic!(
            "{variable} is not set: these tests run real JVMs; run `cargo xtask test`, which fetches them and sets it"
        )
    })
}

/// The class path of Kafka 2.6.0, which contains ZooKeeper.
pub fn libs() -> String {
    format!("{}/libs/*", provided("KAFKA_NODE_TEST_KAFKA_HOME"))
}

/// Starts a server of Kafka 2.6.0 on Java 11, and waits until `serves`. With `removes`, the shell removes `dir` at the
/// end.
pub fn start(
    (dir, removes): (&Path, bool),
    name: &str,
    options: &[&str],
    main: &[&str],
    serves: impl Fn() -> bool,
) -> Child {
    let path = dir.join(format!("{name}.log"));
    let log = fs::File::create(&path).expect("the log");
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{SHELL}{}", if removes { "; rm -rf \"$dir\"" } else { "" }), "sh"]).arg(dir);
    shell.arg(format!("{}/bin/java", provided(JAVA_11))).args(options);
    shell.args(archives::option_if_made(JAVA_11, "KAFKA_NODE_TEST_KAFKA_HOME"));
    shell.args(["-XX:TieredStopAtLevel=1", "-cp", &libs()]).args(main);
    shell.stdout(log.try_clone().expect("the log again")).stderr(log).stdin(Stdio::piped());
    // A separate process group, so that Ctrl-C in the terminal does not kill the shell before it has cleaned up.
    let mut shell = shell.process_group(0).spawn().expect("a shell");
    let begin = Instant::now();
    while !serves() {
        let said = || fs::read_to_string(&path).unwrap_or_default();
        assert!(begin.elapsed() < START, "{name} does not serve:\n{}", said());
        assert!(matches!(shell.try_wait(), Ok(None)), "{name} has ended:\n{}", said());
        // A server does not tell when it is ready, so it is asked again.
        std::thread::sleep(Duration::from_millis(20));
    }
    shell
}
