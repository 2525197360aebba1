//! An election of ZooKeeper that does not end while the members change.

use kafka_node_core::model::{OffScope, WatchdogOff};

use super::*;

const TURN: u64 = 25;
const ELECTING: [QuorumAnswer; 2] = [QuorumAnswer::NotServing, QuorumAnswer::NotServing];

fn changing(turn: Option<u64>) -> Driver {
    let roles = Roles { zookeeper: true, controller: false, kafka: false };
    let policy = Policy { election_turn: turn.map(Duration::from_secs), ..policy(roles, None, Gate::Never) };
    Driver::of(policy, &FoundRuns::default())
}

impl Driver {
    /// Lets these seconds pass, in which this node's server starts if it may, and the servers give these answers.
    fn elects(&mut self, seconds: u64, own: &QuorumAnswer, others: &[QuorumAnswer; 2]) {
        self.done.clear();
        for _ in 0..seconds {
            self.tell(Event::Preflight { role: Role::ZooKeeper, outcome: PreflightOutcome::Passed });
            self.tell(Event::Spawned { role: Role::ZooKeeper, run: self.zookeeper, pid: 10 });
            self.tell(Event::QuorumMember { run: self.zookeeper, outcome: own.clone() });
            let peer = |(answer, n): (&QuorumAnswer, u8)| PeerView {
                name: NodeName::new(format!("kafkanode{n}")),
                answer: answer.clone(),
            };
            let peers = others.iter().zip(2..).map(peer).collect();
            self.tell(Event::Ensemble { view: EnsembleView { peers, session: false } });
            self.pass(Duration::from_secs(1));
        }
    }

    fn stops_server_within(&mut self, seconds: u64, others: &[QuorumAnswer; 2]) -> bool {
        self.elects(seconds, &QuorumAnswer::NotServing, others);
        self.ends(Role::ZooKeeper)
    }

    fn starts_server(&self) -> bool {
        self.done.iter().any(|action| matches!(action, Action::Spawn { .. }))
    }
}

#[test]
fn a_server_stays_down_once_in_an_election_that_lasts_until_its_turn() {
    let mut driver = changing(Some(TURN));
    assert!(!driver.stops_server_within(TURN, &ELECTING));
    assert!(driver.stops_server_within(1, &ELECTING) && driver.says("elected no leader"), "{:?}", driver.done);
    let (status, evidence) = (ExitStatus::Code(143), Evidence::default());
    driver.tell(Event::Exited { role: Role::ZooKeeper, run: driver.zookeeper, status, evidence });
    driver.elects(9, &QuorumAnswer::Refused, &ELECTING);
    assert!(!driver.starts_server(), "the others need time");
    driver.elects(2, &QuorumAnswer::Refused, &ELECTING);
    assert!(driver.starts_server());
    assert!(!driver.stops_server_within(10 * TURN, &ELECTING), "it is the turn of the others");

    driver.elects(1, &QuorumAnswer::Serving(QuorumRole::Follower), &ELECTING);
    assert!(driver.stops_server_within(TURN + 2, &ELECTING), "this is another election");
}

#[test]
fn no_server_stays_down_if_that_cannot_help() {
    assert!(!changing(None).stops_server_within(10 * TURN, &ELECTING), "the members do not change");
    for other in [QuorumAnswer::Refused, QuorumAnswer::TimedOut, QuorumAnswer::Serving(QuorumRole::Leader)] {
        let others = [QuorumAnswer::NotServing, other];
        assert!(!changing(Some(TURN)).stops_server_within(10 * TURN, &others), "{others:?}");
    }
    let mut driver = changing(Some(TURN));
    assert!(!driver.stops_server_within(10 * TURN, &[QuorumAnswer::Refused, QuorumAnswer::Refused]));
    assert!(!driver.stops_server_within(TURN, &ELECTING), "the election begins when enough servers run");
}

#[test]
fn a_server_that_writes_a_snapshot_gets_more_time_but_not_for_ever() {
    for (writes_for, stops_after) in [(15, 15 + TURN), (1000, 300 + TURN)] {
        let mut driver = changing(Some(TURN));
        let stopped = (1..1000).find(|second: &u64| {
            let stops = driver.stops_server_within(1, &ELECTING);
            let progress = Progress { storage_bytes: *second.min(&writes_for) << 20, ..Progress::default() };
            driver.tell(Event::Progress { role: Role::ZooKeeper, run: driver.zookeeper, progress });
            stops || driver.ends(Role::ZooKeeper)
        });
        assert!(stopped.is_some_and(|second| second.abs_diff(stops_after) <= 1), "{stopped:?}");
    }
}

/// A server that has served, and whose supervisor has read that no change is in progress.
fn after_change(was_applied: bool, is_applied: bool) -> Driver {
    let mut driver = changing(Some(TURN));
    driver.supervisor.recall_applied(was_applied);
    driver.elects(1, &QuorumAnswer::Serving(QuorumRole::Follower), &ELECTING);
    let asked =
        |action: &Action| if let Action::Probe(Probe::SharedState { ask, .. }) = action { Some(*ask) } else { None };
    let ask = driver.done.iter().rev().find_map(asked).expect("a read of the documents");
    let shared =
        serde_json::from_str(r#"{"lock":"Free","roll":"Rest","power_down":null,"witnesses":[]}"#).expect("no change");
    driver.tell(Event::SharedState { ask, outcome: SharedOutcome::Seen(SharedState { is_applied, ..shared }) });
    driver
}

#[test]
fn an_election_after_an_aborted_change_gets_minutes() {
    let mut driver = after_change(true, false);
    assert!(!driver.stops_server_within(300, &ELECTING));
    assert!(driver.stops_server_within(TURN + 2, &ELECTING));
}

#[test]
fn an_election_after_a_complete_change_is_left_alone_also_after_a_restart() {
    assert!(!after_change(false, true).stops_server_within(1000, &ELECTING));
    let mut restarted = changing(Some(TURN));
    restarted.supervisor.recall_applied(true);
    assert!(!restarted.stops_server_within(1000, &ELECTING));
}

#[test]
fn the_watchdog_switch_keeps_the_server_running() {
    let mut driver = changing(Some(TURN));
    let (by, because, since) = ("root".to_owned(), String::new(), String::new());
    driver.tell(Event::Watchdog { off: Some(WatchdogOff { by, because, since, until: None, scope: OffScope::Node }) });
    assert!(!driver.stops_server_within(2 * TURN, &ELECTING));
    assert!(driver.says("elected no leader") && driver.says("the watchdog is off"), "{:?}", driver.done);
}
