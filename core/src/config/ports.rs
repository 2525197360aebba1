//! Checks the ports of each node: no port is used twice, and none needs root. `rules` calls it.

use super::endpoints::has_plaintext_at;
use super::file::{ConfigError, Files};
use super::notation::tcp_port;
use super::rules::key_text;
use super::valid::{Config, Node};

struct Port {
    name: String,
    path: Vec<String>,
    number: u16,
    /// Two firm ports with the same number are an error, not a warning. A port is not firm if it is a default for the
    /// status page, or if the first release of kafka-node did not check it.
    firm: bool,
}

impl Port {
    fn path(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }
}

/// Checks that no port of a node is used twice. If the status page uses the port of another service, the page is turned
/// off.
pub(super) fn validate(files: &Files<'_>, config: &mut Config) -> Result<(), ConfigError> {
    let mut warnings = Vec::new();
    let mut keeps_page = true;
    for (index, node) in config.nodes.iter().enumerate() {
        let ports = ports_of(files, config, index, node);
        for (at, port) in ports.iter().enumerate() {
            let Port { name, number, .. } = port;
            let (key_path, is_page) = (port.path(), port.path[0] == "http");
            if let Some(first) = ports.iter().take(at).find(|other| other.number == *number) {
                let (other_path, both) = (first.path(), format!("{} and {name} both use port {number}", first.name));
                let what = match (port.firm && first.firm && key_path != other_path, is_page) {
                    (true, _) => {
                        return Err(
                            files.refuse(&[&key_path, &other_path], &format!("{both}, expected different ports"))
                        );
                    }
                    (false, true) => "the status page and the metrics are off until [http] listen has another port",
                    (false, false) => {
                        "two services cannot listen on the same address and port: change one of the ports"
                    }
                };
                if index == config.this {
                    keeps_page &= !is_page;
                    warnings.push(files.warning(&[&key_path, &other_path], format!("{both}: {what}")));
                }
            }
            // Ports from 1024 need no privilege, and the systemd unit does not grant any.
            if *number < 1024 {
                let text =
                    format!("{name} {number} is below 1024: only root can listen on such a port; choose a higher one");
                warnings.push(files.warning(&[&key_path], text));
            }
        }
    }
    if !keeps_page {
        config.http.listen.clear();
    }
    config.warnings.extend(warnings);
    Ok(())
}

/// Every port of a node; the port of the status page is last.
fn ports_of(files: &Files<'_>, config: &Config, index: usize, node: &Node) -> Vec<Port> {
    let (zookeeper, index) = (&config.zookeeper, index.to_string());
    let key = |key: [&str; 2], number| Port {
        name: key_text(&key),
        path: key.map(str::to_owned).to_vec(),
        number,
        firm: key[0] != "http" || !files.line(&key).is_empty(),
    };
    let mut ports = Vec::new();
    if node.roles.zookeeper {
        ports.push(key(["zookeeper", "client_port"], zookeeper.client_port));
        ports.push(key(["zookeeper", "peer_port"], zookeeper.peer_port));
        ports.push(key(["zookeeper", "election_port"], zookeeper.election_port));
        ports.extend(config.zookeeper_tls_port().map(|number| {
            let path = ["zookeeper", "properties", "secureClientPort"].map(str::to_owned).to_vec();
            Port { name: "secureClientPort".to_owned(), path, number, firm: true }
        }));
    }
    if node.roles.controller {
        let each = ["port", "second_port"].into_iter().zip(config.controller.listeners());
        ports.extend(each.map(|(name, (_, port))| key(["controller", name], port)));
    }
    let node_key = ["node", &index, "properties", "listeners"];
    let written =
        [&node_key[..], &["kafka", "properties", "listeners"]].into_iter().find(|path| !files.line(path).is_empty());
    // The first release of kafka-node only checked [kafka] port, not the broker's other listeners.
    let checks_all_listeners = config.uses_controllers() || !has_plaintext_at(config.kafka.port, &node.properties);
    let path: Vec<String> = written.unwrap_or(&["kafka", "port"]).iter().map(|step| (*step).to_owned()).collect();
    ports.extend(node.listeners.iter().map(|listener| Port {
        name: node.port_key(listener),
        path: if listener.is_loopback {
            ["kafka", "client", "loopback_port"].map(str::to_owned).to_vec()
        } else {
            path.clone()
        },
        number: listener.bind.port,
        firm: checks_all_listeners || listener.bind.port == config.kafka.port,
    }));
    ports.extend(tcp_port(&config.http.listen).map(|port| key(["http", "listen"], port)));
    ports
}
