//! A node that the plan of an upgrade lacks, and an upgrade without its plan.

use std::collections::BTreeMap;

use kafka_node_core::model::{NodeName, Release};
use kafka_node_core::upgrade::stages::document::Upgrade;
use kafka_node_core::upgrade::stages::outside::{Running, unfinished};

use super::choices::waiting_for_resume;
use super::release;

fn running(nodes: &[(&str, &str)]) -> Vec<Running> {
    nodes.iter().map(|(node, kafka)| Running { node: NodeName::new(*node), kafka: (*kafka).to_owned() }).collect()
}

#[test]
fn a_new_node_with_another_release_is_named_while_the_upgrade_waits() {
    let waiting = waiting_for_resume();
    let nodes = running(&[("behind", "2.6.0"), ("new", &waiting.to.kafka)]);
    assert_eq!(waiting.nodes_behind(&nodes, None), [&nodes[0]]);
    assert!(waiting.abort("ada").nodes_behind(&nodes, None).is_empty());
}

#[test]
fn a_new_node_gets_a_release_only_if_all_others_have_it() {
    let (broker, old) = (release("3.9.1", "2.6"), release("2.6.0", "2.6"));
    let server = Release { protocol: None, ..broker.clone() };
    let with = |second: &Release| {
        let nodes = vec![("n1".to_owned(), broker.clone()), ("n2".to_owned(), second.clone())];
        Upgrade::plan(release("3.9.1", "3.9"), nodes, false, 0).release_for_new_node().cloned()
    };
    assert_eq!([with(&server), with(&old)], [Some(broker.clone()), None]);
}

#[test]
fn an_unfinished_upgrade_shows_without_its_document() {
    let kraft = Release { kafka: "4.4.0".to_owned(), ..Release::default() };
    let (old_protocol, raised) = (release("3.9.1", "2.6"), release("3.9.1", "3.9"));
    for (releases, chosen, metadata, expected) in [
        (["4.4.0", "4.4.0"], Some(&kraft), Some(21), Some("4.4.0")),
        (["4.4.0", "4.4.0"], Some(&kraft), Some(33), None),
        (["4.4.0", "4.4.0"], Some(&kraft), None, None),
        (["4.4.0", "4.4.0"], None, Some(21), None),
        (["4.4.0", "3.9.1"], None, None, Some("4.4.0")),
        (["3.9.1", "3.9.1"], Some(&old_protocol), None, Some("3.9.1")),
        (["3.9.1", "3.9.1"], Some(&raised), None, None),
    ] {
        let nodes = running(&[("n1", releases[0]), ("n2", releases[1])]);
        let features = BTreeMap::from_iter(metadata.map(|level| ("metadata.version".to_owned(), level)));
        assert_eq!(unfinished(&nodes, chosen, &features), expected, "{releases:?}, {chosen:?}, {metadata:?}");
    }
}
