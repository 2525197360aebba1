//! `kafka-node check` for an operator: for each finding a machine with a single problem.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;

use kafka_node::checks::surroundings::closed_paths;
use kafka_node::checks::{
    ClosedPath, DATA_LOG_DIR, DiskFacts, Finding, ListedTopic, PeerPort, PortState, Survey, UnitFacts, Weight,
    judge_survey,
};
use kafka_node::config::{Config, JvmOption};
use kafka_node::machine::Fact;
use kafka_node::machine::mounts::Mount;
use kafka_node::model::{Role, Roles};
use kafka_node::plan::firewall::{Firewall, Firewalld, Place, Ufw};
use kafka_node::plan::{Plan, make};

use crate::builder::{GIB, MIB, facts, property, three_nodes};

/// The unit that the package installs.
pub fn shipped() -> (String, Fact<String>) {
    let path = "/usr/lib/systemd/system/kafka-node.service";
    (path.into(), Ok(include_str!("../../../units/kafka-node.service").into()))
}

pub fn plan() -> Plan {
    make(three_nodes(), facts("11.0.24"))
}

fn disk(key: &'static str, path: &str, device: &str) -> DiskFacts {
    let options = ["rw", "noatime"].map(str::to_owned).to_vec();
    let mount = Mount { point: path.into(), root: "/".into(), kind: "xfs".into(), options, device: device.into() };
    DiskFacts {
        key,
        path: path.into(),
        mount: Ok(mount),
        real_disks: Vec::new(),
        owner: Some("kafka".into()),
        stranger: None,
    }
}

type Name = (&'static str, String, Fact<Vec<IpAddr>>);

fn name(key: &'static str, host: &str, address: &str) -> Name {
    (key, host.into(), Ok(vec![address.parse().expect("an address")]))
}

fn peer(port: u16) -> PeerPort {
    PeerPort { node: "kafkanode2".into(), host: "kafkanode2".into(), port, state: PortState::Open }
}

/// A firewalld whose default zone has this line. The other node is 10.0.2.5.
fn zone(line: &str) -> Fact<Option<Firewall>> {
    let listing = format!("public (default)\n  {line}\n");
    let answer = |options: &Vec<String>| {
        Ok(if options.contains(&"--list-all-zones".to_owned()) { listing.clone() } else { String::new() })
    };
    let text = "[[node]]\nname = 'kafkanode1'\nid = 1\n";
    let config = kafka_node::config::read(&[("a".to_owned(), text)], Some("kafkanode1"), &[]).expect("valid");
    let nodes = vec![(kafka_node::model::NodeName::new("kafkanode2"), vec![[10, 0, 2, 5].into()])];
    let place = Place { nodes, ..Place::default() };
    let firewalld = Firewalld::read(&mut |batch| batch.iter().map(answer).collect(), place, &config)?;
    Ok(Some(Firewall::Firewalld(Box::new(firewalld))))
}

fn topic(name: &str, internal: bool, replicas: usize) -> ListedTopic {
    ListedTopic { name: name.into(), internal, replicas, min_insync: Some(if replicas > 2 { 2 } else { 1 }) }
}

fn closed(key: &'static str, path: &str, obstacle: &str) -> ClosedPath {
    ClosedPath { key, path: path.into(), obstacle: obstacle.into(), owner: "root".into() }
}

/// A machine without any finding.
pub fn good() -> Survey {
    Survey {
        services: vec![],
        available_memory: Ok(7 * GIB),
        tmp_kind: Some("tmpfs".into()),
        swap_used: Ok(0),
        swappiness: Some(1),
        pid_max: Ok(32768),
        threads_max: Ok(60_000),
        max_map_count: Ok(262_144),
        huge_pages: Ok("always [madvise] never\n".into()),
        own_limits: (Some(262_144), Some(32768)),
        disks: vec![
            disk("[zookeeper] data_dir", "/data/zookeeper", "8:1"),
            disk("[kafka] log_dirs", "/data/kafka", "8:2"),
        ],
        closed: vec![],
        segments: Ok(1000),
        clock_synchronized: Ok(true),
        logging: vec![],
        names: vec![name("address", "kafkanode1", "10.0.2.4")],
        peers: [2181, 2888, 3888, 9092].map(peer).to_vec(),
        firewall: zone("ports: 2181-9999/tcp"),
        untrusted_environment: vec![],
        unit: vec![shipped()],
        unit_facts: UnitFacts::default(),
        topics: Some((vec![topic("__consumer_offsets", true, 3), topic("orders", false, 3)], 3)),
        as_root: true,
        running: false,
    }
}

fn mount(seen: &mut Survey, index: usize) -> &mut Mount {
    seen.disks[index].mount.as_mut().expect("it is known")
}

type Change = fn(&mut Config, &mut Survey);

/// A change, and the expected finding. Its message is in the snapshot.
pub const CASES: &[(&str, Change)] = &[
    ("swappiness", |_, s| s.swappiness = Some(60)),
    ("log4j-unreadable", |c, s| {
        c.kafka.log4j = Some("/etc/k.properties".into());
        s.logging = vec![(Role::Kafka, "No such file or directory (os error 2)".into())];
    }),
    ("log-dir-unwritable", |_, s| s.logging = vec![(Role::ZooKeeper, "Permission denied".into())]),
    ("memory-busy", |_, s| s.available_memory = Ok(800 * MIB)),
    ("tmp-on-disk", |_, s| s.tmp_kind = Some("xfs".into())),
    ("swap-used", |_, s| s.swap_used = Ok(200 * MIB)),
    ("huge-pages", |_, s| s.huge_pages = Ok("[always] madvise never\n".into())),
    ("kernel-threads", |_, s| s.pid_max = Ok(4096)),
    ("kernel-threads", |_, s| s.threads_max = Ok(5000)),
    ("map-count", |_, s| s.max_map_count = Ok(65530)),
    ("map-count", |_, s| {
        s.segments = Ok(70_000);
        s.max_map_count = Ok(140_000);
    }),
    ("open-files", |_, s| s.segments = Ok(100_000)),
    ("open-files", |_, s| drop_in(s, "LimitNOFILE=1024:4096")),
    ("open-files", |_, s| without(s, "LimitNOFILE=")),
    ("processes", |_, s| drop_in(s, "LimitNPROC=1024")),
    ("clock-adrift", |_, s| s.clock_synchronized = Ok(false)),
    ("directory-owner", |_, s| s.disks[1].owner = Some("root".into())),
    ("path-temporary", |c, _| c.paths.state_dir = "/tmp/x".into()),
    ("path-temporary", |c, _| {
        c.log.files = true;
        c.paths.log_dir = "/var/tmp/x".into();
    }),
    ("path-temporary", |c, _| c.nodes[0].member_properties.push(property("dataLogDir", "/tmp/zk", 7))),
    ("mounted-read-only", |_, s| mount(s, 1).options = vec!["ro".into()]),
    ("file-system-remote", |_, s| mount(s, 1).kind = "nfs4".into()),
    ("file-system-volatile", |_, s| mount(s, 0).kind = "tmpfs".into()),
    ("file-system-layer", |_, s| mount(s, 0).kind = "overlay".into()),
    ("file-system-rare", |_, s| mount(s, 0).kind = "btrfs".into()),
    ("no-noatime", |_, s| mount(s, 1).options = vec!["rw".into(), "relatime".into()]),
    ("one-disk", |_, s| mount(s, 0).device = "8:2".into()),
    ("own-name-loopback", |_, s| s.names = vec![name("address", "kafkanode1", "127.0.1.1")]),
    ("own-name-loopback", |_, s| s.names.push(name("advertised", "127.0.0.1", "127.0.0.1"))),
    ("own-name-loopback", |_, s| s.names.push(name("advertised", "localhost", "127.0.0.1"))),
    ("own-name-unresolved", |_, s| {
        let addresses = Err("Name or service not known".into());
        s.names.push(("advertised", "k1.example.org".into(), addresses));
    }),
    ("peer-unreachable", |_, s| {
        for index in [0, 1, 3] {
            s.peers[index].state = PortState::Refused;
        }
    }),
    ("peer-unreachable", |_, s| s.peers[1].state = PortState::Silent("no answer".into())),
    ("peer-unreachable", |_, s| {
        for peer in &mut s.peers {
            peer.state = PortState::Unresolved("unknown".into());
        }
    }),
    ("firewall-closed", |_, s| s.firewall = zone("services: ssh")),
    ("firewall-closed", |_, s| s.firewall = zone("target: ACCEPT\n\trule source address=\"10.0.2.5\" drop")),
    ("firewall-closed", |_, s| s.firewall = Ok(Ufw::parse("Status: active\n", Vec::new).map(Firewall::Ufw))),
    ("firewall-limited", |_, s| {
        s.firewall = zone("rule family=\"ipv4\" source address=\"10.0.2.0/24\" accept");
    }),
    ("authorizer-rights", |c, _| c.nodes[0].properties.push(property("authorizer.class.name", "x.AclAuthorizer", 7))),
    ("authorizer-rights", |c, _| {
        let said = [("authorizer.class.name", "x.AclAuthorizer"), ("super.users", "User:admin;User:ANONYMOUS2")];
        c.nodes[0].properties.extend(said.map(|(key, value)| property(key, value, 7)));
    }),
    ("zookeeper-login", |c, _| c.nodes[0].member_properties.push(property("enforce.auth.enabled", "true", 7))),
    ("own-name-unresolved", |c, s| {
        c.nodes.truncate(1);
        s.names.push(("advertised", "old-name.invalid".into(), Err("Name or service not known".into())));
    }),
    ("not-known", |_, s| s.firewall = Err("only root may ask it".into())),
    ("unit-environment", |_, s| {
        s.untrusted_environment = vec![("/etc/default/kafka-node", "/etc/default does not belong to root".into())];
    }),
    ("unit-absent", |_, s| s.unit.clear()),
    ("unit-protect-home", |c, _| c.kafka.log_dirs = vec!["/home/kafka/logs".into()]),
    ("unit-paths", |_, s| drop_in(s, "InaccessiblePaths=/data")),
    ("shared-topic-few-replicas", |_, s| s.topics = Some((vec![topic("__kafka_node", false, 2)], 3))),
    ("internal-topic-one-replica", |_, s| s.topics = Some((vec![topic("__consumer_offsets", true, 1)], 3))),
    ("min-insync-one", |_, s| {
        s.topics = Some((vec![ListedTopic { min_insync: Some(1), ..topic("orders", false, 3) }], 3))
    }),
    ("min-insync-one", |_, s| s.topics = None),
    ("directory-owner", |_, s| s.closed = vec![closed("[kafka] log_dirs", "/data/kafka", "/data/kafka/.lock")]),
    ("directory-owner", |_, s| s.closed = vec![closed("[paths] state_dir", "/srv/a/state", "/srv/a")]),
    ("topic-one-replica", |_, s| {
        s.topics = Some((["a", "b", "c", "d", "e", "f"].map(|name| topic(name, false, 1)).to_vec(), 2))
    }),
];

/// Facts that look like problems but are not.
const FINE: &[(&str, Change)] = &[
    ("a node that runs has taken its memory", |_, s| {
        s.available_memory = Ok(500 * MIB);
        s.running = true;
    }),
    ("JVMs without counters in /tmp", |c, s| {
        let option = JvmOption { text: "-XX:+PerfDisableSharedMem".into(), place: "x:1".into() };
        c.zookeeper.jvm_options.push(option.clone());
        c.kafka.jvm_options.push(option);
        s.tmp_kind = Some("ext4".into());
    }),
    ("a kernel without huge pages", |_, s| s.huge_pages = Ok(String::new())),
    ("a follower does not listen on the peer port", |_, s| s.peers[1].state = PortState::Refused),
    ("no firewalld", |_, s| s.firewall = Ok(None)),
    ("a zone that lets everything through", |_, s| s.firewall = zone("target: ACCEPT")),
    ("ports in place of services", |_, s| s.firewall = zone("ports: 9092/tcp 2181/tcp 2000-4000/tcp")),
    ("no broker answers", |c, s| {
        c.nodes[0].properties.push(property("min.insync.replicas", "2", 7));
        s.topics = None;
    }),
    ("one broker alone", |_, s| s.topics = Some((vec![topic("__consumer_offsets", true, 1)], 1))),
    ("a stranger cannot be told by the owner", |_, s| {
        s.as_root = false;
        s.disks[1].owner = Some("root".into());
    }),
    ("a trial may stand in memory", |c, s| {
        c.paths.allow_temporary = true;
        mount(s, 0).kind = "tmpfs".into();
    }),
    ("ZooKeeper's log has a disk of its own", |_, s| {
        mount(s, 0).device = "8:2".into();
        s.disks.push(disk(DATA_LOG_DIR, "/zklog", "8:3"));
    }),
    ("a whole cluster on the loopback interface", |c, s| {
        for (node, address) in c.nodes.iter_mut().zip(["127.0.0.1", "127.0.0.2", "127.0.0.3"]) {
            node.address = address.into();
        }
        s.names = vec![name("address", "127.0.0.1", "127.0.0.1")];
    }),
    ("kafka-node logs in to ZooKeeper", |c, _| {
        c.nodes[0].member_properties.push(property("enforce.auth.enabled", "true", 7));
        let text = "-Djava.security.auth.login.config=/etc/kafka/jaas.conf".to_owned();
        c.kafka.jvm_options.push(JvmOption { text, place: String::new() });
    }),
    ("a node alone", |c, s| {
        c.nodes.truncate(1);
        s.names = vec![name("address", "localhost", "127.0.0.1")];
    }),
    ("kafka-node is a super user", |c, _| {
        let said = [("authorizer.class.name", "x.AclAuthorizer"), ("super.users", "User:admin; User:ANONYMOUS")];
        c.nodes[0].properties.extend(said.map(|(key, value)| property(key, value, 7)));
    }),
    ("ZooKeeper alone maps no segments", |c, s| {
        c.nodes[0].roles = Roles { zookeeper: true, controller: false, kafka: false };
        s.max_map_count = Ok(65530);
        s.segments = Err("never mind".into());
        without(s, "LimitNOFILE=");
    }),
];

fn drop_in(seen: &mut Survey, line: &str) {
    let path = "/etc/systemd/system/kafka-node.service.d/local.conf".into();
    seen.unit.push((path, Ok(format!("[Service]\n{line}\n"))));
}

fn without(seen: &mut Survey, start: &str) {
    let text = seen.unit[0].1.as_mut().expect("it is read");
    *text = text.lines().filter(|line| !line.starts_with(start)).collect::<Vec<_>>().join("\n");
}

/// The findings about the good machine after `change`.
pub fn judged(change: impl Fn(&mut Config, &mut Survey)) -> Vec<Finding> {
    let (mut config, mut seen) = (three_nodes(), good());
    change(&mut config, &mut seen);
    judge_survey(&make(config, facts("11.0.24")), &seen)
}

#[test]
fn nothing_is_said_of_a_good_machine_nor_of_what_only_looks_bad() {
    assert_eq!(judge_survey(&plan(), &good()), []);
    for (what, change) in FINE {
        assert_eq!(judged(change), [], "{what}");
    }
}

#[test]
fn each_bad_fact_has_its_one_finding() {
    let mut aloud = String::new();
    for (code, change) in CASES {
        let findings = judged(change);
        let [finding] = findings.as_slice() else { panic!("{code}: {findings:#?}") };
        assert_eq!((finding.code, finding.wait()), (*code, None), "the supervisor is never held back by it");
        assert!(!finding.text.ends_with('.') && !finding.remedy.ends_with('.'), "{finding:?}");
        assert_eq!(finding.remedy.is_empty(), *code == "not-known", "{finding:?}");
        aloud += &format!("{finding}\n");
    }
    insta::assert_snapshot!(aloud);
}

#[test]
fn what_could_not_be_read_is_said_and_never_refused() {
    let no = || "x: Permission denied (os error 13)".to_owned();
    let findings = judged(|c, s| {
        c.nodes[0].properties.push(property("min.insync.replicas", "2", 7));
        for fact in [
            &mut s.available_memory,
            &mut s.swap_used,
            &mut s.pid_max,
            &mut s.threads_max,
            &mut s.max_map_count,
            &mut s.segments,
        ] {
            *fact = Err(no());
        }
        s.huge_pages = Err(no());
        s.swappiness = None;
        s.own_limits = (None, None);
        for disk in &mut s.disks {
            disk.mount = Err(no());
            disk.owner = None;
        }
        s.clock_synchronized = Err(no());
        s.firewall = Err(no());
        s.unit = vec![("x".into(), Err(no()))];
        s.topics = None;
        s.as_root = false;
    });
    assert_eq!(findings.len(), 13, "{findings:#?}");
    for finding in findings.iter().filter(|finding| finding.code != "unit-absent") {
        assert_eq!((finding.code, finding.weight), ("not-known", Weight::Note), "{}", finding.text);
        let text = &finding.text;
        assert!(text.starts_with("cannot determine ") && text.ends_with(&format!(": {}", no())), "{text}");
    }
}

#[test]
fn jars_of_two_releases_and_unknown_releases_are_told() {
    let judged = |kafka: &str, zookeeper: &str| {
        let mut facts = facts("11.0.24");
        facts.kafka.kafka = Some(kafka.into());
        facts.kafka.zookeeper = Some(zookeeper.into());
        judge_survey(&make(three_nodes(), facts), &good()).iter().map(|finding| finding.code).collect::<Vec<_>>()
    };
    for (kafka, zookeeper) in [("2.6.0", "3.5.8"), ("2.8.2", "3.5.9"), ("3.5.1", "3.6.4"), ("3.9.1", "3.8.4")] {
        assert!(judged(kafka, zookeeper).is_empty(), "{kafka} with {zookeeper}");
    }
    assert_eq!(judged("2.6.0", "3.4.14"), ["zookeeper-line"]);
    assert_eq!(judged("3.9.1", "3.5.8"), ["zookeeper-line"]);
    assert_eq!([judged("2.5.1", "3.5.8"), judged("x", "3.5.8")], [["kafka-untried"], ["kafka-untried"]]);
}

#[test]
fn kraft_is_supported_from_kafka_3_6_on() {
    let judged = |kafka: &str, log_dirs: &str| {
        let text = format!("cluster.id = 'a'\nkafka.log_dirs = [{log_dirs}]\n[[node]]\nname = 'a'\nid = 1\n");
        let config = kafka_node::config::read(&[("a.toml".to_owned(), text)], Some("a"), &[]).expect("valid");
        let mut facts = facts("17.0.15");
        facts.kafka.kafka = Some(kafka.into());
        let codes = judge_survey(&make(config, facts), &good()).into_iter().map(|finding| finding.code);
        codes.filter(|code| code.starts_with("kafka-")).collect::<Vec<_>>()
    };
    assert_eq!(judged("3.5.2", "'/a'"), ["kafka-untried"]);
    assert_eq!(judged("3.6.2", "'/a', '/b'"), ["kafka-several-directories"]);
    assert_eq!(judged("4.4.0", "'/a'"), ["kafka-fault"]);
    assert!(judged("3.6.2", "'/a'").is_empty() && judged("3.7.2", "'/a', '/b'").is_empty());
}

#[test]
fn the_heaviest_comes_first_and_one_mount_is_told_once() {
    let findings = judged(|_, s| {
        for index in 0..2 {
            *mount(s, index) =
                Mount { point: "/".into(), kind: "xfs".into(), device: "8:1".into(), ..Mount::default() };
        }
        s.clock_synchronized = Ok(false);
        s.firewall = Err("only root may ask it".into());
    });
    let codes: Vec<&str> = findings.iter().map(|finding| finding.code).collect();
    assert_eq!(codes, ["clock-adrift", "no-noatime", "one-disk", "not-known"]);
}

#[test]
fn two_volumes_on_one_disk_share_it() {
    let codes = |disks: [u64; 2]| {
        let findings = judged(|_, s| {
            s.disks[0].real_disks = vec![1];
            s.disks[1].real_disks = disks.to_vec();
        });
        Vec::from_iter(findings.iter().map(|finding| finding.code))
    };
    assert_eq!(codes([2, 1]), ["one-disk"]);
    assert!(codes([2, 3]).is_empty());
}

#[test]
fn one_read_only_disk_of_two_does_not_block_the_broker() {
    let findings = judged(|_, seen| {
        seen.disks.push(seen.disks[1].clone());
        mount(seen, 2).options = vec!["ro".into()];
    });
    let [finding] = findings.as_slice() else { panic!("{findings:#?}") };
    assert!(finding.to_string().starts_with("warning: mounted-read-only"), "{finding}");
}

#[test]
fn what_makes_a_start_fail_is_refused() {
    let cases: [Change; 6] = [
        |_, s| s.closed = vec![closed("[zookeeper] data_dir", "/data/zookeeper", "/data/zookeeper")],
        |_, s| drop_in(s, "LimitNOFILE=900"),
        |_, s| drop_in(s, "MemoryDenyWriteExecute=yes"),
        |_, s| drop_in(s, "PrivateNetwork=yes"),
        |_, s| {
            s.unit_facts.systemd = Some(219);
            drop_in(s, "TimeoutStartSec=infinity");
        },
        |c, _| c.nodes[0].member_properties.push(property("enforce.auth.enabled", "true", 7)),
    ];
    for (index, change) in cases.iter().enumerate() {
        assert_eq!(judged(change).first().map(|finding| finding.weight), Some(Weight::Refuse), "case {index}");
    }
    let one_of_two = judged(|_, s| {
        s.disks.push(disk("[kafka] log_dirs", "/data2", "8:3"));
        s.closed = vec![closed("[kafka] log_dirs", "/data2", "/data2")];
    });
    assert_eq!(one_of_two.iter().map(|finding| finding.weight).collect::<Vec<_>>(), [Weight::Warn]);
}

#[test]
fn owner_and_mode_show_what_another_user_cannot_use() {
    let dir = tempfile::tempdir_in("/tmp").expect("a directory");
    let (data, mut config) = (dir.path().join("data"), three_nodes());
    fs::create_dir(&data).expect("made");
    fs::write(data.join(".lock"), "").expect("written");
    config.kafka.log_dirs = vec![data.clone()];
    let paths = [dir.path().to_owned(), data.clone(), data.join(".lock")];
    let unit = [("unit".to_owned(), Ok(format!("[Service]\nSupplementaryGroups={}\n", nix::unistd::getegid())))];
    for (modes, expected) in [
        ([0o700, 0o777, 0o666], Some(0)),
        ([0o755, 0o755, 0o666], Some(1)),
        ([0o755, 0o777, 0o644], Some(2)),
        ([0o710, 0o770, 0o660], None),
    ] {
        paths
            .iter()
            .zip(modes)
            .for_each(|(path, mode)| fs::set_permissions(path, PermissionsExt::from_mode(mode)).expect("set"));
        let found = closed_paths(&config, "nobody", &unit).into_iter().find(|closed| closed.path == data);
        assert_eq!(found.map(|closed| closed.obstacle), expected.map(|index: usize| paths[index].clone()), "{modes:?}");
    }
}
