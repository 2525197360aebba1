//! Which cluster has written a record of the shared topics. A mirror may copy them into another cluster, and some mirrors
//! drop headers. So the id is in the key of a claim and in the value of a presence, where earlier releases ignore it.

use super::claims::path_and_version;
use super::presences::TIME;
use super::tail::Entry;

const IN_KEY: char = '@';
const IN_VALUE: &str = ",\"cluster_id\":\"";
const END_OF_VALUE: &str = "\"}";

/// The last part of a claim's key. `cluster` is `None` if the broker has not told its id.
pub fn signed_nonce(nonce: &str, cluster: Option<&str>) -> String {
    plain(cluster).map_or_else(|| nonce.to_owned(), |cluster| format!("{nonce}{IN_KEY}{cluster}"))
}

/// The value to write: a presence gets the id, which [`admit`] removes again.
pub fn signed_value(key: &str, value: &str, cluster: Option<&str>) -> String {
    match (plain(cluster), value.strip_suffix('}')) {
        (Some(cluster), Some(fields)) if path_and_version(key).is_none() && fields != "{" => {
            format!("{fields}{IN_VALUE}{cluster}{END_OF_VALUE}")
        }
        _ => value.to_owned(),
    }
}

/// The record as a reader in `cluster` must take it. One of another cluster becomes a marker without any effect, and its
/// origin is returned too. One without an id is of an earlier release, and counts.
pub fn admit(mut entry: Entry, cluster: Option<&str>) -> (Entry, Option<String>) {
    let origin = match path_and_version(&entry.key) {
        Some(_) => entry.key.rsplit_once(IN_KEY).map(|(_, origin)| origin.to_owned()),
        None => take_origin(&mut entry.value),
    };
    match origin.filter(|origin| plain(cluster).is_some_and(|own| own != origin)) {
        Some(other) => (Entry { key: TIME.to_owned(), value: String::new(), at: entry.at }, Some(other)),
        None => (entry, None),
    }
}

fn take_origin(presence: &mut String) -> Option<String> {
    let (fields, origin) = presence.strip_suffix(END_OF_VALUE)?.rsplit_once(IN_VALUE)?;
    let origin = plain(Some(origin))?.to_owned();
    *presence = format!("{fields}}}");
    Some(origin)
}

/// Kafka's tools accept any text as an id.
fn plain(cluster: Option<&str>) -> Option<&str> {
    cluster.filter(|id| !id.is_empty() && id.chars().all(|it| it.is_ascii_alphanumeric() || "-_.=+".contains(it)))
}

#[cfg(test)]
mod tests {
    use super::super::claims::Claims;
    use super::super::tail::Fold;
    use super::*;

    fn claim(version: u64, text: &str, cluster: Option<&str>) -> Entry {
        let key = format!("/stop/{version}/{}", signed_nonce("n", cluster));
        Entry { value: signed_value(&key, text, cluster), key, at: 0 }
    }

    #[test]
    fn a_claim_counts_unless_it_is_of_another_cluster() {
        let current = |log: &[Entry]| {
            let admitted = Vec::from_iter(log.iter().map(|it| admit(it.clone(), Some("new")).0));
            Claims::of_all(&admitted).current("/stop").text
        };
        let log =
            [claim(1, r#"{"a":1}"#, None), claim(9, r#"{"b":2}"#, Some("old")), claim(2, r#"{"c":3}"#, Some("new"))];
        assert_eq!(current(&log[..2]), r#"{"a":1}"#);
        assert_eq!(current(&log), r#"{"c":3}"#);
        assert_eq!(path_and_version(&log[2].key), Some(("/stop", 2)), "an earlier release reads it");
    }

    #[test]
    fn a_presence_returns_as_it_was_but_only_in_its_cluster() {
        let text = r#"{"well":true,"words":"ready"}"#;
        let signed = Entry { key: "n1".into(), value: signed_value("n1", text, Some("old")), at: 7 };
        assert_eq!(serde_json::from_str::<serde_json::Value>(&signed.value).unwrap()["well"], true);
        assert_eq!(admit(signed.clone(), Some("old")), (Entry { value: text.into(), ..signed.clone() }, None));
        let (marker, origin) = admit(signed, Some("new"));
        assert_eq!((marker.key.as_str(), origin.as_deref()), (TIME, Some("old")));
    }
}
