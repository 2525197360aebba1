//! Clients of the stress benchmark: a Java program that prints one line for each command.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::cluster::START;

pub struct JavaClients {
    child: Child,
    replies: UnixStream,
    log: PathBuf,
}

impl JavaClients {
    pub fn spawn(mut java: Command, log: PathBuf) -> JavaClients {
        // Unlike a pipe, a socket has a time limit.
        let (replies, output) = UnixStream::pair().expect("sockets");
        replies.set_read_timeout(Some(START)).expect("a time limit");
        java.stdin(Stdio::piped()).stdout(OwnedFd::from(output));
        let child = java.stderr(fs::File::create(&log).expect("a log")).spawn().expect("Java");
        JavaClients { child, replies, log }
    }

    #[track_caller]
    pub fn ask(&self, command: &str) -> String {
        let mut reply = String::new();
        let sent = writeln!(self.child.stdin.as_ref().expect("a pipe"), "{command}");
        let read = sent.and_then(|()| BufReader::new(&self.replies).read_line(&mut reply));
        assert!(reply.ends_with('\n'), "the clients do not respond to {command}: {read:?}");
        reply.trim().to_owned()
    }

    pub fn figures(&self) -> Value {
        serde_json::from_str(&self.ask("figures")).expect("JSON")
    }
}

impl Drop for JavaClients {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            let lines = Vec::from_iter(log.lines());
            println!("end of the clients' log:\n{}", lines[lines.len().saturating_sub(30)..].join("\n"));
        }
        // `wait` closes stdin first. SIGKILL would leave kcat running.
        let _ = self.child.wait();
    }
}
