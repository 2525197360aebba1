//! Secrets are never printed, and the log knows which values to mask.

use kafka_node::config::{HIDDEN, Property, masked, masked_command};
use proptest::prelude::*;

use super::cases::read_text;

const NODE: &str = "[[node]]\nname = \"kafkanode1\"\nid = 1\n";

#[test]
fn a_secret_does_not_show_in_debug_output() {
    let text = format!(
        "{NODE}[kafka]\njvm_options = [\"-Djavax.net.ssl.keyStorePassword=geheim\"]\n[kafka.properties]\n\"ssl.key.password\" = \"geheim\"\n"
    );
    let config = read_text(&text).expect("accepted");
    assert_eq!(config.this_node().properties[0].value, "geheim");
    assert!(!format!("{config:?}").contains("geheim"), "{config:?}");
}

#[test]
fn what_is_printed_of_a_pair_holds_no_secret() {
    for pair in [
        "ssl.keystore.password=geheim",
        "listener.name.sasl.plain.sasl.jaas.config=org.X required password\\=\"geheim\";",
        "some.config=a password=geheim",
        "ssl.keystore.key=geheim",
        "delegation.token.master.key=geheim",
        "-Djavax.net.ssl.keyStorePassword=geheim",
        "-Dkafka.opts=-Djavax.net.ssl.trustStorePassword=geheim",
        "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:geheim",
        "-javaagent:/agent.jar=port=1,apiKey=geheim",
        "-javaagent:/agent.jar={\"password\": \"geheim\"}",
        "-Dproxy=http://me:geheim@proxy:3128/",
        "-Dpassword:geheim",
        "-Dtoken:geheim",
        "-Dtoken:geheim==",
        "confluent.basic.auth.user.info=me:geheim",
        "rsm.config.storage.azure.account.key=geheim",
        "rsm.config.storage.azure.sas.token=geheim",
        "rsm.config.storage.azure.connection.string=AccountName=a;AccountKey=geheim",
        "kafka.datadog.metrics.api_key=geheim",
        "-Dnewrelic.config.license_key=geheim",
        "-Dotel.exporter.otlp.headers=x-team=geheim",
        "plugin.zugangswort=geheim",
        "plugin.blob=/Ab3geheim/x",
        "plugin.blob=geheim==",
        "plugin.blob=geheim=",
        "plugin.url=https://geheim@host",
        "plugin.url=https://host/hooks/geheim",
        "plugin.location=https://host/?code=geheim",
        "plugin.address=https://me:ab/geheim@host",
        "plugin.name=a,sasToken=geheim",
        "-javaagent:/agent.jar=geheim",
        "-javaagent:/agent.jar=port=1,tenant=geheim",
        "-XX:OnError=curl -u me:geheim host",
        "https://me:geheim=1@host",
        "ANY_NAME=geheim",
    ] {
        let shown = masked(pair);
        assert!(!shown.contains("geheim") && shown.ends_with(HIDDEN), "{pair}: {shown}");
    }
    for pair in [
        "num.partitions=3",
        "-Djava.security.auth.login.config=/etc/kafka/jaas.conf",
        "-XX:HeapDumpPath=/var/lib/secrets/heap.hprof",
        "listeners=PLAINTEXT://0.0.0.0:9092,SASL_SSL://[::]:9093",
        "zookeeper.connect=a:2181,b:2181/kafka",
        "-cp",
        "delegation.token.max.lifetime.ms=604800000",
        "listener.security.protocol.map=TOKEN:SASL_SSL",
        "super.users=User:CN=a,O=b;User:c",
        "plugin.anything=true",
        "plugin.helper=com.example.Helper",
        "plugin.url=https://host:8443/",
        "-javaagent:/jmx.jar=7071:/etc/jmx.yml",
        "-javaagent:/jolokia.jar=port=8778,host=kafkanode1",
        "-Xlog:gc*:file=/var/log/gc.log:time,tags:filecount=10",
        "LANG=C.UTF-8",
    ] {
        assert_eq!(masked(pair), pair);
    }
}

#[test]
fn a_strangers_command_line_shows_no_secret() {
    let shown = |line: &str| masked_command(line.split(' '));
    assert_eq!(shown("mysql --password geheim -h db"), "mysql --password … -h db");
    assert_eq!(shown("java -Da.password=geheim -jar x.jar"), "java -Da.password=… -jar x.jar");
    assert_eq!(shown("x --secret-file=/etc/x --port 9092"), "x --secret-file=… --port 9092");
    assert_eq!(shown("nc -l 9092"), "nc -l 9092");
}

/// The secret values in a configuration with these properties.
fn found(pairs: &[(&str, &str)]) -> Vec<String> {
    let mut config = read_text("node = [{ name = \"kafkanode1\", id = 1 }]").expect("accepted");
    let property =
        |(key, value): &(&str, &str)| Property { key: (*key).into(), value: (*value).into(), place: String::new() };
    config.nodes[0].properties = pairs.iter().map(property).collect();
    config.secret_values()
}

#[test]
fn a_jaas_text_gives_its_passwords_and_itself() {
    let text = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"admin\" \
                password=\"ge\\\"heim;1\" user_alice = 'wonder land' user_bob=bare123; other.Module required \
                clientSecret=\"oauth=secret\" useKeyTab=true keyTab=\"/etc/kafka.keytab\";";
    let values = found(&[("listener.name.x.sasl.jaas.config", text)]);
    for secret in ["ge\\\"heim;1", "ge\"heim;1", "wonder land", "bare123", "oauth=secret", text] {
        assert!(values.iter().any(|value| value == secret), "{secret}: {values:?}");
    }
    for harmless in ["admin", "true", "/etc/kafka.keytab"] {
        assert!(!values.iter().any(|value| value == harmless), "{harmless}: {values:?}");
    }
}

#[test]
fn passwords_in_urls_and_in_json_are_found_under_any_key() {
    let json = r#"{"secret": "x"}"#;
    let values = found(&[("reporter.url", "https://me:geheim@host/"), ("reporter.options", json)]);
    assert!(["geheim", json].iter().all(|secret| values.iter().any(|value| value == secret)), "{values:?}");
}

#[test]
fn values_of_secret_keys_are_found_and_no_others() {
    let values = found(&[
        ("ssl.keystore.password", "changeit"),
        ("ssl.key.password", "${file:/etc/kafka/secrets:key}"),
        ("password.encoder.secret", "old-and-long"),
        ("password.encoder.iterations", "4096"),
        ("password.encoder.keyfactory.algorithm", "PBKDF2WithHmacSHA512"),
        ("ssl.truststore.password", "abc"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("-Dkafka.opts", "-Djavax.net.ssl.keyStorePassword=inside1"),
        ("x.secret", "true"),
    ]);
    assert_eq!(values, ["old-and-long", "changeit", "inside1"]);
}

#[test]
fn tokens_and_keys_are_hidden_in_logs_in_any_spelling() {
    let values = found(&[
        ("VAULT_TOKEN", "first-1"),
        ("CONFLUENT_SECURITY_MASTER_KEY", "other-2"),
        ("azure.accountKey2", "third-3"),
        ("plugin.url", "https://token-4@host/?sig=value-5&a=b"),
        ("delegation.token.max.lifetime.ms", "604800000"),
        ("plugin.tenant", "orders"),
    ]);
    assert_eq!(values, ["value-5&a", "first-1", "other-2", "third-3", "token-4", "value-5"]);
}

#[test]
fn an_error_does_not_quote_a_token() {
    for text in [
        "[kafka.environment]\nanything = geheim\n",
        "[kafka]\nenvironment = { A = \"geheim\", B = [] }\n",
        "[kafka]\nenvironment = { A = \"geheim\" B }\n",
        "[kafka.properties]\nplugin.zugang = \"geheim\n",
        "[kafka]\njvm_options = [\"-Dzugang=geheim\", \"-cp\"]\n",
        "[kafka]\njvm_options = [\n  \"-Dzugang=geheim\" \"-Xss1m\"]\n",
    ] {
        let error = read_text(&format!("{NODE}{text}")).expect_err(text).to_string();
        assert!(!error.contains("geheim"), "{error}");
    }
}

#[test]
fn a_password_that_the_log_contains_anyway_is_found() {
    let text = format!(
        "{NODE}[kafka.properties]\nssl.key.password = \"changeit\"\na.sasl.jaas.config = 'a.B required user_app=\"kafka\";'\n"
    );
    let config = read_text(&text).expect("accepted");
    assert_eq!(config.guessable_secrets().iter().map(|(key, _)| *key).collect::<Vec<_>>(), ["a.sasl.jaas.config"]);
}

/// Other versions compare the fingerprint, and fill the placeholder.
#[test]
fn a_token_counts_as_before_where_nothing_is_printed() {
    let with =
        |value: &str| read_text(&format!("{NODE}[kafka.properties]\na.token = \"{value}\"\n")).expect("accepted");
    assert_ne!(with("a").fingerprint, with("b").fingerprint);
    assert_eq!(with("{name}").this_node().properties[0].value, "kafkanode1");
}

proptest! {
    #[test]
    fn no_text_makes_it_panic(key in "\\PC{0,20}", value in "[a-z_=\"'\\\\ ;,ü]{0,80}") {
        found(&[(&key, &value), ("sasl.jaas.config", &value)]);
    }
}
