//! The SHA-512 that Apache has published beside the archive of each of these tested releases. With it, a mirror cannot
//! choose the code that the JVMs run.
//!
//! A new line takes its value from `https://archive.apache.org/dist/kafka/VERSION/NAME.sha512`.

const SUMS: [(&str, &str); 5] = [
    (
        "kafka_2.13-2.6.0.tgz",
        "d884e4df7d85b4fff54ca9cd987811c58506ad7871b9ed7114bbafa6fee2e79f43d04c550eea471f508b08ea34b4316ea1e529996066fd9b93fcf912f41f6165",
    ),
    (
        "kafka_2.13-3.6.2.tgz",
        "e5d5935df6e687898e71e583e8ea376275c6fbac2e7872e78f7c55ab2528485582362e3778678600c5368384437c1da6b3d612a748917f4b294c06ea160173ee",
    ),
    (
        "kafka_2.13-3.7.2.tgz",
        "65c09fbe8c78098b1efb26632a35d90ee709327a7aab13b37b2023692e1649105714ea513253a19f2cb685dc2c0c3837f32e39e9fb1d8d2367fe4650e5ad3cdc",
    ),
    (
        "kafka_2.13-3.9.1.tgz",
        "1ea204ba73411737a275429ca976d440f007ff0957b90b19be41dc5a4bae52617267769be9f0b5791714d0b3c4c760605bd426faea39edd90763585523fa2cfe",
    ),
    (
        "kafka_2.13-4.4.0.tgz",
        "f5ceba8a265ab6bb2d68362b1f6859a95e15d60ef92ba83b43fdf065b557dc18e98d6383c15b9977320e25b3a2c8b6f11decb17b0fa6c0f163423793a0eb95cb",
    ),
];

/// The sum of the archive with this file name.
pub(super) fn of(name: &str) -> Option<&'static str> {
    SUMS.iter().find(|(known, _)| *known == name).map(|(_, sum)| *sum)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{KRAFT_RELEASE, ZOOKEEPER_RELEASE};
    use crate::setup::checksum;

    #[test]
    fn each_release_that_kafka_node_advises_has_a_sum_in_the_form_of_sha512sum() {
        for release in [KRAFT_RELEASE, ZOOKEEPER_RELEASE] {
            assert!(of(&format!("kafka_2.13-{release}.tgz")).is_some(), "{release}");
        }
        for (name, sum) in SUMS {
            assert_eq!(checksum(sum).as_deref(), Ok(sum), "{name}");
        }
    }
}
