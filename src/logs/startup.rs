//! Follows the startup of a JVM in its log lines: the steps of the startup, whether a broker is recovering its logs,
//! and whether it makes progress. `jvm::reader` passes the lines in. Pure.
//!
//! The texts are those of Kafka 2.6.0 to 4.4 (LogManager, Log, LogLoader) and of ZooKeeper 3.5.8 to 3.9. If the log4j
//! settings hide one of them, that step is missing. The order of the steps depends on the JVM: a broker with ZooKeeper
//! registers after it has loaded its logs, a broker with KRaft controllers before.
//!
//! Absent on purpose: levels, timestamps and loggers, which depend on the log4j layout. Every text here contains
//! blanks, so the name of a topic cannot imitate one.

use std::sync::LazyLock;

use crate::model::Role;

use super::evidence::Pattern;

/// The one-word name of a startup step, which begins with a known log line. "speaks" is the JVM's first line of output.
pub type Step = &'static str;

static STEPS_OF_KAFKA: LazyLock<[(Pattern, Step); 3]> = LazyLock::new(|| {
    [
        // LogManager: "Loading logs from log dirs ..", "Loaded 3 logs in 145ms."
        (Pattern::from("Loading logs from log dirs"), "loads"),
        (Pattern::from(LOADED), "loaded"),
        // KafkaZkClient: "Registered broker 1 at path /brokers/ids/1 ..", BrokerLifecycleManager: "Successfully
        // registered broker 1 .."
        (Pattern::from("egistered broker "), "registered"),
    ]
});
/// Follower and Leader: "FOLLOWING - LEADER ELECTION TOOK - 14 MS".
static STEPS_OF_ZOOKEEPER: LazyLock<[(Pattern, Step); 1]> =
    LazyLock::new(|| [(Pattern::from("LEADER ELECTION TOOK"), "elected")]);

/// LogManager logs "Loaded N logs in T ms" when all directories are loaded.
const LOADED: &str = "Loaded * logs in ";
/// The end of the phase [`Phase::Recovering`]. The second text is the broker's last line of a startup, in case the
/// other one was filtered out.
static ALL_LOADED: LazyLock<[Pattern; 2]> = LazyLock::new(|| [LOADED, "[KafkaServer id=*] started"].map(Pattern::from));
/// 2.6 to 3.4: "Attempting recovery for all logs in DIR since no clean shutdown file was found";
/// from 3.5: "Recovering N logs from DIR since no clean shutdown file was found".
static UNCLEAN: LazyLock<Pattern> = LazyLock::new(|| Pattern::from("since no clean shutdown file was found"));
/// Completed work: a log was loaded (all versions), the recovery of a segment began (all versions), an index or a
/// producer state is being rebuilt.
static PROGRESS: LazyLock<[Pattern; 6]> = LazyLock::new(|| {
    [
        "Completed load of ",
        "Recovering unflushed segment ",
        "Loading producer state till offset ",
        "recovering segment and rebuilding index files",
        "Reloading from producer snapshot and rebuilding producer state",
        "Deleting segments as part of log recovery",
    ]
    .map(Pattern::from)
});
/// Only this many bytes of a line are searched, because the texts appear near its beginning.
const LINE_CAP: usize = 1024;

/// Watches the output of one run until the end of its startup.
#[derive(Clone, Debug)]
pub struct StartupWatch {
    role: Role,
    /// Steps that were already found; each is returned only once. `None` for an adopted run, whose earlier steps are
    /// unknown.
    steps: Option<Vec<Step>>,
    recovery_steps: u64,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// The broker has not reported an unclean shutdown.
    #[default]
    Loading,
    /// A log directory was not shut down cleanly. The broker reports the same for an empty directory, as at its first
    /// start, which has nothing to recover.
    Unclean,
    /// The broker is recovering a log of such a directory and has not loaded all logs yet.
    Recovering,
    /// All logs are loaded. A run loads its logs only once, so later lines are ignored.
    Loaded,
}

impl StartupWatch {
    pub fn new(role: Role) -> StartupWatch {
        StartupWatch { steps: Some(Vec::new()), ..StartupWatch::adopted(role) }
    }

    /// For an adopted run, whose earlier output went to an earlier supervisor.
    pub fn adopted(role: Role) -> StartupWatch {
        StartupWatch { role, steps: None, recovery_steps: 0, phase: Phase::default() }
    }

    /// Reads one line, and returns the step that begins with it, if any.
    pub fn line(&mut self, line: &[u8]) -> Option<Step> {
        let line = line.get(..LINE_CAP).unwrap_or(line);
        self.follow_recovery(line);
        let found = self.steps.as_mut()?;
        if found.is_empty() {
            found.push("speaks");
            return Some("speaks");
        }
        let steps: &[(Pattern, Step)] = match self.role {
            Role::Kafka => STEPS_OF_KAFKA.as_slice(),
            Role::ZooKeeper => STEPS_OF_ZOOKEEPER.as_slice(),
            Role::Controller => &[],
        };
        // All steps were found: most lines come after the startup.
        if found.len() > steps.len() {
            return None;
        }
        let (_, step) = steps.iter().find(|(text, step)| !found.contains(step) && text.fits(line))?;
        found.push(step);
        Some(step)
    }

    /// How many steps of loading and recovery the run has logged. This number never decreases.
    pub fn recovery_steps(&self) -> u64 {
        self.recovery_steps
    }

    /// True from the first step after the report of an unclean shutdown until all logs are loaded.
    pub fn recovering(&self) -> bool {
        self.phase == Phase::Recovering
    }

    fn follow_recovery(&mut self, line: &[u8]) {
        let fits = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.fits(line));
        if self.phase == Phase::Loaded {
            return;
        }
        if fits(PROGRESS.as_slice()) {
            self.recovery_steps = self.recovery_steps.saturating_add(1);
            if self.phase == Phase::Unclean {
                self.phase = Phase::Recovering;
            }
        } else if UNCLEAN.fits(line) {
            if self.phase == Phase::Loading {
                self.phase = Phase::Unclean;
            }
        } else if fits(ALL_LOADED.as_slice()) {
            self.phase = Phase::Loaded;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const UNCLEAN_RUN: &[u8] = include_bytes!("../../tests/processes/probes/recovery-unclean-2.6.0.log");
    const CLEAN_RUN: &[u8] = include_bytes!("../../tests/processes/probes/recovery-clean-2.6.0.log");

    fn lines(log: &[u8]) -> impl Iterator<Item = &[u8]> {
        log.split(|byte| *byte == b'\n')
    }

    #[test]
    fn a_killed_broker_recovers_from_its_first_log_until_all_logs_are_loaded() {
        let (mut watch, mut last) = (StartupWatch::new(Role::Kafka), 0);
        for line in lines(UNCLEAN_RUN) {
            let before = watch.clone();
            watch.line(line);
            let text = String::from_utf8_lossy(line);
            assert!(watch.recovery_steps() >= last, "steps shrank at: {text}");
            last = watch.recovery_steps();
            match (before.recovering(), watch.recovering()) {
                (false, true) => assert!(text.contains("Recovering unflushed segment"), "{text}"),
                (true, false) => assert!(text.contains("Loaded 3 logs in"), "{text}"),
                _ => {}
            }
        }
        assert!(!watch.recovering());
        // Three logs: for each one the broker recovers one segment, loads the producer state twice, and completes the
        // load.
        assert_eq!(watch.recovery_steps(), 12);
    }

    #[test]
    fn a_cleanly_stopped_broker_does_not_recover() {
        let mut watch = StartupWatch::new(Role::Kafka);
        for line in lines(CLEAN_RUN) {
            watch.line(line);
            assert!(!watch.recovering(), "{}", String::from_utf8_lossy(line));
        }
        assert_eq!(watch.recovery_steps(), 6);
    }

    #[test]
    fn the_texts_of_kafka_3_5_and_later_are_known() {
        let mut watch = StartupWatch::new(Role::Kafka);
        watch.line(
            b"INFO Recovering 7 logs from /data/kafka since no clean shutdown file was found (kafka.log.LogManager)",
        );
        assert!(!watch.recovering(), "an empty directory has nothing to recover");
        watch.line(b"INFO [LogLoader partition=t-0, dir=/d] Recovering unflushed segment 0. 0/1 recovered for t-0. (kafka.log.LogLoader)");
        assert!(watch.recovering());
        watch.line(b"INFO Completed load of Log(..) with 1 segments, local-log-start-offset 0 and log-end-offset 5 in 9ms (1/7 completed in /d)");
        assert_eq!(watch.recovery_steps(), 2);
        watch.line(b"INFO Loaded 7 logs in 812ms (unclean log dirs = ArrayBuffer(/data/kafka)) (kafka.log.LogManager)");
        assert!(!watch.recovering());
    }

    #[test]
    fn a_second_directory_that_is_clean_does_not_end_the_recovery_of_the_first() {
        let mut watch = StartupWatch::new(Role::Kafka);
        watch.line(b"Attempting recovery for all logs in /a since no clean shutdown file was found");
        watch.line(b"Recovering unflushed segment 0");
        watch.line(b"Skipping recovery for all logs in /b since clean shutdown file was found");
        assert!(watch.recovering());
        watch.line(b"[KafkaServer id=1] started (kafka.server.KafkaServer)");
        assert!(!watch.recovering(), "a started broker has loaded its logs, whatever lines were lost");
    }

    fn steps(role: Role, text: &str) -> Vec<Step> {
        let mut watch = StartupWatch::new(role);
        text.lines().filter_map(|line| watch.line(line.as_bytes())).collect()
    }

    #[test]
    fn a_start_of_kafka_2_6_0_has_its_steps_in_order_and_each_once() {
        let log = include_str!("../../tests/processes/probes/recovery-clean-2.6.0.log");
        let rest =
            "Registered broker 1 at path /brokers/ids/1\nRegistered broker 1 at path /brokers/ids/1\nLoading logs";
        assert_eq!(steps(Role::Kafka, &format!("first\n{log}\n{rest}")), ["speaks", "loads", "loaded", "registered"]);
    }

    #[test]
    fn a_broker_with_controllers_registers_before_it_loads_its_logs() {
        // Texts of BrokerLifecycleManager, FeaturesPublisher and LogManager of Kafka 4.4.0.
        let log = "first\n\
                   [BrokerLifecycleManager id=1] Successfully registered broker 1 with broker epoch 27\n\
                   [FeaturesPublisher brokerId=1] Loaded new metadata FinalizedFeatures[metadataVersion=4.4]\n\
                   Loading logs from log dirs ArrayBuffer(/data/k)\n\
                   Loaded 3 logs in 145ms";
        assert_eq!(steps(Role::Kafka, log), ["speaks", "registered", "loads", "loaded"]);
    }

    #[test]
    fn an_election_ends_with_its_own_line() {
        let log =
            "Reading configuration\nFOLLOWING - LEADER ELECTION TOOK - 14 MS\nLEADING - LEADER ELECTION TOOK - 1 MS";
        assert_eq!(steps(Role::ZooKeeper, log), ["speaks", "elected"]);
    }

    proptest! {
        #[test]
        fn no_line_makes_it_panic(line in proptest::collection::vec(any::<u8>(), 0..2000)) {
            StartupWatch::new(Role::Kafka).line(&line);
        }
    }
}
