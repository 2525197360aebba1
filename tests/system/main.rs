//! What other programs make of ours: Java, journald, systemd-analyze, rpm, dpkg, lintian, Ansible, groff, promtool,
//! Node.js, firewalld and ufw. Some of these tests need root.
//!
//! `cargo test` leaves this program out. `cargo xtask test` installs what it needs and runs it. A test fails if its
//! program is missing. The tests in a module `variants` run only with `--only variants`.

mod ansible;
#[allow(dead_code)] // each test program needs a part of it
#[path = "../support/builder.rs"]
mod builder;
mod directories;
mod download;
mod environment;
mod firewall;
mod init;
mod installation;
mod java;
mod journal;
mod journald;
mod monitoring;
mod package;
mod page;
#[path = "../support/release.rs"]
mod release;
mod root_commands;
mod root_unit;
mod setup;
mod units;
mod users;

use std::process::Command;

/// The stdout of a program that must succeed.
#[track_caller]
fn output(command: &mut Command) -> String {
    let ran = command.env("LC_ALL", "C.UTF-8").output().expect("the program, which `cargo xtask test` installs");
    let (out, err) = (String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&ran.stderr));
    assert!(ran.status.success(), "{:?}: {}\n{out}{err}", command.get_program(), ran.status);
    out.into_owned()
}
