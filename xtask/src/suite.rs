//! `cargo xtask test`: the one test command, which `.ci/run` calls. It runs all steps even if one fails, so that a formatting error does not hide a
//! failing test, and prints the time of each step and a summary. It downloads what a step needs; if that is impossible, the step fails and names what
//! is missing.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, anyhow, ensure};
use clap::ValueEnum;

use crate::cargo::{self, cargo};
use crate::fetch;
use crate::files;
use crate::process;
use crate::task::{KAFKA_3, KAFKA_4, Task, check_interrupt, name, seconds};
use crate::testbed;

/// The simulations in `tests/`. They run in an optimised build, so the step `test` leaves them out.
const SIMULATIONS: [&str; 2] = ["sim", "upgrade"];
/// The number of simulated schedules: of faults, and of maintenance with its safety check, lock and rolling restarts.
const SCHEDULES: &str = "10000";
const MAINTENANCE: &str = "2000";

/// The steps of the test command, in the order in which they run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Step {
    /// Download Kafka, ZooKeeper, Java 11, Java 17 and promtool into the cache; install rpmbuild and journald
    Fetch,
    /// cargo fmt --check
    Fmt,
    /// cargo clippy; warnings are errors
    Clippy,
    /// cargo test: all tests except the simulations, including those on real JVMs
    Test,
    /// The simulations in an optimised build: 10,000 schedules of faults, 2,000 of maintenance
    Sim,
    /// Build the release binary and check its size (runs only if named: it takes minutes, and `cargo xtask rpm` builds it too)
    Size,
    /// One node under systemd in a container: start, kill -9, stop (needs root; runs only if named)
    Bed,
}

pub fn run(task: &Task, only: Option<Step>) -> Result<()> {
    process::adopt_orphans()?;
    let steps = Step::value_variants().iter().copied();
    let steps = steps.filter(|step| only.map_or(![Step::Size, Step::Bed].contains(step), |only| *step == only));
    run_all(task, "cargo xtask test", steps.map(|step| (name(&step), step)), |step| {
        let done = perform(task, step, only.is_none());
        // A step that leaves processes running fails, even if it reported success.
        let swept = process::stop_leftovers();
        done.and_then(|note| swept.map(|()| note))
    })
}

/// Runs all steps in order, even if one fails. Prints the time of each step and a summary. `command` is the command line that the summary suggests
/// for repeating a failed step.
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
            process::run(&mut cargo(task, &["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]))?;
        }
        Step::Test => {
            let programs = fetch_all(task)?;
            // `cargo test` does not build the examples when tests are named, but the tests run the examples as child processes.
            process::run(&mut cargo(task, &["build", "--workspace", "--examples"]))?;
            let mut command = cargo(task, &["test", "--workspace", "--no-fail-fast", "--lib", "--bins"]);
            for test in tests(task)?.iter().filter(|test| !SIMULATIONS.contains(&test.as_str())) {
                command.args(["--test", test]);
            }
            // The tests on real JVMs mostly wait. Meanwhile the simulations of the next step are built, at the lowest priority.
            let next = all.then(|| process::spawn(simulations(task).arg("--no-run"))).transpose()?;
            return counted(command.envs(programs), next);
        }
        Step::Sim => {
            let mut command = simulations(task);
            command.env("KAFKA_NODE_SIM_SCHEDULES", SCHEDULES).env("KAFKA_NODE_SIM_MAINTENANCE", MAINTENANCE);
            return counted(&mut command, None);
        }
        Step::Size => return cargo::size(&cargo::kafka_node(task, "release")?),
        Step::Bed => testbed::short(task)?,
    }
    Ok(String::new())
}

/// The names of the tests in `tests/`: a file each, or a folder with a `main.rs`.
fn tests(task: &Task) -> Result<Vec<String>> {
    let entries = files::entries(task.root.join("tests"))?;
    let tests =
        entries.iter().filter(|path| path.extension().is_some_and(|it| it == "rs") || path.join("main.rs").is_file());
    Ok(tests.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())).collect())
}

/// Downloads what the tests on real JVMs need, and returns the environment variables that tell them the paths.
fn fetch_all(task: &Task) -> Result<[(&'static str, PathBuf); 6]> {
    let kafka_home = fetch::fetch(task)?.kafka_home;
    fetch::programs(task, &[fetch::RPMBUILD, fetch::JOURNALCTL], "the tests need them")?;
    Ok([
        ("KAFKA_NODE_TEST_KAFKA_HOME", kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_HOME", fetch::release(task, KAFKA_3)?.kafka_home),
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

/// The command that builds and runs the simulations.
fn simulations(task: &Task) -> Command {
    let cargo = cargo(task, &["test", "--profile", "fast", "--package", "kafka-node"]);
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(cargo.get_program()).args(cargo.get_args());
    command.current_dir(&task.root);
    for (removed, _) in cargo.get_envs() {
        command.env_remove(removed);
    }
    command.args(SIMULATIONS.iter().flat_map(|test| ["--test", test]));
    command
}

/// Runs `cargo test`, passes its output through line by line, and adds up its "test result:" lines. Also waits for `next`, a build for the next step,
/// which reports its errors.
fn counted(command: &mut Command, next: Option<Child>) -> Result<String> {
    let mut child = process::spawn(command.stdout(Stdio::piped()))?;
    let stdout = child.stdout.take().context("cargo has no stdout")?;
    let reader = std::thread::spawn(move || {
        let mut counts = [0; 3];
        for line in BufReader::new(stdout).split(b'\n').map_while(Result::ok) {
            let mut out = std::io::stdout().lock();
            let _ = out.write_all(&line).and_then(|()| out.write_all(b"\n"));
            count(&String::from_utf8_lossy(&line), &mut counts);
        }
        counts
    });
    let status = process::wait(&mut child);
    next.map(|mut next| process::wait(&mut next)).transpose()?;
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
}
