//! A node on which kafka-node cannot see the quorum, while Java may.

use super::*;

const BROKER: Roles = Roles { zookeeper: false, controller: false, kafka: true };

fn denied() -> QuorumAnswer {
    QuorumAnswer::NoAccess("the key is too long".to_owned())
}

fn unresolved() -> QuorumAnswer {
    QuorumAnswer::Invalid("the name cannot be resolved".to_owned())
}

fn of_three(roles: Roles, quorum: Role, dynamic: bool) -> Driver {
    let first = if roles.member() { 2 } else { 1 };
    let peers = (first..=3).map(|n| NodeName::new(format!("kafkanode{n}"))).collect();
    Driver::of(Policy { quorum, peers, dynamic, ..policy(roles, None, Gate::Never) }, &FoundRuns::default())
}

impl Driver {
    /// Lets these seconds pass, in which the members give these answers, and no ZooKeeper session opens.
    fn observes(&mut self, seconds: u64, own: Option<&QuorumAnswer>, others: &[QuorumAnswer], quorum: Role) {
        for _ in 0..seconds {
            self.tell(Event::Preflight { role: Role::Kafka, outcome: PreflightOutcome::Passed });
            if let Some(outcome) = own.cloned() {
                self.tell(Event::Preflight { role: quorum, outcome: PreflightOutcome::Passed });
                self.tell(Event::Spawned { role: quorum, run: self.zookeeper, pid: 10 });
                self.tell(Event::QuorumMember { run: self.zookeeper, outcome });
            }
            self.tell(Event::Progress { role: quorum, run: self.zookeeper, progress: Progress::default() });
            let peer = |(answer, n): (&QuorumAnswer, usize)| PeerView {
                name: NodeName::new(format!("kafkanode{n}")),
                answer: answer.clone(),
            };
            let peers = others.iter().zip(4 - others.len()..).map(peer).collect();
            self.tell(Event::Ensemble { view: EnsembleView { peers, session: false } });
            let outcome = match quorum {
                Role::Controller => RegistrationOutcome::Absent,
                _ => RegistrationOutcome::Unreadable("no session".to_owned()),
            };
            self.tell(Event::Registration { ask: self.ask, outcome });
            self.pass(Duration::from_secs(1));
        }
    }

    fn has_started_broker(&self) -> bool {
        self.done.iter().any(|it| matches!(it, Action::Spawn { role: Role::Kafka, .. }))
    }

    fn why(&self) -> String {
        self.supervisor.view(self.now).status
    }
}

#[test]
fn a_broker_starts_at_once_if_the_unknown_members_may_have_a_quorum() {
    use QuorumAnswer::{NotServing, Refused, TimedOut};
    for unknown in [denied, unresolved] {
        for (quorum, others, starts) in [
            (Role::ZooKeeper, [unknown(), unknown(), unknown()], true),
            (Role::ZooKeeper, [unknown(), TimedOut, unknown()], true),
            (Role::ZooKeeper, [unknown(), NotServing, Refused], false),
            (Role::Controller, [unknown(), NotServing, Refused], true),
            (Role::Controller, [unknown(), TimedOut, Refused], false),
        ] {
            let mut driver = of_three(BROKER, quorum, false);
            driver.observes(if starts { 1 } else { 200 }, None, &others, quorum);
            assert_eq!(driver.has_started_broker(), starts, "{quorum} {others:?}: {}", driver.why());
        }
    }
}

#[test]
fn a_broker_is_ready_although_its_registration_may_not_be_read() {
    let mut blind = of_three(BROKER, Role::ZooKeeper, false);
    blind.observes(1, None, &[denied(), denied(), denied()], Role::ZooKeeper);
    let mut rejected = Driver::new(Roles::BOTH);
    rejected.quorum();
    rejected.registration(RegistrationOutcome::NoAccess("the key is too long".to_owned()));
    for mut driver in [blind, rejected] {
        assert!(driver.has_started_broker() && driver.says("the key is too long"), "{:?}", driver.done);
        driver.spawned();
        driver.answers();
        assert!(driver.done.contains(&Action::Ready), "{}", driver.why());
        assert!(driver.why().contains("zookeeper-access") && driver.why().contains("too long"), "{}", driver.why());
        driver.held();
        assert!(!driver.why().contains("zookeeper-access"), "{}", driver.why());
    }
}

#[test]
fn a_broker_waits_for_its_own_server_only_while_that_can_tell() {
    let starts_within = |seconds, own: QuorumAnswer, other: QuorumAnswer| {
        let mut driver = of_three(Roles::BOTH, Role::ZooKeeper, false);
        driver.observes(seconds, Some(&own), &[other.clone(), other], Role::ZooKeeper);
        driver.has_started_broker()
    };
    assert!(!starts_within(59, QuorumAnswer::NotServing, denied()), "an election is no reason to skip the checks");
    assert!(starts_within(62, QuorumAnswer::NotServing, denied()));
    assert!(!starts_within(200, QuorumAnswer::NotServing, unresolved()), "Java finds no other server either");
    assert!(starts_within(8, unresolved(), unresolved()));
    assert!(starts_within(8, unresolved(), QuorumAnswer::Serving(QuorumRole::Leader)));
    assert!(!starts_within(200, unresolved(), QuorumAnswer::Refused));
}

#[test]
fn a_broker_does_not_wait_for_a_member_that_is_held_back_while_the_others_serve() {
    for (other, starts) in [(QuorumAnswer::Serving(QuorumRole::Leader), true), (QuorumAnswer::NotServing, false)] {
        let mut driver = of_three(Roles { controller: true, ..BROKER }, Role::Controller, false);
        let reason = WaitReason::Finding { text: "its disk is missing".to_owned() };
        driver.tell(Event::Preflight { role: Role::Controller, outcome: PreflightOutcome::Blocked(vec![reason]) });
        driver.observes(3, None, &[other.clone(), other], Role::Controller);
        assert_eq!(driver.has_started_broker(), starts);
    }
}

#[test]
fn a_broker_starts_if_the_leader_of_a_dynamic_quorum_may_be_missing_in_the_configuration() {
    use QuorumAnswer::{NotServing, Refused};
    for (dynamic, seconds, second, starts) in [
        (true, 17, NotServing, true),
        (true, 10, NotServing, false),
        (true, 99, Refused, false),
        (false, 99, NotServing, false),
    ] {
        let mut driver = of_three(BROKER, Role::Controller, dynamic);
        driver.observes(seconds, None, &[NotServing, second, Refused], Role::Controller);
        assert_eq!(driver.has_started_broker(), starts, "{dynamic} {seconds}");
    }
}

#[test]
fn a_stop_does_not_give_up_a_quorum_that_it_cannot_see() {
    for (other, gives_up) in [(denied(), false), (QuorumAnswer::Refused, true)] {
        let mut driver = Driver::new(Roles::BOTH);
        serve(&mut driver);
        driver.stop();
        driver.observes(60, Some(&QuorumAnswer::NotServing), &[denied(), other], Role::ZooKeeper);
        assert_eq!(driver.ends(Role::ZooKeeper), gives_up, "{}", driver.why());
    }
}

#[test]
fn an_idle_server_is_restarted_without_the_token_only_if_it_is_silent_and_nothing_serves() {
    use QuorumAnswer::{NotServing, Refused, TimedOut, Unaccepted};
    for (own, other, restarts) in [(TimedOut, Refused, true), (TimedOut, denied(), false), (Unaccepted, Refused, false)]
    {
        let mut driver = of_three(Roles::only(Role::ZooKeeper), Role::ZooKeeper, false);
        let others = [other.clone(), other];
        driver.observes(1, Some(&NotServing), &others, Role::ZooKeeper);
        driver.observes(100, Some(&own), &others, Role::ZooKeeper);
        assert_eq!(driver.ends(Role::ZooKeeper), restarts, "{own:?} {others:?}: {}", driver.why());
    }
}
