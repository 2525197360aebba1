//! The clients that fill the disks, and the operator's requests: `Flood.java` of the stress benchmark.

use std::fs;

use crate::cluster::bed::Bed;
use crate::cluster::long::java_clients::JavaClients;
use crate::cluster::long::securing::clients::{certs, java};

pub const TOPIC: &str = "runaway";
pub const PRODUCERS: [&str; 2] = ["Java", "librdkafka"];

/// The producers begin with the command `start`. They would outlast an outage of an hour.
pub fn spawn(bed: &Bed) -> JavaClients {
    let config = bed.load(1).expect("valid");
    let port = if config.security.enabled { 9094 } else { 9092 };
    let servers = Vec::from_iter(config.nodes.iter().map(|node| format!("{}:{port}", node.address)));
    let [file, log] = ["flood.properties", "flood.log"].map(|name| bed.config().with_file_name(name));
    let mut properties = "delivery.timeout.ms=3600000\nmax.block.ms=3600000\n".to_owned();
    let mut java = java();
    java.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/xtask/src/bench/stress/Flood.java"));
    java.arg(servers.join(",")).arg(&file).arg("-Xmessage.timeout.ms=3600000");
    if config.security.enabled {
        let admin = fs::read_to_string(certs(bed).join("admin.properties")).expect("the administrator's file");
        java.args(["-Xsecurity.protocol=SASL_SSL", "-Xsasl.mechanism=PLAIN", "-Xsasl.username=admin"]);
        java.arg(format!("-Xsasl.password={}", admin.split('"').nth(3).expect("a password")));
        java.arg(format!("-Xssl.ca.location={}/ca.pem", certs(bed).display()));
        properties += &admin;
    }
    fs::write(file, properties).expect("written");
    JavaClients::spawn(java, log)
}
