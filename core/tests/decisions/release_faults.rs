//! Which faults of a release `check` and the plan of `upgrade` name.

use kafka_node_core::model::KafkaFault::{self, DeletesTieredRecords, EmptiesSegments, RefusesOldScramClients};
use kafka_node_core::plan::release_faults::{ReleaseFault, of_release, of_upgrade};

use crate::retention::config;

const TIERED: &str = "remote.log.storage.system.enable=true";
const LISTENERS: &str = "listeners=PLAINTEXT://:9092,SASL_PLAINTEXT://:9094";

fn faults(found: Vec<ReleaseFault>) -> Vec<KafkaFault> {
    found.into_iter().map(|it| it.fault).collect()
}

#[test]
fn a_fault_is_named_only_where_the_cluster_can_meet_it() {
    let scram = format!("{LISTENERS}|sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512");
    let only_plain = format!("{scram}|listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN");
    for (properties, release, wanted) in [
        ("", "3.9.1", &[][..]),
        ("", "4.0.0", &[EmptiesSegments]),
        ("", "4.4.0", &[EmptiesSegments]),
        ("", "4.4.1", &[]),
        (TIERED, "3.9.1", &[DeletesTieredRecords]),
        (TIERED, "4.3.1", &[EmptiesSegments, DeletesTieredRecords]),
        (TIERED, "4.3.2", &[EmptiesSegments]),
        (&scram, "3.9.1", &[]),
        (&scram, "4.4.1", &[RefusesOldScramClients]),
        (&only_plain, "4.4.1", &[]),
        ("sasl.enabled.mechanisms=SCRAM-SHA-512", "4.4.1", &[]),
    ] {
        assert_eq!(faults(of_release(&config(properties), release)), wanted, "{properties} on {release}");
    }
}

#[test]
fn an_upgrade_names_the_clients_that_it_locks_out_and_what_its_restarts_can_lose() {
    let scram = config(&format!("{LISTENERS}|sasl.enabled.mechanisms=SCRAM-SHA-256"));
    let found = of_upgrade(&scram, &["3.9.1", "4.4.1"], "4.4.1");
    assert!(found.len() == 1 && found[0].text.contains("librdkafka before 2.6.1"), "{found:?}");
    assert_eq!(faults(of_upgrade(&scram, &["4.1.0"], "4.4.0")), [EmptiesSegments]);
    assert_eq!(faults(of_upgrade(&scram, &["4.4.0"], "3.9.1")), []);
    assert_eq!(faults(of_upgrade(&scram, &["4.4.0"], "4.4.0")), []);
    assert_eq!(faults(of_upgrade(&config(TIERED), &["3.9.1"], "4.4.1")), [DeletesTieredRecords]);
}
