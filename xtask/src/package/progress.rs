//! Says at intervals how far a long build is. cargo itself is silent for minutes while it compiles one large crate.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::process;
use crate::task::with_background;

pub const INTERVAL: Duration = Duration::from_secs(30);

/// Runs cargo with its output in `log`, and calls `print` at this interval.
pub fn run(cargo: &mut Command, log: &Path, interval: Duration, print: impl Fn(&str) + Sync) -> Result<()> {
    // Only the progress bar has the number of steps.
    cargo.env("CARGO_TERM_PROGRESS_WHEN", "always").env("CARGO_TERM_PROGRESS_WIDTH", "120");
    cargo.env("CARGO_TERM_COLOR", "never");
    let from = log.metadata().map_or(0, |earlier| earlier.len());
    let report = || print(&describe(&process::last_lines(log, from, 1)));
    with_background(interval, report, || process::run_logged(cargo, log))
}

/// Describes the last line of cargo's output, in which each state of the progress bar ends with a carriage return.
fn describe(line: &str) -> String {
    let last = line.trim_end().rsplit('\r').next().unwrap_or_default().trim();
    let bar = last.strip_prefix("Building [").and_then(|bar| bar.split_once("] ")?.1.split_once(": "));
    match bar.and_then(|(count, crates)| Some((count.trim().split_once('/')?, crates))) {
        Some(((done, all), crates)) => format!("{done} of {all} steps are done; compiling {crates}"),
        // Such as a download, or the wait for another cargo.
        None => last.chars().take(100).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files;

    #[test]
    fn the_last_state_of_the_bar_counts_and_other_lines_are_quoted() {
        let bar = "    Building [=>    ] 9/290: ring    \r    Building [====> ] 288/290: pages(example), kafka-node(bin)  \r\n";
        assert_eq!(describe(bar), "288 of 290 steps are done; compiling pages(example), kafka-node(bin)");
        assert_eq!(describe("    Blocking waiting for file lock\n"), "Blocking waiting for file lock");
    }

    /// The command exits only after the report.
    #[test]
    fn a_silent_build_is_reported_while_it_runs() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let seen = dir.path().join("seen");
        let script = r#"printf '  Building [> ] 1/2: a  \r'; until [ -e "$0" ]; do sleep 0.01; done"#;
        let mut command = Command::new("timeout");
        command.args(["60", "sh", "-c", script]).arg(&seen);
        run(&mut command, &dir.path().join("log"), Duration::from_millis(10), |words| {
            if words == "1 of 2 steps are done; compiling a" {
                files::write(&seen, "").unwrap();
            }
        })
    }
}
