//! What `why`, `status` and the metrics show about lost records. `runtime::reporter` adds each loss. Pure.
//!
//! The history is the only store: the next supervisor adds its entries again.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::machine::clock::from_rfc3339;
use crate::model::{Code, LossKind, PartitionId, Role};

use super::history::{Entry, LOSS};

/// A loss is shown for this long after the last one of its kind. Nothing repairs it, so only time can end it.
const SHOWN_FOR: Duration = Duration::from_secs(24 * 3600);
const SHOWN_TEXT: &str = "kafka-node why shows this for 24 hours, and kafka-node history keeps it";
/// A broker whose start fails lacks the same records at its next start. Within this time that is the same loss.
const SAME_START: Duration = Duration::from_secs(600);
/// Partitions that an entry of the history, `why` and the metrics name. The others are counted.
const NAMED: usize = 20;
/// Partitions that an entry of the journal names.
const NAMED_IN_JOURNAL: usize = 1000;

/// The recent losses with one code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossReport {
    pub code: Code,
    /// One sentence, with the partitions.
    pub text: String,
    pub remedy: String,
    /// When the first and the last loss were reported.
    pub since: String,
    pub last: String,
    /// At most 20, as `TOPIC-INDEX`; those of the last loss first.
    pub partitions: Vec<String>,
    /// All partitions. One that lost records twice counts twice, unless it was named both times.
    pub partition_count: usize,
    /// Only for a power cut: records that were acknowledged between this time and the last cut may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_since: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct RecentLosses(Vec<LossReport>);

impl RecentLosses {
    /// `entries` are those of the history, oldest first.
    pub(crate) fn of_history(entries: &[Entry]) -> RecentLosses {
        let mut recent = RecentLosses::default();
        for entry in entries {
            let is_of = |kind: &LossKind| {
                entry.cause.as_deref() == Some(kind.code()) && entry.in_log_recovery == (*kind == LossKind::Emptied)
            };
            if let Some(kind) = LossKind::ALL.into_iter().find(is_of)
                && entry.partition_count.is_some()
            {
                recent.join(kind, entry);
            }
        }
        recent
    }

    /// Adds a loss, and returns its entry for the history and its text for the journal; `None` if it is known already.
    pub(crate) fn add(
        &mut self,
        at: &str,
        kind: LossKind,
        lost: &BTreeSet<PartitionId>,
        missing_since: Option<String>,
    ) -> Option<(Entry, String)> {
        let names = |most| Vec::from_iter(lost.iter().take(most).map(|(topic, index)| format!("{topic}-{index}")));
        let (named, count) = (names(NAMED), lost.len());
        let is_same = |known: &LossReport| {
            known.code.as_str() == kind.code()
                && is_within(SAME_START, &known.last, at)
                && known.partitions.starts_with(&named)
                && known.partition_count == count
        };
        if matches!(kind, LossKind::OnlyReplica | LossKind::Overridden) && self.0.iter().any(is_same) {
            return None;
        }
        let entry = Entry {
            service: Some(Role::Kafka.to_string()),
            cause: Some(kind.code().to_owned()),
            partitions: named.clone(),
            partition_count: Some(count),
            missing_since: missing_since.clone(),
            in_log_recovery: kind == LossKind::Emptied,
            ..Entry::new(at, LOSS, &sentence(kind, &missing_since, &named, count))
        };
        self.join(kind, &entry);
        let text = sentence(kind, &missing_since, &names(NAMED_IN_JOURNAL), count);
        Some((entry, format!("{}: {text}; help: {}", kind.code(), kind.remedy())))
    }

    /// The losses to show at the time `now`.
    pub(crate) fn shown(&self, now: &str) -> Vec<LossReport> {
        self.0.iter().filter(|loss| is_within(SHOWN_FOR, &loss.last, now)).cloned().collect()
    }

    /// The new partitions come first, so that each new loss raises an alert.
    fn join(&mut self, kind: LossKind, entry: &Entry) {
        let at = entry.at.as_str();
        let mut missing_since = entry.missing_since.clone();
        let mut partitions = entry.partitions.clone();
        let mut partition_count = entry.partition_count.unwrap_or_default();
        let mut since = at.to_owned();
        let earlier = self.0.extract_if(.., |earlier| earlier.code.as_str() == kind.code()).next();
        if let Some(mut earlier) = earlier.filter(|earlier| is_within(SHOWN_FOR, &earlier.last, at)) {
            let unnamed = earlier.partition_count.saturating_sub(earlier.partitions.len());
            earlier.partitions.retain(|name| !partitions.contains(name));
            partition_count = partition_count.saturating_add(unnamed).saturating_add(earlier.partitions.len());
            partitions.extend(earlier.partitions);
            since = earlier.since;
            missing_since = missing_since.min(earlier.missing_since);
        }
        partitions.truncate(NAMED);
        let code = kind.code().into();
        let text = sentence(kind, &missing_since, &partitions, partition_count);
        let (remedy, last) = (format!("{}; {SHOWN_TEXT}", kind.remedy()), at.to_owned());
        self.0.push(LossReport { code, text, remedy, since, last, partitions, partition_count, missing_since });
    }
}

fn sentence(kind: LossKind, missing_since: &Option<String>, named: &[String], count: usize) -> String {
    let more = match count.saturating_sub(named.len()) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let noun = if count == 1 { "partition" } else { "partitions" };
    let time = missing_since.as_ref().map(|time| format!(", so records acknowledged after {time} may be missing"));
    format!("{}{}; {noun} {}{more}", kind.cause(), time.unwrap_or_default(), named.join(", "))
}

/// In either order, because the clock may have been set back.
fn is_within(limit: Duration, one: &str, other: &str) -> bool {
    let times = from_rfc3339(one).zip(from_rfc3339(other));
    times.is_some_and(|(one, other)| other.duration_since(one).unwrap_or_else(|error| error.duration()) < limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: &str = "2026-01-01T12:00:00.000Z";
    const LATER: &str = "2026-01-01T13:00:00.000Z";

    fn partitions(topic: &str, count: i32) -> BTreeSet<PartitionId> {
        (0..count).map(|index| (topic.to_owned(), index)).collect()
    }

    #[test]
    fn of_ten_thousand_partitions_the_first_are_named_and_the_others_counted() {
        let mut recent = RecentLosses::default();
        let (entry, journal) = recent.add(NOON, LossKind::Truncated, &partitions("t", 10_000), None).expect("a loss");
        assert!(entry.text.ends_with("t-18, t-19 and 9980 more") && entry.line().len() < 1000, "{entry:?}");
        assert!(journal.starts_with("records-truncated: ") && journal.contains("t-999 and 9000 more; help: "));
        recent.add(
            LATER,
            LossKind::Truncated,
            &[partitions("t", 1), partitions("a", 1)].into_iter().flatten().collect(),
            None,
        );
        let shown = recent.shown(LATER).remove(0);
        assert_eq!((shown.partition_count, shown.partitions.len()), (10_001, NAMED));
        assert_eq!(shown.partitions[..3], ["a-0", "t-0", "t-1"]);
        assert_eq!([shown.since, shown.last], [NOON, LATER]);
    }

    #[test]
    fn the_next_supervisor_shows_the_same_until_a_day_has_passed() {
        let mut recent = RecentLosses::default();
        let since = |kind| (kind == LossKind::Unwritten).then(|| NOON.to_owned());
        let lines = LossKind::ALL
            .map(|kind| recent.add(NOON, kind, &partitions("t", 30), since(kind)).expect("a loss").0.line());
        let mut next =
            RecentLosses::of_history(&lines.map(|line| Entry::from_line(line.as_bytes()).expect("an entry")));
        assert_eq!(next.shown(LATER), recent.shown(LATER));
        let times = ["2026-01-02T11:59:59Z", "2026-01-02T12:00:00Z", "2026-01-01T11:00:00Z", "2025-01-01T12:00:00Z"];
        assert_eq!(times.map(|now| next.shown(now).len()), [4, 0, 4, 0]);
        next.add(times[1], LossKind::Truncated, &partitions("u", 1), None);
        assert!(next.shown(times[1])[0].text.ends_with("did not have them; partition u-0"));
    }

    #[test]
    fn an_emptied_segment_keeps_its_sentence_in_the_history() {
        let (entry, _) =
            RecentLosses::default().add(NOON, LossKind::Emptied, &partitions("t", 1), None).expect("a loss");
        let shown =
            RecentLosses::of_history(&[Entry::from_line(entry.line().as_bytes()).expect("an entry")]).shown(NOON);
        assert!(shown[0].code.as_str() == "records-lost" && shown[0].text.contains("emptied a segment"), "{shown:?}");
    }

    #[test]
    fn a_second_power_cut_does_not_hide_the_first() {
        let mut recent = RecentLosses::default();
        for at in [NOON, LATER] {
            let (entry, _) = recent.add(at, LossKind::Unwritten, &partitions("t", 1), Some(at.into())).expect("a loss");
            assert!(entry.text.contains(at) && recent.shown(at)[0].text.contains(NOON));
        }
    }

    #[test]
    fn a_start_that_is_repeated_is_one_loss_but_each_truncation_is_another() {
        let mut recent = RecentLosses::default();
        let mut is_new = |at, kind, count| recent.add(at, kind, &partitions("t", count), None).is_some();
        assert!(is_new(NOON, LossKind::OnlyReplica, 2) && !is_new(NOON, LossKind::OnlyReplica, 2));
        assert!(is_new(NOON, LossKind::OnlyReplica, 3) && is_new(LATER, LossKind::OnlyReplica, 3));
        assert!(is_new(NOON, LossKind::Truncated, 2) && is_new(NOON, LossKind::Truncated, 2));
    }
}
