//! What `why` prints for a report and a read of the cluster.

use crate::assessment::{NodeObservation, PartitionCount, Statement, Supervisor};
use crate::checks::Weight;
use crate::model::Code;
use crate::report::status::NodeReport;

use super::*;

fn report(ready: bool) -> StatusReport {
    let state = if ready { "ready" } else { "degraded" }.to_owned();
    let node = NodeReport { name: "n1".into(), id: 1, state, ready, ..NodeReport::default() };
    let report = json!({"node": node, "services": {}, "waiting_for": [], "events": []});
    serde_json::from_value(report).expect("a report")
}

/// Three healthy nodes.
fn cluster() -> Others {
    let node = |name: &str| NodeObservation {
        name: name.to_owned(),
        serves_clients: true,
        supervisor: Supervisor::Says(Statement { is_healthy: true, ..Statement::default() }),
        registered: Some(true),
        ..NodeObservation::default()
    };
    let partitions = Some(PartitionCount { all: 9, ..PartitionCount::default() });
    let seen = Observation { nodes: ["n1", "n2", "n3"].map(node).to_vec(), partitions, ..Observation::default() };
    Others { seen, online: Vec::new(), unread: None }
}

fn text(report: &StatusReport, others: Result<Others, String>) -> String {
    Answer::new(None, report, Some(others), Vec::new()).as_text(Colours::Off)
}

#[test]
fn a_healthy_cluster_gets_one_line() {
    assert_eq!(
        text(&report(true), Ok(cluster())),
        "nothing to wait for: n1 (id 1) is ready; all 3 nodes are healthy\n"
    );
}

#[test]
fn a_neighbour_that_is_down_comes_before_its_partitions() {
    let mut others = cluster();
    others.seen.nodes[2].registered = Some(false);
    others.seen.partitions = Some(PartitionCount { all: 9, under_replicated: 9, ..PartitionCount::default() });
    let expected = "\
n3:       brokers-missing: its broker is not registered
          help: run kafka-node why on that node
cluster:  under-replicated: 9 of 9 partitions are under-replicated
n1 (id 1) is ready
";
    assert_eq!(text(&report(true), Ok(others)), expected);
}

#[test]
fn a_node_reads_the_cluster_unless_it_has_no_quorum() {
    let mut report = report(false);
    assert_eq!(read_limit(&report), Some(NOT_READY_LIMIT));
    let reasons = json!([{"service": "controller", "code": "quorum", "text": ""}]);
    report.waiting_for = serde_json::from_value(reasons).expect("reasons");
    assert_eq!(read_limit(&report), None);
}

#[test]
fn only_a_ready_node_says_that_it_cannot_read_the_others() {
    let said = text(&report(true), Err("no response".to_owned()));
    assert!(said.contains("not-known: the state of the other nodes is unknown: no response"), "{said}");
    assert!(!said.contains("nothing to wait for"), "{said}");
    assert!(!text(&report(false), Err("no response".to_owned())).contains("unknown"));
}

#[test]
fn a_slow_node_leads_with_its_slowdown_and_does_not_blame_the_network() {
    let mut report = report(false);
    let reasons = json!([{"service": "kafka", "code": "in-sync-unread", "text": "check the network"}]);
    report.waiting_for = serde_json::from_value(reasons).expect("reasons");
    report.node.status = "degraded: in-sync-unread: check the network".to_owned();
    assert_eq!(report.clone().with_slowdown_as_cause(), report);
    report.shortages = [Code::HeapFull, Code::DiskSlow].map(|code| Shortage::new(code.clone(), "", code)).to_vec();
    let report = report.with_slowdown_as_cause();
    assert!(!report.node.status.contains("network"), "{}", report.node.status);
    let text = text_of(&report);
    assert!(text.lines().next().is_some_and(|line| line.contains("disk-slow:")), "{text}");
    assert!(text.contains("in-sync-unread") && !text.contains("network"), "{text}");
}

#[test]
fn the_json_has_the_assessment_and_each_kind_of_fact() {
    let mut report = report(true);
    report.shortages = vec![Shortage::new(Code::DiskFills, "/a fills", "look")];
    let stuck = Finding::new(Weight::Warn, "stuck", "t-0 is behind", "move it");
    let answer = Answer::new(None, &report, Some(Ok(cluster())), vec![stuck.clone()]);
    let answer = Answer { recover_hint: Some("  help: recover\n".to_owned()), ..answer };
    let text = "\
n1:       disk-fills: /a fills
          help: look
cluster:  stuck: t-0 is behind
          help: move it
  help: recover
n1 (id 1) is ready
";
    assert_eq!(answer.as_text(Colours::Off), text);
    let expected = json!({
        "node": report.node, "assessment": answer.assessment, "waiting_for": [], "troubles": [], "losses": [],
        "certificates": [], "warnings": [stuck], "recover_hint": "recover", "clocks": [],
        "shortages": [{"node": "n1", "code": "disk-fills", "text": "/a fills", "remedy": "look"}],
    });
    assert_eq!(answer.as_json(), expected);
}
