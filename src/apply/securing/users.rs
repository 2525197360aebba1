//! Finds SCRAM users with the name of a super user that `[security] enabled` makes. While the old ports are open,
//! everybody can create one. Also finds the users that the way back deletes, and logs in as a user.
//!
//! Effects: asks a broker or ZooKeeper; creates a user without rights; random numbers.

use ring::rand::{SystemRandom, generate};

use crate::apply::stage::Stage;
use crate::client::connection::connector::Connector;
use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::users::Mechanism;
use crate::client::zookeeper::acls::{self, USERS};
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::client::zookeeper::znode::read_all;
use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::config::security::{ADMIN_USER, SecurityPhase};
use crate::config::{Config, Property};
use crate::machine::chosen_security::in_phase;
use crate::machine::deadline::Deadline;
use crate::model::Role;
use crate::security::jaas::scram_login;

/// A user without rights, whose name is in the first bucket of each `HashMap` with up to 65,536 of them.
const FIRST_USER: &str = "kafka-node-first-118225";

/// Their names.
pub(crate) async fn with_super_names(config: &Config) -> Result<Vec<String>, String> {
    let names = Vec::from_iter(config.security.logins.node_users.iter().cloned().chain([ADMIN_USER.to_owned()]));
    if let Some(found) = in_zookeeper(config, &names).await {
        return found;
    }
    let mut broker = connect(config, Deadline::after(CLUSTER_TIMEOUT)).await?;
    let users = broker.scram_users(CLUSTER_TIMEOUT).await.map_err(|error| error.to_string())?;
    Ok(users.into_iter().filter(|user| names.contains(user)).collect())
}

/// Those of `names` that have a password, because Kafka 2.6 has no request for users. `None` unless they are in a
/// ZooKeeper that the key has secured.
pub(crate) async fn in_zookeeper(config: &Config, names: &[String]) -> Option<Result<Vec<String>, String>> {
    if !config.security.covers_zookeeper || config.uses_controllers() {
        return None;
    }
    let paths = &Vec::from_iter(names.iter().map(|name| format!("{USERS}/{name}")));
    let session = ZooKeeperSession::of(config);
    let znodes = session.ask(CLUSTER_TIMEOUT, |client| async move { Ok(read_all(&client, paths).await?) }).await;
    session.close().await;
    Some(znodes.map_err(|error| error.to_string()).map(|znodes| {
        let each = names.iter().zip(znodes);
        each.filter(|(_, it)| String::from_utf8_lossy(&it.data).contains("SCRAM-")).map(|it| it.0.clone()).collect()
    }))
}

/// Connects as this SCRAM user; `None` if the listener has no such logins.
pub(crate) fn as_user(config: &Config, user: &str, password: &str) -> Option<Connector> {
    let mut config = config.clone();
    let listener = config.own_or_first_broker()?.client_listener()?.name.to_ascii_lowercase();
    let key = format!("listener.name.{listener}.scram-sha-512.sasl.jaas.config");
    config.own_or_first_broker()?.properties.iter().find(|it| it.key == key && !password.is_empty())?;
    let login = scram_login(user, password);
    config.kafka.client.properties_file = None;
    for node in config.nodes.iter_mut().filter(|node| node.roles.has(Role::Kafka)) {
        // The last value of a key counts.
        let more = [("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512"), (&key, &login)];
        node.properties.extend(more.map(|(key, value)| Property {
            key: key.into(),
            value: value.into(),
            place: String::new(),
        }));
    }
    Some(Connector::of(&config))
}

/// The sentence about these `users`, with the command that deletes them.
pub(crate) async fn problem(config: &Config, users: &[String]) -> String {
    let problem = format!("the SCRAM user {} has the name of a super user, and so all rights", users.join(" and "));
    match prepare_deletion(config).await {
        Ok(()) => format!(
            "{problem}: delete its passwords with kafka-configs.sh --alter --entity-type users --entity-name NAME \
             --delete-config SCRAM-SHA-512"
        ),
        Err(error) => format!("{problem}, but it cannot be deleted safely yet, so run this command again: {error}"),
    }
}

/// With KRaft, a node that replays the deletion of a user while it knows no other one drops all users of the same replay
/// (`ScramDelta.apply`). It takes the names in the order of a `HashMap`, so it always knows [`FIRST_USER`] by then.
async fn prepare_deletion(config: &Config) -> Result<(), String> {
    if !config.uses_controllers() {
        return Ok(());
    }
    let password = random_password().ok_or("the system has no random numbers")?;
    let mut broker = connect(config, Deadline::after(CLUSTER_TIMEOUT)).await?;
    // Each mechanism has a map of its own.
    for mechanism in [Mechanism::Sha256, Mechanism::Sha512] {
        let set = broker.set_password(FIRST_USER, mechanism, &password, CLUSTER_TIMEOUT).await;
        set.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// For a user that no client needs.
pub(crate) fn random_password() -> Option<String> {
    let bits: [u8; 16] = generate(&SystemRandom::new()).ok()?.expose();
    Some(format!("{:032x}", u128::from_be_bytes(bits)))
}

/// What these `stages` delete: the way back from securing opens ZooKeeper, which must then have no keys of SCRAM users.
pub(crate) async fn lost_by<'a>(config: &Config, mut stages: impl Iterator<Item = &'a Stage>) -> Option<String> {
    if !stages.any(|stage| *stage == Stage::Znodes { protects: false }) {
        return None;
    }
    // This node's broker may still run without the login.
    let session = ZooKeeperSession::of(&in_phase(config, SecurityPhase::Used).unwrap_or_else(|_| config.clone()));
    let users = session.ask(CLUSTER_TIMEOUT, |client| async move { Ok(acls::hidden_users(&client).await?) }).await;
    session.close().await;
    let users = match users {
        Ok(users) if users.is_empty() => return None,
        Ok(users) => users.join(", ").replace(char::is_control, "?"),
        Err(error) => format!("they cannot be listed: {error}"),
    };
    Some(format!(
        "the way back deletes the passwords of SCRAM users, which every client of ZooKeeper could read otherwise: {users}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The low bits choose the bucket (`String.hashCode`, `HashMap.hash`).
    fn java_hash(name: &str) -> u32 {
        let code = name.bytes().fold(0_u32, |code, byte| code.wrapping_mul(31).wrapping_add(byte.into()));
        code ^ (code >> 16)
    }

    #[test]
    fn the_first_user_comes_before_each_super_user_in_a_hash_map_of_java() {
        assert_eq!(java_hash(FIRST_USER) % 65_536, 0);
        assert_eq!([ADMIN_USER, crate::config::security::NODE_USER].map(|name| java_hash(name) % 16), [9, 15]);
    }
}
