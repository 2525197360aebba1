//! JAAS files and properties, judged by kafka-node and by the parsers of Java and of each Kafka release. One JVM judges
//! all cases.

use std::fs;
use std::process::Command;

use kafka_node::cluster::preconditions::logins::{check_logins, problems};
use kafka_node::config::{self, Config};
use kafka_node::model::Role;
use kafka_node::security::jaas::{JaasFile, Login, property_login};

use crate::budget;
use crate::server_jvm::provided;

const OPTIONS: [&str; 3] = ["-Dpw=from-option", "-Dempty=", "-Dname=plain"];

/// The options of a module, each tried in a file and in a property.
const MODULES: [&str; 40] = [
    r#"username="a" password="b""#,
    r#"username=a password=b"#,
    r#"username = "a" password = "b;c=d{e}" user_a="b""#,
    r#"username="a" password="b" password="c""#,
    r#"username="a""#,
    r#"username="a" password="""#,
    r#"username="a", password="b""#,
    r#"username='a' password='b'"#,
    r#""username"="a" "password"="b""#,
    r#"username=a password=1234"#,
    r#"username=a password=1b"#,
    r#"username=a password=b1.-_$"#,
    r#"username=a password=-b"#,
    r#"username=a password=.b"#,
    r#"username=a password=b*"#,
    r#"username=a password=b@c"#,
    r#"username=a password=b/c"#,
    r#"username=a password=grün€"#,
    r#"username=“a” password=“b”"#,
    "username=a\u{a0}password=b",
    "username=a password=b// comment\n",
    "username=a password=b/* comment */",
    "username=a / comment\n password=b",
    "username=a # comment\n password=b",
    "username=a \\\n password=b",
    "username=\"a\n password=\"b\"",
    "username=a password=\"b\\\nc\"",
    r#"username=a password="\101\60\477\1018\a\b\f\v\n\t\q\\\"""#,
    r#"username=a password="\u0041\344""#,
    r#"username=a password="b\""#,
    r#"username=a password="//b/*c""#,
    r#"username=a password"#,
    r#"username=a password="#,
    r#"username=a password=b user_1=c user_a.b-c=d"#,
    r#"username=a password=b user_a@b="c""#,
    r#"username=a password="${pw}${/}x""#,
    r#"username=a password="x${pw""#,
    r#"username=a password="${{x}}${pw}""#,
    r#"username=a password="$pw""#,
    r#"username=a password=b 12=c"#,
];

/// `M` stands for a module with a login. No section has two different logins, because Java takes either.
const FILES: [&str; 27] = [
    "",
    "KafkaServer { M; }",
    "KafkaServer { M };",
    "KafkaServer { M;; };",
    "KafkaServer { M; };;",
    "KafkaServer { };",
    "kafkaserver { M; };",
    "\"KafkaServer\" { M; };",
    "'KafkaServer' { M; };",
    "KafkaServer{M;};",
    "KafkaServer {\r\n M;\r\n};\r\n",
    "\u{feff}KafkaServer { M; };",
    "\u{feff}Client { M; }; KafkaServer { M; };",
    "# comment\nKafkaServer { M; };",
    "/* a\n*/ // b\n/*/ **/ KafkaServer { M; }; /* open",
    "KafkaServer { M; }; KafkaServer { M; };",
    "KafkaServer { M; }; Client { M };",
    "KafkaServer { a.Krb5LoginModule required useKeyTab=true keyTab=\"${user.home}/k\"; M; };",
    "KafkaServer { a.ScramLoginModule required; M; c.D OPTIONAL username=u password=p; };",
    "KafkaServer { a.B requisite username=u; M; };",
    "KafkaServer { M; }; inside.KafkaServer { a.B sufficient username=x password=y; };",
    "KafkaServer { M; }; inside.KafkaServer { };",
    "KafkaServer { M; }; inside.KafkaServer { a.B required; };",
    "KafkaServer { a.B username=x password=y; };",
    "KafkaServer { a.B required username=x password=\"${unset}\"; };",
    "KafkaServer { a.B required username=x password=\"${empty}\"; };",
    "KafkaServer { M; }; end",
];
const PROPERTIES: [&str; 6] = ["M", "M;;", "M; M;", "\"M;\"", "a.B;", "KafkaServer { M; };"];
/// Ways to name a file; `DIR` is the directory of the test.
const LOCATIONS: [&str; 8] = [
    "file:DIR/plain",
    "file://DIR/plain",
    "file://localhostDIR/plain",
    "file:DIR/a%20b",
    "=DIR/plain",
    "=file:DIR/plain",
    "DIR/${name}",
    "/nowhere/jaas.conf",
];

/// A broker with one SASL listener, and with the JAAS file at `location` or with this `property`.
fn config(cluster: &str, location: Option<&str>, property: Option<&str>) -> Config {
    let quoted = |text: &str| serde_json::json!(text).to_string();
    let file = location.map(|location| format!("-Djava.security.auth.login.config={location}"));
    let options: Vec<String> = OPTIONS.into_iter().chain(file.as_deref()).map(quoted).collect();
    let login = property.map(|text| format!("listener.name.inside.plain.sasl.jaas.config = {}", quoted(text)));
    let text = format!(
        "{cluster}[[node]]\nname = 'kafkanode1'\nid = 1\n[kafka]\njvm_options = [{}]\n[kafka.properties]\n\
         listeners = 'INSIDE://:9092'\nlistener.security.protocol.map = 'INSIDE:SASL_PLAINTEXT'\n\
         inter.broker.listener.name = 'INSIDE'\nsasl.enabled.mechanisms = 'PLAIN'\n\
         sasl.mechanism.inter.broker.protocol = 'PLAIN'\n{}",
        options.join(", "),
        login.unwrap_or_default()
    );
    config::read(&[("test".to_owned(), text)], Some("kafkanode1"), &[]).unwrap_or_else(|error| panic!("{error}"))
}

fn verdict(config: &Config, login: impl FnOnce() -> Option<Login>) -> String {
    match check_logins(config).map(|()| login()) {
        Err(_) => "refused".to_owned(),
        Ok(None) => "no login".to_owned(),
        Ok(Some((user, password))) => format!("{:?} {:?}", user.as_bytes(), password.as_bytes()),
    }
}

#[test]
fn kafka_node_and_java_agree_on_each_file_and_property() {
    budget::take(2, 10);
    let directory = tempfile::tempdir().expect("a directory");
    let written = |name: &str, text: &str| {
        fs::write(directory.path().join(name), text).expect("a file");
        directory.path().join(name).display().to_string()
    };
    let complete = |text: &str| text.replace("M;", "M ;").replace("M ", "a.B required username=\"u\" password=\"p\" ");
    let of_file = |location: &str| {
        let config = config("", Some(location), None);
        verdict(&config, || {
            let file = JaasFile::of(&config, Role::Kafka)?;
            file.login(&fs::read_to_string(&file.path).ok()?, &["inside.KafkaServer", "KafkaServer"], "PLAIN")
        })
    };
    let modules = MODULES.map(|options| format!("a.B required {options};"));
    // What a person reads, the line for Java, and kafka-node's verdict.
    let mut cases = Vec::new();
    for text in modules.iter().map(|module| format!("KafkaServer {{\n{module}\n}};")).chain(FILES.map(complete)) {
        let path = written(&cases.len().to_string(), &text);
        cases.push((text, format!("file {path}"), of_file(&path)));
    }
    for name in ["plain", "a b"] {
        written(name, &complete("KafkaServer { M; };"));
    }
    for location in LOCATIONS.map(|it| it.replace("DIR", &directory.path().display().to_string())) {
        cases.push((location.clone(), format!("file {location}"), of_file(&location)));
    }
    for text in modules.into_iter().chain(PROPERTIES.map(|text| complete(&format!("{text} ")))) {
        let ours = verdict(&config("", None, Some(&text)), || property_login(&text));
        let line = format!("property {}", written(&cases.len().to_string(), &text));
        cases.push((text, line, ours));
    }
    let list = written("cases", &cases.iter().map(|(_, line, _)| line.as_str()).collect::<Vec<_>>().join("\n"));
    let homes = ["KAFKA_NODE_TEST_KAFKA_HOME", "KAFKA_NODE_TEST_KAFKA_3_HOME", "KAFKA_NODE_TEST_KAFKA_4_HOME"];
    let mut java = Command::new(format!("{}/bin/java", provided("KAFKA_NODE_TEST_JAVA_17")));
    java.args(["-Xmx128m", "-XX:TieredStopAtLevel=1"]).args(OPTIONS);
    java.arg(written("Verdicts.java", include_str!("jaas/Verdicts.java"))).arg(list).args(homes.map(provided));
    let output = java.output().expect("Java runs");
    let verdicts = String::from_utf8_lossy(&output.stdout);
    assert_eq!(verdicts.lines().count(), homes.len() * cases.len(), "{}", String::from_utf8_lossy(&output.stderr));
    let all = homes.iter().flat_map(|home| cases.iter().map(move |case| (home, case))).zip(verdicts.lines());
    let differences = all.filter(|((_, (_, _, ours)), theirs)| ours != theirs);
    let differences: Vec<String> = differences
        .map(|((home, (text, _, ours)), theirs)| format!("{home}: {text:?}: kafka-node {ours}, Java {theirs}"))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn a_file_that_no_jvm_reads_stops_nothing() {
    let (file, login) = (Some("/nowhere/jaas.conf"), Some("a.B required;"));
    let stops = |cluster| problems(&config(cluster, file, login)).iter().map(|it| it.stops_start).collect::<Vec<_>>();
    assert_eq!(stops("[cluster]\nid = 'MkU3OEVBNTcwNTJENDM2Qg'\n"), [false]);
    assert_eq!(stops(""), [true], "ZooKeeper's client reads it");
}
