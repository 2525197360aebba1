//! The checks of `verify` that prove the promises of `[security] enabled` on the running cluster.
//!
//! Effects: connects to every port of every node, also without a login; creates users without rights.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::apply::securing::users::{self, as_user};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::broker::{BrokerClient, KafkaError, KafkaErrorKind};
use crate::client::kafka::quorum::Controller;
use crate::client::kafka::requests::Reason;
use crate::client::kafka::rights::Right;
use crate::client::zookeeper::acls::{self, USERS};
use crate::client::zookeeper::session::{ZooKeeperError, ZooKeeperSession};
use crate::cluster::store::topic_settings::{TOPIC, denies_others};
use crate::config::security::SecurityPhase;
use crate::config::{Config, Node};
use crate::machine::chosen_security::in_phase;

use super::{Failure, PATIENCE, Verifier};

/// A firewall may drop the packets to a port that is closed.
const PORT_LIMIT: Duration = Duration::from_secs(3);

impl Verifier<'_> {
    pub(super) async fn closed(&mut self) {
        match (self.config.security.enabled, self.config.security.phase) {
            (_, SecurityPhase::Closed) => {}
            (true, _) => return self.note("closed", "the cluster is not secured yet: see kafka-node apply".to_owned()),
            (false, _) => return,
        }
        self.stage = "checking that the cluster is closed";
        self.ports().await;
        self.authorizers().await;
        self.stranger().await;
        self.super_names().await;
        self.own_topics().await;
        self.znodes().await;
    }

    async fn ports(&mut self) {
        // That phase has the old ports too.
        let with_old = in_phase(self.config, SecurityPhase::Used).ok();
        let mut ports: Vec<(String, bool)> = with_old.iter().chain([self.config]).flat_map(ports).collect();
        ports.sort();
        ports.dedup();
        let attempts = ports.iter().map(|(address, has_tls)| {
            let mut client = BrokerClient::anonymous(address.clone(), *has_tls, self.config);
            async move {
                let is_admitted = match client.acls(PORT_LIMIT).await {
                    Ok(_) => true,
                    Err(error) => error.is(Reason::ClusterAuthorizationFailed) || error.is(Reason::SecurityDisabled),
                };
                is_admitted.then(|| client.address().to_owned())
            }
        });
        let open: Vec<String> = in_parallel(attempts).await.into_iter().flatten().flatten().collect();
        let result = if open.is_empty() { Ok(()) } else { Err(format!("it gets a reply at {}", open.join(", "))) };
        self.check(
            "no-anonymous",
            &format!("a client without a login is refused at all {} ports", ports.len()),
            result,
        );
    }

    /// Controllers judge the requests that brokers forward.
    async fn authorizers(&mut self) {
        let (config, limit) = (self.config, self.call_limit());
        let controllers = if config.uses_controllers() { Controller::all(config) } else { Vec::new() };
        let brokers = self.brokers.iter().map(|it| it.client.connector().client(it.client.address().to_owned()));
        let asks = brokers.chain(controllers.iter().map(Controller::client)).map(|mut client| async move {
            let error = client.acls(limit).await.err()?;
            let lacks = format!("{} has none: remove authorizer.class.name from its configuration", client.address());
            Some(if error.is(Reason::SecurityDisabled) { lacks } else { error.to_string() })
        });
        let first = in_parallel(asks).await.into_iter().flatten().flatten().next();
        self.check("authorizer", "each broker and controller has an authorizer", first.map_or(Ok(()), Err));
    }

    /// A user without ACLs must be denied. It stays in the cluster, with a password that is not kept anywhere.
    ///
    /// A deletion would wake a fault of KRaft: a node that replays it while it knows no user drops all users of the same
    /// replay (`ScramDelta.apply`). That replay sees only the last record of each name. So creating the users of all nodes
    /// makes each earlier deletion of one of them harmless.
    async fn stranger(&mut self) {
        let text = "each broker denies a user without ACLs";
        let (user, limit) = (user_of(self.config.this_node()), self.call_limit());
        let password = users::random_password().unwrap_or_default();
        let (Some(connector), Some(via)) = (as_user(self.config, &user, &password), self.local_broker()) else {
            return;
        };
        let Ok(controller) = self.controller(via).await else { return };
        match create_users(self.config, &mut self.brokers[controller].client, &password, limit).await {
            Ok(()) => {}
            Err(error) if matches!(error.kind, KafkaErrorKind::Version(_)) || error.is(Reason::UnsupportedVersion) => {
                return self
                    .note("denies", "this release cannot create a user for the test of its authorizer".to_owned());
            }
            Err(error) => {
                self.check("denies", text, Err::<(), _>(error));
                return;
            }
        }
        let addresses: Vec<String> = self.brokers.iter().map(|broker| broker.client.address().to_owned()).collect();
        let result = self.retry(PATIENCE, async |this| {
            for address in &addresses {
                let denied = match connector.client(address.clone()).denied_rights(this.call_limit()).await {
                    Ok(denied) => denied,
                    // A broker learns of the password a moment later, and the first `verify` of another node may replace it.
                    Err(error) => {
                        this.brokers[controller].client.set_user(&user, &password, limit).await?;
                        return Err(Failure::Temporary(error.to_string()));
                    }
                };
                if !denied.is_some_and(|denied| denied.rights.contains(&Right::AlterCluster)) {
                    let why = "see allow.everyone.if.no.acl.found, and the ACLs for User:*";
                    return Err(Failure::Permanent(format!("at {address} it may change the ACLs: {why}")));
                }
            }
            Ok(())
        });
        let result = result.await;
        self.check("denies", text, result);
        self.same_users().await;
    }

    /// With KRaft each broker has its own copy of the users, and a restart can drop some from it (see `stranger`).
    async fn same_users(&mut self) {
        if !self.config.uses_controllers() || self.brokers.len() < 2 {
            return;
        }
        let result = self.retry(PATIENCE, async |this| {
            let (limit, mut known) = (this.call_limit(), Vec::new());
            for broker in &mut this.brokers {
                known.push((broker.client.address().to_owned(), broker.client.scram_users(limit).await?));
            }
            let all = BTreeSet::from_iter(known.iter().flat_map(|(_, users)| users));
            for (address, users) in &known {
                let missing = Vec::from_iter(all.iter().filter(|user| !users.contains(user)).map(|user| user.as_str()));
                if !missing.is_empty() {
                    let missing = missing.join(", ").replace(char::is_control, "?");
                    return Err(Failure::Temporary(format!(
                        "{address} lacks {missing}: set the password of each again"
                    )));
                }
            }
            Ok(())
        });
        let result = result.await;
        self.check("same-users", "each broker has the same SCRAM users", result);
    }

    async fn super_names(&mut self) {
        match users::with_super_names(self.config).await {
            Ok(found) => {
                let result = if found.is_empty() { Ok(()) } else { Err(users::problem(self.config, &found).await) };
                self.check("super-users", "no SCRAM user has the name of a super user", result);
            }
            Err(error) => self.note("super-users", format!("cannot list the SCRAM users: {error}")),
        }
    }

    async fn own_topics(&mut self) {
        let Some(via) = self.local_broker().filter(|_| denies_others(self.config)) else { return };
        let denial = format!("ACL deny all on prefixed topic {TOPIC} for User:* from *");
        let result = self.retry(PATIENCE, async |this| {
            let limit = this.call_limit();
            let acls = this.brokers[via].client.acls(limit).await.map_err(|error| Failure::Temporary(error.to_string()))?;
            let why = "an ACL for all topics would count for it; kafka-node denies that at its start, unless the watchdog is off";
            acls.iter().flatten().any(|(name, _)| *name == denial).then_some(()).ok_or(Failure::Temporary(why.to_owned()))
        });
        let result = result.await;
        self.check("own-topics", &format!("only super users can see or change {TOPIC}"), result);
    }

    async fn znodes(&mut self) {
        if !self.config.security.covers_zookeeper || self.config.uses_controllers() {
            return;
        }
        let result = match acls::open_znode(self.config, self.deadline.left()).await {
            Ok(Some(path)) => Err(format!("{path} is open to everybody: run kafka-node apply")),
            Ok(None) => ignores_acls(self.config, self.call_limit()).await.map_or(Ok(()), Err),
            Err(error) => Err(error.to_string()),
        };
        self.check("znodes", "only Kafka may change its znodes, or read those with credentials", result);
    }
}

/// The user with which `verify` logs in on `node`. Each node has its own, so that all can run it at the same time.
fn user_of(node: &Node) -> String {
    format!("kafka-node-verify-{}", node.name)
}

/// Gives this node's user the `password`. With KRaft, also creates the missing users of the other nodes.
async fn create_users(
    config: &Config,
    controller: &mut BrokerClient,
    password: &str,
    limit: Duration,
) -> Result<(), KafkaError> {
    let own = user_of(config.this_node());
    controller.set_user(&own, password, limit).await?;
    if config.uses_controllers() {
        let existing = controller.scram_users(limit).await?;
        for user in config.nodes.iter().map(user_of).filter(|user| *user != own && !existing.contains(user)) {
            controller.set_user(&user, password, limit).await?;
        }
    }
    Ok(())
}

/// The address of each listener of each node, and whether it has TLS.
fn ports(config: &Config) -> Vec<(String, bool)> {
    let mut found = Vec::new();
    for node in &config.nodes {
        let of_broker = node.listeners.iter().filter(|it| node.roles.kafka && !it.is_loopback);
        found.extend(of_broker.map(|it| (it.advertised.to_string(), it.protocol.ends_with("SSL"))));
        let of_controller =
            config.controller.listeners().filter(|_| node.roles.controller && config.uses_controllers());
        found.extend(of_controller.map(|(it, port)| (format!("{}:{port}", node.address), it.has_tls())));
    }
    found
}

/// The sentence about a server that shows the users to a client without a login.
async fn ignores_acls(config: &Config, limit: Duration) -> Option<String> {
    for server in config.ensemble.servers.iter().filter(|_| config.zookeeper_tls_port().is_none()) {
        let session = ZooKeeperSession::new(format!("{}{}", server.at, config.ensemble.chroot));
        let read =
            session.ask(limit, |client| async move { Ok::<_, ZooKeeperError>(client.get_data(USERS).await.is_ok()) });
        let is_shown = read.await == Ok(true);
        session.close().await;
        if is_shown {
            return Some(format!("{} shows {USERS} to a client without a login: remove skipACL", server.at));
        }
    }
    None
}
