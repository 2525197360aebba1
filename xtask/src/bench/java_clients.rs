//! The own clients of a benchmark: a Java program that prints one line for each command.

use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::fetch::Fetched;
use crate::files;
use crate::process;

pub struct JavaClients {
    child: Child,
    replies: BufReader<ChildStdout>,
    log: PathBuf,
}

impl JavaClients {
    /// Runs `program` with the client of the brokers' release. Its arguments are the brokers, and `more`.
    pub fn spawn(servers: &Fetched, dir: &Path, brokers: &[Ipv4Addr], program: &str, more: &[&str]) -> Result<Self> {
        Self::with(&["-Xmx256m", "-XX:TieredStopAtLevel=1"], servers, dir, brokers, program, more)
    }

    /// The same for clients that move as many records as they can.
    pub fn spawn_at_full_speed(
        servers: &Fetched,
        dir: &Path,
        brokers: &[Ipv4Addr],
        program: &str,
        more: &[&str],
    ) -> Result<Self> {
        Self::with(&["-Xms1g", "-Xmx1g", "-XX:+UseSerialGC"], servers, dir, brokers, program, more)
    }

    fn with(
        options: &[&str],
        servers: &Fetched,
        dir: &Path,
        brokers: &[Ipv4Addr],
        program: &str,
        more: &[&str],
    ) -> Result<Self> {
        let [source, log] = ["Clients.java", "clients.log"].map(|name| dir.join(name));
        files::write(&source, program)?;
        let mut java = Command::new(servers.java("java"));
        java.args(options).arg("-cp").arg(servers.kafka_home.join("libs/*"));
        let brokers = Vec::from_iter(brokers.iter().map(|address| format!("{address}:9092")));
        java.arg(source).arg(brokers.join(",")).args(more);
        java.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(files::append(&log)?);
        let mut child = java.spawn().context("run Java")?;
        let replies = BufReader::new(child.stdout.take().context("open a pipe")?);
        Ok(Self { child, replies, log })
    }

    pub fn figures(&mut self) -> Result<Value> {
        Ok(serde_json::from_str(&self.ask("figures")?)?)
    }

    pub fn ask(&mut self, command: &str) -> Result<String> {
        let mut reply = String::new();
        let sent = writeln!(self.child.stdin.as_ref().context("open a pipe")?, "{command}");
        self.replies.read_line(&mut reply)?;
        ensure!(sent.is_ok() && !reply.is_empty(), "the clients exited\n{}", process::last_lines(&self.log, 0, 20));
        Ok(reply)
    }
}

impl Drop for JavaClients {
    fn drop(&mut self) {
        // `wait` closes stdin first.
        let _ = self.child.wait();
    }
}
