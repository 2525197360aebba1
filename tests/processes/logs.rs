//! `kafka-node logs` with a fake journalctl that records its arguments: what an operator types, and the resulting
//! command.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::TempDir;

/// A directory with a journal of one empty file and, in `bin`, a journalctl.
fn machine() -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    for name in ["bin", "journal/0123"] {
        fs::create_dir_all(dir.path().join(name)).expect("made");
    }
    fs::write(dir.path().join("journal/0123/system.journal"), "").expect("written");
    let script = "#!/bin/sh\nprintf '<%s>' \"$@\"\necho\nexit 7\n";
    // Another process writes the file: a child of another test's thread could inherit our descriptor and make the
    // program "busy".
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "printf %s \"$1\" > \"$2\" && chmod 755 \"$2\"", "sh", script]);
    assert!(shell.arg(dir.path().join("bin/journalctl")).status().expect("sh runs").success());
    dir
}

/// The output and the exit code of `kafka-node logs ARGS`, with only `bin` of `dir` in PATH.
fn shown(dir: &Path, args: &[&str]) -> (String, Option<i32>) {
    let output = Command::new(env!("CARGO_BIN_EXE_kafka-node"))
        .arg("logs")
        .args(args)
        .env_clear()
        .env("PATH", format!("{}:/bin:/usr/bin", dir.join("bin").display()))
        .env("KAFKA_NODE_CONFIG", dir.join("none.toml"))
        .stdin(Stdio::null())
        .output()
        .expect("the binary runs");
    let text = [output.stdout, output.stderr].concat();
    (String::from_utf8_lossy(&text).replace(&dir.display().to_string(), "DIR"), output.status.code())
}

#[test]
fn it_becomes_journalctl_with_the_right_match_and_its_exit_code() {
    let dir = machine();
    let journal = dir.path().join("journal").display().to_string();
    let all = "{J} SYSLOG_IDENTIFIER=kafka + SYSLOG_IDENTIFIER=zookeeper + SYSLOG_IDENTIFIER=controller + SYSLOG_IDENTIFIER=kafka-node + \
               _PID=1 UNIT=kafka-node.service + _SYSTEMD_UNIT=kafka-node.service";
    for (typed, run) in [
        ("kafka", "{J} -t kafka"),
        ("zookeeper kafka", "{J} -t kafka -t zookeeper"),
        ("kafka-node", "{J} SYSLOG_IDENTIFIER=kafka-node + _PID=1 UNIT=kafka-node.service"),
        (
            "kafka-node kafka kafka",
            "{J} SYSLOG_IDENTIFIER=kafka + SYSLOG_IDENTIFIER=kafka-node + _PID=1 UNIT=kafka-node.service",
        ),
        ("", all),
        ("kafka-node zookeeper controller kafka", all),
        ("--all-units -f", "--follow {J}"),
        // Fields of a run are matched in addition to the identifiers.
        ("kafka --run a1F", "{J} -t kafka KAFKA_NODE_RUN=a1f"),
        ("--run KAFKA_NODE_RUN=00ff", "{J} -t kafka -t zookeeper -t controller -t kafka-node KAFKA_NODE_RUN=ff"),
        ("--all-units --run a1f", "{J} KAFKA_NODE_RUN=a1f"),
        // Every option is passed in a form that systemd 219 knows.
        (
            "kafka -f -p WARN -S -1h -U today -n 5",
            "--follow {J} --lines=5 --priority=4 --since=-1h --until=today -t kafka",
        ),
        ("kafka -x -o short-iso --grep -v", "--catalog {J} --output=short-iso --grep=-v -t kafka"),
        // The word after -b is a service if it is the name of one.
        ("-b zookeeper -x", "--catalog --boot {J} -t zookeeper"),
        ("-b -1 kafka", "--boot=-1 {J} -t kafka"),
        ("-b -f kafka", "--follow --boot {J} -t kafka"),
        // Priorities can have the names of log4j or of syslog.
        ("kafka -p fatal", "{J} --priority=2 -t kafka"),
        ("kafka -p err..trace", "{J} --priority=3..7 -t kafka"),
        ("kafka -p 0", "{J} --priority=0 -t kafka"),
    ] {
        let args: Vec<&str> = ["-D", &journal].into_iter().chain(typed.split_whitespace()).collect();
        let expected = run.replace("{J}", "--directory=DIR/journal").replace(' ', "><");
        assert_eq!(shown(dir.path(), &args), (format!("<{expected}>\n"), Some(7)), "{typed}");
    }
}

#[test]
fn lines_are_the_last_ones_of_a_period_too() {
    let dir = machine();
    let script = "#!/bin/sh\ncase $* in *json*) printf '{\"__CURSOR\":\"c%s\"}\\n' 1 2 3 4;; *) echo \"$*\";; esac\n";
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "printf %s \"$1\" > \"$2\"", "sh", script]).arg(dir.path().join("bin/journalctl"));
    assert!(shell.status().expect("sh runs").success());
    let journal = dir.path().join("journal").display().to_string();
    for (typed, expected) in [
        ("-S -1h -n 2", "--cursor=c3 --directory=DIR/journal --lines=2 -t kafka\n"),
        ("-U today -n 9", "--cursor=c1 --directory=DIR/journal --lines=9 --until=today -t kafka\n"),
        ("-n 2", "--directory=DIR/journal --lines=2 -t kafka\n"),
    ] {
        let args: Vec<&str> = ["kafka", "-D", &journal].into_iter().chain(typed.split(' ')).collect();
        assert_eq!(shown(dir.path(), &args).0, expected);
    }
}

#[test]
fn what_stands_in_the_way_is_said() {
    let dir = machine();
    let empty = dir.path().join("bin").display().to_string();
    assert_eq!(shown(dir.path(), &["-D", &empty]), ("there are no journal files in DIR/bin\n".to_owned(), Some(69)));
    let journal = dir.path().join("journal").display().to_string();
    let output = Command::new(env!("CARGO_BIN_EXE_kafka-node"))
        .args(["logs", "-D", &journal])
        .env_clear()
        .env("PATH", dir.path().join("journal"))
        .output()
        .expect("the binary runs");
    let words = String::from_utf8_lossy(&output.stderr);
    assert!(words.starts_with("journalctl is not in PATH"), "{words}");
    assert_eq!(output.status.code(), Some(69));
}

#[test]
fn what_is_not_understood_is_refused_with_what_is() {
    let dir = machine();
    for (args, expected) in [
        (&["broker"][..], "expected kafka, zookeeper, controller or kafka-node"),
        (&["-p", "loud"], "expected fatal, error, warning, info or debug"),
        (&["-p", "3..4..5"], "expected fatal, error, warning, info or debug"),
        (&["--run", "xyz"], "expected the hexadecimal id that kafka-node history shows"),
        (&["--run", "11112222333344445"], "expected the hexadecimal id that kafka-node history shows"),
        (&["-n", "many"], "invalid value 'many' for '--lines <N>'"),
        (&["--all-units", "kafka"], "cannot be used with"),
        (&["--all-units", "-b", "kafka"], "--all-units cannot be combined with a service"),
    ] {
        let (words, code) = shown(dir.path(), args);
        assert!(words.contains(expected) && code == Some(2), "{args:?}: {words}{code:?}");
    }
}
