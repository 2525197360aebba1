//! Functions of the library against files, snapshots and random inputs, and the manual against the code. These tests
//! need nothing but cargo.

#[allow(dead_code)] // each test program needs a part of it
#[path = "../support/builder.rs"]
mod builder;
mod check;
mod codes;
#[path = "../support/codes_in_source.rs"]
mod codes_in_source;
mod config;
mod flow;
mod framed_stream;
mod framing;
mod hsperf;
mod import;
mod links;
mod listed_commands;
mod pages;
mod plan;
mod recorded;
mod signatures;
#[path = "../support/subcommands.rs"]
mod subcommands;
mod tidy;
mod units;
mod wording;
mod writes;
