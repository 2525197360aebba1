//! Reads the output of `cargo test`: how many tests passed, which ones took longest, and why others failed.

use std::fmt;
use std::time::Duration;

/// The number of slow tests that are shown for each step.
const SLOWEST: usize = 5;
/// How much of a panic is repeated at the end.
const PANIC_LINES: usize = 8;
const PANIC_COLUMNS: usize = 400;

/// The sums of all "test result:" lines.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub passed: u64,
    failed: u64,
    ignored: u64,
}

impl Counts {
    pub fn of(output: &str) -> Self {
        let results = output.lines().filter_map(|line| line.strip_prefix("test result:"));
        let words: Vec<&str> = results.flat_map(str::split_whitespace).collect();
        let sum =
            |what| words.windows(2).filter(|pair| pair[1] == what).filter_map(|it| it[0].parse::<u64>().ok()).sum();
        Self { passed: sum("passed;"), failed: sum("failed;"), ignored: sum("ignored;") }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed, {} ignored", self.passed, self.failed, self.ignored)
    }
}

/// The slowest tests as `PROGRAM TEST`, the slowest first, from the lines of `--report-time`. Their times exclude
/// `waits`, which has a line `TEST<TAB>SECONDS` for each wait of a test for its turn.
pub fn slowest(output: &str, waits: &str) -> Vec<(Duration, String)> {
    let waited = |test: &str| -> Duration {
        waits.lines().filter_map(|line| duration(line.strip_prefix(test)?.strip_prefix('\t')?)).sum()
    };
    let (mut program, mut tests) = ("", Vec::new());
    for line in output.lines() {
        if let Some(name) = program_of(line) {
            program = name;
        } else if let Some((test, time)) = timed_test(line) {
            tests.push((time.saturating_sub(waited(test)), format!("{program} {test}")));
        }
    }
    tests.sort_by_key(|(time, _)| std::cmp::Reverse(*time));
    tests.truncate(SLOWEST);
    tests
}

/// The beginning of each panic in the output of failed tests, with its place.
pub fn panics(output: &str) -> Vec<String> {
    let lines: Vec<&str> = output.lines().collect();
    let is_panic = |line: &str| line.starts_with("thread '") && line.contains(" panicked at ");
    let starts = (0..lines.len()).filter(|index| is_panic(lines[*index]));
    let shown = starts.flat_map(|start| lines[start..].iter().take_while(|line| !line.is_empty()).take(PANIC_LINES));
    shown.map(|line| line.chars().take(PANIC_COLUMNS).collect()).collect()
}

/// The note of the last step in the summary of a run that has passed: `STEP ok 1.2 s  NOTE`.
pub fn last_note(output: &str) -> Option<&str> {
    Some(output.lines().rfind(|line| line.split_whitespace().nth(1) == Some("ok"))?.split_once(" s  ")?.1)
}

/// Whether a line only says that a test still runs. Most tests with JVMs say so while they wait for their turn.
pub fn is_reminder(line: &[u8]) -> bool {
    line.starts_with(b"test ") && line.ends_with(b" has been running for over 60 seconds\n")
}

/// Reads `Running tests/NAME/main.rs (target/debug/build/PACKAGE/HASH/out/NAME-HASH)`.
fn program_of(line: &str) -> Option<&str> {
    let (_, file) = line.split_once("Running")?.1.strip_suffix(')')?.rsplit_once("/out/")?;
    Some(file.rsplit_once('-')?.0)
}

/// Reads `test NAME ... ok <1.234s>`.
fn timed_test(line: &str) -> Option<(&str, Duration)> {
    let (name, rest) = line.strip_prefix("test ")?.split_once(' ')?;
    Some((name, duration(rest.strip_suffix("s>")?.rsplit_once('<')?.1)?))
}

fn duration(seconds: &str) -> Option<Duration> {
    Duration::try_from_secs_f64(seconds.parse().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OUTPUT: &str =
        "     Running unittests src/lib.rs (target/debug/build/kafka-node/6a/out/kafka_node-6ae92bed8aba7421)
running 3 tests
test a::quick ... ok <0.001s>
test a::panics - should panic ... ok <2.000s>
test a::fails ... FAILED <3.500s>
test result: FAILED. 2 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 3.50s
     Running tests/kafka/main.rs (/a-b/target/debug/build/kafka-node/b5/out/kafka-b59d9be352a9774e)
test b::waits has been running for over 60 seconds
test b::waits ... ok <100.000s>
test b::waits_not ... ok <50.000s>
test b::only_waits ... ok <70.000s>
test b::short ... ok <1.000s>
test result: ok. 4 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 100.10s
test result: nonsense
";

    #[test]
    fn results_are_counted_from_cargos_own_lines() {
        assert_eq!(Counts::of(OUTPUT), Counts { passed: 6, failed: 1, ignored: 1 });
    }

    #[test]
    fn the_note_of_a_step_is_read_from_the_summary() {
        let output = "[   9.1 s] == summary ==\npackage        ok         9.1 s  about 5 bytes\n";
        assert_eq!((last_note(output), last_note("package  FAILED  9.1 s  repeat")), (Some("about 5 bytes"), None));
    }

    #[test]
    fn a_panic_is_found_with_its_first_lines() {
        let output = "---- a stdout ----\nsaid\nthread 'a' panicked at a.rs:1:2:\nnot ready\n\nfailures:\n    a\n";
        assert_eq!(panics(output), ["thread 'a' panicked at a.rs:1:2:", "not ready"]);
        assert_eq!(OUTPUT.split_inclusive('\n').filter(|line| is_reminder(line.as_bytes())).count(), 1);
    }

    #[test]
    fn the_slowest_tests_are_found_without_their_waits() {
        let found = slowest(OUTPUT, "b::waits\t60\nb::only_waits\t70.1\nb::waits\t30.0\nb::short\t-1\nnonsense\n");
        let found: Vec<String> = found.iter().map(|(time, name)| format!("{time:?} {name}")).collect();
        let expected = [
            "50s kafka b::waits_not",
            "10s kafka b::waits",
            "3.5s kafka_node a::fails",
            "2s kafka_node a::panics",
            "1s kafka b::short",
        ];
        assert_eq!(found, expected);
    }
}
