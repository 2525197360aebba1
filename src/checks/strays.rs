//! The warning of `check` and `why` about stray partitions: directories named `TOPIC-INDEX.ID-stray`.
//!
//! A KRaft broker renames a partition so at its start, if the metadata does not assign it to this broker; so does a
//! broker during the migration from ZooKeeper. That is normal after a topic was deleted or a replica moved while the
//! broker was down. But if the controllers have lost metadata, these directories may be the last copies. Kafka loads
//! them at each start, and never deletes them (`LogManager.loadLog`, 3.9 to 4.3).
//!
//! Effects: lists the log directories, each on a thread of its own.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::PathBuf;

use crate::config::Config;
use crate::machine::background::spawn;
use crate::machine::deadline::Deadline;
use crate::model::Role;

use super::{Finding, Weight};

const NAMED: usize = 3;

/// A directory that cannot be listed by `deadline` is left out: other findings report it.
pub(crate) fn stray_partitions(config: &Config, deadline: Deadline) -> Option<Finding> {
    let log_dirs = if config.this_node().roles.kafka { config.kafka.log_dirs.clone() } else { Vec::new() };
    let listings: Vec<_> = log_dirs.into_iter().map(|log_dir| spawn(move || strays_in(log_dir))).collect();
    judge(listings.iter().filter_map(|listing| listing.wait(deadline)).flatten().collect())
}

fn strays_in(log_dir: PathBuf) -> Vec<PathBuf> {
    let paths = fs::read_dir(log_dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.filter(|path| path.as_os_str().as_encoded_bytes().ends_with(b"-stray") && path.is_dir()).collect()
}

fn judge(mut strays: Vec<PathBuf>) -> Option<Finding> {
    strays.sort();
    let named = Vec::from_iter(strays.iter().take(NAMED).map(|path| path.display().to_string())).join(", ");
    let (partitions, more) = match strays.len() {
        0 => return None,
        1 => ("1 partition".to_owned(), String::new()),
        count @ ..=NAMED => (format!("{count} partitions"), String::new()),
        count => (format!("{count} partitions"), format!(" and {} more", count - NAMED)),
    };
    let text = format!(
        "Kafka has set aside {partitions} that the metadata did not assign to this broker, and neither serves nor \
         deletes those records: {named}{more}"
    );
    let remedy = "if the topic was deleted or the replica moved while this broker was down, delete the directory; its \
                  space is free after the broker's next restart. Otherwise keep it: the controllers may have lost \
                  metadata, and it may be the last copy";
    Some(Finding { role: Some(Role::Kafka), ..Finding::new(Weight::Warn, "stray-partitions", text, remedy) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stray_directories_are_counted_and_the_first_are_named() {
        let log_dir = tempfile::tempdir().expect("a directory");
        let with = |names: &[&str]| {
            names.iter().for_each(|name| fs::create_dir(log_dir.path().join(name)).expect("a partition"));
            let text = judge(strays_in(log_dir.path().to_owned()))?.text;
            Some(text.replace(&log_dir.path().display().to_string(), ""))
        };
        assert_eq!(with(&["t-0", "my-stray-0", "t-1.5f1c-delete"]), None);
        let one = with(&["b-0.5f1c-stray"]).expect("a warning");
        assert!(one.contains(" 1 partition that") && one.ends_with(": /b-0.5f1c-stray"), "{one}");
        let four = with(&["a-0.1-stray", "c-0.2-stray", "d-0.3-stray"]).expect("a warning");
        assert!(four.ends_with(": /a-0.1-stray, /b-0.5f1c-stray, /c-0.2-stray and 1 more"), "{four}");
    }
}
