//! Splits a stream of bytes into lines. A pipe may split the stream anywhere, but the lines are always the same.

use memchr::memchr;

/// A line with more bytes than this is passed on as several lines. The longest lines of Kafka's own log have less than
/// 16 KiB, except for a stack trace in a message.
pub const LINE_CAP: usize = 64 * 1024;

/// Splits one stream into lines, without their line feeds and without carriage returns before those.
#[derive(Clone, Debug)]
pub struct Lines {
    /// The beginning of a line that has not ended yet; fewer than `cap` bytes.
    rest: Vec<u8>,
    cap: usize,
}

impl Default for Lines {
    fn default() -> Lines {
        Lines { rest: Vec::new(), cap: LINE_CAP }
    }
}

impl Lines {
    /// Adds these bytes and passes on every line that is now complete.
    pub fn push(&mut self, mut bytes: &[u8], mut each: impl FnMut(&[u8])) {
        loop {
            let room = self.cap - self.rest.len();
            let near = bytes.get(..room).unwrap_or(bytes);
            let end = memchr(b'\n', near);
            let (line, after) = bytes.split_at(end.unwrap_or(near.len()));
            if end.is_some() && self.rest.is_empty() {
                // The common case needs no copy.
                each(without_return(line));
            } else {
                self.rest.extend_from_slice(line);
                if end.is_some() {
                    each(without_return(&self.rest));
                    self.rest.clear();
                } else if near.len() < room {
                    return;
                } else {
                    let cut = last_character(&self.rest);
                    each(self.rest.get(..cut).unwrap_or_default());
                    self.rest.drain(..cut);
                }
            }
            bytes = if end.is_some() { after.get(1..).unwrap_or_default() } else { after };
        }
    }

    /// Passes on a line that has no line feed yet, byte for byte, because the next kafka-node may continue it after a
    /// reload.
    pub fn flush(&mut self, mut each: impl FnMut(&[u8])) {
        if !self.rest.is_empty() {
            each(&self.rest);
            self.rest.clear();
        }
    }
}

fn without_return(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// Where the last character begins, which may be incomplete. The length of `bytes` if they are not UTF-8.
fn last_character(bytes: &[u8]) -> usize {
    let begins = |byte: &u8| byte & 0b1100_0000 != 0b1000_0000;
    bytes.iter().rev().take(4).position(begins).map_or(bytes.len(), |back| bytes.len() - back - 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn lines(cap: usize, chunks: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut out = Vec::new();
        let mut lines = Lines { rest: Vec::new(), cap };
        let mut each = |line: &[u8]| out.push(line.to_vec());
        chunks.iter().for_each(|chunk| lines.push(chunk, &mut each));
        lines.flush(&mut each);
        out
    }

    #[test]
    fn lines_end_at_line_feeds_without_carriage_returns() {
        assert_eq!(lines(64, &[b"a\r\n\nbc\na\rb\nrest"]), [b"a".as_slice(), b"", b"bc", b"a\rb", b"rest"]);
        assert_eq!(lines(64, &[b"a\r", b"\nb"]), [b"a", b"b"]);
        assert_eq!(lines(64, &[b"a\r"]), [b"a\r"]);
    }

    #[test]
    fn a_long_line_becomes_several_and_no_character_is_split() {
        assert_eq!(lines(8, &[b"12345678abc\nnext"]), [b"1234567".as_slice(), b"8abc", b"next"]);
        assert_eq!(lines(8, &["1234567äx".as_bytes()]), ["1234567".as_bytes(), "äx".as_bytes()]);
    }

    /// Text with many line feeds, carriage returns, multi-byte characters and bytes that are not UTF-8.
    fn stream() -> impl Strategy<Value = Vec<u8>> {
        let letters = vec!["\n", "\r", "\r\n", "ä", "🦀", "abc", "defghijklm"];
        let part = prop_oneof![
            4 => proptest::sample::select(letters).prop_map(|text| text.as_bytes().to_vec()),
            1 => proptest::sample::select(vec![vec![0xff], vec![0x80]]),
        ];
        proptest::collection::vec(part, 0..60).prop_map(|parts| parts.concat())
    }

    proptest! {
        #[test]
        fn any_chunking_gives_the_same_lines_and_nothing_is_lost(stream in stream(), cap in 8usize..20, size in 1usize..30) {
            let at_once = lines(cap, &[&stream]);
            prop_assert_eq!(&lines(cap, &stream.chunks(size).collect::<Vec<_>>()), &at_once);
            prop_assert!(at_once.iter().all(|line| line.len() <= cap));
            let without_ends = |bytes: &[u8]| bytes.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect::<Vec<_>>();
            prop_assert_eq!(without_ends(&at_once.concat()), without_ends(&stream));
        }
    }
}
