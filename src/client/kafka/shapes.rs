//! Checks that a reply contains all the items that it announces, before `kafka-protocol` allocates memory for them.
//! This covers the requests that the supervisor itself sends to the shared topic, and the batches of the metadata log.

use kafka_protocol::messages::ApiKey;

use super::requests::FIRST_RECORD;

const WRONG_LENGTH: &str = "a length in it is wrong";
// `kafka-protocol` ends a number of variable length after so many bytes, and would take more for the next field.
const INT_BYTES: usize = 5;
const LONG_BYTES: usize = 10;

/// The fields of a reply after its header: a digit is a number of so many bytes, `s` a string, `b` bytes, and `[..]` a
/// list.
fn shape(key: ApiKey, version: i16) -> Option<&'static str> {
    Some(match (key, version) {
        // error, [API, lowest version, highest version]
        (ApiKey::ApiVersions, 0) => "2[222]",
        // throttle, [broker, host, port, rack], cluster, controller,
        // [error, topic, is internal, [error, partition, leader, [replica], [in sync]]].
        // Version 5 adds [offline] to a partition, 7 its leader epoch, and 8 the rights on a topic and on the cluster.
        (ApiKey::Metadata, 4) => "4[4s4s]s4[2s1[244[4][4]]]",
        (ApiKey::Metadata, 5 | 6) => "4[4s4s]s4[2s1[244[4][4][4]]]",
        (ApiKey::Metadata, 7) => "4[4s4s]s4[2s1[2444[4][4][4]]]",
        (ApiKey::Metadata, 8) => "4[4s4s]s4[2s1[2444[4][4][4]]4]4",
        // [topic, [partition, error, offset, time]], throttle. Version 5 adds the first offset of the log.
        (ApiKey::Produce, 3 | 4) => "[s[4288]]4",
        (ApiKey::Produce, 5..=7) => "[s[42888]]4",
        // throttle, error, session, [topic, [partition, error, high watermark, last stable offset, first offset,
        // [aborted producer, its first offset], preferred replica, records]]
        (ApiKey::Fetch, 11) => "424[s[42888[88]4b]]",
        // [topic, [partition, error, time, offset]]. Version 2 begins with the throttle, and 4 adds the leader epoch.
        (ApiKey::ListOffsets, 1) => "[s[4288]]",
        (ApiKey::ListOffsets, 2 | 3) => "4[s[4288]]",
        (ApiKey::ListOffsets, 4 | 5) => "4[s[42884]]",
        // throttle, [topic, error, message]
        (ApiKey::CreateTopics, 2..=4) => "4[s2s]",
        // throttle, [error, message, type, name, [key, value, is read-only, source, is secret, [key, value, source]]]
        (ApiKey::DescribeConfigs, 1 | 2) => "4[2s1s[ss111[ss1]]]",
        // throttle, [error, message, type, name]
        (ApiKey::IncrementalAlterConfigs, 0) => "4[2s1s]",
        _ => return None, // only short-lived processes send the others
    })
}

/// Checks `body`, the reply after its header, if its shape is known.
pub(super) fn check_reply(key: ApiKey, version: i16, mut body: &[u8]) -> Result<(), &'static str> {
    let Some(shape) = shape(key, version) else { return Ok(()) };
    skip(shape.as_bytes(), &mut body).filter(|()| body.is_empty()).ok_or(WRONG_LENGTH)
}

/// Removes the fields of `shape` from `rest`. A negative length stands for null.
fn skip(mut shape: &[u8], rest: &mut &[u8]) -> Option<()> {
    while let Some((field, later)) = shape.split_first() {
        shape = later;
        let length = match field {
            b's' => i64::from(i16::from_be_bytes(take(rest, 2)?.try_into().ok()?)),
            b'b' => int(rest)?,
            b'[' => {
                let mut depth = 1;
                let end = shape.iter().position(|field| {
                    depth += i32::from(*field == b'[') - i32::from(*field == b']');
                    depth == 0
                })?;
                let item = shape.get(..end)?;
                shape = shape.get(end + 1..)?;
                (0..int(rest)?).try_for_each(|_| skip(item, rest))?;
                0
            }
            digit => i64::from(digit - b'0'),
        };
        take(rest, length)?;
    }
    Some(())
}

/// Checks an uncompressed record batch.
pub(crate) fn check_batch(batch: &[u8]) -> Result<(), &'static str> {
    skip_records(&mut batch.get(FIRST_RECORD - 4..).ok_or(WRONG_LENGTH)?).ok_or(WRONG_LENGTH)
}

fn skip_records(rest: &mut &[u8]) -> Option<()> {
    for _ in 0..int(rest)? {
        let record = &mut sized(rest)?;
        take(record, 1)?; // attributes
        varint(record, LONG_BYTES)?; // time
        varint(record, INT_BYTES)?; // offset
        sized(record)?; // key
        sized(record)?; // value
        for _ in 0..varint(record, INT_BYTES)? {
            sized(record)?;
            sized(record)?;
        }
    }
    Some(())
}

fn take<'a>(rest: &mut &'a [u8], length: i64) -> Option<&'a [u8]> {
    let (taken, later) = rest.split_at_checked(usize::try_from(length).unwrap_or(0))?;
    *rest = later;
    Some(taken)
}

fn int(rest: &mut &[u8]) -> Option<i64> {
    Some(i32::from_be_bytes(take(rest, 4)?.try_into().ok()?).into())
}

fn sized<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = varint(rest, INT_BYTES)?;
    take(rest, length)
}

/// A signed number of variable length.
fn varint(rest: &mut &[u8], most_bytes: usize) -> Option<i64> {
    let last = rest.iter().take(most_bytes).position(|byte| *byte < 0x80)?;
    let zigzag = take(rest, last as i64 + 1)?.iter().rev().fold(0_u64, |sum, byte| (sum << 7) | u64::from(byte & 0x7f));
    // Only a time may have more than 32 bits. As a length, such a number is too large whatever its sign.
    Some(if zigzag > u32::MAX.into() { i64::MAX } else { (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_announces_more_than_it_has_is_refused() {
        let versions = &include_bytes!("../../../tests/processes/probes/api-versions-2.6.0.bin")[8..];
        assert_eq!(check_reply(ApiKey::ApiVersions, 0, versions), Ok(()));
        // No throttle, and one topic "t" without an error and with a null message.
        let created = [0, 0, 0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0xff, 0xff];
        assert_eq!(check_reply(ApiKey::CreateTopics, 4, &created), Ok(()));
        for at in [4, 7, 8, 13] {
            let mut lying = created;
            lying[at] = 0x7f;
            assert_eq!(check_reply(ApiKey::CreateTopics, 4, &lying), Err(WRONG_LENGTH), "byte {at}");
        }
    }
}
