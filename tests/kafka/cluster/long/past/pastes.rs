//! Runs the commands of Kafka's tools that our messages and guides tell an operator to paste.
//!
//! The releases from Maven have no scripts, so each script is a shell function here, with the class of Kafka 3.9.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cluster::bed::Bed;
use crate::cluster::long::securing::clients::{certs, java, servers};
use crate::cluster::{JAVA_17, START, archives};
use crate::server_jvm::provided;

const TOOLS: [(&str, &str); 5] = [
    ("kafka-configs", "kafka.admin.ConfigCommand"),
    ("kafka-acls", "kafka.admin.AclCommand"),
    ("kafka-topics", "org.apache.kafka.tools.TopicCommand"),
    ("kafka-reassign-partitions", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"),
    ("zookeeper-shell", "org.apache.zookeeper.ZooKeeperMainWithTlsSupportForKafka -server"),
];
/// A line of a guide with one of these only reads, or is an ordinary client.
const HARMLESS: [&str; 5] = [" --describe", " --list", "-console-producer.sh", "-console-consumer.sh", "-perf-test.sh"];

/// The commands in the output of kafka-node. Each begins a line or follows a colon, and ends with its line.
pub fn in_output(said: &str) -> Vec<String> {
    let is_command = |text: &&str| {
        let mut words = text.split(' ').skip_while(|word| word.starts_with("KAFKA_OPTS="));
        words.next().and_then(class_of).is_some() && words.next().is_some_and(|it| it.starts_with("--"))
    };
    let ends = said.lines().map(|line| line.rsplit(": ").next().unwrap_or_default().trim());
    ends.filter(is_command).map(str::to_owned).collect()
}

/// The command within a sentence that follows these `words`, and ends with the key that it deletes.
pub fn deletion_after(words: &str, said: &str) -> Option<String> {
    let unwrapped = Vec::from_iter(said.split_whitespace()).join(" ");
    let (command, rest) = unwrapped.split_once(words)?.1.split_once(" --delete-config ")?;
    Some(format!("{command} --delete-config {}", rest.split(' ').next()?))
}

/// The commands that write in the shell blocks of the guides, for this cluster in place of kafkanode1.
pub fn in_guides(bed: &Bed) -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = ["docs/guides", "docs/zookeeper"].map(|it| fs::read_dir(root.join(it)).expect("a folder"));
    let mut pages = Vec::from_iter(folders.into_iter().flatten().map(|entry| entry.expect("a page").path()));
    // The commands of leave.md are for a cluster in which kafka-node no longer runs.
    pages.retain(|path| path.extension().is_some_and(|it| it == "md") && !path.ends_with("leave.md"));
    pages.sort();
    let mut commands = Vec::new();
    for page in pages.iter().map(|path| fs::read_to_string(path).expect("a page").replace("\\\n", "")) {
        for block in page.split("```").filter_map(|block| block.strip_prefix("sh\n")) {
            let mut lines = block.lines().map(str::trim);
            while let Some(line) = lines.next() {
                let is_tool = |word: &str| word.ends_with(".sh") && word.contains(['/']);
                if line.split(' ').any(is_tool) && !HARMLESS.iter().any(|it| line.contains(it)) {
                    let mut command = line.to_owned();
                    if line.ends_with("<<END") {
                        command.extend(lines.by_ref().take_while(|it| *it != "END").flat_map(|it| ["\n", it]));
                        command.push_str("\nEND");
                    }
                    commands.push(command);
                }
            }
        }
    }
    let address = bed.load(1).expect("valid").this_node().address.to_string();
    let for_this_cluster = |command: String| {
        // The guides are written for a secured cluster. Only that has ACLs.
        let login = " --command-config /etc/kafka-node/certs/admin.properties";
        let command = match command.contains("--allow-principal") {
            true => command,
            false => command.replace(login, "").replace("--bootstrap-server kafkanode1:9094", &connection(bed)),
        };
        command
            .replace("--bootstrap-server kafkanode1:9092", &connection(bed))
            .replace("/etc/kafka-node/certs", &certs(bed).display().to_string())
            .replace("kafkanode1:", &format!("{address}:"))
    };
    commands.into_iter().map(for_this_cluster).collect()
}

/// The options that an operator adds to a command that names no broker.
pub fn connection(bed: &Bed) -> String {
    match bed.load(1).expect("valid").security.enabled {
        true => format!("--bootstrap-server {} --command-config admin.properties", servers(bed, 9094)[0]),
        false => format!("--bootstrap-server {}", servers(bed, 9092)[0]),
    }
}

/// Gives the command to a shell in the directory of the certificates. It must succeed.
#[track_caller]
pub fn run(bed: &Bed, command: &str) -> String {
    let mut words = command.split(' ').skip_while(|word| word.starts_with("KAFKA_OPTS="));
    let script = words.next().unwrap_or_default();
    let class = class_of(script).unwrap_or_else(|| panic!("add the class of this tool to TOOLS: {command}"));
    assert!(!words.any(|it| it.starts_with("kafkanode")), "this is not a host of the test: {command}");

    let jars = ["3_HOME", "TOOLS"].map(|it| provided(&format!("KAFKA_NODE_TEST_KAFKA_{it}")) + "/libs/*").join(":");
    let archive = archives::option_if_made(JAVA_17, "KAFKA_NODE_TEST_KAFKA_3_HOME").unwrap_or_default();
    let function = format!(
        "tool() {{ timeout {} '{}' -XX:TieredStopAtLevel=1 -XX:+UseSerialGC {archive} -cp '{jars}' $KAFKA_OPTS {class} \"$@\"; }}",
        START.as_secs(),
        java().get_program().display(),
    );
    fs::create_dir_all(certs(bed)).expect("a directory");
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("{function}\n{}", command.replacen(script, "tool", 1))).env_remove("KAFKA_OPTS");
    let output = shell.current_dir(certs(bed)).stdin(Stdio::null()).output().expect("a shell");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("pasted {command}: {}", Vec::from_iter(said.lines().filter(|it| !it.starts_with("log4j:"))).join("\n"));
    assert!(output.status.success(), "{command}: {said}");
    said
}

fn class_of(script: &str) -> Option<&'static str> {
    let name = script.rsplit('/').next()?.trim_end_matches(".sh");
    TOOLS.iter().find(|(tool, _)| *tool == name).map(|(_, class)| *class)
}
