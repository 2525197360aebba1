//! The file in each log directory that says after a power cut how far its records were written back.
//!
//! Effects: through `machine::time_file`, reads and writes that file.

use std::io;
use std::path::Path;

use crate::machine::time_file::TimeFile;

const FILE: TimeFile = TimeFile {
    name: ".kafka-node-written",
    head: "kafka-node has synced all records from before this time. This file is safe to delete.\n",
};

/// All records that were appended before this time, in milliseconds since 1970, are on the disk. Blocks.
pub(super) fn read(log_dir: &Path) -> Option<u64> {
    FILE.read(log_dir)
}

pub(super) fn write(log_dir: &Path, millis: u64) -> io::Result<()> {
    FILE.write(log_dir, millis)
}
