//! Findings about addresses, ports, host names, the other nodes and the firewall. If another node is down, this node is
//! not at fault. `checks::judge` and `judge_survey` call it.

use std::net::IpAddr;

use crate::config::ClusterKind;
use crate::config::{Config, Endpoint, masked_command};
use crate::machine::Fact;
use crate::machine::sockets::Listener;
use crate::model::{NodeName, Role, WaitReason};
use crate::plan::{Plan, ServiceSpec, firewall};

use super::Weight::{Advise, Note, Warn};
use super::{Finding, Findings, Guard, OwnAddress, PeerPort, PortState, ServiceFacts, Survey};

pub const LOOPBACK_CODE: &str = "own-name-loopback";
/// Maximum number of characters that are shown of another process's command line.
const SHOWN: usize = 80;
const ANY: &str = "0.0.0.0";
const PEER_PORT: &str = "[zookeeper] peer_port";
/// With this option, Java reads names from a file of its own, and does not ask the system's resolver.
const HOSTS_FILE: &str = "-Djdk.net.hosts.file=";

/// The addresses and ports on which a service listens, each with the config key that sets it.
pub fn binds(config: &Config, role: Role) -> Vec<(String, Endpoint)> {
    let (node, zookeeper) = (config.this_node(), &config.zookeeper);
    let listeners = node.listeners.iter().map(|listener| (node.port_key(listener), listener.bind.clone()));
    let ports = [(PEER_PORT, zookeeper.peer_port), ("[zookeeper] election_port", zookeeper.election_port)];
    let ports = &ports[..if config.ensemble.servers.len() > 1 { 2 } else { 0 }];
    let property = |key: &str| node.member_properties.iter().rfind(|it| it.key == key).map(|it| it.value.trim());
    let at = |host: Option<&str>, port| Endpoint { host: host.unwrap_or(&node.address).to_owned(), port };
    // Behind NAT, the machine does not have the address that the other servers use.
    let all = property("quorumListenOnAllIPs").filter(|it| it.eq_ignore_ascii_case("true")).map(|_| ANY);
    let member = |(key, port): &(&str, u16)| (key.to_string(), at(all, *port));
    match role {
        Role::Kafka if node.is_combined() => listeners.chain(binds(config, Role::Controller)).collect(),
        Role::Kafka => listeners.collect(),
        Role::ZooKeeper => {
            let secure =
                |port| ("secureClientPort".to_owned(), at(property("secureClientPortAddress").or(Some(ANY)), port));
            let plain = ("[zookeeper] client_port".to_owned(), config.zookeeper_plain(node));
            [plain].into_iter().chain(ports.iter().map(member)).chain(config.zookeeper_tls_port().map(secure)).collect()
        }
        Role::Controller => {
            let each = ["[controller] port", "[controller] second_port"].into_iter().zip(config.controller.listeners());
            each.map(|(key, (_, port))| (key.to_owned(), config.controller_bind(port))).collect()
        }
    }
}

/// Whether the service can bind its address and ports.
pub(super) fn ports(config: &Config, service: &ServiceSpec, facts: &ServiceFacts, found: &mut Findings) {
    for (host, address) in &facts.own_addresses {
        let ports = binds(config, service.role()).into_iter().filter(|(_, at)| at.host == *host);
        let OwnAddress::Up(address) = address else {
            let is_controllers = service.roles.controller && config.controller_bind(0).host == *host;
            let role = if is_controllers { Role::Controller } else { service.role() };
            let Some(mut finding) = own_address(role, host, address) else { continue };
            if host.parse::<IpAddr>().is_err() && service.args.iter().any(|arg| arg.text.starts_with(HOSTS_FILE)) {
                finding.release(Warn);
            }
            let holds = finding.hold.is_some();
            found.0.push(finding);
            if holds {
                return;
            }
            continue;
        };
        for (key, at) in ports {
            let blocks = |listener: &&Listener| listener.port == at.port && conflicts(listener.address, *address);
            found.0.extend(facts.listeners.iter().find(blocks).map(|listener| port_in_use(service, &key, listener)));
        }
    }
}

/// The finding if the service cannot bind `host`.
fn own_address(role: Role, host: &str, address: &OwnAddress) -> Option<Finding> {
    let (guard, text, remedy) = match address {
        OwnAddress::Up(_) => return None,
        OwnAddress::Unanswered => {
            let text = format!("the name service did not resolve the node's own address {host} in time");
            let remedy = "check the name servers in /etc/resolv.conf, or add the host name to /etc/hosts";
            return Some(Finding::new(Warn, Guard::AddressUnresolved.code(), text, remedy));
        }
        OwnAddress::NotUp(address) => {
            let text = match host.parse::<IpAddr>() {
                Ok(_) => format!("this machine does not have the node's own address {address}"),
                Err(_) => format!("{host} resolves to {address}, but this machine does not have that address"),
            };
            let remedy = match role {
                Role::Controller => {
                    "bring up the network interface, or correct the key \"address\" of this [[node]]; behind NAT, set [controller] bind = \"0.0.0.0\""
                }
                Role::ZooKeeper | Role::Kafka => {
                    "bring up the network interface, or correct the keys \"address\" and \"bind\" of this [[node]]"
                }
            };
            (Guard::AddressNotUp, text, remedy)
        }
        OwnAddress::Unresolved(reason) => (
            Guard::AddressUnresolved,
            format!("the node's own address {host} does not resolve: {reason}"),
            "add the host name to /etc/hosts or DNS, or set the key \"address\" of this [[node]] to an IP address",
        ),
    };
    let reason = WaitReason::OwnAddress { address: host.to_owned() };
    Some(guard.holds(role, text, remedy).waits_for(reason))
}

fn port_in_use(service: &ServiceSpec, key: &str, listener: &Listener) -> Finding {
    let (role, port) = (service.role(), listener.port);
    let (holder, remedy) = match &listener.holder {
        None => (
            "a process of another user".to_owned(),
            format!("find the process as root: ss -ltnp 'sport = :{port}'; then stop it, or change {key}"),
        ),
        Some((pid, command)) if command.iter().any(|arg| Some(arg.as_str()) == service.properties_path()) => {
            let text =
                format!("{role} from an earlier run of kafka-node is still running (pid {pid}) and uses port {port}");
            let remedy = format!("kafka-node waits until the process exits; to stop it now: kill {pid}");
            let reason = WaitReason::EarlierRun { pid: *pid };
            return Guard::EarlierRun.holds(role, text, remedy).waits_for(reason);
        }
        Some((pid, command)) => {
            let unit = listener.unit.as_ref().map(|unit| format!(" of {unit}")).unwrap_or_default();
            let remedy = match command.iter().any(|arg| arg == service.main_class) {
                true => {
                    format!("if kafka-node is to replace this {role}, run kafka-node takeover; otherwise change {key}")
                }
                false => format!("stop pid {pid}, or change {key}"),
            };
            (format!("pid {pid}{unit} ({})", shown(command)), remedy)
        }
    };
    let text = format!("{key} {port} is already used by {holder}");
    let mut finding = Guard::PortHeld.holds(role, text, remedy).waits_for(WaitReason::PortHeld { port, holder });
    if key == PEER_PORT {
        finding.release(Warn); // only the leader listens on it
    }
    Finding { port_holder: listener.holder.as_ref().map(|(pid, _)| *pid), ..finding }
}

fn shown(command: &[String]) -> String {
    let whole = masked_command(command.iter().map(String::as_str));
    let mut shown: String = whole.chars().take(SHOWN).map(|c| if c.is_control() { '?' } else { c }).collect();
    if shown.len() < whole.len() {
        shown.push_str(" ..");
    }
    if shown.is_empty() { "name unknown".into() } else { shown }
}

/// Whether a listener on `one` prevents another process from binding the same port on `other`. A listener on `::` also
/// occupies IPv4; `start_facts` leaves out one whose process has disabled that. Java's own wildcard is `::`.
fn conflicts(one: IpAddr, other: IpAddr) -> bool {
    let (one, other) = (one.to_canonical(), other.to_canonical());
    let covers = |wide: IpAddr, narrow: IpAddr| match wide {
        IpAddr::V4(address) => address.is_unspecified() && (narrow.is_ipv4() || narrow.is_unspecified()),
        IpAddr::V6(address) => address.is_unspecified(),
    };
    one == other || covers(one, other) || covers(other, one)
}

/// Host names of other quorum members that do not resolve. The name of a dead machine may be gone, and a member
/// resolves it again when it connects (`QuorumPeer.recreateSocketAddresses`, `QuorumConfig.parseVoterConnections`).
pub(super) fn ensemble(unresolved: &[NodeName], found: &mut Findings) {
    if unresolved.is_empty() {
        return;
    }
    let names = unresolved.iter().map(NodeName::to_string).collect::<Vec<_>>().join(", ");
    let text = format!("the addresses of these nodes do not resolve: {names}");
    let remedy =
        "add their host names to /etc/hosts or DNS, or set the key \"address\" of each [[node]] to an IP address";
    found.add(Warn, "peers-unresolved", text, remedy);
}

/// Findings about the node's own host names, the other nodes' ports, and the firewall.
pub(super) fn judge(plan: &Plan, survey: &Survey, found: &mut Findings) {
    for (key, host, addresses) in &survey.names {
        own_name(plan, key, host, addresses, found);
    }
    for peers in survey.peers.chunk_by(|one, other| one.node == other.node) {
        peer(&plan.config, peers, found);
    }
    let Some(Some(active)) = found.known("what the firewall allows", &survey.firewall) else { return };
    let name = active.name();
    if let Some((reason, _)) = active.closed(&plan.config) {
        let text = format!("{name}: {reason} ({})", firewall::reason(&plan.config));
        let remedy = format!("run kafka-node setup as root: it opens these ports in {name}, now and after reboots");
        found.add(Warn, "firewall-closed", text, remedy);
    }
    if let Some(reason) = active.blocked(&plan.config) {
        let remedy = "change these rules, then run kafka-node setup as root; it overrides no rule that denies";
        found.add(Warn, "firewall-closed", format!("{name}: {reason}"), remedy);
    }
    if let Some(reason) = active.limited(&plan.config) {
        let remedy = "check that the rules include every node and client; kafka-node setup does not change them";
        found.add(Note, "firewall-limited", format!("{name}: {reason}"), remedy);
    }
}

fn own_name(plan: &Plan, key: &str, host: &str, addresses: &Fact<Vec<IpAddr>>, found: &mut Findings) {
    let (roles, controller) = (plan.config.this_node().roles, plan.config.controller_bind(plan.config.controller.port));
    let addresses = match addresses {
        Ok(addresses) => addresses,
        // The checks before a start already cover the address that the quorum member binds.
        Err(_) if key == "address" && (roles.zookeeper || roles.controller && controller.host == host) => return,
        Err(reason) => {
            let text = format!(
                "this node's host {host} (configuration key: {key}) does not resolve on this machine: {reason}; the broker connects to itself by this name"
            );
            return found.add(Warn, "own-name-unresolved", text, "add the host name to /etc/hosts or DNS");
        }
    };
    if plan.config.nodes.len() == 1 {
        return; // no other node has to reach it
    }
    let mut on_loopback = addresses.iter().filter(|address| address.to_canonical().is_loopback());
    let Some(loopback) = on_loopback.clone().find(|address| address.is_ipv4()).or(on_loopback.next()) else { return };
    let literal = |host: &str| host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let set_key = format!("set the configuration key {key} to the address that other nodes use");
    if !literal(host) {
        let text = format!(
            "this node's host {host} (configuration key: {key}) resolves to {loopback} on this machine: other nodes cannot connect"
        );
        let remedy = match is_localhost(host) {
            true => set_key,
            false => format!("run kafka-node setup as root, which corrects /etc/hosts; or {set_key}"),
        };
        found.add(Warn, LOOPBACK_CODE, text, remedy);
    } else if !plan.config.nodes.iter().all(|node| literal(&node.address)) {
        // If the whole cluster uses the loopback interface, this is intended.
        let text = format!(
            "this node's host {host} (configuration key: {key}) is a loopback address: other nodes cannot connect"
        );
        found.add(Warn, LOOPBACK_CODE, text, set_key);
    }
}

/// Whether this name must keep its loopback address in `/etc/hosts`.
pub(crate) fn is_localhost(name: &str) -> bool {
    name.starts_with("localhost") || name.starts_with("ip6-")
}

/// The finding about the ports of one other node.
fn peer(config: &Config, ports: &[PeerPort], found: &mut Findings) {
    let is_kraft = matches!(config.kind, ClusterKind::Kraft { .. });
    let (probed, ports) = match ports.split_last() {
        Some((last, others)) if is_kraft && last.port == config.zookeeper_network_port() => (Some(last), others),
        Some(_) | None => (None, ports),
    };
    let closed = |peer: &PeerPort| match &peer.state {
        PortState::Open => None,
        // Followers do not listen on this port: only the leader of the ensemble does.
        PortState::Refused if peer.port == config.zookeeper.peer_port => None,
        PortState::Refused => Some(format!("port {} refused", peer.port)),
        PortState::Silent(reason) => Some(format!("port {} {reason}", peer.port)),
        PortState::Unresolved(reason) => Some(format!("{} does not resolve ({reason})", peer.host)),
    };
    let mut problems: Vec<String> = ports.iter().filter_map(closed).collect();
    problems.dedup();
    if let Some(PeerPort { node, port, state: PortState::Silent(_), .. }) = probed.filter(|_| problems.is_empty()) {
        let text = format!(
            "a firewall blocks port {port} of {node}, so if that machine dies, writes wait for Kafka's own timeout"
        );
        let remedy = format!(
            "allow TCP {port} between the nodes; nothing listens there, but a refusal shows that a machine is alive"
        );
        found.add(Advise, "probe-port-closed", text, remedy);
    }
    let Some(peer) = ports.first().filter(|_| !problems.is_empty()) else { return };
    let remedy = if ports.iter().any(|peer| matches!(peer.state, PortState::Unresolved(_))) {
        "add the host name to /etc/hosts or DNS"
    } else if ports.iter().any(|peer| matches!(peer.state, PortState::Silent(_))) {
        "ignore this while that node is down; otherwise check the firewalls of both nodes and the network between them"
    } else {
        "ignore this while that node is down; otherwise run kafka-node status on that node"
    };
    let text = format!("cannot connect to {}: {}", peer.node, problems.join(", "));
    found.add(Advise, "peer-unreachable", text, remedy);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_strangers_password_is_not_shown() {
        let shown = |line: &str| shown(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert_eq!(shown("java -Da.password=geheim Kafka"), "java -Da.password=… Kafka");
        assert_eq!(shown("db --password geheim"), "db --password …");
    }

    #[test]
    fn the_probed_port_of_a_kraft_node_may_refuse_but_not_be_silent() {
        let text = include_str!("../../tests/support/three-nodes-kraft.toml");
        let config = crate::config::read(&[("a".to_owned(), text)], Some("kafkanode1"), &[]).expect("a configuration");
        let codes = |states: [PortState; 2]| {
            let port = |(port, state)| PeerPort { node: "b".to_owned(), host: "b".to_owned(), port, state };
            let mut found = Findings::default();
            peer(&config, &Vec::from_iter([9092, 2181].into_iter().zip(states).map(port)), &mut found);
            Vec::from_iter(found.0.iter().map(|finding| finding.code))
        };
        let silent = || PortState::Silent("did not respond".to_owned());
        assert_eq!(codes([PortState::Open, PortState::Refused]), [""; 0]);
        assert_eq!(codes([PortState::Open, silent()]), ["probe-port-closed"]);
        assert_eq!(codes([silent(), silent()]), ["peer-unreachable"]);
    }

    #[test]
    fn a_port_is_taken_by_the_same_address_and_by_a_wildcard() {
        let address = |text: &str| text.parse::<IpAddr>().expect("an address");
        let cases = [
            ("10.0.2.4", "10.0.2.4", true),
            ("10.0.2.4", "10.0.2.5", false),
            ("0.0.0.0", "10.0.2.4", true),
            ("10.0.2.4", "0.0.0.0", true),
            ("::", "10.0.2.4", true),
            ("::ffff:10.0.2.4", "10.0.2.4", true),
            ("::1", "127.0.0.1", false),
            ("0.0.0.0", "::1", false),
            ("0.0.0.0", "::", true),
        ];
        for (one, other, expected) in cases {
            assert_eq!(conflicts(address(one), address(other)), expected, "{one} and {other}");
        }
    }
}
