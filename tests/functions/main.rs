//! Functions of the library against files, snapshots and random inputs, and the manual against the code. These tests
//! need nothing but cargo.

mod apply;
#[allow(dead_code)] // each test program needs a part of it
#[path = "../support/builder.rs"]
mod builder;
mod check;
mod codes;
mod config;
mod flow;
mod framed_stream;
mod framing;
mod handover;
mod hsperf;
mod import;
mod links;
mod moves;
mod pages;
mod placement;
mod plan;
mod recorded;
mod safety;
mod shared_topic;
mod signatures;
mod states;
mod tidy;
mod units;
mod upgrade;
mod upgrade_settings;
mod wording;
