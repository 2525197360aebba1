//! Estimates the size of the release binary from the lines of code, because its build takes too long for every commit.
//! A binary that has outgrown its limit is the usual reason why no package can be built.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::cargo::SIZE_LIMIT;
use crate::files;

/// Lines of code and bytes of a release build. `cargo xtask rpm` prints both.
const MEASURED: (u64, u64) = (84_935, 20_898_488);
/// Six builds of 51,000 to 85,000 lines had between 246 and 262 bytes a line.
const ERROR_PERCENT: u64 = 3;

/// Describes the estimate. Fails if it is above the limit by more than its error.
pub fn size(lines: u64) -> Result<String> {
    let bytes = lines * MEASURED.1 / MEASURED.0;
    let words = format!("the release binary has about {bytes} bytes of at most {SIZE_LIMIT}");
    let error = bytes * ERROR_PERCENT / 100;
    let advice = "measure it with `cargo xtask rpm`";
    ensure!(bytes - error <= SIZE_LIMIT, "{words}; {advice}, and note the result in {}", file!());
    Ok(if bytes + error > SIZE_LIMIT { format!("{words}; {advice}") } else { words })
}

/// The lines of the program below the root of the source tree, without comments, empty lines and tests.
pub fn lines_of_code(root: &Path) -> Result<u64> {
    ["src", "core/src"].iter().map(|folder| lines_in(&root.join(folder))).sum()
}

fn lines_in(path: &Path) -> Result<u64> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if path.is_dir() && name != "tests" {
        return files::entries(path)?.iter().map(|entry| lines_in(entry)).sum();
    }
    if !name.ends_with(".rs") || name.ends_with("tests.rs") {
        return Ok(0);
    }
    let text = files::read(path)?;
    let lines = text.split("#[cfg(test)]\nmod ").next().unwrap_or_default().lines().map(str::trim);
    Ok(lines.filter(|line| !line.is_empty() && !line.starts_with("//")).count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_estimate_near_the_limit_asks_for_a_measurement_and_one_above_it_fails() {
        let asks = |percent: u64| {
            size(SIZE_LIMIT * MEASURED.0 / MEASURED.1 * percent / 100).ok().map(|words| words.contains("measure it"))
        };
        assert_eq!([95, 99, 102, 105].map(asks), [Some(false), Some(true), Some(true), None]);
    }

    #[test]
    fn only_the_code_of_the_program_counts() -> Result<()> {
        let root = tempfile::tempdir()?;
        files::make_dir(root.path().join("src/a/tests"))?;
        files::make_dir(root.path().join("core/src"))?;
        for file in ["src/a/b.rs", "core/src/c.rs", "src/a/tests/d.rs", "src/a/tests.rs", "src/e.txt"] {
            files::write(root.path().join(file), "//! A.\n\nfn a() {\n    // B.\n}\n#[cfg(test)]\nmod tests {\n}\n")?;
        }
        assert_eq!(lines_of_code(root.path())?, 4);
        Ok(())
    }
}
