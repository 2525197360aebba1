//! What the services of a secured cluster get in each phase of the migration to KRaft, and which files are refused.

use std::collections::BTreeMap;

use kafka_node::config::{self, Config, Running, StartedWith};
use kafka_node::model::MigrationPhase::{self, Brokers, Copying, Done, Enabled, Finalized};
use kafka_node::model::Role;
use kafka_node::plan::make;
use kafka_node::plan::properties::parse;
use kafka_node::upgrade::kraft::logins::examine_with;
use kafka_node::upgrade::kraft::secured::{disagreements, openings, remark, unsupported};
use kafka_node::upgrade::stages::release_check::CheckAnswer;

use super::migration::{CLUSTER, facts_in};

const SECURED: &str = "node = [{ name = 'a', id = 1 }, { name = 'b', id = 2 }]
[controller]
listener = 'VOTE:SASL_PLAINTEXT'
[kafka]
jvm_options = ['-Djava.security.auth.login.config=/jaas', '-Dcom.sun.management.jmxremote.port=9999']
[kafka.properties]
listeners = 'IN://{address}:9092'
listener.security.protocol.map = 'IN:SASL_PLAINTEXT'
inter.broker.listener.name = 'IN'
sasl.enabled.mechanisms = 'SCRAM-SHA-512'
sasl.mechanism.inter.broker.protocol = 'SCRAM-SHA-512'
listener.name.in.scram-sha-512.sasl.jaas.config = 'a.B required username=broker password=QZ1;'
listener.name.vote.plain.sasl.jaas.config = 'a.B required username=voter password=QZ2 user_voter=QZ2;'
authorizer.class.name = 'kafka.security.authorizer.AclAuthorizer'
super.users = 'User:broker;User:voter'
delegation.token.secret.key = 'QZ3'
password.encoder.secret = 'QZ4'
\"zookeeper.set.acl\" = true
";
const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const JAAS: &str = "-Djava.security.auth.login.config=/jaas";

fn read(text: &str, more: &str, node: &str) -> Config {
    config::read(&[("main".to_owned(), text), ("more".to_owned(), more)], Some(node), &[]).expect("valid")
}

fn in_phase(more: &str, phase: MigrationPhase) -> Config {
    read(SECURED, more, "a").origin.in_phase(Some((phase, CLUSTER.to_owned()))).config().expect("valid")
}

/// The properties and the arguments of a JVM.
fn rendered(more: &str, phase: MigrationPhase, role: Role) -> (BTreeMap<String, String>, String) {
    let plan = make(in_phase(more, phase), facts_in(phase));
    let service = plan.service(role).expect("the service");
    (parse(service.files[0].text.as_bytes()).into_iter().collect(), service.args.iter().map(|it| &*it.text).collect())
}

/// Why the nodes refuse, each with its own drop-in.
fn refusal(text: &str, more: [&str; 2]) -> String {
    let jaas = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&jaas, "Client { a.DigestLoginModule required username=kafka password=QZ5; };").expect("written");
    let (text, mut answers) = (text.replace("/jaas", &jaas.path().to_string_lossy()), Vec::new());
    for (node, more) in ["a", "b"].into_iter().zip(more) {
        match examine_with(&read(&text, more, node), CLUSTER, facts_in(Copying)) {
            Ok((_, quorum)) => answers.push(CheckAnswer { node: node.to_owned(), quorum, ..CheckAnswer::default() }),
            Err(problems) => return problems.join("\n"),
        }
    }
    assert!(!format!("{answers:?}").contains("QZ"));
    disagreements(&answers).join("\n")
}

/// The openings of controllers that require client certificates.
fn openings_with_certificates(more: &str) -> String {
    let text = SECURED.replace("VOTE:SASL_PLAINTEXT", "VOTE:SSL")
        + "ssl = { keystore.location = '/k', truststore.location = '/t', client.auth = 'required' }";
    let with = read(&text, more, "a");
    openings(&with, &with.origin.in_phase(Some((Done, CLUSTER.to_owned()))).config().expect("valid")).join("\n")
}

#[test]
fn a_broker_changes_its_authorizer_when_it_leaves_zookeeper() {
    for phase in [Enabled, Copying, Brokers, Finalized, Done] {
        let (broker, _) = rendered("", phase, Role::Kafka);
        assert_eq!(broker["authorizer.class.name"] == STANDARD, phase >= Brokers);
        assert_eq!(
            ["zookeeper.set.acl", "password.encoder.secret"].map(|key| broker.contains_key(key)),
            [phase < Brokers; 2]
        );
        assert_eq!(broker["listener.security.protocol.map"], "IN:SASL_PLAINTEXT,VOTE:SASL_PLAINTEXT");
        assert_eq!(broker["sasl.mechanism.controller.protocol"], "PLAIN");
    }
}

#[test]
fn a_controller_has_the_logins_of_a_broker_until_it_leaves_zookeeper() {
    let alone = "node = [{ name = 'a', id = 1, roles = ['zookeeper'] }, { name = 'b', id = 2 }]";
    for (more, phase) in [("", Copying), (alone, Copying), ("", Brokers), ("", Finalized), ("", Done)] {
        let (controller, args) = rendered(more, phase, Role::Controller);
        let kept = ["authorizer.class.name", "super.users", "sasl.enabled.mechanisms", "delegation.token.secret.key"];
        assert_eq!(kept.map(|key| &*controller[key]), [STANDARD, "User:broker;User:voter", "PLAIN", "QZ3"]);
        for (key, value) in [
            ("zookeeper.set.acl", "true"),
            ("password.encoder.secret", "QZ4"),
            ("inter.broker.listener.name", "IN"),
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"),
            ("listener.name.in.sasl.enabled.mechanisms", "SCRAM-SHA-512"),
            ("listener.name.in.scram-sha-512.sasl.jaas.config", "a.B required username=broker password=QZ1;"),
        ] {
            assert_eq!(controller.get(key).map(String::as_str), (phase < Finalized).then_some(value), "{phase} {key}");
        }
        assert_eq!((args.contains(JAAS), args.contains("9999")), (phase < Finalized, false));
    }
}

#[test]
fn kafka_node_keeps_its_login_for_zookeeper_beside_a_broker_that_has_none() {
    let properties = rendered("", Brokers, Role::Kafka).0.into_iter().collect();
    let jvms = vec![StartedWith { role: Role::Kafka, properties, options: Vec::new() }];
    let running = Running { jvms, ..Running::default() };
    for phase in [Copying, Brokers] {
        let config = in_phase("", phase).as_running(&running);
        let with = config.with_zookeeper().expect("ZooKeeper");
        assert!(with.this_node().passes("zookeeper.set.acl") && with.kafka.jvm_options[0].text == JAAS);
    }
}

#[test]
fn the_rewritten_file_means_what_the_migration_has_rendered() {
    let new = config::rewritten("main", SECURED, CLUSTER).expect("it can be changed");
    let properties = |config: Config| config::pairs(&config.this_node().properties);
    assert_eq!(properties(read(&new, "", "a")), properties(in_phase("", Done)));
    assert_eq!(config::rewritten("main", &new, CLUSTER).as_ref(), Some(&new));
    let drop_in = "kafka.properties.authorizer.class.name = 'kafka.security.authorizer.AclAuthorizer'";
    assert_eq!(["", drop_in].map(|more| read(&new, more, "a").has_zookeeper_properties()), [false, true]);
}

#[test]
fn what_would_open_the_cluster_or_stop_its_brokers_is_refused() {
    assert_eq!(refusal(SECURED, ["", ""]), "");
    let stores =
        "kafka.properties.ssl = { keystore.location = '/k', truststore.location = '/t', client.auth = 'requested' }";
    let other = "kafka.properties.listener.name.vote.plain.sasl.jaas.config = 'a.B required username=b password=QZ user_b=QZ;'\n\
                 kafka.properties.super.users = 'User:voter;User:b'";
    for (more, words) in [
        ("controller.listener = 'CONTROLLER:PLAINTEXT'", "[controller] listener = \"CONTROLLER:SASL_PLAINTEXT\""),
        ("controller.second_listener = 'OLD:PLAINTEXT'", "authentication of the nodes on OLD"),
        (&format!("controller.listener = 'VOTE:SSL'\n{stores}"), "authentication of the nodes on VOTE"),
        (&format!("kafka.properties.listener.security.protocol.map = 'IN:SASL_SSL'\n{stores}"), "without TLS"),
        ("controller.port = 9099", "b: does not report the controllers' listener"),
        ("kafka.properties.super.users = 'User:broker'", "add User:voter to super.users"),
        (other, "a: the controller would deny nodes of this cluster, whose brokers then shut down: add User:b"),
        ("kafka.properties.principal.builder.class = 'a.B'", "cannot tell their principal"),
        ("kafka.properties.listener.name.in.principal.builder.class = 'a.B'", "for all listeners"),
        ("controller.properties.authorizer.class.name = ''", "another authorizer.class.name"),
        ("controller.properties.allow.everyone.if.no.acl.found = true", "another allow.everyone"),
        ("controller.properties.super.users = 'User:voter'", "User:broker is a super user of the broker"),
        ("controller.properties.super.users = 'User:ANONYMOUS'", "would become a super user"),
        ("controller.properties.sasl.mechanism.inter.broker.protocol = 'PLAIN'", "stores for the listener IN"),
        ("controller.jvm_options = ['-Djava.security.auth.login.config=/none']", "login for ZooKeeper"),
        ("kafka.jvm_options = []", "DigestLoginModule"),
        ("kafka.properties.authorizer.class.name = 'a.Ranger'", "more:1: the migration copies only"),
        ("kafka.properties.authorizer.zookeeper.url = 'other:2181'", "copy no ACL"),
        ("kafka.properties.sasl.mechanism.inter.broker.protocol = 'GSSAPI'", "each other with GSSAPI"),
        ("kafka.properties.sasl.mechanism.controller.protocol = 'SCRAM-SHA-512'", "elected a leader"),
    ] {
        let text = refusal(SECURED, ["", more]);
        assert!(text.contains(words) && !text.contains("QZ"), "{more}: {text}");
    }
}

#[test]
fn logins_of_clients_alone_need_a_login_at_the_controllers() {
    let open = SECURED.lines().next().expect("the nodes");
    assert_eq!(refusal(open, ["", ""]), "");
    let clients = "kafka.properties.listeners = 'PLAINTEXT://{address}:9092,SASL_PLAINTEXT://{address}:9095'";
    assert!(refusal(open, [clients; 2]).contains("without authentication"));
}

#[test]
fn a_cluster_that_one_key_has_secured_needs_no_other_setting() {
    let with = read("node = [{ name = 'a', id = 1 }]", "security.enabled = true", "a");
    let [copying, done] =
        [Copying, Done].map(|it| with.origin.in_phase(Some((it, CLUSTER.to_owned()))).config().expect("valid"));
    assert_eq!([unsupported(&with), openings(&with, &done)].concat().join("\n"), "");
    assert!(!done.has_zookeeper_properties());
    let controllers = copying.with_controllers().expect("controllers");
    for key in ["zookeeper.set.acl", "listener.name.sasl_ssl.plain.sasl.jaas.config"] {
        assert!(controllers.this_node().member_properties.iter().any(|it| it.key == key), "{key}");
    }
    assert!(controllers.controller.jvm_options[0].text.ends_with("zookeeper.jaas"));
}

#[test]
fn the_certificate_of_a_client_does_not_open_the_controllers() {
    assert_eq!(openings_with_certificates(""), "");
    for open in ["authorizer.class.name = ''", "allow.everyone.if.no.acl.found = true"] {
        let open = format!("[kafka.properties]\n{open}\n");
        assert!(openings_with_certificates(&open).contains("CONTROLLER:SASL_SSL"), "{open}");
        assert_eq!(openings_with_certificates(&(open + "listener.name.vote.ssl.truststore.location = '/nodes'")), "");
    }
}

#[test]
fn a_controller_with_tls_needs_its_own_options_for_certificates() {
    let option = "jvm_options = ['-Djdk.security.allowNonCaAnchor=true']";
    assert!(openings_with_certificates(&format!("kafka.{option}")).contains("option -Djdk.security.allowNonCaAnchor "));
    assert_eq!(openings_with_certificates(&format!("kafka.{option}\ncontroller.{option}")), "");
}

#[test]
fn a_node_without_a_controller_knows_that_its_broker_would_be_denied() {
    let nodes = "node = [{ name = 'a', id = 1, roles = ['zookeeper'] }, { name = 'b', id = 2, roles = ['kafka'] }]";
    assert_eq!(refusal(SECURED, [nodes; 2]), "");
    let text = refusal(&SECURED.replace(";User:voter", ""), [nodes; 2]);
    assert!(text.contains("b: the controller would deny"), "{text}");
}

#[test]
fn the_operator_is_warned_that_brokers_miss_changes_of_tokens() {
    assert!(remark(&read(SECURED, "", "a")).is_some_and(|it| it.contains("revoked delegation tokens")));
    assert_eq!(remark(&read(SECURED, "kafka.properties.delegation.token.secret.key = ''", "a")), None);
    assert_eq!(remark(&in_phase("", Brokers)), None);
}

#[test]
fn a_login_that_the_controller_would_reject_is_refused() {
    let handler = "kafka.properties.listener.name.vote.plain.sasl.server.callback.handler.class = 'a.B'";
    for typo in ["user_voter=QZ9", "user_other=QZ2"] {
        let text = SECURED.replace("user_voter=QZ2", typo);
        let why = refusal(&text, ["", ""]);
        assert!(why.contains("password and user_voter") && !why.contains("QZ"), "{why}");
        assert_eq!(refusal(&text, [handler; 2]), "");
    }
}

#[test]
fn a_controller_has_what_the_copied_logins_depend_on() {
    let text = SECURED.replace("QZ1", "\"${env:PW}\"") + "[kafka.environment]\nPW = 'QZ1'\nOTHER = 'a'";
    assert!(refusal(&text, ["", ""]).contains("PW: add it to [controller.environment]"));
    assert_eq!(refusal(&text, ["controller.environment.PW = 'QZ1'"; 2]), "");
    let kerberos = "-Djava.security.krb5.conf=/krb5";
    assert!(rendered(&format!("kafka.jvm_options = ['{kerberos}']"), Copying, Role::Controller).1.contains(kerberos));
}
