//! kafka-node's tables of releases against what the jars of each release say: `releases.tsv`, which `releases.sh`
//! writes.

use std::collections::BTreeMap;

use kafka_node_core::model::{Release, Version};
use kafka_node_core::plan::features::{lower_than, newer_than, of_release};
use kafka_node_core::plan::inter_broker::{BrokerProtocol, ClusterProtocol, InterBroker};

/// The version of each release, and its figures by name.
fn releases() -> Vec<(&'static str, BTreeMap<&'static str, i16>)> {
    let release = |line: &'static str| {
        let mut fields = line.split('\t');
        let figure =
            |field: &'static str| field.split_once('=').map(|(name, value)| (name, value.parse().expect("a number")));
        (fields.next().expect("a version"), fields.filter_map(figure).collect())
    };
    include_str!("releases.tsv").lines().filter(|line| !line.starts_with('#')).map(release).collect()
}

#[test]
fn every_release_from_2_6_to_4_4_is_listed() {
    let lines: Vec<_> = releases().iter().filter_map(|(version, _)| Version::of(version).line()).collect();
    let all =
        [(2, 6..=8), (3, 0..=9), (4, 0..=4)].into_iter().flat_map(|(major, minors)| minors.map(move |it| (major, it)));
    assert!(all.eq(lines));
}

#[test]
fn a_broker_of_every_release_is_recognised_and_gets_no_protocol_that_it_lacks() {
    let with_zookeeper: Vec<_> =
        releases().into_iter().filter(|(version, _)| Version::of(version).major() < Some(4)).collect();
    let requests = |figures: &BTreeMap<&str, i16>| (figures["Fetch"], figures["LeaderAndIsr"]);
    for (version, figures) in &with_zookeeper {
        let ((fetch, leader_and_isr), own) = (requests(figures), InterBroker::read(version).expect("a protocol"));
        for used in [None, InterBroker::read("2.5"), Some(own.clone())] {
            let seen = BrokerProtocol::new(fetch, leader_and_isr, used.clone());
            for (other, theirs) in &with_zookeeper {
                let release = Release {
                    kafka: (*other).to_owned(),
                    protocol: used.as_ref().map(ToString::to_string),
                    migration: None,
                };
                let is_alike = requests(theirs) == requests(figures);
                // No release runs with a later protocol than its own.
                if used <= InterBroker::read(other) {
                    assert_eq!(seen.fits(&release), is_alike, "{version} with {used:?} as {other}");
                }
            }
        }
        let cluster = ClusterProtocol {
            others: vec![BrokerProtocol::new(fetch, leader_and_isr, None)],
            ..ClusterProtocol::default()
        };
        assert!(cluster.for_release("3.9.1").is_some_and(|joined| joined <= own), "{version}");
    }
}

#[test]
fn every_release_gets_its_own_feature_levels() {
    for (version, figures) in releases().into_iter().filter(|(version, _)| Version::of(version).line() >= Some((3, 3)))
    {
        let features = figures
            .into_iter()
            .filter(|(name, level)| name.ends_with(".version") && *name != "kraft.version" && *level > 0);
        let features: BTreeMap<String, i16> = features.map(|(name, level)| (name.to_owned(), level)).collect();
        assert_eq!(newer_than(&features, version), [""; 0], "{version}");
        let raised = lower_than(&BTreeMap::new(), version).into_iter().map(|(name, level)| (name.to_owned(), level));
        assert_eq!(raised.collect::<BTreeMap<_, _>>(), features, "{version} raises these, and never kraft.version");
        if Version::of(version).major() >= Some(4) {
            assert_eq!(
                of_release(version).map(|(name, level)| (name.to_owned(), level)).collect::<BTreeMap<_, _>>(),
                features,
                "{version}"
            );
        }
    }
}
