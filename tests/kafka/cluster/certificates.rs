//! Java and librdkafka judge what `kafka-node cert` makes, in handshakes with a broker on Java 8.

use std::fs;
use std::process::Command;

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

#[test]
fn java_and_librdkafka_accept_created_and_imported_certificates() {
    let mut bed = Bed::new("127.0.211", 1, JAVA_8, "").with_own_archives();
    let (root, certs) = (bed.config().with_file_name(""), bed.config().with_file_name("certs"));
    // The certificate does not name the address on which the second listener is open.
    let more = format!(
        "[security]\nenabled = true\nbundle = {:?}\n[kafka.properties]\n\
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
