//! The passwords that all bundles of a cluster share, and the texts that contain them.

use serde::{Deserialize, Serialize};

use crate::config::security::{ADMIN_USER, NODE_USER};
use crate::plan::properties::escape_value;

use super::{KAFKA_LOGIN, Result, STORE_PASSWORD, ZOOKEEPER_JAAS};

/// The password of the clients' trust store. That has no secret, but Java opens it only with a password.
pub(super) const PUBLIC_PASSWORD: &str = "changeit";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

#[derive(Serialize, Deserialize)]
pub(super) struct Secrets {
    pub store: String,
    node: String,
    admin: String,
    zookeeper: String,
    quorum: String,
}

impl Secrets {
    pub fn new(next: fn() -> Result<String>) -> Result<Secrets> {
        Ok(Secrets { store: next()?, node: next()?, admin: next()?, zookeeper: next()?, quorum: next()? })
    }

    /// The names and texts of their files in a bundle.
    pub fn files(&self) -> [(&'static str, String); 3] {
        let Secrets { store, node, admin, zookeeper, quorum } = self;
        let login = format!(
            "{PLAIN} username=\"{NODE_USER}\" password=\"{node}\" user_{NODE_USER}=\"{node}\" \
             user_{ADMIN_USER}=\"{admin}\";\n"
        );
        let jaas = format!(
            "Server {{ {DIGEST} user_kafka=\"{zookeeper}\"; }};\n\
             Client {{ {DIGEST} username=\"kafka\" password=\"{zookeeper}\"; }};\n\
             QuorumServer {{ {DIGEST} user_quorum=\"{quorum}\"; }};\n\
             QuorumLearner {{ {DIGEST} username=\"quorum\" password=\"{quorum}\"; }};\n"
        );
        [(STORE_PASSWORD, format!("{store}\n")), (KAFKA_LOGIN, login), (ZOOKEEPER_JAAS, jaas)]
    }

    pub fn admin_properties(&self, trust_store: &str) -> String {
        format!(
            "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n\
             sasl.jaas.config={PLAIN} username=\"{ADMIN_USER}\" password=\"{}\";\n\
             ssl.truststore.type=PKCS12\nssl.truststore.location={}\nssl.truststore.password={PUBLIC_PASSWORD}\n",
            self.admin,
            escape_value(trust_store)
        )
    }
}
