//! When the nodes set themselves up before the plan.

use kafka_node_core::apply::setup::due;
use kafka_node_core::workflow::setup::NodeSetup;

use super::{BOTH, Case, DYNAMIC};

fn with_closed_firewalls() -> Case {
    Case::new(DYNAMIC, &[BOTH; 3], 3).all(|report| report.setup.steps = vec!["open".to_owned()])
}

/// The steps, or the refusals.
fn decided(case: &Case, is_complete: bool) -> String {
    match due(&case.config, &case.known.reports, is_complete) {
        None => String::new(),
        Some(Ok(plan)) => plan.steps().collect(),
        Some(Err(refusals)) => refusals.iter().map(ToString::to_string).collect(),
    }
}

#[test]
fn a_firewall_changes_only_for_a_node_that_is_new_silent_or_blocked() {
    let (idle, all) = (with_closed_firewalls, "open on n1, n2, n3");
    assert_eq!(decided(&idle(), true), "");
    assert_eq!(decided(&idle(), false), all);
    assert_eq!(decided(&idle().edited(), true), "");
    assert_eq!(decided(&idle().on("n1", |it| it.new_nodes = vec!["n3".to_owned()]), true), all);
    assert_eq!(decided(&idle().on("n3", |it| it.blocked_by = vec!["n1".to_owned()]), true), all);
    assert_eq!(decided(&Case::new(DYNAMIC, &[BOTH; 3], 3).edited(), false), "");
}

#[test]
fn no_node_is_set_up_for_an_edit_that_will_be_refused() {
    let edited = || with_closed_firewalls().on("n1", |it| it.new_nodes = vec!["n3".to_owned()]);
    let other_file = edited().on("n2", |it| it.fingerprint = "other".to_owned());
    assert!(decided(&other_file, true).starts_with("files-differ: the configuration on n2 differs"));
    let mistyped = edited().on("n2", |it| it.problems = vec!["eight".to_owned()]);
    assert_eq!(decided(&mistyped, true), "n2: eight");
    assert_eq!(decided(&mistyped.on("n2", |it| it.setup.provides_files = true), true), "open on n1, n2, n3");
    let unmounted = edited().on("n3", |it| {
        (it.needs_setup, it.setup) = (vec!["/b does not exist".to_owned()], NodeSetup::impossible("no disk"));
    });
    let refusal = "n3: setup-needed: run kafka-node setup there first: /b does not exist (not automatic: no disk)";
    assert_eq!(decided(&unmounted, true), refusal);
}
