//! The program and its parts with real processes, pipes and sockets. A script takes the place of the JVM, so these
//! tests need nothing but cargo and openssl.

mod adoption;
mod backup;
mod cert;
mod cli;
mod disks;
mod expired;
mod guard;
mod history;
mod holders;
mod http;
mod logs;
mod node;
mod notify;
mod probes;
mod process;
#[path = "../support/terminal.rs"]
mod pseudo_terminal;
mod quorums;
#[path = "../support/release.rs"]
mod release;
mod run;
mod setup;
#[path = "../support/slow_node.rs"]
mod slow_node;
mod terminal;
mod trial;
