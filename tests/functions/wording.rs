//! The line of each reason to wait, as systemd's STATUS and the web page show it.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_node::model::{
    Awaited, BrokerId, DownKind, ExitCause, HangKind, Intervention, NodeName, NodeState, OffScope, Remedy, Restraint,
    Role, SessionId, StoppedWork, WaitReason, WatchdogOff, WorkCommand, reason_line, with_state,
};

use super::codes_in_source::codes_of;

/// Every reason, in a cluster whose quorum members have this role.
fn reasons(role: Role) -> Vec<WaitReason> {
    use WaitReason::*;
    let (since, text, nodes) = (Duration::from_secs(5), || "/data/kafka".to_owned(), || vec![NodeName::new("n2")]);
    let (broker, session, kind) = (BrokerId(1), SessionId(10), || HangKind::Deadlocked { silent: since });
    let off = self::WatchdogOff { by: text(), because: text(), since: text(), until: None, scope: OffScope::Node };
    vec![
        Preflight,
        OwnAddress { address: text() },
        Mount { path: text() },
        Directory { path: text(), what: text() },
        PortHeld { port: 1, holder: text() },
        EarlierRun { pid: 7 },
        Finding { text: text() },
        MemberStarting { role },
        MemberSilent { role, since },
        Quorum { role, silent: nodes(), not_serving: nodes() },
        MembersAwaited { role, silent: nodes(), help: text() },
        ControllerObserver { next: text() },
        SeparateQuorums { leaders: nodes() },
        VoterAddresses { logged: vec![text()] },
        VoterDirectory { directory: text() },
        ControllerAccess { error: text() },
        ZooKeeperAccess { error: text() },
        RegistrationUnread { error: text() },
        StaleRegistration { broker, session, seen_for: since },
        RegistrationTaken { broker, session, endpoint: text() },
        BrokerStarting,
        ClusterIdMismatch,
        BrokerRecovering { steps: 1 },
        BrokerSilent { since },
        BrokerRefuses,
        Fencing { role, session, error: text() },
        Slow { since },
        Starved { since, late: since },
        Traced { since },
        Hung { kind: kind() },
        RestartToken { kind: kind(), holder: None },
        HungWithoutQuorum { role, kind: kind() },
        FormerSettings { role, cause: text() },
        Withheld { remedy: Remedy::Restart { role, kind: kind() }, why: Restraint::Off },
        WaitReason::WatchdogOff(off),
        BudgetExhausted { action: Intervention::Restart(role), times: 2, period: since, left: since },
        DiskStalled { path: text(), since },
        TakenOut { path: text(), since, is_stopping: true },
        ProbeFailed { error: text() },
        BrokerUnregistered { role },
        BrokerUnlisted { advertised: text() },
        LogDirectory { text: text(), remedy: text() },
        BehindInSync { behind: 1, replicas: 2, offline: 1 },
        ReplicasLost { text: text() },
        BrakeAwaited { text: text() },
        RecoveryNoRoom { text: text() },
        ProgramsGone { text: text() },
        MetadataOlder { text: text() },
        MetadataUnread { text: text() },
        InSyncUnread { error: text() },
        Backoff { left: since, cause: ExitCause::Signal(9) },
        StopDeferred { recovering: false },
        Gate { kind: DownKind::Stop, denials: Vec::new(), left: None },
        ResumeAwaited(Awaited::AfterFirstNode(WorkCommand::Roll)),
        WorkStopped(StoppedWork { work: WorkCommand::Roll, node: "n2".to_owned(), reason: text() }),
        BackupFailed { since },
        LockHeld { healthy_for: since, settle: since },
        DocumentDamaged { text: text() },
        CommandUnsigned { text: text() },
        ControlledShutdown { since, drain: None },
        MemberStopping { role, since },
        KernelToEnd { since },
        StopWithoutQuorum,
        SessionExpired,
        StopNeedsQuorum,
        KafkaFirst { role },
        OthersFirst { nodes: nodes() },
        MemberFirst { role },
    ]
}

fn line(state: NodeState, role: Role, reason: &WaitReason) -> String {
    with_state(state, &reason_line(role.as_str(), reason.code(), &reason.to_string()))
}

#[test]
fn no_label_repeats_what_the_code_or_the_sentence_says() {
    let all = [reasons(Role::ZooKeeper), reasons(Role::Controller)].concat();
    let codes: BTreeSet<&str> =
        codes_of(include_str!("../../core/src/model/reason.rs"), "WaitReason").into_iter().collect();
    assert_eq!(all.iter().map(WaitReason::code).collect::<BTreeSet<_>>(), codes, "a reason is missing here");
    let states = [NodeState::Waiting, NodeState::Starting, NodeState::Degraded, NodeState::Stopping];
    for reason in &all {
        let rest = format!("{}: {reason}", reason.code());
        let plain = rest.to_lowercase().replace("/data/kafka", "").replace("kafka-node", "").replace("[kafka]", "");
        let plain = plain.replace("kafka-metadata", "").replace("broker", "kafka").replace("shutting down", "stopping");
        let words: BTreeSet<&str> = plain.split(|it: char| !it.is_alphabetic()).collect();
        for (state, role) in states.into_iter().flat_map(|state| Role::ALL.map(|role| (state, role))) {
            let line = line(state, role, reason);
            let labels = line.strip_suffix(&rest).unwrap_or_else(|| panic!("no code or sentence in {line}"));
            for word in [state.as_str(), role.as_str()] {
                assert!(labels.contains(word) != words.contains(word), "{word} is missing or twice in {line}");
            }
        }
    }
}

#[test]
fn a_line_keeps_the_labels_that_add_something() {
    let starts = WaitReason::MemberStarting { role: Role::ZooKeeper };
    assert_eq!(line(NodeState::Starting, Role::ZooKeeper, &starts), "zookeeper-starting: ZooKeeper is starting");
    assert_eq!(
        line(NodeState::Degraded, Role::ZooKeeper, &starts),
        "degraded: zookeeper-starting: ZooKeeper is starting"
    );
    let port = WaitReason::PortHeld { port: 9092, holder: "pid 7".to_owned() };
    assert_eq!(line(NodeState::Waiting, Role::Kafka, &port), "waiting: kafka: port-held: port 9092 is in use by pid 7");
    assert_eq!(with_state(NodeState::Stopping, ""), "stopping");
}
