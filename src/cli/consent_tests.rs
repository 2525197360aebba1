//! Each option of consent reaches its own field of `Consent`, through the real parser of each command.

use clap::FromArgMatches;

use crate::workflow::consent::{Consent, Step, Terminal, Verdict};

use super::{Command, CommandLine, command};

const PERSON: Consent = Consent {
    terminal: Terminal::Interactive,
    yes: false,
    dry_run: false,
    allow_irreversible: false,
    reversible: false,
};

/// The commands with `--allow-irreversible`, and the kind of step that it confirms there.
const ALLOWING: [(&str, Step); 8] = [
    ("takeover", Step::Irreversible),
    ("roll restart", Step::SideEffect),
    ("roll reboot", Step::SideEffect),
    ("roll reload", Step::SideEffect),
    ("apply", Step::Irreversible),
    ("apply abort", Step::SideEffect),
    ("upgrade", Step::SideEffect),
    ("recover", Step::Irreversible),
];

/// `None` if the parser refuses the line.
fn parsed(line: &str) -> Option<Consent> {
    let matches = command().try_get_matches_from(["kafka-node"].into_iter().chain(line.split(' '))).ok()?;
    Some(match CommandLine::from_arg_matches(&matches).expect("the same definition").command.expect("a command") {
        Command::Apply(args) => args.consent(PERSON.terminal),
        Command::Recover(args) => args.consent(PERSON.terminal),
        Command::Roll(args) => args.consent(PERSON.terminal),
        Command::Takeover(args) => args.consent(PERSON.terminal),
        Command::Upgrade(args) => args.consent(PERSON.terminal),
        other => panic!("{other:?} has no consent"),
    })
}

/// The commands below `parent` that have this option.
fn having(option: &str, parent: &clap::Command) -> Vec<String> {
    let mut found = Vec::new();
    for command in parent.get_subcommands() {
        let name = command.get_name();
        if command.get_arguments().any(|it| it.get_long() == Some(option)) {
            found.push(name.to_owned());
        }
        found.extend(having(option, command).iter().map(|verb| format!("{name} {verb}")));
    }
    found
}

#[test]
fn allow_irreversible_confirms_a_loss_in_every_command_that_has_it() {
    assert_eq!(having("allow-irreversible", &command()), ALLOWING.map(|(name, _)| name));
    for (name, step) in ALLOWING {
        assert_eq!(parsed(name), Some(PERSON), "{name}");
        let allowing = format!("{name} --allow-irreversible");
        assert_eq!(parsed(&allowing), Some(Consent { allow_irreversible: true, ..PERSON }), "{name}");
        let verdict = |line: &str| parsed(line).map(|consent| consent.to(step));
        if name == "apply abort" {
            assert_eq!(verdict(&allowing), Some(Verdict::Given));
        } else {
            assert_eq!(verdict(&format!("{name} --yes")), Some(Verdict::Refused), "{name}");
            assert_eq!(verdict(&format!("{allowing} --yes")), Some(Verdict::Given), "{name}");
        }
    }
}

#[test]
fn reversible_forbids_a_loss_also_at_a_terminal() {
    assert_eq!(having("reversible", &command()), ["apply"]);
    let consent = parsed("apply --reversible").expect("a valid line");
    assert_eq!(consent, Consent { reversible: true, ..PERSON });
    assert_eq!(consent.to(Step::Irreversible), Verdict::Refused);
    assert_eq!(parsed("apply --reversible --allow-irreversible"), None);
}

#[test]
fn yes_and_dry_run_reach_their_own_fields() {
    let names = ALLOWING.iter().map(|(name, _)| *name).filter(|name| *name != "apply abort");
    for name in names.chain(["apply balance", "apply replication-factor 3 --all"]) {
        assert_eq!(parsed(&format!("{name} --yes")), Some(Consent { yes: true, ..PERSON }), "{name}");
        assert_eq!(parsed(&format!("{name} --dry-run")), Some(Consent { dry_run: true, ..PERSON }), "{name}");
    }
}
