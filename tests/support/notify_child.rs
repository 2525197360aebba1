//! A process with its own log thread and notify thread, controlled by commands on stdin. Environment and stderr belong
//! to a whole process, so each test of `notify` starts its own.
//!
//! It answers each command with a line on stdout that contains the duration in milliseconds, so that a test finds a
//! call that blocks. Commands: `ready`, `stopping`, `status TEXT`, `statuses N`, `beat` (the event loop runs from now
//! on), `stand` (the event loop hangs), `log N` (N lines of kafka), `error TEXT`, `flush MS`, `finish MS`. The process
//! exits at the end of stdin.

use std::io::{BufRead, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kafka_node::config::JournalChoice;
use kafka_node::logs::entries::Journal;
use kafka_node::logs::log::{self, Source};
use kafka_node::logs::{LogRecord, Origin};
use kafka_node::model::{BrokerId, Priority, RunId};
use kafka_node::runtime::systemd;

fn main() -> std::io::Result<()> {
    let heartbeat = Arc::new(AtomicU64::new(0));
    let turning = Arc::new(AtomicBool::new(false));
    let notifier = systemd::start(Arc::clone(&heartbeat))?;
    let choice =
        if std::env::var("NOTIFY_CHILD_JOURNAL").is_ok() { JournalChoice::Journal } else { JournalChoice::Auto };
    let journal = log::start(choice, Source { broker: Some(BrokerId(1)), fold_after: 200 }, || None)?;
    let beats = Arc::clone(&turning);
    std::thread::spawn(move || {
        loop {
            heartbeat.fetch_add(u64::from(beats.load(Ordering::SeqCst)), Ordering::SeqCst);
            std::thread::sleep(Duration::from_millis(5));
        }
    });
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let (verb, rest) = line.split_once(' ').unwrap_or((&line, ""));
        let number = rest.parse::<u64>().unwrap_or_default();
        let begun = Instant::now();
        let mut answer = String::new();
        match verb {
            "ready" => notifier.ready(),
            "stopping" => notifier.stopping(),
            "status" => notifier.status(rest),
            "statuses" => (0..number).for_each(|n| notifier.status(&format!("status {n}"))),
            "beat" => turning.store(true, Ordering::SeqCst),
            "stand" => turning.store(false, Ordering::SeqCst),
            "log" => (0..number).for_each(|n| kafka(&journal, Priority::Info, &format!("line {n}"))),
            "error" => kafka(&journal, Priority::Error, rest),
            "flush" => {
                let left = journal.close(Duration::from_millis(number));
                answer = format!("left {left} dropped {}", journal.counts().lost());
            }
            "finish" => {
                answer = format!("all {}", notifier.finish(Duration::from_millis(number)));
            }
            _ => answer = "what?".to_owned(),
        }
        let mut stdout = std::io::stdout().lock();
        writeln!(stdout, "{verb} {} {answer}", begun.elapsed().as_millis())?;
    }
    Ok(())
}

fn kafka(journal: &Journal, priority: Priority, text: &str) {
    journal.record(Origin::Kafka, RunId(1), &LogRecord::plain(priority, text.as_bytes()));
}
