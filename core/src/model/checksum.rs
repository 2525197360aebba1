//! CRC-32.

/// The reversed polynomials of gzip's checksum and of a record batch's.
pub const IEEE: u32 = 0xedb8_8320;
pub const CASTAGNOLI: u32 = 0x82f6_3b78;

pub fn crc(polynomial: u32, data: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ (polynomial * (crc & 1));
    !data.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksums_have_their_published_check_values() {
        assert_eq!((crc(IEEE, b"123456789"), crc(CASTAGNOLI, b"123456789")), (0xcbf4_3926, 0xe306_9283));
    }
}
