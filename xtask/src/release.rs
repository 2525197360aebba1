//! `cargo xtask release-check`: what `.ci/run` leaves out, because it needs the release build or takes hours. The work
//! is divided into `parts`. Their results go into a `record` for the exact source `tree`, so that the same command
//! continues after an interruption or a failure.

mod parts;
mod record;
mod tree;

use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;

use crate::package::{self, Arch, emulation};
use crate::suite;
use crate::task::{Task, check_interrupt};
use crate::testbed::{self, Clients};
use parts::{Part, Work};
use record::{Record, State};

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
    /// First forget the results for this source tree
    #[arg(long)]
    afresh: bool,
    #[command(flatten)]
    clients: Clients,
}

pub fn run(task: &Task, options: &Options) -> Result<()> {
    let parts = parts::all()?;
    parts::check_names(&parts, &options.only)?;
    let dir = task.target.join(DIRECTORY);
    let tree_now = || tree::id(&task.root, &dir);
    let mut record = Record::open(&dir.join("trees"), tree_now()?)?;
    if options.afresh {
        record.forget()?;
    }
    task.print(progress(&parts, &record)?);
    if options.list {
        parts.iter().for_each(|part| println!("{:<14} {:<17} {}", part.name, record.state(&part.name), part.work));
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
    // Another command may have added results.
    let record = Record::open(&dir.join("trees"), record.tree().to_owned())?;
    task.print(progress(&parts, &record)?);
    done
}

/// The parts to run: those that are named, or else those that have not passed.
fn due<'a>(parts: &'a [Part], record: &Record, only: &[String]) -> Vec<&'a Part> {
    if only.is_empty() {
        parts.iter().filter(|part| !record.has_passed(&part.name)).collect()
    } else {
        parts.iter().filter(|part| only.contains(&part.name)).collect()
    }
}

/// Runs a part, and records its result. A part compiles and reads the files as they are, so its result counts only if
/// the source tree is that of the record both before and after it.
fn attempt(
    record: &mut Record,
    part: &Part,
    tree_now: impl Fn() -> Result<String>,
    perform: impl FnOnce() -> Result<String>,
) -> Result<String> {
    let tree = record.tree().to_owned();
    let check_tree = || {
        ensure!(tree_now()? == tree, "the source tree has changed during the check; undo that, or start again");
        Ok(())
    };
    check_tree()?;
    record.note(&part.name, State::Unfinished)?;
    let begun = Instant::now();
    let done = perform();
    let seconds = begun.elapsed().as_secs();
    check_interrupt()?;
    check_tree()?;
    record.note(&part.name, if done.is_ok() { State::Passed { seconds } } else { State::Failed { seconds } })?;
    done
}

/// One line that says how far the check of this source tree is.
fn progress(parts: &[Part], record: &Record) -> Result<String> {
    let passed = parts.iter().filter(|part| record.has_passed(&part.name)).count();
    let count = format!("source tree {}: {passed} of {} parts have passed", record.tree(), parts.len());
    if record.is_empty() && record.has_other_trees()? {
        return Ok(format!("{count}; the source tree has changed since the last check, so the check starts afresh"));
    }
    Ok(count)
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

    fn three_parts() -> [Part; 3] {
        ["a", "b", "c"].map(|name| Part { name: name.to_owned(), work: Work::Build })
    }

    /// One run of the command, which reads its record from the disk. Returns the parts that it has started.
    fn command(dir: &Path, tree: &str, only: &[&str], perform: impl Fn(&str) -> Result<()>) -> Result<String> {
        let parts = three_parts();
        let only: Vec<String> = only.iter().map(|name| (*name).to_owned()).collect();
        let mut record = Record::open(dir, tree.to_owned())?;
        let mut started = String::new();
        for part in due(&parts, &record, &only) {
            started.push_str(&part.name);
            let work = || perform(&part.name).map(|()| String::new());
            let _ = attempt(&mut record, part, || Ok(tree.to_owned()), work);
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
        assert_eq!(command(dir.path(), "t1", &[], b_fails)?, "abc");
        assert!(matches!(Record::open(dir.path(), "t1".into())?.state("b"), State::Failed { .. }));
        assert_eq!(command(dir.path(), "t1", &[], b_fails)?, "b");
        assert_eq!(command(dir.path(), "t1", &[], passes)?, "b");
        assert_eq!(command(dir.path(), "t1", &[], passes)?, "");
        Ok(())
    }

    #[test]
    fn a_killed_check_continues_with_the_part_that_was_running() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let killed_in_b = |part: &str| if part == "b" { panic!("killed") } else { Ok(()) };
        assert!(catch_unwind(AssertUnwindSafe(|| command(dir.path(), "t1", &[], killed_in_b))).is_err());
        let record = Record::open(dir.path(), "t1".into())?;
        assert_eq!([record.state("b"), record.state("c")], [State::Unfinished, State::Open]);
        assert_eq!(command(dir.path(), "t1", &[], passes)?, "bc");
        Ok(())
    }

    #[test]
    fn a_named_part_runs_again_and_its_last_result_counts() -> Result<()> {
        let dir = tempfile::tempdir()?;
        assert_eq!(command(dir.path(), "t1", &["b"], passes)?, "b");
        assert_eq!(command(dir.path(), "t1", &[], passes)?, "ac");
        assert_eq!(command(dir.path(), "t1", &["b"], b_fails)?, "b");
        assert_eq!(command(dir.path(), "t1", &[], passes)?, "b");
        Ok(())
    }

    #[test]
    fn another_tree_starts_afresh_and_says_so() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let said = |tree: &str| progress(&three_parts(), &Record::open(dir.path(), tree.to_owned())?);
        assert_eq!(said("t1")?, "source tree t1: 0 of 3 parts have passed");
        command(dir.path(), "t1", &[], b_fails)?;
        assert_eq!(said("t1")?, "source tree t1: 2 of 3 parts have passed");
        assert!(said("t2")?.ends_with("so the check starts afresh"));
        assert_eq!(command(dir.path(), "t2", &[], passes)?, "abc");
        assert_eq!(command(dir.path(), "t1", &[], passes)?, "b", "an edit that was undone loses no result");
        Ok(())
    }

    #[test]
    fn forgotten_parts_run_again() -> Result<()> {
        let dir = tempfile::tempdir()?;
        command(dir.path(), "t1", &[], passes)?;
        let mut record = Record::open(dir.path(), "t1".into())?;
        record.forget()?;
        assert_eq!(due(&three_parts(), &record, &[]).len(), 3);
        assert_eq!(command(dir.path(), "t1", &[], passes)?, "abc");
        Ok(())
    }

    #[test]
    fn after_an_edit_during_the_check_no_part_passes_or_starts() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let [a, b, _] = three_parts();
        let mut record = Record::open(dir.path(), "t1".into())?;
        let tree = Cell::new("t1");
        let tree_now = || Ok(tree.get().to_owned());
        let edit = || Ok(tree.replace("t2").to_owned());
        assert!(attempt(&mut record, &a, tree_now, edit).is_err());
        assert!(attempt(&mut record, &b, tree_now, || panic!("it was started")).is_err());
        assert_eq!([record.state("a"), record.state("b")], [State::Unfinished, State::Open]);
        Ok(())
    }
}
