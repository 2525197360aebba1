//! The records that the clients reported, the gaps between them, and the comparison of acknowledged records with
//! records read back. Times are the clients' own, in milliseconds since 1970.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde_json::Value;

use super::PARTITIONS;

/// A record that a producer got acknowledged or that a consumer received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    pub at: u64,
    pub partition: usize,
    /// The value of the record. The producer counts from 0.
    pub value: u64,
}

/// All records that a client has reported, in order.
#[derive(Debug, Default)]
pub struct Records {
    pub list: Vec<Record>,
    /// Records that the producer gave up: time and error message.
    pub failed: Vec<(u64, String)>,
}

/// A time without a record, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Gap {
    /// The partition, or `None` for a gap over all partitions.
    pub partition: Option<usize>,
    pub from: u64,
    /// The end of the gap, or the end of the window if the gap is still open then.
    pub to: u64,
    /// The gap had not ended at the end of the window.
    pub open: bool,
}

impl Gap {
    pub fn seconds(self) -> f64 {
        Duration::from_millis(self.to.saturating_sub(self.from)).as_secs_f64()
    }
}

/// The longest gap of the partitions that `of` selects.
pub fn longest(gaps: &[Gap], of: impl Fn(Option<usize>) -> bool) -> Gap {
    let found = gaps.iter().filter(|gap| of(gap.partition)).max_by_key(|gap| gap.to.saturating_sub(gap.from));
    found.copied().unwrap_or_default()
}

impl Records {
    /// Parses a line of a client's output. Only the events of single records count; startup, shutdown and summaries are
    /// ignored.
    pub fn take(&mut self, line: &str) {
        let value: Value = serde_json::from_str(line).unwrap_or_default();
        let Some(at) = value["timestamp"].as_u64() else { return };
        match value["name"].as_str() {
            Some("producer_send_success" | "record_data") => {
                let partition = value["partition"].as_u64().and_then(|partition| usize::try_from(partition).ok());
                let value = value["value"].as_str().and_then(|value| value.parse().ok());
                self.list.extend(partition.zip(value).map(|(partition, value)| Record { at, partition, value }));
            }
            Some("producer_send_error") => {
                let why = value["message"].as_str().or(value["exception"].as_str()).unwrap_or("?");
                // At its stop the tool closes the producer while its own loop still tries to send. That record was
                // never sent.
                if why != "Cannot perform operation after producer has been closed" {
                    self.failed.push((at, why.to_owned()));
                }
            }
            _ => {}
        }
    }

    /// All gaps in a time window, of each partition and over all partitions. A gap that started before the window
    /// counts with its full length; a gap that is still open counts up to the end of the window.
    pub fn gaps(&self, from: u64, to: u64) -> Vec<Gap> {
        let mut last: Vec<u64> = vec![from; PARTITIONS + 1];
        let mut gaps = Vec::new();
        for record in self.list.iter().take_while(|record| record.at <= to) {
            for (slot, partition) in [(record.partition, Some(record.partition)), (PARTITIONS, None)] {
                let Some(slot) = last.get_mut(slot) else { continue };
                if record.at > from {
                    gaps.push(Gap { partition, from: *slot, to: record.at, open: false });
                }
                *slot = record.at;
            }
        }
        let open = last.iter().zip(0..);
        gaps.extend(open.map(|(&from, n)| Gap { partition: (n < PARTITIONS).then_some(n), from, to, open: true }));
        gaps
    }
}

/// The comparison of acknowledged records with the records in the topic. No acknowledged record may be missing, and
/// none should appear twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordCheck {
    pub acknowledged: usize,
    pub failed: usize,
    pub read: usize,
    /// Acknowledged, but not read back.
    pub lost: Vec<Record>,
    /// The number of surplus copies.
    pub duplicates: usize,
}

impl RecordCheck {
    pub fn compare(written: &Records, read: &[u64]) -> Self {
        let there: BTreeSet<u64> = read.iter().copied().collect();
        Self {
            acknowledged: written.list.len(),
            failed: written.failed.len(),
            read: read.len(),
            lost: written.list.iter().filter(|ack| !there.contains(&ack.value)).copied().collect(),
            duplicates: read.len() - there.len(),
        }
    }
}

impl fmt::Display for RecordCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, failed, read, lost, duplicates } = self;
        write!(
            f,
            "{acknowledged} records acknowledged, {failed} given up by the producer; {read} read back, {} lost, {duplicates} \
             duplicates",
            lost.len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(list: &[(u64, usize)]) -> Records {
        let list = list.iter().zip(0..).map(|(&(at, partition), value)| Record { at, partition, value }).collect();
        Records { list, ..Records::default() }
    }

    #[test]
    fn events_are_told_apart() {
        let mut told = Records::default();
        for line in [
            r#"{"timestamp":1,"name":"startup_complete"}"#,
            r#"{"timestamp":5,"name":"producer_send_success","key":"3","value":"17","partition":2,"offset":9,"topic":"t"}"#,
            r#"{"timestamp":7,"name":"producer_send_error","key":"3","value":"18","topic":"t","message":"late","exception":"E"}"#,
            r#"{"timestamp":7,"name":"producer_send_error","message":"Cannot perform operation after producer has been closed"}"#,
            r#"{"timestamp":7,"name":"partitions_assigned","partitions":[]}"#,
            "log4j: something",
            r#"{"timestamp":8,"name":"producer_send_success","value":"x","partition":2}"#,
        ] {
            told.take(line);
        }
        assert_eq!(told.list, [Record { at: 5, partition: 2, value: 17 }]);
        assert_eq!(told.failed, [(7, "late".to_owned())]);
    }

    #[test]
    fn gaps_are_of_each_partition_and_of_all() {
        let found = records(&[(100, 0), (150, 1), (400, 0), (450, 1)]).gaps(120, 500);
        let has = |partition, from, to, open| found.contains(&Gap { partition, from, to, open });
        assert!(has(Some(0), 100, 400, false), "it began before the window: {found:?}");
        assert!(has(Some(1), 150, 450, false) && has(None, 150, 400, false), "{found:?}");
        assert!(has(Some(1), 450, 500, true) && has(Some(2), 120, 500, true), "open at the end: {found:?}");
        assert_eq!(longest(&found, |of| of.is_none()).seconds(), 0.25);
        assert_eq!(longest(&found, |of| of == Some(0)).seconds(), 0.3);
    }

    #[test]
    fn what_ended_before_the_window_is_not_its_gap() {
        let records = records(&[(0, 0), (1000, 0), (1010, 0), (1020, 0)]);
        let first = |from| longest(&records.gaps(from, 1020), |of| of == Some(0)).seconds();
        assert_eq!((first(1000), first(999)), (0.01, 1.0));
    }

    #[test]
    fn what_is_missing_and_what_is_there_twice_is_counted() {
        let written = records(&[(0, 0), (0, 0), (0, 0), (0, 0)]);
        // Value 4 was written but never acknowledged, which is allowed.
        let check = RecordCheck::compare(&written, &[2, 4, 0, 2, 2, 1]);
        assert_eq!(check.lost, [Record { at: 0, partition: 0, value: 3 }]);
        assert!(check.to_string().ends_with("6 read back, 1 lost, 2 duplicates"), "{check}");
    }
}
