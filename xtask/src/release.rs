//! `cargo xtask release-check`: what `.ci/run` leaves out because it needs the release build. It builds both packages,
//! which checks their limits, and runs the main scenarios of the test bed with them.

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::package::{self, Family};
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
    /// Build the RPM; check the size of binary and package, and the version of glibc
    Rpm,
    /// The same for the .deb
    Deb,
    /// The .deb with Kafka 2 and ZooKeeper
    Zookeeper,
    /// The RPM with Kafka 4 and cgroup v2
    Kraft,
    /// The RPM with combined nodes of Kafka 3 and a dynamic quorum, on Debian 11
    Combined,
}

impl Step {
    /// The package of a step, and the options of `cargo xtask testbed test` if the step installs it.
    fn parts(self) -> (Family, Option<&'static str>) {
        match self {
            Step::Rpm => (Family::Rpm, None),
            Step::Deb => (Family::Deb, None),
            Step::Zookeeper => (Family::Deb, Some(ZOOKEEPER)),
            Step::Kraft => (Family::Rpm, Some(KRAFT)),
            Step::Combined => (Family::Rpm, Some(COMBINED)),
        }
    }
}

const ZOOKEEPER: &str = "--only install,status,killed,reload,crash,power-cut-all,roll-reboot,stop-cluster,\
                         apply-broker,upgrade-kafka,migrate-fast,takeover,readme,ansible,upgrade,remove";
const KRAFT: &str = "--kafka 4.4.0 --cgroup unified \
                     --only install,crash,old-kernel,roll-reboot,apply-quorum,secure,upgrade,remove";
const COMBINED: &str = "--kafka 3.9.1 --combined --dynamic --root bullseye \
                        --only install,crash,replace-disk,takeover-combined";

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let steps = Step::value_variants().iter().filter(|step| options.only.is_none_or(|only| only == **step));
    suite::run_all(task, "cargo xtask release-check", steps.map(|step| (name(step), step.parts())), |(family, bed)| {
        // Only the first step compiles.
        let options = package::Options { arch: None, binary: None, out: None, release: 1, quick: false };
        let package = package::run(task, family, &options)?;
        if let Some(options) = bed {
            testbed::run(task, &testbed::Options::of_test("release", &package, options)?)?;
        }
        Ok(package.display().to_string())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_scenario_exists_and_fits_its_bed() -> Result<()> {
        for (family, options) in Step::value_variants().iter().map(|step| step.parts()) {
            if let Some(options) = options {
                assert!(testbed::Options::of_test("a", "b".as_ref(), options)?.scenarios(family)? > 1, "{options}");
            }
        }
        Ok(())
    }
}
