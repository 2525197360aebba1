//! `kafka-node cert` on a machine that is no node. `tests/kafka` lets Java and librdkafka judge the results.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

const ONE: &str = "[[node]]\nname = 'one'\nid = 1\naddress = '127.0.0.2'\nadvertised = 'One.example'\n";
const TWO: &str = "[[node]]\nname = 'two'\nid = 2\naddress = '::1'\n";

struct Desk(TempDir);

impl Desk {
    fn new(nodes: &str) -> Desk {
        let desk = Desk(tempfile::tempdir().expect("a directory"));
        desk.configure(nodes);
        desk
    }

    fn configure(&self, nodes: &str) {
        let text = format!("{nodes}[security]\nenabled = true\nbundle = {:?}\n", self.at("installed-{node}"));
        fs::write(self.at("kafka-node.toml"), text).expect("written");
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.at("certs").join(name)).expect(name)
    }

    #[track_caller]
    fn run(&self, line: &str, code: i32, wanted: &str) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
        command.arg("--config=kafka-node.toml").args(line.split(' ')).current_dir(self.0.path());
        let output = command.output().expect("kafka-node");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.code() == Some(code) && said.contains(wanted), "{line}: {}\n{said}", output.status);
        said
    }

    fn shown(&self, node: Option<&str>) -> Value {
        let all: Value = serde_json::from_str(&self.run("cert show --json", 0, "")).expect("JSON");
        all["certificates"].as_array().expect("a list").iter().find(|it| it["node"] == json!(node)).expect("it").clone()
    }

    fn shell(&self, script: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script, "sh", "IP:127.0.0.2,DNS:one.example"]).current_dir(self.0.path());
        let output = shell.output().expect("a shell");
        assert!(output.status.success(), "{output:?}");
    }
}

#[test]
fn create_makes_only_what_is_missing() {
    // The cluster's id is still missing, and an earlier command was interrupted.
    let desk = Desk::new(&format!("controller.combined = true\n{ONE}"));
    desk.shell("mkdir -p certs/.authority.new; touch certs/.authority.new/ca.key");
    let said = desk.run("cert create", 0, "/certs/one/* root@127.0.0.2:");
    let secrets: Value = serde_json::from_slice(&desk.read("authority/secrets.json")).expect("JSON");
    assert!(secrets.as_object().expect("a map").values().all(|it| !said.contains(it.as_str().expect("text"))));
    for (name, mode) in [("authority", 0o700), ("one", 0o700), ("one/kafka.login", 0o600), ("admin.properties", 0o600)]
    {
        assert_eq!(desk.at("certs").join(name).metadata().expect(name).permissions().mode() & 0o777, mode, "{name}");
    }
    let before = desk.read("one/keystore.p12");
    desk.run("cert create", 0, "nothing was changed");
    desk.shell("rm certs/one/zookeeper.jaas");
    desk.configure(&format!("{ONE}{TWO}"));
    desk.run("cert create", 0, "root@[::1]:");
    assert_eq!(desk.read("one/keystore.p12"), before);
    assert_eq!(desk.read("one/zookeeper.jaas"), desk.read("two/zookeeper.jaas"));
    assert_eq!(desk.shown(Some("one"))["names"], json!(["127.0.0.2", "one", "one.example"]));
    assert_eq!(desk.shown(Some("two"))["names"], json!(["::1", "two"]));
}

#[test]
fn a_cluster_never_gets_a_second_authority() {
    let desk = Desk::new(ONE);
    desk.run("cert renew", 1, "there is no CA");
    desk.run("cert create", 0, "");
    desk.shell("rm certs/authority/ca.key");
    desk.run("cert create", 0, "nothing was changed");
    desk.run("cert renew", 1, "restore it");
    desk.shell("rm -r certs/authority certs/*.*");
    desk.run("cert create", 1, "second CA");
    // A node has only its own bundle.
    desk.shell("mv certs/one installed-one; rmdir certs");
    desk.run("cert create", 1, "second CA");
    assert_eq!(desk.shown(Some("one"))["subject"], "CN=one");
    Desk::new(&ONE.replace("'one'", "'authority'")).run("cert create", 1, "reserved");
}

#[test]
fn renew_keeps_the_names_and_adds_new_ones() {
    let desk = Desk::new(ONE);
    desk.run("cert create --days 5 --name LB.example", 0, "");
    let before = desk.shown(Some("one"));
    desk.shell("chmod 640 certs/one/keystore.p12");
    desk.configure(&ONE.replace("One.example", "address"));
    desk.run("cert renew one three", 1, "no [[node]]");
    desk.run("cert renew one", 0, "without a restart");
    let after = desk.shown(Some("one"));
    assert!(after["names"] == before["names"] && after["days_left"].as_i64() > Some(3640), "{after}");
    desk.shell("test $(stat -c %a certs/one/keystore.p12) = 640");
    desk.configure(&ONE.replace("One.example", "new.example"));
    desk.run("cert create", 0, "\nwarning: one: ");
    desk.run("cert show", 1, "not valid for new.example");
    desk.run("cert renew", 0, "roll restart");
    desk.run("cert create --name 127.0.0.9", 0, "lacks the name 127.0.0.9");
    desk.run("cert renew --name lb:9094", 2, "without a port");
    desk.run("cert renew --name 127.0.0.9", 0, "roll restart");
    desk.run("cert show", 0, "127.0.0.2, 127.0.0.9, lb.example, new.example, one, one.example");
}

#[test]
fn an_authority_that_expires_is_renewed_and_its_old_certificate_still_works() {
    let desk = Desk::new(ONE);
    desk.run("cert create", 0, "");
    desk.shell(
        "openssl x509 -in certs/ca.pem -signkey certs/authority/ca.key -days 9 -out old.pem
        cp old.pem certs/authority/ca.pem",
    );
    desk.configure(&format!("{ONE}{TWO}"));
    desk.run("cert create", 1, "cert renew first");
    desk.run("cert renew", 0, "The CA was renewed too");
    assert!([None, Some("two")].into_iter().all(|node| desk.shown(node)["days_left"].as_i64() > Some(3600)));
    desk.shell(
        "openssl pkcs12 -in certs/two/keystore.p12 -passin file:certs/two/store.password -nokeys -out two.pem
        openssl verify -x509_strict -purpose sslserver -CAfile old.pem two.pem
        openssl verify -purpose sslclient -attime $(($(date +%s) - 50000)) -CAfile certs/ca.pem two.pem",
    );
}

#[test]
fn import_takes_pem_as_people_save_it_and_refuses_what_would_not_work() {
    let desk = Desk::new(&format!("{ONE}{TWO}"));
    desk.shell(include_str!("../stores/foreign.sh"));
    let import = |node: &str, cert: &str, key: &str, code, wanted: &str| {
        desk.run(&format!("cert import {node} --cert {cert} --key {key} --ca root.pem"), code, wanted)
    };
    import("two", "ec.pem", "ec.key", 1, "not valid for");
    import("one", "ec.pem", "middle.key", 1, "key");
    import("one", "ec.pem", "sealed.key", 1, "encrypted");
    import("one", "ec.key", "ec.pem", 1, "expected certificates");
    import("one", "alone.pem", "ec.key", 1, "intermediate certificate is missing");
    desk.run("cert import one --cert alone.pem --key ec.key --ca middle.pem", 1, "lacks the root");
    assert!(!desk.at("certs").exists());
    import("one", "rsa.pem", "rsa.key", 0, "created");
    assert_eq!(desk.shown(Some("one"))["subject"], "CN=rsa");
    import("one", "rsa.pem", "rsa.key", 0, "without a restart");
    desk.run("cert create", 1, "cert import two");

    desk.shell("rm -r certs");
    desk.run("cert create", 0, "");
    import("one", "ec.pem", "ec.key", 1, "cert trust");
    desk.run("cert trust root.pem", 0, "two/truststore.p12");
    import("one", "ec.pem", "ec.key", 0, "roll restart");
    desk.run("cert renew", 0, "one has another CA");
    assert_eq!(desk.shown(Some("one"))["subject"], "CN=ec");
}

#[test]
fn check_names_the_command_for_a_missing_bundle() {
    let said = Desk::new(ONE).run("--node=one check", 1, "kafka-node cert create");
    assert_eq!(said.matches("secret-unreadable").count(), 1, "{said}");
}

#[test]
fn a_renewed_root_replaces_the_old_one_and_an_unused_one_may_expire() {
    let desk = Desk::new(ONE);
    desk.shell(include_str!("../stores/foreign.sh"));
    desk.shell(
        "openssl req -x509 -key root.key -subj /CN=root -days 3000 -out new.pem
        openssl req -new -key rsa.key -subj /CN=gone | openssl x509 -req -signkey rsa.key -days -1 -out gone.pem",
    );
    for ca in ["root", "new", "root"] {
        desk.run(&format!("cert import one --cert ec.pem --key ec.key --ca {ca}.pem"), 0, "");
    }
    desk.run("cert trust root.pem", 0, "");
    desk.shell("cmp new.pem certs/ca.pem");
    // Within the second of its creation, it has all its days.
    let shown = desk.run("cert show", 0, "");
    assert!(shown.contains("2999  CN=root") || shown.contains("3000  CN=root"), "{shown}");
    desk.run("cert trust gone.pem", 0, "");
    desk.run("cert show", 0, "CN=gone");
}

#[test]
fn create_spreads_changed_passwords() {
    let desk = Desk::new(ONE);
    desk.run("cert create", 0, "");
    desk.shell(r#"sed -i '/"store"/!s/: "[^"]*"/: "q7Zx"/' certs/authority/secrets.json"#);
    assert!(!desk.run("cert create", 0, "stop all nodes").contains("q7Zx"));
    desk.shell("for file in admin.properties one/kafka.login one/zookeeper.jaas; do grep q7Zx certs/$file; done");
}

#[test]
fn a_path_that_all_nodes_share_has_only_the_bundle_of_this_one() {
    let desk = Desk::new(&format!("{ONE}{TWO}"));
    desk.run("cert create", 0, "");
    desk.shell("sed -i 's/-{node}//' kafka-node.toml; mv certs/one installed");
    desk.run("--node=one cert show", 0, "one.example");
}

#[test]
fn a_node_that_returns_gets_the_authorities_that_it_has_missed() {
    let desk = Desk::new(&format!("{ONE}{TWO}"));
    desk.shell(include_str!("../stores/foreign.sh"));
    desk.run("cert create", 0, "");
    desk.configure(ONE);
    desk.run("cert trust root.pem", 0, "");
    desk.configure(TWO);
    desk.run("cert create", 0, "two/truststore.p12");
    desk.run("cert show", 0, "CN=root");
    desk.run("cert create", 0, "nothing was changed");
}

#[test]
fn a_damaged_file_has_a_remedy() {
    let desk = Desk::new(ONE);
    desk.run("cert create", 0, "");
    desk.shell(": >certs/one/kafka.login");
    desk.run("cert show", 1, "kafka.login: the file is empty");
    desk.run("cert create", 0, "one/kafka.login");
    desk.shell(": >certs/one/keystore.p12");
    desk.run("cert renew", 1, "remove it");
    desk.shell("rm certs/one/keystore.p12");
    desk.run("cert renew", 0, "");
    desk.run("cert show", 0, "");
}

#[test]
fn create_corrects_the_path_of_the_trust_store_after_a_move() {
    let desk = Desk::new(ONE);
    desk.run("cert create", 0, "");
    desk.shell("mv certs moved");
    desk.run("cert create --dir moved", 0, "admin.properties");
    desk.shell("grep moved/truststore.p12 moved/admin.properties");
}

#[test]
fn a_new_node_gets_the_alias_of_the_cluster() {
    let desk = Desk::new(ONE);
    desk.run("cert create --name lb.example", 0, "");
    desk.configure(&format!("{ONE}{TWO}"));
    desk.run("cert create", 0, "");
    assert_eq!(desk.shown(Some("two"))["names"], json!(["::1", "lb.example", "two"]));
}

#[test]
fn an_intermediate_that_ends_first_is_shown_first() {
    let desk = Desk::new(ONE);
    desk.shell(
        &include_str!("../stores/foreign.sh").replace("-days 30", "-days $(test $1 = middle && echo 3 || echo 50)"),
    );
    desk.run("cert import one --cert ec.pem --key ec.key --ca root.pem", 0, "");
    let first = desk.shown(None);
    assert!(first["subject"] == "CN=middle" && first["days_left"].as_i64() <= Some(3), "{first}");
}

#[test]
fn passwords_changes_only_what_was_asked_for() {
    let desk = Desk::new(ONE);
    desk.run("cert create", 0, "");
    let node_login =
        || String::from_utf8_lossy(&desk.read("one/kafka.login")).split(" user_").next().map(str::to_owned);
    let state = || (desk.read("admin.properties"), node_login(), desk.read("one/zookeeper.jaas"));
    let key = desk.read("one/keystore.p12");
    for (option, changes) in
        [(" --admin", [true, false, false]), ("", [true, true, false]), (" --zookeeper", [true; 3])]
    {
        let before = state();
        desk.run(&format!("cert passwords{option}"), 0, "kafka-node apply");
        let after = state();
        assert_eq!([before.0 != after.0, before.1 != after.1, before.2 != after.2], changes, "{option}");
        desk.run("cert create", 0, "nothing was changed");
    }
    assert_eq!(desk.read("one/keystore.p12"), key);
    for value in ["", "a\\\\\"b"] {
        desk.shell(&format!(r#"sed -i '/"node"/s/: ".*"/: "{value}"/' certs/authority/secrets.json"#));
        desk.run("cert create", 1, "node must be letters and digits");
    }
}

#[test]
fn a_lost_authority_is_replaced_on_a_node_that_has_only_its_bundle() {
    let desk = Desk::new(&format!("{ONE}{TWO}"));
    desk.run("cert create --name lb.example", 0, "");
    let (login, old) = (desk.read("one/kafka.login"), desk.read("ca.pem"));
    desk.shell("rm -r certs/authority certs/two certs/*.*");
    desk.run("cert renew", 1, "cert new-authority");
    desk.run("cert new-authority", 0, "two/truststore.p12 root@");
    assert!(desk.read("ca.pem").starts_with(&old) && desk.read("ca.pem") != old);
    desk.run("cert withdraw", 1, "cert renew first");
    desk.run("cert renew", 0, "");
    desk.run("cert withdraw", 0, "Withdrawn");
    assert_eq!(desk.read("two/kafka.login"), login);
    assert_eq!(desk.shown(Some("two"))["names"], json!(["::1", "lb.example", "two"]));
    desk.shell("test $(grep -c BEGIN certs/ca.pem) = 1");
    assert_ne!(desk.read("ca.pem"), old);
    let all: Value = serde_json::from_str(&desk.run("cert show --json", 0, "")).expect("JSON");
    assert_eq!(all["certificates"].as_array().map(Vec::len), Some(3), "{all}");
}

#[test]
fn client_keeps_its_password_prints_none_and_follows_the_ca() {
    let desk = Desk::new(ONE);
    desk.run("cert client app", 1, "there is no CA");
    desk.run("cert create", 0, "");
    let text = |kind: &str| String::from_utf8(desk.read(&format!("_clients/app.{kind}"))).expect("text");
    let settings = || serde_json::from_str::<Value>(&text("json")).expect("JSON");
    let password = || settings()["sasl.password"].as_str().expect("a password").to_owned();
    let said = desk.run("cert client app --topic a --topic b --group c", 0, "--entity-name app");
    assert!(said.contains("--consumer --topic a --topic b --group c") && !said.contains(&password()), "{said}");
    for kind in ["properties", "json", "kcat", "scram"] {
        let mode = desk.at(&format!("certs/_clients/app.{kind}")).metadata().expect(kind).permissions().mode();
        assert!(text(kind).contains(&password()) && mode & 0o777 == 0o600, "{kind}");
    }
    assert_eq!(settings()["bootstrap.servers"], "One.example:9094");

    assert!(text("properties").contains("\nacks=all\n"));
    assert!(text("properties").contains("\nsend.buffer.bytes=-1\n") && !text("properties").contains("timeout"));
    desk.run("cert client app --producer", 0, "");
    assert!(text("properties").contains("\nrequest.timeout.ms=3500\n"));
    assert_eq!(settings()["enable.idempotence"], "true");

    let first = password();
    desk.run("cert new-authority", 0, "run kafka-node cert client USER");
    desk.run("cert client app", 0, "--topic TOPIC --group GROUP");
    assert_eq!(
        (password(), &settings()["ssl.ca.pem"]),
        (first.clone(), &json!(String::from_utf8(desk.read("ca.pem")).ok()))
    );
    assert_eq!(text("properties").matches("BEGIN CERTIFICATE").count(), 2);
    assert_eq!(settings()["socket.timeout.ms"], "4000");
    desk.shell("echo edited >certs/_clients/app.properties");
    desk.run("cert client app", 1, "--new-password");
    desk.run("cert client app --new-password", 75, "only the files have the new password");
    assert!(password() != first && text("properties").contains(&password()));

    for words in
        ["admin", "kafka-node-2", "../x", "a --topic *", "a --topic __kafka_node", "a --topic a,b", "a --group a/b"]
    {
        desk.run(&format!("cert client {words}"), 2, "invalid value");
    }
}
