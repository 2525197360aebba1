//! Parses the head (level, time, logger) of a line that begins a log record: in our layout (the log4j pattern of
//! `plan::log4j`, whose fields are separated by control characters, the marks), in Kafka's stock layout, and in other
//! common ones.

use crate::model::Priority;
use crate::plan::log4j::{FIELD, RECORD};

use super::record::LogRecord;

/// Precedes the level in a head that `PartialRecord::begin_continuation` wrote, for a record whose first part was
/// already passed on.
pub(super) const CONTINUED: u8 = b'+';
/// The longest timestamp that a head may contain, in bytes: log4j's ISO8601 has 23.
const TIME_CAP: usize = 64;
/// In the operator's own layout, the level must appear within this many bytes from the line's beginning.
const LEVEL_WITHIN: usize = 100;
/// Matches `2020-08-06 10:11:12` and `2020-08-06T10:11:12`: d is a digit, t is a blank or a T.
const DATE: &[u8] = b"dddd-dd-ddtdd:dd:dd";

/// A line that begins a record of our layout, split at its marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Framed<'a> {
    /// The level as log4j prints it.
    pub level: &'a [u8],
    /// Its message is the part after the fourth mark: the message, and perhaps more.
    pub record: LogRecord<'a>,
}

/// Reads the head of our own layout; `None` if a mark is missing, or if the line does not begin with such a head.
pub(super) fn framed(line: &[u8]) -> Option<Framed<'_>> {
    let after_mark = line.strip_prefix(&[RECORD])?;
    let continued = after_mark.first() == Some(&CONTINUED);
    let after_mark = if continued { after_mark.get(1..)? } else { after_mark };
    let mut fields = after_mark.splitn(5, |byte| *byte == FIELD);
    let mut field = || fields.next();
    let (level, time, logger, thread, message) = (field()?, field()?, field()?, field()?, field()?);
    // A message may contain text that looks like a head, but has no timestamp.
    let has_time = time.len() <= TIME_CAP && time.first()?.is_ascii_digit();
    let record = LogRecord { time, logger, thread, continued, ..LogRecord::plain(priority_of(level)?, message) };
    has_time.then_some(Framed { level, record })
}

/// The head of a line in another layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stock<'a> {
    pub priority: Priority,
    pub time: &'a [u8],
    /// Position in the line where the message begins.
    pub body: usize,
}

/// Reads the head of the stock layout, `[date] LEVEL message`, or of another layout with a date.
pub(super) fn stock(line: &[u8]) -> Option<Stock<'_>> {
    let Some(inside) = line.strip_prefix(b"[") else { return dated(line) };
    let close = inside.iter().take(TIME_CAP).position(|byte| *byte == b']')?;
    let (time, rest) = inside.split_at(close);
    // A record begins with a date; "[main] INFO" or a list in brackets does not.
    if !time.first()?.is_ascii_digit() {
        return None;
    }
    let level = rest.strip_prefix(b"] ")?.split(|byte| *byte == b' ').next()?;
    // There is one blank between level and message; a line may end after its level.
    let body = ("[] ".len() + close + level.len() + 1).min(line.len());
    Some(Stock { priority: priority_of(level)?, time, body })
}

fn priority_of(word: &[u8]) -> Option<Priority> {
    Some(match word {
        b"FATAL" => Priority::Critical,
        b"ERROR" => Priority::Error,
        b"WARN" => Priority::Warning,
        b"INFO" => Priority::Info,
        b"DEBUG" | b"TRACE" => Priority::Debug,
        _ => return None,
    })
}

/// The level in a line of any layout: a separate word near the line's beginning.
pub(super) fn stated_level(line: &[u8]) -> Option<Priority> {
    let head = line.get(..LEVEL_WITHIN).unwrap_or(line);
    head.split(|byte| !byte.is_ascii_alphabetic()).find_map(priority_of)
}

/// Reads a line that begins with a date and time and contains a level as a separate word near its beginning:
/// `2020-08-06 10:11:12,345 [main] INFO ..`, `.. - INFO [main:C@1] - ..`. The message is the whole line.
fn dated(line: &[u8]) -> Option<Stock<'_>> {
    let behind = line.get(DATE.len()..).filter(|_| begins_with_date(line))?;
    let fraction = behind.iter().take_while(|byte| byte.is_ascii_digit() || b",.".contains(byte)).count();
    Some(Stock { priority: stated_level(line)?, time: line.get(..DATE.len() + fraction)?, body: 0 })
}

/// Whether a line contains only a date and time. The JVM prints such a line above a thread dump.
pub(super) fn is_bare_date(line: &[u8]) -> bool {
    line.len() == DATE.len() && begins_with_date(line)
}

fn begins_with_date(line: &[u8]) -> bool {
    let fits = |(byte, form): (&u8, &u8)| match form {
        b'd' => byte.is_ascii_digit(),
        b't' => matches!(byte, b' ' | b'T'),
        other => byte == other,
    };
    line.len() >= DATE.len() && line.iter().zip(DATE).all(fits)
}

/// Splits the end of a record in the stock layout, `message (logger)`, into message and logger.
pub(super) fn tail(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let open = line.strip_suffix(b")")?;
    let at = open.iter().rposition(|byte| *byte == b'(')?;
    let (message, name) = open.split_at(at);
    let (message, name) = (message.strip_suffix(b" ")?, name.get(1..)?);
    let letters = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'$' | b'-');
    (name.first()?.is_ascii_alphabetic() && name.iter().all(letters)).then_some((message, name))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn our_head_is_split_at_its_marks() {
        let line = b"\x1eWARN\x1f2020-08-06 10:11:12,345\x1fkafka.Kafka$\x1fmain\x1fa\x1fb\x1e";
        let record = LogRecord {
            time: b"2020-08-06 10:11:12,345",
            logger: b"kafka.Kafka$",
            thread: b"main",
            ..LogRecord::plain(Priority::Warning, b"a\x1fb\x1e")
        };
        assert_eq!(framed(line), Some(Framed { level: b"WARN", record }));
        assert!(framed(b"\x1e+FATAL\x1f2\x1f\x1f\x1f").unwrap().record.continued);
    }

    #[test]
    fn an_incomplete_head_is_rejected() {
        let whole = b"\x1eINFO\x1f2020\x1fl\x1ft\x1f";
        assert!(framed(whole).is_some());
        for cut in 0..whole.len() {
            assert_eq!(framed(&whole[..cut]), None, "{cut}");
        }
        for other in
            ["\x1eNOTE\x1f2020\x1fl\x1ft\x1f", "\x1eINFO\x1fno time\x1fl\x1ft\x1f", "INFO\x1f2020\x1fl\x1ft\x1f"]
        {
            assert_eq!(framed(other.as_bytes()), None, "{other:?}");
        }
    }

    #[test]
    fn the_stock_layout_states_level_time_and_logger() {
        let line = b"[2020-08-06 10:11:12,345] INFO a (b) (kafka.server.KafkaServer)";
        let head = stock(line).unwrap();
        assert_eq!((head.priority, head.time), (Priority::Info, b"2020-08-06 10:11:12,345".as_slice()));
        assert_eq!(tail(&line[head.body..]), Some((b"a (b)".as_slice(), b"kafka.server.KafkaServer".as_slice())));
        assert_eq!(stock(b"[2020] INFO").unwrap().body, 11);
        let other =
            ["[main] INFO not a date", "[2020] INFORMATION", "[2020]", "[2020 INFO", "[0.004s][info][gc] x", ""];
        assert!(other.iter().all(|line| stock(line.as_bytes()).is_none()));
        assert_eq!(
            tail(b" (kafka.server.KafkaConfig)"),
            Some((b"".as_slice(), b"kafka.server.KafkaConfig".as_slice()))
        );
        for none in
            ["\tat java.base/sun.nio.ch.Net.bind0(Native Method)", "a (1)", "a (b c)", "a(b)", "a ()", "()", ")", ""]
        {
            assert_eq!(tail(none.as_bytes()), None, "{none}");
        }
    }

    #[test]
    fn other_layouts_are_recognised_by_date_and_level() {
        let seen = |line: &'static str| dated(line.as_bytes()).map(|head| (head.priority, head.time));
        let time = b"2020-08-06 10:11:12,345".as_slice();
        assert_eq!(seen("2020-08-06 10:11:12,345 INFO x"), Some((Priority::Info, time)));
        assert_eq!(seen("2020-08-06 10:11:12,345 [main] ERROR x"), Some((Priority::Error, time)));
        assert_eq!(seen("2020-08-06 10:11:12,345 [myid:1] - WARN  [main:C@1] - x"), Some((Priority::Warning, time)));
        assert_eq!(
            seen("2020-08-06T10:11:12.3Z DEBUG x"),
            Some((Priority::Debug, b"2020-08-06T10:11:12.3".as_slice()))
        );
        assert_eq!(seen("2020-08-06 10:11:12 WARNING x"), None);
        assert_eq!(seen("2020-08-06 10:11:12"), None);
        assert_eq!(seen("2020-08-06 INFO"), None);
        assert!(is_bare_date(b"2020-08-06 10:11:12") && !is_bare_date(b"2020-08-06 10:11:12 "));
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(bytes in proptest::collection::vec(any::<u8>(), 0..120), date in any::<bool>()) {
            let mut line = if date { b"2020-08-06 10:11:12".to_vec() } else { Vec::new() };
            line.extend(bytes);
            let _ = (framed(&line), stock(&line).map(|head| assert!(head.body <= line.len())), dated(&line), tail(&line));
        }
    }
}
