//! `cargo xtask test`: the one test command. `.ci/run` calls it twice, the second time with `--long`. It runs all steps
//! even if one fails, so that a formatting error does not hide a failing test, and prints the time of each step and a
//! summary. It downloads what a step needs; if that is impossible, the step fails and names what is missing.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, ValueEnum};

use crate::cargo::{self, cargo};
use crate::fetch::{self, ANSIBLE, ANSIBLE_LINT, DPKG_DEB, GROFF, JOURNALCTL, LINTIAN, RPMBUILD};
use crate::task::{KAFKA_3, KAFKA_4, Task, check_interrupt, name, seconds};
use crate::{process, testbed};

/// The test programs that the step `test` runs. `kafka` and `sim` have steps of their own.
const QUICK: [&str; 3] = ["functions", "processes", "system"];
/// The modules of the program `kafka` with whole clusters.
const CLUSTERS: &str = "cluster::";
const LONG: &str = "cluster::long::";

/// A release between the oldest and the newest one with ZooKeeper, from which one upgrade starts.
const KAFKA_3_7: &str = "3.7.2";
/// The oldest line of releases that is supported with KRaft.
const KAFKA_3_6: &str = "3.6.2";

/// The options of `cargo xtask test`.
#[derive(Debug, Args)]
pub struct Options {
    /// Run only this step
    #[arg(long, value_enum)]
    only: Option<Step>,
    /// Run the real clusters that are left out otherwise: faults, upgrades, the migration, secured clusters
    #[arg(long, conflicts_with = "only")]
    long: bool,
}

/// The steps of the test command, in the order in which they run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Download Kafka, ZooKeeper, Java 11, Java 17 and promtool into the cache; install the other programs that tests
    /// run
    Fetch,
    /// cargo fmt --check
    Fmt,
    /// cargo clippy; warnings are errors
    Clippy,
    /// All tests that need no Kafka, except the simulations
    Test,
    /// One real cluster with ZooKeeper, and one with KRaft
    Cluster,
    /// kafka-node's clients with real ZooKeeper servers, brokers and controllers
    Kafka,
    /// The simulations in an optimised build
    Sim,
    /// The other real clusters (runs only if named, or with --long)
    Long,
    /// Build the release binary and check its size (runs only if named: it takes minutes, and `cargo xtask rpm` builds
    /// it too)
    Size,
    /// One node under systemd in a container: start, kill -9, stop (needs root; runs only if named)
    Bed,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    process::adopt_orphans()?;
    let only = options.only.or(options.long.then_some(Step::Long));
    let steps = Step::value_variants().iter().copied();
    let steps =
        steps.filter(|step| only.map_or(![Step::Long, Step::Size, Step::Bed].contains(step), |only| *step == only));
    run_all(task, "cargo xtask test", steps.map(|step| (name(&step), step)), |step| {
        let done = perform(task, step, only.is_none());
        // A step that leaves processes running fails, even if it reported success.
        let swept = process::stop_leftovers();
        done.and_then(|note| swept.map(|()| note))
    })
}

/// Runs all steps in order, even if one fails. Prints the time of each step and a summary. `command` is the command
/// line that the summary suggests for repeating a failed step.
pub fn run_all<T>(
    task: &Task,
    command: &str,
    steps: impl Iterator<Item = (String, T)>,
    mut perform: impl FnMut(T) -> Result<String>,
) -> Result<()> {
    let mut lines = Vec::new();
    let mut failed = Vec::new();
    for (name, step) in steps {
        let begun = Instant::now();
        task.print(format!("== {name} =="));
        let done = perform(step);
        let time = seconds(begun.elapsed());
        check_interrupt()?;
        match done {
            Ok(note) => lines.push(format!("{name:<14} ok      {time:>8}  {note}").trim_end().to_owned()),
            Err(failure) => {
                task.print(format!("{name} failed: {failure:#}"));
                lines.push(format!("{name:<14} FAILED  {time:>8}  repeat with: {command} --only {name}"));
                failed.push(name);
            }
        }
    }
    task.print("== summary ==");
    println!("{}", lines.join("\n"));
    ensure!(failed.is_empty(), "these failed: {}", failed.join(", "));
    Ok(())
}

/// `all`: the other steps follow.
fn perform(task: &Task, step: Step, all: bool) -> Result<String> {
    match step {
        Step::Fetch => {
            fetch_all(task)?;
            return Ok(format!("in {}", task.cache.display()));
        }
        Step::Fmt => {
            add_component("fmt", "rustfmt");
            process::run(&mut cargo(task, &["fmt", "--all", "--check"]))?;
        }
        Step::Clippy => {
            add_component("clippy", "clippy");
            // `--all-targets` leaves out the programs that `cargo test` does not run.
            for targets in [&["--all-targets"][..], &["--test", "*"]] {
                process::run(cargo(task, &["clippy", "--workspace"]).args(targets).args(["--", "-D", "warnings"]))?;
            }
        }
        Step::Test => {
            let programs = fetch_all(task)?;
            // `cargo test` does not build the examples when tests are named, but the tests run the examples as child
            // processes. Built together, the targets keep all cores busy.
            process::run(&mut cargo(task, &["test", "--workspace", "--no-run"]))?;
            let mut command = cargo(task, &["test", "--workspace", "--no-fail-fast", "--lib", "--bin", "xtask"]);
            return counted(command.args(QUICK.iter().flat_map(|test| ["--test", test])).envs(programs), None);
        }
        Step::Cluster => return counted(&mut on_kafka(task, &[CLUSTERS, "--skip", LONG])?, None),
        // These tests mostly wait. Meanwhile the simulations of the next step are built.
        Step::Kafka => {
            let mut build = simulations(task);
            return counted(&mut on_kafka(task, &["--skip", CLUSTERS])?, all.then_some(build.arg("--no-run")));
        }
        Step::Sim => return counted(&mut simulations(task), None),
        Step::Long => return counted(&mut on_kafka(task, &[LONG])?, None),
        Step::Size => return cargo::size(&cargo::kafka_node(task, "release")?),
        Step::Bed => testbed::short(task)?,
    }
    Ok(String::new())
}

/// The command that runs these tests of the program `kafka`.
fn on_kafka(task: &Task, filter: &[&str]) -> Result<Command> {
    let mut command = cargo(task, &["test", "--workspace", "--test", "kafka", "--"]);
    command.args(filter).envs(fetch_all(task)?);
    Ok(command)
}

/// Downloads what the tests on real JVMs need, and returns the environment variables that tell them the paths.
fn fetch_all(task: &Task) -> Result<[(&'static str, PathBuf); 8]> {
    let kafka_home = fetch::fetch(task)?.kafka_home;
    let programs = [RPMBUILD, DPKG_DEB, LINTIAN, ANSIBLE, ANSIBLE_LINT, GROFF, JOURNALCTL];
    fetch::programs(task, &programs, "the tests need them")?;
    Ok([
        ("KAFKA_NODE_TEST_KAFKA_HOME", kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_HOME", fetch::release(task, KAFKA_3)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_6_HOME", fetch::release(task, KAFKA_3_6)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_7_HOME", fetch::release(task, KAFKA_3_7)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_4_HOME", fetch::release(task, KAFKA_4)?.kafka_home),
        ("KAFKA_NODE_TEST_JAVA_11", fetch::java(task, 11)?),
        ("KAFKA_NODE_TEST_JAVA_17", fetch::java(task, 17)?),
        ("KAFKA_NODE_TEST_PROMTOOL", fetch::prometheus(task, "promtool")?),
    ])
}

/// Installs a rustup component that a cargo subcommand needs. If that fails, cargo's own error names what is missing.
fn add_component(subcommand: &str, component: &str) {
    if process::output(Command::new("cargo").args([subcommand, "--version"])).is_err() {
        let _ = process::output(Command::new("rustup").args(["component", "add", component]));
    }
}

/// The command that builds and runs the simulations, at the lowest priority. Only what they call is optimised: the
/// libraries are those of the other tests, and the feature `program` is off. Without debug assertions the simulations
/// run their full number of schedules.
fn simulations(task: &Task) -> Command {
    let cargo = cargo(task, &["test", "--workspace", "--no-default-features", "--test", "sim"]);
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(cargo.get_program()).args(cargo.get_args());
    command.current_dir(&task.root);
    for (removed, _) in cargo.get_envs() {
        command.env_remove(removed);
    }
    for setting in ["opt-level=1", "debug=false", "debug-assertions=false", "incremental=false"] {
        command.args(["--config", &format!("profile.dev.package.kafka-node.{setting}")]);
    }
    command
}

/// Runs `cargo test`, passes its output through line by line, and adds up its "test result:" lines. Also runs `next`, a
/// build for the next step, which reports its errors.
fn counted(command: &mut Command, next: Option<&mut Command>) -> Result<String> {
    let mut child = process::spawn(command.stdout(Stdio::piped()))?;
    let stdout = child.stdout.take().context("cargo has no stdout")?;
    let (has_output, first_output) = mpsc::channel();
    let reader = std::thread::spawn(move || {
        let mut counts = [0; 3];
        for line in BufReader::new(stdout).split(b'\n').map_while(Result::ok) {
            let _ = has_output.send(());
            let mut out = std::io::stdout().lock();
            let _ = out.write_all(&line).and_then(|()| out.write_all(b"\n"));
            count(&String::from_utf8_lossy(&line), &mut counts);
        }
        counts
    });
    // cargo locks the directory `target` until the first test runs.
    let next = next.filter(|_| first_output.recv().is_ok()).map(process::spawn).transpose()?;
    let status = process::wait(&mut child);
    next.map(|mut next| process::wait(&mut next)).transpose()?;
    // The shells of shared JVMs begin to clean up only when the test program has ended.
    process::wait_for_descendants();
    // A leftover grandchild that holds the pipe open would block the reader forever, so stop it first.
    let swept = process::stop_leftovers();
    let [passed, failed, ignored] =
        reader.join().map_err(|_| anyhow!("the thread that reads cargo's output panicked"))?;
    let (status, words) = (status?, format!("{passed} passed, {failed} failed, {ignored} ignored"));
    ensure!(status.success(), "{command:?} exited ({status}): {words}");
    ensure!(passed > 0, "{command:?} ran no tests");
    swept.map(|()| words)
}

/// Adds the numbers of a "test result:" line. Other lines are ignored.
fn count(line: &str, counts: &mut [u64; 3]) {
    let Some(results) = line.trim_start().strip_prefix("test result:") else { return };
    let words: Vec<&str> = results.split_whitespace().collect();
    for (count, what) in counts.iter_mut().zip(["passed;", "failed;", "ignored;"]) {
        let found = words.windows(2).find(|pair| pair[1] == what).and_then(|pair| pair[0].parse::<u64>().ok());
        *count += found.unwrap_or(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_counted_from_cargos_own_lines() {
        let mut counts = [0; 3];
        for line in [
            "running 3 tests",
            "test result: ok. 12 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.10s",
            "test result: FAILED. 3 passed; 2 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.10s",
            "test result: nonsense",
        ] {
            count(line, &mut counts);
        }
        assert_eq!(counts, [15, 2, 1]);
    }

    #[test]
    fn every_test_program_has_a_step() -> Result<()> {
        let entries = crate::files::entries(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests"))?;
        let is_program =
            |path: &&PathBuf| path.extension().is_some_and(|it| it == "rs") || path.join("main.rs").is_file();
        let mut found: Vec<_> =
            entries.iter().filter(is_program).filter_map(|path| path.file_stem()?.to_str()).collect();
        let mut known = [&QUICK[..], &["kafka", "sim"]].concat();
        found.sort_unstable();
        known.sort_unstable();
        assert_eq!(found, known);
        Ok(())
    }
}
