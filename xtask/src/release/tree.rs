//! Identifies the exact contents of the source tree.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{files, process};

/// The id that git gives the files below `root` as they are now, with uncommitted edits and new files, but without
/// ignored ones. After a commit of all of them it is `git rev-parse HEAD^{tree}`.
///
/// git works on an index in `scratch`, so what the user has staged stays as it is.
pub fn id(root: &Path, scratch: &Path) -> Result<String> {
    files::make_dir(scratch)?;
    let index = scratch.join(format!("index.{}", std::process::id()));
    let git = |words: &[&str]| {
        process::output(Command::new("git").args(words).current_dir(root).env("GIT_INDEX_FILE", &index))
    };
    let tree = git(&["read-tree", "HEAD"]).and_then(|_| git(&["add", "--all"])).and_then(|_| git(&["write-tree"]));
    files::remove(&index)?;
    Ok(tree.context("identify the source tree, which must be a git repository")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_edit_changes_the_id_but_a_commit_or_an_ignored_file_does_not() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let root = dir.path();
        let shell = |line: &str| {
            let mut command = Command::new("sh");
            command.args(["-ec", line]).current_dir(root).env("GIT_CONFIG_GLOBAL", "/dev/null");
            process::output(&mut command)
        };
        let id_after = |line: &str| shell(line).and_then(|_| id(root, &root.join("target")));
        let commit = "git add --all; git -c user.name=a -c user.email=a@localhost commit --quiet --message a";
        let mut seen = vec![id_after(&format!("git init --quiet; echo /target >.gitignore; echo 1 >a; {commit}"))?];
        assert_eq!(id_after("echo 1 >target/built; touch a")?, seen[0]);
        for edit in ["echo 2 >a", "chmod +x a", "echo 1 >new", "mv new other", "rm a"] {
            let id = id_after(edit)?;
            assert!(!seen.contains(&id), "{edit}");
            seen.push(id);
        }
        assert_eq!(shell("git diff --cached --name-only")?, "", "nothing was staged");
        assert_eq!(Some(&id_after(commit)?), seen.last());
        assert_eq!(id_after("true")?, shell("git rev-parse 'HEAD^{tree}'")?.trim());
        Ok(())
    }
}
