//! A new subcommand must be listed as reading or writing, so that none writes without meeting the cluster with a past.

use clap::Command;

use crate::subcommands::{NOT_GIVEN, READING, WRITING};

/// All subcommands below `command`, also hidden and nested ones.
fn names(command: &Command) -> Vec<String> {
    let with_nested = |it: &Command| {
        let nested = names(it).into_iter().map(|nested| format!("{} {nested}", it.get_name()));
        Vec::from_iter(nested.chain([it.get_name().to_owned()]))
    };
    command.get_subcommands().filter(|it| it.get_name() != "help").flat_map(with_nested).collect()
}

#[test]
fn every_subcommand_is_listed_once_as_reading_or_writing() {
    let writing = WRITING.iter().flat_map(|(_, names)| *names).chain(NOT_GIVEN.iter().flat_map(|(names, _)| *names));
    let listed = Vec::from_iter(writing.chain(READING).copied());
    let real = names(&kafka_node::cli::command());
    for name in &real {
        let count = listed.iter().filter(|it| *it == name).count();
        assert_eq!(count, 1, "list `kafka-node {name}` once in tests/support/subcommands.rs, as reading or writing");
    }
    let gone = Vec::from_iter(listed.iter().filter(|name| !real.iter().any(|it| it == *name)));
    assert!(gone.is_empty(), "tests/support/subcommands.rs lists subcommands that do not exist: {gone:?}");
}
