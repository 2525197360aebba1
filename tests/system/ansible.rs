//! The Ansible role: ansible-lint's verdict, the configuration that it writes, and the commands that it runs. The test
//! bed runs the whole role.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use serde_json::json;
use tempfile::TempDir;

use crate::output;

const ANSIBLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/ansible");

#[test]
fn ansible_lint_finds_nothing() {
    // It writes a cache beside the files.
    let dir = tempfile::tempdir().expect("a directory");
    output(Command::new("cp").arg("-r").arg(ANSIBLE).arg(dir.path()));
    let mut lint = Command::new("ansible-lint");
    lint.args(["--offline", "--strict", "--profile=production", "site.yml"]);
    output(lint.current_dir(dir.path().join("ansible")).env("HOME", dir.path()));
}

#[test]
fn any_text_of_the_inventory_arrives_in_the_configuration() {
    let dir = tempfile::tempdir().expect("a directory");
    let odd = "a \"b\" \\n 'c' = ü 😀\n[x] # y\t";
    let config = json!({
        "cluster": { "name": "007" },
        "kafka": {
            "heap": "2g",
            "jvm_options": ["-Da=1,2", { "template": "-Db={name}" }],
            "client.listener": "auto",
            "properties": { "a": odd, "a.b": 2, "a.c": false, "a.d": 0.5 },
        },
        "zookeeper.environment": { "A": "1" },
    });
    let entry = json!({ "address": "192.0.2.2", "properties": { "broker.rack": "a" } });
    let hosts = json!({ "k2": { "kafka_node_id": "2", "kafka_node_entry": entry }, "k1": { "kafka_node_id": 1 } });
    let python = "{{ ansible_playbook_python }}";
    let variables = json!({ "kafka_node_group": "kafka", "kafka_node_config": config, "kafka_node_certs": "certs", "ansible_python_interpreter": python });
    let (inventory, file) = (dir.path().join("inventory.json"), dir.path().join("kafka-node.toml"));
    fs::write(&inventory, json!({ "kafka": { "hosts": hosts, "vars": variables } }).to_string()).expect("written");
    let arguments = format!("src={ANSIBLE}/roles/kafka_node/templates/kafka-node.toml.j2 dest={}", file.display());
    let mut ansible = Command::new("ansible");
    ansible.args(["k1", "--connection=local", "--module-name=template", "--args", &arguments, "--inventory"]);
    output(ansible.arg(inventory).env("HOME", dir.path()).env("ANSIBLE_REMOTE_TMP", dir.path()));

    let text = fs::read_to_string(file).expect("the configuration");
    let found: serde_json::Value = toml::from_str(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    let mut kafka = config["kafka"].clone();
    kafka.as_object_mut().expect("a table").remove("client.listener");
    kafka["client"] = json!({ "listener": "auto" });
    let second = json!({ "name": "k2", "id": 2, "address": "192.0.2.2", "properties": { "broker.rack": "a" } });
    let expected = json!({
        "node": [{ "name": "k1", "id": 1 }, second],
        "cluster": { "name": "007" },
        "kafka": kafka,
        "security": { "enabled": true },
        "zookeeper": { "environment": { "A": "1" } },
    });
    assert_eq!(found, expected, "{text}");
    kafka_node::config::read(&[("kafka-node.toml".into(), text)], Some("k1"), &[]).expect("kafka-node accepts it");
}

#[test]
fn java_and_the_source_of_kafka_follow_from_the_release() {
    let url = "https://mirror.example/kafka_2.13-4.4.0.tgz";
    let cases = [
        ("Debian", "22", "4.4.0", "openjdk-17-jre-headless", false),
        ("Debian", "13", "4.4.0", "default-jre-headless", false),
        ("RedHat", "9", url, "java-17-openjdk-headless", false),
        ("RedHat", "10", "4.4.0", "java-21-openjdk-headless", false),
        ("RedHat", "10", "3.9.1", "java-21-openjdk-headless", false),
        ("RedHat", "7", "files/kafka_2.13-4.4.0.tgz", "", true),
        ("RedHat", "9", "kafka_2.13-2.6.0.tgz", "java-11-openjdk-headless", true),
    ];
    let tasks = cases.map(|(family, major, release, java, is_copied)| {
        let archive = if is_copied { release } else { "" };
        let that = [format!("kafka_node_java_package == '{java}'"), format!("kafka_node_archive == '{archive}'")];
        let facts = json!({ "os_family": family, "distribution_major_version": major });
        json!({ "assert": { "that": that }, "vars": { "ansible_facts": facts, "kafka_node_kafka": release } })
    });
    let files = ["defaults", "vars"].map(|name| format!("{ANSIBLE}/roles/kafka_node/{name}/main.yml"));
    let play = json!([{ "hosts": "localhost", "gather_facts": false, "vars_files": files, "tasks": tasks }]);
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("play.yml"), play.to_string()).expect("written");
    output(Command::new("ansible-playbook").arg("play.yml").current_dir(&dir).env("HOME", dir.path()));
}

/// A fake of both kafka-node and systemctl. It notes each command that matters with its host.
const FAKE: &str = r#"#!/bin/sh
case $* in
*show*) printf 'LoadState=loaded\nActiveState=%s\nMainPID=%s\n' "$STATE" "$(echo "$STATE" | grep -cx active)" ;;
*is-enabled*) echo enabled ;;
*preview) grep -q retention "$2" && [ "$HOST" = k3 ] && echo 'it deletes orders' && exit 1; exit 0 ;;
*check*) code=directory-missing
  grep -q eight "$2" && [ "$HOST" = k3 ] && code=setting-refused
  [ "$STATE" = active -o -e "$(dirname "$0")/$HOST.kafka" ] || code=kafka-home
  echo '{"findings": [{"code": "'$code'", "weight": "refuse", "text": "a", "remedy": "b"}]}'; exit 1 ;;
*draft\ setup*) touch "$(dirname "$0")/$HOST.kafka"; echo '{"steps": []}' ;;
setup*) echo "$HOST $*" >>"$(dirname "$0")/calls"
  grep -q cluster "$(dirname "$0")/$HOST.toml" && state=already || state=left
  echo '{"steps": [{"what": "[cluster] id in a", "deeds": [], "words": "it is not set", "state": "'$state'"}]}' ;;
*) echo "$HOST $*" >>"$(dirname "$0")/calls"
  code=$(echo "$REFUSALS," | cut -d, -f"$(wc -l <"$(dirname "$0")/calls")")
  [ -n "$code" ] && echo '{"refusals": [{"code": "'$code'"}]}' && exit 1
  echo "{\"changed\": true, \"steps\": [{}], \"irreversible\": [$LOSS]}" ;;
esac
"#;

/// Runs the role's last tasks on the hosts k1 to k3, of which k1 leaves. Returns their commands in order.
fn commands(running: &[&str], options: &[&str]) -> Vec<String> {
    let (dir, failure) = play("apply", running, options);
    assert_eq!(failure, "");
    calls(&dir)
}

fn calls(dir: &TempDir) -> Vec<String> {
    fs::read_to_string(dir.path().join("calls")).unwrap_or_default().lines().map(str::to_owned).collect()
}

/// Runs one file of the role's `tasks`. Returns the directory of the hosts' files, and the output of a failure.
fn play(tasks: &str, running: &[&str], options: &[&str]) -> (TempDir, String) {
    play_in(tempfile::tempdir().expect("a directory"), tasks, running, options)
}

fn play_in(dir: TempDir, tasks: &str, running: &[&str], options: &[&str]) -> (TempDir, String) {
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("written");
    for program in ["kafka-node", "systemctl"] {
        write(program, FAKE);
        fs::set_permissions(dir.path().join(program), fs::Permissions::from_mode(0o755)).expect("a mode");
    }
    let host = |name, leaves| json!({ "kafka_node_runs": running.contains(&name), "kafka_node_entry": leaves });
    let hosts = json!({
        "k1": host("k1", json!({ "leaves": true })),
        "k2": host("k2", json!({ "leaves": false })),
        "k3": { "kafka_node_runs": running.contains(&"k3") },
    });
    let variables = json!({ "ansible_python_interpreter": "{{ ansible_playbook_python }}", "kafka_node_id": 1, "kafka_node_plaintext": true });
    write("inventory.json", &json!({ "kafka": { "hosts": hosts, "vars": variables } }).to_string());
    let environment = json!({
        "PATH": "{{ playbook_dir }}:/usr/bin:/bin",
        "HOST": "{{ inventory_hostname }}",
        "LOSS": "{{ loss | default('') }}",
        "REFUSALS": "{{ codes | default('') }}",
        "STATE": "{{ 'active' if kafka_node_runs else 'inactive' }}",
    });
    let tasks = json!([{ "import_role": { "name": "kafka_node", "tasks_from": tasks } }]);
    let play = json!([{ "hosts": "kafka", "any_errors_fatal": true, "gather_facts": false, "environment": environment, "tasks": tasks }]);
    write("play.yml", &play.to_string());
    let mut ansible = Command::new("ansible-playbook");
    ansible.args(["--connection=local", "--forks=1", "--inventory=inventory.json", "play.yml"]).args(options);
    ansible.env("ANSIBLE_ROLES_PATH", format!("{ANSIBLE}/roles")).env("ANSIBLE_REMOTE_TMP", dir.path());
    ansible.args(["--extra-vars", r#"{"kafka_node_file": "{{ playbook_dir }}/{{ inventory_hostname }}.toml"}"#]);
    ansible.args(["--extra-vars", r#"{"kafka_node_key_file": "{{ playbook_dir }}/{{ inventory_hostname }}.key"}"#]);
    ansible.args(["--extra-vars", r#"{"kafka_node_owner": {"group": "root"}}"#]);
    let said = ansible.current_dir(dir.path()).env("HOME", dir.path()).stdin(Stdio::null()).output().expect("Ansible");
    let failure = if said.status.success() { Vec::new() } else { [said.stdout, said.stderr].concat() };
    (dir, String::from_utf8_lossy(&failure).into_owned())
}

#[test]
fn one_host_applies_and_a_host_that_leaves_is_not_started() {
    let [start2, start3] = ["k2 --no-block start kafka-node", "k3 --no-block start kafka-node"];
    let [wait2, wait3] = ["k2 status --wait 15m", "k3 status --wait 15m"];
    let [ask, apply, verify] = ["k2 apply --dry-run --json", "k2 apply --yes --json --reversible", "k2 verify"];
    assert_eq!(commands(&[], &[]), [start2, start3, wait2, wait3, ask, apply, verify]);
    assert_eq!(commands(&["k2"], &["--limit=!k1"]), [start3, ask, apply, wait3, verify]);
    assert_eq!(commands(&["k2", "k3"], &["--check"]), [ask]);
    assert_eq!(commands(&["k2"], &["--limit=k3"]), [start3, wait3]);
}

#[test]
fn what_cannot_be_undone_needs_a_variable_and_reaches_no_host_without_it() {
    let (all, allowed) = (["k1", "k2", "k3"], "--extra-vars=kafka_node_allow_irreversible=true");
    let shorter = r#"--extra-vars={"kafka_node_config": {"kafka": {"properties": {"log.retention.hours": 1}}}}"#;
    let (dir, failure) = play("configure", &all, &[shorter]);
    assert!(failure.contains("No host got the new configuration. it deletes orders."), "{failure}");
    let files = fs::read_dir(dir.path()).expect("a directory").flatten().map(|file| file.file_name());
    assert_eq!(files.filter(|name| name.to_string_lossy().contains(".toml")).count(), 0);

    let pending = r#"--extra-vars={"loss": "\"it deletes orders\""}"#;
    let (dir, failure) = play("apply", &all, &[pending]);
    assert!(failure.contains("This cannot be undone: it deletes orders."), "{failure}");
    assert_eq!(calls(&dir), ["k2 apply --dry-run --json"]);
    assert_eq!(commands(&all, &[pending, allowed])[1], "k2 apply --yes --json --allow-irreversible");
}

#[test]
fn only_a_new_cluster_must_choose_between_certificates_and_plaintext() {
    let [limit, undecided] = ["--limit=k2", "--extra-vars=kafka_node_plaintext=false"];
    let (dir, failure) = play("configure", &[], &[limit, undecided]);
    assert!(failure.contains("set kafka_node_plaintext: true") && !dir.path().join("k2.toml").exists(), "{failure}");
    let (dir, failure) = play_in(dir, "configure", &[], &[limit, "--extra-vars=kafka_node_certs=certs"]);
    assert!(failure.contains("Remove either"), "{failure}");
    fs::write(dir.path().join("k2.toml"), "[[node]]\nname = 'k2'\nid = 1\n").expect("written");
    assert_eq!(play_in(dir, "configure", &[], &[limit, undecided]).1, "");
}

#[test]
fn all_hosts_get_one_key_and_none_is_replaced() {
    let (dir, failure) = play("key", &[], &["--limit=k2"]);
    let file = |name: &str| dir.path().join(format!("{name}.key"));
    let files = ["k1", "k2", "k3"].map(file);
    assert!(failure.is_empty() && !files[1].exists(), "{failure}");
    let keys = || files.each_ref().map(|file| fs::read_to_string(file).expect("a key"));
    let (dir, failure) = play_in(dir, "key", &[], &[]);
    assert_eq!(failure, "");
    let [key, ..] = keys();
    assert!(key.trim().len() >= 32 && keys().iter().all(|it| *it == key));

    fs::remove_file(&files[0]).expect("removed");
    let (dir, failure) = play_in(dir, "key", &[], &[]);
    assert!(failure.is_empty() && keys().iter().all(|it| *it == key), "{failure}");
    assert!(files.iter().all(|file| file.metadata().expect("a key").permissions().mode() & 0o777 == 0o640));

    fs::write(&files[2], "another").expect("written");
    let (_dir, failure) = play_in(dir, "key", &[], &["-vvv", "--diff"]);
    assert!(failure.contains("differs between k1, k2, k3") && !failure.contains(key.trim()), "{failure}");
    assert_eq!(keys(), [key.as_str(), &key, "another"]);
}

#[test]
fn the_role_waits_for_a_silent_node_but_does_not_retry_a_refusal() {
    let (dir, failure) = play("apply", &["k1", "k2", "k3"], &["--extra-vars=codes=node-silent,setting-refused"]);
    assert!(failure.contains("setting-refused"), "{failure}");
    assert_eq!(calls(&dir), ["k2 apply --dry-run --json"; 2]);
}

mod variants {
    use super::*;

    #[test]
    fn what_kafka_refuses_on_one_host_reaches_no_host() {
        let config = json!({ "kafka": { "properties": { "num.io.threads": "eight" } } });
        let variables = json!({ "kafka_node_config": config, "kafka_node_allow_irreversible": true }).to_string();
        for running in [&["k1", "k2", "k3"][..], &[]] {
            let (dir, failure) = play("configure", running, &["--extra-vars", &variables]);
            assert!(failure.contains("No host got the new configuration. setting-refused: a; b."), "{failure}");
            let files = fs::read_dir(dir.path()).expect("a directory").flatten().map(|file| file.file_name());
            assert_eq!(files.filter(|name| name.to_string_lossy().contains(".toml")).count(), 0);
            assert_eq!(dir.path().join("k3.kafka").exists(), running.is_empty());
        }
    }

    #[test]
    fn a_run_for_one_host_is_refused_only_if_the_configuration_has_changed() {
        let run = |dir, running: &[&str], option: &str| {
            let config = json!({ "kafka": { "jvm_options": [option] } });
            let variables = json!({ "kafka_node_config": config });
            play_in(dir, "configure", running, &["--limit=k2", "--extra-vars", &variables.to_string()])
        };
        let (dir, failure) = run(tempfile::tempdir().expect("a directory"), &[], "-Xss1m");
        assert_eq!(failure, "");
        let (dir, failure) = run(dir, &["k2"], "-Xss1m");
        assert_eq!(failure, "");
        let (_, failure) = run(dir, &["k2"], "-Xss2m");
        assert!(failure.contains("The configuration has changed."), "{failure}");
    }

    #[test]
    fn the_hosts_download_kafka_4_and_the_inventory_must_have_their_id() {
        let run = |dir, config: serde_json::Value| {
            let hosts = json!(["k2"]);
            let variables =
                json!({ "kafka_node_kafka": "4.4.0", "kafka_node_config": config, "kafka_node_staying": hosts });
            play_in(dir, "configure", &[], &["--limit=k2", "--extra-vars", &variables.to_string()])
        };
        let (dir, failure) =
            run(tempfile::tempdir().expect("a directory"), json!({ "cluster": { "id": "<your id>" } }));
        assert!(failure.contains("Give the cluster its own id"), "{failure}");
        let (dir, failure) = run(dir, json!({}));
        assert!(failure.contains("Kafka 4 needs cluster.id in kafka_node_config: it is not set"), "{failure}");

        let file = dir.path().join("k2.toml");
        let text = || fs::read_to_string(&file).expect("the file");
        let migrated = kafka_node::config::rewritten("k2.toml", &text(), "orders").expect("what setup writes");
        fs::write(&file, &migrated).expect("written");
        let (dir, failure) = run(dir, json!({}));
        assert!(failure.contains("Set cluster: {id: 'orders'}") && text() == migrated, "{failure}");

        let (dir, failure) = run(dir, json!({ "cluster": { "id": "other" } }));
        assert!(failure.contains("Set cluster: {id: 'orders'}") && text() == migrated, "{failure}");

        let (dir, failure) = run(dir, json!({ "cluster": { "id": "orders" } }));
        assert_eq!(failure, "");
        assert_eq!(calls(&dir).last().expect("a call"), "k2 setup --json --yes --kafka 4.4.0");
    }

    #[test]
    fn the_role_makes_and_copies_bundles_once_adds_a_node_and_makes_no_second_authority() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_kafka-node"), at("kafka-node")).expect("a link");
        let tasks = json!([{ "import_role": { "name": "kafka_node", "tasks_from": "bundles" } }]);
        let environment = json!({ "PATH": "{{ playbook_dir }}:/usr/bin:/bin" });
        let play = json!([{ "hosts": "kafka", "any_errors_fatal": true, "gather_facts": false, "environment": environment, "tasks": tasks }]);
        fs::write(at("play.yml"), play.to_string()).expect("written");
        let run = |hosts: serde_json::Value, certs: &str, limit: &str| {
            fs::write(at("inventory.json"), json!({ "kafka": { "hosts": hosts } }).to_string()).expect("written");
            let variables = json!({
                "ansible_python_interpreter": "{{ ansible_playbook_python }}",
                "kafka_node_certs": certs,
                "kafka_node_config": { "security": { "bundle": at("hosts/{node}") } },
                "kafka_node_owner": { "user": nix::unistd::getuid().to_string(), "group": nix::unistd::getgid().to_string() },
            });
            let mut ansible = Command::new("ansible-playbook");
            ansible.args([
                "--connection=local",
                "--inventory=inventory.json",
                "play.yml",
                "--diff",
                "-vvv",
                "--limit",
                limit,
            ]);
            ansible.args(["--extra-vars", &variables.to_string()]).current_dir(dir.path()).env("HOME", dir.path());
            ansible.env("ANSIBLE_ROLES_PATH", format!("{ANSIBLE}/roles")).env("ANSIBLE_REMOTE_TMP", dir.path());
            let said = ansible.stdin(Stdio::null()).output().expect("Ansible");
            (said.status.success(), String::from_utf8_lossy(&[said.stdout, said.stderr].concat()).into_owned())
        };
        let read = |name: &str| fs::read(at(name)).expect(name);
        let (is_done, said) = run(json!({ "k1": { "kafka_node_id": 1 } }), "certs", "all");
        assert!(is_done && !said.contains(String::from_utf8_lossy(&read("hosts/k1/store.password")).trim()), "{said}");

        // The first host runs the command, so nothing changes for k1.
        let both = json!({ "k0": { "kafka_node_id": 2, "kafka_node_entry": { "name": "new" } }, "k1": { "kafka_node_id": 1 } });
        let (is_done, said) = run(both.clone(), "certs", "all");
        assert!(is_done && said.lines().any(|line| line.starts_with("k1 ") && line.contains("changed=0")), "{said}");
        assert_eq!(read("hosts/new/keystore.p12"), read("certs/new/keystore.p12"));
        assert_eq!(read("hosts/new/kafka.login"), read("hosts/k1/kafka.login"));

        fs::remove_dir_all(at("hosts/new")).expect("removed");
        let (is_done, said) = run(both.clone(), "lost", "k0");
        assert!(!is_done && said.contains("only a run for all hosts") && !at("lost").exists(), "{said}");

        fs::write(at("k1.toml"), "node = [{ name = 'k1', id = 1 }, { name = 'new', id = 2 }]").expect("written");
        for (verb, refusal) in [("renew", "is newer than"), ("passwords", "is not from")] {
            let change = format!("cp -r certs before-{verb} && ./kafka-node --config k1.toml cert {verb}");
            assert!(
                Command::new("sh").args(["-c", &change]).current_dir(&dir).output().expect("a shell").status.success()
            );
            let (is_done, said) = run(both.clone(), "certs", "k1");
            assert!(is_done, "{said}");
            let (is_done, said) = run(both.clone(), &format!("before-{verb}"), "k1");
            assert!(!is_done && said.contains(refusal), "{said}");
        }
        assert_eq!(read("hosts/k1/kafka.login"), read("certs/k1/kafka.login"));
        assert_eq!(read("hosts/k1/keystore.p12"), read("certs/k1/keystore.p12"));

        let (is_done, said) = run(both, "lost", "all");
        assert!(!is_done && said.contains("Restore that directory") && !at("lost").exists(), "{said}");
    }
}
