//! Files and sockets of different users. Only root can make them.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, fchown, symlink};
use std::time::Duration;

use kafka_node::checks::Weight;
use kafka_node::checks::surroundings::{HostAccess, closed_configuration};
use kafka_node::client::connection::connector::Connector;
use kafka_node::diagnosis::node::examine;
use kafka_node::machine::host::HostRoot;
use kafka_node::machine::owner::as_owner_of;
use kafka_node::machine::programs::SystemPrograms;

use crate::builder::read;

const OTHER_USER: u32 = 65_534;
const NODE: &str = "[[node]]\nname = 'a'\nid = 1\naddress = '127.0.31.43'\n";

#[tokio::test]
async fn the_password_of_the_loopback_listener_goes_to_no_socket_of_another_user() {
    let dir = tempfile::tempdir().expect("a directory");
    let login = "listener.name.kafkanode.plain.sasl.jaas.config=a.B required username=a password=b;\n";
    fs::write(dir.path().join("server.properties"), login).expect("written");
    let text = format!(
        "{NODE}[paths]\nruntime_dir = {:?}\n[kafka.properties]\nlisteners = 'SASL_PLAINTEXT://127.0.31.43:9092'\n\
         security.inter.broker.protocol = 'SASL_PLAINTEXT'\nsasl.mechanism.inter.broker.protocol = 'OAUTHBEARER'\n",
        dir.path()
    );
    let config = read("a", &text);
    let address = config.this_node().client_listener().expect("the loopback listener").bind.to_string();
    let socket = TcpListener::bind(&address).expect("its port");
    fchown(&socket, Some(OTHER_USER), None).expect("this test needs root");
    let reply = Connector::of(&config).client(address).metadata(Some(&[]), Duration::from_secs(10)).await;
    let error = reply.expect_err("no broker").to_string();
    assert!(error.contains("a process of another user listens"), "{error}");
}

#[test]
fn check_refuses_a_start_for_which_the_service_cannot_read_a_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let (units, jaas) = (dir.path().join("etc/systemd/system"), dir.path().join("jaas.conf"));
    let data = dir.path().join("data");
    [&units, &data, &dir.path().join("proc")].iter().for_each(|path| fs::create_dir_all(path).expect("made"));
    fs::write(dir.path().join("proc/meminfo"), "MemTotal: 16000000 kB\n").expect("written");
    fs::write(units.join("kafka-node.service"), "[Service]\nUser=daemon\n").expect("written");
    fs::write(&jaas, "").and_then(|()| fs::set_permissions(&jaas, PermissionsExt::from_mode(0o600))).expect("written");
    let text = format!(
        "{NODE}[kafka]\nadvertised = 'address'\nlog_dirs = [{data:?}]\njvm_options = ['-Djava.security.auth.login.config={}']\n[kafka.properties]\n\
         'config.providers' = 'file'\n'config.providers.file.class' = 'org.apache.kafka.common.config.provider.FileConfigProvider'\n\
         'ssl.key.password' = '${{file:/nowhere/secrets:key}}'\n",
        jaas.display()
    );
    let root = HostRoot { root: dir.path().to_owned(), environment: Vec::new() };
    let access = HostAccess { root, as_root: true, programs: || Box::new(SystemPrograms(Duration::from_secs(2))) };
    let (findings, _) = examine(read("a", &text), &access, None);
    for words in ["only root can read", "a config provider cannot read", "user daemon cannot use [kafka] log_dirs"] {
        let found = findings.iter().find(|finding| finding.text.starts_with(words));
        assert_eq!(found.map(|finding| finding.weight), Some(Weight::Refuse), "{words}: {findings:#?}");
    }
}

#[test]
fn a_configuration_that_the_service_cannot_read_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("kafka-node.toml");
    fs::write(&file, NODE).expect("written");
    let config = kafka_node::config::read(&[(file.display().to_string(), NODE)], Some("a"), &[]).expect("valid");
    let weight = |modes: [u32; 2]| {
        for (path, mode) in [dir.path(), &file].into_iter().zip(modes) {
            fs::set_permissions(path, PermissionsExt::from_mode(mode)).expect("a mode");
        }
        closed_configuration(&config, "daemon").map(|finding| finding.weight)
    };
    let expected = [Some(Weight::Refuse), Some(Weight::Refuse), Some(Weight::Warn), None];
    assert_eq!([[0o755, 0o600], [0o700, 0o644], [0o755, 0o640], [0o755, 0o644]].map(weight), expected);
}

#[test]
fn root_writes_into_the_directory_of_a_user_only_with_that_user_s_rights() {
    let (of_user, of_root) = (tempfile::tempdir().expect("a directory"), tempfile::tempdir().expect("a directory"));
    chown(&of_user, Some(65534), Some(65534)).expect("root");
    symlink(&of_root, of_user.path().join("planted")).expect("a link");
    let write = |name: &str| {
        let path = of_user.path().join(name);
        as_owner_of(of_user.path(), || fs::write(&path, "").and_then(|()| path.metadata()))
    };
    assert_eq!(write("order").map(|it| (it.uid(), it.gid())).expect("written"), (65534, 65534));
    assert_eq!(write("planted/order").map(drop).map_err(|it| it.kind()), Err(std::io::ErrorKind::PermissionDenied));
    fs::write(of_root.path().join("afterwards"), "").expect("this thread is still root");
}
