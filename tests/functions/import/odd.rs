//! Valid files and command lines in unusual forms, and invalid ones that look valid.

use super::tree::Tree;

const BROKER: &str = "broker.id=7\nlog.dirs=/data/k\nzookeeper.connect=zk1:2181\n";
const SERVERS: &str =
    "dataDir=/data/zk\nclientPort=2181\nserver.1=k1:2888:3888\nserver.2=k2:2888:3888\nserver.3=k3:2888:3888\n";

/// The result of `import` for these files on the machine k1: a part of the configuration or, after `!`, of the error
/// message.
fn check(cases: &[(&[(&str, &str)], &str)]) {
    let mut wrong = Vec::new();
    for (files, expected) in cases {
        let layout: String = files.iter().map(|(path, text)| format!("=== {path}\n{text}")).collect();
        let ended = Tree::unpacked(&format!("=== etc/hostname\nk1\n{layout}")).import(&[]);
        let is_right = match expected.strip_prefix('!') {
            Some(words) => ended.code != 0 && ended.err.contains(words),
            None => ended.code == 0 && (ended.out.contains(expected) || ended.err.contains(expected)),
        };
        wrong.extend((!is_right).then(|| format!("{layout}\nexpected {expected}\n{}", ended.shown())));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn values_are_read_as_kafka_reads_them() {
    let file = "opt/kafka/config/server.properties";
    let with = |lines: &str| format!("{BROKER}{lines}");
    let cases = [
        (BROKER.replace("=7", "=07"), "id = 7\n"),
        (BROKER.replace("zk1:2181", "zk1,zk2:2182/k"), "connect = \"zk1:2181,zk2:2182/k\""),
        (with("process.roles=\n"), "id = 7\n"),
        (BROKER.replace("broker.id", "node.id"), "id = 7\n"),
        (with("advertised.listeners=PLAINTEXT://[2001:db8::5]:9092\n"), "address = \"2001:db8::5\""),
        (with("advertised.listeners=PLAINTEXT://my_host:9092\n"), "PLAINTEXT://my_host:9092"),
        (with("advertised.listeners=PLAINTEXT://b.example.com.:9092\n"), "PLAINTEXT://b.example.com.:9092"),
        // A later line replaces the first one.
        (with("num.partitions=six\nnum.partitions=6\n"), "\"num.partitions\" = \"6\""),
        (
            with("num.partitions=six\n"),
            "!num.partitions=six in TREE/opt/kafka/config/server.properties:4\n      Kafka cannot start, because it expects an integer here",
        ),
        (with("log.segment.bytes=1G\n"), "!log.segment.bytes=1G in "),
        (with("log.retention.ms=\n"), "!it expects an integer here"),
        (with("auto.create.topics.enable=no\n"), "!it expects true or false here"),
        (with("log.retention.bytes=${file:/etc/kafka/a:b}\n"), "${file:/etc/kafka/a:b}"),
        (with("com.example.interval.ms=5s\n"), "\"com.example.interval.ms\" = \"5s\""),
    ];
    for (text, expected) in cases {
        check(&[(&[(file, &text)], expected)]);
    }
}

#[test]
fn servers_are_read_as_zookeeper_reads_them() {
    let file = "opt/kafka/config/zookeeper.properties";
    let observer = format!("{SERVERS}server.4=k4:2888:3888:OBSERVER\n");
    let several = SERVERS.replace("k1:2888:3888", "k1:2888:3888|k1b:2888:3888");
    check(&[
        (&[(file, SERVERS), ("data/zk/myid", "1\n# by Ansible\n")], "ZooKeeper reads only the first line, 1"),
        (&[(file, &observer), ("data/zk/myid", "1\n")], "observer = true"),
        (&[(file, &several), ("data/zk/myid", "1\n")], "!this server has several addresses"),
    ]);
}

#[test]
fn a_unit_for_the_status_of_zookeeper_starts_no_service() {
    let unit = |order: &str| format!("[Service]\nExecStart=/opt/zk/bin/zkServer.sh --config /etc/zk {order}\n");
    check(&[(
        &[
            ("etc/zk/zoo.cfg", SERVERS),
            ("data/zk/myid", "1\n"),
            ("etc/systemd/system/zookeeper.service", &unit("start-foreground")),
            ("etc/systemd/system/zookeeper-health.service", &unit("status")),
        ],
        "data_dir = \"/data/zk\"",
    )]);
}

#[test]
fn controllers_are_distinguished_from_brokers() {
    let voters = "controller.quorum.voters=1001@k1:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=/data/k\n";
    let meta = |id: u32| format!("version=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qk\nnode.id={id}\n");
    let file = "opt/kafka/config/server.properties";
    let broker = format!("process.roles=broker\nnode.id=1\n{voters}");
    let both = broker.replace("node.id=1\n", "node.id=1\nbroker.id=1\n").replace("k1:", "c1:");
    let controller = format!("process.roles=controller\nnode.id=1001\nlisteners=CONTROLLER://:9093\n{voters}");
    check(&[
        (&[(file, &broker), ("data/k/meta.properties", &meta(1))], "!this machine should have a controller"),
        (&[(file, &both), ("data/k/meta.properties", &meta(1))], "id = 1\n"),
        (&[(file, &controller), ("data/k/meta.properties", &meta(1001))], "roles = [\"controller\"]"),
    ]);
    let tree = Tree::unpacked(&format!("=== etc/hostname\nk1\n=== srv/c.properties\n{controller}=== {file}\n{BROKER}"));
    tree.write("data/k/meta.properties", meta(1001));
    let ended = tree.import(&["--server", "TREE/srv/c.properties"]);
    assert!(ended.code == 0 && ended.out.contains("roles = [\"controller\"]"), "{}", ended.shown());
}

#[test]
fn a_command_line_is_read_as_java_and_kafka_read_it() {
    let process = |head: &str, words: &str| {
        let words = words.replace(' ', "\n");
        format!("user 995 993 kafka\ncwd /\nunit kafka.service\n{head}{words}\n")
    };
    let file = ("etc/k.properties", BROKER);
    let started = "-cp /opt/kafka/libs/* kafka.Kafka /etc/k.properties";
    for (head, words, expected) in [
        ("", format!("java {started} --override=broker.id=9"), "id = 9\n"),
        ("", format!("java -Xmx3221225472 {started}"), "heap = \"3072m\""),
        ("", format!("java -XX:MaxHeapSize=3g {started}"), "heap = \"3g\""),
        // [kafka] heap would contradict the second option.
        ("", format!("java -Xmx3g -XX:MinRAMPercentage=9 {started}"), "[\"-Xmx3g\", \"-XX:MinRAMPercentage=9\"]"),
        (
            "",
            format!("java --add-opens java.base/java.lang=ALL-UNNAMED {started}"),
            "--add-opens=java.base/java.lang=ALL-UNNAMED",
        ),
        ("", "java --class-path=/opt/kafka/libs/* kafka.Kafka /etc/k.properties".to_owned(), "id = 7\n"),
        ("", "java @/etc/java.args".to_owned(), "heap = \"5g\""),
        ("env _JAVA_OPTIONS=-Xms3g -Xmx3g\n", format!("java -Xms1g -Xmx1g {started}"), "heap = \"3g\""),
    ] {
        let arguments = format!("-Xmx5g\n{started}\n");
        check(&[(&[file, ("etc/java.args", &arguments), ("proc/812", &process(head, &words))], expected)]);
    }
    // Started with `exec -a kafka java`.
    let named = process("", &format!("kafka -Xmx3g {started}"));
    check(&[(&[file, ("proc/812", &named), ("proc/812/exe -> /usr/lib/jvm/bin/java", "")], "heap = \"3g\"")]);
}

#[test]
fn a_second_broker_that_is_down_is_reported() {
    let process =
        "user 995 993 kafka\ncwd /\nunit kafka.service\njava\n-cp\n/opt/kafka/libs/*\nkafka.Kafka\n/etc/k.properties\n";
    let unit = "[Service]\nExecStart=/opt/kafka/bin/kafka-server-start.sh /etc/b.properties\n";
    let second = ("etc/systemd/system/kafka2.service", unit);
    check(&[(
        &[("etc/k.properties", BROKER), ("etc/b.properties", BROKER), ("proc/812", process), second],
        "another kafka, in kafka2.service with /etc/b.properties",
    )]);
}

#[test]
fn settings_that_only_the_old_unit_has_are_reported() {
    let unit = "[Service]\nDynamicUser=yes\nStateDirectory=kafka\nNoExecPaths=/srv\nCPUQuota=200%\n\
                ExecStart=/opt/kafka/bin/kafka-server-start.sh /etc/k.properties\n";
    let properties = BROKER.replace("/data/k", "/var/lib/kafka");
    let tree = Tree::unpacked(&format!(
        "=== etc/hostname\nk1\n=== etc/k.properties\n{properties}=== etc/systemd/system/kafka.service\n{unit}\
         === var/lib/private/kafka/x\n=== var/lib/kafka -> private/kafka\n"
    ));
    let ended = tree.import(&[]);
    for words in [
        "kafka.service has StateDirectory=kafka, NoExecPaths=/srv, CPUQuota=200%\n",
        "the data of kafka in /var/lib/kafka\n",
    ] {
        assert!(ended.code == 0 && ended.err.contains(words), "{words}: {}", ended.shown());
    }
    assert!(!ended.err.contains("runs as"), "{}", ended.shown());
}
