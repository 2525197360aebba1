//! A check of the settings that has given no verdict is no approval.

use kafka_node_core::apply::unchecked::step;
use kafka_node_core::workflow::consent::{Consent, Step, Terminal, Verdict};

use super::*;

fn with_note(case: Case, note: &str) -> Case {
    case.on("n2", |report| report.notes.push(note.to_owned()))
}

const TIMED_OUT: &str = "settings-unchecked: Kafka 4.4.0 could not check the properties of kafka: it timed out";

#[test]
fn yes_does_not_approve_a_plan_whose_check_has_timed_out() {
    let unchecked = with_note(three_nodes().edited(), TIMED_OUT).planned().unchecked;
    assert_eq!(Vec::from_iter(unchecked.iter().map(ToString::to_string)), [format!("n2: {TIMED_OUT}")]);
    let person = Consent { terminal: Terminal::Interactive, ..Consent::default() };
    let yes = Consent { yes: true, ..person };
    assert_eq!(yes.to(step(&unchecked, false)), Verdict::Refused);
    assert_eq!(step(&unchecked, false), Step::Unchecked);
    assert_eq!(person.to(step(&unchecked, false)), Verdict::Ask);
    assert_eq!(yes.to(step(&unchecked, true)), Verdict::Given);
    assert_eq!(yes.to(step(&[], false)), Verdict::Given);
}

#[test]
fn nothing_needs_approval_without_steps_for_another_warning_or_for_a_node_that_leaves() {
    assert_eq!(with_note(three_nodes(), TIMED_OUT).planned().unchecked, []);
    assert_eq!(with_note(three_nodes().edited(), "property-unknown: settings-unchecked").planned().unchecked, []);
    let leaves = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BROKER_LEAVES], 3).edited();
    assert_eq!(leaves.on("n4", |report| report.notes.push(TIMED_OUT.to_owned())).planned().unchecked, []);
}
