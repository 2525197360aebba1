//! `kafka-node takeover` and its way back, on a node that a script has started.
//!
//! The command replaces whatever JVMs it finds, and runs the system's `systemctl`. So the node has its own namespaces
//! for processes, mounts and cgroups, in which `takeover/systemctl.sh` stands in for systemd. The test bed has units,
//! other users and several nodes.

mod plain;

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use kafka_node::client::kafka::broker::BrokerClient;
use kafka_node::client::kafka::requests::{KeyValue, NewTopic};
use kafka_node::client::kafka::settings::{Alteration, Resource};
use kafka_node::config::{Config, REPORT_ONLY};
use kafka_node::machine::deadline::Deadline;
use kafka_node::model::BrokerId;
use kafka_node::space::quota_requests::{Brake, Rate, steps};
use kafka_node::space::quota_store::{self, Via};

use super::past::{self, Meeting, Past};
use crate::budget;
use crate::cluster::bed::Bed;
use crate::cluster::{JAVA_17, START, assert_nothing_left, ready};
use crate::pause::pause;
use crate::server_jvm::provided;

const NET: &str = "127.0.191";
const LIMIT: Duration = Duration::from_secs(20);
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";
const RATE: &str = "follower.replication.throttled.rate";
const LIFTED: &str = "lifted kafka-node's emergency quota (brake), and restored";
/// The last line of the way back.
const RETURNED: &str = "the node runs with the old services again, and is in sync";

/// The namespaces of the node. They end with all their processes when this is dropped, or when the test is killed.
struct Machine<'a> {
    bed: &'a Bed,
    unshare: Child,
}

impl<'a> Machine<'a> {
    fn boot(bed: &'a Bed) -> Machine<'a> {
        past::configure(bed);
        let properties = String::from_iter(past::PROPERTIES.map(|(key, value)| format!("{key}={value}\n")));
        fs::write(bed.node_dir(1).join("past.properties"), properties).expect("written");
        let (mut unshare, kafka_node) = (Command::new("unshare"), bed.command(1));
        unshare.args(["--mount", "--propagation=private", "--cgroup", "--pid", "--fork", "--mount-proc", "sh"]);
        unshare.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/takeover/machine.sh"));
        unshare.arg(bed.node_dir(1)).args([
            format!("{NET}.1"),
            provided(JAVA_17),
            provided("KAFKA_NODE_TEST_KAFKA_HOME"),
        ]);
        unshare.arg(kafka_node.get_program()).args(kafka_node.get_args());
        let unshare = unshare.env_clear().env("PATH", PATH).stdin(Stdio::piped()).spawn().expect("unshare");
        Machine { bed, unshare }
    }

    /// A command of kafka-node in the namespaces.
    fn command(&self, command: &str) -> Command {
        let (mut nsenter, kafka_node, pid) = (Command::new("nsenter"), self.bed.command(1), self.unshare.id());
        nsenter.arg(format!("--target={pid}")).arg(format!("--pid=/proc/{pid}/ns/pid_for_children"));
        nsenter.args(["--mount", "--cgroup", "timeout", "--signal=KILL", &START.as_secs().to_string()]);
        nsenter.arg(kafka_node.get_program()).args(kafka_node.get_args()).args(command.split(' '));
        nsenter.env_clear().env("PATH", PATH);
        nsenter
    }

    /// Runs a command of kafka-node, which must exit with `code` and print `words`.
    fn run(&self, command: &str, code: i32, words: &[&str]) {
        let output = self.command(command).output().expect("nsenter");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        println!("{command}:\n{said}");
        let is_right = output.status.code() == Some(code) && words.iter().all(|word| said.contains(word));
        assert!(is_right, "{command}: {}, expected {code} and {words:?}\n{}", output.status, self.story());
    }

    /// Asserts that only one side runs, and that the unit, the lock and the record agree with that.
    fn assert_side(&self, is_kafka_node: bool) {
        let node = self.bed.node_dir(1);
        let runtime_dir = node.join("run/").display().to_string();
        let is_server =
            |line: &String| line.contains(" kafka.Kafka ") || line.contains(" org.apache.zookeeper.server.");
        let jvms: Vec<String> = self.bed.processes().into_iter().map(|(_, line)| line).filter(is_server).collect();
        // Only the JVMs of kafka-node read rendered properties.
        let sides: Vec<bool> = jvms.iter().map(|line| line.contains(&runtime_dir)).collect();
        assert_eq!(sides, [is_kafka_node; 2], "{jvms:#?}");
        assert_eq!(ready(&self.bed.status(1)), is_kafka_node, "{}", self.story());
        assert_eq!(["enabled", "state/takeover.json"].map(|file| node.join(file).exists()), [is_kafka_node; 2]);
        self.run("lock show", 0, &[if is_kafka_node { "held by kafkanode1 (takeover" } else { "lock is free" }]);
    }

    /// Adds a record, and reads it with all earlier ones.
    #[tokio::main(flavor = "current_thread")]
    async fn write_and_read(&mut self, written: &mut Vec<KeyValue>, value: &str) {
        let (client, begin) = (|| BrokerClient::new(format!("{NET}.1:9092")), Instant::now());
        // A broker that has just started leads a partition before its metadata has it, and refuses writes until then.
        let serves = async || {
            client().end_offset("kept", 0, LIMIT).await.map_err(|error| error.to_string())?;
            let listed = client().partitions("kept", LIMIT).await.map_err(|error| error.to_string())?;
            listed.ok_or_else(|| "the metadata lacks the topic".to_owned())
        };
        while let Err(error) = serves().await {
            let has_ended = self.unshare.try_wait().expect("our child").is_some();
            assert!(!has_ended && begin.elapsed() < START, "{error}\n{}", self.story());
            if written.is_empty() {
                let topic = NewTopic { name: "kept", partitions: 1, replicas: 1, configs: &[] };
                // The next look shows whether the topic exists.
                let _ = client().create_topic(&topic, LIMIT).await;
            }
            pause();
        }
        let record = (Vec::new(), value.as_bytes().to_vec());
        client().produce("kept", 0, std::slice::from_ref(&record), LIMIT).await.expect("written");
        written.push(record);
        let read = client().fetch("kept", 0, 0, Duration::ZERO, LIMIT).await.expect("read");
        assert_eq!(read.records.into_iter().map(|(_, record)| record).collect::<Vec<_>>(), *written);
    }

    fn story(&self) -> String {
        let read = |name| fs::read_to_string(self.bed.node_dir(1).join(name)).unwrap_or_default();
        format!("the old services:\n{}\nkafka-node.service:\n{}", read("by-hand.log"), read("unit.log"))
    }
}

impl Drop for Machine<'_> {
    fn drop(&mut self) {
        // This closes the stdin of the first process.
        let _ = self.unshare.wait();
    }
}

#[tokio::main(flavor = "current_thread")]
async fn brake_and_throttle_as_rescued(config: &Config) {
    let values = [(RATE, Some("1048583".to_owned()))].into();
    let alteration = [Alteration { resource: Resource::Broker(BrokerId(1)), values }];
    BrokerClient::new(format!("{NET}.1:9092")).alter(&alteration, LIMIT).await.expect("a throttle");
    let quotas = quota_store::read(config, Via::Quorum, Deadline::after(LIMIT)).await.expect("the quotas");
    let brake = steps(&quotas, Brake::On(Rate::LOWEST), 1);
    quota_store::write(config, Via::Quorum, &brake, Deadline::after(LIMIT), |_| false).await.expect("the brake");
}

#[tokio::main(flavor = "current_thread")]
async fn is_throttled() -> bool {
    let mut broker = BrokerClient::new(format!("{NET}.1:9092"));
    let levels = broker.settings(&[Resource::Broker(BrokerId(1))], &[RATE], LIMIT).await.expect("the settings");
    levels.iter().any(|it| it.broker.contains_key(RATE))
}

#[test]
fn a_node_that_was_started_by_hand_is_taken_over_and_returns_with_its_records() {
    budget::take(3, 150);
    // kafka-node keeps the lock until the way back.
    let bed = Bed::new(NET, 1, JAVA_17, "[reboot]\nsettle = \"1h\"\n");
    let (mut machine, mut written) = (Machine::boot(&bed), Vec::new());
    machine.write_and_read(&mut written, "before");
    plain::commands_only_read_zookeeper(&machine);
    let past = Past::create(&bed);
    machine.run("takeover --back --yes", 1, &["this machine has no record of a takeover"]);

    // The record is written after the lock is acquired, and before the first step.
    let in_the_way = bed.node_dir(1).join("state/.takeover.json.new");
    fs::create_dir_all(&in_the_way).expect("created");
    machine.run("takeover --yes", 1, &["cannot write", "takeover.json"]);
    machine.assert_side(false);
    fs::remove_dir(in_the_way).expect("removed");

    let refuses = bed.node_dir(1).join("refuses");
    fs::write(&refuses, "").expect("written");
    // No supervisor runs in between, so only the way back can lift these.
    brake_and_throttle_as_rescued(&bed.load(1).expect("valid"));
    machine.run("takeover --yes", 1, &["add --report-only", "kafka-node failed to start", LIFTED, RETURNED]);
    assert!(!is_throttled());
    machine.assert_side(false);
    machine.write_and_read(&mut written, "after a failed start");
    fs::remove_file(refuses).expect("removed");

    let drop_in = bed.config().with_file_name("conf.d/report-only.toml");
    machine.run("takeover --report-only --dry-run", 0, &["report-only.toml, so that the actions only report"]);
    assert!(!drop_in.exists());
    machine.run("takeover --report-only --yes", 0, &["changes for kafka (pid ", "the takeover is complete"]);
    assert_eq!(fs::read_to_string(drop_in).expect("the drop-in"), REPORT_ONLY);
    machine.assert_side(true);
    past.note(&bed, "takeover");
    past.census(&bed, "the takeover");

    machine.run("takeover --back --yes", 0, &[RETURNED]);
    machine.assert_side(false);
    past.census(&bed, "the way back");
    past.finish(&bed, &[Meeting::Takeover]);
    machine.run("why", 69, &["kafka-node does not run here"]);
    drop(machine);
    assert_nothing_left(&bed);
}
