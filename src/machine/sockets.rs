//! Which process listens on a port: `/proc/net/tcp{,6}` lists the sockets, `/proc/*/fd` the processes that have them,
//! if the current user may see them. `start_facts` checks ports with it, and `cluster` finds the owner of a connection.
//!
//! Effects: reads `/proc`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use super::host::HostRoot;
use super::processes::{command_line, pids, services_in, strings};

/// Value of the field `st` for a listening socket (`TCP_LISTEN`, include/net/tcp_states.h).
const LISTEN: &str = "0A";
/// Value of the field `st` for an established connection (`TCP_ESTABLISHED`).
const CONNECTED: &str = "01";

/// All listening sockets on one of `ports`, each with the process that has it, if that is visible.
pub(crate) fn listeners(root: &HostRoot, ports: &[u16]) -> Vec<Listener> {
    let listener = |(address, inode): (SocketAddr, u64)| {
        let holder = holder(root, inode);
        // A process that stops may close its socket during the search.
        let is_open = holder.is_some() || listening(root, ports).contains(&(address, inode));
        let cgroup =
            holder.as_ref().and_then(|(pid, _)| fs::read_to_string(root.at(format!("/proc/{pid}/cgroup"))).ok());
        let unit = cgroup.and_then(|cgroup| services_in(&cgroup).next().map(str::to_owned));
        is_open.then(|| Listener { address: address.ip(), port: address.port(), holder, unit })
    };
    listening(root, ports).into_iter().filter_map(listener).collect()
}

/// Address and inode of each listening socket on one of `ports`.
pub(crate) fn listening(root: &HostRoot, ports: &[u16]) -> Vec<(SocketAddr, u64)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|table| fs::read(root.at(table)).ok());
    let mut sockets: Vec<_> = tables.flat_map(|bytes| sockets(&bytes, LISTEN)).collect();
    sockets.retain(|(address, _)| ports.contains(&address.port()));
    sockets.dedup();
    sockets
}

/// The addresses from which connections to one of `listeners` are established. A busy broker's table has megabytes.
pub(crate) fn clients(listeners: &[SocketAddr]) -> BTreeSet<IpAddr> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|table| fs::File::open(table).ok());
    let client = |line: String| {
        let (local, _) = sockets(line.as_bytes(), CONNECTED).pop()?;
        listeners.iter().find(|listener| serves(**listener, local))?;
        Some(hex_address(line.split_ascii_whitespace().nth(2)?.split_once(':')?.0)?.to_canonical())
    };
    tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok)).filter_map(client).collect()
}

/// Whether the connection from the local address `from` belongs to the process `pid`.
pub fn is_connection_of(pid: i32, from: SocketAddr) -> bool {
    let process = Path::new("/proc").join(pid.to_string());
    let tables = ["net/tcp", "net/tcp6"].into_iter().filter_map(|table| fs::read(process.join(table)).ok());
    let mut sockets = tables.flat_map(|bytes| sockets(&bytes, CONNECTED));
    let is_source =
        |address: &SocketAddr| address.port() == from.port() && address.ip().to_canonical() == from.ip().to_canonical();
    sockets.any(|(address, inode)| is_source(&address) && has_socket(&process, inode))
}

/// Whether this process has the IPv4 connection between these local addresses. Both ends count, because connections of
/// several processes can have the same source port.
pub fn is_own_connection(from: SocketAddr, to: SocketAddr) -> bool {
    let process = Path::new("/proc/self");
    let table = fs::read_to_string(process.join("net/tcp")).unwrap_or_default();
    let is_to = |line: &&str| {
        let remote = line.split_ascii_whitespace().nth(2).and_then(|remote| remote.split_once(':'));
        remote.is_some_and(|(host, port)| {
            hex_address(host) == Some(to.ip()) && u16::from_str_radix(port, 16) == Ok(to.port())
        })
    };
    let mut sockets = table.lines().filter(is_to).flat_map(|line| sockets(line.as_bytes(), CONNECTED));
    sockets.any(|(address, inode)| address == from && has_socket(process, inode))
}

/// Whether a user other than `user` and root listens at this local address, or has accepted a connection there.
pub(crate) fn is_served_by_stranger(address: SocketAddr, user: u32) -> bool {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|table| fs::read_to_string(table).ok());
    tables.into_iter().any(|table| has_stranger(&table, address, user))
}

/// A socket that no process has accepted yet, or that is closed, belongs to root.
fn has_stranger(table: &str, address: SocketAddr, user: u32) -> bool {
    let is_foreign = |line: &&str| {
        line.split_ascii_whitespace()
            .nth(7)
            .and_then(|uid| uid.parse().ok())
            .is_some_and(|uid| ![0, user].contains(&uid))
    };
    let mut found = table
        .lines()
        .filter(is_foreign)
        .flat_map(|line| [LISTEN, CONNECTED].map(|it| sockets(line.as_bytes(), it)))
        .flatten();
    found.any(|(at, _)| serves(at, address))
}

/// Whether a socket that is bound to `bound` gets the connections to `address`.
fn serves(bound: SocketAddr, address: SocketAddr) -> bool {
    bound.port() == address.port()
        && (bound.ip().is_unspecified() || bound.ip().to_canonical() == address.ip().to_canonical())
}

/// Local address and inode of each line of `/proc/net/tcp{,6}` in the state `wanted`.
fn sockets(bytes: &[u8], wanted: &str) -> Vec<(SocketAddr, u64)> {
    let text = String::from_utf8_lossy(bytes);
    let sockets = text.lines().filter_map(|line| {
        let mut fields = line.split_ascii_whitespace().skip(1);
        let (local, _remote, state) = (fields.next()?, fields.next()?, fields.next()?);
        let (address, port) = local.split_once(':')?;
        let inode = fields.nth(5)?.parse().ok()?;
        let address = SocketAddr::new(hex_address(address)?, u16::from_str_radix(port, 16).ok()?);
        (state == wanted).then_some((address, inode))
    });
    sockets.collect()
}

/// The kernel prints an address as 32-bit words, each in the machine's own byte order.
fn hex_address(text: &str) -> Option<IpAddr> {
    let word = |at: usize| u32::from_str_radix(text.get(at * 8..at * 8 + 8)?, 16).ok().map(u32::to_ne_bytes);
    match text.len() {
        8 => Some(Ipv4Addr::from(word(0)?).into()),
        32 => {
            let mut octets = [0u8; 16];
            for (at, part) in octets.as_chunks_mut::<4>().0.iter_mut().enumerate() {
                *part = word(at)?;
            }
            Some(Ipv6Addr::from(octets).into())
        }
        _ => None,
    }
}

/// Pid and command line of the process that has the socket. This reads all processes, but a healthy start has no socket
/// to look up.
fn holder(root: &HostRoot, inode: u64) -> Option<(i32, Vec<String>)> {
    let proc = root.at("/proc");
    let pid = pids(&proc).into_iter().find(|pid| has_socket(&proc.join(pid.to_string()), inode))?;
    Some((pid, strings(&command_line(&proc.join(pid.to_string())).unwrap_or_default())))
}

/// Whether the process has the socket open. The result is also `false` if another user runs the process, or if the
/// process has exited.
fn has_socket(process: &Path, inode: u64) -> bool {
    let descriptors = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    let socket = PathBuf::from(format!("socket:[{inode}]"));
    descriptors.into_iter().any(|descriptor| fs::read_link(descriptor.path()).is_ok_and(|link| link == socket))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// `0.0.0.0` or `::` for a wildcard.
    pub address: IpAddr,
    pub port: u16,
    /// Pid and command line of the process that has the socket, if the current user can see it.
    pub holder: Option<(i32, Vec<String>)>,
    /// The systemd service of that process.
    pub unit: Option<String>,
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use nix::sys::stat::Mode;
    use nix::unistd::mkfifo;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn listening_sockets_are_read_and_connected_ones_are_not() {
        let table = b"  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n   \
            0: 0402000A:0885 00000000:0000 0A 00000000:00000000 00:00000000 00000000  1000        0 4711 1 0 100 0 0 10 0\n   \
            1: 0402000A:0885 0502000A:A000 01 00000000:00000000 00:00000000 00000000  1000        0 4712 1 0 20 4 30 10 -1\n";
        assert_eq!(sockets(table, LISTEN), [("10.0.2.4:2181".parse().expect("an address"), 4711)]);
        let table = b"   0: 00000000000000000000000001000000:2384 00000000000000000000000000000000:0000 0A 0:0 00:0 0 0 0 99 1\n";
        assert_eq!(sockets(table, LISTEN), [("[::1]:9092".parse().expect("an address"), 99)]);
    }

    #[test]
    fn a_socket_of_another_user_is_found_whether_it_listens_or_has_accepted() {
        let has = |local: &str, state: &str, uid: u32| {
            let table = format!("0: {local} 00000000:0000 {state} 0:0 00:0 0 {uid} 0 99 1\n");
            has_stranger(&table, "127.0.0.1:9646".parse().expect("an address"), 995)
        };
        for local in ["0100007F:25AE", "00000000:25AE", "0000000000000000FFFF00000100007F:25AE"] {
            assert!(has(local, LISTEN, 1000) && has(local, CONNECTED, 1000), "{local}");
            assert!(!has(local, LISTEN, 995) && !has(local, CONNECTED, 0), "{local}");
        }
        assert!(!has("0200007F:25AE", LISTEN, 1000) && !has("0100007F:25AF", LISTEN, 1000));
    }

    #[test]
    fn a_socket_without_a_holder_counts_only_if_it_is_still_open() {
        const LINE: &str = "0: 00000000:2384 00000000:0000 0A 0:0 00:0 0 0 0 99 1\n";
        let directory = tempfile::tempdir().expect("a directory");
        let root = HostRoot { root: directory.path().to_owned(), environment: Default::default() };
        let table = root.at("/proc/net/tcp");
        fs::create_dir_all(root.at("/proc/net")).expect("a directory");
        mkfifo(&table, Mode::S_IRWXU).expect("a pipe");
        std::thread::scope(|scope| {
            // Only the first reader sees the socket.
            scope.spawn(|| {
                let mut pipe = fs::File::create(&table).expect("a reader");
                fs::remove_file(&table).and_then(|()| pipe.write_all(LINE.as_bytes())).expect("written");
            });
            assert_eq!(listeners(&root, &[9092]), []);
        });
        fs::write(&table, LINE).expect("written");
        let stranger = Listener { address: Ipv4Addr::UNSPECIFIED.into(), port: 9092, holder: None, unit: None };
        assert_eq!(listeners(&root, &[9092]), [stranger]);
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..120), address in "\\PC{8}|\\PC{32}") {
            sockets(&bytes, LISTEN);
            sockets(format!("0: {address}:0 x 0A 0 0 0 0 0 1").as_bytes(), LISTEN);
            hex_address(&address);
        }
    }
}
