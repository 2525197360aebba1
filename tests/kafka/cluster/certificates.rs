//! Java and librdkafka judge what `kafka-node cert` makes, in handshakes with a broker on Java 8.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use super::bed::Bed;
use super::claims::say;
use super::{JAVA_11, JAVA_17, START, ready, stop_all_cleanly};
use crate::server_jvm::provided;

const JAVA_8: &str = "KAFKA_NODE_TEST_JAVA_8";
const BROKER: &str = "127.0.211.1:9094";

#[track_caller]
fn output(command: &mut Command) -> String {
    let output = command.output().expect("a program that `cargo xtask test` installs");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// The settings that `cert client` has written for librdkafka.
struct Librdkafka(BTreeMap<String, String>);

impl Librdkafka {
    fn of(bed: &Bed, user: &str) -> Librdkafka {
        let text = fs::read(bed.config().with_file_name(format!("certs/_clients/{user}.json"))).expect("the file");
        Librdkafka(serde_json::from_slice(&text).expect("a map of texts"))
    }

    /// What kcat prints with only these settings; or its errors, if it fails.
    fn run(&self, words: &str, input: &str) -> Result<String, String> {
        let mut kcat = Command::new("timeout");
        kcat.args([&START.as_secs().to_string(), "kcat"]).args(self.0.iter().map(|(key, it)| format!("-X{key}={it}")));
        kcat.args(words.split(' ')).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = kcat.spawn().expect("a program that `cargo xtask test` installs");
        child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("written");
        let said = child.wait_with_output().expect("kcat");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if said.status.success() { Ok(text(&said.stdout)) } else { Err(text(&said.stderr)) }
    }
}

/// Kafka 2.6 has no request for users, so the operator pastes one command.
fn an_application_writes_and_reads_only_its_topic(bed: &Bed) {
    let words = ["cert", "client", "app", "--topic", "orders", "--group", "app"];
    let (is_done, said) = say(bed, 1, &words);
    assert!(is_done && said.contains("this release has no request") && !said.contains("kafka-acls"), "{said}");
    let line = said.lines().find(|line| line.contains("kafka-configs.sh")).expect("a command");
    let [login, _script, options @ ..] = &Vec::from_iter(line.split_whitespace())[..] else { panic!("{line}") };
    let mut tool = Command::new(format!("{}/bin/java", provided(JAVA_8)));
    tool.args(["-XX:TieredStopAtLevel=1", login.trim_start_matches("KAFKA_OPTS="), "-cp"]);
    tool.arg(provided("KAFKA_NODE_TEST_KAFKA_HOME") + "/libs/*").arg("kafka.admin.ConfigCommand");
    let pasted = output(tool.args(options));
    let (is_done, said) = say(bed, 1, &words);
    assert!(is_done && said.contains("keeps its password"), "{pasted}{said}");

    let app = Librdkafka::of(bed, "app");
    assert_eq!(app.run("-P -t orders -Xenable.idempotence=true", "first\n"), Ok(String::new()));
    assert_eq!(app.run("-G app -Xauto.offset.reset=earliest -c 1 -q orders", "").as_deref(), Ok("first\n"));
    let denied = app.run("-P -t payments", "first\n");
    assert!(denied.as_ref().is_err_and(|said| said.contains("Topic authorization failed")), "{denied:?}");
}

#[test]
fn java_and_librdkafka_accept_created_and_imported_certificates() {
    let mut bed = Bed::new("127.0.211", 1, JAVA_8, "").with_own_archives();
    let (root, certs) = (bed.config().with_file_name(""), bed.config().with_file_name("certs"));
    // The certificate does not name the address on which the second listener is open.
    let more = format!(
        "[security]\nenabled = true\nbundle = {:?}\n[kafka.properties]\n'offsets.topic.num.partitions' = 1\n'group.initial.rebalance.delay.ms' = 0\n\
         listeners = 'SASL_SSL://{BROKER},SSL://127.0.211.2:9096'\n\
         'advertised.listeners' = 'SASL_SSL://{BROKER},SSL://127.0.211.1:9096'\n",
        certs.join("{node}")
    );
    fs::write(bed.config(), fs::read_to_string(bed.config()).expect("the configuration") + &more).expect("written");
    let (is_done, said) = say(&bed, 1, &["cert", "create"]);
    assert!(is_done, "{said}");
    let admin = fs::read_to_string(certs.join("admin.properties")).expect("the administrator's file");
    let kcat = |broker: &str| {
        let mut kcat = Command::new("kcat");
        kcat.args(["-L", "-b", broker, "-m", if broker == BROKER { "60" } else { "10" }]).current_dir(&certs);
        kcat.args(["-Xssl.ca.location=ca.pem", "-Xssl.endpoint.identification.algorithm=https"]);
        kcat.args(["-Xsecurity.protocol=SASL_SSL", "-Xsasl.mechanism=PLAIN", "-Xsasl.username=admin"]);
        output(kcat.arg(format!("-Xsasl.password={}", admin.split('"').nth(3).expect("a password"))))
    };
    let assert_accepted = |clients: &[(&str, &str)]| {
        for (java, kafka) in clients {
            let mut tool = Command::new(format!("{}/bin/java", provided(java)));
            let libs = format!("{}/libs/*", provided(&format!("KAFKA_NODE_TEST_{kafka}_HOME")));
            tool.args(["-XX:TieredStopAtLevel=1", "-cp", &libs]);
            match *kafka {
                "KAFKA_4" => tool.args(["tests/kafka/cluster/certificates/Brokers.java", BROKER]),
                _ => tool.args(["kafka.admin.ConfigCommand", "--describe", "--all", "--broker=1"]).args([
                    "--bootstrap-server",
                    BROKER,
                    "--command-config",
                ]),
            };
            let said = output(tool.arg(certs.join("admin.properties")));
            assert!(said.contains("broker.id=1"), "{java}: {said}");
        }
        let said = kcat(BROKER);
        assert!(said.contains(&format!("broker 1 at {BROKER}")), "{said}");
    };
    bed.start(1);
    bed.until(1, "ready", START, ready);
    assert_accepted(&[(JAVA_8, "KAFKA"), (JAVA_11, "KAFKA_3"), (JAVA_17, "KAFKA_4")]);
    let said = kcat("127.0.211.2:9096");
    assert!(said.contains("certificate verify failed"), "{said}");
    an_application_writes_and_reads_only_its_topic(&bed);
    stop_all_cleanly(&mut bed, &[1]);

    let script = include_str!("../../stores/foreign.sh");
    let made = output(Command::new("sh").args(["-c", script, "sh", "IP:127.0.211.1"]).current_dir(&root));
    for kind in ["rsa", "ec"] {
        for line in ["trust root.pem", &format!("import kafkanode1 --cert {kind}.pem --key {kind}.key --ca root.pem")] {
            let said = output(bed.command(1).arg("cert").args(line.split(' ')).current_dir(&root));
            assert!(said.starts_with("replaced "), "{made}{said}");
        }
        bed.start(1);
        bed.until(1, "ready", START, ready);
        assert_accepted(&[(JAVA_8, "KAFKA")]);
        stop_all_cleanly(&mut bed, &[1]);
    }
}
