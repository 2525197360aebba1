//! Three machines: a network namespace for each, on a bridge without a route to the outside; their host names; and what
//! their systemd reports. The bridge, the clients and all mounts are in the namespaces of this process.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{fetch, files, process};

pub const PROGRAMS: [fetch::Program; 5] = [
    ("ip", "iproute2", "iproute"),
    ("unshare", "util-linux", "util-linux"),
    ("nsenter", "util-linux", "util-linux"),
    ("mount", "mount", "util-linux"),
    ("openssl", "openssl", "openssl"),
];
/// The options of `unshare` for the process that has the machines.
pub const NAMESPACES: [&str; 4] = ["--net", "--mount", "--propagation", "private"];

pub const NAMES: [&str; 3] = ["kafkanode1", "kafkanode2", "kafkanode3"];
pub const ADDRESSES: [Ipv4Addr; 3] =
    [Ipv4Addr::new(10, 0, 3, 1), Ipv4Addr::new(10, 0, 3, 2), Ipv4Addr::new(10, 0, 3, 3)];
/// The address of the clients and of an external ensemble.
pub const BRIDGE: Ipv4Addr = Ipv4Addr::new(10, 0, 3, 254);

const HOSTS: &str = "/run/hosts";
/// While this file exists, systemd reports a power-off.
const POWERING_OFF: &str = "/run/powering-off";
const SYSTEMCTL: &str = r#"#!/bin/sh
case "$*" in
*is-system-running*) if [ -e /run/powering-off ]; then echo stopping; exit 1; fi; echo running ;;
*list-jobs*) if [ -e /run/powering-off ]; then echo '1 poweroff.target start waiting'; fi ;;
*) exit 1 ;;
esac
"#;
/// A hardware address that no machine has. Packets to it are lost without an error.
const NOWHERE: &str = "02:00:00:00:00:ff";

/// Gives this process the names of the machines, and hides the services of the real one.
pub fn isolate() -> Result<()> {
    for kind in ["net", "mnt"] {
        let of = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/{kind}"));
        ensure!(
            of(std::process::id())? != of(parent_id())?,
            "this option is only for the benchmark's own child processes"
        );
    }
    // This also hides the sockets of the real machine's systemd, journal and name service caches.
    run(&["mount", "-t", "tmpfs", "tmpfs", "/run"])?;
    replace("/etc/hosts", HOSTS, "")?;
    set_names(&NAMES)?;
    replace("/etc/nsswitch.conf", "/run/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")?;
    // No name server listens there, so a name that is not in the file fails as it does while DNS is down.
    replace("/etc/resolv.conf", "/run/resolv.conf", "nameserver 127.0.0.1\n")?;
    // kafka-node does not search PATH for it.
    for dir in ["/usr/sbin", "/usr/bin", "/sbin", "/bin"] {
        replace(&format!("{dir}/systemctl"), "/run/systemctl", SYSTEMCTL)?;
    }
    Ok(())
}

/// Creates the machines. They exist until this process and its descendants have exited.
pub fn create() -> Result<()> {
    isolate()?;
    ip("link set lo up")?;
    ip("link add br0 address 02:00:00:00:00:fe type bridge")?;
    ip(&format!("addr add {BRIDGE}/24 dev br0"))?;
    ip("link set br0 up")?;
    for (name, address) in NAMES.iter().zip(ADDRESSES) {
        ip(&format!("netns add {name}"))?;
        ip(&format!("link add {name} type veth peer name eth0 netns {name}"))?;
        ip(&format!("link set {name} master br0 up"))?;
        ip(&format!("-n {name} link set lo up"))?;
        ip(&format!("-n {name} addr add {address}/24 dev eth0"))?;
        ip(&format!("-n {name} link set eth0 up"))?;
    }
    Ok(())
}

/// Mounts a file with this text over `path`, if that exists.
fn replace(path: &str, own: &str, text: &str) -> Result<()> {
    files::write(own, text)?;
    fs::set_permissions(own, fs::Permissions::from_mode(0o755))?;
    if Path::new(path).exists() { run(&["mount", "--bind", own, path]) } else { Ok(()) }
}

/// The words that run a program on a machine, with the same pid. `ip netns exec` would hide the cgroups.
pub fn enter(n: usize) -> [String; 2] {
    ["nsenter".to_owned(), format!("--net=/run/netns/{}", NAMES[n])]
}

/// Lets only these names of machines resolve, for all machines and the clients.
pub fn set_names(names: &[&str]) -> Result<()> {
    let mut text = format!("127.0.0.1 localhost {}\n", files::read("/proc/sys/kernel/hostname")?.trim());
    let known = ADDRESSES.iter().zip(NAMES).filter(|(_, name)| names.contains(name));
    text.extend(known.map(|(address, name)| format!("{address} {name}\n")));
    files::write(HOSTS, text)
}

/// Restores or withdraws the route from one machine to another. Without it, connections fail at once.
pub fn set_route(from: usize, to: usize, exists: bool) -> Result<()> {
    ip(&format!("-n {} route {} unreachable {}", NAMES[from], if exists { "del" } else { "add" }, ADDRESSES[to]))
}

/// Lets packets pass between two machines, or drops them silently in both directions.
pub fn set_link(one: usize, other: usize, works: bool) -> Result<()> {
    [(one, other), (other, one)].into_iter().try_for_each(|(from, to)| {
        let (from, to) = (NAMES[from], ADDRESSES[to]);
        match works {
            true => ip(&format!("-n {from} neigh del {to} dev eth0")),
            false => ip(&format!("-n {from} neigh replace {to} lladdr {NOWHERE} dev eth0 nud permanent")),
        }
    })
}

/// Connects a machine to the bridge, or drops all its packets silently.
pub fn set_cable(n: usize, is_plugged: bool) -> Result<()> {
    ip(&format!("link set {} {}", NAMES[n], if is_plugged { "master br0" } else { "nomaster" }))
}

/// Sets whether systemd tells a stopping service that its machine powers off.
pub fn set_powering_off(is_so: bool) -> Result<()> {
    if is_so { files::write(POWERING_OFF, "") } else { files::remove(POWERING_OFF) }
}

/// Gives all machines the id of another boot.
pub fn change_boot_id() -> Result<()> {
    replace("/proc/sys/kernel/random/boot_id", "/run/boot_id", &files::read("/proc/sys/kernel/random/uuid")?)
}

/// The number of TCP connections that a machine has accepted so far, on all ports.
pub fn accepted(n: usize) -> Result<u64> {
    let [program, namespace] = enter(n);
    let counters = process::output(Command::new(program).args([&namespace, "cat", "/proc/net/snmp"]))?;
    let mut tcp = counters.lines().filter(|line| line.starts_with("Tcp:")).map(str::split_whitespace);
    let found =
        tcp.next().zip(tcp.next()).and_then(|(names, values)| names.zip(values).find(|it| it.0 == "PassiveOpens"));
    Ok(found.context("find PassiveOpens in /proc/net/snmp")?.1.parse()?)
}

pub fn ip(words: &str) -> Result<()> {
    process::output(Command::new("ip").args(words.split(' '))).map(|_| ())
}

fn run(words: &[&str]) -> Result<()> {
    process::output(Command::new(words[0]).args(&words[1..])).map(|_| ())
}
