//! The version of Kafka, ZooKeeper, Java, the kernel or kafka-node, for comparisons.

use std::fmt;

/// The numbers of a version. `3.10.0` is later than `3.9.1`, and a text without a number is earlier than every version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(Vec<u32>);

impl Version {
    /// Reads all numbers of `3.9.1`, `7.6.0-ccs`, `1.8.0_412` or `3.10.0-1160.el7`.
    pub fn of(text: &str) -> Version {
        Version(text.split(|c: char| !c.is_ascii_digit()).filter_map(|part| part.parse().ok()).collect())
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
        assert_eq!(Version::of("7.6.0-ccs").line(), Some((7, 6)));
        assert_eq!((Version::of("25-ea").major(), Version::of("25-ea").line()), (Some(25), None));
    }
}
