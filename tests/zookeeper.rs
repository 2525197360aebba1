//! The ZooKeeper session with a real ZooKeeper 3.5.8: closing a broker's session, the restart token, and the data that supervisors share.
//!
//! Sessions of the test take the roles of the brokers and of the other nodes. A proxy can delay a request, so that a test can place an event exactly
//! between two steps. Each test has its own chroot; all share the server.

#[path = "zookeeper/challenge.rs"]
mod challenge;
#[path = "zookeeper/council.rs"]
mod council;
#[path = "zookeeper/ensemble.rs"]
mod ensemble;
#[path = "zookeeper/fencing.rs"]
mod fencing;
#[path = "zookeeper/isr.rs"]
mod isr;
#[path = "zookeeper/lock.rs"]
mod lock;
#[path = "zookeeper/proxy.rs"]
mod proxy;
#[path = "zookeeper/released.rs"]
mod released;
#[path = "zookeeper/repair.rs"]
mod repair;
#[path = "zookeeper/roll.rs"]
mod roll;
#[path = "support/server_jvm.rs"]
mod server_jvm;
#[path = "zookeeper/token.rs"]
mod token;
#[path = "zookeeper/watchdog.rs"]
mod watchdog;
#[path = "zookeeper/withdrawal.rs"]
mod withdrawal;
