//! Whether the nodes can sign orders. Each presence has a fingerprint of each key of its node.

use crate::model::{Objection, ObjectionCode};

use super::presence::OnlineNode;

/// The one step for a cluster without a key.
pub const CREATE: &str = "run kafka-node key create on one node, and copy the file as it says";

/// Why the nodes that are `online` would not follow an order of a command with the keys `own`. Without the file
/// `cluster.key`, those are passwords of a bundle, which the nodes of an open cluster do not use yet.
pub fn objections(own: &[String], has_file: bool, online: &[OnlineNode]) -> Vec<Objection> {
    let is_open = !online.is_empty() && online.iter().all(|it| it.facts.keys.as_ref().is_some_and(Vec::is_empty));
    if own.is_empty() || (is_open && !has_file) {
        let step = match online.iter().find(|it| !keys_of(it).is_empty()) {
            Some(holder) => format!("copy cluster.key from {}", holder.node),
            None => CREATE.to_owned(),
        };
        return vec![ObjectionCode::KeyMissing.because(format!("the nodes follow no order without a key: {step}"))];
    }
    let objection = |it: &OnlineNode| {
        let objection = match (it.seen.too_old(), &it.facts.keys) {
            (Some(reason), _) => ObjectionCode::NodeTooOld.because(reason),
            (None, None) => ObjectionCode::NodeSilent.because("it has not told yet whether it has the key: try again"),
            (None, Some(keys)) => ObjectionCode::KeyDiffers.because(format!(
                "{}: {}",
                difference(own, keys, "this command")?,
                copy_from("this node")
            )),
        };
        Some(objection.on(&it.node))
    };
    online.iter().filter_map(objection).collect()
}

/// A node that shares no key with most others.
#[derive(Debug, PartialEq, Eq)]
pub struct Outsider {
    pub node: String,
    pub text: String,
    pub remedy: String,
}

/// None in a cluster without any key: that is only a reason to refuse an order.
pub fn outsiders(online: &[OnlineNode]) -> Vec<Outsider> {
    let partners = |one: &&OnlineNode| online.iter().filter(|other| share(keys_of(one), keys_of(other))).count();
    let usual = online.iter().rev().filter(|it| !keys_of(it).is_empty()).max_by_key(partners);
    let outsider = |it: &OnlineNode| {
        let text = difference(keys_of(usual?), it.facts.keys.as_ref()?, usual?.node.as_str())?;
        let remedy = copy_from(usual?.node.as_str());
        Some(Outsider { node: it.node.to_string(), text: format!("{text}, so it follows no order"), remedy })
    };
    online.iter().filter_map(outsider).collect()
}

fn keys_of(node: &OnlineNode) -> &[String] {
    node.facts.keys.as_deref().unwrap_or_default()
}

fn share(one: &[String], other: &[String]) -> bool {
    one.iter().any(|key| other.contains(key))
}

/// `usual` are the keys of `owner`.
fn difference(usual: &[String], keys: &[String], owner: &str) -> Option<String> {
    match keys {
        _ if share(usual, keys) => None,
        [] => Some("it has no cluster.key that its service can read".to_owned()),
        [..] => Some(format!("it has another key than {owner}")),
    }
}

fn copy_from(node: &str) -> String {
    format!("copy cluster.key from {node}, with the group kafka and the mode 0640")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::presence::parse;
    use super::*;
    use crate::model::NodeName;

    /// `None` is a node that has not told its keys.
    fn online(keys: &[Option<&[&str]>]) -> Vec<OnlineNode> {
        let node = |(number, keys): (u8, &Option<&[&str]>)| {
            let facts = serde_json::json!({"sent_at": 1, "keys": keys});
            let text = format!(
                r#"{{"v":1,"machine":"","boot":"","well":true,"words":"","version":"0.8.0","config":"","facts":{facts}}}"#
            );
            parse(NodeName::new(format!("n{number}")), text.as_bytes(), Duration::ZERO).expect("valid")
        };
        (1..).zip(keys).map(node).collect()
    }

    #[test]
    fn an_order_needs_one_common_key_on_each_node() {
        let said = |own: &[&str], keys: &[Option<&[&str]>]| {
            let own = Vec::from_iter(own.iter().map(ToString::to_string));
            Vec::from_iter(objections(&own, true, &online(keys)).iter().map(ToString::to_string)).join("\n")
        };
        assert_eq!(said(&["old", "new"], &[Some(&["old"]), Some(&["new"])]), "");
        assert!(said(&[], &[Some(&[]), None]).ends_with(CREATE));
        assert!(said(&[], &[Some(&[]), Some(&["a"])]).ends_with("copy cluster.key from n2"));
        assert!(objections(&["password".to_owned()], false, &online(&[Some(&[])]))[0].text.ends_with(CREATE));
        let all = said(&["a"], &[Some(&["a"]), None, Some(&[]), Some(&["b"])]);
        let beginnings = ["n2: node-silent", "n3: key-differs: it has no", "n4: key-differs: it has another"];
        assert_eq!(all.lines().zip(beginnings).filter(|(line, it)| line.starts_with(it)).count(), 3, "{all}");
    }

    #[test]
    fn a_node_that_is_too_old_is_not_waited_for() {
        let mut nodes = online(&[Some(&["a"]), None]);
        nodes[1].seen.version = "0.7.9".to_owned();
        let found = objections(&["a".to_owned()], true, &nodes);
        assert!(matches!(&found[..], [only] if only.is(ObjectionCode::NodeTooOld)), "{found:?}");
    }

    #[test]
    fn the_node_that_differs_from_most_others_is_named() {
        let named = |keys: &[Option<&[&str]>]| Vec::from_iter(outsiders(&online(keys)).into_iter().map(|it| it.node));
        assert_eq!(named(&[Some(&["b"]), Some(&["a"]), Some(&["a", "c"]), None]), ["n1"]);
        assert_eq!(named(&[Some(&[]), Some(&["a"]), Some(&[])]), ["n1", "n3"]);
        assert_eq!(named(&[Some(&[]), Some(&[]), None]), [""; 0]);
    }
}
