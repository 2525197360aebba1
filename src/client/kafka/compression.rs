//! Writes data in the formats of Kafka's compression types, without making it smaller: each format can hold literal
//! bytes. A broker still needs the type's library to read them, which is what `verify` tests.
//!
//! Absent on purpose: real compression, and reading. The libraries would make the program much larger.

use std::fmt;

use crc::{CRC_32_ISO_HDLC, Crc};

/// The number is that in the attributes of a record batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    Gzip = 1,
    Snappy = 2,
    Lz4 = 3,
    Zstd = 4,
}

/// The most bytes that fit into one block of every format, with room for LZ4's length bytes.
const LARGEST: u16 = 65_000;
impl Codec {
    pub const ALL: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    /// `None` if `data` is empty, or too large for one block.
    pub(super) fn frame(self, data: &[u8]) -> Option<Vec<u8>> {
        let length = u16::try_from(data.len()).ok().filter(|length| (1..=LARGEST).contains(length))?;
        Some(match self {
            // RFC 1952 and 1951: the header, one final stored block, checksum and size.
            Codec::Gzip => {
                let head = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 1];
                let (checksum, size) =
                    (Crc::<u32>::new(&CRC_32_ISO_HDLC).checksum(data).to_le_bytes(), u32::from(length).to_le_bytes());
                [&head[..], &length.to_le_bytes(), &(!length).to_le_bytes(), data, &checksum, &size].concat()
            }
            // Without Java's stream header, as librdkafka sends it: the size as a varint, and one literal whose length
            // has two bytes.
            Codec::Snappy => {
                let (mut size, mut rest) = (Vec::new(), length);
                while rest >= 0x80 {
                    size.push(rest as u8 | 0x80);
                    rest >>= 7;
                }
                [&size[..], &[rest as u8, 61 << 2], &(length - 1).to_le_bytes(), data].concat()
            }
            // A frame with independent blocks of 64 KB, and the checksum of that header. The block is one sequence of
            // literals, because a broker would only copy a block that is marked as uncompressed.
            Codec::Lz4 => {
                let mut block = vec![(length.min(15) as u8) << 4];
                if let Some(rest) = length.checked_sub(15) {
                    block.resize(1 + usize::from(rest / 255), 255);
                    block.push((rest % 255) as u8);
                }
                block.extend_from_slice(data);
                let head = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
                [&head[..], &(block.len() as u32).to_le_bytes(), &block, &[0; 4]].concat()
            }
            // RFC 8878: a frame with a window of 64 KB, and one last raw block.
            Codec::Zstd => {
                let block = ((u32::from(length) << 3) | 1).to_le_bytes();
                [&[0x28, 0xb5, 0x2f, 0xfd, 0, 6 << 3][..], &block[..3], data].concat()
            }
        })
    }
}

/// The name in `compression.type`.
impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Codec::Gzip => "gzip",
            Codec::Snappy => "snappy",
            Codec::Lz4 => "lz4",
            Codec::Zstd => "zstd",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_that_fits_one_block_is_framed() {
        for codec in Codec::ALL {
            assert_eq!(
                [0, 1, 65_000, 65_001].map(|size| codec.frame(&vec![7; size]).is_some()),
                [false, true, true, false]
            );
        }
    }
}
