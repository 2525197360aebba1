//! Units as people write them, for a broker that does not run: the resulting configuration, or the error that names the
//! unsupported setting.

use super::tree::Tree;

/// The `[Service]` section of a unit, more files, and the result of `import`: a part of the configuration or, after
/// `!`, of the error message. The broker has the properties of `/etc/kafka/a.properties` and the id 7.
type Unit = (&'static str, &'static [(&'static str, &'static str)], &'static str);

const UNITS: &[Unit] = &[
    // EnvironmentFile=: systemd.exec(5), env-file.c.
    ("EnvironmentFile=/e\nExecStart=START", &[("e", "KAFKA_HEAP_OPTS = -Xms3g -Xmx3g  \n")], "heap = \"3g\""),
    (
        "EnvironmentFile=/e\nExecStart=START",
        &[("e", "KAFKA_HEAP_OPTS=\"-Xms3g \\\n -Xmx3g\"\r\n# no\r\n")],
        "heap = \"3g\"",
    ),
    ("EnvironmentFile=/e\nExecStart=START", &[("e", "KAFKA_HEAP_OPTS='-Xms3g -Xmx3g' \n;X=1\n")], "heap = \"3g\""),
    ("EnvironmentFile=/e\nExecStart=START", &[("e", "KAFKA_OPTS=-Da=\"b\"\n")], "jvm_options = [\"-Da=\\\"b\\\"\"]"),
    (
        "EnvironmentFile=/e\nExecStart=START",
        &[("e", "export KAFKA_HEAP_OPTS=-Xmx3g\n")],
        "[kafka]\nlog_dirs = [\"/data/k\"]\n",
    ),
    ("EnvironmentFile=/none\nExecStart=START", &[], "!/none cannot be read: no such file"),
    ("EnvironmentFile=/none\nEnvironmentFile=\nExecStart=START", &[], "id = 7"),
    (
        "Environment=KAFKA_HEAP_OPTS=-Xmx1g\nEnvironment=\"KAFKA_HEAP_OPTS=-Xmx5g\"\nExecStart=START",
        &[],
        "heap = \"5g\"",
    ),
    ("Environment=\"EXTRA_ARGS=-name k -loggc -Da=b\"\nExecStart=START", &[], "jvm_options = [\"-Da=b\"]\n"),
    (
        "Environment=PATH=/opt/jdk/bin:/usr/bin\nExecStart=START",
        &[("opt/jdk/bin/java", ""), ("opt/jdk/release", "JAVA_VERSION=\"11.0.2\"")],
        "home = \"/opt/jdk\"",
    ),
    // ExecStart=: systemd.service(5).
    ("ExecStart=/bin/false\nExecStart=\nExecStart=-START", &[], "id = 7"),
    ("ExecStart=@/opt/kafka/bin/kafka-server-start.sh kafka /etc/kafka/a.properties", &[], "id = 7"),
    (
        "WorkingDirectory=/opt/kafka\nExecStart=/opt/kafka/bin/kafka-server-start.sh ../../etc/kafka/a.properties",
        &[],
        "id = 7",
    ),
    ("Environment=F=/etc/kafka/a.properties\nExecStart=/opt/kafka/bin/kafka-server-start.sh $F", &[], "id = 7"),
    ("Type=forking\nExecStart=/opt/kafka/bin/kafka-server-start.sh -daemon /etc/kafka/a.properties", &[], "id = 7"),
    (
        "ExecStart=/opt/kafka/bin/kafka-run-class.sh -name kafkaServer kafka.Kafka /etc/kafka/a.properties",
        &[],
        "id = 7",
    ),
    (
        "ExecStart=/usr/bin/java -Xmx3g -cp /opt/kafka/libs/* com.example.Broker /etc/kafka/a.properties",
        &[],
        "heap = \"3g\"",
    ),
    ("ExecStart=/usr/bin/java -Xmx3g -jar /srv/kafka.jar /etc/kafka/a.properties", &[], "heap = \"3g\""),
    (
        "ExecStart=/usr/bin/jsvc -user svc -pidfile /run/k -Xmx3g -cp /opt/kafka/libs/* kafka.Kafka /etc/kafka/a.properties",
        &[],
        "heap = \"3g\"",
    ),
    // Programs that run another program.
    ("ExecStart=/usr/bin/env -i KAFKA_HEAP_OPTS=-Xmx3g nohup START", &[], "heap = \"3g\""),
    ("ExecStart=/usr/bin/nice -n 5 ionice -c2 -n0 setsid START", &[], "id = 7"),
    ("ExecStart=/usr/bin/sudo -u svc -E START", &[], "id = 7"),
    ("ExecStart=/bin/sh -c 'sudo chown svc /opt/kafka/bin/kafka-server-start.sh; gosu svc START'", &[], "id = 7"),
    ("ExecStart=/sbin/runuser -u svc -- START", &[], "id = 7"),
    ("ExecStart=/sbin/runuser -l svc -c 'START'", &[], "id = 7"),
    ("ExecStart=/bin/su - svc -s /bin/bash -c \"exec START >> /var/log/k.out 2>&1\"", &[], "id = 7"),
    ("ExecStart=/usr/sbin/daemonize -u svc -c /opt/kafka -p /run/k.pid START", &[], "id = 7"),
    // Shell command lines.
    (
        "ExecStart=/usr/bin/env bash -c 'source /e && exec START'",
        &[("e", "# options\nexport KAFKA_HEAP_OPTS=\"-Xmx3g -Xms3g\"\n")],
        "heap = \"3g\"",
    ),
    (
        "ExecStart=/bin/bash -lc 'set -a; . /e; cd /opt/kafka; bin/kafka-server-start.sh $CONF'",
        &[("e", "CONF=/etc/kafka/a.properties\nKAFKA_HEAP_OPTS=${HEAP:--Xmx3g}\n")],
        "heap = \"3g\"",
    ),
    (
        "ExecStart=/usr/local/bin/start-kafka /etc/kafka/a.properties",
        &[(
            "usr/local/bin/start-kafka",
            "#!/bin/sh\nKAFKA_HEAP_OPTS=-Xmx3g\nexport KAFKA_HEAP_OPTS\nexec /opt/kafka/bin/kafka-server-start.sh \"$@\"\n",
        )],
        "heap = \"3g\"",
    ),
    // Settings of systemd outside the unit file.
    ("EnvironmentFile=/env/k*.env\nExecStart=START", &[("env/kafka.env", "KAFKA_HEAP_OPTS=-Xmx3g\n")], "heap = \"3g\""),
    ("EnvironmentFile=/env/*.env\nExecStart=START", &[], "!/env/*.env cannot be read: no such file"),
    (
        "Environment=KAFKA_HEAP_OPTS=-Xmx3g\nUnsetEnvironment=KAFKA_HEAP_OPTS\nExecStart=START",
        &[],
        "[kafka]\nlog_dirs = [\"/data/k\"]\n",
    ),
    ("Environment=KAFKA_HEAP_OPTS=-Xmx3g\\x20-Xms3g\nExecStart=START", &[], "heap = \"3g\""),
    (
        "ExecStart=START",
        &[("etc/systemd/system/service.d/a.conf", "[Service]\nEnvironment=KAFKA_HEAP_OPTS=-Xmx3g\n")],
        "heap = \"3g\"",
    ),
    (
        "ExecStart=START",
        &[("etc/systemd/system.conf", "[Manager]\nDefaultEnvironment=KAFKA_HEAP_OPTS=-Xmx3g\n")],
        "heap = \"3g\"",
    ),
    (
        "User=svc\nWorkingDirectory=~\nExecStart=/opt/kafka/bin/kafka-server-start.sh a.properties",
        &[
            ("etc/passwd", "svc:x:9:9::/home/svc:/bin/sh\n"),
            ("home/svc/a.properties", "broker.id=7\nlog.dirs=/data/k\nzookeeper.connect=zk1:2181\n"),
        ],
        "id = 7",
    ),
    ("ExecStart=/bin/bash -ac '. /e; START'", &[("e", "KAFKA_HEAP_OPTS=-Xmx3g\n")], "heap = \"3g\""),
    (
        "ExecStart=/usr/bin/java @/e kafka.Kafka /etc/kafka/a.properties",
        &[("e", "# Options\n-Xmx3g\n-cp \"/opt/kafka/libs/*\"\n")],
        "heap = \"3g\"",
    ),
    // Unknown values are not guessed.
    ("RootDirectory=/srv/k\nExecStart=START", &[], "! in the root directory /srv/k: import cannot interpret this"),
    ("EnvironmentFile=/none*\nExecStart=START", &[], "!/none* cannot be read"),
    ("ExecStart=/usr/bin/java -jar /srv/run.jar", &[], "!kafka.service starts /usr/bin/java -jar /srv/run.jar"),
    ("ExecStart=/opt/kafka/start.sh", &[], "!kafka.service starts /opt/kafka/start.sh: import cannot interpret this"),
    ("ExecStart=/usr/bin/docker run confluentinc/cp-kafka", &[], "!kafka.service starts /usr/bin/docker run"),
    ("ExecStart=/bin/sh -c 'if [ -f /x ]; then START; else START; fi'", &[], "!import cannot interpret this"),
    (
        "ExecStart=/usr/local/bin/k",
        &[(
            "usr/local/bin/k",
            "#!/bin/sh\nif [ $(hostname) = a ]; then export KAFKA_HEAP_OPTS=-Xmx3g; fi\nexec START\n",
        )],
        "!kafka.service starts /usr/local/bin/k: import cannot interpret this",
    ),
    ("ExecStart=/bin/sh -c '$(dirname $0)/kafka-server-start.sh a'", &[], "!import cannot interpret this"),
];

const START: &str = "/opt/kafka/bin/kafka-server-start.sh /etc/kafka/a.properties";

fn node(unit: &str, text: &str) -> Tree {
    let tree = Tree::empty();
    tree.write("etc/hostname", "k1\n");
    tree.write("etc/kafka/a.properties", "broker.id=7\nlog.dirs=/data/k\nzookeeper.connect=zk1:2181\n");
    // These files must not be used instead of the one that the unit names.
    tree.write(
        "opt/kafka/config/server.properties",
        "broker.id=0\nlog.dirs=/tmp/kafka-logs\nzookeeper.connect=localhost:2181\n",
    );
    tree.write(&format!("etc/systemd/system/{unit}"), format!("[Service]\n{}\n", text.replace("START", START)));
    tree
}

#[test]
fn units_are_read_like_systemd_or_refused() {
    let mut wrong = Vec::new();
    for (text, files, expected) in UNITS {
        let tree = node("kafka.service", text);
        files.iter().for_each(|(path, text)| tree.write(path, text.replace("START", START)));
        let ended = tree.import(&[]);
        let is_right = match expected.strip_prefix('!') {
            Some(words) => ended.code == 78 && ended.err.contains(words),
            None => ended.code == 0 && ended.out.contains("id = 7") && ended.out.contains(expected),
        };
        wrong.extend((!is_right).then(|| format!("{text}\nexpected {expected}\n{}", ended.shown())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_user_may_be_set_by_a_program() {
    for how in ["/sbin/runuser -l svc -c 'START'", "/usr/bin/sudo -u svc START", "/bin/su svc -c 'START'"] {
        let ended = node("kafka.service", &format!("ExecStart={how}")).import(&[]);
        assert!(ended.err.contains("kafka runs as svc"), "{how}: {}", ended.shown());
    }
}

#[test]
fn nothing_of_a_stopped_unit_is_lost_in_silence() {
    let log4j = "ExecStart=START\nEnvironment=\"KAFKA_LOG4J_OPTS=-Dlog4j.configuration=file:/etc/own.properties";
    let out = node("kafka.service", &format!("{log4j}\"")).import(&[]).out;
    assert!(out.contains("-Dkafka.logs.dir=/opt/kafka/logs"), "{out}");
    let out = node("kafka.service", &format!("{log4j} -Dkafka.logs.dir=/own\" LOG_DIR=/other")).import(&[]).out;
    assert!(out.contains("-Dkafka.logs.dir=/own") && !out.contains("/other"), "{out}");

    let tree = Tree::stock(1);
    let lines = "Environment=JAVA_HOME=/jdk8 KAFKA_GC_LOG_OPTS=-Xloggc:/gc\nStandardError=append:/k.err";
    tree.write("etc/systemd/system/kafka.service.d/a.conf", format!("[Service]\n{lines}\n"));
    tree.write("jdk8/bin/java", "");
    tree.write("usr/lib/jvm/java-11/bin/java", "#!/bin/sh\n");
    tree.write("usr/lib/jvm/java-11/release", "JAVA_VERSION=\"11.0.20\"\n");
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(tree.at("usr/lib/jvm/java-11/bin/java"), executable).expect("set");
    let path = "[Service]\nEnvironment=PATH=/usr/lib/jvm/java-11/bin\n";
    tree.write("etc/systemd/system/zookeeper.service.d/a.conf", path);
    let report = tree.import(&[]).err;
    for words in [
        "KAFKA_GC_LOG_OPTS (kafka)",
        "the output of kafka goes to /k.err",
        "zookeeper runs with /usr/lib/jvm/java-11/bin/java",
        "import again while Kafka runs",
    ] {
        assert!(report.contains(words), "{words}: {report}");
    }
}

/// The option `--unit FILE` of earlier releases.
#[test]
fn a_unit_can_be_chosen() {
    let tree = node("kafka.service", "ExecStart=/opt/kafka/start.sh");
    tree.write("srv/broker.service", format!("[Service]\nExecStart={START}\n"));
    tree.write("srv/broker.service.d/heap.conf", "[Service]\nEnvironment=KAFKA_HEAP_OPTS=-Xmx3g\n");
    let ended = tree.import(&["--unit", "TREE/srv/broker.service"]);
    assert!(ended.code == 0 && ended.out.contains("heap = \"3g\""), "{}", ended.shown());
    let ended = tree.import(&["--unit", "TREE/etc/systemd/system/kafka.service"]);
    assert!(ended.code == 78 && ended.err.contains("kafka.service starts /opt/kafka/start.sh"), "{}", ended.shown());
    let ended = tree.import(&["--unit", "TREE/none.service"]);
    assert!(ended.code == 78 && ended.err.contains("none.service cannot be read"), "{}", ended.shown());
}

#[test]
fn other_ways_to_start_a_broker_are_reported() {
    for (path, text) in [
        ("etc/init.d/kafka", "#!/bin/sh\n. /etc/rc.d/init.d/functions\ndaemon $KAFKA_HOME/start\n"),
        ("etc/supervisor/conf.d/broker.conf", "[program:broker]\ncommand=START\n"),
        ("etc/rc.local", "#!/bin/sh\nnohup START &\n"),
        ("etc/sv/kafka/run", "#!/bin/sh\nexec chpst -u kafka START\n"),
        ("var/spool/cron/kafka", "@reboot START\n"),
        ("etc/monit.d/kafka", "check process kafka with pidfile /run/kafka.pid\n  start program = \"START\"\n"),
    ] {
        let tree = node("other.service", "ExecStart=/bin/true");
        tree.write(path, text.replace("START", START));
        let ended = tree.import(&[]);
        assert!(ended.code == 78 && ended.err.contains(&format!("/{path} starts ")), "{path}: {}", ended.shown());
        let ended = tree.import(&["--server", "TREE/etc/kafka/a.properties"]);
        assert!(ended.code == 0 && ended.err.contains(&format!("/{path} starts ")), "{path}: {}", ended.shown());
    }
}

#[test]
fn units_are_found_by_their_script_and_in_every_directory() {
    let tree = node("bus.service", "ExecStart=/srv/run");
    tree.write("srv/run", format!("#!/bin/sh\nexec {START}\n"));
    let ended = tree.import(&[]);
    assert!(ended.code == 0 && ended.out.contains("id = 7"), "{}", ended.shown());
    let tree = node("other.service", "ExecStart=/bin/true");
    tree.write("usr/local/lib/systemd/system/kafka.service", format!("[Service]\nExecStart={START}\n"));
    let ended = tree.import(&[]);
    assert!(ended.code == 0 && ended.out.contains("id = 7"), "{}", ended.shown());
}
