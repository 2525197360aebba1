//! `kafka-node init`: what it writes, and what it leaves alone.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use kafka_node::config::{self, ChosenDefault, DEFAULT_FILE};

/// Whether the command succeeded, and its output.
fn init(file: &Path, arguments: &str) -> (bool, String) {
    // The advised release depends on the newest Java.
    let java = tempfile::tempdir().expect("a directory");
    fs::create_dir(java.path().join("bin")).expect("made");
    fs::write(java.path().join("bin/java"), "").expect("written");
    fs::write(java.path().join("release"), "JAVA_VERSION=\"17.0.1\"").expect("written");
    let script = format!("umask 077; JAVA_HOME=$2 \"$0\" --config \"$1\" --node k1 init {arguments} 2>&1");
    let output =
        Command::new("sh").args(["-c", &script, env!("CARGO_BIN_EXE_kafka-node")]).args([file, java.path()]).output();
    let output = output.expect("a shell");
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn text(file: &Path) -> String {
    fs::read_to_string(file).expect("the file")
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").mode() & 0o777
}

#[test]
fn every_size_and_kind_is_valid_on_every_node() {
    let mut ids = std::collections::BTreeSet::new();
    for (size, voters) in [(1, 1), (2, 1), (3, 3), (6, 3), (7, 3)] {
        for options in ["", "--plaintext", "--separate --secured", "--zookeeper", "--zookeeper --plaintext"] {
            let dir = tempfile::tempdir().expect("a directory");
            let file = dir.path().join("etc/a.toml");
            let hosts: Vec<String> = (1..=size).map(|number| format!("k{number}")).collect();
            let (is_done, said) = init(&file, &format!("{} {options}", hosts.join(" ")));
            assert!(is_done, "{said}");
            assert_eq!([mode(&dir.path().join("etc")), mode(&file)], [0o755, 0o644]);
            let read = |host: &String| config::read(&[("a".to_owned(), text(&file))], Some(host), &[]).expect("valid");
            let (all, is_kraft) = (hosts.iter().map(read).collect::<Vec<_>>(), !options.contains("zookeeper"));
            assert_eq!(all.iter().filter(|config| config.this_node().votes).count(), voters);
            let is_combined = is_kraft && size <= 6 && !options.contains("separate");
            assert_eq!(all[0].this_node().is_combined(), is_combined);
            assert_eq!(said.contains("advises against that for critical clusters"), is_combined, "{said}");
            assert_eq!(text(&file).contains("\ndata_dir = \"/data/controller\"\n"), is_kraft && !is_combined);
            assert_eq!(text(&file).contains("\nmin.insync.replicas = 2\n"), size >= 3);
            let is_secured = !options.contains("plaintext");
            assert_eq!([all[0].security.enabled, file.with_file_name("certs").exists()], [is_secured; 2]);
            assert_eq!(mode(&file.with_file_name("cluster.key")) & 0o037, 0);
            assert_eq!(all[0].cluster_id().is_some_and(|id| ids.insert(id.to_owned())), is_kraft);
            assert_eq!(said.contains("--kafka 4."), is_kraft, "{said}");
        }
    }
}

#[test]
fn reporting_is_offered_or_written() {
    for options in ["", "--report-only", "--report-only --zookeeper --secured"] {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("a.toml");
        let said = init(&file, &format!("k1 k2 k3 {options}")).1;
        assert!(said.starts_with("wrote "), "{said}");
        assert_eq!(said.contains("init --report-only"), options.is_empty(), "{said}");
        let chosen = if options.is_empty() { ChosenDefault::Unset } else { ChosenDefault::Report };
        assert_eq!(ChosenDefault::of(&[("a".to_owned(), text(&file))]), chosen);
    }
}

#[test]
fn the_file_of_the_package_is_replaced_and_keeps_its_mode() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("a.toml");
    fs::write(&file, DEFAULT_FILE).expect("written");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("a mode");
    let said = init(&file, "k1 k2 k3 k4").1.replace(&*dir.path().to_string_lossy(), "/root");
    assert_eq!((mode(&file), fs::read_dir(&dir).expect("a directory").count()), (0o640, 3));
    let written = text(&file);
    insta::assert_snapshot!(said + "\n" + &written.replace(written.split('"').nth(1).expect("the id"), "RANDOM"));
}

#[test]
fn nothing_of_an_operator_is_lost() {
    let dir = tempfile::tempdir().expect("a directory");
    let [file, copy, drop_in] = ["a.toml", "a.toml.orig", "conf.d/b.toml"].map(|name| dir.path().join(name));
    let refused = |old: &str, hosts: &str, words: &str| {
        fs::write(&file, old).expect("written");
        let (is_done, said) = init(&file, hosts);
        assert!(!is_done && said.contains(words) && text(&file) == old, "{said}");
    };
    for old in ["[[node]]\nname = 'a'\nid = 1\n", "no TOML", &DEFAULT_FILE.replace("#port = 9092", "port = 1")] {
        refused(old, "k1", "a.toml has a configuration already");
    }
    refused("", "k1 --separate --zookeeper", "cannot be used with");
    refused("", "k1 --secured --plaintext", "cannot be used with");
    refused("", "k1 K1", "named twice");
    refused("", "a=192.0.2.1 192.0.2.1", "an address of its own");
    refused("", "k1,k2", "with spaces");
    refused("", "k1, k2", "with spaces");
    refused("", "3", "not their number");
    refused("", "k1=192.0.2.1:9092", "leave out the port");
    refused("", "0.0.0.0", "not the address of one machine");
    for hosts in ["k1=", "=k1", "a=b=c", "192.0.2.1=k1", "192.0.2.400", "root@k1", "''"] {
        refused("", hosts, "is not a host name");
    }
    fs::write(&file, "# my notes\n[kafka]\n").expect("written");
    assert!(init(&file, "k2").1.contains("this machine, k1, is not among the nodes"));
    fs::remove_dir_all(dir.path().join("certs")).expect("removed");
    refused("# other notes\n", "k1", "a.toml.orig exists");
    assert_eq!(text(&copy), "# my notes\n[kafka]\n");
    fs::create_dir(dir.path().join("conf.d")).expect("made");
    for own in ["node = [{ name = 'k1', id = 1 }]", "cluster.id = 'a'"] {
        fs::write(&drop_in, own).expect("written");
        refused(DEFAULT_FILE, "k1", "b.toml has a configuration already");
    }
}

#[test]
fn clients_and_ssh_get_the_addresses() {
    for options in ["", "--plaintext", "--zookeeper"] {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("a.toml");
        let (is_done, said) = init(&file, &format!("k1=192.0.2.1 192.0.2.2 2001:db8::3 k4.example.com {options}"));
        assert!(is_done && said.contains("ssh root@2001:db8::3 "), "{said}");
        let config = config::read(&[("a".to_owned(), text(&file))], Some("k1"), &[]).expect("valid");
        let shown = |node: &config::Node| {
            format!("{} {}", node.name, node.client_listener().expect("a listener").advertised.host)
        };
        assert_eq!(
            config.nodes.iter().map(shown).collect::<Vec<_>>(),
            [
                "k1 192.0.2.1",
                "ip-192-0-2-2 192.0.2.2",
                "ip-2001-db8-0-0-0-0-0-3 [2001:db8::3]",
                "k4.example.com k4.example.com"
            ]
        );
    }
}

/// The paths of the files below `dir`.
fn files_below(dir: &Path) -> Vec<String> {
    let found = Command::new("find").arg(dir).args(["-type", "f", "-printf", "%P\\n"]).output().expect("find");
    let mut files = Vec::from_iter(String::from_utf8_lossy(&found.stdout).lines().map(str::to_owned));
    files.sort();
    files
}

#[test]
fn each_node_gets_its_own_files_and_only_a_quorum_member_the_ca() {
    let bundle = ["kafka.login", "keystore.p12", "store.password", "truststore.p12", "zookeeper.jaas"];
    let of_holders = ["_history", "admin.properties", "ca.pem", "truststore.p12"].map(|file| format!("certs/{file}"));
    for (name, options) in [("kafka-node.toml", ""), ("a b.toml", ""), ("kafka-node.toml", "--plaintext")] {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("it's here").join(name);
        let said = init(&file, &format!("k1 k2 k3 k4 {options}")).1;
        let copies = Vec::from_iter(said.lines().filter(|line| line.contains("| ssh ")));
        assert_eq!(copies.len(), 4, "{said}");
        // Each host is a directory.
        let ssh = r#"ssh() { sh -c "$(echo "$2" | sed "s,/etc/kafka-node,$PWD/$1,g")"; }"#;
        let script = format!("{ssh}\n{}", copies.join("\n"));
        let copied = Command::new("sh").args(["-ec", &script]).current_dir(&dir).output().expect("a shell");
        assert!(copied.status.success() && copied.stderr.is_empty(), "{copied:?}");
        for node in ["k1", "k2", "k3", "k4"] {
            let there = dir.path().join(format!("root@{node}"));
            let own = bundle.iter().filter(|_| options.is_empty()).map(|file| format!("certs/{node}/{file}"));
            let mut secrets = Vec::from_iter(own.chain(["cluster.key".to_owned()]));
            let mut expected = vec!["kafka-node.toml".to_owned()];
            if options.is_empty() && node != "k4" {
                let authority = files_below(&file.with_file_name("certs/authority"));
                expected
                    .extend(authority.iter().map(|file| format!("certs/authority/{file}")).chain(of_holders.clone()));
                secrets.extend(["certs/authority/ca.key", "certs/admin.properties"].map(str::to_owned));
                assert!(text(&there.join("certs/admin.properties")).contains("=/etc/kafka-node/certs/truststore.p12"));
            }
            let expected = std::collections::BTreeSet::from_iter(expected.into_iter().chain(secrets.clone()));
            assert_eq!(files_below(&there), Vec::from_iter(expected));
            assert_eq!(text(&there.join("kafka-node.toml")), text(&file));
            for secret in &secrets {
                assert_eq!(fs::read(there.join(secret)).ok(), fs::read(file.with_file_name(secret)).ok());
                assert_eq!(mode(&there.join(secret)) & 0o007, 0, "{secret}");
            }
        }
        assert!(!said.contains(text(&file.with_file_name("cluster.key")).trim()), "{said}");
    }
}

#[test]
fn a_workstation_keeps_the_ca() {
    let dir = tempfile::tempdir().expect("a directory");
    let said = init(&dir.path().join("a.toml"), "k2 k3 k4").1;
    let copies = Vec::from_iter(said.lines().filter(|line| line.contains("| ssh ")));
    assert!(copies.len() == 3 && copies.iter().all(|line| !line.contains("authority")), "{said}");
}

#[test]
fn a_second_attempt_succeeds_and_keeps_the_key_and_the_ca() {
    let dir = tempfile::tempdir().expect("a directory");
    let [file, key, certs] = ["a.toml", "cluster.key", "certs"].map(|name| dir.path().join(name));
    assert!(!init(&file, "k1,k2").0 && files_below(dir.path()).is_empty());
    // An attempt was interrupted, and now the second bundle cannot be written.
    fs::write(dir.path().join(".init-unfinished"), "").expect("written");
    fs::create_dir(&certs).and_then(|()| fs::write(certs.join("k2"), "")).expect("written");
    let (is_done, said) = init(&file, "k1=192.0.2.9 k2=192.0.2.2");
    assert!(!is_done && said.contains("certs/k2") && !file.exists(), "{said}");
    let before = [text(&key), text(&certs.join("ca.pem"))];
    fs::remove_file(certs.join("k2")).expect("removed");

    let (is_done, said) = init(&file, "k1=192.0.2.1 k2=192.0.2.2");
    assert!(is_done && said.contains("kept the existing"), "{said}");
    assert_eq!([text(&key), text(&certs.join("ca.pem"))], before);
    let mut show = Command::new(env!("CARGO_BIN_EXE_kafka-node"));
    let shown = show.arg("--config").arg(&file).args(["cert", "show", "--json"]).output().expect("kafka-node");
    let all: serde_json::Value = serde_json::from_slice(&shown.stdout).expect("JSON");
    assert!(shown.status.success() && !all.to_string().contains("192.0.2.9"), "{all}");
    let days =
        Vec::from_iter(all["certificates"].as_array().expect("a list").iter().map(|it| it["days_left"].as_i64()));
    assert!(days.len() == 3 && days.iter().all(|days| *days > Some(3640)), "{all}");
}

#[test]
fn a_second_cluster_gets_neither_the_secrets_nor_the_bundles_of_the_first() {
    let dir = tempfile::tempdir().expect("a directory");
    assert!(init(&dir.path().join("a.toml"), "k1=192.0.2.1").0);
    let before = files_below(dir.path());
    let (is_done, said) = init(&dir.path().join("b.toml"), "k1=192.0.2.9");
    assert!(!is_done && said.contains("of another cluster"), "{said}");
    assert_eq!(files_below(dir.path()), before);
}
