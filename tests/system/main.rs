//! What other programs make of ours: Java, journald, systemd-analyze, rpm, groff and promtool. Some of these tests need
//! root.
//!
//! `cargo test` leaves this program out. `cargo xtask test` installs what it needs and runs it. A test fails if its
//! program is missing.

#[allow(dead_code)] // each test program needs a part of it
#[path = "../support/builder.rs"]
mod builder;
mod java;
mod journald;
mod monitoring;
#[path = "../support/release.rs"]
mod release;
mod rpm;
mod setup;
mod units;
mod users;
