//! The results of the parts for one source tree. Each tree has a file, with one line for each start and each result of
//! a part. Lines are only appended, so a crash loses no earlier result. The last line about a part counts.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::files;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Open,
    /// The part is running, was interrupted, or the source tree changed while it ran.
    Unfinished,
    Passed {
        seconds: u64,
    },
    Failed {
        seconds: u64,
    },
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&match self {
            State::Open => "open".to_owned(),
            State::Unfinished => "unfinished".to_owned(),
            State::Passed { seconds } => format!("passed in {seconds} s"),
            State::Failed { seconds } => format!("failed in {seconds} s"),
        })
    }
}

#[derive(Debug)]
pub struct Record {
    dir: PathBuf,
    tree: String,
    states: BTreeMap<String, State>,
}

impl Record {
    /// Reads the results for this tree, if there are any.
    pub fn open(dir: &Path, tree: String) -> Result<Self> {
        files::make_dir(dir)?;
        let file = dir.join(&tree);
        let text = if file.exists() { files::read(file)? } else { String::new() };
        Ok(Self { dir: dir.to_owned(), tree, states: text.lines().filter_map(parse).collect() })
    }

    pub fn tree(&self) -> &str {
        &self.tree
    }

    pub fn state(&self, part: &str) -> State {
        self.states.get(part).copied().unwrap_or(State::Open)
    }

    pub fn has_passed(&self, part: &str) -> bool {
        matches!(self.state(part), State::Passed { .. })
    }

    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
    }

    pub fn has_other_trees(&self) -> Result<bool> {
        Ok(files::entries(&self.dir)?.iter().any(|file| !file.ends_with(&self.tree)))
    }

    pub fn note(&mut self, part: &str, state: State) -> Result<()> {
        let path = self.dir.join(&self.tree);
        let mut file = files::append(&path)?;
        let written = file.write_all(format!("{part} {state}\n").as_bytes()).and_then(|()| file.sync_all());
        written.with_context(|| format!("write {}", path.display()))?;
        self.states.insert(part.to_owned(), state);
        Ok(())
    }

    /// Forgets the results for this tree.
    pub fn forget(&mut self) -> Result<()> {
        self.states.clear();
        files::remove(self.dir.join(&self.tree))
    }
}

/// The part and its state. A damaged line leaves its part unfinished.
fn parse(line: &str) -> Option<(String, State)> {
    let (part, rest) = line.split_once(' ')?;
    let state = match rest.split(' ').collect::<Vec<_>>()[..] {
        ["passed", "in", seconds, "s"] => seconds.parse().ok().map(|seconds| State::Passed { seconds }),
        ["failed", "in", seconds, "s"] => seconds.parse().ok().map(|seconds| State::Failed { seconds }),
        _ => None,
    };
    Some((part.to_owned(), state.unwrap_or(State::Unfinished)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_was_cut_off_is_no_pass() -> Result<()> {
        let dir = tempfile::tempdir()?;
        files::write(dir.path().join("t"), "a unfinished\na passed in 7 s\n\0\0\nb unfinished\nb passed in 1")?;
        let record = Record::open(dir.path(), "t".into())?;
        assert_eq!([record.state("a"), record.state("b")], [State::Passed { seconds: 7 }, State::Unfinished]);
        Ok(())
    }
}
