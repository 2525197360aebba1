//! Network devices whose packets arrive late, through `relay.c`. A proxy for TCP would hide the limit of the socket
//! buffers, and not every kernel has netem.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::{files, process};

/// The devices end with it.
#[derive(Debug)]
pub struct Relay {
    child: Child,
}

impl Relay {
    /// Creates the devices in the namespace of this process. The first gets the packets to an address that ends with 1.
    pub fn start(dir: &Path, devices: &[&str]) -> Result<Relay> {
        let (source, program) = (dir.join("relay.c"), dir.join("relay"));
        files::write(&source, include_str!("relay.c"))?;
        process::output(Command::new("cc").args(["-std=c23", "-O2", "-o"]).args([&program, &source]))?;
        // With a higher priority, the delay does not grow while the JVMs keep the processors busy.
        let mut command = Command::new("nice");
        command.args(["-n", "-20"]).arg(program).args(devices);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("run the relay")?;
        let mut line = String::new();
        BufReader::new(child.stdout.take().context("open a pipe")?).read_line(&mut line)?;
        ensure!(line == "ready\n", "the relay has not created its devices");
        Ok(Relay { child })
    }

    pub fn set_round_trip(&self, time: Duration) -> Result<()> {
        // The relay takes each write for a whole line.
        let line = format!("{}\n", time.as_micros() / 2);
        Ok(self.child.stdin.as_ref().context("open a pipe")?.write_all(line.as_bytes())?)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // `wait` closes stdin first.
        let _ = self.child.wait();
    }
}
