//! An operator's first month, on the machines of the soak: all actions only report, and are then granted one by one.

use std::fs;
use std::time::Duration;

use kafka_node::model::Automatic;
use serde_json::Value;

use super::run::{Run, Stuck};
use super::schedule::{Event, Jvm, NODES};
use super::witness::list;
use crate::cluster::claims::say;

const LIMIT: Duration = Duration::from_secs(180);
/// More than an action takes once it has reported.
const HOLD: Duration = Duration::from_secs(8);

pub const ALL_REPORT: &str = "actions.default = 'report'";

pub fn first_month(run: &mut Run) -> Result<(), Stuck> {
    run.heal(false)?;
    let brokers = run.brokers();
    let follower =
        NODES.into_iter().find(|n| run.witness.statuses[n - 1]["services"]["controller"]["role"] != "leader");
    let n = follower.expect("a follower");
    let incidents = [
        (Event::Freeze(n, Jvm::Broker), "restart-hung", Event::Thaw),
        (Event::SlowDisk(n, 10), "take-out", Event::RepairDisk(n)),
        (Event::BeginFlood, "brake", Event::EndFlood),
    ];
    for (begin, action, end) in &incidents {
        run.cause(begin);
        run.until(&format!("{action} reports"), LIMIT, |run| !last(run, n, action, "last_reported").is_null())?;
        run.let_pass(HOLD);
        assert!(!run.clients.own.ask("leftovers").contains("quota"));
        run.cause(end);
        run.heal(false)?;
        assert_eq!(run.brokers(), brokers, "after {begin:?}");
    }
    // Another node tells of each incident.
    let asked = n % NODES.len() + 1;
    for words in ["history --cluster --json", "actions --cluster --since 30d --json"] {
        let told = json(run, asked, words);
        let audit_records = Vec::from_iter(list(&told["history"]).iter().filter(|it| it["action"].is_string()));
        for (_, action, _) in &incidents {
            let is_it = |it: &&Value| it["action"] == *action && it["node"] == format!("kafkanode{n}");
            assert!(audit_records.iter().any(is_it), "{words} lacks {action}: {audit_records:#?}");
        }
        let has_switch =
            |it: &Value| it["action"].as_str().and_then(Automatic::named).is_some_and(Automatic::follows_default);
        assert!(audit_records.iter().all(|it| it["only_reported"] == true || !has_switch(it)), "{audit_records:#?}");
    }
    for words in ["actions --cluster", "actions --cluster --since 1h", "history --cluster"] {
        succeeds(run, asked, words);
    }

    let file = run.machines.bed.config().with_file_name("conf.d/actions.toml");
    fs::write(file, "actions.take-out = 'report'").expect("a drop-in");
    succeeds(run, asked, "apply --yes");
    succeeds(run, asked, "actions report brake --cluster --for 1h --because import");
    run.until("each node follows", LIMIT, |run| NODES.iter().all(|n| last(run, *n, "brake", "mode") == "reports"))?;
    run.heal(false)?;
    assert_eq!(run.brokers(), brokers, "a change of the modes restarts no JVM");
    run.cause(&Event::Freeze(n, Jvm::Broker));
    run.until("the hung broker is restarted", LIMIT, |run| run.brokers()[n - 1] != brokers[n - 1])?;
    run.heal(false)?;
    assert!(last(run, n, "restart-hung", "last_acted").is_string() && last(run, n, "take-out", "mode") == "reports");

    run.cause(&Event::CutPower(vec![n]));
    run.until("the node is named", LIMIT, |run| {
        let (is_complete, said) = say(&run.machines.bed, asked, &["history", "--cluster"]);
        !is_complete && said.contains(&format!("no answer from kafkanode{n}")) && said.contains("brake only report")
    })
}

fn last<'a>(run: &'a Run, n: usize, action: &str, field: &str) -> &'a Value {
    let report = list(&run.witness.statuses[n - 1]["actions"]).iter().find(|it| it["name"] == action);
    report.map_or(&Value::Null, |it| &it[field])
}

#[track_caller]
fn succeeds(run: &Run, n: usize, words: &str) {
    let (is_ok, said) = say(&run.machines.bed, n, &Vec::from_iter(words.split(' ')));
    assert!(is_ok, "{words}: {said}");
}

#[track_caller]
fn json(run: &Run, n: usize, words: &str) -> Value {
    let output = run.machines.bed.command(n).args(words.split(' ')).output().expect("kafka-node");
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}
