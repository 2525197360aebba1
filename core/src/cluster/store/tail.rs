//! What a reader remembers of a partition, so that it reads only what is new.
//!
//! Each read begins with the last record of the read before. If that record is still there, with the same key and
//! time, the log is the same up to it. Otherwise the topic was created again, truncated or compacted, or the broker
//! lags behind, and the reader starts again from nothing.

/// One record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    /// Empty if the key was deleted.
    pub value: String,
    /// When the record was appended, in milliseconds since 1970, by the clock of the partition leader.
    pub at: i64,
}

/// The result of the records of a log, which it gets in their order.
pub trait Fold: Default {
    fn add(&mut self, entry: Entry);

    fn of_all(log: &[Entry]) -> Self {
        let mut folded = Self::default();
        log.iter().for_each(|entry| folded.add(entry.clone()));
        folded
    }
}

#[derive(Debug, Default)]
pub struct Tail<F> {
    pub folded: F,
    /// The offset, key and time of the last record.
    last: Option<(i64, String, i64)>,
}

impl<F: Fold> Tail<F> {
    /// The offset of the last record, at which the next read begins.
    pub fn offset(&self) -> Option<i64> {
        self.last.as_ref().map(|(offset, ..)| *offset)
    }

    /// The time of the last record.
    pub fn time(&self) -> i64 {
        self.last.as_ref().map_or(0, |(.., at)| *at)
    }

    /// Adds the first `records` of a read that began at [`Tail::offset`]. If they are of another log, it forgets
    /// everything.
    pub fn resume(&mut self, records: Vec<(i64, Entry)>) {
        let is_last = |(offset, entry): &(i64, Entry)| {
            self.last.as_ref().is_some_and(|last| (last.0, &last.1, last.2) == (*offset, &entry.key, entry.at))
        };
        if records.iter().any(is_last) {
            self.extend(records);
        } else {
            *self = Tail::default();
        }
    }

    /// Adds further records. A broker returns whole batches, so the first ones may be known.
    pub fn extend(&mut self, records: Vec<(i64, Entry)>) {
        for (offset, entry) in records {
            if self.offset().is_none_or(|last| offset > last) {
                self.last = Some((offset, entry.key.clone(), entry.at));
                self.folded.add(entry);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Fold for String {
        fn add(&mut self, entry: Entry) {
            self.push_str(&entry.key);
        }
    }

    fn log(records: &[(i64, &str, i64)]) -> Vec<(i64, Entry)> {
        let entry = |key: &str, at| Entry { key: key.to_owned(), value: String::new(), at };
        records.iter().map(|(offset, key, at)| (*offset, entry(key, *at))).collect()
    }

    #[test]
    fn a_reader_continues_only_in_the_log_that_has_its_last_record() {
        let resumed = |records: &[(i64, &str, i64)]| {
            let mut tail = Tail::<String>::default();
            tail.extend(log(&[(0, "a", 10), (1, "b", 11)]));
            tail.resume(log(records));
            (tail.offset(), tail.folded)
        };
        assert_eq!(resumed(&[(1, "b", 11)]), (Some(1), "ab".to_owned()));
        assert_eq!(resumed(&[(0, "a", 10), (1, "b", 11), (5, "c", 12)]), (Some(5), "abc".to_owned()));
        let others: [&[_]; 4] = [&[], &[(1, "b", 12)], &[(1, "c", 11)], &[(2, "b", 11)]];
        for records in others {
            assert_eq!(resumed(records), (None, String::new()), "{records:?}");
        }
    }
}
