//! `kafka-node import`: reads the files of a node that was set up by hand, and writes an equivalent `kafka-node.toml`
//! and a report.
//!
//! The program finds each service that runs, or that a unit would start, as one [`Jvm`]. `nodes`, `broker` and `jvms`
//! convert its settings into a [`Draft`], the new configuration. `lines` renders the draft and compares each old
//! property with the result: a property that differs is passed through or reported. Import writes no configuration that
//! does not render to the same effective values. [`merge`] merges the files of several nodes. Import never guesses: it
//! refuses settings that one configuration cannot express.

mod broker;
pub mod controller;
mod draft;
pub mod environment;
mod join;
pub mod jvms;
mod lines;
pub mod logging;
mod nodes;
pub mod options;
pub mod properties;
pub mod scripts;
mod shell;
pub mod unit;
mod voters;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use serde::Serialize;

use crate::config::{HIDDEN, may_show};
use crate::model::Role;

use super::service::Jvm;
use super::surroundings::Surroundings;

use draft::Draft;

pub use controller::is_combined;
pub use join::join as merge;
pub use lines::{is_same, known};
pub use properties::{as_property, data, effective};
pub use shell::ReadFile;
pub use unit::words as split_words;
pub use voters::VOTERS;

/// The contents of a file.
pub struct FileContent {
    /// The path, for messages.
    pub path: String,
    pub bytes: Vec<u8>,
}

/// Properties as the service reads them: the last of two equal keys wins, and whitespace around values is removed.
pub type Effective = BTreeMap<String, String>;

/// One service of the node.
pub struct Service {
    /// The JVM that runs, or that a unit would start.
    pub jvm: Jvm,
    pub text: FileContent,
    /// The properties in `text`, with the overrides from the command line. Directories are absolute paths.
    pub properties: Effective,
    /// The controllers' entry of `listeners` and of `advertised.listeners`, which a broker's `properties` lack.
    pub controller_listeners: Effective,
    /// The `myid` or `meta.properties` file of each data directory that has one. It identifies the server that owns the
    /// data.
    pub identity: Vec<FileContent>,
    /// The file `quorum-state` beside the metadata log, with KRaft.
    pub quorum_state: Option<FileContent>,
    /// The voters in the metadata log, if there is such a log.
    pub voters: Option<Vec<Voter>>,
    /// `text` was modified after the service had started.
    pub changed: bool,
    /// The text of its log4j file, if that exists.
    pub log4j_text: Option<String>,
    /// The home of its Java, if the operator has named it, or kafka-node would choose another one.
    pub java: Option<String>,
    pub surroundings: Surroundings,
}

/// A voter in a metadata log.
pub struct Voter {
    pub id: i32,
    /// Listener name, host and port.
    pub endpoints: Vec<(String, String, u16)>,
}

/// Something that import found but cannot interpret, and why that matters.
pub type Warning = (String, String);

/// Everything that import found on a node.
#[derive(Default)]
pub struct Found {
    /// At most one service of each role. A JVM with broker and controller has the role of the broker.
    pub services: Vec<Service>,
    /// The host name of this machine: full, then short.
    pub host_names: Vec<String>,
    /// `/etc/hosts`, as pairs of address and name.
    pub hosts: Vec<(String, String)>,
    /// The addresses of the network interfaces.
    pub addresses: Vec<IpAddr>,
    /// Memory in bytes, if known.
    pub memory: Option<u64>,
    /// The number of processors; 0 if unknown.
    pub cores: u32,
    /// The release of Kafka in the installation of the broker or controller.
    pub release: Option<String>,
    pub warnings: Vec<Warning>,
}

impl Found {
    fn service(&self, role: Role) -> Option<&Service> {
        self.services.iter().find(|service| service.jvm.role == role)
    }

    /// The JVM with both broker and controller.
    fn combined(&self) -> Option<&Service> {
        self.service(Role::Kafka).filter(|service| is_combined(&service.properties))
    }

    /// The JVM in which the controller runs.
    fn controller(&self) -> Option<&Service> {
        self.combined().or_else(|| self.service(Role::Controller))
    }

    fn file(&self, role: Role) -> Option<&Effective> {
        self.service(role).map(|service| &service.properties)
    }

    /// The value of a property; empty if it is not set.
    fn property(&self, role: Role, key: &str) -> &str {
        self.file(role).and_then(|file| file.get(key)).map_or("", String::as_str)
    }

    /// Whether the cluster uses controllers (KRaft) instead of ZooKeeper.
    pub fn kraft(&self) -> bool {
        self.services.iter().any(|service| service.properties.contains_key("process.roles"))
    }
}

/// The result of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The configuration; `None` if a setting cannot be imported.
    pub toml: Option<String>,
    /// All notes of the report, sorted by kind.
    pub notes: Vec<Note>,
    /// `toml` contains values that may be secrets.
    pub secrets: bool,
    /// The configuration with these values hidden.
    pub shown_toml: String,
}

/// The kinds of notes, in the order of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum NoteKind {
    /// The setting is in the configuration.
    Taken,
    /// The setting is not in the configuration, because kafka-node does the same by default or decides it itself.
    LeftOut,
    /// The setting applies only to this node; other nodes have other values.
    ByNode,
    /// The operator must check this.
    Dangerous,
    /// The setting cannot be imported, so no configuration is written.
    Refused,
}

/// One note of the report. Secrets are masked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Note {
    /// The kind of note.
    pub kind: NoteKind,
    /// The property that the note is about, with the suffix "(controller)" for a controller's property; empty if the
    /// note is about no property.
    pub key: String,
    /// What import found.
    pub what: String,
    /// What import did with it; or why it matters, and what to do.
    pub why: String,
}

/// An import in progress.
struct Import<'a> {
    found: &'a Found,
    draft: Draft,
    notes: Vec<Note>,
}

/// Creates the configuration from what was `found` on a node.
pub fn convert(found: &Found) -> Imported {
    let mut import = Import { found, draft: Draft::default(), notes: Vec::new() };
    import.check_files();
    let source_nodes = match import.nodes() {
        _ if import.refused() => String::new(),
        Err((what, why)) => {
            import.refuse(what, why);
            String::new()
        }
        Ok(me) => {
            import.broker(&me);
            import.controller_bind(&me);
            import.controller_security(&me);
            import.jvms();
            import.lines(&me);
            me.name
        }
    };
    Imported::new(&import.draft, &source_nodes, import.notes)
}

impl Imported {
    fn new(draft: &Draft, source_nodes: &str, mut notes: Vec<Note>) -> Imported {
        // Group the notes that have the same reason.
        let mut first_with_reason = BTreeMap::new();
        for (at, note) in notes.iter().enumerate() {
            first_with_reason.entry(note.why.clone()).or_insert(at);
        }
        notes.sort_by_key(|note| (note.kind, first_with_reason.get(&note.why).copied()));
        let refused = notes.last().is_some_and(|worst| worst.kind == NoteKind::Refused);
        let toml = (!refused).then(|| draft.toml(source_nodes));
        let shown_toml = draft.shown().toml(source_nodes);
        Imported { secrets: toml.as_ref().is_some_and(|toml| *toml != shown_toml), toml, notes, shown_toml }
    }
}

impl Import<'_> {
    /// Adds a note. `what` is printed as it is, so the caller must mask secrets.
    fn note(&mut self, kind: NoteKind, key: &str, what: impl Into<String>, why: impl Into<String>) {
        self.notes.push(Note { kind, key: key.to_owned(), what: what.into(), why: why.into() });
    }

    fn warn(&mut self, what: impl Into<String>, why: impl Into<String>) {
        self.note(NoteKind::Dangerous, "", what, why);
    }

    fn refuse(&mut self, what: impl Into<String>, why: impl Into<String>) {
        self.note(NoteKind::Refused, "", what, why);
    }

    fn refused(&self) -> bool {
        self.notes.iter().any(|note| note.kind == NoteKind::Refused)
    }
}

/// `key=value` for printing, with secrets masked and control characters replaced.
fn shown(key: &str, value: &str) -> String {
    printable(&format!("{key}={}", if may_show(key, value) { value } else { HIDDEN }))
}

fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '?' } else { c }).collect()
}

/// Prints the report.
impl fmt::Display for Imported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut before = None;
        for (at, note) in self.notes.iter().enumerate() {
            if before != Some(note.kind) {
                let heading = match note.kind {
                    NoteKind::Taken => "imported",
                    NoteKind::LeftOut => "left out, because kafka-node has the same default or sets the value itself",
                    NoteKind::ByNode => "only for this node",
                    NoteKind::Dangerous => "check these: unsafe, or different from before",
                    NoteKind::Refused => "cannot be imported",
                };
                writeln!(f, "{}{heading}:", if before.is_some() { "\n" } else { "" })?;
                before = Some(note.kind);
            }
            writeln!(f, "  {}", note.what)?;
            if self.notes.get(at + 1).is_none_or(|next| (next.kind, &next.why) != (note.kind, &note.why)) {
                writeln!(f, "      {}", note.why.trim_end().replace('\n', "\n      "))?;
            }
        }
        if self.secrets {
            let keep = "only root and the group kafka should be able to read that file (mode 0640)";
            writeln!(f, "\nThis report hides values of the configuration that may be secrets: {keep}.")?;
        }
        Ok(())
    }
}
