//! Reads the voters of a dynamic quorum from a node's copy of the metadata log. The properties lack their ids.
//!
//! Effects: reads files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kafka_protocol::messages::VotersRecord;
use kafka_protocol::protocol::Decodable;
use kafka_protocol::records::RecordBatchDecoder;

/// The key of a control record with voters: version 0, type 6 (`ControlRecordType.KRAFT_VOTERS`).
const VOTERS: [u8; 4] = [0, 0, 0, 6];
/// The flag of a control batch, in the low byte of its attributes.
const CONTROL: u8 = 0x20;
/// The bytes of a batch from its length field to the end of its attributes.
const AFTER_LENGTH: u32 = 11;

/// The latest voters in the log below `directory`; no voters if the quorum is static. `None` if there is no log.
pub fn voters(directory: &Path) -> io::Result<Option<VotersRecord>> {
    let mut files: Vec<PathBuf> = fs::read_dir(directory)?.flatten().map(|entry| entry.path()).collect();
    files.retain(|path| path.is_file() && path.extension().is_some_and(|kind| kind == "log" || kind == "checkpoint"));
    // The names begin with an offset. The segments have no gaps, so a snapshot counts only if no segment has voters.
    files.sort_by(|one, other| (other.extension(), other).cmp(&(one.extension(), one)));
    for path in &files {
        match File::open(path).and_then(last_in) {
            Ok(Some(voters)) => return Ok(Some(voters)),
            // A running node deletes old segments.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(None) | Err(_) => {}
        }
    }
    Ok((!files.is_empty()).then(VotersRecord::default))
}

/// The last voters in a segment or snapshot. Its last batch may be incomplete, because a running node appends to it.
fn last_in(file: File) -> io::Result<Option<VotersRecord>> {
    let (mut reader, mut head, mut last) = (BufReader::new(file), [0; 23], None);
    while reader.read_exact(&mut head).is_ok() {
        let [_, _, _, _, _, _, _, _, a, b, c, d, .., flags] = head;
        let Some(rest) = u32::from_be_bytes([a, b, c, d]).checked_sub(AFTER_LENGTH) else { break };
        if flags & CONTROL == 0 {
            reader.seek_relative(rest.into())?;
            continue;
        }
        let mut batch = head.to_vec();
        reader.by_ref().take(rest.into()).read_to_end(&mut batch)?;
        let Ok(set) = RecordBatchDecoder::decode(&mut Bytes::from(batch)) else { break };
        let record = set.records.into_iter().rfind(|record| record.key.as_deref() == Some(&VOTERS));
        last = record.and_then(|record| VotersRecord::decode(&mut record.value?, 0).ok()).or(last);
    }
    Ok(last)
}
