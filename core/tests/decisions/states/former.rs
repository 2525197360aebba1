//! A broker with changed settings goes back after a start that does nothing, and after failures that come late.

use kafka_node_core::model::{Cure, Signature};

use super::*;

const IDLE: fn(u64) -> Progress = |_| Progress::default();

impl Driver {
    /// The broker of a node with ZooKeeper has been spawned with changed settings.
    fn with_changed_settings(lasts: bool) -> Driver {
        let mut driver = Driver::new(Roles { zookeeper: true, controller: false, kafka: true });
        driver.tell(Event::Former { role: Role::Kafka, failure: None, is_on_trial: false, lasts });
        driver.quorum();
        driver.absent();
        driver.spawned();
        driver
    }

    /// ZooKeeper has this `answer` in each of these seconds.
    fn waits(&mut self, seconds: u64, answer: &QuorumAnswer, counters: fn(u64) -> Progress) {
        for _ in 0..seconds {
            self.tell(Event::QuorumMember { run: self.zookeeper, outcome: answer.clone() });
            self.tell(Event::Broker { run: self.kafka, outcome: BrokerOutcome::Refused });
            self.polls(1, counters);
        }
    }

    fn has_gone_back(&self) -> bool {
        self.done.iter().any(|action| matches!(action, Action::UseSettings { failure: Some(_), .. }))
    }

    fn becomes_ready(&mut self) {
        self.answers();
        self.held();
        assert_eq!(self.state(), ServiceState::Ready);
    }

    fn runs_out_of_memory(&mut self) {
        static FULL: Signature =
            Signature { code: "heap-exhausted", role: None, cause: "c", remedy: "r", cure: Cure::Restart };
        let evidence = Evidence { signature: Some(&FULL), ..Evidence::default() };
        self.tell(Event::Exited { role: Role::Kafka, run: self.kafka, status: ExitStatus::Code(3), evidence });
    }
}

#[test]
fn only_a_start_that_does_nothing_beside_a_quorum_is_ended() {
    let serving = QuorumAnswer::Serving(QuorumRole::Follower);
    let works: fn(u64) -> Progress = |second| Progress { cpu: Duration::from_secs(second), ..Progress::default() };
    let recovers: fn(u64) -> Progress = |_| Progress { recovering: true, ..Progress::default() };
    for (seconds, answer, counters, is_ended) in [
        (85, &serving, IDLE, false),
        (95, &serving, IDLE, true),
        (600, &serving, works, false),
        (600, &serving, recovers, false),
        (600, &QuorumAnswer::NotServing, IDLE, false),
    ] {
        let mut driver = Driver::with_changed_settings(true);
        driver.waits(seconds, answer, counters);
        assert_eq!(driver.ends(Role::Kafka), is_ended, "{seconds} {answer:?}");
        driver.exited(143);
        assert_eq!(driver.has_gone_back(), is_ended, "{seconds} {answer:?}");
    }
}

#[test]
fn a_start_with_unchanged_settings_is_never_ended() {
    let mut driver = Driver::new(Roles { zookeeper: true, controller: false, kafka: true });
    driver.quorum();
    driver.absent();
    driver.spawned();
    driver.waits(600, &QuorumAnswer::Serving(QuorumRole::Follower), IDLE);
    assert!(!driver.ends(Role::Kafka));
}

#[test]
fn a_heap_that_runs_out_soon_after_the_start_goes_back() {
    for (lasts, seconds, goes_back) in [(true, 46, true), (true, 601, false), (false, 46, false)] {
        let mut driver = Driver::with_changed_settings(lasts);
        driver.becomes_ready();
        driver.now = driver.now + Duration::from_secs(seconds);
        driver.runs_out_of_memory();
        assert_eq!(driver.has_gone_back(), goes_back, "{lasts} {seconds}");
    }
}

#[test]
fn a_broker_whose_heap_is_full_soon_after_each_start_survives_the_third_time() {
    for (seconds, survives) in [(5, [false, true]), (601, [false, false])] {
        let mut driver = Driver::new(Roles { zookeeper: true, controller: false, kafka: true });
        let seen = [(); 2].map(|()| {
            serve(&mut driver);
            driver.now = driver.now + Duration::from_secs(seconds);
            driver.runs_out_of_memory();
            driver.tell(Event::Fence { ask: driver.fence, outcome: FenceOutcome::AlreadyClosed });
            driver.quorum();
            driver.pass(Duration::from_millis(1));
            driver.supervisor.survives_full_heap()
        });
        assert_eq!(seen, survives, "{seconds}");
    }
}

#[test]
fn settings_that_keep_records_never_go_back_after_the_start() {
    let keys = ["log.retention.bytes", "log.cleanup.policy", "unclean.leader.election.enable", "min.insync.replicas"];
    assert!(keys.into_iter().all(kafka_node_core::supervisor::is_relied_on));
    assert!(!["num.io.threads", "metric.reporters"].into_iter().any(kafka_node_core::supervisor::is_relied_on));
}

#[test]
fn one_crash_after_the_start_is_no_reason_to_go_back() {
    let mut driver = Driver::with_changed_settings(true);
    driver.becomes_ready();
    driver.exited(1);
    assert!(!driver.has_gone_back());
}

#[test]
fn settings_that_would_do_harm_are_never_started() {
    let mut driver = Driver::with_changed_settings(false);
    driver.tell(Event::FormerIsHarmful { role: Role::Kafka, harm: "the retention time falls".to_owned() });
    driver.waits(95, &QuorumAnswer::Serving(QuorumRole::Follower), IDLE);
    assert!(!driver.ends(Role::Kafka), "the next start would have the same settings");
    driver.exited(1);
    assert!(!driver.has_gone_back());
}
