//! `core/tests/decisions/states.md`: the effect of each event in each state of the Kafka service. The test generates the
//! page with the real supervisor, so it is always current.
//!
//! A script of events brings a new supervisor into each state. Then the test applies one more event and notes the
//! effect. `UPDATE=1 cargo test --test decisions states` rewrites the page; review its diff like code.

use std::fmt::Write as _;
use std::time::Duration;

use kafka_node_core::config::Gate;
use kafka_node_core::model::{
    BrokerId, BrokerOutcome, Counted, Denial, DeviceActivity, EnsembleView, Evidence, ExitCause, ExitStatus,
    FailoverOutcome, FenceOutcome, HangKind, InSyncOutcome, LockSeen, Modes, Moment, NodeName, OffScope, Partitions,
    PeerView, PreflightOutcome, Presence, Progress, QuorumAnswer, QuorumRole, ReadinessLevel, RegistrationOutcome,
    Remedy, Rng, Role, Roles, RollTask, RunId, ServiceState, SessionId, SharedOutcome, SharedState, SpawnFailure,
    StalledDirectory, StopCause, TokenOutcome, WaitReason, WatchdogOff,
};
use kafka_node_core::supervisor::{Action, Event, FoundRun, FoundRuns, Liveness, Policy, Probe, RunFact, Supervisor};

mod access;
mod election;
mod former;
mod stops;
mod watchdog;

/// A supervisor controlled by the test, with the runs and requests that it started.
struct Driver {
    supervisor: Supervisor,
    now: Moment,
    zookeeper: RunId,
    kafka: RunId,
    /// The run of the other quorum member.
    other: RunId,
    other_member: Option<Role>,
    ask: u64,
    fence: u64,
    failover: u64,
    done: Vec<Action>,
}

fn policy(roles: Roles, other_member: Option<Role>, gate: Gate) -> Policy {
    Policy {
        renews_for: None,
        combined: false,
        roles,
        broker: BrokerId(1),
        advertised: String::from("kafkanode1:9092"),
        quorum: if roles.controller { Role::Controller } else { Role::ZooKeeper },
        other_member,
        peers: vec![NodeName::new("kafkanode2"), NodeName::new("kafkanode3")],
        dynamic: false,
        level: ReadinessLevel::Serving,
        probe_interval: Duration::from_secs(2),
        hang_after: Duration::from_secs(10),
        slow_after: Duration::from_secs(60),
        fence_after: Duration::from_secs(6),
        stalled_after: Duration::from_secs(5),
        modes: Modes::default(),
        budget: 2,
        budget_period: Duration::from_secs(3600),
        grace: Duration::from_secs(300),
        gate,
        gate_limit: Duration::from_secs(900),
        power_off_limit: Duration::from_secs(20),
        settle: Duration::from_secs(60),
        is_settle_set: false,
        others: if roles.controller { vec![NodeName::new("kafkanode2")] } else { Vec::new() },
        without_server: vec![NodeName::new("kafkanode4")],
        leaving: Vec::new(),
        election_turn: None,
        first_run: RunId(1),
    }
}

impl Driver {
    fn new(roles: Roles) -> Driver {
        Driver::after(roles, &FoundRuns::default())
    }

    /// A supervisor that replaces a previous one.
    fn after(roles: Roles, past: &FoundRuns) -> Driver {
        Driver::with(roles, None, past)
    }

    /// A supervisor of a node that has another quorum member, because the cluster migrates from ZooKeeper to KRaft.
    fn with(roles: Roles, other_member: Option<Role>, past: &FoundRuns) -> Driver {
        Driver::gated(roles, other_member, past, Gate::Never)
    }

    /// A supervisor whose stops wait for the safety check as `gate` says.
    fn gated(roles: Roles, other_member: Option<Role>, past: &FoundRuns, gate: Gate) -> Driver {
        Driver::of(policy(roles, other_member, gate), past)
    }

    fn of(policy: Policy, past: &FoundRuns) -> Driver {
        let other_member = policy.other_member;
        let supervisor = Supervisor::new(policy, past, Moment::ZERO, Rng::new(7));
        let mut driver = Driver {
            supervisor,
            now: Moment::ZERO,
            zookeeper: RunId(0),
            kafka: RunId(0),
            other: RunId(0),
            other_member,
            ask: 0,
            fence: 0,
            failover: 0,
            done: Vec::new(),
        };
        driver.collect();
        driver
    }

    fn collect(&mut self) {
        let other = self.other_member;
        while let Some(action) = self.supervisor.poll_action() {
            match &action {
                Action::Spawn { role, run } if Some(*role) == other => self.other = *run,
                Action::Spawn { role: Role::ZooKeeper | Role::Controller, run } => self.zookeeper = *run,
                Action::Spawn { role: Role::Kafka, run } => self.kafka = *run,
                Action::Probe(Probe::Registration { ask }) => self.ask = *ask,
                Action::Probe(Probe::Fence { ask, .. }) => self.fence = *ask,
                Action::Probe(Probe::Failover { ask }) => self.failover = *ask,
                _ => {}
            }
            self.done.push(action);
        }
    }

    fn tell(&mut self, event: Event) {
        self.supervisor.handle_event(self.now, event);
        self.collect();
    }

    fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(at) = self.supervisor.poll_timeout().filter(|at| *at <= end) {
            self.now = at.max(self.now);
            self.supervisor.handle_timeout(self.now);
            self.collect();
        }
        self.now = end;
    }

    /// Lets these seconds pass. The broker's counters are read in each, and depend on the seconds since the start.
    fn polls(&mut self, seconds: u64, counters: fn(u64) -> Progress) {
        for _ in 0..seconds {
            self.pass(Duration::from_secs(1));
            let progress = counters(self.now.since_origin().as_secs());
            self.tell(Event::Progress { role: Role::Kafka, run: self.kafka, progress });
        }
    }

    fn state(&self) -> ServiceState {
        let view = self.supervisor.view(self.now);
        view.services.iter().find(|s| s.role == Role::Kafka).expect("the node has a broker").state
    }

    fn quorum(&mut self) {
        self.tell(Event::Preflight { role: Role::ZooKeeper, outcome: PreflightOutcome::Passed });
        self.tell(Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Passed });
        self.tell(Event::Spawned { role: Role::ZooKeeper, run: self.zookeeper, pid: 10 });
        let outcome = QuorumAnswer::Serving(QuorumRole::Follower);
        self.tell(Event::QuorumMember { run: self.zookeeper, outcome });
    }

    fn registration(&mut self, outcome: RegistrationOutcome) {
        if self.state() == ServiceState::Ready {
            self.pass(Duration::from_secs(3)); // until it is asked again
        }
        self.tell(Event::Registration { ask: self.ask, outcome });
    }

    fn absent(&mut self) {
        self.registration(RegistrationOutcome::Absent);
    }

    fn held(&mut self) {
        let endpoint = "kafkanode1:9092".into();
        self.registration(RegistrationOutcome::Held { session: SessionId(0xa), endpoint });
    }

    fn answers(&mut self) {
        let outcome =
            BrokerOutcome::Responds { lists_itself: true, controller: Some(BrokerId(1)), brokers: Vec::new() };
        self.tell(Event::Broker { run: self.kafka, outcome });
    }

    fn spawned(&mut self) {
        self.tell(Event::Spawned { role: Role::Kafka, run: self.kafka, pid: 20 });
    }

    fn stop(&mut self) {
        self.tell(Event::Stop { cause: StopCause::Command { uid: 0 } });
    }

    fn exited(&mut self, code: i32) {
        self.tell(Event::Exited {
            role: Role::Kafka,
            run: self.kafka,
            status: ExitStatus::Code(code),
            evidence: Evidence::default(),
        });
    }
}

/// Brings a new supervisor into a state. The name is the state, and the way into it if there are several.
type Script = (&'static str, ServiceState, fn(&mut Driver));

const STATES: [Script; 12] = [
    ("waiting (no quorum)", ServiceState::Waiting, |_| {}),
    ("waiting (registration asked)", ServiceState::Waiting, |d| d.quorum()),
    ("starting (ordered)", ServiceState::Starting, |d| {
        d.quorum();
        d.absent();
    }),
    ("starting (process runs)", ServiceState::Starting, start),
    ("starting (stop deferred)", ServiceState::Starting, |d| {
        start(d);
        d.stop();
    }),
    ("up (answers, unregistered)", ServiceState::Up, |d| {
        start(d);
        d.answers();
    }),
    ("ready", ServiceState::Ready, serve),
    ("terminating", ServiceState::Terminating, |d| {
        serve(d);
        d.stop();
    }),
    ("killing", ServiceState::Killing, |d| {
        serve(d);
        d.stop();
        d.polls(301, |_| Progress::default());
    }),
    ("backoff", ServiceState::Backoff, |d| {
        serve(d);
        d.exited(1); // its pause is zero, and ends with the next look at the clock
        d.tell(Event::Fence { ask: d.fence, outcome: FenceOutcome::AlreadyClosed });
        d.quorum();
        d.pass(Duration::from_millis(1));
        d.absent();
        d.spawned();
        d.exited(1);
    }),
    ("failed", ServiceState::Failed, |d| {
        d.quorum();
        d.absent();
        let failure = SpawnFailure::Missing("/usr/lib/jvm/jre-11/bin/java".into());
        d.tell(Event::SpawnFailed { role: Role::Kafka, run: d.kafka, failure });
    }),
    ("down", ServiceState::Down, |d| {
        serve(d);
        d.stop();
        d.exited(143);
    }),
];

fn start(d: &mut Driver) {
    d.quorum();
    d.absent();
    d.spawned();
}

fn serve(d: &mut Driver) {
    start(d);
    d.answers();
    d.held();
}

/// An event, and the function that sends it.
type Told = (&'static str, fn(&mut Driver));

const EVENTS: [Told; 19] = [
    ("preflight clear", |d| d.tell(Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Passed })),
    ("preflight held", |d| {
        let held = vec![WaitReason::PortHeld { port: 9092, holder: "pid 7 (nc)".into() }];
        d.tell(Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Blocked(held) });
    }),
    ("registration absent", Driver::absent),
    ("registration held", Driver::held),
    ("registration unreadable", |d| d.registration(RegistrationOutcome::Unreadable("no session".into()))),
    ("spawned", Driver::spawned),
    ("spawn failed", |d| {
        let failure = SpawnFailure::Resources("fork: EAGAIN".into());
        d.tell(Event::SpawnFailed { role: Role::Kafka, run: d.kafka, failure });
    }),
    ("exited 143", |d| d.exited(143)),
    ("exited 1", |d| d.exited(1)),
    ("old run exited", |d| {
        let run = RunId(u64::MAX);
        d.tell(Event::Exited { role: Role::Kafka, run, status: ExitStatus::Code(1), evidence: Evidence::default() });
    }),
    ("broker answers", Driver::answers),
    ("broker refuses", |d| d.tell(Event::Broker { run: d.kafka, outcome: BrokerOutcome::Refused })),
    ("in sync", |d| {
        let outcome = InSyncOutcome::Seen(Partitions { replicas: 3, leads: 1, ..Partitions::default() });
        d.tell(Event::InSync { run: d.kafka, outcome });
    }),
    ("progress", |d| {
        let progress = Progress { recovery_steps: 1, recovering: true, ..Progress::default() };
        d.tell(Event::Progress { role: Role::Kafka, run: d.kafka, progress });
    }),
    ("its session named", |d| d.tell(Event::Session { run: d.kafka, session: SessionId(0x2a) })),
    ("fence: removed", |d| {
        d.tell(Event::Fence { ask: d.fence, outcome: FenceOutcome::Closed });
    }),
    ("quorum lost", |d| d.tell(Event::QuorumMember { run: d.zookeeper, outcome: QuorumAnswer::NotServing })),
    ("stop", Driver::stop),
    ("10 min pass", |d| d.pass(Duration::from_secs(600))),
];

/// The effect of an event: the new state if it changed, and the actions and notices. Probes are left out, because they
/// are periodic.
fn outcome(driver: &Driver, before: ServiceState) -> String {
    let mut text = String::new();
    if driver.state() != before {
        let _ = write!(text, "**{}**", driver.state());
    }
    for action in &driver.done {
        let said = match action {
            Action::Probe(Probe::Fence { session, .. }) => format!("fence session {session}"),
            Action::Probe(_) | Action::ForgetRun { .. } => continue,
            Action::RecordFact { fact, .. } => format!("record {fact:?}"),
            Action::TerminateAgain { role, .. } => format!("SIGTERM {role} again"),
            Action::Dump { role, .. } => format!("SIGQUIT {role}"),
            Action::SyncSnapshots => "sync ZooKeeper's snapshots".to_owned(),
            Action::RecordIntervention(action) => format!("record {action:?}"),
            Action::EndEpoch => "end the epoch".to_owned(),
            Action::ResignController => "resign as the controller".to_owned(),
            Action::SpawnVoter { .. } => "start only the controller".to_owned(),
            Action::UseSettings { role, .. } => format!("change the settings of {role}"),
            Action::ForgetReplacement => "forget the replacement of the voter".to_owned(),
            Action::KeepFenced { session } => format!("keep session {session} fenced"),
            Action::ReleaseToken => "give the token back".to_owned(),
            Action::AnswerAsZooKeeper { .. } => "answer kafka as ZooKeeper".to_owned(),
            Action::Announce(notice) => format!("\"{notice}\""),
            Action::Spawn { role, .. } => format!("spawn {role}"),
            Action::Terminate { role, .. } => format!("SIGTERM {role}"),
            Action::Kill { role, .. } => format!("SIGKILL {role}"),
            Action::Ready => "READY=1".to_owned(),
            Action::Stopping => "STOPPING=1".to_owned(),
            Action::RestartInPlace => "start this program anew".to_owned(),
            Action::Reboot | Action::AnswerReboot(_) => "reboot".to_owned(),
            Action::OrderClusterStop => "order all nodes to stop".to_owned(),
            Action::WithdrawClusterStop => "withdraw the order to stop all nodes".to_owned(),
            Action::Finish { clean } => format!("finish (clean: {clean})"),
        };
        let _ = write!(text, "{}{said}", if text.is_empty() { "" } else { "; " });
    }
    if text.is_empty() { "nothing".to_owned() } else { text }
}

fn page() -> String {
    let mut page = String::from(
        "# Kafka's lane: every state x event\n\n\
         Written by `core/tests/decisions/states.rs` from the supervisor itself (`UPDATE=1 cargo test --test decisions states`). A bold word is the new \
         state of the lane; what follows was ordered or said. \"nothing\" includes taking a fact in and asking the next question.\n",
    );
    for (state, expected, script) in STATES {
        let _ = write!(page, "\n## {state}\n\n| event | what comes of it |\n| --- | --- |\n");
        for (event, apply) in EVENTS {
            let mut driver = Driver::new(Roles::BOTH);
            script(&mut driver);
            assert_eq!(driver.state(), expected, "the script for `{state}` does not lead there");
            driver.done.clear();
            apply(&mut driver);
            let _ = writeln!(page, "| {event} | {} |", outcome(&driver, expected));
        }
    }
    page
}

#[test]
fn a_node_without_a_zookeeper_of_its_own_tells_the_others_that_it_is_well() {
    let mut driver = Driver::new(Roles { zookeeper: false, controller: false, kafka: true });
    let serving = |name| PeerView { name, answer: QuorumAnswer::Serving(QuorumRole::Follower) };
    let peers = ["kafkanode2", "kafkanode3"].map(NodeName::new).map(serving).to_vec();
    driver.tell(Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Passed });
    driver.tell(Event::Ensemble { view: EnsembleView { peers, ..EnsembleView::default() } });
    driver.absent();
    driver.spawned();
    driver.answers();
    driver.held();
    let partitions = Partitions { replicas: 3, ..Partitions::default() };
    driver.tell(Event::InSync { run: driver.kafka, outcome: InSyncOutcome::Seen(partitions) });
    let asked = driver.done.iter().rev().find_map(|action| match action {
        Action::Probe(Probe::SharedState { ask, .. }) => Some(*ask),
        _ => None,
    });
    let outcome = SharedOutcome::Unread("as long as it was not well".to_owned());
    driver.tell(Event::SharedState { ask: asked.expect("it tells them something"), outcome });
    driver.done.clear();
    driver.pass(Duration::from_secs(8));
    let well =
        |action: &Action| matches!(action, Action::Probe(Probe::SharedState { presence, .. }) if presence.healthy);
    assert!(driver.done.iter().any(well), "{:?}", driver.done);
}

/// A KRaft node with a ready broker.
fn without_zookeeper() -> Driver {
    let mut driver = Driver::new(Roles { zookeeper: false, controller: true, kafka: true });
    driver.tell(Event::Preflight { role: Role::Controller, outcome: PreflightOutcome::Passed });
    driver.tell(Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Passed });
    driver.tell(Event::Spawned { role: Role::Controller, run: driver.zookeeper, pid: 10 });
    driver.tell(Event::QuorumMember { run: driver.zookeeper, outcome: QuorumAnswer::NotServing });
    assert_eq!(driver.state(), ServiceState::Waiting, "there is no quorum yet");
    driver.tell(Event::QuorumMember { run: driver.zookeeper, outcome: QuorumAnswer::Serving(QuorumRole::Leader) });
    driver.absent();
    driver.spawned();
    driver.tell(Event::Session { run: driver.kafka, session: SessionId(26) });
    driver.answers();
    assert_eq!(driver.state(), ServiceState::Ready, "its own metadata lists it");
    driver.done.clear();
    driver
}

#[test]
fn a_controller_without_a_vote_is_not_ready() {
    let mut driver = without_zookeeper();
    driver.tell(Event::QuorumMember { run: driver.zookeeper, outcome: QuorumAnswer::NotVoter });
    assert!(driver.says("only as an observer"), "{:?}", driver.done);
    assert!(!driver.ends(Role::Controller) && !driver.ends(Role::Kafka));
}

#[test]
fn a_dead_broker_is_fenced_by_the_epoch_that_it_named() {
    let mut driver = without_zookeeper();
    driver.exited(137);
    let fences = |action: &Action| matches!(action, Action::Probe(Probe::Fence { session: SessionId(26), .. }));
    assert!(driver.done.iter().any(fences), "{:?}", driver.done);
}

#[test]
fn a_broker_that_shuts_down_unasked_is_fenced_whatever_the_watchdog_may_do() {
    let fences = |driver: &Driver| {
        driver.done.iter().any(|it| matches!(it, Action::Probe(Probe::Fence { session: SessionId(26), .. })))
    };
    let mut driver = without_zookeeper();
    driver.tell(Event::ShutsDown { run: RunId(u64::MAX) });
    assert!(!fences(&driver), "an earlier run");
    driver.tell(Event::ShutsDown { run: driver.kafka });
    assert!(fences(&driver), "{:?}", driver.done);
    driver.tell(Event::Fence { ask: driver.fence, outcome: FenceOutcome::Failed("an election".into()) });
    driver.done.clear();
    let (by, because, since) = ("root".to_owned(), String::new(), String::new());
    driver.tell(Event::Watchdog { off: Some(WatchdogOff { by, because, since, until: None, scope: OffScope::Node }) });
    driver.pass(Duration::from_secs(1));
    assert!(fences(&driver), "it is repeated: {:?}", driver.done);

    let mut driver = without_zookeeper();
    driver.stop();
    driver.tell(Event::ShutsDown { run: driver.kafka });
    assert!(driver.ends(Role::Kafka) && !fences(&driver), "{:?}", driver.done);
}

impl Driver {
    /// Its broker, or its controller, has stopped cleanly.
    fn stopped(&mut self, role: Role) {
        let run = match role {
            Role::Kafka => self.kafka,
            role if Some(role) == self.other_member => self.other,
            Role::ZooKeeper | Role::Controller => self.zookeeper,
        };
        let evidence = Evidence { said_stopped: true, ..Evidence::default() };
        self.tell(Event::Exited { role, run, status: ExitStatus::Code(143), evidence });
    }

    fn ends(&self, role: Role) -> bool {
        self.done.iter().any(|action| matches!(action, Action::Terminate { role: whose, .. } if *whose == role))
    }
}

#[test]
fn a_controller_leaves_when_its_broker_is_fenced_or_cannot_be() {
    let mut driver = without_zookeeper();
    driver.stop();
    driver.stopped(Role::Kafka);
    let fences = |action: &Action| matches!(action, Action::Probe(Probe::Fence { .. }));
    assert!(driver.done.iter().any(fences), "{:?}", driver.done);
    assert!(!driver.ends(Role::Controller), "it may lead, and so be the one that moves the leaders");
    driver.pass(Duration::from_secs(5));
    assert!(driver.ends(Role::Controller), "5 s are the most");
}

impl Driver {
    /// The last request to the other nodes, and the presence that this node published with it.
    fn council(&self) -> (u64, Presence) {
        let asked = self.done.iter().rev().find_map(|action| match action {
            Action::Probe(Probe::SharedState { ask, presence }) => Some((*ask, presence.clone())),
            _ => None,
        });
        asked.expect("it exchanges documents with the other nodes")
    }

    fn says(&self, words: &str) -> bool {
        self.done.iter().any(|action| matches!(action, Action::Announce(notice) if notice.to_string().contains(words)))
    }
}

#[test]
fn the_session_of_the_registration_counts_and_not_that_of_an_authorizer() {
    let mut driver = Driver::new(Roles::BOTH);
    start(&mut driver);
    for session in [0x9, 0xa, 0xb] {
        driver.tell(Event::Session { run: driver.kafka, session: SessionId(session) });
    }
    driver.answers();
    driver.held();
    driver.reads(RollTask::Rest);
    driver.pass(Duration::from_secs(6));
    assert_eq!(driver.council().1.session, Some(SessionId(0xa)));
    let last = driver.done.iter().rev().find_map(|action| match action {
        Action::RecordFact { fact: RunFact::Session(session), .. } => Some(*session),
        _ => None,
    });
    assert_eq!(last, Some(SessionId(0xa)), "the next supervisor takes the last one for it");
    // Both clients reconnect after ZooKeeper has elected a leader.
    for session in [0xb, 0xa] {
        driver.tell(Event::Session { run: driver.kafka, session: SessionId(session) });
    }
    driver.held();
    assert!(!driver.says("new ZooKeeper session"), "{:?}", driver.done);
}

#[test]
fn a_session_is_closed_before_it_is_known_how_its_broker_died() {
    let mut driver = Driver::new(Roles::BOTH);
    serve(&mut driver);
    driver.tell(Event::Session { run: driver.kafka, session: SessionId(0xa) });
    driver.done.clear();
    driver.tell(Event::Died { role: Role::Kafka, run: driver.kafka });
    let fences =
        |action: &Action| matches!(action, Action::Probe(Probe::Fence { session: SessionId(0xa), exited: true, .. }));
    assert!(driver.done.iter().any(fences), "{:?}", driver.done);
    driver.tell(Event::Fence { ask: driver.fence, outcome: FenceOutcome::Closed });
    driver.done.clear();
    driver.exited(1);
    assert!(!driver.done.iter().any(fences), "once is enough: {:?}", driver.done);
    assert!(driver.done.iter().any(|action| matches!(action, Action::ForgetRun { .. })), "{:?}", driver.done);
}

#[test]
fn an_adopted_broker_whose_shutdown_was_announced_is_restarted_and_the_reason_said() {
    let run = |role, run, sessions, retired| {
        let liveness = Liveness::Alive { pid: 10, age: Duration::from_secs(60) };
        FoundRun {
            role,
            run: RunId(run),
            liveness,
            sessions,
            served: true,
            shutdown_announced: retired,
            passed_watch: false,
        }
    };
    let runs = vec![run(Role::Controller, 1, vec![], false), run(Role::Kafka, 2, vec![SessionId(26)], true)];
    let mut driver = Driver::after(Roles { zookeeper: false, controller: true, kafka: true }, &FoundRuns { runs });
    (driver.zookeeper, driver.kafka) = (RunId(1), RunId(2));
    driver.answers();
    assert!(!driver.ends(Role::Kafka), "there is no quorum");
    driver.tell(Event::QuorumMember { run: driver.zookeeper, outcome: QuorumAnswer::Serving(QuorumRole::Leader) });
    let asked = driver.done.iter().rev().find_map(|action| match action {
        Action::Probe(Probe::Token { ask, remedy: Remedy::Restart { kind: HangKind::ShutdownAnnounced, .. } }) => {
            Some(*ask)
        }
        _ => None,
    });
    driver.tell(Event::Token { ask: asked.expect("one node restarts at a time"), outcome: TokenOutcome::Held });
    assert!(driver.ends(Role::Kafka), "{:?}", driver.done);
    assert!(driver.says("cannot join any ISR until it restarts"), "{:?}", driver.done);
}

#[test]
fn a_broker_that_cannot_change_its_in_sync_replicas_is_restarted_with_the_token() {
    let mut driver = without_zookeeper();
    let progress = Progress { isr_frozen: true, ..Progress::default() };
    driver.tell(Event::Progress { role: Role::Kafka, run: driver.kafka, progress });
    let asked = driver.done.iter().rev().find_map(|action| match action {
        Action::Probe(Probe::Token { ask, remedy: Remedy::Restart { kind: HangKind::IsrFrozen, .. } }) => Some(*ask),
        _ => None,
    });
    assert!(!driver.ends(Role::Kafka), "another node may be restarting a broker");
    driver.tell(Event::Token { ask: asked.expect("one node restarts at a time"), outcome: TokenOutcome::Held });
    assert!(!driver.ends(Role::Kafka), "it may have the last in-sync replica");
    let asked = driver.done.iter().rev().find_map(|action| match action {
        Action::Probe(Probe::Failover { ask }) => Some(*ask),
        _ => None,
    });
    // These replicas cannot get in sync before the restart.
    let outcome = FailoverOutcome::Unsafe(vec![Denial::UnderReplicated { partitions: Counted::default() }.message()]);
    driver.tell(Event::Failover { ask: asked.expect("a failover check"), outcome });
    assert!(driver.ends(Role::Kafka) && driver.says("needs a restart"), "{:?}", driver.done);
}

#[test]
fn a_broker_on_a_stalled_disk_is_kept_fenced_until_the_disk_works_and_is_never_signalled() {
    let mut driver = without_zookeeper();
    let report = |driver: &mut Driver, seconds: Option<u64>| {
        driver.done.clear();
        driver.pass(Duration::from_secs(3));
        let stalled = |since| StalledDirectory {
            role: Role::Kafka,
            path: "/data".to_owned(),
            since,
            device: DeviceActivity::Quiet,
        };
        driver.tell(Event::Disks { pending: seconds.map(Duration::from_secs).map(stalled).into_iter().collect() });
    };
    let asked = |driver: &Driver| {
        let asked = driver.done.iter().rev().find_map(|action| match action {
            Action::Probe(Probe::Token { ask, .. } | Probe::Failover { ask }) => Some(*ask),
            _ => None,
        });
        asked.expect("a request")
    };
    let keeps = |driver: &Driver| driver.done.contains(&Action::KeepFenced { session: SessionId(26) });
    report(&mut driver, Some(2));
    report(&mut driver, Some(5));
    assert!(driver.supervisor.view(driver.now).status.contains("disk-stalled: the disk of /data"));
    driver.tell(Event::Token { ask: asked(&driver), outcome: TokenOutcome::Held });
    assert!(!keeps(&driver), "it is not known yet whether other brokers can take over");
    driver.tell(Event::Failover { ask: asked(&driver), outcome: FailoverOutcome::Safe });
    driver.tell(Event::Fence { ask: driver.fence, outcome: FenceOutcome::Closed });
    report(&mut driver, Some(8));
    assert!(keeps(&driver) && !driver.ends(Role::Kafka), "{:?}", driver.done);
    let unread = FailoverOutcome::Unsafe(vec![Denial::ViewUnread { what: "an election".to_owned() }.message()]);
    for (outcome, is_kept) in [
        (unread.clone(), true),
        (unread, false),
        (FailoverOutcome::Unneeded, true),
        // Another node has fenced its broker too, and a partition has lost its last leader.
        (FailoverOutcome::Awaited, false),
        (FailoverOutcome::Safe, false),
        (FailoverOutcome::Unneeded, true),
    ] {
        let ask = driver.failover;
        driver.tell(Event::Failover { ask, outcome });
        report(&mut driver, Some(11));
        assert_ne!(driver.failover, ask, "the check is repeated");
        assert_eq!(keeps(&driver), is_kept, "{:?}", driver.done);
    }
    report(&mut driver, None);
    report(&mut driver, None);
    assert!(!keeps(&driver), "{:?}", driver.done);
}

#[test]
fn a_broker_whose_logs_are_closed_need_not_end_by_itself() {
    let mut driver = without_zookeeper();
    driver.stop();
    let kills = |driver: &Driver| driver.done.iter().any(|action| matches!(action, Action::Kill { .. }));
    let look = |driver: &mut Driver, closed| {
        driver.pass(Duration::from_secs(2));
        let progress = Progress { closed, ..Progress::default() };
        driver.tell(Event::Progress { role: Role::Kafka, run: driver.kafka, progress });
    };
    (0..4).for_each(|_| look(&mut driver, false));
    assert!(!kills(&driver), "it has 300 s to close them");
    (0..2).for_each(|_| look(&mut driver, true));
    assert!(!kills(&driver), "it has 5 s to end");
    (0..2).for_each(|_| look(&mut driver, true));
    assert!(kills(&driver), "{:?}", driver.done);
    driver.tell(Event::Exited {
        role: Role::Kafka,
        run: driver.kafka,
        status: ExitStatus::Signal(9),
        evidence: Evidence::default(),
    });
    let view = driver.supervisor.view(driver.now);
    let broker = view.services.iter().find(|service| service.role == Role::Kafka).expect("a broker");
    assert_eq!(broker.last_exit.as_ref().map(|(_, cause)| cause), Some(&ExitCause::Stopped), "nothing was lost");
}

#[test]
fn the_page_of_states_is_fresh() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/decisions/states.md");
    let now = page();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, &now).expect("core/tests/decisions/states.md");
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        written == now,
        "core/tests/decisions/states.md is stale: UPDATE=1 cargo test --test decisions states, then read its diff"
    );
}

#[test]
fn a_controller_beside_zookeeper_blocks_nothing_and_stops_after_the_broker() {
    let mut driver = Driver::with(Roles::BOTH, Some(Role::Controller), &FoundRuns::default());
    serve(&mut driver);
    driver.tell(Event::Preflight { role: Role::Controller, outcome: PreflightOutcome::Passed });
    driver.tell(Event::Spawned { role: Role::Controller, run: driver.other, pid: 12 });
    driver.tell(Event::QuorumMember { run: driver.other, outcome: QuorumAnswer::NotServing });
    let view = driver.supervisor.view(driver.now);
    let states: Vec<_> = view.services.iter().map(|service| (service.role, service.state)).collect();
    let expected = [
        (Role::ZooKeeper, ServiceState::Ready),
        (Role::Controller, ServiceState::Up),
        (Role::Kafka, ServiceState::Ready),
    ];
    assert!(view.ready && states == expected, "the first controller has no quorum yet: {view:?}");
    driver.tell(Event::QuorumMember { run: driver.other, outcome: QuorumAnswer::Serving(QuorumRole::Follower) });
    assert_eq!(driver.supervisor.view(driver.now).services[1].state, ServiceState::Ready);

    driver.stop();
    assert!(driver.ends(Role::Kafka) && !driver.ends(Role::Controller), "the broker needs it for its shutdown");
    driver.stopped(Role::Kafka);
    assert!(driver.ends(Role::ZooKeeper) && driver.ends(Role::Controller), "{:?}", driver.done);
    driver.stopped(Role::ZooKeeper);
    assert!(!driver.done.iter().any(|action| matches!(action, Action::Finish { .. })), "one service is still running");
    driver.stopped(Role::Controller);
    assert!(driver.done.contains(&Action::Finish { clean: true }), "{:?}", driver.done);
}

#[test]
fn a_broker_starts_although_kafka_node_has_no_access_to_the_controllers() {
    let denied = || QuorumAnswer::NoAccess("the key is too long".to_owned());
    // Whether the node has a controller, and its answer. Its own certificate needs no authority.
    for own in [Some(denied()), Some(QuorumAnswer::NotServing), None] {
        let roles = Roles { zookeeper: false, controller: own.is_some(), kafka: true };
        let policy = Policy { quorum: Role::Controller, ..policy(roles, None, Gate::Never) };
        let mut driver = Driver::of(policy, &FoundRuns::default());
        driver.tell(Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Passed });
        if let Some(outcome) = own.clone() {
            driver.tell(Event::Preflight { role: Role::Controller, outcome: PreflightOutcome::Passed });
            driver.tell(Event::Spawned { role: Role::Controller, run: driver.zookeeper, pid: 12 });
            driver.tell(Event::QuorumMember { run: driver.zookeeper, outcome });
        }
        if own != Some(denied()) {
            assert_eq!(driver.ask, 0, "nothing proves a quorum, or that it cannot be proven");
            let peers = vec![PeerView { name: NodeName::new("kafkanode2"), answer: denied() }];
            driver.tell(Event::Ensemble { view: EnsembleView { peers, ..EnsembleView::default() } });
        }
        let view = driver.supervisor.view(driver.now);
        let peer = if own == Some(denied()) { "" } else { "kafkanode2: " };
        let reason = WaitReason::ControllerAccess { error: format!("{peer}the key is too long") };
        assert!(view.waiting_for.iter().any(|it| it.reason == reason), "{own:?}: {view:?}");
        driver.absent();
        assert!(driver.done.iter().any(|it| matches!(it, Action::Spawn { role: Role::Kafka, .. })), "{own:?}");
    }
}

#[test]
fn a_broker_has_time_to_register_again_after_a_stall_of_its_disk() {
    let mut driver = Driver::new(Roles::BOTH);
    serve(&mut driver);
    let mut hangs_within = |seconds, is_stalled: bool| {
        for _ in 0..seconds {
            driver.pass(Duration::from_secs(1));
            let stalled = StalledDirectory {
                role: Role::Kafka,
                path: "/data".to_owned(),
                since: Duration::from_secs(9),
                device: DeviceActivity::Quiet,
            };
            driver.tell(Event::Disks { pending: is_stalled.then_some(stalled).into_iter().collect() });
            driver.answers();
            driver.tell(Event::Registration { ask: driver.ask, outcome: RegistrationOutcome::Absent });
        }
        driver
            .done
            .iter()
            .any(|it| matches!(it, Action::Announce(kafka_node_core::model::Notice::Hangs { role: Role::Kafka, .. })))
    };
    assert!(!hangs_within(200, true) && !hangs_within(50, false));
    assert!(hangs_within(20, false));
}
