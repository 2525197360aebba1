//! `docs/check.md` matches the code: each code has its line, and no line describes a code that no longer exists.

use std::collections::BTreeSet;

use super::{before_a_start, release, survey, unit};

const PAGE: &str = include_str!("../../../docs/check.md");

/// The cells of each line about a code.
fn rows() -> Vec<Vec<&'static str>> {
    let rows = PAGE.lines().filter(|line| line.starts_with("| `"));
    rows.map(|row| row.trim_matches('|').split(" | ").map(str::trim).collect()).collect()
}

fn codes() -> Vec<&'static str> {
    rows().iter().map(|cells| cells[0].trim_matches('`')).collect()
}

#[test]
fn every_line_has_its_meaning_and_remedy() {
    for cells in rows() {
        assert!(cells.len() == 4 && cells.iter().all(|cell| !cell.is_empty()), "not four cells: {cells:?}");
        let weights = ["refuse", "wait", "warn", "advise", "note"];
        assert!(cells[1].split(", ").all(|weight| weights.contains(&weight)), "no such weight: {cells:?}");
    }
}

#[test]
fn every_code_is_kebab_case_and_comes_once() {
    let all: BTreeSet<&str> = codes().into_iter().collect();
    assert_eq!(all.len(), codes().len());
    for code in all {
        let fits =
            code.split('-').all(|word| !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c == '4'));
        assert!(fits, "{code}");
    }
}

/// Codes that only the command itself reports, and those of `versions`, which have their own tests.
const ELSEWHERE: &[&str] = &[
    "certificate-dynamic",
    "certificate-expired",
    "certificate-expires",
    "certificate-invalid",
    "certificate-name",
    "certificate-not-loaded",
    "certificate-unreadable",
    "certificate-unsupported",
    "configuration",
    "directory-only-copy",
    "quorum-member-empty",
    "login-invalid",
    "memory-unknown",
    "java",
    "java-for-upgrade",
    "kafka-home",
    "jvm-refuses",
    "jvm-options",
    "jvm-not-asked",
    "plugin-class-missing",
    "running-already",
    "secret-guessable",
    "secret-mode",
    "secret-unreadable",
    "tmp-noexec",
    "kafka-untried",
    "zookeeper-line",
];

#[test]
fn every_code_has_its_line_and_no_other_has() {
    let mut given: BTreeSet<&str> = survey::CASES.iter().map(|case| case.0).collect();
    given.extend(before_a_start::CASES.iter().map(|case| case.0));
    given.extend(unit::BROKEN.iter().map(|case| case.1));
    given.extend(release::CODES);
    given.extend(ELSEWHERE);
    let all: BTreeSet<&str> = codes().into_iter().collect();
    assert_eq!(given, all);
}
