//! Which of the needed ports ufw does not open. The first rule that matches a connection decides, or else the default.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::config::Config;

use super::{Blocked, KAFKA, Opening, OtherNodes, addresses, contains, listed, needed, with_doubts, words};

const ALL_PORTS: (u16, u16) = (0, u16::MAX);

/// The rules of an active ufw for incoming TCP connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ufw {
    allows_by_default: bool,
    rules: Vec<Rule>,
    pub(super) nodes: OtherNodes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    /// As ufw prints it.
    text: String,
    /// Ranges of ports.
    ports: Vec<(u16, u16)>,
    /// `LIMIT` is no permission: it rejects an address that connects six times in 30 s.
    allows: bool,
    /// An address or network; `None` for all.
    source: Option<String>,
    is_ipv6: bool,
    /// It also names an interface, a destination or a source port, so it may not apply.
    is_conditional: bool,
}

impl Ufw {
    /// Parses the output of `ufw status verbose`, which has the ports of application profiles. `None` if ufw is
    /// inactive.
    pub fn parse(status: &str, nodes: impl FnOnce() -> OtherNodes) -> Option<Ufw> {
        status.lines().any(|line| line == "Status: active").then(|| Ufw {
            allows_by_default: status.lines().any(|line| line.starts_with("Default: allow (incoming)")),
            rules: status.lines().filter_map(Rule::parse).collect(),
            nodes: nodes(),
        })
    }

    pub(super) fn closed(&self, config: &Config) -> Option<(String, Vec<Vec<String>>)> {
        let openings = self.openings(config);
        let ports = Vec::from_iter(BTreeSet::from_iter(openings.iter().map(|(_, port)| *port)));
        let commands = openings.into_iter().map(Ufw::command).collect();
        (!ports.is_empty()).then(|| (format!("no rule allows TCP {}", listed(&ports)), commands))
    }

    pub(super) fn openings(&self, config: &Config) -> Vec<Opening> {
        let mut openings = Vec::new();
        for (service, port) in needed(config).into_iter().filter(|_| !self.allows_by_default) {
            if service == KAFKA && self.of_port(port).all(Rule::is_ban) {
                openings.push((None, port));
                continue;
            }
            let undecided =
                addresses(&self.nodes).into_iter().filter(|address| self.deciding(port, *address).is_none());
            openings.extend(undecided.map(|address| (Some(address), port)));
        }
        openings
    }

    pub(super) fn command((source, port): Opening) -> Vec<String> {
        let (source, port) = (source.map_or("any".to_owned(), |it| it.to_string()), port.to_string());
        words(&["ufw", "allow", "proto", "tcp", "from", &source, "to", "any", "port", &port, "comment", "kafka-node"])
    }

    /// The rules that keep a node from a port.
    pub(super) fn blocked(&self, config: &Config) -> Vec<Blocked> {
        let mut blocked = Vec::new();
        for (_, port) in needed(config) {
            for address in addresses(&self.nodes) {
                let denying = self.deciding(port, address).filter(|rule| !rule.allows);
                blocked.extend(denying.map(|rule| Blocked { address, port, rule: rule.text.clone() }));
            }
        }
        blocked
    }

    /// The rules that keep some clients from a port, or may block a node.
    pub(super) fn limited(&self, config: &Config) -> Option<String> {
        let (mut ports, mut rules, mut doubts) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for (service, port) in needed(config) {
            let for_all = self.of_port(port).find(|rule| rule.source.is_none() && !rule.is_conditional);
            let is_open = for_all.map_or(self.allows_by_default, |rule| rule.allows);
            let limits = Vec::from_iter(self.of_port(port).filter(|it| service == KAFKA && !is_open && !it.is_ban()));
            ports.extend((!limits.is_empty()).then_some(port));
            rules.extend(limits.into_iter().map(|rule| rule.text.as_str()));
            for address in addresses(&self.nodes) {
                let before = self.of_port(port).filter(|rule| rule.has(address)).take_while(|rule| rule.is_conditional);
                doubts.extend(before.filter(|rule| !rule.allows).map(|rule| rule.text.clone()));
            }
        }
        let rules = rules.into_iter().collect::<Vec<_>>().join("; ");
        let of_clients = format!("TCP {} is not open to all clients and nodes: {rules}", listed(&ports));
        with_doubts((!ports.is_empty()).then_some(of_clients), doubts)
    }

    /// Whether a port gets a rule for each node.
    pub(super) fn needs_addresses(&self, config: &Config) -> bool {
        let is_open = |port| self.allows_by_default || self.of_port(port).any(|it| it.allows && it.source.is_none());
        needed(config).into_iter().any(|(service, port)| service != KAFKA && !is_open(port))
    }

    fn of_port(&self, port: u16) -> impl Iterator<Item = &Rule> {
        self.rules.iter().filter(move |rule| rule.ports.iter().any(|(first, last)| (*first..=*last).contains(&port)))
    }

    fn deciding(&self, port: u16, address: IpAddr) -> Option<&Rule> {
        self.of_port(port).filter(|rule| !rule.is_conditional).find(|rule| rule.has(address))
    }
}

impl Rule {
    fn has(&self, address: IpAddr) -> bool {
        match &self.source {
            Some(source) => contains(source, address),
            None => self.is_ipv6 == address.is_ipv6(),
        }
    }

    /// It shuts some addresses out of the whole machine, so it says nothing about who may reach a port.
    fn is_ban(&self) -> bool {
        !self.allows && self.source.is_some() && self.ports == [ALL_PORTS]
    }

    /// Parses a line such as `10.0.2.4 2181,2888:2890/tcp (Profile) on eth0  ALLOW IN  10.0.2.0/24  # comment`. `None`
    /// if it is no rule for TCP connections from other machines.
    fn parse(line: &str) -> Option<Rule> {
        let line = line.split('#').next()?.split_whitespace().collect::<Vec<_>>().join(" ");
        let (before, from) = line.split_once(" IN ")?;
        let (to, action) = before.rsplit_once(' ')?;
        let (to, interface) = to.split_once(" on ").map_or((to, None), |(to, name)| (to, name.split(' ').next()));
        // In parentheses are "v6", "log" and the names of profiles.
        let ((to, to_tcp), (from, from_tcp)) = (fields(to), fields(from));
        if !to_tcp || !from_tcp || interface == Some("lo") {
            return None;
        }
        let is_address = |field: &&&str| field.contains('.') || field.matches(':').count() > 1;
        let is_ports = |field: &&&str| !is_address(field) && **field != "Anywhere";
        let range = |ports: &str| {
            let (first, last) = ports.split_once(':').unwrap_or((ports, ports));
            Some((first.parse().ok()?, last.parse().ok()?))
        };
        let ports = to.iter().find(is_ports).map(|ports| ports.split(',').filter_map(range).collect());
        Some(Rule {
            ports: ports.unwrap_or_else(|| vec![ALL_PORTS]),
            allows: action == "ALLOW",
            source: from.iter().find(is_address).map(|source| (*source).to_owned()),
            is_ipv6: line.contains("(v6)"),
            is_conditional: interface.is_some() || to.iter().find(is_address).or(from.iter().find(is_ports)).is_some(),
            text: line.clone(),
        })
    }
}

/// The address and ports of one side of a rule, and whether the side includes TCP.
fn fields(side: &str) -> (Vec<&str>, bool) {
    let fields = side.split('(').next().unwrap_or_default().split_whitespace();
    let fields: Vec<&str> = fields.map(|field| field.trim_end_matches("/tcp")).collect();
    // What follows a slash is the length of a network, or a protocol.
    let is_tcp = |field: &&str| field.rsplit_once('/').is_none_or(|(_, end)| end.parse::<u8>().is_ok());
    let is_tcp = fields.iter().all(is_tcp);
    (fields, is_tcp)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeName;

    const QUORUM: [&str; 6] = ["2181", "2181 v6", "2888", "2888 v6", "3888", "3888 v6"];

    /// For the first of three nodes: the ports that `setup` opens, for all or to the node with IPv4 or IPv6; and the
    /// limits.
    fn judged(default: &str, rules: &str) -> (Vec<String>, String) {
        let files = [("a".to_owned(), include_str!("../../../../tests/support/three-nodes.toml"))];
        let config = crate::config::read(&files, Some("kafkanode1"), &[]).expect("valid");
        let node = |name, address: &str| (NodeName::new(name), vec![address.parse().expect("an address")]);
        let nodes = || vec![node("kafkanode2", "192.0.2.2"), node("kafkanode3", "2001:db8::3")];
        let head = format!("Status: active\nDefault: {default} (incoming), allow (outgoing), disabled (routed)\n\n");
        let ufw = Ufw::parse(&format!("{head}To  Action  From\n--  ------  ----\n{rules}"), nodes).expect("active");
        let commands = ufw.closed(&config).map(|(_, commands)| commands).unwrap_or_default();
        let suffix = |source: &str| match source {
            "any" => " all",
            "192.0.2.2" => "",
            _ => " v6",
        };
        let opened = commands.iter().map(|words| format!("{}{}", words[9], suffix(&words[5])));
        let ufw = super::super::Firewall::Ufw(ufw);
        (opened.collect(), ufw.blocked(&config).or(ufw.limited(&config)).unwrap_or_default())
    }

    #[test]
    fn clients_get_the_broker_and_only_nodes_get_the_quorum() {
        let unrelated = "22/tcp (OpenSSH)  ALLOW IN  Anywhere\n22/tcp (OpenSSH (v6))  ALLOW IN  Anywhere (v6)\n\
                         9092/udp  ALLOW IN  Anywhere\nAnywhere  ALLOW IN  192.0.2.0/24/udp\n\
                         Anywhere on lo  ALLOW IN  Anywhere\n9092  ALLOW OUT  Anywhere\n9092  ALLOW FWD  Anywhere\n";
        for rules in ["", unrelated, "Anywhere  DENY IN  203.0.113.5"] {
            let (opened, limited) = judged("deny", rules);
            assert_eq!(opened, [&["9092 all"][..], &QUORUM].concat());
            assert_eq!(limited, "");
        }
        assert_eq!(judged("allow", ""), (vec![], String::new()));
        assert_eq!(Ufw::parse("Status: inactive\n", Vec::new), None);
    }

    #[test]
    fn lists_ranges_profiles_and_networks_count() {
        let rules = "9000:9100/tcp (Own Kafka)  ALLOW IN  Anywhere  (log) # 2181 IN a comment\n\
                     9000:9100/tcp (Own Kafka (v6))  ALLOW IN  Anywhere (v6)\n\
                     2181,2888,3888/tcp  ALLOW IN  192.0.2.0/24\n2181  ALLOW IN  2001:db8::3\n";
        assert_eq!(judged("reject", rules), (vec!["2888 v6".to_owned(), "3888 v6".to_owned()], String::new()));
    }

    #[test]
    fn a_restricted_broker_port_is_opened_only_to_the_nodes() {
        for rule in
            ["9092/tcp ALLOW IN 10.0.0.0/8", "9092 on eth1 ALLOW IN Anywhere", "10.0.2.4 9092 ALLOW IN Anywhere"]
        {
            let (opened, limited) = judged("deny", rule);
            assert_eq!(opened, [&["9092", "9092 v6"][..], &QUORUM].concat());
            assert_eq!(limited, format!("TCP 9092 is not open to all clients and nodes: {rule}"));
        }
    }

    #[test]
    fn a_rule_that_blocks_a_node_is_named_and_stays() {
        for (default, rule) in [("allow", "2888 DENY IN 192.0.2.2"), ("deny", "2888/tcp LIMIT IN Anywhere")] {
            let (opened, limited) = judged(default, &format!("{rule}\n2888 ALLOW IN 192.0.2.2\n"));
            assert!(!opened.contains(&"2888".to_owned()), "{opened:?}");
            assert_eq!(limited, format!("kafkanode2 cannot reach TCP 2888: {rule}"));
        }
        let on_interface = "2888 on eth0 DENY IN Anywhere";
        assert_eq!(judged("deny", on_interface).1, format!("these rules may block a node: {on_interface}"));
    }
}
