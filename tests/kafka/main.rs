//! Real ZooKeeper servers, brokers and controllers on loopback addresses.
//!
//! `cargo test` leaves this program out. `cargo xtask test` downloads Kafka and Java and runs it; the tests in
//! `cluster::long` run with `--long`.
//!
//! A module `variants` has tests that repeat the path of another test with another release of Kafka, another kind of
//! quorum or more nodes, or that meet a rare fault or setup. They run only with `--only variants`: each week, and before
//! a release.

mod budget;
#[allow(dead_code)] // each test program needs a part of it
#[path = "../support/builder.rs"]
mod builder;
mod cluster;
mod hsperf;
mod jaas;
mod keyed;
mod moves;
mod names;
mod pause;
mod quorum;
mod secured;
mod server_jvm;
mod settings;
mod stores;
mod verdicts;
mod zookeeper;
