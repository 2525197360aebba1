//! Whether a takeover or a migration to KRaft may create kafka-node's topics beside the consumer groups that run.
//!
//! A classic group does not tell Kafka its pattern. So a group counts as a subscriber to `.*` if it reads every topic.

use std::collections::{BTreeMap, BTreeSet};

use super::topic_settings::{OTHER_TOPICS, TOPIC};

/// Java's consumer leaves these out of a pattern (`Topic.INTERNAL_TOPICS`).
const INTERNAL: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
/// At most so many groups are named.
const MOST: usize = 10;

/// The topics of a cluster, and which of them are read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readers {
    pub topics: BTreeSet<String>,
    /// By the name of each group, the topics of which its members have a partition.
    pub groups: BTreeMap<String, BTreeSet<String>>,
}

impl Readers {
    /// Why the topics must not be created, with the way out.
    pub fn refusal(&self) -> Option<String> {
        let topics = Vec::from_iter(self.topics.iter().filter(|topic| !INTERNAL.contains(&topic.as_str())));
        if topics.is_empty() {
            return None;
        }
        let of_all = self.groups.iter().filter(|(_, read)| topics.iter().all(|topic| read.contains(*topic)));
        let names = Vec::from_iter(of_all.map(|(group, _)| group.replace(char::is_control, "?")));
        let subject = match &names[..] {
            [] => return None,
            [one] => format!("the consumer group {one} reads every topic, so it"),
            many => {
                let named = many[..many.len().min(MOST)].join(", ");
                format!("{} consumer groups read every topic, among them {named}, so they", many.len())
            }
        };
        Some(format!(
            "{subject} may get the records of kafka-node's topic {TOPIC} too, and fail on them\n  \
             help: in place of .*, subscribe to the pattern {OTHER_TOPICS}\n  \
             help: Kafka does not show a group's pattern; once it leaves that topic out, or if the group names its \
             topics, add --allow-readers"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(topics: &[&str], groups: &[(&str, &[&str])]) -> Option<String> {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let groups = groups.iter().map(|(name, read)| ((*name).to_owned(), set(read))).collect();
        Readers { topics: set(topics), groups }.refusal()
    }

    #[test]
    fn only_a_group_that_reads_all_but_the_internal_topics_is_refused() {
        let (both, topics) = (&["a", "b"][..], ["a", "b", "__consumer_offsets"]);
        let said = refusal(&topics, &[("app", &["a"]), ("sink\n", both), ("stopped", &[])]).expect("the sink");
        assert!(said.starts_with("the consumer group sink? reads") && said.ends_with("--allow-readers"), "{said}");
        let said = refusal(&topics, &[("mirror", both), ("sink", both)]).expect("both groups");
        assert!(said.starts_with("2 consumer groups read every topic, among them mirror, sink,"), "{said}");
        assert_eq!(refusal(&topics, &[("app", &["a"])]), None);
        assert_eq!(refusal(&["a", "b", TOPIC], &[("sink", both)]), None, "its pattern leaves the topic out");
        assert_eq!(refusal(&["__consumer_offsets"], &[("stopped", &[])]), None, "there is nothing to read");
    }
}
