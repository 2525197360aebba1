//! The soak: one cluster under load meets faults and procedures in a seeded order, often two at once. It must heal after
//! each round, and `checker` judges all that was seen. `cargo xtask soak` runs it for longer.
//!
//! A seed fixes the events and their times. What the JVMs do meanwhile differs from run to run.

mod checker;
mod clients;
mod machines;
mod operator;
mod records;
mod rehearsal;
mod run;
mod schedule;
mod timeline;
mod witness;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use self::machines::Machines;
use self::run::{Run, Stuck};
use self::schedule::{NODES, Schedule};
use super::network::NET;
use super::{combined, securing};
use crate::budget;
use crate::cluster::JAVA_11;
use crate::cluster::bed::Bed;

/// Its flood comes early, so the brake ends during the other rounds.
const FIXED_SEED: u64 = 98;
/// The brake outlasts its cause by up to 160 s.
const PATIENCE: Duration = Duration::from_secs(300);
/// A soak has the faults of months in an hour, so the budget returns sooner. Few partitions and small segments let the
/// write-back keep up, and give the logs a past.
const SETTINGS: &str = "watchdog.budget_period = '3m'\nreboot.settle = '1s'\n[kafka.properties]\n\
    'offsets.topic.num.partitions' = 3\n'transaction.state.log.num.partitions' = 1\n\
    'log.segment.bytes' = 4194304\n'log.segment.delete.delay.ms' = 1000\n'auto.create.topics.enable' = false\n";

mod variants {
    use super::*;

    /// Without the variables of `cargo xtask soak`, it is one pass of the fixed seed on the default cluster.
    #[test]
    fn a_cluster_keeps_its_promises_through_seeded_faults() {
        budget::take(6, 700);
        let variable = |name: &str| std::env::var(format!("KAFKA_NODE_SOAK_{name}")).ok();
        let number = |name| variable(name).map(|text| text.parse::<u64>().expect("a number"));
        let cluster = variable("CLUSTER").unwrap_or_else(|| "default".to_owned());
        let seed = number("SEED").unwrap_or(FIXED_SEED);
        let length = number("MINUTES").map(|minutes| Duration::from_secs(60 * minutes));

        let directory = directory(&format!("{cluster}-{seed}"));
        let mut repeat = format!("cargo xtask soak --cluster {cluster} --seed {seed}");
        repeat.extend(number("MINUTES").map(|minutes| format!(" --minutes {minutes}")));
        println!("{repeat}\nits files are in {}", directory.display());
        let faults = judge(Run::begin(machines(&cluster, &directory), &directory), |run| {
            play(run, Schedule::new(seed), length)?;
            run.end(PATIENCE)
        });
        let files = directory.display();
        assert!(faults.is_empty(), "{}\nrepeat it with: {repeat}\ntimeline and logs: {files}", faults.join("\n"));
        fs::remove_dir_all(directory).expect("removed");
    }

    #[test]
    fn actions_that_only_report_change_nothing_and_tell_of_each_incident() {
        budget::take(6, 300);
        let directory = directory("rehearsal");
        let machines = machines("default", &directory);
        fs::write(machines.bed.config().with_file_name("conf.d/actions.toml"), rehearsal::ALL_REPORT)
            .expect("a drop-in");
        assert_eq!(judge(Run::begin(machines, &directory), rehearsal::first_month), [""; 0]);
        fs::remove_dir_all(directory).expect("removed");
    }

    #[test]
    fn the_checker_finds_a_lost_record_a_quota_and_a_false_healthy_that_were_planted() {
        budget::take(6, 100);
        let directory = directory("planted");
        let faults = judge(Run::begin(machines("default", &directory), &directory), |run| {
            run.heal(false)?;
            // The nodes reach each other, but no client reaches them.
            NODES.into_iter().for_each(|n| run.machines.network.drop_packets(n, &format!("ip saddr {NET}.254")));
            run.let_pass(Duration::from_secs(40));
            NODES.into_iter().for_each(|n| run.machines.network.heal(n));
            run.heal(false)?;
            assert_eq!(["plant-loss", "plant-quota"].map(|it| run.clients.own.ask(it)), ["done"; 2]);
            run.end(Duration::ZERO)
        });
        for wanted in ["acknowledged records are lost", "of {client-id=planted}", "says healthy at"] {
            assert!(faults.iter().any(|fault| fault.contains(wanted)), "no {wanted}: {faults:#?}");
        }
        fs::remove_dir_all(directory).expect("removed");
    }
}

/// Plays one pass, or as many rounds as begin within `length`.
fn play(run: &mut Run, mut schedule: Schedule, length: Option<Duration>) -> Result<(), Stuck> {
    run.heal(false)?;
    run.measure();
    let begun = Instant::now();
    loop {
        for round in schedule.next_pass() {
            if length.is_some_and(|length| begun.elapsed() >= length) {
                return Ok(());
            }
            run.timeline.tell(&format!("{:?}", round.stories));
            run.play(&round)?;
        }
        if length.is_none() {
            return Ok(());
        }
    }
}

fn judge(mut run: Run, story: impl FnOnce(&mut Run) -> Result<(), Stuck>) -> Vec<String> {
    if let Err(stuck) = story(&mut run) {
        run.evidence.failures.push(stuck);
    }
    run.evidence.pauses = run.clients.pauses(timeline::now());
    let faults = run.evidence.faults();
    summary(&run).iter().for_each(|line| run.timeline.tell(line));
    faults.iter().for_each(|fault| run.timeline.tell(&format!("FAULT: {fault}")));
    if !faults.is_empty() {
        run.keep_views();
    }
    faults
}

fn summary(run: &Run) -> Vec<String> {
    let evidence = &run.evidence;
    let longest = evidence.pauses.iter().map(|(from, until)| until - from).max().unwrap_or(0);
    let mut lines = Vec::from_iter(evidence.records.iter().map(|it| {
        let [all, lost, transactions] = [it.acknowledged.len(), it.lost().len(), it.transactions.len()];
        format!("{all} records acknowledged, {lost} of them lost; {transactions} transactions")
    }));
    lines.push(format!(
        "{} sends failed; the longest pause of a partition was {} s",
        run.clients.failed_sends,
        longest / 1000
    ));
    lines.push(format!("views said healthy {} times", evidence.claims.len()));
    lines.push(format!("actions: {:?}; restarts on advice: {}", run.witness.actions, run.advised_restarts.len()));
    lines
}

fn machines(cluster: &str, directory: &Path) -> Machines {
    let combined = || combined::bed(NET, "KAFKA_NODE_TEST_KAFKA_4_HOME", "combined = true").logging_to(directory);
    let machines = match cluster {
        "default" => Machines::of(combined(), None),
        "zookeeper" => Machines::of(Bed::new(NET, 3, JAVA_11, "").logging_to(directory), Some("zookeeper")),
        "secured" => {
            let bed = combined();
            securing::set_key(&bed);
            securing::create_bundles(&bed);
            Machines::of(bed, None)
        }
        other => panic!("no such cluster: {other}"),
    };
    fs::write(machines.bed.config().with_file_name("conf.d/soak.toml"), SETTINGS).expect("a drop-in");
    machines
}

/// It is empty, and outlasts the test.
fn directory(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("soak").join(name);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(&directory).expect("a directory");
    directory
}
