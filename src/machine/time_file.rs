//! A small file in a data directory that holds a time, in milliseconds since 1970. Unlike the time of a file, that
//! survives a copy. Kafka and ZooKeeper ignore files that they do not know.
//!
//! It is overwritten in place, and always has the same length: a new file would make ext4 commit its journal, and with it
//! the broker's unwritten data.
//!
//! Effects: reads, writes and syncs that file, which may block for ever.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::fcntl::OFlag;

/// A link or a named pipe of this name is an error, not a place to write to or to wait at.
const FLAGS: i32 = OFlag::O_NOFOLLOW.union(OFlag::O_NONBLOCK).bits();

pub(crate) struct TimeFile {
    pub name: &'static str,
    /// The first line, which tells people what the file is.
    pub head: &'static str,
}

impl TimeFile {
    pub(crate) fn write(&self, directory: &Path, millis: u64) -> io::Result<()> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(0o640).custom_flags(FLAGS);
        let mut file = options.open(directory.join(self.name))?;
        file.write_all(self.text(millis).as_bytes())?;
        file.sync_data()
    }

    pub(crate) fn read(&self, directory: &Path) -> Option<u64> {
        let file = OpenOptions::new().read(true).custom_flags(FLAGS).open(directory.join(self.name)).ok()?;
        let text = io::read_to_string(file.take(self.text(0).len() as u64)).ok()?;
        text.strip_prefix(self.head)?.strip_suffix('\n')?.parse().ok()
    }

    pub(crate) fn text(&self, millis: u64) -> String {
        format!("{}{millis:020}\n", self.head)
    }
}
