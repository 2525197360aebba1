//! Properties whose value is in a file: `{ file = "/path" }`, or `{ credential = "name" }` for a credential of systemd.
//! `file` parses the reference, and `loader` fills in the value.
//!
//! A file that cannot be read is no error of the configuration: `status` must work for users who may not read secrets,
//! and `setup` runs before the files exist. Such a property gets a marker as its value ([`unread`]), and no service
//! starts with it (`checks::unread_secret`).
//!
//! Absent on purpose: reading the files (`loader`), and Kafka's config providers (`security::providers`).

use std::collections::BTreeMap;
use std::path::PathBuf;

use toml::de::DeTable;

use super::valid::{Config, ConfigWarning, Property};

/// Begins a value that has not been read. No value of an operator can contain this character.
const UNREAD: char = '\0';
/// Marks the `place` (`file:line`) of a property whose value is from a file. Places become comments in the rendered
/// files, so a value is still hidden after its property was removed.
pub const FROM_FILE: &str = "; secret from ";
/// kafka-node needs these properties of every node to validate the configuration, and prints them in messages.
const PUBLIC: [&str; 10] = [
    "advertised.listeners",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "secureClientPort",
    "security.inter.broker.protocol",
    "super.users",
    "zookeeper.ssl.client.enable",
];

/// The secrets of this node that are not in the configuration files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    pub files: Vec<SecretFile>,
    /// The values from Kafka's config providers. Only the supervisor reads them, to hide them in the log.
    pub provided: Vec<Property>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretFile {
    pub path: PathBuf,
    pub is_credential: bool,
    /// Why the file cannot be used, with the property and its line.
    pub problem: Option<String>,
}

/// The value of a property that could not be read for this reason.
pub fn unread(reason: &str) -> String {
    format!("{UNREAD}{reason}")
}

/// The reason, if this is the value of a property that could not be read.
pub fn why_unread(value: &str) -> Option<&str> {
    value.strip_prefix(UNREAD)
}

/// The unread value of the property `name`, if its inline table refers to a file or a credential. Only the path of a
/// file begins with a slash.
///
/// In 0.1.0 such a table was the property `name.file` or `name.credential`. It still is, if its value cannot be a
/// reference.
pub(super) fn reference(name: &str, table: &DeTable<'_>) -> Result<Option<String>, String> {
    let Some((key, value)) = table.iter().next().filter(|_| table.len() == 1) else { return Ok(None) };
    let text = value.get_ref().as_str().filter(|text| !text.contains(char::is_control)).unwrap_or_default();
    let refers = match key.get_ref().as_ref() {
        "file" => text.starts_with('/'),
        "credential" => !["", ".", ".."].contains(&text) && !text.contains('/'),
        _ => false,
    };
    if refers && PUBLIC.contains(&name) {
        return Err(format!(
            "the property \"{name}\" cannot have this value: write the value itself instead of a file or credential, because other nodes need the value too"
        ));
    }
    Ok(refers.then(|| unread(text)))
}

/// A warning for each password that was probably meant to come from a file or a credential, but does not.
pub(super) fn mistaken_references(config: &Config) -> Vec<ConfigWarning> {
    let node = config.this_node();
    let warning = |Property { key, place, .. }: &Property| {
        let (name, expected) = match key.rsplit_once('.')? {
            (name, "file") => (name, "an absolute path"),
            (name, "credential") => (name, "only the name from the unit's LoadCredential="),
            _ => return None,
        };
        let is_of_kafka = name.ends_with("jaas.config") || name.contains("ssl.") && name.ends_with(".password");
        let text = format!(
            "this line sets the property {key}, not {name}; a secret's {} needs braces and {expected}",
            &key[name.len() + 1..]
        );
        is_of_kafka.then(|| ConfigWarning { place: place.clone(), ..ConfigWarning::of_all(text) })
    };
    let mut warnings: Vec<_> = node.properties.iter().chain(&node.member_properties).filter_map(warning).collect();
    warnings.sort_by(|one, other| one.text.cmp(&other.text));
    warnings.dedup_by(|one, other| one.text == other.text);
    warnings
}

/// The path at which a file or a credential was looked for, and its content or the reason why it cannot be read.
pub type Content = (PathBuf, Result<Vec<u8>, String>);

/// Replaces each reference by the content of its file. The files of other nodes are tried too, because a node without a
/// broker uses the properties of another node for its connections.
pub fn fill(config: &mut Config, read: impl Fn(&str) -> Content) {
    let mut contents = BTreeMap::new();
    for (index, node) in config.nodes.iter_mut().enumerate() {
        for Property { key, value, place } in node.properties.iter_mut().chain(&mut node.member_properties) {
            let Some(name) = why_unread(value).map(|name| name.replace("{node}", node.name.as_str())) else { continue };
            let (path, content) = contents.entry(name.clone()).or_insert_with(|| read(&name)).clone();
            let text = content.and_then(text).map_err(|why| format!("{}: {why}", path.display()));
            let problem = text.as_ref().err().map(|why| format!("{place}: cannot read the value of {key} from {why}"));
            *value = text.unwrap_or_else(|why| unread(&why));
            place.push_str(&format!("{FROM_FILE}{}", path.display()));
            if index == config.this {
                config.secrets.files.push(SecretFile { path, is_credential: !name.starts_with('/'), problem });
            }
        }
    }
    config.origin.secrets = contents;
}

/// The content without the byte order mark and the line ends that editors and `echo` add.
fn text(content: Vec<u8>) -> Result<String, String> {
    let text = String::from_utf8(content).ok().filter(|text| !text.contains(UNREAD));
    match text.as_deref().map(|text| text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n'])) {
        None => Err("the file must contain the value as text in UTF-8".to_owned()),
        Some("") => Err("the file is empty".to_owned()),
        Some(text) => Ok(text.to_owned()),
    }
}

impl Config {
    /// Fails if a property of this node could not be read from its file.
    pub fn require_secrets(&self) -> Result<(), String> {
        self.unread_secrets().find_map(|file| file.problem.clone()).map_or(Ok(()), Err)
    }

    /// The same for credentials only. A file may still arrive, but systemd passes credentials only at a unit's start.
    pub fn require_credentials(&self) -> Result<(), String> {
        self.unread_secrets()
            .filter(|file| file.is_credential)
            .find_map(|file| file.problem.clone())
            .map_or(Ok(()), Err)
    }

    /// The files and credentials of this node that could not be read.
    pub fn unread_secrets(&self) -> impl Iterator<Item = &SecretFile> {
        let configs = std::iter::once(self).chain(self.other_member());
        configs.flat_map(|config| &config.secrets.files).filter(|file| file.problem.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_an_editor_adds_is_not_part_of_the_secret() {
        assert_eq!(text("\u{feff} a b \r\n".into()).as_deref(), Ok(" a b "));
    }
}
