//! Tells whether `kafka-node-backup.service` is failing. That unit makes a directory before each attempt, and removes it
//! after a success. So it also covers a backup that hangs, or whose command never gets to report.
//!
//! Effects: reads the time of that directory, which is in memory; the wall clock.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::model::WaitReason;
use crate::supervisor::NodeView;

const UNFINISHED: &str = "/run/kafka-node-backup.unfinished";
/// A backup takes seconds.
const USUAL_LIMIT: Duration = Duration::from_secs(300);

pub(super) fn add_to(view: &mut NodeView) {
    if let Some(reason) = failure(Path::new(UNFINISHED), SystemTime::now()) {
        view.status += &format!("; {}: see kafka-node why", reason.code());
        view.add_reason(reason);
    }
}

fn failure(mark: &Path, now: SystemTime) -> Option<WaitReason> {
    let since = now.duration_since(mark.metadata().and_then(|it| it.modified()).ok()?).ok()?;
    (since > USUAL_LIMIT).then_some(WaitReason::BackupFailed { since })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_attempt_that_stays_unfinished_is_a_failure() {
        let dir = tempfile::tempdir().expect("a directory");
        let after = |minutes: u64| SystemTime::now() + Duration::from_secs(minutes * 60);
        assert_eq!(failure(&dir.path().join("none"), after(60)), None);
        assert_eq!(failure(dir.path(), after(1)), None);
        let reason = failure(dir.path(), after(61)).expect("a failure").to_string();
        assert_eq!(reason, "the regular backup has been failing for 1h 1m");
    }

    #[test]
    fn the_unit_makes_and_removes_the_mark() {
        let unit = include_str!("../../units/kafka-node-backup.service");
        let commands = Vec::from_iter(unit.lines().filter(|line| line.starts_with("Exec")));
        assert_eq!(commands.first(), Some(&format!("ExecStartPre=-/bin/mkdir -p {UNFINISHED}").as_str()));
        assert_eq!(commands.last(), Some(&format!("ExecStartPost=-/bin/rmdir {UNFINISHED}").as_str()));
    }
}
