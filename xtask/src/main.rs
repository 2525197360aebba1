//! The command line of `cargo xtask`, the project's own commands. No code of xtask is part of the kafka-node binary.

mod bench;
mod cargo;
mod cluster;
mod conda;
mod demo;
mod fetch;
mod files;
mod load;
mod package;
mod policy;
mod process;
mod readme;
mod release;
mod soak;
mod suite;
mod task;
mod testbed;
mod twins;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use package::Family;
use task::{Installs, Task};

#[derive(Debug, Parser)]
#[command(name = "cargo xtask", about = "Demonstrate, test and measure kafka-node")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start three nodes on this machine, check that they work, stop them cleanly
    Demo(demo::Options),
    /// Run format, lints, tests, packaging and some real clusters; with --long, the other clusters
    Test(suite::Options),
    /// Print figures: startup time compared with the stock command lines, load, faults, the cost at rest
    Bench {
        #[command(subcommand)]
        figure: bench::Figure,
    },
    /// Compare simulated schedules with their twins, in which the automatic actions only report
    Twins(twins::Options),
    /// Run a real cluster under load through faults and procedures in a seeded order, and check its promises (needs root)
    Soak(soak::Options),
    /// Build the package for CentOS 7, EL8 and EL9, and print what it requires; signs with the key in
    /// KAFKA_NODE_SIGNING_KEY
    Rpm(PackageArgs),
    /// Build the package for Debian 11, Ubuntu 20.04 and later, and print what it requires; signs the checksums with
    /// the key in KAFKA_NODE_SIGNING_KEY
    Deb(PackageArgs),
    /// Sign the packages that rpm and deb have built, with the key in KAFKA_NODE_SIGNING_KEY
    Sign {
        /// Their --out
        dir: std::path::PathBuf,
    },
    /// Check the licences and sources of the libraries, and GitHub's workflows
    Policy,
    /// Look for known vulnerabilities in the libraries (needs the internet)
    Advisories,
    /// Before a release: build and check the packages, and run every scenario of the test bed; continues where it
    /// stopped (takes hours, needs root)
    ReleaseCheck(release::Options),
    /// Renew the output and the picture in README.md, from three nodes on this machine (needs Chromium)
    Readme,
    /// Run three nodes with systemd in containers on this machine: boot, install, power off, partition, test (needs
    /// root)
    Testbed(testbed::Options),
}

#[derive(Debug, clap::Args)]
struct PackageArgs {
    #[command(flatten)]
    options: package::Options,
    /// Install what is missing: programs with apt-get, dnf or yum (needs root), and Rust's library with rustup
    #[arg(long)]
    install_tools: bool,
}

impl Command {
    /// Operators build the packages, on machines that are not set aside for tests.
    fn installs(&self) -> Installs {
        match self {
            Command::Rpm(args) | Command::Deb(args) if !args.install_tools => Installs::Nothing,
            Command::Sign { .. } => Installs::Nothing,
            _ => Installs::WhatIsMissing,
        }
    }
}

fn main() -> ExitCode {
    match run(&Cli::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            // Returning the error from `main` would also print a backtrace.
            eprintln!("xtask: {failure:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: &Command) -> Result<()> {
    let task = &Task::begin(command.installs())?;
    match command {
        Command::Demo(options) => demo::run(task, options),
        Command::Test(options) => suite::run(task, options),
        Command::Twins(options) => twins::run(task, options),
        Command::Soak(options) => soak::run(task, options),
        Command::Rpm(args) => package::command(task, Family::Rpm, &args.options),
        Command::Deb(args) => package::command(task, Family::Deb, &args.options),
        Command::Sign { dir } => package::sign_command(task, dir),
        Command::Policy => policy::check(task),
        Command::Advisories => policy::advisories(task),
        Command::ReleaseCheck(options) => release::run(task, options),
        Command::Readme => readme::run(task),
        Command::Bench { figure } => bench::run(task, figure),
        Command::Testbed(options) => testbed::run(task, options),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_is_built_without_installing_unless_asked_but_the_tests_install() {
        let installs = |words: &str| Cli::parse_from(format!("xtask {words}").split(' ')).command.installs();
        for words in ["rpm", "deb", "rpm --arch aarch64", "deb --binary a"] {
            assert_eq!(installs(words), Installs::Nothing, "{words}");
        }
        for words in ["rpm --install-tools", "deb --install-tools", "test --all", "release-check"] {
            assert_eq!(installs(words), Installs::WhatIsMissing, "{words}");
        }
    }
}
