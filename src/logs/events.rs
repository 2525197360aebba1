//! Forwards events of `tracing`, from this program and its libraries, to the log. `entries` and `cli::common` install
//! the receiver.
//!
//! It forwards WARN and above from all code, and INFO from this program. The text is the message, followed by the
//! fields as `key=value`. While a server is unreachable, a library may log the same message every second. So each
//! message of a library is forwarded at most once a minute, with the number of suppressed ones. Spans are ignored.
//!
//! Effects: the clock, for how often a library may repeat a message.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fmt::{self, Write as _};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry;

use crate::model::Priority;

use super::lock;

/// The target of this program's own events, or its first part.
const OWN_TARGET: &str = "kafka_node";
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// How many different library messages are tracked for suppression; all libraries linked today have about forty.
const MESSAGES: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedEvent {
    pub priority: Priority,
    /// The message and its fields. If a library logged it, the library's name comes first.
    pub text: String,
    /// Logged by this program, not by a library.
    pub own: bool,
}

type EventReceiver = Box<dyn Fn(LoggedEvent) + Send + Sync>;

/// Receives all events. Replaced when the log thread takes over from the output streams of a command.
static RECEIVER: Mutex<Option<EventReceiver>> = Mutex::new(None);

/// Sends every later event to `receiver`, which replaces the previous receiver. `receiver` must not block for long, and
/// must not create events.
pub fn forward(receiver: impl Fn(LoggedEvent) + Send + Sync + 'static) {
    *lock(&RECEIVER) = Some(Box::new(receiver));
    // Fails if a subscriber is already installed. That subscriber uses `RECEIVER` too.
    let _ = tracing::subscriber::set_global_default(registry().with(Forwarder::default()));
}

#[derive(Debug, Default)]
struct Forwarder {
    sent: Mutex<Vec<LibraryMessage>>,
}

/// A library's message, identified by its place in the library's code.
#[derive(Debug)]
struct LibraryMessage {
    callsite: Identifier,
    at: Instant,
    suppressed: u64,
}

impl<S: Subscriber> Layer<S> for Forwarder {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        // `tracing` orders levels by verbosity: INFO is greater than WARN.
        let most = if is_own(metadata.target()) { Level::INFO } else { Level::WARN };
        metadata.is_event() && *metadata.level() <= most
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        let own = is_own(metadata.target());
        let suppressed = if own { Some(0) } else { self.admit(metadata.callsite(), Instant::now()) };
        let Some(suppressed) = suppressed else { return };
        let mut text = EventText::default();
        event.record(&mut text);
        let text = text.text(if own { "" } else { metadata.target() }, suppressed);
        let priority = match *metadata.level() {
            Level::ERROR => Priority::Error,
            Level::WARN => Priority::Warning,
            Level::INFO => Priority::Info,
            _ => Priority::Debug,
        };
        let logged = LoggedEvent { priority, text, own };
        if let Some(receiver) = &*lock(&RECEIVER) {
            receiver(logged);
        }
    }
}

impl Forwarder {
    /// How many equal messages of a library were suppressed before this one; `None` if this one is suppressed too.
    fn admit(&self, callsite: Identifier, now: Instant) -> Option<u64> {
        let mut sent = lock(&self.sent);
        if let Some(last) = sent.iter_mut().find(|last| last.callsite == callsite) {
            if now.saturating_duration_since(last.at) < REPEAT_AFTER {
                last.suppressed += 1;
                return None;
            }
            last.at = now;
            return Some(std::mem::take(&mut last.suppressed));
        }
        if sent.len() < MESSAGES {
            sent.push(LibraryMessage { callsite, at: now, suppressed: 0 });
        }
        Some(0)
    }
}

fn is_own(target: &str) -> bool {
    target.strip_prefix(OWN_TARGET).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[derive(Debug, Default)]
struct EventText {
    message: String,
    fields: String,
}

impl EventText {
    fn text(self, target: &str, suppressed: u64) -> String {
        let EventText { message, fields } = self;
        let library = target.split("::").next().unwrap_or_default();
        let lead = if library.is_empty() { String::new() } else { format!("{library}: ") };
        let suppressed = if suppressed == 0 { String::new() } else { format!(" suppressed={suppressed}") };
        format!("{lead}{message}{fields}{suppressed}")
    }

    fn put(&mut self, field: &Field, value: fmt::Arguments<'_>) {
        let _ = match field.name() {
            "message" => self.message.write_fmt(value),
            name => write!(self.fields, " {name}={value}"),
        };
    }
}

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.put(field, format_args!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        // Quote a value that would otherwise look like several values.
        if field.name() == "message" || !value.contains([' ', '=', '"', '\n']) && !value.is_empty() {
            self.put(field, format_args!("{value}"));
        } else {
            self.put(field, format_args!("{value:?}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// The events that are forwarded while `say` runs. Only one test may use this, because `RECEIVER` belongs to the
    /// whole process.
    fn logged(say: impl FnOnce()) -> Vec<LoggedEvent> {
        let all = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&all);
        *lock(&RECEIVER) = Some(Box::new(move |logged| lock(&kept).push(logged)));
        tracing::subscriber::with_default(registry().with(Forwarder::default()), say);
        *lock(&RECEIVER) = None;
        let all = lock(&all);
        all.clone()
    }

    #[test]
    fn own_events_count_from_info_and_those_of_libraries_from_warn_once_a_minute() {
        let of_library = |n: u32| tracing::warn!(target: "library::inner", n, "fails to connect");
        let all = logged(|| {
            tracing::info!(path = "/a", words = "two words", n = 3, ok = true, "the record was {}", "read");
            tracing::error!(target: "kafka_node", error = %"x y", "gone");
            tracing::debug!("not forwarded");
            tracing::info!(target: "library", "not forwarded");
            tracing::warn!(target: "kafka_nodes", "another's");
            tracing::warn_span!("span").in_scope(|| tracing::warn!(only = 1));
            (1..4).for_each(of_library);
        });
        let texts: Vec<(Priority, &str)> = all.iter().map(|logged| (logged.priority, logged.text.as_str())).collect();
        assert_eq!(
            texts,
            [
                (Priority::Info, "the record was read path=/a words=\"two words\" n=3 ok=true"),
                (Priority::Error, "gone error=x y"),
                (Priority::Warning, "kafka_nodes: another's"),
                (Priority::Warning, " only=1"),
                (Priority::Warning, "library: fails to connect n=1"),
            ]
        );
        assert_eq!(all.iter().map(|logged| logged.own).collect::<Vec<_>>(), [true, true, false, true, false]);
    }

    #[test]
    fn suppressed_messages_are_counted() {
        struct Site;
        impl tracing::Callsite for Site {
            fn set_interest(&self, _: tracing::subscriber::Interest) {}
            fn metadata(&self) -> &Metadata<'_> {
                unreachable!("not asked")
            }
        }
        static SITE: Site = Site;
        let forwarder = Forwarder::default();
        let begun = Instant::now();
        let at = |seconds| forwarder.admit(Identifier(&SITE), begun + Duration::from_secs(seconds));
        assert_eq!([at(0), at(1), at(59), at(60), at(61), at(120)], [Some(0), None, None, Some(2), None, Some(1)]);
        assert_eq!(
            EventText { message: "m".into(), fields: " a=1".into() }.text("lib::x", 2),
            "lib: m a=1 suppressed=2"
        );
    }
}
