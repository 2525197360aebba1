//! Reads what the firewall allows to reach this node: ufw, or firewalld in the zone of the interface with the node's
//! address and from the other nodes' addresses. `survey` and `setup` call it.
//!
//! Absent on purpose: judging whether that is enough (`plan::firewall`), and changing it (`setup`).
//!
//! Effects: through `machine::programs`, queries the firewall.

use std::net::IpAddr;

use crate::config::Config;
use crate::machine::Fact;
use crate::machine::programs::{ProgramOutput, Programs};
use crate::model::NodeName;
use crate::plan::firewall::{ACCEPT, Firewall, OtherNodes, Ufw, Zone, contains, from};

use super::preflight::{first, resolve};

/// Services that are enabled on most machines. None of them contains a port of Kafka or ZooKeeper.
const USUAL: [&str; 7] = ["ssh", "dhcpv6-client", "cockpit", "mdns", "samba-client", "http", "https"];

/// The programs of the firewalls. Both respond only to root.
pub const PROGRAMS: [&str; 2] = ["firewall-cmd", "ufw"];

/// The firewall that is active, if any.
///
/// # Errors
/// Why it could not be queried.
pub fn active(programs: &mut dyn Programs, config: &Config) -> Fact<Option<Firewall>> {
    match zone(programs, None, config)? {
        Some(zone) => Ok(Some(Firewall::Firewalld(zone))),
        None => ufw(programs, config),
    }
}

/// As [`active`], only for ufw.
pub fn ufw(programs: &mut dyn Programs, config: &Config) -> Fact<Option<Firewall>> {
    if !programs.has("ufw") {
        return Ok(None);
    }
    let status = programs.stdout_of(&["ufw", "status", "verbose"])?;
    Ok(Ufw::parse(&status, || other_nodes(config)).map(Firewall::Ufw))
}

pub fn other_nodes(config: &Config) -> OtherNodes {
    let others = config.nodes.iter().filter(|node| node.name != config.this_node().name);
    others.map(|node| (node.name.clone(), resolve(&node.address).unwrap_or_default())).collect()
}

/// Reads what firewalld allows in the zone `chosen`, or in this node's zone. Returns `None` if firewalld is not
/// installed or not running.
///
/// # Errors
/// Why firewalld could not be queried.
pub fn zone(programs: &mut dyn Programs, chosen: Option<&str>, config: &Config) -> Fact<Option<Zone>> {
    /// The exit code of `firewall-cmd` if firewalld is not running.
    const NOT_RUNNING: i32 = 252;
    if !programs.has("firewall-cmd") {
        return Ok(None);
    }
    match programs.run(&["firewall-cmd", "--state"])? {
        ProgramOutput { code: Some(NOT_RUNNING), .. } => return Ok(None),
        answer if !answer.is_ok() => return Err(format!("firewall-cmd --state: {}", answer.summary())),
        _ => {}
    }
    let name = match chosen.map(str::to_owned).or_else(|| of_this_node(programs, config)) {
        Some(zone) => zone,
        None => programs.stdout_of(&["firewall-cmd", "--get-default-zone"])?.trim().to_owned(),
    };
    let nodes = other_nodes(config);
    let (mut permanent, mut present) = (rules_of(programs, &name, true)?, rules_of(programs, &name, false)?);
    for (other, sources) in of_other_nodes(programs, &nodes).into_iter().filter(|(other, _)| *other != name) {
        let limited = |rules: Vec<String>| rules.into_iter().map(|rule| from(&sources, &rule)).collect::<Vec<_>>();
        permanent.extend(limited(rules_of(programs, &other, true)?));
        present.extend(limited(rules_of(programs, &other, false)?));
    }
    // `ports` fails if firewalld does not know the service; then each port gets its own rule.
    let services = ["kafka", "zookeeper"].into_iter().filter_map(|service| Some((service, ports(programs, service)?)));
    let services = services.map(|(service, ports)| {
        (service, ports.iter().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok()).collect())
    });
    Ok(Some(Zone { services: services.collect(), name, permanent, present, nodes }))
}

/// The zone of the interface that has the address of this node.
fn of_this_node(programs: &mut dyn Programs, config: &Config) -> Option<String> {
    let address = first(&resolve(&config.this_node().address).ok()?)?;
    if address.is_loopback() || address.is_unspecified() {
        return None;
    }
    // "2: eth0    inet 10.0.2.4/24 brd 10.0.2.255 scope global eth0"
    let output = programs.stdout_of(&["ip", "-o", "address", "show", "to", &address.to_string()]).ok()?;
    let interface = output.split_whitespace().nth(1)?;
    let zone = programs.stdout_of(&["firewall-cmd", &format!("--get-zone-of-interface={interface}")]).ok()?;
    Some(zone.trim().to_owned()).filter(|zone| !zone.is_empty())
}

/// The zones that have the address of another node among their sources, with those sources. firewalld matches sources
/// before interfaces.
fn of_other_nodes(programs: &mut dyn Programs, nodes: &[(NodeName, Vec<IpAddr>)]) -> Vec<(String, String)> {
    let output = programs.stdout_of(&["firewall-cmd", "--get-active-zones"]).unwrap_or_default();
    let zones = sources(&output);
    let others: Vec<IpAddr> = nodes.iter().flat_map(|(_, addresses)| addresses).copied().collect();
    let mut has_node = |(_, sources): &(String, String)| {
        sources.split_whitespace().any(|source| {
            let entries = source.strip_prefix("ipset:").map(|set| {
                let set = format!("--ipset={set}");
                programs.stdout_of(&["firewall-cmd", &set, "--get-entries"]).unwrap_or_default()
            });
            let entries = entries.as_deref().unwrap_or(source).split_whitespace();
            entries.into_iter().any(|entry| others.iter().any(|other| contains(entry, *other)))
        })
    };
    zones.into_iter().filter(|zone| has_node(zone)).collect()
}

/// Zones with their sources, if they have any. The input has the name of each zone, then indented lines:
/// `interfaces: eth0` and `sources: 10.0.2.0/24`.
fn sources(active_zones: &str) -> Vec<(String, String)> {
    let (mut zones, mut name) = (Vec::new(), "");
    for line in active_zones.lines() {
        if !line.starts_with(char::is_whitespace) {
            name = line.split_whitespace().next().unwrap_or_default();
        } else if let Some(sources) = line.trim().strip_prefix("sources:").map(str::trim).filter(|it| !it.is_empty()) {
            zones.push((name.to_owned(), sources.to_owned()));
        }
    }
    zones
}

/// What a zone allows, with the ports of its services that are not in `USUAL`.
fn rules_of(programs: &mut dyn Programs, zone: &str, permanent: bool) -> Result<Vec<String>, String> {
    let of = format!("--zone={zone}");
    let command = ["firewall-cmd", "--permanent", &of, "--list-all"];
    let output = if permanent {
        programs.stdout_of(&command)?
    } else {
        programs.stdout_of(&[command[0], command[2], command[3]])?
    };
    let mut rules = rules(&output);
    let is_service = |rule: &&String| rule.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let skipped = USUAL.into_iter().chain(["kafka", "zookeeper", "tcp"]).collect::<Vec<_>>();
    let unusual: Vec<String> =
        rules.iter().filter(is_service).filter(|rule| !skipped.contains(&rule.as_str())).cloned().collect();
    rules.extend(unusual.iter().flat_map(|service| ports(programs, service).unwrap_or_default()));
    Ok(rules)
}

/// The ports of a service, such as `9092/tcp`.
fn ports(programs: &mut dyn Programs, service: &str) -> Option<Vec<String>> {
    let of = format!("--service={service}");
    let output = programs.stdout_of(&["firewall-cmd", "--permanent", &of, "--get-ports"]).ok()?;
    Some(output.split_whitespace().map(str::to_owned).collect())
}

/// Parses what a zone allows: the lines `services: ssh kafka`, `ports: 9092/tcp 9000-9100/tcp`, `protocols: tcp` and
/// `target: ACCEPT`, and the rich rules.
fn rules(output: &str) -> Vec<String> {
    let mut rules = Vec::new();
    for line in output.lines().map(str::trim) {
        let line = line.strip_prefix("rich rules:").map_or(line, str::trim);
        match line.split_once(':') {
            _ if line.starts_with("rule ") || line == ACCEPT => rules.push(line.to_owned()),
            Some(("services" | "ports" | "protocols", list)) => {
                rules.extend(list.split_whitespace().map(str::to_owned));
            }
            Some(_) | None => {}
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::read;

    #[test]
    fn a_zone_is_read_as_every_firewalld_lists_it() {
        let zone = "public (default, active)\n  target: default\n  interfaces: eth0\n  sources: \n  services: dhcpv6-client ssh\n  \
                    ports: 80/tcp 53/udp\n  source-ports: 9/tcp\n  icmp-blocks: \n  rich rules: \n\trule service name=\"x\" accept\n";
        let expected = ["dhcpv6-client", "ssh", "80/tcp", "53/udp", "rule service name=\"x\" accept"];
        assert_eq!(rules(zone), expected);
        assert_eq!(rules("trusted\n  target: ACCEPT\n  services: \n"), ["target: ACCEPT"]);
    }

    /// A machine whose node uses the second interface; the address of the other node has a zone of its own.
    struct TwoNetworks;

    impl Programs for TwoNetworks {
        fn has(&self, _: &str) -> bool {
            true
        }

        fn run(&mut self, command: &[&str]) -> Result<ProgramOutput, String> {
            let out = match command.join(" ").trim_start_matches("firewall-cmd ") {
                "ip -o address show to 192.0.2.4" => "3: eth1    inet 192.0.2.4/24 scope global eth1\n",
                "--get-zone-of-interface=eth1" => "internal\n",
                "--get-active-zones" => {
                    "internal\n  interfaces: eth1\npods\n  sources: 10.42.0.0/16\nnodes (active)\n  sources: 192.0.2.5\n"
                }
                "--zone=nodes --list-all" | "--permanent --zone=nodes --list-all" => "nodes\n  services: zookeeper\n",
                "--zone=internal --list-all" | "--permanent --zone=internal --list-all" => {
                    "internal\n  services: own\n"
                }
                "--permanent --service=own --get-ports" => "9092/tcp\n",
                _ => "",
            };
            Ok(ProgramOutput { code: Some(0), out: out.to_owned(), err: String::new() })
        }
    }

    #[test]
    fn the_zone_is_that_of_the_nodes_address_and_other_nodes_may_have_one() {
        let node = |id, address| format!("[[node]]\nname = \"k{id}\"\nid = {id}\naddress = \"{address}\"\n");
        let text = node(1, "192.0.2.4") + &node(2, "192.0.2.5");
        let config = read(&[("x.toml".into(), text)], Some("k1"), &[]).expect("a good configuration");
        let zone = zone(&mut TwoNetworks, None, &config).expect("it answers").expect("it runs");
        assert_eq!(zone.name, "internal");
        assert_eq!(zone.permanent, ["own", "9092/tcp", "from 192.0.2.5 => zookeeper"]);
    }
}
