//! firewalld: which ports clients and the other nodes need, and which of them a zone does not open.
//!
//! `check` reports the closed ports and `setup` opens them; both use the same judgement. The firewalld services `kafka`
//! and `zookeeper` come with the package. A port that is not in these services gets a rule of its own. A port that is
//! open only to some addresses was restricted on purpose, and is left as it is.

use crate::config::Config;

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

/// Why the ports must be open: a sentence that lists them.
pub fn reason(config: &Config) -> String {
    let ports: Vec<u16> = needed(config).iter().map(|(_, port)| *port).collect();
    format!("clients and other nodes connect to TCP {}", listed(&ports))
}

fn listed(ports: &[u16]) -> String {
    ports.iter().map(u16::to_string).collect::<Vec<_>>().join(", ")
}

fn needed(config: &Config) -> Vec<(&'static str, u16)> {
    let (roles, zookeeper) = (config.this_node().roles, &config.zookeeper);
    let ports = [config.zookeeper_network_port(), zookeeper.peer_port, zookeeper.election_port];
    let kafka =
        config.this_node().listeners.iter().filter(|it| !it.is_loopback).map(|listener| ("kafka", listener.bind.port));
    let controller = config.controller.listeners().filter(|_| roles.controller).map(|(_, port)| ("kafka", port));
    kafka
        .chain(controller)
        .chain(ports.map(|port| ("zookeeper", port)).into_iter().filter(|_| roles.zookeeper))
        .collect()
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

    /// The ports that are open only to some addresses, in words; `None` if there are none.
    pub fn limited(&self, config: &Config) -> Option<String> {
        let is_limited = |port: &u16| self.access(&self.permanent, *port) == Access::Restricted;
        let ports: Vec<u16> = needed(config).into_iter().map(|(_, port)| port).filter(is_limited).collect();
        let opens = |rule: &&String| ports.iter().any(|port| self.access_by(rule, *port) > Access::Closed);
        let rules: Vec<&str> = self.permanent.iter().filter(opens).map(String::as_str).collect();
        let (ports, rules) = (listed(&ports), rules.join("; "));
        (!ports.is_empty()).then(|| format!("zone {}: TCP {ports} is open only to some addresses: {rules}", self.name))
    }

    /// The options that add the missing ports to `rules`.
    fn missing(&self, rules: &[String], config: &Config) -> Vec<String> {
        let mut options = Vec::new();
        for (service, port) in needed(config) {
            if self.access(rules, port) > Access::Closed {
                continue;
            }
            // Do not add the whole service if one of its ports is restricted to some addresses: the service would open
            // that port to everybody.
            let suits = |(name, ports): &(&str, Vec<u16>)| {
                *name == service
                    && ports.contains(&port)
                    && ports.iter().all(|port| self.access(rules, *port) != Access::Restricted)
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

    fn zone(rules: &[&str]) -> Zone {
        let rules: Vec<String> = rules.iter().map(|rule| (*rule).to_owned()).collect();
        let services = vec![("kafka", vec![9092]), ("zookeeper", vec![2181, 2888, 3888])];
        Zone { name: "public".into(), services, permanent: rules.clone(), present: rules }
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
}
