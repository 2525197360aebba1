//! Entries that do not describe the cluster: wrong ids, wrong roles, and missing entries.

use super::*;

fn with_id(case: Case, node: &str, role: Role, id: i32) -> Case {
    case.on(node, |report| report.ids.extend([(role, id)]))
}

/// The broker 40 has replicas, and the entry of n4 has these keys.
fn with_broker_40(keys: &str) -> Case {
    Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, keys], 3).replicas_on(&[1, 2, 3, 40])
}

#[test]
fn an_entry_must_have_the_ids_of_its_machine() {
    with_id(with_broker_40(BROKER_LEAVES), "n4", Role::Kafka, 40)
        .is_refused("n4: id-wrong: its broker has the id 40, but its [[node]] says 4");
    with_id(three_nodes(), "n2", Role::Controller, 7).is_refused("n2: id-wrong: its controller has the id 7");
    with_id(Case::new(ZOOKEEPER, &[BOTH; 3], 3), "n2", Role::ZooKeeper, 3).is_refused("server has the id 3");
    let without_role = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BROKER], 4);
    with_id(without_role, "n4", Role::Controller, 7).is_refused("n4: id-wrong: its controller has the id 7");
    assert_eq!(with_id(with_id(three_nodes(), "n2", Role::Controller, 1002), "n2", Role::Kafka, 2).stages(), NOTHING);
}

#[test]
fn a_dead_node_cannot_leave_with_the_id_of_one_that_stays() {
    let case = leaving_broker().with(|known| known.reports.truncate(3));
    with_id(case, "n3", Role::Kafka, 4).is_refused("n3: id-wrong: its broker has the id 4, but its [[node]] says 3");
    let case = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, "roles = [\"controller\"]\nleaves = true"], 4);
    case.with(|known| known.reports.truncate(3)).is_refused("the controller 1004 runs, but kafka-node on n4 does not");
}

#[test]
fn a_report_without_ids_is_judged_by_the_cluster() {
    let registered =
        |id, address: &str| leaving_broker().with(|it| it.seen.brokers.extend([(BrokerId(id), address.into())]));
    registered(3, "n4:9092").is_refused("n4: id-wrong: its broker has the id 3, but its [[node]] says 4");
    assert_eq!(registered(4, "n4:9092").stages()[0], "drain 4");
    with_broker_40(BROKER_LEAVES).is_refused("the broker 40 runs, but no [[node]] has it");
}

#[test]
fn a_dead_node_leaves_only_with_the_id_and_the_role_of_its_broker() {
    let dead = |keys| with_broker_40(keys).broker_down(40).dead(4);
    dead(BROKER_LEAVES).is_refused("n4 leaves, but the broker 40 has replicas and no [[node]]");
    dead("roles = [\"controller\"]\nleaves = true").is_refused("n4 leaves, but the broker 40 has replicas");
    let right = with_broker_40("roles = [\"kafka\"]\nleaves = true\nid = 4\nbroker_id = 40").broker_down(40);
    let right = right.with(|known| known.reports.truncate(3));
    assert_eq!(right.stages(), ["drain 40", "stop n4 and remove it from the cluster"]);
}

#[test]
fn what_runs_without_an_entry_is_refused() {
    let empty = three_nodes().with(|known| known.seen.brokers.extend([(BrokerId(4), "n4:9092".to_owned())]));
    empty.is_refused("the broker 4 runs, but no [[node]] has it");
    Case::new(DYNAMIC, &[BOTH; 3], 4).is_refused("the controller 1004 has a vote, but no [[node]] has it");
    let renamed = leaving_broker().dead(4).with(|known| known.seen.supervisors.push("former".to_owned()));
    renamed.is_refused("former runs, but has no [[node]]");
}

#[test]
fn a_dead_broker_without_an_entry_is_refused_if_a_move_would_wait_for_it() {
    let case = |holders: &[i32]| leaving_broker().replicas_on(holders).broker_down(5);
    case(&[1, 2, 3, 4, 5]).is_refused("the moves would wait for the broker 5, but no [[node]] has it");
    assert_eq!(case(&[1, 5, 2, 4, 3]).stages()[0], "drain 4");
}

#[test]
fn a_dead_voter_needs_its_entry_in_a_static_quorum_and_for_restarts_and_other_voters() {
    let without_third = |tables| Case::new(tables, &[BOTH; 2], 3).controller_down(3);
    without_third(STATIC).with_static_quorum().is_refused("the controller 1003 has a vote in a static quorum");
    let missing = "the controller 1003 has a vote, but no [[node]] has it";
    without_third(DYNAMIC).on("n1", |report| report.restarts = restart(Role::Controller)).is_refused(missing);
    let wrong = Case::new(DYNAMIC, &[BOTH, BOTH, "id = 3\nleaves = true\ncontroller_id = 9"], 3);
    wrong.dead(3).is_refused(missing);
    assert_eq!(without_third(DYNAMIC).edited().stages(), ["reload n1 n2"]);
}

#[test]
fn a_leaving_broker_does_not_get_into_the_voters_of_a_static_quorum() {
    let with_default_roles = Case::new(STATIC, &[BOTH, BOTH, BOTH, BOTH_LEAVE], 3).with_static_quorum();
    with_default_roles.dead(4).is_refused("the controllers of a static quorum cannot change");
}
