//! How the table is run, and what it must contain.

use crate::cluster::preconditions::questions::Ask;
use crate::plan::{HostFacts, Java, KafkaInstall};

use super::Occasion::{Apply, Check, HandOver, Leave, Reload, Restart, RollReload, Start, Takeover, Upgrade};
use super::table::{first, then};
use super::*;

const ALL: [Occasion; 12] = [
    Start,
    Check,
    Takeover,
    HandOver,
    Reload,
    Occasion::Crash,
    RollReload,
    Restart,
    Apply,
    Leave,
    Occasion::LaterPhase,
    Upgrade,
];
const SILENT: Ask = |_, _| Err("no broker responds".to_owned());

fn codes(table: &[Row], occasion: Occasion) -> Vec<&'static str> {
    let config = crate::config::read(&[("f".to_owned(), "[[node]]\nname = 'a'\nid = 1\n")], Some("a"), &[]);
    let java = Java { home: "/".into(), version: "11".into(), major: 11, found: String::new() };
    let facts: HostFacts = host::facts_with(&HostRoot::machine(), java, KafkaInstall::default()).expect("facts");
    let plan = plan::make(config.expect("valid"), facts);
    run(table, &Case::new(&plan, &plan, occasion, &Examiner::outside(SILENT))).iter().map(|it| it.code).collect()
}

fn refuses(_: &Case<'_>) -> Vec<Finding> {
    vec![Finding::new(Weight::Refuse, "refused", "", "")]
}

fn warns(_: &Case<'_>) -> Vec<Finding> {
    vec![Finding::new(Weight::Warn, "warned", "", "")]
}

#[test]
fn a_row_runs_on_its_occasions_and_on_no_other() {
    for row in [first, then] {
        let table = [row(refuses, &[Start, Leave, Upgrade])];
        let refused: Vec<Occasion> = ALL.into_iter().filter(|it| codes(&table, *it) == ["refused"]).collect();
        assert_eq!(refused, [Start, Leave, Upgrade]);
    }
}

#[test]
fn an_early_refusal_ends_the_examination_unless_an_operator_wants_all_findings() {
    let table = [first(refuses, &ALL), then(warns, &ALL)];
    assert_eq!(codes(&table, Reload), ["refused"]);
    assert_eq!(codes(&table, Check), ["refused", "warned"]);
    assert_eq!(codes(&[first(warns, &ALL), then(refuses, &ALL)], Reload), ["refused", "warned"]);
}

#[test]
fn a_reference_to_an_unset_variable_refuses_a_reload_only_if_it_would_hold_the_start() {
    let weights = |key: &str, occasion: Occasion| {
        let text = format!(
            "[[node]]\nname = 'a'\nid = 1\n[kafka.properties]\n'config.providers' = 'env'\n'{key}' = '${{env:UNSET}}'\n\
             'config.providers.env.class' = 'org.apache.kafka.common.config.provider.EnvVarConfigProvider'\n"
        );
        let config = crate::config::read(&[("f".to_owned(), text)], Some("a"), &[]).expect("valid");
        let java = Java { home: "/".into(), version: "11".into(), major: 11, found: String::new() };
        let facts = host::facts_with(&HostRoot::machine(), java, KafkaInstall::default()).expect("facts");
        let plan = plan::make(config, facts);
        let found = node::references(&Case::new(&plan, &plan, occasion, &Examiner::outside(SILENT)));
        Vec::from_iter(found.iter().filter(|it| it.code == "reference-unresolved").map(|it| it.weight))
    };
    for occasion in [Reload, RollReload, Upgrade] {
        assert_eq!(weights("delegation.token.secret.key", occasion), [Weight::Refuse]);
        assert_eq!(weights("my.password", occasion), [Weight::Warn]);
    }
    assert_eq!(weights("my.password", Check), [Weight::Warn]);
    assert_eq!(weights("my.name", Apply), [Weight::Refuse]);
}

/// Each pair is an occasion and one that must foresee its refusals.
#[test]
fn no_occasion_is_refused_for_a_check_that_the_command_before_it_has_left_out() {
    for (later, earlier) in [(Start, Check), (Start, Takeover), (Reload, RollReload), (RollReload, Restart)] {
        let missing = TABLE.iter().position(|row| row.occasions.contains(&later) && !row.occasions.contains(&earlier));
        assert_eq!(missing, None, "this row runs on {later:?}, but not on {earlier:?}");
    }
}

#[test]
fn a_summary_says_how_many_warnings_it_leaves_out() {
    let findings = Vec::from_iter((0..MOST_FINDINGS + 2).map(|_| Finding::new(Weight::Warn, "a", "b", "c")));
    let warnings = Summary::of(&findings).warnings;
    assert_eq!(warnings.len(), MOST_FINDINGS);
    assert!(warnings[MOST_FINDINGS - 1].contains("and 2 more warnings"), "{warnings:?}");
}
