//! Where servers listen and how clients reach them: the listeners of a broker, from Kafka's own properties, and the
//! ZooKeeper ensemble. `properties` and `rules` build both.

use std::fmt;
use std::net::Ipv6Addr;

use crate::model::{NodeName, Role, ip_address, with_brackets, without_brackets};

use super::valid::{Config, KafkaClient, Node, Property};

/// A host and a port. An IPv6 address is in brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// A name or an address; `0.0.0.0` means all addresses of the machine.
    pub host: String,
    /// Never 0.
    pub port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl Endpoint {
    /// The endpoint that clients on the same machine use.
    pub fn on_this_machine(&self) -> Endpoint {
        let host = match self.host.as_str() {
            "0.0.0.0" => "127.0.0.1",
            "[::]" => "[::1]",
            host => host,
        };
        Endpoint { host: host.to_owned(), port: self.port }
    }

    /// Whether the host means another machine on each node.
    pub fn is_local(&self) -> bool {
        let label = self.host.split('.').next().unwrap_or_default().to_ascii_lowercase();
        ip_address(&self.host).is_some_and(|address| address.to_canonical().is_loopback())
            || ["localhost", "localhost4", "localhost6", "ip6-localhost", "ip6-loopback"].contains(&label.as_str())
    }

    /// Parses `host:port`. Accepts the characters that Kafka accepts.
    pub(super) fn parse(text: &str) -> Option<Endpoint> {
        let (host, port) = text.rsplit_once(':')?;
        let port = port.parse().ok()?;
        let bare = without_brackets(host);
        let is_valid = bare.chars().all(|c| c.is_ascii_alphanumeric() || "-%._:".contains(c));
        let host =
            bare.parse::<Ipv6Addr>().map_or_else(|_| bare.to_owned(), |address| with_brackets(&address.to_string()));
        (is_valid && port > 0).then_some(Endpoint { host, port })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// In capitals, as Kafka expects it.
    pub name: String,
    /// `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.
    pub protocol: String,
    /// The address that the broker listens on.
    pub bind: Endpoint,
    /// The address that clients and other brokers connect to.
    pub advertised: Endpoint,
    /// The brokers use this listener for replication and other requests to each other.
    pub between_brokers: bool,
    /// kafka-node itself connects to this listener.
    pub for_kafka_node: bool,
    /// kafka-node has added this listener for itself. Other nodes cannot reach it.
    pub is_loopback: bool,
}

impl Listener {
    /// Whether only clients on the broker's own machine reach it.
    pub(super) fn is_local(&self) -> bool {
        self.bind.is_local() || self.advertised.is_local()
    }
}

impl Node {
    /// Whether the operator sets this broker property, and kafka-node passes it on.
    pub fn passes(&self, key: &str) -> bool {
        self.properties.iter().any(|property| property.key == key)
    }

    /// The setting that determines the port of this node's listener, for messages.
    pub fn port_key(&self, listener: &Listener) -> String {
        match self.passes("listeners") {
            _ if listener.is_loopback => "[kafka] client.loopback_port".to_owned(),
            true => format!("listener {}", listener.name),
            false => "[kafka] port".to_owned(),
        }
    }

    /// The listeners that other nodes connect to. Listeners for clients only are left out, because this network may not
    /// reach them.
    pub fn listeners_for_nodes(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|it| it.between_brokers || (it.for_kafka_node && !it.is_loopback))
    }

    /// The listener that kafka-node itself connects to. `None` if the node has no broker.
    pub fn client_listener(&self) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.for_kafka_node)
    }
}

/// Kafka's default of `listener.security.protocol.map`.
pub const DEFAULT_PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL";

/// The key of a property, and what is wrong with its value.
pub(super) type InvalidProperty = (&'static str, String);

/// The listeners of a broker with these properties, and the values that Kafka would refuse. If the properties do not
/// set the listeners, the broker listens on `default`, and `advertised` is the host that others connect to. `loopback`
/// is added if kafka-node can log in to no other listener. `is_alone`: the cluster has no other node.
pub(super) fn listeners(
    properties: &[Property],
    default: &Endpoint,
    advertised: &str,
    client: &KafkaClient,
    loopback: Option<Listener>,
    is_alone: bool,
) -> Result<(Vec<Listener>, Vec<InvalidProperty>), InvalidProperty> {
    let value = |key| properties.iter().find(|property| property.key == key).map(|property| property.value.as_str());
    let mut invalid: Vec<InvalidProperty> = Vec::new();
    let mut endpoints = |key| {
        let each = value(key)?.split(',').map(str::trim).filter(|listener| !listener.is_empty());
        let all: Vec<_> = each.map(parse_listener).collect();
        if all.is_empty() || all.contains(&None) {
            let what =
                "this is not a list of listeners: write it like \"INTERNAL://0.0.0.0:9092,EXTERNAL://0.0.0.0:9094\"";
            invalid.push((key, what.to_owned()));
        }
        Some(all.into_iter().flatten().collect::<Vec<_>>())
    };
    let advertised_endpoints = endpoints("advertised.listeners").unwrap_or_default();
    let binds = endpoints("listeners").unwrap_or_else(|| vec![("PLAINTEXT".to_owned(), default.clone())]);
    let inter_broker = inter_broker_listener(value);
    let mut listeners = Vec::new();
    for (name, bind) in binds {
        let mapped = protocol_in(value("listener.security.protocol.map").unwrap_or(DEFAULT_PROTOCOLS), &name);
        if mapped.is_none() {
            let what = format!(
                "the listener {name} has no security protocol: add an entry such as \"{name}:PLAINTEXT\" to \"listener.security.protocol.map\""
            );
            invalid.push(("listeners", what));
        }
        let protocol = mapped.or_else(|| protocol_in(DEFAULT_PROTOCOLS, &name)).unwrap_or_default();
        let for_clients =
            advertised_endpoints.iter().find(|(listener, _)| *listener == name).map(|(_, endpoint)| endpoint.clone());
        let mut for_clients = for_clients.unwrap_or_else(|| Endpoint { host: ANY.to_owned(), port: bind.port });
        if for_clients.host == ANY {
            for_clients.host = advertised.to_owned();
        }
        let between_brokers = name == inter_broker;
        listeners.push(Listener {
            between_brokers,
            for_kafka_node: false,
            is_loopback: false,
            name,
            protocol,
            bind,
            advertised: for_clients,
        });
    }
    let is_advertised = |listener: &Listener| {
        advertised_endpoints.is_empty() || advertised_endpoints.iter().any(|(name, _)| *name == listener.name)
    };
    if !listeners.iter().any(|listener| listener.between_brokers && is_advertised(listener)) {
        let what = format!(
            "brokers connect to each other through the listener {inter_broker}, but no advertised listener has this name: add {inter_broker} to \"listeners\" and, if set, to \"advertised.listeners\", or name another listener in \"inter.broker.listener.name\""
        );
        invalid.push((if advertised_endpoints.is_empty() { "listeners" } else { "advertised.listeners" }, what));
    }
    let mechanism = value("sasl.mechanism.inter.broker.protocol").unwrap_or("GSSAPI").trim().to_ascii_uppercase();
    let loopback = loopback.filter(|added| listeners.iter().all(|listener| listener.name != added.name));
    // Nodes that share a machine have only loopback addresses.
    let has_one_machine = is_alone || listeners.iter().any(|listener| listener.between_brokers && listener.is_local());
    let is_reachable = |listener: &Listener| has_one_machine || is_advertised(listener) && !listener.is_local();
    let chosen = match for_kafka_node(&listeners, client, &mechanism, &is_reachable) {
        Ok(index) if client.properties_file.is_some() || !lacks_trust(&listeners[index], properties) => Ok(index),
        Err(what) if loopback.is_some() => Err(what),
        // A listener at which kafka-node reaches only its own broker is better than none.
        Ok(_) | Err(_) => for_kafka_node(&listeners, client, &mechanism, &|_| true),
    };
    match chosen {
        Ok(index) => listeners[index].for_kafka_node = true,
        Err(("sasl.mechanism.inter.broker.protocol", _)) if loopback.is_some() => listeners.extend(loopback),
        Err(what) => return Err(invalid.into_iter().next().unwrap_or(what)),
    }
    Ok((listeners, invalid))
}

/// The protocol of the listener `name` in a `listener.security.protocol.map`, in capitals.
pub(crate) fn protocol_in(map: &str, name: &str) -> Option<String> {
    let mut pairs = map.split(',').filter_map(|pair| pair.split_once(':'));
    let found = pairs.find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name));
    found.map(|(_, protocol)| protocol.trim().to_ascii_uppercase())
}

/// Whether `listener` has TLS with Java's default trust store, which kafka-node does not use.
fn lacks_trust(listener: &Listener, properties: &[Property]) -> bool {
    let prefix = format!("listener.name.{}.", listener.name.to_ascii_lowercase());
    let is_store = |property: &Property| {
        let key = property.key.strip_prefix(&prefix).unwrap_or(&property.key);
        ["ssl.truststore.location", "ssl.truststore.certificates"].contains(&key) && !property.value.is_empty()
    };
    listener.protocol.ends_with("SSL") && !properties.iter().any(is_store)
}

/// The name of the listener between brokers, as Kafka finds it in its properties.
pub(crate) fn inter_broker_listener<'a>(value: impl Fn(&'static str) -> Option<&'a str>) -> String {
    let name = value("inter.broker.listener.name").or(value("security.inter.broker.protocol"));
    name.unwrap_or("PLAINTEXT").trim().to_ascii_uppercase()
}

/// The SASL mechanisms that kafka-node supports.
pub const MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];
/// The key that chooses the listener for kafka-node, below `[kafka]`.
pub(super) const CLIENT_LISTENER: &str = "client.listener";

/// The index of the listener that kafka-node itself connects to: the one that the operator has chosen; otherwise one
/// without TLS and SASL that other nodes can reach, if possible the one between brokers; otherwise the one between
/// brokers, with the login of the broker.
fn for_kafka_node(
    listeners: &[Listener],
    client: &KafkaClient,
    mechanism: &str,
    is_reachable: &dyn Fn(&Listener) -> bool,
) -> Result<usize, InvalidProperty> {
    let each = || listeners.iter().enumerate();
    let chosen = match &client.listener {
        Some(name) => each().find(|(_, listener)| listener.name.eq_ignore_ascii_case(name)).ok_or_else(|| {
            let names: Vec<&str> = listeners.iter().map(|listener| listener.name.as_str()).collect();
            (CLIENT_LISTENER, format!("brokers have no listener {name}, expected one of {}", names.join(", ")))
        })?,
        None => {
            let plain = each().filter(|(_, it)| it.protocol == "PLAINTEXT" && is_reachable(it));
            let plain = plain.min_by_key(|(_, it)| !it.between_brokers);
            let chosen = plain.or_else(|| each().find(|(_, it)| it.between_brokers));
            chosen.ok_or_else(|| {
                ("listeners", "brokers have no listener to connect to each other: add one to \"listeners\"".to_owned())
            })?
        }
    };
    let (index, listener) = chosen;
    if listener.protocol.starts_with("SASL_") && client.properties_file.is_none() && !MECHANISMS.contains(&mechanism) {
        let what = format!(
            "kafka-node cannot log in to the listener {} with the SASL mechanism {mechanism}, only with {}: use one of these in \
             \"sasl.mechanism.inter.broker.protocol\" or in a client configuration file ([kafka] client.properties_file), or add a PLAINTEXT listener on an address that only this cluster can reach",
            listener.name,
            MECHANISMS.join(", ")
        );
        return Err(("sasl.mechanism.inter.broker.protocol", what));
    }
    Ok(index)
}

/// Whether each list of listeners has PLAINTEXT at `port`. The first release of kafka-node checked nothing else, so
/// later releases must accept such a configuration too.
pub(super) fn has_plaintext_at(port: u16, properties: &[Property]) -> bool {
    let plain = |listener: &str| {
        let place = listener.trim().strip_prefix("PLAINTEXT://").and_then(|place| place.rsplit_once(':'));
        place.is_some_and(|(_, port_text)| port_text.parse() == Ok(port))
    };
    let mut lists =
        properties.iter().filter(|property| ["listeners", "advertised.listeners"].contains(&property.key.as_str()));
    lists.all(|list| list.value.split(',').any(plain))
}

/// All addresses of the machine.
const ANY: &str = "0.0.0.0";

/// `NAME://host:port`. Only Kafka knows a host that a config provider supplies, such as `${env:HOST}`: it is read like
/// an empty one.
pub(super) fn parse_listener(listener: &str) -> Option<(String, Endpoint)> {
    let (name, place) = listener.split_once("://")?;
    let place = place.strip_prefix("${").and_then(|rest| Some(rest.split_once('}')?.1)).unwrap_or(place);
    let mut at = Endpoint::parse(place)?;
    if at.host.is_empty() {
        at.host = ANY.to_owned();
    }
    Some((name.to_ascii_uppercase(), at))
}

/// The ZooKeeper ensemble that stores the state of the cluster, or the controllers that replace it in KRaft.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ensemble {
    /// Every server; never empty.
    pub servers: Vec<Server>,
    /// The znode under which Kafka stores its state, e.g. `/kafka`; empty for the root.
    pub chroot: String,
    /// An external ensemble: none of its servers runs on a `[[node]]`.
    pub is_external: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The name of its node; `host:port` for a server of an external ensemble.
    pub name: NodeName,
    /// The address for clients.
    pub at: Endpoint,
    /// The server has a vote in the quorum. Assumed for servers of an external ensemble.
    pub votes: bool,
}

impl Ensemble {
    /// Parses a connect string: empty, `/chroot`, or `host:port,host:port/chroot`. Without servers it stands for the
    /// ensemble of the `[[node]]`s.
    pub(super) fn parse(text: &str) -> Option<Ensemble> {
        let (hosts, chroot) = text.split_at(text.find('/').unwrap_or(text.len()));
        let is_valid = |part: &str| {
            !["", ".", ".."].contains(&part) && part.chars().all(|c| c.is_ascii_graphic() && !",:=".contains(c))
        };
        if !chroot.is_empty() && !chroot.split('/').skip(1).all(is_valid) {
            return None;
        }
        let server = |host: &str| {
            let at = Endpoint::parse(host.trim()).filter(|at| !at.host.is_empty())?;
            Some(Server { name: NodeName::new(at.to_string()), at, votes: true })
        };
        let hosts = hosts.split(',').filter(|_| !hosts.is_empty());
        let servers: Vec<Server> = hosts.map(server).collect::<Option<_>>()?;
        Some(Ensemble { is_external: !servers.is_empty(), servers, chroot: chroot.to_owned() })
    }
}

/// How many times `zookeeper.connect` lists this node's own ZooKeeper server. Clients connect to a random entry. If the
/// machine of that server vanishes, a client notices only after 12 s (2/3 of a broker's session timeout) and then
/// connects to another server. If Kafka's controller is among these clients, no partition gets a new leader meanwhile.
/// Clients also try each entry for the session timeout divided by the number of entries: 2 s with this list, 6 s
/// without the repetition.
const OWN_SERVER: usize = 6;

impl Config {
    /// The node whose properties kafka-node uses to connect to brokers: this one, or without a broker the first with
    /// one.
    pub fn own_or_first_broker(&self) -> Option<&Node> {
        Some(self.this_node()).filter(|node| node.roles.kafka).or_else(|| self.nodes_with(Role::Kafka).next())
    }

    /// The broker's `zookeeper.connect`: every ZooKeeper server, this node's own [`OWN_SERVER`] times, and the chroot.
    pub fn zookeeper_connect(&self) -> String {
        let Ensemble { servers, chroot, .. } = &self.ensemble;
        let times = |server: &Server| if server.name == self.this_node().name { OWN_SERVER } else { 1 };
        let hosts = servers.iter().flat_map(|server| vec![server.at.to_string(); times(server)]);
        hosts.collect::<Vec<_>>().join(",") + chroot
    }

    /// Where this node's controller opens `port`. Other nodes connect to the address of the node.
    pub fn controller_bind(&self, port: u16) -> Endpoint {
        let host = self.controller.bind.as_ref().filter(|host| *host != "address");
        Endpoint { host: host.unwrap_or(&self.this_node().address).clone(), port }
    }

    /// `controller.quorum.voters`: every controller; the same on all nodes.
    pub fn voters(&self) -> String {
        let voter = |node: &Node| format!("{}@{}:{}", node.controller, node.address, self.controller.port);
        self.nodes_with(Role::Controller).map(voter).collect::<Vec<_>>().join(",")
    }

    /// `controller.quorum.bootstrap.servers`: every controller that stays. A node that leaves lists all, so that no
    /// mark causes a restart there.
    pub fn bootstrap_controllers(&self) -> String {
        let server = |node: &Node| format!("{}:{}", node.address, self.controller.port);
        let listed = self.nodes_with(Role::Controller).filter(|node| !node.leaves || self.this_node().leaves);
        listed.map(server).collect::<Vec<_>>().join(",")
    }

    /// The value of `server.N` for a ZooKeeper server of the `[[node]]`s.
    pub fn server_line(&self, member: &Node) -> String {
        let (peer, election) = (self.zookeeper.peer_port, self.zookeeper.election_port);
        format!("{}:{peer}:{election}{}", member.address, if member.votes { "" } else { ":observer" })
    }

    /// The servers that have a vote in the quorum, except this node's own.
    pub fn other_voters(&self) -> impl Iterator<Item = &Server> {
        self.ensemble.servers.iter().filter(|server| server.votes && server.name != self.this_node().name)
    }
}
