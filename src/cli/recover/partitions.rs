//! What `kafka-node recover` shows about the partitions without a leader, as text and as JSON.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::cli::common::{Row, table};
use crate::config::Config;
use crate::model::{BrokerId, PartitionId};
use crate::recover::election::{Case, Choice, Survivor};
use crate::recover::leaders::node_name;
use crate::recover::site::{Elections, NotKept};
use crate::start_guard::copies::{LogEnd, named, partition_name};

/// The entries of a list without `--details`.
const LISTED: usize = 10;

/// What happens to a partition, the worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    NoSurvivor,
    Waits,
    Truncates,
    Elected,
}

pub(super) fn counted(count: usize) -> String {
    if count == 1 { "1 partition".to_owned() } else { format!("{count} partitions") }
}

/// The first `entries`, each of which ends its line, and the number of the others.
pub(super) fn limited(mut entries: Vec<String>, shows_details: bool) -> String {
    if !shows_details && entries.len() > LISTED {
        let others = entries.drain(LISTED..).len();
        entries.push(format!("  and {others} more, which --details shows\n"));
    }
    entries.concat()
}

/// How far a replica goes.
pub(super) fn extent(end: &LogEnd) -> String {
    match end.offset {
        0 => "empty".to_owned(),
        offset => format!("up to offset {offset}, epoch {}", end.epoch),
    }
}

/// The plan: a line for each topic and fate, and a block for each partition whose copies differ.
pub(super) fn describe(config: &Config, cases: &[Case], lost: &BTreeSet<BrokerId>, shows_details: bool) -> String {
    if cases.is_empty() {
        return "every partition has a leader; nothing to do".to_owned();
    }
    let mut groups: BTreeMap<(Fate, bool, &str), Vec<&Case>> = BTreeMap::new();
    for case in cases {
        let topic = case.partition.id.0.as_str();
        groups.entry((fate(case), topic.starts_with("__"), topic)).or_default().push(case);
    }
    let mut rows: Vec<Row> = Vec::new();
    for ((fate, _, topic), group) in &groups {
        rows.push(vec![(*topic).to_owned(), counted(group.len()), verdict_of_all(config, *fate, group)]);
    }
    let lines = table(&rows, "  ").lines().map(|line| format!("{line}\n")).collect();
    let mut text = format!("{} without a leader:\n\n{}", counted(cases.len()), limited(lines, shows_details));
    let mut shown: Vec<&Case> =
        groups.into_values().flatten().filter(|it| shows_details || do_copies_differ(it)).collect();
    shown.sort_by_key(|case| Reverse(truncated(case)));
    let block = |case: &Case| {
        let rows: Vec<Row> = case.partition.replicas.iter().map(|replica| row(config, case, replica, lost)).collect();
        format!("\n{}\n{}  {}\n", partition_name(&case.partition.id), table(&rows, "  "), verdict(config, case))
    };
    text += &limited(shown.into_iter().map(block).collect(), shows_details);
    if !shows_details {
        text += &unread(config, cases, lost);
        if cases.iter().any(|case| case.winner().is_some()) {
            text += "\nLost: any later records that only other replicas had. --details shows the offsets.\n";
        }
    }
    let waiting = cases.iter().filter(|case| matches!(case.choice, Choice::Await(_)));
    let unread = waiting.flat_map(|case| &case.partition.replicas).filter(|(_, it)| matches!(it, Survivor::Unknown(_)));
    let awaited: BTreeSet<BrokerId> = unread.map(|(broker, _)| *broker).filter(|it| !lost.contains(it)).collect();
    if !awaited.is_empty() {
        let names: Vec<String> = awaited.iter().map(|broker| node_name(config, *broker)).collect();
        let given_up = lost.union(&awaited).map(|broker| node_name(config, *broker).replace("broker ", ""));
        let options: String = given_up.map(|name| format!(" --lost {name}")).collect();
        text += &format!(
            "\nBring back {}. Only if those records are lost: kafka-node recover{options}\n",
            names.join(", ")
        );
    }
    text
}

fn fate(case: &Case) -> Fate {
    match case.choice {
        Choice::NoSurvivor => Fate::NoSurvivor,
        Choice::Await(_) => Fate::Waits,
        Choice::Elect(_) if case.forks.is_empty() => Fate::Elected,
        Choice::Elect(_) => Fate::Truncates,
    }
}

fn winner(case: &Case) -> Option<BrokerId> {
    case.winner().map(|(broker, _)| broker)
}

/// The offsets of the longest fork.
fn truncated(case: &Case) -> i64 {
    case.forks.iter().map(|fork| fork.offsets.end - fork.offsets.start).max().unwrap_or(0)
}

fn do_copies_differ(case: &Case) -> bool {
    let ends = case.partition.replicas.iter().filter_map(|(_, survivor)| match survivor {
        Survivor::Running(end) | Survivor::Stopped(end) => Some(end),
        Survivor::Unknown(_) => None,
    });
    BTreeSet::from_iter(ends).len() > 1
}

/// The line for the partitions of one topic that have this `fate`.
fn verdict_of_all(config: &Config, fate: Fate, group: &[&Case]) -> String {
    let mut brokers: BTreeSet<BrokerId> = BTreeSet::new();
    for case in group {
        match &case.choice {
            Choice::Elect(winner) => brokers.extend([winner]),
            Choice::Await(awaited) => brokers.extend(awaited),
            Choice::NoSurvivor => {}
        }
    }
    let names = Vec::from_iter(brokers.into_iter().map(|broker| node_name(config, broker))).join(", ");
    match fate {
        Fate::NoSurvivor => group.first().map(|case| verdict(config, case)).unwrap_or_default(),
        Fate::Waits => format!("no election until {names} runs, which may have more"),
        Fate::Truncates => {
            let records: i64 = group.iter().map(|case| truncated(case)).sum();
            format!("will be led by {names}; other replicas truncate {records} records")
        }
        Fate::Elected => match group.iter().filter_map(|case| case.winner()).filter(|(_, end)| end.offset == 0).count()
        {
            0 => format!("will be led by {names}"),
            empty => format!("will be led by {names}; {empty} without any record there"),
        },
    }
}

/// A line for each broker whose replicas are unknown.
fn unread(config: &Config, cases: &[Case], lost: &BTreeSet<BrokerId>) -> String {
    let mut rows: BTreeMap<BrokerId, Row> = BTreeMap::new();
    for case in cases {
        for replica in case.partition.replicas.iter().filter(|(_, it)| matches!(it, Survivor::Unknown(_))) {
            rows.entry(replica.0).or_insert_with(|| row(config, case, replica, lost));
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    format!("\nNot read:\n{}", table(&Vec::from_iter(rows.into_values()), "  "))
}

fn row(config: &Config, case: &Case, (broker, survivor): &(BrokerId, Survivor), lost: &BTreeSet<BrokerId>) -> Row {
    let has = match survivor {
        Survivor::Running(end) => extent(end),
        Survivor::Stopped(end) => format!("{}; its broker does not serve", extent(end)),
        Survivor::Unknown(why) => format!("unknown: {why}"),
    };
    let fate = match case.forks.iter().find(|fork| fork.broker == *broker) {
        _ if winner(case) == Some(*broker) => "the fullest: becomes the leader".to_owned(),
        Some(fork) => format!("truncates offsets {} to {}", fork.offsets.start, fork.offsets.end - 1),
        None if lost.contains(broker) && !matches!(survivor, Survivor::Running(_)) => "given up (--lost)".to_owned(),
        None => String::new(),
    };
    vec![node_name(config, *broker), has, fate]
}

/// What is lost, or why the partition gets no leader.
fn verdict(config: &Config, case: &Case) -> String {
    let names = |brokers: &[BrokerId]| brokers.iter().map(|it| node_name(config, *it)).collect::<Vec<_>>().join(", ");
    let winner = match &case.choice {
        Choice::Elect(winner) => *winner,
        Choice::Await(brokers) => return format!("no election until {} runs, which may have more", names(brokers)),
        Choice::NoSurvivor => {
            return "no election: no replica runs; start every replica whose disk still works. Only if all their disks are \
                    gone, start a broker on a new disk: the partition then begins empty"
                .to_owned();
        }
    };
    let end = case.partition.running().find(|(broker, _)| *broker == winner).map_or(0, |(_, end)| end.offset);
    let mut text = format!("lost: any records from offset {end} on");
    if !case.forks.is_empty() {
        let place = config.paths.state_dir.join("kept");
        text += &format!("; the truncated ones are first copied to {}", place.display());
    }
    text
}

/// The records that an election would truncate without a copy.
pub(super) fn without_room(config: &Config, cases: &[Case], shows_details: bool) -> String {
    let line = |case: &Case| format!("  {}: up to {} records\n", partition_name(&case.partition.id), truncated(case));
    format!(
        "\n{} has no room for records that the new leaders lack:\n{}To keep them, make room there, or run the command on \
         another node.",
        config.paths.state_dir.join("kept").display(),
        limited(cases.iter().map(line).collect(), shows_details)
    )
}

pub(super) fn summary(config: &Config, cases: &[Case], elections: &Elections) -> String {
    let mut lines = Vec::new();
    for ((partition, broker), kept) in &elections.kept {
        let what = format!("the last records of {} on {}", partition_name(partition), node_name(config, *broker));
        lines.push(match kept {
            Ok(place) => format!("{what} are kept in {}", place.display()),
            Err(NotKept::NoRoom(error) | NotKept::Failed(error)) => format!("{what} could not be kept: {error}"),
        });
    }
    let ids = cases.iter().map(|case| &case.partition.id);
    let (led, left): (Vec<&PartitionId>, Vec<&PartitionId>) = ids.partition(|id| elections.leaders.contains_key(id));
    lines
        .push(format!("{} got a leader. If a broker was waiting for this election, it starts now", counted(led.len())));
    if !left.is_empty() {
        lines.push(format!("still without a leader: {}; run kafka-node recover again to see why", named(left)));
    }
    lines.join("\n")
}

pub(super) fn json_of(
    config: &Config,
    cases: &[Case],
    lost: &BTreeSet<BrokerId>,
    elections: Option<&Elections>,
) -> Value {
    let replica = |case: &Case, (broker, survivor): &(BrokerId, Survivor)| {
        let (state, end, error) = match survivor {
            Survivor::Running(end) => ("running", Some(end), None),
            Survivor::Stopped(end) => ("stopped", Some(end), None),
            Survivor::Unknown(why) => ("unknown", None, Some(why)),
        };
        let fork = case.forks.iter().find(|fork| fork.broker == *broker);
        let kept = elections.and_then(|elections| elections.kept.get(&(case.partition.id.clone(), *broker)));
        let not_kept =
            kept.and_then(|kept| kept.as_ref().err()).map(|(NotKept::NoRoom(why) | NotKept::Failed(why))| why);
        json!({
            "broker": broker,
            "node": node_name(config, *broker),
            "state": state,
            "lost": lost.contains(broker),
            "end_offset": end.map(|end| end.offset),
            "epoch": end.map(|end| end.epoch),
            "error": error.or(not_kept),
            "truncates_from": fork.map(|fork| fork.offsets.start),
            "kept_in": kept.and_then(|kept| kept.as_ref().ok()),
        })
    };
    let partition = |case: &Case| {
        let id = &case.partition.id;
        json!({
            "topic": id.0,
            "partition": id.1,
            "replicas": case.partition.replicas.iter().map(|it| replica(case, it)).collect::<Vec<_>>(),
            "fullest": winner(case),
            "waits_for": if let Choice::Await(brokers) = &case.choice { brokers.as_slice() } else { &[] },
            "text": verdict(config, case),
            "leader": elections.and_then(|elections| elections.leaders.get(id)),
        })
    };
    cases.iter().map(partition).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recover::election::{Fork, Leaderless};

    #[test]
    fn the_plan_has_a_line_for_each_topic_the_worst_first_and_each_choice() {
        let nodes = "node = [{ name = 'a', id = 1 }, { name = 'b', id = 2 }, { name = 'c', id = 3 }]";
        let config = crate::config::read(&[("test".to_owned(), nodes)], Some("a"), &[]).expect("valid");
        let lost = BTreeSet::from([BrokerId(3)]);
        let case = |topic: &str, index, ends: [(i32, i64); 2]| {
            let running = ends.map(|(epoch, offset)| Survivor::Running(LogEnd { epoch, offset }));
            let replicas = (1..).map(BrokerId).zip(running.into_iter().chain([Survivor::Unknown("down".to_owned())]));
            let partition = Leaderless { id: (topic.to_owned(), index), replicas: replicas.collect(), target: None };
            Case { choice: partition.choose(&lost), partition, forks: Vec::new() }
        };
        let mut cases = Vec::from_iter((0..50).map(|index| case("__consumer_offsets", index, [(-1, 0); 2])));
        cases.push(case("audit", 0, [(1, 7); 2]));
        let forks = vec![Fork { broker: BrokerId(1), offsets: 90..120 }];
        cases.push(Case { forks, ..case("orders", 0, [(1, 120), (2, 100)]) });
        let plan = describe(&config, &cases, &lost, false);
        let topics = Vec::from_iter(plan.lines().skip(2).take(3).filter_map(|line| line.split_whitespace().next()));
        assert_eq!(topics, ["orders", "audit", "__consumer_offsets"], "{plan}");
        assert!(plan.lines().count() < 20 && plan.contains("truncates offsets 90 to 119"), "{plan}");
        assert!(describe(&config, &cases, &lost, true).contains("__consumer_offsets-49\n"));
    }
}
