//! `kafka-node why` on a node that awaits its takeover: prints what the cluster tells about it, and writes nothing.
//!
//! Effects: queries the cluster and the log directories; stdout and stderr.

use std::time::Duration;

use serde_json::{Value, json};

use crate::assessment::assess;
use crate::checks::{Finding, stray_partitions};
use crate::cluster::safety::plain::Supervision;
use crate::cluster::store::CLUSTER_TIMEOUT;
use crate::config::Config;
use crate::diagnosis::cluster::{ClusterStatus, read_as};
use crate::diagnosis::stall::{self, Scope};
use crate::machine::deadline::Deadline;

use super::Exit;
use super::common::{Row, print, table, with_store};
use super::status::coded;

/// How long `why` waits for the listing of the log directories.
const STRAYS_LIMIT: Duration = Duration::from_millis(500);

pub(super) fn why(config: &Config, json: bool) -> Exit {
    let config = &config.without_loopback_login();
    let strays = stray_partitions(config, Deadline::after(STRAYS_LIMIT));
    with_store(config, async |store| {
        let (status, mut warnings) = tokio::join!(
            read_as(config, store, Supervision::Plain, false, CLUSTER_TIMEOUT),
            stall::find(config, Scope::Kafka)
        );
        warnings.extend(strays);
        match json {
            true => print(&format!("{:#}", as_json(&status, &warnings))),
            false => print(&as_text(&status, &warnings)),
        };
        if status.is_unreachable() {
            return Exit::Unavailable;
        }
        if status.serves(config.this_node()) { Exit::Yes } else { Exit::No }
    })
}

fn headline(status: &ClusterStatus<'_>) -> String {
    let node = status.config.this_node();
    let state = if status.serves(node) {
        "is ready"
    } else if status.faults(node).is_empty() {
        "may be ready, but no broker confirms that"
    } else {
        "is not ready; the logs of its services say why"
    };
    format!("{} (id {}) {state}", node.name, node.id)
}

fn as_text(status: &ClusterStatus<'_>, warnings: &[Finding]) -> String {
    let own = status.faults(status.config.this_node());
    let mut rows: Vec<Row> = own.iter().map(|it| vec![format!("{}:", it.service), coded(it.code, &it.text)]).collect();
    rows.extend(status.faults_elsewhere().iter().map(|it| vec!["cluster:".to_owned(), it.to_string()]));
    for warning in warnings {
        rows.push(vec!["cluster:".to_owned(), coded(warning.code, &warning.text)]);
        rows.push(vec![String::new(), format!("help: {}", warning.remedy)]);
    }
    let mut text = format!("{}{}\n", table(&rows, ""), headline(status));
    text.extend(status.not_taken_over().map(|remark| remark.message().to_string()));
    text
}

/// It has every key of the usual answer. What only a supervisor knows is empty.
fn as_json(status: &ClusterStatus<'_>, warnings: &[Finding]) -> Value {
    let node = status.config.this_node();
    let mut problems = status.faults_elsewhere();
    problems.extend(status.not_taken_over().map(|remark| remark.message()));
    json!({
        "plain": true,
        "node": { "name": node.name.as_str(), "id": node.id, "ready": status.serves(node), "status": headline(status) },
        "waiting_for": status.faults(node),
        "assessment": assess(&status.observation()),
        "problems": problems,
        "warnings": warnings,
        "troubles": [],
        "losses": [],
        "shortages": [],
        "certificates": [],
        "recover_hint": null,
        "clocks": [],
    })
}
