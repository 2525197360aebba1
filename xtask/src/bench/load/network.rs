//! Two machines and the clients, with the same round trip between any two. Each machine is a network namespace, and
//! `relay.c` delays the packets: a proxy for TCP would hide the limit of the socket buffers, and not every kernel has netem.

use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::bench::machines::{self, ADDRESSES, BRIDGE, NAMES, ip};
use crate::{files, process};

pub const BROKERS: [Ipv4Addr; 2] = [ADDRESSES[0], ADDRESSES[1]];
const CLIENTS: &str = "clients";

/// It ends with its relay's stdin.
pub struct Network {
    relay: Child,
}

impl Network {
    /// This process must have namespaces of its own.
    pub fn create(dir: &Path) -> Result<Network> {
        machines::isolate()?;
        let (source, program) = (dir.join("relay.c"), dir.join("relay"));
        files::write(&source, include_str!("relay.c"))?;
        process::output(Command::new("cc").args(["-std=c23", "-O2", "-o"]).args([&program, &source]))?;
        // With a higher priority, the delay does not grow while the JVMs keep the processors busy.
        let mut command = Command::new("nice");
        command.args(["-n", "-20"]).arg(program).args([NAMES[0], NAMES[1], CLIENTS]);
        let mut relay = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("run the relay")?;
        let mut line = String::new();
        BufReader::new(relay.stdout.take().context("open a pipe")?).read_line(&mut line)?;
        ensure!(line == "ready\n", "the relay has not created its devices");
        for (name, address) in NAMES.iter().zip(BROKERS) {
            ip(&format!("netns add {name}"))?;
            ip(&format!("link set {name} netns {name}"))?;
            bring_up(&format!("-n {name} "), name, address)?;
        }
        bring_up("", CLIENTS, BRIDGE)?;
        Ok(Network { relay })
    }

    pub fn set_round_trip(&mut self, time: Duration) -> Result<()> {
        // The relay takes each write for a whole line.
        let line = format!("{}\n", time.as_micros() / 2);
        Ok(self.relay.stdin.as_ref().context("open a pipe")?.write_all(line.as_bytes())?)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // `wait` closes stdin first.
        let _ = self.relay.wait();
    }
}

/// With the packet size of a cloud's network.
fn bring_up(namespace: &str, device: &str, address: Ipv4Addr) -> Result<()> {
    ip(&format!("{namespace}link set lo up"))?;
    ip(&format!("{namespace}addr add {address}/24 dev {device}"))?;
    ip(&format!("{namespace}link set {device} mtu 9000 txqueuelen 4000 up"))
}

/// The bytes that all TCP sockets of the machine hold.
pub fn socket_memory() -> Result<f64> {
    const PAGE: f64 = 4096.0;
    let text = files::read("/proc/net/sockstat")?;
    let pages = text.lines().find(|line| line.starts_with("TCP:")).and_then(|line| line.rsplit(' ').next());
    Ok(pages.context("find TCP in /proc/net/sockstat")?.parse::<f64>()? * PAGE)
}
