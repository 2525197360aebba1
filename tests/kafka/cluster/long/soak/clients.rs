//! The load of a soak: the idempotent producer and the consumer group of Kafka's own system tests, and `Soak.java`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::machines::Machines;
use super::records::{Acknowledged, Content, Outcome, PARTITIONS, Records, Stored, TOPIC, Transaction};
use super::timeline::Time;
use crate::cluster::JAVA_17;
use crate::cluster::bed::signal;
use crate::cluster::long::java_clients::JavaClients;
use crate::cluster::long::securing::clients::certs;
use crate::server_jvm::provided;

/// No record is given up, and a client notices a silent broker and a healed cluster within seconds.
const PROPERTIES: &str = "enable.idempotence=true\nretries=2147483647\ndelivery.timeout.ms=3600000\n\
    max.block.ms=3600000\nrequest.timeout.ms=5000\ndefault.api.timeout.ms=20000\nmetadata.max.age.ms=5000\n\
    socket.connection.setup.timeout.ms=3000\nsocket.connection.setup.timeout.max.ms=3000\n\
    isolation.level=read_committed\n";
/// What `cert client --producer` writes. A request that outlasts the fencing of its broker can stall the producer
/// (KAFKA-18905). These times do not suit the consumer and the administrator.
const ADVICE_FOR_PRODUCERS: &str = "request.timeout.ms=3500\nsocket.connection.setup.timeout.ms=1200\n";
const LOG4J: &str = "log4j.rootLogger=WARN,all\nlog4j.appender.all=org.apache.log4j.ConsoleAppender\n\
    log4j.appender.all.target=System.err\nlog4j.appender.all.layout=org.apache.log4j.PatternLayout\n\
    log4j.appender.all.layout.ConversionPattern=%d %m%n\n";
/// The seven keys reach all six partitions.
const PRODUCER: &str = "VerifiableProducer --acks -1 --throughput 40 --repeating-keys 7 --producer.config";
const CONSUMER: &str = "VerifiableConsumer --group-id readers --verbose --enable-autocommit --session-timeout 10000 \
    --reset-policy earliest --consumer.config";

pub struct Clients {
    pub own: JavaClients,
    producer: Verifiable,
    consumer: Verifiable,
    directory: PathBuf,
    acknowledged: Vec<Acknowledged>,
    last_by_partition: BTreeMap<i32, Acknowledged>,
    read_by_group: BTreeSet<(i32, Content)>,
    pub failed_sends: usize,
    stopped_at: Option<Time>,
}

impl Clients {
    /// Their files are in `directory`.
    pub fn start(machines: &Machines, directory: &Path) -> Clients {
        let config = machines.bed.load(1).expect("valid");
        let port = if config.security.enabled { 9094 } else { 9092 };
        let servers = Vec::from_iter(config.nodes.iter().map(|node| format!("{}:{port}", node.address))).join(",");
        let login = fs::read_to_string(certs(&machines.bed).join("admin.properties")).unwrap_or_default();
        let (of_others, of_producers) = (directory.join("clients.properties"), directory.join("producers.properties"));
        let common = format!("{login}\nbootstrap.servers={servers}\n{PROPERTIES}");
        fs::write(&of_others, &common).expect("written");
        fs::write(&of_producers, common + ADVICE_FOR_PRODUCERS).expect("written");
        fs::write(directory.join("log4j.properties"), LOG4J).expect("written");

        let mut own = machines.network.client(&java(directory));
        own.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/soak/Soak.java"));
        own.arg(&of_others).arg(&of_producers).arg(directory.join("transactions.txt"));
        let own = JavaClients::spawn(own, directory.join("clients.log"));
        assert_eq!(own.ask("start"), "done");
        let verifiable = |name, words: &str, properties: &Path| {
            let mut command = machines.network.client(&java(directory));
            command.args(format!("org.apache.kafka.tools.{words}").split(' ')).arg(properties);
            command.args(["--topic", TOPIC, "--bootstrap-server", &servers]);
            Verifiable::spawn(command, &directory.join(name))
        };
        Clients {
            own,
            producer: verifiable("producer", PRODUCER, &of_producers),
            consumer: verifiable("consumer", CONSUMER, &of_others),
            directory: directory.to_owned(),
            acknowledged: Vec::new(),
            last_by_partition: BTreeMap::new(),
            read_by_group: BTreeSet::new(),
            failed_sends: 0,
            stopped_at: None,
        }
    }

    /// Reads what the clients have printed since the last call.
    pub fn catch_up(&mut self) {
        let number = |event: &Value, key: &str| event[key].as_u64().expect("a number");
        let content = |event: &Value| content_of(event["value"].as_str().expect("a value"));
        while let Some(event) = self.producer.next_event() {
            if event["name"] == "producer_send_error" {
                self.failed_sends += 1;
            } else if event["name"] == "producer_send_success" {
                let partition = number(&event, "partition") as i32;
                let record = Acknowledged { partition, content: content(&event), at: number(&event, "timestamp") };
                self.last_by_partition.insert(partition, record);
                self.acknowledged.push(record);
            }
        }
        while let Some(event) = self.consumer.next_event() {
            if event["name"] == "record_data" {
                self.read_by_group.insert((number(&event, "partition") as i32, content(&event)));
            }
        }
    }

    pub fn is_each_partition_written_since(&self, time: Time) -> bool {
        self.last_by_partition.values().filter(|it| it.at >= time).count() == PARTITIONS as usize
    }

    /// The times in which a partition had no acknowledgement. The last ones last until `now`.
    pub fn pauses(&self, now: Time) -> Vec<(Time, Time)> {
        let mut last = BTreeMap::new();
        let pause = |it: &Acknowledged| Some((last.insert(it.partition, it.at)?, it.at));
        let mut pauses = Vec::from_iter(self.acknowledged.iter().filter_map(pause));
        pauses.extend(last.into_values().map(|from| (from, self.stopped_at.unwrap_or(now).max(from))));
        pauses
    }

    pub fn has_group_read_all(&self) -> bool {
        self.last_by_partition.values().all(|it| self.read_by_group.contains(&(it.partition, it.content)))
    }

    /// It waits for its last acknowledgements, and exits.
    pub fn stop_producer(&mut self) {
        self.stopped_at = Some(super::timeline::now());
        signal(self.producer.child.id(), Signal::SIGTERM);
    }

    pub fn has_producer_exited(&mut self) -> bool {
        self.producer.child.try_wait().expect("our child").is_some()
    }

    /// Reads the whole topic.
    pub fn records(&mut self) -> Result<Records, String> {
        self.catch_up();
        let reply = self.own.ask(&format!("read {}", self.directory.join("stored.txt").display()));
        if reply != "done" {
            return Err(format!("the last reading has {reply}"));
        }
        Ok(Records {
            acknowledged: self.acknowledged.clone(),
            read_by_group: self.read_by_group.clone(),
            stored: self.lines("stored.txt", |words| Stored {
                partition: words[0].parse().expect("a partition"),
                offset: words[1].parse().expect("an offset"),
                content: content_of(words[2]),
            }),
            transactions: self.lines("transactions.txt", |words| Transaction {
                number: words[0].parse().expect("a number"),
                began: words[1].parse().expect("a time"),
                ended: words[2].parse().expect("a time"),
                outcome: match words[3] {
                    "committed" => Outcome::Committed,
                    "aborted" => Outcome::Aborted,
                    _ => Outcome::Unknown,
                },
            }),
        })
    }

    fn lines<T>(&self, name: &str, parse: impl Fn(&[&str]) -> T) -> Vec<T> {
        let text = fs::read_to_string(self.directory.join(name)).expect("a file of the clients");
        text.lines().map(|line| parse(&Vec::from_iter(line.split(' ')))).collect()
    }
}

fn content_of(value: &str) -> Content {
    match value.strip_prefix('t') {
        Some(number) => Content::Transactional(number.parse().expect("a number")),
        None => Content::Idempotent(value.parse().expect("a number")),
    }
}

fn java(directory: &Path) -> Command {
    let jars = ["KAFKA_NODE_TEST_KAFKA_TOOLS", "KAFKA_NODE_TEST_KAFKA_3_HOME"].map(|it| provided(it) + "/libs/*");
    let mut java = Command::new(format!("{}/bin/java", provided(JAVA_17)));
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx192m", "-Duser.timezone=UTC", "-cp"]);
    java.arg(format!("{}:{}", directory.display(), jars.join(":")));
    java
}

/// A client that prints a line of JSON for each record.
struct Verifiable {
    child: Child,
    events: BufReader<File>,
    /// It may be incomplete.
    line: String,
}

impl Verifiable {
    fn spawn(mut command: Command, files: &Path) -> Verifiable {
        let [events, log] = ["json", "log"].map(|end| File::create(files.with_extension(end)).expect("a file"));
        let child = command.stdin(Stdio::null()).stdout(events).stderr(log).spawn().expect("Java");
        let events = BufReader::new(File::open(files.with_extension("json")).expect("the same file"));
        Verifiable { child, events, line: String::new() }
    }

    fn next_event(&mut self) -> Option<Value> {
        self.events.read_line(&mut self.line).expect("the events");
        if !self.line.ends_with('\n') {
            return None;
        }
        Some(serde_json::from_str(&std::mem::take(&mut self.line)).unwrap_or_default())
    }
}

impl Drop for Verifiable {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
