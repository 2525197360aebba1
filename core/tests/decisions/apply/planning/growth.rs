//! What a cluster gets with its third broker, and what the examples for three brokers have from the beginning.

use kafka_node_core::config::NewCluster;
use kafka_node_core::membership::placement::{Job, MinInsync};

use super::*;

const OFFSETS: &str = "__consumer_offsets";
const OF_KAFKA: [&str; 3] = [OFFSETS, "__share_group_state", "__transaction_state"];

/// A cluster of three brokers, of which only the `old` ones have replicas: of `orders`, and of these `topics`.
fn grown(tables: &str, old: &[i32], topics: &[&str]) -> Case {
    Case::new(tables, &[BOTH, BROKER, BROKER], 1).replicas_on(old).with(|known| {
        let partitions = &mut known.layout.as_mut().unwrap().partitions;
        for partition in partitions.iter_mut() {
            partition.replicas.dedup();
            partition.in_sync.dedup();
        }
        partitions.iter_mut().zip(topics).for_each(|(partition, topic)| partition.topic = (*topic).to_owned());
    })
}

impl Case {
    /// The topics that get three replicas.
    fn raised(&self) -> Vec<String> {
        let topics = |(stage, _)| match stage {
            Stage::Move { goal } => match goal.job {
                Some(Job::Raise { factor: 3, topics }) => topics,
                _ => Vec::new(),
            },
            _ => Vec::new(),
        };
        self.planned().stages.into_iter().flat_map(topics).collect()
    }

    fn notes(&self) -> String {
        self.planned().notes.join("\n")
    }
}

#[test]
fn the_internal_topics_get_three_replicas_with_the_third_broker() {
    for old in [&[1][..], &[1, 2]] {
        for tables in [DYNAMIC, ZOOKEEPER] {
            assert_eq!(grown(tables, old, &OF_KAFKA).raised(), OF_KAFKA, "{old:?} {tables}");
        }
        assert_eq!(grown(DYNAMIC, old, &["__kafka_node", OFFSETS]).raised(), [OFFSETS, "__kafka_node"]);
        assert_eq!(grown(DYNAMIC, old, &[]).raised(), NOTHING);
    }
    assert_eq!(grown(DYNAMIC, &[1, 2, 3], &OF_KAFKA).stages(), NOTHING, "no broker is new");
}

#[test]
fn the_internal_topics_are_raised_after_the_fill_and_before_the_restarts() {
    let case = grown(DYNAMIC, &[1], &OF_KAFKA).on("n1", |report| report.restarts = restart(Role::Kafka));
    assert_eq!(case.stages(), ["fill 2, fill 3", "", "restart kafka on n1"]);
}

#[test]
fn the_internal_topics_are_raised_although_the_new_brokers_get_nothing_else() {
    let case = grown(ZOOKEEPER, &[1], &[OFFSETS]).with(|known| known.layout.as_mut().unwrap().partitions.truncate(1));
    assert_eq!(case.raised(), [OFFSETS]);
    let stages = Vec::from_iter(case.planned().stages.into_iter().map(|(stage, _)| stage));
    assert_eq!(change(&stages).job(), None);
}

#[test]
fn the_next_change_raises_the_internal_topics_if_the_last_one_was_aborted_before() {
    let stages = Vec::from_iter(grown(DYNAMIC, &[1], &OF_KAFKA).planned().stages.into_iter().map(|(stage, _)| stage));
    let mut aborted = change(&stages);
    (aborted.flow.done, aborted.flow.state) = (1, OperatorOrder::Abort.state("root"));
    assert_eq!(grown(DYNAMIC, &[1, 2, 3], &OF_KAFKA).with(|known| known.doc.change = Some(aborted)).raised(), OF_KAFKA);
}

#[test]
fn an_internal_topic_that_the_operator_has_lowered_or_that_cannot_be_copied_is_only_named() {
    let lowered = format!("{DYNAMIC}[kafka.properties]\n'offsets.topic.replication.factor' = 1\n");
    let blocked = grown(DYNAMIC, &[1], &OF_KAFKA).with(|known| {
        let layout = known.layout.as_mut().unwrap();
        let topics = layout.partitions.iter().map(|it| (it.topic.clone(), if it.topic == OFFSETS { 2 } else { 1 }));
        layout.min_insync = MinInsync { is_capped: true, topics: topics.collect() };
    });
    for case in [grown(&lowered, &[1], &OF_KAFKA), blocked] {
        assert_eq!(case.raised(), OF_KAFKA[1..]);
        assert!(case.notes().contains("fewer than 3 replicas: __consumer_offsets, orders;"), "{}", case.notes());
    }
}

#[test]
fn the_plan_for_a_third_broker_says_what_is_left_to_the_operator() {
    let notes = grown(DYNAMIC, &[1], &OF_KAFKA).notes();
    for advice in [
        "fewer than 3 replicas: orders; after this change, run kafka-node apply replication-factor 3 --all",
        "set min.insync.replicas = 2 in [kafka.properties]",
        "--entity-name __transaction_state --add-config min.insync.replicas=2",
        "--entity-name __share_group_state --add-config min.insync.replicas=2",
    ] {
        assert!(notes.contains(advice), "{notes}");
    }
    let with_minimum = format!("{DYNAMIC}[kafka.properties]\n'min.insync.replicas' = 2\n");
    assert!(!grown(&with_minimum, &[1, 2], &OF_KAFKA).notes().contains("min.insync.replicas"));
    assert_eq!(new_broker().notes(), "");
}

#[test]
fn a_plan_that_fills_no_broker_names_the_internal_topics_that_still_have_one_replica() {
    let notes = grown(DYNAMIC, &[1, 2, 3], &[OFFSETS]).notes();
    assert!(notes.contains("fewer than 3 replicas: __consumer_offsets"), "{notes}");
    assert_eq!(grown(DYNAMIC, &[1, 2, 3], &[]).notes(), "", "the operator has chosen the factor of his topics");
}

#[test]
fn the_examples_are_as_safe_as_the_file_that_init_writes() {
    let safety = |text: &str| {
        let config = read("kafkanode1", text);
        let minimum = config.this_node().properties.iter().find(|it| it.key == "min.insync.replicas");
        (minimum.map(|it| it.value.clone()), config.security.enabled)
    };
    let hosts = [1, 2, 3].map(|number| format!("kafkanode{number}"));
    let of_init = NewCluster { hosts: &hosts, id: None, secured: true, separate: false, report_only: false };
    for example in [
        include_str!("../../../../../config/three-nodes.toml"),
        include_str!("../../../../../config/three-nodes-kraft.toml"),
    ] {
        assert_eq!(safety(example), safety(&of_init.text().unwrap()), "{example}");
    }
}
