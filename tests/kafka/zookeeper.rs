//! The ZooKeeper session with a real ZooKeeper 3.5.8: closing a broker's session, the restart token, and the data that
//! supervisors share.
//!
//! Sessions of the test take the roles of the brokers and of the other nodes. A proxy can delay a request, so that a
//! test can place an event exactly between two steps. Each test has its own chroot; all share the server.

mod challenge;
mod council;
mod ensemble;
mod fencing;
mod formats;
mod isr;
mod lock;
mod obstacles;
mod proxy;
mod removed_directory;
mod repair;
mod roll;
mod signatures;
mod takeover;
mod token;
mod unlisted;
mod watchdog;
mod withdrawal;
