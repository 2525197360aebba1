//! The first phase of `import`: writes the list of nodes and their common settings into the draft (the new
//! configuration), and finds this node in it. The sources are ZooKeeper's properties and `myid`, or the controllers
//! (`voters`), and the id of the broker.
//!
//! The files of one node show only the quorum members (ZooKeeper servers or controllers) of the other nodes. Import
//! assumes that the other nodes run the same services as this one; `--join` with their files verifies that.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::config::{CONTROLLERS, HIDDEN, may_show};
use crate::model::{Role, without_brackets};
use crate::plan::properties::parse;

use super::broker::{LOOPBACK, host_and_port, host_for_brokers, hosts, is_wildcard};
use super::draft::{DraftNode, UNKNOWN_ID};
use super::{FileContent, Found, Import, NoteKind, Service};

/// A quorum member: a `server.N` line, or a controller.
pub(super) struct Member {
    /// The entry as written in the file.
    text: String,
    pub id: i64,
    pub host: String,
    /// For a ZooKeeper server, the ports for followers and for elections. For a controller, its only port and 0.
    pub ports: (u16, u16),
    client: Option<u16>,
    observer: bool,
}

/// A setting that cannot be imported, and why.
pub(super) type ImportError = (String, String);

pub(super) fn import_error<T>(what: impl Into<String>, why: impl Into<String>) -> Result<T, ImportError> {
    Err((what.into(), why.into()))
}

/// The last line that sets each key of a properties file.
pub(super) struct Lines<'a> {
    pub path: &'a str,
    /// The text of the line, and its number.
    by_key: BTreeMap<String, (String, usize)>,
}

impl FileContent {
    pub(super) fn lines(&self) -> Lines<'_> {
        let mut by_key = BTreeMap::new();
        for (index, line) in String::from_utf8_lossy(&self.bytes).lines().enumerate() {
            if let Some((key, _)) = parse(line.as_bytes()).into_iter().next() {
                by_key.insert(key, (line.to_owned(), index + 1));
            }
        }
        Lines { path: &self.path, by_key }
    }

    /// [`Lines::line`] for a single key.
    pub(super) fn line(&self, key: &str) -> String {
        self.lines().line(key)
    }
}

impl Lines<'_> {
    /// The last line that sets `key`, with its file and line number.
    pub(super) fn line(&self, key: &str) -> String {
        let Some((line, number)) = self.by_key.get(key) else { return self.path.to_owned() };
        // A colon or a space may separate key and value too.
        let hides = parse(line.as_bytes()).iter().any(|(key, value)| !may_show(key, value));
        let line = if hides { format!("{key}={HIDDEN}") } else { line.trim().to_owned() };
        format!("{line} in {}:{number}", self.path)
    }
}

impl Found {
    /// Whether two host names or addresses mean the same machine: they are equal, one is the short form of the other,
    /// or `/etc/hosts` lists them together.
    pub(super) fn same_host(&self, one: &str, other: &str) -> bool {
        let is_in_hosts = |address: &str, name: &str| {
            self.hosts.iter().any(|(known_address, named)| known_address == address && named == name)
        };
        let short = |name: &str| name.split('.').next().unwrap_or_default().to_lowercase();
        let (a, b) = (one.to_lowercase(), other.to_lowercase());
        a == b || a == short(other) || short(one) == b || is_in_hosts(one, other) || is_in_hosts(other, one)
    }

    fn is_mine(&self, host: &str) -> bool {
        self.host_names.iter().any(|name| name.eq_ignore_ascii_case(host))
    }

    /// Whether a host is this machine: by its host name, by an address of a network interface, or by an address on
    /// which one of its services listens or that it advertises.
    pub(super) fn is_here(&self, host: &str) -> bool {
        let listeners = ["listeners", "advertised.listeners"].map(|key| self.property(Role::Kafka, key));
        let alone =
            [self.property(Role::ZooKeeper, "clientPortAddress"), self.property(Role::Kafka, "advertised.host.name")];
        let mut listens =
            listeners.into_iter().flat_map(hosts).chain(alone).chain([self.property(Role::Kafka, "host.name")]);
        LOOPBACK.contains(&host)
            || self.host_names.iter().any(|name| self.same_host(name, host))
            || host.parse().is_ok_and(|address: IpAddr| address.is_loopback() || self.addresses.contains(&address))
            || !is_wildcard(host) && listens.any(|own_host| self.same_host(own_host, host))
    }

    /// The address at which other nodes reach this node's ZooKeeper server, if its own `server.N` line only says that
    /// it listens on all addresses.
    fn own_address(&self, others: &[&Member]) -> Option<String> {
        let connect = self.property(Role::Kafka, "zookeeper.connect").split('/').next().unwrap_or_default();
        let entries = connect.split(',').map(|entry| host_and_port(entry).map_or(entry.trim(), |(host, _)| host));
        let left: Vec<&str> =
            entries.filter(|host| !others.iter().any(|member| self.same_host(&member.host, host))).collect();
        let advertised = self.property(Role::Kafka, "advertised.listeners");
        let for_brokers = self.file(Role::Kafka).and_then(|file| host_for_brokers(file, advertised));
        let advertised = for_brokers.into_iter().chain(hosts(advertised));
        let candidate = left.first().filter(|_| left.len() == 1).copied();
        let mut all =
            candidate.into_iter().chain(advertised).chain([self.property(Role::ZooKeeper, "clientPortAddress")]);
        all.find(|host| !is_wildcard(host) && !LOOPBACK.contains(host)).map(str::to_owned)
    }

    /// The id of the broker or controller, according to its properties and data directories; `None` if this node has no
    /// such service.
    pub(super) fn service_id(&self, role: Role) -> Result<Option<i64>, ImportError> {
        let Some(Service { text, properties, identity, .. }) = self.service(role) else { return Ok(None) };
        let key = if self.kraft() { "node.id" } else { "broker.id" };
        // With -1, Kafka generates an id and stores it in `meta.properties`.
        let set = properties.get(key).filter(|id| *id != "-1");
        let stored = stored_value(identity, key)?;
        if let (Some(set), Some((stored, other))) = (set, &stored)
            && set != stored
        {
            let why = "the data belongs to another broker, so Kafka cannot start: correct the id or the data directory";
            return import_error(format!("{}, and {}", text.line(key), other.line(key)), why);
        }
        let id = set.or(stored.as_ref().map(|(id, _)| id)).and_then(|id| id.parse::<u32>().ok());
        let why = "neither this file nor meta.properties has a valid id: set the id to 0 or a higher number";
        id.map(|id| Some(id.into())).ok_or((text.line(key), why.to_owned()))
    }
}

/// The value of `key` in the `meta.properties` files, and the first file that contains it. All files must have the same
/// value.
fn stored_value<'a>(
    all: impl IntoIterator<Item = &'a FileContent>,
    key: &str,
) -> Result<Option<(String, &'a FileContent)>, ImportError> {
    let value =
        |text: &FileContent| parse(&text.bytes).into_iter().find(|(name, _)| name == key).map(|(_, value)| value);
    let mut all = all.into_iter().filter_map(|text| Some((value(text)?, text)));
    let Some((first, text)) = all.next() else { return Ok(None) };
    if let Some((_, other)) = all.find(|(other, _)| *other != first) {
        let why = "the directories belong to different brokers or clusters, so Kafka cannot start: remove the wrong directory from log.dirs";
        return import_error(format!("{}, and {}", text.line(key), other.line(key)), why);
    }
    Ok(Some((first, text)))
}

impl Import<'_> {
    /// Imports the nodes and the common settings of their quorum members. Returns this node.
    pub fn nodes(&mut self) -> Result<DraftNode, ImportError> {
        let (found, kraft) = (self.found, self.found.kraft());
        let cluster = stored_value(found.services.iter().flat_map(|service| &service.identity), "cluster.id")?;
        let broker = found.service_id(Role::Kafka)?;
        let Some(host_name) = found.host_names.last() else {
            return import_error("this machine has no host name", "set one: hostnamectl set-hostname NAME");
        };
        let (mut members, own_index) = match found.service(Role::ZooKeeper) {
            _ if kraft => self.controllers(cluster.map(|(id, _)| id))?,
            Some(zookeeper) => self.servers(zookeeper, broker, host_name)?,
            None => (Vec::new(), None),
        };
        if let Some(own_index) = own_index
            .filter(|own_index| members.get(*own_index).is_some_and(|own_member| is_wildcard(&own_member.host)))
        {
            let own_member = members.remove(own_index);
            let host =
                found.own_address(&members.iter().collect::<Vec<_>>()).unwrap_or_else(|| own_member.host.clone());
            members.insert(own_index, Member { host, ..own_member });
        }
        let own_member = own_index.and_then(|own_index| members.get(own_index));
        // If the quorum members have full host names, but this machine has a short one, use the short names for all
        // nodes.
        let short = own_member.is_some_and(|Member { host, .. }| {
            let first = host.split('.').next().unwrap_or_default();
            host.parse::<IpAddr>().is_err() && !found.is_mine(host) && found.is_mine(first)
        });
        // In most clusters, a broker has the id of its quorum member, or all ids differ by the same offset. Brokers and
        // controllers cannot use the same ids.
        let offset = broker.zip(own_member).map_or(0, |(broker, own_member)| broker - own_member.id);
        let is_free = |id: &i64| *id >= 0 && !(kraft && members.iter().any(|member| member.id == *id));
        let combined = found.combined().is_some();
        for (index, member) in members.iter().enumerate() {
            let is_known = member.id != UNKNOWN_ID;
            let name = self.name(member, short, own_index == Some(index));
            let broker_id = [offset, CONTROLLERS.into()].map(|offset| member.id + offset).into_iter().find(is_free);
            let broker_id = broker_id.filter(|_| offset != 0 && is_known);
            let id = broker_id.filter(|_| kraft).unwrap_or(member.id);
            self.draft.node.push(DraftNode {
                address: Some(member.host.clone()).filter(|host| *host != name && !is_wildcard(host)),
                name,
                id,
                broker_id: broker_id.filter(|_| !kraft),
                controller_id: Some(member.id)
                    .filter(|member_id| kraft && is_known && !combined && *member_id != id + i64::from(CONTROLLERS)),
                observer: member.observer,
                roles: match broker.and(own_member) {
                    Some(_) => vec![],
                    None => vec![if kraft { Role::Controller } else { Role::ZooKeeper }],
                },
                ..DraftNode::default()
            });
        }
        let Some((own_member, me)) =
            own_member.zip(own_index.and_then(|own_index| self.draft.node.get(own_index)).cloned())
        else {
            if let Some(member) = members.iter().find(|member| found.is_here(&member.host)) {
                let why = "this machine should have a controller, but none runs, and import found no unit for it: start the controller, and import again";
                return import_error(format!("the controller {}", member.text), why);
            }
            return Ok(self.broker_alone(host_name, broker.unwrap_or_default()));
        };
        if members.len() > 1 && (offset != 0 || broker.is_none()) {
            let member = if kraft { "controller" } else { "myid" };
            let what = broker.map_or("no broker on this node".to_owned(), |id| {
                format!("broker {id} with {member} {}", own_member.id)
            });
            let why = "import assumes that the other nodes have the same roles and numbering; to verify that, import on every node, and merge the files with kafka-node import --join";
            self.note(NoteKind::ByNode, "", what, why);
        }
        if members.len() > 1 && combined {
            let why = "import assumes that the other controllers are combined too, and that there are no other brokers; to verify that, import on every node, and merge the files with kafka-node import --join";
            self.note(NoteKind::ByNode, "", "broker and controller in one JVM", why);
        }
        if members.len() == 1 && found.is_mine(me.address()) {
            let why = "the node does not start under another host name: if the name can change, set the key \"address\" of the [[node]] to a fixed address of this machine";
            self.warn(format!("the only node has the host name {} as its address", me.address()), why);
        }
        if !found.is_mine(&me.name) {
            let what = format!("the host name of this machine is {host_name}, but its [[node]] is {}", me.name);
            let why = format!(
                "set KAFKA_NODE_NAME={} in /etc/sysconfig/kafka-node (Debian: /etc/default/kafka-node) on this machine",
                me.name
            );
            self.warn(what, why);
        }
        let (key, address) = ("clientPortAddress", me.address());
        if let Some(file) = found.file(Role::ZooKeeper) {
            let served = file.get(key).map_or("all addresses", String::as_str);
            if !found.same_host(address, served) && !found.same_host(&me.name, served) {
                let why = format!(
                    "kafka-node lets ZooKeeper listen only on {address}: change clients that connect to another address, such as localhost"
                );
                self.note(NoteKind::Dangerous, key, format!("ZooKeeper listened for clients on {served}"), why);
            }
        }
        Ok(me)
    }

    /// Returns the ZooKeeper servers, and the index of this node's server.
    fn servers(
        &mut self,
        Service { text, properties: file, identity, .. }: &Service,
        broker: Option<i64>,
        host_name: &str,
    ) -> Result<(Vec<Member>, Option<usize>), ImportError> {
        let mut members: Vec<Member> = Vec::new();
        for (key, value) in file.iter().filter(|(key, _)| key.starts_with("server.")) {
            members.push(Member::parse(key, value).or_else(|why| import_error(format!("{key}={value}"), why))?);
        }
        members.sort_by_key(|member| member.id);
        let is_id = |id: &i64| (1..=255).contains(id);
        let written = identity.first().map(|text| (text, first_line(text)));
        let my_id = written.as_ref().and_then(|(_, id)| id.parse().ok()).filter(is_id);
        if let Some((text, id)) = &written
            && text.bytes.trim_ascii().contains(&b'\n')
        {
            let why = format!(
                "ZooKeeper reads only the first line, {id}, but kafka-node refuses the file: remove the other lines"
            );
            self.warn(format!("{} has several lines", text.path), why);
        }
        if members.is_empty() {
            self.warn(
                "no server.N line: a single ZooKeeper server",
                "while this machine is down, the whole cluster is down; to avoid that, run three ZooKeeper servers",
            );
            let id = my_id.or(broker.filter(is_id)).unwrap_or(1);
            let (text, host) = (String::new(), host_name.to_owned());
            members.push(Member { text, id, host, ports: (2888, 3888), client: None, observer: false });
        }
        let (ports, client) = ports(&members)?;
        let client = file.get("clientPort").and_then(|port| port.parse().ok()).or(client);
        self.draft.set("zookeeper.client_port", client.unwrap_or(2181));
        self.draft.set("zookeeper.peer_port", ports.0);
        self.draft.set("zookeeper.election_port", ports.1);
        // ZooKeeper 3.4 reads myid only if there are several servers.
        if let ([member], Some((text, content))) = (members.as_slice(), &written)
            && my_id != Some(member.id)
        {
            let why = format!(
                "a single ZooKeeper server ignores this file, but kafka-node needs it: write {} into it before kafka-node starts",
                member.id
            );
            self.warn(format!("{} contains {content}", text.path), why);
        }
        let is_own = |member: &Member| Some(member.id) == my_id || members.len() == 1;
        let Some(own_index) = members.iter().position(is_own) else {
            let what = written.map(|(text, id)| format!("{} contains {id}", text.path));
            let server_keys: Vec<String> = members.iter().map(|member| format!("server.{}", member.id)).collect();
            let why = format!(
                "{} lists {}: write the number of this machine's server into myid, because ZooKeeper starts only if myid has one of these numbers",
                text.path,
                server_keys.join(", ")
            );
            return import_error(what.unwrap_or_else(|| "dataDir has no file myid".to_owned()), why);
        };
        Ok((members, Some(own_index)))
    }

    /// Adds a node whose quorum is on other machines. Its files do not name any other broker.
    fn broker_alone(&mut self, name: &str, id: i64) -> DraftNode {
        let file = self.found.file(Role::Kafka);
        let listeners = file.and_then(|file| file.get("advertised.listeners").or(file.get("listeners")));
        // Kafka accepts some hosts that kafka-node's configuration does not. Keep those only in the listeners.
        let is_plain = |host: &str| !host.contains(['_', '%']) && !host.ends_with('.');
        let address = file.zip(listeners).and_then(|(file, text)| host_for_brokers(file, text));
        let address = address.filter(|host| *host != name && !is_wildcard(host) && is_plain(host));
        let (name, address) = (name.to_owned(), address.map(str::to_owned));
        let why = "the only broker in the configuration, because this machine's properties files do not name the other brokers: import on all nodes, and merge the files with kafka-node import --join";
        self.note(NoteKind::ByNode, "", &name, why);
        let node = DraftNode { name, id, address, roles: vec![Role::Kafka], ..DraftNode::default() };
        self.draft.node.push(node.clone());
        node
    }

    fn name(&mut self, Member { host, id, .. }: &Member, short: bool, is_me: bool) -> String {
        if host.parse::<IpAddr>().is_err() && host != "localhost" {
            return host.split('.').next().filter(|_| short).unwrap_or(host).to_owned();
        }
        let hosts_entry =
            self.found.hosts.iter().find(|(address, name)| address == host && !name.starts_with("localhost"));
        let own_name = self.found.host_names.last().filter(|_| is_me);
        hosts_entry.map(|(_, name)| name).or(own_name).cloned().unwrap_or_else(|| {
            let why =
                "/etc/hosts has no name for this address: set name in this [[node]] to the host name of that machine";
            let name =
                if *id == UNKNOWN_ID { format!("node-{}", host.replace(['.', ':'], "-")) } else { format!("node{id}") };
            self.warn(format!("[[node]] {name} at {host}"), why);
            name
        })
    }
}

/// ZooKeeper reads only the first line of `myid`.
fn first_line(text: &FileContent) -> String {
    String::from_utf8_lossy(&text.bytes).lines().next().unwrap_or_default().trim().to_owned()
}

/// The common ports of all members.
pub(super) fn ports(members: &[Member]) -> Result<((u16, u16), Option<u16>), ImportError> {
    let ports = |member: &Member| (member.ports, member.client);
    let first = members.first().map(ports).unwrap_or_default();
    match members.iter().find(|member| ports(member) != first) {
        Some(other) => import_error(
            &other.text,
            "this entry has different ports from the first entry of the list, but kafka-node needs the same ports on every node: make them the same, and import again",
        ),
        None => Ok(first),
    }
}

impl Member {
    /// Parses `host:2888:3888[:participant|:observer][;[address:]2181]`.
    fn parse(key: &str, value: &str) -> Result<Member, &'static str> {
        const SHAPE: &str = "expected server.N=host:2888:3888";
        let id = key.trim_start_matches("server.").parse().ok().filter(|id| (1..=255).contains(id));
        let (peer, client) = value.split_once(';').map_or((value, None), |(peer, client)| (peer, Some(client)));
        if peer.contains('|') {
            return Err("this server has several addresses, but kafka-node supports only one: remove the others first");
        }
        // ZooKeeper ignores the case of both words.
        let (host_and_port, kind) = peer.rsplit_once(':').ok_or(SHAPE)?;
        let is_kind = |word: &str| kind.trim().eq_ignore_ascii_case(word);
        let host_and_port = if is_kind("observer") || is_kind("participant") { host_and_port } else { peer };
        let (rest, election) = host_and_port.rsplit_once(':').ok_or(SHAPE)?;
        let (host, port) = rest.rsplit_once(':').ok_or(SHAPE)?;
        let number = |text: &str| text.trim().parse::<u16>().ok().filter(|port| *port > 0).ok_or(SHAPE);
        Ok(Member {
            text: format!("{key}={value}"),
            id: id.ok_or("N must be from 1 to 255")?,
            host: without_brackets(host.trim()).to_owned(),
            ports: (number(port)?, number(election)?),
            client: client.map(|client| number(client.rsplit(':').next().unwrap_or(client))).transpose()?,
            observer: is_kind("observer"),
        })
    }

    pub fn controller(text: &str, id: i64, (host, port): (&str, u16)) -> Member {
        Member { text: text.to_owned(), id, host: host.to_owned(), ports: (port, 0), client: None, observer: false }
    }
}
