//! The clients of a cluster that is secured: Kafka's own producer and tools, and clients that must be refused.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_node::client::connection::connector::Connector;
use kafka_node::client::kafka::broker::{BrokerClient, KafkaError};
use kafka_node::client::kafka::requests::NewTopic;
use kafka_protocol::ResponseError;

use crate::cluster::bed::Bed;
use crate::cluster::{JAVA_17, START};
use crate::pause::let_pass;
use crate::quorum::until;
use crate::server_jvm::provided;

const LIMIT: Duration = Duration::from_secs(5);
const ACTIONS: [&str; 3] = ["write", "read", "delete"];
const UNDECIDED: [ResponseError; 2] = [ResponseError::UnknownServerError, ResponseError::RequestTimedOut];

pub fn certs(bed: &Bed) -> PathBuf {
    bed.config().with_file_name("certs")
}

pub fn servers(bed: &Bed, port: u16) -> Vec<String> {
    let nodes = bed.load(1).expect("valid").nodes;
    nodes.iter().filter(|node| node.roles.kafka).map(|node| format!("{}:{port}", node.address)).collect()
}

pub fn java() -> Command {
    let mut java = Command::new(format!("{}/bin/java", provided(JAVA_17)));
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx128m"]);
    java.arg("-cp").arg(provided("KAFKA_NODE_TEST_KAFKA_3_HOME") + "/libs/*");
    java
}

pub fn tool(arguments: &str) {
    let output = java().args(arguments.split(' ')).stdin(Stdio::null()).output().expect("Java");
    assert!(output.status.success(), "{arguments}: {output:?}");
}

/// The options with which a tool of Kafka connects as the administrator.
fn as_admin(bed: &Bed) -> String {
    format!("--bootstrap-server {} --command-config {}/admin.properties", servers(bed, 9094)[0], certs(bed).display())
}

/// Creates a SCRAM user, and returns the file with its client properties.
pub fn create_user(bed: &Bed, name: &str) -> PathBuf {
    let command = match bed.load(1).expect("valid").uses_zookeeper() {
        true => format!(
            "-Djava.security.auth.login.config={}/kafkanode1/zookeeper.jaas kafka.admin.ConfigCommand --zookeeper {}",
            certs(bed).display(),
            servers(bed, 2181)[0]
        ),
        false => format!("kafka.admin.ConfigCommand {}", as_admin(bed)),
    };
    tool(&format!(
        "{command} --alter --entity-type users --entity-name {name} --add-config SCRAM-SHA-512=[password=pw]"
    ));
    let (admin, file) = (fs::read_to_string(certs(bed).join("admin.properties")), bed.config().with_file_name(name));
    let login = format!(
        "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{name}\" password=\"pw\";"
    );
    let text = format!("{}\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\n", admin.expect("read"));
    fs::write(&file, text).expect("written");
    file
}

pub fn allow(bed: &Bed, name: &str) {
    let rights = "--producer --idempotent --consumer --topic t --group g";
    tool(&format!("kafka.admin.AclCommand {} --add --allow-principal User:{name} {rights}", as_admin(bed)));
}

/// A pattern matches only the topics that the broker lists for its user.
pub fn mirror_sees_no_own_topic(bed: &Bed) {
    let properties = create_user(bed, "mirror");
    let rights = "--operation All --topic *";
    tool(&format!("kafka.admin.AclCommand {} --add --allow-principal User:mirror {rights}", as_admin(bed)));
    let is_hidden = || {
        let jars = ["3_HOME", "TOOLS"].map(|name| provided(&format!("KAFKA_NODE_TEST_KAFKA_{name}")) + "/libs/*");
        let mut list = java();
        list.args(["-cp", &jars.join(":"), "org.apache.kafka.tools.TopicCommand", "--list", "--bootstrap-server"]);
        let output = list.arg(&servers(bed, 9094)[0]).arg("--command-config").arg(&properties).output().expect("Java");
        let listed = String::from_utf8_lossy(&output.stdout);
        listed.lines().any(|topic| topic == "t") && !listed.contains("__kafka_node")
    };
    bed.until(1, "listing the topic t, but none of its own", START, |_| is_hidden());
}

#[tokio::main(flavor = "current_thread")]
pub async fn create_topic(bed: &Bed) {
    let (replicas, in_sync) = if bed.nodes().count() > 1 { (3, "2") } else { (1, "1") };
    let topic = NewTopic { name: "t", partitions: 3, replicas, configs: &[("min.insync.replicas", in_sync)] };
    let config = bed.load(1).expect("valid");
    let (connector, port) = (Connector::of(&config), if config.security.enabled { 9094 } else { 9092 });
    until("a topic", async || {
        let metadata = connector.client(servers(bed, port).pop()?).metadata(Some(&[]), LIMIT).await.ok()?;
        connector.client(metadata.controller_address()?.to_string()).create_topic(&topic, START).await.ok()
    })
    .await;
}

/// Kafka's own producer.
pub struct Load(Child, BufReader<ChildStdout>);

impl Load {
    pub fn start(bed: &Bed, port: u16, properties: &Path) -> Load {
        Load::with(&[], bed, port, properties)
    }

    pub fn with(jvm_options: &[&str], bed: &Bed, port: u16, properties: &Path) -> Load {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/securing/Load.java");
        let mut java = java();
        java.args(jvm_options).arg(source).arg(servers(bed, port).join(",")).arg(properties);
        let mut child = java.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("Java");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (mut load, mut line) = (Load(child, output), String::new());
        load.1.read_line(&mut line).expect("a line");
        assert_eq!(line, "writing\n");
        load
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }

    pub fn has_lost_nothing(mut self) {
        let mut result = String::new();
        self.0.stdin.take().expect("a pipe").write_all(b"\n").expect("a producer that runs");
        self.1.read_to_string(&mut result).expect("the result");
        println!("load: {result}");
        assert!(result.contains(" 0 failed, 0 lost") && !result.starts_with("0 "), "{result}");
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// A user without ACLs, and anonymous clients at the new and the old port, try each broker again and again.
pub struct Strangers(Arc<Mutex<Seen>>);

#[derive(Debug, Default)]
struct Seen {
    /// What a broker has denied to the user.
    denied: BTreeSet<(String, &'static str)>,
    admitted: Vec<String>,
}

impl Strangers {
    pub fn start(bed: &Bed, without_acls: PathBuf) -> Strangers {
        let mut config = bed.load(1).expect("valid");
        config.kafka.client.properties_file = Some(without_acls);
        let user = Connector::of(&config);
        config.nodes[0].listeners[0].protocol = "SSL".to_owned();
        let kinds = [(false, user, 9094), (true, Connector::of(&config), 9094), (true, Connector::plain(), 9092)];
        let clients = kinds.iter().flat_map(|(is_anonymous, connector, port)| {
            servers(bed, *port).into_iter().map(|address| (*is_anonymous, connector.client(address)))
        });
        let (clients, strangers) = (clients.collect(), Strangers(Arc::default()));
        let seen = Arc::clone(&strangers.0);
        std::thread::spawn(move || keep_trying(clients, &seen));
        strangers
    }

    /// None was admitted so far, and each broker denies each action now.
    pub fn are_refused(&self, bed: &Bed) {
        let (seen, all) = (|| self.0.lock().expect("the results"), servers(bed, 9094).len() * ACTIONS.len());
        seen().denied.clear();
        bed.until(1, "denying each action at each broker", START, |_| seen().denied.len() == all);
        assert_eq!(seen().admitted, [""; 0]);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn keep_trying(mut clients: Vec<(bool, BrokerClient)>, seen: &Arc<Mutex<Seen>>) {
    while Arc::strong_count(seen) > 1 {
        for (is_anonymous, client) in &mut clients {
            let results: [Result<(), KafkaError>; 3] = [
                client.produce("t", 0, &[(vec![1], vec![1])], LIMIT).await.map(drop),
                client.fetch("t", 0, 0, Duration::ZERO, LIMIT).await.map(drop),
                client.delete_topic("t", LIMIT).await,
            ];
            let (mut seen, address) = (seen.lock().expect("the results"), client.address());
            for (action, result) in ACTIONS.into_iter().zip(results) {
                // With ZooKeeper only the controller looks at a deletion.
                let denials = [ResponseError::TopicAuthorizationFailed, ResponseError::NotController];
                match result {
                    Err(error) if !error.answered() || error.is(ResponseError::IllegalSaslState) => {}
                    // A controller that starts fails each request until it has loaded the ACLs, and during an
                    // election none decides. A deletion that had happened would show as lost records.
                    Err(error) if action == "delete" && UNDECIDED.iter().any(|code| error.is(*code)) => {}
                    Err(error) if !*is_anonymous && denials.iter().any(|code| error.is(*code)) => {
                        seen.denied.insert((address.to_owned(), action));
                    }
                    other => seen.admitted.push(format!("{action} at {address}, anonymous {is_anonymous}: {other:?}")),
                }
            }
        }
        let_pass(Duration::from_secs(3));
    }
}
