//! Security settings that are refused, and similar ones with which a cluster works.

use std::fs;
use std::process::Command;

use kafka_node::checks::sorted;
use kafka_node::cluster::preconditions::questions::{Answer, Ask};
use kafka_node::config::security::{KAFKA_LOGIN, STORE_PASSWORD, SecurityPhase};
use kafka_node::config::{Config, Running, SecretFile, Source, StartedWith, load};
use kafka_node::machine::chosen_security::in_phase;
use kafka_node::model::MigrationPhase::{Brokers, Copying, Done, Enabled, Finalized};
use kafka_node::model::Role;
use kafka_node::plan::properties::parse;
use kafka_node::plan::{Plan, make};
use kafka_node::preflight::security::judge_security;
use kafka_node::preflight::{Examiner, Occasion, examine};
use kafka_node::security::principal::Loaded;

use crate::builder::{facts, read};

const ACL: &str = "P.authorizer.class.name = 'kafka.security.authorizer.AclAuthorizer'";
const STANDARD: &str = "P.authorizer.class.name = 'org.apache.kafka.metadata.authorizer.StandardAuthorizer'";
const KRAFT: &str = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'";
const LOGINS: &str = "P.sasl.mechanism.inter.broker.protocol = 'PLAIN'\nP.sasl.enabled.mechanisms = 'PLAIN'\n\
    P.listener.name.sasl_plaintext.plain.sasl.jaas.config = 'a.B required username=broker password=q7Zx;'\n\
    P.listener.name.vote.plain.sasl.jaas.config = 'a.B required username=voter password=q7Zx;'";
const SASL: &str = "P.listeners = 'SASL_PLAINTEXT://:9094'\nP.security.inter.broker.protocol = 'SASL_PLAINTEXT'";
const WITH_SSL: &str =
    "P.listeners = 'SASL_PLAINTEXT://:9094,SSL://:9096'\nP.security.inter.broker.protocol = 'SASL_PLAINTEXT'";
const VOTE: &str = "controller.listener = 'VOTE:SASL_PLAINTEXT'";
const BROKER: &str = "P.super.users = 'User:broker'";
const ALL: &str = "P.super.users = 'User:broker; User:voter;User:ANONYMOUS'";
const EVERYONE: &str = "P.allow.everyone.if.no.acl.found = true";
const SET_ACL: &str = "P.zookeeper.set.acl = true";
const ALONE: &str = "node = [{ name = '127.0.179.1', id = 1 }]";
const THREE: &str =
    "node = [{ name = '127.0.179.1', id = 1 }, { name = '127.0.179.2', id = 2 }, { name = '127.0.179.3', id = 3 }]";

const SILENT: Ask = |_, _| Err("no broker responds".to_owned());
const DENIES: Ask = |_, _| Ok(Answer::ClusterActors(None));
const ALLOWS_BROKER: Ask = |_, _| Ok(Answer::ClusterActors(Some(vec!["User:broker".to_owned()])));
const ALLOWS_OTHER: Ask = |_, _| Ok(Answer::ClusterActors(Some(vec!["User:other".to_owned()])));

fn plan(lines: &[&str]) -> Plan {
    let nodes = if lines.iter().any(|it| it.starts_with("node =")) { "" } else { THREE };
    let text = format!("{}\n{LOGINS}\n{nodes}", lines.join("\n")).replace("P.", "kafka.properties.");
    planned(read("127.0.179.1", &text))
}

/// The default directories have no data, whatever this machine has in them.
fn planned(mut config: Config) -> Plan {
    let nowhere = std::path::Path::new("/nonexistent/kafka-node");
    if config.kafka.log_dirs == [std::path::Path::new("/data/kafka")] {
        config.kafka.log_dirs = vec![nowhere.join("kafka")];
    }
    config.zookeeper.data_dir = nowhere.join("zookeeper");
    config.controller.data_dir = nowhere.join(if config.this_node().is_combined() { "kafka" } else { "controller" });
    let mut facts = facts("17.0.2");
    facts.kafka.kafka = Some("3.9.1".to_owned());
    make(config, facts)
}

/// The findings about `lines`, while the JVMs run with `before`.
fn judged(before: Option<&[&str]>, lines: &[&str], ask: Ask) -> String {
    judged_after(before.map(plan).as_ref(), || plan(lines), ask)
}

/// The JVMs start with `before`. Then `edit` may change their files.
fn judged_after(before: Option<&Plan>, edit: impl FnOnce() -> Plan, ask: Ask) -> String {
    let (mut running, mut loaded) = (Running::default(), Vec::new());
    for (plan, spec) in before.into_iter().flat_map(|plan| plan.services.iter().map(move |it| (plan, it))) {
        let (role, options) =
            (spec.role(), spec.args.iter().map(|it| it.text.clone()).filter(|it| it.starts_with("-D")));
        running.jvms.push(StartedWith {
            role,
            properties: parse(spec.files[0].text.as_bytes()),
            options: options.collect(),
        });
        loaded.push((role, Loaded::read(plan, role)));
    }
    let found = sorted(judge_security(&edit(), &running, &loaded, ask));
    found.iter().map(|it| format!("{:?} {}", it.weight, it.code)).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_dangerous_file_is_refused_unless_the_jvms_run_with_it() {
    let files: [(&[&str], &[&str], &str); 9] = [
        (&[], &[ACL], "brokers-denied"),
        (&[SASL], &[SASL, ACL], "brokers-denied"),
        (&[KRAFT, SASL, VOTE], &[KRAFT, SASL, VOTE, STANDARD, BROKER, EVERYONE], "controllers-denied"),
        (
            &[KRAFT, "controller.combined = true"],
            &[KRAFT, "controller.combined = true", SASL, STANDARD, BROKER],
            "controllers-denied",
        ),
        (&[KRAFT, ALONE], &[KRAFT, ALONE, SASL, VOTE, STANDARD, BROKER], "brokers-denied"),
        (&[KRAFT, SASL], &[KRAFT, SASL, STANDARD, BROKER], "controllers-denied"),
        (&[KRAFT], &[KRAFT, ACL, ALL], "authorizer-needs-zookeeper"),
        (&[], &[SET_ACL], "zookeeper-acl-login"),
        (&[ACL, ALL, "P.listeners = 'PLAINTEXT://:9092,SSL://:9096'"], &[ACL, ALL, WITH_SSL], "anonymous-super-user"),
    ];
    for (before, lines, code) in files {
        assert_eq!(judged(None, lines, SILENT), format!("Refuse {code}"), "a new cluster: {lines:?}");
        assert_eq!(judged(Some(before), lines, DENIES), format!("Refuse {code}"), "an edit: {lines:?}");
        assert_eq!(judged(Some(lines), lines, ALLOWS_OTHER), format!("Warn {code}"), "no edit: {lines:?}");
    }
}

#[test]
fn what_may_work_is_not_refused() {
    let both = "P.listeners = 'PLAINTEXT://:9092,SASL_PLAINTEXT://:9094'";
    let second = "controller.second_listener = 'VOTE:SASL_PLAINTEXT'\ncontroller.second_port = 9095";
    let open_controllers = "controller.properties.'super.users' = 'User:ANONYMOUS'";
    let files: [(&[&str], &str); 11] = [
        (&[ACL, ALL, both], ""),
        (&[KRAFT, STANDARD, ALL, both, second], ""),
        (&[KRAFT, STANDARD, ALL, SASL, VOTE], ""),
        (&[KRAFT, STANDARD, BROKER, SASL, open_controllers], ""),
        (&["P.authorizer.class.name = 'com.example.Authorizer'"], ""),
        (&[ACL, ALL, WITH_SSL, "P.listener.name.ssl.ssl.client.auth = 'required'"], ""),
        (&[ACL, EVERYONE], "Warn brokers-denied"),
        (&[KRAFT, STANDARD, ALONE, open_controllers], "Warn brokers-denied"),
        (&[ACL, "P.principal.builder.class = 'com.example.Builder'"], "Note not-known"),
        (&[ACL, ALL, "P.listeners = 'PLAINTEXT://:9092,SSL://:9096'"], "Warn anonymous-super-user"),
        (&[SET_ACL, "kafka.jvm_options = ['-Dzookeeper.sasl.clientconfig=Own']"], "Warn zookeeper-acl-login"),
    ];
    for (lines, expected) in files {
        assert_eq!(judged(None, lines, SILENT), expected, "{lines:?}");
    }
    assert_eq!(judged(Some(&[WITH_SSL]), &[WITH_SSL, ACL, ALL], DENIES), "Warn anonymous-super-user");
}

#[test]
fn the_acls_decide_about_brokers_that_are_no_super_users() {
    for (ask, expected) in
        [(ALLOWS_BROKER, ""), (ALLOWS_OTHER, "Refuse brokers-denied"), (DENIES, "Warn brokers-denied")]
    {
        assert_eq!(judged(Some(&[SASL, ACL, BROKER]), &[SASL, ACL], ask), expected);
        assert_eq!(judged(None, &[SASL, ACL], ask), expected, "a node that joins");
    }
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("meta.properties"), "").expect("written");
    let stopped = format!("kafka.log_dirs = ['{}']", dir.path().display());
    assert_eq!(judged(None, &[SASL, ACL, &stopped], SILENT), "Warn brokers-denied");
}

#[test]
fn only_the_section_client_is_a_login_for_zookeeper() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let option = format!("kafka.jvm_options = ['-Djava.security.auth.login.config={}']", file.path().display());
    for (section, expected) in [("Client", ""), ("KafkaServer", "Refuse zookeeper-acl-login")] {
        fs::write(&file, format!("{section} {{ a.B required; }};")).expect("written");
        assert_eq!(judged(None, &[SET_ACL, &option], SILENT), expected);
    }
}

#[test]
fn a_reload_is_not_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let at = dir.path().display();
    let paths = format!(
        "paths = {{ runtime_dir = '{at}', state_dir = '{at}', cache_dir = '{at}' }}\n\
         kafka.log_dirs = ['{at}/k']\nzookeeper.data_dir = '{at}/z'"
    );
    let plan = plan(&[ACL, &paths]);
    let refuses =
        |occasion| examine(&plan, occasion, &Examiner::outside(SILENT)).iter().any(|it| it.code == "brokers-denied");
    let occasions = [Occasion::Check, Occasion::Apply, Occasion::Restart, Occasion::Reload];
    assert_eq!(occasions.map(refuses), [true, true, true, false]);
}

#[test]
fn a_command_leaves_the_credentials_to_a_supervisor_that_runs() {
    let mut plan = plan(&[]);
    let problem = Some("cannot read it".to_owned());
    plan.config.secrets.files.push(SecretFile { path: "/absent".into(), is_credential: true, problem });
    let refuses = |state_dirs| {
        let examiner = Examiner { state_dirs, ..Examiner::outside(SILENT) };
        examine(&plan, Occasion::Restart, &examiner).iter().any(|it| it.remedy.contains("LoadCredential="))
    };
    assert!(refuses(Vec::new()));
    assert!(!refuses(vec![plan.config.paths.state_dir.clone()]));
}

#[test]
fn a_jvm_does_not_run_with_a_mistake_in_a_file_that_was_replaced() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let option = format!("kafka.jvm_options = ['-Djava.security.auth.login.config={}']", file.path().display());
    let listener = "P.listeners = 'IN://:9094'\nP.inter.broker.listener.name = 'IN'\n\
        P.listener.security.protocol.map = 'IN:SASL_PLAINTEXT'";
    let with = |text: &str| {
        fs::write(&file, text).expect("written");
        plan(&[listener, ACL, BROKER, SET_ACL, &option])
    };
    let good = "Client { a.B required; }; KafkaServer { a.PlainLoginModule required username=broker password=p; };";
    for (word, code) in [("Client", "zookeeper-acl-login"), ("broker", "brokers-denied")] {
        let bad = good.replace(word, "typo");
        assert_eq!(judged_after(Some(&with(good)), || with(&bad), ALLOWS_OTHER), format!("Refuse {code}"));
        assert_eq!(judged_after(Some(&with(&bad)), || with(&bad), ALLOWS_OTHER), format!("Warn {code}"));
    }
}

#[test]
fn old_and_new_nodes_must_not_deny_each_other() {
    let both = "P.listeners = 'PLAINTEXT://:9092,SASL_PLAINTEXT://:9094'";
    let (moved, old) = ("P.security.inter.broker.protocol = 'SASL_PLAINTEXT'", "P.super.users = 'User:ANONYMOUS'");
    let edits: [(&[&str], &[&str], Ask, &str); 7] = [
        (&[both], &[both, moved, ACL, BROKER], DENIES, "Refuse denied-during-roll"),
        (&[both, ACL, old], &[both, moved, ACL, ALL], ALLOWS_OTHER, "Refuse denied-during-roll"),
        (&[both, ACL, old], &[both, moved, ACL, ALL], DENIES, "Warn denied-during-roll"),
        (&[both, ACL, old], &[both, moved, ACL, ALL], ALLOWS_BROKER, ""),
        (&[both], &[both, moved, ACL, ALL], DENIES, ""),
        (&[ALONE, both], &[ALONE, both, moved, ACL, BROKER], DENIES, ""),
        (&[SASL, ACL], &[SASL, ACL, BROKER], ALLOWS_OTHER, ""),
    ];
    for (before, lines, ask, expected) in edits {
        assert_eq!(judged(Some(before), lines, ask), expected, "{before:?} to {lines:?}");
    }
}

/// `apply` also judges later phases while the JVMs run with an early one.
#[test]
fn no_step_of_securing_or_of_a_secured_migration_has_a_finding() {
    let bundle = tempfile::tempdir().expect("a directory");
    for file in [KAFKA_LOGIN, STORE_PASSWORD] {
        fs::write(bundle.path().join(file), "a.B required username=\"kafka-node\" password=p;").expect("written");
    }
    let combined = format!("{KRAFT}\ncontroller.combined = true");
    let nodes = THREE.replace("}]", "}, { name = '127.0.179.4', id = 4, roles = ['kafka'] }]");
    for (kind, node) in ["", KRAFT, &combined].into_iter().flat_map(|it| [(it, "127.0.179.1"), (it, "127.0.179.4")]) {
        let path = bundle.path().join("kafka-node.toml");
        fs::write(&path, format!("{kind}\n{nodes}\nsecurity = {{ enabled = true, bundle = {:?} }}", bundle.path()))
            .expect("written");
        let config = load(&Source { path, node: Some(node.to_owned()), host_names: Vec::new() }).expect("valid");
        let mut plans = Vec::from(SecurityPhase::ALL.map(|it| planned(in_phase(&config, it).expect("valid"))));
        for phase in [Enabled, Copying, Brokers, Finalized, Done].into_iter().filter(|_| kind.is_empty()) {
            let origin = config.origin.in_phase(Some((phase, "MkU3OEVBNTcwNTJENDM2Qg".to_owned())));
            plans.push(planned(origin.config().expect("valid")));
        }
        assert_eq!(plans.iter().rev().take(4).all(|it| it.service(Role::Controller).is_some()), node.ends_with('1'));
        for (from, before) in plans.iter().enumerate() {
            for (to, next) in plans.iter().enumerate() {
                assert_eq!(
                    judged_after(Some(before), || next.clone(), ALLOWS_OTHER),
                    "",
                    "{kind} {node}: {from} to {to}"
                );
            }
        }
    }
}

#[test]
fn a_broker_is_judged_by_the_super_users_of_controllers_on_other_nodes() {
    let nodes = "node = [{ name = '127.0.179.1', id = 1, roles = ['kafka'] }, { name = '127.0.179.2', id = 2 }]";
    let with = |list| [nodes, KRAFT, SASL, VOTE, STANDARD, BROKER, list];
    let [good, bad] = ["voter", "other"].map(|user| format!("controller.properties.super.users = 'User:{user}'"));
    assert_eq!(judged(None, &with(good.as_str()), SILENT), "");
    assert_eq!(judged(None, &with(&bad), SILENT), "Refuse brokers-denied");
    assert_eq!(judged(Some(&with(&good)), &with(&bad), ALLOWS_OTHER), "Refuse brokers-denied");
    assert_eq!(judged(Some(&with(&good)), &with(&bad), DENIES), "Warn brokers-denied");
    assert_eq!(judged(Some(&with("")), &with(""), ALLOWS_OTHER), "Warn brokers-denied");
}

/// Three secured nodes, whose files and bundles are in one directory.
struct Secured(tempfile::TempDir);

impl Secured {
    fn new() -> Secured {
        let dir = tempfile::tempdir().expect("a directory");
        let at = dir.path().display();
        let text = format!(
            "{THREE}\nsecurity = {{ enabled = true, bundle = '{at}/certs/{{node}}' }}\n\
             paths = {{ runtime_dir = '{at}', state_dir = '{at}', cache_dir = '{at}' }}\n\
             kafka.log_dirs = ['{at}/k']\nzookeeper.data_dir = '{at}/z'"
        );
        fs::write(dir.path().join("kafka-node.toml"), text).expect("written");
        Secured(dir)
    }

    /// The plan after a shell script.
    fn after(&self, script: &str) -> Plan {
        let script = format!("cert() {{ \"$0\" --config kafka-node.toml cert \"$@\"; }}\n{script}");
        let args = ["-ec", &script, env!("CARGO_BIN_EXE_kafka-node"), "IP:127.0.179.1"];
        let output = Command::new("sh").args(args).current_dir(&self.0).output().expect("a shell");
        assert!(output.status.success(), "{output:?}");
        let path = self.0.path().join("kafka-node.toml");
        let source = Source { path, node: Some("127.0.179.1".to_owned()), host_names: Vec::new() };
        planned(load(&source).expect("valid"))
    }
}

#[test]
fn another_authority_needs_a_restart_with_its_trust_store_first() {
    let cluster = Secured::new();
    let plan = cluster.after(concat!(include_str!("../../stores/foreign.sh"), "cert create"));
    let import = "cert trust root.pem; cert import 127.0.179.1 --cert ec.pem --key ec.key --ca root.pem";
    let back = "rm certs/127.0.179.1/keystore.p12; cert create";
    for (script, expected) in [("cert renew", ""), (import, "Refuse authority-not-loaded"), (back, ""), (import, "")] {
        assert_eq!(judged_after(Some(&plan), || cluster.after(script), DENIES), expected, "{script}");
    }
}

#[test]
fn a_password_that_would_lock_a_restarted_node_out_is_refused() {
    let edit =
        |name: &str| format!(r#"sed -i '/"{name}"/s/: "[^"]*"/: "q7Zx"/' certs/authority/secrets.json; cert create"#);
    let refused = "Refuse login-rejected";
    for (name, expected) in [("admin", ""), ("node", refused), ("zookeeper", refused), ("quorum", refused)] {
        let cluster = Secured::new();
        let plan = cluster.after("cert create");
        assert_eq!(judged_after(Some(&plan), || cluster.after(&edit(name)), DENIES), expected, "{name}");
    }
}

#[test]
fn a_setting_that_cancels_a_promise_of_the_key_is_refused() {
    let cluster = Secured::new();
    cluster.after("cert create; mkdir conf.d");
    let refused = "Refuse security-cancelled";
    const VALIDATOR: &str = "OAuthBearerValidatorCallbackHandler";
    let oauth = |handler: &str, key: &str| {
        format!(
            "P.sasl.enabled.mechanisms = 'PLAIN,OAUTHBEARER'\nP.{key} = 'site'\n\
             P.listener.name.sasl_ssl.oauthbearer.sasl.server.callback.handler.class = \
             'org.apache.kafka.common.security.oauthbearer.{handler}'"
        )
    };
    let with_keys_and = |class: &str| {
        let keys = oauth(VALIDATOR, "sasl.oauthbearer.jwks.endpoint.url");
        format!(
            "{keys}\nP.sasl.oauthbearer.jwt.validator.class = 'org.apache.kafka.common.security.oauthbearer.{class}'"
        )
    };
    for (line, expected) in [
        ("kafka.properties.authorizer.class.name = ''", refused),
        ("kafka.properties.zookeeper.set.acl = false", refused),
        ("kafka.properties.zookeeper.set.acl = ' False'", refused),
        ("zookeeper.jvm_options = ['-Dzookeeper.skipACL=yes']", refused),
        ("zookeeper.properties.skipACL = 'yes'", refused),
        ("zookeeper.properties.quorum.auth.serverRequireSasl = false", refused),
        ("P.sasl.enabled.mechanisms = 'PLAIN, OAUTHBEARER'", refused),
        ("P.listener.name.sasl_ssl.sasl.enabled.mechanisms = 'PLAIN,OAUTHBEARER'", refused),
        (
            "P.sasl.enabled.mechanisms = 'PLAIN,OAUTHBEARER'\n\
             P.listener.name.sasl_ssl.oauthbearer.sasl.server.callback.handler.class = 'site.Tokens'",
            "",
        ),
        (&oauth("internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler", "any"), refused),
        (&oauth(VALIDATOR, "sasl.oauthbearer.jwks.endpoint.url"), ""),
        (&oauth(VALIDATOR, "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.jwks.endpoint.url"), ""),
        (&oauth(VALIDATOR, "sasl.oauthbearer.jwt.validator.class"), ""),
        (&oauth(VALIDATOR, "listener.name.other.sasl.oauthbearer.jwks.endpoint.url"), refused),
        (&oauth(VALIDATOR, "sasl.oauthbearer.jwks.url"), refused),
        (&oauth(VALIDATOR, "listener.name.sasl_ssl.sasl.oauthbearer.jwt.validator.class"), ""),
        (&oauth(VALIDATOR, "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.jwt.validator.class"), refused),
        (&with_keys_and("BrokerJwtValidator"), ""),
        (&with_keys_and("ClientJwtValidator"), refused),
        (EVERYONE, "Warn open-without-acl"),
        (SET_ACL, ""),
    ] {
        fs::write(cluster.0.path().join("conf.d/old.toml"), line.replace("P.", "kafka.properties.")).expect("written");
        let found = examine(&cluster.after(""), Occasion::Check, &Examiner::outside(SILENT));
        let found = found.iter().filter(|it| ["security-cancelled", "open-without-acl"].contains(&it.code));
        assert_eq!(
            Vec::from_iter(found.map(|it| format!("{:?} {}", it.weight, it.code))).join(", "),
            expected,
            "{line}"
        );
    }
}

#[test]
fn a_protection_of_a_later_release_is_not_dropped() {
    let cluster = Secured::new();
    for (script, is_refused) in [("cert create; echo secured >protections", false), ("echo sealed >>protections", true)]
    {
        let found = examine(&cluster.after(script), Occasion::Start, &Examiner::outside(SILENT));
        assert_eq!(found.iter().any(|it| it.code == "protection-unknown"), is_refused, "{script}");
    }
}
