//! Three ZooKeeper servers get TLS for the quorum and for clients, by the three rolling restarts of
//! `docs/zookeeper/zookeeper-security.md`. The test restarts the nodes itself and starts the broker last, because
//! `kafka-node roll` would take minutes. With TLS, a broker also stops cleanly without a quorum.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use crate::budget;
use crate::cluster::bed::Bed;
use crate::cluster::{JAVA_11, START, STOP, assert_nothing_left, ready, stop_all_cleanly};

/// The directory of the drop-ins, which also holds the stores.
fn drop_ins(bed: &Bed) -> PathBuf {
    bed.config().with_file_name("conf.d")
}

/// Makes one new certificate for all nodes of the network `net`. Connections between loopback addresses come from
/// 127.0.0.1, and quorum members check that name too.
fn make_stores(bed: &Bed, net: &str) {
    let names: Vec<String> = bed.nodes().map(|n| format!("IP:{net}.{n}")).collect();
    let script = format!(
        "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out trust.pem -subj /CN=node -days 30 \
         -addext subjectAltName={},IP:127.0.0.1 && echo changeit > password && \
         openssl pkcs12 -export -in trust.pem -inkey key -out own.p12 -passout file:password",
        names.join(",")
    );
    fs::create_dir_all(drop_ins(bed)).expect("a directory");
    let made = Command::new("sh").args(["-c", &script]).current_dir(drop_ins(bed)).output().expect("openssl");
    assert!(made.status.success(), "{made:?}");
}

fn give_role(bed: &Bed, nodes: &[usize], role: &str) {
    let mut text = fs::read_to_string(bed.config()).expect("the configuration");
    for n in nodes {
        text = text.replace(&format!("id = {n}\n"), &format!("id = {n}\nroles = ['{role}']\n"));
    }
    fs::write(bed.config(), text).expect("the configuration");
}

/// Writes the drop-in of one step. The nodes share a machine, so `loopback` gives each an address of its own.
fn write_step(bed: &Bed, step: usize, text: &str, loopback: &str) {
    let text = text.replace("/etc/kafka/tls", &drop_ins(bed).display().to_string()).replace("127.0.0.1", loopback);
    fs::write(drop_ins(bed).join(format!("{step}.toml")), text).expect("a drop-in");
}

/// The drop-in of each step, from the page.
fn steps() -> Vec<&'static str> {
    let mut sections = include_str!("../../../../docs/zookeeper/zookeeper-security.md").split("\n## ");
    let section = sections.find(|section| section.starts_with("TLS for ZooKeeper")).expect("the section");
    let blocks = section.split("```toml\n").skip(1);
    blocks.filter_map(|block| block.split("```").next()).collect()
}

mod variants {
    use super::*;

    #[test]
    fn a_broker_with_tls_to_zookeeper_stops_cleanly_without_a_quorum() {
        budget::take(4, 50);
        let mut bed = Bed::new("127.0.199", 3, JAVA_11, "");
        make_stores(&bed, "127.0.199");
        give_role(&bed, &[1, 2], "zookeeper");
        for (text, step) in steps().into_iter().zip(1..) {
            write_step(&bed, step, text, "127.0.199.1{id}");
        }
        [1, 2, 3].iter().for_each(|n| bed.start(*n));
        [1, 2, 3].iter().for_each(|n| drop(bed.until(*n, "ready", START, ready)));
        [1, 2].iter().for_each(|n| bed.terminate(*n));
        [1, 2].iter().for_each(|n| assert!(bed.ended(*n, STOP).success()));
        stop_all_cleanly(&mut bed, &[3]);
        assert!(bed.log_text(3).contains("ZooKeeperClientExpiredException"), "{}", bed.story(3));
        assert_nothing_left(&bed);
    }

    #[test]
    fn tls_for_zookeeper_is_switched_on_by_three_rolling_restarts() {
        budget::take(4, 80);
        let mut bed = Bed::new("127.0.78", 4, JAVA_11, "[reboot]\nsettle = \"0s\"\n");
        make_stores(&bed, "127.0.78");
        give_role(&bed, &[2, 3, 4], "zookeeper");
        give_role(&bed, &[1], "kafka");
        [2, 3, 4].iter().for_each(|n| bed.start(*n));
        [2, 3, 4].iter().for_each(|n| drop(bed.until(*n, "ready", START, ready)));
        for (text, step) in steps().into_iter().zip(1..) {
            write_step(&bed, step, text, "127.0.79.{id}");
            for n in [2, 3, 4] {
                bed.terminate(n);
                assert!(bed.ended(n, STOP).success());
                bed.start(n);
                bed.until(n, &format!("in the quorum in step {step}"), START, ready);
            }
        }
        for n in [2, 3, 4] {
            assert!(TcpStream::connect(format!("127.0.78.{n}:2181")).is_err(), "the plain port is open to the network");
            assert!(bed.log_text(n).contains("Creating TLS-only quorum server socket"), "{}", bed.story(n));
            assert!(!bed.log_text(n).contains("changeit"));
        }
        // This node has no server of its own, so all its connections use TLS.
        bed.start(1);
        bed.until(1, "ready", START, ready);
        bed.until_printed(1, "can-reboot", "yes: ");
        stop_all_cleanly(&mut bed, &[1]);
        // The servers still show the old certificate, which the new trust store does not contain.
        make_stores(&bed, "127.0.78");
        bed.until_printed(1, "roll status", "certificate");
        [2, 3, 4].iter().for_each(|n| bed.terminate(*n));
        [2, 3, 4].iter().for_each(|n| assert!(bed.ended(*n, STOP).success()));
        assert_nothing_left(&bed);
    }
}
