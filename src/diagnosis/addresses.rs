//! Finds the JVMs that listen at an address which this machine no longer has. A JVM resolves its own name only at its start.
//!
//! Effects: reads the kernel's table of sockets; binds a socket for a moment.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};

use crate::checks::{Finding, Weight, binds};
use crate::config::Config;
use crate::machine::host::HostRoot;
use crate::machine::sockets::listening;

/// `config` is that of the JVMs that run.
pub(crate) fn gone(config: &Config) -> Option<Finding> {
    let binds = config.this_node().roles.iter().flat_map(|role| binds(config, role));
    let ports = Vec::from_iter(binds.map(|(_, at)| at.port));
    let sockets = listening(&HostRoot::machine(), &ports);
    let (at, _) = sockets.into_iter().find(|(at, _)| is_gone(at.ip().to_canonical()))?;
    let address = at.ip().to_canonical();
    let port = at.port();
    let text = format!("this node listens on port {port} of {address}, but the machine no longer has that address");
    let remedy = "give the address back; or, when the node's name has the new one: systemctl restart kafka-node";
    Some(Finding::new(Weight::Warn, "address-gone", text, remedy))
}

fn is_gone(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
