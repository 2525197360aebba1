//! One file of the configuration: its tables with their positions, merging it with other files, and error messages that
//! show the line. `config::read` calls it.
//!
//! Error messages never show a line that may contain a secret.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

use super::node_keys::node_keys;
use super::passwords::{names_password, word_end};
use super::secret::{HIDDEN, contains_secret, is_secret, masked, may_show, may_show_variable};
use super::secret_files::reference;
use super::valid::{ConfigWarning, Tables};
use super::{DEFAULT_FILE, invisible};

/// The largest file that is read, in bytes. A cluster of 255 nodes needs a tenth of it.
pub const LARGEST_FILE: usize = 1024 * 1024;
const PROPERTIES: &str = "[kafka.properties]";

/// What is wrong with the configuration, as a text for the operator. Contains no secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct ConfigError {
    text: String,
    summary: String,
    /// No `[[node]]` fits this machine, but one would if the machine had its IP address.
    pub lacks_address: bool,
    /// The texts may be right: a file cannot be read, or this machine has neither the name nor the address of a node.
    pub is_of_machine: bool,
}

impl ConfigError {
    /// An error that does not belong to a line.
    pub fn new(what: &str) -> ConfigError {
        let summary = what.lines().next().unwrap_or_default().trim().to_owned();
        ConfigError { text: format!("error: {what}\n"), summary, lacks_address: false, is_of_machine: false }
    }

    /// The error as `file:line:column: reason`, without the quoted line. The place comes first, because a shared
    /// document truncates long texts.
    pub fn one_line(&self) -> &str {
        &self.summary
    }

    /// An error with the line at `span` and carets below it. `shown` is the text of the file with NUL in place of
    /// secrets.
    fn at(name: &str, shown: &str, span: Range<usize>, what: &str) -> ConfigError {
        let boundary = |at: usize| (0..=at.min(shown.len())).rev().find(|at| shown.is_char_boundary(*at)).unwrap_or(0);
        let (before, rest) = shown.split_at(boundary(span.start));
        let marked = &rest[..boundary(span.end).saturating_sub(before.len())];
        let line_start = before.rfind('\n').map_or(0, |end| end + 1);
        let (number, column) = (before.matches('\n').count() + 1, before[line_start..].chars().count());
        let line = shown[line_start..].lines().next().unwrap_or("");
        // Show only the part of a long line around the error.
        let cut = column.saturating_sub(100);
        let line: String = line.chars().skip(cut).take(140).collect();
        let (line, hides) = match (line.split_once('\0'), word_end(&line)) {
            (Some((before, _)), _) => (before, HIDDEN),
            // A comment in the line mentions a secret: hide the rest of the line.
            (None, Some(end)) => (&line[..end], HIDDEN),
            (None, None) => (line.as_str(), ""),
        };
        let indent = (column - cut).min(line.chars().count());
        let width = marked.lines().next().unwrap_or("").chars().count().min(line.chars().count() - indent).max(1);
        let (line, what) = (printable(line), printable(&what.chars().take(1_000).collect::<String>()));
        let gutter = number.to_string().len();
        let place = format!("{name}:{number}:{}", column + 1);
        let text = format!(
            "error: {what}\n{:gutter$}--> {place}\n{:gutter$} |\n{number} | {line}{hides}\n{:gutter$} | {:indent$}{}\n",
            "",
            "",
            "",
            "",
            "^".repeat(width)
        );
        ConfigError { text, summary: format!("{place}: {}", what.trim()), lacks_address: false, is_of_machine: false }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for ConfigError {}

/// Replaces characters that would move the cursor or reorder the line. The number of characters stays the same, so that
/// the carets still fit.
fn printable(text: &str) -> String {
    let visible = |c| match c {
        '\t' => ' ',
        '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' => '\u{fffd}',
        c if c.is_control() => '\u{fffd}',
        c => c,
    };
    text.chars().map(visible).collect()
}

/// The bytes of a file as text, without a byte order mark.
pub(super) fn text<'a>(name: &str, bytes: &'a [u8]) -> Result<&'a str, ConfigError> {
    if bytes.len() > LARGEST_FILE {
        return Err(ConfigError::new(&format!("{name} is larger than 1 MiB, expected a few kilobytes")));
    }
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let line = bytes[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count() + 1;
        ConfigError::new(&format!("{name}:{line} is not UTF-8, expected a text file in UTF-8"))
    })?;
    Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
}

pub(super) struct File<'a> {
    pub name: &'a str,
    text: &'a str,
    /// The position of each line feed in `text`.
    line_ends: Rc<[usize]>,
    root: Spanned<DeValue<'a>>,
}

impl<'a> File<'a> {
    pub fn parse(name: &'a str, text: &'a str) -> Result<File<'a>, ConfigError> {
        let table = DeTable::parse(text).map_err(|error| {
            let span = error.span().unwrap_or_default();
            let hint = match error.message() {
                "duplicate key" => duplicate_hint(text, span.start),
                _ => invisible::in_syntax(text, span.start).unwrap_or_default(),
            };
            ConfigError::at(name, &hidden_by_words(text), span, &format!("invalid TOML: {}{hint}", error.message()))
        })?;
        let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
        let root = Spanned::new(table.span(), DeValue::Table(table.into_inner()));
        let mut file = File { name, text, line_ends, root };
        if let DeValue::Table(tables) = file.root.get_mut() {
            prepare(text, tables).map_err(|(span, what)| file.refuse(span, &what))?;
        }
        Ok(file)
    }

    /// The content of this file alone, without defaults.
    pub fn written<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        let table = self.root.get_ref().as_table().cloned().unwrap_or_default();
        let read = T::deserialize(Deserializer::from(Spanned::new(0..0, table)));
        read.map_err(|error| self.refuse(error.span().unwrap_or_default(), error.to_string().trim_end()))
    }

    /// For each `[[node]]`, the keys of other tables that it overrides, as a file of their own; `None` if it has none.
    pub fn of_nodes(&self) -> Vec<Option<File<'a>>> {
        let nodes = self.value(&["node"]).and_then(|nodes| nodes.get_ref().as_array());
        let of_node = |node: &Spanned<DeValue<'a>>| {
            let mut tables = DeTable::new();
            for (key, value) in node.get_ref().as_table()? {
                if !node_keys(key.get_ref()).is_empty() {
                    tables.insert(key.clone(), value.clone());
                }
            }
            let root = (!tables.is_empty()).then(|| Spanned::new(node.span(), DeValue::Table(tables)))?;
            Some(File { name: self.name, text: self.text, line_ends: Rc::clone(&self.line_ends), root })
        };
        nodes.map(|nodes| nodes.iter().map(of_node).collect()).unwrap_or_default()
    }

    /// An error about the value at `span`. If the value is a secret, the message contains only what was expected, not
    /// what was found.
    fn refuse(&self, span: Range<usize>, what: &str) -> ConfigError {
        let mut shown = self.text.as_bytes().to_vec();
        // The root of `of_nodes` is only a part of the text, and the line may have other keys.
        if let Ok(whole) = DeTable::parse(self.text) {
            hide_secrets(&mut shown, "", &Spanned::new(whole.span(), DeValue::Table(whole.into_inner())));
        }
        hide_secrets(&mut shown, "", &self.root);
        let what = match what.rsplit_once(", expected ") {
            Some((_, expected)) if shown.get(span.clone()).is_some_and(|bytes| bytes.contains(&0)) => {
                format!("invalid value, expected {expected}")
            }
            _ => what.to_owned(),
        };
        let marked = String::from_utf8_lossy(shown.get(span.clone()).unwrap_or_default());
        let hint = invisible::in_text(marked.lines().next().unwrap_or_default()).unwrap_or_default();
        ConfigError::at(self.name, &String::from_utf8_lossy(&shown), span, &(what + &hint))
    }

    /// `file:line` of the position `at`.
    fn line(&self, at: usize) -> String {
        format!("{}:{}", self.name, self.line_ends.partition_point(|end| *end < at) + 1)
    }

    /// The position of the value at `path`. A number in the path is the index in a list.
    fn find(&self, path: &[&str]) -> Option<Range<usize>> {
        self.value(path).map(Spanned::span)
    }

    fn value(&self, path: &[&str]) -> Option<&Spanned<DeValue<'a>>> {
        path.iter().try_fold(&self.root, |value, step| match value.get_ref() {
            DeValue::Table(table) => table.get(*step),
            DeValue::Array(items) => items.get(step.parse::<usize>().ok()?),
            _ => None,
        })
    }
}

/// The remedy for a table or a key that `text` has for the second time at the offset `at`.
fn duplicate_hint(text: &str, at: usize) -> String {
    let start = text.get(..at).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
    let bare = |line: &str| line.split('#').next().unwrap_or_default().replace([' ', '\t', '"', '\''], "");
    let line = bare(text[start..].lines().next().unwrap_or_default());
    if !line.starts_with('[') {
        return "; this table has the key already: keep only one of the two".to_owned();
    }
    if line.trim_matches(['[', ']']) == "node" {
        return "; begin every node with [[node]], in double brackets".to_owned();
    }
    let first = text[..start].lines().zip(1..).filter(|(earlier, _)| bare(earlier) == line).last();
    let place = first.map_or("earlier in the file".to_owned(), |(_, number)| format!("in line {number}"));
    format!("; this table already begins {place}: move these keys there, and remove this header")
}

/// The position of an error, and the message.
type InvalidValue = (Range<usize>, String);

/// Checks and normalizes what serde's derive does not: it would accept a list of values as a table, and a dotted
/// property as a table of tables.
fn prepare(source: &str, tables: &mut DeTable<'_>) -> Result<(), InvalidValue> {
    for (key, value) in tables.iter() {
        match (key.get_ref().as_ref(), value.get_ref()) {
            ("node", DeValue::Array(nodes)) if nodes.iter().all(|node| node.get_ref().is_table()) => {}
            ("node", _) => {
                return Err((
                    key.span(),
                    "node is not a list of tables: write [[node]] with double brackets".to_owned(),
                ));
            }
            (_, DeValue::Table(_)) => {}
            (name, _) => {
                let table = if name.contains('.') { PROPERTIES } else { "[kafka]" };
                let what = format!(
                    "the key \"{name}\" is not in a table: write each key below a table header in single brackets, such as {table}"
                );
                return Err((key.span(), what));
            }
        }
    }
    // A file without `[[node]]` keeps the nodes of the files before it.
    if tables.get("node").and_then(|nodes| nodes.get_ref().as_array()).is_some_and(|nodes| nodes.is_empty()) {
        tables.remove("node");
    }
    for (_, value) in tables.iter_mut() {
        match value.get_mut() {
            DeValue::Table(keys) => flatten_within(source, keys)?,
            DeValue::Array(nodes) => {
                for node in nodes.iter_mut() {
                    if let DeValue::Table(keys) = node.get_mut() {
                        flatten_within(source, keys)?;
                        prepare_node_keys(source, keys)?;
                    }
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Refuses a key of another table in a `[[node]]`, unless it may differ by node.
fn prepare_node_keys(source: &str, node: &mut DeTable<'_>) -> Result<(), InvalidValue> {
    for (table, keys) in node.iter_mut() {
        let (table, allowed) = (table.get_ref(), node_keys(table.get_ref()));
        let DeValue::Table(keys) = keys.get_mut() else { continue };
        if allowed.is_empty() {
            continue;
        }
        if let Some((key, _)) = keys.iter().find(|(key, _)| !allowed.contains(&key.get_ref().as_ref())) {
            // Some properties begin with the name of a table, such as `controller.quorum.fetch.timeout.ms`.
            let after = source.get(key.span().end..).unwrap_or_default();
            if after.starts_with('.') && ["controller", "zookeeper"].contains(&table.as_ref()) {
                let what = format!("a [[node]] has no such key; Kafka's own settings belong under {PROPERTIES}");
                return Err((key.span(), what));
            }
            let what = format!(
                "a [[node]] cannot set {table}.{}: write it below [{table}]; of that table, only these keys can differ by node: {}",
                key.get_ref(),
                allowed.join(", ")
            );
            return Err((key.span(), what));
        }
        flatten_within(source, keys)?;
    }
    Ok(())
}

fn flatten_within(source: &str, keys: &mut DeTable<'_>) -> Result<(), InvalidValue> {
    for name in ["properties", "environment", "levels", "sha512"] {
        if let Some(DeValue::Table(table)) = keys.get_mut(name).map(Spanned::get_mut) {
            let mut flat = DeTable::new();
            flatten((name == "properties").then_some(source), "", table, &mut flat)?;
            *table = flat;
        }
    }
    Ok(())
}

/// Merges files; each overrides the ones before it. An error is reported in the last file. To get the right file and
/// line, first call this with the defaults and one file.
pub(super) fn tables<'f, 'a: 'f>(files: impl IntoIterator<Item = &'f File<'a>>) -> Result<Tables, ConfigError> {
    let mut tables = DeTable::new();
    let mut last = None;
    for file in files {
        if let DeValue::Table(table) = file.root.get_ref() {
            merge(&mut tables, table);
        }
        last = Some(file);
    }
    Tables::deserialize(Deserializer::from(Spanned::new(0..0, tables))).map_err(|error| {
        let text = error.to_string().replace("unknown field", "unknown key").replace("unknown variant", "found");
        let after = last.zip(error.span()).and_then(|(file, span)| file.text.get(span.end..)).unwrap_or_default();
        let what = match text.trim_end().rsplit_once("\nin ") {
            Some((message, key)) => {
                format!("{key}: {message}{}", properties_hint(key, message, after).unwrap_or_default())
            }
            None => format!("{}{}", text.trim_end(), properties_hint("", &text, after).unwrap_or_default()),
        };
        last.map_or_else(|| ConfigError::new(&what), |file| file.refuse(error.span().unwrap_or_default(), &what))
    })
}

/// Says where a property belongs, if `message` is about an unknown key that looks like one. `after` is the text
/// that follows the key: of `num.partitions` without quotes, only `num` is the key.
fn properties_hint(table: &str, message: &str, after: &str) -> Option<String> {
    // Of `advertised.listeners`, the first part is a key of kafka-node.
    if table.ends_with(".advertised`") && after.starts_with(".listeners") {
        return Some(format!("; Kafka's own settings belong under {PROPERTIES}"));
    }
    let key = message.strip_prefix("unknown key `")?.split('`').next()?;
    let is_header = after.chars().find(|c| ['=', ']'].contains(c)) == Some(']');
    let has_dot = !is_header && (key.contains('.') || after.starts_with('.'));
    let table = table.trim_matches('`');
    let (program, home) = match table {
        // These are tables of kafka-node with which no property of Kafka begins.
        _ if ["actions", "watchdog", "disks", "stop", "reboot", "paths", "readiness", "http"].contains(&key) => {
            return None;
        }
        "zookeeper" if has_dot => {
            return Some(format!(
                "; ZooKeeper's own settings belong under [zookeeper.properties], and Kafka's under {PROPERTIES}"
            ));
        }
        "zookeeper" if key.contains(char::is_uppercase) => ("ZooKeeper", "[zookeeper.properties]".to_owned()),
        "controller" if has_dot => {
            ("Kafka", format!("{PROPERTIES}, or under [controller.properties] for the controllers alone"))
        }
        "node" if has_dot => (
            "Kafka",
            format!("{PROPERTIES}: move the line there, or begin it with \"properties.\" for this node alone"),
        ),
        _ if has_dot => ("Kafka", PROPERTIES.to_owned()),
        _ => return None,
    };
    Some(format!("; {program}'s own settings belong under {home}"))
}

/// Overrides `under` key by key; a list is replaced as a whole.
fn merge<'a>(under: &mut DeTable<'a>, over: &DeTable<'a>) {
    for (key, value) in over {
        match (under.get_mut(key.get_ref().as_ref()).map(Spanned::get_mut), value.get_ref()) {
            (Some(DeValue::Table(under)), DeValue::Table(over)) => merge(under, over),
            _ => drop(under.insert(key.clone(), value.clone())),
        }
    }
}

/// Turns properties into texts under their full names. TOML reads `num.partitions = 3` without quotes as a table `num`,
/// but the operator means the property. `source` is the text of the file, if values may refer to files: only the braces
/// distinguish `a = { file = ..}` from the property `a.file`.
fn flatten<'a>(
    source: Option<&str>,
    path: &str,
    table: &DeTable<'a>,
    flat: &mut DeTable<'a>,
) -> Result<(), InvalidValue> {
    for (key, value) in table {
        let name = if path.is_empty() { key.get_ref().to_string() } else { format!("{path}.{}", key.get_ref()) };
        let text = match value.get_ref() {
            DeValue::Table(inner) => {
                let is_inline =
                    source.and_then(|text| text.get(value.span())).is_some_and(|text| text.starts_with('{'));
                let found =
                    if is_inline { reference(&name, inner).map_err(|what| (value.span(), what))? } else { None };
                if found.is_none() {
                    flatten(source, &name, inner, flat)?;
                    continue;
                }
                found
            }
            DeValue::String(text) if !text.contains('\0') => Some(text.to_string()),
            DeValue::Boolean(flag) => Some(flag.to_string()),
            DeValue::Integer(number) => {
                i64::from_str_radix(number.as_str(), number.radix()).ok().map(|number| number.to_string())
            }
            // Excludes `nan` and `inf`.
            DeValue::Float(number) if !number.as_str().contains(['n', 'N']) => {
                Some(number.as_str().trim_start_matches('+').to_owned())
            }
            _ => None,
        };
        // Other characters would change the meaning of the line in the rendered file.
        let plain = |c: char| c.is_ascii_graphic() && !matches!(c, '=' | ':' | '#' | '!' | '\\');
        if name.is_empty() || name.len() > 200 || !name.chars().all(plain) {
            return Err((
                key.span(),
                "this is not the name of a property: write a name such as \"num.partitions\"".to_owned(),
            ));
        }
        let Some(text) = text else {
            let what = format!(
                "the property \"{name}\" cannot have this value: use a text, a number or a boolean, such as \"a,b\", 3 or true"
            );
            return Err((value.span(), what));
        };
        let text = Spanned::new(value.span(), DeValue::String(text.into()));
        if flat.insert(Spanned::new(key.span(), name.clone().into()), text).is_some() {
            return Err((key.span(), format!("the property \"{name}\" is set twice: remove one of the lines")));
        }
    }
    Ok(())
}

/// Overwrites every secret value with NUL. A value is a secret if its key or its own text says so.
fn hide_secrets(shown: &mut [u8], path: &str, value: &Spanned<DeValue<'_>>) {
    let must_hide = match value.get_ref() {
        DeValue::Table(table) => {
            return table
                .iter()
                .for_each(|(key, value)| hide_secrets(shown, &format!("{path}.{}", key.get_ref()), value));
        }
        DeValue::Array(items) => return items.iter().for_each(|item| hide_secrets(shown, path, item)),
        DeValue::String(text) => {
            let is_shown = match (path.split_once(".environment."), path.split_once(".properties.")) {
                (Some((_, name)), _) => may_show_variable(name, text),
                (None, Some((_, name))) => may_show(name, text),
                (None, None) => !path.ends_with(".jvm_options") || masked(text) == *text,
            };
            !is_shown || is_secret(path) || names_password(text) || contains_secret(text)
        }
        _ => is_secret(path),
    };
    if must_hide && let Some(bytes) = shown.get_mut(value.span()) {
        bytes.iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = 0);
    }
}

/// The text of a file that is not valid TOML, without secrets. A syntax error can make a secret part of any later line.
/// So everything from the first line that may have one is hidden, up to the next table that kafka-node knows.
fn hidden_by_words<'a>(text: &'a str) -> String {
    let (mut hides, mut table) = (false, "");
    let line = |line: &'a str| {
        hides &= !(line.starts_with('[') && DEFAULT_FILE.lines().any(|default_line| default_line == line.trim_end()));
        let plain = line.replace(['"', '\'', '[', ']', '{', '}'], " ");
        let (key, value) = plain.split_once('=').map_or(("", plain.trim()), |(key, value)| (key.trim(), value.trim()));
        if line.starts_with('[') && key.is_empty() {
            table = line;
        } else {
            let is_in = |name: &str| table.contains(name) || key.contains(name);
            hides |= is_in("environment") && !key.is_empty() && !may_show_variable(key, value)
                || is_in("properties") && !key.is_empty() && !may_show(key, value)
                || plain.split([' ', ',']).any(|word| word.starts_with('-') && masked(word.trim()) != word.trim());
        }
        hides |= names_password(line) || contains_secret(&plain);
        if hides { line.bytes().map(|byte| if byte == b'\n' { '\n' } else { '\0' }).collect() } else { line.to_owned() }
    };
    text.split_inclusive('\n').map(line).collect()
}

/// All files, in the order in which they override each other.
pub(super) struct Files<'a>(pub Vec<File<'a>>);

impl Files<'_> {
    /// The last file that sets a value at `path`, and the position in it.
    fn find(&self, path: &[&str]) -> Option<(&File<'_>, Range<usize>)> {
        // A list of nodes replaces the lists of earlier files.
        let nodes = self.0.iter().rposition(|file| path.first() == Some(&"node") && file.find(&["node"]).is_some());
        self.0.iter().skip(nodes.unwrap_or(0)).rev().find_map(|file| Some((file, file.find(path)?)))
    }

    /// Whether the value at `path` is written as a table.
    pub fn is_table(&self, path: &[&str]) -> bool {
        self.find(path).and_then(|(file, _)| file.value(path)).is_some_and(|value| value.get_ref().is_table())
    }

    /// An error at the first of `paths` that a file contains. Defaults have no line.
    pub fn refuse(&self, paths: &[&[&str]], what: &str) -> ConfigError {
        match paths.iter().find_map(|path| self.find(path)) {
            Some((file, span)) => file.refuse(span, what),
            None => ConfigError::new(what),
        }
    }

    /// `file:line` of the value at `path`; empty for a default.
    pub fn line(&self, path: &[&str]) -> String {
        self.find(path).map_or_else(String::new, |(file, span)| file.line(span.start))
    }

    /// The same for each key of `[table.properties]`, in one pass over the files.
    pub fn property_lines(&self, table: &str) -> BTreeMap<String, String> {
        let mut lines = BTreeMap::new();
        for file in &self.0 {
            let Some(DeValue::Table(properties)) = file.value(&[table, "properties"]).map(Spanned::get_ref) else {
                continue;
            };
            for (key, value) in properties {
                lines.insert(key.get_ref().to_string(), file.line(value.span().start));
            }
        }
        lines
    }

    /// A warning about the first of `paths` that a file contains.
    pub fn warning(&self, paths: &[&[&str]], text: String) -> ConfigWarning {
        let place = paths.iter().map(|path| self.line(path)).find(|place| !place.is_empty());
        ConfigWarning { place: place.unwrap_or_default(), ..ConfigWarning::of_all(text) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_error_becomes_one_line_with_its_place() {
        assert_eq!(ConfigError::new("a.toml is not a regular file").one_line(), "a.toml is not a regular file");
        let error = crate::config::written::<toml::Table>("a.toml", b"a = 1\nb = ?\n").expect_err("invalid TOML");
        let line = error.one_line();
        assert!(line.starts_with("a.toml:2:") && line.contains(": invalid TOML: "), "{line}");
        assert!(!line.contains(char::is_control), "{line}");
    }
}
