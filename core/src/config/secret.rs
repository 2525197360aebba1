//! Which keys and texts contain secrets, how they are printed, and the list of secret values that no log may show. Code
//! that prints a property, a variable or a command line calls it.
//!
//! kafka-node itself prints only the harmless `printable_values`. The output of a JVM can only be searched for
//! values, so there it hides those that are known to be secrets: hiding an ordinary word would ruin the log.
//!
//! Absent on purpose: masking the output (`logs`), and secrets in files that the configuration refers to, such as key
//! stores and JAAS files.

use std::fmt;

use crate::model::Role;

use super::passwords::{WORDS, contains_password, url_users};
use super::printable_values;
use super::secret_files::{FROM_FILE, why_unread};
use super::valid::{Config, JvmOption, Property};

/// These words make a secret only at the end of a name: `sas.token` is one, `delegation.token.max.lifetime.ms` is not.
const ENDINGS: &str = "token tokens key keys pass pw pwd pin salt sig signature hmac license licence userinfo \
    connectionstring authorization bearer jwt cookie headers dsn webhook";

/// Printed instead of a secret.
pub const HIDDEN: &str = "…";

/// Whether the name of a property, a variable or a JVM option says that its value is a secret. Case, separators and a
/// number at the end make no difference.
pub fn is_secret(key: &str) -> bool {
    let letters = |text: &str| text.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphabetic(), "");
    let key = letters(key);
    WORDS.iter().any(|word| key.contains(&letters(word))) || ENDINGS.split_whitespace().any(|word| key.ends_with(word))
}

/// Whether the value of a property or a JVM option may be printed.
pub fn may_show(key: &str, value: &str) -> bool {
    !is_secret(key) && !contains_secret(value) && printable_values::is_setting(key, value)
}

/// Whether the value of an environment variable may be printed.
pub fn may_show_variable(name: &str, value: &str) -> bool {
    printable_values::is_variable(name) && !contains_secret(value)
}

impl Property {
    /// The value, or [`HIDDEN`] if it may be a secret.
    pub fn shown(&self) -> &str {
        if may_show(&self.key, &self.value) { self.unless_secret() } else { HIDDEN }
    }

    /// The value, or [`HIDDEN`] if it is known to be a secret. For code that prints at most the paths in it.
    pub fn unless_secret(&self) -> &str {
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

    /// As [`Property::unless_secret`].
    pub fn unless_secret(&self) -> String {
        if contains_secret(&self.text) { self.shown() } else { self.text.clone() }
    }
}

impl fmt::Debug for JvmOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.shown(), self.place)
    }
}

/// Hides the value of `key=value` if it may be a secret. Works for properties, JVM options and arguments of any
/// program. A key in capitals is a variable.
pub fn masked(text: &str) -> String {
    match split_pair(text) {
        // The `=` is part of a secret: `https://user:pass=word@host`.
        Some((key, _)) if key.contains("://") || contains_secret(key) && !key.starts_with("-X") => HIDDEN.to_owned(),
        Some((key, value)) if !key.starts_with('-') && !key.contains(char::is_lowercase) => masked_variable(key, value),
        Some((key, value)) if !may_show(key, value) => format!("{key}={HIDDEN}"),
        // `-Dpassword:x`, `https://user:password@host`: without a key, hide the whole text.
        None if contains_secret(text) => HIDDEN.to_owned(),
        Some(_) | None => text.to_owned(),
    }
}

/// `name=value` of an environment variable, for printing.
pub fn masked_variable(name: &str, value: &str) -> String {
    format!("{name}={}", if may_show_variable(name, value) { value } else { HIDDEN })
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

/// As [`masked_command`], for a line of a script or a unit. Quotes keep a value together only if they follow its name:
/// other quotes may contain a whole command.
pub fn masked_line(line: &str) -> String {
    let (mut quote, mut has_name) = (None, false);
    let words = line.split(|c: char| {
        match c {
            c if quote == Some(c) => quote = None,
            '"' | '\'' if quote.is_none() && has_name => quote = Some(c),
            '=' => has_name = true,
            _ => {}
        }
        let separates = c.is_whitespace() && quote.is_none();
        has_name &= !separates;
        separates
    });
    masked_command(words.filter(|word| !word.is_empty()))
}

/// Splits at the first `=` without a backslash before it, because a rendered key may contain `\=`.
pub(super) fn split_pair(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    let end = text.find(|c| {
        let separates = c == '=' && !escaped;
        escaped = c == '\\' && !escaped;
        separates
    })?;
    Some((text.get(..end)?, text.get(end + 1..)?))
}

/// Whether a value contains a secret although its key does not say so: `a token=x`, `{"secret": "x"}`, `Bearer x`, or a
/// URL with a user.
pub(super) fn contains_secret(value: &str) -> bool {
    let ends_with_name = |before: &str| is_secret(last_name(before.trim_end_matches(['\\', ' '])));
    let names_secret = |sign: &str| value.rsplit(sign).skip(1).any(ends_with_name);
    contains_password(value)
        || names_secret("=")
        || names_secret("\":")
        || value.starts_with("-D") && names_secret(":")
        || url_users(value).next().is_some()
        || ["Bearer ", "Basic ", "PRIVATE KEY"].iter().any(|mark| value.contains(mark))
}

/// The name at the end of a text.
fn last_name(text: &str) -> &str {
    text.rsplit(|c: char| c.is_whitespace() || ",;{\"'=?&/".contains(c)).next().unwrap_or("")
}

/// Minimum length in bytes of a secret that is hidden in logs. Shorter values occur in many ordinary words: hiding them
/// would make the log unreadable and protect little.
const SHORTEST: usize = 4;
/// Keys with this prefix contain the word `password`, but their values are numbers and names of algorithms. Only those
/// that end with `secret` are secrets.
const ENCODER: &str = "password.encoder.";
/// Values that are never secrets, but occur often in logs.
const COMMON: [&str; 5] = ["true", "false", "null", "none", "required"];
/// Words that Kafka and ZooKeeper log at every start.
const ORDINARY: &str = "admin apache broker client cluster config consumer controller kafka password producer server \
    topic user zookeeper";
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
        let other_member = self.other_member().map(Config::this_node);
        let other_member = other_member.into_iter().flat_map(|it| it.member_properties.iter().chain(&it.properties));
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

    /// The key and the place of each property of this node with a password that the JVMs' ordinary messages contain
    /// too.
    pub fn guessable_secrets(&self) -> Vec<(&str, &str)> {
        let node = self.this_node();
        let is_ordinary = |value: &String| {
            value == node.name.as_str() || ORDINARY.split_whitespace().any(|word| word.eq_ignore_ascii_case(value))
        };
        let has_one = |property: &&Property| {
            let mut found = FoundSecrets::default();
            found.pair(&property.key, &property.value);
            found.values.iter().any(is_ordinary)
        };
        let properties = node.properties.iter().chain(&node.member_properties).filter(has_one);
        let mut found: Vec<_> = properties.map(|it| (it.key.as_str(), it.place.as_str())).collect();
        found.sort_unstable();
        found.dedup_by_key(|(key, _)| *key);
        found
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
        // A user without a password is a token.
        url_users(value).for_each(|user| self.add(user.split_once(':').map_or(user, |(_, password)| password)));
    }

    /// Adds the secrets in the `name=value` pairs of a text. The values may be in quotes.
    fn within(&mut self, text: &str) {
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('=') {
            let name = last_name(before.trim_end());
            let (value, remainder) = one_value(after);
            if is_secret(name) || name.starts_with(USER) {
                self.add(value);
                // In the query of a URL, `&` ends the value.
                self.add(value.split('&').next().unwrap_or(value));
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
