//! Two brokers that accept only OAUTHBEARER, with an authorizer. kafka-node uses a listener of its own; the brokers'
//! login is a credential.

use std::fs;

use nix::sys::signal::Signal::SIGKILL;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::cluster::{JAVA_11, START, STOP, assert_nothing_left, ready, stop_all_cleanly};

const PROPERTIES: &str = r#"[kafka.properties]
listeners = "SASL_PLAINTEXT://{address}:9092"
security.inter.broker.protocol = "SASL_PLAINTEXT"
sasl.mechanism.inter.broker.protocol = "OAUTHBEARER"
sasl.enabled.mechanisms = "OAUTHBEARER"
listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config = { credential = "login" }
broker.rack = { credential = "rack" }
authorizer.class.name = "kafka.security.authorizer.AclAuthorizer"
super.users = "User:broker"
controlled.shutdown.enable = false
[reboot]
settle = "0s"
"#;
const LOGIN: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=\"broker\";\n";
/// Kafka logs its rack, and the key does not look like that of a secret.
const RACK: &str = "geheim";

fn password(bed: &Bed, n: usize) -> String {
    let text = fs::read_to_string(bed.node_dir(n).join("run/server.properties")).expect("rendered properties");
    text.split("password=\"").nth(1).and_then(|rest| rest.split('"').next()).expect("a password").to_owned()
}

/// Creates a topic with one partition as Kafka's tools do through ZooKeeper, which also allows a broker that does not
/// exist.
#[tokio::main(flavor = "current_thread")]
async fn create_topic(name: &str, replicas: &str) {
    let client = Client::connector().with_server_version(3, 4, 14).connect("127.0.75.1:2181").await.expect("a session");
    let text = format!("{{\"version\":1,\"partitions\":{{\"0\":[{replicas}]}}}}");
    let mode = CreateMode::Persistent.with_acls(Acls::anyone_all());
    client.create(&format!("/brokers/topics/{name}"), text.as_bytes(), &mode).await.expect("a topic");
}

mod variants {
    use super::*;

    #[test]
    fn brokers_with_oauthbearer_are_supervised_through_a_loopback_listener() {
        budget::take(4, 80);
        let mut bed = Bed::new("127.0.75", 2, JAVA_11, PROPERTIES);
        bed.start(1);
        assert_eq!(bed.ended(1, STOP).code(), Some(78), "a credential is missing");
        for n in [1, 2] {
            fs::write(bed.node_dir(n).join("login"), LOGIN).expect("a credential");
            fs::write(bed.node_dir(n).join("rack"), RACK).expect("a credential");
            bed.start(n);
        }
        let [one, two] = [1, 2].map(|n| bed.until(n, "ready", START, ready));
        let passwords = [1, 2].map(|n| password(&bed, n));
        create_topic("orders", "2,1");
        let mut printed = bed.until_printed(1, "verify", "checks passed");

        // The next supervisor uses the login of the running broker. The next broker gets another login.
        signal(one["node"]["supervisor_pid"].as_u64().expect("a pid") as u32, SIGKILL);
        bed.ended(1, STOP);
        bed.start(1);
        assert_eq!(pid_of(&bed.until(1, "ready again", START, ready), "kafka"), pid_of(&one, "kafka"));
        signal(pid_of(&two, "kafka").expect("a pid") as u32, SIGKILL);
        printed += &bed.until_printed(2, "can-reboot", "view-unread");
        bed.until(2, "the next broker", START, |status| {
            ready(status) && pid_of(status, "kafka") != pid_of(&two, "kafka")
        });
        assert!(password(&bed, 1) == passwords[0] && password(&bed, 2) != passwords[1]);
        printed += &bed.until_printed(1, "can-reboot", "yes: ");

        // A rolling restart stops before a broker that would not start again.
        let config = fs::read_to_string(bed.config()).expect("the configuration");
        let broken =
            config.replace(":9092\"", ":9092,SSL://{address}:9094\"\nssl.keystore.location = \"/missing.p12\"");
        fs::write(bed.config(), broken).expect("the configuration");
        printed +=
            &bed.until_printed(1, "roll restart", "the listener SSL would not work after a restart: /missing.p12");
        fs::write(bed.config(), config).expect("the configuration");

        create_topic("incomplete", "2,9");
        printed += &bed.until_printed(1, "can-reboot", "under-replicated on other nodes: incomplete");

        printed += &bed.until_printed(1, "plan", "connects to the listener KAFKANODE");
        printed += &bed.until_printed(1, "plan --diff", "no differences");
        fs::write(bed.node_dir(1).join("rack"), format!("{RACK}2")).expect("a credential");
        printed += &bed.until_printed(1, "plan --diff", "broker.rack: … -> …");
        printed += &bed.until_printed(1, "status --cluster --json", "kafkanode2");
        printed += &format!("{}{}{:?}", bed.status(1), bed.log_text(1), bed.processes());
        for secret in [&passwords[0], RACK] {
            assert_eq!(printed.lines().find(|line| line.contains(secret)), None);
        }
        stop_all_cleanly(&mut bed, &[1, 2]);
        assert_nothing_left(&bed);
    }
}
