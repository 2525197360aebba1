//! Which of the needed ports a zone of firewalld does not open.
//!
//! The firewalld services `kafka` and `zookeeper` come with the package. A port that is not in these services gets a
//! rule of its own, and each other node a rich rule for each address.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::config::Config;

use super::{KAFKA, Opening, OtherNodes, listed, needed, words};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    pub name: String,
    /// The firewalld services `kafka` and `zookeeper` with their TCP ports, if firewalld knows them.
    pub services: Vec<(&'static str, Vec<u16>)>,
    /// What is open after a reload: names of services, ports such as "9092/tcp" or "9000-9100/tcp", "tcp" for all
    /// ports, [`ACCEPT`], and rich rules. A rule that begins as [`from`] writes it belongs to another zone, which
    /// applies to other nodes because of their source addresses.
    pub permanent: Vec<String>,
    /// What is open now, in the same form.
    pub present: Vec<String>,
    pub nodes: OtherNodes,
}

/// The target of the zone accepts every packet that no rule matches.
pub const ACCEPT: &str = "target: ACCEPT";

/// A rule that applies only to these source addresses.
pub fn from(sources: &str, rule: &str) -> String {
    format!("{FROM}{sources} => {rule}")
}

const FROM: &str = "from ";

/// Who can reach a port through a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Access {
    Closed,
    /// Open only to some addresses.
    Restricted,
    /// Open to all addresses.
    Open,
}

/// The rich rule that opens `port` to one address, as firewalld lists it.
fn node_rule(address: IpAddr, port: u16) -> String {
    let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
    format!("rule family=\"{family}\" source address=\"{address}\" port port=\"{port}\" protocol=\"tcp\" accept")
}

fn is_node_rule(rule: &str, port: u16) -> bool {
    rule.split('"').nth(3).and_then(|address| address.parse().ok()).is_some_and(|it| node_rule(it, port) == rule)
}

impl Zone {
    /// If a needed port is closed: the state of the zone in words, and the options that open the port permanently. The
    /// list of options is empty if a reload of firewalld is enough.
    pub fn closed(&self, config: &Config) -> Option<(String, Vec<String>)> {
        let missing = self.missing(&self.permanent, config);
        let problem = match (missing.is_empty(), self.missing(&self.present, config).is_empty()) {
            (true, true) => return None,
            (true, false) => {
                "has rules for some ports of this node, but the rules take effect only after firewall-cmd --reload"
            }
            (false, _) => "blocks some ports of this node",
        };
        Some((format!("zone {} {problem}", self.name), missing))
    }

    /// The missing rules, each with its command: first those for now, then the permanent ones. They name no
    /// service, because firewalld knows that of a new package only after a reload.
    pub(super) fn unattended(&self, config: &Config) -> Vec<(Opening, Vec<String>)> {
        let (mut found, zone) = (Vec::new(), format!("--zone={}", self.name));
        for (rules, scope) in [(&self.present, &[][..]), (&self.permanent, &["--permanent"][..])] {
            let command = |option: String| words(&[&["firewall-cmd"], scope, &[&zone, &option]].concat());
            for (service, port) in needed(config) {
                if self.is_for_nodes(rules, service, port) {
                    let addresses = BTreeSet::from_iter(self.nodes.iter().flat_map(|(_, addresses)| addresses));
                    let wanted = addresses.into_iter().map(|address| (*address, node_rule(*address, port)));
                    found.extend(
                        wanted
                            .filter(|(_, rule)| !rules.contains(rule))
                            .map(|(address, rule)| ((Some(address), port), command(format!("--add-rich-rule={rule}")))),
                    );
                } else if service == KAFKA && self.access(rules, port) == Access::Closed {
                    found.push(((None, port), command(format!("--add-port={port}/tcp"))));
                }
            }
        }
        found
    }

    /// Why this zone's rules for the nodes may have no effect. From version 1.0 on, firewalld judges a packet only by
    /// the zone that has its source.
    pub(super) fn nodes_elsewhere(&self, config: &Config) -> Option<String> {
        let others: Vec<String> = self.present.iter().filter(|rule| rule.starts_with(FROM)).cloned().collect();
        let (sources, _) = others.first()?.strip_prefix(FROM)?.split_once(" => ")?;
        let of_quorum = needed(config).into_iter().filter(|(service, _)| *service != KAFKA).map(|(_, port)| port);
        let of_broker = config.this_node().listeners_for_nodes().map(|listener| listener.bind.port);
        of_quorum.chain(of_broker).any(|port| self.access(&others, port) == Access::Closed).then(|| {
            format!("the nodes in {sources} belong to another zone than {}: name that one with setup --zone", self.name)
        })
    }

    /// The ports that are open only to some addresses, in words; `None` if there are none.
    pub fn limited(&self, config: &Config) -> Option<String> {
        let is_limited = |(service, port): &(&str, u16)| {
            self.access(&self.permanent, *port) == Access::Restricted
                && !self.is_for_nodes(&self.permanent, service, *port)
        };
        let ports: Vec<u16> = needed(config).into_iter().filter(is_limited).map(|(_, port)| port).collect();
        let opens = |rule: &&String| ports.iter().any(|port| self.access_by(rule, *port) > Access::Closed);
        let rules: Vec<&str> = self.permanent.iter().filter(opens).map(String::as_str).collect();
        let (ports, rules) = (listed(&ports), rules.join("; "));
        (!ports.is_empty()).then(|| format!("zone {}: TCP {ports} is open only to some addresses: {rules}", self.name))
    }

    /// Whether a port gets a rule for each node.
    pub(super) fn needs_addresses(&self, config: &Config) -> bool {
        needed(config).iter().any(|(service, port)| self.is_for_nodes(&self.permanent, service, *port))
    }

    /// Whether `port` gets a rule for each node. Clients may be using a port that is open now, even if not permanently.
    fn is_for_nodes(&self, rules: &[String], service: &str, port: u16) -> bool {
        service != KAFKA
            && match self.access(rules, port) {
                Access::Closed => self.access(&self.present, port) != Access::Open,
                Access::Restricted => rules.iter().any(|rule| is_node_rule(rule, port)),
                Access::Open => false,
            }
    }

    /// The options that add the missing ports to `rules`.
    fn missing(&self, rules: &[String], config: &Config) -> Vec<String> {
        let mut options = Vec::new();
        for (service, port) in needed(config) {
            if self.is_for_nodes(rules, service, port) {
                let wanted = self.nodes.iter().flat_map(|(_, addresses)| addresses).map(|it| node_rule(*it, port));
                for option in wanted.filter(|rule| !rules.contains(rule)).map(|rule| format!("--add-rich-rule={rule}"))
                {
                    if !options.contains(&option) {
                        options.push(option);
                    }
                }
                continue;
            }
            if self.access(rules, port) > Access::Closed {
                continue;
            }
            // Do not add the whole service if one of its ports is restricted to some addresses: the service would open
            // that port to everybody.
            let suits = |(name, ports): &(&str, Vec<u16>)| {
                *name == service
                    && ports.contains(&port)
                    && ports.iter().all(|port| {
                        self.access(rules, *port) != Access::Restricted && !self.is_for_nodes(rules, service, *port)
                    })
            };
            let option = match self.services.iter().any(suits) {
                true => format!("--add-service={service}"),
                false => format!("--add-port={port}/tcp"),
            };
            if !options.contains(&option) {
                options.push(option);
            }
        }
        options
    }

    fn access(&self, rules: &[String], port: u16) -> Access {
        rules.iter().map(|rule| self.access_by(rule, port)).max().unwrap_or(Access::Closed)
    }

    fn access_by(&self, rule: &str, port: u16) -> Access {
        if let Some((_, rule)) = rule.strip_prefix(FROM).and_then(|rest| rest.split_once(" => ")) {
            return self.access_by(rule, port).min(Access::Restricted);
        }
        if rule.starts_with("rule ") {
            return self.access_by_rich_rule(rule, port);
        }
        let is_open = rule == ACCEPT || self.has_port(rule, port) || contains_port(rule, port);
        if is_open { Access::Open } else { Access::Closed }
    }

    fn has_port(&self, service: &str, port: u16) -> bool {
        self.services.iter().any(|(name, ports)| *name == service && ports.contains(&port))
    }

    /// Judges a rich rule such as `rule family="ipv4" source address="10.0.2.0/24" port port="2181" protocol="tcp"
    /// accept`. A rule without a port, service or protocol applies to all ports.
    fn access_by_rich_rule(&self, rule: &str, port: u16) -> Access {
        let value = |element: &str| rule.split_once(&format!(" {element}=\""))?.1.split('"').next();
        let others = ["icmp-", "masquerade", "forward-port", "source-port"];
        let covers_port = match (value("service name"), value("port port"), value("protocol value")) {
            (Some(service), ..) => self.has_port(service, port),
            (_, Some(ports), _) => contains_port(&format!("{ports}/{}", value("protocol").unwrap_or_default()), port),
            (.., Some(protocol)) => protocol == "tcp",
            (None, None, None) => !others.iter().any(|other| rule.contains(other)),
        };
        match (covers_port && rule.split_whitespace().any(|word| word == "accept"), rule.contains(" source ")) {
            (false, _) => Access::Closed,
            (true, true) => Access::Restricted,
            (true, false) => Access::Open,
        }
    }
}

/// Whether a rule contains `port`, alone or in a range.
fn contains_port(rule: &str, port: u16) -> bool {
    let Some(ports) = rule.strip_suffix("/tcp") else { return rule == "tcp" };
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    matches!((first.parse(), last.parse()), (Ok(first), Ok(last)) if (first..=last).contains(&port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::NodeName;

    fn zone(rules: &[&str]) -> Zone {
        let rules: Vec<String> = rules.iter().map(|rule| (*rule).to_owned()).collect();
        let services = vec![("kafka", vec![9092]), ("zookeeper", vec![2181, 2888, 3888])];
        Zone { name: "public".into(), services, permanent: rules.clone(), present: rules, nodes: Vec::new() }
    }

    #[test]
    fn a_range_has_its_ports() {
        let open = |port| ["9000-9100/tcp", "53/udp", "80/tcp", "ssh"].iter().any(|rule| contains_port(rule, port));
        assert_eq!([9092, 9000, 9100, 9101, 53, 80].map(open), [true, true, true, false, false, true]);
    }

    #[test]
    fn each_kind_of_rule_lets_through_what_it_names() {
        use Access::{Closed, Open, Restricted};
        for (rule, expected) in [
            ("target: ACCEPT", [Open, Open]),
            ("tcp", [Open, Open]),
            ("zookeeper", [Open, Closed]),
            ("2181/tcp", [Open, Closed]),
            ("2181/udp", [Closed, Closed]),
            ("rule family=\"ipv4\" source address=\"10.0.2.0/24\" accept", [Restricted, Restricted]),
            (
                "rule family=\"ipv4\" source address=\"10.0.2.0/24\" port port=\"2181\" protocol=\"tcp\" accept",
                [Restricted, Closed],
            ),
            ("rule family=\"ipv4\" source ipset=\"nodes\" service name=\"zookeeper\" accept", [Restricted, Closed]),
            ("rule port port=\"2000-3000\" protocol=\"tcp\" accept limit value=\"9/m\"", [Open, Closed]),
            ("rule port port=\"2181\" protocol=\"udp\" accept", [Closed, Closed]),
            ("rule service name=\"zookeeper\" reject", [Closed, Closed]),
            (
                "rule family=\"ipv4\" source address=\"10.0.2.5\" icmp-type name=\"echo-request\" accept",
                [Closed, Closed],
            ),
            ("from 10.0.2.0/24 => target: ACCEPT", [Restricted, Restricted]),
            ("from 10.0.2.0/24 fd00::/8 => 2181/tcp", [Restricted, Closed]),
        ] {
            assert_eq!([2181, 9092].map(|port| zone(&[]).access_by(rule, port)), expected, "{rule}");
        }
    }

    /// What `setup` adds on the first of three nodes, if the zone has these rules.
    fn added(keys: &str, permanent: &[&str], present: &[&str]) -> Vec<String> {
        let files = [("a".to_owned(), include_str!("../../../../config/three-nodes.toml")), ("b".to_owned(), keys)];
        let config = crate::config::read(&files, Some("kafkanode1"), &[]).expect("valid");
        let node = |name, address: &str| (NodeName::new(name), vec![address.parse().expect("an address")]);
        let nodes = vec![node("kafkanode2", "192.0.2.2"), node("kafkanode3", "2001:db8::3")];
        let zone = Zone { nodes, present: zone(present).present, ..zone(permanent) };
        zone.closed(&config).map(|(_, options)| options).unwrap_or_default()
    }

    #[test]
    fn the_ports_of_the_quorum_are_opened_only_to_the_nodes() {
        let new = added("", &[], &[]);
        assert_eq!((new.len(), new[0].as_str()), (7, "--add-service=kafka"), "{new:#?}");
        let second =
            r#"--add-rich-rule=rule family="ipv6" source address="2001:db8::3" port port="2181" protocol="tcp" accept"#;
        assert_eq!(new[2], second);
        let mut rules: Vec<&str> = new.iter().filter_map(|option| Some(option.split_once('=')?.1)).collect();
        assert_eq!(added("", &rules, &rules), [""; 0]);
        rules.retain(|rule| !rule.contains("ipv6"));
        assert_eq!(added("", &rules, &rules), [&new[2], &new[4], &new[6]].map(String::clone), "a node was added");
        let kraft = added("cluster.id = \"MkU3OEVBNTcwNTJENDM2Qg\"", &["kafka"], &["kafka"]);
        assert!(kraft.len() == 2 && kraft.iter().all(|option| option.contains("port=\"9093\"")), "{kraft:#?}");
    }

    #[test]
    fn what_is_open_or_restricted_already_stays_so() {
        let network = r#"rule family="ipv4" source address="192.0.2.0/24" service name="zookeeper" accept"#;
        for rules in [["kafka", "zookeeper"], ["kafka", network]] {
            assert_eq!(added("", &rules, &rules), [""; 0]);
        }
        assert_eq!(added("", &["kafka"], &["kafka", "zookeeper"]), ["--add-service=zookeeper"]);
        let clients = added("", &["kafka"], &["kafka", "2181/tcp"]);
        assert_eq!((clients.len(), clients[0].as_str()), (5, "--add-port=2181/tcp"), "{clients:#?}");
    }
}
