//! Finds the partitions of a log directory that may have new records, at no cost while there are none.
//!
//! A watch ends with its first event, so the broker's further appends cost nothing either. A partition without a watch
//! counts as changed, also if Linux has none to spare.
//!
//! Effects: lists the directory; inotify.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};

use crate::cluster::store::topic_settings::PRESENCE_TOPIC;

/// Both grow while no client writes. Kafka syncs the first itself, and the second is worthless after a minute.
const IGNORED_TOPICS: [&str; 2] = ["__cluster_metadata", PRESENCE_TOPIC];

pub(super) struct Changes {
    log_dir: PathBuf,
    inotify: Option<Inotify>,
    most_watches: usize,
    watches: BTreeMap<WatchDescriptor, String>,
    unwatched: BTreeSet<String>,
    /// All partitions are known, and a new one will cause an event.
    is_listed: bool,
}

impl Changes {
    pub(super) fn new(log_dir: &Path, most_watches: usize) -> Changes {
        Changes {
            log_dir: log_dir.to_owned(),
            inotify: Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC).ok(),
            most_watches,
            watches: BTreeMap::new(),
            unwatched: BTreeSet::new(),
            is_listed: false,
        }
    }

    /// The names of the partitions that may have changed since their [`Changes::watch`], or are gone.
    pub(super) fn take(&mut self) -> io::Result<Vec<String>> {
        while let Some(events) = self.inotify.as_ref().and_then(|it| it.read_events().ok()) {
            for event in events {
                self.unwatched.extend(self.watches.remove(&event.wd));
                if event.mask.contains(AddWatchFlags::IN_Q_OVERFLOW) {
                    self.unwatched.extend(std::mem::take(&mut self.watches).into_values());
                }
                if event.mask.intersects(AddWatchFlags::IN_ISDIR | AddWatchFlags::IN_Q_OVERFLOW) {
                    self.is_listed = false;
                }
            }
        }
        if !self.is_listed {
            self.list()?;
        }
        Ok(std::mem::take(&mut self.unwatched).into_iter().collect())
    }

    /// Call it before the partition is synced, so that no append is missed.
    pub(super) fn watch(&mut self, name: &str) {
        let path = self.log_dir.join(name);
        // A deleted segment keeps its space until the writer has closed it.
        let events = AddWatchFlags::IN_MODIFY | AddWatchFlags::IN_DELETE | AddWatchFlags::IN_MOVE_SELF;
        if let Some(watch) = self.add_watch(&path, events | AddWatchFlags::IN_ONESHOT) {
            self.watches.insert(watch, name.to_owned());
        } else if path.exists() {
            self.unwatched.insert(name.to_owned());
        }
    }

    /// It has input when something may have changed. `None` if no event would tell.
    pub(super) fn events(&self) -> Option<BorrowedFd<'_>> {
        if self.is_listed { self.inotify.as_ref().map(AsFd::as_fd) } else { None }
    }

    fn list(&mut self) -> io::Result<()> {
        self.is_listed = self.add_watch(&self.log_dir, AddWatchFlags::IN_CREATE | AddWatchFlags::IN_MOVED_TO).is_some();
        let watched = BTreeSet::from_iter(self.watches.values());
        for entry in fs::read_dir(&self.log_dir)? {
            let Ok(name) = entry?.file_name().into_string() else { continue };
            if has_records(&name) && !watched.contains(&name) && self.log_dir.join(&name).is_dir() {
                self.unwatched.insert(name);
            }
        }
        Ok(())
    }

    fn add_watch(&self, path: &Path, events: AddWatchFlags) -> Option<WatchDescriptor> {
        if self.watches.len() >= self.most_watches {
            return None;
        }
        self.inotify.as_ref()?.add_watch(path, events).ok()
    }
}

/// A copy that moves between two disks ends with `-future`, and replaces the partition without a sync.
fn has_records(name: &str) -> bool {
    let Some((topic, end)) = name.rsplit_once('-') else { return false };
    (end.parse::<u32>().is_ok() || end == "future") && !IGNORED_TOPICS.contains(&topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(changes: &mut Changes) -> String {
        let names = changes.take().unwrap();
        names.iter().for_each(|name| changes.watch(name));
        names.join(" ")
    }

    fn append(log_dir: &Path, partitions: &[&str]) {
        for name in partitions {
            fs::create_dir_all(log_dir.join(name)).unwrap();
            fs::write(log_dir.join(name).join("0.log"), "record").unwrap();
        }
    }

    #[test]
    fn only_partitions_with_records_of_clients_change() {
        let dir = tempfile::tempdir().unwrap();
        let mut changes = Changes::new(dir.path(), 10);
        append(dir.path(), &["a-0", "a-1"]);
        assert_eq!(round(&mut changes), "a-0 a-1");
        append(dir.path(), &["__cluster_metadata-0", "__kafka_node_presence-0", "lost+found"]);
        fs::write(dir.path().join("notes-1"), "").unwrap();
        assert_eq!(round(&mut changes), "");
        append(dir.path(), &["a-1", "b-0"]);
        assert!(changes.events().is_some());
        assert_eq!(round(&mut changes), "a-1 b-0");
        assert_eq!(round(&mut changes), "");
    }

    #[test]
    fn a_topic_that_is_created_again_is_watched_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut changes = Changes::new(dir.path(), 10);
        append(dir.path(), &["a-0", "b-0"]);
        round(&mut changes);
        fs::rename(dir.path().join("a-0"), dir.path().join("a-0.1f-delete")).unwrap();
        fs::rename(dir.path().join("b-0"), dir.path().join("b-0.2e-delete")).unwrap();
        append(dir.path(), &["a-0"]);
        assert_eq!(round(&mut changes), "a-0 b-0");
        append(dir.path(), &["a-0"]);
        assert_eq!(round(&mut changes), "a-0");
    }

    #[test]
    fn a_partition_without_a_watch_is_looked_at_in_each_round() {
        let dir = tempfile::tempdir().unwrap();
        let mut changes = Changes::new(dir.path(), 1);
        append(dir.path(), &["a-0", "a-1"]);
        assert_eq!([(); 3].map(|()| round(&mut changes)), ["a-0 a-1", "a-1", "a-1"]);
    }
}
