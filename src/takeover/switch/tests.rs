//! What a takeover says about the changes for a service, and about the health of the node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::model::{BrokerId, NodeName, QuorumRole, Role, Roles};
use crate::takeover::command::recognized;

use super::*;

#[test]
fn what_changes_for_a_jvm_is_said_and_nothing_else() {
    use crate::plan::{Reasoned, RenderedFile};
    let arg = |text: &str| Reasoned { text: text.to_owned(), why: String::new() };
    let file = |path: &str, text: &str| RenderedFile { path: path.into(), text: text.to_owned() };
    let args = ["-Xmx1G", "-XX:+ExitOnOutOfMemoryError", "-cp", "/opt/kafka/libs/*", "kafka.Kafka", "/run/s"];
    let spec = ServiceSpec {
        roles: Roles::only(Role::Kafka),
        program: "/bin/java".into(),
        args: args.map(arg).to_vec(),
        environment: vec![],
        directory: PathBuf::new(),
        files: vec![file("/run/s", "broker.id=1\nlisteners=A://0.0.0.0:1\nx=2\n"), file("/run/log4j", "a=b\n")],
        identity: Vec::new(),
        probe_address: String::new(),
        main_class: "kafka.Kafka",
        proof_args: vec![],
    };
    let words = ["/bin/java", "-Xmx1g", "kafka.Kafka", "/etc/server.properties"].map(str::to_owned);
    let mut old = recognized(&words, Path::new("/"), BTreeMap::new(), &mut |_| None).expect("a broker");
    (old.user, old.open_files) = ("root".to_owned(), 1024);
    old.args.extend(["-server", "-Dmine=1"].map(str::to_owned));
    old.overrides.push(("x".to_owned(), "3".to_owned()));
    let properties = b"broker.id=1\nlisteners=A://:1\nx=2\nnum.partitions=1\nnum.partitions.mine=1".to_vec();
    assert_eq!(
        changes(&spec, &old, properties, "kafka", "262144"),
        [
            "user: root -> kafka",
            "open files: 1024 -> 262144",
            "command line: -Dmine=1 -> not set",
            "num.partitions.mine: 1 -> not set",
            "x: 3 -> 2"
        ]
    );
}

#[test]
fn an_ensemble_is_the_same_however_often_this_node_stands_in_it() {
    let same = |ours| is_same(Role::Kafka, "zookeeper.connect", "a:1,b:1/k/", Some(ours));
    assert!(same("a:1,b:1,b:1,b:1/k") && same("a:1,a:1,b:1/k"));
    assert!(!same("a:1,b:1") && !same("a:1/k"));
}

#[test]
fn a_node_is_whole_when_its_member_serves_and_its_broker_has_caught_up() {
    use crate::cluster::safety::verdict::{BrokerSeen, MemberSeen, MemberState, TopicSeen};
    use crate::model::PartitionSeen;
    let (node, broker) = (NodeName::new("a"), BrokerId(7));
    let policy = SafetyPolicy {
        node: node.clone(),
        broker: Some(broker),
        headroom: 0,
        settle: std::time::Duration::ZERO,
        strict: false,
        config: String::new(),
        powers_off: false,
    };
    let serving = MemberState::Serving { role: QuorumRole::Follower, zxid: None };
    let partition = |in_sync: &[BrokerId]| PartitionSeen {
        index: 0,
        leader: Some(BrokerId(8)),
        replicas: vec![broker, BrokerId(8)],
        in_sync: in_sync.to_vec(),
        reassigning: false,
    };
    let view = |state, registered, in_sync: &[BrokerId]| ClusterSnapshot {
        brokers: vec![BrokerSeen { node: node.clone(), broker, registered }],
        members: vec![MemberSeen { node: node.clone(), votes: true, state }],
        topics: vec![TopicSeen { name: "t".to_owned(), min_insync: 1, partitions: vec![partition(in_sync)] }],
        ..ClusterSnapshot::default()
    };
    let both = [broker, BrokerId(8)];
    assert_eq!(missing(&view(serving, true, &both), &policy), None);
    for (view, expected) in [
        (view(MemberState::NotServing, true, &both), "quorum"),
        (view(serving, false, &both), "registered"),
        (view(serving, true, &both[1..]), "1 replicas that are not in sync"),
        (ClusterSnapshot { unread: vec!["no broker answers".to_owned()], ..view(serving, true, &both) }, "no broker"),
    ] {
        assert!(missing(&view, &policy).is_some_and(|reason| reason.contains(expected)), "{expected}");
    }
}
