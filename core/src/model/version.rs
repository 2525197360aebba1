//! The version of Kafka, ZooKeeper, Java, the kernel or kafka-node, for comparisons.

use std::fmt;

/// The numbers of a version. `3.10.0` is later than `3.9.1`, and a text without a number is earlier than every version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(Vec<u32>);

impl Version {
    /// Reads all numbers of `3.9.1`, `1.8.0_412` or `3.10.0-1160.el7`. A release of Confluent Platform counts as the
    /// Kafka that it contains: `7.6.0-ccs` is 3.6.0. Confluent numbers its patches itself, so they come before Kafka's
    /// first one: `7.6.5-ccs` is 3.6.0.5.
    pub fn of(text: &str) -> Version {
        let Version(mut numbers) = Version::by_fixes(text);
        if Version::is_confluent(text) {
            numbers.truncate(3);
            if numbers.get(2).is_some_and(|patch| *patch > 0) {
                numbers.insert(2, 0);
            }
        }
        Version(numbers)
    }

    /// As [`Version::of`], to ask whether a release has a fix. Confluent's patches take up those of Kafka, so
    /// `7.6.1-ccs` is assumed to have the fixes of 3.6.1.
    pub fn by_fixes(text: &str) -> Version {
        let mut numbers: Vec<u32> =
            text.split(|c: char| !c.is_ascii_digit()).filter_map(|part| part.parse().ok()).collect();
        if let (true, [major, minor, ..]) = (Version::is_confluent(text), numbers.as_mut_slice()) {
            (*major, *minor) = match *major {
                ..=4 => (*major, *minor),
                5 => (2, *minor),
                6 => (2, minor.saturating_add(6)),
                7.. => (*major - 4, *minor),
            };
        }
        Version(numbers)
    }

    /// Whether this version in the name of a jar is one of Confluent Platform: of its community packages (`-ccs`), or of
    /// Confluent Server (`-ce`).
    pub fn is_confluent(text: &str) -> bool {
        text.split('-').skip(1).any(|part| ["ccs", "ce"].contains(&part))
    }

    pub fn new(numbers: &[u32]) -> Version {
        Version(numbers.to_vec())
    }

    pub fn numbers(&self) -> &[u32] {
        &self.0
    }

    /// 2 for `2.6.0`.
    pub fn major(&self) -> Option<u32> {
        self.0.first().copied()
    }

    /// Whether this release of Kafka cannot run with ZooKeeper.
    pub fn is_kafka_4_or_later(&self) -> bool {
        self.major() >= Some(4)
    }

    /// 2 and 6 for `2.6.0`.
    pub fn line(&self) -> Option<(u32, u32)> {
        Some((self.major()?, *self.0.get(1)?))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(u32::to_string).collect::<Vec<_>>().join("."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        let rising =
            ["", "1.8.0_92", "1.8.0_412", "3.9", "3.9.1", "3.10.0-957.el7", "3.10.0-1160.el7", "11.0.9", "11.0.24"];
        assert!(rising.map(Version::of).is_sorted_by(|one, next| one < next));
        assert_eq!((Version::of("25-ea").major(), Version::of("25-ea").line()), (Some(25), None));
    }

    #[test]
    fn a_release_of_confluent_counts_as_its_kafka() {
        let releases = ["2.1.1-cp1", "5.5.1-ccs", "6.0.0-ccs", "6.2.15-ce", "7.0.1-ccs", "7.9.2-ccs", "8.1.0-12-ccs"];
        let lines = [(2, 1), (2, 5), (2, 6), (2, 8), (3, 0), (3, 9), (4, 1)];
        assert_eq!(releases.map(|release| Version::of(release).line()), lines.map(Some));
        let rising = ["3.8.1", "7.9.0-12-ccs", "7.9.1-ccs", "7.9.5-ccs", "3.9.1", "8.0.0-ccs"];
        assert!(rising.map(Version::of).is_sorted_by(|one, next| one < next));
        assert_eq!(Version::of("7.9.0-ccs"), Version::of("3.9.0"));
        assert_eq!(Version::of("6.1.0-centos").line(), Some((6, 1)));
    }
}
