//! The structure of the source tree: folders import in one direction, files without effects have none, and tests do not
//! sleep.
//!
//! Each rule is a function from a file to its complaints, and has a test with a bad sample. Panics, wildcard arms and
//! unsafe code are left to clippy.

use std::fs;
use std::path::Path;

/// The folders of `core/src` and `src` in the order of their imports: a folder imports only earlier ones.
const FOLDERS: &[&str] = &[
    "model",
    "config",
    "plan",
    "supervisor",
    "machine",
    "checks",
    "logs",
    "security",
    "client/connection",
    "client/zookeeper",
    "client/kafka",
    "cluster/documents",
    "cluster/store",
    "start_guard",
    "cluster/watch",
    "cluster/preconditions",
    "cluster/safety",
    "assessment",
    "write_back",
    "jvm",
    "space",
    "report",
    "resources",
    "preflight",
    "workflow",
    "upgrade/stages",
    "upgrade/kraft",
    "upgrade/settings",
    "upgrade/work",
    "membership/placement",
    "membership/voters",
    "membership/moves",
    "membership",
    "apply",
    "recover",
    "diagnosis",
    "verify",
    "cert",
    "setup",
    "takeover",
    "trial",
    "node",
    "runtime",
    "cli",
];

/// What a pure file may not mention. The addresses of `std::net` are only numbers and are allowed, but its sockets are
/// not.
const EFFECTS: &[&str] = &[
    "std::fs",
    "std::process",
    "std::env",
    "std::thread",
    "std::os",
    "io::stdin",
    "io::stdout",
    "io::stderr",
    "print!",
    "println!",
    "eprint!",
    "eprintln!",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "UnixStream",
    "UnixListener",
    "ToSocketAddrs",
    "Instant",
    "SystemTime",
    "Deadline",
    "tokio::",
    "nix::",
    ".await",
    ".exists()",
    ".try_exists()",
    ".metadata()",
    ".symlink_metadata()",
    ".read_link()",
    ".is_symlink()",
    "path::absolute",
    ".to_socket_addrs()",
    ".is_dir()",
    ".is_file()",
    ".read_dir()",
    ".canonicalize()",
];
const NOT_IN_PURE: &[&str] = &["HashMap", "HashSet", "async fn", "async move", "thread_local!", "static mut"];

/// A shorter sleep is the interval of a polling loop; a longer one is a fixed wait, which makes a test slow and
/// unreliable.
const LONGEST_POLL_MS: u64 = 50;

/// A file of `src` or `tests`.
struct Source {
    path: String,
    text: String,
    /// The text without comments, contents of strings and unit tests. Lines keep their numbers.
    code: String,
}

impl Source {
    fn new(path: &str, text: &str) -> Source {
        // Code may follow `mod tests;`, but clippy allows none after a module that is written out.
        let is_written_out = |at: &usize| text[*at..].lines().nth(1).is_some_and(|line| line.ends_with('{'));
        let tests = text.match_indices("#[cfg(test)]\nmod ").map(|(at, _)| at).find(is_written_out);
        let without_tests = &text[..tests.unwrap_or(text.len())];
        Source { path: path.to_owned(), text: text.to_owned(), code: spell_out(&blank(without_tests)) }
    }

    /// A file that declares no effects may not use clocks, files, sockets, processes, the environment, threads or async
    /// code.
    fn is_pure(&self) -> bool {
        !gives_reason(&self.text)
    }

    /// A file that contains only the tests of another file.
    fn is_test(&self) -> bool {
        self.path.starts_with("tests/") || self.path.ends_with("tests.rs") || self.path.contains("/tests/")
    }

    /// Lines of code, numbered from 1.
    fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.code.lines().enumerate().map(|(i, line)| (i + 1, line))
    }
}

/// Blanks comments and contents of strings, so that only code is checked. Lines keep their numbers.
fn blank(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    let mut out = String::with_capacity(text.len());
    let mut i = 0;
    while i < chars.len() {
        let rest = &chars[i..];
        let end = match rest {
            ['/', '/', ..] => i + rest.iter().position(|c| *c == '\n').unwrap_or(rest.len()),
            ['/', '*', ..] => {
                (i + 2..chars.len()).find(|n| chars[*n - 1] == '*' && chars[*n] == '/').map_or(chars.len(), |n| n + 1)
            }
            ['r', '"' | '#', ..] if !preceded_by_word(&chars, i) && raw_string(rest).is_some() => {
                i + raw_string(rest).unwrap_or(1)
            }
            ['"', ..] => string_end(&chars, i),
            ['\'', '\\', ..] => (i + 3..chars.len()).find(|n| chars[*n] == '\'').map_or(chars.len(), |n| n + 1),
            ['\'', _, '\'', ..] => i + 3,
            _ => {
                out.push(chars[i]);
                i += 1;
                continue;
            }
        };
        // Keep the line ends of blanked text, and put a space in place of a string, so that it still separates words.
        out.push(' ');
        out.extend(chars[i..end].iter().filter(|c| **c == '\n'));
        i = end;
    }
    out
}

/// Puts `std::` before each item of `std::{fs, thread}`, so that it reads like an import of its own.
fn spell_out(code: &str) -> String {
    let mut parts = code.split("std::{");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |code, part| {
        let (list, rest) = part.split_at(part.find(';').unwrap_or(part.len()));
        let items = list.split(',').map(|item| item.replacen(item.trim(), &format!("std::{}", item.trim()), 1));
        code + &Vec::from_iter(items).join(",") + rest
    })
}

fn preceded_by_word(chars: &[char], i: usize) -> bool {
    i > 0 && (chars[i - 1].is_alphanumeric() || chars[i - 1] == '_')
}

/// The length of the raw string at the beginning of `rest`.
fn raw_string(rest: &[char]) -> Option<usize> {
    let hashes = rest[1..].iter().take_while(|c| **c == '#').count();
    if rest.get(1 + hashes) != Some(&'"') {
        return None;
    }
    let body = 2 + hashes;
    let closes =
        |n: usize| rest[n] == '"' && rest[n + 1..].iter().take(hashes).filter(|c| **c == '#').count() == hashes;
    (body..rest.len()).find(|n| closes(*n)).map(|n| n + 1 + hashes)
}

fn string_end(chars: &[char], start: usize) -> usize {
    let mut i = start + 1;
    while i < chars.len() && chars[i] != '"' {
        i += if chars[i] == '\\' { 2 } else { 1 };
    }
    (i + 1).min(chars.len())
}

/// Returns `true` if `word` is in `line` as a whole name.
fn names(line: &str, word: &str) -> bool {
    let part = |c: char| c.is_alphanumeric() || c == '_';
    let (first, last) = (word.chars().next().is_some_and(part), word.chars().last().is_some_and(part));
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back().is_some_and(part);
        let after = line[at + word.len()..].chars().next().is_some_and(part);
        (!first || !before) && (!last || !after)
    })
}

type Complaints = Vec<String>;
type Rule = (&'static str, fn(&Source) -> Complaints);

const RULES: &[Rule] = &[
    ("every file says what it owns", every_file_says_what_it_owns),
    ("folders import in one direction", folders_import_in_one_direction),
    ("pure files are pure", pure_files_are_pure),
    ("a file that claims effects has some", effects_exist),
    ("tests never sleep", tests_never_sleep),
    ("only readers of stored data name an old release", only_readers_name_an_old_release),
];

fn every_file_says_what_it_owns(source: &Source) -> Complaints {
    let first = source.text.lines().next().unwrap_or("");
    if first.starts_with("//! ") { vec![] } else { vec![format!("1: opens with `{first}`, not with `//! `")] }
}

fn folders_import_in_one_direction(source: &Source) -> Complaints {
    let rank = |path: &str| FOLDERS.iter().position(|folder| format!("{path}/").starts_with(&format!("{folder}/")));
    let Some(file) = source.path.trim_start_matches("core/").strip_prefix("src/") else { return vec![] };
    let Some(own) = rank(file) else {
        let only_declares = !file.contains('/') || file.ends_with("/mod.rs");
        return if only_declares { vec![] } else { vec![String::from("1: its folder is not in FOLDERS")] };
    };
    let module: Vec<&str> = file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let mut complaints = vec![];
    for start in ["crate::", "super::"] {
        for (at, _) in source.code.match_indices(start).filter(|(at, _)| !source.code[..*at].ends_with(['$', ':'])) {
            for path in paths(&source.code[at..]) {
                let ups = path.split('/').take_while(|part| *part == "super").count();
                let base = if ups == 0 { &[] } else { &module[..module.len().saturating_sub(ups)] };
                let target: Vec<&str> = base.iter().copied().chain(path.split('/').skip(ups.max(1))).collect();
                if let Some(other) = rank(&target.join("/")).filter(|other| *other > own) {
                    let number = source.code[..at].matches('\n').count() + 1;
                    complaints.push(format!("{number}: {} may not import {}", FOLDERS[own], FOLDERS[other]));
                }
            }
        }
    }
    complaints
}

/// The paths that the beginning of `code` names, with slashes: `a::{b, c::d}` names `a/b` and `a/c/d`.
fn paths(code: &str) -> Vec<String> {
    let is_part = |c: char| c.is_alphanumeric() || "_:".contains(c);
    let (head, rest) = code.split_at(code.find(|c| !is_part(c)).unwrap_or(code.len()));
    let list = rest.strip_prefix('{').filter(|_| head.ends_with("::")).and_then(|inner| inner.split('}').next());
    list.unwrap_or_default().split(',').map(|item| format!("{head}{}", item.trim()).replace("::", "/")).collect()
}

fn pure_files_are_pure(source: &Source) -> Complaints {
    if !source.is_pure() && !source.path.starts_with("core/") {
        return vec![];
    }
    // In core, the effects of a file are those of a trait that the program and the simulation implement.
    let is_awaiting = |word: &&&str| !source.is_pure() && (word.contains("async") || word.contains("await"));
    let forbidden = EFFECTS.iter().chain(NOT_IN_PURE).filter(|word| !is_awaiting(word));
    // One search of the file is much quicker than one of each line.
    let words = Vec::from_iter(forbidden.filter(|word| source.code.contains(**word)));
    let found = source.lines().flat_map(|(n, line)| words.iter().filter(move |w| names(line, w)).map(move |w| (n, w)));
    found.map(|(n, word)| format!("{n}: a pure file mentions `{word}`")).collect()
}

/// The previous rule finds a pure file that mentions an effect.
fn effects_exist(source: &Source) -> Complaints {
    let has_effect = EFFECTS.iter().chain(&["async fn"]).any(|word| names(&source.code, word));
    // No word shows an effect that another module has for the file, so the head names that module.
    let is_indirect = source.text.contains("\n//! Effects: through `");
    if source.is_pure() || has_effect || is_indirect {
        vec![]
    } else {
        vec![String::from("1: a pure file claims effects")]
    }
}

/// Returns `true` if the head of the file lists its effects.
fn gives_reason(text: &str) -> bool {
    text.lines().take_while(|line| line.starts_with("//!")).any(|line| line.starts_with("//! Effects:"))
}

fn tests_never_sleep(source: &Source) -> Complaints {
    // Programs that tests run as child processes, and the fake of a slow node, may sleep, because that is their purpose.
    // `pause.rs` has the longer intervals of tests with real JVMs, each with its reason.
    if !source.is_test() || source.path.starts_with("tests/support/") || source.path == "tests/kafka/pause.rs" {
        return vec![];
    }
    let long = |line: &str| {
        let argument = line.split("from_millis(").nth(1).and_then(|rest| rest.split(')').next()?.parse::<u64>().ok());
        argument.is_none_or(|ms| ms > LONGEST_POLL_MS)
    };
    let sleeps = source.lines().filter(|(_, line)| names(line, "sleep(") && long(line));
    sleeps.map(|(n, line)| format!("{n}: `{}`: wait for a fact instead", line.trim())).collect()
}

/// The releases before the last one, beside which no node runs.
const OLD_RELEASES: [&str; 7] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"];

/// The files that read what those have left: documents, files, backups, and JVMs that still run.
const READERS: &[&str] = &[
    "core/src/apply/document.rs",
    "core/src/cluster/documents/roll.rs",
    "core/src/config/node_logins.rs",
    "core/src/config/passwords.rs",
    "core/src/config/secret_files.rs",
    "core/src/membership/moves/decision/choosing.rs",
    "core/src/plan/features.rs",
    "core/src/recover/rebuild.rs",
    "core/src/upgrade/stages/features.rs",
    "src/cert/bundles/mod.rs",
    "src/jvm/former.rs",
    "src/jvm/inputs.rs",
    "src/machine/chosen_logins.rs",
    "src/machine/chosen_security.rs",
    "src/machine/host.rs",
];

fn only_readers_name_an_old_release(source: &Source) -> Complaints {
    let is_named = |line: &str| {
        let mut numbers = line.split(|c: char| !c.is_ascii_digit() && c != '.');
        numbers.any(|number| OLD_RELEASES.contains(&number.trim_end_matches('.')))
    };
    let found = source.text.lines().position(is_named);
    match (found, READERS.contains(&source.path.as_str())) {
        (Some(index), false) => vec![format!("{}: names a release beside which no node runs", index + 1)],
        (None, true) => vec!["1: is in READERS, but names no old release".to_owned()],
        (Some(_), true) | (None, false) => vec![],
    }
}

fn sources(folder: &str) -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = vec![root.join(folder)];
    let mut found = vec![];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a readable folder") {
            let path = entry.expect("a readable entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|ext| ext == "rs") {
                let name = path.strip_prefix(root).expect("below the root").display().to_string();
                found.push(Source::new(&name, &fs::read_to_string(&path).expect("readable text")));
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

/// Returns `true` if a rule applies to this file. Only the rules about heads and sleeps apply to tests.
fn applies(rule: &str, source: &Source) -> bool {
    match rule {
        "tests never sleep" | "every file says what it owns" => true,
        _ => !source.is_test(),
    }
}

#[test]
fn every_file_follows_the_rules() {
    let all: Vec<Source> = ["core/src", "core/tests", "src", "tests"].into_iter().flat_map(sources).collect();
    assert!(all.len() > 20, "only {} files were found", all.len());
    let mut report = String::new();
    for (rule, judge) in RULES {
        for source in all.iter().filter(|source| applies(rule, source)) {
            report.extend(judge(source).iter().map(|complaint| format!("{}:{complaint} ({rule})\n", source.path)));
        }
    }
    assert!(report.is_empty(), "\n{report}");
}

#[test]
fn core_has_no_library_with_effects_and_the_simulation_has_only_core() {
    let dependencies = |manifest: &str| {
        let manifest: toml::Table = toml::from_str(manifest).expect("a manifest");
        Vec::from_iter(manifest["dependencies"].as_table().expect("a table").keys().cloned())
    };
    let of_core = dependencies(include_str!("../../core/Cargo.toml"));
    assert_eq!(of_core, ["adler2", "base64", "crc32c", "serde", "serde_json", "thiserror", "time", "toml"]);
    assert_eq!(dependencies(include_str!("../sim/Cargo.toml")), ["kafka-node-core"]);
}

/// `judge` must complain about `bad` and not about `good`.
#[track_caller]
fn check(judge: fn(&Source) -> Complaints, path: &str, bad: &str, good: &str) {
    assert!(!judge(&Source::new(path, bad)).is_empty(), "not caught in {path}: {bad}");
    let complaints = judge(&Source::new(path, good));
    assert!(complaints.is_empty(), "wrongly caught in {path}: {good}: {complaints:?}");
}

#[test]
fn a_branch_for_an_old_release_is_caught() {
    check(
        only_readers_name_an_old_release,
        "src/cli/run.rs",
        "#[cfg(test)]\nmod tests {\n// For nodes with 0.3.0.\n}",
        "// Kafka 0.10.3.0, 10.0.1.0",
    );
}

#[test]
fn a_file_without_a_head_is_caught() {
    check(every_file_says_what_it_owns, "src/model/id.rs", "use std::fmt;\n", "//! Names.\n");
}

#[test]
fn an_import_to_the_right_is_caught() {
    let rule = folders_import_in_one_direction;
    check(rule, "src/plan/make.rs", "use crate::runtime::Loop;", "use crate::config::Config;");
    check(rule, "src/logs/lines.rs", "use crate::jvm::RunProcess;", "use crate::logs::Lines;");
    check(rule, "src/logs/lines.rs", "fn f() { crate::report::f() }", "// crate::report\nlet a = \"crate::cli\";");
    check(
        rule,
        "src/client/zookeeper/fence.rs",
        "use crate::client::kafka::quorum;",
        "use crate::client::connection::dial;",
    );
    check(rule, "src/cluster/store/mod.rs", "use super::{\n    safety::verdict,\n};", "use super::documents::lock;");
    check(rule, "src/config/mod.rs", "use crate::{model::Role, cli};", "use crate::{model::Role};");
    check(
        rule,
        "src/model/mod.rs",
        "#[cfg(test)]\nmod tests;\nuse crate::config::Config;",
        "#[cfg(test)]\nmod tests {\n use crate::config::Config;\n}",
    );
}

#[test]
fn an_effect_in_a_pure_file_is_caught() {
    let rule = pure_files_are_pure;
    check(
        rule,
        "src/supervisor/stop.rs",
        "let now = std::time::Instant::now();",
        "let now: Moment = Moment::ZERO; // Instant",
    );
    check(rule, "src/plan/make.rs", "use std::collections::HashMap;", "use std::collections::BTreeMap;");
    check(rule, "src/config/valid.rs", "use std::fs::File;", "use std::path::PathBuf;");
    check(rule, "core/src/config/valid.rs", "use std::{\n    fmt,\n    thread,\n};", "use std::{fmt, mem};");
    check(rule, "core/src/config/valid.rs", "eprintln!(\"a\");", "format!(\"a\");");
    check(rule, "src/logs/recovery.rs", "async fn f() {}", "fn is_async() {}");
    check(rule, "src/plan/address.rs", "use std::net::TcpStream;", "use std::net::IpAddr;");
    check(rule, "src/logs/lines.rs", "if path.exists() {}", "let existing = 1;");
    let head = "//! Effects: through `Documents`.\n";
    let (socket, request) = (format!("{head}use std::net::TcpStream;"), format!("{head}async fn f() {{ g().await }}"));
    check(rule, "core/src/workflow/worker.rs", &socket, &request);
    check(rule, "src/setup/x.rs", "//! Judges.\nuse std::fs;", "//! Looks.\n//! Effects: reads files.\nuse std::fs;");
}

#[test]
fn a_claim_of_effects_without_any_is_caught() {
    check(
        effects_exist,
        "src/plan/make.rs",
        "//! Plan.\n//! Effects: none.\n",
        "//! Files.\n//! Effects: writes files.\nuse std::fs;",
    );
}

#[test]
fn a_long_sleep_in_a_test_is_caught() {
    let rule = tests_never_sleep;
    check(
        rule,
        "tests/processes/run.rs",
        "thread::sleep(Duration::from_secs(1));",
        "thread::sleep(Duration::from_millis(10));",
    );
    check(rule, "tests/processes/run.rs", "tokio::time::sleep(LIMIT).await;", "// thread::sleep(LONG)");
}
