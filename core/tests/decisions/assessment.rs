//! What an assessment says about hand-written observations.

use std::time::Duration;

use kafka_node_core::assessment::{
    Level, NodeObservation, NodeState, Observation, PartitionCount, Statement, Supervisor, Surroundings, Warning,
    assess,
};
use kafka_node_core::cluster::safety::verdict::{ClusterSnapshot, MemberState, TopicSeen};
use kafka_node_core::model::{
    BrokerId, Code, NodeFacts, PartitionSeen, Presence, PublishedReason, QuorumRole, Role, Shortage,
};

const FOLLOWER: MemberState = MemberState::Serving { role: QuorumRole::Follower, zxid: None };

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn healthy() -> Statement {
    Statement { is_healthy: true, ..Statement::default() }
}

fn cluster() -> Observation {
    let node = |name: &str| NodeObservation {
        name: name.to_owned(),
        serves_clients: true,
        supervisor: Supervisor::Says(healthy()),
        registered: Some(true),
        member: Some((Role::Controller, FOLLOWER)),
        ..NodeObservation::default()
    };
    let partitions = Some(PartitionCount { all: 9, ..PartitionCount::default() });
    Observation { nodes: ["n1", "n2", "n3"].map(node).to_vec(), partitions, ..Observation::default() }
}

fn lines(seen: &Observation) -> Vec<String> {
    assess(seen).warnings.iter().map(|it| format!("{}: {}: {}", it.place(), it.code, it.text)).collect()
}

/// The state of n3 with these facts.
fn state(supervisor: Supervisor, registered: bool, member: MemberState) -> NodeState {
    let mut seen = cluster();
    let member = Some((Role::Controller, member));
    seen.nodes[2] = NodeObservation { supervisor, registered: Some(registered), member, ..seen.nodes[2].clone() };
    assess(&seen).nodes[2].state
}

#[test]
fn only_known_and_recent_facts_are_good() {
    let said = assess(&cluster());
    assert_eq!((said.level, said.headline.as_str()), (Level::Good, "all 3 nodes are healthy"));
    let changes: [fn(&mut Observation); 5] = [
        |seen| seen.age = seconds(16),
        |seen| seen.partitions = None,
        |seen| seen.partitions.iter_mut().for_each(|it| it.age = seconds(121)),
        |seen| seen.nodes[1].supervisor = Supervisor::Unread,
        |seen| seen.nodes[1].supervisor = Supervisor::Says(Statement { age: seconds(16), ..healthy() }),
    ];
    for change in changes {
        let mut seen = cluster();
        change(&mut seen);
        let said = assess(&seen);
        assert!(said.level == Level::Unknown && said.headline.contains("unknown"), "{said:?}");
    }
}

#[test]
fn what_the_own_broker_lists_replaces_an_older_read() {
    let mut seen = Observation { age: seconds(3), ..cluster() };
    let brokers = vec![("n1".to_owned(), true), ("n2".to_owned(), true), ("n3".to_owned(), false)];
    seen.nodes[2].supervisor = Supervisor::Says(Statement { age: seconds(3), ..healthy() });
    seen.add_own("n1", healthy(), &Surroundings { brokers, ..Surroundings::default() });
    let said = assess(&seen);
    assert_eq!((said.level, said.headline.as_str()), (Level::Critical, "1 of 3 nodes is not healthy: n3"));
}

#[test]
fn a_node_whose_jvms_respond_is_not_down() {
    assert_eq!(state(Supervisor::Absent, true, FOLLOWER), NodeState::NoReport);
    assert_eq!(state(Supervisor::Absent, false, FOLLOWER), NodeState::NotHealthy);
    assert_eq!(state(Supervisor::Absent, false, MemberState::Silent), NodeState::NoResponse);
}

#[test]
fn a_node_is_stopping_only_until_it_has_stopped_or_runs_plain_kafka() {
    let said =
        |age| Supervisor::Says(Statement::published(false, Presence::STOPPING, &NodeFacts::default(), seconds(age)));
    assert_eq!(state(said(2), false, FOLLOWER), NodeState::Stopping);
    assert_eq!(state(said(2), false, MemberState::Silent), NodeState::Stopped);
    assert_eq!(state(said(16), true, FOLLOWER), NodeState::NoReport);
}

#[test]
fn the_other_nodes_show_the_reason_and_the_next_step_that_a_node_has_published() {
    let [service, text, remedy] = ["kafka", "it does not respond", "look at it"].map(str::to_owned);
    let reasons = vec![PublishedReason { service, code: "broker-silent".into(), text, remedy }];
    let facts = NodeFacts { reasons, ..NodeFacts::default() };
    let mut seen = cluster();
    seen.nodes[0].supervisor = Supervisor::Says(Statement::published(false, "kafka started", &facts, seconds(1)));
    assert_eq!(lines(&seen), ["n1: broker-silent: it does not respond"]);
    assert_eq!(assess(&seen).warnings[0].remedy, "look at it");
}

#[test]
fn three_filling_disks_are_one_line_that_quotes_the_first_to_be_full() {
    let mut seen = cluster();
    for (node, left) in seen.nodes.iter_mut().zip([900, 60, 300]) {
        let fills = Shortage::new(Code::DiskFills, format!("/data is full in {left} s"), "run kafka-node disks");
        let shortages = vec![fills, Shortage::new(Code::BrakeOn, "slowed", "")];
        node.supervisor = Supervisor::Says(Statement { shortages, seconds_left: Some(left), ..healthy() });
    }
    assert_eq!(
        lines(&seen),
        ["cluster: brake-on: slowed", "n1, n2, n3: disk-fills: for example on n2: /data is full in 60 s"]
    );
}

#[test]
fn different_errors_stay_apart_and_the_same_certificate_is_said_once() {
    let mut seen = cluster();
    let certificate = Some(("certificate-expires".into(), "it ends soon; help: renew it".to_owned()));
    for node in &mut seen.nodes[1..] {
        let trouble = Some(("repeated-error".into(), format!("error of {}", node.name)));
        let facts = NodeFacts { trouble, certificate: certificate.clone(), ..NodeFacts::default() };
        node.supervisor = Supervisor::Says(Statement::published(true, "", &facts, seconds(1)));
    }
    let warnings = vec![Warning::new(Level::Warning, "certificate-expires".into(), "it ends soon", "renew it")];
    seen.nodes[0].supervisor = Supervisor::Says(Statement { warnings, ..healthy() });
    let expected = [
        "n1, n2, n3: certificate-expires: it ends soon",
        "n2: repeated-error: error of n2",
        "n3: repeated-error: error of n3",
    ];
    assert_eq!(lines(&seen), expected);
}

#[test]
fn a_node_without_a_broker_speaks_only_for_itself_and_for_dead_machines() {
    let unseen =
        |name: &str| NodeObservation { name: name.into(), supervisor: Supervisor::NotAsked, ..Default::default() };
    let mut seen = Observation { nodes: ["c1", "c2", "b1"].map(unseen).to_vec(), ..Observation::default() };
    seen.add_own("c1", healthy(), &Surroundings::default());
    let said = assess(&seen);
    assert_eq!((said.level, said.headline.as_str(), said.nodes.len()), (Level::Good, "node c1 is healthy", 1));
    seen.add_own("c1", healthy(), &Surroundings { machines: vec![("b1".into(), false)], ..Surroundings::default() });
    assert_eq!(assess(&seen).headline, "1 of 3 nodes is not healthy: b1");
}

#[test]
fn two_disks_of_one_node_stay_two_lines() {
    let mut seen = cluster();
    let shortages = ["/a fills", "/b fills"].map(|text| Shortage::new(Code::DiskFills, text, "look")).to_vec();
    seen.nodes[0].supervisor = Supervisor::Says(Statement { shortages, ..healthy() });
    assert_eq!(lines(&seen), ["n1: disk-fills: /a fills", "n1: disk-fills: /b fills"]);
}

#[test]
fn the_worst_comes_first_and_a_planned_wait_is_no_fault() {
    let mut seen = cluster();
    let warnings = vec![Warning::of_wait("kafka", Code::LockHeld, "it has the lock", "", true)];
    seen.nodes[0].supervisor = Supervisor::Says(Statement { warnings, ..healthy() });
    assert_eq!(assess(&seen).level, Level::Good);
    seen.partitions = Some(PartitionCount { all: 9, under_replicated: 3, offline: 1, ..PartitionCount::default() });
    let codes = Vec::from_iter(assess(&seen).warnings.into_iter().map(|it| it.code));
    assert_eq!(codes, [Code::Offline, Code::UnderReplicated, Code::LockHeld]);
}

#[test]
fn a_step_of_a_rolling_restart_is_no_alarm() {
    let mut seen = cluster();
    let member = Some((Role::Controller, MemberState::Silent));
    let down =
        NodeObservation { supervisor: Supervisor::Absent, registered: Some(false), member, ..seen.nodes[1].clone() };
    seen.nodes[1] = NodeObservation { is_restarting: true, ..down };
    let said = assess(&seen);
    assert_eq!((said.level, said.headline.as_str()), (Level::Warning, "node n2 is restarting"));
}

/// Each topic has one partition with three replicas, of which `in_sync` are in sync.
fn with_topics(topics: &[(&str, u32)], in_sync: i32) -> Observation {
    let topic = |(name, min_insync): &(&str, u32)| {
        let partition = PartitionSeen {
            index: 0,
            leader: Some(BrokerId(1)),
            replicas: (1..=3).map(BrokerId).collect(),
            in_sync: (1..=in_sync).map(BrokerId).collect(),
            reassigning: false,
        };
        TopicSeen { name: (*name).to_owned(), min_insync: *min_insync, partitions: vec![partition] }
    };
    let view = ClusterSnapshot { topics: topics.iter().map(topic).collect(), ..ClusterSnapshot::default() };
    Observation { partitions: PartitionCount::of(&view), ..cluster() }
}

#[test]
fn partitions_below_their_minimum_are_critical_and_named() {
    let seen = with_topics(&[("__consumer_offsets", 2), ("logs", 1), ("orders", 2)], 1);
    let said = assess(&seen);
    assert_eq!((said.level, said.headline.as_str()), (Level::Critical, "2 partitions refuse writes"));
    let expected = [
        "cluster: writes-refused: 2 of 3 partitions are below min.insync.replicas, so writes with acks=all fail; topics: orders, __consumer_offsets",
        "cluster: under-replicated: 3 of 3 partitions are under-replicated",
    ];
    assert_eq!(lines(&seen), expected);
}

#[test]
fn partitions_at_their_minimum_are_only_a_warning() {
    let seen = with_topics(&[("orders", 2)], 2);
    assert_eq!(assess(&seen).level, Level::Warning);
    let expected =
        "cluster: under-replicated: 1 of 1 partitions is under-replicated, but none is below min.insync.replicas";
    assert_eq!(lines(&seen), [expected]);
}

#[test]
fn stopped_work_is_one_warning_about_the_cluster_and_no_fault_of_a_node() {
    let mut seen = cluster();
    let warnings = vec![Warning::of_wait("kafka", Code::WorkStopped, "it has stopped at n3", "resume it", true)];
    for node in &mut seen.nodes {
        node.supervisor = Supervisor::Says(Statement { warnings: warnings.clone(), ..healthy() });
    }
    let said = assess(&seen);
    assert_eq!((said.level, said.headline.as_str()), (Level::Warning, "planned work has stopped"));
    assert!(said.nodes.iter().all(|it| it.state == NodeState::Healthy), "{said:?}");
    assert_eq!(lines(&seen), ["cluster: work-stopped: it has stopped at n3"]);
}

fn without_quorum(silent: &[&str]) -> Statement {
    let warnings = vec![Warning::of_wait("controller", Code::Quorum, "no quorum", "", false)];
    Statement { warnings, silent_members: silent.iter().map(|it| (*it).to_owned()).collect(), ..Statement::default() }
}

#[test]
fn the_election_after_a_planned_stop_is_no_alarm_unless_the_majority_is_gone() {
    let mut seen = cluster();
    seen.nodes[0].supervisor = Supervisor::Says(Statement { is_stopping: true, ..Statement::default() });
    seen.nodes[1].supervisor = Supervisor::Says(without_quorum(&[]));
    seen.nodes[2].member = Some((Role::Controller, MemberState::NotServing));
    let said = assess(&seen);
    assert_eq!((said.level, said.headline.as_str()), (Level::Warning, "node n1 is stopping"));
    seen.nodes[2].member = Some((Role::Controller, MemberState::Silent));
    assert_eq!(assess(&seen).headline, "2 of 3 nodes are not healthy: n2, n3; node n1 is stopping");
}

#[test]
fn a_node_without_a_quorum_does_not_trust_the_brokers_that_its_own_lists() {
    let headline = |silent: &[&str]| {
        let unasked = |node: NodeObservation| NodeObservation {
            supervisor: Supervisor::NotAsked,
            registered: None,
            member: None,
            ..node
        };
        let nodes = cluster().nodes.into_iter().map(unasked).collect();
        let brokers = vec![("n1".to_owned(), true), ("n2".to_owned(), true), ("n3".to_owned(), false)];
        let surroundings = Surroundings { brokers, ..Surroundings::default() };
        assess(&Observation::without_read(nodes, "n1", without_quorum(silent), &surroundings)).headline
    };
    assert_eq!(headline(&["n2", "n3"]), "3 of 3 nodes are not healthy: n1, n2, n3");
    assert_eq!(headline(&[]), "2 of 3 nodes are not healthy: n1, n3; the state of 1 of 3 nodes is unknown");
}
