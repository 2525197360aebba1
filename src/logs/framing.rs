//! Joins the lines of a JVM's output into whole records: a message and its stack trace are one record, at its own
//! priority. `jvm::reader` calls it. Pure.
//!
//! One stream contains three kinds of output:
//! - Records of our layout, the log4j pattern that kafka-node generates (`plan::log4j`), end with a mark (a control
//!   character), so each is known to be complete at once.
//! - Records of the stock layout (Kafka's own log4j file) and of other common layouts end where the next one begins, or
//!   when the JVM writes nothing for a while.
//! - Messages of the JVM itself may appear in the middle of either.
//!
//! Whatever the stream contains, no byte of a message is lost or passed on twice. At most two records wait, each with
//! at most [`RECORD_CAP`] bytes: one of log4j, and one of the JVM itself.

use std::time::Duration;

use crate::model::Priority;
use crate::plan::log4j::{FIELD, RECORD};

use super::head::{self, Framed};
use super::java;
use super::partial_record::{Mask, PartialRecord, RecordShape};
use super::record::LogRecord;

/// The longest message that is passed on in one piece, with its stack trace, in bytes. Kafka's longest message, the
/// dump of its configuration, has less than 16 KiB; a stack trace of 1024 frames, the JVM's own limit, has about 100
/// KiB.
pub const RECORD_CAP: usize = 256 * 1024;
/// [`Framer::quiet`] is called when the JVM has written nothing for this long. log4j writes a record and its stack
/// trace at once.
pub const QUIET: Duration = Duration::from_millis(250);
/// After this many calls of [`Framer::quiet`] in a row, a record of our layout is passed on without its end: 5 s at 250
/// ms each. In this case the JVM is suspended or dead, or its disk hangs.
const QUIET_LIMIT: u32 = 20;

pub trait RecordHandler {
    fn record(&mut self, record: &LogRecord<'_>);
    /// Receives each line when it is read, before its record: first a line in the stock layout,
    /// `[time] LEVEL message (logger)`, then the lines of the stack trace. For code that searches the output for known
    /// texts.
    fn line(&mut self, line: &[u8]);
}

#[derive(Clone, Debug, Default)]
pub struct Framer {
    /// Priority of output that states no level.
    plain: Priority,
    /// The open record, of log4j or of plain output.
    record: PartialRecord,
    /// The open block of output of the JVM itself. It may have begun inside `record`, or `record` inside the block.
    jvm_block: PartialRecord,
    /// Calls of `quiet` since the last line.
    quiet_calls: u32,
    mask: Mask,
    /// Buffer for a line that `RecordHandler::line` receives.
    handler_line: Vec<u8>,
}

impl Framer {
    /// For stdout, where log4j writes: output without a level is INFO.
    pub fn stdout() -> Framer {
        Framer { plain: Priority::Info, ..Framer::default() }
    }

    /// For stderr, where the JVM itself writes, and log4j reports its own problems: output without a level is a
    /// warning.
    pub fn stderr() -> Framer {
        Framer { plain: Priority::Warning, ..Framer::default() }
    }

    /// Replaces these values with "…" in messages, stack traces and lines; values of fewer than 4 bytes remain visible.
    /// If a value is split at [`RECORD_CAP`], both halves remain visible.
    #[must_use]
    pub fn masking(self, secrets: Vec<Vec<u8>>) -> Framer {
        Framer { mask: Mask::new(&secrets), ..self }
    }

    pub fn line(&mut self, line: &[u8], out: &mut impl RecordHandler) {
        self.quiet_calls = 0;
        match head::framed(line) {
            Some(head) => self.framed_head(line, &head, out),
            None => self.other_line(line, out),
        }
    }

    /// Called when the JVM has written nothing for 250 ms, and again after each further 250 ms. Passes on records that
    /// have no end mark, and after 5 s also a record whose end mark has not arrived.
    pub fn quiet(&mut self, out: &mut impl RecordHandler) {
        self.close_block(out);
        if self.record.shape != RecordShape::Framed {
            return self.close_record(out);
        }
        self.quiet_calls = self.quiet_calls.saturating_add(1);
        if self.quiet_calls >= QUIET_LIMIT && !self.record.is_empty() {
            self.record.emit(&mut self.mask, out);
            self.record.begin_continuation();
        }
    }

    pub fn flush(&mut self, out: &mut impl RecordHandler) {
        if self.record.is_suspended {
            self.close_record(out);
        }
        self.close_block(out);
        self.close_record(out);
    }

    /// Whether a record waits for more bytes, or for `quiet`.
    pub fn is_open(&self) -> bool {
        self.jvm_block.shape != RecordShape::None || !self.record.is_empty()
    }

    /// The bytes of all open records, as received. The next kafka-node reads them first after a reload, and continues
    /// where this framer stopped. Of a record longer than [`RECORD_CAP`], returns only the part that was not passed on
    /// yet, with a head that marks it as a continuation.
    pub fn unfinished(&self) -> Vec<u8> {
        let (first, second) =
            if self.record.is_suspended { (&self.record, &self.jvm_block) } else { (&self.jvm_block, &self.record) };
        [first.raw(), second.raw()].concat()
    }

    fn framed_head(&mut self, line: &[u8], Framed { level, record }: &Framed<'_>, out: &mut impl RecordHandler) {
        self.close_record(out);
        self.handler_line.clear();
        for part in [b"[", record.time, b"] ", level, b" "] {
            self.handler_line.extend_from_slice(part);
        }
        // The common case copies the message only once, for `RecordHandler::line`.
        let whole = record.message.strip_suffix(&[FIELD, RECORD]).filter(|_| !record.continued);
        let Some(message) = whole else {
            self.record = PartialRecord::framed(line, record);
            return self.framed_line(record.message, true, out);
        };
        for part in [message, b" (", record.logger, b")"] {
            self.handler_line.extend_from_slice(part);
        }
        // `handler_line` contains the whole message, so one search for secrets is enough.
        if self.mask.has_nothing_to_hide(&self.handler_line) {
            out.line(&self.handler_line);
            out.record(&LogRecord { message, ..*record });
        } else {
            out.line(self.mask.apply(&self.handler_line));
            out.record(&LogRecord { message: self.mask.apply(message), ..*record });
        }
    }

    /// Handles a line of the open record of our layout. For the `first` line, `handler_line` already contains the
    /// record's head.
    fn framed_line(&mut self, line: &[u8], first: bool, out: &mut impl RecordHandler) {
        let ends = self.record.ends_with(line);
        let text = line.strip_suffix(&[RECORD]).filter(|_| ends).unwrap_or(line);
        self.record.make_room(text, &mut self.mask, out);
        if !first {
            self.handler_line.clear();
        }
        match self.record.find_trace(text, ends) {
            Some(at) => {
                let (message, trace) = text.split_at(at);
                for part in [message, b" (", &self.record.logger, b")"] {
                    self.handler_line.extend_from_slice(part);
                }
                out.line(self.mask.apply(&self.handler_line));
                if let Some(trace) = trace.get(1..).filter(|trace| !trace.is_empty()) {
                    out.line(self.mask.apply(trace));
                }
            }
            None if ends && text.is_empty() && !first => {}
            None => {
                self.handler_line.extend_from_slice(text);
                out.line(self.mask.apply(&self.handler_line));
            }
        }
        self.record.push(text);
        if ends {
            self.close_record(out);
        }
    }

    fn other_line(&mut self, line: &[u8], out: &mut impl RecordHandler) {
        let is_framed = self.record.shape == RecordShape::Framed;
        if (!is_framed || self.record.is_suspended) && !self.belongs_to_block(line) {
            self.close_block(out);
        }
        let jvm_line = java::begins_anywhere(line);
        if jvm_line.is_none() && is_framed && (!self.record.is_suspended || line.last() == Some(&RECORD)) {
            return self.framed_line(line, false, out);
        }
        out.line(self.mask.apply(line));
        match jvm_line {
            Some((priority, RecordShape::Plain)) => {
                // A plain record ends where another one begins, but a record in the stock layout continues after this
                // line.
                if !is_framed && self.record.shape != RecordShape::Stock {
                    self.close_record(out);
                }
                out.record(&LogRecord::plain(priority, self.mask.apply(line)));
            }
            Some((priority, shape)) => self.begin_block(shape, priority, line, out),
            None if self.jvm_block.shape != RecordShape::None => self.block_line(line, out),
            None => self.plain_line(line, out),
        }
    }

    /// Whether a line belongs to the open block of the JVM itself, or may appear in the middle of it.
    fn belongs_to_block(&self, line: &[u8]) -> bool {
        match self.jvm_block.shape {
            RecordShape::Fatal => line.first() == Some(&b'#'),
            RecordShape::Dump => !head::is_bare_date(line),
            _ => true,
        }
    }

    /// Begins a block of the JVM itself: a thread dump with the date above it, or a crash report with the single `#`
    /// above it.
    fn begin_block(&mut self, shape: RecordShape, priority: Priority, line: &[u8], out: &mut impl RecordHandler) {
        // Such a line may also appear inside a crash report ("There is insufficient memory" has several sentences).
        if self.jvm_block.shape == RecordShape::Fatal && shape == RecordShape::Fatal {
            return self.block_line(line, out);
        }
        self.close_block(out);
        self.jvm_block = PartialRecord::new(shape, priority);
        let begins_the_block =
            |above: &&[u8]| if shape == RecordShape::Dump { head::is_bare_date(above) } else { *above == b"#" };
        if let Some(above) = self.record.only_line().filter(begins_the_block) {
            self.jvm_block.push(above);
            self.record = PartialRecord::default();
        }
        if self.record.shape == RecordShape::Framed {
            self.record.is_suspended = true;
        } else {
            self.close_record(out);
        }
        self.jvm_block.push(line);
    }

    fn block_line(&mut self, line: &[u8], out: &mut impl RecordHandler) {
        // Another thread still logs in another layout. Its line becomes a record of its own, and the dump continues.
        if let Some(head) = head::stock(line) {
            let body = line.get(head.body..).unwrap_or_default();
            let (message, logger) = head::tail(body).filter(|_| head.body > 0).unwrap_or((body, &[]));
            let record = LogRecord::plain(head.priority, self.mask.apply(message));
            return out.record(&LogRecord { time: head.time, logger, ..record });
        }
        self.jvm_block.make_room(line, &mut self.mask, out);
        self.jvm_block.push(line);
        if self.jvm_block.dump_ends_with(line) {
            self.close_block(out);
        }
    }

    /// Handles a line while no record of our layout is open. The caller has already handled lines that the JVM may
    /// print anywhere.
    fn plain_line(&mut self, line: &[u8], out: &mut impl RecordHandler) {
        if let Some(head) = head::stock(line) {
            self.close_record(out);
            self.record = PartialRecord::stock(line, &head);
            return;
        }
        // The first line of a crash report is a single `#`. The second one begins like this, whatever it says.
        if line.starts_with(b"# ") && self.record.only_line() == Some(b"#") {
            return self.begin_block(RecordShape::Fatal, Priority::Critical, line, out);
        }
        let opened = java::begins_between_records(line);
        let continues = match self.record.shape {
            RecordShape::Stock => !java::ends_stock(line),
            RecordShape::Plain => java::is_continuation(line),
            RecordShape::Block => !line.is_empty() && opened.is_none(),
            _ => false,
        };
        if continues {
            self.record.make_room(line, &mut self.mask, out);
            return self.record.push(line);
        }
        self.close_record(out);
        // Ignore a blank line, and an end mark whose record was passed on before the mark arrived.
        if !line.is_empty() && line != [RECORD] {
            let (priority, shape) = opened.unwrap_or((self.plain, RecordShape::Plain));
            self.record = PartialRecord::new(shape, priority);
            self.record.push(line);
        }
    }

    fn close_record(&mut self, out: &mut impl RecordHandler) {
        self.record.emit(&mut self.mask, out);
        self.record = PartialRecord::default();
    }

    fn close_block(&mut self, out: &mut impl RecordHandler) {
        self.jvm_block.emit(&mut self.mask, out);
        self.jvm_block = PartialRecord::default();
        self.record.is_suspended = false;
    }
}
