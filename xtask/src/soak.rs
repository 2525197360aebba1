//! `cargo xtask soak`: one real cluster under load meets faults and procedures in a seeded order.
//! `tests/kafka/cluster/long/soak.rs` does the work.

use anyhow::{Result, ensure};
use clap::ValueEnum;
use nix::unistd::Uid;

use crate::process;
use crate::suite::real_tests_alone;
use crate::task::{self, Task, name};

const TEST: &str = "cluster::long::soak::variants::a_cluster_keeps_its_promises_through_seeded_faults";

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Begin rounds for this long [default: one pass, which has each fault and procedure once]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    minutes: Option<u64>,
    /// Repeat the events of an earlier soak [default: a fresh seed]
    #[arg(long)]
    seed: Option<u64>,
    #[arg(long, value_enum, default_value = "default")]
    cluster: Cluster,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Cluster {
    /// Three combined nodes with Kafka 4 and a dynamic quorum, as `init` makes them
    Default,
    /// Kafka 2.6 with ZooKeeper, on Java 11
    Zookeeper,
    /// The default one with [security] enabled
    Secured,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    ensure!(Uid::effective().is_root(), "the soak needs root, for its namespaces and loop devices");
    process::adopt_orphans()?;
    let mut command = real_tests_alone(task)?;
    command.args(["--nocapture", "--exact", TEST]).env_remove("KAFKA_NODE_SOAK_MINUTES");
    for (name, value) in options.variables(task::now()) {
        command.env(format!("KAFKA_NODE_SOAK_{name}"), value);
    }
    let done = process::run(&mut command);
    done.and(process::stop_leftovers(&[]))
}

impl Options {
    /// What the test reads. `fresh` is a seed that no earlier run has had.
    fn variables(&self, fresh: u64) -> Vec<(&'static str, String)> {
        let mut variables = vec![("CLUSTER", name(&self.cluster)), ("SEED", self.seed.unwrap_or(fresh).to_string())];
        variables.extend(self.minutes.map(|minutes| ("MINUTES", minutes.to_string())));
        variables
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_is_fresh_unless_one_is_given() {
        let text = |options: Options| format!("{:?}", options.variables(777));
        let plain = Options { minutes: None, seed: None, cluster: Cluster::Default };
        assert_eq!(text(plain), r#"[("CLUSTER", "default"), ("SEED", "777")]"#);
        let replay = Options { minutes: Some(20), seed: Some(5), cluster: Cluster::Zookeeper };
        assert_eq!(text(replay), r#"[("CLUSTER", "zookeeper"), ("SEED", "5"), ("MINUTES", "20")]"#);
    }
}
