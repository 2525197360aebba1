//! Recognises what Java itself prints between the records of a log: messages of HotSpot and of the `java` launcher,
//! with their priority, and stack traces. `framing`, `partial_record` and `evidence` call it. Pure.
//!
//! The texts are those of OpenJDK 8 to 25 (java.cpp, vmError.cpp, ostream.cpp, vmOperations.cpp, java.c).

use memchr::memmem;

use crate::model::Priority;

use super::partial_record::RecordShape;

const CAUSED_BY: &[u8] = b"Caused by: ";
/// Precedes the quoted name of a thread and the exception that ended this thread.
const IN_THREAD: &[u8] = b"Exception in thread ";
/// How a line begins, its priority, and the kind of record that it begins.
type Opening = (&'static [u8], Priority, RecordShape);
/// Recognised anywhere, even inside a record. The JVM exits with code 3 after "Terminating", and aborts after
/// "Aborting".
const ANYWHERE: [Opening; 6] = [
    (b"Full thread dump ", Priority::Info, RecordShape::Dump),
    (b"# A fatal error has been detected by ", Priority::Critical, RecordShape::Fatal),
    (b"# There is insufficient memory for the Java Runtime ", Priority::Critical, RecordShape::Fatal),
    (b"Terminating due to java.lang.OutOfMemoryError", Priority::Critical, RecordShape::Plain),
    (b"Aborting due to java.lang.OutOfMemoryError", Priority::Critical, RecordShape::Plain),
    (b"Dumping heap to ", Priority::Error, RecordShape::Plain),
];
/// Recognised only if no record of log4j is open.
const BETWEEN_RECORDS: [Opening; 7] = [
    (IN_THREAD, Priority::Error, RecordShape::Plain),
    (b"Exception: ", Priority::Error, RecordShape::Plain),
    (b"Error occurred during initialization of ", Priority::Error, RecordShape::Block),
    (b"Error: ", Priority::Error, RecordShape::Plain),
    (b"java.lang.OutOfMemoryError", Priority::Error, RecordShape::Plain),
    (b"log4j:ERROR ", Priority::Error, RecordShape::Plain),
    (b"log4j:WARN ", Priority::Warning, RecordShape::Plain),
];
/// `OpenJDK 64-Bit Server VM warning: ` and `Java HotSpot(TM) 64-Bit Server VM warning: ` end within this many bytes.
const HEAD: usize = 64;

/// The record that this line begins, even in the middle of another one. If its shape is plain, the record has only this
/// line.
pub(super) fn begins_anywhere(line: &[u8]) -> Option<(Priority, RecordShape)> {
    let single_line_priority = || if is_vm_warning(line) { Some(Priority::Warning) } else { unified_level(line) };
    opened(&ANYWHERE, line).or_else(|| Some((single_line_priority()?, RecordShape::Plain)))
}

/// The record that this line begins if no record of log4j is open.
pub(super) fn begins_between_records(line: &[u8]) -> Option<(Priority, RecordShape)> {
    opened(&BETWEEN_RECORDS, line)
}

fn opened(openings: &[Opening], line: &[u8]) -> Option<(Priority, RecordShape)> {
    openings.iter().find(|(text, ..)| line.starts_with(text)).map(|(_, priority, shape)| (*priority, *shape))
}

/// Whether a line that [`begins_between_records`] recognises ends a record of the stock layout. The other lines may be
/// part of a stack trace in that record.
pub(super) fn ends_stock(line: &[u8]) -> bool {
    line.starts_with(IN_THREAD) || line.starts_with(b"Error occurred during initialization of ")
}

fn is_vm_warning(line: &[u8]) -> bool {
    (line.starts_with(b"OpenJDK ") || line.starts_with(b"Java HotSpot"))
        && memmem::find(line.get(..HEAD).unwrap_or(line), b" VM warning: ").is_some()
}

/// Unified logging of Java 9 and later, `[0.004s][warning][gc] ..`: decorations in brackets, and the level is among the
/// first ones.
fn unified_level(line: &[u8]) -> Option<Priority> {
    const DECORATIONS: usize = 4;
    let mut rest = line;
    for place in 0..DECORATIONS {
        let inside = rest.strip_prefix(b"[")?;
        let close = inside.iter().take(HEAD).position(|byte| *byte == b']')?;
        let (decoration, after) = inside.split_at(close);
        let level = match decoration.trim_ascii_end() {
            b"error" => Some(Priority::Error),
            b"warning" => Some(Priority::Warning),
            b"info" => Some(Priority::Info),
            b"debug" | b"trace" => Some(Priority::Debug),
            _ => None,
        };
        // The first decoration is a timestamp, or the level itself. The tags follow the level.
        if place == 0 && level.is_none() && !decoration.first().is_some_and(u8::is_ascii_digit) {
            return None;
        }
        rest = after.get(1..)?;
        if level.is_some() {
            return level.filter(|_| rest.starts_with(b"["));
        }
    }
    None
}

/// The class of the root exception in `trace`, which begins with an exception: that of the last "Caused by:", otherwise
/// that of the first line. Suppressed and enclosed exceptions are indented and do not count. Empty if no class is
/// named.
pub(super) fn root(trace: &[u8]) -> &[u8] {
    let mut lines = trace.split(|byte| *byte == b'\n');
    let first = lines.next().map(class).unwrap_or_default();
    let mut causes = lines.filter_map(|line| line.strip_prefix(CAUSED_BY)).map(class);
    causes.rfind(|class| !class.is_empty()).unwrap_or(first)
}

/// Like [`root`], for a text that may contain a stack trace: a line with an exception, followed by a frame or a cause.
pub(super) fn root_within(text: &[u8]) -> &[u8] {
    // Most texts are one line.
    if !text.contains(&b'\n') {
        return thrown_in_thread(text);
    }
    let mut at = 0;
    let mut lines = text.split(|byte| *byte == b'\n').peekable();
    while let Some(line) = lines.next() {
        let thrown = if is_exception(line) { class(line) } else { thrown_in_thread(line) };
        let below = lines.peek().is_some_and(|next| is_frame(next) || next.starts_with(CAUSED_BY));
        if below && !thrown.is_empty() {
            let rest = text.get(at + line.len()..).unwrap_or_default();
            let cause = root(rest);
            return if cause.is_empty() { thrown } else { cause };
        }
        at += line.len() + 1;
    }
    text.split(|byte| *byte == b'\n').next().map(thrown_in_thread).unwrap_or_default()
}

/// Whether a line begins with the name of a class in a package, alone or before a colon. `Throwable.toString` prints
/// exceptions like this.
pub(super) fn is_exception(line: &[u8]) -> bool {
    class(line).contains(&b'.')
}

/// Whether a line is a frame of a stack trace, or replaces several frames (`... 12 more`).
pub(super) fn is_frame(line: &[u8]) -> bool {
    let text = line.trim_ascii_start();
    text.len() < line.len() && (text.starts_with(b"at ") || text.starts_with(b"... "))
}

/// Whether a line continues the line before it, if neither belongs to a record: a frame, a cause, or an indented line.
pub(super) fn is_continuation(line: &[u8]) -> bool {
    matches!(line.first(), Some(b' ' | b'\t')) || line.starts_with(CAUSED_BY)
}

/// The class in `Exception in thread "name" class: message`, or in the message about an exception handler that failed
/// too.
fn thrown_in_thread(line: &[u8]) -> &[u8] {
    if let Some(rest) = line.strip_prefix(IN_THREAD) {
        let quote = rest.iter().rposition(|byte| *byte == b'"').filter(|at| *at > 0);
        let rest = quote.and_then(|at| rest.get(at + 1..)).unwrap_or(rest).trim_ascii_start();
        return class(rest);
    }
    line.strip_prefix(b"Exception: ").map(class).unwrap_or_default()
}

/// The class name at the beginning of a line, before a colon or the end of the line.
fn class(line: &[u8]) -> &[u8] {
    let letters = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'$');
    let length = line.iter().take_while(letters).count();
    let (name, rest) = line.split_at(length);
    let begins = name.first().is_some_and(|byte| byte.is_ascii_alphabetic());
    let ends = name.last().is_some_and(|byte| *byte != b'.') && matches!(rest.first(), None | Some(b':' | b' '));
    // A blank may follow the name only in "X thrown from the handler": an ordinary sentence does not begin with a class
    // name.
    let prose = rest.first() == Some(&b' ') && !(name.contains(&b'.') && rest.starts_with(b" thrown from "));
    if begins && ends && !prose { name } else { Default::default() }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn output_of_the_jvm_is_recognised_anywhere() {
        use Priority::{Critical, Debug, Error, Info, Warning};
        for (line, expected) in [
            ("OpenJDK 64-Bit Server VM warning: Option UseConcMarkSweepGC", (Warning, RecordShape::Plain)),
            ("Java HotSpot(TM) 64-Bit Server VM warning: INFO: os::commit_memory", (Warning, RecordShape::Plain)),
            ("[0.004s][warning][gc] -XX:+PrintGC is deprecated", (Warning, RecordShape::Plain)),
            ("[0.012s][error  ][os,thread] Failed to start thread", (Error, RecordShape::Plain)),
            ("[2026-11-22T16:21:07.968+0000][info][gc,start] GC(0) Pause Young", (Info, RecordShape::Plain)),
            ("[info][gc] Using G1", (Info, RecordShape::Plain)),
            ("[1s][trace][safepoint] x", (Debug, RecordShape::Plain)),
            ("Terminating due to java.lang.OutOfMemoryError: Java heap space", (Critical, RecordShape::Plain)),
            ("Aborting due to java.lang.OutOfMemoryError: Metaspace", (Critical, RecordShape::Plain)),
            ("Dumping heap to /d/heap.hprof ...", (Error, RecordShape::Plain)),
            ("Full thread dump OpenJDK 64-Bit Server VM (11.0.8+10 mixed mode):", (Info, RecordShape::Dump)),
            ("# A fatal error has been detected by the Java Runtime Environment:", (Critical, RecordShape::Fatal)),
            (
                "# There is insufficient memory for the Java Runtime Environment to continue.",
                (Critical, RecordShape::Fatal),
            ),
        ] {
            assert_eq!(begins_anywhere(line.as_bytes()), Some(expected), "{line}");
        }
        for line in [
            "",
            "OpenJDK 64-Bit Server VM (11.0.8+10 mixed mode)",
            "[2020-08-06 10:11:12,345] INFO x (y)",
            "[KafkaServer id=1] [info][x]",
            "[0.004s][notice][gc] x",
            "[0.004s][info] without tags",
            "# a comment",
            "Full thread dump",
            "Dumping core",
        ] {
            assert_eq!(begins_anywhere(line.as_bytes()), None, "{line}");
        }
    }

    #[test]
    fn other_output_is_recognised_between_records() {
        for (line, expected) in [
            ("Exception in thread \"main\" java.lang.X: y", (Priority::Error, RecordShape::Plain)),
            ("Exception: java.lang.OutOfMemoryError thrown from x", (Priority::Error, RecordShape::Plain)),
            ("Error: Could not create the Java Virtual Machine.", (Priority::Error, RecordShape::Plain)),
            ("Error occurred during initialization of VM", (Priority::Error, RecordShape::Block)),
            ("java.lang.OutOfMemoryError: Java heap space", (Priority::Error, RecordShape::Plain)),
            ("log4j:WARN No appenders could be found", (Priority::Warning, RecordShape::Plain)),
        ] {
            assert_eq!(begins_between_records(line.as_bytes()), Some(expected), "{line}");
        }
        assert_eq!(begins_between_records(b"Picked up JAVA_TOOL_OPTIONS: -Xmx1g"), None);
    }

    fn check(expected: &str, found: &[u8]) {
        assert_eq!(String::from_utf8_lossy(found), expected);
    }

    #[test]
    fn the_last_cause_is_the_root() {
        check(
            "java.net.BindException",
            root(b"o.a.k.X: y\n\tat a.b(C.java:1)\nCaused by: java.net.BindException: in use\n\tat c"),
        );
        check("a.B$C", root(b"a.B$C\n\tat x\n\tSuppressed: java.io.IOException: x\n\t\tat y\n\tCaused by: q.R: x"));
        check("X", root(b"X: in no package"));
        check("", root(b"words of a toString of its own\n\tat x"));
        check("", root(b""));
    }

    #[test]
    fn a_stack_trace_is_found_below_a_message() {
        check("java.io.IOException", root_within(b"Error while appending\njava.io.IOException: No space\n\tat a.b(C)"));
        check("d.E", root_within(b"m\njava.io.IOException: x\n\tat a.b(C)\nCaused by: d.E: x\n\tat y"));
        check("", root_within(b"kafka.a: 1\nkafka.b: 2"));
        check("a.B", root_within(b"Exception in thread \"main\" a.B: x\n\tat c"));
        check("a.B", root_within(b"Exception in thread \"a \"quoted\" one\" a.B"));
        check(
            "java.lang.OutOfMemoryError",
            root_within(
                b"Exception: java.lang.OutOfMemoryError thrown from the UncaughtExceptionHandler in thread \"x\"",
            ),
        );
        check("", root_within(b"plain words"));
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(line in proptest::collection::vec(proptest::sample::select(b"[]#ODF iw.\xff".to_vec()), 0..90)) {
            let _ = (begins_anywhere(&line), begins_between_records(&line));
        }
    }
}
