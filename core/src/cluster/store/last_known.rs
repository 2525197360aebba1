//! Which supervisors are online, for a reader that writes nothing to the two logs of `presences`.
//!
//! Such a reader is not told the time of a log's leader. But each presence of its own node has the times of both clocks.
//!
//! # Invariants
//! - A node counts as offline only if a log has taken records without it. If both logs stand still, nothing is known.

use std::time::Duration;

use serde::Deserialize;

use crate::cluster::documents::json;
use crate::cluster::documents::presence::{OVERDUE, OnlineNode, age, parse};
use crate::model::{NodeName, Span};

use super::presences::{LASTS, Presences};
use super::tail::{Entry, Fold};

/// The clocks are compared by the quickest of so many writes, because a slow leader appends a record late.
const COMPARED: usize = 8;

#[derive(Clone, Debug, Default)]
pub struct LastPresences {
    /// The error says that a presence cannot be parsed.
    pub nodes: Vec<(NodeName, Result<OnlineNode, String>)>,
    /// For how long no record has arrived, if that is longer than a presence lasts. `nodes` are then those that were
    /// online before.
    pub silence: Option<Duration>,
}

impl LastPresences {
    /// `logs` has the last records of the presences' own topic, and of the fallback partition. `clock` is the time on
    /// the node `reader`, in milliseconds since 1970.
    pub fn of(logs: [&[Entry]; 2], nodes: &[NodeName], reader: &NodeName, clock: i64) -> LastPresences {
        let lead_of_any = logs.iter().find_map(|log| lead(log, reader));
        let logs = logs.map(|log| {
            let lead = lead(log, reader).or(lead_of_any).unwrap_or(0);
            DatedLog::new(log, clock.saturating_add(lead))
        });
        let idle = logs.iter().filter_map(|log| log.idle).min().unwrap_or_default();
        let oldest = LASTS.max(idle + OVERDUE);
        let online = nodes.iter().filter_map(|node| {
            let mut found = Vec::from_iter(logs.iter().filter_map(|log| log.latest(node, oldest)));
            // A copy says since when it has been the same by the clock of the original.
            found.dedup_by(|(copy, _), (original, _)| copy.value == original.value);
            let (entry, now) = found.into_iter().min_by_key(|(entry, now)| age(*now, entry.at))?;
            Some((node.clone(), online_node(node, entry, now)))
        });
        LastPresences { nodes: online.collect(), silence: (idle > LASTS).then_some(idle) }
    }

    /// Why it is unknown which nodes are online now; `None` if it is known.
    pub fn why_outdated(&self) -> Option<String> {
        Some(format!("no node has published its state for {}", Span(self.silence?)))
    }

    /// The presences that can be parsed, also if they are outdated.
    pub fn parsed(&self) -> Vec<OnlineNode> {
        self.nodes.iter().filter_map(|(_, online)| online.clone().ok()).collect()
    }
}

struct DatedLog {
    presences: Presences,
    /// By the clock of its leader.
    now: i64,
    /// The age of its last record.
    idle: Option<Duration>,
}

impl DatedLog {
    fn new(log: &[Entry], estimated_now: i64) -> DatedLog {
        let now = log.last().map_or(estimated_now, |last| last.at.max(estimated_now));
        DatedLog { presences: Presences::of_all(log), now, idle: log.last().map(|last| age(now, last.at)) }
    }

    fn latest(&self, node: &NodeName, oldest: Duration) -> Option<(&Entry, i64)> {
        let entry = self.presences.latest.get(node.as_str())?;
        (age(self.now, entry.at) <= oldest).then_some((entry, self.now))
    }
}

/// By how many milliseconds the clock of the log's leader is ahead of that of `reader`.
fn lead(log: &[Entry], reader: &NodeName) -> Option<i64> {
    let own = log.iter().rev().filter(|entry| entry.key == reader.as_str()).take(COMPARED);
    let leads = own.filter_map(|entry| {
        let sent_at = parse(reader.clone(), entry.value.as_bytes(), Duration::ZERO).ok()?.facts.sent_at?;
        Some(entry.at.saturating_sub(sent_at))
    });
    leads.min()
}

fn online_node(node: &NodeName, entry: &Entry, now: i64) -> Result<OnlineNode, String> {
    let lasting = age(now, since(&entry.value).unwrap_or(entry.at));
    let parsed = parse(node.clone(), entry.value.as_bytes(), lasting)?;
    Ok(OnlineNode { stored_at: Some(entry.at), age: age(now, entry.at), ..parsed })
}

/// When the state in `record` began, if that was before it was written.
pub fn since(record: &str) -> Option<i64> {
    #[derive(Deserialize)]
    struct SinceField {
        since: Option<i64>,
    }
    json::parse::<SinceField>(record.as_bytes(), "the presence").ok()?.since
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All times are seconds.
    fn record(node: &str, sent: i64, stored: i64) -> Entry {
        let state = r#""boot":"b","config":"c","machine":"m","v":1,"version":"0.8.0","well":true,"words":"""#;
        let value = format!(r#"{{{state},"facts":{{"sent_at":{}}}}}"#, sent * 1000);
        Entry { key: node.to_owned(), value, at: stored * 1000 }
    }

    /// The ages as node a sees them, and the silence.
    fn seen(own: &[Entry], fallback: &[Entry], second: i64) -> (String, Option<u64>) {
        let nodes = ["a", "b", "c"].map(NodeName::new);
        let last = LastPresences::of([own, fallback], &nodes, &nodes[0], second * 1000);
        let ages = Vec::from_iter(last.parsed().iter().map(|it| format!("{}{}", it.node, it.age.as_secs())));
        (ages.join(" "), last.silence.map(|it| it.as_secs()))
    }

    #[test]
    fn a_dead_node_expires_whatever_the_clock_of_the_reader_is() {
        for ahead in [-1000, 0, 1000] {
            let own = [record("c", 70, 70), record("a", 95 + ahead, 95), record("b", 99, 99)];
            let idle = [record("c", 5, 5)];
            assert_eq!(seen(&own, &idle, 100 + ahead), ("a5 b1 c30".to_owned(), None));
            assert_eq!(seen(&own, &idle, 101 + ahead), ("a6 b2".to_owned(), None));
        }
    }

    #[test]
    fn a_log_that_stands_still_proves_no_node_dead_and_none_alive() {
        let own = [record("c", 10, 10), record("a", 91, 91), record("b", 100, 100)];
        assert_eq!(seen(&own, &[], 125), ("a34 b25".to_owned(), None));
        assert_eq!(seen(&own, &[], 200), ("a109 b100".to_owned(), Some(100)));
        assert_eq!(seen(&own, &[record("b", 198, 198)], 200), ("b2".to_owned(), None));
        assert_eq!(seen(&[], &[], 200), (String::new(), None));
    }

    #[test]
    fn a_record_that_was_appended_late_does_not_age_the_others() {
        let own = [record("a", 60, 60), record("a", 70, 95), record("b", 99, 99)];
        assert_eq!(seen(&own, &[], 100).0, "a5 b1");
    }
}
