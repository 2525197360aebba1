//! The checks before a start: for each finding a node with a single problem. The messages are in the snapshot: each
//! names the file, key or path, and says what to do.

use std::fmt::Write;
use std::path::PathBuf;
use std::time::Duration;

use kafka_node::checks::{
    Defect, DirectoryFacts, DirectoryState, Finding, Guard, OwnAddress, ServiceFacts, Space, Weight,
    failed_directories, judge, judge_survey, name_overrides, outcome,
};
use kafka_node::config::{ClusterKind, Config, Heap};
use kafka_node::machine::sockets::Listener;
use kafka_node::model::{NodeName, PreflightOutcome, Role, Roles, WaitReason};
use kafka_node::plan::make;
use proptest::prelude::*;

use super::survey::good;
use crate::builder::{GIB, MIB, facts, three_nodes};

fn directory(role: Role, path: &str, identity: &[u8]) -> DirectoryFacts {
    let key = match role {
        Role::ZooKeeper => "[zookeeper] data_dir",
        Role::Controller => "[controller] data_dir",
        Role::Kafka => "[kafka] log_dirs",
    };
    DirectoryFacts {
        real: Some(path.into()),
        space: space(50 * GIB, 1_000_000),
        identity: bytes(identity),
        ..DirectoryFacts::new(key, path.into(), DirectoryState::Usable)
    }
}

fn space(free: u64, free_files: u64) -> Option<Space> {
    Some(Space { free, total: 100 * GIB, free_files: Some(free_files) })
}

fn bytes(text: &[u8]) -> Result<Option<Vec<u8>>, String> {
    Ok(Some(text.to_vec()))
}

/// `listener` uses ZooKeeper's client port: as pid 7 if a command is given, else as an unknown process.
fn held(seen: &mut ServiceFacts, listener: &str, command: &[&str]) {
    seen.own_addresses = vec![("kafkanode1".into(), OwnAddress::Up("10.0.2.4".parse().expect("an address")))];
    let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
    let holder = (!command.is_empty()).then_some((7, command));
    seen.listeners = vec![Listener { address: listener.parse().expect("an address"), port: 2181, holder, unit: None }];
}

fn defect(seen: &mut ServiceFacts, defect: Defect, files: &[&str]) {
    seen.directories[0].defects = vec![(defect, files.iter().map(PathBuf::from).collect())];
}

type Change = fn(&mut Config, &mut ServiceFacts);

const KAFKA: Role = Role::Kafka;
const ZOOKEEPER: Role = Role::ZooKeeper;
const CONTROLLER: Role = Role::Controller;

/// The same node with a controller instead of ZooKeeper.
fn kraft(config: &mut Config) {
    config.kind = ClusterKind::Kraft { id: "MkU3OEVBNTcwNTJENDM2Qg".into() };
    config.nodes.iter_mut().for_each(|node| node.roles = Roles { zookeeper: false, controller: true, kafka: true });
}

/// A change, and the expected finding.
pub const CASES: &[(&str, Role, Change)] = &[
    ("heaps", KAFKA, |c, _| c.kafka.heap = Heap::Bytes(12 * GIB)),
    ("path-colon", KAFKA, |c, _| c.kafka.home = "/opt/kafka:2".into()),
    // This code applies whether the directory exists or not.
    ("directory-unmounted", KAFKA, |_, s| s.directories[0].unmounted = Some("/data".into())),
    ("directory-unmounted", ZOOKEEPER, |_, s| {
        s.directories[0].unmounted = Some("/data".into());
        s.directories[0].state = DirectoryState::Missing;
    }),
    ("directory-missing", ZOOKEEPER, |_, s| s.directories[0].state = DirectoryState::Missing),
    ("directory-other", ZOOKEEPER, |_, s| s.directories[0].state = DirectoryState::NotADirectory),
    ("directory-missing", KAFKA, |_, s| s.directories[0].state = DirectoryState::Dangling("/mnt/disk1/kafka".into())),
    ("directory-failed", KAFKA, |_, s| s.directories[0].state = DirectoryState::Failed("Input/output error".into())),
    ("directory-denied", KAFKA, |_, s| s.directories[0].state = DirectoryState::Denied("Permission denied".into())),
    ("directory-foreign", KAFKA, |_, s| defect(s, Defect::Denied, &["/data/kafka/.lock"])),
    ("directory-foreign", ZOOKEEPER, |_, s| {
        defect(s, Defect::Denied, &["/data/zookeeper/version-2", "/data/zookeeper/version-2/log.1"]);
    }),
    ("directory-checkpoint-damaged", KAFKA, |_, s| {
        defect(s, Defect::DamagedCheckpoint, &["/data/kafka/a-0/leader-epoch-checkpoint"]);
    }),
    ("zookeeper-data-hollow", ZOOKEEPER, |_, s| {
        defect(s, Defect::LostSnapshot, &["/data/zookeeper/version-2/snapshot.9"]);
    }),
    ("zookeeper-epoch-damaged", ZOOKEEPER, |_, s| {
        defect(s, Defect::DamagedEpoch, &["/data/zookeeper/version-2/currentEpoch"]);
    }),
    ("quorum-changed", ZOOKEEPER, |_, s| {
        defect(s, Defect::ChangedVoters, &["/var/lib/kafka-node/zookeeper/voters"]);
    }),
    ("controller-moved", KAFKA, |_, s| {
        defect(s, Defect::ChangedJvms, &["/var/lib/kafka-node/controller/meta.properties"]);
    }),
    ("quorum-static", KAFKA, |_, s| {
        defect(s, Defect::StaticQuorum, &["/data/kafka/__cluster_metadata-0/quorum-state"]);
    }),
    ("directory-temporary", KAFKA, |_, s| s.directories[0].real = Some("/tmp/x".into())),
    ("identity-unreadable", ZOOKEEPER, |_, s| s.directories[0].identity = Err("Permission denied".into())),
    ("identity-myid", ZOOKEEPER, |_, s| s.directories[0].identity = bytes(b"2\n")),
    ("identity-myid", ZOOKEEPER, |_, s| s.directories[0].identity = bytes(b"\xff\x00one")),
    ("identity-empty", ZOOKEEPER, |_, s| s.directories[0].identity = bytes(b"")),
    ("identity-empty", KAFKA, |_, s| s.directories[0].identity = bytes(b"\0\0\0\0")),
    ("identity-damaged", KAFKA, |_, s| s.directories[0].identity = bytes(b"#\n#Sun Nov 22\nbroker.id=1\nvers")),
    ("zookeeper-log-empty", ZOOKEEPER, |_, s| defect(s, Defect::EmptyLog, &["/data/zookeeper/version-2/log.9"])),
    ("zookeeper-logs-gone", ZOOKEEPER, |_, s| {
        s.directories[0] =
            DirectoryFacts::new(kafka_node::checks::DATA_LOG_DIR, "/zklog".into(), DirectoryState::Missing);
        defect(s, Defect::LostLogs, &["/zklog/version-2"]);
    }),
    ("directory-stray", KAFKA, |_, s| defect(s, Defect::NotAPartition, &["/data/kafka/lost+found"])),
    ("identity-kraft", KAFKA, |_, s| s.directories[0].identity = bytes(b"node.id=1\nversion=1\n")),
    ("identity-broker", KAFKA, |_, s| s.directories[0].identity = bytes(b"broker.id=3\nversion=0\n")),
    ("identity-kraft", KAFKA, |c, _| kraft(c)),
    ("identity-broker", CONTROLLER, |c, s| {
        kraft(c);
        s.directories[0].identity = bytes(b"node.id=1002\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n");
    }),
    ("identity-cluster", CONTROLLER, |c, s| {
        kraft(c);
        s.directories[0].identity = bytes(b"node.id=1001\ncluster.id=another\n");
    }),
    ("controller-data-gone", CONTROLLER, |c, s| {
        kraft(c);
        s.directories[0].identity = Ok(None);
        defect(s, Defect::LostMetadata, &["/var/lib/kafka-node/controller/meta.properties"]);
    }),
    ("identity-cluster", KAFKA, |_, s| {
        s.directories = vec![
            directory(KAFKA, "/data/a", b"version=0\nbroker.id=1\ncluster.id=AAA\n"),
            DirectoryFacts { identity: Ok(None), ..directory(KAFKA, "/data/new", b"") },
            directory(KAFKA, "/data/b", b"version=0\nbroker.id=1\ncluster.id=BBB\n"),
        ];
    }),
    ("disk-full", ZOOKEEPER, |_, s| s.directories[0].space = space(20 * MIB, 1_000_000)),
    ("disk-inodes", KAFKA, |_, s| s.directories[0].space = space(50 * GIB, 12)),
    ("disk-low", KAFKA, |_, s| s.directories[0].space = space(3 * GIB, 1_000_000)),
    ("directory-slow", KAFKA, |_, s| s.directories[0].state = DirectoryState::Silent(Duration::from_secs(2))),
    ("look-unanswered", KAFKA, |_, s| s.directories[0].state = DirectoryState::Silent(Duration::from_secs(90))),
    ("address-not-up", ZOOKEEPER, |_, s| {
        s.own_addresses = vec![("kafkanode1".into(), OwnAddress::NotUp("10.0.2.9".parse().expect("an address")))];
    }),
    ("address-unresolved", ZOOKEEPER, |_, s| {
        s.own_addresses = vec![("kafkanode1".into(), OwnAddress::Unresolved("Name or service not known".into()))];
    }),
    ("port-held", ZOOKEEPER, |_, s| held(s, "::", &["nc", "-l", "2181"])),
    ("port-held", ZOOKEEPER, |_, s| held(s, "10.0.2.4", &[])),
    ("port-earlier-run", ZOOKEEPER, |_, s| held(s, "10.0.2.4", &["java", "/run/kafka-node/zookeeper.properties"])),
    ("peers-unresolved", ZOOKEEPER, |_, s| {
        s.unresolved = vec![NodeName::new("kafkanode2"), NodeName::new("kafkanode3")];
    }),
];

/// Facts that look like problems but are not.
const FINE: &[(&str, Role, Change)] = &[
    ("all is well", ZOOKEEPER, |_, _| ()),
    ("all is well", KAFKA, |_, _| ()),
    ("an empty directory is a new broker", KAFKA, |_, s| s.directories[0].identity = Ok(None)),
    ("all is well without ZooKeeper", CONTROLLER, |c, _| kraft(c)),
    ("meta.properties is written at the first start", CONTROLLER, |c, s| {
        kraft(c);
        s.directories[0].identity = Ok(None);
    }),
    ("myid is written at the first start", ZOOKEEPER, |_, s| s.directories[0].identity = Ok(None)),
    ("allowed for a trial", ZOOKEEPER, |c, s| {
        c.paths.allow_temporary = true;
        s.directories[0].real = Some("/tmp/zk".into());
    }),
    ("/tmpdata is not below /tmp", ZOOKEEPER, |_, s| s.directories[0] = directory(ZOOKEEPER, "/tmpdata", b"1\n")),
    ("another address", ZOOKEEPER, |_, s| held(s, "10.9.9.9", &[])),
    ("a long cluster id", CONTROLLER, |c, s| {
        kraft(c);
        let id = "0b7e1c9a-52f3-4d0e-9a41-6f2d8c3e7b15";
        c.kind = ClusterKind::Kraft { id: id.into() };
        s.directories[0].identity = bytes(format!("node.id=1001\ncluster.id={id}\nversion=1\n").as_bytes());
    }),
    ("only a quorum member needs the names", KAFKA, |_, s| s.unresolved = vec![NodeName::new("kafkanode2")]),
];

fn changed(role: Role, change: Change) -> (Config, ServiceFacts) {
    let directory = match role {
        Role::ZooKeeper => directory(role, "/data/zookeeper", b"1\n"),
        Role::Controller => directory(
            role,
            "/data/controller",
            b"node.id=1001\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\nversion=1\ndirectory.id=sVJ1NJLRYh_Gd1MvZ0WFHw\n",
        ),
        Role::Kafka => directory(role, "/data/kafka", b"#\n#Sun Nov 22\nbroker.id=1\nversion=0\ncluster.id=abc\n"),
    };
    let (mut config, mut seen) =
        (three_nodes(), ServiceFacts { directories: vec![directory], ..ServiceFacts::default() });
    change(&mut config, &mut seen);
    (config, seen)
}

fn judged(role: Role, change: Change) -> Vec<Finding> {
    let (config, seen) = changed(role, change);
    judge(&make(config, facts("11.0.24")), role, &seen)
}

#[test]
fn each_bad_fact_has_its_finding_in_words_and_a_good_one_none() {
    for (what, role, change) in FINE {
        assert_eq!(judged(*role, *change), [], "{what}");
    }
    let mut aloud = String::new();
    for (code, role, change) in CASES {
        let findings = judged(*role, *change);
        let [finding] = findings.as_slice() else { panic!("{code}: {findings:#?}") };
        assert_eq!((finding.code, finding.role), (*code, Some(*role)));
        let held = finding.weight >= Weight::Wait;
        assert_eq!(finding.wait().is_some(), held, "{code}: what holds a start back says what is waited for");
        let wait = finding.wait().map(|wait| format!("  status: {wait}\n")).unwrap_or_default();
        let _ = writeln!(aloud, "{finding}{wait}");
    }
    insta::assert_snapshot!(aloud);
}

#[test]
fn a_broker_starts_without_a_failed_log_directory_and_waits_when_all_have_failed() {
    let of_a_directory = |code: &str| is_directory_code(code) && code != "identity-cluster";
    for (code, _, change) in CASES.iter().filter(|(code, role, _)| *role == KAFKA && of_a_directory(code)) {
        let (config, mut seen) = changed(KAFKA, *change);
        let plan = make(config, facts("11.0.24"));
        assert_ne!(outcome(&judge(&plan, KAFKA, &seen)), PreflightOutcome::Passed, "{code}: it is the only one");
        let good = if plan.config.uses_controllers() {
            b"version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg\n".as_slice()
        } else {
            b"version=0\nbroker.id=1\ncluster.id=abc\n"
        };
        seen.directories.push(directory(KAFKA, "/disk2/kafka", good));
        let findings = judge(&plan, KAFKA, &seen);
        assert_eq!(outcome(&findings), PreflightOutcome::Passed, "{code}");
        let [finding] = findings.as_slice() else { panic!("{code}: {findings:#?}") };
        assert_eq!((finding.code, finding.weight), (*code, Weight::Warn));
        assert!(finding.text.contains("Kafka runs without this directory"), "{finding}");
        let failed = failed_directories(&plan, &seen.directories);
        assert_eq!(failed.into_iter().map(|(path, _)| path).collect::<Vec<_>>(), [seen.directories[0].path.clone()]);
    }
}

#[test]
fn a_broker_waits_for_a_late_mount_while_the_machine_boots() {
    let unmounted = DirectoryFacts { unmounted: Some("/disk2".into()), ..directory(KAFKA, "/disk2/kafka", b"") };
    let (config, mut seen) = changed(KAFKA, |_, _| ());
    seen.directories.push(unmounted);
    let plan = make(config, facts("11.0.24"));
    let mut after = |seconds| {
        seen.uptime = Some(Duration::from_secs(seconds));
        outcome(&judge(&plan, KAFKA, &seen))
    };
    assert_eq!(after(89), PreflightOutcome::Blocked(vec![WaitReason::Mount { path: "/disk2".into() }]));
    assert_eq!(after(90), PreflightOutcome::Passed);
}

#[test]
fn a_broker_waits_for_a_slow_disk_before_it_runs_without_it() {
    let after = |seconds| {
        let (config, mut seen) = changed(KAFKA, |_, _| ());
        let state = DirectoryState::Silent(Duration::from_secs(seconds));
        seen.directories.push(DirectoryFacts::new("[kafka] log_dirs", "/disk2/kafka".into(), state));
        let plan = make(config, facts("11.0.24"));
        let starts = outcome(&judge(&plan, KAFKA, &seen)) == PreflightOutcome::Passed;
        (starts, failed_directories(&plan, &seen.directories).len())
    };
    assert_eq!([after(2), after(89), after(90)], [(false, 0), (false, 0), (true, 1)]);
}

/// Findings about a single log directory that prevent the start.
fn is_directory_code(code: &str) -> bool {
    let of = |start: &str| code.starts_with(start);
    (of("directory-") || of("identity-") || of("look-"))
        && !["directory-temporary", "directory-slow", "identity-empty"].contains(&code)
}

#[test]
fn what_proves_no_failure_lets_the_service_start_with_a_warning() {
    fn hosts_file(config: &mut Config) {
        let text = "-Djdk.net.hosts.file=/etc/kafka/hosts".to_owned();
        config.zookeeper.jvm_options.push(kafka_node::config::JvmOption { text, place: "f:1".into() });
    }
    fn own(seen: &mut ServiceFacts, address: OwnAddress) {
        seen.own_addresses = vec![("kafkanode1".into(), address)];
    }
    let cases: &[(&str, Role, Change)] = &[
        ("peers-unresolved", ZOOKEEPER, |_, s| s.unresolved = vec![NodeName::new("kafkanode3")]),
        ("disk-full", KAFKA, |_, s| s.directories[0].space = space(56 * MIB, 1_000_000)),
        ("heaps", ZOOKEEPER, |c, _| c.kafka.heap = Heap::Bytes(12 * GIB)),
        ("address-unresolved", ZOOKEEPER, |_, s| own(s, OwnAddress::Unanswered)),
        ("address-unresolved", ZOOKEEPER, |c, s| {
            hosts_file(c);
            own(s, OwnAddress::Unresolved("Name or service not known".into()));
        }),
        ("address-not-up", ZOOKEEPER, |c, s| {
            hosts_file(c);
            own(s, OwnAddress::NotUp("10.0.2.9".parse().expect("an address")));
        }),
        ("port-held", ZOOKEEPER, |_, s| {
            held(s, "10.0.2.4", &["nc"]);
            s.listeners[0].port = 2888;
        }),
        ("directory-foreign", ZOOKEEPER, |_, s| defect(s, Defect::DeniedLater, &["/data/zookeeper/version-2/log.1"])),
    ];
    for (code, role, change) in cases {
        let findings = judged(*role, *change);
        assert_eq!(findings.iter().map(|it| (it.code, it.weight)).collect::<Vec<_>>(), [(*code, Weight::Warn)]);
        assert_eq!(outcome(&findings), PreflightOutcome::Passed, "{code}");
    }
}

#[test]
fn a_full_disk_endangers_a_restart_unless_another_one_has_room() {
    let (config, mut seen) = changed(KAFKA, |_, s| s.directories[0].space = space(56 * MIB, 1_000_000));
    let plan = make(config, facts("11.0.24"));
    assert!(judge(&plan, KAFKA, &seen)[0].endangers_restart());
    seen.directories.push(DirectoryFacts { identity: Ok(None), ..directory(KAFKA, "/disk2/kafka", b"") });
    assert!(!judge(&plan, KAFKA, &seen)[0].endangers_restart());
    assert_eq!(failed_directories(&plan, &seen.directories), [], "its retention may free it");
}

#[test]
fn a_newer_zookeeper_deletes_its_last_empty_log_itself() {
    let starts = |version: &str, kind| {
        let ((config, mut seen), mut facts) = (changed(ZOOKEEPER, |_, _| ()), facts("11.0.24"));
        defect(&mut seen, kind, &["/data/zookeeper/version-2/log.9"]);
        facts.kafka.zookeeper = Some(version.to_owned());
        outcome(&judge(&make(config, facts), ZOOKEEPER, &seen)) == PreflightOutcome::Passed
    };
    assert!(starts("3.9.3", Defect::EmptyLastLog));
    assert!(!starts("3.9.2", Defect::EmptyLastLog) && !starts("3.9.3", Defect::EmptyLog));
}

#[test]
fn the_file_that_a_guard_names_lets_the_service_start_with_all_its_directories() {
    // Those guards ask the cluster, so their files need real brokers. The last two need a supervisor.
    let elsewhere = [Guard::ReplicasLost, Guard::BrakeAwaited, Guard::RecoveryNoRoom, Guard::ReferenceUnresolved];
    for guard in Guard::ALL.iter().filter(|guard| !elsewhere.contains(guard)) {
        let Some(file) = guard.ignore_file() else { continue };
        let (code, role, change) = CASES.iter().find(|(code, ..)| *code == guard.code()).expect(&file);
        let (config, mut seen) = changed(*role, *change);
        let plan = make(config, facts("11.0.24"));
        let mut findings = judge(&plan, *role, &seen);
        name_overrides(&plan.config.paths.runtime_dir, &mut findings);
        assert!(findings[0].remedy.ends_with(&format!("touch /run/kafka-node/{file}")), "{}", findings[0]);
        (seen.ignored, seen.directories[0].ignored) = (vec![*guard], vec![*guard]);
        assert_eq!(outcome(&judge(&plan, *role, &seen)), PreflightOutcome::Passed, "{code}");
        assert!(*role != KAFKA || failed_directories(&plan, &seen.directories).is_empty(), "{code}");
    }
}

#[test]
fn the_heaviest_finding_comes_first() {
    let findings = judged(ZOOKEEPER, |_, s| {
        s.directories[0].space = space(3 * GIB, 1_000_000);
        s.own_addresses = vec![("kafkanode1".into(), OwnAddress::Unresolved(String::new()))];
        s.directories.push(directory(ZOOKEEPER, "/x", b"2\n"));
    });
    let weights: Vec<_> = findings.iter().map(|finding| finding.weight).collect();
    assert_eq!(weights, [Weight::Refuse, Weight::Wait, Weight::Warn]);
}

#[test]
fn what_a_stranger_may_not_do_is_a_note_and_what_anybody_sees_is_not() {
    for (code, weight) in [("directory-denied", Weight::Note), ("directory-missing", Weight::Refuse)] {
        let (_, role, change) = CASES.iter().find(|(known, _, _)| *known == code).expect("it is there");
        let (config, seen) = changed(*role, *change);
        let judged = |user: &str, as_root, unit: bool| {
            let mut survey = good();
            (survey.services, survey.as_root) = (vec![(*role, seen.clone())], as_root);
            survey.unit.truncate(usize::from(unit));
            let mut facts = facts("11.0.24");
            facts.user = user.into();
            let findings = judge_survey(&make(config.clone(), facts), &survey);
            findings.into_iter().find(|finding| finding.code == code).expect("it is found")
        };
        let finding = judged("bob", false, true);
        assert_eq!(finding.weight, weight, "{}", finding.text);
        assert_eq!(finding.text.ends_with("(checked as bob, but the service runs as kafka)"), weight == Weight::Note);
        assert_eq!(judged("kafka", false, true).weight, Weight::Refuse, "the user itself is no stranger");
        assert_eq!(judged("root", true, true).weight, Weight::Refuse);
        assert_eq!(judged("bob", false, false).weight, Weight::Refuse, "without a unit whoever asks is the user");
    }
}

proptest! {
    #[test]
    fn no_identity_panics_or_breaks_a_line(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
        for (role, path) in [(ZOOKEEPER, "/data/zookeeper"), (KAFKA, "/data/kafka")] {
            let seen = ServiceFacts { directories: vec![directory(role, path, &bytes)], ..ServiceFacts::default() };
            for finding in judge(&make(three_nodes(), facts("11.0.24")), role, &seen) {
                prop_assert!(!finding.text.contains(['\n', '\x1b']), "{}", finding.text);
            }
        }
    }
}
