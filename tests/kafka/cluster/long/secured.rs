//! Controllers that were secured by hand: one that requires client certificates, and a combined node beside a broker.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::budget;
use crate::cluster::bed::{Bed, QUICK};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, JAVA_17, START, assert_nothing_left, ready, stop_all_cleanly};

#[track_caller]
fn run(dir: &Path, program: &str, arguments: &str) {
    let output = Command::new(program).args(arguments.split(' ')).current_dir(dir).stdin(Stdio::null()).output();
    let output = output.expect("a program");
    assert!(output.status.success(), "{program} {arguments}: {}", String::from_utf8_lossy(&output.stderr));
}

/// One certificate for all nodes, which signs itself.
fn make_stores(dir: &Path) {
    let names = "subjectAltName=IP:127.0.73.1,IP:127.0.83.1,IP:127.0.83.2";
    run(
        dir,
        "openssl",
        &format!("req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=broker -days 30 -addext {names}"),
    );
    run(dir, "openssl", "pkcs12 -export -in cert -inkey key -name own -out own.p12 -passout pass:changeit");
    let keytool = format!("{}/bin/keytool", std::env::var(JAVA_11).expect("Java 11: run `cargo xtask test`"));
    run(dir, &keytool, "-importcert -noprompt -file cert -keystore trust.p12 -storetype PKCS12 -storepass changeit");
}

fn properties(dir: &Path) -> String {
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"broker\" password=\"brokerpw\" \
                 user_broker=\"brokerpw\";";
    let dir = dir.display();
    format!(
        "[kafka.properties]\nlisteners = \"SASL_SSL://{{address}}:9092\"\nsecurity.inter.broker.protocol = \"SASL_SSL\"\n\
         sasl.mechanism.inter.broker.protocol = \"PLAIN\"\nsasl.enabled.mechanisms = \"PLAIN\"\n\
         listener.name.sasl_ssl.plain.sasl.jaas.config = '{login}'\n\
         ssl.keystore.location = \"{dir}/own.p12\"\nssl.keystore.password = \"changeit\"\nssl.keystore.type = \"PKCS12\"\n\
         ssl.truststore.location = \"{dir}/trust.p12\"\nssl.truststore.password = \"changeit\"\nssl.truststore.type = \"PKCS12\"\n\
         authorizer.class.name = \"kafka.security.authorizer.AclAuthorizer\"\nsuper.users = \"User:broker\"\n\
         [reboot]\nsettle = \"0s\"\n"
    )
}

#[test]
fn a_controller_with_mutual_tls_accepts_the_broker_and_kafka_node() {
    let stores = tempfile::tempdir().expect("a directory");
    make_stores(stores.path());
    let mut bed = Bed::new("127.0.73", 1, JAVA_17, "");
    let kafka = std::env::var("KAFKA_NODE_TEST_KAFKA_3_HOME").expect("run `cargo xtask test`, which sets it");
    let (data, drop_ins) = (bed.node_dir(1).join("controller"), bed.config().with_file_name("conf.d"));
    let text = format!(
        "[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"\n\
         [controller]\nlistener = \"CONTROLLER:SSL\"\ndata_dir = {data:?}\nheap = \"128m\"\n{QUICK}\n\
         [kafka]\nhome = \"{kafka}\"\n\
         [kafka.properties]\nlisteners = \"SSL://{{address}}:9092\"\nsecurity.inter.broker.protocol = \"SSL\"\n\
         ssl.client.auth = \"required\"\nssl.keystore.location = \"{0}/own.p12\"\nssl.keystore.password = \"changeit\"\n\
         ssl.truststore.location = \"{0}/trust.p12\"\nssl.truststore.password = \"changeit\"\n\
         authorizer.class.name = \"org.apache.kafka.metadata.authorizer.StandardAuthorizer\"\nsuper.users = \"User:CN=broker\"\n",
        stores.path().display()
    );
    [&data, &drop_ins].iter().for_each(|dir| fs::create_dir(dir).expect("a directory"));
    fs::write(drop_ins.join("kraft.toml"), text).expect("the drop-in");
    bed.start(1);
    bed.until(1, "ready", START, ready);
    let (verified, said) = say(&bed, 1, &["verify"]);
    assert!(verified, "{said}");
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}

mod variants {
    use super::*;

    #[test]
    fn a_combined_node_and_a_broker_log_in_to_the_controller_of_a_static_quorum() {
        budget::take(4, 50);
        let stores = tempfile::tempdir().expect("a directory");
        make_stores(stores.path());
        let broker = properties(stores.path())
            .replace("kafka.security.authorizer.Acl", "org.apache.kafka.metadata.authorizer.Standard");
        let login =
            broker.lines().find(|line| line.contains("jaas")).expect("a login").replace("sasl_ssl", "controller");
        let mut bed = Bed::new("127.0.83", 2, JAVA_17, &broker);
        let text = format!(
            "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\nkafka.home = '{}'\nkafka.heap = '384m'\nkafka.properties.{login}\n\
             controller = {{ combined = true, listener = 'CONTROLLER:SASL_SSL' }}\n\
             node = [{{ name = 'kafkanode1', address = '127.0.83.1', id = 1 }},\
                     {{ name = 'kafkanode2', address = '127.0.83.2', id = 2, roles = ['kafka'] }}]",
            crate::server_jvm::provided("KAFKA_NODE_TEST_KAFKA_4_HOME")
        );
        fs::create_dir(bed.config().with_file_name("conf.d")).expect("a directory");
        fs::write(bed.config().with_file_name("conf.d/kraft.toml"), text).expect("the drop-in");
        [2, 1].iter().for_each(|n| bed.start(*n));
        [1, 2].iter().for_each(|n| drop(bed.until(*n, "ready", START, ready)));
        for n in [1, 2] {
            let (verified, said) = say(&bed, n, &["verify"]);
            assert!(verified, "{said}");
        }
        let (_, said) = say(&bed, 1, &["check"]);
        assert!(!said.contains("refused:") && !said.contains("login-invalid"), "{said}");
        [1, 2].into_iter().for_each(|n| stop_all_cleanly(&mut bed, &[n]));
        assert_nothing_left(&bed);
    }
}
