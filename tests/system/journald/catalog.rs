//! `config/kafka-node.catalog` matches the ids in the code, and the real journalctl can compile it.

use std::collections::BTreeSet;
use std::path::Path;

use super::bed::Systemd;

const CATALOG: &str = include_str!("../../../config/kafka-node.catalog");
/// The maximum length of a line of text.
const WIDTH: usize = 79;
/// The fields that may appear between two `@`: every entry with such an event has them.
const FIELDS: [&str; 2] = ["KAFKA_NODE_RUN", "KAFKA_BROKER_ID"];

/// The description of one kind of event.
struct Explained {
    id: &'static str,
    subject: &'static str,
    /// What the event means, and what to do about it.
    prose: &'static str,
}

fn explained() -> Vec<Explained> {
    let entry = |entry: &'static str| {
        let (id, rest) = entry.split_once("\nSubject: ").expect("a subject behind the id");
        let (subject, prose) = rest.split_once("\nDefined-By: kafka-node\n\n").expect("prose behind the head");
        Explained { id, subject, prose: prose.trim_end() }
    };
    CATALOG.split("\n\n-- ").skip(1).map(entry).collect()
}

#[test]
fn every_id_stands_in_the_catalog_once() {
    let source = include_str!("../../../core/src/model/notice.rs");
    let constants = source.lines().filter(|line| line.starts_with("    pub const "));
    let known: BTreeSet<String> = constants
        .map(|line| line.split("EventId(0x").nth(1).expect("its id").trim_end_matches(");").replace('_', ""))
        .collect();
    let told: BTreeSet<String> = explained().iter().map(|event| event.id.to_owned()).collect();
    assert_eq!(known, told);
    assert_eq!(explained().len(), told.len());
}

#[test]
fn every_entry_says_what_it_means_and_what_to_do_in_lines_that_fit() {
    for event in explained() {
        let (meaning, remedy) = event.prose.split_once("\n\nWhat to do: ").expect(event.subject);
        assert!(!event.subject.is_empty() && !meaning.is_empty() && !remedy.is_empty(), "{}", event.subject);
        assert!(event.prose.lines().all(|line| line.chars().count() <= WIDTH), "{}", event.prose);
    }
}

#[test]
fn only_fields_that_are_there_stand_in_the_prose() {
    for Explained { subject, prose, .. } in explained() {
        for text in [subject, prose] {
            let fields: Vec<&str> = text.split('@').skip(1).step_by(2).collect();
            assert!(text.matches('@').count() % 2 == 0 && fields.iter().all(|field| FIELDS.contains(field)), "{text}");
            assert!(!text.lines().any(|line| line.starts_with(['#', ';'])), "a comment to journalctl: {text}");
        }
    }
}

#[test]
fn journalctl_compiles_the_catalog_and_lists_every_id() {
    let systemd = Systemd::found();
    let root = tempfile::tempdir().expect("a directory");
    let dir = root.path().join("usr/lib/systemd/catalog");
    std::fs::create_dir_all(&dir).expect("a directory");
    std::fs::create_dir_all(root.path().join("var/lib/systemd/catalog")).expect("a directory");
    std::fs::write(dir.join("kafka-node.catalog"), CATALOG).expect("the catalog");
    let run = |argument: &str| {
        let mut command = systemd.command(&systemd.journalctl);
        let out = command
            .arg("--root")
            .arg(root.path() as &Path)
            .args([argument, "--no-pager"])
            .output()
            .expect("journalctl");
        let complaints = String::from_utf8_lossy(&out.stderr).into_owned();
        assert!(out.status.success() && complaints.is_empty(), "{argument}: {} {complaints}", out.status);
        String::from_utf8_lossy(&out.stdout).into_owned()
    };
    run("--update-catalog");
    let listed = run("--list-catalog");
    for event in explained() {
        let line = format!("{} kafka-node: {}", event.id, event.subject);
        assert!(listed.lines().any(|listed| listed == line), "not listed: {line}\n{listed}");
    }
    assert_eq!(listed.lines().count(), explained().len());
    // The complete text must be in the compiled catalog.
    let dumped = run("--dump-catalog");
    for event in explained() {
        assert!(dumped.contains(event.prose), "{}", event.subject);
    }
}
