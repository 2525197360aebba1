//! Which changes a rolling restart can make. Halfway through, some nodes run with the old settings and some with the
//! new ones, and each side must still reach the other. `cli::roll` asks before it begins, and each node before its
//! step.

use crate::model::{Role, Version};

use super::endpoints::{Listener, MECHANISMS};
use super::running::Running;
use super::valid::{Config, Node, value};

const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const ALL_AT_ONCE: &str =
    "undo the change, or stop all nodes (kafka-node stop --cluster --because TEXT) and start them again";

impl Config {
    /// Fails with the reason and what to do, if nodes that run like this one could not work with nodes that were
    /// restarted with this configuration.
    pub fn check_rolling(&self, running: &Running) -> Result<(), String> {
        self.check_jvms(running)?;
        if self.nodes.len() == 1 {
            return Ok(());
        }
        let old = self.as_running(running);
        let quorum = match self.quorum() {
            Role::Controller => controllers(&old, self, running),
            Role::ZooKeeper | Role::Kafka => zookeeper(&old, self, running),
        };
        let problem = kind(self, running).or(quorum).or_else(|| brokers(old.this_node(), self.this_node()));
        problem.map_or(Ok(()), |problem| Err(format!("a rolling restart cannot change {problem}")))
    }

    /// Fails if this configuration adds a voter, or changes the address or the vote of a server, while ZooKeeper has a
    /// `version` that can refuse all writes as soon as that server leads (ZOOKEEPER-3829).
    pub fn check_added_server(&self, running: &Running, version: &str) -> Result<(), String> {
        let Some(server) = running.jvm(Role::ZooKeeper).filter(|_| keeps_stale_members(version)) else { return Ok(()) };
        let change = |node: &Node| {
            let key = format!("server.{}", node.my_id);
            match server.properties.iter().find(|(known, _)| *known == key) {
                Some((_, line)) => (*line != self.server_line(node)).then_some("change the address or vote of"),
                None => (node.votes && node.name != self.this_node().name).then_some("add"),
            }
        };
        self.nodes_with(Role::ZooKeeper).find_map(|node| Some((node, change(node)?))).map_or(Ok(()), |(node, change)| {
            Err(format!(
                "a rolling restart cannot {change} the ZooKeeper server of {}, because ZooKeeper {version} could then refuse \
                 all writes (ZOOKEEPER-3829): run kafka-node apply instead",
                node.name
            ))
        })
    }
}

/// Whether the server with this value of `server.N` has a vote.
pub fn has_vote(line: &str) -> bool {
    !line.contains(":observer")
}

/// Whether this version of ZooKeeper has ZOOKEEPER-3829: an earlier list of members survives a rolling restart.
pub fn keeps_stale_members(version: &str) -> bool {
    let is_below = |fixed: &str| Version::of(version) < Version::of(fixed);
    is_below("3.5.9") || !is_below("3.6.0") && is_below("3.6.2")
}

impl Node {
    /// The listeners at which kafka-node can ask this node's broker: its own choice, and then the one between brokers
    /// if it can log in there like a broker. A rolling restart may add or remove the first, but never the second.
    pub fn client_listeners(&self) -> impl Iterator<Item = &Listener> {
        let can_log_in = |listener: &&Listener| !has_sasl(listener) || MECHANISMS.contains(&mechanism(self).as_str());
        let second = between_brokers(self).filter(|listener| !listener.for_kafka_node).filter(can_log_in);
        self.client_listener().into_iter().chain(second)
    }
}

fn kind(new: &Config, running: &Running) -> Option<String> {
    let has_controllers = running.jvm(Role::Kafka)?.properties.iter().any(|(key, _)| key == "process.roles");
    (new.phase().is_none() && has_controllers != new.uses_controllers()).then(|| {
        "whether the cluster uses ZooKeeper or KRaft: undo the change of [cluster] id; kafka-node upgrade migrates a \
         cluster to KRaft"
            .to_owned()
    })
}

fn brokers(old: &Node, new: &Node) -> Option<String> {
    let (from, to) = (between_brokers(old)?, between_brokers(new)?);
    if !has(old, to) || !has(new, from) {
        return Some(format!(
            "the listener between brokers from {} to {} in one step, because restarted brokers could not replicate with \
             the others: use three rolling restarts, to add a listener with a new name, to let the brokers use it, and \
             to remove the old one",
            named(from),
            named(to)
        ));
    }
    let is_refused =
        |by: &Node, client: &Node, listener| has_sasl(listener) && !offers(by, listener, &mechanism(client));
    if is_refused(old, new, to) || is_refused(new, old, from) {
        return Some(format!(
            "the SASL mechanism between brokers from {} to {} in one step, because restarted brokers and the others \
             could not log in to each other: use three rolling restarts, to add the new one to sasl.enabled.mechanisms, \
             to set {MECHANISM}, and to remove the old one",
            mechanism(old),
            mechanism(new)
        ));
    }
    // With a loopback listener kafka-node asks only its own broker.
    let reaches = |from: &Node, to: &Node| from.client_listeners().any(|it| it.is_loopback || has(to, it));
    let (from, to) = (old.client_listener()?, new.client_listener()?);
    (!reaches(old, new) || !reaches(new, old)).then(|| {
        format!(
            "the listener that kafka-node connects to from {} to {} in one step, because the safety check could not see \
             all brokers: keep both listeners during this rolling restart, and select the one that all brokers have in \
             [kafka] client.listener",
            named(from),
            named(to)
        )
    })
}

fn between_brokers(node: &Node) -> Option<&Listener> {
    node.listeners.iter().find(|listener| listener.between_brokers)
}

/// Brokers find each other's address by the name of the listener, so its host and port may differ.
fn has(node: &Node, wanted: &Listener) -> bool {
    node.listeners.iter().any(|listener| listener.name == wanted.name && listener.protocol == wanted.protocol)
}

fn named(listener: &Listener) -> String {
    format!("{}:{}", listener.name, listener.protocol)
}

fn has_sasl(listener: &Listener) -> bool {
    listener.protocol.starts_with("SASL_")
}

fn mechanism(node: &Node) -> String {
    value(&node.properties, MECHANISM).unwrap_or("GSSAPI").to_ascii_uppercase()
}

fn offers(node: &Node, listener: &Listener, mechanism: &str) -> bool {
    const KEY: &str = "sasl.enabled.mechanisms";
    let own = value(&node.properties, &format!("listener.name.{}.{KEY}", listener.name.to_ascii_lowercase()));
    let list = own.or(value(&node.properties, KEY)).unwrap_or("GSSAPI");
    // Only Kafka knows what a config provider supplies.
    list.contains("${") || list.split(',').any(|offered| offered.trim().eq_ignore_ascii_case(mechanism))
}

fn zookeeper(old: &Config, new: &Config, running: &Running) -> Option<String> {
    if old.ensemble.chroot != new.ensemble.chroot {
        return Some(
            "the path in [zookeeper] connect, because restarted brokers would form another cluster: undo the change"
                .to_owned(),
        );
    }
    if new.ensemble.is_external {
        return None;
    }
    let has_server = running.jvm(Role::ZooKeeper).is_some();
    let is_open = |config: &Config, port: u16| {
        let secure = value(&config.zookeeper.properties, "secureClientPort").and_then(|port| port.parse().ok());
        config.zookeeper.client_port == port || secure == Some(port)
    };
    let (from, to) = (old.ensemble.servers.first()?.at.port, new.zookeeper_network_port());
    if !is_open(new, from) || has_server && !is_open(old, to) {
        return Some(format!(
            "ZooKeeper's client port from {from} to {to}, because restarted nodes and the others would not find each \
             other's servers: {ALL_AT_ONCE}"
        ));
    }
    if !has_server || new.ensemble.servers.len() == 1 {
        return None;
    }
    let ports = |config: &Config| (config.zookeeper.peer_port, config.zookeeper.election_port);
    if ports(old) != ports(new) {
        return Some(format!(
            "[zookeeper] peer_port or election_port, because a restarted server could not join the others: {ALL_AT_ONCE}"
        ));
    }
    let is_on = |config: &Config, key| {
        value(&config.zookeeper.properties, key).is_some_and(|text| text.eq_ignore_ascii_case("true"))
    };
    let rejects = |server: &Config, learner: &Config| match is_on(learner, "quorum.auth.learnerRequireSasl") {
        true => !is_on(server, "quorum.auth.enableSasl"),
        false => is_on(server, "quorum.auth.serverRequireSasl"),
    };
    if rejects(old, new) || rejects(new, old) {
        let help = "change only one of quorum.auth.enableSasl, learnerRequireSasl and serverRequireSasl at a time";
        return Some(format!("the logins between ZooKeeper's servers, because they would reject each other: {help}"));
    }
    let accept_both = is_on(old, "portUnification") && is_on(new, "portUnification");
    (is_on(old, "sslQuorum") != is_on(new, "sslQuorum") && !accept_both).then(|| {
        "sslQuorum, because a restarted ZooKeeper server could not join the others: first set portUnification = true in \
         [zookeeper.properties] with a rolling restart of its own, and keep it during this one"
            .to_owned()
    })
}

fn controllers(old: &Config, new: &Config, running: &Running) -> Option<String> {
    let opens = |by: &Config, used: &Config| {
        by.controller.listeners().any(|listener| listener == (&used.controller.listener, used.controller.port))
    };
    let is_possible = opens(new, old)
        && (running.jvm(old.this_node().jvm_with(Role::Controller).name()).is_none() || opens(old, new));
    let used = |config: &Config| format!("{} on port {}", config.controller.listener, config.controller.port);
    (!is_possible).then(|| {
        format!(
            "the listener of the controllers from {} to {} in one step, because a restarted controller could not join \
             the others: use three rolling restarts, to add the new one with another name as [controller] \
             second_listener and second_port, to swap the two, and to remove the old one; or {ALL_AT_ONCE}",
            used(old),
            used(new)
        )
    })
}
