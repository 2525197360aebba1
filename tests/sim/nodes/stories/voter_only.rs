//! The supervisor of a combined node whose JVM runs only its controller, with scripted replies.

use kafka_node_core::model::{
    Evidence, ExitCause, ExitStatus, Moment, Notice, PreflightOutcome, QuorumAnswer, QuorumRole, ReadinessLevel,
    RegistrationOutcome, Rng, Role, RunId, ServiceState, StopCause, WaitReason,
};
use kafka_node_core::supervisor::{
    Action, Event, FoundRun, FoundRuns, Liveness, Policy, Probe, ServiceView, Supervisor,
};

use crate::clock::{MIN, MS, SEC, Time, to_duration};
use crate::nodes::schedule::{Cluster, Kind, Release};

const ADOPTED: RunId = RunId(77);

struct Node {
    supervisor: Supervisor,
    now: Time,
    /// The result of each check before a start.
    outcome: PreflightOutcome,
    actions: Vec<Action>,
}

fn reason() -> WaitReason {
    WaitReason::ReplicasLost { text: "orders-0".into() }
}

impl Node {
    /// The guard holds back its broker.
    fn new(level: ReadinessLevel, runs: Vec<FoundRun>) -> Node {
        let config = Cluster::new(Kind::combined(Release::Kraft4), 3).config(0);
        let policy = Policy { level, others: Vec::new(), ..Policy::from_config(&config, RunId(0)) };
        let supervisor =
            Supervisor::new(policy, &FoundRuns { runs }, Moment::from_origin(to_duration(MIN)), Rng::new(0));
        Node { supervisor, now: MIN, outcome: PreflightOutcome::OnlyVote(vec![reason()]), actions: Vec::new() }
    }

    /// Returns the node and its voter-only run.
    fn voting(level: ReadinessLevel) -> (Node, RunId) {
        let mut node = Node::new(level, Vec::new());
        node.pass(5 * SEC);
        let run = node.supervisor.voter_only().expect("a voter-only run");
        (node, run)
    }

    fn moment(&self) -> Moment {
        Moment::from_origin(to_duration(self.now))
    }

    fn send(&mut self, event: Event) {
        self.supervisor.handle_event(self.moment(), event);
    }

    fn pass(&mut self, duration: Time) {
        for _ in 0..duration / (50 * MS) {
            self.now += 50 * MS;
            self.supervisor.handle_timeout(self.moment());
            while let Some(action) = self.supervisor.poll_action() {
                self.reply(&action).into_iter().for_each(|event| self.send(event));
                self.actions.push(action);
            }
        }
    }

    fn reply(&self, action: &Action) -> Option<Event> {
        Some(match *action {
            Action::Spawn { run, .. } | Action::SpawnVoter { run } => {
                Event::Spawned { role: Role::Kafka, run, pid: 10 }
            }
            Action::Probe(Probe::Preflight { role }) => Event::Preflight { role, outcome: self.outcome.clone() },
            Action::Probe(Probe::QuorumMember { run, .. }) => {
                Event::QuorumMember { run, outcome: QuorumAnswer::Serving(QuorumRole::Follower) }
            }
            Action::Probe(Probe::Registration { ask }) => {
                Event::Registration { ask, outcome: RegistrationOutcome::Absent }
            }
            Action::Probe(ref probe) => probe.unanswered("not simulated")?,
            _ => return None,
        })
    }

    /// A controller does not log the line with which a broker ends its stop.
    fn exit(&mut self, run: RunId, status: ExitStatus) {
        self.send(Event::Exited { role: Role::Kafka, run, status, evidence: Evidence::default() });
        self.pass(2 * SEC);
    }

    fn count(&self, is_counted: impl Fn(&Action) -> bool) -> usize {
        self.actions.iter().filter(|action| is_counted(action)).count()
    }

    fn service(&self, role: Role) -> ServiceView {
        self.supervisor.view(self.moment()).services.into_iter().find(|it| it.role == role).expect("the service")
    }

    fn expect_only_a_vote(&self) {
        let view = self.supervisor.view(self.moment());
        assert!(!view.ready && view.waiting_for.iter().any(|it| it.reason == reason()), "{view:?}");
        assert_eq!(self.service(Role::Controller).state, ServiceState::Ready);
        assert_eq!((self.service(Role::Kafka).state, self.service(Role::Kafka).pid), (ServiceState::Waiting, None));
        let touches_broker = |action: &Action| match action {
            Action::Probe(probe) => matches!(probe, Probe::Broker { .. } | Probe::InSync { .. } | Probe::Fence { .. }),
            _ => {
                matches!(action, Action::Ready | Action::Spawn { .. } | Action::Terminate { .. } | Action::Kill { .. })
            }
        };
        assert_eq!(self.actions.iter().find(|action| touches_broker(action)), None);
    }
}

#[test]
fn the_broker_is_never_probed_or_ready_however_long_it_waits() {
    for level in [ReadinessLevel::Started, ReadinessLevel::Serving] {
        let (mut node, _) = Node::voting(level);
        node.pass(30 * MIN);
        node.expect_only_a_vote();
        assert_eq!(node.count(|action| matches!(action, Action::SpawnVoter { .. })), 1);
        assert_eq!(node.count(|action| matches!(action, Action::Announce(Notice::Waits { role: Role::Kafka, .. }))), 1);
    }
}

#[test]
fn a_stop_is_clean_and_not_deferred() {
    let (mut node, run) = Node::voting(ReadinessLevel::Serving);
    node.send(Event::Stop { cause: StopCause::Command { uid: 0 } });
    node.pass(SEC);
    assert!(node.actions.contains(&Action::Terminate { role: Role::Kafka, run }), "{:?}", node.actions);
    node.exit(run, ExitStatus::Code(143));
    assert_eq!(node.count(|action| matches!(action, Action::Announce(Notice::StopDeferred { .. }))), 0);
    assert!(node.actions.contains(&Action::Finish { clean: true }), "{:?}", node.actions);
}

#[test]
fn the_restart_with_the_broker_is_immediate_and_not_counted() {
    let (mut node, run) = Node::voting(ReadinessLevel::Serving);
    node.outcome = PreflightOutcome::Passed;
    node.pass(2 * SEC);
    assert!(node.actions.contains(&Action::Terminate { role: Role::Kafka, run }));
    node.exit(run, ExitStatus::Code(143));
    let broker = node.service(Role::Kafka);
    assert!(node.actions.contains(&Action::Spawn { role: Role::Kafka, run: run.next() }));
    assert_eq!((broker.restarts, broker.last_exit.map(|(_, cause)| cause)), (0, Some(ExitCause::Stopped)));
    assert_eq!(node.supervisor.voter_only(), None);
}

#[test]
fn a_crash_is_counted_and_starts_only_the_controller_again() {
    let (mut node, run) = Node::voting(ReadinessLevel::Serving);
    node.exit(run, ExitStatus::Signal(9));
    assert_eq!((node.supervisor.voter_only(), node.service(Role::Kafka).restarts), (Some(run.next()), 1));
    node.expect_only_a_vote();
}

#[test]
fn an_adopted_voter_is_kept_until_the_broker_is_released() {
    let (role, liveness) = (Role::Kafka, Liveness::Alive { pid: 10, age: to_duration(SEC) });
    let found = FoundRun {
        role,
        run: ADOPTED,
        liveness,
        sessions: Vec::new(),
        served: false,
        shutdown_announced: false,
        passed_watch: false,
    };
    let mut node = Node::new(ReadinessLevel::Serving, vec![found]);
    node.supervisor.recall_voter_only(node.moment());
    // `Supervisor::new` has asked for one probe of the broker before that.
    node.pass(50 * MS);
    node.actions.retain(|action| *action != Action::Probe(Probe::Broker { run: ADOPTED }));
    node.pass(5 * MIN);
    node.expect_only_a_vote();
    assert_eq!(node.supervisor.voter_only(), Some(ADOPTED));
    node.outcome = PreflightOutcome::Passed;
    node.pass(2 * SEC);
    node.exit(ADOPTED, ExitStatus::Unseen);
    assert_eq!(node.count(|action| matches!(action, Action::Spawn { .. })), 1);
    assert_eq!(node.service(Role::Kafka).restarts, 0);
}

#[test]
fn room_on_a_disk_ends_the_pause_before_a_restart() {
    let (mut node, _) = Node::voting(ReadinessLevel::Serving);
    for _ in 0..10 {
        let run = node.supervisor.voter_only().expect("a run, without a pause");
        node.exit(run, ExitStatus::Code(1));
        node.supervisor.room_was_made(node.moment());
        node.pass(100 * MS);
    }
}

#[test]
fn a_rescue_repeats_the_check_of_a_broker_that_is_starting() {
    let mut node = Node::new(ReadinessLevel::Serving, Vec::new());
    node.outcome = PreflightOutcome::Passed;
    node.pass(2 * SEC);
    let run = node.service(Role::Kafka).run.expect("a run");
    node.outcome = PreflightOutcome::OnlyVote(vec![reason()]);
    node.supervisor.reserve_was_released(node.moment());
    node.pass(SEC);
    assert!(node.actions.contains(&Action::Terminate { role: Role::Kafka, run }), "{:?}", node.actions);
    node.exit(run, ExitStatus::Code(143));
    node.actions.clear();
    node.supervisor.reserve_was_released(node.moment());
    node.pass(5 * SEC);
    node.expect_only_a_vote();
}
