//! What each combination of terminal and options confirms. `src/cli/consent_tests.rs` has the way from the command line
//! to these fields, and `apply/conversation.rs` what a command does with a verdict.

use std::collections::BTreeSet;

use kafka_node_core::workflow::consent::Verdict::{Ask, DryRun, Given, NoTerminal, Refused};
use kafka_node_core::workflow::consent::{Consent, Step, Terminal, Verdict};

const STEPS: [Step; 4] = [Step::Ordinary, Step::Unchecked, Step::Irreversible, Step::SideEffect];
const TERMINALS: [Terminal; 3] = [Terminal::Absent, Terminal::InputOnly, Terminal::Interactive];

const SCRIPT: &[Terminal] = &[Terminal::Absent];
const PIPE: &[Terminal] = &[Terminal::InputOnly];
const PERSON: &[Terminal] = &[Terminal::Interactive];
const ANY: &[Terminal] = &TERMINALS;

/// The verdicts are those on the [`STEPS`]. `allow` stands for `--allow-irreversible`.
#[rustfmt::skip]
const TABLE: &[(&[Terminal], &str, [Verdict; 4])] = &[
    (SCRIPT, "",                             [NoTerminal, NoTerminal, NoTerminal, Refused]),
    (PIPE,   "",                             [Ask,        Ask,        Ask,        Refused]),
    (PERSON, "",                             [Ask,        Ask,        Ask,        Ask]),
    (SCRIPT, "allow",                        [NoTerminal, NoTerminal, NoTerminal, Given]),
    (PIPE,   "allow",                        [Ask,        Ask,        Ask,        Given]),
    (PERSON, "allow",                        [Ask,        Ask,        Ask,        Given]),
    (SCRIPT, "reversible",                   [NoTerminal, NoTerminal, Refused,    Refused]),
    (PIPE,   "reversible",                   [Ask,        Ask,        Refused,    Refused]),
    (PERSON, "reversible",                   [Ask,        Ask,        Refused,    Refused]),
    (ANY,    "yes",                          [Given,      Refused,    Refused,    Refused]),
    (ANY,    "yes allow",                    [Given,      Refused,    Given,      Given]),
    (ANY,    "yes reversible",               [Given,      Refused,    Refused,    Refused]),
    (ANY,    "dry-run",                      [DryRun,     DryRun,     DryRun,     DryRun]),
    (ANY,    "dry-run allow",                [DryRun,     DryRun,     DryRun,     Given]),
    (ANY,    "dry-run reversible",           [DryRun,     DryRun,     Refused,    Refused]),
    (ANY,    "dry-run yes",                  [DryRun,     DryRun,     DryRun,     DryRun]),
    (ANY,    "dry-run yes allow",            [DryRun,     DryRun,     DryRun,     Given]),
    (ANY,    "dry-run yes reversible",       [DryRun,     DryRun,     Refused,    Refused]),
    // The parser refuses both options together. If it did not, the prohibition would win.
    (SCRIPT, "allow reversible",             [NoTerminal, NoTerminal, Refused,    Refused]),
    (PIPE,   "allow reversible",             [Ask,        Ask,        Refused,    Refused]),
    (PERSON, "allow reversible",             [Ask,        Ask,        Refused,    Refused]),
    (ANY,    "yes allow reversible",         [Given,      Refused,    Refused,    Refused]),
    (ANY,    "dry-run allow reversible",     [DryRun,     DryRun,     Refused,    Refused]),
    (ANY,    "dry-run yes allow reversible", [DryRun,     DryRun,     Refused,    Refused]),
];

pub fn consent(terminal: Terminal, options: &str) -> Consent {
    let mut consent = Consent { terminal, ..Consent::default() };
    for option in options.split_whitespace() {
        match option {
            "yes" => consent.yes = true,
            "dry-run" => consent.dry_run = true,
            "allow" => consent.allow_irreversible = true,
            "reversible" => consent.reversible = true,
            other => panic!("{other} is no option"),
        }
    }
    consent
}

#[test]
fn each_combination_of_terminal_and_options_has_its_verdicts() {
    let mut seen = BTreeSet::new();
    for (terminals, options, expected) in TABLE {
        for terminal in *terminals {
            let consent = consent(*terminal, options);
            assert_eq!(STEPS.map(|step| consent.to(step)), *expected, "{consent:?}");
            seen.insert(format!("{consent:?}"));
        }
    }
    assert_eq!(seen.len(), TERMINALS.len() * 16, "the table lacks a combination of the four options");
}

#[test]
fn only_a_person_who_sees_the_output_and_has_not_said_yes_gets_an_optional_question() {
    let attended = |options| TERMINALS.map(|terminal| consent(terminal, options).is_attended());
    assert_eq!(["", "allow", "reversible"].map(attended), [[false, false, true]; 3]);
    assert_eq!(["yes", "dry-run", "dry-run yes"].map(attended), [[false; 3]; 3]);
}

#[test]
fn yes_is_unattended_unless_it_only_looks() {
    for terminal in TERMINALS {
        let all = ["", "yes", "dry-run", "dry-run yes"].map(|options| consent(terminal, options));
        assert_eq!(all.map(Consent::is_unattended), [false, true, false, false], "{terminal:?}");
        assert_eq!(all.map(Consent::needs_answer), [true, false, false, false], "{terminal:?}");
    }
}

#[test]
fn a_script_learns_which_options_it_lacks() {
    assert_eq!(STEPS.map(Step::options), ["--yes", "--yes", "--yes --allow-irreversible", "--allow-irreversible"]);
}
