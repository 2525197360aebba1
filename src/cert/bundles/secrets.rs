//! The passwords that all bundles of a cluster share, and the texts that contain them.

use serde::{Deserialize, Serialize};

use crate::config::node_logins::{Logins, PLAIN_MODULE};
use crate::config::security::{ADMIN_USER, NODE_USER};
use crate::plan::properties::escape_value;

use super::issue::password;
use super::{KAFKA_LOGIN, Result, STORE_PASSWORD, ZOOKEEPER_JAAS};

/// The password of the clients' trust store. That has no secret, but Java opens it only with a password.
pub(super) const PUBLIC_PASSWORD: &str = "changeit";
const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

#[derive(Serialize, Deserialize)]
pub(super) struct Secrets {
    pub store: String,
    node: String,
    admin: String,
    zookeeper: String,
    quorum: String,
    /// The nodes' user, unless it is the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    user: Option<String>,
}

/// Which passwords change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Passwords {
    Administrator,
    /// Those of the administrator and of the nodes.
    Kafka,
    /// ZooKeeper's too.
    All,
}

impl Secrets {
    pub fn new() -> Result<Secrets> {
        let [store, node, admin, zookeeper, quorum] = [password()?, password()?, password()?, password()?, password()?];
        Ok(Secrets { store, node, admin, zookeeper, quorum, user: None })
    }

    /// Those in the texts of a bundle's [`Secrets::files`].
    pub fn of_bundle(store: &str, login: &str, jaas: &str) -> Option<Secrets> {
        let Logins { user, mut accepted } = Logins::parse(login)?;
        let of_zookeeper =
            |user: &str| Some(jaas.split_once(&format!("user_{user}=\""))?.1.split_once('"')?.0.to_owned());
        Some(Secrets {
            store: store.trim().to_owned(),
            node: accepted.remove(&user)?,
            admin: accepted.remove(ADMIN_USER)?,
            zookeeper: of_zookeeper("kafka")?,
            quorum: of_zookeeper("quorum")?,
            user: (user != NODE_USER).then_some(user),
        })
    }

    /// The name of a value that would break the files.
    pub fn unusable(&self) -> Option<&'static str> {
        let Secrets { store, node, admin, zookeeper, quorum, .. } = self;
        let all = [("store", store), ("node", node), ("admin", admin), ("zookeeper", zookeeper), ("quorum", quorum)];
        let is_plain = |text: &str| text.chars().all(|it| it.is_ascii_graphic() && !"\"\\".contains(it));
        all.into_iter().find(|(_, it)| it.is_empty() || !is_plain(it) || it.contains("${")).map(|(name, _)| name)
    }

    /// Kafka accepts one password for each user, so the nodes get a user that the cluster has never had.
    pub fn change(&mut self, which: Passwords) -> Result<()> {
        self.admin = password()?;
        if which != Passwords::Administrator {
            self.node = password()?;
            self.user = Some(format!("{NODE_USER}-{:.8}", password()?));
        }
        if which == Passwords::All {
            (self.zookeeper, self.quorum) = (password()?, password()?);
        }
        Ok(())
    }

    /// The names and texts of their files in a bundle.
    pub fn files(&self) -> [(&'static str, String); 3] {
        let Secrets { store, node, admin, zookeeper, quorum, user } = self;
        let login = Logins::new(user.as_deref().unwrap_or(NODE_USER), node, admin).to_string();
        let jaas = format!(
            "Server {{ {DIGEST} user_kafka=\"{zookeeper}\"; }};\n\
             Client {{ {DIGEST} username=\"kafka\" password=\"{zookeeper}\"; }};\n\
             QuorumServer {{ {DIGEST} user_quorum=\"{quorum}\"; }};\n\
             QuorumLearner {{ {DIGEST} username=\"quorum\" password=\"{quorum}\"; }};\n"
        );
        [(STORE_PASSWORD, format!("{store}\n")), (KAFKA_LOGIN, login), (ZOOKEEPER_JAAS, jaas)]
    }

    pub fn admin_properties(&self, trust_store: &str) -> String {
        let login = format!("{PLAIN_MODULE} username=\"{ADMIN_USER}\" password=\"{}\";", self.admin);
        format!(
            "{}ssl.truststore.type=PKCS12\nssl.truststore.location={}\nssl.truststore.password={PUBLIC_PASSWORD}\n",
            login_properties("PLAIN", &login),
            escape_value(trust_store)
        )
    }
}

/// The properties with which a Java client uses this `login`.
pub(super) fn login_properties(mechanism: &str, login: &str) -> String {
    format!("security.protocol=SASL_SSL\nsasl.mechanism={mechanism}\nsasl.jaas.config={login}\n")
}
