//! The files of a node below a directory: stock files, and changes to them.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::voters_record::{Endpoint, Voter, VotersRecord};
use kafka_protocol::protocol::Encodable;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use tempfile::TempDir;

/// `config/server.properties` of Kafka 2.6.0 as shipped, comments left out, with four lines changed for a cluster of
/// three nodes.
pub fn server_properties(node: u32) -> String {
    format!(
        "broker.id={node}\nlisteners=PLAINTEXT://0.0.0.0:9092\nadvertised.listeners=PLAINTEXT://kafkanode{node}:9092\n\
         log.dirs=/tmp/kafka-logs\nzookeeper.connect=kafkanode1:2181,kafkanode2:2181,kafkanode3:2181\n{STOCK_LINES}"
    )
}

/// `config/zookeeper.properties` of a cluster of three nodes.
pub fn zookeeper_properties(node: u32) -> String {
    format!(
        "dataDir=/data/zookeeper\nclientPort=2181\nclientPortAddress=kafkanode{node}\nmaxClientCnxns=0\nadmin.enableServer=false\n\
         tickTime=2000\ninitLimit=10\nsyncLimit=5\nserver.1=kafkanode1:2888:3888\nserver.2=kafkanode2:2888:3888\n\
         server.3=kafkanode3:2888:3888\n"
    )
}

/// The unit of one service.
fn unit(script: &str, file: &str) -> String {
    format!(
        "[Unit]\nRequires=network.target remote-fs.target\nAfter=network.target remote-fs.target\n\n[Service]\nType=simple\nUser=kafka\n\
         ExecStart=/opt/kafka/bin/{script}-server-start.sh /opt/kafka/config/{file}\nExecStop=/opt/kafka/bin/{script}-server-stop.sh\n\
         Restart=on-abnormal\n\n[Install]\nWantedBy=multi-user.target\n"
    )
}

/// The lines of `server.properties` of Kafka 2.6.0 that operators usually leave unchanged.
const STOCK_LINES: &str = "num.network.threads=3\nnum.io.threads=8\nsocket.send.buffer.bytes=102400\nsocket.receive.buffer.bytes=102400\n\
                           socket.request.max.bytes=104857600\nnum.partitions=1\nnum.recovery.threads.per.data.dir=1\n\
                           offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n\
                           log.retention.hours=168\nlog.segment.bytes=1073741824\nlog.retention.check.interval.ms=300000\n\
                           zookeeper.connection.timeout.ms=18000\ngroup.initial.rebalance.delay.ms=0\n";

/// The options that `kafka-run-class.sh` of Kafka 2.6.0 passes to every JVM, without heap size and class path.
pub const STOCK_OPTIONS: &str = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent \
                                 -XX:MaxInlineLevel=15 -Djava.awt.headless=true \
                                 -Xlog:gc*:file=/opt/kafka/bin/../logs/gc.log:time,tags:filecount=10,filesize=102400 \
                                 -Dcom.sun.management.jmxremote -Dcom.sun.management.jmxremote.authenticate=false \
                                 -Dcom.sun.management.jmxremote.ssl=false -Dkafka.logs.dir=/opt/kafka/bin/../logs \
                                 -Dlog4j.configuration=file:/opt/kafka/bin/../config/log4j.properties ";

/// A metadata log with a batch for each line: a control batch for `voters LISTENER 1@k1:9093,..`, else any data.
pub fn metadata_log(lines: &str) -> Vec<u8> {
    let mut log = BytesMut::new();
    for (line, offset) in lines.lines().zip(0..) {
        let voters = line.strip_prefix("voters ").and_then(|rest| rest.split_once(' '));
        let mut value = BytesMut::new();
        if let Some((listener, list)) = voters {
            let voter = |entry: &str| {
                let parts: Vec<String> = entry.split(['@', ':']).map(str::to_owned).collect();
                let at = Endpoint::default().with_name(listener.to_owned().into()).with_host(parts[1].clone().into());
                let id: i32 = parts[0].parse().expect("an id");
                let at = at.with_port(parts[2].parse().expect("a port"));
                Voter::default().with_voter_id(id.into()).with_endpoints(vec![at])
            };
            let record = VotersRecord::default().with_voters(list.split(',').map(voter).collect());
            record.encode(&mut value, 0).expect("encoded");
        }
        let record = Record {
            transactional: false,
            control: voters.is_some(),
            delete_horizon: false,
            partition_leader_epoch: 1,
            producer_id: -1,
            producer_epoch: -1,
            timestamp_type: TimestampType::Creation,
            offset,
            sequence: -1,
            timestamp: 0,
            key: Some(Bytes::from_static(&[0, 0, 0, 6])),
            value: Some(value.freeze()),
            headers: Default::default(),
        };
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut log, [&record], &options).expect("encoded");
    }
    log.to_vec()
}

/// The files of one machine.
pub struct Tree {
    dir: TempDir,
}

pub const SERVER: &str = "opt/kafka/config/server.properties";
pub const ZOOKEEPER: &str = "opt/kafka/config/zookeeper.properties";

impl Tree {
    /// Node `node` of a cluster of three nodes, with the stock files of Kafka.
    pub fn stock(node: u32) -> Tree {
        let tree = Tree::empty();
        tree.write(SERVER, server_properties(node));
        tree.write(ZOOKEEPER, zookeeper_properties(node));
        tree.write("data/zookeeper/myid", format!("{node}\n"));
        tree.write("etc/hostname", format!("kafkanode{node}\n"));
        tree.write("etc/systemd/system/zookeeper.service", unit("zookeeper", "zookeeper.properties"));
        tree.write("etc/systemd/system/kafka.service", unit("kafka", "server.properties"));
        tree
    }

    pub fn empty() -> Tree {
        Tree { dir: tempfile::tempdir().expect("a directory") }
    }

    /// Creates the tree that a layout describes: `=== path` and the text of that file, or `=== proc/PID` and a process
    /// with its command line at the end. A line `...` stands for the content of the stock scripts and files, and
    /// `=== path -> target` creates a link. A text that begins with `voters` is a [`metadata_log`].
    pub fn unpacked(layout: &str) -> Tree {
        let tree = Tree::empty();
        for part in layout.split("=== ").skip(1) {
            let (path, text) = part.split_once('\n').expect("a path and a text");
            if let Some((path, target)) = path.split_once(" -> ") {
                fs::create_dir_all(tree.at(path).parent().expect("below the root")).expect("made");
                symlink(target, tree.at(path)).expect("linked");
                continue;
            }
            match path.strip_prefix("proc/").filter(|pid| pid.parse::<i32>().is_ok()) {
                Some(_) => tree.process(path, text),
                None if text.starts_with("voters ") => tree.write(path, metadata_log(text)),
                None => tree.write(path, text.replace("...\n", STOCK_LINES)),
            }
        }
        tree
    }

    pub fn process(&self, path: &str, text: &str) {
        let mut told = BTreeMap::from([
            ("parent", "1"),
            ("name", "java"),
            ("user", "0 0 root"),
            ("started", "0"),
            ("files", "4096"),
            // The kernel shows only this many bytes of the command line.
            ("cut", "1000000"),
        ]);
        let mut environment = String::from("PATH=/usr/bin\0SHLVL=1\0");
        let mut lines = text.lines().peekable();
        while let Some((word, rest)) =
            lines.peek().and_then(|line| line.split_once(' ')).filter(|(word, _)| !word.contains('/'))
        {
            lines.next();
            match word {
                "env" => environment += &format!("{rest}\0"),
                word => drop(told.insert(word, rest)),
            }
        }
        let user: Vec<&str> = told["user"].split(' ').collect();
        self.write(
            "etc/passwd",
            fs::read_to_string(self.at("etc/passwd")).unwrap_or_default() + &format!("{}:x:{}:\n", user[2], user[0]),
        );
        let command: String = lines.map(|word| format!("{word}\0")).collect();
        let command = command.replace("...\0", &STOCK_OPTIONS.replace(' ', "\0")).into_bytes();
        let shown = command.iter().copied().take(told["cut"].parse().expect("a number")).collect::<Vec<_>>();
        self.write(&format!("{path}/cmdline"), shown);
        self.write(&format!("{path}/environ"), environment);
        let status =
            format!("Name:\t{}\nPPid:\t{}\nUid:\t{}\t0\nGid:\t{}\t0\n", told["name"], told["parent"], user[0], user[1]);
        self.write(&format!("{path}/status"), status);
        self.write(&format!("{path}/stat"), format!("1 (java) S {}{} 0\n", "0 ".repeat(18), told["started"]));
        self.write(&format!("{path}/limits"), format!("Max open files            {0}  {0}  files\n", told["files"]));
        let unit = told.get("unit").map_or(String::new(), |unit| format!("system.slice/{unit}"));
        self.write(&format!("{path}/cgroup"), format!("1:name=systemd:/{unit}\n"));
        if let Some(directory) = told.get("cwd") {
            symlink(directory, self.at(&format!("{path}/cwd"))).expect("linked");
        }
    }

    pub fn at(&self, path: &str) -> PathBuf {
        self.dir.path().join(path)
    }

    pub fn write(&self, path: &str, text: impl AsRef<[u8]>) {
        let path = self.at(path);
        fs::create_dir_all(path.parent().expect("below the root")).expect("made");
        fs::write(path, text).expect("written");
    }

    pub fn append(&self, path: &str, lines: &str) {
        let text = fs::read_to_string(self.at(path)).expect("text");
        self.write(path, text + lines);
    }

    /// Replaces `old`, which must exist, with `new`.
    pub fn replace(&self, path: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.at(path)).expect("text");
        assert!(text.contains(old), "{old} is not in {path}");
        self.write(path, text.replace(old, new));
    }

    /// Runs `kafka-node import --root TREE ARGS`. `TREE` in an argument is replaced by the path of the tree.
    pub fn import(&self, args: &[&str]) -> Ended {
        self.import_as(false, args)
    }

    /// Runs the command as the user `nobody` if requested, which only root can do.
    pub fn import_as(&self, nobody: bool, args: &[&str]) -> Ended {
        self.run_as(nobody, &[&["--root", "TREE"], args].concat())
    }

    /// Runs `kafka-node import ARGS`.
    pub fn run(&self, args: &[&str]) -> Ended {
        self.run_as(false, args)
    }

    fn run_as(&self, nobody: bool, args: &[&str]) -> Ended {
        let mut program = PathBuf::from(env!("CARGO_BIN_EXE_kafka-node"));
        if nobody {
            let copy = self.at("kafka-node");
            // Copy with another process: a child of another test's thread could inherit our descriptor and make the
            // copy "busy".
            let copied = Command::new("cp").args([&program, &copy]).status().expect("cp runs");
            assert!(copied.success(), "{copied}");
            program = copy;
        }
        let root = self.dir.path().display().to_string();
        let args: Vec<String> = args.iter().map(|arg| arg.replace("TREE", &root)).collect();
        let mut command = Command::new(program);
        if nobody {
            command.uid(65_534).gid(65_534);
        }
        let output =
            command.arg("import").args(&args).env_clear().stdin(Stdio::null()).output().expect("the binary runs");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).replace(&root, "TREE");
        Ended { out: text(&output.stdout), err: text(&output.stderr), code: output.status.code().expect("it exits") }
    }
}

/// The result of the command.
pub struct Ended {
    pub out: String,
    pub err: String,
    pub code: i32,
}

impl Ended {
    /// The whole output as one text.
    pub fn shown(&self) -> String {
        format!("{}--- stderr\n{}--- exit {}\n", self.out, self.err, self.code)
    }
}

pub fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it is there").permissions().mode() & 0o777
}
