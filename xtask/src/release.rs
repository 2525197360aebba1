//! `cargo xtask release-check`: what `.ci/run` leaves out because it needs the release build. It builds all packages,
//! which checks their limits. Those for x86_64 run the main scenarios of the test bed, and the program for aarch64 runs
//! under emulation.

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::package::{self, Arch, Family, emulation};
use crate::task::{Task, name};
use crate::{suite, testbed};

/// The options of `cargo xtask release-check`.
#[derive(Debug, Args)]
pub struct Options {
    /// Run only this step
    #[arg(long, value_enum)]
    only: Option<Step>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Compile for both architectures at the same time
    Build,
    /// Build the RPM; check the size of binary and package, and the version of glibc
    Rpm,
    /// The same for the .deb
    Deb,
    /// The same for the RPM for aarch64, and run its program under emulation
    RpmAarch64,
    /// The same for the .deb for aarch64
    DebAarch64,
    /// The tests that start the program, with the binary for aarch64 under emulation
    Emulated,
    /// The .deb with Kafka 2 and ZooKeeper
    Zookeeper,
    /// The RPM with Kafka 4 and cgroup v2
    Kraft,
    /// The RPM with combined nodes of Kafka 3 and a dynamic quorum, on Debian 11
    Combined,
}

/// What a step does. Each one compiles what it needs, so it can run alone.
enum Work {
    Build,
    Package(Family, Arch),
    Emulate,
    /// Install the package for x86_64 on the bed with this name, with these options of `cargo xtask testbed test`.
    Bed(&'static str, Family, &'static str),
}

impl Step {
    fn work(self) -> Work {
        match self {
            Step::Build => Work::Build,
            Step::Rpm => Work::Package(Family::Rpm, Arch::X86_64),
            Step::Deb => Work::Package(Family::Deb, Arch::X86_64),
            Step::RpmAarch64 => Work::Package(Family::Rpm, Arch::Aarch64),
            Step::DebAarch64 => Work::Package(Family::Deb, Arch::Aarch64),
            Step::Emulated => Work::Emulate,
            Step::Zookeeper => Work::Bed("relzk", Family::Deb, ZOOKEEPER),
            Step::Kraft => Work::Bed("relkr", Family::Rpm, KRAFT),
            Step::Combined => Work::Bed("relco", Family::Rpm, COMBINED),
        }
    }
}

const ZOOKEEPER: &str = "--only install,status,killed,reload,crash,power-cut-all,roll-reboot,stop-cluster,\
                         apply-broker,apply-disk,upgrade-kafka,migrate-fast,takeover,readme,readme-zookeeper,\
                         ansible,upgrade,remove";
const KRAFT: &str = "--kafka 4.4.0 --cgroup unified \
                     --only install,crash,old-kernel,roll-reboot,apply-quorum,secure,upgrade,remove";
const COMBINED: &str = "--kafka 3.9.1 --combined --dynamic --root bullseye \
                        --only install,crash,replace-disk,takeover-combined";

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let steps = Step::value_variants().iter().filter(|step| options.only.is_none_or(|only| only == **step));
    let steps = steps.map(|step| (name(step), step.work()));
    suite::run_all(task, "cargo xtask release-check", steps, |work| perform(task, work))
}

fn perform(task: &Task, work: Work) -> Result<String> {
    let build = |family, arch| {
        let options = package::Options { arch: Some(arch), binary: None, out: None, release: 1, quick: false };
        package::run(task, family, &options)
    };
    match work {
        Work::Build => package::build_both(task).map(|()| String::new()),
        Work::Package(family, arch) => {
            let package = build(family, arch)?;
            if arch == Arch::Aarch64 {
                emulation::run_packaged(task, family, &package)?;
            }
            Ok(package.display().to_string())
        }
        Work::Emulate => emulation::test(task, &package::build(task, Arch::Aarch64)?),
        Work::Bed(bed, family, options) => {
            let package = build(family, Arch::X86_64)?;
            testbed::run(task, &testbed::Options::of_test(bed, &package, options)?)?;
            Ok(package.display().to_string())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scenario_exists_and_fits_its_bed() -> Result<()> {
        for step in Step::value_variants() {
            if let Work::Bed(bed, family, options) = step.work() {
                assert!(testbed::Options::of_test(bed, "b".as_ref(), options)?.scenarios(family)? > 1, "{options}");
            }
        }
        Ok(())
    }
}
