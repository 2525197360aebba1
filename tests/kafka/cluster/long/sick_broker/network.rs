//! A network namespace for each node, so that each has its own counters. A fourth has the bridge and the clients.

use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};

use super::{NODES, run};
use crate::cluster::bed::{Bed, program};

/// It has no route to the outside.
pub const NET: &str = "10.0.4";

pub struct Network {
    bridge: Namespace,
    nodes: [Namespace; 3],
}

impl Network {
    /// From now on, the supervisors and commands of the bed run in their namespaces.
    pub fn create(bed: &Bed) -> Network {
        let bridge = Namespace::create();
        bridge.run("ip link add br0 address 02:00:00:00:00:fe up type bridge");
        bridge.run(&format!("ip addr add {NET}.254/24 dev br0"));
        let nodes = NODES.map(|n| {
            let node = Namespace::create();
            bridge.run(&format!("ip link add node{n} type veth peer name eth0 netns {}", node.0.id()));
            bridge.run(&format!("ip link set node{n} master br0 up"));
            node.run(&format!("ip addr add {NET}.{n}/24 dev eth0"));
            node.run("ip link set eth0 up");
            let script = bed.node_dir(n).join("enter");
            let text = format!("#!/bin/sh\nexec nsenter {} '{}' \"$@\"\n", node.option(), program().display());
            fs::write(&script, text).expect("a script");
            fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("an executable");
            bed.install(n, &script);
            node
        });
        Network { bridge, nodes }
    }

    pub fn client(&self, command: &Command) -> Command {
        let mut nsenter = Command::new("nsenter");
        nsenter.arg(self.bridge.option()).arg(command.get_program()).args(command.get_args());
        nsenter
    }

    /// Drops a fifth of the packets that arrive at node `n`.
    pub fn lose_packets(&self, n: usize) {
        let node = &self.nodes[n - 1];
        node.run("nft add table ip loss");
        node.run("nft add chain ip loss incoming { type filter hook input priority 0 ; }");
        node.run("nft add rule ip loss incoming iifname eth0 numgen random mod 5 0 drop");
    }

    pub fn heal(&self, n: usize) {
        self.nodes[n - 1].run("nft delete table ip loss");
    }
}

/// The process that keeps a namespace. It exits when its stdin is closed.
struct Namespace(Child);

impl Namespace {
    fn create() -> Namespace {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-c", "ip link set lo up && echo && exec cat"]);
        let mut namespace = Namespace(unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("unshare"));
        // Until it prints, the process may still be in the machine's namespace.
        namespace.0.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("this test needs root");
        namespace
    }

    fn option(&self) -> String {
        format!("--net=/proc/{}/ns/net", self.0.id())
    }

    #[track_caller]
    fn run(&self, words: &str) {
        run(Command::new("nsenter").arg(self.option()).args(words.split(' ')));
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // `wait` closes stdin first.
        let _ = self.0.wait();
    }
}
