//! The parts of the release check. The scenarios of each bed are divided automatically, so a new scenario needs no edit
//! here if it fits the bed with ZooKeeper.

use std::fmt;

use anyhow::{Result, ensure};

use crate::package::{Arch, Family};
use crate::testbed::{self, Kafka, NODES, Scenario, Settings, Suite};

/// The time limits of a part's scenarios add up to at most this many seconds, which is the limit of the longest one.
const PART_LIMIT: u64 = 3600;

/// The faults of machines that run again on the cluster that `init` makes.
const DEFAULT: [&str; 5] = ["machine-off", "power-cut-all", "reboots-at-once", "restore", "apply-power-cut"];
/// The scenarios that run with separate controllers, and with combined nodes of Kafka 3. Some run on no other bed.
const KRAFT: [&str; 8] =
    ["install", "crash", "old-kernel", "roll-reboot", "apply-quorum", "secure", "upgrade", "remove"];
const COMBINED: [&str; 4] = ["install", "crash", "replace-disk", "takeover-combined"];

/// Work that passes or fails as a whole, and needs no other part to run before it.
#[derive(Debug)]
pub struct Part {
    pub name: String,
    pub work: Work,
}

#[derive(Debug)]
pub enum Work {
    Build,
    Package(Family, Arch),
    Centos7,
    Emulate,
    Variants,
    Schedules,
    /// Scenarios on a fresh bed, with the package for x86_64.
    Bed {
        /// The name of the bed. No other part has it, so parts can run at the same time.
        bed: String,
        family: Family,
        settings: Settings,
        scenarios: Vec<Scenario>,
    },
}

impl Work {
    pub fn scenarios(&self) -> &[Scenario] {
        if let Work::Bed { scenarios, .. } = self { scenarios } else { &[] }
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Work::Build => write!(f, "compile for both architectures"),
            Work::Package(Family::Rpm, arch) => write!(f, "build the RPM for {arch}"),
            Work::Package(Family::Deb, arch) => write!(f, "build the .deb for {arch}"),
            Work::Centos7 => write!(f, "run the RPM's program on the glibc of CentOS 7, with Java 11 and Kafka 2.6"),
            Work::Emulate => write!(f, "test the binary for aarch64 under emulation"),
            Work::Variants => write!(f, "the variants of the tests on real clusters and of the Ansible role"),
            Work::Schedules => write!(f, "the simulations with all schedules"),
            Work::Bed { settings, scenarios, .. } => {
                let names: Vec<&str> = scenarios.iter().map(|(name, ..)| *name).collect();
                write!(f, "{} ({settings})", names.join(", "))
            }
        }
    }
}

/// All parts, in the order in which they run.
pub fn all() -> Result<Vec<Part>> {
    let without_bed = [
        ("build", Work::Build),
        ("rpm", Work::Package(Family::Rpm, Arch::X86_64)),
        ("deb", Work::Package(Family::Deb, Arch::X86_64)),
        ("rpm-aarch64", Work::Package(Family::Rpm, Arch::Aarch64)),
        ("deb-aarch64", Work::Package(Family::Deb, Arch::Aarch64)),
        ("centos-7", Work::Centos7),
        ("emulated", Work::Emulate),
        ("variants", Work::Variants),
        ("schedules", Work::Schedules),
    ];
    let default = Settings::of(Kafka::Four, NODES);
    let zookeeper = Settings::of(Kafka::Two, NODES);
    let kraft = Settings { combined: false, dynamic: false, ..default };
    let combined = Settings { root: Suite::Bullseye, ..Settings::of(Kafka::Three, NODES) };
    // One of the variants secures Kafka 2.6.
    let fitting = testbed::chosen(&[], Some(Family::Deb), &zookeeper)?;
    let with_zookeeper: Vec<&str> = fitting.iter().map(|(name, ..)| *name).filter(|name| *name != "secure").collect();
    let mut parts = Vec::from(without_bed.map(|(name, work)| Part { name: name.to_owned(), work }));
    parts.extend(on_bed("default", Family::Deb, default, &DEFAULT)?);
    parts.extend(on_bed("zookeeper", Family::Deb, zookeeper, &with_zookeeper)?);
    parts.extend(on_bed("kraft", Family::Rpm, kraft, &KRAFT)?);
    parts.extend(on_bed("combined", Family::Rpm, combined, &COMBINED)?);
    parts.extend(on_bed("vm", Family::Deb, Settings { vm: true, ..default }, &[])?);
    Ok(parts)
}

/// Fails if one of the names is not that of a part.
pub fn check_names(parts: &[Part], names: &[String]) -> Result<()> {
    let known: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
    for name in names {
        ensure!(known.contains(&name.as_str()), "there is no part {name}; choose one of: {}", known.join(", "));
    }
    Ok(())
}

/// The parts `KIND-1`, `KIND-2`, .. with the named scenarios, or with all that fit if none is named.
fn on_bed(kind: &str, family: Family, settings: Settings, names: &[&str]) -> Result<Vec<Part>> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut groups: Vec<Vec<Scenario>> = Vec::new();
    for scenario in testbed::chosen(&names, Some(family), &settings)? {
        match groups.last_mut() {
            Some(group) if time_limit(group) + time_limit(&[scenario]) <= PART_LIMIT => group.push(scenario),
            _ => groups.push(vec![scenario]),
        }
    }
    let part = |(scenarios, number)| {
        // The name of a bed has at most six characters.
        let bed = format!("rel{kind:.1}{number}");
        Part { name: format!("{kind}-{number}"), work: Work::Bed { bed, family, settings, scenarios } }
    };
    Ok(groups.into_iter().zip(1..).map(part).collect())
}

fn time_limit(scenarios: &[Scenario]) -> u64 {
    scenarios.iter().map(|(_, limit, _)| limit).sum()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_scenario_of_the_test_bed_is_left_out() -> Result<()> {
        let run: BTreeSet<&str> =
            all()?.iter().flat_map(|part| part.work.scenarios()).map(|(name, ..)| *name).collect();
        let missing: Vec<&str> = testbed::scenario_names().filter(|name| !run.contains(name)).collect();
        assert!(missing.is_empty(), "add {missing:?} to a bed in {}", file!());
        Ok(())
    }

    #[test]
    fn no_part_may_take_longer_than_the_limit() -> Result<()> {
        for part in all()? {
            assert!(time_limit(part.work.scenarios()) <= PART_LIMIT, "{}: {}", part.name, part.work);
        }
        Ok(())
    }

    #[test]
    fn no_two_parts_share_a_bed() -> Result<()> {
        let mut beds = BTreeSet::new();
        for part in all()? {
            if let Work::Bed { bed, .. } = part.work {
                assert!(beds.insert(bed), "{}", part.name);
            }
        }
        Ok(())
    }

    #[test]
    fn names_are_unique_and_unknown_ones_are_refused() -> Result<()> {
        let parts = all()?;
        assert_eq!(parts.iter().map(|part| &part.name).collect::<BTreeSet<_>>().len(), parts.len());
        check_names(&parts, &["variants".into(), "kraft-1".into()])?;
        let refusal = check_names(&parts, &["kraft".into()]).unwrap_err().to_string();
        assert!(refusal.starts_with("there is no part kraft; choose one of: build, rpm"), "{refusal}");
        Ok(())
    }
}
