//! What a takeover says about the ensemble, and about the health of the node.

use std::collections::BTreeMap;

use crate::machine::host::HostRoot;
use crate::machine::programs::{ProgramOutput, Programs};
use crate::model::{BrokerId, NodeName, QuorumRole, Role};
use crate::takeover::command::recognized;
use crate::takeover::import::is_same;
use crate::takeover::service::{Jvm, ServiceManager};
use crate::takeover::surroundings;

use super::*;

#[test]
fn an_ensemble_is_the_same_however_often_this_node_stands_in_it() {
    let same = |ours| is_same(Role::Kafka, "zookeeper.connect", "a:1,b:1/k/", Some(ours));
    assert!(same("a:1,b:1,b:1,b:1/k") && same("a:1,a:1,b:1/k"));
    assert!(!same("a:1,b:1") && !same("a:1/k"));
}

#[test]
fn only_a_controller_keeps_the_socket_buffers_of_kafka() {
    for key in ["socket.send.buffer.bytes", "socket.receive.buffer.bytes"] {
        assert_eq!([Role::Controller, Role::Kafka].map(|role| is_same(role, key, "102400", None)), [true, false]);
    }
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
        is_step: false,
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

#[test]
#[allow(clippy::disallowed_methods)] // the files of a machine
fn a_script_that_starts_a_jvm_at_boot_is_refused() {
    let root = tempfile::tempdir().expect("a directory");
    std::fs::create_dir_all(root.path().join("etc")).expect("created");
    let words = ["java", "kafka.Kafka", "/a"].map(str::to_owned);
    let mut jvm = recognized(&words, "/".as_ref(), BTreeMap::new(), &mut |_| None).expect("a broker");
    let codes = |jvm: &Jvm, line: &str| {
        std::fs::write(root.path().join("etc/rc.local"), line).expect("written");
        let around = surroundings::of(root.path(), jvm, &[]);
        let advises = around.differences(jvm).iter().any(|(_, why)| why.starts_with("remove whatever starts it"));
        (Vec::from_iter(obstacles::boot_scripts(&around).iter().map(|it| it.code)), advises)
    };
    assert_eq!(codes(&jvm, "kafka-server-start.sh -daemon /a"), (vec!["old-unit"], true));
    assert_eq!(codes(&jvm, "# kafka-server-start.sh -daemon /a"), (vec![], true));
    jvm.manager = ServiceManager::Unit("kafka.service".to_owned());
    assert_eq!(codes(&jvm, "kafka-server-start.sh -daemon /a"), (vec!["old-unit"], false));
}

#[test]
#[allow(clippy::disallowed_methods)] // the files of a machine
fn a_crontab_is_followed_through_its_scripts() {
    let root = tempfile::tempdir().expect("a directory");
    let put = |path: &str, text: &str| {
        let path = root.path().join(path);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        std::fs::write(path, text).expect("written");
    };
    put("etc/passwd", "kafka:x:7:7::/home/kafka:/bin/sh\n");
    put("home/kafka/start.sh", "cd /srv/bus\n./up\n");
    put("srv/bus/up", "#!/bin/sh\nbin/kafka-server-start.sh -daemon /a\n");
    put("usr/local/bin/bus-up", "#!/bin/sh\n\"$(dirname \"$0\")\"/jvm.sh\n");
    put("usr/local/bin/jvm.sh", "exec \"$JAVACMD\" -cp 'libs/*' \\\n  kafka.Kafka /a\n");
    put("home/kafka/loop.sh", "/home/kafka/loop.sh\n");
    put("home/kafka/out", "kafka-server-start.sh: not found\n");
    put("opt/bin/zkServer.sh", "#!/bin/sh\nZOOMAIN=org.apache.zookeeper.server.quorum.QuorumPeerMain\n");
    let starts = |line: &str| {
        put("var/spool/cron/kafka", line);
        !crate::takeover::import::boot_scripts(root.path(), &[]).is_empty()
    };
    for line in [
        "@reboot /home/kafka/start.sh",
        "@reboot ~/start.sh",
        "@reboot sh start.sh",
        "@reboot cd /srv/bus && ./up",
        "BASE=/srv/bus\n@reboot $BASE/up",
        "@reboot bus-up",
        "* * * * * pgrep -f kafka.Kafka || /opt/bin/kafka-server-start.sh /a",
    ] {
        assert!(starts(line), "{line}");
    }
    for line in [
        "# @reboot /home/kafka/start.sh",
        "@reboot /home/kafka/loop.sh >> /home/kafka/out",
        "* * * * * pgrep -f kafka.Kafka || mail root",
        "* * * * * /opt/bin/zkServer.sh status",
        "* * * * * ZK=/opt/bin/zkServer.sh; $ZK status",
        "* * * * * ~/start.sh status",
        "* * * * * jcmd kafka.Kafka Thread.print; ps ax | grep -E 'java|kafka.Kafka'",
        "* * * * * python3 -c 'kafka.KafkaProducer()'",
    ] {
        assert!(!starts(line), "{line}");
    }
    // The old unit may call this script, so the way back needs it.
    put("etc/init.d/bus", "#!/bin/sh\n/home/kafka/start.sh\n");
    assert!(!starts(""));
    put("etc/rc3.d/S20bus", "");
    assert!(starts(""));
    put("etc/init.d/bus", "");
    put("etc/cron.d/bus", "# Kafka\n@reboot kafka ~/start.sh secret\n");
    assert_eq!(
        crate::takeover::import::boot_scripts(root.path(), &[]),
        [
            "/etc/cron.d/bus starts /home/kafka/start.sh, which runs /srv/bus/up, which runs bin/kafka-server-start.sh (line 2)"
        ]
    );
}

/// Gives every unit this state, and this answer to `is-enabled`.
struct Systemd(&'static str, &'static str);

impl Programs for Systemd {
    fn has(&self, _: &str) -> bool {
        true
    }

    fn run(&mut self, words: &[&str]) -> Result<ProgramOutput, String> {
        let out = if words[1] == "is-active" { self.0 } else { self.1 };
        Ok(ProgramOutput { code: Some(0), out: format!("{out}\n"), err: String::new() })
    }
}

#[test]
#[allow(clippy::disallowed_methods)] // the files of a machine
fn check_refuses_a_stopped_unit_that_a_boot_would_start_on_the_same_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = HostRoot { root: dir.path().to_owned(), environment: Vec::new() };
    std::fs::create_dir_all(root.at("/etc/systemd/system")).expect("created");
    let unit = "[Service]\nExecStart=/opt/kafka/bin/kafka-server-start.sh /etc/server.properties\n";
    std::fs::write(root.at("/etc/systemd/system/kafka.service"), unit).expect("written");
    let text = "[[node]]\nname = 'a'\nid = 1\n[kafka]\nlog_dirs = ['/ours']\n";
    let config = crate::config::read(&[("f".to_owned(), text)], Some("a"), &[]).expect("valid");
    let codes = |data: &str, mut systemd: Systemd| {
        std::fs::write(root.at("/etc/server.properties"), format!("log.dirs={data}\n")).expect("written");
        String::from_iter(of_check(&config, &root, &mut systemd).iter().map(|it| it.code))
    };
    assert_eq!(codes("/ours", Systemd("inactive", "enabled")), "old-unit");
    assert_eq!(codes("/ours", Systemd("inactive", "disabled")), "");
    assert_eq!(codes("/ours", Systemd("active", "enabled")), "");
    assert_eq!(codes("/other", Systemd("failed", "enabled")), "");
}
