//! `docs/reference/codes.md` is generated from `docs/development/codes.toml`, which must have exactly the codes of the
//! program.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;

use kafka_node::checks::{Guard, Override, Proof};
use kafka_node::cli::Exit;
use kafka_node::logs::signatures;
use kafka_node::model::{Code, NodeFacts, ObjectionCode};
use serde::Deserialize;

use crate::codes_in_source::{codes_of, constant};
use crate::links::{files_in, in_repository};

const HISTORY: &str = include_str!("../../src/report/history.rs");

/// The codes of `check` without a hyphen. In its source they look like any other word.
const ONE_WORD: [&str; 5] = ["configuration", "heaps", "java", "processes", "swappiness"];

/// Strings in the source of `check` that look like codes, but name files, commands, settings or states.
const NO_CODES: [&str; 19] = [
    "cleaner-offset-checkpoint",
    "dhcpv6-client",
    "firewall-cmd",
    "fuse-overlayfs",
    "in-sync",
    "is-active",
    "kafka-node",
    "leader-epoch-checkpoint",
    "log-start-offset-checkpoint",
    "notify-reload",
    "on-failure",
    "quorum-state",
    "read-only",
    "recovery-point-offset-checkpoint",
    "remote-log-index-cache",
    "replication-offset-checkpoint",
    "samba-client",
    "start-empty",
    "version-2",
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Page {
    head: String,
    /// The text above the table of guards.
    guards: String,
    section: Vec<Section>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Section {
    title: String,
    group: Group,
    text: Option<String>,
    /// Codes, meaning, and what to do.
    rows: Vec<[String; 3]>,
}

/// Within a group a code has one meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Group {
    Node,
    Refusal,
    Safety,
    End,
    History,
    Exit,
}

impl Page {
    fn read() -> Page {
        toml::from_str(include_str!("../../docs/development/codes.toml")).expect("codes.toml")
    }

    fn rows(&self, group: Group) -> impl Iterator<Item = &[String; 3]> {
        self.section.iter().filter(move |section| section.group == group).flat_map(|section| &section.rows)
    }
}

#[test]
fn every_code_has_one_row_and_no_other_has() {
    let page = Page::read();
    for group in [Group::Node, Group::Refusal, Group::Safety, Group::End, Group::History, Group::Exit] {
        let mut listed = BTreeSet::new();
        for code in page.rows(group).flat_map(|[codes, ..]| codes.split(' ')) {
            assert!(listed.insert(code.to_owned()), "{code} has two rows");
        }
        let program = of_program(group);
        let (missing, unknown): (Vec<_>, Vec<_>) =
            (program.difference(&listed).collect(), listed.difference(&program).collect());
        assert!(
            missing.is_empty() && unknown.is_empty(),
            "{group:?}: docs/development/codes.toml lacks {missing:?} (or NO_CODES does); the program lacks {unknown:?}"
        );
    }
}

#[test]
fn every_code_that_a_decision_reads_occurs_and_keeps_its_text_in_json() {
    let occurring = &of_program(Group::Node) | &of_program(Group::Safety);
    assert!(Code::NAMED.iter().all(|code| occurring.contains(code.as_str())), "{occurring:?}");
    for code in Code::NAMED.iter().chain([&Code::Other("of-the-next-release".to_owned())]) {
        let json = serde_json::to_value(code).expect("JSON");
        assert_eq!(json, code.as_str());
        assert_eq!(serde_json::from_value::<Code>(json).ok().as_ref(), Some(code));
    }
}

#[test]
fn a_presence_keeps_its_shapes_and_the_codes_of_a_later_release() {
    let published = serde_json::json!({
        "kafka_release": null,
        "disk_free_percent": null,
        "certificate": ["certificate-new", "a; help: b"],
        "trouble": ["trouble-new", "c"],
        "loss": ["loss-new", "d"],
        "held": ["quorum", "e"],
        "shortages": [{"code": "shortage-new", "text": "f", "remedy": "g"}],
    });
    let facts: NodeFacts = serde_json::from_value(published.clone()).expect("facts");
    assert_eq!(facts.held, Some((Code::Quorum, "e".to_owned())));
    assert_eq!(serde_json::to_value(facts).expect("JSON"), published);
}

#[test]
fn the_row_of_a_kind_of_history_names_its_causes() {
    let page = Page::read();
    let causes: Vec<(&str, &str)> = entries_of_history().filter_map(|(kind, cause)| Some((kind, cause?))).collect();
    assert!(causes.contains(&("fence", "ended")), "{causes:?}");
    for (kind, cause) in causes {
        let row = page.rows(Group::History).find(|[kinds, ..]| kinds.split(' ').any(|listed| listed == kind));
        assert!(row.is_some_and(|[_, meaning, _]| meaning.contains(&format!("`{cause}`"))), "{kind}: {cause}");
    }
}

#[test]
fn the_page_of_codes_is_fresh() {
    let Page { head: mut page, guards, section } = Page::read();
    write!(page, "\n## What holds back a start\n\n{guards}\n| code | proof | override |\n| --- | --- | --- |\n")
        .expect("text");
    for guard in Guard::ALL {
        let proof = match guard.proof() {
            Proof::CannotStart(why) => format!("cannot start: {why}"),
            Proof::OpensAccess(why) => format!("**opens access**: {why}"),
            Proof::LosesData(why) => format!("**loses data**: {why}"),
        };
        let way_out = match guard.way_out() {
            Override::Ignore => format!("`touch /run/kafka-node/{}`", guard.ignore_file().expect("a file")),
            Override::By(steps) => steps.to_owned(),
        };
        writeln!(page, "| `{}` | {proof} | {way_out} |", guard.code()).expect("text");
    }
    for Section { title, text, rows, .. } in section {
        let text = text.map(|text| text + "\n").unwrap_or_default();
        write!(page, "\n## {title}\n\n{text}| code | meaning | what to do |\n| --- | --- | --- |\n").expect("text");
        for row in rows {
            assert!(row.iter().all(|cell| !cell.is_empty() && !cell.contains('|')), "{row:?}");
            let [codes, meaning, remedy] = row;
            writeln!(page, "| `{}` | {meaning} | {remedy} |", codes.replace(' ', "`, `")).expect("text");
        }
    }
    let path = in_repository("docs/reference/codes.md");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &page).expect("docs/reference/codes.md");
    }
    assert!(
        fs::read_to_string(path).is_ok_and(|present| present == page),
        "stale: UPDATE=1 writes docs/reference/codes.md"
    );
}

fn of_program(group: Group) -> BTreeSet<String> {
    let model = |source: &'static str, types: &[&str]| -> Vec<String> {
        types.iter().flat_map(|of| codes_of(source, of)).map(str::to_owned).collect()
    };
    let codes = match group {
        Group::Node => {
            let mut codes = model(include_str!("../../core/src/model/reason.rs"), &["WaitReason"]);
            codes.extend(of_check());
            let shortages = include_str!("../../core/src/model/code.rs").split("// Shortages.").nth(1).expect("a list");
            let lines = shortages.lines().take_while(|line| !line.contains("// Reasons to wait."));
            codes.extend(lines.filter_map(|line| line.split('"').nth(1)).map(str::to_owned));
            codes.extend(model(include_str!("../../core/src/model/loss.rs"), &["LossKind"]));
            codes.extend(signatures().chain([&kafka_node::logs::REPEATED]).map(|signature| signature.code.to_owned()));
            codes
        }
        Group::Refusal => ObjectionCode::ALL.iter().map(|code| code.as_str().to_owned()).collect(),
        Group::Safety => model(include_str!("../../core/src/model/denial.rs"), &["Denial", "SafetyRemark"]),
        Group::End => model(include_str!("../../core/src/model/exit.rs"), &["ExitCause", "HangKind", "SignalReason"]),
        Group::History => {
            // `kafka-node history` prints a boot between two entries; it is not stored.
            let others =
                ["LOSS", "ORDER", "STEP", "SUPERVISOR_START", "SUPERVISOR_END"].map(|name| constant(HISTORY, name));
            entries_of_history().map(|(kind, _)| kind).chain(others).chain(["boot"]).map(str::to_owned).collect()
        }
        Group::Exit => {
            let exits = include_str!("../../src/cli/common.rs").split("pub enum Exit {").nth(1).expect("the type");
            let variants = exits.lines().take_while(|line| *line != "}");
            let codes: Vec<String> =
                variants.filter_map(|line| Some(line.split_once(" = ")?.1.strip_suffix(',')?.to_owned())).collect();
            assert!(codes.contains(&Exit::BadConfig.code().to_string()), "{codes:?}");
            codes
        }
    };
    codes.into_iter().collect()
}

/// The codes of `kafka-node check`: the strings in kebab case in the files that make findings.
pub fn of_check() -> BTreeSet<String> {
    let mut codes = BTreeSet::new();
    for path in [files_in("core/src"), files_in("src")]
        .concat()
        .iter()
        .filter(|path| path.ends_with(".rs") && !path.contains("tests"))
    {
        let text = fs::read_to_string(in_repository(path)).expect("a source file");
        let source = text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
        let of_overrides = path == "core/src/apply/overridden.rs";
        let makes_findings = path.starts_with("src/checks/") || of_overrides || source.contains("Finding::new(");
        let of_certificates = path == "src/cluster/watch/certificates.rs";
        let is_word = |word: &str| !word.is_empty() && word.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9'));
        let is_code = |text: &&str| {
            let has_form = text.contains('-') && text.split('-').all(is_word) && !NO_CODES.contains(text);
            let is_here = makes_findings || of_certificates && text.starts_with("certificate-");
            is_here && (has_form || ONE_WORD.contains(text))
        };
        codes.extend(source.split('"').filter(is_code).map(str::to_owned));
    }
    codes
}

/// The kind of each entry that a notice becomes, and its cause if that is a fixed word.
fn entries_of_history() -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    let arms = HISTORY.split("let (kind, cause) = match notice {").nth(1).expect("the match");
    let pairs = arms.lines().take_while(|line| *line != "    };").filter_map(|line| {
        line.rsplit("=> ").next()?.trim().trim_end_matches(',').strip_prefix('(')?.strip_suffix(')')?.split_once(", ")
    });
    pairs.map(|(kind, cause)| {
        let cause = cause.strip_prefix('"').and_then(|cause| cause.strip_suffix('"'));
        (constant(HISTORY, kind), cause.filter(|cause| !cause.is_empty()))
    })
}
