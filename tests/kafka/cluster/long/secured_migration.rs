//! Three nodes that were secured by hand migrate until their brokers use the controllers, and return to ZooKeeper. They
//! have SCRAM between brokers, client certificates for the controllers, and TLS and a login for ZooKeeper.

use std::fmt::Debug;
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::{Duration, Instant};

use kafka_node::client::connection::connector::Connector;
use kafka_node::client::kafka::broker::{BrokerClient, KafkaError};
use kafka_node::upgrade::kraft::inventory;
use kafka_protocol::ResponseError::{NotController, TopicAuthorizationFailed};
use zookeeper_client::{Acls, Client, CreateMode, Error, SaslOptions};

use crate::budget;
use crate::cluster::bed::{Bed, QUICK};
use crate::cluster::{JAVA_17, START, assert_nothing_left, ready, stop_all_cleanly};
use crate::pause::pause_between_commands;
use crate::server_jvm::provided;

const NET: &str = "127.0.86";
const LIMIT: Duration = Duration::from_secs(10);
const UPGRADE_LIMIT: Duration = Duration::from_secs(600);
/// Every secret begins with this.
const SECRET: &str = "QZ-";
/// What Kafka stores for the password `QZ-scram`.
const KEYS: &str = r#"{"version":1,"config":{"SCRAM-SHA-256":"salt=c2FsdGVk,stored_key=m89t8Bw3YqQMZiv/+ZYAc1b0rsHMfeqnPqZVSJTfhpM=,server_key=7eY/P4b0dlikUNVxAdXjrsHOUHOJ+vwT+mNG9IFNgxA=,iterations=4096"}}"#;
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required password=\"QZ-scram\"";
/// One certificate for all nodes. Connections between loopback addresses come from 127.0.0.1.
const STORES: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout key -out trust.pem \
    -subj /CN=node -days 30 -addext subjectAltName=IP:127.0.86.1,IP:127.0.86.2,IP:127.0.86.3,IP:127.0.0.1 && \
    echo QZ-store > password && openssl pkcs12 -export -in trust.pem -inkey key -out own.p12 -passout file:password";

fn bed() -> Bed {
    let bed = Bed::new(NET, 3, JAVA_17, "[reboot]\nsettle = \"0s\"\n");
    let root = bed.config().parent().expect("a directory").to_owned();
    let (dir, write) = (root.display(), |name: &str, text: String| fs::write(root.join(name), text).expect("a file"));
    for (name, major) in [("kafka", 3), ("kafka-3.9.1", 3), ("kafka-4.4.0", 4)] {
        symlink(provided(&format!("KAFKA_NODE_TEST_KAFKA_{major}_HOME")), root.join(name)).expect("a release");
    }
    for name in ["conf.d", "kafkanode1/controller", "kafkanode2/controller", "kafkanode3/controller"] {
        fs::create_dir(root.join(name)).expect("a directory");
    }
    let made = Command::new("sh").args(["-c", STORES]).current_dir(&root).output().expect("openssl");
    assert!(made.status.success(), "{made:?}");
    let digest = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    write(
        "jaas",
        format!(
            "Server {{ {digest} user_kafka=\"QZ-digest\"; }};\nClient {{ {digest} username=\"kafka\" password=\"QZ-digest\"; }};\n\
         KafkaServer {{ {SCRAM} username=\"broker\"; }};\n"
        ),
    );
    for user in ["broker", "allowed", "denied", "late"] {
        write(
            user,
            format!(
                "bootstrap.servers={NET}.1:9092\nsecurity.protocol=SASL_SSL\nssl.truststore.type=PEM\n\
             ssl.truststore.location={dir}/trust.pem\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={SCRAM} username=\"{user}\";\n"
            ),
        );
    }
    let options = QUICK.replace(']', &format!(", '-Djava.security.auth.login.config={dir}/jaas']"));
    let text = format!(
        "[zookeeper]\n{options}
        [zookeeper.properties]
        authProvider.1 = 'org.apache.zookeeper.server.auth.SASLAuthenticationProvider'
        serverCnxnFactory = 'org.apache.zookeeper.server.NettyServerCnxnFactory'
        secureClientPort = 2182
        secureClientPortAddress = '{{address}}'
        ssl.keyStore.location = '{dir}/own.p12'
        ssl.keyStore.password = {{ file = '{dir}/password' }}
        ssl.trustStore.location = '{dir}/trust.pem'
        [controller]\n{QUICK}
        listener = 'VOTE:SSL'
        data_dir = '{dir}/{{node}}/controller'
        heap = '128m'
        [kafka]\n{options}
        home = '{dir}/kafka'
        [kafka.properties]
        listeners = 'SASL_SSL://{{address}}:9092'
        security.inter.broker.protocol = 'SASL_SSL'
        sasl.mechanism.inter.broker.protocol = 'SCRAM-SHA-256'
        sasl.enabled.mechanisms = 'SCRAM-SHA-256'
        listener.name.vote.ssl.client.auth = 'required'
        ssl.keystore.location = '{dir}/own.p12'
        ssl.keystore.password = {{ file = '{dir}/password' }}
        ssl.truststore.location = '{dir}/trust.pem'
        ssl.truststore.type = 'PEM'
        authorizer.class.name = 'kafka.security.authorizer.AclAuthorizer'
        super.users = 'User:broker;User:CN=node'
        delegation.token.secret.key = 'QZ-tokens'
        password.encoder.secret = 'QZ-encoder'
        log.cleaner.dedupe.buffer.size = 4000000
        zookeeper.set.acl = true
        zookeeper.clientCnxnSocket = 'org.apache.zookeeper.ClientCnxnSocketNetty'
        zookeeper.ssl.client.enable = true
        zookeeper.ssl.keystore.location = '{dir}/own.p12'
        zookeeper.ssl.keystore.password = {{ file = '{dir}/password' }}
        zookeeper.ssl.truststore.location = '{dir}/trust.pem'"
    );
    write("conf.d/secured.toml", text);
    bed
}

async fn eventually<T, E: Debug>(what: &str, mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let begin = Instant::now();
    loop {
        match attempt().await {
            Ok(result) => return result,
            Err(error) => assert!(begin.elapsed() < START, "{what}: {error:?}"),
        }
        pause_between_commands();
    }
}

async fn zookeeper(as_kafka: bool) -> Result<Client, Error> {
    let connector = Client::connector().with_fail_eagerly();
    let connector =
        if as_kafka { connector.with_sasl(SaslOptions::digest_md5("kafka", "QZ-digest")) } else { connector };
    connector.connect(&format!("{NET}.1:2181")).await
}

fn administer(bed: &Bed, when: &str) {
    let output = Command::new(format!("{}/bin/java", provided(JAVA_17)))
        .args(["-XX:TieredStopAtLevel=1", "-cp", &format!("{}/libs/*", provided("KAFKA_NODE_TEST_KAFKA_3_HOME"))])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/Grants.java"))
        .args([bed.config().with_file_name("broker"), when.into()])
        .output();
    assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
}

fn clients(bed: &Bed, user: &str) -> [BrokerClient; 3] {
    let mut config = bed.load(1).expect("the configuration");
    config.kafka.client.properties_file = Some(bed.config().with_file_name(user));
    [1, 2, 3].map(|n| Connector::of(&config).client(format!("{NET}.{n}:9092")))
}

async fn write(broker: &mut BrokerClient, partition: i32) -> Result<i64, KafkaError> {
    broker.produce("orders", partition, &[(b"k".to_vec(), b"v".to_vec())], LIMIT).await
}

/// Panics if the user can write, read or delete; fails if the broker gives no verdict. With ZooKeeper only the broker
/// that is the controller judges a deletion.
async fn is_refused(denied: &mut BrokerClient) -> Result<(), KafkaError> {
    let errors = [
        write(denied, 0).await.expect_err("a denied user has written"),
        denied.fetch("orders", 0, 0, Duration::ZERO, LIMIT).await.expect_err("a denied user has read"),
        denied.delete_topic("orders", LIMIT).await.expect_err("a denied user has deleted the topic"),
    ];
    errors.into_iter().find(|error| !error.is(TopicAuthorizationFailed) && !error.is(NotController)).map_or(Ok(()), Err)
}

/// Each broker leads one partition.
async fn assert_rights(bed: &Bed, user: &str) {
    for (mut allowed, mut denied) in clients(bed, user).into_iter().zip(clients(bed, "denied")) {
        eventually(user, async || {
            write(&mut allowed, 0).await.or(write(&mut allowed, 1).await).or(write(&mut allowed, 2).await)
        })
        .await;
        eventually("denied", async || is_refused(&mut denied).await).await;
    }
}

/// Runs the command while the denied user keeps trying.
async fn upgrade(bed: &Bed, options: &[&str]) {
    let (path, begin, mut denied) = (bed.config().with_file_name("said"), Instant::now(), clients(bed, "denied"));
    let (file, said) = (fs::File::create(&path).expect("a file"), || fs::read_to_string(&path).expect("the output"));
    let mut command = bed.command(1);
    command.args(["upgrade", "--yes", "--soak", "0"]).args(options).stdout(file.try_clone().expect("the file"));
    let mut child = command.stderr(file).spawn().expect("kafka-node");
    let mut turn = 0;
    while child.try_wait().expect("a child").is_none() && begin.elapsed() < UPGRADE_LIMIT {
        turn += 1;
        let _ = is_refused(&mut denied[turn % 3]).await; // the broker may be restarting
        pause_between_commands();
    }
    let _ = child.kill();
    println!("upgrade {options:?} ({:.0?}): {}", begin.elapsed(), said());
    assert!(child.wait().expect("a child").success() && !said().contains(SECRET), "{}", bed.story(1));
}

mod variants {
    use super::*;

    #[tokio::test]
    async fn a_secured_cluster_migrates_and_returns_without_becoming_more_open() {
        budget::take(8, 500);
        let mut bed = bed();
        [1, 2, 3].iter().for_each(|n| bed.start(*n));
        let hidden = CreateMode::Persistent.with_acls(Acls::creator_all());
        let kafka = eventually("the brokers' user", async || {
            let kafka = zookeeper(true).await?;
            kafka.create("/config/users/broker", KEYS.as_bytes(), &hidden).await.map(|_| kafka.clone())
        })
        .await;
        let (change, numbered) = (br#"{"version":2,"entity_path":"users/broker"}"#, CreateMode::PersistentSequential);
        kafka
            .create("/config/changes/config_change_", change, &numbered.with_acls(Acls::creator_all()))
            .await
            .expect("sent");
        // As zookeeper-security-migration.sh of 3.9.1 leaves it (KAFKA-19480).
        kafka.create("/migration", b"", &hidden).await.expect("a znode");
        drop(kafka);
        [1, 2, 3].iter().for_each(|n| drop(bed.until(*n, "ready", START, ready)));
        administer(&bed, "before");
        assert_rights(&bed, "allowed").await;

        upgrade(&bed, &["--to", "4.4.0"]).await;
        assert_rights(&bed, "allowed").await;
        let config = bed.load(2).expect("the configuration");
        assert!(config.uses_controllers());
        eventually("the same metadata", async || inventory::compare(&config, LIMIT).await).await;
        administer(&bed, "during");
        eventually("the keys of a new user are hidden", async || {
            let read = async { zookeeper(false).await?.get_data("/config/users/late").await }.await;
            if matches!(read, Err(Error::NoAuth)) { Ok(()) } else { Err(read) }
        })
        .await;
        let written = zookeeper(false).await.expect("a session").set_data("/controller", b"", Some(i32::MAX)).await;
        assert_eq!(written.err(), Some(Error::NoAuth));
        // Kafka does not write the deletion of the quota to ZooKeeper.
        eventually("a difference", async || match inventory::compare(&config, LIMIT).await {
            Err(difference) if difference.contains("producer_byte_rate of client-id app") => Ok(()),
            other => Err(other),
        })
        .await;
        assert!(bed.processes().iter().all(|(_, line)| !line.contains(SECRET)));

        upgrade(&bed, &["--back"]).await;
        assert_eq!(bed.load(2).expect("the configuration").phase(), None);
        assert_rights(&bed, "late").await;
        let znodes = inventory::copy(&config, LIMIT).await.expect("all znodes");
        assert!(znodes.contains("/config/users/late") && !znodes.contains("producer_byte_rate"), "{znodes}");
        // The last broker has no quorum.
        stop_all_cleanly(&mut bed, &[1, 2]);
        stop_all_cleanly(&mut bed, &[3]);
        assert_nothing_left(&bed);
        // The ids that Kafka makes can contain any three characters.
        let texts = [bed.log_text(1), bed.log_text(2), bed.log_text(3), znodes].concat();
        for secret in ["scram", "store", "digest", "tokens", "encoder"] {
            assert!(!texts.contains(&format!("{SECRET}{secret}")), "{secret}");
        }
    }
}
