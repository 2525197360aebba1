//! Drop-ins of the unit: lines that break one requirement each, and lines that break none. Also the paths that the unit
//! makes inaccessible.

use kafka_node::checks::{Finding, Weight, forbidden_paths, to_resolve};
use kafka_node::config::{Config, JvmOption};

use super::survey::{good, judged, shipped};
use crate::builder::{property, three_nodes};

/// A line of a drop-in, and the code of the finding.
pub const BROKEN: &[(&str, &str)] = &[
    ("KillMode=mixed", "unit-kill-mode"),
    ("KillMode=control-group", "unit-kill-mode"),
    ("KillMode=none", "unit-kill-mode"),
    ("KillMode=", "unit-kill-mode"),
    ("Restart=no", "unit-restart"),
    ("Restart=on-abnormal", "unit-restart"),
    ("TimeoutStopSec=90", "unit-stop-timeout"),
    ("TimeoutStopSec=28min", "unit-stop-timeout"),
    ("TimeoutStopSec=infinity", "unit-stop-timeout"),
    ("TimeoutStartSec=5min", "unit-start-timeout"),
    ("TimeoutStartSec=infinity", "unit-start-timeout"),
    ("WatchdogSec=0", "unit-watchdog"),
    ("User=root", "unit-user"),
    ("User=", "unit-user"),
    ("Type=simple", "unit-type"),
    ("NotifyAccess=none", "unit-notify-access"),
    ("ProtectSystem=strict", "unit-protect-system"),
    ("ProtectSystem=strict\nReadWritePaths=/data", "unit-protect-system"),
    ("PrivateTmp=yes", "unit-private-tmp"),
    ("MemoryMax=2G", "unit-memory"),
    ("MemoryLimit=1500M", "unit-memory"),
    ("MemoryHigh=10%", "unit-memory"),
    ("OOMPolicy=stop", "unit-oom-policy"),
    ("MemoryDenyWriteExecute=true", "unit-write-execute"),
    ("TasksMax=512", "unit-tasks"),
    ("PrivateNetwork=yes", "unit-private-network"),
];

const KEPT: &[&str] = &[
    "Restart=on-failure",
    "TimeoutStopSec=0",
    "TimeoutStartSec=0",
    "WatchdogSec=1min",
    "WatchdogSec=",
    "Restart=",
    "User=broker",
    "NotifyAccess=all",
    "ProtectSystem=strict\nReadWritePaths=-/data /var/lib/kafka-node /var/cache/kafka-node /run/kafka-node",
    "PrivateTmp=no",
    "MemoryMax=infinity",
    "MemoryMax=6G",
    "TasksMax=infinity",
    "Environment=KillMode=mixed",
    "# KillMode=mixed",
    "[Unit]\nKillMode=mixed",
];

fn with(text: &str) -> Vec<Finding> {
    let path = "/etc/systemd/system/kafka-node.service.d/local.conf";
    let drop_in = (path.to_owned(), Ok(format!("[Service]\n{text}\n")));
    judged(|_, seen| {
        seen.as_root = false;
        seen.unit = vec![shipped(), drop_in.clone()];
    })
}

#[test]
fn a_line_that_breaks_a_promise_is_named_with_its_place() {
    for (line, code) in BROKEN {
        let findings = with(line);
        let [finding] = findings.as_slice() else { panic!("{line}: {findings:#?}") };
        let is_fatal = ["unit-protect-system", "unit-write-execute", "unit-private-network"].contains(code);
        let weight = if is_fatal { Weight::Refuse } else { Weight::Warn };
        assert_eq!((finding.code, finding.weight), (*code, weight), "{line}");
        let place = "/etc/systemd/system/kafka-node.service.d/local.conf:2: ";
        let first = line.lines().next().expect("one");
        assert!(finding.text.starts_with(&format!("{place}{first}: ")), "{}", finding.text);
    }
}

#[test]
fn other_lines_are_the_operators_own() {
    for line in KEPT {
        assert_eq!(with(line), [], "{line}");
    }
}

#[test]
fn a_unit_of_ones_own_that_says_nothing_breaks_what_the_defaults_break() {
    let unit = ("/etc/systemd/system/kafka-node.service".to_owned(), Ok("[Service]\nExecStart=/x\n".to_owned()));
    let findings = judged(|_, seen| seen.unit = vec![unit.clone()]);
    let codes: Vec<&str> = findings.iter().map(|finding| finding.code).collect();
    assert_eq!(codes, ["open-files", "unit-kill-mode", "unit-restart", "unit-user", "unit-type"]);
}

/// The findings about the package's unit with this drop-in, on this version of systemd.
fn forbidden(drop_in: &str, systemd: u32, change: impl Fn(&mut Config)) -> Vec<Finding> {
    let (mut config, mut seen) = (three_nodes(), good());
    change(&mut config);
    seen.unit.push(("local.conf".into(), Ok(format!("[Service]\n{drop_in}\n"))));
    seen.unit_facts.systemd = Some(systemd);
    seen.unit_facts.links = [("/data/kafka".into(), "/home/kafka/data".into())].into();
    assert!(to_resolve(&config, &seen.unit).contains(&config.paths.state_dir));
    forbidden_paths(&config, &seen.unit, &seen.unit_facts)
}

/// The same configuration with its log directory at `path`.
fn logs_in(path: &str) -> impl Fn(&mut Config) {
    move |config| config.kafka.log_dirs = vec![path.into()]
}

#[test]
fn a_path_that_the_unit_forbids_is_refused_with_the_drop_in_that_allows_it() {
    for (path, drop_in, systemd, remedy) in [
        ("/home/kafka/logs", "", 252, "ReadWritePaths=/home/kafka/logs"),
        ("/home/kafka/logs", "", 219, "ReadWriteDirectories=/home/kafka/logs"),
        ("/root/logs", "", 252, "ReadWritePaths=/root/logs"),
        ("/usr/local/kafka/logs", "", 252, "ReadWritePaths=/usr/local/kafka/logs"),
        ("/etc/kafka/data", "", 252, "ReadWritePaths=/etc/kafka/data"),
        ("/boot/logs", "ProtectSystem=yes", 252, "ReadWritePaths=/boot/logs"),
        ("/data/kafka", "", 252, "ReadWritePaths=/home/kafka/data"),
        ("/home", "", 252, "ProtectHome=no"),
        ("/home/kafka/logs", "ProtectHome=", 252, "ReadWritePaths=/home/kafka/logs"),
        ("/home/kafka/logs", "ProtectHome=readonly", 252, "ReadWritePaths=/home/kafka/logs"),
        ("/etc/kafka/data", "ProtectSystem=", 252, "ReadWritePaths=/etc/kafka/data"),
        ("/home/kafka/logs", "ReadWritePaths=/home", 252, "ReadWritePaths=/home/kafka/logs"),
        ("/home/kafka/logs", "ReadWritePaths=/home/kafka\nReadWritePaths=", 252, "ReadWritePaths=/home/kafka/logs"),
        (
            "/home/kafka/logs",
            "ProtectHome=yes\nReadWritePaths=/home/kafka",
            252,
            "ProtectHome=read-only\" and \"ReadWritePaths=/home/kafka/logs",
        ),
        ("/tmp/logs", "PrivateTmp=yes", 252, "PrivateTmp=no"),
        ("/srv/logs", "ReadOnlyPaths=/srv", 252, "ReadWritePaths=/srv/logs"),
        (
            "/srv/logs",
            "ProtectSystem=strict\nStateDirectory=kafka-node\nReadWritePaths=/data /run /var",
            252,
            "/srv/logs",
        ),
    ] {
        let findings = forbidden(drop_in, systemd, logs_in(path));
        let [finding] = findings.as_slice() else { panic!("{path} {drop_in}: {findings:#?}") };
        assert_eq!(finding.weight, Weight::Refuse, "{finding:?}");
        assert!(finding.text.contains(&format!("[kafka] log_dirs {path}")), "{}", finding.text);
        assert!(finding.remedy.contains(&format!("{remedy}\"")), "{path} {drop_in}: {}", finding.remedy);
    }
}

#[test]
fn a_path_that_the_unit_allows_is_not_named() {
    for (path, drop_in) in [
        ("/srv/logs", ""),
        ("/opt/kafka/logs", ""),
        ("/homes/kafka", ""),
        ("/home/kafka/logs", "ProtectHome=no"),
        ("/home/kafka/logs", "ReadWritePaths=-/home/kafka"),
        ("/home/kafka/logs", "ReadWriteDirectories=/home/kafka/logs"),
        ("/home/kafka/logs", "ReadWritePaths='/srv/a b' '-/home/kafka/logs'"),
        ("/var/lib/kafka/logs", "ReadOnlyPaths=/var\nReadWritePaths=%S /run /var/cache"),
        ("/home/kafka/logs", "BindPaths=/home/kafka"),
        ("/home/kafka/logs", "ProtectHome=tmpfs\nBindPaths=/mnt/kafka:/home/kafka:rbind"),
        ("/usr/local/kafka/logs", "ProtectSystem=no"),
        ("/etc/kafka/data", "ProtectSystem=yes"),
    ] {
        assert_eq!(forbidden(drop_in, 252, logs_in(path)), [], "{path} {drop_in}");
    }
}

#[test]
fn every_path_of_the_configuration_is_held_against_the_unit() {
    let option = |text: &str| JvmOption { text: text.into(), place: "x:1".into() };
    let findings = forbidden("ProtectHome=yes", 252, |config| {
        config.zookeeper.data_dir = "/home/zookeeper".into();
        config.paths.state_dir = "/home/state".into();
        config.kafka.home = "/home/kafka".into();
        config.kafka.jvm_options =
            ["-Xlog:gc*:file=/home/logs/gc.log:time", "-javaagent:/home/jmx.jar=9404:/home/jmx.yml"].map(option).into();
        let node = &mut config.nodes[0];
        node.member_properties.push(property("dataLogDir", "/home/zklog", 1));
        node.properties.push(property("ssl.keystore.location", "/home/keys.jks", 2));
        node.properties.push(property("ssl.keystore.password", "/home/geheim", 3));
        node.properties.push(property("rsm.config.storage.root", "/home/tiered", 4));
    });
    let [finding] = findings.as_slice() else { panic!("{findings:#?}") };
    for path in ["zookeeper", "state", "kafka", "logs", "jmx.jar", "jmx.yml", "zklog", "keys.jks", "tiered"] {
        assert!(finding.text.contains(&format!(" /home/{path}")), "{path}: {}", finding.text);
    }
    assert!(!finding.text.contains("geheim"), "{}", finding.text);
    assert!(
        finding.remedy.contains(
            "ReadWritePaths=/home/kafka/data /home/logs /home/state /home/tiered /home/zklog /home/zookeeper\""
        )
    );
}

#[test]
fn what_the_node_does_without_is_a_warning() {
    let dumps = |config: &mut Config| {
        logs_in("/srv/logs")(config);
        config.kafka.jvm_options = vec![JvmOption { text: "-XX:HeapDumpPath=/home/dumps".into(), place: "x:1".into() }];
    };
    assert_eq!(forbidden("", 252, dumps).iter().map(|finding| finding.weight).collect::<Vec<_>>(), [Weight::Warn]);
    let logs = |config: &mut Config| {
        logs_in("/srv/logs")(config);
        config.kafka.log4j = Some("/etc/kafka/log4j.properties".into());
        config.kafka.jvm_options =
            vec![JvmOption { text: "-Dkafka.logs.dir=/usr/local/logs".into(), place: "x:1".into() }];
    };
    assert_eq!(forbidden("", 252, logs).iter().map(|finding| finding.weight).collect::<Vec<_>>(), [Weight::Warn]);
    // Without an installed unit, the unit of the package is checked.
    let findings = forbidden_paths(
        &{
            let mut config = three_nodes();
            logs_in("/home/logs")(&mut config);
            config
        },
        &[],
        &good().unit_facts,
    );
    assert_eq!(
        findings.iter().map(|finding| (finding.code, finding.weight)).collect::<Vec<_>>(),
        [("unit-protect-home", Weight::Warn)]
    );
}
