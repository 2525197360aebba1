//! `kafka-node cert client`: gives one application its settings, its user and its ACLs. What it cannot send to Kafka, it
//! returns as commands for Kafka's tools.
//!
//! Absent on purpose: listing and deleting users, and removing rights.
//!
//! Effects: files, through `cert::bundles`; creates a user and ACLs, and logs in as that user.

use std::path::{Path, PathBuf};
use std::time::Duration;

use thiserror::Error;

use crate::apply::securing::users::{self, as_user};
use crate::client::connection::dial::NoConnection;
use crate::client::kafka::allow::Permission;
use crate::client::kafka::bootstrap::{connect, connect_to_any};
use crate::client::kafka::broker::{BrokerClient, KafkaError, KafkaErrorKind};
use crate::client::kafka::requests::Reason;
use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::config::security::{SecurityPhase, ZOOKEEPER_JAAS};
use crate::config::{self, Config, Source};
use crate::jvm::started;
use crate::machine::deadline::{Deadline, poll};
use crate::machine::node_config::load_in_phase;
use crate::machine::programs::quoted;

use super::bundles::{CertError, Directory, Timeouts};
use super::command::Cluster;

/// How long the brokers may take to learn of a user and its ACLs. They usually need less than a second.
const SPREADING: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(250);
/// A client needs only one broker that runs, and kcat reads no long line.
const MOST_SERVERS: usize = 3;

/// What the operator wants for one application.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    /// Its user.
    pub name: &'a str,
    pub topics: &'a [String],
    pub groups: &'a [String],
    /// Without this, the files keep the timeouts that they have.
    pub is_producer: bool,
    pub new_password: bool,
}

/// Where the password comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Password {
    /// Neither Kafka nor the files have one.
    First,
    /// The files have it, but Kafka lacks the user: a command was interrupted, or the cluster has lost its users.
    Restored,
    /// Kafka has the user, and is not changed.
    Unchanged,
    Replaced,
}

impl Password {
    /// `None` if only a new password would help, and the operator has not asked for that.
    fn choose(user_exists: bool, is_in_files: bool, wants_new: bool) -> Option<Password> {
        match (user_exists, is_in_files, wants_new) {
            (true, _, true) => Some(Password::Replaced),
            (true, true, false) => Some(Password::Unchanged),
            (true, false, false) => None,
            (false, true, false) => Some(Password::Restored),
            (false, false, _) | (false, true, true) => Some(Password::First),
        }
    }
}

#[derive(Debug, Error)]
pub(crate) enum Failure {
    #[error("{0}")]
    Failed(String),
    #[error("nothing was changed: {0}")]
    Unavailable(String),
    #[error("only the files have the new password; run the first command before the application gets them")]
    OnlyInFiles,
}

impl From<CertError> for Failure {
    fn from(error: CertError) -> Failure {
        Failure::Failed(error.to_string())
    }
}

/// One run of the command.
pub(crate) struct Application<'a> {
    request: Request<'a>,
    source: &'a Source,
    directory: Directory<'a>,
    /// That of the first broker, without secrets.
    first: &'a Config,
    /// That of this machine's node, if it is one.
    running: Option<Config>,
    /// What the command has done, also if it fails later.
    pub lines: Vec<String>,
}

impl<'a> Application<'a> {
    /// Blocks.
    pub fn new(source: &'a Source, cluster: &'a Cluster, request: Request<'a>) -> Result<Application<'a>, Failure> {
        let Some(first) = cluster.configs.iter().find(|config| config.this_node().roles.kafka) else {
            return Err(Failure::Failed("the configuration has no broker".to_owned()));
        };
        let running = load_in_phase(source).ok().map(|config| config.as_running(&started::running(&config)));
        Ok(Application { request, source, directory: cluster.directory(), first, running, lines: Vec::new() })
    }

    pub async fn run(&mut self) -> Result<(), Failure> {
        self.directory.require_authority()?;
        let kept = if self.request.new_password { None } else { self.directory.client_password(self.request.name)? };
        let deadline = Deadline::after(CLUSTER_TIMEOUT);
        let Some(config) = self.running.clone() else {
            return match self.connect_from_outside(deadline).await {
                Ok((config, broker)) => self.create(&config, broker, kept).await,
                Err(why) => self.only_write(kept, &format!("this machine is no node, and {why}")),
            };
        };
        match config.security.phase {
            SecurityPhase::Open | SecurityPhase::Offered => self.only_write(kept, "the cluster is not secured yet"),
            SecurityPhase::Used | SecurityPhase::Closed => {
                let broker = connect(&config, deadline).await.map_err(unavailable)?;
                self.create(&config, broker, kept).await
            }
        }
    }

    /// Logs in with the first broker's bundle. The firewall may admit this machine to no controller.
    async fn connect_from_outside(&self, deadline: Deadline) -> Result<(Config, BrokerClient), String> {
        // Only a node knows whether ZooKeeper would hide the user's keys.
        if self.first.uses_zookeeper() || !self.first.security.enabled {
            return Err("cannot tell whether the cluster is secured".to_owned());
        }
        let name = self.first.this_node().name.as_str();
        let source = Source { node: Some(name.to_owned()), ..self.source.clone() };
        let config = config::load_with_bundle(&source, &self.directory.path.join(name));
        let config = config.map_err(|_| format!("cannot use the bundle of {name}"))?;
        let broker = connect_to_any(&config, deadline, |_| true).await?;
        Ok((config, broker))
    }

    fn only_write(&mut self, kept: Option<String>, why: &str) -> Result<(), Failure> {
        self.write(kept)?;
        let commands = format!("  {}\n  {}", self.user_command(), self.acl_command());
        self.lines.push(format!(
            "\nKafka is not changed, because {why}.\nCreate the user, and give it rights. If it exists, the first \
             command sets its password to that of the files:\n{commands}"
        ));
        if self.request.new_password {
            return Err(Failure::OnlyInFiles);
        }
        Ok(())
    }

    async fn create(&mut self, config: &Config, mut broker: BrokerClient, kept: Option<String>) -> Result<(), Failure> {
        let Request { name, topics, groups, new_password, .. } = self.request;
        let cluster = broker.metadata(Some(&[]), CLUSTER_TIMEOUT).await.map_err(unavailable)?;
        if !config.uses_controllers() {
            let address = cluster.controller_address().ok_or_else(|| unavailable("no controller is active"))?;
            broker = broker.connector().client(address);
        }
        let exists = match users::in_zookeeper(config, &[name.to_owned()]).await {
            Some(found) => !found.map_err(unavailable)?.is_empty(),
            None => match broker.scram_users(CLUSTER_TIMEOUT).await {
                Ok(all) => all.iter().any(|user| user == name),
                Err(error) if lacks_request(&error) => return self.only_write(kept, "it has no request for users"),
                Err(error) => return Err(unavailable(error)),
            },
        };
        let Some(choice) = Password::choose(exists, kept.is_some(), new_password) else {
            return Err(Failure::Failed(format!(
                "the user {name} exists, but {} does not. To keep its password, copy the application's own file there, \
                 or beside it as {name}.json or {name}.kcat, and repeat the command. To replace it, add --new-password",
                self.directory.client_files(name).java.display()
            )));
        };
        if let (Password::Unchanged, Some(password)) = (choice, &kept) {
            self.require_login(config, broker.address(), password).await?;
        }

        // The files come first, so that Kafka never has a password that is stored nowhere.
        let password = self.write(kept)?;
        let failed = |what: &str, error: KafkaError| {
            Failure::Failed(format!("cannot {what}: {error}; run the same command again"))
        };
        let left_because = match choice {
            Password::Unchanged => None,
            Password::First | Password::Restored | Password::Replaced => {
                let set = set_user(config, &mut broker, name, &password).await;
                set.map_err(|error| failed("set the password in Kafka", error))?
            }
        };
        self.lines.push(match (choice, left_because) {
            (_, Some(why)) => format!("\nCreate the user with Kafka's tool, because {why}:\n  {}", self.user_command()),
            (Password::First, None) => format!("\ncreated the user {name}"),
            (Password::Restored, None) => format!("\ncreated the user {name}, with the password that the files had"),
            (Password::Unchanged, None) => format!("\nthe user {name} exists, and keeps its password"),
            (Password::Replaced, None) => {
                format!("\nreplaced the password of {name}; its application needs the new files")
            }
        });

        let permissions = Permission::of_application(topics, groups, config.uses_zookeeper());
        if !permissions.is_empty() {
            let allowed = broker.allow(name, &permissions, CLUSTER_TIMEOUT).await;
            allowed.map_err(|error| failed("create the ACLs", error))?;
        } else if !exists {
            self.lines.push(format!("To give it rights, add --topic and --group, or run:\n  {}", self.acl_command()));
        }
        self.lines.extend(topics.iter().map(|it| format!("{name} may create, write and read the topic {it}")));
        self.lines.extend(groups.iter().map(|it| format!("{name} may use the group {it}")));

        let login = left_because.is_none().then_some(password.as_str());
        for address in cluster.brokers.values() {
            let each = broker.connector().client(address.clone());
            self.await_broker(config, each, login, &permissions).await?;
        }
        Ok(())
    }

    /// Fails if Kafka has another password than the files. It may have got theirs only a moment ago.
    async fn require_login(&self, config: &Config, address: &str, password: &str) -> Result<(), Failure> {
        let name = self.request.name;
        let attempts =
            poll(Deadline::after(SPREADING / 4), PAUSE, async || log_in(config, address, name, password).await);
        attempts.await.map_err(|error| match error.kind {
            KafkaErrorKind::NoConnection(NoConnection::Access(_)) => {
                let file = self.directory.client_files(name).java;
                let text = format!("the user {name} has another password than {}", file.display());
                Failure::Failed(format!("{text}; to replace both, add --new-password"))
            }
            _ => unavailable(error),
        })
    }

    /// Waits until this broker has the ACLs and accepts the `password`, because a client gives up at a refusal. A broker
    /// that is down learns both when it starts.
    async fn await_broker(
        &self,
        config: &Config,
        mut broker: BrokerClient,
        password: Option<&str>,
        permissions: &[Permission<'_>],
    ) -> Result<(), Failure> {
        let (name, address) = (self.request.name, broker.address().to_owned());
        if broker.connect(CLUSTER_TIMEOUT).await.is_err() {
            return Ok(());
        }
        let waited = poll(Deadline::after(SPREADING), PAUSE, async || {
            if !broker.allows(name, permissions, CLUSTER_TIMEOUT).await.map_err(|error| error.to_string())? {
                return Err("it lacks the ACLs".to_owned());
            }
            let Some(password) = password else { return Ok(()) };
            log_in(config, &address, name, password).await.map_err(|error| error.to_string())
        });
        let late = |why| format!("{address} does not admit {name} yet: {why}; see kafka-node why");
        waited.await.map_err(|why| Failure::Failed(late(why)))
    }

    /// Returns the password.
    fn write(&mut self, kept: Option<String>) -> Result<String, Failure> {
        let brokers = self.first.nodes.iter().filter(|node| node.roles.kafka && !node.leaves).take(MOST_SERVERS);
        let port = self.first.security.port;
        let servers = Vec::from_iter(brokers.map(|node| {
            let secured = node.listeners.iter().find(|it| it.protocol == "SASL_SSL" && it.advertised.port == port);
            secured.map_or_else(|| format!("{}:{port}", node.address), |it| it.advertised.to_string())
        }));
        let timeouts = if self.request.is_producer {
            Timeouts::ForProducer
        } else {
            self.directory.client_timeouts(self.request.name)
        };
        let password = self.directory.write_client(self.request.name, kept, &servers.join(","), timeouts)?;
        let files = self.directory.client_files(self.request.name);
        self.lines.push(format!(
            "The application needs one of these files. Each has the password, so keep it secret:\n  \
             Java:        {}\n  librdkafka:  {}\n  kcat -F:     {}, with the ca.pem that it names\n\
             From Kafka 4 on, librdkafka and kcat need librdkafka 2.6.1 or later; an earlier one gets \"invalid credentials\".",
            files.java.display(),
            files.librdkafka.display(),
            files.kcat.display()
        ));
        Ok(password)
    }

    fn user_command(&self) -> String {
        let (config, name) = (self.first, self.request.name);
        let tool = match config.security.covers_zookeeper {
            true => format!(
                "KAFKA_OPTS=-Djava.security.auth.login.config={} {} --zookeeper {}:{}{}",
                word(&self.directory.path.join(config.this_node().name.as_str()).join(ZOOKEEPER_JAAS)),
                word(&self.tool("kafka-configs.sh")),
                config.ensemble.servers.first().map_or("", |server| &server.at.host),
                config.zookeeper.client_port,
                config.ensemble.chroot
            ),
            false => self.as_admin("kafka-configs.sh"),
        };
        let password = word(&self.directory.client_files(name).scram);
        format!("{tool} --alter --entity-type users --entity-name {name} --add-config-file {password}")
    }

    /// The tool gives a consumer its rights only with both a topic and a group.
    fn acl_command(&self) -> String {
        let options = |option: &str, names: &[String], example: &str| match names {
            [] => format!("{option} {example}"),
            _ => Vec::from_iter(names.iter().map(|name| format!("{option} {}", quoted(name)))).join(" "),
        };
        let Request { name, topics, groups, .. } = self.request;
        format!(
            "{} --add --allow-principal User:{name} --producer --idempotent --consumer {} {}",
            self.as_admin("kafka-acls.sh"),
            options("--topic", topics, "TOPIC"),
            options("--group", groups, "GROUP")
        )
    }

    fn as_admin(&self, tool: &str) -> String {
        let (address, port) = (&self.first.this_node().address, self.first.security.port);
        let admin = word(&self.directory.path.join("admin.properties"));
        format!("{} --bootstrap-server {address}:{port} --command-config {admin}", word(&self.tool(tool)))
    }

    fn tool(&self, name: &str) -> PathBuf {
        self.first.kafka.home.join("bin").join(name)
    }
}

/// Returns the reason if that is left to the operator.
async fn set_user(
    config: &Config,
    controller: &mut BrokerClient,
    user: &str,
    password: &str,
) -> Result<Option<&'static str>, KafkaError> {
    if config.uses_zookeeper() && config.security.phase != SecurityPhase::Closed {
        return Ok(Some("a broker would leave its keys readable in ZooKeeper until the old ports are closed"));
    }
    match controller.set_user(user, password, CLUSTER_TIMEOUT).await {
        Ok(()) => Ok(None),
        Err(error) if lacks_request(&error) => Ok(Some("this release has no request for that")),
        Err(error) => Err(error),
    }
}

/// A cluster whose operator has replaced the listener's SCRAM login has nothing to try.
async fn log_in(config: &Config, address: &str, user: &str, password: &str) -> Result<(), KafkaError> {
    let Some(connector) = as_user(config, user, password) else { return Ok(()) };
    connector.client(address.to_owned()).connect(CLUSTER_TIMEOUT).await
}

fn lacks_request(error: &KafkaError) -> bool {
    matches!(error.kind, KafkaErrorKind::Version(_)) || error.is(Reason::UnsupportedVersion)
}

fn unavailable(why: impl ToString) -> Failure {
    Failure::Unavailable(why.to_string())
}

fn word(path: &Path) -> String {
    quoted(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_option_replaces_the_password_of_a_user() {
        for is_in_files in [false, true] {
            assert_eq!(Password::choose(true, is_in_files, true), Some(Password::Replaced));
            assert_eq!(Password::choose(true, is_in_files, false), is_in_files.then_some(Password::Unchanged));
        }
        assert_eq!(Password::choose(false, true, false), Some(Password::Restored));
        assert_eq!(Password::choose(false, false, false), Some(Password::First));
    }
}
