//! `cargo xtask twins`: compares each simulated schedule with its twin, in which the automatic actions only report.
//! `tests/sim/nodes/twins` does the work.

use anyhow::Result;

use crate::process;
use crate::suite::optimised_simulation;
use crate::task::{self, Task};

const TEST: &str = "nodes::twins::no_family_loses_against_its_twin";

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Take fresh seeds for about this long, in place of those of the test
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: Option<u64>,
    /// Run only this family of schedules
    #[arg(long)]
    family: Option<String>,
    /// Replay this seed of the family, and print the events of the schedule and of each twin
    #[arg(long, requires = "family", conflicts_with = "minutes")]
    seed: Option<u64>,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    task.print("twins: building the simulation and running it");
    let mut command = optimised_simulation(task);
    command.args(["--nocapture", "--exact", TEST]);
    for name in ["FAMILY", "FIRST", "TRACE"] {
        command.env_remove(format!("KAFKA_NODE_SIM_{name}"));
    }
    for (name, value) in options.variables(task::now()) {
        command.env(format!("KAFKA_NODE_SIM_{name}"), value);
    }
    process::run(&mut command)
}

impl Options {
    /// What the test reads. `fresh` is a seed that no earlier run has had.
    fn variables(&self, fresh: u64) -> Vec<(&'static str, String)> {
        let mut variables = vec![("TWINS", (60 * self.minutes.unwrap_or(0)).to_string())];
        variables.extend(self.family.clone().map(|family| ("FAMILY", family)));
        if let Some(seed) = self.seed {
            variables.extend([("FIRST", seed.to_string()), ("TRACE", seed.to_string())]);
        } else if self.minutes.is_some() {
            variables.push(("FIRST", fresh.to_string()));
        }
        variables
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(minutes: Option<u64>, family: Option<&str>, seed: Option<u64>) -> String {
        let options = Options { minutes, family: family.map(str::to_owned), seed };
        Vec::from_iter(options.variables(777).iter().map(|(name, value)| format!("{name}={value}"))).join(" ")
    }

    #[test]
    fn only_a_given_time_takes_fresh_seeds_and_only_a_replay_prints_events() {
        assert_eq!(variables(None, None, None), "TWINS=0");
        assert_eq!(variables(Some(2), None, None), "TWINS=120 FIRST=777");
        assert_eq!(variables(None, Some("patch-day"), Some(5)), "TWINS=0 FAMILY=patch-day FIRST=5 TRACE=5");
    }
}
