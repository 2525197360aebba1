//! The later days of a secured cluster: whatever can leak is replaced under load, and the certificates expire.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use kafka_node::client::connection::connector::Connector;
use rcgen::{CertificateParams, DnType, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256, date_time_ymd};
use serde_json::Value;
use x509_parser::pem::parse_x509_pem;

use super::clients::{Load, allow, certs, create_topic, create_user};
use super::{STAGES, anonymous_rights, create_bundles, run, set_key, works_and_shows_no_secret};
use crate::budget;
use crate::cluster::JAVA_11;
use crate::cluster::bed::{Bed, pid_of};

fn cert(bed: &Bed, verb: &str, wanted: &str) {
    run(bed, &format!("cert {verb} --dir {}", certs(bed).display()), true, wanted);
}

fn certificates(status: &Value) -> &[Value] {
    status["figures"]["certificates"].as_array().map_or(&[], Vec::as_slice)
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("a clock").as_secs()
}

fn until_all_certificates(bed: &Bed, what: &str, fact: impl Fn(&Value) -> bool) {
    for n in bed.nodes() {
        bed.until(n, what, STAGES, |status| !certificates(status).is_empty() && certificates(status).iter().all(&fact));
    }
}

/// Each renewal has other `days` than the certificates before it, which tells them apart.
pub fn renew(bed: &Bed, days: u64) {
    let pids = || Vec::from_iter(bed.nodes().map(|n| pid_of(&bed.status(n), "kafka")));
    let (before, end) = (pids(), now() + days * 24 * 3600);
    cert(bed, &format!("renew --days {days}"), "without a restart");
    until_all_certificates(bed, "serving the new certificates", |it| {
        it["expires"].as_u64().is_some_and(|at| (end..end + 24 * 3600).contains(&at)) && it["problem"].is_null()
    });
    assert_eq!(pids(), before, "a broker was restarted");
}

/// A copy of the administrator's file and of its trust store, with this login if there is one.
fn leaked(bed: &Bed, name: &str, login: Option<&str>) -> PathBuf {
    let (file, store) = (bed.config().with_file_name(name), bed.config().with_file_name(format!("{name}.p12")));
    fs::copy(certs(bed).join("truststore.p12"), &store).expect("copied");
    let admin = fs::read_to_string(certs(bed).join("admin.properties")).expect("read");
    let login = login.map_or(String::new(), |login| format!("sasl.jaas.config={login}"));
    fs::write(&file, format!("{admin}ssl.truststore.location={}\n{login}", store.display())).expect("written");
    file
}

/// How many brokers serve a client with these properties.
#[tokio::main(flavor = "current_thread")]
async fn served_by(bed: &Bed, properties: &Path) -> usize {
    let mut config = bed.load(1).expect("valid");
    config.kafka.client.properties_file = Some(properties.to_owned());
    let mut count = 0;
    for node in &config.nodes {
        let mut client = Connector::of(&config).client(format!("{}:9094", node.address));
        count += usize::from(client.metadata(Some(&[]), Duration::from_secs(20)).await.is_ok());
    }
    count
}

fn replace_passwords(bed: &Bed) {
    let of_nodes = fs::read_to_string(certs(bed).join("kafkanode1/kafka.login")).expect("read");
    let old = [leaked(bed, "old-admin", None), leaked(bed, "old-node", Some(&of_nodes))];
    let all = bed.nodes().count();
    assert_eq!(old.each_ref().map(|it| served_by(bed, it)), [all, all]);
    cert(bed, "passwords", "kafka-node apply");
    run(bed, "apply --yes", true, "the change is done");
    assert_eq!(old.each_ref().map(|it| served_by(bed, it)), [0, 0]);
    assert_eq!(served_by(bed, &certs(bed).join("admin.properties")), all);
}

/// The `load` makes way for one that has read the trust store with both authorities.
fn replace_lost_authority(bed: &Bed, load: Load, client: &Path) -> Load {
    let of_old_authority = leaked(bed, "old-trust", None);
    fs::remove_dir_all(certs(bed).join("authority")).expect("removed");
    cert(bed, "new-authority", "cert withdraw");
    run(bed, "apply --yes", true, "the change is done");
    assert_eq!(served_by(bed, &of_old_authority), 3);
    let next = Load::start(bed, 9094, client);
    load.has_lost_nothing();
    renew(bed, 900);
    cert(bed, "withdraw", "Withdrawn");
    run(bed, "apply --yes", true, "the change is done");
    assert_eq!(served_by(bed, &of_old_authority), 0);
    assert_eq!(fs::read_to_string(certs(bed).join("ca.pem")).expect("read").matches("BEGIN").count(), 1);
    next
}

/// Gives each node a certificate of the cluster's authority that ends in `seconds`.
pub fn import_certificates(bed: &Bed, seconds: u64) {
    let pem = |name: &str| parse_x509_pem(&fs::read(certs(bed).join(name)).expect("read")).expect("PEM").1;
    let key = pem("authority/ca.key").contents;
    let key = KeyPair::from_pkcs8_der_and_sign_algo(&key.into(), &PKCS_ECDSA_P256_SHA256).expect("a key");
    let (root, mut authority) = (pem("ca.pem"), CertificateParams::default());
    let subject = root.parse_x509().expect("a certificate").subject().to_string();
    authority.distinguished_name.push(DnType::CommonName, subject.trim_start_matches("CN="));
    for node in bed.load(1).expect("valid").nodes {
        let own = KeyPair::generate().expect("a key");
        let mut leaf = CertificateParams::new([node.name.to_string(), node.address.to_string()]).expect("names");
        leaf.distinguished_name.push(DnType::CommonName, node.name.as_str());
        leaf.not_after = date_time_ymd(1970, 1, 1) + Duration::from_secs(now() + seconds);
        let leaf = leaf.signed_by(&own, &Issuer::from_params(&authority, &key)).expect("signed");
        let [certificate, key] = [("CERTIFICATE", &leaf.der()[..]), ("PRIVATE KEY", own.serialized_der())].map(|it| {
            let (file, label) = (bed.config().with_file_name(it.0.replace(' ', "-")), it.0);
            let text = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, it.1);
            fs::write(&file, format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")).expect("written");
            file.display().to_string()
        });
        let root = certs(bed).join("ca.pem");
        cert(bed, &format!("import {} --cert {certificate} --key {key} --ca {}", node.name, root.display()), "");
    }
}

fn expire_and_come_back(bed: &Bed) {
    let end = now() + 110;
    import_certificates(bed, 100);
    until_all_certificates(bed, "serving the short certificates", |it| {
        it["expires"].as_u64() < Some(end) && it["problem"].is_null()
    });
    for command in ["status", "why", "check"] {
        run(bed, command, true, "kafka-node cert renew");
    }
    assert!(bed.log_text(1).contains("certificate-expires"));
    until_all_certificates(bed, "expired", |it| it["problem"] == "certificate-expired");
    assert_eq!(served_by(bed, &certs(bed).join("admin.properties")), 0);
    run(bed, "why", true, "kafka-node cert renew");
    renew(bed, 1000);
    assert_eq!(served_by(bed, &certs(bed).join("admin.properties")), 3);
    // A restart would fail if a dynamic setting still named the temporary trust store.
    run(bed, "status --cluster --wait 3m", true, "");
    run(bed, "roll restart --because test", true, "");
    assert!(bed.nodes().all(|n| !bed.node_dir(n).join("state/truststore-with-expired").exists()));
}

fn start(bed: &mut Bed) {
    set_key(bed);
    create_bundles(bed);
    bed.start_all();
    create_topic(bed);
}

#[test]
fn a_node_with_zookeeper_gets_new_passwords_and_refuses_the_old_ones() {
    budget::take(2, 90);
    let mut bed = Bed::new("127.0.154", 1, JAVA_11, "[reboot]\nsettle = '0s'\n");
    start(&mut bed);
    create_user(&bed, "app");
    replace_passwords(&bed);
    assert_eq!(anonymous_rights("127.0.154"), [""; 0]);
}

mod variants {
    use super::*;
    use crate::cluster::long::combined;

    #[test]
    fn combined_nodes_get_new_secrets_under_load_and_survive_an_expiry() {
        budget::take(4, 900);
        let mut bed = combined::bed("127.0.153", "KAFKA_NODE_TEST_KAFKA_4_HOME", "combined = true");
        start(&mut bed);
        let client = create_user(&bed, "app");
        allow(&bed, "app");
        let load = Load::start(&bed, 9094, &client);
        renew(&bed, 800);
        replace_passwords(&bed);
        replace_lost_authority(&bed, load, &client).has_lost_nothing();
        expire_and_come_back(&bed);
        Load::start(&bed, 9094, &client).has_lost_nothing();
        run(&bed, "apply --dry-run", true, "nothing to do");
        works_and_shows_no_secret(&bed);
    }
}
