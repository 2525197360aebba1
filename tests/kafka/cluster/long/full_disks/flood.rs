//! The clients that fill the disks, and the operator's requests: `Flood.java` of the stress benchmark.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use serde_json::Value;

use crate::cluster::START;
use crate::cluster::bed::Bed;
use crate::cluster::long::securing::clients::{certs, java};

pub const TOPIC: &str = "runaway";
pub const PRODUCERS: [&str; 2] = ["Java", "librdkafka"];

pub struct Flood {
    child: Child,
    replies: UnixStream,
    log: PathBuf,
}

impl Flood {
    /// The producers begin with the command `start`. They would outlast an outage of an hour.
    pub fn new(bed: &Bed) -> Flood {
        let config = bed.load(1).expect("valid");
        let port = if config.security.enabled { 9094 } else { 9092 };
        let servers = Vec::from_iter(config.nodes.iter().map(|node| format!("{}:{port}", node.address)));
        let [file, log] = ["flood.properties", "flood.log"].map(|name| bed.config().with_file_name(name));
        let mut properties = "delivery.timeout.ms=3600000\nmax.block.ms=3600000\n".to_owned();
        let mut java = java();
        java.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/xtask/src/bench/stress/Flood.java"));
        java.arg(servers.join(",")).arg(&file).arg("-Xmessage.timeout.ms=3600000");
        if config.security.enabled {
            let admin = fs::read_to_string(certs(bed).join("admin.properties")).expect("the administrator's file");
            java.args(["-Xsecurity.protocol=SASL_SSL", "-Xsasl.mechanism=PLAIN", "-Xsasl.username=admin"]);
            java.arg(format!("-Xsasl.password={}", admin.split('"').nth(3).expect("a password")));
            java.arg(format!("-Xssl.ca.location={}/ca.pem", certs(bed).display()));
            properties += &admin;
        }
        fs::write(file, properties).expect("written");
        // Unlike a pipe, a socket has a time limit.
        let (replies, output) = UnixStream::pair().expect("sockets");
        replies.set_read_timeout(Some(START)).expect("a time limit");
        java.stdin(Stdio::piped()).stdout(OwnedFd::from(output));
        let child = java.stderr(fs::File::create(&log).expect("a log")).spawn().expect("Java");
        Flood { child, replies, log }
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

impl Drop for Flood {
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
