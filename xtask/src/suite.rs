//! `cargo xtask test`: the one test command; `.ci/run` calls it with `--all`. It runs all steps even if one fails, so
//! that a formatting error does not hide a failing test, and ends with the time of each step and its slowest tests. It
//! downloads what a step needs; if that is impossible, the step fails and names what is missing.

mod job;
mod newcomer;
mod results;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

use crate::cargo::cargo;
use crate::fetch::{
    self, ANSIBLE, ANSIBLE_LINT, DPKG_DEB, GPG, GPG_AGENT, GROFF, JOURNALCTL, KCAT, KERBEROS, LINTIAN, MKFS_EXT4,
    NODE_JS, RPMBUILD, RPMSIGN, XFS_IO,
};
use crate::process::{self, ProcessId};
use crate::task::{KAFKA_3, KAFKA_4, Task, check_interrupt, name, seconds};
use crate::{demo, files, package, policy, testbed};
use job::{Finished, Job};
use results::Counts;

/// The optimised simulation.
const SIM: [&str; 4] = ["--package", "kafka-node-sim", "--profile", "fast"];
/// The share of their schedules that the simulations run in the step `sim`.
const SIM_PERCENT: &str = "10";
/// The module of the program `kafka` with the long tests.
const LONG: &str = "cluster::long::";
/// The modules of the programs `kafka` and `system` whose tests run each week and before a release.
const VARIANTS: &str = "::variants::";

/// A release between the oldest and the newest one with ZooKeeper, from which one upgrade starts.
const KAFKA_3_7: &str = "3.7.2";
/// The last release that forgets a retention in hours when a log default is stored (KAFKA-17584).
const KAFKA_3_8: &str = "3.8.0";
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
    /// Run those clusters and a node under systemd in addition to the other steps
    #[arg(long, conflicts_with = "long")]
    all: bool,
    /// Afterwards replace this directory by a target directory with only the compiled libraries
    #[arg(long, value_name = "DIR", hide = true)]
    keep_libraries: Option<PathBuf>,
    /// The step `package` does not build the program, which other tests are running
    #[arg(long, hide = true)]
    built: bool,
}

/// The steps of the test command, in the order in which they run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
enum Step {
    /// Download Kafka, ZooKeeper, Java 8, 11, 17 and promtool into the cache; install the other programs that tests
    /// run
    Fetch,
    /// cargo fmt --check
    Fmt,
    /// The licences and sources of the libraries, and GitHub's workflow
    Policy,
    /// Compile the program and all tests
    Build,
    /// Plain `cargo test`, as a user without rights and without Java
    Test,
    /// The tests that need root or other programs, and those of xtask
    System,
    /// The demo of the README
    Demo,
    /// Real ZooKeeper servers, brokers, controllers and some whole clusters; with --all, also the long tests
    Kafka,
    /// Only the long tests (runs only if named, or with --long)
    Long,
    /// Other releases of Kafka, other kinds of quorum, rare faults and setups, and the soak (runs only if named)
    Variants,
    /// cargo clippy; warnings are errors
    Clippy,
    /// Make both packages with the debug binary, and sign them with a throwaway key
    Package,
    /// One node under systemd in a container: start, kill -9, stop (needs root; only with --all, or if named)
    Bed,
    /// The simulations, with a tenth of their schedules (runs only if named)
    Sim,
    /// The simulations with all schedules (runs only if named)
    Schedules,
}

impl Step {
    fn runs_unnamed(self, all: bool) -> bool {
        match self {
            Step::Fetch | Step::Fmt | Step::Build | Step::Test | Step::Kafka => true,
            Step::Policy | Step::System | Step::Demo | Step::Clippy | Step::Package => true,
            Step::Bed => all,
            Step::Long | Step::Variants | Step::Sim | Step::Schedules => false,
        }
    }
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    process::adopt_orphans()?;
    let only = options.only.or(options.long.then_some(Step::Long));
    let is_chosen = |step: &Step| only.map_or(step.runs_unnamed(options.all), |only| only == *step);
    let steps = Step::value_variants().iter().copied().filter(is_chosen);
    let mut suite = Suite { all: options.all, alone: only.is_some(), built: options.built, ..Suite::new(task) };
    let command = if options.all { "cargo xtask test --all" } else { "cargo xtask test" };
    let done = run_all(task, command, steps.map(|step| (name(&step), step)), |step| {
        // The build needs none of the downloads. Clippy uses the processor time that the other steps leave.
        if step == Step::Fetch && only.is_none() {
            suite.start_early(Step::Build, &mut build_all(task))?;
            suite.start_early(Step::Clippy, &mut job::at_lowest_priority(&clippy(task)))?;
        }
        suite.perform_and_sweep(step)
    });
    suite.end();
    // They only save time, so the run does not fail without them.
    if let Some(place) = &options.keep_libraries
        && let Err(failure) = check_interrupt().and_then(|()| fetch::libraries::keep(task, place))
    {
        task.print(format!("the libraries were not kept for the next run: {failure:#}"));
    }
    done
}

/// Runs the step `variants` for another task, and returns its note for the summary.
pub fn variants(task: &Task) -> Result<String> {
    run_alone(task, Step::Variants)
}

/// The same for the step `schedules`.
pub fn schedules(task: &Task) -> Result<String> {
    run_alone(task, Step::Schedules)
}

fn run_alone(task: &Task, step: Step) -> Result<String> {
    process::adopt_orphans()?;
    let mut suite = Suite::new(task);
    let done = suite.perform_and_sweep(step);
    suite.end();
    done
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

/// What the steps of one run share.
struct Suite<'a> {
    task: &'a Task,
    /// The step `kafka` includes the long tests, so that the short ones fill the gaps between them.
    all: bool,
    /// The run has only one step.
    alone: bool,
    /// Another run has built the program.
    built: bool,
    /// The jobs of later steps, which already run beside the current one.
    early: BTreeMap<Step, Job>,
    variables: Option<Variables>,
    /// The lines about the slowest tests of the finished steps.
    slowest: Vec<String>,
    /// The first lines of the panics of failed tests.
    panics: Vec<String>,
}

/// The environment variables that tell the tests where the downloads are.
type Variables = [(&'static str, PathBuf); 13];

impl<'a> Suite<'a> {
    fn new(task: &'a Task) -> Self {
        Self {
            task,
            all: false,
            alone: true,
            built: false,
            early: BTreeMap::new(),
            variables: None,
            slowest: Vec::new(),
            panics: Vec::new(),
        }
    }

    /// A step that leaves processes running fails, even if it reported success.
    fn perform_and_sweep(&mut self, step: Step) -> Result<String> {
        let done = self.perform(step);
        let swept = process::stop_leftovers(&self.spared());
        done.and_then(|note| swept.map(|()| note))
    }

    /// Prints the slowest tests, and why tests failed.
    fn end(self) {
        // After an interrupt, a job may still be stopping.
        for job in self.early.into_values() {
            let _ = job.follow(io::sink());
        }
        if !self.slowest.is_empty() {
            let lines = self.slowest.join("\n");
            self.task.print(format!("== slowest tests, without their wait for a turn ==\n{lines}"));
        }
        if !self.panics.is_empty() {
            let lines = self.panics.join("\n");
            self.task.print(format!("== why tests failed; all output is in target/suite ==\n{lines}"));
        }
    }

    fn perform(&mut self, step: Step) -> Result<String> {
        let task = self.task;
        match step {
            Step::Fetch => return self.variables().map(|_| format!("in {}", task.cache.display())),
            Step::Fmt => {
                add_component("fmt", "rustfmt");
                process::run(&mut cargo(task, &["fmt", "--all", "--check"]))?;
            }
            Step::Build => return self.follow(step, &mut build_all(task)),
            Step::Policy => policy::check(task)?,
            Step::Test => return self.as_newcomer(step),
            Step::System => return self.with_system_programs(step),
            Step::Demo => {
                process::run(&mut build_programs(task))?;
                demo::plain(task, &task.target.join("debug/kafka-node"))?;
            }
            Step::Clippy => return self.follow(step, &mut clippy(task)),
            Step::Package if self.early.contains_key(&step) => return self.follow(step, &mut packages()?),
            Step::Package => {
                if !self.built {
                    process::run(&mut build_programs(task))?;
                }
                return package::rehearse(task, &task.target.join("debug/kafka-node"));
            }
            Step::Kafka if self.all => return self.on_kafka(step, &["--skip", VARIANTS]),
            Step::Kafka => return self.on_kafka(step, &["--skip", VARIANTS, "--skip", LONG]),
            Step::Long => return self.on_kafka(step, &["--skip", VARIANTS, LONG]),
            Step::Variants => {
                fetch::programs(task, &KERBEROS, "a test logs in with Kerberos")?;
                return self.on_kafka(step, &[VARIANTS]);
            }
            Step::Sim => return self.follow(step, &mut simulations(task, SIM_PERCENT)),
            Step::Schedules => return self.follow(step, &mut simulations(task, "100")),
            Step::Bed => testbed::short(task)?,
        }
        Ok(String::new())
    }

    fn as_newcomer(&mut self, step: Step) -> Result<String> {
        // That user cannot download libraries.
        process::run(&mut cargo(self.task, &["test", "--no-run", "--quiet"]))?;
        self.follow(step, &mut newcomer::without_rights(self.task, tests(self.task, &[]))?)
    }

    fn with_system_programs(&mut self, step: Step) -> Result<String> {
        // `cargo test` does not build the examples when tests are named.
        process::run(&mut build_programs(self.task))?;
        let mut command = tests(self.task, &["--workspace", "--bin", "xtask", "--test", "system"]);
        command.args(["--skip", VARIANTS]).envs(self.variables()?);
        self.follow(step, &mut command)
    }

    /// Runs tests of the program `kafka`. Each test has a thread, and waits there for its share of the program's JVMs.
    fn on_kafka(&mut self, step: Step, filter: &[&str]) -> Result<String> {
        let system: &[&str] = if step == Step::Variants { &["--test", "system"] } else { &[] };
        let mut command = tests(self.task, &[&["--workspace", "--test", "kafka"], system].concat());
        command.args(["--test-threads", "256"]).args(filter);
        command.envs(self.variables()?).env("KAFKA_NODE_TEST_WAITS", self.file(step, "waits"));
        if step == Step::Variants {
            // Without that program, only the tests that need it fail.
            match last_release(self.task) {
                Ok(program) => _ = command.env("KAFKA_NODE_TEST_LAST_RELEASE", program),
                Err(failure) => self.task.print(format!("last release: {failure:#}")),
            }
        }
        let job = self.start(step, &mut command)?;
        if !self.alone {
            // cargo locks the target directory until the tests run, and must not wait for a job without priority.
            job.wait_for("Running")?;
            self.start_early(Step::Package, &mut job::at_lowest_priority(&packages()?))?;
        }
        self.judge(step, &job.follow(io::stdout())?)
    }

    fn variables(&mut self) -> Result<Variables> {
        let variables = self.variables.take().map_or_else(|| fetch_all(self.task), Ok)?;
        Ok(self.variables.insert(variables).clone())
    }

    fn start(&self, step: Step, command: &mut Command) -> Result<Job> {
        files::make_dir(self.task.target.join("suite"))?;
        files::write(self.file(step, "waits"), "")?;
        Job::start(command, &self.file(step, "log"))
    }

    fn start_early(&mut self, step: Step, command: &mut Command) -> Result<()> {
        self.early.insert(step, self.start(step, command)?);
        Ok(())
    }

    /// Runs the command of a step, unless it was started early, and prints its output.
    fn follow(&mut self, step: Step, command: &mut Command) -> Result<String> {
        let Some(early) = self.early.remove(&step) else {
            let finished = self.start(step, command)?.follow(io::stdout())?;
            return self.judge(step, &finished);
        };
        let finished = early.follow(io::stdout())?;
        let note = self.judge(step, &finished)?;
        let beside = format!("{} in all, beside the steps above", seconds(finished.time));
        Ok(if note.is_empty() { beside } else { format!("{note}; {beside}") })
    }

    /// Keeps the slowest tests and the panics of a step. Returns its note, or fails with it.
    fn judge(&mut self, step: Step, finished: &Finished) -> Result<String> {
        // The shells of shared JVMs begin to clean up only when the test program has ended.
        process::wait_for_descendants(&self.spared());
        let slowest = results::slowest(&finished.output, &files::read(self.file(step, "waits"))?);
        let line = |(time, test)| format!("{:<14} {:>8}  {test}", name(&step), seconds(time));
        self.slowest.extend(slowest.into_iter().map(line));
        self.panics.extend(results::panics(&finished.output));
        let counts = Counts::of(&finished.output);
        let has_tests = ![Step::Build, Step::Clippy, Step::Package].contains(&step);
        let note = match has_tests {
            true => counts.to_string(),
            false => results::last_note(&finished.output).unwrap_or_default().to_owned(),
        };
        ensure!(finished.status.success(), "its command exited ({}) {note}", finished.status);
        ensure!(!has_tests || counts.passed > 0, "no test has run");
        Ok(note)
    }

    /// The processes that are no leftovers of the current step.
    fn spared(&self) -> Vec<ProcessId> {
        self.early.values().map(|job| job.process).collect()
    }

    fn file(&self, step: Step, extension: &str) -> PathBuf {
        self.task.target.join("suite").join(name(&step)).with_extension(extension)
    }
}

/// Builds the programs that tests start.
fn build_programs(task: &Task) -> Command {
    cargo(task, &["build", "--locked", "--workspace", "--bin", "kafka-node", "--examples"])
}

/// Builds those and the other tests. One command keeps all cores busy. `--benches` selects `system` and `kafka`.
fn build_all(task: &Task) -> Command {
    let mut command = build_programs(task);
    command.args(["--tests", "--benches"]);
    command
}

/// Runs the tests of these targets, and prints the time of each. The test programs accept `--report-time` only with
/// RUSTC_BOOTSTRAP. A runner sets it, because cargo would build libraries again if it had the variable itself.
fn tests(task: &Task, targets: &[&str]) -> Command {
    let runner = r#"target."cfg(unix)".runner = ["env", "RUSTC_BOOTSTRAP=1"]"#;
    let mut command = cargo(task, &["test", "--no-fail-fast", "--config", runner]);
    command.args(targets).args(["--", "-Zunstable-options", "--report-time"]);
    command
}

/// It has a target directory of its own, so no other step waits for its lock.
fn clippy(task: &Task) -> Command {
    add_component("clippy", "clippy");
    let mut command = cargo(task, &["clippy", "--workspace", "--all-targets", "--target-dir"]);
    command.arg(task.target.join("clippy")).args(["--", "-D", "warnings"]);
    command
}

/// The step `package` in a process of its own, so that it can have another priority.
fn packages() -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["test", "--only", "package", "--built"]);
    Ok(command)
}

/// Runs the simulations with this share of their schedules.
fn simulations(task: &Task, percent: &str) -> Command {
    let mut command = optimised_simulation(task);
    command.env("KAFKA_NODE_SIM_PERCENT", percent);
    command
}

/// Runs the tests of the simulation. An overflow in a decision fails them.
pub fn optimised_simulation(task: &Task) -> Command {
    let mut command = tests(task, &SIM);
    command.env("CARGO_PROFILE_FAST_OVERFLOW_CHECKS", "true");
    command
}

/// Runs tests on real clusters, which the caller names. Their mounts end with them, also after an interrupt.
pub fn real_tests_alone(task: &Task) -> Result<Command> {
    let mut command = tests(task, &["--workspace", "--test", "kafka"]);
    command.envs(fetch_all(task)?).env("KAFKA_NODE_TEST_LAST_RELEASE", last_release(task)?);
    let mut unshare = Command::new("unshare");
    unshare.arg("--mount");
    Ok(job::through(unshare, &command))
}

fn last_release(task: &Task) -> Result<PathBuf> {
    fetch::last_release(task, || process::run(&mut build_programs(task)))
}

/// Downloads what the tests on real JVMs need.
fn fetch_all(task: &Task) -> Result<Variables> {
    let kafka_home = fetch::fetch(task)?.kafka_home;
    let programs =
        [RPMBUILD, DPKG_DEB, LINTIAN, ANSIBLE, ANSIBLE_LINT, GROFF, JOURNALCTL, KCAT, MKFS_EXT4, NODE_JS, XFS_IO];
    fetch::programs(task, &[&programs[..], &[GPG, GPG_AGENT, RPMSIGN]].concat(), "the tests need them")?;
    Ok([
        ("KAFKA_NODE_TEST_KAFKA_HOME", kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_HOME", fetch::release(task, KAFKA_3)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_6_HOME", fetch::release(task, KAFKA_3_6)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_7_HOME", fetch::release(task, KAFKA_3_7)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_3_8_HOME", fetch::release(task, KAFKA_3_8)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_4_HOME", fetch::release(task, KAFKA_4)?.kafka_home),
        ("KAFKA_NODE_TEST_KAFKA_TOOLS", fetch::test_tools(task, KAFKA_3)?),
        ("KAFKA_NODE_TEST_JAVA_8", fetch::java(task, 8)?),
        ("KAFKA_NODE_TEST_JAVA_11", fetch::java(task, 11)?),
        ("KAFKA_NODE_TEST_JAVA_17", fetch::java(task, 17)?),
        ("KAFKA_NODE_TEST_PROMTOOL", fetch::prometheus(task, "promtool")?),
        ("KAFKA_NODE_TEST_FIREWALLS", fetch::firewalls(task)?),
        ("KAFKA_NODE_TEST_JMX_EXPORTER", fetch::jmx_exporter(task)?),
    ])
}

/// Installs a rustup component that a cargo subcommand needs. If that fails, cargo's own error names what is missing.
fn add_component(subcommand: &str, component: &str) {
    if process::output(Command::new("cargo").args([subcommand, "--version"])).is_err() {
        let _ = process::output(Command::new("rustup").args(["component", "add", component]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `cargo test` runs all programs that the manifest names, except those with a step of their own.
    #[test]
    fn every_test_program_has_a_step() -> Result<()> {
        let entries = files::entries(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests"))?;
        let is_program =
            |path: &&PathBuf| path.extension().is_some_and(|it| it == "rs") || path.join("main.rs").is_file();
        let programs = Vec::from_iter(entries.iter().filter(is_program).filter_map(|path| path.file_stem()));
        assert_eq!(programs, ["functions", "kafka", "processes", "sim", "system"]);
        Ok(())
    }
}
