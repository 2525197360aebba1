//! `cargo xtask release-check`: what `.ci/run` leaves out, because it needs the release build or takes hours. The work
//! is divided into `parts`. The result of each goes into a `record`, and counts until its `inputs` in the source `tree`
//! change. So the same command continues after an interruption, a failure or an edit.

mod inputs;
mod parts;
mod record;
mod tree;

use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;

use crate::package::{self, Arch, Family, centos, emulation};
use crate::suite;
use crate::task::{Task, check_interrupt};
use crate::testbed::{self, Clients};
use parts::{Part, Work};
use record::{Record, State};
use tree::Tree;

const COMMAND: &str = "cargo xtask release-check";
/// Has the results and the packages of the beds, in cargo's target directory.
const DIRECTORY: &str = "release-check";

/// The options of `cargo xtask release-check`.
#[derive(Debug, Args)]
pub struct Options {
    /// Show the parts and their state for this source tree, and run nothing
    #[arg(long, conflicts_with_all = ["only", "afresh"])]
    list: bool,
    /// Run only these parts, even if they have passed
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<String>,
    /// First forget all results
    #[arg(long)]
    afresh: bool,
    #[command(flatten)]
    clients: Clients,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let parts = parts::all()?;
    parts::check_names(&parts, &options.only)?;
    let dir = task.target.join(DIRECTORY);
    let tree_now = || Tree::read(&task.root, &dir);
    let tree = tree_now()?;
    let mut record = Record::open(&dir, &tree)?;
    if options.afresh {
        record.forget()?;
    }
    task.print(progress(&parts, &record));
    if options.list {
        parts.iter().for_each(|part| println!("{:<14} {:<17} {}", part.name, record.state(part), part.work));
        return Ok(());
    }
    let due = due(&parts, &record, &options.only);
    if due.is_empty() {
        task.print(format!("nothing to do; to repeat all parts: {COMMAND} --afresh"));
        return Ok(());
    }
    let steps = due.into_iter().map(|part| (part.name.clone(), part));
    let done = suite::run_all(task, COMMAND, steps, |part| {
        task.print(part.work.to_string());
        attempt(&mut record, part, tree_now, || perform(task, &part.work, options.clients))
    });
    // Another command may have added results, and an edit may have outdated some.
    task.print(progress(&parts, &Record::open(&dir, &tree_now()?)?));
    done
}

/// The parts to run: those that are named, or else those that have not passed. Those that failed come first, because
/// another fix may outdate the results of the others.
fn due<'a>(parts: &'a [Part], record: &Record<'_>, only: &[String]) -> Vec<&'a Part> {
    let is_due = |part: &&Part| if only.is_empty() { !record.has_passed(part) } else { only.contains(&part.name) };
    let (failed, others): (Vec<_>, Vec<_>) = parts.iter().filter(is_due).partition(|part| record.failed_last(part));
    [failed, others].concat()
}

/// Runs a part, and records its result. A part compiles and reads the files as they are, but this program was compiled
/// earlier. So the result counts only if the inputs are those of the command's start, both before and after the part.
fn attempt(
    record: &mut Record<'_>,
    part: &Part,
    tree_now: impl Fn() -> Result<Tree>,
    perform: impl FnOnce() -> Result<String>,
) -> Result<String> {
    let at_start = record.inputs(part);
    let check_inputs = || {
        let are_same = inputs::id(&part.work, &tree_now()?) == at_start;
        ensure!(are_same, "the inputs of this part have changed during the check; undo that, or start again");
        Ok(())
    };
    check_inputs()?;
    record.note(part, State::Unfinished)?;
    let begun = Instant::now();
    let done = perform();
    let seconds = begun.elapsed().as_secs();
    check_interrupt()?;
    check_inputs()?;
    record.note(part, if done.is_ok() { State::Passed { seconds } } else { State::Failed { seconds } })?;
    done
}

/// One line that says how far the check of this source tree is.
fn progress(parts: &[Part], record: &Record<'_>) -> String {
    let passed = parts.iter().filter(|part| record.has_passed(part)).count();
    let count = format!("{passed} of {} parts have passed", parts.len());
    match parts.iter().filter(|part| record.state(part) == State::Outdated).count() {
        0 => count,
        outdated => format!("{count}; the inputs of {outdated} have changed"),
    }
}

/// Each part compiles what it needs, so it can run alone.
fn perform(task: &Task, work: &Work, clients: Clients) -> Result<String> {
    let build = |family, arch, out| {
        let options = package::Options { arch: Some(arch), binary: None, out, release: 1, quick: false };
        package::run(task, family, &options)
    };
    match work {
        Work::Build => package::build_both(task).map(|()| String::new()),
        Work::Package(family, arch) => {
            let package = build(*family, *arch, None)?;
            if *arch == Arch::Aarch64 {
                emulation::run_packaged(task, *family, &package)?;
            }
            Ok(package.display().to_string())
        }
        Work::Centos7 => {
            let rpm = build(Family::Rpm, Arch::X86_64, Some(task.target.join(DIRECTORY).join("centos-7-rpm")))?;
            centos::test(task, &rpm)
        }
        Work::Emulate => emulation::test(task, &package::build(task, Arch::Aarch64)?),
        Work::Variants => crate::suite::variants(task),
        Work::Schedules => crate::suite::schedules(task),
        Work::Bed { bed, family, settings, scenarios } => {
            // A part in another process must not replace the package while this one reads it.
            let package = build(*family, Arch::X86_64, Some(task.target.join(DIRECTORY).join(bed)))?;
            testbed::test_on_fresh_bed(task, bed, *settings, package, clients, scenarios).map(|()| String::new())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::path::Path;

    use anyhow::bail;

    use super::*;

    const NO_EDIT: &str = "";
    const PRODUCT: &str = "src/main.rs";
    const SIMULATION: &str = "tests/sim/main.rs";
    const PAGE: &str = "docs/development/testing.md";

    fn three_parts() -> [Part; 3] {
        [("a", Work::Build), ("b", Work::Variants), ("c", Work::Schedules)]
            .map(|(name, work)| Part { name: name.to_owned(), work })
    }

    /// A tree in which this file, if any, has an edit.
    fn edited(file: &str) -> Tree {
        let files = [PRODUCT, SIMULATION, PAGE];
        Tree(files.map(|path| (path.to_owned(), if path == file { "new" } else { "old" }.to_owned())).to_vec())
    }

    fn states(dir: &Path, edit: &str) -> Result<[State; 3]> {
        let tree = edited(edit);
        let record = Record::open(dir, &tree)?;
        Ok(three_parts().map(|part| record.state(&part)))
    }

    /// One run of the command, which reads its record from the disk. Returns the parts that it has started.
    fn command(dir: &Path, edit: &str, only: &[&str], perform: impl Fn(&str) -> Result<()>) -> Result<String> {
        let parts = three_parts();
        let only: Vec<String> = only.iter().map(|name| (*name).to_owned()).collect();
        let tree = edited(edit);
        let mut record = Record::open(dir, &tree)?;
        let mut started = String::new();
        for part in due(&parts, &record, &only) {
            started.push_str(&part.name);
            let work = || perform(&part.name).map(|()| String::new());
            let _ = attempt(&mut record, part, || Ok(edited(edit)), work);
        }
        Ok(started)
    }

    fn passes(_: &str) -> Result<()> {
        Ok(())
    }

    fn b_fails(part: &str) -> Result<()> {
        if part == "b" { bail!("b fails") } else { Ok(()) }
    }

    #[test]
    fn only_a_failed_part_is_repeated() -> Result<()> {
        let dir = tempfile::tempdir()?;
        assert_eq!(command(dir.path(), NO_EDIT, &[], b_fails)?, "abc");
        assert!(matches!(states(dir.path(), NO_EDIT)?[1], State::Failed { .. }));
        assert_eq!(command(dir.path(), NO_EDIT, &[], b_fails)?, "b");
        assert_eq!(command(dir.path(), NO_EDIT, &[], passes)?, "b");
        assert_eq!(command(dir.path(), NO_EDIT, &[], passes)?, "");
        Ok(())
    }

    #[test]
    fn a_killed_check_continues_with_the_part_that_was_running() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let killed_in_b = |part: &str| if part == "b" { panic!("killed") } else { Ok(()) };
        assert!(catch_unwind(AssertUnwindSafe(|| command(dir.path(), NO_EDIT, &[], killed_in_b))).is_err());
        assert_eq!(states(dir.path(), NO_EDIT)?[1..], [State::Unfinished, State::Open]);
        assert_eq!(command(dir.path(), NO_EDIT, &[], passes)?, "bc");
        Ok(())
    }

    #[test]
    fn a_named_part_runs_again_and_its_last_result_counts() -> Result<()> {
        let dir = tempfile::tempdir()?;
        assert_eq!(command(dir.path(), NO_EDIT, &["b"], passes)?, "b");
        assert_eq!(command(dir.path(), NO_EDIT, &[], passes)?, "ac");
        assert_eq!(command(dir.path(), NO_EDIT, &["b"], b_fails)?, "b");
        assert_eq!(command(dir.path(), NO_EDIT, &[], passes)?, "b");
        Ok(())
    }

    #[test]
    fn an_edit_repeats_only_the_parts_that_read_the_file() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let said = |edit| Record::open(dir.path(), &edited(edit)).map(|record| progress(&three_parts(), &record));
        assert_eq!(said(NO_EDIT)?, "0 of 3 parts have passed");
        command(dir.path(), NO_EDIT, &[], passes)?;
        assert_eq!(command(dir.path(), PAGE, &[], passes)?, "");
        assert_eq!(said(SIMULATION)?, "2 of 3 parts have passed; the inputs of 1 have changed");
        assert_eq!(command(dir.path(), SIMULATION, &[], passes)?, "c");
        assert_eq!(command(dir.path(), PRODUCT, &[], b_fails)?, "abc");
        assert_eq!(command(dir.path(), NO_EDIT, &[], passes)?, "", "an edit that was undone loses no result");
        Ok(())
    }

    #[test]
    fn a_failed_part_runs_first_until_it_has_passed() -> Result<()> {
        let dir = tempfile::tempdir()?;
        command(dir.path(), NO_EDIT, &[], b_fails)?;
        Record::open(dir.path(), &edited(PRODUCT))?.note(&three_parts()[1], State::Unfinished)?;
        assert_eq!(command(dir.path(), PRODUCT, &[], passes)?, "bac");
        assert_eq!(command(dir.path(), PRODUCT, &["a", "b"], passes)?, "ab");
        Ok(())
    }

    #[test]
    fn forgotten_parts_run_again() -> Result<()> {
        let (dir, tree) = (tempfile::tempdir()?, edited(NO_EDIT));
        command(dir.path(), NO_EDIT, &[], passes)?;
        let mut record = Record::open(dir.path(), &tree)?;
        record.forget()?;
        assert_eq!(due(&three_parts(), &record, &[]).len(), 3);
        assert_eq!(command(dir.path(), NO_EDIT, &[], passes)?, "abc");
        Ok(())
    }

    #[test]
    fn after_an_edit_of_its_inputs_during_the_check_no_part_passes_or_starts() -> Result<()> {
        let (dir, tree) = (tempfile::tempdir()?, edited(NO_EDIT));
        let [a, b, c] = three_parts();
        let mut record = Record::open(dir.path(), &tree)?;
        let edit = Cell::new(NO_EDIT);
        let tree_now = || Ok(edited(edit.get()));
        attempt(&mut record, &a, tree_now, || Ok(edit.replace(SIMULATION).to_owned()))?;
        assert!(attempt(&mut record, &b, tree_now, || Ok(edit.replace(PRODUCT).to_owned())).is_err());
        assert!(attempt(&mut record, &c, tree_now, || panic!("it was started")).is_err());
        assert!(matches!(states(dir.path(), NO_EDIT)?, [State::Passed { .. }, State::Unfinished, State::Open]));
        Ok(())
    }
}
