//! The reports of all nodes for `kafka-node status --cluster --json`, from the HTTP server of each node.
//!
//! A supervisor responds even if ZooKeeper has no quorum or if the disk of its broker is full. Only nodes whose
//! `[http] listen` other machines can reach are queried.
//!
//! Effects: TCP connections to the HTTP servers of the nodes.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use crate::client::connection::dial;
use crate::config::{Config, Node};

use super::figures::Figures;
use super::status::StatusReport;

/// Time limit for the response of a node. A supervisor responds within 2 s, or returns an error.
const LIMIT: Duration = Duration::from_millis(2200);
/// Longest response, in bytes; the same limit as for the control socket.
const LONGEST: u64 = 1 << 20;

/// The `host:port` of the HTTP server of `node`; `None` if it is disabled, or if this machine cannot reach it.
///
/// All nodes have the same `[http] listen`. If this node listens on its own `address` or on all addresses, so do the
/// others.
pub fn address(config: &Config, node: &Node) -> Option<String> {
    let listen = &config.http.listen;
    let (host, port) = listen.rsplit_once(':').filter(|_| !listen.starts_with("unix:"))?;
    let own = config.this_node();
    match [own.address.as_str(), "0.0.0.0", "[::]"].contains(&host) {
        true => Some(format!("{}:{port}", node.address)),
        false => (node.name == own.name).then(|| listen.clone()),
    }
}

/// The report of each node, in the order of the configuration; `None` if the node does not respond, or if its
/// kafka-node has no `/status` yet.
pub async fn reports(config: &Config) -> Vec<Option<StatusReport>> {
    let read = |node| address(config, node).map(|address| tokio::spawn(timeout(LIMIT, report(address))));
    let tasks: Vec<_> = config.nodes.iter().map(read).collect();
    let mut reports = Vec::new();
    for task in tasks {
        reports.push(match task {
            Some(task) => task.await.ok().and_then(Result::ok).flatten(),
            None => None,
        });
    }
    reports
}

async fn report(address: String) -> Option<StatusReport> {
    let mut stream = dial::connect(&address).await.ok()?;
    // With HTTP/1.0 the server closes the connection after the response, and does not send it in chunks.
    stream.write_all(b"GET /status HTTP/1.0\r\n\r\n").await.ok()?;
    let mut response = Vec::new();
    stream.take(LONGEST).read_to_end(&mut response).await.ok()?;
    parse(&response)
}

/// The report without the lists that are only of interest on the node itself.
fn parse(response: &[u8]) -> Option<StatusReport> {
    let end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n")?;
    let (head, body) = (response.get(..end)?, response.get(end + 4..)?);
    let is_ok = head.split(|byte| *byte == b' ').nth(1) == Some(b"200");
    let report: StatusReport = serde_json::from_slice(body).ok().filter(|_| is_ok)?;
    let Figures { at, disks, space, brake, resources, certificates, .. } = report.figures;
    let figures = Figures { at, disks, space, brake, resources, certificates, ..Figures::default() };
    Some(StatusReport {
        events: Vec::new(),
        history: Vec::new(),
        actions: Vec::new(),
        assessment: None,
        figures,
        ..report
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_nodes_are_queried_only_where_they_can_be_reached() {
        let text = include_str!("../../tests/support/three-nodes.toml");
        let address_of = |listen: &str, node: usize| {
            let text = format!("{text}\n[http]\nlisten = \"{listen}\"\nexpose = true\n");
            let config = crate::config::read(&[("a".to_owned(), &text)], Some("kafkanode1"), &[]).expect("valid");
            address(&config, &config.nodes[node])
        };
        for (listen, own, other) in [
            ("{address}:9645", Some("kafkanode1:9645"), Some("kafkanode2:9645")),
            ("0.0.0.0:80", Some("kafkanode1:80"), Some("kafkanode2:80")),
            ("9645", Some("127.0.0.1:9645"), None),
            ("unix:/run/x.sock", None, None),
            ("", None, None),
        ] {
            assert_eq!(address_of(listen, 0).as_deref(), own, "{listen}");
            assert_eq!(address_of(listen, 1).as_deref(), other, "{listen}");
        }
    }

    #[test]
    fn a_response_without_a_report_is_ignored() {
        let report = "{\"node\":{\"name\":\"a\",\"id\":1,\"state\":\"ready\",\"ready\":true,\"status\":\"\",\"since\":\"\",\
                      \"supervisor_pid\":1},\"services\":{},\"waiting_for\":[],\"events\":[]}";
        let response = |head: &str, body: &str| parse(format!("{head}\r\nA: b\r\n\r\n{body}").as_bytes());
        assert_eq!(response("HTTP/1.1 200 OK", report).expect("a report").node.name, "a");
        assert_eq!(response("HTTP/1.1 404 Not Found", report), None);
        assert_eq!(response("HTTP/1.1 200 OK", "there are /, /livez, /readyz and /metrics\n"), None);
        assert_eq!(parse(b""), None);
        assert_eq!(parse(b"HTTP/1.1 200 OK\r\n"), None);
    }
}
