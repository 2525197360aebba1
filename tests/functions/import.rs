//! `kafka-node import` of stock files, of files with changes, and of invalid files.

mod joined;
mod kraft;
mod layouts;
mod listeners;
mod living;
mod moves;
mod odd;
mod quorums;
mod same;
mod secrets;
mod tree;
mod units;

use std::fs;

use tree::{SERVER, Tree, ZOOKEEPER, mode};

/// The result for one node. Below the first line it is the same for all nodes.
const STOCK: &str = "# Taken over from kafkanode1 by kafka-node import.
# Everything else has its default value: /usr/share/doc/kafka-node/docs/reference/configuration.md.

[[node]]
name = \"kafkanode1\"
id = 1

[[node]]
name = \"kafkanode2\"
id = 2

[[node]]
name = \"kafkanode3\"
id = 3

[kafka]
log_dirs = [\"/tmp/kafka-logs\"]
";

#[test]
fn stock_files_make_the_same_configuration_on_all_nodes() {
    for node in 1..=3 {
        let ended = Tree::stock(node).import(&[]);
        let expected = STOCK.replacen("from kafkanode1", &format!("from kafkanode{node}"), 1);
        assert_eq!((ended.out.as_str(), ended.code), (expected.as_str(), 0), "node {node}: {}", ended.err);
    }
    insta::assert_snapshot!(Tree::stock(2).import(&["--out", "TREE/new.toml"]).shown());
}

/// Changes of the stock files that can be imported.
#[test]
fn settings_are_imported_or_reported() {
    let mut text = String::new();
    for (name, change) in TAKEN {
        let tree = Tree::stock(1);
        change(&tree);
        let ended = tree.import(&[]);
        assert_eq!(ended.code, 0, "{name}: {}", ended.shown());
        // The list of omitted lines is long and the same everywhere.
        let report = ended.err.replace("left out, because", "\u{0}").replace("\nonly for", "\u{1}only for");
        let report = report.replace("\ncheck these", "\u{1}check these");
        let (before, rest) = report.split_once('\u{0}').expect("something is left out");
        let after = rest.split_once('\u{1}').map_or("", |(_, after)| after).replace('\u{1}', "\n");
        text += &format!("=== {name}\n{}--- report, without what is left out\n{before}{after}\n", ended.out);
    }
    assert!(!text.contains("geheim\n      "), "a password in a report");
    insta::assert_snapshot!(text);
}

type Change = fn(&Tree);

const TAKEN: [(&str, Change); 5] = [
    ("FQDNs, other ports, data by node", |tree| {
        for file in [SERVER, ZOOKEEPER] {
            for node in 1..=3 {
                let text = fs::read_to_string(tree.at(file)).expect("text");
                tree.write(file, text.replace(&format!("kafkanode{node}"), &format!("kafkanode{node}.example.com")));
            }
        }
        tree.replace(ZOOKEEPER, "2888:3888", "12888:13888");
        tree.replace(ZOOKEEPER, "clientPort=2181", "clientPort = 12181");
        tree.replace(SERVER, ":2181", ":12181");
        tree.replace(SERVER, ":9092", ":19092");
        tree.replace(SERVER, "log.dirs=/tmp/kafka-logs", "log.dirs=/data/a/kafkanode1,/data/b/kafkanode1");
        tree.replace(ZOOKEEPER, "dataDir=/data/zookeeper", "dataDir=/data/zookeeper\ndataLogDir=/log/zookeeper");
        tree.write("data/a/kafkanode1/meta.properties", "version=0\nbroker.id=1\ncluster.id=AbC\n");
    }),
    ("by addresses, a drop-in, variables", |tree| {
        for file in [SERVER, ZOOKEEPER] {
            for node in 1..=3 {
                let text = fs::read_to_string(tree.at(file)).expect("text");
                tree.write(file, text.replace(&format!("kafkanode{node}"), &format!("10.0.2.{}", node + 3)));
            }
        }
        tree.write("etc/hosts", "127.0.0.1 localhost\n10.0.2.4 kafkanode1\n10.0.2.5 kafkanode2 k2\n");
        tree.replace(SERVER, "listeners=PLAINTEXT://0.0.0.0", "listeners=PLAINTEXT://10.0.2.4");
        tree.write("etc/sysconfig/kafka", "KAFKA_HEAP_OPTS=\"-Xmx4G -Xms4G\"\nJMX_PORT=9999\n");
        tree.write("proc/meminfo", "MemTotal:        4000000 kB\n");
        tree.write(
            "etc/systemd/system/kafka.service.d/10-local.conf",
            "[Service]\nUser=root\nLimitNOFILE=500000\nEnvironmentFile=/etc/sysconfig/kafka\nEnvironment=JAVA_HOME=/usr/lib/jvm/jre-11\n\
             Environment=\"KAFKA_OPTS=-javaagent:/opt/jmx.jar=7071 -Dx.password=geheim\" LOG_DIR=/var/log/kafka\n\
             Environment=\"KAFKA_JVM_PERFORMANCE_OPTS=-server -XX:+UseG1GC -XX:MaxGCPauseMillis=50\"\n",
        );
    }),
    ("secrets, two listeners, unwise settings", |tree| {
        tree.replace(SERVER, "listeners=PLAINTEXT://0.0.0.0:9092", "listeners=PLAINTEXT://:9092,SSL://:9093");
        tree.replace(SERVER, "advertised.listeners=", "#");
        tree.append(
            SERVER,
            "ssl.keystore.password=geheim\nssl.keystore.location=/etc/kafka/k.jks\nunclean.leader.election.enable=true\nbroker.rack=r1\n\
             num.partitions=6\n",
        );
        tree.append(ZOOKEEPER, "autopurge.purgeInterval=0\n4lw.commands.whitelist=stat, ruok\n");
        tree.replace(ZOOKEEPER, "clientPortAddress=kafkanode1\n", "");
    }),
    ("a unit with a command of its own", |tree| {
        tree.replace(
            "etc/systemd/system/kafka.service",
            "/opt/kafka/bin/kafka-server-start.sh",
            "/usr/bin/java -Xmx9g kafka.Kafka",
        );
        tree.replace(
            SERVER,
            "advertised.listeners=PLAINTEXT://kafkanode1:9092",
            "advertised.listeners=PLAINTEXT://broker1.example.com:19092",
        );
        tree.replace(SERVER, "log.dirs=/tmp/kafka-logs", "log.dirs=/data/kafka");
        tree.write("etc/hostname", "web7\n");
        tree.write(
            "etc/systemd/system/zookeeper.service.d/jmx.conf",
            "[Service]\nEnvironment=\"KAFKA_OPTS=-Dcom.sun.management.jmxremote.port=1 -Dcom.sun.management.jmxremote.authenticate=false -Dzookeeper.x=1\"\n\
             Environment=KAFKA_LOG4J_OPTS=-Dlog4j.configuration=file:/etc/zk/log4j.properties LOG_DIR=/var/log/zk\n",
        );
    }),
    ("one node alone, loopback, no units, words of Kafka 0.8", |tree| {
        fs::remove_dir_all(tree.at("etc/systemd")).expect("removed");
        fs::remove_file(tree.at("data/zookeeper/myid")).expect("removed");
        tree.write(ZOOKEEPER, "dataDir=/tmp/zookeeper\nclientPort=2181\n");
        tree.write(SERVER, "broker.id=7\nport=9093\nlog.dir=/data/kafka\nzookeeper.connect=localhost:2181\n");
    }),
];

/// Changes that cannot be imported: no configuration is written, and the message has the reason.
#[test]
fn settings_that_cannot_be_imported_are_refused() {
    let mut text = String::new();
    for (name, change) in REFUSED {
        let tree = Tree::stock(1);
        change(&tree);
        let ended = tree.import(&["--out", "TREE/new.toml"]);
        assert_eq!(ended.code, 1, "{name}: {}", ended.shown());
        assert!(ended.out.is_empty() && !tree.at("new.toml").exists(), "{name}: {}", ended.out);
        let (_, refused) = ended.err.split_once("cannot be imported:\n").expect("a refusal");
        text += &format!("=== {name}\n{refused}");
    }
    insta::assert_snapshot!(text);
}

const REFUSED: [(&str, Change); 20] = [
    ("comments behind values, quotes around them", |tree| {
        let lines = "num.io.threads=8   # eight\nlog.retention.ms=7 // days\nauto.create.topics.enable='false'\nbroker.rack=a # b\n";
        tree.append(SERVER, lines);
        tree.append(SERVER, "ssl.key.password=1 # geheim\n");
        tree.replace(ZOOKEEPER, "server.3=kafkanode3:2888:3888", "server.3=kafkanode3:2888:3888 # third");
    }),
    ("meta.properties is of another broker", |tree| {
        tree.write("tmp/kafka-logs/meta.properties", "version=0\nbroker.id=2\n");
    }),
    ("two clusters in two directories", |tree| {
        tree.replace(SERVER, "/tmp/kafka-logs", "/a,/b");
        tree.write("a/meta.properties", "cluster.id=A\nbroker.id=1\n");
        tree.write("b/meta.properties", "cluster.id=B\nbroker.id=1\n");
    }),
    ("another ensemble", |tree| tree.replace(SERVER, "kafkanode3:2181", "zk9:2181")),
    ("myid without its server line", |tree| tree.write("data/zookeeper/myid", "4\n")),
    ("myid is no number", |tree| tree.write("data/zookeeper/myid", "one\n")),
    ("no myid", |tree| fs::remove_file(tree.at("data/zookeeper/myid")).expect("removed")),
    ("a member without a number", |tree| tree.replace(ZOOKEEPER, "server.3", "server.0")),
    ("ports by member", |tree| tree.replace(ZOOKEEPER, "kafkanode3:2888:3888", "kafkanode3:2889:3889")),
    ("a broker without a number", |tree| tree.replace(SERVER, "broker.id=1\n", "")),
    ("a broker's number is a word", |tree| tree.replace(SERVER, "broker.id=1", "broker.id=one")),
    ("a role that Kafka does not have", |tree| tree.append(SERVER, "process.roles=broker,voter\n")),
    ("on its way to controllers", |tree| tree.append(SERVER, "zookeeper.metadata.migration.enable=true\n")),
    ("controllers without their ids", |tree| without_zookeeper(tree, "voters=1@", "voters=")),
    ("controllers with two listeners", |tree| without_zookeeper(tree, "names=CONTROLLER", "names=CONTROLLER,CTRL")),
    ("controllers with TLS, but no trust store", |tree| {
        without_zookeeper(
            tree,
            "node.id=2",
            "node.id=2\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
        );
    }),
    ("controllers with other ports", |tree| without_zookeeper(tree, "voters=1@a:9093", "voters=1@a:9093,3@b:9094")),
    ("no controller at all", |tree| without_zookeeper(tree, "voters=1@a:9093", "voters=a")),
    ("a directory that is not formatted", |tree| {
        without_zookeeper(tree, "node.id=2", "node.id=2");
        fs::remove_file(tree.at("tmp/kafka-logs/meta.properties")).expect("removed");
    }),
    ("an option that runs something else", |tree| {
        tree.write("etc/systemd/system/kafka.service.d/a.conf", "[Service]\nEnvironment=KAFKA_OPTS=-jar\n");
    }),
];

/// Replaces the broker by one of a KRaft cluster, with `new` for `old` in its properties.
fn without_zookeeper(tree: &Tree, old: &str, new: &str) {
    let text =
        "process.roles=broker\nnode.id=2\ncontroller.quorum.voters=1@a:9093\ncontroller.listener.names=CONTROLLER\n";
    tree.write(SERVER, text);
    tree.replace(SERVER, old, new);
    tree.write("tmp/kafka-logs/meta.properties", "node.id=2\ncluster.id=5XqyXGUNQ1WTpVQ8Cq3ZmA\n");
}

/// Invalid files: the path and the reason, and exit code 78.
#[test]
fn invalid_files_are_refused() {
    let mut text = String::new();
    for (name, change) in NONSENSE {
        let tree = Tree::stock(1);
        change(&tree);
        let ended = tree.import(&[]);
        assert_eq!((ended.code, ended.out.as_str()), (78, ""), "{name}: {}", ended.shown());
        text += &format!("=== {name}\n{}", ended.err);
    }
    text += &format!("=== an empty machine\n{}", Tree::empty().import(&[]).shown());
    let tree = Tree::stock(1);
    let asked = ["--server", "TREE/nowhere", "--zookeeper", "TREE/etc"];
    text += &format!("=== asked for what is not there\n{}", tree.import(&asked).shown());
    let several = Tree::unpacked(
        "=== proc/7\njava\nkafka.Kafka\n/a/server.properties\n=== proc/8\njava\nkafka.Kafka\n/b/server.properties\n",
    );
    several.write("a/server.properties", "broker.id=1\nlog.dirs=/a\nzookeeper.connect=zk:2181\n");
    several.write("etc/hostname", "both\n");
    text += &format!("=== two brokers\n{}", several.import(&[]).err);
    text += &format!("=== a pid of something else\n{}", several.import(&["--pid", "9"]).err);
    let chosen = several.import(&["--pid", "7"]);
    assert!(chosen.out.contains("log_dirs = [\"/a\"]"), "{}", chosen.shown());
    several.write("proc/8/environ", "KAFKA_NODE_PLACE=x\0");
    text += &format!("=== a node that was taken over\n{}", several.import(&[]).err);
    text += &format!("=== force without out\n{}", tree.import(&["--force"]).shown());
    insta::assert_snapshot!(text);
}

const NONSENSE: [(&str, Change); 8] = [
    ("variables that are missing", |tree| {
        tree.write(
            "etc/systemd/system/kafka.service.d/a.conf",
            "[Service]\nEnvironmentFile=/etc/none\nEnvironmentFile=-/etc/may\n",
        );
    }),
    ("binary", |tree| tree.write(SERVER, [0x7f, b'E', b'L', b'F', 0, 0, 1])),
    ("not its properties", |tree| tree.write(SERVER, "{\"broker\": 1}\n[toml]\na = 1\n")),
    ("the two files exchanged", |tree| {
        tree.write(SERVER, tree::zookeeper_properties(1));
        tree.write(ZOOKEEPER, tree::server_properties(1));
    }),
    ("missing", |tree| fs::remove_file(tree.at(ZOOKEEPER)).expect("removed")),
    ("two units", |tree| {
        let unit = fs::read(tree.at("etc/systemd/system/kafka.service")).expect("a unit");
        tree.write("usr/lib/systemd/system/broker.service", unit);
    }),
    ("a directory", |tree| {
        fs::remove_file(tree.at(SERVER)).expect("removed");
        fs::create_dir(tree.at(SERVER)).expect("made");
    }),
    ("larger than any", |tree| tree.write(ZOOKEEPER, vec![b'\n'; (1 << 20) + 1])),
];

#[test]
fn unreadable_files_are_reported() {
    use std::os::unix::fs::PermissionsExt;
    let tree = Tree::stock(1);
    let set = |path: &str, mode| fs::set_permissions(tree.at(path), fs::Permissions::from_mode(mode)).expect("set");
    set("", 0o755);
    set(SERVER, 0o000);
    tree.write("proc/5/cmdline", "java\0kafka.Kafka\0/opt/kafka/config/server.properties\0");
    tree.write("proc/5/environ", "");
    // Root can read the file anyway. In that case run the command as another user, with a copy of the program that this
    // user may execute.
    let as_nobody = fs::read(tree.at(SERVER)).is_ok();
    let ended = tree.import_as(as_nobody, &[]);
    let words = format!("error: TREE/{SERVER} cannot be read: permission denied; run import as root\n");
    assert_eq!((ended.code, ended.err), (78, words));
    set("proc/5/environ", 0o000);
    let ended = tree.import_as(as_nobody, &[]);
    let words = "error: TREE/proc/5/environ cannot be read: permission denied; run import as root\n";
    assert_eq!((ended.code, ended.err.as_str()), (78, words));
}

#[test]
fn existing_files_are_replaced_only_with_force() {
    let tree = Tree::stock(1);
    tree.write("old.toml", "precious");
    let refused = tree.import(&["--out", "TREE/old.toml"]);
    assert_eq!(
        (refused.code, refused.err.as_str()),
        (1, "error: TREE/old.toml: exists already; use --force to replace it\n")
    );
    assert_eq!(fs::read_to_string(tree.at("old.toml")).expect("text"), "precious");
    let pipe = tree.at("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).expect("a pipe");
    let refused = tree.import(&["--out", "TREE/pipe", "--force"]);
    assert_eq!((refused.code, refused.err.as_str()), (1, "error: TREE/pipe: is not a regular file\n"));
    assert!(!fs::metadata(&pipe).expect("it is there").is_file());
    let forced = tree.import(&["--out", "TREE/old.toml", "--force"]);
    assert!(forced.code == 0 && forced.out.ends_with("\nwrote TREE/old.toml\n"), "{}", forced.shown());
    let new = tree.import(&["--out", "TREE/new.toml", "--json"]);
    assert_eq!(new.code, 0, "{}", new.shown());
    let report: serde_json::Value = serde_json::from_str(&new.out).expect("JSON alone");
    assert_eq!((&report["ok"], &report["secrets"]), (&true.into(), &false.into()));
    for name in ["old.toml", "new.toml"] {
        assert_eq!((fs::read_to_string(tree.at(name)).expect("text").as_str(), mode(&tree.at(name))), (STOCK, 0o640));
    }
    let nowhere = tree.import(&["--out", "TREE/none/new.toml"]);
    assert_eq!((nowhere.code, nowhere.err.as_str()), (1, "error: TREE/none/new.toml: no such directory\n"));
    let left: Vec<_> = fs::read_dir(tree.at("")).expect("listed").flatten().map(|entry| entry.file_name()).collect();
    assert!(!left.iter().any(|name| name.to_string_lossy().starts_with('.')), "{left:?}");
}
