//! The time limits of a stop, of a power-off, and of the return after a step in a rolling restart.

use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::model::{
    Binds, Caution, ClusterStop, JvmCounters, MarkOutcome, Notice, RollVerb, SafetyOutcome, StepResult, SystemOutcome,
    Witness,
};

use super::*;

const POWER_OFF: SystemOutcome = SystemOutcome::GoingDown { powers_off: true };

fn writes(second: u64) -> Progress {
    Progress { storage_bytes: second << 20, ..Progress::default() }
}

impl Driver {
    /// Lets these seconds pass, in which ZooKeeper is serving, the broker writes to its disk, and systemd gives this
    /// answer.
    fn works(&mut self, seconds: u64, system: &SystemOutcome) {
        for _ in 0..seconds {
            let asked = self.done.iter().rev().find_map(|action| match action {
                Action::Probe(Probe::System { ask }) => Some(*ask),
                _ => None,
            });
            asked.into_iter().for_each(|ask| self.tell(Event::System { ask, outcome: system.clone() }));
            self.tell(Event::QuorumMember {
                run: self.zookeeper,
                outcome: QuorumAnswer::Serving(QuorumRole::Follower),
            });
            self.polls(1, writes);
        }
    }

    fn kills(&self) -> bool {
        self.done.iter().any(|action| matches!(action, Action::Kill { .. }))
    }
}

#[test]
fn a_stop_that_makes_progress_is_killed_only_in_a_shutdown_of_the_machine() {
    let mut driver = Driver::new(Roles::BOTH);
    serve(&mut driver);
    driver.stop();
    driver.works(900, &SystemOutcome::Staying);
    driver.works(900, &SystemOutcome::Unknown("no D-Bus".into()));
    driver.works(595, &SystemOutcome::GoingDown { powers_off: false });
    assert!(!driver.kills());
    driver.works(10, &SystemOutcome::GoingDown { powers_off: false });
    assert!(driver.kills() && driver.says("the machine is going down"));
}

/// A node with a ready broker, whose stop waits for a safety check that never answers.
fn waits_for_the_safety_check() -> Driver {
    let mut driver = Driver::gated(Roles::BOTH, None, &FoundRuns::default(), Gate::Always);
    serve(&mut driver);
    driver.stop();
    driver
}

#[test]
fn a_power_off_waits_only_briefly_for_the_safety_check() {
    let mut driver = waits_for_the_safety_check();
    driver.works(19, &POWER_OFF);
    assert!(!driver.ends(Role::Kafka));
    driver.works(2, &POWER_OFF);
    assert!(driver.ends(Role::Kafka));
    for earlier in [SystemOutcome::Unknown("no D-Bus".into()), SystemOutcome::GoingDown { powers_off: false }] {
        let mut driver = waits_for_the_safety_check();
        driver.works(30, &earlier);
        assert!(!driver.ends(Role::Kafka), "a reboot waits for gate_limit");
        driver.works(4, &POWER_OFF);
        assert!(driver.ends(Role::Kafka), "the limit counts from the request");
    }
}

#[test]
fn a_power_off_waits_only_briefly_for_a_start() {
    let mut driver = Driver::new(Roles::BOTH);
    start(&mut driver);
    driver.stop();
    driver.works(19, &POWER_OFF);
    assert!(!driver.ends(Role::Kafka));
    driver.works(2, &POWER_OFF);
    assert!(driver.ends(Role::Kafka));
}

impl Driver {
    /// The node reads that it holds the lock, and has this task.
    pub(super) fn reads(&mut self, roll: RollTask) {
        self.reads_with(roll, None);
    }

    fn reads_with(&mut self, roll: RollTask, cluster_stop: Option<ClusterStop>) {
        self.reads_beside(roll, cluster_stop, Vec::new());
    }

    fn reads_beside(&mut self, roll: RollTask, cluster_stop: Option<ClusterStop>, witnesses: Vec<Witness>) {
        let shared = SharedState {
            lock: LockSeen::Ours,
            roll,
            cluster_stop,
            witnesses,
            upgrade: None,
            change: None,
            damaged: Vec::new(),
            awaited: Vec::new(),
            stopped: None,
            unsigned: Vec::new(),
            is_applied: false,
            is_braked: false,
            roll_seen: Box::default(),
            actions_off: Vec::new(),
            are_switches_unsigned: false,
            watchdog_off: None,
        };
        self.tell(Event::SharedState { ask: self.council().0, outcome: SharedOutcome::Seen(shared) });
    }

    /// Lets these minutes pass after the node's restart in a rolling restart. Returns whether its step has failed.
    fn fails_within(&mut self, minutes: u64, counters: fn(u64) -> Progress, each: fn(&mut Driver)) -> bool {
        for _ in 0..minutes * 12 {
            let roll = RollTask::Finish {
                id: "a".into(),
                verb: RollVerb::Restart,
                this_life: false,
                this_boot: true,
                tries: 1,
                new_runs_from: None,
                caution: Caution::Full,
                services: Vec::new(),
            };
            self.reads(roll);
            self.tell(Event::QuorumMember {
                run: self.zookeeper,
                outcome: QuorumAnswer::Serving(QuorumRole::Follower),
            });
            each(self);
            self.polls(5, counters);
        }
        self.done.iter().any(|action| matches!(action, Action::Probe(Probe::RecordStep { .. })))
    }
}

#[test]
fn a_step_fails_only_after_half_an_hour_without_progress() {
    let mut driver = Driver::new(Roles::BOTH);
    start(&mut driver);
    assert!(!driver.fails_within(40, writes, |_| {}), "it recovers its logs");
    driver.answers();
    driver.held();
    let behind = |driver: &mut Driver| {
        driver.answers();
        let outcome = InSyncOutcome::Seen(Partitions { replicas: 3, behind: 1, ..Partitions::default() });
        driver.tell(Event::InSync { run: driver.kafka, outcome });
    };
    assert!(!driver.fails_within(40, writes, behind), "it catches up");
    assert!(!driver.fails_within(29, |_| Progress::default(), behind));
    assert!(driver.fails_within(2, |_| Progress::default(), behind));
}

#[test]
fn a_step_is_repeated_only_if_a_jvm_is_older_than_it() {
    // The supervisor started at 02:00:00, and began the step an hour later.
    let (life, began) = (1_767_232_800_000, 1_767_236_400_000);
    let node = NodeName::new("kafkanode1");
    let plan = RollDoc::plan("a", RollVerb::Restart, "root", "", "", vec![node.clone()]);
    let doc = plan.record(&node, "a", &StepResult::Began, "boot", &RunId(life).to_string(), "2026-01-01T03:00:00Z");
    let roll = doc.expect("its turn").task_of(&node, "boot", "another life");
    for (zookeeper, kafka, repeats) in [
        (life - 9000, life - 8999, true),
        (life, life + 5000, true),
        (life, began + 4000, true),
        (began + 4000, began + 4001, false),
    ] {
        let driver = adopts(zookeeper, kafka, roll.clone());
        let checks = driver.done.iter().any(|action| matches!(action, Action::Announce(Notice::RollTurn { .. })));
        assert_eq!(checks, repeats, "{zookeeper}, {kafka}");
    }
}

#[test]
fn a_stop_does_not_wait_for_a_broker_that_the_controllers_reject() {
    let mut driver = Driver::new(Roles::BOTH);
    start(&mut driver);
    driver.polls(2, |second| Progress { rejected: true, ..writes(second) });
    let waits = driver.supervisor.view(driver.now).waiting_for;
    assert!(waits.iter().any(|waiting| waiting.reason.code() == "cluster-id-mismatch"), "{waits:?}");
    driver.stop();
    assert!(driver.ends(Role::Kafka), "{:?}", driver.done);
}

/// A supervisor that has adopted a ZooKeeper server and a broker with these run ids, and has read its task.
fn adopts(zookeeper: u64, kafka: u64, task: RollTask) -> Driver {
    let run = |role, run| {
        let liveness = Liveness::Alive { pid: 10, age: Duration::from_secs(60) };
        FoundRun {
            role,
            run: RunId(run),
            liveness,
            sessions: Vec::new(),
            served: true,
            shutdown_announced: false,
            passed_watch: false,
        }
    };
    let runs = vec![run(Role::ZooKeeper, zookeeper), run(Role::Kafka, kafka)];
    let mut driver = Driver::after(Roles::BOTH, &FoundRuns { runs });
    (driver.zookeeper, driver.kafka) = (RunId(zookeeper), RunId(kafka));
    driver.tell(Event::QuorumMember { run: driver.zookeeper, outcome: QuorumAnswer::Serving(QuorumRole::Follower) });
    driver.reads(task);
    driver
}

/// A node that has passed the checks of a step for these services, and has recorded its beginning.
fn restarts(services: &[Role]) -> Driver {
    let task = RollTask::Begin { id: "a".into(), verb: RollVerb::Restart, services: services.to_vec() };
    let (mut driver, mut next) = (adopts(101, 102, task), 0);
    for _ in 0..5 {
        driver.pass(Duration::from_millis(1));
        let (at, answer) = (driver.done.iter().enumerate().skip(next))
            .find_map(|(at, action)| {
                let Action::Probe(probe) = action else { return None };
                let answer = match *probe {
                    Probe::Successor { ask, .. } => Event::Successor { ask, outcome: Ok(()) },
                    Probe::Safety { ask, .. } => Event::Safety { ask, outcome: SafetyOutcome::Allowed(Vec::new()) },
                    Probe::Lock { ask, .. } => Event::Lock { ask, outcome: TokenOutcome::Held },
                    Probe::RecordStep { ask, .. } => Event::StepRecorded { ask, outcome: MarkOutcome::Marked },
                    _ => return None,
                };
                Some((at, answer))
            })
            .expect("the check of the configuration, the safety check, the lock, the safety check, the record");
        assert!(!driver.ends(Role::Kafka) && !driver.ends(Role::ZooKeeper));
        next = at + 1;
        driver.tell(answer);
    }
    driver
}

impl Driver {
    fn stops(&mut self, role: Role) {
        let run = if role == Role::Kafka { self.kafka } else { self.zookeeper };
        self.tell(Event::Exited { role, run, status: ExitStatus::Code(143), evidence: Evidence::default() });
    }
}

#[test]
fn a_step_with_one_service_stops_only_that_before_the_reload() {
    for (named, other) in [(Role::Kafka, Role::ZooKeeper), (Role::ZooKeeper, Role::Kafka)] {
        let mut driver = restarts(&[named]);
        assert!(driver.ends(named) && !driver.done.contains(&Action::RestartInPlace), "{:?}", driver.done);
        let waits = driver.supervisor.view(driver.now).waiting_for;
        assert!(
            !waits
                .iter()
                .any(|it| matches!(it.reason, WaitReason::KafkaFirst { .. } | WaitReason::StopDeferred { .. }))
        );
        driver.stops(named);
        assert!(!driver.ends(other) && driver.done.contains(&Action::RestartInPlace), "{:?}", driver.done);
    }
}

#[test]
fn all_services_stop_if_the_step_names_all_or_the_node_is_stopped_meanwhile() {
    let mut stopped = restarts(&[Role::Kafka]);
    stopped.stop();
    let all = restarts(&[Role::ZooKeeper, Role::Kafka]);
    for (mut driver, end) in [(stopped, Action::Finish { clean: true }), (all, Action::RestartInPlace)] {
        assert!(!driver.ends(Role::ZooKeeper));
        driver.stops(Role::Kafka);
        assert!(driver.ends(Role::ZooKeeper) && !driver.done.contains(&end));
        driver.stops(Role::ZooKeeper);
        assert!(driver.done.contains(&end), "{:?}", driver.done);
    }
}

#[test]
fn a_step_with_one_service_is_repeated_only_if_that_service_is_older_than_it() {
    for (named, repeats) in [(Role::Kafka, false), (Role::ZooKeeper, true)] {
        let (id, verb, services) = ("a".into(), RollVerb::Restart, vec![named]);
        let task = RollTask::Finish {
            id,
            verb,
            services,
            this_life: false,
            this_boot: true,
            tries: 1,
            new_runs_from: Some(200),
            caution: Caution::Full,
        };
        let driver = adopts(101, 201, task);
        assert_eq!(
            driver.done.iter().any(|action| matches!(action, Action::Announce(Notice::RollTurn { .. }))),
            repeats
        );
    }
}

fn in_state_d(disk_waits: u64) -> Progress {
    Progress { state: kafka_node_core::model::ProcessState::Uninterruptible, disk_waits, ..Progress::default() }
}

impl Driver {
    /// Lets these seconds pass, in which ZooKeeper is serving, and a thread of the broker waits for a disk and wakes
    /// up. `stalled`: since then the disk has completed no write.
    fn waits_for_disk(&mut self, seconds: u64, stalled: Option<Moment>) {
        self.waits_for_device(seconds, in_state_d, DeviceActivity::Quiet, stalled);
    }

    /// `probed`: since then the write of the probe is pending.
    fn waits_for_device(
        &mut self,
        seconds: u64,
        counters: fn(u64) -> Progress,
        device: DeviceActivity,
        probed: Option<Moment>,
    ) {
        for _ in 0..seconds {
            let outcome = QuorumAnswer::Serving(QuorumRole::Follower);
            self.tell(Event::QuorumMember { run: self.zookeeper, outcome });
            self.polls(1, counters);
            let pending = probed.map(|since| StalledDirectory {
                role: Role::Kafka,
                path: "/data".into(),
                since: if device == DeviceActivity::Busy { Duration::ZERO } else { self.now.since(since) },
                device,
            });
            self.tell(Event::Disks { pending: pending.into_iter().collect() });
        }
    }
}

#[test]
fn a_flush_goes_on_until_its_disk_is_stalled_and_the_stop_then_ends_without_the_broker() {
    let mut driver = Driver::new(Roles::BOTH);
    serve(&mut driver);
    driver.stop();
    driver.waits_for_disk(1800, None);
    let stalled = Some(driver.now);
    driver.waits_for_disk(299, stalled);
    assert!(!driver.kills());
    while !driver.kills() {
        assert!(driver.now.since_origin().as_secs() < 2140, "no SIGKILL");
        driver.waits_for_disk(1, stalled);
    }
    driver.waits_for_disk(28, stalled);
    assert!(driver.says("has not written anything") && !driver.ends(Role::ZooKeeper));
    driver.waits_for_disk(2, stalled);
    assert!(driver.says("has survived SIGKILL") && driver.ends(Role::ZooKeeper));
    driver.stops(Role::ZooKeeper);
    assert!(driver.done.contains(&Action::Finish { clean: false }), "{:?}", driver.done.last());
    assert!(!driver.done.iter().any(|action| matches!(action, Action::ForgetRun { role: Role::Kafka, .. })));
    assert_eq!(driver.supervisor.view(driver.now).status, "stopped, but not cleanly");
}

/// Asserts that a broker which writes nothing in its stop is killed after an hour, and not before.
fn flushes_for_an_hour(counters: fn(u64) -> Progress, device: DeviceActivity) {
    let mut driver = Driver::new(Roles::BOTH);
    serve(&mut driver);
    driver.stop();
    let probed = Some(driver.now);
    driver.waits_for_device(3590, counters, device, probed);
    assert!(!driver.kills());
    driver.waits_for_device(45, counters, device, probed);
    assert!(driver.kills());
}

#[test]
fn a_flush_without_a_block_device_goes_on_although_the_probe_waits_behind_it() {
    flushes_for_an_hour(in_state_d, DeviceActivity::Unknown);
}

#[test]
fn a_flush_whose_thread_never_wakes_up_goes_on_while_its_device_completes_writes() {
    flushes_for_an_hour(|_| in_state_d(7), DeviceActivity::Busy);
}

#[test]
fn a_restart_keeps_the_quorum_member_while_the_broker_survives_sigkill_but_a_stop_ends_it() {
    let mut driver = restarts(&[Role::ZooKeeper, Role::Kafka]);
    driver.waits_for_disk(600, Some(driver.now));
    assert!(driver.kills() && !driver.ends(Role::ZooKeeper));
    driver.stop();
    assert!(driver.ends(Role::ZooKeeper));
    driver.stops(Role::ZooKeeper);
    assert!(driver.done.contains(&Action::Finish { clean: false }));
}

/// Java 25 with a full heap: each collection takes 20 s, and shows in the counters only when it has ended.
fn collects_in_vain(second: u64) -> Progress {
    let stopped = Duration::from_secs(second / 20 * 20);
    let jvm =
        JvmCounters { stopped, heap_used: 99, heap_max: 100, is_collecting_untimed: true, ..JvmCounters::default() };
    Progress { cpu: Duration::from_secs(second), jvm: Some(jvm), ..Progress::default() }
}

#[test]
fn long_futile_collections_of_java_25_are_no_progress_of_a_stop() {
    let mut driver = Driver::new(Roles::BOTH);
    serve(&mut driver);
    driver.stop();
    driver.polls(305, collects_in_vain);
    assert!(driver.kills() && !driver.says("makes progress"));
}

#[test]
fn an_order_to_stop_all_nodes_stops_only_those_that_it_binds() {
    for (binds, powers_off, stops) in [
        (Binds::All, false, true),
        (Binds::PoweringOff, true, true),
        (Binds::PoweringOff, false, false),
        (Binds::Nobody, true, false),
        (Binds::Nobody, false, false),
    ] {
        let mut driver = Driver::gated(Roles::BOTH, None, &FoundRuns::default(), Gate::Always);
        serve(&mut driver);
        driver.reads(RollTask::Rest);
        if powers_off {
            driver.stop();
        }
        driver.works(6, &if powers_off { POWER_OFF } else { SystemOutcome::Staying });
        driver.reads_with(RollTask::Rest, Some(ClusterStop { number: 1, text: "requested".to_owned(), binds }));
        assert_eq!(driver.ends(Role::Kafka), stops, "{binds:?}, {powers_off}");
    }
}

fn order() -> Option<ClusterStop> {
    Some(ClusterStop { number: 7, text: "requested".to_owned(), binds: Binds::All })
}

fn other(node: &str) -> Witness {
    Witness {
        node: NodeName::new(node),
        session: None,
        silent: Vec::new(),
        is_stopping: false,
        started_after_stop: None,
    }
}

#[test]
fn an_order_to_stop_all_nodes_is_not_followed_if_the_cluster_may_have_started_again() {
    for (unread, started_after_stop, stops) in
        [(20, None, true), (20, Some(6), true), (20, Some(7), false), (40, None, false)]
    {
        let mut driver = Driver::new(Roles::BOTH);
        serve(&mut driver);
        driver.reads(RollTask::Rest);
        driver.works(unread, &SystemOutcome::Staying);
        driver.reads_beside(RollTask::Rest, order(), vec![Witness { started_after_stop, ..other("kafkanode2") }]);
        assert_eq!(driver.says("too late"), !stops, "{unread} s, {started_after_stop:?}");
        driver.works(6, &SystemOutcome::Staying);
        driver.reads_with(RollTask::Rest, order());
        assert_eq!(driver.ends(Role::Kafka), stops, "{unread} s, {started_after_stop:?}");
    }
}

#[test]
fn after_a_gap_an_order_to_stop_all_nodes_is_followed_only_if_another_node_keeps_stopping() {
    let stopping = Witness { is_stopping: true, ..other("kafkanode2") };
    let started = Witness { started_after_stop: Some(7), ..other("kafkanode3") };
    // The presence of a node that has stopped without a quorum outlasts the next start for some seconds.
    for (later, stops) in
        [(vec![stopping.clone()], true), (Vec::new(), false), (vec![stopping.clone(), started], false)]
    {
        let mut driver = Driver::new(Roles::BOTH);
        serve(&mut driver);
        driver.reads(RollTask::Rest);
        driver.works(40, &SystemOutcome::Staying);
        for _ in 0..3 {
            driver.reads_beside(RollTask::Rest, order(), vec![stopping.clone()]);
            driver.works(6, &SystemOutcome::Staying);
        }
        for _ in 0..3 {
            assert!(!driver.ends(Role::Kafka), "{later:?}");
            driver.reads_beside(RollTask::Rest, order(), later.clone());
            driver.works(6, &SystemOutcome::Staying);
        }
        assert_eq!(driver.ends(Role::Kafka), stops, "{later:?}");
    }
}

#[test]
fn in_a_stop_of_all_nodes_zookeeper_waits_for_those_that_need_it_but_not_forever() {
    let stopping = |node| Witness { is_stopping: true, ..other(node) };
    for (witness, waits) in
        [(other("kafkanode2"), true), (stopping("kafkanode2"), false), (stopping("kafkanode4"), true)]
    {
        let mut driver = Driver::new(Roles::only(Role::ZooKeeper));
        driver.quorum();
        driver.reads(RollTask::Rest);
        driver.works(6, &SystemOutcome::Staying);
        driver.reads_beside(RollTask::Rest, order(), vec![witness.clone()]);
        driver.works(290, &SystemOutcome::Staying);
        assert_eq!(driver.ends(Role::ZooKeeper), !waits, "{witness:?}");
        driver.works(11, &SystemOutcome::Staying);
        assert!(driver.ends(Role::ZooKeeper), "{witness:?}");
    }
}

#[test]
fn a_node_that_has_started_after_the_order_to_stop_says_so_at_once() {
    let mut driver = Driver::gated(Roles::BOTH, None, &FoundRuns::default(), Gate::Always);
    serve(&mut driver);
    driver.reads_with(RollTask::Rest, Some(ClusterStop { number: 7, text: "requested".to_owned(), binds: Binds::All }));
    assert_eq!(driver.supervisor.started_after_stop(), Some(7));
    assert!(!driver.ends(Role::Kafka));
}
