//! Reads a whole file, but only up to a size, so that a damaged file in `state_dir` cannot use up the memory. A larger
//! file is an error of the kind [`ErrorKind::FileTooLarge`]: no caller sees a part of it, or takes it for missing.
//!
//! Effects: reads files. All functions block.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::model::{MIB, size};

/// For an id, a word or a few lines. The longest such file lists the voters, with less than 300 bytes for each.
pub(crate) const SHORT: u64 = MIB;
/// For a record that grows with the configuration or with the partitions. The texts of the largest configuration make
/// one of 40 MB, and the offsets of a million partitions one of about 100 MB.
pub(crate) const LONG: u64 = 256 * MIB;

pub(crate) fn read(path: impl AsRef<Path>, most: u64) -> io::Result<Vec<u8>> {
    read_opened(&File::open(path)?, most)
}

pub(crate) fn read_to_string(path: impl AsRef<Path>, most: u64) -> io::Result<String> {
    String::from_utf8(read(path, most)?).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

pub(crate) fn read_opened(file: &File, most: u64) -> io::Result<Vec<u8>> {
    let too_large = || io::Error::new(ErrorKind::FileTooLarge, format!("it has more than {}", size(most)));
    if file.metadata()?.len() > most {
        return Err(too_large());
    }
    // A device has no length, and a file may grow meanwhile.
    let mut bytes = Vec::new();
    file.take(most.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most { Err(too_large()) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_file_is_neither_read_in_part_nor_missing() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("record");
        let outcome = |path: &Path| read(path, SHORT).map(|bytes| bytes.len() as u64).map_err(|error| error.kind());
        assert_eq!(outcome(&path), Err(ErrorKind::NotFound));
        let file = File::create(&path).expect("a file");
        file.set_len(SHORT).expect("extended");
        assert_eq!(outcome(&path), Ok(SHORT));
        file.set_len(SHORT + 1).expect("extended");
        assert_eq!(outcome(&path), Err(ErrorKind::FileTooLarge));
        assert_eq!(outcome(Path::new("/dev/zero")), Err(ErrorKind::FileTooLarge));
    }
}
