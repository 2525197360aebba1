//! The faults of Kafka on which a decision or a warning depends, and the releases that have them. Most are woken by a write
//! of kafka-node, or a command that it prints: `docs/development/writes.md` lists those, and the guard against each.

use super::Version;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KafkaFault {
    /// KAFKA-17584. After any change of a stored default for logs, a broker uses Kafka's default in place of a time that
    /// its file has only in hours or minutes. It goes on reporting the file's value. With KRaft each start is such a change.
    ForgetsTimes,
    /// A starting broker loads its stored settings from its last snapshot. If the last setting of the broker or of the
    /// cluster was deleted after that, nothing removes the old values (`DynamicBrokerConfig.readDynamicBrokerConfigsFromSnapshot`).
    RevivesSettings,
    /// KAFKA-19458, and before 3.8 also KAFKA-16709. After a copy between disks that was cancelled, retention and
    /// compaction skip the partition until the broker restarts.
    PausesCleaning,
    /// KAFKA-16082, 16234 and 16297, only with KRaft. After a copy between disks the controller has the wrong directory,
    /// or a crash during one takes a directory offline.
    MisplacesCopies,
    /// KAFKA-17492. A newer broker that registers with such a controller leaves out each feature that can be off. No
    /// controller raises those features until the broker has registered again.
    MissesFeatures,
    /// KAFKA-21629. A log recovery takes any I/O error for corruption, and empties the segment. A producer snapshot that
    /// does not fit on the disk is enough.
    EmptiesSegments,
    /// KAFKA-20732. A new leader of a tiered partition may count its local segments twice against `retention.bytes`, and
    /// then deletes records on all replicas.
    DeletesTieredRecords,
    /// `ScramSaslServer` demands exactly the nonce that it has sent. librdkafka before 2.6.1 repeats its own part.
    RefusesOldScramClients,
}

/// The first release with a fault, and the first one without it.
type Releases = (&'static [u32], &'static [u32]);

const ALWAYS: &[u32] = &[];
const NOT_FIXED: &[u32] = &[u32::MAX];

impl KafkaFault {
    fn releases(self) -> &'static [Releases] {
        match self {
            KafkaFault::ForgetsTimes => &[(ALWAYS, &[3, 7, 2]), (&[3, 8], &[3, 8, 1])],
            KafkaFault::RevivesSettings => &[(&[4, 1], NOT_FIXED)],
            KafkaFault::PausesCleaning => &[(ALWAYS, &[4, 2])],
            KafkaFault::MisplacesCopies => &[(&[3, 7], &[3, 7, 1])],
            KafkaFault::MissesFeatures => &[(ALWAYS, &[3, 9])],
            KafkaFault::EmptiesSegments => &[(&[4, 0], &[4, 2, 3]), (&[4, 3], &[4, 3, 3]), (&[4, 4], &[4, 4, 1])],
            KafkaFault::DeletesTieredRecords => {
                &[(&[3, 6], &[4, 0, 3]), (&[4, 1], &[4, 1, 3]), (&[4, 2], &[4, 2, 3]), (&[4, 3], &[4, 3, 2])]
            }
            KafkaFault::RefusesOldScramClients => &[(&[4, 0], NOT_FIXED)],
        }
    }

    /// Whether this release of Kafka has the fault. A patch of Confluent is not known to have a fix of Kafka's patches,
    /// and a text without a version counts as the oldest release.
    pub fn is_in(self, release: &str) -> bool {
        let version = Version::of(release);
        self.releases().iter().any(|(first, fixed)| Version::new(first) <= version && version < Version::new(fixed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_begins_and_ends_with_its_releases() {
        let releases =
            ["", "2.6.0", "3.7.0", "3.7.1", "3.7.2", "3.8.0", "7.8.2-ccs", "3.8.1", "4.0.1", "4.1.0", "4.2.0"];
        let having = |fault: KafkaFault| Vec::from_iter(releases.into_iter().filter(|it| fault.is_in(it)));
        assert_eq!(having(KafkaFault::ForgetsTimes), ["", "2.6.0", "3.7.0", "3.7.1", "3.8.0", "7.8.2-ccs"]);
        assert_eq!(having(KafkaFault::RevivesSettings), ["4.1.0", "4.2.0"]);
        assert_eq!(having(KafkaFault::PausesCleaning), releases[..10]);
        assert_eq!(having(KafkaFault::MisplacesCopies), ["3.7.0"]);
    }
}
