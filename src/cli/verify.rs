//! `kafka-node verify`: its arguments, and its results as lines or as JSON. `crate::verify` has the checks.
//!
//! Effects: stdout, signals.

use std::pin::Pin;
use std::time::Duration;

use serde_json::json;

use crate::config::Config;
use crate::model::{PartitionId, Priority, systemd_span};
use crate::verify::{self, Check, Operator, Outcome, Report};

use super::Exit;
use super::common::{block_on, print, print_or_log, signalled};
use super::display::colour::Colours;

/// Arguments of `kafka-node verify`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct VerifyArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Time limit; deleting the topic may take 15 s more
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = limit)]
    timeout: Duration,
    /// Only read every replica of this partition, and say which are damaged
    #[arg(long, value_name = "TOPIC-N", value_parser = partition)]
    partition: Option<PartitionId>,
}

/// Parses a duration in systemd's format: `60s`, `2m`, `500ms`.
fn limit(text: &str) -> Result<Duration, &'static str> {
    let limit = systemd_span(text).filter(|limit| *limit < Duration::MAX);
    let limit = limit.ok_or("expected a number and ms, s or m, e.g. 60s")?;
    if limit.is_zero() { Err("expected more than 0") } else { Ok(limit) }
}

/// Parses `TOPIC-NUMBER`.
fn partition(text: &str) -> Result<PartitionId, &'static str> {
    let parsed = text.rsplit_once('-').and_then(|(topic, index)| Some((topic.to_owned(), index.parse().ok()?)));
    parsed.filter(|(topic, _)| !topic.is_empty()).ok_or("expected a topic and a number, e.g. orders-0")
}

pub(super) fn verify(config: &Config, args: &VerifyArgs) -> Exit {
    block_on(async {
        let report = verify::verify(config, args.timeout, args.partition.as_ref(), args).await;
        match args.json {
            true => drop(print(&as_json(&report))),
            false => print_or_log(priority(report.has_passed()), &summary(&report)),
        }
        exit(&report)
    })
}

impl Operator for VerifyArgs {
    fn show(&self, check: &Check) {
        if !self.json {
            // Continue even if stdout is closed, to delete the topic.
            print_or_log(priority(check.outcome != Outcome::Failed), &Colours::of_stdout().state(&line(check)));
        }
    }

    fn signalled(&self) -> Pin<Box<dyn Future<Output = &'static str>>> {
        Box::pin(signalled())
    }
}

fn line(check: &Check) -> String {
    let word = match check.outcome {
        Outcome::Ok => "ok  ",
        Outcome::Note => "note",
        Outcome::Failed => "FAIL",
    };
    format!("{word} {}", check.text)
}

/// The last line of the output.
fn summary(report: &Report) -> String {
    match (report.count(Outcome::Ok), report.count(Outcome::Failed)) {
        (passed, 0) => format!("all {passed} checks passed"),
        (passed, failed) => format!("{failed} of {} checks failed", passed + failed),
    }
}

fn as_json(report: &Report) -> String {
    json!({"ok": report.has_passed(), "exit": exit(report).code(), "checks": report.checks}).to_string()
}

fn exit(report: &Report) -> Exit {
    match (report.has_passed(), report.answered) {
        (true, _) => Exit::Yes,
        (false, true) => Exit::No,
        (false, false) => Exit::Unavailable,
    }
}

fn priority(passed: bool) -> Priority {
    if passed { Priority::Info } else { Priority::Error }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_json_have_the_same_results() {
        let check = |outcome, text: &str| Check { code: "answers", outcome, text: text.into() };
        let checks = [check(Outcome::Ok, "a responds"), check(Outcome::Failed, "b responds: no")];
        assert_eq!(checks.each_ref().map(line), ["ok   a responds", "FAIL b responds: no"]);
        let report = |checks: &[Check]| Report { checks: checks.to_vec(), answered: true };
        let result = |checks: &[Check]| (exit(&report(checks)), summary(&report(checks)));
        assert_eq!(result(&checks), (Exit::No, "1 of 2 checks failed".to_owned()));
        assert_eq!(result(&checks[..1]), (Exit::Yes, "all 1 checks passed".to_owned()));
        assert_eq!(result(&[]).0, Exit::No, "a report without checks is not ok");
        assert_eq!(exit(&Report { answered: false, ..report(&checks) }), Exit::Unavailable);
        let json = r#"{"checks":[{"check":"answers","outcome":"ok","text":"a responds"},{"check":"answers","outcome":"failed","text":"b responds: no"}],"exit":1,"ok":false}"#;
        assert_eq!(as_json(&report(&checks)), json);
    }

    #[test]
    fn a_limit_is_a_number_and_a_unit() {
        for (text, expected) in [("60s", 60_000), ("2m", 120_000), ("500ms", 500)] {
            assert_eq!(limit(text), Ok(Duration::from_millis(expected)));
        }
        for wrong in ["", "s", "0s", "-1s", "infinity", "99999999999999999999s", "１s"] {
            assert!(limit(wrong).is_err(), "{wrong}");
        }
    }
}
