//! TLS between the brokers and a ZooKeeper server: the stores, and the properties as lines of TOML.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::machines::{ADDRESSES, NAMES};
use crate::files;
use crate::process;

pub const PORT: u16 = 2182;
/// The name of the server's key store.
pub const SERVER: &str = "server";
/// The keys protect nothing, and are removed with the cluster.
pub const PASSWORD: &str = "benchmark";

/// Creates an authority in `dir`, and the key stores of the server and the brokers. All keys are of P-256.
pub fn create(dir: &Path) -> Result<()> {
    let names = NAMES.iter().zip(ADDRESSES).map(|(name, address)| format!("DNS:{name},IP:{address}"));
    files::write(dir.join("names.cnf"), format!("subjectAltName={}\n", names.collect::<Vec<_>>().join(",")))?;
    openssl(dir, &format!("req -x509 -days 365 {} -out ca.pem", new_key("ca", "P-256")))?;
    [SERVER, "broker"].into_iter().try_for_each(|name| issue(dir, name, "P-256"))
}

/// Writes the key store `NAME.p12`, with a new key of this curve and a certificate for all machines.
pub fn issue(dir: &Path, name: &str, curve: &str) -> Result<()> {
    openssl(dir, &format!("req {} -out {name}.csr", new_key(name, curve)))?;
    let authority = "-CA ca.pem -CAkey ca.key -CAcreateserial -days 365 -extfile names.cnf";
    openssl(dir, &format!("x509 -req -in {name}.csr {authority} -out {name}.pem"))?;
    openssl(dir, &format!("pkcs12 -export -in {name}.pem -inkey {name}.key -out {name}.p12 -passout pass:{PASSWORD}"))
}

pub fn server_properties(dir: &Path) -> String {
    format!(
        r#"serverCnxnFactory="org.apache.zookeeper.server.NettyServerCnxnFactory"
secureClientPort={PORT}
ssl.keyStore.location="{dir}/{SERVER}.p12"
ssl.keyStore.password="{PASSWORD}"
ssl.trustStore.location="{dir}/ca.pem"
"#,
        dir = dir.display()
    )
}

pub fn broker_properties(dir: &Path) -> String {
    format!(
        r#"zookeeper.ssl.client.enable=true
zookeeper.clientCnxnSocket="org.apache.zookeeper.ClientCnxnSocketNetty"
zookeeper.ssl.keystore.location="{dir}/broker.p12"
zookeeper.ssl.keystore.password="{PASSWORD}"
zookeeper.ssl.truststore.location="{dir}/ca.pem"
"#,
        dir = dir.display()
    )
}

fn new_key(name: &str, curve: &str) -> String {
    format!("-newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -subj /CN={name} -keyout {name}.key")
}

fn openssl(dir: &Path, words: &str) -> Result<()> {
    process::output(Command::new("openssl").args(words.split(' ')).current_dir(dir)).map(|_| ())
}
