//! A configuration without `[cluster] id`, for `kafka-node setup`, which offers one: whether the files need an id, and
//! the text of a file with it.

use crate::model::Role;

use super::file::{self, File};
use super::{QuorumKind, defaults};

/// Whether these files have no `[cluster] id`, but a key that only a KRaft cluster can have.
pub fn lacks_id(files: &[(String, Vec<u8>)]) -> Option<bool> {
    let defaults = defaults::defaults();
    let mut all = vec![File::parse("the defaults", &defaults).ok()?];
    for (name, bytes) in files {
        all.push(File::parse(name, file::text(name, bytes).ok()?).ok()?);
    }
    let tables = file::tables(&all).ok()?;
    let has_controller = tables.node.iter().any(|node| node.roles.contains(&Role::Controller));
    let is_kraft = has_controller || tables.controller.combined || tables.controller.quorum == QuorumKind::Dynamic;
    Some(is_kraft && tables.cluster.id.is_none())
}

/// The text of a configuration file with this `[cluster] id`. Comments and everything else stay. `None` if the text is
/// written in a way that only a person can change.
pub fn with_cluster_id(name: &str, text: &str, cluster: &str) -> Option<String> {
    let id = format!("id = {cluster:?}");
    let (mut table, mut lines, mut has_id) = ("", Vec::new(), false);
    for line in text.lines() {
        let header = header(line);
        table = header.unwrap_or(table);
        let key = line.split('=').next().unwrap_or_default().trim();
        if header == Some("cluster") {
            lines.extend([line.to_owned(), id.clone()]);
            has_id = true;
        } else if table.is_empty() && key.starts_with("cluster.") {
            // After a dotted key, TOML allows no header for the table.
            lines.extend((!has_id).then(|| format!("cluster.{id}")));
            lines.extend((key != "cluster.id").then(|| line.to_owned()));
            has_id = true;
        } else if (table, key) != ("cluster", "id") {
            lines.push(line.to_owned());
        }
    }
    if !has_id {
        lines.extend([String::new(), "[cluster]".to_owned(), id]);
    }
    let end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let new = lines.join(end) + end;
    // Editing line by line misses unusual TOML, so parse the result and check it.
    let file = super::written::<toml::Table>(name, new.as_bytes()).ok()?;
    (file.get("cluster")?.get("id")?.as_str() == Some(cluster)).then_some(new)
}

/// The name of the table that begins in this line.
pub(super) fn header(line: &str) -> Option<&str> {
    let code = line.split('#').next()?.trim();
    (code.starts_with('[') && code.ends_with(']')).then(|| code.trim_matches(['[', ']']).trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_id_changes_in_a_file() {
        for (old, new) in [
            ("# ours\n[[node]]\nid = 1", Some("# ours\n[[node]]\nid = 1\n\n[cluster]\nid = \"A\"\n")),
            ("[cluster] # ours\r\n#id = \"\"\r\n", Some("[cluster] # ours\r\nid = \"A\"\r\n#id = \"\"\r\n")),
            ("[cluster]\nid = ''\n[[node]]\nid = 1\n", Some("[cluster]\nid = \"A\"\n[[node]]\nid = 1\n")),
            ("cluster.name = 'a'\ncluster.id = ''\n", Some("cluster.id = \"A\"\ncluster.name = 'a'\n")),
            ("cluster = { name = 'a' }\n", None),
        ] {
            assert_eq!(with_cluster_id("a.toml", old, "A").as_deref(), new, "{old}");
        }
    }
}
