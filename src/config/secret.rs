//! Which keys and texts contain secrets, how they are printed, and the list of secret values that no log may show. Code
//! that prints a property or a command line calls it.
//!
//! For text that kafka-node prints itself, the key tells whether the value is a secret. The output of a JVM can only be
//! searched for the secret values.
//!
//! Absent on purpose: masking the output (`logs`), and secrets in files that the configuration refers to, such as key
//! stores and JAAS files.

use std::fmt;

use crate::model::Role;

use super::secret_files::{FROM_FILE, why_unread};
use super::valid::{Config, JvmOption, Property};

/// If a key contains one of these words, its value is a secret. Kafka hides the values of the same keys in its own log.
const WORDS: [&str; 14] = [
    "password",
    "passwd",
    "passphrase",
    "jaas",
    "secret",
    "credential",
    "master.key",
    "keystore.key",
    "private.key",
    "privatekey",
    "api.key",
    "apikey",
    // For ZooKeeper's -Dzookeeper.DigestAuthenticationProvider.superDigest=super:..
    "superdigest",
    "access.key",
];

/// Printed instead of a secret.
pub const HIDDEN: &str = "…";

/// Whether the value of this key or JVM option must never be printed.
pub fn is_secret(key: &str) -> bool {
    secret_word_end(key).is_some()
}

impl Property {
    /// The value, or [`HIDDEN`] if it is a secret.
    pub fn shown(&self) -> &str {
        let hides = is_secret(&self.key) || contains_secret(&self.value) || self.place.contains(FROM_FILE);
        if hides { HIDDEN } else { &self.value }
    }
}

impl fmt::Debug for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={} ({})", self.key, self.shown(), self.place)
    }
}

impl JvmOption {
    /// The option with secrets hidden.
    pub fn shown(&self) -> String {
        masked(&self.text)
    }
}

impl fmt::Debug for JvmOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.shown(), self.place)
    }
}

/// Hides the value of `key=value` if it is a secret. Works for properties, JVM options and arguments of any program.
pub fn masked(text: &str) -> String {
    match split_pair(text) {
        Some((key, value)) if is_secret(key) || contains_secret(value) => format!("{key}={HIDDEN}"),
        Some(_) => text.to_owned(),
        // `-Dpassword:x`, `https://user:password@host`: without a key, hide the whole text.
        None if contains_secret(text) => HIDDEN.to_owned(),
        None => text.to_owned(),
    }
}

/// A command line with secrets hidden: in each argument, and in the argument after an option such as `--password`.
pub fn masked_command<'a>(arguments: impl IntoIterator<Item = &'a str>) -> String {
    let mut shown = Vec::new();
    let mut names_next = false;
    for argument in arguments {
        let hides = std::mem::take(&mut names_next) && !argument.starts_with('-');
        shown.push(if hides { HIDDEN.to_owned() } else { masked(argument) });
        names_next = argument.starts_with('-') && !argument.contains(['=', ':']) && is_secret(argument);
    }
    shown.join(" ")
}

/// Splits at the first `=` without a backslash before it, because a rendered key may contain `\=`.
fn split_pair(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    let end = text.find(|c| {
        let separates = c == '=' && !escaped;
        escaped = c == '\\' && !escaped;
        separates
    })?;
    Some((text.get(..end)?, text.get(end + 1..)?))
}

/// Whether a value contains a secret although its key does not say so: `a password=x`, `{"secret": "x"}`, or a URL with
/// a password. A path that only contains such a word is not a secret.
pub(super) fn contains_secret(value: &str) -> bool {
    secret_word_end(value).is_some_and(|end| value.get(end..).unwrap_or("").contains(['=', ':']))
        || url_passwords(value).next().is_some()
}

/// The password of each `scheme://user:password@host` in the value.
fn url_passwords(value: &str) -> impl Iterator<Item = &str> {
    value.split("://").skip(1).filter_map(|rest| {
        let authority = rest.split(['/', ',', ' ']).next().unwrap_or("");
        Some(authority.rsplit_once('@')?.0.split_once(':')?.1)
    })
}

/// The position after the first word that indicates a secret.
pub(super) fn secret_word_end(text: &str) -> Option<usize> {
    let lower = text.to_ascii_lowercase();
    WORDS.iter().filter_map(|word| lower.find(word).map(|at| at + word.len())).min()
}

/// Minimum length in bytes of a secret that is hidden in logs. Shorter values occur in many ordinary words: hiding them
/// would make the log unreadable and protect little.
const SHORTEST: usize = 4;
/// Keys with this prefix contain the word `password`, but their values are numbers and names of algorithms. Only those
/// that end with `secret` are secrets.
const ENCODER: &str = "password.encoder.";
/// Values that are never secrets, but occur often in logs.
const COMMON: [&str; 5] = ["true", "false", "null", "none", "required"];
/// Options of JAAS's PlainLoginModule with this prefix contain the passwords of a listener's users: `user_alice="..."`.
const USER: &str = "user_";

impl Config {
    /// Values that no log may show: those of secret properties, variables and JVM options of all services, and the
    /// passwords inside them (`password="..."` in a `sasl.jaas.config`). Each occurs once, as written in the file and
    /// also without its backslashes. The longest is first, so that a value that contains another one is hidden first.
    pub fn secret_values(&self) -> Vec<String> {
        let mut found = FoundSecrets::default();
        let node = self.this_node();
        let variables =
            self.kafka.environment.iter().chain(&self.zookeeper.environment).chain(&self.controller.environment);
        let other_member = self.other_member().into_iter().flat_map(|other| &other.this_node().member_properties);
        let members = node.member_properties.iter().chain(other_member);
        for property in node.properties.iter().chain(members).chain(variables).chain(&self.secrets.provided) {
            found.pair(&property.key, &property.value);
            if property.place.contains(FROM_FILE) {
                found.add(&property.value);
            }
        }
        Role::ALL.into_iter().flat_map(|role| self.jvm(role).1).for_each(|option| found.option(&option.text));
        found.longest_first()
    }
}

/// Like [`Config::secret_values`], for a JVM whose configuration cannot be read: from its properties, and from its
/// arguments and variables.
pub fn secret_values<'a>(properties: &[(String, String)], options: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut found = FoundSecrets::default();
    properties.iter().for_each(|(key, value)| found.pair(key, value));
    options.for_each(|option| found.option(option));
    found.longest_first()
}

#[derive(Debug, Default)]
struct FoundSecrets {
    values: Vec<String>,
}

impl FoundSecrets {
    fn longest_first(mut self) -> Vec<String> {
        self.values.sort_by(|one, other| other.len().cmp(&one.len()).then_with(|| one.cmp(other)));
        self.values.dedup();
        self.values
    }

    fn option(&mut self, text: &str) {
        match text.split_once('=') {
            Some((key, value)) => self.pair(key, value),
            None => self.within(text),
        }
    }

    fn pair(&mut self, key: &str, value: &str) {
        let harmless = key.starts_with(ENCODER) && !key.ends_with("secret");
        // JSON has no `name=value` pairs, so the whole text is hidden.
        if (is_secret(key) && !harmless) || (contains_secret(value) && value.contains("\":")) {
            self.add(value);
        }
        self.within(value);
        url_passwords(value).for_each(|password| self.add(password));
    }

    /// Adds the secrets in the `name=value` pairs of a text. The values may be in quotes.
    fn within(&mut self, text: &str) {
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('=') {
            let name =
                before.trim_end().rsplit(|c: char| c.is_whitespace() || ",;{\"'=".contains(c)).next().unwrap_or("");
            let (value, remainder) = one_value(after);
            if is_secret(name) || name.starts_with(USER) {
                self.add(value);
            }
            rest = remainder;
        }
    }

    fn add(&mut self, value: &str) {
        let value = value.trim();
        // `${file:/etc/kafka/secrets:key}` refers to a secret, but is not one.
        let refers = value.starts_with("${") || why_unread(value).is_some();
        if value.len() < SHORTEST || refers || COMMON.contains(&value.to_ascii_lowercase().as_str()) {
            return;
        }
        self.values.push(value.to_owned());
        let plain = without_backslashes(value);
        if plain != value && plain.len() >= SHORTEST {
            self.values.push(plain);
        }
    }
}

/// The value at the beginning of `text`, without its quotes, and the rest of the text.
fn one_value(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let quote = text.chars().next().filter(|c| matches!(c, '"' | '\''));
    let Some(quote) = quote else {
        let end = text.find(|c: char| c.is_whitespace() || matches!(c, ';' | ',' | '=')).unwrap_or(text.len());
        return text.split_at(end);
    };
    let inner = text.get(1..).unwrap_or("");
    let mut escaped = false;
    let end = inner.find(|c| {
        let closes = c == quote && !escaped;
        escaped = c == '\\' && !escaped;
        closes
    });
    let end = end.unwrap_or(inner.len());
    (inner.get(..end).unwrap_or(""), inner.get(end + 1..).unwrap_or(""))
}

fn without_backslashes(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        plain.extend(if c == '\\' { chars.next() } else { Some(c) });
    }
    plain
}
