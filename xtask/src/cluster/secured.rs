//! Secures the cluster of a demo or a benchmark: SASL_SSL for clients, brokers, controllers and kafka-node, an
//! authorizer, and ACLs in ZooKeeper. Certificate and password are created for each run.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::fetch::{self, Fetched};
use crate::files;
use crate::process;
use crate::task::Task;

/// The port of the brokers' secured listener.
pub const PORT: u16 = 9094;
/// The file with the properties for clients, next to the configuration.
pub const CLIENT: &str = "client.properties";

#[derive(Debug, Clone, Copy)]
pub struct Security<'a> {
    pub addresses: &'a [Ipv4Addr],
    pub kraft: bool,
    /// Keep PLAINTEXT on port 9092 for the checks of `wire`. They connect 40 times a second: with TLS, a benchmark
    /// would measure its own handshakes.
    pub observed: bool,
}

impl Security<'_> {
    /// Writes the stores, [`CLIENT`], and a `conf.d` file for the configuration in `dir`.
    pub fn write(&self, task: &Task, fetched: &Fetched, dir: &Path) -> Result<()> {
        fetch::programs(task, &[("openssl", "openssl", "openssl")], "it creates the certificate")?;
        let run =
            |program: &str, words: &str| process::output(Command::new(program).args(words.split(' ')).current_dir(dir));
        let password = run("openssl", "rand -hex 16")?.trim().to_owned();
        let names = self.addresses.iter().map(|address| format!("IP:{address}")).collect::<Vec<_>>().join(",");
        let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 365 -subj /CN=demo -keyout own.key -out own.pem";
        // With SASL_SSL, Kafka 2.6 looks up the name of an address, and expects that name in the certificate.
        run("openssl", &format!("{request} -addext subjectAltName={names},DNS:localhost"))?;
        run(
            "openssl",
            &format!("pkcs12 -export -in own.pem -inkey own.key -name own -out own.p12 -passout pass:{password}"),
        )?;
        let trust =
            format!("-importcert -noprompt -file own.pem -storetype JKS -keystore trust.jks -storepass {password}");
        run(&fetched.java("keytool"), &trust)?;
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
        let jaas = format!(
            "Server {{ {module} user_kafka=\"{password}\"; }};\nClient {{ {module} username=\"kafka\" password=\"{password}\"; }};\n"
        );
        files::write(dir.join("zookeeper.jaas"), jaas)?;
        let client = format!(
            "security.protocol=SASL_SSL\nssl.truststore.location={}/trust.jks\nsasl.mechanism=PLAIN\nsasl.jaas.config={}\n",
            dir.display(),
            login(&password)
        );
        files::write(dir.join(CLIENT), client)?;
        files::make_dir(dir.join("conf.d"))?;
        files::write(dir.join("conf.d/secured.toml"), self.configuration(dir, &password))
    }

    fn configuration(&self, dir: &Path, password: &str) -> String {
        let (dir, login) = (dir.display(), login(password));
        let (plain, anonymous) =
            if self.observed { (",PLAINTEXT://{address}:9092", ";User:ANONYMOUS") } else { ("", "") };
        let quorum = match self.kraft {
            true => format!(
                r#"controller.listener = "CONTROLLER:SASL_SSL"
kafka.properties."listener.name.controller.plain.sasl.jaas.config" = '{login}'
kafka.properties."authorizer.class.name" = "org.apache.kafka.metadata.authorizer.StandardAuthorizer""#
            ),
            false => format!(
                r#"zookeeper.jvm_options = ["-Djava.security.auth.login.config={dir}/zookeeper.jaas"]
zookeeper.properties."authProvider.1" = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
kafka.jvm_options = ["-Djava.security.auth.login.config={dir}/zookeeper.jaas"]
kafka.properties."zookeeper.set.acl" = true
kafka.properties."authorizer.class.name" = "kafka.security.authorizer.AclAuthorizer""#
            ),
        };
        format!(
            r#"{quorum}
kafka.client.listener = "SASL_SSL"
kafka.properties."listeners" = "SASL_SSL://{{address}}:{PORT}{plain}"
kafka.properties."super.users" = "User:broker{anonymous}"
kafka.properties."security.inter.broker.protocol" = "SASL_SSL"
kafka.properties."sasl.enabled.mechanisms" = "PLAIN"
kafka.properties."sasl.mechanism.inter.broker.protocol" = "PLAIN"
kafka.properties."listener.name.sasl_ssl.plain.sasl.jaas.config" = '{login}'
kafka.properties."ssl.keystore.type" = "PKCS12"
kafka.properties."ssl.keystore.location" = "{dir}/own.p12"
kafka.properties."ssl.keystore.password" = "{password}"
kafka.properties."ssl.truststore.location" = "{dir}/trust.jks"
kafka.properties."ssl.truststore.password" = "{password}"
"#
        )
    }
}

fn login(password: &str) -> String {
    format!(
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="broker" password="{password}" user_broker="{password}";"#
    )
}
