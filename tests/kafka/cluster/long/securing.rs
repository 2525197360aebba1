//! `[security] enabled` on real clusters: new ones, running ones under load, the way back, and on to Kafka 4.

pub mod clients;
pub mod later;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kafka_node::cluster::preconditions::security_phase;
use kafka_node::config::security::SecurityPhase;
use serde_json::Value;
use zookeeper_client::{Acls, Client, CreateMode, Error};

use self::clients::{Load, Strangers, allow, certs, create_topic, create_user};
use super::last_copy::{KAFKA_4, kraft_bed};
use super::{edits, migration};
use crate::budget;
use crate::cluster::bed::{Bed, pid_of};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, JAVA_17};

/// For several rolling restarts beside other tests.
const STAGES: Duration = Duration::from_secs(900);

#[track_caller]
pub fn run(bed: &Bed, command: &str, succeeds: bool, wanted: &str) -> String {
    let (is_ok, said) = say(bed, 1, &Vec::from_iter(command.split(' ')));
    assert!(is_ok == succeeds && said.contains(wanted), "{command}: {said}\n{}", bed.story(1));
    assert_no_secret(bed, &said);
    said
}

pub fn set_key(bed: &Bed) {
    let text = format!("security = {{ enabled = true, bundle = '{}/{{node}}' }}", certs(bed).display());
    fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
    fs::write(bed.config().with_file_name("conf.d/security.toml"), text).expect("a drop-in");
}

pub fn create_bundles(bed: &Bed) {
    run(bed, &format!("cert create --dir {}", certs(bed).display()), true, "Copy each bundle");
}

#[track_caller]
fn assert_no_secret(bed: &Bed, text: &str) {
    let read = |name| fs::read_to_string(certs(bed).join("kafkanode1").join(name));
    let Ok(store) = read("store.password") else { return };
    let logins = read("kafka.login").expect("read") + &read("zookeeper.jaas").expect("read");
    let secrets =
        Vec::from_iter(logins.split('"').skip(1).step_by(2).filter(|it| it.len() >= 32).chain([store.trim()]));
    assert!(secrets.len() >= 5, "the bundle has another form");
    assert_eq!(text.lines().find(|line| secrets.iter().any(|secret| line.contains(secret))), None);
}

fn works_and_shows_no_secret(bed: &Bed) {
    for command in ["verify", "plan", "plan --json", "plan --diff", "status --json", "history"] {
        run(bed, command, true, "");
    }
    let (_, findings) = say(bed, 1, &["check"]);
    assert!(!findings.contains("refused:"), "{findings}");
    let texts = bed.nodes().map(|n| bed.log_text(n)).chain(bed.processes().into_iter().map(|(_, line)| line));
    texts.chain([findings]).for_each(|text| assert_no_secret(bed, &text));
}

/// Kills all nodes as soon as one broker was started with this line in its properties.
fn kill_all_at(bed: &mut Bed, line: &str, load: &Load) {
    let has_line =
        |n| fs::read_to_string(bed.node_dir(n).join("run/server.properties")).is_ok_and(|it| it.contains(line));
    bed.until(1, line, STAGES, |_: &Value| {
        bed.nodes().any(|n| has_line(n) && pid_of(&bed.status(n), "kafka").is_some())
    });
    bed.kill_all(Some(load.pid()));
    bed.start_all();
}

fn phase_of_new_machine(bed: &Bed) -> Option<SecurityPhase> {
    let mut config = bed.load(*bed.nodes().end()).expect("valid");
    config.paths.state_dir.push("empty");
    security_phase::of_new_node(&config)
}

/// A machine replaces node 3, and its bundle is not copied yet.
fn new_machine_without_bundle_stores_no_phase(bed: &Bed) {
    let machine = tempfile::tempdir().expect("a directory");
    let (file, at) = (machine.path().join("kafka-node.toml"), machine.path().display());
    fs::copy(bed.config(), &file).expect("copied");
    fs::create_dir(machine.path().join("conf.d")).expect("a directory for drop-ins");
    let own = format!(
        "security = {{ enabled = true, bundle = '{at}/absent' }}\n\
         paths = {{ runtime_dir = '{at}/run', state_dir = '{at}/state' }}"
    );
    fs::write(machine.path().join("conf.d/own.toml"), own).expect("a drop-in");
    let mut start = Command::new("timeout");
    start.arg("60").arg(bed.command(3).get_program()).arg("--config").arg(file).args(["--node", "kafkanode3", "run"]);
    let ended = start.env_remove("NOTIFY_SOCKET").output().expect("kafka-node run");
    let has_phase = machine.path().join("state/security").exists();
    assert_eq!((ended.status.code(), has_phase), (Some(75), false), "{ended:?}");
}

/// Secures running nodes under load. `fault` is called when the change has begun. Returns the clients of the
/// secured cluster.
fn secure(bed: &mut Bed, fault: impl FnOnce(&mut Bed, &Load)) -> (Load, Strangers) {
    bed.start_all();
    create_topic(bed);
    let anonymous = Load::start(bed, 9092, Path::new("/dev/null"));
    set_key(bed);
    run(bed, "apply --yes", false, "kafka-node cert create");
    create_bundles(bed);
    run(bed, "apply --yes --detach", true, "wait until you have moved the clients");
    fault(bed, &anonymous);
    run(bed, "apply --yes", true, "kafka-node apply resume");
    bed.until_printed(1, "apply status", "127.0.0.1");
    run(bed, "apply resume", false, "--force");
    // A new machine learns the phase from the other nodes.
    if bed.nodes().count() > 1 {
        assert_eq!(phase_of_new_machine(bed), Some(SecurityPhase::Used));
        new_machine_without_bundle_stores_no_phase(bed);
    }

    let (allowed, denied) = (create_user(bed, "app"), create_user(bed, "stranger"));
    allow(bed, "app");
    let load = Load::start(bed, 9094, &allowed);
    anonymous.has_lost_nothing();
    // From here on, the passwords of the nodes prove all orders.
    bed.remove_key();
    run(bed, "apply resume --force", true, "running");
    run(bed, "apply status --watch", true, "the change is done");
    let strangers = Strangers::start(bed, denied);
    strangers.are_refused(bed);
    run(bed, "apply --dry-run", true, "nothing to do");
    works_and_shows_no_secret(bed);
    (load, strangers)
}

/// What a client of ZooKeeper without a login can do.
#[tokio::main(flavor = "current_thread")]
async fn anonymous_rights(net: &str) -> Vec<&'static str> {
    let client = Client::connect(&format!("{net}.1:2181")).await.expect("a session");
    let mut results = vec![("read a user", client.get_data("/config/users/app").await.map(drop))];
    for path in ["/x", "/admin/x", "/kafka-acl/x", "/kafka-node/x"] {
        results.push((
            path,
            client.create(path, b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await.map(drop),
        ));
    }
    results.into_iter().filter(|(_, result)| *result != Err(Error::NoAuth)).map(|(what, _)| what).collect()
}

#[test]
fn a_combined_node_with_a_dynamic_quorum_is_secured_under_load() {
    budget::take(2, 140);
    let mut bed = kraft_bed("127.0.192", 1, KAFKA_4, "combined = true\nquorum = 'dynamic'\n[reboot]\nsettle = '1s'");
    secure(&mut bed, |_, _| {}).0.has_lost_nothing();
    assert!(std::net::TcpStream::connect("127.0.192.1:9093").is_err());
    clients::mirror_sees_no_own_topic(&bed);
    fs::write(bed.config().with_file_name("conf.d/undo.toml"), "security.enabled = false").expect("a drop-in");
    run(&bed, "apply --yes", false, "does not open it again");
}

mod variants {
    use super::*;

    #[test]
    fn a_new_cluster_with_zookeeper_starts_secured_and_stays_so() {
        budget::take(4, 60);
        let net = "127.0.194";
        let mut bed = edits::bed(net, JAVA_17);
        set_key(&bed);
        create_bundles(&bed);
        bed.start_all();
        Strangers::start(&bed, create_user(&bed, "app")).are_refused(&bed);
        run(&bed, "apply --dry-run", true, "nothing to do");
        works_and_shows_no_secret(&bed);
        assert_eq!(anonymous_rights(net), [""; 0]);
        assert_eq!(phase_of_new_machine(&bed), Some(SecurityPhase::Closed));
    }

    #[test]
    fn an_abort_leads_back_to_the_open_cluster_although_a_user_was_created() {
        budget::take(2, 200);
        let mut bed = Bed::new("127.0.193", 1, JAVA_11, "[reboot]\nsettle = '1s'\n");
        bed.start_all();
        let rendered = || {
            ["server", "zookeeper"]
                .map(|it| fs::read_to_string(bed.node_dir(1).join(format!("run/{it}.properties"))).ok())
        };
        let before = rendered();
        set_key(&bed);
        create_bundles(&bed);
        run(&bed, "apply --yes", true, "kafka-node apply resume");
        // kafka-node itself is no client, but one that is gone before any look at the sockets is.
        bed.until_printed(1, "apply status", "no client for");
        drop(std::net::TcpStream::connect("127.0.193.1:9092").expect("the old port"));
        bed.until_printed(1, "apply status", "127.0.0.1");
        create_user(&bed, "app");
        assert!(!anonymous_rights("127.0.193").contains(&"read a user"));
        run(&bed, "apply abort", false, "could read otherwise: app");
        run(&bed, "apply abort --allow-irreversible", true, "way back");
        run(&bed, "apply status --watch", false, "the cluster is open again");
        assert_eq!(rendered(), before);
        run(&bed, "verify", true, "");
        run(&bed, "apply --yes", false, "has aborted");
    }

    #[test]
    fn an_open_cluster_of_2_6_becomes_a_secured_one_of_4_4_with_a_kill_of_all_nodes_in_each_half() {
        budget::take(8, 600);
        let mut bed = migration::bed("127.0.196", 3);
        let (load, strangers) =
            secure(&mut bed, |bed, load| kill_all_at(bed, "inter.broker.listener.name=SASL_SSL", load));
        assert_eq!(phase_of_new_machine(&bed), Some(SecurityPhase::Closed));
        assert_eq!(anonymous_rights("127.0.196"), [""; 0]);

        run(&bed, "upgrade --to 4.4.0 --yes --soak 0 --through --fast --detach", true, "");
        kill_all_at(&mut bed, "process.roles=broker", &load);
        strangers.are_refused(&bed);
        run(&bed, "upgrade status --watch", true, "all nodes run Kafka 4.4.0");
        strangers.are_refused(&bed);
        load.has_lost_nothing();
        works_and_shows_no_secret(&bed);
    }
}
